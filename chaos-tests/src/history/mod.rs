//! The history: everything that the harness observed in a run, timestamped by one clock.
//!
//! Checkers read nothing else, so an old run can be checked again with newer checkers. The file has one JSON object per line,
//! in order of completion. Requests and responses are complete protobuf messages in the proto3 JSON mapping, so keys and values
//! are base64.

mod barrier;
mod job;
pub(crate) mod padding;
mod session;
mod shard;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::v1;
use baton_proto::v3electionpb as election;
use baton_proto::v3lockpb as lock;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

pub use self::barrier::BarrierEvent;
pub use self::job::{Delivery, JobEvent, Report};
pub use self::session::{ProxyFault, SessionEvent, SessionStep, hold_id, hold_value};
pub use self::shard::{Disruption, ShardEvent, ShardWork};
pub use crate::units::{Member, Nanos};
use crate::verdict::Judgement;

/// One line of a history.
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all records are operations"
)]
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    /// A call and its outcome.
    Operation(Operation),
    /// A watch event.
    Watch(WatchStep),
    /// A period in which a client believed that it held a lock, leadership or job.
    Hold(Hold),
    /// A holder's write to an external resource.
    Effect(Effect),
    /// A notification to an election observer.
    Observed(Observed),
    /// An operation of a recipe.
    Deed(RecipeOp),
    /// A step of a client-renewed session.
    Session(SessionStep),
    /// An event in a shard group.
    Shard(ShardEvent),
    /// The user of a client or watcher.
    Caller(Caller),
    /// A phase of a fault.
    Fault(FaultStep),
    /// An observation of a member.
    Member(MemberStep),
    /// A stall of the harness, around which timing checks are unreliable.
    Stalled {
        /// End of the stall.
        at: Nanos,
        /// Duration of the stall.
        nanos: Nanos,
    },
    /// The findings of the driver of the run. This is the last record of a complete history.
    Judged(Judgement),
}

/// One client's call to one member, without retries, and its outcome.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Operation {
    /// Unique in the run, in the order of calls.
    pub id: u64,
    /// The workload it belongs to.
    pub workload: String,
    /// The client process, which has one operation in flight at a time. After an indeterminate outcome, the client continues
    /// under a new number.
    pub client: u32,
    /// The member that was called.
    pub member: Member,
    /// Invocation time.
    pub called: Nanos,
    /// Time of completion, timeout or cancellation.
    pub returned: Nanos,
    /// The request.
    pub request: Request,
    /// The outcome.
    pub outcome: Outcome,
}

/// The outcome of a call.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The call succeeded with this response.
    Ok(Response),
    /// The call definitely had no effect.
    Failed(Error),
    /// Indeterminate: the call may have taken effect, may do so later, or never.
    Unknown(Error),
}

/// A gRPC status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Error {
    /// The numeric status code.
    pub code: i32,
    /// The status message.
    pub message: String,
}

impl Error {
    /// Creates an error.
    pub fn new(code: i32, message: &str) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }
}

