//! Learns the positions in the holds of one group, and chooses the next one to hit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::fault_kind::FaultKind;
use crate::history::{Nanos, Process, SECOND};
use crate::position::{Destination, Position, Stream};

/// Number of recent holds from which the positions are taken.
const SAMPLES: usize = 2048;
/// Number of messages within which the work of a long-lived holder is assumed to repeat.
const CYCLE_MAX: usize = 16;

/// A replica's socket or file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Connection {
    /// The replica's number.
    pub replica: u8,
    /// The replica's `--service`.
    pub service: Option<String>,
    /// The recipient.
    pub destination: Destination,
    /// The file descriptor.
    pub descriptor: u64,
}

/// The messages of one hold, or of about a second of a long-lived hold.
#[derive(Debug, Default)]
pub struct Sample {
    process: Process,
    counts: BTreeMap<Connection, usize>,
    /// The time of each message, if the hold is long-lived.
    times: Vec<Nanos>,
    /// The number of the replica's effects, under any hold, if the hold is long-lived.
    pub effects: usize,
}

impl Sample {
    /// Counts a message. Only a long-lived hold passes its `time`.
    pub fn add(&mut self, connection: &Connection, time: Option<Nanos>) {
        *self.counts.entry(connection.clone()).or_default() += 1;
        self.times.extend(time);
    }

    /// Returns the number of units of work. In a long-lived hold, each is an effect, or else a
    /// burst of messages.
    fn units(&self) -> usize {
        let mean_gap = SECOND / self.times.len().max(1) as Nanos;
        let bursts = self.times.chunk_by(|a, b| b - a < mean_gap).count();
        // A slow response splits a burst, so effects are the better measure unless they are rare.
        match self.effects {
            0 => bursts.max(1),
            effects => effects.max(bursts / 5),
        }
    }
}

/// The sampled holds of one group, and the positions that faults have tried.
#[derive(Debug, Default)]
pub struct Sweep {
    samples: VecDeque<Sample>,
    /// The number of each connection's messages outside and inside the holds.
    usage: BTreeMap<Connection, [usize; 2]>,
    attempts: BTreeMap<(FaultKind, Position), usize>,
    /// Number of faults to aim by time, because a trace has caught no holder.
    pub skips: usize,
    /// The longest time that a long-lived holder has gone without a message.
    pub silence: Nanos,
}

impl Sweep {
    /// Counts a message inside or outside the group's holds.
    pub fn count(&mut self, connection: &Connection, is_in_hold: bool) {
        self.usage.entry(connection.clone()).or_default()[usize::from(is_in_hold)] += 1;
    }

    /// Adds the sample of a hold of `process`.
    pub fn learn(&mut self, sample: Sample, process: Process) {
        if !sample.counts.is_empty() {
            self.samples.truncate(SAMPLES - 1);
            self.samples.push_front(Sample { process, ..sample });
        }
    }

    pub(crate) fn forget(&mut self) {
        self.samples.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.samples.is_empty()
    }

    pub(crate) fn stream(&self, connection: &Connection) -> Stream {
        let [outside, inside] = self.usage[connection];
        Stream {
            from: connection.service.clone(),
            to: connection.destination.clone(),
            is_shared: matches!(connection.destination, Destination::Service(_))
                && 5 * outside > 3 * inside,
        }
    }

    pub(crate) fn lengths(&self, sample: &Sample) -> BTreeMap<Stream, usize> {
        let mut lengths = BTreeMap::new();
        for (connection, count) in &sample.counts {
            *lengths.entry(self.stream(connection)).or_default() += count;
        }
        lengths
    }

    /// Returns the number of messages in one unit of work. A stream that repeats has at least one.
    fn unit_lengths(&self, sample: &Sample) -> BTreeMap<Stream, usize> {
        let (mut lengths, units) = (self.lengths(sample), sample.units());
        for length in lengths.values_mut() {
            *length = ((*length + units / 2) / units).max(usize::from(*length > 1));
        }
        lengths
    }

    /// Returns the known positions, the most promising first. A hold usually ends with its write.
    fn positions(&self, is_long_lived: bool) -> Vec<Position> {
        let mut streams = BTreeMap::<Stream, Vec<usize>>::new();
        let lengths = |sample: &Sample| match is_long_lived {
            true => self.lengths(sample),
            false => self.unit_lengths(sample),
        };
        for (stream, length) in self.samples.iter().flat_map(lengths) {
            streams.entry(stream).or_default().push(length);
        }
        let mut ranked = Vec::new();
        for (stream, mut lengths) in streams {
            lengths.sort_unstable();
            let (median, longest) = (lengths[(lengths.len() - 1) / 2], lengths[lengths.len() - 1]);
            let is_unlikely =
                stream.is_shared || matches!(stream.to, Destination::File | Destination::Effect);
            for number in (1..=longest).take_while(|it| !is_long_lived || *it <= CYCLE_MAX) {
                let best = if is_long_lived { 1 } else { median };
                let rank = (is_unlikely, number.abs_diff(best));
                ranked.push((
                    rank,
                    Position {
                        stream: stream.clone(),
                        number,
                    },
                ));
            }
        }
        ranked.sort();
        ranked.into_iter().map(|(_, position)| position).collect()
    }

    /// Returns the positions that a run must hit, and the rare ones that no process has reached
    /// twice. A rare one, such as a step of a login, may never come again.
    pub fn found(&self, is_long_lived: bool) -> [Vec<Position>; 2] {
        let samples = Vec::from_iter(
            self.samples
                .iter()
                .map(|it| (it.process, self.unit_lengths(it))),
        );
        let (mut found, mut rare) = (Vec::new(), Vec::new());
        for position in self.positions(is_long_lived) {
            let reaching = samples
                .iter()
                .filter(|(_, lengths)| lengths.get(&position.stream) >= Some(&position.number));
            let processes = Vec::from_iter(reaching.map(|(process, _)| *process));
            let is_common = 4 * processes.len() >= samples.len();
            let is_repeated = BTreeSet::from_iter(&processes).len() < processes.len();
            // Another thread sends on a shared connection, so a long series there is chance.
            let is_own = !position.stream.is_shared;
            if is_common || is_own && is_repeated {
                found.push(position);
            } else if is_own && !processes.is_empty() {
                rare.push(position);
            }
        }
        [found, rare]
    }

    /// Returns the position that corresponds to one of another run, in which a server can have had another port.
    pub(crate) fn equivalent(&self, wanted: &Position) -> Position {
        let known = self.positions(false);
        let is_service = |it: &Position| matches!(it.stream.to, Destination::Service(_));
        let has_moved =
            is_service(wanted) && known.iter().all(|it| it.stream.to != wanted.stream.to);
        let similar = known.iter().find(|it| {
            has_moved
                && is_service(it)
                && (it.number, &it.stream.from) == (wanted.number, &wanted.stream.from)
        });
        similar.unwrap_or(wanted).clone()
    }

    /// Returns the first of the positions that this kind of fault has tried least often.
    /// Those in `wanted` take precedence.
    pub(crate) fn next(
        &mut self,
        kind: FaultKind,
        is_long_lived: bool,
        wanted: &BTreeSet<Position>,
    ) -> Option<Position> {
        let mut positions = self.positions(is_long_lived);
        if positions.iter().any(|it| wanted.contains(it)) {
            positions.retain(|it| wanted.contains(it));
        }
        let keys = positions.into_iter().map(|it| (kind, it));
        let key = keys.min_by_key(|key| self.attempts.get(key).copied())?;
        *self.attempts.entry(key.clone()).or_default() += 1;
        Some(key.1)
    }
}
