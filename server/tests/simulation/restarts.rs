//! A member that has restarted, but has not loaded its keys yet.

use std::time::Duration;

use baton_proto::etcdserverpb::lease_client::LeaseClient;
use baton_proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest};
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_storage::StateStore;
use futures_util::future::join_all;
use futures_util::stream;
use tokio::time::{sleep, timeout};

use crate::health::until_out_of_service;
use crate::sim_cluster::{
    Cluster, ELECTION, MEMBERS, all_keys, put_request, services, successor, with_cluster,
    with_seeds,
};

/// Returns the followers, of which the first has stored so much that it will join Raft before it loads its keys.
async fn with_large_store(cluster: &Cluster) -> [u64; 4] {
    let leader = cluster.leader();
    let core = cluster.core(leader).unwrap();
    let grant = LeaseGrantRequest { id: 7, ttl: 3600 };
    core.propose(INTERNAL_CALLER, grant).await.unwrap();
    // A small store is loaded before Raft starts.
    for number in 0..40 {
        let put = PutRequest {
            value: vec![0; 32 << 10].into(),
            lease: 7,
            ..put_request(format!("{number}"))
        };
        core.propose(INTERNAL_CALLER, put).await.unwrap();
    }
    let followers = [0, 1, 2, 3].map(|nth| (leader + nth) % MEMBERS + 1);
    sleep(ELECTION).await;
    let first = cluster.core(followers[0]).unwrap();
    first.maintenance().state_view().await.unwrap();
    followers
}

/// Leaves a bare quorum that includes a member which cannot load its keys. Returns that member.
async fn with_loading_member(cluster: &Cluster) -> u64 {
    let [loading, second, third, _] = with_large_store(cluster).await;
    for member in [loading, second, third] {
        cluster.crash(member).await;
    }
    cluster.disks(loading).hang_flusher(true);
    cluster.start_member(loading).await;
    loading
}

#[test]
#[ignore = "slow"]
fn a_member_restores_quorum_before_it_has_loaded_its_keys() {
    with_seeds(3, |_, cluster| async move {
        let loading = with_loading_member(&cluster).await;
        sleep(5 * ELECTION).await;
        let leader = cluster.core(cluster.leader()).unwrap();
        let mut leases = LeaseClient::new(services(&cluster, cluster.leader()));
        let renewal = stream::iter([LeaseKeepAliveRequest {
            id: 7,
            ..Default::default()
        }]);
        let mut responses = leases.lease_keep_alive(renewal).await.unwrap().into_inner();
        let renewed = timeout(ELECTION, responses.message()).await.unwrap();
        assert_eq!(renewed.unwrap().unwrap().ttl, 3600);
        let core = cluster.core(loading).unwrap();
        assert!(!core.loaded().has_keys());

        cluster.disks(loading).hang_flusher(false);
        let put = leader.propose(INTERNAL_CALLER, put_request("new"));
        put.await.unwrap();
        core.read_barrier().await.unwrap();
        assert_eq!(all_keys(&core), all_keys(&leader));
        cluster.compare_hashes();
    });
}

#[test]
#[ignore = "slow"]
fn a_member_without_its_keys_votes_but_does_not_become_the_leader() {
    with_seeds(3, |_, cluster| async move {
        let old = cluster.leader();
        let loading = with_loading_member(&cluster).await;
        cluster.crash(old).await;
        cluster.start_member(old).await;
        sleep(10 * ELECTION).await;
        assert_ne!(cluster.leader(), loading);
        let core = cluster.core(loading).unwrap();
        assert!(!core.loaded().has_keys());
    });
}

