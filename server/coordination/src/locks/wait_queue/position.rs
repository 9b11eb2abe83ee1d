//! Evaluates a [`Position`] against the state that this member has applied.

use std::ops::Bound;
use std::sync::LazyLock;

use baton_proto::etcdserverpb::RangeRequest;
use baton_recipes_core::job_queue;
use baton_recipes_core::txn::prefix_end;
use baton_recipes_core::wait_queue::semaphore::permits_of;
use baton_recipes_core::wait_queue::{Position, Rule, lock, txn};
use baton_state_machine::{KeyRange, State};
use bytes::Bytes;

/// Returns the keys of a position's queue.
pub(super) fn queue_of(position: &Position) -> KeyRange {
    let (start, end) = position.queue.clone();
    KeyRange::new(start, end)
}

/// Returns the reader keys of a position's lock.
pub(super) fn readers_of(position: &Position) -> KeyRange {
    KeyRange::directory(&lock::readers(position.directory()))
}

/// Returns the keys that are attached to a session's lease.
pub(super) fn keys_of(state: &State, session: i64) -> impl Iterator<Item = &Bytes> {
    state.lease(session).into_iter().flat_map(|it| &it.keys)
}

/// Like [`keys_of`], but skips the keys of job queues without visiting them. A worker may have
/// thousands of claims, and none is a [`Position`].
pub(super) fn keys_but_claims(state: &State, session: i64) -> impl Iterator<Item = &Bytes> {
    const START: &[u8] = job_queue::PREFIX.as_bytes();
    static END: LazyLock<Bytes> = LazyLock::new(|| prefix_end(START));
    state.lease(session).into_iter().flat_map(|lease| {
        let before = (Bound::Unbounded, Bound::Excluded(START));
        let after = (Bound::Included(&END[..]), Bound::Unbounded);
        let range = |bounds| lease.keys.range::<[u8], _>(bounds);
        range(before).chain(range(after))
    })
}

/// Returns the keys that are attached to a session's lease and start with `prefix`.
pub fn keys_under(state: &State, session: i64, prefix: Bytes) -> impl Iterator<Item = &Bytes> {
    let (lease, start) = (state.lease(session).into_iter(), prefix.clone());
    let keys = lease.flat_map(move |lease| lease.keys.range(start.clone()..));
    keys.take_while(move |key| key.starts_with(&prefix))
}

/// Returns the keys behind the existing key of `position`, oldest first, each with its lease.
pub(super) fn successors<'a>(
    state: &'a State,
    position: &Position,
) -> impl Iterator<Item = (&'a [u8], i64)> + use<'a> {
    created_after(state, position, state.create_revision(&position.key))
}

/// Like [`successors`] in a semaphore with this `limit`, but skips the keys that fit into the limit.
pub(super) fn waiting_successors<'a>(
    state: &'a State,
    position: &Position,
    limit: u32,
) -> impl Iterator<Item = (&'a [u8], i64)> + use<'a> {
    let queue = queue_of(position);
    let last_fitting = |own: i64| {
        let (mut low, mut high) = (own, state.revision());
        while low < high {
            let middle = high - (high - low) / 2;
            match state.permits_ahead(&queue, middle + 1, limit) <= u64::from(limit) {
                true => low = middle,
                false => high = middle - 1,
            }
        }
        low
    };
    let own = state.create_revision(&position.key);
    created_after(state, position, own.map(last_fitting))
}

/// Returns the keys of a position's queue after the revision `created`, or none without a revision.
fn created_after<'a>(
    state: &'a State,
    position: &Position,
    mut created: Option<i64>,
) -> impl Iterator<Item = (&'a [u8], i64)> + use<'a> {
    let queue = queue_of(position);
    std::iter::from_fn(move || {
        let key = state.successor(&queue, created?)?;
        created = state.create_revision(key);
        Some((key, state.lease_of(key)?))
    })
}

/// Returns a request for the oldest key of a queue.
pub fn first_created(queue: &KeyRange) -> RangeRequest {
    txn::first_created(queue.bounds_on_wire())
}

/// Returns the newest key that blocks a lock's waiter. Semaphores and candidates have their own waiting logic.
pub(super) fn blocker<'a>(
    state: &'a State,
    position: &Position,
    create_revision: i64,
) -> Option<&'a [u8]> {
    let queue = queue_of(position);
    match position.rule {
        Rule::Exclusive => state.predecessor(&queue, create_revision),
        Rule::Shared => state.predecessor_but(&queue, &readers_of(position), create_revision),
        Rule::Permits(_) | Rule::Standby | Rule::Candidate => None,
    }
}

/// Replaces the key of `position` with the equivalent key that the session created at `create_revision`, if there is one. Only
/// the keys of readers and permits contain a number that can differ.
pub fn resumed(
    mut position: Position,
    state: &State,
    lease: i64,
    create_revision: i64,
) -> Position {
    if create_revision == 0 {
        return position;
    }
    let is_equivalent = |key: &Bytes| match position.rule {
        Rule::Exclusive | Rule::Standby | Rule::Candidate => false,
        Rule::Shared => readers_of(&position).contains(key),
        Rule::Permits(request) => {
            queue_of(&position).contains(key) && permits_of(key) == request.wanted
        }
    };
    let keys = keys_of(state, lease);
    let mut keys = keys.filter(|key| state.create_revision(key) == Some(create_revision));
    if let Some(key) = keys.find(|key| is_equivalent(key)) {
        position.key = key.clone();
    }
    position
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
    use baton_proto::log::Command;
    use baton_proto::log::command::Op;

    use super::*;

    #[test]
    fn only_the_keys_of_job_queues_are_skipped() {
        let keys = [
            "a/1",
            "baton.recipes/queue/q/claim/j",
            "baton.recipes/semaphore/s/line/0/1/1",
        ];
        let grant = Op::LeaseGrant(LeaseGrantRequest { id: 1, ttl: 60 });
        let put = |key: &'static str| {
            Op::Put(PutRequest {
                key: key.into(),
                lease: 1,
                ..PutRequest::default()
            })
        };
        let mut state = State::new();
        for op in std::iter::once(grant).chain(keys.map(put)) {
            let command = Command {
                op: Some(op),
                ..Command::default()
            };
            state.apply(1, &command, None).outcome.expect("it is valid");
        }
        let found: Vec<_> = keys_but_claims(&state, 1).cloned().collect();
        assert_eq!(found, [keys[0], keys[2]]);
    }
}
