//! Applies changes to the [write guards](crate::guards) and checks writes against them.

use std::sync::Arc;

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{Compare, TxnRequest};
use baton_proto::log::{AddGuard, Caller};
use bytes::Bytes;

use crate::applied::Changes;
use crate::txn::{Branches, taken};
use crate::{Access, ApplyError, Holder, KeyRange, NotHeld, Response, State};

impl State {
    pub(crate) fn add_guard(
        &mut self,
        guard: &AddGuard,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit_growth()?;
        let AddGuard { prefix, lock } = guard;
        if self.guards.would_lock_out(prefix, lock) {
            return Err(ApplyError::GuardLocksOut);
        }
        changes
            .rows
            .push(self.guards.set(prefix, Some(lock.clone())));
        Ok(Response::Done)
    }

    pub(crate) fn remove_guard(
        &mut self,
        prefix: &Bytes,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        if !self.guards.contains(prefix) {
            return Err(ApplyError::GuardNotFound);
        }
        changes.rows.push(self.guards.set(prefix, None));
        Ok(Response::Done)
    }

    /// Checks that the write guards allow `caller` to change the keys of a range.
    pub(crate) fn admit_write(
        &self,
        caller: Option<&Caller>,
        key: &Bytes,
        range_end: &Bytes,
    ) -> Result<(), ApplyError> {
        match caller {
            Some(caller) if !self.guards.is_empty() => {
                Claim::new(self, caller).check(key, range_end)
            }
            _ => Ok(()),
        }
    }

    /// Checks the write guards for every write in the branches that a transaction takes.
    pub(crate) fn admit_changes(
        &self,
        caller: Option<&Caller>,
        txn: &TxnRequest,
        branches: &Branches,
    ) -> Result<(), ApplyError> {
        match caller {
            Some(caller) if !self.guards.is_empty() => {
                Claim::new(self, caller).check_txn(txn, &mut branches.walk())
            }
            _ => Ok(()),
        }
    }
}

/// A request's proof that it holds locks.
struct Claim<'a> {
    state: &'a State,
    caller: &'a Caller,
    /// Conditions of the enclosing transactions that had to be true for the operation to run.
    conditions: Vec<&'a [Compare]>,
}

impl<'a> Claim<'a> {
    fn new(state: &'a State, caller: &'a Caller) -> Self {
        Self {
            state,
            caller,
            conditions: Vec::new(),
        }
    }

    fn check_txn(
        &mut self,
        txn: &'a TxnRequest,
        branches: &mut impl Iterator<Item = bool>,
    ) -> Result<(), ApplyError> {
        let succeeded = branches.next().unwrap_or_default();
        if succeeded {
            self.conditions.push(&txn.compare);
        }
        for op in taken(txn, succeeded) {
            match &op.request {
                Some(Request::RequestPut(put)) => self.check(&put.key, &Bytes::new())?,
                Some(Request::RequestDeleteRange(delete)) => {
                    self.check(&delete.key, &delete.range_end)?;
                }
                Some(Request::RequestTxn(nested)) => self.check_txn(nested, branches)?,
                Some(Request::RequestRange(_)) | None => {}
            }
        }
        if succeeded {
            self.conditions.pop();
        }
        Ok(())
    }

    fn check(&self, key: &Bytes, range_end: &Bytes) -> Result<(), ApplyError> {
        let range = KeyRange::new(key.clone(), range_end.clone());
        if range.is_empty() {
            return Ok(());
        }
        for (prefix, lock) in self.state.guards.over(&range) {
            let holder = self.state.holder_at(lock, self.state.command_level);
            if !holder.as_ref().is_some_and(|holder| self.is_of(holder)) {
                return Err(self.refusal(prefix, lock, holder));
            }
        }
        Ok(())
    }

    fn is_of(&self, holder: &Holder) -> bool {
        let mut conditions = self.conditions.iter().copied().flatten();
        let tokens = &self.caller.fencing_tokens;
        tokens.contains(&holder.fencing_token)
            || conditions.any(|condition| identifies_hold(condition, holder))
    }

    fn refusal(&self, prefix: &Bytes, lock: &Bytes, holder: Option<Holder>) -> ApplyError {
        let line = KeyRange::directory(lock);
        let permissions = self.state.auth.permissions_of(Some(self.caller));
        let may_know =
            permissions.is_ok_and(|permissions| permissions.check(Access::Read, &line).is_ok());
        ApplyError::NotHeld(Arc::new(NotHeld {
            prefix: prefix.clone(),
            lock: lock.clone(),
            is_free: holder.is_none(),
            holder: holder.filter(|_| may_know),
            given: self.caller.fencing_tokens.clone(),
        }))
    }
}

/// Whether a true condition identifies exactly this hold. A condition that the key exists or has changed is not enough,
/// because it is also true for later holds of the same session.
fn identifies_hold(condition: &Compare, holder: &Holder) -> bool {
    condition.target == CompareTarget::Create as i32
        && condition.result == CompareResult::Equal as i32
        && condition.range_end.is_empty()
        && condition.key == holder.key
        && condition.target_union == Some(TargetUnion::CreateRevision(holder.fencing_token))
}
