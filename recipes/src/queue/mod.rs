//! Queues: jobs that are handed to one worker at a time, and kept until they are acknowledged.
//!
//! A job is a key that stays where it is until it is acknowledged. A worker takes it with a *claim*, a key beside it
//! that ends with the worker's session: where the claim is gone the job is free again, at the place it always had.
//! Free jobs go out by priority, and within one priority by create revision.
//!
//! | File | What it does |
//! | --- | --- |
//! | `layout.rs`, `ticket.rs` | Keys and their values |
//! | `push.rs` | Putting jobs in |
//! | `look.rs`, `claim.rs` | Finding a free job, taking it, and waiting for one |
//! | `job.rs`, `ending.rs` | A job in a worker's hands, and what becomes of it |
//! | `dead.rs` | Jobs that are not tried any more |

mod claim;
mod dead_letter;
mod finish;
mod job;
mod layout;
mod push;
mod scan;
mod ticket;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use baton_client::pb::range_request::{SortOrder, SortTarget};
use baton_client::{Get, Txn};
use bytes::Bytes;

use crate::answers::{count, pairs, revision};
use crate::once::Lanes;
use crate::session::Shared;
use crate::{Error, Session, SessionId, Token};

pub use dead_letter::DeadJob;
pub use job::{Failed, Job};
pub use layout::JobId;
pub use push::{NewJob, Pushed};

use layout::Layout;

/// Jobs that one request pushes, takes or acknowledges at most: a server takes 128 operations in a transaction, and a job
/// needs up to two of these.
const MOST: usize = 60;

/// A queue of jobs with priorities. Jobs with the same priority go first in, first out.
///
/// A job goes to one worker at a time. If the worker drops the job, or its session ends before the job is
/// [acknowledged](Job::ack), the job returns to its old place. So a job may be done more than once, when a worker dies
/// after the work but before the acknowledgement. What the worker writes together with the acknowledgement
/// ([`Job::ack_with`]) is written exactly once.
///
/// Cheap to clone; clones share everything. A queue needs a [`Session`] to recognise a push that is sent again, and to
/// end the claims of a worker that dies.
///
/// [`attempts`](Self::attempts), [`backoff`](Self::backoff), [`time_limit`](Self::time_limit) and
/// [`capacity`](Self::capacity) are settings of this value and its clones. They aren't stored in the queue: set the same in
/// all programs.
#[derive(Clone)]
pub struct Queue {
    inner: Arc<Inner>,
    settings: Settings,
}

#[derive(Clone, Copy, Debug)]
struct Settings {
    attempts: Option<u32>,
    first_pause: Duration,
    longest_pause: Duration,
    time_limit: Option<Duration>,
    capacity: Option<u64>,
}

struct Inner {
    session: Session,
    layout: Layout,
    lanes: Lanes,
    memory: scan::Memory,
    spread: claim::Spread,
    /// Held by the task that makes delayed jobs free.
    freeing: tokio::sync::Mutex<()>,
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue")
            .field("name", &self.name())
            .field("session", &self.inner.session.id())
            .finish_non_exhaustive()
    }
}

/// The contents of a queue as of one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueInfo {
    /// The number of jobs that aren't acknowledged, including those that workers have.
    pub jobs: u64,
    /// The jobs that workers have, by priority and name.
    pub claims: Vec<ClaimInfo>,
    /// The sessions of workers that are waiting for a job, in order. Workers that share a session count once.
    pub idle: Vec<SessionId>,
    /// The revision.
    pub revision: i64,
}

/// A job that a worker has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimInfo {
    /// The job.
    pub job: JobId,
    /// The session of the worker.
    pub session: SessionId,
    /// The fencing token of the claim.
    pub token: Token,
    /// The label of the session; empty if it has none.
    pub label: String,
}

/// A job that is in a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The job's id.
    pub id: JobId,
    /// The job's content, as it was pushed.
    pub payload: Bytes,
}

/// How many jobs of a queue are in which state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueCounts {
    /// A worker can take them now.
    pub free: u64,
    /// Workers have them.
    pub taken: u64,
    /// Their time has not come: they were pushed with a delay, or are to be tried again.
    pub delayed: u64,
    /// They wait for another job of their group.
    pub behind: u64,
    /// They aren't tried any more. They don't count as jobs of the queue.
    pub dead: u64,
}

impl Session {
    /// Returns the queue with this name.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn queue(&self, name: impl Into<String>) -> Result<Queue, Error> {
        Ok(Queue {
            inner: Arc::new(Inner {
                session: self.clone(),
                layout: Layout::new(name.into())?,
                lanes: Lanes::default(),
                memory: scan::Memory::default(),
                spread: claim::Spread::default(),
                freeing: tokio::sync::Mutex::default(),
            }),
            settings: Settings {
                attempts: None,
                first_pause: Duration::from_secs(1),
                longest_pause: Duration::from_secs(600),
                time_limit: None,
                capacity: None,
            },
        })
    }
}

impl Queue {
    /// The priority that [`push`](Self::push) uses. It leaves room for more urgent and less urgent jobs.
    pub const DEFAULT_PRIORITY: u16 = 1000;

    /// Its name.
    pub fn name(&self) -> &str {
        self.inner.layout.name()
    }