#[test]
#[ignore = "slow"]
fn a_member_without_its_keys_does_not_block_an_election_with_its_longer_log() {
    with_seeds(3, |_, cluster| async move {
        let old = cluster.leader();
        let [loading, second, third, fourth] = with_large_store(&cluster).await;
        for member in [second, third, fourth] {
            cluster.crash(member).await;
        }
        let core = cluster.core(old).unwrap();
        let put = core.propose(INTERNAL_CALLER, put_request("uncommitted"));
        assert!(timeout(ELECTION / 2, put).await.is_err());
        drop(core);
        cluster.crash(old).await;
        cluster.crash(loading).await;
        for member in [second, third] {
            cluster.start_member(member).await;
        }
        cluster.disks(loading).hang_flusher(true);
        cluster.start_member(loading).await;
        sleep(10 * ELECTION).await;
        assert_ne!(cluster.leader(), loading);
        let leader = cluster.core(cluster.leader()).unwrap();
        let key = b"uncommitted";
        assert!(leader.stale_state().create_revision(key).is_some());
    });
}

#[test]
#[ignore = "slow"]
fn a_member_that_was_slow_to_load_is_in_service_once_it_is_ready() {
    with_seeds(3, |_, cluster| async move {
        let [loading, ..] = with_large_store(&cluster).await;
        cluster.crash(loading).await;
        let leader = cluster.core(cluster.leader()).unwrap();
        let put = leader.propose(INTERNAL_CALLER, put_request("missed"));
        put.await.unwrap();
        cluster.disks(loading).hang_flusher(true);
        cluster.start_member(loading).await;
        let core = cluster.core(loading).unwrap();
        until_out_of_service(&core, true).await;
        cluster.disks(loading).hang_flusher(false);
        cluster.publish(&cluster.options(loading, 0)).await;
        assert!(!core.health().is_out_of_service());
    });
}

/// Crashes the leader with committed entries that its state store lacks, followed by `tail`
/// uncommitted ones. Returns that member once it has a successor.
async fn crash_leader_with_tail(cluster: &Cluster, tail: u64) -> u64 {
    let old = cluster.leader();
    let [follower, ..] = with_large_store(cluster).await;
    let core = cluster.core(old).unwrap();
    core.maintenance().state_view().await.unwrap();
    cluster.disks(old).state.sync().unwrap();
    cluster.disks(old).hang_flusher(true);
    let put = |n| core.propose(INTERNAL_CALLER, put_request(format!("old/{n}")));
    for n in 0..5 {
        put(n).await.unwrap();
    }
    cluster.isolate(old);
    let _ = timeout(ELECTION / 2, join_all((0..tail).map(put))).await;
    drop(core);
    // The flusher must not catch up before the power is lost.
    cluster.disks(old).lose_power(|_| 0);
    cluster.disks(old).hang_flusher(false);
    cluster.crash(old).await;
    cluster.heal();
    successor(&cluster.core(follower).unwrap(), old).await;
    old
}

/// The log is repaired by an append, by a truncation, or by a snapshot that ends after the tail or
/// inside it.
#[test]
#[ignore = "slow"]
fn a_crashed_leader_restarts_however_its_log_is_repaired() {
    for (tail, missed) in [(0, 10), (20, 10), (20, 300), (500, 300)] {
        for load_time in [Duration::ZERO, 3 * ELECTION] {
            with_cluster(tail + missed, |cluster| async move {
                let old = crash_leader_with_tail(&cluster, tail).await;
                cluster.put(missed).await;
                sleep(ELECTION).await;

                cluster.disks(old).hang_flusher(true);
                cluster.start_member(old).await;
                let core = cluster.core(old).unwrap();
                assert!(!core.loaded().has_keys());
                sleep(load_time).await;
                cluster.disks(old).hang_flusher(false);

                let case = format!("tail {tail}, missed {missed}, load time {load_time:?}");
                let caught_up = async {
                    while core.read_barrier().await.is_err() {
                        sleep(ELECTION).await;
                    }
                };
                timeout(20 * ELECTION, caught_up).await.expect(&case);
                assert_eq!(cluster.net.snapshots() > 0, missed == 300, "{case}");
                let leader = cluster.core(cluster.leader()).unwrap();
                assert_eq!(all_keys(&core), all_keys(&leader), "{case}");
                cluster.compare_hashes();
            });
        }
    }
}
