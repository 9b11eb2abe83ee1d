//! Binds each session to the user and the auth token that renew it, so that any member can authenticate a renewal without a login.
//!
//! A binding ends with its lease. It holds only the hash of the token.

use baton_proto::log::{BindSession, Caller, RevokeToken, SessionBinding};

use crate::applied::Changes;
use crate::{ApplyError, Effect, Response, State, rows};

impl State {
    /// Returns the binding of a session.
    pub fn session_binding(&self, lease: i64) -> Option<&SessionBinding> {
        self.session_bindings.get(&lease)
    }

    pub(crate) fn bind_session(
        &mut self,
        caller: Option<&Caller>,
        request: &BindSession,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit()?;
        let caller = caller.filter(|_| self.auth.is_enabled());
        let user = &caller.ok_or(ApplyError::AuthNotEnabled)?.user;
        if !self.leases.contains(request.lease) {
            return Err(ApplyError::LeaseNotFound);
        }
        let owner = self.session_binding(request.lease).filter(|it| it.is_owner);
        if owner.is_some_and(|owner| owner.user != *user) {
            return Err(ApplyError::PermissionDenied);
        }
        let binding = SessionBinding {
            user: user.clone(),
            // A copy does not keep the entry's buffer alive.
            token_hash: request.token_hash.to_vec().into(),
            is_owner: request.opens || owner.is_some(),
        };
        record(request.lease, Some(&binding), changes);
        self.session_bindings.insert(request.lease, binding);
        Ok(Response::Done)
    }

    pub(crate) fn unbind_session(&mut self, lease: i64, changes: &mut Changes) {
        if self.session_bindings.remove(&lease).is_some() {
            record(lease, None, changes);
        }
    }

    /// Removes the tokens that an entry has revoked from their sessions.
    pub(crate) fn unbind_revoked_tokens(&mut self, changes: &mut Changes) {
        let revoked = changes.effects.iter().find_map(|effect| match effect {
            Effect::TokensEnded { user } => Some(Some(user.clone())),
            Effect::AllTokensEnded => Some(None),
            _ => None,
        });
        if let Some(user) = revoked {
            let is_revoked =
                |it: &SessionBinding| user.as_ref().is_none_or(|user| *user == it.user);
            self.unbind_tokens(is_revoked, changes);
        }
    }

    pub(crate) fn revoke_token(
        &mut self,
        request: &RevokeToken,
        changes: &mut Changes,
    ) -> Response {
        let token_hash = request.token_hash.clone();
        changes.effects.push(Effect::TokenRevoked { token_hash });
        // Only a binding that 0.1.5 began has the second hash.
        let hashes = [&request.token_hash, &request.binding_hash];
        self.unbind_tokens(|it| hashes.contains(&&it.token_hash), changes);
        Response::Done
    }

    fn unbind_tokens(
        &mut self,
        is_revoked: impl Fn(&SessionBinding) -> bool,
        changes: &mut Changes,
    ) {
        for (lease, binding) in &mut self.session_bindings {
            if is_revoked(binding) {
                binding.token_hash.clear();
                record(*lease, Some(binding), changes);
            }
        }
    }
}

fn record(lease: i64, binding: Option<&SessionBinding>, changes: &mut Changes) {
    changes.rows.push(rows::session_binding(lease, binding));
    changes.effects.push(Effect::SessionBound { id: lease });
}
