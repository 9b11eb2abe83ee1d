//! Reads who holds a lock, a leadership or permits, and who waits.

mod labels;
pub(crate) mod waits;
mod why;

use std::time::Duration;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_recipes_core::name::check_segment;
use baton_recipes_core::wait_queue::status::{Status, StatusEntry};
use baton_recipes_core::wait_queue::{keys, semaphore};
use baton_state_machine::KeyRange;
use batond_replication::core::{ReadBarrier, scan};
use bytes::Bytes;

use super::wait_queue::{first_created, limit_of};
use crate::rpc::error::RpcError;
use crate::{Coordinator, check_election, check_lock};

/// Numbers of waiters that [`Coordinator::read_until`] tries before it reads all.
const FRONTS: [u16; 3] = [2, 32, 512];

/// Maximum number of foreign keys that `Line` lists. A name can have any number of nested keys.
const FOREIGN_MAX: usize = 100;

/// The lock, election or semaphore that a request names.
#[derive(Clone)]
pub enum QueueName {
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

/// Describes an entry of a wait queue. A foreign key at the front is reported as a holder.
pub(crate) fn place(entry: StatusEntry<'_>) -> pb::Place {
    pb::Place {
        read: entry.is_reader(),
        permits: entry.permits(),
        foreign_key: match entry.is_foreign() {
            true => entry.pair.key.clone(),
            false => Bytes::new(),
        },
        priority: entry.priority.map(u32::from),
        ..place_of(entry.pair, entry.position() == 0)
    }
}

impl QueueName {
    /// Like [`place`], but a foreign key blocks an election without leading it.
    fn place(&self, entry: StatusEntry<'_>) -> pb::Place {
        let mut place = place(entry);
        place.holds &= place.foreign_key.is_empty() || !matches!(self, Self::Election(_));
        place
    }

    /// Validates the name. Returns the [status's name](Status::name), the queue, and whether it is a semaphore's.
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

impl Coordinator {
    /// Reads ever more of a wait queue, oldest first and without its candidates with a priority,
    /// until that `is_enough` or is the whole queue.
    async fn read_until(
        &self,
        caller: &Caller,
        of: QueueName,
        is_enough: impl Fn(&Status) -> bool,
    ) -> Result<(Status, ReadBarrier<'_>), RpcError> {
        for max in FRONTS {
            let front = self.read_front(caller, of.clone(), Some(max));
            let (status, is_truncated, barrier) = front.await?;
            if !is_truncated || is_enough(&status) {
                return Ok((status, barrier));
            }
        }
        let (status, _, barrier) = self.read_front(caller, of, None).await?;
        Ok((status, barrier))
    }

    /// Reads at least the oldest `max` waiters. The cost then does not depend on the length or the history of the queue. Also
    /// returns whether younger waiters were left out, and the barrier that the read has passed.
    async fn read_front(
        &self,
        caller: &Caller,
        of: QueueName,
        max: Option<u16>,
    ) -> Result<(Status, bool, ReadBarrier<'_>), RpcError> {
        let core = self.core();
        let (name, directory, is_semaphore) = of.resolve()?;
        let barrier = core.read_barrier().await?;
        let limit = match is_semaphore {
            true => scan::pair(core, &semaphore::limit_key(&name)).await?,
            false => None,
        };
        let limit = limit.map(|limit| limit_of(&limit.value)).transpose()?;
        let front = RangeRequest {
            // A writer can have two keys, and the last waiter may be cut in half.
            limit: max.map_or(0, |max| 2 * (i64::from(max) + 1)),
            ..first_created(&directory)
        };
        let (range, _) = scan::range(core, caller, &front).await?;
        let (mut pairs, is_truncated) = (range.kvs, range.more);
        if is_truncated && let Some(last) = pairs.pop() {
            pairs.retain(|pair| pair.create_revision < last.create_revision);
        }
        let status = match is_semaphore {
            true => Status::of_semaphore(name, limit.unwrap_or_default(), pairs),
            false => Status::of_lock(name, pairs),
        };
        Ok((status, is_truncated, barrier))
    }

