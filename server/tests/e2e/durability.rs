//! Recovery tests with real processes and directories: a lost or corrupt state store, a damaged WAL, a full disk, a lagging member.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::client::Client;
use baton_test_cluster::process::{Cluster, Member, Program, poll_again};
use baton_test_cluster::programs::tool;
use baton_test_cluster::watcher::Stream;
use batond_storage::wal::{Driver, Log, LogOptions};
use batond_storage::{DataDir, Identity, inspect};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tonic::Status;

use crate::baton;
use crate::processes::{Result, TIMEOUT, retry, revision, status};

/// A server that purges its Raft log as early as possible.
fn eager_purge() -> Program {
    baton()
        .flag("--snapshot-count=100")
        .flag("--snapshot-catchup-entries=10")
}

/// Puts a key and returns its revision. Unlike [`Client::put`], it has no client-side timeout.
async fn put(
    client: &Client,
    key: impl Into<Bytes>,
    value: impl Into<Bytes>,
) -> std::result::Result<i64, Status> {
    let request = pb::PutRequest {
        key: key.into(),
        value: value.into(),
        ..pb::PutRequest::default()
    };
    let response = retry(async || client.kv().put(request.clone()).await).await?;
    Ok(response.header.unwrap_or_default().revision)
}

/// Starts a compaction without waiting for it to remove anything.
async fn compact(client: &Client, revision: i64) -> Result {
    let request = pb::CompactionRequest {
        revision,
        physical: false,
    };
    client.kv().compact(request).await?;
    Ok(())
}

/// Counts the keys that start with `key`.
async fn count_keys(client: &Client) -> Result<i64> {
    let request = pb::RangeRequest {
        key: "key".into(),
        range_end: "kez".into(),
        count_only: true,
        ..pb::RangeRequest::default()
    };
    let response = retry(async || client.kv().range(request.clone()).await).await?;
    Ok(response.count)
}

/// Puts `count` keys sequentially.
async fn fill(member: &Member, prefix: &str, count: usize) -> Result {
    let client = member.client();
    for number in 0..count {
        put(&client, format!("{prefix}{number}"), "value").await?;
    }
    Ok(())
}

/// Puts `count` keys concurrently.
async fn fill_concurrently(member: &Member, prefix: &str, count: usize) -> Result {
    let client = member.client();
    let puts = (0..count).map(|number| put(&client, format!("{prefix}{number}"), "value"));
    futures_util::future::try_join_all(puts).await?;
    Ok(())
}

/// Puts keys until the member has purged part of its Raft log, which happens in the background.
async fn fill_until_purged(member: &Member) -> Result {
    let filled = async {
        for round in 0.. {
            fill_concurrently(member, &format!("key{round}-"), 100).await?;
            if !inspect(&member.data_directory(), false)["log"]["purged"].is_null() {
                break;
            }
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(TIMEOUT, filled).await?
}

/// Returns the member's `HashKV` at a revision that includes every acknowledged write.
async fn hash(member: &Member) -> Result<pb::HashKvResponse> {
    let client = member.client();
    Ok(client.hash_kv(revision(&client).await?).await?)
}

async fn assert_same_content(one: &Member, other: &Member) -> Result {
    let (one, other) = (hash(one).await?, hash(other).await?);
    assert_eq!(
        (one.hash, one.hash_revision, one.compact_revision),
        (other.hash, other.hash_revision, other.compact_revision)
    );
    Ok(())
}

fn in_member_dir(member: &Member, prefix: &str) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(member.data_directory().join("member")) else {
        return Vec::new();
    };
    let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    paths
        .filter(|path| {
            let name = path.file_name().map(|name| name.to_string_lossy());
            name.is_some_and(|name| name.starts_with(prefix))
        })
        .collect()
}

fn remove_state(member: &Member) -> Result {
    for path in in_member_dir(member, "state-") {
        fs::remove_dir_all(path)?;
    }
    Ok(())
}

/// Corrupts the first bytes of every file under `path`.
fn corrupt(path: &Path) -> Result {
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            corrupt(&entry?.path())?;
        }
        return Ok(());
    }
    let mut content = fs::read(path)?;
    content.iter_mut().take(64).for_each(|byte| *byte ^= 0x5a);
    Ok(fs::write(path, content)?)
}

