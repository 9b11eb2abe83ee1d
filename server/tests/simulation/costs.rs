//! Machine-independent request costs: allocations, rows, log entries and WAL fsyncs.
//!
//! Five members and their clients run on one thread that counts allocations. The totals are divided by the number of requests.

mod jobs;
mod latches;
mod lock_pages;
mod permits;

use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use allocation_counter::measure;
use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::etcdserverpb::lease_client::LeaseClient;
use baton_proto::etcdserverpb::watch_client::WatchClient;
use baton_proto::etcdserverpb::watch_request::RequestUnion;
use baton_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, RangeRequest,
    WatchCreateRequest, WatchRequest, WatchResponse,
};
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_status::State;
use batond::api::grpc::AuthInterceptor;
use batond::node::sim::runtime;
use batond_replication::raft::seeded;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::sim_cluster::{Cluster, MEMBERS, serve, services, with_cluster};

/// Current costs. Update them from the test's output when a change justifies an increase or brings a decrease. Group commit
/// depends on the seed: with other seeds, 1,000 puts take 48 to 94 fsyncs, and a lock beside workers
/// waits for 725 rows.
const BASELINE: [(&str, f64); 16] = [
    ("allocations for a put", 135.7),
    ("bytes for a put", 62_577.0),
    ("allocations for a get", 41.2),
    ("bytes for a get", 15_324.5),
    ("allocations for an event", 1.6),
    ("bytes for an event", 2_008.1),
    ("allocations for a renewal", 33.0),
    ("bytes for a renewal", 17_210.4),
    ("syncs of the leader's log for 1,000 puts", 72.0),
    ("allocations for a lock and unlock", 1_354.3),
    ("bytes for a lock and unlock", 665_821.2),
    ("rows for a lock and unlock", 5.0),
    ("allocations for a job", 350.1),
    ("bytes for a job", 89_310.3),
    ("rows for a job", 6.0),
    ("most rows committed during a lock beside workers", 1_085.0),
];
/// Factor by which a cost may exceed its baseline.
const TOLERANCE: f64 = 1.1;

const SEED: u64 = 1;
const KEYS: usize = 200;
/// Number of concurrent clients.
const CLIENTS: usize = 64;
/// Number of workers beside a lock. Together they offer several times the work that a member admits.
const WORKERS: usize = 24;
/// Shorter than a commit.
const TICK: Duration = Duration::from_millis(1);

#[test]
#[ignore = "slow"]
fn no_request_costs_more_than_its_baseline() {
    let found = costs().into_iter().chain(recipe_costs());
    let mut table = String::new();
    let mut has_grown = false;
    for ((what, baseline), found) in BASELINE.iter().zip(found) {
        has_grown |= found > baseline * TOLERANCE;
        let _ = writeln!(
            table,
            "    (\"{what}\", {found:.1}), // it was {baseline:.1}"
        );
    }
    assert!(!has_grown, "a cost exceeds its baseline:\n{table}");
}

#[test]
#[ignore = "slow"]
fn a_large_close_neither_waits_for_the_workers_nor_ends_with_its_call() {
    with_cluster(SEED, |cluster| async move {
        cluster.publish_all().await;
        let leader = cluster.leader();
        let mut member = BatonClient::new(serve(&cluster, leader));
        let session = open_session(member.clone()).await;
        for id in 1..=400 {
            lock(member.clone(), session, id, &id.to_string()).await;
        }
        push(member.clone(), 60 * WORKERS).await;
        let workers = work(member.clone(), WORKERS);
        let core = cluster.core(leader).expect("a member");
        let revision = || core.stale_state().revision();
        let close = async {
            let before = revision();
            // Each worker first opens its session.
            while revision() <= before + WORKERS as i64 {
                sleep(TICK).await;
            }
            let call = member.close_session(pb::CloseSessionRequest { session });
            assert!(timeout(TICK, call).await.is_err());
            while core.stale_state().lease(session).is_some() {
                sleep(TICK).await;
            }
        };
        tokio::select! {
            biased;
            () = workers => panic!("the session outlasted all jobs"),
            () = close => {}
        }
    });
}

