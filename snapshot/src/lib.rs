#![doc = include_str!("../README.md")]
//!
//! # The file
//! A bbolt database with etcd's buckets in it, and the SHA-256 over it. A backup that etcd's own tools check and restore, and
//! the way of an etcd's data into Baton. Knows neither server nor network.
//!
//! * [`Layout`] writes one in a stream, from rows in their order.
//! * [`Database`] reads one page by page, trusting nothing in it: buckets and their rows.
//! * [`Contents`] says what etcd keeps in them: changes of keys, leases, users, roles.
//! * [`Extensions`] holds the state that Baton adds to the format.
//! * [`Restored`] is one that waits in a data directory for the server that takes it in.
//!
//! There are ports of bbolt to Rust. They map the file into memory and panic on a damaged one, and none writes a stream.

mod contents;
mod extensions;
mod format;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod read;
mod restored;
mod safeguards;
mod write;

pub use contents::{Change, Contents, Summary};
pub use extensions::Extensions;
pub use read::{Arriving, Database, Error, Rows};
pub use restored::{NotRestored, Restored};
pub use safeguards::Safeguards;
pub use write::{Layout, Writer};

/// The names of etcd's buckets.
pub mod bucket {
    /// Alarms that are raised.
    pub const ALARM: &str = "alarm";
    /// Whether users have to say who they are.
    pub const AUTH: &str = "auth";
    /// Roles by name.
    pub const ROLES: &str = "authRoles";
    /// Users by name.
    pub const USERS: &str = "authUsers";
    /// The locks of guards by their prefixes. etcd has none, and ignores it.
    pub const GUARDS: &str = "batonGuards";
    /// Responses to requests that carried a request ID, oldest first. etcd ignores this bucket.
    pub const RESPONSES: &str = "batonResponses";
    /// Cluster-wide settings by name. etcd ignores this bucket.
    pub const SETTINGS: &str = "batonSettings";
    /// The version of the cluster.
    pub const CLUSTER: &str = "cluster";
    /// Changes of keys by revision.
    pub const KEY: &str = "key";
    /// Leases by id.
    pub const LEASE: &str = "lease";
    /// Members by id.
    pub const MEMBERS: &str = "members";
    /// Ids that never come back.
    pub const MEMBERS_REMOVED: &str = "members_removed";
    /// Where the log and compaction stand.
    pub const META: &str = "meta";
}
