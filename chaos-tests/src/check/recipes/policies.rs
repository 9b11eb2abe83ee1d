//! Checker of queue management: stored policies, pausing, cancellation and schedules. It replays the changes that the witness saw,
//! so it judges every revision, whatever the clients were told.

use std::collections::{BTreeMap, BTreeSet};

use super::super::event_log;
use super::{changes, violation};
use crate::history::{History, RecipeEvent};
use crate::verdict::{Judgement, Violation};
use crate::workload::recipes::managed::{ATTEMPTS, CONCURRENCY, QUEUE, RESULTS, TICKS};

/// The checker's name.
pub const CHECKER: &str = "policies";

const PROMISE: &str = "A queue's policy limits attempts and concurrent claims. No job is claimed while its queue is paused, a \
     cancelled job is never acknowledged, and a schedule pushes exactly one job for each tick.";

/// The state of the queues at a revision.
#[derive(Default)]
struct Queues {
    is_paused: bool,
    claimed: BTreeSet<String>,
    /// Number of claims of each job.
    claims: BTreeMap<String, u32>,
    /// Number of retries of each job.
    retries: BTreeMap<String, u32>,
    acknowledged: BTreeSet<String>,
    /// Time of the latest tick, in milliseconds.
    tick: Option<u64>,
}

impl Queues {
    /// Applies a change of a key, whose version is 0 if it was deleted. Returns the rule that the change breaks.
    fn apply(&mut self, key: &str, version: i64, judgement: &mut Judgement) -> Option<String> {
        if let Some(id) = key.strip_prefix(RESULTS) {
            judgement.count("acknowledged", 1);
            let is_first = self.acknowledged.insert(id.to_owned());
            return (!is_first).then(|| format!("job {id} was acknowledged twice"));
        }
        let (queue, path) = key.strip_prefix("baton.recipes/queue/")?.split_once('/')?;
        let (directory, name) = path.split_once('/')?;
        match (queue, directory, version) {
            (QUEUE, "config", _) if name == "paused" => {
                judgement.count("pauses", usize::from(version == 1));
                self.is_paused = version > 0;
                None
            }
            (QUEUE, "claim", 0) => {
                self.claimed.remove(name);
                None
            }
            (QUEUE, "claim", 1) => {
                judgement.count("claims", 1);
                self.claimed.insert(name.to_owned());
                increment(&mut self.claims, name);
                let count = self.claimed.len();
                if count > CONCURRENCY as usize {
                    return Some(format!(
                        "{count} jobs were claimed at once, but the limit is {CONCURRENCY}"
                    ));
                }
                self.is_paused
                    .then(|| format!("job {name} was claimed while its queue was paused"))
            }
            (QUEUE, "later", 1) => {
                // The name is `<due time>-<id>`.
                let (_, id) = name.split_once('-')?;
                let retries = increment(&mut self.retries, id);
                (retries >= ATTEMPTS)
                    .then(|| format!("job {id} was retried after {retries} failed attempts"))
            }
            (QUEUE, "dead", 1) => {
                judgement.count("dead", 1);
                let claims = self.claims.get(name).copied().unwrap_or(0);
                (claims < ATTEMPTS)
                    .then(|| format!("job {name} was dead-lettered after {claims} claims"))
            }
            (TICKS, "job" | "body", 1) => {
                judgement.count("ticks", 1);
                // The id is `<priority>/<time of the tick in hexadecimal>-<random>`.
                let time = name.split(['/', '-']).nth(1)?;
                let tick = u64::from_str_radix(time, 16).ok()?;
                let previous = self.tick.replace(tick)?;
                (tick != previous + 1000)
                    .then(|| format!("the schedule pushed tick {tick} after tick {previous}"))
            }
            _ => None,
        }
    }
}

fn increment(counts: &mut BTreeMap<String, u32>, id: &str) -> u32 {
    let count = counts.entry(id.to_owned()).or_default();
    *count += 1;
    *count
}

/// Checks the queues of the `jobs` workload.
pub fn judge(history: &History) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    let witness = event_log::gather(history);
    judgement.inconclusive.extend(witness.lost.clone());
    let mut queues = Queues::default();
    for (revision, key, version) in changes(&witness) {
        if let Some(what) = queues.apply(key, version, &mut judgement) {
            judgement.violated(Violation::new(format!("revision {revision}: {what}")));
        }
    }
    for op in &history.recipe_ops {
        let RecipeEvent::Cancelled(id) = &op.what else {
            continue;
        };
        judgement.count("cancelled", 1);
        if queues.acknowledged.contains(id) {
            judgement.violated(violation(
                op,
                format!("cancelled job {id}, but a worker acknowledged it"),
            ));
        }
    }
    judgement
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of violations among changes of keys, which are relative to the prefix of all queues.
    fn violations(changes: &[(&str, i64)]) -> usize {
        let (mut queues, mut judgement) = (Queues::default(), Judgement::new(CHECKER, PROMISE));
        let apply = |(key, version): &(&str, i64)| {
            queues.apply(
                &format!("baton.recipes/queue/{key}"),
                *version,
                &mut judgement,
            )
        };
        changes.iter().filter_map(apply).count()
    }

    #[test]
    fn a_claim_is_a_violation_only_during_a_pause() {
        let (paused, claim) = ("managed/config/paused", "managed/claim/01000/a");
        assert_eq!(violations(&[(paused, 1), (claim, 1)]), 1);
        assert_eq!(violations(&[(paused, 1), (paused, 0), (claim, 1)]), 0);
    }

    #[test]
    fn a_tick_must_be_neither_repeated_nor_skipped() {
        let after_second_1 = |next| violations(&[("ticks/job/01000/3e8-a", 1), (next, 1)]);
        let nexts = [
            "ticks/job/01000/3e8-b",
            "ticks/job/01000/7d0-b",
            "ticks/job/01000/bb8-b",
        ];
        assert_eq!(nexts.map(after_second_1), [1, 0, 1]);
    }
}
