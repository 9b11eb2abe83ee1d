//! Stateless validation of requests.

use std::collections::BTreeSet;

use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use baton_recipes_core::name::{self, Interface, Recipe, WaitQueueNameError, is_reserved};
use batond_storage::watch::ranges::{Ranges, UpperBound};
use bytes::Bytes;

use super::error::RpcError;

/// Maximum nesting depth of transactions. The protobuf decoder allows 100 levels, each transaction uses two, and an accepted
/// request must still decode inside a log entry.
pub const NESTING_MAX: usize = 48;
/// Limit on the total operations of a transaction and its nested ones, as a multiple of `ops_max`. Each nested transaction gets
/// its parent's whole remaining budget, so the total would otherwise multiply and stall every member's apply loop.
const TOTAL_OPS_FACTOR: usize = 8;

/// Maximum lease TTL, in seconds.
const LEASE_TTL_MAX: i64 = 9_000_000_000;

/// Validates a lease grant.
///
/// # Errors
/// The TTL exceeds the maximum.
pub fn lease_grant(request: &LeaseGrantRequest) -> Result<(), RpcError> {
    match request.ttl > LEASE_TTL_MAX {
        true => Err(RpcError::LeaseTtlTooLarge),
        false => Ok(()),
    }
}

/// Validates a range request.
///
/// # Errors
/// The key is empty, or the sort order or sort target is unknown.
pub fn range(request: &RangeRequest) -> Result<(), RpcError> {
    if request.key.is_empty() {
        return Err(RpcError::KeyNotProvided);
    }
    let known = SortOrder::try_from(request.sort_order).is_ok()
        && SortTarget::try_from(request.sort_target).is_ok();
    if known {
        Ok(())
    } else {
        Err(RpcError::InvalidSortOption)
    }
}

/// Validates a streamed range request, which supports only key order.
///
/// # Errors
/// As [`range`], or the request has another sort order or a revision filter.
pub fn range_stream(request: &RangeRequest) -> Result<(), RpcError> {
    range(request)?;
    let key_order = request.sort_order == SortOrder::None as i32
        || (request.sort_order == SortOrder::Ascend as i32
            && request.sort_target == SortTarget::Key as i32);
    if !key_order {
        return Err(RpcError::RangeStreamSorted);
    }
    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    if filters != [0; 4] {
        return Err(RpcError::RangeStreamFiltered);
    }
    Ok(())
}

/// Validates a put.
///
/// # Errors
/// The key is empty, a value is set with `ignore_value`, or a lease is set with `ignore_lease`.
pub fn put(request: &PutRequest) -> Result<(), RpcError> {
    if request.key.is_empty() {
        return Err(RpcError::KeyNotProvided);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(RpcError::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(RpcError::LeaseProvided);
    }
    Ok(())
}

/// Validates a range deletion.
///
/// # Errors
/// The key is empty.
pub fn delete_range(request: &DeleteRangeRequest) -> Result<(), RpcError> {
    if request.key.is_empty() {
        return Err(RpcError::KeyNotProvided);
    }
    Ok(())
}

/// Validates a transaction recursively. `ops_max` limits each of its three lists, and a nested transaction gets that limit minus
/// the length of its parent's longest list. The total of all lists is limited to a small multiple of `ops_max`.
///
/// # Errors
/// There are too many operations or nesting levels, an operation is invalid or empty, or a branch changes a key twice.
pub fn txn(request: &TxnRequest, ops_max: usize) -> Result<(), RpcError> {
    let mut total_left = ops_max.saturating_mul(TOTAL_OPS_FACTOR);
    txn_ops(request, ops_max, NESTING_MAX, &mut total_left)?;
    changes(&request.success)?;
    changes(&request.failure)?;
    Ok(())
}

fn txn_ops(
    request: &TxnRequest,
    ops_max: usize,
    levels: usize,
    total_left: &mut usize,
) -> Result<(), RpcError> {
    let lists = [
        request.compare.len(),
        request.success.len(),
        request.failure.len(),
    ];
    let longest = lists.into_iter().max().unwrap_or(0);
    let left = ops_max.checked_sub(longest).ok_or(RpcError::TooManyOps)?;
    let all: usize = lists.into_iter().sum();
    *total_left = total_left.checked_sub(all).ok_or(RpcError::TooManyOps)?;
    if request.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(RpcError::KeyNotProvided);
    }
    for op in request.success.iter().chain(&request.failure) {
        match &op.request {
            Some(Request::RequestRange(request)) => range(request)?,
            Some(Request::RequestPut(request)) => put(request)?,
            Some(Request::RequestDeleteRange(request)) => delete_range(request)?,
            Some(Request::RequestTxn(request)) => {
                let levels = levels.checked_sub(1).ok_or(RpcError::TooManyOps)?;
                txn_ops(request, left, levels, total_left)?;
            }
            None => return Err(RpcError::KeyNotFound),
        }
    }
    Ok(())
}

