//! The `cursor` of a renewal: the client's positions in the feeds that it has read last.

use super::changes::Position;

/// Behind a round-robin proxy, consecutive renewals read the feeds of different members.
const FEEDS_MAX: usize = 8;

/// Returns the position in a feed, or `None` if the cursor has none or is malformed.
pub(super) fn position(cursor: &str, feed: i64) -> Option<Position> {
    entries(cursor).find(|it| it.0 == feed).map(|it| it.1)
}

/// Returns `cursor` with a new position in a feed.
pub(super) fn advance(cursor: &str, feed: i64, position: Position) -> String {
    let others = entries(cursor).filter(|it| it.0 != feed);
    let kept = std::iter::once((feed, position)).chain(others);
    let encode = |(feed, it): (i64, Position)| format!("{feed}.{}.{}", it.oldest, it.newest);
    let encoded: Vec<_> = kept.take(FEEDS_MAX).map(encode).collect();
    encoded.join(",")
}

fn entries(cursor: &str) -> impl Iterator<Item = (i64, Position)> {
    cursor.split(',').take(FEEDS_MAX).filter_map(|entry| {
        let (feed, range) = entry.split_once('.')?;
        let (oldest, newest) = range.split_once('.')?;
        let (oldest, newest) = (oldest.parse().ok()?, newest.parse().ok()?);
        Some((feed.parse().ok()?, Position { oldest, newest }))
    })
}
