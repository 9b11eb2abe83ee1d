//! Write guards: only the holder of a lock may change keys under a guarded prefix.
//!
//! A request proves that it holds the lock either with a fencing token or with a transaction condition on the create revision of the
//! holder's key. The proof is checked *when the entry is applied*, so a holder that was paused and lost the lock cannot write,
//! whichever client it uses.
//!
//! Lease expiry and revocation always delete the attached keys, because attaching them required the lock. A member's internal writes
//! are exempt as well.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{Compare, TxnRequest};
use baton_proto::log::{AddGuard, Caller};
use bytes::Bytes;

use crate::mutants::{Mutant, planted};
use crate::revision::Changes;
use crate::txn::{Branches, taken};
use crate::{Access, ApplyError, Holder, KeyRange, Response, RowChange, State, rows};

/// All guards.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Guards {
    /// Lock names by guarded prefix.
    locks: BTreeMap<Bytes, Bytes>,
    /// Bytes of their rows.
    bytes: u64,
}

/// Why a guard refused a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotHeld {
    /// The guarded prefix.
    pub prefix: Bytes,
    /// The lock that has to be held.
    pub lock: Bytes,
    /// The current holder, if the caller is permitted to see it.
    pub holder: Option<Holder>,
    /// Whether the lock is free.
    pub is_free: bool,
    /// The fencing tokens that came with the request.
    pub given: Vec<i64>,
}

impl Guards {
    pub fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    pub fn all(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.locks.iter()
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Sets the lock of a prefix, or removes the guard. Returns the row.
    pub fn set(&mut self, prefix: &Bytes, lock: Option<Bytes>) -> RowChange {
        let before = match &lock {
            Some(lock) => self.locks.insert(prefix.clone(), lock.clone()),
            None => self.locks.remove(prefix),
        };
        if before.is_some() {
            self.bytes -= rows::guard(prefix, before).bytes();
        }
        let row = rows::guard(prefix, lock);
        if row.value.is_some() {
            self.bytes += row.bytes();
        }
        row
    }

    /// Returns the guards whose prefixes overlap `range`.
    fn over<'a>(&'a self, range: &KeyRange) -> Vec<(&'a Bytes, &'a Bytes)> {
        let start = range.start();
        let mut found = Vec::new();
        // Find the prefixes of `start`, longest first. Each candidate is the last guard at or below the remaining part.
        let mut left = Some(start.len());
        while let Some(len) = left {
            let below = (Bound::Unbounded, Bound::Included(&start[..len]));
            let Some(last) = self.locks.range::<[u8], _>(below).next_back() else {
                break;
            };
            let shared = last.0.iter().zip(start).take_while(|(a, b)| a == b);
            let shared = shared.count();
            if shared == last.0.len() {
                found.push(last);
                left = shared.checked_sub(1);
            } else {
                left = Some(shared);
            }
        }
        if !range.is_single() {
            let inside = self.locks.range::<[u8], _>(range.bounds());
            found.extend(inside.filter(|(prefix, _)| *prefix != start));
        }
        found
    }

    /// Whether guarding `prefix` would make `lock` impossible to acquire: its wait queue would be under that guard, directly
    /// or through a chain of other guards.
    fn would_lock_out<'a>(&'a self, prefix: &Bytes, lock: &'a Bytes) -> bool {
        let mut looked_at: Vec<&'a Bytes> = Vec::new();
        let mut left = vec![lock];
        while let Some(lock) = left.pop() {
            if looked_at.contains(&lock) {
                continue;
            }
            looked_at.push(lock);
            let line = [lock, &b"/"[..]].concat();
            if line.starts_with(prefix) || prefix.starts_with(&line) {
                return true;
            }
            let line = KeyRange::new(line.into(), Bytes::new());
            left.extend(self.over(&line).into_iter().map(|(_, lock)| lock));
        }
        false
    }
}

impl State {
    /// Returns each guarded prefix with the lock that a writer must hold.
    pub fn guards(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.guards.all()
    }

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
        if !self.guards.locks.contains_key(prefix) {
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
                Some(Request::RequestDeleteRange(_)) if planted(Mutant::GuardIgnored) => {}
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
            let holder = self.state.holder(lock);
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
        let rights = self.state.auth.rights(Some(self.caller));
        let may_know = rights.is_ok_and(|rights| rights.check(Access::Read, &line).is_ok());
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Every text of up to three letters.
    fn texts() -> Vec<Bytes> {
        let mut texts = vec![Vec::new()];
        for from in 0.. {
            if texts[from].len() == 3 {
                break;
            }
            let longer = |letter: u8| [&texts[from][..], &[letter]].concat();
            let longer = b"abc".map(longer);
            texts.extend(longer);
        }
        texts.into_iter().map(Bytes::from).collect()
    }

    #[test]
    fn the_guards_over_a_range_are_those_that_share_a_key_with_it() {
        let texts = texts();
        for step in 1..7 {
            let mut guards = Guards::default();
            for prefix in texts.iter().skip(1).step_by(step) {
                guards.set(prefix, Some(prefix.clone()));
            }
            for (start, end) in texts
                .iter()
                .flat_map(|start| texts.iter().map(move |end| (start, end)))
            {
                let range = KeyRange::new(start.clone(), end.clone());
                if range.is_empty() {
                    continue;
                }
                let mut found: Vec<_> = guards.over(&range).into_iter().map(|(p, _)| p).collect();
                found.sort();
                let shares = |prefix: &&Bytes| start.starts_with(prefix) || range.contains(prefix);
                let expected: Vec<_> = guards.locks.keys().filter(shares).collect();
                assert_eq!(found, expected, "{range:?}");
            }
        }
    }
}
