//! When the end of a call deletes its key.

use std::sync::Arc;

use batond_coordination::locks::wait_queue::key_refs::{Claim, KeyRef, KeyRefs, Removal};
use bytes::Bytes;
use tokio::sync::{mpsc, watch};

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
