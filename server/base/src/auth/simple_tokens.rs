//! Simple tokens: random bearer tokens issued at login and tracked by every member.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::log::RevokeToken;
use parking_lot::Mutex;
use rand::RngExt;
use ring::digest::{SHA256, digest};
use tokio::time::Instant;

/// Number of random letters in a token, enough to make guessing infeasible.
const LETTERS: usize = 16;
/// Minimum interval between sweeps for expired tokens. A sweep only frees memory, and every call waits for it.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

type Hash = [u8; 32];

/// The valid tokens. Every member learns each token's hash from the Raft log and keeps it only in memory, so only tokens that
/// are bound to a session survive a restart.
#[derive(Debug)]
pub struct SimpleTokens {
    /// How long a token stays valid after its last use.
    ttl: Duration,
    known: Mutex<Known>,
}

#[derive(Debug)]
struct Known {
    users: BTreeMap<Hash, Token>,
    swept: Instant,
}

#[derive(Debug)]
struct Token {
    user: String,
    ends: Instant,
}

/// A new token without its log index, which tells other members how recent the token is.
pub struct UnindexedToken(String);

impl UnindexedToken {
    /// Generates an unguessable token.
    #[allow(clippy::disallowed_methods)] // Must be unpredictable even if the seed is known.
    pub fn draw() -> Self {
        let mut random = rand::rng();
        let letter = || {
            let letter = random.random_range(0..52_u8);
            char::from(if letter < 26 {
                b'a' + letter
            } else {
                b'A' + letter - 26
            })
        };
        Self(std::iter::repeat_with(letter).take(LETTERS).collect())
    }

    /// Returns the hash that is written to the Raft log.
    pub fn hash(&self) -> Vec<u8> {
        hash(&self.0).to_vec()
    }

    /// Returns the complete token. `index` is at or after the entry that assigned it.
    pub fn assigned_by(self, index: u64) -> String {
        format!("{}.{index}", self.0)
    }
}

/// Splits a simple token into its letters, which identify it, and its log index, which is a hint.
pub(super) fn parse(token: &str) -> Option<(&str, u64)> {
    let (letters, index) = token.split_once('.')?;
    Some((letters, index.parse().ok()?))
}

fn hash(letters: &str) -> Hash {
    let mut hash = Hash::default();
    hash.copy_from_slice(digest(&SHA256, letters.as_bytes()).as_ref());
    hash
}

impl SimpleTokens {
    /// Creates an empty token table.
    pub fn new(ttl: Duration) -> Self {
        Self {
            ttl,
            known: Mutex::new(Known {
                users: BTreeMap::new(),
                swept: Instant::now(),
            }),
        }
    }

    /// Returns how long a token stays valid after its last use.
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Registers a token by its hash.
    pub fn assign(&self, user: &str, token_hash: &[u8]) {
        if let Ok(hash) = Hash::try_from(token_hash) {
            let token = Token {
                user: user.to_owned(),
                ends: Instant::now() + self.ttl,
            };
            self.known.lock().users.insert(hash, token);
        }
    }

    /// Returns the command that revokes a token on every member, or `None` if the token is malformed.
    pub fn revocation(token: &str) -> Option<RevokeToken> {
        let (letters, _) = token.split_once('.')?;
        Some(RevokeToken {
            token_hash: hash(letters).to_vec().into(),
            binding_hash: hash(token).to_vec().into(),
        })
    }

    /// Invalidates a token by its hash.
    pub fn revoke(&self, token_hash: &[u8]) {
        self.known.lock().users.remove(token_hash);
    }

    /// Invalidates a user's tokens.
    pub fn revoke_user(&self, user: &str) {
        let mut known = self.known.lock();
        known.users.retain(|_, token| token.user != user);
    }

    /// Invalidates all tokens.
    pub fn revoke_all(&self) {
        self.known.lock().users.clear();
    }

    /// Returns the token's user and extends the token's lifetime.
    pub fn user(&self, token: &str) -> Result<String, UnknownToken> {
        let never = UnknownToken {
            may_come_with: None,
        };
        let (letters, index) = parse(token).ok_or(never)?;
        let user = self.known.lock().use_token(&hash(letters), self.ttl);
        user.ok_or(UnknownToken {
            may_come_with: Some(index),
        })
    }
}

/// A token that this member does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownToken {
    /// The log index to wait for: another member may have just issued the token, at or before this index.
    pub may_come_with: Option<u64>,
}

impl Known {
    fn use_token(&mut self, hash: &Hash, ttl: Duration) -> Option<String> {
        let now = Instant::now();
        if now > self.swept + SWEEP_INTERVAL {
            self.swept = now;
            self.users.retain(|_, token| token.ends > now);
        }
        let token = self.users.get_mut(hash).filter(|token| token.ends > now)?;
        token.ends = now + ttl;
        Some(token.user.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_token_expires_when_unused_for_its_ttl() {
        let ttl = Duration::from_secs(300);
        let tokens = SimpleTokens::new(ttl);
        let draft = UnindexedToken::draw();
        tokens.assign("alice", &draft.hash());
        let token = draft.assigned_by(7);
        for _ in 0..2 {
            tokio::time::advance(ttl - Duration::from_secs(1)).await;
            assert_eq!(tokens.user(&token).as_deref(), Ok("alice"));
        }
        tokio::time::advance(ttl).await;
        assert!(tokens.user(&token).is_err());
    }
}
