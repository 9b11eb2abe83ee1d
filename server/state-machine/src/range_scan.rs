//! Incremental range reads at a fixed revision.

use std::cmp::Ordering;
use std::vec;

use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use baton_proto::etcdserverpb::{RangeRequest, RangeResponse};
use bytes::Bytes;

use crate::arena::Arena;
use crate::changes::Change;
use crate::directories::Covering;
use crate::entry::{KeyEntry, Visible};
use crate::index::Index;
use crate::key_range::KeyRange;
use crate::{ApplyError, Archive, State};

/// Maximum number of keys to look up at once through the directory index.
const LOOKUP_MAX: usize = 4096;
/// The size of a pair in a response, without its key and value.
pub(crate) const PAIR_BYTES: usize = size_of::<Pick>();

/// An incremental range read. It reads at a fixed revision regardless of entries applied between steps, provided that
/// compaction removes nothing visible at [`revision`](Self::revision).
#[derive(Debug)]
pub struct RangeScan {
    request: RangeRequest,
    range: KeyRange,
    revision: i64,
    /// The store revision at the start, if the scan reads the newest revision. Until it changes, deleted keys can be
    /// skipped.
    newest: Option<i64>,
    /// The last key seen by an earlier step.
    after: Option<Bytes>,
    done: bool,
    /// Known from the start if the scan reads the newest revision.
    total: Option<usize>,
    seen: usize,
    keep: Keep,
    order: Order,
    picks: Vec<Pick>,
    /// See [`bytes`](Self::bytes).
    bytes: usize,
    copies: Arena,
    /// The cutoff for new picks, once there are enough.
    worst: Option<Pick>,
    /// Whether the result exceeds the limit. Known once the picks are final and sorted.
    more: Option<bool>,
    /// Indexes of the picks whose values must be read from the archive. Set once all keys are visited.
    missing: Option<vec::IntoIter<usize>>,
}

#[derive(Clone, Debug)]
struct Pick {
    key: Bytes,
    change: Change,
    /// `None` if the value is not cached.
    value: Option<Bytes>,
}

/// Selects the visited keys that must be retained for the response.
#[derive(Clone, Copy, Debug)]
enum Keep {
    /// Only counting.
    Nothing,
    /// The first in key order; one more than the limit, which tells whether there is more.
    First(usize),
    /// The first keys in the requested sort order.
    Best(usize),
    All,
}

#[derive(Clone, Copy, Debug)]
struct Order {
    target: SortTarget,
    descending: bool,
}

impl Order {
    fn of(request: &RangeRequest) -> Self {
        Order {
            target: SortTarget::try_from(request.sort_target).unwrap_or(SortTarget::Key),
            descending: request.sort_order == SortOrder::Descend as i32,
        }
    }

    /// The order the index is in.
    fn is_natural(self) -> bool {
        self.target == SortTarget::Key && !self.descending
    }

    /// Ties are broken by key, so that every member returns the same order.
    fn compare(self, a: (&[u8], &Change), b: (&[u8], &Change)) -> Ordering {
        let by_target = match self.target {
            SortTarget::Key | SortTarget::Value => a.0.cmp(b.0),
            SortTarget::Version => a.1.version.cmp(&b.1.version),
            SortTarget::Create => a.1.create_revision.cmp(&b.1.create_revision),
            SortTarget::Mod => a.1.main.cmp(&b.1.main),
        };
        self.directed(by_target).then_with(|| a.0.cmp(b.0))
    }

    fn directed(self, ordering: Ordering) -> Ordering {
        if self.descending {
            ordering.reverse()
        } else {
            ordering
        }
    }
}

impl State {
    /// Starts a range read at the requested revision, or at the newest if that is 0 or less.
    ///
    /// # Errors
    /// The revision was compacted or is not reached yet, or the data is known to be corrupt.
    pub fn begin_range(&self, request: &RangeRequest) -> Result<RangeScan, ApplyError> {
        self.alarms.admit()?;
        let revision = if request.revision > 0 {
            request.revision
        } else {
            self.revision
        };
        if revision > self.revision {
            return Err(ApplyError::FutureRevision);
        }
        if revision < self.compact_revision {
            return Err(ApplyError::Compacted);
        }
        Ok(RangeScan::new(
            self,
            request,
            revision,
            revision == self.revision,
        ))
    }
}

