//! Scripted disk, network and client failures in a simulated cluster of five. Randomized campaigns are in `chaos-tests/sim/`.

mod costs;
mod holds;
mod sim_cluster;

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::etcdserverpb::lease_client::LeaseClient;
use baton_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest,
};
use baton_proto::log::{self, Caller};
use baton_proto::v3electionpb::election_client::ElectionClient;
use baton_proto::v3electionpb::{LeaderRequest, LeaderResponse};
use baton_state_machine::{RowChange, Table};
use batond::api::grpc::AuthInterceptor;
use batond::coordination::wait_queue::{Position, WaitQueues};
use batond::core::Core;
use batond::core::proposal::INTERNAL_CALLER;
use batond::node::sim::{self, Disks, SimNet};
use batond::raft::seeded;
use batond::storage::flusher::QUEUE_BYTES_MAX;
use batond::storage::wal::{Driver, Log, LogEntry, LogId, LogOptions, Payload, survey};
use batond::storage::{APPLIED_KEY, AllRows, MemStore, StateStore};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use sim_cluster::{Cluster, ELECTION, MEMBERS, all_keys, config, services, with_cluster};

fn alone(name: &str, lease: i64) -> Vec<Position> {
    vec![Position::exclusive(name.as_bytes(), lease)]
}

/// The caller while authentication is disabled.
static NOBODY: Caller = Caller {
    user: String::new(),
    auth_revision: 0,
    fencing_tokens: Vec::new(),
    retry_id: Bytes::new(),
    call: None,
};

#[test]
fn the_end_of_a_lease_is_proposed_once_while_its_leader_has_no_majority() {
    for seed in 0..2 {
        with_cluster(seed, |cluster| async move {
            let leading = cluster.leader();
            let leader = cluster.core(leading).unwrap();
            let term = leader.raft_status().term;
            let grant = LeaseGrantRequest { id: 7, ttl: 2 };
            leader
                .propose(INTERNAL_CALLER, grant)
                .await
                .expect("a grant");
            let before = leader.raft_status().applied;
            // Its end is proposed while nobody can tell yet that the others are gone.
            tokio::time::sleep(Duration::from_millis(1500)).await;
            for id in (1..=MEMBERS).filter(|id| *id != leading) {
                cluster.crash(id).await;
            }
            // Longer than a request may take.
            tokio::time::sleep(9 * ELECTION).await;
            for id in (1..=MEMBERS).filter(|id| *id != leading) {
                cluster.start_member(id).await;
            }
            tokio::time::sleep(5 * ELECTION).await;
            let status = leader.raft_status();
            assert!(leader.state().read().lease(7).is_none());
            // Every new term that has a leader begins with an entry of its own.
            let others = status.term - term;
            assert!(status.applied - before <= 1 + others, "seed {seed}");
        });
    }
}

#[test]
fn a_keepalive_that_a_leader_takes_along_is_answered_by_the_next_one() {
    for seed in 0..2 {
        with_cluster(seed, |cluster| async move {
            let lost = cluster.leader();
            let follower = lost % MEMBERS + 1;
            let core = cluster.core(follower).unwrap();
            let grant = LeaseGrantRequest { id: 7, ttl: 60 };
            core.propose(INTERNAL_CALLER, grant).await.expect("a lease");
            let (requests, queue) = mpsc::channel(8);
            let mut client = LeaseClient::new(services(&cluster, follower));
            let renewals = client.lease_keep_alive(ReceiverStream::new(queue)).await;
            let mut renewals = renewals.expect("a stream").into_inner();
            let renew = LeaseKeepAliveRequest { id: 7 };
            requests.send(renew).await.unwrap();
            renewals.message().await.expect("a renewal");

            cluster.isolate(lost);
            requests.send(renew).await.unwrap();
            let answer = tokio::spawn(async move { renewals.message().await });
            let mut leadership = core.leadership();
            let replaced = leadership.wait_for(|l| l.leader != 0 && l.leader != lost);
            replaced.await.expect("another leader");
            let answer = tokio::time::timeout(ELECTION, answer).await;
            let answer = answer.expect("nobody waits for the lost one").unwrap();
            let renewed = answer.expect("no error").expect("an open stream");
            assert_eq!(renewed.ttl, 60);
        });
    }
}

