//! A layer of `batond`: persistent storage, with the [`apply`] loop and [`watch`]es on top of it.
//! No other crate knows a file name. It promises no stable API.
//!
//! The [`wal`] holds Raft votes and entries. It is synced before anything is acknowledged and cannot be rebuilt. The [`StateStore`]
//! holds the applied state. It is written after the response and can always be rebuilt from the WAL or from a peer.

pub mod apply;
pub mod autopilot_files;
pub mod backup;
mod checkpoint;
pub mod compaction_hashes;
pub mod compactor;
mod data_dir;
mod disk;
pub mod etcd;
pub mod fence_file;
mod fjall_journal;
mod fjall_store;
mod fjall_view;
pub mod flusher;
mod fs_util;
mod identity;
pub mod inheritance;
mod inspect;
pub mod load;
mod log_alignment;
#[cfg(feature = "sim")]
mod mem_store;
mod meta;
mod real_disk;
pub mod restore;
pub mod salvage;
#[cfg(feature = "sim")]
mod sim_disk;
pub mod state_digest;
pub mod state_hash;
mod state_store;
pub mod volumes;
pub mod wal;
pub mod watch;

use std::io;

pub use checkpoint::Checkpoint;
pub use data_dir::{
    Ancestor, DataDir, DataDirError, Origin, has_remains, open_state, read_identity,
};
pub use disk::{Disk, DiskFile};
pub use fjall_store::{FjallStore, StateError};
pub use identity::Identity;
pub use inspect::inspect;
pub use log_alignment::align_log;
#[cfg(feature = "sim")]
pub use mem_store::MemStore;
pub use meta::{APPLIED_KEY, MEMBERSHIP_KEY, STATE_HASH_KEY, read_position};
pub use real_disk::{RealDisk, RealFile};
#[cfg(feature = "sim")]
pub use sim_disk::{SimDisk, SimFile};
pub use state_store::{
    AllRows, EachRow, Pages, Replacement, Row, Rows, SCAN_BYTES, Snapshot, StagedStore, StateStore,
    one_page,
};

/// Recovery advice for a member that must not continue under its ID, and is known to have peers.
pub const REPLACE_MEMBER_HELP: &str = "If the other members have quorum, run `batonctl member replace NAME` against one of them, \
    and restart this member with an empty data directory. Otherwise keep its data, and see docs/recovery.md#when-quorum-is-lost";

/// Recovery advice for a member that must not continue under its ID, and may be the only one.
pub const LOST_MEMBER_HELP: &str = "The other members keep serving as long as they have quorum. To replace this member, run \
    `batonctl member replace NAME` against one of them, and restart it with an empty data directory. If it is the only \
    member, restore any copy of its data directory, or a backup with `batonctl snapshot restore FILE --data-dir NEW`, and \
    start it with that directory. Both roll writes back: see docs/recovery.md";

/// Recovery advice for a member that lost its applied state and cannot rebuild it from the WAL.
pub const LOST_STATE_HELP: &str = "If there are other members, start this one with the --initial-cluster and --initial-cluster-token of its first start, so that it can fetch the state from one of them. If it is the only one, restore a backup: run `batonctl snapshot restore FILE --data-dir NEW`, and start it with that directory. See docs/recovery.md";

/// Recovery advice for a member that exited because a write failed.
pub const FAILED_DISK_HELP: &str = "No acknowledged write is lost. Repair the disk or free up space on it, and \
    restart this member";

/// Recovery advice for a member whose WAL has vanished while it was running.
pub const LOST_WAL_HELP: &str = "If the data directory or the WAL was moved, move it back and restart this member. \
    Otherwise this member has lost writes that it acknowledged: see docs/recovery.md";

/// Returns whether `error` means that the disk is full or its quota is exceeded.
pub fn out_of_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}
