//! History mutations of the event log: lost, duplicated, torn and phantom writes.

use bytes::Bytes;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;

use super::edit::{add_revision, change_events, draw, model, revision_of};
use crate::check::effects::{self, Kind};
use crate::check::known_revisions::KnownRevisions;
use crate::check::revisions;
use crate::history::{History, Operation, Outcome, Request, Response};
use crate::model::Change;

mutations! {
    KEYS:
    revisions::CHECKER {
        "no member reports a revision" => lose_revision,
        "a member reports only half of a transaction" => tear_at_one,
        "half of a transaction never happened" => tear_everywhere,
        "a transaction's effects are reordered" => reorder,
        "a member has a different value" => other_value,
        "key versions are wrong" => miscount_versions,
        "an event has the wrong previous value" => wrong_event_before,
        "an acknowledged write is lost and its revision reused" => forget_write,
        "an acknowledged write is applied twice" => repeat_acknowledged,
        "a write with an unknown outcome is applied twice" => repeat_unknown,
        "a write takes effect before it was invoked" => happen_too_early,
        "a failed write is applied" => do_refused,
        "a write appears that no client requested" => invent,
        "one key of a lease survives the end of the lease" => leave_leased,
    }
}

/// Picks the revision of an acknowledged transaction with more than one effect.
fn several(history: &History, rng: &mut SmallRng) -> Option<i64> {
    let model = model(history);
    let acknowledged = history.successes().filter_map(|(operation, response)| {
        let revision = response.header().revision;
        let wrote = effects::kind(operation) == Some(Kind::Write);
        (wrote && model.changes(revision).len() > 1).then_some(revision)
    });
    acknowledged.choose(rng)
}

fn lose_revision(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let end = model(history).revision();
    if end < 4 {
        return None;
    }
    let lost = rng.random_range(3..end);
    change_events(history, |events| {
        events.retain(|event| revision_of(event) != lost);
    });
    Some(())
}

fn tear_at_one(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let torn = several(history, rng)?;
    let mut done = false;
    change_events(history, |events| {
        let last = events.iter().rposition(|event| revision_of(event) == torn);
        if let Some(last) = last
            && !done
        {
            events.remove(last);
            done = true;
        }
    });
    done.then_some(())
}

fn tear_everywhere(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let torn = several(history, rng)?;
    change_events(history, |events| {
        if let Some(last) = events.iter().rposition(|event| revision_of(event) == torn) {
            events.remove(last);
        }
    });
    Some(())
}

fn reorder(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let revision = several(history, rng)?;
    change_events(history, |events| {
        let first = events
            .iter()
            .position(|event| revision_of(event) == revision);
        if let Some(first) = first {
            events.swap(first, first + 1);
        }
    });
    Some(())
}

/// Picks a revision that begins with a put.
fn put(history: &History, rng: &mut SmallRng) -> Option<i64> {
    let model = model(history);
    (2..=model.revision())
        .filter(|revision| matches!(model.changes(*revision), [Change::Put(_), ..]))
        .choose(rng)
}

fn other_value(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let revision = put(history, rng)?;
    let mut done = false;
    change_events(history, |events| {
        let event = events
            .iter_mut()
            .find(|event| revision_of(event) == revision);
        if let Some(kv) = event.and_then(|event| event.kv.as_mut())
            && !done
        {
            kv.value = Bytes::from_static(b"another");
            done = true;
        }
    });
    done.then_some(())
}

fn miscount_versions(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let revision = put(history, rng)?;
    change_events(history, |events| {
        let event = events
            .iter_mut()
            .find(|event| revision_of(event) == revision);
        if let Some(kv) = event.and_then(|event| event.kv.as_mut()) {
            kv.version += 1;
        }
    });
    Some(())
}

fn wrong_event_before(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let revision = put(history, rng)?;
    let mut done = false;
    change_events(history, |events| {
        for event in events {
            if revision_of(event) >= revision
                && let Some(before) = &mut event.prev_kv
            {
                before.value = Bytes::from_static(b"another");
                done = true;
                return;
            }
        }
    });
    done.then_some(())
}

fn forget_write(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let end = model(history).revision();
    let at = draw(history, rng, |operation| {
        matches!(&operation.outcome, Outcome::Ok(Response::Put(response))
            if response.header.unwrap_or_default().revision < end)
    })?;
    let Outcome::Ok(response) = &history.operations[at].outcome else {
        return None;
    };
    let forgotten = response.header().revision;
    change_events(history, |events| {
        events.retain(|event| revision_of(event) != forgotten);
        for kv in events.iter_mut().filter_map(|event| event.kv.as_mut()) {
            if kv.mod_revision > forgotten {
                kv.mod_revision -= 1;
            }
        }
    });
    Some(())
}

/// Duplicates a random put for which `wanted` holds.
fn repeat(
    history: &mut History,
    rng: &mut SmallRng,
    wanted: impl Fn(&Outcome, bool) -> bool,
) -> Option<()> {
    let model = model(history);
    let values: Vec<Bytes> = (2..=model.revision())
        .flat_map(|revision| model.changes(revision))
        .filter_map(|change| match change {
            Change::Put(kv) => Some(kv.value.clone()),
            Change::Delete(_) => None,
        })
        .collect();
    let at = draw(history, rng, |operation| match &operation.request {
        Request::Put(put) if !put.ignore_value => {
            wanted(&operation.outcome, values.contains(&put.value))
        }
        _ => false,
    })?;
    let Request::Put(put) = history.operations[at].request.clone() else {
        return None;
    };
    add_revision(history, |draft| {
        draft.set(&put.key, put.value, put.lease);
    });
    Some(())
}

fn repeat_acknowledged(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    repeat(history, rng, |outcome, _| matches!(outcome, Outcome::Ok(_)))
}

fn repeat_unknown(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    repeat(history, rng, |outcome, happened| {
        matches!(outcome, Outcome::Unknown(_)) && happened
    })
}

fn do_refused(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    repeat(history, rng, |outcome, _| {
        matches!(outcome, Outcome::Failed(_))
    })
}

fn happen_too_early(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let model = model(history);
    let known = KnownRevisions::of(history);
    let mut happened = Vec::new();
    for revision in 2..=model.revision() {
        for change in model.changes(revision) {
            if let Change::Put(kv) = change {
                happened.push((kv.value.clone(), known.made(revision)));
            }
        }
    }
    let made = |operation: &Operation| match &operation.request {
        Request::Put(put) => happened.iter().find(|(value, _)| *value == put.value),
        _ => None,
    };
    let at = draw(history, rng, |operation| {
        matches!(operation.outcome, Outcome::Unknown(_)) && made(operation).is_some()
    })?;
    let (_, made) = made(&history.operations[at])?;
    history.operations[at].called = made + 1;
    Some(())
}

fn invent(history: &mut History, _: &mut SmallRng) -> Option<()> {
    add_revision(history, |draft| {
        draft.set(
            &Bytes::from_static(b"register/x"),
            Bytes::from_static(b"invented"),
            0,
        );
    });
    Some(())
}

fn leave_leased(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let model = model(history);
    let end = (2..=model.revision())
        .filter(|revision| {
            let changes = model.changes(*revision);
            let goes = |change: &Change| {
                matches!(change, Change::Delete(key) if key.starts_with(b"lease/"))
            };
            changes.len() > 1 && changes.iter().all(goes)
        })
        .choose(rng)?;
    change_events(history, |events| {
        if let Some(first) = events.iter().position(|event| revision_of(event) == end) {
            events.remove(first);
        }
    });
    Some(())
}
