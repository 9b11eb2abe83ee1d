//! Writes to keys that a lock guards. Some clients write after they have lost the lock, and some release it with a write in
//! flight.

use std::ops::RangeInclusive;
use std::time::Duration;

use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::etcdserverpb::request_op::Request as Op;
use baton_proto::v1::hold_request::What as Wanted;
use baton_proto::v1::{AddGuardRequest, HoldRequest};
use rand::RngExt;
use tokio::time::{sleep, timeout};
use tonic::{Code, Request, Status};

use super::rpc::Baton;
use super::{Actor, Done, Incarnation, RETRY_DELAY};
use crate::client::{Connection, NO_RESPONSE, ROOT};
use crate::history::{Nanos, RecipeEvent, Share};
use crate::workload::{Context, kv_ops};

/// Prefix of the guarded keys.
pub const GUARDED: &str = "recipes/guarded/";
/// The lock that a writer must hold.
pub const GUARD: &str = "recipes/guard";

/// Delay in microseconds between a release and the former holder's late write.
const LATE_US: RangeInclusive<u64> = 0..=20_000;

/// Installs the write guard. Some servers do not support it.
pub async fn guard(context: &Context) -> bool {
    let root = context.dial.user(ROOT);
    for member in (1..=context.members).cycle() {
        let mut baton = Baton::new(context.dial.channel(member, root));
        let added = baton.add_guard(AddGuardRequest {
            prefix: GUARDED.to_owned(),
            lock: GUARD.to_owned(),
        });
        match timeout(context.call_timeout, added).await {
            Ok(Ok(_)) => return true,
            Ok(Err(status)) if status.code() == Code::Unimplemented => return false,
            _ if context.stopped() => return false,
            _ => sleep(RETRY_DELAY).await,
        }
    }
    false
}

impl Actor {
    /// Writes guarded keys, sometimes after losing the lock.
    pub(super) async fn write_guarded(&mut self, life: &Incarnation) -> Done {
        if self.guarded.get().is_none() {
            return Ok(());
        }
        let started_at = self.now();
        let at = |error| ("guard", started_at, error);
        if self.by_call {
            let request = HoldRequest {
                what: Some(Wanted::Lock(GUARD.to_owned())),
                ..HoldRequest::default()
            };
            if let Some(call) = self.hold(life, GUARD, request).await {
                let token = call.held.fencing_token;
                self.write_with(life, started_at, token, call, |call| call.is_safe())
                    .await;
            }
            return Ok(());
        }
        let lock = life.baton.mutex(GUARD);
        if let Some(guard) = self.wait(GUARD, lock.lock()).await.map_err(at)? {
            let token = guard.grant().token().revision();
            self.write_with(life, started_at, token, guard, |guard| {
                guard.grant().is_held()
            })
            .await;
        }
        Ok(())
    }

    async fn write_with<H>(
        &mut self,
        life: &Incarnation,
        started_at: Nanos,
        token: i64,
        hold: H,
        is_held: impl Fn(&H) -> bool,
    ) {
        let mut belief = self.belief(&[GUARD], started_at, token, Share::Alone);
        self.use_it(life, &mut belief, || is_held(&hold)).await;
        let member = self.context.any_member(&mut self.rng);
        let (line, call_timeout) = (life.process.line(member), self.context.call_timeout);
        let started_at = self.now();
        let written = write(line.clone(), token, false, call_timeout).await;
        if is_turned_away(&written) && belief.is_held(|| is_held(&hold)) {
            let why = "its write was refused, though it holds the lock".to_owned();
            self.record(GUARD, started_at, RecipeEvent::Refused(why));
        }
        let (delay, deletes) = (self.rng.random_range(LATE_US), self.rng.random());
        let writing = tokio::spawn(async move {
            sleep(Duration::from_micros(delay)).await;
            write(line, token, deletes, call_timeout).await
        });
        drop(belief);
        drop(hold);
        if writing.await.is_ok_and(|written| is_turned_away(&written)) {
            self.record(GUARD, started_at, RecipeEvent::TurnedAway);
        }
    }
}

fn is_turned_away(written: &Result<(), Status>) -> bool {
    // A learner refuses every write with the same code as a write guard.
    written.as_ref().is_err_and(|status| {
        status.code() == Code::FailedPrecondition
            && status.message() != "etcdserver: rpc not supported for learner"
    })
}

/// Writes a guarded key and records the fencing token used.
async fn write(
    line: Connection,
    token: i64,
    deletes: bool,
    call_timeout: Duration,
) -> Result<(), Status> {
    let key = format!("{GUARDED}key");
    let put = |key: &str| Op::RequestPut(kv_ops::put(key, token.to_string(), 0));
    let ops = match deletes {
        false => vec![put(&key)],
        true => vec![
            Op::RequestDeleteRange(kv_ops::delete(&key)),
            put("recipes/deleted-by"),
        ],
    };
    let mut request = Request::new(kv_ops::batch(ops));
    let metadata = request.metadata_mut();
    metadata.insert("baton-fencing-token", token.into());
    let silence = |_| Status::unavailable(NO_RESPONSE);
    let written = timeout(call_timeout, KvClient::new(line).txn(request)).await;
    written.map_err(silence)?.map(drop)
}
