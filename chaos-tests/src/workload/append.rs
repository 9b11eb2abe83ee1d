//! Elle-style list-append workload: transactions that read and append to a few lists.
//!
//! A list is a key whose value is a comma-separated sequence of numbers, each unique in the run. A transaction reads its lists
//! atomically and writes them back, conditional on their `mod_revision`s. Each list therefore shows the order of its appends.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use pb::compare::{CompareResult, TargetUnion};
use pb::request_op::Request as Op;
use pb::response_op::Response as OpResponse;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use tokio::task::JoinSet;

use super::Context;
use super::kv_ops::{batch, compare, get, op, put};
use crate::history::{Outcome, Request, Response};

/// Workload name in histories, and key prefix.
pub const APPEND: &str = "append";

/// Number of lists in use at a time.
const LISTS: usize = 4;

/// Transactions on one set of lists before all clients move to the next set, which keeps the lists short.
const PER_LISTS: u64 = 200;

/// Retries of a transaction with the values that its failed comparison returned.
const TRIES: u32 = 3;

/// Runs `clients` clients until the workload must stop.
pub async fn run(context: Context, clients: u32) {
    let made: Arc<AtomicU64> = Arc::default();
    let mut tasks = JoinSet::new();
    for client in 0..clients {
        tasks.spawn(work(context.clone(), client, Arc::clone(&made)));
    }
    while tasks.join_next().await.is_some() {}
}

/// Returns the key prefix after `made` transactions.
pub fn prefix(made: u64) -> String {
    format!("{APPEND}/{:06}/", made / PER_LISTS)
}

async fn work(mut context: Context, number: u32, made: Arc<AtomicU64>) {
    let mut rng = context.rng(&format!("{APPEND}/{number}"));
    let member = u64::from(number) % context.members + 1;
    let mut client = context.client(APPEND, member);
    let mut appender = Appender::new(number);
    loop {
        context.rest(&mut rng).await;
        if context.stopped() {
            return;
        }
        let mut begun =
            Some(appender.begin(&mut rng, &prefix(made.fetch_add(1, Ordering::Relaxed))));
        while let Some(request) = begun {
            let outcome = client.call(request).await;
            if !matches!(outcome, Outcome::Ok(_)) && rng.random_bool(0.3) {
                client.move_to(context.any_member(&mut rng));
            }
            begun = appender.go_on(&outcome);
        }
    }
}

/// The transactions of one client.
#[derive(Debug)]
pub struct Appender {
    number: u32,
    serial: u64,
    /// The lists of the current transaction, each with whether it is appended to.
    lists: Vec<(Bytes, bool)>,
    tries: u32,
}

impl Appender {
    /// Creates client `number`.
    pub fn new(number: u32) -> Self {
        Self {
            number,
            serial: 0,
            lists: Vec::new(),
            tries: 0,
        }
    }

    /// Starts a transaction on some lists under `prefix`, and returns the request that reads them.
    pub fn begin(&mut self, rng: &mut SmallRng, prefix: &str) -> Request {
        let mut lists: Vec<Bytes> = (b'a'..)
            .take(LISTS)
            .map(|letter| format!("{prefix}{}", char::from(letter)).into())
            .collect();
        lists.shuffle(rng);
        lists.truncate(rng.random_range(1..=LISTS));
        self.lists = lists
            .into_iter()
            .map(|list| (list, rng.random_bool(0.5)))
            .collect();
        self.tries = TRIES;
        batch(self.reads()).into()
    }

    fn reads(&self) -> impl Iterator<Item = Op> {
        self.lists
            .iter()
            .map(|(list, _)| Op::RequestRange(get(list)))
    }

    /// Returns the transaction's next request, or `None` when it is finished.
    pub fn go_on(&mut self, outcome: &Outcome) -> Option<Request> {
        let Outcome::Ok(Response::Txn(reply)) = outcome else {
            return None;
        };
        let wrote = reply
            .responses
            .iter()
            .any(|op| matches!(&op.response, Some(OpResponse::ResponsePut(_))));
        if wrote || self.tries == 0 || !self.lists.iter().any(|(_, appends)| *appends) {
            return None;
        }
        self.tries -= 1;
        let mut request = pb::TxnRequest {
            failure: self.reads().map(op).collect(),
            ..Default::default()
        };
        for ((list, appends), response) in std::iter::zip(&self.lists, &reply.responses) {
            let Some(OpResponse::ResponseRange(reply)) = &response.response else {
                return None;
            };
            let seen = reply.kvs.first().cloned().unwrap_or_default();
            request.compare.push(compare(
                list.clone(),
                Bytes::new(),
                CompareResult::Equal,
                TargetUnion::ModRevision(seen.mod_revision),
            ));
            request.success.push(if *appends {
                self.serial += 1;
                let element = u64::from(self.number) * 1_000_000_000 + self.serial;
                let mut value = String::from_utf8_lossy(&seen.value).into_owned();
                if !value.is_empty() {
                    value.push(',');
                }
                value += &element.to_string();
                op(Op::RequestPut(put(list, value, 0)))
            } else {
                op(Op::RequestRange(get(list)))
            });
        }
        Some(request.into())
    }
}
