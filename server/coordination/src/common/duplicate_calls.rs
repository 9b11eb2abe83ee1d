//! Supersession of a blocking call by its retry.
//!
//! A client that gets no response retries, perhaps on another member, while the original call may still wait on a dead
//! connection. Anything granted to that call would never reach the client, so it yields to the retry.

use baton_proto::log::Caller;
use baton_recipes_core::wait_queue::keys;
use bytes::Bytes;

use super::ChangeListener;
use crate::Coordinator;
use crate::rpc::error::RpcError;

/// One attempt of a call that has a request id.
pub(crate) struct CallAttempt<'a> {
    coordinator: &'a Coordinator,
    /// A marker that every retry writes.
    key: Bytes,
    /// The revision at which this attempt wrote the marker, or 0 for the first attempt.
    revision: i64,
}

impl<'a> CallAttempt<'a> {
    /// Supersedes earlier attempts. `lease` is the call's lease. Returns `None` for a call without a request id.
    pub(crate) async fn register(
        coordinator: &'a Coordinator,
        caller: &Caller,
        lease: i64,
        is_first: bool,
    ) -> Result<Option<Self>, RpcError> {
        if caller.call.is_none() {
            return Ok(None);
        }
        let name = keys::call(lease, &caller.retry_id);
        let key = keys::taken_over(&name);
        let revision = match is_first {
            true => 0,
            false => {
                coordinator
                    .wait_queues
                    .mark_taken_over([name].iter(), lease)
                    .await?
            }
        };
        Ok(Some(Self {
            coordinator,
            key,
            revision,
        }))
    }

    /// Whether a later attempt has registered.
    pub(crate) fn is_superseded(&self) -> bool {
        // A member that catches up may apply the marker and its deletion at once.
        let written_at = self.coordinator.core().stale_state().last_put(&self.key);
        written_at.is_some_and(|at| at > self.revision)
    }

    /// Returns once a later attempt has registered.
    pub(crate) async fn superseded(&self) {
        let changes = ChangeListener::of_keys(self.coordinator.core(), [self.key.clone()]);
        while !self.is_superseded() {
            changes.next().await;
        }
    }
}
