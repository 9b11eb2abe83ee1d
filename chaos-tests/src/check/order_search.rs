//! Linearizability search for one register: Wing and Gong's algorithm with Lowe's memoization.
//!
//! A linearization contains every completed operation and any of the indeterminate ones, each between its invocation and its
//! completion. The depth-first search caches the dead ends as pairs of operation set and final value. Four rules prune it
//! without losing a solution: an eligible read is taken at once; an indeterminate operation is taken only just before an
//! operation that needs its effect; of several equivalent indeterminate operations, the earliest is taken; and all values that
//! no operation observes are treated as one.

use std::collections::HashSet;

use crate::history::Nanos;
use crate::seed::stream_seed;

/// An interned value of the key, or [`ABSENT`].
pub type Value = u32;

/// The key does not exist.
pub const ABSENT: Value = 0;

/// Stands for all values that no precondition mentions.
const UNOBSERVED: Value = Value::MAX;

/// An operation's precondition on the key's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precondition {
    /// Any value.
    Nothing,
    /// Exactly this value.
    Is(Value),
    /// Any other value.
    IsNot(Value),
    /// Unsatisfiable: the response contradicts itself.
    Contradiction,
}

impl Precondition {
    fn met_by(self, value: Value) -> bool {
        match self {
            Self::Nothing => true,
            Self::Is(needed) => value == needed,
            Self::IsNot(other) => value != other,
            Self::Contradiction => false,
        }
    }

    /// Returns the conjunction.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (needs, Self::Nothing) | (Self::Nothing, needs) => needs,
            (Self::Is(a), Self::Is(b)) if a == b => self,
            (Self::Is(a), Self::IsNot(b)) | (Self::IsNot(b), Self::Is(a)) if a != b => Self::Is(a),
            // Keeping only one inequality is weaker, so no valid order is missed.
            (Self::IsNot(_), Self::IsNot(_)) => self,
            _ => Self::Contradiction,
        }
    }
}

/// An operation's precondition and effect on one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    /// The operation.
    pub operation: u64,
    /// Invocation time.
    pub called: Nanos,
    /// Completion time, or `None` if the operation is indeterminate.
    pub returned: Option<Nanos>,
    /// The precondition.
    pub needs: Precondition,
    /// The value afterwards, or `None` if unchanged.
    pub leaves: Option<Value>,
}

/// The result of the search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SearchResult {
    /// A linearization exists.
    Order,
    /// No linearization gets past these operations.
    None(Vec<u64>),
    /// The budget is exhausted.
    OutOfSteps,
}

/// Searches for a linearization in at most `budget` steps. The key is initially absent.
pub fn search(steps: &[Step], budget: &mut u64) -> SearchResult {
    let observed: HashSet<Value> = steps
        .iter()
        .filter_map(|step| match step.needs {
            Precondition::Is(value) | Precondition::IsNot(value) => Some(value),
            Precondition::Nothing | Precondition::Contradiction => None,
        })
        .chain([ABSENT])
        .collect();
    let mut returned: Vec<Step> = Vec::new();
    let mut open: Vec<Step> = Vec::new();
    for step in steps {
        let leaves = step.leaves.map(|value| {
            if observed.contains(&value) {
                value
            } else {
                UNOBSERVED
            }
        });
        let step = &Step { leaves, ..*step };
        if step.returned.is_some() {
            returned.push(*step);
        } else if step.leaves.is_some() {
            open.push(*step);
        }
    }
    returned.sort_by_key(|step| step.called);
    open.sort_by_key(|step| step.called);
    Search {
        taken: vec![false; returned.len()],
        opened: vec![false; open.len()],
        returned,
        open,
        first: 0,
        left: 0,
        value: ABSENT,
        owed: false,
        hash: 0,
        dead: HashSet::new(),
    }
    .run(budget)
}

/// A completed or indeterminate operation, by index.
#[derive(Debug, Clone, Copy)]
enum Pick {
    Returned(usize),
    Open(usize),
}

/// A backtracking point.
struct Frame {
    pick: Pick,
    /// The untried alternatives.
    others: Vec<Pick>,
    value: Value,
    owed: bool,
    first: usize,
}

struct Search {
    /// Completed operations, in order of invocation.
    returned: Vec<Step>,
    taken: Vec<bool>,
    /// Indeterminate operations, in order of invocation.
    open: Vec<Step>,
    opened: Vec<bool>,
    /// The first of `returned` that is not linearized yet.
    first: usize,
    /// How many of `returned` are taken.
    left: usize,
    value: Value,
    /// Whether the last operation was indeterminate, in which case the next must depend on its effect.
    owed: bool,
    /// Hash of the set of linearized operations.
    hash: u128,
    dead: HashSet<(u128, Value, bool)>,
}

