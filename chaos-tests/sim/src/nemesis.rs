//! The simulation's nemesis: injects each fault of a plan, records proof that it took effect, and heals it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use batond::node::sim::{Counts, Disks, FrameFaults, SimNet};
use batond_storage::SimDisk;
use chaos_tests::client::{Client, Dial};
use chaos_tests::history::{FaultStep, Member, Outcome, Phase, Record, Recorder, Request};
use chaos_tests::plan::{Fault, Plan, PlannedFault, PointAction, Target};
use chaos_tests::seed;
use chaos_tests::workload::witness::Witnessed;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::client_net::ClientNet;
use crate::cluster::{Cluster, Control, POLL_INTERVAL, ProcessCommand, delay_of};
use crate::failpoints::Failpoints;

/// Workload name of the nemesis's calls.
const NEMESIS: &str = "nemesis";
/// Time that a member may take to stop or to become ready before the fault is abandoned.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Injects faults into a simulated cluster.
#[derive(Clone)]
pub struct Nemesis {
    control: Control,
    members: u64,
    net: SimNet,
    wire: ClientNet,
    dial: Dial,
    witnessed: Witnessed,
    recorder: Recorder,
    points: Failpoints,
    disks: Vec<Disks>,
    active: Arc<Mutex<Active>>,
    seed: u64,
    /// The latency of a peer frame in the absence of faults.
    delay: (Duration, Duration),
    heartbeat: Duration,
}

/// The active faults that can overlap, by number.
#[derive(Debug, Default)]
struct Active {
    cut: BTreeMap<usize, BTreeSet<(Member, Member)>>,
    clients: BTreeMap<usize, BTreeSet<Member>>,
    delay: BTreeMap<usize, (u64, u64)>,
    mishaps: BTreeMap<usize, FrameFaults>,
}

impl fmt::Debug for Nemesis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Nemesis")
            .field("members", &self.members)
            .finish_non_exhaustive()
    }
}

/// A fault in progress.
struct Injection {
    nemesis: Nemesis,
    number: usize,
    kind: String,
    members: Vec<Member>,
    hold: Duration,
    until: Instant,
    rng: SmallRng,
}

impl Nemesis {
    /// Creates the nemesis of a cluster.
    pub fn of(cluster: &Cluster, plan: &Plan, witnessed: Witnessed) -> Self {
        let world = cluster.world();
        let machines = cluster.machines().iter();
        Self {
            control: cluster.control().clone(),
            members: plan.members,
            net: world.net.clone(),
            wire: world.wire.clone(),
            dial: world.wire.dial(),
            witnessed,
            recorder: cluster.recorder().clone(),
            points: world.points.clone(),
            disks: machines.map(|machine| machine.disks.clone()).collect(),
            active: Arc::default(),
            seed: plan.seed,
            delay: delay_of(plan),
            heartbeat: Duration::from_millis(plan.server.heartbeat_ms),
        }
    }

    /// Injects every fault of the plan on schedule, and returns when all are healed.
    pub async fn run(&self, faults: &[PlannedFault]) {
        let began = Instant::now();
        let mut tasks = JoinSet::new();
        for (number, planned) in faults.iter().enumerate() {
            let at = began + Duration::from_millis(planned.at_ms);
            let hold = Duration::from_millis(planned.hold_ms);
            let making = Injection {
                nemesis: self.clone(),
                number,
                kind: planned.fault.kind(),
                members: Vec::new(),
                hold,
                until: at + hold,
                rng: seed::stream(self.seed, &format!("fault {number}")),
            };
            let fault = planned.fault.clone();
            tasks.spawn(async move {
                tokio::time::sleep_until(at).await;
                making.make(fault).await;
            });
        }
        // A panic is already recorded in the history.
        while tasks.join_next().await.is_some() {}
    }

    /// Starts a member and waits until it serves.
    pub async fn start(&self, member: Member) -> bool {
        self.control.order(member, ProcessCommand::Start).await;
        // A removed member exits again.
        let ready = self.control.sees(member, |seen| seen.ready || !seen.runs);
        let in_time = tokio::time::timeout(PROCESS_TIMEOUT, ready).await.is_ok();
        in_time && self.control.seen(member).ready
    }

