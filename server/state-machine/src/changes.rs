//! One change of a key, and the delta-encoded list of a key's superseded changes.

use std::collections::VecDeque;

use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use prost::encoding::decode_varint;

use crate::Rev;
use crate::visits::Counted;

/// One change of one key, without its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub main: i64,
    pub sub: u32,
    /// Size of its row in bytes, including the key.
    pub row_bytes: u32,
    pub create_revision: i64,
    /// 0 for a tombstone.
    pub version: i64,
    pub lease: i64,
}

impl Change {
    pub fn rev(&self) -> Rev {
        Rev {
            main: self.main,
            sub: i64::from(self.sub),
        }
    }

    pub fn is_tombstone(&self) -> bool {
        self.version == 0
    }

    /// Builds the key-value pair for this change.
    pub fn pair(&self, key: Bytes, value: Bytes) -> KeyValue {
        KeyValue {
            key,
            create_revision: self.create_revision,
            mod_revision: self.main,
            version: self.version,
            value,
            lease: self.lease,
        }
    }
}

/// Number of varints that encode a [`Change`].
pub(crate) const NUMBERS: usize = 6;

/// A stack buffer of varints. prost's encoder would cost a seventh of the time to load the keys.
pub(crate) struct Encoded {
    bytes: [u8; 10 * NUMBERS],
    len: usize,
}

impl Default for Encoded {
    fn default() -> Self {
        let bytes = [0; 10 * NUMBERS];
        Self { bytes, len: 0 }
    }
}

impl Encoded {
    pub fn add(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.bytes[self.len] = number as u8 | 0x80;
            self.len += 1;
            number >>= 7;
        }
        self.bytes[self.len] = number as u8;
        self.len += 1;
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

#[inline]
pub(crate) fn number(bytes: &mut &[u8]) -> u64 {
    decode_varint(bytes).expect("encoded above")
}

/// Number of changes in a run. A lookup decodes one run sequentially.
const RUN: u32 = 64;

/// A key's changes, oldest first. Millions can accumulate before compaction, so each is delta-encoded in a few bytes.
#[derive(Clone, Debug)]
pub(crate) struct Changes {
    /// Each has [`RUN`] changes, except the first, of which compaction may have removed some.
    full: VecDeque<Run>,
    open: Run,
}

impl Default for Changes {
    fn default() -> Self {
        Self::NONE
    }
}

impl PartialEq for Changes {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter_from(0).eq(other.iter_from(0))
    }
}

/// The partition point of a predicate that holds for a prefix of the changes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Split {
    /// Number of changes that match.
    pub at: usize,
    /// The last matching change.
    pub before: Option<Change>,
    /// The first change that does not match.
    pub behind: Option<Change>,
}

impl Changes {
    pub const NONE: Self = Self {
        full: VecDeque::new(),
        open: Run::EMPTY,
    };

    pub fn len(&self) -> usize {
        self.full.len() * RUN as usize - self.removed() + self.open.len as usize
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn push(&mut self, change: Change) {
        if self.open.len == RUN {
            let mut full = std::mem::replace(&mut self.open, Run::EMPTY);
            full.bytes.shrink_to_fit();
            self.full.push_back(full);
        }
        self.open.push(change);
    }

    /// Number of changes that compaction removed from the first full run.
    fn removed(&self) -> usize {
        let first = self.full.front();
        first.map_or(0, |first| (RUN - first.len) as usize)
    }

    /// Iterates over the changes after the first `skipped`.
    pub fn iter_from(&self, skipped: usize) -> impl Iterator<Item = Change> {
        let run = RUN as usize;
        // Skip whole runs without decoding them.
        let removed = self.removed();
        let whole = ((skipped + removed) / run).min(self.full.len());
        let rest = match whole {
            0 => skipped,
            _ => skipped + removed - whole * run,
        };
        let runs = self.full.range(whole..).chain([&self.open]);
        runs.flat_map(Run::iter).skip(rest)
    }

    /// Finds the partition point of `holds`, which must be true for a prefix of the changes and false for the rest.
    pub fn split(&self, holds: impl Fn(&Change) -> bool) -> Split {
        let runs = self.full.partition_point(|run| holds(&run.last));
        let mut split = Split {
            at: (runs * RUN as usize).saturating_sub(self.removed()),
            before: runs.checked_sub(1).map(|last| self.full[last].last),
            behind: None,
        };
        for change in self.full.get(runs).unwrap_or(&self.open).iter() {
            if !holds(&change) {
                split.behind = Some(change);
                break;
            }
            split.at += 1;
            split.before = Some(change);
        }
        split
    }

    /// Moves the `count` oldest changes to `removed`. `count` must not exceed the length.
    pub fn take(&mut self, mut count: usize, removed: &mut Vec<Change>) {
        debug_assert!(count <= self.len());
        while count > 0 {
            let run = self.full.front_mut().unwrap_or(&mut self.open);
            let taken = count.min(run.len as usize);
            removed.extend(run.iter().take(taken));
            count -= taken;
            let mut rest = Run::EMPTY;
            run.iter().skip(taken).for_each(|change| rest.push(change));
            *run = rest;
            if run.len == 0 {
                self.full.pop_front();
            }
        }
    }
}

/// A sequence of delta-encoded changes.
#[derive(Clone, Debug)]
struct Run {
    bytes: Vec<u8>,
    len: u32,
    last: Change,
}

/// The base for the first delta of a run.
const ZERO: Change = Change {
    main: 0,
    sub: 0,
    row_bytes: 0,
    create_revision: 0,
    version: 0,
    lease: 0,
};

/// Zigzag encoding: maps numbers of small magnitude to small unsigned ones.
fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

fn unzigzag(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -((number & 1).cast_signed())
}

impl Run {
    const EMPTY: Self = Self {
        bytes: Vec::new(),
        len: 0,
        last: ZERO,
    };

