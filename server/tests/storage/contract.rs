//! The `StateStore` contract. Every test here runs against both implementations, so that the simulator's in-memory store
//! guarantees nothing that the real one does not.

use std::io;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;

use baton_state_machine::{RowChange, Table};
use batond_storage::{AllRows, FjallStore, MemStore, SCAN_BYTES, Snapshot, StateStore, one_page};
use bytes::Bytes;
use futures_util::{StreamExt, stream};

use crate::rows::{block_on, key, keys, put, remove};

type Store = Arc<dyn StateStore>;

macro_rules! for_both_stores {
    ($($test:ident,)+) => {
        mod mem_store {
            $(#[test]
            fn $test() {
                super::$test(&(std::sync::Arc::new(super::MemStore::new()) as super::Store));
            })+
        }

        mod fjall_store {
            $(#[test]
            fn $test() {
                let dir = tempfile::tempdir().expect("tempdir");
                let store = super::FjallStore::open(dir.path()).expect("open");
                super::$test(&(std::sync::Arc::new(store) as super::Store));
            })+
        }
    };
}

for_both_stores! {
    a_batch_is_visible_once_written_and_tables_do_not_mix,
    a_scan_honours_its_bound_and_its_limits,
    a_failed_or_dropped_replacement_changes_nothing,
    received_rows_are_readable_while_staged_and_live_once_installed,
    a_replacement_removes_all_old_rows,
    a_rewrite_keeps_all_rows_and_later_writes,
    a_snapshot_never_changes,
    concurrent_snapshots_show_whole_batches_across_flushes,
    concurrent_snapshots_show_whole_batches_across_defragmentation,
    concurrent_snapshots_show_whole_batches_across_rewrite_and_replacement,
}

fn write(store: &Store, rows: impl IntoIterator<Item = RowChange>) {
    store.write(rows.into_iter().collect()).expect("write");
}

fn row(table: Table, number: u32) -> io::Result<(Table, Bytes, Bytes)> {
    Ok((table, key(number), Bytes::from_static(b"new")))
}

fn defragment(store: &Store) {
    while !block_on(|| Arc::clone(store).reclaim_step()).expect("reclaim") {}
}

/// Replaces the store with a copy of itself, to which it adds `since`.
fn rewrite(store: &Store, since: Vec<RowChange>) {
    let copy = block_on(|| Arc::clone(store).copy(store.snapshot()));
    let mut copy = copy.expect("copy");
    copy.write(since).expect("write to the copy");
    copy.install().expect("put in place");
}

fn a_batch_is_visible_once_written_and_tables_do_not_mix(store: &Store) {
    write(store, [put(Table::Rev, 1), put(Table::Meta, 9)]);
    write(store, [remove(Table::Rev, 1), put(Table::Rev, 3)]);
    assert_eq!(keys(&**store, Table::Rev), [3]);
    assert_eq!(keys(&**store, Table::Meta), [9]);
    let get = |number| store.get(Table::Rev, &key(number)).expect("get");
    assert_eq!([1, 3, 9].map(get), [None, put(Table::Rev, 3).value, None]);
}

fn a_scan_honours_its_bound_and_its_limits(store: &Store) {
    let large = |number| RowChange {
        value: Some(Bytes::from(vec![0; SCAN_BYTES])),
        ..put(Table::Rev, number)
    };
    write(store, (1..=3).map(|number| put(Table::Rev, number)));
    write(store, [large(4), large(5)]);
    let scan = |from, limit| -> Vec<Bytes> {
        let rows = store.scan(Table::Rev, from, limit).expect("scan");
        rows.into_iter().map(|(key, _)| key).collect()
    };
    let two = key(2);
    assert_eq!(scan(Bound::Unbounded, 1), [key(1)]);
    assert_eq!(scan(Bound::Included(&two), 2), [key(2), key(3)]);
    assert_eq!(scan(Bound::Excluded(&two), 10), [key(3), key(4)]);
}

fn a_failed_or_dropped_replacement_changes_nothing(store: &Store) {
    write(store, [put(Table::Rev, 1)]);
    let broken = [row(Table::Rev, 2), Err(io::Error::other("connection lost"))];
    let replaced = store.replace(&mut broken.into_iter());
    replaced.expect_err("the rows end in an error");
    let page = || row(Table::Rev, 3).map(|row| vec![row]);
    let broken = stream::iter([page(), Err(io::Error::other("connection lost"))]);
    assert!(block_on(|| Arc::clone(store).receive(broken.boxed())).is_err());
    let staged = block_on(|| Arc::clone(store).receive(one_page(page().expect("a page"))));
    drop(staged.expect("receive"));
    assert_eq!(keys(&**store, Table::Rev), [1]);
}

fn received_rows_are_readable_while_staged_and_live_once_installed(store: &Store) {
    write(store, [put(Table::Rev, 1)]);
    let rows = || {
        [(Table::Rev, 2), (Table::Rev, 3), (Table::Meta, 1)]
            .map(|(table, number)| row(table, number))
    };
    let pages = stream::iter(rows())
        .flat_map(|row| stream::iter([row.map(|row| vec![row]), Ok(Vec::new())]));
    let staged = block_on(|| Arc::clone(store).receive(pages.boxed())).expect("receive");
    let view = staged.snapshot();
    assert!(
        AllRows::of(&*view)
            .flatten()
            .eq(rows().into_iter().flatten())
    );
    assert_eq!(keys(&**store, Table::Rev), [1]);
    staged.install().expect("install");
    assert_eq!(keys(&**store, Table::Rev), [2, 3]);
    assert_eq!(keys(&**store, Table::Meta), [1]);
}

