//! Paged iteration over the jobs in one state.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use super::entry::{self, Entry};
use super::reader::{Reader, key_after, read_each, read_one};
use crate::job_queue::{Dir, Keys, id};
use crate::txn::prefix_end;

/// The largest limit of a read by create revision. Baton serves up to 4095 keys from its index, and scans for more.
pub(super) const INDEXED_KEYS: usize = 2000;

/// Reads a range in key order, one page at a time.
#[derive(Clone, Debug)]
pub(super) struct Pages(Option<RangeRequest>);

impl Pages {
    pub fn new(request: RangeRequest) -> Self {
        Self(Some(request))
    }

    pub async fn next<R: Reader>(
        &mut self,
        reader: &R,
        limit: usize,
    ) -> Result<Option<Vec<KeyValue>>, R::Error> {
        let Some(request) = &mut self.0 else {
            return Ok(None);
        };
        request.limit = i64::try_from(limit).unwrap_or(i64::MAX);
        let page = read_one(reader, request.clone()).await?;
        match page.kvs.last().filter(|_| page.more) {
            Some(last) => request.key = key_after(&last.key),
            None => self.0 = None,
        }
        Ok(Some(page.kvs))
    }
}

/// Returns the lowest priority, from `min`, that has a job in `dir`.
pub(super) async fn next_priority<R: Reader>(
    reader: &R,
    keys: &Keys,
    dir: Dir,
    min: u32,
) -> Result<Option<u32>, R::Error> {
    let mut pages = Pages::new(RangeRequest {
        key: keys.key(dir, &id::prefix(min)),
        keys_only: true,
        ..keys.all(dir)
    });
    while let Some(page) = pages.next(reader, 1).await? {
        let priority = page
            .first()
            .and_then(|pair| id::priority(keys.id(dir, &pair.key)?));
        if priority.is_some_and(|priority| priority >= min) {
            return Ok(priority);
        }
    }
    Ok(None)
}

/// Reads directories in delivery order: by priority, then create revision, then id.
#[derive(Clone, Debug)]
pub(super) struct DeliveryOrder {
    pub dirs: &'static [Dir],
    /// Maximum create revision, or 0 for none.
    pub until: i64,
    /// `None` at the end.
    pub priority: Option<u32>,
    /// The last key that was returned for `priority`.
    pub after: Position,
}

impl DeliveryOrder {
    pub fn new(dirs: &'static [Dir], until: i64) -> Self {
        Self {
            dirs,
            until,
            priority: Some(0),
            after: Default::default(),
        }
    }

    async fn next<R: Reader>(
        &mut self,
        reader: &R,
        keys: &Keys,
        limit: usize,
    ) -> Result<Option<Vec<KeyValue>>, R::Error> {
        let Some(priority) = self.priority else {
            return Ok(None);
        };
        let mut sample = self.by_age(reader, keys, priority, limit).await?;
        if sample.stalls_after(&self.after) {
            sample = self.by_age(reader, keys, priority, INDEXED_KEYS).await?;
        }
        if let Some((revision, _)) = sample.cut
            && sample.stalls_after(&self.after)
        {
            if revision > self.after.0 {
                self.after = (revision, Bytes::new());
                return Ok(Some(Vec::new()));
            }
            let stem = sample
                .stem(revision)
                .unwrap_or_else(|| id::prefix(priority).into());
            return self
                .by_key(reader, keys, revision, &stem, limit)
                .await
                .map(Some);
        }
        // The limit may cut between keys of one revision, which etcd returns in any order. Leave that revision to the next read.
        let horizon = sample.cut.as_ref().map(|(revision, _)| *revision);
        let found = self.advance(sample, |(revision, _)| {
            horizon.is_none_or(|it| *revision < it)
        });
        if horizon.is_none() {
            (self.priority, self.after) = (None, Position::default());
            for dir in self.dirs {
                let next = next_priority(reader, keys, *dir, priority + 1).await?;
                self.priority = self.priority.into_iter().chain(next).min();
            }
        }
        Ok(Some(found))
    }

    /// Reads the oldest keys of a priority, starting with the revision of the last key.
    async fn by_age<R: Reader>(
        &self,
        reader: &R,
        keys: &Keys,
        priority: u32,
        limit: usize,
    ) -> Result<Sample, R::Error> {
        let range = |dir| RangeRequest {
            min_create_revision: self.after.0,
            max_create_revision: self.until,
            ..keys.oldest(dir, &id::prefix(priority), limit)
        };
        self.read(reader, keys, range).await
    }

    /// Returns the next keys of a revision that has too many to read at once. Their ids start with `stem`.
    async fn by_key<R: Reader>(
        &mut self,
        reader: &R,
        keys: &Keys,
        revision: i64,
        stem: &Bytes,
        limit: usize,
    ) -> Result<Vec<KeyValue>, R::Error> {
        self.after = self.after.clone().max((revision, stem.clone()));
        let key = |dir, tail: &[u8]| [&keys.key(dir, "")[..], tail].concat();
        let range = |dir| RangeRequest {
            key: key_after(&key(dir, &self.after.1)),
            range_end: prefix_end(&key(dir, stem)),
            min_create_revision: revision,
            max_create_revision: revision,
            ..keys.first(dir, limit)
        };
        let sample = self.read(reader, keys, range).await?;
        let cut = sample.cut.clone();
        let found = self.advance(sample, |position| {
            cut.as_ref().is_none_or(|cut| position <= cut)
        });
        if cut.is_none() {
            self.after = (revision + 1, Bytes::new());
        }
        Ok(found)
    }