    /// Crashes a process at once. Nothing that it does before it is reaped has any effect.
    fn crash(&self, member: Member, power_fails: Option<u64>) {
        let Some(disks) = self.disks(member) else {
            return;
        };
        if let Some(kept) = power_fails {
            self.net.power_off(member);
            disks.lose_power(|batches| {
                let kept = kept % (batches as u64 + 1);
                usize::try_from(kept).unwrap_or_default()
            });
        } else {
            self.net.leave(member);
            disks.abandon();
        }
        self.wire.close(member, power_fails.is_none());
        self.control.bury(member);
    }

    fn disks(&self, member: Member) -> Option<&Disks> {
        self.disks.get(usize::try_from(member - 1).ok()?)
    }

    /// Changes the set of active faults and applies the result.
    fn change(&self, change: impl FnOnce(&mut Active)) {
        let mut active = self.active.lock();
        change(&mut active);
        self.net
            .cut_links(active.cut.values().flatten().copied().collect());
        self.wire
            .cut(active.clients.values().flatten().copied().collect());
        let (mut shortest, mut longest) = self.delay;
        for (ms, jitter) in active.delay.values() {
            shortest += Duration::from_millis(ms.saturating_sub(*jitter));
            longest += Duration::from_millis(ms + jitter);
        }
        self.net.set_delay((shortest, longest));
        let mut all = FrameFaults::default();
        for one in active.mishaps.values() {
            let add = |to: &mut f64, more: f64| *to = (*to + more).min(0.9);
            add(&mut all.lost, one.lost);
            add(&mut all.broken, one.broken);
            add(&mut all.late, one.late);
            add(&mut all.twice, one.twice);
            add(&mut all.replayed, one.replayed);
        }
        self.net.set_frame_faults(all);
    }

    fn everyone(&self) -> impl Iterator<Item = Member> + use<> {
        1..=self.members
    }

    fn leader(&self) -> Option<Member> {
        self.everyone()
            .filter_map(|member| {
                let seen = self.control.seen(member);
                let last = seen.last.filter(|last| last.leads && !seen.paused)?;
                Some((last.term, member))
            })
            .max()
            .map(|(_, member)| member)
    }
}

impl Injection {
    fn record_phase(&self, phase: Phase) {
        let recorder = &self.nemesis.recorder;
        recorder.add(Record::Fault(FaultStep {
            fault: self.number,
            kind: self.kind.clone(),
            members: self.members.clone(),
            at: recorder.now(),
            phase,
        }));
    }

    /// Resolves a target among the running members.
    fn resolve(&mut self, target: Target) -> Vec<Member> {
        let nemesis = &self.nemesis;
        let mut running: Vec<Member> = nemesis
            .everyone()
            .filter(|member| {
                let seen = nemesis.control.seen(*member);
                seen.runs && !seen.paused
            })
            .collect();
        running.shuffle(&mut self.rng);
        let leader = nemesis.leader();
        let may_fail = usize::try_from((nemesis.members - 1) / 2).unwrap_or_default();
        match target {
            Target::Leader => return leader.into_iter().collect(),
            Target::Follower => {
                running.retain(|member| Some(*member) != leader);
                running.truncate(1);
            }
            Target::Any => running.truncate(1),
            Target::Minority => running.truncate(may_fail),
            Target::Majority => running.truncate(may_fail + 1),
            Target::All => {}
            Target::Member(member) => running.retain(|one| *one == member),
        }
        running
    }

    /// Resolves the target; without one, the fault is skipped.
    fn aim(&mut self, target: Target) -> bool {
        self.members = self.resolve(target);
        self.members.sort_unstable();
        if self.members.is_empty() {
            self.record_phase(Phase::Idle(
                "no member matches the target at present".into(),
            ));
            return false;
        }
        self.record_phase(Phase::Installing);
        true
    }

    async fn hold(&self) {
        tokio::time::sleep_until(self.until).await;
    }

    /// Holds the fault for its duration, and polls for evidence that it took effect.
    async fn hold_and_prove(&self, what: &str, count: impl Fn() -> u64) {
        let before = count();
        while Instant::now() < self.until {
            tokio::time::sleep_until(self.until.min(Instant::now() + POLL_INTERVAL)).await;
            if count() > before {
                self.record_phase(Phase::Proved(format!("{what}: {}", count() - before)));
                return self.hold().await;
            }
        }
        self.record_phase(without_effect(&format!("no {what}")));
    }

    fn net(&self, of: fn(Counts) -> u64) -> impl Fn() -> u64 + use<> {
        let net = self.nemesis.net.clone();
        move || of(net.counts())
    }

