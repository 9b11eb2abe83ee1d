//! Finding jobs by id.
//!
//! The key of a delayed job contains its due time, and that of a blocked job its group. A member has an
//! [index](Reader::indexed_keys) of these keys. Through etcd's API, a search first tries the create revision of the job's payload,
//! which such a key usually shares, and then scans until it finds the job.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::etcdserverpb::RangeRequest;
use bytes::Bytes;

use super::ManageError;
use super::entry::{self, Entry, Lookup, id_of};
use super::reader::{Reader, read_each, with_value};
use super::walk::{INDEXED_KEYS, Pages};
use crate::job_queue::{Dir, Keys};

/// Keys per read of a search.
const PAGE_KEYS: usize = 2000;

/// Maximum number of searches for a job. Another one is needed if the job changes its state during the search.
const SEARCHES_MAX: usize = 20;

/// Returns the entries of those of the jobs that exist, in no particular order.
pub(super) async fn locate<R: Reader>(
    reader: &R,
    keys: &Keys,
    mut ids: Vec<String>,
) -> Result<Vec<Entry>, R::Error> {
    let mut search = Search {
        reader,
        keys,
        wanted: BTreeMap::new(),
        found: Vec::new(),
    };
    for _ in 0..SEARCHES_MAX {
        let lookups = entry::look_up(reader, keys, &ids).await?;
        for (id, lookup) in ids.into_iter().zip(lookups) {
            match lookup {
                Lookup::Found(entry) => search.found.push(*entry),
                Lookup::Elsewhere(revision) => drop(search.wanted.insert(id, revision)),
                Lookup::Missing => {}
            }
        }
        if !search.wanted.is_empty() && !search.by_index().await? {
            search.delayed_by_revision().await?;
            search.scan(Dir::Group, Created::WithPayload).await?;
            search.scan(Dir::Later, Created::AnyTime).await?;
            search.scan(Dir::Group, Created::AnyTime).await?;
        }
        ids = std::mem::take(&mut search.wanted).into_keys().collect();
        if ids.is_empty() {
            return Ok(search.found);
        }
    }
    let payload = keys.path(Dir::Body, &ids[0]);
    Err(R::error(ManageError::NoEntry { payload }))
}

#[derive(Clone, Copy, PartialEq)]
enum Created {
    WithPayload,
    AnyTime,
}

struct Search<'a, R> {
    reader: &'a R,
    keys: &'a Keys,
    /// The create revision of each missing job's payload.
    wanted: BTreeMap<String, i64>,
    found: Vec<Entry>,
}

impl<R: Reader> Search<'_, R> {
    /// Returns false if the store has no index.
    async fn by_index(&mut self) -> Result<bool, R::Error> {
        let ids: Vec<String> = self.wanted.keys().cloned().collect();
        let Some(found) = self.reader.indexed_keys(self.keys, &ids).await? else {
            return Ok(false);
        };
        self.take(Dir::Later, found.clone()).await?;
        self.take(Dir::Group, found).await?;
        Ok(true)
    }

    async fn delayed_by_revision(&mut self) -> Result<(), R::Error> {
        let revisions: BTreeSet<i64> = self.wanted.values().copied().collect();
        let ranges = revisions.into_iter().map(|revision| {
            [RangeRequest {
                min_create_revision: revision,
                max_create_revision: revision,
                keys_only: true,
                ..self.keys.oldest(Dir::Later, "", INDEXED_KEYS)
            }]
        });
        let ranges: Vec<_> = ranges.collect();
        // On etcd each of these ranges is a scan, so a request has few of them.
        for ranges in ranges.chunks(8) {
            let reads = read_each(self.reader, ranges.to_vec()).await?;
            for [read] in reads {
                let mut candidates: Vec<Bytes> =
                    read.range.kvs.iter().map(|pair| pair.key.clone()).collect();
                // A push with more jobs than the limit probably gave all of them the same due time.
                if let Some(last) = read.range.kvs.last().filter(|_| read.range.more)
                    && let Some((due, _)) = self.keys.parse_later(&last.key)
                {
                    let pushed = self
                        .wanted
                        .iter()
                        .filter(|it| *it.1 == last.create_revision);
                    candidates.extend(pushed.map(|(id, _)| self.keys.later(due, id)));
                }
                self.take(Dir::Later, candidates).await?;
            }
        }
        Ok(())
    }

    async fn scan(&mut self, dir: Dir, created: Created) -> Result<(), R::Error> {
        let revisions = || self.wanted.values().copied();
        let newest = revisions()
            .max()
            .filter(|_| created == Created::WithPayload);
        let mut pages = Pages::new(RangeRequest {
            min_create_revision: revisions().min().unwrap_or_default(),
            max_create_revision: newest.unwrap_or_default(),
            keys_only: true,
            ..self.keys.all(dir)
        });
        while !self.wanted.is_empty()
            && let Some(page) = pages.next(self.reader, PAGE_KEYS).await?
        {
            self.take(dir, page.into_iter().map(|pair| pair.key).collect())
                .await?;
        }
        Ok(())
    }

    /// Reads those of the `candidates` in `dir` that belong to wanted jobs.
    async fn take(&mut self, dir: Dir, mut candidates: Vec<Bytes>) -> Result<(), R::Error> {
        let (reader, keys) = (self.reader, self.keys);
        candidates
            .retain(|key| id_of(keys, dir, key).is_some_and(|id| self.wanted.contains_key(&id)));
        let ranges = candidates.into_iter().map(|key| [with_value(key)]);
        let reads = read_each(reader, ranges.collect()).await?;
        let pairs = reads.into_iter().flat_map(|[read]| read.range.kvs);
        let mut entries = pairs.filter_map(|pair| Entry::parse(keys, pair)).collect();
        if dir == Dir::Group {
            entries = entry::blocked(reader, keys, entries).await?;
        }
        for entry in entries {
            if self.wanted.remove(&entry.id).is_some() {
                self.found.push(entry);
            }
        }
        Ok(())
    }
}
