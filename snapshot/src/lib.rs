#![doc = include_str!("../README.md")]
//!
//! # File format
//! A snapshot is a bbolt database with etcd's buckets, followed by its SHA-256 checksum. etcd's own tools can verify and
//! restore Baton's backups, and Baton imports etcd's data through the same format. This crate has no server or network code.
//!
//! * [`Layout`] writes a snapshot as a stream, from sorted rows.
//! * [`Database`] reads buckets and rows page by page, treating the file as untrusted.
//! * [`Contents`] decodes etcd's data: key history, leases, users and roles.
//! * [`Extensions`] holds the state that Baton adds to the format.
//! * [`Restored`] stages a snapshot in a data directory, for the server to import on first start.
//! * [`LastBackup`] is the record that a scheduled backup leaves in the cluster.
//!
//! The existing Rust ports of bbolt are not used: they memory-map the file and panic on corruption, and none can write a
//! stream.

mod contents;
mod extensions;
mod format;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod last_backup;
mod read;
mod recovery;
mod restored;
mod write;

pub use contents::{Change, Contents, Summary};
pub use extensions::Extensions;
pub use last_backup::LastBackup;
pub use read::{Arriving, Database, Error, Rows};
pub use recovery::Recovery;
pub use restored::{NotRestored, Restored};
pub use write::{Layout, Writer};

/// The names of etcd's buckets.
pub mod bucket {
    /// Active alarms.
    pub const ALARM: &str = "alarm";
    /// Whether authentication is enabled, and the auth revision.
    pub const AUTH: &str = "auth";
    /// Roles by name.
    pub const ROLES: &str = "authRoles";
    /// Users by name.
    pub const USERS: &str = "authUsers";
    /// Write guards: lock names by key prefix. etcd ignores this bucket.
    pub const GUARDS: &str = "batonGuards";
    /// Quotas by sequence number. etcd ignores this bucket.
    pub const QUOTAS: &str = "batonQuotas";
    /// Responses to requests that carried a request ID, oldest first. etcd ignores this bucket.
    pub const RESPONSES: &str = "batonResponses";
    /// Cluster-wide settings by name. etcd ignores this bucket.
    pub const SETTINGS: &str = "batonSettings";
    /// The cluster version.
    pub const CLUSTER: &str = "cluster";
    /// The MVCC history: key changes by revision.
    pub const KEY: &str = "key";
    /// Leases by ID.
    pub const LEASE: &str = "lease";
    /// Members by ID.
    pub const MEMBERS: &str = "members";
    /// IDs of removed members, which are never reused.
    pub const MEMBERS_REMOVED: &str = "members_removed";
    /// Store metadata, such as the applied Raft index and the compaction revision.
    pub const META: &str = "meta";
}
