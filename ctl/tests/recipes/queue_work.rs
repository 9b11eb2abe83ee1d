//! `batonctl queue work`, and what `queue pop` counts as an attempt.

use rustix::process::Signal;

use crate::support::Server;
use crate::support::background::{Background, wait_for_exit};

/// Prints the attempt number of the next job.
const PRINT_ATTEMPT: &str = "queue pop q -q -- printenv BATON_JOB_ATTEMPT";

async fn with_jobs(jobs: &[&str]) -> Server {
    let server = Server::start().await;
    for job in jobs {
        server.ok(&format!("queue push q {job}")).await;
    }
    server
}

#[tokio::test]
async fn jobs_run_concurrently() {
    let server = with_jobs(&["a", "b"]).await;
    let script = "echo $(cat); exec sleep 600";
    let mut worker =
        Background::with_script(&server.address, "queue work q --concurrency=2", script);
    let mut started = [worker.line().await, worker.line().await];
    started.sort();
    assert_eq!(started, ["a", "b"]);
}

#[tokio::test]
async fn a_failing_job_backs_off_while_the_next_one_runs() {
    let server = with_jobs(&["bad", "good"]).await;
    let script = "job=$(cat); echo $job; [ $job = good ]";
    let mut worker = Background::with_script(&server.address, "queue work q --retry-in=1h", script);
    assert_eq!([worker.line().await, worker.line().await], ["bad", "good"]);
}

#[tokio::test]
async fn a_command_that_ends_within_the_grace_period_is_acknowledged_and_no_other_starts() {
    let server = with_jobs(&["a", "b"]).await;
    let script = "trap 'exit 0' USR1; echo $$; while :; do sleep 0.05; done";
    let mut worker = Background::with_script(&server.address, "queue work q --grace=1h", script);
    let command = worker.read_pid().await;
    worker.signal(Signal::TERM);
    worker.wait_for_stderr("shutting down").await;
    rustix::process::kill_process(command, Signal::USR1).unwrap();
    worker.exits_with(0).await;
    assert_eq!(server.ok("queue pop q --try").await.out, "b\n");
}

#[tokio::test]
async fn a_job_that_is_interrupted_by_a_shutdown_is_not_an_attempt() {
    let server = with_jobs(&["a"]).await;
    for (line, signals, code) in [
        ("queue work q --grace=0", 1, 0),
        ("queue work q --grace=1h", 2, 0),
        ("queue pop q", 1, 143),
    ] {
        let mut worker = Background::with_script(&server.address, line, "echo $$; exec sleep 600");
        worker.read_pid().await;
        worker.signal(Signal::TERM);
        if signals == 2 {
            worker.wait_for_stderr("shutting down").await;
            worker.signal(Signal::TERM);
        }
        worker.exits_with(code).await;
    }
    assert_eq!(server.ok(PRINT_ATTEMPT).await.out, "1\n");
}

#[tokio::test]
async fn a_failing_command_is_an_attempt_without_any_option() {
    let server = with_jobs(&["a"]).await;
    server.ok("queue policy q --attempts=1").await;
    server.ctl("queue pop q -- false").await;
    assert!(server.ok("queue dead q").await.out.contains("exit code 1"));
}

#[tokio::test]
async fn cancelling_a_job_stops_its_command() {
    let server = Server::start().await;
    let id = server.ok("queue push q a").await.out;
    let mut worker =
        Background::with_script(&server.address, "queue work q", "echo $$; exec sleep 600");
    let command = worker.read_pid().await;
    server.ok(&format!("queue cancel q {}", id.trim())).await;
    wait_for_exit(command).await;
}

#[tokio::test]
async fn a_worker_opens_a_new_session_when_it_loses_its_own() {
    let server = Server::start().await;
    let mut worker = Background::with_script(&server.address, "queue work q", "echo $(cat)");
    worker.wait_for_stderr("waiting for jobs").await;
    let leases = server.ok("lease list").await.out;
    let lease = leases.lines().last().unwrap();
    server.ok(&format!("lease revoke {lease}")).await;
    worker.wait_for_stderr("reconnecting").await;
    server.ok("queue push q a").await;
    assert_eq!(worker.line().await, "a");
}

