//! Scenarios for the recipes that are built on a wait queue: lock, read-write lock, multi-lock, semaphore and election.

use std::time::Duration;

use baton_client::{Get, Put};
use baton_proto::v1::{
    self as pb, baton_client::BatonClient, hold_request::What, hold_response::Event,
};
use baton_recipes::Baton;

use crate::conformance::driver::{Call::*, Error, Resource, Resource::*, TTL, list, text};
use crate::conformance::harness::{Holder, Test};
use crate::support::{LONG_TIMEOUT, background::Background};

/// Checks that a waiter fails when its lease is revoked, although the holder does nothing.
async fn revoke_waiter(t: &Test, held: Resource, wanted: Resource) {
    let (holder, waiter) = (t.acquire(held.clone()).await, t.enqueue(wanted).await);
    t.revoke(&waiter).await;
    let key = waiter.grant.key.clone();
    assert_eq!(waiter.outcome().await.err(), Some(Error::Revoked));
    t.until_keys(&key, 0).await;
    t.until_keys(&holder.grant.key, 1).await;
    holder.finish().await;
    t.acquire(held).await.finish().await;
}

scenarios! {
    all + shared_session;

    async fn lock_waiters_acquire_in_fifo_order_with_increasing_tokens(t: Test) {
        let first = t.acquire(Lock).await;
        let (second, third) = (t.enqueue(Lock).await, t.enqueue(Lock).await);
        let tokens = [&first, &second, &third].map(|it| it.grant.token);
        assert!(tokens.is_sorted());
        assert_eq!(t.call(Tokens).await, list(tokens));
        assert!(second.is_waiting());
        first.finish().await;
        let second = second.granted().await;
        assert!(third.is_waiting());
        assert_eq!(second.finish().await.token, tokens[1]);
        assert_eq!(third.granted().await.finish().await.token, tokens[2]);
        assert_eq!(t.call(Tokens).await, "");
    }

    async fn election_candidates_lead_in_fifo_order(t: Test) {
        assert_eq!(t.call(Candidates).await, "");
        let first = t.acquire(Leadership("a", None)).await;
        let second = t.enqueue(Leadership("b", None)).await;
        assert_eq!(t.call(Candidates).await, "a, b");
        let term = first.finish().await.token;
        let second = second.granted().await;
        assert!(second.grant.token > term);
        assert_eq!(t.call(Candidates).await, "b");
    }

    async fn a_timeout_leaves_no_waiter(t: Test) {
        for resource in [Lock, Leadership("a", None)] {
            let holder = t.acquire(resource.clone()).await;
            assert_eq!(t.start(resource, Some(Duration::from_millis(20))).error().await, Error::NotAcquired);
            t.until_keys("*/", 1).await;
            holder.finish().await;
        }
    }

    async fn a_holder_has_one_key_that_is_named_after_its_lease_and_created_at_its_token(t: Test) {
        for (resource, value) in [(Lock, ""), (Leadership("a", None), "a")] {
            let holder = t.acquire(resource).await;
            let keys = t.store.get(Get::prefix(t.named("*/").name)).await.unwrap().kvs;
            let [kv] = &keys[..] else { panic!("{keys:?}") };
            assert_eq!(holder.grant.key, format!("{}/{:x}", t.name, kv.lease));
            assert_eq!(text(&kv.key), holder.grant.key);
            assert_eq!((kv.create_revision, &*text(&kv.value)), (holder.grant.token, value));
            holder.finish().await;
        }
    }

    async fn a_lock_waits_for_exactly_the_keys_under_its_prefix(t: Test) {
        let key = |pattern| t.named(pattern).name;
        for pattern in ["*", "*s/1", "*/deep/er"] {
            t.store.put((key(pattern), "data")).await.unwrap();
        }
        let waiter = t.enqueue(Lock).await;
        t.until_keys("*/", 2).await;
        assert!(waiter.is_waiting());
        t.store.delete(key("*/deep/er")).await.unwrap();
        waiter.granted().await.finish().await;
    }
}

