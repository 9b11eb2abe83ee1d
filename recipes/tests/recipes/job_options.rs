//! The job features that the portable queue lacks.

use std::sync::atomic::Ordering;
use std::time::Duration;

use baton_client::{Delete, Put, Refusal, RequestId, v1};
use baton_recipes::{
    Baton, Error, Failed, Job, JobQuery, JobState, LossReason, NewJob, OnDuplicate, Queue,
    WaitError,
};
use baton_test_cluster::grpc_proxy::Action;

use crate::queue_support::{JOBS, ROOT, dead_reasons, listed, mail, portable_mail, pushes};
use crate::server_pool::run_test;
use crate::support::{Server, baton};

const HOUR: Duration = Duration::from_secs(3600);

async fn retaining(server: &Server) -> Queue {
    let queue = mail(server).await;
    let view = queue.view();
    view.update_policy(|it| it.completed_retention = Some(HOUR))
        .await
        .unwrap();
    queue
}

async fn claimed(queue: &Queue, job: impl Into<NewJob>) -> Job {
    queue.push(job).await.unwrap();
    queue.pop().await.unwrap()
}

async fn extend(server: &Server, job: &Job, time_limit_ms: u32) {
    let request = v1::ExtendJobRequest {
        queue: job.queue().to_owned(),
        id: job.id().to_string(),
        fencing_token: job.token().revision(),
        time_limit_ms,
    };
    server.client.extend_job(&request).await.unwrap();
}

#[test]
fn wait_distinguishes_an_output_from_a_dead_a_running_and_a_missing_job() {
    run_test(baton(), async |server| {
        let queue = retaining(&server).await;
        let (done, dead) = (claimed(&queue, "a").await, claimed(&queue, "b").await);
        let (done_id, dead_id) = (done.id().clone(), dead.id().clone());
        let running = queue.wait(&done_id, Duration::ZERO).await;
        assert!(matches!(running, Err(WaitError::TimedOut(..))));
        done.set_output("42").unwrap();
        let (output, _) = tokio::join!(queue.wait(&done_id, HOUR), done.ack());
        assert_eq!(output.unwrap(), "42");
        dead.bury("nonsense").await.unwrap();
        assert!(matches!(
            queue.wait(&dead_id, HOUR).await,
            Err(WaitError::Dead(_))
        ));
        queue.view().discard_all().await.unwrap();
        assert!(matches!(
            queue.wait(&dead_id, HOUR).await,
            Err(WaitError::NotFound(_))
        ));
    });
}

#[test]
fn a_follow_up_passes_the_middleware_and_inherits_the_trace() {
    run_test(baton(), async |server| {
        let queue = mail(&server)
            .await
            .on_push(|queue, job| job.header("to", queue));
        let job = claimed(
            &queue,
            NewJob::new("a")
                .header("traceparent", "t")
                .header("own", "1"),
        )
        .await;
        job.then_push("next", "b").unwrap();
        job.ack().await.unwrap();
        let next = server.handle().await.queue("next").unwrap();
        let next = next.pop().await.unwrap();
        let headers: Vec<_> = next
            .headers()
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        assert_eq!(headers, ["to=next", "traceparent=t"]);
    });
}

#[test]
fn an_acknowledgement_that_deletes_a_key_keeps_its_job_and_follow_ups() {
    run_test(baton(), async |server| {
        let queue = retaining(&server).await;
        let job = claimed(&queue, "a").await;
        job.then_push("mail", "b").unwrap();
        job.ack_with([Delete::key("key")]).await.unwrap();
        let counts = queue.counts().await.unwrap();
        assert_eq!((counts.completed, counts.free), (1, 1));
    });
}

#[test]
fn a_result_that_the_server_cannot_write_is_refused() {
    run_test(baton(), async |server| {
        let job = claimed(&mail(&server).await, "a").await;
        let acked = job.ack_with([Delete::prefix("key")]).await;
        assert!(matches!(acked, Err(Error::Invalid(_))), "{acked:?}");
        assert_eq!(server.count(JOBS).await, 1);
    });
}

