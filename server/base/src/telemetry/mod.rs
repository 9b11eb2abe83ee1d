//! Metrics and the server log, with etcd's names and formats.

pub mod audit;
pub mod logging;
pub mod metrics;
pub mod store_log;