scenarios! {
    // etcd's services have no try, shared lock, multi-lock or semaphore, and do not report a loss or a stale token.
    all - lock_service - lock_service_etcd + shared_session;

    async fn a_try_leaves_no_waiter(t: Test) {
        let _holder = t.try_acquire(Lock).await.unwrap();
        assert!(t.is_unavailable(Lock).await);
        t.until_keys("*/", 1).await;
    }

    async fn a_forced_release_notifies_the_holder_and_passes_the_lock_on(t: Test) {
        let (holder, waiter) = (t.acquire(Lock).await, t.enqueue(Lock).await);
        t.call(ForceRelease(holder.grant.token)).await;
        assert_eq!(holder.error().await, Error::Removed);
        waiter.granted().await.finish().await;
    }

    async fn a_forced_release_with_a_stale_token_releases_nothing(t: Test) {
        let stale = t.acquire(Lock).await.finish().await.token;
        let holder = t.acquire(Lock).await;
        assert_eq!(t.try_call(ForceRelease(stale)).await, Err(Error::NoSuchHold));
        assert_eq!(t.call(Tokens).await, holder.grant.token.to_string());
    }

    async fn readers_share_a_lock_and_do_not_overtake_a_writer(t: Test) {
        let first = t.acquire(SharedLock).await;
        let second = t.try_acquire(SharedLock).await.unwrap();
        assert!(t.is_unavailable(Lock).await);
        let (writer, late) = (t.enqueue(Lock).await, t.enqueue(SharedLock).await);
        assert!(t.is_unavailable(SharedLock).await);
        first.finish().await;
        assert!(writer.is_waiting());
        second.finish().await;
        let writer = writer.granted().await;
        assert!(late.is_waiting());
        writer.finish().await;
        late.granted().await.finish().await;
        assert_eq!(t.call(Tokens).await, "");
    }

    async fn a_multi_lock_that_is_not_acquired_holds_none_of_its_locks(t: Test) {
        let busy = t.named("*-busy");
        let _holder = busy.acquire(Lock).await;
        for timeout in [Duration::ZERO, Duration::from_millis(20)] {
            let both = t.start(LockWith(busy.name.clone()), Some(timeout));
            assert_eq!(both.error().await, Error::NotAcquired);
            t.until_keys("*/", 0).await;
        }
    }

    async fn a_waiting_multi_lock_keeps_its_position_for_a_free_lock(t: Test) {
        let busy = t.named("*-busy");
        let holder = busy.acquire(Lock).await;
        let both = t.enqueue(LockWith(busy.name.clone())).await;
        assert!(t.is_unavailable(Lock).await && both.is_waiting());
        holder.finish().await;
        both.granted().await.finish().await;
    }

    async fn losing_one_lock_of_a_multi_lock_releases_the_others(t: Test) {
        let other = t.named("*-other");
        let both = t.acquire(LockWith(other.name.clone())).await;
        let waiter = t.enqueue(Lock).await;
        other.call(ForceRelease(both.grant.token)).await;
        assert_eq!(both.error().await, Error::Removed);
        waiter.granted().await.finish().await;
    }

    async fn multi_locks_in_opposite_orders_do_not_deadlock(t: Test) {
        let contend = async |first: &Test, second: &Test| {
            for _ in 0..5 {
                first.acquire(LockWith(second.name.clone())).await.finish().await;
            }
        };
        let other = t.named("*-other");
        tokio::join!(contend(&t, &other), contend(&other, &t));
    }

    async fn a_small_semaphore_request_does_not_overtake_a_large_one(t: Test) {
        let first = t.acquire(Permits(2, 3)).await;
        let (large, small) = (t.enqueue(Permits(3, 3)).await, t.enqueue(Permits(1, 3)).await);
        assert!(t.is_unavailable(Permits(1, 3)).await);
        assert_eq!(t.call(Semaphore).await, "limit 3: holds 2, waits 3, waits 1");
        first.finish().await;
        let large = large.granted().await;
        assert!(small.is_waiting());
        large.finish().await;
        small.granted().await.finish().await;
        assert_eq!(t.call(Semaphore).await, "limit 3: ");
    }

    async fn raising_a_semaphore_limit_admits_waiters(t: Test) {
        let _first = t.acquire(Permits(1, 1)).await;
        // Only the first request sets the limit.
        let (second, third) = (t.enqueue(Permits(1, 9)).await, t.enqueue(Permits(1, 9)).await);
        assert_eq!(t.call(Semaphore).await, "limit 1: holds 1, waits 1, waits 1");
        t.call(SetLimit(3)).await;
        let _holders = (second.granted().await, third.granted().await);
    }

    async fn lowering_a_semaphore_limit_evicts_no_holder(t: Test) {
        let (first, second) = (t.acquire(Permits(1, 2)).await, t.acquire(Permits(1, 2)).await);
        t.call(SetLimit(1)).await;
        first.finish().await;
        assert!(t.is_unavailable(Permits(1, 2)).await);
        let next = t.enqueue(Permits(1, 2)).await;
        second.finish().await;
        next.granted().await.finish().await;
    }

    async fn a_request_for_more_permits_than_the_limit_fails(t: Test) {
        assert_eq!(t.start(Permits(3, 2), None).error().await, Error::TooManyPermits);
        let (_holder, waiter) = (t.acquire(Permits(1, 2)).await, t.enqueue(Permits(2, 2)).await);
        t.call(SetLimit(1)).await;
        assert_eq!(waiter.error().await, Error::TooManyPermits);
    }
}

