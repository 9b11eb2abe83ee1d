//! Merges the witnesses' streams into one log of all key changes.
//!
//! A witness watches all keys at one member from the first revision. Other witnesses fill the gaps that compaction leaves in a
//! stream. A revision that no witness saw, although none has a gap there, never existed.

use std::collections::BTreeMap;

use baton_proto::mvccpb::Event;

use crate::history::{History, Nanos, WatchEvent, WatchStep};
use crate::model::FIRST_REVISION;
use crate::verdict::Violation;

/// Workload name of the witnesses.
pub const WORKLOAD: &str = "witness";

/// The merged events of all witnesses.
#[derive(Debug, Default)]
pub struct EventLog {
    /// Every revision from 2 on, without a gap, in order.
    pub revisions: Vec<Revision>,
    /// Contradictions between witnesses, and revisions that a witness must have seen but did not.
    pub violations: Vec<Violation>,
    /// Why the log ends before the last revision that a witness saw.
    pub lost: Option<String>,
    /// Total number of events received.
    pub events: usize,
    /// Number of witnesses.
    pub witnesses: usize,
}

/// A revision.
#[derive(Debug, Clone)]
pub struct Revision {
    /// The events, in order.
    pub events: Vec<Event>,
    /// When it was first received.
    pub at: Nanos,
    /// The witness that received it first.
    pub watcher: u32,
}

impl EventLog {
    /// The last revision of the log.
    pub fn end(&self) -> i64 {
        FIRST_REVISION + i64::try_from(self.revisions.len()).unwrap_or(i64::MAX - FIRST_REVISION)
    }
}

/// The state of one witness while its events are read.
#[derive(Debug, Default)]
struct Reading {
    /// The next expected revision.
    next: i64,
    /// Fragments of an incomplete response.
    parts: Vec<Event>,
    /// Inclusive ranges of revisions that the witness saw completely.
    covered: Vec<(i64, i64)>,
}

/// Builds the event log of a history.
pub fn gather(history: &History) -> EventLog {
    let mut witness = EventLog::default();
    let mut readings: BTreeMap<u32, Reading> = BTreeMap::new();
    let mut seen: BTreeMap<i64, Revision> = BTreeMap::new();
    for step in history.watches.iter().filter(|s| s.workload == WORKLOAD) {
        let reading = readings.entry(step.watcher).or_default();
        match &step.step {
            WatchEvent::Asked(request) => {
                reading.parts.clear();
                reading.next = request.start_revision.max(FIRST_REVISION + 1);
            }
            WatchEvent::Received(response) => {
                reading.parts.extend(response.events.iter().cloned());
                witness.events += response.events.len();
                if !response.fragment {
                    let events = std::mem::take(&mut reading.parts);
                    take(&mut witness, reading, &mut seen, step, events);
                }
            }
            WatchEvent::ProgressAsked | WatchEvent::Cancelled | WatchEvent::Broken(_) => {
                reading.parts.clear();
            }
        }
    }
    witness.witnesses = readings.len();
    join(&mut witness, &readings, seen);
    witness
}

/// Processes a complete response of one witness.
fn take(
    witness: &mut EventLog,
    reading: &mut Reading,
    seen: &mut BTreeMap<i64, Revision>,
    step: &WatchStep,
    events: Vec<Event>,
) {
    let mut by_revision: BTreeMap<i64, Vec<Event>> = BTreeMap::new();
    for event in events {
        let revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        by_revision.entry(revision).or_default().push(event);
    }
    for (revision, events) in by_revision {
        if revision >= reading.next {
            match reading.covered.last_mut() {
                Some((_, to)) if *to + 1 == reading.next => *to = revision,
                _ => reading.covered.push((reading.next, revision)),
            }
            reading.next = revision + 1;
        }
        let Some(before) = seen.get_mut(&revision) else {
            let first = Revision {
                events,
                at: step.at,
                watcher: step.watcher,
            };
            seen.insert(revision, first);
            continue;
        };
        if !same(&before.events, &events) {
            witness.violations.push(
                Violation::new(format!(
                    "witnesses disagree on revision {revision}: it is {} for witness {}, but {} for witness {} at member {}",
                    format_events(&before.events),
                    before.watcher,
                    format_events(&events),
                    step.watcher,
                    step.member,
                ))
                .seen_by(before.watcher)
                .seen_by(step.watcher)
                .at_revision(revision)
                .at(step.at),
            );
        }
    }
}

