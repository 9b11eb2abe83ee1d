//! Model-based checker: revisions are unique, increase by one per mutating request and agree on all members. An
//! acknowledged write is never lost, and an indeterminate write is atomic.
//!
//! The checker replays the event log through the model. Every response must match the model at the response's revision. An
//! acknowledged write must account for its whole revision, and every revision must be due to one operation, the end of a lease,
//! or the lock and election services.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::mvccpb::Event;
use bytes::Bytes;

use super::attribution::{Explanations, Leases, Services, is_recipe_key};
use super::effects::{self, Kind};
use super::event_log::{self, EventLog, Revision};
use super::known_revisions::KnownRevisions;
use super::response_match::{self, format_kv};
use crate::history::{History, Operation, Outcome, Request, Response};
use crate::model::{Change, Model};
use crate::verdict::{Judgement, Violation};

/// The checker's name.
pub const CHECKER: &str = "revisions";

/// Judges a history.
pub fn judge(history: &History) -> Judgement {
    let witness = event_log::gather(history);
    let mut judgement = Judgement::new(
        CHECKER,
        "An acknowledged write is never lost, and a write with an unknown outcome is applied either completely or not at all. \
         Revisions are unique, increase by one for each request that changes data, and are the same on every member.",
    );
    judgement.violations.extend(witness.violations.clone());
    judgement.count("witness events", witness.events);
    judgement.count("revisions", witness.revisions.len());
    if witness.witnesses == 0 {
        judgement.inconclusive.push("the run had no witness".into());
    }
    judgement.inconclusive.extend(witness.lost.clone());

    let claims = claims(history, &mut judgement);
    let known = KnownRevisions::of(history);
    let model = Replay::new(history, &known, &claims, &mut judgement).replay(&witness);
    compare_responses(history, &model, &mut judgement);
    judgement
}

/// Indexes the acknowledged writes by their reported revision.
fn claims<'a>(
    history: &'a History,
    judgement: &mut Judgement,
) -> BTreeMap<i64, Vec<&'a Operation>> {
    let mut claims: BTreeMap<i64, Vec<&Operation>> = BTreeMap::new();
    for (operation, response) in history.successes() {
        if effects::kind(operation) == Some(Kind::Write) {
            let revision = response.header().revision;
            claims.entry(revision).or_default().push(operation);
            judgement.count("writes acknowledged", 1);
        }
    }
    for (revision, claiming) in &claims {
        if let [first, second, ..] = claiming[..] {
            judgement.violated(
                Violation::new(format!(
                    "revision {revision} was assigned to {} writes, including {} and {}",
                    claiming.len(),
                    named(first),
                    named(second)
                ))
                .by(claiming.iter().map(|op| op.id))
                .at_revision(*revision),
            );
        }
    }
    claims
}

/// Describes an operation briefly.
fn named(operation: &Operation) -> String {
    format!(
        "{} {} of client {} at member {}",
        operation.request.name(),
        operation.id,
        operation.client,
        operation.member
    )
}

/// Replays the event log against the model.
struct Replay<'a> {
    history: &'a History,
    claims: &'a BTreeMap<i64, Vec<&'a Operation>>,
    judgement: &'a mut Judgement,
    model: Model,
    leases: Leases,
    services: Services<'a>,
    explanations: Explanations<'a>,
}

impl<'a> Replay<'a> {
    fn new(
        history: &'a History,
        known: &'a KnownRevisions,
        claims: &'a BTreeMap<i64, Vec<&'a Operation>>,
        judgement: &'a mut Judgement,
    ) -> Self {
        Self {
            history,
            claims,
            judgement,
            model: Model::new(),
            leases: Leases::of(history),
            services: Services::of(history),
            explanations: Explanations::of(history, known),
        }
    }

    fn replay(mut self, witness: &EventLog) -> Model {
        for seen in &witness.revisions {
            self.step(seen);
        }
        let end = self.model.revision();
        let later = self.claims.range(end + 1..).count();
        if later > 0 && witness.lost.is_none() {
            self.judgement.inconclusive.push(format!(
                "{later} writes were acknowledged at revisions after {end}, where the witnesses' log ends"
            ));
        }
        for (revision, claiming) in self.claims.range(..=1) {
            self.judgement.violated(
                Violation::new(format!(
                    "writes were acknowledged with the invalid revision {revision}"
                ))
                .by(claiming.iter().map(|op| op.id)),
            );
        }
        self.settle(witness);
        self.model
    }

