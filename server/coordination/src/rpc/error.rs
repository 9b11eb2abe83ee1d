//! Maps every RPC error to its gRPC code, message and reason.
//!
//! The codes are API. So are etcd's messages, which etcd clients match verbatim. Baton's own messages start with `baton: ` and may
//! be reworded, except where a comment names a part that a program matches. New clients should use [`RpcError::reason`] instead.
//! For `baton.v1`, [`subject`](super::subject) adds the resource to a message.

use std::sync::Arc;

use baton_proto::peer::MemberRefusal;
use baton_proto::v1::error::Reason;
use baton_recipes_core::counter::CounterError;
use baton_recipes_core::name::NameError;
use baton_recipes_core::resource::session_denial;
use baton_state_machine::{ApplyError, NotHeld, QUOTAS_MAX, QuotaExceeded};
use batond_base::auth::PasswordError;
use batond_base::payload::NoMemory;
use batond_replication::core::admission::NoSpace;
use batond_replication::core::scan::ScanError;
use batond_replication::core::{MembersError, ProposeError, ReadError};
use tonic::{Code, Status};

use super::reason::with_reason;

/// Maximum number of characters of an invalid name that an error quotes. Clients limit the size of gRPC trailers.
const QUOTED_CHARS_MAX: usize = 200;

/// Every error that this server's RPCs return.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum RpcError {
    // Invalid requests.
    KeyNotProvided,
    KeyNotFound,
    ValueProvided,
    LeaseProvided,
    TooManyOps,
    /// A multi-lock with this many locks.
    TooManyLocks(usize),
    DuplicateKey,
    InvalidSortOption,
    InvalidClientApiVersion,
    RequestTooLarge,
    LeaseTtlTooLarge,
    LeaderNotProvided,
    MalformedFencingToken,
    MalformedRequestId,
    RetryReadsHistory,
    /// A field's value breaks a rule. The text names the field, the value and the rule.
    InvalidField(Arc<str>),
    MissingHoldTarget,
    NoElection,
    InvalidName,
    ReservedName(Arc<str>),
    InvalidPrefix,
    InvalidLimit,
    NoAddress,
    InapplicableOption,
    FollowLimitExceeded,
    TooLargeToWatch,
    InvalidQuota(Arc<str>),
    InvalidSchedule(Arc<str>),
    DelayInGroup,
    InvalidQueueRequest(Arc<str>),
    InvalidRate(Arc<str>),
    InvalidSessionRequest(Arc<str>),
    InvalidShardRequest(Arc<str>),
    InvalidListRequest(Arc<str>),
    NotFound(Arc<str>),
    /// A run-once task with this name.
    InvalidTask(Arc<str>),
    RangeStreamSorted,
    RangeStreamFiltered,
    DowngradeFormat,
    DowngradeTarget,
    UnknownMethod,
    // Conflicts with the stored state.
    Compacted,
    FutureRevision,
    LeaseNotFound,
    LeaseExists,
    NoSpace,
    Corrupt,
    MutexExpired,
    ElectionExpired,
    ElectionNotLeader,
    ElectionNoLeader,
    AlreadyHeld,
    NoAvailableJob,
    /// A retry of the same call has arrived and gets the response instead.
    SupersededByRetry,
    JobNotHeld,
    JobNotFound,
    /// A queue's keys do not follow its layout.
    InvalidQueueKeys(Arc<str>),
    /// A call failed with this message after some of its writes took effect.
    PartlyApplied(Arc<str>),
    NotHeld(Arc<NotHeld>),
    /// The lock of a run-once task is not held with this fencing token.
    TaskNotHeld(i64),
    GuardLocksOut,
    GuardNotFound,
    QuotaExceeded(Arc<QuotaExceeded>),
    QuotaNotFound,
    TooManyQuotas,
    /// The fencing token of the session's other call.
    AlreadyInWaitQueue(i64),
    Deadlock(Arc<str>),
    /// The start of the stored value.
    NotAnInteger(Arc<str>),
    /// The amount to add.
    CounterOverflow(i64),
    LatchCountMissing,
    LatchCountMismatch {
        stored: u32,
        requested: u32,
    },
    TooManyPermits,
    SemaphoreInUse,
    InvalidStoredLimit,
    /// A foreign key blocks a wait queue. The text names the key and the remedy.
    NameCollision(Arc<str>),
    TokenNotFound,
    StaleLeaderToken,
    NoSuccessor,
    RetryDiffers,
    ResponseTooLong,
    ResponseEvicted,
    /// This member is unhealthy, and ends its streams.
    OutOfService,
    /// This member is unhealthy, and did not start the call.
    RefusedOutOfService,
    /// This member has no room for another session or stream.
    MemberFull,
    /// This member has no room for another watcher.
    TooManyWatchers,
    /// The response cannot fit into this member's memory.
    ResponseTooLarge,
    /// Other requests and responses fill this member's memory.
    MemoryBusy,
    QueueFull,
    /// A later part of a PushJobs call failed, with this code and description.
    PartlyPushed(Code, Arc<str>),
    ShardGroupNotFound(Arc<str>),
    ShardNotFound(Arc<str>),
    ShardGroupInUse,
    TooManyWorkers,
    /// The session has retired this hold ID.
    StaleHoldId(u64),
    /// The session's hold with this ID is for another resource.
    HoldIdInUse(u64),
    /// Another hold of the session has the candidate's key.
    AlreadyCandidate,
    // Requests sent to the wrong member.
    NotLeader,
    NotForLearner,
    BadLeaderTransferee,
    // Rejected membership changes.
    MemberUrlsInvalid,
    MemberNotFound,
    MemberExists,
    PeerUrlExists,
    NotEnoughStarted,
    UnhealthyCluster,
    TooManyLearners,
    NotALearner,
    LearnerNotReady,
    ObserverNotPromotable,
    AutopilotOff,
    // Failures that a retry may resolve.
    /// The call was rejected because the member has no leader.
    NoLeader,
    /// A call in progress was ended because the member has lost its leader.
    LeaderLost,
    Stopped,
    TooManyRequests,
    AwaitingLeader,
    AwaitingOldHolder,
    RateLimited(Arc<str>),
    Timeout,
    TimeoutLeaderFailed,
    TimeoutConnectionLost,
    TimeoutLeaderTransfer,
    /// The state store lost rows, or snapshots replaced the state too often during the request.
    HistoryLost,
    /// The Raft log has an entry that this release cannot decode.
    MalformedEntry,
    /// The state store failed during defragmentation.
    ReclaimFailed,
    /// The disk has no room for a defragmentation.
    ReclaimNeedsSpace,
    /// The state store failed during a backup.
    BackupFailed,
    MembersTooOld,
    /// A member runs the previous release, which lacks the field with this name.
    UpgradeUnfinished(&'static str),
    ClusterVersionUnknown,
    DowngradeNotEnabled,
    // Authentication and authorization.
    InvalidAuthToken,
    AuthFailed,
    NoPasswordUser,
    PasswordTooLong,
    /// The call has no credentials.
    UserEmpty,
    /// The user to be added has no name.
    NewUserEmpty,
    UserExists,
    UserNotFound,
    RoleEmpty,
    RoleExists,
    RoleNotFound,
    RoleNotGranted,
    PermissionNotGiven,
    PermissionNotGranted,
    PermissionDenied,
    /// The user with this name may not write session keys.
    SessionDenied(Arc<str>),
    InvalidAuthManagement,
    RootUserMissing,
    RootRoleMissing,
    AuthNotEnabled,
    AuthRevisionOld,
    VerifyOnly,
    // Stream termination.
    WatchCanceled,
}

