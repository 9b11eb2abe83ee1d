//! Keeps the keys of a hold after its call has ended, for as long as the client may still rely on them.
//!
//! Dropping the last [`KeyRef`] of a key deletes the key, so a retention is one more reference to each key. Leaving the keys to
//! their lease would not work: other calls may share the lease and keep renewing it.

use std::time::Duration;

use baton_state_machine::State;
use bytes::Bytes;
use tokio::time::sleep;

use crate::Coordinator;
use crate::common::ChangeListener;
use crate::locks::wait_queue::KeyRef;

/// Keys that this member does not remove until the retention is dropped. Clients can still delete them.
pub(crate) struct Retention {
    lease: i64,
    keys: Vec<Retained>,
}

struct Retained {
    key: Bytes,
    create_revision: Option<i64>,
    _key_ref: KeyRef,
}

impl Retention {
    pub(crate) fn new(coordinator: &Coordinator, lease: i64, keys: &[Bytes]) -> Self {
        let retain = |key: &Bytes| {
            let create_revision = coordinator.core().stale_state().create_revision(key);
            Retained {
                key: key.clone(),
                create_revision,
                _key_ref: coordinator.wait_queues.retain(key),
            }
        };
        Self {
            lease,
            keys: keys.iter().map(retain).collect(),
        }
    }

    /// Retains the keys for `time`. Ends early if one of them is released, which frees the others, or if the member stops.
    pub(crate) async fn expire_after(self, coordinator: &Coordinator, time: Duration) {
        let core = coordinator.core();
        let released = async {
            let changes = ChangeListener::of_keys(core, self.keys.iter().map(|it| it.key.clone()));
            while self.is_held(&core.stale_state()) {
                changes.next().await;
            }
        };
        let mut stopping = core.stopping();
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = sleep(time) => {}
            () = released => {}
        }
    }

    fn is_held(&self, state: &State) -> bool {
        let is_held = |it: &Retained| {
            state.lease_of(&it.key) == Some(self.lease)
                && state.create_revision(&it.key) == it.create_revision
        };
        !self.keys.is_empty() && self.keys.iter().all(is_held)
    }
}
