//! The nemesis for real processes, one file per fault family. It injects a fault, proves that it took effect, holds it, heals
//! it and proves that it is gone.

mod addresses;
mod admin;
mod autopilot;
mod clock;
mod corruption;
mod disk;
mod failpoint;
mod limits;
mod link;
mod partition;
mod process;
mod progress;
mod syscalls;
mod wipe;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::Instant;

use super::address::Party;
use super::cluster::Cluster;
use super::node::Node;
use crate::client::Dial;
use crate::history::{FaultStep, Member, Phase, Record, Recorder};
use crate::plan::{Fault, FileKind, PlannedFault, Target};
use crate::seed;
use crate::workload::witness::Witnessed;
use corruption::Corruption;
use syscalls::{SYNCS, WRITES};

/// How long a fault that targets the leader or a follower waits for an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a fault waits for members that another fault has claimed. Long enough for that fault to heal.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(3);

/// State shared by all faults of a run.
#[derive(Debug)]
pub struct Nemesis {
    /// The cluster under test.
    pub cluster: Arc<Cluster>,
    /// Records the phases of faults.
    pub recorder: Recorder,
    /// Opens client connections.
    pub dial: Dial,
    /// Progress of the witnesses.
    pub witnessed: Witnessed,
    /// The seed of the run.
    pub seed: u64,
    /// Turns true when all faults must be healed.
    pub over: watch::Receiver<bool>,
    on_the_network: AtomicUsize,
    /// Members whose link a fault has made slow.
    slow: Mutex<BTreeSet<Member>>,
    /// Held while flushers are stalled: a thread can have only one tracer.
    flushers: Arc<tokio::sync::Mutex<()>>,
    given_up: AtomicBool,
}

impl Nemesis {
    /// Creates a nemesis with no active faults.
    pub fn new(
        cluster: Arc<Cluster>,
        recorder: Recorder,
        dial: Dial,
        witnessed: Witnessed,
        seed: u64,
        over: watch::Receiver<bool>,
    ) -> Self {
        Self {
            cluster,
            recorder,
            dial,
            witnessed,
            seed,
            over,
            on_the_network: AtomicUsize::new(0),
            slow: Mutex::default(),
            flushers: Arc::default(),
            given_up: AtomicBool::new(false),
        }
    }

    /// Returns whether a paced fault found the cluster broken, so that the rest of the run would only wait for timeouts.
    pub fn has_given_up(&self) -> bool {
        self.given_up.load(Ordering::SeqCst)
    }

    fn give_up(&self) {
        self.given_up.store(true, Ordering::SeqCst);
    }

    /// Injects, holds and heals fault `number` of the plan. The outcome is recorded in the history.
    pub async fn play(self: Arc<Self>, number: usize, planned: PlannedFault) {
        let mut injection = Injection {
            number,
            kind: planned.fault.kind(),
            members: Vec::new(),
            until: Instant::now() + Duration::from_millis(planned.hold_ms),
            hold: Duration::from_millis(planned.hold_ms),
            hold_mib: 0,
            rng: seed::stream(self.seed, &format!("fault/{number}")),
            over: self.over.clone(),
            nemesis: self,
            claims: Vec::new(),
        };
        match injection.play(planned.fault).await {
            Ok(()) => {}
            Err(Abort::Skipped(reason)) => injection.step(Phase::Skipped(reason)),
            Err(Abort::Idle(reason)) => injection.step(Phase::Idle(reason)),
            Err(Abort::Failed(error)) => {
                injection.step(Phase::Failed(format!("{error:#}")));
                if let Err(error) = injection.restart_members().await {
                    injection.step(Phase::Failed(format!("{error:#}")));
                }
            }
        }
    }
}

/// The result of a fault, or of one of its steps.
type FaultResult<T = ()> = Result<T, Abort>;

/// Why a fault was abandoned.
#[derive(Debug)]
enum Abort {
    /// The host or cluster does not support it.
    Skipped(String),
    /// It does not apply at the moment.
    Idle(String),
    /// The harness failed.
    Failed(anyhow::Error),
}

impl From<anyhow::Error> for Abort {
    fn from(error: anyhow::Error) -> Self {
        Self::Failed(error)
    }
}

impl From<std::io::Error> for Abort {
    fn from(error: std::io::Error) -> Self {
        Self::Failed(error.into())
    }
}

