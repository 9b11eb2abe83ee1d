//! Follows each latch once for all its waiters on this member, so that an arrival costs the same
//! however many wait for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::mvccpb::Event;
use baton_proto::v1::WaitAtLatchRequest;
use baton_recipes_core::latch::{Latch, Tally};
use batond_base::core_thread::pausable;
use batond_replication::core::Core;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::latch::missing_for;
use crate::common::events::Events;
use crate::rpc::error::RpcError;

/// Minimum time between two reports of a latch that is still closed.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The state of a latch at one revision.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    pub revision: i64,
    pub tally: Tally,
}

/// A feed's last report. It fails if the feed cannot read the latch's events.
type Report = Result<Progress, RpcError>;

/// The running feeds, by the latch's name and the count that its waiters expect.
#[derive(Debug, Default)]
pub(crate) struct LatchFeeds(Mutex<BTreeMap<(String, u32), Feed>>);

#[derive(Debug)]
struct Feed {
    /// The feed sees every revision after this one.
    start: i64,
    reports: watch::Sender<Report>,
}

impl LatchFeeds {
    /// Returns the reports of a feed that misses no revision after `known`. A feed ends after it
    /// has reported a state that ends the wait. It may lag, so the caller must ignore older reports
    /// than `known`, and subscribe again if the feed ends with one.
    pub(super) fn subscribe(
        self: &Arc<Self>,
        core: &Core,
        request: &WaitAtLatchRequest,
        known: &Progress,
    ) -> Result<watch::Receiver<Report>, RpcError> {
        let (key, start) = ((request.latch.clone(), request.count), known.revision);
        let mut feeds = self.0.lock();
        if let Some(feed) = feeds.get(&key).filter(|feed| feed.start <= start) {
            let mut reports = feed.reports.subscribe();
            reports.mark_changed();
            return Ok(reports);
        }
        let events = Events::after(core, &Latch(&request.latch).prefix(), start)?;
        let (sender, receiver) = watch::channel(Ok(known.clone()));
        let reports = sender.clone();
        // A feed that has started later keeps serving its own waiters.
        feeds.insert(key.clone(), Feed { start, reports });
        drop(feeds);
        let (all, core, known) = (Arc::clone(self), core.clone(), known.clone());
        tokio::spawn(pausable(async move {
            let last = follow(&core, &key, known, events, &sender).await;
            let mut feeds = all.0.lock();
            let is_own = |feed: &Feed| feed.reports.same_channel(&sender);
            if feeds.get(&key).is_some_and(is_own) {
                feeds.remove(&key);
            }
            sender.send_modify(|report| *report = last);
        }));
        Ok(receiver)
    }
}

/// Reports changes until the wait ends or nobody waits, and returns the last report.
async fn follow(
    core: &Core,
    (name, count): &(String, u32),
    mut progress: Progress,
    mut events: Events,
    reports: &watch::Sender<Report>,
) -> Report {
    let revision = |event: &Event| event.kv.as_ref().map_or(0, |pair| pair.mod_revision);
    let (mut reported, mut due) = (progress.tally.clone(), Instant::now() + REPORT_INTERVAL);
    loop {
        tokio::select! {
            biased;
            () = reports.closed() => return Ok(progress),
            () = sleep_until(due), if progress.tally != reported => {
                reports.send_modify(|report| *report = Ok(progress.clone()));
                (reported, due) = (progress.tally.clone(), Instant::now() + REPORT_INTERVAL);
            }
            () = events.ready() => {
                let events = events.read(core).await?;
                for events in events.chunk_by(|a, b| revision(a) == revision(b)) {
                    progress.tally.replay(Latch(name), events, |_| false);
                    progress.revision = revision(&events[0]);
                    if !matches!(missing_for(&progress.tally, *count), Ok(1..)) {
                        return Ok(progress);
                    }
                }
            }
        }
    }
}
