//! The deterministic scheduler: owns all runtimes and advances each in turn by one simulated millisecond.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use baton_proto::etcdserverpb as pb;
use batond::node::sim::{SimHost, SimNet, Volumes, runtime};
use batond_base::config::{self, Action, Config};
use chaos_tests::history::{Member, MemberEvent, MemberStep, Record, Recorder};
use chaos_tests::plan::Plan;
use chaos_tests::seed;
use chaos_tests::workload::machines::{MachineAction, Machines};
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::client_net::ClientNet;
use crate::failpoints::{self, Failpoints};
use crate::invariants::{Invariants, RaftPosition};
use crate::machine::{Machine, Millis, World};

/// Returns the minimum and maximum latency of a peer frame in the absence of faults.
pub fn delay_of(plan: &Plan) -> (Duration, Duration) {
    let latency = Duration::from_millis(plan.server.latency_ms.unwrap_or(0));
    let jitter = (Duration::from_micros(200), Duration::from_millis(4));
    (latency + jitter.0, latency + jitter.1)
}

/// Entries kept below a snapshot, unless the plan's flags set another number.
const CATCHUP_ENTRIES: u64 = 20;

/// Interval between polls of a member's state.
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Maximum interval between two status records of a member.
const STATUS_EVERY: Millis = 500;

/// Length of a step on [hosts](Cluster::use_hosts), whose runs are long and mostly idle.
const HOST_STEP: Millis = 10;

/// Mutant name of the control whose disks ignore fsync.
pub const LYING_DISK: &str = "lying_disk";

thread_local! {
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Serializes simulations, because the active mutant and tokio's task IDs are global to the process.
static ALONE: Mutex<()> = Mutex::new(());

/// An action on a member's process.
#[derive(Debug, Clone, PartialEq)]
pub enum ProcessCommand {
    /// Starts the process unless it is running.
    Start,
    /// SIGKILL.
    Kill,
    /// A power failure.
    PowerCut,
    /// SIGTERM.
    Stop,
    /// SIGSTOP.
    Pause,
    /// SIGCONT.
    Resume,
    /// Reaps a process that has crashed.
    Bury,
    /// SIGKILL, then wipes the disk for the member that was added with this response.
    HandTo(pb::MemberAddResponse),
}

/// The externally visible state of a member.
#[derive(Debug, Clone, Default)]
pub struct MemberState {
    /// Whether a process exists, even if it is paused.
    pub runs: bool,
    /// Whether the process is paused.
    pub paused: bool,
    /// Whether the member serves clients.
    pub ready: bool,
    /// Number of process starts.
    pub starts: u32,
    /// The member ID.
    pub id: u64,
    /// The Raft position, while Raft is running.
    pub last: Option<RaftPosition>,
}

/// A handle through which simulated tasks control the processes. Cheap to clone.
#[derive(Clone)]
pub struct Control {
    orders: Arc<Mutex<CommandQueue>>,
    seen: Arc<Mutex<Vec<MemberState>>>,
    excuses: Arc<Mutex<Excuses>>,
}

/// The members whose exit is expected.
#[derive(Debug, Default)]
struct Excuses {
    /// Members with the numbers of the active faults that excuse them.
    faults: BTreeSet<(Member, usize)>,
    /// For each member, the last start that was exposed to such a fault, whose effect may appear later.
    starts: BTreeMap<Member, u32>,
}

impl Excuses {
    fn cover(&self, member: Member, start: u32) -> bool {
        let is_in_force = self.faults.iter().any(|(of, _)| *of == member);
        let lived_through = self.starts.get(&member);
        is_in_force || lived_through.is_some_and(|last| start <= *last)
    }
}

type CommandQueue = VecDeque<(Member, ProcessCommand, oneshot::Sender<()>)>;

impl fmt::Debug for Control {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Control")
    }
}

impl Control {
    /// Queues a command and waits until it was executed.
    pub async fn order(&self, member: Member, order: ProcessCommand) {
        let (done, is_done) = oneshot::channel();
        self.orders.lock().push_back((member, order, done));
        // The cluster outlives all its tasks.
        let _ = is_done.await;
    }

    /// Reaps a process that has crashed.
    pub fn bury(&self, member: Member) {
        let (done, _) = oneshot::channel();
        self.orders
            .lock()
            .push_back((member, ProcessCommand::Bury, done));
    }