fn skip<T>(reason: impl Into<String>) -> FaultResult<T> {
    Err(Abort::Skipped(reason.into()))
}

fn idle<T>(reason: impl Into<String>) -> FaultResult<T> {
    Err(Abort::Idle(reason.into()))
}

/// Skips the fault where the host lacks a program.
fn need(program: &str) -> FaultResult {
    super::host::program(program)
        .map(|_| ())
        .map_err(Abort::Skipped)
}

/// A fault in progress.
struct Injection {
    number: usize,
    kind: String,
    members: Vec<Member>,
    hold: Duration,
    /// Amount of large writes for which the fault stays in force, in MiB.
    hold_mib: usize,
    until: Instant,
    rng: SmallRng,
    over: watch::Receiver<bool>,
    nemesis: Arc<Nemesis>,
    claims: Vec<OwnedMutexGuard<()>>,
}

impl Injection {
    async fn play(&mut self, fault: Fault) -> FaultResult {
        match fault {
            Fault::Isolate { target } => partition::isolate(self, target).await,
            Fault::OneWay { target, inbound } => partition::one_way(self, target, inbound).await,
            Fault::AnswersNobody { target } => partition::drop_inbound(self, target).await,
            Fault::CutLink { target } => partition::link(self, target).await,
            Fault::Bridge => partition::bridge(self).await,
            Fault::Ring => partition::ring(self).await,
            Fault::CutClients { target } => partition::clients(self, target).await,
            Fault::Flap { target, period_ms } => partition::flap(self, target, period_ms).await,
            Fault::Swizzle => partition::swizzle(self).await,
            Fault::Kill { target } => process::kill(self, target).await,
            Fault::KillInStartUp { target } => process::kill_in_start_up(self, target).await,
            Fault::KillLoop { target, period_ms } => {
                process::kill_loop(self, target, period_ms).await
            }
            Fault::Terminate { target } => process::terminate(self, target).await,
            Fault::Pause { target } => process::pause(self, target).await,
            Fault::RollingRestart => process::rolling_restart(self).await,
            Fault::Delay { ms, jitter_ms } => link::delay(self, ms, jitter_ms).await,
            Fault::Reorder { ms } => link::delay(self, ms / 2, ms / 2).await,
            Fault::Loss { percent } => link::loss(self, percent).await,
            Fault::Duplicate { percent } => link::repeat(self, percent).await,
            Fault::SlowLink { target, kbit } => link::slow(self, target, kbit).await,
            Fault::Reset { target } => link::reset(self, target).await,
            Fault::Cpu { target, percent } => limits::cpu(self, target, percent).await,
            Fault::Memory { target, spare_mib } => limits::memory(self, target, spare_mib).await,
            Fault::Descriptors { target, spare } => limits::descriptors(self, target, spare).await,
            Fault::LeakConnections { target, count } => {
                limits::leak_connections(self, target, count).await
            }
            Fault::ClockJump { target, seconds } => clock::jump(self, target, seconds).await,
            Fault::ClockStrobe {
                target,
                ms,
                period_ms,
            } => clock::strobe(self, target, ms, period_ms).await,
            Fault::ClockRate { target, percent } => clock::rate(self, target, percent).await,
            Fault::PowerCut { target } => disk::power_cut(self, target).await,
            Fault::DiskFull { target } => disk::full(self, target).await,
            Fault::DiskSlow { target, ms } => syscalls::slow(self, target, ms).await,
            Fault::KillAmidSlowSyncs { target, ms } => {
                syscalls::kill_amid_slow_syncs(self, target, ms).await
            }
            Fault::DiskHang { target } => disk::hang(self, target).await,
            Fault::LongDiskHang { target, mib } => {
                self.hold_mib = mib;
                disk::hang(self, target).await
            }
            Fault::SlowFollower { kbit, mib } => {
                self.hold_mib = mib;
                link::slow(self, Target::Follower, kbit).await
            }
            Fault::WipeDisks { order } => wipe::disks(self, &order).await,
            Fault::Wipe {
                target,
                interruption,
            } => autopilot::wipe(self, target, interruption).await,
            Fault::WipeIsolated { target } => autopilot::wipe_isolated(self, target).await,
            Fault::WipeMajority { survivor } => autopilot::wipe_majority(self, survivor).await,
            Fault::RemoveMember { target, by } => autopilot::remove(self, target, by).await,
            Fault::SwapAddresses => addresses::swap(self).await,
            Fault::SyncError { target, when } => syscalls::fail(self, target, SYNCS, when).await,
            Fault::WriteError { target, when } => syscalls::fail(self, target, WRITES, when).await,
            Fault::ReadError { target } => syscalls::fail_reads(self, target).await,
            Fault::DiskReadOnly { target } => disk::read_only(self, target).await,
            Fault::FlipBits { target, file, bits } => {
                corruption::files(self, target, file, Corruption::Flip(bits)).await
            }
            Fault::Truncate { target, file } => {
                corruption::files(self, target, file, Corruption::Truncate).await
            }
            Fault::SwapFiles { target, file } => {
                corruption::files(self, target, file, Corruption::Swap).await
            }
            Fault::LoseState { target } => {
                corruption::files(self, target, FileKind::State, Corruption::Lose).await
            }
            Fault::RollBack { target } => corruption::roll_back(self, target).await,
            Fault::Compact { behind } => admin::compact(self, behind).await,
            Fault::Defragment { target } => admin::defragment(self, target).await,
            Fault::Backup { target } => admin::backup(self, target).await,
            Fault::StallFlusher { target, ms } => syscalls::stall_flusher(self, target, ms).await,
            Fault::MoveLeader => admin::move_leader(self).await,
            Fault::MoveLeaderToDead => admin::move_leader_to_dead(self).await,
            Fault::Messages { .. } | Fault::StaleSnapshot { .. } | Fault::WrongMtu { .. } => {
                skip("faults on individual messages require simulation")
            }
            Fault::Operator { .. } => skip("the operator requires simulation"),
            Fault::Point {
                target,
                point,
                action,
            } => failpoint::point(self, target, &point, action).await,
        }
    }