impl RpcError {
    /// Returns the error for a `name` that is not a valid key segment. `field` describes the name, such as "queue name".
    pub(crate) fn invalid_segment(field: &str, name: &str, error: NameError) -> Self {
        Self::invalid_name(field, name, error, "contain")
    }

    /// Like [`invalid_segment`](Self::invalid_segment), for a name that may contain slashes except at its end.
    pub(crate) fn invalid_path(field: &str, name: &str, error: NameError) -> Self {
        Self::invalid_name(field, name, error, "end with")
    }

    /// Returns the error for a counter or latch whose key holds `value`. A status travels in a header, so the value is shortened.
    pub(crate) fn not_an_integer(value: &[u8]) -> Self {
        const SHOWN_MAX: usize = 64;
        let start = String::from_utf8_lossy(&value[..value.len().min(SHOWN_MAX)]);
        let ellipsis = if value.len() > SHOWN_MAX { "..." } else { "" };
        Self::NotAnInteger(format!("{start}{ellipsis}").into())
    }

    /// Returns the error for a `value` of `field` that exceeds `max`.
    pub(crate) fn too_large(field: &str, value: u32, max: impl Into<u32>) -> Self {
        Self::InvalidField(format!("`{field}` {value} must be at most {}", max.into()).into())
    }

    fn invalid_name(field: &str, name: &str, error: NameError, verb: &str) -> Self {
        let why = match error {
            NameError::Empty => format!("{field} must not be empty"),
            NameError::Slash => {
                let quoted: String = name.chars().take(QUOTED_CHARS_MAX).collect();
                let more = if quoted.len() < name.len() { "..." } else { "" };
                format!("{field} {quoted:?}{more} must not {verb} \"/\"")
            }
        };
        Self::InvalidField(why.into())
    }

