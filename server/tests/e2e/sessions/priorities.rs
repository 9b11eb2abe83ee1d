//! Candidates with a priority, and handover, in client-renewed sessions.

use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use baton_proto::v1::error::Reason;
use baton_proto::v1::hold_status::State;
use baton_proto::v1::lost::Code;
use baton_recipes_core::wait_queue::{election, keys};
use baton_test_cluster::client::Client;

use super::fixture::{
    LONG_TTL_MS, Session, baton, force_release, inside, lock, no_wait, reason, request,
};
use super::permissions::grant_sessions;
use super::{ask_to_release, keys_of};
use crate::support::auth::AuthServer;
use crate::support::requests::get;
use crate::support::{Fixture, queued_leases};

fn candidate(id: u64, priority: u32) -> pb::AcquireRequest {
    pb::AcquireRequest {
        priority: Some(priority),
        ..request(id, What::Election("e".into()))
    }
}

/// Returns a leader and a candidate, each with hold 1 and its status.
async fn leader_and_candidate(client: &Client) -> [(Session, pb::HoldStatus); 2] {
    let (leader, next) = (Session::open(client).await, Session::open(client).await);
    let held = leader.holds(candidate(1, 5)).await;
    let waiting = next.waits(candidate(1, 5)).await;
    [(leader, held), (next, waiting)]
}

/// Returns the successor's fencing token if the handover succeeded.
async fn hand_over(client: &Client, fencing_token: i64, to: &Session) -> Option<i64> {
    let request = pb::HandOverRequest {
        election: "e".into(),
        fencing_token,
        to: Some(pb::hand_over_request::To::Session(to.id)),
    };
    let response = baton(client).hand_over(request).await.ok()?;
    Some(response.into_inner().fencing_token)
}

/// Hands over with a plain transaction, as the Rust library does.
async fn hand_over_by_txn(client: &Client, from: &pb::HoldStatus, to: &pb::HoldStatus) -> i64 {
    let found = client.kv().range(get(to.key.clone())).await;
    let successor = &found.expect("a range").into_inner().kvs[0];
    let txn = election::hand_over("e", &from.key, from.fencing_token, successor);
    let handed = client.kv().txn(txn).await.expect("a response").into_inner();
    assert!(handed.succeeded);
    handed.header.expect("a header").revision
}

#[tokio::test]
async fn the_best_candidate_is_promoted_and_every_member_reports_its_term() {
    let fixture = Fixture::of(3).await;
    let client = fixture.client();
    let [(leader, _), (worse, _)] = leader_and_candidate(client).await;
    let best = Session::open(client).await;
    let waiting = best.waits(candidate(1, 0)).await;
    let _worse = worse.watch().await;
    leader.release(1).await;
    let held = best.at(&fixture.clients[1]).watch().await.granted(1).await;
    assert_eq!(held.key, keys::waiter(b"e", best.id));
    assert!(held.fencing_token > waiting.fencing_token);
    for client in &fixture.clients {
        assert_eq!(best.at(client).holds(candidate(1, 0)).await, held);
    }
    assert_eq!(queued_leases(client, "e").await, [best.id]);
}

#[tokio::test]
async fn a_try_wins_only_a_free_election() {
    let fixture = Fixture::of(1).await;
    let [(leader, _), _] = leader_and_candidate(fixture.client()).await;
    let busy = leader.acquire(no_wait(candidate(2, 0))).await;
    assert_eq!(reason(busy), Reason::Busy);
    leader.release(1).await;
    let outranked = leader.acquire(no_wait(candidate(3, 5))).await;
    assert_eq!(reason(outranked), Reason::Busy);
    leader.holds(no_wait(candidate(4, 4))).await;
}

#[tokio::test]
async fn a_handover_without_a_stream_is_reported_later() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let [(first, held), (second, waiting)] = leader_and_candidate(client).await;
    let token = hand_over_by_txn(client, &held, &waiting).await;
    assert_eq!(first.watch().await.lost(1).await, Code::Released);
    assert_eq!(second.watch().await.granted(1).await.fencing_token, token);

    first.waits(candidate(2, 5)).await;
    let token = hand_over(client, token, &first).await;
    let held = first.holds(candidate(2, 5)).await;
    assert_eq!(Some(held.fencing_token), token);
    second.expect(State::Lost, candidate(1, 5)).await;
}

#[tokio::test]
async fn a_release_removes_a_leader_key_that_the_session_has_not_seen() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let [(_, held), (next, waiting)] = leader_and_candidate(client).await;
    hand_over_by_txn(client, &held, &waiting).await;
    next.release(1).await;
    assert!(queued_leases(client, "e").await.is_empty());
}

#[tokio::test]
async fn a_forced_release_of_a_candidate_removes_the_leader_key_that_it_was_just_handed() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let [(_, held), (next, waiting)] = leader_and_candidate(client).await;
    hand_over_by_txn(client, &held, &waiting).await;
    force_release(client, "e", waiting.fencing_token).await;
    next.expect(State::Lost, candidate(1, 5)).await;
    assert!(queued_leases(client, "e").await.is_empty());
}

