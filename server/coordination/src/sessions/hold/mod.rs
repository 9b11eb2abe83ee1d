//! The `Hold` RPC: acquires a lock, permits, a leadership, a job or a registration, and keeps it while the stream is open.
//!
//! The server grants and renews the lease, and the call owns its keys. A waiter's keys are deleted
//! when its call ends. A holder may not learn that its call has ended, so a [`Retention`] keeps its
//! keys until the last `safe_until_ms` has passed. The only exception is the disconnect of a client
//! that has set `keep_on_disconnect` to false.

mod exclusive;
mod job;
mod loss;
mod resume;
mod retention;

use std::convert::Infallible;
use std::future::pending;
use std::pin::{Pin, pin};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::hold_response::Event;
use baton_recipes_core::name::Interface;
use baton_state_machine::State;
use batond_base::clock::uptime;
use batond_base::core_thread::pausable;
use batond_replication::core::admission::pair_cost;
use batond_replication::core::{DetachedBarrier, StateGuard};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tonic::Status;

use super::hold::retention::Retention;
use super::target::{Options, Target};
use crate::common::lease::Session;
use crate::discovery::presence::Registration;
use crate::job_queue::ClaimedJob;
use crate::locks::metrics::{Kind, Waiting};
use crate::locks::release_requests::ReleaseRequests;
use crate::locks::wait_queue::{self, OnForeignKey, Position, WaitError, Waiter};
use crate::rpc::error::RpcError;
use crate::rpc::field_limits;
use crate::{Coordinator, run_once};
use loss::Loss;

/// Interval at which a waiter is sent its position, if that has changed.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The interval grows by one step for each this many waiters ahead, which keeps the timers of a long queue cheap.
const WAITERS_PER_INTERVAL: usize = 1000;

pub(crate) type Responses = mpsc::Sender<Result<pb::HoldResponse, Status>>;

/// A `Hold` call, waiting or holding.
pub struct Hold {
    coordinator: Coordinator,
    caller: Caller,
    target: Target,
    /// The run-once task whose lock is the target.
    task: Option<Box<run_once::Task>>,
    value: Bytes,
    /// `None` waits forever.
    wait_timeout: Option<Duration>,
    /// Whether the call joined an existing session, which may already have the keys.
    is_joined: bool,
    /// Set if the call joined an existing session.
    barrier: Option<DetachedBarrier>,
    /// The request's limit on the duration of the hold.
    time_limit: Option<Duration>,
    /// Uptime when the call began.
    began: Duration,
    /// Uptime at which the time limit ends the hold.
    time_limit_at: OnceLock<Duration>,
    /// Fencing token of the hold being resumed, or 0 for a new request.
    resumed: i64,
    /// 0 until a new request has joined a queue.
    fencing_token: AtomicI64,
    /// Whether the registered instance is draining.
    is_draining: AtomicBool,
    /// Set before the client is told that it holds.
    held_keys: OnceLock<Vec<Bytes>>,
    keeps_on_disconnect: bool,
    /// Keys that outlive the call if it ends now.
    retention: Mutex<Option<Retention>>,
    /// The hold's lease, either granted for this call or named in the request.
    pub session: Session,
}

/// The resource that a call holds.
enum Acquired {
    Waiter(Waiter),
    Claim(Box<ClaimedJob>),
    Registration(Registration),
}

impl Acquired {
    fn keys(&self) -> Vec<Bytes> {
        match self {
            Self::Waiter(waiter) => waiter.keys().cloned().collect(),
            Self::Claim(held) => vec![held.claim.clone()],
            Self::Registration(registration) => vec![registration.key.clone()],
        }
    }

    fn create_revision(&self) -> i64 {
        match self {
            Self::Waiter(waiter) => waiter.create_revision,
            Self::Claim(held) => held.job.fencing_token,
            Self::Registration(registration) => registration.fencing_token,
        }
    }
}

/// Returns how often a waiter with this many others ahead of it checks its position.
fn progress_interval(ahead: usize) -> Duration {
    PROGRESS_INTERVAL * u32::try_from(1 + ahead / WAITERS_PER_INTERVAL).unwrap_or(u32::MAX)
}

/// Sleeps for `limit`, or forever if there is none.
async fn sleep_or_pending(limit: Option<Duration>) {
    match limit {
        Some(limit) => sleep(limit).await,
        None => pending().await,
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if !self.is_joined {
            self.coordinator.wait_queues.end_session(self.session.lease);
        }
    }
}

