//! `etcdctl lock` and `etcdctl elect` on three members, while holders and the Raft leader are killed.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::Cluster;
use baton_test_cluster::programs::tool;
use bytes::Bytes;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

use crate::baton;
use crate::support::{start_cluster, start_member};

/// Number of etcdctl processes that compete for the lock.
const CONTENDERS: usize = 5;

/// An event of the contender with this index.
#[derive(Debug, PartialEq, Eq)]
enum Event {
    /// The contender acquired the lock or leadership, and printed its key.
    Acquired(usize, String),
    /// The contender's process exited.
    Exited(usize),
}

struct Contenders {
    children: Vec<Option<Child>>,
    events: mpsc::UnboundedReceiver<Event>,
}

impl Contenders {
    /// Starts the contenders one at a time, so that their order in the wait queue is known.
    async fn start(etcdctl: &PathBuf, cluster: &Cluster, prefix: &str, arguments: &[&str]) -> Self {
        let (sender, events) = mpsc::unbounded_channel();
        let endpoints = cluster
            .members
            .iter()
            .map(|member| member.address())
            .collect::<Vec<_>>()
            .join(",");
        let mut children = Vec::new();
        for number in 0..CONTENDERS {
            let mut child = Command::new(etcdctl)
                .env("ETCDCTL_API", "3")
                .arg(format!("--endpoints={endpoints}"))
                .arg("--dial-timeout=30s")
                .args(arguments)
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .stderr(Stdio::null())
                .kill_on_drop(true)
                .spawn()
                .expect("etcdctl runs");
            let mut lines = BufReader::new(child.stdout.take().expect("the output")).lines();
            let sender = sender.clone();
            tokio::spawn(async move {
                if let Ok(Some(key)) = lines.next_line().await {
                    let _ = sender.send(Event::Acquired(number, key));
                }
                while let Ok(Some(_)) = lines.next_line().await {}
                let _ = sender.send(Event::Exited(number));
            });
            children.push(Some(child));
            while queue_keys(cluster, prefix).await.len() <= number {
                baton_test_cluster::process::poll_again().await;
            }
        }
        Self { children, events }
    }

    /// Waits for the next holder. Panics if the previous holder is still running, or if a waiter exits by itself.
    async fn next_holder(&mut self, holder: Option<usize>) -> (usize, String) {
        loop {
            let events = tokio::time::timeout(Duration::from_secs(90), self.events.recv()).await;
            match events
                .expect("a contender acquires within 90 s")
                .expect("the channel is open")
            {
                Event::Acquired(number, key) => {
                    let before = holder.filter(|holder| self.children[*holder].is_some());
                    assert_eq!(
                        before, None,
                        "{number} acquired while {before:?} was the holder"
                    );
                    return (number, key);
                }
                Event::Exited(number) => {
                    assert!(self.children[number].is_none(), "contender {number} exited");
                }
            }
        }
    }

    async fn kill(&mut self, number: usize) {
        let mut child = self.children[number].take().expect("start");
        child.kill().await.expect("kill");
    }
}

/// Returns the keys under `prefix`, ordered by create revision.
async fn queue_keys(cluster: &Cluster, prefix: &str) -> Vec<String> {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    let request = pb::RangeRequest {
        key: Bytes::from(prefix.to_owned()),
        range_end: Bytes::from(end),
        sort_target: pb::range_request::SortTarget::Create.into(),
        sort_order: pb::range_request::SortOrder::Ascend.into(),
        ..Default::default()
    };
    for member in &cluster.members {
        if member.pid().is_none() {
            continue;
        }
        let read = async { member.client().kv().range(request.clone()).await };
        if let Ok(Ok(response)) = tokio::time::timeout(Duration::from_secs(5), read).await {
            return response
                .into_inner()
                .kvs
                .iter()
                .map(|kv| String::from_utf8_lossy(&kv.key).into_owned())
                .collect();
        }
    }
    Vec::new()
}

/// Revokes a killed holder's lease instead of waiting for it to expire.
async fn revoke_lease_in(cluster: &Cluster, key: &str) {
    let id = key
        .rsplit('/')
        .next()
        .and_then(|text| i64::from_str_radix(text, 16).ok())
        .expect("a lease in the key");
    let request = pb::LeaseRevokeRequest { id };
    cluster.members[0]
        .client()
        .lease()
        .lease_revoke(request)
        .await
        .expect("the lease is revoked");
}

/// Checks that contenders acquire one at a time in FIFO order while each holder is killed. The Raft leader is killed together
/// with the second holder, whose lease expires. All other leases are revoked.
async fn each_holds_in_turn(prefix: &str, arguments: &[&str]) {
    let etcdctl = tool("etcdctl");
    let mut cluster = start_cluster(&baton(), 3).await;
    let mut contenders = Contenders::start(&etcdctl, &cluster, prefix, arguments).await;
    let queue = queue_keys(&cluster, prefix).await;
    assert_eq!(queue.len(), CONTENDERS);
    let mut holder = None;
    for (turn, expected) in queue.iter().enumerate() {
        let (number, key) = contenders.next_holder(holder).await;
        assert_eq!((number, &key), (turn, expected), "not in FIFO order");
        assert_eq!(
            queue_keys(&cluster, prefix).await.first(),
            Some(&key),
            "the holder is not first in the wait queue"
        );
        if turn == 1 {
            let leader = cluster.leader().await.expect("a leader");
            cluster.members[leader].kill();
            contenders.kill(number).await;
            start_member(&mut cluster, leader).await;
        } else {
            contenders.kill(number).await;
        }
        if turn != 1 {
            revoke_lease_in(&cluster, &key).await;
        }
        holder = Some(number);
    }
}

/// The Go client abandons a lease after a TTL without a renewal, and renewals need a leader. So the TTL covers several
/// elections, even on a busy machine.
#[tokio::test]
#[ignore = "needs etcdctl"]
async fn etcdctl_lock_has_one_holder_at_a_time_in_fifo_order() {
    each_holds_in_turn("job/", &["lock", "--ttl=10", "job"]).await;
}

/// `etcdctl elect` has a fixed TTL of 60 s, so this test is idle for a minute.
#[tokio::test]
#[ignore = "needs etcdctl"]
async fn etcdctl_elect_has_one_leader_at_a_time_in_fifo_order() {
    each_holds_in_turn("post/", &["elect", "post", "me"]).await;
}