#[test]
fn a_first_lock_takes_two_commits() {
    with_cluster(SEED, async |cluster| {
        let member = at_leader(&cluster).await;
        let first_lock = async {
            let session = open_session(member.clone()).await;
            lock(member.clone(), session, 1, "lock").await;
        };
        assert_commits(&cluster, 2, 110, first_lock).await;
    });
}

#[test]
fn a_lock_and_unlock_take_two_commits() {
    with_cluster(SEED, async |cluster| {
        let member = at_leader(&cluster).await;
        let session = open_session(member.clone()).await;
        assert_commits(&cluster, 2, 130, lock_and_unlock(member, session, 1)).await;
    });
}

#[test]
fn a_handoff_takes_one_commit() {
    with_cluster(SEED, async |cluster| {
        let mut member = at_leader(&cluster).await;
        let session = open_session(member.clone()).await;
        let waiter = open_session(member.clone()).await;
        lock(member.clone(), session, 1, "lock").await;
        let state = acquire(member.clone(), waiter, 1, "lock").await;
        assert_eq!(state, State::Waiting);
        let watch = member.watch_session(pb::WatchSessionRequest { session: waiter });
        let mut updates = watch.await.expect("a stream").into_inner();
        let handoff = async {
            let release = pb::ReleaseHoldRequest {
                session,
                id: 1,
                ..Default::default()
            };
            member.release_hold(release).await.expect("a release");
            loop {
                let update = updates.message().await.expect("an update");
                let holds = update.expect("an open stream").holds;
                if holds.iter().any(|hold| hold.state() == State::Held) {
                    break;
                }
            }
        };
        assert_commits(&cluster, 1, 65, handoff).await;
    });
}

async fn at_leader(cluster: &Cluster) -> BatonClient<AuthInterceptor> {
    cluster.publish_all().await;
    BatonClient::new(serve(cluster, cluster.leader()))
}

/// Asserts that `work` costs the leader `commits` entries and as many fsyncs, and that the entries
/// have at most `bytes_max` bytes.
async fn assert_commits(
    cluster: &Cluster,
    commits: u64,
    bytes_max: usize,
    work: impl Future<Output = ()>,
) {
    let leader = cluster.leader();
    let log = cluster.members.lock()[&leader].log.clone();
    let log = log.and_then(|log| log.upgrade()).expect("an open WAL");
    let settled = async || {
        // A quorum can commit an entry before the leader has synced it.
        sleep(50 * TICK).await;
        let next = log.state().last.expect("an entry").index + 1;
        (next, cluster.disks(leader).syncs())
    };
    let (from, syncs_before) = settled().await;
    work.await;
    let (to, syncs) = settled().await;
    let entries = log.entries(from, to, usize::MAX).expect("the entries");
    assert_eq!(
        (to - from, syncs - syncs_before),
        (commits, commits),
        "{entries:?}"
    );
    let bytes: usize = entries.iter().map(|entry| entry.payload.len()).sum();
    assert!(bytes <= bytes_max, "{bytes} bytes: {entries:?}");
}

/// Measures the costs, in the order of [`BASELINE`].
fn costs() -> [f64; 9] {
    let runtime = runtime(SEED);
    let cluster = run(&runtime, Cluster::start(SEED));
    let leader = cluster.leader();
    let member = services(&cluster, leader % MEMBERS + 1);

    // Warm up, so that buffers and tables have grown before the measurement.
    run(&runtime, puts(member.clone(), KEYS, CLIENTS));
    let log = cluster.disks(leader);
    let syncs = log.syncs();
    let put = cost(&runtime, 500, puts(member.clone(), 500, CLIENTS));
    let syncs = (log.syncs() - syncs) as f64 * 2.0;
    let get = cost(&runtime, 500, gets(member.clone(), 500));

    // The cost of events is the difference between puts with and without watchers.
    let unwatched = cost(&runtime, 20 * 20, puts(member.clone(), 20, 1));
    let mut watchers = run(&runtime, watchers(member.clone(), 20));
    let watched = cost(&runtime, 20 * 20, async {
        puts(member.clone(), 20, 1).await;
        for watcher in &mut watchers {
            receive_events(watcher, 20).await;
        }
    });
    let event = [0, 1].map(|index| watched[index] - unwatched[index]);

    let mut leases = run(&runtime, leases(member, 64));
    run(&runtime, renewals(&mut leases, 1));
    let renewal = cost(&runtime, 64 * 5, renewals(&mut leases, 5));
    run(&runtime, async { drop((cluster, watchers, leases)) });
    [
        put[0], put[1], get[0], get[1], event[0], event[1], renewal[0], renewal[1], syncs,
    ]
}

