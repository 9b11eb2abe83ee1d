//! A layer of `batond`: the server-side recipes, one module each. It promises no stable API.
//!
//! `sessions` acquires the resources of the other recipes, `inspect` reports on them, and `common`
//! has the tools that they share. [`rpc`], below them, has the steps that all calls share.

pub mod barriers;
pub mod common;
pub mod config;
pub mod counter;
pub mod discovery;
pub mod elections;
mod idle_keys;
pub mod inspect;
pub mod job_queue;
pub mod locks;
pub mod quotas;
pub mod rate_limiter;
pub mod rpc;
pub mod run_once;
pub mod schedule;
pub mod sessions;
pub mod shards;

use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::name::{self, Interface, Recipe};
use batond_base::background::join_loops;
use batond_replication::core::{Core, scan};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;
use tonic::Status;

use crate::rpc::Context;
use crate::rpc::error::RpcError;
use crate::rpc::validate::{check_unreserved, wait_queue_name};
use job_queue::JobQueues;
use locks::wait_queue::WaitQueues;

/// The state that a member's recipe calls share. Cloning is cheap.
#[derive(Clone)]
pub struct Coordinator {
    /// The context through which recipes read, write and manage leases.
    pub rpc: Context,
    /// The wait queues of locks, elections and semaphores.
    pub wait_queues: WaitQueues,
    /// The dispatchers of the rate limiters that have calls on this member.
    pub rate_limiters: Arc<rate_limiter::RateLimiters>,
    /// This member's bookkeeping for all job queues.
    pub job_queues: Arc<JobQueues>,
    latches: Arc<barriers::LatchFeeds>,
    releases: Arc<sessions::InFlightReleases>,
    feeds: Arc<sessions::Feeds>,
    stream_pacer: Arc<sessions::StreamPacer>,
    surveys: Arc<inspect::SurveyCache>,
    /// The process's sources of monitoring data, or `None` for a simulated member.
    pub process: Option<Arc<inspect::monitoring::ProcessInfo>>,
}

impl Coordinator {
    /// Returns the coordinator and its background work, which the caller must poll.
    pub fn new(rpc: Context) -> (Self, BoxFuture<'static, ()>) {
        let (wait_queues, work) = WaitQueues::new(rpc.core.clone());
        let coordinator = Self {
            rpc,
            wait_queues,
            rate_limiters: Arc::default(),
            job_queues: Arc::default(),
            latches: Arc::default(),
            releases: Arc::default(),
            feeds: Arc::default(),
            stream_pacer: Arc::default(),
            surveys: Arc::default(),
            process: None,
        };
        let retention = job_queue::manage::sweep(coordinator.clone());
        let schedules = schedule::run(coordinator.clone());
        let shards = shards::controller::run(coordinator.core().clone());
        let idle_keys = idle_keys::run(coordinator.clone());
        let work = async {
            join_loops!(work, schedules, retention, shards, idle_keys);
        };
        (coordinator, Box::pin(work))
    }

    /// Returns this member's handle on the cluster.
    pub fn core(&self) -> &Core {
        &self.rpc.core
    }
}

/// Longest time between two responses of a stream. A client that hears nothing for longer has lost its connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// The sending half of a response stream.
type Responses<T> = mpsc::Sender<Result<T, Status>>;

/// Validates the name of a counter, a latch, a participant or a member. `field` describes the name in the error.
pub fn check_segment(field: &str, name: &str) -> Result<(), RpcError> {
    name::check_segment(name).map_err(|error| RpcError::invalid_segment(field, name, error))
}

/// Validates the name of a service, a group or a schedule.
fn check_name(name: String) -> Result<String, RpcError> {
    check_unreserved(name.as_bytes())?;
    name::check_path(&name).map_err(|error| RpcError::invalid_path("name", &name, error))?;
    Ok(name)
}

/// Validates the name of a lock in a call that does not acquire it.
fn check_lock(name: String) -> Result<String, RpcError> {
    wait_queue_name(name.as_bytes(), Recipe::Lock, Interface::Rpc).map(|()| name)
}

/// Validates the name of an election in a call that does not campaign.
fn check_election(name: String) -> Result<String, RpcError> {
    wait_queue_name(name.as_bytes(), Recipe::Election, Interface::Rpc).map(|()| name)
}

/// Reads one key from this member's state, without a read barrier.
async fn read(
    coordinator: &Coordinator,
    caller: &Caller,
    key: &Bytes,
) -> Result<Option<KeyValue>, RpcError> {
    let request = RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    let (mut range, _) = scan::range(coordinator.core(), caller, &request).await?;
    Ok(range.kvs.pop())
}
