//! Listing and inspecting jobs without claiming them.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use baton_client::Code;
use baton_client::v1::{self as pb, job_output};
use bytes::Bytes;

use crate::queue::claim::payload;
use crate::queue::handle::malformed;
use crate::queue::rpc::is_refusal;
use crate::queue::{BatchOutcome, JobId, QueueView};
use crate::wall_clock::system_time;
use crate::{Error, SessionId, Token};

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum JobState {
    /// Ready to be claimed.
    Available,
    /// Claimed by a worker.
    Claimed,
    /// Pushed with a delay, in retry backoff, or waiting for isolation or for a predecessor.
    Delayed,
    /// Blocked by an earlier job of its group, or by the parts of a set.
    Blocked,
    /// In the dead-letter queue.
    Dead,
    /// Acknowledged and [retained](crate::QueuePolicy::completed_retention).
    Completed,
}

impl JobState {
    /// All states.
    pub const ALL: &[Self] = &[
        Self::Available,
        Self::Claimed,
        Self::Delayed,
        Self::Blocked,
        Self::Dead,
        Self::Completed,
    ];

    pub(super) fn to_proto(self) -> pb::JobState {
        match self {
            Self::Available => pb::JobState::Available,
            Self::Claimed => pb::JobState::Claimed,
            Self::Delayed => pb::JobState::Delayed,
            Self::Blocked => pb::JobState::Blocked,
            Self::Dead => pb::JobState::Dead,
            Self::Completed => pb::JobState::Completed,
        }
    }
}

/// Formats the state in lower case, such as `available`.
impl fmt::Display for JobState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.to_proto().as_str_name().to_lowercase())
    }
}

/// A job and its state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobInfo {
    /// The job's id, which includes its priority.
    pub id: JobId,
    /// The job's state.
    pub state: JobState,
    /// The payload; empty in a listing [without payloads](JobQuery::without_payloads), and for a completed job if it exceeded
    /// 64 KiB.
    pub payload: Bytes,
    /// When the job was pushed; `None` if its producer did not record the time.
    pub enqueued: Option<SystemTime>,
    /// The number of attempts that have started.
    pub attempts: u32,
    /// Why the last failed attempt failed.
    pub last_error: Option<String>,
    /// The job's [group](crate::NewJob::group).
    pub group: Option<String>,
    /// The job's [deduplication key](crate::NewJob::key).
    pub key: Option<String>,
    /// When a delayed job becomes available; `None` if it waits for isolation or a predecessor.
    pub due: Option<SystemTime>,
    /// When a dead job was dead-lettered.
    pub died: Option<SystemTime>,
    /// The claim on a claimed job.
    pub claim: Option<ClaimInfo>,
    /// The job's [headers](crate::NewJob::header).
    pub headers: BTreeMap<String, String>,
    /// The job's own [maximum number of attempts](crate::NewJob::attempts).
    pub max_attempts: Option<u32>,
    /// For a claimed job, the time limit that the server enforces. Otherwise the job's [own](crate::NewJob::time_limit).
    pub time_limit: Option<Duration>,
    /// The time until the server's limit on a running attempt ends.
    pub time_left: Option<Duration>,
    /// Whether a claimed job is suspected of crashing its workers, and was therefore isolated for a limited time.
    pub is_isolated: bool,
    /// The last progress that the worker of a claimed job has reported.
    pub progress: Option<JobProgress>,
    /// The last five failed attempts, oldest first.
    pub failures: Vec<JobFailure>,
    /// When a completed job was acknowledged.
    pub completed: Option<SystemTime>,
    /// The output of a completed job.
    pub output: Option<Bytes>,
    /// The jobs that were pushed with the acknowledgement of a completed job.
    pub follow_ups: Vec<JobReference>,
    /// The job's [tenant](crate::NewJob::tenant).
    pub tenant: Option<String>,
    /// The set that the job is a [part of](crate::NewJob::part_of).
    pub part_of: Option<String>,
    /// The set that the job runs [after](crate::NewJob::after).
    pub after: Option<String>,
    /// The parts of the set in `after`: their current state while the job waits, and afterwards
    /// their state at the end of the wait.
    pub batch: Option<BatchOutcome>,
    /// Whether the job is dead, and a newer job with its key has been pushed. Such a job is revived
    /// only by [`Queue::force_revive`](crate::Queue::force_revive).
    pub is_superseded: bool,
}

/// A worker's claim on a job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClaimInfo {
    /// The job.
    pub job: JobId,
    /// The worker's session.
    pub session: SessionId,
    /// The claim's fencing token.
    pub token: Token,
    /// The session's label; empty if it has none.
    pub label: String,
}

/// The progress of a running job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobProgress {
    /// From 0 to 100.
    pub percent: u32,
    /// Description of the current step.
    pub message: String,
}

/// A failed or abandoned attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobFailure {
    /// The number of the attempt, from 1.
    pub attempt: u32,
    /// Why the attempt failed.
    pub error: String,
    /// The stack trace, if the worker sent one.
    pub stack_trace: Option<String>,
    /// When the failure was recorded.
    pub failed: SystemTime,
    /// The worker's label.
    pub worker: String,
}

/// Identifies a job of any queue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobReference {
    /// The name of the queue.
    pub queue: String,
    /// The job's id.
    pub id: JobId,
}

