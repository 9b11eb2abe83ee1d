//! Lease workload: grants leases, renews them on time, at the last moment or never, attaches and detaches keys, revokes leases,
//! and queries them at every member.
//!
//! Each client holds a few leases and has one request in flight.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use tokio::task::JoinSet;

use super::Context;
use super::kv_ops::{batch, delete, get, put};
use crate::client::Client;
use crate::history::{Nanos, Outcome, Response, nanos};
use pb::request_op::Request as Op;

/// Workload name in histories.
pub const LEASE: &str = "lease";
/// Key prefix: `lease/<client>/<serial>`.
pub const KEYS: &str = "lease/";

/// Maximum number of concurrent leases per client.
const AT_ONCE: usize = 4;
/// Number of ended leases that a client still queries.
const REMEMBERED: usize = 4;

/// Uses leases until the workload must stop.
pub async fn run(context: Context, clients: u32) {
    let mut tasks = JoinSet::new();
    for number in 0..clients {
        let mut rng = context.rng(&format!("lease/{number}"));
        let user = User {
            client: context.client(LEASE, context.any_member(&mut rng)),
            context: context.clone(),
            number,
            rng,
            serial: 0,
            held: Vec::new(),
            gone: Vec::new(),
        };
        tasks.spawn(user.run());
    }
    while tasks.join_next().await.is_some() {}
}

/// How a lease is renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RenewalPolicy {
    /// Three times per TTL.
    Regularly,
    /// At random times, sometimes just before the expiry.
    Irregularly,
    /// Never.
    Never,
}

#[derive(Debug)]
struct Lease {
    id: i64,
    ttl: Duration,
    manner: RenewalPolicy,
    /// Time of the next renewal.
    next: Nanos,
    /// When renewals stop, and the lease is left to expire or revoked.
    until: Nanos,
    keys: Vec<String>,
}

struct User {
    context: Context,
    client: Client,
    number: u32,
    rng: SmallRng,
    serial: u64,
    held: Vec<Lease>,
    gone: Vec<i64>,
}

impl User {
    async fn run(mut self) {
        while !self.context.stopped() {
            let now = self.context.recorder.now();
            let due = self
                .held
                .iter()
                .position(|lease| lease.manner != RenewalPolicy::Never && lease.next <= now);
            match due {
                Some(index) if self.held[index].until <= now => self.abandon(index).await,
                Some(index) => self.renew(index).await,
                None if self.held.len() < AT_ONCE && self.rng.random_bool(0.5) => {
                    self.grant().await;
                }
                None => self.anything().await,
            }
            self.pause().await;
        }
        for Lease { id, .. } in std::mem::take(&mut self.held) {
            self.client.call(pb::LeaseRevokeRequest { id }).await;
        }
    }

    /// Pauses, but not past the next renewal.
    async fn pause(&mut self) {
        let drawn = self.context.pause.mul_f64(self.rng.random_range(0.0..=1.0));
        let now = self.context.recorder.now();
        let next = self
            .held
            .iter()
            .filter(|lease| lease.manner != RenewalPolicy::Never)
            .map(|lease| Duration::from_nanos(lease.next.saturating_sub(now)))
            .min();
        let pause = next.map_or(drawn, |next| drawn.min(next));
        self.context.sleep(pause).await;
    }

    /// Chooses the member for the next call, usually the current one.
    fn wander(&mut self) {
        if self.rng.random_bool(0.2) {
            self.client.move_to(self.context.any_member(&mut self.rng));
        }
    }

    fn new_key(&mut self) -> String {
        self.serial += 1;
        format!("{KEYS}{}/{}", self.number, self.serial)
    }

    fn new_value(&mut self) -> String {
        self.serial += 1;
        format!("{}/{}", self.client.number(), self.serial)
    }

    async fn grant(&mut self) {
        self.wander();
        let ttl = match self.rng.random_range(0..10) {
            0..7 => self.rng.random_range(1..=2),
            7..9 => self.rng.random_range(2..=5),
            _ => self.rng.random_range(6..=10),
        };
        let id = if self.rng.random_bool(0.5) {
            0
        } else {
            self.rng.random_range(1..i64::MAX)
        };
        let sent = self.context.recorder.now();
        let outcome = self.client.call(pb::LeaseGrantRequest { ttl, id }).await;
        let Outcome::Ok(Response::LeaseGrant(granted)) = outcome else {
            return;
        };
        let manner = match self.rng.random_range(0..10) {
            0..4 => RenewalPolicy::Regularly,
            4..7 => RenewalPolicy::Irregularly,
            _ => RenewalPolicy::Never,
        };
        let ttl = Duration::from_secs(granted.ttl.max(0).cast_unsigned());
        let renewed_for = ttl.mul_f64(self.rng.random_range(0.5..3.0));
        let mut lease = Lease {
            id: granted.id,
            ttl,
            manner,
            next: sent,
            until: sent + nanos(renewed_for),
            keys: Vec::new(),
        };
        self.plan_renewal(&mut lease, sent);
        for _ in 0..self.rng.random_range(1..=3) {
            let key = self.new_key();
            let value = self.new_value();
            if let Outcome::Ok(_) = self.client.call(put(&key, value, lease.id)).await {
                lease.keys.push(key);
            }
        }
        self.held.push(lease);
    }

    fn plan_renewal(&mut self, lease: &mut Lease, sent: Nanos) {
        let part = match lease.manner {
            RenewalPolicy::Regularly => 1.0 / 3.0,
            RenewalPolicy::Irregularly => self.rng.random_range(0.05..0.98),
            RenewalPolicy::Never => 1.0,
        };
        lease.next = sent + nanos(lease.ttl.mul_f64(part));
    }

