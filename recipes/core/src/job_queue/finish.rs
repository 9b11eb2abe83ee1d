//! Ending a claim: acknowledge, retry, dead-letter or release. Each is one transaction, fenced by the claim's token.

use baton_proto::etcdserverpb::compare::CompareResult;
use baton_proto::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest, TxnResponse};
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use super::id;
use super::job::JobMetadata;
use super::keys::{Dir, Keys};
use super::policy::BATCH_MAX;
use super::stored_policy::Policy;
use crate::txn::response::pairs;
use crate::txn::{delete, if_created, nested, over, put, range, when};

/// A claimed job.
#[derive(Clone, Debug)]
pub struct HeldJob {
    /// The job's id.
    pub id: String,
    /// The claim's fencing token.
    pub token: i64,
    /// Number of this attempt, from 1.
    pub attempt: u32,
    /// The job's metadata.
    pub metadata: JobMetadata,
    /// `Some` for a plain job. The payload itself is only used to move the job to [`Dir::Body`] when it fails.
    pub plain_payload: Option<Bytes>,
    pub(super) has_attempt_key: bool,
}

impl HeldJob {
    /// Describes a claimed job. `attempt_key` is its key in [`Dir::Attempt`], read before or after the claim.
    pub fn new(
        id: String,
        token: i64,
        plain_payload: Option<Bytes>,
        metadata: JobMetadata,
        attempt_key: Option<&KeyValue>,
    ) -> Self {
        assert!(
            token > 0,
            "fencing token {token} would match a missing claim"
        );
        // A write by this claim, or by the start of its suspect, is not an abandoned attempt.
        let abandoned =
            attempt_key.map_or(0, |key| key.version - i64::from(key.mod_revision >= token));
        let abandoned = u32::try_from(abandoned).unwrap_or(u32::MAX);
        Self {
            id,
            token,
            attempt: metadata
                .failures
                .saturating_add(abandoned)
                .saturating_add(1),
            metadata,
            plain_payload,
            has_attempt_key: attempt_key.is_some(),
        }
    }

    /// Whether a failure of this attempt dead-letters the job.
    pub fn is_last_attempt(&self, max_attempts: Option<u32>) -> bool {
        self.max_attempts(max_attempts)
            .is_some_and(|max| self.attempt >= max)
    }

    /// Returns the job's own maximum number of attempts, or else `default`.
    fn max_attempts(&self, default: Option<u32>) -> Option<u32> {
        self.metadata.options.max_attempts().or(default)
    }

    /// Whether the job may be what crashes its workers. One crash is rarely the job's fault, so it is enough only if another
    /// would dead-letter the job.
    pub(super) fn is_suspect(&self, max_attempts: Option<u32>) -> bool {
        let crashes = self.crashes();
        crashes >= 2 || crashes == 1 && self.is_last_attempt(max_attempts)
    }

    /// Returns how long a suspect may keep its worker from running other jobs. The time triples with each crash, so that restarts
    /// cost seconds, and a job that crashes its workers late is soon isolated for long enough.
    pub(super) fn isolation_ms(&self, is_last_attempt: bool) -> u32 {
        const FIRST_MS: u32 = 2000;
        const LAST_ATTEMPT_MS_MIN: u32 = 15_000;
        let grown = FIRST_MS.saturating_mul(3_u32.saturating_pow(self.crashes().saturating_sub(2)));
        match is_last_attempt {
            true => grown.max(LAST_ATTEMPT_MS_MIN),
            false => grown,
        }
    }

    /// Number of abandoned attempts since the last reported outcome.
    pub(super) fn crashes(&self) -> u32 {
        self.abandoned()
            .saturating_add(self.metadata.options.crashes)
    }

