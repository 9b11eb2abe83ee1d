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
use batond::node::sim::{self, Disks, SimHost, SimNet, runtime};
use batond_base::config::Config;
use batond_coordination::rpc::Limits;
use batond_replication::core::Core;
use batond_replication::node::{Node, NodeOptions};
use batond_storage::wal::Log;
use chaos_tests::history::Member;
use chaos_tests::seed;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::client_net::{ClientNet, Listener};
use crate::failpoints::Failpoints;

/// Milliseconds since the simulation began.
pub type Millis = u64;

/// The environment that all members share.
#[derive(Clone)]
pub struct World {
    /// Seed of all randomness.
    pub seed: u64,
    /// Number of founding members.
    pub members: u64,
    /// See [`Disks::load_slowly`].
    pub load_time: Option<Duration>,
    /// The server configuration.
    pub config: Arc<Config>,
    /// The peer network.
    pub net: SimNet,
    /// The client network.
    pub wire: ClientNet,
    /// The armed failpoints.
    pub points: Failpoints,
    /// The simulated time.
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
    /// The machine's number.
    pub member: Member,
    /// The simulated disks.
    pub disks: Disks,
    /// If set, the member starts from this host's flags and data directory, instead of `disks` and a given identity.
    pub host: Option<SimHost>,
    /// ID of the member on this machine.
    pub id: u64,
    /// The last known membership, if the member joined an existing cluster.
    joined: Option<BTreeMap<u64, Vec<String>>>,
    /// Number of process starts.
    pub starts: u32,
    /// The process.
    pub process: Option<Process>,
}

/// A process.
pub struct Process {
    runtime: Runtime,
    /// The body of a process on a host. It cannot be a task, because the server's start-up is not `Send`.
    main: Option<LocalBoxFuture<'static, ()>>,
    /// Start time, by the process's clock and by the simulation's.
    began: (Instant, Millis),
    /// Current time of the process's clock.
    clock: Millis,
    /// Whether the process is paused.
    pub paused: bool,
    vitals: Arc<Mutex<MemberVitals>>,
    stop: Arc<Notify>,
}

