//! Membership changes: adding, removing and replacing members of a running cluster.

mod observers;

use std::convert::Infallible;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{OpenSessionRequest, RenewSessionRequest};
use baton_test_cluster::client::Client;
use baton_test_cluster::process::{Cluster, Member, Program, poll_again};
use tonic::{Code, Status};

use crate::baton;
use crate::support::{
    TIMEOUT, id_of, log, requests, start_cluster, start_member, until, until_logged,
};

/// Returns a server that accepts membership changes without waiting for stable peer connections.
fn lenient() -> Program {
    baton().flag("--strict-reconfig-check=false")
}

async fn start(count: usize) -> Cluster {
    start_cluster(&lenient(), count).await
}

async fn add(client: &Client, url: String, is_learner: bool) -> Result<u64, Status> {
    let request = pb::MemberAddRequest {
        peer_ur_ls: vec![url],
        is_learner,
        is_observer: false,
    };
    let response = client.cluster().member_add(request).await?.into_inner();
    let member = response.member.expect("the new member");
    assert!(response.members.contains(&member));
    Ok(member.id)
}

/// Adds a new voter through `client` and starts it.
async fn grow(cluster: &mut Cluster, client: &Client) {
    let at = cluster.members.len();
    let url = cluster.another().peer_url();
    add(client, url, false).await.expect("a new member");
    start_member(cluster, at).await;
}

async fn remove(client: &Client, id: u64) -> Result<Vec<pb::Member>, Status> {
    let request = pb::MemberRemoveRequest { id };
    let response = client.cluster().member_remove(request).await?;
    Ok(response.into_inner().members)
}

async fn promote(client: &Client, id: u64) -> Result<(), Status> {
    let request = pb::MemberPromoteRequest { id };
    client.cluster().member_promote(request).await.map(drop)
}

async fn names(client: &Client) -> Vec<String> {
    let request = pb::MemberListRequest { linearizable: true };
    let response = client.cluster().member_list(request).await.expect("a list");
    let members = response.into_inner().members.into_iter();
    let mut names: Vec<String> = members.map(|member| member.name).collect();
    names.sort();
    names
}

/// Writes forever, and panics if a write fails.
async fn write(client: &Client) -> Infallible {
    for n in 0..u64::MAX {
        client.put("n", n.to_string()).await.expect("a write");
    }
    unreachable!("u64 does not run out")
}

