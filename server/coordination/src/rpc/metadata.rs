//! Admission of a call by the member's role and the gRPC metadata, and the conditions that end a stream.

use std::future::pending;
use std::time::Duration;

use baton_proto::log::Caller;
use batond_replication::core::{Core, Leadership};
use bytes::Bytes;
use tokio::sync::watch;
use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};

use super::Context;
use super::error::RpcError;
use super::row::{Deduplication, Method, OutOfService, Rpc};

/// Metadata key with which a client asks to be rejected by a member that has no leader.
const REQUIRE_LEADER: &str = "hasleader";
/// Metadata key for the client's API version.
pub const CLIENT_API_VERSION: &str = "client-api-version";
/// Metadata key for a fencing token, the create revision of a holder's key. In a response it identifies the acquired hold. In a
/// request it restricts an unlock to that hold, and satisfies write guards.
pub(crate) const FENCING_TOKEN: &str = "baton-fencing-token";
/// Metadata key for the request ID that deduplicates retries of a write.
pub const REQUEST_ID: &str = "baton-request-id";
/// Metadata key with which a client asks for a snapshot that contains every acknowledged write.
pub const LINEARIZABLE: &str = "baton-linearizable";
/// Metadata key for the time after which a client abandons a renewal and fails over. Unlike `grpc-timeout`, it is not a deadline.
const ATTEMPT_TIMEOUT: &str = "baton-attempt-timeout";
/// Maximum length of a request ID.
const REQUEST_ID_BYTES_MAX: usize = 64;

impl Context {
    /// Admits a request as its row says, and returns its caller. Checks the member's role, the client version, the leader and the
    /// user's rate limit, in that order.
    ///
    /// # Errors
    /// The member is a learner and does not serve the call, the version is not UTF-8, a required leader is unknown, the user is
    /// over its rate limit, or a fencing token or the request ID is malformed.
    pub fn admit<R: Rpc>(&self, request: &Request<R::Request>) -> Result<Caller, RpcError> {
        if R::ROW.skips_admission {
            return Ok(Caller::default());
        }
        let (core, metadata) = (&self.core, request.metadata());
        let retry_id = match R::ROW.deduplication {
            Deduplication::OnApply => request_id(metadata)?,
            _ => Bytes::new(),
        };
        let status = core.membership().raft_status();
        if status.is_learner && !(R::ROW.is_served_by_learner)(request.get_ref()) {
            return Err(RpcError::NotForLearner);
        }
        let version = metadata.get(CLIENT_API_VERSION);
        if version.is_some_and(|version| str::from_utf8(version.as_encoded_bytes()).is_err()) {
            return Err(RpcError::InvalidClientApiVersion);
        }
        // A member is out of service only while its peers have quorum.
        if requires_leader(metadata) && status.leader == 0 && !core.health().is_out_of_service() {
            return Err(RpcError::NoLeader);
        }
        let caller = request.extensions().get::<Caller>();
        let limits = &core.auth().rate_limits;
        if let Some(caller) = caller
            && !limits.is_empty()
            && R::ROW.is_rate_limited(request.get_ref())
        {
            let taken = limits.take(&caller.user);
            taken.map_err(|why| RpcError::RateLimited(why.to_string().into()))?;
        }
        Ok(Caller {
            retry_id,
            fencing_tokens: fencing_tokens(metadata)?,
            ..caller.cloned().unwrap_or_default()
        })
    }
}

/// Returns the request ID of a write, or empty bytes if the write has none.
///
/// # Errors
/// The ID is present but empty or too long.
pub(crate) fn request_id(metadata: &MetadataMap) -> Result<Bytes, RpcError> {
    let Some(id) = metadata.get(REQUEST_ID) else {
        return Ok(Bytes::new());
    };
    match id.as_encoded_bytes() {
        id if id.is_empty() || id.len() > REQUEST_ID_BYTES_MAX => Err(RpcError::MalformedRequestId),
        id => Ok(Bytes::copy_from_slice(id)),
    }
}

/// Parses the fencing tokens that the client presents.
pub fn fencing_tokens(metadata: &MetadataMap) -> Result<Vec<i64>, RpcError> {
    let mut tokens = Vec::new();
    for value in metadata.get_all(FENCING_TOKEN).iter() {
        let text = value.to_str().unwrap_or_default();
        for token in text.split(',') {
            let token = token.trim().parse().ok().filter(|token| *token > 0);
            tokens.push(token.ok_or(RpcError::MalformedFencingToken)?);
        }
    }
    Ok(tokens)
}

/// Returns the attempt timeout that the client has announced, if any.
///
/// # Errors
/// The value does not have the format of `grpc-timeout`.
pub fn attempt_timeout(metadata: &MetadataMap) -> Result<Option<Duration>, RpcError> {
    let Some(value) = metadata.get(ATTEMPT_TIMEOUT) else {
        return Ok(None);
    };
    let timeout = value.to_str().ok().and_then(parse_timeout);
    timeout.map(Some).ok_or_else(|| {
        let why = format!("{ATTEMPT_TIMEOUT} is {value:?}, but must be {TIMEOUT_FORMAT}");
        RpcError::InvalidField(why.into())
    })
}

/// Describes the values that [`parse_timeout`] accepts.
pub const TIMEOUT_FORMAT: &str = "a number of up to eight digits with a unit, such as 5S or 100m";

/// Parses a `grpc-timeout` value: a number followed by a unit letter.
pub fn parse_timeout(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    // The protocol allows eight digits.
    if number.is_empty() || number.len() > 8 || !number.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let number: u64 = number.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

/// Whether the client prefers an error to being served by a member without a leader.
pub fn requires_leader(metadata: &MetadataMap) -> bool {
    metadata
        .get(REQUIRE_LEADER)
        .is_some_and(|value| value.as_encoded_bytes() == b"true")
}

/// Makes a call behave as if its client [required a leader](requires_leader).
pub(crate) fn require_leader(metadata: &mut MetadataMap) {
    metadata.insert(REQUIRE_LEADER, MetadataValue::from_static("true"));
}

/// Whether this member refuses an RPC because it is out of service.
pub fn is_out_of_service_for(core: &Core, method: Method) -> bool {
    core.health().is_out_of_service()
        && match method.out_of_service {
            OutOfService::Served => false,
            OutOfService::Renewal => !core.leases().serves_renewals(),
            OutOfService::Refused => true,
        }
}

/// Resolves with the error that must end an open stream: the server is stopping or out of service, or a required leader has been
/// missing for three election timeouts.
pub async fn stream_end(core: Core, requires_leader: bool) -> RpcError {
    let election_timeout = core.identity().election_timeout;
    let leadership = core.membership().leadership();
    let leader_lost = async {
        if requires_leader {
            leader_lost(leadership, election_timeout * 3).await;
        } else {
            pending::<()>().await;
        }
    };
    let mut stopping = core.stopping();
    tokio::select! {
        _ = stopping.wait_for(|stopping| *stopping) => RpcError::Stopped,
        () = leader_lost => RpcError::LeaderLost,
        () = core.health().until_clients_must_leave() => RpcError::OutOfService,
    }
}

/// Returns when there has been no leader for `timeout` without interruption, or Raft has stopped.
pub async fn leader_lost(mut leadership: watch::Receiver<Leadership>, timeout: Duration) {
    loop {
        if leadership.wait_for(|l| l.leader == 0).await.is_err() {
            return;
        }
        let back = leadership.wait_for(|l| l.leader != 0);
        if !matches!(tokio::time::timeout(timeout, back).await, Ok(Ok(_))) {
            return;
        }
    }
}