    async fn read<R: Reader>(
        &self,
        reader: &R,
        keys: &Keys,
        range: impl Fn(Dir) -> RangeRequest,
    ) -> Result<Sample, R::Error> {
        let ranges = self.dirs.iter().map(|dir| {
            [RangeRequest {
                keys_only: *dir == Dir::Job,
                ..range(*dir)
            }]
        });
        let reads = read_each(reader, ranges.collect()).await?;
        let mut sample = Sample::default();
        for (dir, [read]) in self.dirs.iter().zip(reads) {
            let position = |pair: &KeyValue| {
                let id = keys.tail(*dir, &pair.key).unwrap_or_default();
                (pair.create_revision, pair.key.slice_ref(id))
            };
            let cut = read
                .range
                .kvs
                .last()
                .filter(|_| read.range.more)
                .map(position);
            sample.cut = sample.cut.into_iter().chain(cut).min();
            let pairs = read.range.kvs.into_iter();
            sample
                .pairs
                .extend(pairs.map(|pair| (position(&pair), pair)));
        }
        Ok(sample)
    }

    /// Returns the new keys of `sample` up to the first whose position is not `is_settled`, and moves past them.
    fn advance(
        &mut self,
        mut sample: Sample,
        is_settled: impl Fn(&Position) -> bool,
    ) -> Vec<KeyValue> {
        sample
            .pairs
            .retain(|position, _| *position > self.after && is_settled(position));
        if let Some((last, _)) = sample.pairs.last_key_value() {
            self.after = last.clone();
        }
        sample.pairs.into_values().collect()
    }
}

/// A key's create revision and the id of its job.
type Position = (i64, Bytes);

/// The keys that one read found in all directories.
#[derive(Default)]
struct Sample {
    pairs: BTreeMap<Position, KeyValue>,
    /// The lowest position at which the limit ended a directory's keys.
    cut: Option<Position>,
}

impl Sample {
    /// Whether the sample is incomplete and has no whole revision beyond `position`.
    fn stalls_after(&self, position: &Position) -> bool {
        let next = self.pairs.keys().find(|it| *it > position);
        let cut = self.cut.as_ref();
        cut.is_some_and(|(cut, _)| next.is_none_or(|(revision, _)| revision >= cut))
    }

    /// Returns the start of the ids of `revision` if they come from one push, in which case only their index differs.
    fn stem(&self, revision: i64) -> Option<Bytes> {
        let mut ids = self
            .pairs
            .keys()
            .filter(|it| it.0 == revision)
            .map(|it| &it.1);
        let first = ids.next()?;
        let stem = first.slice(..=first.iter().rposition(|byte| *byte == b'-')?);
        ids.all(|id| id.starts_with(&stem)).then_some(stem)
    }
}

#[derive(Clone, Debug)]
enum Order {
    Key(Dir, Pages),
    Delivery(DeliveryOrder),
}

/// An iterator over jobs. It visits a job once unless the job changes its state, and skips keys that do not follow the layout.
#[derive(Clone, Debug)]
pub(super) struct Walk {
    order: Order,
    skips_claimed: bool,
}

impl Walk {
    /// Walks the jobs that have a key in `dir`, after the key `<dir>/<after>`. For [`Dir::Group`], these are the blocked jobs.
    /// `until` is the maximum create revision of that key, or 0 for none.
    pub fn by_key(keys: &Keys, dir: Dir, after: &str, until: i64) -> Self {
        let pages = Pages::new(RangeRequest {
            key: key_after(&keys.key(dir, after)),
            max_create_revision: until,
            keys_only: matches!(dir, Dir::Job | Dir::Claim | Dir::Done),
            ..keys.all(dir)
        });
        Self {
            order: Order::Key(dir, pages),
            skips_claimed: false,
        }
    }

    pub fn by_delivery(order: DeliveryOrder) -> Self {
        Self {
            order: Order::Delivery(order),
            skips_claimed: false,
        }
    }

    pub fn skip_claimed(self, skips_claimed: bool) -> Self {
        Self {
            skips_claimed,
            ..self
        }
    }

    /// Makes a walk in delivery order skip the jobs before this priority and create revision.
    pub fn skip_to(&mut self, (priority, revision): (u32, i64)) {
        if let Order::Delivery(order) = &mut self.order
            && order
                .priority
                .is_some_and(|at| (at, order.after.0) < (priority, revision))
        {
            (order.priority, order.after) = (Some(priority), (revision, Bytes::new()));
        }
    }

    /// Returns about `limit` further jobs, possibly none, or `None` at the end.
    pub async fn next<R: Reader>(
        &mut self,
        reader: &R,
        keys: &Keys,
        limit: usize,
    ) -> Result<Option<Vec<Entry>>, R::Error> {
        let (dir, page) = match &mut self.order {
            Order::Key(dir, pages) => (Some(*dir), pages.next(reader, limit).await?),
            Order::Delivery(order) => (None, order.next(reader, keys, limit).await?),
        };
        let Some(page) = page else {
            return Ok(None);
        };
        if dir == Some(Dir::Claim) {
            return entry::claimed(reader, keys, page).await.map(Some);
        }
        let entries = page.into_iter().filter_map(|pair| Entry::parse(keys, pair));
        let entries = entries.collect();
        Ok(Some(match dir {
            Some(Dir::Group) => entry::blocked(reader, keys, entries).await?,
            _ if self.skips_claimed => entry::unclaimed(reader, keys, entries).await?,
            _ => entries,
        }))
    }
}
