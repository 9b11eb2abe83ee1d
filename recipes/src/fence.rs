//! Fencing tokens.

use std::fmt;
use std::num::NonZeroU64;

use baton_client::Compare;
use serde::{Deserialize, Serialize};

use crate::SessionId;

/// A fencing token: the revision at which the holder's key was created. Each hold of a name has a greater token than
/// all holds of that name before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Token(NonZeroU64);

impl Token {
    /// Returns the token of a key with this create revision, or `None` for 0, which denotes a missing key.
    pub fn from_revision(create_revision: i64) -> Option<Self> {
        let revision = u64::try_from(create_revision).ok()?;
        NonZeroU64::new(revision).map(Self)
    }

    /// Returns the create revision of the holder's key.
    pub fn revision(self) -> i64 {
        i64::try_from(self.0.get()).unwrap_or(i64::MAX)
    }

    /// Returns the token as an unsigned number.
    pub fn get(self) -> u64 {
        self.0.get()
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// A serializable description of a hold. A service that receives one can add [`compare`](Self::compare) to its own transactions,
/// or [`verify`](Self::verify) it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Fence {
    /// Name of the lock, election or semaphore.
    pub name: String,
    /// The holder's key.
    pub key: String,
    /// Greater than the token of every earlier hold of this name.
    pub token: Token,
    /// The holder's session.
    pub session: SessionId,
}

impl Fence {
    /// Returns a transaction condition that is true while the hold lasts.
    ///
    /// Checking the holder's key is enough, because a key that has acquired keeps holding until it is deleted.
    pub fn compare(&self) -> Compare {
        Compare::created_at(&self.key, self.token.revision())
    }
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} of session {} with token {}",
            self.name, self.session, self.token
        )
    }
}
