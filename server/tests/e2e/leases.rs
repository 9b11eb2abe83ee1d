//! Tests of lease guarantees with real processes, while leaders crash, leave and stall.

use std::time::Duration;

use anyhow::{Context, bail};
use baton_proto::etcdserverpb as pb;
use baton_test_cluster::client::Client;
use baton_test_cluster::process::{Cluster, poll_again};
use baton_test_cluster::watcher::Stream;
use rustix::process::Signal;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::baton;
use crate::processes::{Result, revision, status};

/// The minimum TTL with default timeouts.
const MIN_TTL: Duration = Duration::from_secs(2);

/// Maximum attempts at a set-up that a stall or an unplanned election can invalidate.
const ATTEMPTS: usize = 5;

async fn grant(client: &Client, ttl: i64) -> Result<i64> {
    let request = pb::LeaseGrantRequest { ttl, id: 0 };
    Ok(client.lease().lease_grant(request).await?.into_inner().id)
}

async fn put_with_lease(client: &Client, key: &str, lease: i64) -> std::result::Result<(), Status> {
    let request = pb::PutRequest {
        key: key.to_owned().into(),
        lease,
        ..pb::PutRequest::default()
    };
    client.kv().put(request).await?;
    Ok(())
}

/// Puts `key` with a new lease of [`MIN_TTL`], and returns a time before the grant. Starts over if the lease expires too soon.
async fn put_with_short_lease(client: &Client, key: &str) -> Result<Instant> {
    loop {
        let granted = Instant::now();
        let lease = grant(client, MIN_TTL.as_secs().cast_signed()).await?;
        match put_with_lease(client, key, lease).await {
            Err(error) if error.code() == Code::NotFound && granted.elapsed() >= MIN_TTL => {}
            outcome => return Ok(outcome.map(|()| granted)?),
        }
    }
}

async fn revoke(client: &Client, id: i64) -> Result {
    let request = pb::LeaseRevokeRequest { id };
    client.lease().lease_revoke(request).await?;
    Ok(())
}

async fn time_to_live(client: &Client, id: i64) -> Result<pb::LeaseTimeToLiveResponse> {
    let request = pb::LeaseTimeToLiveRequest { id, keys: true };
    let response = client.lease().lease_time_to_live(request).await?;
    Ok(response.into_inner())
}

/// An open keepalive stream.
struct KeepAlive {
    requests: mpsc::Sender<pb::LeaseKeepAliveRequest>,
    responses: Streaming<pb::LeaseKeepAliveResponse>,
}

impl KeepAlive {
    async fn open(client: &Client) -> Result<Self> {
        let (requests, receiver) = mpsc::channel(1024);
        let mut lease = client.lease();
        let responses = lease.lease_keep_alive(ReceiverStream::new(receiver));
        Ok(Self {
            requests,
            responses: responses.await?.into_inner(),
        })
    }

    /// Renews once and returns the TTL in the response.
    async fn renew(&mut self, id: i64) -> Result<i64> {
        self.requests
            .send(pb::LeaseKeepAliveRequest {
                id,
                ..Default::default()
            })
            .await?;
        let response = self.responses.message().await?;
        Ok(response.context("the stream ended")?.ttl)
    }
}

