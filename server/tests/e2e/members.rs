//! Membership changes: adding, removing and replacing members of a running cluster.

use std::convert::Infallible;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::client::Client;
use baton_test_cluster::process::{Cluster, Program, poll_again};
use tonic::{Code, Status};

use crate::baton;
use crate::support::{PATIENCE, id_of, log, until};

/// Members that do not first have to be connected for seconds.
fn lenient() -> Program {
    baton().flag("--strict-reconfig-check=false")
}

async fn start(count: usize) -> Cluster {
    Cluster::start(&lenient(), count).await.expect("a cluster")
}

async fn add(client: &Client, url: String, is_learner: bool) -> Result<u64, Status> {
    let request = pb::MemberAddRequest {
        peer_ur_ls: vec![url],
        is_learner,
    };
    let answer = client.cluster().member_add(request).await?.into_inner();
    let member = answer.member.expect("the new member");
    assert!(answer.members.contains(&member));
    Ok(member.id)
}

async fn remove(client: &Client, id: u64) -> Result<Vec<pb::Member>, Status> {
    let request = pb::MemberRemoveRequest { id };
    let answer = client.cluster().member_remove(request).await?;
    Ok(answer.into_inner().members)
}

async fn promote(client: &Client, id: u64) -> Result<(), Status> {
    let request = pb::MemberPromoteRequest { id };
    client.cluster().member_promote(request).await.map(drop)
}

async fn names(client: &Client) -> Vec<String> {
    let request = pb::MemberListRequest { linearizable: true };
    let answer = client.cluster().member_list(request).await.expect("a list");
    let members = answer.into_inner().members.into_iter();
    let mut names: Vec<String> = members.map(|member| member.name).collect();
    names.sort();
    names
}

/// Never returns.
async fn write(client: &Client) -> Infallible {
    for n in 0_u64.. {
        client.put("n", n.to_string()).await.expect("a write");
    }
    unreachable!("there are more numbers than time")
}

#[tokio::test]
async fn one_comes_and_the_leader_goes_without_a_failed_write() {
    let mut cluster = start(3).await;
    let leader = cluster.leader().await.expect("a leader");
    let follower = cluster.members[(leader + 1) % 3].client();
    let changes = async {
        let url = cluster.another().peer_url();
        add(&follower, url, false).await.expect("a new member");
        cluster.members[3].start().expect("it starts");
        cluster.ready().await.expect("it serves");
        let leaving = cluster.members[leader].client();
        let gone = id_of(&leaving).await;
        // It is asked itself, and answers before it leaves.
        let left = remove(&leaving, gone).await.expect("it is removed");
        assert_eq!(left.len(), 3);
        let status = cluster.members[leader].ended(PATIENCE).await;
        assert!(status.expect("it leaves").success());
        let twice = remove(&follower, gone).await.unwrap_err();
        assert_eq!(
            (twice.code(), twice.message()),
            (Code::NotFound, "etcdserver: member not found")
        );
    };
    tokio::select! {
        () = changes => {}
        never = write(&follower) => match never {},
    }
}

#[tokio::test]
async fn whoever_lost_its_disk_is_replaced_and_starts_with_the_flags_it_always_had() {
    let mut cluster = start(3).await;
    let client = cluster.members[0].client();
    client.put("k", "v").await.expect("a write");
    let lost = id_of(&cluster.members[2].client()).await;
    cluster.members[2].kill();
    std::fs::remove_dir_all(cluster.members[2].data_directory()).expect("its disk is gone");

    cluster.members[2].start().expect("it runs");
    let status = cluster.members[2].ended(PATIENCE).await;
    assert!(!status.expect("it is refused").success());
    let advice = "run `batonctl member replace NAME`";
    assert!(cluster.members[2].log_tail().contains(advice));

    remove(&client, lost).await.expect("it is removed");
    let url = cluster.members[2].peer_url();
    let new = add(&client, url, true).await.expect("its place is free");
    cluster.members[2].start().expect("it starts");
    let again = cluster.members[2].client();
    while promote(&client, new).await.is_err() {
        poll_again().await;
    }
    cluster.ready().await.expect("it serves");
    assert_eq!(id_of(&again).await, new);
    assert_eq!(again.revision().await.expect("a read"), 2);
    // What it is stands in its directory from now on.
    cluster.members[2].kill();
    cluster.members[2].start().expect("it starts");
    cluster.ready().await.expect("it serves");
    assert_eq!(id_of(&again).await, new);
}

