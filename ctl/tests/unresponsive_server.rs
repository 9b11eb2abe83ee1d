//! Error messages and timeouts when a server is suspended, unreachable or reset.

use baton_proto::v1::GetOverviewRequest;
use baton_recipes::Baton;
use baton_test_cluster::certificates::{Authority, Identity};
use baton_test_cluster::process::{Cluster, poll_again};
use baton_test_cluster::proxy::Mode;
use futures_util::future::join_all;
use rustix::process::Signal;

use crate::support::background::Background;
use crate::support::{LONG_TIMEOUT, Tool, baton, lose_disk, single};

/// For commands that retry until they time out. One attempt must complete, because the message reports its error.
const FAILURE_TIMEOUT: &str = "--command-timeout=3s";

#[tokio::test]
async fn a_rate_timeout_in_an_outage_blames_the_cluster() {
    let cluster = single().await;
    let member = &cluster.members[0];
    member.signal(Signal::STOP);
    let line = "rate r --limit=1 --timeout=0";
    let output = Tool::batonctl().run(&member.address(), line, "").await;
    assert_eq!(output.code, Some(75), "{output}");
    assert!(output.err.contains("cluster is unavailable"), "{output}");
}

/// Commands that wait. `lock held` and the like wait even while the cluster serves.
const WAITS: [&str; 5] = [
    "lock held --timeout=300ms -- true",
    "elect held me --timeout=300ms -- true",
    "barrier wait closed --timeout=300ms",
    "latch wait l --count=1 --timeout=300ms",
    "queue pop empty --timeout=300ms",
];

async fn exit_codes(address: &str, commands: &[&str]) -> Vec<Option<i32>> {
    let run = async |command: &&str| {
        let line = format!("--outage-exit-code=9 --command-timeout=1h {command}");
        Tool::batonctl().run(address, &line, "").await.code
    };
    join_all(commands.iter().map(run)).await
}

#[tokio::test]
async fn a_timeout_bounds_every_command_in_an_outage_and_can_have_its_own_exit_code() {
    let cluster = single().await;
    let member = &cluster.members[0];
    member.signal(Signal::STOP);
    let mut commands = WAITS.to_vec();
    commands.extend([
        "once task --timeout=300ms -- true",
        "semaphore s --limit=1 --timeout=300ms -- true",
        "rate r --limit=1 --timeout=300ms",
        "queue push q job --wait --timeout=300ms",
        "shard drain g w --wait --timeout=300ms",
    ]);
    let codes = exit_codes(&member.address(), &commands).await;
    assert_eq!(codes, vec![Some(9); commands.len()]);
}

#[tokio::test]
async fn a_timeout_on_a_serving_cluster_is_no_outage() {
    let cluster = single().await;
    let (member, tool) = (&cluster.members[0], Tool::batonctl());
    tool.run(&member.address(), "barrier close closed", "")
        .await;
    let client = baton_client::Client::new([member.address()]).unwrap();
    let baton = Baton::builder(&client).build();
    let _held = baton.mutex("held").lock().await.unwrap();
    for command in WAITS {
        let codes = exit_codes(&member.address(), &[command]).await;
        assert_eq!(codes, [Some(75)], "{command}");
    }
}

/// The kernel accepts connections for a suspended process, which never responds.
#[tokio::test]
async fn commands_time_out_with_a_remedy_if_the_member_is_suspended() {
    let cluster = single().await;
    let member = &cluster.members[0];
    let file = cluster.directory().join("backup");
    let save = format!("snapshot save {}", file.display());
    member.signal(Signal::STOP);
    let address = member.address();
    let run = async |command: &str| {
        let line = format!("--dial-timeout=200ms --command-timeout=500ms {command}");
        let output = Tool::batonctl().run(&address, &line, "").await;
        (command.to_owned(), output)
    };
    let replace = "member replace m0";
    let (a, b, c, d, e, f, g) = tokio::join!(
        run(&save),
        run("endpoint hashkv"),
        run("defrag"),
        run("compaction 1 --physical"),
        run("check perf"),
        run("watch k"),
        run(replace),
    );
    for (command, output) in [a, b, c, d, e, f, g] {
        assert_ne!(output.code, Some(0), "{command}: {output}");
        assert!(output.err.contains("--endpoints"), "{command}: {output}");
    }
    let left = std::fs::read_dir(cluster.directory()).expect("a directory");
    let left = left.map(|file| file.expect("a file").file_name());
    let mut left = left.map(|name| name.to_string_lossy().into_owned());
    assert!(!left.any(|name| name.starts_with("backup")));
}

