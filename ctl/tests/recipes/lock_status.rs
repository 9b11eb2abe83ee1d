//! The commands that show who holds and who waits for a lock, an election or a semaphore.

use std::time::Duration;

use baton_client::{Client, Put, Txn};
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{LineRequest, WhyRequest, line_request, why_request};
use baton_recipes::{Baton, LockStatus};
use baton_test_cluster::process::Cluster;
use serde_json::Value;

use super::monitoring::page;
use crate::support::{Server, etcd};

/// A server with wait queues whose keys the test writes itself, so that nothing acquires or leaves meanwhile.
struct Queues {
    server: Server,
    client: Client,
    handles: Vec<Baton>,
}

impl Queues {
    fn on(server: Server) -> Self {
        Self {
            client: Client::new([&server.address]).unwrap(),
            server,
            handles: Vec::new(),
        }
    }

    async fn start() -> Self {
        Self::on(Server::start().await)
    }

    /// Opens a session with one key in each of these directories, and returns its ID.
    async fn join(&mut self, directories: &[&str]) -> String {
        let baton = Baton::builder(&self.client)
            .ttl(Duration::from_secs(3600))
            .build();
        let id = baton.session().await.unwrap().id();
        let put = |directory: &&str| Put::new(format!("{directory}/{id}"), "").lease(id.lease());
        // A candidate's key is older than the leader's key that its election creates.
        let (candidacies, others): (Vec<_>, Vec<_>) = directories
            .iter()
            .partition(|it| it.contains("/candidates/"));
        for directories in [candidacies, others] {
            let txn = directories.into_iter().map(put).fold(Txn::new(), Txn::then);
            self.client.txn(txn).await.unwrap();
        }
        self.handles.push(baton);
        id.to_string()
    }

    async fn json(&self, line: &str) -> Value {
        let output = self.server.ok(&format!("-w json {line}")).await;
        serde_json::from_str(&output.out).expect("JSON")
    }

    /// Returns the numbers of holders and waiters in the only row of `lock list`.
    async fn counts(&self, prefix: &str) -> (u64, u64) {
        let listed = self.json(&format!("lock list {prefix}")).await;
        let [lock] = array(&listed) else {
            panic!("{listed}");
        };
        (number(&lock["holders"]), number(&lock["waiting"]))
    }

    /// Returns the sessions of the holders and of the waiters in a command's output.
    async fn sessions(&self, line: &str, field: &str) -> (Vec<String>, Vec<String>) {
        let output = self.json(line).await;
        let (mut holders, mut waiters) = (Vec::new(), Vec::new());
        for entry in array(&output[field]) {
            let session = entry["session"].as_str().expect("a session");
            // `describe` prints the API's JSON, which has decimal IDs.
            let session = match line.starts_with("describe") {
                true => format!("{:x}", number(&entry["session"])),
                false => session.to_owned(),
            };
            match entry["holds"] == true || entry["place"] == 0 {
                true => holders.push(session),
                false => waiters.push(session),
            }
        }
        (holders, waiters)
    }
}