    fn cluster(&self) -> &Cluster {
        &self.nemesis.cluster
    }

    fn everybody(&self) -> Vec<Member> {
        self.cluster()
            .nodes
            .iter()
            .map(|node| node.member)
            .collect()
    }

    fn step(&self, phase: Phase) {
        self.nemesis.recorder.add(Record::Fault(FaultStep {
            fault: self.number,
            kind: self.kind.clone(),
            members: self.members.clone(),
            at: self.nemesis.recorder.now(),
            phase,
        }));
    }

    fn installing(&self) {
        self.step(Phase::Installing);
    }

    /// Records that the fault took effect, and starts its duration.
    fn proved(&mut self, proof: impl Into<String>) {
        self.step(Phase::Proved(proof.into()));
        self.until = Instant::now() + self.hold;
    }

    /// Records that no effect was observed, and starts the duration anyway.
    fn unproved(&mut self, why: impl Into<String>) {
        self.step(Phase::Unproved(why.into()));
        self.until = Instant::now() + self.hold;
    }

    fn proved_if(&mut self, proof: bool, text: impl Into<String>) {
        if proof {
            self.proved(text);
        } else {
            self.unproved(text);
        }
    }

    fn healing(&self) {
        self.step(Phase::Healing);
    }

    fn healed(&self, proof: impl Into<String>) {
        self.step(Phase::Healed(proof.into()));
    }

    /// Waits until the fault must be healed.
    async fn hold(&mut self) {
        self.await_large_writes(self.hold_mib).await;
        while self.holds() {
            self.wait(self.hold).await;
        }
    }

    /// Returns whether the fault must stay in force.
    fn holds(&self) -> bool {
        Instant::now() < self.until && !*self.over.borrow()
    }

    /// Sleeps for `pause`, or until the fault must be healed.
    async fn wait(&mut self, pause: Duration) {
        let end = (Instant::now() + pause).min(self.until);
        // An error means that the run was dropped, which also ends the fault.
        let _ = tokio::time::timeout_at(end, self.over.wait_for(|over| *over)).await;
    }

