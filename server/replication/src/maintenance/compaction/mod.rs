//! MVCC compaction, from the request to the disk space that it frees.
//!
//! | Step | Where | What happens |
//! |---|---|---|
//! | Request | A client, [`auto`] on the leader, or [`pressure`] on any member | Proposes a compaction through Raft |
//! | Apply | The state machine | Refuses reads below the compact revision from now on. Nothing is removed yet |
//! | Hash | [`hash`] | Keeps the `HashKV` result from before the compaction |
//! | Remove | [`Compactor`] | Trims the index, with the help of the apply loop, and deletes the rows |
//! | Defragment | [`defrag`] | Rewrites the store if a third of its space is unused |
//!
//! Only the first two steps are replicated. Each member runs the others at its own pace.

pub(crate) mod auto;
pub(crate) mod defrag;
mod hash;
pub(crate) mod pressure;

use batond_base::config::Compaction;
use batond_storage::compactor::{Compactor, RemoveRows};

use crate::core::Core;
use crate::core::admission::Admission;

/// Runs the background steps for as long as it is polled.
pub(super) async fn run(
    core: &Core,
    compactor: &Compactor,
    admission: &Admission,
    settings: Compaction,
) {
    tokio::join!(
        compactor.run(
            core.state_lock(),
            core.maintenance().compacted(),
            |worked| async move {
                core.maintenance().yield_to_sessions(worked).await;
                core.apply_backpressure().await;
            },
            |revision| async move {
                hash::before_removal(core, admission, revision).await;
                let core = core.clone();
                Box::new(move |rows| core.maintenance().remove_rows(rows)) as RemoveRows
            },
        ),
        defrag::run(core, compactor),
        auto::run(settings.auto, core.clone()),
        pressure::run(core, compactor, settings),
    );
}