#[test]
fn a_push_can_replace_a_waiting_job() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        let job = |payload| {
            NewJob::new(payload)
                .key("k")
                .on_duplicate(OnDuplicate::Replace)
        };
        queue.push(job("old")).await.unwrap();
        assert_eq!(claimed(&queue, job("new")).await.payload(), "new");
    });
}

#[test]
fn a_replaced_job_that_fails_is_superseded() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        let job = NewJob::new("a").key("k").on_duplicate(OnDuplicate::Replace);
        let running = claimed(&queue, job.clone()).await;
        queue.push(job).await.unwrap();
        assert_eq!(running.fail("error").await.unwrap(), Failed::Superseded);
    });
}

#[test]
fn a_job_overrides_the_attempts_of_its_worker_and_a_postponement_uses_none() {
    run_test(baton(), async |server| {
        let queue = mail(&server)
            .await
            .attempts(1)
            .backoff(Duration::ZERO, Duration::ZERO);
        let job = claimed(&queue, NewJob::new("a").attempts(2)).await;
        job.postpone(Duration::from_millis(1)).await.unwrap();
        let failed = queue.pop().await.unwrap().fail("first").await.unwrap();
        assert_ne!(failed, Failed::Dead);
        assert_eq!(
            queue.pop().await.unwrap().fail("second").await.unwrap(),
            Failed::Dead
        );
    });
}

#[test]
fn a_dead_job_is_found_by_its_error_and_has_its_stack_trace() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        for reason in ["Timeout", "other"] {
            let job = claimed(&queue, "a").await;
            job.set_stack_trace("at main");
            job.bury(reason).await.unwrap();
        }
        let query = JobQuery::new(JobState::Dead).error("timeout");
        let jobs = queue.view().jobs(query).await.unwrap().jobs;
        let traces: Vec<_> = jobs
            .iter()
            .map(|job| job.failures[0].stack_trace.as_deref())
            .collect();
        assert_eq!(traces, [Some("at main")]);
    });
}

#[test]
fn the_progress_of_a_running_job_is_visible() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        let job = claimed(&queue, "a").await;
        job.report_progress(40, "resizing");
        server
            .wait_for_count(&format!("{ROOT}attempt/run/"), 1)
            .await;
        let info = queue.view().job(job.id()).await.unwrap().unwrap();
        assert_eq!(info.progress.unwrap().percent, 40);
    });
}

#[test]
fn a_worker_adopts_the_time_limit_that_an_operator_sets() {
    run_test(baton(), async |server| {
        let job = claimed(&mail(&server).await, NewJob::new("a").time_limit(HOUR)).await;
        tokio::join!(biased; job.time_left_changed(), extend(&server, &job, 7_200_000));
        assert!(job.time_left() > Some(HOUR));
    });
}

#[test]
fn a_job_is_lost_at_its_own_time_limit() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await.time_limit(HOUR);
        let job = claimed(
            &queue,
            NewJob::new("a").time_limit(Duration::from_millis(50)),
        )
        .await;
        assert_eq!(job.lost().await, LossReason::TimeLimit);
    });
}

#[test]
fn a_heartbeat_extends_the_time_limit_on_the_server() {
    run_test(baton(), async |server| {
        let (proxy, handle) = server.proxied_handle(HOUR).await;
        let (extended, mut is_extended) = tokio::sync::watch::channel(false);
        proxy.rule(move |path, _| {
            extended.send_if_modified(|it| {
                path.ends_with("/ExtendJob") && !std::mem::replace(it, true)
            });
            Action::Pass
        });
        let queue = handle
            .queue("mail")
            .unwrap()
            .time_limit(Duration::from_secs(2));
        let job = claimed(&queue, "a").await;
        job.heartbeat().unwrap();
        is_extended.wait_for(|it| *it).await.unwrap();
    });
}

