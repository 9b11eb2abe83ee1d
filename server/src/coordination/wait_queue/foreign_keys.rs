//! Keys that are in the way: they lie in the directory of a name, and are no session's that stands in line for it.
//!
//! They are waited for like all others. Other clients do the same, and such a key may be the lock of one that names its
//! keys in its own way; but most often it is data, and then nobody holds the name again. So the log tells of it.

use std::convert::Infallible;
use std::time::Duration;

use baton_state_machine::{KeyRange, State};
use bytes::Bytes;

use crate::base::log_throttle::{TELL_AGAIN, Told};
use crate::core::Core;

/// Until one that waits looks for the first time. Most waits are over by then.
const FIRST_LOOK: Duration = Duration::from_secs(2);

/// Those that the log was told of, whoever waits behind them.
#[derive(Debug, Default)]
pub struct Strays {
    told: Told<Bytes>,
}

impl Strays {
    /// Warns in the log, for as long as it is polled, if such a key is first in a directory.
    pub async fn watch_for(&self, core: &Core, directory: &KeyRange) -> Infallible {
        let mut pause = FIRST_LOOK;
        loop {
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(TELL_AGAIN);
            let first = first_stray(&core.state().read(), directory);
            if let Some(key) = first.filter(|key| self.told.is_news(key.clone())) {
                let name = directory.start().strip_suffix(b"/").unwrap_or_default();
                tracing::warn!(
                    name = %String::from_utf8_lossy(name),
                    key = %String::from_utf8_lossy(&key),
                    "nobody can get this lock until this key is deleted. Every key under a lock's name waits in line: \
                     keep data, and locks with longer names, elsewhere"
                );
            }
        }
    }
}

/// The key that was created first in a directory, unless it is named after the lease it is attached to.
fn first_stray(state: &State, directory: &KeyRange) -> Option<Bytes> {
    let first = state.first_created(directory)?;
    let name = directory.start().strip_suffix(b"/")?;
    let lease = std::str::from_utf8(&first[directory.start().len()..]).ok();
    let lease = lease.and_then(|lease| i64::from_str_radix(lease, 16).ok());
    let is_sessions = lease.is_some_and(|id| {
        let attached = state
            .lease(id)
            .is_some_and(|lease| lease.keys.contains(first));
        attached && super::key(name, id) == first
    });
    (!is_sessions).then(|| Bytes::copy_from_slice(first))
}
