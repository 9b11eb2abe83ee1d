//! The fault plan. The seed fixes the order of the faults and their timing within a hold. The victim is whichever replica holds.

use chaos_tests::seed;
use rand::RngExt;
use rand::seq::SliceRandom;
use serde::Serialize;

use crate::fault_kind::FaultKind::{
    self, CutOff, DropResponse, Kill, KillAfterAck, KillBeforeAck, Member, Outage, Pause, Terminate,
};
use crate::history::{GroupName, History, Kind};
use crate::options::Options;
use crate::position::{Destination, Position, Stream};
use crate::single_fault::SingleFault;

/// Number of rounds after which a plan repeats.
const ROUNDS: usize = 8;
/// Steps of this size spread any number of points evenly over the unit interval.
const GOLDEN_RATIO: f64 = 0.618_034;

/// A planned fault.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Step {
    /// The fault.
    pub kind: FaultKind,
    /// Age of the targeted hold, as a fraction of the typical hold time.
    pub fraction: f64,
    /// Whether the fault is aimed at a [`Position`] instead, provided that the holders send messages.
    pub is_at_message: bool,
}

impl Step {
    /// Returns a different fraction after each miss, because some parts of a hold cannot be hit.
    pub(crate) fn fraction_after(self, misses: u32) -> f64 {
        (self.fraction + GOLDEN_RATIO * f64::from(misses)).fract()
    }
}

/// The condition under which the other faults are followed by an outage.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum OutageRule {
    /// The other faults have lasted at least as long as the outage will.
    InLongRun,
    /// The user has named the outage.
    Always,
}

/// The faults that each resource gets, in order.
#[derive(Debug, PartialEq, Serialize)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// Faults for locks, elections, semaphores and shards.
    pub holds: Vec<Step>,
    /// Faults for queues.
    pub jobs: Vec<Step>,
    /// The fault to which the plan is narrowed.
    pub only: Option<SingleFault>,
    /// The outage, unless it is excluded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outage: Option<OutageRule>,
}

impl Plan {
    pub(crate) fn steps(&self, is_job: bool) -> &[Step] {
        if is_job { &self.jobs } else { &self.holds }
    }

    /// Whether each position in a job's handler, or else in a hold, is to get this kind of fault.
    pub(crate) fn sweeps(&self, kind: FaultKind, is_job: bool) -> bool {
        self.only.is_none() && self.steps(is_job).iter().any(|it| it.kind == kind)
    }

    /// Whether the plan has faults for a group.
    pub(crate) fn targets(&self, (kind, name): &GroupName) -> bool {
        // A key is grouped with its directory until a second replica acquires it.
        let is_named = |only: &SingleFault| {
            only.on == *name || *kind == Kind::Key && only.on.starts_with(name)
        };
        !self.steps(*kind == Kind::Queue).is_empty() && self.only.as_ref().is_none_or(is_named)
    }

    /// Returns the streams in which the current producers are to be killed.
    pub(crate) fn pushes(&self, history: &History) -> Vec<Stream> {
        if !self.sweeps(Kill, true) || !history.has_breakpoints {
            return Vec::new();
        }
        let streams = |service: Option<&str>| {
            Destination::AROUND_PUSH.map(|to| Stream {
                from: service.map(str::to_owned),
                to,
                is_shared: false,
            })
        };
        history.producers().into_iter().flat_map(streams).collect()
    }

    /// Returns the position of `--only`, if that fault kills a producer.
    pub(crate) fn only_push(&self) -> Option<&Position> {
        let only = self.only.as_ref().filter(|it| it.kind == Kill)?;
        let position = only.before.as_ref();
        position.filter(|it| Destination::AROUND_PUSH.contains(&it.stream.to))
    }

    /// Returns the number of the write after which `--only` kills a holder during the start-up.
    pub(crate) fn only_start_up(&self) -> Option<usize> {
        let position = self.only.as_ref()?.before.as_ref()?;
        (position.stream.to == Destination::StartUp).then_some(position.number)
    }

    pub(crate) fn of(seed: u64, options: &Options) -> Self {
        let Some(only) = &options.only else {
            return Self::new(seed, &options.faults);
        };
        let mut plan = Self::new(seed, &[only.kind]);
        for step in plan.holds.iter_mut().chain(&mut plan.jobs) {
            step.fraction = only
                .percent
                .map_or(step.fraction, |it| f64::from(it) / 100.0);
            step.is_at_message = only.before.is_some();
        }
        plan.only = Some(only.clone());
        plan
    }

    /// Generates a plan with the faults in `only`, or with all if it is empty.
    pub fn new(seed: u64, only: &[FaultKind]) -> Self {
        let (timed, at_message) = (|kind| (kind, false), |kind| (kind, true));
        // A round opens with the faults that find the most bugs, because a long TTL or a small backlog leaves time for few.
        let steps = |stream: &str, opening: [(FaultKind, bool); 6]| {
            let mut random = seed::stream(seed, stream);
            let mut position: f64 = random.random_range(0.5..0.7);
            let mut kinds = Vec::new();
            for _ in 0..ROUNDS {
                let mut rest = [Pause, CutOff, Kill, DropResponse, Terminate, Member]
                    .map(timed)
                    .to_vec();
                rest.retain(|it| !opening.contains(it));
                rest.extend(opening[1..].iter().filter(|(kind, _)| *kind != CutOff));
                rest.shuffle(&mut random);
                kinds.extend(opening.into_iter().chain(rest));
            }
            kinds.retain(|(kind, _)| only.is_empty() || only.contains(kind));
            let step = |(kind, is_at_message)| {
                let fraction = 0.05 + 0.9 * position;
                position = (position + GOLDEN_RATIO).fract();
                Step {
                    kind,
                    fraction,
                    is_at_message,
                }
            };
            kinds.into_iter().map(step).collect()
        };
        Self {
            seed,
            holds: steps(
                "holds",
                [
                    timed(Pause),
                    at_message(Pause),
                    at_message(Pause),
                    at_message(Kill),
                    timed(CutOff),
                    at_message(Pause),
                ],
            ),
            jobs: steps(
                "jobs",
                [
                    timed(KillBeforeAck),
                    timed(KillAfterAck),
                    at_message(Kill),
                    at_message(Pause),
                    at_message(Kill),
                    timed(KillBeforeAck),
                ],
            ),
            only: None,
            outage: match only {
                [] => Some(OutageRule::InLongRun),
                _ => only.contains(&Outage).then_some(OutageRule::Always),
            },
        }
    }
}
