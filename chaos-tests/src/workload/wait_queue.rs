//! Client behaviors in a wait queue, and the recording of holds. Shared by the lock, election and queue workloads.

use std::time::Duration;

use rand::Rng;
use rand::rngs::SmallRng;

use super::Context;
use crate::client::Client;
use crate::history::{Hold, HoldEnd, Nanos, Record};

/// The longest that a place in line is waited for.
pub const WAIT_MAX: Duration = Duration::from_secs(15);
/// The pause before something that failed is tried again.
pub const RETRY_DELAY: Duration = Duration::from_millis(50);

/// What a contender is about to do with its place, or with what it stands in line for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Behavior {
    /// Waits, works, gives back.
    Orderly,
    /// Stands still for longer than its lease lives, then goes on.
    Pauses,
    /// Dies while it holds.
    Dies,
    /// Walks away while it waits, if it has to wait, and lives on.
    WalksAway,
    /// Has its session ended while it waits, if it has to wait, and waits on all the same. Otherwise orderly.
    Outlived,
}

impl Behavior {
    /// Most are orderly.
    pub fn draw(rng: &mut SmallRng) -> Self {
        match rng.random_range(0..100) {
            0..82 => Self::Orderly,
            82..87 => Self::Pauses,
            87..91 => Self::Dies,
            91..94 => Self::WalksAway,
            _ => Self::Outlived,
        }
    }

    /// How long its place is waited for.
    pub fn call_timeout(self, rng: &mut SmallRng) -> Duration {
        match self {
            Self::WalksAway => Duration::from_millis(rng.random_range(1..=400)),
            _ => WAIT_MAX,
        }
    }

    /// How long the session goes on after a wait at a service that was given up. Of those who walk away, some live on for
    /// longer than the server may take to remove their key by itself.
    pub fn lives_on(self, rng: &mut SmallRng) -> Duration {
        match self {
            Self::WalksAway if rng.random_bool(0.5) => Duration::from_millis(6500),
            _ => Duration::from_millis(rng.random_range(500..=1500)),
        }
    }
}

/// Something that is held.
#[derive(Debug)]
pub struct Held {
    /// The key that stands for it.
    pub key: String,
    /// Its create revision.
    pub token: i64,
    /// When its holder learned of it.
    pub from: Nanos,
}

impl Held {
    /// Records that the holder believed in it until `until`.
    pub fn ended(
        &self,
        context: &Context,
        (workload, client): (&'static str, &Client),
        (name, lease): (&str, i64),
        until: Nanos,
        end: HoldEnd,
    ) {
        context.recorder.add(Record::Hold(Hold {
            workload: workload.to_owned(),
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
