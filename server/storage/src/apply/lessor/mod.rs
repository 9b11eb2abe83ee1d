//! Lease deadlines. Only the leader keeps them; the log only records that a lease exists.
//!
//! A renewal moves a deadline in the leader's memory and writes nothing. When a deadline passes, the leader *proposes* the expiry,
//! and the lease ends when that entry is applied, at the same log position on every member. The entry carries the leader's term and
//! is void in any other, so a stalled leader cannot end a lease that its successor has extended. A new leader gives every lease
//! its full TTL plus an election timeout, which covers whatever its predecessors promised.
//!
//! *Quiet* leases are the exception. The leader announces their remaining time in the log, and the
//! next leader continues from there. If a quiet lease is renewed after all, the leader commits a
//! retraction before it acknowledges the renewal. So a lease that is renewed in time costs no
//! entry. A retraction waits behind bulk writes, and load is also what makes renewals late. A lease
//! therefore becomes quiet only if
//!
//! - it has gone unrenewed for 40% of its TTL, and is long or has not been renewed in this term; or
//! - it has not been renewed in this term, and the previous leader had no time to announce it.
//!
//! Of two consecutive leaders, at least one thus announces an abandoned lease, however short their
//! terms are. Announcements are not replicated state, and a member that has none gives the full
//! TTL. The leader repeats them for the members that restart.
//!
//! The lease clock stops while the leader has no quorum, because no renewal can succeed then: see
//! [`Lessor::note_quorum`].
//!
//! Renewals do not wait for the apply loop; `Leases::renew_local` explains why that is safe.

mod announced;
mod bindings;
mod cadence;
mod unapplied;
mod view;

pub use unapplied::Unapplied;
pub use view::LeaseView;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::Future;
use std::time::Duration;

use baton_proto::log::{Expire, LeaseTime};
use baton_state_machine::Effect;
use batond_base::congestion::Congestion;
use batond_base::core_thread;
use futures_util::FutureExt;
use metrics::{Counter, counter, histogram};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use announced::Announced;
use cadence::Cadence;

/// Time that a lease outlives its TTL. It covers the transit of the response, so the lease does not expire early for a client
/// that counts the TTL from the response's arrival.
const GRACE: Duration = Duration::from_millis(100);
/// Maximum number of leases that one entry expires. Each may have many keys, and applying an entry must stay fast.
const EXPIRE_BATCH_MAX: usize = 500;
/// Maximum number of announcements in one entry. A new leader may announce all leases at once.
const ANNOUNCE_BATCH_MAX: usize = 5000;
/// Maximum number of announcements that are repeated per election timeout.
const REPEAT_BATCH_MAX: usize = 500;
/// Maximum number of timers that are handled without yielding. After a leader change, all timers of one TTL fire together.
const TIMER_BATCH_MAX: usize = 2000;
/// Delay before a failed proposal is retried.
const RETRY: Duration = Duration::from_millis(200);
/// Percentage of its TTL after which an unrenewed lease counts as quiet.
const QUIET_PERCENT: u32 = 40;
/// Minimum TTL of a long lease, in election timeouts.
const LONG_TIMEOUTS: u32 = 20;
/// Maximum delay of an expiry, in election timeouts, while a blocked thread may have unread renewals.
const DRAIN_TIMEOUTS: u32 = 30;

/// Tracks lease deadlines on the leader. On a follower it has no deadlines and returns [`NotPrimary`].
#[derive(Debug)]
pub struct Lessor {
    election_timeout: Duration,
    primary: Mutex<Option<Primary>>,
    /// Locked after `primary`.
    announced: Mutex<Announced>,
    /// Leases that this member renewed as leader before it had loaded them, with the term of the
    /// renewal. They get their full TTL regardless of announcements. Locked after `primary`.
    renewed_early: Mutex<BTreeMap<i64, u64>>,
    /// Signals that the next timer may be earlier, or that this member became leader.
    rearm: Notify,
    /// Signals that an announcement was queued.
    queued: Notify,
    /// Signals that a lease was removed, announcements were committed, or leadership was lost.
    ended: Notify,
    unapplied: Mutex<Unapplied>,
    congestion: Congestion,
    renewed: Counter,
}

/// This member is not the leader, or has not yet applied the first entry of its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a primary lessor")]
pub struct NotPrimary;

/// State of the primary lessor, which exists while this member leads one term.
#[derive(Debug, Default)]
struct Primary {
    term: u64,
    /// Whether all leases are loaded. Until then, no timer fires and `renew` fails.
    complete: bool,
    leases: BTreeMap<i64, Lease>,
    /// Lease IDs ordered by their next timer, at most one each. A renewal leaves the timer alone: a timer that fires early is
    /// rescheduled.
    timers: BTreeSet<(Instant, i64)>,
    /// When a quorum last acknowledged this leader.
    quorum_at: Option<Instant>,
    announcements: Announcements,
    /// The leases whose remaining time was announced, and for which no retraction is queued.
    quiet: BTreeSet<i64>,
    /// The ID from which the next repetition of announcements continues.
    repeat_from: i64,
}

/// Announcements and retractions, in the order in which they have to reach the log.
#[derive(Debug, Default)]
struct Announcements {
    uncommitted: VecDeque<LeaseTime>,
    /// Number of announcements committed so far.
    committed: usize,
}

impl Announcements {
    /// Queues an announcement, or a retraction if `ms` is `None`. Returns the value of `committed` once it is committed.
    fn push(&mut self, id: i64, ms: Option<u64>) -> usize {
        self.uncommitted.push_back(LeaseTime { id, ms });
        self.committed + self.uncommitted.len()
    }
}

