//! Classifies operations: whether one wrote, whether it needs a quorum, and how its revision relates to real time.

use baton_proto::etcdserverpb as pb;
use pb::request_op::Request as Op;
use pb::response_op::Response as OpResponse;

use crate::history::{Operation, Outcome, Request, Response};
use crate::model::{Draft, Refusal};

/// The constraint on the revision of a successful key-value operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It created this revision, which must exceed all that were seen before its invocation.
    Write,
    /// It read at this revision, which must be at least any that was seen before its invocation.
    Read,
    /// It read at this revision, which may be stale.
    SerializableRead,
}

/// Returns whether an operation needs a quorum.
pub fn needs_quorum(op: &Operation) -> bool {
    match &op.request {
        Request::Range(request) => !request.serializable,
        Request::Put(_) | Request::DeleteRange(_) | Request::Txn(_) => true,
        _ => false,
    }
}

/// Whether an operation succeeded.
pub fn is_ok(op: &Operation) -> bool {
    matches!(op.outcome, Outcome::Ok(_))
}

/// Classifies a successful key-value operation. Returns `None` for any other.
pub fn kind(operation: &Operation) -> Option<Kind> {
    let Outcome::Ok(response) = &operation.outcome else {
        return None;
    };
    let kind = match (&operation.request, response) {
        (Request::Put(_), Response::Put(_)) => Kind::Write,
        (Request::DeleteRange(_), Response::DeleteRange(response)) if response.deleted > 0 => {
            Kind::Write
        }
        (Request::DeleteRange(_), Response::DeleteRange(_)) => Kind::Read,
        (Request::Txn(_), Response::Txn(response)) if txn_wrote(response) => Kind::Write,
        (Request::Range(_), Response::Range(_)) | (Request::Txn(_), Response::Txn(_)) => {
            if may_be_old(&operation.request) {
                Kind::SerializableRead
            } else {
                Kind::Read
            }
        }
        _ => return None,
    };
    Some(kind)
}

fn txn_wrote(response: &pb::TxnResponse) -> bool {
    response.responses.iter().any(|op| match &op.response {
        Some(OpResponse::ResponsePut(_)) => true,
        Some(OpResponse::ResponseDeleteRange(response)) => response.deleted > 0,
        Some(OpResponse::ResponseTxn(response)) => txn_wrote(response),
        Some(OpResponse::ResponseRange(_)) | None => false,
    })
}

/// Returns whether a transaction contains only serializable reads. One with only comparisons counts too, because etcd serves it
/// locally. [`super::real_time`] requires it to be linearizable in Baton.
fn serializable(request: &pb::TxnRequest) -> bool {
    request
        .success
        .iter()
        .chain(&request.failure)
        .all(|op| matches!(&op.request, Some(Op::RequestRange(range)) if range.serializable))
}

/// Returns whether a request may be served from stale state.
pub fn may_be_old(request: &Request) -> bool {
    match request {
        Request::Range(request) => request.serializable,
        Request::Txn(request) => serializable(request),
        _ => false,
    }
}

/// Whether a request can change keys.
pub fn can_write(request: &Request) -> bool {
    match request {
        Request::Put(_) | Request::DeleteRange(_) => true,
        Request::Txn(request) => !writes(request).is_empty(),
        _ => false,
    }
}

/// The puts and deletions anywhere in a transaction.
#[derive(Debug, Default)]
pub struct Writes<'a> {
    /// Puts.
    pub puts: Vec<&'a pb::PutRequest>,
    /// Deletions.
    pub deletions: Vec<&'a pb::DeleteRangeRequest>,
}

impl Writes<'_> {
    fn is_empty(&self) -> bool {
        self.puts.is_empty() && self.deletions.is_empty()
    }
}

/// Returns the writes in all branches of a transaction.
pub fn writes(request: &pb::TxnRequest) -> Writes<'_> {
    let mut all = Writes::default();
    let mut requests = vec![request];
    while let Some(request) = requests.pop() {
        for op in request.success.iter().chain(&request.failure) {
            match &op.request {
                Some(Op::RequestPut(put)) => all.puts.push(put),
                Some(Op::RequestDeleteRange(delete)) => all.deletions.push(delete),
                Some(Op::RequestTxn(nested)) => requests.push(nested),
                Some(Op::RequestRange(_)) | None => {}
            }
        }
    }
    all
}

/// Returns the writes that a request may make.
pub fn writes_of(request: &Request) -> Writes<'_> {
    match request {
        Request::Put(put) => Writes {
            puts: vec![put],
            deletions: Vec::new(),
        },
        Request::DeleteRange(delete) => Writes {
            puts: Vec::new(),
            deletions: vec![delete],
        },
        Request::Txn(request) => writes(request),
        _ => Writes::default(),
    }
}

/// Evaluates a key-value request on the model. Returns `None` for other requests.
pub fn evaluate(request: &Request, draft: &mut Draft<'_>) -> Option<Result<Response, Refusal>> {
    Some(match request {
        Request::Range(request) => draft.range(request).map(Response::Range),
        Request::Put(request) => draft.put(request).map(Response::Put),
        Request::DeleteRange(request) => Ok(Response::DeleteRange(draft.delete_range(request))),
        Request::Txn(request) => draft.txn(request).map(Response::Txn),
        _ => return None,
    })
}

/// Returns all revisions at which a request explicitly reads.
pub fn old_revisions(request: &Request) -> Vec<i64> {
    let mut revisions = Vec::new();
    match request {
        Request::Range(range) => revisions.push(range.revision),
        Request::Txn(request) => {
            let mut requests = vec![request];
            while let Some(request) = requests.pop() {
                for op in request.success.iter().chain(&request.failure) {
                    match &op.request {
                        Some(Op::RequestRange(range)) => revisions.push(range.revision),
                        Some(Op::RequestTxn(nested)) => requests.push(nested),
                        _ => {}
                    }
                }
            }
        }
        _ => {}
    }
    revisions.retain(|revision| *revision > 0);
    revisions
}
