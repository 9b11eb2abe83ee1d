//! Lock holders, each with a lease of its own. A client has one connection and one timer for many of them.

mod etcd;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use baton_proto::etcdserverpb as pb;
use baton_recipes_core::txn;
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::grpc::Connection;
use crate::rpc::{self, LEASES, RANGE};

pub const PREFIX: &str = "held/";
/// Interval of the Go client's send loop, and its delay before it reopens a stream.
const TICK: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of keys per request when reading the locks back.
const PAGE: i64 = 10_000;

/// Running clients. Dropping it stops their renewals.
pub struct Holders {
    urls: Vec<String>,
    clients: Vec<Arc<Client>>,
    _tasks: JoinSet<()>,
}

/// Totals over all clients.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Counts {
    /// Locks that were acquired, including those lost since.
    pub acquired: usize,
    /// Leases that a renewal did not find.
    pub expired: usize,
    /// Successful renewals.
    pub renewals: u64,
    /// Clients that are still acquiring locks.
    pub acquiring: usize,
}

/// The leases and locks that were granted but no longer exist.
#[derive(Clone, Copy)]
pub struct Lost {
    pub leases: usize,
    pub locks: usize,
}

struct Client {
    ttl: Duration,
    connection: watch::Sender<Option<Connection>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Time of the last successful renewal of each lease that is being renewed.
    renewed: BTreeMap<i64, Instant>,
    leases: Vec<i64>,
    /// The key and lease of each acquired lock.
    locks: Vec<(Bytes, i64)>,
    is_acquiring: bool,
    renewals: u64,
    longest_gap: Duration,
}

impl Holders {
    /// Starts `clients` clients, which acquire `count` locks in total, each with a lease of its own.
    pub fn start(urls: &[String], count: usize, clients: usize, ttl: Duration) -> Self {
        let (mut all, mut tasks) = (Vec::new(), JoinSet::new());
        for index in 0..clients {
            let state = Mutex::new(State {
                is_acquiring: true,
                ..State::default()
            });
            let client = Arc::new(Client {
                ttl,
                connection: watch::Sender::default(),
                state,
            });
            all.push(client.clone());
            // Half of a member's clients fail over in each direction.
            let mut urls = urls.to_vec();
            let members = urls.len();
            urls.rotate_left(index % members);
            if (index / members).is_multiple_of(2) {
                urls[1..].reverse();
            }
            let locks = count * index / clients..count * (index + 1) / clients;
            tasks.spawn(async move {
                sleep(TICK.mul_f64(index as f64 / clients as f64)).await;
                tokio::join!(client.keep_alive(&urls), client.acquire_all(locks));
            });
        }
        Self {
            urls: urls.to_vec(),
            clients: all,
            _tasks: tasks,
        }
    }

    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for client in &self.clients {
            let state = client.state.lock();
            counts.acquired += state.locks.len();
            counts.expired += state.leases.len() - state.renewed.len();
            counts.renewals += state.renewals;
            counts.acquiring += usize::from(state.is_acquiring);
        }
        counts
    }

    /// Waits until every client has acquired its locks. After `limit`, the clients keep only what they have.
    pub async fn acquired(&self, limit: Duration) {
        let started = Instant::now();
        while self.counts().acquiring > 0 && started.elapsed() < limit {
            sleep(TICK / 5).await;
        }
        for client in &self.clients {
            client.state.lock().is_acquiring = false;
        }
    }

    /// Returns the longest time that a lease went without a successful response since the previous call. The Go client
    /// abandons a lease once this exceeds the TTL.
    pub fn take_longest_gap(&self) -> Duration {
        let gaps = self.clients.iter().map(|client| {
            let mut state = client.state.lock();
            let open = state.renewed.values().min().map(Instant::elapsed);
            std::mem::take(&mut state.longest_gap).max(open.unwrap_or_default())
        });
        gaps.max().unwrap_or_default()
    }

    /// Reads all leases and locks back from the cluster. A lost lock is never reacquired, so no loss goes unnoticed.
    pub async fn lost(&self) -> Result<Lost> {
        let (mut leases, mut locks) = (Vec::new(), Vec::new());
        for client in &self.clients {
            let state = client.state.lock();
            leases.extend_from_slice(&state.leases);
            locks.extend_from_slice(&state.locks);
        }
        let mut failure = anyhow::anyhow!("the cluster has no members");
        for url in self.urls.iter().chain(&self.urls) {
            match read_back(url).await {
                Ok((live, keys)) => {
                    leases.retain(|id| !live.contains(id));
                    locks.retain(|(key, lease)| keys.get(key) != Some(lease));
                    let (leases, locks) = (leases.len(), locks.len());
                    return Ok(Lost { leases, locks });
                }
                Err(error) => failure = error,
            }
            sleep(TICK).await;
        }
        Err(failure).context("cannot read the leases and locks back")
    }
}

