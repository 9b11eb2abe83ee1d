//! The spans, metrics and log lines of acquisitions, holds and jobs.

use anyhow::anyhow;
use baton_recipes::Leadership;
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::sync::mpsc;
use tracing_subscriber::fmt::format::FmtSpan;

use crate::support::{Server, baton};

/// Leads, fails a try, and fails a job. Returns the log, and the leadership.
async fn observe() -> (String, (Leadership, Server)) {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt()
        .with_ansi(false)
        .with_span_events(FmtSpan::CLOSE);
    let _tracing =
        tracing::subscriber::set_default(subscriber.with_writer(log.reopen().unwrap()).finish());
    let server = Server::of(&baton(), 1).await;
    let baton = server.handle().await;
    let leader = baton.election("e").campaign("").await.unwrap();
    let mutex = baton.mutex("m");
    let tried = mutex.with(async |_| Ok(mutex.try_lock().await?)).await;
    assert!(tried.unwrap().is_none());
    let (queue, (settle, mut settled)) = (baton.queue("q").unwrap(), mpsc::unbounded_channel());
    queue.push("job").await.unwrap();
    let worker = queue.worker().on_settled(move |_, _| _ = settle.send(()));
    tokio::select! {
        ended = worker.work(async |_| Err::<(), _>(anyhow!("card declined"))) => panic!("{ended:?}"),
        _ = settled.recv() => {}
    }
    (std::fs::read_to_string(log).unwrap(), (leader, server))
}

fn assert_has_line(text: &str, parts: &[&str]) {
    let has_parts = |line: &str| parts.iter().all(|part| line.contains(part));
    assert!(text.lines().any(has_parts), "{parts:?} in {text}");
}

#[tokio::test]
#[ignore = "tracing caches for the whole process which spans are enabled"]
async fn operations_have_spans_and_a_failed_handler_is_logged() {
    let (log, _) = observe().await;
    assert_has_line(
        &log,
        &["baton.hold{", "baton.acquire{", r#"baton.outcome="busy""#],
    );
    assert_has_line(
        &log,
        &[
            "baton.hold{",
            r#"baton.name="m""#,
            "baton.fencing_token=",
            r#"baton.outcome="ok""#,
        ],
    );
    assert_has_line(
        &log,
        &["WARN", "baton.job{", "baton.job.id=", "card declined"],
    );
}

#[tokio::test]
#[ignore = "installs a recorder for the whole process, which includes the handle's thread"]
async fn operations_have_the_metrics_of_the_sdks() {
    let recorder = PrometheusBuilder::new().install_recorder().unwrap();
    let _leader = observe().await;
    let metrics = recorder.render();
    for line in [
        r#"acquire_duration_count{baton_resource="lock",baton_outcome="busy"} 1"#,
        r#"hold_duration_count{baton_resource="lock",baton_outcome="ok"} 1"#,
        r#"job_duration_count{baton_resource="queue",baton_name="q",baton_outcome="error"} 1"#,
        r#"holds{baton_resource="election",baton_name="e"} 1"#,
        r#"holds{baton_resource="lock"} 0"#,
        r#"session_transitions{baton_state="connected"} 1"#,
    ] {
        assert_has_line(&metrics, &[&format!("baton_client_{line}")]);
    }
}
