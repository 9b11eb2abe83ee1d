//! A simulated member: its disks, which survive crashes, and its process, which does not.
//!
//! A process is a tokio runtime. Killing the process drops the runtime, and every task at its current await point. A paused
//! process is not polled while the clock keeps advancing.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use batond::api::grpc::Services;
use batond::config::Config;
use batond::core::Core;
use batond::node::NodeOptions;
use batond::node::sim::{self, Disks, SimNet, runtime};
use batond::rpc::Limits;
use batond::storage::wal::Log;
use chaos_tests::history::Member;
use chaos_tests::seed;
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::client_net::{ClientNet, Listener};
use crate::failpoints::Failpoints;

/// Milliseconds since the simulation began.
pub type Millis = u64;

/// What is the same for all members.
#[derive(Clone)]
pub struct World {
    /// Where all chance comes from.
    pub seed: u64,
    /// How many members there are.
    pub members: u64,
    /// How they are set up.
    pub config: Arc<Config>,
    /// The network between them.
    pub net: SimNet,
    /// The network to clients.
    pub wire: ClientNet,
    /// What happens at points of the code.
    pub points: Failpoints,
    /// The time.
    pub now: Arc<AtomicU64>,
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World")
            .field("seed", &self.seed)
            .field("members", &self.members)
            .finish_non_exhaustive()
    }
}

/// A machine.
pub struct Machine {
    /// Which.
    pub member: Member,
    /// Its disks.
    pub disks: Disks,
    /// The member on it.
    pub id: u64,
    /// All members as it knew them last, if it came to a running cluster.
    joined: Option<BTreeMap<u64, Vec<String>>>,
    /// How often a process was started.
    pub starts: u32,
    /// The process.
    pub process: Option<Process>,
}

/// A process.
pub struct Process {
    runtime: Runtime,
    /// When it started, by its own clock and by that of the simulation.
    began: (Instant, Millis),
    /// How far its clock is.
    clock: Millis,
    /// It is not run.
    pub paused: bool,
    vitals: Arc<Mutex<MemberVitals>>,
    stop: Arc<Notify>,
}

/// What a process shows.
#[derive(Clone, Default)]
pub struct MemberVitals {
    /// The services' handle, once consensus runs.
    pub core: Option<Core>,
    /// The log, once it is open.
    pub log: Option<Log>,
    /// It serves clients.
    pub ready: bool,
    /// It was asked to stop, and has.
    pub stopped: bool,
    /// It cannot go on, or could not start.
    pub failed: Option<String>,
}

impl fmt::Debug for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Machine")
            .field("member", &self.member)
            .field("starts", &self.starts)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Process")
            .field("clock", &self.clock)
            .field("paused", &self.paused)
            .finish_non_exhaustive()
    }
}

impl Machine {
    /// A machine with empty disks. `lies`: it only says that it syncs.
    pub fn new(world: &World, member: Member, lies: bool) -> Self {
        let disks = Disks::new(seed::stream_seed(world.seed, &format!("disk {member}")));
        if lies {
            disks.log.lie();
        }
        Self {
            member,
            disks,
            id: member,
            joined: None,
            starts: 0,
            process: None,
        }
    }

    /// Starts a process, unless one runs.
    pub fn start(&mut self, world: &World) {
        if self.process.is_some() {
            return;
        }
        self.starts += 1;
        let name = format!("member {} start {}", self.member, self.starts);
        let seed = seed::stream_seed(world.seed, &name);
        let runtime = runtime(seed);
        let began = runtime.block_on(async { Instant::now() });
        let now = world.now.load(Ordering::Relaxed);
        let vitals = Arc::<Mutex<MemberVitals>>::default();
        let stop = Arc::<Notify>::default();
        let mut options = sim::options(&world.config, self.member, world.members, seed);
        if let Some(members) = &self.joined {
            options.identity.member_id = self.id;
            options.members.clone_from(members);
            options.has_joined = true;
        }
        runtime.spawn(live(
            world.clone(),
            self.member,
            options,
            self.disks.clone(),
            Arc::clone(&vitals),
            Arc::clone(&stop),
        ));
        self.process = Some(Process {
            runtime,
            began: (began, now),
            clock: now,
            paused: false,
            vitals,
            stop,
        });
    }