fn first_segment(member: &Member) -> PathBuf {
    let directory = member.data_directory().join("member/log");
    let entries = fs::read_dir(directory).expect("a log");
    let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    let segments = paths.filter(|path| path.extension().is_some_and(|end| end == "log"));
    segments.min().expect("a segment")
}

/// Returns the member's command without the `--initial-cluster*` flags.
fn command_without_bootstrap_flags(member: &Member) -> Command {
    let mut command = Command::new(baton().path());
    let arguments = member.arguments().into_iter();
    command.args(arguments.filter(|flag| !flag.starts_with("--initial-cluster")));
    command
}

/// Asserts that a command fails at startup, and that the error in its last log line contains all `parts`.
async fn assert_startup_fails(command: Command, parts: &[&str]) -> Result {
    let mut command = tokio::process::Command::from(command);
    let output = command.kill_on_drop(true).output();
    let output = tokio::time::timeout(TIMEOUT, output).await??;
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    let last = stderr.lines().last().expect("a last line");
    let line: serde_json::Value = serde_json::from_str(last).expect("a line of JSON");
    assert_eq!(line["level"], "error", "{last}");
    let reason = line["error"].as_str().expect("an error");
    for part in parts {
        assert!(reason.contains(part), "{part:?} is not in {reason:?}");
    }
    Ok(())
}

/// Returns a single-member cluster that has some keys and was killed.
async fn killed_single_member() -> Result<Cluster> {
    let mut cluster = Cluster::on_disk(&baton(), 1)?.started().await?;
    fill(&cluster.members[0], "key", 20).await?;
    cluster.members[0].kill();
    Ok(cluster)
}

/// Kills the only member, applies `damage` to its files, and asserts that it restarts with the same keys.
async fn assert_restart_keeps_keys(cluster: &mut Cluster, damage: fn(&Member) -> Result) -> Result {
    let before = hash(&cluster.members[0]).await?.hash;
    cluster.members[0].kill();
    damage(&cluster.members[0])?;
    cluster.members[0].start()?;
    cluster.ready().await?;
    assert_eq!(hash(&cluster.members[0]).await?.hash, before);
    Ok(())
}

#[tokio::test]
async fn a_lost_state_is_rebuilt_from_the_log() -> Result {
    let mut cluster = Cluster::on_disk(&baton(), 1)?.started().await?;
    fill(&cluster.members[0], "key", 20).await?;
    assert_restart_keeps_keys(&mut cluster, remove_state).await
}

#[tokio::test]
async fn a_corrupt_state_is_rebuilt_from_the_log() -> Result {
    let mut cluster = Cluster::on_disk(&baton(), 1)?.started().await?;
    fill(&cluster.members[0], "key", 20).await?;
    assert_restart_keeps_keys(&mut cluster, |member| {
        let states = in_member_dir(member, "state-");
        states.iter().try_for_each(|path| corrupt(path))
    })
    .await
}

#[tokio::test]
async fn a_single_member_with_a_lost_state_and_a_purged_log_advises_a_restore() -> Result {
    let mut cluster = Cluster::on_disk(&eager_purge(), 1)?.started().await?;
    fill_until_purged(&cluster.members[0]).await?;
    cluster.members[0].terminate().await?;
    remove_state(&cluster.members[0])?;
    let parts = ["the state store is missing", "restore a backup"];
    assert_startup_fails(cluster.members[0].command(), &parts).await
}

#[tokio::test]
async fn a_single_member_with_a_purged_log_leaves_its_corrupt_state_untouched() -> Result {
    let mut cluster = Cluster::on_disk(&eager_purge(), 1)?.started().await?;
    fill_until_purged(&cluster.members[0]).await?;
    cluster.members[0].terminate().await?;
    let state = in_member_dir(&cluster.members[0], "state-").remove(0);
    corrupt(&state)?;
    let version_file = || fs::read(state.join("version"));
    let before = version_file()?;
    let parts = ["is damaged", "Nothing was changed", "backup"];
    assert_startup_fails(cluster.members[0].command(), &parts).await?;
    assert_eq!(version_file()?, before);
    Ok(())
}

#[tokio::test]
async fn a_partially_created_state_is_recreated() -> Result {
    let mut cluster = killed_single_member().await?;
    let state = in_member_dir(&cluster.members[0], "state-").remove(0);
    // The version file is written last.
    fs::remove_file(state.join("version"))?;
    cluster.members[0].start()?;
    cluster.ready().await
}

