//! Tests of the mutants that affect replication, in a simulated cluster of five.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use baton_mutants::{Mutant, activate};
use baton_proto::etcdserverpb as pb;
use baton_proto::log::{LogId, Vote};
use baton_proto::peer::member_change::Kind;
use baton_proto::peer::{Call, Frame, Hello, Purpose, VoteRequest, call, frame, reply};
use baton_state_machine::KeyRange;
use batond::node::sim::{CLUSTER_ID, Disks, FrameFaults, options, start};
use batond_base::chaos::{Point, simulate};
use batond_coordination::locks::wait_queue::{Position, WaitError, WaitQueues, Waiter};
use batond_replication::core::Core;
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::node::NodeOptions;
use batond_replication::peer::{PROTOCOL_VERSIONS, PeerStream};
use batond_storage::compactor::ReadPins;
use batond_storage::wal::{Driver, Log, LogOptions};
use batond_storage::watch::{Cursor, Mailbox, Read, Source, Watched, WatcherSpec};
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::sim_cluster::{Cluster, ELECTION, MEMBERS, Member, all_keys, serve, with_cluster};
use crate::{DeactivateOnDrop, SERIAL, is_broken_by};

fn put_request(key: &str, lease: i64) -> pb::PutRequest {
    pb::PutRequest {
        key: key.to_owned().into(),
        value: "v".into(),
        lease,
        ..Default::default()
    }
}

async fn put(core: &Core, key: &str) -> i64 {
    let committed = core
        .propose(INTERNAL_CALLER, put_request(key, 0))
        .await
        .expect("a put");
    committed.revision
}

async fn grant(core: &Core, id: i64) {
    grant_for(core, id, 600).await;
}

async fn grant_for(core: &Core, id: i64, ttl: i64) {
    let grant = pb::LeaseGrantRequest { id, ttl };
    core.propose(INTERNAL_CALLER, grant).await.expect("a lease");
}

async fn revoke(core: &Core, id: i64) {
    let revoke = pb::LeaseRevokeRequest { id };
    core.propose(INTERNAL_CALLER, revoke)
        .await
        .expect("the lease is revoked");
}

fn leader(cluster: &Cluster) -> Core {
    cluster
        .core(cluster.leader())
        .expect("the member is running")
}

/// Returns the ID of a follower.
fn follower(cluster: &Cluster) -> u64 {
    cluster.leader() % MEMBERS + 1
}

#[test]
fn a_partitioned_leader_acknowledges_nothing() {
    is_broken_by(Mutant::AckBeforeQuorum, || {
        with_cluster(1, |cluster| async move {
            let isolated = cluster.leader();
            cluster.isolate(isolated);
            let core = leader(&cluster);
            let response = core.propose(INTERNAL_CALLER, put_request("k", 0));
            let response = tokio::time::timeout(Duration::from_millis(200), response).await;
            !matches!(response, Ok(Ok(_)))
        })
    });
}

#[test]
fn acknowledged_writes_are_durable_on_a_quorum() {
    // Any three of the five members must have every acknowledged write.
    let survives = |seed| {
        with_cluster(seed, |cluster| async move {
            let leader = cluster.leader();
            let core = cluster.core(leader).expect("the member is running");
            for number in 0..20 {
                put(&core, &format!("{number}")).await;
            }
            // All members lose power at once, and lose every unsynced sector.
            for member in cluster.members.lock().values() {
                member.disks.log.crash_keeping(|_, _| false);
            }
            for id in 1..=MEMBERS {
                cluster.crash(id).await;
            }
            let left = (1..=MEMBERS).filter(|id| *id != leader).take(3);
            let left: Vec<u64> = left.collect();
            for id in &left {
                cluster.start_member(*id).await;
            }
            let core = cluster.core(left[0]).expect("the member is running");
            while core.read_barrier().await.is_err() {}
            all_keys(&core).len() == 20
        })
    };
    is_broken_by(Mutant::AckBeforeSync, || (0..40).all(survives));
}

