//! Validation and escaping of recipe names.
//!
//! | Name of | Rules |
//! | --- | --- |
//! | Lock, election, service, group | [`check_path`], not [`is_reserved`] |
//! | Barrier | not empty, not [`is_reserved`] |
//! | Queue, semaphore, counter, latch, once, member | [`check_segment`] |
//!
//! The interfaces differ in two ways: the Rust library also rejects NUL in the name of a lock or an election, and the server
//! accepts the lock of a once ([`is_reserved_lock`]). Each interface words its own errors.

use crate::{RESERVED, run_once};

/// The rule that a name breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameError {
    /// The name is empty.
    Empty,
    /// A segment contains `/`, or a path ends with `/`.
    Slash,
}

/// Validates a name that becomes one segment of a key, between two slashes.
///
/// # Errors
/// The name is empty or contains `/`.
pub fn check_segment(name: &str) -> Result<(), NameError> {
    check(name, name.contains('/'))
}

/// Validates a name that becomes the directory of its keys, `<name>/`.
///
/// # Errors
/// The name is empty, or ends with `/`, which would put its keys in the directory of another name.
pub fn check_path(name: &str) -> Result<(), NameError> {
    check(name, name.ends_with('/'))
}

fn check(name: &str, has_bad_slash: bool) -> Result<(), NameError> {
    if name.is_empty() {
        Err(NameError::Empty)
    } else if has_bad_slash {
        Err(NameError::Slash)
    } else {
        Ok(())
    }
}

/// Whether the keys of `name` would be under [`RESERVED`], where they could pass for the jobs or permits of another recipe.
pub fn is_reserved(name: &[u8]) -> bool {
    let reserved = RESERVED.as_bytes();
    name.starts_with(reserved) || reserved.strip_suffix(b"/") == Some(name)
}

/// Like [`is_reserved`], but allows `baton.recipes/once/<name>/line`, which clients without a library acquire by name.
pub fn is_reserved_lock(name: &[u8]) -> bool {
    is_reserved(name) && !run_once::is_lock(name)
}

/// Percent-encodes `%` and `/`, which turns a path into one segment.
pub fn escape(name: &str) -> String {
    name.replace('%', "%25").replace('/', "%2F")
}

/// Reverses [`escape`].
pub fn unescape(segment: &str) -> String {
    segment.replace("%2F", "/").replace("%25", "%")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_reserved_directory_and_names_under_it_are_reserved() {
        assert!(is_reserved(b"baton.recipes") && is_reserved(b"baton.recipes/a"));
        assert!(!is_reserved(b"baton.recipesque") && !is_reserved(b"baton"));
    }

    #[test]
    fn the_lock_of_a_once_is_the_only_allowed_reserved_lock() {
        assert!(!is_reserved_lock(b"baton.recipes/once/a/line"));
        for name in ["once//line", "once/a/b/line", "queue/a/line"] {
            assert!(is_reserved_lock(format!("{RESERVED}{name}").as_bytes()));
        }
    }

    #[test]
    fn escaping_is_reversible() {
        for name in ["a/b", "a%2Fb", "%25/%"] {
            assert_eq!(check_segment(&escape(name)), Ok(()));
            assert_eq!(unescape(&escape(name)), name);
        }
    }
}
