//! The write guard and hold history APIs, which etcd does not have.

use baton_proto::v1;
use v1::baton_client::BatonClient;

use crate::core::call;
use crate::retry::Rpc;
use crate::{Client, Error};

impl Client {
    /// Adds a write guard. To change a key that starts with `prefix`, a client must then prove that it holds `lock`, or leads
    /// the election of that name.
    ///
    /// Replaces any existing guard on the same prefix. The client's namespace is applied to neither `prefix` nor `lock`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn add_guard(
        &self,
        prefix: impl Into<String>,
        lock: impl Into<String>,
    ) -> Result<(), Error> {
        let request = v1::AddGuardRequest {
            prefix: prefix.into(),
            lock: lock.into(),
        };
        let policy = self.policy(Rpc::OperatorChange);
        call!(self, policy, BatonClient.add_guard(request)).map(drop)
    }

    /// Removes the write guard on `prefix`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_guard(&self, prefix: impl Into<String>) -> Result<(), Error> {
        let request = v1::RemoveGuardRequest {
            prefix: prefix.into(),
        };
        let policy = self.policy(Rpc::OperatorChange);
        call!(self, policy, BatonClient.remove_guard(request)).map(drop)
    }

    /// Lists all write guards, ordered by prefix.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn guards(&self) -> Result<Vec<v1::Guard>, Error> {
        let request = v1::ListGuardsRequest {};
        let policy = self.policy(Rpc::OperatorRead);
        let response = call!(self, policy, BatonClient.list_guards(request))?;
        Ok(response.guards)
    }

    /// Enables the hold history, which records lock holders and election leaders and retains the last `count` finished holds. A
    /// `count` of 0 disables and clears the history.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn keep_history(&self, count: u32) -> Result<(), Error> {
        let request = v1::KeepHistoryRequest { count };
        let policy = self.policy(Rpc::OperatorChange);
        call!(self, policy, BatonClient.keep_history(request)).map(drop)
    }

    /// Returns the recorded holds of `lock` in acquisition order. An empty name selects all locks and elections.
    ///
    /// A response contains at most 1000 holds. To get the next page, pass the number of the last hold as `after`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn history(
        &self,
        lock: impl Into<String>,
        after: u64,
    ) -> Result<v1::HistoryResponse, Error> {
        let request = v1::HistoryRequest {
            lock: lock.into(),
            after,
            newest_first: false,
        };
        call!(
            self,
            self.policy(Rpc::OperatorRead),
            BatonClient.history(request)
        )
    }
}