fn a_replacement_removes_all_old_rows(store: &Store) {
    write(store, [put(Table::Rev, 1), put(Table::Meta, 9)]);
    let rows = [row(Table::Rev, 7), row(Table::Meta, 1)];
    store.replace(&mut rows.into_iter()).expect("replace");
    write(store, [put(Table::Rev, 8)]);
    defragment(store);
    store.sync().expect("sync");
    assert_eq!(keys(&**store, Table::Rev), [7, 8]);
    assert_eq!(keys(&**store, Table::Meta), [1]);
}

fn a_rewrite_keeps_all_rows_and_later_writes(store: &Store) {
    write(store, (1..=5).map(|number| put(Table::Rev, number)));
    write(store, [put(Table::Meta, 9)]);
    rewrite(store, vec![put(Table::Rev, 6)]);
    assert_eq!(keys(&**store, Table::Rev), [1, 2, 3, 4, 5, 6]);
    assert_eq!(keys(&**store, Table::Meta), [9]);
}

fn a_snapshot_never_changes(store: &Store) {
    write(store, batch(1));
    let view = store.snapshot();
    write(store, batch(2));
    write(store, [remove(Table::Rev, 0)]);
    assert_eq!(batch_shown_by(&*view), 1, "after writes");
    defragment(store);
    assert_eq!(batch_shown_by(&*view), 1, "after defragmentation");
    rewrite(store, Vec::new());
    assert_eq!(batch_shown_by(&*view), 1, "after a rewrite");
    store.replace(&mut [].into_iter()).expect("replace");
    assert_eq!(batch_shown_by(&*view), 1, "after a replacement");
}

fn concurrent_snapshots_show_whole_batches_across_flushes(store: &Store) {
    race(store, 20, |number| write(store, batch(number)), None);
}

fn concurrent_snapshots_show_whole_batches_across_defragmentation(store: &Store) {
    let step = |number| write(store, batch(number));
    race(store, 8, step, Some(defragment));
}

fn concurrent_snapshots_show_whole_batches_across_rewrite_and_replacement(store: &Store) {
    let step = |number| match number % 4 {
        1 => rewrite(store, batch(number)),
        3 => {
            let rows = batch(number).into_iter();
            let mut rows = rows.map(|row| Ok((row.table, row.key, row.value.expect("a put"))));
            store.replace(&mut rows).expect("replace");
        }
        _ => write(store, batch(number)),
    };
    race(store, 8, step, None);
}

/// Revision rows per batch. At 4 KiB each, fjall flushes a memtable every other batch.
const ROWS: u32 = 256;

/// Overwrites every row with a value that starts with `number`. As in the server, the position in `Meta` comes last.
fn batch(number: u32) -> Vec<RowChange> {
    let mut value = key(number).to_vec();
    value.resize(4 << 10, 0);
    let value = Bytes::from(value);
    let rows = (0..ROWS).map(|row| (Table::Rev, row));
    let change = |(table, row)| RowChange {
        table,
        key: key(row),
        value: Some(value.clone()),
    };
    rows.chain([(Table::Meta, 0)]).map(change).collect()
}

fn batch_of(value: &[u8]) -> u32 {
    u32::from_be_bytes(value[..4].try_into().expect("four bytes"))
}

/// Returns the batch that wrote the first and the last row of `view`. Fast enough to catch a batch in progress.
fn position(view: &dyn Snapshot) -> u32 {
    let [last, first] = [Table::Meta, Table::Rev]
        .map(|table| batch_of(&view.get(table, &key(0)).expect("get").expect("a row")));
    assert_eq!(first, last, "torn snapshot: it shows part of a batch");
    last
}

/// Returns the batch that wrote all rows of `view`, checking each way to read them.
fn batch_shown_by(view: &dyn Snapshot) -> u32 {
    let number = position(view);
    let scanned = AllRows::of(view).map(|row| batch_of(&row.expect("scan").2));
    let mut shown: Vec<u32> = scanned.collect();
    let each = view.each(Table::Rev, &mut |_, value| {
        shown.push(batch_of(value));
        Ok(())
    });
    each.expect("each");
    assert_eq!(shown, vec![number; 2 * ROWS as usize + 1], "torn snapshot");
    number
}

/// Runs `step` for batches 1 to `batches` on one writer thread, as the flusher does, while other threads take snapshots, read
/// single rows and repeat `upkeep`.
fn race(store: &Store, batches: u32, step: impl Fn(u32) + Sync, upkeep: Option<fn(&Store)>) {
    write(store, batch(0));
    let written = AtomicU32::new(0);
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for number in 1..=batches {
                step(number);
                written.store(number, Ordering::SeqCst);
            }
        });
        let writer = Arc::new(writer);
        for read in [position, batch_shown_by] {
            let (writer, written) = (Arc::clone(&writer), &written);
            scope.spawn(move || {
                let mut held: Option<(Arc<dyn Snapshot>, u32)> = None;
                while !writer.is_finished() {
                    let floor = written.load(Ordering::SeqCst);
                    let view = store.snapshot();
                    let number = read(&*view);
                    assert!(number >= floor, "a snapshot lacks written batch {floor}");
                    let value = store.get(Table::Rev, &key(ROWS - 1)).expect("get");
                    let got = batch_of(&value.expect("a row"));
                    assert!(got >= number, "a read lacks written batch {number}");
                    if let Some((earlier, shown)) = held.replace((view, number)) {
                        assert_eq!(read(&*earlier), shown, "a snapshot changed");
                    }
                }
            });
        }
        if let Some(upkeep) = upkeep {
            while !writer.is_finished() {
                upkeep(store);
            }
        }
    });
    assert_eq!(batch_shown_by(&*store.snapshot()), batches);
}
