//! Clients that renew their leases, and contenders for locks and elections.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use baton_proto::etcdserverpb as pb;
use baton_proto::{v3electionpb as election, v3lockpb as lock};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::requests::Crowd;
use crate::generator::{Figures, Meter};
use crate::grpc::Connection;
use crate::target::Side;

const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const REVOKE: &str = "/etcdserverpb.Lease/LeaseRevoke";
const LOCK: &str = "/v3lockpb.Lock/Lock";
const UNLOCK: &str = "/v3lockpb.Lock/Unlock";
const CAMPAIGN: &str = "/v3electionpb.Election/Campaign";
const RESIGN: &str = "/v3electionpb.Election/Resign";

/// Longer than any round.
const TTL: i64 = 600;

/// Grants a lease that outlives the round.
///
/// # Errors
/// If the server refuses.
pub async fn grant(connection: &Connection) -> Result<i64> {
    let request = pb::LeaseGrantRequest { ttl: TTL, id: 0 };
    let answer: pb::LeaseGrantResponse = connection.call(GRANT, &request).await?;
    ensure!(answer.ttl >= TTL, "a lease for {} s", answer.ttl);
    Ok(answer.id)
}

/// # Errors
/// If the server refuses.
pub async fn revoke(connection: &Connection, id: i64) -> Result<()> {
    let request = pb::LeaseRevokeRequest { id };
    let _: pb::LeaseRevokeResponse = connection.call(REVOKE, &request).await?;
    Ok(())
}

/// Renews leases, each client its own, as fast as the answers come.
///
/// # Errors
/// If a server refuses, or a lease is gone.
pub async fn renewals(side: &Side, crowd: Crowd, time: Duration) -> Result<Figures> {
    let connections = Connection::open_many(&side.urls(), crowd.connections).await?;
    let meter = Arc::new(Meter::default());
    let mut clients = JoinSet::new();
    for number in 0..crowd.clients {
        let connection = connections[number % connections.len()].clone();
        let meter = meter.clone();
        clients.spawn(async move {
            let id = grant(&connection).await?;
            let renew = pb::LeaseKeepAliveRequest { id };
            let mut sent = Instant::now();
            let answers = connection.stream(KEEP_ALIVE, &renew).await?;
            loop {
                let answer: pb::LeaseKeepAliveResponse = answers.next().await?;
                ensure!(answer.id == id && answer.ttl >= TTL, "the lease is gone");
                meter.done(sent);
                if meter.is_stopped() {
                    return revoke(&connection, id).await;
                }
                sent = Instant::now();
                answers.send(&renew).await?;
            }
        });
    }
    meter.measure(side, clients, time).await
}

/// What is passed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prize {
    Lock,
    Leadership,
}

/// Who holds it, and since when nobody does.
#[derive(Default)]
struct Holder {
    inside: bool,
    released: Option<Instant>,
    /// What the last one to be let in had.
    revision: i64,
    /// Of locks, the revisions at which each holder was let in and left.
    holds: Vec<[i64; 2]>,
}

/// Holds are too short for two holders to meet here. What the server said of them shows it.
fn is_one_at_a_time(mut holds: Vec<[i64; 2]>) -> bool {
    holds.sort_unstable();
    holds.windows(2).all(|pair| pair[0][1] <= pair[1][0])
}

