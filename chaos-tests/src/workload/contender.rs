//! The client loop shared by the lock and election workloads. Some contenders use the server's service and others the
//! client-side algorithm, in the same wait queue.
//!
//! A holder makes a guarded write to the store, and writes to two external resources: one that checks fencing tokens and, as a
//! control, one that does not. Occasionally a holder pauses beyond its TTL and continues as if it still held the lock, crashes,
//! or abandons its wait.

use std::marker::PhantomData;
use std::pin::pin;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::event::EventType::Delete;
use bytes::Bytes;
use pb::request_op::Request as Op;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::Context;
use super::await_event::{WaitResult, event};
use super::kv_ops::{created_at, created_before, delete, first_created, get, put, ranges, txn};
use super::resource::{Reading, Resources};
use super::session::Session;
use super::wait_queue::{Behavior, Held, RETRY_DELAY, WAIT_MAX};
use crate::client::Client;
use crate::history::{HoldEnd, Nanos, Outcome, Request, Response};

/// A lock or a leadership, as a [`Contender`] uses it.
pub trait Contended: Sized + Send + 'static {
    /// The workload's name in histories.
    const WORKLOAD: &'static str;
    /// Prefix of the wait queues: `<prefix><name>/<lease in hex>`.
    const LINES: &'static str;
    /// Maximum number of acquisitions per session.
    const ROUNDS: i32;
    /// Whether a contender that abandons a key-based wait deletes its key, and checks for leftovers after every indeterminate
    /// wait. Otherwise it checks only after abandoning a wait at the service.
    const LOOKS_BACK: bool;
    /// Whether a release at the service is never retried, because the first request could still execute and delete a later key
    /// of the same session.
    const GIVEN_BACK_ONCE: bool;

    /// Returns the value of the contender's key.
    fn value(contender: &mut Contender<Self>) -> Bytes;

    /// Waits for the grant through the service.
    fn acquire_by_service(
        contender: &mut Contender<Self>,
        session: &Session,
        manner: Behavior,
        value: Bytes,
    ) -> impl Future<Output = Attempt> + Send;

    /// Writes to the store as the holder. Returns false if the response shows that the hold is lost.
    fn say(
        contender: &mut Contender<Self>,
        session: &Session,
        held: &Held,
        by_service: bool,
    ) -> impl Future<Output = bool> + Send;

    /// Works as the holder for a while. Returns whether to write to the external resources.
    fn work(
        contender: &mut Contender<Self>,
        session: &Session,
        held: &Held,
        by_service: bool,
    ) -> impl Future<Output = bool> + Send;

    /// Releases through the service.
    fn release_request(contender: &Contender<Self>, session: &Session, held: &Held) -> Request;
}

/// The result of an attempt to reach the head of a wait queue.
#[derive(Debug)]
pub enum Attempt {
    /// The contender is the holder.
    Held(Held),
    /// The attempt failed and left no key.
    Not,
    /// The attempt failed, and a key may remain or appear later. It is deleted with the session.
    Unclear,
}

/// A client that contends for one lock or leadership.
pub struct Contender<P> {
    /// The workload's environment.
    pub context: Context,
    /// The client process.
    pub client: Client,
    /// The lock or election.
    pub name: String,
    /// The contender's RNG.
    pub rng: SmallRng,
    resources: Resources,
    serial: u64,
    prize: PhantomData<P>,
}

impl<P: Contended> Contender<P> {
    /// Creates a contender.
    pub fn new(
        context: &Context,
        client: Client,
        name: String,
        rng: SmallRng,
        resources: &Resources,
    ) -> Self {
        Self {
            context: context.clone(),
            client,
            name,
            rng,
            resources: resources.clone(),
            serial: 0,
            prize: PhantomData,
        }
    }

    /// Contends until the workload must stop.
    pub async fn run(mut self) {
        while !self.context.stopped() {
            let seconds = self.rng.random_range(1..=3);
            let session = Session::open(&self.context, &mut self.client, seconds, &mut self.rng);
            match session.await {
                Some(session) => self.contend(session).await,
                None => self.go_elsewhere().await,
            }
        }
    }

    /// Continues as a new process, which is required after an abandoned call.
    fn go_elsewhere_at_once(&mut self) {
        self.client.move_to(self.context.any_member(&mut self.rng));
    }

    /// Pauses, then continues as a new process.
    pub async fn go_elsewhere(&mut self) {
        self.go_elsewhere_at_once();
        self.context.sleep(RETRY_DELAY).await;
    }

    /// Returns the name of the wait queue at the service.
    pub fn line(&self) -> String {
        format!("{}{}", P::LINES, self.name)
    }

