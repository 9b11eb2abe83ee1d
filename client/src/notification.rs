//! The values that a watch delivers: notifications, or the error that ended it.

use baton_proto::mvccpb;

use crate::Error;

/// A batch of events, or a progress notification, received by a [`Watcher`](crate::Watcher).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Notification {
    /// The revision up to which all events have been delivered, counting those in this notification.
    pub revision: i64,
    /// All events of one or more revisions, in order. Empty for a progress notification.
    pub events: Vec<mvccpb::Event>,
}

/// The error that ended a watch.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WatchError {
    /// Undelivered events have been compacted. Read the keys again, and start a new watch after the revision of that read.
    #[error("revisions below {compact_revision} are compacted")]
    Compacted {
        /// The oldest revision at which a watch can still start.
        compact_revision: i64,
    },
    /// The cluster came back empty or was restored from a backup, so its revisions no longer continue those that the watch has
    /// delivered. Discard what you derived from them, read the keys again, and start a new watch.
    #[error("the cluster was reset or restored from a backup: {reason}")]
    Reset {
        /// How the reset was detected.
        reason: String,
    },
    /// The server canceled the watch.
    #[error("the server canceled the watch: {reason}")]
    Canceled {
        /// The reason that the server gave.
        reason: String,
    },
    /// The watch could not be started or resumed.
    #[error(transparent)]
    Failed(#[from] Error),
}
