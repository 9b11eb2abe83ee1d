//! Feeds, from which streams and renewals learn what has happened to a session's holds and claims.
//!
//! A [follower](super::follower) fills each feed, with the permissions of one user. A stream runs
//! its own follower, so a grant reaches it without a change of task. Renewals read the feed of
//! their session's stream, and otherwise [start one](super::polled).
//!
//! No lock here is held while the state's lock is awaited, because renewals take them.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use baton_proto::v1 as pb;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::changes::Changes;
use crate::Coordinator;

/// The reader that keeps a feed alive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    Stream,
    Renewals,
}

/// One user's view of a session.
pub(super) struct Feed {
    /// Names the feed in a cursor, so it differs between members and after a restart.
    pub(super) id: i64,
    pub(super) lease: i64,
    pub(super) owner: Owner,
    user: String,
    pub(super) content: Mutex<Content>,
    /// Notified after each change of the content.
    pub(super) has_news: Notify,
    /// Notified when renewals have moved on to another feed.
    pub(super) superseded: Notify,
}

pub(super) struct Content {
    pub(super) holds: Changes,
    /// `None` until `holds` has all the holds that existed at the feed's start.
    pub(super) claims: Option<pb::Claims>,
    /// Whether the stream has yet to send `claims`.
    pub(super) has_unsent_claims: bool,
    /// Time of the feed's start, or of the last renewal that read it.
    pub(super) polled_at: Instant,
}

impl Feed {
    /// Whether the follower has reported the existing holds.
    pub(super) fn is_ready(&self) -> bool {
        self.content.lock().claims.is_some()
    }
}

/// The feeds of this member, by session and ID.
#[derive(Default)]
pub(crate) struct Feeds(Mutex<BTreeMap<(i64, i64), Arc<Feed>>>);

impl Feeds {
    /// Returns the feeds of a session that `user` may read.
    pub(super) fn of(&self, lease: i64, user: &str) -> Vec<Arc<Feed>> {
        let feeds = self.0.lock();
        let of_session = feeds.range((lease, i64::MIN)..=(lease, i64::MAX));
        let readable = of_session.filter(|(_, feed)| feed.user == user);
        readable.map(|(_, feed)| Arc::clone(feed)).collect()
    }
}

/// RAII guard that keeps a feed among the member's [`Feeds`].
pub(super) struct OpenFeed {
    feeds: Arc<Feeds>,
    feed: Arc<Feed>,
}

impl OpenFeed {
    pub(super) fn new(coordinator: &Coordinator, lease: i64, user: &str, owner: Owner) -> Self {
        let feed = Arc::new(Feed {
            id: coordinator.rpc.lease_ids.draw(),
            lease,
            owner,
            user: user.to_owned(),
            content: Mutex::new(Content {
                holds: Changes::default(),
                claims: None,
                has_unsent_claims: false,
                polled_at: Instant::now(),
            }),
            has_news: Notify::new(),
            superseded: Notify::new(),
        });
        let feeds = Arc::clone(&coordinator.feeds);
        feeds.0.lock().insert((lease, feed.id), Arc::clone(&feed));
        Self { feeds, feed }
    }
}

impl Deref for OpenFeed {
    type Target = Feed;

    fn deref(&self) -> &Feed {
        &self.feed
    }
}

impl Drop for OpenFeed {
    fn drop(&mut self) {
        self.feeds.0.lock().remove(&(self.lease, self.id));
    }
}