impl Hold {
    /// Validates and authorizes a Hold RPC, and opens or joins its session. Acquires nothing yet.
    pub async fn open(
        coordinator: Coordinator,
        caller: Caller,
        mut request: pb::HoldRequest,
    ) -> Result<Self, RpcError> {
        let began = uptime();
        field_limits::hold(&request)?;
        let task = run_once::Task::open(&coordinator, &caller, &request).await?;
        let (what, options) = (request.what.take(), Options::from(&request));
        let target = Target::parse(what, options, &request.value, Interface::Rpc)?;
        let is_joined = request.session != 0;
        let barrier = match is_joined {
            // This member must have applied the session's existing keys.
            true => Some(coordinator.core().read_barrier().await?.detach()),
            false => None,
        };
        // Check permissions before granting a lease.
        for key in &target.keys(request.session) {
            coordinator
                .core()
                .stale_state()
                .may_write(Some(&caller), key)?;
        }
        let session = Session::open(&coordinator, &caller, request.session, request.ttl_ms).await?;
        let wait_timeout = request.wait_ms.map(u64::from).map(Duration::from_millis);
        let mut hold = Self {
            keeps_on_disconnect: request.keep_on_disconnect.unwrap_or(true),
            coordinator,
            caller,
            target,
            task,
            value: request.value.into(),
            wait_timeout,
            is_joined,
            barrier,
            time_limit: Some(request.time_limit_ms)
                .filter(|millis| *millis > 0)
                .map(|millis| Duration::from_millis(millis.into())),
            began,
            time_limit_at: OnceLock::new(),
            // A client that starts over with a new session may still send its old token.
            resumed: if is_joined { request.fencing_token } else { 0 },
            fencing_token: AtomicI64::new(request.fencing_token),
            is_draining: AtomicBool::new(false),
            held_keys: OnceLock::new(),
            retention: Mutex::default(),
            session,
        };
        hold.caller = hold.coordinator.established(&hold.caller)?;
        if is_joined {
            // The client relies on these keys already, so an interrupted resumption must keep them.
            hold.retain(&hold.resumed_keys());
        }
        Ok(hold)
    }

