//! Detects a foreign key that blocks a waiter. The rules are in [`baton_recipes_core::wait_queue::foreign`].

use baton_client::Get;
use baton_recipes_core::wait_queue::foreign::{Checks, ForeignKey};

use crate::session::Shared;
use crate::{Error, Name};

/// Logs a warning, at doubling intervals, while a foreign key is first in the queue of `name`. Resolves if the waiter should fail.
pub(crate) async fn until_collision(shared: &Shared, name: &Name) -> Error {
    let mut checks = Checks::default();
    loop {
        let since = tokio::time::Instant::now();
        tokio::time::sleep(checks.pause()).await;
        let first = Get::prefix(name.prefix()).first_created();
        // Ignore errors: the wait itself handles an unreachable server.
        let read = async {
            shared
                .client
                .get(first.serializable())
                .await
                .ok()?
                .kvs
                .pop()
        };
        let first = shared.first_keys.get(name, since, read).await;
        let first = first.and_then(|first| ForeignKey::of(name.as_str().as_bytes(), &first));
        let is_collision = checks.record(first.as_ref());
        match first {
            Some(key) if is_collision => return Error::NameCollision(key.to_string()),
            Some(key) => tracing::warn!("{key}"),
            None => {}
        }
    }
}
