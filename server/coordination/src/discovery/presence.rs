//! Service instances and group members, and their registration for as long as a Hold call is open.

use baton_proto::etcdserverpb::{PutRequest, RangeRequest};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::discovery::{self, Record};
use baton_recipes_core::wait_queue::keys::taken_over;
use baton_recipes_core::{shards, txn};
use baton_state_machine::State;
use batond_base::core_thread::pausable;
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::core::{Core, scan};
use bytes::Bytes;

use crate::common::ChangeListener;
use crate::locks::wait_queue::{Claim, KeyRef};
use crate::rpc::error::RpcError;
use crate::{Coordinator, check_name, check_segment};

/// The key and value of an instance or a member. Another registration of the same key replaces it.
#[derive(Clone)]
pub(crate) struct Presence {
    pub(crate) key: Bytes,
    value: Bytes,
    /// The value of an instance that inherits a drain. `None` for a member.
    drained_value: Option<Bytes>,
}

/// A registered key, which is deleted on drop.
pub(crate) struct Registration {
    pub(crate) key: Bytes,
    /// The registration lasts while the key is attached to this lease. Other clients may change the value, for example to
    /// drain an instance.
    lease: i64,
    /// Revision of the write that registered the key. Resuming keeps it.
    pub(crate) fencing_token: i64,
    claim: Claim,
    key_ref: KeyRef,
    is_instance: bool,
}

impl Presence {
    pub(crate) fn instance(
        service: String,
        instance: Option<pb::Instance>,
    ) -> Result<Self, RpcError> {
        let instance = instance.unwrap_or_default();
        let id = match instance.id.is_empty() {
            true => instance.address.clone(),
            false => instance.id.clone(),
        };
        let mut record = Record::new(instance).ok_or(RpcError::NoAddress)?;
        let (service, address) = (check_name(service)?, record.address());
        if let Some(why) = discovery::undialable(address) {
            tracing::warn!(
                service,
                address,
                "clients cannot connect to this instance: {why}"
            );
        }
        let value = record.encode_sorted();
        record.drain();
        Ok(Self {
            key: discovery::instance_key(&service, &id).into(),
            value,
            drained_value: Some(record.encode_sorted()),
        })
    }

    pub(crate) fn member(group: String, member: &str, value: Bytes) -> Result<Self, RpcError> {
        let group = check_name(group)?;
        check_segment("member name", member)?;
        Ok(Self {
            key: discovery::key(&group, member).into(),
            value,
            drained_value: None,
        })
    }

    pub(crate) fn shard_worker(
        keys: &shards::Keys,
        worker: &pb::ShardWorker,
    ) -> Result<Self, RpcError> {
        let (key, value) = shards::registration(keys, worker)?;
        Ok(Self {
            key,
            value,
            drained_value: None,
        })
    }

    pub(crate) fn is_instance(&self) -> bool {
        self.drained_value.is_some()
    }

    /// Returns the value to write over `stored`. An instance inherits the drain of the registration that it replaces.
    pub(crate) fn value_replacing(&self, stored: &Bytes) -> Bytes {
        let is_drained = Record::decode_lenient(stored).is_some_and(|it| it.is_drained());
        let drained_value = self.drained_value.as_ref().filter(|_| is_drained);
        drained_value.unwrap_or(&self.value).clone()
    }

    /// Writes the key and returns its mod revision. An update is skipped unless the key has this lease and another value.
    async fn write(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        lease: i64,
        is_update: bool,
    ) -> Result<Option<i64>, RpcError> {
        let (core, key) = (coordinator.core(), &self.key);
        let read = RangeRequest {
            key: key.clone(),
            ..RangeRequest::default()
        };
        // A compare-and-swap needs read permission, which registering does not.
        let may_compare = core.stale_state().may_read(Some(caller), &read).is_ok();
        loop {
            let stored = scan::pair(core, key).await?.unwrap_or_default();
            let value = self.value_replacing(&stored.value);
            if is_update && (stored.lease != lease || stored.value == value) {
                return Ok(None);
            }
            let header = if (self.is_instance() || is_update) && may_compare {
                let unchanged = txn::if_modified(key, stored.mod_revision);
                let swap = txn::when(vec![unchanged], vec![txn::put(key, value, lease)]);
                let response = coordinator.rpc.write(caller, swap).await?;
                if !response.succeeded {
                    continue;
                }
                response.header
            } else {
                let put = PutRequest {
                    key: key.clone(),
                    value,
                    lease,
                    ..PutRequest::default()
                };
                coordinator.rpc.write(caller, put).await?.header
            };
            return Ok(Some(header.map_or(0, |header| header.revision)));
        }
    }

    /// Writes the key, replacing any previous registration.
    pub(crate) async fn register(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        lease: i64,
    ) -> Result<Registration, RpcError> {
        let (coordinator, caller, presence) = (coordinator.clone(), caller.clone(), self.clone());
        // A separate task, so that the key is deleted again if the call is cancelled during the write.
        let putting = tokio::spawn(pausable(async move {
            let written = presence.write(&coordinator, &caller, lease, false).await?;
            let mod_revision = written.expect("only an update is skipped");
            Ok(presence.adopt(&coordinator, lease, mod_revision, mod_revision))
        }));
        putting.await.unwrap_or(Err(RpcError::Stopped))
    }

