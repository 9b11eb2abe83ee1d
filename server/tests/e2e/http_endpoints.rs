//! The plain HTTP endpoints on the client port, such as `/health`, over HTTP/1.1 and cleartext HTTP/2.

use std::collections::BTreeMap;
use std::process::Command;

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::{Cluster, Member, free_port};
use batond_base::feature_level::LEVEL;
use http_body_util::BodyExt;

use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tower::ServiceExt;

use crate::baton;
use crate::support::http::{Page, http1, metrics, send_to, until_metric, value};
use crate::support::{requests, start_cluster, start_member, start_single, until};

/// Makes one GET over HTTP/2 with prior knowledge.
async fn http2(member: &Member, path: &str) -> Page {
    let channel = Endpoint::from_shared(member.url())
        .expect("a URL")
        .connect()
        .await
        .expect("a connection");
    let request = http::Request::get(path)
        .body(tonic::body::Body::empty())
        .expect("a request");
    let response = channel.oneshot(request).await.expect("a response");
    let status = response.status().as_u16();
    let headers = format!("{:?}", response.headers()).to_lowercase();
    let body = response
        .into_body()
        .collect()
        .await
        .expect("a body")
        .to_bytes();
    Page {
        status,
        headers,
        body: String::from_utf8_lossy(&body).into_owned(),
    }
}

async fn status_of(member: &Member, path: &str) -> u16 {
    http1(member, "GET", path).await.status
}

/// Returns the responses to a GET over HTTP/1.1 and over HTTP/2.
async fn both_versions(member: &Member, path: &str) -> [Page; 2] {
    [http1(member, "GET", path).await, http2(member, path).await]
}

async fn raise_no_space(cluster: &Cluster) {
    let activate = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate.into(),
        member_id: 77,
        alarm: pb::AlarmType::Nospace.into(),
    };
    cluster.members[0]
        .client()
        .maintenance()
        .alarm(activate)
        .await
        .expect("the alarm is raised");
}

#[tokio::test]
async fn health_is_true_over_http1_and_http2() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    for path in ["/health", "/health?serializable=true"] {
        for page in both_versions(member, path).await {
            assert_eq!(
                (page.status, page.body.trim_end()),
                (200, r#"{"health":"true","reason":""}"#),
                "{path}"
            );
        }
    }
}

#[tokio::test]
async fn health_turns_false_under_an_alarm_unless_that_is_excluded() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    raise_no_space(&cluster).await;
    let page = http1(member, "GET", "/health").await;
    assert_eq!(
        (page.status, page.body.trim_end()),
        (503, r#"{"health":"false","reason":"ALARM NOSPACE"}"#)
    );
    assert_eq!(status_of(member, "/health?exclude=NOSPACE").await, 200);
}

#[tokio::test]
#[ignore = "real time"]
async fn a_member_without_quorum_is_unhealthy_but_alive() {
    let mut cluster = start_cluster(&baton(), 3).await;
    cluster.members[1].kill();
    cluster.members[2].kill();
    let member = &cluster.members[0];
    assert_eq!(status_of(member, "/health").await, 503);
    let client = member.client();
    let (put, readiness) = tokio::join!(client.put("k", "v"), http1(member, "GET", "/readyz"));
    put.expect_err("nothing can be committed");
    assert_eq!(readiness.status, 503);
    for name in [
        "etcd_server_proposals_failed_total",
        "etcd_server_slow_read_indexes_total",
    ] {
        until_metric(member, name, |value| value > 0.0).await;
    }
    assert_eq!(status_of(member, "/livez").await, 200);
    assert_eq!(status_of(member, "/health?serializable=true").await, 200);
}

