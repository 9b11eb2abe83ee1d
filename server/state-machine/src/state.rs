//! [`State`], the replicated state machine, and its accessors.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::etcdserverpb::{AlarmType, Member, PutRequest};
use baton_proto::log::{Caller, SessionBinding, StoredHold};
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::job_queue::{Dir, Keys};
use baton_recipes_core::session_holds::ended_key;
use bytes::Bytes;

use crate::alarm::Alarms;
use crate::auth::Auth;
use crate::dedup::{DedupRules, DedupTable};
use crate::guards::Guards;
use crate::holds::Holds;
use crate::index::{Index, Size};
use crate::lease::LeaseTable;
use crate::members::Members;
use crate::queue::Cursors;
use crate::quotas::Quotas;
use crate::{ApplyError, Lease, Remembered, v2};

/// Everything that is replicated.
#[derive(Debug, PartialEq)]
pub struct State {
    pub(crate) index: Index,
    /// Revision of the last change. Never below `compact_revision`.
    pub(crate) revision: i64,
    /// The lowest readable revision; -1 until the first compaction.
    pub(crate) compact_revision: i64,
    /// See [`State::history_from`].
    pub(crate) history_from: i64,
    pub(crate) leases: LeaseTable,
    pub(crate) alarms: Alarms,
    pub(crate) members: Members,
    pub(crate) auth: Auth,
    pub(crate) session_bindings: BTreeMap<i64, SessionBinding>,
    pub(crate) guards: Guards,
    pub(crate) quotas: Quotas,
    pub(crate) holds: Holds,
    pub(crate) dedup: DedupTable,
    pub(crate) v2: v2::Tree,
    pub(crate) queue_cursors: Cursors,
    /// Feature level of the command that is running, and 0 between commands.
    pub(crate) command_level: u32,
    /// Deduplication rules of the command that is running, and the default between commands.
    pub(crate) dedup_rules: DedupRules,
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
            history_from: 0,
            leases: LeaseTable::default(),
            alarms: Alarms::default(),
            members: Members::default(),
            auth: Auth::default(),
            session_bindings: BTreeMap::new(),
            guards: Guards::default(),
            quotas: Quotas::default(),
            holds: Holds::default(),
            dedup: DedupTable::default(),
            v2: v2::Tree::default(),
            queue_cursors: Cursors::default(),
            command_level: 0,
            dedup_rules: DedupRules::default(),
        }
    }

    /// Returns the stored result of the call with the caller's retry ID, if the call took effect.
    ///
    /// # Errors
    /// A different request used the same ID, or the response is not stored.
    pub fn recall(&self, caller: &Caller) -> Result<Option<Remembered>, ApplyError> {
        self.dedup.recall(caller)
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

    /// Returns a key with its value, if the key exists and the value is in memory.
    pub fn cached_pair(&self, key: &Bytes) -> Option<KeyValue> {
        let (change, value) = self.index.get(key)?;
        Some(change.pair(key.clone(), Bytes::copy_from_slice(value?)))
    }

    /// The revision of the last change.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The lowest readable revision; -1 until the first compaction.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision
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

    /// Whether `lease` is a live session from OpenSession, which its client renews.
    pub fn is_sdk_session(&self, lease: i64) -> bool {
        self.lease_of(&ended_key(lease)) == Some(lease)
    }

    /// Returns a job's keys in `dir`, which must be [`Dir::Later`] or [`Dir::Group`], in key order. A job has several only if a
    /// client wrote them by hand.
    pub fn job_keys(&self, keys: &Keys, dir: Dir, id: &str) -> impl Iterator<Item = Bytes> + use<> {
        let jobs = &self.index.directories().jobs;
        jobs.keys(keys, dir, id).into_iter()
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

    /// Returns the encoded responses that are kept to deduplicate retries, oldest first.
    pub fn stored_responses(&self) -> impl Iterator<Item = &Bytes> {
        self.dedup.responses()
    }

    /// Returns each guarded prefix with the lock that a writer must hold.
    pub fn guards(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.guards.all()
    }

    /// Returns the number of finished holds to keep; 0 if recording is disabled.
    pub fn holds_kept(&self) -> u32 {
        self.holds.count()
    }

    /// Returns the recorded holds with numbers above `after`, in the order in which they began.
    pub fn holds_after(&self, after: u64) -> impl Iterator<Item = (u64, &StoredHold)> {
        self.holds.after(after)
    }

    /// Returns the recorded holds of one lock with a number in `first..=last`, oldest first.
    pub fn holds_of(
        &self,
        lock: Bytes,
        first: u64,
        last: u64,
    ) -> impl DoubleEndedIterator<Item = (u64, &StoredHold)> {
        self.holds.of_lock(lock, first, last)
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
