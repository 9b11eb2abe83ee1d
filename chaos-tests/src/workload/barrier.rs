//! Barrier workload. One client sets a barrier and then removes it, or crashes and lets its lease expire, while others wait.
//! Double barriers are entered and left by all participants together.
//!
//! A client that passes writes the revision at which it saw that it could.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::event::EventType::{Delete, Put};
use bytes::Bytes;
use pb::range_request::SortOrder;
use pb::request_op::Request as Op;
use rand::Rng;
use rand::rngs::SmallRng;
use tokio::task::JoinSet;

use super::Context;
use super::await_event::{WaitResult, event};
use super::kv_ops::{
    batch, by_creation, created_at, delete, delete_prefix, get, prefix_end, put, put_if_created,
    ranges, txn,
};
use super::session::Session;
use super::wait_queue::RETRY_DELAY;
use crate::client::Client;
use crate::history::{Answer, Outcome};

/// Workload name in histories.
pub const BARRIER: &str = "barrier";
/// Barriers: `barrier/gate/<generation>`.
pub const GATES: &str = "barrier/gate/";
/// Records of passing a barrier: `barrier/passed/<generation>/<client>`, with the revision as the value.
pub const PASSED: &str = "barrier/passed/";
/// Double barriers: `barrier/double/<generation>/`. Under it, `m/<client>` is a participant, with the required count as the
/// value; `ready` exists once all have arrived; and `in/<client>` and `out/<client>` record passages, with the revision as the
/// value.
pub const DOUBLES: &str = "barrier/double/";

/// Passes barriers until the workload must stop.
pub async fn run(context: Context, clients: u32) {
    let at_gates = clients.div_ceil(2);
    let mut tasks = JoinSet::new();
    for number in 0..clients {
        let mut rng = context.rng(&format!("barrier/{number}"));
        let part = Actor {
            client: context.client(BARRIER, context.any_member(&mut rng)),
            context: context.clone(),
            number,
            rng,
        };
        match number {
            0 => tasks.spawn(part.keep_gates()),
            _ if number < at_gates => tasks.spawn(part.pass_gates()),
            _ => tasks.spawn(part.meet(clients - at_gates, number == at_gates)),
        };
    }
    while tasks.join_next().await.is_some() {}
}

struct Actor {
    context: Context,
    client: Client,
    number: u32,
    rng: SmallRng,
}

impl Actor {
    async fn go_elsewhere(&mut self) {
        self.client.move_to(self.context.any_member(&mut self.rng));
        self.context.sleep(RETRY_DELAY).await;
    }

    async fn session(&mut self) -> Option<Session> {
        let seconds = self.rng.random_range(1..=3);
        let (client, rng) = (&mut self.client, &mut self.rng);
        let session = Session::open(&self.context, client, seconds, rng).await;
        if session.is_none() {
            self.go_elsewhere().await;
        }
        session
    }

    async fn keep_gates(mut self) {
        let mut generation = 0;
        while !self.context.stopped() {
            let Some(mut session) = self.session().await else {
                continue;
            };
            let mut dies = false;
            for _ in 0..self.rng.random_range(1..=10) {
                if self.context.stopped() || !session.is_alive() {
                    break;
                }
                generation += 1;
                let gate = format!("{GATES}{generation}");
                let up = put_if_created(&gate, 0, "up".into(), session.lease());
                if !matches!(self.client.call(up).await, Outcome::Ok(_)) {
                    // The key may appear later, and is deleted with the session.
                    break;
                }
                let open = Duration::from_millis(self.rng.random_range(20..=400));
                self.context.sleep(open).await;
                if self.rng.random_bool(0.05) {
                    // The next barrier is created while this one's key remains.
                    session.freeze().await;
                    dies = true;
                    break;
                }
                if !matches!(self.client.call(delete(&gate)).await, Outcome::Ok(_)) {
                    break;
                }
                self.context.rest(&mut self.rng).await;
            }
            if !dies {
                session.close(&mut self.client).await;
            }
        }
    }

    async fn pass_gates(mut self) {
        let mut passed: Option<String> = None;
        while !self.context.stopped() {
            let newest = pb::RangeRequest {
                limit: 1,
                sort_order: SortOrder::Descend as i32,
                ..by_creation(GATES)
            };
            let Outcome::Ok(Answer::Range(found)) = self.client.call(newest).await else {
                self.go_elsewhere().await;
                continue;
            };
            let gate = found.kvs.first().map(|kv| kv.key.clone());
            let Some(gate) = gate.and_then(|gate| String::from_utf8(gate.into()).ok()) else {
                self.context.rest(&mut self.rng).await;
                continue;
            };
            let at = found.header.unwrap_or_default().revision;
            let Some(open) = self.wait_for_gate(&gate, at).await else {
                return;
            };
            let generation = gate.strip_prefix(GATES).unwrap_or_default();
            let key = format!("{PASSED}{generation}/{}", self.number);
            self.client.call(put(&key, open.to_string(), 0)).await;
            if let Some(before) = passed.replace(key) {
                self.client.call(delete(&before)).await;
            }
        }
    }

