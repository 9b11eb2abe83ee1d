//! Heartbeat and election timers, and the rules for granting a pre-vote.
//!
//! openraft derives both the heartbeat interval and the append timeout from one setting, and both the election timeout and the vote
//! timeout from another. A slow disk or a high-latency link would then depose the leader. Its timers are therefore disabled, its
//! timeouts are long ([`ANSWER_TIMEOUTS`]), and this module keeps the time. Safety never depends on these timers.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use rand::Rng;
use rand::rngs::SmallRng;
use tokio::time::Instant;

use super::View;

/// How many election timeouts openraft waits for an answer. A late one is as good as any.
pub const ANSWER_TIMEOUTS: u32 = 10;

/// The most that chance adds to the time before a campaign, in election timeouts.
const CHANCE_MAX: u32 = 2;

/// What this member heard and did last, as far as elections depend on it.
pub struct Timers {
    heartbeat_interval: Duration,
    election_timeout: Duration,
    inner: Mutex<Inner>,
}

struct Inner {
    started: Instant,
    /// The latest term whose leader was heard, and when it was last.
    heard: (u64, Instant),
    /// The last term this member was elected in, and since when it is known.
    elected: (u64, Instant),
    /// When this member last voted, or let another campaign first: whoever may win now gets the time to.
    voted: Instant,
    /// The term whose leader's process was seen to have ended, and when.
    ended: Option<(u64, Instant)>,
    /// When this member last asked in vain who would vote for it in place of a leader whose process has ended.
    asked_early: Instant,
    /// How long the last vote took to become durable.
    vote_time: Duration,
    /// This member asks the others whether they would vote for it.
    asks: bool,
    /// The term this member campaigns for. Consensus says so only when the vote is durable.
    candidacy: u64,
    /// Members that were let go first since a leader was heard: each once, for it may be one that cannot win.
    let_first: BTreeSet<u64>,
    /// Campaigns since a leader was heard.
    campaigns: u32,
    /// When the last heartbeat was sent that a majority answered, and when that was noticed.
    acked: (Instant, Instant),
    /// When a majority answered this leader something else than a heartbeat.
    answered: Instant,
    /// This leader has no majority.
    is_cut_off: bool,
    /// How many are about to make another member the leader.
    hands_over: u32,
}

impl Timers {
    pub fn new(heartbeat_interval: Duration, election_timeout: Duration) -> Self {
        let now = Instant::now();
        Self {
            heartbeat_interval,
            election_timeout,
            inner: Mutex::new(Inner {
                started: now,
                heard: (0, now),
                elected: (0, now),
                voted: now,
                ended: None,
                asked_early: now,
                vote_time: Duration::ZERO,
                asks: false,
                candidacy: 0,
                let_first: BTreeSet::new(),
                campaigns: 0,
                acked: (now, now),
                answered: now,
                is_cut_off: false,
                hands_over: 0,
            }),
        }
    }

    /// The leader of `term` said something.
    pub fn heard(&self, term: u64) {
        let mut inner = self.inner.lock();
        if term >= inner.heard.0 {
            inner.heard = (term, Instant::now());
            inner.asks = false;
            inner.let_first.clear();
            inner.campaigns = 0;
            // What it had sent before may come late.
            let late = 2 * self.heartbeat_interval;
            inner.ended = inner.ended.filter(|(_, since)| since.elapsed() <= late);
        }
    }

    /// Time since a leader was heard.
    pub fn silence(&self) -> Duration {
        self.inner.lock().heard.1.elapsed()
    }

    /// Without a sign of life for this long a member campaigns.
    pub fn election_timeout(&self) -> Duration {
        self.election_timeout
    }

    /// This member is about to ask the others whether they would vote for it.
    pub fn asks(&self) {
        self.inner.lock().asks = true;
    }

    /// It was time to campaign, and this member did not: it waits as long again.
    pub fn passes(&self, view: &View) {
        let mut inner = self.inner.lock();
        inner.asks = false;
        match self.early_campaign(&inner, view) {
            Some(_) => inner.asked_early = Instant::now(),
            None => inner.voted = Instant::now(),
        }
    }

