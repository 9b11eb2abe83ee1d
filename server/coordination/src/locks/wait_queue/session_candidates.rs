//! Candidates with a priority in client-renewed sessions. No call owns their keys, so any member can advance their [`Stage`].

use baton_proto::log::Caller;
use baton_recipes_core::session_holds::{Stage, StoredHold, term_key, term_token};
use baton_recipes_core::wait_queue::election::leader_key_of;
use baton_state_machine::State;
use batond_replication::core::overload::WriteTicket;
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::core::{Core, scan};
use bytes::Bytes;

use super::WaitQueues;
use super::foreign_keys::OnForeignKey;
use super::position::{keys_under, queue_of};
use super::waiter::{WaitError, Waiter};
use crate::common::ChangeListener;

/// Returns `hold` with its current stage, if it began as a candidate with a priority.
pub fn with_stage(core: &Core, mut hold: StoredHold) -> StoredHold {
    if let Some(candidate) = hold.candidate() {
        let stage = stage_of(&core.stale_state(), &hold, candidate);
        hold.stage = Some(stage.unwrap_or(Stage::Removed));
    }
    hold
}

fn stage_of(state: &State, hold: &StoredHold, candidate: &Bytes) -> Option<Stage> {
    let (token, term) = if state.create_revision(candidate) == Some(hold.token) {
        // A handover rewrites the candidate's key in the transaction that creates the leader key.
        let modified = state.mod_revision(candidate)?;
        if modified == hold.token {
            return Some(Stage::Waiting);
        }
        (modified, None)
    } else {
        let term = keys_under(state, hold.lease, term_key(hold.lease, hold.id)).next()?;
        let token = term_token(term, state.create_revision(term)?)?;
        (token, Some(term.clone()))
    };
    let (_, key) = leader_key_of(candidate)?;
    Some(Stage::Elected { key, token, term })
}

impl WaitQueues {
    /// Settles a handover to `hold`, if there was one. Returns the hold with its current stage.
    ///
    /// # Errors
    /// A read or the proposal failed.
    pub async fn settle(&self, mut hold: StoredHold) -> Result<StoredHold, WaitError> {
        loop {
            hold = with_stage(&self.core, hold);
            let (Some(Stage::Elected { term: None, .. }), Some(key)) =
                (&hold.stage, hold.candidate())
            else {
                return Ok(hold);
            };
            let candidate = scan::pair(&self.core, key).await?;
            if let Some(txn) = candidate.and_then(|candidate| hold.settle(&candidate)) {
                self.core.propose(INTERNAL_CALLER, txn).await?;
            }
        }
    }

    /// Waits until `hold`, which waits with `candidacy`, may lead, and tries once to promote it. Also returns when the hold has
    /// advanced in another way. Cancel safe.
    ///
    /// # Errors
    /// A read or the proposal failed, or a permanent foreign key blocks the election.
    pub async fn promote(
        &self,
        caller: &Caller,
        hold: &StoredHold,
        candidacy: &Waiter,
        reaction: OnForeignKey<'_>,
    ) -> Result<(), WaitError> {
        let (core, key) = (&self.core, candidacy.key());
        let leader = candidacy.positions[0].leader();
        let queue = queue_of(&leader.ok_or(WaitError::Expired)?);
        let changes = ChangeListener::of_keys(core, [key.clone()]);
        let has_advanced = |state: &State| state.mod_revision(key) != Some(hold.token);
        self.until_eligible(candidacy, &queue, has_advanced, &changes, reaction)
            .await?;
        let candidate = scan::pair(core, key).await?;
        let candidate = candidate.filter(|candidate| candidate.mod_revision == hold.token);
        if let Some(txn) = candidate.and_then(|candidate| hold.promote(&candidate)) {
            let ticket = WriteTicket::at_once();
            core.propose(ticket.by(caller), txn).await?;
        }
        Ok(())
    }
}