    /// Waits for the deletion of a gate that existed at revision `at`, and returns a revision at which it is gone. Returns
    /// `None` when the workload must stop.
    async fn wait_for_gate(&mut self, gate: &str, mut at: i64) -> Option<i64> {
        loop {
            let key = (gate.to_owned().into(), Bytes::new());
            let stop = self.context.until_stopped();
            match event(&self.context, &self.client, Delete, key, at + 1, stop).await {
                WaitResult::Came(revision) => return Some(revision),
                WaitResult::GivenUp => return None,
                WaitResult::Unsure => {}
            }
            loop {
                self.go_elsewhere().await;
                if self.context.stopped() {
                    return None;
                }
                if let Outcome::Ok(Answer::Range(found)) = self.client.call(get(gate)).await {
                    at = found.header.unwrap_or_default().revision;
                    if found.kvs.is_empty() {
                        return Some(at);
                    }
                    break;
                }
            }
        }
    }

    /// Enters and leaves double barriers of `count` members, one after the other.
    async fn meet(mut self, count: u32, tidies: bool) {
        let mut session = None;
        let mut generation: u64 = 0;
        while !self.context.stopped() {
            generation += 1;
            if !self.meet_once(&mut session, generation, count).await {
                break;
            }
            // Once all have entered a barrier, all have left the previous one.
            if tidies && generation > 2 {
                let before = format!("{DOUBLES}{}/", generation - 1);
                self.client.call(delete_prefix(&before)).await;
            }
        }
        if let Some(session) = session {
            session.close(&mut self.client).await;
        }
    }

    /// Passes one double barrier. Returns false when the workload must stop.
    async fn meet_once(
        &mut self,
        session: &mut Option<Session>,
        generation: u64,
        count: u32,
    ) -> bool {
        let place = format!("{DOUBLES}{generation}/");
        let Some(ready) = self.enter(session, &place, count).await else {
            return false;
        };
        let key = format!("{place}in/{}", self.number);
        self.client.call(put(&key, ready.to_string(), 0)).await;
        self.context.rest(&mut self.rng).await;
        let own = format!("{place}m/{}", self.number);
        while !matches!(self.client.call(delete(&own)).await, Outcome::Ok(_)) {
            if self.context.stopped() {
                return false;
            }
            self.go_elsewhere().await;
        }
        let Some(empty) = self.leave(&place).await else {
            return false;
        };
        let key = format!("{place}out/{}", self.number);
        self.client.call(put(&key, empty.to_string(), 0)).await;
        true
    }

    /// Enters a double barrier, waits for all participants, and returns the revision at which all had arrived.
    async fn enter(
        &mut self,
        session: &mut Option<Session>,
        place: &str,
        count: u32,
    ) -> Option<i64> {
        let members = format!("{place}m/");
        let own = format!("{members}{}", self.number);
        let ready = format!("{place}ready");
        while !self.context.stopped() {
            let lease = match session {
                Some(session) if session.is_alive() => session.lease(),
                _ => {
                    if let Some(lost) = session.take() {
                        lost.close(&mut self.client).await;
                    }
                    *session = self.session().await;
                    continue;
                }
            };
            let come = txn(
                [created_at(&own, 0), created_at(&ready, 0)],
                [Op::RequestPut(put(&own, count.to_string(), lease))],
                [],
            );
            let look = batch([get(&ready), by_creation(&members)].map(Op::RequestRange));
            if !matches!(self.client.call(come).await, Outcome::Ok(_)) {
                self.go_elsewhere().await;
                continue;
            }
            let Outcome::Ok(Answer::Txn(looked)) = self.client.call(look).await else {
                self.go_elsewhere().await;
                continue;
            };
            let at = looked.header.unwrap_or_default().revision;
            let found = ranges(looked);
            let [is_ready, here] = found.as_slice() else {
                return None;
            };
            if is_ready.count > 0 {
                return Some(at);
            }
            if here.count >= i64::from(count) {
                let all_here = put_if_created(&ready, 0, count.to_string(), 0);
                self.client.call(all_here).await;
                continue;
            }
            let give_up = async {
                tokio::select! {
                    biased;
                    () = self.context.until_stopped() => {}
                    () = lost(session.as_ref()) => {}
                }
            };
            let keys = (place.to_owned().into(), prefix_end(place));
            let waited = event(&self.context, &self.client, Put, keys, at + 1, give_up);
            if waited.await == WaitResult::Unsure {
                self.go_elsewhere().await;
            }
        }
        None
    }

    /// Waits until a double barrier is empty, and returns the revision at which it is.
    async fn leave(&mut self, place: &str) -> Option<i64> {
        let members = format!("{place}m/");
        while !self.context.stopped() {
            let Outcome::Ok(Answer::Range(here)) = self.client.call(by_creation(&members)).await
            else {
                self.go_elsewhere().await;
                continue;
            };
            let at = here.header.unwrap_or_default().revision;
            if here.kvs.is_empty() {
                return Some(at);
            }
            let keys = (members.clone().into(), prefix_end(&members));
            let stop = self.context.until_stopped();
            let waited = event(&self.context, &self.client, Delete, keys, at + 1, stop);
            if waited.await == WaitResult::Unsure {
                self.go_elsewhere().await;
            }
        }
        None
    }
}

/// Waits until the session, if any, may have expired.
async fn lost(session: Option<&Session>) {
    if let Some(session) = session {
        session.lost().await;
    }
}
