//! Derives acquisitions and releases from the keys of wait queues, so that every kind of client counts alike.
//!
//! The tracker remembers when each waiter joined, and asks the state whether the waiter holds. It has no times for waiters that
//! joined before it was created.

use std::collections::{BTreeMap, VecDeque};

use baton_proto::etcdserverpb::RangeRequest;
use baton_recipes_core::wait_queue::keys::{self, Range, SEMAPHORES};
use baton_recipes_core::wait_queue::{Position, Rule, lock, semaphore};
use baton_state_machine::{Archive, Event, KeyRange, State};
use batond_base::telemetry::metrics::recipes::LockEvent;
use bytes::Bytes;
use tokio::time::Instant;

use super::{AppliedEntry, Cause};

/// The waiters and holders of all locks, elections and semaphores. Its size is proportional to their live keys.
#[derive(Debug, Default)]
pub(super) struct Locks {
    /// The waiters of each queue by its prefix, oldest first. Holders are at the front.
    queues: BTreeMap<Bytes, VecDeque<Waiter>>,
    /// The queues that the current entry has changed. A field only to reuse the allocation.
    changed: Vec<Range>,
}

#[derive(Debug)]
struct Waiter {
    token: i64,
    lease: i64,
    rule: Rule,
    /// Whether this is a writer that also has a standby reader key.
    has_standby: bool,
    holds: bool,
    /// When the waiter acquired or, if it has not, when it joined.
    since: Instant,
}

impl Locks {
    /// Calls `report` with the name of the lock for everything that `entry` did to a wait queue.
    pub(super) fn observe(
        &mut self,
        entry: &AppliedEntry<'_>,
        mut report: impl FnMut(&str, LockEvent),
    ) {
        let mut report = |prefix: &[u8], event| report(name(prefix), event);
        // The oldest expired waiter of each queue among those that the tracker has not seen joining.
        let mut untracked: BTreeMap<Range, (i64, Rule)> = BTreeMap::new();
        for event in entry.revisions.iter().flat_map(|it| &it.events) {
            let (key, before) = (&event.kv.key, event.previous.as_ref().map(|it| it.known()));
            match before {
                None => {
                    if let Some(position) = position(key, event.kv.lease) {
                        report(&position.queue.0, LockEvent::Joined);
                        self.join(position, event, entry.time);
                    }
                }
                Some(before) if before.lease != event.kv.lease => {
                    let Some(Position { queue, rule, .. }) = position(key, before.lease) else {
                        continue;
                    };
                    let token = before.create_revision;
                    match self.leave(&queue.0, token, before.lease, rule) {
                        Left::Holder(since) => {
                            report(&queue.0, LockEvent::Released(entry.time - since));
                            if entry.cause == Cause::Expiry {
                                report(&queue.0, LockEvent::Expired);
                            }
                        }
                        Left::Untracked if entry.cause == Cause::Expiry => {
                            let oldest = untracked.entry(queue.clone()).or_insert((token, rule));
                            if token < oldest.0 {
                                *oldest = (token, rule);
                            }
                        }
                        Left::Untracked | Left::NoHolder => {}
                    }
                    self.changed.push(queue);
                }
                Some(_) => {}
            }
            self.changed.extend(queue_of_limit(key));
        }
        for ((start, end), (token, rule)) in untracked {
            let queue = KeyRange::new(start, end);
            if holds(entry, &queue, token, rule) {
                report(queue.start(), LockEvent::Expired);
            }
        }
        // The state is that after the whole entry, so it is consulted only now.
        for (start, end) in self.changed.drain(..) {
            let Some(waiters) = self.queues.get_mut(&start) else {
                continue;
            };
            let queue = KeyRange::new(start, end);
            for waiter in waiters.range_mut(waiters.partition_point(|it| it.holds)..) {
                if !holds(entry, &queue, waiter.token, waiter.rule) {
                    break;
                }
                report(
                    queue.start(),
                    LockEvent::Acquired(entry.time - waiter.since),
                );
                (waiter.holds, waiter.since) = (true, entry.time);
            }
        }
    }