#[test]
fn a_granted_vote_is_durable() {
    is_broken_by(Mutant::VoteNotSaved, || {
        with_cluster(2, |cluster| async move {
            let voter = follower(&cluster);
            // A member that receives heartbeats grants no vote.
            cluster.isolate(voter);
            tokio::time::sleep(5 * ELECTION).await;
            let vote = Vote {
                term: 99,
                member_id: cluster.leader(),
                committed: false,
            };
            let granted = request_vote(&cluster, voter, vote).await;
            assert!(granted, "the vote must be granted");
            cluster.crash(voter).await;
            let options = LogOptions {
                create: false,
                ..LogOptions::default()
            };
            let log = Log::open(cluster.disks(voter).log, options, Driver::Thread)
                .expect("the log opens");
            log.state().vote.is_some_and(|saved| saved.term == 99)
        })
    });
}

async fn request_vote(cluster: &Cluster, voter: u64, vote: Vote) -> bool {
    let acceptor = {
        let members = cluster.members.lock();
        let node = members[&voter]
            .node
            .as_ref()
            .expect("the member is running");
        node.acceptor().clone()
    };
    let (request_tx, request_rx) = mpsc::channel(1);
    let (reply_tx, mut responses) = mpsc::channel(1);
    let hello = Hello {
        cluster_id: CLUSTER_ID,
        from: vote.member_id,
        to: voter,
        purpose: Purpose::Heartbeats.into(),
        version_min: PROTOCOL_VERSIONS.0,
        version_max: PROTOCOL_VERSIONS.1,
        ..Hello::default()
    };
    let stream = PeerStream {
        tx: reply_tx,
        rx: ReceiverStream::new(request_rx).boxed(),
    };
    acceptor.accept(hello, stream).expect("a stream");
    let (term, index) = (98, 1000);
    let question = call::Question::Vote(VoteRequest {
        vote: Some(vote),
        last_log_id: Some(LogId { term, index }),
        leadership_transfer: false,
    });
    let call = Call {
        id: 1,
        question: Some(question),
    };
    let kind = Some(frame::Kind::Call(call));
    request_tx
        .send(Frame { kind })
        .await
        .expect("the stream is open");
    match responses.recv().await.and_then(|frame| frame.kind) {
        Some(frame::Kind::Reply(reply)) => {
            matches!(reply.answer, Some(reply::Answer::Vote(vote)) if vote.granted)
        }
        _ => false,
    }
}

#[test]
fn a_follower_read_sees_all_acknowledged_writes() {
    is_broken_by(Mutant::ReadBeforeApply, || {
        with_cluster(3, |cluster| async move {
            let core = leader(&cluster);
            let reader = cluster
                .core(follower(&cluster))
                .expect("the member is running");
            // A retransmission delays only its own stream, so a read index can overtake the entries that it refers to.
            cluster.net.set_frame_faults(FrameFaults {
                lost: 0.05,
                ..FrameFaults::default()
            });
            for number in 0..300 {
                let revision = put(&core, &format!("{number}")).await;
                let read = reader.read_barrier().await;
                if read.is_ok() && reader.stale_state().revision() < revision {
                    return false;
                }
            }
            true
        })
    });
}

#[test]
fn a_forwarded_put_takes_effect_once() {
    is_broken_by(Mutant::AppliedTwice, || {
        with_cluster(4, |cluster| async move {
            let core = cluster
                .core(follower(&cluster))
                .expect("the member is running");
            let revision = put(&core, "k").await;
            let barrier = core.read_barrier().await.expect("a read");
            let now = barrier.state().revision();
            now == revision
        })
    });
}

#[test]
fn a_crash_between_two_writes_of_the_state_store_loses_nothing() {
    is_broken_by(Mutant::AppliedApart, || {
        with_cluster(5, |cluster| async move {
            let victim = follower(&cluster);
            let core = leader(&cluster);
            for number in 0..20 {
                put(&core, &format!("{number}")).await;
            }
            let store = cluster.disks(victim).state;
            let node = {
                let mut members = cluster.members.lock();
                members
                    .get_mut(&victim)
                    .and_then(|member| member.node.take())
            };
            cluster.net.leave(victim);
            node.expect("the member is running").kill().await;
            // The last write did not reach the disk.
            store.crash(store.unsynced() - 1);
            cluster.start_member(victim).await;
            let victim = cluster.core(victim).expect("the member is running");
            while victim.read_barrier().await.is_err() {}
            all_keys(&victim) == all_keys(&core)
        })
    });
}

