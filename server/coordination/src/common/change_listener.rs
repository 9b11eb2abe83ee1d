//! An in-process watch that signals any write or deletion of some keys, without delivering the events.

use std::sync::Arc;

use baton_state_machine::KeyRange;
use batond_replication::core::Core;
use batond_storage::watch::{Mailbox, Watched, Watcher, WatcherSpec};
use bytes::Bytes;

/// Signals that watched keys may have changed.
#[derive(Debug)]
pub struct ChangeListener {
    mailbox: Arc<Mailbox>,
    _watchers: Vec<Watcher>,
}

impl ChangeListener {
    /// Listens to every key in a range.
    pub fn of_range(core: &Core, range: &KeyRange) -> Self {
        let (start, end) = range.bounds_on_wire();
        Self::of(core, Watched::new(start, end))
    }

    /// Listens to these keys.
    pub fn of_keys(core: &Core, keys: impl IntoIterator<Item = Bytes>) -> Self {
        let keys = keys.into_iter();
        Self::of(core, keys.filter_map(|key| Watched::new(key, Bytes::new())))
    }

    fn of(core: &Core, watched: impl IntoIterator<Item = Watched>) -> Self {
        let mailbox = Mailbox::new();
        let watch = |keys| {
            let spec = WatcherSpec {
                keys,
                start_revision: 0,
                no_put: false,
                no_delete: false,
            };
            core.hub().register(spec, 0, &mailbox)
        };
        Self {
            _watchers: watched.into_iter().map(watch).collect(),
            mailbox,
        }
    }

    /// Waits for a change, or returns at once if there was one since the last call. Cancel safe.
    pub async fn next(&self) {
        self.mailbox.announced().await;
        self.mailbox.take();
    }
}
