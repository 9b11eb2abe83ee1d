//! History mutations of key-value responses.

use std::collections::BTreeMap;
use std::mem;

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use pb::range_request::SortTarget;
use rand::rngs::SmallRng;

use super::edit::{change_response, draw, model};
use crate::check::effects::{self, Kind};
use crate::check::known_revisions::KnownRevisions;
use crate::check::{linearizable, real_time, revisions};
use crate::history::{
    History, MemberEvent, MemberStep, Nanos, Operation, Outcome, Request, Response,
};
use crate::model::covers;
use crate::workload::register::REGISTER;

mutations! {
    KEYS:
    revisions::CHECKER {
        "a write returns the previous revision" => lower_revision,
        "a read returns a stale value" => old_value,
        "a range omits a key" => leave_key_out,
        "a range is not sorted" => unsort,
        "a range has the wrong count" => miscount,
        "a truncated range does not set `more`" => no_more,
        "a write returns the wrong previous value" => wrong_before,
        "a deletion has the wrong count" => miscount_deleted,
        "a transaction takes the wrong branch" => wrong_branch,
    }
    real_time::CHECKER {
        "a linearizable read returns a stale revision" => stale_read,
        "serializable reads on one member are not monotonic" => go_back,
    }
    linearizable::CHECKER {
        "a read returns an overwritten value" => overwritten,
        "a read misses an earlier write" => not_found,
    }
    real_time::CHECKER {
        "the term in a member's response headers decreases" => |history, _| last_header(history).map(|header| header.raft_term = 1),
        "a member changes its ID" => |history, _| last_header(history).map(|header| header.member_id = 0xbad),
    }
}

/// Returns the header of a key-value response.
fn header(response: &mut Response) -> Option<&mut pb::ResponseHeader> {
    match response {
        Response::Range(response) => response.header.as_mut(),
        Response::Put(response) => response.header.as_mut(),
        Response::DeleteRange(response) => response.header.as_mut(),
        Response::Txn(response) => response.header.as_mut(),
        _ => None,
    }
}

fn lower_revision(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_response(history, rng, |operation, response| {
        if effects::kind(operation) != Some(Kind::Write) {
            return false;
        }
        header(response).is_some_and(|header| {
            header.revision -= 1;
            true
        })
    })
}

/// Applies `change` to range responses until it reports a change.
fn change_range(
    history: &mut History,
    rng: &mut SmallRng,
    mut change: impl FnMut(&Operation, &pb::RangeRequest, &mut pb::RangeResponse) -> bool,
) -> Option<()> {
    change_response(history, rng, |op, response| match (&op.request, response) {
        (Request::Range(request), Response::Range(response)) => change(op, request, response),
        _ => false,
    })
}

fn old_value(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let model = model(history);
    change_range(history, rng, |_, request, response| {
        if request.keys_only || request.serializable {
            return false;
        }
        let Some(kv) = response.kvs.first_mut() else {
            return false;
        };
        let old = model.get(&kv.key, kv.mod_revision - 1);
        old.map(|old| *kv = old.clone()).is_some()
    })
}

fn leave_key_out(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_range(history, rng, |_, _, response| response.kvs.pop().is_some())
}

fn unsort(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_range(history, rng, |_, request, response| {
        if response.kvs.len() < 2 || request.sort_target() != SortTarget::Key {
            return false;
        }
        response.kvs.swap(0, 1);
        true
    })
}

fn miscount(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_range(history, rng, |_, _, response| {
        response.count += 1;
        true
    })
}

fn no_more(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_range(history, rng, |_, _, response| mem::take(&mut response.more))
}

fn wrong_before(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_response(history, rng, |_, response| {
        let before = match response {
            Response::Put(response) => response.prev_kv.as_mut(),
            Response::DeleteRange(response) => response.prev_kvs.first_mut(),
            _ => None,
        };
        before.is_some_and(|before| {
            before.value = Bytes::from_static(b"another");
            true
        })
    })
}

fn miscount_deleted(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_response(history, rng, |_, response| {
        let Response::DeleteRange(response) = response else {
            return false;
        };
        response.deleted += 1;
        true
    })
}

fn wrong_branch(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    change_response(history, rng, |operation, response| {
        let Response::Txn(response) = response else {
            return false;
        };
        if effects::kind(operation) == Some(Kind::Write) {
            return false;
        }
        response.succeeded = !response.succeeded;
        true
    })
}

/// Serves a read from an older revision, which the header reports correctly.
fn read_again_at(history: &mut History, at: usize, revision: i64) -> Option<()> {
    let model = model(history);
    let operation = &mut history.operations[at];
    let mut draft = model.draft(revision);
    let (Some(Ok(mut again)), Outcome::Ok(response)) = (
        effects::evaluate(&operation.request, &mut draft),
        &mut operation.outcome,
    ) else {
        return None;
    };
    if !draft.into_changes().is_empty() {
        return None;
    }
    let mut was = response.header();
    was.revision = revision;
    match &mut again {
        Response::Range(again) => again.header = Some(was),
        Response::Txn(again) => again.header = Some(was),
        _ => return None,
    }
    *response = again;
    Some(())
}

