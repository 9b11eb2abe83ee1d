//! Scripted disk, network and client failures in a simulated cluster of five. Randomized campaigns are in `chaos-tests/sim/`.

mod commit_stalls;
mod congestion;
mod costs;
mod feature_levels;
mod growth;
mod health;
mod holds;
mod idle_keys;
mod key_memory;
mod late_renewals;
mod leader_outage;
mod leadership;
mod leases;
mod lost_data;
mod restarts;
mod schedules;
mod shared_entries;
#[path = "../sim_cluster/mod.rs"]
mod sim_cluster;
mod stalled_apply;
mod tokens;

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::etcdserverpb::lease_client::LeaseClient;
use baton_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest,
};
use baton_proto::log;
use baton_proto::v3electionpb::election_client::ElectionClient;
use baton_proto::v3electionpb::{LeaderRequest, LeaderResponse};
use baton_recipes_core::wait_queue::txn::delete_if_created;
use baton_state_machine::{RowChange, Table};
use batond::api::grpc::AuthInterceptor;
use batond::node::sim::{self, Disks, SimNet};
use batond_coordination::locks::wait_queue::{Position, WaitError, WaitQueues, Waiter};
use batond_replication::core::Core;
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::raft::seeded;
use batond_storage::flusher::QUEUE_BYTES_MAX;
use batond_storage::wal::{Driver, Log, LogEntry, LogId, LogOptions, Payload, survey};
use batond_storage::{APPLIED_KEY, AllRows, MemStore, StateStore};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use sim_cluster::{
    Cluster, ELECTION, MEMBERS, all_keys, config, put_request, services, successor, with_cluster,
    with_seeds,
};

#[test]
fn lease_expiry_is_proposed_once_while_the_leader_has_no_quorum() {
    with_seeds(2, |seed, cluster| async move {
        let leader_id = cluster.leader();
        let leader = cluster.core(leader_id).unwrap();
        let term = leader.membership().raft_status().term;
        let grant = LeaseGrantRequest { id: 7, ttl: 2 };
        leader
            .propose(INTERNAL_CALLER, grant)
            .await
            .expect("a grant");
        let before = leader.membership().raft_status().applied;
        // The expiry is proposed before the leader can notice that it has lost quorum.
        sleep(Duration::from_millis(1500)).await;
        for id in (1..=MEMBERS).filter(|id| *id != leader_id) {
            cluster.crash(id).await;
        }
        // Longer than the request timeout.
        sleep(9 * ELECTION).await;
        for id in (1..=MEMBERS).filter(|id| *id != leader_id) {
            cluster.start_member(id).await;
        }
        sleep(5 * ELECTION).await;
        let status = leader.membership().raft_status();
        assert!(leader.stale_state().lease(7).is_none());
        // Each new leader appends one blank entry.
        let new_terms = status.term - term;
        assert!(status.applied - before <= 1 + new_terms, "seed {seed}");
    });
}

#[test]
fn a_keepalive_in_flight_to_a_lost_leader_is_served_by_its_successor() {
    with_seeds(2, |_, cluster| async move {
        let lost = cluster.leader();
        let follower = lost % MEMBERS + 1;
        let core = cluster.core(follower).unwrap();
        let grant = LeaseGrantRequest { id: 7, ttl: 60 };
        core.propose(INTERNAL_CALLER, grant).await.expect("a lease");
        let (requests, queue) = mpsc::channel(8);
        let mut client = LeaseClient::new(services(&cluster, follower));
        let renewals = client.lease_keep_alive(ReceiverStream::new(queue)).await;
        let mut renewals = renewals.expect("a stream").into_inner();
        let renew = LeaseKeepAliveRequest {
            id: 7,
            ..Default::default()
        };
        requests.send(renew).await.unwrap();
        renewals.message().await.expect("a renewal");

        cluster.isolate(lost);
        requests.send(renew).await.unwrap();
        let response = tokio::spawn(async move { renewals.message().await });
        successor(&core, lost).await;
        let response = timeout(ELECTION, response).await;
        let response = response
            .expect("the keepalive does not wait for the old leader")
            .unwrap();
        let renewed = response.expect("no error").expect("an open stream");
        assert_eq!(renewed.ttl, 60);
    });
}

