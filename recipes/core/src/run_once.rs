//! One-time tasks. The holder of the task's lock runs the task and stores the result with a fenced write.
//!
//! ```text
//! baton.recipes/once/<name>/line/<lease>   the wait queue of the lock
//! baton.recipes/once/<name>/result         exists once the task has succeeded
//! ```

/// Prefix of all tasks.
pub const PREFIX: &str = "baton.recipes/once/";

const LOCK: &str = "/line";

/// Returns the name of the lock that serializes the attempts to run a task.
pub fn lock(name: &str) -> String {
    format!("{PREFIX}{name}{LOCK}")
}

/// Whether `name` is the [`lock`] of a task.
pub fn is_lock(name: &[u8]) -> bool {
    let task = name.strip_prefix(PREFIX.as_bytes());
    let task = task.and_then(|task| task.strip_suffix(LOCK.as_bytes()));
    task.is_some_and(|task| !task.is_empty() && !task.contains(&b'/'))
}

/// Returns the key of a task's result.
pub fn result_key(name: &str) -> String {
    format!("{PREFIX}{name}/result")
}
