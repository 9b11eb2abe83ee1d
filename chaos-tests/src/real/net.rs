//! The virtual network of a run: a bridge, one network namespace per member, and firewall rules.
//!
//! The clients and the observer have separate addresses on the bridge itself, so that clients can be partitioned while members
//! are still observed. No other address is ever dialed.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::net::TcpSocket;
use tokio::time::Instant;

use super::address::Party;
use super::tls::Certificates;
use super::tool::{run, run_with};
use super::udp_probe::{self, PING};
use crate::client::{Dial, Stream};
use crate::history::Member;
use crate::workload::members::PORTS;

/// The port of every member's client listener.
pub const CLIENT_PORT: u16 = 2379;
/// The ports of every member's peer listeners.
pub const PEER_PORTS: [u16; 2] = PORTS;

/// Returns all pairs between the two sides, in both directions.
pub fn between(left: &[Party], right: &[Party]) -> Vec<(Party, Party)> {
    let mut pairs = Vec::new();
    for &a in left {
        for &b in right {
            if a != b {
                pairs.extend([(a, b), (b, a)]);
            }
        }
    }
    pairs
}

/// Creates the network for members 1 to `members`.
pub async fn build(members: u64) -> Result<()> {
    clear(members).await;
    let mut script = String::from("link add ct0 type bridge\n");
    for party in [Party::Clients, Party::Observer] {
        script.push_str(&format!("addr add {}/24 dev ct0\n", party.address()));
    }
    script.push_str("link set ct0 up\n");
    for member in 1..=members {
        script.push_str(&format!(
            "netns add cn{member}\n\
             link add cv{member} type veth peer name eth0 netns cn{member}\n\
             link set cv{member} master ct0 up\n"
        ));
    }
    run_with("ip", &["-batch", "-"], &script).await?;
    for member in 1..=members {
        let address = Party::Member(member).address();
        let script = format!("addr add {address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n");
        run_with(
            "ip",
            &["-n", &format!("cn{member}"), "-batch", "-"],
            &script,
        )
        .await?;
    }
    for member in 1..=members {
        carries(member).await?;
    }
    Ok(())
}

/// Waits until a new link carries packets. The kernel brings it up asynchronously.
async fn carries(member: Member) -> Result<()> {
    const TIMEOUT: Duration = Duration::from_secs(10);
    let began = Instant::now();
    loop {
        let knock = udp_probe::send(Party::Member(member), Party::Observer, PING).await?;
        if knock.arrived > 0 {
            return Ok(());
        }
        let so_far = began.elapsed();
        anyhow::ensure!(
            so_far < TIMEOUT,
            "the link of m{member} carries nothing after {so_far:?}"
        );
    }
}

/// Removes the network, so that the sandbox can be reused.
pub async fn tear_down(members: u64) -> Result<()> {
    remove_all_rules().await?;
    run_with("ip", &["-batch", "-"], &removal(members)).await?;
    Ok(())
}

/// Removes any leftovers of a failed run.
async fn clear(members: u64) {
    // Usually nothing is left.
    let _ = run_with("ip", &["-force", "-batch", "-"], &removal(members)).await;
}

fn removal(members: u64) -> String {
    let mut script = String::from("link del ct0\n");
    for member in 1..=members {
        // The peer of a veth is deleted with its namespace, but only once that is unreferenced.
        script.push_str(&format!("link del cv{member}\nnetns del cn{member}\n"));
    }
    script
}

/// Returns a dialer for `party`, with a client certificate if TLS is enabled.
pub fn dial(party: Party, certificates: Option<Arc<Certificates>>) -> Dial {
    Dial::new(move |member, _| connect(party, member, certificates.clone()))
}

async fn connect(
    from: Party,
    member: Member,
    certificates: Option<Arc<Certificates>>,
) -> io::Result<Stream> {
    let to = Party::Member(member).address();
    let socket = TcpSocket::new_v4()?;
    socket.bind((from.address(), 0).into())?;
    let stream = socket.connect((to, CLIENT_PORT).into()).await?;
    stream.set_nodelay(true)?;
    match certificates {
        Some(certificates) => Ok(Box::new(certificates.connect(to, stream).await?)),
        None => Ok(Box::new(stream)),
    }
}

