//! Gateway errors: gRPC statuses as HTTP responses, or as the last message of a stream.

use http::StatusCode;
use http::header::{CONNECTION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use http_body_util::{BodyExt, Full};
use serde::Serialize;
use tonic::{Code, Status};

use crate::api::http::{Answer, BodyError};

/// Why a call ends.
#[derive(Debug)]
pub(super) struct CallError {
    status: StatusCode,
    code: Code,
    message: String,
}

/// The gateways of etcd 3.4 and 3.5 have the text in `error`, those since in `message`.
#[derive(Serialize)]
struct UnaryError<'a> {
    error: &'a str,
    code: i32,
    message: &'a str,
}

#[derive(Serialize)]
struct StreamError<'a> {
    error: Details<'a>,
}

/// The first two are what gateways since etcd 3.6 have, the others but the text what those before had.
#[derive(Serialize)]
struct Details<'a> {
    code: i32,
    message: &'a str,
    grpc_code: i32,
    http_code: u16,
    http_status: &'a str,
}

impl CallError {
    /// In place of an answer, or at the end of a stream of them.
    pub(super) fn text(&self, is_in_stream: bool) -> String {
        let code = self.code.into();
        let message = &self.message;
        let text = if is_in_stream {
            serde_json::to_string(&StreamError {
                error: Details {
                    code,
                    message,
                    grpc_code: code,
                    http_code: self.status.as_u16(),
                    http_status: self.status.canonical_reason().unwrap_or_default(),
                },
            })
        } else {
            serde_json::to_string(&UnaryError {
                error: message,
                code,
                message,
            })
        };
        text.unwrap_or_default()
    }

    /// With nothing before it.
    pub(super) fn into_answer(self, is_of_stream: bool) -> Answer {
        let text = self.text(is_of_stream) + if is_of_stream { "\n" } else { "" };
        let mut answer = Answer::new(Full::from(text).boxed_unsync());
        *answer.status_mut() = self.status;
        let headers = answer.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        match self.status {
            StatusCode::UNAUTHORIZED => {
                if let Ok(message) = HeaderValue::from_str(&self.message) {
                    headers.insert(WWW_AUTHENTICATE, message);
                }
            }
            // The rest of the request may never come. Over HTTP/2 hyper leaves this out, and the connection goes on.
            StatusCode::PAYLOAD_TOO_LARGE | StatusCode::REQUEST_TIMEOUT => {
                headers.insert(CONNECTION, HeaderValue::from_static("close"));
            }
            _ => {}
        }
        answer
    }
}

impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        Self {
            status: http_status(status.code()),
            code: status.code(),
            message: status.message().to_owned(),
        }
    }
}

impl From<BodyError> for CallError {
    fn from(unread: BodyError) -> Self {
        let code = match unread.status {
            StatusCode::PAYLOAD_TOO_LARGE => Code::ResourceExhausted,
            StatusCode::REQUEST_TIMEOUT => Code::DeadlineExceeded,
            _ => Code::InvalidArgument,
        };
        Self {
            status: unread.status,
            code,
            message: unread.reason,
        }
    }
}

/// As etcd's gateway has it since 3.6.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        // Clients that went away are not told of it; nginx gave it its number.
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
