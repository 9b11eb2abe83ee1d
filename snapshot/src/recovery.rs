//! The operator's choices for a recovery.

use serde::{Deserialize, Serialize};

/// How a restored or forced cluster treats what the old one has handed out. By default, it raises
/// the revision and revokes all holds, and refuses data that has counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// Amount added to every counter.
    pub bump_counters: Option<i64>,
    /// Whether no write was lost, so that the data stays unchanged.
    #[serde(default)]
    pub is_planned_move: bool,
}
