//! The job queue RPCs of `baton.v1`, which etcd does not have. `baton-recipes` builds its queue on them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use baton_proto::v1;
use tonic::metadata::{AsciiMetadataValue, MetadataKey};
use tonic::{Request, Response, Status};
use v1::baton_client::BatonClient;

use crate::connection::Raw;
use crate::core::RequestPolicy;
use crate::endpoints::Choice;
use crate::retry::Rpc;
use crate::simulation::chance;
use crate::{Client, Error};

pub(crate) const UNRESPONSIVE: &str = "the endpoint stopped responding";

/// The ID of a write. Any member deduplicates a retry that has the same ID, and returns the first response.
///
/// The cluster remembers the last 100,000 IDs, so retry promptly.
#[derive(Debug)]
pub struct RequestId {
    value: AsciiMetadataValue,
    is_used: AtomicBool,
}

impl RequestId {
    /// Returns a new, random ID.
    pub fn random() -> Self {
        let bits = u128::from(chance()) << 64 | u128::from(chance());
        // Six bits for each character, from "0" to "o".
        let text: [u8; 20] = std::array::from_fn(|index| b'0' + (bits >> (6 * index)) as u8 % 64);
        let Ok(mut value) = AsciiMetadataValue::try_from(&text[..]) else {
            unreachable!("the characters are printable");
        };
        // Keeps the ID out of the HPACK table, where it would evict the headers that do repeat.
        value.set_sensitive(true);
        Self {
            value,
            is_used: AtomicBool::new(false),
        }
    }

    pub(crate) fn attach<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let key = MetadataKey::from_static("baton-request-id");
        request.metadata_mut().insert(key, self.value.clone());
        request
    }
}

pub(crate) fn service(via: Raw) -> BatonClient<Raw> {
    BatonClient::new(via).max_decoding_message_size(usize::MAX)
}

