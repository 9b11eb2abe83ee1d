//! Jobs, in the keys in which the recipes keep them, so that their workers and those that call this server share a queue:
//!
//! ```text
//! baton.recipes/queue/<name>/job/<priority>/<id>     the content of a plain job; there until it is acknowledged
//! baton.recipes/queue/<name>/claim/<priority>/<id>   somebody has that job; bound to a lease
//! baton.recipes/queue/<name>/line/<lease>            somebody waits for one
//! ```
//!
//! A job that is more than plain, or that has failed, has its content under `body/`, and a [ticket](ticket::Ticket) that moves.
//! `recipes/src/queue/layout.rs` lists these keys, too.
//!
//! | File | What it does |
//! | --- | --- |
//! | `push.rs` | Putting jobs in |
//! | `free.rs`, `front.rs`, `take.rs` | Finding free jobs, keeping the first of them in mind, and taking them |
//! | `turn.rs` | Whose turn it is to take them |
//! | `end.rs` | What becomes of a job that somebody has |
//! | `dead.rs` | Jobs that are not tried any more, and how many there are of each kind |
//! | `workers.rs` | Who works on which job |
//! | `ticket.rs` | What is known of a job besides its content |

mod available;
mod claim;
mod dead_letter;
mod finish;
mod head_cache;
pub(crate) mod poll;
mod push;
mod standby;
mod ticket;
mod workers;

use std::time::Duration;

use baton_proto::etcdserverpb::response_op::Response as Answer;
use baton_proto::etcdserverpb::{RangeRequest, TxnResponse};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::job::Content;
use baton_state_machine::{ApplyError, KeyRange, State};
use bytes::Bytes;
use tokio::time::sleep;

use super::wait_queue;
use crate::coordination::Coordinator;
use crate::coordination::read;
use crate::rpc::error::RpcError;

pub use available::Taking;
pub(crate) use claim::{Taken, Worker};
pub(crate) use push::New;

/// Jobs of one transaction at most.
pub(crate) const MOST: usize = 60;
/// Clocks are set now and then.
const LONGEST_SLEEP: Duration = Duration::from_secs(60);

/// The name of a queue.
#[derive(Clone, Debug)]
pub(crate) struct Queue(String);

/// Tells when a job may have become free.
pub(crate) struct News<'a> {
    queue: &'a Queue,
    coordinator: &'a Coordinator,
    caller: &'a Caller,
    changes: wait_queue::News,
}

impl News<'_> {
    /// Returns at once if there were news since it was last called, and when the first of the delayed jobs is due.
    pub(crate) async fn next(&self) -> Result<(), RpcError> {
        let due = self.queue.due(self.coordinator, self.caller).await?;
        let due = async {
            match due {
                Some(due) => {
                    let left = Duration::from_millis(due.saturating_sub(ticket::now()));
                    sleep(left.min(LONGEST_SLEEP)).await;
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = self.changes.next() => {}
            () = due => {}
        }
        Ok(())
    }
}

impl Queue {
    pub(crate) fn new(name: String) -> Result<Self, RpcError> {
        if name.is_empty() || name.contains('/') {
            return Err(RpcError::InvalidQueue);
        }
        Ok(Self(name))
    }

    fn directory(&self, what: &str) -> String {
        format!("{}queue/{}/{what}", wait_queue::RESERVED, self.0)
    }

    fn range(&self, what: &str) -> KeyRange {
        KeyRange::directory(self.directory(what).as_bytes())
    }

    pub(crate) fn line(&self) -> String {
        self.directory("line")
    }

    fn key(&self, what: &str, id: &str) -> Bytes {
        format!("{}/{id}", self.directory(what)).into()
    }

    /// That of a key in the directory `what`: its priority in five digits, and a name.
    fn id<'a>(&self, what: &str, key: &'a [u8]) -> Option<&'a str> {
        let directory = self.directory(what);
        let id = key.strip_prefix(directory.as_bytes())?.strip_prefix(b"/")?;
        std::str::from_utf8(id).ok().filter(|id| is_id(id))
    }

    /// Refuses those who may not change the queue, before they learn what is in it.
    pub(crate) fn check(&self, coordinator: &Coordinator, caller: &Caller) -> Result<(), RpcError> {
        Ok(self.may_change(&coordinator.core.state().read(), caller)?)
    }

    pub(crate) fn may_change(&self, state: &State, caller: &Caller) -> Result<(), ApplyError> {
        state.may_write(Some(caller), &self.line().into())
    }

    pub(crate) fn news<'a>(&'a self, coordinator: &'a Coordinator, caller: &'a Caller) -> News<'a> {
        // From the claims to the delayed jobs lies everything whose change may free a job, and little else.
        let (start, _) = self.range("claim").bounds_on_wire();
        let (_, end) = self.range("later").bounds_on_wire();
        News {
            queue: self,
            coordinator,
            caller,
            changes: wait_queue::News::of_range(&coordinator.core, &KeyRange::new(start, end)),
        }
    }
}

/// Whether it is a priority in five digits, and a name.
fn is_id(id: &str) -> bool {
    let Some((priority, name)) = id.split_once('/') else {
        return false;
    };
    let is_priority = priority.len() == 5 && priority.bytes().all(|digit| digit.is_ascii_digit());
    is_priority && !name.is_empty() && !name.contains('/')
}

/// All keys of a range.
fn all(range: &KeyRange) -> RangeRequest {
    let (key, range_end) = range.bounds_on_wire();
    RangeRequest {
        key,
        range_end,
        ..RangeRequest::default()
    }
}

/// What the operation at `index` read.
fn pairs(answer: &TxnResponse, index: usize) -> &[KeyValue] {
    match answer
        .responses
        .get(index)
        .and_then(|op| op.response.as_ref())
    {
        Some(Answer::ResponseRange(range)) => &range.kvs,
        _ => &[],
    }
}

/// What the transaction at `index` within another answered.
fn nested(answer: &TxnResponse, index: usize) -> Option<&TxnResponse> {
    match answer.responses.get(index)?.response.as_ref()? {
        Answer::ResponseTxn(nested) => Some(nested),
        _ => None,
    }
}

fn content(bytes: Bytes) -> Content {
    match std::str::from_utf8(&bytes) {
        Ok(text) => Content::Text(text.to_owned()),
        Err(_) => Content::Data(bytes),
    }
}

/// A job as it is told to clients.
fn told(id: String, payload: Bytes, ticket: ticket::Ticket) -> pb::Job {
    pb::Job {
        id,
        content: Some(content(payload)),
        fencing_token: 0,
        attempt: ticket.failures,
        last_error: ticket.error.unwrap_or_default(),
        group: ticket.group.unwrap_or_default(),
    }
}