    /// Returns the gRPC code and message. A message that depends on the request is returned in its short form.
    pub fn wire(&self) -> (Code, &'static str) {
        use Code::{
            Aborted, AlreadyExists, Cancelled, DataLoss, FailedPrecondition, Internal,
            InvalidArgument, NotFound, OutOfRange, PermissionDenied, ResourceExhausted,
            Unauthenticated, Unavailable, Unimplemented, Unknown,
        };
        match self {
            Self::KeyNotProvided => (InvalidArgument, "etcdserver: key is not provided"),
            Self::KeyNotFound => (InvalidArgument, "etcdserver: key not found"),
            Self::ValueProvided => (InvalidArgument, "etcdserver: value is provided"),
            Self::LeaseProvided => (InvalidArgument, "etcdserver: lease is provided"),
            Self::TooManyOps => (
                InvalidArgument,
                "etcdserver: too many operations in txn request",
            ),
            Self::TooManyLocks(_) => (
                InvalidArgument,
                "baton: too many locks in `lock` and `also`",
            ),
            Self::DuplicateKey => (
                InvalidArgument,
                "etcdserver: duplicate key given in txn request",
            ),
            Self::InvalidSortOption => (InvalidArgument, "etcdserver: invalid sort option"),
            Self::InvalidClientApiVersion => {
                (InvalidArgument, "etcdserver: invalid client api version")
            }
            Self::RequestTooLarge => (InvalidArgument, "etcdserver: request is too large"),
            Self::LeaseTtlTooLarge => (OutOfRange, "etcdserver: too large lease TTL"),
            Self::LeaderNotProvided => (Unknown, "\"leader\" field must be provided"),
            Self::MalformedFencingToken => (
                InvalidArgument,
                "baton: baton-fencing-token metadata must be a positive decimal integer: send the token from the Lock response, \
                 or omit it",
            ),
            Self::MalformedRequestId => (
                InvalidArgument,
                "baton: baton-request-id metadata must be 1 to 64 bytes long, such as a UUID",
            ),
            Self::RetryReadsHistory => (
                InvalidArgument,
                "baton: a transaction with a baton-request-id cannot read past revisions: read them in a separate request",
            ),
            Self::MissingHoldTarget => (
                InvalidArgument,
                "baton: the request names no resource: set one of `lock`, `semaphore`, `election`, `queue`, `service`, `group` \
                 or `once`",
            ),
            Self::NoElection => (
                InvalidArgument,
                "baton: `election` is required: only leadership can be handed over",
            ),
            Self::InvalidName => (
                InvalidArgument,
                "baton: the name must not be empty or end with \"/\"",
            ),
            Self::ReservedName(_) => (
                InvalidArgument,
                "baton: names under baton.recipes/ are reserved",
            ),
            Self::InvalidPrefix => (
                InvalidArgument,
                "baton: the `prefix` and the `lock` of a write guard must each be 1 to 4096 bytes long",
            ),
            Self::InvalidLimit => (
                InvalidArgument,
                "baton: the `limit` of a semaphore must be at least 1",
            ),
            Self::NoAddress => (
                InvalidArgument,
                "baton: `instance.address` is required: use an address such as 10.0.0.7:8080",
            ),
            Self::InapplicableOption => (
                InvalidArgument,
                "baton: an option does not apply to this kind of resource: `read` and `also` apply only to locks, `permits` and \
                 `limit` to semaphores, `priority` to elections, `attempts` to queues, `instance` to services, and `member` to \
                 groups; `time_limit_ms` does not apply to services or groups",
            ),
            Self::TooLargeToWatch => (
                FailedPrecondition,
                "baton: cannot watch a service or group with more than 100000 keys, counting those of nested names: split it into \
                 several names",
            ),
            Self::FollowLimitExceeded => (
                InvalidArgument,
                "baton: the prefix has more than 1000 keys or 1 MiB of data, which is too much to follow: use a watch",
            ),
            Self::DelayInGroup => (
                InvalidArgument,
                "baton: a job cannot have both a group and a delay, because a group's jobs run in order: omit one of the two",
            ),
            Self::InvalidRate(_) => (InvalidArgument, "baton: invalid rate limiter request"),
            Self::InvalidTask(_) => (InvalidArgument, "baton: invalid task name"),
            Self::TaskNotHeld(_) => (FailedPrecondition, "baton: the task's lock is not held"),
            Self::RangeStreamSorted => (
                Unimplemented,
                "RangeStream does not support custom sort orders",
            ),
            Self::RangeStreamFiltered => (
                Unimplemented,
                "RangeStream does not support revision filters",
            ),
            Self::DowngradeFormat => (
                InvalidArgument,
                "etcdserver: wrong downgrade target version format",
            ),
            Self::DowngradeTarget => (
                InvalidArgument,
                "etcdserver: invalid downgrade target version",
            ),
            Self::UnknownMethod => (Unknown, "etcdserver: unknown method"),
            Self::Compacted => (
                OutOfRange,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            Self::FutureRevision => (
                OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            Self::LeaseNotFound => (NotFound, "etcdserver: requested lease not found"),
            Self::LeaseExists => (FailedPrecondition, "etcdserver: lease already exists"),
            Self::NoSpace => (
                ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
            Self::Corrupt => (DataLoss, "etcdserver: corrupt cluster"),
            Self::MutexExpired => (Unknown, "mutex: session is expired"),
            Self::ElectionExpired => (Unknown, "election: session is expired"),
            Self::ElectionNotLeader => (Unknown, "election: not leader"),
            Self::ElectionNoLeader => (Unknown, "election: no leader"),
            Self::AlreadyHeld => (Aborted, "baton: somebody else holds it"),
            Self::NoAvailableJob => (Aborted, "baton: no job is free"),
            Self::SupersededByRetry => (
                Aborted,
                "baton: this call was superseded by a retry of the same request, which receives the response",
            ),
            // `batonctl queue extend` matches "fencing token".
            Self::JobNotHeld => (
                FailedPrecondition,
                "baton: the job is not claimed with this fencing token: it was acknowledged, returned to the queue or claimed \
                 by another worker",
            ),
            Self::NotHeld(_) => (
                FailedPrecondition,
                "baton: a write guard requires a lock that this request does not hold",
            ),
            Self::GuardLocksOut => (
                FailedPrecondition,
                "baton: the write guard would prevent any client from acquiring its lock, because writing the lock's own keys \
                 (NAME/...) would require the lock. Choose another lock name, such as locks/NAME",
            ),
            // The chaos tests match "baton-request-id".
            Self::RetryDiffers => (
                FailedPrecondition,
                "baton: this baton-request-id was already used for a different request: give each request a unique ID",
            ),
            Self::ResponseEvicted => (
                AlreadyExists,
                "baton: this request was already applied, but its response is no longer stored",
            ),
            Self::MemberFull => (
                Unavailable,
                "baton: this member has no room for more sessions or streams: use another endpoint, and see `batonctl status`",
            ),
            Self::TooManyWatchers => (
                ResourceExhausted,
                "baton: this member has no memory for more watchers: cancel unused watchers, or \
                 raise --memory-limit-bytes",
            ),
            Self::ResponseTooLarge => (
                ResourceExhausted,
                "baton: the response would not fit into this member's memory: read in pages, \
                 omit `prev_kv`, or raise --memory-limit-bytes",
            ),
            Self::MemoryBusy => (ResourceExhausted, baton_proto::MEMORY_BUSY),
            Self::OutOfService | Self::RefusedOutOfService => (
                Unavailable,
                "baton: this member is unhealthy and out of service: use another endpoint, and see `batonctl status`",
            ),
            Self::ResponseTooLong => (
                AlreadyExists,
                "baton: this request was already applied, but its response was too large to keep for deduplication",
            ),
            Self::InvalidQueueRequest(_) => (InvalidArgument, "baton: invalid request"),
            Self::JobNotFound => (
                NotFound,
                "baton: job not found: it was acknowledged, cancelled or never pushed",
            ),
            Self::InvalidQueueKeys(_) => (FailedPrecondition, "baton: cannot read the queue"),
            Self::PartlyApplied(_) => (Unknown, "baton: the call was only partially applied"),
            Self::GuardNotFound => (
                NotFound,
                "baton: no write guard is set on exactly this prefix",
            ),
            Self::InvalidQuota(_) => (InvalidArgument, "baton: invalid quota"),
            Self::InvalidSchedule(_) => (InvalidArgument, "baton: invalid schedule"),
            // `baton-client` matches these two as prefixes.
            Self::QuotaExceeded(_) => (ResourceExhausted, "baton: quota exceeded"),
            Self::RateLimited(_) => (ResourceExhausted, "baton: rate limit exceeded"),
            Self::AwaitingOldHolder => (Unavailable, baton_proto::AWAITING_OLD_HOLDER),
            Self::AwaitingLeader => (
                Unavailable,
                "baton: the cluster is waiting for a leader; retry on the same connection",
            ),
            Self::QuotaNotFound => (
                NotFound,
                "baton: no quota is set on exactly this prefix, queue or user",
            ),
            Self::TooManyQuotas => (FailedPrecondition, "baton: too many quotas"),
            Self::AlreadyInWaitQueue(_) => (
                FailedPrecondition,
                "baton: this session already holds or is waiting for this lock or election",
            ),
            Self::Deadlock(_) => (Aborted, "baton: this session would wait for itself"),
            Self::NotAnInteger(_) => (
                FailedPrecondition,
                "baton: the key of this counter or latch holds the non-integer value",
            ),
            Self::CounterOverflow(_) => (OutOfRange, "baton: counter overflow"),
            Self::LatchCountMissing => (
                FailedPrecondition,
                "baton: the latch has no count yet: set `count` to the number of participants",
            ),
            Self::LatchCountMismatch { .. } => (FailedPrecondition, "baton: latch count mismatch"),
            Self::SemaphoreInUse => (
                FailedPrecondition,
                "baton: the semaphore has holders or waiters: delete it once they have released it",
            ),
            Self::TooManyPermits => (
                FailedPrecondition,
                "baton: `permits` exceeds the semaphore's limit: request fewer permits, or raise the limit",
            ),
            Self::NameCollision(_) => (FailedPrecondition, "baton: name collision"),
            Self::InvalidStoredLimit => (
                FailedPrecondition,
                "baton: the semaphore's stored limit is not a valid number: set the limit again",
            ),
            Self::TokenNotFound => (
                FailedPrecondition,
                "baton: no holder or waiter has this fencing token",
            ),
            Self::StaleLeaderToken => (FailedPrecondition, "election: not leader"),
            Self::NoSuccessor => (
                FailedPrecondition,
                "baton: cannot hand over leadership: the successor must be a candidate that campaigns with a priority, and no \
                 candidate without a priority may be waiting",
            ),
            Self::PartlyPushed(code, _) => (*code, "baton: push incomplete"),
            Self::InvalidField(_)
            | Self::InvalidSessionRequest(_)
            | Self::InvalidShardRequest(_)
            | Self::InvalidListRequest(_) => (InvalidArgument, "baton: invalid request"),
            Self::NotFound(_) => (NotFound, "baton: not found"),
            Self::ShardGroupNotFound(_) => (NotFound, "baton: shard group not found"),
            Self::ShardNotFound(_) => (NotFound, "baton: shard not found"),
            Self::ShardGroupInUse => (
                FailedPrecondition,
                "baton: the shard group still has workers or owners; stop its workers first",
            ),
            Self::TooManyWorkers => (FailedPrecondition, "baton: too many workers"),
            Self::AlreadyCandidate => (
                FailedPrecondition,
                "baton: the session is already a candidate in this election with this priority; release that hold first",
            ),
            Self::StaleHoldId(_) => (Aborted, "baton: stale hold ID"),
            Self::HoldIdInUse(_) => (FailedPrecondition, "baton: hold ID in use"),
            Self::SessionDenied(_) => (PermissionDenied, "baton: permission denied"),
            // `baton-recipes` matches the prefix "baton: the queue has no room".
            Self::QueueFull => (
                ResourceExhausted,
                "baton: the queue has no room: the push would exceed the capacity set in the queue's policy or in the request",
            ),
            Self::NotLeader => (FailedPrecondition, "etcdserver: not leader"),
            Self::NotForLearner => (
                FailedPrecondition,
                "etcdserver: rpc not supported for learner",
            ),
            Self::BadLeaderTransferee => (FailedPrecondition, "etcdserver: bad leader transferee"),
            Self::MemberUrlsInvalid => {
                (InvalidArgument, "etcdserver: given member URLs are invalid")
            }
            Self::MemberNotFound => (NotFound, "etcdserver: member not found"),
            Self::MemberExists => (FailedPrecondition, "etcdserver: member ID already exist"),
            Self::PeerUrlExists => (FailedPrecondition, "etcdserver: Peer URLs already exists"),
            // etcd declares FailedPrecondition but sends Unknown; clients match the message.
            Self::NotEnoughStarted => (
                Unknown,
                "etcdserver: re-configuration failed due to not enough started members",
            ),
            Self::UnhealthyCluster => (Unavailable, "etcdserver: unhealthy cluster"),
            Self::TooManyLearners => (
                FailedPrecondition,
                "etcdserver: too many learner members in cluster",
            ),
            Self::NotALearner => (
                FailedPrecondition,
                "etcdserver: can only promote a learner member",
            ),
            Self::AutopilotOff => (
                FailedPrecondition,
                "baton: the leader runs without --autopilot: turn it on for all members, or use `batonctl member add` and \
                 `batonctl member remove`",
            ),
            Self::ObserverNotPromotable => (
                FailedPrecondition,
                "baton: an observer cannot be promoted: remove it, then add it as a voting member",
            ),
            Self::LearnerNotReady => (
                FailedPrecondition,
                "etcdserver: can only promote a learner member which is in sync with leader",
            ),
            Self::NoLeader | Self::LeaderLost => (Unavailable, "etcdserver: no leader"),
            Self::Stopped => (Unavailable, "etcdserver: server stopped"),
            // etcd declares ResourceExhausted but sends Unknown; clients match the message.
            Self::TooManyRequests => (Unknown, "etcdserver: too many requests"),
            Self::Timeout => (Unavailable, "etcdserver: request timed out"),
            Self::TimeoutLeaderFailed => (
                Unavailable,
                "etcdserver: request timed out, possibly due to previous leader failure",
            ),
            Self::TimeoutConnectionLost => (
                Unavailable,
                "etcdserver: request timed out, possibly due to connection lost",
            ),
            Self::TimeoutLeaderTransfer => (
                Unknown,
                "etcdserver: request timed out, leader transfer took too long",
            ),
            Self::HistoryLost => (
                Unavailable,
                "baton: this member cannot read part of its history; try another member",
            ),
            Self::MalformedEntry => (
                Internal,
                "baton: the log entry of this request cannot be decoded",
            ),
            Self::ReclaimNeedsSpace => (
                FailedPrecondition,
                "baton: not enough free disk space to defragment: the member needs room for a copy of its live data. Free some \
                 space or compact more history, then retry",
            ),
            Self::ReclaimFailed => (
                Internal,
                "baton: the state store failed while defragmenting; see the member's log",
            ),
            Self::BackupFailed => (
                Internal,
                "baton: cannot read the state store for a backup; see the member's log",
            ),
            Self::MembersTooOld => (
                FailedPrecondition,
                "baton: the cluster's feature level is too low for writes, because a member last \
                 ran a release before 0.1.5. Start every member on 0.1.5 or later, or remove those \
                 that are gone with `batonctl member remove`",
            ),
            Self::UpgradeUnfinished(_) => (
                FailedPrecondition,
                "baton: the cluster's feature level is too low",
            ),
            Self::ClusterVersionUnknown => (
                FailedPrecondition,
                "etcdserver: cluster version not found during downgrade",
            ),
            Self::DowngradeNotEnabled => (
                Unimplemented,
                "baton: a downgrade needs no preparation: restart the members one at a time with the older release. A member \
                 exits with an error if its data uses features that the older release does not support",
            ),
            Self::InvalidAuthToken => (Unauthenticated, "etcdserver: invalid auth token"),
            Self::AuthFailed => (
                InvalidArgument,
                "etcdserver: authentication failed, invalid user ID or password",
            ),
            Self::NoPasswordUser => (
                Unknown,
                "auth: authentication failed, password was given for no password user",
            ),
            Self::PasswordTooLong => (
                InvalidArgument,
                "baton: the password is longer than 72 bytes, the limit of bcrypt",
            ),
            Self::UserEmpty | Self::NewUserEmpty => {
                (InvalidArgument, "etcdserver: user name is empty")
            }
            Self::UserExists => (FailedPrecondition, "etcdserver: user name already exists"),
            Self::UserNotFound => (FailedPrecondition, "etcdserver: user name not found"),
            Self::RoleEmpty => (InvalidArgument, "etcdserver: role name is empty"),
            Self::RoleExists => (FailedPrecondition, "etcdserver: role name already exists"),
            Self::RoleNotFound => (FailedPrecondition, "etcdserver: role name not found"),
            Self::RoleNotGranted => (
                FailedPrecondition,
                "etcdserver: role is not granted to the user",
            ),
            Self::PermissionNotGiven => (InvalidArgument, "etcdserver: permission not given"),
            Self::PermissionNotGranted => (
                FailedPrecondition,
                "etcdserver: permission is not granted to the role",
            ),
            Self::PermissionDenied => (PermissionDenied, "etcdserver: permission denied"),
            Self::InvalidAuthManagement => (InvalidArgument, "etcdserver: invalid auth management"),
            Self::RootUserMissing => (FailedPrecondition, "etcdserver: root user does not exist"),
            Self::RootRoleMissing => (
                FailedPrecondition,
                "etcdserver: root user does not have root role",
            ),
            Self::AuthNotEnabled => (
                FailedPrecondition,
                "etcdserver: authentication is not enabled",
            ),
            Self::AuthRevisionOld => (InvalidArgument, "etcdserver: revision of auth store is old"),
            Self::VerifyOnly => (
                Unknown,
                "auth: token signing attempted with verify-only key",
            ),
            Self::WatchCanceled => (Cancelled, "etcdserver: watch canceled"),
        }
    }

    /// Returns the reason. `Unavailable` and `Overloaded` promise that the call had no effect, so an error that can also follow a
    /// proposal must be `OutcomeUnknown`.
    pub fn reason(&self) -> Reason {
        match self {
            Self::KeyNotProvided
            | Self::ValueProvided
            | Self::LeaseProvided
            | Self::TooManyOps
            | Self::TooManyLocks(_)
            | Self::DuplicateKey
            | Self::InvalidSortOption
            | Self::InvalidClientApiVersion
            | Self::RequestTooLarge
            | Self::LeaseTtlTooLarge
            | Self::LeaderNotProvided
            | Self::MalformedFencingToken
            | Self::MalformedRequestId
            | Self::RetryReadsHistory
            | Self::InvalidField(_)
            | Self::MissingHoldTarget
            | Self::NoElection
            | Self::InvalidName
            | Self::ReservedName(_)
            | Self::InvalidPrefix
            | Self::InvalidLimit
            | Self::NoAddress
            | Self::InapplicableOption
            | Self::FollowLimitExceeded
            | Self::TooLargeToWatch
            | Self::InvalidQuota(_)
            | Self::InvalidSchedule(_)
            | Self::DelayInGroup
            | Self::InvalidQueueRequest(_)
            | Self::InvalidRate(_)
            | Self::InvalidSessionRequest(_)
            | Self::InvalidShardRequest(_)
            | Self::InvalidListRequest(_)
            | Self::InvalidTask(_)
            | Self::DowngradeFormat
            | Self::DowngradeTarget
            | Self::GuardLocksOut
            | Self::MemberUrlsInvalid
            | Self::PasswordTooLong
            | Self::NewUserEmpty
            | Self::RoleEmpty
            | Self::PermissionNotGiven
            | Self::InvalidAuthManagement => Reason::InvalidArgument,
            Self::KeyNotFound
            | Self::ElectionNoLeader
            | Self::JobNotFound
            | Self::NotFound(_)
            | Self::ShardGroupNotFound(_)
            | Self::ShardNotFound(_)
            | Self::GuardNotFound
            | Self::QuotaNotFound
            | Self::MemberNotFound
            | Self::UserNotFound
            | Self::RoleNotFound => Reason::NotFound,
            Self::Compacted
            | Self::FutureRevision
            | Self::LeaseExists
            | Self::InvalidQueueKeys(_)
            | Self::TooManyQuotas
            | Self::TooManyWorkers
            | Self::ShardGroupInUse
            | Self::AlreadyInWaitQueue(_)
            | Self::NotAnInteger(_)
            | Self::CounterOverflow(_)
            | Self::LatchCountMissing
            | Self::LatchCountMismatch { .. }
            | Self::TooManyPermits
            | Self::SemaphoreInUse
            | Self::InvalidStoredLimit
            | Self::NameCollision(_)
            | Self::NoSuccessor
            | Self::RetryDiffers
            | Self::HoldIdInUse(_)
            | Self::AlreadyCandidate
            | Self::BadLeaderTransferee
            | Self::MemberExists
            | Self::PeerUrlExists
            | Self::NotEnoughStarted
            | Self::TooManyLearners
            | Self::NotALearner
            | Self::LearnerNotReady
            | Self::ObserverNotPromotable
            | Self::AutopilotOff
            | Self::UserExists
            | Self::RoleExists
            | Self::RoleNotGranted
            | Self::PermissionNotGranted
            | Self::RootUserMissing
            | Self::RootRoleMissing => Reason::Conflict,
            Self::AlreadyHeld | Self::NoAvailableJob => Reason::Busy,
            Self::Deadlock(_) => Reason::Deadlock,
            Self::LeaseNotFound | Self::MutexExpired | Self::ElectionExpired => {
                Reason::SessionExpired
            }
            Self::StaleHoldId(_) => Reason::StaleHoldId,
            Self::ElectionNotLeader
            | Self::JobNotHeld
            | Self::NotHeld(_)
            | Self::TaskNotHeld(_)
            | Self::TokenNotFound
            | Self::StaleLeaderToken => Reason::NotHeld,
            Self::InvalidAuthToken | Self::UserEmpty | Self::AuthRevisionOld => {
                Reason::Unauthenticated
            }
            Self::AuthFailed | Self::NoPasswordUser => Reason::AuthFailed,
            Self::AuthNotEnabled => Reason::AuthNotEnabled,
            Self::PermissionDenied | Self::SessionDenied(_) => Reason::PermissionDenied,
            // Each of these is returned before anything is proposed, or by a state machine that changed nothing.
            Self::NoLeader
            | Self::RefusedOutOfService
            | Self::MemberFull
            | Self::NotLeader
            | Self::NotForLearner
            | Self::UnhealthyCluster
            | Self::ClusterVersionUnknown
            | Self::Corrupt
            | Self::VerifyOnly => Reason::Unavailable,
            // A call can read after it has written, so a failed read does not prove that the call had no effect.
            Self::Timeout
            | Self::TimeoutLeaderFailed
            | Self::TimeoutConnectionLost
            | Self::TimeoutLeaderTransfer
            | Self::LeaderLost
            | Self::OutOfService
            | Self::Stopped
            | Self::HistoryLost
            | Self::WatchCanceled
            | Self::PartlyPushed(Code::Unavailable, _) => Reason::OutcomeUnknown,
            Self::TooManyRequests
            | Self::RateLimited(_)
            | Self::MemoryBusy
            | Self::AwaitingLeader
            | Self::AwaitingOldHolder => Reason::Overloaded,
            Self::NoSpace
            | Self::QuotaExceeded(_)
            | Self::ReclaimNeedsSpace
            | Self::TooManyWatchers
            | Self::ResponseTooLarge => Reason::QuotaExceeded,
            Self::QueueFull => Reason::QueueFull,
            Self::RangeStreamSorted
            | Self::RangeStreamFiltered
            | Self::UnknownMethod
            | Self::MembersTooOld
            | Self::UpgradeUnfinished(_)
            | Self::DowngradeNotEnabled => Reason::Unsupported,
            Self::SupersededByRetry => Reason::Superseded,
            Self::ResponseTooLong | Self::ResponseEvicted => Reason::AlreadyApplied,
            Self::PartlyApplied(_) | Self::PartlyPushed(..) => Reason::PartlyApplied,
            Self::MalformedEntry | Self::ReclaimFailed | Self::BackupFailed => Reason::Internal,
        }
    }

    /// Converts the error for the lock and election services. In etcd, errors of their underlying operations lose their gRPC
    /// code. Retryable errors keep it.
    pub fn into_wrapped_status(self) -> Status {
        // etcd has no quotas, so there is no behavior to match.
        if matches!(self, Self::QuotaExceeded(_) | Self::RateLimited(_)) {
            return self.into();
        }
        let reason = self.reason();
        let status = Status::from(self);
        match status.code() {
            Code::Unavailable => status,
            _ => with_reason(Status::unknown(status.message()), reason),
        }
    }
}

impl From<RpcError> for Status {
    fn from(error: RpcError) -> Self {
        let (code, text) = error.wire();
        let reason = error.reason();
        let status = match error {
            RpcError::NotHeld(why) => Self::new(code, write_guard_message(&why)),
            RpcError::QuotaExceeded(why) => Self::new(code, format!("{text}: {why}")),
            RpcError::InvalidQuota(why) | RpcError::RateLimited(why) => {
                Self::new(code, format!("{text}: {why}"))
            }
            RpcError::InvalidSchedule(why) => Self::new(code, format!("{text}: {why}")),
            RpcError::InvalidQueueRequest(why)
            | RpcError::InvalidQueueKeys(why)
            | RpcError::NameCollision(why)
            | RpcError::PartlyApplied(why) => Self::new(code, format!("{text}: {why}")),
            RpcError::InvalidRate(why) | RpcError::InvalidSessionRequest(why) => {
                Self::new(code, format!("{text}: {why}"))
            }
            RpcError::InvalidField(why)
            | RpcError::InvalidShardRequest(why)
            | RpcError::InvalidListRequest(why)
            | RpcError::NotFound(why) => Self::new(code, format!("{text}: {why}")),
            RpcError::ShardGroupNotFound(name) => Self::new(
                code,
                format!("{text}: {name:?} does not exist; create it with a shard count or names"),
            ),
            RpcError::UpgradeUnfinished(field) => Self::new(
                code,
                format!("{text} for `{field}`: upgrade every member, or omit the field"),
            ),
            RpcError::ShardNotFound(name) => {
                Self::new(code, format!("{text}: the group has no shard {name:?}"))
            }
            RpcError::TooManyWorkers => {
                let max = baton_recipes_core::shards::WORKERS_MAX;
                Self::new(
                    code,
                    format!(
                        "{text}: a shard group has at most {max}; split it into several groups"
                    ),
                )
            }
            RpcError::StaleHoldId(id) => Self::new(
                code,
                format!(
                    "{text} {id}: the session has ended a hold with this or a higher ID; retry with a new ID"
                ),
            ),
            RpcError::AlreadyInWaitQueue(token) => Self::new(
                code,
                format!(
                    "{text}: set `fencing_token` to {token} to resume that call, or use another session"
                ),
            ),
            RpcError::HoldIdInUse(id) => Self::new(
                code,
                format!(
                    "{text}: hold {id} of this session is for another resource; give each hold its own ID"
                ),
            ),
            RpcError::InvalidTask(name) => Self::new(
                code,
                format!("{text} {name:?}: `once` must not be empty or contain \"/\""),
            ),
            RpcError::TaskNotHeld(token) => Self::new(
                code,
                format!(
                    "{text} with fencing token {token}: the hold was lost, or the task has already completed; check with GetOnce"
                ),
            ),
            RpcError::TooManyQuotas => Self::new(
                code,
                format!("{text}: a cluster has at most {QUOTAS_MAX}; remove one first"),
            ),
            RpcError::SessionDenied(user) => {
                Self::new(code, format!("{text}: {}", session_denial(&user)))
            }
            RpcError::PartlyPushed(_, why) => Self::new(code, format!("{text}: {why}")),
            RpcError::Deadlock(cycle) => Self::new(code, format!("{text}: {cycle}")),
            RpcError::NotAnInteger(value) => Self::new(
                code,
                format!("{text} {value:?}: another client has overwritten it"),
            ),
            RpcError::CounterOverflow(add) => Self::new(
                code,
                format!("{text}: adding {add} would exceed the range of a signed 64-bit integer"),
            ),
            RpcError::LatchCountMismatch { stored, requested } => Self::new(
                code,
                format!(
                    "{text}: the latch has count {stored}, not {requested}; pass the same count in every call, or reset the latch"
                ),
            ),
            RpcError::TooManyLocks(count) => {
                let max = baton_recipes_core::wait_queue::lock::MULTI_LOCK_MAX;
                Self::new(code, format!("{text}: got {count}, the maximum is {max}"))
            }
            RpcError::ReservedName(name) => {
                Self::new(code, format!("{text}: choose a name other than {name:?}"))
            }
            _ => Self::new(code, text),
        };
        with_reason(status, reason)
    }
}

/// Builds the message for a write that a write guard rejected: the lock's current holder, and the remedy.
fn write_guard_message(why: &NotHeld) -> String {
    let text = |bytes: &[u8]| format!("{:?}", String::from_utf8_lossy(bytes));
    let given = match &why.given[..] {
        [] => "The request carries no fencing token for the lock".to_owned(),
        [token] => format!("Fencing token {token} does not belong to the current holder"),
        tokens => format!("None of the fencing tokens {tokens:?} belongs to the current holder"),
    };
    let holder = match &why.holder {
        Some(holder) => format!(
            "; the lock is held by {} with token {}",
            text(&holder.key),
            holder.fencing_token
        ),
        None if why.is_free => "; the lock is not held".to_owned(),
        None => String::new(),
    };
    format!(
        "baton: to write under {}, hold the lock {}. {given}{holder}. Acquire the lock, then send its token as \
         baton-fencing-token metadata, or compare the create revision of its key in the writing transaction",
        text(&why.prefix),
        text(&why.lock)
    )
}

impl From<CounterError> for RpcError {
    fn from(error: CounterError) -> Self {
        match error {
            CounterError::NotAnInteger(value) => Self::not_an_integer(&value),
            CounterError::Overflow(delta) => Self::CounterOverflow(delta),
        }
    }
}

impl From<ApplyError> for RpcError {
    fn from(error: ApplyError) -> Self {
        match error {
            ApplyError::KeyNotFound => Self::KeyNotFound,
            ApplyError::Compacted => Self::Compacted,
            ApplyError::FutureRevision => Self::FutureRevision,
            ApplyError::LeaseNotFound => Self::LeaseNotFound,
            ApplyError::LeaseExists => Self::LeaseExists,
            ApplyError::NoSpace => Self::NoSpace,
            ApplyError::Corrupt => Self::Corrupt,
            ApplyError::Malformed => Self::MalformedEntry,
            ApplyError::Counter(error) => Arc::unwrap_or_clone(error).into(),
            ApplyError::UserEmpty => Self::UserEmpty,
            ApplyError::UserExists => Self::UserExists,
            ApplyError::UserNotFound => Self::UserNotFound,
            ApplyError::RoleEmpty => Self::RoleEmpty,
            ApplyError::RoleExists => Self::RoleExists,
            ApplyError::RoleNotFound => Self::RoleNotFound,
            ApplyError::RoleNotGranted => Self::RoleNotGranted,
            ApplyError::PermissionNotGiven => Self::PermissionNotGiven,
            ApplyError::PermissionNotGranted => Self::PermissionNotGranted,
            ApplyError::PermissionDenied => Self::PermissionDenied,
            ApplyError::InvalidAuthManagement => Self::InvalidAuthManagement,
            ApplyError::RootUserMissing => Self::RootUserMissing,
            ApplyError::RootRoleMissing => Self::RootRoleMissing,
            ApplyError::AuthNotEnabled => Self::AuthNotEnabled,
            ApplyError::AuthRevisionOld => Self::AuthRevisionOld,
            ApplyError::NotHeld(why) => Self::NotHeld(why),
            ApplyError::GuardLocksOut => Self::GuardLocksOut,
            ApplyError::GuardNotFound => Self::GuardNotFound,
            ApplyError::InvalidPush(why) => Self::InvalidQueueRequest(why),
            ApplyError::QueueFull(_) => Self::QueueFull,
            ApplyError::QuotaExceeded(why) => Self::QuotaExceeded(why),
            ApplyError::QuotaNotFound => Self::QuotaNotFound,
            ApplyError::TooManyQuotas => Self::TooManyQuotas,
            ApplyError::RetryDiffers => Self::RetryDiffers,
            ApplyError::ResponseTooLong => Self::ResponseTooLong,
            ApplyError::ResponseEvicted => Self::ResponseEvicted,
        }
    }
}

impl From<ScanError> for RpcError {
    fn from(error: ScanError) -> Self {
        match error {
            ScanError::Refused(error) => error.into(),
            ScanError::HistoryLost => Self::HistoryLost,
            ScanError::TooManyRequests => Self::TooManyRequests,
            ScanError::NoMemory(error) => error.into(),
        }
    }
}

impl From<ProposeError> for RpcError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Refused(error) => error.into(),
            ProposeError::TooManyRequests => Self::TooManyRequests,
            ProposeError::NoMemory(error) => error.into(),
            ProposeError::TooLarge => Self::RequestTooLarge,
            ProposeError::AwaitingOldHolder => Self::AwaitingOldHolder,
            ProposeError::MembersTooOld => Self::MembersTooOld,
            // `Superseded` occurs only for a proposal that no caller waits for.
            ProposeError::Timeout | ProposeError::Superseded => Self::Timeout,
            ProposeError::TimeoutLeaderFailed => Self::TimeoutLeaderFailed,
            ProposeError::TimeoutConnectionLost => Self::TimeoutConnectionLost,
            ProposeError::Stopped => Self::Stopped,
        }
    }
}

