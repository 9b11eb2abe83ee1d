//! Metrics and the server log, with etcd's names and formats.

pub(crate) mod audit;
pub(crate) mod logging;
pub mod metrics;
mod store_log;
