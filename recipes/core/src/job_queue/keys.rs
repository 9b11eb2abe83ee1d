//! The key layout of a job queue. All its keys are under `baton.recipes/queue/<name>/`.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use bytes::Bytes;

use super::id;
use super::policy::NEVER_DUE;
use crate::name::{NameError, check_segment};
use crate::txn;

/// Prefix of the keys of all queues.
pub const PREFIX: &str = "baton.recipes/queue/";

/// A directory of a queue.
///
/// A *plain* job has no delay, group, deduplication key or options and has never failed. It is a single key in `job/`, the only form that
/// early releases understand. Any other job has its payload in `body/` and an entry, holding its metadata, that moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dir {
    /// `job/<id>`: the entry of a plain job. The value is the payload.
    Job,
    /// `body/<id>`: the payload of any other job.
    Body,
    /// `item/<id>`: the entry of an available or claimed job that is not plain.
    Item,
    /// `later/<due>-<priority>-<name>`: the entry of a delayed job. `<due>` is Unix time in milliseconds.
    Later,
    /// `dead/<id>`: the entry of a dead-lettered job.
    Dead,
    /// `group/<group>/<priority>-<name>`: the metadata of each job of a group. Only the oldest of them also has an entry.
    /// `group//<priority>-<name>`: the entry of a job that waits for a set.
    Group,
    /// `dedup/<key>`: the id of the newest live job with this deduplication key. The planner rewrites the key whenever it delays
    /// that job, because steps below feature level 17 find the job's entry in [`Dir::Later`] by the key's mod revision.
    Dedup,
    /// `claim/<id>`: a worker's claim, attached to its lease. The value is the worker's label.
    Claim,
    /// `attempt/<id>`: written with each claim, and deleted when the worker reports an outcome. Its version therefore counts
    /// consecutive attempts without an outcome. Workers of earlier releases write it only if they limit attempts.
    Attempt,
    /// `attempt/run/<id>`: the [`Run`](super::Run) of a claim, if it has one. Attached to the claim's lease. [`split_key`] reports
    /// these keys as [`Dir::Attempt`], as earlier releases do.
    Run,
    /// `done/<id>`: a completed job that the policy retains, as an encoded `baton.v1.JobInfo`.
    Done,
    /// `line/<lease>`: the wait queue of idle workers.
    Line,
    /// `config/policy` and `config/paused`: the queue's settings. `config/rate`: the state of its rate limit.
    Config,
    /// `config/delivery/...`: the tenants' turns and the state of isolation, while the queue has
    /// jobs. This and the next seven are in `config/`, which no release's quotas count as jobs.
    Delivery,
    /// `config/set/<tag>`: when a set was opened. Exists until a job waits for the set.
    OpenSet,
    /// `config/total/<tag>`: the number of parts that were pushed to a set. Parts that died before
    /// this key was created belong to an earlier set with the same name.
    SetTotal,
    /// `config/broken/<tag>`: a purge has deleted parts of a set, so its waiting jobs are dead-lettered.
    BrokenSet,
    /// `config/dead/<key>`: the ID of the dead job with the newest payload of a deduplication key.
    DeadKey,
    /// `config/held/<queue>/<tenant>-<tenant>`: the first tenant is held back while `<queue>` is
    /// full and follow-ups of the second wait there. The value is the time of its next turn.
    Held,
    /// `config/overfilled/<queue>`: the predecessor of [`Dir::Held`], at feature level 21.
    Overfilled,
    /// `config/after/<id>`: the ID of the successor that waits for the job `<id>`.
    Successor,
    /// `schedule/...`: the schedules that push to the queue.
    Schedule,
}

