//! One-time tasks. The holder of the task's lock runs the task and stores the result with a fenced write.
//!
//! ```text
//! baton.recipes/once/<name>/line/<lease>   the wait queue of the lock
//! baton.recipes/once/<name>/result         exists once the task has succeeded
//! ```

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use crate::txn::{delete, if_created, put, when};

/// Prefix of all tasks.
pub const PREFIX: &str = "baton.recipes/once/";

const LOCK: &str = "/line";

/// Returns the name of the lock that serializes the attempts to run a task.
pub fn lock(name: &str) -> String {
    format!("{PREFIX}{name}{LOCK}")
}

/// Whether `name` is the [`lock`] of a task.
pub fn is_lock(name: &[u8]) -> bool {
    let task = name.strip_prefix(PREFIX.as_bytes());
    let task = task.and_then(|task| task.strip_suffix(LOCK.as_bytes()));
    task.is_some_and(|task| !task.is_empty() && !task.contains(&b'/'))
}

/// Returns the key of a task's result.
pub fn result_key(name: &str) -> String {
    format!("{PREFIX}{name}/result")
}

/// Returns the transaction that stores a task's first result and releases its lock, if `holder` still holds the lock.
pub fn complete(name: &str, holder: &KeyValue, result: Bytes) -> TxnRequest {
    let key = result_key(name).into();
    when(
        vec![
            if_created(&holder.key, holder.create_revision),
            if_created(&key, 0),
        ],
        vec![put(&key, result, 0), delete(&holder.key)],
    )
}