    /// Returns the contender's key in the wait queue.
    pub fn key(&self, session: &Session) -> String {
        format!("{}/{:x}", self.line(), session.lease())
    }

    /// Returns a unique value.
    pub fn unique(&mut self) -> String {
        self.serial += 1;
        format!("{}/{}", self.client.number(), self.serial)
    }

    /// Contends a few times with one session.
    async fn contend(&mut self, mut session: Session) {
        for _ in 0..self.rng.random_range(1..=P::ROUNDS) {
            if self.context.stopped() || !session.is_alive() {
                break;
            }
            let manner = Behavior::draw(&mut self.rng);
            let by_service = self.rng.random_bool(0.6);
            let value = P::value(self);
            let attempt = if by_service {
                P::acquire_by_service(self, &session, manner, value).await
            } else {
                self.stand(&session, manner, value).await
            };
            let held = match attempt {
                Attempt::Held(held) => held,
                Attempt::Not => {
                    self.context.rest(&mut self.rng).await;
                    continue;
                }
                Attempt::Unclear => {
                    self.go_elsewhere_at_once();
                    // The service must delete the key itself, although the lease lives on.
                    if P::LOOKS_BACK || by_service && manner == Behavior::WalksAway {
                        let wait = manner.lives_on(&mut self.rng);
                        wait_deadline(&self.context, &session, wait).await;
                        self.client.call(get(&self.key(&session))).await;
                    }
                    break;
                }
            };
            match manner {
                Behavior::Orderly | Behavior::WalksAway | Behavior::Outlived => {
                    if !self.work_and_release(&session, held, by_service).await {
                        break;
                    }
                }
                Behavior::Pauses => {
                    self.work_through_a_pause(&mut session, held, by_service)
                        .await;
                    break;
                }
                Behavior::Dies => {
                    session.freeze().await;
                    self.hold_ended(&session, &held, session.deadline(), HoldEnd::Lost);
                    return;
                }
            }
            self.context.rest(&mut self.rng).await;
        }
        session.close(&mut self.client).await;
    }

    /// Works while the hold is certain, then releases it. Returns whether the session is reusable.
    async fn work_and_release(&mut self, session: &Session, held: Held, by_service: bool) -> bool {
        let read = self.resources.read(&self.name, &held);
        let shows = P::work(self, session, &held, by_service).await;
        let deadline = session.deadline();
        if self.context.recorder.now() >= deadline {
            self.hold_ended(session, &held, deadline, HoldEnd::Lost);
            return false;
        }
        if shows {
            self.write(&held, read);
        }
        let until = deadline.min(self.context.recorder.now());
        self.hold_ended(session, &held, until, HoldEnd::Released);
        for _ in 0..3 {
            let outcome = if by_service {
                self.client
                    .call(P::release_request(self, session, &held))
                    .await
            } else {
                let release = txn(
                    [created_at(&held.key, held.token)],
                    [Op::RequestDeleteRange(delete(&held.key))],
                    [],
                );
                self.client.call(release).await
            };
            match outcome {
                Outcome::Ok(_) => return true,
                Outcome::Unknown(_) if by_service && P::GIVEN_BACK_ONCE => return false,
                _ if session.is_alive() => self.go_elsewhere().await,
                _ => return false,
            }
        }
        false
    }

    /// Pauses for longer than the lease's TTL, then continues without checking the hold.
    async fn work_through_a_pause(&mut self, session: &mut Session, held: Held, by_service: bool) {
        let read = self.resources.read(&self.name, &held);
        session.freeze().await;
        let deadline = session.deadline();
        let over = Duration::from_millis(self.rng.random_range(500..=2500));
        self.context.sleep(session.ttl() + over).await;
        self.write(&held, read);
        P::say(self, session, &held, by_service).await;
        let until = deadline.min(self.context.recorder.now());
        self.hold_ended(session, &held, until, HoldEnd::Lost);
    }

    fn write(&self, held: &Held, read: Reading) {
        let by = (&self.context, &self.client);
        self.resources.write(&self.name, held, read, by);
    }

    fn hold_ended(&self, session: &Session, held: &Held, until: Nanos, end: HoldEnd) {
        let what = (self.name.as_str(), session.lease());
        held.ended(&self.context, &self.client, what, until, end);
    }

    /// Enqueues at the service and waits for the grant, according to `manner`. Returns `None` if the wait was abandoned or its
    /// result is unusable.
    pub async fn wait_at_service(
        &mut self,
        session: &Session,
        manner: Behavior,
        request: impl Into<Request>,
    ) -> Option<Outcome> {
        let limit = manner.call_timeout(&mut self.rng);
        if manner == Behavior::Outlived {
            return self.outlive(session, request).await;
        }
        tokio::select! {
            biased;
            () = wait_deadline(&self.context, session, limit) => None,
            outcome = self.client.call_within(request, WAIT_MAX * 2) => Some(outcome),
        }
    }

