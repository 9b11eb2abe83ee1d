//! Leases and their renewal.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use pb::lease_client::LeaseClient;
use tokio::sync::oneshot;

use crate::core::call;
use crate::renewals::{Renewal, RenewalRequest, Seen};
use crate::retry::Rpc;
use crate::{Client, Error};

impl Client {
    /// Grants a lease. `ttl` is rounded up to whole seconds and to the server's minimum, and the response contains the granted
    /// TTL.
    ///
    /// If `id` is 0, the server chooses the lease ID. The request is then retried even if its outcome is unknown, because an
    /// orphaned lease expires on its own.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn grant(&self, ttl: Duration, id: i64) -> Result<pb::LeaseGrantResponse, Error> {
        let seconds = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
        let request = pb::LeaseGrantRequest {
            ttl: i64::try_from(seconds).unwrap_or(i64::MAX),
            id,
        };
        let core = &self.shared.core;
        let send = |via| async move {
            let response = LeaseClient::new(via).lease_grant(request).await;
            response.inspect(|it| core.incarnation.record(it))
        };
        core.call(self.policy(Rpc::LeaseGrant(id)), send).await
    }

    /// Returns the cluster's incarnation as of the latest grant or renewal. It changes when the
    /// cluster is restored or recreated, and is 0 if the server does not report it.
    #[doc(hidden)]
    pub fn incarnation(&self) -> u64 {
        self.shared.core.incarnation.get()
    }

    /// Revokes a lease and deletes its keys at a single revision.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn revoke(&self, id: i64) -> Result<pb::LeaseRevokeResponse, Error> {
        let policy = self.policy(Rpc::LeaseRevoke);
        call!(
            self,
            policy,
            LeaseClient.lease_revoke(pb::LeaseRevokeRequest { id })
        )
    }

    /// Renews a lease once. Returns `None` if the lease no longer exists.
    ///
    /// All renewals share one keep-alive stream. If the stream breaks or times out, the client fails over and resends the
    /// pending renewals, until [`Options::request_timeout`](crate::Options::request_timeout) elapses.
    ///
    /// If you drop the future, the lease may or may not be renewed.
    ///
    /// # Errors
    /// See [`Error`]. A renewal is always safe to retry.
    pub async fn renew(&self, id: i64) -> Result<Option<Renewal>, Error> {
        self.renew_on_stream(id, None, None).await
    }

    /// Like [`renew`](Self::renew), but leaves a hung member before a lease of this `ttl` expires.
    ///
    /// If the stream is silent for 10 to 15% of `ttl`, at most 1.5 s, the client also sends renewals
    /// on new connections, with backoff. It fails over if one of those gets the first response.
    /// Otherwise the stream stays open for the whole request timeout, so a slow response counts.
    ///
    /// # Errors
    /// See [`Error`]. A renewal is always safe to retry.
    pub async fn renew_hedged(&self, id: i64, ttl: Duration) -> Result<Option<Renewal>, Error> {
        self.renew_on_stream(id, Some(ttl), None).await
    }

    /// Like [`renew_hedged`](Self::renew_hedged), but also returns `None` if a Baton cluster has
    /// lost a revision that the session has `seen`. Raises `seen` to the response's revision.
    #[doc(hidden)]
    pub async fn renew_checked(
        &self,
        id: i64,
        ttl: Duration,
        seen: Arc<Seen>,
    ) -> Result<Option<Renewal>, Error> {
        self.renew_on_stream(id, Some(ttl), Some(seen)).await
    }

    async fn renew_on_stream(
        &self,
        id: i64,
        ttl: Option<Duration>,
        seen: Option<Arc<Seen>>,
    ) -> Result<Option<Renewal>, Error> {
        let (reply, replied) = oneshot::channel();
        let request = RenewalRequest {
            id,
            ttl,
            seen,
            reply,
        };
        let _ = self.renewals().send(request);
        let limit = self.shared.core.options.request_timeout;
        match tokio::time::timeout(limit, replied).await {
            Ok(Ok(result)) => result,
            // Happens only if the task has panicked or the runtime is shutting down.
            Ok(Err(_)) => Err(Error::Unknown {
                reason: "the lease renewal task has stopped".to_owned(),
            }),
            Err(_) => Err(self.shared.core.unavailable(limit)),
        }
    }

    /// Returns the remaining TTL of a lease and, if `keys` is set, its attached keys. The TTL is -1 if the lease does not
    /// exist.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn time_to_live(
        &self,
        id: i64,
        keys: bool,
    ) -> Result<pb::LeaseTimeToLiveResponse, Error> {
        let policy = self.policy(Rpc::LeaseTimeToLive);
        let request = pb::LeaseTimeToLiveRequest { id, keys };
        let mut response = call!(self, policy, LeaseClient.lease_time_to_live(request))?;
        self.namespace.strip_keys(&mut response.keys);
        Ok(response)
    }

    /// Lists all leases.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn leases(&self) -> Result<pb::LeaseLeasesResponse, Error> {
        let policy = self.policy(Rpc::LeaseLeases);
        call!(
            self,
            policy,
            LeaseClient.lease_leases(pb::LeaseLeasesRequest {})
        )
    }
}
