//! Scheduled backups: their source, permission, upload hook and record.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use baton_test_cluster::process::Cluster;
use baton_test_cluster::proxy::{Mode, forward};
use rustix::process::{Pid, Signal};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::job::{Job, last_backup, revision, saved};
use crate::support::background::{Background, wait_for_exit};
use crate::support::{Server, Tool, baton, save};

/// Returns a cluster whose first member runs without quorum.
async fn without_quorum() -> Cluster {
    let mut cluster = Cluster::start(&baton(), 2).await.expect("a cluster");
    cluster.members[1].kill();
    cluster
}

#[tokio::test]
#[ignore = "slow"]
async fn without_quorum_only_a_plain_save_succeeds_and_it_warns() {
    let (cluster, job, tool) = (without_quorum().await, Job::new(), Tool::batonctl());
    let address = cluster.members[0].address();
    let line = format!(
        "--command-timeout=3s snapshot save {}",
        cluster.directory().join("backup").display()
    );
    let strict = format!("{line} --require-quorum");
    let scheduled = job.start(&address, &["--command-timeout=1s", "--every=1h", "--once"]);
    let (plain, strict) = tokio::join!(
        tool.run(&address, &line, ""),
        tool.run(&address, &strict, "")
    );
    assert!(
        plain.code == Some(0) && plain.err.contains("may be stale"),
        "{plain}"
    );
    assert_eq!(strict.code, Some(5), "{strict}");
    let error = scheduled.exits_with(1).await;
    assert!(error.contains("no member with quorum"), "{error}");
}

#[tokio::test]
async fn a_job_fails_over_behind_a_load_balancer() {
    let (stale, server) = tokio::join!(without_quorum(), Server::start());
    let client = server.cluster.members[0].client();
    let current = client.put("k", vec![0; 1 << 20]).await.expect("a put");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let faulty = [
        (stale.members[0].address(), Mode::Pass),
        (server.address.clone(), Mode::Stall),
        (server.address.clone(), Mode::CutAfter(1 << 16)),
    ];
    let healthy = std::iter::repeat((server.address.clone(), Mode::Pass));
    tokio::spawn(async move {
        for (backend, mode) in faulty.into_iter().chain(healthy) {
            let (connection, _) = listener.accept().await.expect("a connection");
            let mode = watch::Sender::new(mode);
            tokio::spawn(async move { forward(connection, backend, mode.subscribe()).await });
        }
    });
    let job = Job::new();
    let mut running = job.start(&address, &["--every=1h", "--once"]);
    assert_eq!(revision(&saved(&mut running).await), current);
}

#[tokio::test]
async fn only_a_grant_on_exactly_the_backup_key_permits_backups() {
    let (server, job) = (Server::start().await, Job::new());
    for line in [
        "user add root:pw",
        "user grant-role root root",
        "user add job:pw",
        "role add backup",
        "user grant-role job backup",
        "role grant-permission backup readwrite baton.recipes/backup --prefix",
        "auth enable",
    ] {
        server.ok(line).await;
    }
    let denied = job.start(&server.address, &["--user=job:pw", "--every=1h", "--once"]);
    let error = denied.exits_with(1).await;
    assert!(error.contains("role grant-permission"), "{error}");
    server
        .ok("--user=root:pw role grant-permission backup readwrite baton.recipes/backup")
        .await;
    job.once(&server.address, &["--user=job:pw"]).await;
}

#[tokio::test]
async fn a_plain_save_writes_nothing() {
    let server = Server::start().await;
    save(&Tool::batonctl(), &server.cluster).await;
    let client = server.cluster.members[0].client();
    assert_eq!(client.revision().await.expect("a revision"), 1);
}