    /// Replays one revision.
    fn step(&mut self, seen: &Revision) {
        let base = self.model.revision();
        let revision = base + 1;
        let changes = self.changes(base, seen);
        let claiming = self.claims.get(&revision).map_or(&[][..], Vec::as_slice);
        for claim in claiming {
            self.judge_claim(claim, base, &changes, seen);
        }
        if claiming.is_empty() {
            if self.leases.ended(&changes) {
                self.judgement.count("lease ends", 1);
            } else if changes.iter().all(|change| is_recipe_key(change.key())) {
                self.judgement.count("revisions of recipes", 1);
            } else if !self.services.explain(&changes) {
                self.explanations.offer(&self.model, base, &changes);
            }
        }
        self.leases.follow(&changes);
        self.model.push(changes);
    }

    /// Derives the expected changes of a revision from the keys, values and leases of its events.
    fn changes(&mut self, base: i64, seen: &Revision) -> Vec<Change> {
        let mut draft = self.model.draft(base);
        for event in &seen.events {
            let kv = event.kv.clone().unwrap_or_default();
            let before = self.model.get(&kv.key, base);
            if event.prev_kv.is_some() && event.prev_kv.as_ref() != before {
                let said = event.prev_kv.as_ref().map(format_kv);
                self.judgement.violated(
                    Violation::new(format!(
                        "an event at revision {} has the previous value {}, expected {}",
                        base + 1,
                        said.unwrap_or_default(),
                        before.map_or_else(|| "nothing".into(), format_kv)
                    ))
                    .seen_by(seen.watcher)
                    .at_revision(base + 1)
                    .at(seen.at),
                );
            }
            let wrong = if is_put(event) {
                let now = draft.set(&kv.key, kv.value.clone(), kv.lease);
                (now != kv).then(|| format!("{}, expected {}", format_kv(&kv), format_kv(&now)))
            } else if draft.remove(&kv.key).is_none() {
                let key = String::from_utf8_lossy(&kv.key);
                Some(format!("the deletion of {key}, which did not exist"))
            } else {
                None
            };
            if let Some(wrong) = wrong {
                self.judgement.violated(
                    Violation::new(format!("an event at revision {} is {wrong}", base + 1))
                        .seen_by(seen.watcher)
                        .at_revision(base + 1)
                        .at(seen.at),
                );
            }
        }
        draft.into_changes()
    }

    /// Checks an acknowledged write against its reported revision.
    fn judge_claim(&mut self, claim: &Operation, base: i64, changes: &[Change], seen: &Revision) {
        let mut draft = self.model.draft(base);
        let evaluated = effects::evaluate(&claim.request, &mut draft);
        let wrong = match (evaluated, &claim.outcome) {
            (Some(Ok(model)), Outcome::Ok(response)) => {
                if draft.into_changes() == changes {
                    response_match::compare_response(&claim.request, &model, response).err()
                } else {
                    Some(format!(
                        "does not match the events of that revision: {}",
                        event_log::format_events(&seen.events)
                    ))
                }
            }
            (Some(Err(refusal)), _) => {
                Some(format!("should have failed at that revision: {refusal:?}"))
            }
            _ => None,
        };
        if let Some(wrong) = wrong {
            self.judgement.violated(
                Violation::new(format!(
                    "{}, acknowledged at revision {}, {wrong}",
                    named(claim),
                    base + 1
                ))
                .by([claim.id])
                .at_revision(base + 1)
                .at(claim.returned),
            );
        }
    }

