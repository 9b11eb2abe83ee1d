//! Tests of the data directory: identity, locking and layout.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use baton_state_machine::{RowChange, Table};
use batond_storage::autopilot_files::{Marker, retire};
use batond_storage::wal::{Driver, Log, LogOptions, Vote};
use batond_storage::{DataDir, DataDirError, Identity, StateStore, inspect};
use bytes::Bytes;

use crate::helpers::{append, entry, wait};

const ME: Identity = Identity {
    cluster_id: 0xc1,
    member_id: 0xa1,
};

#[test]
fn a_locked_directory_is_rejected_by_name() {
    let dir = tempfile::tempdir().expect("tempdir");
    let first = DataDir::open(dir.path()).expect("open");
    let error = DataDir::open(dir.path()).expect_err("the lock is held");
    assert!(matches!(error, DataDirError::Locked(_)));
    assert!(
        error
            .to_string()
            .contains(&dir.path().display().to_string()),
        "{error}"
    );
    drop(first);
    DataDir::open(dir.path()).expect("the lock is released");
}

/// CVE-2020-15113: etcd did not restrict the permissions of an existing directory.
#[test]
fn the_directory_is_accessible_only_to_its_owner() {
    let dir = tempfile::tempdir().expect("tempdir");
    let path = dir.path().join("data");
    fs::create_dir(&path).expect("create_dir");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("set_permissions");
    DataDir::open(&path).expect("open");
    for path in [path.clone(), path.join("member"), path.join("member/log")] {
        let mode = fs::metadata(&path).expect("metadata").permissions().mode();
        assert_eq!(mode & 0o777, 0o700, "{}", path.display());
    }
}

#[test]
fn an_external_wal_is_tracked_and_never_abandoned() {
    let dir = tempfile::tempdir().expect("tempdir");
    let [data, wal, other] = ["data", "wal", "other"].map(|name| dir.path().join(name));
    let open = |wal: &Path| {
        let data_dir = DataDir::open(&data).expect("open");
        data_dir.set_log_dir(wal).map(|()| data_dir)
    };
    fs::create_dir(&other).expect("create_dir");
    fs::write(other.join("log"), "of another").expect("write");
    let error = open(&other)
        .expect_err("the WAL directory is not empty")
        .to_string();
    assert!(error.contains("is not empty"), "{error}");
    fs::remove_file(other.join("log")).expect("remove_file");

    let disk = open(&wal).expect("the WAL directory is new").log_disk();
    drop(Log::open(disk, LogOptions::default(), Driver::Thread).expect("open"));
    assert!(fs::read_dir(&wal).expect("read_dir").count() > 0);
    open(&wal).expect("the WAL is in place");
    DataDir::open(&data).expect("the WAL is found through the link");

    let error = open(&other).expect_err("the log is elsewhere").to_string();
    let command = error.split('`').nth(1).expect("a command");
    let moved = Command::new("sh").args(["-c", command]).status();
    assert!(moved.expect("sh can be run").success(), "{command}");
    open(&other).expect("the WAL was moved");
    fs::remove_dir_all(&wal).expect("the old WAL is kept, because it may be another member's");

    fs::rename(&other, &wal).expect("rename");
    let error = DataDir::open(&data).expect_err("the WAL directory is missing");
    assert!(error.to_string().contains("mount the disk"), "{error}");
    fs::rename(&wal, &other).expect("rename");
    DataDir::open(&data).expect("the WAL directory is back");
}

#[test]
fn a_wal_can_be_taken_over_only_when_unlocked() {
    let dir = tempfile::tempdir().expect("tempdir");
    let [lost, new, wal] = ["lost", "new", "wal"].map(|name| dir.path().join(name));
    let owner = DataDir::open(&lost).expect("open");
    owner.set_log_dir(&wal).expect("the WAL directory is new");
    drop(Log::open(owner.log_disk(), LogOptions::default(), Driver::Thread).expect("open"));
    fs::remove_dir_all(&lost).expect("remove_dir_all");

    let successor = DataDir::open(&new).expect("open");
    let error = successor.adopt_log_dir(&wal).expect_err("the lock is held");
    assert!(error.to_string().contains("another process"), "{error}");
    drop(owner);
    successor.adopt_log_dir(&wal).expect("the lock is released");
}

