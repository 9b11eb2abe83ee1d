//! By default, a closed connection does not end a hold before the time that the holder was promised.

use std::time::Duration;

use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::{HoldRequest, ReleaseRequest, SetLimitRequest, release_request};
use baton_test_cluster::client::Client;
use tokio::time::Instant;

use crate::hold_permissions::every_kind;
use crate::support::hold::{
    Call, candidate, group_member, in_session, lock, push, resuming, semaphore, with_ttl,
};
use crate::support::{Fixture, requests, revoke, until_queue_len};

/// A TTL that does not run out during a test.
const HOUR_MS: u32 = 3_600_000;

/// Returns `request` with the default of `keep_on_disconnect`.
fn kept(request: HoldRequest, ttl_ms: u32) -> HoldRequest {
    HoldRequest {
        keep_on_disconnect: None,
        ttl_ms,
        ..request
    }
}

/// Disconnects `calls`, and waits until the member has cleaned up after a later call, and therefore after these too.
async fn disconnect(client: &Client, calls: impl IntoIterator<Item = Call>) {
    let mut holder = Call::of(client, lock("probe")).await;
    let held = holder.held().await;
    let mut waiter = Call::of(client, lock("probe")).await;
    waiter.response().await.expect("a waiting event");
    calls.into_iter().for_each(drop);
    drop(waiter);
    until_queue_len(client, "probe", 1).await;
    release(client, "probe", held.fencing_token).await;
}

async fn release(client: &Client, name: &str, fencing_token: i64) {
    let request = ReleaseRequest {
        of: Some(release_request::Of::Lock(name.into())),
        fencing_token,
        forced: false,
    };
    let released = BatonClient::new(client.channel()).release(request).await;
    assert!(released.expect("a response").into_inner().released);
}

async fn exists(client: &Client, key: bytes::Bytes) -> bool {
    let found = client.kv().range(requests::get(key)).await;
    found.expect("a range").into_inner().count > 0
}

#[tokio::test]
async fn every_kind_of_hold_survives_a_disconnect() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    push(client, "q").await;
    let (mut keys, mut calls) = (Vec::new(), Vec::new());
    for request in every_kind("") {
        let mut call = Call::of(client, kept(request, HOUR_MS)).await;
        keys.push(call.held().await.key);
        calls.push(call);
    }
    disconnect(client, calls).await;
    for key in keys {
        assert!(exists(client, key.clone()).await, "{key:?}");
    }
}

#[tokio::test]
async fn a_disconnect_removes_a_waiter_but_not_the_holder() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let request = kept(lock("job"), HOUR_MS);
    let mut holder = Call::of(client, request.clone()).await;
    let held = holder.held().await;
    let mut waiter = Call::of(client, request).await;
    waiter.next().await.unwrap();
    disconnect(client, [holder, waiter]).await;
    until_queue_len(client, "job", 1).await;
    assert!(exists(client, held.key).await);
}

#[tokio::test]
async fn a_resumed_waiter_leaves_the_wait_queue_when_it_disconnects() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let _holder = Call::holding(client, lock("job")).await;
    let request = kept(lock("job"), HOUR_MS);
    let mut first = Call::of(client, request.clone()).await;
    let waiting = first.response().await.expect("a waiting event");
    let resume = resuming(request, waiting.session, waiting.fencing_token);
    let mut second = Call::of(client, resume).await;
    second.response().await.expect("a waiting event");
    drop((first, second));
    until_queue_len(client, "job", 1).await;
}

