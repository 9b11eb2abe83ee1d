//! Counters and latches, in the keys in which the recipes keep them:
//!
//! ```text
//! baton.recipes/counter/<name>               a number
//! baton.recipes/latch/<name>/count           how many have to arrive
//! baton.recipes/latch/<name>/arrived/<who>   one that has
//! ```

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response as Answer;
use baton_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, TxnResponse,
};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_state_machine::KeyRange;
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Status;

use super::Coordinator;
use super::dedup::noting;
use super::wait_queue::{News, RESERVED, if_created, if_modified, op};
use super::{SILENCE_MAX, read};
use crate::core::scan;
use crate::rpc::error::RpcError;

/// A name that is a part of a key.
fn check_segment(name: &str) -> Result<(), RpcError> {
    match name.is_empty() || name.contains('/') {
        true => Err(RpcError::InvalidSegment),
        false => Ok(()),
    }
}

fn number<T: std::str::FromStr>(pair: &KeyValue) -> Result<T, RpcError> {
    let text = std::str::from_utf8(&pair.value).ok();
    let number = text.and_then(|text| text.parse().ok());
    number.ok_or(RpcError::StoredNumber)
}

fn put(key: &Bytes, value: String) -> Request {
    Request::RequestPut(PutRequest {
        key: key.clone(),
        value: value.into(),
        ..PutRequest::default()
    })
}

impl Coordinator {
    /// Adds to a counter, or only reads it. Gives what it was and what it is.
    pub(crate) async fn count(
        &self,
        caller: &Caller,
        request: pb::CountRequest,
    ) -> Result<pb::CountResponse, RpcError> {
        check_segment(&request.counter)?;
        let key = Bytes::from(format!("{RESERVED}counter/{}", request.counter));
        if request.add == 0 {
            self.core.read_barrier().await?;
            let stored = read(self, caller, &key).await?;
            let value = stored.as_ref().map_or(Ok(0), number)?;
            return Ok(pb::CountResponse {
                value,
                before: value,
            });
        }
        // All at once they would foil each other.
        let _turn = self.line.turn(&key).await;
        loop {
            let stored = read(self, caller, &key).await?;
            let before: i64 = stored.as_ref().map_or(Ok(0), number)?;
            let value = before.checked_add(request.add);
            let value = value.ok_or(RpcError::CounterOverflow)?;
            let seen = stored.map_or(0, |stored| stored.mod_revision);
            let txn = TxnRequest {
                compare: vec![if_modified(&key, seen)],
                success: vec![op(put(&key, value.to_string()))],
                failure: Vec::new(),
            };
            let counted = pb::CountResponse { value, before };
            if self
                .rpc
                .write(&noting(caller, &counted), txn)
                .await?
                .succeeded
            {
                return Ok(counted);
            }
        }
    }

    /// Says that somebody has arrived at a latch. Gives how many have to, and the answer that counts those who have.
    pub(crate) async fn arrive(
        &self,
        caller: &Caller,
        request: pb::ArriveAtLatchRequest,
    ) -> Result<(u32, TxnResponse), RpcError> {
        let latch = Latch::new(request.latch, request.count)?;
        let who = match request.who {
            who if who.is_empty() => format!("{:016x}", self.rpc.lease_ids.draw()),
            who => who,
        };
        check_segment(&who)?;
        self.core.read_barrier().await?;
        loop {
            let (count, counted_at) = latch.count(self, caller).await?;
            let mut success = vec![op(put(
                &latch.key(&format!("arrived/{who}")),
                String::new(),
            ))];
            if counted_at == 0 {
                success.push(op(put(&latch.key("count"), count.to_string())));
            }
            success.push(op(Request::RequestRange(latch.arrived())));
            let txn = TxnRequest {
                compare: vec![if_created(&latch.key("count"), counted_at)],
                success,
                failure: Vec::new(),
            };
            let answer = self.rpc.write(&noting(caller, &count), txn).await?;
            if answer.succeeded {
                return Ok((count, answer));
            }
        }
    }

    pub(crate) async fn reset_latch(&self, caller: &Caller, latch: String) -> Result<(), RpcError> {
        let latch = Latch::new(latch, 0)?;
        let (key, range_end) = latch.directory().bounds_on_wire();
        let delete = DeleteRangeRequest {
            key,
            range_end,
            prev_kv: false,
        };
        self.rpc.write(caller, delete).await.map(drop)
    }
}

fn missing(count: u32, arrived: i64) -> u32 {
    count.saturating_sub(u32::try_from(arrived).unwrap_or(u32::MAX))
}

/// How many are missing after somebody has [arrived](Services::arrive).
pub(crate) fn missing_after((count, answer): (u32, TxnResponse)) -> u32 {
    let last = answer.responses.last().and_then(|op| op.response.as_ref());
    match last {
        Some(Answer::ResponseRange(arrived)) => missing(count, arrived.count),
        _ => count,
    }
}

pub(crate) struct Latch {
    name: String,
    /// How many have to arrive, 0 for as many as others have said.
    wanted: u32,
}

impl Latch {
    pub(crate) fn new(name: String, wanted: u32) -> Result<Self, RpcError> {
        check_segment(&name)?;
        Ok(Self { name, wanted })
    }

    fn key(&self, rest: &str) -> Bytes {
        format!("{RESERVED}latch/{}/{rest}", self.name).into()
    }

    fn directory(&self) -> KeyRange {
        KeyRange::directory(format!("{RESERVED}latch/{}", self.name).as_bytes())
    }

    /// How many have to arrive, and the revision that said so first; 0 where nobody has.
    async fn count(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<(u32, i64), RpcError> {
        let stored = read(coordinator, caller, &self.key("count")).await?;
        let counted_at = stored.as_ref().map_or(0, |stored| stored.create_revision);
        let stored = stored.as_ref().map(number).transpose()?;
        match (stored, self.wanted) {
            (Some(count), 0) => Ok((count, counted_at)),
            (None, 0) => Err(RpcError::LatchCount),
            (Some(count), wanted) if count != wanted => Err(RpcError::LatchCount),
            (_, wanted) => Ok((wanted, counted_at)),
        }
    }

    async fn missing(&self, coordinator: &Coordinator, caller: &Caller) -> Result<u32, RpcError> {
        let (count, _) = self.count(coordinator, caller).await?;
        let (range, _) = scan::range(&coordinator.core, caller, &self.arrived()).await?;
        Ok(missing(count, range.count))
    }

    /// Counts those who have arrived.
    fn arrived(&self) -> RangeRequest {
        let arrived = KeyRange::directory(&self.key("arrived"));
        let (key, range_end) = arrived.bounds_on_wire();
        RangeRequest {
            key,
            range_end,
            count_only: true,
            ..RangeRequest::default()
        }
    }

    /// Tells how many are missing whenever that changes, and now and then, until nobody is.
    pub(crate) async fn wait(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        answers: &mpsc::Sender<Result<pb::WaitAtLatchResponse, Status>>,
    ) -> Result<(), RpcError> {
        let news = News::of_range(&coordinator.core, &self.directory());
        coordinator.core.read_barrier().await?;
        let caller = &coordinator.established(caller)?;
        let mut told = None;
        while told != Some(0) {
            let missing = self.missing(coordinator, caller).await?;
            if told != Some(missing) {
                told = Some(missing);
                // The call ends anyway if nobody is there to hear it.
                let _ = answers.send(Ok(pb::WaitAtLatchResponse { missing })).await;
                continue;
            }
            if timeout(SILENCE_MAX, news.next()).await.is_err() {
                told = None;
            }
        }
        Ok(())
    }
}
