//! Tests of the replicated lease table.

use std::time::Duration;

use baton_proto::log::{EndLeases, EndedLease, Expire, GrantLease, LeaseTime};
use baton_state_machine::{ApplyError, Effect, Lease, Response};

use crate::world::{World, delete, everything, expire, grant, leased, put, revoke};

fn keys(world: &World, lease: i64) -> Vec<&[u8]> {
    let keys = &world.state.lease(lease).unwrap().keys;
    keys.iter().map(|key| &key[..]).collect()
}

#[test]
fn a_grant_notifies_the_lessor_and_returns_the_ttl() {
    let mut world = World::new();
    let applied = world.apply(grant(-5, 60));
    let ttl = Duration::from_secs(60);
    assert_eq!(applied.effects, [Effect::LeaseGranted { id: -5, ttl }]);
    let Ok(Response::LeaseGrant(response)) = applied.outcome else {
        panic!("rejected")
    };
    assert_eq!((response.id, response.ttl), (-5, 60));
}

#[test]
fn an_id_is_granted_once() {
    let mut world = World::new();
    world.apply(grant(7, 60));
    assert_eq!(world.rejected(grant(7, 90)), ApplyError::LeaseExists);
    world.apply(revoke(7));
    assert!(world.apply(grant(7, 90)).outcome.is_ok());
}

#[test]
fn a_put_with_an_unknown_lease_is_rejected() {
    let mut world = World::new();
    assert_eq!(
        world.rejected(leased("a", "", 7)),
        ApplyError::LeaseNotFound
    );
}

#[test]
fn a_key_follows_the_lease_of_its_last_put() {
    let mut world = World::new();
    world.apply(grant(7, 60));
    world.apply(grant(8, 60));
    world.apply(leased("a", "", 7));
    assert_eq!(keys(&world, 7), [b"a"]);
    world.apply(leased("a", "", 8));
    assert!(keys(&world, 7).is_empty());
    assert_eq!(keys(&world, 8), [b"a"]);
    world.apply(put("a", ""));
    assert!(keys(&world, 8).is_empty());
    world.apply(leased("a", "", 8));
    world.apply(delete("a"));
    assert!(keys(&world, 8).is_empty());
}

#[test]
fn a_revocation_deletes_the_keys_in_one_revision_in_key_order() {
    let mut world = World::new();
    world.apply(grant(7, 60));
    for key in ["b", "c", "a"] {
        world.apply(leased(key, "", 7));
    }
    world.apply(put("kept", ""));
    let applied = world.apply(revoke(7));
    assert_eq!((applied.revision, applied.events.len()), (6, 1));
    let events = applied.events[0].events.iter();
    let deleted: Vec<_> = events.map(|event| &event.kv.key[..]).collect();
    assert_eq!(deleted, [b"a", b"b", b"c"]);
    assert_eq!(applied.effects, [Effect::LeaseRevoked { id: 7 }]);
    assert_eq!(world.keys(everything()), "kept");
}

#[test]
fn revoking_a_lease_without_keys_creates_no_revision() {
    let mut world = World::new();
    world.apply(grant(7, 60));
    assert_eq!(world.apply(revoke(7)).revision, 1);
    assert_eq!(world.rejected(revoke(7)), ApplyError::LeaseNotFound);
}

#[test]
fn each_expired_lease_creates_one_revision() {
    let mut world = World::new();
    world.term = 3;
    for (id, key) in [(7, "a"), (8, "b"), (9, "c")] {
        world.apply(grant(id, 60));
        world.apply(leased(key, "", id));
    }
    let applied = world.apply(expire(3, &[9, 1, 7, 9]));
    let revisions = applied.events.iter().map(|events| events.revision);
    assert_eq!(revisions.collect::<Vec<_>>(), [5, 6]);
    assert_eq!(world.state.lease_ids().collect::<Vec<_>>(), [8]);
}

#[test]
fn an_expiry_from_a_deposed_leader_is_ignored() {
    let mut world = World::new();
    world.term = 3;
    world.apply(grant(7, 60));
    let applied = world.apply(expire(2, &[7]));
    assert_eq!(applied.outcome, Ok(Response::Done));
    assert_eq!(applied.effects, []);
    assert!(world.state.lease(7).is_some());
}

#[test]
fn a_lease_without_an_id_is_rejected() {
    assert_eq!(
        World::new().rejected(grant(0, 60)),
        ApplyError::LeaseNotFound
    );
}

#[test]
fn a_lease_may_be_shorter_than_a_second() {
    let mut world = World::new();
    let applied = world.apply(GrantLease { id: 7, ttl_ms: 500 });
    let ttl = Duration::from_millis(500);
    assert_eq!(applied.effects, [Effect::LeaseGranted { id: 7, ttl }]);
    let state = world.reloaded();
    assert_eq!(state.lease(7).map(Lease::time_to_live), Some(ttl));
    // The TTL is rounded up, because 0 means that the lease does not exist.
    assert_eq!(state.lease(7).map(|lease| lease.ttl), Some(1));
    world.apply(revoke(7)).outcome.unwrap();
    assert_eq!(world.state.size_bytes(), 0);
}

#[test]
fn announcing_remaining_ttls_notifies_the_lessor_and_writes_nothing() {
    let mut world = World::new();
    world.apply(grant(7, 60));
    let announce = |term| Expire {
        term,
        left: vec![LeaseTime { id: 7, ms: Some(5) }],
        ..Expire::default()
    };
    let applied = world.apply(announce(world.term));
    let left = Some(Duration::from_millis(5));
    assert_eq!(applied.effects, [Effect::LeaseLeft { id: 7, left }]);
    assert!(applied.rows.is_empty());
    // An announcement from another term is ignored.
    let applied = world.apply(announce(world.term + 1));
    assert_eq!(applied.effects, []);
}

#[test]
fn end_leases_spares_a_lease_that_has_gained_a_key() {
    let mut world = World::new();
    for (id, key) in [(7, "left"), (8, "new")] {
        world.apply(grant(id, 60));
        world.apply(leased(key, "", id));
    }
    world.apply(grant(9, 60));
    let ended = |id| EndedLease {
        id,
        keys: vec!["left".into()],
    };
    let leases = [7, 8, 9, 10].map(ended).to_vec();
    world.apply(EndLeases { leases });
    let left: Vec<i64> = world.state.leases_from(0).map(|(id, _)| id).collect();
    assert_eq!(left, [8]);
    assert_eq!(world.value("left"), None);
    assert_eq!(world.value("new").as_deref(), Some(""));
}
