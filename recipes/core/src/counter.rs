//! Counters and sequences: a decimal `i64` in `baton.recipes/counter/<name>`.
//!
//! The state machine applies [`sum`], so changing that rule needs a new feature level.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use crate::{parse_decimal, txn};

/// Prefix of all counters.
pub const PREFIX: &str = "baton.recipes/counter/";

/// The reason that a counter cannot be read or changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CounterError {
    /// The key holds this value, which is not an integer.
    NotAnInteger(Bytes),
    /// Adding this amount would overflow an `i64`.
    Overflow(i64),
}

/// Returns the key of a counter.
pub fn key(name: &str) -> Bytes {
    format!("{PREFIX}{name}").into()
}

/// Returns the value of a counter, which is 0 if its key does not exist.
///
/// # Errors
/// [`CounterError::NotAnInteger`].
pub fn value(stored: Option<&KeyValue>) -> Result<i64, CounterError> {
    sum(stored.map(|kv| &kv.value[..]), 0)
}

/// Returns the value of a counter after adding `delta`. `stored` is the value of its key, if the key exists.
///
/// # Errors
/// See [`CounterError`].
pub fn sum(stored: Option<&[u8]>, delta: i64) -> Result<i64, CounterError> {
    let value: i64 = stored.map_or(Ok(0), |text| {
        parse_decimal(text).ok_or_else(|| CounterError::NotAnInteger(Bytes::copy_from_slice(text)))
    })?;
    value
        .checked_add(delta)
        .ok_or(CounterError::Overflow(delta))
}

/// Returns the sum, and the transaction that stores it if the counter is still `stored`. Success reserves the IDs
/// `sum - delta..sum`.
///
/// # Errors
/// See [`CounterError`].
pub fn add(
    key: &Bytes,
    stored: Option<&KeyValue>,
    delta: i64,
) -> Result<(i64, TxnRequest), CounterError> {
    let sum = sum(stored.map(|kv| &kv.value[..]), delta)?;
    let revision = stored.map_or(0, |kv| kv.mod_revision);
    Ok((
        sum,
        txn::compare_and_swap(key, revision, sum.to_string().into()),
    ))
}