fn stale_read(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let known = KnownRevisions::of(history);
    let at = draw(history, rng, |operation| {
        effects::kind(operation) == Some(Kind::Read)
            && known.before(operation.called) > 2
            && effects::old_revisions(&operation.request).is_empty()
    })?;
    let floor = known.before(history.operations[at].called);
    read_again_at(history, at, floor - 1)
}

fn go_back(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let turns: Vec<&MemberStep> = history
        .members
        .iter()
        .filter(|step| {
            matches!(
                step.event,
                MemberEvent::Started { .. } | MemberEvent::Ended { .. }
            )
        })
        .collect();
    // The newest revision that the member had shown since it was started.
    let shown = |operation: &Operation| {
        let turns = turns.iter().filter(|step| step.member == operation.member);
        let turns = turns.map(|step| step.at);
        let since = turns.filter(|at| *at < operation.returned).max();
        let responses = history.successes().filter(|(other, _)| {
            other.member == operation.member
                && Some(other.called) > since
                && other.returned < operation.called
                && effects::kind(other).is_some()
        });
        let shown = responses.map(|(_, response)| response.header().revision);
        shown.max().unwrap_or_default()
    };
    let at = draw(history, rng, |operation| {
        effects::kind(operation) == Some(Kind::SerializableRead)
            && effects::old_revisions(&operation.request).is_empty()
            && shown(operation) > 2
    })?;
    let shown = shown(&history.operations[at]);
    read_again_at(history, at, shown - 1)
}

/// Returns the header of the last key-value response.
fn last_header(history: &mut History) -> Option<&mut pb::ResponseHeader> {
    let mut operations = history.operations.iter_mut();
    match &mut operations.rfind(|op| effects::kind(op).is_some())?.outcome {
        Outcome::Ok(response) => header(response),
        Outcome::Failed(_) | Outcome::Unknown(_) => None,
    }
}

/// Returns the invocation and acknowledgement times of the write of each revision.
fn acknowledged(history: &History) -> BTreeMap<i64, (Nanos, Nanos)> {
    let succeeded = history.successes();
    let writes = succeeded.filter(|(op, _)| effects::kind(op) == Some(Kind::Write));
    writes
        .map(|(op, response)| (response.header().revision, (op.called, op.returned)))
        .collect()
}

/// Applies `change` to a single-key read whose response holds a previously acknowledged value.
fn change_settled_read(
    history: &mut History,
    rng: &mut SmallRng,
    mut change: impl FnMut(&Operation, &mut pb::RangeResponse) -> bool,
) -> Option<()> {
    let acknowledged = acknowledged(history);
    change_range(history, rng, |operation, request, response| {
        let plain = pb::RangeRequest {
            key: request.key.clone(),
            ..Default::default()
        };
        let [kv] = &response.kvs[..] else {
            return false;
        };
        let written = acknowledged.get(&kv.mod_revision);
        *request == plain
            && kv.key.starts_with(REGISTER.as_bytes())
            && written.is_some_and(|(_, returned)| *returned < operation.called)
            && change(operation, response)
    })
}

fn overwritten(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let model = model(history);
    // An indeterminate write may be ordered after the write that seemed to overwrite it.
    let acknowledged = acknowledged(history);
    change_settled_read(history, rng, |_, response| {
        let kv = &mut response.kvs[0];
        match model.get(&kv.key, kv.mod_revision - 1) {
            Some(old) if acknowledged.contains_key(&old.mod_revision) => {
                *kv = old.clone();
                true
            }
            _ => false,
        }
    })
}

fn not_found(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let acknowledged = acknowledged(history);
    let mut deletions = Vec::new();
    for op in &history.operations {
        let over = match op.outcome {
            Outcome::Ok(_) => op.returned,
            Outcome::Failed(_) => continue,
            Outcome::Unknown(_) => Nanos::MAX,
        };
        let own = effects::writes_of(&op.request).deletions.into_iter();
        deletions.extend(own.map(|deletion| (deletion.clone(), op.called, over)));
    }
    change_settled_read(history, rng, |read, response| {
        let kv = &response.kvs[0];
        let (written, _) = acknowledged[&kv.mod_revision];
        // A possible delete between the write and the read would explain a missing key.
        let may_be_gone = deletions.iter().any(|(deletion, called, over)| {
            covers(&deletion.key, &deletion.range_end, &kv.key)
                && written < *over
                && *called < read.returned
        });
        if may_be_gone {
            return false;
        }
        response.kvs.clear();
        response.count = 0;
        true
    })
}