    fn push(&mut self, change: Change) {
        let last = std::mem::replace(&mut self.last, change);
        // For most changes, all of these deltas are 0.
        let others = [
            u64::from(change.sub),
            zigzag(i64::from(change.row_bytes) - i64::from(last.row_bytes)),
            zigzag(change.create_revision.wrapping_sub(last.create_revision)),
            zigzag(change.version.wrapping_sub(last.version).wrapping_sub(1)),
            zigzag(change.lease.wrapping_sub(last.lease)),
        ];
        let mut encoded = Encoded::default();
        let given = others.iter().enumerate();
        encoded.add(
            given
                .map(|(place, other)| u64::from(*other != 0) << place)
                .sum(),
        );
        encoded.add(change.main.wrapping_sub(last.main).cast_unsigned());
        let others = others.into_iter().filter(|other| *other != 0);
        others.for_each(|other| encoded.add(other));
        self.bytes.extend_from_slice(encoded.bytes());
        self.len += 1;
    }

    fn iter(&self) -> impl Iterator<Item = Change> {
        let mut bytes = &self.bytes[..];
        let mut last = ZERO;
        std::iter::from_fn(move || {
            if bytes.is_empty() {
                return None;
            }
            let given = number(&mut bytes);
            let main = number(&mut bytes).cast_signed();
            let [sub, row_bytes, create_revision, version, lease] =
                [0, 1, 2, 3, 4].map(|place| match given >> place & 1 {
                    1 => number(&mut bytes),
                    _ => 0,
                });
            last = Change {
                main: last.main.wrapping_add(main),
                sub: sub as u32,
                row_bytes: (i64::from(last.row_bytes) + unzigzag(row_bytes)) as u32,
                create_revision: last.create_revision.wrapping_add(unzigzag(create_revision)),
                version: last.version.wrapping_add(unzigzag(version)).wrapping_add(1),
                lease: last.lease.wrapping_add(unzigzag(lease)),
            };
            Some(last)
        })
        .counted()
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn any(rng: &mut StdRng, main: i64, version: i64) -> Change {
        let mut odd = |usual: i64| match rng.random_range(0..20) {
            0 => i64::MAX,
            1 => i64::MIN,
            2 => rng.random(),
            _ => usual,
        };
        Change {
            main,
            sub: odd(0) as u32,
            row_bytes: odd(300) as u32,
            create_revision: odd(7),
            version: odd(version),
            lease: odd(0),
        }
    }

    #[test]
    fn iteration_returns_the_changes_that_were_pushed_and_not_removed() {
        for seed in 0..200 {
            let mut rng = StdRng::seed_from_u64(seed);
            let (mut changes, mut expected) = (Changes::default(), Vec::new());
            let mut main = 0;
            for step in 0..rng.random_range(1..500) {
                main += rng.random_range(1..1000);
                let change = any(&mut rng, main, step);
                changes.push(change);
                expected.push(change);
                if rng.random_bool(0.02) {
                    let count = rng.random_range(0..=expected.len());
                    let mut removed = Vec::new();
                    changes.take(count, &mut removed);
                    assert_eq!(removed, expected.drain(..count).collect::<Vec<_>>());
                }
                assert_eq!(changes.len(), expected.len());
            }
            for _ in 0..20 {
                let skipped = rng.random_range(0..=expected.len());
                assert!(
                    changes
                        .iter_from(skipped)
                        .eq(expected[skipped..].iter().copied())
                );
                let main = rng.random_range(0..=main + 1);
                let at = expected.partition_point(|change| change.main < main);
                let split = Split {
                    at,
                    before: at.checked_sub(1).map(|before| expected[before]),
                    behind: expected.get(at).copied(),
                };
                assert_eq!(changes.split(|change| change.main < main), split);
            }
        }
    }

    #[test]
    fn most_changes_encode_in_a_few_bytes() {
        let mut changes = Changes::default();
        for version in 1..=64 {
            changes.push(Change {
                main: 1_000_000 + version * 5_000,
                version,
                create_revision: 1_000_000,
                row_bytes: 300,
                ..ZERO
            });
        }
        assert!(changes.open.bytes.len() < 64 * 4);
    }
}
