//! Faulty behavior that is too long for a patch.

use std::sync::OnceLock;
use std::time::SystemTime;

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::etcdserverpb::request_op::Request;
use baton_recipes_core::job_queue::{Dir, Keys};
use baton_recipes_core::txn;
use tokio::time::Instant;

use crate::Mutant;

/// Returns the time for lease deadlines. It follows the wall clock under
/// [`Mutant::WallClockLeases`].
pub fn lease_time() -> Instant {
    static STARTED: OnceLock<(Instant, SystemTime)> = OnceLock::new();
    if !Mutant::WallClockLeases.is_active() {
        return Instant::now();
    }
    let (began, wall) = STARTED.get_or_init(|| (Instant::now(), SystemTime::now()));
    *began + wall.elapsed().unwrap_or_default()
}

/// For [`Mutant::GroupFree`]: gives an entry to each job that `ops` push as blocked.
pub fn free_groups(keys: &Keys, ops: &mut [RequestOp]) {
    for op in ops {
        if let Some(Request::RequestTxn(push)) = &mut op.request
            && let [body, member, ..] = &push.success[..]
            && let (Some(Request::RequestPut(body)), Some(Request::RequestPut(member))) =
                (&body.request, &member.request)
            && let (Some(id), Some(_)) = (
                keys.id(Dir::Body, &body.key),
                keys.tail(Dir::Group, &member.key),
            )
        {
            let entry = txn::put(&keys.key(Dir::Item, id), member.value.clone(), 0);
            push.success.push(entry);
        }
    }
}