/// The state that a process exposes to the simulator.
#[derive(Clone, Default)]
pub struct MemberVitals {
    /// The core, once Raft is running.
    pub core: Option<Core>,
    /// The WAL, once it is open.
    pub log: Option<Log>,
    /// Whether the process serves clients.
    pub ready: bool,
    /// Whether it has shut down on request.
    pub stopped: bool,
    /// The fatal error that stopped it or prevented its start.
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
    /// Creates a machine with empty disks, which ignore fsync if `lies`.
    pub fn new(world: &World, member: Member, lies: bool) -> Self {
        let disks = Disks::new(seed::stream_seed(world.seed, &format!("disk {member}")));
        if let Some(time) = world.load_time {
            disks.load_slowly(time);
        }
        if lies {
            disks.log.lie();
        }
        Self {
            member,
            disks,
            host: None,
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
        let main = {
            let (world, member, disks) = (world.clone(), self.member, self.disks.clone());
            let (vitals, stop) = (Arc::clone(&vitals), Arc::clone(&stop));
            if let Some(host) = self.host.clone() {
                Some(boot(world, member, host, vitals, stop).boxed_local())
            } else {
                runtime.spawn(live(world, member, options, disks, vitals, stop));
                None
            }
        };
        self.process = Some(Process {
            runtime,
            main,
            began: (began, now),
            clock: now,
            paused: false,
            vitals,
            stop,
        });
    }

    /// Wipes the disks of a stopped machine for a newly added member.
    pub fn hand_to(&mut self, world: &World, added: &pb::MemberAddResponse) {
        self.disks.wipe();
        self.id = added.member.as_ref().map_or(0, |member| member.id);
        let members = added.members.iter().map(|m| (m.id, m.peer_ur_ls.clone()));
        self.joined = Some(members.collect());
        world.net.assign_machine(self.id, self.member);
    }

    /// Reaps a process that has stopped or crashed.
    pub fn bury(&mut self) {
        if let Some(host) = &self.host {
            host.reap();
        }
        if let Some(process) = self.process.take() {
            // The real server persists the membership on every change.
            if let (Some(members), Some(core)) = (&mut self.joined, process.vitals().core) {
                members.clone_from(&core.membership().peer_urls().borrow());
            }
            process.vitals.lock().clone_from(&MemberVitals::default());
        }
    }

    /// Kills the process. A power failure also loses unsynced data; `kept` chooses how many of the state store's unsynced
    /// batches survive.
    pub fn kill(&mut self, world: &World, power_fails: Option<&mut dyn FnMut(usize) -> usize>) {
        if self.process.is_none() {
            return;
        }
        match power_fails {
            Some(kept) => {
                world.net.power_off(self.member);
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

impl Drop for Process {
    fn drop(&mut self) {
        let _entered = self.runtime.enter();
        self.main = None;
    }
}

impl Process {
    /// Runs the process until `now`.
    pub fn run(&mut self, now: Millis) {
        let (began, at) = self.began;
        let until = began + Duration::from_millis(now - at);
        let missed = (now - self.clock).saturating_sub(1);
        self.clock = now;
        let main = self.main.as_mut();
        self.runtime.block_on(async move {
            if missed > 0 {
                tokio::time::advance(Duration::from_millis(missed)).await;
            }
            match main {
                // The cluster reaps a process whose body has ended.
                Some(main) => tokio::time::timeout_at(until, main)
                    .await
                    .unwrap_or_default(),
                None => tokio::time::sleep_until(until).await,
            }
        });
    }

    /// Requests a graceful shutdown, like SIGTERM.
    pub fn stop(&self) {
        self.stop.notify_one();
    }

    /// Returns the exposed state.
    pub fn vitals(&self) -> MemberVitals {
        self.vitals.lock().clone()
    }

    /// Calls `look` in the context of the process's runtime and clock.
    pub fn look<T>(&self, look: impl FnOnce(&MemberVitals) -> T) -> T {
        let _entered = self.runtime.enter();
        look(&self.vitals.lock())
    }
}

fn start_services(world: &World, node: &Node) -> Listener {
    let services = Services::new(
        node.core().clone(),
        Arc::clone(node.lessor()),
        Arc::clone(node.auth()),
        Limits::of(&world.config),
    );
    let (runtime, routes) = (tokio::runtime::Handle::current(), services.routes());
    tokio::spawn(async move { services.run().await });
    Listener { runtime, routes }
}

/// The body of a process on a host, whose server log says why it exits.
async fn boot(
    world: World,
    machine: Member,
    host: SimHost,
    vitals: Arc<Mutex<MemberVitals>>,
    stop: Arc<Notify>,
) {
    let (request_stop, stop_requested) = watch::channel(false);
    tokio::spawn(async move {
        stop.notified().await;
        request_stop.send_replace(true);
    });
    let serve = |node: &Node| {
        world.wire.open(machine, start_services(&world, node));
        vitals.lock().ready = true;
    };
    Box::pin(host.run(stop_requested, serve)).await;
    vitals.lock().stopped = true;
}

/// The body of a process, equivalent to the server's `main`.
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
    let listener = start_services(&world, &node);
    let mut removed = node.core().membership().removed();
    let was_removed = tokio::select! {
        biased;
        () = stop.notified() => false,
        Ok(_) = removed.wait_for(|removed| *removed) => true,
        () = async {
            node.serve_ready(&options).await;
            world.wire.open(machine, listener);
            vitals.lock().ready = true;
            stop.notified().await;
        } => false,
    };
    node.hand_over().await;
    node.stop().await;
    if was_removed {
        return fail("removed from the cluster".to_owned());
    }
    vitals.lock().stopped = true;
}
