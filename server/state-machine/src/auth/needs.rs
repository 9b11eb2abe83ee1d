//! The permissions that each request requires.

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use baton_proto::log::command::Op;
use baton_proto::log::{Caller, Command, QueueStep};
use baton_recipes_core::job_queue::step::{Planner, follow_ups, push_op};
use baton_recipes_core::{hold_commands, session_holds, txn, wait_queue};
use bytes::Bytes;

use super::grants::{Access, Permissions};
use super::{Auth, session_keys};
use crate::index::Index;
use crate::lease::LeaseTable;
use crate::{ApplyError, KeyRange, State};

/// Checks that the caller may renew, revoke and attach keys to a lease.
type LeaseCheck<'a> = &'a mut dyn FnMut(i64) -> Result<(), ApplyError>;

impl State {
    /// Checks that the command's caller is authorized to run it.
    pub(crate) fn admit(&mut self, command: &Command) -> Result<(), ApplyError> {
        let Self {
            auth,
            leases,
            index,
            ..
        } = self;
        leases.writer = None;
        let identified_at = command.caller.as_ref().map_or(0, |c| c.auth_revision);
        if auth.is_enabled() && identified_at != 0 && identified_at < auth.revision() {
            return Err(ApplyError::AuthRevisionOld);
        }
        let permissions = auth.permissions_of(command.caller.as_ref())?;
        let permissions = permissions.at_level(command.level);
        if permissions.is_everything() {
            return Ok(());
        }
        let user = command.caller.as_ref().map(|caller| caller.user.clone());
        leases.writer = user.map(|user| (user, auth.revision(), permissions.has_recipe_rules()));
        if let Some(Op::QueueStep(step)) = &command.op
            && step.claims.iter().any(|claim| claim.waiter != 0)
        {
            // A handoff attaches keys that the caller may be unable to write, which must invalidate the lease's cached writer.
            leases.writer = None;
        }
        let leases = &mut |lease| may_write_all(&permissions, leases, lease);
        match &command.op {
            Some(Op::QueueStep(step)) => may_step(&permissions, leases, index, step),
            Some(Op::Put(put)) => may_put(&permissions, leases, put),
            Some(Op::DeleteRange(delete)) => may_delete(&permissions, leases, index, delete),
            Some(Op::Txn(txn)) => may_run(&permissions, leases, index, txn),
            Some(Op::AddToCounter(add)) => {
                permissions.check(Access::Read, &one(&add.key))?;
                permissions.check(Access::Write, &one(&add.key))
            }
            Some(Op::OpenSession(open)) => {
                let keys = session_holds::open(open.lease, Bytes::new());
                may_run(&permissions, leases, index, &keys)
            }
            Some(Op::AcquireHold(hold)) => {
                may_use_session(&permissions, leases, hold.lease)?;
                let attempt = hold_commands::attempt(hold).ok_or(ApplyError::Malformed)?;
                let mut keys = txn::when(attempt.plan.conditions, attempt.plan.writes);
                keys.compare
                    .extend(attempt.plan.if_free.unwrap_or_default());
                may_run(&permissions, leases, index, &keys)
            }
            Some(Op::ReleaseHold(hold)) => {
                may_use_session(&permissions, leases, hold.lease)?;
                hold.keys.iter().try_for_each(|key| {
                    permissions.check(Access::Read, &one(key))?;
                    permissions.check(Access::Write, &one(key))?;
                    may_affect_hold(&permissions, key)
                })
            }
            Some(Op::LeaseGrant(_) | Op::GrantLease(_)) => Ok(()),
            // The caller has shown the token.
            Some(Op::RevokeToken(_)) => Ok(()),
            Some(Op::LeaseRevoke(revoke)) => leases(revoke.id),
            Some(Op::BindSession(bind)) => leases(bind.lease),
            Some(Op::Alarm(alarm)) if alarm.action == AlarmAction::Get as i32 => Ok(()),
            _ => permissions.everything(),
        }
    }

    /// Checks that the caller may read a range.
    ///
    /// # Errors
    /// Authorization failed.
    pub fn may_read(
        &self,
        caller: Option<&Caller>,
        range: &RangeRequest,
    ) -> Result<(), ApplyError> {
        let leases = &mut |lease| self.may_touch_lease(caller, Access::Write, lease);
        may_read(&self.auth.permissions_of(caller)?, leases, range)
    }

    /// Checks that the caller may run a [read-only](Self::is_write_txn) transaction.
    ///
    /// # Errors
    /// Authorization failed.
    pub fn may_read_txn(
        &self,
        caller: Option<&Caller>,
        txn: &TxnRequest,
    ) -> Result<(), ApplyError> {
        let permissions = self.auth.permissions_of(caller)?;
        let leases = &mut |lease| self.may_touch_lease(caller, Access::Write, lease);
        may_compare(&permissions, leases, txn)?;
        let mut ops = txn.success.iter().chain(&txn.failure);
        ops.try_for_each(|op| match &op.request {
            Some(Request::RequestRange(range)) => may_read(&permissions, leases, range),
            _ => permissions.everything(),
        })
    }

