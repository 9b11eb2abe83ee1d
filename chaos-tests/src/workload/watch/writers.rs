//! Writers for the watch workload: puts, deletes, multi-event transactions, and occasionally a revision that exceeds the
//! message size.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use baton_proto::etcdserverpb::request_op::Request as Op;
use bytes::Bytes;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::WORKLOAD;
use super::spec::{KEYS, PREFIX, key};
use crate::history::{Outcome, Request};
use crate::workload::Context;
use crate::workload::kv_ops::{batch, delete, delete_prefix, put};

/// Key count and value size in bytes of an oversized revision. It fits in a request, but not in a response with `prev_kv`.
const LARGE: (u32, usize) = (6, 150_000);

/// Write counts at which the first writer creates an oversized revision. The second one has large previous values.
const LARGE_AT: [u64; 2] = [40, 41];

/// The highest revision acknowledged to any writer of the run.
#[derive(Debug, Clone, Default)]
pub struct LatestRevision(Arc<AtomicI64>);

impl LatestRevision {
    /// Returns the revision.
    pub fn get(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }

    fn raise(&self, revision: i64) {
        self.0.fetch_max(revision, Ordering::Relaxed);
    }
}

/// Generator of unique values.
struct Values {
    writer: u32,
    serial: u64,
}

impl Values {
    fn next(&mut self, bytes: usize) -> Bytes {
        self.serial += 1;
        let mut value = format!("{WORKLOAD}/{}/{}", self.writer, self.serial);
        if bytes > 0 {
            value.push('/');
        }
        while value.len() < bytes {
            value.push('.');
        }
        Bytes::from(value)
    }
}

/// Writes until the load ends.
pub async fn run(mut context: Context, writer: u32, newest: LatestRevision) {
    let mut rng = context.rng(&format!("{WORKLOAD}/writer/{writer}"));
    let mut client = context.client(WORKLOAD, context.any_member(&mut rng));
    let mut values = Values { writer, serial: 0 };
    let mut writes = 0;
    while !context.stopped() {
        writes += 1;
        let request = if writer == 0 && LARGE_AT.contains(&writes) {
            large(&mut values)
        } else {
            draw(&mut rng, &mut values)
        };
        match client.call(request).await {
            Outcome::Ok(response) => newest.raise(response.header().revision),
            Outcome::Failed(_) | Outcome::Unknown(_) => {
                client.move_to(context.any_member(&mut rng));
            }
        }
        context.rest(&mut rng).await;
    }
}

fn draw(rng: &mut SmallRng, values: &mut Values) -> Request {
    match rng.random_range(0..10) {
        0..=4 => {
            let bytes = if rng.random_bool(0.02) { 8192 } else { 0 };
            put(&key(rng), values.next(bytes), 0).into()
        }
        5..=6 => delete(&key(rng)).into(),
        7 => delete_prefix(&format!("{PREFIX}{}", rng.random_range(0..2))).into(),
        _ => transaction(rng, values),
    }
}

/// Puts and deletions of different keys in one revision.
fn transaction(rng: &mut SmallRng, values: &mut Values) -> Request {
    let mut ops = Vec::new();
    for number in 0..KEYS {
        if !rng.random_bool(0.4) {
            continue;
        }
        let key = format!("{PREFIX}{number:02}");
        ops.push(if rng.random_bool(0.7) {
            Op::RequestPut(put(&key, values.next(0), 0))
        } else {
            Op::RequestDeleteRange(delete(&key))
        });
    }
    batch(ops).into()
}

/// A revision of large values.
fn large(values: &mut Values) -> Request {
    let (keys, bytes) = LARGE;
    let puts = (0..keys).map(|number| {
        let key = format!("{PREFIX}large/{number}");
        Op::RequestPut(put(&key, values.next(bytes), 0))
    });
    batch(puts).into()
}