#[derive(Debug)]
struct Lease {
    ttl: Duration,
    /// Time without a renewal after which the lease is quiet.
    quiet_after: Duration,
    /// Until the first renewal of an inherited lease, the remaining time at which it is quiet.
    quiet_below: Option<Duration>,
    /// Number of announcements that must be committed before a renewal is acknowledged.
    retracted_at: usize,
    deadline: Instant,
    /// Time of the next check, never later than `deadline`.
    timer: Instant,
    /// The expiry has been proposed, so the lease can no longer be renewed.
    ending: bool,
    cadence: Cadence,
}

impl Lease {
    /// Returns when the lease becomes quiet.
    fn quiet_at(&self) -> Instant {
        // Assume that the last renewal was one full TTL before the deadline.
        let usual = (self.ttl + GRACE).saturating_sub(self.quiet_after);
        let quiet_at = self.deadline.checked_sub(self.quiet_below.unwrap_or(usual));
        quiet_at.unwrap_or(self.deadline)
    }

    /// Returns the remaining time, rounded up to whole milliseconds.
    fn left_ms(&self, now: Instant) -> Option<u64> {
        let left = self.deadline.saturating_duration_since(now).as_millis();
        u64::try_from(left).ok().map(|left| left.saturating_add(1))
    }

    /// Checks that the deadline covers the TTL that the last renewal promised to the holder.
    fn assert_promise_kept(&self, id: i64) {
        let promised = self.cadence.last().map(|renewed| renewed + self.ttl);
        assert!(
            promised.is_none_or(|promised| promised <= self.deadline),
            "lease {id:x} must last until {promised:?}, but its deadline is {:?}",
            self.deadline
        );
    }

    /// Resets the deadline to a full TTL from now.
    fn extend(&mut self) {
        // Never shorten the extension that a new leader granted.
        self.deadline = self.deadline.max(Instant::now() + self.ttl + GRACE);
        self.quiet_below = None;
    }
}

impl Primary {
    fn grant(&mut self, id: i64, mut lease: Lease) {
        self.revoke(id);
        lease.timer = lease.quiet_at();
        self.timers.insert((lease.timer, id));
        self.leases.insert(id, lease);
    }

    fn revoke(&mut self, id: i64) {
        if let Some(lease) = self.leases.remove(&id) {
            self.timers.remove(&(lease.timer, id));
            self.quiet.remove(&id);
        }
        assert!(
            self.timers.len() <= self.leases.len(),
            "there are more timers than leases"
        );
    }

    /// Extends a lease unless it is ending, and queues the retraction if it was quiet. Returns whether it queued one.
    fn extend(&mut self, id: i64) -> bool {
        let Some(lease) = self.leases.get_mut(&id).filter(|lease| !lease.ending) else {
            return false;
        };
        let was_due = lease.deadline;
        lease.extend();
        let was_quiet = self.quiet.remove(&id);
        if was_quiet {
            lease.retracted_at = self.announcements.push(id, None);
            // This holder renews less often than usual, so raise its threshold.
            let quiet_for = lease.deadline.duration_since(was_due);
            lease.quiet_after = lease.quiet_after.max(quiet_for * 5 / 4);
        }
        was_quiet
    }

    fn has_expired(&self, now: Instant) -> bool {
        let mut due = self.timers.range(..=(now, i64::MAX));
        due.any(|(_, id)| self.leases.get(id).is_some_and(|l| l.deadline <= now))
    }

    /// Handles up to `limit` timers: marks expired leases as ending, and queues announcements for quiet ones. Returns the
    /// expired leases, and the time of the next timer.
    fn take_due(&mut self, now: Instant, limit: usize) -> (Expire, Option<Instant>) {
        let mut due = Expire {
            term: self.term,
            ..Expire::default()
        };
        let (mut quiet, mut handled) = (0, 0);
        while let Some((at, id)) = self.timers.first().copied() {
            if at > now || due.lease_ids.len() + quiet >= limit || handled >= TIMER_BATCH_MAX {
                return (due, Some(at));
            }
            handled += 1;
            self.timers.pop_first();
            let lease = self.leases.get_mut(&id).filter(|lease| lease.timer == at);
            let lease = lease.expect("a timer outlived its lease");
            assert!(at <= lease.deadline, "a timer is later than its deadline");
            lease.assert_promise_kept(id);
            if lease.deadline <= now {
                assert!(
                    self.complete,
                    "lease {id:x} must not expire before all leases are loaded"
                );
                lease.timer = lease.deadline;
                lease.ending = true;
                due.lease_ids.push(id);
                continue;
            }
            if lease.quiet_at() <= now && self.quiet.insert(id) {
                self.announcements.push(id, lease.left_ms(now));
                quiet += 1;
            }
            lease.timer = match self.quiet.contains(&id) {
                true => lease.deadline,
                false => lease.quiet_at(),
            };
            self.timers.insert((lease.timer, id));
        }
        (due, None)
    }

    /// Queues the announcements of the next quiet leases again, in rotation.
    fn repeat_announcements(&mut self) {
        let (later, earlier) = (self.repeat_from.., ..self.repeat_from);
        let ids = self.quiet.range(later).chain(self.quiet.range(earlier));
        for &id in ids.take(REPEAT_BATCH_MAX) {
            if let Some(lease) = self.leases.get(&id).filter(|it| !it.ending) {
                self.announcements.push(id, lease.left_ms(Instant::now()));
            }
            self.repeat_from = id.wrapping_add(1);
        }
    }
}