    async fn renew(&mut self, index: usize) {
        self.wander();
        let mut lease = self.held.swap_remove(index);
        let sent = self.context.recorder.now();
        let renewal = pb::LeaseKeepAliveRequest {
            id: lease.id,
            ..Default::default()
        };
        match self.client.call(renewal).await {
            Outcome::Ok(Response::LeaseKeepAlive(response)) if response.ttl > 0 => {
                self.plan_renewal(&mut lease, sent);
                self.held.push(lease);
            }
            Outcome::Ok(_) => self.forget(lease.id),
            Outcome::Failed(_) | Outcome::Unknown(_) => {
                self.client.move_to(self.context.any_member(&mut self.rng));
                lease.next = self.context.recorder.now() + nanos(lease.ttl / 10);
                self.held.push(lease);
            }
        }
    }

    fn forget(&mut self, id: i64) {
        if self.gone.len() == REMEMBERED {
            self.gone.remove(0);
        }
        self.gone.push(id);
    }

    /// Stops renewing a lease, and either lets it expire or revokes it.
    async fn abandon(&mut self, index: usize) {
        if self.rng.random_bool(0.6) {
            self.held[index].manner = RenewalPolicy::Never;
            return;
        }
        let id = self.held.swap_remove(index).id;
        self.client.call(pb::LeaseRevokeRequest { id }).await;
        // A renewal at any member must now find the lease gone.
        if self.rng.random_bool(0.5) {
            self.wander();
            self.client
                .call(pb::LeaseKeepAliveRequest {
                    id,
                    ..Default::default()
                })
                .await;
        }
        self.forget(id);
    }

    async fn anything(&mut self) {
        self.wander();
        match self.rng.random_range(0..100) {
            0..35 => self.query_one_ttl().await,
            35..50 => self.read_a_key().await,
            50..60 => {
                self.client.call(pb::LeaseLeasesRequest {}).await;
            }
            60..70 => self.move_a_key().await,
            70..78 => self.take_a_key_away().await,
            78..88 => self.add_keys_at_once().await,
            88..93 => self.grant_again().await,
            _ => self.query_gone_lease().await,
        }
    }

    /// Queries a lease's remaining TTL, and forgets the lease once it is gone.
    async fn query_one_ttl(&mut self) {
        if self.held.is_empty() {
            return;
        }
        let index = self.rng.random_range(0..self.held.len());
        let id = self.held[index].id;
        let keys = self.rng.random_bool(0.5);
        let request = pb::LeaseTimeToLiveRequest { id, keys };
        if let Outcome::Ok(Response::LeaseTimeToLive(response)) = self.client.call(request).await
            && response.ttl < 0
        {
            self.held.swap_remove(index);
            self.forget(id);
        }
    }

    async fn query_gone_lease(&mut self) {
        let Some(id) = self.gone.choose(&mut self.rng).copied() else {
            return;
        };
        if self.rng.random_bool(0.5) {
            let request = pb::LeaseTimeToLiveRequest { id, keys: true };
            self.client.call(request).await;
        } else {
            self.client
                .call(pb::LeaseKeepAliveRequest {
                    id,
                    ..Default::default()
                })
                .await;
        }
    }

    /// A lease of this client and one of its keys.
    fn a_key(&mut self) -> Option<(usize, String)> {
        let with_keys: Vec<usize> = (0..self.held.len())
            .filter(|index| !self.held[*index].keys.is_empty())
            .collect();
        let index = *with_keys.choose(&mut self.rng)?;
        let key = self.held[index].keys.choose(&mut self.rng)?.clone();
        Some((index, key))
    }

    async fn read_a_key(&mut self) {
        if let Some((_, key)) = self.a_key() {
            self.client.call(get(&key)).await;
        }
    }

    /// Attaches a key to a different lease.
    async fn move_a_key(&mut self) {
        let Some((from, key)) = self.a_key() else {
            return;
        };
        let to = self.rng.random_range(0..self.held.len());
        let value = self.new_value();
        let lease = self.held[to].id;
        if let Outcome::Ok(_) = self.client.call(put(&key, value, lease)).await {
            self.held[from].keys.retain(|known| *known != key);
            self.held[to].keys.push(key);
        }
    }

    /// Deletes a key, sometimes after detaching it from its lease.
    async fn take_a_key_away(&mut self) {
        let Some((index, key)) = self.a_key() else {
            return;
        };
        self.held[index].keys.retain(|known| *known != key);
        if self.rng.random_bool(0.5) {
            let value = self.new_value();
            self.client.call(put(&key, value, 0)).await;
            self.context.rest(&mut self.rng).await;
        }
        self.client.call(delete(&key)).await;
    }

    /// Puts several keys under a lease in one revision.
    async fn add_keys_at_once(&mut self) {
        if self.held.is_empty() {
            return;
        }
        let index = self.rng.random_range(0..self.held.len());
        let lease = self.held[index].id;
        let keys = [self.new_key(), self.new_key()];
        let value = self.new_value();
        let puts = keys
            .each_ref()
            .map(|key| Op::RequestPut(put(key, value.clone(), lease)));
        if let Outcome::Ok(_) = self.client.call(batch(puts)).await {
            self.held[index].keys.extend(keys);
        }
    }

    /// Requests a lease with an ID that is in use.
    async fn grant_again(&mut self) {
        if let Some(id) = self.held.choose(&mut self.rng).map(|lease| lease.id) {
            self.client.call(pb::LeaseGrantRequest { ttl: 5, id }).await;
        }
    }
}
