//! Detects a foreign key that blocks a waiter. The rules are in [`baton_recipes_core::wait_queue::foreign`].

use baton_recipes_core::wait_queue::foreign::{Checks, ForeignKey, GRACE};
use baton_recipes_core::wait_queue::lock;
use baton_state_machine::KeyRange;
use batond_replication::core::scan;
use bytes::Bytes;

use super::WaitQueues;
use super::position::queue_of;
use super::waiter::{WaitError, Waiter};

/// How a waiter reacts to a foreign key that is first in its queue.
#[derive(Clone, Copy)]
pub enum OnForeignKey<'a> {
    /// Keep waiting, as etcd does.
    Wait,
    /// Fail if the key is permanent.
    Fail,
    /// Like `Fail`, and until then report the key at each check.
    WarnOrFail(&'a (dyn Fn(&ForeignKey) + Sync)),
}

/// A foreign key that is first in its queue.
struct Blocking {
    key: ForeignKey,
    /// Whether the key is permanent, and is known to have been first for [`GRACE`].
    is_overdue: bool,
}

impl WaitQueues {
    /// Logs a warning while a foreign key is first in `directory`. Resolves if the waiter should fail.
    pub(super) async fn until_collision(
        &self,
        directory: &KeyRange,
        reaction: OnForeignKey<'_>,
    ) -> WaitError {
        let mut checks = Checks::default();
        loop {
            tokio::time::sleep(checks.pause()).await;
            let first = Box::pin(self.first_if_foreign(directory)).await;
            let is_collision = checks.record(first.as_ref().map(|first| &first.key));
            let Some(Blocking { key, is_overdue }) = first else {
                continue;
            };
            let message = key.to_string();
            if self.logged_foreign_keys.should_log(message.clone()) {
                tracing::warn!("{message}");
            }
            match reaction {
                OnForeignKey::Wait => {}
                _ if is_collision || is_overdue => return WaitError::NameCollision(message.into()),
                OnForeignKey::Fail => {}
                OnForeignKey::WarnOrFail(warn) => warn(&key),
            }
        }
    }

    /// Checks a blocked waiter without waiting for the grace period.
    ///
    /// # Errors
    /// A permanent key has already blocked one of its queues for that long.
    pub async fn check_collision(&self, waiter: &Waiter) -> Result<(), WaitError> {
        for position in &waiter.positions {
            // A semaphore's directory is reserved, so it has no foreign keys.
            if position.request().is_some() {
                continue;
            }
            let queue = queue_of(position.leader().as_ref().unwrap_or(position));
            let first = self.first_if_foreign(&queue).await;
            if let Some(first) = first.filter(|first| first.is_overdue) {
                return Err(WaitError::NameCollision(first.key.to_string().into()));
            }
        }
        Ok(())
    }

    /// Returns the oldest key of a directory, unless it is a session's holder or waiter, or cannot be read.
    async fn first_if_foreign(&self, directory: &KeyRange) -> Option<Blocking> {
        let name = directory.start().strip_suffix(b"/")?;
        let (key, first_since) = {
            let state = self.core.stale_state();
            let key = state.first_created(directory)?;
            if lock::is_waiter(name, key, state.lease_of(key)?) {
                return None;
            }
            let first_since = state.first_since(directory, state.create_revision(key)?);
            (Bytes::copy_from_slice(key), first_since)
        };
        let pair = Box::pin(scan::pair(&self.core, &key)).await.ok()??;
        let key = ForeignKey::of(name, &pair)?;
        let is_overdue = key.is_permanent() && self.since(first_since) >= GRACE;
        Some(Blocking { key, is_overdue })
    }
}
