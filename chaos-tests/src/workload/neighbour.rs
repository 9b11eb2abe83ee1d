//! A noisy neighbour: one client sends transactions that take seconds to apply, while holders renew their leases on time.
//!
//! A transaction compares the values of a range many times, then deletes the range with `prev_kv`. The client adjusts the
//! number of comparisons, and then the size of the range, until a transaction takes longer than a
//! lease's TTL. The load is therefore equally heavy in any build and on any machine.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use futures_util::future::join_all;
use pb::compare::{CompareResult, TargetUnion};
use pb::request_op::Request as Op;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::bulk::{self, BATCH_KEYS, TIMEOUT};
use super::lease::LEASE;
use super::session::Session;
use super::{Context, kv_ops};
use crate::history::{History, Nanos, Outcome, Request, Response, nanos};

/// Workload name in histories.
pub const NEIGHBOUR: &str = "neighbour";

const PREFIX: &str = "neighbour/";

/// TTL of the holders' leases. A request that takes longer counts as heavy.
const TTL: Duration = Duration::from_secs(3);

/// Intended duration of a heavy request: longer than the TTL, shorter than the server's request timeout.
const TARGET: Duration = Duration::from_millis(4500);

/// Transactions that fill the range. Their 12 MiB exceed the server's buffer of recent revisions and its block cache.
const BATCHES_MIN: u32 = 12;
const BATCHES_MAX: u32 = 96;

/// Comparisons per nested transaction, and the maximum in all. With the default `--max-txn-ops`,
/// the two levels share 128 operations, and the whole request has at most 1,024.
const COMPARES_NESTED: usize = 64;
const COMPARES_MAX: u32 = 15 * 64;

/// Time after the end of the load in which the neighbour keeps trying, if none of its requests was heavy yet.
const OVERTIME: Duration = Duration::from_secs(25);

/// Returns the start and end of each of the neighbour's requests that took longer than the TTL.
pub fn heavy_requests(history: &History) -> impl Iterator<Item = (Nanos, Nanos)> {
    let own = history
        .operations
        .iter()
        .filter(|op| op.workload == NEIGHBOUR);
    own.filter(|op| matches!(&op.request, Request::Txn(txn) if !txn.compare.is_empty()))
        .map(|op| (op.called, op.returned))
        .filter(|(called, returned)| returned - called > nanos(TTL))
}

/// Runs the neighbour and `clients` holders.
pub async fn run(context: Context, clients: u32) {
    // Holders must outlast the last heavy request.
    let (done, stop) = watch::channel(false);
    let holding = Context {
        stop,
        ..context.clone()
    };
    let holders = join_all((0..clients).map(|number| hold(holding.clone(), number)));
    let noise = async {
        let overtime = async {
            context.until_stopped().await;
            sleep(OVERTIME).await;
        };
        tokio::select! {
            biased;
            () = make_noise(&context) => {}
            () = overtime => {}
        }
        done.send_replace(true);
    };
    tokio::join!(holders, noise);
}

/// Keeps a key alive by a lease, and starts over if the lease expires. With authentication, the holder has a narrow role.
async fn hold(mut context: Context, number: u32) {
    let mut rng = context.rng(&format!("{PREFIX}{number}"));
    let mut client = context.client(LEASE, u64::from(number) % context.members + 1);
    let seconds = TTL.as_secs().cast_signed();
    while !context.stopped() {
        let session = Session::open(&context, &mut client, seconds, &mut rng).await;
        if let Some(session) = session {
            let key = format!("{LEASE}/holder/{:x}", session.lease());
            client
                .call(kv_ops::put(&key, key.clone(), session.lease()))
                .await;
            while !context.stopped() && session.deadline() > 0 {
                context.sleep(TTL / 10).await;
            }
            session.close(&mut client).await;
        }
        context.sleep(TTL / 10).await;
    }
}

async fn make_noise(context: &Context) {
    let mut rng = context.rng(NEIGHBOUR);
    let mut client = context.client(NEIGHBOUR, 1);
    let (mut filled, mut batches, mut compares) = (0, BATCHES_MIN, 1);
    let (mut is_calibrated, mut was_heavy) = (false, false);
    while !(context.stopped() && was_heavy) {
        let is_filling = filled < batches;
        let request = match is_filling {
            true => bulk::puts(
                context,
                PREFIX,
                filled * BATCH_KEYS..(filled + 1) * BATCH_KEYS,
            ),
            false => heavy_request(context, compares, is_calibrated),
        };
        let began = Instant::now();
        let outcome = client.call_within(request, TIMEOUT).await;
        let took = began.elapsed();
        if is_filling && matches!(outcome, Outcome::Ok(_)) {
            filled += 1;
            continue;
        }
        let compared = match outcome {
            Outcome::Ok(Response::Txn(txn)) if txn.succeeded => txn.header,
            _ => None,
        };
        let deleted = is_calibrated;
        if !is_filling && (compared.is_some() || took > TARGET) {
            was_heavy |= took > TTL;
            // The duration of a short request is mostly overhead, and a poor basis for extrapolation.
            let factor = TARGET.div_duration_f64(took).min(8.0);
            let needed = (f64::from(compares) * factor) as u32;
            compares = needed.clamp(1, COMPARES_MAX);
            batches = (batches * needed / COMPARES_MAX).clamp(batches, BATCHES_MAX);
            is_calibrated = factor < 8.0 || compares == COMPARES_MAX;
        }
        if deleted || compared.is_none() || took > TTL {
            // Lets slower members finish, and holders find out whether their leases survived.
            sleep(TTL).await;
            if let Some(header) = compared {
                bulk::compact(context, &mut client, header.revision).await;
            }
            client.move_to(context.any_member(&mut rng));
            filled = 0;
        }
    }
}

/// Returns a transaction that compares all values in the range `compares` times, and deletes the range if `delete`.
fn heavy_request(context: &Context, compares: u32, delete: bool) -> pb::TxnRequest {
    let differs_from = |number: u32| {
        let value = TargetUnion::Value(number.to_string().into());
        let end = kv_ops::prefix_end(PREFIX);
        kv_ops::compare(PREFIX.into(), end, CompareResult::NotEqual, value)
    };
    let compares: Vec<_> = (1..compares).map(differs_from).collect();
    let nested = compares.chunks(COMPARES_NESTED).map(|compare| {
        Op::RequestTxn(pb::TxnRequest {
            compare: compare.to_vec(),
            ..Default::default()
        })
    });
    // Without a write, the transaction would bypass the Raft log.
    let write = match delete {
        true => Op::RequestDeleteRange(pb::DeleteRangeRequest {
            prev_kv: true,
            ..kv_ops::delete_prefix(PREFIX)
        }),
        false => {
            let value = format!("{PREFIX}{}", context.recorder.now());
            Op::RequestPut(kv_ops::put(NEIGHBOUR, value, 0))
        }
    };
    pb::TxnRequest {
        compare: vec![differs_from(0)],
        ..kv_ops::batch(nested.chain([write]))
    }
}
