//! Tests of additions to counters.

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType};
use baton_proto::log::{AddToCounter, Call, Caller};
use baton_proto::v1::CountResponse;
use baton_recipes_core::counter::CounterError;
use baton_state_machine::{ApplyError, Response};
use prost::Message;

use crate::auth::{caller, with_auth_enabled};
use crate::guards::with_guard;
use crate::quotas::quota;
use crate::world::{World, bytes, put};

fn add(key: &str, delta: i64) -> AddToCounter {
    let key = bytes(key);
    AddToCounter { key, delta }
}

#[test]
fn an_addition_reads_an_uncached_value_and_publishes_the_sum() {
    let mut world = World::with_tiny_cache();
    let (before, value) = (1 << 60, (1 << 60) - 3);
    world.apply(add("c", before));
    let applied = world.apply(add("c", -3));
    assert_eq!(
        applied.outcome,
        Ok(Response::Count(CountResponse { value, before }))
    );
    assert_eq!(applied.events[0].events[0].kv.value, value.to_string());
}

#[test]
fn an_overflow_or_a_non_integer_changes_nothing() {
    let mut world = World::new();
    for (stored, error) in [
        ("1", CounterError::Overflow(i64::MAX)),
        ("x", CounterError::NotAnInteger(bytes("x"))),
    ] {
        world.apply(put("c", stored));
        assert_eq!(
            world.rejected(add("c", i64::MAX)),
            ApplyError::Counter(error.into())
        );
    }
}

#[test]
fn an_addition_needs_permission_to_read_and_to_write() {
    let mut world = with_auth_enabled();
    for (user, key) in [("bob", "b"), ("ann", "c")] {
        world.caller = caller(user);
        assert_eq!(world.rejected(add(key, 1)), ApplyError::PermissionDenied);
    }
    world.apply(add("a", 1)).outcome.unwrap();
}

#[test]
fn write_guards_quotas_and_nospace_refuse_an_addition() {
    let mut world = with_guard();
    assert!(matches!(
        world.rejected(add("state/c", 1)),
        ApplyError::NotHeld(_)
    ));
    world.apply(quota("full/", Some(0), None));
    let outcome = world.apply(add("full/c", 1)).outcome;
    assert!(matches!(outcome, Err(ApplyError::QuotaExceeded(_))));
    world.apply(AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: 1,
        alarm: AlarmType::Nospace.into(),
    });
    assert_eq!(world.apply(add("c", 1)).outcome, Err(ApplyError::NoSpace));
}

#[test]
fn a_retry_adds_nothing_and_finds_the_first_response_in_the_note() {
    let mut world = World::new();
    let caller = Caller {
        retry_id: bytes("id"),
        call: Some(Call::default()),
        ..Caller::default()
    };
    world.caller = Some(caller.clone());
    world.apply(add("c", 5));
    world.apply(add("c", 5));
    assert_eq!(world.value("c").unwrap(), "5");
    let first = world.reloaded().recall(&caller).unwrap().unwrap();
    assert_eq!(CountResponse::decode(first.note).unwrap().value, 5);
}
