//! Transactions: evaluates the conditions against the prior state, then applies one branch atomically.

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response;
use baton_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp,
    TxnRequest, TxnResponse,
};

use crate::archive::{NoArchive, ResponseContext};
use crate::entry::{Visible, with_value};
use crate::key_range::KeyRange;
use crate::range_scan::RangeScan;
use crate::revision::NextRevision;
use crate::{ApplyError, Archive, State};

/// The branch that each transaction in a tree takes, in preorder. All conditions are evaluated before any operation runs, so
/// a nested condition never sees a sibling's writes.
pub(crate) struct Branches(Vec<bool>);

impl Branches {
    pub fn decide(state: &State, txn: &TxnRequest, archive: &dyn Archive) -> Self {
        let mut branches = Branches(Vec::new());
        branches.decide_one(state, txn, archive);
        branches
    }

    fn decide_one(&mut self, state: &State, txn: &TxnRequest, archive: &dyn Archive) {
        let mut conditions = txn.compare.iter();
        let succeeded = conditions.all(|compare| holds(state, compare, archive));
        self.0.push(succeeded);
        for op in taken(txn, succeeded) {
            if let Some(Request::RequestTxn(nested)) = &op.request {
                self.decide_one(state, nested, archive);
            }
        }
    }

    pub fn walk(&self) -> impl Iterator<Item = bool> {
        self.0.iter().copied()
    }
}

pub(crate) fn taken(txn: &TxnRequest, succeeded: bool) -> &[RequestOp] {
    if succeeded {
        &txn.success
    } else {
        &txn.failure
    }
}

/// Whether the condition is true of every key in its range.
pub(crate) fn holds(state: &State, compare: &Compare, archive: &dyn Archive) -> bool {
    if compare.range_end.is_empty() {
        return holds_for(compare, state.index.get(&compare.key), archive);
    }
    let range = KeyRange::new(compare.key.clone(), compare.range_end.clone());
    settled_by_creation(state, compare, &range)
        .unwrap_or_else(|| holds_for_each(state, compare, &range, archive))
}

pub(crate) fn holds_for_each(
    state: &State,
    compare: &Compare,
    range: &KeyRange,
    archive: &dyn Archive,
) -> bool {
    let mut any = false;
    for entry in state.index.live(range) {
        any = true;
        if !holds_for(compare, entry.live(), archive) {
            return false;
        }
    }
    any || holds_for(compare, None, archive)
}

/// Evaluates a condition from the oldest and newest keys alone, if possible. This tests whether a lock is free without
/// visiting the deleted keys under its name.
pub(crate) fn settled_by_creation(
    state: &State,
    compare: &Compare,
    range: &KeyRange,
) -> Option<bool> {
    let covering = state.index.directories().covering(range)?;
    if covering.directories(1) == 0 {
        return Some(holds_for(compare, None, &NoArchive));
    }
    if compare.target == CompareTarget::Value as i32 {
        return None;
    }
    let directories = covering.created(0, i64::MAX);
    let ends = directories.flat_map(|mut keys| [keys.next(), keys.next_back()]);
    let holds_at_ends = ends
        .flatten()
        .all(|end| holds_for(compare, state.index.get(&end.key()), &NoArchive));
    let is_between = compare.target == CompareTarget::Create as i32
        && compare.result != CompareResult::NotEqual as i32;
    if !holds_at_ends {
        Some(false)
    } else if is_between {
        Some(true)
    } else {
        None
    }
}

