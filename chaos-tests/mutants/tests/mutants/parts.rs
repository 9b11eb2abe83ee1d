//! Tests of the mutants within one component: the state machine, the WAL, the lessor or a watch cursor.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::Duration;

use baton_mutants::Mutant;
use baton_proto::authpb::Permission;
use baton_proto::authpb::permission::Type;
use baton_proto::etcdserverpb as pb;
use baton_proto::log::command::Op;
use baton_proto::log::{AddGuard, Caller, Command, Expire, QuotaLimits, QuotaSubject, SetQuota};
use baton_state_machine::{
    Applied, CompactCursor, Effect, KeyRange, Response, RowChange, State, Table,
};
use batond_base::auth::{Auth, AuthOptions, Tokens, UnindexedToken};
use batond_base::state_lock::StateLock;
use batond_storage::SimDisk;
use batond_storage::apply::lessor::Lessor;
use batond_storage::wal::{Driver, Log, LogEntry, LogId, LogOptions, Payload};
use bytes::Bytes;

use crate::{is_broken_by, with_paused_clock};

fn apply(state: &mut State, term: u64, op: Op) -> Applied {
    let command = Command {
        op: Some(op),
        ..Command::default()
    };
    state.apply(term, &command, None)
}

fn put(key: &str, lease: i64) -> Op {
    Op::Put(pb::PutRequest {
        key: key.to_owned().into(),
        lease,
        ..Default::default()
    })
}

fn delete(key: &str) -> Op {
    Op::DeleteRange(pb::DeleteRangeRequest {
        key: key.to_owned().into(),
        ..Default::default()
    })
}

fn grant(id: i64) -> Op {
    let ttl = 60;
    Op::LeaseGrant(pb::LeaseGrantRequest { id, ttl })
}

#[test]
fn a_compare_and_swap_on_a_stale_revision_fails() {
    is_broken_by(Mutant::CompareIgnored, || {
        let mut state = State::new();
        apply(&mut state, 1, put("k", 0));
        apply(&mut state, 1, put("k", 0));
        let swap = pb::TxnRequest {
            compare: vec![pb::Compare {
                target: pb::compare::CompareTarget::Mod.into(),
                key: "k".into(),
                target_union: Some(pb::compare::TargetUnion::ModRevision(2)),
                ..Default::default()
            }],
            ..Default::default()
        };
        let applied = apply(&mut state, 1, Op::Txn(swap));
        matches!(applied.outcome, Ok(Response::Txn(txn)) if !txn.succeeded)
    });
}

#[test]
fn a_delete_at_the_compact_revision_is_kept() {
    is_broken_by(Mutant::DropTombstone, || {
        let mut state = State::new();
        for op in [put("k", 0), delete("k"), put("k", 0)] {
            apply(&mut state, 1, op);
        }
        let compact = pb::CompactionRequest {
            revision: 3,
            ..Default::default()
        };
        apply(&mut state, 1, Op::Compact(compact));
        let mut cursor = CompactCursor::new();
        while !cursor.is_done() {
            state.compact_step(&mut cursor, 100, i64::MAX);
        }
        let range = KeyRange::new("k".into(), Bytes::new());
        let mut scan = state.begin_history(&range, 3, 4);
        while !scan.step(&state, 100) {}
        scan.finish().len() == 2
    });
}

#[test]
fn a_delete_counts_towards_the_revision_after_a_reload() {
    is_broken_by(Mutant::RevisionReused, || {
        let mut state = State::new();
        let mut rows = BTreeMap::new();
        for op in [put("k", 0), delete("k")] {
            for RowChange { table, key, value } in apply(&mut state, 1, op).rows {
                rows.insert((table, key), value.expect("nothing is removed"));
            }
        }
        let mut rows = rows
            .into_iter()
            .map(|((table, key), value)| (table, key, value));
        let loaded = State::load(&mut rows).expect("the rows are valid");
        loaded.revision() == state.revision()
    });
}

#[test]
fn lease_expiry_from_another_term_is_ignored() {
    is_broken_by(Mutant::StaleExpiry, || {
        let mut state = State::new();
        apply(&mut state, 1, grant(7));
        let lease_ids = vec![7];
        apply(
            &mut state,
            2,
            Op::Expire(Expire {
                term: 1,
                lease_ids,
                left: Vec::new(),
            }),
        );
        state.lease(7).is_some()
    });
}

#[test]
fn members_delete_the_keys_of_a_lease_in_the_same_order() {
    let rows = || {
        let mut state = State::new();
        apply(&mut state, 1, grant(7));
        for number in 0..50 {
            apply(&mut state, 1, put(&format!("{number}"), 7));
        }
        let revoke = pb::LeaseRevokeRequest { id: 7 };
        apply(&mut state, 1, Op::LeaseRevoke(revoke)).rows
    };
    is_broken_by(Mutant::UnorderedRevoke, || rows() == rows());
}