    /// Revokes the session during a wait, and keeps waiting. Returns `None`, because the result is unusable.
    async fn outlive(&mut self, session: &Session, request: impl Into<Request>) -> Option<Outcome> {
        let member = self.context.any_member(&mut self.rng);
        let mut other = self.context.client(P::WORKLOAD, member);
        let limit = Duration::from_millis(self.rng.random_range(1..=100));
        let mut pending = pin!(self.client.call_within(request, WAIT_MAX * 2));
        tokio::select! {
            biased;
            pending = &mut pending => return Some(pending),
            () = wait_deadline(&self.context, session, limit) => {}
        }
        let id = session.lease();
        let waits_on = async {
            tokio::join!(other.call(pb::LeaseRevokeRequest { id }), pending);
        };
        tokio::select! {
            biased;
            () = self.context.until_stopped() => {}
            () = waits_on => {}
        }
        None
    }

    /// Enqueues with key-value requests, like a client that does not use the services.
    async fn stand(&mut self, session: &Session, manner: Behavior, value: Bytes) -> Attempt {
        let limit = manner.call_timeout(&mut self.rng);
        let attempt = self.come_first(session, value, limit).await;
        let walks_away = P::LOOKS_BACK && manner == Behavior::WalksAway && session.is_alive();
        if !matches!(attempt, Attempt::Unclear) || !walks_away {
            return attempt;
        }
        self.go_elsewhere_at_once();
        match self.client.call(delete(&self.key(session))).await {
            Outcome::Ok(_) => Attempt::Not,
            _ => Attempt::Unclear,
        }
    }

    /// Creates a key and watches each predecessor in turn, until the key is at the head.
    async fn come_first(&mut self, session: &Session, value: Bytes, limit: Duration) -> Attempt {
        let context = self.context.clone();
        let mut give_up = pin!(wait_deadline(&context, session, limit));
        let line = format!("{}/", self.line());
        let key = self.key(session);
        let create = txn(
            [created_at(&key, 0)],
            [
                Op::RequestPut(put(&key, value, session.lease())),
                Op::RequestRange(first_created(&line)),
            ],
            [get(&key), first_created(&line)].map(Op::RequestRange),
        );
        let created = match self.client.call(create).await {
            Outcome::Ok(Response::Txn(created)) => created,
            Outcome::Failed(_) => return Attempt::Not,
            _ => return Attempt::Unclear,
        };
        let revision = created.header.unwrap_or_default().revision;
        let succeeded = created.succeeded;
        let found = ranges(created);
        let token = if succeeded {
            revision
        } else {
            let own = found.first().and_then(|range| range.kvs.first());
            own.map_or(revision, |kv| kv.create_revision)
        };
        let first = found.last().and_then(|range| range.kvs.first());
        if first.is_some_and(|first| first.key == key) {
            return self.held(key, token);
        }
        loop {
            // Read the own key and its predecessor at one revision.
            let look = txn(
                [created_at(&key, token)],
                [Op::RequestRange(created_before(&line, token))],
                [],
            );
            let looked = tokio::select! {
                biased;
                () = give_up.as_mut() => return Attempt::Unclear,
                looked = self.client.call(look) => looked,
            };
            let Outcome::Ok(Response::Txn(looked)) = looked else {
                self.go_elsewhere().await;
                continue;
            };
            if !looked.succeeded {
                return Attempt::Not;
            }
            let revision = looked.header.unwrap_or_default().revision;
            let found = ranges(looked);
            let before = found.first().and_then(|range| range.kvs.first());
            let Some(before) = before else {
                return self.held(key, token);
            };
            let before = (before.key.clone(), Bytes::new());
            let give_up = give_up.as_mut();
            match event(
                &context,
                &self.client,
                Delete,
                before,
                revision + 1,
                give_up,
            )
            .await
            {
                WaitResult::Came(_) => {}
                WaitResult::Unsure => self.go_elsewhere().await,
                WaitResult::GivenUp => return Attempt::Unclear,
            }
        }
    }

    /// Records that the contender has reached the head.
    pub fn held(&self, key: String, token: i64) -> Attempt {
        let from = self.context.recorder.now();
        Attempt::Held(Held { key, token, from })
    }
}

/// Completes when a wait must be abandoned: after `limit`, when the session may have expired, or when the workload must stop.
async fn wait_deadline(context: &Context, session: &Session, limit: Duration) {
    tokio::select! {
        biased;
        () = context.until_stopped() => {}
        () = session.lost() => {}
        () = tokio::time::sleep(limit) => {}
    }
}