#[test]
fn a_policy_update_keeps_the_rate_limit() {
    run_test(baton(), async |server| {
        let view = mail(&server).await.view();
        view.update_policy(|it| it.rate_limit = Some(5))
            .await
            .unwrap();
        view.update_policy(|it| it.attempts = Some(3))
            .await
            .unwrap();
        assert_eq!(view.policy().await.unwrap().rate_limit, Some(5));
    });
}

#[test]
fn the_portable_queue_refuses_each_feature() {
    run_test(baton(), async |server| {
        let queue = portable_mail(&server);
        let view = queue.view();
        let job = claimed(&queue, "a").await;
        let results = [
            queue
                .push(NewJob::new("b").header("a", "b"))
                .await
                .map(drop),
            view.update_policy(|it| it.rate_limit = Some(5))
                .await
                .map(drop),
            queue.push(NewJob::new("c").tenant("t")).await.map(drop),
            queue.push_batch(["part"], ["then"]).await.map(drop),
            view.update_policy(|it| it.tenant_concurrency = Some(1))
                .await
                .map(drop),
            view.update_policy(|it| it.dead_retention = Some(HOUR))
                .await
                .map(drop),
            view.update_policy(|it| it.unique_for = Some(HOUR))
                .await
                .map(drop),
            view.purge(&[]).tenant("t").await.map(drop),
            job.set_output("42"),
            job.then_push("next", "b"),
            job.postpone(HOUR).await,
        ];
        for result in results {
            let is_refused = matches!(&result, Err(Error::Client(it)) if it.refusal().is_some_and(Refusal::is_unimplemented));
            assert!(is_refused, "{result:?}");
        }
    });
}

#[test]
fn the_portable_queue_delivers_no_job_under_a_limit_that_it_cannot_enforce() {
    run_test(baton(), async |server| {
        let queue = portable_mail(&server);
        queue.push("a").await.unwrap();
        let policy = Put::new(
            format!("tenant/{ROOT}config/policy"),
            r#"{"rate_limit": 1}"#,
        );
        server.client.put(policy).await.unwrap();
        let error = queue.pop().await.unwrap_err().to_string();
        assert!(
            error.contains(r#"queue "mail" cannot use the policy setting rate_limit"#),
            "{error}"
        );
    });
}

#[test]
fn on_baton_no_call_reads_or_writes_the_keys_of_a_queue() {
    run_test(baton(), async |server| {
        let (proxy, handle) = server.proxied_handle(HOUR).await;
        proxy.always(Action::Deny, |path, _| {
            path.starts_with("/etcdserverpb.KV/")
        });
        let queue = handle.queue("mail").unwrap();
        let view = queue.view();
        let ids = [queue.push(NewJob::new("a").delay(HOUR)).await.unwrap()];
        view.update_policy(|it| it.capacity = Some(1))
            .await
            .unwrap();
        assert!(matches!(
            queue.push("b").await,
            Err(Error::Full { jobs: 1, .. })
        ));
        view.pause().await.unwrap();
        view.resume().await.unwrap();
        assert_eq!(view.run_now(&ids).await.unwrap(), ids);
        assert_eq!(listed(&queue, JobState::Available).await[0].id, ids[0]);
        queue.pop().await.unwrap().release().await.unwrap();
        queue.pop().await.unwrap().bury("error").await.unwrap();
        assert_eq!(queue.revive(&ids).await.unwrap(), 1);
        assert_eq!(queue.discard(&ids).await.unwrap(), 0);
        assert!(view.job(&ids[0]).await.unwrap().is_some());
        assert_eq!(view.cancel(&ids).await.unwrap(), ids);
        assert_eq!(
            view.revive_all().await.unwrap() + view.purge(&[]).await.unwrap(),
            0
        );
        assert_eq!(handle.queues().await.unwrap().len(), 1);
    });
}

#[test]
fn a_denied_queue_does_not_lift_the_limits_of_another() {
    run_test(baton(), async |server| {
        let (proxy, handle) = server.proxied_handle(HOUR).await;
        proxy.always(Action::Deny, |_, message| {
            String::from_utf8_lossy(message).contains("audit")
        });
        let error = handle.queue("audit").unwrap().push("a").await.unwrap_err();
        assert!(error.to_string().contains("audit"), "{error}");
        let queue = handle.queue("mail").unwrap();
        let view = queue.view();
        view.update_policy(|it| (it.rate_limit, it.rate_period) = (Some(1), Some(HOUR)))
            .await
            .unwrap();
        queue.push_all(["a", "b"]).await.unwrap();
        assert_eq!(queue.try_pop_many(2).await.unwrap().len(), 1);
    });
}

#[test]
fn an_empty_filter_is_refused() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        queue.push("a").await.unwrap();
        let view = queue.view();
        view.purge(&[]).tenant("").await.unwrap_err();
        view.purge(&[]).set("").await.unwrap_err();
        view.jobs(JobQuery::new(JobState::Available).tenant(""))
            .await
            .unwrap_err();
        assert_eq!(queue.len().await.unwrap(), 1);
    });
}