    /// Empties the disks of a machine without a process, for a member that was added.
    pub fn hand_to(&mut self, world: &World, added: &pb::MemberAddResponse) {
        self.disks.wipe();
        self.id = added.member.as_ref().map_or(0, |member| member.id);
        let members = added.members.iter().map(|m| (m.id, m.peer_ur_ls.clone()));
        self.joined = Some(members.collect());
        world.net.house(self.id, self.member);
    }

    /// Ends a process that has no effect any more.
    pub fn bury(&mut self) {
        if let Some(process) = self.process.take() {
            // The server writes down who the members are whenever that changes.
            if let (Some(members), Some(core)) = (&mut self.joined, process.vitals().core) {
                members.clone_from(&core.peer_urls().borrow());
            }
            process.vitals.lock().clone_from(&MemberVitals::default());
        }
    }

    /// Ends the process at once. With the power, what was not synced goes as well; `kept` says how many of the unsynced
    /// batches of the state store, out of how many, are left then.
    pub fn kill(&mut self, world: &World, power_fails: Option<&mut dyn FnMut(usize) -> usize>) {
        if self.process.is_none() {
            return;
        }
        match power_fails {
            Some(kept) => {
                world.net.vanish(self.member);
                world.wire.close(self.member, false);
                self.disks.lose_power(kept);
            }
            None => {
                world.net.leave(self.member);
                world.wire.close(self.member, true);
            }
        }
        self.bury();
    }
}

impl Process {
    /// Lets it run until `now`.
    pub fn run(&mut self, now: Millis) {
        let (began, at) = self.began;
        let until = began + Duration::from_millis(now - at);
        let missed = (now - self.clock).saturating_sub(1);
        self.clock = now;
        self.runtime.block_on(async move {
            if missed > 0 {
                tokio::time::advance(Duration::from_millis(missed)).await;
            }
            tokio::time::sleep_until(until).await;
        });
    }

    /// Asks it to stop, as SIGTERM does.
    pub fn stop(&self) {
        self.stop.notify_one();
    }

    /// What it shows.
    pub fn vitals(&self) -> MemberVitals {
        self.vitals.lock().clone()
    }

    /// Looks at it in its own time.
    pub fn look<T>(&self, look: impl FnOnce(&MemberVitals) -> T) -> T {
        let _entered = self.runtime.enter();
        look(&self.vitals.lock())
    }
}

/// The life of a process, as in the server's own `main`.
async fn live(
    world: World,
    machine: Member,
    options: NodeOptions,
    disks: Disks,
    vitals: Arc<Mutex<MemberVitals>>,
    stop: Arc<Notify>,
) {
    let fail = {
        let vitals = Arc::clone(&vitals);
        move |why: String| {
            vitals.lock().failed.get_or_insert(why);
        }
    };
    let started = sim::start(&options, &disks, &world.net, Arc::new(fail.clone()));
    let (node, log) = match started.await {
        Ok(started) => started,
        Err(error) => return fail(format!("cannot start: {error}")),
    };
    {
        let mut vitals = vitals.lock();
        vitals.core = Some(node.core().clone());
        vitals.log = Some(log);
    }
    let limits = Limits::of(&world.config);
    let services = Services::new(
        node.core().clone(),
        Arc::clone(node.lessor()),
        Arc::clone(node.auth()),
        limits,
    );
    let routes = services.routes();
    tokio::spawn(async move { services.run().await });
    let mut removed = node.core().removed();
    let was_removed = tokio::select! {
        biased;
        () = stop.notified() => false,
        Ok(_) = removed.wait_for(|removed| *removed) => true,
        () = async {
            node.serve_ready(&options).await;
            let runtime = tokio::runtime::Handle::current();
            world.wire.open(machine, Listener { runtime, routes });
            vitals.lock().ready = true;
            stop.notified().await;
        } => false,
    };
    node.hand_over().await;
    node.stop().await;
    if was_removed {
        return fail("it was removed from the cluster".to_owned());
    }
    vitals.lock().stopped = true;
}
