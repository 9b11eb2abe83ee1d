//! The leader's copy of a group's keys, and the writes that bring the ownerships in line with the assignment.
//!
//! Times are readings of one monotonic clock. They are not stored, so a new leader restarts every timeout, which is always safe.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_proto::etcdserverpb::{RequestOp, TxnRequest};
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1::shard_owner::State;
use baton_proto::v1::{ShardGroupConfig, ShardOwner, ShardWorker};
use bytes::Bytes;
use prost::Message;

use super::assign::{Current, assign};
use super::failures::{Failure, Failures, RETRY_DELAY_MIN};
use super::keys::{Key, Keys};
use super::rules::{DEFAULT_DRAIN_TIMEOUT_MS, TEMPORARY, check_config, check_worker, shard_names};
use super::substitutes::{Candidate, Substitutes};
use super::writes;
use crate::txn::{delete, when};

/// Maximum number of shards in one transaction, which keeps applying it short.
const BATCH_MAX: usize = 128;
/// Maximum number of shards that one step writes. Steps are planned on the thread that drives Raft.
const STEP_MAX: usize = 2048;
/// Time in which failures are collected for one assignment, which visits every shard. It ends before any of their retry delays.
const REASSIGN_DELAY: Duration = RETRY_DELAY_MIN.checked_div(2).unwrap();
/// The error of the failure that a revocation stores.
const REVOKED: &str = "the handler did not return within the drain timeout";

/// The state of one group.
#[derive(Debug)]
pub struct Group {
    keys: Keys,
    config: ShardGroupConfig,
    workers: BTreeMap<String, Worker>,
    drained: BTreeSet<String>,
    /// Workers with a stable ID that have left, and whose shards wait for them.
    absent: BTreeMap<String, Absent>,
    shards: BTreeMap<String, Shard>,
    /// Shards that the next step examines. A write either changes a shard's keys, or fails its condition because a key has
    /// changed, so an examined shard needs no further attention until an event or its timer.
    dirty: BTreeSet<String>,
    /// The `timer` and the name of each shard that has one.
    timers: BTreeSet<(Duration, String)>,
    /// Number of shards that are [unowned](Shard::is_unowned).
    unowned: usize,
    needs_assignment: bool,
    /// When a failure, or the end of an avoidance, needs the next assignment.
    reassign_at: Option<Duration>,
    due: Option<Duration>,
}

#[derive(Debug, PartialEq)]
struct Worker {
    lease: i64,
    /// Revision at which this session joined. Earlier failures are those of another process.
    joined: i64,
    registration: ShardWorker,
}

#[derive(Debug)]
struct Absent {
    since: Duration,
    weight: u32,
}

#[derive(Debug, Default)]
struct Shard {
    is_configured: bool,
    /// ID of the worker that the shard is assigned to.
    target: Option<String>,
    /// ID of the worker that gets the shard while it avoids its target.
    substitute: Option<String>,
    failures: Failures,
    last: Option<ShardWorker>,
    /// At most one, unless a client has written such a key itself.
    owners: Vec<Ownership>,
    /// When the next timeout or delay ends.
    timer: Option<Duration>,
}

#[derive(Debug)]
struct Ownership {
    key: Bytes,
    lease: i64,
    mod_revision: i64,
    owner: ShardOwner,
    /// When this copy learned of the current state.
    since: Duration,
}

/// The writes of one step.
#[derive(Default)]
struct Batches {
    /// By worker ID and lease. One transaction never grants to two workers, so that they never share a fencing token.
    grants: BTreeMap<(String, i64), Vec<RequestOp>>,
    /// Changes of ownerships, by worker ID and lease.
    changes: BTreeMap<(String, i64), Vec<RequestOp>>,
    cleanup: Vec<RequestOp>,
    /// Number of writes to shards.
    count: usize,
}

fn millis(millis: u32) -> Duration {
    Duration::from_millis(millis.into())
}

impl Group {
    /// Returns a group without keys.
    pub fn new(keys: Keys) -> Self {
        Self {
            keys,
            config: ShardGroupConfig::default(),
            workers: BTreeMap::new(),
            drained: BTreeSet::new(),
            absent: BTreeMap::new(),
            shards: BTreeMap::new(),
            dirty: BTreeSet::new(),
            timers: BTreeSet::new(),
            unowned: 0,
            needs_assignment: false,
            reassign_at: None,
            due: None,
        }
    }