#[tokio::test]
async fn a_corrupt_state_is_kept_until_a_peer_has_replaced_it() -> Result {
    let mut cluster = Cluster::on_disk(&eager_purge(), 3)?.started().await?;
    fill_until_purged(&cluster.members[2]).await?;
    for member in &mut cluster.members {
        member.kill();
    }
    corrupt(&in_member_dir(&cluster.members[2], "state-").remove(0))?;
    cluster.members[2].start()?;
    let fetch_fails = async {
        while !cluster.members[2].log_tail().contains("cannot fetch") {
            poll_again().await;
        }
    };
    tokio::time::timeout(TIMEOUT, fetch_fails).await?;
    let kept = in_member_dir(&cluster.members[2], "damaged-state");
    assert_eq!(kept.len(), 1, "the corrupt state may be the last copy");
    cluster.members[0].start()?;
    cluster.members[1].start()?;
    cluster.ready().await?;
    assert!(!kept[0].exists());
    assert_same_content(&cluster.members[0], &cluster.members[2]).await
}

#[tokio::test]
async fn a_lost_state_is_fetched_from_the_peers_recorded_in_the_data_directory() -> Result {
    let mut cluster = Cluster::on_disk(&eager_purge(), 3)?.started().await?;
    fill_until_purged(&cluster.members[2]).await?;
    cluster.members[2].kill();
    remove_state(&cluster.members[2])?;
    cluster.members[2].start_with(&["--initial-cluster=".to_owned()])?;
    cluster.ready().await?;
    assert_same_content(&cluster.members[0], &cluster.members[2]).await
}

#[tokio::test]
async fn a_corrupt_wal_is_reported_with_file_and_offset() -> Result {
    let cluster = killed_single_member().await?;
    let segment = first_segment(&cluster.members[0]);
    let mut content = fs::read(&segment)?;
    content[600] ^= 1;
    fs::write(&segment, content)?;
    let name = segment.file_name().expect("a name").to_string_lossy();
    let parts = [&name, "at byte 512", "Nothing was changed"];
    assert_startup_fails(cluster.members[0].command(), &parts).await
}

#[tokio::test]
async fn a_missing_wal_prevents_startup() -> Result {
    let cluster = killed_single_member().await?;
    let log = cluster.members[0].data_directory().join("member/log");
    fs::remove_dir_all(log)?;
    let parts = ["the WAL is missing", "restore any copy"];
    assert_startup_fails(cluster.members[0].command(), &parts).await
}

#[tokio::test]
async fn a_single_member_starts_once_its_corrupt_identity_file_is_removed() -> Result {
    let mut cluster = killed_single_member().await?;
    let meta = cluster.members[0].data_directory().join("member/meta.json");
    fs::write(&meta, "{")?;
    let parts = ["meta.json", "remove the file"];
    assert_startup_fails(cluster.members[0].command(), &parts).await?;
    fs::remove_file(&meta)?;
    cluster.members[0].start()?;
    cluster.ready().await
}

#[tokio::test]
async fn an_interrupted_bootstrap_requires_the_same_flags() -> Result {
    let cluster = Cluster::on_disk(&baton(), 1)?;
    let mut data_dir = DataDir::open(cluster.members[0].data_directory())?;
    let log = Log::open(data_dir.log_disk(), LogOptions::default(), Driver::Thread)?;
    drop(log);
    data_dir.claim(Identity {
        cluster_id: 1,
        member_id: 2,
    })?;
    drop(data_dir);
    let parts = ["belongs to member 2", "--initial-cluster-token"];
    assert_startup_fails(cluster.members[0].command(), &parts).await
}

#[tokio::test]
async fn a_data_directory_of_a_newer_format_is_rejected() -> Result {
    let cluster = killed_single_member().await?;
    let meta = cluster.members[0].data_directory().join("member/meta.json");
    let mut content: serde_json::Value = serde_json::from_slice(&fs::read(&meta)?)?;
    content["format"] = 1000.into();
    fs::write(&meta, content.to_string())?;
    let parts = ["format 1000", "run the version that wrote it"];
    assert_startup_fails(cluster.members[0].command(), &parts).await
}

#[tokio::test]
async fn a_second_process_on_the_same_data_directory_is_rejected() -> Result {
    let one = Cluster::on_disk(&baton(), 1)?.started().await?;
    let two = Cluster::on_disk(&baton(), 1)?;
    let mut command = two.members[0].command();
    let data = one.members[0].data_directory();
    command.arg(format!("--data-dir={}", data.display()));
    assert_startup_fails(command, &["in use by another process"]).await
}

