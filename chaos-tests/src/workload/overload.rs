//! Overload workload, in bursts: many concurrent writers, values at and above the size limit, concurrent large range reads, and
//! connections and watchers that never read. A member may reject requests, but must respond and keep serving.
//!
//! Only writes are recorded. Large reads and idle connections would bloat the history and show nothing that other workloads do
//! not check. The volume and the concurrency are bounded.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use pb::kv_client::KvClient;
use pb::watch_client::WatchClient;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::Context;
use super::kv_ops::{get_prefix, put};
use super::watch::prefix;
use crate::client::{Connection, SHED};
use crate::history::{Member, Outcome};

/// Workload name in histories.
pub const WORKLOAD: &str = "overload";

/// Key prefix.
const PREFIX: &str = "overload/";

/// Total bytes of large values per run.
const LARGE_BYTES: usize = 6 << 20;

/// The largest value that fits a request, with room for its key.
pub const LARGEST_VALUE: usize = (3 << 19) - 4096;

/// Writers in a burst, and writes per writer.
const BURST: (usize, usize) = (96, 6);

/// Concurrent writes in a flood, and the size of their values.
const FLOOD: (usize, usize) = (128, 48 << 10);

/// Maximum number of floods per run.
const FLOODS_MAX: usize = 3;

/// The number of the client that floods. Random plans have fewer clients.
const FLOODER: u32 = 3;

/// A memory limit for members, under which one flood is six times as large as their queue of writes.
pub const MEMORY_LIMIT_BYTES: u64 = 16 << 20;

/// Number of concurrent readers of all keys.
const READERS: usize = 24;

/// Number of idle connections.
const IDLERS: usize = 100;

/// How long the connections stay idle.
const IDLE: Duration = Duration::from_millis(1500);

/// Runs `clients` clients, each of which sends one burst after another.
pub async fn run(context: Context, clients: u32) {
    let large_left = Arc::new(AtomicUsize::new(LARGE_BYTES));
    let mut tasks = JoinSet::new();
    for number in 0..clients {
        let overload = Overload {
            rng: context.rng(&format!("{WORKLOAD}/{number}")),
            context: context.clone(),
            number,
            serial: 0,
            large_left: large_left.clone(),
        };
        tasks.spawn(overload.run());
    }
    tasks.join_all().await;
}

struct Overload {
    context: Context,
    rng: SmallRng,
    number: u32,
    serial: u64,
    /// Remaining budget for large values, shared by all clients.
    large_left: Arc<AtomicUsize>,
}

impl Overload {
    async fn run(mut self) {
        if self.number == 0 {
            // Every member must reject an oversized request.
            for member in 1..=self.context.members {
                self.put_large(member, 2 * LARGEST_VALUE).await;
            }
        }
        if self.number == FLOODER {
            for _ in 0..FLOODS_MAX {
                // Members bound bulk writes tightly only once there is lock traffic.
                self.context.sleep(IDLE).await;
                if self.context.stopped() || self.flood().await {
                    break;
                }
            }
        }
        while !self.context.stopped() {
            match self.rng.random_range(0..6) {
                0..=1 => self.burst().await,
                2 => self.large().await,
                3..=4 => self.read_everything().await,
                _ => self.idle().await,
            }
            self.context.rest(&mut self.rng).await;
        }
    }

    fn value(&mut self, bytes: usize) -> Bytes {
        self.serial += 1;
        let mut value = format!("{WORKLOAD}/{}/{}/", self.number, self.serial).into_bytes();
        value.resize(bytes.max(value.len()), b'.');
        value.into()
    }

    /// Opens a separate connection to a random member.
    fn channel(&mut self) -> Connection {
        let member = self.member();
        let user = self.context.user_of(WORKLOAD);
        self.context.dial.channel(member, user)
    }

    fn member(&mut self) -> Member {
        self.context.any_member(&mut self.rng)
    }

    /// Runs many writers concurrently.
    async fn burst(&mut self) {
        let (writers, writes) = BURST;
        let mut tasks = JoinSet::new();
        for writer in 0..writers {
            let member = self.member();
            let mut client = self.context.client(WORKLOAD, member);
            let values: Vec<Bytes> = (0..writes).map(|_| self.value(0)).collect();
            let key = format!("{PREFIX}{}/{writer}", self.number);
            let context = self.context.clone();
            tasks.spawn(async move {
                for value in values {
                    if context.stopped() {
                        return;
                    }
                    client.call(put(&key, value, 0)).await;
                }
            });
        }
        tasks.join_all().await;
    }

    /// Sends one member more writes at once than it can queue. Returns whether it shed any.
    async fn flood(&mut self) -> bool {
        let ((writes, bytes), member) = (FLOOD, self.member());
        let mut tasks = JoinSet::new();
        for _ in 0..writes {
            let mut client = self.context.client(WORKLOAD, member);
            let request = put(&format!("{PREFIX}flood"), self.value(bytes), 0);
            tasks.spawn(async move { client.call(request).await });
        }
        let is_shed =
            |outcome: &Outcome| matches!(outcome, Outcome::Failed(e) if e.message == SHED);
        tasks.join_all().await.iter().any(is_shed)
    }

    /// Writes a large value if the budget allows.
    async fn large(&mut self) {
        let bytes = self.rng.random_range(LARGEST_VALUE / 8..=LARGEST_VALUE);
        let take = |left: usize| left.checked_sub(bytes);
        let order = Ordering::Relaxed;
        if self.large_left.try_update(order, order, take).is_ok() {
            let member = self.member();
            self.put_large(member, bytes).await;
        }
    }

    async fn put_large(&mut self, member: Member, bytes: usize) {
        let value = self.value(bytes);
        let mut client = self.context.client(WORKLOAD, member);
        let key = format!("{PREFIX}large/{}", self.serial);
        client.call(put(&key, value, 0)).await;
    }

    /// Reads all keys from many clients concurrently.
    async fn read_everything(&mut self) {
        let mut tasks = JoinSet::new();
        for _ in 0..READERS {
            let channel = self.channel();
            let request = pb::RangeRequest {
                serializable: self.rng.random(),
                ..get_prefix(PREFIX)
            };
            let call_timeout = self.context.call_timeout;
            tasks.spawn(async move {
                let mut kv = KvClient::new(channel).max_decoding_message_size(usize::MAX);
                // The result is irrelevant. The point is the effect on other clients.
                let _ = tokio::time::timeout(call_timeout, kv.range(request)).await;
            });
        }
        tasks.join_all().await;
    }

    /// Opens connections that each watch all keys and never read.
    async fn idle(&mut self) {
        let (key, range_end) = prefix(PREFIX);
        let create = pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: 1,
            prev_kv: true,
            ..Default::default()
        };
        let mut tasks = JoinSet::new();
        for _ in 0..IDLERS {
            let channel = self.channel();
            let create = create.clone();
            let mut context = self.context.clone();
            tasks.spawn(async move {
                let first = pb::WatchRequest {
                    request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
                };
                // An open request stream would keep the connection alive even after the responses are dropped.
                let (end, ended) = oneshot::channel::<()>();
                let requests = stream::once(ready(first))
                    .chain(stream::once(ended).filter_map(|_| ready(None)));
                let mut watch = WatchClient::new(channel);
                let opening = tokio::time::timeout(context.call_timeout, watch.watch(requests));
                let open = opening.await;
                context.sleep(IDLE).await;
                drop((open, end));
            });
        }
        tasks.join_all().await;
    }
}