/// Measures the costs of locks and jobs, in the order of [`BASELINE`].
fn recipe_costs() -> [f64; 7] {
    let runtime = runtime(SEED);
    let cluster = run(&runtime, Cluster::start(SEED));
    let (member, core) = run(&runtime, async {
        cluster.publish_all().await;
        let follower = cluster.leader() % MEMBERS + 1;
        let member = BatonClient::new(serve(&cluster, follower));
        (member, cluster.core(follower).expect("a member"))
    });
    let rows = || core.stale_state().changes_size().rows as f64;
    let session = run(&runtime, open_session(member.clone()));
    let locks = async |ids: Range<u64>| {
        for id in ids {
            lock_and_unlock(member.clone(), session, id).await;
        }
    };
    run(&runtime, locks(1..11));
    let before = rows();
    let lock = cost(&runtime, 50, locks(11..61));
    let lock_rows = (rows() - before) / 50.0;

    let before = rows();
    let job = cost(&runtime, 240, async {
        push(member.clone(), 240).await;
        work(member.clone(), 2).await;
    });
    let job_rows = (rows() - before) / 240.0;

    run(&runtime, push(member.clone(), 60 * WORKERS));
    let mut ahead = 0.0_f64;
    let probe = async {
        for id in 61..200 {
            let before = rows();
            locks(id..id + 1).await;
            ahead = ahead.max(rows() - before);
        }
    };
    run(&runtime, async {
        tokio::select! {
            biased;
            () = work(member.clone(), WORKERS) => {}
            () = probe => panic!("the workers make no progress"),
        }
    });
    run(&runtime, async { drop((cluster, member, core)) });
    [lock[0], lock[1], lock_rows, job[0], job[1], job_rows, ahead]
}

async fn open_session(mut member: BatonClient<AuthInterceptor>) -> i64 {
    let open = pb::OpenSessionRequest {
        ttl_ms: 600_000,
        ..Default::default()
    };
    let opened = member.open_session(open).await.expect("a session");
    opened.into_inner().session
}

async fn lock(member: BatonClient<AuthInterceptor>, session: i64, id: u64, name: &str) {
    assert_eq!(acquire(member, session, id, name).await, State::Held);
}

async fn acquire(
    mut member: BatonClient<AuthInterceptor>,
    session: i64,
    id: u64,
    name: &str,
) -> State {
    let acquire = pb::AcquireRequest {
        session,
        id,
        what: Some(pb::acquire_request::What::Lock(name.into())),
        ..Default::default()
    };
    let status = member.acquire(acquire).await.expect("a lock").into_inner();
    status.state()
}

async fn lock_and_unlock(mut member: BatonClient<AuthInterceptor>, session: i64, id: u64) {
    lock(member.clone(), session, id, "lock").await;
    let release = pb::ReleaseHoldRequest {
        session,
        id,
        ..Default::default()
    };
    member.release_hold(release).await.expect("a release");
}

async fn push(mut member: BatonClient<AuthInterceptor>, jobs: usize) {
    let job = pb::NewJob {
        content: Some(pb::new_job::Content::Text("job".into())),
        ..Default::default()
    };
    for _ in 0..jobs / 60 {
        let push = pb::PushJobsRequest {
            queue: "q".into(),
            jobs: vec![job.clone(); 60],
            ..Default::default()
        };
        member.push_jobs(push).await.expect("a push");
    }
}

