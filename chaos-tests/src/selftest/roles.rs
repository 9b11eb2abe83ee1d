//! History mutations of authorization decisions.

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::{Event, KeyValue};
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use tonic::Code;

use super::edit::draw;
use crate::check::known_revisions::KnownRevisions;
use crate::check::roles::CHECKER;
use crate::history::{Error, History, Nanos, Operation, Outcome, Request, Response, WatchEvent};
use crate::workload::register::REGISTER;
use crate::workload::roles::ROLES;

mutations! {
    ROLES:
    CHECKER {
        "a user reads without permission" => read,
        "a user writes without permission" => write,
        "a forbidden write with an unknown outcome is applied" => apply_unauthorized_write,
        "a permitted request is denied" => refuse,
        "a watch receives events after its permission is revoked" => leak_event,
        "a watch stays open after its permission is revoked" => go_on,
    }
}

/// The error for a denied request.
const FORBIDDEN: &str = "etcdserver: permission denied";

/// Whether no rule changed between two times.
fn is_settled(history: &History, from: Nanos, to: Nanos) -> bool {
    let mut changes = history.operations.iter().filter(|op| is_change(op));
    !changes.any(|change| change.called <= to && from <= change.returned)
}

fn is_change(operation: &Operation) -> bool {
    matches!(
        operation.request,
        Request::UserGrantRole(_)
            | Request::UserRevokeRole(_)
            | Request::RoleDelete(_)
            | Request::RoleGrantPermission(_)
            | Request::RoleRevokePermission(_)
    )
}

fn is_refused(operation: &Operation) -> bool {
    matches!(&operation.outcome, Outcome::Failed(error) if error.message == FORBIDDEN)
}

/// Turns a request that was denied under stable permissions into a success.
fn allow_denied(
    history: &mut History,
    rng: &mut SmallRng,
    make_response: impl Fn(&Request, pb::ResponseHeader) -> Option<Response>,
) -> Option<()> {
    let known = KnownRevisions::of(history);
    let header = |operation: &Operation| pb::ResponseHeader {
        revision: known.before(operation.called) + 1,
        ..Default::default()
    };
    let drawn = draw(history, rng, |operation| {
        is_refused(operation)
            && make_response(&operation.request, header(operation)).is_some()
            && is_settled(history, operation.called, operation.returned)
    });
    let operation = drawn.map(|at| &mut history.operations[at])?;
    let given = make_response(&operation.request, header(operation));
    given.map(|make_response| operation.outcome = Outcome::Ok(make_response))
}

fn read(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    allow_denied(history, rng, |request, header| match request {
        Request::Range(range) if !range.serializable && range.range_end.is_empty() => {
            Some(Response::Range(pb::RangeResponse {
                header: Some(header),
                ..Default::default()
            }))
        }
        _ => None,
    })
}

fn write(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    allow_denied(history, rng, |request, header| match request {
        Request::Put(_) => Some(Response::Put(pb::PutResponse {
            header: Some(header),
            prev_kv: None,
        })),
        _ => None,
    })
}

/// Replaces the value of a put with one that an unauthorized user tried to write.
fn apply_unauthorized_write(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let is_put = |op: &Operation| op.workload == ROLES && matches!(op.request, Request::Put(_));
    let next_put = |refused: &Operation| {
        let mut later = history.operations.iter().filter(|op| {
            is_put(op) && op.called > refused.returned && matches!(op.outcome, Outcome::Ok(_))
        });
        let next = later.next()?;
        // A put that keeps the previous value cannot be traced to its caller.
        let has_value = matches!(&next.request, Request::Put(put) if !put.value.is_empty());
        (has_value && is_settled(history, refused.called, next.returned)).then_some(next)
    };
    let at = draw(history, rng, |operation| {
        is_refused(operation) && is_put(operation) && next_put(operation).is_some()
    })?;
    let Some(Request::Put(done)) = next_put(&history.operations[at]).map(|op| op.request.clone())
    else {
        return None;
    };
    let refused = &mut history.operations[at];
    refused.outcome = Outcome::Unknown(Error::new(Code::Unavailable as i32, "no response"));
    if let Request::Put(put) = &mut refused.request {
        put.value = done.value;
    }
    Some(())
}

fn refuse(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let at = draw(history, rng, |operation| {
        let is_put = matches!(operation.request, Request::Put(_));
        operation.workload == REGISTER && is_put && matches!(operation.outcome, Outcome::Ok(_))
    })?;
    let refusal = Error::new(Code::PermissionDenied as i32, FORBIDDEN);
    history.operations[at].outcome = Outcome::Failed(refusal);
    Some(())
}

/// Picks the cancellation of a watch whose permission was revoked by the most recent change.
fn lost_right(history: &History, rng: &mut SmallRng, after: Nanos) -> Option<usize> {
    let steps = history.watches.iter().enumerate();
    let ends = steps.filter(|(_, step)| {
        let is_end = matches!(
            &step.step,
            WatchEvent::Received(response) if response.canceled && !response.created
        );
        let changes = history.operations.iter().filter(|op| is_change(op));
        let last = changes.take_while(|change| change.called < step.at).last();
        let takes = last.is_some_and(|last| {
            let given = matches!(
                last.request,
                Request::UserGrantRole(_) | Request::RoleGrantPermission(_)
            );
            !given && matches!(last.outcome, Outcome::Ok(_))
        });
        step.workload == ROLES && step.at > after && is_end && takes
    });
    ends.map(|(at, _)| at).choose(rng)
}

fn leak_event(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let at = lost_right(history, rng, 0)?;
    let WatchEvent::Received(response) = &mut history.watches[at].step else {
        return None;
    };
    let revision = response.header.unwrap_or_default().revision + 1;
    *response = pb::WatchResponse {
        header: response.header,
        watch_id: response.watch_id,
        events: vec![Event {
            kv: Some(KeyValue {
                mod_revision: revision,
                ..Default::default()
            }),
            ..Default::default()
        }],
        ..Default::default()
    };
    Some(())
}

/// Keeps a watch going after its permission was revoked. Permissions revoked after the load has ended are never granted again.
fn go_on(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    const LONG: Nanos = 11_000_000_000;
    let changes = history.operations.iter().filter(|op| is_change(op));
    let given = changes.filter(|change| !matches!(change.request, Request::RoleDelete(_)));
    let last = given.map(|change| change.returned).max();
    let at = lost_right(history, rng, last.unwrap_or_default())?;
    let end = &mut history.watches[at];
    end.at += LONG;
    end.step = WatchEvent::Cancelled;
    Some(())
}
