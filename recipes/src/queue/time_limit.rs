//! The time limit of a claim. The worker times it locally. If the server enforces it too, heartbeats are passed on to the
//! server, and a limit that an operator sets there is adopted.

use std::time::Duration;

use baton_client::mvccpb::KeyValue;
use baton_client::{Get, Watch, v1};
use baton_recipes_core::job_queue::{Dir, Run};
use futures_util::future::join;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::claim::Claim;
use crate::response::revision;
use crate::retry::Backoff;

/// How long a job runs before its claim is watched. Most jobs end sooner, and a watch would cost more than their claim.
pub(super) const WATCH_AFTER: Duration = Duration::from_millis(100);
/// Largest difference between two estimates of the same deadline on the server. The server allows about twice as much.
const TOLERANCE: Duration = Duration::from_secs(1);
/// Minimum time between two extensions on the server.
const EXTENSION_INTERVAL: Duration = Duration::from_millis(500);

/// The timer of one claim. Clones share its deadline.
#[derive(Clone)]
pub(super) struct Timer {
    limit: Duration,
    deadlines: watch::Sender<Deadlines>,
}

#[derive(Clone, Copy)]
struct Deadlines {
    /// The deadline that the claim or an operator has set.
    granted: Instant,
    /// The deadline of the last heartbeat since then.
    renewed: Option<Instant>,
    /// Whether an operator has set `granted`.
    is_overridden: bool,
}

impl Deadlines {
    fn new(granted: Instant) -> Self {
        Self {
            granted,
            renewed: None,
            is_overridden: false,
        }
    }

    fn end(self) -> Instant {
        self.renewed.map_or(self.granted, |it| it.max(self.granted))
    }
}

impl Timer {
    pub(super) fn start(limit: Duration) -> Self {
        let deadlines = watch::Sender::new(Deadlines::new(Instant::now() + limit));
        Self { limit, deadlines }
    }

    pub(super) fn left(&self) -> Duration {
        let end = self.deadlines.borrow().end();
        end.saturating_duration_since(Instant::now())
    }

    /// Returns the time until the expiry is overdue. The server waits twice as long beyond it.
    pub(super) fn until_overdue(&self) -> Duration {
        let end = self.deadlines.borrow().end();
        (end + TOLERANCE).saturating_duration_since(Instant::now())
    }

    /// Restarts the timeout. Returns false if it has already expired.
    pub(super) fn restart(&self) -> bool {
        self.deadlines.send_if_modified(|deadlines| {
            let now = Instant::now();
            let is_in_time = deadlines.end() > now;
            if is_in_time {
                deadlines.renewed = Some(now + self.limit);
            }
            is_in_time
        })
    }

    /// Returns the reason with which an expired attempt fails.
    pub(super) fn reason(&self) -> String {
        match self.deadlines.borrow().is_overridden {
            true => "not done within the time limit that an operator has set".to_owned(),
            false => format!("not done within {:?}, and no heartbeat", self.limit),
        }
    }

    pub(super) async fn changed(&self) {
        let _ = self.deadlines.subscribe().changed().await;
    }

    /// Resolves when the timeout expires. Until then, keeps it in step with the server.
    pub(super) async fn expired(&self, claim: &Claim) {
        let mut changes = self.deadlines.subscribe();
        let expired = async {
            while !self.left().is_zero() {
                let end = changes.borrow_and_update().end();
                let _ = timeout_at(end, changes.changed()).await;
            }
        };
        let moved = Notify::new();
        let synchronized = async {
            sleep(WATCH_AFTER).await;
            let watching = Box::pin(watch_deadline(claim, &moved));
            join(watching, Box::pin(self.synchronize(claim, &moved))).await;
        };
        tokio::select! {
            biased;
            () = expired => {}
            () = synchronized, if claim.job.time_limit_ms > 0 => unreachable!("both loops run until they are dropped"),
        }
    }

    /// Extends the server's deadline after heartbeats. One loop also adopts other changes, so that it can tell them from its own.
    async fn synchronize(&self, claim: &Claim, moved: &Notify) {
        let mut changes = self.deadlines.subscribe();
        let mut enforced = changes.borrow().granted;
        loop {
            let is_needed = async {
                let now = Instant::now();
                sleep_until(now + enforced.saturating_duration_since(now) / 2).await;
                let _ = changes.wait_for(|it| it.renewed > Some(enforced)).await;
            };
            tokio::select! {
                biased;
                () = moved.notified() => {
                    let is_new = |read: &Instant| *read > enforced + TOLERANCE || *read + TOLERANCE < enforced;
                    if let Some(read) = read_deadline(claim).await.filter(is_new) {
                        enforced = read;
                        let deadlines = Deadlines { is_overridden: true, ..Deadlines::new(read) };
                        self.deadlines.send_replace(deadlines);
                    }
                }
                () = is_needed => {
                    enforced = extend(claim).await.unwrap_or(enforced);
                    sleep(EXTENSION_INTERVAL).await;
                }
            }
        }
    }
}

/// Restarts the server's limit, and returns the new deadline.
async fn extend(claim: &Claim) -> Option<Instant> {
    let session = claim.queue.inner.session();
    let request = v1::ExtendJobRequest {
        queue: claim.queue.name().to_owned(),
        id: claim.id.to_string(),
        fencing_token: claim.token.revision(),
        time_limit_ms: 0,
    };
    let extend = || async {
        let sent = Instant::now();
        let response = session.client.extend_job(&request).await?;
        Ok(sent + Duration::from_millis(response.safe_ms.into()))
    };
    session
        .retry("extend a job's time limit", extend)
        .await
        .ok()
}

/// Returns the server's deadline. The server computes the time left, so the local wall clock does not matter.
async fn read_deadline(claim: &Claim) -> Option<Instant> {
    let session = claim.queue.inner.session();
    let request = v1::WaitForJobRequest {
        queue: claim.queue.name().to_owned(),
        id: claim.id.to_string(),
        wait_ms: 0,
    };
    let read = || async { Ok((Instant::now(), session.client.wait_for_job(&request).await?)) };
    let (sent, info) = session.retry("read a job's time limit", read).await.ok()?;
    info.job
        .filter(|job| job.fencing_token == claim.token.revision())?;
    Some(sent + Duration::from_millis(info.time_left_ms?))
}

/// Notifies `moved` whenever the deadline on the server may have changed.
async fn watch_deadline(claim: &Claim, moved: &Notify) {
    let inner = &claim.queue.inner;
    let (client, key) = (
        inner.session.client(),
        inner.keys.path(Dir::Run, claim.id.as_str()),
    );
    let (mut backoff, mut last) = (Backoff::new(), None);
    let mut observe = |run: &KeyValue| {
        // Progress reports write the same key.
        let deadline = Run::decode(&run.value).deadline;
        if std::mem::replace(&mut last, deadline) != deadline && run.version > 1 {
            moved.notify_one();
        }
    };
    loop {
        if let Ok(read) = client.get(Get::key(&key)).await {
            read.kvs.iter().for_each(&mut observe);
            let changes = Watch::key(&key).from(revision(read.header.as_ref()) + 1);
            if let Ok(mut watcher) = client.watch_until_disconnect(changes).await {
                while let Ok(batch) = watcher.next().await {
                    batch
                        .events
                        .iter()
                        .filter_map(|it| it.kv.as_ref())
                        .for_each(&mut observe);
                }
            }
        }
        backoff.pause().await;
    }
}
