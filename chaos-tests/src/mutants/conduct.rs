//! The rules of a mutant trial: which runs count, and when a violation is a catch.

use std::fmt::{self, Display, Formatter};

use anyhow::Result;

use super::Trial;
use crate::check::faults;
use crate::plan::{Fault, Plan, Target};
use crate::verdict::{Outcome, Verdict};

/// Number of runs whose faults may miss before a trial gives up.
const MISSES_MAX: u64 = 5;

/// The result of a trial.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TrialResult {
    /// An expected checker reported a violation, and the control had none.
    Caught {
        /// Name of the run that caught the mutant.
        run: String,
        /// Name of the checker.
        checker: String,
    },
    /// No expected checker reported a violation in the runs that the trial allows.
    NotCaught,
    /// Too many runs did not count, because their faults missed.
    FaultsMissed,
    /// The trial was interrupted.
    Interrupted,
    /// A checker reported a violation, but the control had this outcome, so the mutant may not be the cause.
    Doubtful(Outcome),
}

impl TrialResult {
    /// Maps the result to an outcome.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Caught { .. } => Outcome::Valid,
            Self::NotCaught => Outcome::HarnessError,
            Self::FaultsMissed | Self::Interrupted => Outcome::Inconclusive,
            Self::Doubtful(control) => *control,
        }
    }
}

impl Display for TrialResult {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Caught { run, checker } => write!(f, "caught in run \"{run}\" by {checker}"),
            Self::NotCaught => write!(f, "NOT CAUGHT"),
            Self::FaultsMissed => write!(f, "NOT TESTED: the faults missed in {MISSES_MAX} runs"),
            Self::Interrupted => write!(f, "interrupted"),
            Self::Doubtful(control) => write!(f, "{control} EVEN WITHOUT THE MUTANT"),
        }
    }
}

/// Returns whether the run had faults to inject, but none of them took effect.
fn faults_missed(plan: &Plan, verdict: &Verdict) -> bool {
    !plan.faults.is_empty() && verdict.counted(&format!("{}/proved", faults::CHECKER)) == 0
}

/// Returns whether an election took the leadership from the member whose disk was meant to hang under the leader. Only for runs
/// with the mutant, which keeps that leader from handing over.
fn leader_escaped(plan: &Plan, verdict: &Verdict) -> bool {
    let mut faults = plan.faults.iter().map(|planned| &planned.fault);
    faults.any(
        |fault| matches!(fault, Fault::LongDiskHang { target, .. } if *target == Target::Leader),
    ) && verdict.counted("leaders/changes") > 0
}

impl Trial {
    /// Plays `plans` until an expected checker reports a violation, and then, if `has_control`, the same plan without the mutant.
    /// `play` returns `None` if it was interrupted.
    ///
    /// A run does not count if its faults or those of its control missed. The control may be inconclusive for other reasons,
    /// because some mutants show in runs with little coverage.
    pub fn conduct(
        &self,
        plans: impl IntoIterator<Item = Plan>,
        has_control: bool,
        mut play: impl FnMut(&Plan) -> Result<Option<Verdict>>,
    ) -> Result<TrialResult> {
        let (mut counted, mut missed) = (0, 0);
        for plan in plans {
            match self.attempt(&plan, has_control, &mut play)? {
                TrialResult::NotCaught => counted += 1,
                TrialResult::FaultsMissed => missed += 1,
                decided => return Ok(decided),
            }
            if missed == MISSES_MAX {
                return Ok(TrialResult::FaultsMissed);
            }
            if counted == self.runs {
                break;
            }
        }
        Ok(TrialResult::NotCaught)
    }

