//! Tests of the HTTP endpoints against a fake member.

use baton_proto::log::LogId;
use batond_base::cluster_version::ClusterVersion;
use batond_base::telemetry::metrics::ScrapeValues;

use super::*;

/// A fake member. Tests start from a healthy one and inject faults.
struct FakeMember {
    phase: Phase,
    facts: ScrapeValues,
    local_read: Result<(), String>,
    linearizable_read: Result<(), String>,
    cors: Vec<String>,
    hosts: Vec<String>,
    /// The source address of requests.
    client: &'static str,
}

impl FakeMember {
    fn healthy() -> Self {
        Self {
            phase: Phase::Serving,
            facts: ScrapeValues {
                member_id: 1,
                leader: 1,
                cluster_version: ClusterVersion::parse("3.7"),
                level: 2,
                ..ScrapeValues::default()
            },
            local_read: Ok(()),
            linearizable_read: Ok(()),
            cors: Vec::new(),
            hosts: Vec::new(),
            client: "127.0.0.1:50000",
        }
    }

    fn with_alarm(name: &'static str) -> Self {
        let mut member = Self::healthy();
        member.facts.refusing.push(name);
        member
    }

    async fn send(&self, request: http::request::Builder) -> (http::response::Parts, String) {
        self.send_to(Paths::Client, request).await
    }

    async fn send_to(
        &self,
        paths: Paths,
        request: http::request::Builder,
    ) -> (http::response::Parts, String) {
        let (facts, local, linearizable) = (
            self.facts.clone(),
            self.local_read.clone(),
            self.linearizable_read.clone(),
        );
        let phase = self.phase;
        let probe = Probe {
            phase: Box::new(move || phase),
            refusal: Box::new(|_| Box::pin(async { None })),
            facts: Box::new(move || facts.clone()),
            recipe_metrics: Box::new(|| Box::pin(async { String::new() })),
            local_read: Box::new(move || local.clone()),
            linearizable_read: Box::new(move || {
                let result = linearizable.clone();
                Box::pin(async move { result })
            }),
            members: Box::new(|| {
                vec![Member {
                    id: 1,
                    name: "a".to_owned(),
                    peer_ur_ls: vec!["http://a:1".to_owned()],
                    client_ur_ls: vec!["http://a:2".to_owned()],
                    ..Member::default()
                }]
            }),
            state_hashes: Box::new(|from| {
                let all = (1..=3).map(|index| StateHash {
                    id: LogId { term: 2, index },
                    hash: index << 60 | 0xabc,
                });
                all.filter(|hash| hash.id.index >= from).collect()
            }),
        };
        let (_, metrics) = Metrics::local();
        let http = Http::new(probe, metrics, self.cors.clone(), self.hosts.clone());
        let body = RequestBody::default().sent_from(self.client.parse().ok());
        let request = request.body(body).unwrap();
        let response = http.handle(paths, request).await;
        let (parts, body) = response.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        (parts, String::from_utf8(body.to_vec()).unwrap())
    }

    /// Whether a request is served. `head` is a method and `name=value` headers, between spaces.
    async fn serves(&self, head: &str) -> bool {
        let (parts, _) = self.send(request(head, "/version")).await;
        parts.status != 403
    }

    async fn get(&self, path: &str) -> (u16, String) {
        let (parts, body) = self.send(Request::get(path)).await;
        (parts.status.as_u16(), body)
    }
}

fn request(head: &str, path: &str) -> http::request::Builder {
    let mut words = head.split_whitespace();
    let request = Request::builder().method(words.next().unwrap()).uri(path);
    let headers = words.map(|word| word.split_once('=').unwrap());
    headers.fold(request, |request, (name, value)| {
        request.header(name, value)
    })
}

