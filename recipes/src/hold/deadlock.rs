//! Tells the server which holds enclose a waiter, and asks it whether they deadlock.

use std::future::pending;
use std::sync::Arc;

use baton_client::v1::{WhyRequest, why_request::Of};
use baton_client::{Compare, Delete, Put, Txn};
use baton_recipes_core::wait_queue::deadlock::Checks;
use baton_recipes_core::wait_queue::keys;
use bytes::Bytes;
use tokio::time::{Instant, sleep};

use crate::retry::is_transient;
use crate::session::{Enclosing, Shared};
use crate::{Error, Name, Token};

/// A wait inside other holds of its session. Dropping it deletes its records in the background.
pub(super) struct NestedWait {
    shared: Arc<Shared>,
    key: Bytes,
    token: i64,
    records: Vec<String>,
}

impl NestedWait {
    pub(super) fn new(shared: Arc<Shared>, key: Bytes, token: Token) -> Self {
        Self {
            shared,
            key,
            token: token.revision(),
            records: Vec::new(),
        }
    }

    /// Resolves if the wait for one of `names` is in a cycle, and should be the one to give up.
    pub(super) async fn until_deadlock(&mut self, enclosing: &Enclosing, names: &[Name]) -> Error {
        let mut checks = Checks::default();
        sleep(checks.pause()).await;
        // A narrow role may not write the records, and etcd finds no cycles.
        let mut may_check = self.record(enclosing).await.is_ok_and(|count| count > 0);
        let mut since = Instant::now();
        while may_check {
            let found = self.position_in_cycle(names, since).await;
            since = Instant::now();
            may_check = found.as_ref().err().is_none_or(is_transient);
            let (position, name) = found.ok().flatten().unzip();
            if checks.record(position) {
                return Error::Deadlock {
                    name: name.unwrap_or_default(),
                };
            }
            sleep(checks.pause()).await;
        }
        pending().await
    }

    /// Writes one record per enclosing hold, and returns their number.
    async fn record(&mut self, enclosing: &Enclosing) -> Result<usize, Error> {
        let lease = self.shared.id.lease();
        let outer = enclosing.fences(self.shared.id)?.into_iter();
        self.records = outer
            .map(|it| keys::nested_wait(lease, it.token.revision(), self.token))
            .collect();
        self.records.dedup();
        if !self.records.is_empty() {
            let is_queued = Txn::new().when(Compare::created_at(&self.key, self.token));
            let puts = self
                .records
                .iter()
                .map(|key| Put::new(key, "").lease(lease));
            self.shared
                .retry_txn("record nested wait", &puts.fold(is_queued, Txn::then))
                .await?;
        }
        Ok(self.records.len())
    }

    async fn position_in_cycle(
        &self,
        names: &[Name],
        since: Instant,
    ) -> Result<Option<(usize, String)>, baton_client::Error> {
        let own = (self.shared.id.lease(), self.token);
        for queue in names {
            let name = queue.as_str();
            let (name, of): (_, fn(String) -> Of) = match name.strip_prefix(keys::SEMAPHORES) {
                Some(name) => (name, Of::Semaphore),
                None => (name, Of::Lock),
            };
            let of = Some(of(name.to_owned()));
            let read = async { Ok(self.shared.client.why(WhyRequest { of }).await?.deadlock) };
            let cycle = self.shared.cycles.get(queue, since, read).await?;
            // Releases that take a session for one thread report no token.
            if let Some(at) = cycle
                .iter()
                .position(|it| (it.session, it.fencing_token) == own)
            {
                return Ok(Some((at, name.to_owned())));
            }
        }
        Ok(None)
    }
}

impl Drop for NestedWait {
    fn drop(&mut self) {
        if !self.records.is_empty() {
            let txn = self
                .records
                .iter()
                .map(Delete::key)
                .fold(Txn::new(), Txn::then);
            let shared = self.shared.clone();
            // A record without its waiter has no effect, and expires with the lease.
            self.shared
                .spawn(async move { drop(shared.retry_txn("end nested wait", &txn).await) });
        }
    }
}