#[tokio::test]
async fn a_cluster_restarts_without_its_bootstrap_flags() -> Result {
    for count in [1, 3] {
        let mut cluster = Cluster::on_disk(&baton(), count)?.started().await?;
        fill(&cluster.members[0], "key", 5).await?;
        let before = hash(&cluster.members[0]).await?.hash;
        for member in &mut cluster.members {
            member.kill();
        }
        let mut processes = Vec::new();
        for member in &cluster.members {
            let mut command = command_without_bootstrap_flags(member);
            processes.push(command.stderr(Stdio::null()).spawn()?);
        }
        let served = tokio::time::timeout(TIMEOUT, async {
            loop {
                if let Ok(after) = hash(&cluster.members[0]).await {
                    return after.hash;
                }
                poll_again().await;
            }
        })
        .await;
        for process in &mut processes {
            process.kill()?;
            process.wait()?;
        }
        assert_eq!(served?, before, "{count} members");
    }
    Ok(())
}

#[tokio::test]
async fn a_member_that_lost_its_data_directory_cannot_rejoin_under_its_id() -> Result {
    let mut cluster = Cluster::on_disk(&baton(), 3)?.started().await?;
    fill(&cluster.members[0], "key", 5).await?;
    cluster.members[2].kill();
    fs::remove_dir_all(cluster.members[2].data_directory())?;
    let parts = ["already served in this cluster", "batonctl member replace"];
    assert_startup_fails(cluster.members[2].command(), &parts).await?;
    fill(&cluster.members[0], "later", 5).await
}

#[tokio::test]
async fn a_member_that_never_started_joins_late() -> Result {
    let mut cluster = Cluster::on_disk(&baton(), 3)?;
    for member in &mut cluster.members[..2] {
        member.authorize_creation();
        member.start()?;
    }
    cluster.ready().await?;
    fill(&cluster.members[0], "key", 5).await?;
    cluster.members[2].start()?;
    cluster.ready().await?;
    assert_same_content(&cluster.members[0], &cluster.members[2]).await
}

/// Streams the revision of every event from `next` on. Resumes the watch on the same member whenever it breaks.
fn watch(client: Client, mut next: i64) -> UnboundedReceiver<i64> {
    let (sender, revisions) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while !sender.is_closed() {
            if let Ok(mut stream) = Stream::of_everything(&client, next).await {
                while let Ok(Some(response)) = stream.responses.message().await {
                    for kv in response.events.into_iter().filter_map(|event| event.kv) {
                        next = kv.mod_revision + 1;
                        // The receiver is dropped when the test ends.
                        let _ = sender.send(kv.mod_revision);
                    }
                }
            }
            poll_again().await;
        }
    });
    revisions
}

/// Asserts that every revision from `first` to `end` arrives exactly once and in order.
async fn assert_every_revision_once(
    mut seen: UnboundedReceiver<i64>,
    first: i64,
    end: i64,
) -> Result {
    for revision in first..=end {
        let next = tokio::time::timeout(TIMEOUT, seen.recv()).await?;
        assert_eq!(next, Some(revision));
    }
    Ok(())
}

#[tokio::test]
async fn a_lagging_member_catches_up_by_snapshot_and_its_watchers_miss_nothing() -> Result {
    let mut cluster = Cluster::on_disk(&eager_purge(), 3)?.started().await?;
    let behind = (cluster.leader().await? + 1) % 3;
    let writer = (behind + 1) % 3;
    let first = revision(&cluster.members[writer].client()).await? + 1;
    let seen = watch(cluster.members[behind].client(), first);
    fill(&cluster.members[writer], "before", 20).await?;
    cluster.members[behind].kill();
    fill_concurrently(&cluster.members[writer], "meanwhile", 600).await?;
    cluster.members[behind].start()?;
    fill(&cluster.members[writer], "after", 20).await?;
    cluster.ready().await?;
    let end = revision(&cluster.members[writer].client()).await?;
    assert_every_revision_once(seen, first, end).await?;
    assert_same_content(&cluster.members[writer], &cluster.members[behind]).await
}

