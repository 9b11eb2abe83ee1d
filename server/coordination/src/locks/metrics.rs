//! The metrics of calls that wait for a lock, a leadership or a job.

use std::sync::atomic::{AtomicBool, Ordering};

use metrics::{Counter, Gauge, counter, gauge};

use crate::rpc::error::RpcError;

/// The kind of recipe, which selects the metrics and the expiry error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A wait for a lock, semaphore permits or a registration.
    Lock,
    /// A wait for the leadership of an election.
    Election,
    /// A worker's wait for a job.
    Queue,
}

impl Kind {
    pub(super) fn expired(self) -> RpcError {
        match self {
            Self::Lock | Self::Queue => RpcError::MutexExpired,
            Self::Election => RpcError::ElectionExpired,
        }
    }

    /// Returns the gauge of waiting calls. The waiters of locks and queues are counted from their keys instead.
    fn waiting(self) -> Gauge {
        match self {
            Self::Election => gauge!("baton_election_waiting"),
            Self::Lock | Self::Queue => Gauge::noop(),
        }
    }

    fn granted(self) -> Counter {
        match self {
            Self::Lock => counter!("baton_lock_granted_total"),
            Self::Election => counter!("baton_election_granted_total"),
            Self::Queue => counter!("baton_queue_granted_total"),
        }
    }

    fn expirations(self) -> Counter {
        match self {
            Self::Lock => counter!("baton_lock_expired_total"),
            Self::Election => counter!("baton_election_expired_total"),
            Self::Queue => counter!("baton_queue_expired_total"),
        }
    }

    fn cancelled(self) -> Counter {
        match self {
            Self::Lock => counter!("baton_lock_cancelled_total"),
            Self::Election => counter!("baton_election_cancelled_total"),
            Self::Queue => counter!("baton_queue_cancelled_total"),
        }
    }
}

/// Tracks a waiting call in the metrics. If it is dropped without an outcome, the call counts as cancelled.
pub(crate) struct Waiting {
    kind: Kind,
    has_ended: AtomicBool,
}

impl Waiting {
    pub(crate) fn new(kind: Kind) -> Self {
        kind.waiting().increment(1.0);
        Self {
            kind,
            has_ended: AtomicBool::new(false),
        }
    }

    fn ended(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }

    /// Records that the client was told that it holds.
    pub(crate) fn granted(&self) {
        self.ended();
        self.kind.granted().increment(1);
    }

    /// Records that the call failed.
    pub(crate) fn failed(&self, error: &RpcError) {
        self.ended();
        if *error == self.kind.expired() {
            self.kind.expirations().increment(1);
        }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.kind.waiting().decrement(1.0);
        if !*self.has_ended.get_mut() {
            self.kind.cancelled().increment(1);
        }
    }
}