    fn join(&mut self, position: Position, event: &Event, now: Instant) {
        let (token, lease, rule) = (event.kv.create_revision, event.kv.lease, position.rule);
        let waiters = self.queues.entry(position.queue.0.clone());
        // Most locks are not contended.
        let waiters = waiters.or_insert_with(|| VecDeque::with_capacity(1));
        match waiters.back_mut() {
            Some(writer) if (writer.token, writer.lease) == (token, lease) => {
                if writer.rule != rule && position.request().is_none() {
                    (writer.rule, writer.has_standby) = (Rule::Exclusive, true);
                }
            }
            _ => waiters.push_back(Waiter {
                token,
                lease,
                rule,
                has_standby: false,
                holds: false,
                since: now,
            }),
        }
        self.changed.push(position.queue);
    }

    fn leave(&mut self, prefix: &Bytes, token: i64, lease: i64, rule: Rule) -> Left {
        let Some(waiters) = self.queues.get_mut(prefix) else {
            return Left::Untracked;
        };
        let first = waiters.partition_point(|it| it.token < token);
        let mut same_token = waiters.range(first..).take_while(|it| it.token == token);
        let Some(at) = same_token.position(|it| it.lease == lease) else {
            return Left::Untracked;
        };
        let waiter = &mut waiters[first + at];
        if std::mem::take(&mut waiter.has_standby) {
            // The other key remains. Without its exclusive key, the writer has downgraded.
            if rule == Rule::Exclusive {
                waiter.rule = Rule::Shared;
            }
            return Left::NoHolder;
        }
        let left = match waiter.holds {
            true => Left::Holder(waiter.since),
            false => Left::NoHolder,
        };
        waiters.remove(first + at);
        if waiters.is_empty() {
            self.queues.remove(prefix);
        }
        left
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }
}

/// The effect of removing a key from a queue.
enum Left {
    /// A hold that began at this time has ended.
    Holder(Instant),
    NoHolder,
    Untracked,
}

/// Parses the key of a waiter. A candidate with a priority counts only once it joins the election's own queue.
fn position(key: &[u8], lease: i64) -> Option<Position> {
    let position = (lease != 0).then(|| Position::parse(key, lease))?;
    position.filter(|it| it.rule != Rule::Candidate)
}

/// Returns the name of the lock, election or semaphore whose queue has this prefix.
fn name(prefix: &[u8]) -> &str {
    let prefix = str::from_utf8(prefix).unwrap_or_default();
    match prefix.strip_prefix(SEMAPHORES) {
        Some(below) => below.split('/').next().unwrap_or(below),
        None => prefix.strip_suffix('/').unwrap_or(prefix),
    }
}

/// Returns the queue of the semaphore whose limit is stored in `key`.
fn queue_of_limit(key: &[u8]) -> Option<Range> {
    if !key.starts_with(SEMAPHORES.as_bytes()) {
        return None;
    }
    let directory = keys::semaphore(name(key));
    let is_limit = semaphore::limit_key(&directory) == key;
    is_limit.then(|| keys::range(semaphore::queue(&directory).as_bytes()))
}

/// Whether the keys older than `token` let a waiter hold.
fn holds(entry: &AppliedEntry<'_>, queue: &KeyRange, token: i64, rule: Rule) -> bool {
    let (state, prefix) = (entry.state, queue.start());
    match rule {
        Rule::Shared => {
            let readers = KeyRange::directory(&lock::readers(name(prefix).as_bytes()));
            state.predecessor_but(queue, &readers, token).is_none()
        }
        Rule::Permits(request) => {
            let limit = limit(state, entry.archive, name(prefix));
            let room = limit.and_then(|limit| limit.checked_sub(request.wanted));
            room.is_some_and(|room| state.permits_ahead(queue, token, room) <= u64::from(room))
        }
        Rule::Exclusive | Rule::Standby | Rule::Candidate => state.ahead(queue, token) == 0,
    }
}

fn limit(state: &State, archive: &dyn Archive, name: &str) -> Option<u32> {
    let request = RangeRequest {
        key: semaphore::limit_key(&keys::semaphore(name)),
        ..RangeRequest::default()
    };
    let mut scan = state.begin_range(&request).ok()?;
    scan.step(state, usize::MAX);
    semaphore::parse_limit(&scan.finish(archive).kvs.first()?.value)
}
