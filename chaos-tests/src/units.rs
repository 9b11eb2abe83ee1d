//! Scalar types shared by plans, histories and verdicts.

/// Nanoseconds since the run began, by the harness's monotonic clock; simulated time in simulation.
pub type Nanos = u64;

/// A member of the cluster, counted from 1.
pub type Member = u64;
