//! Finding the jobs that nobody has.
//!
//! What a look costs grows with the number of jobs that workers have, and not with the length of the queue: it reads the
//! claims, and so many of the oldest jobs of one priority that some of them have no claim. Which priority that is is known
//! from the last look. Most often it still is; if not, one more request finds it.

use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering};

use baton_client::mvccpb::{Event, KeyValue, event::EventType};
use baton_client::pb::range_request::{SortOrder, SortTarget};
use baton_client::{Compare, Delete, Get, Put, Txn, Watch, WatchError};
use bytes::Bytes;

use super::layout::{JobId, Layout};
use super::ticket::now;
use super::{Inner, MOST, Queue};
use crate::Error;
use crate::answers::{count, pairs, revision};

/// A job that nobody has, or had when somebody looked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Found {
    /// Under `job/` or `item/`.
    pub key: Bytes,
    pub created: i64,
    pub is_plain: bool,
}

/// What a look shows.
#[derive(Debug)]
pub(super) struct Look {
    /// In the order in which they are to be taken.
    pub free: Vec<Found>,
    /// Workers in line.
    pub waiting: usize,
    /// When the first of the delayed jobs is due.
    pub due: Option<u64>,
    /// What changed later is not in it.
    pub seen: i64,
}

impl Look {
    pub(super) fn is_due(&self) -> bool {
        self.due.is_some_and(|due| due <= now())
    }
}

/// What the last look taught. Wrong, it costs another request.
#[derive(Debug)]
pub(super) struct Memory {
    /// All of them, and workers in line.
    claims: AtomicUsize,
    /// How many of the oldest jobs of each kind have claims, and workers in line.
    taken: [AtomicUsize; 2],
    priority: AtomicU16,
}

impl Default for Memory {
    fn default() -> Self {
        Self {
            claims: AtomicUsize::new(0),
            taken: Default::default(),
            priority: AtomicU16::new(Queue::DEFAULT_PRIORITY),
        }
    }
}

/// What one request tells of one priority.
struct View {
    look: Look,
    /// The most urgent of all priorities that have jobs.
    first: Option<u16>,
    /// There are more jobs of this priority than were read.
    is_cut: bool,
}

/// The part of a key behind its kind: `<priority>/<id>`.
fn tails<'a>(found: &'a [KeyValue], prefix: &str) -> Vec<&'a [u8]> {
    let tail = |pair: &'a KeyValue| &pair.key[prefix.len().min(pair.key.len())..];
    found.iter().map(tail).collect()
}

