//! Background jobs: automatic compaction, disk space reclamation and divergence detection.

pub mod auto_compact;
pub mod corruption_check;
pub mod reclaimer;
pub mod rewrite;
