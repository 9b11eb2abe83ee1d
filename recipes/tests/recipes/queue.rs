//! Job queue: idempotent retries, fenced acknowledgements and worker wake-ups.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use baton_client::{Client, Delete, Op, Outcome, Put, Txn};
use baton_recipes::{Baton, Error, Job, JobState, LossReason, NewJob, Queue};
use baton_test_cluster::grpc_proxy::{Action, Proxy};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::queue_support::{
    CLAIMS, JOBS, WAIT_QUEUE, acks, claims, fails, is_queue_call, is_server_path, listed,
    next_jobs, portable_mail, pushes,
};
use crate::server_pool::run_test;
use crate::support::{
    Server, baton, count_watch_streams, deletes, drop_without_runtime, on_both, open, session_of,
    single_session,
};

async fn mail(server: &Server) -> Queue {
    server.handle().await.queue("mail").unwrap()
}

/// Opens the queue with a new session of `client`.
async fn mail_through(client: &Client) -> Queue {
    // A replaced session would change the order of the waiting workers.
    let builder = Baton::builder(client).ttl(Duration::from_secs(3600));
    open(builder).await.queue("mail").unwrap()
}

fn popping(queue: &Queue) -> JoinHandle<Result<Job, Error>> {
    let queue = queue.clone();
    tokio::spawn(async move { queue.pop().await })
}

/// Starts a `pop` through the proxy, and returns once it waits for a job.
async fn idle_worker(
    server: &Server,
    proxy: &Proxy,
    client: &Client,
) -> JoinHandle<Result<Job, Error>> {
    let mut watched = count_watch_streams(proxy);
    let worker = popping(&mail_through(client).await);
    server.wait_for_count(WAIT_QUEUE, 1).await;
    if !is_server_path(server).await {
        watched.wait_for(|streams| *streams >= 1).await.unwrap();
    }
    worker
}

/// Applies `first` to the first matching call. Later matching calls wait for the returned gate.
fn first_then_gate(
    proxy: &Proxy,
    first: impl Fn() -> Action + Send + Sync + 'static,
    matches: impl Fn(&str, &[u8]) -> bool + Send + Sync + 'static,
) -> watch::Sender<bool> {
    let (gate, closed) = watch::channel(false);
    let met = AtomicUsize::new(0);
    proxy.rule(move |path, message| {
        if !matches(path, message) {
            Action::Pass
        } else if met.fetch_add(1, Ordering::SeqCst) == 0 {
            first()
        } else {
            Action::After(closed.clone())
        }
    });
    gate
}