    /// Applies the write of `pair`, or with `is_deleted` its deletion. A malformed value counts as a deletion, except that a
    /// malformed ownership is ended like any other.
    pub fn apply(&mut self, key: Key<'_>, pair: &KeyValue, is_deleted: bool, now: Duration) {
        let value = (!is_deleted).then(|| pair.value.clone());
        match key {
            Key::Config => self.configure(value.and_then(|it| Message::decode(it).ok())),
            Key::Worker(id) => {
                let registration = value.and_then(|it| ShardWorker::decode(it).ok());
                let is_valid = |it: &ShardWorker| it.id == id && check_worker(it).is_ok();
                let joined = match self.workers.get(id) {
                    Some(known) if known.lease == pair.lease => known.joined,
                    Some(_) => pair.mod_revision,
                    None => pair.create_revision,
                };
                let worker = registration.filter(is_valid).map(|registration| Worker {
                    lease: pair.lease,
                    joined,
                    registration,
                });
                self.register(id, worker.filter(|it| it.lease != 0), now);
            }
            Key::Drained(id) => {
                self.needs_assignment |= match is_deleted {
                    true => self.drained.remove(id),
                    false => self.drained.insert(id.to_owned()),
                };
            }
            Key::Last(shard) => {
                self.touch(shard).last = value.and_then(|it| Message::decode(it).ok());
            }
            Key::Failure { shard, worker } => {
                let failure = value.map(|_| Failure {
                    worker: worker.to_owned(),
                    count: pair.version,
                    create_revision: pair.create_revision,
                    mod_revision: pair.mod_revision,
                    since: now,
                });
                self.touch(shard).failures.set(worker, failure);
                self.reassign_at = earlier(self.reassign_at, now + REASSIGN_DELAY);
            }
            Key::Owner(shard) => {
                let shard = self.touch(shard);
                let before = usize::from(shard.is_unowned());
                shard.owners.retain(|it| it.key != pair.key);
                shard.owners.extend(value.map(|value| Ownership {
                    // A copy, so that the key does not keep the event's buffer alive.
                    key: Bytes::copy_from_slice(&pair.key),
                    lease: pair.lease,
                    mod_revision: pair.mod_revision,
                    owner: Message::decode(value).unwrap_or_default(),
                    since: now,
                }));
                let after = usize::from(shard.is_unowned());
                self.unowned = self.unowned + after - before;
            }
        }
        if self.needs_assignment
            || matches!(key, Key::Owner(_) | Key::Last(_) | Key::Failure { .. })
        {
            self.due = Some(Duration::ZERO);
        }
    }

    fn touch(&mut self, shard: &str) -> &mut Shard {
        self.dirty.insert(shard.to_owned());
        self.shards.entry(shard.to_owned()).or_default()
    }

    fn configure(&mut self, config: Option<ShardGroupConfig>) {
        self.config = config
            .filter(|it| check_config(it).is_ok())
            .unwrap_or_default();
        for shard in self.shards.values_mut() {
            shard.is_configured = false;
        }
        for name in shard_names(&self.config) {
            self.shards.entry(name).or_default().is_configured = true;
        }
        self.unowned = self.shards.values().filter(|it| it.is_unowned()).count();
        self.needs_assignment = true;
    }

    fn register(&mut self, id: &str, worker: Option<Worker>, now: Duration) {
        if self.workers.get(id) == worker.as_ref() {
            return;
        }
        self.needs_assignment = true;
        if let Some(worker) = worker {
            self.absent.remove(id);
            self.workers.insert(id.to_owned(), worker);
        } else if let Some(worker) = self.workers.remove(id) {
            let weight = worker.registration.weight;
            self.absent
                .insert(id.to_owned(), Absent { since: now, weight });
        }
    }

    /// Restores the assignment from the stored keys. Call it once they have all been [applied](Self::apply).
    pub fn restore(&mut self, now: Duration) {
        for shard in self.shards.values_mut() {
            // A departed worker's shards wait for it, even those that it is still releasing.
            let is_moving = shard.owners.iter().any(|it| {
                it.owner.state() != State::Owned && self.workers.contains_key(&it.owner.worker)
            });
            let Some(last) = shard.last.as_ref().filter(|_| !is_moving) else {
                continue;
            };
            // The worker that failed first is the one that the last owner stands in for.
            let failures = shard.failures.all().iter();
            let failures = failures.filter(|it| is_current(it, &self.workers));
            let failed = failures.min_by_key(|it| it.create_revision);
            shard.target = Some(failed.map_or(&last.id, |it| &it.worker).clone());
            shard.substitute = failed.map(|_| last.id.clone());
            if !self.workers.contains_key(&last.id) {
                let weight = last.weight;
                self.absent
                    .insert(last.id.clone(), Absent { since: now, weight });
            }
        }
    }