    /// Resolves a target to members.
    async fn aim(&mut self, target: Target) -> FaultResult<Vec<Member>> {
        let mut all = self.everybody();
        let minority = (all.len() - 1) / 2;
        all.shuffle(&mut self.rng);
        // Prefer members that no other fault has claimed.
        all.sort_by_key(|member| self.cluster().node(*member).is_some_and(|it| it.is_taken()));
        let leader = match target {
            Target::Leader | Target::Follower => self.cluster().await_leader(LEADER_TIMEOUT).await,
            _ => None,
        };
        let mut chosen: Vec<Member> = match target {
            Target::Leader => leader.into_iter().collect(),
            Target::Follower => all
                .into_iter()
                .filter(|member| leader.is_some() && Some(*member) != leader)
                .take(1)
                .collect(),
            Target::Any => all.into_iter().take(1).collect(),
            Target::Minority => all.into_iter().take(minority).collect(),
            Target::Majority => all.into_iter().take(minority + 1).collect(),
            Target::All => all,
            Target::Member(member) => all.into_iter().filter(|it| *it == member).collect(),
        };
        chosen.sort_unstable();
        if chosen.is_empty() {
            return idle(format!(
                "no member matches the target {target:?} at present"
            ));
        }
        self.members.clone_from(&chosen);
        Ok(chosen)
    }

    /// Resolves a target, and claims its members' processes and files until this fault ends.
    async fn take(&mut self, target: Target) -> FaultResult<Vec<Arc<Node>>> {
        let chosen = self.aim(target).await?;
        let taken = self.claim(&chosen);
        if !matches!(taken, Err(Abort::Idle(_))) {
            return taken;
        }
        // A fault that is healing releases its claims soon. The target may then resolve differently, as after an election.
        let _ = tokio::time::timeout(CLAIM_TIMEOUT, self.claim_when_free(&chosen)).await;
        self.claims.clear();
        let chosen = self.aim(target).await?;
        self.claim(&chosen)
    }

    fn claim(&mut self, members: &[Member]) -> FaultResult<Vec<Arc<Node>>> {
        let mut taken = Vec::new();
        let mut claims = Vec::new();
        for &member in members {
            let Some(node) = self.cluster().node(member) else {
                return skip(format!("member m{member} does not exist"));
            };
            let Ok(claim) = node.claim.clone().try_lock_owned() else {
                return idle(format!("another fault is active on m{member}"));
            };
            // The process crashed, which must not be attributed to this fault.
            if !node.runs() {
                return idle(format!("m{member} is not running"));
            }
            claims.push(claim);
            taken.push(node.clone());
        }
        self.claims.extend(claims);
        Ok(taken)
    }

    /// Claims members, waiting for other faults to release them.
    async fn claim_when_free(&mut self, members: &[Member]) -> Vec<Arc<Node>> {
        let mut taken = Vec::new();
        for &member in members {
            if let Some(node) = self.cluster().node(member).cloned() {
                self.claims.push(node.claim.clone().lock_owned().await);
                taken.push(node);
            }
        }
        taken
    }

    /// Restarts the claimed members, whose state is unknown after a failed fault.
    async fn restart_members(&self) -> anyhow::Result<()> {
        if self.claims.is_empty() {
            return Ok(());
        }
        let members = self.members.iter();
        let nodes: Vec<_> = members
            .filter_map(|member| self.cluster().node(*member).cloned())
            .collect();
        process::kill_all(&nodes).await;
        process::start(&nodes)
    }

    /// Counts this fault as a network fault until the guard is dropped.
    fn on_the_network(&self) -> NetworkFaultGuard {
        self.nemesis.on_the_network.fetch_add(1, Ordering::SeqCst);
        NetworkFaultGuard(self.nemesis.clone())
    }
}

/// RAII guard of an active network fault.
struct NetworkFaultGuard(Arc<Nemesis>);

impl NetworkFaultGuard {
    /// Returns whether another network fault is active, which may block a path that this one has healed.
    fn has_other_faults(&self) -> bool {
        self.0.on_the_network.load(Ordering::SeqCst) > 1
    }
}

impl Drop for NetworkFaultGuard {
    fn drop(&mut self) {
        self.0.on_the_network.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Formats members as `m1, m2`.
fn names(members: &[Member]) -> String {
    let names: Vec<String> = members.iter().map(|member| format!("m{member}")).collect();
    names.join(", ")
}

/// Converts members to network parties.
fn parties(members: &[Member]) -> Vec<Party> {
    members
        .iter()
        .map(|member| Party::Member(*member))
        .collect()
}
