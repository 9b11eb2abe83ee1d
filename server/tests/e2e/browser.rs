//! Test fixture: a headless browser driven through the DevTools protocol.

use std::process::Stdio;

use baton_test_cluster::process::Program;
use baton_test_cluster::skip;
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::support::TIMEOUT;

/// A browser process with one page. Dropping it kills the process.
pub struct Browser {
    socket: WebSocketStream<TcpStream>,
    session: Value,
    calls: u64,
    _process: Child,
    _profile: TempDir,
}

impl Browser {
    /// Starts the installed Chromium; skips the test and returns `None` if there is none.
    pub async fn start() -> Option<Self> {
        let Some(program) = Program::installed("BATON_CHROMIUM", "chromium") else {
            skip("chromium is not installed");
            return None;
        };
        let profile = TempDir::new().expect("a directory");
        let mut process = Command::new(program)
            .args(["--headless=new", "--no-sandbox", "--disable-gpu"])
            .args(["--disable-dev-shm-usage", "--no-first-run"])
            // Connect only to the server under test.
            .args([
                "--disable-background-networking",
                "--disable-component-update",
            ])
            .arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
            .arg("--remote-debugging-port=0")
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .arg("about:blank")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("the browser starts");
        let mut lines = BufReader::new(process.stderr.take().expect("stderr")).lines();
        let url = loop {
            let line = lines
                .next_line()
                .await
                .expect("a line")
                .expect("its address");
            if let Some(url) = line.strip_prefix("DevTools listening on ") {
                break url.to_owned();
            }
        };
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        let address = url.split('/').nth(2).expect("an address");
        let stream = TcpStream::connect(address).await.expect("a connection");
        let (socket, _) = client_async(&url, stream).await.expect("a WebSocket");
        let mut browser = Self {
            socket,
            session: Value::Null,
            calls: 0,
            _process: process,
            _profile: profile,
        };
        let page = browser
            .call("Target.createTarget", json!({ "url": "about:blank" }))
            .await;
        let attach = json!({ "targetId": page["targetId"], "flatten": true });
        let attached = browser.call("Target.attachToTarget", attach).await;
        browser.session = attached["sessionId"].clone();
        browser.call("Page.enable", json!({})).await;
        Some(browser)
    }

    /// Loads a page.
    pub async fn open(&mut self, url: &str) {
        self.call("Page.navigate", json!({ "url": url })).await;
        while self.next().await["method"] != "Page.loadEventFired" {}
    }

    /// Waits until a condition in JavaScript holds on the page.
    pub async fn until(&mut self, condition: &str) {
        let expression = format!(
            "new Promise(resolve => {{
                const look = () => ({condition}) && resolve(true)
                const all = {{ subtree: true, childList: true, characterData: true, attributes: true }}
                new MutationObserver(look).observe(document, all)
                look()
            }})"
        );
        let waiting = tokio::time::timeout(TIMEOUT, self.evaluate(&expression)).await;
        if waiting.is_err() {
            let text = self.evaluate("document.body.innerText").await;
            panic!("not within {TIMEOUT:?}: {condition}\n{text}");
        }
    }

    /// Evaluates a JavaScript expression on the page.
    pub async fn evaluate(&mut self, expression: &str) -> Value {
        let what = json!({ "expression": expression, "awaitPromise": true, "returnByValue": true });
        let response = self.call("Runtime.evaluate", what).await;
        assert!(response["exceptionDetails"].is_null(), "{response}");
        response["result"]["value"].clone()
    }

    async fn call(&mut self, method: &str, parameters: Value) -> Value {
        self.calls += 1;
        let id = self.calls;
        let mut call = json!({ "id": id, "method": method, "params": parameters });
        if self.session.is_string() {
            call["sessionId"] = self.session.clone();
        }
        let call = call.to_string().into();
        self.socket.send(call).await.expect("the browser listens");
        loop {
            let mut response = self.next().await;
            if response["id"] == id {
                assert!(response["error"].is_null(), "{method}: {response}");
                return response["result"].take();
            }
        }
    }

    async fn next(&mut self) -> Value {
        let message = self.socket.next().await.expect("the browser runs");
        let message = message.expect("the browser runs").into_data();
        serde_json::from_slice(&message).expect("JSON")
    }
}
