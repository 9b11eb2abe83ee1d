//! Authorization checker: the server permits exactly what a user's roles allow, and cancels a watch when its permission is
//! revoked.
//!
//! Permissions may change while a request is in flight, so the request is checked against all rules that may have been in
//! effect when it executed. A response's revision gives that time. An indeterminate write is located by its value in the event
//! log.

mod needs;
mod rules;
mod tokens;

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::mvccpb::event::EventType;
use bytes::Bytes;

use self::needs::{Access, Need, Span};
use self::rules::{Certainty, Moment, Rules, State};
use super::effects::{self, Kind};
use super::known_revisions::KnownRevisions;
use super::timing::Timing;
use super::watch::subscription::{self, Subscription};
use crate::history::{CallerId, History, Nanos, Operation, Outcome, WatchEvent};
use crate::verdict::{Judgement, Violation};
use crate::workload::roles::ROLES;
use crate::workload::witness::WITNESS;

/// The checker's name.
pub const CHECKER: &str = "roles";

/// The error for a denied request.
const FORBIDDEN: &str = "permission denied";

/// Maximum time that a watch may outlive its permission when no fault delays the cancellation. Servers cancel immediately; the
/// bound only has to distinguish late from never on a busy machine.
const DELAY_MAX: Nanos = 10_000_000_000;

/// Checks a history.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(
        CHECKER,
        "Users can read and write exactly what their roles permit, and a watch ends when its user loses the permission.",
    );
    let changes = Vec::from_iter(history.operations.iter().filter(|op| rules::is_change(op)));
    if changes.is_empty() {
        return judgement;
    }
    let known = KnownRevisions::of(history);
    let users = BTreeSet::from_iter(history.users.values());
    let of_user = |user| Some((user, Rules::of(String::as_str(user), &changes, &known)?));
    let Some(rules): Option<BTreeMap<_, _>> = users.into_iter().map(of_user).collect() else {
        return judgement;
    };
    judgement.count("changes of rules", changes.len());
    let written = written(history);
    for operation in &history.operations {
        let Some(user) = history.users.get(&CallerId::Client(operation.client)) else {
            continue;
        };
        if let Some(what) = wrong(operation, user, &rules[user], &written, &mut judgement) {
            judgement.violated(
                Violation::new(format!(
                    "{} {} of {user} at member {} {what}",
                    operation.request.name(),
                    operation.id,
                    operation.member
                ))
                .by([operation.id])
                .at(operation.returned),
            );
        }
    }
    tokens::judge(history, &mut judgement);
    let timing = Timing::of(history);
    for subscription in &subscription::sort(history).subscriptions {
        let Some(user) = history.users.get(&CallerId::Watcher(subscription.watcher)) else {
            continue;
        };
        if let Some(violation) =
            forbidden_watch(subscription, user, &rules[user], &timing, &mut judgement)
        {
            judgement.violated(violation.seen_by(subscription.watcher));
        }
    }
    judgement
}

/// Returns the violation in an operation's response, if any.
fn wrong(
    operation: &Operation,
    user: &str,
    rules: &Rules,
    written: &BTreeMap<&Bytes, i64>,
    judged: &mut Judgement,
) -> Option<String> {
    let needs = needs::of(&operation.request)?;
    let may = |rules: &State, certainty| {
        let mut needs = needs.iter();
        needs.all(|need| rules.may(user, need, certainty))
    };
    let Operation {
        called, returned, ..
    } = *operation;
    let moment = match &operation.outcome {
        Outcome::Failed(error) if error.message.contains(FORBIDDEN) => {
            if effects::may_be_old(&operation.request) {
                // Denied by a member that may not have applied the newer rules.
                judged.count("refused by old rules, perhaps", 1);
                return None;
            }
            judged.count("refused", 1);
            let moment = Moment {
                from: called,
                to: returned,
                above: 0,
                below: i64::MAX,
            };
            let mut all = rules.at(&moment);
            let is_allowed = all.all(|rules| may(rules, Certainty::Surely));
            return is_allowed.then(|| {
                "was denied, although its user had the permission throughout the call".to_owned()
            });
        }
        Outcome::Failed(_) => return None,
        Outcome::Ok(response) => {
            let revision = response.header().revision;
            let (from, above, below) = match effects::kind(operation)? {
                Kind::Write => (called, revision, revision - 1),
                Kind::Read => (called, revision, revision),
                Kind::SerializableRead => (0, revision, revision),
            };
            Moment {
                from,
                to: returned,
                above,
                below,
            }
        }
        Outcome::Unknown(_) if operation.workload == ROLES => {
            let puts = effects::writes_of(&operation.request).puts;
            let revision = puts.iter().find_map(|put| written.get(&put.value))?;
            judged.count("writes found by their values", 1);
            Moment {
                from: called,
                to: Nanos::MAX,
                above: *revision,
                below: revision - 1,
            }
        }
        Outcome::Unknown(_) => return None,
    };
    judged.count("allowed", 1);
    let is_forbidden = !rules
        .at(&moment)
        .any(|rules| may(rules, Certainty::Perhaps));
    is_forbidden.then(|| {
        format!(
            "took effect at revision {}, although its user lacked the permission",
            moment.above
        )
    })
}

