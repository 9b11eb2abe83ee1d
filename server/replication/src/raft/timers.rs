//! Heartbeat and election timers, and the rules for granting a pre-vote.
//!
//! openraft derives both the heartbeat interval and the append timeout from one setting, and both the election timeout and the vote
//! timeout from another. A slow disk or a high-latency link would then depose the leader. Its timers are therefore disabled, its
//! timeouts are long ([`RESPONSE_TIMEOUTS`]), and this module keeps the time. Safety never depends on these timers.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::View;

/// openraft's response timeout, in election timeouts. A late response is still useful.
pub const RESPONSE_TIMEOUTS: u32 = 10;

/// Maximum jitter added to the wait before a campaign, in election timeouts.
const JITTER_MAX: u32 = 2;
/// Heartbeat intervals after a leader's exit in which a member that is out of service lets the others campaign.
const OUT_OF_SERVICE_HEARTBEATS: u32 = 5;
/// Election timeouts for which a leader that has given way lets the others campaign.
const GIVE_WAY_TIMEOUTS: u32 = 3;

/// The recent events that determine this member's heartbeat and election timing.
pub struct Timers {
    heartbeat_interval: Duration,
    election_timeout: Duration,
    inner: Mutex<Inner>,
    rival_found: Notify,
}

struct Inner {
    started: Instant,
    /// The latest term whose leader was heard from, and the time of its last message.
    leader_contact: (u64, Instant),
    /// The last term in which this member was elected, and when it learned of that.
    elected: (u64, Instant),
    /// When this member last voted or deferred to another candidate. The election timer restarts then, so that the candidate has
    /// time to win.
    voted: Instant,
    /// The term whose leader's process was seen to exit, and when.
    leader_exit: Option<(u64, Instant)>,
    /// When the last early pre-vote failed. See [`Timers::early_campaign`].
    early_pre_vote_at: Instant,
    /// How long the last vote took to become durable.
    vote_time: Duration,
    /// Whether this member is running a pre-vote.
    in_pre_vote: bool,
    /// The term of this member's candidacy. openraft reports it only once the vote is durable.
    candidacy: u64,
    /// The term of this member's candidacy, if it has a rival that loses the tie and this member has yet to retry.
    contested: Option<u64>,
    /// The latest term for which this member refused a pre-vote because its own log is more recent.
    outdated_candidacy: u64,
    /// Candidates deferred to since a leader was last heard from. Each gets that only once, because it may be unable to win.
    deferred_to: BTreeSet<u64>,
    /// Number of campaigns since a leader was last heard from.
    campaigns: u32,
    /// When the last heartbeat that a quorum acknowledged was sent, and when the acknowledgement was noticed.
    acked: (Instant, Instant),
    /// When a quorum last responded to this leader's probe, as opposed to a heartbeat.
    probe_acked: Instant,
    /// Whether this leader has lost quorum.
    has_lost_quorum: bool,
    /// Number of leadership transfers in progress.
    transfers: u32,
    is_out_of_service: bool,
    /// When this member last gave way as the leader.
    gave_way: Option<Instant>,
}

impl Timers {
    pub fn new(heartbeat_interval: Duration, election_timeout: Duration) -> Self {
        let now = Instant::now();
        Self {
            heartbeat_interval,
            election_timeout,
            rival_found: Notify::new(),
            inner: Mutex::new(Inner {
                started: now,
                leader_contact: (0, now),
                elected: (0, now),
                voted: now,
                leader_exit: None,
                early_pre_vote_at: now,
                vote_time: Duration::ZERO,
                in_pre_vote: false,
                candidacy: 0,
                contested: None,
                outdated_candidacy: 0,
                deferred_to: BTreeSet::new(),
                campaigns: 0,
                acked: (now, now),
                probe_acked: now,
                has_lost_quorum: false,
                transfers: 0,
                is_out_of_service: false,
                gave_way: None,
            }),
        }
    }

    /// Records a message from the leader of `term`.
    pub fn record_leader_contact(&self, term: u64) {
        let mut inner = self.inner.lock();
        if term >= inner.leader_contact.0 {
            inner.leader_contact = (term, Instant::now());
            inner.in_pre_vote = false;
            inner.deferred_to.clear();
            inner.campaigns = 0;
            inner.outdated_candidacy = 0;
            // Messages that the leader sent before it exited may arrive late.
            let late = 2 * self.heartbeat_interval;
            inner.leader_exit = inner
                .leader_exit
                .filter(|(_, since)| since.elapsed() <= late);
        }
    }

    /// Returns the latest term whose leader was heard from, and the time of its last message.
    pub fn leader_contact(&self) -> (u64, Instant) {
        self.inner.lock().leader_contact
    }