#[tokio::test]
async fn a_member_that_was_stalled_while_the_log_was_purged_keeps_its_watchers() -> Result {
    let mut cluster = Cluster::on_disk(&eager_purge(), 3)?.started().await?;
    let behind = (cluster.leader().await? + 1) % 3;
    let writer = (behind + 1) % 3;
    let first = revision(&cluster.members[writer].client()).await? + 1;
    let seen = watch(cluster.members[behind].client(), first);
    fill(&cluster.members[writer], "before", 20).await?;
    cluster.members[behind].signal(rustix::process::Signal::STOP);
    for round in 0..6 {
        fill_concurrently(&cluster.members[writer], &format!("meanwhile{round}-"), 200).await?;
    }
    cluster.members[behind].signal(rustix::process::Signal::CONT);
    cluster.ready().await?;
    fill(&cluster.members[writer], "after", 20).await?;
    let end = revision(&cluster.members[writer].client()).await?;
    assert_every_revision_once(seen, first, end).await?;
    assert_same_content(&cluster.members[writer], &cluster.members[behind]).await
}

#[tokio::test]
async fn repeated_defragmentation_does_not_grow_the_state_store() -> Result {
    let mut cluster = Cluster::on_disk(&baton(), 1)?.started().await?;
    let value = vec![b'x'; 100_000];
    for number in 0..80 {
        let client = cluster.members[0].client();
        put(&client, format!("key{number}"), value.clone()).await?;
    }
    cluster.members[0].terminate().await?;
    cluster.members[0].start()?;
    cluster.ready().await?;
    let client = cluster.members[0].client();
    let mut sizes = Vec::new();
    for _ in 0..3 {
        put(&client, "key", "value").await?;
        let defragment = pb::DefragmentRequest {};
        client.maintenance().defragment(defragment).await?;
        sizes.push(status(&client).await?.db_size);
    }
    assert!(sizes.iter().all(|size| *size < 10_000_000), "{sizes:?}");
    Ok(())
}

/// Runs the member under `strace` with injected fsync errors until it exits, restarts it, and checks that no acknowledged write is
/// lost.
async fn restart_after_failed_fsync(cluster: &mut Cluster, strace_args: &[String]) -> Result {
    let strace = tool("strace");
    let member = &mut cluster.members[0];
    let mut process = tokio::process::Command::new(strace)
        .args(["-f", "-qq", "-o", "/dev/null"])
        .args(strace_args)
        .arg(baton().path())
        .args(member.arguments())
        .stderr(fs::File::create(member.log_file())?)
        .kill_on_drop(true)
        .spawn()?;
    let client = member.client();
    let mut acknowledged = 0;
    let ended = async {
        loop {
            if let Some(status) = process.try_wait()? {
                return anyhow::Ok(status);
            }
            match client.put(format!("key{acknowledged}"), "value").await {
                Ok(_) => acknowledged += 1,
                Err(_) => poll_again().await,
            }
        }
    };
    let status = tokio::time::timeout(TIMEOUT, ended).await??;
    assert_eq!(status.code(), Some(1));
    assert!(acknowledged > 0);
    member.start()?;
    cluster.ready().await?;
    assert!(count_keys(&cluster.members[0].client()).await? >= acknowledged);
    Ok(())
}

#[tokio::test]
#[ignore = "needs strace"]
async fn a_failed_wal_fsync_stops_the_process_and_loses_no_acknowledged_write() -> Result {
    let mut cluster = Cluster::on_disk(&baton(), 1)?;
    let wal_fault = [
        "-e",
        "trace=fdatasync",
        "-e",
        "inject=fdatasync:error=EIO:when=30",
    ];
    restart_after_failed_fsync(&mut cluster, &wal_fault.map(str::to_owned)).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "needs strace"]
async fn the_state_store_is_rewritten_after_a_failed_fsync() -> Result {
    let mut cluster = Cluster::on_disk(&eager_purge(), 1)?;
    let state = |number| {
        let data = cluster.members[0].data_directory();
        data.join(format!("member/state-{number}"))
    };
    let (before, after) = (state(1), state(2));
    let state_fault = [
        "-P".to_owned(),
        before.join("0.jnl").display().to_string(),
        "-e".to_owned(),
        "trace=fsync".to_owned(),
        "-e".to_owned(),
        // Opening the store issues the first three.
        "inject=fsync:error=EIO:when=4+".to_owned(),
    ];
    restart_after_failed_fsync(&mut cluster, &state_fault).await?;
    assert!(!before.exists());
    assert!(after.exists());
    Ok(())
}

