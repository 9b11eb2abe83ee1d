//! The test kit for all crates: clusters of real server processes on loopback.
//!
//! A server is any program that takes etcd's flags and serves etcd's API, so a test can be validated against etcd first.
//!
//! * [`process`] starts, kills, pauses and restarts servers.
//! * [`programs`] locates `batond`, etcd and other tools.
//! * [`logs`] keeps the server logs.
//! * [`proxy`] injects faults into connections, and [`grpc_proxy`] into single calls.
//! * [`client`] is one connection to one member, without retries. The outcome of a failed call is indeterminate.
//! * [`watcher`] opens watch streams.
//! * [`certificates`] creates CAs and certificates.
//! * [`etcdctl`] runs etcd's command-line client.
//! * [`dns`] serves SRV records.
//! * [`machine`] describes the host.
//! * [`inputs`] generates malformed input for parsers.

// Needed only for the features that it enables.
use baton_features as _;

pub mod certificates;
pub mod client;
pub mod dns;
pub mod etcdctl;
pub mod grpc_proxy;
pub mod inputs;
pub mod logs;
pub mod machine;
pub mod process;
pub mod programs;
pub mod watcher;

pub use baton_dev_cluster::proxy;
