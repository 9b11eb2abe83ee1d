//! Finds the calls that may have created a wait-queue key. A key without such a call is a phantom.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::deleters::place;
use super::effects;
use super::timing::Timing;
use crate::history::{History, Nanos, Operation, Outcome, Request};

/// A call that may have created a key, between its invocation and its completion (if known).
#[derive(Debug, Clone, Copy)]
struct Creator {
    called: Nanos,
    over: Option<Nanos>,
}

/// All calls that may have created keys in wait queues.
#[derive(Debug, Default)]
pub struct Creators {
    keys: BTreeMap<Bytes, Vec<Creator>>,
    /// Calls for which the server created the lease, and thus chose the key's suffix.
    names: BTreeMap<Bytes, Vec<Creator>>,
}

impl Creators {
    /// Reads a history.
    pub fn of(history: &History) -> Self {
        let mut creators = Self::default();
        for op in &history.operations {
            creators.add(op);
        }
        creators
    }

    fn add(&mut self, op: &Operation) {
        let creator = Creator {
            called: op.called,
            over: (!matches!(op.outcome, Outcome::Unknown(_))).then_some(op.returned),
        };
        match &op.request {
            // A call that failed may still have been queued for a while.
            Request::Lock(request) => self.line(&request.name, request.lease, creator),
            Request::Campaign(request) => self.line(&request.name, request.lease, creator),
            Request::Txn(_) if !matches!(op.outcome, Outcome::Failed(_)) => {
                for put in effects::writes_of(&op.request).puts {
                    self.keys.entry(put.key.clone()).or_default().push(creator);
                }
            }
            _ => {}
        }
    }

    fn line(&mut self, name: &Bytes, lease: i64, creator: Creator) {
        let made = match lease {
            0 => self.names.entry(name.clone()),
            lease => self.keys.entry(place(name, lease)),
        };
        made.or_default().push(creator);
    }

    /// Returns whether some call may have created `key` at `revision`.
    pub fn may_have(&self, key: &[u8], revision: i64, timing: &Timing) -> bool {
        let known = timing.known(revision);
        let not_before = timing.not_before(revision);
        let may = |creator: &Creator| {
            creator.called <= known && creator.over.is_none_or(|over| not_before <= over)
        };
        let name = key.iter().rposition(|byte| *byte == b'/');
        let named = name.and_then(|end| self.names.get(&key[..end]));
        let keyed = self.keys.get(key);
        keyed.into_iter().chain(named).flatten().any(may)
    }
}