macro_rules! calls {
    (@header $response:ident) => { $response.header.unwrap_or_default() };
    (@header $response:ident headerless) => {{ let _ = $response; pb::ResponseHeader::default() }};
    ($($(#[$doc:meta])* $name:ident($request:ty, $response:ty) $($headerless:ident)?,)*) => {
        /// A request to a member.
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Request { $($(#[$doc])* $name($request),)* }

        /// The response to the [`Request`] variant of the same name.
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Response { $($(#[$doc])* $name($response),)* }

        impl Request {
            /// Returns the variant's name.
            pub fn name(&self) -> &'static str {
                match self { $(Self::$name(_) => stringify!($name),)* }
            }
        }

        impl Response {
            /// Returns the response header, which is all zero if the server sent none.
            pub fn header(&self) -> pb::ResponseHeader {
                match self { $(Self::$name(response) => calls!(@header response $($headerless)?),)* }
            }
        }

        $(impl From<$request> for Request {
            fn from(request: $request) -> Self { Self::$name(request) }
        })*
    };
}

calls! {
    /// Read a range.
    Range(pb::RangeRequest, pb::RangeResponse),
    /// Write a key.
    Put(pb::PutRequest, pb::PutResponse),
    /// Delete a range.
    DeleteRange(pb::DeleteRangeRequest, pb::DeleteRangeResponse),
    /// Execute a transaction.
    Txn(pb::TxnRequest, pb::TxnResponse),
    /// Compact the MVCC store.
    Compact(pb::CompactionRequest, pb::CompactionResponse),
    /// Create a lease.
    LeaseGrant(pb::LeaseGrantRequest, pb::LeaseGrantResponse),
    /// Revoke a lease.
    LeaseRevoke(pb::LeaseRevokeRequest, pb::LeaseRevokeResponse),
    /// Renew a lease once, on a new stream. A TTL of 0 in the response means that the lease does not exist.
    LeaseKeepAlive(pb::LeaseKeepAliveRequest, pb::LeaseKeepAliveResponse),
    /// Get the remaining TTL of a lease.
    LeaseTimeToLive(pb::LeaseTimeToLiveRequest, pb::LeaseTimeToLiveResponse),
    /// List leases.
    LeaseLeases(pb::LeaseLeasesRequest, pb::LeaseLeasesResponse),
    /// Acquire a lock through the lock service.
    Lock(lock::LockRequest, lock::LockResponse),
    /// Release a lock.
    Unlock(lock::UnlockRequest, lock::UnlockResponse),
    /// Campaign through the election service.
    Campaign(election::CampaignRequest, election::CampaignResponse),
    /// Update the leader's value.
    Proclaim(election::ProclaimRequest, election::ProclaimResponse),
    /// Get the leader of an election.
    Leader(election::LeaderRequest, election::LeaderResponse),
    /// Resign from an election.
    Resign(election::ResignRequest, election::ResignResponse),
    /// Get a member's status.
    Status(pb::StatusRequest, pb::StatusResponse),
    /// Hash the MVCC store.
    HashKv(pb::HashKvRequest, pb::HashKvResponse),
    /// Defragment the state store.
    Defragment(pb::DefragmentRequest, pb::DefragmentResponse),
    /// Transfer Raft leadership.
    MoveLeader(pb::MoveLeaderRequest, pb::MoveLeaderResponse),
    /// Read, raise or clear alarms.
    Alarm(pb::AlarmRequest, pb::AlarmResponse),
    /// List members.
    MemberList(pb::MemberListRequest, pb::MemberListResponse),
    /// Add a member, which is started afterwards.
    MemberAdd(pb::MemberAddRequest, pb::MemberAddResponse),
    /// Remove a member.
    MemberRemove(pb::MemberRemoveRequest, pb::MemberRemoveResponse),
    /// Change a member's peer URLs.
    MemberUpdate(pb::MemberUpdateRequest, pb::MemberUpdateResponse),
    /// Promote a learner to a voter.
    MemberPromote(pb::MemberPromoteRequest, pb::MemberPromoteResponse),
    /// Enable authentication.
    AuthEnable(pb::AuthEnableRequest, pb::AuthEnableResponse),
    /// Create a user.
    UserAdd(pb::AuthUserAddRequest, pb::AuthUserAddResponse),
    /// Remove a user.
    UserDelete(pb::AuthUserDeleteRequest, pb::AuthUserDeleteResponse),
    /// Change a user's password, which invalidates the user's tokens.
    UserChangePassword(pb::AuthUserChangePasswordRequest, pb::AuthUserChangePasswordResponse),
    /// Grant a role to a user.
    UserGrantRole(pb::AuthUserGrantRoleRequest, pb::AuthUserGrantRoleResponse),
    /// Revoke a role from a user.
    UserRevokeRole(pb::AuthUserRevokeRoleRequest, pb::AuthUserRevokeRoleResponse),
    /// Create a role.
    RoleAdd(pb::AuthRoleAddRequest, pb::AuthRoleAddResponse),
    /// Delete a role, and revoke it from all users.
    RoleDelete(pb::AuthRoleDeleteRequest, pb::AuthRoleDeleteResponse),
    /// Grant a permission to a role.
    RoleGrantPermission(pb::AuthRoleGrantPermissionRequest, pb::AuthRoleGrantPermissionResponse),
    /// Revoke a permission from a role.
    RoleRevokePermission(pb::AuthRoleRevokePermissionRequest, pb::AuthRoleRevokePermissionResponse),
    /// Set a quota.
    SetQuota(v1::SetQuotaRequest, v1::SetQuotaResponse) headerless,
    /// List quotas with their usage.
    ListQuotas(v1::ListQuotasRequest, v1::ListQuotasResponse) headerless,
    /// Push a job.
    PushJob(v1::PushJobRequest, v1::PushJobResponse) headerless,
    /// Claim jobs.
    TakeJobs(v1::TakeJobsRequest, v1::TakeJobsResponse) headerless,
    /// Acknowledge a job.
    AcknowledgeJob(v1::AcknowledgeJobRequest, v1::AcknowledgeJobResponse) headerless,
    /// Fail a job.
    FailJob(v1::FailJobRequest, v1::FailJobResponse) headerless,
}

/// Returns the operations of the branch that a transaction executed, each with its response.
pub fn executed_ops<'a>(
    request: &'a pb::TxnRequest,
    response: &'a pb::TxnResponse,
) -> impl Iterator<Item = (&'a pb::RequestOp, &'a pb::ResponseOp)> {
    let ops = match response.succeeded {
        true => &request.success,
        false => &request.failure,
    };
    std::iter::zip(ops, &response.responses)
}

/// An event of a watch, as its client saw it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WatchStep {
    /// The workload it belongs to; `witness` for each member's watch of all keys.
    pub workload: String,
    /// The watcher's number, which stays the same when the watch is resumed on another stream.
    pub watcher: u32,
    /// The member that serves the stream.
    pub member: Member,
    /// Time of the event.
    pub at: Nanos,
    /// The event.
    pub step: WatchEvent,
}

/// An event in the life of a watch.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WatchEvent {
    /// The client sent this create request, on a new or existing stream.
    Asked(pb::WatchCreateRequest),
    /// The client requested a progress notification.
    ProgressAsked,
    /// A response as received. Fragments are not reassembled.
    Received(pb::WatchResponse),
    /// The client cancelled the watch.
    Cancelled,
    /// The stream broke.
    Broken(Error),
}

/// A period in which a client believed that it was the exclusive holder, from the grant until it released or was in doubt.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Hold {
    /// The workload it belongs to.
    pub workload: String,
    /// The client process.
    pub client: u32,
    /// The lock, election or job.
    pub name: String,
    /// The holder's key.
    pub key: String,
    /// The fencing token: the key's create revision.
    pub token: i64,
    /// The lease attached to the key.
    pub lease: i64,
    /// When the client received the grant.
    pub from: Nanos,
    /// When the client began to release, or when its lease may have expired by its own clock.
    pub until: Nanos,
    /// How it ended.
    pub end: HoldEnd,
}

/// How a hold ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HoldEnd {
    /// The holder released it.
    Released,
    /// The holder's lease may have expired.
    Lost,
    /// The run ended.
    Open,
}

/// A write to an external resource by a client that believed that it held a lock.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Effect {
    /// The workload it belongs to.
    pub workload: String,
    /// The client process.
    pub client: u32,
    /// The lock it held.
    pub name: String,
    /// The fencing token.
    pub token: i64,
    /// Time of the write.
    pub at: Nanos,
    /// Whether the resource checks tokens. One that does not is the control: it is expected to break under pauses.
    pub fenced: bool,
    /// Whether the resource accepted the write.
    pub accepted: bool,
    /// The value that the client had read. It wrote this value plus one.
    pub read: u64,
    /// The resource's value when the write arrived.
    pub found: u64,
}

/// An operation of a recipe, as its client saw it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecipeOp {
    /// The client process.
    pub client: u32,
    /// Whether the client used the `baton.v1` service instead of `baton-recipes`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_call: bool,
    /// Name of the lock, semaphore, job or other object.
    pub name: String,
    /// Invocation time.
    pub asked: Nanos,
    /// Completion time; `Nanos::MAX` if the outcome is unknown.
    pub told: Nanos,
    /// For a hold, the last time at which the client was sure of it. Otherwise the completion time.
    pub until: Nanos,
    /// The operation and its result.
    pub what: RecipeEvent,
}

