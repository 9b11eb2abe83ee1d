//! Delivers `AskToRelease` to the holder that was asked.

use baton_proto::v1 as pb;
use batond_replication::core::{Core, scan};
use bytes::Bytes;

use crate::common::ChangeListener;
use crate::rpc::error::RpcError;

/// The release requests for one hold.
pub(crate) struct ReleaseRequests<'a> {
    core: &'a Core,
    /// Each key that carries requests, with the revision of the last one that was delivered.
    keys: Vec<(Bytes, i64)>,
    changes: ChangeListener,
}

impl<'a> ReleaseRequests<'a> {
    /// Listens to `keys`. Requests older than the fencing token were meant for an earlier hold of the session.
    pub(crate) fn new(core: &'a Core, keys: Vec<Bytes>, fencing_token: i64) -> Self {
        Self {
            core,
            changes: ChangeListener::of_keys(core, keys.iter().cloned()),
            keys: keys.into_iter().map(|key| (key, fencing_token)).collect(),
        }
    }

    /// Waits for the next request.
    pub(crate) async fn next(&mut self) -> Result<pb::ReleaseRequested, RpcError> {
        loop {
            for (key, delivered) in &mut self.keys {
                let requested_revision = self.core.stale_state().mod_revision(key);
                if requested_revision
                    .is_some_and(|requested_revision| requested_revision > *delivered)
                    && let Some(request) = Box::pin(scan::pair(self.core, key)).await?
                {
                    *delivered = request.mod_revision;
                    let reason = String::from_utf8_lossy(&request.value).into_owned();
                    return Ok(pb::ReleaseRequested { reason });
                }
            }
            self.changes.next().await;
        }
    }
}
