//! A layer of `batond`: Raft, the peer network, proposals, membership and maintenance.
//! It promises no stable API.

pub mod core;
pub mod maintenance;
pub mod peer;
pub mod raft;

use batond_base::{auth, base, config, telemetry, tls};
use batond_storage::{apply, storage, watch};
