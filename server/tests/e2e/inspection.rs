//! The overview, list and describe calls.

use std::time::Duration;

use baton_recipes_core::wait_queue::keys::nested_wait;
use baton_snapshot::LastBackup;
use baton_test_cluster::certificates::Authority;
use baton_test_cluster::process::{Cluster, Member};
use serde_json::{Value, json};

use crate::baton;
use crate::support::auth::AuthServer;
use crate::support::http::{base64, metrics, post, value};
use crate::support::{Fixture, start_cluster, start_single, until};

/// A JSON client of one member, with an optional auth token.
struct Api<'a>(&'a Member, &'a str);

impl Api<'_> {
    async fn try_call(&self, path: &str, request: Value) -> (u16, Value) {
        let headers = match self.1 {
            "" => String::new(),
            token => format!("Authorization: {token}\r\n"),
        };
        let page = post(self.0, path, &headers, &request.to_string()).await;
        (page.status, serde_json::from_str(&page.body).expect("JSON"))
    }

    async fn call(&self, path: &str, request: Value) -> Value {
        let (status, response) = self.try_call(path, request).await;
        assert_eq!(status, 200, "{path}: {response}");
        response
    }

    async fn session(&self, label: &str) -> Value {
        let request = json!({"ttl_ms": 300_000, "label": label});
        self.call("/v1/session/open", request).await["session"].clone()
    }

    /// Holds or waits for a resource with a new session, and returns that session.
    async fn acquire(&self, label: &str, mut request: Value) -> Value {
        let session = self.session(label).await;
        (request["session"], request["id"]) = (session.clone(), json!(1));
        self.call("/v1/session/acquire", request).await;
        session
    }

    /// Writes a key as an etcd client would, with a lease unless `lease` is 0.
    async fn put(&self, key: &str, value: &str, lease: u64) {
        if lease != 0 {
            let grant = json!({"ID": lease, "TTL": 300});
            self.try_call("/v3/lease/grant", grant).await;
        }
        let put = json!({"key": base64(key), "value": base64(value), "lease": lease});
        self.call("/v3/kv/put", put).await;
    }

    /// Makes each of two leases hold one of two locks and wait, inside it, for the other.
    async fn deadlock(&self, [a, b]: [&str; 2], [first, second]: [u64; 2]) {
        for (lock, lease) in [(a, first), (b, second), (b, first), (a, second)] {
            self.put(&format!("{lock}/{lease:x}"), "", lease).await;
        }
        let read = self.call("/v3/kv/range", json!({"key": base64(a)})).await;
        let last: i64 = read["header"]["revision"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap();
        for (lease, own) in [(first, last - 1), (second, last)] {
            self.put(&nested_wait(lease as i64, own - 2, own), "", lease)
                .await;
        }
    }

    /// Returns each problem as its severity, kind and resource, without any grace period.
    async fn problems(&self) -> Vec<String> {
        let request = json!({"long_hold_ms": 0, "backlog_ms": 0});
        let overview = self.call("/v1/overview", request).await;
        let line = |it: &Value| {
            let text = |value: &Value, default| value.as_str().unwrap_or(default).to_owned();
            let (severity, kind) = (text(&it["severity"], "WARNING"), text(&it["kind"], ""));
            format!("{severity} {kind} {}", text(&it["resource"]["name"], "-"))
        };
        entries(&overview["problems"]).iter().map(line).collect()
    }

    async fn until_problem(&self, expected: &str) {
        let is_listed = async || self.problems().await.iter().any(|it| it == expected);
        until(expected, is_listed).await;
    }

    /// Returns the field at `pointer` of each entry of a list, requesting one entry at a time.
    async fn pages(&self, path: &str, mut request: Value, list: &str, pointer: &str) -> Vec<Value> {
        let mut all = Vec::new();
        request["most"] = json!(1);
        loop {
            let page = self.call(path, request.clone()).await;
            all.extend(column(&page[list], pointer));
            request["after"] = page["next"].clone();
            if page["next"].is_null() {
                return all;
            }
        }
    }

    async fn lock_names(&self, request: Value) -> Vec<Value> {
        self.pages("/v1/lock/list", request, "locks", "/resource/name")
            .await
    }
}

