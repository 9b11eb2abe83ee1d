//! A simulated member, assembled as in [`boot`] but with in-memory disks, a simulated network and tasks instead of threads.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_state_machine::ValueCacheLimits;
use batond_base::config::Config;
use batond_replication::node::recovery::SMALL_STORE_BYTES;
use batond_replication::node::{Node, NodeOptions, Parts};
use batond_replication::raft::seeded;
use batond_storage::wal::{Driver, Log, LogOptions};
use batond_storage::{Identity, MemStore, SimDisk};
use futures_util::FutureExt;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;

use super::SimNet;
use crate::node::boot;

/// Cluster ID of all simulated members.
pub const CLUSTER_ID: u64 = 0xba70;
/// WAL segment size. Small, so that runs of a few seconds rotate segments.
pub(super) const SEGMENT_BYTES: u64 = 64 << 10;
/// How long a sync takes, in microseconds.
pub(super) const SYNC_US: Range<u64> = 50..4000;

/// Whether a seed reproduces a run. tokio can be seeded only under `--cfg tokio_unstable`, which `RUSTFLAGS` may lack.
pub const IS_DETERMINISTIC: bool = cfg!(tokio_unstable);

/// Creates a runtime whose clock advances only when all tasks are idle.
///
/// # Panics
/// If the runtime cannot be built.
pub fn runtime(seed: u64) -> Runtime {
    let mut builder = Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    #[cfg(not(tokio_unstable))]
    let _ = seed;
    let runtime = builder.enable_time().start_paused(true).build();
    runtime.expect("building a runtime without an I/O driver cannot fail")
}

/// A member's disks, which survive restarts. Clones share the same disks.
#[derive(Clone)]
pub struct Disks {
    /// The WAL's disk.
    pub log: SimDisk,
    /// The applied state.
    pub state: MemStore,
    faults: watch::Sender<DiskFaults>,
    delayed_syncs: Arc<AtomicU64>,
    syncs: Arc<AtomicU64>,
}

#[derive(Clone, Copy, Default)]
struct DiskFaults {
    slower_by: Duration,
    load_time: Duration,
    hangs: bool,
    flusher_hangs: bool,
}

impl Disks {
    /// Empty disks.
    pub fn new(seed: u64) -> Self {
        Self {
            log: SimDisk::new(seed),
            state: MemStore::new(),
            faults: watch::Sender::default(),
            delayed_syncs: Arc::default(),
            syncs: Arc::default(),
        }
    }

    /// Adds `by` to the latency of every WAL sync.
    pub fn slow_down(&self, by: Duration) {
        self.faults.send_modify(|faults| faults.slower_by = by);
    }

    /// Makes a restarted member start Raft first, and then load its keys for up to `time`.
    pub fn load_slowly(&self, time: Duration) {
        self.state.set_overhead(SMALL_STORE_BYTES);
        self.faults.send_modify(|faults| faults.load_time = time);
    }

    /// Stops or resumes all syncs and state store writes.
    pub fn hang(&self, hangs: bool) {
        self.faults.send_modify(|faults| faults.hangs = hangs);
    }

    /// Stops or resumes the flusher, which also applies heavy entries. The log keeps working.
    pub fn hang_flusher(&self, hangs: bool) {
        self.faults.send_modify(|t| t.flusher_hangs = hangs);
    }

    /// Returns the number of WAL syncs that a slowdown or hang delayed.
    pub fn delayed_syncs(&self) -> u64 {
        self.delayed_syncs.load(Ordering::Relaxed)
    }

    /// Returns the number of WAL syncs.
    pub fn syncs(&self) -> u64 {
        self.syncs.load(Ordering::Relaxed)
    }

    /// Counts what a power failure could lose: unsynced changes to the WAL's disk, and unsynced row batches.
    pub fn unsynced(&self) -> usize {
        self.log.unsynced() + self.state.unsynced()
    }

    /// Simulates a power failure. `kept` maps the number of unsynced row batches to the number that survive.
    pub fn lose_power(&self, kept: impl FnOnce(usize) -> usize) {
        self.log.crash();
        self.state.crash(kept(self.state.unsynced()));
    }

