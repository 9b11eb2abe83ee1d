//! The planner of the transaction with which a waiter joins its wait queues.
//!
//! Every interface creates the same keys under the same condition: that they are absent. The transactions differ in how a retry
//! recognizes an earlier attempt, which depends on who cleans up after a lost response.

use baton_proto::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest};
use bytes::Bytes;

use super::semaphore::init_limit;
use super::txn::{first_created, get_metadata, if_empty};
use super::{Position, Rule, election, keys, lock};
use crate::txn::{get, if_created, if_modified, put, range};

/// A waiter that is about to join one or more wait queues.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// One position for each key to create.
    pub positions: &'a [Position],
    /// The session's lease.
    pub lease: i64,
    /// The value of each key.
    pub value: &'a Bytes,
}

/// The conditions and writes that create a hold's keys.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// Conditions for creating the keys.
    pub conditions: Vec<Compare>,
    /// Conditions under which the hold is granted at once, or `None` if conditions cannot tell.
    pub if_free: Option<Vec<Compare>>,
    /// The writes of the keys.
    pub writes: Vec<RequestOp>,
}

impl Entry<'_> {
    /// Plans the entry of a call whose member cleans up: etcd's `Lock` and `Campaign`, `Hold`, and an idle worker.
    ///
    /// If the keys exist or `conditions` fail, the response has one read for each key. For a single exclusive position, either
    /// branch ends with the oldest key of the queue.
    pub fn for_call(self, conditions: &[Compare], also: Option<&RequestOp>) -> TxnRequest {
        let first = match self.positions {
            [only] if only.rule == Rule::Exclusive => Some(range(RangeRequest {
                keys_only: true,
                ..first_created(only.queue.clone())
            })),
            _ => None,
        };
        let writes = self.puts().chain(self.init_limits()).chain(also.cloned());
        TxnRequest {
            compare: self.if_absent().chain(conditions.iter().cloned()).collect(),
            success: writes.chain(first.clone()).collect(),
            failure: self.keys().map(get_metadata).chain(first).collect(),
        }
    }

    /// Plans the entry of a client-renewed session, which [its hold's record](crate::session_holds::Attempt) makes idempotent. A try
    /// does not join behind the holder of a lock.
    pub fn for_session(self, is_try: bool) -> Plan {
        let mut conditions: Vec<_> = self.if_absent().collect();
        let mut free = Vec::from_iter(self.positions.iter().flat_map(if_free));
        if is_try {
            conditions.append(&mut free);
        }
        let is_semaphore = self.positions.iter().any(|it| it.request().is_some());
        Plan {
            conditions,
            if_free: (!is_semaphore).then_some(free),
            writes: self.puts().chain(self.init_limits()).collect(),
        }
    }

    /// Plans the entry of a client that cleans up itself, with etcd's API only. The client cancels a delayed attempt by rewriting
    /// its [session key](keys::session), which it last saw modified at `marker`.
    ///
    /// `reads` see the queues before the entry. If a condition fails, the response has each key, and then the session key.
    pub fn for_client(
        self,
        marker: i64,
        conditions: impl IntoIterator<Item = Compare>,
        reads: impl IntoIterator<Item = RangeRequest>,
    ) -> TxnRequest {
        let session = keys::session(self.lease).into();
        let compare = [if_modified(&session, marker)].into_iter();
        let reads = reads.into_iter().map(range);
        let found = self.keys().map(get);
        TxnRequest {
            compare: compare.chain(conditions).chain(self.if_absent()).collect(),
            success: self.init_limits().chain(reads).chain(self.puts()).collect(),
            failure: found.chain([get_metadata(&session)]).collect(),
        }
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.positions.iter().map(|position| &position.key)
    }

    fn if_absent(&self) -> impl Iterator<Item = Compare> {
        self.keys().map(|key| if_created(key, 0))
    }

    fn puts(&self) -> impl Iterator<Item = RequestOp> {
        self.keys()
            .map(|key| put(key, self.value.clone(), self.lease))
    }

    fn init_limits(&self) -> impl Iterator<Item = RequestOp> {
        let positions = self.positions.iter();
        positions
            .filter_map(|it| Some((it, it.request()?.limit)))
            .map(|(position, limit)| init_limit(&position.name(), limit))
    }
}

/// Conditions under which a new waiter acquires, or a new candidate leads, without waiting. Permits must be counted instead.
pub fn if_free(position: &Position) -> Vec<Compare> {
    match position.rule {
        Rule::Exclusive => vec![if_empty(position.queue.clone())],
        Rule::Shared => lock::exclusive_ranges(position.directory())
            .map(if_empty)
            .into(),
        Rule::Candidate => {
            let (_, end) = election::same_priority(&position.key);
            let at_least_as_good = (position.queue.0.clone(), end);
            let election = position.leader().map(|leader| leader.queue);
            election
                .into_iter()
                .chain([at_least_as_good])
                .map(if_empty)
                .collect()
        }
        Rule::Permits(_) | Rule::Standby => Vec::new(),
    }
}
