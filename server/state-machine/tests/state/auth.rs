//! Tests of users, roles and permission checks.

use baton_proto::authpb::Permission;
use baton_proto::authpb::permission::Type::{self, Read, Readwrite, Write};
use baton_proto::etcdserverpb::{self as pb, Compare};
use baton_proto::log::{AssignToken, Caller};
use baton_state_machine::{Access, ApplyError, Effect, HOLD_TOMBSTONES_LEVEL, RECIPE_RULES_LEVEL};

use crate::world::{
    IntoOp, Request, World, bytes, compact, delete, delete_range, get, grant, leased, put, range,
    revoke, txn, when, with_previous,
};

fn user_add(name: &str) -> pb::AuthUserAddRequest {
    pb::AuthUserAddRequest {
        name: name.into(),
        hashed_password: format!("hash of {name}"),
        ..Default::default()
    }
}

fn role_add(name: &str) -> pb::AuthRoleAddRequest {
    pb::AuthRoleAddRequest { name: name.into() }
}

fn grant_role(user: &str, role: &str) -> pb::AuthUserGrantRoleRequest {
    pb::AuthUserGrantRoleRequest {
        user: user.into(),
        role: role.into(),
    }
}

fn revoke_role(name: &str, role: &str) -> pb::AuthUserRevokeRoleRequest {
    pb::AuthUserRevokeRoleRequest {
        name: name.into(),
        role: role.into(),
    }
}

pub fn allow(role: &str, what: Type, key: &str, end: &str) -> pb::AuthRoleGrantPermissionRequest {
    pb::AuthRoleGrantPermissionRequest {
        name: role.into(),
        perm: Some(Permission {
            perm_type: what.into(),
            key: bytes(key),
            range_end: bytes(end),
        }),
    }
}

pub fn caller(user: &str) -> Option<Caller> {
    Some(Caller {
        user: user.into(),
        ..Caller::default()
    })
}

/// Authentication is enabled. `root` may do everything, `ann` may read and write [`a`, `b`) and read `c`, and `bob` may write `b`.
pub fn with_auth_enabled() -> World {
    let mut world = World::new();
    for name in ["root", "ann", "bob"] {
        allowed(&mut world, user_add(name));
    }
    for name in ["ann", "bob"] {
        allowed(&mut world, role_add(name));
        allowed(&mut world, grant_role(name, name));
    }
    allowed(&mut world, grant_role("root", "root"));
    allowed(&mut world, allow("ann", Readwrite, "a", "b"));
    allowed(&mut world, allow("ann", Read, "c", ""));
    allowed(&mut world, allow("bob", Write, "b", ""));
    allowed(&mut world, pb::AuthEnableRequest::default());
    world
}

#[track_caller]
fn denied(world: &mut World, op: impl Into<Request>) {
    assert_eq!(world.rejected(op), ApplyError::PermissionDenied);
}

#[track_caller]
fn allowed(world: &mut World, op: impl Into<Request>) {
    world.apply(op).outcome.unwrap();
}

#[test]
fn key_access_follows_role_permissions() {
    let mut world = with_auth_enabled();
    world.caller = caller("ann");
    allowed(&mut world, put("a1", ""));
    denied(&mut world, put("b", ""));
    denied(&mut world, put("c", ""));
    denied(&mut world, delete_range("a", "c"));
    denied(&mut world, delete_range("a", "\0"));
    allowed(&mut world, delete_range("a", "b"));
    world.caller = caller("bob");
    allowed(&mut world, put("b", ""));
    denied(&mut world, with_previous(put("b", "")));
    let reading_delete = pb::DeleteRangeRequest {
        prev_kv: true,
        ..delete("b")
    };
    denied(&mut world, reading_delete);
    denied(&mut world, compact(2));
    let may_read = |user, request| world.state.may_read(caller(user).as_ref(), &request);
    may_read("ann", get("c")).unwrap();
    may_read("root", range("\0", "\0")).unwrap();
    for forbidden in [get("b"), range("c", "\0"), range("c", "d")] {
        let error = may_read("ann", forbidden).unwrap_err();
        assert_eq!(error, ApplyError::PermissionDenied);
    }
}

#[test]
fn anonymous_callers_are_rejected_while_authentication_is_enabled() {
    let mut world = with_auth_enabled();
    world.caller = caller("");
    assert_eq!(world.rejected(put("a", "")), ApplyError::UserEmpty);
    assert_eq!(world.rejected(grant(1, 60)), ApplyError::UserEmpty);
    world.caller = caller("gone");
    denied(&mut world, put("a", ""));
    world.caller = None;
    allowed(&mut world, put("a", ""));
    allowed(&mut world, pb::AuthDisableRequest::default());
    world.caller = caller("");
    allowed(&mut world, put("a", ""));
}

