//! A cluster of real server processes, and the polling of its members' status.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use super::address::Party;
use super::cgroup::Cgroup;
use super::clock::{self, Clock};
use super::disk::{self, Disk};
use super::hashes::Hashes;
use super::http;
use super::net::{self, PEER_PORTS};
use super::node::{Layout, Node};
use super::sandbox::Sandbox;
use super::slow_dns;
use super::tls::Certificates;
use super::wait::until;
use crate::client::{Tokens, Users};
use crate::history::{Member, MemberEvent, MemberStep, Record, Recorder, nanos};
use crate::plan::{DiskKind, Plan, Workload};
use crate::workload::machines::{MachineAction, Machines};

/// Interval between status requests to each member.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);

/// Resource usage is sampled once in this many status requests.
const USAGE_EVERY: u64 = 8;

/// Tick of the stall detector.
const HEARTBEAT: Duration = Duration::from_millis(20);

/// Pauses of the harness longer than this are recorded as stalls.
const STALL_THRESHOLD: Duration = Duration::from_millis(200);

/// Time that a cluster may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The last status that a member reported.
#[derive(Debug, Clone, Copy)]
struct LastStatus {
    leads: bool,
    term: u64,
    at: Instant,
}

/// A cluster. Dropping it kills its processes.
#[derive(Debug)]
pub struct Cluster {
    /// The members, in the order of their numbers.
    pub nodes: Vec<Arc<Node>>,
    /// See [`Plan::voters`].
    pub voters: u64,
    /// The authentication method.
    pub users: Users,
    /// The certificates, if TLS is enabled.
    pub certificates: Option<Arc<Certificates>>,
    sandbox: Sandbox,
    seen: Arc<Mutex<BTreeMap<Member, LastStatus>>>,
    observers: JoinSet<()>,
}

impl Cluster {
    /// Creates the network, the disks and the members' directories under `directory`, without starting any process.
    pub async fn provision(
        sandbox: Sandbox,
        plan: &Plan,
        server: &Path,
        directory: &Path,
        recorder: &Recorder,
    ) -> Result<Self> {
        net::build(plan.members).await?;
        let mut cluster = Self {
            nodes: Vec::new(),
            voters: plan.voters(),
            users: match plan.has_users() {
                true => Users::Tokens(Tokens::default()),
                false => Users::Anonymous,
            },
            certificates: match plan.server.tls {
                true => Some(Arc::new(Certificates::make(plan.members)?)),
                false => None,
            },
            sandbox,
            seen: Arc::default(),
            observers: JoinSet::new(),
        };
        if plan.server.slow_dns {
            cluster.observers.spawn(slow_dns::install(sandbox).await?);
        }
        let known = ["snapshot-catchup-entries", "value-cache-bytes"];
        let known = known.map(|flag| supports_flag(server, flag));
        for member in 1..=plan.members {
            let home = directory.join(format!("m{member}"));
            fs::create_dir_all(&home)?;
            let kind = match disk::missing(sandbox, plan.server.disk) {
                // Fall back to the run's directory. Disk faults then report why they are skipped.
                Some(_) => DiskKind::Directory,
                None => plan.server.disk,
            };
            let disk = Disk::make(&home.join("disk"), kind)
                .await
                .with_context(|| format!("cannot create a disk for m{member}"))?;
            let moved = clock::is_moved_by(plan) && clock::missing(server).is_none();
            let clock = moved.then(|| Clock::make(&home)).transpose()?;
            let mut arguments = arguments(plan, member, known);
            let certificates = cluster.certificates.iter();
            arguments.extend(certificates.flat_map(|c| c.flags()).map(OsString::from));
            if clock.is_some() {
                // The server logs a timestamped line for each request with another host name.
                let host = Party::Member(member).address();
                arguments.push(format!("--host-whitelist={host}").into());
            }
            let layout = Layout {
                member,
                environment: plan.server.mutant.iter().map(planted).collect(),
                home,
                disk,
                clock,
                server: server.to_owned(),
                arguments,
                group: sandbox.privileged().then(|| make_group(member)).flatten(),
                open_files: plan.server.open_files,
                observer: net::dial(Party::Observer, cluster.certificates.clone())
                    .with_users(cluster.users.clone()),
            };
            cluster.nodes.push(Arc::new(Node::new(layout, recorder)));
        }
        if plan.server.autopilot {
            cluster.nodes[0].authorize_creation()?;
        }
        Ok(cluster)
    }

