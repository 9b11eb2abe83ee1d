//! Tracks whether a view is current, and logs each change once.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::retry::OUTAGE;

/// Whether a view's stream is up. Clones share the flag, which starts out false.
#[derive(Clone, Debug, Default)]
pub(crate) struct Freshness(Arc<AtomicBool>);

impl Freshness {
    pub(crate) fn is_current(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Returns the writer of the flag. `what` names the view's contents in the log.
    pub(crate) fn reporter(&self, what: String) -> Reporter {
        Reporter {
            freshness: self.clone(),
            what,
            logged: Logged::Nothing,
        }
    }

    /// Returns the previous value.
    fn set(&self, is_current: bool) -> bool {
        self.0.swap(is_current, Ordering::AcqRel)
    }
}

/// The writer of a [`Freshness`]. Dropping it clears the flag, so a view is not current once its task has ended.
pub(crate) struct Reporter {
    freshness: Freshness,
    what: String,
    logged: Logged,
}

/// The last warning since the view was current.
#[derive(PartialEq)]
enum Logged {
    Nothing,
    Interrupted,
    Refused,
}

impl Reporter {
    /// Records that the view has loaded a snapshot and its stream is up.
    pub(crate) fn loaded(&mut self) {
        self.freshness.set(true);
        let what = &self.what;
        match std::mem::replace(&mut self.logged, Logged::Nothing) {
            Logged::Nothing => {}
            Logged::Interrupted => tracing::info!("the view of {what} is current again"),
            Logged::Refused => tracing::info!(target: OUTAGE, "{what} are current again"),
        }
    }

    /// Records a transient failure. The log target is not [`OUTAGE`], because batonctl reports an unavailable cluster itself.
    pub(crate) fn interrupted(&mut self, cause: impl Display) {
        if self.freshness.set(false) {
            self.logged = Logged::Interrupted;
            tracing::warn!("the view of {} is not current: {cause}", self.what);
        } else {
            tracing::debug!("cannot load {}: {cause}", self.what);
        }
    }

    /// Records a failure to reload that needs an operator, such as a denied permission.
    pub(crate) fn refused(&mut self, cause: impl Display) {
        if self.logged == Logged::Refused {
            return self.interrupted(cause);
        }
        self.freshness.set(false);
        self.logged = Logged::Refused;
        tracing::warn!(target: OUTAGE, "{} are stale, because they cannot be read ({cause}); retrying", self.what);
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.freshness.set(false);
    }
}