#[test]
fn a_directory_belongs_to_one_member_of_one_cluster() {
    let dir = tempfile::tempdir().expect("tempdir");
    DataDir::open(dir.path())
        .expect("open")
        .claim(ME)
        .expect("claim");
    let data_dir = DataDir::open(dir.path()).expect("open");
    assert_eq!(data_dir.identity(), Some(ME));
    data_dir.check(ME).expect("the identity matches");
    let other = Identity {
        cluster_id: 0xc2,
        ..ME
    };
    let error = data_dir
        .check(other)
        .expect_err("the identity differs")
        .to_string();
    for part in [
        "member a1 of cluster c1",
        "member a1 of cluster c2",
        "--data-dir",
    ] {
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn a_newer_format_is_rejected() {
    let dir = tempfile::tempdir().expect("tempdir");
    DataDir::open(dir.path())
        .expect("open")
        .claim(ME)
        .expect("claim");
    let meta = dir.path().join("member/meta.json");
    fs::write(&meta, r#"{"format": 3, "who": "knows"}"#).expect("write");
    let error = DataDir::open(dir.path()).expect_err("the format is too new");
    assert!(
        matches!(error, DataDirError::NewerFormat { found: 3, .. }),
        "{error}"
    );
}

#[test]
fn a_corrupt_identity_file_is_rejected() {
    let dir = tempfile::tempdir().expect("tempdir");
    DataDir::open(dir.path())
        .expect("open")
        .claim(ME)
        .expect("claim");
    fs::write(dir.path().join("member/meta.json"), "{").expect("write");
    let error = DataDir::open(dir.path()).expect_err("the file is corrupt");
    assert!(matches!(error, DataDirError::Damaged { .. }), "{error}");
}

/// Returns every path under `dir` with its mode.
fn tree(dir: &Path) -> Vec<(PathBuf, u32)> {
    let mode = |path: &Path| fs::metadata(path).expect("metadata").permissions().mode();
    let mut found = vec![(dir.to_owned(), mode(dir))];
    let mut next = 0;
    while let Some((path, _)) = found.get(next) {
        for entry in fs::read_dir(path).into_iter().flatten() {
            let path = entry.expect("entry").path();
            found.push((path.clone(), mode(&path)));
        }
        next += 1;
    }
    found
}

fn write_etcd_data(dir: &Path) {
    for file in [
        "member/snap/db",
        "member/wal/0000000000000000-0000000000000000.wal",
    ] {
        let file = dir.join(file);
        fs::create_dir_all(file.parent().expect("a parent")).expect("create_dir_all");
        fs::write(file, "etcd").expect("write");
    }
}

#[test]
fn an_etcd_data_directory_is_rejected_and_left_untouched() {
    let dir = tempfile::tempdir().expect("tempdir");
    write_etcd_data(dir.path());
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).expect("set_permissions");
    let before = tree(dir.path());
    let error = DataDir::open(dir.path())
        .expect_err("the directory holds etcd's data")
        .to_string();
    for part in [
        "member/snap/db, member/wal",
        "--data-dir",
        "snapshot restore",
    ] {
        assert!(error.contains(part), "{error}");
    }
    assert_eq!(tree(dir.path()), before);
}

#[test]
fn a_path_inside_an_etcd_data_directory_is_rejected_and_left_untouched() {
    let dir = tempfile::tempdir().expect("tempdir");
    write_etcd_data(dir.path());
    let before = tree(dir.path());
    for inside in ["member", "member/snap", "member/wal"] {
        let error = DataDir::open(dir.path().join(inside))
            .expect_err("the directory holds etcd's data")
            .to_string();
        assert!(error.contains("member/snap/db, member/wal"), "{error}");
    }
    assert_eq!(tree(dir.path()), before);
}

#[test]
fn etcd_data_next_to_baton_data_is_accepted() {
    let dir = filled();
    write_etcd_data(dir.path());
    let data_dir = DataDir::open(dir.path()).expect("the directory holds Baton's data");
    assert_eq!(data_dir.identity(), Some(ME));
}

#[test]
fn inspection_reports_etcd_data() {
    let dir = tempfile::tempdir().expect("tempdir");
    write_etcd_data(dir.path());
    let found = inspect(dir.path(), false);
    let error = found["identity"]["error"].as_str().expect("an error");
    assert!(error.contains("member/snap/db"), "{error}");
}

#[test]
fn an_empty_mount_for_an_etcd_wal_is_accepted() {
    let dir = tempfile::tempdir().expect("tempdir");
    fs::create_dir_all(dir.path().join("member/wal/lost+found")).expect("create_dir_all");
    DataDir::open(dir.path()).expect("the directory holds no data");
}

/// Returns a data directory with an identity, two WAL entries, a vote and two rows.
fn filled() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("tempdir");
    let mut data_dir = DataDir::open(dir.path()).expect("open");
    let options = LogOptions {
        segment_bytes: 64 << 10,
        ..LogOptions::default()
    };
    let log = Log::open(data_dir.log_disk(), options, Driver::Thread).expect("log opens");
    data_dir.claim(ME).expect("claim");
    append(&log, vec![entry(1, 0, 10), entry(1, 1, 20)]);
    let vote = Vote {
        term: 1,
        member_id: 0xa1,
        committed: true,
    };
    wait(|done| log.save_vote(vote, done)).expect("vote");
    let state = data_dir.open_state().expect("state opens");
    let row = |number: u64| RowChange {
        table: Table::Rev,
        key: Bytes::copy_from_slice(&[&number.to_be_bytes()[..], b"_12345678"].concat()),
        value: Some(Bytes::from_static(b"value")),
    };
    state.write(vec![row(2), row(3)]).expect("write");
    state.sync().expect("sync");
    dir
}

#[test]
fn inspection_shows_identity_log_and_state() {
    let dir = filled();
    let found = inspect(dir.path(), true);
    assert_eq!(found["identity"]["member_id"], "a1");
    assert_eq!(found["log"]["vote"]["term"], 1);
    assert_eq!(found["log"]["last"]["index"], 1);
    assert_eq!(found["log"]["entries"].as_array().map(Vec::len), Some(2));
    assert_eq!(found["log"]["error"], serde_json::Value::Null);
    assert_eq!(found["state"]["newest_revision_row"], 3);
    assert_eq!(found["state"]["revision_rows"]["count"], 2);
}

#[test]
fn inspection_changes_nothing_and_reports_damage() {
    let dir = filled();
    let log = fs::read_dir(dir.path().join("member/log"))
        .expect("read_dir")
        .map(|entry| entry.expect("entry").path())
        .find(|path| path.extension().is_some_and(|ext| ext == "log"))
        .expect("a segment");
    let mut bytes = fs::read(&log).expect("read");
    // The second batch: the vote.
    bytes[1024 + 100] ^= 1;
    fs::write(&log, &bytes).expect("write");
    fs::write(dir.path().join("member/CURRENT"), "state-9\n").expect("write");
    let found = inspect(dir.path(), false);
    let error = found["log"]["error"].as_str().unwrap_or_default();
    assert!(error.contains("at byte 1024"), "{found}");
    assert_eq!(
        found["log"]["last"]["index"], 1,
        "readable entries are reported"
    );
    assert!(found["state"]["error"].is_string(), "{found}");
    assert_eq!(fs::read(&log).expect("read"), bytes);
}

#[test]
fn inspection_of_an_empty_directory_finds_nothing() {
    let dir = tempfile::tempdir().expect("tempdir");
    let found = inspect(dir.path(), true);
    assert_eq!(found["identity"], serde_json::Value::Null);
    assert!(found["log"]["error"].is_string(), "{found}");
    assert_eq!(found["state"], serde_json::Value::Null);
}

#[test]
fn retiring_keeps_only_the_earlier_data_that_may_have_other_writes() {
    let root = tempfile::tempdir().unwrap();
    let stale = Marker::stale(root.path());
    // The cluster that the data belongs to, and whether it was found stale.
    for (cluster_id, is_stale) in [(1, false), (2, true), (2, false), (2, false), (2, false)] {
        let mut dir = DataDir::open(root.path()).unwrap();
        dir.claim(Identity { cluster_id, ..ME }).unwrap();
        if is_stale {
            stale.write("").unwrap();
        }
        retire(dir, false, 2).unwrap();
    }
    let entries = fs::read_dir(root.path()).unwrap();
    let kept = entries.filter_map(|it| {
        let path = it.unwrap().path();
        let identity = batond_storage::read_identity(&path).ok()??;
        Some((identity.cluster_id, Marker::stale(&path).exists()))
    });
    let mut kept = Vec::from_iter(kept);
    kept.sort_unstable();
    assert_eq!(kept, [(1, false), (2, false), (2, true)]);
}
