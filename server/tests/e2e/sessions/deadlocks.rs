//! Deadlock detection, in which each hold of a session is an actor of its own.

use baton_proto::v1 as pb;
use baton_proto::v1::error::Reason;
use baton_test_cluster::client::Client;

use super::fixture::{
    LABEL, Session, baton, force_release, inside, instance, lock, permits, read_lock, reason,
};
use crate::support::hold::{self, Call};
use crate::support::{self, Fixture, acquire, grant, until_queue_len};

pub async fn why(client: &Client, name: &str) -> pb::WhyResponse {
    let of = Some(pb::why_request::Of::Lock(name.into()));
    let response = baton(client).why(pb::WhyRequest { of }).await;
    response.expect("a response").into_inner()
}

/// Returns each edge as the waiting session, the resource and the blocking session.
fn edges(waits: &[pb::Wait]) -> Vec<(i64, &str, i64)> {
    waits
        .iter()
        .map(|it| (it.session, &it.name[..], it.behind))
        .collect()
}

/// Returns the message of an acquisition that must be refused as a deadlock.
async fn deadlock(session: &Session, request: pb::AcquireRequest) -> String {
    let refused = session.acquire(request).await;
    let message = refused.as_ref().err().map(|it| it.message().to_owned());
    assert_eq!(reason(refused), Reason::Deadlock);
    message.unwrap_or_default()
}

/// Lets two threads of each of two sessions hold and wait crosswise, in a cycle of sessions that is not a cycle of holds.
async fn cross_without_deadlock(first: &Session, second: &Session, [a, b]: [&str; 2]) {
    for (session, held) in [(first, a), (second, b)] {
        session.holds(lock(1, held)).await;
        session.holds(lock(2, &format!("{held}-outer"))).await;
    }
    first.waits(inside(2, lock(3, b))).await;
    second.waits(inside(2, lock(3, a))).await;
    first.waits(inside(2, lock(4, a))).await;
}

#[tokio::test]
async fn independent_holds_of_a_session_are_not_a_deadlock() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    cross_without_deadlock(
        &Session::open(client).await,
        &Session::open(client).await,
        ["a", "b"],
    )
    .await;
    assert_eq!(why(client, "a").await.deadlock, []);
}

#[tokio::test]
async fn why_shows_each_lock_that_the_holders_session_waits_for_once() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (first, second) = (Session::open(client).await, Session::open(client).await);
    let lease = grant(client, 600).await;
    acquire(client, "c", lease).await;
    first.holds(lock(1, "a")).await;
    second.holds(lock(1, "b")).await;
    first.waits(lock(2, "b")).await;
    first.waits(lock(3, "b")).await;
    second.waits(read_lock(2, "c")).await;
    assert_eq!(
        edges(&why(client, "a").await.waits),
        [(first.id, "b", second.id), (second.id, "c", lease)]
    );
}

#[tokio::test]
async fn other_clients_are_not_refused_because_of_a_sessions_independent_holds() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    let (first, second) = (grant(client, 600).await, grant(client, 600).await);
    acquire(client, "x", first).await;
    acquire(client, "y", second).await;
    session.holds(lock(1, "a")).await;
    session.waits(lock(2, "x")).await;
    session.waits(lock(3, "y")).await;
    let by_lock = support::lock(client, "a", first);
    until_queue_len(client, "a", 2).await;
    let mut by_hold = Call::of(
        client,
        pb::HoldRequest {
            session: second,
            ..hold::lock("a")
        },
    )
    .await;
    by_hold.response().await.expect("a position");
    session.release(1).await;
    let key = by_lock.response().await.expect("the lock").into_inner().key;
    support::unlock(client, &key).await;
    by_hold.eventually_held().await;
}

#[tokio::test]
async fn nesting_a_lock_in_itself_is_a_deadlock_that_names_both_holds() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    let outer = session.holds(lock(1, "a")).await.fencing_token;
    let message = deadlock(&session, inside(1, lock(2, "a"))).await;
    let (id, inner) = (session.id, outer + 1);
    let cycle = format!(
        "session {id:x} ({LABEL}, token {inner}) waits for \"a\" behind session {id:x} (token {outer})"
    );
    assert!(message.ends_with(&cycle), "{message}");
}

