//! A summary of every resource, from this member's state.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::v1 as pb;
use baton_recipes_core::recovery;
use baton_recipes_core::txn::prefix_end;
use baton_recipes_core::wait_queue::keys::{self, SEMAPHORES};
use baton_state_machine::KeyRange;
use batond_base::core_thread;
use batond_replication::core::Core;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::task::{consume_budget, yield_now};
use tokio::time::Instant;

use super::directories::classify;
use super::leased_key::LeasedKey;
use super::lock_names::LockNames;
use super::lock_status::{LockStatus, read_status};
use super::possible_deadlocks::Stalls;
use crate::locks::wait_queue::{AllWaits, Wait};
use crate::rpc::error::RpcError;
use crate::{Coordinator, job_queue, schedule, shards};

/// Number of leases and keys that are visited per acquisition of the state's lock.
const STEP: usize = 512;

/// A survey is reused only if it has visited more entries than this and has taken longer than [`REUSED_ABOVE`].
const SMALL_MAX: usize = 1000;
const REUSED_ABOVE: Duration = Duration::from_millis(100);
/// The same for the names of the locks alone, which every page of a list needs.
const NAMES_REUSED_ABOVE: Duration = Duration::from_millis(10);
/// A survey is reused for this many times its duration, which bounds the share of CPU time that polling clients can take.
const REUSE_FACTOR: u32 = 10;
const REUSE_MAX: Duration = Duration::from_secs(30);

/// A summary of every resource. Its parts are read one after the other, not at one revision. Each list is sorted by name.
#[derive(Debug)]
pub(crate) struct Survey {
    /// The locks and elections that are in use, and all semaphores.
    pub locks: Vec<LockStatus>,
    pub queues: Vec<pb::QueueInfo>,
    /// Number of jobs that count towards the capacity, for each queue that has one.
    pub(super) direct_jobs: BTreeMap<String, u64>,
    /// Without their payloads.
    pub schedules: Vec<pb::ScheduleInfo>,
    pub services: Vec<pb::ServiceInfo>,
    pub shard_groups: Vec<pb::ShardGroupSummary>,
    pub(super) groups: Vec<pb::GroupInfo>,
    /// Names of the double barriers that have a participant.
    pub(super) barriers: BTreeSet<String>,
    /// Without the edges of standbys. `None` if the wait-for graph is too large to search.
    pub(super) waits: Option<AllWaits>,
    pub(super) possible_deadlocks: Vec<Vec<Wait>>,
    /// Names of the keys under [`recovery::WAITS`], without that prefix.
    pub(super) recovery_waits: Vec<String>,
}

/// The last survey of each kind.
#[derive(Debug, Default)]
pub(crate) struct SurveyCache {
    all: Cached<Survey>,
    lock_names: Cached<LockNames>,
}

/// The last result if it was expensive, and the time until which it is reused. The lock also serializes surveys.
type Cached<T> = Arc<Mutex<Option<(Arc<T>, Instant)>>>;

impl Coordinator {
    /// Surveys this member's state, without a read barrier or authorization.
    pub(crate) async fn survey(&self) -> Result<Arc<Survey>, RpcError> {
        let coordinator = self.clone();
        let survey = Box::pin(async move {
            let census = Census::take(coordinator.core()).await;
            let visited = census.visited;
            let survey = census.survey(&coordinator).await?;
            let size = visited + survey.locks.len() + survey.queues.len() + survey.schedules.len();
            Ok((survey, size))
        });
        self.cached(&self.surveys.all, REUSED_ABOVE, survey).await
    }

    /// Like [`survey`](Self::survey), but finds only the names of its locks.
    pub(super) async fn lock_names(&self) -> Result<Arc<LockNames>, RpcError> {
        let find = Box::pin(LockNames::find(self.clone()));
        self.cached(&self.surveys.lock_names, NAMES_REUSED_ABOVE, find)
            .await
    }

