//! Autopilot checker: a member without data serves only after a quorum has admitted it under a new ID, and the
//! cluster returns to its expected size.
//!
//! [`super::real_time`] checks that all responses have one cluster ID, and [`super::revisions`] that no write is lost.

use std::collections::BTreeSet;

use super::fault_spans::fault_spans;
use crate::history::{History, MemberEvent, MemberStep};
use crate::plan::{Fault, Plan};
use crate::verdict::{Judgement, Violation};

/// The checker's name.
pub const CHECKER: &str = "autopilot";

/// The guarantee, as shown in reports.
const PROMISE: &str = "A member without data never forms a second cluster, and rejoins only through a quorum and under a new \
     ID. The cluster returns to its expected size.";

/// Judges a history. Facts: `wipes without quorum`, `IDs retired`, `convergences`.
pub fn judge(history: &History, plan: &Plan) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    check_silence(history, plan, &mut judgement);
    for step in &history.members {
        match &step.event {
            MemberEvent::Retired => check_new_id(history, step, &mut judgement),
            MemberEvent::Converged => judgement.count("convergences", 1),
            MemberEvent::NotConverged(why) => {
                let what = format!("the cluster did not reach its expected size: {why}");
                judgement.violated(Violation::new(what).at(step.at));
            }
            _ => {}
        }
    }
    judgement
}

/// Checks that a wiped member serves nothing while it cannot reach a quorum.
fn check_silence(history: &History, plan: &Plan, judgement: &mut Judgement) {
    for (number, span) in fault_spans(history) {
        let fault = plan.faults.get(number).map(|planned| &planned.fault);
        let (Some(Fault::WipeIsolated { .. } | Fault::WipeMajority { .. }), Some(from), Some(to)) =
            (fault, span.proved, span.healing)
        else {
            continue;
        };
        judgement.count("wipes without quorum", 1);
        let served = history.successes().find(|(op, _)| {
            span.members.contains(&op.member) && from <= op.called && op.returned <= to
        });
        if let Some((op, response)) = served {
            let header = response.header();
            let what = format!(
                "m{} lost its data and cannot reach a quorum, but served revision {} of cluster {:x}",
                op.member, header.revision, header.cluster_id
            );
            judgement.violated(Violation::new(what).by([op.id]).at(op.returned));
        }
    }
}

/// Checks that a machine never serves again under an ID that it had before `retired`.
fn check_new_id(history: &History, retired: &MemberStep, judgement: &mut Judgement) {
    judgement.count("IDs retired", 1);
    let ids = || {
        let all = history.successes();
        all.map(|(op, response)| (op, response.header().member_id))
            .filter(|(op, id)| op.member == retired.member && *id != 0)
    };
    let before = ids().filter(|(op, _)| op.returned < retired.at);
    let old: BTreeSet<u64> = before.map(|(_, id)| id).collect();
    if let Some((op, id)) = ids().find(|(op, id)| op.called > retired.at && old.contains(id)) {
        let what = format!(
            "m{} was wiped or removed, but serves under its old ID {id:x}",
            op.member
        );
        judgement.violated(Violation::new(what).by([op.id]).at(op.returned));
    }
}