#[tokio::test]
async fn grpc_health_reports_serving_without_a_leader() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let leader = cluster.leader().await.expect("a leader");
    cluster.members[leader].kill();
    cluster.members[(leader + 1) % 3].kill();
    let member = &cluster.members[(leader + 2) % 3];
    let client = member.client();
    let is_leaderless = async || client.status().await.is_ok_and(|status| status.leader == 0);
    until("the loss of the leader", is_leaderless).await;
    let channel = Endpoint::from_shared(member.url()).expect("a URL");
    let mut health = HealthClient::new(channel.connect_lazy());
    let response = health.check(HealthCheckRequest::default()).await;
    let status = response.expect("a response").into_inner().status();
    assert_eq!(status, ServingStatus::Serving);
}

#[tokio::test]
async fn liveness_and_readiness_list_their_checks() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    for path in [
        "/livez",
        "/readyz",
        "/livez/serializable_read",
        "/readyz/linearizable_read",
    ] {
        let page = http1(member, "GET", path).await;
        assert_eq!((page.status, page.body.as_str()), (200, "ok\n"), "{path}");
    }
    let page = http1(member, "GET", "/readyz?verbose").await;
    for check in [
        "data_corruption",
        "serializable_read",
        "linearizable_read",
        "non_learner",
    ] {
        assert!(
            page.body.contains(&format!("[+]{check} ok")),
            "{check} is missing: {}",
            page.body
        );
    }
    assert_eq!(status_of(member, "/readyz/nothing").await, 404);
}

#[tokio::test]
async fn a_nospace_alarm_does_not_affect_readiness() {
    let cluster = start_single().await;
    raise_no_space(&cluster).await;
    assert_eq!(status_of(&cluster.members[0], "/readyz").await, 200);
}

#[tokio::test]
async fn version_names_server_cluster_and_storage() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    for page in both_versions(member, "/version").await {
        assert_eq!(
            page.body.trim_end(),
            format!(
                r#"{{"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0","level":{LEVEL}}}"#
            )
        );
        assert!(
            page.headers.contains("application/json"),
            "{}",
            page.headers
        );
    }
}

#[tokio::test]
async fn metrics_count_puts_under_etcds_names() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    member.client().put("k", "1").await.expect("put");
    member.client().put("k", "2").await.expect("put");
    until_metric(member, "etcd_mvcc_put_total", |puts| puts >= 2.0).await;
    for page in both_versions(member, "/metrics").await {
        for line in [
            "etcd_mvcc_put_total 2",
            "etcd_server_has_leader 1",
            "etcd_debugging_mvcc_keys_total 1",
            "etcd_debugging_auth_revision 1",
            "etcd_server_feature_enabled{name=\"FastLeaseKeepAlive\",stage=\"BETA\"} 1",
            "etcd_server_request_duration_seconds_count{success=\"true\",type=\"Put\"} 2",
        ] {
            assert!(
                page.body.lines().any(|found| found == line),
                "no line {line:?}"
            );
        }
    }
}

#[tokio::test]
async fn metrics_record_operations_and_their_durations() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let client = member.client();
    client.put("key", "value").await.expect("put");
    client.put("key", "again").await.expect("put");
    let get = requests::get("key");
    client.kv().range(get).await.expect("range");
    let compact = pb::CompactionRequest {
        revision: client.revision().await.expect("revision"),
        physical: true,
    };
    client.kv().compact(compact).await.expect("compact");
    let mut maintenance = client.maintenance();
    maintenance.hash(pb::HashRequest {}).await.expect("hash");
    maintenance
        .hash_kv(pb::HashKvRequest { revision: 0 })
        .await
        .expect("hash of the keys");
    maintenance
        .defragment(pb::DefragmentRequest {})
        .await
        .expect("defragment");
    for series in [
        "etcd_server_apply_duration_seconds_count{op=\"Put\",success=\"true\",version=\"v3\"}",
        "etcd_server_range_duration_seconds_count{success=\"true\"}",
        "etcd_mvcc_hash_duration_seconds_count",
        "etcd_mvcc_hash_rev_duration_seconds_count",
        "etcd_disk_backend_defrag_duration_seconds_count",
        "etcd_disk_wal_write_duration_seconds_count",
        "etcd_disk_wal_fsync_duration_seconds_count",
        "etcd_debugging_mvcc_db_compaction_last",
        "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count",
        "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds_count",
    ] {
        until_metric(member, series, |value| value > 0.0).await;
    }
    let page = metrics(member).await;
    assert_eq!(
        value(&page, "etcd_debugging_mvcc_total_put_size_in_bytes"),
        16.0
    );
    for series in [
        "etcd_disk_defrag_inflight",
        "etcd_mvcc_db_open_read_transactions",
        "etcd_debugging_mvcc_slow_watcher_total",
        "etcd_server_proposals_failed_total",
    ] {
        until_metric(member, series, |value| value == 0.0).await;
    }
}

