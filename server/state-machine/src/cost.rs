//! Estimates how many keys a command visits, so that the apply loop can recognize heavy entries in advance.

use baton_proto::etcdserverpb::compare::CompareTarget;
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest,
};
use baton_proto::log::Command;
use baton_proto::log::command::Op;
use bytes::Bytes;

use crate::entry::KeyEntry;
use crate::{KeyRange, State, quotas, txn};

/// Cost of reading one value from the archive, in key visits.
const READ: usize = 512;

/// Returns the cost of reading these keys, capped at `limit`.
pub(crate) fn effort<'a>(keys: impl Iterator<Item = &'a KeyEntry>, limit: usize) -> usize {
    let mut left = limit;
    for key in keys {
        let takes = match key.lacks_value() {
            true => READ,
            false => 1,
        };
        left = left.saturating_sub(takes);
        if left == 0 {
            break;
        }
    }
    limit - left
}

impl State {
    /// Estimates how many keys `command` visits besides those it names, capped at `limit`. A key whose value must be read
    /// from the archive counts as many visits.
    pub fn keys_visited(&self, command: &Command, limit: usize) -> usize {
        match &command.op {
            Some(Op::Put(put)) => self.keys_read_by_put(put, limit),
            Some(Op::DeleteRange(delete)) => self.keys_deleted(delete, limit),
            Some(Op::Txn(txn)) => self.keys_visited_by_txn(txn, limit),
            Some(Op::QueueStep(step)) => self.keys_visited_by_step(step, limit),
            Some(Op::AddToCounter(add)) => self.keys_in(&add.key, &Bytes::new(), true, limit),
            Some(Op::LeaseRevoke(revoke)) => self.keys_of(revoke.id).min(limit),
            Some(Op::Expire(expire)) => {
                let keys: usize = expire.lease_ids.iter().map(|id| self.keys_of(*id)).sum();
                keys.min(limit)
            }
            Some(Op::SetQuota(quota)) => match &quota.subject {
                Some(subject) if subject.user.is_empty() => {
                    let keys = quotas::keys_under(&self.index, &subject.prefix);
                    keys.take(limit).count()
                }
                _ => 0,
            },
            Some(Op::V2Change(change)) => self.v2.removed_by(change, limit),
            Some(Op::V2Expire(expire)) => self.v2.removed_by_expiry(expire, limit),
            _ => 0,
        }
    }

    /// Both branches count, whichever is taken.
    fn keys_visited_by_txn(&self, txn: &TxnRequest, limit: usize) -> usize {
        let mut left = limit;
        for compare in &txn.compare {
            left -= self.keys_compared(compare, left);
        }
        for op in txn.success.iter().chain(&txn.failure) {
            left -= match &op.request {
                Some(Request::RequestPut(put)) => self.keys_read_by_put(put, left),
                Some(Request::RequestDeleteRange(delete)) => self.keys_deleted(delete, left),
                Some(Request::RequestRange(range)) => self.keys_read(range, left),
                Some(Request::RequestTxn(nested)) => self.keys_visited_by_txn(nested, left),
                None => 0,
            };
        }
        limit - left
    }

    fn keys_compared(&self, compare: &Compare, limit: usize) -> usize {
        let reads = compare.target == CompareTarget::Value as i32;
        if !compare.range_end.is_empty() {
            let range = KeyRange::new(compare.key.clone(), compare.range_end.clone());
            let directories = self.directories_in(&range, limit).unwrap_or(0);
            if directories == limit || txn::settled_by_creation(self, compare, &range).is_some() {
                return directories;
            }
        }
        self.keys_in(&compare.key, &compare.range_end, reads, limit)
    }

    fn keys_read_by_put(&self, put: &PutRequest, limit: usize) -> usize {
        let reads = put.prev_kv || put.ignore_value;
        self.keys_in(&put.key, &Bytes::new(), reads, limit)
    }

    fn keys_deleted(&self, delete: &DeleteRangeRequest, limit: usize) -> usize {
        self.keys_in(&delete.key, &delete.range_end, delete.prev_kv, limit)
    }

    fn keys_read(&self, request: &RangeRequest, max: usize) -> usize {
        let reads = !request.keys_only && !request.count_only;
        let limit = usize::try_from(request.limit).unwrap_or(0);
        if limit > 0 && !request.range_end.is_empty() {
            let range = KeyRange::new(request.key.clone(), request.range_end.clone());
            // For these ranges the scan stops at the limit, or the directory index has the oldest and newest keys.
            let directories = self.directories_in(&range, max);
            if self.index.is_within(&range) || directories.is_some() {
                let keys = match self.may_be_missing(reads) {
                    true => effort(self.index.live(&range).take(limit), max),
                    false => max.min(limit),
                };
                return keys.max(directories.unwrap_or(0));
            }
        }
        self.keys_in(&request.key, &request.range_end, reads, max)
    }

    /// Counts the directories that a lookup of `range` visits, capped at `limit`. Returns `None` if their index does not cover it.
    fn directories_in(&self, range: &KeyRange, limit: usize) -> Option<usize> {
        let covering = self.index.directories().covering(range)?;
        Some(covering.directories(limit))
    }

    /// Whether the operation may have to read values from the archive.
    fn may_be_missing(&self, reads: bool) -> bool {
        reads && !self.index.has_all_values()
    }

