//! The RPCs of `baton.v1` that end a hold, and tell the hold history how it ended.

use baton_proto::v1;
use v1::baton_client::BatonClient;

use crate::core::call;
use crate::jobs::service;
use crate::retry::Rpc;
use crate::{Client, Error, RequestId};

impl Client {
    /// Removes the holder, waiter or candidate that has a fencing token. Idempotent.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn release_hold(
        &self,
        request: v1::ReleaseRequest,
    ) -> Result<v1::ReleaseResponse, Error> {
        self.refuse_namespace("Release")?;
        let policy = self.policy(Rpc::BatonChange);
        call!(self, policy, BatonClient.release(request))
    }

    /// Replaces the leader of an election with a candidate, in one commit.
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::Unknown`], send the same request with the same `id`.
    pub async fn hand_over(
        &self,
        request: &v1::HandOverRequest,
        id: &RequestId,
    ) -> Result<v1::HandOverResponse, Error> {
        self.refuse_namespace("HandOver")?;
        let send = |via| async move { service(via).hand_over(id.attach(request.clone())).await };
        self.shared.core.call(self.job_policy(id), send).await
    }

    pub(crate) fn refuse_namespace(&self, rpc: &str) -> Result<(), Error> {
        match self.is_namespaced() {
            true => Err(Error::Invalid(format!(
                "the {rpc} RPC does not support a namespace: use a client without one"
            ))),
            false => Ok(()),
        }
    }
}
