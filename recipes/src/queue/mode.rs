//! The choice between the server's job queue and the portable one.

use baton_client::{Client, Code, Error as ClientError, Refusal};

use crate::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// The job RPCs of `baton.v1`.
    Server,
    /// Transactions of etcd's API.
    Portable,
}

impl Mode {
    /// Depends on the server's capabilities alone, never on the result of a queue's call.
    pub(super) async fn of(client: &Client) -> Result<Self, ClientError> {
        Ok(match client.has_baton_api().await? {
            true => Self::Server,
            false => Self::Portable,
        })
    }

    /// Fails unless the server runs the queue, which `feature` needs.
    pub(super) fn require_server(self, queue: &str, feature: &str) -> Result<(), Error> {
        match self {
            Self::Server => Ok(()),
            Self::Portable => Err(unsupported(queue, feature)),
        }
    }
}

/// Returns the error for a `feature` that the portable queue lacks.
pub(super) fn unsupported(queue: &str, feature: &str) -> Error {
    let message = format!(
        "queue {queue:?} cannot use {feature} on etcd, through its gRPC proxy or in a namespace: \
         connect to Baton directly, without a namespace"
    );
    ClientError::Refused(Refusal::new(Code::Unimplemented, message)).into()
}