scenarios! {
    // etcd notices a waiter's revocation only when its predecessor leaves.
    all - lock_service_etcd;

    async fn a_revoked_lock_waiter_fails_at_once(t: Test) {
        revoke_waiter(&t, Lock, Lock).await;
    }

    async fn a_revoked_candidate_fails_at_once_and_never_leads(t: Test) {
        revoke_waiter(&t, Leadership("a", None), Leadership("b", None)).await;
        assert_eq!(t.call(Candidates).await, "");
    }
}

scenarios! {
    // etcd's services have no shared lock or semaphore, and do not report a loss.
    all - lock_service - lock_service_etcd;

    async fn a_revoked_holder_is_notified_and_the_next_waiter_acquires(t: Test) {
        for resource in [Lock, Permits(1, 1), Leadership("a", None)] {
            let (holder, waiter) = (t.acquire(resource.clone()).await, t.enqueue(resource).await);
            t.revoke(&holder).await;
            // The library notifies a holder promptly, and reports `Removed` if it cannot check the lease in time.
            let error = holder.error().await;
            let is_exact = matches!(t.driver, "grpc" | "session");
            assert!(error == Error::Revoked || (error == Error::Removed && !is_exact), "{error:?}");
            waiter.granted().await.finish().await;
        }
    }

    async fn a_revoked_reader_fails_at_once(t: Test) {
        revoke_waiter(&t, Lock, SharedLock).await;
    }

    async fn a_revoked_semaphore_waiter_fails_at_once(t: Test) {
        revoke_waiter(&t, Permits(1, 1), Permits(1, 1)).await;
    }
}

scenarios! {
    // `Campaign` takes no priority.
    all - lock_service - lock_service_etcd;

    async fn election_priority_orders_candidates_but_never_deposes_the_leader(t: Test) {
        let mut leader = t.acquire(Leadership("a", Some(9))).await;
        t.until_keys("baton.recipes/candidates/*/", 0).await;
        let older = t.enqueue(Leadership("b", Some(9))).await;
        let newer = t.enqueue(Leadership("c", Some(9))).await;
        let best = t.enqueue(Leadership("d", Some(0))).await;
        assert_eq!(t.call(Candidates).await, "a, d, b, c");
        for next in [best, older, newer] {
            assert!(next.is_waiting());
            leader.finish().await;
            leader = next.granted().await;
        }
        leader.finish().await;
        t.until_keys("baton.recipes/candidates/*/", 0).await;
    }

    async fn a_forced_release_removes_a_candidate_with_a_priority(t: Test) {
        let _leader = t.acquire(Leadership("a", None)).await;
        let candidate = t.enqueue(Leadership("b", Some(0))).await;
        let key = Get::prefix(t.named("baton.recipes/candidates/*/").name);
        let token = t.store.get(key).await.unwrap().kvs[0].create_revision;
        t.call(ForceRelease(token)).await;
        assert!(candidate.outcome().await.is_err());
        assert_eq!(t.call(Candidates).await, "a");
    }

    async fn a_revoked_candidate_with_a_priority_fails_at_once(t: Test) {
        revoke_waiter(&t, Leadership("a", None), Leadership("c", Some(0))).await;
    }
}