/// Mounts a file system at `$1` that another file nearly fills, and runs a command twice, deleting
/// that file in between. The first exit status goes to the file `$2`. The mount is private to the
/// process. Exits with 77 if mounting is not permitted.
const RUN_TWICE_ON_SMALL_DISK: &str = r#"
    mount -t tmpfs -o size=128m none "$1" || exit 77
    head -c 112m /dev/zero >"$1/other"
    disk="$1" status="$2"
    shift 2
    "$@"
    echo $? >"$status"
    rm "$disk/other"
    exec "$@"
"#;

#[tokio::test]
#[ignore = "needs root"]
async fn a_full_disk_stops_the_process_and_loses_no_acknowledged_write() -> Result {
    let cluster = Cluster::on_disk(&baton(), 1)?;
    let member = &cluster.members[0];
    let status = cluster.directory().join("status");
    fs::create_dir_all(member.data_directory())?;
    let mut process = Command::new("unshare")
        .args(["--mount", "sh", "-c", RUN_TWICE_ON_SMALL_DISK, "sh"])
        .args([&member.data_directory(), &status])
        .arg(baton().path())
        .args(member.arguments())
        .stderr(fs::File::create(member.log_file())?)
        .spawn()?;
    let client = member.client();
    let mut acknowledged = 0;
    let found = async {
        while !status.exists() {
            if let Some(ended) = process.try_wait()? {
                anyhow::bail!("the script ended early ({ended}): {}", member.log_tail());
            }
            let put = client.put(format!("key{acknowledged}"), vec![b'x'; 100_000]);
            match put.await {
                Ok(_) => acknowledged += 1,
                Err(_) => poll_again().await,
            }
        }
        while client.revision().await.is_err() {
            poll_again().await;
        }
        count_keys(&client).await
    };
    let found = tokio::time::timeout(TIMEOUT, found).await;
    process.kill()?;
    process.wait()?;
    let found = found??;
    assert_eq!(fs::read_to_string(&status)?.trim(), "1");
    assert!(found >= acknowledged, "{found} of {acknowledged}");
    Ok(())
}

/// Mounts a volume at `$1`, and runs a command on it twice. The first process ID goes to `$2`.
const RUN_TWICE_ON_VOLUME: &str = r#"
    mount -t tmpfs -o size=100m none "$1" || exit 77
    pid="$2"
    shift 2
    "$@" &
    echo $! >"$pid"
    wait
    exec "$@"
"#;

#[tokio::test]
#[ignore = "needs root"]
async fn a_member_refuses_puts_before_its_data_fills_the_volume_and_can_restart() -> Result {
    let cluster = Cluster::on_disk(&baton(), 1)?;
    let (member, pid) = (&cluster.members[0], cluster.directory().join("pid"));
    fs::create_dir_all(member.data_directory())?;
    let mut process = Command::new("unshare")
        .args(["--mount", "sh", "-c", RUN_TWICE_ON_VOLUME, "sh"])
        .args([&member.data_directory(), &pid])
        .arg(baton().path())
        .args(member.arguments())
        .stderr(fs::File::create(member.log_file())?)
        .spawn()?;
    let (client, mut value) = (member.client(), vec![0; 200_000]);
    StdRng::seed_from_u64(1).fill_bytes(&mut value);
    let outcome = async {
        let mut acknowledged = 0;
        loop {
            match client
                .put(format!("key{acknowledged}"), value.clone())
                .await
            {
                Ok(_) => acknowledged += 1,
                Err(error) if format!("{error:?}").contains("space exceeded") => break,
                Err(_) => poll_again().await,
            }
        }
        Command::new("kill")
            .args(["-9", fs::read_to_string(&pid)?.trim()])
            .status()?;
        while client.revision().await.is_err() {
            poll_again().await;
        }
        anyhow::Ok((acknowledged, count_keys(&client).await?))
    };
    let outcome = tokio::time::timeout(TIMEOUT, outcome).await;
    process.kill()?;
    process.wait()?;
    let (acknowledged, found) = outcome??;
    assert!(
        acknowledged > 40 && found >= acknowledged,
        "{found} of {acknowledged}"
    );
    Ok(())
}

/// A script that runs a command with a full `/dev/shm` and a small disk mounted at `$1`. Exits with 77 if mounting is not permitted.
const RUN_WITH_FULL_SHM: &str = r#"
    mount -t tmpfs -o size=32m none "$1" && mount -t tmpfs -o size=4k none /dev/shm || exit 77
    head -c 4096 /dev/zero >/dev/shm/other
    shift
    exec "$@"