#[test]
fn a_key_stays_in_use_for_the_period_of_uniqueness() {
    run_test(baton(), async |server| {
        let (queue, job) = (mail(&server).await, NewJob::new("a").key("k"));
        queue
            .view()
            .update_policy(|it| it.unique_for = Some(HOUR))
            .await
            .unwrap();
        claimed(&queue, job.clone()).await.ack().await.unwrap();
        assert!(!queue.push_all([job]).await.unwrap()[0].is_new);
    });
}

#[test]
fn a_job_that_allows_dead_parts_gets_the_outcome_of_its_batch() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        queue
            .push_batch(["a", "b"], [NewJob::new("sum").allow_dead_parts()])
            .await
            .unwrap();
        queue.pop().await.unwrap().ack().await.unwrap();
        let waiting = listed(&queue, JobState::Blocked)
            .await
            .remove(0)
            .batch
            .unwrap();
        assert_eq!((waiting.total, waiting.finished, waiting.dead), (2, 1, 0));
        queue.pop().await.unwrap().bury("error").await.unwrap();
        let batch = queue.pop().await.unwrap().batch().unwrap();
        assert_eq!((batch.total, batch.finished, batch.dead), (2, 1, 1));
    });
}

#[test]
fn discarding_all_dead_parts_dead_letters_the_waiting_job() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        queue.push_batch(["a"], ["sum"]).await.unwrap();
        queue.pop().await.unwrap().bury("error").await.unwrap();
        queue.view().discard_all().await.unwrap();
        assert!(queue.try_pop().await.unwrap().is_none());
        assert_eq!(dead_reasons(&queue).await.len(), 1);
    });
}

#[test]
fn duplicates_in_a_push_of_several_steps_do_not_count_against_the_capacity() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        queue.push(NewJob::new("old").key("a")).await.unwrap();
        let job = |key: &str| v1::NewJob {
            key: key.to_owned(),
            ..v1::NewJob::default()
        };
        // More jobs than fit into one step.
        let mut jobs = vec![job("b"); 10_000];
        jobs.push(job("a"));
        let request = v1::PushJobsRequest {
            queue: "mail".to_owned(),
            jobs,
            capacity: 2,
            ..v1::PushJobsRequest::default()
        };
        let id = RequestId::random();
        server.client.push_jobs(&request, &id).await.unwrap();
        assert_eq!(queue.len().await.unwrap(), 2);
    });
}

#[test]
fn a_namespaced_client_lists_no_queue_outside_its_namespace() {
    run_test(baton(), async |server| {
        mail(&server).await.push(NewJob::new("a")).await.unwrap();
        assert_eq!(server.handle().await.queues().await.unwrap().len(), 1);
        let namespaced = Baton::builder(&server.client.namespaced("tenant/")).build();
        let listed = namespaced.queues().await;
        assert!(listed.unwrap().is_empty());
    });
}

