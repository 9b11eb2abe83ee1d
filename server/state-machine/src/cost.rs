//! The cost model: estimates the work of applying an entry from the rows and bytes that it touches.
//!
//! Admission, the batching of the apply loop and the choice of thread all use this estimate. One unit is about a microsecond on
//! a slow core. The estimate is local and never affects the replicated state.

use baton_proto::etcdserverpb::compare::CompareTarget;
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use baton_proto::log::command::Op;
use baton_recipes_core::hold_ids::tombstone_range;
use baton_recipes_core::session_holds::ended_key;
use baton_recipes_core::txn::when;
use bytes::Bytes;

use crate::entry::KeyEntry;
use crate::{KeyRange, State, quotas, txn};

/// Cost of an entry that does nothing.
pub const ENTRY: u64 = 8;
/// Cost of writing or deleting one row. Visiting a key in memory costs 1.
pub const ROW: u64 = 8;
/// Cost of reading one value from the [archive](crate::Archive).
pub const FETCH: u64 = 128;
/// Number of bytes whose copying costs 1.
pub const UNIT_BYTES: u64 = 64;
/// Work below this cost is light: it may run on a thread that also sends heartbeats and serves renewals.
pub const LIGHT: u64 = 4096;

/// Returns the cost of an entry that writes `rows` rows with `bytes` in all.
pub const fn of_write(rows: u64, bytes: u64) -> u64 {
    ENTRY + rows * ROW + bytes / UNIT_BYTES
}

/// Returns the cost of reading the values of `keys`. Stops counting at `limit`.
pub(crate) fn of_values<'a>(keys: impl Iterator<Item = &'a KeyEntry>, limit: u64) -> u64 {
    let of_value = |key: &KeyEntry| match key.lacks_value() {
        true => FETCH + u64::from(key.newest().row_bytes) / UNIT_BYTES,
        false => 1 + key.newest_bytes() as u64 / UNIT_BYTES,
    };
    sum(keys, limit, |key, _| of_value(key))
}

/// Adds up the costs of `items` until they reach `limit`. `cost` also receives what is left of the limit.
pub(crate) fn sum<T>(
    items: impl IntoIterator<Item = T>,
    limit: u64,
    cost: impl Fn(T, u64) -> u64,
) -> u64 {
    let mut total = 0;
    for item in items {
        if total >= limit {
            break;
        }
        total += cost(item, limit - total);
    }
    total
}

impl State {
    /// Estimates the cost of applying `op`, up to `limit`. The time that this takes is bounded by `limit`, too.
    pub fn cost(&self, op: &Op, limit: u64) -> u64 {
        let rows = |count: usize| count as u64 * ROW;
        let keys_max = limit as usize;
        let work = match op {
            Op::Put(put) => self.put_cost(put),
            Op::DeleteRange(delete) => self.delete_cost(delete, limit),
            Op::Txn(txn) => self.txn_cost(txn, limit),
            Op::QueueStep(step) => self.step_cost(step, limit),
            Op::AddToCounter(add) => ROW + self.fetch_cost(&add.key),
            Op::OpenSession(_) => rows(4),
            Op::AcquireHold(hold) => {
                let keys = hold.record.as_ref().map_or(0, |record| record.keys.len());
                let id = match hold.is_try {
                    true => self.retirement_cost(hold.lease, hold.id, limit),
                    false => self.watermark_cost(hold.lease),
                };
                rows(keys + 2) + (keys * hold.value.len()) as u64 / UNIT_BYTES + id
            }
            Op::ReleaseHold(hold) => {
                rows(hold.keys.len() + 1) + self.retirement_cost(hold.lease, hold.id, limit)
            }
            Op::LeaseRevoke(revoke) => self.revoke_cost(revoke.id),
            Op::Expire(expire) => sum(&expire.lease_ids, limit, |id, _| self.revoke_cost(*id)),
            Op::SetQuota(quota) => match &quota.subject {
                Some(subject) if subject.user.is_empty() => {
                    let keys = quotas::keys_under(&self.index, &subject.prefix);
                    ROW + keys.take(keys_max).count() as u64
                }
                _ => ROW,
            },
            Op::V2Change(change) => ROW + rows(self.v2.removed_by(change, keys_max)),
            Op::V2Expire(expire) => rows(self.v2.removed_by_expiry(expire, keys_max)),
            // Only the recovery tools write these, before the member serves.
            Op::Invalidate(_) | Op::EndLeases(_) => limit,
            _ => ROW,
        };
        limit.min(of_write(0, op.encoded_len() as u64) + work)
    }

