//! Determines which resources and positions the faults have hit.

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::report::describe::seconds;
use chaos_tests::verdict::Judgement;

use super::checker::COVERAGE;
use crate::fault_kind::FaultKind;
use crate::history::{Fault, GroupName, History, Hold, Kind, LONG_LIVED, Resource, names};
use crate::plan::Plan;
use crate::position::{Destination, Position, Stream};

/// The faults that are aimed at positions.
const AT_POSITIONS: [FaultKind; 2] = [FaultKind::Kill, FaultKind::Pause];
/// Number of run-once tasks from which they count as regular work, such as one task per order.
const RECURRING_TASKS: usize = 3;

fn holds<'a>(history: &'a History, group: &'a [&Resource]) -> impl Iterator<Item = &'a Hold> {
    group.iter().flat_map(|it| history.holds_of(it))
}

fn is_hit(history: &History, group: &[&Resource]) -> bool {
    holds(history, group).any(|hold| hold.is_hit)
}

fn hits_on<'a>(history: &'a History, name: &'a GroupName) -> impl Iterator<Item = &'a Fault> {
    history
        .hits()
        .filter(move |it| it.hold.is_some_and(|it| history.group_of_hold(it) == *name))
}

/// Whether a pause has ended without a successor, and so could not have made a write stale.
fn lacks_successor(history: &History, fault: &Fault) -> bool {
    fault.kind == FaultKind::Pause
        && fault.hold.is_some_and(|hold| {
            history.resources[history.holds[hold].resource].is_understood()
                && history
                    .successor(hold)
                    .is_none_or(|it| history.holds[it].from > fault.until)
        })
}

/// Whether `faults` include pauses, and all of those [lack a successor](lacks_successor).
fn is_uncontested<'a>(history: &History, faults: impl Iterator<Item = &'a Fault>) -> bool {
    let mut pauses = faults.filter(|it| it.kind == FaultKind::Pause).peekable();
    pauses.peek().is_some() && pauses.all(|it| lacks_successor(history, it))
}

/// Whether a pause has to be repeated, because the group's replicas contend and none took over.
fn is_wasted(history: &History, group: &[&Resource], fault: &Fault) -> bool {
    lacks_successor(history, fault) && group.iter().any(|it| it.is_contended)
}

/// Returns the positions of a group that one kind of fault has tested, and the others.
fn positions<'a>(
    history: &'a History,
    name: &'a GroupName,
    group: &[&'a Resource],
    kind: FaultKind,
) -> [BTreeSet<&'a Position>; 2] {
    let hits =
        hits_on(history, name).filter(|it| it.kind == kind && !is_wasted(history, group, it));
    let tested: BTreeSet<&Position> = hits.flat_map(|it| &it.position).collect();
    // A successor would finish the work of the start-up, so a pause there could not be repeated.
    let applies = |it: &&Position| kind == FaultKind::Kill || it.stream.to != Destination::StartUp;
    // A rare position has come again if a fault has hit it.
    let has_recurred =
        |rare: &&Position| hits_on(history, name).any(|it| it.position.as_ref() == Some(*rare));
    let recurred = group
        .iter()
        .flat_map(|it| &it.rare_positions)
        .filter(has_recurred);
    let found = group.iter().flat_map(|it| &it.positions);
    let known = found.chain(recurred).filter(applies);
    let untested = known.filter(|it| !tested.contains(it)).collect();
    [tested, untested]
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
    } else if history.services.len() > 1
        && history.jobs.is_empty()
        && is_uncontested(history, history.hits())
    {
        let why = "no other replica took over from a paused holder, so no write could be stale: make the replicas contend, for \
            example with fewer lock names or more work";
        judgement.inconclusive.push(why.to_owned());
    }
    judgement
}

/// The positions that a group still needs each kind of fault at. Empty if it needs any fault.
pub type Missing = BTreeMap<FaultKind, BTreeSet<Position>>;

