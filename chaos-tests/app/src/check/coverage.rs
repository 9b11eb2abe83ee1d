//! Determines which resources and positions the faults have hit.

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::verdict::Judgement;

use super::checker::COVERAGE;
use crate::history::{History, Hold, Kind, LONG_LIVED, Resource, names};
use crate::plan::{FaultKind, Plan};
use crate::position::{Position, Stream};

fn holds<'a>(history: &'a History, group: &'a [&Resource]) -> impl Iterator<Item = &'a Hold> {
    group.iter().flat_map(|it| history.holds_of(it))
}

fn is_hit(history: &History, group: &[&Resource]) -> bool {
    holds(history, group).any(|hold| hold.is_hit)
}

/// Counts the faults. A run in which none hit a holder is inconclusive.
pub fn coverage(history: &History) -> Judgement {
    let mut judgement = COVERAGE.judgement();
    for fault in history.faults.iter().filter(|fault| fault.is_proved) {
        judgement.count(&fault.kind.name(), 1);
    }
    let groups = history.groups();
    // Keys that come and go are probably locks with a name per entity or per waiter.
    let is_lock = |group: &[&Resource]| {
        group[0].is_understood()
            || holds(history, group)
                .filter_map(Hold::normal_duration)
                .nth(2)
                .is_some()
    };
    if history.hits().next().is_none() {
        let why = "no fault hit a holder: give the application more or longer work, raise --seconds, or allow more --faults. \
            If the logs show lost sessions, the machine is overloaded: raise the TTL, or use fewer replicas";
        judgement.inconclusive.push(why.to_owned());
    } else if !groups.is_empty() && !groups.values().any(|it| is_lock(it) && is_hit(history, it)) {
        let why = "the faults hit only leased keys that no other replica took over, which may not be locks: give the application work";
        judgement.inconclusive.push(why.to_owned());
    }
    judgement
}

/// Returns a reason against a pass for each contended group that the plan should have hit, but has not.
pub fn gaps(history: &History, plan: &Plan) -> Vec<String> {
    let starts = history.services.len() + history.exits.iter().filter(|it| it.code != 0).count();
    let mut groups = history.groups();
    groups.retain(|name, group| {
        let own = || holds(history, group).filter(|it| it.replica.is_some());
        // A lock that is taken briefly at startup is gone before a fault can be aimed.
        let is_in_use = own().count() > starts
            || own().any(|it| it.until.unwrap_or(history.now) > it.from + LONG_LIVED);
        is_in_use
            && plan.targets(name)
            && group
                .iter()
                .any(|it| it.is_contended || it.kind == Kind::Shard)
            && !is_hit(history, group)
    });
    let reason = |group| {
        format!(
            "replicas contend for {}, but no fault hit a holder: raise --seconds, or shorten the TTL",
            names(group)
        )
    };
    groups.into_values().map(reason).collect()
}

/// Describes what each group has had, and which of its positions were left out.
pub fn tested(history: &History) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, group) in history
        .groups()
        .into_iter()
        .filter(|(_, it)| is_hit(history, it))
    {
        let mut kinds = BTreeMap::<FaultKind, (usize, BTreeSet<&Position>)>::new();
        for fault in history.hits().filter(|it| {
            history.group_of(&history.resources[history.holds[it.hold].resource]) == name
        }) {
            let (count, positions) = kinds.entry(fault.kind).or_default();
            *count += 1;
            positions.extend(&fault.position);
        }
        let counts: Vec<String> = kinds
            .iter()
            .map(|(kind, (count, _))| format!("{} {count}", kind.name()))
            .collect();
        let counts = if counts.is_empty() {
            "only faults that were aimed at other resources".to_owned()
        } else {
            counts.join(", ")
        };
        let (hit, spared): (Vec<&Resource>, Vec<&Resource>) =
            group.iter().partition(|it| is_hit(history, &[it]));
        let mut line = format!("{}: {counts}", names(hit));
        let known: BTreeSet<&Position> = group.iter().flat_map(|it| &it.positions).collect();
        for kind in [FaultKind::Pause, FaultKind::Kill] {
            let (_, hit) = kinds.remove(&kind).unwrap_or_default();
            for (prefix, positions) in [("", &hit), ("no ", &(&known - &hit))] {
                if !positions.is_empty() {
                    line += &format!("\n  {prefix}{} before {}", kind.name(), describe(positions));
                }
            }
        }
        if known.is_empty() {
            line += "\n  no fault between messages: none was traced";
        }
        if !spared.is_empty() {
            line += &format!("\n  no fault on the similar {}", names(spared));
        }
        lines.push(line);
    }
    lines
}

fn describe(positions: &BTreeSet<&Position>) -> String {
    let mut streams = BTreeMap::<&Stream, Vec<usize>>::new();
    for position in positions {
        streams
            .entry(&position.stream)
            .or_default()
            .push(position.number);
    }
    let range = |run: &[usize]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    let ranges = |numbers: &[usize]| {
        Vec::from_iter(numbers.chunk_by(|a, b| a + 1 == *b).map(range)).join(",")
    };
    Vec::from_iter(
        streams
            .iter()
            .map(|(stream, numbers)| stream.describe(ranges(numbers))),
    )
    .join("; ")
}

/// Names the groups and services that no fault has hit, and the keys that were not understood.
pub fn untested(history: &History) -> Vec<String> {
    let groups = history.groups();
    let spared = names(
        groups
            .values()
            .filter(|it| !is_hit(history, it))
            .map(|it| it[0]),
    );
    let unknown = names(
        groups
            .values()
            .map(|it| it[0])
            .filter(|it| !it.is_understood()),
    );
    let is_spared = |name: &&String| {
        history
            .hits()
            .all(|it| it.replica.and_then(|it| history.service(it)) != Some(name.as_str()))
    };
    let services = names(BTreeSet::from_iter(
        history.services.iter().flatten().filter(is_spared),
    ));
    let notes = [
        ("No fault hit a holder of", spared),
        (
            "Not recognized as a lock, because no second replica acquired it:",
            unknown,
        ),
        ("No fault hit the service", services),
    ];
    notes
        .iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(text, names)| format!("{text} {names}."))
        .collect()
}
