//! Barriers and countdown latches.

pub mod barrier;
pub mod latch;
