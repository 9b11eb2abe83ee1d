//! Founders that restart with empty disks while the members that have the data are down. They start
//! Raft without asking their peers, as after a wrong `create-cluster` override.

use tokio::time::sleep;

use crate::sim_cluster::{Cluster, ELECTION, MEMBERS, all_keys, with_cluster, with_seeds};

/// Cuts the power of all members, and restarts `emptied` without their data.
async fn restart_empty(cluster: &Cluster, emptied: &[u64]) {
    for (id, _) in cluster.cores() {
        cluster.crash(id).await;
    }
    for &id in emptied {
        cluster.disks(id).wipe();
        cluster.start_member(id).await;
    }
    sleep(3 * ELECTION).await;
}

fn has_failed_with(cluster: &Cluster, id: u64, text: &str) -> bool {
    let errors = cluster.members.lock()[&id].fatal_errors.lock().concat();
    errors.contains(text)
}

/// Creates a cluster with ten keys, and then a twin of members 1 to 3. Returns their incarnations.
async fn form_twin(cluster: &Cluster) -> [u64; 2] {
    cluster.publish_all().await;
    cluster.put(10).await;
    sleep(ELECTION).await;
    let original = cluster.core(1).unwrap().incarnation().id;
    restart_empty(cluster, &[1, 2, 3]).await;
    cluster.hashes.lock().clear();
    for id in [cluster.leader(), 1, 2, 3] {
        cluster.publish(&cluster.options(id, 1)).await;
    }
    [original, cluster.core(1).unwrap().incarnation().id]
}

#[test]
fn an_emptied_member_stops_instead_of_electing_a_stale_one() {
    with_seeds(3, |_, cluster| async move {
        cluster.publish_all().await;
        sleep(ELECTION).await;
        for id in [4, 5] {
            cluster.crash(id).await;
        }
        sleep(5 * ELECTION).await;
        cluster.put(10).await;
        restart_empty(&cluster, &[1]).await;
        for id in [4, 5] {
            cluster.start_member(id).await;
        }
        sleep(10 * ELECTION).await;
        assert!(has_failed_with(&cluster, 1, "has already served"));
        cluster.start_member(2).await;
        let core = cluster.core(4).unwrap();
        while core.read_barrier().await.is_err() {}
        assert_eq!(all_keys(&core).len(), 10);
    });
}

#[test]
#[ignore = "slow"]
fn an_emptied_member_does_not_elect_members_that_missed_its_first_start() {
    with_seeds(3, |_, cluster| async move {
        let late = MEMBERS;
        restart_empty(&cluster, &[1, 2, 3, 4]).await;
        cluster.disks(late).wipe();
        cluster.hashes.lock().clear();
        let leader = cluster.leader();
        let others: Vec<u64> = (1..late).filter(|id| *id != leader).collect();
        for &id in [leader].iter().chain(&others) {
            cluster.publish(&cluster.options(id, 1)).await;
        }
        sleep(ELECTION).await;
        let stale = &others[1..];
        for &id in stale {
            cluster.crash(id).await;
        }
        cluster.start_member(late).await;
        cluster.publish(&cluster.options(late, 1)).await;
        cluster.put(10).await;

        restart_empty(&cluster, &[late]).await;
        for &id in stale {
            cluster.start_member(id).await;
        }
        sleep(10 * ELECTION).await;
        let core = cluster.core(stale[0]).unwrap();
        assert!(core.read_barrier().await.is_err());
        cluster.start_member(leader).await;
        while core.read_barrier().await.is_err() {}
        assert_eq!(all_keys(&core).len(), 10);
    });
}

#[test]
fn a_twin_has_another_incarnation() {
    let [original, twin] = with_cluster(1, |cluster| async move { form_twin(&cluster).await });
    assert_ne!(twin, original);
}

#[test]
#[ignore = "slow"]
fn a_twin_stops_when_a_survivor_returns_and_leaves_its_log_intact() {
    with_seeds(3, |_, cluster| async move {
        form_twin(&cluster).await;
        cluster.put(500).await;
        let last_entry = || {
            batond_storage::wal::survey(&cluster.disks(MEMBERS).log)
                .state
                .last
        };
        let before = last_entry();
        cluster.start_member(MEMBERS).await;
        sleep(10 * ELECTION).await;
        let stopped = [1, 2, 3, MEMBERS].map(|id| has_failed_with(&cluster, id, "data"));
        assert_eq!(stopped, [true, true, true, false]);
        assert_eq!(last_entry(), before);
    });
}