fn holds_for(compare: &Compare, pair: Option<Visible<'_>>, archive: &dyn Archive) -> bool {
    let number = |stored: Option<i64>, expected: Option<i64>| {
        stored.unwrap_or(0).cmp(&expected.unwrap_or(0))
    };
    let change = pair.map(|(change, _)| change);
    // An operand that does not match the compare target is treated as unset.
    let expected = compare.target_union.as_ref();
    let ordering = match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Value) => {
            // Every value comparison on a missing key is false, even `!=`.
            let Some(pair) = pair else { return false };
            let expected = match expected {
                Some(TargetUnion::Value(expected)) => &expected[..],
                _ => &[],
            };
            with_value(pair, archive, |value| value.cmp(expected))
        }
        Ok(CompareTarget::Version) => number(
            change.map(|change| change.version),
            expected.and_then(|expected| {
                if let TargetUnion::Version(n) = expected {
                    Some(*n)
                } else {
                    None
                }
            }),
        ),
        Ok(CompareTarget::Create) => number(
            change.map(|change| change.create_revision),
            expected.and_then(|expected| {
                if let TargetUnion::CreateRevision(n) = expected {
                    Some(*n)
                } else {
                    None
                }
            }),
        ),
        Ok(CompareTarget::Mod) => number(
            change.map(|change| change.main),
            expected.and_then(|expected| {
                if let TargetUnion::ModRevision(n) = expected {
                    Some(*n)
                } else {
                    None
                }
            }),
        ),
        Ok(CompareTarget::Lease) => number(
            change.map(|change| change.lease),
            expected.and_then(|expected| {
                if let TargetUnion::Lease(n) = expected {
                    Some(*n)
                } else {
                    None
                }
            }),
        ),
        Err(_) => std::cmp::Ordering::Equal,
    };
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering.is_eq(),
        Ok(CompareResult::NotEqual) => ordering.is_ne(),
        Ok(CompareResult::Greater) => ordering.is_gt(),
        Ok(CompareResult::Less) => ordering.is_lt(),
        Err(_) => true,
    }
}

/// Whether the transaction contains anything but ranges and so must go through the Raft log. A nested transaction always
/// counts as a write.
pub(crate) fn is_write(txn: &TxnRequest) -> bool {
    let is_range = |op: &RequestOp| matches!(op.request, Some(Request::RequestRange(_)));
    !txn.success.iter().chain(&txn.failure).all(is_range)
}

/// Whether any branch at any depth contains a put.
pub(crate) fn may_grow(txn: &TxnRequest) -> bool {
    txn.success
        .iter()
        .chain(&txn.failure)
        .any(|op| match &op.request {
            Some(Request::RequestPut(_)) => true,
            Some(Request::RequestTxn(nested)) => may_grow(nested),
            _ => false,
        })
}

/// Rejects a transaction that would fail partway, before any operation runs.
pub(crate) fn check(
    state: &State,
    txn: &TxnRequest,
    branches: &Branches,
) -> Result<(), ApplyError> {
    check_one(state, txn, &mut branches.walk(), &mut Vec::new())
}

fn check_one<'a>(
    state: &State,
    txn: &'a TxnRequest,
    branches: &mut impl Iterator<Item = bool>,
    earlier: &mut Vec<&'a Request>,
) -> Result<(), ApplyError> {
    for op in taken(txn, branches.next().unwrap_or_default()) {
        match &op.request {
            Some(Request::RequestRange(range)) => check_range(state, range)?,
            Some(Request::RequestPut(put)) => {
                state.check_lease(put)?;
                if needs_existing_key(put) && !exists_after(state, earlier, &put.key) {
                    return Err(ApplyError::KeyNotFound);
                }
            }
            Some(Request::RequestTxn(nested)) => check_one(state, nested, branches, earlier)?,
            Some(Request::RequestDeleteRange(_)) | None => {}
        }
        earlier.extend(&op.request);
    }
    Ok(())
}

/// Inside a transaction, a negative revision does not mean the newest.
fn check_range(state: &State, range: &RangeRequest) -> Result<(), ApplyError> {
    if range.revision > state.revision {
        Err(ApplyError::FutureRevision)
    } else if range.revision != 0 && range.revision < state.compact_revision {
        Err(ApplyError::Compacted)
    } else {
        Ok(())
    }
}

