//! Scenarios for queue policies and management.

use std::time::Duration;

use super::job_queue::job;
use crate::conformance::driver::{
    Call::*, Ending, Error, NewJob, Policy, Resource, Resource::*, failure_reason,
};
use crate::conformance::harness::Test;

const HOUR: Duration = Duration::from_secs(3600);
const ONE_ATTEMPT: Resource = RetriedJob(1, Duration::from_millis(1));

fn delayed(payload: &'static str, delay: Duration) -> NewJob {
    NewJob {
        delay: Some(delay),
        ..job(payload)
    }
}

fn grouped(payload: &'static str) -> NewJob {
    NewJob {
        group: Some("g"),
        ..job(payload)
    }
}

/// Pushes a job into an empty queue and dead-letters it. Returns its ID.
async fn dead(t: &Test, payload: &'static str) -> String {
    let id = t.call(Push(job(payload))).await;
    let worker = t.acquire(ONE_ATTEMPT).await;
    worker.end(Ending::Fail(3)).await.unwrap();
    id
}

/// Pushes jobs into an empty queue, and returns the IDs of a dead, a delayed, an available and a blocked one.
async fn one_in_each_unclaimed_state(t: &Test) -> Vec<String> {
    let mut ids = vec![dead(t, "dead").await];
    for job in [
        delayed("delayed", HOUR),
        grouped("available"),
        grouped("blocked"),
    ] {
        ids.push(t.call(Push(job)).await);
    }
    ids
}