#[tokio::test]
async fn a_backup_is_recorded_only_after_a_retry_has_uploaded_it() {
    let (server, job) = (Server::start().await, Job::new());
    let hook = r#"--upload=cp "$1" "${BATON_BACKUP_FILE%/*}/remote/copy""#;
    let running = job.start(&server.address, &["--every=1h", hook]);
    running.wait_for_stderr("retrying").await;
    assert!(
        !last_backup(&server)
            .await
            .is_some_and(|it| it.is_complete())
    );
    std::fs::create_dir(job.directory().join("remote")).expect("a directory");
    // Revision 2 is the record of the first attempt.
    let mut watching = Background::start(
        &server.address,
        &["watch", "--rev=3", "baton.recipes/backup"],
    );
    watching.line().await;
    let record = last_backup(&server).await.expect("a record");
    assert!(record.is_complete());
    assert_eq!(record.interval, Duration::from_secs(3600));
    assert!(job.directory().join("remote/copy").exists());
}

#[tokio::test]
async fn a_restarted_job_uploads_what_an_earlier_one_could_not() {
    let (server, job) = (Server::start().await, Job::new());
    let mut failing = job.start(&server.address, &["--every=1h", "--upload=false"]);
    let first = saved(&mut failing).await;
    failing.signal(Signal::TERM);
    failing.exits_with(0).await;
    job.once(
        &server.address,
        &["--keep=1", r#"--upload=cp "$1" "$1.copy""#],
    )
    .await;
    assert!(first.with_extension("db.copy").exists());
}

/// Runs a job with `--keep=2` until its upload has failed, and returns the backup.
async fn fail_upload(server: &Server, job: &Job) -> PathBuf {
    let mut running = job.start(
        &server.address,
        &["--every=1h", "--keep=2", "--upload=false"],
    );
    let backup = saved(&mut running).await;
    running.wait_for_stderr("the command ended with").await;
    running.signal(Signal::TERM);
    running.exits_with(0).await;
    backup
}

#[tokio::test]
async fn only_the_newest_backups_are_kept_while_uploads_fail() {
    let (server, job) = (Server::start().await, Job::new());
    fail_upload(&server, &job).await;
    let mut newest = BTreeSet::new();
    for _ in 0..2 {
        let backup = fail_upload(&server, &job).await;
        newest.extend([backup.with_extension("pending"), backup]);
    }
    let files = std::fs::read_dir(job.directory()).expect("a directory");
    let files: BTreeSet<_> = files.map(|it| it.expect("a file").path()).collect();
    assert_eq!(files, newest);
}

#[tokio::test]
async fn a_job_records_its_first_attempt_before_the_upload_ends() {
    let (server, job) = (Server::start().await, Job::new());
    let hook = "--upload=echo uploading >&2; sleep 1000";
    let running = job.start(&server.address, &["--every=1h", hook]);
    running.wait_for_stderr("uploading").await;
    running.signal(Signal::TERM);
    running.exits_with(0).await;
    assert!(!last_backup(&server).await.expect("a record").is_complete());
}

#[tokio::test]
async fn a_job_that_cannot_write_its_file_records_its_first_attempt() {
    let (server, job) = (Server::start().await, Job::new());
    std::fs::create_dir(job.directory().join("snapshot.part")).expect("a directory");
    let running = job.start(&server.address, &["--every=1h"]);
    running.wait_for_stderr("snapshot.part").await;
    assert!(!last_backup(&server).await.expect("a record").is_complete());
}

#[tokio::test]
async fn restarting_a_failing_job_does_not_postpone_the_alert() {
    let (server, job) = (Server::start().await, Job::new());
    fail_upload(&server, &job).await;
    let first = last_backup(&server).await.expect("a record");
    fail_upload(&server, &job).await;
    assert_eq!(last_backup(&server).await, Some(first));
}

#[tokio::test]
async fn a_hung_upload_is_killed_with_its_children() {
    let (server, job) = (Server::start().await, Job::new());
    let flags = [
        "--every=1h",
        "--upload=sleep 1000 & echo $!; wait",
        "--upload-timeout=500ms",
    ];
    let mut running = job.start(&server.address, &flags);
    let child = loop {
        if let Some(pid) = running.line().await.parse().ok().and_then(Pid::from_raw) {
            break pid;
        }
    };
    running.wait_for_stderr("exceeded --upload-timeout").await;
    wait_for_exit(child).await;
    running.signal(Signal::TERM);
    running.exits_with(0).await;
}
