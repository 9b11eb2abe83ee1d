//! MVCC compaction, from the request to the disk space that it frees.
//!
//! | Step | Where | What happens |
//! |---|---|---|
//! | Request | A client, [`auto`] on the leader, or [`pressure`] on any member | Proposes a compaction through Raft |
//! | Apply | The state machine | Refuses reads below the compact revision from now on. Nothing is removed yet |
//! | Hash | [`hash`] | Keeps the `HashKV` result from before the compaction |
//! | Rewrite | [`rewrite`] | If few rows survive, copies them into a new state store |
//! | Remove | [`Compactor`] | Trims the index, with the help of the apply loop, and deletes the rows unless the store was rewritten |
//! | Defragment | [`defrag`] | Rewrites the store or merges its files if most of their space is still unused |
//!
//! Only the first two steps are replicated. Each member runs the others at its own pace.

pub(crate) mod auto;
pub(crate) mod defrag;
mod hash;
pub(crate) mod pressure;
pub(crate) mod rewrite;

use crate::config::Compaction;
use crate::core::Core;
use crate::core::admission::Admission;
use crate::storage::compactor::Compactor;

/// Runs the background steps for as long as it is polled.
pub(super) async fn run(
    core: &Core,
    compactor: &Compactor,
    admission: &Admission,
    settings: Compaction,
) {
    tokio::join!(
        compactor.run(
            core.state(),
            core.compacted(),
            |worked| async move {
                core.yield_to_sessions(worked).await;
                core.apply_backpressure().await;
            },
            |revision| async move {
                hash::before_removal(core, admission, revision).await;
                rewrite::before_removal(core, compactor, admission, revision).await
            },
        ),
        defrag::run(core, compactor),
        auto::run(settings.auto, core.clone()),
        pressure::run(core, compactor, settings),
    );
}
