//! Crash recovery and disk usage of the state stores. The contract that both share is in `contract.rs`.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use baton_state_machine::{RowChange, Table};
use batond_storage::{FjallStore, MemStore, StateError, StateStore};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::rows::{block_on, key, keys, put, remove};

fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("create");
    for entry in fs::read_dir(from).expect("read_dir") {
        let entry = entry.expect("entry");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("type").is_dir() {
            copy_tree(&entry.path(), &target);
        } else {
            // fjall may delete a file in the background.
            match fs::copy(entry.path(), target) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                copied => drop(copied.expect("copy")),
            }
        }
    }
}

#[test]
fn a_crash_of_the_simulated_store_leaves_a_prefix_of_the_batches() {
    let store = MemStore::new();
    store.write(vec![put(Table::Rev, 1)]).expect("write");
    store.sync().expect("sync");
    for i in 2..6 {
        store
            .write(vec![
                put(Table::Rev, i),
                remove(Table::Rev, i - 1),
                put(Table::Meta, 0),
            ])
            .expect("write");
    }
    assert_eq!(store.unsynced(), 4);
    store.crash(2);
    assert_eq!(keys(&store, Table::Rev), [3]);
    store.crash(0);
    assert_eq!(
        keys(&store, Table::Rev),
        [3],
        "rows that survive one crash are durable"
    );
}

#[test]
fn a_killed_process_leaves_a_prefix_that_includes_all_synced_batches() {
    let dir = tempfile::tempdir().expect("tempdir");
    let (live, copy) = (dir.path().join("live"), dir.path().join("copy"));
    fs::create_dir(&live).expect("create");
    let store = FjallStore::open(&live).expect("open");
    for i in 0..1000 {
        store
            .write(vec![put(Table::Rev, i), put(Table::Meta, i)])
            .expect("write");
        if i == 499 {
            store.sync().expect("sync");
        }
    }
    copy_tree(&live, &copy);
    drop(store);
    let store = FjallStore::open(&copy).expect("open");
    let found = keys(&store, Table::Rev);
    assert!(found.len() >= 500, "{} rows", found.len());
    assert_eq!(found, (0..found.len() as u32).collect::<Vec<_>>());
    assert_eq!(keys(&store, Table::Meta), found, "batches are atomic");
}

/// Returns the bytes in the journals of the store in `dir`, without their unused ends.
fn journal_bytes(dir: &Path) -> usize {
    let files = fs::read_dir(dir.join("state-1")).expect("read_dir");
    let files = files.map(|entry| entry.expect("entry").path());
    let journals = files.filter(|path| path.extension().is_some_and(|it| it == "jnl"));
    let used = |bytes: Vec<u8>| bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
    journals
        .map(|path| used(fs::read(path).expect("read")))
        .sum()
}

#[test]
fn a_start_drops_the_flushed_part_of_the_journal_and_loses_no_row() {
    let dir = tempfile::tempdir().expect("tempdir");
    let live = dir.path().join("live");
    fs::create_dir(&live).expect("create");
    let mut store = FjallStore::open(&live).expect("open");
    let mut rng = StdRng::seed_from_u64(1);
    let mut written = 0;
    // The second round trims a journal that was trimmed before.
    for _ in 0..2 {
        let note = live.join("state-1/flushed-mark");
        let old_mark = fs::read(&note).ok();
        while fs::read(&note).ok() == old_mark {
            let mut value = vec![0; 2000];
            rng.fill_bytes(&mut value);
            let row = RowChange {
                value: Some(value.into()),
                ..put(Table::Rev, written)
            };
            let mut batch = vec![row, put(Table::Meta, written)];
            batch.extend(written.checked_sub(1).map(|it| remove(Table::Meta, it)));
            store.write(batch).expect("write");
            written += 1;
        }
        drop(store);
        let before = journal_bytes(&live);
        store = FjallStore::open(&live).expect("open");
        assert!(journal_bytes(&live) + (3 << 20) < before);
        let is_stored = |number| store.get(Table::Rev, &key(number)).expect("get").is_some();
        assert!((0..written).all(is_stored));
        assert_eq!(keys(&store, Table::Meta), [written - 1]);
    }
}

