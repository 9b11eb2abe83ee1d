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
use super::tls::Certificates;
use super::wait::until;
use crate::client::{Tokens, Users};
use crate::history::{Member, MemberEvent, MemberStep, Record, Recorder, nanos};
use crate::plan::{DiskKind, Plan, Workload};
use crate::workload::machines::{MachineAction, Machines};

/// How often each member is asked for its status.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);

/// After so many times it is also looked at what its process takes of the host.
const USAGE_EVERY: u64 = 8;

/// How often the harness looks whether it runs itself.
const HEARTBEAT: Duration = Duration::from_millis(20);

/// From here on a pause of the harness is worth a record.
const STALL_THRESHOLD: Duration = Duration::from_millis(200);

/// The longest that a cluster may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// What a member said of itself last.
#[derive(Debug, Clone, Copy)]
struct LastStatus {
    leads: bool,
    term: u64,
    at: Instant,
}

/// A cluster. Dropping it ends its processes.
#[derive(Debug)]
pub struct Cluster {
    /// The members, in the order of their numbers.
    pub nodes: Vec<Arc<Node>>,
    /// How they know their users.
    pub users: Users,
    /// What everybody has to show, if they speak TLS.
    pub certificates: Option<Arc<Certificates>>,
    sandbox: Sandbox,
    seen: Arc<Mutex<BTreeMap<Member, LastStatus>>>,
    observers: JoinSet<()>,
}

impl Cluster {
    /// Lays the network and the disks of a plan's cluster out, with the directories of the members under `directory`, and
    /// starts nothing.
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
            users: match plan.has_users() {
                true => Users::Tokens(Tokens::default()),
                false => Users::Nobody,
            },
            certificates: match plan.server.tls {
                true => Some(Arc::new(Certificates::make(plan.members)?)),
                false => None,
            },
            sandbox,
            seen: Arc::default(),
            observers: JoinSet::new(),
        };
        let known = ["snapshot-catchup-entries", "value-cache-bytes"];
        let known = known.map(|flag| supports_flag(server, flag));
        for member in 1..=plan.members {
            let home = directory.join(format!("m{member}"));
            fs::create_dir_all(&home)?;
            let kind = match disk::missing(sandbox, plan.server.disk) {
                // The data lies in the run's directory then, and faults of disks say why they cannot be made.
                Some(_) => DiskKind::Directory,
                None => plan.server.disk,
            };
            let disk = Disk::make(&home.join("disk"), kind)
                .await
                .with_context(|| format!("cannot make a disk for m{member}"))?;
            let moved = clock::is_moved_by(plan) && clock::missing(server).is_none();
            let clock = if moved {
                Some(Clock::make(&home)?)
            } else {
                None
            };
            let mut arguments = arguments(plan, member, known);
            let certificates = cluster.certificates.iter();
            arguments.extend(certificates.flat_map(|c| c.flags()).map(OsString::from));
            if clock.is_some() {
                // It logs a line, with its time, of whoever asks for another host.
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
        Ok(cluster)
    }

    /// Starts every member, waits until each of them serves, with the bug in effect that is to be planted, and goes on
    /// observing them.
    ///
    /// # Errors
    /// A process ends or does not serve within a minute, and the error carries its last words; or the bug is not in effect.
    pub async fn start(&mut self, mutant: Option<&str>, recorder: &Recorder) -> Result<()> {
        for node in &self.nodes {
            node.start()?;
        }
        for node in &self.nodes {
            if !node.answers(START_TIMEOUT).await {
                bail!(
                    "m{} does not serve{}: {}",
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

    /// The machines, for whoever changes the members.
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
                        // Who judges says whether it had to.
                        node.ended(limit).await;
                    }
                    MachineAction::Join(added) => {
                        let id = added.member.unwrap_or_default().id;
                        if let Err(error) = node.join(id).await {
                            panic!("cannot put a new member on m{member}: {error:#}");
                        }
                    }
                }
            })
        })
    }

    /// What made it possible.
    pub fn sandbox(&self) -> Sandbox {
        self.sandbox
    }

    /// A member.
    pub fn node(&self, member: Member) -> Option<&Arc<Node>> {
        self.nodes.iter().find(|node| node.member == member)
    }

    /// Who said last that it leads, in the highest term of those who did.
    pub fn leader(&self) -> Option<Member> {
        let seen = self.seen.lock();
        let leading = seen
            .iter()
            .filter(|(_, seen)| seen.leads && seen.at.elapsed() < Duration::from_secs(1));
        leading
            .max_by_key(|(_, seen)| seen.term)
            .map(|(member, _)| *member)
    }

    /// Waits for a leader for a while.
    pub async fn await_leader(&self, limit: Duration) -> Option<Member> {
        until(limit, || async { self.leader() }).await
    }

    /// Ends everything: processes at once, disks and the network; images of disks stay beside the logs if `keep_disks`.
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

