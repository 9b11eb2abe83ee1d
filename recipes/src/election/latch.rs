//! The leader latch: a candidate in a background task.

use std::future::pending;
use std::sync::Arc;

use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::{Election, Leadership};
use crate::session::HealthReporter;
use crate::{Error, Grant, LossReason};

impl Election {
    /// Campaigns on the handle's thread, as [`run`](Self::run) does: again after each loss, through
    /// any outage, and until a permanent error such as a denial [ends](LeaderLatch::ended) it.
    ///
    /// Dropping the latch resigns in the background. At a [shutdown](crate::Baton::shutdown), the
    /// latch stops leading at once, and resigns when it is dropped or after the
    /// [stop timeout](crate::BatonBuilder::leader_stop_timeout).
    pub fn latch(&self, value: impl AsRef<[u8]>) -> LeaderLatch {
        let (publisher, current) = watch::channel(None);
        let (finish, result) = watch::channel(None);
        let (stop, stopped) = oneshot::channel();
        let (election, value) = (self.clone(), value.as_ref().to_vec());
        let health = self.baton.health_reporter();
        let _health = health.clone();
        self.baton.spawn(async move {
            // The channel closes only after the result is known.
            let sender = publisher.clone();
            let lead = async move |leadership| publish(leadership, sender.clone()).await;
            let result = tokio::select! {
                biased;
                _ = stopped => None,
                result = election.run(value, lead) => Some(result),
            };
            match &result {
                Some(Ok(())) => {}
                Some(Err(error)) => {
                    tracing::warn!(name = %election.name, "the leader latch has ended: {error}");
                    health.fail(error.clone());
                }
                None => election.withdrawn().await,
            }
            drop(health);
            finish.send_replace(Some(result.unwrap_or(Ok(()))));
        });
        LeaderLatch {
            current,
            result,
            stop,
            _health,
        }
    }

    /// Waits for the release of a campaign that was dropped.
    async fn withdrawn(&self) {
        let (Some(session), names) = (self.baton.current(), [self.name.clone()]) else {
            return;
        };
        let released = self.baton.context().releases.finished(&names, true);
        tokio::select! {
            biased;
            _ = timeout(self.baton.close_timeout(), released) => {}
            _ = session.lost() => {}
        }
    }
}

/// The callback of a latch.
async fn publish(
    leadership: Arc<Leadership>,
    publisher: watch::Sender<Option<Grant>>,
) -> anyhow::Result<()> {
    publisher.send_replace(Some(leadership.grant().clone()));
    let published = Published(publisher);
    leadership.lost().await;
    drop(published);
    // In a shutdown, work that began after `is_leader` may still be running.
    pending().await
}

/// Withdraws a published grant when it is dropped.
struct Published(watch::Sender<Option<Grant>>);

impl Drop for Published {
    fn drop(&mut self) {
        self.0.send_replace(None);
    }
}

/// A background campaign whose leadership can be checked without a request.
#[derive(Debug)]
pub struct LeaderLatch {
    current: watch::Receiver<Option<Grant>>,
    result: watch::Receiver<Option<Result<(), Error>>>,
    /// Dropping this ends the task.
    stop: oneshot::Sender<()>,
    /// Reports the error for as long as the application has the latch.
    _health: HealthReporter,
}

impl LeaderLatch {
    /// Whether this candidate leads, judging by the local clock and the renewals so far. False as soon as the session's deadline
    /// has passed. Sends no request.
    pub fn is_leader(&self) -> bool {
        self.current.borrow().as_ref().is_some_and(Grant::is_held)
    }

    /// Returns the leadership for fenced writes, or `None` while this candidate does not lead.
    /// The grant [delays the resignation](Grant#work-delays-the-release), so keep it only for one task.
    pub fn leadership(&self) -> Option<Grant> {
        self.current.borrow().clone().filter(Grant::is_held)
    }

    /// Returns a receiver of the leadership, which is `None` while this candidate does not lead. It closes when the latch ends.
    /// Borrow the value only briefly, because a borrow blocks the handle's thread.
    pub fn changes(&self) -> watch::Receiver<Option<Grant>> {
        self.current.clone()
    }

    /// Waits until the latch has ended, and returns `Ok` after a shutdown. Cancel safe.
    ///
    /// # Errors
    /// The permanent errors of [`Election::run`]. [`Baton::health`](crate::Baton::health) also
    /// returns that error until the latch is dropped.
    pub async fn ended(&self) -> Result<(), Error> {
        let mut result = self.result.clone();
        let result = result.wait_for(Option::is_some).await;
        let result = result.ok().and_then(|it| it.clone());
        result.unwrap_or(Err(Error::lost(LossReason::Closed)))
    }

    /// Resigns or leaves the queue, and waits until that is done or the session has ended. Does not
    /// wait for clones of the grant.
    ///
    /// Dropping the future doesn't stop this.
    pub async fn close(mut self) {
        drop(self.stop);
        let _ = self.result.wait_for(Option::is_some).await;
    }
}
