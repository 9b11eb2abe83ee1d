//! Incremental evaluation of read-only transactions.

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response;
use baton_proto::etcdserverpb::{ResponseOp, TxnRequest, TxnResponse};

use crate::{ApplyError, Archive, RangeScan, State, txn};

/// A step takes up no further range once it has selected this many bytes. Each range copies its
/// cached values, and the caller can refuse a large response only between steps.
const STEP_BYTES: usize = 4 << 20;

/// An incremental [read-only](State::is_write_txn) transaction. Its conditions are already evaluated, and its ranges read at
/// the starting revision regardless of entries applied between steps.
#[derive(Debug)]
pub struct TxnScan {
    succeeded: bool,
    revision: i64,
    /// One for each operation of the chosen branch; `None` for an empty operation.
    ranges: Vec<Option<RangeScan>>,
}

impl State {
    /// Whether a transaction must go through the Raft log, which is true unless it contains only ranges. A nested
    /// transaction always counts as a write.
    pub fn is_write_txn(txn: &TxnRequest) -> bool {
        txn::is_write(txn)
    }

    /// Starts a [read-only](Self::is_write_txn) transaction. Its conditions may read values from `archive`.
    ///
    /// # Errors
    /// A range of the branch taken asks for a revision that was compacted or is not reached yet, or
    /// the data is known to be corrupt.
    pub fn begin_txn(
        &self,
        txn: &TxnRequest,
        archive: &dyn Archive,
    ) -> Result<TxnScan, ApplyError> {
        self.alarms.admit()?;
        TxnScan::new(self, txn, archive)
    }
}

impl TxnScan {
    pub(crate) fn new(
        state: &State,
        request: &TxnRequest,
        archive: &dyn Archive,
    ) -> Result<Self, ApplyError> {
        let (succeeded, ops) = txn::decide(state, request, archive)?;
        let mut bytes = 0;
        let ranges = ops.iter().map(|op| match &op.request {
            // A scan of a past revision selects nothing until its first step.
            Some(Request::RequestRange(range)) if bytes > STEP_BYTES => {
                let revision = if range.revision > 0 {
                    range.revision
                } else {
                    state.revision
                };
                Some(RangeScan::new(state, range, revision, false))
            }
            Some(Request::RequestRange(range)) => {
                let scan = txn::begin_range(state, state.revision, range);
                bytes += scan.bytes();
                Some(scan)
            }
            _ => None,
        });
        Ok(TxnScan {
            succeeded,
            revision: state.revision,
            ranges: ranges.collect(),
        })
    }

    /// Returns the lowest revision that the scan reads. Compaction must preserve it until the scan finishes.
    pub fn oldest(&self) -> i64 {
        let revisions = self.ranges.iter().flatten().map(RangeScan::revision);
        revisions.min().unwrap_or(self.revision)
    }

    /// Returns the sum of the ranges' [`RangeScan::bytes`].
    pub fn bytes(&self) -> usize {
        self.ranges.iter().flatten().map(RangeScan::bytes).sum()
    }

    /// Returns the sum of the ranges' [`RangeScan::response_bytes`].
    pub fn response_bytes(&self) -> usize {
        let ranges = self.ranges.iter().flatten();
        ranges.map(RangeScan::response_bytes).sum()
    }

    /// Visits more keys, up to `max_keys` of each range. True once there is nothing left to visit.
    pub fn step(&mut self, state: &State, max_keys: usize) -> bool {
        // Step every range, even after an unfinished one: the next write may give it more keys to visit.
        let (mut is_done, mut selected) = (true, 0);
        for range in self.ranges.iter_mut().flatten() {
            if selected > STEP_BYTES {
                return false;
            }
            let before = range.bytes();
            is_done &= range.step(state, max_keys);
            selected += range.bytes().saturating_sub(before);
        }
        is_done
    }

    /// Fetches more values that were not in memory, up to `max` of each range, once all keys are visited. True once there
    /// is nothing left to fetch.
    pub fn fetch(&mut self, archive: &dyn Archive, max: usize) -> bool {
        let mut ranges = self.ranges.iter_mut().flatten();
        ranges.all(|range| range.fetch(archive, max))
    }

    /// [Fetches](Self::fetch) the remaining values and returns the response. The caller sets the header.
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
