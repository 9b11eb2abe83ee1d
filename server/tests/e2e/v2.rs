//! etcd's v2 API: a differential test against an installed etcd, and v2 clients.

use std::process::Command;

use baton_test_cluster::process::{Cluster, Member, Program, poll_again};
use baton_test_cluster::programs::{etcd, tool};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::baton;
use crate::support::http::{Page, base64, http1, send};
use crate::support::start_cluster;
use rows::{Sent, rows};

#[path = "../../src/api/v2/rows.rs"]
mod rows;

/// The auth requests, in order: credentials, method, path and body.
const AUTH_REQUESTS: [(&str, &str, &str, &str); 34] = [
    ("", "GET", "auth/enable", ""),
    ("", "GET", "auth/users", ""),
    ("", "GET", "auth/roles", ""),
    ("", "PUT", "auth/enable", ""),
    (
        "",
        "PUT",
        "auth/users/ann",
        r#"{"user":"ann","password":"1"}"#,
    ),
    ("", "PUT", "auth/users/ann", r#"{"user":"bob"}"#),
    ("", "PUT", "auth/users/ann", r#"{"user":"ann"}"#),
    ("", "PUT", "auth/users/bob", r#"{"user":"bob"}"#),
    (
        "",
        "PUT",
        "auth/roles/r",
        r#"{"role":"r","permissions":{"kv":{"read":["/r/*"]}}}"#,
    ),
    ("", "PUT", "auth/roles/r", r#"{"role":"r"}"#),
    (
        "",
        "PUT",
        "auth/roles/r",
        r#"{"role":"r","grant":{"kv":{"read":["/r/*"]}}}"#,
    ),
    (
        "",
        "PUT",
        "auth/roles/r",
        r#"{"role":"r","grant":{"kv":{"write":["/r/a"]}}}"#,
    ),
    (
        "",
        "PUT",
        "auth/users/ann",
        r#"{"user":"ann","grant":["r"]}"#,
    ),
    (
        "",
        "PUT",
        "auth/users/ann",
        r#"{"user":"ann","grant":["r"]}"#,
    ),
    (
        "",
        "PUT",
        "auth/users/ann",
        r#"{"user":"ann","revoke":["s"]}"#,
    ),
    (
        "",
        "PUT",
        "auth/users/root",
        r#"{"user":"root","password":"2"}"#,
    ),
    ("", "GET", "auth/users", ""),
    ("", "PUT", "auth/enable", ""),
    ("", "GET", "auth/users", ""),
    ("ann:1", "GET", "auth/users", ""),
    ("ann:1", "PUT", "keys/r/a", ""),
    ("ann:1", "PUT", "keys/r/b", ""),
    ("ann:1", "GET", "keys/r/?recursive=true", ""),
    ("ann:2", "GET", "keys/r/a", ""),
    ("", "GET", "keys/r/a", ""),
    ("root:2", "DELETE", "auth/roles/guest", ""),
    ("", "GET", "keys/r/a", ""),
    ("root:2", "DELETE", "auth/users/root", ""),
    ("root:2", "DELETE", "auth/enable", ""),
    ("", "DELETE", "auth/users/bob", ""),
    (
        "",
        "PUT",
        "auth/users/eve",
        r#"{"user":"eve","password":"1","roles":["s"]}"#,
    ),
    ("", "GET", "auth/users/eve", ""),
    ("", "GET", "auth/users", ""),
    ("", "DELETE", "auth/users/eve", ""),
];

/// How many random requests are compared.
const RANDOM_REQUESTS: usize = 100;

fn with_v2(program: Program) -> Program {
    program.flag("--enable-v2")
}

async fn send_row(member: &Member, sent: &Sent) -> Page {
    let mut headers = format!("Content-Length: {}\r\n", sent.body.len());
    headers += match sent.is_form {
        true => "Content-Type: application/x-www-form-urlencoded\r\n",
        false => "Content-Type: application/json\r\n",
    };
    send(member, sent.method, &sent.target, &headers, sent.body).await
}

/// An established watch.
struct Watch {
    stream: TcpStream,
    text: String,
}

impl Watch {
    async fn begin(member: &Member, target: &str) -> Self {
        let stream = TcpStream::connect(member.address()).await;
        let mut stream = stream.expect("a connection");
        let request = format!(
            "GET {target} HTTP/1.1\r\nHost: {}\r\n\r\n",
            member.address()
        );
        let sent = stream.write_all(request.as_bytes()).await;
        sent.expect("the request goes out");
        let text = String::new();
        let mut watch = Self { stream, text };
        watch.read_until(|text| text.contains("\r\n\r\n")).await;
        watch
    }

    async fn read_until(&mut self, is_enough: impl Fn(&str) -> bool) {
        let mut bytes = [0; 4096];
        while !is_enough(&self.text) {
            let read = self.stream.read(&mut bytes).await.expect("a response");
            assert!(read > 0, "the connection closed after {:?}", self.text);
            self.text += std::str::from_utf8(&bytes[..read]).expect("text");
        }
    }

    /// Returns the first `count` events, one line each.
    async fn events(mut self, count: usize) -> Vec<String> {
        let events = |text: &str| {
            let lines = text.lines().filter(|line| line.starts_with("{\"action"));
            lines.map(str::to_owned).collect::<Vec<_>>()
        };
        self.read_until(|text| text.ends_with('\n') && events(text).len() >= count)
            .await;
        events(&self.text)
    }
}

/// Removes the expiration times and TTLs, which differ between servers.
fn comparable(text: &str) -> String {
    let mut rest = text;
    let mut same = String::new();
    for (begin, end) in [("\"expiration\":\"", '"'), ("\"ttl\":", ',')]
        .iter()
        .cycle()
    {
        // The two fields always appear together.
        let Some((before, behind)) = rest.split_once(begin) else {
            break;
        };
        same += before;
        rest = behind.split_once(*end).expect("its end").1;
    }
    same + rest
}

fn index_of(page: &Page) -> Option<&str> {
    let (_, behind) = page.headers.split_once("x-etcd-index: ")?;
    behind.lines().next()
}

async fn compare(ours: &Member, theirs: &Member, sent: &Sent) {
    let (ours, theirs) = tokio::join!(send_row(ours, sent), send_row(theirs, sent));
    let what = format!("{} {} {}", sent.method, sent.target, sent.body);
    assert_eq!(comparable(&ours.body), comparable(&theirs.body), "{what}");
    assert_eq!(ours.status, theirs.status, "{what}");
    assert_eq!(index_of(&ours), index_of(&theirs), "{what}");
}

/// Lengthens the two shortest TTLs of the rows, which are meant for a paused clock. On both servers, the first key must expire after
/// the second one is written.
fn lengthen_ttl(sent: &mut Sent) {
    if sent.body == "value=bar&ttl=1" {
        sent.body = "value=bar&ttl=3";
    }
    if let Some(target) = sent.target.strip_suffix("&ttl=2") {
        sent.target = format!("{target}&ttl=4");
    }
}

fn random_request(random: &mut SmallRng) -> Sent {
    // The rows have created more events than this, so a watch returns immediately.
    let index = random.random_range(4..40);
    let mut any = |texts: &[&'static str]| texts[random.random_range(0..texts.len())];
    let key = any(&["a", "a/b", "a/b/c", "a/b-", "b", "b/_c", "b/_c/d", ""]);
    let method = any(&["PUT", "PUT", "PUT", "POST", "GET", "DELETE", "DELETE"]);
    let mut query = "sorted=true".to_owned();
    query += any(&["", "", "&recursive=true"]);
    query += any(&["", "", "", "&dir=true"]);
    query += any(&["", "", "&prevExist=true", "&prevExist=false"]);
    query += any(&["", "", "", "&prevValue=v", "&prevIndex=7"]);
    query += any(&["", "", "&ttl=1000", "&ttl="]);
    query += any(&["", "", "", "", "", "&refresh=true"]);
    query += any(&["", "", "", "", "", "&noValueOnSuccess=true"]);
    if method == "GET" && any(&["", "wait"]) == "wait" {
        return Sent {
            method,
            target: format!("/v2/keys?wait=true&recursive=true&waitIndex={index}"),
            body: "",
            is_form: true,
        };
    }
    let body = any(&["", "value=v", "value=w%0A", "value=%ff"]);
    Sent {
        method,
        target: format!("/v2/keys/{key}?{query}"),
        body,
        is_form: true,
    }
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn v2_responses_match_etcd() {
    let etcd = etcd();
    let ours = Cluster::start(&with_v2(baton()).flag("--bcrypt-cost=4"), 1).await;
    let theirs = Cluster::start(&with_v2(etcd), 1).await;
    let (ours, theirs) = (ours.expect("Baton starts"), theirs.expect("etcd starts"));
    let (ours, theirs) = (&ours.members[0], &theirs.members[0]);
    for mut row in rows().into_iter().take_while(|row| row.times == 1) {
        lengthen_ttl(&mut row.sent);
        for member in [ours, theirs] {
            while row.pause > 0 && send_row(member, &row.sent).await.status != 404 {
                poll_again().await;
            }
        }
        if row.then.is_empty() {
            compare(ours, theirs, &row.sent).await;
            continue;
        }
        let target = &row.sent.target;
        let watches = [
            Watch::begin(ours, target).await,
            Watch::begin(theirs, target).await,
        ];
        assert!(
            watches[0].text.contains("\r\nX-Etcd-Index: "),
            "the C client needs this header spelling"
        );
        for sent in &row.then {
            compare(ours, theirs, sent).await;
        }
        let count = if target.contains("stream") { 2 } else { 1 };
        let [ours, theirs] = watches.map(|watch| watch.events(count));
        assert_eq!(ours.await, theirs.await, "{target}");
    }
    let mut random = SmallRng::seed_from_u64(2);
    for _ in 0..RANDOM_REQUESTS {
        compare(ours, theirs, &random_request(&mut random)).await;
    }
    for (user, method, target, body) in AUTH_REQUESTS {
        let mut headers = format!("Content-Length: {}\r\n", body.len());
        if !user.is_empty() {
            headers += &format!("Authorization: Basic {}\r\n", base64(user));
        }
        let path = format!("/v2/{target}");
        let send_to = |member| send(member, method, &path, &headers, body);
        let (ours, theirs) = tokio::join!(send_to(ours), send_to(theirs));
        let what = format!("{user} {method} {target} {body}");
        assert_eq!(ours.status, theirs.status, "{what}: {ours:?}");
        // etcd uses a different number of writes for its users, so key indexes differ.
        if ours.status >= 400 || target.starts_with("auth") {
            assert_eq!(ours.body, theirs.body, "{what}");
        }
    }
    let listed = http1(ours, "GET", "/v2/keys?recursive=true").await;
    assert!(!listed.body.contains("users"), "{listed:?}");
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn etcdctl_works_with_the_v2_api() {
    let etcdctl = tool("etcdctl");
    let cluster = start_cluster(&with_v2(baton()), 1).await;
    let run = |command: &str| {
        let output = Command::new(&etcdctl)
            .env("ETCDCTL_API", "2")
            .arg(format!("--endpoints={}", cluster.urls()[0]))
            .args(["--timeout=30s", "--total-timeout=60s"])
            .args(command.split(' '))
            .output()
            .expect("start");
        let errors = String::from_utf8_lossy(&output.stderr);
        String::from_utf8_lossy(&output.stdout).into_owned() + &errors
    };
    for (command, printed) in [
        ("set /message hello", "hello\n"),
        ("get /message", "hello\n"),
        ("update /message world", "world\n"),
        ("set --swap-with-value world /message hi", "hi\n"),
        (
            "mk /message again",
            "Error:  105: Key already exists (/message) [6]\n",
        ),
        ("mkdir /dir", ""),
        ("mk --in-order /dir job", "job\n"),
        ("ls -p /", "/message\n/dir/\n"),
        (
            "rmdir /dir",
            "Error:  108: Directory not empty (/dir) [8]\n",
        ),
        ("rm -r /dir", ""),
        (
            "watch -r --after-index 7 /",
            "[create] /dir/00000000000000000008\njob\n",
        ),
        ("rm /message", "PrevNode.Value: hi\n"),
        (
            "get /message",
            "Error:  100: Key not found (/message) [10]\n",
        ),
    ] {
        let mut found: Vec<_> = run(command).lines().map(str::to_owned).collect();
        let mut expected: Vec<_> = printed.lines().collect();
        found.sort();
        expected.sort_unstable();
        assert_eq!(found, expected, "{command}");
    }
    let health = run("cluster-health");
    assert!(health.ends_with("cluster is healthy\n"), "{health}");
    let members = run("member list");
    assert!(members.ends_with("isLeader=true\n"), "{members}");
}

/// Every member serves the writes accepted by any member, also after a restart.
#[tokio::test]
async fn v2_keys_are_replicated_and_survive_a_restart() {
    let mut cluster = start_cluster(&with_v2(baton()), 3).await;
    let put = |key: &str| Sent {
        method: "PUT",
        target: format!("/v2/keys/{key}"),
        body: "value=v",
        is_form: true,
    };
    let expiring = Watch::begin(&cluster.members[1], "/v2/keys/b?wait=true&waitIndex=6").await;
    assert_eq!(send_row(&cluster.members[0], &put("a")).await.status, 201);
    assert_eq!(
        send_row(&cluster.members[1], &put("b?ttl=0")).await.status,
        201
    );
    let expired = expiring.events(1).await.remove(0);
    assert!(
        expired.starts_with("{\"action\":\"expire\",\"node\":{\"key\":\"/b\""),
        "{expired}"
    );
    for member in &mut cluster.members {
        member.kill();
    }
    for member in &mut cluster.members {
        member.start().expect("start");
    }
    cluster.ready().await.expect("wait until ready");
    for member in &cluster.members {
        let page = http1(member, "GET", "/v2/keys/a?quorum=true").await;
        assert_eq!(index_of(&page), Some("6"), "{page:?}");
        assert!(page.body.contains("\"value\":\"v\""), "{page:?}");
        let past = http1(member, "GET", "/v2/keys/b?wait=true&waitIndex=5").await;
        assert!(past.body.starts_with("{\"action\":\"set\""), "{past:?}");
    }
}
