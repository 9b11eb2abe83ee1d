//! The lowest layer of `batond`: clocks, threads, flags, authentication, TLS and telemetry.
//! It promises no stable API.

pub mod ack_timeout;
pub mod auth;
pub mod background;
pub mod blocking;
pub mod chaos;
pub mod client_capacity;
pub mod clock;
pub mod cluster_clock;
pub mod cluster_version;
pub mod config;
pub mod congestion;
pub mod core_thread;
pub mod epoch;
pub mod fair_semaphore;
pub mod feature_level;
mod idle;
pub mod incarnation;
pub mod load_progress;
pub mod log_throttle;
pub mod memory;
pub mod new_cluster;
pub mod payload;
pub mod platform;
pub mod seeded_id;
pub mod state_lock;
pub mod telemetry;
pub mod time_slice;
pub mod tls;
pub mod turns;