/// CVE-2026-33343: nested transactions were not authorized.
#[test]
fn a_nested_transaction_is_authorized() {
    let mut world = with_auth_enabled();
    world.caller = caller("ann");
    for forbidden in [get("b").op(), put("b", "").op(), delete("b").op()] {
        let mut nested = txn([forbidden]);
        for _ in 0..3 {
            denied(&mut world, nested.clone());
            nested = txn([get("a").op(), nested.op()]);
        }
        let other_branch = when(vec![], vec![], vec![nested.op()]);
        denied(&mut world, other_branch);
    }
    let compare = Compare {
        key: bytes("b"),
        ..Default::default()
    };
    let conditional = when(vec![compare], vec![put("a", "").op()], vec![]);
    denied(&mut world, conditional.clone());
    let may = world
        .state
        .may_read_txn(world.caller.as_ref(), &conditional);
    assert_eq!(may, Err(ApplyError::PermissionDenied));
    allowed(&mut world, txn([put("a", "").op(), get("c").op()]));
}

/// CVE-2026-44283: a put in a transaction could read the previous value and attach to any lease without permission.
#[test]
fn a_put_in_a_transaction_needs_the_permissions_of_a_put() {
    let mut world = with_auth_enabled();
    allowed(&mut world, grant(7, 60));
    allowed(&mut world, leased("a", "", 7));
    world.caller = caller("bob");
    denied(&mut world, txn([with_previous(put("b", "")).op()]));
    denied(&mut world, txn([leased("b", "", 7).op()]));
    denied(&mut world, leased("b", "", 7));
    allowed(&mut world, txn([put("b", "").op()]));
}

#[test]
fn revoking_a_lease_needs_write_permission_for_its_keys() {
    let mut world = with_auth_enabled();
    world.caller = caller("ann");
    allowed(&mut world, grant(7, 60));
    allowed(&mut world, leased("a", "", 7));
    allowed(&mut world, leased("a1", "", 7));
    let touch = |world: &World, user| {
        let user = caller(user);
        world.state.may_touch_lease(user.as_ref(), Access::Read, 7)
    };
    assert_eq!(touch(&world, "ann"), Ok(()));
    assert_eq!(touch(&world, "bob"), Err(ApplyError::PermissionDenied));
    // Another user attaches a key after ann's permission for all keys of the lease was cached.
    world.caller = caller("root");
    allowed(&mut world, leased("b", "", 7));
    world.caller = caller("ann");
    denied(&mut world, revoke(7));
    denied(&mut world, leased("a2", "", 7));
    world.caller = caller("root");
    allowed(&mut world, delete("b"));
    world.caller = caller("ann");
    allowed(&mut world, leased("a2", "", 7));
    allowed(&mut world, revoke(7));
}

#[test]
fn a_revoked_role_applies_from_the_next_entry() {
    let mut world = with_auth_enabled();
    world.caller = caller("ann");
    allowed(&mut world, grant(7, 60));
    allowed(&mut world, leased("a", "", 7));
    world.caller = None;
    allowed(&mut world, revoke_role("ann", "ann"));
    world.caller = caller("ann");
    denied(&mut world, leased("a", "", 7));
    denied(&mut world, revoke(7));
}

#[test]
fn only_root_changes_users_and_roles() {
    let mut world = with_auth_enabled();
    world.caller = caller("ann");
    denied(&mut world, user_add("eve"));
    denied(&mut world, grant_role("ann", "root"));
    denied(&mut world, allow("ann", Readwrite, "\0", "\0"));
    denied(&mut world, pb::AuthDisableRequest::default());
    world.caller = caller("root");
    allowed(&mut world, user_add("eve"));
}

