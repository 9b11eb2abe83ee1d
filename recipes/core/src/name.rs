//! Validation and escaping of recipe names.
//!
//! | Name of | Rules |
//! | --- | --- |
//! | Lock, election | [`check_wait_queue`] |
//! | Service, group | [`check_path`], not [`is_reserved`] |
//! | Barrier | not empty, not [`is_reserved`] |
//! | Queue, semaphore, counter, latch, once, member | [`check_segment`] |
//!
//! Each interface words its own errors.

use crate::{RESERVED, run_once};

/// The segment under which the readers of a lock wait. `+` sorts before `-` and the digits, so all exclusive waiters form one range.
pub const READERS: &str = "+readers";

/// The segment under which a session's further exclusive holds wait. It sorts after [`READERS`].
pub const WRITERS: &str = "+writers";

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
    check(name.as_bytes(), name.contains('/'))
}

/// Validates a name that becomes the directory of its keys, `<name>/`.
///
/// # Errors
/// The name is empty, or ends with `/`, which would put its keys in the directory of another name.
pub fn check_path(name: &str) -> Result<(), NameError> {
    check(name.as_bytes(), name.ends_with('/'))
}

fn check(name: &[u8], has_bad_slash: bool) -> Result<(), NameError> {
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

/// A recipe whose name is the directory of a wait queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipe {
    /// An exclusive or shared lock.
    Lock,
    /// An election.
    Election,
}

/// A way to acquire. Each accepts the names that its first release accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interface {
    /// etcd's lock and election services.
    Etcd,
    /// `Hold`, and the other RPCs of `baton.v1` that name a lock or an election.
    Rpc,
    /// `Acquire`.
    Session,
    /// The Rust library and `batonctl`.
    Library,
}

/// The rule that the name of a lock or an election breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitQueueNameError {
    /// The name is not a valid [path](check_path).
    Path(NameError),
    /// The name contains NUL.
    Nul,
    /// The name [is reserved](is_reserved).
    Reserved,
    /// The name has this segment, so its keys would look like the numbered waiters of another lock.
    WaiterSegment(&'static str),
}

/// Validates the name of a lock or an election.
///
/// # Errors
/// The name breaks a rule of `interface`.
pub fn check_wait_queue(
    name: &[u8],
    recipe: Recipe,
    interface: Interface,
) -> Result<(), WaitQueueNameError> {
    if interface == Interface::Library && name.contains(&0) {
        return Err(WaitQueueNameError::Nul);
    }
    // Clients without the library acquire the lock of a run-once task by name.
    let may_name_task = recipe == Recipe::Lock && interface != Interface::Library;
    if is_reserved(name) && !(may_name_task && run_once::is_lock(name)) {
        return Err(WaitQueueNameError::Reserved);
    }
    if interface != Interface::Etcd {
        check(name, name.ends_with(b"/")).map_err(WaitQueueNameError::Path)?;
    }
    // A session reads its holds back from their keys.
    if interface == Interface::Session {
        let mut segments = name.split(|byte| *byte == b'/');
        let as_reserved = |segment| {
            [READERS, WRITERS]
                .into_iter()
                .find(|it| it.as_bytes() == segment)
        };
        if let Some(segment) = segments.find_map(as_reserved) {
            return Err(WaitQueueNameError::WaiterSegment(segment));
        }
    }
    Ok(())
}

/// Percent-encodes `%` and `/`, which turns a path into one segment.
pub fn escape(name: &str) -> String {
    name.replace('%', "%25").replace('/', "%2F")
}

/// Reverses [`escape`].
pub fn unescape(segment: &str) -> String {
    segment.replace("%2F", "/").replace("%25", "%")
}

/// Builds a name that is valid for every recipe. Different `parts` give independent names.
pub fn of_parts(parts: impl IntoIterator<Item: AsRef<[u8]>>) -> String {
    let parts = Vec::from_iter(parts.into_iter().map(|it| escape_part(it.as_ref())));
    let name = parts.join(":");
    match name.strip_prefix('-') {
        Some(rest) => format!("%2D{rest}"),
        None if is_reserved(name.as_bytes()) => name.replace('.', "%2E"),
        None => name,
    }
}

fn escape_part(part: &[u8]) -> String {
    let encode = |byte: &u8| format!("%{byte:02X}");
    let mut escaped = String::from(if part.is_empty() { "%" } else { "" });
    for chunk in part.utf8_chunks() {
        for character in chunk.valid().chars() {
            match u8::try_from(character) {
                Ok(byte @ (..b' ' | b'%' | b'/' | b':' | b'+')) => escaped += &encode(&byte),
                _ => escaped.push(character),
            }
        }
        escaped.extend(chunk.invalid().iter().map(encode));
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_escaped_and_joined() {
        assert_eq!(of_parts(["page", "a://b/"]), "page:a%3A%2F%2Fb%2F");
        assert_eq!(of_parts(["", "%+\n größe"]), "%:%25%2B%0A größe");
        assert_eq!(of_parts(["-1", "-2"]), "%2D1:-2");
        assert_eq!(of_parts([b"a\xff"]), "a%FF");
        assert_eq!(of_parts(["baton.recipes"]), "baton%2Erecipes");
    }

    #[test]
    fn only_the_reserved_directory_and_names_under_it_are_reserved() {
        assert!(is_reserved(b"baton.recipes") && is_reserved(b"baton.recipes/a"));
        assert!(!is_reserved(b"baton.recipesque") && !is_reserved(b"baton"));
    }

    #[test]
    fn the_lock_of_a_once_is_the_only_allowed_reserved_lock() {
        let check = |name: &str| {
            let name = format!("{RESERVED}{name}");
            check_wait_queue(name.as_bytes(), Recipe::Lock, Interface::Rpc)
        };
        assert_eq!(check("once/a/line"), Ok(()));
        for name in ["once//line", "once/a/b/line", "queue/a/line"] {
            assert_eq!(check(name), Err(WaitQueueNameError::Reserved));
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