    /// Like [`read_until`](Self::read_until), but also requires write permission on the queue.
    pub(super) async fn read_queue_for_write(
        &self,
        caller: &Caller,
        of: QueueName,
        is_enough: impl Fn(&Status) -> bool,
    ) -> Result<Status, RpcError> {
        let (status, barrier) = self.read_until(caller, of, is_enough).await?;
        let prefix = Bytes::from(keys::prefix(status.name()));
        barrier.state().may_write(Some(caller), &prefix)?;
        Ok(status)
    }

    /// Reads the keys of an election's candidates with a priority.
    pub(super) async fn read_candidates(
        &self,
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
        Ok(scan::range(self.core(), caller, &all).await?.0.kvs)
    }

    /// Like [`read_candidates`](Self::read_candidates), but returns none if the caller may not read them.
    pub(super) async fn readable_candidates(
        &self,
        caller: &Caller,
        election: &str,
    ) -> Result<Vec<KeyValue>, RpcError> {
        match self.read_candidates(caller, election).await {
            Err(RpcError::PermissionDenied) => Ok(Vec::new()),
            found => found,
        }
    }

    /// Returns a lower bound on how long an entry of `status` has held or waited.
    pub(crate) fn age(&self, status: &Status, entry: StatusEntry<'_>) -> Duration {
        let joined = entry.pair.create_revision;
        let since = match status.front().next() {
            // The readers that waited together acquired together.
            Some(first) if entry.position() == 0 && status.limit().is_none() => self
                .first_since(status, first.pair)
                .map(|at| at.max(joined)),
            _ => Some(joined),
        };
        since.map_or(Duration::ZERO, |since| self.wait_queues.since(since))
    }

    /// Returns the revision at which `first`, the oldest key of `status`, stopped waiting for older
    /// keys, or `None` if it has been deleted since it was read.
    pub(crate) fn first_since(&self, status: &Status, first: &KeyValue) -> Option<i64> {
        let directory = match status.limit() {
            Some(_) => KeyRange::directory(semaphore::queue(status.name()).as_bytes()),
            None => KeyRange::directory(status.name().as_bytes()),
        };
        let (state, created) = (self.core().stale_state(), first.create_revision);
        let exists = state.create_revision(&first.key) == Some(created);
        exists.then(|| state.first_since(&directory, created))
    }

    /// Returns the holders, waiters and oldest foreign keys of a queue, and an election's
    /// candidates with a priority.
    pub async fn list_queue(
        &self,
        caller: &Caller,
        of: QueueName,
    ) -> Result<pb::LineResponse, RpcError> {
        let is_election = matches!(of, QueueName::Election(_));
        let (mut status, ..) = self.read_front(caller, of.clone(), None).await?;
        if is_election {
            let candidates = self.readable_candidates(caller, status.name()).await?;
            status.set_candidates(candidates, |it| {
                self.core().stale_state().is_sdk_session(it)
            });
        }
        let cut = status.blockers().nth(FOREIGN_MAX).map(|it| it.index);
        let is_listed =
            |it: &StatusEntry<'_>| it.index < cut.unwrap_or(usize::MAX) || !it.is_foreign();
        let listed = status.queue().filter(is_listed);
        let mut response = pb::LineResponse {
            places: listed.map(|entry| of.place(entry)).collect(),
            candidates: status.candidates().map(place).collect(),
            limit: status.limit().unwrap_or_default(),
        };
        self.label(caller, &mut response.places).await?;
        self.label(caller, &mut response.candidates).await?;
        Ok(response)
    }

    /// Whether a current holder has this fencing token.
    pub async fn is_valid(
        &self,
        caller: &Caller,
        of: QueueName,
        fencing_token: i64,
    ) -> Result<bool, RpcError> {
        // A foreign key counts, because it may be the hold of a client with its own key format.
        let holds = |status: &Status| {
            status
                .front()
                .any(|it| it.pair.create_revision == fencing_token)
        };
        let has_ended = |status: &Status| {
            let mut tokens = status.queue().map(|it| it.pair.create_revision);
            tokens.find(|token| *token >= fencing_token) > Some(fencing_token)
        };
        let is_decided = |status: &Status| holds(status) || has_ended(status);
        Ok(holds(&self.read_until(caller, of, is_decided).await?.0))
    }
}
