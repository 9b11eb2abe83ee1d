//! Server-side recipes: locks, elections, semaphores, job queues, counters, barriers and service discovery.

pub(crate) mod acquire;
pub(crate) mod barrier;
pub(crate) mod counting;
pub(crate) mod deadlock;
pub(crate) mod dedup;
pub(crate) mod duplicate_calls;
pub(crate) mod follow;
pub(crate) mod history;
pub(crate) mod hold;
pub(crate) mod holders;
pub(crate) mod job_queue;
pub(crate) mod jobs;
pub(crate) mod observe;
pub(crate) mod permission;
pub(crate) mod presence;
pub(crate) mod retention;
pub(crate) mod session;
pub(crate) mod wait_queue;
pub(crate) mod write_guards;

use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use crate::core::{Core, scan};
use crate::rpc::Context;
use crate::rpc::error::RpcError;
use crate::rpc::validate::{check_unreserved, check_unreserved_lock};
use job_queue::Taking;
use wait_queue::Line;

/// The state that a member's recipe calls share. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Coordinator {
    pub rpc: Context,
    pub core: Core,
    pub line: Line,
    pub taking: Arc<Taking>,
}

impl Coordinator {
    /// Returns the coordinator and its background work, which the caller must poll.
    pub(crate) fn new(rpc: Context) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (line, work) = Line::new(rpc.core.clone());
        let coordinator = Self {
            core: rpc.core.clone(),
            rpc,
            line,
            taking: Arc::default(),
        };
        (coordinator, work)
    }
}

/// So often there is an answer at least where somebody follows something. Whoever hears nothing for longer has lost the connection.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Validates the name of an election, a service or a group.
fn check_name(name: String) -> Result<String, RpcError> {
    check_unreserved(name.as_bytes())?;
    check_directory(name)
}

/// Validates the name of a lock.
fn check_lock(name: String) -> Result<String, RpcError> {
    check_unreserved_lock(name.as_bytes())?;
    check_directory(name)
}

/// With a trailing slash, the keys of a name would lie among those of another name.
fn check_directory(name: String) -> Result<String, RpcError> {
    match name.is_empty() || name.ends_with('/') {
        true => Err(RpcError::InvalidName),
        false => Ok(name),
    }
}

/// One key, as this member knows it.
async fn read(
    coordinator: &Coordinator,
    caller: &Caller,
    key: &Bytes,
) -> Result<Option<KeyValue>, RpcError> {
    let request = RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    let (mut range, _) = scan::range(&coordinator.core, caller, &request).await?;
    Ok(range.kvs.pop())
}