    fn keys_in(&self, key: &Bytes, range_end: &Bytes, reads: bool, limit: usize) -> usize {
        let may_be_missing = self.may_be_missing(reads);
        if range_end.is_empty() {
            let found = may_be_missing.then(|| self.index.find(key)).flatten();
            return match found.is_some_and(KeyEntry::lacks_value) {
                true => limit.min(READ),
                false => 0,
            };
        }
        let range = KeyRange::new(key.clone(), range_end.clone());
        let keys = self.index.live(&range);
        match may_be_missing {
            true => effort(keys, limit),
            false => keys.take(limit).count(),
        }
    }

    fn keys_of(&self, lease: i64) -> usize {
        let keys = self.lease(lease).map_or(0, |lease| lease.keys.len());
        // The hold history reads the value of the next holder's key.
        match self.may_be_missing(self.holds.count() > 0) {
            true => keys * READ,
            false => keys,
        }
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
    use baton_proto::etcdserverpb::{
        DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RequestOp,
    };

    use super::*;
    use crate::{Loading, ValueCacheLimits};

    fn command(op: Op) -> Command {
        Command {
            op: Some(op),
            ..Command::default()
        }
    }

    /// Ten keys, four of them of lease 7.
    fn state() -> State {
        let mut state = State::new();
        let grant = LeaseGrantRequest { id: 7, ttl: 60 };
        state.apply(1, &command(Op::LeaseGrant(grant)), None);
        for key in 0..10 {
            let put = PutRequest {
                key: vec![b'k', key].into(),
                lease: if key < 4 { 7 } else { 0 },
                ..PutRequest::default()
            };
            state.apply(1, &command(Op::Put(put)), None);
        }
        state
    }

    #[test]
    fn a_deletion_visits_the_keys_of_its_range_alone_and_in_a_transaction() {
        let state = state();
        let delete = DeleteRangeRequest {
            key: "k".into(),
            range_end: "l".into(),
            ..DeleteRangeRequest::default()
        };
        let op = RequestOp {
            request: Some(Request::RequestDeleteRange(delete.clone())),
        };
        let txn = TxnRequest {
            success: vec![op],
            ..TxnRequest::default()
        };
        for op in [Op::DeleteRange(delete), Op::Txn(txn)] {
            let command = command(op);
            assert_eq!(state.keys_visited(&command, 100), 10);
            assert_eq!(state.keys_visited(&command, 3), 3);
        }
    }

    /// Whether no key of `[key, range_end)` was changed after revision 1000.
    fn unchanged(key: &'static str, range_end: &'static str) -> Command {
        let compare = Compare {
            target: CompareTarget::Mod as i32,
            result: CompareResult::Less as i32,
            key: key.into(),
            range_end: range_end.into(),
            target_union: Some(TargetUnion::ModRevision(1000)),
        };
        command(Op::Txn(TxnRequest {
            compare: vec![compare],
            ..TxnRequest::default()
        }))
    }

    #[test]
    fn a_condition_on_a_range_visits_its_keys() {
        let state = state();
        assert_eq!(state.keys_visited(&unchanged("k", "l"), 100), 10);
        assert_eq!(state.keys_visited(&unchanged("k", "l"), 3), 3);
        assert_eq!(state.keys_visited(&unchanged("k", ""), 100), 0);
    }

    #[test]
    fn a_limited_range_visits_all_its_keys_unless_their_number_is_known() {
        let mut state = state();
        let put = PutRequest {
            key: "lock/a".into(),
            ..PutRequest::default()
        };
        state.apply(1, &command(Op::Put(put)), None);
        for (key, range_end, visited) in [("k", "l", 10), ("lock/", "lock0", 1)] {
            let range = RangeRequest {
                key: key.into(),
                range_end: range_end.into(),
                limit: 1,
                ..RangeRequest::default()
            };
            let op = RequestOp {
                request: Some(Request::RequestRange(range)),
            };
            let txn = command(Op::Txn(TxnRequest {
                success: vec![op],
                ..TxnRequest::default()
            }));
            assert_eq!(state.keys_visited(&txn, 100), visited);
        }
    }

    #[test]
    fn a_value_that_has_to_be_read_counts_many_times() {
        let nothing = ValueCacheLimits {
            long_bytes: 0,
            short: 0,
        };
        let mut state = Loading::keeping(nothing).finish().unwrap();
        let put = |key: &'static str| PutRequest {
            key: key.into(),
            value: "v".into(),
            ..PutRequest::default()
        };
        for key in ["old", "new"] {
            state.apply(1, &command(Op::Put(put(key))), None);
        }
        for (key, visited) in [("old", READ), ("new", 0)] {
            let mut put = put(key);
            let short = command(Op::Put(put.clone()));
            assert_eq!(state.keys_visited(&short, 1000), 0);
            put.prev_kv = true;
            assert_eq!(state.keys_visited(&command(Op::Put(put)), 1000), visited);
        }
    }

    #[test]
    fn the_end_of_a_lease_visits_its_keys() {
        let revoke = LeaseRevokeRequest { id: 7 };
        let revoke = command(Op::LeaseRevoke(revoke));
        assert_eq!(state().keys_visited(&revoke, 100), 4);
    }
}
