//! History mutations of client-renewed sessions.

use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;

use super::edit::add_revision;
use crate::check::recipes::sessions;
use crate::history::{History, SessionEvent, SessionStep, hold_value};

mutations! {
    SESSIONS:
    sessions::CHECKER {
        "a retry gets another fencing token" => |history, rng| {
            change(history, rng, |step| match &mut step.what {
                SessionEvent::Status { token, .. } => {
                    *token += 1;
                    Some(())
                }
                _ => None,
            })
        },
        "a lost hold is granted again" => regrant,
        "a hold is lost before its deadline" => lose_early,
        "a session ends before its deadline" => |history, rng| {
            let is_renewal = |step: &&SessionStep| matches!(step.what, SessionEvent::Renewed { .. });
            let renewal = history.sessions.iter().filter(is_renewal).choose(rng)?;
            let (at, what) = (renewal.sent, SessionEvent::Expired);
            history.sessions.push(SessionStep { at, what, ..*renewal });
            Some(())
        },
        "a hold's key is deleted without a release" => |history, rng| {
            let (session, id) = released_in_time(history, rng)?;
            let is_release = |step: &SessionStep| step.session == session && step.what == SessionEvent::Releasing(id);
            history.sessions.retain(|step| !is_release(step));
            // The session outlives the witnesses' delay.
            let renewal = history.sessions.iter_mut().find(|step| step.session == session)?;
            renewal.what = SessionEvent::Renewed { safe_ms: u32::MAX };
            history.sessions.retain(|step| step.what != SessionEvent::Closing);
            Some(())
        },
        "a cancelled request leaves an orphan" => orphan,
    }
}

/// Changes one of the steps to which `change` applies.
fn change(
    history: &mut History,
    rng: &mut SmallRng,
    change: fn(&mut SessionStep) -> Option<()>,
) -> Option<()> {
    let applies = |step: &&mut SessionStep| change(&mut (**step).clone()).is_some();
    change(history.sessions.iter_mut().filter(applies).choose(rng)?)
}

fn has(history: &History, session: i64, is_one: impl Fn(SessionEvent) -> bool) -> bool {
    let mut steps = history.sessions.iter();
    steps.any(|step| step.session == session && is_one(step.what))
}

/// Returns the session and the ID of a hold that was acquired, was not evicted, and was intact at its release.
fn released_in_time(history: &History, rng: &mut SmallRng) -> Option<(i64, u64)> {
    let holds = history.sessions.iter().filter_map(|step| match step.what {
        SessionEvent::Status { id, .. } => Some((step.session, id)),
        _ => None,
    });
    let is_intact = |&(session, id): &(i64, u64)| {
        let was_lost = false;
        has(history, session, |it| {
            it == SessionEvent::Ended { id, was_lost }
        }) && !has(history, session, |it| it == SessionEvent::Evicting(id))
    };
    holds.filter(is_intact).choose(rng)
}

fn regrant(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let is_eviction = |step: &&SessionStep| matches!(step.what, SessionEvent::Evicted(_));
    let eviction = history.sessions.iter().filter(is_eviction).choose(rng)?;
    let (session, evicted, at) = (eviction.session, eviction.what, eviction.at);
    let steps = history.sessions.iter_mut();
    let mut later = steps.filter(|step| step.session == session && step.sent >= at);
    later.find_map(|step| match &mut step.what {
        SessionEvent::Status {
            id,
            is_lost,
            is_streamed: false,
            ..
        } if evicted == SessionEvent::Evicted(*id) => {
            *is_lost = false;
            step.sent += 1;
            Some(())
        }
        _ => None,
    })
}

fn lose_early(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (session, id) = released_in_time(history, rng)?;
    let is_start =
        |it: &&SessionStep| (it.session, it.what) == (session, SessionEvent::Acquiring(id));
    let start = history.sessions.iter().find(is_start)?;
    let what = SessionEvent::Ended { id, was_lost: true };
    history.sessions.push(SessionStep { what, ..*start });
    Some(())
}

/// Adds a hold that was released when its session opened, and whose key appears at the end.
fn orphan(history: &mut History, rng: &mut SmallRng) -> Option<()> {
    let (session, _) = released_in_time(history, rng)?;
    let opened = history.sessions.iter().find(|it| it.session == session)?;
    let (id, was_lost) = (u64::MAX, false);
    let (at, what) = (opened.sent, SessionEvent::Ended { id, was_lost });
    history.sessions.push(SessionStep {
        at,
        what,
        ..*opened
    });
    add_revision(history, |draft| {
        draft.set(&"recipes/orphan".into(), hold_value(id).into(), session);
    });
    Some(())
}
