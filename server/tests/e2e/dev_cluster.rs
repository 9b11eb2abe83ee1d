//! `batond --dev --members N`: its control API and its lifetime.

use std::fs::File;
use std::process::Stdio;

use baton_proto::etcdserverpb::{LeaseTimeToLiveRequest, MemberListRequest};
use baton_test_cluster::certificates::Authority;
use baton_test_cluster::client::Client;
use baton_test_cluster::logs;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::baton;
use crate::support::auth::enable_auth;
use crate::support::http::{Page, send_to};
use crate::support::{TIMEOUT, acquire, grant, id_of, until};

struct DevCluster {
    supervisor: Child,
    endpoints: Vec<String>,
    control_address: String,
    control_path: String,
    temp: TempDir,
}

impl DevCluster {
    async fn start(members: usize, flags: &[&str]) -> Self {
        let temp = tempfile::tempdir().unwrap();
        let log = logs::create_directory().unwrap().unwrap().join("dev.log");
        logs::report(&log);
        let mut supervisor = Command::new(baton().path())
            .args([
                "--dev",
                "--log-level=info",
                "--members",
                &members.to_string(),
            ])
            .args(flags)
            .env("TMPDIR", temp.path())
            .stdout(Stdio::piped())
            .stderr(File::create(log).unwrap())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(supervisor.stdout.take().unwrap()).lines();
        let endpoints = lines.next_line().await.unwrap().expect("the endpoints");
        let control = lines.next_line().await.unwrap().expect("the control URL");
        let control: http::Uri = control.parse().unwrap();
        Self {
            supervisor,
            endpoints: endpoints.split(',').map(str::to_owned).collect(),
            control_address: control.authority().unwrap().to_string(),
            control_path: control.path().to_owned(),
            temp,
        }
    }

    async fn request(&self, method: &str, call: &str, body: &str) -> Page {
        let path = format!("{}/{call}", self.control_path);
        let length = format!("Content-Length: {}\r\n", body.len());
        send_to(&self.control_address, method, &path, &length, body).await
    }

    async fn call(&self, call: &str, body: Value) -> Value {
        let page = self.request("POST", call, &body.to_string()).await;
        assert_eq!(page.status, 200, "{call}: {}", page.body);
        serde_json::from_str(&page.body).unwrap()
    }

    async fn apply(&self, call: &str, member: &str) -> Value {
        self.call(call, json!({ "members": [member] })).await
    }

    fn client(&self, member: usize) -> Client {
        Client::new(&self.endpoints[member])
    }

    /// Waits until a write through `member` succeeds, and returns its revision.
    async fn write(&self, member: usize) -> i64 {
        let mut revision = None;
        until("a write succeeds", async || {
            revision = self.client(member).put("k", "v").await.ok();
            revision.is_some()
        })
        .await;
        revision.unwrap()
    }

    async fn leader_seen_by(&self, member: usize) -> u64 {
        self.client(member).status().await.unwrap().leader
    }
}

fn member_with(status: &Value, field: &str, value: Value) -> usize {
    let mut members = status["members"].as_array().unwrap().iter();
    members.position(|member| member[field] == value).unwrap()
}

fn send_signal(pid: u64, signal: Signal) {
    kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap(), signal).unwrap();
}

async fn refuses(url: &str) -> bool {
    let connected = TcpStream::connect(url.trim_start_matches("http://")).await;
    connected.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
}

#[tokio::test]
async fn the_members_advertise_the_printed_endpoints() {
    let dev = DevCluster::start(3, &[]).await;
    let request = MemberListRequest { linearizable: true };
    let listed = dev.client(0).cluster().member_list(request).await;
    let mut members = listed.unwrap().into_inner().members;
    members.sort_by_key(|member| member.name.clone());
    let advertised: Vec<_> = members.into_iter().flat_map(|it| it.client_ur_ls).collect();
    assert_eq!(advertised, dev.endpoints);
}

#[tokio::test]
async fn a_killed_leader_refuses_connections_until_it_restarts() {
    let dev = DevCluster::start(3, &[]).await;
    let killed = member_with(
        &dev.apply("kill", "leader").await,
        "state",
        json!("stopped"),
    );
    assert!(refuses(&dev.endpoints[killed]).await);
    let revision = dev.write((killed + 1) % 3).await;
    dev.apply("restart", &format!("m{killed}")).await;
    assert_eq!(dev.client(killed).revision().await.unwrap(), revision);
}

