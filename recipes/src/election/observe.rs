//! Observing an election: a stream of leader changes.

use std::collections::VecDeque;

use baton_client::mvccpb::{KeyValue, event::EventType};
use baton_client::{Client, Get, Notification, Watch, WatchError, Watcher};
use bytes::Bytes;
use futures_util::stream::{BoxStream, StreamExt, unfold};

use crate::mutex::Waiter;
use crate::response::revision;
use crate::retry::{Backoff, is_transient};
use crate::{Error, Name};

/// The leader as of one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The candidate.
    pub candidate: Waiter,
    /// Revision of the read.
    pub revision: i64,
}

/// A change of leadership, as reported by [`Election::observe`].
// Released programs match on this exhaustively: it cannot gain a variant or become `#[non_exhaustive]`.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// Some changes were compacted before they could be read, or the cluster was reset. An event follows if the leader differs
    /// from the last one reported.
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

/// Reads the leader, then watches its key, or the whole queue if there is no leader. A new leader is always read, never inferred
/// from events.
struct Observer {
    client: Client,
    name: Name,
    reported: Reported,
    /// The first key of the queue, if it is foreign. No candidate leads until it is deleted.
    foreign_key: Option<Bytes>,
    watcher: Option<Watcher>,
    /// Events not yet returned.
    pending: VecDeque<LeaderEvent>,
    /// Revision up to which changes have been processed; `None` if the leader must be read.
    seen: Option<i64>,
}

impl Observer {
    async fn next(&mut self) -> Result<LeaderEvent, Error> {
        self.name.check()?;
        let mut backoff = Backoff::new();
        loop {
            // Start the watch before returning a read. The caller may not poll again until after a cluster reset, which only a
            // running watch detects.
            if (self.watcher.is_some() || self.seen.is_none())
                && let Some(event) = self.pending.pop_front()
            {
                return Ok(event);
            }
            let result = match self.seen {
                None => self.read_leader().await.map_err(WatchError::Failed),
                Some(seen) => self.watch(seen).await,
            };
            match result {
                // A successful read does not mean that the watch will succeed, so only a watch resets the backoff.
                Ok(()) if self.watcher.is_some() => backoff = Backoff::new(),
                Ok(()) => {}
                Err(WatchError::Failed(error)) if !is_transient(&error) => return Err(error.into()),
                Err(WatchError::Compacted { .. } | WatchError::Reset { .. }) => {
                    self.seen = None;
                    self.pending.push_back(LeaderEvent::Resynced);
                }
                Err(error) => {
                    tracing::debug!(name = %self.name, "retrying election observation: {error}");
                    self.seen = None;
                    backoff.pause().await;
                }
            }
        }
    }

    async fn read_leader(&mut self) -> Result<(), baton_client::Error> {
        self.watcher = None;
        let first = Get::prefix(self.name.prefix()).first_created();
        let mut response = self.client.get(first).await?;
        let revision = revision(response.header.as_ref());
        self.seen = Some(revision);
        let mut first = response.kvs.pop();
        let foreign = first.take_if(|first| self.name.session_of(first).is_none());
        self.foreign_key = foreign.map(|pair| pair.key);
        let event = self.reported.update(&self.name, first, revision)?;
        self.pending.extend(event);
        Ok(())
    }

    /// Starts a watch after the revision `seen`, or waits for the next change if one is running.
    async fn watch(&mut self, seen: i64) -> Result<(), WatchError> {
        let Some(watcher) = &mut self.watcher else {
            let watch = match (&self.reported, &self.foreign_key) {
                (Reported::Leader(pair), _) => Watch::key(&pair.key),
                (_, Some(key)) => Watch::key(key),
                _ => Watch::prefix(self.name.prefix()).puts(),
            };
            self.watcher = Some(self.client.watch(watch.from(seen + 1)).await?);
            return Ok(());
        };
        let notification = watcher.next().await?;
        self.seen = Some(notification.revision);
        if notification.events.is_empty() {
            return Ok(());
        }
        self.changed(notification).await
    }

    async fn changed(&mut self, notification: Notification) -> Result<(), WatchError> {
        let put = EventType::Put as i32;
        if matches!(self.reported, Reported::Leader(_))
            && notification.events.iter().all(|event| event.r#type == put)
        {
            let pairs = notification.events.into_iter().filter_map(|event| event.kv);
            for pair in pairs {
                let event = self
                    .reported
                    .update(&self.name, Some(pair), notification.revision)?;
                self.pending.extend(event);
            }
            return Ok(());
        }
        Ok(self.read_leader().await?)
    }
}

pub(super) fn events(
    client: &Client,
    name: &Name,
) -> BoxStream<'static, Result<LeaderEvent, Error>> {
    let observer = Observer {
        client: client.clone(),
        name: name.clone(),
        reported: Reported::Nothing,
        foreign_key: None,
        watcher: None,
        pending: VecDeque::new(),
        seen: None,
    };
    let events = unfold(Some(observer), |observer| async {
        let mut observer = observer?;
        match observer.next().await {
            Ok(event) => Some((Ok(event), Some(observer))),
            Err(error) => Some((Err(error), None)),
        }
    });
    events.boxed()
}

#[cfg(test)]
mod tests {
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