"#;

#[tokio::test]
#[ignore = "needs root"]
async fn a_member_survives_a_full_dev_shm_and_a_defragmentation_on_a_full_disk() -> Result {
    let cluster = Cluster::on_disk(&baton(), 1)?;
    let member = &cluster.members[0];
    let data = member.data_directory();
    fs::create_dir_all(&data)?;
    let mut process = Command::new("unshare")
        .args(["--mount", "sh", "-c", RUN_WITH_FULL_SHM, "sh"])
        .arg(&data)
        .arg(baton().path())
        .args(member.arguments())
        .stderr(fs::File::create(member.log_file())?)
        .spawn()?;
    let other = format!("/proc/{}/root{}/other", process.id(), data.display());
    let client = member.client();
    let defragment = async || {
        let request = pb::DefragmentRequest {};
        retry(async || client.maintenance().defragment(request).await).await
    };
    let outcome = async {
        while client.revision().await.is_err() {
            if let Some(ended) = process.try_wait()? {
                anyhow::bail!("the script ended early ({ended}): {}", member.log_tail());
            }
            poll_again().await;
        }
        put(&client, "key1", Bytes::new()).await?;
        // Leaves less than a defragmentation needs, but enough for the member's own writes.
        let disk = rustix::fs::statvfs(other.trim_end_matches("other"))?;
        let filler = usize::try_from(disk.f_bavail * disk.f_frsize)? - (4 << 20);
        fs::write(&other, vec![1; filler])?;
        let refusal = defragment().await.err().map(|status| status.code());
        put(&client, "key2", Bytes::new()).await?;
        fs::remove_file(&other)?;
        defragment().await?;
        put(&client, "key3", Bytes::new()).await?;
        Ok((refusal, count_keys(&client).await?))
    };
    let outcome = tokio::time::timeout(TIMEOUT, outcome).await;
    process.kill()?;
    process.wait()?;
    let outcome = outcome??;
    assert_eq!(outcome, (Some(tonic::Code::FailedPrecondition), 3));
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn disk_space_is_reclaimed_automatically_after_a_compaction() -> Result {
    let mut cluster = Cluster::on_disk(&baton(), 1)?.started().await?;
    let client = cluster.members[0].client();
    fill(&cluster.members[0], "older", 5).await?;
    // Random bytes are incompressible.
    let mut value = vec![0; 1 << 20];
    StdRng::seed_from_u64(1).fill_bytes(&mut value);
    let value = Bytes::from(value);
    let mut revision = 0;
    for _ in 0..100 {
        revision = put(&client, "key", value.clone()).await?;
    }
    compact(&client, revision).await?;
    let reclaimed = async {
        while status(&client).await?.db_size >= 10 << 20 {
            poll_again().await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(TIMEOUT, reclaimed).await??;
    fill(&cluster.members[0], "later", 5).await?;
    assert_restart_keeps_keys(&mut cluster, |_| Ok(())).await
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn only_the_thread_that_merges_files_runs_at_a_lower_priority() -> Result {
    let cluster = Cluster::on_disk(&baton(), 1)?.started().await?;
    let member = &cluster.members[0];
    for _ in 0..20 {
        put(&member.client(), "key", vec![0; 1 << 20]).await?;
    }
    // A backup waits until the store has all rows.
    let mut maintenance = member.client().maintenance();
    maintenance
        .snapshot(pb::SnapshotRequest {})
        .await?
        .into_inner()
        .message()
        .await?;
    let own = rustix::process::getpriority_process(None)?;
    let pid = member.pid().expect("the member is running");
    let threads = fs::read_dir(format!("/proc/{pid}/task"))?;
    let stats = threads.filter_map(|it| fs::read_to_string(it.ok()?.path().join("stat")).ok());
    let mut workers = 0;
    for stat in stats {
        let is_worker = stat.contains("(fjall:worker)");
        let nice = stat
            .rsplit(") ")
            .next()
            .and_then(|it| it.split(' ').nth(16));
        let expected = if is_worker { 19.min(own + 10) } else { own };
        assert_eq!(nice, Some(&*expected.to_string()), "{stat}");
        workers += usize::from(is_worker);
    }
    assert_eq!(workers, 1);
    Ok(())
}
