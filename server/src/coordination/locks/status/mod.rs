//! Reads who holds a lock, a leadership or permits, and who waits.

mod labels;
mod why;

use std::time::Duration;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_recipes_core::name::check_segment;
use baton_recipes_core::wait_queue::election::priority_of;
use baton_recipes_core::wait_queue::semaphore::{self, permits_of};
use baton_recipes_core::wait_queue::{keys, lock};
use baton_state_machine::KeyRange;
use bytes::Bytes;

use super::wait_queue::{first_created, limit_of};
use crate::coordination::{Coordinator, check_election, check_lock};
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Number of waiters among which a fencing token is looked for first.
const FENCE_FRONT: u16 = 32;

/// The lock, election or semaphore that a request names.
#[derive(Clone)]
pub(crate) enum QueueName {
    Lock(String),
    Election(String),
    Semaphore(String),
}

macro_rules! of {
    ($($request:ident)*) => {$(
        impl From<Option<pb::$request::Of>> for QueueName {
            fn from(of: Option<pb::$request::Of>) -> Self {
                match of {
                    Some(pb::$request::Of::Lock(name)) => Self::Lock(name),
                    Some(pb::$request::Of::Election(name)) => Self::Election(name),
                    Some(pb::$request::Of::Semaphore(name)) => Self::Semaphore(name),
                    // `Why` handles job queues separately. The empty name fails validation.
                    _ => Self::Lock(String::new()),
                }
            }
        }
    )*};
}

of! { line_request release_request ask_to_release_request proclaim_request check_fence_request why_request describe_lock_request }

/// Validates the name of a semaphore and returns its directory.
pub(crate) fn semaphore_directory(name: &str) -> Result<String, RpcError> {
    check_segment(name)
        .map_err(|error| RpcError::invalid_segment("semaphore name", name, error))?;
    Ok(keys::semaphore(name))
}

/// Describes the holder or waiter that a key stands for.
pub(crate) fn place_of(pair: &KeyValue, holds: bool) -> pb::Place {
    pb::Place {
        fencing_token: pair.create_revision,
        session: pair.lease,
        value: String::from_utf8_lossy(&pair.value).replace('\u{fffd}', "?"),
        holds,
        ..pb::Place::default()
    }
}

/// A wait queue as of one revision.
pub(crate) struct QueueSnapshot {
    /// Name of the lock or election, or directory of the semaphore.
    pub name: String,
    /// One key per waiter, oldest first.
    pub pairs: Vec<KeyValue>,
    /// Number of holders at the front of `pairs`.
    pub holders: usize,
    /// Set only for a semaphore.
    pub limit: Option<u32>,
    /// Whether younger waiters were left out.
    is_truncated: bool,
}

impl QueueName {
    /// Validates the name. Returns the [snapshot's name](QueueSnapshot::name), the queue, and whether it is a semaphore's.
    pub(crate) fn resolve(self) -> Result<(String, KeyRange, bool), RpcError> {
        let exclusive = |name: String| {
            let directory = KeyRange::directory(name.as_bytes());
            (name, directory, false)
        };
        Ok(match self {
            Self::Lock(name) => exclusive(check_lock(name)?),
            Self::Election(name) => exclusive(check_election(name)?),
            Self::Semaphore(name) => {
                let semaphore = semaphore_directory(&name)?;
                let directory = KeyRange::directory(semaphore::queue(&semaphore).as_bytes());
                (semaphore, directory, true)
            }
        })
    }
}

impl QueueSnapshot {
    async fn read(
        coordinator: &Coordinator,
        caller: &Caller,
        of: QueueName,
    ) -> Result<Self, RpcError> {
        Self::read_front(coordinator, caller, of, None).await
    }

    /// Reads at least the oldest `most` waiters. The cost then does not depend on the length or the history of the queue.
    async fn read_front(
        coordinator: &Coordinator,
        caller: &Caller,
        of: QueueName,
        most: Option<u16>,
    ) -> Result<Self, RpcError> {
        let core = coordinator.core();
        let (name, directory, is_semaphore) = of.resolve()?;
        core.read_barrier().await?;
        let limit = match is_semaphore {
            true => scan::pair(core, &semaphore::limit_key(&name)).await?,
            false => None,
        };
        let limit = limit.map(|limit| limit_of(&limit.value)).transpose()?;
        let front = RangeRequest {
            // A writer can have two keys, and the last waiter may be cut in half.
            limit: most.map_or(0, |most| 2 * (i64::from(most) + 1)),
            ..first_created(&directory)
        };
        let (range, _) = scan::range(core, caller, &front).await?;
        let (mut pairs, is_truncated) = (range.kvs, range.more);
        if is_truncated && let Some(last) = pairs.pop() {
            pairs.retain(|pair| pair.create_revision < last.create_revision);
        }
        let limit = is_semaphore.then_some(limit.unwrap_or_default());
        Ok(Self::new(name, pairs, limit, is_truncated))
    }

