//! [`Baton::health`], and the failures of background work that it reports.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::baton::Context;
use super::{Baton, LossReason, SessionState};
use crate::Error;
use crate::deadline::{unavailable, within};

/// Maximum time that a health check waits for a session.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

type Failure = Mutex<Option<Error>>;

/// The state of each [`HealthReporter`], oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Failures(Arc<Mutex<Vec<Weak<Failure>>>>);

impl Failures {
    fn first(&self) -> Option<Error> {
        let all = self.0.lock();
        all.iter().find_map(|it| it.upgrade()?.lock().clone())
    }
}

/// Reports the failure of one piece of background work. Dropping the last clone clears it.
#[derive(Clone, Debug)]
pub(crate) struct HealthReporter(Arc<Failure>);

impl HealthReporter {
    pub(crate) fn fail(&self, error: Error) {
        *self.0.lock() = Some(error);
    }

    pub(crate) fn clear(&self) {
        *self.0.lock() = None;
    }
}

impl Context {
    pub(crate) fn health_reporter(&self) -> HealthReporter {
        let (failure, mut all) = (Arc::default(), self.thread.failures.0.lock());
        // Amortized cleanup.
        if all.len() == all.capacity() {
            all.retain(|it| it.strong_count() > 0);
        }
        all.push(Arc::downgrade(&failure));
        HealthReporter(failure)
    }
}

impl Baton {
    /// Checks that the handle can do its work, for a readiness probe. Sends no request while a
    /// session lives, and otherwise tries for 2 s to open one, so a probe recovers by itself.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Error::Client`] if no session can be opened, or renewals are overdue and half of the time
    /// until the deadline has passed; [`Error::Lost`] after a shutdown has begun; the error of a
    /// [latch](crate::LeaderLatch) or of background work that is failing; [`Error::InUse`] while
    /// work delays a release for longer than the [close timeout](crate::BatonBuilder::close_timeout).
    pub async fn health(&self) -> Result<(), Error> {
        if self.is_closed() {
            return Err(Error::lost(LossReason::Closed));
        }
        let session = within(OPEN_TIMEOUT, self.client(), self.session()).await?;
        let shared = session.shared();
        if let Some(reason) = shared.period().loss() {
            return Err(Error::lost(reason));
        }
        let (safe, left) = (shared.ttl - shared.margin, session.remaining());
        if matches!(*session.own_state().borrow(), SessionState::Jeopardy { .. }) && left < safe / 2
        {
            return Err(unavailable(self.client(), safe - left).into());
        }
        self.context().thread.failures.first().map_or(Ok(()), Err)
    }

    pub(crate) fn health_reporter(&self) -> HealthReporter {
        self.context().health_reporter()
    }
}