fn array(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

/// Reads a number, which the API's JSON may quote.
fn number(value: &Value) -> u64 {
    let quoted = || value.as_str()?.parse().ok();
    value.as_u64().or_else(quoted).expect("a number")
}

const READER: &str = "l/+readers/0";

#[tokio::test]
async fn three_readers_are_three_holders_and_no_waiter() {
    let mut queues = Queues::start().await;
    for _ in 0..3 {
        queues.join(&[READER]).await;
    }
    assert_eq!(queues.counts("l").await, (3, 0));
    let refused = queues.server.ctl("lock l --try -- true").await;
    assert!(refused.err.contains(") and 2 more"), "{refused}");
    assert!(!refused.err.contains("ahead"), "{refused}");
}

#[tokio::test]
async fn a_waiting_candidate_with_a_priority_is_listed_and_shown() {
    let mut queues = Queues::start().await;
    let leader = queues.join(&["e"]).await;
    let candidate = queues.join(&["baton.recipes/candidates/e/00002"]).await;
    assert_eq!(queues.counts("e").await, (1, 1));
    let shown = queues.sessions("lock show e", "line").await;
    assert_eq!(shown, (vec![leader], vec![candidate]));
}

#[tokio::test]
async fn lock_list_does_not_download_other_values() {
    const VALUE_BYTES: usize = 1 << 20;
    let mut queues = Queues::start().await;
    queues.join(&["data/lock"]).await;
    // The key looks like a waiter's.
    let data = Put::new("data/orders/42", vec![0; VALUE_BYTES]);
    queues.client.put(data).await.unwrap();
    assert_eq!(queues.counts("data").await, (1, 0));
    let metrics = page(&queues.server.cluster.members[0]).await;
    let series = "etcd_network_client_grpc_sent_bytes_total ";
    let sent = metrics.lines().find_map(|line| line.strip_prefix(series));
    let sent: usize = sent.expect("the series").parse().expect("a number");
    assert!((1..VALUE_BYTES).contains(&sent), "{sent}");
}

#[tokio::test]
async fn lock_list_includes_a_name_that_only_etcds_clients_accept() {
    let mut queues = Queues::start().await;
    queues.join(&["/my-lock/"]).await;
    assert_eq!(queues.counts("/").await, (1, 0));
}

#[tokio::test]
async fn a_malformed_candidate_key_is_not_described() {
    let server = Server::start().await;
    server.ok("put baton.recipes/candidates/e/data x").await;
    let described = server.ok("describe election e").await;
    assert_eq!(described.out, "No holders or waiters\n");
}

#[tokio::test]
async fn every_status_names_the_holder_of_a_nested_name() {
    let mut queues = Queues::start().await;
    let key = format!("docs/intro/{}", queues.join(&["docs/intro"]).await);
    for command in ["describe lock", "lock show", "why", "elect --candidates"] {
        let shown = queues.server.ok(&format!("{command} docs")).await;
        assert!(shown.out.contains(&key), "{command}: {shown}");
        assert!(shown.out.contains("block"), "{command}: {shown}");
    }
    let status = LockStatus::read(&queues.client, &"docs".into()).await;
    assert!(status.unwrap().blockers().map(|it| &it.key).eq([&key]));
}

#[tokio::test]
async fn why_does_not_report_a_foreign_key_as_the_leader() {
    let mut queues = Queues::start().await;
    queues.join(&["e/nested"]).await;
    let mut baton = BatonClient::new(queues.client.raw().await.unwrap());
    let of = Some(why_request::Of::Election("e".into()));
    let why = baton.why(WhyRequest { of }).await.unwrap().into_inner();
    assert!(why.places.iter().map(|it| it.holds).eq([false]));
}

#[tokio::test]
async fn line_lists_the_oldest_foreign_keys_and_every_waiter() {
    let mut queues = Queues::start().await;
    let nested: Vec<_> = (0..120).map(|page| format!("docs/{page}")).collect();
    let nested: Vec<_> = nested.iter().map(String::as_str).collect();
    queues.join(&nested).await;
    queues.join(&["docs"]).await;
    let mut baton = BatonClient::new(queues.client.raw().await.unwrap());
    let of = Some(line_request::Of::Lock("docs".into()));
    let line = baton.line(LineRequest { of }).await.unwrap().into_inner();
    let is_foreign = line.places.iter().map(|it| !it.foreign_key.is_empty());
    assert!(is_foreign.eq([true; 100].into_iter().chain([false])));
}

/// Locks, each with its number of holders and the directories of each session's keys, in the order of acquisition.
#[rustfmt::skip]
const MIXED: &[(&str, usize, &[&[&str]])] = &[
    ("read", 2, &[&["read/+readers/0"], &["read/+readers/0"], &["read/+writers/1"], &["read/+readers/0"]]),
    ("standby", 1, &[&["standby", "standby/+readers/0"], &["standby/+readers/0"]]),
    ("numbered", 1, &[&["numbered/+writers/1"], &["numbered"]]),
    // The leader has not deleted its candidate key yet.
    ("led", 1, &[&["led", "baton.recipes/candidates/led/00003"], &["led"], &["baton.recipes/candidates/led/00001"]]),
    ("vacant", 0, &[&["baton.recipes/candidates/vacant/00001"]]),
];

/// Checks the commands that use only etcd's API and, if `is_baton`, the others too.
async fn assert_commands_agree(mut queues: Queues, is_baton: bool) {
    for &(name, holders, members) in MIXED {
        let mut ids = Vec::new();
        for directories in members {
            ids.push(queues.join(directories).await);
        }
        let expected = (ids[..holders].to_vec(), ids[holders..].to_vec());
        let counts = (holders as u64, expected.1.len() as u64);
        let mut commands = vec![("lock show", "line"), ("elect --candidates", "candidates")];
        assert_eq!(queues.counts(name).await, counts, "{name}");
        if is_baton {
            commands.extend([("why", "line"), ("describe lock", "places")]);
            let listed = queues.json("list locks").await;
            let mut locks = array(&listed["locks"]).iter();
            let lock = locks.find(|it| it["resource"]["name"] == name).expect(name);
            let listed = (number(&lock["holders"]), number(&lock["waiters"]));
            assert_eq!(listed, counts, "{name}");
        }
        for (command, field) in commands {
            let line = format!("{command} {name}");
            assert_eq!(queues.sessions(&line, field).await, expected, "{line}");
        }
    }

    queues.server.ok("semaphore limit s 3").await;
    let mut ids = Vec::new();
    for permits in [2, 1, 1] {
        let directory = format!("baton.recipes/semaphore/s/line/0/{permits}");
        ids.push(queues.join(&[&directory]).await);
    }
    let expected = (ids[..2].to_vec(), ids[2..].to_vec());
    let mut commands = vec![("semaphore show s", "line")];
    if is_baton {
        commands.push(("why --semaphore s", "line"));
        commands.push(("describe semaphore s", "places"));
    }
    for (line, field) in commands {
        assert_eq!(queues.sessions(line, field).await, expected, "{line}");
    }
}

#[tokio::test]
async fn all_commands_agree_on_holders_and_waiters() {
    assert_commands_agree(Queues::start().await, true).await;
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn the_portable_commands_agree_on_etcd() {
    let cluster = Cluster::start(&etcd(), 1).await.expect("a cluster");
    let address = cluster.members[0].address();
    assert_commands_agree(Queues::on(Server { cluster, address }), false).await;
}
