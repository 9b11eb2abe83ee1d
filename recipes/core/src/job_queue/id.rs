//! Job ids: `<priority>/<name>`, such as `01000/19b5a3c0e21-694d7b1c03af`. The priority has five digits, so ids sort by priority.
//!
//! The name of a new job is `<enqueue time>-<random>[-<index>]` in hexadecimal, because a plain job has no metadata that could hold
//! the time. Names from other clients can be anything.
//!
//! A job with [`Tags`](super::Tags) always has an index, which the tags follow.

use std::fmt::Write;

const PRIORITY_DIGITS: usize = 5;
const TIME_DIGITS: usize = 11;
const RANDOM_DIGITS: usize = 12;
const INDEX_DIGITS: usize = 5;

/// Upper bound of a job's index in its batch.
pub const INDEX_LIMIT: usize = 1 << (4 * INDEX_DIGITS);

/// Returns the id of a job that is pushed at `now`, which is Unix time in milliseconds. `index` is the job's position in a batch,
/// which orders jobs that share a create revision.
pub fn timed(priority: u16, now: u64, random: u64, index: Option<usize>) -> String {
    let mut id =
        String::with_capacity(PRIORITY_DIGITS + TIME_DIGITS + RANDOM_DIGITS + INDEX_DIGITS + 3);
    let now = now.min((1 << (4 * TIME_DIGITS)) - 1);
    let random = (random ^ random >> (4 * RANDOM_DIGITS)) % (1 << (4 * RANDOM_DIGITS));
    // Writing to a string cannot fail.
    let _ = write!(
        id,
        "{priority:05}/{now:0TIME_DIGITS$x}-{random:0RANDOM_DIGITS$x}"
    );
    if let Some(index) = index {
        assert!(
            index < INDEX_LIMIT,
            "job {index} of a batch would sort out of order"
        );
        let _ = write!(id, "-{index:0INDEX_DIGITS$x}");
    }
    id
}

/// Returns the time at which a job was pushed, if its id comes from [`timed`].
pub fn enqueued_ms(id: &str) -> Option<u64> {
    let (_, name) = id.split_once('/')?;
    let mut parts = name.split('-');
    let mut number = |digits: usize| {
        let is_hex =
            |part: &&str| part.len() == digits && part.bytes().all(|it| it.is_ascii_hexdigit());
        u64::from_str_radix(parts.next().filter(is_hex)?, 16).ok()
    };
    let time = number(TIME_DIGITS)?;
    number(RANDOM_DIGITS).map(|_| time)
}

/// Returns the prefix of all ids with this priority.
pub fn prefix(priority: u32) -> String {
    format!("{priority:05}/")
}

/// Returns the priority of a well-formed id. It exceeds `u16::MAX` only in a key that was written by hand.
pub fn priority(id: &str) -> Option<u32> {
    let (priority, name) = id.split_once('/')?;
    let is_number =
        priority.len() == PRIORITY_DIGITS && priority.bytes().all(|digit| digit.is_ascii_digit());
    if !is_number || name.is_empty() || name.contains('/') {
        return None;
    }
    priority.parse().ok()
}

/// Whether `id` is well-formed.
pub fn is_valid(id: &str) -> bool {
    priority(id).is_some()
}

/// Encodes an id as one key segment, so that jobs of all priorities share a directory.
pub fn to_segment(id: &str) -> String {
    id.replacen('/', "-", 1)
}

/// Reverses [`to_segment`].
pub fn from_segment(segment: &str) -> String {
    segment.replacen('-', "/", 1)
}
