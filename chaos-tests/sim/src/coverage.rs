//! Coverage requirements of a large campaign: every kind of fault and message anomaly occurred, the leader changed, and every
//! checker examined something. Otherwise the campaign is inconclusive.

use std::collections::BTreeMap;

use chaos_tests::check;
use chaos_tests::history::History;
use chaos_tests::report::campaign::Campaign;

use crate::generate;

/// Number of seeds from which full coverage is required.
const ENOUGH: usize = 200;

/// Describes what no seed covered. Returns nothing for fewer than [`ENOUGH`] seeds.
pub fn missing(campaign: &Campaign, messages: &BTreeMap<String, u64>) -> Vec<String> {
    if campaign.episodes.len() < ENOUGH {
        return Vec::new();
    }
    let totals = &campaign.totals;
    let mut missing = Vec::new();
    for kind in generate::kinds() {
        if !totals.proved.contains_key(&kind) {
            missing.push(format!("no {kind} fault was proved"));
        }
    }
    for checker in checkers() {
        let prefix = format!("{checker}/");
        let mut facts = campaign.facts.iter();
        if !facts.any(|(fact, count)| fact.starts_with(&prefix) && *count > 0) {
            missing.push(format!("the checker {checker} examined nothing"));
        }
    }
    for (what, count) in messages {
        if *count == 0 {
            missing.push(format!("messages {what}: none"));
        }
    }
    for (what, count) in [
        ("leader changes", totals.leader_changes),
        ("operations with an unknown outcome", totals.unknown),
        ("watch events", totals.watch_events),
    ] {
        if count == 0 {
            missing.push(format!("{what}: none"));
        }
    }
    missing
}

/// Returns the checkers that simulated workloads must exercise.
fn checkers() -> Vec<String> {
    let judged = check::judge_all(&History::default(), &generate::plan(0));
    let names = judged.into_iter().map(|judgement| judgement.checker);
    // In-memory disks and networks cannot be overloaded, and simulated members have no resource usage of their own.
    let unseen = [check::overload::CHECKER, check::growth::CHECKER];
    names
        .filter(|name| !unseen.contains(&name.as_str()))
        .chain(["simulation".to_owned()])
        .collect()
}

#[cfg(test)]
mod tests {
    use chaos_tests::report::Summary;
    use chaos_tests::report::totals::Totals;
    use chaos_tests::verdict::{Judgement, Outcome, Verdict};

    use super::*;

    /// Returns a campaign of `how_many` seeds that covers everything except the named item.
    fn seeds(how_many: usize, unmet: &str) -> Campaign {
        let judged = checkers().into_iter().map(|checker| {
            let mut judgement = Judgement::new(&checker, "");
            judgement.count("facts", usize::from(checker != unmet));
            judgement
        });
        let verdict = Verdict::of(judged.collect(), &[]);
        let proved = generate::kinds().into_iter().filter(|kind| kind != unmet);
        let totals = Totals {
            leader_changes: u64::from(unmet != "leader"),
            unknown: 1,
            watch_events: 1,
            proved: proved.map(|kind| (kind, 1)).collect(),
            ..Totals::default()
        };
        let summary = Summary {
            verdict,
            totals,
            growth: Vec::new(),
        };
        let mut campaign = Campaign::default();
        for _ in 0..how_many {
            campaign.add("", "".into(), &summary);
        }
        let messages = ["late", "twice"].map(|what| (what.to_owned(), u64::from(what != unmet)));
        campaign.missed = missing(&campaign, &messages.into());
        campaign
    }

    #[test]
    fn seeds_that_met_everything_are_valid() {
        let campaign = seeds(ENOUGH, "");
        assert_eq!(campaign.missed, Vec::<String>::new());
        assert_eq!(campaign.outcome(), Outcome::Valid);
    }

    #[test]
    fn what_no_seed_met_is_named_and_makes_all_of_them_inconclusive() {
        for (unmet, said) in [
            ("stale_snapshot", "no stale_snapshot fault was proved"),
            ("queue", "the checker queue examined nothing"),
            ("late", "messages late: none"),
            ("leader", "leader changes: none"),
        ] {
            let campaign = seeds(ENOUGH, unmet);
            assert_eq!(campaign.missed, [said]);
            assert_eq!(campaign.outcome(), Outcome::Inconclusive);
        }
    }

    #[test]
    fn few_seeds_need_not_meet_everything() {
        assert_eq!(seeds(ENOUGH - 1, "queue").outcome(), Outcome::Valid);
    }
}
