//! Warns about foreign keys: keys under a lock's name that are not a session's waiter.
//!
//! A waiter cannot skip a foreign key. Other clients wait for it too, and it may be the lock of a client with its own key format.

use std::convert::Infallible;
use std::time::Duration;

use baton_client::{Client, Get};

use crate::Name;

/// Delay before the first check. Most waits end sooner and cost no read.
const FIRST_CHECK: Duration = Duration::from_secs(1);

/// Logs a warning, at doubling intervals, while a foreign key is first in the queue of `name`.
pub(super) async fn warn_while_blocking(client: &Client, name: &Name) -> Infallible {
    let mut pause = FIRST_CHECK;
    loop {
        tokio::time::sleep(pause).await;
        pause *= 2;
        let first = Get::prefix(name.prefix()).first_created();
        // Ignore errors: the wait itself handles an unreachable server.
        let first = client.get(first.serializable()).await.ok();
        let first = first.and_then(|mut response| response.kvs.pop());
        if let Some(first) = first.filter(|first| name.session_of(first).is_none()) {
            tracing::warn!(
                %name,
                key = %String::from_utf8_lossy(&first.key),
                "a foreign key blocks this lock until the key is deleted. Every key under a lock's name is part of its wait \
                 queue: keep data and other locks outside this prefix"
            );
        }
    }
}
