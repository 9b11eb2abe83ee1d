//! Disaster recovery: invalidates the counter values and holds that a lost cluster may have moved past.

use std::sync::LazyLock;

use baton_proto::etcdserverpb::PutRequest;
use baton_proto::log::Invalidate;
use baton_recipes_core::wait_queue::keys;
use baton_recipes_core::{RESERVED, counter, parse_decimal, txn};
use bytes::Bytes;

use crate::applied::Changes;
use crate::archive::ResponseContext;
use crate::entry::with_value;
use crate::revision::NextRevision;
use crate::{ApplyError, KeyRange, Lease, Response, State};

static COUNTERS: LazyLock<KeyRange> = LazyLock::new(|| {
    let all = txn::prefix(&counter::PREFIX.into());
    KeyRange::new(all.key, all.range_end)
});

impl State {
    /// Returns the names of all counters, in order.
    pub fn counter_names(&self) -> impl Iterator<Item = &[u8]> {
        let counters = self.index.live(&COUNTERS);
        counters.map(|counter| &counter.key()[counter::PREFIX.len()..])
    }

    /// Applies regardless of alarms and write guards, because the cluster is not safe to use without it.
    pub(crate) fn invalidate(
        &mut self,
        request: &Invalidate,
        response_context: ResponseContext<'_>,
        changes: &mut Changes,
    ) -> Result<Response, ApplyError> {
        if request.bump_counters > 0 {
            self.bump_counters(request.bump_counters, response_context, changes);
        }
        if request.revoke_holds {
            let leases = self.leases_from(i64::MIN);
            let holders = leases.filter(|(id, lease)| holds_or_waits(*id, lease));
            let holders: Vec<i64> = holders.map(|(id, _)| id).collect();
            for id in holders {
                self.end_lease(id, changes);
            }
        }
        Ok(Response::Done)
    }

    /// Skips values that are not integers. A counter saturates, so that further additions fail instead of repeating.
    fn bump_counters(
        &mut self,
        amount: i64,
        response_context: ResponseContext<'_>,
        changes: &mut Changes,
    ) {
        let counters = self.index.live(&COUNTERS);
        let puts = counters.filter_map(|counter| {
            let visible = self.index.get(counter.key())?;
            let lease = visible.0.lease;
            let value = with_value(visible, response_context.archive, parse_decimal::<i64>)?;
            Some(PutRequest {
                key: Bytes::copy_from_slice(counter.key()),
                value: value.saturating_add(amount).to_string().into(),
                lease,
                ..PutRequest::default()
            })
        });
        let puts: Vec<PutRequest> = puts.collect();
        let mut next = NextRevision::begin(self, changes);
        for put in &puts {
            next.put(put, response_context);
        }
        next.commit();
    }
}

/// Whether a lease owns an entry in a wait queue (`<name>/<lease>`) or a recipe key, such as a job claim.
fn holds_or_waits(id: i64, lease: &Lease) -> bool {
    let suffix = keys::waiter(b"", id);
    let is_hold = |key: &Bytes| key.ends_with(&suffix) || key.starts_with(RESERVED.as_bytes());
    lease.keys.iter().any(is_hold)
}
