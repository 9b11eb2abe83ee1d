//! The ListSchedules RPC, and the status of one schedule.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::schedule_run::Result as RunResult;
use baton_recipes_core::cron::schedule::{Keys, Progress, Schedule, specs};
use baton_recipes_core::cron::{self, Due, Record, Tally};
use baton_recipes_core::job_queue::{self, Dir, JobMetadata};
use baton_recipes_core::txn::{self, response::pairs};
use baton_state_machine::ApplyError;
use batond_replication::core::{Core, scan};
use bytes::Bytes;
use prost::Message;
use tokio::task::yield_now;

use super::{KEYS_PER_READ, invalid, keys_after, now, read};
use crate::Coordinator;
use crate::job_queue::manage::queues;
use crate::rpc::error::RpcError;

const PAGE_DEFAULT: usize = 100;
const PAGE_MAX: usize = 1000;
/// Size at which a page ends early.
const PAGE_BYTES: usize = 1 << 20;
/// Seconds after which a tick that has not pushed its job is reported, even if the leader has recorded no reason.
const OVERDUE: u64 = 10;

/// Returns one page: cron jobs first, and then the schedules of each queue. The cursor is the key of the last entry.
pub async fn list(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ListSchedulesRequest,
) -> Result<pb::ListSchedulesResponse, RpcError> {
    let core = coordinator.core();
    let barrier = core.read_barrier().await?;
    core.recheck_credentials(caller)?;
    barrier.state().auth().permissions_of(Some(caller))?;
    page(core, Some(caller), request).await
}

/// Returns all schedules without their payloads, and without authorization.
pub async fn all(core: &Core) -> Result<Vec<pb::ScheduleInfo>, RpcError> {
    let (mut all, mut request) = (Vec::new(), pb::ListSchedulesRequest::default());
    loop {
        let mut page = page(core, None, request.clone()).await?;
        for schedule in page
            .schedules
            .iter_mut()
            .filter_map(|it| it.schedule.as_mut())
        {
            schedule.content = None;
        }
        all.append(&mut page.schedules);
        if page.next.is_empty() {
            return Ok(all);
        }
        request.after = page.next;
    }
}

async fn page(
    core: &Core,
    caller: Option<&Caller>,
    request: pb::ListSchedulesRequest,
) -> Result<pb::ListSchedulesResponse, RpcError> {
    let resumed = Keys::of_spec(request.after.as_bytes());
    if resumed.is_none() && !request.after.is_empty() && !request.after.starts_with(cron::PREFIX) {
        return Err(invalid(format!(
            "after {:?} must be the \"next\" of an earlier page",
            request.after
        )));
    }
    let mut page = Page {
        core,
        caller,
        after: request.after.into(),
        most: match request.most {
            0 => PAGE_DEFAULT,
            limit => PAGE_MAX.min(limit as usize),
        },
        bytes: 0,
        response: pb::ListSchedulesResponse::default(),
    };
    if !request.queue.is_empty() {
        let keys = job_queue::Keys::new(&request.queue)
            .map_err(|error| RpcError::invalid_segment("queue name", &request.queue, error))?;
        let prefix = specs(&keys);
        page.may_read(txn::prefix(&prefix))?;
        page.fill(&prefix).await?;
        return Ok(page.response);
    }
    page.fill(&cron::PREFIX.into()).await?;
    let resumed = resumed.map(|keys| keys.queue);
    for queue in resumed
        .clone()
        .into_iter()
        .chain(queues(core, resumed.as_ref()))
    {
        if !page.response.next.is_empty() {
            break;
        }
        page.fill(&specs(&queue)).await?;
        yield_now().await;
    }
    Ok(page.response)
}

struct Page<'a> {
    core: &'a Core,
    /// `None` skips authorization.
    caller: Option<&'a Caller>,
    /// Key of the last entry of this or the previous page.
    after: Bytes,
    most: usize,
    bytes: usize,
    response: pb::ListSchedulesResponse,
}

