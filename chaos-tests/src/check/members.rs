//! Membership checker: every later member list reflects an acknowledged change, no member ID is reused, and a removed member
//! serves no client after a restart and exits.
//!
//! A member's presence, voting status and peer URL are checked as separate linearizable registers, as keys are in
//! [`super::linearizable`].

use std::collections::BTreeMap;

use baton_proto::etcdserverpb as pb;

use super::effects::{is_ok, needs_quorum};
use super::fault_spans::{self, fault_spans};
use super::order_search::{ABSENT, Precondition, SearchResult, Step, Value, search};
use crate::history::{History, Member, MemberEvent, Nanos, Operation, Outcome, Request, Response};
use crate::verdict::{Judgement, Violation};
use crate::workload::final_reads::FINAL;

/// The checker's name.
pub const CHECKER: &str = "members";

/// Steps that the search may take for one value.
const BUDGET: u64 = 100_000;

/// Time within which a removed member must exit in the absence of faults. It is notified at once, so this only distinguishes
/// late from never.
const DELAY_MAX: Nanos = 10_000_000_000;

const HERE: Value = 1;
const LEARNER: Value = 1;
const VOTER: Value = 2;

/// Judges a history.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(
        CHECKER,
        "Membership changes are linearizable, member IDs are never reused, and a removed member stops serving and exits.",
    );
    let operations: Vec<&Operation> = history.operations.iter().filter(is_about_members).collect();
    let mut lists = operations.iter().filter_map(|op| Some((*op, list(op)?)));
    // No membership change precedes the first list.
    let Some((first, members)) = lists.next() else {
        return judgement;
    };
    let mut cluster = Cluster {
        given: members.iter().map(|member| (member.id, first.id)).collect(),
        ..Cluster::default()
    };
    for operation in &operations {
        cluster.addition(operation, &mut judgement);
    }
    for operation in &operations {
        cluster.unexplained(operation, &operations, &mut judgement);
    }
    for operation in &operations {
        cluster.track(operation, operation.id == first.id);
    }
    cluster.judge_order(&mut judgement);
    let succeeded = operations.iter().filter(|op| is_ok(op));
    let changes = succeeded.filter(|op| !matches!(op.request, Request::MemberList(_)));
    judgement.count("changes", changes.count());
    let added = |id: &u64| members.iter().all(|member| member.id != *id);
    let compared = history.successes().filter(|(op, response)| {
        let is_hash = op.workload == FINAL && matches!(response, Response::HashKv(_));
        is_hash && added(&response.header().member_id)
    });
    judgement.count("new members compared in the end", compared.count());
    let machines = machines(history, members);
    for operation in operations {
        if let (Request::MemberRemove(removed), Outcome::Ok(_)) =
            (&operation.request, &operation.outcome)
            && let Some(machine) = machines.get(&removed.id)
        {
            judge_end(history, operation, removed.id, *machine, &mut judgement);
        }
    }
    judgement
}

fn is_about_members(operation: &&Operation) -> bool {
    match &operation.request {
        Request::MemberList(request) => request.linearizable,
        Request::MemberAdd(_)
        | Request::MemberRemove(_)
        | Request::MemberUpdate(_)
        | Request::MemberPromote(_) => true,
        _ => false,
    }
}

/// Returns the members in a response, which reflect some moment between invocation and completion.
fn list(operation: &Operation) -> Option<&[pb::Member]> {
    let Outcome::Ok(response) = &operation.outcome else {
        return None;
    };
    Some(match response {
        Response::MemberList(response) => &response.members,
        Response::MemberAdd(response) => &response.members,
        Response::MemberUpdate(response) => &response.members,
        Response::MemberPromote(response) => &response.members,
        Response::MemberRemove(response) => {
            // A member that removes itself may respond with a stale list.
            let is_itself = matches!(
                &operation.request,
                Request::MemberRemove(removed) if removed.id == response.header.unwrap_or_default().member_id
            );
            return (!is_itself).then_some(&response.members);
        }
        _ => return None,
    })
}

/// The attributes of a member, each of which is checked as a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Attribute {
    Presence,
    Vote,
    PeerUrl,
}

/// All observations of the membership.
#[derive(Debug, Default)]
struct Cluster {
    /// The member IDs, each with the operation that assigned it.
    given: BTreeMap<u64, u64>,
    tracks: BTreeMap<(u64, Attribute), Vec<Step>>,
    /// Interned peer URLs.
    places: BTreeMap<String, Value>,
}

impl Cluster {
    /// Checks that an addition assigns a new ID.
    fn addition(&mut self, operation: &Operation, judgement: &mut Judgement) {
        let Outcome::Ok(Response::MemberAdd(added)) = &operation.outcome else {
            return;
        };
        let id = added.member.as_ref().map_or(0, |member| member.id);
        if let Some(before) = self.given.insert(id, operation.id) {
            judgement.violated(
                Violation::new(format!("ID {id:x} was assigned to two members"))
                    .by([before, operation.id])
                    .at(operation.returned),
            );
        }
    }

