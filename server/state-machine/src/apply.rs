//! Applies committed entries: dispatches each command to the code that changes the [`State`].

use std::time::Duration;

use baton_proto::etcdserverpb::{
    AlarmRequest, CompactionRequest, CompactionResponse, DeleteRangeRequest, LeaseGrantRequest,
    LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse, PutRequest, TxnRequest,
};
use baton_proto::log::command::Op;
use baton_proto::log::{
    AddToCounter, Caller, Command, DataDiffers, EndLeases, EndedLease, Expire, GrantLease,
    LeaseTime, Membership, Publish, V2Change,
};
use baton_proto::v1::CountResponse;
use baton_recipes_core::counter;
use bytes::Bytes;

use crate::applied::Changes;
use crate::archive::{NoArchive, ResponseContext};
use crate::dedup::{DedupRules, RetryableRequest};
use crate::entry::with_value;
use crate::revision::NextRevision;
use crate::txn::{self, Branches};
use crate::{Applied, ApplyError, Archive, Effect, Lease, Response, State, rows};

impl State {
    /// [Applies](Self::apply_reading) one committed command to a state that caches all newest values. Without an archive,
    /// the response is treated as not awaited.
    pub fn apply(
        &mut self,
        term: u64,
        command: &Command,
        archive: Option<&dyn Archive>,
    ) -> Applied {
        self.apply_reading(
            term,
            command,
            archive.unwrap_or(&NoArchive),
            archive.is_some(),
        )
    }

    /// Applies one committed command, found in an entry of `term`. An error changes nothing.
    ///
    /// Uncached values are read from `archive`, which must contain the writes of all earlier entries. Ranges inside a
    /// transaction have no side effects, so they run only if the response is awaited on this member.
    pub fn apply_reading(
        &mut self,
        term: u64,
        command: &Command,
        archive: &dyn Archive,
        is_awaited: bool,
    ) -> Applied {
        self.index.forget_values();
        let mut changes = Changes::default();
        if let Err(refusal) = self.admit(command) {
            return self.applied(Err(refusal), changes);
        }
        let named = RetryableRequest::of(command);
        if let Some(first) = named.as_ref().and_then(|named| self.dedup.find(named)) {
            return first;
        }
        let response_context = ResponseContext {
            archive,
            // Every member stores the response to a retryable request, but not the payloads of a queue step.
            is_awaited: is_awaited
                || named.is_some() && !matches!(command.op, Some(Op::QueueStep(_))),
        };
        self.alarms.uses_reserve = command.uses_reserve;
        self.command_level = command.level;
        self.dedup_rules = DedupRules::of(command);
        let outcome = self.run(term, command, response_context, &mut changes);
        debug_assert!(
            outcome.is_ok() || changes.events.is_empty(),
            "a failed command must not consume revision {}: {outcome:?}",
            self.revision
        );
        self.alarms.uses_reserve = false;
        self.command_level = 0;
        self.dedup_rules = DedupRules::default();
        self.unbind_revoked_tokens(&mut changes);
        if is_awaited && let Err(ApplyError::QuotaExceeded(why)) = &outcome {
            self.quotas.count_rejection(&why.prefix);
        }
        if let (Some(named), Ok(response)) = (named, &outcome) {
            let rows = self.dedup.keep(named, self.revision, response);
            changes.rows.extend(rows);
        }
        if self.holds.count() > 0 && !changes.events.is_empty() {
            self.record_holds(command, archive, &mut changes);
        }
        self.applied(outcome, changes)
    }