impl Page<'_> {
    /// Adds the entries under `prefix`. Sets the cursor if one does not fit.
    async fn fill(&mut self, prefix: &Bytes) -> Result<(), RpcError> {
        let mut keys = keys_after(self.core, prefix, &self.after, self.most + 1).await?;
        while let Some(last) = keys.last().cloned() {
            for key in keys {
                if self.may_read(single(&key)).is_err() || str::from_utf8(&key).is_err() {
                    continue;
                }
                if self.response.schedules.len() == self.most || self.bytes > PAGE_BYTES {
                    self.response.next = String::from_utf8_lossy(&self.after).into_owned();
                    return Ok(());
                }
                let info = match Keys::of_spec(&key) {
                    Some(keys) => describe(self.core, &keys).await?,
                    None => self.describe_cron_job(&key).await?,
                };
                if let Some(info) = info {
                    self.bytes += info.encoded_len();
                    self.response.schedules.push(info);
                    self.after = key;
                }
                yield_now().await;
            }
            keys = keys_after(self.core, prefix, &last, KEYS_PER_READ).await?;
        }
        Ok(())
    }

    fn may_read(&self, range: RangeRequest) -> Result<(), ApplyError> {
        let check = |caller| self.core.stale_state().may_read(Some(caller), &range);
        self.caller.map_or(Ok(()), check)
    }

    async fn describe_cron_job(&self, key: &Bytes) -> Result<Option<pb::ScheduleInfo>, RpcError> {
        let Some(name) = key
            .strip_prefix(cron::PREFIX.as_bytes())
            .map(String::from_utf8_lossy)
        else {
            return Ok(None);
        };
        let record_key = cron::record_key(&name);
        let request = txn::when(Vec::new(), vec![txn::get(key), txn::get(&record_key)]);
        let (found, _) = scan::internal_txn(self.core, &request).await?;
        let record = pairs(&found, 1)
            .first()
            .filter(|_| self.may_read(single(&record_key)).is_ok());
        let record = record
            .map(|pair| Record::decode(&pair.value))
            .unwrap_or_default();
        let is_held = |(key, token): (&str, i64)| {
            self.core.stale_state().create_revision(key.as_bytes()) == Some(token)
        };
        let is_running = record.holder().is_some_and(is_held);
        let job = pairs(&found, 0).first();
        Ok(job.map(|job| {
            cron::describe(
                &name,
                &job.value,
                &record,
                is_running,
                now(self.core),
                jiff::tz::db(),
            )
        }))
    }
}

fn single(key: &Bytes) -> RangeRequest {
    RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    }
}

/// Returns the status of a schedule, or `None` if it does not exist.
pub(super) async fn describe(
    core: &Core,
    keys: &Keys,
) -> Result<Option<pb::ScheduleInfo>, RpcError> {
    let (stored, revision) = read(core, keys).await?;
    if !stored.exists() {
        return Ok(None);
    }
    let progress = stored.progress.clone().unwrap_or_default();
    let schedule = stored.spec.clone().unwrap_or_default().schedule;
    let mut info = pb::ScheduleInfo {
        schedule: Some(pb::Schedule {
            queue: keys.queue.name().to_owned(),
            name: keys.name.clone(),
            missed: Some(schedule.missed().into()),
            ..schedule
        }),
        last_run: last_run(core, keys, &progress, revision).await,
        skips: progress.skips(),
        ..pb::ScheduleInfo::default()
    };
    tally(core, keys, &progress, revision)
        .await
        .report(&mut info);
    match stored.load(jiff::tz::db()) {
        Err(problem) => info.problem = problem,
        Ok(schedule) if schedule.definition.paused() => {}
        Ok(schedule) => {
            let next =
                schedule
                    .timetable
                    .next_run(schedule.definition.missed(), schedule.last, now(core));
            info.next_run_ms = next.unwrap_or(0) * 1000;
            info.problem = problem(core, &schedule, progress).unwrap_or_default();
        }
    }
    Ok(Some(info))
}

