//! Who works on which job and since when, and who waits for one.

use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{RangeRequest, TxnRequest};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;

use super::{Queue, all, pairs};
use crate::coordination::Coordinator;
use crate::coordination::wait_queue::op;
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Workers of each kind that are shown.
const SHOWN_MAX: i64 = 100;

impl Queue {
    /// Those who have jobs and those who wait for one, each first come first, and what they wait for elsewhere.
    pub(crate) async fn workers(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<pb::WhyResponse, RpcError> {
        let oldest = |what| {
            op(Request::RequestRange(RangeRequest {
                sort_order: SortOrder::Ascend.into(),
                sort_target: SortTarget::Create.into(),
                limit: SHOWN_MAX,
                ..all(&self.range(what))
            }))
        };
        let txn = TxnRequest {
            success: vec![oldest("claim"), oldest("line")],
            ..TxnRequest::default()
        };
        coordinator.core.read_barrier().await?;
        let (answer, _) = scan::txn(&coordinator.core, caller, &txn).await?;
        let place = |pair: &KeyValue| {
            let job = self.id("claim", &pair.key);
            let since = coordinator.line.since(pair.create_revision);
            pb::Place {
                fencing_token: pair.create_revision,
                session: pair.lease,
                value: String::from_utf8_lossy(&pair.value).replace('\u{fffd}', "?"),
                holds: job.is_some(),
                job: job.unwrap_or_default().to_owned(),
                since_ms: u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
                ..pb::Place::default()
            }
        };
        let found = pairs(&answer, 0).iter().chain(pairs(&answer, 1));
        let places = found.map(place).collect();
        coordinator.with_waits(caller, places, &self.line()).await
    }
}
