//! Proposals of this member that wait for their entry to be applied.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use baton_state_machine::{Applied, ApplyError, Response};
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The result of a successfully applied command.
#[derive(Debug)]
pub struct Committed<T = Response> {
    /// The state machine's response.
    pub response: T,
    /// Store revision after the command.
    pub revision: i64,
}

/// The outcome of a proposal.
#[derive(Debug)]
pub enum Outcome {
    /// The command was applied, or the state machine rejected it.
    Applied(Result<Committed, ApplyError>),
    /// The command can never take effect: it was never appended to the log, or its entry can no longer be committed.
    NotProposed,
    /// The command may or may not have taken effect, for example as part of an installed snapshot.
    Unknown,
}

impl Outcome {
    /// Takes the proposer's result out of `applied`.
    pub fn of(applied: &mut Applied) -> Self {
        let response = std::mem::replace(&mut applied.outcome, Ok(Response::Done));
        let revision = applied.revision;
        Self::Applied(response.map(|response| Committed { response, revision }))
    }
}

struct Pending {
    term: u64,
    tx: oneshot::Sender<Outcome>,
}

/// Pending proposals by request ID.
///
/// Each proposal is bound to a term, and a leader accepts the command only in that term. Terms never decrease along the Raft log,
/// so once an entry of a later term is committed, no entry of the earlier term can follow it. A proposal of an earlier term that
/// has no outcome by then will never be applied, and is safe to retry.
pub struct PendingProposals {
    next_id: AtomicU64,
    waiting: Mutex<BTreeMap<u64, Pending>>,
    proposers: AtomicUsize,
}

/// RAII guard for one proposal, across all of its retries.
pub struct Proposer<'a> {
    waiters: &'a PendingProposals,
    id: u64,
}

impl Proposer<'_> {
    /// Returns the command's request ID.
    pub fn id(&self) -> u64 {
        self.id
    }
}

impl Drop for Proposer<'_> {
    fn drop(&mut self) {
        self.waiters.forget(self.id);
        self.waiters.proposers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl PendingProposals {
    /// Creates an empty registry. `first_id` must differ on every restart, so that a command from an earlier run that is applied
    /// late is not mistaken for one of this run.
    pub fn new(first_id: u64) -> Self {
        Self {
            next_id: AtomicU64::new(first_id),
            waiting: Mutex::default(),
            proposers: AtomicUsize::new(0),
        }
    }

    /// Allocates a request ID that is unique on this member.
    pub fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Starts a proposal with a new request ID.
    pub fn enter(&self) -> Proposer<'_> {
        self.proposers.fetch_add(1, Ordering::Relaxed);
        Proposer {
            waiters: self,
            id: self.next_id(),
        }
    }

    /// Registers a waiter for the command `id`, which is about to be proposed in `term`.
    pub fn wait(&self, id: u64, term: u64) -> oneshot::Receiver<Outcome> {
        let (tx, rx) = oneshot::channel();
        self.waiting.lock().insert(id, Pending { term, tx });
        rx
    }

    /// Returns whether the command `id` has a waiter.
    pub fn is_waiting(&self, id: u64) -> bool {
        self.waiting.lock().contains_key(&id)
    }

    /// Removes the waiter for the command `id`.
    pub fn forget(&self, id: u64) {
        self.waiting.lock().remove(&id);
    }

    /// Sends `outcome` to the waiter for the command `id`, if there is one.
    pub fn complete(&self, id: u64, outcome: Outcome) {
        let waiter = self.waiting.lock().remove(&id);
        if let Some(waiter) = waiter {
            let _ = waiter.tx.send(outcome);
        }
    }

    /// Reports that the command `id`, proposed in `term`, was not appended to the log. The report may arrive late, so it does not
    /// affect a retry in another term.
    pub fn refused(&self, id: u64, term: u64) {
        let mut waiting = self.waiting.lock();
        if waiting.get(&id).is_some_and(|waiter| waiter.term == term)
            && let Some(waiter) = waiting.remove(&id)
        {
            drop(waiting);
            let _ = waiter.tx.send(Outcome::NotProposed);
        }
    }

    /// Fails the proposals of terms before `term` with [`Outcome::NotProposed`]. Call it once an entry of `term` is applied.
    pub fn term_applied(&self, term: u64) {
        self.end(|waiter| (waiter.term < term).then_some(Outcome::NotProposed));
    }

    /// Completes the proposals of terms up to `term`, the last term of an installed snapshot, with [`Outcome::Unknown`].
    pub fn snapshot_installed(&self, term: u64) {
        self.end(|waiter| (waiter.term <= term).then_some(Outcome::Unknown));
    }

    /// Completes all proposals with [`Outcome::Unknown`], because this member is stopping.
    pub fn stopped(&self) {
        self.end(|_| Some(Outcome::Unknown));
    }

    /// Returns the number of proposals in flight.
    pub fn count(&self) -> usize {
        self.proposers.load(Ordering::Relaxed)
    }

    fn end(&self, outcome: impl Fn(&Pending) -> Option<Outcome>) {
        let mut ended = Vec::new();
        let mut waiting = self.waiting.lock();
        let ids: Vec<u64> = waiting.keys().copied().collect();
        for id in ids {
            if let Some(outcome) = outcome(&waiting[&id])
                && let Some(waiter) = waiting.remove(&id)
            {
                ended.push((waiter, outcome));
            }
        }
        drop(waiting);
        for (waiter, outcome) in ended {
            let _ = waiter.tx.send(outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    #[test]
    fn a_late_rejection_does_not_fail_the_retry() {
        let waiters = PendingProposals::new(0);
        let id = waiters.next_id();
        let first = waiters.wait(id, 1);
        waiters.term_applied(2);
        assert!(matches!(first.blocking_recv(), Ok(Outcome::NotProposed)));
        let mut second = waiters.wait(id, 2);
        waiters.refused(id, 1);
        assert_eq!(second.try_recv().unwrap_err(), TryRecvError::Empty);
    }

    #[test]
    fn a_rejected_attempt_ends_as_not_proposed() {
        let waiters = PendingProposals::new(0);
        let id = waiters.next_id();
        let attempt = waiters.wait(id, 1);
        waiters.refused(id, 1);
        assert!(matches!(attempt.blocking_recv(), Ok(Outcome::NotProposed)));
    }
}