impl Search {
    fn run(mut self, budget: &mut u64) -> SearchResult {
        let mut frames: Vec<Frame> = Vec::new();
        let mut farthest = (0, Vec::new());
        let mut next = self.candidates();
        loop {
            if self.left == self.returned.len() {
                return SearchResult::Order;
            }
            if self.left >= farthest.0 {
                farthest = (self.left, self.due());
            }
            let Some(pick) = next.pop() else {
                // Dead end: memoize it and backtrack.
                self.dead.insert((self.hash, self.value, self.owed));
                let Some(frame) = frames.pop() else {
                    return SearchResult::None(farthest.1);
                };
                self.put_back(&frame);
                next = frame.others;
                continue;
            };
            if *budget == 0 {
                return SearchResult::OutOfSteps;
            }
            *budget -= 1;
            frames.push(Frame {
                pick,
                others: std::mem::take(&mut next),
                value: self.value,
                owed: self.owed,
                first: self.first,
            });
            self.take(pick);
            if !self.dead.contains(&(self.hash, self.value, self.owed)) {
                next = self.candidates();
            }
        }
    }

    fn step(&self, pick: Pick) -> &Step {
        match pick {
            Pick::Returned(at) => &self.returned[at],
            Pick::Open(at) => &self.open[at],
        }
    }

    fn take(&mut self, pick: Pick) {
        if let Some(value) = self.step(pick).leaves {
            self.value = value;
        }
        self.hash ^= mark(pick);
        match pick {
            Pick::Returned(at) => {
                self.taken[at] = true;
                self.left += 1;
                self.owed = false;
                while self.taken.get(self.first) == Some(&true) {
                    self.first += 1;
                }
            }
            Pick::Open(at) => {
                self.opened[at] = true;
                self.owed = true;
            }
        }
    }

    fn put_back(&mut self, frame: &Frame) {
        self.hash ^= mark(frame.pick);
        match frame.pick {
            Pick::Returned(at) => {
                self.taken[at] = false;
                self.left -= 1;
            }
            Pick::Open(at) => self.opened[at] = false,
        }
        self.value = frame.value;
        self.owed = frame.owed;
        self.first = frame.first;
    }

    /// Returns the pending completed operations that were invoked before the first of them returned.
    fn ready(&self) -> (Vec<usize>, Nanos) {
        let mut ready = Vec::new();
        let mut until = Nanos::MAX;
        for at in self.first..self.returned.len() {
            let step = &self.returned[at];
            if step.called > until {
                break;
            }
            if !self.taken[at] {
                ready.push(at);
                until = until.min(step.returned.unwrap_or(Nanos::MAX));
            }
        }
        ready.retain(|at| self.returned[*at].called <= until);
        (ready, until)
    }

    /// The operations that no order could get past.
    fn due(&self) -> Vec<u64> {
        let (ready, _) = self.ready();
        ready
            .iter()
            .map(|at| self.returned[*at].operation)
            .collect()
    }

    /// Returns the candidates for the next step, the most promising last.
    fn candidates(&self) -> Vec<Pick> {
        let (ready, until) = self.ready();
        let met = |at: &usize| self.returned[*at].needs.met_by(self.value);
        let reads = ready
            .iter()
            .find(|at| self.returned[**at].leaves.is_none() && met(at));
        if let Some(read) = reads
            && (!self.owed || self.returned[*read].needs != Precondition::Nothing)
        {
            return vec![Pick::Returned(*read)];
        }
        let mut next: Vec<Pick> = self.openings(until);
        let returned = ready
            .into_iter()
            .filter(met)
            .filter(|at| !self.owed || self.returned[*at].needs != Precondition::Nothing);
        // The earliest invocation most likely took effect first.
        let mut returned: Vec<Pick> = returned.map(Pick::Returned).collect();
        returned.reverse();
        next.append(&mut returned);
        next
    }

    /// Returns the indeterminate operations that could be next.
    fn openings(&self, until: Nanos) -> Vec<Pick> {
        let mut seen = Vec::new();
        let mut picks = Vec::new();
        for (at, step) in self.open.iter().enumerate() {
            if step.called > until {
                break;
            }
            let useful = step.leaves != Some(self.value)
                && step.needs.met_by(self.value)
                && (!self.owed || step.needs != Precondition::Nothing);
            if self.opened[at] || !useful || seen.contains(&(step.needs, step.leaves)) {
                continue;
            }
            seen.push((step.needs, step.leaves));
            picks.push(Pick::Open(at));
        }
        picks.reverse();
        picks
    }
}

/// Returns an operation's contribution to the hash of a set.
fn mark(pick: Pick) -> u128 {
    let seed = match pick {
        Pick::Returned(at) => 2 * at,
        Pick::Open(at) => 2 * at + 1,
    };
    let seed = u64::try_from(seed).unwrap_or(u64::MAX);
    u128::from(stream_seed(seed, "high")) << 64 | u128::from(stream_seed(seed, "low"))
}

