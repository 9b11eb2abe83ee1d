//! Claiming jobs for a worker, and resuming its claims after a retry or failover.

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{PutRequest, TxnResponse};
use baton_proto::log::{
    Caller, QueueClaim, QueueDelivery, QueueFinish, QueueStep, QueueStepResult,
};
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::policy::DEFAULT_ATTEMPTS;
use baton_recipes_core::job_queue::step::RULES_LEVEL;
use baton_recipes_core::job_queue::{Dir, Policy};
use baton_recipes_core::priority::Priority;
use baton_recipes_core::txn::{self, if_created};
use batond_base::core_thread;
use batond_replication::core::Committed;
use batond_replication::core::proposal::INTERNAL_CALLER;
use bytes::Bytes;

use super::detached::Detached;
use super::queue::{Queue, read_state};
use super::step::rules;
use crate::Coordinator;
use crate::locks::wait_queue::{self, KeyRef};
use crate::rpc::error::RpcError;

/// A job and its claim. Dropping it releases the claim. That counts as an attempt if the job was
/// [delivered](Self::delivered), or if its attempt key also counts an earlier crash.
#[derive(Debug)]
pub(crate) struct ClaimedJob {
    pub claim: Bytes,
    pub job: pb::Job,
    pub key_ref: KeyRef,
}

impl ClaimedJob {
    /// Records that the worker has received the job.
    pub(crate) fn delivered(&self) {
        self.key_ref.set_companion(None);
    }
}

/// The fate of a resumed claim when its [`ClaimedJob`] is dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resumed {
    /// The claim stays, because the worker may have received the job from another attempt of the call.
    Keep,
    Release,
}

/// The outcome of a step for one worker.
#[derive(Debug, Default)]
pub(crate) struct Claimed {
    pub jobs: Vec<ClaimedJob>,
    pub policy: Policy,
    /// Empty for a handoff.
    pub result: QueueStepResult,
}

impl Queue {
    /// Commits `finish` and `claim` in one step, with `note` as its dedup note.
    ///
    /// If the call is cancelled, the jobs are returned. Claims whose outcome is unknown expire with the lease.
    pub(crate) async fn claim(
        &self,
        coordinator: &Coordinator,
        caller: Caller,
        finish: Vec<QueueFinish>,
        claim: Option<QueueClaim>,
        note: i64,
    ) -> Result<Claimed, RpcError> {
        let step = QueueStep {
            finish,
            claims: Vec::from_iter(claim),
            ..self.empty_step(coordinator)
        };
        let (queue, coordinator) = (self.clone(), coordinator.clone());
        Detached::new(async move {
            let outcome = queue.step(&coordinator, &caller, step, &note).await?;
            Ok(Claimed {
                jobs: queue.adopt(&coordinator, outcome.jobs),
                policy: outcome.policy,
                result: outcome.result,
            })
        })
        .await
    }

    /// Takes responsibility for claims that a step has just made.
    pub(super) fn adopt(&self, coordinator: &Coordinator, jobs: Vec<pb::Job>) -> Vec<ClaimedJob> {
        let adopt = |job: pb::Job| {
            let (attempt, token) = (self.keys.key(Dir::Attempt, &job.id), job.fencing_token);
            let claimed = self.own(coordinator, job, token);
            claimed.key_ref.set_companion(Some(attempt));
            claimed
        };
        jobs.into_iter().map(adopt).collect()
    }

    fn own(&self, coordinator: &Coordinator, job: pb::Job, mod_revision: i64) -> ClaimedJob {
        let claim = self.keys.key(Dir::Claim, &job.id);
        let revisions = wait_queue::Claim {
            create_revision: job.fencing_token,
            mod_revision,
            held_before: false,
        };
        ClaimedJob {
            key_ref: coordinator.wait_queues.own(&claim, revisions),
            claim,
            job,
        }
    }

