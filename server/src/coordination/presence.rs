//! Registers a service instance or a group member for as long as a Hold call is open.

use baton_proto::etcdserverpb::PutRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::discovery::{self, Record};
use baton_recipes_core::wait_queue::keys::taken_over;
use baton_state_machine::State;
use bytes::Bytes;

use super::wait_queue::{ChangeListener, Claim, KeyRef};
use super::{Coordinator, check_name, check_segment};
use crate::base::core_thread::pausable;
use crate::rpc::error::RpcError;

/// The key and value of an instance or a member. Another registration of the same key replaces it.
pub(crate) struct Presence {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
}

/// A registered key, which is deleted on drop.
pub(crate) struct Registration {
    pub(crate) key: Bytes,
    /// The registration lasts while the key is attached to this lease. Other clients may change the value, for example to
    /// drain an instance.
    lease: i64,
    pub(crate) claim: Claim,
    key_ref: KeyRef,
}

fn member_key(directory: String, member: &str) -> Result<Bytes, RpcError> {
    let directory = check_name(directory)?;
    check_segment(member)?;
    Ok(discovery::key(&directory, member).into())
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
        let record = Record::new(instance).ok_or(RpcError::NoAddress)?;
        Ok(Self {
            key: member_key(service, &id)?,
            value: record.encode_sorted(),
        })
    }

    pub(crate) fn member(group: String, member: &str, value: Bytes) -> Result<Self, RpcError> {
        Ok(Self {
            key: member_key(group, member)?,
            value,
        })
    }

    /// Writes the key, replacing any previous registration.
    pub(crate) async fn register(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        lease: i64,
    ) -> Result<Registration, RpcError> {
        let put = PutRequest {
            key: self.key.clone(),
            value: self.value.clone(),
            lease,
            ..PutRequest::default()
        };
        let (coordinator, caller, key) = (coordinator.clone(), caller.clone(), self.key.clone());
        // A separate task, so that the key is deleted again if the call is cancelled during the write.
        let putting = tokio::spawn(pausable(async move {
            let response = coordinator.rpc.write(&caller, put).await?;
            let mod_revision = response.header.map_or(0, |header| header.revision);
            let claim = Claim {
                create_revision: mod_revision,
                mod_revision,
                held_before: false,
            };
            Ok(Registration {
                lease,
                claim,
                key_ref: coordinator.wait_queues.own(&key, claim),
                key,
            })
        }));
        putting.await.unwrap_or(Err(RpcError::Stopped))
    }
}

impl Registration {
    /// Waits until the key is deleted or replaced.
    pub(crate) async fn ended(&mut self, coordinator: &Coordinator) {
        let core = coordinator.core();
        let changes = ChangeListener::of_keys(core, [self.key.clone()]);
        loop {
            let changed = self.changed(&core.state().read());
            let Some(mod_revision) = changed else {
                return;
            };
            let resumed_at = core.state().read().mod_revision(&taken_over(&self.key));
            if resumed_at.is_some_and(|at| at > self.claim.create_revision) {
                // The lease is unchanged, but the key now belongs to the call that resumed the registration.
                return self.key_ref.keep();
            }
            // The deletion on drop compares the mod revision, so keep it current.
            self.claim.mod_revision = mod_revision;
            self.key_ref.entered(self.claim);
            changes.next().await;
        }
    }

    /// Returns the key's mod revision if the key is still attached to the lease.
    fn changed(&self, state: &State) -> Option<i64> {
        let lease = state.lease(self.lease)?;
        let is_own = lease.keys.contains(&self.key);
        is_own.then(|| state.mod_revision(&self.key)).flatten()
    }
}
