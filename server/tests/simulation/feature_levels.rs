//! The cluster's feature level during an upgrade, and the gate below the floor.

use std::time::Duration;

use baton_proto::etcdserverpb::auth_client::AuthClient;
use baton_proto::etcdserverpb::cluster_client::ClusterClient;
use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::etcdserverpb::{self as pb, LeaseGrantRequest};
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{self, GetCapabilitiesRequest};
use batond_base::feature_level::{FLOOR, LEVEL};
use batond_replication::core::proposal::INTERNAL_CALLER;
use tokio::time::sleep;
use tonic::Code;

use crate::sim_cluster::{Cluster, MEMBERS, all_keys, put_request, services, with_cluster};

async fn publish_level(cluster: &Cluster, id: u64, level: u32) {
    let mut options = cluster.options(id, 1);
    options.version = format!("3.7.1+level.{level}");
    cluster.publish(&options).await;
}

/// Puts the cluster below the floor, and returns the member that is too old.
async fn skip_a_release(cluster: &Cluster) -> u64 {
    cluster.publish_all().await;
    let old = cluster.leader() % MEMBERS + 1;
    publish_level(cluster, old, FLOOR - 1).await;
    old
}

#[test]
fn a_write_below_the_floor_fails_with_the_remedy_and_changes_nothing() {
    with_cluster(1, async |cluster| {
        let old = skip_a_release(&cluster).await;
        let mut kv = KvClient::new(services(&cluster, old));
        let refusal = kv.put(put_request("k")).await.unwrap_err();
        assert_eq!(refusal.code(), Code::FailedPrecondition);
        assert!(refusal.message().contains("batonctl member remove"));
        publish_level(&cluster, old, FLOOR).await;
        assert!(all_keys(&cluster.core(old).unwrap()).is_empty());
    });
}

#[test]
fn a_write_waits_for_a_member_that_is_about_to_publish() {
    with_cluster(1, async |cluster| {
        let old = skip_a_release(&cluster).await;
        let mut kv = KvClient::new(services(&cluster, old));
        let upgrade = async {
            sleep(Duration::from_millis(100)).await;
            publish_level(&cluster, old, LEVEL).await;
        };
        let (written, ()) = tokio::join!(kv.put(put_request("k")), upgrade);
        written.unwrap();
    });
}

#[test]
fn no_member_is_added_below_the_floor() {
    with_cluster(1, async |cluster| {
        let old = skip_a_release(&cluster).await;
        let add = pb::MemberAddRequest {
            peer_ur_ls: vec!["http://new:2380".into()],
            is_learner: true,
            is_observer: false,
        };
        let mut members = ClusterClient::new(services(&cluster, old));
        let refusal = members.member_add(add).await.unwrap_err();
        assert!(refusal.message().contains("feature level"), "{refusal}");
    });
}

#[test]
fn an_operator_can_log_in_below_the_floor() {
    with_cluster(1, async |cluster| {
        let mut auth = AuthClient::new(services(&cluster, cluster.leader()));
        let root = || "root".to_owned();
        let user = pb::AuthUserAddRequest {
            name: root(),
            password: root(),
            ..Default::default()
        };
        auth.user_add(user).await.unwrap();
        let grant = pb::AuthUserGrantRoleRequest {
            user: root(),
            role: root(),
        };
        auth.user_grant_role(grant).await.unwrap();
        auth.auth_enable(pb::AuthEnableRequest {}).await.unwrap();
        let old = skip_a_release(&cluster).await;
        let login = pb::AuthenticateRequest {
            name: root(),
            password: root(),
        };
        let mut auth = AuthClient::new(services(&cluster, old));
        auth.authenticate(login).await.unwrap();
    });
}

#[test]
fn a_lease_expires_below_the_floor() {
    with_cluster(1, async |cluster| {
        let core = cluster.core(cluster.leader()).unwrap();
        let grant = LeaseGrantRequest { id: 7, ttl: 10 };
        core.propose(INTERNAL_CALLER, grant).await.unwrap();
        skip_a_release(&cluster).await;
        assert!(core.lease_view().ttl(7).is_some());
        sleep(Duration::from_secs(20)).await;
        assert!(core.lease_view().ttl(7).is_none());
    });
}

#[test]
fn the_capabilities_name_the_release_of_the_oldest_member() {
    with_cluster(1, async |cluster| {
        cluster.publish_all().await;
        publish_level(&cluster, 2, FLOOR).await;
        let mut client = BatonClient::new(services(&cluster, 2));
        let found = client.get_capabilities(GetCapabilitiesRequest {}).await;
        let found = found.unwrap().into_inner();
        assert_eq!(
            (found.feature_level, &*found.cluster_version),
            (21, "0.1.5")
        );
    });
}

#[test]
fn jobs_keep_the_previous_rules_until_the_last_member_is_upgraded() {
    with_cluster(1, async |cluster| {
        cluster.publish_all().await;
        let mut client = BatonClient::new(services(&cluster, 2));
        for (level, max_attempts) in [(FLOOR, 0), (LEVEL, 25)] {
            publish_level(&cluster, 2, level).await;
            let queue = || level.to_string();
            let push = v1::PushJobRequest {
                queue: queue(),
                ..Default::default()
            };
            client.push_job(push).await.unwrap();
            let take = v1::TakeJobsRequest {
                queue: queue(),
                ..Default::default()
            };
            let taken = client.take_jobs(take).await.unwrap();
            assert_eq!(taken.get_ref().jobs[0].max_attempts, max_attempts);
        }
    });
}

#[test]
fn a_setting_that_the_previous_release_would_drop_is_refused() {
    with_cluster(1, async |cluster| {
        cluster.publish_all().await;
        publish_level(&cluster, 2, FLOOR).await;
        let mut client = BatonClient::new(services(&cluster, 2));
        let policy = v1::SetQueuePolicyRequest {
            queue: "q".to_owned(),
            policy: Some(v1::QueuePolicy {
                unique_for_ms: Some(1),
                ..Default::default()
            }),
            ..Default::default()
        };
        let refusal = client.set_queue_policy(policy).await.unwrap_err();
        assert!(refusal.message().contains("`unique_for_ms`"), "{refusal}");
        let schedule = Some(v1::Schedule {
            queue: "q".to_owned(),
            name: "s".to_owned(),
            tenant: "acme".to_owned(),
            ..Default::default()
        });
        let refusal = client
            .set_schedule(v1::SetScheduleRequest { schedule })
            .await
            .unwrap_err();
        assert!(refusal.message().contains("`tenant`"), "{refusal}");
    });
}

#[test]
fn a_member_that_missed_the_upgrade_does_not_report_the_older_level() {
    with_cluster(1, async |cluster| {
        cluster.publish_all().await;
        let (leader, follower) = (cluster.leader(), cluster.leader() % MEMBERS + 1);
        publish_level(&cluster, leader, FLOOR).await;
        let lagging = cluster.core(follower).unwrap();
        lagging.read_barrier().await.unwrap();
        cluster.isolate(follower);
        publish_level(&cluster, leader, LEVEL).await;
        let mut client = BatonClient::new(services(&cluster, follower));
        let found = client.get_capabilities(GetCapabilitiesRequest {}).await;
        assert_eq!(found.unwrap_err().code(), Code::Unavailable);
    });
}
