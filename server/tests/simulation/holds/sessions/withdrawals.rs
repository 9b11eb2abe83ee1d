//! `no_wait` on new and on waiting holds.

use std::pin::pin;

use baton_proto::v1 as pb;
use baton_proto::v1::error::Reason;
use baton_proto::v1::hold_status::State;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::{Session, lock, no_wait, permits, rivals};
use crate::sim_cluster::{ELECTION, all_keys, with_cluster};

#[test]
fn a_waiter_of_any_kind_is_withdrawn() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        for (holder, rival) in rivals() {
            session.holds(holder).await;
            let before = all_keys(&session.core).len();
            session.waits(rival.clone()).await;
            let withdrawal = no_wait(rival);
            assert_eq!(session.outcome(withdrawal.clone()).await, Err(Reason::Busy));
            assert_eq!(all_keys(&session.core).len(), before);
            assert_eq!(session.outcome(withdrawal).await, Err(Reason::StaleHoldId));
        }
    });
}

#[test]
fn a_member_that_has_missed_the_grant_does_not_withdraw_the_hold() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        session.holds(lock(1)).await;
        session.waits(lock(2)).await;
        let lagging = session.on_follower(&cluster).await;
        cluster.isolate(lagging.core.member_id());
        session.release([1]).await;
        cluster.heal();
        lagging.holds(no_wait(lock(2))).await;
    });
}

#[test]
fn a_delayed_withdrawal_spares_a_hold_that_another_attempt_has_reported() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        session.holds(lock(1)).await;
        session.waits(lock(2)).await;
        let slow = session.on_follower(&cluster).await;
        let (leader, follower) = (cluster.leader(), slow.core.member_id());

        // The attempt finds the record, and is not polled again until its link is cut.
        let mut delayed = pin!(slow.outcome(no_wait(lock(2))));
        cluster.net.set_delay((ELECTION / 200, ELECTION / 200));
        let before = session.core.applied_index();
        let applied_on_leader = async {
            while session.core.applied_index() == before {
                sleep(ELECTION / 1000).await;
            }
        };
        tokio::select! {
            biased;
            () = applied_on_leader => {}
            outcome = &mut delayed => panic!("{outcome:?} before any commit"),
        }
        slow.core.read_barrier().await.unwrap();
        cluster.net.cut(|from, to| from == follower && to == leader);
        // It sees the hold waiting, and proposes the withdrawal.
        timeout(ELECTION / 10, &mut delayed).await.unwrap_err();

        session.release([1]).await;
        session.holds(no_wait(lock(2))).await;
        cluster.heal();
        assert_eq!(delayed.await, Ok(State::Held));
        session.holds(lock(2)).await;
    });
}

#[test]
fn a_lower_limit_does_not_let_a_retry_withdraw_reported_permits() {
    with_cluster(1, async |cluster| {
        let mut session = Session::open(&cluster).await;
        session.holds(permits(1, 1)).await;
        session.holds(permits(2, 1)).await;
        session.holds(no_wait(permits(2, 1))).await;
        let lower = pb::SetLimitRequest {
            semaphore: "s".into(),
            limit: 1,
        };
        session.client.set_limit(lower).await.unwrap();
        session.holds(no_wait(permits(2, 1))).await;
    });
}

#[test]
fn tries_that_race_for_permits_never_wait() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        let tries = (1..=5).map(|id| session.outcome(no_wait(permits(id, 1))));
        let outcomes = join_all(tries).await;
        let count = |outcome| outcomes.iter().filter(|it| **it == outcome).count();
        assert_eq!((count(Ok(State::Held)), count(Err(Reason::Busy))), (2, 3));
    });
}

#[test]
fn an_uncontended_try_takes_one_entry() {
    with_cluster(1, async |cluster| {
        let session = Session::open(&cluster).await;
        for request in [lock(1), permits(2, 1), permits(3, 1)] {
            assert_eq!(session.entries(session.holds(no_wait(request))).await, 1);
        }
    });
}