/// Returns the kind of fault for a group's `attempt`-th try in overtime. The kinds take turns, so
/// that a position that one cannot reach does not block the other.
pub fn owed(missing: &Missing, attempt: usize) -> Option<FaultKind> {
    missing
        .keys()
        .nth(attempt.checked_rem(missing.len())?)
        .copied()
}

/// Returns the groups that need more faults before the run can pass.
pub fn missing(history: &History, plan: &Plan) -> BTreeMap<GroupName, Missing> {
    let mut all = BTreeMap::new();
    for (name, group) in history.groups() {
        let own = || holds(history, &group).filter(|it| it.replica.is_some());
        // A lock that is taken briefly at startup is gone before a fault can be aimed.
        let is_in_use = !history.is_taken_at_starts(&group)
            || own().any(|it| it.until.unwrap_or(history.now) > it.from + LONG_LIVED);
        let is_spared = is_in_use
            && plan.targets(&name)
            && group
                .iter()
                .any(|it| it.is_contended || it.kind == Kind::Shard)
            && !is_hit(history, &group);
        let comes_again = !history.is_for_start_up(&group);
        let mut missing = Missing::new();
        for kind in AT_POSITIONS {
            let [_, mut untested] = positions(history, &name, &group, kind);
            untested.retain(|it| comes_again || it.stream.to == Destination::StartUp);
            if plan.sweeps(kind, name.0 == Kind::Queue) && !untested.is_empty() {
                missing.insert(kind, untested.into_iter().cloned().collect());
            }
        }
        if is_spared || !missing.is_empty() {
            all.insert(name, missing);
        }
    }
    all
}

/// Returns a reason against a pass for each group and each producer that needs more faults.
pub fn gaps(history: &History, plan: &Plan) -> Vec<String> {
    let groups = history.groups();
    let reason = |(name, missing): (GroupName, Missing)| {
        let group = names(&groups[&name]);
        let is_contention_low = missing.contains_key(&FaultKind::Pause)
            && hits_on(history, &name).any(|it| is_wasted(history, &groups[&name], it));
        let remedy = match is_contention_low {
            true => {
                "a pause counts only if another replica takes over, so make the replicas contend, or raise --seconds"
            }
            false => "raise --seconds, or shorten the TTL",
        };
        let lack = |(kind, positions): (&FaultKind, &BTreeSet<Position>)| {
            let positions = describe(&positions.iter().collect());
            format!("no {} before {positions}", kind.name())
        };
        let problem = match Vec::from_iter(missing.iter().map(lack)).join(", and ") {
            _ if missing.is_empty() => {
                format!("replicas contend for {group}, but no fault hit a holder")
            }
            lacks => format!("the run is incomplete, because {group} had {lacks}"),
        };
        format!("{problem}: {remedy}")
    };
    let reasons = missing(history, plan).into_iter().map(reason);
    reasons.chain(producer_gap(history, plan)).collect()
}

/// Returns a reason against a pass if a run-once task has escaped the kills of the start-up.
pub fn task_gap(history: &History) -> Option<String> {
    let end = history.start_up_end?;
    let has_escaped = |task: &&Resource| {
        task.is_run_once()
            && history.holds_of(task).any(|it| it.replica.is_some())
            && task.completed.is_none_or(|it| it > end)
    };
    let tasks = Vec::from_iter(history.resources.iter().filter(has_escaped));
    let groups = BTreeSet::from_iter(tasks.iter().map(|it| history.group_of(it)));
    let has_kill = |name: &GroupName| hits_on(history, name).any(|it| it.kind == FaultKind::Kill);
    let is_regular_work = tasks.len() >= RECURRING_TASKS && groups.iter().any(has_kill);
    (!tasks.is_empty() && !is_regular_work).then(|| {
        format!(
            "the run is incomplete, because {} did not finish during the kills of the start-up, \
             which ended at {}: run the task earlier, or raise --seconds and omit --hits",
            names(&tasks),
            seconds(end)
        )
    })
}

