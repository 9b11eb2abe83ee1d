//! Runs a worker's handler for one ownership: never twice at once for a shard, and with a backoff if it ends on its own.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use baton_client::simulation::chance;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::shard::Shard;
use crate::retry::OUTAGE;
use crate::session::Enclosing;
use crate::{Error, LossReason};

const RESTART_DELAY_MIN: Duration = Duration::from_millis(500);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(30);

type Function = dyn Fn(Shard) -> BoxFuture<'static, Result<(), String>> + Send + Sync;

/// A shard's last restart delay. Its handler runs under the lock.
type Slot = Arc<tokio::sync::Mutex<Duration>>;

/// The application's handler, which all sessions of a worker share.
pub(super) struct Handler {
    group: String,
    function: Box<Function>,
    stop_timeout: Duration,
    /// The work in which the worker runs.
    pub(super) enclosing: Enclosing,
    slots: Mutex<BTreeMap<String, Slot>>,
}

impl Handler {
    pub(super) fn new(group: &str, function: Box<Function>, stop_timeout: Duration) -> Self {
        Self {
            group: group.to_owned(),
            function,
            stop_timeout,
            enclosing: Enclosing::current(),
            slots: Mutex::default(),
        }
    }

    /// Returns the shard once it can be released.
    pub(super) async fn own(self: Arc<Self>, shard: Shard) -> Shard {
        let id = shard.id().to_owned();
        let slot = self.slots.lock().entry(id.clone()).or_default().clone();
        let mut delay = slot.lock_owned().await;
        if shard.check().is_ok()
            && let Ok(_running) = shard.grant().begin_work()
        {
            *delay = self.run(&shard, *delay).await;
        }
        shard.end(LossReason::Released);
        let mut slots = self.slots.lock();
        // The map and this guard have one reference each. Any other belongs to a later ownership that waits.
        if delay.is_zero() && slots.get(&id).map(Arc::strong_count) == Some(2) {
            slots.remove(&id);
        }
        // Dropped under the lock, so that the next ownership counts correctly.
        drop(delay);
        drop(slots);
        shard
    }

    /// Runs the handler, and backs off if it ended without being asked to. Returns the restart delay, or zero.
    async fn run(&self, shard: &Shard, last_delay: Duration) -> Duration {
        let started = Instant::now();
        let (enclosing, holder) = (self.enclosing.clone(), Arc::new(shard.clone()));
        let result = enclosing.enclose(holder, None, self.call(shard)).await;
        let what = format!("shard {:?} of group {:?}", shard.id(), self.group);
        if let Err(stop) = shard.check() {
            if let Error::Lost(reason) = &stop {
                tracing::warn!(target: OUTAGE, "{what} is lost: {reason}");
            } else if let Some(error) = result.err().filter(|it| !it.ends_with(&stop.to_string())) {
                tracing::warn!(target: OUTAGE, "{what}: the handler failed during the handoff: {error}");
            }
            return Duration::ZERO;
        }
        let delay = restart_delay(last_delay, started.elapsed());
        let pause = delay / 2 + delay * (chance() % 500) as u32 / 1000;
        let error = result.err();
        let error = error.as_deref().unwrap_or("the handler returned early");
        tracing::warn!(target: OUTAGE, "{what}: {error}; restarting in {pause:.1?}");
        let _ = timeout(pause, shard.stopping()).await;
        delay
    }

    async fn call(&self, shard: &Shard) -> Result<(), String> {
        let handled = AssertUnwindSafe(async { (self.function)(shard.clone()).await });
        let overdue = async {
            shard.lost().await;
            if !self.stop_timeout.is_zero() {
                sleep(self.stop_timeout).await;
            }
        };
        tokio::select! {
            biased;
            () = overdue => Ok(()),
            handled = handled.catch_unwind() => handled.unwrap_or_else(|_| Err("the handler panicked".to_owned())),
        }
    }
}

/// Doubles the delay, or starts over after a handler that ran for a long time.
fn restart_delay(last: Duration, ran_for: Duration) -> Duration {
    match ran_for < RESTART_DELAY_MAX {
        true => (last * 2).clamp(RESTART_DELAY_MIN, RESTART_DELAY_MAX),
        false => RESTART_DELAY_MIN,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_restart_delay_doubles_up_to_a_limit_and_resets_after_a_long_run() {
        let (zero, seconds) = (Duration::ZERO, Duration::from_secs);
        assert_eq!(restart_delay(zero, zero), RESTART_DELAY_MIN);
        assert_eq!(restart_delay(seconds(4), zero), seconds(8));
        assert_eq!(restart_delay(seconds(16), zero), RESTART_DELAY_MAX);
        assert_eq!(restart_delay(seconds(16), seconds(60)), RESTART_DELAY_MIN);
    }
}
