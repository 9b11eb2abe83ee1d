//! etcd's lock service, `v3lockpb.Lock`.

use std::collections::BTreeSet;
use std::time::Duration;

use baton_proto::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest as TimeToLive};
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{WhyRequest, why_request};
use baton_proto::v3lockpb as pb;
use baton_test_cluster::client::Client;
use bytes::Bytes;
use tonic::{Code, Request};

use crate::support::{
    Call, Fixture, acquire, assert_fails, campaign, code_and_message, grant, lock, read_queue,
    requests, token, unlock, until_logged, until_overwritten, until_queue_is, until_queue_len,
};

/// Enqueues `count` calls for the lock `job` in order. Returns their leases and the calls.
async fn enqueue(client: &Client, count: usize) -> (Vec<i64>, Vec<Call<pb::LockResponse>>) {
    let (mut leases, mut calls) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let lease = grant(client, 600).await;
        leases.push(lease);
        calls.push(lock(client, "job", lease));
        until_queue_is(client, "job", &leases).await;
    }
    (leases, calls)
}

#[tokio::test]
async fn a_waiter_is_granted_at_the_revision_of_the_release() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (_, calls) = enqueue(client, 3).await;
    let mut released_at = None;
    for call in calls {
        let granted = call.response().await.unwrap().into_inner();
        if let Some(released_at) = released_at {
            assert_eq!(granted.header.unwrap().revision, released_at);
        }
        released_at = Some(unlock(client, &granted.key).await);
    }
}

/// Xline compares against the transaction's revision instead, and so waits for its own key.
#[tokio::test]
async fn locking_again_by_the_same_lease_returns_at_once_with_the_same_token() {
    let fixture = Fixture::of(1).await;
    let lease = grant(fixture.client(), 600).await;
    let first = acquire(fixture.client(), "job", lease).await;
    fixture.client().put("k", "v").await.unwrap();
    let again = acquire(fixture.client(), "job", lease).await;
    assert_eq!(token(&first), token(&again));
    assert_eq!(first.into_inner().key, again.into_inner().key);
    until_queue_is(fixture.client(), "job", &[lease]).await;
}

#[tokio::test]
async fn a_cancelled_waiter_leaves_no_key_and_its_successor_keeps_waiting() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (leases, mut calls) = enqueue(client, 3).await;
    let last = calls.pop().unwrap();
    calls.pop().unwrap().abort().await;
    until_queue_is(client, "job", &[leases[0], leases[2]]).await;
    assert!(!last.is_finished(), "the lock has two holders");
    let holder = calls.pop().unwrap().response().await.unwrap();
    unlock(client, &holder.into_inner().key).await;
    last.response().await.unwrap();
    until_queue_is(client, "job", &[leases[2]]).await;
}

#[tokio::test]
async fn errors_match_etcd() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let result = lock(client, "job", 4711).response().await;
    let message = "etcdserver: requested lease not found";
    assert_fails(result, Code::Unknown, message);
    let nothing = pb::UnlockRequest::default();
    let result = client.lock().unlock(nothing).await;
    assert_fails(result, Code::Unknown, "etcdserver: key is not provided");
    let missing = pb::UnlockRequest {
        key: Bytes::from_static(b"job/1"),
    };
    client.lock().unlock(missing).await.expect("nothing to do");
}

#[tokio::test]
async fn an_unlock_with_a_stale_token_does_not_release_a_newer_hold() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let lease = grant(client, 600).await;
    let first = acquire(client, "job", lease).await;
    let first_token = token(&first);
    let key = first.into_inner().key;
    unlock(client, &key).await;
    let second = acquire(client, "job", lease).await;
    let with_token = |token: i64| {
        let mut request = Request::new(pb::UnlockRequest { key: key.clone() });
        request
            .metadata_mut()
            .insert("baton-fencing-token", token.into());
        request
    };
    let late = client.lock().unlock(with_token(first_token)).await;
    late.expect("a stale unlock succeeds");
    until_queue_is(client, "job", &[lease]).await;
    let right = client.lock().unlock(with_token(token(&second))).await;
    right.expect("unlocked");
    until_queue_len(client, "job", 0).await;
}

