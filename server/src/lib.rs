//! Baton's server, as a library so that tests and the simulator can run it in-process. It promises no stable API.

pub mod api;
#[path = "../storage/src/apply/mod.rs"]
pub mod apply;
#[path = "../base/src/auth/mod.rs"]
pub mod auth;
#[path = "../base/src/base/mod.rs"]
pub mod base;
#[path = "../base/src/config/mod.rs"]
pub mod config;
#[path = "../coordination/src/coordination/mod.rs"]
pub mod coordination;
#[path = "../replication/src/core/mod.rs"]
pub mod core;
#[path = "../replication/src/maintenance/mod.rs"]
mod maintenance;
pub mod node;
#[path = "../replication/src/peer/mod.rs"]
pub mod peer;
#[path = "../replication/src/raft/mod.rs"]
pub mod raft;
#[path = "../coordination/src/rpc/mod.rs"]
pub mod rpc;
#[path = "../storage/src/storage/mod.rs"]
pub mod storage;
#[path = "../base/src/telemetry/mod.rs"]
pub mod telemetry;
#[path = "../base/src/tls/mod.rs"]
pub mod tls;
#[path = "../storage/src/watch/mod.rs"]
pub mod watch;
