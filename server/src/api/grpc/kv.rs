//! `etcdserverpb.KV` handler: ranges, writes, transactions and compaction.

use baton_proto::etcdserverpb as pb;
use baton_proto::etcdserverpb::compare::CompareTarget;
use baton_proto::etcdserverpb::request_op::Request as Operation;
use baton_proto::log::Caller;
use baton_state_machine::{State, cost};
use batond_base::core_thread;
use batond_coordination::rpc::Context;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::table::kv as rpcs;
use batond_coordination::rpc::{field_limits, header, validate};
use batond_replication::core::Core;
use batond_replication::core::overload::Reservation;
use batond_replication::core::scan;
use metrics::{Counter, Histogram, counter, histogram};
use prost::Message;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::handlers::handlers;

/// Number of key-value pairs in the first message of a streamed range.
const STREAM_FIRST_PAIRS: usize = 10;

pub(super) struct Kv {
    rpc: Context,
    ranges: Counter,
    txns: Counter,
    /// Range latency, indexed by success.
    range_times: [Histogram; 2],
}

impl Kv {
    pub(super) fn new(rpc: &Context) -> Self {
        Self {
            rpc: rpc.clone(),
            ranges: counter!("etcd_mvcc_range_total"),
            txns: counter!("etcd_mvcc_txn_total"),
            range_times: ["false", "true"].map(
                |success| histogram!("etcd_server_range_duration_seconds", "success" => success),
            ),
        }
    }

    async fn read(
        &self,
        caller: &Caller,
        request: &pb::RangeRequest,
    ) -> Result<(pb::RangeResponse, Option<Reservation>), RpcError> {
        let core = &self.rpc.core;
        let mut ticket = core.read_ticket(caller);
        if !request.serializable {
            core.read_barrier().await?;
        }
        self.ranges.increment(1);
        let started = Instant::now();
        let found = scan::range_with(core, caller, request, &mut ticket).await;
        self.range_times[usize::from(found.is_ok())].record(started.elapsed());
        let (mut response, revision) = found?;
        response.header = Some(header::at(core, revision));
        Ok((response, ticket.finish()))
    }

    async fn read_txn(
        &self,
        caller: &Caller,
        request: &pb::TxnRequest,
    ) -> Result<(pb::TxnResponse, Option<Reservation>), RpcError> {
        let Context { core, limits, .. } = &self.rpc;
        validate::txn(request, limits.max_txn_ops)?;
        // Comparing a value may require a disk read.
        let is_quick = |compare: &pb::Compare| {
            compare.range_end.is_empty() && compare.target() != CompareTarget::Value
        };
        let is_brief = all_ranges(request, is_brief) && request.compare.iter().all(is_quick);
        if !is_brief {
            core_thread::leave().await;
        }
        // A transaction of only comparisons has no serializable flag, so it must be linearizable.
        let only_compares = request.success.is_empty() && request.failure.is_empty();
        let is_serializable = !only_compares && all_ranges(request, |range| range.serializable);
        if !is_serializable {
            core.read_barrier().await?;
        }
        let is_heavy = !is_brief && is_heavy(core, request);
        let mut ticket = core.read_ticket(caller);
        let (mut response, revision) =
            scan::txn_with(core, caller, request, &mut ticket, is_heavy).await?;
        let reservation = ticket.finish();
        response.header = Some(header::at(core, revision));
        core_thread::leave_if_large(&response).await;
        Ok((response, reservation))
    }
}

/// Builds a response that holds `reservation` until it is sent.
pub(super) fn respond<T>(message: T, reservation: Option<Reservation>) -> Response<T> {
    let mut response = Response::new(message);
    if let Some(reservation) = reservation {
        response.extensions_mut().insert(reservation);
    }
    response
}

/// Builds the response of a call that has written nothing, or refuses it for lack of memory.
pub(super) fn respond_to_read<T: Message>(
    core: &Core,
    message: T,
) -> Result<Response<T>, RpcError> {
    let reservation = core.try_charge_response(message.encoded_len())?;
    Ok(respond(message, reservation))
}

/// Whether a read-only transaction may take long to start: its comparisons are evaluated in one step.
fn is_heavy(core: &Core, request: &pb::TxnRequest) -> bool {
    core.stale_state().txn_cost(request, cost::LIGHT) >= cost::LIGHT
}

type RangeChunks = tokio_stream::Iter<std::vec::IntoIter<Result<pb::RangeStreamResponse, Status>>>;