#[test]
fn a_replacement_deletes_the_old_store_and_survives_a_restart() {
    let dir = tempfile::tempdir().expect("tempdir");
    let store = FjallStore::open(dir.path()).expect("open");
    store.write(vec![put(Table::Rev, 1)]).expect("write");
    let rows = [Ok((Table::Rev, key(5), Bytes::from_static(b"new")))];
    store.replace(&mut rows.into_iter()).expect("replace");
    assert!(!dir.path().join("state-1").exists());
    drop(store);
    let store = FjallStore::open(dir.path()).expect("open");
    assert_eq!(keys(&store, Table::Rev), [5]);
}

#[test]
fn an_unfinished_replacement_is_removed_when_the_store_is_opened() {
    let dir = tempfile::tempdir().expect("tempdir");
    let store = FjallStore::open(dir.path()).expect("open");
    store.write(vec![put(Table::Rev, 1)]).expect("write");
    store.sync().expect("sync");
    drop(store);
    copy_tree(&dir.path().join("state-1"), &dir.path().join("state-2"));
    let store = FjallStore::open(dir.path()).expect("open");
    assert!(!dir.path().join("state-2").exists());
    assert_eq!(keys(&store, Table::Rev), [1]);
}

#[test]
fn received_pages_are_released_as_later_ones_arrive() {
    let dir = tempfile::tempdir().expect("tempdir");
    let store = Arc::new(FjallStore::open(dir.path()).expect("open"));
    let mut sent: Vec<Bytes> = Vec::new();
    let pages = stream::iter(0..50).map(move |number| {
        let held = sent.iter().filter(|value| !value.is_unique()).count();
        assert!(held <= 4, "{held} pages are in memory");
        let value = Bytes::from(vec![0; 1000]);
        sent.push(value.clone());
        Ok(vec![(Table::Rev, key(number), value)])
    });
    block_on(|| store.receive(pages.boxed())).expect("receive");
}

#[test]
fn a_crash_while_receiving_leaves_the_old_rows_or_all_new_ones() {
    let dir = tempfile::tempdir().expect("tempdir");
    let [live, partial, staged, installed] =
        ["live", "partial", "staged", "installed"].map(|name| dir.path().join(name));
    fs::create_dir(&live).expect("create");
    let store = Arc::new(FjallStore::open(&live).expect("open"));
    store.write(vec![put(Table::Rev, 99)]).expect("write");
    store.sync().expect("sync");
    let (from, to) = (live.clone(), partial.clone());
    let pages = stream::iter(0..9).map(move |number| {
        if number == 8 {
            copy_tree(&from, &to);
        }
        Ok(vec![(Table::Rev, key(number), vec![0; 100_000].into())])
    });
    let received = block_on(|| Arc::clone(&store).receive(pages.boxed()));
    // An open view keeps the old state on disk, as a crash before its removal would.
    let _old = store.snapshot();
    copy_tree(&live, &staged);
    received.expect("receive").install().expect("install");
    copy_tree(&live, &installed);
    for (crashed, rows, leftover) in [
        (partial, vec![99], "state-2"),
        (staged, vec![99], "state-2"),
        (installed, (0..9).collect(), "state-1"),
    ] {
        assert!(crashed.join(leftover).exists());
        let store = FjallStore::open(&crashed).expect("open");
        assert_eq!(keys(&store, Table::Rev), rows);
        assert!(!crashed.join(leftover).exists());
    }
}

#[test]
fn a_store_whose_fsync_failed_is_rewritten_on_open() {
    let dir = tempfile::tempdir().expect("tempdir");
    let store = FjallStore::open(dir.path()).expect("open");
    let rows = (0..5000).map(|i| put(Table::Rev, i));
    store.write(rows.collect()).expect("write");
    store.write(vec![put(Table::Meta, 7)]).expect("write");
    drop(store);
    let marker = dir.path().join("DOUBTED");
    fs::write(&marker, "state-1").expect("mark");
    let assert_all_rows = |store: &FjallStore| {
        assert_eq!(keys(store, Table::Rev), (0..5000).collect::<Vec<_>>());
        assert_eq!(keys(store, Table::Meta), [7]);
    };
    assert_all_rows(&FjallStore::open(dir.path()).expect("open"));
    assert!(!dir.path().join("state-1").exists());
    assert!(!marker.exists());
    // A marker that names a removed state store is ignored.
    fs::write(&marker, "state-1").expect("mark");
    assert_all_rows(&FjallStore::open(dir.path()).expect("open"));
    assert!(dir.path().join("state-2").exists());
    assert!(!marker.exists());
}

