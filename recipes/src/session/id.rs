//! Session IDs.

use std::fmt;

use baton_recipes_core::wait_queue::keys::LeaseHex;
use serde::{Deserialize, Serialize};

/// The ID of a session, which is the ID of its lease. Displayed in hexadecimal, as in keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SessionId(pub(super) i64);

impl SessionId {
    /// Returns the ID of the session with this lease.
    pub fn from_lease(id: i64) -> Self {
        Self(id)
    }

    /// Returns the lease ID.
    pub fn lease(self) -> i64 {
        self.0
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&LeaseHex(self.0), f)
    }
}
