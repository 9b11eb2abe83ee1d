//! Utilities that every layer may use. They import no other module of the server.

pub(crate) mod ack_timeout;
pub mod background;
pub mod blocking;
pub mod chaos;
pub(crate) mod client_capacity;
pub mod clock;
pub mod cluster_clock;
pub(crate) mod cluster_version;
pub mod congestion;
pub(crate) mod core_thread;
pub(crate) mod fair_semaphore;
pub mod feature_level;
mod idle;
pub(crate) mod incarnation;
pub mod load_progress;
pub(crate) mod log_throttle;
pub mod memory;
pub(crate) mod new_cluster;
pub(crate) mod platform;
pub mod state_lock;
pub(crate) mod time_slice;
pub(crate) mod turns;
