//! Estimates the size of the response to a write, so that a member can refuse the write before it
//! proposes it. The estimate is local and never affects the replicated state.

use baton_proto::etcdserverpb::range_request::SortTarget;
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use baton_proto::log::command::Op;
use bytes::Bytes;

use crate::cost::sum;
use crate::entry::KeyEntry;
use crate::range_scan::PAIR_BYTES;
use crate::{KeyRange, State};

impl State {
    /// Returns the maximum number of operations of `op` that return pairs.
    pub fn reads_of(op: &Op) -> usize {
        match op {
            Op::Put(put) => usize::from(put.prev_kv),
            Op::DeleteRange(delete) => usize::from(delete.prev_kv),
            Op::Txn(txn) => reads_of_txn(txn),
            _ => 0,
        }
    }

    /// Whether `op` reads a given revision, whose values the [cost](Self::cost) omits.
    pub fn reads_history(op: &Op) -> bool {
        matches!(op, Op::Txn(txn) if txn_reads_history(txn))
    }

    /// Estimates the size of the pairs that `op` returns. Counts the larger branch of a
    /// transaction, and stops counting at `limit`.
    pub fn response_bytes(&self, op: &Op, limit: u64) -> u64 {
        match op {
            Op::Put(put) => self.replaced_bytes(put),
            Op::DeleteRange(delete) => self.deleted_bytes(delete, limit),
            Op::Txn(txn) => {
                let mut puts = Vec::new();
                collect_puts(txn, &mut puts);
                self.txn_response_bytes(txn, &puts, limit)
            }
            _ => 0,
        }
    }

    fn txn_response_bytes(&self, txn: &TxnRequest, puts: &[&PutRequest], limit: u64) -> u64 {
        let of_op = |op: &RequestOp, left| match &op.request {
            Some(Request::RequestRange(range)) => self.range_bytes(range, puts, left),
            Some(Request::RequestPut(put)) => self.replaced_bytes(put),
            Some(Request::RequestDeleteRange(delete)) => self.deleted_bytes(delete, left),
            Some(Request::RequestTxn(nested)) => self.txn_response_bytes(nested, puts, left),
            None => 0,
        };
        sum(&txn.success, limit, of_op).max(sum(&txn.failure, limit, of_op))
    }

    fn replaced_bytes(&self, put: &PutRequest) -> u64 {
        let replaced = put.prev_kv.then(|| self.index.find(&put.key));
        replaced.flatten().map_or(0, pair_bytes)
    }

    fn deleted_bytes(&self, delete: &DeleteRangeRequest, limit: u64) -> u64 {
        if !delete.prev_kv {
            return 0;
        }
        let keys = self.index.live(&range_of(&delete.key, &delete.range_end));
        sum(keys, limit, |key, _| pair_bytes(key))
    }

    /// `puts` are those of the same transaction, whose values the range may return as well.
    fn range_bytes(&self, range: &RangeRequest, puts: &[&PutRequest], limit: u64) -> u64 {
        // Sorting by value reads every value, whatever the response contains.
        let is_by_value = range.sort_target() == SortTarget::Value;
        let count = match usize::try_from(range.limit) {
            _ if range.count_only => 0,
            Ok(count @ 1..) if !is_by_value => count,
            _ => usize::MAX,
        };
        let keys = range_of(&range.key, &range.range_end);
        let of_pair = |key: &[u8], row_bytes: usize| match range.keys_only && !is_by_value {
            true => (PAIR_BYTES + key.len()) as u64,
            false => (PAIR_BYTES + row_bytes) as u64,
        };
        if range.revision > 0 {
            let pairs = self.index.all_after(&keys, None).filter_map(|key| {
                let (change, _) = key.at(range.revision)?;
                Some(of_pair(key.key(), change.row_bytes as usize))
            });
            return sum(pairs.take(count), limit, |bytes, _| bytes);
        }
        let stored = sum(self.index.live(&keys).take(count), limit, |key, _| {
            of_pair(key.key(), key.newest().row_bytes as usize)
        });
        let puts = puts.iter().filter(|put| keys.contains(&put.key));
        let written = puts.map(|put| of_pair(&put.key, put.key.len() + put.value.len()));
        stored + written.take(count).sum::<u64>()
    }
}

fn collect_puts<'a>(txn: &'a TxnRequest, puts: &mut Vec<&'a PutRequest>) {
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(Request::RequestPut(put)) => puts.push(put),
            Some(Request::RequestTxn(nested)) => collect_puts(nested, puts),
            _ => {}
        }
    }
}

fn txn_reads_history(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.any(|op| match &op.request {
        Some(Request::RequestRange(range)) => range.revision > 0,
        Some(Request::RequestTxn(nested)) => txn_reads_history(nested),
        _ => false,
    })
}

fn reads_of_txn(txn: &TxnRequest) -> usize {
    let of_op = |op: &RequestOp| match &op.request {
        Some(Request::RequestRange(_)) => 1,
        Some(Request::RequestPut(put)) => usize::from(put.prev_kv),
        Some(Request::RequestDeleteRange(delete)) => usize::from(delete.prev_kv),
        Some(Request::RequestTxn(nested)) => reads_of_txn(nested),
        None => 0,
    };
    let of_branch = |ops: &[RequestOp]| ops.iter().map(of_op).sum::<usize>();
    of_branch(&txn.success).max(of_branch(&txn.failure))
}

fn range_of(key: &Bytes, range_end: &Bytes) -> KeyRange {
    KeyRange::new(key.clone(), range_end.clone())
}

fn pair_bytes(key: &KeyEntry) -> u64 {
    PAIR_BYTES as u64 + u64::from(key.newest().row_bytes)
}
