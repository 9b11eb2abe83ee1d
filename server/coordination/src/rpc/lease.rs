//! Grants, renews and inspects leases on behalf of a client. Followers forward renewals to the leader.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::log::{Caller, GrantLease};
use baton_proto::peer::{LeaseRemainingRequest, LeaseRenewRequest, call, reply};
use baton_state_machine::Access;
use batond_base::core_thread;
use batond_replication::core::admission::lease_cost;
use futures_util::future::select;
use tonic::Status;

use super::error::RpcError;
use super::last_rollback::Seen;
use super::renewal_batches::Renew;
use super::{Context, header};

/// Delay before retrying a request to the leader.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Generates lease IDs for grants that specify none.
#[derive(Debug)]
pub struct Ids {
    drawn: AtomicU64,
    seed: u64,
}

impl Ids {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            drawn: AtomicU64::new(0),
            seed,
        }
    }

    /// Returns a positive ID that is unique with high probability.
    pub(crate) fn draw(&self) -> i64 {
        batond_base::seeded_id::lease(self.seed, self.drawn.fetch_add(1, Ordering::Relaxed))
    }
}

impl Renew for Context {
    /// Renews one or more leases locally or through the leader, retrying across leader changes.
    async fn renew_all(&self, ids: &[i64]) -> Result<Vec<i64>, RpcError> {
        let timer = self.core.leases().time_renewals();
        let attempts = async {
            loop {
                let ttls = match self.core.membership().is_leader() {
                    true => {
                        self.core
                            .leases()
                            .renew_local(&self.lessor, ids, None)
                            .await
                    }
                    false => Box::pin(self.renew_at_leader(ids)).await,
                };
                if let Some(ttls) = ttls {
                    return ttls;
                }
                tokio::time::sleep(RETRY_DELAY).await;
                // Each attempt sends Raft a message, and thousands of them would delay the election.
                let mut leadership = self.core.membership().leadership();
                let _ = Box::pin(leadership.wait_for(|l| l.leader != 0)).await;
            }
        };
        let (attempts, fallback) = (pin!(attempts), pin!(self.renew_at_reported_leader(ids)));
        let first = self
            .within_request_timeout(select(attempts, fallback))
            .await?;
        let (ttls, _) = first.factor_first();
        timer.succeed(&ttls);
        Ok(ttls)
    }
}

impl Context {
    /// Grants a lease. Raises the TTL to the minimum, and generates an ID if the request has none.
    pub async fn grant(
        &self,
        caller: &Caller,
        mut request: pb::LeaseGrantRequest,
    ) -> Result<pb::LeaseGrantResponse, RpcError> {
        request.ttl = request.ttl.max(self.limits.min_lease_ttl);
        if request.id == 0 {
            request.id = self.lease_ids.draw();
        }
        self.write(caller, request).await
    }

    /// Rejects a TTL or a visibility timeout that is below the minimum. `field` is its name in the request.
    pub(crate) fn check_hold_ttl(&self, field: &str, ttl_ms: u32) -> Result<(), RpcError> {
        let min = self.limits.min_hold_ttl;
        if Duration::from_millis(ttl_ms.into()) >= min {
            return Ok(());
        }
        let why = format!(
            "`{field}` is {ttl_ms}, but the minimum is {}: three heartbeats of the leader (--heartbeat-interval). With less, \
             one late renewal would end the hold or claim",
            min.as_millis()
        );
        Err(RpcError::InvalidField(why.into()))
    }

    /// Grants a lease that this member will renew. Returns its ID and TTL.
    pub(crate) async fn grant_for_hold(
        &self,
        caller: &Caller,
        ttl_ms: u32,
    ) -> Result<(i64, Duration), RpcError> {
        self.check_hold_ttl("ttl_ms", ttl_ms)?;
        let ttl = Duration::from_millis(ttl_ms.into());
        let seconds = i64::from(ttl_ms.div_ceil(1000));
        if !ttl_ms.is_multiple_of(1000) || seconds < self.limits.min_lease_ttl {
            let id = self.lease_ids.draw();
            let ticket = self.admit_acquisition(caller, lease_cost()).await?;
            let grant = GrantLease { id, ttl_ms };
            self.core.propose(ticket.by(caller), grant).await?;
            return Ok((id, ttl));
        }
        let grant = pb::LeaseGrantRequest {
            id: 0,
            ttl: seconds,
        };
        let granted = self.grant(caller, grant).await?;
        let ttl = Duration::from_secs(granted.ttl.cast_unsigned());
        Ok((granted.id, ttl))
    }

    /// Renews a lease and returns its TTL in seconds, or 0 if the lease does not exist.
    pub(crate) async fn renew(&self, id: i64) -> Result<i64, RpcError> {
        Ok(self.renew_all(&[id]).await?[0])
    }

    /// Like [`renew`](Self::renew), but may wait briefly to share its request with concurrent renewals.
    pub(crate) async fn renew_in_batch(
        &self,
        id: i64,
        attempt_timeout: Option<Duration>,
    ) -> Result<i64, RpcError> {
        // On the leader, the lease must not expire while its renewal waits for the batch.
        self.lessor.extend(id);
        let ttl = self.core.lease_view().ttl(id).unwrap_or_default();
        tokio::select! {
            biased;
            renewed = self.renewals.renew(self, id, ttl) => renewed,
            () = self.core.leases().until_renewal_retry(attempt_timeout) => Err(RpcError::AwaitingLeader),
        }
    }

