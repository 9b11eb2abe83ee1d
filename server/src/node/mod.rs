//! The process around a [running member](batond_replication::node): start-up decisions, listeners,
//! signals and shutdown, and their simulated counterparts.

pub(crate) mod boot;
mod dev;
pub mod process;
#[cfg(feature = "sim")]
pub mod sim;
