//! The client side of the session protocol, as the SDKs implement it. It shares no code with them or with the server.
//!
//! Each attempt records its own response, so the history also has the responses that the client never saw.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::error::Reason;
use baton_proto::v1::hold_status::State;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::{Response, Status};

use super::super::RETRY_DELAY;
use super::super::rpc::Baton;
use super::transport::{Journal, Transport, reason};
use crate::history::{Nanos, ProxyFault, Recorder, SessionEvent, hold_value};

/// Percentage of acquisitions of which the proxy keeps an attempt until the hold is released.
const DELAYED_PAST_RELEASE: u32 = 15;

/// A session.
pub struct Session {
    pub transport: Transport,
    pub journal: Journal,
    pub ttl: Duration,
    /// Once it has passed, it never moves again.
    deadline: watch::Sender<Instant>,
    last_id: AtomicU64,
    /// The most advanced status of each hold that has not ended.
    holds: watch::Sender<BTreeMap<u64, pb::HoldStatus>>,
}

type Attempt<A> = BoxFuture<'static, Result<A, Status>>;

/// Returns an attempt that makes `call` and records its response as `event`.
fn recorded<A: Send + 'static>(
    journal: &Journal,
    call: impl Future<Output = Result<Response<A>, Status>> + Send + 'static,
    event: impl FnOnce(&Result<A, Status>) -> Option<SessionEvent> + Send + 'static,
) -> Attempt<A> {
    let journal = journal.clone();
    Box::pin(async move {
        let sent = journal.recorder.now();
        let response = call.await.map(Response::into_inner);
        let has_expired = response.as_ref().is_err_and(is_expiry);
        if let Some(event) = event(&response).or(has_expired.then_some(SessionEvent::Expired)) {
            journal.response(sent, event);
        }
        response
    })
}

fn is_expiry(status: &Status) -> bool {
    reason(status) == Some(Reason::SessionExpired)
}

/// Whether an error of Acquire says that the ID has ended, so that it needs no release.
pub fn has_ended_id(status: &Status) -> bool {
    matches!(reason(status), Some(Reason::Busy | Reason::StaleHoldId))
}

fn status_event(status: &pb::HoldStatus, is_streamed: bool) -> SessionEvent {
    SessionEvent::Status {
        id: status.id,
        token: status.fencing_token,
        is_lost: status.state() == State::Lost,
        is_streamed,
    }
}

fn millis(ms: u32) -> Duration {
    Duration::from_millis(ms.into())
}

impl Session {
    /// Opens a session.
    pub async fn open(
        transport: Transport,
        recorder: &Recorder,
        ttl_ms: u32,
    ) -> Result<Self, Status> {
        let attempt = |mut baton: Baton| {
            let recorder = recorder.clone();
            async move {
                let sent = (recorder.now(), Instant::now());
                let label = "chaos".to_owned();
                let opened = baton.open_session(pb::OpenSessionRequest { ttl_ms, label });
                Ok((sent, opened.await?.into_inner()))
            }
        };
        let ((sent, sent_at), opened) = transport.call(None, attempt).await?;
        let pb::OpenSessionResponse {
            session,
            ttl_ms,
            safe_ms,
            ..
        } = opened;
        let recorder = recorder.clone();
        let journal = Journal { recorder, session };
        journal.response(sent, SessionEvent::Renewed { safe_ms });
        Ok(Self {
            transport,
            journal,
            ttl: millis(ttl_ms),
            deadline: watch::Sender::new(sent_at + millis(safe_ms)),
            last_id: AtomicU64::new(0),
            holds: watch::Sender::default(),
        })
    }

    /// Whether the deadline is still ahead.
    pub fn is_alive(&self) -> bool {
        Instant::now() < *self.deadline.borrow()
    }

    /// Returns the deadline, and notifies of its changes.
    pub fn deadline(&self) -> watch::Receiver<Instant> {
        self.deadline.subscribe()
    }