#[tokio::test]
async fn no_write_fails_while_a_member_is_added_and_the_leader_is_removed() {
    let mut cluster = start(3).await;
    let leader = cluster.leader().await.expect("a leader");
    let follower = cluster.members[(leader + 1) % 3].client();
    let changes = async {
        grow(&mut cluster, &follower).await;
        let leaving = cluster.members[leader].client();
        let gone = id_of(&leaving).await;
        // The leader handles its own removal, and responds before it exits.
        let left = remove(&leaving, gone).await.expect("remove the member");
        assert_eq!(left.len(), 3);
        let status = cluster.members[leader].ended(TIMEOUT).await;
        assert!(status.expect("stop").success());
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
async fn a_member_that_lost_its_data_is_replaced_and_starts_with_its_original_flags() {
    let mut cluster = start(3).await;
    let client = cluster.members[0].client();
    client.put("k", "v").await.expect("a write");
    let lost = id_of(&cluster.members[2].client()).await;
    wipe(&mut cluster, 2);

    cluster.members[2].start().expect("start");
    assert_exits_with(&mut cluster, 2, "run `batonctl member replace NAME`").await;

    remove(&client, lost).await.expect("remove the member");
    let url = cluster.members[2].peer_url();
    let new = add(&client, url, true).await.expect("add the member");
    cluster.members[2].start().expect("start");
    let again = cluster.members[2].client();
    while promote(&client, new).await.is_err() {
        poll_again().await;
    }
    cluster.ready().await.expect("wait until ready");
    assert_eq!(id_of(&again).await, new);
    assert_eq!(again.revision().await.expect("a read"), 2);
    // The new member ID is now stored in the data directory.
    cluster.members[2].kill();
    start_member(&mut cluster, 2).await;
    assert_eq!(id_of(&again).await, new);
}

/// Starts one member and adds two more, which the first member's flags do not list.
async fn grown_cluster() -> Cluster {
    let mut cluster = start(1).await;
    let client = cluster.members[0].client();
    for _ in 0..2 {
        grow(&mut cluster, &client).await;
    }
    cluster
}

/// Kills a member and deletes its data directory.
fn wipe(cluster: &mut Cluster, at: usize) {
    cluster.members[at].kill();
    std::fs::remove_dir_all(cluster.members[at].data_directory())
        .expect("delete the data directory");
}

/// Waits until the member responds to `Status`.
async fn until_serving(client: &Client) {
    while client.status().await.is_err() {
        poll_again().await;
    }
}

async fn assert_exits_with(cluster: &mut Cluster, at: usize, why: &str) {
    let status = cluster.members[at].ended(TIMEOUT).await;
    assert!(!status.expect("exit").success());
    let log = cluster.members[at].log_tail();
    assert!(log.contains(why), "{log}");
}

#[tokio::test]
async fn a_founding_member_that_lost_its_data_does_not_bootstrap_again() {
    let mut cluster = grown_cluster().await;
    let lost = id_of(&cluster.members[0].client()).await;
    wipe(&mut cluster, 0);
    for _ in 0..2 {
        // The member waits only briefly for a peer to dial in. If the peers are slower, the member bootstraps a new cluster and
        // is stopped later, which another test covers.
        until("a peer that dials in during startup", async || {
            let member = &mut cluster.members[0];
            std::fs::remove_file(member.log_file()).expect("remove the log");
            member.start().expect("start");
            assert!(!member.ended(TIMEOUT).await.expect("exit").success());
            let is_late = log(member).contains("has lost its data and bootstrapped again");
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
        assert!(!left, "a failed start left a data directory");
    }
    let client = cluster.members[1].client();
    remove(&client, lost).await.expect("remove the member");
    let url = cluster.members[0].peer_url();
    let new = add(&client, url, false).await.expect("add the member");
    start_member(&mut cluster, 0).await;
    assert_eq!(id_of(&cluster.members[0].client()).await, new);
}

/// Wipes members 1 and 2, and asserts that they form no cluster when they start with the flags that `flags` returns.
async fn assert_no_second_cluster(cluster: &mut Cluster, flags: impl Fn(&Member) -> Vec<String>) {
    wipe(cluster, 2);
    let own = flags(&cluster.members[2]);
    cluster.members[2].start_with(&own).expect("start");
    assert_exits_with(cluster, 2, "has already served in this cluster").await;
    wipe(cluster, 1);
    for member in &mut cluster.members[1..] {
        let flags = flags(member);
        member.start_with(&flags).expect("start");
    }
    for member in &cluster.members[1..] {
        until_logged(member, "have no quorum").await;
    }
}

/// Once all addresses have changed, no member ID can be derived from the flags.
#[tokio::test]
async fn a_majority_without_data_does_not_bootstrap_while_a_member_has_data() {
    let mut cluster = start(3).await;
    let renamed = |text: &str| text.replace("127.0.0.1", "localhost");
    for member in &cluster.members {
        let update = pb::MemberUpdateRequest {
            id: id_of(&member.client()).await,
            peer_ur_ls: vec![renamed(&member.peer_url())],
        };
        let updated = member.client().cluster().member_update(update).await;
        updated.expect("a new address");
    }
    let flags = |member: &Member| {
        let arguments = member.arguments();
        let initial = arguments.iter().filter(|it| it.starts_with("--initial"));
        initial.map(|flag| renamed(flag)).collect()
    };
    assert_no_second_cluster(&mut cluster, flags).await;
}

/// A restored cluster, for example, often runs with another token than it was created with.
#[tokio::test]
async fn a_token_that_a_running_member_uses_does_not_make_a_new_cluster() {
    let mut cluster = start(3).await;
    let token = vec!["--initial-cluster-token=another".to_owned()];
    cluster.members[0].kill();
    cluster.members[0].start_with(&token).expect("start");
    cluster.ready().await.expect("wait until ready");
    assert_no_second_cluster(&mut cluster, |_| token.clone()).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_new_token_makes_a_new_cluster_at_the_old_addresses() {
    // The last member to go has joined the cluster, so it knows the token only from its peers.
    let mut cluster = grown_cluster().await;
    let members = cluster.members.iter();
    let urls = members.map(|it| format!("{}={}", it.name(), it.peer_url()));
    let flags = [
        format!("--initial-cluster={}", urls.collect::<Vec<_>>().join(",")),
        "--initial-cluster-state=new".to_owned(),
        "--initial-cluster-token=another".to_owned(),
    ];
    cluster.members[0].client().put("k", "v").await.unwrap();
    for at in 0..3 {
        wipe(&mut cluster, at);
        let member = &mut cluster.members[at];
        member.start_with(&flags).expect("start");
        if at < 2 {
            until_logged(member, "has data, or another --initial-cluster-token").await;
        }
    }
    cluster.ready().await.expect("wait until ready");
    for member in &cluster.members {
        assert_eq!(member.client().revision().await.expect("a read"), 1);
    }
}

#[tokio::test]
async fn a_member_that_bootstrapped_again_stops_when_an_old_peer_returns() {
    let mut cluster = grown_cluster().await;
    wipe(&mut cluster, 0);
    cluster.members[1].kill();
    cluster.members[2].kill();
    cluster.members[0].start().expect("start");
    until_serving(&cluster.members[0].client()).await;
    cluster.members[1].start().expect("start");
    assert_exits_with(&mut cluster, 0, "has lost its data and bootstrapped again").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_replacement_whose_flags_list_no_live_peer_joins_through_inbound_connections() {
    let mut cluster = start(2).await;
    let client = cluster.members[0].client();
    grow(&mut cluster, &client).await;
    let client = cluster.members[2].client();
    let gone = id_of(&cluster.members[1].client()).await;
    remove(&client, gone).await.expect("the second one leaves");
    let lost = id_of(&cluster.members[0].client()).await;
    remove(&client, lost).await.expect("stop");
    for at in [0, 1] {
        let left = cluster.members[at].ended(TIMEOUT).await;
        assert!(left.expect("stop").success());
    }
    wipe(&mut cluster, 0);
    let url = cluster.members[0].peer_url();
    let new = add(&client, url, false).await.expect("add the member");

    cluster.members[0].authorize_creation();
    cluster.members[0].start().expect("start");
    assert_exits_with(&mut cluster, 0, "--initial-cluster-state=existing").await;
    wipe(&mut cluster, 0);
    let joins = ["--initial-cluster-state=existing".to_owned()];
    cluster.members[0].start_with(&joins).expect("start");
    let client = cluster.members[0].client();
    until_serving(&client).await;
    assert_eq!(id_of(&client).await, new);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_replacement_does_not_adopt_its_predecessors_id_from_a_stale_member_list() {
    let mut cluster = start(5).await;
    let client = cluster.members[0].client();
    let lost = id_of(&cluster.members[4].client()).await;
    // Member 3 misses the following membership changes.
    cluster.members[3].kill();
    wipe(&mut cluster, 4);
    remove(&client, lost).await.expect("remove the member");
    let url = cluster.members[4].peer_url();
    let new = add(&client, url, false).await.expect("add the member");
    for member in &mut cluster.members[..3] {
        member.kill();
    }
    cluster.members[3].start().expect("start");
    let joins = ["--initial-cluster-state=existing".to_owned()];
    cluster.members[4].start_with(&joins).expect("start");
    while !cluster.members[4].log_tail().contains("have no quorum") {
        poll_again().await;
    }
    for member in &mut cluster.members[..3] {
        member.start().expect("start");
    }
    cluster.ready().await.expect("wait until ready");
    assert_eq!(id_of(&cluster.members[4].client()).await, new);
}

#[tokio::test]
async fn a_member_that_was_removed_while_down_exits_on_restart() {
    let mut cluster = start(3).await;
    let client = cluster.members[0].client();
    let gone = id_of(&cluster.members[2].client()).await;
    cluster.members[2].kill();
    remove(&client, gone).await.expect("remove the member");
    for _ in 0..2 {
        cluster.members[2].start().expect("start");
        let status = cluster.members[2].ended(TIMEOUT).await;
        assert!(status.expect("stop").success());
        let log = cluster.members[2].log_tail();
        assert!(log.contains("this member was removed from the cluster permanently"));
        assert!(log.contains("the member has been permanently removed from the cluster"));
    }
    assert_eq!(names(&client).await, ["m0", "m1"]);
}

/// Bitnami's entry point waits for these messages after a restart.
#[tokio::test]
async fn a_member_logs_in_etcds_words_whether_a_peer_accepts_it() {
    let mut cluster = start(3).await;
    let logs = async |file: std::path::PathBuf, text: &str| {
        let logged = async {
            while !std::fs::read_to_string(&file).is_ok_and(|log| log.contains(text)) {
                poll_again().await;
            }
        };
        tokio::time::timeout(TIMEOUT, logged).await.expect(text);
    };
    for member in &cluster.members {
        logs(
            member.log_file(),
            "established TCP streaming connection with remote peer",
        )
        .await;
    }
    let stranger = &mut cluster.members[1];
    stranger.kill();
    std::fs::remove_dir_all(stranger.data_directory()).expect("a data directory");
    let alone = format!(
        "--initial-cluster={}={}",
        stranger.name(),
        stranger.peer_url()
    );
    let token = "--initial-cluster-token=other".to_owned();
    stranger.start_with(&[alone, token]).expect("start");
    logs(
        cluster.members[0].log_file(),
        r#""error":"cluster ID mismatch""#,
    )
    .await;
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

    cluster.members[1].start().expect("start");
    cluster.members[1].serves().await.expect("wait until ready");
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
    cluster.ready().await.expect("wait until ready");
}

#[tokio::test]
async fn a_single_member_stays_available_while_a_second_is_added() {
    let mut cluster = start(1).await;
    let client = cluster.members[0].client();
    let url = cluster.another().peer_url();
    add(&client, url, false).await.expect("a second member");
    let alone = client.put("k", "v").await;
    alone.expect("the second one is not needed before it starts");
    start_member(&mut cluster, 1).await;
    cluster.members[1].kill();
    let read = tokio::time::timeout(Duration::from_secs(1), client.revision()).await;
    assert!(
        !matches!(read, Ok(Ok(_))),
        "a read succeeded without quorum"
    );
}

async fn assert_has_first_write(client: &Client) {
    let found = client.kv().range(requests::get("k")).await.expect("a read");
    assert_eq!(found.into_inner().kvs[0].mod_revision, 2);
}

#[tokio::test]
async fn force_new_cluster_recovers_from_a_single_survivor() {
    let mut cluster = start(3).await;
    // A member can acknowledge a write that only the other two have in their WALs. With one
    // follower down, the quorum includes the survivor.
    let leader = cluster.leader().await.expect("a leader");
    cluster.members[if leader == 1 { 2 } else { 1 }].kill();
    cluster.members[0].client().put("k", "v").await.unwrap();
    for member in &mut cluster.members {
        member.kill();
    }
    let force = ["--force-new-cluster".to_owned()];
    cluster.members[0].start_with(&force).expect("start");
    cluster.ready().await.expect("wait until ready");
    let client = cluster.members[0].client();
    assert_has_first_write(&client).await;
    assert_eq!(names(&client).await, ["m0"]);

    cluster.members[1].start().expect("start");
    let status = cluster.members[1].ended(TIMEOUT).await;
    assert!(status.expect("the removed member exits").success());
    std::fs::remove_dir_all(cluster.members[1].data_directory())
        .expect("delete the data directory");
    let url = cluster.members[1].peer_url();
    add(&client, url, false).await.expect("add the member");
    start_member(&mut cluster, 1).await;
}

#[tokio::test]
async fn sessions_see_one_new_incarnation_on_all_members_of_a_forced_cluster() {
    let mut cluster = start(2).await;
    let service = |member: &Member| BatonClient::new(member.client().channel());
    let request = OpenSessionRequest {
        ttl_ms: 600_000,
        ..Default::default()
    };
    let opened = service(&cluster.members[0]).open_session(request).await;
    let opened = opened.expect("a session").into_inner();
    let incarnation = async |member: &Member| {
        let session = opened.session;
        let request = RenewSessionRequest {
            session,
            ..Default::default()
        };
        let renewed = service(member).renew_session(request).await;
        renewed.expect("a renewal").into_inner().cluster_incarnation
    };
    let before = incarnation(&cluster.members[1]).await;
    assert_eq!(before, opened.cluster_incarnation);

    for member in &mut cluster.members {
        member.kill();
    }
    // Only a planned move keeps the session.
    let force = ["--force-new-cluster", "--force-new-cluster-planned-move"].map(str::to_owned);
    cluster.members[0].start_with(&force).expect("start");
    cluster.ready().await.expect("wait until ready");
    let after = incarnation(&cluster.members[0]).await;
    assert_ne!(after, before);

    std::fs::remove_dir_all(cluster.members[1].data_directory())
        .expect("delete the data directory");
    let (client, url) = (cluster.members[0].client(), cluster.members[1].peer_url());
    add(&client, url, false).await.expect("add the member");
    start_member(&mut cluster, 1).await;
    assert_eq!(incarnation(&cluster.members[1]).await, after);
}

#[tokio::test]
async fn force_new_cluster_recovers_from_the_wal_alone() {
    let mut cluster = Cluster::new(&lenient(), 1).expect("a cluster");
    let log = format!("--wal-dir={}", cluster.directory().join("log").display());
    let log = [log];
    let force = [log[0].clone(), "--force-new-cluster".to_owned()];
    cluster.members[0].start_with(&log).expect("start");
    cluster.ready().await.expect("wait until ready");
    let client = cluster.members[0].client();
    client.put("k", "v").await.expect("a write");
    wipe(&mut cluster, 0);

    cluster.members[0].start_with(&log).expect("start");
    assert_exits_with(&mut cluster, 0, "start it once with --force-new-cluster").await;
    for flags in [&force[..], &log] {
        cluster.members[0].start_with(flags).expect("start");
        until_serving(&client).await;
        assert_has_first_write(&client).await;
        cluster.members[0].kill();
    }
}