#[tokio::test]
async fn a_missing_program_is_refused_before_any_job_is_claimed() {
    let server = with_jobs(&["a"]).await;
    let output = server.ctl("queue work q -- no-such-program").await;
    assert!(output.err.contains("not found"), "{output}");
    assert_eq!(server.ok(PRINT_ATTEMPT).await.out, "1\n");
}

#[tokio::test]
async fn a_producer_gets_the_output_of_a_command_that_sees_its_trace() {
    let server = Server::start().await;
    server.ok("queue policy q --completed-retention=1h").await;
    let line = "queue work other q --weight=q=3 --save-output";
    let _worker = Background::with_script(
        &server.address,
        line,
        "echo $(cat) $TRACEPARENT $BATON_JOB_HEADERS",
    );
    let output = server
        .ok("queue push q a --header=traceparent=t --wait")
        .await;
    assert_eq!(output.out, "a t {\"traceparent\":\"t\"}\n");
}

#[tokio::test]
async fn a_push_that_could_never_get_its_output_is_refused() {
    let server = Server::start().await;
    let output = server.ctl("queue push q a --wait").await;
    assert!(output.err.contains("--completed-retention"), "{output}");
    assert_eq!(server.ctl("queue pop q --try").await.code, Some(75));
}

#[tokio::test]
async fn a_postponed_job_keeps_its_attempt() {
    let server = with_jobs(&["a"]).await;
    let line = "queue work q --attempts=1 --postpone=1ms";
    let mut worker =
        Background::with_script(&server.address, line, "echo $BATON_JOB_ATTEMPT; exit 75");
    assert_eq!([worker.line().await, worker.line().await], ["1", "1"]);
}

#[tokio::test]
async fn a_failure_ends_with_the_standard_error_of_the_command() {
    let server = with_jobs(&["a"]).await;
    let script = "[ $BATON_JOB_ATTEMPT = 1 ] && echo disk full >&2 && exit 3
        $BATONCTL queue job q $BATON_JOB_ID -w json";
    let mut worker = Background::with_script(&server.address, "queue work q --retry-in=0", script);
    let job: serde_json::Value = serde_json::from_str(&worker.line().await).unwrap();
    let error = &job["failures"][0]["error"];
    assert_eq!(error, "the command ended with exit code 3: disk full");
}

#[tokio::test]
async fn a_job_shows_its_progress_and_failures() {
    let server = with_jobs(&["a"]).await;
    server.ctl("queue pop q --retry-in=0 -- false").await;
    let script =
        "$BATONCTL queue progress 40 resizing && $BATONCTL queue job q $BATON_JOB_ID -w json";
    let json = Background::with_script(&server.address, "queue pop q", script)
        .line()
        .await;
    let job: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(job["progress"]["percent"], 40, "{json}");
    assert_eq!(
        job["failures"][0]["error"], "the command ended with exit code 1",
        "{json}"
    );
}

#[tokio::test]
#[ignore = "real time"]
async fn a_command_outlasts_a_time_limit_that_was_extended() {
    let server = with_jobs(&["a"]).await;
    let script = "$BATONCTL queue extend q $BATON_JOB_ID --time-limit=1h >&2; sleep 6; echo done";
    let mut worker =
        Background::with_script(&server.address, "queue pop q --time-limit=5s", script);
    assert_eq!(worker.line().await, "done");
}

#[tokio::test]
async fn a_job_that_kills_its_supervisor_uses_an_attempt() {
    let server = with_jobs(&["a"]).await;
    let script = "echo $BATON_JOB_ATTEMPT; kill -KILL $PPID; exec sleep 600";
    let mut worker = Background::with_script(&server.address, "queue work q --retry-in=0", script);
    assert_eq!([worker.line().await, worker.line().await], ["1", "2"]);
}