#[test]
fn defragmentation_reclaims_overwritten_and_deleted_rows() {
    let dir = tempfile::tempdir().expect("tempdir");
    let store = Arc::new(FjallStore::open(dir.path()).expect("open"));
    for _ in 0..20 {
        let large = RowChange {
            value: Some(Bytes::from(vec![1; 1 << 20])),
            ..put(Table::Rev, 1)
        };
        store.write(vec![large]).expect("write");
    }
    store
        .write(vec![remove(Table::Rev, 1), put(Table::Rev, 2)])
        .expect("write");
    while !block_on(|| Arc::clone(&store).reclaim_step()).expect("reclaim") {}
    let bytes = store.disk_bytes();
    assert!(bytes < 1 << 20, "{bytes} bytes");
}

/// Returns a store in `dir` with 100 synced batches in two tables.
fn with_batches(dir: &Path) -> FjallStore {
    let store = FjallStore::open(dir).expect("open");
    for i in 0..100 {
        let rows = vec![put(Table::Rev, i), put(Table::Meta, i)];
        store.write(rows).expect("write");
    }
    store.sync().expect("sync");
    store
}

fn damage(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).expect("read");
    change(&mut bytes);
    fs::write(file, bytes).expect("write");
}

#[test]
fn a_hole_in_unsynced_data_loses_no_synced_batch() {
    let dir = tempfile::tempdir().expect("tempdir");
    let store = with_batches(dir.path());
    let large = RowChange {
        value: Some(Bytes::from(vec![0xee; 20_000])),
        ..put(Table::Rev, 100)
    };
    store.write(vec![large]).expect("write");
    store.write(vec![put(Table::Rev, 101)]).expect("write");
    drop(store);
    damage(&dir.path().join("state-1/0.jnl"), |bytes| {
        let value = bytes.windows(100).position(|bytes| bytes == [0xee; 100]);
        let page = value.expect("the value").next_multiple_of(4096);
        bytes[page..page + 4096].fill(0);
    });
    for _ in 0..2 {
        let store = FjallStore::open(dir.path()).expect("open");
        assert_eq!(keys(&store, Table::Rev), (0..100).collect::<Vec<_>>());
        assert_eq!(keys(&store, Table::Meta), (0..100).collect::<Vec<_>>());
    }
}

#[test]
fn corruption_before_a_flush_is_not_treated_as_a_torn_write() {
    let dir = tempfile::tempdir().expect("tempdir");
    let store = with_batches(dir.path());
    let journal = fs::read(dir.path().join("state-1/0.jnl")).expect("read");
    store.settle().expect("flush");
    drop(store);
    damage(&dir.path().join("state-1/0.jnl"), |bytes| {
        *bytes = journal;
        let value = bytes.windows(100).position(|bytes| bytes == [50; 100]);
        bytes[value.expect("a value")] ^= 0xff;
    });
    let error = FjallStore::open(dir.path()).expect_err("the store is corrupt");
    assert!(matches!(error, StateError::Damaged { .. }), "{error}");
    assert!(!dir.path().join("state-2").exists());
}

#[test]
fn a_corrupt_store_is_reported_and_kept_until_it_is_replaced() {
    let dir = tempfile::tempdir().expect("tempdir");
    drop(with_batches(dir.path()));
    damage(&dir.path().join("state-1/version"), |bytes| {
        bytes[0] ^= 0xff
    });
    let error = FjallStore::open(dir.path()).expect_err("the store is corrupt");
    assert!(matches!(error, StateError::Damaged { .. }), "{error}");
    let kept = dir.path().join("damaged-state/0.jnl");
    let journal = fs::read(dir.path().join("state-1/0.jnl")).expect("read");
    // The second round sets aside the empty state store.
    for _ in 0..2 {
        FjallStore::set_aside(dir.path()).expect("set aside");
        let store = FjallStore::open(dir.path()).expect("open");
        assert!(keys(&store, Table::Rev).is_empty());
        assert!(fs::read(&kept).expect("read") == journal);
    }
    FjallStore::remove_quarantined(dir.path()).expect("forget");
    assert!(!kept.exists());
    FjallStore::remove_quarantined(dir.path()).expect("there is nothing to forget");
}