impl Client {
    /// Acknowledges jobs and claims the next ones in one commit. A request that waits for a job does not time out while an
    /// endpoint is serving it.
    ///
    /// If the future is dropped, the outcome is unknown, and any claims last as long as the lease.
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::Unknown`], send the same request with the same `id`.
    pub async fn next_jobs(
        &self,
        request: &v1::NextJobsRequest,
        id: &RequestId,
    ) -> Result<v1::NextJobsResponse, Error> {
        let waits = request.wait_ms > 0 && !request.abandon;
        let mut policy = self.job_policy(id);
        policy.limit = policy.limit.filter(|_| !waits);
        let send = |via| async move {
            let mut service = service(via);
            let response = service.next_jobs(id.attach(request.clone()));
            if !waits {
                return response.await;
            }
            tokio::select! {
                biased;
                response = response => response,
                () = self.endpoint_times_out() => Err(Status::unavailable(UNRESPONSIVE)),
            }
        };
        self.job_call(policy, send).await
    }

    /// Enqueues jobs.
    ///
    /// # Errors
    /// The same as [`next_jobs`](Self::next_jobs).
    pub async fn push_jobs(
        &self,
        request: &v1::PushJobsRequest,
        id: &RequestId,
    ) -> Result<v1::PushJobsResponse, Error> {
        let send = |via| async move { service(via).push_jobs(id.attach(request.clone())).await };
        self.short_call(id, send).await
    }

    /// Reports a failed attempt of a job.
    ///
    /// # Errors
    /// The same as [`next_jobs`](Self::next_jobs).
    pub async fn fail_job(
        &self,
        request: &v1::FailJobRequest,
        id: &RequestId,
    ) -> Result<v1::FailJobResponse, Error> {
        let send = |via| async move { service(via).fail_job(id.attach(request.clone())).await };
        self.short_call(id, send).await
    }

    /// Releases a claim or postpones its job, without counting the attempt.
    ///
    /// # Errors
    /// The same as [`next_jobs`](Self::next_jobs).
    pub async fn return_job(
        &self,
        request: &v1::ReturnJobRequest,
        id: &RequestId,
    ) -> Result<v1::ReturnJobResponse, Error> {
        let send = |via| async move { service(via).return_job(id.attach(request.clone())).await };
        self.short_call(id, send).await
    }

    /// Starts the attempt of an isolated job. Idempotent.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn start_job(
        &self,
        request: &v1::StartJobRequest,
    ) -> Result<v1::StartJobResponse, Error> {
        let send = |via| async move { service(via).start_job(request.clone()).await };
        self.job_call(self.policy(Rpc::BatonChange), send).await
    }

    /// Gives a claimed job a new time limit. Safe to retry.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn extend_job(
        &self,
        request: &v1::ExtendJobRequest,
    ) -> Result<v1::ExtendJobResponse, Error> {
        let send = |via| async move { service(via).extend_job(request.clone()).await };
        self.job_call(self.policy(Rpc::BatonChange), send).await
    }

    /// Stores the progress of a running job. Safe to retry.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn report_progress(
        &self,
        request: &v1::ReportProgressRequest,
    ) -> Result<v1::ReportProgressResponse, Error> {
        let send = |via| async move { service(via).report_progress(request.clone()).await };
        self.job_call(self.policy(Rpc::BatonChange), send).await
    }

    /// Returns a job once it is completed or dead, or in any state after `wait_ms`.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn wait_for_job(
        &self,
        request: &v1::WaitForJobRequest,
    ) -> Result<v1::JobInfo, Error> {
        let send = |via| async move { service(via).wait_for_job(request.clone()).await };
        self.long_poll(request.wait_ms, send).await
    }

    /// Waits up to `wait_ms` until one of several queues has a job that can be claimed.
    ///
    /// Cancel safe: it claims nothing.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn select_queue(
        &self,
        request: &v1::SelectQueueRequest,
    ) -> Result<v1::SelectQueueResponse, Error> {
        let send = |via| async move { service(via).select_queue(request.clone()).await };
        self.long_poll(request.wait_ms, send).await
    }

    /// Sends a read that the server may hold for `wait_ms`, and fails over if the endpoint stops responding.
    async fn long_poll<T, F>(&self, wait_ms: u32, send: impl Fn(Raw) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut policy = self.policy(Rpc::BatonRead);
        policy.limit = policy.limit.filter(|_| wait_ms == 0);
        let wait = Duration::from_millis(wait_ms.into());
        let limit = wait.saturating_add(self.shared.core.options.request_timeout);
        let attempt = |via| {
            let response = send(via);
            async move {
                tokio::select! {
                    biased;
                    response = response => response,
                    _ = tokio::time::timeout(limit, self.endpoint_times_out()) => Err(Status::unavailable(UNRESPONSIVE)),
                }
            }
        };
        self.job_call(policy, attempt).await
    }

    /// Limits the first attempt like that of a read, so that a retry at another endpoint arrives while `id` is remembered.
    pub(crate) fn job_policy(&self, id: &RequestId) -> RequestPolicy {
        let core = &self.shared.core;
        let mut policy = self.policy(Rpc::BatonChange);
        if !id.is_used.swap(true, Ordering::Relaxed) && core.endpoints.count() > 1 {
            policy.limit = policy.limit.min(Some(core.options.attempt_timeout));
        }
        policy
    }

    pub(crate) async fn job_call<T, F>(
        &self,
        policy: RequestPolicy,
        send: impl Fn(Raw) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        if self.is_namespaced() {
            let why = "the job queue RPCs do not support a namespace: use a client without one";
            return Err(Error::Invalid(why.to_owned()));
        }
        self.shared.core.call(policy, send).await
    }

    /// Whether the client prepends a [namespace](Self::namespaced) to its keys.
    pub fn is_namespaced(&self) -> bool {
        !self.namespace.with(b"").is_empty()
    }

    /// Resolves when another request to the endpoint in use times out, which a call that is waiting would not notice.
    pub(crate) async fn endpoint_times_out(&self) {
        let endpoints = &self.shared.core.endpoints;
        let endpoint = match endpoints.choose() {
            Choice::Now(endpoint) => endpoint,
            Choice::At(_) => endpoints.preferred(),
        };
        let _ = endpoint.timeouts().changed().await;
    }
}