/// Renews a lease until `stop` is set, failing over between `clients`. Returns the number of renewals, or an error if the lease no
/// longer exists.
async fn keep_renewing(
    clients: Vec<Client>,
    id: i64,
    stop: tokio::sync::watch::Receiver<bool>,
) -> Result<u32> {
    let mut renewed = 0;
    for client in clients.iter().cycle() {
        let Ok(mut stream) = KeepAlive::open(client).await else {
            poll_again().await;
            continue;
        };
        loop {
            if *stop.borrow() {
                return Ok(renewed);
            }
            match tokio::time::timeout(Duration::from_millis(500), stream.renew(id)).await {
                Ok(Ok(0)) => bail!("the lease expired after {renewed} renewals"),
                Ok(Ok(_)) => renewed += 1,
                _ => break,
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(renewed)
}

/// Returns the deleted keys of the next watch response that has any.
async fn deletions(stream: &mut Stream) -> Result<Vec<String>> {
    loop {
        let response = stream.responses.message().await?;
        let events = response.context("the watch ended")?.events;
        let deleted: Vec<_> = events
            .into_iter()
            .filter(|event| event.r#type == 1)
            .filter_map(|event| event.kv)
            .map(|kv| String::from_utf8_lossy(&kv.key).into_owned())
            .collect();
        if !deleted.is_empty() {
            return Ok(deleted);
        }
    }
}

/// Starts three members. Returns the cluster and the indexes of its leader and followers.
async fn three_members() -> Result<(Cluster, usize, [usize; 2])> {
    let mut cluster = Cluster::start(&baton(), 3).await?;
    let leader = cluster.leader().await?;
    Ok((cluster, leader, [(leader + 1) % 3, (leader + 2) % 3]))
}

#[tokio::test]
async fn leases_never_expire_early() -> Result {
    let cluster = Cluster::start(&baton(), 1).await?;
    let client = cluster.members[0].client();
    let mut watch = Stream::of_everything(&client, 1).await?;
    let mut granted = std::collections::BTreeMap::new();
    for number in 0..50 {
        let key = format!("key{number}");
        let before_grant = put_with_short_lease(&client, &key).await?;
        granted.insert(key, before_grant);
    }
    while !granted.is_empty() {
        for key in deletions(&mut watch).await? {
            let before_grant = granted.remove(&key).context("deleted twice")?;
            let lifetime = before_grant.elapsed();
            assert!(lifetime >= MIN_TTL, "{key} lived {lifetime:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn keepalives_append_nothing_to_the_raft_log() -> Result {
    // A divergence check appends an entry.
    let mut cluster = Cluster::start(&baton().flag("--divergence-check=false"), 3).await?;
    let leader = cluster.leader().await?;
    let follower = (leader + 1) % 3;
    let client = cluster.members[leader].client();
    // An election appends an entry too, so only a measurement within one term counts.
    for _ in 0..ATTEMPTS {
        let term = status(&client).await?.raft_term;
        let lease = grant(&client, 600).await?;
        let before = status(&client).await?;
        for member in [leader, follower] {
            let mut stream = KeepAlive::open(&cluster.members[member].client()).await?;
            for _ in 0..500 {
                let request = pb::LeaseKeepAliveRequest {
                    id: lease,
                    ..Default::default()
                };
                stream.requests.send(request).await?;
            }
            for _ in 0..500 {
                let response = stream.responses.message().await?;
                assert_eq!(response.context("the stream ended")?.ttl, 600);
            }
        }
        let after = status(&client).await?;
        if after.raft_term == term {
            assert_eq!(after.raft_index, before.raft_index);
            return Ok(());
        }
    }
    bail!("the term changed during every attempt")
}

#[tokio::test]
async fn each_renewal_in_a_burst_gets_the_ttl_of_its_own_lease() -> Result {
    let (cluster, leader, [follower, _]) = three_members().await?;
    let client = cluster.members[leader].client();
    let (short, long) = (grant(&client, 600).await?, grant(&client, 700).await?);
    let burst = [(short, 600), (1, 0), (long, 700)].repeat(100);
    for member in [leader, follower] {
        let mut stream = KeepAlive::open(&cluster.members[member].client()).await?;
        for &(id, _) in &burst {
            let request = pb::LeaseKeepAliveRequest {
                id,
                ..Default::default()
            };
            stream.requests.send(request).await?;
        }
        for expected in &burst {
            let response = stream.responses.message().await?;
            let response = response.context("the stream ended")?;
            assert_eq!((response.id, response.ttl), *expected);
        }
    }
    Ok(())
}

/// Renews a short lease through the members in `holder` during `fault`, and checks that the lease survives.
async fn assert_lease_survives(
    cluster: &mut Cluster,
    holder: [usize; 2],
    fault: impl AsyncFnOnce(&mut Cluster) -> Result,
) -> Result {
    // One second above the minimum, so that a stall of the machine does not expire the lease.
    const TTL: i64 = 3;
    let clients: Vec<Client> = holder.map(|i| cluster.members[i].client()).into();
    let client = clients[0].clone();
    let lease = grant(&client, TTL).await?;
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let renewer = tokio::spawn(keep_renewing(clients, lease, stopped));
    put_with_lease(&client, "held", lease).await?;
    fault(cluster).await?;
    // Long enough for a new leader to expire the lease: the TTL, plus the election timeout that a new leader adds.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let response = time_to_live(&client, lease).await?;
    stop.send_replace(true);
    let renewed = renewer.await??;
    assert!(renewed > 0);
    assert_eq!(response.granted_ttl, TTL, "{response:?}");
    assert_eq!(response.keys, ["held"]);
    Ok(())
}

#[tokio::test]
#[ignore = "real time"]
async fn a_renewed_lease_survives_a_leader_crash() -> Result {
    let (mut cluster, leader, followers) = three_members().await?;
    assert_lease_survives(&mut cluster, followers, async |cluster| {
        cluster.members[leader].kill();
        Ok(())
    })
    .await
}

#[tokio::test]
#[ignore = "real time"]
async fn a_renewed_lease_survives_a_graceful_leader_shutdown() -> Result {
    let (mut cluster, leader, followers) = three_members().await?;
    assert_lease_survives(&mut cluster, followers, async |cluster| {
        cluster.members[leader].terminate().await?;
        Ok(())
    })
    .await
}

#[tokio::test]
#[ignore = "real time"]
async fn a_stalled_leader_does_not_expire_a_lease_that_its_successor_renewed() -> Result {
    let (mut cluster, leader, followers) = three_members().await?;
    assert_lease_survives(&mut cluster, followers, async |cluster| {
        cluster.members[leader].signal(Signal::STOP);
        // Long enough for the lease to expire by the stalled leader's clock.
        tokio::time::sleep(Duration::from_secs(4)).await;
        cluster.members[leader].signal(Signal::CONT);
        Ok(())
    })
    .await
}

#[tokio::test]
#[ignore = "slow"]
async fn no_keepalive_renews_a_lease_whose_revocation_was_acknowledged() -> Result {
    let (cluster, ..) = three_members().await?;
    let clients: Vec<Client> = cluster.members.iter().map(|m| m.client()).collect();
    let mut streams = Vec::new();
    for client in &clients {
        streams.push(KeepAlive::open(client).await?);
    }
    for round in 0..100 {
        let lease = grant(&clients[round % 3], 60).await?;
        for stream in &streams {
            let request = pb::LeaseKeepAliveRequest {
                id: lease,
                ..Default::default()
            };
            stream.requests.send(request).await?;
        }
        revoke(&clients[(round / 3) % 3], lease).await?;
        for stream in &mut streams {
            // The keepalive that raced with the revocation may have either outcome.
            stream.responses.message().await?;
            let ttl = stream.renew(lease).await?;
            assert_eq!(ttl, 0, "renewed after revocation in round {round}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn every_member_reports_the_remaining_ttl_and_the_keys_of_a_lease() -> Result {
    let (cluster, ..) = three_members().await?;
    let lease = grant(&cluster.members[0].client(), 1000).await?;
    put_with_lease(&cluster.members[0].client(), "key", lease).await?;
    for member in &cluster.members {
        let response = time_to_live(&member.client(), lease).await?;
        // A new leader adds an election timeout.
        assert!((900..=1001).contains(&response.ttl), "{response:?}");
        assert_eq!(response.keys, ["key"]);
    }
    Ok(())
}

#[tokio::test]
async fn every_member_lists_the_leases() -> Result {
    let (cluster, ..) = three_members().await?;
    let lease = grant(&cluster.members[0].client(), 1000).await?;
    for member in &cluster.members {
        let client = member.client();
        // The list is served from local state, so wait until the member has applied the grant.
        revision(&client).await?;
        let mut service = client.lease();
        let response = service.lease_leases(pb::LeaseLeasesRequest {}).await?;
        let leases = response.into_inner().leases;
        assert_eq!(leases, [pb::LeaseStatus { id: lease }]);
    }
    Ok(())
}

#[tokio::test]
async fn ttls_are_raised_to_two_seconds_and_rejected_above_nine_billion() -> Result {
    let cluster = Cluster::start(&baton(), 1).await?;
    let mut lease = cluster.members[0].client().lease();
    for (ttl, granted) in [
        (-5, 2),
        (0, 2),
        (1, 2),
        (2, 2),
        (3, 3),
        (9_000_000_000, 9_000_000_000),
    ] {
        let request = pb::LeaseGrantRequest { ttl, id: 0 };
        let response = lease.lease_grant(request).await?.into_inner();
        assert_eq!(response.ttl, granted, "asked for {ttl}");
    }
    let request = pb::LeaseGrantRequest {
        ttl: 9_000_000_001,
        id: 0,
    };
    let status = lease.lease_grant(request).await.expect_err("too long");
    assert_eq!(status.message(), "etcdserver: too large lease TTL");
    Ok(())
}
