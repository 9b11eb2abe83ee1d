//! The DeadJobs, ReviveJobs and DiscardJobs RPCs.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::error::Reason;
use baton_recipes_core::job_queue::manage::Bulk;
use baton_recipes_core::job_queue::{
    Dir, JobMetadata, Keys, dead_letters, discard, independent_len, revive_by_id,
};
use batond_replication::core::scan;
use futures_util::future::join_all;

use super::manage;
use super::queue::Queue;
use crate::common::dedup::{after_partial_effect, part, with_note};
use crate::rpc::error::RpcError;
use crate::{Coordinator, read};

const DEFAULT_PAGE_SIZE: usize = 100;
/// Maximum number of jobs that one call changes concurrently.
const BATCH_JOBS: usize = 50;

impl Queue {
    /// Lists dead jobs in id order, starting after the id `after` unless that is empty.
    pub async fn dead(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        after: &str,
        limit: u32,
    ) -> Result<Vec<pb::DeadJob>, RpcError> {
        let limit = match limit {
            0 => DEFAULT_PAGE_SIZE,
            limit => limit as usize,
        };
        let request = dead_letters(&self.keys, Some(after).filter(|id| !id.is_empty()), limit);
        coordinator.core().read_barrier().await?;
        let core = coordinator.core();
        let mut ticket = core.read_ticket(caller);
        let (entries, _) = scan::range_with(core, caller, &request, &mut ticket).await?;
        let (mut dead, mut bytes) = (Vec::new(), 0);
        for entry in entries.kvs {
            let Some(id) = self.keys.id(Dir::Dead, &entry.key) else {
                continue;
            };
            // The job may have left the queue since the scan.
            let Some(body) = read(coordinator, caller, &self.keys.key(Dir::Body, id)).await? else {
                continue;
            };
            bytes += entry.value.len() + body.value.len();
            // A charge would compete with the reads of the next bodies, and fail as if others were busy.
            ticket.check_size(bytes)?;
            let metadata = JobMetadata::decode(&entry.value);
            dead.push(pb::DeadJob {
                since_ms: metadata.died.unwrap_or_default(),
                job: Some(pb::Job {
                    superseded: metadata.is_superseded(),
                    ..metadata.into_proto(id.to_owned(), body.value)
                }),
            });
        }
        Ok(dead)
    }

    /// Requeues the dead jobs with these ids, or all, and returns how many.
    pub async fn revive(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        ids: &[String],
        all: bool,
        force: bool,
    ) -> Result<u32, RpcError> {
        if all && force {
            let why = "`force` cannot be combined with `all`: list the superseded jobs in `ids`";
            return Err(RpcError::InvalidQueueRequest(why.into()));
        }
        if selects_all(ids, all)? {
            return self.change_all(coordinator, caller, Bulk::revive).await;
        }
        self.authorize(coordinator, caller)?;
        let barrier = coordinator.core().read_barrier().await?;
        let order = manage::prepare_revival(coordinator, barrier, caller, self, ids).await?;
        let revive = |id: &str, entry: &KeyValue| revive_by_id(&self.keys, id, entry, force);
        self.change_dead(coordinator, caller, ids, &order, true, revive)
            .await
    }

    /// Deletes the dead jobs with these ids, or all, and returns how many.
    pub async fn discard(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        ids: &[String],
        all: bool,
    ) -> Result<u32, RpcError> {
        if selects_all(ids, all)? {
            let purge = |keys, until| Bulk::purge(keys, &[pb::JobState::Dead], until);
            return self.change_all(coordinator, caller, purge).await;
        }
        self.authorize(coordinator, caller)?;
        coordinator.core().read_barrier().await?;
        let discard = |id: &str, entry: &KeyValue| Some(discard(&self.keys, id, entry));
        let order = Vec::from_iter(0..ids.len());
        self.change_dead(coordinator, caller, ids, &order, false, discard)
            .await
    }

    /// Runs `bulk` and returns how many jobs changed.
    async fn change_all(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        bulk: fn(Keys, i64) -> Bulk,
    ) -> Result<u32, RpcError> {
        let count = manage::bulk(coordinator, caller, self, bulk).await?;
        Ok(u32::try_from(count).unwrap_or(u32::MAX))
    }

    /// Runs one deduplicated `transition` for each dead job in `ids`, and returns how many jobs
    /// changed. The transactions share Raft entries. If they `enqueue`, a job starts only after the
    /// earlier ones with its group or deduplication key have committed.
    async fn change_dead(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        ids: &[String],
        order: &[usize],
        enqueue: bool,
        transition: impl Fn(&str, &KeyValue) -> Option<TxnRequest>,
    ) -> Result<u32, RpcError> {
        let mut count = 0;
        let fail = |error, count| match count {
            0 => error,
            _ => after_partial_effect(error),
        };
        for numbers in order.chunks(BATCH_JOBS) {
            let (mut txns, mut metadata) = (Vec::new(), Vec::new());
            for &number in numbers {
                let key = self.keys.key(Dir::Dead, &ids[number]);
                let entry = read(coordinator, caller, &key).await;
                let entry = entry.map_err(|error| fail(error, count))?;
                let enqueued = entry.as_ref().filter(|_| enqueue);
                metadata.push(
                    enqueued.map_or_else(JobMetadata::default, |it| JobMetadata::decode(&it.value)),
                );
                txns.push((number, entry.and_then(|it| transition(&ids[number], &it))));
            }
            while !txns.is_empty() {
                let len = independent_len(metadata.iter());
                metadata.drain(..len);
                let batch: Vec<_> = txns
                    .drain(..len)
                    .map(|(number, txn)| change_one(coordinator, caller, number, txn))
                    .collect();
                let results = coordinator.core().sharing_entries(join_all(batch)).await;
                count += results.iter().flatten().sum::<u32>();
                // The refusal of one job must not hide that another may have changed.
                let errors = results.into_iter().filter_map(Result::err);
                if let Some(error) = errors.min_by_key(|it| it.reason() != Reason::OutcomeUnknown) {
                    return Err(fail(error, count));
                }
            }
        }
        Ok(count)
    }
}

/// Runs the transaction of the job at position `number` of a call, unless an earlier attempt of the
/// call has changed the job. Returns 1 if the job has changed, and 0 otherwise.
async fn change_one(
    coordinator: &Coordinator,
    caller: &Caller,
    number: usize,
    txn: Option<TxnRequest>,
) -> Result<u32, RpcError> {
    let caller = part(caller, number);
    let write = async {
        let Some(txn) = txn else { return Ok(0) };
        let caller = with_note(&caller, &1_u32);
        let response = coordinator.rpc.write(&caller, txn).await?;
        Ok(u32::from(response.succeeded))
    };
    coordinator.deduplicate(&caller, write).await
}

/// Whether a request selects all dead jobs. Fails if such a request also lists `ids`.
fn selects_all(ids: &[String], all: bool) -> Result<bool, RpcError> {
    if all && !ids.is_empty() {
        let why = "`all` cannot be combined with `ids`";
        return Err(RpcError::InvalidQueueRequest(why.into()));
    }
    Ok(all)
}
