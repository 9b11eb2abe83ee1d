//! Lists of releases, and the releases that acquisitions and renewals carry.

use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use baton_proto::v1::error::Reason;
use futures_util::future::join;
use tokio::time::sleep;

use super::{Session, lock, no_wait, reason, request, rivals};
use crate::sim_cluster::{ELECTION, all_keys, with_cluster};

fn carrying(release: pb::ReleaseHoldRequest, request: pb::AcquireRequest) -> pb::AcquireRequest {
    pb::AcquireRequest {
        releases: vec![release],
        ..request
    }
}

#[test]
fn a_list_of_releases_shares_one_entry() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        for id in 1..=3 {
            session.acquire(lock(id)).await.unwrap();
        }
        assert_eq!(session.entries(session.release(1..=3)).await, 1);
    });
}

#[test]
fn a_list_of_releases_reports_each_loss() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        session.holds(lock(1)).await;
        let waiter = session.acquire(lock(2)).await.unwrap();
        session.evict(waiter.key).await;
        let released = session.release([3, 2, 1, 2]).await;
        assert_eq!(released, [(1, false), (2, true), (3, false)]);
    });
}

#[test]
fn a_list_of_unused_ids_is_retired_without_tombstones() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        let before = all_keys(&session.core).len();
        session.release(1..=300).await;
        assert_eq!(all_keys(&session.core).len(), before);
        assert_eq!(session.outcome(lock(300)).await, Err(Reason::StaleHoldId));
    });
}

#[test]
fn an_invalid_list_is_refused() {
    with_cluster(1, async |cluster| {
        let mut session = Session::open(&cluster).await;
        let both = pb::ReleaseHoldRequest {
            id: 1,
            ..session.pending([2])
        };
        for list in [both, session.pending([0]), session.pending(1..=100_001)] {
            let refusal = session.client.release_hold(list).await.unwrap_err();
            assert_eq!(reason(&refusal), Reason::InvalidArgument);
        }
    });
}

#[test]
fn a_release_and_the_acquisition_that_carries_it_share_one_entry() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        session.holds(lock(1)).await;
        let next = session.holds(carrying(session.pending([1]), lock(2)));
        assert_eq!(session.entries(next).await, 1);
    });
}

#[test]
fn a_try_is_not_busy_because_of_a_hold_that_it_lists() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        for (holder, rival) in rivals() {
            let release = session.pending([holder.id]);
            session.holds(holder).await;
            session.holds(carrying(release, no_wait(rival))).await;
        }
    });
}

#[test]
fn a_lagging_member_releases_a_listed_hold_of_another_session_that_it_has_not_seen() {
    with_cluster(1, async |cluster| {
        let earlier = Session::open(&cluster).await;
        let session = earlier.another().await.on_follower(&cluster).await;
        cluster.isolate(session.core.member_id());
        earlier.holds(lock(1)).await;
        cluster.heal();
        let next = carrying(earlier.pending([1]), no_wait(lock(1)));
        session.holds(next).await;
    });
}

#[test]
fn a_release_that_has_ended_is_not_proposed_again() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        session.holds(lock(1)).await;
        session.release([1]).await;
        let next = session.holds(carrying(session.pending([1]), no_wait(lock(2))));
        assert_eq!(session.entries(next).await, 1);
    });
}

#[test]
fn a_release_in_flight_is_not_proposed_again() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        session.holds(lock(1)).await;
        let next = session.holds(carrying(session.pending([1]), no_wait(lock(2))));
        assert_eq!(session.entries(join(session.release([1]), next)).await, 2);
    });
}

#[test]
fn a_carried_release_frees_a_lost_hold_and_leaves_the_loss_to_the_release_call() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        let other = |id| request(id, What::Lock("b".into()));
        let both = pb::AcquireRequest {
            also: vec!["b".into()],
            ..lock(1)
        };
        let key_of_a = session.acquire(both).await.unwrap().key;
        session.evict(key_of_a).await;
        let next = carrying(session.pending([1]), no_wait(other(2)));
        session.holds(next).await;
        assert_eq!(session.release([1]).await, [(1, true)]);
    });
}

#[test]
fn a_carried_release_of_an_intact_hold_causes_no_report_of_a_loss() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        session.holds(lock(1)).await;
        session.holds(carrying(session.pending([1]), lock(2))).await;
        assert_eq!(session.release([1]).await, [(1, false)]);
    });
}

#[test]
fn a_listed_session_that_has_expired_is_ignored() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        let expired = pb::ReleaseHoldRequest {
            session: session.id ^ 1,
            ..session.pending([1])
        };
        let next = session.holds(carrying(expired, no_wait(lock(1))));
        assert_eq!(session.entries(next).await, 1);
    });
}

#[test]
fn a_renewal_ends_the_holds_that_it_lists() {
    with_cluster(1, async |cluster| {
        let mut session = Session::open(&cluster).await;
        session.holds(lock(1)).await;
        let renewal = pb::RenewSessionRequest {
            session: session.id,
            releases: vec![1],
            ..Default::default()
        };
        session.client.renew_session(renewal).await.unwrap();
        sleep(ELECTION).await;
        session.holds(no_wait(lock(2))).await;
    });
}

#[test]
fn a_follower_commits_a_carried_release_of_another_lock_in_the_same_entry() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await.on_follower(&cluster).await;
        session.holds(lock(1)).await;
        let other = request(2, What::Lock("b".into()));
        let next = session.holds(carrying(session.pending([1]), other));
        assert_eq!(session.entries(next).await, 1);
    });
}

#[test]
fn an_acquisition_confirms_its_releases_unless_a_hold_was_lost() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        let first = session.acquire(lock(1)).await.unwrap();
        assert!(!first.releases_ended);
        let second = session.acquire(carrying(session.pending([1]), lock(2)));
        let second = second.await.unwrap();
        assert!(second.releases_ended);
        session.evict(second.key).await;
        let third = session.acquire(carrying(session.pending([2]), lock(3)));
        assert!(!third.await.unwrap().releases_ended);
    });
}