    /// Takes over the registration with this lease and fencing token, and updates its value. Returns `None` if it has ended.
    pub(crate) async fn resume(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        lease: i64,
        fencing_token: i64,
    ) -> Result<Option<Registration>, RpcError> {
        let (coordinator, caller, presence) = (coordinator.clone(), caller.clone(), self.clone());
        // A separate task, as in `register`.
        let resuming = tokio::spawn(pausable(async move {
            let core = coordinator.core();
            let Some(taken_at) = take_over(core, &presence.key, lease, fencing_token).await? else {
                return Ok(None);
            };
            let mut registration = presence.adopt(&coordinator, lease, fencing_token, taken_at);
            if let Some(written_at) = presence.write(&coordinator, &caller, lease, true).await? {
                registration.written(written_at);
            }
            Ok(Some(registration))
        }));
        resuming.await.unwrap_or(Err(RpcError::Stopped))
    }

    /// Makes the calling `Hold` the owner of the key, which it has written at `mod_revision`.
    fn adopt(
        &self,
        coordinator: &Coordinator,
        lease: i64,
        fencing_token: i64,
        mod_revision: i64,
    ) -> Registration {
        let claim = Claim {
            create_revision: mod_revision,
            mod_revision,
            held_before: false,
        };
        Registration {
            key: self.key.clone(),
            lease,
            fencing_token,
            claim,
            key_ref: coordinator.wait_queues.own(&self.key, claim),
            is_instance: self.is_instance(),
        }
    }
}

/// Takes a registration over from the call that has it, and returns the revision. Returns `None` if the registration has ended.
///
/// A later registration by the same session leaves the key's lease and create revision unchanged, but writes an empty
/// [marker](taken_over). A resumption stores its token in the marker, so that the next resumption can tell the two apart.
async fn take_over(
    core: &Core,
    key: &Bytes,
    lease: i64,
    token: i64,
) -> Result<Option<i64>, RpcError> {
    let (marker_key, resumed) = (taken_over(key), Bytes::from(token.to_string()));
    loop {
        let stored = scan::pair(core, key).await?.unwrap_or_default();
        let marker = scan::pair(core, &marker_key).await?.unwrap_or_default();
        let is_current = stored.lease == lease
            && (stored.create_revision..=stored.mod_revision).contains(&token)
            && (marker.mod_revision < token || marker.value == resumed);
        if !is_current {
            return Ok(None);
        }
        let unchanged = vec![
            txn::if_modified(key, stored.mod_revision),
            txn::if_modified(&marker_key, marker.mod_revision),
        ];
        // Rewriting the key cancels a pending deletion by the previous call.
        let writes = vec![
            txn::put(&marker_key, resumed.clone(), lease),
            txn::put(key, stored.value, lease),
        ];
        let committed = core
            .propose(INTERNAL_CALLER, txn::when(unchanged, writes))
            .await?;
        if committed.response.succeeded {
            return Ok(Some(committed.revision));
        }
    }
}

/// Whether the instance with this key is draining.
pub(crate) async fn is_draining(core: &Core, key: &Bytes) -> Result<bool, RpcError> {
    let stored = scan::pair(core, key).await?;
    let record = stored.and_then(|stored| Record::decode_lenient(&stored.value));
    Ok(record.is_some_and(|record| record.status() == discovery::Status::Draining))
}

impl Registration {
    /// Waits until the key is deleted or replaced. After each write of an instance, tells `report` whether it is draining.
    pub(crate) async fn until_ended(&mut self, coordinator: &Coordinator, report: impl Fn(bool)) {
        let core = coordinator.core();
        let changes = ChangeListener::of_keys(core, [self.key.clone()]);
        loop {
            let changed = self.changed(&core.stale_state());
            let Some(mod_revision) = changed else {
                return;
            };
            let resumed_at = core.stale_state().mod_revision(&taken_over(&self.key));
            if resumed_at.is_some_and(|at| at > self.claim.create_revision) {
                // The lease is unchanged, but the key now belongs to the call that resumed the registration.
                return self.key_ref.keep();
            }
            self.written(mod_revision);
            if self.is_instance
                && let Ok(is_draining) = is_draining(core, &self.key).await
                && self.changed(&core.stale_state()).is_some()
            {
                report(is_draining);
            }
            changes.next().await;
        }
    }

    /// Records a write of the key, because the deletion on drop compares the mod revision.
    fn written(&mut self, mod_revision: i64) {
        self.claim.mod_revision = mod_revision;
        self.key_ref.entered(self.claim);
    }

    /// Returns the key's mod revision if the key is still attached to the lease, and has not been
    /// created again.
    fn changed(&self, state: &State) -> Option<i64> {
        let lease = state.lease(self.lease)?;
        let is_own = lease.keys.contains(&self.key)
            && state.create_revision(&self.key) <= Some(self.claim.create_revision);
        is_own.then(|| state.mod_revision(&self.key)).flatten()
    }
}