/// Returns a reason against a pass if a producer has not been killed on both sides of a push.
pub fn producer_gap(history: &History, plan: &Plan) -> Option<String> {
    let mut missed = plan.pushes(history);
    missed.retain(|stream| history.producer_kills().all(|it| it.stream != *stream));
    (!missed.is_empty()).then(|| {
        format!(
            "no producer was killed before {}: push more often, or raise --seconds",
            names(missed.iter().map(|it| it.describe(1)))
        )
    })
}

/// Describes what each group has had, and which of its positions were left out.
pub fn tested(history: &History) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, group) in history
        .groups()
        .into_iter()
        .filter(|(_, it)| is_hit(history, it))
    {
        let mut kinds = BTreeMap::<FaultKind, usize>::new();
        for fault in hits_on(history, &name) {
            *kinds.entry(fault.kind).or_default() += 1;
        }
        let counts: Vec<String> = kinds
            .iter()
            .map(|(kind, count)| format!("{} {count}", kind.name()))
            .collect();
        let counts = if counts.is_empty() {
            "only faults that were aimed at other resources".to_owned()
        } else {
            counts.join(", ")
        };
        let (hit, spared): (Vec<&Resource>, Vec<&Resource>) =
            group.iter().partition(|it| is_hit(history, &[it]));
        let mut line = format!("{}: {counts}", names(hit));
        for kind in AT_POSITIONS {
            let [tested, untested] = positions(history, &name, &group, kind);
            let rare = group.iter().flat_map(|it| &it.rare_positions);
            let rare = BTreeSet::from_iter(
                rare.filter(|it| !tested.contains(it) && !untested.contains(it)),
            );
            for (prefix, positions, suffix) in [
                ("", tested, ""),
                ("no ", untested, ""),
                ("no ", rare, ", which no process reached twice"),
            ] {
                if !positions.is_empty() {
                    let positions = describe(&positions);
                    line += &format!("\n  {prefix}{} before {positions}{suffix}", kind.name());
                }
            }
        }
        if hits_on(history, &name).all(|it| it.position.is_none()) {
            line += "\n  no fault between messages";
        }
        if !spared.is_empty() {
            line += &format!("\n  no fault on the similar {}", names(spared));
        }
        lines.push(line);
    }
    let kills: BTreeSet<&Position> = history.producer_kills().collect();
    if !kills.is_empty() {
        let (count, positions) = (history.producer_kills().count(), describe(&kills));
        lines.push(format!(
            "producers: kill {count}\n  kill before {positions}"
        ));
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

/// Names the resources and services that the faults have not fully tested, and the keys that were not understood.
pub fn untested(history: &History) -> Vec<String> {
    let groups = history.groups();
    let (mut spared, mut uncontested) = (Vec::new(), Vec::new());
    for (name, group) in &groups {
        if !is_hit(history, group) {
            spared.push(group[0]);
            continue;
        } else if is_uncontested(history, hits_on(history, name)) {
            uncontested.push(group[0]);
        }
        spared.extend(
            group
                .iter()
                .filter(|it| it.is_contended && !is_hit(history, &[it])),
        );
    }
    let unknown = names(
        groups
            .values()
            .map(|it| it[0])
            .filter(|it| !it.is_understood()),
    );
    let is_spared = |name: &&String| {
        history
            .faults
            .iter()
            .filter(|it| it.is_proved)
            .all(|it| it.replica.and_then(|it| history.service(it)) != Some(name.as_str()))
    };
    let services = names(BTreeSet::from_iter(
        history.services.iter().flatten().filter(is_spared),
    ));
    let producers = history.pushes.keys().filter(|replica| {
        let mut kills = history.producer_kills();
        kills.all(|it| it.stream.from.as_deref() != history.service(**replica))
    });
    let producers = names(producers.map(|it| history.replica_name(*it)));
    let notes = [
        ("No fault hit a holder of", names(spared)),
        (
            "No other replica took over from a paused holder of",
            names(uncontested),
        ),
        (
            "Not recognized as a lock, because no second replica acquired it:",
            unknown,
        ),
        ("No fault hit the service", services),
        ("No kill was aimed at the pushes of", producers),
    ];
    notes
        .iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(text, names)| format!("{text} {names}."))
        .collect()
}
