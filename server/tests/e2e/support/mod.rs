//! Test fixtures: clusters, leases, pending lock and election calls, and wait queue inspection.

pub mod auth;
pub mod hold;
pub mod http;
pub mod requests;

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::event::EventType;
use baton_proto::mvccpb::{Event, KeyValue};
use baton_proto::v3electionpb as election;
use baton_proto::v3lockpb as lock;
use baton_test_cluster::client::Client;
use baton_test_cluster::process::{Cluster, Member, Program, poll_again};
use baton_test_cluster::watcher::{Stream, create_request};
use bytes::Bytes;
use pb::range_request::{SortOrder, SortTarget};
use tokio::task::JoinHandle;
use tonic::{Code, Response, Status, Streaming};

use crate::baton;

/// Upper bound on every wait, so that a hang fails the test.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a server whose followers do not campaign when the leader stalls, for tests that depend on who the leader is.
pub fn stable_leader() -> Program {
    baton().flag("--election-timeout=4000")
}

/// Polls until `condition` holds.
pub async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let reached = tokio::time::timeout(TIMEOUT, async {
        while !condition().await {
            poll_again().await;
        }
    });
    assert!(reached.await.is_ok(), "timed out waiting for: {what}");
}

/// Returns the server log of all starts of a member.
pub fn log(member: &Member) -> String {
    let log = std::fs::read(member.log_file()).expect("read the server log");
    String::from_utf8_lossy(&log).into_owned()
}

/// Waits until the server log contains `text`. The server writes its log asynchronously.
pub async fn until_logged(member: &Member, text: &str) {
    until(text, async || log(member).contains(text)).await;
}

/// Starts a single-member cluster with default flags.
pub async fn start_single() -> Cluster {
    start_cluster(&baton(), 1).await
}

/// Starts a cluster and waits until all members serve.
pub async fn start_cluster(program: &Program, members: usize) -> Cluster {
    let started = Cluster::start(program, members).await;
    started.expect("the cluster starts")
}

/// Starts a stopped member and waits until all running members serve.
pub async fn start_member(cluster: &mut Cluster, at: usize) {
    cluster.members[at].start().expect("start");
    cluster.ready().await.expect("wait until ready");
}

/// Copies a directory, as an operator would.
pub fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.unwrap().success());
}

/// Runs a server that must fail to start, and returns its output.
pub async fn startup_error(mut command: Command) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("output");
    let output = std::fs::File::create(&file).expect("a file");
    command
        .stdout(output.try_clone().expect("a handle"))
        .stderr(output)
        .stdin(Stdio::null());
    let mut child = tokio::process::Command::from(command)
        .kill_on_drop(true)
        .spawn()
        .expect("the server runs");
    let ended = tokio::time::timeout(TIMEOUT, child.wait()).await;
    let text = std::fs::read_to_string(file).expect("the output");
    let status = ended
        .unwrap_or_else(|_| panic!("the server did not exit: {text}"))
        .expect("a status");
    assert!(!status.success(), "the server exited successfully: {text}");
    text
}

/// Returns the ID of the member that `client` is connected to.
pub async fn id_of(client: &Client) -> u64 {
    let status = client.status().await.expect("a status");
    status.header.expect("a header").member_id
}

/// Returns the next message on a response stream.
pub async fn next_message<T>(stream: &mut Streaming<T>) -> T {
    let message = tokio::time::timeout(TIMEOUT, stream.message()).await;
    let message = message.expect("timed out waiting for a response");
    message.expect("no error").expect("an open stream")
}

/// Returns the next response on a watch stream.
pub async fn next_response(stream: &mut Stream) -> pb::WatchResponse {
    next_message(&mut stream.responses).await
}

/// An RPC in flight. Dropping it cancels the RPC.
pub struct Call<T>(JoinHandle<Result<Response<T>, Status>>);

impl<T: Send + 'static> Call<T> {
    pub fn start(call: impl Future<Output = Result<Response<T>, Status>> + Send + 'static) -> Self {
        Self(tokio::spawn(call))
    }

    /// Waits for the RPC to complete.
    pub async fn response(mut self) -> Result<Response<T>, Status> {
        let result = tokio::time::timeout(TIMEOUT, &mut self.0).await;
        result.expect("timed out").expect("no panic")
    }

    /// Cancels the RPC.
    pub async fn abort(mut self) {
        self.0.abort();
        let _ = (&mut self.0).await;
    }

    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl<T> Drop for Call<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A cluster, and a client of each member.
pub struct Fixture {
    pub cluster: Cluster,
    pub clients: Vec<Client>,
}

impl Fixture {
    pub async fn of(members: usize) -> Self {
        Self::with(&baton(), members).await
    }

    pub async fn with(program: &Program, members: usize) -> Self {
        let cluster = start_cluster(program, members).await;
        let clients = cluster.members.iter().map(|m| m.client()).collect();
        Self { cluster, clients }
    }

    /// The client of the first member.
    pub fn client(&self) -> &Client {
        &self.clients[0]
    }
}

pub async fn grant(client: &Client, ttl: i64) -> i64 {
    let request = pb::LeaseGrantRequest { id: 0, ttl };
    let granted = client.lease().lease_grant(request).await.expect("a lease");
    granted.into_inner().id
}

