//! The visibility timeout of polling workers, and the ExtendJobs and ExtendJob RPCs.
//!
//! The timeout is the TTL of the claims' lease. Once a call has returned, only the worker renews that lease.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::queue_finish::Action;
use baton_proto::log::{Caller, QueueDelivery, QueueFinish};
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::policy::DEFAULT_TIME_LIMIT_MS;
use baton_recipes_core::job_queue::{Dir, id};
use baton_recipes_core::txn::response;
use baton_recipes_core::wait_queue::keys::is_marker;
use baton_state_machine::{Access, State};
use batond_base::clock::uptime;
use parking_lot::Mutex;

use super::queue::{Queue, read_state};
use crate::Coordinator;
use crate::common::lease::{Session, millis};
use crate::rpc::error::RpcError;

/// A renewal also serves the calls that follow within this time, or within 1% of the TTL if that is shorter.
const RECENT: Duration = Duration::from_millis(100);
/// Interval at which all renewals are forgotten.
const FORGET_INTERVAL: Duration = Duration::from_secs(5);

/// The sessions that this member has recently renewed. A busy worker would otherwise cost the leader a renewal for each job.
#[derive(Default)]
pub(super) struct RecentRenewals(Mutex<(Duration, BTreeMap<i64, Arc<Session>>)>);

impl RecentRenewals {
    fn get(&self, lease: i64) -> Option<Arc<Session>> {
        let session = self.0.lock().1.get(&lease).cloned()?;
        (age(&session) < RECENT.min(session.ttl / 100)).then_some(session)
    }

    fn insert(&self, session: Session) -> Arc<Session> {
        let (session, now) = (Arc::new(session), uptime());
        let (forgotten_at, sessions) = &mut *self.0.lock();
        if now > *forgotten_at + FORGET_INTERVAL {
            *forgotten_at = now;
            sessions.clear();
        }
        sessions.insert(session.lease, Arc::clone(&session));
        session
    }
}

/// The lease of one TakeJobs or NextJobs call.
pub(super) struct Visibility<'a> {
    coordinator: &'a Coordinator,
    queue: &'a Queue,
    pub caller: Caller,
    /// 0 if the call has no lease yet.
    pub lease: i64,
    /// The request's timeout, or 0 for that of the policy.
    pub time_limit_ms: u32,
    pub client_renews: bool,
    /// Set once the server has granted or renewed `lease`.
    pub session: Option<Arc<Session>>,
}

impl<'a> Visibility<'a> {
    pub(super) fn new(
        coordinator: &'a Coordinator,
        queue: &'a Queue,
        caller: Caller,
        request: &pb::NextJobsRequest,
    ) -> Self {
        Self {
            coordinator,
            queue,
            caller,
            lease: request.session,
            time_limit_ms: request.time_limit_ms,
            client_renews: request.client_renews,
            session: None,
        }
    }

    /// Switches to another lease, or to none.
    pub(super) fn set(&mut self, lease: i64) {
        if lease != self.lease {
            (self.lease, self.session) = (lease, None);
        }
    }

    /// Provides a lease to claim with, which this member believes to exist. The call is about to end `ending` claims.
    pub(super) async fn prepare(&mut self, ending: usize) -> Result<(), RpcError> {
        let coordinator = self.coordinator;
        coordinator
            .rpc
            .check_lease(&self.caller, Access::Write, self.lease)?;
        if self.client_renews {
            return match self.lease {
                0 => Err(RpcError::LeaseNotFound),
                _ => Ok(()),
            };
        }
        match coordinator.core().lease_view().ttl(self.lease) {
            Some(ttl) if self.session.is_none() && self.is_outdated(ttl, ending)? => self.set(0),
            Some(_) => {}
            // This member may lag, so ask the leader.
            None => drop(Box::pin(self.renew()).await?),
        }
        if self.lease == 0 {
            let session = Box::pin(
                self.queue
                    .grant(coordinator, &self.caller, self.time_limit_ms),
            );
            let session = coordinator.job_queues.renewals.insert(session.await?);
            (self.lease, self.session) = (session.lease, Some(session));
        }
        Ok(())
    }

    /// Whether the policy has another timeout than the lease, and no claim stands in the way of replacing the lease.
    fn is_outdated(&self, ttl: Duration, ending: usize) -> Result<bool, RpcError> {
        if self.time_limit_ms != 0 {
            return Ok(false);
        }
        let stored = self.queue.stored_time_limit(self.coordinator)?;
        if stored.is_none_or(|millis| Duration::from_millis(millis.into()) == ttl) {
            return Ok(false);
        }
        let state = self.coordinator.core().stale_state();
        let keys = state.lease(self.lease).into_iter().flat_map(|it| &it.keys);
        let is_run = |key: &[u8]| self.queue.keys.tail(Dir::Run, key).is_some();
        let mut keys = keys.filter(|key| !is_marker(key) && !is_run(key));
        Ok(keys.nth(ending).is_none())
    }

    /// Restarts the visibility timeout. If the lease has expired, forgets the lease and returns false.
    pub(super) async fn renew(&mut self) -> Result<bool, RpcError> {
        if self.client_renews || self.lease == 0 {
            return Ok(true);
        }
        let (coordinator, renewals) = (self.coordinator, &self.coordinator.job_queues.renewals);
        let ttl = coordinator.core().lease_view().ttl(self.lease);
        self.session = renewals.get(self.lease).filter(|it| Some(it.ttl) == ttl);
        if self.session.is_none() {
            match Box::pin(Session::open(coordinator, &self.caller, self.lease, 0)).await {
                Ok(session) => self.session = Some(renewals.insert(session)),
                Err(RpcError::LeaseNotFound) => self.set(0),
                Err(error) => return Err(error),
            }
        }
        Ok(self.session.is_some())
    }

