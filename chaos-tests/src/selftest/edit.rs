//! Helpers that find and edit the records of a history.

use baton_proto::mvccpb::{Event, KeyValue};
use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;

use crate::check::event_log;
use crate::history::{History, Nanos, Operation, Outcome, Request, Response, WatchEvent};
use crate::model::{Change, Draft, Model};

/// Returns a random operation for which `wanted` holds.
pub fn draw(
    history: &History,
    rng: &mut SmallRng,
    wanted: impl Fn(&Operation) -> bool,
) -> Option<usize> {
    let operations = history.operations.iter().enumerate();
    let wanted = operations.filter(|(_, operation)| wanted(operation));
    wanted.map(|(at, _)| at).choose(rng)
}

/// Applies `change` to responses, starting at a random operation, until it reports a change.
pub fn change_response(
    history: &mut History,
    rng: &mut SmallRng,
    mut change: impl FnMut(&Operation, &mut Response) -> bool,
) -> Option<()> {
    let first = draw(history, rng, |_| true)?;
    let (before, after) = history.operations.split_at_mut(first);
    let changed = after.iter_mut().chain(before).any(|operation| {
        let seen = operation.clone();
        match &mut operation.outcome {
            Outcome::Ok(response) => change(&seen, response),
            Outcome::Failed(_) | Outcome::Unknown(_) => false,
        }
    });
    changed.then_some(())
}

/// Builds the model from the witnesses' events.
pub fn model(history: &History) -> Model {
    let mut model = Model::new();
    for seen in event_log::gather(history).revisions {
        let mut draft = model.draft(model.revision());
        for event in &seen.events {
            let kv = event.kv.clone().unwrap_or_default();
            if event.r#type == 0 {
                draft.set(&kv.key, kv.value, kv.lease);
            } else {
                draft.remove(&kv.key);
            }
        }
        let changes = draft.into_changes();
        model.push(changes);
    }
    model
}

/// Applies `change` to the events of every response of every witness.
pub fn change_events(history: &mut History, mut change: impl FnMut(&mut Vec<Event>)) {
    for step in &mut history.watches {
        if step.workload == event_log::WORKLOAD
            && let WatchEvent::Received(response) = &mut step.step
        {
            change(&mut response.events);
        }
    }
}

/// Returns the highest revision at which the store may have been compacted before `at`.
pub fn floor(history: &History, at: Nanos) -> i64 {
    let compactions = history.operations.iter().filter_map(|op| match op.request {
        Request::Compact(request) if !matches!(op.outcome, Outcome::Failed(_)) => {
            (op.called < at).then_some(request.revision)
        }
        _ => None,
    });
    compactions.max().unwrap_or_default()
}

/// The revision of an event.
pub fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// Appends a revision to the witnesses' events.
pub fn add_revision(history: &mut History, change: impl FnOnce(&mut Draft<'_>)) {
    let model = model(history);
    let revision = model.revision() + 1;
    let mut draft = model.draft(model.revision());
    change(&mut draft);
    let events: Vec<Event> = draft
        .into_changes()
        .into_iter()
        .map(|change| match change {
            Change::Put(kv) => Event {
                r#type: 0,
                kv: Some(kv),
                prev_kv: None,
            },
            Change::Delete(key) => deletion(key, revision),
        })
        .collect();
    let Some(last) = history
        .watches
        .iter()
        .filter(|step| step.workload == event_log::WORKLOAD)
        .rfind(|step| matches!(&step.step, WatchEvent::Received(reported) if !reported.events.is_empty()))
    else {
        return;
    };
    let mut step = last.clone();
    if let WatchEvent::Received(response) = &mut step.step {
        response.events = events;
    }
    step.at += 1_000_000;
    history.watches.push(step);
}

fn deletion(key: Bytes, revision: i64) -> Event {
    Event {
        r#type: 1,
        kv: Some(KeyValue {
            key,
            mod_revision: revision,
            ..Default::default()
        }),
        prev_kv: None,
    }
}
