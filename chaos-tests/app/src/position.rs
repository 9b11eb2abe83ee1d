//! Names the points between a replica's outgoing messages.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The recipient of a message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Destination {
    /// A server other than the cluster, by its address or the name of its Unix socket.
    Service(String),
    /// A SQLite database, for which a transaction counts as one message.
    Sqlite,
    /// The event file, for which only `begin` lines count.
    Effect,
    /// Any other file, except the replica's output.
    File,
    /// The cluster, for which only pushes count.
    Push,
    /// The producer itself, as it waits for the response to a push.
    PushResponse,
    /// Any recipient, after a write of a lock's first holders.
    StartUp,
}

impl Destination {
    /// The two sides of a push.
    pub(crate) const AROUND_PUSH: [Self; 2] = [Self::Push, Self::PushResponse];
}

/// Messages that are numbered together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stream {
    /// The sender's `--service`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The recipient.
    pub to: Destination,
    /// Whether the connection is also busy outside the holds. A background thread thus does not shift the holder's numbers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_shared: bool,
}

impl Stream {
    /// Names the messages with these numbers.
    pub fn describe(&self, numbers: impl fmt::Display) -> String {
        let what = match &self.to {
            Destination::Service(address) => {
                format!("message {numbers} to {}", address.escape_debug())
            }
            Destination::Sqlite => format!("SQLite transaction {numbers}"),
            Destination::Effect => format!("effect {numbers}"),
            Destination::File => format!("file write {numbers}"),
            Destination::Push => format!("push {numbers}"),
            Destination::PushResponse => format!("the response to push {numbers}"),
            Destination::StartUp => format!("the step after start-up write {numbers}"),
        };
        let from = self
            .from
            .as_ref()
            .map(|it| format!(" in {it}"))
            .unwrap_or_default();
        what + &from + if self.is_shared { " (shared)" } else { "" }
    }
}

/// The point just before a message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The message's stream.
    #[serde(flatten)]
    pub stream: Stream,
    /// The message's number, from 1. It counts from the grant or, in a long-lived hold or a
    /// producer, from a random moment.
    pub number: usize,
}

impl Position {
    /// Returns the point just after a holder's `number`-th write during the start-up.
    pub(crate) fn at_start_up(number: usize) -> Self {
        let stream = Stream {
            from: None,
            to: Destination::StartUp,
            is_shared: false,
        };
        Self { stream, number }
    }
}