    /// Counts the targets' delayed fsyncs.
    fn delayed_syncs(&self) -> impl Fn() -> u64 + use<> {
        let disks: Vec<Disks> = self.disks().cloned().collect();
        move || disks.iter().map(Disks::delayed_syncs).sum()
    }

    fn stalls(&self) -> impl Fn() -> u64 + use<> {
        self.net(|counts| counts.stalled + counts.refused)
    }

    fn cut(&self, is_cut: impl Fn(Member, Member) -> bool) {
        let everyone = || self.nemesis.everyone();
        let links = everyone()
            .flat_map(|a| everyone().map(move |b| (a, b)))
            .filter(|(a, b)| a != b && is_cut(*a, *b));
        let links = links.collect();
        let number = self.number;
        self.nemesis.change(|active| {
            active.cut.insert(number, links);
        });
    }

    fn heal_links(&self) {
        self.record_phase(Phase::Healing);
        self.nemesis.change(|active| {
            active.cut.remove(&self.number);
            active.clients.remove(&self.number);
            active.delay.remove(&self.number);
            active.mishaps.remove(&self.number);
        });
        self.record_phase(Phase::Healed("all links are restored".into()));
    }

    async fn hold_cut(&self) {
        self.hold_and_prove("stalled messages", self.stalls()).await;
        self.heal_links();
    }

    /// Ends intermittent partitions.
    fn end_cuts(&self, stalled: u64) {
        self.record_phase(match stalled {
            0 => without_effect("no stalled messages"),
            _ => Phase::Proved(format!("stalled messages: {stalled}")),
        });
        self.heal_links();
    }

    async fn hold_mishaps(&self, mishaps: FrameFaults, what: &str, of: fn(Counts) -> u64) {
        let count = self.net(of);
        self.nemesis.change(|active| {
            active.mishaps.insert(self.number, mishaps);
        });
        self.hold_and_prove(what, count).await;
        self.heal_links();
    }

    async fn order_all(&self, order: ProcessCommand) {
        for member in &self.members {
            self.nemesis.control.order(*member, order.clone()).await;
        }
    }

    /// Restarts all targets at once, as after a site-wide power failure.
    async fn restart_stopped(&self) {
        self.record_phase(Phase::Healing);
        self.order_all(ProcessCommand::Start).await;
        self.record_phase(Phase::Healed("restarted".into()));
    }

