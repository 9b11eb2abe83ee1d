//! Errors of RPCs over HTTP: gRPC statuses as JSON responses, or as the last message of a stream.

use baton_proto::v1::error::Reason;
use batond_coordination::rpc::reason::reason_of;
use http::StatusCode;
use http::header::{CONNECTION, CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use http_body_util::{BodyExt, Full};
use serde::Serialize;
use tonic::{Code, Status};

use super::{BodyError, HttpResponse};

/// The error with which a gateway call fails.
#[derive(Debug)]
pub(crate) struct CallError {
    status: StatusCode,
    code: Code,
    message: String,
    reason: Reason,
}

/// etcd 3.4 and 3.5 put the text in `error`, later versions in `message`.
#[derive(Serialize)]
struct UnaryError<'a> {
    error: &'a str,
    code: i32,
    message: &'a str,
    reason: &'a str,
}

#[derive(Serialize)]
struct StreamError<'a> {
    error: Details<'a>,
}

/// The union of etcd's formats: `code` and `message` since 3.6; `message` and the remaining fields before that.
#[derive(Serialize)]
struct Details<'a> {
    code: i32,
    message: &'a str,
    grpc_code: i32,
    http_code: u16,
    http_status: &'a str,
    reason: &'a str,
}

impl CallError {
    /// Creates the error for a call that was rejected before it reached the gateway.
    pub(crate) fn rejected(
        status: StatusCode,
        code: Code,
        reason: Reason,
        message: String,
    ) -> Self {
        Self {
            status,
            code,
            message,
            reason,
        }
    }

    /// Encodes the error as JSON, either as a unary response or as the last message of a stream.
    pub(crate) fn text(&self, is_in_stream: bool) -> String {
        let code = self.code.into();
        let (message, reason) = (&self.message, self.reason.as_str_name());
        let text = if is_in_stream {
            serde_json::to_string(&StreamError {
                error: Details {
                    code,
                    message,
                    grpc_code: code,
                    http_code: self.status.as_u16(),
                    http_status: self.status.canonical_reason().unwrap_or_default(),
                    reason,
                },
            })
        } else {
            serde_json::to_string(&UnaryError {
                error: message,
                code,
                message,
                reason,
            })
        };
        text.unwrap_or_default()
    }

    /// Builds the HTTP response for a call that failed before its first message.
    pub(crate) fn into_response(self, is_of_stream: bool) -> HttpResponse {
        let text = self.text(is_of_stream) + if is_of_stream { "\n" } else { "" };
        let mut response = HttpResponse::new(Full::from(text).boxed_unsync());
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        match self.status {
            StatusCode::UNAUTHORIZED => {
                if let Ok(message) = HeaderValue::from_str(&self.message) {
                    headers.insert(WWW_AUTHENTICATE, message);
                }
            }
            StatusCode::TOO_MANY_REQUESTS if self.reason == Reason::Overloaded => {
                headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
            }
            // The rest of the request may never arrive. Over HTTP/2, hyper strips this header and the connection stays open.
            StatusCode::PAYLOAD_TOO_LARGE | StatusCode::REQUEST_TIMEOUT => {
                headers.insert(CONNECTION, HeaderValue::from_static("close"));
            }
            _ => {}
        }
        response
    }
}

impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        let reason = reason_of(&status);
        Self {
            status: match reason {
                // The gRPC code of a shed request is `Unknown`, as in etcd.
                Reason::Overloaded => StatusCode::TOO_MANY_REQUESTS,
                _ => http_status(status.code()),
            },
            code: status.code(),
            message: status.message().to_owned(),
            reason,
        }
    }
}

impl From<BodyError> for CallError {
    fn from(unread: BodyError) -> Self {
        let (code, reason) = match unread.status {
            StatusCode::PAYLOAD_TOO_LARGE => (Code::ResourceExhausted, Reason::InvalidArgument),
            StatusCode::TOO_MANY_REQUESTS => (Code::ResourceExhausted, Reason::Overloaded),
            StatusCode::REQUEST_TIMEOUT => (Code::DeadlineExceeded, Reason::Unavailable),
            _ => (Code::InvalidArgument, Reason::InvalidArgument),
        };
        Self::rejected(unread.status, code, reason, unread.reason)
    }
}

/// Maps a gRPC code to an HTTP status, as etcd's gateway does since 3.6.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        // nginx's "client closed request". A client that has disconnected never sees it.
        Code::Cancelled => StatusCode::from_u16(499).unwrap_or(StatusCode::BAD_REQUEST),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use batond_coordination::rpc::error::RpcError;

    use super::*;

    #[test]
    fn a_shed_request_gets_a_hint_to_retry_later() {
        let response =
            CallError::from(Status::from(RpcError::TooManyRequests)).into_response(false);
        assert_eq!(response.status(), StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(response.headers()[RETRY_AFTER], "1");
    }
}