impl Cluster {
    /// Commits `count` puts, ten at a time.
    async fn put(&self, count: u64) {
        let core = self.core(self.leader()).unwrap();
        let put = |n| core.propose(INTERNAL_CALLER, put_request(format!("{n}")));
        let mut puts = stream::iter(0..count).map(put).buffered(10);
        while let Some(put) = puts.next().await {
            put.expect("a put");
        }
    }

    /// Spawns a task that commits `count` puts after every `pause`.
    fn keep_putting(self: &Arc<Self>, count: u64, pause: Duration) {
        let cluster = Arc::clone(self);
        tokio::spawn(seeded(1, async move {
            loop {
                cluster.put(count).await;
                sleep(pause).await;
            }
        }));
    }

    /// Returns the index of the last entry purged from a member's log.
    fn purged(&self, member: u64) -> Option<u64> {
        Some(survey(&self.disks(member).log).state.purged?.index)
    }

    /// Writes until the leader has purged entries that the partitioned `member` needs.
    async fn purge_beyond(&self, member: u64) {
        let applied_index = self
            .core(member)
            .unwrap()
            .membership()
            .raft_status()
            .applied;
        while self.purged(self.leader()) <= Some(applied_index) {
            self.put(100).await;
            sleep(ELECTION).await;
        }
    }
}

#[test]
#[ignore = "slow"]
fn restarts_do_not_reset_the_size_limit_of_the_log() {
    with_cluster(3, |cluster| async move {
        let follower = cluster.leader() % MEMBERS + 1;
        let large = PutRequest {
            value: vec![0; 1 << 20].into(),
            ..put_request("large".to_owned())
        };
        // Each round is smaller than a span.
        for _ in 0..2 {
            let leader = cluster.core(cluster.leader()).unwrap();
            for _ in 0..40 {
                leader
                    .propose(INTERNAL_CALLER, large.clone())
                    .await
                    .unwrap();
            }
            sleep(20 * ELECTION).await;
            cluster.crash(follower).await;
            cluster.start_member(follower).await;
        }
        sleep(ELECTION).await;
        assert!(cluster.purged(follower).is_some());
    });
}

#[test]
fn a_lost_state_is_fetched_from_peers_whose_snapshots_are_older_than_the_local_log() {
    with_cluster(3, |cluster| async move {
        let victim = cluster.leader() % MEMBERS + 1;
        // After a restart between two snapshots, this member takes its snapshots earlier than the others.
        cluster.put(350).await;
        cluster.crash(victim).await;
        cluster.start_member(victim).await;
        cluster.put(230).await;
        sleep(ELECTION).await;
        cluster.crash(victim).await;
        assert!(cluster.purged(victim).is_some());
        cluster.disks(victim).state.wipe();
        let started = cluster.start_member(victim);
        let started = timeout(30 * ELECTION, started).await;
        assert!(
            started.is_ok(),
            "the member must fetch its state in an idle cluster"
        );
        let core = cluster.core(victim).unwrap();
        core.read_barrier().await.expect("a linearizable read");
        assert_eq!(all_keys(&core).len(), 350);
    });
}

#[test]
fn the_log_is_purged_while_a_follower_disk_hangs() {
    with_cluster(9, |cluster| async move {
        // A change of route after the start would end the append stream before its timeout does.
        sleep(ELECTION).await;
        let leader = cluster.leader();
        cluster.disks(leader % MEMBERS + 1).hang(true);
        cluster.put(1000).await;
        sleep(40 * ELECTION).await;
        assert!(cluster.purged(leader) > Some(500));
    });
}

