//! Large concurrent writes that keep the state store flushing, merging and rewriting, with reads of old values in between.
//!
//! Every call is recorded and checked like any other. Each value is a unique label followed by the same [`PADDING`], which the
//! history omits. A value with damaged padding is recorded whole, and so differs from what was written.

use std::ops::Range;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use futures_util::future::join_all;
use pb::request_op::Request as Op;
use rand::RngExt;
use tokio::task::JoinSet;

use super::{Context, kv_ops};
use crate::client::Client;
use crate::history::Outcome;
use crate::history::padding::PADDING;

/// Workload name in histories, and key prefix.
pub const BULK: &str = "bulk";

/// Keys per transaction: 1 MiB of values.
pub const BATCH_KEYS: u32 = 32;

/// Transactions between compactions. The server rewrites its store only if that frees more than 64 MiB.
const COMPACT_EVERY: u32 = 90;

/// Timeout for a large request.
pub const TIMEOUT: Duration = Duration::from_secs(15);

/// Runs `clients` writers, each on its own keys. The first one also compacts.
///
/// A transaction stores `stored_keys` of its values. The rest are in the branch that is not taken, and fill only the Raft log.
pub async fn run(context: Context, clients: u32, stored_keys: u32) {
    let compact_every = (COMPACT_EVERY / clients.max(1)).max(1) as usize;
    let writer = |number| {
        write(
            context.clone(),
            number,
            stored_keys,
            (number == 0).then_some(compact_every),
        )
    };
    join_all((0..clients).map(writer)).await;
}

async fn write(mut context: Context, number: u32, stored_keys: u32, compact_every: Option<usize>) {
    let prefix = format!("{BULK}/{number}/");
    let mut rng = context.rng(&prefix);
    let mut client = context.client(BULK, context.any_member(&mut rng));
    // Revisions of this writer's acknowledged transactions since it last compacted.
    let mut written = Vec::new();
    let mut reads = JoinSet::new();
    while !context.stopped() {
        let puts = pb::TxnRequest {
            failure: puts(&context, &prefix, stored_keys..BATCH_KEYS).success,
            ..puts(&context, &prefix, 0..stored_keys)
        };
        let Outcome::Ok(response) = client.call_within(puts, TIMEOUT).await else {
            client.move_to(context.any_member(&mut rng));
            context.rest(&mut rng).await;
            continue;
        };
        let revision = response.header().revision;
        written.push(revision);
        // The server keeps no overwritten value in its value cache.
        for member in 1..=context.members {
            let read = pb::RangeRequest {
                revision: written[rng.random_range(0..written.len())],
                ..kv_ops::get(&format!("{prefix}{}", rng.random_range(0..stored_keys)))
            };
            // Not awaited: a member that is down or behind must not slow down the writer.
            let mut reader = context.client(BULK, member);
            reads.spawn(async move { drop(reader.call(read).await) });
        }
        if compact_every.is_some_and(|every| written.len() >= every) {
            compact(&context, &mut client, revision).await;
            written.clear();
        }
        context.rest(&mut rng).await;
    }
    reads.join_all().await;
}

/// Returns a transaction that puts a unique large value at each of `keys` under `prefix`.
pub fn puts(context: &Context, prefix: &str, keys: Range<u32>) -> pb::TxnRequest {
    let serial = context.recorder.now();
    let put = |key| {
        let key = format!("{prefix}{key}");
        let value = [format!("{key}/{serial}").as_bytes(), &PADDING].concat();
        Op::RequestPut(kv_ops::put(&key, value, 0))
    };
    kv_ops::batch(keys.map(put))
}

/// Compacts at `revision` once a witness has seen it.
pub async fn compact(context: &Context, client: &mut Client, revision: i64) {
    if context.witnessed.has(revision, TIMEOUT).await {
        let physical = false;
        let request = pb::CompactionRequest { revision, physical };
        client.call(request).await;
    }
}
