//! The result of applying an entry: response or error, events, effects and changed rows.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::log::V2Event;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use crate::changes::Change;
use crate::{NotHeld, Rev, RowChange, v2};

/// The outcome of one entry.
#[derive(Debug)]
pub struct Applied {
    /// Revision of the store after the entry.
    pub revision: i64,
    /// For whoever proposed it. An error changed nothing.
    pub outcome: Result<Response, ApplyError>,
    /// The events of the revision, if the entry made one; a batch of expired leases may make several.
    pub events: Vec<Arc<RevisionEvents>>,
    /// For the lessor and the compactor.
    pub effects: Vec<Effect>,
    /// For the state store, in one atomic batch.
    pub rows: Vec<RowChange>,
}

/// What came of a call that may have been sent again.
#[derive(Clone, Debug, PartialEq)]
pub struct Remembered {
    /// What its entry said of the answer.
    pub note: Bytes,
    /// That of the entry. `None` if there was none, or it was too long.
    pub response: Option<Response>,
    /// Of the store after the entry.
    pub revision: i64,
}

/// The response message of the wire, without its outer header.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum Response {
    Put(pb::PutResponse),
    DeleteRange(pb::DeleteRangeResponse),
    Txn(pb::TxnResponse),
    Compact(pb::CompactionResponse),
    LeaseGrant(pb::LeaseGrantResponse),
    LeaseRevoke(pb::LeaseRevokeResponse),
    Alarm(pb::AlarmResponse),
    AuthEnable(pb::AuthEnableResponse),
    AuthDisable(pb::AuthDisableResponse),
    UserAdd(pb::AuthUserAddResponse),
    UserDelete(pb::AuthUserDeleteResponse),
    UserChangePassword(pb::AuthUserChangePasswordResponse),
    UserGrantRole(pb::AuthUserGrantRoleResponse),
    UserRevokeRole(pb::AuthUserRevokeRoleResponse),
    RoleAdd(pb::AuthRoleAddResponse),
    RoleDelete(pb::AuthRoleDeleteResponse),
    RoleGrantPermission(pb::AuthRoleGrantPermissionResponse),
    RoleRevokePermission(pb::AuthRoleRevokePermissionResponse),
    V2Change(Result<Arc<V2Event>, v2::Refusal>),
    /// For commands whose proposer only waits for them to be applied.
    Done,
}

/// Why an entry changed nothing. The same on every member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum ApplyError {
    #[error("key not found")]
    KeyNotFound,
    #[error("required revision has been compacted")]
    Compacted,
    #[error("required revision is a future revision")]
    FutureRevision,
    #[error("requested lease not found")]
    LeaseNotFound,
    #[error("lease already exists")]
    LeaseExists,
    #[error("database space exceeded")]
    NoSpace,
    #[error("corrupt cluster")]
    Corrupt,
    #[error("entry cannot be decoded")]
    Malformed,
    #[error("user name is empty")]
    UserEmpty,
    #[error("user name already exists")]
    UserExists,
    #[error("user name not found")]
    UserNotFound,
    #[error("role name is empty")]
    RoleEmpty,
    #[error("role name already exists")]
    RoleExists,
    #[error("role name not found")]
    RoleNotFound,
    #[error("role is not granted to the user")]
    RoleNotGranted,
    #[error("permission not given")]
    PermissionNotGiven,
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    #[error("permission denied")]
    PermissionDenied,
    #[error("invalid auth management")]
    InvalidAuthManagement,
    #[error("root user does not exist")]
    RootUserMissing,
    #[error("root user does not have root role")]
    RootRoleMissing,
    #[error("authentication is not enabled")]
    AuthNotEnabled,
    #[error("revision of auth store is old")]
    AuthRevisionOld,
    #[error("a guard asks for a lock that the request does not hold")]
    NotHeld(Arc<NotHeld>),
    #[error("nobody could obtain the lock of this guard")]
    GuardLocksOut,
    #[error("guard not found")]
    GuardNotFound,
    #[error("another request had the same name")]
    RetryDiffers,
    #[error("the request took effect before, and its answer was too long to be remembered")]
    AnswerTooLong,
}

/// What the rest of the server must do because of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A lease exists now.
    LeaseGranted {
        /// Its id.
        id: i64,
        /// Time to live.
        ttl: Duration,
    },
    /// Nobody has renewed a lease for long.
    LeaseLeft {
        /// Its id.
        id: i64,
        /// What it has left; `None` once it was renewed all the same.
        left: Option<Duration>,
    },
    /// The leases are others now, and nobody was told of what happened between.
    LeasesReplaced,
    /// Another member leads, or the same one anew.
    TermBegun,
    /// A lease is gone, and its keys with it.
    LeaseRevoked {
        /// Its id.
        id: i64,
    },
    /// History below this revision is no longer readable and can be removed.
    Compacted {
        /// The new compact revision.
        revision: i64,
    },
    /// The set of alarms changed.
    AlarmsChanged,
    /// The data of a member differ from those that a majority holds.
    DataDiffers {
        /// The member.
        member: u64,
    },
    /// A member's name, addresses or role changed.
    MembersChanged,
    /// Users, roles, or whether they count, changed.
    AuthChanged,
    /// A user is known by a token from here on.
    TokenAssigned {
        /// The user's name.
        user: String,
        /// SHA-256 of the token.
        token_hash: Bytes,
    },
    /// No earlier token of a user counts any more.
    TokensEnded {
        /// The user's name.
        user: String,
    },
    /// No earlier token counts any more.
    AllTokensEnded,
    /// Something happened to the keys of etcd's v2 API.
    V2Changed {
        /// What.
        event: Arc<V2Event>,
        /// The paths that are gone, in order.
        removed: Vec<Bytes>,
    },
    /// The keys of etcd's v2 API are others now, and nobody was told of what happened between.
    V2Replaced,
}

/// All events of one revision, in the order of their operations.
#[derive(Debug, PartialEq)]
pub struct RevisionEvents {
    /// The revision; every event of it has this `mod_revision`.
    pub revision: i64,
    /// Never empty.
    pub events: Vec<Event>,
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// PUT or DELETE.
    pub kind: EventKind,
    /// The new pair; for a DELETE only key and `mod_revision`.
    pub kv: KeyValue,
    /// The pair before, if there was one.
    pub previous: Option<Previous>,
}

impl Event {
    /// The lease that the key was attached to before, or 0.
    pub(crate) fn lease_before(&self) -> i64 {
        let before = self.previous.as_ref();
        before.map_or(0, |before| before.known.lease)
    }
}

/// The pair before a change. Its value may not be in memory.
#[derive(Clone, Debug, PartialEq)]
pub struct Previous {
    known: KeyValue,
    /// Where the value is, if it is not in `known`.
    value_at: Option<Rev>,
    bytes: u32,
}

impl Previous {
    pub(crate) fn new(change: &Change, key: Bytes, value: Option<Bytes>) -> Self {
        Self {
            value_at: value.is_none().then(|| change.rev()),
            known: change.pair(key, value.unwrap_or_default()),
            bytes: change.row_bytes,
        }
    }

    /// The pair, perhaps without its value.
    pub fn known(&self) -> &KeyValue {
        &self.known
    }

    /// Bytes of the whole pair, more or less.
    pub fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// The whole pair. `read` finds what stands at a revision, unless compaction removed it.
    pub fn pair(&self, read: impl FnOnce(Rev) -> Option<KeyValue>) -> Option<KeyValue> {
        self.value_at.map_or_else(|| Some(self.known.clone()), read)
    }
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum EventKind {
    Put,
    Delete,
}
