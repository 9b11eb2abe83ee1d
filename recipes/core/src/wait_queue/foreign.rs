//! Foreign keys: keys under the name of a lock or an election that are not its holders or waiters.
//!
//! A waiter never skips a foreign key: other clients wait for it, and it may be the hold of a client with its own key format.
//! Instead, a waiter warns while a foreign key is first in its queue, and gives up if the key is
//! [permanent](ForeignKey::is_permanent). Giving up cannot produce a second holder.

use std::fmt;
use std::time::Duration;

use baton_proto::mvccpb::KeyValue;

use super::lock;
use crate::discovery::Record;

/// Time for which a permanent key may block a queue before waiters fail. A holder may delete its data just after it releases.
pub const GRACE: Duration = Duration::from_millis(1500);

/// Delay before a waiter's first check. Most waits end sooner and cost no read.
const FIRST_CHECK: Duration = Duration::from_secs(1);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Maximum number of characters that a message quotes from a key. Clients limit the size of gRPC trailers.
const QUOTED_CHARS_MAX: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    /// A key without a lease.
    Data,
    /// A service instance.
    Registration,
    /// A holder or waiter of the lock or election with this name.
    Nested(String),
    /// Any other key with a lease.
    Leased,
}

/// A foreign key. It displays as a message that names the key and the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignKey {
    name: String,
    key: String,
    create_revision: i64,
    kind: Kind,
}

fn shortened(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    text.chars().take(QUOTED_CHARS_MAX).collect()
}

impl ForeignKey {
    /// Classifies a key under `<name>/`. Returns `None` for a holder or waiter. Only its value identifies a registration.
    pub fn of(name: &[u8], pair: &KeyValue) -> Option<Self> {
        if lock::is_waiter(name, &pair.key, pair.lease) {
            return None;
        }
        let is_instance = |record: Record| !record.address().is_empty();
        let kind = if pair.lease == 0 {
            Kind::Data
        } else if let Some(other) = lock::of_key(&pair.key, pair.lease) {
            Kind::Nested(shortened(other.as_bytes()))
        } else if serde_json::from_slice::<Record>(&pair.value).is_ok_and(is_instance) {
            Kind::Registration
        } else {
            Kind::Leased
        };
        Some(Self {
            name: shortened(name),
            key: shortened(&pair.key),
            create_revision: pair.create_revision,
            kind,
        })
    }

    /// Whether the key is meant to stay. Any other key is released or expires, so waiting for it can succeed.
    pub fn is_permanent(&self) -> bool {
        matches!(self.kind, Kind::Data | Kind::Registration)
    }
}

impl fmt::Display for ForeignKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, key, .. } = self;
        write!(f, "key {key:?} blocks the wait queue of {name:?} ")?;
        match &self.kind {
            Kind::Data => f.write_str("until it is deleted: move that data, or rename")?,
            Kind::Registration => f.write_str("while that service instance runs: rename")?,
            Kind::Nested(other) => write!(f, "until {other:?} is released: rename")?,
            Kind::Leased => f.write_str("until its lease ends: rename")?,
        }
        let prefix = format!("{name}/");
        write!(
            f,
            " the lock or election so that no other keys start with {prefix:?}"
        )
    }
}

/// The schedule on which a blocked waiter checks the first key of its queue.
#[derive(Debug)]
pub struct Checks {
    pause: Duration,
    /// Create revision of the permanent key that the last check found.
    suspect: Option<i64>,
}

impl Default for Checks {
    fn default() -> Self {
        Self {
            pause: FIRST_CHECK,
            suspect: None,
        }
    }
}

impl Checks {
    /// Returns the delay before the next check.
    pub fn pause(&self) -> Duration {
        self.pause
    }

    /// Records the result of a check. Returns whether a permanent key has been first for [`GRACE`], so the waiter should fail.
    pub fn record(&mut self, first: Option<&ForeignKey>) -> bool {
        let permanent = first.filter(|key| key.is_permanent());
        let suspect = permanent.map(|key| key.create_revision);
        let is_new = std::mem::replace(&mut self.suspect, suspect) != suspect;
        self.pause = match suspect {
            Some(_) if is_new => GRACE,
            _ => (self.pause * 2).min(CHECK_INTERVAL_MAX),
        };
        suspect.is_some() && !is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn foreign(key: &'static str, lease: i64, value: &'static str) -> Option<ForeignKey> {
        let pair = KeyValue {
            key: key.into(),
            value: value.into(),
            lease,
            ..KeyValue::default()
        };
        ForeignKey::of(b"a", &pair)
    }

    #[test]
    fn only_data_and_registrations_end_a_wait_and_only_at_the_second_check() {
        let instance = r#"{"Addr":"h:1"}"#;
        for (key, lease, value, fails) in [
            ("a/workers", 0, "8", true),
            ("a/h:1", 31, instance, true),
            ("a/1f", 31, instance, false),
            ("a/b/1f", 31, instance, false),
            ("a/own-format", 31, "{}", false),
        ] {
            let (first, mut checks) = (foreign(key, lease, value), Checks::default());
            assert!(!checks.record(first.as_ref()), "{key}");
            assert_eq!(checks.record(first.as_ref()), fails, "{key}");
        }
    }
}
