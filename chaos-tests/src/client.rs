//! A Jepsen client: one logical process bound to one member, without retries or failover. It records every call in the history.
//!
//! [`is_definite_failure`] alone decides whether an error is definite or indeterminate.

mod dial;

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v3electionpb::election_client::ElectionClient;
use baton_proto::v3lockpb::lock_client::LockClient;
use pb::auth_client::AuthClient;
use pb::cluster_client::ClusterClient;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use pb::watch_client::WatchClient;
use tonic::{Code, Status};

pub use self::dial::{Connection, Dial, ROOT, SHED, Stream, Tokens, Users, password_of, tcp};
use crate::history::{
    CallerId, Error, Member, Operation, Outcome, Record, Recorder, Request, Response,
};

/// Error message of a call that timed out.
pub const NO_RESPONSE: &str = "no response in time";

/// Start of the error message of a write that would exceed a quota.
pub const QUOTA_EXCEEDED: &str = "baton: quota exceeded";

/// A logical process that makes one call at a time to one member.
#[derive(Debug)]
pub struct Client {
    dial: Dial,
    recorder: Recorder,
    workload: &'static str,
    user: String,
    member: Member,
    number: u32,
    channel: Connection,
    call_timeout: Duration,
}

impl Client {
    /// Creates a client of `member` that authenticates as root.
    pub fn new(
        dial: &Dial,
        recorder: &Recorder,
        workload: &'static str,
        member: Member,
        call_timeout: Duration,
    ) -> Self {
        let user = dial.user(ROOT);
        Self::of_user(dial, recorder, workload, member, call_timeout, user)
    }

    /// Creates a client that authenticates as `user`.
    pub fn of_user(
        dial: &Dial,
        recorder: &Recorder,
        workload: &'static str,
        member: Member,
        call_timeout: Duration,
        user: &str,
    ) -> Self {
        Self {
            dial: dial.clone(),
            recorder: recorder.clone(),
            workload,
            user: user.to_owned(),
            member,
            number: next_number(recorder, user),
            channel: dial.channel(member, user),
            call_timeout,
        }
    }