    /// Returns the machines for the membership workload.
    pub fn machines(&self) -> Machines {
        /// No fault has this number.
        const CHANGE: usize = usize::MAX;
        let control = self.clone();
        Machines::new(move |member, action| {
            let control = control.clone();
            Box::pin(async move {
                match action {
                    MachineAction::Excuse => control.excuse(member, CHANGE),
                    MachineAction::Blame => control.excuse_never(member, CHANGE),
                    MachineAction::Await(limit) => {
                        let ends = control.sees(member, |seen| !seen.runs);
                        // The membership checker decides whether the process had to exit.
                        let _ = tokio::time::timeout(limit, ends).await;
                    }
                    MachineAction::Join(added) => {
                        control.order(member, ProcessCommand::HandTo(added)).await;
                        control.excuse_never(member, CHANGE);
                        control.order(member, ProcessCommand::Start).await;
                    }
                }
            })
        })
    }

    /// Waits until the state of a member satisfies a predicate.
    pub async fn sees(&self, member: Member, what: impl Fn(&MemberState) -> bool) {
        while !what(&self.seen(member)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the state of a member.
    pub fn seen(&self, member: Member) -> MemberState {
        let seen = self.seen.lock();
        let index = usize::try_from(member - 1).unwrap_or(usize::MAX);
        seen.get(index).cloned().unwrap_or_default()
    }

    /// Marks an exit of the member as expected because of `fault`.
    pub fn excuse(&self, member: Member, fault: usize) {
        self.excuses.lock().faults.insert((member, fault));
    }

    /// Withdraws the excuse, because the fault did not affect the member.
    pub fn excuse_never(&self, member: Member, fault: usize) {
        self.excuses.lock().faults.remove(&(member, fault));
    }

    /// Ends the excuse for later processes. The process that was exposed to the fault may still exit.
    pub fn excuse_no_more(&self, member: Member, fault: usize) {
        let start = self.seen(member).starts;
        let mut excuses = self.excuses.lock();
        if excuses.faults.remove(&(member, fault)) {
            excuses.starts.insert(member, start);
        }
    }
}

/// A simulated cluster, its clients and its networks.
pub struct Cluster {
    world: World,
    clients: Runtime,
    began: Instant,
    step: Millis,
    recorder: Recorder,
    machines: Vec<Machine>,
    control: Control,
    invariants: Invariants,
    rng: SmallRng,
    recorded: Vec<(Option<RaftPosition>, Millis)>,
    harness_panics: Vec<String>,
    _alone: MutexGuard<'static, ()>,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster")
            .field("world", &self.world)
            .field("machines", &self.machines)
            .finish_non_exhaustive()
    }
}

impl Cluster {
    /// Creates the machines of a plan, without starting any process.
    pub fn new(plan: &Plan) -> Result<Self> {
        let alone = ALONE.lock();
        catch_panics();
        align_task_numbers();
        let config = Arc::new(config_of(plan)?);
        let clients = runtime(seed::stream_seed(plan.seed, "clients"));
        let (net, recorder, began) = clients.block_on(async {
            baton_client::simulation::simulate(Some(seed::stream_seed(plan.seed, "recipes")));
            let net = SimNet::new(seed::stream_seed(plan.seed, "net"), delay_of(plan));
            net.set_election_timeout(config.election_timeout);
            (net, Recorder::begin(), Instant::now())
        });
        let world = World {
            seed: plan.seed,
            members: plan.voters(),
            load_time: plan.server.load_ms.map(Duration::from_millis),
            config,
            net,
            wire: ClientNet::new(seed::stream(plan.seed, "wire")),
            points: Failpoints::default(),
            now: Arc::new(AtomicU64::new(0)),
        };
        batond_base::clock::simulate(Arc::clone(&world.now));
        world.points.take_over();
        let mutant = plan.server.mutant.as_deref();
        let lies = mutant == Some(LYING_DISK);
        failpoints::plant(mutant.filter(|_| !lies))?;
        let machines: Vec<Machine> = (1..=plan.members)
            .map(|member| Machine::new(&world, member, lies))
            .collect();
        let control = Control {
            orders: Arc::default(),
            seen: Arc::new(Mutex::new(vec![MemberState::default(); machines.len()])),
            excuses: Arc::default(),
        };
        Ok(Self {
            recorded: vec![(None, 0); machines.len()],
            harness_panics: Vec::new(),
            world,
            clients,
            began,
            step: 1,
            recorder,
            machines,
            control,
            invariants: Invariants::default(),
            rng: seed::stream(plan.seed, "machines"),
            _alone: alone,
        })
    }

    /// Puts each machine on a host with a data directory in `volumes`, and returns the hosts. Raft's invariants are then not
    /// checked, because a recovery or a rollback breaks them.
    pub fn use_hosts(&mut self, volumes: &Arc<Volumes>) -> BTreeMap<Member, SimHost> {
        self.step = HOST_STEP;
        let hosts = self.machines.iter_mut().map(|machine| {
            let host = SimHost::new(machine.member, self.world.net.clone(), Arc::clone(volumes));
            (machine.member, machine.host.insert(host).clone())
        });
        hosts.collect()
    }