    /// Returns what to do with a newly claimed job instead of delivering it, because earlier workers abandoned it.
    ///
    /// A job that has used up its attempts is dead-lettered. A job that was abandoned on its first attempt is delivered at once,
    /// because the job is rarely at fault. After any later abandoned attempt it backs off, so that a job that crashes its workers
    /// cannot block the queue.
    pub fn overdue(
        &self,
        policy: &Policy,
        last_worker: impl FnOnce() -> Bytes,
        now: u64,
        random: u64,
    ) -> Option<Disposition> {
        let (previous, abandoned) = (self.attempt - 1, self.abandoned());
        let is_exhausted = self
            .max_attempts(policy.attempts)
            .is_some_and(|max| previous >= max);
        if !is_exhausted && (abandoned == 0 || previous < 2) {
            return None;
        }
        let reason = match (abandoned, &self.metadata.error) {
            (0, Some(error)) => error.clone(),
            _ => {
                let what = match abandoned {
                    1 => "abandoned by its worker".to_owned(),
                    _ => format!("abandoned by {abandoned} workers in a row"),
                };
                match &*String::from_utf8_lossy(&last_worker()) {
                    "" => what,
                    last => format!("{what} (last worker: {last})"),
                }
            }
        };
        let metadata = self.metadata.failed(previous, &reason);
        Some(match is_exhausted {
            true => Disposition::Dead(metadata.died_at(now)),
            false => Disposition::Retry(
                now.saturating_add(policy.retry_ms(previous, random)),
                metadata,
            ),
        })
    }

    /// Number of attempts since the last failure that ended without an outcome.
    pub(super) fn abandoned(&self) -> u32 {
        (self.attempt - 1).saturating_sub(self.metadata.failures)
    }

    /// Fails this attempt and retries the job at `due`.
    pub fn retry(&self, reason: &str, due: u64) -> Disposition {
        Disposition::Retry(due, self.metadata.failed(self.attempt, reason))
    }

    /// Fails this attempt and dead-letters the job.
    pub fn dead_letter(&self, reason: &str, now: u64) -> Disposition {
        Disposition::Dead(self.metadata.failed(self.attempt, reason).died_at(now))
    }

    /// Returns the transaction that puts the job back at its old position without counting the attempt.
    pub fn release(&self, keys: &Keys) -> TxnRequest {
        let claim = keys.key(Dir::Claim, &self.id);
        when(vec![if_created(&claim, self.token)], self.unclaim(keys))
    }

    fn unclaim(&self, keys: &Keys) -> Vec<RequestOp> {
        let mut ops = vec![delete(&keys.key(Dir::Claim, &self.id))];
        if self.has_attempt_key {
            ops.push(delete(&keys.key(Dir::Attempt, &self.id)));
        }
        ops
    }
}

/// The outcome of an attempt.
#[derive(Clone, Debug)]
pub enum Disposition {
    /// Delete the job.
    Ack,
    /// Delay the job until this Unix time in milliseconds. It keeps its deduplication key and still blocks its group.
    Retry(u64, JobMetadata),
    /// Dead-letter the job. Like `Ack`, this frees its deduplication key and unblocks its group.
    Dead(JobMetadata),
}

impl Disposition {
    /// The metadata with which the job stays in the queue, if it does.
    pub fn metadata_mut(&mut self) -> Option<&mut JobMetadata> {
        match self {
            Self::Ack => None,
            Self::Retry(_, metadata) | Self::Dead(metadata) => Some(metadata),
        }
    }
}

/// One job's part of a [`finish`] transaction.
#[derive(Debug)]
pub struct Finish {
    /// The job.
    pub job: HeldJob,
    disposition: Disposition,
    results: Vec<RequestOp>,
    successor: Option<Successor>,
}

/// The job that becomes available when the head of a group leaves it.
#[derive(Debug)]
pub(super) struct Successor {
    /// Its id and its key in [`Dir::Group`]; `None` if the group has no other job.
    pub next: Option<(String, KeyValue)>,
    /// Holds while `next` is accurate.
    pub unchanged: Compare,
}

impl Successor {
    /// Finds the successor of the job `id` among the two oldest members of its group, which were `found` at `revision`.
    pub fn of(keys: &Keys, group: &str, id: &str, found: &[KeyValue], revision: i64) -> Self {
        let (own, members) = (keys.member(group, id), keys.members(group, 0));
        let next = found.iter().find(|member| member.key != own);
        let unchanged = match next {
            Some(next) => if_created(&next.key, next.create_revision),
            None => Compare {
                result: CompareResult::Less.into(),
                ..over(if_created(&members.key, revision + 1), members.range_end)
            },
        };
        let next = next.and_then(|next| {
            let segment = String::from_utf8_lossy(next.key.strip_prefix(&members.key[..])?);
            Some((id::from_segment(&segment), next.clone()))
        });
        Self { next, unchanged }
    }
}

impl Finish {
    /// `results` are the worker's own writes, which commit atomically with the disposition.
    pub fn new(job: HeldJob, disposition: Disposition, results: Vec<RequestOp>) -> Self {
        Self {
            job,
            disposition,
            results,
            successor: None,
        }
    }