impl RangeScan {
    /// Starts a scan at `revision`. `is_newest` means that no later revision exists.
    pub(crate) fn new(
        state: &State,
        request: &RangeRequest,
        revision: i64,
        is_newest: bool,
    ) -> Self {
        state.assert_history(revision);
        let range = KeyRange::new(request.key.clone(), request.range_end.clone());
        let order = Order::of(request);
        let mut scan = RangeScan {
            request: request.clone(),
            revision,
            newest: is_newest.then_some(state.revision),
            after: None,
            done: false,
            total: None,
            seen: 0,
            keep: Keep::of(request, order),
            order,
            picks: Vec::new(),
            bytes: 0,
            copies: Arena::default(),
            worst: None,
            more: None,
            missing: None,
            range,
        };
        if is_newest && scan.range.is_single() {
            if let Some(entry) = state.index.find(scan.range.start())
                && let Some(visible) = entry.live()
            {
                scan.visit(entry, visible);
            }
            scan.done = true;
        } else if is_newest {
            scan.look_up(&state.index);
        }
        scan
    }

    /// Gets the key count and the oldest or newest keys from the index, which often makes scanning unnecessary.
    fn look_up(&mut self, index: &Index) {
        self.total = Some(index.count(&self.range));
        let by_creation =
            self.order.target == SortTarget::Create && !filters_modification(&self.request);
        let limit = match self.keep {
            Keep::Nothing => {
                self.done = true;
                return;
            }
            Keep::Best(limit) if by_creation => limit,
            _ => return,
        };
        let is_brief = |covering: &Covering<'_>| {
            limit.saturating_mul(covering.directories(LOOKUP_MAX + 1)) <= LOOKUP_MAX
        };
        let Some(covering) = index.directories().covering(&self.range).filter(is_brief) else {
            return;
        };
        self.done = true;
        let min = self.request.min_create_revision;
        let max = match self.request.max_create_revision {
            0 => i64::MAX,
            max => max,
        };
        let keys = if self.order.descending {
            covering.last_created(min, max, limit)
        } else {
            covering.first_created(min, max, limit)
        };
        for key in keys {
            if let Some(entry) = index.find(&key)
                && let Some(visible) = entry.live()
            {
                self.pick(entry, visible);
            }
        }
    }

    fn pick(&mut self, entry: &KeyEntry, (change, value): Visible<'_>) {
        let mut copy = |bytes: &[u8]| match self.keep {
            // Most of these picks are discarded, and would pin arena chunks.
            Keep::Best(_) => Bytes::copy_from_slice(bytes),
            _ => self.copies.of(bytes),
        };
        let key = if self.range.is_single() {
            self.range.start().clone()
        } else {
            copy(entry.key())
        };
        let value = value.map(copy);
        self.bytes += self.bytes_of(&key, &change);
        self.picks.push(Pick { key, change, value });
    }

    /// Returns the revision that the scan reads. Compaction must preserve it until the scan finishes.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Estimates the memory that the pairs selected so far occupy once their values are fetched.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Estimates the size of one copy of the response so far.
    pub fn response_bytes(&self) -> usize {
        self.bytes.saturating_sub(self.picks.len() * PAIR_BYTES)
    }

    fn bytes_of(&self, key: &[u8], change: &Change) -> usize {
        let needs_value = !self.request.keys_only || self.order.target == SortTarget::Value;
        let payload = match needs_value {
            true => change.row_bytes as usize,
            false => key.len(),
        };
        2 * PAIR_BYTES + payload
    }

    /// Visits up to `max_keys` more keys (at least one). True once there is nothing left to visit.
    pub fn step(&mut self, state: &State, max_keys: usize) -> bool {
        if self.done {
            return true;
        }
        let after = self.after.take();
        if self.newest == Some(state.revision) {
            let keys = state.index.live_after(&self.range, after.as_ref());
            self.visit_all(keys, max_keys);
        } else {
            let keys = state.index.all_after(&self.range, after.as_ref());
            self.visit_all(keys, max_keys);
        }
        self.done
    }

    fn visit_all<'a>(&mut self, keys: impl Iterator<Item = &'a KeyEntry>, max_keys: usize) {
        let mut last: Option<&KeyEntry> = None;
        for (visited, entry) in keys.enumerate() {
            if self.done || visited >= max_keys.max(1) {
                self.after = last.map(|last| Bytes::copy_from_slice(last.key()));
                return;
            }
            last = Some(entry);
            if let Some(visible) = entry.at(self.revision) {
                self.visit(entry, visible);
            }
        }
        self.done = true;
    }

    fn visit(&mut self, entry: &KeyEntry, (change, value): Visible<'_>) {
        self.seen += 1;
        let wanted = match self.keep {
            Keep::Nothing => false,
            Keep::First(limit) => self.picks.len() < limit,
            Keep::Best(_) => self.worst.as_ref().is_none_or(|worst| {
                self.order
                    .compare((entry.key(), &change), (&worst.key, &worst.change))
                    .is_lt()
            }),
            Keep::All => true,
        };
        if wanted && passes_filters(&self.request, &change) {
            self.pick(entry, (change, value));
            self.prune();
        }
        let has_enough = match self.keep {
            Keep::Nothing => true,
            Keep::First(limit) => self.picks.len() == limit,
            Keep::Best(_) | Keep::All => false,
        };
        self.done = has_enough && self.total.is_some();
    }

    /// Periodically drops picks that cannot be in the response, so that the total work stays linear.
    fn prune(&mut self) {
        let Keep::Best(limit) = self.keep else { return };
        if self.picks.len() < limit.saturating_mul(2) {
            return;
        }
        let order = self.order;
        self.picks.select_nth_unstable_by(limit - 1, |a, b| {
            order.compare((&a.key, &a.change), (&b.key, &b.change))
        });
        self.picks.truncate(limit);
        self.bytes = self
            .picks
            .iter()
            .map(|pick| self.bytes_of(&pick.key, &pick.change))
            .sum();
        self.worst = self.picks.last().cloned();
    }

    /// Fetches up to `max` more values that were not in memory, once all keys are visited. True once there is nothing left
    /// to fetch.
    pub fn fetch(&mut self, archive: &dyn Archive, max: usize) -> bool {
        if self.missing.is_none() {
            self.missing = Some(self.find_missing().into_iter());
        }
        let missing = self.missing.iter_mut().flatten();
        for at in missing.take(max) {
            let pick = &mut self.picks[at];
            pick.value = Some(archive.read(pick.change.rev()).value);
        }
        self.missing.as_ref().is_none_or(|left| left.len() == 0)
    }

    /// Returns the picks that lack a value, in archive order.
    fn find_missing(&mut self) -> Vec<usize> {
        if self.order.target != SortTarget::Value {
            self.arrange();
            if self.request.keys_only {
                return Vec::new();
            }
        }
        let picks = self.picks.iter().enumerate();
        let missing = picks.filter(|(_, pick)| pick.value.is_none());
        let mut missing: Vec<_> = missing.map(|(at, _)| at).collect();
        missing.sort_unstable_by_key(|at| self.picks[*at].change.rev());
        missing
    }

    /// [Fetches](Self::fetch) the remaining values and returns the response. The caller sets the header.
    pub fn finish(mut self, archive: &dyn Archive) -> RangeResponse {
        self.fetch(archive, usize::MAX);
        let more = self.arrange();
        let keys_only = self.request.keys_only;
        let kvs = self.picks.into_iter().map(|pick| {
            let value = pick.value.filter(|_| !keys_only).unwrap_or_default();
            pick.change.pair(pick.key, value)
        });
        RangeResponse {
            header: None,
            kvs: kvs.collect(),
            more,
            count: self.total.unwrap_or(self.seen) as i64,
        }
    }

    /// Sorts the picks and applies the limit. Returns true if the limit cut any off.
    fn arrange(&mut self) -> bool {
        if let Some(more) = self.more {
            return more;
        }
        if !self.order.is_natural() {
            self.sort();
        }
        let limit = usize::try_from(self.request.limit).unwrap_or(0);
        let more = limit > 0 && self.picks.len() > limit;
        if more {
            self.picks.truncate(limit);
        }
        self.more = Some(more);
        more
    }

    fn sort(&mut self) {
        let order = self.order;
        self.picks.sort_by(|a, b| {
            if order.target == SortTarget::Value {
                order
                    .directed(a.value.cmp(&b.value))
                    .then_with(|| a.key.cmp(&b.key))
            } else {
                order.compare((&a.key, &a.change), (&b.key, &b.change))
            }
        });
    }
}

impl Keep {
    fn of(request: &RangeRequest, order: Order) -> Self {
        if request.count_only {
            return Keep::Nothing;
        }
        let Some(limit) = usize::try_from(request.limit)
            .ok()
            .filter(|limit| *limit > 0)
        else {
            return Keep::All;
        };
        let one_more = limit.saturating_add(1);
        // A quirk that clients can observe: with a sort target but no sort order, the limit applies in key order before
        // sorting.
        if order.is_natural() || (request.sort_order == SortOrder::None as i32 && !filters(request))
        {
            Keep::First(one_more)
        } else if order.target == SortTarget::Value {
            Keep::All
        } else {
            Keep::Best(one_more)
        }
    }
}

fn filters(request: &RangeRequest) -> bool {
    filters_modification(request)
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

fn filters_modification(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0 || request.max_mod_revision != 0
}

fn passes_filters(request: &RangeRequest, change: &Change) -> bool {
    let within =
        |revision, min, max| (min == 0 || revision >= min) && (max == 0 || revision <= max);
    within(
        change.main,
        request.min_mod_revision,
        request.max_mod_revision,
    ) && within(
        change.create_revision,
        request.min_create_revision,
        request.max_create_revision,
    )
}
