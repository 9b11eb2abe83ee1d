//! Sends each management request to the server, or to the portable queue.

use baton_client::{Error as ClientError, Reason, v1};

use crate::Error;
use crate::queue::QueueView;
use crate::queue::handle::name_queue;
use crate::queue::mode::Mode;
use crate::queue::portable::manage::Manager;

/// Reports an invalid argument as the portable queue does.
fn from_server(error: ClientError) -> Error {
    match error {
        ClientError::Refused(it) if it.has_reason(Reason::InvalidArgument) => {
            Error::Invalid(it.message)
        }
        error => error.into(),
    }
}

macro_rules! calls {
    ($($name:ident($request:ident) -> $response:ident;)*) => {
        impl QueueView {$(
            pub(super) async fn $name(&self, request: v1::$request) -> Result<v1::$response, Error> {
                let client = self.client();
                let call = async {
                    match Mode::of(client).await? {
                        Mode::Server => client.$name(request).await.map_err(from_server),
                        Mode::Portable => Manager::new(client, &self.keys).$name(request).await,
                    }
                };
                let result = Box::pin(call).await;
                result.map_err(|error| name_queue(error, client, self.keys.name()))
            }
        )*}
    };
}

calls! {
    get_queue(GetQueueRequest) -> QueueInfo;
    list_jobs(ListJobsRequest) -> ListJobsResponse;
    get_job(GetJobRequest) -> JobInfo;
    set_queue_policy(SetQueuePolicyRequest) -> SetQueuePolicyResponse;
    pause_queue(PauseQueueRequest) -> PauseQueueResponse;
    resume_queue(ResumeQueueRequest) -> ResumeQueueResponse;
    cancel_jobs(CancelJobsRequest) -> CancelJobsResponse;
    run_jobs_now(RunJobsNowRequest) -> RunJobsNowResponse;
    purge_queue(PurgeQueueRequest) -> PurgeQueueResponse;
    revive_jobs(ReviveJobsRequest) -> ReviveJobsResponse;
    discard_jobs(DiscardJobsRequest) -> DiscardJobsResponse;
}
