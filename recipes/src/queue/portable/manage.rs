//! The management RPCs, as the operations of [`manage`] on etcd's API.

use baton_client::mvccpb::KeyValue;
use baton_client::pb::{TxnRequest, TxnResponse};
use baton_client::{Client, Code, Error as ClientError, Get, Refusal, Txn, v1};
use baton_recipes_core::job_queue::manage::{
    self, Action, Bulk, ById, ManageError, Names, Reader, Revival,
};
use baton_recipes_core::job_queue::{Dir, Keys, discard, revive_by_id};
use bytes::Bytes;

use super::check_enforceable;
use crate::Error;
use crate::queue::mode::unsupported;
use crate::response::revision;
use crate::wall_clock::now_ms;

/// A client as the store of the operations.
struct Store<'a>(&'a Client);

impl Reader for Store<'_> {
    type Error = Error;

    async fn read(&self, request: TxnRequest) -> Result<(TxnResponse, i64), Error> {
        let response = self.0.txn(Txn { request }).await?;
        let revision = revision(response.header.as_ref());
        Ok((response, revision))
    }

    async fn indexed_keys(&self, _: &Keys, _: &[String]) -> Result<Option<Vec<Bytes>>, Error> {
        Ok(None)
    }

    fn error(error: ManageError) -> Error {
        match error {
            ManageError::NoEntry { .. } => ClientError::Malformed(error.to_string()).into(),
            _ => Error::Invalid(error.to_string()),
        }
    }
}

pub(in crate::queue) async fn list_queues(client: &Client) -> Result<Vec<v1::QueueInfo>, Error> {
    let (store, mut names, mut queues) = (Store(client), Names::after(None), Vec::new());
    while let Some(keys) = manage::next_queue(&store, &mut names).await? {
        queues.push(manage::info(&store, &keys).await?);
    }
    Ok(queues)
}

/// Serves the management calls of one queue, with the names and messages of the RPCs.
pub(in crate::queue) struct Manager<'a> {
    store: Store<'a>,
    keys: &'a Keys,
}

impl<'a> Manager<'a> {
    pub fn new(client: &'a Client, keys: &'a Keys) -> Self {
        let store = Store(client);
        Self { store, keys }
    }

    async fn write(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        Ok(self.store.0.txn(Txn { request }).await?)
    }

    pub async fn get_queue(&self, _: v1::GetQueueRequest) -> Result<v1::QueueInfo, Error> {
        manage::info(&self.store, self.keys).await
    }

    pub async fn list_jobs(
        &self,
        request: v1::ListJobsRequest,
    ) -> Result<v1::ListJobsResponse, Error> {
        self.check_unfiltered([&request.tenant, &request.set])?;
        manage::jobs(&self.store, self.keys, &request, now_ms()).await
    }

    pub async fn get_job(&self, request: v1::GetJobRequest) -> Result<v1::JobInfo, Error> {
        let job = manage::job(&self.store, self.keys, &request.id, now_ms()).await?;
        let missing = Refusal::new(Code::NotFound, format!("job {} not found", request.id));
        job.ok_or_else(|| ClientError::Refused(missing).into())
    }

    pub async fn set_queue_policy(
        &self,
        request: v1::SetQueuePolicyRequest,
    ) -> Result<v1::SetQueuePolicyResponse, Error> {
        let changes = request.policy.unwrap_or_default().into();
        check_enforceable(self.keys.name(), &changes)?;
        if changes.dead_retention_ms.is_some() {
            return Err(unsupported(
                self.keys.name(),
                "the policy setting dead_retention",
            ));
        }
        loop {
            let (stored, revision) = manage::stored_policy(&self.store, self.keys).await?;
            let policy = stored.updated(changes, &request.unset, request.reset);
            let policy = policy.map_err(|error| Error::Invalid(error.to_string()))?;
            let txn = manage::set_policy(self.keys, stored, policy, revision);
            if self.write(txn).await?.succeeded {
                let policy = Some(policy.into());
                return Ok(v1::SetQueuePolicyResponse { policy });
            }
        }
    }

    pub async fn pause_queue(
        &self,
        _: v1::PauseQueueRequest,
    ) -> Result<v1::PauseQueueResponse, Error> {
        self.write(manage::pause(self.keys)).await?;
        Ok(v1::PauseQueueResponse {})
    }

    pub async fn resume_queue(
        &self,
        _: v1::ResumeQueueRequest,
    ) -> Result<v1::ResumeQueueResponse, Error> {
        self.write(manage::resume(self.keys)).await?;
        Ok(v1::ResumeQueueResponse {})
    }

    pub async fn cancel_jobs(
        &self,
        request: v1::CancelJobsRequest,
    ) -> Result<v1::CancelJobsResponse, Error> {
        let (cancelled, skipped) = self.by_id(Action::Cancel, request.ids).await?;
        Ok(v1::CancelJobsResponse { cancelled, skipped })
    }

