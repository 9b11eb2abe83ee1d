//! An exhaustive, breadth-first search over start-up and cluster identity.
//! docs/internals/start-up.md describes the model.
//!
//! `BATON_MODEL_INCIDENTS`, `BATON_MODEL_WRITES` and `BATON_MODEL_ELECTIONS` raise the bounds.

// The hash sets are never iterated, so their order cannot matter.
#![allow(clippy::disallowed_types, clippy::print_stdout)]

mod progress;
mod raft;
mod start;
mod steps;
mod world;

use std::collections::{BTreeMap, HashSet};

use progress::Progress;
use steps::Step;
use world::{Bounds, End, Scenario, World};

fn bound(variable: &str, default: u8) -> u8 {
    std::env::var(variable).map_or(default, |it| it.parse().expect(variable))
}

/// Visits every reachable state, and panics with the shortest path to each kind of violation.
fn explore(scenario: Scenario) {
    let bounds = Bounds {
        incidents: bound("BATON_MODEL_INCIDENTS", 2),
        writes: bound("BATON_MODEL_WRITES", 1),
        elections: bound(
            "BATON_MODEL_ELECTIONS",
            u8::from(scenario.voters == 3 && scenario.hosts == 3),
        ),
    };
    // With four running hosts, the states after a split are too many for the default search.
    let follows_splits = scenario.running < 4 || bounds.elections > 0;
    let first = World::new(scenario, bounds);
    // Each state, with the number of its predecessor and the step from there.
    let mut states: Vec<(World, Option<(usize, Step)>)> = vec![(first, None)];
    let (mut seen, mut progress) = (HashSet::from([first.fingerprint()]), Progress::default());
    let (mut violations, mut exclusions) = (BTreeMap::new(), BTreeMap::new());
    let mut number = 0;
    while let Some(&(world, _)) = states.get(number) {
        let mut ends = Vec::from_iter(progress.check(world).err().map(|end| (end, None)));
        for step in world.steps() {
            let mut next = world;
            let mut result = next.take(step);
            if result.is_ok() && next.split != 0 && !follows_splits {
                result = Err(End::Undetectable("a recovery beside a silent quorum"));
            }
            if result.is_ok() && next != world {
                next.normalize();
                if seen.insert(next.fingerprint()) {
                    result = next.check_safety();
                    states.extend(result.is_ok().then_some((next, Some((number, step)))));
                }
            }
            ends.extend(result.err().map(|end| (end, Some(step))));
        }
        for (end, step) in ends {
            match end {
                End::Undetectable(case) => *exclusions.entry(case).or_insert(0) += 1,
                End::Violation(what) => {
                    let outcome = what.rsplit(", and then ").next().unwrap();
                    let kind = outcome.replace(|it: char| it.is_ascii_digit(), "");
                    violations.entry(kind).or_insert((what, number, step));
                }
            }
        }
        number += 1;
    }
    println!("{scenario:?}: {number} states, excluded steps: {exclusions:?}");
    for (what, last, step) in violations.values() {
        let earlier = std::iter::successors(states[*last].1, |(before, _)| states[*before].1);
        let mut path = Vec::from_iter(step.iter().copied().chain(earlier.map(|(_, step)| step)));
        path.reverse();
        println!("{what}, after {path:?}");
    }
    assert!(violations.is_empty(), "{} violations", violations.len());
}

macro_rules! scenarios {
    ($($name:ident: $hosts:literal, $running:literal, $voters:literal, $observers:literal, $size:literal;)*) => {$(
        mod $name {
            fn explore(autopilot: bool) {
                super::explore(super::Scenario {
                    autopilot,
                    hosts: $hosts,
                    running: $running,
                    voters: $voters,
                    observers: $observers,
                    expected_size: $size,
                });
            }

            #[test]
            fn with_autopilot() {
                explore(true);
            }

            #[test]
            fn without_autopilot() {
                explore(false);
            }
        }
    )*};
}

// Hosts, running hosts, initial voters, observers and expected size.
scenarios! {
    three_voters: 3, 3, 3, 0, 3;
    one_voter_that_grows: 3, 3, 1, 0, 3;
    one_voter_and_two_standbys: 3, 3, 1, 0, 1;
    two_voters_and_an_observer: 3, 3, 2, 1, 2;
    three_voters_and_a_spare_host: 4, 3, 3, 0, 3;
    three_voters_and_a_standby: 4, 4, 3, 0, 3;
    four_voters: 4, 4, 4, 0, 4;
}
