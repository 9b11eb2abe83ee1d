//! The key that determines a job's state, and the reads that complete it.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use baton_proto::etcdserverpb::range_request::SortOrder;
use baton_proto::etcdserverpb::{Compare, RangeRequest};
use baton_proto::mvccpb::KeyValue;

use super::reader::{Read, Reader, key_after, key_only, read_each, read_one, with_value};
use crate::job_queue::{Dir, JobMetadata, Keys, id};
use crate::txn::if_created;

/// A job's entry or, for a blocked job, its key in [`Dir::Group`].
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub id: String,
    pub dir: Dir,
    /// The value is empty for a plain or completed job.
    pub pair: KeyValue,
    pub metadata: JobMetadata,
    /// A condition that must hold, besides the existence of `pair`, for the job to be in the state in which it was found.
    pub guard: Option<Compare>,
}

impl Entry {
    /// Returns `None` for a key that does not follow the layout.
    pub fn parse(keys: &Keys, pair: KeyValue) -> Option<Self> {
        let dirs = [
            Dir::Job,
            Dir::Item,
            Dir::Later,
            Dir::Group,
            Dir::Dead,
            Dir::Done,
        ];
        let found = |dir| Some((dir, id_of(keys, dir, &pair.key)?));
        let (dir, id) = dirs.into_iter().find_map(found)?;
        let mut metadata = JobMetadata::decode(&pair.value);
        if dir == Dir::Group {
            let (group, _) = split_member(keys, &pair.key)?;
            metadata.group = (!group.is_empty()).then(|| group.to_owned());
        }
        Some(Self {
            id,
            dir,
            pair,
            metadata,
            guard: None,
        })
    }

    /// The conditions under which the job is still in the state in which it was found.
    pub fn unchanged(&self) -> Vec<Compare> {
        let mut conditions = vec![exists(&self.pair)];
        conditions.extend(self.guard.clone());
        conditions
    }
}

pub(super) fn exists(pair: &KeyValue) -> Compare {
    if_created(&pair.key, pair.create_revision)
}

/// Returns the id of the job that has `key` in `dir`.
pub(super) fn id_of(keys: &Keys, dir: Dir, key: &[u8]) -> Option<String> {
    match dir {
        Dir::Later => Some(keys.parse_later(key)?.1),
        Dir::Group => Some(split_member(keys, key)?.1),
        _ => keys.id(dir, key).map(str::to_owned),
    }
}

/// Parses a key of [`Dir::Group`] into the group and the job's id.
fn split_member<'a>(keys: &Keys, key: &'a [u8]) -> Option<(&'a str, String)> {
    let tail = str::from_utf8(keys.tail(Dir::Group, key)?).ok()?;
    let (group, segment) = tail.split_once('/')?;
    let id = id::from_segment(segment);
    id::is_valid(&id).then_some((group, id))
}

/// The result of looking up a job by its id alone.
pub(super) enum Lookup {
    Found(Box<Entry>),
    /// The job is delayed or blocked, so its key cannot be derived from its id. Contains the create revision of its payload.
    Elsewhere(i64),
    Missing,
}

pub(super) async fn look_up<R: Reader>(
    reader: &R,
    keys: &Keys,
    ids: &[String],
) -> Result<Vec<Lookup>, R::Error> {
    let ranges = |id: &String| {
        let [plain, body] = [Dir::Job, Dir::Body].map(|dir| key_only(keys.key(dir, id)));
        let [item, dead] = [Dir::Item, Dir::Dead].map(|dir| with_value(keys.key(dir, id)));
        [plain, item, dead, body]
    };
    let lookup = |reads: [Read; 4]| {
        let [plain, item, dead, body] = reads.map(|mut read| read.range.kvs.pop());
        let entry = plain.or(item).or(dead);
        match (entry.and_then(|pair| Entry::parse(keys, pair)), body) {
            (Some(entry), _) => Lookup::Found(Box::new(entry)),
            (None, Some(body)) => Lookup::Elsewhere(body.create_revision),
            (None, None) => Lookup::Missing,
        }
    };
    let reads = read_each(reader, ids.iter().map(ranges).collect()).await?;
    Ok(reads.into_iter().map(lookup).collect())
}

