//! `batonctl run` and `batonctl schedule`.

use crate::support::background::Background;
use crate::support::{Server, Tool};

#[tokio::test]
async fn a_schedule_pushes_jobs_until_it_is_deleted() {
    let server = Server::start().await;
    server
        .ok("schedule set q s --cron=@every\t1s --payload=tick")
        .await;
    assert!(server.ok("queue pop q -- cat").await.out.contains("tick"));
    assert!(server.ok("schedule pause q s").await.out.contains("paused"));
    let listed = server.ok("schedule list -w json").await.out;
    assert!(
        listed.contains(r#""paused":true"#) && listed.contains("last_run"),
        "{listed}"
    );
    server.ok("schedule delete q s").await;
    assert_eq!(
        server.ok("schedule list").await.out,
        "there are no schedules\n"
    );
}

#[tokio::test]
async fn a_schedule_has_a_tenant_a_key_and_attempts_and_runs_its_last_missed_tick() {
    let server = Server::start().await;
    let line = "schedule set q s --cron=@yearly --tenant=t --unique=k --attempts=3 -w json";
    let json = server.ok(line).await.out;
    let expected = r#""tenant":"t","key":"k","attempts":3,"missed":"LAST""#;
    assert!(json.contains(expected), "{json}");
}

#[tokio::test]
async fn each_scheduled_time_runs_in_one_scheduler() {
    let server = Server::start().await;
    let line = "run --singleton --name=job --cron=@every\t1s";
    let script = "$BATONCTL queue push times $BATON_CRON_TIME";
    let _schedulers = [(); 3].map(|()| Background::with_script(&server.address, line, script));
    let first = server.ok("queue pop times").await.out;
    assert!(server.ok("queue pop times").await.out > first);
}

#[tokio::test]
async fn a_key_under_the_name_is_reported_before_a_run_is_due() {
    let server = Server::start().await;
    server.ok("put job/last done").await;
    let line = "run --singleton --name=job --cron=@yearly";
    let run = Background::with_script(&server.address, line, "true");
    run.wait_for_stderr("job/last").await;
}

#[tokio::test]
async fn a_reserved_name_is_refused_before_a_run_is_due() {
    let server = Server::start().await;
    let line = "run --singleton --name=baton.recipes/a --cron=@yearly -- true";
    let output = server.ctl(line).await;
    assert!(output.err.contains("reserved"), "{output}");
}

#[tokio::test]
async fn the_last_missed_run_starts_and_its_exit_code_is_listed() {
    let server = Server::start().await;
    server.ok("put baton.recipes/cron/job 0").await;
    let line = "run --singleton --name=job --cron=@yearly --time-zone=Asia/Tokyo";
    let run = Background::with_script(&server.address, line, "exit 3");
    run.wait_for_stderr("failed with exit code 3").await;
    let listed = server.ok("schedule list").await.out;
    assert!(
        listed.contains("Asia/Tokyo") && listed.contains("exit code 3"),
        "{listed}"
    );
}

#[tokio::test]
async fn a_last_run_in_the_future_is_reported_even_when_quiet() {
    let server = Server::start().await;
    server.ok("put baton.recipes/cron/job 99999999999").await;
    let run = Background::with_script(
        &server.address,
        "run --singleton -q --name=job --cron=@daily",
        "true",
    );
    run.wait_for_stderr("lies in the future").await;
}

#[tokio::test]
async fn an_unknown_local_time_zone_is_refused() {
    let ctl = Tool::batonctl().with("TZ", "Europe/Berln");
    let output = ctl
        .run_without_endpoint("run --singleton --local --cron=@daily -- true")
        .await;
    assert!(
        output.err.contains("unknown time zone \"Europe/Berln\""),
        "{output}"
    );
}
