//! Generator of watch requests, and the cursor from which a watch resumes.

use std::ops::RangeInclusive;

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use pb::watch_create_request::FilterType;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use crate::workload::kv_ops::prefix_end;

/// Prefix of the workload's keys.
pub const PREFIX: &str = "watch/";

/// Number of keys.
pub const KEYS: u32 = 16;

/// Key prefixes of other workloads.
const OTHERS: [&str; 5] = ["register/", "append/", "lease/", "lock/", "election/"];

/// Distance from the current revision at which a future watch starts.
const AHEAD: RangeInclusive<i64> = 1..=60;

/// Returns a random key.
pub fn key(rng: &mut SmallRng) -> Bytes {
    Bytes::from(format!("{PREFIX}{:02}", rng.random_range(0..KEYS)))
}

/// Returns the key range for `prefix`.
pub fn prefix(prefix: &str) -> (Bytes, Bytes) {
    (Bytes::from(prefix.to_owned()), prefix_end(prefix))
}

/// Generates keys to watch: one key, a range, a prefix, or an open-ended range.
fn keys(rng: &mut SmallRng) -> (Bytes, Bytes) {
    let one = key(rng);
    match rng.random_range(0..10) {
        0..=2 => (one, Bytes::new()),
        3..=4 => {
            let other = key(rng);
            let (from, to) = if one < other {
                (one, other)
            } else {
                (other, one)
            };
            // The server rejects an empty range.
            let to = if from == to { prefix(PREFIX).1 } else { to };
            (from, to)
        }
        5..=6 => prefix(PREFIX),
        7 => (one, Bytes::from_static(b"\0")),
        8 => (Bytes::from_static(b"\0"), Bytes::from_static(b"\0")),
        _ => prefix(OTHERS.choose(rng).unwrap_or(&PREFIX)),
    }
}

/// Generates a single-key watch from the current or a recent revision, for streams with many watchers.
pub fn narrow(rng: &mut SmallRng, newest: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: key(rng),
        start_revision: if rng.random_bool(0.5) {
            0
        } else {
            rng.random_range((newest - 200).max(1)..=newest.max(1))
        },
        prev_kv: rng.random_bool(0.3),
        ..Default::default()
    }
}

/// Generates any kind of watch, for a store at approximately revision `newest`.
pub fn draw(rng: &mut SmallRng, newest: i64) -> pb::WatchCreateRequest {
    let (key, range_end) = keys(rng);
    let newest = newest.max(1);
    let start_revision = match rng.random_range(0..20) {
        0..=6 => 0,
        7..=11 => rng.random_range((newest - 100).max(1)..=newest),
        12..=14 => rng.random_range(1..=newest),
        15..=16 => 1,
        _ => newest + rng.random_range(AHEAD),
    };
    let filters = match rng.random_range(0..10) {
        0 => vec![FilterType::Noput as i32],
        1 => vec![FilterType::Nodelete as i32],
        _ => Vec::new(),
    };
    pb::WatchCreateRequest {
        key,
        range_end,
        start_revision,
        progress_notify: rng.random_bool(0.5),
        filters,
        prev_kv: rng.random_bool(0.5),
        watch_id: 0,
        fragment: rng.random_bool(0.4),
    }
}

/// A watcher's position, from which the client resumes at another member.
#[derive(Debug, Clone, Copy)]
pub struct Cursor {
    /// First revision not yet delivered, or 0 for the current revision.
    pub next: i64,
    /// Whether progress notifications advance the cursor.
    pub trusts_progress: bool,
}

impl Cursor {
    /// Returns the initial position of a requested watch.
    pub fn of(create: &pb::WatchCreateRequest, trusts_progress: bool) -> Self {
        Self {
            next: create.start_revision,
            trusts_progress,
        }
    }

    /// Advances the cursor past a response.
    pub fn take(&mut self, response: &pb::WatchResponse) {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        let last = response.events.last().and_then(|event| event.kv.as_ref());
        let next = match last {
            // The rest of the revision may be in the next fragment.
            _ if response.fragment => 0,
            Some(last) => last.mod_revision + 1,
            None if response.compact_revision > 0 => response.compact_revision,
            None if response.canceled => 0,
            None if response.created && self.next > 0 => 0,
            None if response.created => revision + 1,
            None if self.trusts_progress => revision + 1,
            None => 0,
        };
        self.next = self.next.max(next);
    }
}
