//! Lock workload: contenders that use the lock service or plain keys, and write a guarded record while they hold the lock.

use std::time::Duration;

use baton_proto::etcdserverpb::request_op::Request as Op;
use baton_proto::v3lockpb as service;
use bytes::Bytes;
use rand::RngExt;
use tokio::task::JoinSet;

use super::Context;
use super::contender::{Attempt, Contended, Contender};
use super::kv_ops::{by_creation, created_at, get, put, txn};
use super::resource::Resources;
use super::session::Session;
use super::wait_queue::{Behavior, Held};
use crate::history::{Outcome, Request, Response};

/// Workload name in histories.
pub const LOCK: &str = "lock";
/// Prefix of the wait queues: `lock/line/<lock>/<lease in hex>`.
pub const LINES: &str = "lock/line/";
/// Prefix of the guarded records: `lock/data/<lock>`, with the value `<token>/<client>/<serial>`.
pub const RECORDS: &str = "lock/data/";

/// Contenders of one lock.
const CONTENDERS: u32 = 6;

/// Contends for locks until the workload must stop.
pub async fn run(context: Context, clients: u32) {
    let locks = clients.div_ceil(CONTENDERS).max(1);
    let resources = Resources::of(LOCK);
    let mut contenders = JoinSet::new();
    for number in 0..clients {
        let mut rng = context.rng(&format!("lock/{number}"));
        let client = context.client(LOCK, context.any_member(&mut rng));
        let lock = format!("l{}", number % locks);
        let contender: Contender<Lock> = Contender::new(&context, client, lock, rng, &resources);
        contenders.spawn(contender.run());
    }
    while contenders.join_next().await.is_some() {}
}

/// The lock variant of the contender protocol.
struct Lock;

impl Contended for Lock {
    const WORKLOAD: &'static str = LOCK;
    const LINES: &'static str = LINES;
    const ROUNDS: i32 = 5;
    const LOOKS_BACK: bool = true;
    const GIVEN_BACK_ONCE: bool = true;

    fn value(_: &mut Contender<Self>) -> Bytes {
        Bytes::new()
    }

    async fn acquire_by_service(
        contender: &mut Contender<Self>,
        session: &Session,
        manner: Behavior,
        _: Bytes,
    ) -> Attempt {
        let request = service::LockRequest {
            name: contender.line().into(),
            lease: session.lease(),
        };
        match contender.wait_at_service(session, manner, request).await {
            Some(Outcome::Ok(Response::Lock(_))) => {}
            Some(Outcome::Failed(_)) => return Attempt::Not,
            _ => return Attempt::Unclear,
        }
        // The response does not include the fencing token.
        let key = contender.key(session);
        let from = contender.context.recorder.now();
        for _ in 0..5 {
            match contender.client.call(get(&key)).await {
                Outcome::Ok(Response::Range(response)) => {
                    return match response.kvs.first() {
                        Some(kv) => Attempt::Held(Held {
                            key,
                            token: kv.create_revision,
                            from,
                        }),
                        None => Attempt::Not,
                    };
                }
                _ => contender.go_elsewhere().await,
            }
        }
        Attempt::Unclear
    }

    /// Writes the guarded record.
    async fn say(contender: &mut Contender<Self>, _: &Session, held: &Held, _: bool) -> bool {
        let value = format!("{}/{}", held.token, contender.unique());
        let record = put(&format!("{RECORDS}{}", contender.name), value, 0);
        let line = format!("{}/", contender.line());
        let write = txn(
            [created_at(&held.key, held.token)],
            [Op::RequestPut(record)],
            [Op::RequestRange(by_creation(&line))],
        );
        match contender.client.call(write).await {
            Outcome::Ok(Response::Txn(response)) => response.succeeded,
            _ => true,
        }
    }

    async fn work(
        contender: &mut Contender<Self>,
        session: &Session,
        held: &Held,
        by_service: bool,
    ) -> bool {
        let max_duration = if contender.rng.random_bool(0.8) {
            100
        } else {
            500
        };
        let work = Duration::from_millis(contender.rng.random_range(10..=max_duration));
        let half = tokio::time::timeout(work / 2, session.lost()).await;
        if half.is_ok() || !Self::say(contender, session, held, by_service).await {
            return false;
        }
        let rest = tokio::time::timeout(work / 2, session.lost()).await;
        rest.is_err() && session.is_alive()
    }

    fn release_request(_: &Contender<Self>, _: &Session, held: &Held) -> Request {
        let key = Bytes::copy_from_slice(held.key.as_bytes());
        service::UnlockRequest { key }.into()
    }
}
