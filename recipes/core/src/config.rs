//! Configuration: each key under a prefix is one setting, named by the rest of the key. Names and values are UTF-8.

use baton_proto::mvccpb::KeyValue;

/// Maximum number of keys under a prefix for the `Follow` RPC, which sends all of them in each response.
pub const FOLLOW_KEYS_MAX: i64 = 1000;
/// Maximum total size of those keys and their values.
pub const FOLLOW_BYTES_MAX: usize = 1 << 20;

/// Returns the name and value of the setting in a key under `prefix`, or `None` if either is not UTF-8.
pub fn setting<'a>(prefix: &str, kv: &'a KeyValue) -> Option<(&'a str, &'a str)> {
    let name = kv.key.get(prefix.len()..).unwrap_or_default();
    Some((str::from_utf8(name).ok()?, str::from_utf8(&kv.value).ok()?))
}
