//! Reviving several dead jobs without reordering a group or running an outdated payload.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use baton_proto::etcdserverpb::TxnRequest;

use super::entry::Entry;
use super::reader::{Reader, key_only, read_each, with_value};
use super::remove::{BATCH_JOBS, take_batch};
use crate::job_queue::dead_letter::supersede_dead;
use crate::job_queue::{Dir, Keys, independent_len, revive};
use crate::txn::{if_modified, nested, when};

/// A dead job. It has no metadata, because a revival keeps all of its jobs in memory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Dead {
    id: String,
    /// Create revision of the entry.
    died: i64,
}

/// The dead jobs that one call selects.
#[derive(Debug, Default)]
pub(super) struct Selection {
    jobs: Vec<Dead>,
    /// For each group, the revision that pushed each job, and the job's position in `jobs`.
    groups: BTreeMap<String, Vec<(i64, usize)>>,
    /// For each deduplication key, the revision that wrote each payload, and its job's position.
    dedup_keys: BTreeMap<String, Vec<(i64, usize)>>,
}

impl Selection {
    pub async fn add<R: Reader>(
        &mut self,
        reader: &R,
        keys: &Keys,
        entries: Vec<Entry>,
    ) -> Result<(), R::Error> {
        let payloads = entries
            .iter()
            .map(|it| [key_only(keys.key(Dir::Body, &it.id))]);
        let payloads = read_each(reader, payloads.collect()).await?;
        for (entry, [mut payload]) in entries.into_iter().zip(payloads) {
            let (payload, at) = (payload.range.kvs.pop().unwrap_or_default(), self.jobs.len());
            if let Some(group) = entry.metadata.group {
                self.groups
                    .entry(group)
                    .or_default()
                    .push((payload.create_revision, at));
            }
            if let Some(key) = entry.metadata.key {
                self.dedup_keys
                    .entry(key)
                    .or_default()
                    .push((payload.mod_revision, at));
            }
            self.jobs.push(Dead {
                id: entry.id,
                died: entry.pair.create_revision,
            });
        }
        Ok(())
    }

    pub fn into_revival(mut self, keys: Keys) -> Revival {
        let mut outdated = Vec::new();
        for mut payloads in self.dedup_keys.into_values() {
            payloads.sort_unstable();
            payloads.pop();
            outdated.extend(payloads.iter().map(|(_, at)| self.jobs[*at].clone()));
        }
        for members in self.groups.into_values() {
            let sorted = members
                .iter()
                .map(|(pushed, at)| (*pushed, self.jobs[*at].clone()));
            let mut sorted: Vec<_> = sorted.collect();
            sorted.sort_unstable();
            for ((_, at), (_, job)) in members.into_iter().zip(sorted) {
                self.jobs[at] = job;
            }
        }
        Revival {
            keys,
            outdated: Batches::of(outdated),
            jobs: Batches::of(self.jobs),
        }
    }
}

/// The revival of a selection, in its order, except that each group is in push order.
///
/// The executor first runs each [`next_supersession`](Self::next_supersession). The planner does
/// not mark the jobs that died in a plain transaction, or under earlier rules.
#[derive(Debug)]
pub struct Revival {
    keys: Keys,
    outdated: Batches,
    jobs: Batches,
}

impl Revival {
    /// Prepares to revive the jobs with these IDs.
    ///
    /// # Errors
    /// A read failed.
    pub async fn of<R: Reader>(reader: &R, keys: &Keys, ids: &[String]) -> Result<Self, R::Error> {
        let (mut selection, mut seen) = (Selection::default(), BTreeSet::new());
        for ids in ids.chunks(BATCH_JOBS) {
            let entries = read(reader, keys, ids).await?.into_iter().flatten();
            let entries = entries.filter(|it| seen.insert(it.id.clone())).collect();
            selection.add(reader, keys, entries).await?;
        }
        Ok(selection.into_revival(keys.clone()))
    }

    /// Returns all positions in `ids`, in the order in which to revive their jobs.
    pub fn order(&self, ids: &[String]) -> Vec<usize> {
        let ranks: BTreeMap<_, _> = self.jobs.unread.iter().map(|it| &it.id).zip(0..).collect();
        let mut order: Vec<_> = (0..ids.len()).collect();
        order.sort_by_cached_key(|at| ranks.get(&ids[*at]).unwrap_or(&usize::MAX));
        order
    }

    /// Returns an idempotent transaction that marks jobs as superseded, because the selection has
    /// a newer payload of their key. Returns `None` at the end.
    ///
    /// # Errors
    /// A read failed.
    pub async fn next_supersession<R: Reader>(
        &mut self,
        reader: &R,
    ) -> Result<Option<TxnRequest>, R::Error> {
        let page = self.outdated.page(reader, &self.keys).await?;
        let marks = take_batch(page, BATCH_JOBS)
            .into_iter()
            .map(|Entry { pair, .. }| {
                when(
                    vec![if_modified(&pair.key, pair.mod_revision)],
                    vec![supersede_dead(&pair)],
                )
            });
        Ok(together(marks))
    }

    /// Returns an idempotent transaction that revives jobs, or `None` at the end.
    pub(super) async fn next<R: Reader>(
        &mut self,
        reader: &R,
    ) -> Result<Option<TxnRequest>, R::Error> {
        let page = self.jobs.page(reader, &self.keys).await?;
        let len = independent_len(page.iter().map(|job| &job.metadata));
        let batch = take_batch(page, len).into_iter();
        Ok(together(
            batch.map(|job| revive(&self.keys, &job.id, &job.pair)),
        ))
    }
}

#[derive(Debug)]
struct Batches {
    unread: VecDeque<Dead>,
    page: Vec<Entry>,
}

impl Batches {
    fn of(jobs: Vec<Dead>) -> Self {
        Self {
            unread: jobs.into(),
            page: Vec::new(),
        }
    }

    /// Returns the next jobs that have stayed dead and are not superseded, or none at the end.
    async fn page<R: Reader>(
        &mut self,
        reader: &R,
        keys: &Keys,
    ) -> Result<&mut Vec<Entry>, R::Error> {
        while self.page.is_empty() && !self.unread.is_empty() {
            let jobs = self.unread.drain(..BATCH_JOBS.min(self.unread.len()));
            let (ids, died): (Vec<_>, Vec<_>) = jobs.map(|it| (it.id, it.died)).unzip();
            for (entry, died) in read(reader, keys, &ids).await?.into_iter().zip(died) {
                let entry = entry.filter(|it| it.pair.create_revision == died);
                self.page
                    .extend(entry.filter(|it| !it.metadata.is_superseded()));
            }
        }
        Ok(&mut self.page)
    }
}

async fn read<R: Reader>(
    reader: &R,
    keys: &Keys,
    ids: &[String],
) -> Result<Vec<Option<Entry>>, R::Error> {
    let ranges = ids.iter().map(|id| [with_value(keys.key(Dir::Dead, id))]);
    let reads = read_each(reader, ranges.collect()).await?.into_iter();
    Ok(reads
        .map(|[mut read]| Entry::parse(keys, read.range.kvs.pop()?))
        .collect())
}

fn together(txns: impl Iterator<Item = TxnRequest>) -> Option<TxnRequest> {
    Some(when(Vec::new(), txns.map(nested).collect())).filter(|txn| !txn.success.is_empty())
}