#[tokio::test]
async fn an_unlock_finds_its_token_among_those_of_other_locks() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let lease = grant(client, 600).await;
    let other = token(&acquire(client, "other", lease).await);
    for is_one_header in [true, false] {
        let held = acquire(client, "job", lease).await;
        let own = token(&held);
        let values = match is_one_header {
            true => vec![format!("{other}, {own}")],
            false => vec![other.to_string(), own.to_string()],
        };
        let key = held.into_inner().key;
        let mut request = Request::new(pb::UnlockRequest { key });
        for value in values {
            let value = value.parse().expect("a header value");
            request.metadata_mut().append("baton-fencing-token", value);
        }
        client.lock().unlock(request).await.expect("unlocked");
        until_queue_len(client, "job", 0).await;
    }
}

#[tokio::test]
async fn a_call_whose_deadline_passes_while_it_waits_leaves_no_key() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let holder = grant(client, 600).await;
    acquire(client, "job", holder).await;
    let lease = grant(client, 600).await;
    let mut request = Request::new(pb::LockRequest {
        name: Bytes::from_static(b"job"),
        lease,
    });
    request.set_timeout(Duration::from_millis(300));
    let (code, _) = code_and_message(client.lock().lock(request).await);
    assert!(
        matches!(code, Code::DeadlineExceeded | Code::Cancelled),
        "{code:?}"
    );
    until_queue_is(client, "job", &[holder]).await;
}

#[tokio::test]
async fn a_call_without_a_lease_gets_an_expiring_one_and_logs_a_warning() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let response = acquire(client, "job", 0).await;
    let (entries, _) = read_queue(client, "job").await;
    let lease = entries[0].lease;
    assert_eq!(response.get_ref().key, format!("job/{lease:x}"));
    let request = TimeToLive {
        id: lease,
        keys: true,
    };
    let ttl = client.lease().lease_time_to_live(request).await.unwrap();
    assert_eq!(ttl.get_ref().granted_ttl, 60);
    assert_eq!(ttl.get_ref().keys, [response.get_ref().key.clone()]);
    let advice = "grant a lease, pass it with the call, and keep it alive";
    until_logged(&fixture.cluster.members[0], advice).await;
}

#[tokio::test]
async fn a_foreign_key_that_blocks_a_lock_is_logged() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    client.put("job/state", "data").await.unwrap();
    let call = lock(client, "job", grant(client, 600).await);
    until_logged(&fixture.cluster.members[0], "job/state").await;
    assert!(!call.is_finished());
    unlock(client, &Bytes::from("job/state")).await;
    call.response().await.unwrap();
}

#[tokio::test]
async fn waiters_keep_their_positions_across_a_compaction() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (_, calls) = enqueue(client, 3).await;
    for _ in 0..100 {
        client.put("k", "v").await.unwrap();
    }
    let (_, revision) = read_queue(client, "job").await;
    client.compact(revision).await.unwrap();
    let mut last = 0;
    for call in calls {
        let response = call.response().await.unwrap();
        assert!(token(&response) > last, "out of order");
        last = token(&response);
        unlock(client, &response.get_ref().key).await;
    }
}

/// Xline starts its watch after the read, and waits forever if the deletion falls in between.
#[tokio::test]
#[ignore = "slow"]
async fn no_waiter_misses_the_deletion_of_its_predecessor() {
    let fixture = Fixture::of(1).await;
    let contenders = (0..8).map(|_| async {
        // Separate connections, so that the server handles the calls concurrently.
        let client = fixture.cluster.members[0].client();
        let lease = grant(&client, 600).await;
        let mut tokens = Vec::new();
        for _ in 0..100 {
            let response = acquire(&client, "job", lease).await;
            tokens.push(token(&response));
            unlock(&client, &response.get_ref().key).await;
        }
        tokens
    });
    let tokens = futures_util::future::join_all(contenders).await;
    let each: BTreeSet<i64> = tokens.iter().flatten().copied().collect();
    assert_eq!(each.len(), 800, "every hold has a token of its own");
}

/// If the leases expired one after another, the call would wait for 72 s and time out.
#[tokio::test]
#[ignore = "slow"]
async fn the_leases_of_dead_waiters_expire_concurrently() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    for number in 0..24 {
        let lease = grant(client, 3).await;
        let put = requests::leased_put(format!("job/{number}"), "", lease);
        client.kv().put(put).await.unwrap();
    }
    let lease = grant(client, 600).await;
    acquire(client, "job", lease).await;
    until_queue_is(client, "job", &[lease]).await;
}

