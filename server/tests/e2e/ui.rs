//! The web UI, in a headless browser.

use baton_proto::v1::HoldRequest;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_test_cluster::process::Member;
use serde_json::json;

use crate::baton;
use crate::browser::Browser;
use crate::support::auth::enable_auth_over_http;
use crate::support::http::{base64, post};
use crate::support::{start_cluster, start_single};

/// A lock name that runs a script if the UI fails to escape it.
const NAME: &str = "<img src=x onerror=alert(1)>";

/// Enqueues a session for the lock, as etcd clients do.
async fn enqueue(member: &Member, session: u8) {
    let lease = json!({ "ID": session, "TTL": 600 }).to_string();
    let granted = post(member, "/v3/lease/grant", "", &lease).await;
    assert_eq!(granted.status, 200, "{granted:?}");
    let key = base64(&format!("{NAME}/{session:x}"));
    let entry = json!({ "key": key, "lease": session }).to_string();
    let put = post(member, "/v3/kv/put", "", &entry).await;
    assert_eq!(put.status, 200, "{put:?}");
}

#[tokio::test]
async fn the_ui_shows_holders_waiters_and_barriers() {
    let Some(mut browser) = Browser::start().await else {
        return;
    };
    let cluster = start_single().await;
    let member = &cluster.members[0];
    browser.open(&format!("{}/ui/#/locks", member.url())).await;
    browser
        .until("document.body.innerText.includes('No lock is held.')")
        .await;

    enqueue(member, 0xa).await;
    let link = format!("[...document.links].find(link => link.textContent === '{NAME}')");
    browser.until(&link).await;
    let images = "document.querySelectorAll('main img').length";
    assert_eq!(browser.evaluate(images).await, 0);

    browser.evaluate(&format!("{link}.click()")).await;
    enqueue(member, 0xb).await;
    let queue_is = |sessions: &str| {
        format!(
            "[...document.querySelectorAll('tbody th')].map(who => who.textContent).join() === '{sessions}'"
        )
    };
    browser.until(&queue_is("session a,session b")).await;
    let revoked = post(member, "/v3/lease/revoke", "", r#"{"ID":10}"#).await;
    assert_eq!(revoked.status, 200, "{revoked:?}");
    browser.until(&queue_is("session b")).await;

    browser
        .evaluate("location.hash = '#/barrier/gate', null")
        .await;
    let shows = |text: &str| format!("document.body.innerText.includes('{text}')");
    browser.until(&shows("gate is open")).await;
    let closed = post(member, "/v1/barrier/close", "", r#"{"barrier":"gate"}"#).await;
    assert_eq!(closed.status, 200, "{closed:?}");
    browser.until(&shows("gate is closed")).await;
}

#[tokio::test]
async fn the_ui_shows_and_releases_semaphore_permits() {
    let Some(mut browser) = Browser::start().await else {
        return;
    };
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let two = HoldRequest {
        what: Some(What::Semaphore("imports".to_owned())),
        permits: 2,
        limit: 3,
        ..HoldRequest::default()
    };
    let mut baton = BatonClient::new(member.client().channel());
    let held = baton.hold(two).await.expect("a stream");
    browser.open(&format!("{}/ui/#/locks", member.url())).await;
    let shows = |text: &str| format!("document.body.innerText.includes('{text}')");
    browser.until(&shows("2 of 3")).await;
    browser
        .evaluate("location.hash = '#/semaphore/imports', null")
        .await;

    for button in [".actions button", "dialog .danger"] {
        let button = format!("document.querySelector('{button}')");
        browser.until(&button).await;
        browser.evaluate(&format!("{button}.click()")).await;
    }
    browser.until(&shows("0 of 3 permits are taken")).await;
    drop(held);
}

#[tokio::test]
async fn a_user_can_sign_in_to_the_ui() {
    let Some(mut browser) = Browser::start().await else {
        return;
    };
    let cluster = start_cluster(&baton().flag("--bcrypt-cost=4"), 1).await;
    let member = &cluster.members[0];
    enable_auth_over_http(member).await;
    browser.open(&format!("{}/ui/", member.url())).await;
    browser.until("document.forms.length === 1").await;
    for (password, seen) in [
        (
            "2",
            "document.body.innerText.includes('authentication failed')",
        ),
        (
            "1",
            "document.querySelector('tbody')?.innerText.includes('Leader')",
        ),
    ] {
        let fill = format!(
            "(() => {{
                const [form] = document.forms
                form.elements.name.value = 'root'
                form.elements.password.value = '{password}'
                form.requestSubmit()
            }})()"
        );
        browser.evaluate(&fill).await;
        browser.until(seen).await;
    }
}
