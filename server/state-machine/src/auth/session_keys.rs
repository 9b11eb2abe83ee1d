//! Permissions on session keys.
//!
//! The Rust library and `batonctl` keep a label and deduplication lanes for each session (see [`keys`]).
//! Their names contain only a lease ID, so no key range separates one team's sessions from another's. Instead, a permission on
//! the key [`OWN_SESSIONS`] applies to the session keys of every lease that the user may renew.

use baton_recipes_core::hold_ids::is_tombstone;
use baton_recipes_core::wait_queue::keys;
use bytes::Bytes;

use super::grants::{Access, HOLD_TOMBSTONES_LEVEL, Permissions};
use crate::KeyRange;

/// The prefix of session labels without its trailing slash.
const OWN_SESSIONS: Bytes = Bytes::from_static(keys::SESSIONS.as_bytes().split_last().unwrap().1);

/// Returns the lease of a session key, if the caller has `access` to the keys of its own sessions.
pub(super) fn lease_of(permissions: &Permissions<'_>, access: Access, key: &[u8]) -> Option<i64> {
    let lease = keys::session_lease(key)?;
    let own = KeyRange::new(OWN_SESSIONS, Bytes::new());
    (permissions.has_recipe_rules() && permissions.check(access, &own).is_ok()).then_some(lease)
}

/// Whether `range` is among the tombstones of one session, and so is authorized like its start.
pub(super) fn is_tombstone_range(permissions: &Permissions<'_>, range: &KeyRange) -> bool {
    permissions.level >= HOLD_TOMBSTONES_LEVEL
        && is_tombstone(range.start())
        && range
            .end()
            .is_some_and(|end| end.starts_with(range.start()))
}
