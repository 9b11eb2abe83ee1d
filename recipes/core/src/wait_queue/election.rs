//! Elections with priorities and handover.
//!
//! An election is an exclusive [lock](super::lock) whose holder is the leader. Candidates with a priority wait outside of its
//! queue, so observers and etcd clients see no difference:
//!
//! ```text
//! baton.recipes/candidates/<escaped election>/<priority>/<lease>
//! ```
//!
//! When the election's queue is empty, the best candidate joins it ([`if_best`]): the lowest priority number, and within a
//! priority the oldest key. The leader can also name its successor ([`hand_over`]).

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::{Compare, RequestOp, TxnRequest};
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use super::keys::{self, CANDIDATES, LeaseHex, Range, split_last};
use super::txn::{if_empty, if_only, put_again};
use crate::name::unescape;
use crate::txn::{delete, if_created, nested, put, when};

/// Returns the key of a candidate. The priority is zero-padded so that key order is priority order.
pub(super) fn candidate(election: &str, priority: u16, lease: i64) -> Bytes {
    let candidates = keys::candidates(election);
    format!("{candidates}/{priority:05}/{}", LeaseHex(lease)).into()
}

/// Splits a key under [`CANDIDATES`] into the election's name and the rest of the key.
pub(super) fn split_candidate(key: &[u8]) -> Option<(String, &[u8])> {
    let key = key.strip_prefix(CANDIDATES.as_bytes())?;
    let slash = key.iter().position(|byte| *byte == b'/')?;
    let election = unescape(str::from_utf8(&key[..slash]).ok()?);
    Some((election, &key[slash + 1..]))
}

/// Parses a candidate's key into the election, the priority and the lease in hexadecimal.
fn parse_candidate(key: &[u8]) -> Option<(String, u16, &str)> {
    let (election, rest) = split_candidate(key)?;
    let mut segments = str::from_utf8(rest).ok()?.split('/');
    Some((election, segments.next()?.parse().ok()?, segments.next()?))
}

/// Returns the priority in a candidate's key.
pub fn priority_of(key: &[u8]) -> Option<u16> {
    Some(parse_candidate(key)?.1)
}

/// Returns a candidate's election, and the key that the candidate will have as its leader.
pub fn leader_key_of(candidate: &[u8]) -> Option<(String, Bytes)> {
    let (election, _, lease) = parse_candidate(candidate)?;
    let key = format!("{election}/{lease}").into();
    Some((election, key))
}

/// Returns the range of the candidates with the same priority as `candidate`. Better candidates sort before it.
pub fn same_priority(candidate: &[u8]) -> Range {
    keys::range(split_last(candidate).unwrap_or_default().0)
}

/// Conditions under which a candidate may lead: it is still a candidate, the election's queue is empty, and no candidate has
/// a better priority, or the same priority and an older key.
pub fn if_best(election: &str, candidate: &Bytes, create_revision: i64) -> Vec<Compare> {
    let (candidates, _) = keys::range(keys::candidates(election).as_bytes());
    let same_priority = same_priority(candidate);
    vec![
        if_created(candidate, create_revision),
        if_empty(keys::range(election.as_bytes())),
        if_empty((candidates, same_priority.0.clone())),
        Compare {
            result: CompareResult::Greater.into(),
            ..if_only(same_priority, create_revision - 1)
        },
    ]
}

/// Replaces the leader's key with that of `successor`, a candidate, if no other key is in the election's queue. There is exactly
/// one leader at every revision.
///
/// The transaction also rewrites the candidate's key, which is how [`withdraw`] detects the handover.
pub fn hand_over(election: &str, leader: &Bytes, token: i64, successor: &KeyValue) -> TxnRequest {
    let mut txn = appoint(election, token, successor);
    txn.success.insert(0, delete(leader));
    txn
}

/// Like [`hand_over`], for a successor in the leader's own session. Both lead with the same key,
/// which one transaction cannot delete and create. So the first transaction resigns, and the second
/// appoints the successor unless another candidate has been elected in between.
pub fn hand_over_in_session(
    election: &str,
    leader: &Bytes,
    token: i64,
    successor: &KeyValue,
) -> [TxnRequest; 2] {
    let conditions = appoint(election, token, successor).compare;
    let resign = when(conditions, vec![delete(leader)]);
    [resign, appoint(election, 0, successor)]
}

/// Creates the leader key of `successor`, if the election's queue has only the key with `token`, or
/// for 0 is empty.
fn appoint(election: &str, token: i64, successor: &KeyValue) -> TxnRequest {
    let next = keys::waiter(election.as_bytes(), successor.lease);
    let next = put(&next, successor.value.clone(), successor.lease);
    let mut txn = put_again(&successor.key, successor.create_revision);
    let is_alone = if_only(keys::range(election.as_bytes()), token);
    txn.compare.insert(0, is_alone);
    txn.success.insert(0, next);
    txn
}

/// Operation for a candidate that gives up: deletes its leader key if a handover created that key without the candidate noticing.
/// A successor that has noticed has rewritten its leader key.
pub fn withdraw(candidate: &Bytes, leader_key: &Bytes) -> RequestOp {
    let version = |key: &Bytes, result: CompareResult| Compare {
        result: result.into(),
        target: CompareTarget::Version.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::Version(1)),
        ..Compare::default()
    };
    let is_unnoticed = vec![
        version(candidate, CompareResult::Greater),
        version(leader_key, CompareResult::Equal),
    ];
    nested(when(is_unnoticed, vec![delete(leader_key)]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_candidate_key_parses_back() {
        let key = candidate("a/b", 7, 31);
        assert_eq!(key, "baton.recipes/candidates/a%2Fb/00007/1f");
        assert_eq!(priority_of(&key), Some(7));
        assert_eq!(leader_key_of(&key), Some(("a/b".into(), "a/b/1f".into())));
    }
}
