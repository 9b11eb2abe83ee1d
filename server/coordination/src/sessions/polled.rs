//! Reports a session's changes in the responses to its renewals.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_base::client_capacity::{self, CALL_BYTES, Charge, Demand};
use batond_base::core_thread::{self, pausable};
use batond_base::payload::as_listing;
use tokio::time::{Instant, sleep_until};

use super::feed::{Feed, OpenFeed, Owner};
use super::{cursor, follower};
use crate::Coordinator;
use crate::rpc::metadata::stream_end;

/// Number of TTLs after which an unread feed ends. Behind a round-robin proxy, each of seven
/// members gets a renewal every 7/3 TTLs.
const UNREAD_TTLS_MAX: u32 = 3;

/// Returns a response with the changes after `cursor`, the claims and the next cursor. It reports
/// nothing until this member has a feed of the session. Never waits for the state's lock.
pub(super) async fn report(
    coordinator: &Coordinator,
    caller: &Caller,
    lease: i64,
    ttl: Duration,
    cursor: &str,
) -> pb::RenewSessionResponse {
    let changes = if let Some(feed) = choose(coordinator, caller, lease) {
        read(&feed, cursor)
    } else {
        // The feed stays on the thread that starts it.
        core_thread::leave().await;
        start(coordinator, caller, lease, ttl);
        None
    };
    let response = changes.unwrap_or_else(|| pb::RenewSessionResponse {
        cursor: cursor.to_owned(),
        ..Default::default()
    });
    core_thread::leave_to_visit(response.holds.len()).await;
    response
}

/// Returns `None` if the feed is not ready.
fn read(feed: &Feed, cursor: &str) -> Option<pb::RenewSessionResponse> {
    let mut content = feed.content.lock();
    content.polled_at = Instant::now();
    let claims = content.claims.clone()?;
    let (holds, position) = content.holds.read(cursor::position(cursor, feed.id));
    Some(pb::RenewSessionResponse {
        holds,
        claims: Some(claims),
        cursor: cursor::advance(cursor, feed.id, position),
        ..Default::default()
    })
}

/// Returns the feed to read, preferably a stream's, and ends the other feeds of renewals.
///
/// A stream does not end them when it opens: if every stream broke before the next renewal, no
/// renewal would ever find a feed.
fn choose(coordinator: &Coordinator, caller: &Caller, lease: i64) -> Option<Arc<Feed>> {
    let feeds = coordinator.feeds.of(lease, &caller.user);
    let mut polled = feeds.iter().filter(|it| it.owner == Owner::Renewals);
    let mut streamed = feeds.iter().filter(|it| it.owner == Owner::Stream);
    let chosen = streamed.find(|it| it.is_ready()).or_else(|| polled.next());
    for feed in polled {
        feed.superseded.notify_one();
    }
    chosen.cloned()
}

/// Starts a feed in the background, if there is room for a stream. After an error, the next
/// renewal starts another.
fn start(coordinator: &Coordinator, caller: &Caller, lease: i64, ttl: Duration) {
    if client_capacity::admit(Demand::Stream).is_err() {
        return;
    }
    let charge = Charge::new(CALL_BYTES);
    let feed = OpenFeed::new(coordinator, lease, &caller.user, Owner::Renewals);
    let (coordinator, caller) = (coordinator.clone(), caller.clone());
    tokio::spawn(pausable(async move {
        let _charge = charge;
        tokio::select! {
            biased;
            () = feed.superseded.notified() => {}
            () = until_unread(&feed, ttl * UNREAD_TTLS_MAX) => {}
            _ = stream_end(coordinator.core().clone(), true) => {}
            Err(error) = as_listing(follower::run(&coordinator, &caller, &feed)) => {
                tracing::debug!(session = lease, ?error, "stopped following a session");
            }
        }
    }));
}

/// Resolves once no renewal has read the feed for `limit`.
async fn until_unread(feed: &Feed, limit: Duration) {
    loop {
        let deadline = feed.content.lock().polled_at + limit;
        if deadline <= Instant::now() {
            return;
        }
        sleep_until(deadline).await;
    }
}