#[test]
#[ignore = "slow"]
fn a_member_whose_disk_hung_acknowledges_no_snapshot_that_a_restart_loses() {
    with_cluster(12, |cluster| async move {
        let hung = cluster.leader() % MEMBERS + 1;
        cluster.disks(hung).hang(true);
        // The member receives these entries, the leader purges them, and then sends a snapshot. Before each step, the leader waits
        // 30 s for a response, up to twice.
        for count in [180, 30] {
            cluster.put(count).await;
            sleep(60 * ELECTION).await;
        }
        assert_eq!(cluster.net.snapshots(), 1);
        cluster.crash(hung).await;
        cluster.start_member(hung).await;
        let core = cluster.core(hung).unwrap();
        core.read_barrier().await.expect("the member catches up");
    });
}

#[test]
fn forwarded_proposals_wait_for_the_flush_backlog_of_the_leader() {
    with_cluster(13, |cluster| async move {
        let leader = cluster.leader();
        let other = cluster.core(leader % MEMBERS + 1).unwrap();
        let put = || other.propose(INTERNAL_CALLER, put_request("0"));
        cluster.disks(leader).hang(true);
        put().await.expect("a short flush backlog is tolerated");
        let rows = RowChange {
            table: Table::Rev,
            key: vec![0; usize::try_from(QUEUE_BYTES_MAX).unwrap()].into(),
            value: None,
        };
        cluster
            .core(leader)
            .unwrap()
            .maintenance()
            .remove_rows(vec![rows]);
        let waiting = timeout(ELECTION, put()).await;
        assert!(waiting.is_err(), "{waiting:?}");
    });
}

#[test]
fn the_log_is_purged_while_a_follower_replicates_too_slowly() {
    with_cluster(9, |cluster| async move {
        // A change of route after the start would end the append stream before its lag does.
        sleep(ELECTION).await;
        let leader = cluster.leader();
        cluster.net.set_rate(leader % MEMBERS + 1, Some(200));
        for _ in 0..300 {
            cluster.put(10).await;
            sleep(ELECTION / 10).await;
        }
        assert!(cluster.purged(leader) > Some(500));
    });
}

impl Cluster {
    /// Partitions a member until it needs a snapshot of about 1 MB, and returns its ID.
    async fn leave_behind_large_snapshot(&self) -> u64 {
        let leader = self.core(self.leader()).unwrap();
        for n in 0..30 {
            let large = PutRequest {
                value: vec![b'x'; 30_000].into(),
                ..put_request(format!("large/{n}"))
            };
            leader.propose(INTERNAL_CALLER, large).await.expect("a put");
        }
        let lagging = self.leader() % MEMBERS + 1;
        self.isolate(lagging);
        self.purge_beyond(lagging).await;
        lagging
    }

    /// Returns how many entries a member's applied index is behind the leader's.
    fn lag(&self, member: u64) -> u64 {
        let [leader, member] = [self.leader(), member].map(|id| self.core(id).unwrap());
        leader.membership().raft_status().applied - member.membership().raft_status().applied
    }
}

#[test]
#[ignore = "slow"]
fn a_member_on_a_slow_link_catches_up_with_one_snapshot_under_load() {
    with_cluster(10, |cluster| async move {
        let lagging = cluster.leave_behind_large_snapshot().await;
        // The snapshot takes seconds, during which more entries are written than the log retains.
        cluster.net.set_rate(lagging, Some(200_000));
        cluster.keep_putting(20, ELECTION / 10);
        cluster.heal();
        sleep(15 * ELECTION).await;
        assert_eq!(cluster.net.snapshots(), 1);
        let lag = cluster.lag(lagging);
        assert!(lag < 50, "the member is {lag} entries behind");
    });
}