    /// Returns the cached result, or runs `survey`, which also returns how many entries it visited.
    async fn cached<T: Send + Sync + 'static>(
        &self,
        cache: &Cached<T>,
        reused_above: Duration,
        survey: BoxFuture<'static, Result<(T, usize), RpcError>>,
    ) -> Result<Arc<T>, RpcError> {
        let mut cached = Arc::clone(cache).lock_owned().await;
        if let Some((survey, _)) = cached.as_ref().filter(|(_, until)| Instant::now() < *until) {
            return Ok(Arc::clone(survey));
        }
        core_thread::leave().await;
        // A survey outlives a caller that times out, so that the retry finds it.
        let survey = async move {
            *cached = None;
            let started = Instant::now();
            let (survey, size) = survey.await?;
            let (survey, took) = (Arc::new(survey), started.elapsed());
            if size > SMALL_MAX && took > reused_above {
                let until = Instant::now() + REUSE_MAX.min(took * REUSE_FACTOR);
                *cached = Some((Arc::clone(&survey), until));
            }
            Ok(survey)
        };
        // An explicit runtime keeps the survey off the core thread, even for a caller that cannot leave it.
        let runtime = self.process.as_ref().map(|it| it.background.clone());
        let runtime = runtime.unwrap_or_else(Handle::current);
        let survey = runtime.spawn(core_thread::pausable(survey)).await;
        survey.unwrap_or(Err(RpcError::Stopped))
    }
}

/// Passes each key of each lease to `each`. Returns the number of visited leases and keys.
pub(super) async fn visit_leased_keys(core: &Core, mut each: impl FnMut(&Bytes, i64)) -> usize {
    let mut visited = 0;
    // Visits some keys, beginning in the lease `from` at `start`. Returns where to continue.
    let mut step = |from: i64, start: Bound<Bytes>| {
        let (state, end) = (core.stale_state(), visited + STEP);
        for (id, lease) in state.leases_from(from) {
            visited += 1;
            if visited >= end {
                return Some((id, Bound::Unbounded));
            }
            let start = match id == from {
                true => start.as_ref(),
                false => Bound::Unbounded,
            };
            for key in lease.keys.range::<Bytes, _>((start, Bound::Unbounded)) {
                visited += 1;
                each(key, id);
                if visited >= end {
                    return Some((id, Bound::Excluded(key.clone())));
                }
            }
        }
        None
    };
    let mut resume = Some((i64::MIN, Bound::Unbounded));
    while let Some((lease, after)) = resume {
        resume = step(lease, after);
        yield_now().await;
    }
    visited
}

/// The names that occur in the keys of all leases.
#[derive(Default)]
struct Census {
    wait_queues: BTreeSet<String>,
    /// The directories of services and groups, each with one of its keys and the number of its keys.
    directories: BTreeMap<String, (Bytes, u32)>,
    barriers: BTreeSet<String>,
    recovery_waits: BTreeSet<String>,
    visited: usize,
}

impl Census {
    async fn take(core: &Core) -> Self {
        let mut census = Self::default();
        census.visited = visit_leased_keys(core, |key, lease| census.add(key, lease)).await;
        for semaphore in semaphores(core) {
            census.wait_queues.insert(semaphore);
            consume_budget().await;
        }
        census
    }

    fn add(&mut self, key: &Bytes, lease: i64) {
        if let Some(name) = key.strip_prefix(recovery::WAITS.as_bytes()) {
            let name = String::from_utf8_lossy(name);
            self.recovery_waits.insert(name.into_owned());
        }
        match LeasedKey::parse(key, lease) {
            Some(LeasedKey::Waiter(name)) => drop(self.wait_queues.insert(name)),
            Some(LeasedKey::Entry { directory, .. }) => {
                let entry = self.directories.entry(directory.to_owned());
                entry.or_insert_with(|| (key.clone(), 0)).1 += 1;
            }
            Some(LeasedKey::Participant { barrier, .. }) => {
                self.barriers.insert(barrier.to_owned());
            }
            _ => {}
        }
    }

