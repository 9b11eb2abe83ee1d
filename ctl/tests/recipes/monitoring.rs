//! The metrics of locks and queues, the queue charts, and the packaged alert rules and dashboard.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use baton_client::Client;
use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v3lockpb::LockRequest;
use baton_proto::v3lockpb::lock_client::LockClient;
use baton_recipes_core::txn::{put, when};
use baton_recipes_core::wait_queue::keys::nested_wait;
use baton_recipes_core::wait_queue::keys::waiter;
use baton_test_cluster::process::{Cluster, Member, free_port, poll_again};
use baton_test_cluster::programs::tool;
use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use crate::support::background::Background;
use crate::support::{LIMIT, LONG_TIMEOUT, Output, Tool, baton};

const ALERTS: &str = include_str!("../../../packaging/alerts.yaml");
const DASHBOARD: &str = include_str!("../../../packaging/grafana.json");

async fn cluster(members: usize, flags: &[&str]) -> Cluster {
    let program = baton();
    let program = flags.iter().fold(program, |it, flag| it.flag(*flag));
    Cluster::start(&program, members).await.expect("a cluster")
}

fn connect(member: &Member) -> Client {
    Client::new([member.address()]).expect("an endpoint")
}

async fn ctl(member: &Member, line: &str) -> Output {
    let line = format!("{LONG_TIMEOUT} {line}");
    Tool::batonctl().run(&member.address(), &line, "").await
}

async fn ok(member: &Member, line: &str) -> String {
    let output = ctl(member, line).await;
    assert_eq!(output.code, Some(0), "{line}: {output}");
    output.out
}

/// Returns the body of a successful response, or the whole response or connection error.
async fn get(address: &str, path: &str) -> Result<String, String> {
    let mut response = String::new();
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        stream.read_to_string(&mut response).await
    };
    exchange.await.map_err(|error| error.to_string())?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
        _ => Err(response),
    }
}

pub(super) async fn page(member: &Member) -> String {
    get(&member.address(), "/metrics").await.expect("metrics")
}

/// Polls until `check` passes, and otherwise fails with its last error.
async fn eventually(mut check: impl AsyncFnMut() -> Result<(), String>) {
    let deadline = tokio::time::Instant::now() + LIMIT;
    while let Err(error) = check().await {
        assert!(tokio::time::Instant::now() < deadline, "{error}");
        poll_again().await;
    }
}

/// Waits until each series has the expected sum over all members.
async fn until_sums(cluster: &Cluster, expected: &[(&str, u64)]) {
    eventually(async || {
        let mut pages = String::new();
        for member in &cluster.members {
            pages += &page(member).await;
        }
        let sum = |series: &str| -> u64 {
            let values = pages
                .lines()
                .filter_map(|it| it.strip_prefix(series)?.strip_prefix(' '));
            values.map(|it| it.parse::<u64>().expect(series)).sum()
        };
        let found: Vec<_> = expected.iter().map(|(it, _)| (*it, sum(it))).collect();
        (found == expected)
            .then_some(())
            .ok_or(format!("found {found:?}"))
    })
    .await;
}

async fn grant(client: &Client, seconds: u64) -> i64 {
    let lease = client.grant(Duration::from_secs(seconds), 0).await;
    lease.expect("a lease").id
}

/// Joins the wait queue of `lock` as etcd's client library does, and returns the token.
async fn enqueue(client: &Client, lock: &str, lease: i64) -> i64 {
    let key = put(&waiter(lock.as_bytes(), lease), Bytes::new(), lease);
    let mut kv = KvClient::new(client.raw().await.expect("a connection"));
    let response = kv.txn(when(Vec::new(), vec![key])).await.expect("a put");
    response.into_inner().header.expect("a header").revision
}

#[tokio::test]
async fn waiters_of_every_interface_count_once_in_the_sum_over_all_members() {
    let cluster = cluster(3, &["--metrics-names=jobs/*"]).await;
    let [a, b, c] = &cluster.members[..] else {
        panic!("three members");
    };
    let client = connect(a);
    let holder = grant(&client, 600).await;
    enqueue(&client, "jobs/1", holder).await;

    let line = ["lock", "jobs/1", "--ttl=600", "--", "true"];
    let commands = [a, b].map(|member| Background::start(&member.address(), &line));
    let mut service = LockClient::new(connect(c).raw().await.expect("a connection"));
    let (name, lease) = ("jobs/1".into(), grant(&client, 600).await);
    let call = tokio::spawn(async move { service.lock(LockRequest { name, lease }).await });
    let mut baton = BatonClient::new(connect(b).raw().await.expect("a connection"));
    let hold = pb::HoldRequest {
        what: Some(pb::hold_request::What::Lock("jobs/1".to_owned())),
        ttl_ms: 600_000,
        keep_on_disconnect: Some(false),
        ..pb::HoldRequest::default()
    };
    let hold = tokio::spawn(async move {
        let mut stream = baton.hold(hold).await.expect("a stream").into_inner();
        while let Some(response) = stream.message().await.expect("an event") {
            if let Some(pb::hold_response::Event::Held(_)) = response.event {
                break;
            }
        }
    });
    let waiting = "baton_lock_waiting{lock=\"jobs/*\"}";
    let holders = "baton_lock_holders{lock=\"jobs/*\"}";
    until_sums(&cluster, &[(waiting, 4), (holders, 1)]).await;

    client.revoke(holder).await.expect("a revocation");
    call.await.expect("no panic").expect("the lock");
    client.revoke(lease).await.expect("a revocation");
    hold.await.expect("no panic");
    for command in commands {
        command.exits_with(0).await;
    }
    let waits = "baton_lock_wait_seconds_count{lock=\"jobs/*\"}";
    let holds = "baton_lock_hold_seconds_count{lock=\"jobs/*\"}";
    until_sums(&cluster, &[(waiting, 0), (waits, 5), (holds, 5)]).await;
}

