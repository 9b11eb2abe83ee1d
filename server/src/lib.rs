//! Baton's server, as a library so that tests and the simulator can run it in-process. It promises no stable API.

pub mod api;
pub mod apply;
pub mod auth;
pub mod base;
pub mod config;
pub mod coordination;
pub mod core;
mod maintenance;
pub mod node;
pub mod peer;
pub mod raft;
pub mod rpc;
pub mod storage;
pub mod telemetry;
pub mod tls;
pub mod watch;
