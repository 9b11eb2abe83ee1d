#![doc = include_str!("../README.md")]
//!
//! # Modules
//! Generated from `proto/*.proto` by the program in `generator/`.
//!
//! [`etcdserverpb`], [`mvccpb`], [`authpb`], [`v3lockpb`] and [`v3electionpb`] are the etcd v3 API. Their names and field
//! numbers must stay compatible with every etcd client. [`v1`] is Baton's own API, [`log`] defines the entries of the Raft log,
//! and [`peer`] is the protocol between members. `bytes` fields are zero-copy [`bytes::Bytes`] slices of the received frame.
//!
//! [`bytes::Bytes`]: https://docs.rs/bytes

mod codec;

/// Key-value, watch, lease, cluster, maintenance and auth services.
#[allow(missing_docs, clippy::all)]
pub mod etcdserverpb {
    include!("generated/etcdserverpb.rs");
    #[cfg(feature = "json")]
    include!(concat!(env!("OUT_DIR"), "/etcdserverpb.serde.rs"));
}
/// Key-value pairs and watch events.
#[allow(missing_docs, clippy::all)]
pub mod mvccpb {
    include!("generated/mvccpb.rs");
    #[cfg(feature = "json")]
    include!(concat!(env!("OUT_DIR"), "/mvccpb.serde.rs"));
}
/// Users, roles, permissions.
#[allow(missing_docs, clippy::all)]
pub mod authpb {
    include!("generated/authpb.rs");
    #[cfg(feature = "json")]
    include!(concat!(env!("OUT_DIR"), "/authpb.serde.rs"));
}
/// The lock service.
#[allow(missing_docs, clippy::all)]
pub mod v3lockpb {
    include!("generated/v3lockpb.rs");
    #[cfg(feature = "json")]
    include!(concat!(env!("OUT_DIR"), "/v3lockpb.serde.rs"));
}
/// The election service.
#[allow(missing_docs, clippy::all)]
pub mod v3electionpb {
    include!("generated/v3electionpb.rs");
    #[cfg(feature = "json")]
    include!(concat!(env!("OUT_DIR"), "/v3electionpb.serde.rs"));
}
mod baton {
    #[allow(missing_docs, clippy::all)]
    pub mod v1 {
        include!("generated/baton.v1.rs");
        #[cfg(feature = "json")]
        include!(concat!(env!("OUT_DIR"), "/baton.v1.serde.rs"));
    }
    pub mod log {
        #[allow(missing_docs, clippy::all)]
        pub mod v1 {
            include!("generated/baton.log.v1.rs");
        }
    }
    pub mod peer {
        #[allow(missing_docs, clippy::all)]
        pub mod v1 {
            include!("generated/baton.peer.v1.rs");
        }
    }
}
pub use baton::log::v1 as log;
pub use baton::peer::v1 as peer;
/// Baton's own API, for features that etcd does not have.
pub use baton::v1;

/// Descriptors of all client-facing services, as an encoded `google.protobuf.FileDescriptorSet`.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

/// Descriptors of the Raft log entries, in the same encoding as [`DESCRIPTORS`].
pub const LOG_DESCRIPTORS: &[u8] = include_bytes!("generated/log_descriptors.bin");

/// Routes of the HTTP gateway, as pairs of HTTP path and gRPC method path.
pub const HTTP_PATHS: &[(&str, &str)] = include!("generated/http.rs");

/// The gRPC method paths of all client-facing RPCs, sorted.
pub const RPCS: &[&str] = include!("generated/rpcs.rs");

/// Response metadata of etcd's `LeaseGrant` and `LeaseKeepAlive`, with the decimal
/// `cluster_incarnation` of a session. No stream outlasts an incarnation.
pub const INCARNATION_HEADER: &str = "baton-incarnation";

/// Message of the error for a large request or response that has no room at the moment. The request
/// had no effect.
pub const MEMORY_BUSY: &str = "baton: large requests and responses fill this member's memory: \
    retry later, send fewer or smaller ones, or raise --memory-limit-bytes";

/// Message of the error for an acquisition that a recovery delays. The request had no effect.
pub const AWAITING_OLD_HOLDER: &str = "baton: the cluster was recovered, and grants this hold only \
    after its old holder has given up: retry, and see `batonctl status`";
