//! Stress test: cancelled lock calls leave no waiter behind. `BATON_STORM_CALLS` sets the number of calls.

use std::collections::BTreeSet;
use std::time::Duration;

use baton_proto::v3electionpb::{CampaignResponse, LeaderKey, ResignRequest};
use baton_proto::v3lockpb::LockResponse;
use baton_test_cluster::client::Client;
use baton_test_cluster::process::Member;
use bytes::Bytes;
use futures_util::StreamExt;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use crate::baton;
use crate::support::http::metrics;
use crate::support::{
    Call, Fixture, TIMEOUT, acquire, campaign, grant, lock, queued_leases, unlock, until,
    until_queue_is, until_queue_len,
};

/// Number of connections that the calls share.
const CONNECTIONS: usize = 4;

pub fn calls(default: usize) -> usize {
    let given = std::env::var("BATON_STORM_CALLS").ok();
    given.map_or(default, |text| text.parse().expect("a number"))
}

/// Returns the leases in the wait queue as a set.
async fn queued_lease_set(client: &Client, name: &str) -> BTreeSet<i64> {
    queued_leases(client, name).await.into_iter().collect()
}

async fn grants(client: &Client, count: usize) -> Vec<i64> {
    let grants = futures_util::stream::iter(0..count).map(|_| grant(client, 600));
    grants.buffer_unordered(256).collect().await
}

/// After a hundred cancellations, etcd grants no more locks until it is restarted.
#[tokio::test]
#[ignore = "stress"]
async fn a_lock_works_after_ten_thousand_waiters_are_cancelled_together() {
    let count = calls(10_000);
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let holder = grant(client, 600).await;
    let held = acquire(client, "job", holder).await;
    let leases = grants(client, count).await;
    let started = Instant::now();
    let connections: Vec<Client> = (0..CONNECTIONS)
        .map(|_| fixture.cluster.members[0].client())
        .collect();
    let mut waiting = Vec::new();
    // In batches, so that no enqueue waits for longer than the request timeout.
    for batch in leases.chunks((count / 8).max(1)) {
        let batch = batch.iter().zip(connections.iter().cycle());
        waiting.extend(batch.map(|(lease, client)| lock(client, "job", *lease)));
        until_queue_len(client, "job", waiting.len() + 1).await;
    }
    eprintln!("{count} wait after {:?}", started.elapsed());
    let started = Instant::now();
    drop(waiting);
    let next = grant(client, 600).await;
    let waiting = lock(&connections[0], "job", next);
    unlock(client, &held.get_ref().key).await;
    waiting.response().await.expect("the lock works");
    eprintln!("the next has it after {:?}", started.elapsed());
    until_queue_is(client, "job", &[next]).await;
    eprintln!("all are gone after {:?}", started.elapsed());
}

/// A pending call.
enum PendingCall {
    Lock(Call<LockResponse>),
    Campaign(Call<CampaignResponse>),
}

/// A hold that a call acquired.
enum Hold {
    Lock(Bytes),
    Leadership(LeaderKey),
}

impl PendingCall {
    /// Waits up to `timeout` for the grant, and cancels the call otherwise.
    async fn within(self, timeout: Duration) -> Option<Hold> {
        match self {
            Self::Lock(call) => {
                let response = tokio::time::timeout(timeout, call.response()).await.ok()?;
                Some(Hold::Lock(response.expect("granted").into_inner().key))
            }
            Self::Campaign(call) => {
                let response = tokio::time::timeout(timeout, call.response()).await.ok()?;
                let leader = response.expect("elected").into_inner().leader;
                Some(Hold::Leadership(leader.expect("a key")))
            }
        }
    }
}

impl Hold {
    async fn release(self, client: &Client) {
        match self {
            Self::Lock(key) => {
                unlock(client, &key).await;
            }
            Self::Leadership(leader) => {
                let leader = Some(leader);
                let resigned = client.election().resign(ResignRequest { leader }).await;
                resigned.expect("resigned");
            }
        }
    }
}

