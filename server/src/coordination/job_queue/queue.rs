//! The handle of a job queue: name validation, authorization and lookups in the member's state.

use std::time::Duration;

use baton_proto::log::Caller;
use baton_recipes_core::job_queue::{Candidate, Dir, Keys};
use baton_state_machine::{ApplyError, KeyRange, State};
use bytes::Bytes;

use crate::base::clock::unix_time;
use crate::coordination::Coordinator;
use crate::rpc::error::RpcError;

/// A job queue with a valid name.
#[derive(Clone, Debug)]
pub(crate) struct Queue {
    pub(super) keys: Keys,
}

impl Queue {
    pub(crate) fn new(name: String) -> Result<Self, RpcError> {
        let keys = Keys::new(&name).map_err(|_| RpcError::InvalidQueue)?;
        Ok(Self { keys })
    }

    /// Name of the wait queue of idle workers.
    pub(crate) fn line(&self) -> String {
        self.keys.line()
    }

    /// Rejects a caller without write permission, before unchecked reads of the state could reveal the queue's contents.
    pub(super) fn authorize(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<(), RpcError> {
        Ok(self.may_write(&coordinator.core().state().read(), caller)?)
    }

    pub(super) fn may_write(&self, state: &State, caller: &Caller) -> Result<(), ApplyError> {
        state.may_write(Some(caller), &self.line().into())
    }

    pub(super) fn range(&self, dir: Dir) -> KeyRange {
        let all = self.keys.all(dir);
        KeyRange::new(all.key, all.range_end)
    }

    /// Returns the job whose entry in `dir` is `key`.
    pub(super) fn candidate(&self, state: &State, dir: Dir, key: &[u8]) -> Option<Candidate> {
        let id = self.keys.id(dir, key)?;
        let claim = self.keys.path(Dir::Claim, id);
        Some(Candidate {
            id: id.to_owned(),
            key: Bytes::copy_from_slice(key),
            create_revision: state.create_revision(key)?,
            is_plain: dir == Dir::Job,
            claimed_at: state.create_revision(claim.as_bytes()).unwrap_or_default(),
        })
    }

    /// Returns the job with this id, if it is available or claimed.
    pub(super) fn candidate_by_id(&self, state: &State, id: &str) -> Option<Candidate> {
        let lookup = |dir| self.candidate(state, dir, &self.keys.key(dir, id));
        Candidate::DIRS.into_iter().find_map(lookup)
    }
}

/// Unix time in milliseconds.
pub(super) fn now() -> u64 {
    millis(unix_time())
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

pub(super) fn random(coordinator: &Coordinator) -> u64 {
    coordinator.rpc.lease_ids.draw().unsigned_abs()
}
