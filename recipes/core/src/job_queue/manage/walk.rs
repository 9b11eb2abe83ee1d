//! Paged iteration over the jobs in one state.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use super::entry::{self, Entry};
use super::reader::{Reader, key_after, read_each, read_one};
use crate::job_queue::{Dir, Keys, id};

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
        key: keys.key(dir, &subdirectory(min)),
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

pub(super) fn subdirectory(priority: u32) -> String {
    format!("{priority:05}/")
}

/// Reads directories in delivery order: by priority, then create revision, then id.
#[derive(Clone, Debug)]
pub(super) struct DeliveryOrder {
    pub dirs: &'static [Dir],
    /// Maximum create revision, or 0 for none.
    pub until: i64,
    /// `None` at the end.
    pub priority: Option<u32>,
    /// The create revision and id of the last key that was returned for `priority`.
    pub after: (i64, Bytes),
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
        mut limit: usize,
    ) -> Result<Option<Vec<KeyValue>>, R::Error> {
        let Some(priority) = self.priority else {
            return Ok(None);
        };
        loop {
            let (mut found, is_complete) = self.read(reader, keys, priority, limit).await?;
            found.sort_by(|a, b| a.0.cmp(&b.0));
            if is_complete {
                (self.priority, self.after) = (None, Default::default());
                for dir in self.dirs {
                    let next = next_priority(reader, keys, *dir, priority + 1).await?;
                    self.priority = self.priority.into_iter().chain(next).min();
                }
            } else if let Some((last, _)) = found.last() {
                self.after = last.clone();
            } else {
                // One revision created more keys than the limit.
                limit *= 2;
                continue;
            }
            return Ok(Some(found.into_iter().map(|(_, pair)| pair).collect()));
        }
    }

    /// Returns the next keys of a priority with their positions, and whether they are its last ones.
    async fn read<R: Reader>(
        &self,
        reader: &R,
        keys: &Keys,
        priority: u32,
        limit: usize,
    ) -> Result<(Vec<((i64, Bytes), KeyValue)>, bool), R::Error> {
        let ranges = self.dirs.iter().map(|dir| {
            [RangeRequest {
                min_create_revision: self.after.0,
                max_create_revision: self.until,
                keys_only: *dir == Dir::Job,
                ..keys.oldest(*dir, &subdirectory(priority), limit)
            }]
        });
        let reads = read_each(reader, ranges.collect()).await?;
        // The limit may cut between keys of one revision, which etcd returns in any order. Leave that revision to the next read.
        let cut = reads.iter().filter(|[read]| read.range.more);
        let horizon = cut
            .filter_map(|[read]| Some(read.range.kvs.last()?.create_revision))
            .min();
        let mut found = Vec::new();
        for (dir, [read]) in self.dirs.iter().zip(reads) {
            for pair in read.range.kvs {
                let id = Bytes::copy_from_slice(keys.tail(*dir, &pair.key).unwrap_or_default());
                let position = (pair.create_revision, id);
                if position > self.after && horizon.is_none_or(|horizon| position.0 < horizon) {
                    found.push((position, pair));
                }
            }
        }
        Ok((found, horizon.is_none()))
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
            keys_only: matches!(dir, Dir::Job | Dir::Claim),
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