#[test]
#[ignore = "slow"]
fn a_snapshot_transfer_of_many_minutes_is_not_repeated() {
    // With some seeds the snapshot is relayed, and the network then counts it once per hop.
    with_cluster(1, |cluster| async move {
        let lagging = cluster.leave_behind_large_snapshot().await;
        cluster.net.set_rate(lagging, Some(2_400));
        cluster.keep_putting(4, ELECTION);
        cluster.heal();
        while cluster.net.snapshots() == 0 {
            sleep(ELECTION).await;
        }
        cluster.net.set_rate(lagging, None);
        sleep(10 * ELECTION).await;
        assert_eq!(cluster.net.snapshots(), 1);
        let lag = cluster.lag(lagging);
        assert!(lag < 5, "the member is {lag} entries behind");
    });
}

fn copy(from: &MemStore, to: &MemStore) {
    let state = from.snapshot();
    let copied = to.replace(&mut AllRows::of(&*state));
    copied.expect("the in-memory store accepts rows");
}

impl Cluster {
    /// Crashes a former leader whose log ends in uncommitted entries that conflict with a later term. Returns its ID.
    async fn crash_with_uncommitted_entries(&self) -> u64 {
        self.put(450).await;
        let old_leader = self.leader();
        self.isolate(old_leader);
        let writes = (0..10).map(|n| {
            let core = self.core(old_leader).unwrap();
            let put = put_request(format!("alone/{n}"));
            tokio::spawn(seeded(n, async move {
                core.propose(INTERNAL_CALLER, put).await
            }))
        });
        let writes: Vec<_> = writes.collect();
        let other = self.core(old_leader % MEMBERS + 1).unwrap();
        successor(&other, old_leader).await;
        let put = other.propose(INTERNAL_CALLER, put_request("0")).await;
        put.expect("the quorum commits in a new term");
        sleep(ELECTION).await;
        self.crash(old_leader).await;
        for write in writes {
            let written = write.await.unwrap();
            assert!(written.is_err(), "the entry did not reach a quorum");
        }
        assert!(self.purged(old_leader).is_some());
        self.heal();
        old_leader
    }

    async fn assert_restarts_with_all_keys(&self, member: u64) {
        self.start_member(member).await;
        let core = self.core(member).unwrap();
        core.read_barrier().await.expect("a linearizable read");
        assert_eq!(all_keys(&core).len(), 450);
    }
}

#[test]
fn a_member_with_a_lost_state_discards_its_uncommitted_entries_and_starts() {
    with_cluster(4, |cluster| async move {
        let old_leader = cluster.crash_with_uncommitted_entries().await;
        cluster.disks(old_leader).state.wipe();
        cluster.assert_restarts_with_all_keys(old_leader).await;
    });
}

#[test]
fn a_member_that_cannot_store_a_fetched_state_keeps_its_acknowledged_entries() {
    with_cluster(4, |cluster| async move {
        let old_leader = cluster.crash_with_uncommitted_entries().await;
        let disks = cluster.disks(old_leader);
        disks.state.wipe();
        let acknowledged = survey(&disks.log).entries;
        disks.state.fail(true);
        let started = cluster.try_start_member(old_leader).await;
        started.expect_err("the state store fails");
        assert_eq!(survey(&disks.log).entries, acknowledged);
        disks.state.fail(false);
        cluster.assert_restarts_with_all_keys(old_leader).await;
    });
}

#[test]
fn a_member_that_crashed_after_storing_a_fetched_state_starts() {
    with_cluster(4, |cluster| async move {
        let old_leader = cluster.crash_with_uncommitted_entries().await;
        copy(
            &cluster.disks(old_leader % MEMBERS + 1).state,
            &cluster.disks(old_leader).state,
        );
        cluster.assert_restarts_with_all_keys(old_leader).await;
    });
}