    /// Checks that the caller may write a key.
    ///
    /// # Errors
    /// Authorization failed.
    pub fn may_write(&self, caller: Option<&Caller>, key: &Bytes) -> Result<(), ApplyError> {
        self.auth
            .permissions_of(caller)?
            .check(Access::Write, &one(key))
    }

    /// Checks access to each key of a lease, except [markers](wait_queue::keys::is_marker). A lease that does not exist has no keys.
    ///
    /// # Errors
    /// Authorization failed.
    pub fn may_touch_lease(
        &self,
        caller: Option<&Caller>,
        access: Access,
        lease: i64,
    ) -> Result<(), ApplyError> {
        let keys = keys_of(&self.leases, lease);
        self.auth.may_touch_keys(caller, access, keys)
    }

    /// Returns the keys of a lease that a caller may read.
    pub fn readable_lease_keys(&self, caller: Option<&Caller>, lease: i64) -> Vec<Bytes> {
        let (Ok(permissions), Some(lease)) =
            (self.auth.permissions_of(caller), self.leases.get(lease))
        else {
            return Vec::new();
        };
        let is_readable = |key: &&Bytes| permissions.check(Access::Read, &one(key)).is_ok();
        lease.keys.iter().filter(is_readable).cloned().collect()
    }
}

impl Auth {
    /// [`State::may_touch_lease`] for a lease with these keys.
    ///
    /// # Errors
    /// The caller lacks the permission for one of the keys.
    pub fn may_touch_keys<'a>(
        &self,
        caller: Option<&Caller>,
        access: Access,
        keys: impl IntoIterator<Item = &'a Bytes>,
    ) -> Result<(), ApplyError> {
        check_keys(&self.permissions_of(caller)?, access, keys)
    }
}

/// Checks a put. Attaching a key to a lease also requires permission on the lease's other keys, which expire with it.
fn may_put(
    permissions: &Permissions<'_>,
    leases: LeaseCheck<'_>,
    put: &PutRequest,
) -> Result<(), ApplyError> {
    let key = one(&put.key);
    // A session key must end with its session.
    if session_keys::lease_of(permissions, Access::Write, &put.key) != Some(put.lease) {
        permissions.check(Access::Write, &key)?;
    }
    if put.prev_kv {
        may_access(permissions, leases, Access::Read, &key)?;
    }
    may_affect_hold(permissions, &put.key)?;
    leases(put.lease)
}

/// Checks both branches of a transaction and all nested ones. Checking only the branch taken would leak information about
/// the compared keys.
fn may_run(
    permissions: &Permissions<'_>,
    leases: LeaseCheck<'_>,
    index: &Index,
    txn: &TxnRequest,
) -> Result<(), ApplyError> {
    may_compare(permissions, leases, txn)?;
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.try_for_each(|op| match &op.request {
        Some(Request::RequestRange(range)) => may_read(permissions, leases, range),
        Some(Request::RequestPut(put)) => may_put(permissions, leases, put),
        Some(Request::RequestDeleteRange(delete)) => may_delete(permissions, leases, index, delete),
        Some(Request::RequestTxn(nested)) => may_run(permissions, leases, index, nested),
        None => Ok(()),
    })
}

/// Checks that the caller may renew a session, and read and write the records of its holds and IDs.
fn may_use_session(
    permissions: &Permissions<'_>,
    leases: LeaseCheck<'_>,
    lease: i64,
) -> Result<(), ApplyError> {
    let lanes = KeyRange::directory(wait_queue::keys::lanes(lease).as_bytes());
    for access in [Access::Read, Access::Write] {
        if session_keys::lease_of(permissions, access, lanes.start()).is_none() {
            permissions.check(access, &lanes)?;
        }
    }
    leases(lease)
}

