//! Purging jobs, and reviving all dead jobs.

use std::collections::{BTreeSet, VecDeque};

use baton_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest, TxnResponse};
use baton_proto::v1::JobState;

use super::entry::{Entry, sort_for_removal};
use super::filter::Filter;
use super::reader::{Reader, key_only, read_each};
use super::remove::{BATCH_JOBS, removals, take_batch};
use super::revival::{Revival, Selection};
use super::walk::{DeliveryOrder, Pages, Walk};
use crate::job_queue::{Dir, Keys, Tags};
use crate::txn::{delete, nested, put, response, when};

/// Jobs per read.
const PAGE_JOBS: usize = 480;

/// A change of all jobs in some states. The executor runs each [`next`](Self::next) transaction and [records](Self::record) its
/// response.
///
/// Only jobs that entered their state by a given revision are changed, so the operation ends however fast new jobs arrive.
#[derive(Debug)]
pub struct Bulk(Phase);

#[derive(Debug)]
enum Phase {
    Purging(Box<Purge>),
    /// A revival that has yet to read the jobs that died by this revision.
    Selecting(Keys, i64),
    Reviving {
        revival: Revival,
        is_superseding: bool,
    },
}

#[derive(Debug)]
struct Purge {
    keys: Keys,
    filter: Filter,
    /// Reads the open sets that the purge forgets, if any.
    open_sets: Option<Pages>,
    walks: VecDeque<Walk>,
    page: Vec<Entry>,
    /// The first walk as it was before `page`.
    page_start: Option<Walk>,
    /// Whether a removal from this page lost a race, in which case the page is read again.
    has_conflict: bool,
}

impl Bulk {
    /// Returns the store's current revision, for `until`.
    ///
    /// # Errors
    /// The read failed.
    pub async fn revision<R: Reader>(reader: &R, keys: &Keys) -> Result<i64, R::Error> {
        let reads = read_each(reader, vec![[key_only(keys.paused())]]).await?;
        Ok(reads[0][0].revision)
    }

    /// Deletes the jobs in `states`, or all unclaimed jobs if `states` is empty.
    pub fn purge(keys: Keys, states: &[JobState], until: i64) -> Self {
        Self::purge_matching(keys, states, Filter::default(), until)
    }

    /// Like [`purge`](Self::purge), for the jobs that `filter` selects.
    pub fn purge_matching(keys: Keys, states: &[JobState], filter: Filter, until: i64) -> Self {
        let selects = |state| match states {
            [] => state != JobState::Claimed,
            _ => states.contains(&state),
        };
        let (available, claimed) = (selects(JobState::Available), selects(JobState::Claimed));
        // Blocked jobs go first, or else removing their predecessors or parts would make them available.
        let dirs = [
            (Dir::Group, selects(JobState::Blocked)),
            (Dir::Later, selects(JobState::Delayed)),
            (Dir::Item, available),
            (Dir::Job, available),
            (Dir::Claim, claimed && !available),
            (Dir::Dead, selects(JobState::Dead)),
            (Dir::Done, selects(JobState::Completed)),
        ];
        let walks = dirs.into_iter().filter(|(_, is_selected)| *is_selected);
        let walks = walks.map(|(dir, _)| {
            let skips_claimed = !claimed && matches!(dir, Dir::Item | Dir::Job);
            Walk::by_key(&keys, dir, "", until).skip_claimed(skips_claimed)
        });
        let walks = walks.collect();
        let forgotten = filter
            .whole_set()
            .filter(|_| available && selects(JobState::Blocked));
        let open_sets = forgotten.map(|set| RangeRequest {
            max_create_revision: until,
            ..match set {
                0 => keys.all(Dir::OpenSet),
                set => key_only(keys.open_set(set)),
            }
        });
        Self(Phase::Purging(Box::new(Purge {
            keys,
            filter,
            open_sets: open_sets.map(Pages::new),
            walks,
            page: Vec::new(),
            page_start: None,
            has_conflict: false,
        })))
    }

    /// Requeues the dead jobs of each priority in the order in which they died, as a [`Revival`].
    /// Skips those whose deduplication key is in use.
    pub fn revive(keys: Keys, until: i64) -> Self {
        Self(Phase::Selecting(keys, until))
    }

