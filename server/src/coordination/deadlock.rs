//! Rejects a wait that would deadlock, and describes the cycle to the client.

use std::fmt::Write as _;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;

use super::Coordinator;
use super::wait_queue::{Wait, Waiter};
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Maximum number of edges in the description.
const DESCRIBED_MAX: usize = 10;

impl Coordinator {
    /// Checks whether `waiter` makes its session wait for itself, directly or through other sessions.
    ///
    /// # Errors
    /// The wait would deadlock.
    pub(crate) async fn check_deadlock(
        &self,
        caller: &Caller,
        waiter: &Waiter,
        session: i64,
    ) -> Result<(), RpcError> {
        match self.wait_queues.cycle(waiter, session).await? {
            Some(cycle) => Err(RpcError::Deadlock(
                describe(self, caller, &cycle).await.into(),
            )),
            None => Ok(()),
        }
    }
}

/// Describes a cycle. Names and values of keys that the caller may not read are omitted.
async fn describe(coordinator: &Coordinator, caller: &Caller, cycle: &[Wait]) -> String {
    let mut text = String::new();
    for wait in cycle.iter().take(DESCRIBED_MAX) {
        let own = RangeRequest {
            key: wait.key.clone(),
            ..RangeRequest::default()
        };
        let (mut who, mut what) = (String::new(), "something else".to_owned());
        if let Ok((range, _)) = scan::range(coordinator.core(), caller, &own).await {
            what = format!("{:?}", format!("{:.100}", wait.name));
            let value = range.kvs.first().map(|pair| &pair.value[..]);
            let value = String::from_utf8_lossy(value.unwrap_or_default());
            if !value.is_empty() {
                who = format!(" ({:.100})", value.replace(char::is_control, " "));
            }
        }
        let separator = if text.is_empty() { "" } else { "; " };
        let Wait {
            session, behind, ..
        } = wait;
        let _ = write!(
            text,
            "{separator}session {session}{who} waits for {what} behind session {behind}"
        );
    }
    if cycle.len() > DESCRIBED_MAX {
        let _ = write!(text, "; and {} more", cycle.len() - DESCRIBED_MAX);
    }
    text
}