    /// Returns the time since the last message from a leader.
    pub fn silence(&self) -> Duration {
        self.inner.lock().leader_contact.1.elapsed()
    }

    /// Returns the time without a heartbeat after which a member campaigns.
    pub fn election_timeout(&self) -> Duration {
        self.election_timeout
    }

    /// Records the start of a pre-vote.
    pub fn begin_pre_vote(&self) {
        let mut inner = self.inner.lock();
        inner.in_pre_vote = true;
        inner.contested = None;
    }

    /// Records a vote request for `term` from a candidate that loses the tie with this member. With five voters, two pre-votes can
    /// succeed at once, and the four survivors of a leader can then split their votes.
    pub fn record_rival(&self, term: u64) {
        let mut inner = self.inner.lock();
        if inner.candidacy == term {
            inner.contested = Some(term);
            self.rival_found.notify_one();
        }
    }

    /// Waits until a rival has brought the [next campaign](Self::next_campaign) forward.
    pub async fn until_rival(&self) {
        self.rival_found.notified().await;
    }

    /// Records that a due campaign did not take place, and restarts the timer.
    pub fn skip_campaign(&self, view: &View) {
        let mut inner = self.inner.lock();
        inner.in_pre_vote = false;
        match self.early_campaign(&inner, view) {
            Some(_) => inner.early_pre_vote_at = Instant::now(),
            None => inner.voted = Instant::now(),
        }
    }

    /// Records that the process of the leader of `term` appears to have exited.
    pub fn record_leader_exit(&self, term: u64) {
        let mut inner = self.inner.lock();
        if inner.leader_exit.is_none_or(|(known, _)| known != term) {
            inner.leader_exit = Some((term, Instant::now()));
        }
    }

    /// Returns the time by which a live leader would have sent a heartbeat. Failed connections alone do not prove that it
    /// exited.
    fn heartbeat_deadline(&self, inner: &Inner) -> Instant {
        inner.leader_contact.1 + 2 * self.heartbeat_interval
    }

    /// Whether a live leader would have sent another heartbeat by now.
    pub fn is_heartbeat_overdue(&self) -> bool {
        self.heartbeat_deadline(&self.inner.lock()) <= Instant::now()
    }

    /// Returns when to campaign without waiting for the election timeout, because the leader's process has exited. Returns `None`
    /// if it has not exited, or if the early attempt is over: this member has voted since, or the election timeout has passed.
    fn early_campaign(&self, inner: &Inner, view: &View) -> Option<Instant> {
        let is_first = inner.voted <= inner.leader_contact.1;
        let is_early = inner.leader_contact.1.elapsed() < self.election_timeout;
        // Retry after a failed pre-vote, because the peers may notice the exit slightly later.
        let again = inner.early_pre_vote_at + self.heartbeat_interval;
        (is_first && is_early && inner.leader_has_exited(view))
            .then(|| self.heartbeat_deadline(inner).max(again))
    }

    /// Whether a campaign would now be an [early](Self::early_campaign) one.
    pub fn is_campaign_early(&self, view: &View) -> bool {
        self.early_campaign(&self.inner.lock(), view).is_some()
    }

    /// Records whether this member is out of service.
    pub fn set_out_of_service(&self, is_out: bool) {
        self.inner.lock().is_out_of_service = is_out;
    }

    /// Whether this member is out of service, and the others still have time to campaign after the leader's exit.
    pub fn campaigns_last(&self, view: &View) -> bool {
        let inner = self.inner.lock();
        inner.is_out_of_service
            && inner.leader_has_exited(view)
            && inner.leader_contact.1.elapsed()
                < OUT_OF_SERVICE_HEARTBEATS * self.heartbeat_interval
    }

    /// Records that this leader gives way, because its entries do not reach its followers.
    pub fn record_giving_way(&self) {
        self.inner.lock().gave_way = Some(Instant::now());
    }

    /// Whether this member has given way, and the others still have time to elect one of
    /// themselves. Its log is the longest, so it would win against any of them.
    pub fn is_giving_way(&self) -> bool {
        let gave_way = self.inner.lock().gave_way;
        gave_way.is_some_and(|at| at.elapsed() < GIVE_WAY_TIMEOUTS * self.election_timeout)
    }

    /// Records the start of a campaign for `term`. Returns false if this member has heard from a leader, voted or deferred to
    /// another candidate since its pre-vote began.
    pub fn begin_campaign(&self, term: u64) -> bool {
        let mut inner = self.inner.lock();
        if !std::mem::take(&mut inner.in_pre_vote) {
            return false;
        }
        inner.candidacy = term;
        inner.campaigns += 1;
        inner.voted = Instant::now();
        true
    }

