//! Cron jobs. `baton.recipes/cron/<name>` holds the scheduled time of the last run, in decimal seconds since the Unix epoch.
//!
//! A process that finds a run due acquires the lock `<name>`, reads the key again, and stores the new time before it starts.
//! Each run therefore starts at most once, and runs do not overlap.

use baton_proto::etcdserverpb::TxnRequest;
use bytes::Bytes;

use crate::txn;

/// Prefix of all cron jobs.
pub const PREFIX: &str = "baton.recipes/cron/";

/// Returns the key of a cron job.
pub fn key(name: &str) -> Bytes {
    format!("{PREFIX}{name}").into()
}

/// Transaction that starts the schedule at `now` unless it has already started. Its last operation reads the key.
pub fn initialize(key: &Bytes, now: u64) -> TxnRequest {
    let success = vec![txn::put(key, now.to_string().into(), 0), txn::get(key)];
    txn::or_get(txn::when(vec![txn::if_created(key, 0)], success), key)
}
