//! The session bindings of a [`LeaseView`](super::LeaseView), indexed by lease and by token.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log::SessionBinding;
use baton_state_machine::State;
use bytes::Bytes;

#[derive(Debug, Default)]
pub(super) struct Bindings {
    by_lease: BTreeMap<i64, SessionBinding>,
    by_token: BTreeSet<(Bytes, i64)>,
}

impl Bindings {
    pub(super) fn of(state: &State) -> Self {
        let mut bindings = Self::default();
        state.lease_ids().for_each(|id| bindings.copy(state, id));
        bindings
    }

    /// Copies the binding of one lease from `state`, or removes it if it has ended.
    pub(super) fn copy(&mut self, state: &State, lease: i64) {
        if let Some(old) = self.by_lease.remove(&lease) {
            self.by_token.remove(&(old.token_hash, lease));
        }
        if let Some(binding) = state.session_binding(lease) {
            self.by_token.insert((binding.token_hash.clone(), lease));
            self.by_lease.insert(lease, binding.clone());
        }
    }

    pub(super) fn get(&self, lease: i64) -> Option<&SessionBinding> {
        self.by_lease.get(&lease)
    }

    /// Returns one of the leases to which a token is bound.
    pub(super) fn lease_of(&self, token_hash: &Bytes) -> Option<i64> {
        let leases = (token_hash.clone(), i64::MIN)..=(token_hash.clone(), i64::MAX);
        Some(self.by_token.range(leases).next()?.1)
    }
}