    /// Records that this member's vote became durable, and how long that took.
    pub fn record_vote(&self, took: Duration) {
        let mut inner = self.inner.lock();
        inner.voted = Instant::now();
        inner.in_pre_vote = false;
        inner.vote_time = took;
    }

    /// Whether this member is, or follows, a live leader. If so, it rejects votes and pre-votes. This ends a third of an election
    /// timeout before members campaign, because some members hear from the leader slightly later than others.
    pub fn has_leader(&self, view: &View) -> bool {
        let mut inner = self.inner.lock();
        let silence = match view.leads {
            true => inner.since_quorum_ack(view),
            false if inner.leader_contact.0 < view.term => return false,
            false
                if inner.leader_has_exited(view)
                    && self.heartbeat_deadline(&inner) <= Instant::now() =>
            {
                return false;
            }
            false => inner.leader_contact.1.elapsed(),
        };
        silence < self.election_timeout * 2 / 3
    }

    /// Whether to grant a pre-vote for `term` to `from`, whose log is up to date. Granting postpones this member's own campaign
    /// to avoid a split vote. `wins_tie` breaks the tie between two concurrent pre-votes.
    pub fn grants_pre_vote(&self, view: &View, from: u64, term: u64, wins_tie: bool) -> bool {
        if self.has_leader(view) || term <= view.term {
            return false;
        }
        let mut inner = self.inner.lock();
        if term <= inner.candidacy || (inner.in_pre_vote && !wins_tie) {
            return false;
        }
        inner.in_pre_vote = false;
        if inner.deferred_to.insert(from) {
            inner.voted = Instant::now();
        }
        true
    }

    /// Records that a candidate for `term` lacks entries that this member has.
    pub fn record_outdated_candidate(&self, term: u64) {
        let mut inner = self.inner.lock();
        inner.outdated_candidacy = inner.outdated_candidacy.max(term);
    }

    /// Whether this member's log has kept a candidate from getting its vote for the next term.
    pub fn blocks_candidate(&self, view: &View) -> bool {
        self.inner.lock().outdated_candidacy > view.term
    }

    /// Returns when this member will campaign unless it hears from a leader or votes, and when it last did either.
    pub fn next_campaign(&self, view: &View, rng: &mut SmallRng) -> (Instant, Instant) {
        let inner = self.inner.lock();
        let last_reset = inner.last_reset();
        if let Some(at) = self.early_campaign(&inner, view) {
            let wait = rng.random_range(Duration::ZERO..=self.heartbeat_interval / 2);
            // A large process takes long to exit, so `at` may have passed on all members. They still need the jitter.
            let exited = inner.leader_exit.map_or(at, |(_, exited)| exited);
            return (at.max(exited) + wait, last_reset);
        }
        // Allow time for the votes, and then for the new leader's first entry, to become durable.
        let voted = inner.voted + 4 * inner.vote_time;
        if inner.contested == Some(view.term) && view.campaigns {
            // Only one rival retries this early. If the votes are merely slow, that costs one more round.
            return (voted + 2 * self.heartbeat_interval, last_reset);
        }
        if last_reset == inner.started {
            // Campaign soon after startup: an existing leader rejects the pre-vote, and a cluster that just started has none.
            let wait = rng.random_range(Duration::ZERO..=self.election_timeout / 2);
            return (last_reset + wait, last_reset);
        }
        // Peers may take longer to vote than this member expects, so each failed campaign widens the jitter.
        let jitter_max = self.election_timeout * (1 + 2 * inner.campaigns) / 3;
        let jitter_max = jitter_max.min(self.election_timeout * JITTER_MAX);
        let wait = self.election_timeout + rng.random_range(Duration::ZERO..=jitter_max);
        (voted.max(inner.leader_contact.1) + wait, last_reset)
    }

    /// Returns when this member last heard from a leader or voted.
    pub fn last_reset(&self) -> Instant {
        self.inner.lock().last_reset()
    }

    /// On the leader, updates whether it has quorum and returns whether it may send heartbeats. Without quorum it is silent in
    /// alternate periods, because its heartbeats keep followers from electing another member that could reach a quorum.
    pub fn may_send_heartbeat(&self, view: &View) -> bool {
        let mut inner = self.inner.lock();
        if inner.elected.0 != view.term {
            inner.elected = (view.term, Instant::now());
        }
        let silence = inner.since_quorum_ack(view);
        inner.has_lost_quorum = silence > self.election_timeout;
        let silence = silence.min(inner.probe_acked.elapsed());
        let lost = silence.checked_sub(self.election_timeout);
        let period = (2 * self.election_timeout).as_nanos();
        lost.is_none_or(|lost| lost.as_nanos() / period % 2 == 1)
    }

