//! The final reads after healing. At every member: a write, a read of all keys, `HashKV` at a common revision, and the status.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use tokio::time::Instant;

use super::{Context, kv_ops};
use crate::client::Client;
use crate::history::{Member, Outcome, Request, Response};

/// Workload name in histories, and key prefix.
pub const FINAL: &str = "final";

/// How long each request is retried at each member, and how long members may take to agree on a leader.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);

/// Timeout for reading or hashing all keys, which takes seconds after large writes.
const SCAN_TIMEOUT: Duration = Duration::from_secs(60);

/// Delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Performs the final reads at `members` and returns the highest revision seen. The results are recorded in the history.
pub async fn run(context: &Context, members: &[Member]) -> i64 {
    let mut last = 0;
    let mut clients: Vec<Client> = members
        .iter()
        .map(|member| context.client(FINAL, *member))
        .collect();
    for client in &mut clients {
        let key = format!("{FINAL}/{}", client.member());
        let put = |attempt| kv_ops::put(&key, format!("{key}/{attempt}"), 0).into();
        last = last.max(retry_until_ok(client, put, context.call_timeout).await);
    }
    if last == 0 {
        // No member accepted a write, so reads would only time out.
        return last;
    }
    for client in &mut clients {
        let everything = pb::RangeRequest {
            range_end: "\0".into(),
            ..kv_ops::get("\0")
        };
        let read = |_| everything.clone().into();
        last = last.max(retry_until_ok(client, read, SCAN_TIMEOUT).await);
    }
    for client in &mut clients {
        let hash = |_| pb::HashKvRequest { revision: last }.into();
        retry_until_ok(client, hash, SCAN_TIMEOUT).await;
    }
    let began = Instant::now();
    while !agree(&mut clients).await && began.elapsed() < RETRY_TIMEOUT {
        tokio::time::sleep(RETRY_DELAY).await;
    }
    last
}

/// Whether all members answer and name the same leader.
async fn agree(clients: &mut [Client]) -> bool {
    let mut leaders = Vec::new();
    for client in clients {
        let outcome = client.call(pb::StatusRequest::default()).await;
        let Outcome::Ok(Response::Status(status)) = outcome else {
            return false;
        };
        leaders.push(status.leader);
    }
    leaders
        .iter()
        .all(|leader| *leader != 0 && *leader == leaders[0])
}

/// Retries a request until it succeeds. Returns the revision of a put or range, and 0 otherwise or after a timeout.
async fn retry_until_ok(
    client: &mut Client,
    request: impl Fn(u64) -> Request,
    timeout: Duration,
) -> i64 {
    let began = Instant::now();
    let mut attempt = 0;
    while began.elapsed() < RETRY_TIMEOUT {
        attempt += 1;
        if let Outcome::Ok(response) = client.call_within(request(attempt), timeout).await {
            return match response {
                Response::Put(_) | Response::Range(_) => response.header().revision,
                _ => 0,
            };
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    0
}
