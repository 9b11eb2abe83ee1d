//! The data behind the text and SVG timelines: fault bands, member lanes and client rows.

use std::collections::BTreeMap;

use crate::check::fault_spans;
pub use crate::fault::Family;
use crate::history::{FaultStep, History, Member, MemberEvent, Nanos, Operation, Phase};
use crate::plan::Plan;

/// A process without a status report for this long is shown as silent.
const SILENT_AFTER: Nanos = 1_500_000_000;

/// The observed effect of a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// The fault took effect, with this evidence.
    Proved(String),
    /// There is no evidence that the fault took effect.
    Unproved(String),
    /// This host cannot inject the fault.
    Skipped(String),
    /// The fault was not applicable in this run.
    Idle(String),
    /// The harness failed to inject the fault.
    Failed(String),
    /// The run never reached the fault, or ended before it took effect.
    None,
}

/// A fault from injection to healing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Band {
    /// Zero-based index of the fault in the plan.
    pub fault: usize,
    /// The fault's kind.
    pub kind: String,
    /// The fault's family, or upkeep if the fault is not in the plan.
    pub family: Family,
    /// The targeted members.
    pub members: Vec<Member>,
    /// When injection started.
    pub from: Nanos,
    /// When the fault was proved to be in effect.
    pub proved: Option<Nanos>,
    /// When healing started.
    pub healing: Option<Nanos>,
    /// When the fault was healed, or the run ended.
    pub until: Nanos,
    /// The observed effect.
    pub effect: Effect,
    /// Evidence that the fault was healed.
    pub healed: Option<String>,
}

impl Band {
    /// Returns a label with the fault's kind and members.
    pub fn label(&self) -> String {
        let kind = self.kind.replace('_', " ");
        if self.members.is_empty() {
            return kind;
        }
        let members: Vec<String> = self.members.iter().map(|m| format!("m{m}")).collect();
        format!("{kind} {}", members.join(" "))
    }
}

/// A member's state at a point in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Running, but has not reported its status yet.
    Starting,
    /// A follower or candidate.
    Follower,
    /// Considers itself the leader.
    Leader,
    /// Running, but not reporting its status.
    Silent,
    /// Not running.
    Down,
}

/// An interval in which a member's role and term did not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stretch {
    /// Start of the interval.
    pub from: Nanos,
    /// End of the interval.
    pub until: Nanos,
    /// The role.
    pub role: Role,
    /// The term, if it is known.
    pub term: Option<u64>,
}

/// One member's timeline.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberLane {
    /// The member.
    pub member: Member,
    /// Contiguous role intervals, starting at the member's first event.
    pub stretches: Vec<Stretch>,
    /// Process start times.
    pub starts: Vec<Nanos>,
    /// Process exits: the time, the exit status, and whether a fault explains the exit.
    pub ends: Vec<(Nanos, String, bool)>,
    /// The applied indexes that the member reported.
    pub applied: Vec<(Nanos, u64)>,
    /// Alarming log lines that no fault explains.
    pub alarming: Vec<(Nanos, String)>,
}

/// The clients of a workload. Each row holds a sequence of client processes.
#[derive(Debug, Clone, PartialEq)]
pub struct Group<'a> {
    /// The workload.
    pub workload: &'a str,
    /// Operations by row, in invocation order.
    pub rows: Vec<Vec<&'a Operation>>,
}

/// All data that a timeline shows.
#[derive(Debug, Clone, PartialEq)]
pub struct Timeline<'a> {
    /// Length of the run.
    pub end: Nanos,
    /// Start and planned end of the load.
    pub load: (Nanos, Nanos),
    /// Faults by start time.
    pub bands: Vec<Band>,
    /// Members by number.
    pub lanes: Vec<MemberLane>,
    /// Workloads in plan order, followed by those not in the plan, such as the final reads.
    pub groups: Vec<Group<'a>>,
}

impl<'a> Timeline<'a> {
    /// Builds the timeline of a history.
    pub fn of(plan: &Plan, history: &'a History) -> Self {
        let end = fault_spans::end(history).max(1);
        let began = history
            .operations
            .iter()
            .filter(|operation| operation.workload != "final")
            .map(|operation| operation.called)
            .min()
            .unwrap_or_default();
        Self {
            end,
            load: (began, (began + plan.duration_ms * 1_000_000).min(end)),
            bands: bands(plan, history, end),
            lanes: (1..=plan.members)
                .map(|member| lane(member, history, end))
                .collect(),
            groups: groups(plan, history),
        }
    }
}

