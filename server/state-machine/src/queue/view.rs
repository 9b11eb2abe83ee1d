//! The planner's view of one queue in the state.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::job_queue::policy::PARKED;
use baton_recipes_core::job_queue::step::View;
use baton_recipes_core::job_queue::{
    Candidate, Dir, JobMetadata, Keys, PREFIX, Policy, Run, split_key,
};
use bytes::Bytes;

use super::backpressure::Pressure;
use super::staged::Staged;
use crate::directories::{Listed, QueueIndex};
use crate::entry::{KeyEntry, with_value};
use crate::{Archive, KeyRange, State, quotas};

/// Maximum number of a lease's keys among which a claim looks for runs. It keeps the step light.
const LEASE_KEYS_MAX: usize = 2048;

/// Maximum number of claims, and of idle workers, among which a claim counts the workers.
const WORKER_KEYS_MAX: usize = 2048;

pub(super) struct QueueView<'a> {
    pub state: &'a State,
    pub keys: &'a Keys,
    pub index: &'a QueueIndex,
    policy: Policy,
    pub archive: &'a dyn Archive,
    staged: Option<&'a Staged>,
    has_runs: OnceCell<bool>,
    /// The backpressure on claims. This and the next two fields are empty unless the rules set them.
    pub pressure: Option<Pressure<'a>>,
    /// Whether the queue counts as paused.
    pub is_halted: bool,
    pub lifted_holds: Vec<Bytes>,
}

impl<'a> QueueView<'a> {
    pub fn new(state: &'a State, keys: &'a Keys, policy: Policy, archive: &'a dyn Archive) -> Self {
        Self {
            state,
            keys,
            index: state.index.directories().queues.get(keys),
            policy,
            archive,
            staged: None,
            has_runs: OnceCell::new(),
            pressure: None,
            is_halted: false,
            lifted_holds: Vec::new(),
        }
    }

    /// Withholds the jobs of the tenants that are held back at `now`.
    pub fn under_pressure(self, now: u64) -> Self {
        Self {
            pressure: Pressure::on(self.state, self.keys, now, self.archive),
            ..self
        }
    }

    fn allowance(&self, tenant: u64) -> usize {
        let pressure = self.pressure.as_ref();
        pressure.map_or(usize::MAX, |it| it.allowance(tenant))
    }

    /// Shows `staged` writes to the methods that the plan of a push uses: `find`, `value`, `count` and `waiting_entry`.
    pub fn after(self, staged: &'a Staged) -> Self {
        Self {
            staged: Some(staged),
            ..self
        }
    }
}

impl State {
    pub(super) fn stored_value(&self, key: &[u8], archive: &dyn Archive) -> Option<Bytes> {
        let visible = self.index.get(key)?;
        Some(with_value(visible, archive, Bytes::copy_from_slice))
    }
}

impl KeyRange {
    /// Returns the range of all keys in a directory of a queue.
    pub fn in_queue(keys: &Keys, dir: Dir) -> Self {
        let all = keys.all(dir);
        Self::new(all.key, all.range_end)
    }
}

