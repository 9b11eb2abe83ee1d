//! Keeps two calls of one session from sharing an exclusive lock or a leadership.
//!
//! Such keys are named after the session, and only a call with their fencing token adopts them. A
//! request without a token is either a second call or the retry of a call whose response was lost.
//! The server cannot tell which, so the request waits for as long as a disconnected call can keep
//! its keys, and is refused if they still exist.

use std::pin::{Pin, pin};
use std::time::Duration;

use baton_recipes_core::wait_queue::keys;
use bytes::Bytes;
use tokio::time::sleep;

use super::Hold;
use crate::locks::wait_queue::keys_under;
use crate::rpc::error::RpcError;

/// Time for the deletion of keys whose retention has ended.
const REMOVAL_MARGIN: Duration = Duration::from_secs(2);

impl Hold {
    /// Waits until no other call of the session holds or waits for the target.
    pub(super) async fn outwait_earlier_call(
        &self,
        mut timeout: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), RpcError> {
        let coordinator = &self.coordinator;
        let ttl = coordinator.core().lease_view().ttl(self.session.lease);
        let mut retention = pin!(sleep(ttl.unwrap_or_default() + REMOVAL_MARGIN));
        while let Some((key, token)) = self.earlier_key() {
            tokio::select! {
                biased;
                () = coordinator.wait_queues.gone(std::slice::from_ref(&key), token) => continue,
                () = &mut timeout => {}
                () = &mut retention => {}
            }
            return Err(RpcError::AlreadyInWaitQueue(token));
        }
        Ok(())
    }

    /// Returns a key with which the session holds or waits for the target, and its fencing token.
    fn earlier_key(&self) -> Option<(Bytes, i64)> {
        let (state, lease) = (self.state(), self.session.lease);
        let of_name = |name: &String| {
            let candidates = keys::prefix(&keys::candidates(name));
            let candidates = keys_under(&state, lease, candidates.into()).cloned();
            std::iter::once(keys::waiter(name.as_bytes(), lease)).chain(candidates)
        };
        let mut keys = self.target.exclusive_names().iter().flat_map(of_name);
        keys.find_map(|key| state.create_revision(&key).map(|token| (key, token)))
    }
}
