//! One client per host, which writes whenever its host is ready, whichever cluster that host belongs to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::etcdserverpb::request_op::Request::{RequestPut, RequestRange};
use chaos_tests::history::{Member, Nanos, Outcome};
use chaos_tests::workload::Context;
use chaos_tests::workload::kv_ops::{batch, get_prefix, put};
use parking_lot::Mutex;

use crate::cluster::Control;

const PAUSE_MAX: Duration = Duration::from_millis(1000);
/// Number of acknowledged writes that each write reads back.
const WINDOW: usize = 4;

/// The clients' shared progress. Cheap to clone.
#[derive(Clone, Default)]
pub struct Clients(Arc<Mutex<Progress>>);

#[derive(Default)]
struct Progress {
    calls: u64,
    acknowledged: Vec<String>,
    /// Invocation time of each host's last acknowledged write.
    served_at: BTreeMap<Member, Nanos>,
    staging: BTreeSet<Member>,
}

impl Clients {
    /// Returns when `host` last served. It had every write that was acknowledged before.
    pub fn served_at(&self, host: Member) -> Nanos {
        self.0.lock().served_at.get(&host).copied().unwrap_or(0)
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