/// Compares the events of two witnesses. Ignores `prev_kv`, which compaction can remove.
fn same(a: &[Event], b: &[Event]) -> bool {
    a.len() == b.len() && std::iter::zip(a, b).all(|(a, b)| a.r#type == b.r#type && a.kv == b.kv)
}

/// Formats events.
pub(super) fn format_events(events: &[Event]) -> String {
    let formatted: Vec<String> = events
        .iter()
        .map(|event| {
            let kv = event.kv.clone().unwrap_or_default();
            let key = String::from_utf8_lossy(&kv.key).into_owned();
            if event.r#type == 0 {
                format!("{key} = {}", String::from_utf8_lossy(&kv.value))
            } else {
                format!("{key} deleted")
            }
        })
        .collect();
    format!("[{}]", formatted.join(", "))
}

/// Merges the revisions into one log, up to the first gap.
fn join(witness: &mut EventLog, readings: &BTreeMap<u32, Reading>, seen: BTreeMap<i64, Revision>) {
    let mut next = FIRST_REVISION + 1;
    let mut seen = seen.into_iter().peekable();
    while let Some((revision, event)) = seen.next_if(|(revision, _)| *revision <= next) {
        if revision < next {
            witness.violations.push(
                Violation::new(format!("an event has the invalid revision {revision}"))
                    .seen_by(event.watcher)
                    .at(event.at),
            );
            continue;
        }
        witness.revisions.push(event);
        next += 1;
    }
    let Some((after, _)) = seen.next() else {
        return;
    };
    let past = readings.iter().find(|(_, reading)| {
        let mut covered = reading.covered.iter();
        covered.any(|(from, to)| *from <= next && next <= *to)
    });
    match past {
        Some((watcher, _)) => witness.violations.push(
            Violation::new(format!(
                "no event has revision {next}, although witness {watcher} saw revision {after} and no gap was reported"
            ))
            .seen_by(*watcher)
            .at_revision(next),
        ),
        None => {
            witness.lost = Some(format!(
                "no witness saw revisions {next} to {}: they were compacted first",
                after - 1
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb as pb;
    use baton_proto::mvccpb::KeyValue;

    use super::*;
    use crate::history::Error;

    fn watch_request(start_revision: i64) -> WatchEvent {
        WatchEvent::Asked(pb::WatchCreateRequest {
            start_revision,
            ..Default::default()
        })
    }

    fn event(revision: i64, value: &'static str) -> Event {
        Event {
            kv: Some(KeyValue {
                key: "a".into(),
                value: value.into(),
                mod_revision: revision,
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    fn received(revisions: impl IntoIterator<Item = i64>) -> WatchEvent {
        WatchEvent::Received(pb::WatchResponse {
            events: revisions.into_iter().map(|at| event(at, "1")).collect(),
            ..Default::default()
        })
    }

    fn broken() -> WatchEvent {
        WatchEvent::Broken(Error::new(14, "reset"))
    }

    /// Builds the event log of witnesses with these events.
    fn seen(witnesses: Vec<Vec<WatchEvent>>) -> EventLog {
        let mut history = History::default();
        for (watcher, steps) in (1..).zip(witnesses) {
            history
                .watches
                .extend(steps.into_iter().map(|step| WatchStep {
                    workload: WORKLOAD.into(),
                    watcher,
                    member: u64::from(watcher),
                    at: 0,
                    step,
                }));
        }
        gather(&history)
    }

    #[test]
    fn a_witness_fills_what_compaction_took_from_another() {
        let overtaken = vec![
            watch_request(1),
            received(2..4),
            broken(),
            watch_request(6),
            received(6..9),
        ];
        let witness = seen(vec![
            overtaken.clone(),
            vec![watch_request(1), received(2..7)],
        ]);
        assert_eq!((witness.end(), witness.lost), (8, None));
        assert_eq!(witness.violations, []);

        let witness = seen(vec![overtaken.clone(), overtaken]);
        assert_eq!(witness.end(), 3);
        assert!(witness.lost.is_some());
        assert_eq!(witness.violations, []);
    }

    #[test]
    fn parts_of_a_message_are_joined_unless_the_stream_breaks_between_them() {
        let part = |value| {
            WatchEvent::Received(pb::WatchResponse {
                events: vec![event(2, value)],
                fragment: true,
                ..Default::default()
            })
        };
        let torn = vec![
            watch_request(1),
            part("0"),
            broken(),
            watch_request(2),
            part("0"),
            received([2]),
        ];
        let witness = seen(vec![torn]);
        assert_eq!(witness.end(), 2);
        assert_eq!(witness.revisions[0].events.len(), 2);
        assert_eq!(witness.violations, []);
    }
}
