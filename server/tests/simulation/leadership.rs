//! Simulation tests of elections, leadership transfer and availability during partitions, on five members.

use std::collections::BTreeSet;
use std::time::Duration;

use baton_proto::etcdserverpb::MoveLeaderRequest;
use baton_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use baton_proto::peer::{LeaseRenewRequest, call};
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::core::{Core, ProposeError};
use batond_replication::raft::seeded;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use tonic::Code;

use crate::sim_cluster::{
    Cluster, ELECTION, MEMBERS, put_request, services, successor, with_cluster, with_seeds,
};

async fn put(core: &Core, key: &str) -> Result<(), ProposeError> {
    let put = put_request(key.to_owned());
    core.propose(INTERNAL_CALLER, put).await.map(|_| ())
}

/// Returns the leader and the term as seen by `member`.
fn leader_and_term(cluster: &Cluster, member: u64) -> (u64, u64) {
    let status = cluster.core(member).unwrap().membership().raft_status();
    (status.leader, status.term)
}

#[test]
#[ignore = "slow"]
fn a_rejoining_member_does_not_disrupt_the_leader() {
    with_seeds(5, |_, cluster| async move {
        let leader = cluster.leader();
        let term = cluster
            .core(leader)
            .unwrap()
            .membership()
            .raft_status()
            .term;
        let isolated = leader % MEMBERS + 1;
        cluster.isolate(isolated);
        sleep(20 * ELECTION).await;
        cluster.heal();
        sleep(5 * ELECTION).await;
        for (id, core) in cluster.cores() {
            let status = core.membership().raft_status();
            assert_eq!((status.leader, status.term), (leader, term), "member {id}");
        }
    });
}

#[test]
fn a_leader_that_can_send_but_not_receive_is_replaced() {
    with_seeds(5, |seed, cluster| async move {
        let deaf = cluster.leader();
        cluster.net.cut(|_, b| b == deaf);
        let other = cluster.core(deaf % MEMBERS + 1).unwrap();
        let replaced = timeout(10 * ELECTION, successor(&other, deaf))
            .await
            .is_ok();
        assert!(replaced, "seed {seed} kept its deaf leader");
        other.read_barrier().await.expect("the others serve reads");
        let core = cluster.core(deaf).unwrap();
        let read = core.read_barrier().await;
        assert!(
            read.is_err(),
            "a member that receives nothing cannot confirm a read index"
        );
    });
}

#[test]
fn a_leader_partitioned_right_after_its_election_steps_down() {
    with_seeds(5, |seed, cluster| async move {
        cluster.crash(cluster.leader()).await;
        let elected = loop {
            let mut cores = cluster.cores().into_iter();
            if let Some((id, _)) =
                cores.find(|(id, c)| c.membership().leadership().borrow().leader == *id)
            {
                break id;
            }
            sleep(Duration::from_micros(50)).await;
        };
        cluster.isolate(elected);
        let mut leadership = cluster.core(elected).unwrap().membership().leadership();
        let stepped_down = leadership.wait_for(|l| l.leader != elected);
        let stepped_down = timeout(5 * ELECTION, stepped_down).await;
        assert!(stepped_down.is_ok(), "seed {seed}: member {elected}");
    });
}

#[test]
fn a_leadership_transfer_fails_if_another_member_is_elected() {
    with_cluster(1, |cluster| async move {
        let old = cluster.leader();
        let target = old % MEMBERS + 1;
        let other = cluster.core(target % MEMBERS + 1).unwrap();
        cluster.isolate(target);
        let mut client = MaintenanceClient::new(services(&cluster, old));
        let request = MoveLeaderRequest { target_id: target };
        let moving = tokio::spawn(async move { client.move_leader(request).await });
        sleep(ELECTION / 10).await;
        let cut_off = [old, target];
        cluster
            .net
            .cut(|a, b| cut_off.contains(&a) || cut_off.contains(&b));
        assert_ne!(successor(&other, old).await, target);
        cluster.isolate(target);
        let moved = moving.await.expect("a response");
        moved.expect_err("a different member became leader");
    });
}

#[test]
fn a_leader_that_reaches_only_one_member_is_replaced() {
    with_seeds(5, |seed, cluster| async move {
        let old = cluster.leader();
        let bridge = old % MEMBERS + 1;
        // Every member reaches the bridge, and the old leader reaches only the bridge.
        cluster
            .net
            .cut(|a, b| (a == old || b == old) && a != bridge && b != bridge);
        let other = cluster.core(bridge % MEMBERS + 1).unwrap();
        let served = timeout(20 * ELECTION, async {
            while other.read_barrier().await.is_err() {}
        });
        assert!(
            served.await.is_ok(),
            "seed {seed}: the connected quorum must serve reads"
        );
    });
}