    /// Erases both disks.
    pub fn wipe(&self) {
        self.log.wipe();
        self.state.wipe();
    }

    /// Simulates a process exit: completed writes are kept, and later ones have no effect.
    pub fn abandon(&self) {
        self.log.abandon();
        self.state.abandon();
    }

    async fn sync(self, takes: Duration) {
        self.syncs.fetch_add(1, Ordering::Relaxed);
        let slower_by = self.faults.borrow().slower_by;
        tokio::time::sleep(takes + slower_by).await;
        if !slower_by.is_zero() || self.faults.borrow().hangs {
            self.delayed_syncs.fetch_add(1, Ordering::Relaxed);
        }
        self.drive(std::future::ready(()), |t| t.hangs).await;
    }

    /// Polls `work`, pausing while `hangs` is true.
    async fn drive(self, work: impl Future<Output = ()>, hangs: fn(&DiskFaults) -> bool) {
        let mut work = std::pin::pin!(work);
        let mut faults = self.faults.subscribe();
        loop {
            // Cannot fail: `self` owns the sender.
            let _ = faults.wait_for(|faults| !hangs(faults)).await;
            tokio::select! {
                biased;
                _ = faults.changed() => {}
                () = &mut work => return,
            }
        }
    }
}

/// Returns the options for member `id` in a cluster of `members`.
pub fn options(config: &Config, id: u64, members: u64, seed: u64) -> NodeOptions {
    let url = |id| format!("http://m{id}:2380");
    let identity = Identity {
        cluster_id: CLUSTER_ID,
        member_id: id,
    };
    let members: BTreeMap<_, _> = (1..=members).map(|id| (id, vec![url(id)])).collect();
    NodeOptions {
        name: format!("m{id}"),
        client_urls: vec![url(id)],
        // A tiny cache, so that even small workloads read values back from the store.
        values: ValueCacheLimits {
            long_bytes: 2 << 10,
            short: 0,
        },
        ..boot::options(config, identity, members, seed)
    }
}

/// Starts a member on the current runtime. All randomness derives from the seed in `options`. `fatal` receives unrecoverable
/// errors.
///
/// # Errors
/// Its log or its state cannot be read.
pub async fn start(
    options: &NodeOptions,
    disks: &Disks,
    net: &SimNet,
    fatal: Arc<dyn Fn(String) + Send + Sync>,
) -> io::Result<(Node, Log)> {
    let (id, seed) = (options.identity.member_id, options.raft.seed);
    let (log_disk, store) = (disks.log.attach(), disks.state.attach());
    net.join(id);
    let mut rng = SmallRng::seed_from_u64(seed);
    let syncing = disks.clone();
    let driver = Driver::Task {
        sync: Box::new(move || {
            let takes = Duration::from_micros(rng.random_range(SYNC_US));
            syncing.clone().sync(takes).boxed()
        }),
    };
    let on_fatal = Arc::clone(&fatal);
    let log_options = LogOptions {
        segment_bytes: SEGMENT_BYTES,
        on_fatal: Box::new(move |error| on_fatal(format!("the Raft log failed: {error}"))),
        ..LogOptions::default()
    };
    let log = Log::open(log_disk, log_options, driver).map_err(io::Error::other)?;
    let storing = disks.clone();
    let load_time = match log.state().last {
        Some(_) => disks
            .faults
            .borrow()
            .load_time
            .mul_f64(SmallRng::seed_from_u64(!seed).random()),
        None => Duration::ZERO,
    };
    let parts = Parts {
        log: log.clone(),
        store: Arc::new(store),
        loaded: None,
        net: Arc::new(net.clone()),
        drive: Box::new(move |work| {
            // The flusher loads the keys as its first job.
            let run = async move {
                if !load_time.is_zero() {
                    tokio::time::sleep(load_time).await;
                }
                work.run().await;
            };
            tokio::spawn(storing.drive(run, |t| t.hangs || t.flusher_hangs));
        }),
        background: Handle::current(),
        apply_thread: None,
        fatal,
    };
    let node = seeded(seed, Node::start(options.clone(), parts)).await?;
    net.serve(id, node.acceptor().clone().into_accept());
    Ok((node, log))
}
