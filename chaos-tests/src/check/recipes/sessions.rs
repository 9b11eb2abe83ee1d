//! Checker for client-renewed sessions. Overlapping work and the order of fencing tokens are left to [`super::sharing`].
//!
//! * A hold ID has one fencing token, in all responses and in the store.
//! * An Acquire that is sent after a hold was lost or has ended never reports it as waiting or held.
//! * A session and its holds last until the deadline of each acknowledged renewal, unless a client asked to end them.
//! * Once a hold has ended, none of its keys exists, however late an Acquire arrives.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::super::event_log::{self, EventLog};
use crate::history::{History, Nanos, SessionEvent, SessionStep, hold_id};
use crate::model::FIRST_REVISION;
use crate::verdict::{Judgement, Violation};

/// The checker's name.
pub const CHECKER: &str = "sessions";

const PROMISE: &str = "A session's hold has one fencing token, lasts until its release or the session's deadline, and is \
     never granted again.";

const NEVER: Nanos = Nanos::MAX;

/// The recorded history of one session.
#[derive(Default)]
struct Session {
    /// The latest deadline that a member has promised.
    deadline: Nanos,
    closing: Option<Nanos>,
    /// When a member first reported that it had ended.
    expired: Option<Nanos>,
    holds: BTreeMap<u64, Hold>,
}

/// The recorded history of one hold. Each timestamp is that of the first such event.
#[derive(Default)]
struct Hold {
    acquiring: Option<Nanos>,
    is_try: bool,
    releasing: Option<Nanos>,
    evicting: Option<Nanos>,
    evicted: Option<Nanos>,
    /// When a member reported it as lost.
    lost: Option<Nanos>,
    /// When a member acknowledged the end of its ID.
    ended: Option<Nanos>,
    tokens: BTreeSet<i64>,
    /// For each response to Acquire, when the request was sent and whether the hold was lost.
    responses: Vec<(Nanos, bool)>,
    keys: Vec<Key>,
}

/// One life of a key of a hold.
struct Key {
    name: Bytes,
    /// The revision that deleted it, and when a witness first saw that revision.
    deleted: Option<(i64, Nanos)>,
}

type Sessions = BTreeMap<i64, Session>;

/// Checks all sessions.
pub fn judge(history: &History) -> Judgement {
    let log = match history.sessions.is_empty() {
        true => EventLog::default(),
        false => event_log::gather(history),
    };
    judge_steps(&history.sessions, &log)
}

fn judge_steps(steps: &[SessionStep], log: &EventLog) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    let mut sessions = Sessions::new();
    for step in steps {
        let session = sessions.entry(step.session).or_default();
        session.add(step);
        if let SessionEvent::Proxy(fault) = step.what {
            judgement.count(fault.fact(), 1);
        }
    }
    add_keys(&mut sessions, log);
    let revisions = Revisions::of(&sessions);
    for (lease, session) in &sessions {
        judgement.count("sessions", 1);
        if let Some(at) = session.expired.filter(|at| *at < session.safe_until()) {
            let early = millis(session.deadline - at);
            let what = format!("session {lease:x} ended {early} ms before its deadline");
            judgement.violated(Violation::new(what).at(at));
        }
        for (id, hold) in &session.holds {
            hold.count(session, &mut judgement);
            let findings = [
                hold.second_token(),
                hold.granted_again(),
                hold.lost_early(session),
                hold.orphan(&revisions, log.end()),
            ];
            for (what, at) in findings.into_iter().flatten() {
                let what = format!("hold {id} of session {lease:x} {what}");
                judgement.violated(Violation::new(what).at(at));
            }
        }
    }
    judgement
}

fn millis(nanos: Nanos) -> u64 {
    nanos / 1_000_000
}

/// Returns the earliest of some times.
fn earliest<const N: usize>(times: [Option<Nanos>; N]) -> Nanos {
    times.into_iter().flatten().min().unwrap_or(NEVER)
}

impl Session {
    fn add(&mut self, step: &SessionStep) {
        let note = |time: &mut Option<Nanos>| *time = Some(earliest([*time, Some(step.at)]));
        match step.what {
            SessionEvent::Renewed { safe_ms } => {
                let deadline = step.sent + u64::from(safe_ms) * 1_000_000;
                self.deadline = self.deadline.max(deadline);
            }
            SessionEvent::Closing => note(&mut self.closing),
            SessionEvent::Expired => note(&mut self.expired),
            SessionEvent::Acquiring(id) => note(&mut self.hold(id).acquiring),
            SessionEvent::Trying(id) => self.hold(id).is_try = true,
            SessionEvent::Releasing(id) => note(&mut self.hold(id).releasing),
            SessionEvent::Evicting(id) => note(&mut self.hold(id).evicting),
            SessionEvent::Evicted(id) => note(&mut self.hold(id).evicted),
            SessionEvent::Ended { id, was_lost } => {
                note(&mut self.hold(id).ended);
                if was_lost {
                    note(&mut self.hold(id).lost);
                }
            }
            SessionEvent::Status {
                id,
                token,
                is_lost,
                is_streamed,
            } => {
                let hold = self.hold(id);
                hold.tokens.insert(token);
                if !is_streamed {
                    hold.responses.push((step.sent, is_lost));
                }
                // A status that is derived during the hold's own release may report that release as a loss.
                if is_lost && hold.releasing.is_none() {
                    note(&mut hold.lost);
                }
            }
            SessionEvent::Proxy(_) => {}
        }
    }