on_both! {
    async fn a_woken_worker_gets_the_best_job_and_not_the_one_that_woke_it(server: Server) {
        let (proxy, client) = server.proxy().await;
        let worker = idle_worker(&server, &proxy, &client).await;
        // Both events come in one notification, the worse job's first.
        let both = Txn::new()
            .then(Put::new(format!("{JOBS}00009/worse"), "worse"))
            .then(Put::new(format!("{JOBS}00001/better"), "better"));
        server.client.txn(both).await.unwrap();
        assert_eq!(worker.await.unwrap().unwrap().payload(), "better");
    }

    async fn a_retried_push_is_deduplicated(server: Server) {
        let (proxy, client) = server.proxy().await;
        let gate = first_then_gate(&proxy, || Action::DropResponse, pushes);
        let producer = mail_through(&client).await;
        let push = tokio::spawn(async move { producer.push("once").await });
        // The job is done and gone before the push is sent again.
        let queue = mail(&server).await;
        queue.pop().await.unwrap().ack().await.unwrap();
        gate.send_replace(true);
        push.await.unwrap().unwrap();
        assert_eq!(server.count(JOBS).await, 0);
    }

    async fn a_duplicate_push_after_the_ack_pushes_nothing(server: Server) {
        let (proxy, client) = server.proxy().await;
        proxy.once(Action::Withhold, pushes);
        // Keep the producer alive: the duplicate needs its lease.
        let producer = mail_through(&client).await;
        producer.push("once").await.unwrap();
        mail(&server).await.pop().await.unwrap().ack().await.unwrap();
        assert_eq!(proxy.deliver().await, 1);
        assert_eq!(server.count(JOBS).await, 0);
    }

    async fn a_duplicate_claim_after_the_release_claims_nothing(server: Server) {
        let (proxy, client) = server.proxy().await;
        proxy.once(Action::Withhold, claims);
        let queue = mail_through(&client).await;
        queue.push("job").await.unwrap();
        queue.pop().await.unwrap().release().await.unwrap();
        assert_eq!(proxy.deliver().await, 1);
        assert_eq!(server.count(CLAIMS).await, 0);
    }

    async fn a_duplicate_of_a_failed_claim_claims_nothing(server: Server) {
        let (proxy, client) = server.proxy().await;
        let (sent, mut is_sent) = watch::channel(false);
        let keep = move || {
            sent.send_replace(true);
            Action::Withhold
        };
        let gate = first_then_gate(&proxy, keep, claims);
        let (slow, quick) = (mail_through(&client).await, mail(&server).await);
        quick.push("job").await.unwrap();
        let trying = slow.clone();
        let trying = tokio::spawn(async move { trying.try_pop().await });
        is_sent.wait_for(|sent| *sent).await.unwrap();
        let job = quick.pop().await.unwrap();
        gate.send_replace(true);
        assert!(trying.await.unwrap().unwrap().is_none());
        job.release().await.unwrap();
        proxy.deliver().await;
        assert_eq!(server.count(CLAIMS).await, 0);
    }

    async fn a_claim_is_recovered_when_its_retry_is_denied(server: Server) {
        let (proxy, client) = server.proxy().await;
        let sent = AtomicUsize::new(0);
        proxy.rule(move |path, message| {
            match claims(path, message).then(|| sent.fetch_add(1, Ordering::SeqCst)) {
                Some(0) => Action::DropResponse,
                Some(1) => Action::Deny,
                _ => Action::Pass,
            }
        });
        let queue = mail_through(&client).await;
        queue.push("job").await.unwrap();
        queue.pop().await.unwrap().release().await.unwrap();
        assert_eq!(server.count(CLAIMS).await, 0);
    }

    async fn a_session_with_an_unresolved_claim_is_not_renewed(server: Server) {
        let (proxy, handle) = server.proxied_handle(Duration::from_secs(3)).await;
        let (queue, session) = (handle.queue("mail").unwrap(), session_of(&handle).await);
        queue.push("job").await.unwrap();
        let is_first = AtomicBool::new(true);
        proxy.rule(move |path, message| match claims(path, message) {
            true if is_first.swap(false, Ordering::SeqCst) => Action::DropResponse,
            true => Action::Deny,
            false => Action::Pass,
        });
        let error = queue.try_pop().await.unwrap_err();
        assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
        assert_eq!(session.lost().await, LossReason::DeadlinePassed);
        server.wait_for_count(CLAIMS, 0).await;
    }

    async fn results_are_written_once_when_the_ack_is_retried(server: Server) {
        let (proxy, client) = server.proxy().await;
        proxy.once(Action::DropResponse, acks);
        let queue = mail_through(&client).await;
        queue.push("job").await.unwrap();
        let job = queue.pop().await.unwrap();
        let done = job.ack_with([Put::new("result", "42")]).await.unwrap();
        let result = server.client.get("result").await.unwrap().kvs.pop().unwrap();
        assert_eq!((result.version, result.mod_revision), (1, done));
        assert_eq!(server.count(JOBS).await + server.count(CLAIMS).await, 0);
    }

    async fn a_retried_failure_counts_once(server: Server) {
        let (proxy, client) = server.proxy().await;
        proxy.once(Action::DropResponse, fails);
        let queue = mail_through(&client).await;
        queue.push("job").await.unwrap();
        queue.pop().await.unwrap().retry_in(Duration::ZERO, "busy").await.unwrap();
        assert_eq!(queue.pop().await.unwrap().attempt(), 2);
    }

    async fn an_ack_and_claim_is_recovered_after_a_lost_response(server: Server) {
        let (proxy, client) = server.proxy().await;
        proxy.once(Action::DropResponse, acks);
        let queue = mail_through(&client).await;
        queue.push_all(["a", "b", "c"]).await.unwrap();
        let next = queue.pop().await.unwrap().ack_and_try_pop().await.unwrap().unwrap();
        assert_eq!((&next.payload()[..], next.attempt()), (&b"b"[..], 1));
        assert_eq!((server.count(JOBS).await, server.count(CLAIMS).await), (2, 1));
    }

    async fn results_may_be_puts_and_deletes(server: Server) {
        let queue = mail(&server).await;
        server.client.put(("draft", "")).await.unwrap();
        queue.push(NewJob::new("job").key("k").group("g")).await.unwrap();
        let results: [Op; 2] = [Put::new("result", "").into(), Delete::key("draft").into()];
        queue.pop().await.unwrap().ack_with(results).await.unwrap();
        assert_eq!(server.count("result").await, 1);
        assert_eq!(server.count("draft").await + server.count("baton.recipes/queue/").await, 0);
    }

    async fn a_pop_that_is_cancelled_before_its_response_arrives_releases_the_job(server: Server) {
        let (proxy, client) = server.proxy().await;
        proxy.once(Action::Delay(Duration::from_millis(500)), claims);
        let queue = mail_through(&client).await;
        queue.push("job").await.unwrap();
        let worker = popping(&queue);
        server.wait_for_count(CLAIMS, 1).await;
        worker.abort();
        drop(worker);
        assert_eq!(mail(&server).await.pop().await.unwrap().attempt(), 1);
    }

    async fn a_namespace_has_its_own_queues(server: Server) {
        let queue = mail_through(&server.client.namespaced("tenant/")).await;
        queue.push_all(["a", "b"]).await.unwrap();
        queue.pop().await.unwrap().ack().await.unwrap();
        assert_eq!((server.count(&format!("tenant/{JOBS}")).await, server.count(JOBS).await), (1, 0));
    }

    async fn a_dropped_job_keeps_its_position(server: Server) {
        let queue = mail(&server).await;
        queue.push("first").await.unwrap();
        queue.push("second").await.unwrap();
        let job = queue.pop().await.unwrap();
        let token = job.token();
        drop(job);
        server.wait_for_count(CLAIMS, 0).await;
        let again = queue.pop().await.unwrap();
        assert_eq!(again.payload(), "first");
        assert!(again.token() > token);
    }

    async fn a_worker_whose_claim_was_removed_cannot_acknowledge_though_its_session_lives(server: Server) {
        let (late, next) = (mail(&server).await, mail(&server).await);
        late.push("job").await.unwrap();
        let late = late.pop().await.unwrap();
        server.client.delete(Delete::prefix(CLAIMS)).await.unwrap();
        let job = next.pop().await.unwrap();
        assert!(job.token() > late.token());
        let error = late.ack_with([Put::new("result", "late")]).await.unwrap_err();
        assert!(matches!(error, Error::Stale { .. }), "{error}");
        assert_eq!(server.count("result").await, 0);
        job.ack().await.unwrap();
    }

    async fn concurrent_workers_claim_distinct_jobs(server: Server) {
        const JOBS: usize = 8;
        let queue = mail(&server).await;
        let mut workers = Vec::new();
        for job in 0..JOBS {
            queue.push(job.to_string()).await.unwrap();
            workers.push(mail(&server).await);
        }
        let tries = workers.iter().map(Queue::try_pop);
        let jobs = futures_util::future::try_join_all(tries).await.unwrap();
        let ids: BTreeSet<String> = jobs.iter().flatten().map(|job| job.id().to_string()).collect();
        assert_eq!(ids.len(), JOBS);
    }

    async fn a_claimed_job_is_not_available_and_listed_with_its_claim(server: Server) {
        let (one, other) = (mail(&server).await, mail(&server).await);
        one.push("job").await.unwrap();
        let job = one.pop().await.unwrap();
        assert!(other.try_pop().await.unwrap().is_none());
        assert!(listed(&other, JobState::Available).await.is_empty());
        let claim = listed(&other, JobState::Claimed).await.remove(0).claim.unwrap();
        assert_eq!((claim.token, claim.session), (job.token(), job.fence().session));
        job.fence().verify(&server.client).await.unwrap();
    }

    async fn a_job_wakes_one_worker_and_not_all_that_wait(server: Server) {
        const WORKERS: usize = 40;
        let (proxy, client) = server.proxy().await;
        let mut workers = Vec::new();
        for place in 1..=WORKERS {
            workers.push(popping(&mail_through(&client).await));
            server.wait_for_count(WAIT_QUEUE, i64::try_from(place).unwrap()).await;
        }
        let tries = proxy.count(claims);
        let queue = mail(&server).await;
        for worker in workers.into_iter().take(3) {
            queue.push("job").await.unwrap();
            worker.await.unwrap().unwrap().ack().await.unwrap();
        }
        // The server responds to calls that are already waiting.
        let expected = if is_server_path(&server).await { 0 } else { 3 };
        assert_eq!(tries.load(Ordering::SeqCst), expected);
    }

    async fn a_waiting_worker_fails_when_its_single_session_ends(server: Server) {
        let (handle, session) = single_session(Baton::builder(&server.client)).await;
        let worker = popping(&handle.queue("mail").unwrap());
        server.wait_for_count(WAIT_QUEUE, 1).await;
        server.revoke(&session).await;
        let error = worker.await.unwrap().unwrap_err();
        assert!(matches!(&error, Error::Lost { name, reason: LossReason::Revoked } if name == "mail"), "{error}");
        let queue = mail(&server).await;
        queue.push("job").await.unwrap();
        assert_eq!(queue.pop().await.unwrap().payload(), "job");
    }

    async fn a_waiting_worker_survives_a_cut_connection_and_a_compaction(server: Server) {
        let (proxy, client) = server.proxy().await;
        let worker = idle_worker(&server, &proxy, &client).await;
        proxy.cut();
        if is_server_path(&server).await {
            server.wait_for_count(WAIT_QUEUE, 0).await;
        }
        let queue = mail(&server).await;
        queue.push("job").await.unwrap();
        queue.try_pop().await.unwrap().unwrap().ack().await.unwrap();
        server.compact(server.revision().await).await;
        proxy.heal();
        queue.push("another").await.unwrap();
        assert_eq!(worker.await.unwrap().unwrap().payload(), "another");
    }

    async fn the_portable_queue_names_a_foreign_key_among_its_jobs(server: Server) {
        let queue = portable_mail(&server);
        server.client.put(Put::new(format!("tenant/{JOBS}hello"), "")).await.unwrap();
        let error = queue.pop().await.unwrap_err();
        assert!(error.to_string().contains("/job/hello is not a valid job of queue mail: delete it"), "{error}");
    }

    async fn invalid_queue_names_are_rejected(server: Server) {
        let handle = server.handle().await;
        let error = handle.queue("").unwrap_err().to_string();
        assert_eq!(error, "queue name must not be empty");
        let error = handle.queue("a/job").unwrap_err().to_string();
        assert!(error.contains("use \"-\" or \".\""), "{error}");
    }

    async fn a_job_dropped_outside_a_runtime_is_released(server: Server) {
        let queue = mail(&server).await;
        queue.push("a").await.unwrap();
        let job = queue.pop().await.unwrap();
        drop_without_runtime(job);
        assert_eq!(queue.pop().await.unwrap().payload(), "a");
    }

    async fn a_session_that_cannot_release_a_job_is_not_renewed(server: Server) {
        let (proxy, handle) = server.proxied_handle(Duration::from_secs(3)).await;
        let (queue, session) = (handle.queue("mail").unwrap(), session_of(&handle).await);
        queue.push("a").await.unwrap();
        let job = queue.pop().await.unwrap();
        proxy.always(Action::Deny, |path, message| path.ends_with("/ReturnJob") || deletes(path, message, CLAIMS));
        drop(job);
        assert_eq!(session.lost().await, LossReason::DeadlinePassed);
        server.wait_for_count(CLAIMS, 0).await;
    }
}

