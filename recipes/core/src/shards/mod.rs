//! Shard groups: each shard has at most one owner among the group's workers.
//!
//! The Raft leader keeps a [`Group`] for each group, computes the [assignment](assign), and moves each ownership through these
//! states:
//!
//! ```text
//! OWNED -> RELEASING       the shard is assigned elsewhere; the worker finishes its work and deletes the key
//!          -> REVOKED      after the drain timeout; SyncShards no longer extends the ownership
//!             -> deleted   one TTL later, when the last deadline promised to the worker has passed
//! ```
//!
//! A shard is granted only while it has no ownership key, and the key's create revision is the fencing token.
//!
//! A revocation, and a release that reports an error or was not requested, store a failure. The shard then goes to a substitute
//! for a while. It still counts toward the share of its assigned worker, so no other shard moves.

mod assign;
mod failures;
mod group;
mod hash;
mod keys;
mod rules;
mod substitutes;
mod writes;

pub use assign::{Current, assign};
pub use group::Group;
pub use hash::shard_of;
pub use keys::{Key, Keys, PREFIX, is_lock, parse};
pub use rules::{
    DEFAULT_DRAIN_TIMEOUT_MS, ERROR_CHARS_MAX, Invalid, SHARDS_MAX, TEMPORARY, WORKERS_MAX,
    check_config, check_release, check_worker, check_worker_id, has_shard, shard_names,
};
pub use writes::{delete_group, leave, record_failure, registration, release};
