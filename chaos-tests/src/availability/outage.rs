//! Computes from a history how long each member was unavailable to clients.

use std::collections::{BTreeMap, BTreeSet};

use crate::check::fault_spans::fault_spans;
use crate::check::leaders;
use crate::history::{History, Member, Nanos, Phase};
use crate::workload::pulse::Service;

/// Shortest outage for which the kind of recovery is reported.
const REPORTED_OUTAGE_MIN: Nanos = 1_000_000_000;

/// The longest interval without a successful request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Outage {
    /// Duration in excess of the usual interval between successes.
    pub nanos: Nanos,
    /// When service recovered.
    pub end: Recovery,
}

/// When an outage ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recovery {
    /// During the fault, or the outage was too short to report.
    #[default]
    Meanwhile,
    /// Only after the fault was healed.
    Afterwards,
    /// Not before the end of the run.
    Never,
}

/// The measured impact of a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Measurements {
    /// The worst outage of each service at unaffected members, or at all members if the fault affects all.
    pub others: BTreeMap<Service, Outage>,
    /// The worst outage of any service at the affected members.
    pub affected: Option<Outage>,
    /// Number of leader changes.
    pub leader_changes: u64,
}

/// When the downtime measurement starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Since {
    /// At injection, because a quorum remains available during the fault.
    Beginning,
    /// When healing starts, because no member can serve earlier.
    End,
}

/// Why a run has no measurements.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Missing {
    /// This host cannot inject the fault, or the fault is not applicable.
    Skipped(String),
    /// The observations are inconclusive.
    Unclear(String),
}

/// Computes the downtime that the faults caused for the clients of the pulse workload.
pub fn figures(history: &History, members: u64, since: Since) -> Result<Measurements, Missing> {
    for step in &history.faults {
        match &step.phase {
            Phase::Skipped(why) | Phase::Idle(why) => return Err(Missing::Skipped(why.clone())),
            Phase::Unproved(why) | Phase::Failed(why) => {
                return Err(Missing::Unclear(why.clone()));
            }
            Phase::Installing | Phase::Proved(_) | Phase::Healing | Phase::Healed(_) => {}
        }
    }
    let faults: Vec<_> = fault_spans(history).into_values().collect();
    let began = faults.iter().map(|fault| fault.from).min();
    let healing = faults.iter().filter_map(|fault| fault.healing).max();
    let (Some(began), Some(healing)) = (began, healing) else {
        return Err(Missing::Unclear("no fault completed".into()));
    };
    let from = match since {
        Since::Beginning => began,
        Since::End => healing,
    };
    let affected: BTreeSet<Member> = faults
        .iter()
        .filter(|fault| (fault.members.len() as u64) < members)
        .flat_map(|fault| fault.members.iter().copied())
        .collect();
    let has_others = (affected.len() as u64) < members;
    let changes = leaders::judge(history).facts.get("changes").copied();
    let mut figures = Measurements {
        others: BTreeMap::new(),
        affected: None,
        leader_changes: changes.unwrap_or_default(),
    };
    for service in Service::ALL {
        let calls = history.operations.iter();
        let calls = calls.filter(|op| op.workload == service.name());
        for member in 1..=members {
            let calls = calls.clone().filter(|op| op.member == member);
            let had = calls.clone().filter(|op| service.was_had(op));
            let mut had: Vec<Nanos> = had.map(|op| op.returned).collect();
            had.sort_unstable();
            let last = had.last().copied();
            let until = calls.map(|op| op.called).max().max(last);
            let until = until.unwrap_or_default();
            let Some(pace) = pace(&had, began) else {
                let why = format!("m{member} served no {} before the fault", service.name());
                return Err(Missing::Unclear(why));
            };
            let (start, end) = longest(&had, from, until);
            let nanos = (end - start).saturating_sub(pace);
            let end = match end {
                _ if nanos < REPORTED_OUTAGE_MIN => Recovery::Meanwhile,
                end if Some(end) > last => Recovery::Never,
                end if start < healing && healing < end => Recovery::Afterwards,
                _ => Recovery::Meanwhile,
            };
            let outage = Outage { nanos, end };
            if has_others && affected.contains(&member) {
                figures.affected = figures.affected.max(Some(outage));
            } else {
                let worst = figures.others.entry(service).or_default();
                *worst = outage.max(*worst);
            }
        }
    }
    Ok(figures)
}

/// Returns the usual interval between successes before `end`, or `None` if there were fewer than two.
fn pace(successes: &[Nanos], end: Nanos) -> Option<Nanos> {
    let calm = successes.iter().take_while(|at| **at < end);
    let calm: Vec<Nanos> = calm.copied().collect();
    let mut between: Vec<Nanos> = calm.windows(2).map(|pair| pair[1] - pair[0]).collect();
    between.sort_unstable();
    between.get(between.len() / 2).copied()
}