    /// Attributes each member that no acknowledged addition explains to the first indeterminate addition that could have
    /// created it.
    fn unexplained(
        &mut self,
        seen: &Operation,
        operations: &[&Operation],
        judgement: &mut Judgement,
    ) {
        for member in list(seen).unwrap_or_default() {
            if self.given.contains_key(&member.id) {
                continue;
            }
            let is_by = |op: &&&Operation, is_learner: Option<bool>| {
                let fits = matches!(
                    &op.request,
                    Request::MemberAdd(add) if add.peer_ur_ls == member.peer_ur_ls
                        && is_learner.is_none_or(|is| add.is_learner == is)
                );
                fits && matches!(op.outcome, Outcome::Unknown(_))
                    && op.called < seen.returned
                    && !self.given.values().any(|by| *by == op.id)
            };
            let lost = operations
                .iter()
                .find(|op| is_by(op, Some(member.is_learner)));
            // A learner may have been promoted before any client saw it.
            let lost = lost.or_else(|| operations.iter().find(|op| is_by(op, None)));
            if lost.is_none() {
                let what = format!("member {:x} is listed, but was never added", member.id);
                judgement.violated(Violation::new(what).by([seen.id]).at(seen.returned));
            }
            let by = lost.map_or(seen.id, |op| op.id);
            self.given.insert(member.id, by);
        }
    }

    fn place(&mut self, urls: &[String]) -> Value {
        let next = Value::try_from(self.places.len() + 1).unwrap_or(Value::MAX);
        *self.places.entry(urls.join(",")).or_insert(next)
    }

    /// Records the initial attributes of a new or founding member.
    fn new_member(
        &mut self,
        id: u64,
        is_learner: bool,
        urls: &[String],
    ) -> Vec<(u64, Attribute, Value)> {
        let place = self.place(urls);
        vec![
            (id, Attribute::Presence, HERE),
            (
                id,
                Attribute::Vote,
                if is_learner { LEARNER } else { VOTER },
            ),
            (id, Attribute::PeerUrl, place),
        ]
    }

    /// Returns the changes that an operation makes if it takes effect.
    fn changes(&mut self, operation: &Operation) -> Vec<(u64, Attribute, Value)> {
        match &operation.request {
            Request::MemberAdd(add) => {
                let mut given = self.given.iter().filter(|(_, by)| **by == operation.id);
                let id = given.next().map(|(id, _)| *id);
                id.map_or(Vec::new(), |id| {
                    self.new_member(id, add.is_learner, &add.peer_ur_ls)
                })
            }
            Request::MemberRemove(remove) => vec![(remove.id, Attribute::Presence, ABSENT)],
            Request::MemberUpdate(update) => {
                let place = self.place(&update.peer_ur_ls);
                vec![(update.id, Attribute::PeerUrl, place)]
            }
            Request::MemberPromote(promote) => vec![(promote.id, Attribute::Vote, VOTER)],
            _ => Vec::new(),
        }
    }

    /// Records an operation's writes and reads of member attributes.
    fn track(&mut self, operation: &Operation, is_first: bool) {
        let members = list(operation);
        let changed = match (&operation.outcome, members) {
            (Outcome::Failed(_), _) => return,
            (_, Some(members)) if is_first => members
                .iter()
                .flat_map(|m| self.new_member(m.id, m.is_learner, &m.peer_ur_ls))
                .collect(),
            _ => self.changes(operation),
        };
        let returned = matches!(operation.outcome, Outcome::Ok(_)).then_some(operation.returned);
        let step = |needs, leaves| Step {
            operation: operation.id,
            called: operation.called,
            returned,
            needs,
            leaves,
        };
        let mut steps: BTreeMap<(u64, Attribute), Step> = BTreeMap::new();
        for member in members.unwrap_or_default() {
            let seen = self.new_member(member.id, member.is_learner, &member.peer_ur_ls);
            steps.extend(
                seen.iter()
                    .map(|(id, of, value)| ((*id, *of), step(Precondition::Is(*value), None))),
            );
        }
        if members.is_some() {
            for id in self.given.keys() {
                let absent = step(Precondition::Is(ABSENT), None);
                steps.entry((*id, Attribute::Presence)).or_insert(absent);
            }
        }
        // Ignore an operation's view of its own change.
        let changed = changed.into_iter();
        steps.extend(
            changed.map(|(id, of, value)| ((id, of), step(Precondition::Nothing, Some(value)))),
        );
        for (of, step) in steps {
            self.tracks.entry(of).or_default().push(step);
        }
    }