    /// Returns the time from which a [`step`](Self::step) may have something to do.
    pub fn due(&self) -> Option<Duration> {
        self.due
    }

    /// Makes the next step due at `time`, because a write of the last one has failed.
    pub fn retry_at(&mut self, time: Duration) {
        // An assignment finds every shard that still needs a write.
        self.needs_assignment = true;
        self.due = Some(time);
    }

    /// Whether the group has no keys left.
    pub fn is_empty(&self) -> bool {
        self.shards.is_empty() && self.workers.is_empty() && self.drained.is_empty()
    }

    /// Returns the number of configured shards without an owner.
    pub fn unowned(&self) -> usize {
        self.unowned
    }

    /// Returns the transactions to commit next, in any order. `ttl_of` returns the TTL of a lease.
    pub fn step(&mut self, now: Duration, ttl_of: impl Fn(i64) -> Duration) -> Vec<TxnRequest> {
        let delay = millis(self.config.rejoin_delay_ms.unwrap_or(0));
        let before = self.absent.len();
        self.absent
            .retain(|id, absent| !id.starts_with(TEMPORARY) && now < absent.since + delay);
        self.needs_assignment |= self.reassign_at.is_some_and(|at| at <= now);
        if std::mem::take(&mut self.needs_assignment) || self.absent.len() < before {
            self.assign(now);
        }
        while self.timers.first().is_some_and(|(at, _)| *at <= now) {
            let expired = self.timers.pop_first();
            self.dirty.extend(expired.map(|(_, name)| name));
        }
        let mut batches = Batches::default();
        while batches.count < STEP_MAX
            && let Some(name) = self.dirty.pop_first()
        {
            let timer = self.plan(&name, now, &ttl_of, &mut batches);
            self.set_timer(name, timer);
        }
        let rejoins = self.absent.values().map(|it| it.since + delay);
        let timer = self.timers.first().map(|(at, _)| *at);
        let rest = self.dirty.first().map(|_| Duration::ZERO);
        self.due = rejoins
            .chain(timer)
            .chain(rest)
            .chain(self.reassign_at)
            .min();
        let is_gone = |id: &&String| id.starts_with(TEMPORARY) && !self.workers.contains_key(*id);
        let forget = |id: &String| writes::forget(&self.keys.drained(id), &self.keys.worker(id));
        batches
            .cleanup
            .extend(self.drained.iter().filter(is_gone).map(forget));
        self.transactions(batches)
    }

    fn assign(&mut self, now: Duration) {
        let present = self
            .workers
            .iter()
            .map(|(id, it)| (id, it.registration.weight));
        let absent = self.absent.iter().map(|(id, it)| (id, it.weight));
        let eligible = present
            .chain(absent)
            .filter(|(id, _)| !self.drained.contains(*id));
        let eligible: BTreeMap<_, _> = eligible.map(|(id, weight)| (id, weight.max(1))).collect();
        let (ids, weights): (Vec<_>, Vec<_>) = eligible.into_iter().unzip();
        let current = |shard: &Shard| {
            let mut workers = shard.target.iter().chain(&shard.substitute);
            let worker = workers.find_map(|id| ids.binary_search(&id).ok());
            Current {
                worker,
                is_running: worker.is_some_and(|at| shard.owned_since(ids[at]).is_some()),
            }
        };
        let configured = self.shards.values().filter(|it| it.is_configured);
        let before: Vec<_> = configured.map(current).collect();
        let after = assign(&weights, &before);
        let mut present_weights = weights;
        for (id, weight) in ids.iter().zip(&mut present_weights) {
            if self.absent.contains_key(*id) {
                *weight = 0;
            }
        }
        let is_absent = |at: usize| present_weights[at] == 0;
        let stranded = after
            .iter()
            .zip(&before)
            .filter(|(to, from)| from.worker.is_none() && to.is_some_and(is_absent))
            .count();
        let stranded = vec![Current::default(); stranded];
        let mut substitutes = assign(&present_weights, &stranded).into_iter();
        let mut moves = after.into_iter().zip(before);
        for shard in self.shards.values_mut() {
            let target = match shard.is_configured.then(|| moves.next()).flatten() {
                // A shard would stand still with an absent worker, so it moves there only when the worker is back.
                // Until then, it stays with its worker, or goes to a present one.
                Some((Some(to), from)) if is_absent(to) => {
                    from.worker.or_else(|| substitutes.next().flatten())
                }
                Some((to, _)) => to,
                None => None,
            };
            let target = target.map(|at| ids[at]);
            if shard.target.as_ref() != target {
                shard.target = target.cloned();
            }
        }
        let avoidance_ends = substitute(&mut self.shards, &ids, &present_weights, now);
        self.reassign_at = avoidance_ends.map(|at| at.max(now + REASSIGN_DELAY));
        for (name, shard) in &self.shards {
            if !is_settled(shard, &self.workers) {
                self.dirty.insert(name.clone());
            }
        }
    }