    /// The process of the leader of `term` has ended, as far as can be seen.
    pub fn leader_ended(&self, term: u64) {
        let mut inner = self.inner.lock();
        if inner.ended.is_none_or(|(known, _)| known != term) {
            inner.ended = Some((term, Instant::now()));
        }
    }

    /// When a living leader would have been heard: one may just refuse connections.
    fn missed_at(&self, inner: &Inner) -> Instant {
        inner.heard.1 + 2 * self.heartbeat_interval
    }

    /// When to campaign in place of a leader whose process has ended, which nobody has to wait for. `None` if none has, or if
    /// that led to nothing.
    fn early_campaign(&self, inner: &Inner, view: &View) -> Option<Instant> {
        let is_first = inner.voted <= inner.heard.1;
        let is_early = inner.heard.1.elapsed() < self.election_timeout;
        // Others may notice a little later.
        let again = inner.asked_early + self.heartbeat_interval;
        (is_first && is_early && inner.leader_has_ended(view))
            .then(|| self.missed_at(inner).max(again))
    }

    /// This member is about to campaign for `term`. False if it has heard a leader, voted or let another go first since it
    /// asked.
    pub fn campaigns(&self, term: u64) -> bool {
        let mut inner = self.inner.lock();
        if !std::mem::take(&mut inner.asks) {
            return false;
        }
        inner.candidacy = term;
        inner.campaigns += 1;
        inner.voted = Instant::now();
        true
    }

    /// A vote of this member has become durable, and that took so long.
    pub fn voted(&self, took: Duration) {
        let mut inner = self.inner.lock();
        inner.voted = Instant::now();
        inner.asks = false;
        inner.vote_time = took;
    }

    /// Whether a leader is alive that this member follows, or is itself. Nobody is to be elected in its place then. That ends
    /// a third of the election timeout before members campaign, for some heard the leader a little longer than others.
    pub fn has_leader(&self, view: &View) -> bool {
        let mut inner = self.inner.lock();
        let silence = match view.leads {
            true => inner.quorum_silence(view),
            false if inner.heard.0 < view.term => return false,
            false if inner.leader_has_ended(view) && self.missed_at(&inner) <= Instant::now() => {
                return false;
            }
            false => inner.heard.1.elapsed(),
        };
        silence < self.election_timeout * 2 / 3
    }

    /// Whether this member lets `from` campaign for `term`, the log of which suffices. If so it holds back itself for a while,
    /// so that they don't take each other's votes. Of two that ask each other only one `goes_first`.
    pub fn grants_pre_vote(&self, view: &View, from: u64, term: u64, goes_first: bool) -> bool {
        if self.has_leader(view) || term <= view.term {
            return false;
        }
        let mut inner = self.inner.lock();
        if term <= inner.candidacy || (inner.asks && !goes_first) {
            return false;
        }
        inner.asks = false;
        if inner.let_first.insert(from) {
            inner.voted = Instant::now();
        }
        true
    }

    /// When this member campaigns unless it hears a leader or votes, and since when it did neither.
    pub fn next_campaign(&self, view: &View, chance: &mut SmallRng) -> (Instant, Instant) {
        let inner = self.inner.lock();
        let quiet_since = inner.quiet_since();
        if let Some(at) = self.early_campaign(&inner, view) {
            let wait = chance.random_range(Duration::ZERO..=self.heartbeat_interval / 2);
            return (at + wait, quiet_since);
        }
        if quiet_since == inner.started {
            // A leader that there is refuses whoever has just started; and where all have, there is none to wait for.
            let wait = chance.random_range(Duration::ZERO..=self.election_timeout / 2);
            return (quiet_since + wait, quiet_since);
        }
        // Others may need longer for a vote than this member knows: each campaign in vain leaves more time.
        let most = self.election_timeout * (1 + 2 * inner.campaigns) / 3;
        let most = most.min(self.election_timeout * CHANCE_MAX);
        let wait = self.election_timeout + chance.random_range(Duration::ZERO..=most);
        // After the votes, the first entry of the new leader has to become durable.
        let after_vote = inner.voted + wait + 4 * inner.vote_time;
        let at = after_vote.max(inner.heard.1 + wait);
        (at, quiet_since)
    }

