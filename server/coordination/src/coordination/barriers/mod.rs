//! Barriers and countdown latches.

pub(crate) mod barrier;
pub(crate) mod latch;
