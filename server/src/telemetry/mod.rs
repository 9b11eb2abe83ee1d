//! Metrics and the server log, with etcd's names and formats.

pub mod logging;
pub mod metrics;
