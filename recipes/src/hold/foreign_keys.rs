//! Keys that are in the way: they lie under a name, and are no session's that stands in line for it.
//!
//! They cannot be passed over. Other clients wait behind whatever lies there, and such a key may be the lock of one that
//! names its keys in its own way.

use std::convert::Infallible;
use std::time::Duration;

use baton_client::{Client, Get};

use crate::Name;

/// Most waits are over by then, and have cost no read.
const FIRST_LOOK: Duration = Duration::from_secs(1);

/// Warns in the log if such a key keeps a name from being held: soon, and again each time twice as long has passed.
pub(crate) async fn watch_for(client: &Client, name: &Name) -> Infallible {
    let mut pause = FIRST_LOOK;
    loop {
        tokio::time::sleep(pause).await;
        pause *= 2;
        let first = Get::prefix(name.prefix()).first_created();
        // Without an answer there is nothing to tell: the wait itself sees to the server's absence.
        let first = client.get(first.serializable()).await.ok();
        let first = first.and_then(|mut answer| answer.kvs.pop());
        if let Some(first) = first.filter(|first| name.session_of(first).is_none()) {
            tracing::warn!(
                %name,
                key = %String::from_utf8_lossy(&first.key),
                "nobody can get this lock until this key is deleted. Every key under a lock's name waits in line: \
                 keep data, and locks with longer names, elsewhere"
            );
        }
    }
}
