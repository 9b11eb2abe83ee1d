//! The leader latch: a candidate in a background task.

use std::ops::ControlFlow;

use bytes::Bytes;
use futures_util::future::select;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use super::Election;
use crate::retry::Backoff;
use crate::{Error, Grant, LossReason, Session};

impl Election {
    /// Campaigns in the background, and again after each loss. The latch of a
    /// [handle](crate::Baton) outlives any outage. After a
    /// [suspension](crate::SessionBuilder::grace), it resumes its leadership by itself.
    ///
    /// Dropping the latch resigns in the background. At a [shutdown](Session::shutdown), the latch
    /// stops leading at once, and resigns when it is dropped or after the
    /// [stop timeout](crate::SessionBuilder::leader_stop_timeout).
    pub fn latch(&self, value: impl AsRef<[u8]>) -> LeaderLatch {
        let (current, receiver) = watch::channel(None);
        let (stop, stopped) = oneshot::channel();
        let campaigns = Campaigns {
            election: self.clone(),
            value: Bytes::copy_from_slice(value.as_ref()),
            current,
            stopped,
        };
        LeaderLatch {
            current: receiver,
            stop,
            task: tokio::spawn(campaigns.run()),
        }
    }
}

/// A background campaign whose leadership can be checked without a request.
#[derive(Debug)]
pub struct LeaderLatch {
    current: watch::Receiver<Option<Grant>>,
    /// Dropping this ends the task.
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl LeaderLatch {
    /// Whether this candidate leads, judging by the local clock and the renewals so far. False as soon as the session's deadline
    /// has passed. Sends no request.
    pub fn is_leader(&self) -> bool {
        self.current.borrow().as_ref().is_some_and(Grant::is_held)
    }

    /// Returns the leadership for fenced writes, or `None` while this candidate does not lead.
    pub fn leadership(&self) -> Option<Grant> {
        self.current.borrow().clone().filter(Grant::is_held)
    }

    /// Returns a receiver of the leadership, which is `None` while this candidate does not lead. It closes when the latch ends.
    pub fn changes(&self) -> watch::Receiver<Option<Grant>> {
        self.current.clone()
    }

    /// Resigns or leaves the queue, and waits until that is done or the session has ended.
    ///
    /// Dropping the future doesn't stop this.
    pub async fn close(self) {
        drop(self.stop);
        let _ = self.task.await;
    }
}

/// The task of a latch.
struct Campaigns {
    election: Election,
    value: Bytes,
    current: watch::Sender<Option<Grant>>,
    stopped: oneshot::Receiver<()>,
}

impl Campaigns {
    async fn run(mut self) {
        let Election { binding, name, .. } = self.election.clone();
        let mut backoff = Backoff::new();
        loop {
            let session = tokio::select! {
                biased;
                _ = &mut self.stopped => return,
                session = binding.next_session() => session,
            };
            let term = match session {
                Ok(session) => self.serve_term(&session).await,
                Err(error) => Err(error),
            };
            match term {
                Ok(ControlFlow::Break(())) => return,
                Ok(ControlFlow::Continue(())) => backoff = Backoff::new(),
                Err(Error::Lost(LossReason::Removed)) => {}
                Err(error @ (Error::Lost(_) | Error::Invalid(_))) if !binding.outlives(&error) => {
                    if !matches!(error, Error::Lost(LossReason::Closed)) {
                        tracing::warn!(%name, "the leader latch has stopped campaigning: {error}");
                    }
                    return;
                }
                Err(error) => {
                    tracing::warn!(%name, "retrying campaign: {error}");
                    backoff.pause().await;
                }
            }
        }
    }

    /// Campaigns, and leads for one term. Breaks if the latch was dropped.
    async fn serve_term(&mut self, session: &Session) -> Result<ControlFlow<()>, Error> {
        let (over, withdrawn) = oneshot::channel();
        let campaign = self.election.campaign_in(session, &self.value).over(over);
        let mut leadership = tokio::select! {
            biased;
            _ = &mut self.stopped => {
                select(withdrawn, session.lost()).await;
                return Ok(ControlFlow::Break(()));
            }
            campaign = campaign => campaign?,
        };
        let term = async {
            loop {
                self.current.send_replace(Some(leadership.grant().clone()));
                leadership.lost().await;
                self.current.send_replace(None);
                // In a shutdown, work that began after `is_leader` may still be running.
                leadership.ended().await;
                if !leadership.is_suspended() || leadership.resume().await.is_err() {
                    break;
                }
            }
        };
        let is_over = tokio::select! {
            biased;
            _ = &mut self.stopped => true,
            () = term => false,
        };
        if is_over {
            self.current.send_replace(None);
            let _ = leadership.resign().await;
            return Ok(ControlFlow::Break(()));
        }
        if leadership.ended().now() == Some(LossReason::MaxHold) {
            // Dropping the guard now would take the margin from work that is still stopping.
            leadership.hold.ended().await;
        }
        Ok(ControlFlow::Continue(()))
    }
}