#[tokio::test]
async fn job_counts_agree_with_the_queue_and_its_chart_and_reveal_no_name_by_default() {
    let cluster = cluster(1, &[]).await;
    let member = &cluster.members[0];
    for (push, finish) in [
        ("", ""),
        (" --unique=u", ""),
        ("", " --attempts=1 -- false"),
        ("", " --retry-in=1h -- false"),
    ] {
        ok(member, &format!("queue push payroll job{push}")).await;
        ctl(member, &format!("queue pop payroll --ttl=600{finish}")).await;
    }
    let cancelled = ok(member, "queue push payroll job").await;
    let mut fenced = Background::with_script(
        &member.address(),
        "queue pop payroll --ttl=600",
        "echo started; exec sleep 600",
    );
    // A worker that has yet to see its claim would claim another job after the cancellation.
    fenced.line().await;
    let claimed = "baton_queue_jobs{state=\"claimed\"}";
    until_sums(&cluster, &[(claimed, 1)]).await;
    ok(
        member,
        &format!("queue cancel payroll {}", cancelled.trim()),
    )
    .await;
    for flags in [" --group=g", " --group=g", " --group=g", "", "", ""] {
        ok(member, &format!("queue push payroll job{flags}")).await;
    }
    let _worker = Background::with_script(
        &member.address(),
        "queue pop payroll --ttl=600",
        "sleep 600",
    );
    ok(member, "lock payroll --ttl=600 -- true").await;
    let expected = [
        ("baton_queue_jobs{state=\"available\"}", 3),
        (claimed, 1),
        ("baton_queue_jobs{state=\"delayed\"}", 1),
        ("baton_queue_jobs{state=\"blocked\"}", 2),
        ("baton_queue_jobs{state=\"dead\"}", 1),
        ("baton_queue_pushed_total", 11),
        ("baton_queue_completed_total", 2),
        ("baton_queue_failed_total", 2),
        ("baton_queue_dead_lettered_total", 1),
        ("baton_lock_hold_seconds_count", 1),
        ("baton_problems{kind=\"dead_jobs\"}", 1),
    ];
    until_sums(&cluster, &expected).await;
    assert!(!page(member).await.contains("payroll"));

    let mut baton = BatonClient::new(connect(member).raw().await.expect("a connection"));
    let queue = || "payroll".to_owned();
    let info = baton
        .get_queue(pb::GetQueueRequest { queue: queue() })
        .await;
    let it = info.expect("a queue").into_inner().stats.expect("counts");
    assert_eq!(
        [it.free, it.taken, it.delayed, it.behind, it.dead],
        [3, 1, 1, 2, 1]
    );
    let chart = baton.get_queue_activity(pb::GetQueueActivityRequest { queue: queue() });
    let samples = chart.await.expect("a chart").into_inner().samples;
    let sum = |of: fn(&pb::QueueSample) -> u64| samples.iter().map(of).sum::<u64>();
    let sums = [
        sum(|it| it.pushed),
        sum(|it| it.completed),
        sum(|it| it.failed),
    ];
    assert_eq!(sums, [11, 2, 2]);
    assert_eq!(samples.last().map(|it| (it.depth, it.dead)), Some((7, 1)));
}

fn alert_names() -> impl Iterator<Item = &'static str> {
    ALERTS
        .lines()
        .filter_map(|it| it.trim().strip_prefix("- alert: "))
}

#[tokio::test]
#[ignore = "needs promtool"]
async fn the_alert_rules_pass_their_tests() {
    let promtool = tool("promtool");
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/alerts-test.yaml");
    let output = Command::new(promtool)
        .args(["test", "rules"])
        .arg(tests)
        .output()
        .await;
    let output = output.expect("promtool runs");
    let text = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&text)
    );
}

#[test]
fn every_alert_has_a_test_and_a_runbook_entry() {
    let tests = include_str!("../../../packaging/alerts-test.yaml");
    let runbook = include_str!("../../../docs/trouble.md");
    assert!(alert_names().any(|name| name == "BatonNoLeader"));
    for name in alert_names() {
        assert!(tests.contains(name), "{name} has no test");
        assert!(
            runbook.contains(&format!("`{name}`")),
            "{name} has no runbook entry"
        );
    }
}

/// A Prometheus that scrapes a cluster and evaluates the packaged rules without their delays.
struct Prometheus {
    address: String,
    _process: Child,
}