fn bands(plan: &Plan, history: &History, end: Nanos) -> Vec<Band> {
    let mut steps: BTreeMap<usize, Vec<&FaultStep>> = BTreeMap::new();
    for step in &history.faults {
        steps.entry(step.fault).or_default().push(step);
    }
    let mut bands: Vec<Band> = steps
        .into_iter()
        .filter_map(|(fault, steps)| {
            let first = steps.first()?;
            let planned = plan.faults.get(fault);
            let mut band = Band {
                fault,
                kind: first.kind.clone(),
                family: planned.map_or(Family::Upkeep, |planned| planned.fault.family()),
                members: Vec::new(),
                from: first.at,
                proved: None,
                healing: None,
                until: end,
                effect: Effect::None,
                healed: None,
            };
            for step in steps {
                for member in &step.members {
                    if !band.members.contains(member) {
                        band.members.push(*member);
                    }
                }
                match &step.phase {
                    Phase::Installing => {}
                    Phase::Proved(proof) => {
                        band.proved.get_or_insert(step.at);
                        band.effect = Effect::Proved(proof.clone());
                    }
                    Phase::Unproved(why) => band.effect = Effect::Unproved(why.clone()),
                    Phase::Healing => band.healing = Some(step.at),
                    Phase::Healed(proof) => {
                        band.until = step.at;
                        band.healed = Some(proof.clone());
                    }
                    Phase::Skipped(why) => {
                        band.until = step.at;
                        band.effect = Effect::Skipped(why.clone());
                    }
                    Phase::Idle(why) => {
                        band.until = step.at;
                        band.effect = Effect::Idle(why.clone());
                    }
                    Phase::Failed(why) => band.effect = Effect::Failed(why.clone()),
                }
            }
            Some(band)
        })
        .collect();
    bands.sort_by_key(|band| (band.from, band.fault));
    bands
}

fn lane(member: Member, history: &History, end: Nanos) -> MemberLane {
    let mut lane = MemberLane {
        member,
        ..MemberLane::default()
    };
    let mut heard = 0;
    for step in history.members.iter().filter(|step| step.member == member) {
        let at = step.at;
        match &step.event {
            MemberEvent::Started { .. } => {
                lane.starts.push(at);
                lane.turn(at, Role::Starting, None);
                heard = Nanos::MAX;
            }
            MemberEvent::Ended { status, expected } => {
                lane.ends.push((at, status.clone(), *expected));
                lane.turn(at, Role::Down, None);
                heard = Nanos::MAX;
            }
            MemberEvent::Status {
                leads,
                term,
                applied_index,
                ..
            } => {
                if at.saturating_sub(heard) > SILENT_AFTER {
                    lane.turn(heard, Role::Silent, None);
                }
                let role = if *leads { Role::Leader } else { Role::Follower };
                lane.turn(at, role, Some(*term));
                lane.applied.push((at, *applied_index));
                heard = at;
            }
            MemberEvent::Alarming(line) | MemberEvent::Inconsistent(line) => {
                lane.alarming.push((at, line.clone()))
            }
            MemberEvent::StateHash { .. }
            | MemberEvent::Usage(_)
            | MemberEvent::Did(_)
            | MemberEvent::StartedEmpty(_)
            | MemberEvent::Retired
            | MemberEvent::Converged
            | MemberEvent::NotConverged(_)
            | MemberEvent::Operated(_)
            | MemberEvent::Logged(_)
            | MemberEvent::Recovered { .. }
            | MemberEvent::Leaves
            | MemberEvent::Stays
            | MemberEvent::Joins { .. } => {}
        }
    }
    if end.saturating_sub(heard) > SILENT_AFTER {
        lane.turn(heard, Role::Silent, None);
    }
    if let Some(last) = lane.stretches.last_mut() {
        last.until = end;
    }
    lane
}

