//! Detects the loss of a claim: its session ends, its time limit expires, or another client cancels the job.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use baton_client::{Get, Watch};
use tokio::sync::watch;
use tokio::time::sleep;

use super::claim::Claim;
use super::time_limit::{Timer, WATCH_AFTER};
use crate::response::revision;
use crate::retry::Backoff;
use crate::session::{Expiry, Period};
use crate::{LossReason, Lost};

/// The handle of the task that monitors a claim. Dropping it ends the task.
pub(super) struct Monitor {
    /// Whether the worker is ending the claim itself.
    is_ending: watch::Sender<bool>,
    deadlines: Arc<Deadlines>,
    lost: watch::Receiver<Option<LossReason>>,
}

/// Ends a claim by the clock if the monitor's task does not run.
struct Deadlines {
    period: Arc<Period>,
    /// `None` if the claim has no time limit.
    timer: Option<Timer>,
    is_ending: watch::Receiver<bool>,
}

impl Deadlines {
    fn until_overdue(&self) -> Duration {
        let timer = self.timer.as_ref().filter(|_| !*self.is_ending.borrow());
        timer.map_or(Duration::MAX, Timer::until_overdue)
    }

    fn overdue(&self) -> Option<LossReason> {
        self.until_overdue()
            .is_zero()
            .then_some(LossReason::TimeLimit)
    }
}

impl Expiry for Deadlines {
    fn remaining(&self) -> Duration {
        self.period.remaining().min(self.until_overdue())
    }

    fn expire(&self) -> Option<LossReason> {
        self.period.expire().or_else(|| self.overdue())
    }
}

impl Monitor {
    pub(super) fn start(claim: &Arc<Claim>, is_ending: bool, period: Arc<Period>) -> Self {
        let timer = claim.time_limit().map(Timer::start);
        let (is_ending, changes) = watch::channel(is_ending);
        let (notify, lost) = watch::channel(None);
        let session = claim.queue.inner.session();
        session.spawn(run(
            claim.clone(),
            timer.clone(),
            changes,
            notify,
            period.lost(),
        ));
        Self {
            deadlines: Arc::new(Deadlines {
                period,
                timer,
                is_ending: is_ending.subscribe(),
            }),
            is_ending,
            lost,
        }
    }

    pub(super) fn lost(&self) -> Lost {
        Lost::new(self.lost.clone()).or_at(self.deadlines.clone())
    }

    pub(super) fn loss(&self) -> Option<LossReason> {
        let signaled = *self.lost.borrow();
        signaled.or_else(|| self.deadlines.overdue())
    }

    pub(super) fn timer(&self) -> Option<&Timer> {
        self.deadlines.timer.as_ref()
    }

    pub(super) fn time_left(&self) -> Option<Duration> {
        let left = self.timer()?.left();
        Some(self.loss().map_or(left, |_| Duration::ZERO))
    }

    /// Keeps the worker's own acknowledgement, failure or release from being reported as a loss.
    pub(super) fn expect_end(&self) {
        self.is_ending.send_replace(true);
    }
}

async fn run(
    claim: Arc<Claim>,
    timer: Option<Timer>,
    mut changes: watch::Receiver<bool>,
    notify: watch::Sender<Option<LossReason>>,
    mut session_lost: Lost,
) {
    let reason = {
        let removed = async {
            sleep(WATCH_AFTER).await;
            Box::pin(removal(&claim)).await;
        };
        let expired = async {
            match &timer {
                Some(timer) => timer.expired(&claim).await,
                None => pending().await,
            }
        };
        tokio::pin!(removed, expired);
        loop {
            let is_ending = *changes.borrow_and_update();
            tokio::select! {
                biased;
                changed = changes.changed() => if changed.is_err() {
                    break LossReason::Released;
                },
                reason = &mut session_lost => break reason,
                () = &mut expired, if !is_ending => break LossReason::TimeLimit,
                () = &mut removed, if !is_ending => break LossReason::Removed,
            }
        }
    };
    match (reason, timer) {
        (LossReason::TimeLimit, Some(timer)) => {
            let _cleanup = claim.queue.inner.session().cleanup();
            notify.send_replace(Some(reason));
            Box::pin(claim.give_up(Some(&timer.reason()))).await;
        }
        // Without a time limit, a `Lost` that outlives its job follows the session.
        (LossReason::Released, None) => {
            drop(claim);
            tokio::select! {
                biased;
                () = notify.closed() => {}
                reason = session_lost => drop(notify.send_replace(Some(reason))),
            }
        }
        _ => drop(notify.send_replace(Some(reason))),
    }
}

/// Resolves when the claim is gone although its session lives.
pub(super) async fn removal(claim: &Claim) {
    let (session, key) = (claim.queue.inner.session(), claim.key());
    let client = &session.client;
    let mut backoff = Backoff::new();
    loop {
        if let Ok(read) = client.get(Get::key(&key).keys_only()).await {
            if read.kvs.first().map(|kv| kv.create_revision) == Some(claim.token.revision()) {
                let from = revision(read.header.as_ref()) + 1;
                let deletes = Watch::key(&key).from(from).deletes();
                if let Ok(mut watcher) = client.watch_until_disconnect(deletes).await {
                    while watcher.next().await.is_ok_and(|it| it.events.is_empty()) {}
                }
            } else if let Ok(lease) = client.time_to_live(session.id.lease(), false).await {
                if lease.ttl >= 0 {
                    return;
                }
                session.check_now();
            }
        }
        backoff.pause().await;
    }
}
