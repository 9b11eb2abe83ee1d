//! Barriers and countdown latches.

pub mod barrier;
pub mod latch;
mod latch_progress;

pub(crate) use latch_progress::LatchFeeds;
