//! Filtering and pagination of lists.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::job_queue::manage::page_size;
use baton_recipes_core::txn::{self, response::pairs};
use batond_replication::core::{Core, scan};

use crate::rpc::error::RpcError;

/// Maximum number of keys in one read of [`visit`].
const KEYS_PER_READ: i64 = 1000;

/// A case-insensitive substring filter. The empty one matches everything.
pub(crate) struct Filter(String);

impl Filter {
    pub(crate) fn new(text: &str) -> Self {
        Self(text.to_lowercase())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn matches(&self, text: &str) -> bool {
        self.is_empty() || text.to_lowercase().contains(&self.0)
    }
}

/// One page of a list.
pub struct Page<T> {
    /// The entries of this page.
    pub entries: Vec<T>,
    /// Empty on the last page.
    pub next: String,
    /// Number of entries on all pages.
    pub total: u64,
}

impl<T> Page<T> {
    /// Takes up to `limit` entries of a sorted list, starting with the first one that `is_after` the request's cursor.
    pub(crate) fn new(
        mut all: Vec<T>,
        limit: u32,
        is_after: impl Fn(&T) -> bool,
        cursor: impl Fn(&T) -> String,
    ) -> Self {
        let (total, start) = (all.len(), all.partition_point(|it| !is_after(it)));
        let end = total.min(start + page_size(limit));
        let next = (end < total).then(|| cursor(&all[end - 1]));
        Self {
            entries: all.drain(start..end).collect(),
            next: next.unwrap_or_default(),
            total: total as u64,
        }
    }

    /// Like `new`, for a list that is sorted by unique names.
    pub fn by_name(all: Vec<T>, after: &str, limit: u32, name: fn(&T) -> &str) -> Self {
        Self::new(all, limit, |it| name(it) > after, |it| name(it).to_owned())
    }
}

pub(crate) fn invalid_cursor(after: &str) -> RpcError {
    let why = format!("after {after:?} must be the \"next\" of an earlier page of the same list");
    RpcError::InvalidListRequest(why.into())
}

/// Reads a range without authorization.
pub(crate) async fn read(core: &Core, range: RangeRequest) -> Result<Vec<KeyValue>, RpcError> {
    let request = txn::when(Vec::new(), vec![txn::range(range)]);
    let (found, _) = scan::internal_txn(core, &request).await?;
    Ok(pairs(&found, 0).to_vec())
}

/// Passes each key of a range to `each` until that returns false, without authorization and in bounded memory.
/// The range's `limit`, if it has one, sizes only the first read.
pub(crate) async fn visit(
    core: &Core,
    mut range: RangeRequest,
    mut each: impl FnMut(KeyValue) -> bool,
) -> Result<(), RpcError> {
    if !(1..KEYS_PER_READ).contains(&range.limit) {
        range.limit = KEYS_PER_READ;
    }
    loop {
        let found = read(core, range.clone()).await?;
        let last = found.get(range.limit as usize - 1);
        let resume = last.map(|last| [&last.key[..], b"\0"].concat());
        match (found.into_iter().all(&mut each), resume) {
            (true, Some(key)) => (range.key, range.limit) = (key.into(), KEYS_PER_READ),
            _ => return Ok(()),
        }
        tokio::task::yield_now().await;
    }
}
