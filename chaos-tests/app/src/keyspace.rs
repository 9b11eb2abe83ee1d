//! Derives holds and jobs from a watch on all keys, so that every client and protocol is covered.

use std::collections::{BTreeMap, BTreeSet};

use baton_client::mvccpb::{Event, KeyValue};
use baton_recipes_core::job_queue::{self, Dir};
use baton_recipes_core::wait_queue::keys::{self, SEMAPHORES};
use baton_recipes_core::wait_queue::status::Status;
use baton_recipes_core::wait_queue::{Position, semaphore};
use baton_recipes_core::{RESERVED, run_once, shards};

use crate::history::{History, Hold, Job, JobState, Kind, Nanos, Request, Resource};

/// Indexes from keys to the records of a [`History`].
#[derive(Debug, Default)]
pub struct Keyspace {
    resources: BTreeMap<(Kind, String), usize>,
    /// The keys of each wait queue, oldest first.
    wait_queues: BTreeMap<usize, Vec<KeyValue>>,
    /// The resource of each key in a wait queue.
    waiters: BTreeMap<Vec<u8>, usize>,
    limits: BTreeMap<usize, u32>,
    holds: BTreeMap<Vec<u8>, usize>,
    requests: BTreeMap<Vec<u8>, usize>,
    jobs: BTreeMap<(usize, String), usize>,
    /// The ID of the job that has each deduplication key.
    key_owners: BTreeMap<Vec<u8>, String>,
    last_key_write: Nanos,
}

fn is_deleted(pair: &KeyValue) -> bool {
    pair.create_revision == 0
}

/// Returns the lock of the run-once task whose result a key holds.
fn completed_task(pair: &KeyValue) -> Option<String> {
    let rest = str::from_utf8(&pair.key)
        .ok()?
        .strip_prefix(run_once::PREFIX)?;
    let (task, _) = rest.split_once('/')?;
    (pair.key == run_once::result_key(task) && !is_deleted(pair)).then(|| run_once::lock(task))
}

impl Keyspace {
    /// Applies the events of whole revisions, at the history's current time.
    pub fn apply(&mut self, events: &[Event], history: &mut History) {
        let mut pairs: Vec<&KeyValue> = events.iter().filter_map(|it| it.kv.as_ref()).collect();
        // Deletions come first, so that a job whose entry moves ends in its new state.
        pairs.sort_by_key(|pair| (pair.mod_revision, !is_deleted(pair)));
        for revision in pairs.chunk_by(|a, b| a.mod_revision == b.mod_revision) {
            let mut changed = BTreeSet::new();
            for pair in revision {
                if is_deleted(pair) {
                    self.release(pair, history);
                }
                if let Some((queue, dir)) = job_queue::split_key(&pair.key) {
                    self.apply_to_queue(&String::from_utf8_lossy(queue), dir, pair, history);
                } else if let Some((group, key)) = shards::parse(&pair.key) {
                    self.apply_to_shards(group, key, pair, history);
                } else if let Some(lock) = completed_task(pair) {
                    let task = self.resource(Kind::Lock, &lock, history);
                    history.resources[task].completed = Some(history.now);
                } else if let Some(resource) = self.apply_to_wait_queue(pair, history) {
                    changed.insert(resource);
                } else if !pair.key.starts_with(RESERVED.as_bytes()) {
                    self.apply_to_other_key(pair, history);
                }
            }
            for resource in changed {
                self.grant_to_front(resource, history);
            }
        }
    }

    fn resource(&mut self, kind: Kind, name: &str, history: &mut History) -> usize {
        *self
            .resources
            .entry((kind, name.to_owned()))
            .or_insert_with(|| {
                let resource = Resource {
                    kind,
                    name: name.to_owned(),
                    ..Resource::default()
                };
                *history.directories.entry(resource.directory()).or_default() += 1;
                history.resources.push(resource);
                history.resources.len() - 1
            })
    }

