//! Baton's server, as a library so that tests and the simulator can run it in-process. It promises no stable API.

pub mod api;
pub mod node;

pub use batond_base::{auth, base, config, telemetry, tls};
pub use batond_coordination::{coordination, rpc};
use batond_replication::maintenance;
pub use batond_replication::{core, peer, raft};
pub use batond_storage::{apply, storage, watch};
