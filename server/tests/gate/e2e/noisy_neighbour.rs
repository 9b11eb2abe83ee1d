//! Leases survive another client's heavy requests.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::request_op::Request as Op;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_response::Event;
use baton_test_cluster::process::Member;
use futures_util::future::{join_all, select_all};
use prost::Message;
use tokio::time::{Instant, sleep, timeout};

use crate::baton;
use crate::support::auth::{authenticate, call_rpc, enable_auth, with_token};
use crate::support::hold::{lock, with_ttl};
use crate::support::http::{http1, send};
use crate::support::{next_message, requests, start_cluster};

const TTL: Duration = Duration::from_secs(4);
const TXN: &str = "/etcdserverpb.KV/Txn";

/// A user, on a connection to one member.
struct User {
    channel: tonic::transport::Channel,
    token: String,
}

impl User {
    async fn at(member: &Member, name: &str) -> Self {
        let channel = member.client().channel();
        let token = authenticate(&channel, name).await;
        Self { channel, token }
    }

    async fn call<Q, A>(&self, path: &'static str, request: Q) -> Result<A, tonic::Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let token = Some(self.token.clone());
        call_rpc(self.channel.clone(), path, token, request).await
    }
}

fn put(key: String, lease: i64) -> pb::RequestOp {
    let put = requests::leased_put(key, "v", lease);
    pb::RequestOp {
        request: Some(Op::RequestPut(put)),
    }
}

fn txn(success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    pb::TxnRequest {
        success,
        ..pb::TxnRequest::default()
    }
}

/// Reads every value under `k/big/` from the state store `times` times, under the state's lock.
fn compare_values(times: usize, success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    let compare = pb::Compare {
        result: CompareResult::NotEqual.into(),
        target: CompareTarget::Value.into(),
        key: "k/big/".into(),
        range_end: "k/big0".into(),
        target_union: Some(TargetUnion::Value("x".into())),
    };
    pb::TxnRequest {
        compare: vec![compare; times],
        ..txn(success)
    }
}

/// Renews a lease with a key, over gRPC on one connection and over HTTP on new ones. Panics when a renewal fails.
async fn keep_lease(member: &Member, user: &User, id: i64) {
    let authorization = format!("Authorization: {}\r\n", user.token);
    let body = format!("{{\"ID\":\"{id}\"}}");
    let headers = format!("{authorization}Content-Length: {}\r\n", body.len());
    loop {
        let request = pb::LeaseKeepAliveRequest {
            id,
            ..Default::default()
        };
        let renewal = user.call("/etcdserverpb.Lease/LeaseKeepAlive", request);
        let renewed = timeout(TTL, renewal)
            .await
            .expect("a renewal within the TTL");
        let renewed: pb::LeaseKeepAliveResponse = renewed.expect("a renewal");
        assert_ne!(renewed.ttl, 0, "the lease expired");
        let renewal = send(member, "POST", "/v3/lease/keepalive", &headers, &body);
        let page = timeout(TTL, renewal)
            .await
            .expect("a renewal within the TTL");
        assert!(page.body.contains("\"TTL\""), "{}", page.body);
        sleep(TTL / 10).await;
    }
}

/// Acquires a lock by each interface. The returned future keeps them, and panics if it loses one.
async fn acquire(member: &Member) -> impl Future<Output = ()> {
    let user = User::at(member, "both").await;
    let grant = pb::LeaseGrantRequest {
        id: 0,
        ttl: TTL.as_secs().cast_signed(),
    };
    let granted = user.call("/etcdserverpb.Lease/LeaseGrant", grant).await;
    let pb::LeaseGrantResponse { id, .. } = granted.expect("a lease");
    let attach = txn(vec![put(format!("k/lock/{id:x}"), id)]);
    user.call::<_, ()>(TXN, attach).await.expect("a key");
    let ttl_ms = u32::try_from(TTL.as_millis()).expect("it is short");
    let hold = with_ttl(lock(&format!("k/hold-{}", member.name())), ttl_ms);
    let hold = with_token(&user.token, hold);
    let hold = BatonClient::new(user.channel.clone()).hold(hold).await;
    let mut hold = hold.expect("a stream").into_inner();
    let mut event = None;
    while event.is_none() {
        event = next_message(&mut hold).await.event;
    }
    assert!(matches!(event, Some(Event::Held(_))), "{event:?}");
    async move {
        let keep_hold = async {
            loop {
                let update = timeout(TTL, hold.message()).await;
                let update = update.expect("an update within the TTL").expect("no error");
                assert_eq!(update.expect("a response").event, None);
            }
        };
        // These calls need the state, on the threads that serve the renewals.
        let read = async {
            loop {
                let range = requests::get("k/other");
                let _ = user.call::<_, ()>("/etcdserverpb.KV/Range", range).await;
                sleep(TTL / 10).await;
            }
        };
        let write = async {
            loop {
                let write = txn(vec![put("k/other".to_owned(), 0)]);
                let _ = user.call::<_, ()>(TXN, write).await;
                sleep(TTL / 10).await;
            }
        };
        let monitor = async {
            loop {
                http1(member, "GET", "/livez").await;
                sleep(TTL / 10).await;
            }
        };
        tokio::join!(
            keep_lease(member, &user, id),
            keep_hold,
            read,
            write,
            monitor
        );
    }
}

/// Holds locks through every member while transactions with this success branch get heavier, until one outlasts the TTL.
async fn locks_survive_comparisons(members: usize, success: Vec<pb::RequestOp>) {
    // A new leader could not renew leases before it has applied the heavy transaction, so a stall must not cause an election.
    let program = baton()
        .flag("--election-timeout=1900")
        .flag("--bcrypt-cost=4")
        .flag("--value-cache-bytes=0")
        .flag("--max-txn-ops=10000")
        .flag("--rpc-threads=1");
    let mut cluster = start_cluster(&program, members).await;
    let leader = cluster.leader().await.expect("a leader");
    let leader = &cluster.members[leader];
    enable_auth(&leader.client().channel()).await;
    let neighbour = User::at(leader, "both").await;
    for batch in 0..20 {
        let keys = (0..1000).map(|n| put(format!("k/big/{batch}-{n}"), 0));
        let fill = neighbour.call::<_, ()>(TXN, txn(keys.collect()));
        fill.await.expect("the keys");
    }
    let holders = join_all(cluster.members.iter().map(acquire)).await;
    let holders = holders.into_iter().map(Box::pin);
    let heavy = async {
        let mut times = 8;
        loop {
            let began = Instant::now();
            let request = compare_values(times, success.clone());
            let result = neighbour.call::<_, ()>(TXN, request).await;
            let took = began.elapsed();
            if took > TTL * 5 / 4 {
                break;
            }
            result.expect("the transaction");
            let factor = (TTL * 3 / 2).as_millis() / took.as_millis().max(1);
            times *= usize::try_from(factor.clamp(2, 8)).expect("it is small");
        }
        // An expiry that was proposed meanwhile takes effect now.
        sleep(TTL / 3).await;
    };
    tokio::select! {
        () = heavy => {}
        _ = select_all(holders) => unreachable!("holders keep their locks or panic"),
    }
}

#[tokio::test]
#[ignore = "stress"]
async fn holders_on_every_member_keep_their_locks_while_a_heavy_write_is_applied() {
    locks_survive_comparisons(3, vec![put("k/result".to_owned(), 0)]).await;
}

#[tokio::test]
#[ignore = "stress"]
async fn holders_keep_their_locks_while_a_heavy_read_delays_writes() {
    locks_survive_comparisons(1, Vec::new()).await;
}
