//! Quotas on prefixes, queues and request rates, through the HTTP gateway.

use baton_test_cluster::process::Member;
use serde_json::{Value, json};

use crate::support::auth::{authenticate, enable_auth};
use crate::support::http::{base64, metrics, post, value};
use crate::support::{Fixture, acquire, grant, start_member};
use crate::{baton, jobs_next};

async fn call(member: &Member, token: &str, path: &str, body: Value) -> (u16, Value) {
    let headers = match token {
        "" => String::new(),
        token => format!("Authorization: {token}\r\n"),
    };
    let page = post(member, path, &headers, &body.to_string()).await;
    let response = serde_json::from_str(&page.body);
    (page.status, response.unwrap_or_else(|_| panic!("{page:?}")))
}

async fn ok(member: &Member, token: &str, path: &str, body: Value) -> Value {
    let (status, response) = call(member, token, path, body).await;
    assert_eq!(status, 200, "{path}: {response}");
    response
}

#[tokio::test]
async fn follow_ups_leave_the_quota_of_a_schedule_and_its_ticks() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    let quota = json!({"queue": "q", "max_keys": 5});
    ok(member, "", "/v1/quota/set", quota).await;
    jobs_next::push(member, &["source"]).await;
    let mut ack = jobs_next::claim(&jobs_next::call(member, "take", json!({})).await, 0);
    ack["follow_ups"] = vec![json!({"job": {"delay_ms": jobs_next::HOUR_MS}}); 6].into();
    jobs_next::call(member, "acknowledge", ack).await;

    let schedule = json!({"queue": "q", "name": "s", "cron": "* * * * * *", "text": "tick"});
    ok(
        member,
        "",
        "/v1/schedule/set",
        json!({"schedule": schedule}),
    )
    .await;
    let taken = jobs_next::call(member, "take", json!({"wait_ms": 30_000})).await;
    assert_eq!(jobs_next::texts(&taken), ["tick"]);
}

#[tokio::test]
async fn a_full_queue_refuses_pushes_after_a_restart_and_affects_nothing_else() {
    let mut fixture = Fixture::with(&baton().flag("--metrics-names=quota:mail"), 1).await;
    let member = &fixture.cluster.members[0];
    let quota = json!({"queue": "mail", "max_keys": 1});
    ok(member, "", "/v1/quota/set", quota).await;
    let push = || json!({"queue": "mail"});
    ok(member, "", "/v1/queue/push", push()).await;
    fixture.cluster.members[0].kill();
    start_member(&mut fixture.cluster, 0).await;

    let member = &fixture.cluster.members[0];
    let (status, refusal) = call(member, "", "/v1/queue/push", push()).await;
    let message = refusal.to_string();
    assert!(
        status == 429 && message.contains("1 of 1 jobs"),
        "{message}"
    );
    ok(member, "", "/v1/queue/push", json!({"queue": "mail2"})).await;
    let client = member.client();
    acquire(&client, "lock", grant(&client, 600).await).await;

    let page = metrics(member).await;
    for series in [
        r#"baton_quota_limit{kind="queue",name="mail",resource="keys"}"#,
        r#"baton_quota_usage{kind="queue",name="mail",resource="keys"}"#,
        r#"baton_quota_rejections_total{kind="queue",name="mail"}"#,
    ] {
        assert_eq!(value(&page, series), 1.0, "{series}");
    }
    ok(member, "", "/v1/quota/remove", json!({"queue": "mail"})).await;
    assert!(!metrics(member).await.contains(r#"name="mail""#));

    for invalid in [
        json!({"max_keys": 1}),
        json!({"prefix": "a", "queue": "a", "max_keys": 1}),
        json!({"prefix": "a"}),
        json!({"prefix": "a", "rate": 1}),
        json!({"prefix": "baton.recipes/queue/mail/body/", "max_keys": 1}),
        json!({"queue": "a/b", "max_keys": 1}),
        json!({"user": "unknown", "rate": 1}),
    ] {
        let (status, refusal) = call(member, "", "/v1/quota/set", invalid).await;
        assert_eq!(status, 400, "{refusal}");
    }
}

#[tokio::test]
async fn a_rate_limit_spares_renewals_releases_and_other_users() {
    let fixture = Fixture::with(&baton().flag("--metrics-names=quota:both"), 1).await;
    let member = &fixture.cluster.members[0];
    let channel = fixture.client().channel();
    enable_auth(&channel).await;
    let root = authenticate(&channel, "root").await;
    let both = authenticate(&channel, "both").await;
    let reader = authenticate(&channel, "reader").await;
    let [root, both, reader] = [&root, &both, &reader].map(String::as_str);
    let lease = ok(member, both, "/v3/lease/grant", json!({"TTL": 600})).await["ID"].take();
    let lock = json!({"name": base64("k/lock"), "lease": lease});
    let key = ok(member, both, "/v3/lock/lock", lock).await["key"].take();
    for quota in [
        json!({"user": "both", "rate": 1}),
        json!({"prefix": "k/", "max_keys": 9}),
        json!({"prefix": "secret/", "max_keys": 9}),
    ] {
        ok(member, root, "/v1/quota/set", quota).await;
    }

    let get = || json!({"key": base64("k/a")});
    for (token, path, body) in [
        (both, "/v3/lease/keepalive", json!({"ID": lease})),
        (both, "/v3/lock/unlock", json!({"key": key})),
        (both, "/v3/lease/revoke", json!({"ID": lease})),
        (reader, "/v3/kv/range", get()),
    ] {
        while call(member, both, "/v3/kv/range", get()).await.0 != 429 {}
        let response = ok(member, token, path, body).await;
        assert!(response["error"].is_null(), "{path}: {response}");
    }
    let series = r#"baton_quota_rejections_total{kind="user",name="both"}"#;
    let page = metrics(member).await;
    assert_eq!(value(&page, series), 4.0);
    assert!(!page.contains("secret/"));

    let visible = ok(member, reader, "/v1/quota/list", json!({})).await;
    assert_eq!(
        visible["quotas"],
        json!([{"prefix": "k/", "max_keys": "9"}])
    );
}

#[tokio::test]
async fn a_deduplication_key_counts_toward_the_byte_quota() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    ok(
        member,
        "",
        "/v1/quota/set",
        json!({"queue": "mail", "max_bytes": 1000}),
    )
    .await;
    let push = json!({"queue": "mail", "key": "k".repeat(2000)});
    assert_eq!(call(member, "", "/v1/queue/push", push).await.0, 429);
}