fn entries(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn column(list: &Value, pointer: &str) -> Vec<Value> {
    let cell = |entry: &Value| entry.pointer(pointer).cloned().unwrap_or_default();
    entries(list).iter().map(cell).collect()
}

#[tokio::test]
async fn a_cluster_with_an_election_and_a_free_running_lock_has_no_problems() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    for label in ["leader", "standby"] {
        api.acquire(label, json!({"election": "main", "value": label}))
            .await;
    }
    api.acquire("holder", json!({"lock": "job"})).await;
    assert_eq!(api.problems().await, [""; 0]);
}

#[tokio::test]
async fn the_overview_lists_each_problem_once_and_the_most_severe_first() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    api.deadlock(["a", "b"], [1, 2]).await;
    api.put("blocked/data", "", 0).await;
    api.put("blocked/3", "", 3).await;
    for lease in [4, 5] {
        api.put(&format!("valued/{lease}"), "host", lease).await;
        api.acquire("app", json!({"lock": "slow", "value": "host"}))
            .await;
    }
    let failing = json!({"service": "mail", "instance": {"address": "a:1", "status": "FAILING"}});
    api.acquire("mail", failing).await;
    api.call(
        "/v1/shards/set",
        json!({"group": "orders", "config": {"count": 2}}),
    )
    .await;
    api.call(
        "/v1/queue/push",
        json!({"queue": "idle", "text": "job", "key": "k"}),
    )
    .await;
    assert_eq!(
        api.problems().await,
        [
            "CRITICAL DEADLOCK a",
            "CRITICAL LOCK_BLOCKED blocked",
            "CRITICAL SERVICE_UNHEALTHY mail",
            "CRITICAL UNOWNED_SHARDS orders",
            "WARNING NO_WORKERS idle",
            "WARNING LONG_HOLD slow",
            "NOTICE LONG_HOLD valued",
        ]
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn the_overview_reports_a_lost_quorum_and_the_members_that_are_down() {
    let mut fixture = Fixture::of(3).await;
    for member in &fixture.cluster.members {
        let is_healthy = async || Api(member, "").problems().await.is_empty();
        until("a healthy cluster has no problems", is_healthy).await;
    }
    let members = &mut fixture.cluster.members;
    members[1..].iter_mut().for_each(|member| member.kill());
    let down = |at: usize| format!("WARNING MEMBER_UNREACHABLE {}", members[at].name());
    let expected = ["CRITICAL NO_QUORUM -".to_owned(), down(1), down(2)];
    assert_eq!(Api(&members[0], "").problems().await, expected);
}

/// Opens a session, and returns the body of a renewal that has seen a revision far ahead.
async fn renewal_ahead(api: &Api<'_>) -> Value {
    let request = json!({"ttl_ms": 300_000});
    let opened = api.call("/v1/session/open", request).await;
    json!({
        "session": opened["session"],
        "cluster_incarnation": opened["cluster_incarnation"],
        "seen_revision": 1_000_000,
    })
}

/// Renews until the call fails, which takes a read barrier that is in time.
async fn until_refused(api: &Api<'_>, renewal: &Value) {
    let is_refused = async || api.try_call("/v1/session/renew", renewal.clone()).await.0 == 404;
    until("a refused renewal", is_refused).await;
}

#[tokio::test]
async fn a_session_that_is_ahead_of_the_cluster_is_a_critical_problem_on_every_member() {
    let cluster = start_cluster(&baton(), 3).await;
    let api = Api(&cluster.members[0], "");
    until_refused(&api, &renewal_ahead(&api).await).await;
    let other = Api(&cluster.members[1], "");
    other.until_problem("CRITICAL ROLLED_BACK -").await;
    let page = metrics(&cluster.members[0]).await;
    assert!(page.contains("\nbaton_rollback_detected 1\n"), "{page}");
}

#[tokio::test]
async fn a_session_that_was_opened_in_the_lost_writes_reveals_the_rollback() {
    let cluster = start_cluster(&baton(), 1).await;
    let api = Api(&cluster.members[0], "");
    let mut renewal = renewal_ahead(&api).await;
    renewal["session"] = json!(7);
    until_refused(&api, &renewal).await;
    api.until_problem("CRITICAL ROLLED_BACK -").await;
}

#[tokio::test]
async fn a_session_that_is_ahead_changes_neither_the_revision_nor_other_sessions() {
    let cluster = start_cluster(&baton(), 1).await;
    let api = Api(&cluster.members[0], "");
    let mut honest = renewal_ahead(&api).await;
    let lying = renewal_ahead(&api).await;
    let read = api.call("/v3/kv/range", json!({"key": base64("k")})).await;
    until_refused(&api, &lying).await;
    honest["seen_revision"] = read["header"]["revision"].clone();
    api.call("/v1/session/renew", honest).await;
    let after = api.call("/v3/kv/range", json!({"key": base64("k")})).await;
    assert_eq!(after["header"]["revision"], read["header"]["revision"]);
}

#[tokio::test]
async fn a_revision_of_another_incarnation_is_ignored() {
    let cluster = start_cluster(&baton(), 1).await;
    let api = Api(&cluster.members[0], "");
    let mut renewal = renewal_ahead(&api).await;
    renewal["cluster_incarnation"] = json!(1);
    api.call("/v1/session/renew", renewal).await;
    let page = metrics(&cluster.members[0]).await;
    assert!(page.contains("\nbaton_rollback_detected 0\n"), "{page}");
}

#[tokio::test]
async fn the_waits_of_a_recovery_are_one_notice_and_no_session() {
    let cluster = start_cluster(&baton(), 1).await;
    let api = Api(&cluster.members[0], "");
    api.put("baton.recovery/orders", "", 7).await;
    api.put("baton.recovery/baton.recipes/queue/q", "", 8).await;
    let overview = api.call("/v1/overview", json!({})).await;
    let mut waits = entries(&overview["problems"]).to_vec();
    waits.retain(|it| it["kind"] == "RECOVERY_WAIT");
    assert_eq!(waits.len(), 1, "{overview}");
    assert_eq!(waits[0]["severity"], "NOTICE");
    let message = waits[0]["message"].as_str().unwrap();
    let expected = r#"on 2 resources, including "baton.recipes/queue/q", "orders""#;
    assert!(message.ends_with(expected), "{message}");
    let listed = api.call("/v1/session/list", json!({})).await;
    assert!(entries(&listed["sessions"]).is_empty(), "{listed}");
}

#[tokio::test]
async fn a_member_that_is_down_reduces_the_failure_tolerance() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let tolerates = async |member: &Member, failures: u64| {
        let overview = Api(member, "").call("/v1/overview", json!({})).await;
        let page = metrics(member).await;
        overview["has_quorum"] == true
            && overview["failure_tolerance"] == failures
            && page.contains(&format!("\nbaton_cluster_failure_tolerance {failures}\n"))
            && page.contains("\nbaton_cluster_expected_voters 3\n")
    };
    until("tolerance 1", async || {
        tolerates(&cluster.members[0], 1).await
    })
    .await;
    cluster.members[2].kill();
    until("tolerance 0", async || {
        tolerates(&cluster.members[0], 0).await
    })
    .await;
}