    async fn survey(self, coordinator: &Coordinator) -> Result<Survey, RpcError> {
        let core = coordinator.core();
        let (mut locks, mut waiters, mut stalls) = (Vec::new(), Vec::new(), Stalls::default());
        for name in self.wait_queues {
            let queue = read_status(core, name).await?;
            let status = LockStatus::new(coordinator, &queue).await?;
            // A lock may have been released since the census.
            if status.is_listed() {
                waiters.extend(
                    queue
                        .waiters()
                        .map(|it| (it.pair.lease, it.pair.create_revision)),
                );
                stalls.add(coordinator, &queue);
                locks.push(status);
            }
            consume_budget().await;
        }
        locks.sort_by(|a, b| a.order().cmp(&b.order()));
        let (services, groups) = classify(core, self.directories).await?;
        let schedules = schedule::all(core).await?;
        let standbys = with_standbys(&locks, &schedules);
        stalls.remove(&standbys);
        let mut waits = coordinator.wait_queues.all_waits(&waiters).await?;
        if let Some(AllWaits { waits, deadlocks }) = &mut waits {
            waits.retain(|it| !standbys.contains(&*it.name));
            stalls.remove(&deadlocks.iter().flatten().map(|it| &*it.name).collect());
            let nested = waits.iter().filter(|it| it.name == keys::NESTED_COMMAND);
            nested.for_each(|wait| stalls.add_nested_command(wait));
        }
        let queues = job_queue::manage::all_queues(coordinator).await?;
        Ok(Survey {
            locks,
            direct_jobs: job_queue::manage::direct_jobs(coordinator, &queues),
            queues,
            schedules,
            services,
            shard_groups: shards::summary::all(core).await?,
            groups,
            barriers: self.barriers,
            waits,
            possible_deadlocks: stalls.possible_deadlocks(),
            recovery_waits: Vec::from_iter(self.recovery_waits),
        })
    }
}

/// Returns the names of the elections and cron jobs, whose waiters are standbys that block no work.
fn with_standbys<'a>(
    locks: &'a [LockStatus],
    schedules: &'a [pb::ScheduleInfo],
) -> BTreeSet<&'a str> {
    let elections = locks.iter().filter(|it| it.has_standbys());
    let schedules = schedules.iter().filter_map(|it| it.schedule.as_ref());
    let cron_jobs = schedules
        .filter(|it| it.queue.is_empty())
        .map(|it| &*it.name);
    elections
        .map(|it| &*it.resource.name)
        .chain(cron_jobs)
        .collect()
}

impl LockStatus {
    /// Returns the key by which locks are sorted. A lock and a semaphore can have the same name.
    pub(super) fn order(&self) -> (&str, bool) {
        (&self.resource.name, self.is_semaphore())
    }
}

/// Iterates over the directories of the semaphores that have keys. Each costs one index lookup.
pub(super) fn semaphores(core: &Core) -> impl Iterator<Item = String> + Send + use<'_> {
    let (mut start, end) = (Bytes::from(SEMAPHORES), prefix_end(SEMAPHORES.as_bytes()));
    std::iter::from_fn(move || {
        loop {
            let (state, rest) = (
                core.stale_state(),
                KeyRange::new(start.clone(), end.clone()),
            );
            let first = state.by_directory(&rest).next()?;
            let Some(len) = first[SEMAPHORES.len()..].iter().position(|it| *it == b'/') else {
                // Skips the keys that are directly under the prefix, which form one directory.
                start = [SEMAPHORES.as_bytes(), b"\0"].concat().into();
                continue;
            };
            let directory = &first[..SEMAPHORES.len() + len];
            start = keys::range(directory).1;
            if let Ok(directory) = str::from_utf8(directory) {
                return Some(directory.to_owned());
            }
        }
    })
}
