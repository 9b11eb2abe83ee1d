//! Test fixture: a deterministic, seeded cluster of five members on one thread.
#![allow(dead_code, reason = "each test target uses only part of the fixture")]

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::etcdserverpb::{PutRequest, RangeRequest};
use batond::api::grpc::AuthInterceptor;
use batond::api::grpc::Services;
use batond::node::sim::{Disks, SimNet, options, runtime, start};
use batond_base::clock;
use batond_base::config::{self, Action, Config};
use batond_coordination::locks::wait_queue::WaitQueues;
use batond_coordination::rpc::Limits;
use batond_replication::core::Core;
use batond_replication::node::{Node, NodeOptions};
use batond_replication::raft::seeded;
use batond_storage::state_hash::StateHash;
use batond_storage::wal::WeakLog;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::sleep;

pub const MEMBERS: u64 = 5;
pub const ELECTION: Duration = Duration::from_millis(1000);

/// A member's disks, which survive a crash, and its running components.
pub struct Member {
    pub disks: Disks,
    /// Every fatal error that the member has reported.
    pub fatal_errors: Arc<Mutex<Vec<String>>>,
    pub node: Option<Node>,
    pub log: Option<WeakLog>,
    pub wait_queues: Option<WaitQueues>,
}

pub struct Cluster {
    pub config: Config,
    pub seed: u64,
    pub net: SimNet,
    pub members: Mutex<BTreeMap<u64, Member>>,
    pub starts: Mutex<u64>,
    /// The first state hash seen at each log index, from any member.
    pub hashes: Mutex<BTreeMap<u64, StateHash>>,
}

/// Returns the configuration that all members share.
pub fn config() -> Config {
    let flags = [
        "--election-timeout=1000",
        "--snapshot-count=200",
        "--snapshot-catchup-entries=50",
    ];
    match config::load(&flags.map(str::to_owned), &[]) {
        Ok(Action::Serve(config)) => *config,
        other => panic!("expected a server configuration: {other:?}"),
    }
}

impl Cluster {
    /// Starts all members and waits until each serves linearizable reads.
    pub async fn start(seed: u64) -> Arc<Self> {
        let delay = (Duration::from_micros(200), Duration::from_millis(5));
        let member = |id| Member {
            disks: Disks::new(seed.wrapping_mul(31) + id),
            fatal_errors: Arc::default(),
            node: None,
            log: None,
            wait_queues: None,
        };
        let cluster = Arc::new(Self {
            config: config(),
            seed,
            net: SimNet::new(seed, delay),
            members: Mutex::new((1..=MEMBERS).map(|id| (id, member(id))).collect()),
            starts: Mutex::new(0),
            hashes: Mutex::default(),
        });
        for id in 1..=MEMBERS {
            cluster.start_member(id).await;
        }
        for (_, core) in cluster.cores() {
            while core.read_barrier().await.is_err() {}
        }
        cluster
    }

    pub fn options(&self, id: u64, seed: u64) -> NodeOptions {
        options(&self.config, id, MEMBERS, seed)
    }

    pub async fn start_member(&self, id: u64) {
        let started = self.try_start_member(id).await;
        started.expect("a member with intact synced data starts");
    }

    pub async fn try_start_member(&self, id: u64) -> io::Result<()> {
        let seed = {
            let mut starts = self.starts.lock();
            *starts += 1;
            (self.seed ^ (id << 32)).wrapping_add(*starts)
        };
        let disks = self.disks(id);
        let fatal_errors = self.members.lock()[&id].fatal_errors.clone();
        let fatal = Arc::new(move |error| fatal_errors.lock().push(error));
        let (node, log) = start(&self.options(id, seed), &disks, &self.net, fatal).await?;
        let (wait_queues, cleanup) = WaitQueues::new(node.core().clone());
        tokio::spawn(seeded(seed ^ 0x11fe, cleanup));
        let mut members = self.members.lock();
        let member = members.get_mut(&id).unwrap();
        member.wait_queues = Some(wait_queues);
        member.node = Some(node);
        member.log = Some(log.downgrade());
        Ok(())
    }

    /// Has a member publish its attributes, which include its feature level.
    pub async fn publish(&self, options: &NodeOptions) {
        let id = options.identity.member_id;
        let take = || self.members.lock().get_mut(&id)?.node.take();
        let node = take().expect("the member is running");
        node.serve_ready(options).await;
        let mut members = self.members.lock();
        members.get_mut(&id).expect("a member").node = Some(node);
    }

    /// Has all members publish their attributes.
    pub async fn publish_all(&self) {
        let leader = self.leader();
        for id in std::iter::once(leader).chain(1..=MEMBERS) {
            self.publish(&self.options(id, 1)).await;
        }
    }

    /// Simulates a power loss on one member.
    pub async fn crash(&self, id: u64) {
        self.compare_hashes();
        self.net.leave(id);
        let disks = self.disks(id);
        disks.lose_power(|batches| {
            let kept = self.net.draw(0..batches as u64 + 1);
            usize::try_from(kept).unwrap()
        });
        disks.hang(false);
        let node = {
            let mut members = self.members.lock();
            let member = members.get_mut(&id).unwrap();
            member.wait_queues = None;
            member.node.take()
        };
        if let Some(node) = node {
            node.kill().await;
        }
    }

