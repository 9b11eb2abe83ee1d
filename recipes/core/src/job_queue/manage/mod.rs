//! Queue management: listing queues and jobs, policies, pausing, cancelling and purging.
//!
//! An operation reads through a [`Reader`] in short steps and returns guarded transactions, which the server or the library
//! executes. It needs only etcd's API.

mod bulk;
mod by_id;
mod deadlines;
mod entry;
mod filter;
mod list;
mod locate;
mod queues;
mod reader;
mod remove;
mod retention;
mod revival;
mod walk;

pub use bulk::Bulk;
pub use by_id::{Action, Batch, ById};
pub use deadlines::{Overdue, overdue};
pub use filter::Filter;
pub use list::{job, jobs};
pub use queues::{Names, info, next_queue, pause, resume, set_policy, stored_policy};
pub use reader::Reader;
pub use retention::Expiry;
pub use revival::Revival;

use super::id;

/// Why a management operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManageError {
    /// A job id is malformed.
    #[error("invalid job ID {0:?}: expected an ID such as \"01000/694d7b1c\"")]
    InvalidId(String),
    /// A job state is unspecified or unknown.
    #[error(
        "invalid job state {0}: expected AVAILABLE, CLAIMED, DELAYED, BLOCKED, DEAD or COMPLETED"
    )]
    InvalidState(i32),
    /// A pagination cursor is malformed, or belongs to another listing.
    #[error("invalid cursor {0:?}: pass the cursor of the previous page of the same listing")]
    InvalidCursor(String),
    /// The filter with this name is present but empty, as after a mistake in the caller's code.
    #[error("{0} must not be empty: omit it to select the jobs of every {0}")]
    EmptyFilter(&'static str),
    /// A payload belongs to no job.
    #[error(
        "cannot find the job of the key {payload:?}: retry, or delete the key if the queue was edited by hand"
    )]
    NoEntry {
        /// The payload's key.
        payload: String,
    },
}

/// Returns the size of a page for which the caller asked for `most` items. 0 selects the default.
pub fn page_size(most: u32) -> usize {
    match most {
        0 => 100,
        most => most.min(1000) as usize,
    }
}

fn check_id(id: &str) -> Result<(), ManageError> {
    match id::is_valid(id) {
        true => Ok(()),
        false => Err(ManageError::InvalidId(id.to_owned())),
    }
}
