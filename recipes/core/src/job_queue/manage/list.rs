//! Listing and inspecting jobs without claiming them.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::v1::{self as pb, JobState};
use bytes::Bytes;
use prost::Message;

use super::entry::Entry;
use super::locate::locate;
use super::reader::{Read, Reader, key_only, read_each, read_one, with_value};
use super::walk::{DeliveryOrder, INDEXED_KEYS, Walk};
use super::{Filter, ManageError, check_id, page_size};
use crate::job_queue::policy::NEVER_DUE;
use crate::job_queue::{Candidate, Dir, HeldJob, Keys, Run, Tags, id};

/// Maximum size of a page with more than one job. gRPC clients accept 4 MiB by default.
const PAGE_BYTES: usize = 3 << 20;

/// Maximum number of jobs whose payloads are read at once.
const READ_JOBS: usize = 25;

/// Number of jobs after which a filtered listing ends its page.
const EXAMINED_MAX: usize = 10_000;

/// Returns a job in any state, or `None` if the queue has no such job. `now` is Unix time in milliseconds.
///
/// # Errors
/// The id is malformed, or a read failed.
pub async fn job<R: Reader>(
    reader: &R,
    keys: &Keys,
    id: &str,
    now: u64,
) -> Result<Option<pb::JobInfo>, R::Error> {
    check_id(id).map_err(R::error)?;
    loop {
        let entries = locate(reader, keys, vec![id.to_owned()]).await?;
        match describe(reader, keys, &entries, true, now).await?.pop() {
            // The job has just changed its state.
            Some(None) => {}
            Some(found) => return Ok(found),
            None => {
                let record = read_one(reader, with_value(keys.key(Dir::Done, id))).await?;
                return Ok(record.kvs.first().and_then(|it| completed(&it.value)));
            }
        }
    }
}

/// Returns one page of the jobs in a state. A job that stays in that state appears on exactly one page.
///
/// # Errors
/// The state, a filter or the cursor is invalid, or a read failed.
pub async fn jobs<R: Reader>(
    reader: &R,
    keys: &Keys,
    request: &pb::ListJobsRequest,
    now: u64,
) -> Result<pb::ListJobsResponse, R::Error> {
    let state = match JobState::try_from(request.state) {
        Ok(JobState::Unspecified) => JobState::Available,
        Ok(state) => state,
        Err(_) => return Err(R::error(ManageError::InvalidState(request.state))),
    };
    let invalid_cursor = || R::error(ManageError::InvalidCursor(request.after.clone()));
    let mut walk = resume(keys, state, &request.after).ok_or_else(invalid_cursor)?;
    if state == JobState::Available {
        walk.skip_to(reader.available_from(keys).await);
    }
    let limit = page_size(request.most);
    let mut page = pb::ListJobsResponse::default();
    let (mut bytes, mut largest, mut examined) = (0, 0, 0);
    let filter = Filter::parse(request.tenant.as_deref(), request.set.as_deref());
    let filter = filter.map_err(R::error)?;
    let wanted = request.error.to_lowercase();
    let matches = |error: &str| wanted.is_empty() || error.to_lowercase().contains(&wanted);
    let mut read_len = limit.max(READ_JOBS) + 1;
    // The page ends at the first job that does not fit, so the last page has no cursor.
    while let Some(mut entries) = walk.next(reader, keys, read_len).await? {
        // Thousands of claimed jobs can precede the first available one.
        if entries.is_empty() {
            read_len = INDEXED_KEYS.min(2 * read_len);
        }
        examined += entries.len();
        let last = entries.last().map(|entry| cursor(keys, state, entry));
        entries.retain(|it| filter.selects(&it.id));
        // The error of a completed job is known only once its record is read.
        entries.retain(|it| {
            it.dir == Dir::Done || matches(it.metadata.error.as_deref().unwrap_or_default())
        });
        let mut entries = &entries[..];
        while !entries.is_empty() {
            // Sizes are unknown until the payloads are read, so estimate them from the page so far.
            let room = PAGE_BYTES.checked_div(largest).unwrap_or(1);
            let (batch, rest) = entries.split_at(room.clamp(1, READ_JOBS).min(entries.len()));
            entries = rest;
            let jobs = describe(reader, keys, batch, !request.without_content, now).await?;
            for (entry, job) in batch.iter().zip(jobs) {
                let is_listed = |info: &pb::JobInfo| {
                    info.state() == state && info.job.iter().any(|job| matches(&job.last_error))
                };
                let Some(job) = job.filter(is_listed) else {
                    continue;
                };
                bytes += job.encoded_len();
                largest = largest.max(job.encoded_len());
                if page.jobs.len() == limit || (bytes > PAGE_BYTES && !page.jobs.is_empty()) {
                    return Ok(page);
                }
                page.jobs.push(job);
                page.next = cursor(keys, state, entry);
            }
        }
        if let Some(last) = last.filter(|_| examined >= EXAMINED_MAX) {
            page.next = last;
            return Ok(page);
        }
    }
    page.next.clear();
    Ok(page)
}

/// Returns the cursor after a job: `<state>:<position>`.
fn cursor(keys: &Keys, state: JobState, entry: &Entry) -> String {
    let tail = keys.tail(entry.dir, &entry.pair.key).unwrap_or_default();
    let (name, tail) = (state.as_str_name(), String::from_utf8_lossy(tail));
    match state {
        JobState::Available => format!("{name}:{}:{tail}", entry.pair.create_revision),
        _ => format!("{name}:{tail}"),
    }
}