impl From<MembersError> for RpcError {
    fn from(error: MembersError) -> Self {
        match error {
            MembersError::Failed(error) => error.into(),
            MembersError::Refused(refusal) => match refusal {
                // `None` means success and is not expected here.
                MemberRefusal::None | MemberRefusal::NotFound => Self::MemberNotFound,
                MemberRefusal::IdExists => Self::MemberExists,
                MemberRefusal::UrlExists => Self::PeerUrlExists,
                MemberRefusal::NotEnoughStarted => Self::NotEnoughStarted,
                MemberRefusal::Unhealthy => Self::UnhealthyCluster,
                MemberRefusal::TooManyLearners => Self::TooManyLearners,
                MemberRefusal::NotALearner => Self::NotALearner,
                MemberRefusal::NotInSync => Self::LearnerNotReady,
                MemberRefusal::AutopilotOff => Self::AutopilotOff,
                MemberRefusal::IsObserver => Self::ObserverNotPromotable,
                MemberRefusal::MembersTooOld => Self::MembersTooOld,
            },
        }
    }
}

impl From<ReadError> for RpcError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Timeout => Self::Timeout,
            ReadError::Stopped => Self::Stopped,
        }
    }
}

impl From<PasswordError> for RpcError {
    fn from(error: PasswordError) -> Self {
        match error {
            PasswordError::TooLong => Self::PasswordTooLong,
            PasswordError::Busy => Self::TooManyRequests,
        }
    }
}

impl From<NoMemory> for RpcError {
    fn from(error: NoMemory) -> Self {
        match error {
            NoMemory::TooLarge => Self::ResponseTooLarge,
            NoMemory::Busy => Self::MemoryBusy,
        }
    }
}

impl From<NoSpace> for RpcError {
    fn from(NoSpace: NoSpace) -> Self {
        Self::NoSpace
    }
}