impl Dir {
    const ALL: [Self; 13] = [
        Self::Job,
        Self::Body,
        Self::Item,
        Self::Later,
        Self::Dead,
        Self::Group,
        Self::Dedup,
        Self::Claim,
        Self::Attempt,
        Self::Done,
        Self::Line,
        Self::Config,
        Self::Schedule,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Job => "job",
            Self::Body => "body",
            Self::Item => "item",
            Self::Later => "later",
            Self::Dead => "dead",
            Self::Group => "group",
            Self::Dedup => "dedup",
            Self::Claim => "claim",
            Self::Attempt => "attempt",
            Self::Run => "attempt/run",
            Self::Done => "done",
            Self::Line => "line",
            Self::Config => "config",
            Self::Delivery => "config/delivery",
            Self::OpenSet => "config/set",
            Self::SetTotal => "config/total",
            Self::BrokenSet => "config/broken",
            Self::DeadKey => "config/dead",
            Self::Held => "config/held",
            Self::Overfilled => "config/overfilled",
            Self::Successor => "config/after",
            Self::Schedule => "schedule",
        }
    }
}

/// Returns the name of the queue and the directory that `key` is in.
pub fn split_key(key: &[u8]) -> Option<(&[u8], Dir)> {
    let mut segments = key
        .strip_prefix(PREFIX.as_bytes())?
        .split(|byte| *byte == b'/');
    let (queue, name) = (segments.next()?, segments.next()?);
    let dir = Dir::ALL
        .into_iter()
        .find(|dir| dir.name().as_bytes() == name)?;
    Some((queue, dir))
}

/// Whether `key` is in the [`Dir::BrokenSet`] of a queue.
pub(crate) fn is_broken_set(key: &[u8]) -> bool {
    split_key(key).is_some_and(|(queue, _)| {
        key[PREFIX.len() + queue.len() + 1..].starts_with(Dir::BrokenSet.name().as_bytes())
    })
}

/// Builds and parses the keys of one queue.
#[derive(Clone, Debug)]
pub struct Keys {
    root: String,
}

impl Keys {
    /// Returns the keys of the queue `name`.
    ///
    /// # Errors
    /// The name is empty or contains `/`, which would put its keys among those of another queue.
    pub fn new(name: &str) -> Result<Self, NameError> {
        check_segment(name)?;
        let root = [PREFIX, name, "/"].concat();
        Ok(Self { root })
    }

    /// The queue's name.
    pub fn name(&self) -> &str {
        &self.root[PREFIX.len()..self.root.len() - 1]
    }

    /// Prefix of all the queue's keys.
    pub fn root(&self) -> &str {
        &self.root
    }

    /// Name of the wait queue of idle workers.
    pub fn line(&self) -> String {
        [self.root(), Dir::Line.name()].concat()
    }

    /// The key of the queue's [`Policy`](super::Policy).
    pub fn policy(&self) -> Bytes {
        self.key(Dir::Config, "policy")
    }

    /// The key that exists while the queue is paused.
    pub fn paused(&self) -> Bytes {
        self.key(Dir::Config, "paused")
    }

    /// The key of the [bucket](crate::rate_limiter::Bucket) of the policy's rate limit.
    pub fn rate(&self) -> Bytes {
        self.key(Dir::Config, "rate")
    }

    /// The key of the isolation budget.
    pub fn isolation(&self) -> Bytes {
        self.key(Dir::Delivery, "isolation")
    }

    /// Returns the key that has the tag of the last tenant that was served at a priority.
    pub fn turn(&self, priority: u32) -> Bytes {
        self.key(Dir::Delivery, &format!("turn-{priority:05}"))
    }

    /// Returns the key that exists while the set with this tag is open.
    pub fn open_set(&self, set: u64) -> Bytes {
        self.key(Dir::OpenSet, &format!("{set:016x}"))
    }

    /// Returns the key that has the number of parts that were pushed to the set with this tag.
    pub fn set_total(&self, set: u64) -> Bytes {
        self.key(Dir::SetTotal, &format!("{set:016x}"))
    }

    /// Returns the key that a bulk deletion of a set's parts must write in the same transaction.
    /// The value is the number of parts that had finished before the first deletion.
    pub fn broken_set(&self, set: u64) -> Bytes {
        self.key(Dir::BrokenSet, &format!("{set:016x}"))
    }

