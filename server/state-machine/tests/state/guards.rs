//! Tests of write guards.

use baton_proto::etcdserverpb::Compare;
use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::log::{AddGuard, Caller, RemoveGuard};
use baton_state_machine::{ApplyError, Holder, NUMBERED_WRITERS_LEVEL};

use crate::world::{
    IntoOp, Request, World, bytes, delete, delete_range, grant, if_created, leased, put, revoke,
    txn, when,
};

fn guard(prefix: &str, lock: &str) -> AddGuard {
    AddGuard {
        prefix: bytes(prefix),
        lock: bytes(lock),
    }
}

/// Writes under `state/` require the lock `job`, which session 7 holds and session 8 waits for. The caller has no tokens.
pub fn with_guard() -> World {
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
    fn present_tokens(&mut self, tokens: &[i64]) {
        self.caller.as_mut().unwrap().fencing_tokens = tokens.to_vec();
    }

    fn token(&self, session: i64) -> i64 {
        let key = format!("job/{session}");
        self.state.create_revision(key.as_bytes()).unwrap()
    }

    /// Applies a request that a guard must reject, and returns the holder's fencing token from the error.
    fn rejected_with_holder(&mut self, op: impl Into<Request>) -> Option<i64> {
        match self.rejected(op) {
            ApplyError::NotHeld(why) => Some(why.holder.as_ref()?.fencing_token),
            error => panic!("{error}"),
        }
    }
}

#[test]
fn a_guarded_write_needs_the_fencing_token_of_the_holder() {
    let mut world = with_guard();
    let (holder, waiter) = (world.token(7), world.token(8));
    let in_txn = txn([put("free", "v").op(), delete("state/a").op()]);
    let nested = txn([in_txn.clone().op()]);
    let changes: [Request; 6] = [
        put("state/a", "v").into(),
        delete("state/a").into(),
        delete_range("s", "t").into(),
        delete_range("state/x", "\0").into(),
        in_txn.into(),
        nested.into(),
    ];
    for tokens in [&[][..], &[waiter], &[holder + 100]] {
        world.present_tokens(tokens);
        for change in &changes {
            assert_eq!(world.rejected_with_holder(change.clone()), Some(holder));
        }
        world.apply(put("state", "v")).outcome.unwrap();
    }
    world.present_tokens(&[1, holder]);
    for change in changes {
        world.apply(change).outcome.unwrap();
    }
}

#[test]
fn a_token_is_valid_only_during_its_hold() {
    let mut world = with_guard();
    let (first, second) = (world.token(7), world.token(8));
    world.present_tokens(&[first]);
    world.apply(leased("state/a", "v", 7)).outcome.unwrap();
    // Revoking a lease deletes its keys, regardless of who holds the lock.
    world.apply(revoke(7)).outcome.unwrap();
    assert_eq!(world.value("state/a"), None);
    assert_eq!(
        world.rejected_with_holder(put("state/a", "v")),
        Some(second)
    );
    world.present_tokens(&[second]);
    world.apply(put("state/a", "v")).outcome.unwrap();
    world.apply(revoke(8)).outcome.unwrap();
    assert_eq!(world.rejected_with_holder(put("state/a", "v")), None);
}

#[test]
fn a_condition_satisfies_a_guard_only_if_it_identifies_the_current_hold() {
    let mut world = with_guard();
    let token = world.token(7);
    let created = |key: &str, revision| if_created(key, "", revision);
    let is_held = created("job/7", token);
    let write = || put("state/a", "v").op();
    let txn_if =
        |condition: &Compare, success, failure| when(vec![condition.clone()], success, failure);
    let nested = txn([write()]);
    for held in [
        txn_if(&is_held, vec![write()], vec![]),
        txn_if(&is_held, vec![nested.clone().op()], vec![]),
    ] {
        world.apply(held).outcome.unwrap();
    }
    let waits = created("job/8", world.token(8));
    let insufficient = [
        Compare {
            result: CompareResult::NotEqual.into(),
            ..created("job/7", 1)
        },
        Compare {
            result: CompareResult::Greater.into(),
            ..created("job/7", 1)
        },
        // An unknown comparison result is always true.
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
    for condition in insufficient {
        let other = txn_if(&condition, vec![write()], vec![]);
        assert_eq!(
            world.rejected_with_holder(other),
            Some(token),
            "{condition:?}"
        );
    }
    let is_not_held = created("job/7", 1);
    for other in [
        // The condition does not protect the branch that writes.
        txn_if(&is_not_held, vec![], vec![write()]),
        txn_if(&is_not_held, vec![], vec![nested.op()]),
        txn([txn_if(&is_held, vec![], vec![]).op(), write()]),
    ] {
        assert_eq!(world.rejected_with_holder(other), Some(token));
    }
}

#[test]
fn a_numbered_writer_passes_the_guard_from_its_feature_level_on() {
    let mut world = with_guard();
    let key = "job/+writers/2/7";
    let token = world.apply(leased(key, "", 7)).revision;
    let fenced = when(
        vec![if_created(key, "", token)],
        vec![put("state/a", "v").op()],
        vec![],
    );
    world.level = NUMBERED_WRITERS_LEVEL;
    assert_eq!(
        world.rejected_with_holder(fenced.clone()),
        Some(world.token(7))
    );
    world.apply(txn([delete("job/7").op(), delete("job/8").op()]));
    world.apply(fenced.clone()).outcome.unwrap();
    world.level = NUMBERED_WRITERS_LEVEL - 1;
    assert_eq!(world.rejected_with_holder(fenced), None);
}

#[test]
fn a_shared_reader_is_not_the_holder() {
    let mut world = World::new();
    world.apply(grant(0x1f, 60));
    let both = ["job/+readers/0/1f", "job/1f"].map(|key| leased(key, "", 0x1f).op());
    let fencing_token = world.apply(txn(both)).revision;
    let holder = Holder {
        key: bytes("job/1f"),
        fencing_token,
    };
    assert_eq!(world.state.holder(b"job"), Some(holder));
    world.apply(delete("job/1f"));
    assert_eq!(world.state.holder(b"job"), None);
}

#[test]
fn a_guard_that_makes_a_lock_unacquirable_is_rejected() {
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
        let refused = world.rejected(guard(prefix, lock));
        assert_eq!(refused, ApplyError::GuardLocksOut, "{prefix} by {lock}");
    }
    let remove = || RemoveGuard {
        prefix: bytes("a/"),
    };
    world.apply(remove()).outcome.unwrap();
    assert_eq!(world.rejected(remove()), ApplyError::GuardNotFound);
    world.apply(guard("c/", "a/lock")).outcome.unwrap();
    assert_eq!(world.state, world.reloaded());
}
