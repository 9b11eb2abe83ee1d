//! Mutex: fencing, cancellation, compaction, and lost, delayed or duplicated requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use baton_client::{Delete, Put, Txn};
use baton_recipes::{Baton, Error, LossReason, MutexGuard, SessionState};
use baton_test_cluster::grpc_proxy::{Action, Proxy};
use futures_util::StreamExt;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::support::{
    Server, assert_lost, deletes, is_unavailable, on_both, open, puts, session_of, single_session,
    spawn_waiter, wait_for_warning,
};

/// Spawns an acquisition, and returns once it is queued behind another key.
async fn waiting(baton: &Baton, name: &str) -> JoinHandle<Result<MutexGuard, Error>> {
    spawn_waiter(baton.mutex(name).lock()).await
}

/// Withholds the first create in the wait queue of `m`.
fn withhold_first_create(proxy: &Proxy) {
    proxy.once(Action::Withhold, |path, message| puts(path, message, "m/"));
}

on_both! {
    async fn tasks_of_one_session_hold_a_lock_one_at_a_time_with_a_token_each(server: Server) {
        let baton = server.handle().await;
        let held = std::sync::Arc::new(AtomicBool::new(false));
        let tasks: Vec<_> = (0..8).map(|_| {
            let (mutex, held) = (baton.mutex("m"), held.clone());
            tokio::spawn(async move {
                let guard = mutex.lock().await.unwrap();
                assert!(!held.swap(true, Ordering::SeqCst));
                tokio::task::yield_now().await;
                assert!(held.swap(false, Ordering::SeqCst));
                let token = guard.token();
                guard.release().await.unwrap();
                token
            })
        }).collect();
        let mut tokens = std::collections::BTreeSet::new();
        for task in tasks {
            tokens.insert(task.await.unwrap());
        }
        assert_eq!(tokens.len(), 8);
    }

    async fn a_removed_waiter_fails_and_its_session_survives(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        let guard = a.mutex("m").lock().await.unwrap();
        let session = session_of(&b).await;
        let waiter = waiting(&b, "m").await;
        let token = a.mutex("m").inspect().await.unwrap().waiters[0].token;
        a.mutex("m").force_release(token).await.unwrap();
        assert_lost(waiter.await.unwrap(), LossReason::Removed);
        assert!(session.is_alive());
        guard.release().await.unwrap();
        b.mutex("m").lock().await.unwrap().release().await.unwrap();
    }

    /// A wake-up is only a hint: the deletion of the predecessor does not prove that the waiter's own key exists.
    async fn a_waiter_without_a_key_does_not_hold_when_its_predecessor_leaves(server: Server) {
        let (proxy, client) = server.proxy().await;
        let (a, (b, session)) = (server.handle().await, single_session(Baton::builder(&client)).await);
        let guard = a.mutex("m").lock().await.unwrap();
        let waiter = waiting(&b, "m").await;
        proxy.cut();
        server.revoke(&session).await;
        guard.release().await.unwrap();
        proxy.heal();
        let error = waiter.await.unwrap().unwrap_err();
        assert!(matches!(error, Error::Lost { .. }), "{error}");
        assert_eq!(server.count("m/").await, 0);
    }

    async fn a_waiter_keeps_its_position_across_a_compaction(server: Server) {
        let a = server.handle().await;
        let (proxy, b) = server.proxied_handle(Duration::from_secs(30)).await;
        let c = server.handle().await;
        let guard = a.mutex("m").lock().await.unwrap();
        let waiter = waiting(&b, "m").await;
        let behind = waiting(&c, "m").await;
        let token = a.mutex("m").inspect().await.unwrap().waiters[0].token;
        proxy.cut();
        let put = server.client.put(Put::new("other", "")).await.unwrap();
        server.compact(put.header.unwrap().revision).await;
        proxy.heal();
        guard.release().await.unwrap();
        let guard = waiter.await.unwrap().unwrap();
        assert_eq!(guard.token(), token);
        assert!(!behind.is_finished());
        guard.release().await.unwrap();
        drop(behind.await.unwrap().unwrap());
    }

    /// The release happens while the waiter is disconnected.
    async fn a_waiter_acquires_if_the_release_event_was_compacted(server: Server) {
        let a = server.handle().await;
        let (proxy, b) = server.proxied_handle(Duration::from_secs(30)).await;
        let guard = a.mutex("m").lock().await.unwrap();
        let waiter = waiting(&b, "m").await;
        proxy.cut();
        guard.release().await.unwrap();
        let put = server.client.put(Put::new("other", "")).await.unwrap();
        server.compact(put.header.unwrap().revision).await;
        proxy.heal();
        waiter.await.unwrap().unwrap().release().await.unwrap();
    }

    async fn a_timeout_after_a_lost_response_leaves_no_key(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(30)).await;
        let session = session_of(&baton).await;
        proxy.always(Action::DropResponse, |path, message| puts(path, message, "m/"));
        let lock = baton.mutex("m").lock().timeout(Duration::from_millis(200));
        assert!(is_unavailable(&lock.await.unwrap_err()));
        server.wait_for_count("m/", 0).await;
        assert!(session.is_alive());
    }

    async fn cleanup_of_cancelled_locks_takes_a_linear_number_of_requests(server: Server) {
        const LOCKS: usize = 30;
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(600)).await;
        let (kept, mut creates) = watch::channel(0);
        let removals = Arc::new(AtomicUsize::new(0));
        let (removed, given_up) = (removals.clone(), Arc::new(AtomicBool::new(false)));
        let is_over = given_up.clone();
        proxy.rule(move |path, message| {
            removed.fetch_add(usize::from(deletes(path, message, "m/")), Ordering::SeqCst);
            if !puts(path, message, "m/") || is_over.load(Ordering::SeqCst) {
                return Action::Pass;
            }
            kept.send_modify(|kept| *kept += 1);
            Action::Withhold
        });
        let mutexes: Vec<_> = (0..LOCKS).map(|name| baton.mutex(format!("m/{name}"))).collect();
        let locks: Vec<_> = mutexes.iter().map(|it| tokio::spawn(it.lock().into_future())).collect();
        creates.wait_for(|kept| *kept >= 2 * LOCKS).await.unwrap();
        given_up.store(true, Ordering::SeqCst);
        locks.iter().for_each(|lock| lock.abort());
        // Each attempt starts only after the cleanup of the cancelled one.
        for mutex in &mutexes {
            mutex.lock().await.unwrap().release().await.unwrap();
        }
        let removals = removals.load(Ordering::SeqCst);
        assert!(removals <= 4 * LOCKS, "{removals} removals of {LOCKS} locks");
    }

    /// The create's response is lost, and every retry is denied.
    async fn a_lock_refused_after_an_unknown_outcome_leaves_no_key(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(30)).await;
        let guard = server.handle().await.mutex("m").lock().await.unwrap();
        let is_first = AtomicBool::new(true);
        proxy.rule(move |path, message| match puts(path, message, "m/") {
            true if is_first.swap(false, Ordering::SeqCst) => Action::DropResponse,
            true => Action::Deny,
            false => Action::Pass,
        });
        let error = baton.mutex("m").lock().await.unwrap_err();
        assert!(matches!(error, Error::Client(_)), "{error}");
        server.wait_for_count("m/", 1).await;
        assert!(guard.is_held());
    }

    async fn a_release_between_the_read_and_the_watch_is_not_missed(server: Server) {
        let a = server.handle().await;
        let (proxy, b) = server.proxied_handle(Duration::from_secs(30)).await;
        let guard = a.mutex("m").lock().await.unwrap();
        let (open, gate) = watch::channel(false);
        proxy.always(Action::After(gate), |path, _| path.ends_with("/Watch"));
        let waiter = waiting(&b, "m").await;
        guard.release().await.unwrap();
        open.send_replace(true);
        waiter.await.unwrap().unwrap().release().await.unwrap();
    }

    async fn a_fenced_write_into_its_own_wait_queue_is_rejected(server: Server) {
        let baton = server.handle().await;
        let guard = baton.mutex("m").lock().await.unwrap();
        let put = || Put::new("m/state", "");
        let puts = [guard.put("m/state", "").await.err(), guard.txn(Txn::new().then(put())).await.err()];
        for error in puts {
            assert!(matches!(&error, Some(Error::Invalid(why)) if why.contains("m/state")), "{error:?}");
        }
        let error = guard.txn(Txn::new().then(Delete::prefix("m/"))).await.unwrap_err();
        assert!(matches!(error, Error::Invalid(_)), "{error}");
        guard.set_value("busy").await.unwrap();
        guard.release().await.unwrap();
        assert_eq!(server.count("m/").await, 0);
    }

    async fn a_blocking_foreign_key_is_visible_and_logged(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        let (a_id, b_id) = (session_of(&a).await.id(), session_of(&b).await.id());
        // All servers of these tests write to one log.
        let name = format!("m-{a_id}");
        let data = format!("{name}/state");
        // A key with a lease may expire, so the waiters stay.
        let owner = server.handle().await;
        server.client.put(Put::new(&data, "").lease(session_of(&owner).await.id().lease())).await.unwrap();
        let (first, second) = (waiting(&a, &name).await, waiting(&b, &name).await);
        let info = b.mutex(&*name).inspect().await.unwrap();
        let front: Vec<_> = info.in_front_of(b_id).map(|waiter| waiter.session).collect();
        assert_eq!(front, [None, Some(a_id)]);
        wait_for_warning(&data).await;
        assert!(!first.is_finished() && !second.is_finished());
        server.client.delete(&*data).await.unwrap();
        first.await.unwrap().unwrap().release().await.unwrap();
        second.await.unwrap().unwrap().release().await.unwrap();
    }

    async fn a_session_can_reacquire_after_a_release_or_a_drop(server: Server) {
        let baton = server.handle().await;
        for _ in 0..3 {
            baton.mutex("m").lock().await.unwrap().release().await.unwrap();
            drop(baton.mutex("m").lock().await.unwrap());
        }
        drop(baton.mutex("m").lock().await.unwrap());
    }

    async fn exactly_one_of_two_concurrent_try_locks_succeeds(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        for _ in 0..20 {
            a.mutex("m").lock().await.unwrap().release().await.unwrap();
            let (x, y) = (a.mutex("m"), b.mutex("m"));
            let (x, y) = tokio::join!(x.try_lock(), y.try_lock());
            let (x, y) = (x.unwrap(), y.unwrap());
            assert!(x.is_some() != y.is_some());
            for guard in x.into_iter().chain(y) {
                guard.release().await.unwrap();
            }
        }
    }

    async fn a_lock_is_free_to_its_own_session_once_its_release_was_acknowledged(server: Server) {
        let baton = server.handle().await;
        for _ in 0..50 {
            let guard = baton.mutex("m").try_lock().await.unwrap();
            guard.expect("the lock is available").release().await.unwrap();
        }
    }

    async fn a_failed_try_lock_writes_nothing(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        let guard = a.mutex("m").lock().await.unwrap();
        let before = server.revision().await;
        assert!(b.mutex("m").try_lock().await.unwrap().is_none());
        assert!(a.mutex("m").try_lock().await.unwrap().is_none());
        assert_eq!(server.revision().await, before);
        guard.release().await.unwrap();
        drop(b.mutex("m").try_lock().await.unwrap().unwrap());
    }

    /// Expiring one after the other would exceed the timeout.
    async fn dead_waiters_expire_concurrently(server: Server) {
        const DEAD: usize = 20;
        const TTL: Duration = Duration::from_secs(3);
        let (proxy, client) = server.proxy().await;
        let a = server.handle().await;
        let guard = a.mutex("m").lock().await.unwrap();
        let mut dead = Vec::new();
        for _ in 0..DEAD {
            let (baton, session) = single_session(Baton::builder(&client).ttl(TTL)).await;
            let waiter = waiting(&baton, "m").await;
            dead.push((session, waiter));
        }
        let live = waiting(&server.handle().await, "m").await;
        proxy.cut();
        guard.release().await.unwrap();
        let held = tokio::time::timeout(TTL * 10, live).await;
        let held = held.expect("dead waiters expired sequentially");
        drop(held.unwrap().unwrap());
        for (session, waiter) in dead {
            session.lost().await;
            assert!(matches!(waiter.await.unwrap(), Err(Error::Lost { .. })));
        }
    }

    async fn a_create_that_arrives_after_the_release_creates_nothing(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(30)).await;
        withhold_first_create(&proxy);
        baton.mutex("m").lock().await.unwrap().release().await.unwrap();
        assert_eq!(proxy.deliver().await, 1);
        assert_eq!(server.count("m/").await, 0);
        baton.mutex("m").lock().await.unwrap().release().await.unwrap();
        assert_eq!(server.count("m/").await, 0);
    }

    async fn a_create_that_arrives_after_a_forced_release_creates_nothing(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(30)).await;
        withhold_first_create(&proxy);
        let guard = baton.mutex("m").lock().await.unwrap();
        baton.mutex("m").force_release(guard.token()).await.unwrap();
        assert_eq!(guard.lost().await, LossReason::Removed);
        // The next attempt starts only after the cleanup of the previous one.
        baton.mutex("m").lock().await.unwrap().release().await.unwrap();
        assert_eq!(proxy.deliver().await, 1);
        assert_eq!(server.count("m/").await, 0);
    }

    async fn a_create_that_arrives_after_a_timeout_creates_nothing(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(30)).await;
        let (withdrawn, mut is_withdrawn) = watch::channel(false);
        proxy.rule(move |path, message| {
            if puts(path, message, "m/") {
                return Action::Withhold;
            }
            if deletes(path, message, "m/") {
                withdrawn.send_replace(true);
            }
            Action::Pass
        });
        let lock = baton.mutex("m").lock().timeout(Duration::from_millis(100));
        assert!(is_unavailable(&lock.await.unwrap_err()));
        is_withdrawn.wait_for(|is_withdrawn| *is_withdrawn).await.unwrap();
        // The next attempt starts only after the cleanup of the previous one.
        proxy.rule(|_, _| Action::Pass);
        let guard = baton.mutex("m").lock().await.unwrap();
        let token = guard.token();
        guard.release().await.unwrap();
        assert!(proxy.deliver().await > 0);
        assert_eq!(server.count("m/").await, 0, "after token {token}");
    }

    async fn a_late_release_does_not_remove_a_newer_key_of_the_same_session(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(30)).await;
        proxy.once(Action::Withhold, |path, message| deletes(path, message, "m/"));
        baton.mutex("m").lock().await.unwrap().release().await.unwrap();
        let guard = baton.mutex("m").lock().await.unwrap();
        assert_eq!(proxy.deliver().await, 1);
        guard.fence().verify(&server.client).await.unwrap();
        guard.put("data", "1").await.unwrap();
    }

    async fn a_release_is_retried_after_a_lost_response(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(30)).await;
        let guard = baton.mutex("m").lock().await.unwrap();
        proxy.once(Action::DropResponse, |path, message| deletes(path, message, "m/"));
        guard.release().await.unwrap();
        assert_eq!(server.count("m/").await, 0);
    }

    async fn a_session_whose_release_cannot_be_confirmed_is_not_renewed(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(3)).await;
        let guard = baton.mutex("m").lock().await.unwrap();
        proxy.always(Action::DropRequest, |path, message| deletes(path, message, "m/"));
        assert_lost(guard.release().await, LossReason::DeadlinePassed);
        server.wait_for_count("m/", 0).await;
    }

    async fn a_session_whose_release_is_denied_is_not_renewed(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(3600)).await;
        let guard = baton.mutex("m").lock().await.unwrap();
        let session = session_of(&baton).await;
        proxy.always(Action::Deny, |path, message| deletes(path, message, "m/"));
        drop(guard);
        let is_in_jeopardy = |state: &SessionState| matches!(state, SessionState::Jeopardy { .. });
        session.state().wait_for(is_in_jeopardy).await.unwrap();
    }

    async fn a_fenced_write_fails_after_a_forced_release(server: Server) {
        let baton = server.handle().await;
        let guard = baton.mutex("m").lock().await.unwrap();
        guard.put("data", "1").await.unwrap();
        let fence = guard.fence().clone();
        fence.verify(&server.client).await.unwrap();
        baton.mutex("m").force_release(guard.token()).await.unwrap();
        let error = guard.put("data", "2").await.unwrap_err();
        assert!(matches!(error, Error::Stale { .. } | Error::Lost { .. }), "{error}");
        assert!(matches!(fence.verify(&server.client).await, Err(Error::Stale { .. })));
        assert_eq!(guard.lost().await, LossReason::Removed);
        assert!(!guard.is_held());
        let value = server.client.get("data").await.unwrap().kvs.pop().unwrap().value;
        assert_eq!(value, "1");
    }

    async fn a_fenced_transaction_chooses_its_branch_by_its_own_conditions(server: Server) {
        use baton_client::{Compare, Get};
        let baton = server.handle().await;
        let guard = baton.mutex("m").lock().await.unwrap();
        let once = || Txn::new().when(Compare::absent("k")).then(Put::new("k", "1")).or_else(Get::key("k"));
        assert!(guard.txn(once()).await.unwrap().succeeded);
        let response = guard.txn(once()).await.unwrap();
        assert!(!response.succeeded);
        assert_eq!(response.responses.len(), 1);
        server.client.delete(Delete::key(&guard.fence().key)).await.unwrap();
        assert!(guard.txn(once()).await.is_err());
    }

    async fn a_body_is_dropped_when_its_lock_is_lost(server: Server) {
        let baton = server.handle().await;
        let mutex = baton.mutex("m");
        let (dropped, is_dropped) = oneshot::channel::<()>();
        let result = mutex.with(async |grant| {
            let _dropped = dropped;
            baton.mutex("m").force_release(grant.token()).await.unwrap();
            std::future::pending::<anyhow::Result<()>>().await
        }).await;
        assert_lost(result, LossReason::Removed);
        assert!(is_dropped.await.is_err());
        assert_eq!(mutex.with(async |_| Ok(7)).await.unwrap(), 7);
        assert_eq!(server.count("m/").await, 0);
    }

    async fn a_holder_receives_a_release_request_with_its_reason(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        assert_eq!(b.mutex("m").request_release("deploy").await.unwrap(), None);
        let guard = a.mutex("m").lock().await.unwrap();
        let requested = b.mutex("m").request_release("deploy").await.unwrap();
        assert_eq!(requested, Some(guard.token()));
        assert_eq!(guard.on_revocation().await, "deploy");
        guard.release().await.unwrap();
        // A release request does not carry over to the next hold.
        let guard = a.mutex("m").lock().await.unwrap();
        let (again, ()) = tokio::join!(guard.on_revocation(), async {
            b.mutex("m").request_release("again").await.unwrap();
        });
        assert_eq!(again, "again");
        let mut all = guard.revocations();
        for why in ["again", "once more"] {
            assert_eq!(all.next().await.as_deref(), Some(why));
            b.mutex("m").request_release("once more").await.unwrap();
        }
    }

    async fn inspect_lists_labels_values_and_tokens_in_order(server: Server) {
        let a = open(Baton::builder(&server.client).label("worker 1")).await;
        let b = open(Baton::builder(&server.client).label("worker 2")).await;
        let guard = a.mutex("m").lock().value("v1").await.unwrap();
        let _waiter = waiting(&b, "m").await;
        let info = b.mutex("m").inspect().await.unwrap();
        let holder = info.holder.unwrap();
        assert_eq!((&*holder.label, &*holder.value), ("worker 1", &b"v1"[..]));
        assert_eq!(holder.token, guard.token());
        assert_eq!(info.waiters.len(), 1);
        assert_eq!(info.waiters[0].label, "worker 2");
        assert!(info.waiters[0].token > holder.token);
        guard.set_value("v2").await.unwrap();
        let holder = b.mutex("m").inspect().await.unwrap().holder.unwrap();
        assert_eq!((&*holder.value, holder.token), (&b"v2"[..], guard.token()));
    }

    async fn every_request_rejects_invalid_names(server: Server) {
        let baton = server.handle().await;
        for name in ["", "a/", "a\0", "baton.recipes/sessions"] {
            let mutex = baton.mutex(name);
            assert!(matches!(mutex.lock().await, Err(Error::Invalid(_))), "{name:?}");
            assert!(matches!(mutex.try_lock().await, Err(Error::Invalid(_))), "{name:?}");
            assert!(matches!(mutex.inspect().await, Err(Error::Invalid(_))), "{name:?}");
            assert!(matches!(mutex.request_release("").await, Err(Error::Invalid(_))), "{name:?}");
        }
    }

    async fn a_plain_key_under_the_name_blocks_the_lock_as_in_etcd(server: Server) {
        let baton = server.handle().await;
        server.client.put(Put::new("m/x", "")).await.unwrap();
        let waiter = waiting(&baton, "m").await;
        let info = baton.mutex("m").inspect().await.unwrap();
        assert_eq!(info.holder.unwrap().session, None);
        let error = baton.mutex("m").request_release("").await.unwrap_err();
        assert!(error.to_string().contains("delete the key"), "{error}");
        server.client.delete(Delete::key("m/x")).await.unwrap();
        drop(waiter.await.unwrap().unwrap());
    }

    async fn a_panicking_callback_does_not_leak_the_lock(server: Server) {
        let baton = server.handle().await;
        let lock = baton.mutex("m").lock();
        let lock = lock.on_enqueued(|_| panic!("the caller's own fault"));
        assert!(tokio::spawn(lock.into_future()).await.unwrap_err().is_panic());
        baton.mutex("m").lock().await.unwrap().release().await.unwrap();
        assert_eq!(server.count("m/").await, 0);
    }

    async fn lock_waits_while_the_server_is_unreachable(server: Server) {
        let timeout = Duration::from_millis(100);
        let (proxy, baton) = server.handle_with_request_timeout(timeout).await;
        proxy.cut();
        let mut lock = baton.mutex("m").lock().into_future();
        let waited = tokio::time::timeout(timeout * 5, &mut lock).await;
        assert!(waited.is_err(), "{waited:?}");
        proxy.heal();
        lock.await.unwrap().release().await.unwrap();
    }

    async fn a_holder_notices_a_deleted_key_while_renewals_fail(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(600)).await;
        let guard = baton.mutex("m").lock().await.unwrap();
        proxy.always(Action::DropRequest, |path, _| path.ends_with("/LeaseKeepAlive"));
        server.client.delete(Delete::key(&guard.fence().key)).await.unwrap();
        assert_eq!(guard.lost().await, LossReason::Removed);
        assert!(guard.session().is_alive());
    }

    async fn a_block_reports_a_forced_release_that_no_watch_has_delivered(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(3600)).await;
        let (_gate, closed) = watch::channel(false);
        proxy.always(Action::After(closed), |path, _| path.ends_with("/Watch"));
        let mutex = baton.mutex("m");
        assert_lost(mutex.with(async |grant| Ok(mutex.force_release(grant.token()).await?)).await, LossReason::Removed);
    }

    async fn a_block_reports_a_loss_during_the_last_poll_of_its_body(server: Server) {
        let baton = server.handle().await;
        assert_lost(baton.mutex("m").with(async |grant| Ok(grant.session().detach())).await, LossReason::Detached);
    }

    async fn waiting_for_the_lock_of_an_enclosing_block_is_an_error(server: Server) {
        let baton = server.handle().await;
        let (outer, inner) = (baton.mutex("outer"), baton.mutex("inner"));
        let nested = outer.with(async |_| Ok(inner.with(async |_| Ok(outer.lock().await?)).await?));
        let error = nested.await.unwrap_err();
        assert!(matches!(&error, Error::Deadlock { name } if name == "outer"), "{error}");
    }

    async fn concurrent_blocks_in_one_task_take_turns(server: Server) {
        let mutex = server.handle().await.mutex("m");
        let run = || mutex.with(async |grant| Ok(grant.put("data", "1").await?));
        let (first, second) = tokio::join!(run(), run());
        assert_ne!(first.unwrap(), second.unwrap());
    }

    async fn a_nested_write_is_fenced_by_the_enclosing_lock(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(3600)).await;
        let (_gate, closed) = watch::channel(false);
        proxy.rule(move |path, _| match path {
            // Block watches, so that only the server knows of the forced release.
            path if path.ends_with("/Watch") => Action::After(closed.clone()),
            _ => Action::Pass,
        });
        let (outer, inner) = (baton.mutex("outer"), baton.mutex("inner"));
        let operator = outer.clone();
        let result = outer.with(async move |grant| {
            let guard = inner.lock().await.unwrap();
            operator.force_release(grant.token()).await.unwrap();
            guard.put("data", "1").await.unwrap_err();
            Ok(())
        }).await;
        assert_lost(result, LossReason::Removed);
        assert_eq!(server.count("data").await, 0);
    }

    async fn a_guard_outlives_the_block_that_acquired_it(server: Server) {
        let baton = server.handle().await;
        let (outer, inner) = (baton.mutex("outer"), baton.mutex("inner"));
        let guard = outer.with(async |_| Ok(inner.lock().await?)).await.unwrap();
        guard.put("data", "1").await.unwrap();
        guard.release().await.unwrap();
    }

    async fn a_release_fails_if_the_lease_was_revoked(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(3600)).await;
        let (_gate, closed) = watch::channel(false);
        let is_first = AtomicBool::new(true);
        proxy.rule(move |path, message| match path {
            // Block watches, so that only the release can detect the revocation.
            path if path.ends_with("/Watch") => Action::After(closed.clone()),
            path if puts(path, message, "m/") && is_first.swap(false, Ordering::SeqCst) => Action::DropResponse,
            _ => Action::Pass,
        });
        let guard = baton.mutex("m").lock().await.unwrap();
        server.revoke(guard.session()).await;
        assert_lost(guard.release().await, LossReason::Revoked);
    }
}