    pub async fn run_jobs_now(
        &self,
        request: v1::RunJobsNowRequest,
    ) -> Result<v1::RunJobsNowResponse, Error> {
        let (promoted, skipped) = self.by_id(Action::RunNow, request.ids).await?;
        Ok(v1::RunJobsNowResponse { promoted, skipped })
    }

    pub async fn purge_queue(
        &self,
        request: v1::PurgeQueueRequest,
    ) -> Result<v1::PurgeQueueResponse, Error> {
        self.check_unfiltered([&request.tenant, &request.set])?;
        let states: Vec<_> = request.states().collect();
        let purged = self.bulk(|keys, until| Bulk::purge(keys, &states, until));
        Ok(v1::PurgeQueueResponse {
            purged: purged.await?,
        })
    }

    pub async fn revive_jobs(
        &self,
        request: v1::ReviveJobsRequest,
    ) -> Result<v1::ReviveJobsResponse, Error> {
        let revived = match request.all {
            true => self.bulk(Bulk::revive).await?,
            false => {
                let mut revival = Revival::of(&self.store, self.keys, &request.ids).await?;
                while let Some(txn) = revival.next_supersession(&self.store).await? {
                    self.write(txn).await?;
                }
                let order = revival.order(&request.ids).into_iter();
                let ids: Vec<_> = order.map(|at| request.ids[at].clone()).collect();
                let revive =
                    |id: &str, entry: &KeyValue| revive_by_id(self.keys, id, entry, request.force);
                self.for_each_dead(&ids, revive).await?
            }
        };
        Ok(v1::ReviveJobsResponse {
            revived: saturated(revived),
        })
    }

    pub async fn discard_jobs(
        &self,
        request: v1::DiscardJobsRequest,
    ) -> Result<v1::DiscardJobsResponse, Error> {
        let discarded = match request.all {
            true => {
                self.bulk(|keys, until| Bulk::purge(keys, &[v1::JobState::Dead], until))
                    .await?
            }
            false => {
                let discard = |id: &str, entry: &KeyValue| Some(discard(self.keys, id, entry));
                self.for_each_dead(&request.ids, discard).await?
            }
        };
        Ok(v1::DiscardJobsResponse {
            discarded: saturated(discarded),
        })
    }

    fn check_unfiltered(&self, filters: [&Option<String>; 2]) -> Result<(), Error> {
        match filters {
            [None, None] => Ok(()),
            _ => Err(unsupported(self.keys.name(), "tenants or sets")),
        }
    }

    /// Returns the number of changed jobs, and the IDs of the others.
    async fn by_id(&self, action: Action, ids: Vec<String>) -> Result<(u32, Vec<String>), Error> {
        let mut change = ById::new(self.keys.clone(), action, ids).map_err(Store::error)?;
        let run = async {
            while let Some(batch) = change.next(&self.store).await? {
                if self.write(batch.txn).await?.succeeded {
                    change.record(&batch.jobs);
                }
            }
            Ok(())
        };
        let result = run.await;
        let changed = counted(result, change.changed().count() as u64)?;
        Ok((
            saturated(changed),
            change.skipped().map(str::to_owned).collect(),
        ))
    }

    async fn bulk(&self, start: impl FnOnce(Keys, i64) -> Bulk) -> Result<u64, Error> {
        let until = Bulk::revision(&self.store, self.keys).await?;
        let (mut bulk, mut count) = (start(self.keys.clone(), until), 0);
        let run = async {
            while let Some(txn) = bulk.next(&self.store).await? {
                count += bulk.record(&self.write(txn).await?);
            }
            Ok(())
        };
        counted(run.await, count)
    }

    /// Runs one transaction for each job that is dead, and returns how many succeeded.
    async fn for_each_dead(
        &self,
        ids: &[String],
        transition: impl Fn(&str, &KeyValue) -> Option<TxnRequest>,
    ) -> Result<u64, Error> {
        let mut count = 0;
        let run = async {
            for id in ids {
                let found = self
                    .store
                    .0
                    .get(Get::key(self.keys.path(Dir::Dead, id)))
                    .await?;
                if let Some(txn) = found.kvs.first().and_then(|entry| transition(id, entry)) {
                    count += u64::from(self.write(txn).await?.succeeded);
                }
            }
            Ok(())
        };
        counted(run.await, count)
    }
}

/// Returns the number of changed `jobs`, or adds it to the error.
fn counted(result: Result<(), Error>, jobs: u64) -> Result<u64, Error> {
    result.map(|()| jobs).map_err(|error| match jobs {
        0 => error,
        _ => Error::PartlyApplied {
            jobs,
            source: Box::new(error),
        },
    })
}

fn saturated(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