handlers!({
    impl pb::kv_server::Kv for Kv {
        type RangeStreamStream = RangeChunks;

        async fn range(
            &self,
            request: Request<pb::RangeRequest>,
        ) -> Result<Response<pb::RangeResponse>, Status> {
            let core = &self.rpc.core;
            let caller = self.rpc.admit::<rpcs::Range>(&request)?;
            let request = request.into_inner();
            validate::range(&request)?;
            if !is_brief(&request) {
                core_thread::leave().await;
            }
            let started = Instant::now();
            let result = self.read(&caller, &request).await;
            core.request_times()
                .record("Range", result.is_ok(), started);
            let (response, reservation) = result?;
            core_thread::leave_if_large(&response).await;
            Ok(respond(response, reservation))
        }

        async fn range_stream(
            &self,
            request: Request<pb::RangeRequest>,
        ) -> Result<Response<RangeChunks>, Status> {
            let caller = self.rpc.admit::<rpcs::RangeStream>(&request)?;
            let request = request.into_inner();
            validate::range_stream(&request)?;
            let (response, reservation) = self.read(&caller, &request).await?;
            let chunks = chunks(response, self.rpc.limits.max_request_bytes);
            let chunks: Vec<_> = chunks.into_iter().map(Ok).collect();
            Ok(respond(tokio_stream::iter(chunks), reservation))
        }

        async fn put(
            &self,
            request: Request<pb::PutRequest>,
        ) -> Result<Response<pb::PutResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::Put>(&request)?;
            field_limits::put(request.get_ref()).map_err(RpcError::from)?;
            let response = self.rpc.write(&caller, request.into_inner()).await?;
            let bytes = response.prev_kv.as_ref().map_or(0, Message::encoded_len);
            Ok(respond(response, self.rpc.core.charge_response(bytes)))
        }

        async fn delete_range(
            &self,
            request: Request<pb::DeleteRangeRequest>,
        ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::DeleteRange>(&request)?;
            let response = self.rpc.write(&caller, request.into_inner()).await?;
            let reservation = self.rpc.core.charge_response(response.encoded_len());
            Ok(respond(response, reservation))
        }

        async fn txn(
            &self,
            request: Request<pb::TxnRequest>,
        ) -> Result<Response<pb::TxnResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::Txn>(&request)?;
            let request = request.into_inner();
            if !caller.retry_id.is_empty() && reads_history(&request) {
                return Err(RpcError::RetryReadsHistory.into());
            }
            let (response, reservation) = match State::is_write_txn(&request) {
                true => {
                    field_limits::txn(&request).map_err(RpcError::from)?;
                    let response = self.rpc.write(&caller, request).await?;
                    let reservation = self.rpc.core.charge_response(response.encoded_len());
                    (response, reservation)
                }
                false => {
                    let started = Instant::now();
                    let result = self.read_txn(&caller, &request).await;
                    let times = self.rpc.core.request_times();
                    times.record("ReadonlyTxn", result.is_ok(), started);
                    result?
                }
            };
            self.txns.increment(1);
            Ok(respond(response, reservation))
        }

        async fn compact(
            &self,
            request: Request<pb::CompactionRequest>,
        ) -> Result<Response<pb::CompactionResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::Compact>(&request)?;
            let request = request.into_inner();
            let response = self.rpc.write(&caller, request).await?;
            if request.physical {
                self.rpc.compactor.removed(request.revision).await;
            }
            Ok(Response::new(response))
        }
    }
});

/// Whether every operation is a range that satisfies `holds`.
fn all_ranges(txn: &pb::TxnRequest, holds: impl Fn(&pb::RangeRequest) -> bool) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.all(|op| match &op.request {
        Some(Operation::RequestRange(range)) => holds(range),
        _ => false,
    })
}

/// Whether a read is usually cheap: a single key at the current revision.
fn is_brief(range: &pb::RangeRequest) -> bool {
    range.range_end.is_empty() && range.revision == 0
}

/// Whether any range, including nested ones, reads a specific revision.
fn reads_history(txn: &pb::TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.any(|op| match &op.request {
        Some(Operation::RequestRange(range)) => range.revision != 0,
        Some(Operation::RequestTxn(nested)) => reads_history(nested),
        _ => false,
    })
}

/// Splits a range response into messages of about `bytes_wanted`, starting small to reduce time to first byte. Only the last
/// message carries `header`, `count` and `more`.
fn chunks(response: pb::RangeResponse, bytes_wanted: usize) -> Vec<pb::RangeStreamResponse> {
    let pb::RangeResponse {
        header,
        kvs,
        more,
        count,
    } = response;
    let mut chunks = Vec::new();
    let mut kvs = kvs.into_iter().peekable();
    let mut pairs = STREAM_FIRST_PAIRS;
    loop {
        let mut chunk = pb::RangeResponse {
            kvs: kvs.by_ref().take(pairs).collect(),
            ..pb::RangeResponse::default()
        };
        let is_last = kvs.peek().is_none();
        if is_last {
            chunk.header = header;
            chunk.more = more;
            chunk.count = count;
        }
        let bytes = chunk.encoded_len();
        if bytes < bytes_wanted / 2 {
            pairs = pairs.saturating_mul(2);
        } else if bytes > bytes_wanted.saturating_mul(2) {
            pairs = (pairs / 2).max(1);
        }
        chunks.push(pb::RangeStreamResponse {
            range_response: Some(chunk),
        });
        if is_last {
            return chunks;
        }
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn streamed_chunks_concatenate_to_the_range_and_only_the_last_counts() {
        for pairs in [0, 1, 10, 11, 500] {
            let kvs: Vec<KeyValue> = (0..pairs)
                .map(|n: i64| KeyValue {
                    key: n.to_string().into(),
                    value: vec![0; 100].into(),
                    ..KeyValue::default()
                })
                .collect();
            let whole = pb::RangeResponse {
                header: Some(pb::ResponseHeader::default()),
                kvs,
                more: true,
                count: 1_000,
            };
            let chunks = chunks(whole.clone(), 10_000);
            let (last, others) = chunks.split_last().unwrap();
            let last = last.range_response.clone().unwrap();
            assert_eq!((last.more, last.count), (true, 1_000));
            assert_eq!(last.header, whole.header);
            let mut all = Vec::new();
            for chunk in others {
                let chunk = chunk.range_response.clone().unwrap();
                assert_eq!(
                    (chunk.header, chunk.count, chunk.more),
                    (None, 0, false),
                    "{pairs} pairs"
                );
                all.extend(chunk.kvs);
            }
            all.extend(last.kvs);
            assert_eq!(all, whole.kvs);
        }
    }
}