#[tokio::test]
async fn a_command_sees_the_tenant_and_the_set_of_its_job() {
    let server = with_jobs(&["a --tenant=t --part-of=s", "b --after=s"]).await;
    let pop = "queue pop q -q -- printenv BATON_JOB_TENANT BATON_JOB_PART_OF BATON_JOB_AFTER";
    assert_eq!(server.ok(pop).await.out, "t\ns\n\n");
    assert_eq!(server.ok(pop).await.out, "\n\ns\n");
}

#[tokio::test]
async fn a_queue_shows_its_tenants_and_the_dead_parts_of_its_sets() {
    let server = with_jobs(&["a --part-of=s", "b --after=s"]).await;
    server.ctl("queue pop q --attempts=1 -- false").await;
    server.ok("queue push q c --tenant=t").await;
    let json = server.ok("queue list q -w json").await.out;
    let queue: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(queue["tenants"][0]["tenant"], "t", "{json}");
    assert_eq!(queue["sets"][0]["dead"], 1, "{json}");
}

#[tokio::test]
async fn a_policy_stores_the_tenant_concurrency() {
    let server = Server::start().await;
    let line = "queue policy q --tenant-concurrency=2 -w json";
    assert_eq!(server.ok(line).await.out, "{\"tenant_concurrency\":2}\n");
}

#[tokio::test]
async fn a_revive_explains_why_it_skips_a_superseded_job() {
    let server = with_jobs(&["old --unique=k"]).await;
    server.ctl("queue pop q --attempts=1 -- false").await;
    server.ok("queue push q new --unique=k").await;
    server.ok("queue pop q").await;
    assert!(
        server
            .ctl("queue revive q")
            .await
            .err
            .contains("superseded")
    );
    assert!(server.ok("queue dead q").await.out.contains("superseded"));
}

#[tokio::test]
async fn a_superseded_job_is_revived_only_with_force() {
    let server = Server::start().await;
    let id = server.ok("queue push q old --unique=k").await.out;
    server.ctl("queue pop q --attempts=1 -- false").await;
    server.ok("queue push q new --unique=k").await;
    server.ok("queue pop q").await;
    let revive = format!("queue revive q {}", id.trim());
    assert!(server.ctl(&revive).await.err.contains("--force"));
    server.ok(&format!("{revive} --force")).await;
    assert!(server.ok("queue pop q").await.out.contains("old"));
}

#[tokio::test]
async fn a_purge_of_one_tenant_spares_the_others() {
    let server = with_jobs(&["one --tenant=a", "two --tenant=b"]).await;
    assert!(
        !server
            .ok("queue jobs q --tenant=a")
            .await
            .out
            .contains("two")
    );
    assert_eq!(
        server.ok("queue purge q --tenant=a").await.out,
        "1 job purged\n"
    );
    assert!(server.ok("queue jobs q").await.out.contains("two"));
}

#[tokio::test]
async fn a_job_that_allows_dead_parts_gets_their_count() {
    let server = with_jobs(&["a --part-of=s", "b --after=s --allow-dead-parts"]).await;
    server.ctl("queue pop q --attempts=1 -- false").await;
    let pop = "queue pop q -q -- printenv BATON_JOB_BATCH_TOTAL BATON_JOB_BATCH_DEAD";
    assert_eq!(server.ok(pop).await.out, "1\n1\n");
}

#[tokio::test]
async fn a_policy_shows_the_attempts_that_a_job_gets() {
    let server = with_jobs(&["a"]).await;
    let pop = "queue pop q -q -- printenv BATON_JOB_MAX_ATTEMPTS";
    let shown = format!("{} (default)", server.ok(pop).await.out.trim());
    let policy = server.ok("queue policy q").await.out;
    let attempts = policy.lines().find(|line| line.starts_with("attempts"));
    assert!(attempts.unwrap().ends_with(&shown), "{policy}");
}

#[tokio::test]
async fn a_finished_job_is_not_pushed_again_while_it_is_unique() {
    let server = Server::start().await;
    server.ok("queue policy q --unique-for=1h").await;
    let id = server.ok("queue push q a --unique=k").await.out;
    server.ok("queue pop q").await;
    assert_eq!(server.ok("queue push q a --unique=k").await.out, id);
}
