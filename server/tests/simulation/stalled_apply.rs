//! Lease renewals while the apply loop of the leader is stalled on a heavy entry.

use std::time::Duration;

use baton_proto::etcdserverpb::lease_client::LeaseClient;
use baton_proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, PutRequest,
};
use batond_replication::core::Core;
use batond_replication::core::proposal::{INTERNAL_CALLER, Proposal};
use futures_util::{FutureExt, stream};
use tokio::time::{sleep, timeout};

use crate::sim_cluster::{Cluster, ELECTION, MEMBERS, services, with_cluster};

const TTL: Duration = Duration::from_secs(3);
const LEASE: i64 = 7;

fn grant(id: i64) -> LeaseGrantRequest {
    let ttl = TTL.as_secs().cast_signed();
    LeaseGrantRequest { id, ttl }
}

fn core(cluster: &Cluster, member: u64) -> Core {
    cluster.core(member).expect("the member is running")
}

/// Returns the TTL in the response, or `None` if there is none within a third of the TTL.
async fn renew(cluster: &Cluster, member: u64, id: i64) -> Option<i64> {
    renew_having_seen(cluster, member, id, 0).await
}

async fn renew_having_seen(cluster: &Cluster, member: u64, id: i64, revision: i64) -> Option<i64> {
    let mut client = LeaseClient::new(services(cluster, member));
    let requests = stream::iter([LeaseKeepAliveRequest {
        id,
        seen_revision: revision,
        cluster_incarnation: core(cluster, member).session_incarnation(),
    }]);
    let mut responses = client.lease_keep_alive(requests).await.ok()?.into_inner();
    let response = timeout(TTL / 3, responses.message()).await;
    Some(response.ok()?.ok()??.ttl)
}

/// Hands a proposal to Raft without waiting for its outcome.
fn submit(core: &Core, proposal: impl Proposal) {
    assert!(
        core.propose(INTERNAL_CALLER, proposal)
            .now_or_never()
            .is_none()
    );
}

/// Grants [`LEASE`] and stalls the apply loop of `member`: a heavy entry is applied by the flusher, which hangs. What `then`
/// submits is committed after that entry, and applied by the other members.
async fn stall(cluster: &Cluster, member: u64, then: impl FnOnce(&Core)) {
    let leader = core(cluster, cluster.leader());
    // More values than the cache holds.
    for key in 0..32 {
        let put = PutRequest {
            key: format!("big/{key}").into(),
            value: vec![0; 1024].into(),
            ..PutRequest::default()
        };
        leader.propose(INTERNAL_CALLER, put).await.unwrap();
    }
    leader.propose(INTERNAL_CALLER, grant(LEASE)).await.unwrap();
    sleep(ELECTION / 10).await;
    cluster.disks(member).hang_flusher(true);
    let delete = DeleteRangeRequest {
        key: "big/".into(),
        range_end: "big0".into(),
        prev_kv: true,
    };
    submit(&leader, delete);
    then(&leader);
    sleep(ELECTION / 10).await;
    let keys = |member| core(cluster, member).stale_state().key_count();
    assert_eq!([member, member % MEMBERS + 1].map(keys), [32, 0]);
}

async fn resume(cluster: &Cluster, member: u64) {
    cluster.disks(member).hang_flusher(false);
    sleep(ELECTION / 10).await;
}

fn exists(cluster: &Cluster, member: u64, id: i64) -> bool {
    core(cluster, member).stale_state().lease(id).is_some()
}

/// Renews through every member in turn, with this pause before each renewal.
async fn hold(cluster: &Cluster, pause: Duration) {
    for member in 1..=MEMBERS {
        sleep(pause).await;
        assert_eq!(renew(cluster, member, LEASE).await, Some(3), "at {member}");
    }
}

#[test]
fn renewals_are_acknowledged_and_keep_the_lease() {
    with_cluster(1, async |cluster| {
        let leader = cluster.leader();
        stall(&cluster, leader, |_| {}).await;
        hold(&cluster, TTL / 3).await;
        resume(&cluster, leader).await;
        assert!(exists(&cluster, leader, LEASE));
    });
}