impl Cluster {
    /// Puts until this many are acknowledged, a few at a time.
    async fn put(&self, count: u64) {
        let core = self.core(self.leader()).unwrap();
        let puts = stream::iter(0..count).map(|n| {
            let put = PutRequest {
                key: format!("{n}").into(),
                ..PutRequest::default()
            };
            core.propose(INTERNAL_CALLER, put)
        });
        let mut puts = puts.buffered(10);
        while let Some(put) = puts.next().await {
            put.expect("a put");
        }
    }

    /// Puts so many again and again.
    fn keep_putting(self: &Arc<Self>, count: u64, pause: Duration) {
        let cluster = Arc::clone(self);
        tokio::spawn(seeded(1, async move {
            loop {
                cluster.put(count).await;
                tokio::time::sleep(pause).await;
            }
        }));
    }

    /// The last entry that is gone from the log of a member.
    fn purged(&self, member: u64) -> Option<u64> {
        Some(survey(&self.disks(member).log).state.purged?.index)
    }

    /// Puts until the leader's log no longer has what a member lacks that is cut off.
    async fn outrun(&self, member: u64) {
        let has = self.core(member).unwrap().raft_status().applied;
        while self.purged(self.leader()) <= Some(has) {
            self.put(100).await;
            tokio::time::sleep(ELECTION).await;
        }
    }
}

#[test]
fn a_member_without_its_state_gets_it_from_members_whose_snapshots_are_older_than_its_log() {
    with_cluster(3, |cluster| async move {
        let loser = cluster.leader() % MEMBERS + 1;
        // A restart between two snapshots: from then on this member takes its own before the others.
        cluster.put(350).await;
        cluster.crash(loser).await;
        cluster.start_member(loser).await;
        cluster.put(230).await;
        tokio::time::sleep(ELECTION).await;
        cluster.crash(loser).await;
        assert!(cluster.purged(loser).is_some());
        cluster.disks(loser).state.wipe();
        let started = cluster.start_member(loser);
        let started = tokio::time::timeout(30 * ELECTION, started).await;
        assert!(
            started.is_ok(),
            "nobody writes, and yet it must get its state"
        );
        let core = cluster.core(loser).unwrap();
        core.read_barrier().await.expect("it serves reads");
        assert_eq!(all_keys(&core).len(), 350);
    });
}

#[test]
fn a_log_is_purged_though_the_disk_of_another_member_hangs() {
    with_cluster(9, |cluster| async move {
        let leader = cluster.leader();
        cluster.disks(leader % MEMBERS + 1).hang(true);
        cluster.put(1000).await;
        tokio::time::sleep(40 * ELECTION).await;
        assert!(cluster.purged(leader) > Some(500));
    });
}

#[test]
fn a_member_whose_disk_hung_has_acknowledged_no_snapshot_that_it_lacks_after_a_restart() {
    with_cluster(12, |cluster| async move {
        let hung = cluster.leader() % MEMBERS + 1;
        cluster.disks(hung).hang(true);
        // It is given all of this, then the log is purged of it, then it is sent a snapshot. Before each step the leader waits
        // for an answer: half a minute, up to twice.
        for count in [180, 30] {
            cluster.put(count).await;
            tokio::time::sleep(60 * ELECTION).await;
        }
        assert_eq!(cluster.net.snapshots(), 1);
        cluster.crash(hung).await;
        cluster.start_member(hung).await;
        let core = cluster.core(hung).unwrap();
        core.read_barrier().await.expect("it gets what it lacks");
    });
}

#[test]
fn what_others_propose_through_the_leader_waits_while_its_state_store_is_behind() {
    with_cluster(13, |cluster| async move {
        let leader = cluster.leader();
        let other = cluster.core(leader % MEMBERS + 1).unwrap();
        let put = || {
            let put = PutRequest {
                key: "0".into(),
                ..PutRequest::default()
            };
            other.propose(INTERNAL_CALLER, put)
        };
        cluster.disks(leader).hang(true);
        put().await.expect("a few rows may be behind");
        let rows = RowChange {
            table: Table::Rev,
            key: vec![0; usize::try_from(QUEUE_BYTES_MAX).unwrap()].into(),
            value: None,
        };
        cluster.core(leader).unwrap().remove_rows(vec![rows]);
        let waiting = tokio::time::timeout(ELECTION, put()).await;
        assert!(waiting.is_err(), "{waiting:?}");
    });
}

