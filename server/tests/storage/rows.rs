//! Helpers for the state store tests.

use std::ops::Bound;

use baton_state_machine::{RowChange, Table};
use batond_storage::StateStore;
use bytes::Bytes;

pub fn key(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

pub fn put(table: Table, number: u32) -> RowChange {
    RowChange {
        table,
        key: key(number),
        value: Some(Bytes::from(vec![number as u8; 100])),
    }
}

pub fn remove(table: Table, number: u32) -> RowChange {
    RowChange {
        value: None,
        ..put(table, number)
    }
}

/// Returns the keys of a table as numbers.
pub fn keys(store: &dyn StateStore, table: Table) -> Vec<u32> {
    let rows = store
        .scan(table, Bound::Unbounded, usize::MAX)
        .expect("scan");
    let number = |key: &Bytes| u32::from_be_bytes(key[..].try_into().expect("four bytes"));
    rows.iter().map(|(key, _)| number(key)).collect()
}

/// Runs a store operation to completion. `start` is called inside the runtime, because the real store spawns its work at once.
pub fn block_on<F: Future>(start: impl FnOnce() -> F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime
        .expect("a runtime")
        .block_on(async { start().await })
}