    /// Returns the entry key of a job that waits for a set. No group has an empty name.
    pub fn waiting(&self, id: &str) -> Bytes {
        self.member("", id)
    }

    /// Returns the key that marks a job as the latest of a schedule. Removing the job without an acknowledgement must delete it.
    pub fn schedule_marker(&self, id: &str) -> Bytes {
        self.key(Dir::Schedule, &["job/", id].concat())
    }

    /// Returns the key `<dir>/<tail>` as text.
    pub fn path(&self, dir: Dir, tail: &str) -> String {
        [self.root(), dir.name(), "/", tail].concat()
    }

    /// Returns the key `<dir>/<tail>`.
    pub fn key(&self, dir: Dir, tail: &str) -> Bytes {
        self.path(dir, tail).into()
    }

    /// Returns the part of `key` after `<dir>/`, or `None` if the key is elsewhere.
    pub fn tail<'a>(&self, dir: Dir, key: &'a [u8]) -> Option<&'a [u8]> {
        let key = key.strip_prefix(self.root.as_bytes())?;
        key.strip_prefix(dir.name().as_bytes())?.strip_prefix(b"/")
    }

    /// Parses the key `<dir>/<id>`.
    pub fn id<'a>(&self, dir: Dir, key: &'a [u8]) -> Option<&'a str> {
        let tail = str::from_utf8(self.tail(dir, key)?).ok()?;
        id::is_valid(tail).then_some(tail)
    }

    /// Returns the entry key of a job that is delayed until `due`.
    pub fn later(&self, due: u64, id: &str) -> Bytes {
        let due = due.min(NEVER_DUE);
        self.key(Dir::Later, &format!("{due:014}-{}", id::to_segment(id)))
    }

    /// Reverses [`later`](Self::later).
    pub fn parse_later(&self, key: &[u8]) -> Option<(u64, String)> {
        let tail = str::from_utf8(self.tail(Dir::Later, key)?).ok()?;
        let (due, segment) = tail.split_once('-')?;
        let id = Some(id::from_segment(segment)).filter(|id| id::is_valid(id))?;
        Some((due.parse().ok()?, id))
    }

    /// Returns the key that lists a job in its group.
    pub fn member(&self, group: &str, id: &str) -> Bytes {
        self.key(Dir::Group, &format!("{group}/{}", id::to_segment(id)))
    }

    /// Reads the jobs of a group in push order.
    pub(super) fn members(&self, group: &str, limit: usize) -> RangeRequest {
        self.oldest(Dir::Group, &format!("{group}/"), limit)
    }

    /// Reads a whole directory in key order.
    pub fn all(&self, dir: Dir) -> RangeRequest {
        self.first(dir, 0)
    }

    /// Reads the first `limit` keys of a directory in key order.
    pub fn first(&self, dir: Dir, limit: usize) -> RangeRequest {
        read_prefix(self.path(dir, ""), limit)
    }

    /// Reads `<dir>/<subdirectory>` in creation order. `subdirectory` is empty or ends with `/`; a `limit` of 0 means no limit.
    pub fn oldest(&self, dir: Dir, subdirectory: &str, limit: usize) -> RangeRequest {
        RangeRequest {
            sort_order: SortOrder::Ascend.into(),
            sort_target: SortTarget::Create.into(),
            ..read_prefix(self.path(dir, subdirectory), limit)
        }
    }

    /// The range that idle workers watch. `claim/` to `later/` covers every change that can make a job available, and excludes
    /// payloads and the wait queue.
    pub fn wake_range(&self) -> (Bytes, Bytes) {
        (self.key(Dir::Claim, ""), self.all(Dir::Later).range_end)
    }
}

fn read_prefix(prefix: String, limit: usize) -> RangeRequest {
    RangeRequest {
        limit: i64::try_from(limit).unwrap_or(i64::MAX),
        ..txn::prefix(&prefix.into())
    }
}