    /// Replaces the timer of a shard, and forgets a removed shard once it has no keys.
    fn set_timer(&mut self, name: String, timer: Option<Duration>) {
        let Some(shard) = self.shards.get_mut(&name) else {
            return;
        };
        if let Some(old) = std::mem::replace(&mut shard.timer, timer) {
            self.timers.remove(&(old, name.clone()));
        }
        let has_keys =
            !shard.owners.is_empty() || shard.last.is_some() || !shard.failures.all().is_empty();
        if !shard.is_configured && !has_keys {
            self.shards.remove(&name);
        }
        self.timers.extend(timer.map(|at| (at, name)));
    }

    /// Adds the writes that a shard needs now. Returns when its next timeout ends.
    fn plan(
        &self,
        name: &str,
        now: Duration,
        ttl_of: impl Fn(i64) -> Duration,
        batches: &mut Batches,
    ) -> Option<Duration> {
        let shard = self.shards.get(name)?;
        if !shard.is_configured && shard.owners.is_empty() && shard.last.is_some() {
            batches.cleanup.push(delete(&self.keys.last(name)));
            batches.count += 1;
        }
        let mut timer = self.expire_failures(name, shard, now, batches);
        let target = shard.next_owner().and_then(|id| self.workers.get(id));
        if let Some(Worker {
            lease,
            registration,
            ..
        }) = target.filter(|_| shard.owners.is_empty())
        {
            let due = shard.failures.retry_at(&registration.id);
            if now < due {
                return earlier(timer, due);
            }
            let grants = batches.grants.entry((registration.id.clone(), *lease));
            grants
                .or_default()
                .push(writes::grant(&self.keys, name, registration, *lease));
            batches.count += 1;
        }
        let drain_timeout = self
            .config
            .drain_timeout_ms
            .unwrap_or(DEFAULT_DRAIN_TIMEOUT_MS);
        for ownership in shard.owners.iter().filter(|it| !it.is_for(target)) {
            let (wait, next) = match ownership.owner.state() {
                State::Owned => (Duration::ZERO, Some(State::Releasing)),
                State::Releasing => (millis(drain_timeout), Some(State::Revoked)),
                // Every deadline was promised before the revocation, and for less than one TTL.
                State::Revoked => (ttl_of(ownership.lease), None),
            };
            let due = ownership.since + wait;
            if now < due {
                timer = earlier(timer, due);
                continue;
            }
            let worker = &ownership.owner.worker;
            let is_member = self
                .workers
                .get(worker)
                .is_some_and(|it| it.lease == ownership.lease);
            let failure = (is_member && next == Some(State::Revoked))
                .then(|| writes::failure(&self.keys, name, worker, REVOKED));
            let next = next.map(|state| ShardOwner {
                state: state.into(),
                ..ownership.owner.clone()
            });
            let write = writes::advance(
                &ownership.key,
                ownership.mod_revision,
                next.as_ref(),
                failure,
            );
            let changes = batches.changes.entry((worker.clone(), ownership.lease));
            changes.or_default().push(write);
            batches.count += 1;
        }
        timer
    }