impl Lessor {
    /// Creates a lessor in the follower state.
    pub fn new(election_timeout: Duration) -> Self {
        Self {
            election_timeout,
            primary: Mutex::new(None),
            announced: Mutex::default(),
            renewed_early: Mutex::default(),
            rearm: Notify::new(),
            queued: Notify::new(),
            ended: Notify::new(),
            unapplied: Mutex::default(),
            congestion: Congestion::default(),
            renewed: counter!("etcd_debugging_lease_renewed_total"),
        }
    }

    /// Prepares to lead `term`, and starts tracking the leases in applied [effects](Self::effects). Call it once the first entry
    /// of the term is applied, so that no lease from an earlier term is missed.
    pub fn prepare(&self, term: u64) {
        let mut primary = self.primary.lock();
        let led = primary.as_ref().map(|primary| primary.term);
        assert!(
            led < Some(term),
            "only a new term may discard deadlines: term {term} follows {led:?}"
        );
        *primary = Some(Primary {
            term,
            ..Primary::default()
        });
    }

    fn new_lease(&self, ttl: Duration, deadline: Instant) -> Lease {
        Lease {
            ttl,
            quiet_after: match ttl >= LONG_TIMEOUTS * self.election_timeout {
                true => ttl * QUIET_PERCENT / 100,
                false => ttl + GRACE,
            },
            quiet_below: None,
            retracted_at: 0,
            deadline,
            timer: deadline,
            ending: false,
            cadence: Cadence::default(),
        }
    }

    /// Loads existing leases, given as ID and TTL. Each gets its full TTL plus an election timeout, or its announced remaining
    /// time. Call it under the lock that the leases were read under, so that none is revoked in between. Returns the last ID.
    pub fn load_leases(&self, leases: impl IntoIterator<Item = (i64, Duration)>) -> Option<i64> {
        let mut primary = self.primary.lock();
        let primary = primary.as_mut()?;
        let (announced, renewed) = (self.announced.lock(), self.renewed_early.lock());
        let now = Instant::now();
        let mut last = None;
        // Loading replaces a lease, so it would revive one whose expiry has been proposed.
        assert!(
            !primary.complete,
            "leases must be loaded before the deadlines of term {} are enforced",
            primary.term
        );
        for (id, ttl) in leases {
            let full = ttl + self.election_timeout + GRACE;
            let mut lease = self.new_lease(ttl, now + full);
            let patience = self.election_timeout + ttl * QUIET_PERCENT / 100;
            let had_time = announced.previous_term_length() > patience + self.election_timeout;
            lease.quiet_below = match announced.inherited(id) {
                _ if renewed.contains_key(&id) => None,
                Some(deadline) => {
                    lease.deadline = deadline.min(lease.deadline);
                    Some(full)
                }
                None if had_time => Some(full - patience),
                None => Some(full),
            };
            primary.grant(id, lease);
            last = Some(id);
        }
        last
    }

    /// Starts enforcing deadlines. Call it once all leases are loaded.
    pub fn lead(&self) {
        if let Some(primary) = self.primary.lock().as_mut() {
            primary.complete = true;
            let mut renewed = self.renewed_early.lock();
            renewed.retain(|_, term| *term > primary.term);
        }
        self.rearm.notify_one();
        self.ended.notify_waiters();
    }

    /// Records that the leader of `term`, which may be this member, was alive `at` that time.
    pub fn note_leader(&self, term: u64, at: Instant) {
        let mut announced = self.announced.lock();
        announced.note_leader(term, at, self.election_timeout);
    }

    /// Records that a quorum acknowledged this leader `at` that time.
    ///
    /// The lease clock stops one election timeout after an acknowledgement, until the next one.
    /// Each outage thus costs a lease some time, so a flapping quorum cannot keep it alive forever.
    pub fn note_quorum(&self, at: Instant) {
        let mut primary = self.primary.lock();
        let Some(primary) = primary.as_mut() else {
            return;
        };
        let before = primary.quorum_at.replace(at).unwrap_or(at);
        let stopped = at.saturating_duration_since(before + self.election_timeout);
        if !stopped.is_zero() {
            for lease in primary.leases.values_mut().filter(|lease| !lease.ending) {
                let restored = (lease.deadline + stopped).min(at + lease.ttl + GRACE);
                lease.deadline = lease.deadline.max(restored);
            }
        }
        if self.is_outage(before) && !self.is_outage(at) {
            self.rearm.notify_one();
        }
    }

    /// Tells whether many renewals in the cluster are late. A follower learns this from the
    /// responses to its renewals.
    pub fn congestion(&self) -> &Congestion {
        &self.congestion
    }

    fn is_outage(&self, quorum_at: Instant) -> bool {
        quorum_at.elapsed() > self.election_timeout
    }

    fn has_quorum(&self, primary: &Primary) -> bool {
        !primary.quorum_at.is_some_and(|at| self.is_outage(at))
    }

    /// Drops all deadlines, because this member is no longer the leader.
    pub fn follow(&self) {
        *self.primary.lock() = None;
        self.ended.notify_waiters();
    }