#[tokio::test]
async fn a_release_that_races_a_promotion_or_a_handover_leaves_no_key() {
    let fixture = Fixture::of(3).await;
    let client = fixture.client();
    let (leader, next) = (Session::open(client).await, Session::open(client).await);
    let _watch = next.at(&fixture.clients[1]).watch().await;
    let elsewhere = next.at(&fixture.clients[2]);
    for id in 1..=40 {
        let token = leader.holds(candidate(id, 5)).await.fencing_token;
        next.waits(candidate(id, 5)).await;
        let resign = async {
            if id % 2 == 0 {
                hand_over(client, token, &next).await;
            }
            leader.try_release(id).await.expect("a release");
        };
        tokio::join!(resign, elsewhere.release(id));
        assert!(queued_leases(client, "e").await.is_empty());
        assert_eq!(keys_of(client, &next).await, 1, "only `ended` remains");
    }
}

#[tokio::test]
async fn a_deposed_leader_is_not_confused_with_a_later_lock_of_its_session() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let [(_, held), (next, waiting)] = leader_and_candidate(client).await;
    let token = hand_over_by_txn(client, &held, &waiting).await;
    force_release(client, "e", token).await;
    let locked = next.holds(lock(2, "e")).await;
    assert_eq!(locked.key, keys::waiter(b"e", next.id));
    next.expect(State::Lost, candidate(1, 5)).await;
    let lost = next.try_release(1).await.expect("a release");
    assert_eq!(lost, Some(Code::Released));
    assert_eq!(next.holds(lock(2, "e")).await, locked);
}

#[tokio::test]
async fn a_candidate_waits_for_the_lock_of_its_own_session() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    let mut watch = session.watch().await;
    let locked = session.holds(lock(1, "e")).await;
    session.waits(candidate(2, 5)).await;
    session.release(1).await;
    assert!(watch.granted(2).await.fencing_token > locked.fencing_token);
}

#[tokio::test]
async fn a_second_candidate_with_the_same_priority_conflicts_until_the_first_is_released() {
    let fixture = Fixture::of(1).await;
    let [_, (next, _)] = leader_and_candidate(fixture.client()).await;
    let refused = next.acquire(candidate(2, 5)).await;
    assert_eq!(reason(refused), Reason::Conflict);
    tokio::join!(next.waits(candidate(2, 5)), next.release(1));
}

#[tokio::test]
async fn a_promoted_leader_receives_release_requests() {
    let fixture = Fixture::of(1).await;
    let [(leader, _), (next, _)] = leader_and_candidate(fixture.client()).await;
    let mut watch = next.watch().await;
    leader.release(1).await;
    watch.granted(1).await;
    ask_to_release(fixture.client(), "e", "upgrade").await;
    watch.until(1, |it| it.release_requested.is_some()).await;
}

#[tokio::test]
async fn a_deadlock_through_a_promoted_leader_is_detected() {
    let fixture = Fixture::of(1).await;
    let [(other, _), (next, _)] = leader_and_candidate(fixture.client()).await;
    other.release(1).await;
    next.watch().await.granted(1).await;
    other.holds(lock(2, "a")).await;
    next.waits(inside(1, lock(2, "a"))).await;
    let refused = other.acquire(inside(2, candidate(3, 5))).await;
    assert_eq!(reason(refused), Reason::Deadlock);
}

#[tokio::test]
async fn a_narrow_role_is_promoted_and_resigns() {
    let server = AuthServer::start(&[]).await;
    grant_sessions(&server, "both", &[&keys::candidates("k/e")]).await;
    let session = Session::open_with(&server.client, Some(&server.user), LONG_TTL_MS);
    let session = session.await.expect("a session");
    let campaign = |id| pb::AcquireRequest {
        what: Some(What::Election("k/e".into())),
        ..candidate(id, 5)
    };
    session.holds(campaign(1)).await;
    session.waits(campaign(2)).await;
    session.release(1).await;
    session.watch().await.granted(2).await;
    session.release(2).await;
    session.holds(no_wait(campaign(3))).await;
}

#[tokio::test]
async fn the_candidates_of_the_leaders_session_are_listed() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let [(leader, _), (next, _)] = leader_and_candidate(client).await;
    let older = next.waits(candidate(2, 6)).await;
    leader.release(1).await;
    next.watch().await.granted(1).await;
    let newer = next.waits(candidate(3, 7)).await;
    let of = Some(pb::line_request::Of::Election("e".into()));
    let line = baton(client).line(pb::LineRequest { of }).await;
    let candidates = line.expect("a response").into_inner().candidates;
    let tokens = Vec::from_iter(candidates.iter().map(|it| it.fencing_token));
    assert_eq!(tokens, [older.fencing_token, newer.fencing_token]);
}

#[tokio::test]
async fn a_leader_hands_over_to_its_own_session_past_a_better_candidate() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let [(own, held), (better, _)] = leader_and_candidate(client).await;
    own.waits(candidate(2, 9)).await;
    let (mut watch, _promotes) = (own.watch().await, better.watch().await);
    let token = hand_over(client, held.fencing_token, &own).await;
    assert_eq!(Some(watch.granted(2).await.fencing_token), token);
    assert!(token > Some(held.fencing_token));
    assert_eq!(watch.lost(1).await, Code::Released);
    own.try_release(1).await.expect("a release");
    assert_eq!(queued_leases(client, "e").await, [own.id]);
}