impl MemberLane {
    fn turn(&mut self, at: Nanos, role: Role, term: Option<u64>) {
        if let Some(last) = self.stretches.last_mut() {
            last.until = at;
            if (last.role, last.term) == (role, term) {
                return;
            }
        }
        self.stretches.push(Stretch {
            from: at,
            until: at,
            role,
            term,
        });
    }

    /// Returns the member's role at a given time.
    pub fn role(&self, at: Nanos) -> Option<Stretch> {
        let after = self.stretches.partition_point(|stretch| stretch.from <= at);
        self.stretches.get(after.checked_sub(1)?).copied()
    }
}

fn groups<'a>(plan: &Plan, history: &'a History) -> Vec<Group<'a>> {
    let place = |workload: &str| {
        let named = |load: &crate::plan::Load| {
            serde_json::to_value(load.workload).is_ok_and(|name| name == workload)
        };
        plan.workloads.iter().position(named).unwrap_or(usize::MAX)
    };
    let mut clients: BTreeMap<(usize, &str), BTreeMap<u32, Vec<&Operation>>> = BTreeMap::new();
    for operation in &history.operations {
        let workload = operation.workload.as_str();
        clients
            .entry((place(workload), workload))
            .or_default()
            .entry(operation.client)
            .or_default()
            .push(operation);
    }
    clients
        .into_iter()
        .map(|((_, workload), clients)| Group {
            workload,
            rows: rows(clients),
        })
        .collect()
}

/// Assigns clients to rows. A client gets a new process number after an unknown outcome, so each row continues with the next
/// process that starts after its last one ended.
fn rows(clients: BTreeMap<u32, Vec<&Operation>>) -> Vec<Vec<&Operation>> {
    let mut clients: Vec<Vec<&Operation>> = clients.into_values().collect();
    clients.sort_by_key(|operations| operations.first().map(|first| (first.called, first.client)));
    let mut rows: Vec<Vec<&Operation>> = Vec::new();
    for operations in clients {
        let Some(first) = operations.first() else {
            continue;
        };
        let free = rows
            .iter_mut()
            .find(|row| row.last().is_none_or(|last| last.returned <= first.called));
        match free {
            Some(row) => row.extend(operations),
            None => rows.push(operations),
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::leads;
    use crate::report::example;

    #[test]
    fn renumbered_client_stays_in_its_row() {
        let (plan, history) = example::run();
        let timeline = Timeline::of(&plan, &history);
        let register = &timeline.groups[0];
        assert_eq!(register.workload, "register");
        let numbers: std::collections::BTreeSet<u32> = register
            .rows
            .iter()
            .flatten()
            .map(|operation| operation.client)
            .collect();
        assert!(
            numbers.len() > register.rows.len(),
            "no outcome was unknown"
        );
        assert_eq!(register.rows.len(), plan.workloads[0].clients as usize);
        for row in &register.rows {
            assert!(
                row.windows(2)
                    .all(|pair| pair[0].returned <= pair[1].called)
            );
        }
    }

    #[test]
    fn member_is_silent_between_distant_status_reports() {
        let status = |at| leads(1, 2, at);
        let (plan, _) = example::run();
        let second = 1_000_000_000;
        let history = History::of([status(second), status(2 * second), status(9 * second)]);
        let timeline = Timeline::of(&plan, &history);
        let lane = &timeline.lanes[0];
        assert_eq!(lane.role(second).unwrap().role, Role::Leader);
        assert_eq!(lane.role(5 * second).unwrap().role, Role::Silent);
        assert_eq!(lane.role(9 * second).unwrap().role, Role::Leader);
    }

    #[test]
    fn fault_band_spans_injection_to_healing_and_keeps_evidence() {
        let (plan, history) = example::run();
        let bands = Timeline::of(&plan, &history).bands;
        let isolate = &bands[0];
        assert_eq!(isolate.kind, "isolate");
        assert_eq!(isolate.family, Family::Cut);
        assert!(isolate.from < isolate.proved.unwrap());
        assert!(isolate.proved < isolate.healing && isolate.healing < Some(isolate.until));
        assert!(matches!(isolate.effect, Effect::Proved(_)));
        let effects = || bands.iter().map(|band| &band.effect);
        assert!(effects().any(|effect| matches!(effect, Effect::Unproved(_))));
        assert!(effects().any(|effect| matches!(effect, Effect::Skipped(_))));
    }
}