#[test]
fn a_snapshot_includes_the_leases() {
    is_broken_by(Mutant::SnapshotWithoutLeases, || {
        with_cluster(6, |cluster| async move {
            let behind = follower(&cluster);
            let core = leader(&cluster);
            grant(&core, 7).await;
            cluster.isolate(behind);
            for number in 0..700 {
                put(&core, &format!("{number}")).await;
            }
            cluster.heal();
            let behind = cluster.core(behind).expect("the member is running");
            while behind.read_barrier().await.is_err() {}
            assert!(cluster.net.snapshots() > 0, "no snapshot was sent");
            let state = behind.stale_state();
            state.lease(7).is_some()
        })
    });
}

#[test]
fn a_member_that_catches_up_by_snapshot_under_load_equals_the_leader() {
    is_broken_by(Mutant::TornSnapshot, || {
        with_cluster(14, |cluster| async move {
            let behind = follower(&cluster);
            let core = leader(&cluster);
            cluster.isolate(behind);
            for number in 0..700 {
                put(&core, &format!("{number}")).await;
            }
            // A new leader builds a new snapshot, and this leader has unflushed rows.
            let successor = behind % MEMBERS + 1;
            cluster.disks(successor).hang_flusher(true);
            put(&core, "unflushed").await;
            core.membership()
                .transfer_leader(successor)
                .await
                .expect("a new leader");
            cluster.heal();
            tokio::time::sleep(3 * ELECTION).await;
            cluster.disks(successor).hang_flusher(false);
            tokio::time::sleep(3 * ELECTION).await;
            assert!(cluster.net.snapshots() > 0, "no snapshot was sent");
            all_keys(&cluster.core(behind).expect("the member is running")) == all_keys(&core)
        })
    });
}

#[test]
fn a_lease_that_is_renewed_during_a_heavy_request_survives() {
    is_broken_by(Mutant::RenewalBehindApply, || {
        with_cluster(15, |cluster| async move {
            let (id, core) = (cluster.leader(), leader(&cluster));
            // More values than the cache holds, so that the flusher applies their deletion.
            for number in 0..32 {
                let value = vec![0; 1024].into();
                let put = pb::PutRequest {
                    value,
                    ..put_request(&format!("big/{number}"), 0)
                };
                core.propose(INTERNAL_CALLER, put).await.expect("a put");
            }
            grant_for(&core, 7, 3).await;
            tokio::time::sleep(ELECTION / 10).await;
            let node = |member: &Member| member.node.as_ref().map(|node| node.lessor().clone());
            let lessor = node(&cluster.members.lock()[&id]).expect("the member is running");
            let delete = pb::DeleteRangeRequest {
                key: "big/".into(),
                range_end: "big0".into(),
                prev_kv: true,
            };
            // Stall every member. A leader that stalls alone transfers leadership, and its
            // successor extends the lease.
            let hang_flushers = |hangs: bool| {
                for member in 1..=MEMBERS {
                    cluster.disks(member).hang_flusher(hangs);
                }
            };
            hang_flushers(true);
            let renew = async {
                for _ in 0..4 {
                    tokio::time::sleep(ELECTION).await;
                    core.leases().renew_local(&lessor, &[7], None).await;
                }
                assert_eq!(cluster.leader(), id, "the leader changed");
                hang_flushers(false);
            };
            let _ = tokio::join!(core.propose(INTERNAL_CALLER, delete), renew);
            tokio::time::sleep(ELECTION).await;
            core.stale_state().lease(7).is_some()
        })
    });
}

