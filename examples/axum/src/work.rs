//! Stand-ins for the work of a real service.

use std::path::PathBuf;
use std::time::Duration;
use std::{env, io};

use baton_recipes::Grant;

/// Blocks for a second of work that must not run in two places at once. Nothing can cancel a
/// thread, so the work checks its hold between its steps. Returns whether it has finished.
#[allow(clippy::disallowed_methods, reason = "the sleep is the blocking work")]
pub fn exclusive(task: &str, held: &Grant) -> bool {
    // The fault tests read these lines.
    let record = |event| println!("work {event} {task} {} {}", replica(), held.token());
    record("begin");
    let is_done = (0..10).all(|_| {
        std::thread::sleep(Duration::from_millis(100));
        held.is_held()
    });
    if is_done {
        record("commit");
    }
    record("end");
    is_done
}

/// Sends a mail by creating a file in the outbox. Returns false if it has already been sent.
pub async fn send_once(id: String) -> io::Result<bool> {
    let default = || env::temp_dir().join("axum-outbox");
    let outbox = env::var_os("OUTBOX").map_or_else(default, PathBuf::from);
    tokio::fs::create_dir_all(&outbox).await?;
    match tokio::fs::File::create_new(outbox.join(id.replace('/', "-"))).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error),
    }
}

pub fn replica() -> String {
    env::var("REPLICA").unwrap_or_else(|_| "local".into())
}
