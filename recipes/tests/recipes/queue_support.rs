//! Fixtures of the queue tests. Against Baton they exercise the job RPCs, and against etcd the portable queue.

use baton_client::{Put, v1};
use baton_recipes::{Baton, JobInfo, JobQuery, JobState, Queue};
use prost::Message;

use crate::support::{Server, deletes, puts};

pub const ROOT: &str = "baton.recipes/queue/mail/";
pub const JOBS: &str = "baton.recipes/queue/mail/job/";
pub const CLAIMS: &str = "baton.recipes/queue/mail/claim/";
pub const WAIT_QUEUE: &str = "baton.recipes/queue/mail/line/";
pub const PAUSED: &str = "baton.recipes/queue/mail/config/paused";

/// Opens the queue with a new session.
pub async fn mail(server: &Server) -> Queue {
    server.long_handle().await.queue("mail").unwrap()
}

/// Opens the queue in a namespace, which makes it portable on any server.
pub fn portable_mail(server: &Server) -> Queue {
    let client = server.client.namespaced("tenant/");
    Baton::builder(&client).build().queue("mail").unwrap()
}

pub async fn listed(queue: &Queue, state: JobState) -> Vec<JobInfo> {
    queue.view().jobs(JobQuery::new(state)).await.unwrap().jobs
}

/// Returns the last error of each dead job.
pub async fn dead_reasons(queue: &Queue) -> Vec<String> {
    let dead = listed(queue, JobState::Dead).await.into_iter();
    dead.filter_map(|job| job.last_error).collect()
}

pub async fn is_server_path(server: &Server) -> bool {
    server.client.has_baton_api().await.unwrap()
}

pub async fn store_policy(server: &Server, json: &str) {
    let policy = Put::new(format!("{ROOT}config/policy"), json);
    server.client.put(policy).await.unwrap();
}

pub fn next_jobs(path: &str, message: &[u8]) -> Option<v1::NextJobsRequest> {
    path.ends_with("/NextJobs")
        .then(|| Message::decode(message).unwrap())
}

/// Whether a call would push a plain job.
pub fn pushes(path: &str, message: &[u8]) -> bool {
    path.ends_with("/PushJobs") || puts(path, message, JOBS)
}

/// Whether a call would claim a job, or resolves the outcome of such a call.
pub fn claims(path: &str, message: &[u8]) -> bool {
    next_jobs(path, message).is_some_and(|it| it.most != Some(0)) || puts(path, message, CLAIMS)
}

/// Whether a call would acknowledge a plain job.
pub fn acks(path: &str, message: &[u8]) -> bool {
    next_jobs(path, message).is_some_and(|it| !it.acknowledge.is_empty())
        || deletes(path, message, JOBS)
}

/// Whether a call would schedule the retry of a job.
pub fn fails(path: &str, message: &[u8]) -> bool {
    path.ends_with("/FailJob") || puts(path, message, &format!("{ROOT}later/"))
}

/// Whether a call reads or writes keys. Lease calls, watches and `GetCapabilities` do not.
pub fn is_queue_call(path: &str, _: &[u8]) -> bool {
    ["/Txn", "/Range", "/NextJobs", "/PushJobs", "/FailJob"]
        .iter()
        .any(|rpc| path.ends_with(rpc))
}
