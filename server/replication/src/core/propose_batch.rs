//! Lets the proposals of concurrent calls share Raft entries.
//!
//! Only the entry is shared. Each command keeps its admission ticket, caller, request ID, outcome and retries. No command waits
//! for another: an entry holds the commands that one poll of the calls has proposed.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;

use baton_proto::log::Command;
use baton_proto::log::command::Op;
use baton_recipes_core::priority::SMALL_BYTES;
use baton_state_machine::cost;
use batond_base::core_thread::pausable;
use batond_storage::apply::pending_proposals::Outcome;
use bytes::Bytes;
use prost::Message;
use prost::encoding::bytes::{encode, encoded_len};
use tokio::task::unconstrained;

use super::{Core, Leadership};

/// Field number of `Command::batch`.
const BATCH_FIELD: u32 = 44;
/// Upper bound on the size of an entry without its commands.
const HEADER_BYTES: usize = 32;
/// Maximum cost of an entry with several commands. The apply loop cannot split an entry, so it must stay light.
const COST_MAX: u64 = cost::LIGHT / 2;
/// Maximum size of such an entry on a follower. The leader would [take](Core::forward_backpressure) a larger one for bulk work.
const FORWARDED_BYTES_MAX: usize = 2 * SMALL_BYTES;

tokio::task_local! {
    /// The entries that the current poll has filled.
    static ENTRIES: RefCell<Vec<SharedEntry>>;
}

struct SharedEntry {
    leadership: Leadership,
    /// The encoded commands, with their proposal IDs.
    commands: Vec<(u64, Bytes)>,
    cost: u64,
    bytes: usize,
}

impl Core {
    /// Runs `calls`, and commits their simultaneous proposals in as few entries as possible.
    pub async fn sharing_entries<F: Future>(&self, calls: F) -> F::Output {
        let mut calls = pin!(calls);
        // An enclosing call shares the entries more widely.
        if ENTRIES.try_with(|_| ()).is_ok() {
            return calls.await;
        }
        let polls = poll_fn(|context| {
            let polled = calls.as_mut().poll(context);
            for entry in ENTRIES.with(RefCell::take) {
                // A proposal may outlive its call, and still needs an outcome.
                tokio::spawn(pausable(self.clone().submit(entry)));
            }
            polled
        });
        // Tokio's budget would end the poll after a few calls.
        ENTRIES
            .scope(RefCell::default(), unconstrained(polls))
            .await
    }

    /// Returns the cost of `op` if the caller is [sharing entries](Self::sharing_entries).
    pub(super) fn shared_cost(&self, op: &Op) -> Option<u64> {
        ENTRIES
            .try_with(|_| self.stale_state().cost(op, COST_MAX))
            .ok()
    }

    /// Adds a command to a shared entry. Returns false if the caller must submit the command itself.
    pub(super) fn share(
        &self,
        id: u64,
        command: &Bytes,
        cost: u64,
        leadership: Leadership,
    ) -> bool {
        let bytes = encoded_len(BATCH_FIELD, command);
        let has_room = |entry: &SharedEntry| {
            entry.leadership.term == leadership.term
                && entry.cost + cost <= COST_MAX
                && (leadership.leader == self.member_id()
                    || entry.bytes + bytes <= FORWARDED_BYTES_MAX)
        };
        let added = ENTRIES.try_with(|entries| {
            let mut entries = entries.borrow_mut();
            let mut entry = entries.pop_if(|it| has_room(it)).unwrap_or(SharedEntry {
                leadership,
                commands: Vec::new(),
                cost: 0,
                bytes: HEADER_BYTES,
            });
            entry.commands.push((id, command.clone()));
            entry.cost += cost;
            entry.bytes += bytes;
            entries.push(entry);
        });
        added.is_ok()
    }

    /// Submits an entry once. Its commands learn every outcome by themselves, except that the entry was not appended.
    async fn submit(self, entry: SharedEntry) {
        let (waiters, term) = (&self.shared.waiters, entry.leadership.term);
        let proposer = waiters.enter();
        let id = proposer.id();
        let header = Command {
            origin: self.member_id(),
            request_id: id,
            ..Command::default()
        };
        let mut encoded = Vec::with_capacity(entry.bytes);
        header.encode_raw(&mut encoded);
        for (_, command) in &entry.commands {
            encode(BATCH_FIELD, command, &mut encoded);
        }
        let encoded = Bytes::from(encoded);
        let outcome = self.outcome(id, &encoded, entry.leadership, waiters.wait(id, term));
        // The term may have ended before the registration, which then never resolves.
        let outcome = tokio::time::timeout(self.identity().request_timeout, outcome).await;
        if let Ok(Outcome::NotProposed) = outcome {
            for (id, _) in entry.commands {
                waiters.refused(id, term);
            }
        }
    }
}