#[test]
fn a_member_that_lost_acknowledged_entries_stops_without_disrupting_the_leader() {
    with_cluster(11, |cluster| async move {
        let leader = cluster.leader();
        let victim = leader % MEMBERS + 1;
        cluster.put(20).await;
        let disks = cluster.disks(victim);
        let (log, state) = (disks.log.copy(), MemStore::new());
        copy(&disks.state, &state);
        cluster.put(20).await;
        sleep(ELECTION).await;
        cluster.crash(victim).await;
        {
            let mut members = cluster.members.lock();
            let member = members.get_mut(&victim).unwrap();
            member.disks.log = log;
            member.disks.state = state;
        }
        let term = cluster
            .core(leader)
            .unwrap()
            .membership()
            .raft_status()
            .term;
        cluster.start_member(victim).await;
        cluster.put(1).await;
        sleep(ELECTION).await;
        assert!(cluster.has_lost_entries(victim));
        let core = cluster.core(leader).unwrap();
        core.read_barrier().await.expect("a linearizable read");
        assert_eq!(core.membership().raft_status().term, term);
    });
}

/// Queues `lease` for the exclusive lock `name`.
async fn enter(queues: &WaitQueues, name: &str, lease: i64) -> Result<Waiter, WaitError> {
    let positions = vec![Position::exclusive(name.as_bytes(), lease)];
    queues.enter(INTERNAL_CALLER, positions, lease, None).await
}

/// Grants leases that outlast any test.
async fn grant_leases(core: &Core, ids: &[i64]) {
    for &id in ids {
        let grant = LeaseGrantRequest { id, ttl: 100_000 };
        core.propose(INTERNAL_CALLER, grant).await.expect("a lease");
    }
}

/// Delays an enqueue proposal between a follower and the leader, and cancels its caller. Runs `meanwhile` on the leader, then lets
/// the proposal arrive. Returns the final create revision of the waiter's key.
fn with_delayed_enqueue<F: Future<Output = ()>>(
    meanwhile: impl FnOnce(WaitQueues, Core) -> F,
) -> Option<i64> {
    with_cluster(6, |cluster| async move {
        let leader = cluster.leader();
        let core = cluster.core(leader).unwrap();
        grant_leases(&core, &[1, 2]).await;
        let holder = enter(&cluster.wait_queues(leader), "job", 2).await.unwrap();
        holder.keep();
        let lagging = leader % MEMBERS + 1;
        let queues = cluster.wait_queues(lagging);
        cluster.net.cut(|a, b| a == lagging && b == leader);
        let enqueue = tokio::spawn(async move { enter(&queues, "job", 1).await.map(drop) });
        sleep(ELECTION / 4).await;
        enqueue.abort();
        meanwhile(cluster.wait_queues(leader), core.clone()).await;
        cluster.heal();
        sleep(20 * ELECTION).await;
        let barrier = core.read_barrier().await.expect("a linearizable read");
        barrier.state().create_revision(b"job/1")
    })
}

#[test]
fn a_delayed_enqueue_does_not_displace_a_retry_on_another_member() {
    let shared = Arc::new(Mutex::new(None));
    let waiting = shared.clone();
    let found = with_delayed_enqueue(|queues, _| async move {
        let waiter = enter(&queues, "job", 1).await.unwrap();
        *waiting.lock() = Some(waiter);
    });
    let revision = shared.lock().as_ref().map(|waiter| waiter.create_revision);
    assert!(found.is_some());
    assert_eq!(found, revision);
}

#[test]
fn a_delayed_enqueue_after_a_release_on_another_member_leaves_no_key() {
    let found = with_delayed_enqueue(|queues, core| async move {
        let waiter = enter(&queues, "job", 1).await.unwrap();
        waiter.keep();
        let release = delete_if_created(waiter.key(), waiter.create_revision);
        core.propose(INTERNAL_CALLER, release)
            .await
            .expect("released");
    });
    assert_eq!(found, None);
}

