//! Watch delivery: every event exactly once, in revision order, in whole revisions.
//!
//! ```text
//! apply loop --push--> Ring --flushed--> state store
//!     |                  ^                   ^
//!     publish            | read              | read what the ring has evicted
//!     v                  |                   |
//! WatchHub --wake--> watch stream: one Cursor per watcher
//! ```
//!
//! The [`ring`] caches recent revisions, [`history`] looks up older ones, the [`hub`] matches changes to watchers, and a [`cursor`]
//! tracks what a watcher has been sent. Watchers have no event buffers: a slow watcher is just a cursor that lags.

mod backlog;
pub(crate) mod cursor;
pub(crate) mod history;
pub(crate) mod hub;
pub mod ranges;
mod replay_turns;
pub mod ring;
mod tap;

pub use cursor::{BATCH_BYTES, Batch, Cursor, MEMORY_POLL_INTERVAL, Read, Source};
pub use history::{History, HistoryView};
pub use hub::{Due, Mailbox, Registered, WatchHub, Watched, Watcher, WatcherSpec};
pub use ring::{Recorded, Ring};
pub use tap::Tap;

#[cfg(test)]
mod model;