/// The control group of a member, if the host lets anybody make one.
fn make_group(member: Member) -> Option<Cgroup> {
    let namespace = fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    let number: String = namespace
        .to_string_lossy()
        .chars()
        .filter(char::is_ascii_digit)
        .collect();
    Cgroup::make(&format!("chaos-{number}-m{member}")).ok()
}

/// What plants a bug in a build that can have it.
fn planted(mutant: &String) -> (OsString, OsString) {
    ("BATON_CHAOS_MUTANT".into(), mutant.into())
}

/// Whether a server says that it has a flag.
fn supports_flag(server: &Path, flag: &str) -> bool {
    let help = Command::new(server).arg("--help").output();
    help.is_ok_and(|said| {
        let said = [said.stdout, said.stderr].concat();
        memchr::memmem::find(&said, flag.as_bytes()).is_some()
    })
}

fn arguments(
    plan: &Plan,
    member: Member,
    [knows_catchup, knows_cache]: [bool; 2],
) -> Vec<OsString> {
    let address = |member| Party::Member(member).address();
    let scheme = if plan.server.tls { "https" } else { "http" };
    let client = format!("{scheme}://{}:{}", address(member), net::CLIENT_PORT);
    // Pages are read without TLS.
    let listen = client.replace("https", "http");
    let peers = |member| PEER_PORTS.map(|port| format!("{scheme}://{}:{port}", address(member)));
    // Where the others reach it, until they are told otherwise.
    let peer = |member| peers(member)[0].clone();
    let cluster: Vec<String> = (1..=plan.members)
        .map(|member| format!("m{member}={}", peer(member)))
        .collect();
    let server = &plan.server;
    let own = [
        format!("--name=m{member}"),
        match plan.server.tls {
            true => format!("--listen-client-urls={client},{listen}"),
            false => format!("--listen-client-urls={client}"),
        },
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={}", peers(member).join(",")),
        format!("--initial-advertise-peer-urls={}", peer(member)),
        format!("--initial-cluster={}", cluster.join(",")),
        "--initial-cluster-state=new".to_owned(),
        "--initial-cluster-token=chaos".to_owned(),
        format!("--heartbeat-interval={}", server.heartbeat_ms),
        format!("--election-timeout={}", server.election_ms),
        format!("--snapshot-count={}", server.snapshot_count),
    ];
    // What a member that was away is sent entries of, instead of a snapshot: few, so that snapshots are sent.
    let catchup =
        knows_catchup.then(|| format!("--snapshot-catchup-entries={}", server.snapshot_count / 2));
    // One member reads from its disk what the others have in memory. A noisy neighbour must slow down all members.
    let is_uncached = member == 1 || plan.has(Workload::Neighbour);
    let uncached = (knows_cache && is_uncached).then(|| "--value-cache-bytes=0".to_owned());
    // The processors are for other work than hashing passwords.
    let hashing = plan.has_users().then(|| "--bcrypt-cost=4".to_owned());
    own.iter()
        .chain(&catchup)
        .chain(&uncached)
        .chain(&hashing)
        .chain(&server.flags)
        .map(OsString::from)
        .collect()
}

/// How a member ended, if it has.
fn ended(member: Member, recorder: &Recorder) -> String {
    recorder.look(0, |records| {
        let mut ends = records.iter().rev().filter_map(|record| match record {
            Record::Member(MemberStep {
                member: whose,
                event: MemberEvent::Ended { status, .. },
                ..
            }) if *whose == member => Some(format!(", for it ended ({status})")),
            _ => None,
        });
        ends.next().unwrap_or_default()
    })
}

/// Makes sure that a planted bug is in effect: a build without any ignores what asks for one.
async fn ensure_planted(member: Member, mutant: &str) -> Result<()> {
    let (_, page) = http::ask(member, "GET", "/debug/chaos/mutants").await?;
    let page: serde_json::Value = serde_json::from_str(&page).unwrap_or_default();
    let mutants = page["mutants"].as_array();
    let in_effect = mutants.is_some_and(|mutants| {
        mutants
            .iter()
            .any(|it| it["name"] == mutant && it["in_effect"] == true)
    });
    ensure!(
        in_effect,
        "m{member} is no build that has `{mutant}` planted"
    );
    Ok(())
}

/// Asks a member for its status a few times a second, and looks at its log.
async fn observe(
    node: Arc<Node>,
    seen: Arc<Mutex<BTreeMap<Member, LastStatus>>>,
    recorder: Recorder,
) {
    let mut ticks = tokio::time::interval(STATUS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut hashes = Hashes::of(node.member);
    for tick in 0_u64.. {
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
