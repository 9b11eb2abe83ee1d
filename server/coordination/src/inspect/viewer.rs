//! Filters lists by the caller's permissions, and adds the labels and leases of sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::txn;
use baton_recipes_core::wait_queue::keys;
use batond_base::clock::millis;
use batond_base::core_thread;
use batond_replication::core::{Core, ReadBarrier, StateGuard};
use bytes::Bytes;
use futures_util::future::join_all;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::resource::keys_of;
use crate::Coordinator;
use crate::common::page::{Filter, visit};
use crate::rpc::error::RpcError;

/// Number of permission checks per acquisition of the state's lock.
const CHECKS_PER_STEP: usize = 512;

/// How long a list waits for the leader to report the state of a lease.
const LEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// An authenticated caller of a list or describe call.
pub(super) struct Viewer<'a> {
    pub coordinator: &'a Coordinator,
    pub caller: &'a Caller,
    /// Whether the caller may read all keys.
    pub sees_everything: bool,
    barrier: Option<ReadBarrier<'a>>,
}

impl<'a> Viewer<'a> {
    /// Waits until this member's state is current, and checks the caller's credentials against it.
    pub(super) async fn linearizable(
        coordinator: &'a Coordinator,
        caller: &'a Caller,
    ) -> Result<Self, RpcError> {
        let barrier = Some(coordinator.core().read_barrier().await?);
        let local = Self::local(coordinator, caller).await?;
        Ok(Self { barrier, ..local })
    }

    /// Checks the caller's credentials against this member's state, which may be stale.
    pub(super) async fn local(
        coordinator: &'a Coordinator,
        caller: &'a Caller,
    ) -> Result<Self, RpcError> {
        core_thread::leave().await;
        let core = coordinator.core();
        core.recheck_credentials(caller)?;
        let state = core.stale_state();
        Ok(Self {
            coordinator,
            caller,
            sees_everything: state.auth().permissions_of(Some(caller))?.is_everything(),
            barrier: None,
        })
    }

    pub(super) fn core(&self) -> &'a Core {
        self.coordinator.core()
    }

    /// Locks the state, which may be stale only for a [`local`](Self::local) viewer.
    pub(super) fn state(&self) -> StateGuard<'a> {
        match self.barrier {
            Some(barrier) => barrier.state(),
            None => self.core().stale_state(),
        }
    }

    /// Fails unless the caller may see a resource.
    pub(super) fn authorize(&self, resource: &pb::Resource) -> Result<(), RpcError> {
        if resource.kind() == pb::resource::Kind::User
            && resource.name != self.caller.user
            && !self.sees_everything
        {
            return Err(RpcError::PermissionDenied);
        }
        keys_of(resource).map_or(Ok(()), |range| self.may_read(&range))
    }

    pub(super) fn may_read(&self, range: &RangeRequest) -> Result<(), RpcError> {
        Ok(self.state().may_read(Some(self.caller), range)?)
    }

    pub(super) fn may_read_key(&self, key: &Bytes) -> bool {
        let range = RangeRequest {
            key: key.clone(),
            ..RangeRequest::default()
        };
        self.sees_everything || self.may_read(&range).is_ok()
    }

    /// Returns the entries whose resource the caller may see.
    pub(super) async fn visible<T>(
        &self,
        entries: Vec<T>,
        resource: impl Fn(&T) -> pb::Resource,
    ) -> Vec<T> {
        if self.sees_everything {
            return entries;
        }
        let mut visible = Vec::new();
        for (at, entry) in entries.into_iter().enumerate() {
            if self.authorize(&resource(&entry)).is_ok() {
                visible.push(entry);
            }
            if (at + 1).is_multiple_of(CHECKS_PER_STEP) {
                yield_now().await;
            }
        }
        visible
    }

    /// Returns the sessions whose label matches `filter` and is readable. The empty filter selects none.
    pub(super) async fn labeled(&self, filter: &Filter) -> Result<BTreeSet<i64>, RpcError> {
        let mut sessions = BTreeSet::new();
        if !filter.is_empty() {
            let labels = txn::prefix(&keys::SESSIONS.into());
            visit(self.core(), labels, |label| {
                let is_match = filter.matches(&String::from_utf8_lossy(&label.value));
                if is_match && self.may_read_key(&label.key) {
                    sessions.extend(keys::session_lease(&label.key));
                }
                true
            })
            .await?;
        }
        Ok(sessions)
    }

    /// Returns the label and the lease of each session, without its uses. Ignores the ID 0, which stands for no lease.
    pub(super) async fn sessions(
        &self,
        mut ids: BTreeSet<i64>,
    ) -> Result<BTreeMap<i64, pb::SessionInfo>, RpcError> {
        ids.remove(&0);
        let leases: Vec<_> = ids.iter().map(|id| self.lease(*id)).collect();
        let leases = join_all(leases).await;
        let mut sessions = BTreeMap::new();
        for (session, lease) in ids.into_iter().zip(leases) {
            let info = pb::SessionInfo {
                session,
                label: self.coordinator.label_of(self.caller, session).await?,
                lease,
                ..pb::SessionInfo::default()
            };
            sessions.insert(session, info);
        }
        Ok(sessions)
    }

    async fn lease(&self, id: i64) -> Option<pb::LeaseStatus> {
        let ttl = self.core().lease_view().ttl(id)?;
        let seconds = timeout(LEASE_TIMEOUT, self.coordinator.rpc.remaining(id)).await;
        let remaining_ms = u64::try_from(seconds.ok()?.ok()??).ok()? * 1000;
        let ttl_ms = millis(ttl);
        Some(pb::LeaseStatus {
            ttl_ms,
            remaining_ms,
            // The leader rounds down to seconds. Clients renew after a third of the TTL.
            renewing: remaining_ms + 1000 > ttl_ms / 3,
        })
    }
}