#[tokio::test]
async fn an_interrupted_snapshot_download_leaves_no_partial_file() {
    let cluster = single().await;
    let member = &cluster.members[0];
    let client = member.client();
    for key in 0..4 {
        let put = client.put(format!("k{key}"), vec![b'x'; 1 << 20]);
        put.await.expect("a put");
    }
    let file = cluster.directory().join("backup");
    let part = cluster.directory().join("backup.part");
    let name = file.to_str().expect("a name");

    let proxy = member.proxy();
    let address = proxy.address();
    proxy.set(Mode::CutAfter(2 << 20));
    let save = Background::start(&address, &["snapshot", "save", name]);
    let stderr = save.exits_with(5).await;
    assert!(stderr.contains("retry, or choose another"), "{stderr}");
    assert!(!part.exists() && !file.exists());

    proxy.set(Mode::StallAfter(2 << 20));
    let save = Background::start(&address, &["snapshot", "save", name]);
    while !part.exists() {
        poll_again().await;
    }
    save.signal(Signal::INT);
    save.exits_with(130).await;
    assert!(!part.exists() && !file.exists());
}

#[tokio::test]
async fn after_a_reset_to_the_same_revision_follow_reloads_and_watch_fails() {
    let mut cluster = single().await;
    let member = &mut cluster.members[0];
    member.client().put("c/a", "old").await.expect("a put");
    let mut follow = Background::start(&member.address(), &["follow", "c/"]);
    let mut watch = Background::start(&member.address(), &["watch", "c/a", "--rev=1"]);
    assert_eq!(follow.line().await, r#"{"a":"old"}"#);
    assert_eq!(watch.line().await, "PUT");
    follow.signal(Signal::STOP);
    watch.signal(Signal::STOP);
    lose_disk(member);
    member.start().expect("the server starts");
    cluster.ready().await.expect("the server is ready");
    let put = cluster.members[0].client().put("c/b", "new").await;
    put.expect("a put");
    follow.signal(Signal::CONT);
    watch.signal(Signal::CONT);
    assert_eq!(follow.line().await, r#"{"b":"new"}"#);
    let stderr = watch.exits_with(5).await;
    assert!(stderr.contains("the cluster was reset"), "{stderr}");
}

#[tokio::test]
#[ignore = "slow"]
async fn watch_and_follow_report_an_outage_and_resume() {
    let mut cluster = single().await;
    let put = cluster.members[0].client().put("k", "1").await;
    put.expect("a put");
    let mut follow = Background::start(&cluster.members[0].address(), &["follow", "k"]);
    follow.line().await;
    let mut watch = Background::start(&cluster.members[0].address(), &["watch", "k", "--rev=1"]);
    let mut event = async || [watch.line().await, watch.line().await, watch.line().await];
    assert_eq!(event().await, ["PUT", "k", "1"]);
    cluster.members[0].kill();
    watch.wait_for_stderr("the watch was interrupted").await;
    follow.wait_for_stderr("the cluster is unreachable").await;
    cluster.members[0].start().expect("the server starts");
    watch.wait_for_stderr("the watch has resumed").await;
    follow
        .wait_for_stderr("the cluster is available again")
        .await;
    cluster.ready().await.expect("the server is ready");
    let put = cluster.members[0].client().put("k", "2").await;
    put.expect("a put");
    let mut event = async || [watch.line().await, watch.line().await, watch.line().await];
    assert_eq!(event().await, ["PUT", "k", "2"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn every_command_reports_a_missing_or_untrusted_client_certificate() {
    let authority = Authority::new().expect("an authority");
    let certify = |name| authority.certify(name, &["127.0.0.1"]);
    let server = certify("server").expect("a certificate");
    let client = certify("client").expect("a certificate");
    let untrusted = Authority::new().expect("an authority");
    let untrusted = untrusted.certify("client", &[]).expect("a certificate");
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let member = &mut cluster.members[0];
    let flags = member.mutual_tls(&server, &authority.certificate());
    member.start_with(&flags).expect("the server starts");
    member.serves().await.expect("the server is ready");

    let ca = format!("--cacert={}", authority.certificate().display());
    let flags_for = |identity: &Identity| {
        let (certificate, key) = (identity.certificate.display(), identity.key.display());
        format!("{ca} --cert={certificate} --key={key}")
    };
    let address = member.address();
    let run = async |line: String| {
        let line = format!("{FAILURE_TIMEOUT} {line}");
        Tool::batonctl().run(&address, &line, "").await
    };
    let cases = [
        ("get k", ca.clone(), "none was provided"),
        ("put k v", ca.clone(), "none was provided"),
        ("watch k", ca.clone(), "none was provided"),
        (
            "get k",
            flags_for(&untrusted),
            "a trusted client certificate",
        ),
    ];
    let runs = cases
        .iter()
        .map(|(command, flags, _)| run(format!("{flags} {command}")));
    let (outputs, plaintext) = tokio::join!(join_all(runs), run("get k".to_owned()));
    assert!(plaintext.err.contains("https://HOST:PORT"), "{plaintext}");
    for ((command, _, expected), output) in cases.iter().zip(outputs) {
        assert_eq!(output.code, Some(1), "{command}: {output}");
        assert!(output.err.contains(expected), "{command}: {output}");
        assert!(output.err.contains("--cert=FILE"), "{command}: {output}");
        assert!(
            !output.err.contains("may or may not"),
            "{command}: {output}"
        );
    }
    let line = format!("{} put k v", flags_for(&client));
    let output = Tool::batonctl().run(&member.address(), &line, "").await;
    assert_eq!(output.out, "OK\n", "{output}");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_error_for_a_wrong_port_or_scheme_names_the_right_one() {
    let cluster = single().await;
    let (clients, members) = (&cluster.members[0].url(), cluster.members[0].peer_url());
    let encrypted = clients.replace("http://", "https://");
    let (tool, line) = (Tool::batonctl(), format!("{FAILURE_TIMEOUT} get k"));
    let (peer, output) = tokio::join!(
        tool.run(&members, &line, ""),
        tool.run(&encrypted, &line, "")
    );
    assert!(peer.err.contains("connect to the client port"), "{peer}");
    assert!(output.err.contains("does not speak TLS"), "{output}");
    assert!(output.err.contains("http://HOST:PORT"), "{output}");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_error_for_a_lost_quorum_explains_how_to_recover() {
    let mut cluster = Cluster::start(&baton(), 2).await.expect("a cluster");
    cluster.members[1].kill();
    let address = cluster.members[0].address();
    // Requests only time out until the survivor notices that it has lost quorum.
    let no_leader = async {
        loop {
            let output = Tool::batonctl()
                .run(&address, "--command-timeout=1s get k", "")
                .await;
            if output.err.contains("no leader") {
                return output;
            }
        }
    };
    let output = tokio::time::timeout(crate::support::LIMIT, no_leader).await;
    let output = output.expect("the member notices the loss of quorum");
    assert!(output.err.contains("--force-new-cluster"), "{output}");
}

/// Starts three members, kills all but the first, and waits until that one has no leader.
async fn without_quorum() -> Cluster {
    let mut cluster = Cluster::start(&baton(), 3).await.expect("a cluster");
    for member in &cluster.members {
        // The first member must know every name.
        let written = member.client().put("k", "v").await;
        written.expect("a write");
    }
    let survivor = cluster.members[0].client();
    survivor.revision().await.expect("a read");
    cluster.members[1].kill();
    cluster.members[2].kill();
    while survivor.status().await.expect("a status").leader != 0 {
        poll_again().await;
    }
    cluster
}

#[tokio::test]
#[ignore = "slow"]
async fn status_without_quorum_names_the_voters_that_are_down() {
    let cluster = without_quorum().await;
    let all = Vec::from_iter(cluster.members.iter().map(|it| it.address()));
    let (tool, line) = (Tool::batonctl(), format!("{LONG_TIMEOUT} status"));
    for endpoints in [all[0].clone(), all.join(",")] {
        let output = tool.run(&endpoints, &line, "").await;
        assert_eq!(output.code, Some(69), "{output}");
        for voter in ["m1", "m2"] {
            let problem = format!("{voter:?} is down or unreachable");
            assert!(output.out.contains(&problem), "{output}");
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn the_overview_comes_from_a_member_with_quorum_if_an_endpoint_has_one() {
    let (minority, majority) = tokio::join!(without_quorum(), single());
    let endpoints = [&minority, &majority].map(|it| it.members[0].address());
    // The client keeps preferring its first endpoint.
    let client = baton_client::Client::new(&endpoints[..1]).expect("a client");
    client.set_endpoints(&endpoints).expect("valid endpoints");
    let overview = client.get_overview(GetOverviewRequest::default()).await;
    assert!(overview.expect("an overview").has_quorum);
}

#[tokio::test]
async fn an_untrusted_server_certificate_is_reported_with_its_remedy() {
    let [authority, other] = [(); 2].map(|()| Authority::new().expect("an authority"));
    let server = authority
        .certify("server", &["127.0.0.1"])
        .expect("a certificate");
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let member = &mut cluster.members[0];
    let flags = member.mutual_tls(&server, &authority.certificate());
    member.start_with(&flags).expect("the server starts");
    member.serves().await.expect("the server is ready");

    let (address, batonctl) = (member.address(), Tool::batonctl());
    let by_name = address.replace("127.0.0.1", "localhost");
    let cases = [
        (
            &address,
            other.certificate(),
            "is not trusted",
            "--cacert=FILE",
        ),
        (
            &by_name,
            authority.certificate(),
            "only valid for 127.0.0.1",
            "--endpoints",
        ),
        (&address, "/dev/null".into(), "is empty", "--cacert"),
    ];
    let runs = cases.iter().map(async |(address, ca, cause, remedy)| {
        let line = format!("{FAILURE_TIMEOUT} --cacert={} get k", ca.display());
        let output = batonctl.run(address, &line, "").await;
        assert!(
            output.err.contains(cause) && output.err.contains(remedy),
            "{output}"
        );
        assert!(!output.err.contains("use http://"), "{output}");
    });
    join_all(runs).await;
}
