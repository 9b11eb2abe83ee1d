//! The driver trait. Requests and results are plain data, so that a driver can wrap a client in any language.

use std::time::Duration;

use tokio::sync::oneshot;

/// One interface to the recipes. A driver panics on an operation that its interface lacks.
#[tonic::async_trait]
pub trait Driver: Send + Sync {
    /// Acquires a resource in a new session, runs `work`, and ends the hold as `work` says. Waits at most `timeout`.
    /// Only the driver `shared_session` reuses its session.
    ///
    /// Returns `retry` or `dead` for a failed job, and otherwise an empty string.
    async fn hold(
        &self,
        name: &str,
        resource: Resource,
        timeout: Option<Duration>,
        work: Work,
    ) -> Reply;

    /// Makes a call that holds nothing.
    async fn call(&self, name: &str, call: Call) -> Reply;
}

/// A result in the format that the request documents. List items are joined by [`list`].
pub type Reply = Result<String, Error>;

/// Lease TTL. No lease expires or is renewed during a hold, so a client learns of a loss only from its watch.
pub const TTL: Duration = Duration::from_secs(900);

/// Label of a job queue worker.
pub const LABEL: &str = "worker";

#[derive(Clone, Debug)]
pub enum Resource {
    Lock,
    SharedLock,
    /// The named lock together with this one.
    LockWith(String),
    /// Permits to acquire, and the limit if the semaphore has none yet.
    Permits(u32, u32),
    /// The candidate's value and priority.
    Leadership(&'static str, Option<u16>),
    /// The next job, with unlimited attempts.
    Job,
    /// The next job, with the maximum number of attempts and the retry backoff.
    RetriedJob(u32, Duration),
    /// A service instance's address and the `zone` in its metadata.
    Instance(&'static str, &'static str),
    /// A group member's name and value.
    Member(&'static str, &'static str),
}

#[derive(Clone, Debug)]
pub enum Call {
    /// Lists the fencing tokens of a lock's holders and waiters in queue order.
    Tokens,
    /// Removes the holder or waiter with this token from a lock.
    ForceRelease(i64),
    /// Returns the result of [`semaphore_state`].
    Semaphore,
    SetLimit(u32),
    /// Lists the values of the leader and the candidates in order of succession.
    Candidates,
    /// Returns the counter's new value. Adding 0 only reads it.
    Add(i64),
    /// Takes the participant and the latch's count. Returns the number of missing participants.
    Arrive(&'static str, u32),
    AwaitLatch(u32),
    ResetLatch,
    CloseBarrier,
    OpenBarrier,
    AwaitBarrier,
    /// Returns `open` or `closed`.
    BarrierState,
    /// Lists `ADDRESS ZONE` for each instance.
    Instances,
    /// Lists `MEMBER VALUE` for each member.
    Members,
    /// Returns the job's ID.
    Push(NewJob),
    /// Returns the result of [`job_counts`].
    JobCounts,
    /// Lists `PAYLOAD ATTEMPTS REASON` for each dead-lettered job.
    DeadJobs,
    /// Takes a job ID. Returns the number of revived jobs.
    Revive(String),
    /// Takes a job ID. Returns the number of discarded jobs.
    Discard(String),
    /// Returns the number of revived jobs.
    ReviveAll,
    /// Returns the number of discarded jobs.
    DiscardAll,
    /// Changes the settings that are `Some`. Returns the result of [`Policy::describe`] for the new policy.
    SetPolicy(Policy),
    ResetPolicy,
    Pause,
    Resume,
    /// Finds the queue in the list of all queues. Returns `active`, `paused` or `unlisted`.
    QueueStatus,
    /// Takes a state as in [`job_counts`]. Lists the payloads.
    Jobs(&'static str),
    /// Takes a job ID. Returns the result of [`job_summary`], or `not found`.
    Inspect(String),
    /// Takes job IDs. Returns the number of cancelled jobs.
    Cancel(Vec<String>),
    /// Takes job IDs. Returns the number of jobs that became available.
    RunNow(Vec<String>),
    /// Takes states as in [`job_counts`]. Returns the number of purged jobs.
    Purge(&'static [&'static str]),
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Policy {
    pub attempts: Option<u32>,
    pub backoff: Option<Duration>,
    pub capacity: Option<u64>,
    pub dead_retention: Option<Duration>,
    pub concurrency: Option<u32>,
}

impl Policy {
    /// Formats the two settings that scenarios read back.
    pub fn describe(attempts: Option<u32>, capacity: Option<u64>) -> String {
        format!("attempts {attempts:?}, capacity {capacity:?}")
    }
}

#[derive(Clone, Debug, Default)]
pub struct NewJob {
    pub payload: &'static str,
    pub priority: Option<u16>,
    pub delay: Option<Duration>,
    pub group: Option<&'static str>,
    pub key: Option<&'static str>,
    pub capacity: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Error {
    /// The timeout passed, or the resource was not free for a timeout of zero.
    NotAcquired,
    /// Another client deleted the holder's or waiter's key.
    Removed,
    /// The session's lease was revoked.
    Revoked,
    Invalid,
    NoSuchHold,
    TooManyPermits,
    QueueFull,
    /// The interface's own description of any other error.
    Other(String),
}

/// A hold as its holder sees it. A field that does not apply, or that the interface does not report, is zero or empty.
#[derive(Debug, Default)]
pub struct Grant {
    pub token: i64,
    pub key: String,
    /// Revision in the response header of etcd's `Lock` or `Campaign`.
    pub revision: i64,
    pub payload: String,
    pub attempt: u32,
    pub last_error: String,
}

#[derive(Clone, Copy, Debug)]
pub enum Ending {
    /// Releases the resource, or acknowledges the job.
    Done,
    /// Returns the job to the queue without counting the attempt.
    Return,
    /// Fails the job with the [`failure_reason`] of this exit code.
    Fail(u8),
}

/// The critical section of a hold, which the scenario controls.
pub struct Work {
    pub granted: oneshot::Sender<Grant>,
    pub ending: oneshot::Receiver<Ending>,
}

impl Work {
    /// Reports the grant, and waits until the scenario ends the hold.
    pub async fn run(self, grant: Grant) -> Ending {
        let _ = self.granted.send(grant);
        self.ending.await.unwrap_or(Ending::Done)
    }
}

/// The only failure reason that every interface can produce.
pub fn failure_reason(code: u8) -> String {
    format!("the command ended with exit code {code}")
}

pub fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(", ")
}

/// Lists the nonzero counts, such as `2 available, 1 dead`. A blocked job waits for an earlier job of its group.
pub fn job_counts(counts: [u64; 5]) -> String {
    let states = ["available", "claimed", "delayed", "blocked", "dead"];
    let counts = counts.iter().zip(states).filter(|(count, _)| **count > 0);
    list(counts.map(|(count, state)| format!("{count} {state}")))
}

/// Formats a job. Every job that a driver pushes has an enqueue time.
pub fn job_summary(
    payload: &str,
    state: &str,
    attempts: u32,
    last_error: &str,
    has_enqueue_time: bool,
) -> String {
    assert!(has_enqueue_time);
    format!("{payload} {state} {attempts} {last_error}")
        .trim_end()
        .into()
}

pub fn queue_status(paused: Option<bool>) -> String {
    match paused {
        Some(true) => "paused",
        Some(false) => "active",
        None => "unlisted",
    }
    .into()
}

/// Encodes a name for an interface that takes bytes. U+FFFD stands for a byte that is not valid UTF-8.
pub fn name_bytes(name: &str) -> Vec<u8> {
    let parts: Vec<_> = name.split('\u{fffd}').map(str::as_bytes).collect();
    parts.join(&0xff)
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Formats a semaphore from its limit and each client's `(holds, permits)`.
pub fn semaphore_state(limit: u32, clients: impl Iterator<Item = (bool, u32)>) -> String {
    let verb = |holds| if holds { "holds" } else { "waits" };
    let clients = clients.map(|(holds, permits)| format!("{} {permits}", verb(holds)));
    format!("limit {limit}: {}", list(clients))
}

pub fn barrier_state(is_open: bool) -> String {
    if is_open { "open" } else { "closed" }.into()
}

/// The reply of a call that returns nothing.
pub fn empty<T>(_: T) -> String {
    String::new()
}