/// Whether the put needs the key to exist.
pub(crate) fn needs_existing_key(put: &PutRequest) -> bool {
    put.ignore_value || put.ignore_lease
}

/// Whether `key` exists after the `earlier` operations. They rarely touch it, because that is a duplicate key error except
/// for a delete without an upper bound.
fn exists_after(state: &State, earlier: &[&Request], key: &[u8]) -> bool {
    let decided = earlier.iter().rev().find_map(|request| match request {
        Request::RequestPut(put) => (put.key == key).then_some(true),
        Request::RequestDeleteRange(delete) => {
            let range = KeyRange::new(delete.key.clone(), delete.range_end.clone());
            range.contains(key).then_some(false)
        }
        Request::RequestRange(_) | Request::RequestTxn(_) => None,
    });
    decided.unwrap_or_else(|| state.exists(key))
}

/// Runs the chosen branches of a checked transaction. Ranges are read only if the response is awaited.
pub(crate) fn run(
    next: &mut NextRevision<'_>,
    txn: &TxnRequest,
    branches: &Branches,
    response_context: ResponseContext<'_>,
) -> TxnResponse {
    run_one(next, txn, &mut branches.walk(), response_context)
}

fn run_one(
    next: &mut NextRevision<'_>,
    txn: &TxnRequest,
    branches: &mut impl Iterator<Item = bool>,
    response_context: ResponseContext<'_>,
) -> TxnResponse {
    let succeeded = branches.next().unwrap_or_default();
    let ops = taken(txn, succeeded);
    let mut responses = Vec::with_capacity(ops.len());
    for op in ops {
        let response = op.request.as_ref().map(|request| match request {
            Request::RequestRange(request) => {
                let range = || {
                    range_now(
                        next.state(),
                        next.visible(),
                        request,
                        response_context.archive,
                    )
                };
                let found = response_context.is_awaited.then(range);
                Response::ResponseRange(found.unwrap_or_default())
            }
            Request::RequestPut(request) => {
                let mut response = next.put(request, response_context);
                response.header = Some(at_revision(next.visible()));
                Response::ResponsePut(response)
            }
            Request::RequestDeleteRange(request) => {
                let mut response = next.delete_range(request, response_context);
                response.header = Some(at_revision(next.visible()));
                Response::ResponseDeleteRange(response)
            }
            Request::RequestTxn(nested) => {
                let mut response = run_one(next, nested, branches, response_context);
                response.header = Some(ResponseHeader::default());
                Response::ResponseTxn(response)
            }
        });
        responses.push(ResponseOp { response });
    }
    TxnResponse {
        header: None,
        succeeded,
        responses,
    }
}

/// Evaluates and checks `txn`. Returns whether its conditions hold, and the operations of the chosen branch.
pub(crate) fn decide<'a>(
    state: &State,
    txn: &'a TxnRequest,
    archive: &dyn Archive,
) -> Result<(bool, &'a [RequestOp]), ApplyError> {
    let branches = Branches::decide(state, txn, archive);
    check(state, txn, &branches)?;
    let succeeded = branches.0[0];
    Ok((succeeded, taken(txn, succeeded)))
}

/// Begins to read a range of a transaction, which sees the state up to `visible`.
pub(crate) fn begin_range(state: &State, visible: i64, request: &RangeRequest) -> RangeScan {
    let revision = if request.revision > 0 {
        request.revision
    } else {
        visible
    };
    RangeScan::new(state, request, revision, revision == visible)
}

/// Runs a transaction's range operation to completion.
fn range_now(
    state: &State,
    visible: i64,
    request: &RangeRequest,
    archive: &dyn Archive,
) -> RangeResponse {
    let mut scan = begin_range(state, visible, request);
    while !scan.step(state, usize::MAX) {}
    let mut response = scan.finish(archive);
    response.header = Some(at_revision(visible));
    response
}

pub(crate) fn at_revision(revision: i64) -> ResponseHeader {
    ResponseHeader {
        revision,
        ..Default::default()
    }
}
