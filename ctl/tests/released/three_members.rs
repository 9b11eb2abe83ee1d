//! A cluster of 0.1.4 that skips a release while one member is dead, so that its feature level
//! stays below the floor. Authentication is enabled, so the operator must also be able to log in.

use baton_proto::etcdserverpb::auth_client::AuthClient;
use baton_proto::etcdserverpb::{AuthenticateRequest, PutRequest};
use baton_test_cluster::process::{Cluster, Member};
use tonic::{Request, Status};

use super::{expected, install, run_describe, unpack_archive};
use crate::support::{LONG_TIMEOUT, Tool};

/// Index of the member that stays down.
const DEAD: usize = 2;

/// Returns the peer URL that the fixture has registered for a member. It resolves nowhere.
fn registered_url(index: usize) -> String {
    format!("http://m{index}.invalid:238{index}")
}

/// Starts members under their registered peer URLs, which `--peer-proxies` maps to free ports.
async fn start(cluster: &mut Cluster, indexes: &[usize]) {
    let (mut founders, mut proxies) = (Vec::new(), Vec::new());
    for (index, member) in cluster.members.iter().enumerate() {
        let url = registered_url(index);
        founders.push(format!("{}={url}", member.name()));
        proxies.push(format!("{url}={}", member.peer_url()));
    }
    for &index in indexes {
        let flags = [
            format!("--initial-advertise-peer-urls={}", registered_url(index)),
            format!("--initial-cluster={}", founders.join(",")),
            format!("--peer-proxies={}", proxies.join(",")),
        ];
        let started = cluster.members[index].start_with(&flags);
        started.expect("the member starts");
    }
    for &index in indexes {
        let served = cluster.members[index].serves().await;
        served.expect("the member serves");
    }
}

async fn start_two_of_three() -> Cluster {
    let mut cluster = unpack_archive("three-members", 3);
    for index in 0..3 {
        install(&cluster, &format!("m{index}"), index);
    }
    start(&mut cluster, &[0, 1]).await;
    cluster
}

/// Runs `batonctl` as root, asserts that it succeeds, and returns its standard output.
async fn ctl(member: &Member, line: &str) -> String {
    let line = format!("{LONG_TIMEOUT} --user=root:secret {line}");
    let output = Tool::batonctl().run(&member.address(), &line, "").await;
    assert_eq!(output.code, Some(0), "{line}: {output}");
    output.out
}

/// Tries to put the key `new` as root, and returns the error.
async fn refused_put(member: &Member) -> Status {
    let client = member.client();
    let login = AuthenticateRequest {
        name: "root".into(),
        password: "secret".into(),
    };
    let login = AuthClient::new(client.channel()).authenticate(login).await;
    let token = login.expect("a login").into_inner().token;
    let mut put = Request::new(PutRequest {
        key: "new".into(),
        ..PutRequest::default()
    });
    let token = token.parse().expect("ASCII");
    put.metadata_mut().insert("token", token);
    let response = client.kv().put(put).await;
    response.expect_err("the put is refused")
}

async fn assert_accepts_writes(member: &Member) {
    ctl(member, "put new value").await;
    assert_eq!(ctl(member, "get new").await, "new\nvalue\n");
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn the_live_members_serve_all_data() {
    let cluster = start_two_of_three().await;
    for member in [0, 1] {
        assert_eq!(
            run_describe(&cluster, "contents", member),
            expected(&cluster, "contents")
        );
    }
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn a_write_fails_with_the_remedy() {
    let cluster = start_two_of_three().await;
    let error = refused_put(&cluster.members[0]).await;
    let reason = error.metadata().get("baton-error").expect("a reason");
    assert_eq!(reason, "UNSUPPORTED", "{error}");
    for remedy in ["0.1.5", "batonctl member remove"] {
        assert!(error.message().contains(remedy), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn status_names_the_member_that_blocks_writes() {
    let cluster = start_two_of_three().await;
    let line = format!("{LONG_TIMEOUT} --user=root:secret status");
    let address = cluster.members[0].address();
    let output = Tool::batonctl().run(&address, &line, "").await;
    let mut problems = output.out.lines();
    let problem = problems.find(|line| line.contains("last ran a release before 0.1.5"));
    assert!(problem.is_some_and(|it| it.contains("m2")), "{output}");
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn a_refused_write_has_no_effect_even_after_the_upgrade() {
    let mut cluster = start_two_of_three().await;
    refused_put(&cluster.members[0]).await;
    start(&mut cluster, &[DEAD]).await;
    assert_eq!(ctl(&cluster.members[0], "get new").await, "");
    assert_eq!(
        run_describe(&cluster, "contents", DEAD),
        expected(&cluster, "contents")
    );
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn removing_the_dead_member_enables_writes() {
    let cluster = start_two_of_three().await;
    let remove = format!("member remove {}", cluster.members[DEAD].name());
    ctl(&cluster.members[0], &remove).await;
    assert_accepts_writes(&cluster.members[0]).await;
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn starting_the_dead_member_enables_writes() {
    let mut cluster = start_two_of_three().await;
    start(&mut cluster, &[DEAD]).await;
    assert_accepts_writes(&cluster.members[0]).await;
}
