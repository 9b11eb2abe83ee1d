//! Orders the overlapping calls of a session that share a name.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The latest call for each name. A call's semaphore has no permits, and is closed when the call ends.
#[derive(Default)]
pub(crate) struct CallOrder(Mutex<BTreeMap<String, Weak<Semaphore>>>);

/// A call's position. Drop it when the call has ended, and not before [`wait`](Self::wait) has returned.
pub(crate) struct Turn {
    ended: Arc<Semaphore>,
    predecessors: Vec<Arc<Semaphore>>,
}

impl CallOrder {
    /// Puts a call behind all earlier calls that have one of its names.
    pub(crate) fn join(&self, names: impl IntoIterator<Item = String>) -> Turn {
        let ended = Arc::new(Semaphore::new(0));
        let mut latest = self.0.lock();
        // Amortized cleanup of names that are no longer in use.
        let size = latest.len();
        let predecessors = names
            .into_iter()
            .filter_map(|name| latest.insert(name, Arc::downgrade(&ended))?.upgrade())
            .filter(|other| !Arc::ptr_eq(other, &ended))
            .collect();
        if latest.len().checked_ilog2() > size.checked_ilog2() {
            latest.retain(|_, call| call.strong_count() > 0);
        }
        Turn {
            ended,
            predecessors,
        }
    }
}

impl Turn {
    /// Waits until the earlier calls have ended.
    pub(crate) async fn wait(&mut self) {
        for predecessor in self.predecessors.drain(..) {
            let _closed = predecessor.acquire().await;
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.ended.close();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_call_waits_only_for_earlier_calls_with_one_of_its_names() {
        let order = CallOrder::default();
        let join = |names: &[&str]| order.join(names.iter().map(ToString::to_string));
        let is_ready = |mut turn: Turn| turn.wait().now_or_never().is_some();
        let first = join(&["a", "b"]);
        assert!(is_ready(join(&["c", "c"])));
        assert!(!is_ready(join(&["d", "a"])));
        let second = join(&["b"]);
        drop(first);
        assert!(is_ready(second));
    }
}
