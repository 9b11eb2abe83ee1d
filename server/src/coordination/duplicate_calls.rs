//! Copies of a call that waits. A client that hears nothing sends its call again, perhaps to another member, and the first copy may
//! wait on: its connection is gone, but nothing says so. What it gets would be nobody's, so it gives way to the newer one.

use baton_proto::log::Caller;
use baton_state_machine::hex;
use bytes::Bytes;

use super::Coordinator;
use super::wait_queue::{self, News};
use crate::rpc::error::RpcError;

/// A copy of a call that has a name.
pub(crate) struct Copy<'a> {
    coordinator: &'a Coordinator,
    /// Written by each copy but the first.
    key: Bytes,
    /// When this one wrote it, 0 for the first.
    made_at: i64,
}

impl<'a> Copy<'a> {
    /// `None` for a call without a name. The lease is the call's.
    pub(crate) async fn of(
        coordinator: &'a Coordinator,
        named: &Caller,
        lease: i64,
        is_first: bool,
    ) -> Result<Option<Self>, RpcError> {
        if named.call.is_none() {
            return Ok(None);
        }
        let session = format!("calls/{}/", hex(lease));
        let name = Bytes::from([session.as_bytes(), &named.retry_id].concat());
        let key = wait_queue::taken_over(&name);
        let made_at = match is_first {
            true => 0,
            false => {
                coordinator
                    .line
                    .say_taken_over([name].iter(), lease)
                    .await?
            }
        };
        Ok(Some(Self {
            coordinator,
            key,
            made_at,
        }))
    }

    /// Whether there is a newer one.
    pub(crate) fn is_old(&self) -> bool {
        let written_at = self.coordinator.core.state().read().mod_revision(&self.key);
        written_at.is_some_and(|at| at > self.made_at)
    }

    /// Returns once there is a newer one.
    pub(crate) async fn grows_old(&self) {
        let news = News::of_keys(&self.coordinator.core, [self.key.clone()]);
        while !self.is_old() {
            news.next().await;
        }
    }
}