    /// Starts the voters, waits until they respond and have a leader, and begins to poll the status of all members.
    ///
    /// # Errors
    /// If a process exits or does not respond within a minute, or if `mutant` is not active.
    pub async fn start(&mut self, mutant: Option<&str>, recorder: &Recorder) -> Result<()> {
        let voters = || self.nodes.iter().filter(|node| node.member <= self.voters);
        for node in voters() {
            node.start()?;
        }
        for node in voters() {
            if !node.responds_within(START_TIMEOUT).await {
                bail!(
                    "m{} is not ready{}: {}",
                    node.member,
                    ended(node.member, recorder),
                    node.last_log_line()
                );
            }
            if let Some(mutant) = mutant {
                ensure_planted(node.member, mutant).await?;
            }
        }
        for node in &self.nodes {
            self.observers
                .spawn(observe(node.clone(), self.seen.clone(), recorder.clone()));
        }
        self.observers.spawn(record_stalls(recorder.clone()));
        let leader = self.await_leader(START_TIMEOUT).await;
        leader.with_context(|| format!("no leader after {START_TIMEOUT:?}"))?;
        Ok(())
    }

    /// Returns the machines for the membership workload.
    pub fn machines(&self) -> Machines {
        let nodes = self.nodes.clone();
        Machines::new(move |member, action| {
            let node = nodes.iter().find(|node| node.member == member).cloned();
            Box::pin(async move {
                let Some(node) = node else { return };
                match action {
                    MachineAction::Excuse => node.leaves(true).await,
                    MachineAction::Blame => node.leaves(false).await,
                    MachineAction::Await(limit) => {
                        // The membership checker decides whether the process had to exit.
                        node.ended(limit).await;
                    }
                    MachineAction::Join(added) => {
                        let id = added.member.unwrap_or_default().id;
                        if let Err(error) = node.join(id).await {
                            panic!("cannot start a new member on m{member}: {error:#}");
                        }
                    }
                }
            })
        })
    }

    /// The sandbox that contains the cluster.
    pub fn sandbox(&self) -> Sandbox {
        self.sandbox
    }

    /// A member.
    pub fn node(&self, member: Member) -> Option<&Arc<Node>> {
        self.nodes.iter().find(|node| node.member == member)
    }

    /// Returns the member with the highest term among those that recently claimed leadership.
    pub fn leader(&self) -> Option<Member> {
        let seen = self.seen.lock();
        let leading = seen
            .iter()
            .filter(|(_, seen)| seen.leads && seen.at.elapsed() < Duration::from_secs(1));
        leading
            .max_by_key(|(_, seen)| seen.term)
            .map(|(member, _)| *member)
    }

    /// Waits up to `limit` for a leader.
    pub async fn await_leader(&self, limit: Duration) -> Option<Member> {
        until(limit, || async { self.leader() }).await
    }

    /// Kills all processes and removes the disks and the network. With `keep_disks`, saves the disk images next to the logs.
    pub async fn end(mut self, keep_disks: bool) -> Result<()> {
        self.observers.shutdown().await;
        for node in &self.nodes {
            node.kill().await;
        }
        for disk in self.nodes.iter().filter_map(|node| node.disk.as_ref()) {
            disk.unmount().await?;
            if keep_disks {
                disk.save(&disk.path().with_extension("img")).await?;
            }
        }
        let members = self.nodes.len();
        net::tear_down(u64::try_from(members)?).await
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for group in self.nodes.iter().filter_map(|node| node.group()) {
            group.remove();
        }
    }
}

/// Creates a member's cgroup, if the host permits it.
fn make_group(member: Member) -> Option<Cgroup> {
    let namespace = fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    let number: String = namespace
        .to_string_lossy()
        .chars()
        .filter(char::is_ascii_digit)
        .collect();
    Cgroup::make(&format!("chaos-{number}-m{member}")).ok()
}

/// Returns the environment variable that activates a mutant.
fn planted(mutant: &String) -> (OsString, OsString) {
    ("BATON_CHAOS_MUTANT".into(), mutant.into())
}

/// Returns whether the server's help mentions `flag`.
fn supports_flag(server: &Path, flag: &str) -> bool {
    let help = Command::new(server).arg("--help").output();
    help.is_ok_and(|said| {
        let said = [said.stdout, said.stderr].concat();
        memchr::memmem::find(&said, flag.as_bytes()).is_some()
    })
}

/// Returns the URLs on which a member listens for peers. It initially advertises the first.
pub(super) fn peer_urls(plan: &Plan, member: Member) -> [String; 2] {
    let scheme = if plan.server.tls { "https" } else { "http" };
    let address = Party::Member(member).address();
    PEER_PORTS.map(|port| format!("{scheme}://{address}:{port}"))
}

