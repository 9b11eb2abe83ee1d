//! The IDs that tie stored data to its member and cluster.

use serde::{Deserialize, Serialize};

/// The member that owns a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Cluster ID.
    pub cluster_id: u64,
    /// Member ID.
    pub member_id: u64,
}
