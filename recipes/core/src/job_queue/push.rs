//! Pushing jobs: the push transaction.

use baton_proto::etcdserverpb::{RequestOp, TxnRequest, TxnResponse};
use bytes::Bytes;

use super::job::{JobMetadata, NewJob};
use super::keys::{Dir, Keys};
use crate::txn::{get, if_created, nested, over, put, response, when};

impl NewJob {
    /// Returns the operation that pushes the job unless its deduplication key is in use. `is_blocked` says that the same
    /// transaction pushes an earlier job of its group.
    pub fn push(&self, keys: &Keys, id: &str, is_blocked: bool) -> RequestOp {
        assert_eq!(self.validate(), Ok(()), "pushing an invalid job");
        let metadata = &self.metadata;
        if self.due.is_none() && *metadata == JobMetadata::default() {
            return put(&keys.key(Dir::Job, id), self.payload.clone(), 0);
        }
        let mut txn = when(Vec::new(), self.create(keys, id, is_blocked));
        if let Some(key) = reserve_dedup_key(&mut txn, keys, id, metadata) {
            txn.failure.push(get(&key));
        }
        nested(txn)
    }

    /// Returns the operations that create the payload and the entry of a job that is not plain.
    pub(super) fn create(&self, keys: &Keys, id: &str, is_blocked: bool) -> Vec<RequestOp> {
        let metadata = &self.metadata;
        let entry = match (self.due, &metadata.group) {
            (Some(due), _) => put(&keys.later(due, id), metadata.encode(), 0),
            (None, Some(group)) if is_blocked => put(&keys.member(group, id), metadata.encode(), 0),
            (None, None) if metadata.relations.after.is_some() => {
                put(&keys.waiting(id), metadata.encode(), 0)
            }
            (None, _) => enqueue(keys, id, metadata),
        };
        vec![
            put(&keys.key(Dir::Body, id), self.payload.clone(), 0),
            entry,
        ]
    }
}

/// Returns the id of the existing job if the push at `index` of a transaction was deduplicated.
pub fn duplicate_of(pushed: &TxnResponse, index: usize) -> Option<&Bytes> {
    let rejected = response::nested(pushed, index).filter(|push| !push.succeeded)?;
    Some(&response::pairs(rejected, 0).first()?.value)
}

/// Makes `txn` conditional on acquiring the job's deduplication key, if it has one, and returns that key.
pub(super) fn reserve_dedup_key(
    txn: &mut TxnRequest,
    keys: &Keys,
    id: &str,
    metadata: &JobMetadata,
) -> Option<Bytes> {
    let key = keys.key(Dir::Dedup, metadata.key.as_ref()?);
    txn.compare.push(if_created(&key, 0));
    txn.success.push(put(&key, id.to_owned().into(), 0));
    Some(key)
}

/// Returns the operation that makes a job available, or blocked if its group is not empty.
pub(super) fn enqueue(keys: &Keys, id: &str, metadata: &JobMetadata) -> RequestOp {
    let value = metadata.encode();
    let entry = put(&keys.key(Dir::Item, id), value.clone(), 0);
    let Some(group) = &metadata.group else {
        return entry;
    };
    let member = put(&keys.member(group, id), value, 0);
    let members = keys.members(group, 0);
    nested(TxnRequest {
        compare: vec![over(if_created(&members.key, 0), members.range_end)],
        success: vec![member.clone(), entry],
        failure: vec![member],
    })
}