#[tokio::test]
async fn an_anonymous_caller_learns_nothing_while_there_is_a_quorum() {
    let server = AuthServer::start(&[]).await;
    let anonymous = Api(&server.cluster.members[0], "");
    assert_eq!(anonymous.call("/v1/quorum", json!({})).await, json!({}));
}

#[tokio::test]
async fn the_expired_certificate_of_another_member_is_a_problem() {
    let authority = Authority::new().unwrap();
    let identity = authority.certify_until("m", &["127.0.0.1"], 2001).unwrap();
    let mut cluster = Cluster::new(&baton(), 2).unwrap();
    let url = cluster.members[1].url();
    let flags = [
        format!(
            "--listen-client-urls={url},{}",
            url.replace("http", "https")
        ),
        format!("--cert-file={}", identity.certificate.display()),
        format!("--key-file={}", identity.key.display()),
    ];
    cluster.members[0].start_with(&flags[..0]).unwrap();
    cluster.members[1].start_with(&flags).unwrap();
    cluster.ready().await.unwrap();
    let api = Api(&cluster.members[0], "");
    api.until_problem("CRITICAL CERTIFICATE_EXPIRING m1").await;
}

#[tokio::test]
async fn keys_that_fill_the_memory_limit_are_a_problem() {
    let cluster = start_cluster(&baton().flag("--memory-limit-bytes=4194304"), 1).await;
    let member = &cluster.members[0];
    let (client, mut key) = (member.client(), "k".repeat(100_000));
    while client.put(key.clone(), "").await.is_ok() {
        key.push('k');
    }
    Api(member, "")
        .until_problem("CRITICAL MEMORY_FULL m0")
        .await;
}