/// Mark of a packet that a rule has selected for dropping.
const DROPPED: u32 = 0xba71;

/// An nftables rule with a counter.
#[derive(Debug)]
pub struct Rule {
    family: &'static str,
    table: String,
}

/// The prefix of tables of rules.
const TABLE: &str = "chaos";

impl Rule {
    /// Drops the packets that match one of the directed `pairs` and `condition`, in nft syntax.
    pub async fn install(pairs: &[(Party, Party)], condition: &str) -> Result<Self> {
        let pairs: Vec<String> = pairs
            .iter()
            .map(|(from, to)| format!("{} . {}", from.address(), to.address()))
            .collect();
        let table = table_name();
        let rule = format!(
            "ip saddr . ip daddr {{ {} }} {condition} counter name hits meta mark set {DROPPED}",
            pairs.join(", ")
        );
        let drop_marked = format!("meta mark {DROPPED} drop");
        let mut script = format!("table bridge {table} {{\ncounter hits {{ }}\n");
        // Peer packets are forwarded, while clients are on the bridge itself.
        for hook in ["forward", "input", "output"] {
            // All rules count before any drops, so overlapping rules do not hide each other's hits.
            // Both steps precede the shaper, which gets its packets at priority 0.
            for (step, priority, rule) in [("count", -200, &rule), ("drop", -199, &drop_marked)] {
                script.push_str(&format!(
                    "chain {hook}_{step} {{\n\
                     type filter hook {hook} priority {priority}; policy accept;\n{rule}\n}}\n"
                ));
            }
        }
        script.push_str("}\n");
        run_with("nft", &["-f", "-"], &script).await?;
        Ok(Self {
            family: "bridge",
            table,
        })
    }

    /// Returns the number of matched packets.
    pub async fn hits(&self) -> Result<u64> {
        let text = run(
            "nft",
            &["-j", "list", "counters", "table", self.family, &self.table],
        )
        .await?;
        let listed: serde_json::Value = serde_json::from_str(&text)?;
        listed["nftables"]
            .as_array()
            .and_then(|items| {
                items
                    .iter()
                    .find_map(|item| item["counter"]["packets"].as_u64())
            })
            .context("nft lists no counter")
    }

    /// Removes the rule.
    pub async fn remove(self) -> Result<()> {
        run("nft", &["delete", "table", self.family, &self.table]).await?;
        Ok(())
    }
}

/// Mark of a duplicated packet, which prevents another duplication.
const REPEATED: u32 = 0xba70;

/// Duplicates a percentage of peer packets. This happens where they leave the bridge, so partitions still apply.
pub async fn duplicate(members: &[Member], percent: u32) -> Result<Rule> {
    let table = table_name();
    let some = some(percent);
    let mut script = format!("table netdev {table} {{\ncounter hits {{ }}\n");
    for to in members {
        script.push_str(&format!(
            "chain to{to} {{\ntype filter hook egress device \"cv{to}\" priority 0; policy accept;\n"
        ));
        for from in members.iter().filter(|from| *from != to) {
            let address = Party::Member(*from).address();
            script.push_str(&format!(
                "ip saddr {address} meta mark != {REPEATED} {some} counter name hits meta mark set {REPEATED} \
                 dup to \"cv{to}\"\n"
            ));
        }
        script.push_str("}\n");
    }
    script.push_str("}\n");
    run_with("nft", &["-f", "-"], &script).await?;
    Ok(Rule {
        family: "netdev",
        table,
    })
}

/// Returns an nft condition that matches `percent` of all packets.
pub fn some(percent: u32) -> String {
    match percent {
        // nft rejects a condition that is always true.
        100.. => String::new(),
        _ => format!("numgen random mod 100 < {percent}"),
    }
}

/// Returns a unique table name.
fn table_name() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    format!("{TABLE}{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Removes the rules of all faults.
pub async fn remove_all_rules() -> Result<()> {
    let listed = run("nft", &["list", "tables"]).await?;
    for line in listed.lines() {
        let mut words = line.split_whitespace().skip(1);
        if let (Some(family), Some(table)) = (words.next(), words.next())
            && table.starts_with(TABLE)
        {
            run("nft", &["delete", "table", family, table]).await?;
        }
    }
    Ok(())
}
