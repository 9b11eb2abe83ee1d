//! Cluster bootstrap through DNS and through a discovery cluster.

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::dns::Dns;
use baton_test_cluster::process::{Cluster, Member};

use crate::baton;
use crate::support::{start_cluster, startup_error};

/// Starts all members with `flags` instead of `--initial-cluster`, and checks that they form one cluster.
async fn form(cluster: &mut Cluster, flags: &[String]) {
    let flags = [&["--initial-cluster=".to_owned()], flags].concat();
    for member in &mut cluster.members {
        member.start_with(&flags).expect("start");
    }
    cluster.ready().await.expect("wait until ready");
    let mut ids = Vec::new();
    for member in &cluster.members {
        let request = pb::MemberListRequest { linearizable: true };
        let list = member.client().cluster().member_list(request).await;
        let list = list.expect("a list").into_inner();
        assert_eq!(list.members.len(), cluster.members.len());
        ids.push(list.header.expect("a header").cluster_id);
    }
    assert!(ids.iter().all(|id| *id == ids[0]));
}

fn ports(members: &[Member]) -> Vec<(&'static str, u16)> {
    let ports = members.iter().map(|member| member.peer_port());
    ports.map(|port| ("localhost", port)).collect()
}

fn by_dns(dns: &Dns, more: &[&str]) -> Vec<String> {
    let mut flags = vec![
        "--discovery-srv=baton.test".to_owned(),
        format!("--discovery-srv-nameserver={}", dns.address()),
    ];
    flags.extend(more.iter().map(|&flag| flag.to_owned()));
    flags
}

#[tokio::test]
async fn members_bootstrap_from_dns_srv_records() {
    let mut cluster = Cluster::new(&baton(), 3).expect("a directory");
    let dns = Dns::start([
        ("_etcd-server._tcp.baton.test", ports(&cluster.members)),
        ("_etcd-server-other._tcp.baton.test", vec![("localhost", 1)]),
    ]);
    let dns = dns.await.expect("a DNS server");
    form(&mut cluster, &by_dns(&dns, &[])).await;
    // Only the first start queries DNS.
    drop(dns);
    cluster.members[0].terminate().await.expect("stop");
    cluster.members[0]
        .start_with(&[
            "--initial-cluster=".to_owned(),
            "--discovery-srv=baton.test".to_owned(),
        ])
        .expect("start");
    cluster.ready().await.expect("wait until ready");
}

#[tokio::test]
async fn a_member_without_exactly_one_srv_record_fails_to_start() {
    let cluster = Cluster::new(&baton(), 1).expect("a directory");
    let port = cluster.members[0].peer_port();
    let dns = Dns::start([
        ("_etcd-server-other._tcp.baton.test", vec![("localhost", 1)]),
        (
            "_etcd-server-ssl-secure._tcp.baton.test",
            vec![("localhost", port)],
        ),
        (
            "_etcd-server-twice._tcp.baton.test",
            vec![("localhost", port), ("127.0.0.1", port)],
        ),
    ]);
    let dns = dns.await.expect("a DNS server");
    for (name, why) in [
        ("", "_etcd-server._tcp.baton.test: no such name"),
        ("other", "Records found: http://localhost:1"),
        ("secure", "the URL schemes must match"),
        ("twice", "several SRV records match this member"),
    ] {
        let name = format!("--discovery-srv-name={name}");
        let flags = by_dns(&dns, &["--initial-cluster=", &name]);
        let text = startup_error(cluster.members[0].command_with(&flags)).await;
        assert!(text.contains(why), "{text}");
        assert!(!cluster.members[0].data_directory().exists());
    }
}

#[tokio::test]
async fn members_bootstrap_through_a_discovery_cluster() {
    let service = start_cluster(&baton(), 1).await;
    let client = service.members[0].client();
    let flags = [
        "--discovery-token=t0".to_owned(),
        format!("--discovery-endpoints={}", service.members[0].address()),
    ];
    let mut cluster = Cluster::new(&baton(), 3).expect("a directory");
    let size = "/_etcd/registry/t0/_config/size";
    client.put(size, "3").await.expect("a put");
    form(&mut cluster, &flags).await;

    let late = Cluster::new(&baton(), 1).expect("a directory");
    let late_flags = [&["--initial-cluster=".to_owned()], &flags[..]].concat();
    let text = startup_error(late.members[0].command_with(&late_flags)).await;
    assert!(text.contains("is full, with 3 members"), "{text}");
    assert!(!late.members[0].data_directory().exists());

    // A member that lost its data must not bootstrap again.
    cluster.members[2].kill();
    std::fs::remove_dir_all(cluster.members[2].data_directory())
        .expect("delete the data directory");
    let text = startup_error(cluster.members[2].command_with(&late_flags)).await;
    assert!(text.contains("batonctl member replace"), "{text}");
}
