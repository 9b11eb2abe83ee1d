//! Jobs that are not tried any more, and how many there are of each kind.

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response as Answer;
use baton_proto::etcdserverpb::{RangeRequest, TxnRequest};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;

use super::push::put;
use super::ticket::Ticket;
use super::{Queue, all, read, told};
use crate::coordination::Coordinator;
use crate::coordination::dedup::{noting, part};
use crate::coordination::wait_queue::{self, if_created, op};
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Dead jobs of an answer, if the request does not say.
const LISTED: u32 = 100;

impl Queue {
    /// Dead jobs by priority and name, beginning behind the job `after`.
    pub(crate) async fn dead(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        after: &str,
        most: u32,
    ) -> Result<Vec<pb::DeadJob>, RpcError> {
        let core = &coordinator.core;
        let mut request = all(&self.range("dead"));
        if !after.is_empty() {
            request.key = [&self.key("dead", after)[..], b"\0"].concat().into();
        }
        request.limit = match most {
            0 => LISTED.into(),
            most => most.into(),
        };
        core.read_barrier().await?;
        let (tickets, _) = scan::range(core, caller, &request).await?;
        let mut dead = Vec::new();
        for ticket in tickets.kvs {
            let Some(id) = self.id("dead", &ticket.key) else {
                continue;
            };
            // Gone: it was put back, or removed.
            let Some(body) = read(coordinator, caller, &self.key("body", id)).await? else {
                continue;
            };
            let ticket = Ticket::decode(&ticket.value);
            dead.push(pb::DeadJob {
                since_ms: ticket.died.unwrap_or_default(),
                job: Some(told(id.to_owned(), body.value, ticket)),
            });
        }
        Ok(dead)
    }

    /// Puts dead jobs back or removes them. Returns how many of them there were.
    pub(crate) async fn settle(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        ids: &[String],
        is_back: bool,
    ) -> Result<u32, RpcError> {
        self.check(coordinator, caller)?;
        coordinator.core.read_barrier().await?;
        let mut settled = 0;
        for (number, id) in ids.iter().enumerate() {
            let caller = part(caller, number);
            let one = self.settle_one(coordinator, &caller, id, is_back);
            settled += coordinator.once(&caller, one).await?;
        }
        Ok(settled)
    }

    /// 1 if it was dead.
    async fn settle_one(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        id: &str,
        is_back: bool,
    ) -> Result<u32, RpcError> {
        let key = self.key("dead", id);
        let Some(found) = read(coordinator, caller, &key).await? else {
            return Ok(0);
        };
        let mut txn = TxnRequest {
            compare: vec![if_created(&key, found.create_revision)],
            success: vec![wait_queue::delete(&key)],
            failure: Vec::new(),
        };
        if is_back {
            let ticket = Ticket {
                failures: 0,
                died: None,
                ..Ticket::decode(&found.value)
            };
            if let Some(key) = &ticket.key {
                // Another job may have been pushed with it since.
                let key = self.key("dedup", key);
                txn.compare.push(if_created(&key, 0));
                txn.success.push(put(key, id.to_owned().into()));
            }
            txn.success.push(self.enter(id, &ticket));
        } else {
            txn.success.push(wait_queue::delete(&self.key("body", id)));
        }
        let settled = coordinator.rpc.write(&noting(caller, &1_u32), txn).await?;
        Ok(u32::from(settled.succeeded))
    }

    /// How many jobs are in which state.
    pub(crate) async fn stats(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<pb::QueueStatsResponse, RpcError> {
        let kinds = ["job", "body", "item", "later", "claim", "dead", "line"];
        let count = |what: &&str| {
            op(Request::RequestRange(RangeRequest {
                count_only: true,
                ..all(&self.range(what))
            }))
        };
        let txn = TxnRequest {
            success: kinds.iter().map(count).collect(),
            ..TxnRequest::default()
        };
        coordinator.core.read_barrier().await?;
        let (answer, _) = scan::txn(&coordinator.core, caller, &txn).await?;
        let mut counts = answer.responses.iter().map(|op| match &op.response {
            Some(Answer::ResponseRange(range)) => u64::try_from(range.count).unwrap_or_default(),
            _ => 0,
        });
        let [plain, bodies, items, delayed, taken, dead, waiting] =
            std::array::from_fn(|_| counts.next().unwrap_or_default());
        Ok(pb::QueueStatsResponse {
            free: (plain + items).saturating_sub(taken),
            taken,
            delayed,
            behind: bodies.saturating_sub(dead + items + delayed),
            dead,
            waiting,
        })
    }
}
