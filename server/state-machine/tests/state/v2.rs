//! Tests of the v2 store. The server's tests cover the responses of the v2 API.

use baton_proto::log::{V2Action, V2Change, V2Expire};
use baton_state_machine::v2::Listing;
use baton_state_machine::{Effect, Response, State};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::world::{World, bytes, command};

const KEYS: [&str; 9] = [
    "/a", "/a/b", "/a/b/c", "/a/b-", "/a-", "/b/_c/d", "/b", "/b/_c", "",
];

fn change(action: V2Action, key: &str) -> V2Change {
    V2Change {
        action: action.into(),
        key: bytes(key),
        ..V2Change::default()
    }
}

fn random_change(random: &mut SmallRng, time: u64) -> V2Change {
    let actions = [
        V2Action::Set,
        V2Action::Create,
        V2Action::Update,
        V2Action::CompareAndSwap,
        V2Action::Delete,
        V2Action::CompareAndDelete,
    ];
    let mut any = |of: usize| random.random_range(0..of);
    let action = actions[any(actions.len())];
    V2Change {
        action: action.into(),
        time,
        key: bytes(KEYS[any(KEYS.len())]),
        value: bytes(["", "v", "w"][any(3)]),
        dir: any(4) == 0,
        recursive: any(3) == 0,
        expiration: (any(3) == 0).then_some(time + any(20) as u64),
        refresh: any(5) == 0,
        prev_value: bytes(["", "v"][any(2)]),
        in_order: action == V2Action::Create && any(3) == 0,
        ..V2Change::default()
    }
}

#[test]
fn the_rows_contain_the_whole_tree() {
    for seed in 0..20 {
        let mut random = SmallRng::seed_from_u64(seed);
        let mut world = World::new();
        for time in 0..300 {
            let before = world.state.v2().index();
            let applied = match random.random_range(0..10) {
                0 => world.apply(V2Expire { time }),
                _ => world.apply(random_change(&mut random, time)),
            };
            let after = world.state.v2().index();
            if let Ok(Response::V2Change(response)) = applied.outcome {
                assert_eq!(after - before, u64::from(response.is_ok()));
                assert_eq!(applied.rows.is_empty(), response.is_err());
            }
        }
        assert_eq!(world.reloaded(), world.state);
        assert_eq!(world.reloaded().size_bytes(), world.state.size_bytes());
    }
}

#[test]
fn nodes_expire_by_deadline_and_then_by_age() {
    let mut world = World::new();
    for (key, expiration) in [("/c", 5), ("/b", 7), ("/a", 7), ("/d", 8), ("/d/e", 6)] {
        let action = match key {
            "/d/e" => V2Action::Create,
            _ => V2Action::Set,
        };
        world.apply(V2Change {
            dir: key == "/d",
            expiration: Some(expiration),
            ..change(action, key)
        });
    }
    let expired = |world: &mut World, time| {
        let effects = world.apply(V2Expire { time }).effects;
        let keys = effects.into_iter().map(|effect| match effect {
            Effect::V2Changed { removed, .. } => removed,
            other => panic!("{other:?}"),
        });
        keys.flatten().collect::<Vec<_>>()
    };
    assert_eq!(expired(&mut world, 4), [""; 0]);
    assert_eq!(expired(&mut world, 7), ["/c", "/d/e", "/b", "/a"]);
    assert_eq!(world.state.v2().next_expiration(), Some(8));
    assert_eq!(expired(&mut world, 8), ["/d"]);
}

/// `-` sorts before `/`, so it falls between a directory and its children.
#[test]
fn a_listing_has_each_directory_before_its_children() {
    let mut world = World::new();
    for key in ["/l/a/x", "/l/a-", "/l/_h/x", "/l/a/_h", "/l/B", "/l/a/y/z"] {
        world.apply(change(V2Action::Set, key));
    }
    let list = |key: &str, is_recursive| {
        let nodes = world.state.v2().list(key.as_bytes(), is_recursive);
        let nodes = nodes.expect("the directory exists").into_iter();
        let nodes = nodes.map(|(depth, node)| {
            let key = String::from_utf8_lossy(&node.key).into_owned();
            format!("{depth}{key}")
        });
        nodes.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(list("/l", false), "0/l 1/l/B 1/l/a 1/l/a-");
    assert_eq!(
        list("", true),
        "0 1/l 2/l/B 2/l/a 3/l/a/x 3/l/a/y 4/l/a/y/z 2/l/a-"
    );
    assert_eq!(list("/l/_h", true), "0/l/_h 1/l/_h/x");
}

#[test]
fn a_stepwise_listing_reflects_its_last_step() {
    for seed in 0..10 {
        let mut random = SmallRng::seed_from_u64(seed);
        let mut world = World::new();
        for time in 0..30 {
            let key = KEYS[random.random_range(0..KEYS.len())];
            let is_recursive = random.random();
            let mut listing = Listing::new(bytes(key), is_recursive);
            let listed = loop {
                for _ in 0..random.random_range(0..4) {
                    world.apply(random_change(&mut random, time));
                }
                match listing.step(world.state.v2(), 1) {
                    Ok(true) => break Ok(listing.into_nodes()),
                    Ok(false) => {}
                    Err(refusal) => break Err(refusal),
                }
            };
            let at_once = world.state.v2().list(key.as_bytes(), is_recursive);
            assert_eq!(listed, at_once, "{key} {is_recursive}");
        }
    }
}

#[test]
fn a_listing_restarts_if_the_changes_exceed_the_history() {
    let mut state = State::new();
    let apply = |state: &mut State, action, key| {
        state.apply(1, &command(change(action, key)), None);
    };
    apply(&mut state, V2Action::Set, "/a");
    apply(&mut state, V2Action::Set, "/b");
    let mut listing = Listing::new(bytes(""), true);
    assert_eq!(listing.step(state.v2(), 1), Ok(false));
    apply(&mut state, V2Action::Delete, "/a");
    for _ in 0..1001 {
        apply(&mut state, V2Action::Set, "/c");
    }
    assert_eq!(listing.step(state.v2(), 10), Ok(true));
    assert_eq!(Ok(listing.into_nodes()), state.v2().list(b"", true));
}