    /// The workload name in histories.
    pub fn workload(&self) -> &'static str {
        self.workload
    }

    /// The user name, or an empty string.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// The current process number.
    pub fn number(&self) -> u32 {
        self.number
    }

    /// The member that the client calls.
    pub fn member(&self) -> Member {
        self.member
    }

    /// A watch client on this client's connection.
    pub fn watch(&self) -> WatchClient<Connection> {
        WatchClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    /// An election client on this client's connection, to observe with.
    pub fn election(&self) -> ElectionClient<Connection> {
        ElectionClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    /// Switches to another member, as a new process.
    pub fn move_to(&mut self, member: Member) {
        self.member = member;
        self.reconnect();
    }

    fn reconnect(&mut self) {
        self.channel = self.dial.channel(self.member, &self.user);
        self.number = next_number(&self.recorder, &self.user);
    }

    /// Makes a call and records it.
    pub async fn call(&mut self, request: impl Into<Request>) -> Outcome {
        self.call_within(request, self.call_timeout).await
    }

    /// Makes a call with its own timeout, such as one that waits for a lock.
    ///
    /// Dropping the future cancels the call and records it as indeterminate.
    pub async fn call_within(
        &mut self,
        request: impl Into<Request>,
        call_timeout: Duration,
    ) -> Outcome {
        let request = request.into();
        let mut pending = Pending {
            recorder: self.recorder.clone(),
            operation: Some(Operation {
                id: self.recorder.next_operation(),
                workload: self.workload.to_owned(),
                client: self.number,
                member: self.member,
                called: self.recorder.now(),
                returned: 0,
                request: request.clone(),
                outcome: Outcome::Unknown(Error {
                    code: Code::Cancelled as i32,
                    message: "given up by the client".into(),
                }),
            }),
        };
        let response =
            tokio::time::timeout(call_timeout, dispatch(self.channel.clone(), request)).await;
        let outcome = match response {
            Ok(Ok(response)) => Outcome::Ok(response),
            Ok(Err(status)) if is_definite_failure(&status) => Outcome::Failed((&status).into()),
            Ok(Err(status)) => Outcome::Unknown((&status).into()),
            Err(_) => Outcome::Unknown(Error {
                code: Code::DeadlineExceeded as i32,
                message: NO_RESPONSE.into(),
            }),
        };
        pending.finish(outcome.clone());
        if let Outcome::Unknown(_) = outcome {
            // The call may still be in flight, so later calls belong to a new process.
            self.reconnect();
        }
        outcome
    }
}

/// Allocates a process number and records its user.
fn next_number(recorder: &Recorder, user: &str) -> u32 {
    let number = recorder.next_client();
    recorder.add_user(CallerId::Client(number), user);
    number
}

/// A call that is recorded even if its future is dropped.
struct Pending {
    recorder: Recorder,
    operation: Option<Operation>,
}

impl Pending {
    fn finish(&mut self, outcome: Outcome) {
        if let Some(mut operation) = self.operation.take() {
            operation.outcome = outcome;
            operation.returned = self.recorder.now();
            self.recorder.add(Record::Operation(operation));
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some(operation) = &self.operation {
            let outcome = operation.outcome.clone();
            self.finish(outcome);
        }
    }
}

impl From<&Status> for Error {
    fn from(status: &Status) -> Self {
        Self {
            code: status.code() as i32,
            message: status.message().to_owned(),
        }
    }
}

/// Returns whether an error proves that the request had no effect and never will. All other errors are indeterminate.
pub fn is_definite_failure(status: &Status) -> bool {
    // The codes of these errors are ambiguous.
    const REFUSED: [&str; 3] = [
        SHED,
        "etcdserver: unhealthy cluster",
        "etcdserver: re-configuration failed due to not enough started members",
    ];
    if REFUSED.contains(&status.message()) {
        return true;
    }
    match status.code() {
        Code::InvalidArgument
        | Code::NotFound
        | Code::OutOfRange
        | Code::FailedPrecondition
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::Unauthenticated
        | Code::Unimplemented => true,
        // A connection that is closed for excessive traffic also fails calls with this code, whether or not they took effect.
        Code::ResourceExhausted => [
            "etcdserver: ",
            QUOTA_EXCEEDED,
            "grpc: received message larger than max",
        ]
        .iter()
        .any(|known| status.message().starts_with(known)),
        Code::Unavailable => refused_before_it_was_sent(status),
        _ => false,
    }
}

/// Returns whether the connection was refused, in which case nothing was sent.
fn refused_before_it_was_sent(status: &Status) -> bool {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = std::error::Error::source(status);
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<std::io::Error>() {
            return error.kind() == std::io::ErrorKind::ConnectionRefused;
        }
        cause = error.source();
    }
    false
}

async fn dispatch(channel: Connection, request: Request) -> Result<Response, Status> {
    macro_rules! unary {
        ($client:ident.$method:ident($request:expr) as $response:ident) => {
            $client::new(channel)
                .max_decoding_message_size(usize::MAX)
                .$method($request)
                .await
                .map(|response| Response::$response(response.into_inner()))
        };
    }
    match request {
        Request::Range(r) => unary!(KvClient.range(r) as Range),
        Request::Put(r) => unary!(KvClient.put(r) as Put),
        Request::DeleteRange(r) => unary!(KvClient.delete_range(r) as DeleteRange),
        Request::Txn(r) => unary!(KvClient.txn(r) as Txn),
        Request::Compact(r) => unary!(KvClient.compact(r) as Compact),
        Request::LeaseGrant(r) => unary!(LeaseClient.lease_grant(r) as LeaseGrant),
        Request::LeaseRevoke(r) => unary!(LeaseClient.lease_revoke(r) as LeaseRevoke),
        Request::LeaseKeepAlive(r) => keep_alive(channel, r).await.map(Response::LeaseKeepAlive),
        Request::LeaseTimeToLive(r) => unary!(LeaseClient.lease_time_to_live(r) as LeaseTimeToLive),
        Request::LeaseLeases(r) => unary!(LeaseClient.lease_leases(r) as LeaseLeases),
        Request::Lock(r) => unary!(LockClient.lock(r) as Lock),
        Request::Unlock(r) => unary!(LockClient.unlock(r) as Unlock),
        Request::Campaign(r) => unary!(ElectionClient.campaign(r) as Campaign),
        Request::Proclaim(r) => unary!(ElectionClient.proclaim(r) as Proclaim),
        Request::Leader(r) => unary!(ElectionClient.leader(r) as Leader),
        Request::Resign(r) => unary!(ElectionClient.resign(r) as Resign),
        Request::Status(r) => unary!(MaintenanceClient.status(r) as Status),
        Request::HashKv(r) => unary!(MaintenanceClient.hash_kv(r) as HashKv),
        Request::Defragment(r) => unary!(MaintenanceClient.defragment(r) as Defragment),
        Request::MoveLeader(r) => unary!(MaintenanceClient.move_leader(r) as MoveLeader),
        Request::Alarm(r) => unary!(MaintenanceClient.alarm(r) as Alarm),
        Request::MemberList(r) => unary!(ClusterClient.member_list(r) as MemberList),
        Request::MemberAdd(r) => unary!(ClusterClient.member_add(r) as MemberAdd),
        Request::MemberRemove(r) => unary!(ClusterClient.member_remove(r) as MemberRemove),
        Request::MemberUpdate(r) => unary!(ClusterClient.member_update(r) as MemberUpdate),
        Request::MemberPromote(r) => unary!(ClusterClient.member_promote(r) as MemberPromote),
        Request::AuthEnable(r) => unary!(AuthClient.auth_enable(r) as AuthEnable),
        Request::UserAdd(r) => unary!(AuthClient.user_add(r) as UserAdd),
        Request::UserDelete(r) => unary!(AuthClient.user_delete(r) as UserDelete),
        Request::UserChangePassword(r) => {
            unary!(AuthClient.user_change_password(r) as UserChangePassword)
        }
        Request::UserGrantRole(r) => unary!(AuthClient.user_grant_role(r) as UserGrantRole),
        Request::UserRevokeRole(r) => unary!(AuthClient.user_revoke_role(r) as UserRevokeRole),
        Request::RoleAdd(r) => unary!(AuthClient.role_add(r) as RoleAdd),
        Request::RoleDelete(r) => unary!(AuthClient.role_delete(r) as RoleDelete),
        Request::RoleGrantPermission(r) => {
            unary!(AuthClient.role_grant_permission(r) as RoleGrantPermission)
        }
        Request::RoleRevokePermission(r) => {
            unary!(AuthClient.role_revoke_permission(r) as RoleRevokePermission)
        }
        Request::SetQuota(r) => unary!(BatonClient.set_quota(r) as SetQuota),
        Request::ListQuotas(r) => unary!(BatonClient.list_quotas(r) as ListQuotas),
        Request::PushJob(r) => unary!(BatonClient.push_job(r) as PushJob),
        Request::TakeJobs(r) => unary!(BatonClient.take_jobs(r) as TakeJobs),
        Request::AcknowledgeJob(r) => unary!(BatonClient.acknowledge_job(r) as AcknowledgeJob),
        Request::FailJob(r) => unary!(BatonClient.fail_job(r) as FailJob),
    }
}

async fn keep_alive(
    channel: Connection,
    request: pb::LeaseKeepAliveRequest,
) -> Result<pb::LeaseKeepAliveResponse, Status> {
    let requests = tokio_stream::once(request);
    let mut responses = LeaseClient::new(channel)
        .lease_keep_alive(requests)
        .await?
        .into_inner();
    responses
        .message()
        .await?
        .ok_or_else(|| Status::unavailable("the stream ended without a response"))
}