fn limit(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

impl Inner {
    /// The first jobs that nobody has, and that are most urgent: so many, if there are.
    pub(super) async fn look(&self, most: usize) -> Result<Look, Error> {
        let mut is_sure = false;
        loop {
            let priority = self.memory.priority.load(Ordering::Relaxed);
            let view = self.view(priority, most).await?;
            let View {
                look,
                first,
                is_cut,
            } = view;
            if first.is_none() {
                return Ok(look);
            }
            // It read as many as there were claims before, and there are more now. Who took that for all there is would stand in
            // line beside jobs that nobody takes.
            if look.free.len() <= look.waiting && is_cut {
                continue;
            }
            if !look.free.is_empty() && (is_sure || first == Some(priority)) {
                return Ok(look);
            }
            match self.most_urgent().await? {
                None => {
                    let free = Vec::new();
                    return Ok(Look { free, ..look });
                }
                Some(same) if same == priority && !look.free.is_empty() => return Ok(look),
                Some(other) => {
                    self.memory.priority.store(other, Ordering::Relaxed);
                    is_sure = true;
                }
            }
        }
    }

    async fn view(&self, priority: u16, most: usize) -> Result<View, Error> {
        let layout = &self.layout;
        let kinds = [layout.jobs(), layout.items()];
        let taken = &self.memory.taken;
        let limits = taken
            .each_ref()
            .map(|taken| taken.load(Ordering::Relaxed) + most + 1);
        let first = |prefix: &String| Get::prefix(prefix).limit(1).keys_only();
        let oldest = |kind: usize| {
            Get::prefix(format!("{}{priority:05}/", kinds[kind]))
                .sort(SortTarget::Create, SortOrder::Ascend)
                .limit(limit(limits[kind]))
                .keys_only()
        };
        let txn = Txn::new()
            .then(Get::prefix(layout.claims()).keys_only())
            .then(Get::prefix(layout.line().prefix()).count_only())
            .then(first(&layout.delayed()))
            .then(first(&kinds[0]))
            .then(first(&kinds[1]))
            .then(oldest(0))
            .then(oldest(1));
        let answer = self
            .session()
            .txn_until_answered("to look for a job", &txn)
            .await?;
        // In key order, as the server gives them.
        let claims = tails(pairs(&answer, 0), &layout.claims());
        let waiting = usize::try_from(count(&answer, 1)).unwrap_or(usize::MAX);
        self.memory
            .claims
            .store(claims.len() + waiting, Ordering::Relaxed);
        let due = match pairs(&answer, 2).first() {
            Some(first) => Some(layout.delayed_job(&first.key)?.0),
            None => None,
        };
        let mut urgent = None;
        for found in [pairs(&answer, 3), pairs(&answer, 4)] {
            if let Some(first) = found.first() {
                let priority = layout.id(&first.key)?.priority();
                urgent = Some(urgent.map_or(priority, |other: u16| other.min(priority)));
            }
        }
        let mut free = Vec::new();
        // Where only the oldest of one kind are known, what is younger than these has to wait.
        let mut horizon = i64::MAX;
        for (kind, prefix) in kinds.iter().enumerate() {
            let found = pairs(&answer, 5 + kind);
            let is_cut = found.len() == limits[kind];
            if is_cut && let Some(last) = found.last() {
                horizon = horizon.min(last.create_revision);
            }
            let free_before = free.len();
            for (pair, tail) in found.iter().zip(tails(found, prefix)) {
                if claims.binary_search(&tail).is_err() {
                    free.push(Found {
                        key: pair.key.clone(),
                        created: pair.create_revision,
                        is_plain: kind == 0,
                    });
                }
            }
            let has_free = free.len() > free_before;
            let taken = match is_cut && !has_free {
                true => claims.len(),
                false => found.len() - (free.len() - free_before),
            };
            self.memory.taken[kind].store(taken + waiting, Ordering::Relaxed);
        }
        free.retain(|found| found.created <= horizon);
        // Those that were pushed together are in the order of their names.
        let tail = |found: &Found| {
            let kind = usize::from(!found.is_plain);
            found.key.slice(kinds[kind].len()..)
        };
        free.sort_by_cached_key(|found| (found.created, tail(found)));
        Ok(View {
            look: Look {
                free,
                waiting,
                due,
                seen: revision(answer.header.as_ref()),
            },
            first: urgent,
            is_cut: horizon != i64::MAX,
        })
    }

    /// The priority of the most urgent job that nobody has.
    async fn most_urgent(&self) -> Result<Option<u16>, Error> {
        let layout = &self.layout;
        let kinds = [layout.jobs(), layout.items()];
        let mut most = self.memory.claims.load(Ordering::Relaxed) + 1;
        loop {
            let first = |prefix: &String| Get::prefix(prefix).limit(limit(most)).keys_only();
            let txn = Txn::new()
                .then(Get::prefix(layout.claims()).keys_only())
                .then(first(&kinds[0]))
                .then(first(&kinds[1]));
            let answer = self
                .session()
                .txn_until_answered("to look for a job", &txn)
                .await?;
            let claims = tails(pairs(&answer, 0), &layout.claims());
            let mut urgent = None;
            let mut is_cut = false;
            for (kind, prefix) in kinds.iter().enumerate() {
                let found = pairs(&answer, 1 + kind);
                let free = tails(found, prefix)
                    .into_iter()
                    .position(|tail| claims.binary_search(&tail).is_err());
                match free {
                    Some(at) => {
                        let priority = layout.id(&found[at].key)?.priority();
                        urgent = Some(urgent.map_or(priority, |other: u16| other.min(priority)));
                    }
                    None => is_cut |= found.len() == most,
                }
            }
            if urgent.is_some() || !is_cut {
                return Ok(urgent);
            }
            most = 2 * claims.len().max(most);
        }
    }

    /// Makes jobs free whose time has come.
    pub(super) async fn free_due(&self) -> Result<(), Error> {
        let layout = &self.layout;
        let client = self.session.client();
        let first = || client.get(Get::prefix(layout.delayed()).limit(limit(MOST)));
        let tickets = self
            .session()
            .until_answered("to look for delayed jobs", first)
            .await?;
        let now = now();
        let mut txn = Txn::new();
        for ticket in &tickets.kvs {
            let (due, id) = layout.delayed_job(&ticket.key)?;
            if due > now {
                break;
            }
            // Others do the same, and a copy of this may come late.
            let free = Txn::new()
                .when(Compare::created_at(&ticket.key, ticket.create_revision))
                .then(Delete::key(&ticket.key))
                .then(Put::new(layout.item(&id), &ticket.value));
            txn = txn.then(free);
        }
        if txn.request.success.is_empty() {
            return Ok(());
        }
        self.session()
            .txn_until_answered("to free delayed jobs", &txn)
            .await?;
        Ok(())
    }

    /// Waits until there may be a job to take, or to wait for, that was not there at this revision.
    pub(super) async fn news_after(&self, seen: i64) -> Result<(), WatchError> {
        let (start, end) = self.layout.news();
        let watch = Watch::range(start, end).from(seen + 1).progress();
        let mut watcher = self.session.client().watch(watch).await?;
        loop {
            if is_news(&self.layout, &watcher.next().await?.events) {
                return Ok(());
            }
        }
    }
}

/// Whether a job came, or a claim ended and not its job with it.
fn is_news(layout: &Layout, events: &[Event]) -> bool {
    let (jobs, items, delayed) = (layout.jobs(), layout.items(), layout.delayed());
    let is_job = |key: &[u8]| key.starts_with(jobs.as_bytes()) || key.starts_with(items.as_bytes());
    let keys = |kind: EventType| {
        let of_kind = events.iter().filter(move |event| event.r#type() == kind);
        of_kind.filter_map(|event| event.kv.as_ref().map(|pair| &pair.key))
    };
    let id = |key: &Bytes| layout.id(key).ok();
    let done: Vec<JobId> = keys(EventType::Delete)
        .filter(|key| is_job(key))
        .filter_map(id)
        .collect();
    keys(EventType::Put).any(|key| is_job(key) || key.starts_with(delayed.as_bytes()))
        || keys(EventType::Delete)
            .filter(|key| key.starts_with(layout.claims().as_bytes()))
            .filter_map(id)
            .any(|claimed| !done.contains(&claimed))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: EventType, key: String) -> Event {
        Event {
            r#type: kind.into(),
            kv: Some(KeyValue {
                key: key.into(),
                ..Default::default()
            }),
            prev_kv: None,
        }
    }

    fn queue() -> (Layout, JobId) {
        let layout = Layout::new("mail".to_owned()).unwrap();
        (layout, JobId::new(3, "a-1".to_owned()))
    }

    #[test]
    fn a_push_and_the_end_of_a_claim_are_worth_a_look() {
        let (layout, id) = queue();
        for key in [layout.job(&id), layout.item(&id), layout.later(7, &id)] {
            assert!(is_news(&layout, &[event(EventType::Put, key)]));
        }
        let given_back = event(EventType::Delete, layout.claim(&id));
        assert!(is_news(&layout, &[given_back]));
    }

    #[test]
    fn a_claim_and_an_acknowledgement_wake_nobody() {
        let (layout, id) = queue();
        let claimed = event(EventType::Put, layout.claim(&id));
        assert!(!is_news(&layout, &[claimed]));
        for job in [layout.job(&id), layout.item(&id)] {
            let done = event(EventType::Delete, job);
            let given_up = event(EventType::Delete, layout.claim(&id));
            assert!(!is_news(&layout, &[given_up, done]));
        }
    }
}