#[tokio::test]
async fn a_quota_that_has_refused_a_write_is_a_problem_until_it_is_raised() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    let quota = |bytes: u64| json!({"prefix": "a/", "max_bytes": bytes});
    api.call("/v1/quota/set", quota(5)).await;
    let client = cluster.members[0].client();
    client.put("a/key", "value").await.unwrap_err();
    api.until_problem("WARNING QUOTA_EXCEEDED a/").await;
    api.call("/v1/quota/set", quota(500)).await;
    until("no problems", async || api.problems().await.is_empty()).await;
}

#[tokio::test]
async fn a_user_sees_no_problems_of_other_quotas() {
    let server = AuthServer::start(&[]).await;
    let member = &server.cluster.members[0];
    let (root, user) = (Api(member, &server.root), Api(member, &server.user));
    let login = json!({"name": "busy", "password": "secret"});
    root.call("/v3/auth/user/add", login.clone()).await;
    let token = root.call("/v3/auth/authenticate", login).await["token"].take();
    for quota in [
        json!({"prefix": "secret/", "max_keys": 1}),
        json!({"user": "busy", "rate": 1}),
    ] {
        root.call("/v1/quota/set", quota).await;
    }
    root.put("secret/a", "", 0).await;
    let busy = Api(member, token.as_str().unwrap());
    while busy.try_call("/v1/quota/list", json!({})).await.0 == 200 {}
    root.until_problem("WARNING QUOTA_EXCEEDED secret/").await;
    root.until_problem("WARNING RATE_LIMITED busy").await;
    assert_eq!(user.problems().await, [""; 0]);
}

#[tokio::test]
async fn a_queue_at_its_capacity_is_a_problem() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    let policy = json!({"queue": "q", "policy": {"capacity": 1}});
    api.call("/v1/queue/policy", policy).await;
    let job = json!({"queue": "q", "text": "job", "delay_ms": 3_600_000});
    api.call("/v1/queue/push", job).await;
    assert_eq!(api.problems().await, ["WARNING QUEUE_FULL q"]);
}

#[tokio::test]
async fn an_overdue_backup_appears_in_the_overview_and_the_metrics() {
    let cluster = start_single().await;
    let (member, hour) = (&cluster.members[0], Duration::from_secs(3600));
    let last = LastBackup {
        time: hour,
        interval: hour,
        revision: 1,
    };
    member
        .client()
        .put(LastBackup::KEY, last.encode())
        .await
        .unwrap();
    assert_eq!(
        Api(member, "").problems().await,
        ["WARNING BACKUP_OVERDUE -"]
    );
    let page = metrics(member).await;
    let limit = value(&page, "baton_backup_age_limit_seconds");
    assert!(value(&page, "baton_backup_age_seconds") > limit);
}

#[tokio::test]
async fn a_first_attempt_becomes_overdue_without_counting_as_a_backup() {
    let cluster = start_single().await;
    let (member, hour) = (&cluster.members[0], Duration::from_secs(3600));
    let record = LastBackup::first_attempt(hour, hour).encode();
    member.client().put(LastBackup::KEY, record).await.unwrap();
    let overview = Api(member, "").call("/v1/overview", json!({})).await;
    assert_eq!(overview["problems"][0]["kind"], "BACKUP_OVERDUE");
    assert_eq!(overview["backup_age_ms"], Value::Null);
    let page = metrics(member).await;
    let limit = value(&page, "baton_backup_age_limit_seconds");
    assert!(value(&page, "baton_backup_age_seconds") > limit);
}

#[tokio::test]
async fn a_failing_schedule_stays_a_problem_while_its_next_job_is_queued() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    let schedule = json!({"queue": "q", "name": "s", "cron": "* * * * * *", "overlap": "FORBID"});
    api.call("/v1/schedule/set", json!({"schedule": schedule}))
        .await;
    let status = async || api.call("/v1/schedule/list", json!({})).await["schedules"][0].clone();
    let finish = async |path: &str, mut request: Value| {
        let taken = api
            .call("/v1/queue/take", json!({"queue": "q", "wait_ms": 30_000}))
            .await;
        request["id"] = taken["jobs"][0]["id"].clone();
        request["fencing_token"] = taken["jobs"][0]["fencing_token"].clone();
        api.call(path, request).await;
    };
    let queued = async || api.call("/v1/queue/stats", json!({"queue": "q"})).await["free"] == "1";
    finish("/v1/queue/fail", json!({"queue": "q", "attempts": 1})).await;
    until("the next job", queued).await;
    assert!(
        api.problems()
            .await
            .contains(&"WARNING SCHEDULE_FAILING s".to_owned())
    );
    finish("/v1/queue/acknowledge", json!({"queue": "q"})).await;
    until("the next job", queued).await;
    let status = status().await;
    assert!(
        status["failures"].is_null() && status["last_success_ms"].is_string(),
        "{status}"
    );
}

