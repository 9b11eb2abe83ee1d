//! The signals of a hold, and its confirmation after a suspension.

use std::sync::Arc;

use baton_client::Txn;
use tokio::sync::watch;

use super::grant::Signals;
use crate::session::{Period, Shared};
use crate::{Error, LossReason};

/// The sending side of one [`Grant`](super::Grant). A resumed or downgraded hold gets a new one.
pub(super) struct Tenure {
    pub(super) period: Arc<Period>,
    lost: watch::Sender<Option<LossReason>>,
    stop: watch::Sender<Option<LossReason>>,
    pub(super) users: watch::Sender<()>,
}

impl Tenure {
    pub(super) fn new(period: Arc<Period>) -> Self {
        Self {
            period,
            lost: watch::Sender::new(None),
            stop: watch::Sender::new(None),
            users: watch::Sender::default(),
        }
    }

    pub(super) fn signals(&self) -> Signals {
        Signals {
            lost: self.lost.subscribe(),
            stop: self.stop.subscribe(),
            period: self.period.clone(),
        }
    }

    pub(super) fn loss(&self) -> Option<LossReason> {
        *self.lost.borrow()
    }

    /// Fires both signals, and returns whether `reason` was recorded.
    pub(super) fn end(&self, reason: LossReason) -> bool {
        let is_recorded = fire(&self.lost, reason);
        fire(&self.stop, reason);
        is_recorded
    }

    /// Tells the holder of a shutdown, although it still holds.
    pub(super) fn ask_to_stop(&self) {
        fire(&self.stop, LossReason::Closed);
    }
}

/// The first reason is final, except that a loss replaces a suspension. A release does not: nested
/// holds would take it for a normal end.
fn fire(signal: &watch::Sender<Option<LossReason>>, reason: LossReason) -> bool {
    signal.send_if_modified(|current| {
        let is_verdict = *current == Some(LossReason::Suspended) && reason != LossReason::Released;
        (current.is_none() || is_verdict) && current.replace(reason) != Some(reason)
    })
}

/// Returns a period that has not ended, and in which the cluster has confirmed `exists`.
///
/// # Errors
/// [`Error::Lost`] if a key is gone or the session ends, [`Error::Client`] for a refused read.
pub(super) async fn confirm(shared: &Shared, exists: Txn) -> Result<Arc<Period>, Error> {
    loop {
        let period = shared.live().await?;
        if !shared.retry_txn("confirm hold", &exists).await?.succeeded {
            return Err(Error::lost(LossReason::Removed));
        }
        if period.loss().is_none() {
            return Ok(period);
        }
    }
}