    async fn make(mut self, fault: Fault) {
        match fault {
            Fault::Isolate { target } => {
                if self.aim(target) {
                    let inside = self.members.clone();
                    self.cut(|a, b| inside.contains(&a) != inside.contains(&b));
                    self.hold_cut().await;
                }
            }
            Fault::OneWay { target, inbound } => {
                if self.aim(target) {
                    let inside = self.members.clone();
                    let is_inside = |member: Member| inside.contains(&member);
                    self.cut(|a, b| {
                        let (to, from) = if inbound { (b, a) } else { (a, b) };
                        is_inside(to) && !is_inside(from)
                    });
                    self.hold_cut().await;
                }
            }
            Fault::CutLink { target } => {
                if self.aim(target) {
                    let one = self.members[0];
                    let mut others: Vec<Member> = self.nemesis.everyone().collect();
                    others.retain(|member| *member != one);
                    others.shuffle(&mut self.rng);
                    self.cut(|a, b| [(a, b), (b, a)].contains(&(one, others[0])));
                    self.hold_cut().await;
                }
            }
            Fault::Bridge => self.bridge().await,
            Fault::Ring => {
                let members = self.nemesis.members;
                if members < 5 {
                    return self.skip("a ring needs five members");
                }
                self.record_phase(Phase::Installing);
                self.cut(|a, b| {
                    let apart = a.abs_diff(b);
                    apart.min(members - apart) > members / 4
                });
                self.hold_cut().await;
            }
            Fault::CutClients { target } => {
                if self.aim(target) {
                    let members = self.members.iter().copied().collect();
                    self.nemesis.change(|active| {
                        active.clients.insert(self.number, members);
                    });
                    let wire = self.nemesis.wire.clone();
                    self.hold_and_prove("stalled calls", || wire.stalled())
                        .await;
                    self.heal_links();
                }
            }
            Fault::Flap { target, period_ms } => {
                if self.aim(target) {
                    self.flap(Duration::from_millis(period_ms)).await;
                }
            }
            Fault::Swizzle => self.swizzle().await,
            Fault::Delay { ms, jitter_ms } => {
                self.record_phase(Phase::Installing);
                self.nemesis.change(|active| {
                    active.delay.insert(self.number, (ms, jitter_ms));
                });
                self.hold_and_prove("delayed messages", self.net(|c| c.delivered))
                    .await;
                self.heal_links();
            }
            Fault::Loss { percent } => {
                self.record_phase(Phase::Installing);
                let lost = f64::from(percent) / 100.0;
                let mishaps = FrameFaults {
                    lost,
                    ..FrameFaults::default()
                };
                self.hold_mishaps(mishaps, "retransmitted messages", |c| c.lost)
                    .await;
            }
            Fault::Messages {
                broken,
                late,
                twice,
                replayed,
            } => {
                self.record_phase(Phase::Installing);
                let probability = |of_thousand: u32| f64::from(of_thousand) / 1000.0;
                let mishaps = FrameFaults {
                    lost: 0.0,
                    broken: probability(broken),
                    late: probability(late),
                    twice: probability(twice),
                    replayed: probability(replayed),
                };
                let count = |c: Counts| c.broken + c.late + c.twice + c.replayed;
                self.hold_mishaps(mishaps, "affected messages", count).await;
            }
            Fault::StaleSnapshot { target } => self.stale_snapshot(target).await,
            Fault::SlowLink { target, kbit } => {
                if self.aim(target) {
                    for member in &self.members {
                        self.nemesis.net.set_rate(*member, Some(kbit * 1000 / 8));
                    }
                    self.hold_and_prove("messages on a slow link", self.net(|c| c.slowed))
                        .await;
                    self.record_phase(Phase::Healing);
                    for member in &self.members {
                        self.nemesis.net.set_rate(*member, None);
                    }
                    self.record_phase(Phase::Healed("the link's bandwidth is restored".into()));
                }
            }
            Fault::WrongMtu { target, bytes } => self.wrong_mtu(target, bytes).await,
            Fault::Reset { target } => {
                if self.aim(target) {
                    for member in &self.members {
                        self.nemesis.net.reset(*member);
                    }
                    // No target has noticed yet.
                    self.hold_and_prove("broken streams", self.net(|c| c.reset))
                        .await;
                    self.record_phase(Phase::Healed("the fault has ended".into()));
                }
            }
            Fault::Kill { target } => {
                if self.aim(target) {
                    self.order_all(ProcessCommand::Kill).await;
                    self.record_phase(Phase::Proved("no process is running".into()));
                    self.hold().await;
                    self.restart_stopped().await;
                }
            }
            Fault::PowerCut { target } => {
                if self.aim(target) {
                    let unsynced = self.unsynced();
                    self.order_all(ProcessCommand::PowerCut).await;
                    self.record_phase(Phase::Proved(format!(
                        "{unsynced} unsynced writes were at risk"
                    )));
                    self.hold().await;
                    self.restart_stopped().await;
                }
            }
            Fault::Terminate { target } => {
                if self.aim(target) {
                    let mut stopped = true;
                    for member in self.members.clone() {
                        stopped &= self.stop(member).await;
                    }
                    self.record_phase(if stopped {
                        Phase::Proved("the member stopped".into())
                    } else {
                        Phase::Failed("the member did not stop".into())
                    });
                    self.hold().await;
                    self.restart_stopped().await;
                }
            }
            Fault::KillInStartUp { target } => {
                let longest = 2 * self.nemesis.heartbeat;
                self.kill_over_and_over(target, longest).await;
            }
            Fault::KillLoop { target, period_ms } => {
                self.kill_over_and_over(target, Duration::from_millis(period_ms))
                    .await;
            }
            Fault::Pause { target } => {
                if self.aim(target) {
                    self.order_all(ProcessCommand::Pause).await;
                    self.record_phase(Phase::Proved("the member is paused".into()));
                    self.hold().await;
                    self.record_phase(Phase::Healing);
                    self.order_all(ProcessCommand::Resume).await;
                    self.record_phase(Phase::Healed("the member has resumed".into()));
                }
            }
            Fault::LoseState { target } => self.lose_state(target).await,
            Fault::DiskSlow { target, ms } => {
                if self.aim(target) {
                    let slow_down = |by| self.disks().for_each(|disks| disks.slow_down(by));
                    slow_down(Duration::from_millis(ms));
                    let what = format!("fsyncs delayed by {ms} ms");
                    self.hold_and_prove(&what, self.delayed_syncs()).await;
                    self.record_phase(Phase::Healing);
                    slow_down(Duration::ZERO);
                    self.record_phase(Phase::Healed("fsyncs are no longer delayed".into()));
                }
            }
            Fault::DiskHang { target } => {
                if self.aim(target) {
                    self.disks().for_each(|disks| disks.hang(true));
                    self.hold_and_prove("blocked fsyncs", self.delayed_syncs())
                        .await;
                    self.record_phase(Phase::Healing);
                    self.disks().for_each(|disks| disks.hang(false));
                    self.record_phase(Phase::Healed("fsyncs are no longer blocked".into()));
                }
            }
            Fault::SyncError { target, when } => {
                let fail = move |disk: &SimDisk| disk.fail_sync(when);
                self.fail_disk(target, fail, |_| {}).await;
            }
            Fault::WriteError { target, when } => {
                let fail = move |disk: &SimDisk| disk.fail_write(when);
                self.fail_disk(target, fail, |_| {}).await;
            }
            Fault::DiskReadOnly { target } => {
                self.fail_disk(target, |disk| disk.fail_write(1), |_| {})
                    .await;
            }
            Fault::DiskFull { target } => {
                let fill = |disk: &SimDisk| disk.set_capacity(Some(disk.used()));
                self.fail_disk(target, fill, |disk| disk.set_capacity(None))
                    .await;
            }
            Fault::Compact { behind } => self.compact(behind).await,
            Fault::Defragment { target } => {
                if self.aim(target) {
                    let member = self.members[0];
                    let outcome = self.call(member, pb::DefragmentRequest {}).await;
                    self.record_outcome(&outcome);
                }
            }
            Fault::MoveLeader => self.move_leader().await,
            Fault::RollingRestart => self.rolling_restart().await,
            Fault::Point {
                target,
                point,
                action,
            } => self.point(target, &point, action).await,
            fault => self.skip(fault.not_simulated()),
        }
    }