#[tokio::test]
async fn each_independent_deadlock_is_reported() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    api.deadlock(["a", "b"], [1, 2]).await;
    api.deadlock(["c", "d"], [3, 4]).await;
    api.put("a/5", "", 5).await;
    let graph = api.call("/v1/waits", json!({})).await;
    assert_eq!(
        column(&graph["deadlocks"], "/edges/0/resource/name"),
        ["a", "c"]
    );
    assert_eq!(entries(&graph["edges"]).len(), 5);
}

#[tokio::test]
#[ignore = "real time"]
async fn only_a_cycle_of_sessions_through_locks_is_a_possible_deadlock() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    // Two sessions each acquire one resource, and then wait for the other's.
    let cross = async |a: Value, b: Value| {
        let sessions = [
            api.acquire("", a.clone()).await,
            api.acquire("", b.clone()).await,
        ];
        for (session, mut request) in sessions.into_iter().zip([b, a]) {
            (request["session"], request["id"]) = (session, json!(2));
            api.call("/v1/session/acquire", request).await;
        }
    };
    let permit = |name, limit| json!({"semaphore": name, "permits": 1, "limit": limit});
    cross(json!({"election": "e"}), json!({"election": "f"})).await;
    cross(json!({"lock": "same"}), json!({"lock": "same"})).await;
    cross(permit("pool", 2), permit("pool", 2)).await;
    api.deadlock(["certain", "nested"], [1, 2]).await;
    cross(json!({"lock": "sdk", "value": "v"}), permit("s", 1)).await;
    for key in ["etcd/3", "other/4", "other/3", "etcd/4"] {
        api.put(key, "", key[key.len() - 1..].parse().unwrap())
            .await;
    }
    api.until_problem("WARNING POSSIBLE_DEADLOCK etcd").await;
    let mut problems = api.problems().await;
    problems.sort();
    assert_eq!(
        problems,
        [
            "CRITICAL DEADLOCK certain",
            "WARNING LONG_HOLD pool",
            "WARNING LONG_HOLD same",
            "WARNING POSSIBLE_DEADLOCK etcd",
            "WARNING POSSIBLE_DEADLOCK sdk",
        ]
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn a_long_wait_queue_does_not_push_another_lock_out_of_the_graph() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    for lease in 1..=502 {
        api.put(&format!("busy/{lease:x}"), "", lease).await;
    }
    for lease in [503, 504] {
        api.put(&format!("quiet/{lease:x}"), "", lease).await;
    }
    let graph = api.call("/v1/waits", json!({})).await;
    let names = column(&graph["edges"], "/resource/name");
    assert_eq!(names[..3], ["busy", "quiet", "busy"]);
    assert_eq!((names.len(), &graph["truncated"]), (500, &json!(true)));
}

#[tokio::test]
async fn locks_are_paginated_ordered_and_found_by_a_waiters_label() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    api.acquire("web-1", json!({"lock": "a"})).await;
    api.acquire("web-2", json!({"lock": "b"})).await;
    api.acquire("Batch-7", json!({"lock": "b"})).await;
    api.call("/v1/semaphore/limit", json!({"semaphore": "a", "limit": 2}))
        .await;
    assert_eq!(api.lock_names(json!({})).await, ["a", "a", "b"]);
    assert_eq!(
        api.lock_names(json!({"order": "WAITERS"})).await,
        ["b", "a", "a"]
    );
    assert_eq!(api.lock_names(json!({"filter": "bATCH"})).await, ["b"]);
    let (status, _) = api.try_call("/v1/lock/list", json!({"after": "x"})).await;
    assert_eq!(status, 400);
}