    /// The group that the job leaves, if any.
    pub fn group(&self) -> Option<&str> {
        let leaves = !matches!(self.disposition, Disposition::Retry(..));
        self.job.metadata.group.as_deref().filter(|_| leaves)
    }

    /// Returns the read, if one is needed, whose result must be passed to [`set_successor`](Self::set_successor) before each
    /// call of [`finish`].
    pub fn successor_request(&self, keys: &Keys) -> Option<RangeRequest> {
        Some(keys.members(self.group()?, 2))
    }

    /// Records the head of the job's group as read at `revision`, and returns the successor's id and key.
    pub fn set_successor(
        &mut self,
        keys: &Keys,
        found: &[KeyValue],
        revision: i64,
    ) -> Option<&(String, KeyValue)> {
        let group = self.group()?;
        let successor = Successor::of(keys, group, &self.job.id, found, revision);
        self.successor.insert(successor).next.as_ref()
    }

    /// Whether the claim is gone, given the response to a failed [`finish`] in which this job had position `index`.
    pub fn is_lost(&self, failed: &TxnResponse, index: usize) -> bool {
        let claim = pairs(failed, index).first();
        claim.is_none_or(|claim| claim.create_revision != self.job.token)
    }

    /// Returns the job's operations in a step, which has checked its claim.
    pub(super) fn unguarded_ops(&self, keys: &Keys) -> Vec<RequestOp> {
        self.ops(keys, &self.results)
    }

    /// Returns the operations that end the claim, with `results` directly after the removal of the job's entry.
    fn ops(&self, keys: &Keys, results: &[RequestOp]) -> Vec<RequestOp> {
        let (job, id) = (&self.job, self.job.id.as_str());
        let key = |dir| keys.key(dir, id);
        let mut ops = job.unclaim(keys);
        match (&job.plain_payload, &self.disposition) {
            (Some(_), Disposition::Ack) => ops.push(delete(&key(Dir::Job))),
            (Some(payload), _) => {
                ops.extend([
                    delete(&key(Dir::Job)),
                    put(&key(Dir::Body), payload.clone(), 0),
                ]);
            }
            (None, Disposition::Ack) => {
                ops.extend([delete(&key(Dir::Item)), delete(&key(Dir::Body))])
            }
            (None, _) => ops.push(delete(&key(Dir::Item))),
        }
        ops.extend_from_slice(results);
        match &self.disposition {
            Disposition::Ack => {}
            Disposition::Retry(due, metadata) => {
                ops.push(put(&keys.later(*due, id), metadata.encode(), 0))
            }
            Disposition::Dead(metadata) => ops.push(put(&key(Dir::Dead), metadata.encode(), 0)),
        }
        if let Some(dedup_key) = &job.metadata.key
            && !matches!(self.disposition, Disposition::Retry(..))
        {
            ops.push(delete(&keys.key(Dir::Dedup, dedup_key)));
        }
        if let Some(group) = self.group() {
            // Without the successor, the rest of the group would stay blocked for ever.
            let successor = self
                .successor
                .as_ref()
                .expect("the successor of a grouped job must be read first");
            ops.push(delete(&keys.member(group, id)));
            if let Some((id, member)) = &successor.next {
                ops.push(put(&keys.key(Dir::Item, id), member.value.clone(), 0));
            }
        }
        ops
    }
}

/// Returns the transaction that finishes all of these jobs or none.
///
/// If it fails, the caller drops the jobs that are [lost](Finish::is_lost) and tries again. If none is lost, a group has changed.
pub fn finish(keys: &Keys, jobs: &[Finish]) -> TxnRequest {
    assert!(jobs.len() <= BATCH_MAX, "finishing {} jobs", jobs.len());
    let mut txn = TxnRequest::default();
    for finish in jobs {
        let claim = keys.key(Dir::Claim, &finish.job.id);
        let mut ops = finish.ops(keys, &[]);
        ops.extend_from_slice(&finish.results);
        match jobs.len() {
            1 => txn.success = ops,
            // A nested transaction counts as one operation of its parent.
            _ => txn.success.push(nested(when(Vec::new(), ops))),
        }
        txn.compare.push(if_created(&claim, finish.job.token));
        txn.failure.push(range(RangeRequest {
            key: claim,
            keys_only: true,
            ..RangeRequest::default()
        }));
    }
    let successors = jobs.iter().filter_map(|job| job.successor.as_ref());
    txn.compare
        .extend(successors.map(|it| it.unchanged.clone()));
    txn
}
