//! Job queue: batches, visibility timeouts, dead-lettering and worker crashes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use baton_client::{Get, Outcome, Put};
use baton_recipes::{Error, Job, LossReason, NewJob, Queue};
use baton_test_cluster::grpc_proxy::Action;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;

use crate::queue_support::{
    ROOT, WAIT_QUEUE, claims, dead_reasons, is_queue_call, is_server_path, portable_mail,
    store_policy,
};
use crate::support::{Server, on_both, puts, session_of};

const ONE_MS: Duration = Duration::from_millis(1);

async fn mail(server: &Server) -> Queue {
    let queue = server.handle().await.queue("mail").unwrap();
    queue.backoff(ONE_MS, ONE_MS)
}

fn payloads(jobs: &[Job]) -> Vec<&[u8]> {
    jobs.iter().map(|job| &job.payload()[..]).collect()
}

on_both! {
    async fn overlapping_pushes_to_a_group_fill_the_queue_in_call_order(server: Server) {
        for (name, capacity) in [("roomy", 8_u8), ("tight", 5)] {
            let queue = server.handle().await.queue(name).unwrap().capacity(capacity.into());
            let pushes = (0..8_u8).map(|n| queue.push(NewJob::new([n]).group("g")));
            let mut results = futures_util::future::join_all(pushes).await.into_iter();
            for n in 0..capacity {
                let job = queue.pop().await.unwrap();
                assert_eq!(job.payload()[0], n);
                assert_eq!(*job.id(), results.next().unwrap().unwrap());
                job.ack().await.unwrap();
            }
            assert!(results.all(|result| matches!(result, Err(Error::Full { .. }))));
        }
    }

    async fn a_buried_job_is_dead_lettered_at_once(server: Server) {
        let queue = mail(&server).await;
        queue.push("job").await.unwrap();
        queue.pop().await.unwrap().bury("nonsense").await.unwrap();
        assert!(queue.is_empty().await.unwrap());
        assert_eq!(dead_reasons(&queue).await, ["nonsense"]);
    }

    async fn a_job_is_redelivered_after_its_visibility_timeout(server: Server) {
        let queue = mail(&server).await.attempts(2).time_limit(Duration::from_millis(100));
        queue.push("job").await.unwrap();
        let silent = queue.pop().await.unwrap();
        assert_eq!(silent.lost().await, LossReason::TimeLimit);
        assert!(!silent.is_held() && silent.heartbeat().is_err());
        let next = queue.time_limit(Duration::from_secs(60)).pop().await.unwrap();
        assert_eq!(next.attempt(), 2);
        assert!(next.last_error().unwrap().contains("no heartbeat"));
        assert!(matches!(silent.ack().await, Err(Error::Stale { .. })));
        next.ack().await.unwrap();
    }

    async fn a_heartbeat_restarts_the_visibility_timeout(server: Server) {
        let limit = Duration::from_secs(60);
        let queue = mail(&server).await.time_limit(limit);
        queue.push("job").await.unwrap();
        let job = queue.pop().await.unwrap();
        tokio::time::sleep(ONE_MS).await;
        let heartbeat = tokio::time::Instant::now();
        job.heartbeat().unwrap();
        let left = job.time_left().unwrap();
        assert!(job.is_held() && left + heartbeat.elapsed() >= limit, "{left:?}");
        job.ack().await.unwrap();
    }

    async fn push_all_reports_whether_a_job_was_deduplicated(server: Server) {
        let queue = mail(&server).await;
        let job = || NewJob::new("job").key("invoice/42");
        let first = queue.push(job()).await.unwrap();
        let second = queue.push_all([job()]).await.unwrap().remove(0);
        assert_eq!((&second.id, second.is_new), (&first, false));
        queue.pop().await.unwrap().ack().await.unwrap();
        assert!(queue.push_all([job()]).await.unwrap()[0].is_new);
        assert_eq!(queue.len().await.unwrap(), 1);
    }

    async fn a_byte_order_mark_is_dropped_from_text_and_json(server: Server) {
        let queue = mail(&server).await;
        queue.push("\u{feff}42").await.unwrap();
        let job = queue.pop().await.unwrap();
        assert_eq!((job.text().unwrap(), job.json::<u8>().unwrap()), ("42", 42));
    }

    async fn invalid_utf8_is_an_error_even_where_json_ignores_it(server: Server) {
        let queue = mail(&server).await;
        queue.push(b"[\"Zo\xeb\"]").await.unwrap();
        let job = queue.pop().await.unwrap();
        assert!(job.text().is_err() && job.json::<serde::de::IgnoredAny>().is_err());
    }

    async fn a_batch_takes_one_request(server: Server) {
        const JOBS: usize = 60;
        let (proxy, handle) = server.proxied_handle(Duration::from_secs(10)).await;
        let queue = handle.queue("mail").unwrap();
        let calls = proxy.count(is_queue_call);
        let names: Vec<String> = (0..JOBS).map(|job| job.to_string()).collect();
        queue.push_all(&names).await.unwrap();
        assert_eq!(calls.swap(0, Ordering::SeqCst), 1);
        let jobs = queue.pop_many(JOBS).await.unwrap();
        assert_eq!(payloads(&jobs), names.iter().map(String::as_bytes).collect::<Vec<_>>());
        // The portable path scans before it claims.
        let scans = usize::from(!is_server_path(&server).await);
        assert_eq!(calls.swap(0, Ordering::SeqCst), scans + 1);
        assert!(queue.ack_all(jobs).await.unwrap().is_empty());
        assert_eq!(calls.swap(0, Ordering::SeqCst), 1);
        assert_eq!(server.count(ROOT).await, 0);
    }

    async fn sixty_jobs_with_groups_keys_and_results_can_be_acknowledged_together(server: Server) {
        let queue = mail(&server).await;
        let jobs = (0..120).map(|job| NewJob::new("job").group((job % 60).to_string()).key(job.to_string()));
        queue.push_all(jobs).await.unwrap();
        let done = queue.pop_many(60).await.unwrap().into_iter().map(|job| {
            let results: Vec<_> = (0..10).map(|result| Put::new(format!("done/{}/{result}", job.id()), "")).collect();
            (job, results)
        });
        assert!(queue.ack_all_with(done).await.unwrap().is_empty());
        assert_eq!(server.count("done/").await, 600);
    }

    async fn a_batch_is_acknowledged_and_the_next_one_claimed(server: Server) {
        let queue = mail(&server).await;
        queue.push_all(["a", "b", "c", "d", "e"]).await.unwrap();
        let (_, first) = queue.ack_all_and_try_pop([], 2).await.unwrap();
        let (lost, second) = queue.ack_all_and_try_pop(first, 2).await.unwrap();
        assert_eq!(payloads(&second), [b"c", b"d"]);
        assert_eq!((lost.len(), queue.len().await.unwrap()), (0, 3));
    }

    async fn duplicates_in_a_portable_push_of_several_batches_do_not_count_against_the_capacity(server: Server) {
        let queue = portable_mail(&server).capacity(2);
        queue.push(NewJob::new("old").key("a")).await.unwrap();
        let jobs = ["a", "b", "b"].map(|key| NewJob::new(vec![0; 600_000]).key(key));
        queue.push_all(jobs).await.unwrap();
        assert_eq!(queue.len().await.unwrap(), 2);
    }

    async fn a_push_of_several_batches_that_exceeds_the_capacity_pushes_nothing(server: Server) {
        let queue = mail(&server).await.capacity(2);
        let error = queue.push_all(vec![vec![0; 600_000]; 3]).await.unwrap_err();
        assert!(matches!(error, Error::Full { jobs: 0, capacity: 2, .. }), "{error}");
        assert!(queue.is_empty().await.unwrap());
    }

    async fn a_push_that_is_refused_halfway_lists_the_pushed_jobs(server: Server) {
        let queue = mail(&server).await;
        let error = queue.push_all([vec![0], vec![0; 1_800_000], vec![0]]).await.unwrap_err();
        let Error::PartlyPushed { pushed, total: 3, source } = error else {
            panic!("{error}");
        };
        assert_eq!((pushed.len(), source.outcome()), (1, Outcome::NotDone));
        let queued = queue.pop_many(3).await.unwrap();
        assert_eq!(queued.iter().map(Job::id).collect::<Vec<_>>(), [&pushed[0].id]);
    }

    async fn a_batch_ack_skips_lost_jobs_and_their_results(server: Server) {
        let queue = mail(&server).await;
        queue.push_all(["a", "b", "c"]).await.unwrap();
        let jobs = queue.pop_many(3).await.unwrap();
        let lost = jobs[1].id().clone();
        server.client.delete(&jobs[1].fence().key[..]).await.unwrap();
        let done = jobs.into_iter().map(|job| {
            let result = format!("done/{}", String::from_utf8_lossy(job.payload()));
            (job, [Put::new(result, "by this worker")])
        });
        assert_eq!(queue.ack_all_with(done).await.unwrap(), [lost]);
        assert_eq!(server.count("done/").await, 2);
        assert_eq!(server.count("done/b").await, 0);
        assert_eq!(queue.pop().await.unwrap().payload(), "b");
    }

    async fn a_batch_claim_is_recovered_after_a_lost_response(server: Server) {
        let (proxy, handle) = server.proxied_handle(Duration::from_secs(10)).await;
        let queue = handle.queue("mail").unwrap().attempts(3);
        queue.push_all([NewJob::new("a"), NewJob::new("b").key("b")]).await.unwrap();
        proxy.once(Action::DropResponse, claims);
        let jobs = queue.pop_many(2).await.unwrap();
        assert_eq!(payloads(&jobs), [b"a", b"b"]);
        assert!(jobs.iter().all(|job| job.attempt() == 1));
        assert!(queue.ack_all(jobs).await.unwrap().is_empty());
        assert_eq!(server.count(ROOT).await, 0);
    }

    async fn a_partitioned_head_waiter_does_not_block_other_workers(server: Server) {
        // On the portable path, the waiter's key outlives the partition.
        let (proxy, handle) = server.proxied_handle(Duration::from_secs(3600)).await;
        let first = handle.queue("mail").unwrap();
        let first = tokio::spawn(async move { first.pop().await });
        server.wait_for_count(&format!("{ROOT}line/"), 1).await;
        let second = mail(&server).await;
        let second = tokio::spawn(async move { second.pop().await });
        server.wait_for_count(&format!("{ROOT}line/"), 2).await;
        proxy.cut();
        if is_server_path(&server).await {
            server.wait_for_count(WAIT_QUEUE, 1).await;
        }
        mail(&server).await.push("job").await.unwrap();
        assert_eq!(second.await.unwrap().unwrap().payload(), "job");
        first.abort();
    }

    async fn a_worker_with_a_stale_scan_claims_without_queueing(server: Server) {
        let (proxy, handle) = server.proxied_handle(Duration::from_secs(10)).await;
        let queue = handle.queue("mail").unwrap();
        let others = mail(&server).await;
        others.push_all((0..20).map(|job| job.to_string())).await.unwrap();
        // A waiter that never claims.
        server.client.put(Put::new(format!("{ROOT}line/1"), "")).await.unwrap();
        queue.try_pop().await.unwrap().unwrap().ack().await.unwrap();
        let _taken = others.try_pop_many(2).await.unwrap();
        let enqueues = proxy.count(|path, message| puts(path, message, &format!("{ROOT}line/")));
        assert_eq!(queue.pop().await.unwrap().payload(), "3");
        assert_eq!(enqueues.load(Ordering::SeqCst), 0);
    }

    async fn priority_order_holds_while_a_job_is_claimed(server: Server) {
        let queue = mail(&server).await;
        queue.push(NewJob::new("taken").priority(1)).await.unwrap();
        let _taken = queue.pop().await.unwrap();
        for (job, priority) in [("c", 1000), ("b", 7), ("a", 7)] {
            queue.push(NewJob::new(job).priority(priority).key(job)).await.unwrap();
        }
        for expected in ["b", "a", "c"] {
            let job = queue.try_pop().await.unwrap().unwrap();
            assert_eq!(job.payload(), expected);
            job.ack().await.unwrap();
        }
    }

    /// Jobs that need newer features are stored outside the prefix that earlier releases scan.
    async fn earlier_releases_see_plain_jobs_and_no_others(server: Server) {
        let queue = mail(&server).await;
        queue.push_all([
            NewJob::new("plain"),
            NewJob::new("grouped").group("a"),
            NewJob::new("keyed").key("a"),
            NewJob::new("delayed").delay(Duration::from_secs(60)),
        ]).await.unwrap();
        let jobs = server.client.get(Get::prefix(format!("{ROOT}job/"))).await.unwrap().kvs;
        assert_eq!(jobs.len(), 1);
        assert_eq!(jobs[0].value, "plain");
        assert_eq!(queue.len().await.unwrap(), 4);
    }

    async fn jobs_complete_once_and_in_group_order_when_workers_crash(server: Server) {
        const GROUPS: usize = 5;
        const JOBS: usize = 5;
        store_policy(&server, r#"{"backoff_ms": 1, "backoff_max_ms": 1}"#).await;
        let queue = mail(&server).await;
        let jobs = (0..GROUPS * JOBS).map(|job| {
            let (group, number) = (job % GROUPS, job / GROUPS);
            NewJob::new(format!("{group}/{number}")).group(group.to_string())
        });
        queue.push_all(jobs).await.unwrap();
        let server = Arc::new(server);
        let left = Arc::new(watch::Sender::new(GROUPS * JOBS));
        let workers = (0..5).map(|worker| tokio::spawn(work(server.clone(), left.clone(), worker)));
        futures_util::future::try_join_all(workers).await.unwrap();
        let done = server.client.get(Get::prefix("done/")).await.unwrap().kvs;
        assert_eq!(done.len(), GROUPS * JOBS);
        let mut last = BTreeMap::new();
        for result in done {
            assert_eq!(result.version, 1, "done twice: {:?}", result.key);
            let group = result.key[..result.key.len() - 2].to_vec();
            let before = last.insert(group, result.create_revision);
            assert!(before < Some(result.create_revision), "out of order: {:?}", result.key);
        }
        assert_eq!(server.count(ROOT).await, 1, "only the policy is left");
    }
}

/// Processes jobs until none is left, and simulates crashes at random.
async fn work(server: Arc<Server>, left: Arc<watch::Sender<usize>>, seed: u64) {
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut all_done = left.subscribe();
    loop {
        let handle = server.long_handle().await;
        let (queue, session) = (handle.queue("mail").unwrap(), session_of(&handle).await);
        let mut is_alive = true;
        while is_alive {
            let all_done = async { all_done.wait_for(|left| *left == 0).await.map(drop) };
            let jobs = tokio::select! {
                jobs = queue.pop_many(rng.random_range(1..4)) => jobs.unwrap(),
                _ = all_done => {
                    handle.shutdown().await.unwrap();
                    return;
                }
            };
            is_alive = rng.random_bool(0.8);
            for job in jobs {
                let done = format!("done/{}", String::from_utf8_lossy(job.payload()));
                if !is_alive {
                    server.revoke(&session).await;
                    assert!(job.ack_with([Put::new(done, "late")]).await.is_err());
                    break;
                }
                match rng.random_range(0..10) {
                    0 => {
                        job.fail("random failure").await.unwrap();
                    }
                    1 => drop(job),
                    _ => {
                        job.ack_with([Put::new(done, "")]).await.unwrap();
                        left.send_modify(|left| *left -= 1);
                    }
                }
            }
        }
    }
}