#[tokio::test]
async fn a_follower_describes_holders_and_waiters_with_their_leases() {
    let mut fixture = Fixture::of(3).await;
    let follower = (fixture.cluster.leader().await.expect("a leader") + 1) % 3;
    let api = Api(&fixture.cluster.members[follower], "");
    for (label, read) in [("a", true), ("b", true), ("c", false)] {
        api.acquire(label, json!({"lock": "job", "read": read}))
            .await;
    }
    api.call("/v1/ask-to-release", json!({"lock": "job"})).await;
    let places = api
        .pages("/v1/lock/describe", json!({"lock": "job"}), "places", "")
        .await;
    let places = Value::Array(places);
    assert_eq!(column(&places, "/label"), ["a", "b", "c"]);
    assert_eq!(column(&places, "/lease/renewing"), [true; 3]);
    for pointer in ["/holds", "/release_requested"] {
        assert_eq!(
            column(&places, pointer),
            [json!(true), json!(true), Value::Null]
        );
    }
}

#[tokio::test]
async fn a_session_shows_what_it_holds_and_waits_for() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    api.acquire("other", json!({"lock": "b"})).await;
    let session = api.acquire("app", json!({"lock": "a"})).await;
    api.call(
        "/v1/session/acquire",
        json!({"session": session, "id": 2, "lock": "b"}),
    )
    .await;
    let info = api
        .call("/v1/session/describe", json!({"session": session}))
        .await;
    assert_eq!(column(&info["uses"], "/resource/name"), ["a", "b"]);
    assert_eq!(column(&info["uses"], "/waits"), [Value::Null, json!(true)]);
    let found = api.pages(
        "/v1/session/list",
        json!({"filter": "APP"}),
        "sessions",
        "/session",
    );
    assert_eq!(found.await, [session]);
}

#[tokio::test]
async fn services_and_groups_are_distinguished_by_their_values() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    api.put("etcd/http://a:1", r#"{"Addr": "http://a:1"}"#, 1)
        .await;
    api.acquire(
        "",
        json!({"service": "mail", "instance": {"address": "a:1"}}),
    )
    .await;
    for member in ["x", "y"] {
        api.acquire("", json!({"group": "workers", "member": member}))
            .await;
    }
    let services = api.pages("/v1/service/list", json!({}), "services", "/service");
    assert_eq!(services.await, ["etcd", "mail"]);
    assert_eq!(
        api.pages("/v1/groups", json!({}), "groups", "/group").await,
        ["workers"]
    );
    let members = api.pages(
        "/v1/group/describe",
        json!({"group": "workers"}),
        "members",
        "/member/member",
    );
    assert_eq!(members.await, ["x", "y"]);
}

#[tokio::test]
async fn a_drained_instance_is_ready_again_after_the_drain_ends() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    api.acquire(
        "",
        json!({"service": "mail", "instance": {"address": "a:1", "id": "a/b"}}),
    )
    .await;
    for (undo, problems) in [
        (false, &["CRITICAL SERVICE_UNHEALTHY mail"][..]),
        (true, &[]),
    ] {
        api.call(
            "/v1/service/drain",
            json!({"service": "mail", "id": "a/b", "undo": undo}),
        )
        .await;
        assert_eq!(api.problems().await, problems);
    }
}

#[tokio::test]
async fn a_narrow_role_sees_only_its_own_resources() {
    let server = AuthServer::start(&[]).await;
    let member = &server.cluster.members[0];
    let (root, user) = (Api(member, &server.root), Api(member, &server.user));
    root.deadlock(["secret/a", "k/b"], [1, 2]).await;
    root.acquire(
        "secret",
        json!({"service": "secret/s", "instance": {"address": "a:1", "status": "FAILING"}}),
    )
    .await;
    root.acquire("secret", json!({"group": "secret/g", "member": "m"}))
        .await;
    root.put("baton.recipes/double-barrier/secret/member/m", "2", 3)
        .await;
    root.call("/v1/queue/push", json!({"queue": "secret", "text": "job"}))
        .await;
    assert_eq!(user.problems().await, ["CRITICAL DEADLOCK k/b"]);
    for list in [
        "overview",
        "waits",
        "lock/list",
        "session/list",
        "service/list",
        "groups",
        "barrier/list",
    ] {
        let path = format!("/v1/{list}");
        assert!(
            root.call(&path, json!({}))
                .await
                .to_string()
                .contains("secret"),
            "{path}"
        );
        let response = user.call(&path, json!({})).await.to_string();
        assert!(!response.contains("secret"), "{path}: {response}");
    }
}