    /// Estimates the cost of the conditions and the costlier branch of a transaction. Stops counting at `limit`.
    pub fn txn_cost(&self, txn: &TxnRequest, limit: u64) -> u64 {
        let of_op = |op: &RequestOp, left| match &op.request {
            Some(Request::RequestPut(put)) => self.put_cost(put),
            Some(Request::RequestDeleteRange(delete)) => self.delete_cost(delete, left),
            Some(Request::RequestRange(range)) => self.range_cost(range, left),
            Some(Request::RequestTxn(nested)) => self.txn_cost(nested, left),
            None => 0,
        };
        let conditions = sum(&txn.compare, limit, |it, left| self.compare_cost(it, left));
        conditions + sum(&txn.success, limit, of_op).max(sum(&txn.failure, limit, of_op))
    }

    /// Estimates the cost of ending a lease.
    pub fn revoke_cost(&self, lease: i64) -> u64 {
        let keys = self.lease(lease).map_or(0, |lease| lease.keys.len()) as u64;
        // The hold history reads the value of the next holder's key.
        let may_fetch = self.holds.count() > 0 && !self.index.has_all_values();
        ROW + keys * (ROW + u64::from(may_fetch) * FETCH)
    }

    /// Estimates the cost of retiring a hold's ID, which may delete many tombstones.
    fn retirement_cost(&self, lease: i64, id: u64, limit: u64) -> u64 {
        let tombstones = self.count_in(tombstone_range(lease));
        if tombstones > 0
            && let Some(watermark) = self.cached_pair(&ended_key(lease))
        {
            let writes = self.retirement(lease, id, &watermark.value);
            return self.txn_cost(&when(Vec::new(), writes), limit);
        }
        (tombstones + 1) * ROW + self.watermark_cost(lease)
    }

    fn watermark_cost(&self, lease: i64) -> u64 {
        match self.index.has_all_values() {
            true => 0,
            false => self.fetch_cost(&ended_key(lease)),
        }
    }

    fn compare_cost(&self, compare: &Compare, limit: u64) -> u64 {
        if !compare.range_end.is_empty() {
            let range = KeyRange::new(compare.key.clone(), compare.range_end.clone());
            let directories = self.directories_in(&range, limit).unwrap_or(0);
            if directories == limit || txn::settled_by_creation(self, compare, &range).is_some() {
                return directories;
            }
        }
        let reads_values = compare.target == CompareTarget::Value as i32;
        self.visit_cost(&compare.key, &compare.range_end, reads_values, limit)
    }

    fn put_cost(&self, put: &PutRequest) -> u64 {
        if put.ignore_value {
            // The new row repeats the value, even a cached one.
            return ROW + of_values(self.index.find(&put.key).into_iter(), u64::MAX);
        }
        match put.prev_kv {
            true => ROW + self.fetch_cost(&put.key),
            false => ROW,
        }
    }

    fn delete_cost(&self, delete: &DeleteRangeRequest, limit: u64) -> u64 {
        let (key, range_end) = (&delete.key, &delete.range_end);
        let rows = match range_end.is_empty() {
            true => 1,
            false => self.visit_cost(key, range_end, false, limit),
        };
        match delete.prev_kv {
            true => rows * ROW + self.visit_cost(key, range_end, true, limit),
            false => rows * ROW,
        }
    }

    fn range_cost(&self, request: &RangeRequest, limit: u64) -> u64 {
        let reads_values = !request.keys_only && !request.count_only;
        let wanted = usize::try_from(request.limit).unwrap_or(0);
        if wanted > 0 && !request.range_end.is_empty() {
            let range = KeyRange::new(request.key.clone(), request.range_end.clone());
            // For these ranges the scan stops at the limit, or the directory index has the oldest and newest keys.
            let directories = self.directories_in(&range, limit);
            if self.index.is_within(&range) || directories.is_some() {
                let keys = match reads_values && (wanted > 1 || !self.index.has_all_values()) {
                    true => of_values(self.index.live(&range).take(wanted), limit),
                    false => limit.min(wanted as u64),
                };
                return keys.max(directories.unwrap_or(0));
            }
        }
        self.visit_cost(&request.key, &request.range_end, reads_values, limit)
    }

    /// Counts the directories that a lookup of `range` visits, up to `limit`. Returns `None` if their index does not cover it.
    fn directories_in(&self, range: &KeyRange, limit: u64) -> Option<u64> {
        let covering = self.index.directories().covering(range)?;
        Some(covering.directories(limit as usize) as u64)
    }

    /// Returns the cost of fetching the value of `key` if it is not cached. Saves the lookup if all values are.
    fn fetch_cost(&self, key: &[u8]) -> u64 {
        match self.index.has_all_values() {
            true => 0,
            false => of_values(self.index.find(key).into_iter(), u64::MAX),
        }
    }

    fn visit_cost(&self, key: &Bytes, range_end: &Bytes, reads_values: bool, limit: u64) -> u64 {
        if range_end.is_empty() {
            return match reads_values {
                true => self.fetch_cost(key).max(1),
                false => 1,
            };
        }
        let range = KeyRange::new(key.clone(), range_end.clone());
        match reads_values {
            true => of_values(self.index.live(&range), limit),
            false => self.index.count(&range) as u64,
        }
    }
}