#[tokio::test]
async fn other_methods_return_405_and_unknown_paths_404() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    for path in ["/health", "/version"] {
        let page = http1(member, "POST", path).await;
        assert_eq!(page.status, 405, "{path}");
        assert!(page.headers.contains("allow: get"), "{}", page.headers);
    }
    assert_eq!(status_of(member, "/nothing/here").await, 404);
}

/// Returns the state hash after each Raft log entry, once the member has applied all committed entries.
async fn state_hashes(member: &Member) -> BTreeMap<u64, String> {
    member.client().revision().await.expect("read barrier");
    let page = http1(member, "GET", "/debug/state-hashes").await;
    let page: serde_json::Value = serde_json::from_str(&page.body).expect("JSON");
    let hashes = page["hashes"].as_array().expect("a list");
    let hash = |hash: &serde_json::Value| {
        let index = hash["index"].as_u64().expect("an index");
        (index, hash["hash"].as_str().expect("a hash").to_owned())
    };
    hashes.iter().map(hash).collect()
}

#[tokio::test]
async fn members_report_the_same_state_hashes_after_a_restart() {
    let mut cluster = start_cluster(&baton(), 3).await;
    for number in 0..30 {
        let client = cluster.members[number % 3].client();
        client.put("k", number.to_string()).await.expect("put");
    }
    assert!(
        cluster.members[2]
            .terminate()
            .await
            .expect("an end")
            .success()
    );
    let output = Command::new(baton().path())
        .arg("inspect")
        .arg(cluster.members[2].data_directory())
        .output()
        .expect("start");
    let stored: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let applied = stored["state"]["applied"]["index"]
        .as_u64()
        .expect("a position");
    let other = state_hashes(&cluster.members[0]).await;
    assert_eq!(stored["state"]["state_hash"], other[&applied]);

    start_member(&mut cluster, 2).await;
    cluster.members[1]
        .client()
        .put("k", "last")
        .await
        .expect("put");
    // The log may still grow, so each member has all entries of those that were read before it.
    let writer = state_hashes(&cluster.members[1]).await;
    let restarted = state_hashes(&cluster.members[2]).await;
    let other = state_hashes(&cluster.members[0]).await;
    for (index, hash) in &restarted {
        assert_eq!(other.get(index), Some(hash), "after entry {index}");
    }
    let last = writer.keys().next_back().expect("hashes");
    assert!(restarted.contains_key(last) && other.contains_key(last));
}

#[tokio::test]
#[ignore = "needs IPv6"]
async fn the_ipv4_wildcard_accepts_both_families_and_leaves_room_for_an_ipv6_url() {
    for hosts in [&["0.0.0.0"][..], &["0.0.0.0", "[::1]"]] {
        let port = free_port();
        let urls = Vec::from_iter(hosts.iter().map(|host| format!("http://{host}:{port}")));
        let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
        let flag = format!("--listen-metrics-urls={}", urls.join(","));
        cluster.members[0].start_with(&[flag]).expect("start");
        cluster.ready().await.expect("wait until ready");
        for host in ["127.0.0.1", "[::1]"] {
            let page = send_to(&format!("{host}:{port}"), "GET", "/readyz", "", "").await;
            assert_eq!(page.status, 200, "{host} of {hosts:?}");
        }
    }
}
