//! The definition of each recipe: key layout, name rules, limits and state transitions.
//!
//! Everything here is a pure function. Callers supply the time, random numbers and the keys they have read, and execute the
//! transactions that come back. The crate is internal to Baton and promises no stable API.

pub mod barrier;
pub mod config;
pub mod counter;
pub mod cron;
pub mod discovery;
pub mod double_barrier;
pub mod hold_commands;
pub mod hold_ids;
pub mod job_queue;
pub mod latch;
pub mod name;
pub mod priority;
pub mod rate_limiter;
pub mod recovery;
pub mod resource;
pub mod run_once;
pub mod session;
pub mod session_holds;
pub mod shards;
pub mod txn;
pub mod wait_queue;

/// Prefix of all keys that recipes reserve.
pub const RESERVED: &str = "baton.recipes/";

/// The marker that a revision bump writes and deletes. Its value is the ID of the diverged member in hexadecimal, or 0 after
/// a disaster recovery.
pub const REVISION_BUMP_KEY: &[u8] = b"baton.recipes/revision-bump";

/// Prefix of the unused keys on which a role has read permission to record its recipe grants. It is followed by
/// `<kind>/name/<name>` or `<kind>/prefix/<name>`.
pub const GRANT_RECORDS: &str = "baton.recipes/grants/";

/// Parses a number that is stored as decimal text.
pub fn parse_decimal<T: std::str::FromStr>(value: &[u8]) -> Option<T> {
    str::from_utf8(value).ok()?.parse().ok()
}
