//! A layer of `batond`: Raft, the peer network, proposals, membership and maintenance.
//! It promises no stable API.

pub mod core;
pub mod maintenance;
pub mod node;
pub mod peer;
pub mod raft;
