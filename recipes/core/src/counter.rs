//! Counters and sequences: a decimal `i64` in `baton.recipes/counter/<name>`, updated by compare-and-swap.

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
    /// The sum does not fit in an `i64`.
    Overflow,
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
    stored.map_or(Ok(0), |kv| {
        parse_decimal(&kv.value).ok_or_else(|| CounterError::NotAnInteger(kv.value.clone()))
    })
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
    let sum = value(stored)?
        .checked_add(delta)
        .ok_or(CounterError::Overflow)?;
    let revision = stored.map_or(0, |kv| kv.mod_revision);
    Ok((
        sum,
        txn::compare_and_swap(key, revision, sum.to_string().into()),
    ))
}