scenarios! {
    // The other interfaces notify the holder, as tested above, and have no response header.
    [lock_service, lock_service_etcd];

    async fn a_lock_passes_on_when_its_holder_is_revoked_or_unlocked_by_another_client(t: Test) {
        let (first, second, third) = (t.acquire(Lock).await, t.enqueue(Lock).await, t.enqueue(Lock).await);
        t.revoke(&first).await;
        let second = second.granted().await;
        t.call(ForceRelease(second.grant.token)).await;
        third.granted().await.finish().await;
    }

    async fn an_uncontended_grant_has_its_token_as_the_header_revision(t: Test) {
        for resource in [Lock, Leadership("a", None)] {
            let grant = t.acquire(resource).await.finish().await;
            assert_eq!(grant.revision, grant.token);
        }
    }
}

scenarios! {
    // Each interface reports a semaphore's stored limit in its own way, here and in the next two scenarios.
    // `Acquire` does not report it.
    [rust, rust_etcd];

    async fn a_semaphore_handle_with_another_limit_returns_the_stored_limit(t: Test) {
        let _first = t.acquire(Permits(1, 2)).await;
        let baton = Baton::builder(&t.store).ttl(TTL).build();
        let semaphore = baton.semaphore(&t.name, 5).unwrap();
        let _permit = semaphore.acquire().await.unwrap();
        assert_eq!(semaphore.limit().await.unwrap(), 2);
    }
}

scenarios! {
    [grpc];

    async fn a_semaphore_hold_with_another_limit_reports_the_stored_limit(t: Test) {
        let _first = t.acquire(Permits(1, 2)).await;
        let request = pb::HoldRequest {
            what: Some(What::Semaphore(t.name.clone())),
            limit: 5,
            ttl_ms: 900_000,
            ..Default::default()
        };
        let client = baton_test_cluster::client::Client::new(&t.store.endpoint_in_use());
        let mut hold = BatonClient::new(client.channel()).hold(request).await.unwrap().into_inner();
        let held = loop {
            if let Some(Event::Held(held)) = hold.message().await.unwrap().unwrap().event {
                break held;
            }
        };
        assert_eq!(held.limit, 2);
    }
}

scenarios! {
    [cli];

    async fn a_semaphore_command_with_another_limit_warns(t: Test) {
        let _first = t.acquire(Permits(1, 2)).await;
        for (limit, warns) in [(5, true), (2, false)] {
            let line = format!("{LONG_TIMEOUT} semaphore {} --limit={limit} --ttl=900", t.name);
            let command = Background::with_script(&t.store.endpoint_in_use(), &line, "true");
            let stderr = command.exits_with(0).await;
            assert_eq!(stderr.contains("already has a limit of 2"), warns, "{stderr}");
        }
    }
}

/// Checks that a waiter fails with an error that names a key with this prefix.
async fn assert_collides(waiter: Holder, prefix: &str) {
    let error = waiter.error().await;
    assert!(
        matches!(&error, Error::Other(text) if text.contains(prefix)),
        "{error:?}"
    );
}

scenarios! {
    // etcd's services keep waiting. The session driver drops the reason of a loss, and `ctl/tests/lock.rs` covers `batonctl`.
    [rust, grpc];

    async fn a_candidate_behind_a_registration_fails_and_names_it(t: Test) {
        let _instance = t.acquire(Instance("10.0.0.7:80", "a")).await;
        for priority in [None, Some(1)] {
            assert_collides(t.start(Leadership("a", priority), None), &t.named("*/").name).await;
        }
    }

    async fn a_waiter_that_reaches_data_later_fails_and_leaves(t: Test) {
        let (holder, data) = (t.acquire(Lock).await, t.named("*/workers").name);
        t.store.put(Put::new(&data, "8")).await.unwrap();
        let waiter = t.enqueue(Lock).await;
        holder.finish().await;
        assert_collides(waiter, &data).await;
        t.until_keys("*/", 1).await;
    }
}
