//! The DeadJobs, ReviveJobs and DiscardJobs RPCs.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::manage::Bulk;
use baton_recipes_core::job_queue::{Dir, JobMetadata, Keys, dead_letters, discard, revive_by_id};
use batond_replication::core::scan;

use super::manage;
use super::queue::Queue;
use crate::common::dedup::{after_partial_effect, part, with_note};
use crate::rpc::error::RpcError;
use crate::{Coordinator, read};

const DEFAULT_PAGE_SIZE: usize = 100;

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
            ticket.charge(bytes)?;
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
        self.change_dead(coordinator, caller, ids, order, revive)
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
        self.change_dead(coordinator, caller, ids, 0..ids.len(), discard)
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

    /// Runs one deduplicated `transition` for each dead job in `ids`. Returns how many jobs changed.
    async fn change_dead(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        ids: &[String],
        order: impl IntoIterator<Item = usize>,
        transition: impl Fn(&str, &KeyValue) -> Option<TxnRequest>,
    ) -> Result<u32, RpcError> {
        let mut count = 0;
        for number in order {
            let (caller, id) = (part(caller, number), &ids[number]);
            let one = async {
                let key = self.keys.key(Dir::Dead, id);
                let entry = read(coordinator, &caller, &key).await?;
                let Some(txn) = entry.and_then(|entry| transition(id, &entry)) else {
                    return Ok(0);
                };
                let response = coordinator
                    .rpc
                    .write(&with_note(&caller, &1_u32), txn)
                    .await?;
                Ok(u32::from(response.succeeded))
            };
            count += match coordinator.deduplicate::<u32>(&caller, one).await {
                Err(error) if count > 0 => return Err(after_partial_effect(error)),
                changed => changed?,
            };
        }
        Ok(count)
    }
}

/// Whether a request selects all dead jobs. Fails if such a request also lists `ids`.
fn selects_all(ids: &[String], all: bool) -> Result<bool, RpcError> {
    if all && !ids.is_empty() {
        let why = "`all` cannot be combined with `ids`";
        return Err(RpcError::InvalidQueueRequest(why.into()));
    }
    Ok(all)
}