#[test]
fn a_lost_enqueue_does_not_keep_the_key_of_a_later_call() {
    with_cluster(8, |cluster| async move {
        let leader = cluster.leader();
        let core = cluster.core(leader).unwrap();
        grant_leases(&core, &[1, 2]).await;
        let holder = enter(&cluster.wait_queues(leader), "job", 2).await.unwrap();
        let term = core.membership().raft_status().term;
        let lagging = leader % MEMBERS + 1;
        cluster.net.cut(|a, b| a == lagging && b == leader);
        let queues = cluster.wait_queues(lagging);
        let enqueue = enter(&queues, "job", 1);
        assert!(
            timeout(ELECTION / 4, enqueue).await.is_err(),
            "the link is cut"
        );
        // Long enough for the stream to break with the proposal in flight.
        sleep(Duration::from_secs(4)).await;
        cluster.heal();
        let again = timeout(60 * ELECTION, enter(&queues, "job", 1));
        let waiting = again.await.expect("the link is restored").unwrap();
        assert_eq!(
            core.membership().raft_status().term,
            term,
            "the leader still leads"
        );
        drop(waiting);
        sleep(20 * ELECTION).await;
        let barrier = core.read_barrier().await.expect("a linearizable read");
        assert_eq!(barrier.state().create_revision(b"job/1"), None);
        drop(holder);
    });
}

#[test]
fn calls_cancelled_without_a_leader_leak_no_tasks_or_keys() {
    with_cluster(7, |cluster| async move {
        let leader = cluster.leader();
        let core = cluster.core(leader).unwrap();
        grant_leases(&core, &[1]).await;
        cluster.net.cut(|_, _| true);
        let isolated = leader % MEMBERS + 1;
        let mut leadership = cluster.core(isolated).unwrap().membership().leadership();
        leadership.wait_for(|l| l.leader == 0).await.unwrap();
        let tasks = tokio::runtime::Handle::current().metrics();
        let running = tasks.num_alive_tasks();
        let queues = cluster.wait_queues(isolated);
        for number in 0..1000 {
            let (queues, name) = (queues.clone(), format!("job-{number}"));
            let enqueue = enter(&queues, &name, 1);
            assert!(timeout(Duration::from_millis(1), enqueue).await.is_err());
        }
        sleep(ELECTION).await;
        let left = tasks.num_alive_tasks().saturating_sub(running);
        assert!(left < 100, "{left} tasks leaked");
        let before = core.stale_state().revision();
        cluster.heal();
        sleep(20 * ELECTION).await;
        while core.read_barrier().await.is_err() {}
        assert_eq!(core.stale_state().revision(), before);
    });
}

#[test]
fn a_waiter_wakes_when_a_snapshot_makes_it_the_holder() {
    with_cluster(5, |cluster| async move {
        let leader = cluster.leader();
        let core = cluster.core(leader).unwrap();
        grant_leases(&core, &[1, 2]).await;
        let holder = enter(&cluster.wait_queues(leader), "job", 1).await.unwrap();
        let isolated = leader % MEMBERS + 1;
        let queues = cluster.wait_queues(isolated);
        let waiter = enter(&queues, "job", 2).await.unwrap();
        let waiting = tokio::spawn(async move { queues.wait(&waiter).await });
        cluster.isolate(isolated);
        drop(holder);
        cluster.purge_beyond(isolated).await;
        cluster.heal();
        let outcome = timeout(60 * ELECTION, waiting).await;
        outcome
            .expect("the waiter wakes")
            .unwrap()
            .expect("the waiter acquires the lock");
        assert!(cluster.net.snapshots() > 0, "no snapshot was sent");
    });
}

/// Client that adds and removes the candidates of an election.
struct Candidates(KvClient<AuthInterceptor>);

impl Candidates {
    async fn campaign(&mut self, number: u8) {
        let put = PutRequest {
            value: vec![number].into(),
            ..put_request(format!("post/{number}"))
        };
        self.0.put(put).await.expect("a put");
    }

    /// Returns the revision of the deletion.
    async fn resign(&mut self, number: u8) -> i64 {
        let delete = DeleteRangeRequest {
            key: format!("post/{number}").into(),
            ..DeleteRangeRequest::default()
        };
        let deleted = self.0.delete_range(delete).await.expect("a deletion");
        deleted.into_inner().header.expect("a header").revision
    }

