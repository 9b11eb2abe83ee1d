//! Decides from the reported effects whether work has resumed after the faults. Holding is not work.

use super::effect;
use crate::events::Phase;
use crate::history::{History, Hold, IDLE_MAX, LONG_LIVED, Nanos, SECOND};

/// Number of effects late in undisturbed holds that show work throughout a term.
const ONGOING_EFFECTS: usize = 3;

/// The state of some work after the last fault.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum State {
    /// No effect was ever reported, so only the keys can show progress.
    Unreported,
    /// An effect has followed the fault.
    Resumed,
    /// Effects were steady until the fault, and none has followed.
    Stopped,
    /// No effect has followed, but there were long gaps before too. The work may have run out.
    Unknown,
}

pub struct Work<'a> {
    history: &'a History,
    /// The hold and the time of each applied or skipped effect, by resource.
    effects: Vec<Vec<(&'a Hold, Nanos)>>,
}

impl<'a> Work<'a> {
    pub fn of(history: &'a History) -> Self {
        let mut effects = vec![Vec::new(); history.resources.len()];
        for effect in effect::collect(history, false).0 {
            if matches!(effect.phase(), Phase::Done | Phase::Skipped) {
                effects[effect.hold.resource].push((effect.hold, effect.line.at));
            }
        }
        Self { history, effects }
    }

    /// Whether a hold has had an effect after `since`.
    pub fn is_working(&self, hold: &Hold, since: Nanos) -> bool {
        let mut effects = self.effects[hold.resource].iter();
        effects.any(|(it, at)| it.token == hold.token && *at > since)
    }

    /// Returns the state of the work on `resources`, by all replicas or by one.
    /// A replica is expected to work as the other replicas of its service have.
    pub fn state(&self, resources: &[usize], replica: Option<u8>) -> State {
        let history = self.history;
        let is_peer = |hold: &Hold| {
            let pair = replica.zip(hold.replica);
            pair.is_none_or(|(a, b)| history.service(a) == history.service(b))
        };
        let effects = resources.iter().flat_map(|it| &self.effects[*it]);
        let effects = Vec::from_iter(effects.filter(|(hold, _)| is_peer(hold)));
        let first = effects.iter().map(|(hold, _)| hold.from).min();
        let Some((first, fault)) = first.zip(history.faults.last()) else {
            return State::Unreported;
        };

        // A leader that works only at the start of each term is done until its next term.
        let is_continuous = effects.iter().any(|(hold, at)| *at > hold.from + SECOND);
        // A leader that used to work throughout its term must do more than open the next one.
        let mid_term = effects.iter().filter(|(hold, at)| {
            let mut faults = history.faults.iter();
            *at > hold.from + LONG_LIVED && !faults.any(|it| it.until > hold.from && it.from < *at)
        });
        let is_ongoing = mid_term.take(ONGOING_EFFECTS).count() == ONGOING_EFFECTS;
        let has_resumed = effects.iter().any(|(hold, at)| {
            let is_opening = hold.until.is_none() && *at <= hold.from + SECOND;
            let has_survived = hold.until.is_none_or(|it| it > history.settled(fault));
            (replica.is_none() || hold.replica == replica)
                && !(is_ongoing && is_opening)
                && (hold.from > fault.until
                    || has_survived && (*at > fault.until || !is_continuous))
        });
        if has_resumed {
            return State::Resumed;
        }
        let mut times = Vec::from_iter(effects.iter().map(|(_, at)| fault.from.min(*at)));
        times.extend([first.min(fault.from), fault.from]);
        times.sort_unstable();
        let gap_max = IDLE_MAX + history.ttl * SECOND;
        match times.array_windows().all(|[a, b]| b - a <= gap_max) {
            true => State::Stopped,
            false => State::Unknown,
        }
    }
}
