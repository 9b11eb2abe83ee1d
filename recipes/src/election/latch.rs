//! The leader latch: a candidate in a background task.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use baton_client::Code;
use baton_client::simulation::chance;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use super::{Election, Leadership};
use crate::session::HealthReporter;
use crate::task::mirror;
use crate::{Error, Grant, LossReason};

/// Bounds of the retry delay, to which up to as much jitter is added.
const RETRY_FIRST: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_millis(2500);

/// Time after which a waiting candidate would have noticed a name collision.
const ACCEPTED_AFTER: Duration = Duration::from_secs(4);

const MIRROR_TIMEOUT: Duration = Duration::from_secs(1);

fn is_retried(error: &Error) -> bool {
    match error {
        Error::NameCollision(_) => true,
        Error::Client(error) => error
            .refusal()
            .is_some_and(|it| it.code == Code::ResourceExhausted),
        _ => false,
    }
}

impl Election {
    /// Campaigns on the handle's thread, as [`run`](Self::run) does: again after each loss, through
    /// any outage, and until a denial, a failed login or an invalid name [ends](LeaderLatch::ended) it.
    /// It retries after a name collision or while the store is full, and
    /// [`Baton::health`](crate::Baton::health) returns that error meanwhile.
    ///
    /// Dropping the latch resigns in the background. At a [shutdown](crate::Baton::shutdown), the
    /// latch stops leading at once, and resigns when it is dropped or after the
    /// [stop timeout](crate::BatonBuilder::leader_stop_timeout).
    pub fn latch(&self, value: impl AsRef<[u8]>) -> LeaderLatch {
        let (publisher, current) = watch::channel(None);
        let (changes, mirroring) = mirror(self.baton.context().runtime(), current.clone());
        let (finish, result) = watch::channel(None);
        let (stop, stopped) = oneshot::channel();
        let (election, value) = (self.clone(), value.as_ref().to_vec());
        let health = self.baton.health_reporter();
        let _health = health.clone();
        self.baton.spawn(async move {
            let result = tokio::select! {
                biased;
                _ = stopped => None,
                result = election.keep_running(value, publisher.clone(), health.clone()) => Some(result),
            };
            if let Some(Err(error)) = &result {
                tracing::warn!(name = %election.name, "the leader latch has ended: {error}");
                health.fail(error.clone());
            }
            // The release starts when the mirror has dropped its grant, which a borrow can delay.
            drop(publisher);
            let _ = timeout(MIRROR_TIMEOUT, mirroring).await;
            if result.is_none() {
                election.withdrawn().await;
            }
            drop(health);
            finish.send_replace(Some(result.unwrap_or(Ok(()))));
        });
        LeaderLatch {
            current,
            changes,
            result,
            stop,
            _health,
        }
    }

    /// Runs the campaign again after each error that the state of the store has caused.
    async fn keep_running(
        &self,
        value: Vec<u8>,
        publisher: watch::Sender<Option<Grant>>,
        health: HealthReporter,
    ) -> Result<(), Error> {
        let mut delay = RETRY_FIRST;
        loop {
            let (sender, reporter) = (publisher.clone(), health.clone());
            let lead = async move |leadership| {
                reporter.clear();
                publish(leadership, sender.clone()).await
            };
            let accepted = async {
                sleep(ACCEPTED_AFTER).await;
                health.clear();
                delay = RETRY_FIRST;
                pending().await
            };
            let result = tokio::select! {
                biased;
                result = self.run(value.clone(), lead) => result,
                never = accepted => never,
            };
            match result {
                Err(error) if is_retried(&error) => {
                    tracing::warn!(name = %self.name, "retrying the campaign: {error}");
                    health.fail(error);
                }
                result => return result,
            }
            let jitter = delay.mul_f64((chance() % 100) as f64 / 100.0);
            let _ = timeout(delay + jitter, self.baton.closed()).await;
            delay = RETRY_MAX.min(delay * 2);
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
            _ = timeout(self.baton.context().close_timeout(), released) => {}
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
    changes: watch::Receiver<Option<Grant>>,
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
    /// A borrow of the value counts as a clone of the grant.
    pub fn changes(&self) -> watch::Receiver<Option<Grant>> {
        self.changes.clone()
    }

    /// Waits until the latch has ended, and returns `Ok` after a shutdown. Cancel safe.
    ///
    /// # Errors
    /// The error that has [ended](Election::latch) the latch. [`Baton::health`](crate::Baton::health) also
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