/// Contenders take the same lock or leadership in turn. A handoff is timed from when one sends its release until the call
/// of the next returns.
///
/// # Errors
/// If a server refuses, or two hold the lock at once.
pub async fn handoffs(
    side: &Side,
    prize: Prize,
    contenders: usize,
    time: Duration,
) -> Result<Figures> {
    let connections = Connection::open_many(&side.urls(), contenders).await?;
    let meter = Arc::new(Meter::default());
    let holder = Arc::new(Mutex::new(Holder::default()));
    let mut clients = JoinSet::new();
    for connection in connections {
        let (meter, holder) = (meter.clone(), holder.clone());
        clients.spawn(async move {
            let lease = grant(&connection).await?;
            while !meter.is_stopped() {
                let held = Held::take(&connection, prize, "handoff".to_owned(), lease).await?;
                {
                    let mut holder = holder.lock();
                    if std::mem::replace(&mut holder.inside, true) {
                        bail!("two hold the lock at once");
                    }
                    let last = holder.revision;
                    ensure!(
                        held.revision > last,
                        "a holder of revision {} after one of {last}",
                        held.revision
                    );
                    holder.revision = held.revision;
                    if let Some(released) = holder.released {
                        meter.done(released);
                    }
                }
                // Whoever else was let in shows up now.
                tokio::task::yield_now().await;
                {
                    let mut holder = holder.lock();
                    holder.inside = false;
                    holder.released = Some(Instant::now());
                }
                let entered = held.revision;
                let left = held.release(&connection).await?;
                if prize == Prize::Lock {
                    holder.lock().holds.push([entered, left]);
                }
            }
            revoke(&connection, lease).await
        });
    }
    let figures = meter.measure(side, clients, time).await?;
    let holds = std::mem::take(&mut holder.lock().holds);
    ensure!(is_one_at_a_time(holds), "two held the lock at once");
    Ok(figures)
}

/// Clients lock and unlock, each a lock of its own.
///
/// # Errors
/// If a server refuses.
pub async fn uncontended(side: &Side, crowd: Crowd, time: Duration) -> Result<Figures> {
    let connections = Connection::open_many(&side.urls(), crowd.connections).await?;
    let meter = Arc::new(Meter::default());
    let mut clients = JoinSet::new();
    for number in 0..crowd.clients {
        let connection = connections[number % connections.len()].clone();
        let meter = meter.clone();
        clients.spawn(async move {
            let lease = grant(&connection).await?;
            while !meter.is_stopped() {
                let sent = Instant::now();
                let name = format!("own/{number}");
                let held = Held::take(&connection, Prize::Lock, name, lease).await?;
                held.release(&connection).await?;
                meter.done(sent);
            }
            revoke(&connection, lease).await
        });
    }
    meter.measure(side, clients, time).await
}

struct Held {
    /// Higher than that of the holder before. With a lock, it is the one at which this holder was let in; with a leadership,
    /// the one at which it got in line.
    revision: i64,
    release: Release,
}

enum Release {
    Lock(lock::UnlockRequest),
    Leadership(election::ResignRequest),
}

fn revision(header: Option<pb::ResponseHeader>) -> Result<i64> {
    Ok(header.context("an answer without a revision")?.revision)
}

impl Held {
    async fn take(connection: &Connection, prize: Prize, name: String, lease: i64) -> Result<Self> {
        let key = format!("{name}/{lease:x}");
        match prize {
            Prize::Lock => {
                let request = lock::LockRequest {
                    name: name.into(),
                    lease,
                };
                let answer: lock::LockResponse = connection.call(LOCK, &request).await?;
                ensure!(answer.key == key, "the key of another lock");
                Ok(Self {
                    revision: revision(answer.header)?,
                    release: Release::Lock(lock::UnlockRequest { key: answer.key }),
                })
            }
            Prize::Leadership => {
                let request = election::CampaignRequest {
                    name: name.into(),
                    lease,
                    value: "me".into(),
                };
                let answer: election::CampaignResponse =
                    connection.call(CAMPAIGN, &request).await?;
                let leader = answer.leader.context("no leader")?;
                ensure!(leader.key == key, "the key of another candidate");
                Ok(Self {
                    revision: leader.rev,
                    release: Release::Leadership(election::ResignRequest {
                        leader: Some(leader),
                    }),
                })
            }
        }
    }

    /// Returns the revision at which it was released.
    async fn release(self, connection: &Connection) -> Result<i64> {
        match self.release {
            Release::Lock(request) => {
                let answer: lock::UnlockResponse = connection.call(UNLOCK, &request).await?;
                revision(answer.header)
            }
            Release::Leadership(request) => {
                let answer: election::ResignResponse = connection.call(RESIGN, &request).await?;
                revision(answer.header)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_may_enter_at_the_revision_at_which_the_last_one_left() {
        assert!(is_one_at_a_time(vec![[5, 7], [2, 5]]));
    }

    #[test]
    fn a_holder_that_entered_before_the_last_one_left_is_noticed() {
        assert!(!is_one_at_a_time(vec![[4, 7], [2, 5]]));
    }
}
