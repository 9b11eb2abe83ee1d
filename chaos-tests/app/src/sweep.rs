//! Learns the positions in the holds of one group, and chooses the next one to hit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::fault_kind::FaultKind;
use crate::history::{Nanos, SECOND};
use crate::position::{Destination, Position, Stream};

/// Number of recent holds from which the positions are taken.
const SAMPLES: usize = 32;
/// Number of messages within which the work of a long-lived holder is assumed to repeat.
const CYCLE_MAX: usize = 16;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Connection {
    pub replica: u8,
    pub service: Option<String>,
    pub destination: Destination,
    pub descriptor: u64,
}

/// The messages of one hold, or of about a second of a long-lived hold.
#[derive(Default)]
pub struct Sample {
    counts: BTreeMap<Connection, usize>,
    /// The time of each message, if the hold is long-lived.
    times: Vec<Nanos>,
    /// The number of the replica's effects, under any hold, if the hold is long-lived.
    pub effects: usize,
}

impl Sample {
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

#[derive(Default)]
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
    pub fn count(&mut self, connection: &Connection, is_in_hold: bool) {
        self.usage.entry(connection.clone()).or_default()[usize::from(is_in_hold)] += 1;
    }

    pub fn learn(&mut self, sample: Sample) {
        if !sample.counts.is_empty() {
            self.samples.truncate(SAMPLES - 1);
            self.samples.push_front(sample);
        }
    }

    pub fn forget(&mut self) {
        self.samples.clear();
    }

    pub fn is_empty(&self) -> bool {
        self.samples.is_empty()
    }

    pub fn stream(&self, connection: &Connection) -> Stream {
        let [outside, inside] = self.usage[connection];
        Stream {
            from: connection.service.clone(),
            to: connection.destination.clone(),
            is_shared: matches!(connection.destination, Destination::Service(_))
                && 5 * outside > 3 * inside,
        }
    }

    pub fn lengths(&self, sample: &Sample) -> BTreeMap<Stream, usize> {
        let mut lengths = BTreeMap::new();
        for (connection, count) in &sample.counts {
            *lengths.entry(self.stream(connection)).or_default() += count;
        }
        lengths
    }

    /// Returns the known positions, the most promising first. A hold usually ends with its write.
    fn positions(&self, is_long_lived: bool) -> Vec<Position> {
        let mut streams = BTreeMap::<Stream, Vec<usize>>::new();
        for (stream, length) in self.samples.iter().flat_map(|it| self.lengths(it)) {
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

    /// Returns the positions that a run must hit: those that a quarter of the units of work reach.
    /// A rarer one, such as a reconnection, may never come again.
    pub fn found(&self, is_long_lived: bool) -> Vec<Position> {
        let samples = Vec::from_iter(self.samples.iter().map(|it| (self.lengths(it), it.units())));
        let mut positions = self.positions(is_long_lived);
        positions.retain(|Position { stream, number }| {
            let reaching = samples.iter().filter(|(lengths, units)| {
                let length = lengths.get(stream).unwrap_or(&0);
                (length + units / 2) / units >= *number
            });
            4 * reaching.count() >= samples.len()
        });
        positions
    }

    /// Returns the position that corresponds to one of another run, in which a server can have had another port.
    pub fn equivalent(&self, wanted: &Position) -> Position {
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
    pub fn next(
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
