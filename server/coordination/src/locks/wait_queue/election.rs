//! Waiting as a candidate with a priority. The rules are in [`baton_recipes_core::wait_queue::election`].

use baton_proto::log::Caller;
use baton_recipes_core::txn::delete;
use baton_recipes_core::wait_queue::Position;
use baton_recipes_core::wait_queue::election::{if_best, same_priority};
use baton_state_machine::{KeyRange, State};
use batond_replication::core::overload::WriteTicket;
use bytes::Bytes;

use super::WaitQueues;
use super::enqueue::Enqueue;
use super::foreign_keys::OnForeignKey;
use super::position::queue_of;
use super::waiter::{WaitError, Waiter};
use crate::common::ChangeListener;

/// Returns the candidates with a better priority than `candidate`, and those with the same.
fn rivals(candidate: &Position) -> (KeyRange, KeyRange) {
    let (start, end) = same_priority(&candidate.key);
    let better = KeyRange::new(candidate.queue.0.clone(), start.clone());
    (better, KeyRange::new(start, end))
}

/// Returns the candidate directly ahead of `candidate`.
fn predecessor<'a>(state: &'a State, candidate: &Position, created: i64) -> Option<&'a [u8]> {
    let (better, same) = rivals(candidate);
    let older = state.predecessor(&same, created);
    older.or_else(|| state.by_directory(&better).next_back())
}

/// Whether the `leader` key belongs to `candidacy`, and not to another call of its session. A
/// handover rewrites the candidate's key, and a promotion by the call being resumed deletes it.
fn is_elected(state: &State, candidacy: &Waiter, leader: &Bytes) -> bool {
    state.create_revision(leader).is_some_and(|elected_at| {
        let modified = state.mod_revision(candidacy.key());
        elected_at > candidacy.create_revision && modified.is_none_or(|at| at >= elected_at)
    })
}

/// Returns how many sessions lead before a candidate, including the current leader.
pub(super) fn ahead(state: &State, candidate: &Position, created: i64) -> usize {
    let leader = candidate.leader();
    let queued = leader.map_or(0, |leader| state.ahead(&queue_of(&leader), i64::MAX));
    let (better, same) = rivals(candidate);
    queued + state.count_keys(&better) + state.ahead(&same, created)
}

impl WaitQueues {
    /// Waits until a candidate may lead, then moves it into the election's queue with a key that the call owns. Cancel safe.
    ///
    /// # Errors
    /// As [`enter`](Self::enter), the candidate's key is gone, or a permanent foreign key blocks the election.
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
        let queue = queue_of(&leader);
        let handover = ChangeListener::of_keys(core, [leader.key.clone()]);
        let is_handed = |state: &State| is_elected(state, candidacy, &leader.key);
        loop {
            self.until_eligible(candidacy, &queue, is_handed, &handover, OnForeignKey::Fail)
                .await?;
            let adopts = is_handed(&core.stale_state());
            let ticket = WriteTicket::at_once();
            let enqueue = Enqueue {
                conditions: if_best(election, &candidate.key, candidacy.create_revision),
                also: Some(Box::new(delete(&candidate.key))),
                adopts,
                is_own: true,
                ..self.enqueue(
                    ticket.by(caller),
                    vec![leader.clone()],
                    lease,
                    value.clone(),
                )
            };
            match self.submit(enqueue).await {
                Err(WaitError::NotFree | WaitError::AlreadyQueued(_)) => {}
                entered => return entered,
            }
        }
    }

    /// Waits until this member sees nothing ahead of a candidate, or until `is_handed`, whose changes `handover` announces.
    pub(super) async fn until_eligible(
        &self,
        candidacy: &Waiter,
        queue: &KeyRange,
        is_handed: impl Fn(&State) -> bool,
        handover: &ChangeListener,
        reaction: OnForeignKey<'_>,
    ) -> Result<(), WaitError> {
        let candidate = &candidacy.positions[0];
        loop {
            let wake = {
                let state = self.core.stale_state();
                if is_handed(&state) {
                    return Ok(());
                }
                if !candidacy.exists(&state) {
                    return Err(WaitError::Expired);
                }
                let last = || state.predecessor(queue, i64::MAX);
                let blocker = predecessor(&state, candidate, candidacy.create_revision);
                let Some(blocker) = blocker.or_else(last) else {
                    return Ok(());
                };
                let keys = [candidate.key.clone(), Bytes::copy_from_slice(blocker)];
                self.core.delete_notifier().register(keys)
            };
            candidacy.blocked.notify_one();
            tokio::select! {
                _ = wake.woken() => {}
                () = handover.next() => {}
                error = self.until_collision(queue, reaction) => return Err(error),
            }
        }
    }
}
