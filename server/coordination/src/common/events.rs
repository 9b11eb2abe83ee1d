//! An in-process watch that delivers every event of a key range, for waiters that must not miss a short-lived state.

use std::sync::Arc;

use baton_proto::etcdserverpb::WatchResponse;
use baton_proto::mvccpb::Event;
use baton_recipes_core::txn;
use batond_replication::core::Core;
use batond_storage::watch::{Batch, Cursor, Mailbox, Read, Watched, Watcher, WatcherSpec};
use bytes::Bytes;
use prost::Message;

use crate::rpc::error::RpcError;

/// The events under a prefix, in revision order.
pub(crate) struct Events {
    mailbox: Arc<Mailbox>,
    watcher: Watcher,
    cursor: Cursor,
}

impl Events {
    /// Starts after `revision`, which this member has applied.
    pub(crate) fn after(core: &Core, prefix: &Bytes, revision: i64) -> Result<Self, RpcError> {
        let all = txn::prefix(prefix);
        let spec = WatcherSpec {
            keys: Watched::new(all.key, all.range_end).ok_or(RpcError::KeyNotProvided)?,
            start_revision: revision + 1,
            no_put: false,
            no_delete: false,
        };
        let mailbox = Mailbox::new();
        let compact_revision = core.stale_state().compact_revision();
        let watcher = core.hub().register(spec, revision, &mailbox);
        Ok(Self {
            cursor: Cursor::new(&watcher, false, compact_revision),
            mailbox,
            watcher,
        })
    }

    /// Waits until there may be events to [`read`](Self::read). Cancel safe.
    pub(crate) async fn ready(&mut self) {
        if self.cursor.is_caught_up() {
            self.mailbox.announced().await;
            for (_, due) in self.mailbox.take() {
                self.cursor.announce(due);
            }
        }
    }

    /// Returns the events of the next whole revisions, if there are any.
    pub(crate) async fn read(&mut self, core: &Core) -> Result<Vec<Event>, RpcError> {
        let source = core.watch_source();
        match self.cursor.read(&self.watcher, source).await {
            Read::Events(batch) => Ok(decode(&batch).collect()),
            Read::CaughtUp => Ok(Vec::new()),
            Read::Compacted { .. } => Err(RpcError::Compacted),
            Read::Lost => Err(RpcError::HistoryLost),
        }
    }
}

/// Decodes the events of a batch, which are encoded as fields of a watch response.
pub(crate) fn decode(batch: &Batch) -> impl Iterator<Item = Event> {
    let responses = batch.events.iter().cloned().flat_map(WatchResponse::decode);
    responses.flat_map(|response| response.events)
}
