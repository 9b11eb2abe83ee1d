//! Waiting as a candidate with a priority. The rules are in [`baton_recipes_core::wait_queue::election`].

use baton_proto::log::Caller;
use baton_recipes_core::txn::delete;
use baton_recipes_core::wait_queue::Position;
use baton_recipes_core::wait_queue::election::if_best;
use baton_state_machine::State;
use bytes::Bytes;

use super::WaitQueues;
use super::change_listener::ChangeListener;
use super::enqueue::Enqueue;
use super::position::queue_of;
use super::waiter::{WaitError, Waiter};

/// Returns the candidate directly ahead of `candidate`, and the number of candidates ahead of it.
fn better<'a>(state: &'a State, candidate: &Position) -> (Option<&'a [u8]>, usize) {
    let queue = queue_of(candidate);
    let better = state
        .by_directory(&queue)
        .take_while(|key| *key != candidate.key);
    better.fold((None, 0), |(_, count), key| (Some(key), count + 1))
}

/// Returns how many sessions lead before a candidate, including the current leader.
pub(super) fn ahead(state: &State, candidate: &Position) -> usize {
    let leader = candidate.leader();
    let queued = leader.map_or(0, |leader| state.ahead(&queue_of(&leader), i64::MAX));
    better(state, candidate).1 + queued
}

impl WaitQueues {
    /// Waits until a candidate may lead, then moves it into the election's queue with a key that the call owns. Cancel safe.
    ///
    /// # Errors
    /// As [`enter`](Self::enter), or the candidate's key is gone.
    pub async fn lead(
        &self,
        caller: &Caller,
        election: &str,
        candidacy: &Waiter,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Waiter, WaitError> {
        let core = &self.core;
        let candidate = &candidacy.positions[0];
        let leader = Position::exclusive(election.as_bytes(), lease);
        let handover = ChangeListener::of_keys(core, [leader.key.clone()]);
        loop {
            let wake = {
                let state = core.state().read();
                // After a handover the candidate already has the leader's key.
                if state.create_revision(&leader.key).is_some() {
                    None
                } else if !candidacy.exists(&state) {
                    return Err(WaitError::Expired);
                } else {
                    let last = || state.predecessor(&queue_of(&leader), i64::MAX);
                    let blocker = better(&state, candidate).0.or_else(last);
                    blocker.map(|key| {
                        let key = Bytes::copy_from_slice(key);
                        core.delete_notifier()
                            .register([candidate.key.clone(), key])
                    })
                }
            };
            if let Some(wake) = wake {
                candidacy.blocked.notify_one();
                tokio::select! {
                    _ = wake.woken() => {}
                    () = handover.next() => {}
                }
                continue;
            }
            let enqueue = Enqueue {
                conditions: if_best(election, &candidate.key, candidacy.create_revision),
                extra_ops: vec![delete(&candidate.key)],
                is_own: true,
                ..self.enqueue(caller, vec![leader.clone()], lease, value.clone())
            };
            match self.submit(enqueue).await {
                Err(WaitError::NotFree) => {}
                entered => return entered,
            }
        }
    }
}
