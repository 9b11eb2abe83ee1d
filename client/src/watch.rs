//! The Watch API.

use baton_proto::etcdserverpb as pb;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

use crate::lane::Owner;
use crate::mailbox::Mailbox;
use crate::watch_hub::Command;
use crate::{Get, Notification, WatchError};

/// A request to watch a key or a range of keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Watch {
    /// The underlying protobuf message.
    pub request: pb::WatchCreateRequest,
}

impl Watch {
    /// Watches a single key.
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self::of(Get::key(key))
    }

    /// Watches all keys that start with `prefix`.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::of(Get::prefix(prefix))
    }

    /// Watches the keys from `start` (inclusive) to `end` (exclusive). An `end` of `\0` means unbounded.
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

    /// Starts the watch at `revision` (inclusive). With 0, the watch delivers only new changes.
    ///
    /// After a read, pass the revision in its response header plus one. No change is then missed or duplicated, and the server
    /// does not have to scan its history.
    #[must_use]
    pub fn from(mut self, revision: i64) -> Self {
        self.request.start_revision = revision;
        self
    }

    /// Includes the previous value in each event.
    #[must_use]
    pub fn prev_kv(mut self) -> Self {
        self.request.prev_kv = true;
        self
    }

    /// Delivers only delete events.
    #[must_use]
    pub fn deletes(mut self) -> Self {
        use pb::watch_create_request::FilterType;
        self.request.filters.push(FilterType::Noput.into());
        self
    }

    /// Delivers only put events.
    #[must_use]
    pub fn puts(mut self) -> Self {
        use pb::watch_create_request::FilterType;
        self.request.filters.push(FilterType::Nodelete.into());
        self
    }

    /// Requests periodic progress notifications while there are no events. Each reports the revision that the watch has
    /// reached.
    #[must_use]
    pub fn progress(mut self) -> Self {
        self.request.progress_notify = true;
        self
    }
}

/// An active watch. It survives connection and member failures, and can outlive the client that started it. After a failure, it
/// fails over and resumes right after the last revision that it received. Dropping it cancels the watch on the server.
///
/// # Cluster resets
///
/// Before it resumes, the watch checks that the cluster still has the same history, and otherwise ends with
/// [`WatchError::Reset`]. It compares the cluster ID, the current revision, and its last event or, if it had none, a sample of
/// its range. Taking the sample costs one read in the background.
///
/// # Slow readers
///
/// All watches of a client share one stream. Each watcher buffers up to [`Options::watch_buffer`](crate::Options::watch_buffer)
/// bytes of unread notifications. When the buffer overflows, the client cancels the watch on the server, and resumes it where
/// it stopped once the buffer has drained to half. A slow reader therefore delays no other watcher. It also loses no events,
/// unless they are compacted in the meantime, in which case it gets [`WatchError::Compacted`].
#[derive(Debug)]
pub struct Watcher {
    id: u64,
    mailbox: Arc<Mailbox>,
    hub: mpsc::UnboundedSender<Command>,
    created: Option<oneshot::Receiver<i64>>,
    created_at: i64,
    _owner: Owner,
}

impl Watcher {
    pub(crate) fn new(
        id: u64,
        mailbox: Arc<Mailbox>,
        hub: mpsc::UnboundedSender<Command>,
        created: oneshot::Receiver<i64>,
        owner: Owner,
    ) -> Self {
        Self {
            id,
            mailbox,
            hub,
            created: Some(created),
            created_at: 0,
            _owner: owner,
        }
    }

    /// Waits for the server to confirm the watch.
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
            // The hub dropped the watch and left the error in the mailbox.
            Err(_) => match self.next().await {
                Err(error) => Err(error),
                Ok(_) => Ok(()),
            },
        }
    }

    /// Returns the store's revision at the time the server confirmed the watch. A watch without a start revision delivers every
    /// change after this revision.
    pub fn created_at(&self) -> i64 {
        self.created_at
    }

    /// Returns whether the watch has ended, so that [`next`](Self::next) fails after the buffered notifications.
    pub fn has_ended(&self) -> bool {
        self.mailbox.has_ended()
    }

    /// Waits for the next notification. Revisions are delivered whole, in order and exactly once, even across reconnects.
    /// Cancel safe: dropping the future loses no events.
    ///
    /// # Errors
    /// See [`WatchError`]. An error ends the watch, and further calls return the same error. Unreachable endpoints are not an
    /// error: the watch waits until it can reconnect.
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
