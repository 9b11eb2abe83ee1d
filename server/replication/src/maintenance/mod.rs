//! Background jobs: compaction, checkpoints, measuring the volumes, clearing the `NOSPACE`
//! alarm, and divergence detection.

mod checkpoint;
pub(crate) mod compaction;
pub mod corruption_check;
mod nospace;
mod volumes;

use batond_base::background::join_loops;
use batond_base::config::{Compaction, DataChecks};
use batond_storage::compactor::Compactor;

use crate::core::Core;
use crate::core::admission::Admission;

/// Runs all background jobs for as long as it is polled.
pub async fn run(
    core: &Core,
    compactor: &Compactor,
    admission: &Admission,
    retention: Compaction,
    data_checks: DataChecks,
) {
    let on_history = async {
        core.loaded().until_whole().await;
        join_loops!(
            compaction::run(core, compactor, admission, retention),
            nospace::run(core),
        )
    };
    join_loops!(
        on_history,
        checkpoint::run(core),
        volumes::run(core),
        corruption_check::run(data_checks, core.clone())
    );
}