    /// Processes the effects of applied entries. Called on every member, in apply order.
    pub fn effects(&self, effects: &[Effect]) {
        if !effects.iter().any(|effect| {
            matches!(
                effect,
                Effect::LeaseGranted { .. }
                    | Effect::LeaseRevoked { .. }
                    | Effect::LeaseLeft { .. }
                    | Effect::LeasesReplaced
                    | Effect::AlarmsChanged
                    | Effect::TermBegun
            )
        }) {
            return;
        }
        let now = Instant::now();
        let mut primary = self.primary.lock();
        let mut announced = self.announced.lock();
        for effect in effects {
            match *effect {
                Effect::LeaseGranted { id, ttl } => {
                    counter!("etcd_debugging_lease_granted_total").increment(1);
                    histogram!("etcd_debugging_lease_ttl_total").record(ttl.as_secs_f64());
                    announced.grant(id, now + ttl);
                    if let Some(primary) = primary.as_mut() {
                        primary.grant(id, self.new_lease(ttl, now + ttl + GRACE));
                    }
                }
                Effect::LeaseRevoked { id } => {
                    counter!("etcd_debugging_lease_revoked_total").increment(1);
                    announced.revoke(id);
                    if let Some(primary) = primary.as_mut() {
                        primary.revoke(id);
                    }
                }
                Effect::LeaseLeft { id, left } => {
                    announced.set(id, left);
                    // The announcement was about an earlier lease with the same id.
                    if let Some(primary) = primary.as_mut().filter(|_| left.is_some())
                        && let Some(lease) = primary.leases.get_mut(&id)
                        && !primary.quiet.contains(&id)
                        && lease.retracted_at == 0
                    {
                        lease.retracted_at = primary.announcements.push(id, None);
                        self.queued.notify_one();
                    }
                }
                Effect::TermBegun => announced.begin_term(),
                // A CORRUPT alarm voids the retractions that are committed while it is raised.
                Effect::LeasesReplaced | Effect::AlarmsChanged => announced.forget(),
                _ => {}
            }
        }
        drop((announced, primary));
        self.rearm.notify_one();
        self.ended.notify_waiters();
    }