    /// Deletes those failures of a shard that no longer matter. Returns when the next one expires.
    fn expire_failures(
        &self,
        name: &str,
        shard: &Shard,
        now: Duration,
        batches: &mut Batches,
    ) -> Option<Duration> {
        let mut timer = None;
        for (at, failure) in shard.failures.all().iter().enumerate() {
            let expiry = failure.expiry(shard.owned_since(&failure.worker));
            let is_kept = shard.is_configured
                && at >= shard.failures.excess()
                && is_current(failure, &self.workers);
            if is_kept && now < expiry {
                timer = earlier(timer, expiry);
            } else {
                let key = self.keys.failure(name, &failure.worker);
                batches
                    .cleanup
                    .push(writes::expire(&key, failure.mod_revision));
                batches.count += 1;
            }
        }
        timer
    }

    fn transactions(&self, batches: Batches) -> Vec<TxnRequest> {
        let mut all = Vec::new();
        for ((id, lease), ops) in &batches.grants {
            let grant =
                |ops: &[RequestOp]| vec![writes::for_worker(&self.keys, id, *lease, ops.to_vec())];
            all.extend(ops.chunks(BATCH_MAX).map(grant));
        }
        for ((id, lease), ops) in &batches.changes {
            let notify = [writes::for_worker(&self.keys, id, *lease, Vec::new())];
            all.extend(ops.chunks(BATCH_MAX).map(|ops| [ops, &notify].concat()));
        }
        all.extend(batches.cleanup.chunks(BATCH_MAX).map(<[_]>::to_vec));
        all.into_iter().map(|ops| when(Vec::new(), ops)).collect()
    }
}

impl Shard {
    fn is_unowned(&self) -> bool {
        self.is_configured && self.owners.is_empty()
    }

    /// Returns the ID of the worker that should own the shard.
    fn next_owner(&self) -> Option<&String> {
        self.substitute.as_ref().or(self.target.as_ref())
    }

    /// Returns the start of `worker`'s undisputed ownership, if it has one.
    fn owned_since(&self, worker: &str) -> Option<Duration> {
        let is_own =
            |it: &&Ownership| it.owner.state() == State::Owned && it.owner.worker == worker;
        self.owners.iter().find(is_own).map(|it| it.since)
    }

    /// Returns until when the shard avoids `worker`. A retry that is running is not interrupted.
    fn avoids(&self, worker: &str, now: Duration) -> Option<Duration> {
        let until = self.failures.of(worker)?.avoided_until();
        (now < until && self.owned_since(worker).is_none()).then_some(until)
    }
}

impl Ownership {
    /// Whether this is an undisputed ownership of `worker`'s current session.
    fn is_for(&self, worker: Option<&Worker>) -> bool {
        self.owner.state() == State::Owned
            && worker.is_some_and(|it| {
                (it.lease, &it.registration.id) == (self.lease, &self.owner.worker)
            })
    }
}

/// Whether a shard certainly needs no write.
fn is_settled(shard: &Shard, workers: &BTreeMap<String, Worker>) -> bool {
    let target = shard.next_owner().and_then(|id| workers.get(id));
    matches!(&shard.owners[..], [only] if only.is_for(target)) && shard.failures.all().is_empty()
}

/// Whether the process that failed is still a member.
fn is_current(failure: &Failure, workers: &BTreeMap<String, Worker>) -> bool {
    let worker = workers.get(&failure.worker);
    worker.is_some_and(|it| it.joined < failure.mod_revision)
}

fn earlier(timer: Option<Duration>, time: Duration) -> Option<Duration> {
    Some(timer.map_or(time, |other| other.min(time)))
}