/// Renews a lease once.
pub async fn renew(client: &Client, id: i64) {
    let requests = tokio_stream::once(pb::LeaseKeepAliveRequest {
        id,
        ..Default::default()
    });
    let responses = client.lease().lease_keep_alive(requests).await;
    let response = responses.expect("a stream").into_inner().message().await;
    let ttl = response.expect("a response").expect("an open stream").ttl;
    assert!(ttl > 0, "the lease has expired");
}

pub async fn revoke(client: &Client, id: i64) {
    let request = pb::LeaseRevokeRequest { id };
    let revoked = client.lease().lease_revoke(request).await;
    revoked.expect("the lease is revoked");
}

pub fn lock(client: &Client, name: &str, lease: i64) -> Call<lock::LockResponse> {
    let mut client = client.lock();
    let name = Bytes::from(name.to_owned());
    Call::start(async move { client.lock(lock::LockRequest { name, lease }).await })
}

/// Calls `Lock` and waits for the grant.
pub async fn acquire(client: &Client, name: &str, lease: i64) -> Response<lock::LockResponse> {
    lock(client, name, lease).response().await.expect("acquire")
}

pub async fn unlock(client: &Client, key: &Bytes) -> i64 {
    let request = lock::UnlockRequest { key: key.clone() };
    let unlocked = client.lock().unlock(request).await.expect("unlocked");
    unlocked.into_inner().header.expect("a header").revision
}

pub fn campaign(
    client: &Client,
    name: &str,
    lease: i64,
    value: &str,
) -> Call<election::CampaignResponse> {
    let mut client = client.election();
    let request = election::CampaignRequest {
        name: Bytes::from(name.to_owned()),
        lease,
        value: Bytes::from(value.to_owned()),
    };
    Call::start(async move { client.campaign(request).await })
}

/// Returns the fencing token in a response's metadata.
pub fn token<T>(response: &Response<T>) -> i64 {
    let token = response.metadata().get("baton-fencing-token");
    let token = token.expect("a fencing token").to_str().expect("text");
    token.parse().expect("a number")
}

/// Returns the status code and message of an RPC's result.
pub fn code_and_message<T>(response: Result<Response<T>, Status>) -> (Code, String) {
    match response {
        Ok(_) => (Code::Ok, String::new()),
        Err(status) => (status.code(), status.message().to_owned()),
    }
}

/// Asserts that an RPC failed with this status.
#[track_caller]
pub fn assert_fails<T>(response: Result<Response<T>, Status>, code: Code, message: &str) {
    assert_eq!(code_and_message(response), (code, message.to_owned()));
}

fn prefix_of(name: &str) -> (Bytes, Bytes) {
    (format!("{name}/").into(), format!("{name}0").into())
}

/// Returns the keys in the wait queue of `name`, ordered by create revision, and the revision of the read.
pub async fn read_queue(client: &Client, name: &str) -> (Vec<KeyValue>, i64) {
    let (key, range_end) = prefix_of(name);
    let request = pb::RangeRequest {
        key,
        range_end,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..Default::default()
    };
    let range = client.kv().range(request).await.expect("a range");
    let range = range.into_inner();
    (range.kvs, range.header.expect("a header").revision)
}

/// Returns the leases in the wait queue of `name`, in order.
pub async fn queued_leases(client: &Client, name: &str) -> Vec<i64> {
    let (kvs, _) = read_queue(client, name).await;
    kvs.iter().map(|kv| kv.lease).collect()
}

/// Watches the wait queue of `name` from `revision`.
async fn watch_queue(client: &Client, name: &str, revision: i64) -> Stream {
    let (key, range_end) = prefix_of(name);
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision: revision,
        ..Default::default()
    };
    let stream = Stream::open(client, create_request(create)).await;
    stream.expect("a stream")
}

/// Waits until the wait queue has exactly these leases, in this order.
pub async fn until_queue_is(client: &Client, name: &str, leases: &[i64]) {
    let mut stream = watch_queue(client, name, 0).await;
    loop {
        next_response(&mut stream).await;
        if queued_leases(client, name).await == leases {
            return;
        }
    }
}

/// Waits until the wait queue has `count` keys.
pub async fn until_queue_len(client: &Client, name: &str, count: usize) {
    let (entries, revision) = read_queue(client, name).await;
    let mut len = entries.len();
    let mut stream = watch_queue(client, name, revision + 1).await;
    while len != count {
        for event in next_response(&mut stream).await.events {
            let kv = event.kv.as_ref().expect("a pair");
            match event.r#type() {
                EventType::Put => len += usize::from(kv.version == 1),
                EventType::Delete => len -= 1,
            }
        }
    }
}

/// Waits until a key in the wait queue has been overwritten.
pub async fn until_overwritten(client: &Client, name: &str) {
    let mut stream = watch_queue(client, name, 1).await;
    let is_again = |event: &Event| event.kv.as_ref().is_some_and(|kv| kv.version > 1);
    while !next_response(&mut stream).await.events.iter().any(is_again) {}
}