#[test]
fn loading_rejects_keys_whose_lease_is_missing() {
    is_broken_by(Mutant::SnapshotWithoutLeases, || {
        let mut state = State::new();
        apply(&mut state, 1, grant(7));
        let rows = apply(&mut state, 1, put("k", 7)).rows;
        let mut rows = rows
            .into_iter()
            .filter(|row| row.table == Table::Rev)
            .map(|row| (row.table, row.key, row.value.unwrap_or_default()));
        State::load(&mut rows).is_err()
    });
}

const ELECTION: Duration = Duration::from_secs(1);

/// Returns the lessor of a new leader that has loaded `leases`.
fn new_leader(leases: impl IntoIterator<Item = (i64, u64)>) -> Lessor {
    let lessor = Lessor::new(ELECTION);
    lessor.prepare(2);
    let leases = leases.into_iter();
    lessor.load_leases(leases.map(|(id, ttl)| (id, Duration::from_secs(ttl))));
    lessor.lead();
    lessor
}

#[test]
fn a_new_leader_gives_a_lease_its_full_ttl() {
    is_broken_by(Mutant::NoLeaseExtension, || {
        with_paused_clock(async {
            let lessor = new_leader([(7, 60)]);
            let remaining = lessor.remaining(7).expect("the member is the leader");
            remaining.is_some_and(|left| left >= Duration::from_secs(60))
        })
    });
}

#[test]
fn lease_expiry_is_proposed_soon_after_the_deadline() {
    is_broken_by(Mutant::LateExpiry, || {
        with_paused_clock(async {
            let lessor = new_leader([(7, 2)]);
            let proposed = Cell::new(false);
            let ends = lessor.run(|expire| {
                // The lessor also proposes announcements, which end no lease.
                proposed.set(proposed.get() || !expire.lease_ids.is_empty());
                std::future::pending::<Result<(), ()>>()
            });
            let within_5_s = tokio::time::timeout(Duration::from_secs(5), ends);
            within_5_s.await.is_err() && proposed.get()
        })
    });
}

#[tokio::main(flavor = "current_thread")]
async fn renewed(lessor: &Lessor, id: i64) -> i64 {
    lessor.renew(id).await.expect("the member is the leader")
}

#[test]
fn a_revoked_lease_is_not_renewed() {
    is_broken_by(Mutant::KeepaliveAfterRevoke, || {
        let lessor = new_leader([]);
        renewed(&lessor, 7) == 0
    });
}

#[test]
fn lease_deadlines_follow_the_monotonic_clock() {
    is_broken_by(Mutant::WallClockLeases, || {
        with_paused_clock(async {
            let lessor = new_leader([(7, 60)]);
            // This does not advance the wall clock.
            tokio::time::advance(Duration::from_secs(100)).await;
            lessor.remaining(7) == Ok(Some(Duration::ZERO))
        })
    });
}

#[test]
fn acknowledged_wal_entries_survive_a_power_loss() {
    let survives = |seed| {
        let disk = SimDisk::new(seed);
        let options = || LogOptions {
            segment_bytes: 64 << 10,
            ..LogOptions::default()
        };
        let log = Log::open(disk.clone(), options(), Driver::Thread).expect("log opens");
        for index in 0..20 {
            let entry = LogEntry {
                id: LogId { term: 1, index },
                payload: Payload::Command(vec![7; 100].into()),
            };
            let (done, durable) = mpsc::channel();
            let done = Box::new(move |result| drop(done.send(result)));
            log.append(vec![entry], done);
            durable
                .recv()
                .expect("the callback is called")
                .expect("the append succeeds");
        }
        drop(log);
        disk.crash();
        let kept = LogOptions {
            create: false,
            ..options()
        };
        let log = Log::open(disk, kept, Driver::Thread);
        log.is_ok_and(|log| log.state().last.is_some_and(|last| last.index == 19))
    };
    is_broken_by(Mutant::SkipLogSync, || (0..10).all(survives));
}

/// Returns a state with authentication enabled, in which ada may read and write `k`.
fn with_auth_enabled() -> State {
    let mut state = State::new();
    let user = |name: &str| {
        Op::UserAdd(pb::AuthUserAddRequest {
            name: name.to_owned(),
            ..Default::default()
        })
    };
    let grant_role = |name: &str| {
        let (user, role) = (name.to_owned(), name.to_owned());
        Op::UserGrantRole(pb::AuthUserGrantRoleRequest { user, role })
    };
    let ops = [
        user("root"),
        grant_role("root"),
        user("ada"),
        Op::RoleAdd(pb::AuthRoleAddRequest { name: "ada".into() }),
        Op::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest {
            name: "ada".into(),
            perm: Some(Permission {
                perm_type: Type::Readwrite.into(),
                key: "k".into(),
                ..Default::default()
            }),
        }),
        grant_role("ada"),
        Op::AuthEnable(pb::AuthEnableRequest {}),
    ];
    for op in ops {
        assert!(apply(&mut state, 1, op).outcome.is_ok());
    }
    state
}

