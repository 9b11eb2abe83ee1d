//! Background jobs: compaction and divergence detection.

pub(crate) mod compaction;
pub(crate) mod corruption_check;

use crate::config::{AutoCompaction, DataChecks};
use crate::core::Core;
use crate::core::admission::Admission;
use crate::storage::compactor::Compactor;

/// Runs all background jobs for as long as it is polled.
pub async fn run(
    core: &Core,
    compactor: &Compactor,
    admission: &Admission,
    auto_compaction: AutoCompaction,
    data_checks: DataChecks,
) {
    tokio::join!(
        compaction::run(core, compactor, admission, auto_compaction),
        corruption_check::run(data_checks, core.clone()),
    );
}