    /// Records that a key's lease holds or awaits a resource, unless that is known.
    fn request(&mut self, resource: usize, pair: &KeyValue, history: &mut History) {
        let known = self.requests.get(&*pair.key);
        if pair.lease == 0 || known.is_some_and(|it| history.requests[*it].lease == pair.lease) {
            return;
        }
        self.end_request(pair, history);
        self.requests
            .insert(pair.key.to_vec(), history.requests.len());
        history.requests.push(Request {
            resource,
            lease: pair.lease,
            is_idle_worker: job_queue::split_key(&pair.key).is_some_and(|it| it.1 == Dir::Line),
            from: history.now,
            ..Request::default()
        });
    }

    fn end_request(&mut self, pair: &KeyValue, history: &mut History) {
        if let Some(request) = self.requests.remove(&*pair.key) {
            history.requests[request].until = Some(history.now);
        }
    }

    /// Returns the new hold, or `None` if the key already holds.
    fn grant(&mut self, resource: usize, pair: &KeyValue, history: &mut History) -> Option<usize> {
        if is_deleted(pair) || self.holds.contains_key(&*pair.key) {
            return None;
        }
        self.request(resource, pair, history);
        let hold = history.holds.len();
        self.holds.insert(pair.key.to_vec(), hold);
        history.open.insert(hold);
        history.resources[resource].holds.push(hold);
        history.holds.push(Hold {
            resource,
            key: String::from_utf8_lossy(&pair.key).into_owned(),
            token: pair.create_revision,
            lease: pair.lease,
            from: history.now,
            ..Hold::default()
        });
        Some(hold)
    }

    fn release(&mut self, pair: &KeyValue, history: &mut History) {
        self.end_request(pair, history);
        if let Some(hold) = self.holds.remove(&*pair.key) {
            history.open.remove(&hold);
            history.holds[hold].until = Some(history.now);
            history.holds[hold].last_key_write = self.last_key_write;
        }
    }

    /// A key outside the recipes is a hold for as long as it has a lease. It can be the application's data as well.
    fn apply_to_other_key(&mut self, pair: &KeyValue, history: &mut History) {
        self.last_key_write = history.now;
        if pair.lease == 0 {
            self.release(pair, history);
        } else if let Some(hold) = self.holds.get(&*pair.key) {
            history.holds[*hold].lease = pair.lease;
            self.request(history.holds[*hold].resource, pair, history);
        } else {
            let resource = self.resource(Kind::Key, &String::from_utf8_lossy(&pair.key), history);
            self.grant(resource, pair, history);
        }
    }

    /// Returns the lock or semaphore that the key belongs to.
    fn apply_to_wait_queue(&mut self, pair: &KeyValue, history: &mut History) -> Option<usize> {
        if is_deleted(pair) {
            let resource = self.waiters.remove(&*pair.key)?;
            self.wait_queues
                .get_mut(&resource)?
                .retain(|it| it.key != pair.key);
            return Some(resource);
        }
        let directory = str::from_utf8(keys::split_last(&pair.key)?.0).ok()?;
        if pair.key == semaphore::limit_key(directory) {
            let resource = self.resource(
                Kind::Semaphore,
                directory.strip_prefix(SEMAPHORES)?,
                history,
            );
            self.limits
                .insert(resource, semaphore::parse_limit(&pair.value)?);
            return Some(resource);
        }
        let position = Position::parse(&pair.key, pair.lease).or_else(|| {
            // Some clients, such as npm's etcd3, name a waiter after its lease in decimal.
            let is_waiter = pair.key == format!("{directory}/{}", pair.lease)
                && !directory.starts_with(RESERVED);
            is_waiter.then(|| Position::exclusive(directory.as_bytes(), pair.lease))
        });
        let position = position.filter(|_| pair.lease != 0)?;
        // A candidate with a priority waits outside the election's queue.
        if let Some(leader) = position.leader() {
            let election = self.resource(Kind::Lock, &leader.name(), history);
            self.request(election, pair, history);
            return None;
        }
        let name = position.name();
        let resource = match name.strip_prefix(SEMAPHORES) {
            Some(name) => self.resource(Kind::Semaphore, name, history),
            None => self.resource(Kind::Lock, &name, history),
        };
        self.request(resource, pair, history);
        if self.waiters.insert(pair.key.to_vec(), resource).is_none() {
            self.wait_queues
                .entry(resource)
                .or_default()
                .push(pair.clone());
        }
        Some(resource)
    }