    /// Waits until the member begins to shut down, and then stops counting the claim as an attempt. The worker is not at fault
    /// if it fails to resume its hold on another member.
    pub(crate) async fn excuse_on_shutdown(&self, coordinator: &Coordinator, job: &pb::Job) {
        let mut is_shutting_down = coordinator.job_queues.is_shutting_down.subscribe();
        let _ = is_shutting_down.wait_for(|it| *it).await;
        // An older key also counts earlier attempts, and stays.
        let attempt = self.keys.key(Dir::Attempt, &job.id);
        let is_own = if_created(&attempt, job.fencing_token);
        let txn = txn::when(vec![is_own], vec![txn::delete(&attempt)]);
        if let Err(error) = coordinator.core().propose(INTERNAL_CALLER, txn).await {
            tracing::debug!(%error, job = job.id, "cannot reset the attempt of a held job");
        }
    }

    /// Returns the first claim of `lease` with this fencing token. `attempts` is the worker's
    /// limit, or 0 for that of the policy.
    pub(crate) fn claim_of(
        &self,
        coordinator: &Coordinator,
        lease: i64,
        fencing_token: i64,
        attempts: u32,
    ) -> Result<Option<QueueDelivery>, RpcError> {
        let attempts = match attempts {
            _ if rules(coordinator) < RULES_LEVEL => 0,
            0 => self
                .policy(coordinator)?
                .attempts
                .unwrap_or(DEFAULT_ATTEMPTS),
            attempts => attempts,
        };
        let state = coordinator.core().stale_state();
        let mut keys = state.lease(lease).into_iter().flat_map(|it| it.keys.iter());
        let id = keys.find_map(|key| {
            let id = self.keys.id(Dir::Claim, key)?;
            (state.create_revision(key) == Some(fencing_token)).then_some(id)
        });
        Ok(id.map(|id| QueueDelivery {
            lease,
            waiter: 0,
            fencing_token,
            ids: vec![id.to_owned()],
            attempts,
        }))
    }

    /// Takes over the claims of a delivery that its lease still has. Resuming is not a new attempt.
    pub(crate) async fn resume(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        mut delivery: QueueDelivery,
        resumed: Resumed,
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        delivery.ids.retain(|id| {
            let (claim, state) = (
                self.keys.key(Dir::Claim, id),
                coordinator.core().stale_state(),
            );
            state.create_revision(&claim) == Some(delivery.fencing_token)
                && state.lease_of(&claim) == Some(delivery.lease)
        });
        if delivery.ids.is_empty() {
            return Ok(Vec::new());
        }
        // The jobs may be large, and come from the state store.
        core_thread::leave().await;
        let (queue, coordinator, caller) = (self.clone(), coordinator.clone(), caller.clone());
        Detached::new(async move {
            // The call that made the claims may be about to release them, which it does only if they were not rewritten.
            let revision = queue
                .attach(&coordinator, &caller, &delivery)
                .await?
                .revision;
            let jobs = read_state(&coordinator, |state, values| {
                state.delivered_jobs(&queue.keys, &delivery, values)
            })?;
            let own = |job| {
                let claimed = queue.own(&coordinator, job, revision);
                claimed.delivered();
                if resumed == Resumed::Keep {
                    claimed.key_ref.keep();
                }
                claimed
            };
            Ok(jobs.into_iter().map(own).collect())
        })
        .await
    }

    /// Rewrites each claim of `delivery` that still has its fencing token, and attaches it to the delivery's lease. Each claim
    /// is a nested transaction.
    pub(super) async fn attach(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        delivery: &QueueDelivery,
    ) -> Result<Committed<TxnResponse>, RpcError> {
        let rewrite = |id: &String| {
            let key = self.keys.key(Dir::Claim, id);
            let is_held = if_created(&key, delivery.fencing_token);
            let put = txn::op(Request::RequestPut(PutRequest {
                key,
                lease: delivery.lease,
                ignore_value: true,
                ..PutRequest::default()
            }));
            txn::nested(txn::when(vec![is_held], vec![put]))
        };
        let txn = txn::when(Vec::new(), delivery.ids.iter().map(rewrite).collect());
        let rpc = &coordinator.rpc;
        rpc.write_planned(caller, txn, Priority::Release, 0).await
    }
}