#[test]
fn a_job_that_waits_for_a_set_can_be_cancelled() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        queue.push(NewJob::new("a").part_of("s")).await.unwrap();
        let waiting = [queue.push(NewJob::new("b").after("s")).await.unwrap()];
        assert_eq!(queue.view().cancel(&waiting).await.unwrap(), waiting);
    });
}

#[test]
fn a_denied_push_does_not_fail_those_that_were_combined_with_it() {
    run_test(baton(), async |server| {
        let (proxy, handle) = server.proxied_handle(HOUR).await;
        proxy.always(Action::Deny, |path, message| {
            pushes(path, message) && String::from_utf8_lossy(message).contains("denied")
        });
        let queue = handle.queue("mail").unwrap();
        let push = |payload: &'static str| queue.push(NewJob::new(payload).group("g"));
        let (a, denied, b, c) = tokio::join!(push("a"), push("denied"), push("b"), queue.push("c"));
        assert!(a.is_ok() && denied.is_err() && b.is_ok() && c.is_ok());
        assert_eq!(queue.len().await.unwrap(), 3);
    });
}

#[test]
fn concurrent_pushes_share_requests_and_get_their_own_ids() {
    run_test(baton(), async |server| {
        let (proxy, handle) = server.proxied_handle(HOUR).await;
        let (queue, requests) = (handle.queue("mail").unwrap(), proxy.count(pushes));
        let job = |n: u8| match n % 3 {
            0 => NewJob::new([n]),
            1 => NewJob::new([n]).key(n.to_string()),
            _ => NewJob::new([n]).group(n.to_string()),
        };
        let ids = futures_util::future::join_all((0..30).map(|n| queue.push(job(n)))).await;
        assert!(requests.load(Ordering::SeqCst) < ids.len());
        for job in queue.pop_many(ids.len()).await.unwrap() {
            assert_eq!(
                job.id(),
                ids[usize::from(job.payload()[0])].as_ref().unwrap()
            );
        }
    });
}

#[test]
fn the_waiting_job_of_a_batch_runs_after_its_parts_however_many_there_are() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        // The last batch takes several requests.
        for parts in [0, 1, 3] {
            let payloads = vec![vec![0; 600 << 10]; parts];
            let batch = queue.push_batch(payloads, ["sum"]).await.unwrap();
            for pushed in batch.parts.iter().chain(&batch.then) {
                let job = queue.pop().await.unwrap();
                assert_eq!(*job.id(), pushed.id);
                let is_last_part = batch.parts.last() == Some(pushed);
                assert!(!is_last_part || queue.try_pop().await.unwrap().is_none());
                job.ack().await.unwrap();
            }
        }
    });
}

#[test]
fn a_repeated_batch_with_keys_adds_no_job() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        for _ in 0..2 {
            let (part, sum) = (NewJob::new("a").key("a"), NewJob::new("sum").key("sum"));
            queue.push_batch([part], [sum]).await.unwrap();
        }
        assert_eq!(queue.len().await.unwrap(), 2);
    });
}

#[test]
fn a_batch_of_follow_ups_can_be_listed_and_abandoned() {
    run_test(baton(), async |server| {
        let queue = mail(&server).await;
        let job = claimed(&queue, "split").await;
        let set = job
            .then_push_batch(queue.name(), ["a", "b"], ["sum"])
            .unwrap();
        job.ack().await.unwrap();
        queue.push("other").await.unwrap();
        let listed = queue
            .view()
            .jobs(JobQuery::new(JobState::Available).set(&set))
            .await;
        assert_eq!(listed.unwrap().jobs.len(), 2);
        assert_eq!(queue.view().purge(&[]).set(set).await.unwrap(), 3);
        assert_eq!(queue.len().await.unwrap(), 1);
    });
}
