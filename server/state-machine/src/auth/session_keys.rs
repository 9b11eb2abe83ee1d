//! Permissions on session keys.
//!
//! The Rust library and `batonctl` keep two kinds of keys per session:
//!
//! ```text
//! baton.recipes/sessions/<lease>        the session's label
//! baton.recipes/lanes/<lease>/<lane>    deduplicates the session's transactions
//! ```
//!
//! Their names contain only a lease ID, so no key range separates one team's sessions from another's. Instead, a permission on
//! the key [`OWN_SESSIONS`] applies to the session keys of every lease that the user may renew.

use bytes::Bytes;

use super::grants::{Access, Rights};
use crate::reserved::RESERVED;
use crate::{KeyRange, hex};

const OWN_SESSIONS: Bytes = Bytes::from_static(b"baton.recipes/sessions");

/// Returns the lease of a session key, if the caller has `access` to the keys of its own sessions.
pub(super) fn lease_of(rights: &Rights<'_>, access: Access, key: &[u8]) -> Option<i64> {
    let key = str::from_utf8(key.strip_prefix(RESERVED.as_bytes())?).ok()?;
    let digits = match key.split_once('/')? {
        ("sessions", digits) => digits,
        ("lanes", rest) => rest.split_once('/')?.0,
        _ => return None,
    };
    let lease = i64::from_str_radix(digits, 16).ok()?;
    // 0 means "no lease", and would let anyone write a key that never expires.
    let is_canonical = lease != 0 && hex(lease) == digits;
    let own = KeyRange::new(OWN_SESSIONS, Bytes::new());
    (is_canonical && rights.has_recipe_rules() && rights.check(access, &own).is_ok())
        .then_some(lease)
}
