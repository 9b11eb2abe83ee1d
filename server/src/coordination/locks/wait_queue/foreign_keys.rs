//! Warns about foreign keys: keys in a lock's directory that are not a session's waiter.
//!
//! A foreign key blocks the queue like any other key. Other clients wait for it too, and it may be the lock of a client with its
//! own key format. Usually it is data, however, and the lock can never be acquired again.

use std::convert::Infallible;
use std::time::Duration;

use baton_recipes_core::wait_queue::lock;
use baton_state_machine::{KeyRange, State};
use bytes::Bytes;

use crate::base::log_throttle::{LOG_THROTTLE_INTERVAL, LogThrottle};
use crate::core::Core;

/// Delay before the first check. Most waits end sooner.
const FIRST_CHECK: Duration = Duration::from_secs(2);

/// Throttles the warnings per key, across all waiters.
#[derive(Debug, Default)]
pub struct ForeignKeys {
    logged: LogThrottle<Bytes>,
}

impl ForeignKeys {
    /// Periodically logs a warning while a foreign key is first in `directory`.
    pub async fn warn_while_blocking(&self, core: &Core, directory: &KeyRange) -> Infallible {
        let mut pause = FIRST_CHECK;
        loop {
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(LOG_THROTTLE_INTERVAL);
            let first = first_if_foreign(&core.state().read(), directory);
            if let Some(key) = first.filter(|key| self.logged.should_log(key.clone())) {
                let name = directory.start().strip_suffix(b"/").unwrap_or_default();
                tracing::warn!(
                    name = %String::from_utf8_lossy(name),
                    key = %String::from_utf8_lossy(&key),
                    "this lock cannot be acquired until this key is deleted. Every key under a lock's name counts as a \
                     waiter: keep data and nested lock names under a different prefix"
                );
            }
        }
    }
}

/// Returns the oldest key of a directory, unless it is a session's holder or waiter.
fn first_if_foreign(state: &State, directory: &KeyRange) -> Option<Bytes> {
    let first = state.first_created(directory)?;
    let name = directory.start().strip_suffix(b"/")?;
    let lease = state.lease_of(first)?;
    (!lock::is_waiter(name, first, lease)).then(|| Bytes::copy_from_slice(first))
}