#[test]
fn a_log_is_purged_though_another_member_takes_it_too_slowly() {
    with_cluster(9, |cluster| async move {
        let leader = cluster.leader();
        cluster.net.set_rate(leader % MEMBERS + 1, Some(200));
        for _ in 0..300 {
            cluster.put(10).await;
            tokio::time::sleep(ELECTION / 10).await;
        }
        assert!(cluster.purged(leader) > Some(500));
    });
}

impl Cluster {
    /// Cuts a member off that will need a snapshot of a megabyte.
    async fn leave_far_behind(&self) -> u64 {
        let leader = self.core(self.leader()).unwrap();
        for n in 0..30 {
            let large = PutRequest {
                key: format!("large/{n}").into(),
                value: vec![b'x'; 30_000].into(),
                ..PutRequest::default()
            };
            leader.propose(INTERNAL_CALLER, large).await.expect("a put");
        }
        let far = self.leader() % MEMBERS + 1;
        self.isolate(far);
        self.outrun(far).await;
        far
    }

    /// How many entries it has not applied that the leader has.
    fn lacks(&self, member: u64) -> u64 {
        let [leader, member] = [self.leader(), member].map(|id| self.core(id).unwrap());
        leader.raft_status().applied - member.raft_status().applied
    }
}

#[test]
fn a_member_on_a_slow_link_catches_up_after_one_snapshot_though_others_write() {
    with_cluster(10, |cluster| async move {
        let far = cluster.leave_far_behind().await;
        // The state takes seconds, in which more is written than is kept of the log.
        cluster.net.set_rate(far, Some(200_000));
        cluster.keep_putting(20, ELECTION / 10);
        cluster.heal();
        tokio::time::sleep(15 * ELECTION).await;
        assert_eq!(cluster.net.snapshots(), 1);
        let lacks = cluster.lacks(far);
        assert!(lacks < 50, "it lacks {lacks} entries");
    });
}

#[test]
fn a_snapshot_that_takes_many_minutes_is_not_in_vain() {
    with_cluster(14, |cluster| async move {
        let far = cluster.leave_far_behind().await;
        cluster.net.set_rate(far, Some(2_400));
        cluster.keep_putting(4, ELECTION);
        cluster.heal();
        while cluster.net.snapshots() == 0 {
            tokio::time::sleep(ELECTION).await;
        }
        cluster.net.set_rate(far, None);
        tokio::time::sleep(10 * ELECTION).await;
        assert_eq!(cluster.net.snapshots(), 1);
        let lacks = cluster.lacks(far);
        assert!(lacks < 5, "it lacks {lacks} entries");
    });
}

fn copy(from: &MemStore, to: &MemStore) {
    let state = from.snapshot();
    let copied = to.replace(&mut AllRows::of(&*state));
    copied.expect("a store in memory takes rows");
}

impl Cluster {
    /// Crashes a member whose log ends in entries that only it has, where the others have one of a later term.
    async fn crash_with_entries_of_its_own(&self) -> u64 {
        self.put(450).await;
        let alone = self.leader();
        self.isolate(alone);
        let writes = (0..10).map(|n| {
            let core = self.core(alone).unwrap();
            let put = PutRequest {
                key: format!("alone/{n}").into(),
                ..PutRequest::default()
            };
            tokio::spawn(seeded(n, async move {
                core.propose(INTERNAL_CALLER, put).await
            }))
        });
        let writes: Vec<_> = writes.collect();
        let other = self.core(alone % MEMBERS + 1).unwrap();
        let mut leadership = other.leadership();
        let replaced = leadership.wait_for(|l| l.leader != 0 && l.leader != alone);
        drop(replaced.await.expect("a member that runs"));
        let put = PutRequest {
            key: "0".into(),
            ..PutRequest::default()
        };
        let put = other.propose(INTERNAL_CALLER, put).await;
        put.expect("the majority takes writes in another term");
        tokio::time::sleep(ELECTION).await;
        self.crash(alone).await;
        for write in writes {
            let written = write.await.unwrap();
            assert!(written.is_err(), "no majority has it");
        }
        assert!(self.purged(alone).is_some());
        self.heal();
        alone
    }