    /// Partitions a member from all others, replacing any previous partition.
    pub fn isolate(&self, id: u64) {
        self.net.cut(|from, to| from == id || to == id);
    }

    /// Removes all partitions.
    pub fn heal(&self) {
        self.net.cut(|_, _| false);
    }

    pub fn wait_queues(&self, id: u64) -> WaitQueues {
        let queues = self.members.lock()[&id].wait_queues.clone();
        queues.expect("the member is running")
    }

    pub fn disks(&self, id: u64) -> Disks {
        self.members.lock()[&id].disks.clone()
    }

    /// Asserts that all members have the same state hash at each log index.
    pub fn compare_hashes(&self) {
        let mut seen = self.hashes.lock();
        for (id, core) in self.cores() {
            for hash in core.maintenance().state_hashes().since(0) {
                let first = seen.entry(hash.id.index).or_insert(hash);
                assert_eq!(hash, *first, "the state of member {id} has diverged");
            }
        }
    }

    /// Whether a member has detected that its WAL lacks acknowledged entries.
    pub fn has_lost_entries(&self, id: u64) -> bool {
        let fatal_errors = self.members.lock()[&id].fatal_errors.clone();
        let fatal_errors = fatal_errors.lock();
        fatal_errors
            .iter()
            .any(|error| error.contains("the Raft log has lost"))
    }

    pub fn cores(&self) -> Vec<(u64, Core)> {
        let members = self.members.lock();
        members
            .iter()
            .filter_map(|(id, m)| Some((*id, m.node.as_ref()?.core().clone())))
            .collect()
    }

    pub fn core(&self, id: u64) -> Option<Core> {
        let members = self.members.lock();
        Some(members[&id].node.as_ref()?.core().clone())
    }

    pub fn leader(&self) -> u64 {
        let cores = self.cores();
        let leader = cores.iter().find(|(_, core)| core.membership().is_leader());
        leader.expect("the cluster has a leader").0
    }
}

/// Returns a member's gRPC services, without their background tasks.
pub fn services(cluster: &Cluster, member: u64) -> AuthInterceptor {
    services_of(cluster, member).routes()
}

/// Returns a member's gRPC services, and spawns their background tasks.
pub fn serve(cluster: &Cluster, member: u64) -> AuthInterceptor {
    let services = services_of(cluster, member);
    let routes = services.routes();
    tokio::spawn(async move { services.run().await });
    routes
}

fn services_of(cluster: &Cluster, member: u64) -> Services {
    let members = cluster.members.lock();
    let node = members[&member]
        .node
        .as_ref()
        .expect("the member is running");
    let limits = Limits::of(&cluster.config);
    Services::new(
        node.core().clone(),
        Arc::clone(node.lessor()),
        Arc::clone(node.auth()),
        limits,
    )
}

/// Starts a cluster from `seed` and runs `scenario` on it.
pub fn with_cluster<F: Future>(seed: u64, scenario: impl FnOnce(Arc<Cluster>) -> F) -> F::Output {
    let run = async { scenario(Cluster::start(seed).await).await };
    // Boxed, so that the runtime is not compiled again for each test.
    let run = futures_util::FutureExt::boxed_local(run);
    runtime(seed).block_on(seeded(seed, run))
}

/// Like [`with_cluster`], but the server's clocks follow simulated time.
pub fn with_simulated_clock<F: Future>(
    seed: u64,
    scenario: impl FnOnce(Arc<Cluster>) -> F,
) -> F::Output {
    let millis = Arc::<AtomicU64>::default();
    clock::simulate(Arc::clone(&millis));
    with_cluster(seed, |cluster| {
        tokio::spawn(async move {
            loop {
                sleep(Duration::from_millis(1)).await;
                millis.fetch_add(1, Ordering::Relaxed);
            }
        });
        scenario(cluster)
    })
}

/// Runs `scenario` on a new cluster for each seed below `seeds`.
pub fn with_seeds<F: Future<Output = ()>>(seeds: u64, scenario: impl Fn(u64, Arc<Cluster>) -> F) {
    for seed in 0..seeds {
        with_cluster(seed, |cluster| scenario(seed, cluster));
    }
}

/// Waits until the member knows a leader other than `old`, and returns that leader.
pub async fn successor(core: &Core, old: u64) -> u64 {
    let mut leadership = core.membership().leadership();
    let elected = leadership.wait_for(|l| l.leader != 0 && l.leader != old);
    elected.await.expect("the member is running").leader
}

/// Returns a put of an empty value.
pub fn put_request(key: impl Into<Bytes>) -> PutRequest {
    PutRequest {
        key: key.into(),
        ..PutRequest::default()
    }
}

pub fn all_keys(core: &Core) -> BTreeMap<String, i64> {
    let request = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        ..RangeRequest::default()
    };
    let state = core.stale_state();
    let mut scan = state.begin_range(&request).unwrap();
    while !scan.step(&state, 1000) {}
    let response = scan.finish(&core.history().view());
    response
        .kvs
        .iter()
        .map(|kv| {
            let key = String::from_utf8(kv.key.to_vec()).unwrap();
            (key, kv.mod_revision)
        })
        .collect()
}