/// One member, and two that came later, of which the first one's flags know nothing.
async fn grown() -> Cluster {
    let mut cluster = start(1).await;
    let client = cluster.members[0].client();
    for at in [1, 2] {
        let url = cluster.another().peer_url();
        add(&client, url, false).await.expect("a new member");
        cluster.members[at].start().expect("it starts");
        cluster.ready().await.expect("it serves");
    }
    cluster
}

/// Kills a member and removes all it has.
async fn lose(cluster: &mut Cluster, at: usize) {
    cluster.members[at].kill();
    std::fs::remove_dir_all(cluster.members[at].data_directory()).expect("its disk is gone");
}

/// Waits for a member that served before, as its log tells.
async fn serves_again(client: &Client) {
    while client.status().await.is_err() {
        poll_again().await;
    }
}

async fn is_refused(cluster: &mut Cluster, at: usize, why: &str) {
    let status = cluster.members[at].ended(PATIENCE).await;
    assert!(!status.expect("it ends").success());
    let log = cluster.members[at].log_tail();
    assert!(log.contains(why), "{log}");
}

#[tokio::test]
async fn the_first_member_of_a_cluster_that_grew_begins_no_other_when_its_disk_is_lost() {
    let mut cluster = grown().await;
    let lost = id_of(&cluster.members[0].client()).await;
    lose(&mut cluster, 0).await;
    for _ in 0..2 {
        // The member waits only briefly for a peer to dial in. If the peers are slower, it starts and is stopped later, as in
        // `whoever_began_anew_while_all_others_were_away_stops_when_one_comes_back`.
        until("a peer that dials in during startup", async || {
            let member = &mut cluster.members[0];
            std::fs::remove_file(member.log_file()).expect("remove the log");
            member.start().expect("it runs");
            assert!(!member.ended(PATIENCE).await.expect("it ends").success());
            let is_late = log(member).contains("it has lost its data and begun anew");
            if is_late {
                std::fs::remove_dir_all(member.data_directory()).expect("remove the data");
            }
            !is_late
        })
        .await;
        let output = log(&cluster.members[0]);
        assert!(
            output.contains("has already served in this cluster"),
            "{output}"
        );
        let left = cluster.members[0].data_directory().exists();
        assert!(!left, "the next start sees the same");
    }
    let client = cluster.members[1].client();
    remove(&client, lost).await.expect("it is removed");
    let url = cluster.members[0].peer_url();
    let new = add(&client, url, false).await.expect("its place is free");
    cluster.members[0].start().expect("it starts");
    cluster.ready().await.expect("all serve");
    assert_eq!(id_of(&cluster.members[0].client()).await, new);
}

/// As after a change of all addresses: no id comes from today's flags.
#[tokio::test]
async fn a_majority_without_data_begins_no_new_cluster_beside_a_member_that_has_them() {
    let mut cluster = start(3).await;
    let others = ["--initial-cluster-token=another".to_owned()];
    lose(&mut cluster, 2).await;
    cluster.members[2].start_with(&others).expect("it runs");
    is_refused(&mut cluster, 2, "has already served in this cluster").await;
    lose(&mut cluster, 1).await;
    for member in &mut cluster.members[1..] {
        member.start_with(&others).expect("it runs");
    }
    for member in &cluster.members[1..] {
        while !member.log_tail().contains("without a majority") {
            poll_again().await;
        }
    }
}