/// The kinds of recipe operation, with their results.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecipeEvent {
    /// The client held a lock, permit, leadership or job.
    Held {
        /// The mode of the hold.
        share: Share,
        /// The fencing token.
        token: i64,
    },
    /// The client kept waiting although there was no holder.
    Stuck,
    /// These keys of the client's session remained after it had released everything.
    Left(String),
    /// The client's request, or a response to it, was rejected as invalid.
    Refused(String),
    /// A guarded write without the lock was rejected.
    TurnedAway,
    /// The client set the limit of a semaphore.
    Limit(u32),
    /// The client handed over a leadership at this revision.
    HandedOver(i64),
    /// The client incremented a counter to this value. `None` if the outcome is unknown.
    Added(Option<i64>),
    /// The client read this value from a counter.
    Counted(i64),
    /// The client was allocated this ID.
    Drew(i64),
    /// The client received this result of run-once work.
    Ran(String),
    /// The client arrived, or may have arrived, at a latch under this name.
    Arrived(String),
    /// The client saw that a latch lacks this many arrivals.
    Missing(u32),
    /// A rate limiter granted this many permits.
    Permitted(u32),
    /// The client was registered with this value.
    There(String),
    /// The client's registration with this value had ended.
    Gone(String),
    /// The client listed these registrations and their values.
    Found(BTreeMap<String, String>),
    /// The client was registered, but missing from listings for too long.
    Overlooked,
    /// The client set a configuration to this number. A negative number is invalid.
    Set(i64),
    /// The client used a configuration.
    Used {
        /// Two fields that are always written together.
        numbers: (i64, i64),
        /// Revision of the configuration.
        revision: i64,
    },
    /// The client pushed a job, optionally in a group.
    Pushed(Option<String>),
    /// The client acknowledged a job.
    Done,
    /// The last attempt of a job failed.
    GaveUp,
    /// A job was in the dead-letter queue at the end.
    Dead {
        /// The job's ID.
        id: String,
        /// Number of attempts according to the queue.
        attempts: u32,
    },
    /// The queue was empty.
    Drained,
    /// The client cancelled the job with this ID.
    Cancelled(String),
    /// The client polled for a permit or a delayed job. True if it got one.
    Polled(bool),
    /// An event of the pipeline queue.
    Job(JobEvent),
    /// An event of the `barrier` workload.
    Barrier(BarrierEvent),
}