    fn skip(&self, why: &str) {
        self.record_phase(Phase::Skipped(why.to_owned()));
    }

    fn idle(&self, why: &str) {
        self.record_phase(Phase::Idle(why.to_owned()));
    }

    /// The disks of the targets.
    fn disks(&self) -> impl Iterator<Item = &Disks> {
        let members = self.members.iter();
        members.filter_map(move |member| self.nemesis.disks(*member))
    }

    /// Counts the targets' batches and sectors that a power failure could lose.
    fn unsynced(&self) -> usize {
        self.disks().map(Disks::unsynced).sum()
    }

    /// Redelivers a snapshot to the targets, or else to any member that was sent one, as soon as one exists.
    async fn stale_snapshot(&mut self, target: Target) {
        let net = self.nemesis.net.clone();
        loop {
            let mut members = self.resolve(target);
            members.retain(|member| net.replay_snapshot(*member));
            if members.is_empty() {
                let mut others = self.nemesis.everyone();
                members.extend(others.find(|member| net.replay_snapshot(*member)));
            }
            if !members.is_empty() {
                self.members = members;
                break;
            }
            if Instant::now() >= self.until {
                return self.idle("no snapshot was sent");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.record_phase(Phase::Installing);
        let replayed = self.members.len();
        self.record_phase(Phase::Proved(format!("{replayed} snapshots were replayed")));
        self.hold().await;
        self.record_phase(Phase::Healed("the fault has ended".into()));
    }

    async fn wrong_mtu(&mut self, target: Target, bytes: usize) {
        if !self.aim(target) {
            return;
        }
        let set_mtu = |bytes| {
            for member in &self.members {
                self.nemesis.net.set_mtu(*member, bytes);
            }
        };
        set_mtu(Some(bytes));
        self.hold_and_prove("oversized messages", self.net(|c| c.oversized))
            .await;
        self.record_phase(Phase::Healing);
        set_mtu(None);
        self.record_phase(Phase::Healed("the MTU is restored".into()));
    }

    /// Splits the cluster into two halves that are connected only through one member.
    async fn bridge(&mut self) {
        if self.nemesis.members < 3 {
            return self.skip("a bridge needs three members");
        }
        let mut members: Vec<Member> = self.nemesis.everyone().collect();
        members.shuffle(&mut self.rng);
        let bridge = members[0];
        let half = members.len() / 2;
        let left = members[1..=half].to_vec();
        self.members = vec![bridge];
        self.record_phase(Phase::Installing);
        self.cut(|a, b| a != bridge && b != bridge && left.contains(&a) != left.contains(&b));
        self.hold_cut().await;
    }

    async fn flap(&self, period: Duration) {
        let count = self.stalls();
        let before = count();
        let inside = &self.members;
        while Instant::now() < self.until {
            self.cut(|a, b| inside.contains(&a) != inside.contains(&b));
            tokio::time::sleep(period).await;
            self.cut(|_, _| false);
            tokio::time::sleep(period).await;
        }
        self.end_cuts(count() - before);
    }

    async fn swizzle(&mut self) {
        self.members = self.nemesis.everyone().collect();
        self.record_phase(Phase::Installing);
        let count = self.stalls();
        let before = count();
        let mut order = self.members.clone();
        let step = self.hold / u32::try_from(2 * order.len()).unwrap_or(u32::MAX);
        let mut alone = BTreeSet::new();
        for joins in [false, true] {
            order.shuffle(&mut self.rng);
            for member in &order {
                if joins {
                    alone.remove(member);
                } else {
                    alone.insert(*member);
                }
                self.cut(|a, b| alone.contains(&a) || alone.contains(&b));
                tokio::time::sleep(step).await;
            }
        }
        self.end_cuts(count() - before);
    }

    async fn kill_over_and_over(&mut self, target: Target, longest: Duration) {
        self.record_phase(Phase::Installing);
        let mut killed = 0;
        while Instant::now() < self.until {
            self.members = self.resolve(target);
            self.order_all(ProcessCommand::Kill).await;
            killed += self.members.len();
            self.order_all(ProcessCommand::Start).await;
            let runs = self
                .rng
                .random_range(Duration::from_millis(1)..=longest.max(Duration::from_millis(2)));
            tokio::time::sleep(runs).await;
        }
        self.record_phase(if killed > 0 {
            Phase::Proved(format!("{killed} processes were killed"))
        } else {
            without_effect("no process was running")
        });
        self.restart_stopped().await;
    }

    async fn stop(&self, member: Member) -> bool {
        let control = &self.nemesis.control;
        let starts_before = control.seen(member).starts;
        control.order(member, ProcessCommand::Stop).await;
        // Another fault may have killed and restarted the process meanwhile.
        let runs = || {
            let seen = control.seen(member);
            seen.runs && seen.starts == starts_before
        };
        let stopped = async {
            while runs() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let stopped = tokio::time::timeout(PROCESS_TIMEOUT, stopped).await.is_ok();
        if !stopped {
            control.order(member, ProcessCommand::Kill).await;
        }
        stopped
    }

    /// Deletes the applied state of stopped members. A majority keeps its state, because purged logs could not restore the
    /// data.
    async fn lose_state(&mut self, target: Target) {
        self.members = self.resolve(target);
        self.members.truncate(1);
        let others = self.nemesis.everyone().filter(|member| {
            !self.members.contains(member) && self.nemesis.control.seen(*member).ready
        });
        if self.members.is_empty() || others.count() as u64 <= self.nemesis.members / 2 {
            return self.idle("too few other members have their state");
        }
        self.record_phase(Phase::Installing);
        self.order_all(ProcessCommand::Kill).await;
        self.disks().for_each(|disks| disks.state.wipe());
        self.record_phase(Phase::Proved("the state store was erased".into()));
        self.hold().await;
        self.restart_stopped().await;
    }

    /// Makes the WAL's disk fail permanently. The process is expected to exit.
    async fn fail_disk(
        &mut self,
        target: Target,
        fail: impl Fn(&SimDisk),
        repair: impl Fn(&SimDisk),
    ) {
        if !self.aim(target) {
            return;
        }
        let control = self.nemesis.control.clone();
        let mut starts = Vec::new();
        for member in self.members.clone() {
            control.excuse(member, self.number);
            starts.push(control.seen(member).starts);
            if let Some(disks) = self.nemesis.disks(member) {
                fail(&disks.log);
            }
        }
        self.hold().await;
        let ended = |(member, start): (&Member, &u32)| {
            let seen = control.seen(*member);
            !seen.runs || seen.starts != *start
        };
        let ended = self.members.iter().zip(&starts).filter(|m| ended(*m));
        let ended = ended.count();
        self.record_phase(if ended > 0 {
            Phase::Proved(format!("{ended} processes exited on the error"))
        } else {
            without_effect("no disk I/O happened during the fault")
        });
        for member in &self.members {
            if let Some(disks) = self.nemesis.disks(*member) {
                disks.log.heal();
                repair(&disks.log);
            }
            control.excuse_no_more(*member, self.number);
        }
        self.restart_stopped().await;
    }

    /// Arms a failpoint. A crash kills the process or cuts the machine's power.
    async fn point(&mut self, target: Target, point: &str, action: PointAction) {
        if !self.aim(target) {
            return;
        }
        for member in self.members.clone() {
            let nemesis = self.nemesis.clone();
            let power_fails = self.rng.random::<bool>();
            let kept = self.rng.random::<u64>();
            if action == PointAction::Crash {
                nemesis.control.excuse(member, self.number);
            }
            let crash = {
                let nemesis = nemesis.clone();
                move || nemesis.crash(member, power_fails.then_some(kept))
            };
            nemesis.points.arm(member, point, action, crash);
        }
        self.hold().await;
        let mut hits = 0;
        for member in &self.members {
            let control = &self.nemesis.control;
            match self.nemesis.points.disarm(*member) {
                0 => control.excuse_never(*member, self.number),
                own => {
                    hits += own;
                    control.excuse_no_more(*member, self.number);
                }
            }
        }
        self.record_phase(if hits > 0 {
            Phase::Proved(format!("failpoint {point} was hit {hits} times"))
        } else {
            without_effect(&format!("failpoint {point} was not hit"))
        });
        self.restart_stopped().await;
    }

    async fn call(&self, member: Member, request: impl Into<Request>) -> Outcome {
        let Nemesis { dial, recorder, .. } = &self.nemesis;
        let mut client = Client::new(dial, recorder, NEMESIS, member, Duration::from_secs(5));
        client.call(request).await
    }

    fn record_outcome(&self, outcome: &Outcome) {
        self.record_phase(match outcome {
            Outcome::Ok(_) => Phase::Proved("the request succeeded".into()),
            Outcome::Failed(error) | Outcome::Unknown(error) => {
                without_effect(&format!("the request failed: {}", error.message))
            }
        });
        self.record_phase(Phase::Healed("the fault has ended".into()));
    }

    async fn compact(&mut self, behind: i64) {
        self.members = self.resolve(Target::Any);
        let Some(member) = self.members.first().copied() else {
            return self.idle("no member is running");
        };
        self.record_phase(Phase::Installing);
        let range = pb::RangeRequest {
            key: vec![0].into(),
            limit: 1,
            ..pb::RangeRequest::default()
        };
        let revision = match self.call(member, range).await {
            Outcome::Ok(response) => response.header().revision,
            failed => return self.record_outcome(&failed),
        };
        let revision = (revision - behind).max(1);
        if !self.nemesis.witnessed.has(revision, PROCESS_TIMEOUT).await {
            return self.record_phase(without_effect(
                "no witness has seen the revisions to compact yet",
            ));
        }
        let request = pb::CompactionRequest {
            revision,
            physical: false,
        };
        let outcome = self.call(member, request).await;
        self.record_outcome(&outcome);
    }

    async fn move_leader(&mut self) {
        let followers = self.resolve(Target::Follower);
        let (Some(leader), Some(to)) = (self.nemesis.leader(), followers.first().copied()) else {
            return self.idle("the cluster has no leader or no follower");
        };
        self.members = vec![leader, to];
        let target_id = self.nemesis.control.seen(to).id;
        self.record_phase(Phase::Installing);
        let outcome = self.call(leader, pb::MoveLeaderRequest { target_id }).await;
        self.record_outcome(&outcome);
    }

    async fn rolling_restart(&mut self) {
        self.members = self.nemesis.everyone().collect();
        self.record_phase(Phase::Installing);
        let mut restarted = 0;
        for member in self.members.clone() {
            let ran = self.nemesis.control.seen(member).runs;
            let stopped = ran && self.stop(member).await;
            if self.nemesis.start(member).await && stopped {
                restarted += 1;
            }
        }
        self.record_phase(Phase::Proved(format!("{restarted} members restarted")));
        self.record_phase(Phase::Healed("all members are running again".into()));
    }
}

/// Returns the phase of a fault that had no effect. That is common, so only the totals of a campaign are checked.
fn without_effect(why: &str) -> Phase {
    Phase::Idle(format!("no effect: {why}"))
}