#[test]
fn invalid_auth_requests_are_rejected() {
    let mut world = World::new();
    let enable = pb::AuthEnableRequest::default();
    assert_eq!(world.rejected(enable), ApplyError::RootUserMissing);
    allowed(&mut world, user_add("root"));
    assert_eq!(world.rejected(enable), ApplyError::RootRoleMissing);
    allowed(&mut world, grant_role("root", "root"));
    allowed(&mut world, enable);
    allowed(&mut world, enable);
    let mut fails = |op: Request, error: ApplyError| assert_eq!(world.rejected(op), error);
    fails(user_add("").into(), ApplyError::UserEmpty);
    fails(user_add("root").into(), ApplyError::UserExists);
    fails(role_add("").into(), ApplyError::RoleEmpty);
    fails(grant_role("eve", "root").into(), ApplyError::UserNotFound);
    fails(grant_role("root", "none").into(), ApplyError::RoleNotFound);
    fails(
        allow("none", Read, "a", "").into(),
        ApplyError::RoleNotFound,
    );
    let not_granted = revoke_role("root", "none");
    fails(not_granted.into(), ApplyError::RoleNotGranted);
    let no_permission = pb::AuthRoleGrantPermissionRequest::default();
    fails(no_permission.into(), ApplyError::PermissionNotGiven);
    let name = "root".to_owned();
    for invalid in [
        revoke_role("root", "root").into(),
        pb::AuthUserDeleteRequest { name }.into(),
        allow("none", Read, "a", "a").into(),
    ] {
        fails(invalid, ApplyError::InvalidAuthManagement);
    }
}

#[test]
fn a_token_is_assigned_only_for_the_password_that_was_verified() {
    let mut world = with_auth_enabled();
    let assign = |auth_revision| AssignToken {
        user: "ann".into(),
        token_hash: bytes("hash"),
        auth_revision,
    };
    let revision = world.state.auth().revision();
    let assigned = world.apply(assign(revision)).effects;
    let expected = Effect::TokenAssigned {
        user: "ann".into(),
        token_hash: bytes("hash"),
    };
    assert_eq!(assigned, [expected]);
    let change = pb::AuthUserChangePasswordRequest {
        name: "ann".into(),
        hashed_password: "another hash".into(),
        ..Default::default()
    };
    let ended = Effect::TokensEnded { user: "ann".into() };
    assert!(world.apply(change).effects.contains(&ended));
    assert_eq!(
        world.rejected(assign(revision)),
        ApplyError::AuthRevisionOld
    );
}

#[test]
fn users_and_roles_survive_a_restart() {
    let mut world = with_auth_enabled();
    let delete_role = pb::AuthRoleDeleteRequest { role: "bob".into() };
    allowed(&mut world, delete_role);
    assert!(!world.state.auth().has_role("bob", "bob"));
    assert_eq!(world.reloaded(), world.state);
}

#[test]
fn a_caller_with_a_stale_auth_revision_is_rejected() {
    let mut world = with_auth_enabled();
    let ann = Caller {
        user: "ann".into(),
        auth_revision: world.state.auth().revision(),
        ..Caller::default()
    };
    world.caller = Some(ann.clone());
    allowed(&mut world, put("a", "v"));
    world.caller = None;
    allowed(&mut world, user_add("cyd"));
    world.caller = Some(ann);
    assert_eq!(world.rejected(put("a", "v")), ApplyError::AuthRevisionOld);
}

/// `ann` holds the lock `a` with lease 1, to which a member has attached both kinds of markers.
fn with_markers() -> World {
    let mut world = with_auth_enabled();
    allowed(&mut world, grant(1, 60));
    for key in [
        "a/1",
        "baton.recipes/release-requests/a/1",
        "baton.recipes/taken-over/a/1",
    ] {
        allowed(&mut world, leased(key, "", 1));
    }
    world.level = RECIPE_RULES_LEVEL;
    world.caller = caller("ann");
    world
}

#[test]
fn markers_do_not_lock_a_holder_out_of_its_lease() {
    let mut world = with_markers();
    let ann = world.caller.as_ref();
    assert_eq!(world.state.may_touch_lease(ann, Access::Write, 1), Ok(()));
    assert_eq!(world.state.readable_lease_keys(ann, 1), ["a/1"]);
    allowed(&mut world, leased("a2", "", 1));
    allowed(&mut world, revoke(1));
}

#[test]
fn markers_do_not_open_a_lease_to_other_users() {
    let mut world = with_markers();
    world.caller = caller("bob");
    let renewal = world
        .state
        .may_touch_lease(world.caller.as_ref(), Access::Write, 1);
    assert_eq!(renewal, Err(ApplyError::PermissionDenied));
    denied(&mut world, leased("b", "", 1));
    denied(&mut world, revoke(1));
}

#[test]
fn other_reserved_keys_still_protect_their_lease() {
    let mut world = with_markers();
    world.caller = None;
    allowed(&mut world, leased("baton.recipes/queue/q/claim/x", "", 1));
    world.caller = caller("ann");
    denied(&mut world, revoke(1));
}

#[test]
fn a_command_of_an_older_level_gets_the_old_verdict_whatever_was_cached() {
    let mut world = with_markers();
    allowed(&mut world, leased("a2", "", 1));
    world.level = RECIPE_RULES_LEVEL - 1;
    denied(&mut world, leased("a2", "", 1));
    denied(&mut world, revoke(1));
}