#[test]
fn a_leader_that_accepts_no_connections_still_serves() {
    with_seeds(5, |seed, cluster| async move {
        let leader = cluster.leader();
        let before = leader_and_term(&cluster, leader);
        cluster.net.cut_addresses(BTreeSet::from([leader]));
        for (id, core) in cluster.cores() {
            let written = timeout(3 * ELECTION, put(&core, "key"));
            written.await.expect("in time").expect("a put");
            let read = timeout(ELECTION, core.read_barrier());
            read.await.expect("in time").expect("a read");
            let after = leader_and_term(&cluster, id);
            assert_eq!(after, before, "seed {seed}, member {id}");
        }
    });
}

#[test]
fn renewals_reach_a_leader_that_accepts_no_connections() {
    with_seeds(5, |_, cluster| async move {
        let leader = cluster.leader();
        let term = cluster
            .core(leader)
            .unwrap()
            .membership()
            .raft_status()
            .term;
        let renewals = || {
            let followers = cluster.cores().into_iter().filter(|(id, _)| *id != leader);
            let renew = call::Question::LeaseRenew(LeaseRenewRequest {
                id: 7,
                term,
                more_ids: Vec::new(),
            });
            let renewals = followers.map(|(_, core)| {
                let renew = renew.clone();
                async move { core.leases().forward_to_leader(renew).await }
            });
            timeout(ELECTION, join_all(renewals))
        };
        for response in renewals().await.expect("in time") {
            response.expect("a response");
        }
        cluster.net.cut_addresses(BTreeSet::from([leader]));
        for response in renewals().await.expect("in time, too") {
            response.expect("a response");
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_member_partitioned_only_from_the_leader_serves_through_a_relay() {
    with_seeds(5, |seed, cluster| async move {
        let leader = cluster.leader();
        let before = leader_and_term(&cluster, leader);
        let member = leader % MEMBERS + 1;
        let pair = [leader, member];
        cluster
            .net
            .cut(|a, b| pair.contains(&a) && pair.contains(&b));
        // Requests in flight on the cut link must time out first.
        sleep(10 * ELECTION).await;
        let core = cluster.core(member).unwrap();
        for key in ["1", "2", "3"] {
            let written = timeout(ELECTION, put(&core, key));
            written.await.expect("in time").expect("a put");
            core.read_barrier().await.expect("a read");
        }
        assert_eq!(leader_and_term(&cluster, member), before, "seed {seed}");
    });
}

#[test]
#[ignore = "slow"]
fn high_latency_causes_no_election() {
    with_seeds(5, |seed, cluster| async move {
        let leader = cluster.leader();
        let before = leader_and_term(&cluster, leader);
        // The round trip is longer than the heartbeat interval.
        let one_way = ELECTION / 10;
        cluster.net.set_delay((one_way, one_way * 11 / 10));
        for n in 0..30 {
            let core = cluster.core(n % MEMBERS + 1).unwrap();
            put(&core, &format!("{n}")).await.expect("a put");
            sleep(ELECTION).await;
            assert_eq!(leader_and_term(&cluster, leader), before, "seed {seed}");
        }
    });
}

#[test]
fn a_crashed_leader_is_replaced_while_disks_are_slow() {
    with_seeds(5, |seed, cluster| async move {
        for id in 1..=MEMBERS {
            cluster.disks(id).slow_down(ELECTION * 7 / 10);
        }
        let lost = cluster.leader();
        cluster.crash(lost).await;
        let core = cluster.core(lost % MEMBERS + 1).unwrap();
        let served = async { while put(&core, "key").await.is_err() {} };
        let served = timeout(20 * ELECTION, served).await;
        assert!(served.is_ok(), "seed {seed}: no leader was elected");
    });
}

#[test]
fn a_crashed_leader_is_replaced_before_the_election_timeout() {
    with_seeds(20, |seed, cluster| async move {
        let lost = cluster.leader();
        let other = cluster.core(lost % MEMBERS + 1).unwrap();
        cluster.crash(lost).await;
        let replaced = timeout(ELECTION / 3, successor(&other, lost)).await;
        assert!(replaced.is_ok(), "seed {seed}");
    });
}

#[test]
#[ignore = "slow"]
fn a_split_vote_does_not_cost_an_election_timeout() {
    let has_split = |seed| {
        with_cluster(seed, |cluster| async move {
            let (lost, term) = leader_and_term(&cluster, cluster.leader());
            let other = cluster.core(lost % MEMBERS + 1).unwrap();
            // Uneven delays let two pre-votes succeed at once.
            cluster.net.set_delay((Duration::ZERO, ELECTION / 25));
            cluster.crash(lost).await;
            let replaced = timeout(ELECTION, successor(&other, lost)).await;
            assert!(replaced.is_ok(), "seed {seed}");
            leader_and_term(&cluster, other.member_id()).1 > term + 1
        })
    };
    assert!((0..2000).any(has_split), "no seed splits the vote");
}

#[test]
fn a_leadership_transfer_to_a_stopped_member_fails_without_disruption() {
    with_cluster(2, |cluster| async move {
        let leader = cluster.leader();
        let before = leader_and_term(&cluster, leader);
        let target_id = leader % MEMBERS + 1;
        cluster.crash(target_id).await;
        sleep(2 * ELECTION).await;
        let mut client = MaintenanceClient::new(services(&cluster, leader));
        let transfer = client.move_leader(MoveLeaderRequest { target_id });
        let transfer = timeout(Duration::from_millis(1), transfer).await;
        let error = transfer.expect("at once").expect_err("the target is down");
        assert_eq!(error.code(), Code::FailedPrecondition);
        assert_eq!(error.message(), "etcdserver: bad leader transferee");
        let core = cluster.core(leader).unwrap();
        let written = timeout(ELECTION / 10, put(&core, "key"));
        written.await.expect("at once").expect("a put");
        assert_eq!(leader_and_term(&cluster, leader), before);
    });
}

#[test]
fn a_new_leader_can_transfer_leadership_at_once() {
    with_seeds(5, |seed, cluster| async move {
        let first = cluster.core(cluster.leader()).unwrap();
        let second = cluster.core(first.member_id() % MEMBERS + 1).unwrap();
        let third = second.member_id() % MEMBERS + 1;
        cluster.disks(third).slow_down(ELECTION / 20);
        let onwards = async {
            successor(&second, first.member_id()).await;
            second.membership().transfer_leader(third).await
        };
        let (_, next) = tokio::join!(
            first.membership().transfer_leader(second.member_id()),
            onwards
        );
        assert_eq!(next, Ok(third), "seed {seed}");
    });
}

#[test]
#[ignore = "slow"]
fn the_successor_of_an_isolated_leader_can_transfer_leadership_at_once() {
    with_seeds(30, |seed, cluster| async move {
        for id in 1..=MEMBERS {
            let steps = u32::try_from(seed * id % 8).unwrap();
            cluster.disks(id).slow_down(ELECTION / 200 * steps);
        }
        let old = cluster.leader();
        cluster.isolate(old);
        let leads = |id: &u64| *id != old && cluster.core(*id).unwrap().membership().is_leader();
        let elected = timeout(10 * ELECTION, async {
            loop {
                match (1..=MEMBERS).find(leads) {
                    Some(leader) => return leader,
                    None => sleep(Duration::from_millis(1)).await,
                }
            }
        });
        let leader = elected.await.expect("a successor");
        let target = (1..=MEMBERS)
            .find(|id| ![old, leader].contains(id))
            .unwrap();
        let leader = cluster.core(leader).unwrap();
        let next = leader.membership().transfer_leader(target).await;
        assert_eq!(next, Ok(target), "seed {seed}");
    });
}

#[test]
fn forwarded_proposals_succeed_across_connection_resets() {
    with_seeds(5, |seed, cluster| async move {
        let leader = cluster.leader();
        let core = cluster.core(leader % MEMBERS + 1).unwrap();
        let keys: Vec<String> = (0..200).map(|n| n.to_string()).collect();
        let puts = join_all(keys.iter().map(|key| put(&core, key)));
        let resets = async {
            for _ in 0..10 {
                sleep(Duration::from_millis(3)).await;
                cluster.net.reset(leader);
            }
        };
        let (responses, ()) = tokio::join!(puts, resets);
        assert_eq!(responses, vec![Ok(()); keys.len()], "seed {seed}");
        let written = crate::sim_cluster::all_keys(&core).len();
        assert_eq!(written, keys.len());
    });
}

#[test]
fn a_stopping_leader_finishes_its_pending_proposals() {
    with_seeds(5, |seed, cluster| async move {
        let leader = cluster.leader();
        let core = cluster.core(leader).unwrap();
        let puts: Vec<_> = (0..200)
            .map(|n| {
                let core = core.clone();
                let put = async move { put(&core, &n.to_string()).await };
                tokio::spawn(seeded(n, put))
            })
            .collect();
        tokio::task::yield_now().await;
        let member = cluster.members.lock().get_mut(&leader).unwrap().node.take();
        let member = member.unwrap();
        member.hand_over().await;
        member.stop().await;
        for put in puts {
            assert_eq!(put.await.unwrap(), Ok(()), "seed {seed}");
        }
    });
}

#[test]
fn a_stopping_leader_hands_over_although_any_two_followers_have_just_gone() {
    with_seeds(4, |seed, cluster| async move {
        let leader = cluster.leader();
        let follower = |n: u64| (leader + (seed + n) % (MEMBERS - 1)) % MEMBERS + 1;
        // One closes its connections, and the other falls silent.
        cluster.crash(follower(0)).await;
        cluster.isolate(follower(1));
        let member = cluster.members.lock().get_mut(&leader).unwrap().node.take();
        let member = member.unwrap();
        member.hand_over().await;
        let next = member.core().membership().raft_status().leader;
        assert!([follower(2), follower(3)].contains(&next), "seed {seed}");
    });
}