    /// Locks the index of committed entries that are not applied yet.
    pub fn unapplied(&self) -> MutexGuard<'_, Unapplied> {
        self.unapplied.lock()
    }

    /// Moves the deadline of a lease for a renewal that has just arrived. This promises the holder nothing yet.
    pub fn extend(&self, id: i64) {
        if self.primary.lock().as_mut().is_some_and(|r| r.extend(id)) {
            self.queued.notify_one();
        }
    }

    /// Renews a lease while the leader of `term` is still loading leases, by ensuring that the lease is loaded with its full TTL.
    /// `ttl` is `None` if the lease does not exist. Returns the same as [`renew`](Self::renew), or `None` if loading is complete.
    pub fn renew_while_loading(&self, term: u64, id: i64, ttl: Option<Duration>) -> Option<i64> {
        let mut primary = self.primary.lock();
        if primary
            .as_ref()
            .is_some_and(|r| r.complete && r.term >= term)
        {
            return None;
        }
        let Some(ttl) = ttl else {
            return Some(0);
        };
        self.renewed_early.lock().insert(id, term);
        if let Some(lease) = primary.as_mut().and_then(|r| r.leases.get_mut(&id)) {
            lease.extend();
        }
        Some(self.acknowledge(ttl))
    }

    /// Counts a renewal, and returns the TTL in seconds for its response.
    pub fn acknowledge(&self, ttl: Duration) -> i64 {
        self.renewed.increment(1);
        // 0 would mean that the lease does not exist.
        ttl.as_secs().max(1).cast_signed()
    }

    /// Gives a lease its full TTL again and returns the TTL in seconds, or 0 if the lease does not exist. Waits if the lease is
    /// ending or was quiet. The caller first makes sure that every committed grant or end of the lease is applied, and
    /// *afterwards* that this member still leads.
    ///
    /// # Errors
    /// This member is not the leader.
    pub async fn renew(&self, id: i64) -> Result<i64, NotPrimary> {
        loop {
            let ended = self.ended.notified();
            tokio::pin!(ended);
            // Register before checking, so that a revocation in between is not missed.
            ended.as_mut().enable();
            {
                let mut primary = self.primary.lock();
                let primary = primary.as_mut().filter(|primary| primary.complete);
                let primary = primary.ok_or(NotPrimary)?;
                let now = Instant::now();
                if primary.extend(id) {
                    self.queued.notify_one();
                }
                let Some(lease) = primary.leases.get_mut(&id) else {
                    return Ok(0);
                };
                // Otherwise this renewal would wait forever.
                let queued =
                    primary.announcements.committed + primary.announcements.uncommitted.len();
                assert!(lease.retracted_at <= queued, "a retraction was lost");
                if !lease.ending && primary.announcements.committed >= lease.retracted_at {
                    assert!(
                        !primary.quiet.contains(&id),
                        "lease {id:x} must not be renewed while its remaining time is announced"
                    );
                    let is_late = lease.cadence.observe(now, lease.ttl);
                    lease.assert_promise_kept(id);
                    self.congestion.record(is_late);
                    return Ok(self.acknowledge(lease.ttl));
                }
            }
            ended.await;
        }
    }

    /// Waits until one of the expiring leases `ids` is gone. The expiry is then stale: the ID may be granted again at any moment,
    /// and the proposal would end the new lease.
    pub async fn outdated(&self, ids: &[i64]) {
        loop {
            let ended = self.ended.notified();
            tokio::pin!(ended);
            ended.as_mut().enable();
            let are_ending = self.primary.lock().as_ref().is_some_and(|primary| {
                let is_ending = |id| primary.leases.get(id).is_some_and(|lease| lease.ending);
                ids.iter().all(is_ending)
            });
            if !are_ending {
                return;
            }
            ended.await;
        }
    }

    /// Returns the remaining TTL of a lease, or `None` if the lease does not exist.
    ///
    /// # Errors
    /// This member is not the leader.
    pub fn remaining(&self, id: i64) -> Result<Option<Duration>, NotPrimary> {
        let primary = self.primary.lock();
        let primary = primary.as_ref().filter(|primary| primary.complete);
        let primary = primary.ok_or(NotPrimary)?;
        let now = Instant::now() + GRACE;
        Ok(primary
            .leases
            .get(&id)
            .map(|lease| lease.deadline.saturating_duration_since(now)))
    }

    /// Returns all lease IDs, earliest deadline first, or `None` if this member is not the leader.
    pub fn by_deadline(&self) -> Option<Vec<i64>> {
        let primary = self.primary.lock();
        let mut leases: Vec<(Instant, i64)> = primary
            .as_ref()
            .filter(|primary| primary.complete)?
            .leases
            .iter()
            .map(|(id, lease)| (lease.deadline, *id))
            .collect();
        drop(primary);
        leases.sort_unstable();
        Some(leases.into_iter().map(|(_, id)| id).collect())
    }

    /// Proposes expiries and announcements for as long as it is polled. A proposal has either `lease_ids`, and `propose` returns
    /// once it is applied, or `left`, and `propose` returns once it is committed.
    pub async fn run<P, F, E>(&self, propose: P)
    where
        P: Fn(Expire) -> F,
        F: Future<Output = Result<(), E>>,
    {
        let succeeds = |expire| propose(expire).map(|result| result.is_ok());
        futures_util::future::join(self.expire(&succeeds), self.announce(&succeeds)).await;
    }

    async fn expire<F: Future<Output = bool>>(&self, propose: impl Fn(Expire) -> F) {
        loop {
            let cutoff = Instant::now();
            let has_expired = (self.primary.lock().as_ref()).is_some_and(|r| r.has_expired(cutoff));
            if has_expired {
                // A renewal that arrived in time may still be unread, because its thread was busy.
                let limit = self.election_timeout * DRAIN_TIMEOUTS;
                let _ = tokio::time::timeout(limit, core_thread::drain()).await;
            }
            let next = loop {
                let (expire, next) = self.take_due(cutoff);
                if let Some(expire) = expire {
                    if !propose(expire.clone()).await {
                        tokio::time::sleep(RETRY).await;
                    }
                    self.retry(&expire);
                }
                if next.is_none_or(|at| at > cutoff) {
                    break next;
                }
                tokio::task::yield_now().await;
            };
            match next {
                Some(at) => tokio::select! {
                    () = tokio::time::sleep_until(at) => {}
                    () = self.rearm.notified() => {}
                },
                None => self.rearm.notified().await,
            }
        }
    }

    fn take_due(&self, cutoff: Instant) -> (Option<Expire>, Option<Instant>) {
        let mut primary = self.primary.lock();
        let Some(primary) = primary
            .as_mut()
            .filter(|it| it.complete && self.has_quorum(it))
        else {
            return (None, None);
        };
        let (due, next) = primary.take_due(cutoff, EXPIRE_BATCH_MAX);
        if !primary.announcements.uncommitted.is_empty() {
            self.queued.notify_one();
        }
        if due.lease_ids.is_empty() {
            return (None, next);
        }
        let expired = due.lease_ids.len() as u64;
        counter!("etcd_debugging_server_lease_expired_total").increment(expired);
        (Some(due), next)
    }

    /// Reschedules the leases that a proposal failed to expire.
    fn retry(&self, proposed: &Expire) {
        let mut primary = self.primary.lock();
        let Some(primary) = primary
            .as_mut()
            .filter(|primary| primary.term == proposed.term)
        else {
            return;
        };
        for id in &proposed.lease_ids {
            if let Some(lease) = primary.leases.get(id).filter(|lease| lease.ending) {
                primary.timers.insert((lease.timer, *id));
                self.rearm.notify_one();
            }
        }
    }

    /// Commits the queued announcements in order. Independent of expiries, which wait for the apply loop.
    async fn announce<F: Future<Output = bool>>(&self, propose: impl Fn(Expire) -> F) {
        let mut repeat_at = Instant::now();
        loop {
            if repeat_at <= Instant::now() {
                repeat_at = Instant::now() + self.election_timeout;
                if let Some(primary) = self.primary.lock().as_mut()
                    && primary.announcements.uncommitted.is_empty()
                    && self.has_quorum(primary)
                {
                    primary.repeat_announcements();
                }
            }
            let Some(batch) = self.next_announcements() else {
                let queued = tokio::time::timeout_at(repeat_at, self.queued.notified());
                let _ = queued.await;
                continue;
            };
            if !propose(batch.clone()).await {
                tokio::time::sleep(RETRY).await;
                continue;
            }
            let count = batch.left.len();
            if let Some(primary) = self.primary.lock().as_mut()
                && primary.term == batch.term
                && let queue = &mut primary.announcements
                && queue.uncommitted.iter().take(count).eq(&batch.left)
            {
                queue.uncommitted.drain(..count);
                queue.committed += count;
            }
            self.ended.notify_waiters();
        }
    }

    fn next_announcements(&self) -> Option<Expire> {
        let primary = self.primary.lock();
        let primary = primary.as_ref()?;
        let left = primary.announcements.uncommitted.iter();
        let batch = Expire {
            term: primary.term,
            lease_ids: Vec::new(),
            left: left.take(ANNOUNCE_BATCH_MAX).copied().collect(),
        };
        (!batch.left.is_empty()).then_some(batch)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::convert::Infallible;

    use super::*;

    const ELECTION: Duration = Duration::from_secs(1);

    fn seconds(ttl: i64) -> Duration {
        Duration::from_secs(ttl.cast_unsigned())
    }

    fn granted(id: i64, ttl: i64) -> Vec<Effect> {
        let ttl = seconds(ttl);
        vec![Effect::LeaseGranted { id, ttl }]
    }

    /// Returns the effects of applying a proposal.
    fn applied(expire: &Expire) -> Vec<Effect> {
        let ended = expire.lease_ids.iter();
        let ended = ended.map(|id| Effect::LeaseRevoked { id: *id });
        let left = expire.left.iter().map(|left| Effect::LeaseLeft {
            id: left.id,
            left: left.ms.map(Duration::from_millis),
        });
        ended.chain(left).collect()
    }

    /// Makes the lessor the leader of `term`, with `leases` already in the state.
    fn lead(lessor: &Lessor, term: u64, leases: impl IntoIterator<Item = (i64, i64)>) {
        lessor.prepare(term);
        lessor.load_leases(leases.into_iter().map(|(id, ttl)| (id, seconds(ttl))));
        lessor.lead();
    }

    fn quiet(lessor: &Lessor) -> Vec<i64> {
        Vec::from_iter(lessor.primary.lock().as_ref().unwrap().quiet.clone())
    }

    /// Runs the lessor, applying what it proposes, and returns when each lease ended.
    async fn ends(lessor: &Lessor, until: Duration) -> Vec<(i64, Duration)> {
        let start = Instant::now();
        let ends = RefCell::new(Vec::new());
        let run = lessor.run(|expire: Expire| {
            lessor.effects(&applied(&expire));
            let ended = expire.lease_ids.iter();
            ends.borrow_mut()
                .extend(ended.map(|id| (*id, start.elapsed())));
            async { Ok::<_, Infallible>(()) }
        });
        assert!(tokio::time::timeout(until, run).await.is_err());
        ends.into_inner()
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_expires_within_a_second_after_its_ttl() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, []);
        for ttl in 2..20 {
            lessor.effects(&granted(ttl, ttl));
        }
        let ends = ends(&lessor, Duration::from_secs(30)).await;
        assert_eq!(ends.len(), 18);
        for (ttl, after) in ends {
            let ttl = seconds(ttl);
            assert!(
                after >= ttl && after <= ttl + Duration::from_secs(1),
                "{ttl:?} took {after:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_may_be_shorter_than_a_second() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, []);
        let ttl = Duration::from_millis(500);
        lessor.effects(&[Effect::LeaseGranted { id: 7, ttl }]);
        tokio::time::advance(ttl / 2).await;
        assert_eq!(lessor.renew(7).await, Ok(1));
        let ends = ends(&lessor, seconds(5)).await;
        assert!(ends[0].1 >= ttl && ends[0].1 < ttl + 2 * GRACE, "{ends:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_restores_the_full_ttl() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, []);
        lessor.effects(&granted(7, 10));
        tokio::time::advance(Duration::from_secs(9)).await;
        assert_eq!(lessor.renew(7).await, Ok(10));
        let ends = ends(&lessor, Duration::from_secs(30)).await;
        assert!(ends[0].1 >= Duration::from_secs(10), "{ends:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_gives_every_lease_its_ttl_plus_an_election_timeout() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, []);
        lessor.effects(&granted(7, 5));
        tokio::time::advance(Duration::from_secs(4)).await;
        lead(&lessor, 2, [(7, 5)]);
        let ends = ends(&lessor, Duration::from_secs(30)).await;
        assert!(ends[0].1 >= Duration::from_secs(5) + ELECTION, "{ends:?}");
    }

    /// Lease 7 is never renewed. Lease 8 is renewed shortly before the leader fails, after it was announced as quiet.
    #[tokio::test(start_paused = true)]
    async fn the_remaining_ttl_survives_a_failover_unless_renewed() {
        let [leader, next] = [(); 2].map(|()| Lessor::new(ELECTION));
        let both = |effects: &[Effect]| [&leader, &next].map(|lessor| lessor.effects(effects));
        both(&[Effect::TermBegun]);
        lead(&leader, 1, []);
        both(&granted(7, 100));
        both(&granted(8, 100));
        let run = leader.run(|expire: Expire| {
            both(&applied(&expire));
            async { Ok::<_, Infallible>(()) }
        });
        let renew = async {
            tokio::time::sleep(seconds(80)).await;
            assert_eq!(leader.renew(8).await, Ok(100));
        };
        tokio::select! {
            () = run => {}
            () = renew => {}
        }
        both(&[Effect::TermBegun]);
        lead(&next, 2, [(7, 100), (8, 100)]);
        let ends = ends(&next, seconds(300)).await;
        let [(7, first), (8, second)] = ends[..] else {
            panic!("{ends:?}");
        };
        assert!(first >= seconds(20) && first < seconds(22), "{first:?}");
        assert!(second >= seconds(100), "{second:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_before_the_new_leader_has_caught_up_overrides_an_announcement() {
        let lessor = Lessor::new(ELECTION);
        let left = Some(seconds(1));
        assert_eq!(
            lessor.renew_while_loading(2, 7, Some(seconds(100))),
            Some(100)
        );
        lessor.effects(&[7, 8].map(|id| Effect::LeaseLeft { id, left }));
        lessor.effects(&[Effect::TermBegun]);
        lead(&lessor, 2, [(7, 100), (8, 100)]);
        assert!(lessor.remaining(7).unwrap() >= Some(seconds(100)));
        assert!(lessor.remaining(8).unwrap() < Some(seconds(2)));
        assert_eq!(lessor.renew_while_loading(2, 7, Some(seconds(100))), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_quiet_lease_is_not_renewed_before_the_retraction_is_committed() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, [(7, 100)]);
        let has_quorum = Cell::new(true);
        let run = lessor.run(|_| std::future::ready(has_quorum.get().then_some(()).ok_or(())));
        let renew = async {
            tokio::time::sleep(seconds(80)).await;
            has_quorum.set(false);
            let renewal = || tokio::time::timeout(seconds(5), lessor.renew(7));
            assert!(renewal().await.is_err());
            assert!(renewal().await.is_err());
            has_quorum.set(true);
            assert_eq!(renewal().await, Ok(Ok(100)));
        };
        tokio::select! {
            () = run => {}
            () = renew => {}
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_long_lease_is_announced_in_the_term_of_its_last_renewal() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, []);
        lessor.effects(&granted(7, 19));
        lessor.effects(&granted(8, 20));
        assert_eq!(ends(&lessor, seconds(18)).await, []);
        assert_eq!(quiet(&lessor), [8]);
    }

    /// Runs a term of `length` as the leader, and returns whether lease 7 has ended.
    async fn ends_in_term(lessor: &Lessor, term: u64, ttl: i64, length: Duration) -> bool {
        lessor.effects(&[Effect::TermBegun]);
        lessor.note_leader(term, Instant::now());
        lead(lessor, term, [(7, ttl)]);
        let heartbeats = async {
            loop {
                tokio::time::sleep(ELECTION / 10).await;
                lessor.note_leader(term, Instant::now());
            }
        };
        tokio::select! {
            ends = ends(lessor, length) => !ends.is_empty(),
            ends = heartbeats => ends,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_lease_ends_however_short_the_terms_are() {
        for (ttl, term_ms) in [(15, 12_000), (15, 6500), (15, 50), (2, 700), (3600, 3000)] {
            let (lessor, start) = (Lessor::new(ELECTION), Instant::now());
            let length = Duration::from_millis(term_ms);
            for term in 1.. {
                if ends_in_term(&lessor, term, ttl, length).await {
                    break;
                }
                assert!(
                    start.elapsed() < seconds(ttl) + 2 * ELECTION,
                    "{ttl} {term_ms}"
                );
            }
            assert!(start.elapsed() >= seconds(ttl));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_single_failover_announces_only_a_lease_that_stays_unrenewed() {
        let lessor = Lessor::new(ELECTION);
        for tick in 0..100 {
            lessor.note_leader(1, Instant::now() + tick * ELECTION / 10);
        }
        tokio::time::advance(seconds(10)).await;
        lessor.note_leader(2, Instant::now());
        lead(&lessor, 2, [(7, 10), (8, 10)]);
        assert_eq!(ends(&lessor, seconds(4)).await, []);
        assert_eq!(lessor.renew(7).await, Ok(10));
        assert_eq!(ends(&lessor, seconds(5)).await, []);
        assert_eq!(quiet(&lessor), [8]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_costs_an_announced_lease_one_election_timeout() {
        let lessor = Lessor::new(ELECTION);
        lessor.note_leader(1, Instant::now());
        let left = Some(seconds(6));
        lessor.effects(&[Effect::LeaseLeft { id: 7, left }]);
        tokio::time::advance(seconds(60)).await;
        lessor.effects(&[Effect::TermBegun]);
        lessor.note_leader(2, Instant::now());
        lead(&lessor, 2, [(7, 10)]);
        let remaining = lessor.remaining(7).unwrap().unwrap() + GRACE;
        assert_eq!(remaining.as_secs(), 5);
    }

    #[tokio::test(start_paused = true)]
    async fn an_announcement_does_not_shorten_a_later_lease_with_the_same_id() {
        let lessor = Lessor::new(ELECTION);
        lessor.effects(&granted(7, 100));
        let left = Some(seconds(1));
        lessor.effects(&[Effect::LeaseLeft { id: 7, left }, Effect::TermBegun]);
        lead(&lessor, 2, [(7, 100)]);
        assert!(lessor.remaining(7).unwrap() >= Some(seconds(99)));
    }

    /// The intervening leader may ignore announcements, as earlier releases do.
    #[tokio::test(start_paused = true)]
    async fn announcements_from_before_the_previous_term_are_ignored() {
        let lessor = Lessor::new(ELECTION);
        lessor.effects(&granted(7, 100));
        let left = Some(seconds(1));
        lessor.effects(&[Effect::LeaseLeft { id: 7, left }]);
        lessor.effects(&[Effect::TermBegun]);
        lessor.effects(&[Effect::TermBegun]);
        lead(&lessor, 3, [(7, 100)]);
        assert!(lessor.remaining(7).unwrap() >= Some(seconds(100)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_that_is_renewed_in_time_costs_no_entry() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, []);
        lessor.effects(&granted(7, 30));
        let run = lessor.run(|expire: Expire| async move { Err::<(), _>(expire) });
        let renew = async {
            for _ in 0..20 {
                tokio::time::sleep(seconds(10)).await;
                assert_eq!(lessor.renew(7).await, Ok(30));
            }
            assert!(quiet(&lessor).is_empty());
        };
        tokio::select! {
            () = run => {}
            () = renew => {}
        }
    }

    #[tokio::test]
    async fn a_renewal_that_waits_for_a_blocked_thread_saves_its_lease() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_time().build().unwrap();
        let rpc_thread = runtime.handle().clone();
        core_thread::set_rpc_threads(vec![rpc_thread.clone()]);
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        #[allow(clippy::disallowed_methods)] // The test needs a thread that it can block.
        let thread = std::thread::spawn(move || drop(runtime.block_on(stopped)));
        let lessor = std::sync::Arc::new(Lessor::new(ELECTION));
        lead(&lessor, 1, []);
        let ttl = Duration::from_millis(1);
        lessor.effects(&[Effect::LeaseGranted { id: 7, ttl }]);
        let (unblock, blocked) = std::sync::mpsc::channel::<()>();
        let shared = std::sync::Arc::clone(&lessor);
        let renewal = rpc_thread.spawn(async move {
            let _ = blocked.recv();
            shared.renew(7).await
        });
        assert_eq!(ends(&lessor, 3 * GRACE).await, []);
        drop(unblock);
        assert_eq!(renewal.await.unwrap(), Ok(1));
        drop(stop);
        thread.join().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_of_any_length_costs_a_lease_one_election_timeout() {
        for (ttl, age, outage) in [(3, 1, 2), (10, 3, 30), (10, 8, 5), (100, 50, 3600)] {
            let lessor = Lessor::new(ELECTION);
            lead(&lessor, 1, []);
            lessor.effects(&granted(7, ttl));
            assert_eq!(ends(&lessor, seconds(age)).await, []);
            lessor.note_quorum(Instant::now());
            assert_eq!(ends(&lessor, seconds(outage)).await, []);
            lessor.note_quorum(Instant::now());
            assert_eq!(lessor.remaining(7), Ok(Some(seconds(ttl - age) - ELECTION)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_rejects_renewals() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, [(7, 5)]);
        lessor.follow();
        assert_eq!(lessor.renew(7).await, Err(NotPrimary));
        assert_eq!(lessor.remaining(7), Err(NotPrimary));
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_expires_no_leases() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, [(7, 5)]);
        lessor.follow();
        assert_eq!(ends(&lessor, Duration::from_secs(60)).await, []);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_expiry_is_retried() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 3, []);
        lessor.effects(&granted(7, 2));
        let attempts = Cell::new(0);
        let run = lessor.run(|expire: Expire| {
            assert_eq!((expire.term, &expire.lease_ids[..]), (3, &[7][..]));
            attempts.set(attempts.get() + 1);
            let failed = attempts.get() < 3;
            if !failed {
                lessor.effects(&[Effect::LeaseRevoked { id: 7 }]);
            }
            async move { if failed { Err("no quorum") } else { Ok(()) } }
        });
        let _ = tokio::time::timeout(Duration::from_secs(60), run).await;
        assert_eq!(attempts.get(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_of_an_expiring_lease_waits_and_returns_zero() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, []);
        lessor.effects(&granted(7, 2));
        let renewed = Cell::new(None);
        let run = lessor.run(|_| async {
            tokio::time::sleep(Duration::from_secs(3)).await;
            assert_eq!(renewed.get(), None);
            lessor.effects(&[Effect::LeaseRevoked { id: 7 }]);
            Ok::<_, Infallible>(())
        });
        let renew = async {
            tokio::time::sleep(Duration::from_secs(2) + ELECTION + GRACE * 2).await;
            renewed.set(Some(lessor.renew(7).await));
        };
        let _ =
            tokio::time::timeout(Duration::from_secs(60), async { tokio::join!(run, renew) }).await;
        assert_eq!(renewed.get(), Some(Ok(0)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_reused_id_is_not_expired_by_the_old_timer() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, []);
        lessor.effects(&granted(7, 5));
        lessor.effects(&[Effect::LeaseRevoked { id: 7 }]);
        lessor.effects(&granted(7, 20));
        let ends = ends(&lessor, Duration::from_secs(40)).await;
        assert_eq!(ends.len(), 1);
        assert!(ends[0].1 >= Duration::from_secs(20), "{ends:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_revoked_during_loading_stays_revoked() {
        let lessor = Lessor::new(ELECTION);
        lessor.prepare(1);
        lessor.load_leases([(7, seconds(5))]);
        assert_eq!(lessor.renew(7).await, Err(NotPrimary));
        lessor.effects(&[Effect::LeaseRevoked { id: 7 }]);
        lessor.load_leases([(8, seconds(5))]);
        lessor.lead();
        assert_eq!(lessor.renew(7).await, Ok(0));
        assert_eq!(lessor.renew(8).await, Ok(5));
    }

    #[tokio::test(start_paused = true)]
    async fn timers_of_revoked_leases_do_not_pile_up() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, []);
        for id in 1..=50_000 {
            lessor.effects(&granted(id, 3_600));
            lessor.effects(&[Effect::LeaseRevoked { id }]);
        }
        assert_eq!(lessor.primary.lock().as_ref().unwrap().timers.len(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn renewals_of_a_hundred_thousand_leases_add_no_timers() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, (1..=100_000).map(|id| (id, 30)));
        for _ in 0..3 {
            for id in 1..=100_000 {
                assert_eq!(lessor.renew(id).await, Ok(30));
            }
        }
        assert_eq!(
            lessor.primary.lock().as_ref().unwrap().timers.len(),
            100_000
        );
        let ends = ends(&lessor, Duration::from_secs(33)).await;
        assert_eq!(ends.len(), 100_000);
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "lease 7 must last until")]
    async fn a_deadline_before_the_promised_one_is_detected() {
        let lessor = Lessor::new(ELECTION);
        lead(&lessor, 1, [(7, 10)]);
        tokio::time::advance(seconds(5)).await;
        assert_eq!(lessor.renew(7).await, Ok(10));
        if let Some(primary) = lessor.primary.lock().as_mut() {
            primary.leases.get_mut(&7).unwrap().deadline -= seconds(1);
        }
        ends(&lessor, seconds(30)).await;
    }

    #[test]
    #[should_panic(expected = "a timer outlived its lease")]
    fn a_timer_without_a_lease_is_detected() {
        let (mut primary, now) = (Primary::default(), Instant::now());
        primary.timers.insert((now, 7));
        primary.take_due(now, 1);
    }
}
