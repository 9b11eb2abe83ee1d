//! The checkers: pure functions from a history to a judgement, one file per guarantee, and the analyses that they share.
//!
//! Each checker counts the facts that it examined, so that an idle run is not mistaken for a correct one. [`crate::selftest`]
//! verifies that checkers accept correct histories and reject mutated ones.

pub mod append;
mod attribution;
pub mod autopilot;
pub(crate) mod compactions;
pub(crate) mod creators;
mod cycles;
pub mod deleters;
pub mod effects;
pub mod election;
pub mod event_log;
pub mod exclusion;
pub mod fault_spans;
pub mod faults;
pub mod fencing;
pub mod final_reads;
pub mod growth;
pub mod hashes;
pub mod known_revisions;
pub mod leaders;
pub mod lease;
pub mod linearizable;
pub mod liveness;
mod log_size;
pub mod members;
pub mod old_revisions;
mod order_search;
pub mod overload;
pub mod priorities;
pub mod processes;
pub mod quotas;
pub mod real_time;
pub mod recipes;
pub mod recovery;
pub mod renewals;
pub mod response_match;
pub mod revisions;
pub mod roles;
pub mod store;
pub mod timing;
pub mod wait_queue;
pub mod waiters;
pub mod watch;
mod write_outage;

use std::time::Duration;

use crate::history::History;
use crate::plan::Plan;
use crate::verdict::{Judgement, Verdict};

/// Returns the verdict of a run, from all checkers, the driver's own findings and the gates.
pub fn verdict(history: &History, plan: &Plan) -> Verdict {
    let mut judgements = judge_all(history, plan);
    judgements.extend(history.judged.iter().cloned());
    if history.judged.is_empty() {
        let mut unfinished = Judgement::new("end", "The run completed.");
        let why = "the history is truncated, because the run did not complete";
        unfinished.inconclusive.push(why.to_owned());
        judgements.push(unfinished);
    }
    Verdict::of(judgements, &plan.gates)
}

/// Runs all checkers.
pub fn judge_all(history: &History, plan: &Plan) -> Vec<Judgement> {
    if plan.has_operator() {
        // The other checkers assume that no disaster recovery rewinds the history.
        let general = [faults::judge(history, plan), processes::judge(history)];
        return recovery::judge(history)
            .into_iter()
            .chain([fencing::judge(history)])
            .chain(general)
            .collect();
    }
    let others = OTHERS.iter().map(|(_, judge)| judge(history, plan));
    keys(history).into_iter().chain(others).collect()
}

/// Runs the checker called `checker`, if there is one.
pub fn judge(checker: &str, history: &History, plan: &Plan) -> Option<Judgement> {
    match OTHERS.iter().find(|(name, _)| *name == checker) {
        Some((_, judge)) => Some(judge(history, plan)),
        // Only the checkers that ignore revisions depend on the verdicts of others.
        None if checker == revisions::CHECKER => Some(revisions::judge(history)),
        None if checker == real_time::CHECKER => Some(real_time::judge(history)),
        None => keys(history).into_iter().find(|by| by.checker == checker),
    }
}

type Judge = fn(&History, &Plan) -> Judgement;

/// The independent checkers, by name.
const OTHERS: &[(&str, Judge)] = &[
    (lease::CHECKER, |history, plan| {
        lease::judge(history, lease::Slack::of_election(election_timeout(plan)))
    }),
    (renewals::CHECKER, |history, _| renewals::judge(history)),
    (exclusion::CHECKER, |history, _| exclusion::judge(history)),
    (waiters::CHECKER, |history, _| waiters::judge(history)),
    (watch::CHECKER, |history, plan| {
        watch::judge(history, compacts_itself(plan))
    }),
    (old_revisions::CHECKER, |history, plan| {
        old_revisions::judge(history, compacts_itself(plan))
    }),
    (final_reads::CHECKER, |history, _| {
        final_reads::judge(history)
    }),
    (election::CHECKER, |history, plan| {
        election::judge(history, compacts_itself(plan))
    }),
    (recipes::jobs::QUEUE_CHECKER, |history, _| {
        recipes::jobs::judge_queue(history)
    }),
    (recipes::barriers::CHECKER, |history, _| {
        recipes::barriers::judge(history)
    }),
    (recipes::sharing::CHECKER, |history, _| {
        recipes::sharing::judge(history)
    }),
    (recipes::sessions::CHECKER, |history, _| {
        recipes::sessions::judge(history)
    }),
    (recipes::shards::EXCLUSION, |history, _| {
        recipes::shards::judge_exclusion(history)
    }),
    (recipes::shards::TOKENS, |history, _| {
        recipes::shards::judge_tokens(history)
    }),
    (recipes::shards::OWNERS, |history, _| {
        recipes::shards::judge_owners(history)
    }),
    (recipes::counting::CHECKER, |history, _| {
        recipes::counting::judge(history)
    }),
    (recipes::jobs::CHECKER, |history, _| {
        recipes::jobs::judge(history)
    }),
    (recipes::policies::CHECKER, |history, _| {
        recipes::policies::judge(history)
    }),
    (recipes::pipeline::CHECKER, |history, _| {
        recipes::pipeline::judge(history)
    }),
    (recipes::guarding::CHECKER, |history, _| {
        recipes::guarding::judge(history)
    }),
    (recipes::pace::CHECKER, |history, _| {
        recipes::pace::judge(history)
    }),
    (recipes::following::CHECKER, |history, _| {
        recipes::following::judge(history)
    }),
    (overload::CHECKER, |history, plan| {
        overload::judge(history, election_timeout(plan))
    }),
    (priorities::CHECKER, |history, plan| {
        priorities::judge(history, plan.has_small_quota())
    }),
    (quotas::CHECKER, |history, _| quotas::judge(history)),
    (roles::CHECKER, |history, _| roles::judge(history)),
    (members::CHECKER, |history, _| members::judge(history)),
    (autopilot::CHECKER, autopilot::judge),
    (leaders::CHECKER, |history, _| leaders::judge(history)),
    (hashes::CHECKER, |history, _| hashes::judge(history)),
    (store::CHECKER, store::judge),
    (liveness::CHECKER, liveness::judge),
    (faults::CHECKER, faults::judge),
    (processes::CHECKER, |history, _| processes::judge(history)),
    (growth::CHECKER, |history, plan| {
        let mut judgement = growth::judge(history);
        log_size::check(history, plan, &mut judgement);
        judgement
    }),
];

