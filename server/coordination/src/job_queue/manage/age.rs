//! The age of a queue's oldest available job.

use baton_recipes_core::job_queue::policy::PARKED;
use baton_recipes_core::job_queue::{Dir, Keys, id};
use baton_state_machine::KeyRange;
use batond_base::clock::millis;

use crate::Coordinator;
use crate::job_queue::queue::now;

/// Returns how many milliseconds the oldest available job has waited. A delayed job that is due counts too, because below feature
/// level 20 only a worker makes it available.
/// Visits at most the claimed jobs, which keep their entries, and one other job of each priority.
pub(super) fn oldest_available(coordinator: &Coordinator, keys: &Keys) -> Option<u64> {
    let (state, now) = (coordinator.core().stale_state(), now(coordinator));
    let range = |dir| KeyRange::in_queue(keys, dir);
    let is_unclaimed = |id: &str| state.create_revision(&keys.key(Dir::Claim, id)).is_none();
    let age = |dir| {
        let is_available = |key: &[u8]| keys.id(dir, key).is_some_and(is_unclaimed);
        let entry = state.first_created_where(&range(dir), is_available)?;
        let (id, created) = (keys.id(dir, entry)?, state.create_revision(entry)?);
        // A job that was delayed, blocked or retried has been available only since its entry moved.
        let pushed_at = state.create_revision(&keys.key(Dir::Body, id));
        let has_moved = dir == Dir::Item && pushed_at != Some(created);
        Some(match id::enqueued_ms(id).filter(|_| !has_moved) {
            Some(enqueued) => now.saturating_sub(enqueued),
            None => millis(coordinator.wait_queues.since(created)),
        })
    };
    let delayed = KeyRange::new(keys.later(PARKED + 1, ""), keys.all(Dir::Later).range_end);
    let delayed = state.first_key(&delayed);
    let overdue = delayed.and_then(|key| now.checked_sub(keys.parse_later(key)?.0));
    age(Dir::Job).max(age(Dir::Item)).max(overdue)
}
