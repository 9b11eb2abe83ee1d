//! Reads one page of a wait queue, without the keys ahead of the page or behind it.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::wait_queue::status::Status;
use baton_recipes_core::wait_queue::{keys, lock, semaphore};
use baton_state_machine::{KeyRange, State};
use batond_replication::core::Core;
use bytes::Bytes;

use super::lock_status::{read_candidates, read_limit};
use crate::common::page::read;
use crate::locks::wait_queue::first_created;
use crate::rpc::error::RpcError;

/// Maximum number of entries. A range read finds this many in the index, and scans for many more.
pub(super) const PAGE_MAX: u32 = 500;

/// Like [`read_status`](super::lock_status::read_status), but the result describes only the `len`
/// entries after the create revision `after`, and whether there are more. Its other entries, its
/// limit and its totals are meaningless.
pub(super) async fn read_page(
    core: &Core,
    name: String,
    after: i64,
    len: usize,
) -> Result<Status, RpcError> {
    match name.starts_with(keys::SEMAPHORES) {
        true => of_semaphore(core, name, after, len).await,
        false => of_lock(core, name, after, len).await,
    }
}

async fn of_lock(core: &Core, name: String, after: i64, len: usize) -> Result<Status, RpcError> {
    let queue = KeyRange::directory(name.as_bytes());
    let readers = KeyRange::directory(&lock::readers(name.as_bytes()));
    let candidates = read_candidates(core, &name).await?;
    let (mut pairs, page) = {
        let state = core.stale_state();
        let page = page_request(&state, &queue, after, len);
        let start = page.min_create_revision;
        let pair = |key: &[u8]| {
            Some(KeyValue {
                key: Bytes::copy_from_slice(key),
                create_revision: state.create_revision(key).filter(|it| *it < start)?,
                lease: state.lease_of(key)?,
                ..KeyValue::default()
            })
        };
        // Of the older keys, only the first and any one writer decide who holds.
        let older = [
            state.first_created(&queue),
            state.predecessor_but(&queue, &readers, start),
        ];
        let older: Vec<_> = older.into_iter().flatten().filter_map(pair).collect();
        (older, page)
    };
    pairs.extend(read(core, page).await?);
    let mut status = Status::of_lock(name, pairs);
    status.set_candidates(candidates, |it| core.stale_state().is_sdk_session(it));
    Ok(status)
}

async fn of_semaphore(
    core: &Core,
    name: String,
    after: i64,
    len: usize,
) -> Result<Status, RpcError> {
    let queue = KeyRange::directory(semaphore::queue(&name).as_bytes());
    let (limit, set_at) = read_limit(core, &name).await?;
    let (taken, page) = {
        let state = core.stale_state();
        let page = page_request(&state, &queue, after, len);
        let taken = state.permits_ahead(&queue, page.min_create_revision, limit);
        (u32::try_from(taken).unwrap_or(u32::MAX), page)
    };
    let mut pairs = read(core, page).await?;
    // A rewritten key and all older keys hold even beyond the limit. Only a key that is older than
    // the limit can be such a holder, so most pages skip this scan.
    let last = pairs.last().map(|it| it.create_revision);
    if let Some(last) = last.filter(|last| *last < set_at) {
        let most_rewritten = RangeRequest {
            limit: 1,
            min_create_revision: last + 1,
            max_create_revision: set_at,
            sort_target: SortTarget::Version.into(),
            sort_order: SortOrder::Descend.into(),
            keys_only: true,
            ..first_created(&queue)
        };
        pairs.extend(read(core, most_rewritten).await?);
    }
    let left = limit.saturating_sub(taken);
    Ok(Status::of_semaphore(name, left, pairs))
}

/// Returns the read of a page. It excludes keys that are newer than `state`, because the keys
/// that are ahead in `state` may never have blocked them.
fn page_request(state: &State, queue: &KeyRange, after: i64, len: usize) -> RangeRequest {
    RangeRequest {
        // A writer can have two keys, and the limit may cut the last entry in half.
        limit: i64::try_from(2 * (len + 1)).unwrap_or(0),
        min_create_revision: after.clamp(0, state.revision()) + 1,
        max_create_revision: state.revision(),
        keys_only: true,
        ..first_created(queue)
    }
}