    async fn starts_and_has_all(&self, member: u64) {
        self.start_member(member).await;
        let core = self.core(member).unwrap();
        core.read_barrier().await.expect("it serves reads");
        assert_eq!(all_keys(&core).len(), 450);
    }
}

#[test]
fn a_member_without_its_state_gives_up_entries_that_only_it_has_and_starts() {
    with_cluster(4, |cluster| async move {
        let alone = cluster.crash_with_entries_of_its_own().await;
        cluster.disks(alone).state.wipe();
        cluster.starts_and_has_all(alone).await;
    });
}

#[test]
fn a_member_that_cannot_store_the_state_of_another_keeps_the_entries_it_acknowledged() {
    with_cluster(4, |cluster| async move {
        let alone = cluster.crash_with_entries_of_its_own().await;
        let disks = cluster.disks(alone);
        disks.state.wipe();
        let acknowledged = survey(&disks.log).entries;
        disks.state.fail(true);
        let started = cluster.try_start_member(alone).await;
        started.expect_err("the store takes nothing");
        assert_eq!(survey(&disks.log).entries, acknowledged);
        disks.state.fail(false);
        cluster.starts_and_has_all(alone).await;
    });
}

#[test]
fn a_member_that_crashed_after_storing_the_state_of_another_starts() {
    with_cluster(4, |cluster| async move {
        let alone = cluster.crash_with_entries_of_its_own().await;
        copy(
            &cluster.disks(alone % MEMBERS + 1).state,
            &cluster.disks(alone).state,
        );
        cluster.starts_and_has_all(alone).await;
    });
}

#[test]
fn a_member_that_lost_what_it_acknowledged_stops_and_its_leader_goes_on() {
    with_cluster(11, |cluster| async move {
        let leader = cluster.leader();
        let loser = leader % MEMBERS + 1;
        cluster.put(20).await;
        let disks = cluster.disks(loser);
        let (log, state) = (disks.log.copy(), MemStore::new());
        copy(&disks.state, &state);
        cluster.put(20).await;
        tokio::time::sleep(ELECTION).await;
        cluster.crash(loser).await;
        {
            let mut members = cluster.members.lock();
            let member = members.get_mut(&loser).unwrap();
            member.disks.log = log;
            member.disks.state = state;
        }
        let term = cluster.core(leader).unwrap().raft_status().term;
        cluster.start_member(loser).await;
        cluster.put(1).await;
        tokio::time::sleep(ELECTION).await;
        assert!(cluster.has_lost_entries(loser));
        let core = cluster.core(leader).unwrap();
        core.read_barrier().await.expect("it serves reads");
        assert_eq!(core.raft_status().term, term);
    });
}

/// Grants leases that outlast any test.
async fn grant_leases(core: &Core, ids: &[i64]) {
    for &id in ids {
        let grant = LeaseGrantRequest { id, ttl: 100_000 };
        core.propose(INTERNAL_CALLER, grant).await.expect("a lease");
    }
}

/// A call on one member whose proposal is under way to the leader for a while, and whose caller goes away
/// meanwhile; then `meanwhile` on the leader's line, and the proposal arrives. Gives the create revision of
/// the key in the end.
fn with_delayed_entrance<F: Future<Output = ()>>(
    meanwhile: impl FnOnce(WaitQueues, Core) -> F,
) -> Option<i64> {
    with_cluster(6, |cluster| async move {
        let leader = cluster.leader();
        let core = cluster.core(leader).unwrap();
        grant_leases(&core, &[1, 2]).await;
        let holder = cluster
            .wait_queues(leader)
            .enter(&NOBODY, alone("job", 2), 2, None)
            .await
            .unwrap();
        holder.keep();
        let far = leader % MEMBERS + 1;
        let line = cluster.wait_queues(far);
        cluster.net.cut(|a, b| a == far && b == leader);
        let entering = tokio::spawn(async move {
            line.enter(&NOBODY, alone("job", 1), 1, None)
                .await
                .map(drop)
        });
        tokio::time::sleep(ELECTION / 4).await;
        entering.abort();
        meanwhile(cluster.wait_queues(leader), core.clone()).await;
        cluster.heal();
        tokio::time::sleep(20 * ELECTION).await;
        core.read_barrier().await.expect("it serves reads");
        core.state().read().create_revision(b"job/1")
    })
}