#[test]
fn a_session_that_is_ahead_of_a_stalled_member_is_renewed() {
    with_cluster(1, async |cluster| {
        let leader = cluster.leader();
        stall(&cluster, leader, |_| {}).await;
        let revision = |member| core(&cluster, member).stale_state().revision();
        let seen = revision(leader % MEMBERS + 1);
        assert!(seen > revision(leader));
        let renewed = renew_having_seen(&cluster, leader, LEASE, seen).await;
        assert_eq!(renewed, Some(3));
    });
}

#[test]
fn a_session_that_is_ahead_of_the_cluster_is_refused_by_every_member() {
    with_cluster(1, async |cluster| {
        let leader = core(&cluster, cluster.leader());
        leader.propose(INTERNAL_CALLER, grant(LEASE)).await.unwrap();
        let seen = leader.stale_state().revision() + 1;
        for member in 1..=MEMBERS {
            let renewed = renew_having_seen(&cluster, member, LEASE, seen).await;
            assert_eq!(renewed, Some(0), "at {member}");
        }
    });
}

#[test]
fn renewals_do_not_queue_behind_linearizable_reads() {
    with_cluster(2, async |cluster| {
        let leader = cluster.leader();
        stall(&cluster, leader, |_| {}).await;
        for _ in 0..10 {
            let core = core(&cluster, leader);
            tokio::spawn(async move { core.read_barrier().await.map(drop) });
            sleep(ELECTION / 20).await;
        }
        hold(&cluster, TTL / 3).await;
    });
}

#[test]
fn a_late_renewal_of_a_quiet_lease_is_acknowledged() {
    with_cluster(3, async |cluster| {
        let (leader, long) = (cluster.leader(), LeaseGrantRequest { id: 8, ttl: 20 });
        let core = core(&cluster, leader);
        core.propose(INTERNAL_CALLER, long).await.unwrap();
        sleep(Duration::from_secs(9)).await;
        stall(&cluster, leader, |_| {}).await;
        assert_eq!(renew(&cluster, leader, long.id).await, Some(long.ttl));
    });
}

#[test]
fn a_lease_that_is_not_renewed_expires_when_the_stall_ends() {
    with_cluster(4, async |cluster| {
        let leader = cluster.leader();
        stall(&cluster, leader, |_| {}).await;
        // The stalled leader hands over, and its successor restarts the TTL.
        sleep(3 * TTL).await;
        resume(&cluster, leader).await;
        sleep(ELECTION / 2).await;
        assert!(!exists(&cluster, leader, LEASE));
    });
}

#[test]
fn a_lease_that_a_follower_has_seen_revoked_is_not_renewed() {
    with_cluster(5, async |cluster| {
        let leader = cluster.leader();
        let revoke = LeaseRevokeRequest { id: LEASE };
        stall(&cluster, leader, |core| submit(core, revoke)).await;
        assert!(!exists(&cluster, leader % MEMBERS + 1, LEASE));
        for member in 1..=MEMBERS {
            let ttl = renew(&cluster, member, LEASE).await;
            assert!(matches!(ttl, None | Some(0)), "{ttl:?} at {member}");
        }
    });
}

#[test]
fn a_lease_that_a_follower_has_seen_granted_is_renewed() {
    with_cluster(6, async |cluster| {
        let leader = cluster.leader();
        stall(&cluster, leader, |core| submit(core, grant(8))).await;
        assert!(exists(&cluster, leader % MEMBERS + 1, 8));
        for member in 1..=MEMBERS {
            assert_eq!(renew(&cluster, member, 8).await, Some(3), "at {member}");
        }
        resume(&cluster, leader).await;
        assert_eq!(renew(&cluster, leader, 8).await, Some(3));
    });
}

#[test]
fn a_stalled_leader_without_quorum_renews_nothing() {
    with_cluster(7, async |cluster| {
        let leader = cluster.leader();
        stall(&cluster, leader, |_| {}).await;
        cluster.isolate(leader);
        assert_eq!(renew(&cluster, leader, LEASE).await, None);
    });
}

#[test]
fn a_new_leader_renews_before_it_has_caught_up() {
    with_cluster(8, async |cluster| {
        let old = cluster.leader();
        let new = old % MEMBERS + 1;
        stall(&cluster, new, |_| {}).await;
        assert_eq!(
            core(&cluster, old).membership().transfer_leader(new).await,
            Ok(new)
        );
        hold(&cluster, TTL / 3).await;
        resume(&cluster, new).await;
        assert!(exists(&cluster, new, LEASE));
    });
}
