//! Sessions workload: clients that use client-renewed sessions as the SDKs do, each behind a faulty proxy.
//!
//! Several threads of a client share one session, and compete for the same locks, semaphores and election as the other recipe
//! clients. The workload has such rivals of its own: `baton-recipes`, the Hold stream and etcd's lock service.

pub(super) mod client;
pub(super) mod proxy;
mod rivals;
pub(super) mod transport;

use std::ops::RangeInclusive;
use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use baton_proto::v1::error::Reason;
use baton_proto::v1::release_request::Of;
use futures_util::future::join_all;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use self::client::{Session, has_ended_id};
use self::proxy::Side;
use self::transport::{Transport, reason};
use super::sharing::LOCKS;
use super::{Actor, ELECTION, PERMITS, RETRY_DELAY, Role};
use crate::history::{Nanos, RecipeEvent, Share};
use crate::workload::Context;

/// Number of threads that share a session.
const THREADS: u32 = 3;
/// Number of clients that use the other kinds of lock.
const RIVALS: u32 = 2;
/// First actor number. Random streams are named after it, so it must differ from those of the other recipe workloads.
const FIRST_ACTOR: u32 = 2000;
pub(super) const TTL_MS: RangeInclusive<u32> = 1500..=3000;

/// Runs `clients` clients and their rivals until the load ends.
pub async fn run(context: Context, clients: u32) {
    let mut numbers = FIRST_ACTOR..;
    let mut tasks = JoinSet::new();
    for number in numbers.by_ref().take(RIVALS as usize) {
        let rival = Actor {
            role: Role::Rival,
            ..Actor::new(&context, number)
        };
        tasks.spawn(rival.run());
    }
    for _ in 0..clients {
        let thread = |number| Actor {
            by_call: true,
            ..Actor::new(&context, number)
        };
        let threads = numbers.by_ref().take(THREADS as usize).map(thread);
        tasks.spawn(run_client(context.clone(), threads.collect()));
    }
    tasks.join_all().await;
}

/// Uses one session after the other.
async fn run_client(context: Context, mut threads: Vec<Actor>) {
    let mut rng = SmallRng::from_rng(&mut threads[0].rng);
    while !context.stopped() {
        let transport = Transport::new(&context, SmallRng::from_rng(&mut rng));
        let opened = Session::open(transport, &context.recorder, rng.random_range(TTL_MS));
        let Ok(Ok(session)) = timeout(context.call_timeout, opened).await else {
            sleep(RETRY_DELAY).await;
            continue;
        };
        let end = Instant::now() + session.ttl.mul_f64(rng.random_range(0.5..4.0));
        let work = threads.iter_mut().map(|it| it.use_session(&session, end));
        tokio::select! {
            biased;
            () = session.keep() => {}
            never = disturb(&session, &mut rng) => match never {},
            _ = join_all(work) => {}
        }
        // The other clients crash, and leave their sessions to expire.
        if rng.random() {
            session.close().await;
        }
    }
}

/// Makes the proxy break its connections from time to time.
pub(super) async fn disturb(session: &Session, rng: &mut SmallRng) -> std::convert::Infallible {
    loop {
        sleep(Duration::from_millis(rng.random_range(100..=1500))).await;
        let side = match rng.random_range(0..3) {
            0 => Side::Client,
            1 => Side::Member,
            _ => Side::Both(Duration::from_millis(rng.random_range(0..=200))),
        };
        if session.transport.roll(100) {
            session.transport.close(&session.journal, side);
        }
    }
}

/// A resource, and the mode in which a thread wants it.
struct Wanted {
    /// The names under which the history records the hold.
    names: Vec<String>,
    share: Share,
    request: pb::AcquireRequest,
    /// Its name in an operator's release.
    of: Of,
}