scenarios! {
    // etcd's services have only locks and elections.
    all - lock_service - lock_service_etcd;

    async fn a_change_of_the_policy_keeps_the_other_settings(t: Test) {
        t.call(SetPolicy(Policy { attempts: Some(3), ..Policy::default() })).await;
        let policy = t.call(SetPolicy(Policy { capacity: Some(9), ..Policy::default() })).await;
        assert_eq!(policy, Policy::describe(Some(3), Some(9)));
        t.call(ResetPolicy).await;
        t.until_keys("baton.recipes/queue/*/", 0).await;
    }

    async fn an_invalid_policy_is_rejected(t: Test) {
        let zero = Policy { capacity: Some(0), ..Policy::default() };
        assert_eq!(t.try_call(SetPolicy(zero)).await, Err(Error::Invalid));
    }

    async fn the_stored_capacity_limits_every_producer(t: Test) {
        t.call(SetPolicy(Policy { capacity: Some(1), ..Policy::default() })).await;
        t.call(Push(job("a"))).await;
        let push = Push(NewJob { capacity: Some(5), ..job("b") });
        assert_eq!(t.try_call(push).await, Err(Error::QueueFull));
    }

    async fn the_stored_attempts_dead_letter_an_abandoned_job(t: Test) {
        t.call(SetPolicy(Policy { attempts: Some(1), ..Policy::default() })).await;
        t.call(Push(job("a"))).await;
        t.revoke(&t.acquire(Job).await).await;
        assert!(t.is_unavailable(Job).await);
        assert_eq!(t.call(JobCounts).await, "1 dead");
    }

    async fn the_stored_backoff_delays_a_job_that_is_abandoned_repeatedly(t: Test) {
        t.call(SetPolicy(Policy { backoff: Some(HOUR), ..Policy::default() })).await;
        for payload in ["a", "b"] {
            t.call(Push(job(payload))).await;
        }
        for _ in 0..2 {
            t.revoke(&t.acquire(Job).await).await;
        }
        assert_eq!(t.acquire(Job).await.finish().await.payload, "b");
        assert_eq!(t.call(Jobs("delayed")).await, "a");
    }

    async fn the_concurrency_limit_holds_a_worker_back_until_a_job_is_done(t: Test) {
        t.call(SetPolicy(Policy { concurrency: Some(1), ..Policy::default() })).await;
        for payload in ["a", "b"] {
            t.call(Push(job(payload))).await;
        }
        let (first, second) = (t.acquire(Job).await, t.enqueue(Job).await);
        assert_eq!(t.call(JobCounts).await, "1 available, 1 claimed");
        first.finish().await;
        assert_eq!(second.granted().await.finish().await.payload, "b");
    }

    async fn a_paused_queue_accepts_jobs_and_delivers_them_when_it_is_resumed(t: Test) {
        t.call(Pause).await;
        let worker = t.enqueue(Job).await;
        t.call(Push(job("a"))).await;
        assert!(t.is_unavailable(Job).await);
        assert_eq!(t.call(JobCounts).await, "1 available");
        t.call(Resume).await;
        assert_eq!(worker.granted().await.finish().await.payload, "a");
    }

    async fn a_queue_is_listed_while_it_has_jobs_or_settings(t: Test) {
        assert_eq!(t.call(QueueStatus).await, "unlisted");
        t.call(Push(job("a"))).await;
        assert_eq!(t.call(QueueStatus).await, "active");
        t.call(Pause).await;
        t.call(Purge(&[])).await;
        assert_eq!(t.call(QueueStatus).await, "paused");
    }

    async fn available_jobs_are_listed_in_delivery_order(t: Test) {
        t.call(Push(job("claimed"))).await;
        let _worker = t.acquire(Job).await;
        let urgent = NewJob { priority: Some(1), ..job("a") };
        for job in [job("b"), grouped("c"), urgent, job("d"), job("e")] {
            t.call(Push(job)).await;
        }
        assert_eq!(t.call(Jobs("available")).await, "a, b, c, d, e");
        assert_eq!(t.call(Jobs("claimed")).await, "claimed");
    }

    async fn a_job_is_listed_and_found_in_its_state(t: Test) {
        let ids = one_in_each_unclaimed_state(&t).await;
        for (id, state) in ids.into_iter().zip(["dead", "delayed", "available", "blocked"]) {
            assert_eq!(t.call(Jobs(state)).await, state);
            let found = t.call(Inspect(id)).await;
            assert!(found.starts_with(&format!("{state} {state} ")), "{found}");
        }
    }

    async fn a_job_shows_its_attempts_and_last_error_until_it_is_done(t: Test) {
        let id = t.call(Push(job("a"))).await;
        assert_eq!(t.call(Inspect(id.clone())).await, "a available 0");
        t.acquire(RetriedJob(3, HOUR)).await.end(Ending::Fail(3)).await.unwrap();
        let reason = failure_reason(3);
        assert_eq!(t.call(Inspect(id.clone())).await, format!("a delayed 1 {reason}"));
        t.call(RunNow(vec![id.clone()])).await;
        let worker = t.acquire(Job).await;
        assert_eq!(t.call(Inspect(id.clone())).await, format!("a claimed 2 {reason}"));
        worker.finish().await;
        assert_eq!(t.call(Inspect(id)).await, "not found");
    }

    async fn cancelled_jobs_leave_no_key(t: Test) {
        let ids = one_in_each_unclaimed_state(&t).await;
        assert_eq!(t.call(Cancel(ids.clone())).await, "4");
        t.until_keys("baton.recipes/queue/*/", 0).await;
        assert_eq!(t.call(Cancel(ids)).await, "0");
    }

    async fn the_worker_of_a_cancelled_job_cannot_acknowledge_it(t: Test) {
        let id = t.call(Push(job("a"))).await;
        let worker = t.acquire(Job).await;
        assert_eq!(t.call(Cancel(vec![id])).await, "1");
        assert!(worker.end(Ending::Done).await.is_err());
        t.until_keys("baton.recipes/queue/*/", 0).await;
    }

    async fn a_cancellation_frees_the_deduplication_key_and_unblocks_the_group(t: Test) {
        let unique = |payload| Push(NewJob { key: Some("k"), ..grouped(payload) });
        let id = t.call(unique("a")).await;
        t.call(Push(grouped("b"))).await;
        t.call(Cancel(vec![id.clone()])).await;
        assert_ne!(t.call(unique("c")).await, id);
        assert_eq!(t.acquire(Job).await.finish().await.payload, "b");
    }

    async fn running_a_delayed_job_now_wakes_a_waiting_worker(t: Test) {
        let id = t.call(Push(delayed("a", HOUR))).await;
        let worker = t.enqueue(Job).await;
        assert_eq!(t.call(RunNow(vec![id.clone()])).await, "1");
        let _worker = worker.granted().await;
        assert_eq!(t.call(RunNow(vec![id])).await, "0");
    }

    async fn a_purge_keeps_claimed_jobs_unless_it_names_them(t: Test) {
        t.call(Push(job("claimed"))).await;
        let _worker = t.acquire(Job).await;
        one_in_each_unclaimed_state(&t).await;
        assert_eq!(t.call(Purge(&["delayed"])).await, "1");
        assert_eq!(t.call(Purge(&[])).await, "3");
        assert_eq!(t.call(JobCounts).await, "1 claimed");
        assert_eq!(t.call(Purge(&["claimed"])).await, "1");
        t.until_keys("baton.recipes/queue/*/", 0).await;
    }

    async fn all_dead_jobs_are_revived_or_discarded_in_one_call(t: Test) {
        for payload in ["a", "b"] {
            dead(&t, payload).await;
        }
        assert_eq!(t.call(DiscardAll).await, "2");
        for payload in ["c", "d"] {
            dead(&t, payload).await;
        }
        assert_eq!(t.call(ReviveAll).await, "2");
        assert_eq!(t.call(JobCounts).await, "2 available");
    }
}

scenarios! {
    // etcd has no leader task that deletes jobs, and its services have no jobs.
    [rust, grpc, cli, session];

    async fn a_dead_job_is_deleted_after_the_retention(t: Test) {
        dead(&t, "a").await;
        let dead_retention = Some(Duration::from_millis(1));
        t.call(SetPolicy(Policy { dead_retention, ..Policy::default() })).await;
        t.until_keys("baton.recipes/queue/*/body/", 0).await;
    }
}

scenarios! {
    // Portable mode does not mark superseded jobs.
    [rust, grpc, cli, session];

    async fn a_superseded_job_stays_dead_after_the_newer_job_is_done(t: Test) {
        let push = |payload| Push(NewJob { key: Some("k"), ..job(payload) });
        let older = t.call(push("older")).await;
        t.acquire(ONE_ATTEMPT).await.end(Ending::Fail(1)).await.unwrap();
        t.call(push("newer")).await;
        t.acquire(Job).await.finish().await;
        assert_eq!(t.call(Revive(older)).await, "0");
    }
}
