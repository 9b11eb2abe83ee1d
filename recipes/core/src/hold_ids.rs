//! The retirement of hold IDs, which keeps a delayed acquisition from creating an ended hold.
//!
//! ```text
//! baton.recipes/lanes/<lease>/ended              the watermark: no ID up to it can create a hold
//! baton.recipes/lanes/<lease>/tombstones/<id>    an ID above the watermark that has ended
//! ```
//!
//! An ID is *seen* once it has a record or has ended. The watermark passes only seen IDs, so later
//! holds do not invalidate an acquisition that is still in flight. An ID that ends above an unseen
//! one gets a tombstone instead.
//!
//! A seen ID stays seen, and the transaction moves the watermark only forward. A plan from an
//! outdated state is therefore safe: at worst it writes a tombstone that a later plan deletes.

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{Compare, DeleteRangeRequest, RequestOp};
use bytes::Bytes;

use crate::session_holds::{ended_key, record_key, sortable};
use crate::txn::{if_created, nested, op, put, when};
use crate::wait_queue::keys::{self, Range};

/// Number of higher IDs that can end before an unseen ID is given up. It bounds the tombstones of a
/// client that skips IDs.
pub const WINDOW: u64 = 4096;

const TOMBSTONES: &str = "/tombstones";

fn tombstones(lease: i64) -> String {
    keys::lanes(lease) + TOMBSTONES
}

/// Returns the range of a session's tombstones.
pub fn tombstone_range(lease: i64) -> Range {
    keys::range(tombstones(lease).as_bytes())
}

/// Returns the key that retires an ID above the watermark.
pub fn tombstone_key(lease: i64, id: u64) -> Bytes {
    (tombstones(lease) + "/" + &sortable(id)).into()
}

/// Whether `key` is a tombstone, or the prefix of a session's tombstones.
pub fn is_tombstone(key: &[u8]) -> bool {
    let directory = keys::split_last(key).map_or(&[][..], |(directory, _)| directory);
    directory.ends_with(TOMBSTONES.as_bytes())
        && keys::session_lease(key).is_some_and(|lease| tombstones(lease).as_bytes() == directory)
}

/// Parses the value of [`ended_key`]. A malformed value counts as 0.
pub fn parse_watermark(value: &[u8]) -> u64 {
    let digits = str::from_utf8(value).unwrap_or_default();
    u64::from_str_radix(digits, 16).unwrap_or(0)
}

pub(crate) fn set_watermark(lease: i64, id: u64) -> RequestOp {
    put(&ended_key(lease), sortable(id).into(), lease)
}

/// Condition that the session exists, and that its watermark is below `id`.
fn if_above_watermark(lease: i64, id: u64) -> Compare {
    Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Value.into(),
        key: ended_key(lease),
        target_union: Some(TargetUnion::Value(sortable(id).into())),
        ..Compare::default()
    }
}

/// Conditions that the session exists, and that `id` is not retired.
pub(crate) fn if_usable(lease: i64, id: u64) -> [Compare; 2] {
    let has_no_tombstone = if_created(&tombstone_key(lease, id), 0);
    [if_above_watermark(lease, id), has_no_tombstone]
}

/// Returns the operation that retires `id` and all lower IDs.
fn retire_up_to(lease: i64, id: u64) -> RequestOp {
    let is_forward = if_above_watermark(lease, id);
    nested(when(vec![is_forward], vec![set_watermark(lease, id)]))
}

/// Returns the operations that retire `id`. They give up an unseen ID only if more than `window`
/// higher IDs have ended.
///
/// `count` returns the number of keys in a range. It is called a logarithmic number of times.
pub fn retire(
    lease: i64,
    id: u64,
    watermark: u64,
    window: u64,
    count: impl Fn(Range) -> u64,
) -> Vec<RequestOp> {
    if id <= watermark {
        return Vec::new();
    }
    // Each of these closures counts the IDs in (low, high].
    let keys = |key: fn(i64, u64) -> Bytes, low, high| {
        count((after(&key(lease, low)), after(&key(lease, high))))
    };
    let directory = tombstone_range(lease);
    // If later holds exist, the watermark passes them too, which saves their releases a write.
    if id - 1 == watermark && count(directory.clone()) + keys(record_key, id, u64::MAX) == 0 {
        return vec![retire_up_to(lease, id)];
    }
    let lacks = |key| keys(key, id - 1, id) == 0;
    let (lacks_tombstone, lacks_record) = (lacks(tombstone_key), lacks(record_key));
    let own = |low, high| u64::from(lacks_tombstone && low < id && id <= high);
    let ended = |low, high| keys(tombstone_key, low, high) + own(low, high);
    let seen = |low, high| match lacks_record {
        true => keys(record_key, low, high) + ended(low, high),
        false => keys(record_key, low, high) + keys(tombstone_key, low, high),
    };

    let is_overfull = |low| ended(low, u64::MAX) > window;
    let floor = match is_overfull(watermark) {
        true => last_where(watermark, u64::MAX, is_overfull) + 1,
        false => watermark,
    };
    let ceiling = floor.saturating_add(seen(floor, u64::MAX));
    let watermark = last_where(floor, ceiling, |high| seen(floor, high) >= high - floor);

    let passed = DeleteRangeRequest {
        key: directory.0,
        range_end: after(&tombstone_key(lease, watermark)),
        prev_kv: false,
    };
    let mut ops = vec![
        retire_up_to(lease, watermark),
        op(Request::RequestDeleteRange(passed)),
    ];
    if id > watermark {
        let tombstone = put(&tombstone_key(lease, id), Bytes::new(), lease);
        ops.push(nested(when(if_usable(lease, id).into(), vec![tombstone])));
    }
    ops
}

/// Returns the lowest key above `key`.
fn after(key: &[u8]) -> Bytes {
    [key, b"\0"].concat().into()
}

/// Returns the last number in `low..=high` that satisfies `condition`, as `low` must. The search is
/// exponential, because the result is usually near `low`.
fn last_where(mut low: u64, mut high: u64, condition: impl Fn(u64) -> bool) -> u64 {
    let mut step = 1_u64;
    while low < high {
        let probe = low + step.min((high - low).div_ceil(2));
        match condition(probe) {
            true => (low, step) = (probe, step.saturating_mul(2)),
            false => high = probe - 1,
        }
    }
    low
}
