//! Utilities that every layer may use. They import no other module of the server.

pub mod ack_timeout;
pub mod chaos;
pub mod clock;
pub mod cluster_version;
pub mod core_thread;
pub mod feature_level;
pub mod log_throttle;