    /// On the leader, returns when a quorum last acknowledged it.
    pub fn quorum_acked_at(&self, view: &View) -> Instant {
        Instant::now() - self.inner.lock().since_quorum_ack(view)
    }

    /// Records that a quorum responded to this leader's probe.
    pub fn record_probe_ack(&self) {
        self.inner.lock().probe_acked = Instant::now();
    }

    /// Whether this leader has lost quorum and cannot commit.
    pub fn has_lost_quorum(&self) -> bool {
        self.inner.lock().has_lost_quorum
    }

    /// Whether this leader currently rejects proposals, because it has lost quorum or is transferring leadership.
    pub fn refuses_proposals(&self) -> bool {
        let inner = self.inner.lock();
        inner.has_lost_quorum || inner.transfers > 0
    }

    /// Refuses proposals until the guard is dropped, so that a successor can catch up.
    pub fn begin_transfer(&self) -> TransferGuard<'_> {
        self.inner.lock().transfers += 1;
        TransferGuard(self)
    }
}

impl Inner {
    /// Whether this member follows a leader whose process has exited.
    fn leader_has_exited(&self, view: &View) -> bool {
        let leader_exit = self.leader_exit.map(|(term, _)| term);
        !view.leads && self.leader_contact.0 == view.term && leader_exit == Some(view.term)
    }

    fn last_reset(&self) -> Instant {
        self.voted.max(self.leader_contact.1)
    }

    /// Returns the time since a quorum last acknowledged this leader. Counts from the arrival of the acknowledgement, because a
    /// distant quorum acknowledges heartbeats that were sent long before.
    fn since_quorum_ack(&mut self, view: &View) -> Duration {
        match view.since_quorum_ack {
            Some(silence) => {
                let now = Instant::now();
                let sent = now.checked_sub(silence).unwrap_or(now);
                // `sent` is recomputed on each call, so ignore small differences.
                if sent > self.acked.0 + Duration::from_millis(1) {
                    self.acked = (sent, now);
                }
                silence.min(self.acked.1.elapsed())
            }
            None if self.elected.0 == view.term => self.elected.1.elapsed(),
            None => Duration::ZERO,
        }
    }
}

/// RAII guard for a leadership transfer. Proposals are rejected while it exists.
pub struct TransferGuard<'a>(&'a Timers);

impl Drop for TransferGuard<'_> {
    fn drop(&mut self) {
        self.0.inner.lock().transfers -= 1;
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_first_campaign_after_startup_is_early() {
        let timeout = Duration::from_secs(1);
        let mut rng = SmallRng::seed_from_u64(1);
        for _ in 0..100 {
            let view = View::default();
            let timers = Timers::new(timeout / 10, timeout);
            tokio::time::advance(Duration::from_millis(1)).await;
            let now = Instant::now();
            assert!(timers.next_campaign(&view, &mut rng).0 <= now + timeout / 2);
            timers.skip_campaign(&view);
            assert!(timers.next_campaign(&view, &mut rng).0 >= now + timeout);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_is_out_of_service_defers_its_campaign_for_a_limited_time() {
        let interval = Duration::from_millis(100);
        let timers = Timers::new(interval, 10 * interval);
        let view = View {
            term: 1,
            leader: 2,
            ..View::default()
        };
        timers.record_leader_contact(1);
        timers.record_leader_exit(1);
        assert!(!timers.campaigns_last(&view));
        timers.set_out_of_service(true);
        assert!(timers.campaigns_last(&view));
        tokio::time::advance(OUT_OF_SERVICE_HEARTBEATS * interval).await;
        assert!(!timers.campaigns_last(&view));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_gives_way_for_a_limited_time() {
        let timeout = Duration::from_secs(1);
        let timers = Timers::new(timeout / 10, timeout);
        assert!(!timers.is_giving_way());
        timers.record_giving_way();
        assert!(timers.is_giving_way());
        tokio::time::advance(GIVE_WAY_TIMEOUTS * timeout).await;
        assert!(!timers.is_giving_way());
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_refuses_connections_but_sends_heartbeats_is_followed() {
        let interval = Duration::from_millis(100);
        let timers = Timers::new(interval, 10 * interval);
        let view = View {
            term: 1,
            leader: 2,
            ..View::default()
        };
        let mut rng = SmallRng::seed_from_u64(1);
        for _ in 0..100 {
            timers.record_leader_contact(1);
            timers.record_leader_exit(1);
            tokio::time::advance(interval).await;
            assert!(timers.next_campaign(&view, &mut rng).0 > Instant::now());
            assert!(timers.has_leader(&view));
        }
        tokio::time::advance(interval).await;
        assert!(!timers.has_leader(&view), "the heartbeats have stopped");
    }
}
