//! The write guard and hold history APIs, which etcd does not have.

use baton_proto::v1;
use v1::baton_client::BatonClient;

use crate::core::ask;
use crate::rules::Rpc;
use crate::{Client, Error};

impl Client {
    /// From now on, whoever changes a key that begins with `prefix` has to prove that it holds `lock`, or leads the election of
    /// that name. Takes the place of an earlier guard of this prefix. A namespace is not added to either of them.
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
        let sending = self.sending(Rpc::GuardChange);
        ask!(self, sending, BatonClient.add_guard(request)).map(drop)
    }

    /// Lets everybody write under `prefix` again.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_guard(&self, prefix: impl Into<String>) -> Result<(), Error> {
        let request = v1::RemoveGuardRequest {
            prefix: prefix.into(),
        };
        let sending = self.sending(Rpc::GuardChange);
        ask!(self, sending, BatonClient.remove_guard(request)).map(drop)
    }

    /// All guards, by their prefixes.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn guards(&self) -> Result<Vec<v1::Guard>, Error> {
        let request = v1::ListGuardsRequest {};
        let sending = self.sending(Rpc::Guards);
        let answer = ask!(self, sending, BatonClient.list_guards(request))?;
        Ok(answer.guards)
    }

    /// From now on, records who holds which lock or leads, and remembers the last `count`. 0 ends that, and forgets all.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn keep_history(&self, count: u32) -> Result<(), Error> {
        let request = v1::KeepHistoryRequest { count };
        let sending = self.sending(Rpc::GuardChange);
        ask!(self, sending, BatonClient.keep_history(request)).map(drop)
    }

    /// Who held `lock`, in the order in which they got it; with an empty name, all locks and elections. At most 1000: for more,
    /// ask again with the number of the last as `after`.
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
        };
        ask!(
            self,
            self.sending(Rpc::Guards),
            BatonClient.history(request)
        )
    }
}