/// The keys that a branch writes or deletes, including those of nested transactions.
#[derive(Default)]
struct Changes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deleted: Vec<(&'a Bytes, UpperBound)>,
    index: Ranges,
}

impl<'a> Changes<'a> {
    fn delete(&mut self, start: &'a Bytes, end: UpperBound) {
        self.index.insert(start, &end, 0);
        self.deleted.push((start, end));
    }

    fn deletes(&self, key: &[u8]) -> bool {
        let mut found = false;
        self.index.containing(key, |_| found = true);
        found
    }
}

/// Collects the changes of a branch. Rejects two puts of the same key, and a put of a key in a deleted range.
///
/// A nested transaction is checked against its parent's deletions and the changes of its earlier siblings. The parent's puts are
/// checked against all of these. The two branches of a nested transaction are mutually exclusive, so both may put the same key.
fn changes(ops: &[RequestOp]) -> Result<Changes<'_>, RpcError> {
    let mut changes = Changes::default();
    for op in ops {
        if let Some(Request::RequestDeleteRange(delete)) = &op.request {
            changes.delete(&delete.key, deleted_until(delete));
        }
    }
    for op in ops {
        let Some(Request::RequestTxn(nested)) = &op.request else {
            continue;
        };
        let success = self::changes(&nested.success)?;
        let failure = self::changes(&nested.failure)?;
        for key in success.puts.iter().chain(&failure.puts) {
            if changes.puts.contains(key) || changes.deletes(key) {
                return Err(RpcError::DuplicateKey);
            }
        }
        changes.puts.extend(success.puts);
        changes.puts.extend(failure.puts);
        for (start, end) in success.deleted.into_iter().chain(failure.deleted) {
            changes.delete(start, end);
        }
    }
    for op in ops {
        let Some(Request::RequestPut(put)) = &op.request else {
            continue;
        };
        if changes.deletes(&put.key) || !changes.puts.insert(&put.key) {
            return Err(RpcError::DuplicateKey);
        }
    }
    Ok(changes)
}

/// Returns the end of a deletion for the overlap check. A `range_end` of `\0` means "to the last key" on execution, but is
/// compared literally here, so such a deletion overlaps nothing. Clients rely on these transactions being accepted.
fn deleted_until(delete: &DeleteRangeRequest) -> UpperBound {
    if delete.range_end.is_empty() {
        let mut after = Vec::with_capacity(delete.key.len() + 1);
        after.extend_from_slice(&delete.key);
        after.push(0);
        UpperBound::Before(after.into())
    } else {
        UpperBound::Before(delete.range_end.clone())
    }
}

/// Rejects the name of an election, service, group or barrier whose keys would be reserved. Such keys could be mistaken for the
/// jobs or permits of another recipe.
pub(crate) fn check_unreserved(name: &[u8]) -> Result<(), RpcError> {
    match is_reserved(name) {
        true => Err(RpcError::ReservedName(String::from_utf8_lossy(name).into())),
        false => Ok(()),
    }
}

/// Validates the name of a lock or an election.
pub fn wait_queue_name(name: &[u8], recipe: Recipe, interface: Interface) -> Result<(), RpcError> {
    name::check_wait_queue(name, recipe, interface).map_err(|error| {
        let name = String::from_utf8_lossy(name);
        let field = match recipe {
            Recipe::Lock => "lock name",
            Recipe::Election => "name",
        };
        match error {
            WaitQueueNameError::Path(error) => RpcError::invalid_path(field, &name, error),
            WaitQueueNameError::Nul => RpcError::InvalidField(format!("{field} must not contain NUL").into()),
            WaitQueueNameError::Reserved => RpcError::ReservedName(name.into()),
            WaitQueueNameError::WaiterSegment(segment) => {
                let why = format!(
                    "name {name:?} must not contain the segment {segment:?}, which is reserved for the keys of waiters: choose another name"
                );
                RpcError::InvalidSessionRequest(why.into())
            }
        }
    })
}
