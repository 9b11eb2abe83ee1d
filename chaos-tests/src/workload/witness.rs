//! Witnesses: one watch of all keys per member, from the first revision to the last. The checkers merge their streams into the
//! event log.
//!
//! A witness stays with its member across disconnects and restarts. It resumes after the last complete revision that it
//! received and ignores progress notifications, so that a wrong notification cannot cost the log any events. After a compaction
//! it resumes from the compacted revision, which the history shows as its next start revision.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Status;

use super::Context;
use super::stream::Stream;
use crate::history::{Member, nanos};

/// Workload name in histories.
pub const WITNESS: &str = "witness";

/// The revision of an empty store, which has no events.
const EMPTY: i64 = 1;

/// Prefix of the error with which a witness abandons a silent stream.
pub const SILENCE: &str = "nothing heard for";

/// The pause before a broken watch is opened again.
const REOPEN: Duration = Duration::from_millis(100);

/// The highest revision that any witness has seen. Cheap to clone.
///
/// Compactions stay behind it. A witness that a compaction overtakes resumes at the compact revision, which another witness has
/// already seen, so the merged log has no gaps.
#[derive(Debug, Clone)]
pub struct Witnessed(watch::Sender<i64>);

impl Default for Witnessed {
    fn default() -> Self {
        Self(watch::Sender::new(EMPTY))
    }
}

impl Witnessed {
    fn saw(&self, revision: i64) {
        self.0.send_if_modified(|seen| {
            let is_further = revision > *seen;
            *seen = revision.max(*seen);
            is_further
        });
    }

    /// Waits until a witness has seen `revision`. Returns false after `call_timeout`.
    pub async fn has(&self, revision: i64, call_timeout: Duration) -> bool {
        let mut seen = self.0.subscribe();
        let seen = seen.wait_for(|seen| *seen >= revision);
        tokio::time::timeout(call_timeout, seen).await.is_ok()
    }
}

/// The witnesses of a run. They outlive the workloads, until [`Witnesses::stop`] or drop.
#[derive(Debug)]
pub struct Witnesses {
    tasks: JoinSet<()>,
    stop: watch::Sender<bool>,
    seen: Vec<watch::Receiver<i64>>,
}

impl Witnesses {
    /// Starts a witness at every member.
    pub fn start(context: &Context) -> Self {
        let (stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        let mut seen = Vec::new();
        for member in 1..=context.members {
            let (sender, receiver) = watch::channel(EMPTY);
            seen.push(receiver);
            tasks.spawn(run(context.clone(), member, stopped.clone(), sender));
        }
        Self { tasks, stop, seen }
    }

    /// Returns the last complete revision of each witness, in member order.
    pub fn seen(&self) -> Vec<(Member, i64)> {
        let seen = self.seen.iter().map(|seen| *seen.borrow());
        (1..).zip(seen).collect()
    }

    /// Waits up to `call_timeout` for the witnesses at `members` to see `revision`, and returns those that lag with their
    /// progress.
    ///
    /// `revision` must have events, since nothing else advances a witness.
    pub async fn reach(
        &mut self,
        members: &[Member],
        revision: i64,
        call_timeout: Duration,
    ) -> Vec<(Member, i64)> {
        let deadline = Instant::now() + call_timeout;
        let mut late = Vec::new();
        for (member, seen) in (1..).zip(&mut self.seen) {
            if !members.contains(&member) {
                continue;
            }
            let reached = seen.wait_for(|seen| *seen >= revision);
            if tokio::time::timeout_at(deadline, reached).await.is_err() {
                late.push((member, *seen.borrow()));
            }
        }
        late
    }

    /// Stops all witnesses.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.tasks.join_next().await.is_some() {}
    }
}

/// Watches all keys at `member` until `stop` turns true, and publishes the progress in `seen`.
pub async fn run(
    context: Context,
    member: Member,
    mut stop: watch::Receiver<bool>,
    seen: watch::Sender<i64>,
) {
    let watcher = context.recorder.next_watcher();
    let mut next = EMPTY;
    while !*stop.borrow() {
        follow(&context, member, watcher, &mut next, &mut stop, &seen).await;
        // An error means that the run was dropped, which also ends the loop.
        let _ = tokio::time::timeout(REOPEN, stop.wait_for(|stop| *stop)).await;
        if stop.has_changed().is_err() {
            break;
        }
    }
}

/// Follows one stream until it ends or `stop` turns true. `next` is the first revision that was not seen.
async fn follow(
    context: &Context,
    member: Member,
    watcher: u32,
    next: &mut i64,
    stop: &mut watch::Receiver<bool>,
    seen: &watch::Sender<i64>,
) {
    let opening = Stream::open(context, WITNESS, member, watcher, everything(*next));
    let Ok(mut stream) = opening.await else {
        return;
    };
    let mut progress_requested = false;
    loop {
        // A progress request gets more time, so that a busy host is not mistaken for a dead stream.
        let call_timeout = context.call_timeout * if progress_requested { 2 } else { 1 };
        let received = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return,
            received = stream.receive_within(call_timeout) => received,
        };
        match received {
            Ok(Some((_, response))) => {
                progress_requested = false;
                *next = response.compact_revision.max(*next);
                if let Some(last) = response.events.last().and_then(|event| event.kv.as_ref())
                    && last.mod_revision >= *next
                {
                    *next = last.mod_revision + 1;
                    seen.send_replace(last.mod_revision);
                    context.witnessed.saw(last.mod_revision);
                }
                if response.canceled {
                    return;
                }
            }
            // A partition or power failure leaves a connection that stays silent forever.
            Ok(None) if progress_requested => {
                let silence = nanos(context.call_timeout * 3) / 1_000_000;
                let status = format!("{SILENCE} {silence} ms");
                stream.give_up(&Status::deadline_exceeded(status));
                return;
            }
            Ok(None) => {
                stream.request_progress();
                progress_requested = true;
            }
            Err(_) => return,
        }
    }
}

/// All keys with their previous values, from revision `start` on.
fn everything(start: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        start_revision: start,
        prev_kv: true,
        progress_notify: true,
        ..Default::default()
    }
}
