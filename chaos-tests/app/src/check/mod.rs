//! The checkers. They report a violation only if no legal order of events explains the history.

mod checker;
pub mod coverage;
mod effect;
mod fencing;
mod jobs;
pub mod progress;
pub mod recovery;
mod work;

use chaos_tests::verdict::Judgement;

pub(crate) use self::checker::{COMMAND, COVERAGE, RUN, remedy};
pub use self::coverage::coverage;
pub use self::fencing::under_different_locks;
use crate::history::History;

/// Checks the reported effects. Unless the history `is_complete`, a missing effect or hold may still arrive.
pub fn effects(history: &History, is_complete: bool) -> Vec<Judgement> {
    let (effects, error) = effect::collect(history, is_complete);
    // Other lines with wrong tokens may have matched the wrong holds.
    if let Some(error) = error {
        return vec![Judgement {
            harness_errors: vec![error],
            ..checker::EVENTS.judgement()
        }];
    }
    let (of_jobs, of_holds): (Vec<_>, Vec<_>) =
        effects.into_iter().partition(|it| it.hold.job.is_some());
    let mut judgements = Vec::new();
    if of_holds.iter().any(|it| !it.hold.is_shared) {
        judgements.extend(fencing::check(history, &of_holds));
    }
    if !of_jobs.is_empty() {
        judgements.push(jobs::repeated(history, &of_jobs));
        judgements.extend(is_complete.then(|| jobs::lost(history, &of_jobs)));
    }
    judgements
}
