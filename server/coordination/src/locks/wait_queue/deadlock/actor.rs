//! The nodes of the wait-for graph.
//!
//! Threads can share a session, so each hold is a separate node. A hold has edges to the holds that
//! block it, and to the nested acquisitions that the client has reported. [`Leases`] determines
//! whether a plain etcd lease is a single node instead.

use baton_recipes_core::session_holds::{
    StoredHold, leading_id, links, links_from, record_key, records, term_token, terms,
};
use baton_recipes_core::wait_queue::keys::{nested_directory, prefix};
use baton_state_machine::{KeyRange, State};
use batond_replication::core::{Core, scan};
use bytes::Bytes;

use crate::locks::wait_queue::position::{keys_but_claims, keys_under};
use crate::locks::wait_queue::session_candidates::with_stage;
use crate::locks::wait_queue::waiter::WaitError;

/// The nodes of a lease that is not a client-renewed session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leases {
    /// One node, which releases nothing while it waits. `Lock` and `Hold` calls assume this.
    Whole,
    /// One node per acquisition, so that every cycle is certain. The lease of a `batonctl` with a
    /// nested command stays one node.
    Split,
}

/// A lease, or one of its holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Actor {
    /// The session's lease.
    pub session: i64,
    /// Fencing token of the hold, or `None` for a whole lease.
    pub token: Option<i64>,
}

impl Actor {
    /// Returns the actor that stands for all keys of a lease.
    pub fn lease(session: i64) -> Self {
        Self {
            session,
            token: None,
        }
    }

    /// Returns the owner of the keys that `session` created at the revision `created`.
    pub(crate) fn of(state: &State, session: i64, created: i64) -> Self {
        Self {
            session,
            token: state.is_sdk_session(session).then_some(created),
        }
    }

    /// Returns the node of this actor's keys that were created at the revision `created`.
    pub(super) fn part(self, state: &State, created: i64, leases: Leases) -> Self {
        let has_commands = || {
            let records = KeyRange::directory(nested_directory(self.session).as_bytes());
            state.by_directory(&records).next().is_some()
        };
        let is_split = self.token.is_none() && leases == Leases::Split && !has_commands();
        Self {
            token: self.token.or(is_split.then_some(created)),
            ..self
        }
    }

    /// Returns the owner of a key, if the key exists.
    pub(super) fn of_key(state: &State, key: &[u8]) -> Option<Self> {
        let (session, created) = (state.lease_of(key)?, state.create_revision(key)?);
        Some(Self::of(state, session, created))
    }

    /// Returns the hold that encloses this one. A parent is always older than its child, so links cannot form a cycle.
    pub(super) fn parent(self, state: &State) -> Option<Self> {
        let parent = leading_id(self.key_in(state, links)?)?;
        let recorded = state.create_revision(&record_key(self.session, parent))?;
        (recorded < self.recorded_at(state)?).then(|| self.sibling(state, recorded))
    }

    /// Returns the holds that name this one as their parent.
    pub(super) fn children(self, state: &State) -> impl Iterator<Item = Self> {
        let id = self.key_in(state, records).and_then(leading_id);
        let prefix = id.map(|id| links_from(self.session, id)).into_iter();
        let links = prefix.flat_map(move |prefix| keys_under(state, self.session, prefix));
        let own = self.recorded_at(state);
        let recorded = links.filter_map(|link| state.create_revision(link));
        let recorded = recorded.filter(move |recorded| Some(*recorded) > own);
        recorded.map(move |recorded| self.sibling(state, recorded))
    }

    /// Returns the create revision of the record and the fencing token of each of the session's elected candidates with a
    /// priority. For any other hold, the two are equal.
    fn elected(self, state: &State) -> impl Iterator<Item = (i64, i64)> {
        let terms = keys_under(state, self.session, prefix(&terms(self.session)).into());
        terms.filter_map(move |term| {
            let recorded = state.create_revision(&record_key(self.session, leading_id(term)?))?;
            Some((recorded, term_token(term, state.create_revision(term)?)?))
        })
    }

    /// Returns the create revision of the hold's record.
    fn recorded_at(self, state: &State) -> Option<i64> {
        let token = self.token?;
        let elected = self.elected(state).find(|(_, it)| *it == token);
        Some(elected.map_or(token, |(recorded, _)| recorded))
    }

    /// Returns the session's hold whose record was created at `recorded`.
    fn sibling(self, state: &State, recorded: i64) -> Self {
        let elected = self.elected(state).find(|(it, _)| *it == recorded);
        let token = Some(elected.map_or(recorded, |(_, token)| token));
        Self { token, ..self }
    }

    /// Returns the key that was created together with the hold in one of its session's directories.
    fn key_in(self, state: &State, directory: fn(i64) -> String) -> Option<&[u8]> {
        let token = self.recorded_at(state)?;
        let directory = KeyRange::directory(directory(self.session).as_bytes());
        let key = state.successor(&directory, token - 1)?;
        (state.create_revision(key) == Some(token)).then_some(key)
    }

    /// Returns the record of the hold, if the actor is a hold that has one.
    ///
    /// # Errors
    /// The record cannot be read.
    pub(crate) async fn stored_hold(self, core: &Core) -> Result<Option<StoredHold>, WaitError> {
        let record = self
            .key_in(&core.stale_state(), records)
            .map(Bytes::copy_from_slice);
        let Some(key) = record else { return Ok(None) };
        let pair = Box::pin(scan::pair(core, &key)).await?;
        let hold = pair.as_ref().and_then(StoredHold::parse);
        Ok(hold.map(|hold| with_stage(core, hold)))
    }

    /// Returns up to `limit` of the actor's existing keys, apart from those of job queues.
    ///
    /// # Errors
    /// The hold's record cannot be read.
    pub(super) async fn keys(self, core: &Core, limit: usize) -> Result<Vec<Bytes>, WaitError> {
        let hold = self.stored_hold(core).await?;
        if hold.is_none() {
            core.leave_if_many_keys(self.session).await;
        }
        let state = core.stale_state();
        let is_own =
            |key: &&Bytes| self.token.is_none() || state.create_revision(key) == self.token;
        Ok(match hold {
            Some(hold) => hold
                .held()
                .0
                .iter()
                .filter(is_own)
                .take(limit)
                .cloned()
                .collect(),
            // The other calls, such as `Hold`, write no record when they use a session's lease.
            None => keys_but_claims(&state, self.session)
                .filter(is_own)
                .take(limit)
                .cloned()
                .collect(),
        })
    }
}
