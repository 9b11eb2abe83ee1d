//! Pairs the lines of the event file into effects, and finds the hold of each.

use std::collections::BTreeMap;

use crate::events::{Event, Phase};
use crate::history::{History, Hold, Kind, Line, Nanos};

/// An attempted write.
pub struct Effect<'a> {
    pub hold: &'a Hold,
    pub name: &'a str,
    /// The outcome, or the `begin` line if there is none.
    pub line: &'a Line,
    /// Time of the `begin` line.
    pub began: Option<Nanos>,
    /// Time of the hold's previous line with this name and ID, or 0. The write came later.
    pub previous: Nanos,
    /// A time at which that line had not been written, or 0. Unlike `previous`, it is comparable with the times of holds.
    pub not_before: Nanos,
}

impl Effect<'_> {
    pub fn phase(&self) -> Phase {
        self.line.event.phase
    }
}

/// Returns the effects in the order of their outcomes, and an error for the first line that has no hold.
pub fn collect(history: &History, is_complete: bool) -> (Vec<Effect<'_>>, Option<String>) {
    let mut holds = BTreeMap::<i64, Vec<&Hold>>::new();
    for hold in &history.holds {
        holds.entry(hold.token).or_default().push(hold);
    }
    let (mut effects, mut error) = (Vec::new(), None);
    let (mut begun, mut last_lines) = (BTreeMap::new(), BTreeMap::new());
    for line in &history.lines {
        let Event {
            effect: name,
            token,
            id,
            ..
        } = &line.event;
        let hold = match find_hold(
            history,
            holds.get(token).map_or(&[], Vec::as_slice),
            &line.event,
        ) {
            Ok(hold) => hold,
            Err(_) if !is_complete && line.at > history.caught_up => continue,
            Err(why) => {
                error.get_or_insert_with(|| format!("effect {name:?} has token {token}, {why}"));
                continue;
            }
        };
        let key = (token, &hold.key, name, id.to_string());
        let (previous, not_before) = last_lines
            .insert(key.clone(), (line.at, line.after))
            .unwrap_or_default();
        let mut effect = Effect {
            hold,
            name,
            line,
            began: Some(line.at),
            previous,
            not_before,
        };
        if effect.phase() == Phase::Begin {
            effects.extend(begun.insert(key, effect));
        } else {
            effect.began = begun.remove(&key).and_then(|it| it.began);
            effects.push(effect);
        }
    }
    effects.extend(begun.into_values());
    (effects, error)
}

fn find_hold<'a>(
    history: &History,
    with_token: &[&'a Hold],
    event: &Event,
) -> Result<&'a Hold, &'static str> {
    let is_named = |hold: &&&Hold| {
        event.key.as_ref() == Some(&hold.key)
            || hold
                .job
                .is_some_and(|job| event.job.as_ref() == Some(&history.jobs[job].id))
    };
    match (with_token.iter().find(is_named), with_token) {
        (Some(hold), _) | (None, [hold]) => Ok(hold),
        // Any lock of a multi-lock protects the write.
        (None, [hold, ..])
            if matches!(
                history.resources[hold.resource].kind,
                Kind::Lock | Kind::Key
            ) =>
        {
            Ok(hold)
        }
        (None, []) => Err(
            "which the cluster never granted: report the create revision of the holder's key, not a response header's revision",
        ),
        (None, _) => Err(
            "which several jobs or shards share: add the hold's \"key\" or the ID of the \"job\", or use the SDK's effect call",
        ),
    }
}
