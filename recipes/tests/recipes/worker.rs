//! The worker loop: outcomes, concurrency, lost claims and shutdown.

use std::sync::Arc;
use std::time::Duration;

use baton_client::{Delete, Put};
use baton_recipes::{
    ActiveJob, Baton, Error, Failed, LossReason, NewJob, Queue, QueueView, Settled, Stop, Verdict,
    Worker, anyhow,
};
use tokio::sync::{Barrier, mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::queue_support::{CLAIMS, JOBS, ROOT, WAIT_QUEUE, dead_reasons, mail, store_policy};
use crate::server_pool::run_test;
use crate::support::{Server, baton, on_both, session_of, single_session, spawn_waiter};

const HOUR: Duration = Duration::from_secs(3600);

/// A worker that runs in a task.
struct Running {
    task: JoinHandle<Result<(), Error>>,
    shutdown: Option<oneshot::Sender<()>>,
    settled: mpsc::UnboundedReceiver<Settled>,
}

impl Running {
    fn start<F>(worker: Worker, handler: impl Fn(ActiveJob) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Verdict, &'static str>> + Send + 'static,
    {
        let ((shutdown, requested), (report, settled)) =
            (oneshot::channel(), mpsc::unbounded_channel());
        let worker = worker.on_settled(move |_, settled| drop(report.send(settled.clone())));
        let worker = worker.until(async { requested.await.unwrap_or(()) });
        let handler = Arc::new(handler);
        let handler = async move |job: ActiveJob| handler(job).await.map_err(anyhow::Error::msg);
        let task = tokio::spawn(worker.work(handler));
        Self {
            task,
            shutdown: Some(shutdown),
            settled,
        }
    }

    async fn next(&mut self) -> Settled {
        self.settled.recv().await.unwrap()
    }

    async fn stop(&mut self) {
        self.shutdown = None;
        (&mut self.task).await.unwrap().unwrap();
    }
}

/// A job whose handler has started, and the sender of that handler's result. The worker reports
/// no outcome while the test keeps the job.
type Started = (ActiveJob, oneshot::Sender<Result<Verdict, &'static str>>);

/// Starts a worker whose handlers wait for the test to supply their results.
fn remote_controlled(worker: Worker) -> (Running, mpsc::UnboundedReceiver<Started>) {
    let (start, started) = mpsc::unbounded_channel();
    let running = Running::start(worker, move |job| {
        let (finish, result) = oneshot::channel();
        start.send((job, finish)).unwrap();
        async { result.await.unwrap() }
    });
    (running, started)
}

async fn with_jobs(server: &Server, jobs: &[&str]) -> Queue {
    let queue = mail(server).await;
    queue.push_all(jobs).await.unwrap();
    queue
}

on_both! {
    async fn handlers_run_concurrently_and_their_jobs_are_acknowledged(server: Server) {
        let queue = mail(&server).await;
        let all_running = Arc::new(Barrier::new(4));
        let mut worker = Running::start(queue.worker().concurrency(4), move |_| {
            let all_running = all_running.clone();
            async move {
                all_running.wait().await;
                Ok(Verdict::Ack)
            }
        });
        server.wait_for_count(WAIT_QUEUE, 1).await;
        queue.push_all(["job"; 12]).await.unwrap();
        for _ in 0..12 {
            assert!(matches!(worker.next().await, Settled::Acked));
        }
        worker.stop().await;
        server.wait_for_count(ROOT, 0).await;
    }

    async fn a_lost_job_does_not_affect_those_that_are_acknowledged_with_it(server: Server) {
        let queue = with_jobs(&server, &["job"; 8]).await;
        let (mut worker, mut started) = remote_controlled(queue.worker().concurrency(8).stop_timeout(HOUR));
        let mut running = Vec::new();
        while running.len() < 8 {
            running.push(started.recv().await.unwrap());
        }
        let cancelled = format!("{JOBS}{}", running[3].0.id());
        server.client.delete(&cancelled[..]).await.unwrap();
        server.client.delete(&running[3].0.fence().key[..]).await.unwrap();
        for (_job, finish) in running {
            finish.send(Ok(Verdict::Ack)).unwrap();
        }
        let mut acked = 0;
        for _ in 0..8 {
            acked += usize::from(matches!(worker.next().await, Settled::Acked));
        }
        assert_eq!((acked, server.count(JOBS).await), (7, 0));
    }

    async fn an_error_or_a_panic_fails_the_job_and_the_worker_continues(server: Server) {
        let queue = with_jobs(&server, &["error", "panic", "good"]).await.attempts(1);
        let mut worker = Running::start(queue.worker(), |job| async move {
            match &job.payload()[..] {
                b"error" => Err("no such user"),
                b"panic" => panic!("out of range"),
                _ => Ok(Verdict::Ack),
            }
        });
        for _ in 0..2 {
            assert!(matches!(worker.next().await, Settled::Failed(Failed::Dead)));
        }
        assert!(matches!(worker.next().await, Settled::Acked));
        let mut reasons = dead_reasons(&queue).await;
        reasons.sort();
        assert_eq!(reasons, ["no such user", "the handler panicked: out of range"]);
    }

    async fn a_handler_can_write_results_retry_or_bury(server: Server) {
        let queue = with_jobs(&server, &["result", "retry", "bury"]).await;
        let mut worker = Running::start(queue.worker(), |job| async move {
            Ok(match &job.payload()[..] {
                b"result" => Verdict::AckWith(vec![Put::new("result", "42").into()]),
                b"retry" => Verdict::RetryIn(HOUR, "busy".to_owned()),
                _ => Verdict::Bury("nonsense".to_owned()),
            })
        });
        for _ in 0..3 {
            worker.next().await;
        }
        let counts = queue.counts().await.unwrap();
        assert_eq!((server.count("result").await, counts.delayed, counts.dead), (1, 1, 1));
    }

    async fn refused_results_fail_the_job(server: Server) {
        let queue = with_jobs(&server, &["job"]).await.attempts(1);
        let too_many = || (0..200).map(|index| Delete::key(index.to_string()).into()).collect();
        let mut worker = Running::start(queue.worker(), move |_| async move { Ok(Verdict::AckWith(too_many())) });
        let settled = worker.next().await;
        assert!(matches!(settled, Settled::Failed(Failed::Dead)), "{settled:?}");
    }

    async fn a_job_that_ends_within_the_grace_period_is_acknowledged_and_no_other_starts(server: Server) {
        let queue = with_jobs(&server, &["first"]).await;
        let (mut worker, mut started) = remote_controlled(queue.worker().concurrency(2).grace(HOUR));
        let (_, finish) = started.recv().await.unwrap();
        server.wait_for_count(WAIT_QUEUE, 1).await;
        worker.shutdown = None;
        server.wait_for_count(WAIT_QUEUE, 0).await;
        queue.push("second").await.unwrap();
        finish.send(Ok(Verdict::Ack)).unwrap();
        worker.stop().await;
        assert!(started.try_recv().is_err());
        assert_eq!(server.count(JOBS).await, 1);
    }

    async fn after_the_grace_period_a_job_is_released_once_its_handler_has_stopped(server: Server) {
        let queue = with_jobs(&server, &["job"]).await;
        let (mut worker, mut started) = remote_controlled(queue.worker().grace(Duration::ZERO).stop_timeout(HOUR));
        let (job, finish) = started.recv().await.unwrap();
        worker.shutdown = None;
        assert_eq!(job.stopped().await, Stop::Shutdown);
        assert_eq!(server.count(CLAIMS).await, 1);
        drop(job);
        finish.send(Err("interrupted")).unwrap();
        worker.stop().await;
        assert_eq!(queue.try_pop().await.unwrap().unwrap().attempt(), 1);
    }

    async fn a_handler_that_does_not_stop_is_dropped(server: Server) {
        let queue = with_jobs(&server, &["job"]).await;
        let impatient = queue.worker().grace(Duration::ZERO).stop_timeout(Duration::ZERO);
        let (mut worker, mut started) = remote_controlled(impatient);
        let (_, finish) = started.recv().await.unwrap();
        worker.stop().await;
        assert!(finish.is_closed());
        assert_eq!(queue.try_pop().await.unwrap().unwrap().attempt(), 1);
    }

    async fn an_outcome_waits_for_the_work_that_the_handler_has_left_running(server: Server) {
        let queue = with_jobs(&server, &["job"]).await;
        let (mut worker, mut started) = remote_controlled(queue.worker());
        let (job, finish) = started.recv().await.unwrap();
        finish.send(Ok(Verdict::Release)).unwrap();
        assert_eq!(job.stopped().await, Stop::HandlerEnded);
        assert!(job.is_stopped() && queue.try_pop().await.unwrap().is_none());
        drop(job);
        assert!(matches!(worker.next().await, Settled::Released));
    }

    async fn a_stopped_worker_releases_a_job_only_after_the_work_of_its_handler(server: Server) {
        let queue = with_jobs(&server, &["job"]).await;
        let impatient = queue.worker().grace(Duration::ZERO).stop_timeout(Duration::ZERO);
        let (mut worker, mut started) = remote_controlled(impatient);
        let (job, _finish) = started.recv().await.unwrap();
        worker.stop().await;
        assert!(job.is_stopped() && queue.try_pop().await.unwrap().is_none());
        drop(job);
        assert_eq!(queue.pop().await.unwrap().attempt(), 1);
    }

    async fn the_work_of_a_nested_worker_delays_the_release_of_its_lock(server: Server) {
        let handle = server.long_handle().await;
        let (queue, mutex) = (handle.queue("mail").unwrap(), handle.mutex("m"));
        queue.push("job").await.unwrap();
        let (start, mut started) = mpsc::unbounded_channel();
        let handler = async move |job: ActiveJob| {
            start.send(job).unwrap();
            Ok(())
        };
        let block = mutex.with(async |_| Ok(queue.worker().work(handler).await?));
        let job = tokio::select! {
            ended = block => panic!("{ended:?}"),
            job = started.recv() => job.unwrap(),
        };
        let next = spawn_waiter(server.long_handle().await.mutex("m").lock()).await;
        assert_eq!(server.count("m/").await, 2);
        drop(job);
        drop(next.await.unwrap().unwrap());
    }

    async fn work_that_outlives_its_time_limit_frees_its_slot(server: Server) {
        let queue = with_jobs(&server, &["hung", "next"]).await.attempts(1).time_limit(Duration::from_millis(50));
        let (_worker, mut started) = remote_controlled(queue.worker().stop_timeout(Duration::ZERO));
        let _hung = started.recv().await.unwrap();
        assert_eq!(started.recv().await.unwrap().0.payload(), "next");
    }

    async fn too_many_hung_handlers_end_the_worker(server: Server) {
        let queue = with_jobs(&server, &["hung"; 33]).await.attempts(1).time_limit(Duration::from_millis(50));
        let (worker, _hung) = remote_controlled(queue.worker().concurrency(32).stop_timeout(Duration::ZERO));
        let error = worker.task.await.unwrap().unwrap_err();
        assert!(matches!(error, Error::HungHandlers { handlers: 33, .. }), "{error}");
    }

    async fn dropping_the_worker_releases_its_jobs(server: Server) {
        let queue = with_jobs(&server, &["job"]).await;
        let (worker, mut started) = remote_controlled(queue.worker().grace(HOUR).stop_timeout(Duration::ZERO));
        let (_, _finish) = started.recv().await.unwrap();
        worker.task.abort();
        assert_eq!(queue.pop().await.unwrap().attempt(), 1);
    }

    async fn a_handler_learns_that_its_job_was_cancelled(server: Server) {
        let queue = with_jobs(&server, &["job"]).await;
        let (mut worker, mut started) = remote_controlled(queue.worker().stop_timeout(HOUR));
        let (job, finish) = started.recv().await.unwrap();
        server.client.delete(Delete::prefix(ROOT)).await.unwrap();
        assert_eq!(job.stopped().await, Stop::Lost(LossReason::Removed));
        drop(job);
        finish.send(Err("interrupted")).unwrap();
        assert!(matches!(worker.next().await, Settled::Lost(LossReason::Removed)));
    }

    async fn the_worker_fails_when_its_single_session_ends(server: Server) {
        let (handle, session) = single_session(Baton::builder(&server.client).ttl(HOUR)).await;
        let queue = handle.queue("mail").unwrap();
        queue.push("job").await.unwrap();
        let (worker, mut started) = remote_controlled(queue.worker().stop_timeout(Duration::ZERO));
        let (_, _finish) = started.recv().await.unwrap();
        server.revoke(&session).await;
        let error = worker.task.await.unwrap().unwrap_err();
        assert!(matches!(&error, Error::Lost { name, reason: LossReason::Revoked } if name == "mail"), "{error}");
    }

    async fn middleware_wraps_the_handler_from_the_outside_in(server: Server) {
        let queue = with_jobs(&server, &["job"]).await.attempts(1);
        let worker = ["outer", "inner"].into_iter().fold(queue.worker(), |worker, name| {
            worker.middleware(move |_, handling| async move { handling.await.map_err(|error| format!("{name} {error}")) })
        });
        Running::start(worker, |_| async { Err("handler") }).next().await;
        assert_eq!(dead_reasons(&queue).await, ["outer inner handler"]);
    }

    async fn a_concurrency_of_zero_is_rejected(server: Server) {
        let worker = mail(&server).await.worker().concurrency(0);
        let error = worker.work(async |_| Ok(())).await.unwrap_err();
        assert_eq!(error.to_string(), "worker concurrency must be at least 1, got 0");
    }
}

#[test]
fn a_job_that_succeeds_after_the_sessions_deadline_is_acknowledged() {
    run_test(baton(), async |server| {
        let (proxy, handle) = server.proxied_handle(Duration::from_secs(2)).await;
        let queue = handle.queue("mail").unwrap();
        queue.push("job").await.unwrap();
        let (mut worker, mut started) = remote_controlled(queue.worker().stop_timeout(HOUR));
        let (job, finish) = started.recv().await.unwrap();
        // The claim moves to a lease of its own, and outlives the session as it would outlive an outage of the cluster.
        let extension = baton_client::v1::ExtendJobRequest {
            queue: "mail".to_owned(),
            id: job.id().to_string(),
            fencing_token: job.token().revision(),
            time_limit_ms: 3_600_000,
        };
        server.client.extend_job(&extension).await.unwrap();
        proxy.cut();
        assert_eq!(job.stopped().await, Stop::Lost(LossReason::DeadlinePassed));
        drop(job);
        finish.send(Ok(Verdict::Ack)).unwrap();
        proxy.heal();
        assert!(matches!(worker.next().await, Settled::Acked));
    });
}

#[test]
fn a_shutdown_keeps_the_claim_of_work_that_has_outlived_its_runtime() {
    run_test(baton(), async |server| {
        let builder = Baton::builder(&server.client).close_timeout(Duration::ZERO);
        let handle = builder.build();
        let queue = handle.queue("mail").unwrap();
        queue.push("job").await.unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let (_worker, mut started) = {
            let _entered = runtime.enter();
            remote_controlled(queue.worker().grace(Duration::ZERO))
        };
        let (job, mut finish) = started.recv().await.unwrap();
        runtime.shutdown_background();
        finish.closed().await;
        handle.shutdown().await.unwrap();
        assert_eq!(server.count(CLAIMS).await, 1);
        drop(job);
        server.wait_for_count(CLAIMS, 0).await;
    });
}

#[test]
fn a_suspect_starts_after_the_other_jobs_and_runs_alone() {
    run_test(baton(), async |server| {
        let crashing = server.long_handle().await;
        let queue = with_jobs(&server, &["suspect", "running"])
            .await
            .attempts(2);
        let _abandoned = crashing.queue("mail").unwrap().pop().await.unwrap();
        let (mut worker, mut started) = remote_controlled(queue.worker().concurrency(3));
        let (_, finish) = started.recv().await.unwrap();
        server.revoke(&session_of(&crashing).await).await;
        server
            .wait_for_count(&format!("{ROOT}attempt/run/"), 1)
            .await;
        server.wait_for_count(WAIT_QUEUE, 0).await;
        assert!(started.try_recv().is_err());
        finish.send(Ok(Verdict::Ack)).unwrap();
        worker.next().await;
        let (suspect, finish) = started.recv().await.unwrap();
        // Any earlier, the worker could claim this job before it learns of the suspect.
        queue.push("later").await.unwrap();
        assert_eq!(
            (&suspect.payload()[..], server.count(CLAIMS).await),
            (&b"suspect"[..], 1)
        );
        drop(suspect);
        finish.send(Ok(Verdict::Ack)).unwrap();
        assert_eq!(started.recv().await.unwrap().0.payload(), "later");
    });
}

#[test]
#[ignore = "real time"]
fn a_worker_resumes_claiming_when_the_server_takes_its_suspect_back() {
    run_test(baton(), async |server| {
        let crashing = server.long_handle().await;
        let queue = with_jobs(&server, &["suspect", "running"])
            .await
            .attempts(2);
        let _abandoned = crashing.queue("mail").unwrap().pop().await.unwrap();
        let (_worker, mut started) = remote_controlled(queue.worker().concurrency(2));
        let _running = started.recv().await.unwrap();
        server.revoke(&session_of(&crashing).await).await;
        server
            .wait_for_count(&format!("{ROOT}attempt/run/"), 1)
            .await;
        queue.push("later").await.unwrap();
        assert_eq!(started.recv().await.unwrap().0.payload(), "later");
    });
}

/// Pushes a job for each limit on attempts, and abandons all of them twice.
async fn with_suspects(server: &Server, attempts: &[u32]) -> Queue {
    store_policy(server, r#"{"backoff_ms": 1}"#).await;
    let queue = mail(server).await;
    for limit in attempts {
        let job = NewJob::new("suspect").attempts(*limit);
        queue.push(job).await.unwrap();
    }
    for _ in 0..2 {
        let crashing = server.long_handle().await;
        let source = crashing.queue("mail").unwrap();
        let abandoned = source.pop_many(attempts.len()).await.unwrap();
        assert_eq!(abandoned.len(), attempts.len());
        server.revoke(&session_of(&crashing).await).await;
    }
    queue
}

#[test]
fn long_suspects_regain_their_concurrency() {
    run_test(baton(), async |server| {
        let queue = with_suspects(&server, &[9, 9, 9]).await;
        let (_worker, mut started) = remote_controlled(queue.worker().concurrency(3));
        let _first = started.recv().await.unwrap();
        let _second = started.recv().await.unwrap();
        let _third = started.recv().await.unwrap();
    });
}

#[test]
#[ignore = "real time"]
fn suspects_do_not_overlap_if_one_is_on_its_last_attempt() {
    for attempts in [[3, 9], [9, 3]] {
        run_test(baton(), async |server| {
            let queue = with_suspects(&server, &attempts).await;
            let (_worker, mut started) = remote_controlled(queue.worker().concurrency(2));
            let _first = started.recv().await.unwrap();
            // The isolation time of a last attempt is 15 s.
            let second = tokio::time::timeout(Duration::from_secs(17), started.recv()).await;
            assert!(second.is_err());
        });
    }
}

#[test]
fn one_worker_serves_several_queues() {
    run_test(baton(), async |server| {
        let handle = server.long_handle().await;
        let [first, second] = ["mail", "sms"].map(|name| handle.queue(name).unwrap());
        let (_worker, mut started) = remote_controlled(first.worker().add_queue(&second, 3));
        for queue in [&second, &first] {
            queue.push("job").await.unwrap();
            let (job, finish) = started.recv().await.unwrap();
            assert_eq!(job.queue(), queue.name());
            finish.send(Ok(Verdict::Ack)).unwrap();
        }
    });
}

#[test]
fn a_refused_follow_up_fails_the_job() {
    run_test(baton(), async |server| {
        let queue = with_jobs(&server, &["job"]).await.attempts(1);
        let mut worker = Running::start(queue.worker(), |job| async move {
            job.then_push("next", NewJob::new("a").after("unknown"))
                .unwrap();
            Ok(Verdict::Ack)
        });
        assert!(matches!(worker.next().await, Settled::Failed(Failed::Dead)));
    });
}

/// Starts a worker on one job, which has two follow-ups for `target`. That queue has room for one.
async fn overflowing(server: &Server, queue: &Queue, target: &'static str) -> (Running, QueueView) {
    let view = server.handle().await.queue(target).unwrap().view();
    view.update_policy(|it| it.capacity = Some(1))
        .await
        .unwrap();
    queue.push("job").await.unwrap();
    let worker = Running::start(
        queue.worker().grace(Duration::ZERO),
        move |job| async move {
            job.then_push(target, "fits").unwrap();
            job.then_push(target, "does not fit").unwrap();
            Ok(Verdict::Ack)
        },
    );
    (worker, view)
}

#[test]
fn follow_ups_overfill_a_queue_which_then_holds_back_their_source() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        let (mut worker, next) = overflowing(&server, &queue, "next").await;
        assert!(matches!(worker.next().await, Settled::Acked));
        queue.push("held back").await.unwrap();
        let status = queue.view().status().await.unwrap();
        assert_eq!(
            (status.held_back_by.as_deref(), status.counts.free),
            (Some("next"), 1)
        );
        next.purge(&[]).await.unwrap();
        assert!(matches!(worker.next().await, Settled::Acked));
    });
}

#[test]
fn a_job_may_overfill_its_own_queue() {
    run_test(baton(), async |server| {
        let (mut worker, _) = overflowing(&server, &mail(&server).await, "mail").await;
        for _ in 0..3 {
            assert!(matches!(worker.next().await, Settled::Acked));
        }
    });
}