    fn run(
        &mut self,
        term: u64,
        command: &Command,
        response_context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let caller = command.caller.as_ref();
        let auth = &mut self.auth;
        match &command.op {
            None | Some(Op::BeginStateHash(_)) => Ok(Response::Done),
            Some(Op::Put(request)) => self.put(caller, request, response_context, changes),
            Some(Op::DeleteRange(request)) => {
                self.delete_range(caller, request, response_context, changes)
            }
            Some(Op::Txn(request)) => self.txn(caller, request, response_context, changes),
            Some(Op::QueueStep(step)) => self.queue_step(caller, step, response_context, changes),
            Some(Op::AddToCounter(add)) => {
                self.add_to_counter(caller, add, response_context, changes)
            }
            Some(Op::OpenSession(it)) => self.open_session(caller, it, response_context, changes),
            Some(Op::AcquireHold(it)) => self.acquire_hold(caller, it, response_context, changes),
            Some(Op::ReleaseHold(it)) => self.release_hold(caller, it, response_context, changes),
            Some(Op::Compact(request)) => self.compact(request, changes),
            Some(Op::LeaseGrant(request)) => self.lease_grant(request, changes),
            Some(Op::LeaseRevoke(request)) => self.lease_revoke(request, changes),
            Some(Op::Alarm(request)) => self.alarm(request, changes),
            Some(Op::Publish(publish)) => self.publish(publish, changes),
            Some(Op::Expire(expire)) => self.expire(term, expire, changes),
            Some(Op::AuthEnable(_)) => auth.enable(changes),
            Some(Op::AuthDisable(_)) => auth.disable(changes),
            Some(Op::UserAdd(request)) => auth.add_user(request, changes),
            Some(Op::UserDelete(request)) => auth.delete_user(request, changes),
            Some(Op::UserChangePassword(request)) => auth.change_password(request, changes),
            Some(Op::UserGrantRole(request)) => auth.grant_role(request, changes),
            Some(Op::UserRevokeRole(request)) => auth.revoke_role(request, changes),
            Some(Op::RoleAdd(request)) => auth.add_role(request, changes),
            Some(Op::RoleDelete(request)) => auth.delete_role(request, changes),
            Some(Op::RoleGrantPermission(request)) => auth.grant_permission(request, changes),
            Some(Op::RoleRevokePermission(request)) => auth.revoke_permission(request, changes),
            Some(Op::AssignToken(request)) => auth.assign_token(request, changes),
            Some(Op::RevokeToken(request)) => Ok(self.revoke_token(request, changes)),
            Some(Op::BindSession(request)) => self.bind_session(caller, request, changes),
            Some(Op::DataDiffers(found)) => self.data_differs(found, response_context, changes),
            Some(Op::BumpRevision(bump)) => {
                self.bump_revision(bump.by, 0, response_context, changes);
                if bump.mark_compacted {
                    self.compact_to(self.revision, changes);
                }
                Ok(Response::Done)
            }
            Some(Op::Invalidate(request)) => self.invalidate(request, response_context, changes),
            Some(Op::V2Change(change)) => self.change_v2(change, changes),
            Some(Op::V2Expire(expire)) => {
                self.alarms.admit()?;
                self.v2.expire(expire, changes);
                Ok(Response::Done)
            }
            Some(Op::AddGuard(guard)) => self.add_guard(guard, changes),
            Some(Op::RemoveGuard(guard)) => self.remove_guard(&guard.prefix, changes),
            Some(Op::SetQuota(quota)) => self.set_quota(quota, changes),
            Some(Op::RemoveQuota(quota)) => self.remove_quota(quota, changes),
            Some(Op::GrantLease(GrantLease { id, ttl_ms })) => {
                let seconds = i64::from(ttl_ms / 1000).max(1);
                self.new_lease(*id, seconds, *ttl_ms, changes)?;
                Ok(Response::Done)
            }
            Some(Op::EndLeases(ended)) => self.end_leases(ended, changes),
            Some(Op::KeepHistory(history)) => Ok(self.keep_history(history.count, changes)),
        }
    }

    /// Applies a committed Raft membership: the members, their peer addresses and their roles. Published names and client
    /// addresses are kept.
    pub fn set_membership(&mut self, membership: &Membership) -> Applied {
        let mut changes = Changes {
            rows: self.members.set(membership),
            ..Changes::default()
        };
        if !changes.rows.is_empty() {
            changes.effects.push(Effect::MembersChanged);
        }
        let cleared = self.alarms.keep_members(self.members.all());
        if !cleared.is_empty() {
            changes.rows.extend(cleared);
            changes.effects.push(Effect::AlarmsChanged);
        }
        self.applied(Ok(Response::Done), changes)
    }

    fn applied(&self, outcome: Result<Response, ApplyError>, changes: Changes) -> Applied {
        let Changes {
            events,
            effects,
            rows,
        } = changes;
        Applied {
            revision: self.revision,
            outcome,
            events,
            effects,
            rows,
        }
    }

    fn put(
        &mut self,
        caller: Option<&Caller>,
        request: &PutRequest,
        response_context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit_growth()?;
        self.admit_write(caller, &request.key, &Bytes::new())?;
        self.check_lease(request)?;
        if txn::needs_existing_key(request) && !self.exists(&request.key) {
            return Err(ApplyError::KeyNotFound);
        }
        self.check_put_quotas(request)?;
        let mut next = NextRevision::begin(self, changes);
        let response = next.put(request, response_context);
        next.commit();
        Ok(Response::Put(response))
    }

    fn add_to_counter(
        &mut self,
        caller: Option<&Caller>,
        add: &AddToCounter,
        response_context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let sum = match self.index.get(&add.key) {
            Some(pair) => with_value(pair, response_context.archive, |stored| {
                counter::sum(Some(stored), add.delta)
            }),
            None => counter::sum(None, add.delta),
        };
        let value = sum.map_err(|error| ApplyError::Counter(error.into()))?;
        let put = PutRequest {
            key: add.key.clone(),
            value: value.to_string().into(),
            ..PutRequest::default()
        };
        self.put(caller, &put, response_context, changes)?;
        let before = value - add.delta;
        Ok(Response::Count(CountResponse { value, before }))
    }

    fn delete_range(
        &mut self,
        caller: Option<&Caller>,
        request: &DeleteRangeRequest,
        response_context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit()?;
        self.admit_write(caller, &request.key, &request.range_end)?;
        let mut next = NextRevision::begin(self, changes);
        let response = next.delete_range(request, response_context);
        next.commit();
        Ok(Response::DeleteRange(response))
    }

