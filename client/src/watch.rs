//! The Watch API.

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

use crate::mailbox::Mailbox;
use crate::watch_hub::Command;
use crate::{Error, Get};

/// What to watch.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Watch {
    /// The message that is sent.
    pub request: pb::WatchCreateRequest,
}

impl Watch {
    /// One key.
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self::of(Get::key(key))
    }

    /// All keys that begin with `prefix`.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::of(Get::prefix(prefix))
    }

    /// The keys from `start` up to, but not including, `end`. `\0` stands for no end.
    pub fn range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self::of(Get::range(start, end))
    }

    fn of(get: Get) -> Self {
        Self {
            request: pb::WatchCreateRequest {
                key: get.request.key,
                range_end: get.request.range_end,
                ..Default::default()
            },
        }
    }

    /// Starts with the changes of this revision; 0 means from now on.
    ///
    /// After a read, give the revision in its header plus one: then no change is missed or comes twice, and the server
    /// doesn't have to search its history.
    #[must_use]
    pub fn from(mut self, revision: i64) -> Self {
        self.request.start_revision = revision;
        self
    }

    /// Events also have the previous value.
    #[must_use]
    pub fn prev_kv(mut self) -> Self {
        self.request.prev_kv = true;
        self
    }

    /// Only deletions.
    #[must_use]
    pub fn deletes(mut self) -> Self {
        use pb::watch_create_request::FilterType;
        self.request.filters.push(FilterType::Noput.into());
        self
    }

    /// Only writes.
    #[must_use]
    pub fn puts(mut self) -> Self {
        use pb::watch_create_request::FilterType;
        self.request.filters.push(FilterType::Nodelete.into());
        self
    }

    /// While nothing changes, the server reports now and then up to which revision everything has been seen.
    #[must_use]
    pub fn progress(mut self) -> Self {
        self.request.progress_notify = true;
        self
    }
}

/// What a watcher receives.
#[derive(Clone, Debug, PartialEq)]
pub struct Notification {
    /// Everything up to this revision has been received, including this notification.
    pub revision: i64,
    /// All events of one or more revisions, in order. Empty if this only reports progress.
    pub events: Vec<mvccpb::Event>,
}

/// Why a watch ended.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WatchError {
    /// Events that the watcher hasn't received are compacted. Read the keys again, and watch from there.
    #[error("revisions below {compact_revision} are compacted")]
    Compacted {
        /// The first revision from which a watch can still start.
        compact_revision: i64,
    },
    /// The server ended the watch.
    #[error("the server canceled the watch: {reason}")]
    Canceled {
        /// The reason that the server gave.
        reason: String,
    },
    /// The watch couldn't be started.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// A running watch. It outlives connections, members and the client that started it: after a failure it continues at
/// another endpoint, right after the last revision that it received. Dropping it cancels the watch at the server.
///
/// # Slow readers
///
/// All watches of a client share one stream. Notifications are stored until you take them, up to
/// [`Options::watch_buffer`](crate::Options::watch_buffer) bytes for each watcher. Beyond that, the watch is cancelled
/// at the server, and started again where it stopped once half of them are taken. So a slow reader delays nobody else,
/// and loses nothing, unless the revisions that it hasn't seen are compacted in the meantime: then it gets
/// [`WatchError::Compacted`].
#[derive(Debug)]
pub struct Watcher {
    id: u64,
    mailbox: Arc<Mailbox>,
    hub: mpsc::UnboundedSender<Command>,
    created: Option<oneshot::Receiver<i64>>,
    created_at: i64,
}

impl Watcher {
    pub(crate) fn new(
        id: u64,
        mailbox: Arc<Mailbox>,
        hub: mpsc::UnboundedSender<Command>,
        created: oneshot::Receiver<i64>,
    ) -> Self {
        Self {
            id,
            mailbox,
            hub,
            created: Some(created),
            created_at: 0,
        }
    }

    /// Waits until the server confirmed it.
    pub(crate) async fn created(&mut self) -> Result<(), WatchError> {
        let Some(created) = &mut self.created else {
            return Ok(());
        };
        match created.await {
            Ok(revision) => {
                self.created = None;
                self.created_at = revision;
                Ok(())
            }
            // The hub let it fall, and said why.
            Err(_) => match self.next().await {
                Err(error) => Err(error),
                Ok(_) => Ok(()),
            },
        }
    }

    /// The revision of the store when the server confirmed the watch. Unless the watch has a revision to start from, it
    /// reports everything after this one.
    pub fn created_at(&self) -> i64 {
        self.created_at
    }

    /// The next notification: whole revisions, in order, each of them once, however often the connection breaks. Cancel
    /// safe: nothing is lost if you drop the future.
    ///
    /// # Errors
    /// See [`WatchError`]. The watch is then over, and further calls return the same error. It never ends because no
    /// endpoint can be reached: it waits for one.
    pub async fn next(&mut self) -> Result<Notification, WatchError> {
        let (taken, is_drained) = self.mailbox.take().await;
        if is_drained {
            let _ = self.hub.send(Command::Drained(self.id));
        }
        taken
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let _ = self.hub.send(Command::End(self.id));
    }
}
