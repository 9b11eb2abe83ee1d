//! State store checker: members never diverge, even if the server repairs the divergence itself.
//! A member that lost its data never serves as part of its old cluster.
//!
//! Also counts the stores' maintenance events, so that a plan's gates can require them.

use super::fault_spans::fault_spans;
use crate::fault::Family;
use crate::history::{EmptyStart, History, MemberEvent, Request};
use crate::plan::Plan;
use crate::verdict::{Judgement, Violation};
use crate::workload::bulk::BULK;

/// The checker's name.
pub const CHECKER: &str = "store";

/// Judges a history. Facts: `large writes`, `old values read`, `wiped members that exited`,
/// `wiped members in a new cluster`, and the name of each [`MemberEvent::Did`].
pub fn judge(history: &History, plan: &Plan) -> Judgement {
    let promise = "Without injected damage, no member diverges and no snapshot or backup is invalid. A wiped member never rejoins.";
    let mut judgement = Judgement::new(CHECKER, promise);
    let damage = fault_spans(history)
        .into_iter()
        .filter_map(|(number, life)| {
            let damages = plan.faults.get(number)?.fault.family() == Family::Corruption;
            (damages && life.skipped.is_none()).then_some(life.from)
        });
    let damaged_at = damage.min();
    for step in &history.members {
        match &step.event {
            MemberEvent::Did(fact) => judgement.count(fact, 1),
            MemberEvent::Inconsistent(why) if damaged_at.is_none_or(|at| step.at < at) => {
                let what = format!("m{} has or found inconsistent data: {why}", step.member);
                judgement.violated(Violation::new(what).at(step.at));
            }
            MemberEvent::StartedEmpty(reaction) => {
                let wrong = |what| {
                    Violation::new(format!("m{} lost its data, but {what}", step.member))
                        .at(step.at)
                };
                match reaction {
                    EmptyStart::Exited => judgement.count("wiped members that exited", 1),
                    EmptyStart::NewCluster => judgement.count("wiped members in a new cluster", 1),
                    EmptyStart::Waiting => {}
                    EmptyStart::UnauthorizedCluster => {
                        judgement.violated(wrong("serves a new cluster while a peer is silent"))
                    }
                    EmptyStart::OldCluster => {
                        judgement.violated(wrong("serves in the old cluster"))
                    }
                    EmptyStart::Hung => judgement.violated(wrong("does not exit")),
                }
            }
            _ => {}
        }
    }
    for (op, response) in history.successes().filter(|(op, _)| op.workload == BULK) {
        match &op.request {
            Request::Txn(_) => judgement.count("large writes", 1),
            Request::Range(read) if read.revision < response.header().revision => {
                judgement.count("old values read", 1);
            }
            _ => {}
        }
    }
    judgement
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{fault, observed, plan};
    use crate::history::Phase;
    use crate::plan::{Fault, Target, sequential};

    #[test]
    fn only_earlier_damage_excuses_a_detected_divergence() {
        let target = Target::Any;
        for (injected, at, violations) in [
            (Fault::RollBack { target }, 10, 0),
            (Fault::RollBack { target }, 30, 1),
            (Fault::Kill { target }, 10, 1),
        ] {
            let event = MemberEvent::Inconsistent("found data inconsistency".into());
            let detected = observed(2, 20, event);
            let history = History::of([fault(&injected.kind(), at, Phase::Installing), detected]);
            let faults = sequential(0, 0, [(0, injected)]);
            let judged = judge(&history, &Plan { faults, ..plan() });
            assert_eq!(judged.violations.len(), violations);
        }
    }
}