    /// The environment that all members share.
    pub fn world(&self) -> &World {
        &self.world
    }

    /// The machines.
    pub fn machines(&self) -> &[Machine] {
        &self.machines
    }

    /// The recorder of the history.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// The handle that controls the processes.
    pub fn control(&self) -> &Control {
        &self.control
    }

    /// The results of the Raft invariant checks.
    pub fn invariants(&self) -> &Invariants {
        &self.invariants
    }

    /// Panics in workloads and in the nemesis.
    pub fn harness_panics(&self) -> &[String] {
        &self.harness_panics
    }

    /// Runs the simulation until `story`, which runs on the clients' runtime, completes.
    pub fn run<T: Send + 'static>(
        &mut self,
        limit: Millis,
        driver: impl Future<Output = T> + Send + 'static,
    ) -> Result<T> {
        let driver = self.clients.spawn(driver);
        let end = self.now() + limit;
        while !driver.is_finished() {
            if self.now() >= end {
                bail!("the run did not end within {limit} ms of simulated time");
            }
            self.step();
        }
        self.clients
            .block_on(driver)
            .context("the simulation failed")
    }

    fn now(&self) -> Millis {
        self.world.now.load(Ordering::Relaxed)
    }

    fn step(&mut self) {
        self.obey();
        let now = self.now() + self.step;
        let until = self.began + Duration::from_millis(now);
        self.clients
            .block_on(async { tokio::time::sleep_until(until).await });
        let panics = PANICS.with_borrow_mut(std::mem::take);
        self.harness_panics.extend(panics);
        self.world.now.store(now, Ordering::Relaxed);
        for index in 0..self.machines.len() {
            self.run_machine(index, now);
        }
    }

    fn run_machine(&mut self, index: usize, now: Millis) {
        let machine = &mut self.machines[index];
        let (member, starts) = (machine.member, machine.starts);
        let nothing = MemberState {
            starts,
            id: machine.id,
            ..MemberState::default()
        };
        let mut seen = nothing.clone();
        if let Some(process) = &mut machine.process {
            seen.runs = true;
            seen.paused = process.paused;
            if !process.paused {
                let _log = machine.host.as_ref().map(SimHost::capture_log);
                self.world.points.run(Some(member));
                process.run(now);
                self.world.points.run(None);
            }
            let invariants = &mut self.invariants;
            let (last, ready, ended) = process.look(|vitals| {
                let ended = vitals.failed.clone();
                let ended = ended.or_else(|| vitals.stopped.then(|| "stopped".to_owned()));
                (invariants.look(member, starts, vitals), vitals.ready, ended)
            });
            seen.last = last;
            seen.ready = ready;
            self.record_status(index, last, now);
            for (member, sample) in std::mem::take(&mut self.invariants.samples) {
                let event = MemberEvent::StateHash {
                    index: sample.id.index,
                    term: sample.id.term,
                    hash: sample.hash,
                };
                self.record(member, event);
            }
            if let Some(status) = ended {
                self.machines[index].kill(&self.world, None);
                seen = nothing;
                let is_excused = self.control.excuses.lock().cover(member, starts);
                let expected = status == "stopped" || is_excused;
                self.record(member, MemberEvent::Ended { status, expected });
            }
            self.take_panics(member);
        }
        self.control.seen.lock()[index] = seen;
    }

    /// Records a member's status when it changes, and periodically.
    fn record_status(&mut self, index: usize, last: Option<RaftPosition>, now: Millis) {
        let Some(last) = last else { return };
        let (recorded, at) = self.recorded[index];
        let is_news = recorded.is_none_or(|recorded| {
            (recorded.start, recorded.leads, recorded.term) != (last.start, last.leads, last.term)
        });
        if !is_news && now - at < STATUS_EVERY {
            return;
        }
        self.recorded[index] = (Some(last), now);
        let machine = &self.machines[index];
        let core = machine.process.as_ref().and_then(|p| p.vitals().core);
        let revision = core.map_or(0, |core| core.stale_state().revision());
        self.record(
            machine.member,
            MemberEvent::Status {
                leads: last.leads,
                term: last.term,
                applied_index: last.applied,
                revision,
            },
        );
    }

    fn obey(&mut self) {
        let orders = std::mem::take(&mut *self.control.orders.lock());
        for (member, order, done) in orders {
            self.obey_one(member, order);
            let _ = done.send(());
        }
    }