/// The mode of a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Share {
    /// Exclusive.
    Alone,
    /// Shared with other readers.
    Read,
    /// This many permits of a semaphore.
    Permits(u32),
}

/// A notification that an election observer received.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Observed {
    /// The workload it belongs to.
    pub workload: String,
    /// The observer, which gets a new number whenever it restarts.
    pub observer: u32,
    /// The member that serves the stream.
    pub member: Member,
    /// Time of receipt.
    pub at: Nanos,
    /// The election.
    pub election: String,
    /// The leader's key.
    pub key: String,
    /// The leader's fencing token: the key's create revision.
    pub token: i64,
    /// Revision of the leader's value.
    pub revision: i64,
    /// The proclaimed value.
    pub value: String,
}

/// Associates a client or watcher with the user that it authenticates as.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// The client or watcher.
    pub who: CallerId,
    /// The user.
    pub user: String,
}

/// Identifies a client or a watcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallerId {
    /// A client process.
    Client(u32),
    /// A watcher.
    Watcher(u32),
}

/// A fault's entry into a phase.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FaultStep {
    /// Index of the fault in the plan.
    pub fault: usize,
    /// Its kind, such as `isolate`.
    pub kind: String,
    /// The affected members.
    pub members: Vec<Member>,
    /// Time of the transition.
    pub at: Nanos,
    /// The new phase.
    pub phase: Phase,
}

/// The phases of a fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Injection has begun.
    Installing,
    /// The fault took effect, with this evidence.
    Proved(String),
    /// The fault was injected, but no effect was observed.
    Unproved(String),
    /// Healing has begun.
    Healing,
    /// The fault is healed, with this evidence.
    Healed(String),
    /// The host or cluster does not support the fault, for this reason.
    Skipped(String),
    /// The fault did not apply at its scheduled time, for this reason.
    Idle(String),
    /// The harness failed, and the fault may or may not be in force.
    Failed(String),
}

/// An external observation of a member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MemberStep {
    /// The member.
    pub member: Member,
    /// Time of the observation.
    pub at: Nanos,
    /// The observation.
    pub event: MemberEvent,
}

