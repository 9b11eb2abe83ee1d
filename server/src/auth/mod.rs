//! Member-local authentication state: tokens, password hashing and the auth revision. Users and roles are replicated and live
//! in the state machine.

mod jwt;
mod passwords;
mod rpc_permissions;
mod simple_tokens;

use std::collections::BTreeMap;
use std::sync::Arc;

use baton_proto::log::Caller;
use baton_state_machine::{Effect, State};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

#[cfg(fuzzing)]
pub use jwt::fuzz;
pub use jwt::{Jwt, JwtOptions};
pub use passwords::{PasswordError, Passwords};
pub use rpc_permissions::{Requirement, requirement_of};
pub use simple_tokens::{Draft, SimpleTokens, UnknownToken};

use crate::base::chaos::{Mutant, planted};

/// How users are known.
#[derive(Clone, Debug)]
pub struct AuthOptions {
    /// What tokens are signed with. Without it they are simple.
    pub jwt: Option<Arc<Jwt>>,
    /// How long a simple token counts after it was last used.
    pub token_ttl: std::time::Duration,
    /// bcrypt's cost of a password.
    pub password_cost: u32,
}

/// Whom a connection belongs to, by the certificate that it presented and that was verified. Every request of it has this
/// among its extensions if clients are asked for certificates (`--client-cert-auth`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The common name of its subject; empty if it has none.
    pub common_name: String,
}

/// By which users are known after they gave their password once.
#[derive(Debug)]
pub enum Tokens {
    /// Every member remembers them.
    Simple(SimpleTokens),
    /// They say themselves whose they are.
    Jwt(Arc<Jwt>),
}

/// Auth revisions at which earlier credentials were revoked.
#[derive(Debug, Default)]
struct Revocations {
    of_all: u64,
    of_users: BTreeMap<String, u64>,
}

/// What a member knows of users.
#[derive(Debug)]
pub struct Auth {
    revision: watch::Sender<u64>,
    revocations: Mutex<Revocations>,
    /// By which users are known.
    pub tokens: Tokens,
    /// By which they get one.
    pub passwords: Passwords,
}

impl Auth {
    /// As far as `state` tells.
    pub fn new(options: &AuthOptions, state: &State) -> Self {
        let tokens = match &options.jwt {
            Some(jwt) => Tokens::Jwt(jwt.clone()),
            None => Tokens::Simple(SimpleTokens::new(options.token_ttl)),
        };
        Self {
            revision: watch::Sender::new(revision(state)),
            revocations: Mutex::default(),
            tokens,
            passwords: Passwords::new(options.password_cost),
        }
    }

    /// Whether clients have to say who they are.
    pub fn is_enabled(&self) -> bool {
        *self.revision.borrow() != 0
    }

    /// The revision of users and roles, 0 while clients don't have to say who they are, and every change of it.
    pub fn revision(&self) -> watch::Receiver<u64> {
        self.revision.subscribe()
    }

    /// Whether a caller is still who it was found to be. Its password may be another by now.
    pub fn is_still(&self, caller: &Caller) -> bool {
        let found_at = caller.auth_revision;
        if found_at == 0 || found_at == *self.revision.borrow() {
            return true;
        }
        let revocations = self.revocations.lock();
        let of_user = revocations.of_users.get(&caller.user).copied();
        of_user.unwrap_or(0).max(revocations.of_all) <= found_at
    }

    /// Takes in what entries changed.
    pub fn effects(&self, effects: &[Effect], state: &RwLock<State>) {
        let is_changed = effects.contains(&Effect::AuthChanged);
        let now = if is_changed {
            revision(&state.read())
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
                Effect::TokensEnded { .. } if planted(Mutant::TokenOutlivesPassword) => {}
                Effect::TokensEnded { user } => {
                    self.revocations.lock().of_users.insert(user.clone(), now);
                    if let Tokens::Simple(tokens) = &self.tokens {
                        tokens.end_of(user);
                    }
                }
                Effect::AllTokensEnded => {
                    *self.revocations.lock() = Revocations {
                        of_all: now,
                        of_users: BTreeMap::new(),
                    };
                    if let Tokens::Simple(tokens) = &self.tokens {
                        tokens.end_all();
                    }
                }
                _ => {}
            }
        }
        // Whoever is found to be somebody as of this revision has a token that still counts.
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
