//! Observing an election: a stream of leader changes.

use std::collections::VecDeque;
use std::fmt;

use baton_client::mvccpb::{KeyValue, event::EventType};
use baton_client::{Client, Get, Notification, Watch, WatchError, Watcher};
use futures_util::stream::{BoxStream, StreamExt, unfold};

use super::Election;
use crate::freshness::{Freshness, Reporter};
use crate::mutex::Waiter;
use crate::response::revision;
use crate::retry::{Backoff, is_transient};
use crate::{Error, Name};

/// The leader as of one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leader {
    /// The candidate.
    pub candidate: Waiter,
    /// Revision of the read.
    pub revision: i64,
}

/// A change of leadership, as reported by [`Election::observe`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaderEvent {
    /// There is a new leader.
    Elected(Leader),
    /// The leader has proclaimed another value.
    Updated(Leader),
    /// There is no leader.
    NoLeader {
        /// As of this revision.
        at: i64,
    },
    /// Some changes were compacted before they could be read, or the cluster was reset to a lower revision or another cluster ID.
    /// An event follows if the leader differs from the last one reported.
    Resynced,
}

/// The state that was last reported.
#[derive(Clone, Debug, PartialEq)]
enum Reported {
    Nothing,
    NoLeader,
    Leader(KeyValue),
}

impl Reported {
    /// Records the first key of the queue, and returns an event if that is a change.
    fn update(
        &mut self,
        name: &Name,
        first: Option<KeyValue>,
        revision: i64,
    ) -> Result<Option<LeaderEvent>, baton_client::Error> {
        let Some(first) = first else {
            let is_change = *self != Self::NoLeader;
            *self = Self::NoLeader;
            return Ok(is_change.then_some(LeaderEvent::NoLeader { at: revision }));
        };
        let before = std::mem::replace(self, Self::Leader(first.clone()));
        let (is_same, is_old) = match &before {
            Self::Leader(before) => (
                before.key == first.key && before.create_revision == first.create_revision,
                *before == first,
            ),
            _ => (false, false),
        };
        let leader = Leader {
            candidate: Waiter::of(name, first)?,
            revision,
        };
        Ok(match (is_same, is_old) {
            (true, true) => None,
            (true, false) => Some(LeaderEvent::Updated(leader)),
            (false, _) => Some(LeaderEvent::Elected(leader)),
        })
    }
}

/// An observer of an election's leader, returned by [`Election::observer`].
// Reads the leader, then watches its key, or the whole queue if there is no leader. A new leader is always read, never inferred
// from events. A watch is never resumed on another connection, because the cluster may have been reset in between.
pub struct LeaderObserver {
    client: Client,
    name: Name,
    reported: Reported,
    watcher: Option<Watcher>,
    /// Whether `watcher` delivers every change since the last read.
    is_synced: bool,
    /// Events not yet returned.
    pending: VecDeque<LeaderEvent>,
    /// Cluster ID of the last read.
    cluster: Option<u64>,
    /// Revision up to which changes have been processed.
    seen: i64,
    reporter: Reporter,
}

impl fmt::Debug for LeaderObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderObserver")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Election {
    /// Like [`observe`](Self::observe), but returns an observer that also reports whether it
    /// [is current](LeaderObserver::is_current).
    pub fn observer(&self) -> LeaderObserver {
        let what = format!("the leader of election {:?}", self.name.to_string());
        LeaderObserver {
            client: self.client(),
            name: self.name.clone(),
            reported: Reported::Nothing,
            watcher: None,
            is_synced: false,
            pending: VecDeque::new(),
            cluster: None,
            seen: 0,
            reporter: Freshness::default().reporter(what),
        }
    }
}

impl LeaderObserver {
    /// Returns the current leader on the first call, and waits for a change on later calls. The observer connects and reloads only
    /// during this call.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid name, [`Error::Client`] if the server rejects the request.
    pub async fn next(&mut self) -> Result<LeaderEvent, Error> {
        self.name.check()?;
        let mut backoff = Backoff::new();
        loop {
            if let Some(event) = self.pending.pop_front() {
                return Ok(event);
            }
            let Err(error) = self.advance().await else {
                backoff = Backoff::new();
                continue;
            };
            self.watcher = None;
            self.reporter.interrupted(&error);
            match error {
                WatchError::Failed(error) if !is_transient(&error) => return Err(error.into()),
                WatchError::Compacted { .. } => self.pending.push_back(LeaderEvent::Resynced),
                _ => backoff.pause().await,
            }
        }
    }

    /// Returns whether the observer's watch is up. From a detected disconnect until [`next`](Self::next) has reloaded the leader,
    /// the last event may be stale.
    pub fn is_current(&self) -> bool {
        self.is_synced && self.is_watching()
    }

