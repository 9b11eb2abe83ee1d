//! Session labels, for showing who holds and who waits.

use std::collections::{BTreeMap, BTreeSet};

use baton_client::mvccpb::KeyValue;
use baton_client::{Client, Get, Refusal, Txn, pb};
use baton_recipes_core::wait_queue::keys;
use bytes::Bytes;
use futures_util::{StreamExt, stream};

use crate::Error;
use crate::response::reads;

/// Maximum number of concurrent reads of single labels.
const CONCURRENT_READS: usize = 16;
/// Maximum number of labels to read one by one. Listing the labels takes a single request, but its cost grows with the number of
/// sessions in the whole cluster.
const SINGLE_READS_MAX: usize = 256;

/// Labels by lease ID.
pub(crate) struct Labels(BTreeMap<i64, Bytes>);

impl Labels {
    /// Runs a read-only transaction, and returns its response with the labels of the sessions whose keys it found.
    ///
    /// The labels are read afterwards, so a session that has just ended has none. A user who may not list all sessions gets the
    /// labels that it may read.
    pub(crate) async fn read_with(
        client: &Client,
        txn: Txn,
    ) -> Result<(pb::TxnResponse, Self), Error> {
        let response = client.txn(txn).await?;
        let found = reads(response.clone()).flatten();
        let leases: BTreeSet<_> = found.map(|pair| pair.lease).filter(|id| *id != 0).collect();
        if leases.len() > SINGLE_READS_MAX {
            match client.get(Get::prefix(keys::SESSIONS)).await {
                Ok(sessions) => return Ok((response, Self::of(sessions.kvs))),
                Err(error) if is_denied(&error) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let read = |lease| client.get(keys::session(lease));
        let mut results = stream::iter(leases)
            .map(read)
            .buffer_unordered(CONCURRENT_READS);
        let mut sessions = Vec::new();
        while let Some(result) = results.next().await {
            match result {
                Ok(range) => sessions.extend(range.kvs),
                Err(error) if is_denied(&error) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok((response, Self::of(sessions)))
    }

    fn of(sessions: impl IntoIterator<Item = KeyValue>) -> Self {
        let labels = sessions.into_iter().map(|own| (own.lease, own.value));
        Self(labels.filter(|(lease, _)| *lease != 0).collect())
    }

    /// Returns the label of a session, or an empty string if it has none.
    pub(crate) fn label(&self, lease: i64) -> String {
        let label = self.0.get(&lease);
        label.map_or_else(String::new, |label| {
            String::from_utf8_lossy(label).into_owned()
        })
    }
}

pub(crate) fn is_denied(error: &baton_client::Error) -> bool {
    error.refusal().is_some_and(Refusal::is_permission_denied)
}