    /// Locks the state, which has all keys of the session. A call that has passed no barrier has
    /// committed the grant of its lease.
    fn state(&self) -> StateGuard<'_> {
        match self.barrier {
            Some(barrier) => barrier.state(self.coordinator.core()),
            None => self.coordinator.core().stale_state(),
        }
    }

    /// The keys of an earlier call that this call takes over.
    fn resumed_keys(&self) -> Vec<Bytes> {
        let lease = self.session.lease;
        let target = self.target.keys(lease);
        let state = self.state();
        if self.resumed == 0 {
            if !self.target.exclusive_names().is_empty() {
                return Vec::new();
            }
            // The session may have many other keys.
            let is_own = |key: &Bytes| state.lease_of(key) == Some(lease);
            return target.into_iter().filter(is_own).collect();
        }
        let is_resumed =
            |key: &&Bytes| target.contains(key) || state.create_revision(key) == Some(self.resumed);
        let keys = state.lease(lease).into_iter().flat_map(|it| &it.keys);
        keys.filter(is_resumed).cloned().collect()
    }

    /// Makes `keys` outlive the call, in place of any that were retained before.
    fn retain(&self, keys: &[Bytes]) {
        let retention = Retention::new(&self.coordinator, self.session.lease, keys);
        *self.retention.lock() = Some(retention);
    }

    /// Makes the call's keys end with it, because the client does not rely on them.
    fn end_retention(&self) {
        *self.retention.lock() = None;
    }

    /// Returns the maximum duration of the hold.
    fn time_limit(&self) -> Result<Option<Duration>, RpcError> {
        let (None, Target::Job { queue, .. }) = (self.time_limit, &self.target) else {
            return Ok(self.time_limit);
        };
        let stored = queue.policy(&self.coordinator)?.time_limit_ms;
        Ok(stored.map(|millis| Duration::from_millis(millis.into())))
    }

    /// Whether the call fails instead of waiting.
    fn is_try(&self) -> bool {
        self.wait_timeout == Some(Duration::ZERO)
    }

    /// Serves the call until the hold ends, the client disconnects or `end` returns.
    pub async fn serve(self, responses: Responses, end: impl Future<Output = RpcError>) {
        // If the channel is full, the client has unread responses anyway.
        let renewed = || drop(responses.try_send(Ok(self.response(None))));
        // Whatever reads the state is `pausable`, so that it never blocks the renewals.
        let ended = tokio::select! {
            biased;
            () = responses.closed() => None,
            error = end => Some(Err(error)),
            ended = self.session.keep(&self.coordinator, renewed) => Some(Ok(Loss::from(ended).into())),
            denied = pausable(self.until_denied()) => Some(denied.map(Event::from)),
            ended = pausable(self.run(&responses)) => Some(ended),
        };
        if ended.is_none() && !self.keeps_on_disconnect {
            self.end_retention();
        }
        let last = ended.map(|ended| Ok(self.response(Some(ended?))));
        let finish = async move {
            if let Some(last) = last {
                let _ = responses.send(last).await;
            }
        };
        // Concurrently: a client that does not read must not prolong the retention.
        tokio::join!(finish, self.expire_retention());
    }

    /// Serves the hold, and returns its last event.
    async fn run(&self, responses: &Responses) -> Result<Event, RpcError> {
        let Some(task) = &self.task else {
            return self.hold(responses).await.map(Event::from);
        };
        let ended = Box::pin(task.run(self.hold(responses))).await?;
        Ok(ended.map_or_else(Event::from, Event::Completed))
    }

    /// Resolves when the caller loses write permission on the hold's keys, and with it the right to renew them.
    async fn until_denied(&self) -> Result<Loss, RpcError> {
        let denied = self.coordinator.until_denied(|state| {
            let keys = self.held_keys.get().cloned();
            let keys = keys.unwrap_or_else(|| self.target.keys(self.session.lease));
            keys.iter()
                .try_for_each(|key| state.may_write(Some(&self.caller), key))
        });
        let error = denied.await;
        self.held_keys.get().map(|_| Loss::DENIED).ok_or(error)
    }

    /// Keeps the retained keys until every `safe_until_ms` that the client was given has passed.
    async fn expire_retention(&self) {
        let Some(retention) = self.retention.lock().take() else {
            return;
        };
        let mut time = self.session.expires_in();
        if let Some(time_limit_at) = self.time_limit_at.get() {
            time = time.min(time_limit_at.saturating_sub(uptime()));
        }
        Box::pin(pausable(retention.expire_after(&self.coordinator, time))).await;
    }

    fn response(&self, event: Option<Event>) -> pb::HoldResponse {
        let now = uptime();
        let mut safe_for = self.session.safe_for();
        if let Some(time_limit_at) = self.time_limit_at.get() {
            // Keep a margin for the response to arrive, as the session does.
            safe_for = safe_for.min(time_limit_at.saturating_sub(now) * 9 / 10);
        }
        if let Some(Event::Lost(_) | Event::Completed(_)) = event {
            safe_for = Duration::ZERO;
        }
        let safe_until = now.saturating_sub(self.began) + safe_for;
        pb::HoldResponse {
            event,
            safe_ms: u32::try_from(safe_for.as_millis()).unwrap_or(u32::MAX),
            session: self.session.lease,
            fencing_token: self.fencing_token.load(Ordering::Relaxed),
            draining: self.is_draining.load(Ordering::Relaxed),
            safe_until_ms: u64::try_from(safe_until.as_millis()).unwrap_or(u64::MAX),
        }
    }

    async fn send(&self, responses: &Responses, event: Event) {
        // Fails only if the client has gone, which ends the call anyway.
        let _ = responses.send(Ok(self.response(Some(event)))).await;
    }

    /// Acquires the target and holds it for as long as its keys exist. Returns the reason for the loss.
    async fn hold(&self, responses: &Responses) -> Result<Loss, RpcError> {
        let waiting = Waiting::new(self.target.kind());
        let mut held = match self.acquire(responses).await {
            Ok(held) => held,
            Err(error) => {
                waiting.failed(&error);
                return match error {
                    RpcError::MutexExpired | RpcError::ElectionExpired => {
                        // A failed resumption must not retain the keys of another hold of its session.
                        self.end_retention();
                        Ok(self.loss().await)
                    }
                    error => Err(error),
                };
            }
        };
        if let Some(task) = &self.task
            && Box::pin(task.result()).await?.is_some()
        {
            // `run` sends the result instead.
            return Ok(Loss::TASK_COMPLETED);
        }
        let limit = match self.target.semaphore() {
            Some(directory) => {
                let stored = self.coordinator.wait_queues.limit(directory).await;
                // The permits are held, so a failed read must not end the call.
                stored.ok().flatten().unwrap_or_default()
            }
            None => 0,
        };
        let time_limit = self.time_limit()?;
        if let Some(time_limit) = time_limit {
            let _ = self.time_limit_at.set(uptime() + time_limit);
        }
        let keys = self.held_keys.get_or_init(|| held.keys());
        // No await before the response: a client that leaves earlier was promised nothing.
        self.retain(keys);
        let fencing_token = held.create_revision();
        self.fencing_token.store(fencing_token, Ordering::Relaxed);
        let reported = pb::Held {
            fencing_token,
            limit,
            key: keys.first().cloned().unwrap_or_default(),
            job: match &mut held {
                Acquired::Claim(held) => {
                    let content = held.job.content.take();
                    Some(pb::Job {
                        content,
                        ..held.job.clone()
                    })
                }
                Acquired::Waiter(_) | Acquired::Registration(_) => None,
            },
        };
        self.send(responses, Event::Held(reported)).await;
        waiting.granted();
        drop(waiting);
        let wait_queues = &self.coordinator.wait_queues;
        match &mut held {
            Acquired::Waiter(waiter) => wait_queues.wake_successor(waiter),
            Acquired::Claim(job) if !responses.is_closed() => job.delivered(),
            Acquired::Claim(_) => {}
            Acquired::Registration(registration) => {
                let report = |is_draining| {
                    if self.is_draining.swap(is_draining, Ordering::Relaxed) != is_draining {
                        // If the channel is full, the next keepalive carries the news.
                        let _ = responses.try_send(Ok(self.response(None)));
                    }
                };
                registration.until_ended(&self.coordinator, report).await;
                // The key may now belong to a later call of the same session.
                self.end_retention();
                return Ok(self.loss().await);
            }
        }
        let excuse = async {
            if let (Target::Job { queue, .. }, Acquired::Claim(held)) = (&self.target, &held) {
                Box::pin(queue.excuse_on_shutdown(&self.coordinator, &held.job)).await;
            }
            pending::<Infallible>().await
        };
        tokio::select! {
            biased;
            () = wait_queues.gone(keys, fencing_token) => Ok(self.loss().await),
            () = sleep_or_pending(time_limit) => Ok(Loss::TIME_LIMIT),
            error = self.forward_release_requests(responses, fencing_token) => Err(error),
            never = excuse => match never {},
        }
    }

    /// Sends each release request to the client.
    async fn forward_release_requests(
        &self,
        responses: &Responses,
        fencing_token: i64,
    ) -> RpcError {
        let keys = self.target.release_requests(self.session.lease);
        let mut requests = ReleaseRequests::new(self.coordinator.core(), keys, fencing_token);
        loop {
            match requests.next().await {
                Ok(request) => self.send(responses, Event::ReleaseRequested(request)).await,
                Err(error) => return error,
            }
        }
    }

    async fn acquire(&self, responses: &Responses) -> Result<Acquired, RpcError> {
        let (coordinator, caller, lease) = (&self.coordinator, &self.caller, self.session.lease);
        let is_delayed = || self.target.is_delayed(coordinator.core(), lease);
        // It starts when it is first polled.
        let mut timeout = pin!(sleep_or_pending(self.wait_timeout));
        tokio::select! {
            biased;
            () = coordinator.core().wait_while(is_delayed) => {}
            () = &mut timeout => return Err(RpcError::AwaitingOldHolder),
        }
        if let Target::Job { queue, attempts } = &self.target {
            let job = Box::pin(self.acquire_job(queue, *attempts, responses)).await?;
            return Ok(Acquired::Claim(Box::new(job)));
        }
        if let Target::Presence(presence) = &self.target {
            if self.resumed != 0 {
                let resumed = presence
                    .resume(coordinator, caller, lease, self.resumed)
                    .await?;
                return resumed
                    .map(Acquired::Registration)
                    .ok_or(RpcError::MutexExpired);
            }
            if self.is_joined {
                let key = std::iter::once(presence.key.clone());
                coordinator.wait_queues.take_over(key, lease).await?;
            }
            let registration = presence.register(coordinator, caller, lease).await?;
            return Ok(Acquired::Registration(registration));
        }
        if self.is_joined && self.resumed == 0 {
            Box::pin(self.outwait_earlier_call(timeout.as_mut())).await?;
        }
        let waiter = self.enter().await?;
        if let Target::Election(election) = &self.target
            && waiter.is_candidacy()
        {
            let value = Some(self.value.clone());
            let lead = async {
                let leader =
                    coordinator
                        .wait_queues
                        .lead(caller, election.name(), &waiter, lease, value);
                let leader = leader.await?;
                coordinator
                    .turn(caller, Kind::Election, &leader, OnForeignKey::Fail)
                    .await?;
                Ok(leader)
            };
            let leader = self
                .wait(&waiter, responses, timeout.as_mut(), lead)
                .await?;
            return Ok(Acquired::Waiter(leader));
        }
        let turn = coordinator.turn(caller, self.target.kind(), &waiter, OnForeignKey::Fail);
        self.wait(&waiter, responses, timeout, turn).await?;
        Ok(Acquired::Waiter(waiter))
    }

    /// Awaits `turn`, and meanwhile reports the waiter's position to the client.
    async fn wait<T>(
        &self,
        waiter: &Waiter,
        responses: &Responses,
        mut timeout: Pin<&mut impl Future<Output = ()>>,
        turn: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, RpcError> {
        let mut turn = pin!(turn);
        // Older keys do not imply a wait: they may be other readers or permit holders.
        tokio::select! {
            biased;
            turn = &mut turn => return turn,
            () = waiter.blocked() => {}
        }
        if self.is_joined {
            if !self.may_hold_permits(waiter) {
                // A resumed waiter holds nothing that the client could rely on.
                self.end_retention();
            }
            let (coordinator, lease) = (&self.coordinator, self.session.lease);
            let checked = Box::pin(coordinator.check_deadlock(&self.caller, waiter, lease));
            tokio::select! {
                biased;
                turn = &mut turn => return turn,
                checked = checked => checked?,
            }
        }
        let mut reported = 0;
        loop {
            let ahead = self.coordinator.wait_queues.ahead(waiter);
            // A try gets only the error, without a position.
            if ahead != 0 && ahead != reported && !self.is_try() {
                reported = ahead;
                let ahead = u32::try_from(ahead).unwrap_or(u32::MAX);
                let waiting = pb::Waiting { ahead };
                self.send(responses, Event::Waiting(waiting)).await;
            }
            tokio::select! {
                biased;
                turn = &mut turn => return turn,
                () = &mut timeout => return Err(RpcError::AlreadyHeld),
                () = sleep(progress_interval(ahead)) => {}
            }
        }
    }

    /// Returns the positions to take, reusing the session's keys when the call resumes a hold.
    fn positions(&self, state: &State) -> Vec<Position> {
        let lease = self.session.lease;
        if !self.is_joined {
            return self.target.positions(lease, 0);
        }
        // A random number, so that it differs from those of the session's other calls.
        let number = self.coordinator.rpc.lease_ids.draw().cast_unsigned() as u32;
        let positions = self.target.positions(lease, number.max(1)).into_iter();
        positions
            .map(|position| wait_queue::resumed(position, state, lease, self.resumed))
            .collect()
    }

    async fn enter(&self) -> Result<Waiter, RpcError> {
        let coordinator = &self.coordinator;
        let positions = self.positions(&self.state());
        let value = (!self.value.is_empty()).then(|| self.value.clone());
        let cost = |it: &Position| pair_cost(it.key.len() + self.value.len());
        let cost = positions.iter().map(cost).sum();
        let ticket = coordinator
            .rpc
            .admit_acquisition(&self.caller, cost)
            .await?;
        let (wait_queues, lease) = (&coordinator.wait_queues, self.session.lease);
        let proposer = ticket.by(&self.caller);
        let entering = async {
            if self.resumed != 0 {
                return Box::pin(self.resume_waiter(proposer)).await;
            }
            if self.is_try() {
                let barrier = match self.target.semaphore().is_some() {
                    true => Some(coordinator.core().read_barrier().await?.detach()),
                    false => None,
                };
                let entered =
                    wait_queues.try_for_call(barrier, proposer, positions.clone(), lease, value);
                let entered = entered.await;
                if self.is_joined && matches!(entered, Err(WaitError::NotFree)) {
                    // The session may be blocked by itself.
                    let tried = Waiter::hypothetical(positions);
                    coordinator
                        .check_deadlock(&self.caller, &tried, lease)
                        .await?;
                }
                return Ok(entered?);
            }
            let entered = wait_queues.create_for_call(proposer, positions, lease, value);
            Ok::<_, RpcError>(entered.await?)
        };
        let waiter = match self.wait_timeout {
            None => entering.await?,
            Some(wait_timeout) => {
                let timeout = coordinator.core().identity().request_timeout;
                let entered = tokio::time::timeout(wait_timeout.max(timeout), entering).await;
                entered.map_err(|_| RpcError::Timeout)??
            }
        };
        if self.resumed == 0 {
            ticket.committed(coordinator.core());
        }
        self.fencing_token
            .store(waiter.create_revision, Ordering::Relaxed);
        Ok(waiter)
    }
}
