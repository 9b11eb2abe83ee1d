//! Field validation on the wire. The gateway's unit tests cover what is reported.

use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::client_async;

use crate::support::http::post;
use crate::support::{start_member, start_single};

#[tokio::test]
async fn unknown_fields_are_reported_on_every_kind_of_call() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let warning = r#"warning: 299 - "unknown field \"color\"""#;
    for (path, status, fields) in [
        ("queue/push", 200, r#""queue": "q", "text": "a""#),
        ("queue/push", 400, r#""queue": "q""#),
        ("barrier/wait", 200, r#""barrier": "b""#),
    ] {
        let body = format!(r#"{{"color": 1, {fields}}}"#);
        let page = post(member, &format!("/v1/{path}"), "", &body).await;
        assert_eq!(page.status, status, "{page:?}");
        assert!(page.headers.contains(warning), "{page:?}");
        let strict = format!("/v1/{path}?fieldValidation=Strict");
        let page = post(member, &strict, "", &body).await;
        assert!(
            page.status == 400 && page.body.contains("color"),
            "{page:?}"
        );
    }
    let stats = post(member, "/v1/queue/stats", "", r#"{"queue": "q"}"#).await;
    assert_eq!(stats.body, r#"{"free":"1"}"#);
    assert!(!stats.headers.contains("warning"));

    let stream = TcpStream::connect(member.address()).await.unwrap();
    let url = format!("ws://{}/v1/barrier/wait", member.address());
    let (mut socket, _) = client_async(url, stream).await.unwrap();
    let request = r#"{"barrier": "b", "color": 1}"#;
    socket.send(request.into()).await.unwrap();
    let response = socket.next().await.unwrap().unwrap().into_data();
    assert_eq!(
        serde_json::from_slice::<Value>(&response).unwrap(),
        json!({"warnings": ["unknown field \"color\""], "result": {"open": true}})
    );
}

#[tokio::test]
async fn a_user_or_role_name_is_either_stored_or_refused() {
    let mut cluster = start_single().await;
    for (bytes, status) in [(65_000, 200), (65_001, 400), (70_000, 400)] {
        let body = json!({ "name": "n".repeat(bytes) }).to_string();
        for path in ["/v3/auth/user/add", "/v3/auth/role/add"] {
            let page = post(&cluster.members[0], path, "", &body).await;
            assert_eq!(page.status, status, "{path}, {bytes} bytes: {}", page.body);
        }
    }
    assert!(cluster.members[0].terminate().await.unwrap().success());
    start_member(&mut cluster, 0).await;
    for path in ["/v3/auth/user/list", "/v3/auth/role/list"] {
        let page = post(&cluster.members[0], path, "", "{}").await;
        assert!(page.body.contains(&"n".repeat(65_000)), "{path}");
    }
}
