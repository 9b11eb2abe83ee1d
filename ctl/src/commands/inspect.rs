//! `batonctl status`, `list` and `describe`: the command-line view of what the web UI shows.

mod describe;
mod format;
mod kind;
mod list;
mod status;
mod stored;

pub use describe::Describe;
pub use kind::Kind;
pub use list::List;
pub use status::Status;

use crate::error::Failure;

/// Explains the error of a server that lacks these calls.
fn explain(error: baton_client::Error) -> Failure {
    match error {
        baton_client::Error::Refused(refusal) if refusal.code == tonic::Code::Unimplemented => {
            Failure::error("this command needs Baton, but the server is etcd or etcd's gRPC proxy")
        }
        error => error.into(),
    }
}
