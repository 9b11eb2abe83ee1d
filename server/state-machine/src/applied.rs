//! The result of applying an entry: response or error, events, effects and changed rows.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::log::V2Event;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1::CountResponse;
use baton_recipes_core::counter::CounterError;
use baton_recipes_core::job_queue::JobEvent;
use baton_recipes_core::session_holds::{Ended, Entered};
use bytes::Bytes;

use crate::changes::Change;
use crate::quota_usage::QuotaExceeded;
use crate::{QueueStepOutcome, Rev, RowChange, v2};

/// The outcome of one entry.
#[derive(Debug)]
pub struct Applied {
    /// Revision of the store after the entry.
    pub revision: i64,
    /// Result for the proposer. An error means that nothing changed.
    pub outcome: Result<Response, ApplyError>,
    /// The events of the revision, if the entry made one; a batch of expired leases or a queue step may make several.
    pub events: Vec<Arc<RevisionEvents>>,
    /// For the lessor, the compactor and the metrics.
    pub effects: Vec<Effect>,
    /// For the state store, in one atomic batch.
    pub rows: Vec<RowChange>,
}

/// The stored result of a deduplicated call.
#[derive(Clone, Debug, PartialEq)]
pub struct Remembered {
    /// The note from the call's entry, used to rebuild the call's response.
    pub note: Bytes,
    /// The entry's response. `None` if there was none or it was too large to store.
    pub response: Option<Response>,
    /// Store revision after the entry.
    pub revision: i64,
}

/// The protobuf response, without its outer header.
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
    QueueStep(Box<QueueStepOutcome>),
    Count(CountResponse),
    AcquireHold(Box<Entered>),
    ReleaseHold(Ended),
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
    #[error("a write guard requires a lock that the request does not hold")]
    NotHeld(Arc<NotHeld>),
    #[error("the write guard would prevent any client from acquiring its lock")]
    GuardLocksOut,
    #[error("guard not found")]
    GuardNotFound,
    #[error("quota exceeded: {0}")]
    QuotaExceeded(Arc<QuotaExceeded>),
    #[error("queue {0:?} has no room for the follow-ups")]
    QueueFull(Arc<str>),
    #[error("{0}")]
    InvalidPush(Arc<str>),
    #[error("the counter would overflow, or holds a non-integer value")]
    Counter(Arc<CounterError>),
    #[error("quota not found")]
    QuotaNotFound,
    #[error("too many quotas")]
    TooManyQuotas,
    #[error("the request ID was already used for a different request")]
    RetryDiffers,
    #[error(
        "the request was already applied, but its response was too large to keep for deduplication"
    )]
    ResponseTooLong,
    /// The request is a retry, and the first response is no longer stored.
    #[error("the request was already applied, but its response is no longer stored")]
    ResponseEvicted,
}

/// A side effect of an applied entry, which the rest of the server must carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A lease was granted.
    LeaseGranted {
        /// Lease ID.
        id: i64,
        /// Time to live.
        ttl: Duration,
    },
    /// A checkpoint of the remaining TTL of a lease that has not been renewed for a long time.
    LeaseLeft {
        /// Lease ID.
        id: i64,
        /// Remaining TTL, or `None` if the lease has since been renewed.
        left: Option<Duration>,
    },
    /// The lease table was replaced, without effects for the individual changes.
    LeasesReplaced,
    /// A new Raft term began, with the same leader or a different one.
    TermBegun,
    /// A lease was revoked and its keys were deleted.
    LeaseRevoked {
        /// Lease ID.
        id: i64,
    },
    /// The binding of a session was set, changed or removed.
    SessionBound {
        /// Lease ID.
        id: i64,
    },
    /// History below this revision is no longer readable and can be removed.
    Compacted {
        /// The new compact revision.
        revision: i64,
    },
    /// The set of alarms changed.
    AlarmsChanged,
    /// A member has diverged from the majority.
    DataDiffers {
        /// The member.
        member: u64,
    },
    /// A member's name, addresses or role changed.
    MembersChanged,
    /// Users, roles or rate limits changed, or authentication was enabled or disabled.
    AuthChanged,
    /// An auth token was issued to a user.
    TokenAssigned {
        /// The user's name.
        user: String,
        /// SHA-256 of the token.
        token_hash: Bytes,
    },
    /// One auth token was invalidated.
    TokenRevoked {
        /// As in [`TokenAssigned`](Self::TokenAssigned).
        token_hash: Bytes,
    },
    /// All of a user's existing tokens were invalidated.
    TokensEnded {
        /// The user's name.
        user: String,
    },
    /// All existing tokens were invalidated.
    AllTokensEnded,
    /// A queue step changed jobs.
    JobsChanged {
        /// The name of their queue.
        queue: String,
        /// The events of each job.
        events: Vec<JobEvent>,
    },
    /// The v2 store changed.
    V2Changed {
        /// The change.
        event: Arc<V2Event>,
        /// The removed paths, in order.
        removed: Vec<Bytes>,
    },
    /// The v2 store was replaced, without effects for the individual changes.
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

/// The key-value pair before a change. Its value may not be in memory.
#[derive(Clone, Debug, PartialEq)]
pub struct Previous {
    known: KeyValue,
    /// Location of the value in the archive, if `known` lacks it.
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

    /// Approximate size of the whole pair in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Returns the whole pair. `read` loads the pair at a revision, or returns `None` if it was compacted.
    pub fn pair(&self, read: impl FnOnce(Rev) -> Option<KeyValue>) -> Option<KeyValue> {
        self.value_at.map_or_else(|| Some(self.known.clone()), read)
    }
}

/// The kind of change to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum EventKind {
    Put,
    Delete,
}

/// The exclusive holder of a lock, or the leader of an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The holder's key.
    pub key: Bytes,
    /// Create revision of the key.
    pub fencing_token: i64,
}

/// Why a guard refused a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotHeld {
    /// The guarded prefix.
    pub prefix: Bytes,
    /// The lock that has to be held.
    pub lock: Bytes,
    /// The current holder, if the caller is permitted to see it.
    pub holder: Option<Holder>,
    /// Whether the lock is free.
    pub is_free: bool,
    /// The fencing tokens that came with the request.
    pub given: Vec<i64>,
}

/// Side effects of applying an entry, apart from the change to the state itself.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub events: Vec<Arc<RevisionEvents>>,
    pub effects: Vec<Effect>,
    pub rows: Vec<RowChange>,
}