#[test]
fn an_entrance_that_comes_late_takes_nothing_from_a_caller_that_entered_elsewhere() {
    let entered = Arc::new(Mutex::new(None));
    let waiting = entered.clone();
    let found = with_delayed_entrance(|line, _| async move {
        let place = line.enter(&NOBODY, alone("job", 1), 1, None).await.unwrap();
        *waiting.lock() = Some(place);
    });
    let entered = entered.lock().as_ref().map(|place| place.create_revision);
    assert!(found.is_some());
    assert_eq!(found, entered);
}

#[test]
fn an_entrance_that_comes_when_its_key_was_removed_elsewhere_leaves_none() {
    let found = with_delayed_entrance(|line, core| async move {
        let place = line.enter(&NOBODY, alone("job", 1), 1, None).await.unwrap();
        place.keep();
        let release = baton_recipes_core::wait_queue::txn::delete_if_created(
            place.key(),
            place.create_revision,
        );
        core.propose(INTERNAL_CALLER, release)
            .await
            .expect("released");
    });
    assert_eq!(found, None);
}

#[test]
fn a_call_that_was_never_heard_of_again_does_not_keep_the_key_of_a_later_one() {
    with_cluster(8, |cluster| async move {
        let leader = cluster.leader();
        let core = cluster.core(leader).unwrap();
        grant_leases(&core, &[1, 2]).await;
        let holder = cluster
            .wait_queues(leader)
            .enter(&NOBODY, alone("job", 2), 2, None)
            .await
            .unwrap();
        let term = core.raft_status().term;
        let far = leader % MEMBERS + 1;
        cluster.net.cut(|a, b| a == far && b == leader);
        let line = cluster.wait_queues(far);
        let entering = line.enter(&NOBODY, alone("job", 1), 1, None);
        assert!(
            tokio::time::timeout(ELECTION / 4, entering).await.is_err(),
            "nothing gets through"
        );
        // Long enough for the stream to break with the proposal in it.
        tokio::time::sleep(Duration::from_secs(4)).await;
        cluster.heal();
        let again = async {
            let entering = line.enter(&NOBODY, alone("job", 1), 1, None);
            tokio::time::timeout(60 * ELECTION, entering).await
        };
        let waiting = again.await.expect("it gets through").unwrap();
        assert_eq!(core.raft_status().term, term, "the leader still leads");
        drop(waiting);
        tokio::time::sleep(20 * ELECTION).await;
        core.read_barrier().await.expect("it serves reads");
        assert_eq!(core.state().read().create_revision(b"job/1"), None);
        drop(holder);
    });
}

#[test]
fn calls_that_end_while_there_is_no_leader_leave_nothing_behind() {
    with_cluster(7, |cluster| async move {
        let leader = cluster.leader();
        let core = cluster.core(leader).unwrap();
        grant_leases(&core, &[1]).await;
        cluster.net.cut(|_, _| true);
        let away = leader % MEMBERS + 1;
        let mut leadership = cluster.core(away).unwrap().leadership();
        leadership.wait_for(|l| l.leader == 0).await.unwrap();
        let tasks = tokio::runtime::Handle::current().metrics();
        let running = tasks.num_alive_tasks();
        let line = cluster.wait_queues(away);
        for number in 0..1000 {
            let (line, name) = (line.clone(), format!("job-{number}"));
            let entering = line.enter(&NOBODY, alone(&name, 1), 1, None);
            let patience = Duration::from_millis(1);
            assert!(tokio::time::timeout(patience, entering).await.is_err());
        }
        tokio::time::sleep(ELECTION).await;
        let left = tasks.num_alive_tasks().saturating_sub(running);
        assert!(left < 100, "{left} tasks go on for nobody");
        let before = core.state().read().revision();
        cluster.heal();
        tokio::time::sleep(20 * ELECTION).await;
        while core.read_barrier().await.is_err() {}
        assert_eq!(core.state().read().revision(), before);
    });
}

