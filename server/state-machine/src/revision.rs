//! Builds the next revision from the puts and deletes of one entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use baton_proto::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse};
use bytes::Bytes;

use crate::applied::Changes;
use crate::archive::ResponseContext;
use crate::index::Written;
use crate::key_range::KeyRange;
use crate::{Effect, Event, EventKind, Rev, RevisionEvents, RowChange, State, rows};

/// A revision under construction. If nothing is written through it, the store revision does not change. The caller must have
/// checked that all its operations will succeed.
pub(crate) struct NextRevision<'a> {
    state: &'a mut State,
    changes: &'a mut Changes,
    main: i64,
    events: Vec<Event>,
    /// Some key changed more than once.
    repeats: bool,
}

impl<'a> NextRevision<'a> {
    pub fn begin(state: &'a mut State, changes: &'a mut Changes) -> Self {
        let main = state.revision + 1;
        NextRevision {
            state,
            changes,
            main,
            events: Vec::new(),
            repeats: false,
        }
    }

    pub fn state(&self) -> &State {
        self.state
    }

    /// Returns the revision that a read between its operations sees.
    pub fn visible(&self) -> i64 {
        if self.events.is_empty() {
            self.main - 1
        } else {
            self.main
        }
    }

    pub fn put(
        &mut self,
        request: &PutRequest,
        response_context: ResponseContext<'_>,
    ) -> PutResponse {
        let rev = self.next_rev();
        let State { index, leases, .. } = &mut *self.state;
        let Written {
            row,
            event,
            repeated,
        } = index.put(rev, request, response_context.archive);
        let lease_before = event.lease_before();
        if lease_before != event.kv.lease {
            leases.detach(lease_before, &request.key);
            if event.kv.lease != 0 {
                // Copy the key, which outlives this row and the request's frame.
                let key = Bytes::copy_from_slice(&request.key);
                let id = event.kv.lease;
                let is_attached = leases.attach(id, key);
                debug_assert!(is_attached, "a key's lease must exist, but {id:x} does not");
            }
        }
        let previous = event.previous.as_ref().filter(|_| request.prev_kv);
        let prev_kv = previous.and_then(|previous| response_context.pair(previous));
        self.push(row, event, repeated);
        PutResponse {
            header: None,
            prev_kv,
        }
    }

    pub fn delete_range(
        &mut self,
        request: &DeleteRangeRequest,
        response_context: ResponseContext<'_>,
    ) -> DeleteRangeResponse {
        let before = self.events.len();
        self.delete(&KeyRange::new(
            request.key.clone(),
            request.range_end.clone(),
        ));
        let deleted = &self.events[before..];
        let mut prev_kvs = Vec::new();
        if request.prev_kv {
            let previous = deleted.iter().filter_map(|event| event.previous.as_ref());
            prev_kvs.extend(previous.filter_map(|previous| response_context.pair(previous)));
        }
        let deleted = deleted.len() as i64;
        DeleteRangeResponse {
            header: None,
            deleted,
            prev_kvs,
        }
    }

    /// Deletes one key by name.
    pub fn delete_key(&mut self, key: Bytes) {
        self.delete(&KeyRange::new(key, Bytes::new()));
    }

    fn delete(&mut self, range: &KeyRange) {
        let first = self.next_rev();
        let State { index, leases, .. } = &mut *self.state;
        index.delete(
            first,
            range,
            |Written {
                 row,
                 event,
                 repeated,
             }| {
                let lease_before = event.lease_before();
                if lease_before != 0 {
                    leases.detach(lease_before, &event.kv.key);
                }
                self.events.push(event);
                self.changes.rows.push(row);
                self.repeats |= repeated;
            },
        );
    }

    fn next_rev(&self) -> Rev {
        Rev {
            main: self.main,
            sub: self.events.len() as i64,
        }
    }

    fn push(&mut self, row: RowChange, event: Event, repeated: bool) {
        // Most revisions have one event and stay in memory for long, so avoid `Vec`'s minimum capacity of four.
        self.events
            .reserve_exact(usize::from(self.events.is_empty()));
        self.events.push(event);
        self.changes.rows.push(row);
        self.repeats |= repeated;
    }

    /// Sets each event's previous pair to that of the preceding revision, even if this revision changed the key twice. A
    /// creation has no previous pair, even if this revision deleted the key first.
    fn settle_previous(&mut self) {
        let mut before = BTreeMap::new();
        for event in &mut self.events {
            let first = before
                .entry(event.kv.key.clone())
                .or_insert_with(|| event.previous.clone());
            let is_creation =
                event.kind == EventKind::Put && event.kv.create_revision == event.kv.mod_revision;
            event.previous = first.clone().filter(|_| !is_creation);
        }
    }

    pub fn commit(mut self) {
        // Each event still has the pair that it replaced, even if this revision wrote that pair.
        for event in &self.events {
            self.state.quotas.record(event);
        }
        self.state
            .queue_cursors
            .record(&self.state.index, &self.events);
        if self.repeats {
            self.settle_previous();
        }
        if !self.events.is_empty() {
            self.state.revision = self.main;
            self.changes.events.push(Arc::new(RevisionEvents {
                revision: self.main,
                events: self.events,
            }));
        }
    }
}

impl State {
    /// Removes a lease and its keys, all in one revision. False if there is no such lease.
    pub(crate) fn end_lease(&mut self, id: i64, changes: &mut Changes) -> bool {
        let Some(lease) = self.leases.revoke(id) else {
            return false;
        };
        self.unbind_session(id, changes);
        let attached = lease.keys.len();
        changes.rows.push(rows::removed_lease(id));
        changes.effects.push(Effect::LeaseRevoked { id });
        let mut next = NextRevision::begin(self, changes);
        for key in lease.keys.0 {
            next.delete_key(key);
        }
        debug_assert!(
            next.events.len() == attached && next.events.iter().all(|it| it.lease_before() == id),
            "the end of lease {id:x} must delete its {attached} keys and no others"
        );
        next.commit();
        true
    }
}