    /// Since when this member neither heard a leader nor voted.
    pub fn quiet_since(&self) -> Instant {
        self.inner.lock().quiet_since()
    }

    /// As leader: notes whether it has a majority, and tells whether it may speak. Without one it is quiet every other while:
    /// members that hear it elect nobody, though somebody else could reach a majority.
    pub fn may_send_heartbeat(&self, view: &View) -> bool {
        let mut inner = self.inner.lock();
        if inner.elected.0 != view.term {
            inner.elected = (view.term, Instant::now());
        }
        let silence = inner.quorum_silence(view);
        inner.is_cut_off = silence > self.election_timeout;
        let silence = silence.min(inner.answered.elapsed());
        let lost = silence.checked_sub(self.election_timeout);
        let period = (2 * self.election_timeout).as_nanos();
        lost.is_none_or(|lost| lost.as_nanos() / period % 2 == 1)
    }

    /// A majority answers this leader again.
    pub fn answered(&self) {
        self.inner.lock().answered = Instant::now();
    }

    /// This leader has no majority, and cannot get anything done.
    pub fn is_cut_off(&self) -> bool {
        self.inner.lock().is_cut_off
    }

    /// This leader takes no proposals at the moment.
    pub fn refuses_proposals(&self) -> bool {
        let inner = self.inner.lock();
        inner.is_cut_off || inner.hands_over > 0
    }

    /// Refuses proposals until the guard is dropped, so that a successor can catch up.
    pub fn hand_over(&self) -> TransferGuard<'_> {
        self.inner.lock().hands_over += 1;
        TransferGuard(self)
    }
}

impl Inner {
    /// Whether this member follows a leader whose process has ended.
    fn leader_has_ended(&self, view: &View) -> bool {
        let ended = self.ended.map(|(term, _)| term);
        !view.leads && self.heard.0 == view.term && ended == Some(view.term)
    }

    fn quiet_since(&self) -> Instant {
        self.voted.max(self.heard.1)
    }

    /// Time since a majority last answered the leader that this member is. One far away answers what was sent long ago.
    fn quorum_silence(&mut self, view: &View) -> Duration {
        match view.quorum_silence {
            Some(silence) => {
                let now = Instant::now();
                let sent = now.checked_sub(silence).unwrap_or(now);
                // It is reckoned anew each time.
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

/// Leadership is being handed over.
pub struct TransferGuard<'a>(&'a Timers);

impl Drop for TransferGuard<'_> {
    fn drop(&mut self) {
        self.0.inner.lock().hands_over -= 1;
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_first_campaign_of_a_start_comes_early() {
        let timeout = Duration::from_secs(1);
        let mut chance = SmallRng::seed_from_u64(1);
        for _ in 0..100 {
            let view = View::default();
            let timers = Timers::new(timeout / 10, timeout);
            tokio::time::advance(Duration::from_millis(1)).await;
            let now = Instant::now();
            assert!(timers.next_campaign(&view, &mut chance).0 <= now + timeout / 2);
            timers.passes(&view);
            assert!(timers.next_campaign(&view, &mut chance).0 >= now + timeout);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_refuses_connections_and_speaks_is_followed() {
        let interval = Duration::from_millis(100);
        let timers = Timers::new(interval, 10 * interval);
        let view = View {
            term: 1,
            leader: 2,
            ..View::default()
        };
        let mut chance = SmallRng::seed_from_u64(1);
        for _ in 0..100 {
            timers.heard(1);
            timers.leader_ended(1);
            tokio::time::advance(interval).await;
            assert!(timers.next_campaign(&view, &mut chance).0 > Instant::now());
            assert!(timers.has_leader(&view));
        }
        tokio::time::advance(interval).await;
        assert!(!timers.has_leader(&view), "it says nothing any more");
    }
}
