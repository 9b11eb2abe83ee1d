//! Reference counts on the keys that this member's calls use, which decide when a key is deleted.
//!
//! A call takes a [`KeyRef`] before it proposes anything, and drops it when it fails or its client goes away. Dropping the last
//! reference deletes the key, unless
//!
//! - a client was told that it holds the key,
//! - the key was held before any of these calls arrived, or
//! - the member is stopping, in which case clients keep their positions and fail over.
//!
//! The deletion is conditional on the mod revision that these calls last wrote. A call that joins with the same key on another
//! member rewrites it, so a late deletion has no effect.
//!
//! A call that lasts as long as its hold [owns](KeyRef::own) the key. Other clients may write an owned key (proclaim, handover),
//! so its deletion is conditional on the create revision instead, and on the absence of a newer
//! [taken-over marker](baton_recipes_core::wait_queue::keys::taken_over).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

/// A conditional deletion of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    /// The key to delete.
    pub key: Bytes,
    /// Create revision of the key.
    pub create_revision: i64,
    /// Mod revision of the call's last write.
    pub mod_revision: i64,
    /// Whether a call [owned](KeyRef::own) the key.
    pub is_own: bool,
    /// A key to delete together with `key`, if both were created at the same revision.
    pub companion: Option<Bytes>,
}

/// The version of a key that a call created or found.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    /// Create revision of the key.
    pub create_revision: i64,
    /// Mod revision of the call's last write.
    pub mod_revision: i64,
    /// Whether the key existed and was first in its queue before the call arrived.
    pub held_before: bool,
}

/// The reference counts of all keys.
#[derive(Debug)]
pub struct KeyRefs {
    by_key: Mutex<BTreeMap<Bytes, Calls>>,
    removals: mpsc::UnboundedSender<Removal>,
    stopping: watch::Receiver<bool>,
}

/// The state that the calls of one key share.
#[derive(Debug, Default)]
struct Calls {
    count: usize,
    /// The newest claim of any call.
    claim: Option<Claim>,
    /// Whether the claimed key outlives the calls.
    is_kept: bool,
    /// Whether a call owns the claimed key.
    is_own: bool,
    /// See [`Removal::companion`].
    companion: Option<Bytes>,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl KeyRefs {
    /// Sends removals to `removals` until `stopping` is true.
    pub fn new(
        removals: mpsc::UnboundedSender<Removal>,
        stopping: watch::Receiver<bool>,
    ) -> Arc<Self> {
        Arc::new(Self {
            by_key: Mutex::default(),
            removals,
            stopping,
        })
    }

    /// Takes a reference to `key`.
    pub fn join(self: &Arc<Self>, key: Bytes) -> KeyRef {
        self.by_key.lock().entry(key.clone()).or_default().count += 1;
        KeyRef {
            refs: Arc::clone(self),
            key,
            create_revision: 0,
        }
    }
}

/// One call's reference to a key.
#[derive(Debug)]
pub struct KeyRef {
    refs: Arc<KeyRefs>,
    key: Bytes,
    create_revision: i64,
}

impl KeyRef {
    /// Without the entry, a waiter's key would never be deleted, or would be deleted under another call.
    fn calls<'a>(&self, by_key: &'a mut BTreeMap<Bytes, Calls>) -> &'a mut Calls {
        by_key
            .get_mut(&self.key)
            .expect("a referenced key has an entry")
    }

    /// Records the version of the key that the call created or found.
    pub fn entered(&mut self, claim: Claim) {
        self.create_revision = claim.create_revision;
        let mut by_key = self.refs.by_key.lock();
        let calls = self.calls(&mut by_key);
        match &mut calls.claim {
            Some(known) if known.create_revision > claim.create_revision => {}
            Some(known) if known.create_revision == claim.create_revision => {
                known.mod_revision = known.mod_revision.max(claim.mod_revision);
                // Of two concurrent calls, the one that created the key may report last.
                known.held_before &= claim.held_before;
            }
            _ => {
                calls.claim = Some(claim);
                calls.is_kept = false;
                calls.is_own = false;
                calls.companion = None;
            }
        }
    }

    /// Returns the mutex that serializes the calls' writes to the key.
    pub fn turn(&self) -> Arc<tokio::sync::Mutex<()>> {
        Arc::clone(&self.calls(&mut self.refs.by_key.lock()).turn)
    }

    /// Makes the call own the key: it is deleted with the last reference, even if it was held before or others have written it.
    pub fn own(&self) {
        let mut by_key = self.refs.by_key.lock();
        let calls = self.calls(&mut by_key);
        if let Some(claim) = &mut calls.claim
            && claim.create_revision == self.create_revision
        {
            claim.held_before = false;
            calls.is_own = true;
        }
    }

    /// Sets the [companion](Removal::companion) of this key.
    pub fn set_companion(&self, companion: Option<Bytes>) {
        let mut by_key = self.refs.by_key.lock();
        let calls = self.calls(&mut by_key);
        if calls
            .claim
            .is_some_and(|claim| claim.create_revision == self.create_revision)
        {
            calls.companion = companion;
        }
    }

    /// Makes the key outlive its references, because a client holds it or will resume on another member.
    pub fn keep(&self) {
        let mut by_key = self.refs.by_key.lock();
        let calls = self.calls(&mut by_key);
        if let Some(claim) = calls.claim {
            calls.is_kept |= claim.create_revision == self.create_revision;
        }
    }
}

impl Drop for KeyRef {
    fn drop(&mut self) {
        let mut by_key = self.refs.by_key.lock();
        let calls = self.calls(&mut by_key);
        calls.count -= 1;
        if calls.count > 0 {
            return;
        }
        let left = by_key.remove(&self.key);
        drop(by_key);
        let Some(calls) = left.filter(|calls| !calls.is_kept) else {
            return;
        };
        let Some(claim) = calls.claim.filter(|claim| !claim.held_before) else {
            return;
        };
        if !*self.refs.stopping.borrow() {
            // Fails only during shutdown.
            let _ = self.refs.removals.send(Removal {
                key: self.key.clone(),
                create_revision: claim.create_revision,
                mod_revision: claim.mod_revision,
                is_own: calls.is_own,
                companion: calls.companion,
            });
        }
    }
}