/// Checks a queue step. A push needs the permissions of its transaction, and a worker needs the whole queue. A handoff needs none,
/// because the waiter was authorized when it joined the wait queue.
fn may_step(
    permissions: &Permissions<'_>,
    leases: LeaseCheck<'_>,
    index: &Index,
    step: &QueueStep,
) -> Result<(), ApplyError> {
    let planner = Planner::new(step).map_err(|_| ApplyError::Malformed)?;
    let keys = planner.keys();
    let queue = KeyRange::directory(keys.root().trim_end_matches('/').as_bytes());
    let mut own = step.claims.iter().filter(|claim| claim.waiter == 0);
    let is_worker = step.push.is_empty() || own.clone().next().is_some();
    let [read, write] =
        [Access::Read, Access::Write].map(|access| permissions.check(access, &queue));
    if is_worker {
        read.and(write)?;
    } else if read.is_err() || write.is_err() {
        if step.capacity > 0 {
            read?;
        }
        for job in 0..step.push.len() {
            may_run(
                permissions,
                leases,
                index,
                &txn::when(Vec::new(), vec![push_op(keys, step, job)]),
            )?;
        }
    }
    for follow_up in follow_ups(step) {
        may_step(permissions, leases, index, follow_up)?;
    }
    for result in step.finish.iter().flat_map(|finish| &finish.results) {
        let write = match result.is_delete {
            true => txn::delete(&result.key),
            false => txn::put(&result.key, Bytes::new(), 0),
        };
        may_run(
            permissions,
            leases,
            index,
            &txn::when(Vec::new(), vec![write]),
        )?;
    }
    own.try_for_each(|claim| leases(claim.lease))
}

fn may_compare(
    permissions: &Permissions<'_>,
    leases: LeaseCheck<'_>,
    txn: &TxnRequest,
) -> Result<(), ApplyError> {
    txn.compare.iter().try_for_each(|compare| {
        let range = KeyRange::new(compare.key.clone(), compare.range_end.clone());
        may_access(permissions, leases, Access::Read, &range)
    })
}

fn may_read(
    permissions: &Permissions<'_>,
    leases: LeaseCheck<'_>,
    range: &RangeRequest,
) -> Result<(), ApplyError> {
    let range = KeyRange::new(range.key.clone(), range.range_end.clone());
    may_access(permissions, leases, Access::Read, &range)
}

fn may_delete(
    permissions: &Permissions<'_>,
    leases: LeaseCheck<'_>,
    index: &Index,
    delete: &DeleteRangeRequest,
) -> Result<(), ApplyError> {
    let range = KeyRange::new(delete.key.clone(), delete.range_end.clone());
    may_access(permissions, leases, Access::Write, &range)?;
    if delete.prev_kv {
        may_access(permissions, leases, Access::Read, &range)?;
    }
    let prefix = baton_recipes_core::RESERVED.as_bytes();
    if !range.start().starts_with(prefix) && !range.contains(prefix) {
        return Ok(());
    }
    let mut deleted = index.live(&range);
    deleted.try_for_each(|entry| may_affect_hold(permissions, entry.key()))
}

/// Checks that the caller may write the hold, if any, that a reserved key refers to. Otherwise permission for `baton.recipes/`
/// would suffice to stand in any election, or to depose any holder.
fn may_affect_hold(permissions: &Permissions<'_>, key: &[u8]) -> Result<(), ApplyError> {
    match wait_queue::referenced_hold(key).filter(|_| permissions.has_recipe_rules()) {
        Some(hold) => permissions.check(Access::Write, &one(&hold)),
        None => Ok(()),
    }
}

/// Checks access to a range, which may be a single [session key](session_keys) or some tombstones.
fn may_access(
    permissions: &Permissions<'_>,
    leases: LeaseCheck<'_>,
    access: Access,
    range: &KeyRange,
) -> Result<(), ApplyError> {
    permissions.check(access, range).or_else(|denied| {
        let lease = session_keys::lease_of(permissions, access, range.start());
        let is_within = range.is_single() || session_keys::is_tombstone_range(permissions, range);
        leases(lease.filter(|_| is_within).ok_or(denied)?)
    })
}

fn may_write_all(
    permissions: &Permissions<'_>,
    leases: &mut LeaseTable,
    lease: i64,
) -> Result<(), ApplyError> {
    if !leases.is_writer_cached(lease) {
        check_keys(permissions, Access::Write, keys_of(leases, lease))?;
        leases.cache_writer(lease);
    }
    Ok(())
}

fn keys_of(leases: &LeaseTable, lease: i64) -> impl Iterator<Item = &Bytes> {
    leases.get(lease).into_iter().flat_map(|lease| &lease.keys)
}

/// Checks access to the keys of one lease.
fn check_keys<'a>(
    permissions: &Permissions<'_>,
    access: Access,
    keys: impl IntoIterator<Item = &'a Bytes>,
) -> Result<(), ApplyError> {
    if permissions.is_everything() {
        return Ok(());
    }
    // Others attach markers, so markers must not change who can use the lease.
    keys.into_iter()
        .filter(|key| !(permissions.has_recipe_rules() && wait_queue::keys::is_marker(key)))
        // Listing leases takes read access, and must not reveal sessions that hold nothing yet.
        .filter(|key| {
            access == Access::Read || session_keys::lease_of(permissions, access, key).is_none()
        })
        .try_for_each(|key| permissions.check(access, &one(key)))
}

fn one(key: &Bytes) -> KeyRange {
    KeyRange::new(key.clone(), Bytes::new())
}
