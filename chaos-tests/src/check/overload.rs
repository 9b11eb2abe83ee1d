//! Overload checker: an oversized request fails with the API's error, other clients are still served, and
//! heartbeats get through, so the leader stays.
//!
//! The last two are checked only while there is no fault and the host is not stalled.

use std::collections::BTreeMap;
use std::time::Duration;

use super::effects::needs_quorum;
use super::fault_spans::{self, FaultSpan};
use super::liveness::RECOVERY_TIMEOUT;
use crate::client::NO_RESPONSE;
use crate::history::{History, Member, MemberEvent, Nanos, Operation, Outcome, Request};
use crate::verdict::{Judgement, Violation};
use crate::workload::overload::{LARGEST_VALUE, WORKLOAD};

/// The checker's name.
pub const CHECKER: &str = "overload";

/// The guarantee, as shown in reports.
const PROMISE: &str =
    "Invalid input is rejected with the documented error, and no input crashes a server.";

/// `INVALID_ARGUMENT` from the server's size limit, and `RESOURCE_EXHAUSTED` from gRPC's.
const TOO_LARGE: [i32; 2] = [3, 8];

/// Minimum percentage of other clients' calls that get any response before their timeout. Checked from 100 calls on.
const SUCCESS_PERCENT_MIN: usize = 95;

/// With a shorter election timeout, a busy host alone can cause elections.
const STABLE_ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// How long after a fault or stall its effects are excused.
const AFTERMATH: Nanos = 5_000_000_000;

/// Checks a history. Fact keys: `taken`, `refused`, `without an answer`, `too large and refused`, `others served meanwhile`,
/// `others under load alone`, `looks at leaders under load alone`.
///
/// Leader stability is checked only if the election timeout is long enough.
pub fn judge(history: &History, election: Duration) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    let mut span: Option<(Nanos, Nanos)> = None;
    for op in history
        .operations
        .iter()
        .filter(|op| op.workload == WORKLOAD)
    {
        let (from, to) = span.unwrap_or((op.called, op.returned));
        span = Some((from.min(op.called), to.max(op.returned)));
        let fact = match &op.outcome {
            Outcome::Ok(_) => "taken",
            Outcome::Failed(_) => "refused",
            Outcome::Unknown(_) => "without an answer",
        };
        judgement.count(fact, 1);
        if is_too_large(op) {
            too_large(op, &mut judgement);
        }
    }
    if let Some((from, to)) = span {
        let others = history
            .successes()
            .filter(|(op, _)| op.workload != WORKLOAD && from <= op.called && op.returned <= to);
        judgement.count("others served meanwhile", others.count());
        let alone = QuietPeriods::new(history, from, to);
        others_are_served(&alone, &mut judgement);
        if election >= STABLE_ELECTION_TIMEOUT {
            leaders_stay(&alone, &mut judgement);
        }
    }
    judgement
}

/// The periods in which load was the only disturbance.
struct QuietPeriods<'a> {
    history: &'a History,
    fault_spans: Vec<FaultSpan>,
    /// The spans of leader transfer requests.
    moves: Vec<(Nanos, Nanos)>,
    from: Nanos,
    to: Nanos,
}

impl<'a> QuietPeriods<'a> {
    fn new(history: &'a History, from: Nanos, to: Nanos) -> Self {
        let operations = history.operations.iter();
        let moves = operations.filter(|op| matches!(op.request, Request::MoveLeader(_)));
        // An indeterminate transfer may take effect later.
        let end = |op: &Operation| match op.outcome {
            Outcome::Unknown(_) => op.returned.saturating_add(AFTERMATH),
            _ => op.returned,
        };
        Self {
            history,
            fault_spans: fault_spans::fault_spans(history).into_values().collect(),
            moves: moves.map(|op| (op.called, end(op))).collect(),
            from,
            to,
        }
    }

