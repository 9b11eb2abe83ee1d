//! Tests of the order in which waiters are served and shed.

use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, join_all};

use super::*;

const LIMITS: QueueLimits = QueueLimits {
    size: 1000,
    wait: Duration::from_secs(1),
    wait_at_head: Duration::from_secs(10),
};

type Queued<'a> = LocalBoxFuture<'a, Result<Permit, Shed>>;

/// Queues a request that cannot be served at once.
fn queue<'a>(
    semaphore: &'a Arc<FairSemaphore>,
    (user, connection, cost): (&'a str, usize, u64),
) -> Queued<'a> {
    let flow = Flow { user, connection };
    let mut queued = semaphore.acquire(flow, cost).boxed_local();
    assert!(queued.as_mut().now_or_never().is_none());
    queued
}

/// Queues `requests` in order at a semaphore with one permit, and returns their indexes in the order of service.
fn service_order(requests: &[(&str, usize, u64)]) -> Vec<usize> {
    let semaphore = FairSemaphore::new(1, LIMITS);
    let mut held = semaphore.try_acquire(1);
    let queued = requests.iter().map(|request| queue(&semaphore, *request));
    let mut queued: BTreeMap<_, _> = queued.enumerate().collect();
    let mut order = Vec::new();
    while !queued.is_empty() {
        drop(held.take());
        let mut waiters = queued.iter_mut();
        let served = waiters.find_map(|(at, waiter)| Some((*at, waiter.now_or_never()?)));
        let (at, permit) = served.expect("a release serves a waiter");
        held = permit.ok();
        queued.remove(&at);
        order.push(at);
    }
    order
}

#[tokio::test(start_paused = true)]
async fn connections_take_turns() {
    let (heavy, light) = (("", 1, 1), ("", 2, 1));
    let order = service_order(&[heavy, heavy, heavy, light, light]);
    assert_eq!(order, [0, 3, 1, 4, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_user_gains_nothing_from_more_connections() {
    let light = ("b", 9, 1);
    let order = service_order(&[("a", 1, 1), ("a", 2, 1), ("a", 3, 1), light, light]);
    assert_eq!(order, [0, 3, 1, 4, 2]);
}

#[tokio::test(start_paused = true)]
async fn shares_are_measured_in_cost() {
    let (large, small) = (("", 1, 25), ("", 2, 10));
    let order = service_order(&[large, large, small, small, small]);
    assert_eq!(order, [2, 3, 0, 4, 1]);
}

#[tokio::test(start_paused = true)]
async fn an_overflow_sheds_the_heaviest_flow_rather_than_the_newcomer() {
    for light in [("a", 2, 400), ("b", 2, 400)] {
        let semaphore = FairSemaphore::new(1, LIMITS);
        let _held = semaphore.try_acquire(1);
        let requests = [("a", 1, 400), ("a", 1, 400), light];
        let mut queued = requests.map(|request| queue(&semaphore, request));
        let is_shed = |waiter: &mut Queued<'_>| matches!(waiter.now_or_never(), Some(Err(Shed)));
        assert_eq!(queued.each_mut().map(is_shed), [false, true, false]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_head_of_the_queue_waits_for_slow_holders() {
    let semaphore = FairSemaphore::new(1, LIMITS);
    let _held = semaphore.try_acquire(1);
    let started = Instant::now();
    let mut head: Vec<_> = (0..=HEAD_WAITERS)
        .map(|_| queue(&semaphore, ("", 1, 1)))
        .collect();
    assert!(head.pop().unwrap().await.is_err());
    assert_eq!(started.elapsed(), LIMITS.wait);
    assert!(join_all(head).await.iter().all(Result::is_err));
    assert_eq!(started.elapsed(), LIMITS.wait_at_head);
    assert!(!semaphore.has_waiters());
}

#[tokio::test(start_paused = true)]
async fn an_oversized_request_excludes_its_like_but_not_small_ones() {
    let semaphore = FairSemaphore::new(100, LIMITS);
    let first = semaphore.try_acquire(900).unwrap();
    assert!(semaphore.try_acquire(25).is_some());
    let second = queue(&semaphore, ("", 1, 900));
    drop(first);
    assert!(second.await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_canceled_waiter_keeps_neither_its_position_nor_its_permit() {
    let semaphore = FairSemaphore::new(1, LIMITS);
    let held = semaphore.try_acquire(1);
    let [waiting, granted] = [1, 2].map(|connection| queue(&semaphore, ("", connection, 1)));
    drop(waiting);
    drop(held);
    drop(granted);
    assert!(semaphore.try_acquire(1).is_some());
}

#[tokio::test(start_paused = true)]
async fn growing_the_capacity_serves_waiters() {
    let semaphore = FairSemaphore::new(1, LIMITS);
    let _held = semaphore.try_acquire(1);
    let waiter = queue(&semaphore, ("", 1, 1));
    semaphore.resize(2);
    assert!(waiter.await.is_ok());
}
