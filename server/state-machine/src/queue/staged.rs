//! Writes that are planned but not yet applied, so that further plans can build on them and all can be refused together.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{Compare, RequestOp};
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::job_queue::id;
use baton_recipes_core::txn::{if_created, over, when};
use bytes::Bytes;

use crate::{KeyRange, State};

/// The pair that each written key will have, or `None` if it will be deleted. All writes count as the next revision.
#[derive(Default)]
pub(super) struct Staged(BTreeMap<Bytes, Option<KeyValue>>);

impl Staged {
    /// Adds the operations of a plan that finishes or pushes jobs, and replaces each nested transaction by the branch that it takes.
    pub fn add(&mut self, state: &State, ops: &mut [RequestOp]) {
        self.decide(state, ops);
        self.write(state, ops);
    }

    fn decide(&self, state: &State, ops: &mut [RequestOp]) {
        for op in ops {
            if let Some(Request::RequestTxn(txn)) = &mut op.request {
                let mut taken = match txn.compare.iter().all(|it| self.holds(state, it)) {
                    true => std::mem::take(&mut txn.success),
                    false => std::mem::take(&mut txn.failure),
                };
                self.decide(state, &mut taken);
                *txn = when(Vec::new(), taken);
            }
        }
    }

    fn holds(&self, state: &State, compare: &Compare) -> bool {
        let is_empty = over(if_created(&compare.key, 0), compare.range_end.clone());
        assert_eq!(*compare, is_empty, "a push only tests for absent keys");
        let range = KeyRange::new(is_empty.key, is_empty.range_end);
        self.within(&range).all(|(_, is_live)| !is_live)
            && state
                .index
                .live(&range)
                .all(|entry| self.0.contains_key(entry.key()))
    }

    fn write(&mut self, state: &State, ops: &[RequestOp]) {
        for op in ops {
            match &op.request {
                Some(Request::RequestPut(put)) => {
                    let before = self.0.remove(&put.key).unwrap_or_else(|| {
                        let (change, _) = state.index.get(&put.key)?;
                        Some(change.pair(Bytes::new(), Bytes::new()))
                    });
                    let revision = state.revision + 1;
                    let pair = KeyValue {
                        key: Bytes::new(),
                        value: put.value.clone(),
                        lease: put.lease,
                        create_revision: before.as_ref().map_or(revision, |it| it.create_revision),
                        mod_revision: revision,
                        version: before.map_or(1, |it| it.version + 1),
                    };
                    self.0.insert(put.key.clone(), Some(pair));
                }
                Some(Request::RequestDeleteRange(delete)) => {
                    assert!(delete.range_end.is_empty(), "a plan deletes single keys");
                    self.0.insert(delete.key.clone(), None);
                }
                Some(Request::RequestTxn(txn)) => self.write(state, &txn.success),
                Some(Request::RequestRange(_)) | None => {}
            }
        }
    }

    /// Returns the last write of a key, if there is one.
    pub fn get(&self, key: &[u8]) -> Option<&Option<KeyValue>> {
        self.0.get(key)
    }

    /// Counts the keys that a range will have.
    pub fn count(&self, state: &State, range: &KeyRange) -> usize {
        self.within(range)
            .fold(state.index.count(range), |count, (key, is_live)| {
                count + usize::from(is_live) - usize::from(state.exists(key))
            })
    }

    /// Returns the staged key of a job, given the range of all delayed jobs or of all groups.
    pub fn job_key(&self, range: &KeyRange, id: &str) -> Option<Bytes> {
        let segment = id::to_segment(id);
        let mut keys = self.within(range);
        let (key, _) = keys.find(|(key, is_live)| *is_live && key.ends_with(segment.as_bytes()))?;
        Some(key.clone())
    }

    /// Returns the written keys of a range, and whether each will exist.
    fn within(&self, range: &KeyRange) -> impl Iterator<Item = (&Bytes, bool)> {
        let written = self.0.range::<[u8], _>(range.bounds());
        written.map(|(key, pair)| (key, pair.is_some()))
    }
}