    fn judge_order(&self, judgement: &mut Judgement) {
        judgement.count("members", self.given.len());
        for ((id, of), steps) in &self.tracks {
            judgement.count("values compared", steps.len());
            let mut left = BUDGET;
            match search(steps, &mut left) {
                SearchResult::Order => {}
                SearchResult::OutOfSteps => {
                    let what =
                        format!("the linearizability search for member {id:x} exceeded its budget");
                    judgement.inconclusive.push(what);
                }
                SearchResult::None(operations) => {
                    let what = match of {
                        Attribute::Presence => "presence",
                        Attribute::Vote => "voter status",
                        Attribute::PeerUrl => "peer URL",
                    };
                    let what = format!(
                        "the history of member {id:x} ({what}) is not linearizable: no valid order gets past operations \
                         {operations:?}"
                    );
                    judgement.violated(Violation::new(what).by(operations));
                }
            }
        }
    }
}

/// Maps each member ID to its machine.
fn machines(history: &History, first: &[pb::Member]) -> BTreeMap<u64, Member> {
    let first = first.iter().filter_map(|member| {
        let machine = member.name.strip_prefix('m')?.parse().ok()?;
        Some((member.id, machine))
    });
    let joined = history.members.iter().filter_map(|step| match step.event {
        MemberEvent::Joins { id } => Some((id, step.member)),
        _ => None,
    });
    first.chain(joined).collect()
}

/// Checks the behaviour of a removed member until its machine is reused.
fn judge_end(
    history: &History,
    removal: &Operation,
    id: u64,
    machine: Member,
    judgement: &mut Judgement,
) {
    let steps = history.members.iter().filter(|step| step.member == machine);
    let then = steps.filter(|step| step.at > removal.called);
    let then: Vec<_> = then
        .take_while(|step| !matches!(step.event, MemberEvent::Joins { .. }))
        .collect();
    let first = |is: fn(&MemberEvent) -> bool, after: Nanos| {
        let mut steps = then.iter();
        steps
            .find(|step| step.at > after && is(&step.event))
            .map(|step| step.at)
    };
    let ended = first(|event| matches!(event, MemberEvent::Ended { .. }), 0);
    judgement.count("removed members that ended", usize::from(ended.is_some()));
    let started = first(
        |event| matches!(event, MemberEvent::Started { .. }),
        removal.returned,
    );
    let served = history.successes().find(|(op, response)| {
        response.header().member_id == id && started.is_some_and(|started| op.called > started)
    });
    if let Some((served, _)) = served {
        let what = format!("member {id:x} served a request after it was removed and restarted");
        judgement.violated(
            Violation::new(what)
                .by([removal.id, served.id])
                .at(served.returned),
        );
    }
    let all = history.members.iter().filter(|step| step.member == machine);
    let last = all
        .filter(|step| step.at <= removal.returned)
        .filter(|step| {
            matches!(
                step.event,
                MemberEvent::Started { .. } | MemberEvent::Ended { .. }
            )
        });
    let ran = last
        .last()
        .is_some_and(|step| matches!(step.event, MemberEvent::Started { .. }));
    let limit = removal.returned + DELAY_MAX;
    let is_hindered = fault_spans::stalled(history, removal.returned, limit)
        || fault_spans(history)
            .values()
            .any(|life| life.overlaps(removal.returned, limit));
    let next = history.members.iter().find(|step| {
        step.member == machine
            && matches!(step.event, MemberEvent::Joins { .. })
            && step.at > removal.called
    });
    let until = next.map_or_else(|| fault_spans::end(history), |step| step.at);
    if ran && !is_hindered && until > limit && ended.is_none_or(|ended| ended > limit) {
        let what = format!("member {id:x} was removed, but its process kept running");
        judgement.violated(Violation::new(what).by([removal.id]).at(limit));
    }
}

/// Returns the periods in which a member is being replaced, until its successor serves.
pub fn absences(history: &History) -> Vec<(Member, Nanos, Nanos)> {
    let mut absences = Vec::new();
    let mut leaving = BTreeMap::new();
    for step in &history.members {
        match step.event {
            MemberEvent::Leaves => {
                leaving.entry(step.member).or_insert(step.at);
            }
            MemberEvent::Stays | MemberEvent::Joins { .. } => {
                let from = leaving.remove(&step.member).unwrap_or(step.at);
                let mut served = history.operations.iter().filter(|op| {
                    op.member == step.member && op.called > step.at && needs_quorum(op) && is_ok(op)
                });
                let until = served.next().map_or(Nanos::MAX, |op| op.returned);
                absences.push((step.member, from, until));
            }
            _ => {}
        }
    }
    let open = leaving.into_iter();
    absences.extend(open.map(|(member, from)| (member, from, Nanos::MAX)));
    absences
}
