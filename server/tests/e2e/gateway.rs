//! The JSON gateway to the gRPC services.

use baton_test_cluster::programs::etcd;
use futures_util::{SinkExt, StreamExt};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::client_async;
use tonic::body::Body;
use tonic::transport::Endpoint;
use tower::ServiceExt;

use crate::baton;
use crate::support::auth::enable_auth_over_http;
use crate::support::http::{Page, post, send};
use crate::support::{start_cluster, start_single};

/// Paths and request bodies that get the same response from every etcd since 3.4.
const EXCHANGES: &[(&str, &str)] = &[
    ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
    (
        "/v3/kv/put",
        r#"{"key":"Zm9v","value":"YmFy","prev_kv":true}"#,
    ),
    ("/v3/kv/range", r#"{"key":"Zm9v"}"#),
    ("/v3beta/kv/range", r#"{"key":"Zm9v","unknown":[1]}"#),
    (
        "/v3/kv/range",
        r#"{"key":"AA==","range_end":"AA==","limit":"1"}"#,
    ),
    (
        "/v3/kv/range",
        r#"{"key":"Zm9v","count_only":true} and more"#,
    ),
    ("/v3/kv/range", ""),
    (
        "/v3/kv/txn",
        r#"{"compare":[{"target":"CREATE","key":"Zm9v","createRevision":"0"}],"success":[{"requestPut":{"key":"Zm9v"}}],
            "failure":[{"request_range":{"key":"Zm9v"}},{"request_delete_range":{"key":"YmFy"}}]}"#,
    ),
    (
        "/v3/kv/txn",
        r#"{"compare":[{"result":0,"target":1,"key":"Zm9v","TargetUnion":null}],
            "success":[{"Request":{"RequestPut":{"key":"Zm9v","value":"YmFy"}}}]}"#,
    ),
    ("/v3/kv/compaction", r#"{"revision":10000}"#),
    ("/v3/kv/deleterange", r#"{"key":"Zm9v","prev_kv":true}"#),
    ("/v3/lease/grant", r#"{"TTL":"100","ID":77}"#),
    ("/v3/lease/keepalive", r#"{"ID":77}{"ID":"78"}"#),
    ("/v3/lease/keepalive", ""),
    ("/v3/lease/leases", "{}"),
    ("/v3/kv/lease/timetolive", r#"{"ID":78}"#),
    ("/v3/lease/revoke", r#"{"ID":77}"#),
    ("/v3/lease/revoke", r#"{"ID":77}"#),
    ("/v3/maintenance/defragment", "{}"),
    ("/v3/auth/user/add", r#"{"name":"root","password":"1"}"#),
    ("/v3/auth/user/list", "{}"),
    ("/v3/auth/role/add", r#"{"name":"r"}"#),
    (
        "/v3/auth/role/grant",
        r#"{"name":"r","perm":{"permType":"READWRITE","key":"Zm9v"}}"#,
    ),
    ("/v3/auth/role/get", r#"{"role":"r"}"#),
    ("/v3/election/leader", r#"{"name":"eA=="}"#),
    ("/v3/election/resign", "{}"),
    ("/v3/lock/unlock", r#"{"key":"eA=="}"#),
    ("/v3/lock/unlock", "{}"),
];

/// Returns the JSON values of a response, without cluster-specific header fields and Baton's error reason.
fn values(page: &Page) -> Vec<Value> {
    let values = serde_json::Deserializer::from_str(&page.body).into_iter::<Value>();
    values
        .map(|value| {
            let mut value = value.unwrap_or_else(|error| panic!("{error}: {page:?}"));
            if let Some(fields) = value.as_object_mut() {
                fields.remove("reason");
            }
            for header in ["/header", "/result/header"] {
                if let Some(header) = value.pointer_mut(header) {
                    for name in ["cluster_id", "member_id", "raft_term"] {
                        assert!(header[name].take().is_string(), "{name} in {page:?}");
                    }
                }
            }
            value
        })
        .collect()
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn responses_match_etcd() {
    let etcd = etcd();
    let ours = start_cluster(&baton(), 1).await;
    let theirs = start_cluster(&etcd, 1).await;
    for (path, body) in EXCHANGES {
        let (ours, theirs) = tokio::join!(
            post(&ours.members[0], path, "", body),
            post(&theirs.members[0], path, "", body)
        );
        let what = format!("{path} {body}\n{ours:?}\n{theirs:?}");
        assert_eq!(values(&ours), values(&theirs), "{what}");
        assert_eq!(ours.status, theirs.status, "{what}");
    }
}

#[tokio::test]
async fn errors_have_the_fields_that_old_and_new_clients_read() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let page = post(member, "/v3/kv/range", "", r#"{"key":"a key"}"#).await;
    assert_eq!(page.status, 400);
    let error: Value = serde_json::from_str(&page.body).expect("JSON");
    assert_eq!(error["code"], 3);
    assert_eq!(error["error"], error["message"]);
    let message = error["message"].as_str().expect("text");
    assert!(message.starts_with("key: invalid base64"), "{message}");

    for (method, path, status, body) in [
        (
            "POST",
            "/v3/nothing",
            404,
            r#"{"error":"Not Found","code":5,"message":"Not Found","reason":"UNSUPPORTED"}"#,
        ),
        (
            "GET",
            "/v3/kv/range",
            501,
            r#"{"error":"Method Not Allowed","code":12,"message":"Method Not Allowed","reason":"UNSUPPORTED"}"#,
        ),
    ] {
        let page = send(member, method, path, "", "").await;
        assert_eq!((page.status, &page.body[..]), (status, body));
    }
    let page = post(member, "/v3/kv/put", "", &" ".repeat(5 << 20)).await;
    assert_eq!(page.status, 413);
    assert!(page.body.contains("exceeds the limit of"), "{page:?}");
}

/// Opens a watch, and returns a function that reads the next line's result.
async fn watch(url: String, create_request: Value) -> impl AsyncFnMut() -> Value {
    let channel = Endpoint::from_shared(url).expect("a URL");
    let channel = channel.connect().await.expect("a connection");
    let body = json!({"create_request": create_request}).to_string();
    let request = http::Request::post("/v3/watch").body(Body::new(body));
    let response = channel.oneshot(request.expect("a request")).await;
    let response = response.expect("a response");
    assert_eq!(response.status(), 200);
    let mut lines = response.into_body();
    let mut next = async move || {
        let line = lines.frame().await.expect("a line").expect("a line");
        let line = line.into_data().expect("data");
        assert!(line.ends_with(b"}\n"), "{line:?}");
        serde_json::from_slice::<Value>(&line).expect("JSON")["result"].take()
    };
    assert_eq!(next().await["created"], true);
    next
}

#[tokio::test]
async fn a_watch_from_the_next_revision_gets_progress_notifications_from_an_idle_store() {
    let cluster = start_single().await;
    let request = json!({"key": "Zm9v", "start_revision": 2, "progress_notify": true});
    let mut next = watch(cluster.members[0].url(), request).await;
    // The default interval of a gRPC stream is ten minutes.
    let notification = tokio::time::timeout(std::time::Duration::from_secs(60), next()).await;
    let notification = notification.expect("a progress notification");
    assert_eq!(notification["header"]["revision"], "1");
}

#[tokio::test]
async fn a_watch_streams_one_json_line_per_change() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let mut next = watch(member.url(), json!({"key": "Zm9v"})).await;
    for value in ["YmFy", "Zm9v"] {
        post(
            member,
            "/v3/kv/put",
            "",
            &json!({"key": "Zm9v", "value": value}).to_string(),
        )
        .await;
        assert_eq!(next().await["events"][0]["kv"]["value"], value);
    }
}

#[tokio::test]
async fn the_authorization_header_carries_the_auth_token() {
    let cluster = start_cluster(&baton().flag("--bcrypt-cost=4"), 1).await;
    let member = &cluster.members[0];
    enable_auth_over_http(member).await;
    let put = async |headers: &str| {
        let page = post(member, "/v3/kv/put", headers, r#"{"key":"Zm9v"}"#).await;
        let error: Value = serde_json::from_str(&page.body).expect("JSON");
        (page.status, error["message"].as_str().map(str::to_owned))
    };
    let empty = "etcdserver: user name is empty".to_owned();
    assert_eq!(put("").await, (400, Some(empty)));
    let unknown = "etcdserver: invalid auth token".to_owned();
    assert_eq!(put("Authorization: x\r\n").await, (401, Some(unknown)));
    let page = post(
        member,
        "/v3/auth/authenticate",
        "",
        r#"{"name":"root","password":"1"}"#,
    )
    .await;
    let response: Value = serde_json::from_str(&page.body).expect("JSON");
    let token = response["token"].as_str().expect("a token");
    assert_eq!(
        put(&format!("Authorization: {token}\r\n")).await,
        (200, None)
    );
    assert_eq!(
        put(&format!("Authorization: Bearer {token}\r\n")).await,
        (200, None)
    );
}

#[tokio::test]
async fn a_call_over_a_websocket_lasts_until_the_client_closes_it() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let open = async |path: &str| {
        let stream = TcpStream::connect(member.address())
            .await
            .expect("a connection");
        let url = format!("ws://{}{path}", member.address());
        let (socket, _) = client_async(url, stream).await.expect("a WebSocket");
        socket
    };
    let mut watch = open("/v3/watch").await;
    let mut next = async |request: Option<&str>| {
        if let Some(request) = request {
            watch.send(request.into()).await.expect("send");
        }
        let response = watch.next().await.expect("a response").expect("a response");
        let response = response.into_text().expect("text");
        serde_json::from_str::<Value>(&response).expect("JSON")["result"].take()
    };
    let created = next(Some(r#"{"create_request":{"key":"Zm9v"}}"#)).await;
    assert_eq!(created["created"], true);
    post(member, "/v3/kv/put", "", r#"{"key":"Zm9v"}"#).await;
    assert_eq!(next(None).await["events"][0]["kv"]["key"], "Zm9v");
    let cancelled = next(Some(r#"{"cancel_request":{"watch_id":0}}"#)).await;
    assert_eq!(cancelled["canceled"], true);
    watch.close(None).await.expect("close");

    let mut range = open("/v3/kv/range").await;
    let request = r#"{"key":"Zm9v","count_only":true}"#;
    range.send(request.into()).await.expect("send");
    let response = range.next().await.expect("a response").expect("a response");
    let response: Value = serde_json::from_slice(&response.into_data()).expect("JSON");
    assert_eq!(response["count"], "1");
    assert!(
        range
            .next()
            .await
            .expect("a close frame")
            .expect("a close frame")
            .is_close()
    );
}