/// Whether a watch from a past revision receives exactly the events since then.
async fn watch_is_exact(cluster: Arc<Cluster>) -> bool {
    let core = leader(&cluster);
    let mut revisions = Vec::new();
    for number in 0..5 {
        revisions.push(put(&core, &format!("{number}")).await);
    }
    let spec = WatcherSpec {
        keys: Watched::new(Bytes::from_static(&[0]), Bytes::from_static(&[0])).expect("all keys"),
        start_revision: revisions[2],
        no_put: false,
        no_delete: false,
    };
    let watcher = core.hub().register(spec, revisions[4], &Mailbox::new());
    let mut cursor = Cursor::new(&watcher, false, -1);
    let source = Source {
        pins: &Arc::<ReadPins>::default(),
        ..core.watch_source()
    };
    match cursor.read(&watcher, source).await {
        Read::Events(batch) => batch.events.len() == 3,
        _ => false,
    }
}

#[test]
fn a_watch_from_a_past_revision_misses_no_event() {
    is_broken_by(Mutant::WatchGap, || with_cluster(7, watch_is_exact));
}

#[test]
fn a_watch_from_a_past_revision_duplicates_no_event() {
    is_broken_by(Mutant::WatchDuplicate, || with_cluster(7, watch_is_exact));
}

/// Enqueues `count` waiters for the lock `job`, with the leases 1, 2, and so on.
async fn enqueue_waiters(core: &Core, queues: &WaitQueues, count: i64) -> Vec<Waiter> {
    let mut waiters = Vec::new();
    for lease in 1..=count {
        grant(core, lease).await;
        let positions = vec![Position::exclusive(b"job", lease)];
        let waiter = queues.enter(INTERNAL_CALLER, positions, lease, None).await;
        waiters.push(waiter.expect("a waiter"));
    }
    waiters
}

#[test]
fn a_waiter_whose_lease_was_revoked_gets_an_error() {
    is_broken_by(Mutant::LockUnchecked, || {
        with_cluster(8, |cluster| async move {
            let core = leader(&cluster);
            let queues = cluster.wait_queues(cluster.leader());
            let waiters = enqueue_waiters(&core, &queues, 2).await;
            revoke(&core, 2).await;
            revoke(&core, 1).await;
            queues.wait(&waiters[1]).await == Err(WaitError::Expired)
        })
    });
}

#[test]
fn a_waiter_does_not_overtake_the_holder_when_its_predecessor_leaves() {
    is_broken_by(Mutant::LockOutOfOrder, || {
        with_cluster(9, |cluster| async move {
            let core = leader(&cluster);
            let queues = cluster.wait_queues(cluster.leader());
            let waiters = enqueue_waiters(&core, &queues, 3).await;
            let turn = queues.wait(&waiters[2]);
            let leaves = async {
                revoke(&core, 2).await;
                tokio::time::sleep(ELECTION).await;
            };
            let holds = KeyRange::directory(b"job");
            tokio::select! {
                biased;
                _ = turn => false,
                () = leaves => core.stale_state().first_created(&holds) == Some(waiters[0].key()),
            }
        })
    });
}

#[test]
fn a_cancelled_waiter_leaves_no_key_behind() {
    is_broken_by(Mutant::WaiterStays, || {
        with_cluster(10, |cluster| async move {
            let core = leader(&cluster);
            let mut waiters =
                enqueue_waiters(&core, &cluster.wait_queues(cluster.leader()), 2).await;
            let waiter = waiters.pop().expect("the second");
            let key = waiter.key().clone();
            drop(waiter);
            tokio::time::sleep(ELECTION).await;
            core.stale_state().create_revision(&key).is_none()
        })
    });
}

/// Publishes all members, and waits until the cluster has been stable long enough to accept membership changes.
async fn stabilize(cluster: &Cluster) {
    cluster.publish_all().await;
    tokio::time::sleep(6 * ELECTION).await;
}

fn new_member(id: u64) -> Kind {
    Kind::Add(pb::Member {
        id,
        peer_ur_ls: vec![format!("http://new{id}:2380")],
        ..pb::Member::default()
    })
}

#[test]
fn concurrent_member_additions_both_take_effect() {
    is_broken_by(Mutant::MembersOvertaken, || {
        with_cluster(11, |cluster| async move {
            let core = leader(&cluster);
            stabilize(&cluster).await;
            let add = async |id, after| {
                tokio::time::sleep(Duration::from_millis(after)).await;
                core.membership().change(new_member(id)).await
            };
            let (one, other) = tokio::join!(add(71, 0), add(72, 100));
            one.and(other).expect("both are added");
            let state = core.stale_state();
            [71, 72].iter().all(|id| state.members().contains_key(id))
        })
    });
}