#[tokio::test]
async fn a_survey_finds_every_lock_of_a_lease_with_many_keys() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    api.put("last/2", "", 2).await;
    api.put("first/1", "", 1).await;
    for batch in 0..6 {
        let put =
            |at| json!({"request_put": {"key": base64(&format!("{batch}-{at}/1")), "lease": 1}});
        api.call(
            "/v3/kv/txn",
            json!({"success": (0..100).map(put).collect::<Vec<_>>()}),
        )
        .await;
    }
    assert_eq!(api.call("/v1/lock/list", json!({})).await["total"], "602");
}

#[tokio::test]
async fn the_age_of_the_oldest_job_ignores_claimed_and_delayed_jobs() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    let has_age = async || {
        api.call("/v1/queue/get", json!({"queue": "q"})).await["oldest_age_ms"].is_string()
    };
    api.call(
        "/v1/queue/push",
        json!({"queue": "q", "delay_ms": 3_600_000}),
    )
    .await;
    api.call("/v1/queue/push", json!({"queue": "q"})).await;
    assert!(has_age().await);
    api.call("/v1/queue/take", json!({"queue": "q"})).await;
    assert!(!has_age().await);
}

#[tokio::test]
async fn the_history_pages_backwards() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    api.call("/v1/history/keep", json!({"count": 10})).await;
    for lock in ["a", "b", "c"] {
        api.acquire("", json!({"lock": lock})).await;
    }
    let all = api.call("/v1/history", json!({"newest_first": true})).await;
    assert_eq!(column(&all["holds"], "/lock"), ["c", "b", "a"]);
    let request = json!({"newest_first": true, "after": all["holds"][0]["number"]});
    assert_eq!(
        column(&api.call("/v1/history", request).await["holds"], "/lock"),
        ["b", "a"]
    );
}

#[tokio::test]
async fn a_malformed_semaphore_limit_hides_no_other_resource() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    for label in ["holder", "waiter"] {
        api.acquire(label, json!({"semaphore": "s", "permits": 1, "limit": 1}))
            .await;
    }
    api.acquire("other", json!({"lock": "a"})).await;
    api.put("baton.recipes/semaphore/s/limit", "junk", 0).await;
    assert_eq!(api.lock_names(json!({})).await, ["a", "s"]);
    api.call("/v1/overview", json!({})).await;
    api.call("/v1/session/list", json!({})).await;
}

#[tokio::test]
async fn the_history_tells_a_forced_release_and_a_handover_from_a_release() {
    let cluster = start_single().await;
    let api = Api(&cluster.members[0], "");
    api.call("/v1/history/keep", json!({"count": 10})).await;
    let token = async || {
        api.call("/v1/line", json!({"election": "e"})).await["places"][0]["fencing_token"].clone()
    };
    for label in ["released", "forced", "deposed"] {
        api.acquire(label, json!({"election": "e"})).await;
    }
    let session = api
        .acquire("next", json!({"election": "e", "priority": 1}))
        .await;
    for forced in [false, true] {
        let request = json!({"election": "e", "fencing_token": token().await, "forced": forced});
        api.call("/v1/release", request).await;
    }
    let request = json!({"election": "e", "fencing_token": token().await, "session": session});
    api.call("/v1/hand-over", request).await;
    let history = api.call("/v1/history", json!({"lock": "e"})).await;
    let ends = json!(["RELEASED", "FORCED", "HANDED_OVER", null]);
    assert_eq!(column(&history["holds"], "/end"), entries(&ends));
}

#[tokio::test]
async fn a_caller_may_change_only_what_its_roles_can_write() {
    let server = AuthServer::start(&[]).await;
    let member = &server.cluster.members[0];
    Api(member, &server.root).put("k/a", "", 1).await;
    Api(member, &server.root).put("other", "", 2).await;
    let lock = |name| json!({"resource": {"kind": "LOCK", "name": name}});
    let key = |key| json!({"key": base64(key)});
    let targets = json!({"targets": [
        lock("k/a"), lock("other"), key("k/a"), key("other"), {"session": 1}, {"session": 2},
    ]});
    let user = Api(member, &server.user);
    let expected = json!({
        "readable": [{"key": base64("k/"), "range_end": base64("k0")}],
        "may_change": [true, false, true, false, true, false],
    });
    assert_eq!(user.call("/v1/auth/permissions", targets).await, expected);
}