    fn hold(&mut self, id: u64) -> &mut Hold {
        self.holds.entry(id).or_default()
    }

    /// Returns the time until which the session must exist.
    fn safe_until(&self) -> Nanos {
        earliest([Some(self.deadline), self.closing])
    }
}

/// Finds the keys of each hold in the event log, by their lease and value.
fn add_keys(sessions: &mut Sessions, log: &EventLog) {
    let mut live: BTreeMap<&Bytes, (i64, u64)> = BTreeMap::new();
    for (revision, seen) in (FIRST_REVISION + 1..).zip(&log.revisions) {
        for pair in seen.events.iter().filter_map(|event| event.kv.as_ref()) {
            let owner = hold_id(&pair.value).map(|id| (pair.lease, id));
            // The holder of a semaphore's slots rewrites the keys of other holders unchanged. Any other put ends the hold.
            if live.get(&pair.key).copied() == owner {
                continue;
            }
            if let Some((lease, id)) = live.remove(&pair.key) {
                let keys = &mut sessions.entry(lease).or_default().hold(id).keys;
                if let Some(key) = keys.iter_mut().rfind(|key| key.name == pair.key) {
                    key.deleted = Some((revision, seen.at));
                }
            }
            if let Some((lease, id)) = owner
                && let Some(session) = sessions.get_mut(&lease)
            {
                let (hold, name) = (session.hold(id), pair.key.clone());
                hold.tokens.insert(pair.create_revision);
                let deleted = None;
                hold.keys.push(Key { name, deleted });
                live.insert(&pair.key, (lease, id));
            }
        }
    }
}

/// Relates times to revisions: a hold's fencing token is a revision that was committed after its first Acquire was sent.
struct Revisions(Vec<(Nanos, i64)>);

impl Revisions {
    fn of(sessions: &Sessions) -> Self {
        let holds = sessions.values().flat_map(|it| it.holds.values());
        let pair = |hold: &Hold| Some((hold.acquiring?, *hold.tokens.first()?));
        let mut pairs: Vec<_> = holds.filter_map(pair).collect();
        pairs.sort_unstable();
        let mut lowest = i64::MAX;
        for (_, token) in pairs.iter_mut().rev() {
            lowest = lowest.min(*token);
            *token = lowest;
        }
        Self(pairs)
    }

    /// Returns the lowest revision that is known to have been committed after `time`.
    fn after(&self, time: Nanos) -> Option<i64> {
        let index = self.0.partition_point(|(sent, _)| *sent <= time);
        self.0.get(index).map(|(_, revision)| *revision)
    }
}

/// A violation in a hold's history, with its time.
type Finding = Option<(String, Nanos)>;

impl Hold {
    fn count(&self, session: &Session, judgement: &mut Judgement) {
        let mut count = |fact, is_so: bool| judgement.count(fact, usize::from(is_so));
        let sent_after = |time| self.responses.iter().any(|(sent, _)| *sent > time);
        let deleted = self.first_deletion().filter(|_| self.releasing.is_none());
        count("holds", !self.keys.is_empty());
        count("holds with several responses", self.responses.len() > 1);
        count("retries after a loss", sent_after(self.gone_since()));
        count("ended IDs", self.ended.is_some());
        let has_expired = deleted.is_some_and(|at| at >= session.deadline);
        count("holds that expired", has_expired);
    }

    /// Returns the time from which the hold is known to be gone.
    fn gone_since(&self) -> Nanos {
        earliest([self.evicted, self.lost, self.ended])
    }

    fn first_deletion(&self) -> Option<Nanos> {
        let deletions = self.keys.iter().filter_map(|key| key.deleted);
        deletions.map(|(_, at)| at).min()
    }

    fn second_token(&self) -> Finding {
        let what = || format!("has several fencing tokens: {:?}", self.tokens);
        (self.tokens.len() > 1).then(|| (what(), self.acquiring.unwrap_or(0)))
    }

    fn granted_again(&self) -> Finding {
        let gone_since = self.gone_since();
        let mut responses = self.responses.iter();
        let (sent, _) = responses.find(|(sent, is_lost)| *sent > gone_since && !is_lost)?;
        let what = "was waiting or held again after it had been lost or released";
        Some((what.to_owned(), *sent))
    }

    fn lost_early(&self, session: &Session) -> Finding {
        // A member withdraws a try that would wait, but never one that an Acquire has reported.
        if self.is_try && self.responses.is_empty() {
            return None;
        }
        let safe_until = earliest([Some(session.safe_until()), self.evicting]);
        let deleted = self.first_deletion();
        let deleted = deleted.filter(|at| *at < earliest([self.releasing]));
        let at = earliest([self.lost, deleted]);
        (at < safe_until).then(|| {
            let early = millis(session.deadline - at);
            (format!("was lost {early} ms before its deadline"), at)
        })
    }

    /// `end` is the last revision of the event log.
    fn orphan(&self, revisions: &Revisions, end: i64) -> Finding {
        let ended = self.ended?;
        let later = revisions.after(ended).filter(|later| *later <= end)?;
        let remains = |key: &&Key| key.deleted.is_none_or(|(revision, _)| revision > later);
        let key = String::from_utf8_lossy(&self.keys.iter().find(remains)?.name);
        Some((format!("had the key {key} after its release"), ended))
    }
}
