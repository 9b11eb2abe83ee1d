//! [`State`], the replicated state machine, and the dispatch of the commands that change it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, CompactionResponse, DeleteRangeRequest,
    LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse, Member,
    PutRequest, RangeRequest, TxnRequest,
};
use baton_proto::log::command::Op;
use baton_proto::log::{
    Caller, Command, DataDiffers, EndLeases, EndedLease, Expire, GrantLease, LeaseTime, Membership,
    Publish, V2Change,
};
use bytes::Bytes;

use crate::alarm::Alarms;
use crate::archive::{NoArchive, ResponseContext};
use crate::auth::Auth;
use crate::dedup::{DedupTable, RetryableRequest};
use crate::guards::Guards;
use crate::holds::Holds;
use crate::index::{Index, Size};
use crate::lease::LeaseTable;
use crate::members::Members;
use crate::mutants::{Mutant, planted, revoke_unordered};
use crate::revision::{Changes, NextRevision};
use crate::txn::{self, Branches};
use crate::v2;
use crate::{
    Applied, ApplyError, Archive, Effect, HashScan, HistoryScan, KeyRange, Lease, RangeScan,
    Remembered, Response, TxnScan, rows,
};

/// Everything that is replicated.
#[derive(Debug, PartialEq)]
pub struct State {
    pub(crate) index: Index,
    /// Revision of the last change. Never below `compact_revision`.
    pub(crate) revision: i64,
    /// The lowest readable revision; -1 until the first compaction.
    pub(crate) compact_revision: i64,
    pub(crate) leases: LeaseTable,
    pub(crate) alarms: Alarms,
    pub(crate) members: Members,
    pub(crate) auth: Auth,
    pub(crate) guards: Guards,
    pub(crate) holds: Holds,
    pub(crate) answers: DedupTable,
    pub(crate) v2: v2::Tree,
}

impl Default for State {
    fn default() -> Self {
        Self::new()
    }
}

