//! Job ids: `<priority>/<name>`, such as `01000/694d7b1c-03`. The priority has five digits, so ids sort by priority.

const PRIORITY_DIGITS: usize = 5;

/// Returns the id of a new job. `index` is its position in a batch, which orders jobs that share a create revision.
pub fn new(priority: u16, random: u64, index: Option<usize>) -> String {
    match index {
        Some(index) => format!("{priority:05}/{random:016x}-{index:02}"),
        None => format!("{priority:05}/{random:016x}"),
    }
}

/// Returns the prefix of all ids with this priority.
pub fn prefix(priority: u16) -> String {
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
pub(super) fn to_segment(id: &str) -> String {
    id.replacen('/', "-", 1)
}

/// Reverses [`to_segment`].
pub(super) fn from_segment(segment: &str) -> String {
    segment.replacen('-', "/", 1)
}