    /// Returns the exact TTL of a lease that was just renewed.
    pub(crate) async fn ttl_of_renewed(&self, id: i64) -> Result<Duration, RpcError> {
        let ttl = || self.core.lease_view().ttl(id);
        // Another member may have granted it a moment ago.
        if ttl().is_none() {
            Box::pin(self.core.read_barrier()).await?;
        }
        ttl().ok_or(RpcError::LeaseNotFound)
    }

    /// Renews without this member's Raft, which a hung disk blocks. Never returns while this member is in service.
    async fn renew_at_reported_leader(&self, ids: &[i64]) -> Vec<i64> {
        let mut reported = self.core.health().reported_leader();
        loop {
            let leader = reported
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|it| *it);
            if let (Some(leader), Some((&id, more))) = (leader, ids.split_first()) {
                // With term 0, the leader does not count this member towards the quorum that confirms the renewal.
                let question = call::Question::LeaseRenew(LeaseRenewRequest {
                    id,
                    term: 0,
                    more_ids: more.to_vec(),
                });
                if let Ok(reply::Answer::LeaseRenew(reply)) =
                    Box::pin(self.core.leases().forward_renewal(leader, question)).await
                {
                    return [vec![reply.ttl], reply.more_ttls].concat();
                }
            }
            Box::pin(tokio::time::sleep(RETRY_DELAY)).await;
        }
    }

    async fn renew_at_leader(&self, ids: &[i64]) -> Option<Vec<i64>> {
        let term = self.core.membership().term().await;
        let (&id, rest) = ids.split_first()?;
        let more_ids = rest.to_vec();
        let question = call::Question::LeaseRenew(LeaseRenewRequest { id, term, more_ids });
        let answer = self.core.leases().forward_to_leader(question).await;
        let Ok(reply::Answer::LeaseRenew(reply)) = answer else {
            return None;
        };
        if reply.is_congested {
            self.lessor.congestion().adopt();
        }
        let mut ttls = reply.more_ttls;
        ttls.insert(0, reply.ttl);
        (ttls.len() == ids.len()).then_some(ttls)
    }

    /// Returns the remaining TTL in seconds by the leader's clock, or `None` if the lease does not exist.
    pub async fn remaining(&self, id: i64) -> Result<Option<i64>, RpcError> {
        let attempts = async {
            loop {
                if self.core.membership().is_leader() {
                    let remaining = self.core.leases().remaining_local(&self.lessor, id).await;
                    if let Some(remaining) = remaining {
                        return remaining.map(|left| left.as_secs().cast_signed());
                    }
                } else {
                    let question = call::Question::LeaseRemaining(LeaseRemainingRequest { id });
                    if let Ok(reply::Answer::LeaseRemaining(reply)) =
                        self.core.leases().forward_to_leader(question).await
                    {
                        return reply.found.then_some(reply.remaining);
                    }
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        self.within_request_timeout(attempts).await
    }

    async fn within_request_timeout<T>(
        &self,
        attempts: impl Future<Output = T>,
    ) -> Result<T, RpcError> {
        let mut stopping = self.core.stopping();
        let timeout = self.core.identity().request_timeout;
        tokio::select! {
            result = tokio::time::timeout(timeout, attempts) => {
                result.map_err(|_| RpcError::Timeout)
            }
            _ = stopping.wait_for(|stopping| *stopping) => Err(RpcError::Stopped),
        }
    }

    /// Checks the caller's permission on all keys of a lease, if authentication is enabled.
    pub fn check_lease(&self, caller: &Caller, access: Access, id: i64) -> Result<(), RpcError> {
        if self.auth.is_enabled() {
            self.core.lease_view().authorize(caller, access, id)?;
        }
        Ok(())
    }

    /// Serves consecutive requests of a keepalive stream as one batch. Returns their responses in order, up to the first error.
    /// Must not wait for the state's lock: see [`core_thread`].
    pub async fn keep_alive(
        self: Arc<Self>,
        caller: Arc<Caller>,
        requests: Vec<Result<pb::LeaseKeepAliveRequest, Status>>,
    ) -> Vec<Result<pb::LeaseKeepAliveResponse, Status>> {
        let mut ids = Vec::with_capacity(requests.len());
        let mut suspects = Vec::new();
        let authorized = async {
            for request in requests {
                let request = request?;
                let id = request.id;
                if self.auth.is_enabled() {
                    let keys = self.core.lease_view().keys_to_authorize(id);
                    core_thread::leave_to_visit(keys).await;
                }
                self.check_lease(&caller, Access::Write, id)?;
                ids.push(id);
                let seen = Seen {
                    session: id,
                    revision: request.seen_revision,
                    incarnation: request.cluster_incarnation,
                };
                suspects.extend(self.is_ahead(seen).then_some(seen));
            }
            Ok::<(), Status>(())
        };
        let refusal = authorized.await.err().map(Err);
        if ids.is_empty() {
            return Vec::from_iter(refusal);
        }
        // Build the header first, so that the renewals see a state at least as new as the header's revision.
        let header = Some(header::without_waiting(&self.core));
        match self.renew_all(&ids).await {
            Ok(ttls) => {
                let refused = match suspects.is_empty() {
                    true => Vec::new(),
                    false => Box::pin(self.rolled_back(&caller, &suspects)).await,
                };
                let respond = |(id, ttl)| {
                    let ttl = if refused.contains(&id) { 0 } else { ttl };
                    Ok(pb::LeaseKeepAliveResponse { header, id, ttl })
                };
                let responses = ids.into_iter().zip(ttls).map(respond);
                responses.chain(refusal).collect()
            }
            Err(error) => vec![Err(error.into())],
        }
    }
}