impl Prometheus {
    fn start(program: &Path, cluster: &Cluster) -> Self {
        let write = |name, text: String| std::fs::write(cluster.directory().join(name), text);
        let rules = ALERTS.lines().filter(|it| !it.trim().starts_with("for:"));
        write("alerts.yaml", rules.collect::<Vec<_>>().join("\n")).expect("a file");
        let targets: Vec<_> = cluster
            .members
            .iter()
            .map(|member| member.address())
            .collect();
        // The interval is also the timeout of a scrape, which a busy machine must meet.
        let config = format!(
            "global: {{ scrape_interval: 4s, evaluation_interval: 1s }}\n\
             rule_files: [alerts.yaml]\n\
             scrape_configs: [{{ job_name: baton, static_configs: [{{ targets: {targets:?} }}] }}]"
        );
        write("prometheus.yaml", config).expect("a file");
        let address = format!("127.0.0.1:{}", free_port());
        let process = Command::new(program)
            .args(["--config.file=prometheus.yaml", "--storage.tsdb.path=tsdb"])
            .args(["--log.level=error", "--web.listen-address", &address])
            .current_dir(cluster.directory())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn();
        Self {
            address,
            _process: process.expect("Prometheus starts"),
        }
    }

    /// Returns the JSON response to an instant query.
    async fn query(&self, query: &str) -> Result<String, String> {
        let encoded: Vec<_> = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let path = format!("/api/v1/query?query={}", encoded.concat());
        get(&self.address, &path).await
    }

    async fn until_result(&self, query: &str) {
        eventually(async || match self.query(query).await {
            Ok(response) if response.contains("\"value\"") => Ok(()),
            response => Err(format!("{query} returns no series: {response:?}")),
        })
        .await;
    }
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn prometheus_raises_the_alerts_and_fills_the_dashboard_of_a_cluster_in_trouble() {
    let program = tool("prometheus");
    let mut cluster = cluster(3, &["--metrics-names=*"]).await;
    let prometheus = Prometheus::start(&program, &cluster);
    let leader = cluster.leader().await.expect("a leader");
    let member = &cluster.members[leader];
    let (client, address) = (connect(member), member.address());

    let (first, second) = (grant(&client, 600).await, grant(&client, 600).await);
    let (a, b) = (
        enqueue(&client, "a", first).await,
        enqueue(&client, "b", second).await,
    );
    for (lock, lease, outer) in [("b", first, a), ("a", second, b)] {
        let record = nested_wait(lease, outer, enqueue(&client, lock, lease).await);
        ok(member, &format!("put --lease={lease:x} {record} x")).await;
    }
    ok(member, "put blocked/data value").await;
    enqueue(&client, "blocked", grant(&client, 600).await).await;
    ok(member, "queue push idle job").await;
    ok(member, "queue push \"dead\\ job").await;
    ctl(member, "queue pop \"dead\\ --ttl=600 --attempts=1 -- false").await;
    let cron = |name, command| {
        let line = [
            "run",
            "--singleton",
            "--cron=@every 1s",
            name,
            "--",
            command,
        ];
        Background::start(&address, &line)
    };
    let _crons = [cron("--name=good", "true"), cron("--name=bad", "false")];
    let line = [
        "service",
        "register",
        "api",
        "127.0.0.1:1",
        "--check-command=false",
    ];
    let _service = Background::start(&address, &line);
    ok(member, "shard set parts --count=2").await;

    // An increase needs a sample from before it.
    ok(member, "lock crash --ttl=600 -- true").await;
    let scraped = "count(last_over_time(baton_lock_holds_expired_total{lock=\"crash\"}[5m])) == 3";
    prometheus.until_result(scraped).await;
    enqueue(&client, "crash", grant(&client, 1).await).await;
    cluster.members[(leader + 1) % 3].kill();

    let expected = [
        "BatonDeadJobs",
        "BatonDeadlock",
        "BatonHoldsExpiring",
        "BatonLockBlocked",
        "BatonMemberDown",
        "BatonQueueWithoutWorkers",
        "BatonScheduleFailing",
        "BatonServiceUnhealthy",
        "BatonShardsUnowned",
    ];
    for name in expected {
        let query = format!("ALERTS{{alertname={name:?}, alertstate=\"firing\"}}");
        prometheus.until_result(&query).await;
    }
    let alerts = prometheus.query("ALERTS").await.expect("the alerts");
    for name in ["BatonNearlyFull", "BatonCorruptAlarm", "BatonNoSpaceAlarm"] {
        assert!(!alerts.contains(name), "{alerts}");
    }

    let queries = DASHBOARD
        .lines()
        .filter_map(|it| it.trim().strip_prefix("\"expr\": \""));
    let queries: Vec<_> = queries.filter_map(|it| it.strip_suffix("\",")).collect();
    assert_eq!(queries.len(), DASHBOARD.matches("\"expr\"").count());
    for query in queries {
        let query = query.replace("\\\"", "\"").replace("$job", "baton");
        let query = query.replace("$__rate_interval", "1m");
        prometheus.until_result(&query).await;
    }
}
