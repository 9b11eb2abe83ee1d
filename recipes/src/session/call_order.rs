//! Orders the overlapping calls of a session that share a name.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The latest call for each name. A call can carry a `T` for its successor.
pub(crate) struct CallOrder<T>(Mutex<BTreeMap<String, Weak<Call<T>>>>);

struct Call<T> {
    /// Has no permits, and is closed when the call ends.
    ended: Semaphore,
    value: OnceLock<T>,
}

/// A call's position. Drop it when the call has ended, and not before [`wait`](Self::wait) has returned.
pub(crate) struct Turn<T> {
    call: Arc<Call<T>>,
    predecessors: Vec<Arc<Call<T>>>,
}

impl<T> Default for CallOrder<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> CallOrder<T> {
    /// Puts a call behind all earlier calls that have one of its names. `value` returns the call's
    /// value, and gets that of its predecessor under each name that has one.
    pub(crate) fn join(
        &self,
        names: impl IntoIterator<Item = String>,
        value: impl FnOnce(&[Option<&T>]) -> Option<T>,
    ) -> Turn<T> {
        let call = Arc::new(Call {
            ended: Semaphore::new(0),
            value: OnceLock::new(),
        });
        let mut latest = self.0.lock();
        // Amortized cleanup of names that are no longer in use.
        let size = latest.len();
        let predecessors: Vec<Arc<Call<T>>> = names
            .into_iter()
            .filter_map(|name| latest.insert(name, Arc::downgrade(&call))?.upgrade())
            .filter(|other| !Arc::ptr_eq(other, &call))
            .collect();
        if latest.len().checked_ilog2() > size.checked_ilog2() {
            latest.retain(|_, call| call.strong_count() > 0);
        }
        let values: Vec<_> = predecessors.iter().map(|it| it.value.get()).collect();
        if let Some(value) = value(&values) {
            call.value.get_or_init(|| value);
        }
        Turn { call, predecessors }
    }
}

impl<T> Turn<T> {
    pub(crate) fn value(&self) -> Option<&T> {
        self.call.value.get()
    }

    /// Waits until the earlier calls have ended.
    pub(crate) async fn wait(&mut self) {
        for predecessor in self.predecessors.drain(..) {
            let _closed = predecessor.ended.acquire().await;
        }
    }
}

impl<T> Drop for Turn<T> {
    fn drop(&mut self) {
        self.call.ended.close();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_call_waits_only_for_earlier_calls_with_one_of_its_names() {
        let order = CallOrder::<()>::default();
        let join = |names: &[&str]| order.join(names.iter().map(ToString::to_string), |_| None);
        let is_ready = |mut turn: Turn<()>| turn.wait().now_or_never().is_some();
        let first = join(&["a", "b"]);
        assert!(is_ready(join(&["c", "c"])));
        assert!(!is_ready(join(&["d", "a"])));
        let second = join(&["b"]);
        drop(first);
        assert!(is_ready(second));
    }
}
