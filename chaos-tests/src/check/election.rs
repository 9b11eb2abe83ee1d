//! Election checker: each token has at most one leader, tokens increase, and a deposed leader cannot proclaim.
//!
//! * A successful campaign's key was first in its wait queue at some time during the call.
//! * The leader reported at a revision is first in the queue at that revision.
//! * A proclamation is written to the key with its token, or not at all.
//! * An observer sees every leader and proclamation exactly once, in order, and nothing else. As with any watch, it may miss
//!   only what was compacted first.
//!
//! The `exclusion` checker verifies that leaderships do not overlap in time.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use pb::request_op::Request as Op;

use super::compactions::Compactions;
use super::deleters::{Deleters, place};
use super::event_log::{self, EventLog};
use super::timing::Timing;
use super::wait_queue::{WaitQueue, lines};
use crate::history::{History, Observed, Operation, Outcome, Request, Response};
use crate::verdict::{Judgement, Violation};
use crate::workload::election::LINES;

/// The checker's name.
pub const CHECKER: &str = "election";

/// The guarantee, as shown in reports.
const PROMISE: &str = "Each fencing token has at most one leader, tokens increase, and a deposed leader cannot proclaim. \
     Observers see only actual leaders, and see each one once and in order unless it was compacted.";

/// Judges the elections of a history, with or without auto-compaction.
pub fn judge(history: &History, compacts_itself: bool) -> Judgement {
    let witness = event_log::gather(history);
    let lines = lines(&witness, LINES);
    let mut judge = Judge {
        judgement: Judgement::new(CHECKER, PROMISE),
        values: values(&witness),
        timing: Timing::of(history),
        compactions: Compactions::of(history, compacts_itself),
        end: witness.end(),
        lines,
    };
    if let Some(lost) = &witness.lost {
        judge.judgement.inconclusive.push(lost.clone());
    }
    judge.leaderships(&Deleters::of(history));
    for (op, response) in history.successes() {
        match (&op.request, response) {
            (Request::Campaign(request), Response::Campaign(response)) => {
                judge.campaign(op, request, response.leader.as_ref());
            }
            (Request::Leader(request), Response::Leader(response)) => {
                let revision = response.header.unwrap_or_default().revision;
                judge.leader(op, &request.name, revision, response.kv.as_ref());
            }
            _ => {}
        }
    }
    for op in &history.operations {
        judge.proclaim(op);
    }
    let mut observers: BTreeMap<u32, Vec<&Observed>> = BTreeMap::new();
    for observed in &history.observed {
        observers
            .entry(observed.observer)
            .or_default()
            .push(observed);
    }
    for reported in observers.values() {
        judge.observer(reported);
    }
    judge.judgement
}

struct Judge {
    judgement: Judgement,
    lines: BTreeMap<String, WaitQueue>,
    /// The writes to election keys, by revision.
    values: BTreeMap<i64, KeyValue>,
    timing: Timing,
    compactions: Compactions,
    /// The last revision of the log.
    end: i64,
}