/// Applies `op` as ada, and returns whether it succeeded.
fn is_permitted(state: &mut State, op: Op) -> bool {
    let command = Command {
        op: Some(op),
        caller: Some(Caller {
            user: "ada".into(),
            ..Caller::default()
        }),
        ..Command::default()
    };
    state.apply(1, &command, None).outcome.is_ok()
}

#[test]
fn a_revoked_permission_no_longer_applies() {
    is_broken_by(Mutant::RevocationIgnored, || {
        let mut state = with_auth_enabled();
        assert!(is_permitted(&mut state, put("k", 0)));
        let revoke = pb::AuthRoleRevokePermissionRequest {
            role: "ada".into(),
            key: "k".into(),
            ..Default::default()
        };
        apply(&mut state, 1, Op::RoleRevokePermission(revoke));
        !is_permitted(&mut state, put("k", 0))
    });
}

#[test]
fn a_nested_transaction_is_authorized() {
    is_broken_by(Mutant::NestedUnchecked, || {
        let put = pb::PutRequest {
            key: "secret".into(),
            ..Default::default()
        };
        let txn = |op| pb::TxnRequest {
            success: vec![pb::RequestOp { request: Some(op) }],
            ..Default::default()
        };
        let inner = txn(pb::request_op::Request::RequestPut(put));
        let outer = txn(pb::request_op::Request::RequestTxn(inner));
        !is_permitted(&mut with_auth_enabled(), Op::Txn(outer))
    });
}

#[test]
fn a_delete_in_a_transaction_is_subject_to_write_guards() {
    is_broken_by(Mutant::GuardIgnored, || {
        let mut state = State::new();
        let (prefix, lock) = ("guarded/".into(), "lock".into());
        apply(&mut state, 1, Op::AddGuard(AddGuard { prefix, lock }));
        let delete = pb::DeleteRangeRequest {
            key: "guarded/key".into(),
            ..Default::default()
        };
        let delete = pb::request_op::Request::RequestDeleteRange(delete);
        let txn = pb::TxnRequest {
            success: vec![pb::RequestOp {
                request: Some(delete),
            }],
            ..Default::default()
        };
        !is_permitted(&mut state, Op::Txn(txn))
    });
}

/// Returns a state in which `limited/` may have one key.
fn with_quota() -> State {
    let mut state = State::new();
    let quota = SetQuota {
        subject: Some(QuotaSubject {
            prefix: "limited/".into(),
            ..Default::default()
        }),
        limits: Some(QuotaLimits {
            max_keys: Some(1),
            ..Default::default()
        }),
    };
    apply(&mut state, 1, Op::SetQuota(quota));
    state
}

#[test]
fn a_put_in_a_transaction_is_subject_to_quotas() {
    is_broken_by(Mutant::QuotaIgnored, || {
        let mut state = with_quota();
        apply(&mut state, 1, put("limited/a", 0));
        let second = baton_recipes_core::txn::put(&"limited/b".into(), Bytes::new(), 0);
        let txn = baton_recipes_core::txn::when(Vec::new(), vec![second]);
        apply(&mut state, 1, Op::Txn(txn)).outcome.is_err()
    });
}

#[test]
fn deleting_a_leased_key_frees_its_quota() {
    is_broken_by(Mutant::QuotaLeaks, || {
        let mut state = with_quota();
        apply(&mut state, 1, grant(7));
        apply(&mut state, 1, put("limited/a", 7));
        apply(&mut state, 1, delete("limited/a"));
        apply(&mut state, 1, put("limited/b", 0)).outcome.is_ok()
    });
}

#[test]
fn a_password_change_invalidates_tokens() {
    is_broken_by(Mutant::TokenOutlivesPassword, || {
        let options = AuthOptions {
            jwt: None,
            token_ttl: Duration::from_secs(60),
            password_cost: 4,
        };
        let state = StateLock::new(with_auth_enabled());
        let auth = Auth::new(&options, &state.read());
        let token = UnindexedToken::draw();
        let user = "ada".to_owned();
        let assigned = Effect::TokenAssigned {
            user: user.clone(),
            token_hash: token.hash().into(),
        };
        auth.effects(&[assigned], &state);
        let Tokens::Simple(tokens) = &auth.tokens else {
            return false;
        };
        let token = token.assigned_by(1);
        assert!(tokens.user(&token).is_ok());
        auth.effects(&[Effect::TokensEnded { user }], &state);
        tokens.user(&token).is_err()
    });
}