#[cfg(test)]
mod tests {
    use rand::RngExt;
    use rand::rngs::SmallRng;

    use super::*;
    use crate::seed::stream;

    fn step(operation: u64, called: Nanos, returned: Option<Nanos>) -> Step {
        Step {
            operation,
            called,
            returned,
            needs: Precondition::Nothing,
            leaves: None,
        }
    }

    fn found(steps: &[Step]) -> SearchResult {
        search(steps, &mut 1_000_000)
    }

    #[test]
    fn a_read_of_what_was_overwritten_before_it_is_in_no_order() {
        let write = |operation, called, value| Step {
            leaves: Some(value),
            ..step(operation, called, Some(called + 1))
        };
        let read = |operation, called, value| Step {
            needs: Precondition::Is(value),
            ..step(operation, called, Some(called + 1))
        };
        let written = [write(1, 0, 1), write(2, 2, 2)];
        let with = |read| [&written[..], &[read]].concat();
        assert_eq!(found(&with(read(3, 4, 2))), SearchResult::Order);
        assert_eq!(found(&with(read(3, 4, 1))), SearchResult::None(vec![3]));
        let concurrent = Step {
            called: 1,
            ..read(3, 4, 1)
        };
        assert_eq!(found(&with(concurrent)), SearchResult::Order);
    }

    #[test]
    fn what_did_not_return_may_happen_late_or_never_but_once() {
        let open = Step {
            leaves: Some(1),
            ..step(1, 0, None)
        };
        let read = |operation, called, value| Step {
            needs: Precondition::Is(value),
            ..step(operation, called, Some(called + 1))
        };
        assert_eq!(found(&[open, read(2, 5, ABSENT)]), SearchResult::Order);
        assert_eq!(
            found(&[open, read(2, 5, ABSENT), read(3, 7, 1)]),
            SearchResult::Order
        );
        assert_eq!(
            found(&[open, read(2, 5, 1), read(3, 7, ABSENT)]),
            SearchResult::None(vec![3])
        );
        let early = Step { called: 9, ..open };
        assert_eq!(found(&[early, read(2, 5, 1)]), SearchResult::None(vec![2]));
    }

    #[test]
    fn a_search_without_steps_left_does_not_say_that_there_is_no_order() {
        let write = Step {
            leaves: Some(1),
            ..step(1, 0, Some(1))
        };
        assert_eq!(search(&[write], &mut 0), SearchResult::OutOfSteps);
    }

    /// Brute force: tries every permutation.
    fn by_trial(steps: &[Step], taken: &mut Vec<bool>, value: Value) -> bool {
        let untaken =
            |taken: &[bool]| -> Vec<usize> { (0..steps.len()).filter(|at| !taken[*at]).collect() };
        let rest = untaken(taken);
        if rest.iter().all(|at| steps[*at].returned.is_none()) {
            return true;
        }
        let until = rest.iter().filter_map(|at| steps[*at].returned).min();
        rest.into_iter().any(|at| {
            let step = steps[at];
            if until.is_some_and(|until| step.called > until) || !step.needs.met_by(value) {
                return false;
            }
            taken[at] = true;
            let found = by_trial(steps, taken, step.leaves.unwrap_or(value));
            taken[at] = false;
            found
        })
    }

    fn random(rng: &mut SmallRng) -> Vec<Step> {
        let count = rng.random_range(1..8);
        (0..count)
            .map(|operation| {
                let called = rng.random_range(0..20);
                let value = rng.random_range(0..4);
                let needs = match rng.random_range(0..4) {
                    0 | 1 => Precondition::Nothing,
                    2 => Precondition::Is(value),
                    _ => Precondition::IsNot(value),
                };
                let leaves = rng.random_bool(0.6).then(|| rng.random_range(0..4));
                Step {
                    needs,
                    leaves,
                    ..step(
                        operation,
                        // Invocations and completions never coincide.
                        2 * called,
                        rng.random_bool(0.7)
                            .then(|| 2 * (called + rng.random_range(0..8)) + 1),
                    )
                }
            })
            .collect()
    }

    #[test]
    fn the_search_finds_an_order_exactly_where_trying_them_all_does() {
        let mut rng = stream(0, "order");
        let (mut orders, mut none) = (0, 0);
        for _ in 0..20_000 {
            let steps = random(&mut rng);
            let there_is = by_trial(&steps, &mut vec![false; steps.len()], ABSENT);
            let found = found(&steps);
            assert_eq!(
                found == SearchResult::Order,
                there_is,
                "{steps:?}: {found:?}"
            );
            if there_is {
                orders += 1;
            } else {
                none += 1;
            }
        }
        assert!(orders > 1_000 && none > 1_000, "{orders} and {none}");
    }
}
