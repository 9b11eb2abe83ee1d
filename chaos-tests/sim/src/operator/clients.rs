//! One client per host, which writes whenever its host is ready, whichever cluster that host belongs to.
//! Another client acquires a lock whenever it is free.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use baton_proto::etcdserverpb::request_op::Request::{RequestPut, RequestRange};
use baton_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, RangeRequest};
use chaos_tests::client::Client;
use chaos_tests::history::{Member, Nanos, Outcome, Response};
use chaos_tests::workload::Context;
use chaos_tests::workload::kv_ops::{batch, compare, get_prefix, prefix_end, put, txn};
use parking_lot::Mutex;
use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::cluster::Control;

const PAUSE_MAX: Duration = Duration::from_millis(1000);
/// Number of acknowledged writes that each write reads back.
const WINDOW: usize = 4;
/// Prefix of the lock's wait queue.
const LOCK: &str = "lock/";
/// The default TTL, which is the longest one that a recovery awaits without evidence in the data.
const TTL_SECONDS: i64 = 10;

/// The clients' shared progress. Cheap to clone.
#[derive(Clone, Default)]
pub struct Clients(Arc<Mutex<Progress>>);

#[derive(Default)]
struct Progress {
    calls: u64,
    acknowledged: Vec<String>,
    /// Invocation time of each host's last acknowledged write.
    served_at: BTreeMap<Member, Nanos>,
    /// Time at which the lock was last acquired.
    held_at: Nanos,
    staging: BTreeSet<Member>,
}

impl Clients {
    /// Returns when `host` last served. It had every write that was acknowledged before.
    pub fn served_at(&self, host: Member) -> Nanos {
        self.0.lock().served_at.get(&host).copied().unwrap_or(0)
    }

    /// Returns when the lock was last acquired.
    pub fn held_at(&self) -> Nanos {
        self.0.lock().held_at
    }

    /// Makes the next few writes read all keys back.
    pub fn read_all(&self) {
        self.0.lock().acknowledged.clear();
    }

    /// Pauses the clients of `hosts`, which are meant to be a second cluster.
    pub fn set_staging(&self, hosts: BTreeSet<Member>) {
        self.0.lock().staging = hosts;
    }

    /// Runs the client of `host` forever.
    pub async fn run(self, host: Member, mut context: Context, control: Control) {
        context.pause = PAUSE_MAX;
        let mut rng = context.rng(&format!("client {host}"));
        let mut client = context.client("operator", host);
        loop {
            control.sees(host, |seen| seen.ready).await;
            if self.0.lock().staging.contains(&host) {
                context.rest(&mut rng).await;
                continue;
            }
            let (key, read) = self.next();
            let called = context.recorder.now();
            let write = batch([RequestRange(read), RequestPut(put(&key, "", 0))]);
            if let Outcome::Ok(_) = client.call(write).await {
                let mut progress = self.0.lock();
                progress.acknowledged.push(key);
                progress.served_at.insert(host, called);
            }
            context.rest(&mut rng).await;
        }
    }

    /// Acquires the lock forever, each time as a new holder that is then cut off. Such a holder
    /// never learns of a recovery, and relies on its hold for the whole TTL.
    pub async fn contend(self, mut context: Context, control: Control) {
        context.pause = PAUSE_MAX;
        let mut rng = context.rng("contender");
        loop {
            context.rest(&mut rng).await;
            let staging = self.0.lock().staging.clone();
            let serves = |host: &Member| control.seen(*host).ready && !staging.contains(host);
            let hosts = Vec::from_iter((1..=context.members).filter(serves));
            let Some(host) = hosts.choose(&mut rng).copied() else {
                continue;
            };
            let mut client = context.client("operator", host);
            if try_lock(&mut client, rng.random_range(1..i64::MAX)).await {
                self.0.lock().held_at = context.recorder.now();
            }
        }
    }

    fn next(&self) -> (String, RangeRequest) {
        let mut progress = self.0.lock();
        progress.calls += 1;
        let mut read = get_prefix("k/");
        if let Some(from) = progress.acknowledged.iter().nth_back(WINDOW - 1) {
            read.key = from.clone().into();
        }
        (format!("k/{:06}", progress.calls), read)
    }
}

/// Acquires the lock with the new lease `id`, if it is free.
async fn try_lock(client: &mut Client, id: i64) -> bool {
    let holders = client.call(get_prefix(LOCK)).await;
    if !matches!(holders, Outcome::Ok(Response::Range(it)) if it.kvs.is_empty()) {
        return false;
    }
    let ttl = TTL_SECONDS;
    let Outcome::Ok(_) = client.call(LeaseGrantRequest { ttl, id }).await else {
        return false;
    };
    let absent = TargetUnion::CreateRevision(0);
    let is_free = compare(LOCK.into(), prefix_end(LOCK), CompareResult::Equal, absent);
    let hold = RequestPut(put(&format!("{LOCK}{id:x}"), "", id));
    let outcome = client.call(txn([is_free], [hold], [])).await;
    let is_held = matches!(outcome, Outcome::Ok(Response::Txn(it)) if it.succeeded);
    if !is_held {
        client.call(LeaseRevokeRequest { id }).await;
    }
    is_held
}
