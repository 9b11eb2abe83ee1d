//! Checker for shard groups, based on what the workers did.
//!
//! * No two workers work on a shard at once.
//! * Each owner of a shard has a greater fencing token than the previous one.
//! * Once faults and disruptions have stopped, all shards are being worked on before the workload stops waiting.

use std::collections::BTreeMap;

use crate::history::{History, Nanos, ShardEvent, ShardWork};
use crate::verdict::{Judgement, Violation};

/// The name of the checker of exclusion.
pub const EXCLUSION: &str = "shards";
/// The name of the checker of fencing tokens.
pub const TOKENS: &str = "shard tokens";
/// The name of the checker of liveness.
pub const OWNERS: &str = "shard owners";

/// Checks that work on a shard never overlaps, and that no call fails unexpectedly.
pub fn judge_exclusion(history: &History) -> Judgement {
    let mut judgement = Judgement::new(EXCLUSION, "No two workers work on a shard at once.");
    for event in &history.shards {
        match event {
            ShardEvent::Work(work) => {
                judgement.count("ownerships", 1);
                judgement.count("handoffs", usize::from(work.was_asked && !work.was_revoked));
                judgement.count("revocations", usize::from(work.was_revoked));
            }
            ShardEvent::Disruption(disruption) => judgement.count(disruption.fact(), 1),
            ShardEvent::Refused { at, error } => {
                judgement.violated(Violation::new(format!("a call was rejected: {error}")).at(*at));
            }
            ShardEvent::Finished { .. } => {}
        }
    }
    for works in by_shard(history).values() {
        let mut last_to_end = works[0];
        for &work in &works[1..] {
            if work.from < last_to_end.until {
                let early = millis(last_to_end.until - work.from);
                let what = format!("started {early} ms before {} stopped", owner(last_to_end));
                judgement.violated(violation(work, &what));
            }
            if work.until > last_to_end.until {
                last_to_end = work;
            }
        }
    }
    judgement
}

/// Checks that the fencing tokens of each shard increase.
pub fn judge_tokens(history: &History) -> Judgement {
    let promise = "Each owner of a shard has a greater fencing token than the previous one.";
    let mut judgement = Judgement::new(TOKENS, promise);
    for works in by_shard(history).values() {
        for (previous, work) in works.iter().zip(&works[1..]) {
            let has_rejoined = previous.worker == work.worker && previous.session != work.session;
            judgement.count("successions", 1);
            judgement.count("returns to a restarted worker", usize::from(has_rejoined));
            if work.token <= previous.token {
                judgement.violated(violation(work, &format!("followed {}", owner(previous))));
            }
        }
    }
    judgement
}

/// Checks that every shard was being worked on when the workload finished.
pub fn judge_owners(history: &History) -> Judgement {
    let promise = "Every shard has an owner soon after the faults stop.";
    let mut judgement = Judgement::new(OWNERS, promise);
    let works = by_shard(history);
    let finished = history.shards.iter().find_map(|event| match *event {
        ShardEvent::Finished {
            calm_since,
            at,
            count,
        } => Some((millis(at - calm_since), at, count)),
        _ => None,
    });
    let Some((waited, at, count)) = finished else {
        let why = "the shard group was not read after the faults had stopped";
        judgement
            .inconclusive
            .extend((!works.is_empty()).then(|| why.to_owned()));
        return judgement;
    };
    for shard in (0..count).map(|index| index.to_string()) {
        let mut works = works.get(shard.as_str()).into_iter().flatten();
        judgement.count("shards", 1);
        if !works.any(|work| (work.from..=work.until).contains(&at)) {
            let what = format!("shard {shard} has no owner {waited} ms after the faults stopped");
            judgement.violated(Violation::new(what).at(at));
        }
    }
    judgement
}

/// Returns the work on each shard, in the order in which it started. No list is empty.
fn by_shard(history: &History) -> BTreeMap<&str, Vec<&ShardWork>> {
    let mut by_shard: BTreeMap<&str, Vec<&ShardWork>> = BTreeMap::new();
    for event in &history.shards {
        if let ShardEvent::Work(work) = event {
            by_shard.entry(&work.shard).or_default().push(work);
        }
    }
    for works in by_shard.values_mut() {
        works.sort_by_key(|work| (work.from, work.until));
    }
    by_shard
}

fn millis(nanos: Nanos) -> u64 {
    nanos / 1_000_000
}

fn owner(work: &ShardWork) -> String {
    let (worker, session, token) = (&work.worker, work.session, work.token);
    format!("worker {worker} (session {session:x}, token {token})")
}

fn violation(work: &ShardWork, what: &str) -> Violation {
    Violation::new(format!("shard {}: {} {what}", work.shard, owner(work))).at(work.from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn work(shard: u32, token: i64, [from, until]: [Nanos; 2]) -> ShardEvent {
        ShardEvent::Work(ShardWork {
            shard: shard.to_string(),
            worker: format!("w{token}"),
            session: token,
            token,
            from,
            until,
            was_asked: false,
            was_revoked: false,
        })
    }

    fn finished(at: Nanos, count: u32) -> ShardEvent {
        ShardEvent::Finished {
            calm_since: 0,
            at,
            count,
        }
    }

    fn history(events: &[ShardEvent]) -> History {
        History {
            shards: events.to_vec(),
            ..History::default()
        }
    }

    /// Returns the number of violations of exclusion, of the order of tokens, and of liveness.
    fn violations(events: &[ShardEvent]) -> [usize; 3] {
        let judges = [judge_exclusion, judge_tokens, judge_owners];
        judges.map(|judge| judge(&history(events)).violations.len())
    }

    #[test]
    fn successive_owners_are_valid_in_any_order_of_recording() {
        let events = [
            work(0, 7, [20, 40]),
            work(0, 5, [10, 20]),
            work(1, 5, [10, 40]),
            finished(30, 2),
        ];
        assert_eq!(violations(&events), [0, 0, 0]);
    }

    #[test]
    fn every_overlap_with_a_long_ownership_is_a_violation() {
        let events = [
            work(0, 5, [10, 50]),
            work(0, 6, [20, 30]),
            work(0, 7, [49, 60]),
        ];
        assert_eq!(violations(&events), [2, 0, 0]);
    }

    #[test]
    fn a_token_that_does_not_increase_is_a_violation() {
        for token in [4, 5] {
            let events = [work(0, 5, [10, 20]), work(0, token, [30, 40])];
            assert_eq!(violations(&events), [0, 1, 0]);
        }
    }

    #[test]
    fn a_shard_that_has_lost_its_owner_or_never_had_one_is_a_violation() {
        let events = [work(0, 5, [10, 40]), work(1, 5, [10, 29]), finished(30, 3)];
        assert_eq!(violations(&events), [0, 0, 2]);
    }

    #[test]
    fn a_removed_shard_needs_no_owner() {
        let events = [work(0, 5, [10, 40]), work(1, 5, [10, 20]), finished(30, 1)];
        assert_eq!(violations(&events), [0, 0, 0]);
    }

    #[test]
    fn an_unexpected_error_is_a_violation() {
        let error = "invalid".to_owned();
        assert_eq!(
            violations(&[ShardEvent::Refused { at: 1, error }]),
            [1, 0, 0]
        );
    }

    #[test]
    fn liveness_is_undecided_if_the_workload_did_not_finish() {
        let judgement = judge_owners(&history(&[work(0, 5, [10, 20])]));
        assert_eq!(judgement.inconclusive.len(), 1);
    }
}
