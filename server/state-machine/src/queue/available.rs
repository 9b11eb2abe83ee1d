//! Finds a queue's available jobs in delivery order, without revisiting claimed ones.
//! The jobs of tenants are left to [`turns`](super::turns).
//!
//! The directory index lists the entries of each priority by create revision, but a claimed job keeps its entry. A scan from the
//! start would pass over every outstanding claim, so a busy queue has a [`Cursor`] from which the scan resumes.
//!
//! Cursors are a cache. They are neither stored nor replicated, and a lookup returns the same jobs with or without one.

use std::collections::{BTreeMap, BTreeSet};

use baton_recipes_core::job_queue::{Candidate, Dir, Keys, Tags, id, split_key};

use crate::index::{Index, merged};
use crate::visits::Counted;
use crate::{Event, EventKind, KeyRange};

/// Number of claimed jobs at the head of a queue from which a cursor pays off.
const CLAIMED_MIN: usize = 4;

/// Maximum size of [`Cursor::behind`]. Beyond it the cursor moves back, so claims are rescanned at most once per this many jobs.
const BEHIND_MAX: usize = if cfg!(test) { 4 } else { 1024 };

/// A job's entry. The fields are in the order that defines delivery.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    priority: u32,
    create_revision: i64,
    id: String,
    is_plain: bool,
}

impl Position {
    fn new(dir: Dir, id: String, create_revision: i64) -> Option<Self> {
        Some(Self {
            priority: id::priority(&id)?,
            create_revision,
            id,
            is_plain: dir == Dir::Job,
        })
    }

    fn dir(&self) -> Dir {
        if self.is_plain { Dir::Job } else { Dir::Item }
    }

    fn is_claimed(&self, index: &Index, keys: &Keys) -> bool {
        index
            .find(keys.path(Dir::Claim, &self.id).as_bytes())
            .is_some()
    }

    fn is_available(&self, index: &Index, keys: &Keys) -> bool {
        let entry = index.get(keys.path(self.dir(), &self.id).as_bytes());
        entry.is_some_and(|(entry, _)| entry.create_revision == self.create_revision)
            && !self.is_claimed(index, keys)
    }

    fn into_candidate(self, keys: &Keys) -> Candidate {
        Candidate {
            key: keys.key(self.dir(), &self.id),
            id: self.id,
            create_revision: self.create_revision,
            is_plain: self.is_plain,
        }
    }
}

/// Returns the entries of available and claimed jobs in delivery order, starting at `from`.
fn entries<'a>(
    index: &'a Index,
    keys: &Keys,
    from: Option<&'a Position>,
) -> impl Iterator<Item = Position> + use<'a> {
    let prefix = keys.path(Dir::Job, "");
    let prefix_len = prefix.len();
    let start = from.map(|from| (keys.path(Dir::Job, &from.id), from.create_revision));
    let start = start
        .as_ref()
        .map(|(key, revision)| (key.as_bytes(), *revision));
    let listed = index.directories().starting_at(prefix.into_bytes(), start);
    let plain = listed.filter_map(move |listed| {
        let id = String::from_utf8([&listed.directory[prefix_len..], listed.name].concat());
        Position::new(Dir::Job, id.ok()?, listed.create_revision)
    });
    let start = from.map(|it| (it.priority, it.create_revision, Box::from(&*it.id)));
    let others = index
        .directories()
        .queues
        .get(keys)
        .without_tenant
        .range(start.unwrap_or_default()..)
        .counted();
    let others =
        others.filter_map(|(_, created, id)| Position::new(Dir::Item, id.to_string(), *created));
    merged(plain, others, Position::lt)
        .skip_while(move |entry| from.is_some_and(|from| entry < from))
}

/// The point from which to scan one queue.
#[derive(Debug)]
struct Cursor {
    keys: Keys,
    claims: KeyRange,
    from: Position,
    /// Every available job before `from`, such as a returned job or a more urgent one. May also list jobs that have since been
    /// claimed or deleted.
    behind: BTreeSet<Position>,
}

impl Cursor {
    fn note_available(&mut self, job: Position) {
        if job >= self.from || !job.is_plain && Tags::of(&job.id).tenant != 0 {
            return;
        }
        self.behind.insert(job);
        if self.behind.len() > BEHIND_MAX
            && let Some(last) = self.behind.pop_last()
        {
            self.from = last;
        }
    }
}

/// The cursors of all queues, by name. A queue without claims has none.
#[derive(Debug, Default)]
pub(crate) struct Cursors(BTreeMap<Box<[u8]>, Cursor>);

