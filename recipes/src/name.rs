//! What a lock, an election, a queue or a barrier is called, and the keys that follow from it.

use std::fmt;
use std::sync::Arc;

use baton_client::mvccpb::KeyValue;

use crate::spot::READERS;
use crate::{Error, SessionId};

/// Keys of ours that are no waiter's lie here, outside of every name: whatever lies under `name/` stands
/// in line, for every client of etcd.
pub(crate) const RESERVED: &str = "baton.recipes";

/// The name of a lock or an election. As in etcd, a waiter's key is `name/` followed by its lease in hexadecimal.
///
/// Also as in etcd, every key under `name/` is part of the line. So `orders` waits behind every older waiter of
/// `orders/42`, and for ever behind data that somebody keeps there. Keep data elsewhere, and don't use names that begin
/// with another name and a `/`.
///
/// Any string can be made into a `Name`. An invalid one is refused by the first request, with [`Error::Invalid`]: an
/// empty name, one that contains a NUL or ends with `/`, and any under `baton.recipes`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<str>);

impl Name {
    /// The name as it was given.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// # Errors
    /// [`Error::Invalid`] with what to do about it.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let name = &*self.0;
        let fault = if name.is_empty() {
            "is empty: give it at least one character".to_owned()
        } else if name.contains('\0') {
            "contains a NUL character: leave it out".to_owned()
        } else if name.ends_with('/') {
            "ends with '/', which separates a name from its waiters: leave the last '/' out"
                .to_owned()
        } else {
            return check_unreserved(name).map_err(Error::Invalid);
        };
        Err(Error::Invalid(format!("the name {name:?} {fault}")))
    }

    /// All waiters begin with this.
    pub(crate) fn prefix(&self) -> String {
        format!("{}/", self.0)
    }

    /// The waiter of a session.
    pub(crate) fn waiter(&self, session: SessionId) -> String {
        format!("{}/{session}", self.0)
    }

    /// The session that stands in line with this key; none where it is no session's of this name.
    pub(crate) fn session_of(&self, found: &KeyValue) -> Option<SessionId> {
        let session = SessionId::from_lease(found.lease);
        let is_its = self.waiter(session).as_bytes() == found.key
            || (self.is_reader(&found.key)
                && found.key.ends_with(format!("/{session}").as_bytes()));
        (found.lease != 0 && is_its).then_some(session)
    }

    /// Whether this is the key of one who shares the lock with other readers.
    pub(crate) fn is_reader(&self, key: &[u8]) -> bool {
        let readers = format!("{}{READERS}/", self.prefix());
        let below = key.strip_prefix(readers.as_bytes());
        let mut parts = below.unwrap_or_default().split(|byte| *byte == b'/');
        let number = parts
            .next()
            .and_then(|number| std::str::from_utf8(number).ok());
        let is_number = number.is_some_and(|number| number.parse::<u32>().is_ok());
        is_number && parts.count() == 1
    }

    /// Where a holder is asked to give up what it holds.
    pub(crate) fn release_request(&self, session: SessionId) -> String {
        format!("{RESERVED}/release-requests/{}/{session}", self.0)
    }
}

/// Refuses a recipe name whose keys would lie under [`RESERVED`]. The error is a message for the user.
pub(crate) fn check_unreserved(name: &str) -> Result<(), String> {
    match name.split('/').next() == Some(RESERVED) {
        true => Err(format!(
            "the name {name:?} lies under {RESERVED:?}, which is reserved for the keys of recipes: choose another"
        )),
        false => Ok(()),
    }
}

/// The key that numbers some of a session's transactions.
pub(crate) fn lane(session: SessionId, lane: u64) -> String {
    format!("{RESERVED}/lanes/{session}/{lane:016x}")
}

/// All keys of sessions themselves begin with this.
pub(crate) fn session_prefix() -> String {
    format!("{RESERVED}/sessions/")
}

/// A session's own key.
pub(crate) fn session_key(session: SessionId) -> String {
    format!("{RESERVED}/sessions/{session}")
}

impl<S: AsRef<str>> From<S> for Name {
    fn from(name: S) -> Self {
        Self(name.as_ref().into())
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fault(name: &str) -> String {
        Name::from(name).check().unwrap_err().to_string()
    }

    #[test]
    fn a_name_that_would_collide_with_the_layout_is_refused_with_what_to_do() {
        assert!(fault("").contains("at least one character"));
        assert!(fault("a\0b").contains("NUL"));
        assert!(fault("a/").contains("leave the last '/' out"));
        assert!(fault("baton.recipes").contains("choose another"));
        assert!(fault("baton.recipes/sessions").contains("choose another"));
    }

    #[test]
    fn services_and_groups_cannot_have_reserved_names() {
        for name in ["baton.recipes", "baton.recipes/queue/q/job/01000"] {
            let error = crate::names::check_path("group", name).unwrap_err();
            assert!(error.to_string().contains("reserved"), "{error}");
        }
    }

    #[test]
    fn a_key_is_a_sessions_if_it_is_named_after_its_lease() {
        let session_of = |key: &'static str, lease| {
            Name::from("a").session_of(&KeyValue {
                key: key.into(),
                lease,
                ..Default::default()
            })
        };
        assert_eq!(session_of("a/1f", 31), Some(SessionId::from_lease(31)));
        assert_eq!(session_of("a/-5", -5), Some(SessionId::from_lease(-5)));
        assert_eq!(
            session_of("a/+readers/7/1f", 31),
            Some(SessionId::from_lease(31))
        );
        for (key, lease) in [
            ("a/0", 0),
            ("a/1f", 0),
            ("a/1f", 30),
            ("a/b/1f", 31),
            ("a/state", 31),
            ("a/+readers/1f", 31),
            ("a/+readers/x/1f", 31),
        ] {
            assert_eq!(session_of(key, lease), None, "{key} with lease {lease}");
        }
    }

    #[test]
    fn names_that_etcds_clients_use_are_taken() {
        for name in [
            "a",
            "orders/42",
            "/locks/a",
            "a//b",
            "baton.recipesque",
            "größe",
        ] {
            Name::from(name).check().unwrap();
        }
    }
}