    /// A job is tried this often. Then it is [dead](Self::dead_jobs), with the reason.
    ///
    /// An attempt is one that [failed](Job::fail), or whose worker died, lost its session or didn't keep to the
    /// [time limit](Self::time_limit). Jobs that are given back don't count. Without this setting a job is tried for ever.
    #[must_use]
    pub fn attempts(mut self, most: u32) -> Self {
        self.settings.attempts = Some(most.max(1));
        self
    }

    /// How long a job rests after it [failed](Job::fail): this long after the first time, then twice as long each time, up to
    /// the longest pause. By default a second, and ten minutes. Each pause is a little shorter or longer, so that jobs that
    /// failed together don't come back together.
    #[must_use]
    pub fn backoff(mut self, first: Duration, longest: Duration) -> Self {
        self.settings.first_pause = first;
        self.settings.longest_pause = longest;
        self
    }

    /// A worker has a job for this long at most, counted from its last [heartbeat](Job::heartbeat). Then it has lost the job,
    /// as if that had [failed](Job::fail). Without this setting it has the job for as long as its session lives.
    #[must_use]
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.settings.time_limit = Some(limit);
        self
    }

    /// A push is refused with [`Error::Full`] if the queue would have more jobs than this, including those that workers have.
    /// Programs that push at the same moment can go beyond it by what they push then.
    #[must_use]
    pub fn capacity(mut self, most: u64) -> Self {
        self.settings.capacity = Some(most);
        self
    }

    /// The number of jobs that aren't acknowledged, including those that workers have.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn len(&self) -> Result<u64, Error> {
        let answer = self.inner.session.client().txn(self.inner.lens()).await?;
        Ok(len(&answer))
    }

    /// Whether all jobs are acknowledged.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn is_empty(&self) -> Result<bool, Error> {
        Ok(self.len().await? == 0)
    }

    /// How many jobs are in which state.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn counts(&self) -> Result<QueueCounts, Error> {
        let layout = &self.inner.layout;
        let all = |prefix: String| Get::prefix(prefix).count_only();
        let txn = self
            .inner
            .lens()
            .then(all(layout.items()))
            .then(all(layout.delayed()))
            .then(all(layout.claims()));
        let answer = self.inner.session.client().txn(txn).await?;
        let [ready, delayed, taken] = [3, 4, 5].map(|index| count(&answer, index));
        let ready = count(&answer, 0) + ready;
        Ok(QueueCounts {
            free: ready.saturating_sub(taken),
            taken,
            delayed,
            behind: len(&answer).saturating_sub(ready + delayed),
            dead: count(&answer, 2),
        })
    }

    /// Returns the job that would be taken next, and leaves it in the queue.
    ///
    /// # Errors
    /// The same as [`pop`](Self::pop).
    pub async fn peek(&self) -> Result<Option<Waiting>, Error> {
        let inner = &self.inner;
        loop {
            let Some(first) = inner.look(1).await?.free.into_iter().next() else {
                return Ok(None);
            };
            let id = inner.layout.id(&first.key)?;
            let payload = match first.is_plain {
                true => Get::key(&first.key),
                false => Get::key(inner.layout.body(&id)),
            };
            // Where it is gone by now, another is next.
            if let Some(found) = inner.session.client().get(payload).await?.kvs.pop() {
                let payload = found.value;
                return Ok(Some(Waiting { id, payload }));
            }
        }
    }

    /// Returns who has which job, and who is waiting.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn inspect(&self) -> Result<QueueInfo, Error> {
        let layout = &self.inner.layout;
        let line = Get::prefix(layout.line().prefix()).sort(SortTarget::Create, SortOrder::Ascend);
        let txn = self
            .inner
            .lens()
            .then(Get::prefix(layout.claims()))
            .then(line);
        let answer = self.inner.session.client().txn(txn).await?;
        let mut claims = Vec::new();
        for claim in pairs(&answer, 3) {
            claims.extend(
                Token::from_revision(claim.create_revision)
                    .map(|token| {
                        Ok::<_, Error>(ClaimInfo {
                            job: layout.id(&claim.key)?,
                            session: SessionId::from_lease(claim.lease),
                            token,
                            label: String::from_utf8_lossy(&claim.value).into_owned(),
                        })
                    })
                    .transpose()?,
            );
        }
        let idle = pairs(&answer, 4).iter();
        Ok(QueueInfo {
            jobs: len(&answer),
            claims,
            idle: idle
                .map(|waiter| SessionId::from_lease(waiter.lease))
                .collect(),
            revision: revision(answer.header.as_ref()),
        })
    }
}

/// From an answer to [`Inner::lens`].
fn len(answer: &baton_client::pb::TxnResponse) -> u64 {
    let [plain, bodies, dead] = [0, 1, 2].map(|index| count(answer, index));
    plain + bodies.saturating_sub(dead)
}

impl Inner {
    fn session(&self) -> &Shared {
        self.session.shared()
    }

    /// Counts plain jobs, all others, and those of them that are dead.
    fn lens(&self) -> Txn {
        let layout = &self.layout;
        let all = [layout.jobs(), layout.bodies(), layout.dead_jobs()];
        all.into_iter().fold(Txn::new(), |txn, prefix| {
            txn.then(Get::prefix(prefix).count_only())
        })
    }
}
