//! Tests of alarms and the requests that they reject.

use baton_proto::etcdserverpb::AlarmType::{Corrupt, Nospace};
use baton_proto::etcdserverpb::alarm_request::AlarmAction::{self, Activate, Deactivate, Get};
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType, TxnRequest};
use baton_state_machine::{ApplyError, Effect, Response};

use crate::world::{
    IntoOp, World, compact, delete, everything, expire, get, grant, leased, put, revoke, txn, when,
};

fn alarm(action: AlarmAction, member_id: u64, alarm: AlarmType) -> AlarmRequest {
    AlarmRequest {
        action: action as i32,
        member_id,
        alarm: alarm as i32,
    }
}

fn listed(world: &mut World, request: AlarmRequest) -> Vec<(u64, AlarmType)> {
    let Ok(Response::Alarm(response)) = world.apply(request).outcome else {
        panic!("rejected")
    };
    let alarms = response.alarms.iter();
    alarms.map(|it| (it.member_id, it.alarm())).collect()
}

fn with_alarm(kind: AlarmType) -> World {
    let mut world = World::new();
    world.apply(grant(7, 60));
    world.apply(leased("a", "", 7));
    world.apply(alarm(Activate, 1, kind));
    world
}

#[test]
fn raising_and_clearing_return_the_affected_alarm() {
    let mut world = World::new();
    let raise = alarm(Activate, 1, Nospace);
    assert_eq!(listed(&mut world, raise), [(1, Nospace)]);
    assert_eq!(
        listed(&mut world, raise),
        [(1, Nospace)],
        "also if the alarm is already raised"
    );
    let clear = alarm(Deactivate, 1, Nospace);
    assert_eq!(listed(&mut world, clear), [(1, Nospace)]);
    assert_eq!(listed(&mut world, clear), [], "nothing to clear");
}

#[test]
fn listing_filters_by_type_but_not_by_member() {
    let mut world = World::new();
    world.apply(alarm(Activate, 2, Corrupt));
    world.apply(alarm(Activate, 1, Nospace));
    let of = |world: &mut World, kind| listed(world, alarm(Get, 9, kind));
    assert_eq!(
        of(&mut world, AlarmType::None),
        [(1, Nospace), (2, Corrupt)]
    );
    assert_eq!(of(&mut world, Corrupt), [(2, Corrupt)]);
}

#[test]
fn an_unknown_alarm_type_or_action_raises_nothing() {
    let mut world = World::new();
    let unknown = 77;
    let raise = alarm(Activate, 1, Nospace);
    for (action, alarm) in [
        (raise.action, AlarmType::None.into()),
        (raise.action, unknown),
        (unknown, raise.alarm),
    ] {
        let request = AlarmRequest {
            action,
            alarm,
            ..raise
        };
        assert_eq!(listed(&mut world, request), [], "{request:?}");
    }
    assert!(world.state.alarms().is_empty());
}

#[test]
fn only_a_change_of_the_alarms_has_an_effect() {
    let mut world = World::new();
    let raise = alarm(Activate, 1, Nospace);
    assert_eq!(world.apply(raise).effects, [Effect::AlarmsChanged]);
    assert_eq!(world.apply(raise).effects, []);
}

#[test]
fn nospace_rejects_puts_and_lease_grants() {
    let mut world = with_alarm(Nospace);
    assert_eq!(world.rejected(put("b", "")), ApplyError::NoSpace);
    assert_eq!(world.rejected(grant(8, 60)), ApplyError::NoSpace);
    let nested = when(vec![], vec![], vec![put("b", "").op()]);
    assert_eq!(world.rejected(txn([nested.op()])), ApplyError::NoSpace);
}

#[test]
fn nospace_allows_reads_deletes_compactions_and_revocations() {
    let mut world = with_alarm(Nospace);
    assert!(world.range(everything()).is_ok());
    assert!(world.apply(delete("a")).outcome.is_ok());
    let shrinking = txn([delete("a").op(), get("a").op()]);
    assert!(world.apply(shrinking).outcome.is_ok());
    assert!(world.apply(compact(2)).outcome.is_ok());
    assert!(world.apply(revoke(7)).outcome.is_ok());
}

#[test]
fn the_corrupt_alarm_rejects_reads_and_writes() {
    let mut world = with_alarm(Corrupt);
    assert_eq!(world.rejected(put("b", "")), ApplyError::Corrupt);
    assert_eq!(world.rejected(delete("a")), ApplyError::Corrupt);
    assert_eq!(world.rejected(TxnRequest::default()), ApplyError::Corrupt);
    assert_eq!(world.rejected(compact(2)), ApplyError::Corrupt);
    assert_eq!(world.rejected(grant(8, 60)), ApplyError::Corrupt);
    assert_eq!(world.rejected(revoke(7)), ApplyError::Corrupt);
    assert_eq!(world.rejected(expire(0, &[7])), ApplyError::Corrupt);
    assert_eq!(world.range(get("a")), Err(ApplyError::Corrupt));
    assert_eq!(
        world.read_txn(&TxnRequest::default()),
        Err(ApplyError::Corrupt)
    );
}

#[test]
fn a_cleared_alarm_rejects_nothing() {
    let mut world = with_alarm(Corrupt);
    world.apply(alarm(Deactivate, 1, Corrupt));
    assert!(world.apply(put("b", "")).outcome.is_ok());
}
