//! Notifies waiters when a key is deleted.
//!
//! The apply loop notifies after the deletion is visible in the state. A waiter that registers under the state's read lock therefore
//! either sees that the key is gone or is notified later. A notification is only a hint: the waiter must read the state again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use baton_state_machine::{EventKind, RevisionEvents};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Registry of the local waiters for key deletions.
#[derive(Debug, Default)]
pub struct DeleteNotifier {
    ids: AtomicU64,
    /// Indexed by key and registration ID.
    waiting: Mutex<BTreeMap<(Bytes, u64), Arc<Signal>>>,
}

#[derive(Debug, Default)]
struct Signal {
    /// Revision of the deletion, or 0 if unknown.
    revision: AtomicI64,
    notify: Notify,
}

impl DeleteNotifier {
    /// Wakes the waiters of the keys deleted in `revisions`. The deletions must already be visible in the state.
    pub fn deleted(&self, revisions: &[Arc<RevisionEvents>]) {
        let waiting = self.waiting.lock();
        if waiting.is_empty() {
            return;
        }
        for RevisionEvents { revision, events } in revisions.iter().map(|events| &**events) {
            for event in events.iter().filter(|e| e.kind == EventKind::Delete) {
                let key = &event.kv.key;
                let theirs = (key.clone(), 0)..=(key.clone(), u64::MAX);
                for (_, signal) in waiting.range(theirs) {
                    signal.revision.store(*revision, Ordering::Relaxed);
                    signal.notify.notify_one();
                }
            }
        }
    }

    /// Wakes all waiters, after a snapshot has replaced the state.
    pub fn all(&self) {
        for signal in self.waiting.lock().values() {
            signal.notify.notify_one();
        }
    }

    /// Registers a waiter for the deletion of any of `keys`. Call it under the state's read lock.
    pub fn register(self: &Arc<Self>, keys: impl Into<Vec<Bytes>>) -> Registered {
        let keys = keys.into();
        let id = self.ids.fetch_add(1, Ordering::Relaxed);
        let signal = Arc::new(Signal::default());
        let mut waiting = self.waiting.lock();
        for key in &keys {
            waiting.insert((key.clone(), id), Arc::clone(&signal));
        }
        drop(waiting);
        Registered {
            wakes: Arc::clone(self),
            keys,
            id,
            signal,
        }
    }
}

/// A waiter's registration. Dropping it unregisters the waiter.
#[derive(Debug)]
pub struct Registered {
    wakes: Arc<DeleteNotifier>,
    keys: Vec<Bytes>,
    id: u64,
    signal: Arc<Signal>,
}

impl Registered {
    /// Waits until one of the keys is deleted or the state is replaced, counting from the registration. Returns the revision of
    /// the last notified deletion, if any. Cancel safe.
    pub async fn woken(&self) -> Option<i64> {
        self.signal.notify.notified().await;
        match self.signal.revision.load(Ordering::Relaxed) {
            0 => None,
            revision => Some(revision),
        }
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        let mut waiting = self.wakes.waiting.lock();
        for key in &self.keys {
            waiting.remove(&(key.clone(), self.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::mvccpb::KeyValue;
    use baton_state_machine::Event;
    use futures_util::FutureExt;

    use super::*;

    fn event(revision: i64, key: &'static str, kind: EventKind) -> Arc<RevisionEvents> {
        let kv = KeyValue {
            key: key.into(),
            mod_revision: revision,
            ..KeyValue::default()
        };
        Arc::new(RevisionEvents {
            revision,
            events: vec![Event {
                kind,
                kv,
                previous: None,
            }],
        })
    }

    #[test]
    fn a_waiter_wakes_only_when_one_of_its_keys_is_deleted() {
        let wakes = Arc::new(DeleteNotifier::default());
        let waiter = wakes.register(["a/1".into(), "a/2".into()]);
        wakes.deleted(&[
            event(3, "a/1", EventKind::Put),
            event(4, "a/3", EventKind::Delete),
            event(5, "a/", EventKind::Delete),
            event(6, "a/11", EventKind::Delete),
        ]);
        assert_eq!(waiter.woken().now_or_never(), None);
        wakes.deleted(&[event(7, "a/2", EventKind::Delete)]);
        assert_eq!(waiter.woken().now_or_never(), Some(Some(7)));
    }

    #[test]
    fn a_deletion_wakes_every_waiter_of_the_key() {
        let wakes = Arc::new(DeleteNotifier::default());
        let waiters: Vec<_> = (0..3).map(|_| wakes.register(["a/1".into()])).collect();
        wakes.deleted(&[event(7, "a/1", EventKind::Delete)]);
        for waiter in waiters {
            assert_eq!(waiter.woken().now_or_never(), Some(Some(7)));
        }
    }

    #[test]
    fn replacing_the_state_wakes_all_waiters() {
        let wakes = Arc::new(DeleteNotifier::default());
        let waiter = wakes.register(["a/1".into()]);
        wakes.all();
        assert_eq!(waiter.woken().now_or_never(), Some(None));
    }

    #[test]
    fn dropping_a_waiter_unregisters_it() {
        let wakes = Arc::new(DeleteNotifier::default());
        drop(wakes.register(["a/1".into(), "a/2".into()]));
        assert!(wakes.waiting.lock().is_empty());
    }
}