    fn attempt(
        &self,
        plan: &Plan,
        has_control: bool,
        play: &mut impl FnMut(&Plan) -> Result<Option<Verdict>>,
    ) -> Result<TrialResult> {
        let Some(verdict) = play(plan)? else {
            return Ok(TrialResult::Interrupted);
        };
        // The violations of a run with a harness error cannot be trusted.
        if verdict.outcome == Outcome::HarnessError {
            return Ok(TrialResult::NotCaught);
        }
        if faults_missed(plan, &verdict) {
            return Ok(TrialResult::FaultsMissed);
        }
        let violated = verdict.judgements.iter();
        let mut violated = violated.filter(|judgement| !judgement.violations.is_empty());
        let found = violated.find(|judgement| self.checkers.contains(&judgement.checker.as_str()));
        let Some(found) = found else {
            return Ok(match leader_escaped(plan, &verdict) {
                true => TrialResult::FaultsMissed,
                false => TrialResult::NotCaught,
            });
        };
        if has_control {
            let Some(control) = play(&Self::without(plan.clone()))? else {
                return Ok(TrialResult::Interrupted);
            };
            if control.outcome >= Outcome::Invalid {
                return Ok(TrialResult::Doubtful(control.outcome));
            }
            if faults_missed(plan, &control) {
                return Ok(TrialResult::FaultsMissed);
            }
        }
        Ok(TrialResult::Caught {
            run: plan.name.clone(),
            checker: found.checker.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutants::TRIALS;
    use crate::verdict::{Judgement, Violation};

    /// A run's number of proved faults, and the checker that reports a violation.
    type Run = (usize, Option<&'static str>);

    const CLEAN: Run = (1, None);
    const VIOLATED: Run = (1, Some("liveness"));
    const MISSED: Run = (0, None);

    fn verdict((proved, violated): Run) -> Verdict {
        let mut judgements = vec![Judgement::new(faults::CHECKER, "")];
        judgements[0].count("proved", proved);
        if let Some(checker) = violated {
            judgements.push(Judgement::new(checker, ""));
            judgements[1].violated(Violation::new(""));
        }
        Verdict::of(judgements, &[])
    }

    /// Conducts a trial that allows two runs. It must play exactly the given runs with and without the mutant.
    fn conduct(runs: &[Run], controls: &[Run]) -> TrialResult {
        let trial = TRIALS.iter().find(|it| it.mutant == "stale-address-kept");
        let trial = trial.unwrap();
        let (mut runs, mut controls) = (runs.iter(), controls.iter());
        let result = trial.conduct(trial.plans(1), true, |plan| {
            let run = match plan.server.mutant {
                Some(_) => runs.next(),
                None => controls.next(),
            };
            Ok(Some(verdict(*run.expect("no further run"))))
        });
        assert_eq!((runs.len(), controls.len()), (0, 0));
        result.unwrap()
    }

    fn caught_in(run: u64) -> TrialResult {
        TrialResult::Caught {
            run: format!("stale-address-kept {run}"),
            checker: "liveness".into(),
        }
    }

    #[test]
    fn a_violation_with_a_clean_control_is_a_catch() {
        assert_eq!(conduct(&[CLEAN, VIOLATED], &[CLEAN]), caught_in(2));
    }

    #[test]
    fn a_false_alarm_is_not_a_catch() {
        let result = conduct(&[VIOLATED], &[VIOLATED]);
        assert_eq!(result, TrialResult::Doubtful(Outcome::Invalid));
    }

    #[test]
    fn a_violation_of_another_guarantee_is_not_a_catch() {
        let result = conduct(&[(1, Some("watch")), CLEAN], &[]);
        assert_eq!(result, TrialResult::NotCaught);
    }

    #[test]
    fn a_run_whose_faults_missed_does_not_count() {
        let runs = [MISSED, CLEAN, (0, Some("liveness")), VIOLATED];
        assert_eq!(conduct(&runs, &[CLEAN]), caught_in(4));
    }

    #[test]
    fn a_control_whose_faults_missed_confirms_nothing() {
        assert_eq!(conduct(&[VIOLATED; 2], &[MISSED, CLEAN]), caught_in(2));
    }

    /// Conducts the hung-disk trial on runs that all end with `judgement` beside a proved fault.
    fn conduct_hung_disk(judgement: &Judgement) -> TrialResult {
        let trial = TRIALS
            .iter()
            .find(|it| it.mutant == "stalled-member-serves");
        let trial = trial.unwrap();
        let mut judgements = verdict(CLEAN).judgements;
        judgements.push(judgement.clone());
        let verdict = Verdict::of(judgements, &[]);
        let result = trial.conduct(trial.plans(1), true, |_| Ok(Some(verdict.clone())));
        result.unwrap()
    }

    #[test]
    fn a_hung_disk_counts_only_while_its_member_leads() {
        let mut leaders = Judgement::new("leaders", "");
        assert_eq!(conduct_hung_disk(&leaders), TrialResult::NotCaught);
        leaders.count("changes", 1);
        assert_eq!(conduct_hung_disk(&leaders), TrialResult::FaultsMissed);
    }

    #[test]
    fn a_violation_beside_a_harness_error_is_not_a_catch() {
        let mut liveness = Judgement::new("liveness", "");
        liveness.violated(Violation::new(""));
        liveness.harness_errors.push(String::new());
        assert_eq!(conduct_hung_disk(&liveness), TrialResult::NotCaught);
    }

    #[test]
    fn a_trial_whose_faults_always_miss_gives_up() {
        assert_eq!(conduct(&[MISSED; 5], &[]), TrialResult::FaultsMissed);
    }
}