/// Maps each value of the workload to the revision at which the witnesses saw it written.
fn written(history: &History) -> BTreeMap<&Bytes, i64> {
    let steps = history
        .watches
        .iter()
        .filter(|step| step.workload == WITNESS);
    let events = steps.flat_map(|step| match &step.step {
        WatchEvent::Received(response) => &response.events[..],
        _ => &[],
    });
    let puts = events.filter(|event| event.r#type == EventType::Put as i32);
    let kvs = puts.filter_map(|event| event.kv.as_ref());
    let ours = kvs.filter(|kv| kv.key.starts_with(ROLES.as_bytes()) && !kv.value.is_empty());
    let mut written = BTreeMap::new();
    for kv in ours {
        // A put may keep the previous value.
        let first = written.entry(&kv.value).or_insert(kv.mod_revision);
        *first = kv.mod_revision.min(*first);
    }
    written
}

/// Checks that a watch received no events that its user may not read, and did not outlive its permission.
fn forbidden_watch(
    subscription: &Subscription<'_>,
    user: &str,
    rules: &Rules,
    timing: &Timing,
    judged: &mut Judgement,
) -> Option<Violation> {
    let need = Need {
        access: Access::Read,
        span: Span::new(&subscription.request.key, &subscription.request.range_end),
    };
    let first = subscription.messages.first()?;
    for message in &subscription.messages {
        let revisions = message.events.iter().filter_map(|event| event.kv.as_ref());
        let Some(revision) = revisions.map(|kv| kv.mod_revision).max() else {
            continue;
        };
        judged.count("events told", message.events.len());
        // Events from while access was denied may be delivered once access is granted again.
        let since = Moment {
            from: 0,
            to: message.at,
            above: revision,
            below: i64::MAX,
        };
        let mut all = rules.at(&since);
        if !all.any(|rules| rules.may(user, &need, Certainty::Perhaps)) {
            let what = format!(
                "a watch of {user} at member {} received revision {revision} after its user had lost the permission",
                subscription.member
            );
            return Some(Violation::new(what).at_revision(revision).at(message.at));
        }
    }
    let mut ends = subscription.messages.iter().filter(|m| m.head.canceled);
    let ended = ends.next().map(|message| message.at);
    let is_refused = ended.is_some() && first.head.created && first.head.canceled;
    let ended_by_server = usize::from(ended.is_some() && !is_refused);
    judged.count("watches ended by the server", ended_by_server);
    judged.count("watches refused", usize::from(is_refused));
    let until = [ended, subscription.cancelled, subscription.broken];
    let until = until.into_iter().flatten().min()?;
    let forbidden = rules.forbidden(user, &need, first.at, until);
    let too_long = forbidden
        .into_iter()
        .find(|(from, to)| to - from > DELAY_MAX && timing.is_calm(*from, from + DELAY_MAX));
    too_long.map(|(from, to)| {
        let what = format!(
            "a watch of {user} at member {} stayed open for {} ms after its user had lost the permission",
            subscription.member,
            (to - from) / 1_000_000
        );
        Violation::new(what).at(to)
    })
}
