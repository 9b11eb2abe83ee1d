//! etcd's v2 error codes and messages.

use baton_state_machine::v2::code;
use http::StatusCode;

use super::members::{HttpError, refuse, unauthorized};

pub(super) use baton_state_machine::v2::Refusal;

pub(super) const UNAUTHORIZED: u16 = 110;
pub(super) const EMPTY_PREV_VALUE: u16 = 201;
pub(super) const TTL_NAN: u16 = 202;
pub(super) const INDEX_NAN: u16 = 203;
pub(super) const INVALID_FIELD: u16 = 209;
pub(super) const INVALID_FORM: u16 = 210;
pub(super) const VALUE_ON_REFRESH: u16 = 211;
pub(super) const NO_TTL_ON_REFRESH: u16 = 212;
pub(super) const RAFT_INTERNAL: u16 = 300;

/// Why a request was not authenticated.
#[derive(Clone, Copy, Debug)]
pub(super) enum LoginError {
    /// The credentials are missing, wrong or insufficient.
    Unauthorized,
    /// The password was not checked, because too many logins are queued. Clients retry a 5xx status.
    Busy,
}

impl From<LoginError> for HttpError {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Unauthorized => unauthorized(),
            LoginError::Busy => refuse(StatusCode::SERVICE_UNAVAILABLE, "auth: Too many logins"),
        }
    }
}

impl From<LoginError> for Refusal {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Unauthorized => request_error(UNAUTHORIZED, "Insufficient credentials"),
            LoginError::Busy => request_error(RAFT_INTERNAL, "auth: Too many logins"),
        }
    }
}

/// Builds the error for a request that failed before reaching the key tree.
pub(super) fn request_error(code: u16, cause: impl Into<String>) -> Refusal {
    Refusal {
        code,
        cause: cause.into().into(),
        index: 0,
    }
}

pub(super) fn message(code: u16) -> &'static str {
    match code {
        code::KEY_NOT_FOUND => "Key not found",
        code::COMPARE_FAILED => "Compare failed",
        code::NOT_A_FILE => "Not a file",
        code::NOT_A_DIRECTORY => "Not a directory",
        code::KEY_EXISTS => "Key already exists",
        code::ROOT_IS_READ_ONLY => "Root is read only",
        code::DIRECTORY_NOT_EMPTY => "Directory not empty",
        UNAUTHORIZED => "The request requires user authentication",
        EMPTY_PREV_VALUE => "PrevValue is Required in POST form",
        TTL_NAN => "The given TTL in POST form is not a number",
        INDEX_NAN => "The given index in POST form is not a number",
        INVALID_FIELD => "Invalid field",
        INVALID_FORM => "Invalid POST form",
        VALUE_ON_REFRESH => "Value provided on refresh",
        NO_TTL_ON_REFRESH => "A TTL must be provided on refresh",
        code::HISTORY_CLEARED => "The event in requested index is outdated and cleared",
        _ => "Raft Internal Error",
    }
}

pub(super) fn status(code: u16) -> StatusCode {
    match code {
        code::KEY_NOT_FOUND => StatusCode::NOT_FOUND,
        code::NOT_A_FILE | code::DIRECTORY_NOT_EMPTY => StatusCode::FORBIDDEN,
        code::COMPARE_FAILED | code::KEY_EXISTS => StatusCode::PRECONDITION_FAILED,
        UNAUTHORIZED => StatusCode::UNAUTHORIZED,
        RAFT_INTERNAL => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::BAD_REQUEST,
    }
}