/// Returns the IDs of all leases, and the lease of each holder's key.
async fn read_back(url: &str) -> Result<(BTreeSet<i64>, BTreeMap<Bytes, i64>)> {
    let connection = Connection::open(url).await?;
    // Not `keys_only`, with which etcd may omit the lease. The values are empty.
    let mut request = pb::RangeRequest {
        limit: PAGE,
        ..txn::prefix(&PREFIX.into())
    };
    let mut keys = BTreeMap::new();
    loop {
        let page: pb::RangeResponse =
            timeout(CALL_TIMEOUT, connection.call(RANGE, &request)).await??;
        if let Some(last) = page.kvs.last() {
            request.key = [&last.key[..], &[0]].concat().into();
        }
        keys.extend(page.kvs.into_iter().map(|kv| (kv.key, kv.lease)));
        if !page.more {
            break;
        }
    }
    // The list is a local read, which the linearizable reads above have brought up to date.
    let request = pb::LeaseLeasesRequest {};
    let list: pb::LeaseLeasesResponse =
        timeout(CALL_TIMEOUT, connection.call(LEASES, &request)).await??;
    Ok((list.leases.iter().map(|lease| lease.id).collect(), keys))
}

impl Client {
    /// Acquires one lock after the other, retrying failed calls. Skips a lock whose lease expires first.
    async fn acquire_all(&self, mut locks: Range<usize>) {
        let mut lease = None;
        while !locks.is_empty() && self.state.lock().is_acquiring {
            let attempt = timeout(CALL_TIMEOUT, self.acquire(locks.start, &mut lease)).await;
            let has_expired = lease.is_some_and(|id| !self.state.lock().renewed.contains_key(&id));
            if matches!(attempt, Ok(Ok(()))) || has_expired {
                locks.start += 1;
                lease = None;
            } else {
                sleep(TICK / 5).await;
            }
        }
        self.state.lock().is_acquiring = false;
    }

    /// Acquires lock `number`, after granting `lease` unless an earlier attempt has.
    async fn acquire(&self, number: usize, lease: &mut Option<i64>) -> Result<()> {
        let connection = self.connection.borrow().clone();
        let connection = connection.context("not connected")?;
        let id = match *lease {
            Some(id) => id,
            None => self.grant(&connection).await?,
        };
        *lease = Some(id);
        let name = format!("{PREFIX}{number}");
        let key = rpc::lock(&connection, &name, id).await?;
        // A copy, because the response pins the connection's read buffer.
        let key = Bytes::copy_from_slice(&key);
        self.state.lock().locks.push((key, id));
        Ok(())
    }

    /// Renews the leases through each of `urls` in turn, forever.
    async fn keep_alive(&self, urls: &[String]) {
        for url in urls.iter().cycle() {
            let connecting = async {
                let connection = Connection::open(url).await?;
                connection.handshake().await?;
                anyhow::Ok(connection)
            };
            let Ok(Ok(connection)) = timeout(CONNECT_TIMEOUT, connecting).await else {
                sleep(TICK / 10).await;
                continue;
            };
            self.connection.send_replace(Some(connection.clone()));
            let _failure = self.renew_on_stream(&connection).await;
            sleep(TICK).await;
        }
    }

    fn unrenewed_for(&self, time: Duration) -> Vec<i64> {
        let (state, now) = (self.state.lock(), Instant::now());
        let due = state.renewed.iter().filter(|(_, at)| **at + time <= now);
        due.map(|(id, _)| *id).collect()
    }
}

impl State {
    /// Starts renewing a lease that was granted at `at`.
    fn add_lease(&mut self, id: i64, at: Instant) {
        self.leases.push(id);
        self.renewed.insert(id, at);
    }

    /// Records the response to a renewal. `renewed_at` is the time from which the client counts the TTL, or `None` if the lease
    /// has expired.
    fn record(&mut self, id: i64, renewed_at: Option<Instant>) {
        let Some(renewed) = self.renewed.get_mut(&id) else {
            return;
        };
        self.longest_gap = self.longest_gap.max(renewed.elapsed());
        match renewed_at {
            Some(at) => {
                *renewed = at;
                self.renewals += 1;
            }
            None => drop(self.renewed.remove(&id)),
        }
    }
}