/// Returns the walk that continues after `cursor`, or `None` if the cursor is invalid.
fn resume(keys: &Keys, state: JobState, cursor: &str) -> Option<Walk> {
    let position = match cursor {
        "" => "",
        _ => cursor
            .strip_prefix(state.as_str_name())?
            .strip_prefix(':')?,
    };
    let dir = match state {
        JobState::Claimed => Dir::Claim,
        JobState::Delayed => Dir::Later,
        JobState::Blocked => Dir::Group,
        JobState::Dead => Dir::Dead,
        JobState::Completed => Dir::Done,
        JobState::Available | JobState::Unspecified => {
            let mut order = DeliveryOrder::new(&Candidate::DIRS, 0);
            if !cursor.is_empty() {
                let (revision, id) = position.split_once(':')?;
                order.priority = Some(id::priority(id)?);
                order.after = (revision.parse().ok()?, id.to_owned().into());
            }
            return Some(Walk::by_delivery(order).skip_claimed(true));
        }
    };
    Some(Walk::by_key(keys, dir, position, 0))
}

/// Reads the other keys of each job. The result is `None` for a job whose entry is gone.
async fn describe<R: Reader>(
    reader: &R,
    keys: &Keys,
    entries: &[Entry],
    with_payload: bool,
    now: u64,
) -> Result<Vec<Option<pb::JobInfo>>, R::Error> {
    let ranges = entries.iter().map(|entry| {
        let key = |dir| keys.key(dir, &entry.id);
        let payload = match entry.dir {
            Dir::Job | Dir::Done => entry.pair.key.clone(),
            _ => key(Dir::Body),
        };
        let payload = RangeRequest {
            keys_only: !with_payload && entry.dir != Dir::Done,
            ..with_value(payload)
        };
        let own = key_only(entry.pair.key.clone());
        [
            own,
            payload,
            with_value(key(Dir::Claim)),
            key_only(key(Dir::Attempt)),
            with_value(key(Dir::Run)),
        ]
    });
    let reads = read_each(reader, ranges.collect()).await?;
    let jobs = entries.iter().zip(reads).map(|(entry, reads)| {
        let mut info = job_info(keys, entry, reads, now)?;
        let set = Tags::of(&entry.id).after;
        if let Some(job) = info
            .job
            .as_mut()
            .filter(|_| set != 0 && entry.dir == Dir::Group)
        {
            job.batch = reader.batch_outcome(keys, set);
        }
        Some(if with_payload {
            info
        } else {
            without_content(info)
        })
    });
    Ok(jobs.collect())
}

fn without_content(mut info: pb::JobInfo) -> pb::JobInfo {
    if let Some(job) = &mut info.job {
        job.content = None;
    }
    for failure in &mut info.failures {
        failure.stack_trace.clear();
    }
    pb::JobInfo {
        output: None,
        ..info
    }
}

fn completed(record: &Bytes) -> Option<pb::JobInfo> {
    pb::JobInfo::decode(record.clone()).ok()
}

fn job_info(keys: &Keys, entry: &Entry, reads: [Read; 5], now: u64) -> Option<pb::JobInfo> {
    let [own, payload, claim, attempt, run] = reads.map(|mut read| read.range.kvs.pop());
    own.filter(|own| own.create_revision == entry.pair.create_revision)?;
    let (id, metadata) = (&entry.id, &entry.metadata);
    let payload = payload.map_or_else(Bytes::new, |pair| pair.value);
    if entry.dir == Dir::Done {
        return completed(&payload);
    }
    let mut job = metadata.clone().into_proto(id.clone(), payload);
    job.superseded = entry.dir == Dir::Dead && metadata.is_superseded();
    let state = match entry.dir {
        Dir::Later => JobState::Delayed,
        Dir::Group if claim.is_none() => JobState::Blocked,
        Dir::Dead => JobState::Dead,
        _ if claim.is_some() => JobState::Claimed,
        _ => JobState::Available,
    };
    // Without a claim, this describes the next attempt, which has not started.
    let token = claim
        .as_ref()
        .map_or(i64::MAX, |claim| claim.create_revision);
    let held = HeldJob::new(id.clone(), token, None, metadata.clone(), attempt.as_ref());
    job.attempt = held.attempt - u32::from(claim.is_none());
    let run = run
        .and_then(|run| Run::of_claim(&run, token))
        .unwrap_or_default();
    if claim.is_some() {
        run.describe(&mut job);
    }
    let claim = claim.unwrap_or_default();
    let due = keys.parse_later(&entry.pair.key).map(|(due, _)| due);
    job.fencing_token = claim.create_revision;
    Some(pb::JobInfo {
        job: Some(job),
        state: state.into(),
        priority: id::priority(id).unwrap_or_default(),
        due_ms: due.filter(|it| *it != NEVER_DUE).unwrap_or(0),
        died_ms: metadata.died.unwrap_or_default(),
        worker: String::from_utf8_lossy(&claim.value).into_owned(),
        session: claim.lease,
        progress: run
            .progress
            .map(|(percent, message)| pb::JobProgress { percent, message }),
        time_left_ms: run
            .deadline
            .filter(|_| !run.is_pending)
            .map(|deadline| deadline.saturating_sub(now)),
        failures: metadata.options.failures(),
        ..pb::JobInfo::default()
    })
}