#[tokio::test]
async fn a_deadlock_is_found_through_every_kind_of_enclosing_hold() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    session.holds(read_lock(1, "a")).await;
    session.holds(inside(1, instance(2))).await;
    session.holds(inside(2, permits(3, 1))).await;
    let both = pb::AcquireRequest {
        also: vec!["c".into()],
        ..lock(4, "b")
    };
    session.holds(inside(3, both)).await;
    for (id, name) in [(5, "a"), (6, "c")] {
        deadlock(&session, inside(4, lock(id, name))).await;
        session.release(id).await;
    }
}

#[tokio::test]
async fn a_nested_reader_deadlocks_only_behind_a_writer() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    session.holds(read_lock(1, "a")).await;
    session.holds(inside(1, read_lock(2, "a"))).await;
    session.waits(lock(3, "a")).await;
    deadlock(&session, inside(1, read_lock(4, "a"))).await;
}

#[tokio::test]
async fn nested_permits_deadlock_only_if_no_other_hold_can_free_enough() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    session.holds(permits(1, 1)).await;
    session.holds(permits(2, 2)).await;
    session.waits(inside(1, permits(3, 2))).await;
    session.release(3).await;
    deadlock(&session, inside(1, permits(4, 3))).await;
}

#[tokio::test]
async fn a_parent_that_was_released_or_lost_blocks_no_one() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    session.holds(lock(1, "a")).await;
    let lost = session.holds(lock(2, "b")).await;
    session.holds(inside(1, lock(3, "c"))).await;
    session.release(1).await;
    force_release(client, "b", lost.fencing_token).await;
    // The new holders have the keys that the parents had.
    session.holds(lock(4, "a")).await;
    session.holds(lock(5, "b")).await;
    session.waits(inside(3, lock(6, "a"))).await;
    session.waits(inside(2, lock(7, "b"))).await;
}

#[tokio::test]
async fn why_reports_a_cycle_across_sessions_by_their_leases() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (first, second) = (Session::open(client).await, Session::open(client).await);
    first.holds(lock(1, "a")).await;
    second.holds(lock(1, "b")).await;
    first.waits(inside(1, lock(2, "b"))).await;
    for name in ["a", "b"] {
        assert_eq!(why(client, name).await.deadlock, []);
    }
    assert_eq!(
        edges(&why(client, "a").await.waits),
        [(first.id, "b", second.id)]
    );
    deadlock(&second, inside(1, lock(2, "a"))).await;
    let cycle = [(second.id, "a", first.id), (first.id, "b", second.id)];
    assert_eq!(edges(&why(client, "b").await.deadlock), cycle);
    second.release(2).await;
    assert_eq!(why(client, "b").await.deadlock, []);
}

#[tokio::test]
async fn why_shows_who_waits_for_the_parent_of_a_waiter() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (first, second) = (Session::open(client).await, Session::open(client).await);
    acquire(client, "inner", grant(client, 600).await).await;
    first.holds(lock(1, "outer")).await;
    first.waits(inside(1, lock(2, "inner"))).await;
    second.waits(lock(1, "outer")).await;
    assert_eq!(
        edges(&why(client, "inner").await.waits),
        [(second.id, "outer", first.id)]
    );
}

#[tokio::test]
async fn a_cycle_through_a_plain_lease_is_found_only_by_that_lease() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    let lease = grant(client, 600).await;
    acquire(client, "b", lease).await;
    session.holds(lock(1, "a")).await;
    session.waits(inside(1, lock(2, "b"))).await;
    let refused = support::lock(client, "a", lease)
        .response()
        .await
        .expect_err("a deadlock");
    assert!(refused.message().contains("wait for itself"), "{refused}");
    until_queue_len(client, "a", 1).await;
    let mut by_hold = Call::of(
        client,
        pb::HoldRequest {
            session: lease,
            ..hold::lock("a")
        },
    )
    .await;
    assert_eq!(reason(by_hold.response().await), Reason::Deadlock);
    until_queue_len(client, "a", 1).await;

    session.release(2).await;
    let _waiting = support::lock(client, "a", lease);
    until_queue_len(client, "a", 2).await;
    session.waits(inside(1, lock(3, "b"))).await;
}