impl JobInfo {
    pub(super) fn from_proto(info: pb::JobInfo) -> Result<Self, Error> {
        let mut states = JobState::ALL.iter().copied();
        let state = states.find(|state| state.to_proto() == info.state());
        let job = info.job.unwrap_or_default();
        let id: JobId = job.id.parse()?;
        let time = |ms: u64| (ms > 0).then(|| system_time(Duration::from_millis(ms)));
        let text = |text: String| Some(text).filter(|text| !text.is_empty());
        let failures = info.failures.into_iter().map(|failure| JobFailure {
            attempt: failure.attempt,
            error: failure.error,
            stack_trace: text(failure.stack_trace),
            failed: system_time(Duration::from_millis(failure.failed_ms)),
            worker: failure.worker,
        });
        let follow_ups =
            info.follow_ups
                .into_iter()
                .filter_map(|pb::JobReference { queue, id }| {
                    JobId::from_string(id).map(|id| JobReference { queue, id })
                });
        Ok(Self {
            state: state.ok_or_else(|| malformed("a job has an unknown state"))?,
            payload: payload(job.content),
            enqueued: time(job.enqueued_ms),
            attempts: job.attempt,
            last_error: text(job.last_error),
            group: text(job.group),
            key: text(job.key),
            tenant: text(job.tenant),
            part_of: text(job.part_of),
            after: text(job.after),
            batch: job.batch.map(BatchOutcome::from_proto),
            is_superseded: job.superseded,
            due: time(info.due_ms),
            died: time(info.died_ms),
            claim: Token::from_revision(job.fencing_token).map(|token| ClaimInfo {
                job: id.clone(),
                session: SessionId::from_lease(info.session),
                token,
                label: info.worker,
            }),
            headers: job.headers,
            max_attempts: Some(job.max_attempts).filter(|max| *max > 0),
            time_limit: (job.time_limit_ms > 0)
                .then(|| Duration::from_millis(job.time_limit_ms.into())),
            time_left: info.time_left_ms.map(Duration::from_millis),
            is_isolated: job.isolated,
            progress: info
                .progress
                .map(|pb::JobProgress { percent, message }| JobProgress { percent, message }),
            failures: failures.collect(),
            completed: time(info.completed_ms),
            output: info
                .output
                .and_then(|it| it.content)
                .map(|content| match content {
                    job_output::Content::Text(text) => text.into(),
                    job_output::Content::Data(data) => data,
                }),
            follow_ups: follow_ups.collect(),
            id,
        })
    }
}

/// Selects a page for [`QueueView::jobs`].
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct JobQuery(pb::ListJobsRequest);

impl JobQuery {
    /// Selects the first 100 jobs in `state`. Available jobs are listed in delivery order,
    /// ignoring the turns of tenants, and delayed jobs by due time.
    pub fn new(state: JobState) -> Self {
        Self(pb::ListJobsRequest {
            state: state.to_proto().into(),
            ..pb::ListJobsRequest::default()
        })
    }

    /// Continues after the page that returned this [cursor](JobPage::next).
    pub fn after(mut self, cursor: impl Into<String>) -> Self {
        self.0.after = cursor.into();
        self
    }

    /// Sets the maximum number of jobs per page, from 1 to 1000. A page with large payloads has fewer.
    pub fn limit(mut self, limit: u32) -> Self {
        self.0.most = limit.max(1);
        self
    }

    /// Selects only the jobs whose last error contains `text`, ignoring case. A page examines at most 10,000 jobs, so it can be
    /// empty and still have a [cursor](JobPage::next).
    pub fn error(mut self, text: impl Into<String>) -> Self {
        self.0.error = text.into();
        self
    }

    /// Selects only the jobs of this tenant, whose name must not be empty. As with
    /// [`error`](Self::error), a page can be empty.
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.0.tenant = Some(tenant.into());
        self
    }

    /// Selects only the parts of this set, and the jobs that wait or have waited for it. As with
    /// [`error`](Self::error), a page can be empty.
    pub fn set(mut self, set: impl Into<String>) -> Self {
        self.0.set = Some(set.into());
        self
    }

    /// Omits the payloads, outputs and stack traces.
    pub fn without_payloads(mut self) -> Self {
        self.0.without_content = true;
        self
    }
}

/// One page of jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobPage {
    /// The jobs.
    pub jobs: Vec<JobInfo>,
    /// The cursor for [`JobQuery::after`]; `None` on the last page.
    pub next: Option<String>,
}

impl QueueView {
    /// Lists one page of the jobs in a state. A job that stays in that state appears on exactly one page.
    ///
    /// # Errors
    /// The cursor belongs to another listing, a filter is empty, or a read failed.
    pub async fn jobs(&self, query: JobQuery) -> Result<JobPage, Error> {
        let request = pb::ListJobsRequest {
            queue: self.name(),
            ..query.0
        };
        let page = self.list_jobs(request).await?;
        let jobs = page.jobs.into_iter().map(JobInfo::from_proto);
        Ok(JobPage {
            jobs: jobs.collect::<Result<_, _>>()?,
            next: Some(page.next).filter(|next| !next.is_empty()),
        })
    }

    /// Returns a job in any state, or `None` if it was cancelled or never pushed, or was acknowledged and is not
    /// [retained](crate::QueuePolicy::completed_retention).
    ///
    /// # Errors
    /// A read failed.
    pub async fn job(&self, id: &JobId) -> Result<Option<JobInfo>, Error> {
        let (queue, id) = (self.name(), id.to_string());
        match self.get_job(pb::GetJobRequest { queue, id }).await {
            Err(error) if is_refusal(&error, |it| it.code == Code::NotFound) => Ok(None),
            found => JobInfo::from_proto(found?).map(Some),
        }
    }
}
