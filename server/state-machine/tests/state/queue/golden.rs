//! Pins what steps write at feature levels 12, 14, 17, 20, 21 and 22. Members of different releases must apply an entry identically, so if a test
//! here fails, do not update it: keep the behavior for existing entries and introduce a new feature level.

use baton_state_machine::{Event, EventKind};

use super::model::History;
use super::*;
use crate::world::Request;

#[test]
fn the_life_of_a_job_writes_these_keys() {
    let mut world = world();
    let mut log = Vec::new();
    let mut run = |step: QueueStep| {
        let applied = world.apply(at_level(12, step));
        for event in applied.events.iter().flat_map(|revision| &revision.events) {
            let [key, value] =
                [&event.kv.key, &event.kv.value].map(|it| String::from_utf8_lossy(it));
            let key = key
                .replace(keys().root(), "")
                .replace("18bcfe56800-000000000001", "*");
            log.push(match event.kind {
                EventKind::Put => format!("{} {key}={value}", event.kv.mod_revision),
                EventKind::Delete => format!("{} -{key}", event.kv.mod_revision),
            });
        }
        match applied.outcome {
            Ok(Response::QueueStep(outcome)) => outcome.jobs,
            other => panic!("{other:?}"),
        }
    };
    run(push([job("hi")]));
    let mut fail = finish(&run(claim(1)), Action::Fail);
    (fail.finish[0].reason, fail.finish[0].retry_ms) = ("no".into(), Some(5));
    run(fail);
    let again = run(QueueStep {
        now: NOW + 5,
        ..claim(1)
    });
    run(finish(&again, Action::Acknowledge));
    let expected = [
        "2 job/01000/*=hi",
        "3 claim/01000/*=w",
        "3 attempt/01000/*=w",
        "4 -claim/01000/*",
        "4 -attempt/01000/*",
        "4 -job/01000/*",
        "4 body/01000/*=hi",
        r#"4 later/01700000000005-01000-*={"failures":1,"error":"no"}"#,
        "5 -later/01700000000005-01000-*",
        r#"5 item/01000/*={"failures":1,"error":"no"}"#,
        "6 claim/01000/*=w",
        "6 attempt/01000/*=w",
        "7 -claim/01000/*",
        "7 -attempt/01000/*",
        "7 -item/01000/*",
        "7 -body/01000/*",
    ];
    assert_eq!(log, expected);
}

#[test]
fn a_long_history_has_this_checksum() {
    assert_eq!(checksum(History::next), 3_629_756_583);
}

#[test]
fn a_long_history_with_job_options_has_this_checksum() {
    assert_eq!(checksum(History::next_with_options), 3_791_906_676);
}

#[test]
fn a_long_history_of_alternating_earlier_levels_has_this_checksum() {
    assert_eq!(
        checksum(|history| history.next_at(&[12, 16, 16])),
        2_947_700_994
    );
}

#[test]
fn a_long_history_at_level_17_has_this_checksum() {
    assert_eq!(checksum(|history| history.next_at(&[17])), 1_320_598_166);
}

#[test]
fn a_long_history_at_level_20_has_this_checksum() {
    let (checksum, events) = run(History::next_with_relations);
    // Turns, the budget, a parked suspect, an open set, a released job and a dead job's key.
    for part in [
        "/turn-",
        "/isolation",
        "/00000000000000-",
        "/set/",
        "/group//",
        "/config/dead/",
    ] {
        let kind = if part == "/group//" {
            EventKind::Delete
        } else {
            EventKind::Put
        };
        let covers =
            |it: &Event| it.kind == kind && String::from_utf8_lossy(&it.kv.key).contains(part);
        assert!(events.iter().any(covers), "the history lacks {part}");
    }
    assert_eq!(checksum, 2_408_969_269);
}

#[test]
fn a_long_history_at_level_21_has_this_checksum() {
    let (checksum, events) = run(History::next_with_pipelines);
    for part in ["/overfilled/", "/config/after/", "/done/"] {
        let covers = |it: &Event| {
            it.kind == EventKind::Delete && String::from_utf8_lossy(&it.kv.key).contains(part)
        };
        assert!(events.iter().any(covers), "the history lacks {part}");
    }
    assert_eq!(checksum, 3_290_317_103);
}

#[test]
fn a_long_history_at_level_22_has_this_checksum() {
    let (checksum, events) = run(History::next_with_outcomes);
    for part in ["/held/", "/total/", "/broken/", "/done/", ".f.k", ".d."] {
        let covers = |it: &Event| {
            it.kind == EventKind::Delete && String::from_utf8_lossy(&it.kv.key).contains(part)
        };
        assert!(events.iter().any(covers), "the history lacks {part}");
    }
    let is_turn =
        |it: &Event| it.kv.version > 1 && String::from_utf8_lossy(&it.kv.key).contains("/held/");
    assert!(events.iter().any(is_turn), "the history lacks a turn");
    assert_eq!(checksum, 3_974_569_926);
}

type Random = Box<dyn FnMut(u64) -> u64>;

fn checksum(next: impl Fn(&mut History<Random>) -> Request) -> u32 {
    run(next).0
}

/// Returns the checksum and the events of a history.
fn run(next: impl Fn(&mut History<Random>) -> Request) -> (u32, Vec<Event>) {
    // A generator of our own, because the sequences of `rand` change between its releases.
    let mut state = 1_u64;
    let random = move |limit: u64| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 16) % limit
    };
    let mut history = History::<Random>::new(Box::new(random));
    let (mut world, mut checksum, mut events) = (World::new(), 0, Vec::new());
    for round in 0..1500 {
        let mut command = crate::world::command(next(&mut history));
        command.caller = Some(identified(&round.to_string()));
        let applied = world.state.apply(0, &command, Some(&world.rows));
        events.extend(
            applied
                .events
                .iter()
                .flat_map(|it| it.events.iter().cloned()),
        );
        for row in &applied.rows {
            checksum = crc32c::crc32c_append(checksum, &row.key);
            checksum = crc32c::crc32c_append(checksum, row.value.as_deref().unwrap_or_default());
        }
        applied
            .outcome
            .iter()
            .for_each(|response| history.observe(response));
    }
    assert!(
        world.count(Dir::Dead) > 0,
        "the history covers dead-lettering"
    );
    (checksum, events)
}
