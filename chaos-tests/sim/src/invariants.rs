//! Raft's safety properties, checked after every simulation step: election safety, state machine safety and leader
//! completeness. Also, a member's commit and applied indexes never decrease while its process runs, and its term never
//! decreases at all.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use batond_storage::state_hash::StateHash;
use batond_storage::wal::{LogEntry, Payload};
use chaos_tests::history::Member;

use crate::machine::MemberVitals;

/// One in this many state hashes is recorded in the history.
const SAMPLED: u64 = 8;

/// Accumulated observations of all members.
#[derive(Debug, Default)]
pub struct Invariants {
    /// ID of the leader of each term. An initial member's ID is its number.
    leaders: BTreeMap<u64, u64>,
    /// For each term, the first leader that any member named.
    named: BTreeMap<u64, u64>,
    /// Term and content hash of each committed entry, by index.
    committed: BTreeMap<u64, (u64, u64)>,
    /// Term and state hash after each entry, by index.
    hashed: BTreeMap<u64, (u64, u64)>,
    last: BTreeMap<u64, RaftPosition>,
    /// Number of observations.
    pub looks: u64,
    /// Committed entries that were compared between members.
    pub compared: u64,
    /// State hashes that were compared between members.
    pub hashes: u64,
    /// The sampled hashes, with their members.
    pub samples: Vec<(Member, StateHash)>,
    /// Violated invariants.
    pub broken: Vec<String>,
}

/// A member's Raft state at its last observation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaftPosition {
    /// Number of the process start.
    pub start: u32,
    /// Whether the member is the leader.
    pub leads: bool,
    /// The current term.
    pub term: u64,
    /// ID of the leader that it knows in this term, or 0.
    pub leader: u64,
    /// The commit index.
    pub committed: u64,
    /// The last applied index.
    pub applied: u64,
}

impl Invariants {
    /// Checks the invariants for the member on a machine, and returns its position.
    pub fn look(
        &mut self,
        machine: Member,
        start: u32,
        vitals: &MemberVitals,
    ) -> Option<RaftPosition> {
        let (Some(core), Some(log)) = (&vitals.core, &vitals.log) else {
            return None;
        };
        let view = core.membership().raft_view();
        // After a WAL failure or the end of Raft, a member may report a term that it neither persisted nor sent.
        if vitals.failed.is_some() || view.failed {
            return None;
        }
        self.looks += 1;
        let member = core.member_id();
        let status = core.membership().raft_status();
        let now = RaftPosition {
            start,
            leads: view.leads,
            term: status.term,
            leader: status.leader,
            committed: status.committed,
            applied: status.applied,
        };
        let before = self.last.insert(member, now);
        if before == Some(now) {
            return Some(now);
        }
        if let Some(before) =
            before.filter(|before| before.start != start && now.term < before.term)
        {
            self.broken.push(format!(
                "member {member:x} was in term {} before a restart and in term {} after it, so it could vote twice in one term",
                before.term, now.term
            ));
        }
        let before = before.filter(|before| before.start == start);
        if let Some(before) = before {
            let positions = [
                ("term", before.term, now.term),
                ("committed index", before.committed, now.committed),
                ("applied index", before.applied, now.applied),
            ];
            for (what, before, now) in positions {
                if now < before {
                    let sentence =
                        format!("member {member:x}: its {what} decreased from {before} to {now}");
                    self.broken.push(sentence);
                }
            }
        }
        if now.leader != 0 {
            let named = *self.named.entry(now.term).or_insert(now.leader);
            if named != now.leader {
                self.broken.push(format!(
                    "member {member:x} reports {:x} as the leader of term {}, but {named:x} was reported earlier",
                    now.leader, now.term
                ));
            }
        }
        let from = before.map_or(0, |before| before.applied) + 1;
        if from <= now.applied {
            // Purged entries are in a snapshot and cannot be compared.
            let begin = from.max(log.state().purged.map_or(0, |id| id.index + 1));
            let entries = log.entries(begin, now.applied + 1, usize::MAX);
            for entry in entries.unwrap_or_default() {
                self.committed(member, &entry);
            }
            for hash in core.maintenance().state_hashes().since(from) {
                if hash.id.index.is_multiple_of(SAMPLED) {
                    self.samples.push((machine, hash));
                }
                self.hashed(member, hash.id.index, (hash.id.term, hash.hash));
            }
        }
        if view.leads {
            self.leads(member, view.term, vitals);
        }
        Some(now)
    }

    fn committed(&mut self, member: u64, entry: &LogEntry) {
        let (index, term) = (entry.id.index, entry.id.term);
        let found = (term, hash(&entry.payload));
        let known = *self.committed.entry(index).or_insert(found);
        self.compared += 1;
        if known != found {
            self.broken.push(format!(
                "member {member:x} applied an entry of term {term} at index {index}, but the committed entry has term {}",
                known.0
            ));
        }
    }

    fn hashed(&mut self, member: u64, index: u64, found: (u64, u64)) {
        let known = *self.hashed.entry(index).or_insert(found);
        self.hashes += 1;
        if known != found {
            self.broken.push(format!(
                "member {member:x} diverged after index {index}: its state hash is {:016x} (term {}), expected {:016x} (term \
                 {})",
                found.1, found.0, known.1, known.0
            ));
        }
    }

    fn leads(&mut self, member: u64, term: u64, vitals: &MemberVitals) {
        let known = self.leaders.get(&term).copied();
        if let Some(known) = known {
            if known != member {
                let sentence =
                    format!("members {known:x} and {member:x} were both leader in term {term}");
                self.broken.push(sentence);
            }
            return;
        }
        self.leaders.insert(term, member);
        let newest = self.committed.iter().rev().find(|(_, (of, _))| *of < term);
        let (Some((index, (of, _))), Some(log)) = (newest, &vitals.log) else {
            return;
        };
        let state = log.state();
        let is_purged = state.purged.is_some_and(|purged| purged.index >= *index);
        let found = log.entries(*index, index + 1, usize::MAX);
        let found = found.ok().and_then(|entries| Some(entries.first()?.id));
        if !is_purged && found.is_none_or(|id| id.index != *index || id.term != *of) {
            self.broken.push(format!(
                "member {member:x} is the leader of term {term}, but lacks the committed entry of term {of} at index {index}"
            ));
        }
    }

    /// How many terms had a leader.
    pub fn terms_led(&self) -> usize {
        self.leaders.len()
    }

    /// How many entries were committed.
    pub fn entries(&self) -> usize {
        self.committed.len()
    }
}

fn hash(payload: &Payload) -> u64 {
    let mut hasher = DefaultHasher::new();
    payload.hash(&mut hasher);
    hasher.finish()
}
