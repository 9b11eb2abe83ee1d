//! Clusters of real server processes on loopback, for the tests of every crate.
//!
//! A server is known only as a program that takes etcd's flags and speaks etcd's API, so every test can be pointed at a real
//! etcd first: what fails there is a fault of the test.
//!
//! * [`process`] starts, kills, stops and restarts servers.
//! * [`client`] is one connection to one member, without retries: a failed call means "unknown", never "not done".
//! * [`watcher`] opens watch streams.
//! * [`certificates`] makes authorities and what they certify.
//! * [`etcdctl`] runs the command-line client that users have.
//! * [`dns`] answers for domains of our own.
//! * [`machine`] says what all of this runs on.
//! * [`skip()`] is for tests that lack a tool or a privilege.
//!
//! [`inputs`] is for tests without a server: what parsers have to cope with.

pub mod certificates;
pub mod client;
pub mod dns;
pub mod etcdctl;
pub mod inputs;
pub mod machine;
pub mod process;
mod skip;
pub mod watcher;

pub use skip::skip;
