//! Recipe names, and the library's error messages for the rules in [`baton_recipes_core::name`].

use std::fmt;
use std::sync::Arc;

use baton_client::mvccpb::KeyValue;
use baton_recipes_core::name::{self, Interface, NameError, Recipe, WaitQueueNameError};
use baton_recipes_core::wait_queue::{keys, lock};

use crate::{Error, SessionId};

const RESERVED_RULE: &str =
    "must not be under \"baton.recipes\", which is reserved for recipe keys: choose another";

/// The name of a lock or an election. As in etcd, a waiter's key is `name/` followed by its lease in hexadecimal.
///
/// As in etcd, every key under `name/` is part of the wait queue. So `orders` waits behind every older waiter of `orders/42`, and
/// fails with [`Error::NameCollision`] behind data stored there. Keep data elsewhere, and do not nest one name under another.
///
/// Any string converts to a `Name`. The first request fails with [`Error::Invalid`] if the name is empty, contains NUL, ends with
/// `/`, or is under `baton.recipes`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<str>);

impl Name {
    /// Returns the name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// # Errors
    /// [`Error::Invalid`] if this is not a valid name of a lock or an election.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let name = &*self.0;
        // The library has the same rules for both recipes.
        let error = match name::check_wait_queue(name.as_bytes(), Recipe::Lock, Interface::Library)
        {
            Ok(()) => return Ok(()),
            Err(WaitQueueNameError::Path(NameError::Empty)) => "must not be empty",
            Err(WaitQueueNameError::Path(NameError::Slash)) => {
                "must not end with '/', which separates a name from its waiters: remove the trailing '/'"
            }
            Err(WaitQueueNameError::Nul) => "must not contain a NUL character",
            Err(WaitQueueNameError::Reserved | WaitQueueNameError::WaiterSegment(_)) => {
                RESERVED_RULE
            }
        };
        Err(Error::Invalid(format!("name {name:?} {error}")))
    }

    /// Returns the prefix of the wait queue's keys.
    pub(crate) fn prefix(&self) -> String {
        keys::prefix(&self.0)
    }

    /// Returns the key of a session's exclusive waiter.
    pub(crate) fn waiter(&self, session: SessionId) -> String {
        String::from_utf8_lossy(&keys::waiter(self.0.as_bytes(), session.lease())).into_owned()
    }

    /// Returns the session that waits for or holds this name with `pair`, or `None` for a foreign key.
    pub(crate) fn session_of(&self, pair: &KeyValue) -> Option<SessionId> {
        let is_waiter = lock::is_waiter(self.0.as_bytes(), &pair.key, pair.lease);
        is_waiter.then_some(SessionId::from_lease(pair.lease))
    }
}

/// Builds a name from arbitrary strings or bytes, such as a URL. The name is valid for every
/// recipe, and is the same in all of Baton's clients. Different parts give independent names,
/// whereas a holder of the lock `docs/intro` blocks the lock `docs`.
///
/// ```
/// let name = baton_recipes::name(["page", "https://example.com/docs"]);
/// assert_eq!(name, "page:https%3A%2F%2Fexample.com%2Fdocs");
/// ```
pub fn name(parts: impl IntoIterator<Item: AsRef<[u8]>>) -> String {
    name::of_parts(parts)
}

/// Validates a name that becomes one segment of a key. `what` describes the name in the error.
pub(crate) fn check_segment(what: &str, name: &str) -> Result<(), Error> {
    name::check_segment(name).map_err(|error| {
        Error::Invalid(match error {
            NameError::Empty => format!("{what} must not be empty"),
            NameError::Slash => format!(
                "{what} {name:?} must not contain \"/\", the key separator: use \"-\" or \".\" instead"
            ),
        })
    })
}

/// Validates a name that becomes the directory of its keys. `what` describes the name in the error.
pub(crate) fn check_path(what: &str, name: &str) -> Result<(), Error> {
    match name::check_path(name) {
        Ok(()) => check_unreserved(name).map_err(Error::Invalid),
        Err(NameError::Empty) => check_segment(what, name),
        Err(NameError::Slash) => Err(Error::Invalid(format!(
            "{what} {name:?} must not end with \"/\", which separates the name from its entries"
        ))),
    }
}

/// Rejects a reserved name. The error is a message for the user.
pub(crate) fn check_unreserved(name: &str) -> Result<(), String> {
    match name::is_reserved(name.as_bytes()) {
        true => Err(format!("name {name:?} {RESERVED_RULE}")),
        false => Ok(()),
    }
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

    fn error(name: &str) -> String {
        Name::from(name).check().unwrap_err().to_string()
    }

    #[test]
    fn a_name_that_collides_with_the_layout_is_rejected_with_a_remedy() {
        assert!(error("").contains("must not be empty"));
        assert!(error("a\0b").contains("NUL"));
        assert!(error("a/").contains("remove the trailing '/'"));
        assert!(error("baton.recipes").contains("choose another"));
        assert!(error("baton.recipes/sessions").contains("choose another"));
    }

    #[test]
    fn services_and_groups_cannot_have_reserved_names() {
        for name in ["baton.recipes", "baton.recipes/queue/q/job/01000"] {
            let error = check_path("group", name).unwrap_err();
            assert!(error.to_string().contains("reserved"), "{error}");
        }
    }

    #[test]
    fn a_key_belongs_to_a_session_if_it_is_named_after_its_lease() {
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
    fn names_that_etcds_clients_use_are_accepted() {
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