#[tokio::test]
async fn whoever_began_anew_while_all_others_were_away_stops_when_one_comes_back() {
    let mut cluster = grown().await;
    lose(&mut cluster, 0).await;
    cluster.members[1].kill();
    cluster.members[2].kill();
    cluster.members[0].start().expect("it starts");
    serves_again(&cluster.members[0].client()).await;
    cluster.members[1].start().expect("it starts");
    is_refused(&mut cluster, 0, "it has lost its data and begun anew").await;
}

#[tokio::test]
async fn whoever_was_replaced_with_all_whom_its_flags_name_finds_the_cluster_by_its_callers() {
    let mut cluster = start(2).await;
    let client = cluster.members[0].client();
    let url = cluster.another().peer_url();
    add(&client, url, false).await.expect("a third member");
    cluster.members[2].start().expect("it starts");
    cluster.ready().await.expect("all serve");
    let client = cluster.members[2].client();
    let gone = id_of(&cluster.members[1].client()).await;
    remove(&client, gone).await.expect("the second one leaves");
    let lost = id_of(&cluster.members[0].client()).await;
    remove(&client, lost).await.expect("it leaves");
    for at in [0, 1] {
        let left = cluster.members[at].ended(PATIENCE).await;
        assert!(left.expect("it leaves").success());
    }
    lose(&mut cluster, 0).await;
    let url = cluster.members[0].peer_url();
    let new = add(&client, url, false).await.expect("its place is free");

    cluster.members[0].start().expect("it runs");
    is_refused(&mut cluster, 0, "--initial-cluster-state=existing").await;
    lose(&mut cluster, 0).await;
    let joins = ["--initial-cluster-state=existing".to_owned()];
    cluster.members[0].start_with(&joins).expect("it starts");
    let client = cluster.members[0].client();
    serves_again(&client).await;
    assert_eq!(id_of(&client).await, new);
}

#[tokio::test]
async fn a_new_member_does_not_take_the_place_of_its_predecessor_from_an_old_list() {
    let mut cluster = start(5).await;
    let client = cluster.members[0].client();
    let lost = id_of(&cluster.members[4].client()).await;
    // It knows nothing of what follows.
    cluster.members[3].kill();
    cluster.members[4].kill();
    std::fs::remove_dir_all(cluster.members[4].data_directory()).expect("its disk is gone");
    remove(&client, lost).await.expect("it is removed");
    let url = cluster.members[4].peer_url();
    let new = add(&client, url, false).await.expect("its place is free");
    for member in &mut cluster.members[..3] {
        member.kill();
    }
    cluster.members[3].start().expect("it runs");
    let joins = ["--initial-cluster-state=existing".to_owned()];
    cluster.members[4].start_with(&joins).expect("it runs");
    while !cluster.members[4].log_tail().contains("without a majority") {
        poll_again().await;
    }
    for member in &mut cluster.members[..3] {
        member.start().expect("it runs");
    }
    cluster.ready().await.expect("all serve");
    assert_eq!(id_of(&cluster.members[4].client()).await, new);
}

#[tokio::test]
async fn a_member_that_was_removed_while_it_was_away_ends_when_it_comes_back() {
    let mut cluster = start(3).await;
    let client = cluster.members[0].client();
    let gone = id_of(&cluster.members[2].client()).await;
    cluster.members[2].kill();
    remove(&client, gone).await.expect("it is removed");
    for _ in 0..2 {
        cluster.members[2].start().expect("it starts");
        let status = cluster.members[2].ended(PATIENCE).await;
        assert!(status.expect("it leaves").success());
        let log = cluster.members[2].log_tail();
        assert!(log.contains("this member was removed from the cluster for good"));
    }
    assert_eq!(names(&client).await, ["m0", "m1"]);
}

