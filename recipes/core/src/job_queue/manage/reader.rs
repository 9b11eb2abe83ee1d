//! The interface through which management operations read the store.

use baton_proto::etcdserverpb::response_op::Response;
use baton_proto::etcdserverpb::{RangeRequest, RangeResponse, TxnRequest, TxnResponse};
use baton_proto::v1 as pb;
use bytes::Bytes;

use super::ManageError;
use crate::job_queue::Keys;
use crate::txn::{range, when};

/// Maximum number of ranges in one read. A server allows 128 operations by default.
const RANGES_MAX: usize = 120;

/// Read access to the store. Successive reads must not go back in time.
pub trait Reader: Sync {
    /// The executor's error type.
    type Error: Send;

    /// Runs a read-only transaction, and returns its response and the revision that it read.
    fn read(
        &self,
        txn: TxnRequest,
    ) -> impl Future<Output = Result<(TxnResponse, i64), Self::Error>> + Send;

    /// Returns the keys of these jobs in `later/` and `group/`, or `None` if the store has no index of them. The keys may be stale.
    fn indexed_keys(
        &self,
        _keys: &Keys,
        _ids: &[String],
    ) -> impl Future<Output = Result<Option<Vec<Bytes>>, Self::Error>> + Send {
        std::future::ready(Ok(None))
    }

    /// Returns a priority and a create revision before which, in delivery order, no job is
    /// available. A store without an index of available jobs returns zeros.
    fn available_from(&self, _keys: &Keys) -> impl Future<Output = (u32, i64)> + Send {
        std::future::ready((0, 0))
    }

    /// Whether a job waits for the set with this tag, or may yet be pushed to wait for it. A store
    /// without an index of sets must assume so.
    fn is_set_pending(&self, _keys: &Keys, _set: u64) -> bool {
        true
    }

    /// Returns the state of the parts of the set with this tag, if the store has an index of sets.
    fn batch_outcome(&self, _keys: &Keys, _set: u64) -> Option<pb::BatchOutcome> {
        None
    }

    /// Converts an error of the operation itself.
    fn error(error: ManageError) -> Self::Error;
}

/// The result of one range, and the revision at which it was read.
#[derive(Debug, Default)]
pub(super) struct Read {
    pub range: RangeResponse,
    pub revision: i64,
}

/// Reads `N` ranges for each item. The ranges of one item are read at the same revision.
pub(super) async fn read_each<R: Reader, const N: usize>(
    reader: &R,
    items: Vec<[RangeRequest; N]>,
) -> Result<Vec<[Read; N]>, R::Error> {
    let mut results = Vec::with_capacity(items.len());
    for items in items.chunks(RANGES_MAX / N) {
        let ops = items.iter().flatten().cloned().map(range).collect();
        let (response, revision) = reader.read(when(Vec::new(), ops)).await?;
        let mut responses = response.responses.into_iter();
        let mut next = |_| match responses.next().and_then(|op| op.response) {
            Some(Response::ResponseRange(range)) => Read { range, revision },
            _ => Read::default(),
        };
        results.extend(items.iter().map(|_| std::array::from_fn(&mut next)));
    }
    Ok(results)
}

pub(super) async fn read_one<R: Reader>(
    reader: &R,
    request: RangeRequest,
) -> Result<RangeResponse, R::Error> {
    let [read] = read_each(reader, vec![[request]]).await?.remove(0);
    Ok(read.range)
}

pub(super) fn with_value(key: Bytes) -> RangeRequest {
    RangeRequest {
        key,
        ..RangeRequest::default()
    }
}

pub(super) fn key_only(key: Bytes) -> RangeRequest {
    RangeRequest {
        keys_only: true,
        ..with_value(key)
    }
}

/// Returns the smallest key that is greater than `key`.
pub(super) fn key_after(key: &[u8]) -> Bytes {
    [key, b"\0"].concat().into()
}