    /// Returns the next transaction, or `None` at the end. Each job has its own conditions, so the transaction is idempotent.
    ///
    /// # Errors
    /// A read failed.
    pub async fn next<R: Reader>(&mut self, reader: &R) -> Result<Option<TxnRequest>, R::Error> {
        loop {
            match &mut self.0 {
                Phase::Purging(purge) => return purge.next(reader).await,
                Phase::Selecting(keys, until) => {
                    let mut walk = Walk::by_delivery(DeliveryOrder::new(&[Dir::Dead], *until));
                    let mut selection = Selection::default();
                    while let Some(page) = walk.next(reader, keys, PAGE_JOBS).await? {
                        selection.add(reader, keys, page).await?;
                    }
                    let revival = selection.into_revival(keys.clone());
                    self.0 = Phase::Reviving {
                        revival,
                        is_superseding: true,
                    };
                }
                Phase::Reviving {
                    revival,
                    is_superseding,
                } => {
                    if let Some(txn) = revival.next_supersession(reader).await? {
                        return Ok(Some(txn));
                    }
                    *is_superseding = false;
                    return revival.next(reader).await;
                }
            }
        }
    }

    /// Records the response to the last transaction, and returns the number of jobs that it changed.
    pub fn record(&mut self, response: &TxnResponse) -> u64 {
        let jobs = (0..response.responses.len()).filter_map(|at| response::nested(response, at));
        let changed = jobs.clone().filter(|job| job.succeeded).count();
        match &mut self.0 {
            Phase::Purging(purge) => purge.has_conflict |= changed < jobs.count(),
            Phase::Reviving {
                is_superseding: false,
                ..
            } => {}
            _ => return 0,
        }
        changed as u64
    }
}

impl Purge {
    async fn next<R: Reader>(&mut self, reader: &R) -> Result<Option<TxnRequest>, R::Error> {
        while self.page.is_empty() {
            let Some(walk) = self.walks.front_mut() else {
                return self.forget_sets(reader).await;
            };
            match self.page_start.clone() {
                Some(start) if std::mem::take(&mut self.has_conflict) => *walk = start,
                _ => self.page_start = Some(walk.clone()),
            }
            match walk.next(reader, &self.keys, PAGE_JOBS).await? {
                Some(page) => self.page = page,
                None => drop(self.walks.pop_front()),
            }
            self.page.retain(|entry| self.filter.selects(&entry.id));
            sort_for_removal(&mut self.page);
        }
        let batch = take_batch(&mut self.page, BATCH_JOBS);
        let txns = removals(reader, &self.keys, &batch).await?.into_iter();
        let marks = self.break_sets(reader, &batch).await?;
        Ok(Some(when(
            Vec::new(),
            txns.map(nested).chain(marks).collect(),
        )))
    }

    /// Returns the writes that keep the sets of `batch` from finishing because their parts have gone.
    async fn break_sets<R: Reader>(
        &self,
        reader: &R,
        batch: &[Entry],
    ) -> Result<Vec<RequestOp>, R::Error> {
        let (keys, set_of) = (&self.keys, |entry: &Entry| Tags::of(&entry.id).part_of);
        let parts = || batch.iter().filter(|entry| entry.dir != Dir::Done);
        let mut sets: BTreeSet<_> = parts().map(set_of).collect();
        sets.retain(|set| *set != 0 && reader.is_set_pending(keys, *set));
        let ranges = sets
            .iter()
            .map(|set| [keys.broken_set(*set), keys.set_total(*set)].map(key_only));
        let reads = read_each(reader, ranges.collect()).await?;
        let marks = sets.iter().zip(reads).filter_map(|(&set, [mark, total])| {
            let begun = total.range.kvs.first().map_or(0, |it| it.create_revision);
            let is_earlier = |it: &Entry| it.dir == Dir::Dead && it.pair.create_revision < begun;
            let loses_part = parts().any(|it| set_of(it) == set && !is_earlier(it));
            (loses_part && mark.range.kvs.is_empty()).then(|| {
                let finished = reader.batch_outcome(keys, set).map_or(0, |it| it.finished);
                put(&keys.broken_set(set), finished.to_string().into(), 0)
            })
        });
        Ok(marks.collect())
    }

    /// A broken set stays open, because its producer may yet push the job that waits for it.
    async fn forget_sets<R: Reader>(&mut self, reader: &R) -> Result<Option<TxnRequest>, R::Error> {
        let (keys, Some(pages)) = (&self.keys, &mut self.open_sets) else {
            return Ok(None);
        };
        while let Some(sets) = pages.next(reader, BATCH_JOBS).await? {
            let marks = sets.iter().map(|set| {
                let tag = keys.tail(Dir::OpenSet, &set.key).unwrap_or_default();
                [key_only(
                    keys.key(Dir::BrokenSet, &String::from_utf8_lossy(tag)),
                )]
            });
            let marks = read_each(reader, marks.collect()).await?;
            let intact = sets
                .iter()
                .zip(marks)
                .filter(|(_, [mark])| mark.range.kvs.is_empty());
            let ops: Vec<_> = intact.map(|(set, _)| delete(&set.key)).collect();
            if !ops.is_empty() {
                return Ok(Some(when(Vec::new(), ops)));
            }
        }
        Ok(None)
    }
}
