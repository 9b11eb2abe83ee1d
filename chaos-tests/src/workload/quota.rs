//! Tenants that keep running into their quotas: writers under nested prefixes, and producers and workers of a short queue.
//!
//! Every call is recorded. The other workloads of a run are the neighbours, which a full quota must not affect.

use std::time::Duration;

use baton_proto::etcdserverpb::request_op::Request as Op;
use baton_proto::v1;
use futures_util::future::join_all;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::Context;
use super::kv_ops::{batch, delete, delete_prefix, put};
use super::session::Session;
use crate::client::Client;
use crate::history::{Outcome, Request, Response};

/// Workload name in histories, and name of the queue.
pub const QUOTA: &str = "quota";

/// The prefixes with their limits on keys and on bytes. The second is nested in the first.
const PREFIXES: [(&str, Option<u64>, Option<u64>); 3] = [
    ("quota/a/", Some(8), Some(560)),
    ("quota/a/inner/", Some(3), None),
    ("quota/b/", None, Some(300)),
];

/// Number of keys that clients write under each prefix, which is more than fit.
const KEYS: u32 = 10;

/// Limit of the queue.
const JOBS_MAX: u64 = 4;

/// Visibility timeout of a job.
const VISIBILITY_MS: u32 = 1500;

/// Delay between attempts to set a quota.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Sets the quotas and runs `clients` clients. Does nothing on a server without quotas.
pub async fn run(context: Context, clients: u32) {
    if set_quotas(context.clone()).await {
        let tenant = |number| Tenant::new(context.clone(), number).run();
        join_all((0..clients).map(tenant)).await;
    }
}

/// Returns whether all quotas were acknowledged.
async fn set_quotas(mut context: Context) -> bool {
    let on_prefixes = PREFIXES.map(|(prefix, max_keys, max_bytes)| v1::SetQuotaRequest {
        prefix: prefix.to_owned(),
        max_keys,
        max_bytes,
        ..Default::default()
    });
    let on_queue = v1::SetQuotaRequest {
        queue: QUOTA.to_owned(),
        max_keys: Some(JOBS_MAX),
        ..Default::default()
    };
    let mut client = context.client(QUOTA, 1);
    for quota in on_prefixes.into_iter().chain([on_queue]) {
        loop {
            match client.call(quota.clone()).await {
                Outcome::Ok(_) => break,
                _ if context.stopped() => return false,
                _ => client.move_to(client.member() % context.members + 1),
            }
            context.sleep(RETRY_DELAY).await;
        }
    }
    true
}

struct Tenant {
    context: Context,
    client: Client,
    rng: SmallRng,
    /// The worker's session, or 0 for a new one.
    session: i64,
}

impl Tenant {
    fn new(context: Context, number: u32) -> Self {
        let mut rng = context.rng(&format!("{QUOTA}/{number}"));
        Self {
            client: context.client(QUOTA, context.any_member(&mut rng)),
            context,
            rng,
            session: 0,
        }
    }

    async fn run(mut self) {
        while !self.context.stopped() {
            match self.rng.random_range(0..12) {
                0..=5 => {
                    let write = self.write();
                    self.call(write).await;
                }
                6 => self.write_leased().await,
                7..=9 => self.push().await,
                10 => self.work().await,
                _ => drop(self.call(v1::ListQuotasRequest::default()).await),
            }
            self.context.rest(&mut self.rng).await;
        }
    }

    /// Makes a call, and switches members if it fails for any reason.
    async fn call(&mut self, request: impl Into<Request>) -> Option<Response> {
        let Outcome::Ok(response) = self.client.call(request).await else {
            self.client.move_to(self.context.any_member(&mut self.rng));
            return None;
        };
        Some(response)
    }

    fn prefix(&mut self) -> &'static str {
        PREFIXES[self.rng.random_range(0..PREFIXES.len())].0
    }

    /// Returns a unique value of random length.
    fn value(&mut self) -> String {
        let padding = ".".repeat(self.rng.random_range(0..60));
        format!("{QUOTA}/{}{padding}", self.context.recorder.now())
    }

    fn write(&mut self) -> Request {
        let directory = format!("{}key/", self.prefix());
        let number = self.rng.random_range(0..KEYS);
        let [first, second] = [number, (number + 1) % KEYS].map(|n| format!("{directory}{n}"));
        let write = put(&first, self.value(), 0);
        let second_op = match self.rng.random_range(0..16) {
            0..=4 => return write.into(),
            5..=8 => return delete(&first).into(),
            9 => return delete_prefix(&directory).into(),
            10..=12 => Op::RequestPut(put(&second, self.value(), 0)),
            // Only the net effect counts, so this may fit a full quota.
            _ => Op::RequestDeleteRange(delete(&second)),
        };
        batch([Op::RequestPut(write), second_op]).into()
    }

    /// Writes a key that only the end of its lease deletes.
    async fn write_leased(&mut self) {
        let opening = Session::open(&self.context, &mut self.client, 2, &mut self.rng);
        let Some(session) = opening.await else {
            return;
        };
        let key = format!("{}leased/{:x}", self.prefix(), session.lease());
        let write = put(&key, self.value(), session.lease());
        self.call(write).await;
        self.context.rest(&mut self.rng).await;
        session.close(&mut self.client).await;
    }

    async fn push(&mut self) {
        let push = v1::PushJobRequest {
            queue: QUOTA.to_owned(),
            content: Some(v1::push_job_request::Content::Text(self.value())),
            ..Default::default()
        };
        self.call(push).await;
    }

    /// Claims a job, and acknowledges or fails it.
    async fn work(&mut self) {
        let take = v1::TakeJobsRequest {
            queue: QUOTA.to_owned(),
            time_limit_ms: VISIBILITY_MS,
            // After an error the session is abandoned, so that its claim expires.
            session: std::mem::take(&mut self.session),
            ..Default::default()
        };
        let Some(Response::TakeJobs(mut taken)) = self.call(take).await else {
            return;
        };
        let Some(job) = taken.jobs.pop() else {
            return;
        };
        let (queue, id, fencing_token) = (QUOTA.to_owned(), job.id, job.fencing_token);
        let finish = match self.rng.random_range(0..4) {
            0 => Request::FailJob(v1::FailJobRequest {
                queue,
                id,
                fencing_token,
                retry_ms: Some(0),
                ..Default::default()
            }),
            _ => Request::AcknowledgeJob(v1::AcknowledgeJobRequest {
                queue,
                id,
                fencing_token,
                ..Default::default()
            }),
        };
        if self.call(finish).await.is_some() {
            self.session = taken.session;
        }
    }
}