    fn is_watching(&self) -> bool {
        self.watcher.as_ref().is_some_and(|it| !it.has_ended())
    }

    /// Waits for the next change, or reloads the leader.
    async fn advance(&mut self) -> Result<(), WatchError> {
        match &mut self.watcher {
            Some(watcher) if self.is_synced => {
                let notification = watcher.next().await?;
                return self.apply(notification);
            }
            Some(_) => {}
            // Starts the watch that the next read is checked against.
            None => self.read_and_watch().await?,
        }
        self.read_and_watch().await
    }

    async fn read_and_watch(&mut self) -> Result<(), WatchError> {
        self.is_synced = false;
        let first = Get::prefix(self.name.prefix()).first_created();
        let mut response = self.client.get(first).await?;
        let revision = revision(response.header.as_ref());
        let cluster = response.header.as_ref().map(|header| header.cluster_id);
        if self.cluster.is_some() && (cluster != self.cluster || revision < self.seen) {
            self.pending.push_back(LeaderEvent::Resynced);
        }
        (self.cluster, self.seen) = (cluster, revision);
        let first = response.kvs.pop();
        let watch = match &first {
            Some(pair) => Watch::key(&pair.key),
            None => Watch::prefix(self.name.prefix()).puts(),
        };
        // No candidate leads while the first key is foreign.
        let leader = first.filter(|first| self.name.session_of(first).is_some());
        let event = self.reported.update(&self.name, leader, revision)?;
        self.pending.extend(event);
        let watch = watch.from(revision + 1);
        let watcher = self.client.watch_until_disconnect(watch).await?;
        // If the previous watch is still up, the read and the new watch saw the same cluster.
        self.is_synced = self.is_watching();
        self.watcher = Some(watcher);
        if self.is_synced {
            self.reporter.loaded();
        }
        Ok(())
    }

    fn apply(&mut self, notification: Notification) -> Result<(), WatchError> {
        self.seen = notification.revision;
        let has_leader = matches!(self.reported, Reported::Leader(_));
        let put = EventType::Put as i32;
        let events = notification.events;
        self.is_synced = events.iter().all(|event| has_leader && event.r#type == put);
        if self.is_synced {
            for pair in events.into_iter().filter_map(|event| event.kv) {
                let event = self.reported.update(&self.name, Some(pair), self.seen)?;
                self.pending.extend(event);
            }
        }
        Ok(())
    }

    pub(super) fn into_stream(self) -> BoxStream<'static, Result<LeaderEvent, Error>> {
        let events = unfold(Some(self), |observer| async {
            let mut observer = observer?;
            match observer.next().await {
                Ok(event) => Some((Ok(event), Some(observer))),
                Err(error) => Some((Err(error), None)),
            }
        });
        events.boxed()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn pair(key: &'static str, create_revision: i64, mod_revision: i64) -> Option<KeyValue> {
        Some(KeyValue {
            key: Bytes::from_static(key.as_bytes()),
            create_revision,
            mod_revision,
            ..Default::default()
        })
    }

    /// Returns the event for each read of the first key.
    fn reported(reads: Vec<Option<KeyValue>>) -> Vec<&'static str> {
        let mut reported = Reported::Nothing;
        let name = Name::from("e");
        let events = reads
            .into_iter()
            .map(|first| reported.update(&name, first, 9).unwrap());
        events
            .map(|event| match event {
                None => "",
                Some(LeaderEvent::Elected(_)) => "elected",
                Some(LeaderEvent::Updated(_)) => "updated",
                Some(LeaderEvent::NoLeader { .. }) => "no leader",
                Some(LeaderEvent::Resynced) => "resynced",
            })
            .collect()
    }

    #[test]
    fn a_leader_key_without_a_create_revision_is_malformed() {
        let mut reported = Reported::Nothing;
        let error = reported.update(&Name::from("e"), pair("e/1", 0, 0), 9);
        assert!(matches!(error, Err(baton_client::Error::Malformed(_))));
    }

    #[test]
    fn an_observer_gets_the_current_state_and_then_only_changes() {
        let reads = vec![None, None, pair("e/1", 3, 3), pair("e/1", 3, 3), None];
        assert_eq!(
            reported(reads),
            ["no leader", "", "elected", "", "no leader"]
        );
    }

    #[test]
    fn another_value_is_an_update_and_another_candidate_an_election() {
        let reads = vec![pair("e/1", 3, 3), pair("e/1", 3, 5), pair("e/2", 4, 4)];
        assert_eq!(reported(reads), ["elected", "updated", "elected"]);
    }

    #[test]
    fn a_session_that_campaigns_again_is_a_new_leader() {
        let reads = vec![pair("e/1", 3, 3), pair("e/1", 6, 6)];
        assert_eq!(reported(reads), ["elected", "elected"]);
    }
}
