//! Claiming jobs: delivery order, the claim transaction, and promotion of delayed jobs.

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response;
use baton_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest, TxnResponse};
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use super::finish::{Disposition, HeldJob};
use super::job::JobMetadata;
use super::keys::{Dir, Keys};
use super::stored_policy::Policy;
use crate::txn::response::pairs;
use crate::txn::{delete, get, if_created, nested, op, put, when};

/// An available job, with an entry in one of [`Candidate::DIRS`], as last seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The job's id.
    pub id: String,
    /// The entry's key.
    pub key: Bytes,
    /// The entry's create revision.
    pub create_revision: i64,
    /// Whether the entry is in [`Dir::Job`].
    pub is_plain: bool,
}

/// The worker that makes a claim.
#[derive(Clone, Copy, Debug)]
pub struct Claimant<'a> {
    /// The lease that the claim is attached to.
    pub lease: i64,
    /// The worker's label.
    pub label: &'a Bytes,
}

impl Candidate {
    /// The directories whose jobs can be claimed.
    pub const DIRS: [Dir; 2] = [Dir::Job, Dir::Item];

    /// Returns the transaction that claims the job, provided that it is still available.
    pub fn claim(&self, keys: &Keys, worker: Claimant<'_>) -> TxnRequest {
        assert_ne!(worker.lease, 0, "a claim without a lease never expires");
        let claim = keys.key(Dir::Claim, &self.id);
        let attempt = op(Request::RequestPut(PutRequest {
            key: keys.key(Dir::Attempt, &self.id),
            value: worker.label.clone(),
            prev_kv: true,
            ..PutRequest::default()
        }));
        let acquire = put(&claim, worker.label.clone(), worker.lease);
        let mut ops = vec![acquire, attempt, get(&self.key)];
        if !self.is_plain {
            ops.push(get(&keys.key(Dir::Body, &self.id)));
        }
        let entry_unchanged = if_created(&self.key, self.create_revision);
        when(vec![entry_unchanged, if_created(&claim, 0)], ops)
    }

    /// Parses the response to a [`claim`](Self::claim) that committed at `revision`. Returns `None` if it lost the race.
    pub fn claimed(&self, response: &TxnResponse, revision: i64) -> Option<Claimed> {
        if !response.succeeded {
            return None;
        }
        let Response::ResponsePut(recorded) = response.responses.get(1)?.response.as_ref()? else {
            return None;
        };
        let attempt = recorded.prev_kv.as_ref();
        let (entry, body) = (pairs(response, 2).first()?, pairs(response, 3).first());
        let mut claimed = self.claimed_from_keys(revision, entry, body, attempt);
        claimed.job.has_attempt_key = true;
        claimed.last_worker = attempt.map(|key| key.value.clone()).unwrap_or_default();
        Some(claimed)
    }

    /// Reconstructs the result of a claim that succeeded at `revision` from the job's keys, for when the response was lost.
    pub fn claimed_from_keys(
        &self,
        revision: i64,
        entry: &KeyValue,
        body: Option<&KeyValue>,
        attempt: Option<&KeyValue>,
    ) -> Claimed {
        let (payload, metadata) = match self.is_plain {
            true => (Some(entry), JobMetadata::default()),
            false => (body, JobMetadata::decode(&entry.value)),
        };
        let payload = payload.map(|key| key.value.clone()).unwrap_or_default();
        let plain_payload = self.is_plain.then(|| payload.clone());
        Claimed {
            job: HeldJob::new(self.id.clone(), revision, plain_payload, metadata, attempt),
            payload,
            last_worker: Bytes::new(),
        }
    }

    /// The sort key of delivery: priority, then create revision, then id.
    pub fn order(&self) -> (&str, i64, &str) {
        let priority = self.id.split('/').next().unwrap_or_default();
        (priority, self.create_revision, &self.id)
    }
}

/// The result of a successful claim.
#[derive(Debug)]
pub struct Claimed {
    /// The job's state.
    pub job: HeldJob,
    /// The job's payload.
    pub payload: Bytes,
    /// Label of the last worker that abandoned the job; empty if unknown.
    last_worker: Bytes,
}

impl Claimed {
    /// Returns what to do with the job instead of delivering it, if anything. See [`HeldJob::overdue`].
    pub fn overdue(&self, policy: &Policy, now: u64, random: u64) -> Option<Disposition> {
        self.job
            .overdue(policy, || self.last_worker.clone(), now, random)
    }
}

/// Returns the operation that makes a due job available. It is idempotent, because several workers may race to run it.
pub fn promote(keys: &Keys, id: &str, entry: &KeyValue) -> RequestOp {
    let item = put(&keys.key(Dir::Item, id), entry.value.clone(), 0);
    let unchanged = if_created(&entry.key, entry.create_revision);
    nested(when(vec![unchanged], vec![delete(&entry.key), item]))
}
