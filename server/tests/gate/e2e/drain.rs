//! Graceful shutdown of a member that has many clients.

use std::time::Duration;

use baton_proto::v1::FollowRequest;
use baton_proto::v1::baton_client::BatonClient;
use tokio::time::Instant;

use crate::baton;
use crate::support::start_cluster;

#[tokio::test]
#[ignore = "slow"]
async fn a_stopping_member_keeps_the_streams_of_many_clients_open_for_a_renewal_interval() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let member = &mut cluster.members[0];
    let mut streams = Vec::new();
    for _ in 0..120 {
        let mut client = BatonClient::new(member.client().channel());
        let request = FollowRequest { prefix: "k".into() };
        streams.push(client.follow(request).await.unwrap().into_inner());
    }
    let stopped = Instant::now();
    let open_for = async {
        while let Ok(Some(_)) = streams[0].message().await {}
        stopped.elapsed()
    };
    let (status, open_for) = tokio::join!(member.terminate(), open_for);
    assert!(status.unwrap().success());
    assert!(open_for > Duration::from_secs(4), "{open_for:?}");
}

#[tokio::test]
#[ignore = "real time"]
async fn a_leader_with_very_many_clients_transfers_leadership_after_its_drain() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let leader = cluster.leader().await.unwrap();
    let member = &mut cluster.members[leader];
    let mut clients = Vec::new();
    for _ in 0..800 {
        let client = member.client();
        client.status().await.unwrap();
        clients.push(client);
    }
    assert!(member.terminate().await.unwrap().success());
    let log = std::fs::read_to_string(member.log_file()).unwrap();
    let (_, after_drain) = log.split_once("draining client connections").unwrap();
    assert!(after_drain.contains("transferred leadership"), "{log}");
}
