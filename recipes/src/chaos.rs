//! Reports external writes to `baton-chaos app`, which checks them against the holds.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;

use crate::{Fence, Token};

/// Awaits `write`, which writes to the external resource `name` under a hold, shard or job, and
/// returns its result. If `BATON_CHAOS_EVENTS` is set, also reports the write to `baton-chaos app`.
/// It neither checks the hold nor fences the write.
///
/// `write` returns `false` if the resource rejected the token or deduplicated the write. It must
/// not start before it is polled, so put a `spawn_blocking` call inside an `async` block.
///
/// Dropping the future drops `write`. The outcome then counts as unknown, as it does after an error
/// or a panic.
///
/// ```no_run
/// # async fn update_order(_: baton_recipes::Token) -> std::io::Result<u64> { Ok(1) }
/// # async fn example(held: baton_recipes::Grant) -> std::io::Result<()> {
/// baton_recipes::chaos::effect(held.fence(), "orders", async {
///     update_order(held.token()).await.map(|rows| rows > 0)
/// })
/// .await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// The error of `write`. A failure to report is only logged.
pub async fn effect<E>(
    fence: &Fence,
    name: &str,
    write: impl Future<Output = Result<bool, E>>,
) -> Result<bool, E> {
    match std::env::var_os("BATON_CHAOS_EVENTS") {
        Some(file) if !file.is_empty() => reported(file.as_ref(), fence, name, write).await,
        _ => write.await,
    }
}

async fn reported<E>(
    file: &Path,
    fence: &Fence,
    name: &str,
    write: impl Future<Output = Result<bool, E>>,
) -> Result<bool, E> {
    static NEXT_ID: AtomicU64 = AtomicU64::new(1);
    let mut event = Event {
        file,
        effect: name,
        token: fence.token,
        key: &fence.key,
        id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
        phase: "begin",
    };
    event.report();
    event.phase = "unknown";
    let is_applied = write.await?;
    event.phase = if is_applied { "done" } else { "skipped" };
    drop(event);
    Ok(is_applied)
}

/// One line of the event file. Dropping it reports the outcome, which covers cancellation.
#[derive(Serialize)]
struct Event<'a> {
    #[serde(skip)]
    file: &'a Path,
    effect: &'a str,
    token: Token,
    key: &'a str,
    id: u64,
    phase: &'static str,
}

impl Event<'_> {
    fn report(&self) {
        if let Err(error) = self.append() {
            let file = self.file;
            tracing::warn!("cannot report an effect to BATON_CHAOS_EVENTS {file:?}: {error}");
        }
    }

    /// Makes one blocking write, which keeps the lines of all replicas whole and in order.
    fn append(&self) -> io::Result<()> {
        let line = serde_json::to_string(self)? + "\n";
        let file = OpenOptions::new().append(true).create(true).open(self.file);
        file?.write_all(line.as_bytes())
    }
}

impl Drop for Event<'_> {
    fn drop(&mut self) {
        self.report();
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt;
    use serde_json::{Value, json};

    use super::*;
    use crate::SessionId;

    type Outcome = Result<bool, ()>;

    fn poll_once(file: &Path, write: impl Future<Output = Outcome>) -> Option<Outcome> {
        let fence = Fence {
            name: "a".into(),
            key: "a/1".into(),
            token: Token::from_revision(7).unwrap(),
            session: SessionId::from_lease(1),
        };
        reported(file, &fence, "orders", write).now_or_never()
    }

    fn events(write: impl Future<Output = Outcome>) -> Vec<Value> {
        let file = tempfile::NamedTempFile::new().unwrap();
        poll_once(file.path(), write);
        let text = std::fs::read_to_string(&file).unwrap();
        text.lines().map(|line| line.parse().unwrap()).collect()
    }

    #[test]
    fn a_write_is_reported_as_a_begin_and_its_outcome() {
        for (result, phase) in [
            (Ok(true), "done"),
            (Ok(false), "skipped"),
            (Err(()), "unknown"),
        ] {
            let events = events(ready(result));
            let id = &events[0]["id"];
            let event =
                |it| json!({"effect": "orders", "token": 7, "key": "a/1", "id": id, "phase": it});
            assert_eq!(events, [event("begin"), event(phase)]);
        }
    }

    #[test]
    fn a_cancelled_write_has_an_unknown_outcome() {
        assert_eq!(events(pending())[1]["phase"], "unknown");
    }

    #[test]
    fn an_unwritable_event_file_does_not_fail_the_write() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(poll_once(directory.path(), ready(Ok(true))), Some(Ok(true)));
    }
}