    fn obey_one(&mut self, member: Member, order: ProcessCommand) {
        let index = usize::try_from(member - 1).unwrap_or(usize::MAX);
        let Some(machine) = self.machines.get_mut(index) else {
            return;
        };
        let ran = machine.process.is_some();
        self.world
            .net
            .note((member, format!("{order:?}"), machine.starts));
        let mut ended = None;
        match order {
            ProcessCommand::Start => machine.start(&self.world),
            ProcessCommand::Kill => {
                machine.kill(&self.world, None);
                ended = Some("killed");
            }
            ProcessCommand::PowerCut => {
                let rng = &mut self.rng;
                let mut kept = |batches: usize| rng.random_range(0..=batches);
                machine.kill(&self.world, Some(&mut kept));
                ended = Some("lost power");
            }
            ProcessCommand::Stop => {
                if let Some(process) = &machine.process {
                    process.stop();
                }
            }
            ProcessCommand::Bury => {
                machine.bury();
                ended = Some("crashed at a failpoint");
            }
            ProcessCommand::HandTo(added) => {
                machine.kill(&self.world, None);
                machine.hand_to(&self.world, &added);
                ended = Some("killed");
            }
            ProcessCommand::Pause | ProcessCommand::Resume => {
                if let Some(process) = &mut machine.process {
                    process.paused = order == ProcessCommand::Pause;
                }
            }
        }
        let runs = machine.process.is_some();
        let (pid, id) = (machine.starts, machine.id);
        if runs && !ran {
            self.record(member, MemberEvent::Started { pid });
        }
        if ran && let Some(status) = ended {
            let status = status.to_owned();
            let expected = true;
            self.record(member, MemberEvent::Ended { status, expected });
        }
        let mut seen = self.control.seen.lock();
        seen[index].runs = runs;
        seen[index].starts = pid;
        if !runs {
            seen[index] = MemberState {
                starts: pid,
                id,
                ..MemberState::default()
            };
        }
    }

    fn record(&self, member: Member, event: MemberEvent) {
        let _entered = self.clients.enter();
        let at = self.recorder.now();
        self.recorder
            .add(Record::Member(MemberStep { member, at, event }));
    }

    /// Collects panics, which would otherwise end only their own task and go unnoticed.
    fn take_panics(&self, member: Member) {
        let panics = PANICS.with_borrow_mut(std::mem::take);
        for panic in panics {
            self.record(member, MemberEvent::Alarming(panic));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for machine in &mut self.machines {
            machine.kill(&self.world, None);
        }
        PANICS.with_borrow_mut(Vec::clear);
    }
}

/// Advances tokio's global task ID to a round number. A killed process drops its tasks in an order that depends on the low bits
/// of their IDs, so determinism requires every simulation to start with the same low bits.
fn align_task_numbers() {
    const ROUND: u64 = 64;
    let runtime = runtime(0);
    let next = || runtime.spawn(async {}).id().to_string().parse::<u64>();
    while next().is_ok_and(|number| !number.is_multiple_of(ROUND)) {}
}

/// Records the panics of this thread in addition to printing them.
fn catch_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICS.with_borrow_mut(|panics| panics.push(panic.to_string()));
            before(panic);
        }));
    });
    PANICS.with_borrow_mut(Vec::clear);
}

/// Returns the flags that all members of a plan share.
pub(crate) fn flags_of(plan: &Plan) -> Vec<String> {
    let server = &plan.server;
    let mut flags = vec![
        format!("--heartbeat-interval={}", server.heartbeat_ms),
        format!("--election-timeout={}", server.election_ms),
        format!("--snapshot-count={}", server.snapshot_count),
        format!("--snapshot-catchup-entries={CATCHUP_ENTRIES}"),
    ];
    flags.extend(server.flags.iter().cloned());
    flags
}

/// Parses the plan's flags with the server's own parser.
fn config_of(plan: &Plan) -> Result<Config> {
    match config::load(&flags_of(plan), &[])? {
        Action::Serve(config) => Ok(*config),
        _ => bail!("the plan's server flags do not start a member"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_is_excused_by_a_fault_and_by_no_other_ones_end() {
        let mut excuses = Excuses::default();
        excuses.faults.insert((2, 7));
        assert!(excuses.cover(2, 5));
        assert!(!excuses.cover(1, 5));
        excuses.faults.remove(&(2, 6));
        assert!(excuses.cover(2, 5));
    }

    #[test]
    fn a_process_that_lived_through_a_fault_may_end_of_it_later_and_the_next_may_not() {
        let mut excuses = Excuses::default();
        excuses.starts.insert(2, 5);
        assert!(excuses.cover(2, 5));
        assert!(!excuses.cover(2, 6));
    }
}
