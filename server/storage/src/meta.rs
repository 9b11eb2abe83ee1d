//! Keys of the server's own rows in [`Table::Meta`](baton_state_machine::Table::Meta): the applied position, the membership and the running hash.

use std::io;

use baton_proto::log;
use bytes::Bytes;
use prost::Message;

/// The applied position: an encoded `log::LogId`.
pub const APPLIED_KEY: &[u8] = b"server/applied";
/// The last membership: an encoded `log::StoredMembership`.
pub const MEMBERSHIP_KEY: &[u8] = b"server/membership";
/// The hash of the state: an encoded `log::StoredStateHash`.
pub const STATE_HASH_KEY: &[u8] = b"server/state-hash";

/// Reads the last applied entry and the membership of a state store or a snapshot.
///
/// # Errors
/// If a row cannot be read or decoded.
pub fn read_position(
    get: impl Fn(&[u8]) -> io::Result<Option<Bytes>>,
) -> io::Result<(Option<log::LogId>, log::StoredMembership)> {
    let invalid = |e| io::Error::new(io::ErrorKind::InvalidData, e);
    let applied = match get(APPLIED_KEY)? {
        Some(bytes) => Some(log::LogId::decode(bytes).map_err(invalid)?),
        None => None,
    };
    let membership = match get(MEMBERSHIP_KEY)? {
        Some(bytes) => log::StoredMembership::decode(bytes).map_err(invalid)?,
        None => log::StoredMembership::default(),
    };
    Ok((applied, membership))
}