    /// Finds the holders among the keys of a queue, which are oldest first.
    pub(crate) fn new(
        name: String,
        mut pairs: Vec<KeyValue>,
        limit: Option<u32>,
        is_truncated: bool,
    ) -> Self {
        let holders = match limit {
            Some(limit) => semaphore::holder_count(&pairs, limit, permits_of),
            None => {
                let is_reader = |key: &[u8]| lock::has_reader_prefix(&name, key);
                lock::remove_standby_readers(&mut pairs, is_reader);
                lock::holder_count(pairs.iter().map(|pair| is_reader(&pair.key)))
            }
        };
        Self {
            name,
            pairs,
            holders,
            limit,
            is_truncated,
        }
    }

    /// Returns a lower bound on how long the key at `at` has held or waited.
    pub(crate) fn age(&self, coordinator: &Coordinator, at: usize) -> Duration {
        let mut since = self.pairs[at].create_revision;
        if at == 0 && self.limit.is_none() {
            let directory = KeyRange::directory(self.name.as_bytes());
            since = coordinator
                .core()
                .state()
                .read()
                .first_since(&directory, since);
        }
        coordinator.wait_queues.since(since)
    }

    /// Like [`read`](Self::read), but also requires write permission on the queue.
    pub(crate) async fn read_for_write(
        coordinator: &Coordinator,
        caller: &Caller,
        of: QueueName,
    ) -> Result<Self, RpcError> {
        let snapshot = Self::read(coordinator, caller, of).await?;
        let prefix = Bytes::from(keys::prefix(&snapshot.name));
        let state = coordinator.core().state().read();
        state.may_write(Some(caller), &prefix)?;
        drop(state);
        Ok(snapshot)
    }

    pub(crate) fn place(&self, pair: &KeyValue, holds: bool) -> pb::Place {
        pb::Place {
            read: self.limit.is_none() && lock::has_reader_prefix(&self.name, &pair.key),
            permits: self.limit.map_or(0, |_| permits_of(&pair.key)),
            ..place_of(pair, holds)
        }
    }

    fn into_response(self, candidates: Vec<pb::Place>) -> pb::LineResponse {
        let places = self.pairs.iter().enumerate();
        pb::LineResponse {
            places: places
                .map(|(at, pair)| self.place(pair, at < self.holders))
                .collect(),
            candidates,
            limit: self.limit.unwrap_or_default(),
        }
    }
}

/// Returns the candidates with a priority, the best first.
pub(crate) async fn candidates(
    coordinator: &Coordinator,
    caller: &Caller,
    election: &str,
) -> Result<Vec<KeyValue>, RpcError> {
    let directory = KeyRange::directory(keys::candidates(election).as_bytes());
    let (key, range_end) = directory.bounds_on_wire();
    let all = RangeRequest {
        key,
        range_end,
        ..RangeRequest::default()
    };
    let (range, _) = scan::range(coordinator.core(), caller, &all).await?;
    let mut found = range.kvs;
    found.sort_by_key(|pair| (priority_of(&pair.key), pair.create_revision));
    Ok(found)
}

impl Coordinator {
    /// Returns the holders and waiters of a queue, and an election's candidates with a priority.
    pub(crate) async fn list_queue(
        &self,
        caller: &Caller,
        of: QueueName,
    ) -> Result<pb::LineResponse, RpcError> {
        let is_election = matches!(of, QueueName::Election(_));
        let snapshot = QueueSnapshot::read(self, caller, of).await?;
        let candidates = match is_election {
            true => self.candidates_of(caller, &snapshot).await?,
            false => Vec::new(),
        };
        let mut response = snapshot.into_response(candidates);
        self.label(caller, &mut response.places).await?;
        self.label(caller, &mut response.candidates).await?;
        Ok(response)
    }

    /// Returns the candidates with a priority, or none if the caller may not read them.
    pub(super) async fn candidates_of(
        &self,
        caller: &Caller,
        election: &QueueSnapshot,
    ) -> Result<Vec<pb::Place>, RpcError> {
        let waiting = match candidates(self, caller, &election.name).await {
            Err(RpcError::PermissionDenied) => Vec::new(),
            found => found?,
        };
        let candidate = |pair: &KeyValue| pb::Place {
            priority: priority_of(&pair.key).map(u32::from),
            ..election.place(pair, false)
        };
        Ok(waiting.iter().map(candidate).collect())
    }

    /// Whether a current holder has this fencing token.
    pub(crate) async fn is_valid(
        &self,
        caller: &Caller,
        of: QueueName,
        fencing_token: i64,
    ) -> Result<bool, RpcError> {
        let holds = |snapshot: &QueueSnapshot| {
            let mut holders = snapshot.pairs.iter().take(snapshot.holders);
            holders.any(|holder| holder.create_revision == fencing_token)
        };
        let front = QueueSnapshot::read_front(self, caller, of.clone(), Some(FENCE_FRONT)).await?;
        if holds(&front) || !front.is_truncated {
            return Ok(holds(&front));
        }
        Ok(holds(&QueueSnapshot::read(self, caller, of).await?))
    }
}