    /// Whether a notable part of the timeout has passed since the last renewal.
    pub(super) fn is_stale(&self) -> bool {
        let is_stale = |session: &Session| age(session) > session.ttl / 10;
        self.session.as_deref().is_some_and(is_stale)
    }

    /// Returns for how many milliseconds the claims are guaranteed.
    pub(super) fn safe_ms(&self) -> u32 {
        self.session.as_deref().map_or(0, safe_ms)
    }
}

impl Queue {
    /// Returns the visibility timeout of the policy, raised to the shortest TTL that this member grants.
    fn stored_time_limit(&self, coordinator: &Coordinator) -> Result<Option<u32>, RpcError> {
        let min = millis(coordinator.rpc.limits.min_hold_ttl);
        Ok(self
            .policy(coordinator)?
            .time_limit_ms
            .map(|it| it.max(min)))
    }

    /// Opens a session with a TTL of `time_limit_ms`, or if that is 0, of the queue's visibility timeout.
    async fn grant(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        time_limit_ms: u32,
    ) -> Result<Session, RpcError> {
        let ttl_ms = || match time_limit_ms {
            0 => Ok(self
                .stored_time_limit(coordinator)?
                .unwrap_or(DEFAULT_TIME_LIMIT_MS)),
            millis => Ok::<_, RpcError>(millis),
        };
        loop {
            let granted = ttl_ms()?;
            coordinator.rpc.check_hold_ttl("time_limit_ms", granted)?;
            let session = Session::open(coordinator, caller, 0, granted).await?;
            // A lagging member has caught up with the policy by now.
            if granted == ttl_ms()? {
                return Ok(session);
            }
        }
    }
}

/// Renews the lease of all jobs claimed with this session. Returns for how many milliseconds the claims are guaranteed.
pub async fn extend(
    coordinator: &Coordinator,
    caller: &Caller,
    session: i64,
) -> Result<u32, RpcError> {
    if session == 0 {
        return Err(RpcError::LeaseNotFound);
    }
    Ok(safe_ms(
        &Session::open(coordinator, caller, session, 0).await?,
    ))
}

/// Gives one claim a new timeout: as its deadline if its worker renews the lease, and otherwise as the TTL of a new lease.
pub async fn extend_job(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ExtendJobRequest,
) -> Result<pb::ExtendJobResponse, RpcError> {
    let queue = Queue::new(request.queue)?;
    queue.authorize(coordinator, caller)?;
    let claim = queue.keys.key(Dir::Claim, &request.id);
    let holds = |state: &State| state.create_revision(&claim) == Some(request.fencing_token);
    let mut is_held = holds(&coordinator.core().stale_state());
    if !is_held {
        // This member may lag.
        is_held = holds(&coordinator.core().read_barrier().await?.state());
    }
    if !is_held || !id::is_valid(&request.id) {
        return Err(RpcError::JobNotHeld);
    }
    let (lease, run, is_session) = read_state(coordinator, |state, values| {
        let lease = state.lease_of(&claim).unwrap_or_default();
        let run = state.job_run(&queue.keys, &request.id, request.fencing_token, values);
        (lease, run.unwrap_or_default(), state.is_sdk_session(lease))
    })?;
    let extend_deadline = |time_limit_ms: u32| {
        let extension = QueueFinish {
            id: request.id.clone(),
            fencing_token: request.fencing_token,
            action: Action::Extend.into(),
            retry_ms: (time_limit_ms > 0).then_some(time_limit_ms.into()),
            ..QueueFinish::default()
        };
        queue.finish_one(coordinator, caller, extension)
    };
    // Such a worker would take a claim that leaves its lease for lost.
    if is_session || run.client_renews {
        if request.time_limit_ms > 0 {
            coordinator
                .rpc
                .check_hold_ttl("time_limit_ms", request.time_limit_ms)?;
        }
        let extended = extend_deadline(request.time_limit_ms).await?;
        return Ok(pb::ExtendJobResponse {
            session: lease,
            safe_ms: u32::try_from(extended.retry_ms).unwrap_or(u32::MAX),
        });
    }
    let session = queue
        .grant(coordinator, caller, request.time_limit_ms)
        .await?;
    let delivery = QueueDelivery {
        lease: session.lease,
        fencing_token: request.fencing_token,
        ids: vec![request.id.clone()],
        ..QueueDelivery::default()
    };
    let attached = queue.attach(coordinator, caller, &delivery).await?.response;
    // The lease is revoked once it has no keys, so a long timeout does not outlast the job.
    coordinator.wait_queues.end_session(session.lease);
    if !response::nested(&attached, 0).is_some_and(|claim| claim.succeeded) {
        return Err(RpcError::JobNotHeld);
    }
    // This also moves the run to the new lease.
    if run.deadline.is_some() {
        extend_deadline(millis(session.ttl)).await?;
    }
    Ok(pb::ExtendJobResponse {
        session: session.lease,
        safe_ms: safe_ms(&session),
    })
}

/// Returns the time since the last renewal was sent.
fn age(session: &Session) -> Duration {
    session.ttl.saturating_sub(session.expires_in())
}

fn safe_ms(session: &Session) -> u32 {
    millis(session.safe_for())
}