/// Members with the same replicated state may have different cursors.
impl PartialEq for Cursors {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Cursors {
    /// Returns a queue's unclaimed jobs in delivery order.
    pub fn available<'a>(
        &'a self,
        index: &'a Index,
        keys: &'a Keys,
    ) -> impl Iterator<Item = Candidate> + use<'a> {
        let cursor = self.0.get(keys.name().as_bytes());
        let behind = cursor.into_iter().flat_map(|cursor| &cursor.behind);
        let behind = behind.filter(|job| job.is_available(index, keys)).cloned();
        let ahead = entries(index, keys, cursor.map(|cursor| &cursor.from));
        let ahead = ahead.filter(|job| !job.is_claimed(index, keys));
        behind.chain(ahead).map(|job| job.into_candidate(keys))
    }

    /// Moves a queue's cursor past the claimed jobs at its head.
    pub fn advance(&mut self, index: &Index, keys: &Keys) {
        let name = keys.name().as_bytes();
        let cursor = self.0.get_mut(name);
        let (mut claimed, mut reached) = (0, None);
        for job in entries(index, keys, cursor.as_ref().map(|cursor| &cursor.from)) {
            if !reached.insert(job).is_claimed(index, keys) {
                break;
            }
            claimed += 1;
        }
        match (cursor, reached) {
            (Some(cursor), reached) => {
                if let Some(from) = reached {
                    cursor.from = from;
                }
                while cursor
                    .behind
                    .first()
                    .is_some_and(|job| !job.is_available(index, keys))
                {
                    cursor.behind.pop_first();
                }
            }
            (None, Some(from)) if claimed >= CLAIMED_MIN => {
                let cursor = Cursor {
                    keys: keys.clone(),
                    claims: KeyRange::in_queue(keys, Dir::Claim),
                    from,
                    behind: BTreeSet::new(),
                };
                self.0.insert(name.into(), cursor);
            }
            (None, _) => {}
        }
    }

    /// Takes note of the jobs that a revision has made available. `index` includes the whole revision.
    pub fn record(&mut self, index: &Index, events: &[Event]) {
        if self.0.is_empty() {
            return;
        }
        for Event { kind, kv, .. } in events {
            let (queue, dir) = match (split_key(&kv.key), kind) {
                (Some(found @ (_, Dir::Job | Dir::Item)), EventKind::Put) if kv.version == 1 => {
                    found
                }
                (Some(found @ (_, Dir::Claim)), EventKind::Delete) => found,
                _ => continue,
            };
            let Some(cursor) = self.0.get_mut(queue) else {
                continue;
            };
            if dir == Dir::Claim && index.directories().under(&cursor.claims).directories(1) == 0 {
                self.0.remove(queue);
                continue;
            }
            let Some(id) = cursor.keys.id(dir, &kv.key) else {
                continue;
            };
            let created = |dir| {
                Some(
                    index
                        .get(cursor.keys.path(dir, id).as_bytes())?
                        .0
                        .create_revision,
                )
            };
            let entries = match dir {
                Dir::Claim => Candidate::DIRS.map(|dir| created(dir).map(|created| (dir, created))),
                _ => [Some((dir, kv.create_revision)), None],
            };
            for (dir, created) in entries.into_iter().flatten() {
                if let Some(job) = Position::new(dir, id.to_owned(), created) {
                    cursor.note_available(job);
                }
            }
        }
    }

    /// Checks each cursor against a scan of its whole queue.
    pub fn check(&self, index: &Index) -> Result<(), String> {
        for Cursor { keys, .. } in self.0.values() {
            let key = |job: Candidate| job.key;
            if !self
                .available(index, keys)
                .map(key)
                .eq(Self::default().available(index, keys).map(key))
            {
                return Err(format!(
                    "the cursor of queue {:?} differs from a scan",
                    keys.name()
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::RequestOp;
    use baton_proto::log::Command;
    use baton_proto::log::command::Op;
    use baton_recipes_core::txn;
    use bytes::Bytes;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::State;

    /// Lists the entries of unclaimed jobs by sorting all of them.
    fn sorted(state: &State, keys: &Keys) -> Vec<Bytes> {
        let mut jobs = Vec::new();
        for dir in Candidate::DIRS {
            for entry in state.index.live(&KeyRange::in_queue(keys, dir)) {
                if let Some(id) = keys.id(dir, entry.key())
                    && !state.exists(&keys.key(Dir::Claim, id))
                {
                    let created = entry.newest().create_revision;
                    jobs.push((&id[..5], created, id, Bytes::copy_from_slice(entry.key())));
                }
            }
        }
        jobs.sort();
        jobs.into_iter().map(|(.., key)| key).collect()
    }

    /// Writes or deletes any entry or claim, including malformed ones, as a client with raw transactions can.
    fn any_write(keys: &Keys, rng: &mut StdRng) -> RequestOp {
        let priority = ["00001", "00002", "00030", "7", "00002/x"][rng.random_range(0..5)];
        let dir = [Dir::Job, Dir::Item, Dir::Claim][rng.random_range(0..3)];
        let key = keys.key(dir, &format!("{priority}/{}", rng.random_range(0..12)));
        match rng.random_bool(0.5) {
            true => txn::put(&key, Bytes::new(), 0),
            false => txn::delete(&key),
        }
    }

    #[test]
    fn lookups_with_a_cursor_match_a_sorted_scan() {
        let keys = Keys::new("q").unwrap();
        let mut rounds_with_cursor = 0;
        for seed in 0..40 {
            let (mut rng, mut state) = (StdRng::seed_from_u64(seed), State::new());
            for round in 0..200 {
                let writes = (0..rng.random_range(0..8)).map(|_| any_write(&keys, &mut rng));
                let mut ops: Vec<_> = writes.collect();
                if rng.random_bool(0.3) {
                    state.queue_cursors.advance(&state.index, &keys);
                    let first = state.available_jobs(&keys).take(rng.random_range(0..9));
                    ops.extend(
                        first.map(|job| txn::put(&keys.key(Dir::Claim, &job.id), Bytes::new(), 0)),
                    );
                }
                let command = Command {
                    op: Some(Op::Txn(txn::when(Vec::new(), ops))),
                    ..Command::default()
                };
                state.apply(1, &command, None).outcome.unwrap();
                let found: Vec<_> = state.available_jobs(&keys).map(|job| job.key).collect();
                assert_eq!(found, sorted(&state, &keys), "seed {seed}, round {round}");
                rounds_with_cursor += state.queue_cursors.0.len();
            }
            let claims = txn::delete_prefix(&keys.key(Dir::Claim, ""));
            let command = Command {
                op: Some(Op::DeleteRange(claims)),
                ..Command::default()
            };
            state.apply(1, &command, None).outcome.unwrap();
            assert!(
                state.queue_cursors.0.is_empty(),
                "a cursor outlives the claims"
            );
        }
        assert!(rounds_with_cursor > 4000, "{rounds_with_cursor}");
    }
}