#[tokio::test]
async fn a_member_that_exits_by_itself_refuses_connections() {
    let dev = DevCluster::start(1, &[]).await;
    let status = dev.call("status", json!({})).await;
    send_signal(status["members"][0]["pid"].as_u64().unwrap(), Signal::KILL);
    until("a refusal", async || refuses(&dev.endpoints[0]).await).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn data_survives_a_full_outage_but_not_a_reset() {
    let dev = DevCluster::start(3, &[]).await;
    let revision = dev.write(0).await;
    dev.apply("stop", "all").await;
    dev.apply("restart", "all").await;
    assert_eq!(dev.client(0).revision().await.unwrap(), revision);
    dev.call("reset", json!({})).await;
    assert_eq!(dev.client(0).revision().await.unwrap(), 1);
}

#[tokio::test]
async fn a_paused_leader_is_replaced_and_catches_up_when_resumed() {
    let dev = DevCluster::start(3, &[]).await;
    let paused = member_with(
        &dev.apply("pause", "leader").await,
        "state",
        json!("paused"),
    );
    until("a new leader", async || {
        dev.call("status", json!({})).await["leader"].is_string()
    })
    .await;
    let revision = dev.write((paused + 1) % 3).await;
    dev.apply("resume", "all").await;
    assert_eq!(dev.client(paused).revision().await.unwrap(), revision);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_partitioned_leader_misses_writes_until_the_partition_heals() {
    let dev = DevCluster::start(3, &[]).await;
    let isolated = member_with(
        &dev.apply("partition", "leader").await,
        "partition",
        json!(1),
    );
    until("the leader steps down", async || {
        dev.leader_seen_by(isolated).await == 0
    })
    .await;
    let revision = dev.write((isolated + 1) % 3).await;
    let stale = dev.client(isolated).status().await.unwrap();
    assert_eq!(stale.header.unwrap().revision, 1);
    dev.call("heal", json!({})).await;
    assert_eq!(dev.client(isolated).revision().await.unwrap(), revision);
}

#[tokio::test]
async fn a_request_of_a_client_that_is_cut_off_arrives_after_healing() {
    let dev = DevCluster::start(3, &[]).await;
    let client = dev.client(0);
    client.revision().await.unwrap();
    dev.apply("cut-off-clients", "m0").await;
    let delayed = tokio::spawn(async move { client.put("k", "v").await });
    let mut last = 0;
    for _ in 0..10 {
        last = dev.write(1).await;
    }
    dev.call("heal", json!({})).await;
    assert!(delayed.await.unwrap().unwrap() > last);
}

#[tokio::test]
async fn the_leader_moves_to_the_named_member() {
    let dev = DevCluster::start(3, &[]).await;
    for member in 0..3 {
        dev.call("move-leader", json!({ "to": format!("m{member}") }))
            .await;
        assert_eq!(
            dev.leader_seen_by(0).await,
            id_of(&dev.client(member)).await
        );
    }
}

#[tokio::test]
async fn a_session_expires_on_request_while_clients_are_cut_off() {
    let dev = DevCluster::start(1, &[]).await;
    for field in ["session", "lease", "key"] {
        let id = grant(&dev.client(0), 600).await;
        let key = acquire(&dev.client(0), "a", id).await.into_inner().key;
        let value = match field {
            "session" => id.to_string(),
            "lease" => format!("{id:016x}"),
            _ => String::from_utf8(key.to_vec()).unwrap(),
        };
        dev.apply("cut-off-clients", "all").await;
        dev.call("expire-session", json!({ field: value })).await;
        dev.call("heal", json!({})).await;
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let remaining = dev.client(0).lease().lease_time_to_live(request).await;
        assert_eq!(remaining.unwrap().into_inner().ttl, -1, "{field}");
    }
}

#[tokio::test]
async fn with_authentication_moving_the_leader_needs_a_user() {
    let dev = DevCluster::start(3, &["--bcrypt-cost=4"]).await;
    enable_auth(&dev.client(0).channel()).await;
    let refusal = dev.request("POST", "move-leader", "").await;
    assert!(refusal.body.contains("root:PASSWORD"), "{refusal:?}");
    let call = json!({ "to": "m2", "user": "root:root" });
    assert_eq!(dev.call("move-leader", call).await["leader"], "m2");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_controls_work_with_mutual_tls() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify("member", &["127.0.0.1"]).unwrap();
    let flags = ["", "peer-"].map(|side| {
        [
            format!("--{side}cert-file={}", identity.certificate.display()),
            format!("--{side}key-file={}", identity.key.display()),
            format!(
                "--{side}trusted-ca-file={}",
                authority.certificate().display()
            ),
        ]
    });
    let flags: Vec<_> = flags.iter().flatten().map(String::as_str).collect();
    let dev = DevCluster::start(3, &flags).await;
    assert!(dev.endpoints.iter().all(|url| url.starts_with("https://")));
    dev.apply("partition", "leader").await;
    assert!(dev.call("move-leader", json!({})).await["leader"].is_string());
}

#[tokio::test]
async fn an_invalid_call_names_the_cause_and_changes_nothing() {
    let dev = DevCluster::start(1, &[]).await;
    let before = dev.call("status", json!({})).await;
    for (call, body, status, cause) in [
        ("kil", "", 400, "expected one of"),
        ("kill", "", 400, "missing field `members`"),
        ("kill", "m0", 400, "JSON"),
        ("kill", r#"{"members":[]}"#, 400, "selects no member"),
        ("kill", r#"{"members":["m0","m9"]}"#, 400, "m9"),
        ("reset", r#"{"members":["m0"]}"#, 400, "unknown field"),
        ("partition", r#"{"members":["all"]}"#, 400, "other side"),
        ("move-leader", "", 409, "no follower"),
        ("expire-session", r#"{"session":"x"}"#, 400, "decimal"),
        ("expire-session", r#"{"session":7}"#, 409, "not found"),
    ] {
        let page = dev.request("POST", call, body).await;
        assert!(
            page.status == status && page.body.contains(cause),
            "{call} {body}: {page:?}"
        );
    }
    assert_eq!(dev.request("GET", "reset", "").await.status, 405);
    let without_secret = send_to(&dev.control_address, "POST", "/reset", "", "").await;
    assert_eq!(without_secret.status, 404);
    let from_page = send_to(&dev.control_address, "POST", "/", "Origin: null\r\n", "").await;
    assert_eq!(from_page.status, 403);
    assert_eq!(dev.call("status", json!({})).await, before);
}

#[tokio::test]
async fn no_member_and_no_data_outlive_the_supervisor() {
    for signal in [Signal::TERM, Signal::INT, Signal::HUP, Signal::KILL] {
        let mut dev = DevCluster::start(1, &[]).await;
        let listed = dev
            .client(0)
            .cluster()
            .member_list(MemberListRequest::default())
            .await;
        let peer_url = listed.unwrap().into_inner().members[0].peer_ur_ls[0].clone();
        // The supervisor's ports can be reused once it has exited, so watch a connection instead of the port.
        let mut connection = TcpStream::connect(peer_url.trim_start_matches("http://"))
            .await
            .unwrap();
        dev.apply("pause", "all").await;
        send_signal(dev.supervisor.id().unwrap().into(), signal);
        let status = dev.supervisor.wait().await.unwrap();
        assert_eq!(status.success(), signal != Signal::KILL, "{signal:?}");
        let closed = timeout(
            TIMEOUT,
            tokio::io::copy(&mut connection, &mut tokio::io::sink()),
        )
        .await;
        assert!(closed.is_ok(), "the member survived {signal:?}");
        let is_empty = async || dev.temp.path().read_dir().unwrap().count() == 0;
        until("the data is removed", is_empty).await;
    }
}

#[tokio::test]
async fn an_invalid_command_line_names_the_cause() {
    for (flags, cause) in [
        ("--members=3", "requires --dev"),
        ("--dev --members=0", "between 1 and 7"),
        ("--dev --members=8", "between 1 and 7"),
        ("--dev --members=3 --name=a", "--name=a cannot be combined"),
        ("--dev --members=3 --logger=x", "unknown logger"),
        ("--dev --peer-proxies=x", "PEER_URL=PROXY_URL"),
    ] {
        let output = Command::new(baton().path())
            .args(flags.split(' '))
            .kill_on_drop(true)
            .output();
        let output = timeout(TIMEOUT, output).await.unwrap().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && stderr.contains(cause),
            "{flags}: {stderr}"
        );
    }
}
