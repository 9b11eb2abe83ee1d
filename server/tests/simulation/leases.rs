//! Lease deadlines across failovers. Simulated time allows the minimum TTL and exact bounds, whatever the load of the machine.

use std::time::Duration;

use baton_proto::etcdserverpb::lease_client::LeaseClient;
use baton_proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest};
use batond::api::grpc::AuthInterceptor;
use tokio::time::{Instant, sleep, timeout};

use crate::sim_cluster::{Cluster, ELECTION, MEMBERS, serve, successor, with_seeds};

const SEEDS: u64 = 3;
const TTL: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_millis(50);

/// A lease, and a client that is connected to a follower.
struct Lease {
    client: LeaseClient<AuthInterceptor>,
    follower: u64,
    id: i64,
}

impl Lease {
    async fn grant(cluster: &Cluster) -> Self {
        let follower = cluster.leader() % MEMBERS + 1;
        let mut client = LeaseClient::new(serve(cluster, follower));
        let ttl = TTL.as_secs().cast_signed();
        let granted = client.lease_grant(LeaseGrantRequest { ttl, id: 0 }).await;
        let id = granted.unwrap().into_inner().id;
        Self {
            client,
            follower,
            id,
        }
    }

    /// Returns the renewed TTL, or `None` if the renewal fails.
    async fn renew(&mut self) -> Option<i64> {
        let requests = tokio_stream::iter([LeaseKeepAliveRequest { id: self.id }]);
        let responses = self.client.lease_keep_alive(requests).await.ok()?;
        Some(responses.into_inner().message().await.ok()??.ttl)
    }

    /// Renews for `duration`, and asserts that the lease survives.
    async fn keep_for(&mut self, duration: Duration) {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            assert_ne!(timeout(TTL / 4, self.renew()).await, Ok(Some(0)));
            sleep(TTL / 4).await;
        }
        assert_eq!(self.renew().await, Some(TTL.as_secs().cast_signed()));
    }

    /// Waits for the expiry, and asserts that it comes between one TTL and `latest` after `start`.
    async fn expires(&mut self, start: Instant, latest: Duration) {
        loop {
            let listed = self.client.lease_leases(LeaseLeasesRequest {}).await;
            if listed.unwrap().into_inner().leases.is_empty() {
                break;
            }
            assert!(start.elapsed() < latest, "the lease outlived {latest:?}");
            sleep(TICK).await;
        }
        assert!(
            start.elapsed() >= TTL,
            "expired after {:?}",
            start.elapsed()
        );
    }
}

#[test]
fn an_abandoned_lease_expires_after_its_ttl() {
    with_seeds(SEEDS, async |_, cluster| {
        let start = Instant::now();
        Lease::grant(&cluster)
            .await
            .expires(start, TTL + 4 * TICK)
            .await;
    });
}

#[test]
fn a_new_leader_restarts_the_ttl_of_an_abandoned_lease() {
    with_seeds(SEEDS, async |_, cluster| {
        let mut lease = Lease::grant(&cluster).await;
        sleep(TTL / 2).await;
        let leader = cluster.leader();
        cluster.crash(leader).await;
        successor(&cluster.core(lease.follower).unwrap(), leader).await;
        lease
            .expires(Instant::now(), TTL + ELECTION + 4 * TICK)
            .await;
    });
}

#[test]
fn a_renewed_lease_survives_a_leader_crash() {
    with_seeds(SEEDS, async |_, cluster| {
        let mut lease = Lease::grant(&cluster).await;
        cluster.crash(cluster.leader()).await;
        lease.keep_for(4 * TTL).await;
    });
}

#[test]
fn a_deposed_leader_does_not_expire_a_lease_that_its_successor_renewed() {
    with_seeds(SEEDS, async |_, cluster| {
        let mut lease = Lease::grant(&cluster).await;
        cluster.isolate(cluster.leader());
        lease.keep_for(3 * TTL).await;
        cluster.heal();
        lease.keep_for(2 * TTL).await;
    });
}

#[test]
fn time_without_quorum_does_not_count_against_a_lease() {
    with_seeds(SEEDS, async |seed, cluster| {
        let mut lease = Lease::grant(&cluster).await;
        let leader = cluster.leader();
        let followers = || (1..=MEMBERS).filter(move |id| *id != leader);
        for id in followers() {
            cluster.crash(id).await;
        }
        sleep(TTL * (2 + seed as u32)).await;
        let returned = Instant::now();
        for id in followers() {
            cluster.start_member(id).await;
        }
        let mut leadership = cluster.core(leader).unwrap().leadership();
        let leadership = *leadership.wait_for(|it| it.leader != 0).await.unwrap();
        assert_eq!(leadership.leader, leader);
        lease.client = LeaseClient::new(serve(&cluster, leader));
        let latest = returned.elapsed() + TTL + ELECTION + 4 * TICK;
        lease.expires(returned, latest).await;
    });
}
