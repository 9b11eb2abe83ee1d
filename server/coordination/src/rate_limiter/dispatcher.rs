//! Serves a member's calls for one rate limiter in FIFO order, with one compare-and-swap for all calls that are due.
//!
//! Each member has at most one write per limiter in flight, so conflicts grow with the number of members, not of callers.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::log::Caller;
use baton_recipes_core::rate_limiter::{Bucket, IDLE, Request, Reservation, Waiter};
use batond_base::core_thread::pausable;
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::core::scan;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::Coordinator;
use crate::rpc::error::RpcError;

/// Minimum time between two rounds while calls are waiting, because each round visits all of them.
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(5);
/// Longest pause between two consecutive writes.
const YIELD_MAX: Duration = Duration::from_millis(50);

/// A call that waits for permits.
pub(super) struct Call {
    pub(super) caller: Caller,
    pub(super) request: Request,
    /// `None` waits forever.
    pub(super) deadline: Option<Instant>,
    pub(super) reply: oneshot::Sender<Result<Outcome, RpcError>>,
}

impl Call {
    fn finish(self, outcome: Result<Outcome, RpcError>) {
        // If the call was cancelled, dropping the outcome refunds its permits.
        let _ = self.reply.send(outcome);
    }
}

pub(super) enum Outcome {
    Reserved(Permits),
    /// The permits would be valid after `wait`, which is past the deadline.
    TooLate {
        wait: Duration,
    },
}

/// Reserved permits. Dropping them refunds them in the background.
pub(super) struct Permits {
    valid_at: Instant,
    /// `None` once the permits are consumed.
    refund: Option<Box<(Coordinator, Bytes, Reservation)>>,
}

impl Permits {
    /// Waits until the permits are valid, and consumes them.
    pub(super) async fn consume(mut self) {
        // Even an elapsed timer waits for the next tick.
        if self.valid_at > Instant::now() {
            sleep_until(self.valid_at).await;
        }
        self.refund = None;
    }
}

impl Drop for Permits {
    fn drop(&mut self) {
        if let (Some(refund), Ok(runtime)) = (self.refund.take(), Handle::try_current()) {
            runtime.spawn(pausable(async move {
                let (coordinator, key, reservation) = *refund;
                let core = coordinator.core();
                // If many callers disconnect at once, most refunds would fail. Keep those out of the Raft log.
                if let Ok(Some(stored)) = scan::pair(core, &key).await
                    && reservation.is_latest(&stored)
                {
                    // A failure only forfeits the permits.
                    let _ = core
                        .propose(INTERNAL_CALLER, reservation.refund(&key))
                        .await;
                }
            }));
        }
    }
}

/// The dispatchers of the limiters that have calls on this member, by key.
#[derive(Default)]
pub struct RateLimiters(Mutex<BTreeMap<Bytes, mpsc::UnboundedSender<Call>>>);

impl RateLimiters {
    /// Queues a call, and starts the limiter's dispatcher if necessary.
    pub(super) fn submit(&self, coordinator: &Coordinator, key: Bytes, call: Call) {
        let mut dispatchers = self.0.lock();
        let sender = dispatchers.entry(key).or_insert_with_key(|key| {
            let (sender, arrivals) = mpsc::unbounded_channel();
            let dispatcher = Dispatcher {
                coordinator: coordinator.clone(),
                key: key.clone(),
                arrivals,
                calls: Vec::new(),
                waiter: Waiter::default(),
            };
            tokio::spawn(pausable(dispatcher.run()));
            sender
        });
        // Fails only during shutdown, and then the call sees its reply channel close.
        let _ = sender.send(call);
    }
}

struct Dispatcher {
    coordinator: Coordinator,
    key: Bytes,
    arrivals: mpsc::UnboundedReceiver<Call>,
    /// Waiting calls, in arrival order.
    calls: Vec<Call>,
    /// Competes with other members and clients on behalf of all calls.
    waiter: Waiter,
}

