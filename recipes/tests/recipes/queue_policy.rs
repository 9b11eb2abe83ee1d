//! Job queue: the stored policy, pausing, and how attempts are counted.

use std::time::Duration;

use baton_client::{Delete, Get, Put, Txn};
use baton_recipes::{Error, Failed, LossReason, NewJob};
use baton_test_cluster::grpc_proxy::Action;
use tokio::sync::watch;

use crate::queue_support::{
    CLAIMS, PAUSED, ROOT, WAIT_QUEUE, claims, is_server_path, mail, store_policy,
};
use crate::support::{Server, on_both, session_of};

const HOUR: Duration = Duration::from_secs(3600);

/// Changes the queue between a worker's scan and its claim, and returns whether the worker got a job.
async fn claims_despite(server: &Server, change: impl AsyncFnOnce()) -> bool {
    let (proxy, handle) = server.proxied_handle(HOUR).await;
    let ((gate, closed), (sent, mut is_sent)) = (watch::channel(false), watch::channel(false));
    proxy.rule(move |path, message| match claims(path, message) {
        true => {
            sent.send_replace(true);
            Action::After(closed.clone())
        }
        false => Action::Pass,
    });
    let queue = handle.queue("mail").unwrap();
    let trying = tokio::spawn(async move { queue.try_pop().await });
    is_sent.wait_for(|sent| *sent).await.unwrap();
    change().await;
    gate.send_replace(true);
    trying.await.unwrap().unwrap().is_some()
}

