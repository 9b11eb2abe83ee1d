//! Member-local authentication state: tokens, password hashing, rate limits and the auth revision. Users and roles are
//! replicated and live in the state machine.

mod jwt;
mod passwords;
mod rate_limits;
mod session_token;
mod simple_tokens;
mod verified_passwords;

use std::collections::BTreeMap;
use std::sync::Arc;

use baton_proto::log::Caller;
use baton_state_machine::{Effect, State};
use parking_lot::Mutex;
use tokio::sync::watch;

#[cfg(fuzzing)]
pub use jwt::fuzz;
pub use jwt::{Jwt, JwtOptions};
pub use passwords::{PasswordError, Passwords};
pub use rate_limits::{RateLimited, RateLimits};
pub use session_token::PresentedToken;
pub use simple_tokens::{SimpleTokens, UnindexedToken, UnknownToken};

use crate::state_lock::StateLock;

/// Token and password settings.
#[derive(Clone, Debug)]
pub struct AuthOptions {
    /// The JWT signer, or `None` for simple tokens.
    pub jwt: Option<Arc<Jwt>>,
    /// How long a simple token stays valid after its last use.
    pub token_ttl: std::time::Duration,
    /// The bcrypt cost.
    pub password_cost: u32,
}

/// The identity in a connection's verified client certificate. With `--client-cert-auth`, every request on the connection
/// carries it as an extension.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The common name of its subject; empty if it has none.
    pub common_name: String,
}

/// The kind of token that identifies users after login.
#[derive(Debug)]
pub enum Tokens {
    /// Random tokens that every member tracks.
    Simple(SimpleTokens),
    /// Self-contained signed tokens.
    Jwt(Arc<Jwt>),
}

/// Auth revisions at which earlier credentials were revoked.
#[derive(Debug, Default)]
struct Revocations {
    of_all: u64,
    of_users: BTreeMap<String, u64>,
}

/// A member's local authentication state.
#[derive(Debug)]
pub struct Auth {
    revision: watch::Sender<u64>,
    revocations: Mutex<Revocations>,
    /// Issues and verifies tokens.
    pub tokens: Tokens,
    /// Hashes and verifies passwords.
    pub passwords: Passwords,
    /// Enforces the users' request rates.
    pub rate_limits: RateLimits,
}

impl Auth {
    /// Creates the local state, starting at the auth revision of `state`.
    pub fn new(options: &AuthOptions, state: &State) -> Self {
        let tokens = match &options.jwt {
            Some(jwt) => Tokens::Jwt(jwt.clone()),
            None => Tokens::Simple(SimpleTokens::new(options.token_ttl)),
        };
        let rate_limits = RateLimits::default();
        rate_limits.set(state.quotas().by_user());
        Self {
            rate_limits,
            revision: watch::Sender::new(revision(state)),
            revocations: Mutex::default(),
            tokens,
            passwords: Passwords::new(options.password_cost),
        }
    }

    /// Whether authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        *self.revision.borrow() != 0
    }

    /// Subscribes to the auth revision, which is 0 while authentication is disabled.
    pub fn revision(&self) -> watch::Receiver<u64> {
        self.revision.subscribe()
    }

    /// Whether the caller's credentials are still valid. Its password may have changed since it authenticated.
    pub fn has_valid_credentials(&self, caller: &Caller) -> bool {
        let found_at = caller.auth_revision;
        if found_at == 0 || found_at == *self.revision.borrow() {
            return true;
        }
        let revocations = self.revocations.lock();
        let of_user = revocations.of_users.get(&caller.user).copied();
        of_user.unwrap_or(0).max(revocations.of_all) <= found_at
    }

    /// Applies the effects of committed entries.
    pub fn effects(&self, effects: &[Effect], state: &StateLock) {
        let is_changed = effects.contains(&Effect::AuthChanged);
        let now = if is_changed {
            let state = state.read_in_apply_loop();
            self.rate_limits.set(state.quotas().by_user());
            revision(&state)
        } else {
            0
        };
        for effect in effects {
            match effect {
                Effect::TokenAssigned { user, token_hash } => {
                    if let Tokens::Simple(tokens) = &self.tokens {
                        tokens.assign(user, token_hash);
                    }
                }
                Effect::TokenRevoked { token_hash } => {
                    if let Tokens::Simple(tokens) = &self.tokens {
                        tokens.revoke(token_hash);
                    }
                }
                Effect::TokensEnded { user } => {
                    self.revocations.lock().of_users.insert(user.clone(), now);
                    if let Tokens::Simple(tokens) = &self.tokens {
                        tokens.revoke_user(user);
                    }
                }
                Effect::AllTokensEnded => {
                    *self.revocations.lock() = Revocations {
                        of_all: now,
                        of_users: BTreeMap::new(),
                    };
                    if let Tokens::Simple(tokens) = &self.tokens {
                        tokens.revoke_all();
                    }
                }
                _ => {}
            }
        }
        // Publish the revision last, so that a caller authenticated at this revision cannot hold a revoked token.
        if is_changed {
            self.revision.send_replace(now);
        }
    }
}

fn revision(state: &State) -> u64 {
    let auth = state.auth();
    if auth.is_enabled() {
        auth.revision()
    } else {
        0
    }
}
