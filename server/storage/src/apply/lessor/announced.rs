//! What every member remembers of the leader's announcements, in case it is the next leader.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The deadlines of quiet leases. An announcement is valid only for the next leader, because any
/// intervening leader may have renewed the lease.
#[derive(Debug, Default)]
pub(super) struct Announced {
    in_term: BTreeMap<i64, Deadline>,
    in_term_before: BTreeMap<i64, Deadline>,
    /// The first deadline of each lease that was granted in this term. An announcement that says
    /// less was about an earlier lease with the same ID.
    granted: BTreeMap<i64, Instant>,
    /// The last term whose leader this member has heard from, and when.
    contact: Option<(u64, Instant)>,
    /// For how long this member had a leader in that term, and in the one before.
    term_lengths: (Duration, Duration),
}

#[derive(Clone, Copy, Debug)]
struct Deadline {
    announced_at: Instant,
    at: Instant,
}

impl Announced {
    /// Records an announcement, or a retraction if `left` is `None`.
    pub fn set(&mut self, id: i64, left: Option<Duration>) {
        let Some(left) = left else {
            self.in_term.remove(&id);
            return;
        };
        let announced_at = Instant::now();
        // No margin for clock drift: it would grow with every term, and the holders have their own.
        let at = announced_at + left;
        let at = self.granted.get(&id).map_or(at, |first| at.max(*first));
        self.in_term.insert(id, Deadline { announced_at, at });
    }

    pub fn grant(&mut self, id: i64, deadline: Instant) {
        self.granted.insert(id, deadline);
    }

    pub fn revoke(&mut self, id: i64) {
        self.in_term.remove(&id);
        self.in_term_before.remove(&id);
        self.granted.remove(&id);
    }

    pub fn begin_term(&mut self) {
        self.in_term_before = std::mem::take(&mut self.in_term);
        self.granted.clear();
    }

    pub fn forget(&mut self) {
        self.in_term.clear();
        self.in_term_before.clear();
    }

    /// Returns the deadline that the previous leader has announced.
    pub fn inherited(&self, id: i64) -> Option<Instant> {
        self.in_term_before.get(&id).map(|it| it.at)
    }

    /// Returns for how long this member had the previous leader.
    pub fn previous_term_length(&self) -> Duration {
        self.term_lengths.1
    }

    /// Records a sign of life from the leader of `term`. As on the leader, only the first election
    /// timeout of an outage counts against a lease.
    pub fn note_leader(&mut self, term: u64, at: Instant, election_timeout: Duration) {
        let (last_term, before) = self.contact.unwrap_or((term, at));
        if (term, at) < (last_term, before) {
            return;
        }
        self.contact = Some((term, at));
        let counted = at.saturating_duration_since(before).min(election_timeout);
        self.term_lengths = match term == last_term {
            true => (self.term_lengths.0 + counted, self.term_lengths.1),
            false => (Duration::ZERO, self.term_lengths.0),
        };
        let stopped_at = before + election_timeout;
        if at > stopped_at {
            let deadlines = self.in_term.values_mut();
            for it in deadlines.chain(self.in_term_before.values_mut()) {
                it.at += at.saturating_duration_since(stopped_at.max(it.announced_at));
            }
        }
    }
}
