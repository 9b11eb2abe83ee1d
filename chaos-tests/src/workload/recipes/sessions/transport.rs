//! A session's calls: failover and retries as in the SDKs, through a proxy that injects faults.

use std::future::pending;
use std::time::Duration;

use baton_proto::v1::error::Reason;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::super::rpc::Baton;
use super::super::{RECIPES, RETRY_DELAY};
use super::proxy::{Proxy, Side};
use crate::history::{Member, Nanos, ProxyFault, Record, Recorder, SessionEvent, SessionStep};
use crate::workload::Context;

/// Timeout of a call's first attempt. It doubles with each attempt, up to the default timeout of a call.
const FIRST_TIMEOUT: Duration = Duration::from_millis(200);
/// Percentage of attempts whose response is swallowed, and of those that are delayed.
const SWALLOWED: u32 = 3;
const DELAYED: u32 = 2;

/// Records the steps of one session.
#[derive(Clone)]
pub struct Journal {
    pub recorder: Recorder,
    pub session: i64,
}

impl Journal {
    /// Records the response to a request that was sent at `sent`.
    pub fn response(&self, sent: Nanos, what: SessionEvent) {
        self.recorder.add(Record::Session(SessionStep {
            session: self.session,
            sent,
            at: self.recorder.now(),
            what,
        }));
    }

    /// Records something that the client or the proxy does now.
    pub fn action(&self, what: SessionEvent) {
        self.response(self.recorder.now(), what);
    }
}

/// Returns the reason of an error that a member sent.
pub fn reason(status: &Status) -> Option<Reason> {
    let name = status.metadata().get("baton-error")?;
    Reason::from_str_name(name.to_str().ok()?)
}

/// Whether a retry would fail in the same way.
fn is_final(status: &Status) -> bool {
    use Reason::*;
    let is_transient = |reason| {
        matches!(
            reason,
            Unavailable | OutcomeUnknown | Overloaded | Unauthenticated
        )
    };
    reason(status).is_some_and(|reason| !is_transient(reason))
}

/// The connection that a client currently uses.
#[derive(Clone)]
pub struct Endpoint {
    /// Number of failovers before this connection.
    generation: u64,
    member: Member,
    pub baton: Baton,
}

/// A client's way to the members.
pub struct Transport {
    context: Context,
    proxy: Proxy,
    /// Whether the proxy injects faults. Without them a stream stays open, so a grant that it misses leaves a waiter stuck.
    pub is_faulty: bool,
    endpoint: watch::Sender<Endpoint>,
    rng: Mutex<SmallRng>,
    /// Requests that the proxy has yet to forward.
    delayed: Mutex<JoinSet<()>>,
}

impl Transport {
    pub fn new(context: &Context, mut rng: SmallRng) -> Self {
        let proxy = Proxy::start(&context.dial);
        let member = context.any_member(&mut rng);
        let endpoint = Endpoint {
            generation: 0,
            member,
            baton: Baton::new(proxy.dial.channel(member, context.user_of(RECIPES))),
        };
        Self {
            context: context.clone(),
            proxy,
            is_faulty: rng.random_range(0..5) > 0,
            endpoint: watch::Sender::new(endpoint),
            rng: Mutex::new(rng),
            delayed: Mutex::default(),
        }
    }

    /// Returns the current endpoint, and notifies of failovers.
    pub fn endpoint(&self) -> watch::Receiver<Endpoint> {
        self.endpoint.subscribe()
    }

    /// Moves on to the next member, unless another call has already left `failed`.
    pub fn fail_over(&self, failed: &Endpoint) {
        self.endpoint.send_if_modified(|current| {
            let is_current = current.generation == failed.generation;
            if is_current {
                let user = self.context.user_of(RECIPES);
                current.generation += 1;
                current.member = current.member % self.context.members + 1;
                current.baton = Baton::new(self.proxy.dial.channel(current.member, user));
            }
            is_current
        });
    }

    /// Returns true in `percent` of the calls while the proxy is faulty and the load runs.
    pub fn roll(&self, percent: u32) -> bool {
        let is_faulty = self.is_faulty && !self.context.stopped();
        is_faulty && self.rng.lock().random_range(0..100) < percent
    }

    /// Makes the proxy close a side of its connections.
    pub fn close(&self, journal: &Journal, side: Side) {
        journal.action(SessionEvent::Proxy(match side {
            Side::Client => ProxyFault::DropClientSide,
            Side::Member => ProxyFault::DropMemberSide,
            Side::Both(_) => ProxyFault::Restart,
        }));
        self.proxy.close(side);
    }

    /// Has the proxy keep an attempt until `gate` completes, and then forward it to any member.
    pub fn delay<F: Future + Send + 'static>(
        &self,
        gate: impl Future<Output = ()> + Send + 'static,
        attempt: impl FnOnce(Baton) -> F,
    ) {
        let member = self.context.any_member(&mut self.rng.lock());
        let user = self.context.user_of(RECIPES);
        let attempt = attempt(Baton::new(self.context.dial.channel(member, user)));
        self.delayed.lock().spawn(async move {
            gate.await;
            attempt.await;
        });
    }

    /// Retries `attempt` on one member after the other, until one responds or rejects it for good. The future of an attempt
    /// must do nothing until it is polled. Without a `journal`, the proxy injects no faults.
    pub async fn call<A, F>(
        &self,
        journal: Option<&Journal>,
        attempt: impl Fn(Baton) -> F,
    ) -> Result<A, Status>
    where
        F: Future<Output = Result<A, Status>> + Send + 'static,
    {
        self.long_poll(Duration::ZERO, journal, attempt).await
    }

    /// Like [`call`](Self::call), for a request to which a member responds only after up to `wait`.
    pub async fn long_poll<A, F>(
        &self,
        wait: Duration,
        journal: Option<&Journal>,
        attempt: impl Fn(Baton) -> F,
    ) -> Result<A, Status>
    where
        F: Future<Output = Result<A, Status>> + Send + 'static,
    {
        let mut limit = FIRST_TIMEOUT;
        loop {
            let endpoint = self.endpoint.borrow().clone();
            let response = self.forward(journal, endpoint.baton.clone(), &attempt);
            match timeout(wait + limit, response).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(status)) if is_final(&status) => return Err(status),
                Ok(Err(_)) => sleep(RETRY_DELAY).await,
                Err(_) => limit = self.context.call_timeout.min(2 * limit),
            }
            self.fail_over(&endpoint);
        }
    }

    /// Passes one attempt through the proxy.
    async fn forward<A, F>(
        &self,
        journal: Option<&Journal>,
        baton: Baton,
        attempt: impl Fn(Baton) -> F,
    ) -> Result<A, Status>
    where
        F: Future<Output = Result<A, Status>> + Send + 'static,
    {
        let Some(journal) = journal else {
            return attempt(baton).await;
        };
        if self.roll(DELAYED) {
            journal.action(SessionEvent::Proxy(ProxyFault::DelayRequest));
            let delay = FIRST_TIMEOUT.mul_f64(self.rng.lock().random_range(1.0..3.0));
            self.delay(sleep(delay), attempt);
        } else if self.roll(SWALLOWED) {
            drop(attempt(baton).await);
            journal.action(SessionEvent::Proxy(ProxyFault::SwallowResponse));
        } else {
            return attempt(baton).await;
        }
        pending().await
    }
}