on_both! {
    async fn the_policy_limits_attempts(server: Server) {
        store_policy(&server, r#"{"attempts": 2, "backoff_ms": 1}"#).await;
        let queue = mail(&server).await;
        queue.push("job").await.unwrap();
        assert_ne!(queue.pop().await.unwrap().fail("first").await.unwrap(), Failed::Dead);
        assert_eq!(queue.pop().await.unwrap().fail("second").await.unwrap(), Failed::Dead);
    }

    async fn a_job_has_25_attempts_unless_the_policy_lifts_the_limit(server: Server) {
        let queue = mail(&server).await;
        queue.push_all(["a", "b"]).await.unwrap();
        assert_eq!(queue.pop().await.unwrap().max_attempts(), Some(25));
        queue.view().update_policy(|it| it.attempts = Some(0)).await.unwrap();
        assert_eq!(queue.pop().await.unwrap().max_attempts(), None);
    }

    async fn a_policy_update_changes_and_removes_only_its_own_settings(server: Server) {
        store_policy(&server, r#"{"attempts": 2, "capacity": 3}"#).await;
        let view = mail(&server).await.view();
        let policy = view.update_policy(|it| (it.capacity, it.concurrency) = (None, Some(4))).await.unwrap();
        assert_eq!((policy.attempts, policy.capacity, policy.concurrency), (Some(2), None, Some(4)));
    }

    async fn the_policy_sets_the_backoff(server: Server) {
        store_policy(&server, r#"{"backoff_ms": 7200000}"#).await;
        let queue = mail(&server).await;
        queue.push("job").await.unwrap();
        let job = queue.pop().await.unwrap();
        let enqueued = job.enqueued().unwrap();
        let failed = job.fail("no").await.unwrap();
        assert!(matches!(failed, Failed::Again(at) if at > enqueued + HOUR), "{failed:?}");
    }

    async fn a_handle_overrides_the_policy(server: Server) {
        store_policy(&server, r#"{"attempts": 1, "backoff_ms": 3600000, "time_limit_ms": 1}"#).await;
        let queue = mail(&server).await.attempts(2).time_limit(HOUR).backoff(Duration::ZERO, Duration::ZERO);
        queue.push("job").await.unwrap();
        queue.pop().await.unwrap().fail("first").await.unwrap();
        let job = queue.pop().await.unwrap();
        assert_eq!((job.attempt(), job.time_limit()), (2, Some(HOUR)));
    }

    async fn the_policy_sets_the_visibility_timeout(server: Server) {
        store_policy(&server, r#"{"time_limit_ms": 50, "backoff_ms": 1}"#).await;
        let queue = mail(&server).await;
        queue.push("job").await.unwrap();
        let silent = queue.pop().await.unwrap();
        assert_eq!(silent.lost().await, LossReason::TimeLimit);
        assert_eq!(queue.pop().await.unwrap().attempt(), 2);
    }

    async fn a_handle_cannot_raise_the_capacity_of_the_policy(server: Server) {
        let queue = mail(&server).await;
        queue.push("before the policy").await.unwrap();
        store_policy(&server, r#"{"capacity": 2}"#).await;
        for handle in [queue.clone(), queue.clone().capacity(10)] {
            let error = handle.push_all(["a", "b"]).await.unwrap_err();
            assert!(matches!(error, Error::Full { jobs: 1, capacity: 2, .. }), "{error}");
        }
        store_policy(&server, r#"{"capacity": 3}"#).await;
        queue.push_all(["a", "b"]).await.unwrap();
    }

    async fn a_paused_queue_delivers_nothing_until_it_is_resumed(server: Server) {
        server.client.put(Put::new(PAUSED, "")).await.unwrap();
        let queue = mail(&server).await;
        queue.push(NewJob::new("job").delay(Duration::from_millis(1))).await.unwrap();
        let worker = queue.clone();
        let worker = tokio::spawn(async move { worker.pop().await });
        server.wait_for_count(WAIT_QUEUE, 1).await;
        assert!(queue.try_pop().await.unwrap().is_none());
        server.client.delete(PAUSED).await.unwrap();
        assert_eq!(worker.await.unwrap().unwrap().payload(), "job");
    }

    async fn a_pause_stops_a_claim_that_is_in_flight(server: Server) {
        mail(&server).await.push("job").await.unwrap();
        let pause = async || drop(server.client.put(Put::new(PAUSED, "")).await.unwrap());
        assert!(!claims_despite(&server, pause).await);
    }

    async fn a_worker_at_the_concurrency_limit_waits_for_an_acknowledgement(server: Server) {
        store_policy(&server, r#"{"concurrency": 2}"#).await;
        let queue = mail(&server).await;
        queue.push_all(["a", "b", "c"]).await.unwrap();
        let mut jobs = queue.pop_many(3).await.unwrap();
        assert_eq!(jobs.len(), 2);
        let worker = tokio::spawn(async move { queue.pop().await });
        server.wait_for_count(WAIT_QUEUE, 1).await;
        jobs.remove(0).ack().await.unwrap();
        assert_eq!(worker.await.unwrap().unwrap().payload(), "c");
    }

    async fn the_concurrency_limit_stops_a_claim_that_is_in_flight(server: Server) {
        store_policy(&server, r#"{"concurrency": 1}"#).await;
        let other = mail(&server).await;
        other.push("job").await.unwrap();
        let mut held = None;
        let take_the_slot = async || {
            other.push(NewJob::new("urgent").priority(0)).await.unwrap();
            held = Some(other.pop().await.unwrap());
        };
        assert!(!claims_despite(&server, take_the_slot).await);
    }

    async fn a_job_that_is_abandoned_twice_backs_off(server: Server) {
        store_policy(&server, r#"{"backoff_ms": 3600000}"#).await;
        let queue = mail(&server).await;
        queue.push_all(["poison", "good"]).await.unwrap();
        for attempt in [1, 2] {
            let handle = server.long_handle().await;
            let job = handle.queue("mail").unwrap().pop().await.unwrap();
            assert_eq!((&job.payload()[..], job.attempt()), (&b"poison"[..], attempt));
            server.revoke(&session_of(&handle).await).await;
        }
        assert_eq!(queue.pop().await.unwrap().payload(), "good");
        assert_eq!(queue.counts().await.unwrap().delayed, 1);
    }

    async fn dropping_a_job_and_closing_the_session_is_not_an_attempt(server: Server) {
        let handle = server.long_handle().await;
        let queue = handle.queue("mail").unwrap();
        queue.push("job").await.unwrap();
        drop(queue.pop().await.unwrap());
        handle.shutdown().await.unwrap();
        assert_eq!(mail(&server).await.pop().await.unwrap().attempt(), 1);
    }

    async fn a_job_that_a_panic_drops_has_failed(server: Server) {
        store_policy(&server, r#"{"backoff_ms": 1}"#).await;
        let queue = mail(&server).await;
        queue.push("job").await.unwrap();
        let job = queue.pop().await.unwrap();
        tokio::spawn(async move { panic!("cannot handle {job:?}") }).await.unwrap_err();
        let again = queue.pop().await.unwrap();
        assert_eq!((again.attempt(), again.last_error()), (2, Some("the worker panicked")));
    }

    async fn a_job_learns_that_its_claim_was_removed(server: Server) {
        let queue = mail(&server).await;
        queue.push("job").await.unwrap();
        let job = queue.pop().await.unwrap();
        let lost = job.lost();
        server.client.delete(Delete::prefix(CLAIMS)).await.unwrap();
        assert_eq!(lost.await, LossReason::Removed);
        assert!(!job.is_held());
    }

    async fn a_job_distinguishes_a_revoked_session_from_a_removed_claim(server: Server) {
        let handle = server.long_handle().await;
        let queue = handle.queue("mail").unwrap();
        queue.push("job").await.unwrap();
        let job = queue.pop().await.unwrap();
        server.revoke(&session_of(&handle).await).await;
        assert_eq!(job.lost().await, LossReason::Revoked);
    }

    async fn a_claim_promotes_a_bounded_number_of_due_jobs(server: Server) {
        let queue = mail(&server).await;
        queue.push_all(vec![NewJob::new("job").delay(HOUR); 300]).await.unwrap();
        // Moves the due times into the past, all at once from a worker's point of view.
        let later = format!("{ROOT}later/");
        let entries = server.client.get(Get::prefix(&later)).await.unwrap().kvs;
        server.client.delete(Delete::prefix(&later)).await.unwrap();
        for entries in entries.chunks(100) {
            let due = entries.iter().map(|entry| {
                let key = [later.as_bytes(), b"00000000000001", &entry.key[later.len() + 14..]].concat();
                Put::new(key, &entry.value)
            });
            server.client.txn(due.fold(Txn::new(), Txn::then)).await.unwrap();
        }
        let job = queue.try_pop().await.unwrap().unwrap();
        let mut promoted = server.client.get(Get::prefix(format!("{ROOT}item/"))).await.unwrap().kvs;
        if is_server_path(&server).await {
            // The leader promotes due jobs too, at other revisions.
            promoted.retain(|entry| entry.create_revision == job.token().revision());
        }
        assert!(promoted.len() <= 150);
    }
}
