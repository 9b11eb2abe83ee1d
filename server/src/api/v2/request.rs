//! Parsing and validation of `/v2/keys` requests.

use baton_proto::log::{V2Action, V2Change};
use bytes::Bytes;
use http::Method;

use super::error::{self, Refusal, request_error};
use super::form::Form;

const NANOS: u64 = 1_000_000_000;

/// A validated request.
#[derive(Debug)]
pub(super) enum Request {
    Get {
        is_recursive: bool,
        /// Whether the read must be linearizable (`quorum=true`).
        is_current: bool,
    },
    Watch {
        is_recursive: bool,
        is_stream: bool,
        /// Index of the first event to report, or 0 for the next event.
        from: u64,
    },
    Change {
        change: V2Change,
        /// Whether to omit the nodes from the response (`noValueOnSuccess`).
        is_quiet: bool,
    },
}

impl Request {
    /// Returns whether the request is a write, and whether it is recursive.
    pub(super) fn required_access(&self) -> (bool, bool) {
        match self {
            Self::Get { is_recursive, .. } | Self::Watch { is_recursive, .. } => {
                (false, *is_recursive)
            }
            Self::Change { change, .. } => (true, change.recursive),
        }
    }

    /// Parses a form, validating its fields in the same order as etcd. `time` is the current time in nanoseconds since the Unix
    /// epoch.
    pub(super) fn read(
        method: &Method,
        key: Bytes,
        form: &Form,
        time: u64,
    ) -> Result<Self, Refusal> {
        let prev_index = form.number("prevIndex", error::INDEX_NAN)?;
        let from = form.number("waitIndex", error::INDEX_NAN)?;
        let is = |name| form.flag(name).map(|flag| flag.unwrap_or(false));
        let is_recursive = is("recursive")?;
        is("sorted")?;
        let waits = is("wait")?;
        let dir = is("dir")?;
        let is_current = is("quorum")?;
        let is_stream = is("stream")?;
        if waits && method != Method::GET {
            let cause = "\"wait\" can only be used with GET requests";
            return Err(request_error(error::INVALID_FIELD, cause));
        }
        let prev_value = form.get("prevValue").cloned();
        if prev_value.as_ref().is_some_and(Bytes::is_empty) {
            let cause = "\"prevValue\" cannot be empty";
            return Err(request_error(error::EMPTY_PREV_VALUE, cause));
        }
        let is_quiet = is("noValueOnSuccess")?;
        let ttl = match form.get("ttl").filter(|ttl| !ttl.is_empty()) {
            Some(_) => Some(form.number("ttl", error::TTL_NAN)?),
            None => None,
        };
        let prev_exist = form.flag("prevExist")?;
        let refresh = is("refresh")?;
        let value = form.get("value").cloned().unwrap_or_default();
        if refresh && !value.is_empty() {
            let cause = "A value was provided on a refresh";
            return Err(request_error(error::VALUE_ON_REFRESH, cause));
        }
        if refresh && ttl.is_none() {
            return Err(request_error(error::NO_TTL_ON_REFRESH, "No TTL value set"));
        }

        let is_conditional = prev_index > 0 || prev_value.is_some();
        let action = match *method {
            Method::PUT => match prev_exist {
                Some(false) => V2Action::Create,
                _ if is_conditional => V2Action::CompareAndSwap,
                Some(true) => V2Action::Update,
                None => V2Action::Set,
            },
            Method::POST => V2Action::Create,
            Method::DELETE if is_conditional => V2Action::CompareAndDelete,
            Method::DELETE => V2Action::Delete,
            _ if waits && !is_current => {
                return Ok(Self::Watch {
                    is_recursive,
                    is_stream,
                    from,
                });
            }
            _ => {
                return Ok(Self::Get {
                    is_recursive,
                    is_current,
                });
            }
        };
        let change = V2Change {
            action: action.into(),
            time,
            key,
            value,
            dir,
            recursive: is_recursive,
            expiration: ttl.map(|ttl| time.saturating_add(ttl.saturating_mul(NANOS))),
            refresh,
            prev_value: prev_value.unwrap_or_default(),
            prev_index,
            in_order: method == Method::POST,
        };
        Ok(Self::Change {
            change,
            is_quiet: is_quiet && !matches!(*method, Method::DELETE),
        })
    }
}