    pub(crate) fn txn(
        &mut self,
        caller: Option<&Caller>,
        request: &TxnRequest,
        response_context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        if txn::may_grow(request) {
            self.alarms.admit_growth()?;
        }
        self.alarms.admit()?;
        let branches = Branches::decide(self, request, response_context.archive);
        txn::check(self, request, &branches)?;
        self.admit_changes(caller, request, &branches)?;
        self.check_txn_quotas(request, &branches)?;
        let mut next = NextRevision::begin(self, changes);
        let response = txn::run(&mut next, request, &branches, response_context);
        next.commit();
        Ok(Response::Txn(response))
    }

    fn compact(
        &mut self,
        request: &CompactionRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit()?;
        let revision = request.revision;
        if revision <= self.compact_revision {
            return Err(ApplyError::Compacted);
        }
        if revision > self.revision {
            return Err(ApplyError::FutureRevision);
        }
        self.compact_to(revision, changes);
        Ok(Response::Compact(CompactionResponse { header: None }))
    }

    fn compact_to(&mut self, revision: i64, changes: &mut Changes) {
        let allowed = self.compact_revision..=self.revision;
        debug_assert!(
            allowed.contains(&revision),
            "the compact revision must stay in {allowed:?}, but would be {revision}"
        );
        self.compact_revision = revision;
        changes.rows.push(rows::compact_revision(revision));
        changes.effects.push(Effect::Compacted { revision });
    }

    fn lease_grant(
        &mut self,
        request: &LeaseGrantRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let LeaseGrantRequest { id, ttl } = *request;
        self.new_lease(id, ttl, 0, changes)?;
        Ok(Response::LeaseGrant(LeaseGrantResponse {
            id,
            ttl,
            ..Default::default()
        }))
    }

    pub(crate) fn new_lease(
        &mut self,
        id: i64,
        ttl: i64,
        ttl_ms: u32,
        changes: &mut Changes,
    ) -> Result<(), ApplyError> {
        self.alarms.admit_growth()?;
        if id == 0 {
            return Err(ApplyError::LeaseNotFound);
        }
        let row = rows::lease(id, ttl, ttl_ms);
        if !self.leases.grant(id, ttl, ttl_ms, &row) {
            return Err(ApplyError::LeaseExists);
        }
        changes.rows.push(row);
        let ttl = self.leases.get(id).map(Lease::time_to_live);
        let ttl = ttl.unwrap_or_default();
        changes.effects.push(Effect::LeaseGranted { id, ttl });
        Ok(())
    }

    fn lease_revoke(
        &mut self,
        request: &LeaseRevokeRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit()?;
        if !self.end_lease(request.id, changes) {
            return Err(ApplyError::LeaseNotFound);
        }
        Ok(Response::LeaseRevoke(LeaseRevokeResponse { header: None }))
    }

    fn expire(
        &mut self,
        term: u64,
        expire: &Expire,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit()?;
        if expire.term == term {
            for id in &expire.lease_ids {
                self.end_lease(*id, changes);
            }
            for LeaseTime { id, ms } in &expire.left {
                let left = ms.map(Duration::from_millis);
                changes.effects.push(Effect::LeaseLeft { id: *id, left });
            }
        }
        Ok(Response::Done)
    }

    fn end_leases(
        &mut self,
        ended: &EndLeases,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit()?;
        for EndedLease { id, keys } in &ended.leases {
            let lease = self.leases.get(*id);
            if lease.is_some_and(|lease| lease.keys.iter().all(|key| keys.contains(key))) {
                self.end_lease(*id, changes);
            }
        }
        Ok(Response::Done)
    }

    fn alarm(
        &mut self,
        request: &AlarmRequest,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let (response, row) = self.alarms.apply(request);
        if let Some(row) = row {
            changes.rows.push(row);
            changes.effects.push(Effect::AlarmsChanged);
        }
        Ok(Response::Alarm(response))
    }

    fn data_differs(
        &mut self,
        found: &DataDiffers,
        response_context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let member = found.member_id;
        let is_member = self.members.all().contains_key(&member);
        if let Some(row) = is_member
            .then(|| self.alarms.mark_diverged(member))
            .flatten()
        {
            changes.rows.push(row);
            changes.effects.push(Effect::AlarmsChanged);
            changes.effects.push(Effect::DataDiffers { member });
            self.bump_revision(found.bump_revision_by, member, response_context, changes);
        }
        Ok(Response::Done)
    }

    fn change_v2(
        &mut self,
        change: &V2Change,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        match self.v2.grows_by(change) {
            true => self.alarms.admit_growth()?,
            false => self.alarms.admit()?,
        }
        Ok(Response::V2Change(self.v2.change(change, changes)))
    }

    fn publish(
        &mut self,
        publish: &Publish,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        if let Some(row) = self.members.publish(publish) {
            changes.rows.push(row);
            changes.effects.push(Effect::MembersChanged);
        }
        Ok(Response::Done)
    }
}