#[tokio::test]
async fn a_learner_has_no_vote_and_no_linearizable_reads_until_it_is_promoted() {
    let mut cluster = start(1).await;
    let client = cluster.members[0].client();
    let url = cluster.another().peer_url();
    let id = add(&client, url.clone(), true).await.expect("a learner");
    let second = add(&client, "http://127.0.0.1:1".to_owned(), true).await;
    let too_many = "etcdserver: too many learner members in cluster";
    assert_eq!(second.unwrap_err().message(), too_many);
    let early = promote(&client, id).await.unwrap_err();
    assert!(early.message().ends_with("in sync with leader"), "{early}");

    cluster.members[1].start().expect("it starts");
    cluster.members[1].serves().await.expect("it serves");
    let learner = cluster.members[1].client();
    let read = learner.revision().await.unwrap_err();
    assert_eq!(read.message(), "etcdserver: rpc not supported for learner");
    assert!(learner.status().await.expect("a status").is_learner);
    until("the learner to catch up", async || {
        match promote(&client, id).await {
            Err(error) if error.message().ends_with("in sync with leader") => false,
            promoted => {
                promoted.expect("promote");
                true
            }
        }
    })
    .await;
    let twice = promote(&client, id).await.unwrap_err();
    let no_learner = "etcdserver: can only promote a learner member";
    assert_eq!(twice.message(), no_learner);
    cluster.ready().await.expect("both serve");
}

#[tokio::test]
async fn a_second_member_comes_while_the_first_goes_on_alone() {
    let mut cluster = start(1).await;
    let client = cluster.members[0].client();
    let url = cluster.another().peer_url();
    add(&client, url, false).await.expect("a second member");
    let alone = client.put("k", "v").await;
    alone.expect("the second one is not needed before it starts");
    cluster.members[1].start().expect("it starts");
    cluster.ready().await.expect("both serve");
    cluster.members[1].kill();
    let read = tokio::time::timeout(Duration::from_secs(1), client.revision()).await;
    assert!(!matches!(read, Ok(Ok(_))), "each has a vote");
}

#[tokio::test]
async fn whoever_lost_all_others_goes_on_alone_by_force() {
    let mut cluster = start(3).await;
    cluster.members[0].client().put("k", "v").await.unwrap();
    for member in &mut cluster.members {
        member.kill();
    }
    let force = ["--force-new-cluster".to_owned()];
    cluster.members[0].start_with(&force).expect("it starts");
    cluster.ready().await.expect("it serves alone");
    let client = cluster.members[0].client();
    assert_eq!(client.revision().await.expect("a read"), 2);
    assert_eq!(names(&client).await, ["m0"]);

    cluster.members[1].start().expect("it starts");
    let status = cluster.members[1].ended(PATIENCE).await;
    assert!(status.expect("it is no member any more").success());
    std::fs::remove_dir_all(cluster.members[1].data_directory()).expect("its old data");
    let url = cluster.members[1].peer_url();
    add(&client, url, false).await.expect("its place is free");
    cluster.members[1].start().expect("it starts");
    cluster.ready().await.expect("both serve");
}

#[tokio::test]
async fn whoever_has_lost_all_but_its_log_goes_on_with_that_by_force() {
    let mut cluster = Cluster::new(&lenient(), 1).expect("a cluster");
    let log = format!("--wal-dir={}", cluster.directory().join("log").display());
    let log = [log];
    let force = [log[0].clone(), "--force-new-cluster".to_owned()];
    cluster.members[0].start_with(&log).expect("it starts");
    cluster.ready().await.expect("it serves");
    let client = cluster.members[0].client();
    client.put("k", "v").await.expect("a write");
    lose(&mut cluster, 0).await;

    cluster.members[0].start_with(&log).expect("it runs");
    is_refused(&mut cluster, 0, "start it once with --force-new-cluster").await;
    for flags in [&force[..], &log] {
        cluster.members[0].start_with(flags).expect("it starts");
        serves_again(&client).await;
        assert_eq!(client.revision().await.expect("a read"), 2);
        cluster.members[0].kill();
    }
}
