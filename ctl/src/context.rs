//! The context that every command receives.

use baton_client::{Client, Error, Raw};
use baton_proto::v1::baton_client::BatonClient;
use baton_recipes::Baton;
use tonic::{Code, Response, Status};

use crate::error::{BAD_CONNECTION, Failure};
use crate::flags::Flags;
use crate::output::Output;
use crate::progress::waiting;

/// The client, global flags and output format of one invocation.
#[derive(Clone, Debug)]
pub struct Context {
    pub client: Client,
    pub flags: Flags,
    pub output: Output,
}

impl Context {
    /// Returns a new handle, with its own thread, for the recipes that need no session.
    pub fn handle(&self) -> Baton {
        Baton::builder(&self.client).build()
    }

    /// Fails unless the server is a Baton that this release supports, which `feature` needs.
    pub async fn require_baton(&self, feature: &str) -> Result<(), Failure> {
        match self.client.has_baton_api().await? {
            true => Ok(()),
            false => Err(Failure::error(format!(
                "{feature} needs Baton, but the server is etcd or etcd's gRPC proxy"
            ))),
        }
    }

    /// Performs an administrative action through its RPC, so that the server writes an audit record.
    ///
    /// Returns `None` if the server is etcd, or rejects the arguments. The caller then uses the
    /// library, which needs only etcd's API and has its own validation.
    pub async fn administer<T>(
        &self,
        call: impl AsyncFnOnce(&mut BatonClient<Raw>) -> Result<Response<T>, Status>,
    ) -> Result<Option<T>, Failure> {
        // A raw connection does not fail over, so a read selects a member with quorum first.
        if let Err(failure) = self.client.member_list(true).await.map_err(Failure::from)
            && (failure.is_transient || failure.code == BAD_CONNECTION)
        {
            return Err(failure);
        }
        if !self.client.has_baton_api().await? {
            return Ok(None);
        }
        let mut baton = BatonClient::new(self.client.raw().await?);
        let call = tokio::time::timeout(self.flags.command_timeout, call(&mut baton));
        let response = waiting("waiting for the server", call).await;
        match response.unwrap_or_else(|_| Err(Status::unavailable("request timed out"))) {
            Ok(response) => Ok(Some(response.into_inner())),
            Err(status) => match status.code() {
                Code::InvalidArgument => Ok(None),
                Code::Unavailable | Code::Unknown | Code::Cancelled => {
                    let reason = status.message().to_owned();
                    Err(Error::Unknown { reason }.into())
                }
                _ => Err(Failure::error(status.message())),
            },
        }
    }
}