/// Returns the number of lock and leadership grants that the member has sent.
async fn delivered(member: &Member) -> usize {
    let names = ["baton_lock_granted_total ", "baton_election_granted_total "];
    sum(member, &names).await
}

/// Returns the number of applied proposals.
async fn proposals(member: &Member) -> usize {
    sum(member, &["etcd_server_proposals_applied_total "]).await
}

/// Returns the sum of integer metrics.
async fn sum(member: &Member, names: &[&str]) -> usize {
    let page = metrics(member).await;
    let counts = page
        .lines()
        .filter_map(|line| names.iter().find_map(|name| line.strip_prefix(name)));
    counts
        .map(|count| count.trim().parse::<usize>().expect("a count"))
        .sum()
}

/// A grant in flight when the client cancels counts as delivered: a client that abandons a call must release what it may hold.
/// No other cancelled call leaves a key.
#[tokio::test]
#[ignore = "stress"]
async fn cancelled_calls_leave_keys_only_where_a_grant_was_sent() {
    let count = calls(1_000);
    let keepers = 5;
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let leases = grants(client, count).await;
    let mut rng = StdRng::seed_from_u64(25);
    let storm = leases.into_iter().enumerate().map(|(number, lease)| {
        // Keepers use separate names, so that they do not block the other calls.
        let keeps = number < keepers;
        let name = match keeps {
            true => format!("storm/kept-{number}"),
            false => format!("storm/{}", rng.random_range(0..8)),
        };
        let is_lock = rng.random_bool(0.5);
        let timeout = match keeps {
            true => TIMEOUT,
            false => {
                Duration::from_micros(10_u64.pow(rng.random_range(0..6)) * rng.random_range(1..10))
            }
        };
        async move {
            let standing = match is_lock {
                true => PendingCall::Lock(lock(client, &name, lease)),
                false => PendingCall::Campaign(campaign(client, &name, lease, "me")),
            };
            let hold = standing.within(timeout).await?;
            if !keeps {
                hold.release(client).await;
            }
            Some(keeps.then_some(lease))
        }
    });
    let storm = futures_util::stream::iter(storm).buffer_unordered(64);
    let completed: Vec<Option<i64>> = storm.filter_map(std::future::ready).collect().await;
    let holders: Vec<i64> = completed.iter().copied().flatten().collect();
    assert_eq!(holders.len(), keepers);
    until("one key per holder and per undelivered grant", async || {
        let granted = delivered(&fixture.cluster.members[0]).await;
        queued_leases(client, "storm").await.len() + completed.len() == holders.len() + granted
    })
    .await;
    let standing = queued_lease_set(client, "storm").await;
    assert!(holders.iter().all(|holder| standing.contains(holder)));
}

#[tokio::test]
#[ignore = "stress"]
async fn cleanup_of_many_cancelled_waiters_works_with_a_small_request_limit() {
    let count = 200;
    let program = baton().flag("--max-request-bytes=2048");
    let fixture = Fixture::with(&program, 1).await;
    let client = fixture.client();
    let holder = grant(client, 600).await;
    acquire(client, "job", holder).await;
    let leases = grants(client, count).await;
    let waiting: Vec<_> = leases.iter().map(|l| lock(client, "job", *l)).collect();
    until_queue_len(client, "job", count + 1).await;
    drop(waiting);
    until_queue_len(client, "job", 1).await;
}

/// Many clients share one session between tasks.
#[tokio::test]
#[ignore = "stress"]
async fn calls_that_share_a_lease_cost_a_few_proposals_each() {
    let count = 300;
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let lease = grant(client, 600).await;
    let before = proposals(&fixture.cluster.members[0]).await;
    let started = Instant::now();
    let calls: Vec<_> = (0..count).map(|_| lock(client, "job", lease)).collect();
    for call in calls {
        call.response().await.expect("granted");
    }
    let cost = proposals(&fixture.cluster.members[0]).await - before;
    eprintln!(
        "{count} calls took {cost} proposals and {:?}",
        started.elapsed()
    );
    assert!(cost < 5 * count, "{count} calls took {cost} proposals");
}