#[test]
fn on_baton_a_job_takes_one_call_after_its_push() {
    run_test(baton(), async |server| {
        let (proxy, client) = server.proxy().await;
        let queue = mail_through(&client).await;
        queue.push_all(["a", "b"]).await.unwrap();
        let job = queue.pop().await.unwrap();
        let calls = proxy.count(is_queue_call);
        let next = job.ack_and_try_pop().await.unwrap().unwrap();
        assert_eq!(
            (&next.payload()[..], calls.load(Ordering::SeqCst)),
            (&b"b"[..], 1)
        );
    });
}

#[test]
fn a_denied_call_does_not_switch_a_client_to_the_portable_queue() {
    for denied in ["/GetCapabilities", "/NextJobs"] {
        run_test(baton(), async |server| {
            let (proxy, client) = server.proxy().await;
            let queue = mail_through(&client).await;
            proxy.once(Action::Deny, move |path, _| path.ends_with(denied));
            queue.try_pop().await.unwrap_err();
            let on_server = proxy.count(|path, _| path.ends_with("/PushJobs"));
            queue.push("job").await.unwrap();
            assert_eq!(on_server.load(Ordering::SeqCst), 1, "{denied}");
        });
    }
}

#[test]
fn a_late_request_of_a_cancelled_pop_claims_nothing() {
    run_test(baton(), async |server| {
        let (proxy, client) = server.proxy().await;
        let (sent, mut is_sent) = watch::channel(false);
        proxy.rule(move |path, message| match next_jobs(path, message) {
            Some(request) if request.wait_ms > 0 && !request.abandon => {
                sent.send_replace(true);
                Action::Withhold
            }
            _ => Action::Pass,
        });
        let queue = mail_through(&client).await;
        let worker = popping(&queue);
        is_sent.wait_for(|sent| *sent).await.unwrap();
        worker.abort();
        worker.await.unwrap_err();
        // The session's next waiting call starts only after the cancelled one is resolved.
        proxy.rule(|_, _| Action::Pass);
        let worker = popping(&queue);
        server.wait_for_count(WAIT_QUEUE, 1).await;
        queue.push_all(["a", "b"]).await.unwrap();
        let _a = worker.await.unwrap().unwrap();
        assert!(proxy.deliver().await > 0);
        assert_eq!(server.count(CLAIMS).await, 1);
    });
}
