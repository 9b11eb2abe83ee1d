//! Lock throughput and handoff latency, with a mutual exclusion check.
//!
//! All contenders run in this process, so one clock times a handoff: from just before the release is sent until the next
//! holder's call returns.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;

use super::contender::{Contender, Method};
use super::requests::Concurrency;
use crate::generator::{Generator, Recorder};
use crate::grpc::Connection;
use crate::metric::Metrics;
use crate::target::Target;

/// Measures clients that each acquire and release their own lock.
pub async fn uncontended(
    target: &Target,
    concurrency: Concurrency,
    time: Duration,
) -> Result<Metrics> {
    let connections = Connection::open_many(&target.urls(), concurrency.connections).await?;
    let mut generator = Generator::new(target.pids())?;
    for (number, connection) in (0..concurrency.clients).zip(connections.into_iter().cycle()) {
        generator.spawn(|recorder| async move {
            let name = format!("own/{number}");
            let mut contender = Contender::new(connection, Method::Rpc, &name).await?;
            while !recorder.is_stopped() {
                let sent = Instant::now();
                contender.acquire().await?;
                contender.release().await?;
                recorder.complete(sent);
            }
            contender.close().await
        });
    }
    generator.measure(time).await
}

/// Measures one round of handoffs among `contenders` that release the lock immediately.
pub async fn handoffs(
    target: &Target,
    method: Method,
    contenders: usize,
    time: Duration,
) -> Result<Metrics> {
    let mut generator = Generator::new(target.pids())?;
    let history = Arc::new(Mutex::new(History::default()));
    for connection in Connection::open_many(&target.urls(), contenders).await? {
        let contender = Contender::new(connection, method, "handoff").await?;
        let history = Arc::clone(&history);
        let context = format!("a contender for a lock of {}", target.name);
        generator.spawn(|recorder| async move {
            let contended = contend(contender, &history, &recorder).await;
            contended.context(context)
        });
    }
    let metrics = generator.measure(time).await?;
    let holds = std::mem::take(&mut history.lock().holds);
    ensure!(
        are_disjoint(holds),
        "mutual exclusion violated: two holds overlapped"
    );
    Ok(metrics)
}

async fn contend(
    mut contender: Contender,
    history: &Mutex<History>,
    recorder: &Recorder,
) -> Result<()> {
    while !recorder.is_stopped() {
        let acquired = contender.acquire().await?;
        if let Some(released) = history.lock().enter(acquired)? {
            recorder.complete(released);
        }
        // Gives a second holder, if there is one, the chance to be noticed.
        tokio::task::yield_now().await;
        history.lock().leave();
        if let Some(released) = contender.release().await? {
            history.lock().holds.push([acquired, released]);
        }
    }
    contender.close().await
}

/// State shared by the contenders.
#[derive(Default)]
struct History {
    is_held: bool,
    /// When the last release was about to be sent.
    released: Option<Instant>,
    /// Revision that the last holder got from [`Contender::acquire`].
    revision: i64,
    /// Acquire and release revisions of each hold, for [`Method::Rpc`].
    holds: Vec<[i64; 2]>,
}

impl History {
    /// Checks a new holder, and returns when its handoff started.
    fn enter(&mut self, revision: i64) -> Result<Option<Instant>> {
        ensure!(
            !self.is_held,
            "mutual exclusion violated: the lock has two holders"
        );
        self.is_held = true;
        let last = std::mem::replace(&mut self.revision, revision);
        ensure!(
            revision > last,
            "holder revision {revision} is out of order after {last}"
        );
        Ok(self.released)
    }

    fn leave(&mut self) {
        self.is_held = false;
        self.released = Some(Instant::now());
    }
}

/// Holds are usually too short for two holders to meet in this process, but their revisions reveal an overlap.
fn are_disjoint(mut holds: Vec<[i64; 2]>) -> bool {
    holds.sort_unstable();
    holds.windows(2).all(|pair| pair[0][1] <= pair[1][0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_may_acquire_at_the_revision_of_the_previous_release() {
        assert!(are_disjoint(vec![[5, 7], [2, 5]]));
    }

    #[test]
    fn an_acquisition_before_the_previous_release_is_an_overlap() {
        assert!(!are_disjoint(vec![[4, 7], [2, 5]]));
    }
}