    fn grant_to_front(&mut self, resource: usize, history: &mut History) {
        let queue = self.wait_queues.get(&resource).cloned().unwrap_or_default();
        let name = &history.resources[resource].name;
        let status = match self.limits.get(&resource) {
            Some(limit) => Status::of_semaphore(keys::semaphore(name), *limit, queue),
            None => Status::of_lock(name.clone(), queue),
        };
        history.resources[resource].waiters = status.queue().count() - status.front().count();
        history.resources[resource].is_contended |= history.resources[resource].waiters > 0;
        for holder in status.front() {
            if let Some(hold) = self.grant(resource, holder.pair, history) {
                history.holds[hold].is_shared = holder.is_reader() || status.limit() > Some(1);
            }
        }
    }

    fn apply_to_shards(
        &mut self,
        group: &str,
        key: shards::Key<'_>,
        pair: &KeyValue,
        history: &mut History,
    ) {
        let prefix = keys::prefix(group);
        if let shards::Key::Owner(shard) = key {
            let resource = self.resource(Kind::Shard, &(prefix + shard), history);
            if self.grant(resource, pair, history).is_some() {
                history.resources[resource].is_suspended = false;
            }
        } else if let shards::Key::Worker(_) = key {
            // A worker asks for all shards of its group, so any of them stands for the group.
            let mut later = self.resources.range((Kind::Shard, prefix.clone())..);
            if let Some(((Kind::Shard, name), shard)) = later.next()
                && name.starts_with(&prefix)
            {
                self.request(*shard, pair, history);
            }
        } else if key == shards::Key::Config {
            for resource in &mut history.resources {
                resource.is_suspended |=
                    resource.kind == Kind::Shard && resource.name.starts_with(&prefix);
            }
        }
    }

    fn apply_to_queue(
        &mut self,
        queue: &str,
        dir: Dir,
        pair: &KeyValue,
        history: &mut History,
    ) -> Option<()> {
        let keys = job_queue::Keys::new(queue).ok()?;
        let resource = self.resource(Kind::Queue, queue, history);
        let id = match dir {
            Dir::Later => keys.parse_later(&pair.key)?.1,
            Dir::Job | Dir::Body | Dir::Item | Dir::Dead | Dir::Claim => {
                keys.id(dir, &pair.key)?.to_owned()
            }
            Dir::Line => {
                self.request(resource, pair, history);
                return None;
            }
            Dir::Dedup if is_deleted(pair) => {
                self.key_owners.remove(&*pair.key);
                return None;
            }
            Dir::Dedup => {
                let id = String::from_utf8_lossy(&pair.value);
                let previous = self.key_owners.insert(pair.key.to_vec(), id.to_string());
                let job = self
                    .jobs
                    .get(&(resource, previous.filter(|it| *it != id)?))?;
                history.jobs[*job].has_successor = true;
                return None;
            }
            Dir::Config if pair.key == keys.paused() => {
                history.resources[resource].is_suspended = !is_deleted(pair);
                return None;
            }
            _ => return None,
        };
        let job = *self.jobs.entry((resource, id.clone())).or_insert_with(|| {
            history.jobs.push(Job {
                resource,
                id,
                pushed: history.now,
                ..Job::default()
            });
            history.jobs.len() - 1
        });
        let state = &mut history.jobs[job].state;
        match (dir, is_deleted(pair)) {
            (Dir::Claim, false) => {
                let hold = self.grant(resource, pair, history)?;
                history.holds[hold].job = Some(job);
                history.jobs[job].claims.push(hold);
            }
            (Dir::Job | Dir::Item, false) => *state = JobState::Ready,
            (Dir::Later, false) => *state = JobState::Delayed,
            (Dir::Dead, false) => *state = JobState::Dead,
            (Dir::Job | Dir::Body, true) => *state = JobState::Removed(history.now),
            _ => {}
        }
        Some(())
    }
}