fn arguments(
    plan: &Plan,
    member: Member,
    [knows_catchup, knows_cache]: [bool; 2],
) -> Vec<OsString> {
    let address = |member| Party::Member(member).address();
    let scheme = if plan.server.tls { "https" } else { "http" };
    let client = format!("{scheme}://{}:{}", address(member), net::CLIENT_PORT);
    // The harness reads HTTP endpoints without TLS.
    let listen = client.replace("https", "http");
    let peers = peer_urls(plan, member);
    let server = &plan.server;
    let own = [
        format!("--name=m{member}"),
        match plan.server.tls {
            true => format!("--listen-client-urls={client},{listen}"),
            false => format!("--listen-client-urls={client}"),
        },
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={}", peers.join(",")),
        format!("--initial-advertise-peer-urls={}", peers[0]),
        "--initial-cluster-token=chaos".to_owned(),
        format!("--heartbeat-interval={}", server.heartbeat_ms),
        format!("--election-timeout={}", server.election_ms),
        format!("--snapshot-count={}", server.snapshot_count),
    ];
    // Retain few entries for lagging members, so that they need snapshots.
    let catchup =
        knows_catchup.then(|| format!("--snapshot-catchup-entries={}", server.snapshot_count / 2));
    // One member reads from its disk what the others have in memory. A noisy neighbour must slow down all members.
    let is_uncached = member == 1 || plan.has(Workload::Neighbour);
    let uncached = (knows_cache && is_uncached).then(|| "--value-cache-bytes=0".to_owned());
    // Save the CPU time of password hashing.
    let hashing = plan.has_users().then(|| "--bcrypt-cost=4".to_owned());
    let names = server.slow_dns.then(|| slow_dns::flag(plan));
    own.iter()
        .chain(&bootstrap_flags(plan, member))
        .chain(&catchup)
        .chain(&uncached)
        .chain(&hashing)
        .chain(&names)
        .chain(&server.flags)
        .map(OsString::from)
        .collect()
}

/// Returns the flags with which a member without data finds its cluster.
fn bootstrap_flags(plan: &Plan, member: Member) -> Vec<String> {
    let peer = |member| peer_urls(plan, member)[0].clone();
    // The voters found the cluster without the observer.
    let members = 1..=plan.voters().max(member);
    if !plan.server.autopilot {
        let cluster: Vec<_> = members.map(|it| format!("m{it}={}", peer(it))).collect();
        return vec![
            format!("--initial-cluster={}", cluster.join(",")),
            "--initial-cluster-state=new".to_owned(),
        ];
    }
    let mut flags = vec![
        "--autopilot".to_owned(),
        format!("--join={}", members.map(peer).collect::<Vec<_>>().join(",")),
        format!("--expected-size={}", plan.voters()),
    ];
    flags.extend((!plan.server.tls).then(|| "--autopilot-insecure".to_owned()));
    flags
}

/// Describes a member's last exit, if any.
fn ended(member: Member, recorder: &Recorder) -> String {
    recorder.look(0, |records| {
        let mut ends = records.iter().rev().filter_map(|record| match record {
            Record::Member(MemberStep {
                member: whose,
                event: MemberEvent::Ended { status, .. },
                ..
            }) if *whose == member => Some(format!(", because it exited ({status})")),
            _ => None,
        });
        ends.next().unwrap_or_default()
    })
}

/// Verifies that a mutant is active. A build without mutants silently ignores the request for one.
async fn ensure_planted(member: Member, mutant: &str) -> Result<()> {
    let (_, page) = http::request(member, "GET", "/debug/chaos/mutants").await?;
    let page: serde_json::Value = serde_json::from_str(&page).unwrap_or_default();
    let mutants = page["mutants"].as_array();
    let in_effect = mutants.is_some_and(|mutants| {
        mutants
            .iter()
            .any(|it| it["name"] == mutant && it["in_effect"] == true)
    });
    ensure!(
        in_effect,
        "m{member} was not built with the mutant `{mutant}`"
    );
    Ok(())
}

/// Polls a member's status and scans its server log.
async fn observe(
    node: Arc<Node>,
    seen: Arc<Mutex<BTreeMap<Member, LastStatus>>>,
    recorder: Recorder,
) {
    let mut ticks = tokio::time::interval(STATUS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut hashes = Hashes::of(node.member);
    for tick in 0..u64::MAX {
        ticks.tick().await;
        node.scan_log();
        if tick % USAGE_EVERY == 0
            && let Some(usage) = node.usage()
        {
            node.record(MemberEvent::Usage(usage));
        }
        let Ok(status) = node.status().await else {
            continue;
        };
        let header = status.header.unwrap_or_default();
        let leads = status.leader == header.member_id;
        seen.lock().insert(
            node.member,
            LastStatus {
                leads,
                term: status.raft_term,
                at: Instant::now(),
            },
        );
        node.record(MemberEvent::Status {
            leads,
            term: status.raft_term,
            applied_index: status.raft_applied_index,
            revision: header.revision,
        });
        hashes.follow(&recorder, node.token()).await;
    }
}

/// Records every stall of the harness, so that checkers can excuse the delays of an overloaded machine. Never returns.
pub async fn record_stalls(recorder: Recorder) {
    let mut last = Instant::now();
    loop {
        tokio::time::sleep(HEARTBEAT).await;
        let pause = last.elapsed();
        if pause > STALL_THRESHOLD {
            let at = recorder.now();
            recorder.add(Record::Stalled {
                at,
                nanos: nanos(pause),
            });
        }
        last = Instant::now();
    }
}