/// The kinds of observation of a member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberEvent {
    /// A process was started.
    Started {
        /// Its process id; in simulation, the number of the start.
        pid: u32,
    },
    /// The process exited or was killed.
    Ended {
        /// The exit status.
        status: String,
        /// Whether a fault ended it.
        expected: bool,
    },
    /// The member's reported status.
    Status {
        /// Whether the member considers itself the leader.
        leads: bool,
        /// The Raft term.
        term: u64,
        /// The last applied index.
        applied_index: u64,
        /// The current revision.
        revision: i64,
    },
    /// The running hash of all applied entries, up to and including this index.
    StateHash {
        /// The index.
        index: u64,
        /// The term of that entry.
        term: u64,
        /// The hash.
        hash: u64,
    },
    /// The member is about to be removed, and its process is expected to exit.
    Leaves,
    /// The member was not removed after all.
    Stays,
    /// The disk is wiped, and a new member starts on the machine.
    Joins {
        /// ID of the new member.
        id: u64,
    },
    /// Resource usage of the process.
    Usage(Usage),
    /// A panic or failed assertion in the server log that no fault explains.
    Alarming(String),
    /// The member's state store did something that a run may require, such as a rewrite. The text names the fact.
    Did(String),
    /// The member reported a divergence, rejected a Raft snapshot or sent an invalid backup.
    Inconsistent(String),
    /// The member was started with its original flags and an empty data directory.
    StartedEmpty(EmptyStart),
    /// The stopped member was wiped or removed, so autopilot must give its next process a new member ID.
    Retired,
    /// Autopilot has made the running members the only voters, and left no learner.
    Converged,
    /// Autopilot did not converge in time. The text describes the last observation.
    NotConverged(String),
    /// The operator did this to the member's host.
    Operated(String),
    /// The member wrote this line to its server log, which the operator reads.
    Logged(String),
    /// The operator recovers the cluster on this host, after a majority of its disks was lost.
    Recovered {
        /// The recovered copy has every write that was acknowledged before this time.
        copied: Nanos,
    },
}

/// The reaction of a wiped member to the peers that are running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EmptyStart {
    /// The process exited.
    Exited,
    /// The member served a linearizable read from a new cluster, while only wiped members were running.
    NewCluster,
    /// The same, without a `create-cluster` file.
    UnauthorizedCluster,
    /// The member served a linearizable read from the old cluster.
    OldCluster,
    /// The member did not serve while the members with data had no quorum.
    Waiting,
    /// The member neither exited nor formed a new cluster in time.
    Hung,
}

/// Resource usage of a process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Resident memory in KiB.
    pub memory_kib: u64,
    /// Open descriptors.
    pub descriptors: u64,
    /// Threads.
    pub threads: u64,
    /// Disk usage in KiB, or 0 without a private disk.
    pub disk_kib: u64,
    /// Size of the WAL segments in KiB, or 0 if unknown.
    #[serde(default)]
    pub wal_kib: u64,
}

/// A complete history, grouped by kind of record.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct History {
    /// Operations by id.
    pub operations: Vec<Operation>,
    /// Watch events in chronological order.
    pub watches: Vec<WatchStep>,
    /// Holds in the order they ended.
    pub holds: Vec<Hold>,
    /// Effects in the order they happened.
    pub effects: Vec<Effect>,
    /// Notifications to election observers in chronological order.
    pub observed: Vec<Observed>,
    /// Recipe operations in order of completion.
    pub recipe_ops: Vec<RecipeOp>,
    /// Steps of client-renewed sessions in chronological order.
    pub sessions: Vec<SessionStep>,
    /// Events in the shard group, in order of completion.
    pub shards: Vec<ShardEvent>,
    /// The user of each authenticated client and watcher.
    pub users: BTreeMap<CallerId, String>,
    /// Fault phases in chronological order.
    pub faults: Vec<FaultStep>,
    /// Observations of members in chronological order.
    pub members: Vec<MemberStep>,
    /// Stalls of the harness, as end time and duration.
    pub stalls: Vec<(Nanos, Nanos)>,
    /// Findings of the driver of the run.
    pub judged: Vec<Judgement>,
}

impl History {
    /// Groups records by kind.
    pub fn of(records: impl IntoIterator<Item = Record>) -> Self {
        let mut history = Self::default();
        for record in records {
            match record {
                Record::Operation(operation) => history.operations.push(operation),
                Record::Watch(step) => history.watches.push(step),
                Record::Hold(hold) => history.holds.push(hold),
                Record::Effect(effect) => history.effects.push(effect),
                Record::Observed(observed) => history.observed.push(observed),
                Record::Deed(recipe_op) => history.recipe_ops.push(recipe_op),
                Record::Session(step) => history.sessions.push(step),
                Record::Shard(event) => history.shards.push(event),
                Record::Caller(Caller { who, user }) => {
                    history.users.insert(who, user);
                }
                Record::Fault(step) => history.faults.push(step),
                Record::Member(step) => history.members.push(step),
                Record::Stalled { at, nanos } => history.stalls.push((at, nanos)),
                Record::Judged(judgement) => history.judged.push(judgement),
            }
        }
        history.operations.sort_by_key(|operation| operation.id);
        history
    }

