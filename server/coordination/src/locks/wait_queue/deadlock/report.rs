//! Rejects a wait that would deadlock, and describes the cycle to the client.

use std::fmt::Write as _;

use baton_proto::log::Caller;
use baton_recipes_core::wait_queue::keys::{self, LeaseHex};
use bytes::Bytes;

use crate::locks::wait_queue::{Actor, Wait, Waiter};
use crate::rpc::error::RpcError;
use crate::{Coordinator, read};

/// Maximum number of edges in the description.
const DESCRIBED_MAX: usize = 10;

impl Coordinator {
    /// Checks whether `waiter` makes its [`Actor`] wait for itself, directly or through other actors.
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
        let value = read_text(coordinator, caller, &wait.key).await;
        let what = match value {
            Some(_) => format!("{:?}", format!("{:.100}", wait.name)),
            None => "a resource that you may not read".to_owned(),
        };
        let label = keys::session(wait.actor.session).into();
        let label = read_text(coordinator, caller, &label).await;
        let who = name(wait.actor, label.into_iter().chain(value));
        let behind = name(wait.behind, []);
        let separator = if text.is_empty() { "" } else { "; " };
        let _ = write!(text, "{separator}{who} waits for {what} behind {behind}");
    }
    if cycle.len() > DESCRIBED_MAX {
        let _ = write!(text, "; and {} more", cycle.len() - DESCRIBED_MAX);
    }
    text
}

/// Returns the start of a key's value on one line, or `None` if the caller may not read the key.
async fn read_text(coordinator: &Coordinator, caller: &Caller, key: &Bytes) -> Option<String> {
    let pair = read(coordinator, caller, key).await.ok()?;
    let value = pair.map(|pair| pair.value).unwrap_or_default();
    let value = String::from_utf8_lossy(&value).replace(char::is_control, " ");
    Some(format!("{value:.100}"))
}

/// Names an actor, such as `session 7 (web-1, token 12)`. The token distinguishes the holds of one session.
fn name(actor: Actor, details: impl IntoIterator<Item = String>) -> String {
    let mut details: Vec<_> = details.into_iter().filter(|it| !it.is_empty()).collect();
    // The value of a waiter is often its session's label.
    details.dedup();
    details.extend(actor.token.map(|token| format!("token {token}")));
    let session = LeaseHex(actor.session);
    match details.is_empty() {
        true => format!("session {session}"),
        false => format!("session {session} ({})", details.join(", ")),
    }
}
