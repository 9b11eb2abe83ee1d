//! Incremental evaluation of read-only transactions.

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response;
use baton_proto::etcdserverpb::{ResponseOp, TxnRequest, TxnResponse};

use crate::{ApplyError, Archive, RangeScan, State, txn};

/// A transaction that [is no write](State::is_write_txn) under way. Its conditions are decided, and its ranges read at the
/// revision it began with, whatever is applied between its steps.
#[derive(Debug)]
pub struct TxnScan {
    succeeded: bool,
    revision: i64,
    /// One for each operation of the branch taken; `None` where it asks nothing.
    ranges: Vec<Option<RangeScan>>,
}

impl TxnScan {
    pub(crate) fn new(
        state: &State,
        request: &TxnRequest,
        archive: &dyn Archive,
    ) -> Result<Self, ApplyError> {
        let (succeeded, ops) = txn::decide(state, request, archive)?;
        let ranges = ops.iter().map(|op| match &op.request {
            Some(Request::RequestRange(range)) => {
                Some(txn::begin_range(state, state.revision, range))
            }
            _ => None,
        });
        Ok(TxnScan {
            succeeded,
            revision: state.revision,
            ranges: ranges.collect(),
        })
    }

    /// The lowest revision it reads at: what compaction must leave in place until it is finished.
    pub fn oldest(&self) -> i64 {
        let revisions = self.ranges.iter().flatten().map(RangeScan::revision);
        revisions.min().unwrap_or(self.revision)
    }

    /// Visits more keys, up to `max_keys` of each range. True once there is nothing left to visit.
    pub fn step(&mut self, state: &State, max_keys: usize) -> bool {
        // Each of them, also if one before it isn't finished: after the next write it may have more to visit.
        let ranges = self.ranges.iter_mut().flatten();
        let unfinished = ranges.map(|range| !range.step(state, max_keys));
        unfinished.filter(|more| *more).count() == 0
    }

    /// Fetches more values that were not in memory, up to `max` of each range, once all keys are visited. True once there
    /// is nothing left to fetch.
    pub fn fetch(&mut self, archive: &dyn Archive, max: usize) -> bool {
        let mut ranges = self.ranges.iter_mut().flatten();
        ranges.all(|range| range.fetch(archive, max))
    }

    /// [Fetches](Self::fetch) what is left, and answers. The header is left to the caller.
    pub fn finish(self, archive: &dyn Archive) -> TxnResponse {
        let responses = self.ranges.into_iter().map(|range| ResponseOp {
            response: range.map(|range| {
                let mut found = range.finish(archive);
                found.header = Some(txn::at_revision(self.revision));
                Response::ResponseRange(found)
            }),
        });
        TxnResponse {
            header: None,
            succeeded: self.succeeded,
            responses: responses.collect(),
        }
    }
}