    /// Reads a history from a file.
    ///
    /// # Errors
    /// If the file cannot be read or a line is not a valid record. The error names the file and the line.
    pub fn load(path: &Path) -> io::Result<Self> {
        let named =
            |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        let file = File::open(path).map_err(named)?;
        Self::read(BufReader::new(file)).map_err(named)
    }

    /// Reads a history.
    pub fn read(lines: impl BufRead) -> io::Result<Self> {
        let mut records = Vec::new();
        for (number, line) in lines.lines().enumerate() {
            let record = serde_json::from_str::<Record>(&line?);
            records.push(record.map_err(|error| {
                let place = format!("line {}: {error}", number + 1);
                io::Error::new(io::ErrorKind::InvalidData, place)
            })?);
        }
        Ok(Self::of(records))
    }

    /// Returns the successful operations with their responses.
    pub fn successes(&self) -> impl Iterator<Item = (&Operation, &Response)> {
        self.operations.iter().filter_map(|op| match &op.outcome {
            Outcome::Ok(response) => Some((op, response)),
            Outcome::Failed(_) | Outcome::Unknown(_) => None,
        })
    }
}

/// Records a history. Clones are cheap and share that history.
#[derive(Debug, Clone)]
pub struct Recorder {
    began: Instant,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    records: Vec<Record>,
    operations: u64,
    clients: u32,
    watchers: u32,
    observers: u32,
    /// The last timestamp issued.
    last: Nanos,
}

impl Recorder {
    /// Starts a history whose time zero is now.
    pub fn begin() -> Self {
        Self {
            began: Instant::now(),
            inner: Arc::default(),
        }
    }

    /// Returns the current time. Timestamps strictly increase, which preserves the order of events while a simulated clock
    /// stands still.
    pub fn now(&self) -> Nanos {
        let mut inner = self.inner.lock();
        inner.last = nanos(self.began.elapsed()).max(inner.last + 1);
        inner.last
    }

    /// Converts an instant to a timestamp.
    pub fn time_of(&self, instant: Instant) -> Nanos {
        nanos(instant - self.began)
    }

    /// Converts a timestamp to an instant.
    pub fn instant(&self, at: Nanos) -> Instant {
        self.began + Duration::from_nanos(at)
    }

    /// Allocates an operation ID.
    pub fn next_operation(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.operations += 1;
        inner.operations
    }

    /// Allocates a client process number.
    pub fn next_client(&self) -> u32 {
        let mut inner = self.inner.lock();
        inner.clients += 1;
        inner.clients
    }

    /// Allocates a watcher number.
    pub fn next_watcher(&self) -> u32 {
        let mut inner = self.inner.lock();
        inner.watchers += 1;
        inner.watchers
    }

    /// Allocates an observer number.
    pub fn next_observer(&self) -> u32 {
        let mut inner = self.inner.lock();
        inner.observers += 1;
        inner.observers
    }

    /// Records the user of a client or watcher, unless `user` is empty.
    pub fn add_user(&self, who: CallerId, user: &str) {
        if !user.is_empty() {
            let user = user.to_owned();
            self.add(Record::Caller(Caller { who, user }));
        }
    }

    /// Adds a record.
    pub fn add(&self, mut record: Record) {
        padding::strip_padding(&mut record);
        self.inner.lock().records.push(record);
    }

    /// Returns the number of records.
    pub fn len(&self) -> usize {
        self.inner.lock().records.len()
    }

    /// Returns whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Calls `look` with the records from index `from` on, while the run is in progress.
    pub fn look<T>(&self, from: usize, look: impl FnOnce(&[Record]) -> T) -> T {
        let inner = self.inner.lock();
        look(inner.records.get(from..).unwrap_or_default())
    }

    /// Writes everything recorded so far to a file.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        let mut file = BufWriter::new(File::create(path)?);
        for record in &self.inner.lock().records {
            serde_json::to_writer(&mut file, record)?;
            file.write_all(b"\n")?;
        }
        file.flush()
    }

    /// A copy of everything recorded so far.
    pub fn history(&self) -> History {
        History::of(self.inner.lock().records.iter().cloned())
    }
}

/// A duration in nanoseconds.
pub fn nanos(duration: Duration) -> Nanos {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