fn problem(core: &Core, schedule: &Schedule<'_>, progress: Progress) -> Option<String> {
    let now = now(core);
    if let Some(problem) = cron::ahead_of_clock(schedule.last, now) {
        return Some(format!("{problem}. Delete the schedule and set it again"));
    }
    // The leader cannot record this one.
    if !core.nospace_alarms(&core.stale_state()).0.is_empty() {
        return Some(
            "the store is full: no job is pushed until the NOSPACE alarm is cleared".to_owned(),
        );
    }
    if schedule.due(now) == Due::Never {
        return Some(schedule.timetable.exhausted());
    }
    let due = schedule
        .timetable
        .after(schedule.last)
        .filter(|tick| *tick <= now)?;
    let overdue = || {
        format!(
            "the tick of {} is overdue: see the leader's log",
            cron::format_time(due)
        )
    };
    progress.problem.or((due + OVERDUE < now).then(overdue))
}

async fn last_run(
    core: &Core,
    keys: &Keys,
    progress: &Progress,
    revision: i64,
) -> Option<pb::ScheduleRun> {
    let scheduled_ms = progress.tick?.saturating_mul(1000);
    let (job, (result, detail)) = match (&progress.job, &progress.skipped) {
        (Some(id), None) => (id.clone(), job_result(core, keys, id, revision).await),
        (_, reason) => (String::new(), (RunResult::Skipped, reason.clone())),
    };
    Some(pb::ScheduleRun {
        scheduled_ms,
        job,
        result: result.into(),
        detail: detail.unwrap_or_default(),
    })
}

/// Returns the results of all jobs, including the latest. A job that is being retried counts as failed, because its retries
/// may take days.
pub(super) async fn tally(core: &Core, keys: &Keys, progress: &Progress, revision: i64) -> Tally {
    let mut tally = progress.tally;
    if let Some(id) = &progress.job {
        let tick = job_queue::id::enqueued_ms(id).unwrap_or(0) / 1000;
        match job_result(core, keys, id, revision).await {
            (RunResult::Succeeded, _) => tally.add(tick, true),
            (RunResult::Failed, _) | (_, Some(_)) => tally.add(tick, false),
            _ => {}
        }
    }
    tally
}

/// Returns the state and the last error of the latest job. Reads at `revision`, because the next tick removes the job's marker.
async fn job_result(
    core: &Core,
    keys: &Keys,
    id: &str,
    revision: i64,
) -> (RunResult, Option<String>) {
    let look = |key, keys_only| {
        txn::range(RangeRequest {
            key,
            keys_only,
            revision,
            ..RangeRequest::default()
        })
    };
    let mut reads = [Dir::Dead, Dir::Item]
        .map(|dir| look(keys.queue.key(dir, id), false))
        .to_vec();
    reads.extend([Dir::Claim, Dir::Job, Dir::Body].map(|dir| look(keys.queue.key(dir, id), true)));
    reads.push(look(keys.queue.schedule_marker(id), true));
    let Ok((found, _)) = scan::internal_txn(core, &txn::when(Vec::new(), reads)).await else {
        // The revision has just been compacted.
        return (RunResult::Unknown, None);
    };
    let [dead, item, claim, plain, body, marker] =
        std::array::from_fn(|index| pairs(&found, index).first());
    let result = match (dead, plain.or(body), claim, marker) {
        (Some(_), ..) => RunResult::Failed,
        (_, Some(_), Some(_), _) => RunResult::Running,
        (_, Some(_), ..) => RunResult::Queued,
        (.., Some(_)) => RunResult::Succeeded,
        _ => RunResult::Cancelled,
    };
    let error = dead
        .or(item)
        .and_then(|entry| JobMetadata::decode(&entry.value).error);
    (result, error)
}
