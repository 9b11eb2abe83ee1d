//! Client behaviors in a wait queue, and the recording of holds. Shared by the lock and election workloads.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;

use super::Context;
use crate::client::Client;
use crate::history::{Hold, HoldEnd, Nanos, Record};

/// Maximum time that a waiter waits.
pub const WAIT_MAX: Duration = Duration::from_secs(15);
/// Delay before a retry.
pub const RETRY_DELAY: Duration = Duration::from_millis(50);

/// How a contender behaves in one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Behavior {
    /// Waits, works and releases.
    Orderly,
    /// Pauses for longer than its lease's TTL, then continues.
    Pauses,
    /// Crashes while it holds.
    Dies,
    /// Abandons its wait, if it has to wait, and keeps its session.
    WalksAway,
    /// Loses its session while it waits, if it has to wait, and keeps waiting. Otherwise orderly.
    Outlived,
}

impl Behavior {
    /// Returns a random behavior, usually orderly.
    pub fn draw(rng: &mut SmallRng) -> Self {
        match rng.random_range(0..100) {
            0..82 => Self::Orderly,
            82..87 => Self::Pauses,
            87..91 => Self::Dies,
            91..94 => Self::WalksAway,
            _ => Self::Outlived,
        }
    }

    /// Returns how long the contender waits.
    pub fn call_timeout(self, rng: &mut SmallRng) -> Duration {
        match self {
            Self::WalksAway => Duration::from_millis(rng.random_range(1..=400)),
            _ => WAIT_MAX,
        }
    }

    /// Returns how long the session outlives an abandoned wait. Some sessions outlast the time in which the server must delete
    /// the key itself.
    pub fn lives_on(self, rng: &mut SmallRng) -> Duration {
        match self {
            Self::WalksAway if rng.random_bool(0.5) => Duration::from_millis(6500),
            _ => Duration::from_millis(rng.random_range(500..=1500)),
        }
    }
}

/// A hold in progress.
#[derive(Debug)]
pub struct Held {
    /// The holder's key.
    pub key: String,
    /// The key's create revision.
    pub token: i64,
    /// When the holder received the grant.
    pub from: Nanos,
}

impl Held {
    /// Records that the holder relied on the hold until `until`.
    pub fn ended(
        &self,
        context: &Context,
        client: &Client,
        (name, lease): (&str, i64),
        until: Nanos,
        end: HoldEnd,
    ) {
        context.recorder.add(Record::Hold(Hold {
            workload: client.workload().to_owned(),
            client: client.number(),
            name: name.to_owned(),
            key: self.key.clone(),
            token: self.token,
            lease,
            from: self.from,
            until,
            end,
        }));
    }
}