#[test]
fn a_member_removed_while_partitioned_learns_of_its_removal() {
    is_broken_by(Mutant::RemovedVotes, || {
        with_cluster(12, |cluster| async move {
            stabilize(&cluster).await;
            let away = follower(&cluster);
            cluster.isolate(away);
            tokio::time::sleep(2 * ELECTION).await;
            let removed = leader(&cluster)
                .membership()
                .change(Kind::Remove(away))
                .await;
            removed.expect("the member is removed");
            cluster.heal();
            let mut removal = cluster
                .core(away)
                .expect("the member is running")
                .membership()
                .removed();
            let removal = removal.wait_for(|removal| *removal);
            tokio::time::timeout(10 * ELECTION, removal).await.is_ok()
        })
    });
}

#[test]
fn a_joining_member_does_not_bootstrap_its_own_cluster() {
    is_broken_by(Mutant::JoinerFounds, || {
        with_cluster(13, |cluster| async move {
            let options = NodeOptions {
                has_joined: true,
                ..options(&cluster.config, MEMBERS + 1, MEMBERS, 13)
            };
            let fatal = Arc::new(|why| panic!("fatal error: {why}"));
            let started = start(&options, &Disks::new(13), &cluster.net, fatal).await;
            let (node, _) = started.expect("the member starts");
            tokio::time::sleep(5 * ELECTION).await;
            !node.core().membership().is_leader()
        })
    });
}

#[test]
fn a_delayed_expiry_spares_a_new_lease_with_the_same_id() {
    let _serial = SERIAL.lock();
    with_cluster(1, |cluster| async move {
        let core = leader(&cluster);
        grant_for(&core, 7, 2).await;
        simulate(Some(Rc::new(|point| {
            Duration::from_secs(5 * u64::from(point == Point::LeaseExpire))
        })));
        tokio::time::sleep(Duration::from_secs(4)).await;
        revoke(&core, 7).await;
        grant(&core, 7).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        simulate(None);
        assert!(core.stale_state().lease(7).is_some());
    });
}

/// Checks that, with default flags, the one member on which `mutant` takes effect is taken out of service within 10 s.
fn is_detected(mutant: Mutant, on_leader: bool) {
    let _serial = SERIAL.lock();
    let _deactivate = DeactivateOnDrop;
    with_cluster(16, |cluster| async move {
        let _serving: Vec<_> = (1..=MEMBERS).map(|id| serve(&cluster, id)).collect();
        stabilize(&cluster).await;
        let core = leader(&cluster);
        let evicted = || -> Vec<u64> {
            let cores = cluster.cores().into_iter();
            let evicted = cores.filter(|(_, core)| *core.health().divergence().borrow());
            evicted.map(|(id, _)| id).collect()
        };
        assert!(evicted().is_empty(), "a false alarm");
        // The first member to apply a put after `plant` is the victim.
        let victim = if on_leader {
            activate(Some(mutant));
            let _ = core.propose(INTERNAL_CALLER, put_request("k", 0)).await;
            core.member_id()
        } else {
            let victim = follower(&cluster);
            cluster.isolate(victim);
            put(&core, "k").await;
            tokio::time::sleep(ELECTION / 2).await;
            activate(Some(mutant));
            cluster.heal();
            victim
        };
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(evicted(), [victim]);
    });
}

#[test]
#[ignore = "needs the mutants"]
fn a_follower_that_applies_an_entry_twice_is_evicted() {
    is_detected(Mutant::ApplyTwice, false);
}

#[test]
#[ignore = "needs the mutants"]
fn a_leader_that_applies_an_entry_twice_is_evicted() {
    is_detected(Mutant::ApplyTwice, true);
}

#[test]
#[ignore = "needs the mutants"]
fn a_follower_that_skips_an_entry_is_evicted() {
    is_detected(Mutant::SkipEntry, false);
}

#[test]
#[ignore = "needs the mutants"]
fn a_leader_that_skips_an_entry_is_evicted() {
    is_detected(Mutant::SkipEntry, true);
}
