//! The queue handle: its settings and the state that its clones share.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicUsize};
use std::time::Duration;

use baton_recipes_core::job_queue::Keys;
use baton_recipes_core::job_queue::policy::{Backoff, DEFAULT_PRIORITY, Spread};

use super::id::JobId;
use super::view::{self, QueueView};
use crate::dedup::Lanes;
use crate::session::Shared;
use crate::{Error, Session, wall_clock};

/// A priority job queue with at-least-once delivery. Jobs of equal priority are delivered in FIFO order.
///
/// One worker at a time holds a job. If the worker drops it, or its session ends before it [acknowledges](crate::Job::ack) it,
/// the job returns to its old position. A job therefore runs again if its worker dies between the work and the acknowledgement.
/// Writes made with [`Job::ack_with`](crate::Job::ack_with) happen exactly once.
///
/// Cloning is cheap. The [`Session`] deduplicates retried pushes and expires the claims of a dead worker.
///
/// [`attempts`](Self::attempts), [`backoff`](Self::backoff), [`time_limit`](Self::time_limit) and
/// [`capacity`](Self::capacity) apply to this handle and its clones. They are not stored in the queue, so use the same
/// settings in every program.
#[derive(Clone)]
pub struct Queue {
    pub(super) inner: Arc<Inner>,
    pub(super) settings: Settings,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Settings {
    pub attempts: Option<u32>,
    pub backoff: Backoff,
    pub time_limit: Option<Duration>,
    pub capacity: Option<u64>,
}

pub(super) struct Inner {
    pub session: Session,
    pub keys: Keys,
    pub lanes: Lanes,
    pub hints: ScanHints,
    pub spread: Spread,
    /// Held while promoting delayed jobs.
    pub promoting: tokio::sync::Mutex<()>,
}

/// Estimates from the previous scan. A wrong one costs an extra request.
#[derive(Debug)]
pub(super) struct ScanHints {
    /// Claims plus idle workers.
    pub claims: AtomicUsize,
    /// For each entry directory, the claimed jobs at its head plus idle workers.
    pub skip: [AtomicUsize; 2],
    /// The most urgent priority with an available job.
    pub priority: AtomicU16,
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue")
            .field("name", &self.name())
            .field("session", &self.inner.session.id())
            .finish_non_exhaustive()
    }
}

impl Session {
    /// Returns the queue with this name.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn queue(&self, name: impl Into<String>) -> Result<Queue, Error> {
        Ok(Queue {
            inner: Arc::new(Inner {
                session: self.clone(),
                keys: view::keys_of(&name.into())?,
                lanes: Lanes::default(),
                hints: ScanHints {
                    claims: AtomicUsize::new(0),
                    skip: Default::default(),
                    priority: AtomicU16::new(DEFAULT_PRIORITY),
                },
                spread: Spread::default(),
                promoting: tokio::sync::Mutex::default(),
            }),
            settings: Settings::default(),
        })
    }
}

impl Queue {
    /// The priority of a job that specifies none. It leaves room for more urgent and less urgent jobs.
    pub const DEFAULT_PRIORITY: u16 = DEFAULT_PRIORITY;

    /// The queue's name.
    pub fn name(&self) -> &str {
        self.inner.keys.name()
    }

    pub(super) fn view(&self) -> QueueView {
        QueueView {
            client: self.inner.session.client().clone(),
            keys: self.inner.keys.clone(),
        }
    }

    /// Sets the maximum number of attempts, after which a job is [dead-lettered](Self::dead_jobs). By default there is no limit.
    ///
    /// An attempt counts if it [fails](crate::Job::fail), or if its worker dies, loses its session or exceeds the
    /// [visibility timeout](Self::time_limit). Releasing a job does not count.
    #[must_use]
    pub fn attempts(mut self, most: u32) -> Self {
        self.settings.attempts = Some(most.max(1));
        self
    }

    /// Sets the retry delay of a [failed](crate::Job::fail) job. It starts at `first` and doubles up to `longest`, with ±25%
    /// jitter. The defaults are one second and ten minutes.
    #[must_use]
    pub fn backoff(mut self, first: Duration, longest: Duration) -> Self {
        self.settings.backoff = Backoff {
            first,
            max: longest,
        };
        self
    }

    /// Sets the visibility timeout. A worker loses a job this long after its last [heartbeat](crate::Job::heartbeat), and the
    /// attempt counts as [failed](crate::Job::fail). By default a worker keeps a job for as long as its session lives.
    #[must_use]
    #[doc(alias = "visibility_timeout")]
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.settings.time_limit = Some(limit);
        self
    }

    /// Rejects a push with [`Error::Full`] if the queue would exceed this many jobs, claimed ones included. The check is not
    /// atomic, so concurrent pushes can exceed the capacity.
    #[must_use]
    pub fn capacity(mut self, most: u64) -> Self {
        self.settings.capacity = Some(most);
        self
    }
}

impl Inner {
    pub(super) fn session(&self) -> &Shared {
        self.session.shared()
    }

    pub(super) fn job_id(&self, key: &[u8]) -> Result<JobId, Error> {
        view::job_id(&self.keys, key)
    }

    pub(super) fn foreign_key(&self, key: &[u8]) -> Error {
        view::foreign_key(&self.keys, key)
    }
}

pub(super) fn malformed(what: &str) -> Error {
    baton_client::Error::Malformed(what.to_owned()).into()
}

/// Unix time in milliseconds.
pub(super) fn now() -> u64 {
    wall_clock::millis(wall_clock::now())
}

/// Unix time in milliseconds, `delay` from now.
pub(super) fn after(delay: Duration) -> u64 {
    now().saturating_add(wall_clock::millis(delay))
}