#[tokio::test]
async fn health_succeeds_on_a_healthy_member() {
    let (parts, body) = FakeMember::healthy().send(Request::get("/health")).await;
    assert_eq!(parts.status, 200);
    assert_eq!(body, r#"{"health":"true","reason":""}"#);
    assert_eq!(parts.headers["content-type"], "text/plain; charset=utf-8");
}

#[tokio::test]
async fn health_fails_with_the_first_reason() {
    let mut no_leader = FakeMember::healthy();
    no_leader.facts.leader = 0;
    let mut no_read = FakeMember::healthy();
    no_read.linearizable_read = Err("etcdserver: leader changed".to_owned());
    for (member, reason) in [
        (FakeMember::with_alarm("NOSPACE"), "ALARM NOSPACE"),
        (FakeMember::with_alarm("CORRUPT"), "ALARM CORRUPT"),
        (no_leader, "RAFT NO LEADER"),
        (no_read, "RANGE ERROR:etcdserver: leader changed"),
    ] {
        let (status, body) = member.get("/health").await;
        assert_eq!(status, 503);
        assert_eq!(
            body,
            format!("{{\"health\":\"false\",\"reason\":\"{reason}\"}}\n")
        );
    }
}

#[tokio::test]
async fn health_ignores_excluded_alarms() {
    let path = "/health?exclude=CORRUPT&exclude=NOSPACE";
    assert_eq!(FakeMember::with_alarm("NOSPACE").get(path).await.0, 200);
}

#[tokio::test]
async fn serializable_health_needs_no_leader() {
    let mut member = FakeMember::healthy();
    member.facts.leader = 0;
    member.linearizable_read = Err("no".to_owned());
    assert_eq!(member.get("/health?serializable=true").await.0, 200);
}

#[tokio::test]
async fn a_full_store_is_alive_and_ready() {
    let member = FakeMember::with_alarm("NOSPACE");
    assert_eq!(member.get("/livez").await, (200, "ok\n".to_owned()));
    assert_eq!(member.get("/readyz").await, (200, "ok\n".to_owned()));
}

#[tokio::test]
async fn readiness_passes_only_while_the_member_serves_whatever_the_method() {
    for phase in [Phase::Starting, Phase::Serving, Phase::Stopping] {
        let mut member = FakeMember::healthy();
        member.phase = phase;
        assert_eq!(member.get("/livez").await.0, 200);
        let verdict = if phase == Phase::Serving { 200 } else { 503 };
        for (method, status) in [("GET", verdict), ("OPTIONS", verdict), ("HEAD", 405)] {
            for path in ["/health", "/readyz", "/readyz/non_learner"] {
                for port in [Paths::Client, Paths::Monitoring] {
                    let request = Request::builder().method(method).uri(path);
                    let (parts, _) = member.send_to(port, request).await;
                    assert_eq!(parts.status, status, "{phase:?} {port:?} {method} {path}");
                }
            }
        }
    }
}

#[tokio::test]
async fn verbose_output_lists_each_check() {
    let (status, body) = FakeMember::healthy().get("/livez?verbose").await;
    assert_eq!(
        (status, body.as_str()),
        (200, "[+]serializable_read ok\nok\n")
    );
}

#[tokio::test]
async fn a_failed_check_reports_its_reason_and_lists_the_other_checks() {
    let member = FakeMember::with_alarm("CORRUPT");
    let (parts, body) = member.send(Request::get("/readyz")).await;
    assert_eq!(parts.status, 503);
    assert_eq!(parts.headers["x-content-type-options"], "nosniff");
    assert!(body.contains("[-]data_corruption failed: alarm activated: CORRUPT\n"));
    assert!(body.contains("[+]linearizable_read ok\n"));
}

#[tokio::test]
async fn a_failed_read_check_reports_the_read_error() {
    let mut member = FakeMember::healthy();
    member.linearizable_read = Err("etcdserver: request timed out".to_owned());
    let (status, body) = member.get("/readyz/linearizable_read").await;
    assert_eq!(status, 503);
    let expected = "[-]linearizable_read failed: etcdserver: request timed out\n\n";
    assert_eq!(body, expected);
}

#[tokio::test]
async fn excluded_checks_are_skipped() {
    let member = FakeMember::with_alarm("CORRUPT");
    let path = "/readyz?exclude=data_corruption&exclude=nonsense";
    assert_eq!(member.get(path).await.0, 200);
}

#[tokio::test]
async fn each_check_has_its_own_path() {
    let mut learner = FakeMember::healthy();
    learner.facts.is_learner = true;
    assert_eq!(learner.get("/readyz/non_learner").await.0, 503);
    assert_eq!(learner.get("/readyz/serializable_read").await.0, 200);
    assert_eq!(learner.get("/livez/serializable_read").await.0, 200);
    assert_eq!(learner.get("/livez/non_learner").await.0, 404);
}

#[tokio::test]
async fn version_reports_the_emulated_etcd_version() {
    let (parts, body) = FakeMember::healthy().send(Request::get("/version")).await;
    assert_eq!(parts.headers["content-type"], "application/json");
    assert_eq!(
        body,
        r#"{"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0","level":2}"#
    );
}

#[tokio::test]
async fn a_cluster_that_never_had_a_leader_has_no_version() {
    let mut member = FakeMember::healthy();
    member.facts.cluster_version = None;
    let (_, body) = member.get("/version").await;
    assert!(body.contains(r#""etcdcluster":"not_decided","storage":"unknown""#));
}

#[tokio::test]
async fn methods_other_than_get_are_rejected() {
    for path in [
        "/health",
        "/livez",
        "/readyz",
        "/version",
        "/metrics",
        "/debug/vars",
        "/debug/state-hashes",
    ] {
        let (parts, body) = FakeMember::healthy().send(Request::post(path)).await;
        assert_eq!(parts.status, 405, "{path}");
        assert_eq!(parts.headers["allow"], "GET");
        assert_eq!(body, "Method Not Allowed\n");
    }
}

#[tokio::test]
async fn an_unknown_path_is_not_found() {
    let (status, body) = FakeMember::healthy().get("/v2/keys").await;
    assert_eq!((status, body.as_str()), (404, "404 page not found\n"));
}

#[tokio::test]
async fn vars_are_json() {
    let (_, body) = FakeMember::healthy().get("/debug/vars").await;
    let vars: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!(vars["raft.status"]["raftState"], "StateLeader");
}

#[tokio::test]
async fn state_hashes_start_at_the_requested_index() {
    let member = FakeMember::healthy();
    let (_, body) = member.get("/debug/state-hashes").await;
    let all: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!(all["hashes"].as_array().unwrap().len(), 3);
    let (_, body) = member.get("/debug/state-hashes?from=3").await;
    let last = r#"{"hashes":[{"hash":"3000000000000abc","index":3,"term":2}],"member":"1"}"#;
    assert_eq!(body.trim_end(), last);
    assert_eq!(member.get("/debug/state-hashes?from=x").await.0, 400);
}

const FOREIGN: [&str; 9] = [
    "POST host=me:1 origin=http://b",
    "POST host=me:1 origin=http://me:2",
    "POST host=me:1 origin=null",
    "OPTIONS host=me:1 origin=http://b access-control-request-headers=baton-same-origin",
    "GET host=me:1 origin=http://b upgrade=websocket",
    "GET host=me:1 origin=file:// upgrade=websocket",
    "GET host=localhost:1 sec-fetch-site=cross-site sec-fetch-mode=no-cors",
    "POST host=localhost:1 origin=http://b sec-fetch-site=cross-site sec-fetch-mode=navigate",
    "POST host=me origin=http://me sec-fetch-site=same-site",
];

const REBOUND: [&str; 5] = [
    "POST host=evil:1 origin=http://evil:1",
    "POST host=evil:1 origin=https://evil:1",
    "POST host=evil:1 origin=null baton-same-origin=1",
    "GET host=evil:1 accept-language=en user-agent=Mozilla/5.0",
    "GET host=evil:1 origin=http://evil:1 upgrade=websocket user-agent=Mozilla/5.0",
];

/// CVE-2018-1098: cross-site request forgery.
#[tokio::test]
async fn a_foreign_or_rebound_page_is_refused_on_every_listener_and_route() {
    let mut member = FakeMember::healthy();
    for cors in [Vec::new(), vec!["http://other".to_owned()]] {
        member.cors = cors;
        for head in FOREIGN.into_iter().chain(REBOUND) {
            for paths in [Paths::Client, Paths::Monitoring, Paths::Peer] {
                // Every page may read the static files of the web UI.
                let is_open = |path: &&str| *path == "/ui" && head.starts_with("GET");
                for path in page_paths(paths).chain(MOUNTS).filter(|it| !is_open(it)) {
                    let (parts, body) = member.send_to(paths, request(head, path)).await;
                    assert_eq!(parts.status, 403, "{paths:?} {path} {head}");
                    assert!(body.contains("--cors"), "{body}");
                }
            }
        }
    }
}

#[tokio::test]
async fn a_wildcard_in_cors_allows_every_page() {
    let mut member = FakeMember::healthy();
    member.cors = vec!["*".to_owned()];
    for head in FOREIGN.into_iter().chain(REBOUND) {
        let (parts, _) = member.send(request(head, "/version")).await;
        assert_eq!(parts.headers["access-control-allow-origin"], "*", "{head}");
    }
}

#[tokio::test]
async fn listed_origins_and_members_may_read_responses() {
    let mut member = FakeMember::healthy();
    member.cors = vec!["http://Listed/".to_owned()];
    for origin in ["http://listed", "http://a:2"] {
        let preflight = Request::options("/v3/kv/put").header("origin", origin);
        let (parts, _) = member.send(preflight).await;
        assert_eq!(parts.status, 200);
        assert_eq!(parts.headers["access-control-allow-origin"], origin);
    }
}

#[tokio::test]
async fn the_web_ui_is_served_directly_and_through_tunnels_and_proxies() {
    for head in [
        "GET host=localhost:1 sec-fetch-site=cross-site sec-fetch-mode=navigate",
        "POST host=localhost:9 origin=http://localhost:9 sec-fetch-site=same-origin",
        "POST host=[::1]:9 origin=http://[::1]:9",
        "POST host=a:2 origin=http://a:2",
        "POST host=proxy origin=http://proxy",
        "POST host=proxy:9 origin=https://proxy:9 sec-fetch-site=same-origin",
        "POST host=upstream origin=https://proxy sec-fetch-site=same-origin",
        "POST host=127.0.0.1:1 origin=http://proxy baton-same-origin=1",
        "POST host=upstream:1 origin=http://proxy baton-same-origin=1",
        "GET host=upstream origin=https://proxy x-forwarded-host=proxy upgrade=websocket",
    ] {
        assert!(FakeMember::healthy().serves(head).await, "{head}");
    }
}

#[tokio::test]
async fn the_scripts_of_the_web_ui_load_through_a_proxy_that_replaces_the_host() {
    let script = request("GET host=127.0.0.1:1 origin=http://proxy", "/ui/main.js");
    assert_ne!(FakeMember::healthy().send(script).await.0.status, 403);
}

#[tokio::test]
async fn a_rebound_page_that_changes_its_agent_reads_no_v2_keys() {
    let head = "GET host=evil:1 user-agent=node accept-language=*";
    let (parts, _) = FakeMember::healthy().send(request(head, "/v2/keys")).await;
    assert_eq!(parts.status, 403);
}

#[tokio::test]
async fn programs_are_served_under_any_name() {
    for head in [
        "POST host=any:1",
        "POST host=any:1 user-agent=node accept-language=*",
        "GET host=any:1 user-agent=node accept-language=*",
        "GET host=any:1 user-agent=Mozilla/5.0",
        "GET host=any:1 origin=http://any:1 upgrade=websocket",
        "GET host=any:1 origin=http://localhost/ upgrade=websocket",
    ] {
        assert!(FakeMember::healthy().serves(head).await, "{head}");
    }
}

#[tokio::test]
async fn a_browser_may_use_any_name_from_another_machine_and_a_listed_one_from_this() {
    let mut members = [(); 3].map(|()| FakeMember::healthy());
    members[0].client = "192.0.2.1:50000";
    members[1].cors = vec!["http://name:1".to_owned()];
    members[2].hosts = vec!["name".to_owned()];
    for member in members {
        let read = "GET host=name:1 accept-language=en user-agent=Mozilla/5.0";
        assert!(member.serves(read).await);
        assert!(member.serves("POST host=name:1 origin=http://name:1").await);
    }
}

/// CVE-2018-1099: DNS rebinding.
#[tokio::test]
async fn an_unlisted_host_is_rejected() {
    let mut member = FakeMember::healthy();
    member.hosts = vec!["localhost".to_owned()];
    let to = |host| Request::get("/version").header("host", host);
    assert_eq!(member.send(to("localhost:2379")).await.0.status, 200);
    let (parts, body) = member.send(to("evil.example:2379")).await;
    assert_eq!(parts.status, 421);
    assert!(body.contains("CVE-2018-5702"));
}

#[tokio::test]
async fn the_peer_port_serves_members_but_not_client_paths() {
    let member = FakeMember::healthy();
    let get = |path| member.send_to(Paths::Peer, Request::get(path));
    let (_, body) = get("/members").await;
    assert_eq!(
        body,
        "[{\"clientURLs\":[\"http://a:2\"],\"id\":1,\"name\":\"a\",\"peerURLs\":[\"http://a:1\"]}]\n"
    );
    assert_eq!(get("/version").await.0.status, 200);
    assert_eq!(get("/metrics").await.0.status, 404);
}
