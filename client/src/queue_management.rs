//! The RPCs of `baton.v1` that inspect and manage the jobs of a queue.

use baton_proto::v1;
use tonic::{Request, Response, Status};
use v1::baton_client::BatonClient;

use crate::connection::Raw;
use crate::core::RequestPolicy;
use crate::jobs::{UNRESPONSIVE, service};
use crate::retry::{Effect, Rpc};
use crate::{Client, Error, RequestId};

impl Client {
    /// Returns one page of the jobs of a queue.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn list_jobs(
        &self,
        request: v1::ListJobsRequest,
    ) -> Result<v1::ListJobsResponse, Error> {
        let request = &request;
        let send = |via| async move { service(via).list_jobs(request.clone()).await };
        let result = self.job_call(self.policy(Rpc::BatonRead), send).await;
        result.map_err(|error| self.add_context(error))
    }

    /// Returns one job.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get_job(&self, request: v1::GetJobRequest) -> Result<v1::JobInfo, Error> {
        let request = &request;
        let send = |via| async move { service(via).get_job(request.clone()).await };
        let result = self.job_call(self.policy(Rpc::BatonRead), send).await;
        result.map_err(|error| self.add_context(error))
    }

    /// Cancels jobs.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cancel_jobs(
        &self,
        request: v1::CancelJobsRequest,
    ) -> Result<v1::CancelJobsResponse, Error> {
        let send =
            |mut service: Service, request| async move { service.cancel_jobs(request).await };
        self.manage(Work::Bounded, request, send).await
    }

    /// Makes delayed jobs available at once.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn run_jobs_now(
        &self,
        request: v1::RunJobsNowRequest,
    ) -> Result<v1::RunJobsNowResponse, Error> {
        let send =
            |mut service: Service, request| async move { service.run_jobs_now(request).await };
        self.manage(Work::Bounded, request, send).await
    }

    /// Requeues dead jobs. The call does not time out while an endpoint is serving it.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn revive_jobs(
        &self,
        request: v1::ReviveJobsRequest,
    ) -> Result<v1::ReviveJobsResponse, Error> {
        let send =
            |mut service: Service, request| async move { service.revive_jobs(request).await };
        self.manage(Work::Bulk, request, send).await
    }

    /// Deletes dead jobs. The call does not time out while an endpoint is serving it.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn discard_jobs(
        &self,
        request: v1::DiscardJobsRequest,
    ) -> Result<v1::DiscardJobsResponse, Error> {
        let send =
            |mut service: Service, request| async move { service.discard_jobs(request).await };
        self.manage(Work::Bulk, request, send).await
    }

    /// Deletes jobs in bulk. The call does not time out while an endpoint is serving it.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn purge_queue(
        &self,
        request: v1::PurgeQueueRequest,
    ) -> Result<v1::PurgeQueueResponse, Error> {
        let send =
            |mut service: Service, request| async move { service.purge_queue(request).await };
        self.manage(Work::Bulk, request, send).await
    }

    /// Changes a queue's policy.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_queue_policy(
        &self,
        request: v1::SetQueuePolicyRequest,
    ) -> Result<v1::SetQueuePolicyResponse, Error> {
        let send =
            |mut service: Service, request| async move { service.set_queue_policy(request).await };
        self.manage(Work::Bounded, request, send).await
    }

    /// Stops a queue from handing out jobs.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn pause_queue(
        &self,
        request: v1::PauseQueueRequest,
    ) -> Result<v1::PauseQueueResponse, Error> {
        let send =
            |mut service: Service, request| async move { service.pause_queue(request).await };
        self.manage(Work::Bounded, request, send).await
    }

    /// Ends the pause of a queue.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn resume_queue(
        &self,
        request: v1::ResumeQueueRequest,
    ) -> Result<v1::ResumeQueueResponse, Error> {
        let send =
            |mut service: Service, request| async move { service.resume_queue(request).await };
        self.manage(Work::Bounded, request, send).await
    }

    /// Sends a write with a request ID, which makes every retry safe.
    async fn manage<R: Clone, T, F>(
        &self,
        work: Work,
        request: R,
        send: impl Fn(Service, Request<R>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let policy = self.policy(Rpc::BatonChange);
        let policy = RequestPolicy {
            effect: Effect::Idempotent,
            limit: policy.limit.filter(|_| work == Work::Bounded),
            ..policy
        };
        let id = RequestId::random();
        let attempt = |via| {
            let response = send(service(via), id.attach(request.clone()));
            async move {
                tokio::select! {
                    biased;
                    response = response => response,
                    () = self.endpoint_times_out() => Err(Status::unavailable(UNRESPONSIVE)),
                }
            }
        };
        let result = self.job_call(policy, attempt).await;
        result.map_err(|error| self.add_context(error))
    }
}

type Service = BatonClient<Raw>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Bounded,
    /// Grows with the queue, and can take minutes.
    Bulk,
}