#[tokio::test]
async fn permits_that_are_resumed_above_a_lowered_limit_survive_a_disconnect() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let request = HoldRequest {
        limit: 2,
        ..semaphore("s")
    };
    let _other = Call::holding(client, request.clone()).await;
    let mut first = Call::of(client, with_ttl(request.clone(), HOUR_MS)).await;
    let (session, held) = first.held_with_session().await;
    let lower = SetLimitRequest {
        semaphore: "s".into(),
        limit: 1,
    };
    let lowered = BatonClient::new(client.channel()).set_limit(lower).await;
    lowered.expect("a lower limit");
    let resume = resuming(kept(request, 0), session, held.fencing_token);
    let mut second = Call::of(client, resume).await;
    second.response().await.expect("an event");
    disconnect(client, [first, second]).await;
    assert!(exists(client, held.key).await);
}

#[tokio::test]
async fn revoking_the_session_releases_every_kind_of_hold_after_a_disconnect() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    push(client, "q").await;
    for request in every_kind("") {
        let mut call = Call::of(client, kept(request, HOUR_MS)).await;
        let (session, held) = call.held_with_session().await;
        drop(call);
        revoke(client, session).await;
        assert!(!exists(client, held.key.clone()).await, "{held:?}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_kept_hold_ends_after_the_promised_time_even_if_its_session_lives_on() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let mut other = Call::of(client, kept(lock("other"), 4000)).await;
    let (session, _) = other.held_with_session().await;
    let joined = in_session(kept(lock("job"), 0), session);
    let sent = Instant::now();
    let mut holder = Call::of(client, joined).await;
    let response = holder.response().await.unwrap();
    assert!(matches!(response.event, Some(Event::Held(_))));
    drop(holder);
    until_queue_len(client, "job", 0).await;
    assert!(sent.elapsed() >= Duration::from_millis(response.safe_until_ms));
}

#[tokio::test]
async fn an_explicit_release_after_a_disconnect_frees_all_locks_of_the_hold() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let both = HoldRequest {
        also: vec!["b".into()],
        ..kept(lock("a"), HOUR_MS)
    };
    let mut holder = Call::of(client, both).await;
    let held = holder.held().await;
    disconnect(client, [holder]).await;
    release(client, "a", held.fencing_token).await;
    until_queue_len(client, "b", 0).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_hold_resumed_at_another_member_outlives_the_retention_of_the_first() {
    outlives_the_first_call(lock("job")).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_leader_with_a_priority_resumed_at_another_member_stays_the_leader() {
    outlives_the_first_call(candidate("main", 1)).await;
}

async fn outlives_the_first_call(request: HoldRequest) {
    let fixture = Fixture::of(3).await;
    let (here, there) = (&fixture.clients[0], &fixture.clients[1]);
    let mut first = Call::of(here, kept(request.clone(), 5000)).await;
    let (session, held) = first.held_with_session().await;
    drop(first);
    let resume = resuming(kept(request, 0), session, held.fencing_token);
    let mut second = Call::of(there, resume).await;
    assert_eq!(second.held().await, held);
    // The lease is renewed three times per TTL.
    for _ in 0..4 {
        assert_eq!(second.next().await.unwrap().unwrap().event, None);
    }
    assert!(exists(there, held.key).await);
}

#[tokio::test]
async fn a_resumed_group_member_is_not_removed_by_the_call_that_it_replaces() {
    let fixture = Fixture::of(3).await;
    let (here, there) = (&fixture.clients[0], &fixture.clients[1]);
    let member = with_ttl(group_member("group", "m"), HOUR_MS);
    // The first member has not noticed that the client is gone.
    let mut first = Call::of(here, member.clone()).await;
    let (session, held) = first.held_with_session().await;
    let mut second = Call::of(there, HoldRequest { session, ..member }).await;
    second.held().await;
    first.lost().await;
    disconnect(here, []).await;
    assert!(exists(there, held.key).await);
}

#[tokio::test]
async fn the_time_limit_ends_a_kept_hold() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let limited = HoldRequest {
        time_limit_ms: 1000,
        ..kept(lock("job"), HOUR_MS)
    };
    let mut holder = Call::of(client, limited).await;
    holder.next().await.unwrap();
    drop(holder);
    until_queue_len(client, "job", 0).await;
}