impl View for QueueView<'_> {
    fn revision(&self) -> i64 {
        self.state.revision
    }

    fn has_runs(&self) -> bool {
        *self
            .has_runs
            .get_or_init(|| self.keys(Dir::Run).next().is_some())
    }

    fn runs_of_lease(&self, lease: i64) -> Vec<Run> {
        let run = |key: &Bytes| {
            let (queue, _) = split_key(key).filter(|(_, dir)| *dir == Dir::Attempt)?;
            let keys = Keys::new(str::from_utf8(queue).ok()?).ok()?;
            let claim = self.find(&keys.key(Dir::Claim, keys.id(Dir::Run, key)?))?;
            Run::of_claim(&self.pair(key.clone())?, claim.create_revision)
        };
        let lease = self.state.lease(lease).into_iter();
        let keys = lease.flat_map(|lease| lease.keys.range(Bytes::from(PREFIX)..));
        keys.take(LEASE_KEYS_MAX).filter_map(run).collect()
    }

    fn policy(&self) -> Policy {
        self.policy
    }

    fn is_paused(&self) -> bool {
        self.is_halted || self.state.exists(&self.keys.paused())
    }

    fn find(&self, key: &[u8]) -> Option<KeyValue> {
        if let Some(staged) = self.staged.and_then(|it| it.get(key)) {
            return staged.clone().map(|pair| KeyValue {
                value: Bytes::new(),
                ..pair
            });
        }
        let (change, _) = self.state.index.get(key)?;
        Some(change.pair(Bytes::new(), Bytes::new()))
    }

    fn value(&self, key: &[u8]) -> Option<Bytes> {
        match self.staged.and_then(|it| it.get(key)) {
            Some(staged) => staged.as_ref().map(|pair| pair.value.clone()),
            None => self.state.stored_value(key, self.archive),
        }
    }

    fn value_len(&self, key: &[u8]) -> usize {
        self.state.index.find(key).map_or(0, quotas::value_len)
    }

    fn count(&self, dir: Dir) -> u64 {
        let range = KeyRange::in_queue(self.keys, dir);
        match self.staged {
            Some(staged) => staged.count(self.state, &range) as u64,
            None => self.state.index.count(&range) as u64,
        }
    }

    fn keys(&self, dir: Dir) -> impl Iterator<Item = &[u8]> {
        let prefix = self.keys.path(dir, "");
        let entries = self.state.index.live_from(prefix.as_bytes());
        entries
            .map(KeyEntry::key)
            .take_while(move |key| key.starts_with(prefix.as_bytes()))
    }

    fn oldest(&self, name: &[u8], limit: usize) -> Vec<Bytes> {
        let range = KeyRange::directory(name);
        let directories = self.state.index.directories().under(&range);
        let first = directories.created(0, i64::MAX);
        let mut first: Vec<_> = first.flat_map(|keys| keys.take(limit)).collect();
        first.sort_by(Listed::compare);
        let first = first.into_iter().take(limit);
        first.map(|listed| listed.key().into()).collect()
    }

    fn waiting_entry(&self, id: &str, _: &JobMetadata) -> Option<Bytes> {
        [Dir::Later, Dir::Group].into_iter().find_map(|dir| {
            let mut stored = self.state.job_keys(self.keys, dir, id);
            let stored = stored.find(|key| self.find(key).is_some());
            stored.or_else(|| {
                self.staged?
                    .job_key(&KeyRange::in_queue(self.keys, dir), id)
            })
        })
    }

    fn available(&self) -> impl Iterator<Item = Candidate> {
        let last = |priority| {
            let tag = self.value(&self.keys.turn(priority))?;
            u64::from_str_radix(str::from_utf8(&tag).ok()?, 16).ok()
        };
        let (limit, allowance) = (self.policy.tenant_concurrency, |it| self.allowance(it));
        self.state.jobs_in_turns(self.keys, limit, last, allowance)
    }

    fn delayed(&self) -> impl Iterator<Item = &[u8]> {
        let start = self
            .index
            .has_delayed()
            .then(|| self.keys.later(PARKED + 1, ""));
        let entries = start.map(|start| self.state.index.live_from(&start));
        let keys = entries.into_iter().flatten().map(KeyEntry::key);
        keys.take_while(|key| self.keys.tail(Dir::Later, key).is_some())
    }

    fn due_by_priority(&self, now: u64) -> impl Iterator<Item = Bytes> {
        self.index
            .due(now)
            .map(|tail| self.keys.key(Dir::Later, tail))
    }

    fn parked(&self) -> impl Iterator<Item = &str> {
        self.index.parked.iter().map(String::as_str)
    }

    fn workers(&self) -> BTreeSet<i64> {
        let ranges = [Dir::Claim, Dir::Line].map(|dir| KeyRange::in_queue(self.keys, dir));
        let keys = ranges
            .iter()
            .flat_map(|it| self.state.index.live(it).take(WORKER_KEYS_MAX));
        keys.map(|key| key.newest().lease).collect()
    }

    fn has_delivery_keys(&self) -> bool {
        self.index.delivery_keys > 0
    }

    fn has_tenants(&self) -> bool {
        !self.index.tenants.is_empty()
    }

    fn claims_of_tenant(&self, tenant: u64) -> u64 {
        self.index.tenants.counts(tenant).claimed
    }

    fn is_held_back(&self, tenant: u64) -> bool {
        self.allowance(tenant) == 0
    }

    fn follow_ups(&self) -> u64 {
        self.index.follow_ups.live()
    }

    fn parts(&self, set: u64) -> (u64, u64) {
        let set = self.index.sets.get(set);
        set.map_or((0, 0), |set| (set.parts, set.dead))
    }

    fn earlier_parts(&self, set: u64) -> u64 {
        self.index.sets.get(set).map_or(0, |set| set.earlier)
    }

    fn is_awaited(&self, set: u64) -> bool {
        self.index
            .sets
            .get(set)
            .is_some_and(|set| !set.waiting.is_empty())
    }

    fn unblocked(&self) -> impl Iterator<Item = &str> {
        self.index.sets.unblocked()
    }

    fn unblocked_by_deaths(&self) -> impl Iterator<Item = &str> {
        self.index.sets.unblocked_by_deaths()
    }

    fn stranded(&self) -> impl Iterator<Item = &str> {
        self.index.sets.stranded()
    }

    fn ended_sets(&self) -> impl Iterator<Item = u64> {
        self.index.sets.ended()
    }

    fn last_completed(&self, key: u64) -> Option<&str> {
        self.index.last_completed(key)
    }

    fn lifted_holds(&self) -> &[Bytes] {
        &self.lifted_holds
    }

    fn ended_predecessors(&self) -> impl Iterator<Item = &str> {
        self.state.index.predecessors().ended(self.keys)
    }
}
