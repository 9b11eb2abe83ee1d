//! Counts the users of a hold, which delay its release: guards, clones of a grant, and running work.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

/// Maximum time for which a caller waits for the users of a hold. It may itself be one of them.
pub(super) const BRIEF_WAIT: Duration = Duration::from_secs(1);

/// Keeps a hold in use until its last clone is dropped.
pub(crate) type Usage = Arc<dyn Any + Send + Sync>;

/// Each user has a receiver of both channels.
#[derive(Clone)]
pub(super) struct Users {
    /// The users of any grant of the hold.
    pub(super) hold: watch::Sender<()>,
    /// The users of one [tenure](super::tenure::Tenure).
    pub(super) tenure: watch::Sender<()>,
}

impl Users {
    /// Adds a user, which drops `first` before it ends.
    pub(super) fn add(&self, first: impl Any + Send + Sync) -> Usage {
        Arc::new((first, self.tenure.subscribe(), self.hold.subscribe()))
    }
}
