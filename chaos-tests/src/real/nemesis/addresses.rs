//! Swapped addresses: all members restart, and for a while each peer URL leads to the wrong member.
//!
//! Destination NAT in each member's namespace stands in for stale DNS records. As with DNS, the correction affects only new
//! connections: an open connection stays with the wrong member.

use anyhow::Result;

use super::process::{kill_all, start};
use super::{FaultResult, Injection, need, skip};
use crate::history::Member;
use crate::plan::Target;
use crate::real::address::Party;
use crate::real::net::PEER_PORTS;
use crate::real::tool::run_with;

pub(super) async fn swap(injection: &mut Injection) -> FaultResult {
    need("nft")?;
    let nodes = injection.take(Target::All).await?;
    let members = injection.everybody();
    let table = format!("ip swap{}", injection.number);
    for &member in &members {
        if let Err(error) = nft(member, &rules(&table)).await {
            return skip(format!("cannot set up destination NAT: {error:#}"));
        }
    }
    injection.installing();
    kill_all(&nodes).await;
    let redirect = format!("add element {table} stale {{ {} }}", rotation(&members));
    for &member in &members {
        nft(member, &redirect).await?;
    }
    start(&nodes)?;
    let list = format!("list counter {table} hits");
    let mut proof = true;
    for &member in &members {
        let has_hits = |counter: &String| !counter.contains("packets 0 ");
        let hits = || async { nft(member, &list).await.ok().filter(has_hits) };
        proof &= injection.await_event(hits).await.is_some();
    }
    injection.proved_if(proof, "every member has connected to a wrong peer");
    injection.hold().await;
    injection.healing();
    for &member in &members {
        // The rules stay, because the kernel would otherwise stop translating the open connections.
        nft(member, &format!("flush map {table} stale")).await?;
    }
    injection.healed("new connections reach the right peer");
    injection.await_service().await;
    Ok(())
}

/// Returns a table that redirects peer connections according to its map `stale`, and counts their packets.
fn rules(table: &str) -> String {
    let [first, other] = PEER_PORTS;
    format!(
        "table {table} {{
            map stale {{ type ipv4_addr : ipv4_addr; }}
            counter hits {{ }}
            chain redirect_peers {{
                type nat hook output priority -100;
                tcp dport {{ {first}, {other} }} dnat to ip daddr map @stale
            }}
            chain count_hits {{
                type filter hook output priority 0;
                ct status dnat ct state established counter name hits
            }}
        }}"
    )
}

/// Returns map elements from each member's address to that of the next member.
fn rotation(members: &[Member]) -> String {
    let addresses = members.iter().map(|it| Party::Member(*it).address());
    let pairs = addresses.clone().zip(addresses.cycle().skip(1));
    let elements: Vec<String> = pairs.map(|(from, to)| format!("{from} : {to}")).collect();
    elements.join(", ")
}

/// Runs an nft script in a member's network namespace.
async fn nft(member: Member, script: &str) -> Result<String> {
    let namespace = format!("--net=/run/netns/cn{member}");
    let arguments = [&namespace, "--", "nft", "-f", "-"];
    run_with("nsenter", &arguments, &format!("{script}\n")).await
}
