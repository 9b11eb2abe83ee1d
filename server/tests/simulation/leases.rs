//! Lease deadlines across failovers. Simulated time allows the minimum TTL and exact bounds, whatever the load of the machine.

use std::time::Duration;

use baton_proto::etcdserverpb::lease_client::LeaseClient;
use baton_proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest};
use batond::api::grpc::AuthInterceptor;
use batond_replication::core::proposal::INTERNAL_CALLER;
use tokio::time::{Instant, sleep, timeout};

use crate::sim_cluster::{Cluster, ELECTION, MEMBERS, put_request, serve, successor, with_seeds};

const SEEDS: u64 = 3;
const TTL: Duration = Duration::from_secs(2);
/// Long enough for the leader to announce the remaining time.
const LONG_TTL: Duration = Duration::from_secs(20);
const TICK: Duration = Duration::from_millis(50);

/// A lease, and a client that is connected to a follower.
struct Lease {
    client: LeaseClient<AuthInterceptor>,
    follower: u64,
    id: i64,
    ttl: Duration,
}

impl Lease {
    async fn grant(cluster: &Cluster) -> Self {
        Self::with_ttl(cluster, TTL).await
    }

    async fn with_ttl(cluster: &Cluster, ttl: Duration) -> Self {
        let follower = cluster.leader() % MEMBERS + 1;
        let mut client = LeaseClient::new(serve(cluster, follower));
        let request = LeaseGrantRequest {
            ttl: ttl.as_secs().cast_signed(),
            id: 0,
        };
        let granted = client.lease_grant(request).await;
        let id = granted.unwrap().into_inner().id;
        Self {
            client,
            follower,
            id,
            ttl,
        }
    }

    /// Returns the renewed TTL, or `None` if the renewal fails.
    async fn renew(&mut self) -> Option<i64> {
        let requests = tokio_stream::iter([LeaseKeepAliveRequest {
            id: self.id,
            ..Default::default()
        }]);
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

    async fn fail_over(&self, cluster: &Cluster) {
        let leader = cluster.leader();
        cluster.crash(leader).await;
        successor(&cluster.core(self.follower).unwrap(), leader).await;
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
            start.elapsed() >= self.ttl,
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
        lease.fail_over(&cluster).await;
        lease
            .expires(Instant::now(), TTL + ELECTION + 4 * TICK)
            .await;
    });
}

#[test]
fn an_abandoned_long_lease_expires_on_time_across_a_failover() {
    with_seeds(1, async |_, cluster| {
        let start = Instant::now();
        let mut lease = Lease::with_ttl(&cluster, LONG_TTL).await;
        sleep(LONG_TTL / 2).await;
        lease.fail_over(&cluster).await;
        lease.expires(start, LONG_TTL + ELECTION).await;
    });
}

#[test]
#[ignore = "slow"]
fn a_late_renewal_of_a_long_lease_lasts_its_ttl_across_a_failover() {
    with_seeds(SEEDS, async |seed, cluster| {
        let mut lease = Lease::with_ttl(&cluster, LONG_TTL).await;
        // The earliest renewal races with the announcement.
        sleep(LONG_TTL * (2 + (seed % SEEDS) as u32) / 5).await;
        let start = Instant::now();
        assert_eq!(lease.renew().await, Some(20));
        lease.fail_over(&cluster).await;
        lease.expires(start, LONG_TTL + 5 * ELECTION).await;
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
fn the_lease_clock_stops_while_the_leader_has_no_quorum() {
    with_seeds(SEEDS, async |seed, cluster| {
        let mut lease = Lease::grant(&cluster).await;
        let leader = cluster.leader();
        let followers = || (1..=MEMBERS).filter(move |id| *id != leader);
        for id in followers() {
            cluster.crash(id).await;
        }
        // With the longest log in a bare quorum, the leader cannot be replaced.
        let core = cluster.core(leader).unwrap();
        let put = core.propose(INTERNAL_CALLER, put_request("key"));
        assert!(timeout(TICK, put).await.is_err());
        let term = core.membership().term().await;
        sleep(TTL * (2 + seed as u32)).await;
        let returned = Instant::now();
        for id in followers().take(MEMBERS as usize / 2) {
            cluster.start_member(id).await;
        }
        let mut leadership = core.membership().leadership();
        let leadership = *leadership.wait_for(|it| it.leader != 0).await.unwrap();
        assert_eq!(leadership.term, term);
        lease.client = LeaseClient::new(serve(&cluster, leader));
        let latest = returned.elapsed() + TTL + ELECTION + 4 * TICK;
        lease.expires(returned - ELECTION, latest).await;
    });
}

/// Grants a lease, causes `change` every `period`, and asserts that the lease ends within its
/// bound.
async fn expires_despite(cluster: &Cluster, period: Duration, change: impl AsyncFn(u64)) {
    let (start, ttl) = (Instant::now(), 3 * TTL);
    let id = Lease::with_ttl(cluster, ttl).await.id;
    let mut under_leaders = Duration::ZERO;
    loop {
        sleep(period).await;
        under_leaders += period;
        let leader = cluster.leader();
        if cluster.core(leader).unwrap().lease_view().ttl(id).is_none() {
            return assert!(start.elapsed() >= ttl);
        }
        assert!(under_leaders < ttl * 12 / 5 + 3 * ELECTION);
        change(leader).await;
    }
}

#[test]
fn an_abandoned_lease_expires_despite_frequent_transfers() {
    with_seeds(1, async |_, cluster| {
        expires_despite(&cluster, ELECTION / 2, async |leader| {
            let core = cluster.core(leader).unwrap();
            let next = leader % MEMBERS + 1;
            core.membership().transfer_leader(next).await.unwrap();
        })
        .await;
    });
}

#[test]
fn an_abandoned_lease_expires_despite_frequent_restarts_of_all_members() {
    with_seeds(1, async |_, cluster| {
        expires_despite(&cluster, 5 * ELECTION / 2, async |_| {
            for id in 1..=MEMBERS {
                // A flushed store leaves no announcement for the apply loop to replay.
                let _ = cluster.core(id).unwrap().maintenance().state_view().await;
                cluster.crash(id).await;
            }
            for id in 1..=MEMBERS {
                cluster.start_member(id).await;
            }
            successor(&cluster.core(1).unwrap(), 0).await;
        })
        .await;
    });
}
