//! Tests of write guards.

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::{Compare, RequestOp, TxnRequest};
use baton_proto::log::{AddGuard, Caller, RemoveGuard};
use baton_state_machine::{ApplyError, Holder};

use crate::world::{
    IntoOp, Request, World, bytes, delete, delete_range, grant, if_created, leased, put, revoke,
};

fn guard(prefix: &str, lock: &str) -> AddGuard {
    AddGuard {
        prefix: bytes(prefix),
        lock: bytes(lock),
    }
}

/// Writes under `state/` need the lock `job`. Session 7 holds it, and 8 waits. A client asks, with these tokens.
fn scene() -> World {
    let mut world = World::new();
    world.apply(guard("state/", "job")).outcome.unwrap();
    for lease in [7, 8] {
        world.apply(grant(lease, 60));
        world.apply(leased(&format!("job/{lease}"), "", lease));
    }
    world.caller = Some(Caller::default());
    world
}

impl World {
    fn shows(&mut self, tokens: &[i64]) {
        self.caller.as_mut().unwrap().fencing_tokens = tokens.to_vec();
    }

    fn token(&self, session: i64) -> i64 {
        let key = format!("job/{session}");
        self.state.create_revision(key.as_bytes()).unwrap()
    }

    /// Who is said to hold the lock that the request lacks.
    fn holder_told(&mut self, op: impl Into<Request>) -> Option<i64> {
        match self.refused(op) {
            ApplyError::NotHeld(why) => Some(why.holder.as_ref()?.fencing_token),
            error => panic!("{error}"),
        }
    }
}

#[test]
fn whoever_shows_no_token_of_the_holder_changes_nothing_under_a_guard() {
    let mut world = scene();
    let (holder, waiter) = (world.token(7), world.token(8));
    let in_txn = TxnRequest {
        success: vec![put("free", "v").op(), delete("state/a").op()],
        ..TxnRequest::default()
    };
    let nested = TxnRequest {
        success: vec![in_txn.clone().op()],
        ..TxnRequest::default()
    };
    let changes: [Request; 6] = [
        put("state/a", "v").into(),
        delete("state/a").into(),
        delete_range("s", "t").into(),
        delete_range("state/x", "\0").into(),
        in_txn.into(),
        nested.into(),
    ];
    for tokens in [&[][..], &[waiter], &[holder + 100]] {
        world.shows(tokens);
        for change in &changes {
            assert_eq!(world.holder_told(change.clone()), Some(holder));
        }
        world.apply(put("state", "v")).outcome.unwrap();
    }
    world.shows(&[1, holder]);
    for change in changes {
        world.apply(change).outcome.unwrap();
    }
}

#[test]
fn a_token_counts_for_as_long_as_its_hold() {
    let mut world = scene();
    let (first, second) = (world.token(7), world.token(8));
    world.shows(&[first]);
    world.apply(leased("state/a", "v", 7)).outcome.unwrap();
    // The end of a lease takes what was bound to it, whoever holds the lock.
    world.apply(revoke(7)).outcome.unwrap();
    assert_eq!(world.value("state/a"), None);
    assert_eq!(world.holder_told(put("state/a", "v")), Some(second));
    world.shows(&[second]);
    world.apply(put("state/a", "v")).outcome.unwrap();
    world.apply(revoke(8)).outcome.unwrap();
    assert_eq!(world.holder_told(put("state/a", "v")), None);
}

#[test]
fn a_condition_counts_if_it_can_only_hold_for_this_hold() {
    let mut world = scene();
    let token = world.token(7);
    let created = |key: &str, revision| if_created(key, "", revision);
    let is_held = created("job/7", token);
    let write = || put("state/a", "v").op();
    let txn = |condition: &Compare, success: Vec<RequestOp>, failure: Vec<RequestOp>| TxnRequest {
        compare: vec![condition.clone()],
        success,
        failure,
    };
    let nested = TxnRequest {
        success: vec![write()],
        ..TxnRequest::default()
    };
    for held in [
        txn(&is_held, vec![write()], vec![]),
        txn(&is_held, vec![nested.clone().op()], vec![]),
    ] {
        world.apply(held).outcome.unwrap();
    }
    let waits = created("job/8", world.token(8));
    let is_true_of_others = [
        Compare {
            result: CompareResult::NotEqual.into(),
            ..created("job/7", 1)
        },
        Compare {
            result: CompareResult::Greater.into(),
            ..created("job/7", 1)
        },
        // Whatever that means, it holds.
        Compare {
            result: 99,
            ..is_held.clone()
        },
        Compare {
            target: CompareTarget::Lease.into(),
            target_union: Some(TargetUnion::Lease(7)),
            ..is_held.clone()
        },
        Compare {
            range_end: bytes("job/70"),
            ..is_held.clone()
        },
        waits,
    ];
    for condition in is_true_of_others {
        let other = txn(&condition, vec![write()], vec![]);
        assert_eq!(world.holder_told(other), Some(token), "{condition:?}");
    }
    let is_not_held = created("job/7", 1);
    for other in [
        // Nobody asked for it where the write is done.
        txn(&is_not_held, vec![], vec![write()]),
        txn(&is_not_held, vec![], vec![nested.op()]),
        TxnRequest {
            success: vec![txn(&is_held, vec![], vec![]).op(), write()],
            ..TxnRequest::default()
        },
    ] {
        assert_eq!(world.holder_told(other), Some(token));
    }
}

#[test]
fn whoever_only_reads_together_with_others_holds_nothing() {
    let mut world = World::new();
    world.apply(grant(0x1f, 60));
    let both = ["job/+readers/0/1f", "job/1f"].map(|key| leased(key, "", 0x1f).op());
    let write_lock = TxnRequest {
        success: both.into(),
        ..TxnRequest::default()
    };
    let fencing_token = world.apply(write_lock).revision;
    let holder = Holder {
        key: bytes("job/1f"),
        fencing_token,
    };
    assert_eq!(world.state.holder(b"job"), Some(holder));
    world.apply(delete("job/1f"));
    assert_eq!(world.state.holder(b"job"), None);
}

#[test]
fn no_guard_makes_a_lock_that_nobody_can_obtain() {
    let mut world = World::new();
    for (prefix, lock) in [("a/", "b/lock"), ("b/", "c/lock")] {
        world.apply(guard(prefix, lock)).outcome.unwrap();
    }
    for (prefix, lock) in [
        ("c/", "a/lock"),
        ("c/", "c/lock"),
        ("", "d"),
        ("d/data/", "d"),
    ] {
        let refused = world.refused(guard(prefix, lock));
        assert_eq!(refused, ApplyError::GuardLocksOut, "{prefix} by {lock}");
    }
    let remove = || RemoveGuard {
        prefix: bytes("a/"),
    };
    world.apply(remove()).outcome.unwrap();
    assert_eq!(world.refused(remove()), ApplyError::GuardNotFound);
    world.apply(guard("c/", "a/lock")).outcome.unwrap();
    assert_eq!(world.state, world.reloaded());
}