impl Dispatcher {
    /// Serves calls until none is left.
    async fn run(mut self) {
        loop {
            while let Ok(call) = self.arrivals.try_recv() {
                self.calls.push(call);
            }
            self.calls.retain(|call| !call.reply.is_closed());
            if let Some(first) = self.calls.first() {
                self.round(first.request).await;
                continue;
            }
            let mut dispatchers = self.coordinator.rate_limiters.0.lock();
            if self.arrivals.is_empty() {
                dispatchers.remove(&self.key);
                return;
            }
        }
    }

    /// Reserves permits for the calls that are due, or else waits until the first call is due or another one arrives.
    async fn round(&mut self, first: Request) {
        let stored = match scan::pair(self.coordinator.core(), &self.key).await {
            Ok(stored) => stored,
            Err(error) => return fail(self.calls.drain(..), &error.into()),
        };
        let mut bucket = Bucket::new(
            stored.as_ref(),
            self.coordinator.core().clock().now(),
            first,
        );
        let now = Instant::now();
        let (due, pause) = self.plan(&mut bucket, now);
        if !due.is_empty() {
            self.commit(&bucket, due, now).await;
        } else if let Some(pause) = pause {
            sleep(pause.min(ROUND_INTERVAL_MIN)).await;
            if let Ok(Some(call)) = timeout_at(now + pause, self.arrivals.recv()).await {
                self.calls.push(call);
            }
        }
    }

    /// Takes the reservations of the calls that are due from `bucket`, and refuses the calls that would miss their deadline.
    /// Returns the due calls, and the pause until the next one is due.
    fn plan(
        &mut self,
        bucket: &mut Bucket,
        now: Instant,
    ) -> (Vec<(Call, Reservation)>, Option<Duration>) {
        let random = self.random();
        let (mut due, mut pause) = (Vec::new(), None::<Duration>);
        // Also includes the calls that keep waiting, to estimate the waits of the calls behind them.
        let mut projected = *bucket;
        for call in std::mem::take(&mut self.calls) {
            let quote = projected.quote(call.request);
            let left = call.deadline.map_or(Duration::MAX, |at| at - now);
            if quote.wait > left {
                call.finish(Ok(Outcome::TooLate { wait: quote.wait }));
                continue;
            }
            pause = pause.or_else(|| self.waiter.pause(&quote, random));
            if let Some(pause) = &mut pause {
                *pause = left.min(*pause);
                projected.take(&quote);
                self.calls.push(call);
            } else if let Err(error) = super::authorize(
                &self.coordinator.core().stale_state(),
                &call.caller,
                &self.key,
            ) {
                call.finish(Err(error));
            } else {
                projected.take(&quote);
                bucket.take(&quote);
                due.push((call, quote));
            }
        }
        (due, pause)
    }

    /// Stores the reservations that were quoted at `quoted_at`. After a conflict, their calls return to the front of the queue.
    async fn commit(&mut self, bucket: &Bucket, due: Vec<(Call, Reservation)>, quoted_at: Instant) {
        let (first, _) = &due[0];
        let rpc = &self.coordinator.rpc;
        match rpc.write(&first.caller, bucket.commit(&self.key)).await {
            Ok(response) if response.succeeded && quoted_at.elapsed() < IDLE => {}
            Ok(_) => {
                self.calls
                    .splice(..0, due.into_iter().map(|(call, _)| call));
                return;
            }
            Err(error) => return fail(due.into_iter().map(|(call, _)| call), &error),
        }
        self.waiter = Waiter::default();
        for (call, reservation) in due {
            let refund = (self.coordinator.clone(), self.key.clone(), reservation);
            call.finish(Ok(Outcome::Reserved(Permits {
                valid_at: quoted_at + reservation.wait,
                refund: Some(Box::new(refund)),
            })));
        }
        if !self.arrivals.is_empty() {
            // The leader applies a write first, so with back-to-back writes it would win every conflict with the followers.
            let longest = (quoted_at.elapsed() * 2).min(YIELD_MAX);
            sleep(longest * (self.random() % 1000) as u32 / 1000).await;
        }
    }

    fn random(&self) -> u64 {
        self.coordinator.rpc.lease_ids.draw().cast_unsigned()
    }
}

fn fail(calls: impl Iterator<Item = Call>, error: &RpcError) {
    calls.for_each(|call| call.finish(Err(error.clone())));
}
