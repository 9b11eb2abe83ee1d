//! Finds the calls that may have deleted a key. A deletion without such a call is due to the end of the key's lease.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use tonic::Code;

use super::effects;
use super::timing::Timing;
use crate::history::{History, Nanos, Operation, Outcome, Request};

/// A request that may have deleted keys.
#[derive(Debug, Clone, Copy)]
struct Deleter {
    called: Nanos,
    /// Time and revision of the response, if any.
    completion: Option<(Nanos, i64)>,
    /// Whether the response's revision is that of the deletion.
    exact: bool,
}

/// All requests that may have deleted keys.
#[derive(Debug, Default)]
pub struct Deleters {
    keys: BTreeMap<Bytes, Vec<Deleter>>,
    ranges: Vec<(Bytes, Bytes, Deleter)>,
}

impl Deleters {
    /// Reads a history.
    pub fn of(history: &History) -> Self {
        let mut deleters = Self::default();
        for op in &history.operations {
            deleters.add(op);
        }
        deleters
    }

    fn add(&mut self, op: &Operation) {
        if deleted_nothing(&op.outcome) {
            return;
        }
        let completion = match &op.outcome {
            Outcome::Ok(response) => Some((op.returned, response.header().revision)),
            Outcome::Failed(_) | Outcome::Unknown(_) => None,
        };
        let deleter = |exact| Deleter {
            called: op.called,
            completion,
            exact,
        };
        let is_done = !matches!(op.outcome, Outcome::Failed(_));
        match &op.request {
            Request::DeleteRange(_) | Request::Txn(_) if is_done => {
                for deletion in effects::writes_of(&op.request).deletions {
                    self.range(deletion, deleter(true));
                }
            }
            Request::Unlock(request) => self.key(request.key.clone(), deleter(false)),
            Request::Resign(request) => {
                let key = request.leader.as_ref().map(|leader| leader.key.clone());
                self.key(key.unwrap_or_default(), deleter(false));
            }
            // A wait that is cancelled or fails deletes its key.
            Request::Lock(request) if completion.is_none() => {
                self.key(place(&request.name, request.lease), deleter(false));
            }
            Request::Campaign(request) if completion.is_none() => {
                self.key(place(&request.name, request.lease), deleter(false));
            }
            _ => {}
        }
    }

    fn key(&mut self, key: Bytes, deleter: Deleter) {
        self.keys.entry(key).or_default().push(deleter);
    }

    fn range(&mut self, request: &pb::DeleteRangeRequest, deleter: Deleter) {
        if request.range_end.is_empty() {
            self.key(request.key.clone(), deleter);
        } else {
            let (from, to) = (request.key.clone(), request.range_end.clone());
            self.ranges.push((from, to, deleter));
        }
    }

    /// Returns whether a client may have deleted `key` at `revision`.
    pub fn may_have(&self, key: &[u8], revision: i64, timing: &Timing) -> bool {
        let known = timing.known(revision);
        let not_before = timing.not_before(revision);
        let may = |deleter: &Deleter| {
            deleter.called < known
                && match deleter.completion {
                    Some((_, at)) if deleter.exact => at == revision,
                    Some((returned, _)) => returned > not_before,
                    None => true,
                }
        };
        let ranges = self.ranges.iter();
        self.keys.get(key).is_some_and(|all| all.iter().any(may))
            || ranges
                .filter(|(from, to, _)| {
                    key >= from.as_ref() && (to.as_ref() == b"\0" || key < to.as_ref())
                })
                .any(|(_, _, deleter)| may(deleter))
    }
}

/// Returns whether a failed call certainly deleted no key: the connection was refused, or the key was already gone, which is
/// the error that a waiter gets when its key is deleted.
fn deleted_nothing(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Ok(_) => false,
        // With this code, only calls that were never sent are definite failures.
        Outcome::Failed(error) => error.code == Code::Unavailable as i32,
        Outcome::Unknown(error) => error.message.ends_with(": session is expired"),
    }
}

/// Returns a waiter's key in the lock and election services.
pub fn place(name: &[u8], lease: i64) -> Bytes {
    let mut key = name.to_vec();
    let lease = if lease < 0 {
        format!("/-{:x}", lease.unsigned_abs())
    } else {
        format!("/{lease:x}")
    };
    key.extend_from_slice(lease.as_bytes());
    key.into()
}

#[cfg(test)]
mod tests {
    use baton_proto::v3lockpb::LockRequest;

    use super::*;
    use crate::check::testing::operation;
    use crate::history::{Error, Record};

    #[test]
    fn a_call_that_was_never_received_or_found_its_key_gone_deleted_nothing() {
        let given_up = Outcome::Unknown(Error::new(1, "given up by the client"));
        let expired = Outcome::Unknown(Error::new(2, "mutex: session is expired"));
        let not_sent = Outcome::Failed(Error::new(14, "tcp connect error"));
        for (outcome, may) in [(given_up, true), (expired, false), (not_sent, false)] {
            let request = LockRequest {
                name: "job".into(),
                lease: 10,
            };
            let lock = operation("lock", 1, 0..1, request, outcome);
            let history = History::of([Record::Operation(lock)]);
            let timing = Timing::of(&history);
            assert_eq!(Deleters::of(&history).may_have(b"job/a", 5, &timing), may);
        }
    }
}