    /// Whether the client may rely on a hold.
    pub fn is_held(&self, id: u64) -> bool {
        let state = self.holds.borrow().get(&id).map(pb::HoldStatus::state);
        state == Some(State::Held) && self.is_alive()
    }

    /// Renews the session and follows its holds. Returns when its deadline has passed.
    pub async fn keep(&self) {
        let expired = async {
            let mut deadline = self.deadline.subscribe();
            while self.is_alive() {
                let at = *deadline.borrow_and_update();
                tokio::select! {
                    biased;
                    _ = deadline.changed() => {}
                    () = sleep_until(at) => {}
                }
            }
        };
        tokio::select! {
            biased;
            () = expired => {}
            never = self.renew_forever() => match never {},
            never = self.watch_forever() => match never {},
        }
    }

    /// Makes a call of this session with retries.
    async fn call<A: 'static>(&self, attempt: impl Fn(Baton) -> Attempt<A>) -> Result<A, Status> {
        let response = self.transport.call(Some(&self.journal), attempt).await;
        response.inspect_err(|status| self.end_if_expired(status))
    }

    fn end_if_expired(&self, status: &Status) {
        if is_expiry(status) {
            self.deadline.send_replace(Instant::now());
        }
    }

    async fn renew_forever(&self) -> Infallible {
        let session = self.journal.session;
        let attempt = |mut baton: Baton| {
            let call = async move {
                let sent = Instant::now();
                let renewed = baton.renew_session(pb::RenewSessionRequest {
                    session,
                    ..Default::default()
                });
                Ok(renewed.await?.map(|renewed| (sent, renewed.safe_ms)))
            };
            recorded(&self.journal, call, |response| {
                let &(_, safe_ms) = response.as_ref().ok()?;
                Some(SessionEvent::Renewed { safe_ms })
            })
        };
        loop {
            sleep(self.ttl / 3).await;
            if let Ok((sent, safe_ms)) = self.call(attempt).await
                && self.is_alive()
            {
                let extend = |at: &mut Instant| *at = (sent + millis(safe_ms)).max(*at);
                self.deadline.send_modify(extend);
            }
        }
    }

    /// Keeps a WatchSession stream open on the current endpoint.
    async fn watch_forever(&self) -> Infallible {
        let mut endpoints = self.transport.endpoint();
        loop {
            let endpoint = endpoints.borrow_and_update().clone();
            let sent = self.journal.recorder.now();
            let Err(status) = tokio::select! {
                biased;
                _ = endpoints.changed() => continue,
                failed = self.watch(endpoint.baton.clone(), sent) => failed,
            };
            if is_expiry(&status) {
                self.journal.response(sent, SessionEvent::Expired);
            }
            self.end_if_expired(&status);
            sleep(RETRY_DELAY).await;
            self.transport.fail_over(&endpoint);
        }
    }

    async fn watch(&self, mut baton: Baton, sent: Nanos) -> Result<Infallible, Status> {
        // Two keepalive intervals.
        let limit = self.ttl * 2 / 3;
        let silent = |_| Status::unavailable("the stream is silent");
        let session = self.journal.session;
        let opened = baton.watch_session(pb::WatchSessionRequest { session });
        let mut stream = timeout(limit, opened).await.map_err(silent)??.into_inner();
        while let Some(news) = timeout(limit, stream.message()).await.map_err(silent)?? {
            for status in news.holds {
                self.journal.response(sent, status_event(&status, true));
                self.merge(status);
            }
        }
        Err(Status::unavailable("the stream has ended"))
    }

    /// Moves a hold forward. Ignores an earlier state, and a hold that has ended.
    fn merge(&self, status: pb::HoldStatus) {
        self.holds.send_modify(|holds| {
            if let Some(known) = holds.get_mut(&status.id)
                && known.state <= status.state
            {
                *known = status;
            }
        });
    }

    /// Registers a new hold, and returns `request` with its ID.
    pub fn begin(&self, request: pb::AcquireRequest) -> pb::AcquireRequest {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let register = |holds: &mut BTreeMap<_, _>| drop(holds.insert(id, Default::default()));
        self.holds.send_modify(register);
        self.journal.action(SessionEvent::Acquiring(id));
        if request.no_wait {
            self.journal.action(SessionEvent::Trying(id));
        }
        let request = pb::AcquireRequest {
            session: self.journal.session,
            id,
            // The membership in a shard group takes no value.
            value: match request.worker {
                Some(_) => String::new(),
                None => hold_value(id),
            },
            ..request
        };
        if self.transport.roll(DELAYED_PAST_RELEASE) {
            let (mut holds, journal) = (self.holds.subscribe(), self.journal.clone());
            let released = async move {
                let _ = holds.wait_for(|holds| !holds.contains_key(&id)).await;
                journal.action(SessionEvent::Proxy(ProxyFault::DelayPastRelease));
            };
            let attempt = |baton| self.acquire_attempt(baton, &request);
            self.transport.delay(released, attempt);
        }
        request
    }

    fn acquire_attempt(
        &self,
        mut baton: Baton,
        request: &pb::AcquireRequest,
    ) -> Attempt<pb::HoldStatus> {
        let (id, request) = (request.id, request.clone());
        let call = async move { baton.acquire(request).await };
        recorded(&self.journal, call, move |response| match response {
            Ok(status) => Some(status_event(status, false)),
            Err(status) => has_ended_id(status).then_some(SessionEvent::Ended {
                id,
                was_lost: false,
            }),
        })
    }

    /// Sends Acquire until a member responds.
    pub async fn acquire(&self, request: &pb::AcquireRequest) -> Result<pb::HoldStatus, Status> {
        let response = self.call(|baton| self.acquire_attempt(baton, request));
        response.await.inspect(|status| self.merge(status.clone()))
    }

    /// Waits until a hold is granted, is lost, or cannot be granted.
    pub async fn settled(&self, id: u64) {
        let is_settled = |it: &pb::HoldStatus| it.state() > State::Waiting || it.exceeds_limit;
        let mut holds = self.holds.subscribe();
        let settled = holds.wait_for(|holds| holds.get(&id).is_none_or(is_settled));
        settled.map(drop).await;
    }

    /// Releases a hold by its fencing token, as an operator would.
    pub async fn evict(&self, id: u64, request: pb::ReleaseRequest) -> Result<(), Status> {
        self.journal.action(SessionEvent::Evicting(id));
        let attempt = |mut baton: Baton| {
            let request = request.clone();
            let call = async move { baton.release(request).await };
            recorded(&self.journal, call, move |response| {
                response.is_ok().then_some(SessionEvent::Evicted(id))
            })
        };
        self.call(attempt).await.map(drop)
    }

    /// Sends ReleaseHold until a member responds.
    pub async fn release(&self, id: u64) -> Result<(), Status> {
        self.journal.action(SessionEvent::Releasing(id));
        let session = self.journal.session;
        let attempt = |mut baton: Baton| {
            let request = pb::ReleaseHoldRequest {
                session,
                id,
                ..Default::default()
            };
            let call = async move { baton.release_hold(request).await };
            recorded(&self.journal, call, move |response| {
                let was_lost = response.as_ref().ok()?.lost.is_some();
                Some(SessionEvent::Ended { id, was_lost })
            })
        };
        self.call(attempt).await.map(drop)
    }

    /// Forgets a hold whose ID has ended.
    pub fn forget(&self, id: u64) {
        self.holds.send_modify(|holds| drop(holds.remove(&id)));
    }

    /// Closes the session, or leaves it to expire if no member responds in time.
    pub async fn close(&self) {
        self.journal.action(SessionEvent::Closing);
        let request = pb::CloseSessionRequest {
            session: self.journal.session,
        };
        let attempt = |mut baton: Baton| async move { baton.close_session(request).await };
        let _ = timeout(self.ttl, self.transport.call(Some(&self.journal), attempt)).await;
    }
}