#[tokio::test]
async fn keys_for_unusual_names_and_lease_ids_match_etcd() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    for (name, id, key) in [
        ("", 55, "/37"),
        ("a/b", -5, "a/b/-5"),
        ("a", i64::MIN, "a/-8000000000000000"),
        ("x/", i64::MAX, "x//7fffffffffffffff"),
    ] {
        let grant = LeaseGrantRequest { id, ttl: 60 };
        client.lease().lease_grant(grant).await.unwrap();
        let response = acquire(client, name, id).await;
        assert_eq!(response.get_ref().key, key);
        unlock(client, &response.get_ref().key).await;
    }
}

#[tokio::test]
async fn a_key_shared_by_calls_is_deleted_when_the_last_is_cancelled() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let holder = grant(client, 600).await;
    let held = acquire(client, "job", holder).await;
    let lease = grant(client, 600).await;
    let first = lock(client, "job", lease);
    until_queue_is(client, "job", &[holder, lease]).await;
    let second = lock(client, "job", lease);
    // The second call is enqueued once it has rewritten the key.
    until_overwritten(client, "job").await;
    first.abort().await;
    unlock(client, &held.get_ref().key).await;
    second.response().await.expect("its key is still there");
    until_queue_is(client, "job", &[lease]).await;

    acquire(client, "other", holder).await;
    let calls = [lock(client, "other", lease), lock(client, "other", lease)];
    until_overwritten(client, "other").await;
    for call in calls {
        call.abort().await;
    }
    until_queue_is(client, "other", &[holder]).await;
}

#[tokio::test]
async fn cancelling_a_reentrant_call_does_not_release_the_lock() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let lease = grant(client, 600).await;
    let held = acquire(client, "job", lease).await;
    for delay_us in (0..3000).step_by(100) {
        let again = lock(client, "job", lease);
        tokio::time::sleep(Duration::from_micros(delay_us)).await;
        again.abort().await;
    }
    // Cleanup is FIFO, so once a later waiter's key is gone, the cancelled calls have been cleaned up.
    let last = grant(client, 600).await;
    let waiting = lock(client, "job", last);
    until_queue_is(client, "job", &[lease, last]).await;
    waiting.abort().await;
    until_queue_is(client, "job", &[lease]).await;
    let (entries, _) = read_queue(client, "job").await;
    assert_eq!(entries.len(), 1);
    assert_eq!(entries[0].create_revision, token(&held));
}

#[tokio::test]
async fn a_deadlock_through_nested_lock_names_is_rejected() {
    let fixture = Fixture::of(1).await;
    let client = &fixture.clients[0];
    let (first, second) = (grant(client, 600).await, grant(client, 600).await);
    acquire(client, "q", first).await;
    acquire(client, "p/inner", second).await;
    let _waits = lock(client, "p", first);
    until_queue_is(client, "p", &[second, first]).await;
    let (_, text) = code_and_message(lock(client, "q", second).response().await);
    assert!(text.contains("would wait for itself"), "{text}");
}

#[tokio::test]
async fn the_call_that_closes_a_deadlock_is_rejected_with_the_cycle() {
    let fixture = Fixture::of(3).await;
    let (one, other) = (&fixture.clients[0], &fixture.clients[1]);
    let (first, second) = (grant(one, 600).await, grant(other, 600).await);
    let p = acquire(one, "p", first).await;
    let q = lock(other, "q", second).response().await;
    q.expect("acquire");
    let waits = lock(one, "q", first);
    until_queue_is(other, "q", &[second, first]).await;
    let (code, text) = code_and_message(lock(other, "p", second).response().await);
    // etcd clients do not retry this code.
    assert_eq!(code, Code::Unknown);
    let cycle = format!(
        "session {second:x} waits for \"p\" behind session {first:x}; \
         session {first:x} waits for \"q\" behind session {second:x}"
    );
    assert!(text.ends_with(&cycle), "{text}");
    until_queue_is(other, "p", &[first]).await;

    // A campaign that closes a cycle is not rejected, and `Why` cannot be sure of a deadlock.
    let leads = campaign(other, "r", second, "").response().await;
    leads.expect("the election has no leader");
    let next = campaign(one, "r", first, "");
    until_queue_is(one, "r", &[second, first]).await;
    let candidate = campaign(other, "p", second, "");
    until_queue_is(one, "p", &[first, second]).await;
    let mut baton = BatonClient::new(fixture.clients[2].channel());
    let of = Some(why_request::Of::Lock("p".to_owned()));
    let why = baton.why(WhyRequest { of }).await.expect("a response");
    assert_eq!(why.into_inner().deadlock, []);

    unlock(one, &p.get_ref().key).await;
    candidate.response().await.expect("the candidate leads");
    assert!(!waits.is_finished() && !next.is_finished());
}
