//! Scenarios for the job queue.

use std::time::Duration;

use crate::conformance::driver::{
    Call::*, Ending, Error, NewJob, Resource, Resource::*, failure_reason,
};
use crate::conformance::harness::Test;

const HOUR: Duration = Duration::from_secs(3600);
const ONE_ATTEMPT: Resource = RetriedJob(1, Duration::from_millis(1));
const TWO_ATTEMPTS: Resource = RetriedJob(2, Duration::from_millis(1));

pub fn job(payload: &'static str) -> NewJob {
    NewJob {
        payload,
        ..NewJob::default()
    }
}

/// Acknowledges jobs until none is available, and returns their payloads.
async fn drain(t: &Test) -> Vec<String> {
    let mut payloads = Vec::new();
    loop {
        match t.try_acquire(Job).await {
            Ok(worker) => payloads.push(worker.finish().await.payload),
            Err(Error::NotAcquired) => return payloads,
            Err(error) => panic!("{error:?}"),
        }
    }
}

scenarios! {
    // etcd's services have only locks and elections.
    all - lock_service - lock_service_etcd + grpc_polling;

    async fn jobs_are_delivered_by_priority_and_then_in_fifo_order(t: Test) {
        for (payload, priority) in [("b", None), ("d", Some(65535)), ("a", Some(2)), ("c", None)] {
            t.call(Push(NewJob { priority, ..job(payload) })).await;
        }
        assert_eq!(drain(&t).await, ["a", "b", "c", "d"]);
        t.until_keys("baton.recipes/queue/*/", 0).await;
    }

    async fn a_queue_does_not_deliver_jobs_of_a_queue_with_a_longer_name(t: Test) {
        t.named("*s").call(Push(job("a"))).await;
        assert!(t.is_unavailable(Job).await);
        assert_eq!(t.call(JobCounts).await, "");
    }

    async fn a_claimed_job_is_not_delivered_to_another_worker(t: Test) {
        t.call(Push(job("a"))).await;
        let _worker = t.acquire(Job).await;
        assert!(t.is_unavailable(Job).await);
        assert_eq!(t.call(JobCounts).await, "1 claimed");
    }

    async fn waiting_workers_get_jobs_in_fifo_order(t: Test) {
        let workers = [t.enqueue(Job).await, t.enqueue(Job).await, t.enqueue(Job).await];
        for (worker, payload) in workers.into_iter().zip(["a", "b", "c"]) {
            t.call(Push(job(payload))).await;
            assert_eq!(worker.granted().await.finish().await.payload, payload);
        }
    }

    async fn a_returned_or_abandoned_job_keeps_its_position(t: Test) {
        for payload in ["a", "b", "c"] {
            t.call(Push(job(payload))).await;
        }
        let (returned, abandoned) = (t.acquire(Job).await, t.acquire(Job).await);
        returned.end(Ending::Return).await.unwrap();
        t.revoke(&abandoned).await;
        t.call(Push(NewJob { priority: Some(1), ..job("urgent") })).await;
        assert_eq!(drain(&t).await, ["urgent", "a", "b", "c"]);
    }

    async fn a_revoked_worker_loses_its_job_to_a_waiting_worker(t: Test) {
        t.call(Push(job("a"))).await;
        let (revoked, next) = (t.acquire(Job).await, t.enqueue(Job).await);
        t.revoke(&revoked).await;
        let next = next.granted().await;
        assert!(next.grant.token > revoked.grant.token);
        assert!(revoked.end(Ending::Done).await.is_err());
        assert_eq!(next.finish().await.payload, "a");
    }

    async fn a_failed_job_is_retried_and_then_dead_lettered_with_its_last_reason(t: Test) {
        t.call(Push(job("a"))).await;
        for (code, outcome) in [(3, "retry"), (4, "dead")] {
            let worker = t.acquire(TWO_ATTEMPTS).await;
            assert_eq!(worker.end(Ending::Fail(code)).await.unwrap(), outcome);
        }
        assert_eq!(t.call(JobCounts).await, "1 dead");
        assert_eq!(t.call(DeadJobs).await, format!("a 2 {}", failure_reason(4)));
    }

    async fn a_failed_job_is_unavailable_during_its_backoff(t: Test) {
        t.call(Push(job("a"))).await;
        t.acquire(RetriedJob(2, HOUR)).await.end(Ending::Fail(1)).await.unwrap();
        assert!(t.is_unavailable(Job).await);
        assert_eq!(t.call(JobCounts).await, "1 delayed");
    }

    async fn a_job_that_kills_every_worker_is_dead_lettered(t: Test) {
        t.call(Push(job("a"))).await;
        for _ in 0..2 {
            t.revoke(&t.acquire(TWO_ATTEMPTS).await).await;
        }
        assert!(t.is_unavailable(TWO_ATTEMPTS).await);
        let dead = t.call(DeadJobs).await;
        assert!(dead.contains("2 workers in a row"), "{dead}");
        t.until_keys("baton.recipes/queue/*/attempt/", 0).await;
    }

    async fn a_discarded_job_leaves_no_key(t: Test) {
        let id = t.call(Push(job("a"))).await;
        t.acquire(ONE_ATTEMPT).await.end(Ending::Fail(1)).await.unwrap();
        assert_eq!(t.call(Discard(id)).await, "1");
        t.until_keys("baton.recipes/queue/*/", 0).await;
    }

    async fn a_dead_job_is_not_revived_while_its_deduplication_key_is_in_use(t: Test) {
        let push = |payload| Push(NewJob { key: Some("k"), ..job(payload) });
        let dead = t.call(push("dead")).await;
        t.acquire(ONE_ATTEMPT).await.end(Ending::Fail(1)).await.unwrap();
        assert_ne!(t.call(push("other")).await, dead);
        assert_eq!(t.call(Revive(dead)).await, "0");
    }

    async fn a_revived_job_reserves_its_deduplication_key_again(t: Test) {
        let push = |payload| Push(NewJob { key: Some("k"), ..job(payload) });
        let dead = t.call(push("dead")).await;
        t.acquire(ONE_ATTEMPT).await.end(Ending::Fail(1)).await.unwrap();
        assert_eq!(t.call(Revive(dead.clone())).await, "1");
        assert_eq!(t.call(Revive(dead.clone())).await, "0");
        assert_eq!(t.call(push("duplicate")).await, dead);
        assert_eq!(drain(&t).await, ["dead"]);
    }

    async fn a_delayed_job_is_not_delivered_early(t: Test) {
        let (delay, start) = (Duration::from_millis(200), tokio::time::Instant::now());
        t.call(Push(NewJob { delay: Some(HOUR), ..job("later") })).await;
        t.call(Push(NewJob { delay: Some(delay), ..job("soon") })).await;
        let worker = t.acquire(Job).await;
        assert!(start.elapsed() >= delay);
        assert_eq!(worker.grant.payload, "soon");
        assert_eq!(t.call(JobCounts).await, "1 claimed, 1 delayed");
    }

    async fn a_deduplication_key_is_reserved_until_its_job_is_done(t: Test) {
        let push = Push(NewJob { key: Some("invoice/42"), ..job("a") });
        let id = t.call(push.clone()).await;
        assert_eq!(t.call(push.clone()).await, id);
        assert_eq!(drain(&t).await, ["a"]);
        assert_ne!(t.call(push).await, id);
    }

    async fn a_full_queue_rejects_jobs_until_one_is_done(t: Test) {
        let push = Push(NewJob { capacity: Some(1), ..job("a") });
        t.call(push.clone()).await;
        assert_eq!(t.try_call(push.clone()).await, Err(Error::QueueFull));
        t.acquire(Job).await.finish().await;
        t.call(push).await;
    }

    async fn the_jobs_of_a_group_run_one_at_a_time(t: Test) {
        for payload in ["a1", "a2", "b1", "a3"] {
            t.call(Push(NewJob { group: Some(&payload[..1]), ..job(payload) })).await;
        }
        let first = t.acquire(TWO_ATTEMPTS).await;
        assert_eq!(drain(&t).await, ["b1"]);
        assert_eq!(t.call(JobCounts).await, "1 claimed, 2 blocked");
        // A retry blocks the group, and a dead-lettered job does not.
        first.end(Ending::Fail(1)).await.unwrap();
        let retry = t.acquire(TWO_ATTEMPTS).await;
        assert_eq!(retry.grant.payload, "a1");
        retry.end(Ending::Fail(1)).await.unwrap();
        assert_eq!(drain(&t).await, ["a2", "a3"]);
    }
}

scenarios! {
    // batonctl does not tell its command the attempt number or the last error, and etcd's services have no jobs.
    [rust, rust_etcd, grpc, grpc_polling, session];

    async fn failures_and_crashes_count_as_attempts_but_returns_do_not(t: Test) {
        let limited = || t.acquire(RetriedJob(3, Duration::from_millis(1)));
        t.call(Push(job("a"))).await;
        limited().await.end(Ending::Return).await.unwrap();
        let first = limited().await;
        assert_eq!((first.grant.attempt, &*first.grant.last_error), (1, ""));
        first.end(Ending::Fail(3)).await.unwrap();
        let second = limited().await;
        assert_eq!((second.grant.attempt, &second.grant.last_error), (2, &failure_reason(3)));
        t.revoke(&second).await;
        assert_eq!(limited().await.grant.attempt, 3);
    }

    async fn a_revived_job_starts_again_at_attempt_one(t: Test) {
        let id = t.call(Push(job("a"))).await;
        t.acquire(ONE_ATTEMPT).await.end(Ending::Fail(1)).await.unwrap();
        t.call(Revive(id)).await;
        assert_eq!(t.acquire(ONE_ATTEMPT).await.grant.attempt, 1);
    }
}