    /// Returns whether only load can explain the events from `from` to `to`.
    fn spans(&self, from: Nanos, to: Nanos) -> bool {
        let since = from.saturating_sub(AFTERMATH);
        self.from <= from
            && to <= self.to
            && !self.fault_spans.iter().any(|life| life.overlaps(since, to))
            && !fault_spans::stalled(self.history, since, to)
    }

    /// Returns whether a member may still be catching up after a fault.
    fn recovers(&self, member: Member, at: Nanos) -> bool {
        let since = at.saturating_sub(RECOVERY_TIMEOUT);
        let mut fault_spans = self.fault_spans.iter();
        fault_spans.any(|life| life.members.contains(&member) && life.overlaps(since, at))
    }
}

/// Returns whether the call timed out. An indeterminate error still counts as a response.
fn gave_up(op: &Operation) -> bool {
    matches!(&op.outcome, Outcome::Unknown(error) if error.message == NO_RESPONSE)
}

fn others_are_served(alone: &QuietPeriods<'_>, judgement: &mut Judgement) {
    let operations = alone.history.operations.iter();
    let others: Vec<&Operation> = operations
        .filter(|op| op.workload != WORKLOAD && needs_quorum(op))
        .filter(|op| alone.spans(op.called, op.returned) && !alone.recovers(op.member, op.called))
        .collect();
    let timed_out: Vec<&Operation> = others.iter().filter(|op| gave_up(op)).copied().collect();
    judgement.count("others under load alone", others.len());
    if others.len() < 100 || timed_out.len() * 100 <= others.len() * (100 - SUCCESS_PERCENT_MIN) {
        return;
    }
    let what = format!(
        "of {} calls by other clients during the overload, {} timed out",
        others.len(),
        timed_out.len()
    );
    let some = timed_out.iter().take(10).map(|op| op.id);
    judgement.violated(Violation::new(what).by(some).at(timed_out[0].returned));
}

fn leaders_stay(alone: &QuietPeriods<'_>, judgement: &mut Judgement) {
    // By term: the first member that claimed leadership and when, and the last claim in the previous term.
    let mut terms: BTreeMap<u64, (u64, Nanos, Nanos)> = BTreeMap::new();
    for step in &alone.history.members {
        if let MemberEvent::Status {
            leads: true, term, ..
        } = step.event
        {
            let (_, _, last) = terms.entry(term).or_insert((step.member, step.at, step.at));
            *last = step.at;
            let looked = usize::from(alone.spans(step.at, step.at));
            judgement.count("looks at leaders under load alone", looked);
        }
    }
    let terms: Vec<(u64, (u64, Nanos, Nanos))> = terms.into_iter().collect();
    for pair in terms.windows(2) {
        let [(_, (_, _, left)), (term, (member, came, _))] = pair else {
            continue;
        };
        let moved = |(called, returned): &(Nanos, Nanos)| called <= came && left <= returned;
        if !alone.spans(*left, *came) || alone.moves.iter().any(moved) {
            continue;
        }
        let what = format!(
            "load alone caused a leader change: member {member} is the leader of term {term}"
        );
        judgement.violated(Violation::new(what).at(*came));
    }
}

fn is_too_large(op: &Operation) -> bool {
    matches!(&op.request, Request::Put(put) if put.value.len() > LARGEST_VALUE)
}