fn election_timeout(plan: &Plan) -> Duration {
    Duration::from_millis(plan.server.election_ms)
}

fn compacts_itself(plan: &Plan) -> bool {
    let mut flags = plan.server.flags.iter();
    plan.has_small_quota() || flags.any(|flag| flag.contains("auto-compaction"))
}

/// Runs the key-value checkers: two that rely on revisions, and two that ignore them.
fn keys(history: &History) -> Vec<Judgement> {
    let by_revision = [revisions::judge(history), real_time::judge(history)];
    let by_order = [linearizable::judge(history), append::judge(history)];
    compared(by_revision, by_order)
}

/// Cross-checks the key-value checkers. If only those that ignore revisions find a violation, some checker is wrong, which is a
/// harness error. The reverse is no contradiction: revisions reveal more than values do, such as the order of two writes
/// without a read in between.
fn compared(by_revision: [Judgement; 2], mut by_order: [Judgement; 2]) -> Vec<Judgement> {
    let fine = |judged: &Judgement| judged.violations.is_empty() && judged.inconclusive.is_empty();
    if by_revision.iter().all(fine) {
        for judged in &mut by_order {
            for violation in std::mem::take(&mut judged.violations) {
                judged.harness_errors.push(format!(
                    "the checkers disagree: the revision and real-time checks passed, but {}",
                    violation.what
                ));
            }
        }
    }
    by_revision.into_iter().chain(by_order).collect()
}

#[cfg(test)]
pub(crate) mod testing;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::plan;
    use crate::verdict::{Outcome, Violation};

    #[test]
    fn a_history_that_breaks_off_proves_nothing() {
        let plan = plan();
        let mut history = History::default();
        let breaks_off = |history: &History| {
            let judged = verdict(history, &plan).judgements;
            judged
                .iter()
                .any(|judged| judged.checker == "end" && !judged.inconclusive.is_empty())
        };
        assert!(breaks_off(&history));
        history.judged.push(fine());
        assert!(!breaks_off(&history));
    }

    #[test]
    fn what_went_wrong_while_a_run_was_made_counts_whenever_it_is_judged() {
        let mut harness = fine();
        harness.harness_errors.push("a workload crashed".into());
        let history = History {
            judged: vec![harness],
            ..History::default()
        };
        let outcome = verdict(&history, &plan()).outcome;
        assert_eq!(outcome, Outcome::HarnessError);
    }

    fn violated() -> Judgement {
        let mut judgement = Judgement::new("", "");
        judgement.violated(Violation::new("it is in no order"));
        judgement
    }

    fn fine() -> Judgement {
        Judgement::new("", "")
    }

    #[test]
    fn an_order_that_is_missing_though_all_is_well_by_revisions_is_a_harness_error() {
        for by_order in [[violated(), fine()], [fine(), violated()]] {
            let judged = compared([fine(), fine()], by_order);
            let errors = judged.iter().map(|judged| judged.harness_errors.len());
            assert_eq!(errors.sum::<usize>(), 1);
            assert!(judged.iter().all(|judged| judged.violations.is_empty()));
        }
    }

    #[test]
    fn checkers_that_agree_or_are_inconclusive_do_not_contradict_each_other() {
        let lost = Judgement {
            inconclusive: vec!["there was no witness".into()],
            ..fine()
        };
        for by_revision in [[fine(), violated()], [lost, fine()]] {
            let judged = compared(by_revision, [violated(), fine()]);
            assert_eq!(judged[2].violations.len(), 1);
            assert_eq!(judged[2].harness_errors, [""; 0]);
        }
    }
}