    async fn compact(&mut self, revision: i64) {
        let request = CompactionRequest {
            revision,
            ..CompactionRequest::default()
        };
        self.0.compact(request).await.expect("a compaction");
    }
}

async fn observe(cluster: &Cluster, member: u64) -> Streaming<LeaderResponse> {
    let name = "post".into();
    let mut client = ElectionClient::new(services(cluster, member));
    let observed = client.observe(LeaderRequest { name }).await;
    observed.expect("a stream").into_inner()
}

/// Returns the number of the next leader that the observer receives.
async fn next_leader(observed: &mut Streaming<LeaderResponse>) -> u8 {
    let response = observed.message().await.expect("no error");
    response.expect("an open stream").kv.expect("a pair").value[0]
}

#[test]
fn an_observer_sees_the_leaders_of_recently_compacted_revisions() {
    with_cluster(8, |cluster| async move {
        let mut candidates = Candidates(KvClient::new(services(&cluster, cluster.leader())));
        candidates.campaign(1).await;
        let mut observed = observe(&cluster, cluster.leader()).await;
        assert_eq!(next_leader(&mut observed).await, 1);
        candidates.campaign(2).await;
        candidates.resign(1).await;
        candidates.campaign(3).await;
        let resigned_at = candidates.resign(2).await;
        candidates.compact(resigned_at).await;
        assert_eq!(next_leader(&mut observed).await, 2);
        assert_eq!(next_leader(&mut observed).await, 3);
    });
}

#[test]
fn an_observer_sees_every_leader_since_the_compaction_after_a_snapshot() {
    with_cluster(9, |cluster| async move {
        let leader = cluster.leader();
        let isolated = leader % MEMBERS + 1;
        let mut candidates = Candidates(KvClient::new(services(&cluster, leader)));
        candidates.campaign(1).await;
        let mut observed = observe(&cluster, isolated).await;
        assert_eq!(next_leader(&mut observed).await, 1);
        cluster.isolate(isolated);
        candidates.campaign(2).await;
        candidates.resign(1).await;
        candidates.campaign(3).await;
        let resigned_at = candidates.resign(2).await;
        candidates.campaign(4).await;
        candidates.resign(3).await;
        candidates.compact(resigned_at).await;
        cluster.purge_beyond(isolated).await;
        cluster.heal();
        assert_eq!(next_leader(&mut observed).await, 3);
        assert_eq!(next_leader(&mut observed).await, 4);
        assert!(cluster.net.snapshots() > 0, "no snapshot was sent");
    });
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_state_is_left_untouched_if_it_cannot_be_rebuilt() {
    let disks = Disks::new(1);
    let log = Log::open(disks.log.clone(), LogOptions::default(), Driver::Thread);
    let log = log.expect("a new log opens");
    let id = |index| LogId { term: 1, index };
    let entries = (0..4).map(|index| LogEntry {
        id: id(index),
        payload: Payload::Blank,
    });
    log.append(entries.collect(), Box::new(|_| ()));
    log.purge(id(2), Box::new(|_| ()));
    drop(log);

    let applied = log::LogId { term: 1, index: 3 };
    let row = |table, key: &'static [u8], value: Vec<u8>| RowChange {
        table,
        key: Bytes::from_static(key),
        value: Some(value.into()),
    };
    let rows = vec![
        row(Table::Rev, b"no revision", vec![]),
        row(Table::Meta, APPLIED_KEY, applied.encode_to_vec()),
    ];
    let written = disks.state.write(rows);
    written.expect("the in-memory store accepts rows");

    let net = SimNet::new(1, (Duration::ZERO, Duration::ZERO));
    let options = sim::options(&config(), 1, 1, 1);
    let started = sim::start(&options, &disks, &net, Arc::new(|_| {})).await;
    assert!(started.is_err(), "no peer has the purged entries");
    let left = disks.state.scan(Table::Rev, Bound::Unbounded, 10).unwrap();
    assert_eq!(left.len(), 1, "the unreadable state may be the last copy");
}
