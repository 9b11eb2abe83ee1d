//! The leader hint: a response header with which a follower sends a busy client's short calls to
//! the leader. That saves each call a round trip between the members.
//!
//! Any member still serves any call, so a stale or ignored hint costs only that round trip.

use std::time::Duration;

use http::{HeaderName, HeaderValue};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Name of the header, and of the gRPC metadata.
pub(super) const HEADER: HeaderName = HeaderName::from_static("baton-leader");
/// A connection is busy if it makes this many short calls within [`WINDOW`]. For a slower client,
/// a second connection would cost more than it saves.
const CALLS: u8 = 8;
const WINDOW: Duration = Duration::from_secs(2);

/// The number of a connection's short calls in the current window, and the time of the first.
#[derive(Default)]
pub(super) struct Pace(Mutex<Option<(u8, Instant)>>);

impl Pace {
    /// Counts a short call, and returns whether its response should have the hint.
    pub(super) fn count_call(&self) -> bool {
        let (mut window, now) = (self.0.lock(), Instant::now());
        window.take_if(|(_, since)| now - *since > WINDOW);
        window.get_or_insert((0, now)).0 += 1;
        window.take_if(|(calls, _)| *calls == CALLS).is_some()
    }
}

/// Formats the hint. A URL that this member advertises too belongs to a load balancer, or is a
/// default that names no particular member.
pub(super) fn value(leader_urls: &[String], own_urls: &[String]) -> Option<HeaderValue> {
    let urls = leader_urls.iter().filter(|url| !own_urls.contains(url));
    let urls = urls.map(String::as_str).collect::<Vec<_>>().join(",");
    HeaderValue::try_from(urls).ok().filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of three windows' calls get a hint.
    async fn hints(interval: Duration) -> usize {
        let (pace, mut hints) = (Pace::default(), 0);
        for _ in 0..3 * CALLS {
            hints += usize::from(pace.count_call());
            tokio::time::advance(interval).await;
        }
        hints
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_connection_gets_hints() {
        assert_eq!(hints(Duration::from_millis(100)).await, 3);
        assert_eq!(hints(Duration::from_secs(1)).await, 0);
    }

    #[test]
    fn a_url_that_the_members_share_is_omitted() {
        let [shared, a, b] = ["http://lb:1", "http://a:1", "http://b:1"].map(String::from);
        let own = [shared.clone()];
        assert_eq!(value(&own, &own), None);
        let hint = value(&[a, shared, b], &own);
        assert_eq!(hint.unwrap(), "http://a:1,http://b:1");
    }
}
