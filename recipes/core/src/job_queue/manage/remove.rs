//! Removing a job in any state, without an acknowledgement.

use std::collections::BTreeSet;

use baton_proto::etcdserverpb::compare::CompareResult;
use baton_proto::etcdserverpb::{Compare, RequestOp, TxnRequest};

use super::entry::Entry;
use super::reader::{Read, Reader, read_each};
use crate::job_queue::finish::Successor;
use crate::job_queue::{Dir, Keys, discard};
use crate::txn::{delete, if_created, if_value, nested, put, when};

/// Maximum jobs per transaction. By default, a server allows 128 conditions in one list, of which a
/// job takes up to two, and 1024 conditions and operations in all, of which it takes up to 21.
pub(super) const BATCH_JOBS: usize = 48;

/// Approximate maximum size of the keys and metadata that one transaction handles.
const BATCH_BYTES: usize = 256 << 10;

/// Takes up to `limit` jobs for one transaction from the front of `entries`.
///
/// Removing the head of a group writes its successor, so a head shares a transaction neither with blocked jobs nor with a job
/// that was the head of the same group at another time. Two jobs with one deduplication key never share a transaction either.
pub(super) fn take_batch(entries: &mut Vec<Entry>, limit: usize) -> Vec<Entry> {
    let is_blocked = |entry: &Entry| entry.dir == Dir::Group;
    let (mut len, mut bytes, mut groups) = (0, 0, BTreeSet::new());
    let mut dedup_keys = BTreeSet::new();
    for entry in entries.iter().take(limit) {
        let dedup_key = entry
            .metadata
            .key
            .as_ref()
            .filter(|_| entry.dir != Dir::Dead);
        let is_repeated = headed_group(entry).is_some_and(|group| !groups.insert(group))
            || dedup_key.is_some_and(|key| !dedup_keys.insert(key));
        if is_repeated || bytes > BATCH_BYTES || is_blocked(entry) != is_blocked(&entries[0]) {
            break;
        }
        len += 1;
        bytes += 8 * entry.pair.key.len() + 2 * entry.pair.value.len();
    }
    entries.drain(..len).collect()
}

/// Returns, for each job, the transaction that deletes all of its keys and unblocks its group. Deleting the claim fences out the
/// job's worker.
pub(super) async fn removals<R: Reader>(
    reader: &R,
    keys: &Keys,
    entries: &[Entry],
) -> Result<Vec<TxnRequest>, R::Error> {
    let groups = entries.iter().filter_map(headed_group);
    let ranges = groups.map(|group| [keys.members(group, 2)]);
    let mut groups = read_each(reader, ranges.collect()).await?.into_iter();
    let removal = |entry: &Entry| {
        let mut txn = removal(keys, entry);
        if let Some(group) = headed_group(entry)
            && let Some([members]) = groups.next()
        {
            leave_group(&mut txn, keys, group, &entry.id, &members);
        }
        txn
    };
    Ok(entries.iter().map(removal).collect())
}

/// The group that the job blocks, if any.
fn headed_group(entry: &Entry) -> Option<&str> {
    let group = entry.metadata.group.as_deref();
    group.filter(|_| matches!(entry.dir, Dir::Item | Dir::Later))
}

fn removal(keys: &Keys, entry: &Entry) -> TxnRequest {
    let id = &entry.id;
    if entry.dir == Dir::Dead {
        return discard(keys, id, &entry.pair);
    }
    let dirs: &[Dir] = match entry.dir {
        Dir::Done => return when(entry.unchanged(), vec![delete(&entry.pair.key)]),
        Dir::Job => &[Dir::Claim, Dir::Attempt, Dir::Run],
        Dir::Item => &[Dir::Claim, Dir::Attempt, Dir::Run, Dir::Body],
        _ => &[Dir::Body],
    };
    let mut deleted = vec![entry.pair.key.clone(), keys.schedule_marker(id)];
    deleted.extend(dirs.iter().map(|dir| keys.key(*dir, id)));
    let mut ops: Vec<_> = deleted.iter().map(delete).collect();
    ops.extend(free_dedup_key(keys, entry));
    when(entry.unchanged(), ops)
}

/// Returns the operation that frees the job's deduplication key, unless a successor has it. A successor gives the key back to a
/// predecessor that has not ended.
fn free_dedup_key(keys: &Keys, entry: &Entry) -> Option<RequestOp> {
    let key = keys.key(Dir::Dedup, entry.metadata.key.as_ref()?);
    let free = match &entry.metadata.options.after {
        Some(after) => nested(TxnRequest {
            compare: vec![
                Compare {
                    result: CompareResult::Greater.into(),
                    ..if_created(&keys.key(Dir::Body, &after.id), 0)
                },
                if_created(&keys.key(Dir::Dead, &after.id), 0),
            ],
            success: vec![put(&key, after.id.clone().into(), 0)],
            failure: vec![delete(&key)],
        }),
        None => delete(&key),
    };
    Some(nested(when(
        vec![if_value(&key, entry.id.clone().into())],
        vec![free],
    )))
}

/// Adds the removal of a group's head, given the group's two oldest members.
fn leave_group(txn: &mut TxnRequest, keys: &Keys, group: &str, id: &str, members: &Read) {
    let successor = Successor::of(keys, group, id, &members.range.kvs, members.revision);
    txn.compare.push(successor.unchanged);
    txn.success.push(delete(&keys.member(group, id)));
    if let Some((id, member)) = successor.next {
        txn.success
            .push(put(&keys.key(Dir::Item, &id), member.value, 0));
    }
}
