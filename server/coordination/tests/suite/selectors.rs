//! Tests of how a claimable job wakes waiting SelectQueue calls.

use std::sync::Arc;

use batond_coordination::job_queue::Queue;
use batond_coordination::job_queue::selectors::{
    Announced, CLAIM_TIMEOUT, Claimable, Shared, Waiters, Wake,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A queue for which 100 calls wait.
struct Fixture {
    shared: Shared,
    calls: Vec<Arc<Wake>>,
    announced: Announced,
}

impl Fixture {
    fn new() -> Self {
        let calls: Vec<Arc<Wake>> = (0..100).map(|_| Arc::default()).collect();
        let waiters = Waiters {
            calls: (0..)
                .zip(calls.iter().map(|it| (Arc::clone(it), 0)))
                .collect(),
            is_empty: true,
        };
        let shared = Shared {
            queue: Queue::new("q".to_owned()).unwrap(),
            waiters: Mutex::new(waiters),
            refresh: Notify::new(),
        };
        Self {
            shared,
            calls,
            announced: Announced::new(),
        }
    }

    /// Announces these jobs, and returns the calls that have been woken so far.
    fn announce(&mut self, ids: &[&str]) -> Vec<usize> {
        let jobs = ids.iter().map(|id| Claimable::Available((*id).to_owned()));
        self.shared
            .announce(jobs.collect(), usize::MAX, &mut self.announced);
        let is_woken = |call: &usize| self.calls[*call].get().is_some();
        (0..self.calls.len()).filter(is_woken).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn each_job_wakes_one_call() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.announce(&["a"]), [0]);
    assert_eq!(fixture.announce(&["a"]), [0]);
    assert_eq!(fixture.announce(&["b"]), [0, 1]);
    assert_eq!(fixture.announce(&["b", "c", "d"]), [0, 1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_stays_unclaimed_wakes_another_call() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.announce(&["a"]), [0]);
    tokio::time::advance(CLAIM_TIMEOUT).await;
    assert_eq!(fixture.announce(&["a"]), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_another_queue_has_woken_is_skipped() {
    let mut fixture = Fixture::new();
    fixture.calls[0].set(7).unwrap();
    assert_eq!(fixture.announce(&["a"]), [0, 1]);
}
