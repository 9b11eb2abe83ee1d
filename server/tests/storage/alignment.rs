//! Tests of the WAL's alignment with the state store at start-up.

use baton_proto::log;
use baton_state_machine::{RowChange, Table};
use batond_storage::wal::{Log, LogId};
use batond_storage::{APPLIED_KEY, MemStore, SimDisk, StateStore, align_log};
use prost::Message;

use crate::helpers::{all, append, entry, id, open};

/// Aligns a log of the entries 0 to 9 in term 2 with a state at `applied`, and cuts the power.
async fn aligned(applied: LogId) -> (MemStore, Log) {
    let (store, disk) = (MemStore::new(), SimDisk::new(1));
    let LogId { term, index } = applied;
    let row = RowChange {
        table: Table::Meta,
        key: APPLIED_KEY.into(),
        value: Some(log::LogId { term, index }.encode_to_vec().into()),
    };
    store.write(vec![row]).expect("a write");
    let log = open(disk.attach());
    append(&log, (0..10).map(|index| entry(2, index, 10)).collect());
    align_log(&store.attach(), &log).await.expect("aligned");
    disk.crash();
    (store, open(disk.attach()))
}

#[tokio::test]
async fn a_log_that_reaches_the_applied_entry_is_kept() {
    for applied in [id(2, 5), id(2, 9)] {
        assert_eq!(all(&aligned(applied).await.1).len(), 10, "{applied:?}");
    }
}

#[tokio::test]
async fn a_shorter_or_conflicting_log_continues_after_the_applied_entry() {
    for applied in [id(2, 10), id(3, 20), id(3, 9), id(3, 5)] {
        let (_, log) = aligned(applied).await;
        assert_eq!((log.state().last, all(&log).len()), (Some(applied), 0));
    }
}

#[tokio::test]
async fn the_state_that_replaces_the_entries_is_durable() {
    assert_eq!(aligned(id(2, 10)).await.0.unsynced(), 0);
}