/// Returns the start and end of the longest gap between successes from `from` to `until`.
fn longest(successes: &[Nanos], from: Nanos, until: Nanos) -> (Nanos, Nanos) {
    let within = successes.iter().filter(|at| (from..until).contains(*at));
    let mut last = from;
    let mut longest = (from, from);
    for at in within.copied().chain([until.max(from)]) {
        if at - last > longest.1 - longest.0 {
            longest = (last, at);
        }
        last = at;
    }
    longest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{FaultStep, Operation, Outcome, Record, Response};
    use baton_proto::etcdserverpb as pb;

    const SECOND: Nanos = 1_000_000_000;

    #[test]
    fn longest_gap_is_clamped_to_the_bounds() {
        let successes = [1, 2, 9, 10, 14, 30];
        assert_eq!(longest(&successes, 9, 16), (10, 14));
        assert_eq!(longest(&successes, 3, 16), (3, 9), "before the first");
        assert_eq!(longest(&successes, 9, 25), (14, 25), "after the last");
        assert_eq!(longest(&[], 9, 25), (9, 25));
        assert_eq!(longest(&[], 9, 3), (9, 9), "no time at all");
    }

    #[test]
    fn pace_is_measured_before_the_fault() {
        assert_eq!(pace(&[0, 10, 20, 60, 70, 500], 100), Some(10));
        assert_eq!(pace(&[0, 10, 20], 5), None);
    }

    /// Builds a ten-second history with a success of each kind at every member every 100 ms, except where `is_out` holds. A fault
    /// affects the members `hit` from second 2 to second 6.
    fn run(hit: &[Member], is_out: impl Fn(Member, Nanos) -> bool) -> History {
        let mut records = Vec::new();
        for tenth in 0..100 {
            let at = tenth * SECOND / 10;
            for member in 1..=3 {
                for service in Service::ALL {
                    let request = pb::PutRequest::default().into();
                    let response = Response::Put(pb::PutResponse::default());
                    let outcome = match is_out(member, at) {
                        true => Outcome::Unknown((&tonic::Status::unavailable("")).into()),
                        false => Outcome::Ok(response),
                    };
                    records.push(Record::Operation(Operation {
                        id: records.len() as u64,
                        workload: service.name().into(),
                        client: 1,
                        member,
                        called: at,
                        returned: at + 1,
                        request,
                        outcome,
                    }));
                }
            }
        }
        for (at, phase) in [
            (2, Phase::Installing),
            (2, Phase::Proved(String::new())),
            (6, Phase::Healing),
            (7, Phase::Healed(String::new())),
        ] {
            records.push(Record::Fault(FaultStep {
                fault: 0,
                kind: "kill".into(),
                members: hit.to_vec(),
                at: at * SECOND,
                phase,
            }));
        }
        History::of(records)
    }

    fn seconds(outage: Outage) -> (Nanos, Recovery) {
        ((outage.nanos + SECOND / 2) / SECOND, outage.end)
    }

    #[test]
    fn affected_members_are_reported_separately() {
        let seen = run(&[1], |member, at| {
            let back = if member == 1 { 8 } else { 2 + member };
            (2 * SECOND..back * SECOND).contains(&at)
        });
        let figures = figures(&seen, 3, Since::Beginning).unwrap();
        for service in Service::ALL {
            let outage = figures.others[&service];
            assert_eq!(seconds(outage), (3, Recovery::Meanwhile));
        }
        let affected = figures.affected.map(seconds);
        assert_eq!(affected, Some((6, Recovery::Afterwards)));
    }

    #[test]
    fn fault_on_all_members_is_reported_for_all() {
        let seen = run(&[1, 2, 3], |member, at| member == 2 && at > 5 * SECOND);
        let figures = figures(&seen, 3, Since::Beginning).unwrap();
        assert_eq!(figures.affected, None);
        assert_eq!(
            seconds(figures.others[&Service::Reads]),
            (5, Recovery::Never)
        );
    }

    #[test]
    fn final_success_ends_an_outage() {
        let last = 99 * SECOND / 10;
        let seen = run(&[1, 2, 3], |_, at| (5 * SECOND..last).contains(&at));
        let figures = figures(&seen, 3, Since::Beginning).unwrap();
        let writes = figures.others[&Service::Writes];
        assert_eq!(seconds(writes), (5, Recovery::Afterwards));
    }

    #[test]
    fn quorum_loss_measures_recovery_time() {
        let seen = run(&[1, 2, 3], |_, at| (2 * SECOND..8 * SECOND).contains(&at));
        let figures = figures(&seen, 3, Since::End).unwrap();
        let back = figures.others[&Service::Writes];
        assert_eq!(seconds(back), (2, Recovery::Meanwhile));
    }

    #[test]
    fn run_without_its_fault_has_no_measurements() {
        let mut seen = run(&[1], |_, _| false);
        seen.faults[1].phase = Phase::Skipped("no strace".into());
        let said = figures(&seen, 3, Since::Beginning);
        assert_eq!(said, Err(Missing::Skipped("no strace".into())));
        let silent = run(&[1], |member, at| member == 3 && at < 3 * SECOND);
        let said = figures(&silent, 3, Since::Beginning);
        assert!(matches!(said, Err(Missing::Unclear(_))), "{said:?}");
    }
}
