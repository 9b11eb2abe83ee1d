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

#[cfg(test)]
mod tests {
    use super::*;

    struct Fixture {
        refs: Arc<KeyRefs>,
        removals: mpsc::UnboundedReceiver<Removal>,
        stopping: watch::Sender<bool>,
    }

    impl Fixture {
        fn new() -> Self {
            let (tx, removals) = mpsc::unbounded_channel();
            let stopping = watch::Sender::new(false);
            Self {
                refs: KeyRefs::new(tx, stopping.subscribe()),
                removals,
                stopping,
            }
        }

        fn join(&self) -> KeyRef {
            self.refs.join(Bytes::from_static(b"job/1"))
        }

        /// A call that created or rewrote the key at `mod_revision`.
        fn enter(&self, create_revision: i64, mod_revision: i64) -> KeyRef {
            let mut key_ref = self.join();
            key_ref.entered(Claim {
                create_revision,
                mod_revision,
                held_before: false,
            });
            key_ref
        }

        /// A call that found the key held.
        fn find_held(&self, create_revision: i64, mod_revision: i64) -> KeyRef {
            let mut key_ref = self.join();
            key_ref.entered(Claim {
                create_revision,
                mod_revision,
                held_before: true,
            });
            key_ref
        }

        /// Returns the mod revisions of the pending removals.
        fn removed(&mut self) -> Vec<i64> {
            std::iter::from_fn(|| self.removals.try_recv().ok())
                .map(|removal| removal.mod_revision)
                .collect()
        }
    }

    #[test]
    fn a_call_that_is_dropped_has_its_key_removed() {
        let mut fixture = Fixture::new();
        drop(fixture.enter(5, 5));
        assert_eq!(fixture.removed(), [5]);
    }

    #[test]
    fn a_call_that_never_had_a_key_has_none_removed() {
        let mut fixture = Fixture::new();
        drop(fixture.join());
        assert!(fixture.removed().is_empty());
    }

    #[test]
    fn a_key_that_was_granted_to_a_client_is_kept() {
        let mut fixture = Fixture::new();
        let key_ref = fixture.enter(5, 5);
        key_ref.keep();
        drop(key_ref);
        assert!(fixture.removed().is_empty());
    }

    #[test]
    fn a_key_that_was_held_before_is_removed_only_by_a_call_that_owns_it() {
        let mut fixture = Fixture::new();
        drop(fixture.find_held(5, 5));
        assert!(fixture.removed().is_empty());
        let key_ref = fixture.find_held(5, 6);
        key_ref.own();
        drop(key_ref);
        assert_eq!(fixture.removed(), [6]);
    }

    #[test]
    fn the_last_call_to_leave_has_the_key_removed_as_it_was_written_last() {
        let mut fixture = Fixture::new();
        let first = fixture.enter(5, 5);
        let second = fixture.enter(5, 8);
        drop(second);
        assert!(fixture.removed().is_empty());
        drop(first);
        assert_eq!(fixture.removed(), [8]);
    }

    #[test]
    fn a_call_with_an_unknown_outcome_counts_as_a_reference() {
        let mut fixture = Fixture::new();
        let entering = fixture.join();
        drop(fixture.enter(5, 5));
        assert!(fixture.removed().is_empty());
        drop(entering);
        assert_eq!(fixture.removed(), [5]);
    }

    #[test]
    fn a_key_that_was_held_before_is_not_removed() {
        let mut fixture = Fixture::new();
        drop(fixture.find_held(5, 8));
        assert!(fixture.removed().is_empty());
    }

    #[test]
    fn a_key_held_by_a_pending_call_does_not_count_as_held_before() {
        for finder_first in [true, false] {
            let mut fixture = Fixture::new();
            let (maker, finder) = if finder_first {
                let mut maker = fixture.join();
                let finder = fixture.find_held(5, 8);
                maker.entered(Claim {
                    create_revision: 5,
                    mod_revision: 5,
                    held_before: false,
                });
                (maker, finder)
            } else {
                (fixture.enter(5, 5), fixture.find_held(5, 8))
            };
            drop(finder);
            drop(maker);
            assert_eq!(fixture.removed(), [8], "finder first: {finder_first}");
        }
    }

    #[test]
    fn a_response_to_one_call_keeps_the_key_regardless_of_the_other_call() {
        let mut fixture = Fixture::new();
        let (maker, finder) = (fixture.enter(5, 5), fixture.find_held(5, 8));
        finder.keep();
        drop(finder);
        drop(maker);
        assert!(fixture.removed().is_empty());
    }

    #[test]
    fn a_response_for_an_older_key_does_not_keep_a_newer_one() {
        let mut fixture = Fixture::new();
        let old = fixture.enter(5, 5);
        let young = fixture.enter(9, 9);
        old.keep();
        drop((old, young));
        assert_eq!(fixture.removed(), [9]);
    }

    #[test]
    fn a_stopping_member_leaves_keys_in_place() {
        let mut fixture = Fixture::new();
        let key_ref = fixture.enter(5, 5);
        fixture.stopping.send_replace(true);
        drop(key_ref);
        assert!(fixture.removed().is_empty());
    }
}
