//! The machine-readable reason in a status. Clients decide by it whether to retry, and whether a write may have taken effect.

use baton_proto::v1::error::Reason;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// Metadata key that carries the name of the reason.
pub const METADATA_KEY: &str = "baton-error";

/// Returns `status` with `reason` in its metadata.
pub fn with_reason(mut status: Status, reason: Reason) -> Status {
    let name = MetadataValue::from_static(reason.as_str_name());
    status.metadata_mut().insert(METADATA_KEY, name);
    status
}

/// Returns the reason in the metadata of `status`, or else the [default](default_reason) for its code.
pub fn reason_of(status: &Status) -> Reason {
    let name = status.metadata().get(METADATA_KEY);
    let reason = name.and_then(|name| Reason::from_str_name(name.to_str().ok()?));
    reason.unwrap_or_else(|| default_reason(status.code()))
}

/// Returns the reason for a status that is not an `RpcError`, because it arose while the call was routed, decoded or sent.
pub fn default_reason(code: Code) -> Reason {
    match code {
        // At this layer, the only resource that can be exhausted is the size of a message.
        Code::InvalidArgument | Code::OutOfRange | Code::ResourceExhausted => {
            Reason::InvalidArgument
        }
        Code::Unimplemented => Reason::Unsupported,
        Code::DeadlineExceeded | Code::Cancelled | Code::Unavailable => Reason::OutcomeUnknown,
        _ => Reason::Internal,
    }
}
