//! Enumeration of the queues in this member's state.

use baton_recipes_core::job_queue::{Keys, manage};
use baton_state_machine::KeyRange;
use batond_replication::core::Core;

/// Iterates in key order over the queues that have keys, starting after the queue `after`. Checks no permissions.
///
/// Each item costs one index lookup under the state's lock, however many jobs the queue has.
pub(crate) fn queues<'a>(
    core: &'a Core,
    after: Option<&Keys>,
) -> impl Iterator<Item = Keys> + Send + use<'a> {
    let mut names = manage::Names::after(after);
    std::iter::from_fn(move || {
        loop {
            let (start, end) = names.remaining();
            let state = core.stale_state();
            let first = state.by_directory(&KeyRange::new(start, end)).next()?;
            if let Some(keys) = names.advance(first) {
                return Some(keys);
            }
        }
    })
}
