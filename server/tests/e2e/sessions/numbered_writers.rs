//! A session's second exclusive hold of a lock has a numbered key, which every other feature must treat as the lock's.

use baton_proto::v1 as pb;
use baton_proto::v1::error::Reason;
use baton_proto::v1::past_hold::End;
use baton_recipes_core::run_once;
use futures_util::future::join_all;
use tonic::Request;

use super::fixture::{Session, baton, force_release, lock, read_lock, reason, request};
use crate::jobs_next::raft_index;
use crate::support::requests::put;
use crate::support::{Fixture, until};

/// Makes the numbered hold 2 the holder of `a`, and returns its fencing token.
async fn hold_numbered(session: &Session) -> i64 {
    session.holds(lock(1, "a")).await;
    let second = session.waits(lock(2, "a")).await;
    assert!(second.key.starts_with(b"a/+writers/"), "{second:?}");
    session.release(1).await;
    second.fencing_token
}

#[tokio::test]
async fn a_write_guard_accepts_the_token_of_a_numbered_holder_only() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    let guard = pb::AddGuardRequest {
        prefix: "state/".into(),
        lock: "a".into(),
    };
    baton(client).add_guard(guard).await.expect("a guard");
    let holder = hold_numbered(&session).await;
    let waiter = session.waits(lock(3, "a")).await.fencing_token;
    let write = async |token: i64| {
        let mut request = Request::new(put("state/x"));
        request
            .metadata_mut()
            .insert("baton-fencing-token", token.into());
        client.kv().put(request).await
    };
    write(holder).await.expect("a guarded write");
    assert_eq!(reason(write(waiter).await), Reason::NotHeld);
}

#[tokio::test]
#[ignore = "slow"]
async fn the_history_records_a_numbered_holder_until_its_session_expires() {
    let fixture = Fixture::of(1).await;
    let baton = baton(fixture.client());
    baton
        .clone()
        .keep_history(pb::KeepHistoryRequest { count: 10 })
        .await
        .expect("a history");
    let session = Session::open_with(fixture.client(), None, 5000)
        .await
        .expect("a session");
    let token = hold_numbered(&session).await;
    until("the expiry in the history", async || {
        let request = pb::HistoryRequest {
            lock: "a".into(),
            ..Default::default()
        };
        let holds = baton
            .clone()
            .history(request)
            .await
            .expect("the history")
            .into_inner()
            .holds;
        holds
            .iter()
            .any(|it| (it.fencing_token, it.end()) == (token, End::Expired))
    })
    .await;
}

#[tokio::test]
async fn a_numbered_holder_is_listed_fenced_and_released_like_any_other() {
    let fixture = Fixture::of(1).await;
    let (mut baton, session) = (
        baton(fixture.client()),
        Session::open(fixture.client()).await,
    );
    let fencing_token = hold_numbered(&session).await;
    session.waits(read_lock(3, "a")).await;
    let of = Some(pb::line_request::Of::Lock("a".into()));
    let line = baton
        .line(pb::LineRequest { of })
        .await
        .expect("the queue")
        .into_inner();
    let places: Vec<_> = line.places.iter().map(|it| (it.holds, it.read)).collect();
    assert_eq!(places, [(true, false), (false, true)]);
    let of = Some(pb::check_fence_request::Of::Lock("a".into()));
    let fence = baton
        .check_fence(pb::CheckFenceRequest { of, fencing_token })
        .await;
    assert!(fence.expect("a response").into_inner().valid);
    force_release(fixture.client(), "a", fencing_token).await;
    session.holds(read_lock(3, "a")).await;
}

#[tokio::test]
async fn a_numbered_leader_can_proclaim_and_hand_over() {
    let fixture = Fixture::of(1).await;
    let (mut baton, session) = (
        baton(fixture.client()),
        Session::open(fixture.client()).await,
    );
    let campaign = |id| request(id, pb::acquire_request::What::Election("e".into()));
    session.holds(campaign(1)).await;
    let fencing_token = session.waits(campaign(2)).await.fencing_token;
    session.release(1).await;
    let of = Some(pb::proclaim_request::Of::Election("e".into()));
    baton
        .proclaim(pb::ProclaimRequest {
            of,
            fencing_token,
            value: "new".into(),
        })
        .await
        .expect("a value");
    let observe = pb::ObserveElectionRequest {
        election: "e".into(),
    };
    let mut leaders = baton
        .observe_election(observe)
        .await
        .expect("a stream")
        .into_inner();
    let leader = crate::support::next_message(&mut leaders)
        .await
        .leader
        .expect("a leader");
    assert_eq!(
        (leader.fencing_token, &leader.value[..]),
        (fencing_token, "new")
    );

    let mut successor =
        crate::support::hold::Call::of(fixture.client(), crate::support::hold::candidate("e", 1))
            .await;
    let to = successor.response().await.expect("a position").session;
    let to = Some(pb::hand_over_request::To::Session(to));
    baton
        .hand_over(pb::HandOverRequest {
            election: "e".into(),
            fencing_token,
            to,
        })
        .await
        .expect("a handover");
    successor.eventually_held().await;
    session
        .expect(pb::hold_status::State::Lost, campaign(2))
        .await;
}

#[tokio::test]
async fn the_lock_of_a_run_once_task_takes_numbered_waiters() {
    let fixture = Fixture::of(1).await;
    let (session, name) = (
        Session::open(fixture.client()).await,
        run_once::lock("task"),
    );
    session.holds(lock(1, &name)).await;
    session.waits(lock(2, &name)).await;
    session.release(1).await;
    session.holds(lock(2, &name)).await;
}

#[tokio::test]
async fn the_conflicts_of_a_burst_cost_later_waiters_no_commits() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    // The calls of the first burst race for etcd's key. The last burst has the numbers of the second, after a wraparound.
    for (first, commits_each) in [(1, 2), (65, 1), ((1 << 32) + 65, 3)] {
        let before = raft_index(&fixture).await;
        let calls = (first..first + 64).map(|id| session.acquire(lock(id, "a")));
        assert!(join_all(calls).await.iter().all(Result::is_ok));
        let commits = raft_index(&fixture).await - before;
        // The member also commits entries of its own.
        assert!(commits < 64 * commits_each + 8, "{first}: {commits}");
    }
}