impl State {
    /// Creates the empty state of a new cluster, at revision 1.
    pub fn new() -> Self {
        State {
            index: Index::default(),
            revision: 1,
            compact_revision: -1,
            leases: LeaseTable::default(),
            alarms: Alarms::default(),
            members: Members::default(),
            auth: Auth::default(),
            guards: Guards::default(),
            holds: Holds::default(),
            answers: DedupTable::default(),
            v2: v2::Tree::default(),
        }
    }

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
        if let Some(first) = named.as_ref().and_then(|named| self.answers.find(named)) {
            return first;
        }
        let answering = ResponseContext {
            archive,
            // Every member stores the response to a retryable request.
            is_awaited: is_awaited || named.is_some(),
        };
        let outcome = self.run(term, command, answering, &mut changes);
        if let (Some(named), Ok(response)) = (named, &outcome) {
            let rows = self.answers.keep(named, self.revision, response);
            changes.rows.extend(rows);
        }
        if self.holds.count() > 0 && !changes.events.is_empty() {
            self.record_holds(command, archive, &mut changes);
        }
        self.applied(outcome, changes)
    }

    /// Returns the stored result of the call with the caller's retry ID, if the call took effect.
    ///
    /// # Errors
    /// A different request used the same ID, or the response was too large to store.
    pub fn recall(&self, caller: &Caller) -> Result<Option<Remembered>, ApplyError> {
        self.answers.recall(caller)
    }

    fn run(
        &mut self,
        term: u64,
        command: &Command,
        answering: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        let caller = command.caller.as_ref();
        let auth = &mut self.auth;
        match &command.op {
            None | Some(Op::BeginStateHash(_)) => Ok(Response::Done),
            Some(Op::Put(request)) => self.put(caller, request, answering, changes),
            Some(Op::DeleteRange(request)) => {
                self.delete_range(caller, request, answering, changes)
            }
            Some(Op::Txn(request)) => self.txn(caller, request, answering, changes),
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
            Some(Op::DataDiffers(found)) => self.data_differs(found, answering, changes),
            Some(Op::BumpRevision(bump)) => {
                self.bump_revision(bump.by, 0, answering, changes);
                if bump.mark_compacted {
                    self.compact_to(self.revision, changes);
                }
                Ok(Response::Done)
            }
            Some(Op::Invalidate(request)) => self.invalidate(request, answering, changes),
            Some(Op::V2Change(change)) => self.change_v2(change, changes),
            Some(Op::V2Expire(expire)) => {
                self.alarms.admit()?;
                self.v2.expire(expire, changes);
                Ok(Response::Done)
            }
            Some(Op::AddGuard(guard)) => self.add_guard(guard, changes),
            Some(Op::RemoveGuard(guard)) => self.remove_guard(&guard.prefix, changes),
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
        answering: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit_growth()?;
        self.admit_write(caller, &request.key, &Bytes::new())?;
        self.check_lease(request)?;
        if txn::needs_existing_key(request) && !self.exists(&request.key) {
            return Err(ApplyError::KeyNotFound);
        }
        let mut next = NextRevision::begin(self, changes);
        let response = next.put(request, answering);
        next.commit();
        Ok(Response::Put(response))
    }

    fn delete_range(
        &mut self,
        caller: Option<&Caller>,
        request: &DeleteRangeRequest,
        answering: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        self.alarms.admit()?;
        self.admit_write(caller, &request.key, &request.range_end)?;
        let mut next = NextRevision::begin(self, changes);
        let response = next.delete_range(request, answering);
        next.commit();
        Ok(Response::DeleteRange(response))
    }

    fn txn(
        &mut self,
        caller: Option<&Caller>,
        request: &TxnRequest,
        answering: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        if txn::may_grow(request) {
            self.alarms.admit_growth()?;
        }
        self.alarms.admit()?;
        let branches = Branches::decide(self, request, answering.archive);
        txn::check(self, request, &branches)?;
        self.admit_changes(caller, request, &branches)?;
        let mut next = NextRevision::begin(self, changes);
        let response = txn::run(&mut next, request, &branches, answering);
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

    fn new_lease(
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
        if expire.term == term || planted(Mutant::StaleExpiry) {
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

    /// Removes a lease and its keys, all in one revision. False if there is no such lease.
    pub(crate) fn end_lease(&mut self, id: i64, changes: &mut Changes) -> bool {
        let Some(lease) = self.leases.revoke(id) else {
            return false;
        };
        changes.rows.push(rows::removed_lease(id));
        changes.effects.push(Effect::LeaseRevoked { id });
        let mut next = NextRevision::begin(self, changes);
        revoke_unordered(&lease.keys, |key| next.delete_key(key));
        for key in lease.keys {
            next.delete_key(key);
        }
        next.commit();
        true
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
        answering: ResponseContext<'_>,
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
            self.bump_revision(found.bump_revision_by, member, answering, changes);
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

    pub(crate) fn check_lease(&self, put: &PutRequest) -> Result<(), ApplyError> {
        if put.lease == 0 || self.leases.contains(put.lease) {
            Ok(())
        } else {
            Err(ApplyError::LeaseNotFound)
        }
    }

    pub(crate) fn exists(&self, key: &[u8]) -> bool {
        self.index.get(key).is_some()
    }

    /// The revision of the last change.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The lowest readable revision; -1 until the first compaction.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// Starts a range read at the requested revision, or at the newest if that is 0 or less.
    ///
    /// # Errors
    /// The revision was compacted or is not reached yet, or the data is known to be corrupt.
    pub fn begin_range(&self, request: &RangeRequest) -> Result<RangeScan, ApplyError> {
        self.alarms.admit()?;
        let revision = if request.revision > 0 {
            request.revision
        } else {
            self.revision
        };
        if revision > self.revision {
            return Err(ApplyError::FutureRevision);
        }
        if revision < self.compact_revision {
            return Err(ApplyError::Compacted);
        }
        Ok(RangeScan::new(
            self,
            request,
            revision,
            revision == self.revision,
        ))
    }

    /// Whether a transaction must go through the Raft log, which is true unless it contains only ranges. A nested
    /// transaction always counts as a write.
    pub fn is_write_txn(txn: &TxnRequest) -> bool {
        txn::is_write(txn)
    }

    /// Starts a [read-only](Self::is_write_txn) transaction. Its conditions may read values from `archive`.
    ///
    /// # Errors
    /// A range of the branch taken asks for a revision that was compacted or is not reached yet, or
    /// the data is known to be corrupt.
    pub fn begin_txn(
        &self,
        txn: &TxnRequest,
        archive: &dyn Archive,
    ) -> Result<TxnScan, ApplyError> {
        self.alarms.admit()?;
        TxnScan::new(self, txn, archive)
    }

    /// Starts a scan for the changes to a range in revisions `from..=to`. Changes below the compact revision may be missing;
    /// the caller must reject such requests.
    pub fn begin_history(&self, range: &KeyRange, from: i64, to: i64) -> HistoryScan {
        HistoryScan::new(range.clone(), from, to, self.compact_revision)
    }

    /// Starts hashing the readable history up to `revision` (0 for the newest).
    ///
    /// # Errors
    /// The revision was compacted or is not reached yet.
    pub fn begin_hash(&self, revision: i64) -> Result<HashScan, ApplyError> {
        if revision > 0 && revision < self.compact_revision {
            return Err(ApplyError::Compacted);
        }
        if revision > self.revision {
            return Err(ApplyError::FutureRevision);
        }
        let revision = if revision == 0 {
            self.revision
        } else {
            revision
        };
        Ok(HashScan::new(revision, self.compact_revision))
    }

    /// The ids of all leases, in order.
    pub fn lease_ids(&self) -> impl Iterator<Item = i64> {
        self.leases.from(i64::MIN).map(|(id, _)| id)
    }

    /// The leases from an id on, in order of the ids.
    pub fn leases_from(&self, id: i64) -> impl Iterator<Item = (i64, &Lease)> {
        self.leases.from(id)
    }

    /// A lease by its id.
    pub fn lease(&self, id: i64) -> Option<&Lease> {
        self.leases.get(id)
    }

    /// All members by id, learners included.
    pub fn members(&self) -> &BTreeMap<u64, Member> {
        self.members.all()
    }

    /// The version a member reported when it began to serve.
    pub fn member_version(&self, id: u64) -> Option<&str> {
        self.members.version(id)
    }

    /// The alarms that are raised, and the members they are about.
    pub fn alarms(&self) -> &BTreeSet<(u64, AlarmType)> {
        self.alarms.raised()
    }

    /// Whether the member is known to have diverged.
    pub fn has_diverged(&self, member: u64) -> bool {
        self.alarms.has_diverged(member)
    }

    /// Returns the alarms that restrict a member: all except the divergence alarms of other members.
    pub fn alarms_of(&self, member: u64) -> impl Iterator<Item = &(u64, AlarmType)> {
        let concerns = move |(about, alarm): &&(u64, AlarmType)| {
            *about == member || !self.alarms.is_member_local(*about, *alarm)
        };
        self.alarms.raised().iter().filter(concerns)
    }

    /// Users and roles.
    pub fn auth(&self) -> &Auth {
        &self.auth
    }

    /// The keys of etcd's v2 API.
    pub fn v2(&self) -> &v2::Tree {
        &self.v2
    }

    /// Returns the size that counts against the quota: the rows of v3 and v2 keys, leases and write guards. It shrinks as
    /// compaction removes rows.
    pub fn size_bytes(&self) -> u64 {
        self.index.size().bytes + self.leases.bytes() + self.v2.bytes() + self.guards.bytes()
    }

    /// Returns the total size of the rows of all key changes.
    pub fn changes_size(&self) -> Size {
        self.index.size()
    }

    /// Keys that exist at the newest revision.
    pub fn key_count(&self) -> usize {
        self.index.len()
    }
}