    /// Attributes revisions to indeterminate operations, and reports those that remain unexplained.
    fn settle(&mut self, witness: &EventLog) {
        let settled = self.explanations.settle();
        self.judgement
            .count("unknown outcomes", self.explanations.unknown());
        self.judgement
            .count("unknown outcomes that happened", settled.happened);
        for revision in settled.unexplained {
            let at = usize::try_from(revision - 2).unwrap_or(usize::MAX);
            let Some(seen) = witness.revisions.get(at) else {
                continue;
            };
            let (hint, operations) = self.hint(&seen.events, revision);
            self.judgement.violated(
                Violation::new(format!(
                    "no operation explains revision {revision}, which is {}{hint}",
                    event_log::format_events(&seen.events)
                ))
                .by(operations)
                .seen_by(seen.watcher)
                .at_revision(revision)
                .at(seen.at),
            );
        }
    }

    /// Describes an unexplained revision: the operations that put its values, and the leases that it revoked.
    fn hint(&self, events: &[Event], revision: i64) -> (String, Vec<u64>) {
        let values: BTreeSet<&Bytes> = events
            .iter()
            .filter(|event| is_put(event))
            .filter_map(|event| Some(&event.kv.as_ref()?.value))
            .filter(|value| !value.is_empty())
            .collect();
        let mut hints = String::new();
        let mut operations = Vec::new();
        for operation in &self.history.operations {
            if let (Request::LeaseRevoke(revoke), Outcome::Ok(response)) =
                (&operation.request, &operation.outcome)
                && response.header().revision == revision
            {
                operations.push(operation.id);
                let all = self.model.scan(b"\0", b"\0", revision - 1);
                let keys = all.filter(|kv| kv.lease == revoke.id);
                let keys: Vec<_> = keys.map(|kv| String::from_utf8_lossy(&kv.key)).collect();
                hints += &format!(
                    "; operation {} revoked lease {:x} at this revision, and the lease had {}",
                    operation.id,
                    revoke.id,
                    if keys.is_empty() {
                        "no keys".to_owned()
                    } else {
                        keys.join(", ")
                    }
                );
                continue;
            }
            let writes = effects::writes_of(&operation.request);
            if !writes.puts.iter().any(|put| values.contains(&put.value)) {
                continue;
            }
            operations.push(operation.id);
            let outcome = match &operation.outcome {
                Outcome::Ok(response) => {
                    format!(
                        "was acknowledged at revision {}",
                        response.header().revision
                    )
                }
                Outcome::Failed(_) => "failed".into(),
                Outcome::Unknown(_) => {
                    "had an unknown outcome, but cannot have taken effect at this time, or twice"
                        .into()
                }
            };
            hints += &format!(
                "; its value is that of {}, which {outcome}",
                named(operation)
            );
        }
        (hints, operations)
    }
}

fn is_put(event: &Event) -> bool {
    event.r#type == 0
}

/// Compares every response that created no revision with the model at its revision.
fn compare_responses(history: &History, model: &Model, judgement: &mut Judgement) {
    let mut later = 0;
    for (operation, response) in history.successes() {
        match effects::kind(operation) {
            Some(Kind::Read | Kind::SerializableRead) => {}
            Some(Kind::Write) | None => continue,
        }
        let revision = response.header().revision;
        if revision > model.revision() {
            later += 1;
            continue;
        }
        judgement.count("reads compared", 1);
        if let Response::Txn(response) = response
            && !response.succeeded
        {
            judgement.count("comparisons that failed", 1);
        }
        let mut draft = model.draft(revision);
        let wrong = match effects::evaluate(&operation.request, &mut draft) {
            Some(Ok(_)) if revision < 1 => Some("has no revision".into()),
            Some(Ok(model)) => {
                response_match::compare_response(&operation.request, &model, response).err()
            }
            Some(Err(refusal)) => Some(format!("should have failed at that revision: {refusal:?}")),
            None => None,
        };
        if let Some(wrong) = wrong {
            judgement.violated(
                Violation::new(format!(
                    "the response to {} at revision {revision} {wrong}",
                    named(operation)
                ))
                .by([operation.id])
                .at_revision(revision)
                .at(operation.returned),
            );
        }
    }
    if later > 0 {
        judgement.inconclusive.push(format!(
            "{later} reads returned revisions after {}, where the witnesses' log ends",
            model.revision()
        ));
    }
}