#[test]
fn a_waiter_whose_turn_came_in_a_snapshot_is_told_so() {
    with_cluster(5, |cluster| async move {
        let leader = cluster.leader();
        let core = cluster.core(leader).unwrap();
        grant_leases(&core, &[1, 2]).await;
        let holder = cluster
            .wait_queues(leader)
            .enter(&NOBODY, alone("job", 1), 1, None)
            .await
            .unwrap();
        let away = leader % MEMBERS + 1;
        let line = cluster.wait_queues(away);
        let place = line.enter(&NOBODY, alone("job", 2), 2, None).await.unwrap();
        let waiting = tokio::spawn(async move { line.wait(&place).await });
        cluster.isolate(away);
        drop(holder);
        cluster.outrun(away).await;
        cluster.heal();
        let told = tokio::time::timeout(60 * ELECTION, waiting).await;
        told.expect("it is told")
            .unwrap()
            .expect("its key is there");
        assert!(cluster.net.snapshots() > 0, "it needed no snapshot");
    });
}

/// The candidates of an election, who lead one after the other.
struct Candidates(KvClient<AuthInterceptor>);

impl Candidates {
    async fn comes(&mut self, number: u8) {
        let put = PutRequest {
            key: format!("post/{number}").into(),
            value: vec![number].into(),
            ..PutRequest::default()
        };
        self.0.put(put).await.expect("a put");
    }

    /// Gives the revision.
    async fn goes(&mut self, number: u8) -> i64 {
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

/// The number of the candidate that is told of next.
async fn told(observed: &mut Streaming<LeaderResponse>) -> u8 {
    let response = observed.message().await.expect("no error");
    response.expect("an open stream").kv.expect("a pair").value[0]
}

#[test]
fn an_observer_is_told_leaders_of_compacted_revisions_that_are_recent() {
    with_cluster(8, |cluster| async move {
        let mut candidates = Candidates(KvClient::new(services(&cluster, cluster.leader())));
        candidates.comes(1).await;
        let mut observed = observe(&cluster, cluster.leader()).await;
        assert_eq!(told(&mut observed).await, 1);
        candidates.comes(2).await;
        candidates.goes(1).await;
        candidates.comes(3).await;
        let gone_at = candidates.goes(2).await;
        candidates.compact(gone_at).await;
        assert_eq!(told(&mut observed).await, 2);
        assert_eq!(told(&mut observed).await, 3);
    });
}

#[test]
fn an_observer_that_a_snapshot_overtook_is_told_every_leader_since_the_compaction() {
    with_cluster(9, |cluster| async move {
        let leader = cluster.leader();
        let away = leader % MEMBERS + 1;
        let mut candidates = Candidates(KvClient::new(services(&cluster, leader)));
        candidates.comes(1).await;
        let mut observed = observe(&cluster, away).await;
        assert_eq!(told(&mut observed).await, 1);
        cluster.isolate(away);
        candidates.comes(2).await;
        candidates.goes(1).await;
        candidates.comes(3).await;
        let gone_at = candidates.goes(2).await;
        candidates.comes(4).await;
        candidates.goes(3).await;
        candidates.compact(gone_at).await;
        cluster.outrun(away).await;
        cluster.heal();
        assert_eq!(told(&mut observed).await, 3);
        assert_eq!(told(&mut observed).await, 4);
        assert!(cluster.net.snapshots() > 0, "it needed no snapshot");
    });
}

#[tokio::test(start_paused = true)]
async fn a_state_that_cannot_be_read_is_left_alone_where_nothing_can_take_its_place() {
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
    written.expect("a store in memory takes rows");

    let net = SimNet::new(1, (Duration::ZERO, Duration::ZERO));
    let options = sim::options(&config(), 1, 1, 1);
    let started = sim::start(&options, &disks, &net, Arc::new(|_| {})).await;
    assert!(started.is_err(), "nobody has what the log lacks");
    let left = disks.state.scan(Table::Rev, Bound::Unbounded, 10).unwrap();
    assert_eq!(left.len(), 1, "it may be the last copy");
}