fn values(witness: &EventLog) -> BTreeMap<i64, KeyValue> {
    let events = witness.revisions.iter().flat_map(|seen| &seen.events);
    events
        .filter(|event| event.r#type == 0)
        .filter_map(|event| event.kv.clone())
        .filter(|kv| kv.key.starts_with(LINES.as_bytes()))
        .map(|kv| (kv.mod_revision, kv))
        .collect()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Extracts the key, fencing token and value of a proclamation.
fn proclamation(request: &Request) -> Option<(&Bytes, i64, &Bytes)> {
    match request {
        Request::Proclaim(request) => {
            let leader = request.leader.as_ref()?;
            Some((&leader.key, leader.rev, &request.value))
        }
        Request::Txn(txn) => {
            let (Some(compare), Some(op)) = (txn.compare.first(), txn.success.first()) else {
                return None;
            };
            match (&compare.target_union, &op.request) {
                (
                    Some(pb::compare::TargetUnion::CreateRevision(token)),
                    Some(Op::RequestPut(put)),
                ) if *token > 0 && put.key.starts_with(LINES.as_bytes()) => {
                    Some((&put.key, *token, &put.value))
                }
                _ => None,
            }
        }
        _ => None,
    }
}

impl Judge {
    fn line(&self, name: &[u8]) -> Option<&WaitQueue> {
        let name = std::str::from_utf8(name).ok()?;
        self.lines.get(name.strip_prefix(LINES)?)
    }

    fn leaderships(&mut self, deleters: &Deleters) {
        for line in self.lines.values() {
            for place in line.holders() {
                self.judgement.count("leaderships", 1);
                let by_lease = place
                    .end
                    .is_some_and(|end| !deleters.may_have(&place.key, end, &self.timing));
                self.judgement
                    .count("leaderships that ended with a lease", usize::from(by_lease));
            }
        }
    }

    fn campaign(
        &mut self,
        op: &Operation,
        request: &baton_proto::v3electionpb::CampaignRequest,
        leader: Option<&baton_proto::v3electionpb::LeaderKey>,
    ) {
        if !request.name.starts_with(LINES.as_bytes()) {
            return;
        }
        self.judgement.count("campaigns won", 1);
        let key = place(&request.name, request.lease);
        let token = leader.map_or(0, |leader| leader.rev);
        let violation = |what: String| {
            let violation = Violation::new(what).by([op.id]).at(op.returned);
            violation.at_revision(token)
        };
        if leader.is_none_or(|leader| leader.key != key || leader.lease != request.lease) {
            let what = format!(
                "a campaign with lease {:x} returned the key of another lease",
                request.lease
            );
            self.judgement.violated(violation(what));
            return;
        }
        if token > self.end {
            self.beyond();
            return;
        }
        let name = text(&key);
        let place = self
            .line(&request.name)
            .and_then(|line| line.place(&key, token));
        let what = match place {
            None => format!("{name} won with token {token}, but no such key existed"),
            Some(place) => match (place.first, place.end) {
                (None, _) => {
                    format!("{name} won with token {token}, but was never first in the wait queue")
                }
                (Some(first), _) if self.timing.not_before(first) > op.returned => {
                    format!("{name} won with token {token} before it was first in the wait queue")
                }
                (_, Some(end)) if self.timing.known(end) < op.called => {
                    format!("{name} won with token {token} after its key had been deleted")
                }
                _ => return,
            },
        };
        self.judgement.violated(violation(what));
    }

    fn beyond(&mut self) {
        let what = "responses are newer than the last event that a witness saw";
        if !self.judgement.inconclusive.iter().any(|why| why == what) {
            self.judgement.inconclusive.push(what.into());
        }
    }

    fn leader(&mut self, op: &Operation, name: &[u8], revision: i64, kv: Option<&KeyValue>) {
        if !name.starts_with(LINES.as_bytes()) {
            return;
        }
        if revision > self.end {
            self.beyond();
            return;
        }
        self.judgement.count("leaders asked for", 1);
        let first = self.line(name).and_then(|line| line.first_at(revision));
        let reported = kv.map(|kv| (kv.key.clone(), kv.create_revision));
        let was = first.map(|first| (first.key.clone(), first.token));
        if reported != was {
            let words = |leader: Option<(Bytes, i64)>| {
                leader.map_or("nobody".into(), |(key, token)| {
                    format!("{} with token {token}", text(&key))
                })
            };
            let what = format!(
                "{} was reported as the leader at revision {revision}, but the leader was {}",
                words(reported),
                words(was)
            );
            let violation = Violation::new(what).by([op.id]).at(op.returned);
            self.judgement.violated(violation.at_revision(revision));
        }
    }

    fn proclaim(&mut self, op: &Operation) {
        let Some((key, token, value)) = proclamation(&op.request) else {
            return;
        };
        let accepted = match &op.outcome {
            Outcome::Ok(Response::Txn(response)) => response.succeeded,
            Outcome::Ok(_) => true,
            Outcome::Failed(_) => false,
            Outcome::Unknown(error) => {
                let refused = usize::from(error.message.contains("not leader"));
                self.judgement.count("proclamations refused", refused);
                false
            }
        };
        if let Outcome::Ok(Response::Txn(response)) = &op.outcome
            && !response.succeeded
        {
            self.judgement.count("proclamations refused", 1);
        }
        // Values are unique.
        let written = self
            .values
            .range(token + 1..)
            .map(|(_, kv)| kv)
            .find(|kv| kv.key == *key && kv.value == *value);
        let violation = |what: String| Violation::new(what).by([op.id]).at(op.returned);
        match written {
            Some(kv) if kv.create_revision != token => {
                let what = format!(
                    "{} proclaimed {} with token {token} after its leadership had ended, and the write took effect at \
                     revision {}",
                    text(key),
                    text(value),
                    kv.mod_revision
                );
                let revision = kv.mod_revision;
                self.judgement
                    .violated(violation(what).at_revision(revision));
            }
            Some(_) => self.judgement.count("proclamations", 1),
            None if accepted => {
                let newest = match &op.outcome {
                    Outcome::Ok(response) => response.header().revision,
                    _ => 0,
                };
                if newest > self.end {
                    self.beyond();
                    return;
                }
                let what = format!(
                    "{} proclaimed {} with token {token}, and the call succeeded, but the value was not written",
                    text(key),
                    text(value)
                );
                self.judgement.violated(violation(what));
            }
            None => {}
        }
    }

    fn observer(&mut self, reported: &[&Observed]) {
        let mut before: Option<&Observed> = None;
        for observed in reported {
            self.judgement.count("observed", 1);
            let is_new = before.is_none_or(|before| before.token != observed.token);
            self.judgement
                .count("leaders observed", usize::from(is_new));
            if observed.revision > self.end {
                self.beyond();
                return;
            }
            if let Some(what) = self.wrong(before, observed) {
                let what = format!(
                    "observer {} at member {} saw the leader {} with token {} and value {} at revision {}: {what}",
                    observed.observer,
                    observed.member,
                    observed.key,
                    observed.token,
                    observed.value,
                    observed.revision
                );
                let violation = Violation::new(what).at(observed.at);
                self.judgement
                    .violated(violation.at_revision(observed.revision));
            }
            before = Some(observed);
        }
    }

    /// Returns the violation, if any, in an observer's notification given its previous one.
    fn wrong(&self, before: Option<&Observed>, reported: &Observed) -> Option<String> {
        let written = self.values.get(&reported.revision).is_some_and(|kv| {
            kv.key == reported.key.as_bytes()
                && kv.create_revision == reported.token
                && kv.value == reported.value.as_bytes()
        });
        if !written {
            return Some("this value was never written".into());
        }
        let line = self.lines.get(&reported.election)?;
        let first = line
            .place(reported.key.as_bytes(), reported.token)
            .and_then(|place| place.first);
        let Some(first) = first else {
            return Some("this candidate was never the leader".into());
        };
        if reported.at < self.timing.not_before(first) {
            return Some("this candidate was not the leader yet".into());
        }
        let before = before?;
        if (reported.token, reported.revision) <= (before.token, before.revision) {
            return Some(format!(
                "it is not newer than the previous observation, with token {} at revision {}",
                before.token, before.revision
            ));
        }
        // The compact revision itself is still readable.
        let could_report = |revision: i64| !self.compactions.may_reach(revision + 1, reported.at);
        let skipped = line
            .holders()
            .filter(|place| before.token < place.token && place.token < reported.token)
            .find(|place| place.end.is_none_or(|end| could_report(end - 1)));
        if let Some(skipped) = skipped {
            return Some(format!(
                "the observer missed the leader with token {}",
                skipped.token
            ));
        }
        // Observers never see the values that a candidate had before it became leader.
        let from = if reported.token == before.token {
            before.revision + 1
        } else {
            self.value_at(reported, first)
        };
        let said_by = |observed: &Observed, kv: &KeyValue| {
            kv.create_revision == observed.token && kv.key == observed.key.as_bytes()
        };
        let of_before = self.values.range(before.revision + 1..).map(|(_, kv)| kv);
        let of_reported = self
            .values
            .range(from.min(reported.revision)..reported.revision);
        let missed = of_before
            .filter(|kv| reported.token != before.token && said_by(before, kv))
            .chain(
                of_reported
                    .map(|(_, kv)| kv)
                    .filter(|kv| said_by(reported, kv)),
            )
            .find(|kv| could_report(kv.mod_revision));
        missed.map(|kv| format!("the observer missed the value {}", text(&kv.value)))
    }

    /// Returns the revision of the value with which a candidate became leader.
    fn value_at(&self, reported: &Observed, first: i64) -> i64 {
        let until = self.values.range(reported.token..=first).rev();
        until
            .map(|(_, kv)| kv)
            .find(|kv| kv.key == reported.key.as_bytes())
            .map_or(reported.token, |kv| kv.mod_revision)
    }
}