fn too_large(op: &Operation, judgement: &mut Judgement) {
    let Request::Put(put) = &op.request else {
        return;
    };
    let bytes = put.value.len();
    let wrong = |what: String| Violation::new(what).by([op.id]).at(op.returned);
    match &op.outcome {
        Outcome::Ok(_) => judgement.violated(wrong(format!(
            "member {} accepted a value of {bytes} bytes, which exceeds the request size limit",
            op.member
        ))),
        Outcome::Failed(error) if TOO_LARGE.contains(&error.code) => {
            judgement.count("too large and refused", 1);
        }
        // A refused connection is not a response.
        Outcome::Failed(error) if error.code == 14 => {}
        Outcome::Failed(error) => judgement.violated(wrong(format!(
            "member {} rejected a value of {bytes} bytes with the unexpected code {}: {}",
            op.member, error.code, error.message
        ))),
        Outcome::Unknown(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{fault, leads, operation};
    use crate::history::{Error, Phase, Record, Response};
    use baton_proto::etcdserverpb as pb;

    fn judged(bytes: usize, outcome: Outcome) -> Judgement {
        let put = pb::PutRequest {
            value: vec![b'.'; bytes].into(),
            ..Default::default()
        };
        let large = Record::Operation(operation(WORKLOAD, 1, 1..2, put, outcome));
        judge(&History::of([large]), STABLE_ELECTION_TIMEOUT)
    }

    const SECOND: Nanos = 1_000_000_000;

    /// Returns a minute of overload in which some calls of other clients time out, with a status every two seconds from a
    /// leader of each given term.
    fn load(timed_out: u64, terms: &[u64], more: Vec<Record>) -> Judgement {
        let put = |workload: &str, id, during, outcome| {
            let request = pb::PutRequest::default();
            Record::Operation(operation(workload, id, during, request, outcome))
        };
        let mut records = vec![put(WORKLOAD, 1, 0..60 * SECOND, taken())];
        for id in 0..200 {
            let outcome = match id < timed_out {
                true => Outcome::Unknown(Error::new(4, NO_RESPONSE)),
                false => taken(),
            };
            let called = (20 + id / 10) * SECOND;
            records.push(put("register", id + 2, called..called + SECOND, outcome));
        }
        for (number, term) in (10..).zip(terms) {
            records.push(leads(1, *term, number * 2 * SECOND));
        }
        records.extend(more);
        judge(&History::of(records), STABLE_ELECTION_TIMEOUT)
    }

    #[test]
    fn others_are_served_under_load_unless_something_else_explains_it() {
        let judged = load(10, &[], Vec::new());
        assert_eq!(judged.violations, []);
        assert_eq!(judged.facts["others under load alone"], 200);
        assert_eq!(load(11, &[], Vec::new()).violations.len(), 1);
        let stall = Record::Stalled {
            at: 20 * SECOND,
            nanos: SECOND,
        };
        assert_eq!(load(11, &[], vec![stall]).violations, []);
    }

    #[test]
    fn a_leader_stays_under_load_unless_something_else_explains_it() {
        let judged = load(0, &[3, 3, 3], Vec::new());
        assert_eq!(judged.violations, []);
        assert_eq!(judged.facts["looks at leaders under load alone"], 3);
        assert_eq!(load(0, &[3, 3, 4], Vec::new()).violations.len(), 1);
        let isolated = vec![
            fault("isolate", 18 * SECOND, Phase::Installing),
            fault("isolate", 19 * SECOND, Phase::Healed("shown".into())),
        ];
        assert_eq!(load(0, &[3, 3, 4], isolated).violations, []);
        let (request, during) = (pb::MoveLeaderRequest::default(), 21 * SECOND..23 * SECOND);
        let outcome = Outcome::Ok(Response::MoveLeader(pb::MoveLeaderResponse::default()));
        let moved = Record::Operation(operation("maintenance", 1000, during, request, outcome));
        assert_eq!(load(0, &[3, 3, 4], vec![moved]).violations, []);
    }

    fn failed(code: i32) -> Outcome {
        Outcome::Failed(Error::new(code, "etcdserver: request is too large"))
    }

    fn taken() -> Outcome {
        Outcome::Ok(Response::Put(pb::PutResponse::default()))
    }

    #[test]
    fn what_is_too_large_has_to_be_refused_as_that() {
        let large = LARGEST_VALUE + 1;
        assert_eq!(judged(large, failed(3)).violations, []);
        assert_eq!(judged(large, failed(3)).facts["too large and refused"], 1);
        assert_eq!(judged(large, taken()).violations.len(), 1);
        assert_eq!(judged(large, failed(9)).violations.len(), 1);
    }

    #[test]
    fn what_fits_may_be_taken_or_refused() {
        assert_eq!(judged(10, taken()).facts["taken"], 1);
        assert_eq!(judged(10, failed(8)).facts["refused"], 1);
    }
}