/// Returns the entries of the jobs that have these claims.
pub(super) async fn claimed<R: Reader>(
    reader: &R,
    keys: &Keys,
    claims: Vec<KeyValue>,
) -> Result<Vec<Entry>, R::Error> {
    let parse = |claim: &KeyValue| Some((id_of(keys, Dir::Claim, &claim.key)?, exists(claim)));
    let (ids, guards): (Vec<_>, Vec<_>) = claims.iter().filter_map(parse).unzip();
    let found = look_up(reader, keys, &ids).await?.into_iter().zip(guards);
    let entries = found.filter_map(|(lookup, guard)| match lookup {
        Lookup::Found(entry) => Some(Entry {
            guard: Some(guard),
            ..*entry
        }),
        Lookup::Elsewhere(_) | Lookup::Missing => None,
    });
    Ok(entries.collect())
}

/// Keeps the jobs that are not claimed.
pub(super) async fn unclaimed<R: Reader>(
    reader: &R,
    keys: &Keys,
    mut entries: Vec<Entry>,
) -> Result<Vec<Entry>, R::Error> {
    let claim_keys = || entries.iter().map(|entry| keys.key(Dir::Claim, &entry.id));
    let (Some(first), Some(last)) = (claim_keys().min(), claim_keys().max()) else {
        return Ok(entries);
    };
    let request = RangeRequest {
        range_end: key_after(&last),
        ..key_only(first)
    };
    let claims = read_one(reader, request).await?.kvs;
    let claims: BTreeSet<_> = claims.into_iter().map(|claim| claim.key).collect();
    entries.retain_mut(|entry| {
        let claim = keys.key(Dir::Claim, &entry.id);
        entry.guard = Some(if_created(&claim, 0));
        !claims.contains(&claim)
    });
    Ok(entries)
}

/// Keeps the members of groups that are blocked, and the jobs that wait for a set, in the same order.
///
/// A member is blocked while an older member exists, which becomes its guard. The guard is the closest predecessor that is
/// known, because the head of a busy group would be gone before a transaction commits.
pub(super) async fn blocked<R: Reader>(
    reader: &R,
    keys: &Keys,
    mut members: Vec<Entry>,
) -> Result<Vec<Entry>, R::Error> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.retain(|at| members[*at].metadata.group.is_some());
    order.sort_by_key(|at| (&members[*at].metadata.group, age(&members[*at])));
    let same_group =
        |a: &usize, b: &usize| members[*a].metadata.group == members[*b].metadata.group;
    let groups: Vec<&[usize]> = order.chunk_by(same_group).collect();
    let ranges = groups.iter().map(|group| {
        let oldest = &members[group[0]];
        let head = RangeRequest {
            keys_only: true,
            ..keys.members(oldest.metadata.group.as_deref().unwrap_or_default(), 1)
        };
        let predecessor = RangeRequest {
            sort_order: SortOrder::Descend.into(),
            max_create_revision: oldest.pair.create_revision - 1,
            ..head.clone()
        };
        [predecessor, head]
    });
    let reads = read_each(reader, ranges.collect()).await?;
    for (group, reads) in groups.into_iter().zip(reads) {
        let oldest = &members[group[0]];
        let older = reads.iter().flat_map(|read| &read.range.kvs);
        let mut older = older.filter(|pair| (pair.create_revision, &pair.key[..]) < age(oldest));
        let mut guard = older.next().map(exists);
        for at in group {
            let member = &mut members[*at];
            member.guard = guard.replace(exists(&member.pair));
        }
    }
    members.retain(|member| member.guard.is_some() || member.metadata.group.is_none());
    Ok(members)
}

fn age(entry: &Entry) -> (i64, &[u8]) {
    (entry.pair.create_revision, &entry.pair.key)
}

/// Puts blocked jobs first, newest first. Removing jobs in this order invalidates no guard and unblocks no job that is about to
/// be removed.
pub(super) fn sort_for_removal(entries: &mut [Entry]) {
    entries.sort_by_cached_key(|entry| {
        let pair = &entry.pair;
        Reverse((entry.dir == Dir::Group).then(|| (pair.create_revision, pair.key.clone())))
    });
}