/// Completes all jobs. Each call of a worker acknowledges its last jobs and claims up to 60 more.
async fn work(member: BatonClient<AuthInterceptor>, workers: usize) {
    let worker = async |mut member: BatonClient<AuthInterceptor>| {
        let mut next = pb::NextJobsRequest {
            queue: "q".into(),
            most: Some(60),
            session: open_session(member.clone()).await,
            client_renews: true,
            ..Default::default()
        };
        loop {
            let claimed = member.next_jobs(next.clone()).await.expect("a claim");
            // Without a transport nothing confirms the delivery, so dropping its receipt would return the jobs.
            let (_, claimed, receipt) = claimed.into_parts();
            std::mem::forget(receipt);
            let done = |job: pb::Job| pb::DoneJob {
                id: job.id,
                fencing_token: job.fencing_token,
                ..Default::default()
            };
            next.acknowledge = claimed.jobs.into_iter().map(done).collect();
            if next.acknowledge.is_empty() {
                return;
            }
        }
    };
    join_all(vec![member; workers].into_iter().map(worker)).await;
}

fn run<T>(runtime: &Runtime, work: impl Future<Output = T>) -> T {
    runtime.block_on(seeded(SEED, work))
}

/// Returns the allocations and allocated bytes per request, for `count` requests.
fn cost(runtime: &Runtime, count: u32, work: impl Future<Output = ()>) -> [f64; 2] {
    let all = measure(|| run(runtime, work));
    [all.count_total, all.bytes_total].map(|all| all as f64 / f64::from(count))
}

async fn puts(member: AuthInterceptor, count: usize, clients: usize) {
    let put = |number: usize| {
        let mut client = KvClient::new(member.clone());
        async move {
            let put = PutRequest {
                key: format!("key/{:03}", number % KEYS).into(),
                value: vec![b'v'; 256].into(),
                ..PutRequest::default()
            };
            client.put(put).await.expect("a put");
        }
    };
    let puts = stream::iter(0..count).map(put);
    puts.buffer_unordered(clients).collect::<()>().await;
}

async fn gets(member: AuthInterceptor, count: usize) {
    let get = |number: usize| {
        let mut client = KvClient::new(member.clone());
        async move {
            let get = RangeRequest {
                key: format!("key/{:03}", number % KEYS).into(),
                ..RangeRequest::default()
            };
            let response = client.range(get).await.expect("a get").into_inner();
            assert_eq!(response.kvs.len(), 1);
        }
    };
    let gets = stream::iter(0..count).map(get);
    gets.buffer_unordered(CLIENTS).collect::<()>().await;
}

/// Opens `count` watches of all keys, each on its own stream.
async fn watchers(member: AuthInterceptor, count: usize) -> Vec<Streaming<WatchResponse>> {
    let mut watchers = Vec::new();
    for _ in 0..count {
        let create = WatchCreateRequest {
            key: "key/".into(),
            range_end: "key0".into(),
            ..WatchCreateRequest::default()
        };
        let create = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        let requests = stream::iter([create]).chain(stream::pending());
        let watching = WatchClient::new(member.clone()).watch(requests).await;
        let mut events = watching.expect("a stream").into_inner();
        events.message().await.expect("a watch");
        watchers.push(events);
    }
    watchers
}

async fn receive_events(watcher: &mut Streaming<WatchResponse>, events: usize) {
    let mut seen = 0;
    while seen < events {
        let response = watcher.message().await.expect("an event");
        seen += response.expect("an open stream").events.len();
    }
}

/// A lease and its keepalive stream.
struct KeepAlive {
    lease: i64,
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

async fn leases(member: AuthInterceptor, count: i64) -> Vec<KeepAlive> {
    let mut leases = Vec::new();
    let mut client = LeaseClient::new(member);
    for lease in 1..=count {
        let grant = LeaseGrantRequest {
            id: lease,
            ttl: 600,
        };
        client.lease_grant(grant).await.expect("a lease");
        let (requests, queue) = mpsc::channel(1);
        let responses = client.lease_keep_alive(ReceiverStream::new(queue)).await;
        let responses = responses.expect("a stream").into_inner();
        leases.push(KeepAlive {
            lease,
            requests,
            responses,
        });
    }
    leases
}

async fn renewals(leases: &mut [KeepAlive], times: usize) {
    let renewed = leases.iter_mut().map(async |renewed| {
        for _ in 0..times {
            let renew = LeaseKeepAliveRequest {
                id: renewed.lease,
                ..Default::default()
            };
            renewed.requests.send(renew).await.expect("an open stream");
            let response = renewed.responses.message().await.expect("a renewal");
            assert_eq!(response.map(|response| response.ttl), Some(600));
        }
    });
    join_all(renewed).await;
}