/// Gives each shard that avoids its target a substitute among the sorted `ids`. An absent worker has the weight 0. Returns when the
/// first of those avoidances ends.
fn substitute(
    shards: &mut BTreeMap<String, Shard>,
    ids: &[&String],
    weights: &[u32],
    now: Duration,
) -> Option<Duration> {
    let present = |id: &String| ids.binary_search(&id).ok().filter(|at| weights[*at] > 0);
    let (mut first_end, mut needs_substitutes) = (None, false);
    for shard in shards.values_mut() {
        let end = shard.target.as_ref().and_then(|id| shard.avoids(id, now));
        // A shard that has a substitute does not stop to wait for an absent target.
        let is_away = |id: &String| end.is_some() || present(id).is_none();
        let is_usable = |id: &String| present(id).is_some() && shard.avoids(id, now).is_none();
        if !(shard.substitute.as_ref().is_some_and(is_usable)
            && shard.target.as_ref().is_some_and(is_away))
        {
            shard.substitute = None;
            needs_substitutes |= end.is_some();
        }
        first_end = first_end.into_iter().chain(end).min();
    }
    if !needs_substitutes {
        return first_end;
    }
    let candidate = |&weight| Candidate {
        weight,
        ..Candidate::default()
    };
    let mut candidates: Vec<_> = weights.iter().map(candidate).collect();
    for shard in shards.values() {
        if let Some(at) = shard.next_owner().and_then(present) {
            candidates[at].shards += 1;
            candidates[at].running += u64::from(shard.owned_since(ids[at]).is_some());
        }
        for at in shard
            .failures
            .all()
            .iter()
            .filter_map(|it| present(&it.worker))
        {
            candidates[at].failures += 1;
        }
    }
    let mut substitutes = Substitutes::new(candidates);
    for shard in shards.values_mut() {
        let is_avoided = |id: &String| shard.avoids(id, now).is_some();
        if shard.substitute.is_none() && shard.target.as_ref().is_some_and(is_avoided) {
            // If every worker has failed, they take turns.
            let oldest = || {
                shard
                    .failures
                    .all()
                    .iter()
                    .find_map(|it| present(&it.worker))
            };
            let at = substitutes.take(|at| !is_avoided(ids[at])).or_else(oldest);
            shard.substitute = at.map(|at| ids[at].clone());
        }
    }
    first_end
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::request_op::Request;

    use super::super::keys::parse;
    use super::*;

    const TTL: Duration = Duration::from_secs(10);
    const START: Duration = Duration::from_secs(1);
    const LEASE: i64 = 7;

    fn write(group: &mut Group, key: Bytes, value: Option<impl Message>, now: Duration) {
        let pair = KeyValue {
            key,
            value: value.iter().flat_map(Message::encode_to_vec).collect(),
            lease: LEASE,
            ..KeyValue::default()
        };
        group.apply(parse(&pair.key).unwrap().1, &pair, value.is_none(), now);
    }

    /// Returns a group of `count` shards with the worker `w`.
    fn group_of(count: u32) -> Group {
        let keys = Keys::new("g").unwrap();
        let mut group = Group::new(keys.clone());
        let config = ShardGroupConfig {
            count,
            ..Default::default()
        };
        let worker = ShardWorker {
            id: "w".into(),
            ..Default::default()
        };
        write(&mut group, keys.config(), Some(config), START);
        write(&mut group, keys.worker("w"), Some(worker), START);
        group
    }

    /// Stores or deletes the ownership of shard 0.
    fn own(group: &mut Group, state: Option<State>, now: Duration) {
        let owner = state.map(|state| ShardOwner {
            worker: "w".into(),
            state: state.into(),
            ..Default::default()
        });
        write(group, group.keys.owner("0", LEASE), owner, now);
    }

    /// Takes a step, and returns the number of ownerships that it writes or deletes.
    fn step(group: &mut Group, now: Duration) -> usize {
        fn count(txn: &TxnRequest) -> usize {
            let is_owner = |key: &[u8]| matches!(parse(key), Some((_, Key::Owner(_))));
            let count = |op: &RequestOp| match op.request.as_ref().unwrap() {
                Request::RequestTxn(nested) => count(nested),
                Request::RequestPut(put) => is_owner(&put.key).into(),
                Request::RequestDeleteRange(delete) => is_owner(&delete.key).into(),
                Request::RequestRange(_) => 0,
            };
            txn.success.iter().map(count).sum()
        }
        group.step(now, |_| TTL).iter().map(count).sum()
    }

    #[test]
    fn a_large_group_is_granted_in_bounded_steps() {
        let mut group = group_of(STEP_MAX as u32 + 5);
        assert_eq!(step(&mut group, START), STEP_MAX);
        assert_eq!(group.due(), Some(Duration::ZERO));
        assert_eq!(step(&mut group, START), 5);
        assert_eq!(group.due(), None);
    }

    #[test]
    fn an_absent_worker_is_assigned_no_further_shards() {
        let mut group = group_of(4);
        let config = ShardGroupConfig {
            count: 4,
            rejoin_delay_ms: Some(60_000),
            ..Default::default()
        };
        let worker = ShardWorker {
            id: "x".into(),
            ..Default::default()
        };
        let keys = group.keys.clone();
        write(&mut group, keys.config(), Some(config), START);
        write(&mut group, keys.worker("x"), Some(worker), START);
        write(&mut group, keys.worker("x"), None::<ShardWorker>, START);
        assert_eq!(step(&mut group, START), 4);
    }

    #[test]
    fn a_failed_write_is_planned_again_after_the_delay() {
        let mut group = group_of(STEP_MAX as u32 + 5);
        step(&mut group, START);
        group.retry_at(TTL);
        assert_eq!(group.due(), Some(TTL));
        assert_eq!(step(&mut group, TTL) + step(&mut group, TTL), STEP_MAX + 5);
    }

    #[test]
    fn a_revoked_ownership_is_deleted_one_ttl_later() {
        let mut group = group_of(1);
        own(&mut group, Some(State::Revoked), START);
        assert_eq!(step(&mut group, START), 0);
        assert_eq!(group.due(), Some(START + TTL));
        assert_eq!(step(&mut group, START + TTL), 1);
    }

    #[test]
    fn a_release_cancels_the_drain_timeout() {
        let mut group = group_of(1);
        own(&mut group, Some(State::Releasing), START);
        step(&mut group, START);
        assert_eq!(group.due(), Some(START + millis(DEFAULT_DRAIN_TIMEOUT_MS)));
        own(&mut group, None, START);
        assert_eq!(step(&mut group, START), 1);
        assert_eq!(group.due(), None);
    }

    /// A group whose writes are applied at once, and whose workers release shards as soon as they are asked to.
    struct Simulation {
        group: Group,
        store: BTreeMap<Bytes, KeyValue>,
        revision: i64,
        now: Duration,
        /// The time, the shard and the worker of each grant.
        grants: Vec<(Duration, String, String)>,
    }

    impl Simulation {
        fn new(count: u32, workers: &[&str]) -> Self {
            let keys = Keys::new("g").unwrap();
            let mut this = Self {
                group: Group::new(keys.clone()),
                store: BTreeMap::new(),
                revision: 0,
                now: START,
                grants: Vec::new(),
            };
            let config = ShardGroupConfig {
                count,
                ..Default::default()
            };
            this.put(keys.config(), config.encode_to_vec().into());
            for id in workers {
                let worker = ShardWorker {
                    id: (*id).into(),
                    ..Default::default()
                };
                this.put(keys.worker(id), worker.encode_to_vec().into());
            }
            this
        }

        fn put(&mut self, key: Bytes, value: Bytes) {
            self.revision += 1;
            let pair = self.store.entry(key.clone()).or_insert(KeyValue {
                key: key.clone(),
                lease: LEASE,
                create_revision: self.revision,
                ..KeyValue::default()
            });
            (pair.value, pair.mod_revision) = (value, self.revision);
            pair.version += 1;
            self.group
                .apply(parse(&key).unwrap().1, pair, false, self.now);
        }

        fn delete(&mut self, key: &Bytes) {
            let pair = self.store.remove(key).unwrap();
            self.group
                .apply(parse(key).unwrap().1, &pair, true, self.now);
        }

        fn commit(&mut self, txn: TxnRequest, fails: &impl Fn(&str, &str) -> bool) {
            for op in txn.success {
                match op.request.unwrap() {
                    Request::RequestTxn(nested) => self.commit(nested, fails),
                    Request::RequestDeleteRange(delete) => self.delete(&delete.key),
                    Request::RequestPut(put) if !put.ignore_value => {
                        self.put(put.key.clone(), put.value.clone());
                        let Some((_, Key::Owner(shard))) = parse(&put.key) else {
                            continue;
                        };
                        let owner = ShardOwner::decode(put.value).unwrap();
                        if owner.state() == State::Owned {
                            self.grants
                                .push((self.now, shard.into(), owner.worker.clone()));
                            if !fails(shard, &owner.worker) {
                                continue;
                            }
                            self.put(self.group.keys.failure(shard, &owner.worker), Bytes::new());
                        }
                        self.delete(&put.key);
                    }
                    _ => {}
                }
            }
        }

        /// Runs for some minutes. A worker gives a shard up at once if `fails(shard, worker)`.
        fn run(&mut self, minutes: u64, fails: impl Fn(&str, &str) -> bool) {
            let end = self.now + Duration::from_secs(60 * minutes);
            while let Some(due) = self.group.due().filter(|due| *due < end) {
                self.now = self.now.max(due);
                for txn in self.group.step(self.now, |_| TTL) {
                    self.commit(txn, &fails);
                }
                assert!(self.grants.len() < 10_000, "a shard spins");
            }
            self.now = end;
        }

        fn fail_over(&mut self) {
            self.group = Group::new(self.group.keys.clone());
            for (key, pair) in &self.store {
                self.group
                    .apply(parse(key).unwrap().1, pair, false, self.now);
            }
            self.group.restore(self.now);
        }

        /// Returns the seconds between the grants of shard 0 to `worker`.
        fn pauses(&self, worker: &str) -> Vec<u64> {
            let grants = self
                .grants
                .iter()
                .filter(|it| it.1 == "0" && it.2 == worker);
            let times: Vec<_> = grants.map(|it| it.0).collect();
            times
                .windows(2)
                .map(|it| (it[1] - it[0]).as_secs())
                .collect()
        }

        fn failures(&self) -> usize {
            let is_failure = |key: &&Bytes| matches!(parse(key), Some((_, Key::Failure { .. })));
            self.store.keys().filter(is_failure).count()
        }
    }

    #[test]
    fn a_shard_avoids_a_failing_worker_for_ever_longer_up_to_a_limit() {
        let mut simulation = Simulation::new(2, &["bad", "good"]);
        simulation.run(50, |_, worker| worker == "bad");
        assert_eq!(simulation.pauses("bad"), [30, 60, 120, 240, 480, 900, 900]);
        assert_eq!(simulation.group.unowned(), 0);
    }

    #[test]
    fn only_the_failed_shards_move_even_after_a_failover() {
        let mut simulation = Simulation::new(9, &["bad", "good", "other"]);
        for _ in 0..2 {
            simulation.run(5, |_, worker| worker == "bad");
            simulation.fail_over();
        }
        let steady = simulation.grants.iter().filter(|it| it.1.as_str() >= "3");
        assert_eq!(steady.count(), 6);
    }

    #[test]
    fn the_only_worker_is_retried_after_a_growing_delay() {
        let mut simulation = Simulation::new(1, &["bad"]);
        simulation.run(2, |_, _| true);
        assert_eq!(simulation.pauses("bad"), [0, 1, 2, 4, 8, 16, 30, 30]);
    }

    #[test]
    fn a_shard_that_fails_everywhere_is_retried_slowly_with_bounded_state() {
        let ids: Vec<_> = (0..50).map(|id| id.to_string()).collect();
        let ids: Vec<_> = ids.iter().map(String::as_str).collect();
        let mut simulation = Simulation::new(1, &ids);
        simulation.run(60, |_, _| true);
        assert!(
            (120..400).contains(&simulation.grants.len()),
            "{}",
            simulation.grants.len()
        );
        assert!(simulation.failures() <= 8);
    }

    #[test]
    fn one_healthy_worker_among_many_gets_every_shard() {
        let ids: Vec<_> = (0..20).map(|id| id.to_string()).collect();
        let ids: Vec<_> = ids.iter().map(String::as_str).collect();
        let mut simulation = Simulation::new(40, &ids);
        simulation.run(1, |_, worker| worker != "7");
        assert_eq!(simulation.group.unowned(), 0);
    }

    #[test]
    fn a_worker_that_recovers_gets_its_share_back_and_its_failures_are_forgotten() {
        let mut simulation = Simulation::new(2, &["bad", "good"]);
        simulation.run(1, |_, worker| worker == "bad");
        simulation.run(2, |_, _| false);
        assert_eq!(simulation.grants.last().unwrap().2, "bad");
        assert_eq!((simulation.failures(), simulation.group.due()), (0, None));
    }

    #[test]
    fn the_failures_of_a_departed_worker_are_forgotten_and_its_shards_stay_where_they_are() {
        let mut simulation = Simulation::new(6, &["bad", "good", "other"]);
        simulation.run(10, |_, worker| worker == "bad");
        let grants = simulation.grants.len();
        simulation.delete(&simulation.group.keys.worker("bad"));
        simulation.run(1, |_, _| false);
        assert_eq!(
            (simulation.failures(), simulation.grants.len()),
            (0, grants)
        );
    }

    #[test]
    fn the_count_of_unowned_shards_follows_the_ownerships() {
        let mut group = group_of(3);
        for (state, unowned) in [
            (Some(State::Owned), 2),
            (Some(State::Releasing), 2),
            (None, 3),
        ] {
            own(&mut group, state, START);
            assert_eq!(group.unowned(), unowned);
        }
    }
}