#[test]
fn candidacies_and_markers_need_permission_for_their_hold() {
    let mut world = with_auth_enabled();
    let reserved = allow("ann", Readwrite, "baton.recipes/", "baton.recipes0");
    allowed(&mut world, reserved);
    world.caller = caller("ann");
    for (own, foreign) in [
        ("candidates/a%2Fe/00000/1", "candidates/b%2Fe/00000/1"),
        ("candidates/a/malformed", "candidates/b/malformed"),
        ("release-requests/a/1", "release-requests/b/1"),
        ("taken-over/a/1", "taken-over/b/1"),
    ] {
        let [own, foreign] = [own, foreign].map(|key| put(&format!("baton.recipes/{key}"), ""));
        world.level = RECIPE_RULES_LEVEL;
        allowed(&mut world, own);
        denied(&mut world, foreign.clone());
        world.level = RECIPE_RULES_LEVEL - 1;
        allowed(&mut world, foreign.clone());

        let key = str::from_utf8(&foreign.key).unwrap();
        let everything = delete_range("baton.recipes/", "baton.recipes0");
        world.level = RECIPE_RULES_LEVEL;
        denied(&mut world, delete(key));
        denied(&mut world, everything.clone());
        world.level = RECIPE_RULES_LEVEL - 1;
        allowed(&mut world, delete(key));
        world.level = RECIPE_RULES_LEVEL;
        allowed(&mut world, everything);
    }
}

const SESSION: &str = "baton.recipes/sessions/1";
const LANE: &str = "baton.recipes/lanes/1/0";

/// `ann` and `bob` may use their own sessions, and the caller is `ann`, whose lease 1 holds the lock `a`.
fn with_sessions() -> World {
    let mut world = with_auth_enabled();
    for role in ["ann", "bob"] {
        allowed(
            &mut world,
            allow(role, Readwrite, "baton.recipes/sessions", ""),
        );
    }
    world.level = RECIPE_RULES_LEVEL;
    world.caller = caller("ann");
    allowed(&mut world, grant(1, 60));
    for key in [SESSION, LANE, "a/1"] {
        allowed(&mut world, leased(key, "", 1));
    }
    world
}

#[test]
fn the_only_range_of_session_keys_is_among_the_tombstones_of_an_own_session() {
    let mut world = with_sessions();
    let lanes = |start: &str, end: &str| {
        let key = |rest| format!("baton.recipes/lanes/{rest}");
        delete_range(&key(start), &key(end))
    };
    let tombstones = lanes("1/tombstones/", "1/tombstones/5");
    denied(&mut world, tombstones.clone());
    world.level = HOLD_TOMBSTONES_LEVEL;
    allowed(&mut world, tombstones.clone());
    denied(&mut world, lanes("1/tombstones/", "2/tombstones/5"));
    denied(&mut world, lanes("1/", "1/tombstones/5"));
    world.caller = caller("bob");
    denied(&mut world, tombstones);
}

#[test]
fn session_keys_are_open_to_the_users_who_may_renew_their_lease() {
    let mut world = with_sessions();
    for key in [SESSION, LANE] {
        let read = |user| world.state.may_read(caller(user).as_ref(), &get(key));
        assert_eq!(read("ann"), Ok(()));
        assert_eq!(read("bob"), Err(ApplyError::PermissionDenied));
        world.caller = caller("bob");
        denied(&mut world, leased(key, "", 1));
        denied(&mut world, delete(key));
    }
    denied(&mut world, revoke(1));
    world.caller = caller("ann");
    allowed(&mut world, revoke(1));
}

#[test]
fn own_sessions_cover_only_single_keys_attached_to_their_lease() {
    let mut world = with_sessions();
    allowed(&mut world, grant(2, 60));
    denied(&mut world, put(SESSION, ""));
    denied(&mut world, leased(SESSION, "", 2));
    denied(&mut world, put("baton.recipes/sessions/0", ""));
    denied(&mut world, leased("baton.recipes/sessions/01", "", 1));
    denied(&mut world, delete_range(SESSION, "baton.recipes/sessions0"));
}

#[test]
fn own_sessions_need_the_permission_and_the_feature_level() {
    let mut world = with_sessions();
    world.level = RECIPE_RULES_LEVEL - 1;
    denied(&mut world, leased(SESSION, "", 1));

    let mut world = with_auth_enabled();
    world.level = RECIPE_RULES_LEVEL;
    world.caller = caller("ann");
    allowed(&mut world, grant(1, 60));
    denied(&mut world, leased(SESSION, "", 1));
}
