//! Collects the events of jobs. A queue step reports them. For a plain transaction they are inferred from the order of its writes.
//!
//! A worker's outcome deletes the job's claim and attempt keys and then its entry. A cancellation deletes the same keys, but the
//! entry first. The operation after the entry's deletion tells whether the payload survives, and thus whether the attempt failed.

use baton_recipes_core::job_queue::{Dir, PREFIX, split_key};
use baton_state_machine::{Effect, Event, EventKind};
use batond_base::telemetry::metrics::recipes::JobEvent;

use super::{AppliedEntry, Cause};

/// The effect on a queue of a job's event, or of a key's creation or deletion.
#[derive(Debug)]
pub(super) struct Change<'a> {
    pub queue: &'a str,
    pub event: Option<JobEvent>,
    /// Change in the number of jobs that are not dead.
    pub depth: i32,
    /// Change in the number of dead jobs.
    pub dead: i32,
}

/// The creation or deletion of a key of a queue.
#[derive(Clone, Copy)]
struct JobKey<'a> {
    queue: &'a str,
    dir: Dir,
    id: &'a [u8],
    is_created: bool,
}

impl<'a> JobKey<'a> {
    fn parse(event: &'a Event) -> Option<Self> {
        let (queue, dir) = split_key(&event.kv.key)?;
        let below = &event.kv.key[PREFIX.len() + queue.len() + 1..];
        let slash = below.iter().position(|byte| *byte == b'/')?;
        let is_created = event.kind == EventKind::Put;
        (is_created == event.previous.is_none()).then_some(Self {
            queue: str::from_utf8(queue).ok()?,
            dir,
            id: &below[slash + 1..],
            is_created,
        })
    }
}

/// Returns the changes that `entry` made to queues.
pub(super) fn changes<'a>(entry: &AppliedEntry<'a>) -> impl Iterator<Item = Change<'a>> + use<'a> {
    let cause = entry.cause;
    let of_keys = entry.revisions.iter().flat_map(move |revision| {
        let events = &revision.events;
        (0..events.len()).filter_map(move |at| change(events, at, cause))
    });
    let reports = entry.effects.iter().filter_map(|effect| match effect {
        Effect::JobsChanged { queue, events } => Some((queue, events)),
        _ => None,
    });
    of_keys.chain(reports.flat_map(|(queue, events)| {
        events.iter().map(move |event| Change {
            queue,
            event: Some(*event),
            depth: 0,
            dead: 0,
        })
    }))
}

fn change(events: &[Event], at: usize, cause: Cause) -> Option<Change<'_>> {
    let key = JobKey::parse(&events[at])?;
    // The directory of an adjacent event of the same job, and whether that event created its key.
    let adjacent = |offset: isize| {
        let other = JobKey::parse(events.get(at.checked_add_signed(offset)?)?)?;
        (other.queue == key.queue && other.id == key.id).then_some((other.dir, other.is_created))
    };
    let is_outcome = || {
        cause == Cause::Other && matches!(adjacent(-1), Some((Dir::Claim | Dir::Attempt, false)))
    };
    let event = match (key.dir, key.is_created) {
        _ if cause == Cause::QueueStep => None,
        (Dir::Job, true) => Some(JobEvent::Pushed),
        (Dir::Body, true) if adjacent(-1) != Some((Dir::Job, false)) => Some(JobEvent::Pushed),
        (Dir::Job, false) if is_outcome() => Some(match adjacent(1) {
            Some((Dir::Body, true)) => JobEvent::Failed,
            _ => JobEvent::Completed,
        }),
        (Dir::Item, false) if is_outcome() => Some(match adjacent(1) {
            Some((Dir::Body, false)) => JobEvent::Completed,
            _ => JobEvent::Failed,
        }),
        (Dir::Dead, true) => Some(JobEvent::DeadLettered),
        (Dir::Claim, false) if cause == Cause::Expiry => Some(JobEvent::ClaimExpired),
        _ => None,
    };
    let sign = if key.is_created { 1 } else { -1 };
    // Every job has its payload in exactly one of these two directories, and a dead job keeps it.
    let (depth, dead) = match key.dir {
        Dir::Job | Dir::Body => (sign, 0),
        Dir::Dead => (-sign, sign),
        _ => (0, 0),
    };
    (event.is_some() || depth != 0).then_some(Change {
        queue: key.queue,
        event,
        depth,
        dead,
    })
}