impl Wanted {
    fn draw(rng: &mut SmallRng) -> Self {
        let mut request = pb::AcquireRequest {
            no_wait: rng.random_range(0..5) == 0,
            ..pb::AcquireRequest::default()
        };
        let mut share = Share::Alone;
        let kind = rng.random_range(0..10);
        let (names, what, of) = match kind {
            0..3 => {
                let name = format!("s{}", rng.random_range(0..2));
                (request.permits, request.limit) = (rng.random_range(1..=PERMITS), PERMITS);
                share = Share::Permits(request.permits);
                let names = vec![format!("permits/{name}")];
                (names, What::Semaphore(name.clone()), Of::Semaphore(name))
            }
            3 => {
                let name = || ELECTION.to_owned();
                (vec![name()], What::Election(name()), Of::Election(name()))
            }
            _ => {
                let count = if kind == 4 { 2 } else { 1 };
                let names = LOCKS.map(str::to_owned).into_iter();
                let names = names.sample(rng, count);
                request.also = names[1..].to_vec();
                request.read = kind >= 8;
                share = if request.read { Share::Read } else { share };
                let first = names[0].clone();
                (names, What::Lock(first.clone()), Of::Lock(first))
            }
        };
        request.what = Some(what);
        Self {
            names,
            share,
            request,
            of,
        }
    }
}

impl Actor {
    /// Acquires and releases holds until `end`.
    async fn use_session(&mut self, session: &Session, end: Instant) {
        self.client = self.context.recorder.next_client();
        while !self.context.stopped() && Instant::now() < end {
            let (wanted, started_at) = (Wanted::draw(&mut self.rng), self.now());
            let request = session.begin(wanted.request.clone());
            let used = self.use_hold(session, &wanted, &request, started_at).await;
            let released = match &used {
                Err(status) if has_ended_id(status) => Ok(()),
                _ => session.release(request.id).await,
            };
            session.forget(request.id);
            for status in [used.err(), released.err()].into_iter().flatten() {
                self.rejected(&wanted, started_at, &status);
            }
            self.context.rest(&mut self.rng).await;
        }
    }

    /// Does everything with a hold except releasing it.
    async fn use_hold(
        &mut self,
        session: &Session,
        wanted: &Wanted,
        request: &pb::AcquireRequest,
        started_at: Nanos,
    ) -> Result<(), Status> {
        let id = request.id;
        if self.rng.random_range(0..8) == 0 {
            // The application cancels at once, so the release may overtake the request or follow none.
            let limit = Duration::from_micros(self.rng.random_range(0..=2000));
            if self.rng.random() {
                let _ = timeout(limit, session.acquire(request)).await;
            }
            return Ok(());
        }
        let is_evicted = self.rng.random_range(0..8) == 0;
        let waits = !request.no_wait && (!is_evicted || self.rng.random());
        let acquired = async {
            let status = session.acquire(request).await?;
            if waits {
                session.settled(id).await;
            }
            Ok::<_, Status>(status.fencing_token)
        };
        let Some(fencing_token) = self.wait(&wanted.names[0], acquired).await? else {
            return Ok(());
        };
        let mut belief = self.belief(&wanted.names, started_at, fencing_token, wanted.share);
        let time = self.time_to_hold(session, id);
        belief.lasts(time, || session.is_held(id)).await;
        // An eviction does not wait for the holder, so the work ends first.
        drop(belief);
        if is_evicted {
            let of = Some(wanted.of.clone());
            let eviction = pb::ReleaseRequest {
                of,
                fencing_token,
                forced: true,
            };
            session.evict(id, eviction).await?;
            // This is the retry of a client that missed the first response.
            session.acquire(request).await?;
        }
        Ok(())
    }

    /// Returns how long to work with a hold. Sometimes takes the proxy down, so that the work goes on until the deadline.
    fn time_to_hold(&mut self, session: &Session, id: u64) -> Duration {
        if session.is_held(id) && session.transport.roll(1) {
            let downtime = session.ttl * 2;
            let side = Side::Both(downtime);
            session.transport.close(&session.journal, side);
            return downtime;
        }
        match self.rng.random_range(0..100) {
            0 => session.ttl,
            _ => Duration::from_millis(self.rng.random_range(1..=30)),
        }
    }

    /// Records an error that the protocol does not allow for.
    fn rejected(&self, wanted: &Wanted, started_at: Nanos, status: &Status) {
        let is_expected = match reason(status) {
            Some(Reason::SessionExpired | Reason::StaleHoldId) => true,
            Some(Reason::Busy) => wanted.request.no_wait,
            // Another client has lowered the limit.
            Some(Reason::Conflict) => wanted.request.permits > 1,
            _ => false,
        };
        if !is_expected {
            let refusal = RecipeEvent::Refused(status.to_string());
            self.record(&wanted.names[0], started_at, refusal);
        }
    }
}
