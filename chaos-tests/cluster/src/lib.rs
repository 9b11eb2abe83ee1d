//! Test fixture for all crates: clusters of real server processes on loopback.
//!
//! A server is any program that takes etcd's flags and serves etcd's API, so a test can be validated against etcd first.
//!
//! * [`process`] starts, kills, pauses and restarts servers.
//! * [`client`] is one connection to one member, without retries. The outcome of a failed call is indeterminate.
//! * [`watcher`] opens watch streams.
//! * [`certificates`] creates CAs and certificates.
//! * [`etcdctl`] runs etcd's command-line client.
//! * [`dns`] serves SRV records.
//! * [`machine`] describes the host.
//! * [`skip()`] skips a test that lacks a tool or a privilege.
//! * [`inputs`] generates malformed input for parsers.

pub mod certificates;
pub mod client;
pub mod dns;
pub mod etcdctl;
pub mod inputs;
pub mod machine;
mod ports;
pub mod process;
mod skip;
pub mod watcher;

pub use skip::skip;
