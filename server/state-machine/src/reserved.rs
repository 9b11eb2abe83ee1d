//! The key space that recipes reserve, and the keys in it that refer to a hold stored elsewhere.
//!
//! | Key under `baton.recipes/` | Meaning |
//! | --- | --- |
//! | `release-requests/<name>/<lease>` | The holder is asked to release `<name>` |
//! | `taken-over/<key>` | Another call has resumed the hold of `<key>` |
//! | `candidates/<escaped election>/<priority>/<lease>` | A candidate waits to lead |

use bytes::Bytes;

use crate::hex;

/// Prefix of all reserved keys.
pub const RESERVED: &str = "baton.recipes/";

const RELEASE_REQUESTS: &str = "release-requests/";
const TAKEN_OVER: &str = "taken-over/";
const CANDIDATES: &str = "candidates/";

/// Returns the key that asks the holder with this lease to release `name`.
pub fn release_request(name: &str, lease: i64) -> Bytes {
    format!("{RESERVED}{RELEASE_REQUESTS}{name}/{}", hex(lease)).into()
}

/// Returns the key that marks the hold of `key` as resumed by another call.
pub fn taken_over(key: &Bytes) -> Bytes {
    [RESERVED.as_bytes(), TAKEN_OVER.as_bytes(), key]
        .concat()
        .into()
}

/// Whether `key` is a marker: a message about a hold that is attached to the holder's lease without the holder's consent.
pub fn is_marker(key: &[u8]) -> bool {
    marked(key).is_some()
}

/// Returns the directory of an election's candidates, without a trailing slash.
pub fn candidates(election: &str) -> String {
    let name = election.replace('%', "%25").replace('/', "%2F");
    format!("{RESERVED}{CANDIDATES}{name}")
}

/// Splits a key under [`candidates`] into the election's name and the rest of the key.
pub fn split_candidate(key: &[u8]) -> Option<(String, &[u8])> {
    let key = below(key, CANDIDATES)?;
    let slash = key.iter().position(|byte| *byte == b'/')?;
    let name = str::from_utf8(&key[..slash]).ok()?;
    let name = name.replace("%2F", "/").replace("%25", "%");
    Some((name, &key[slash + 1..]))
}

/// Returns the key of the hold that a marker or a candidate's key refers to.
pub(crate) fn hold_of(key: &[u8]) -> Option<Bytes> {
    if let Some(hold) = marked(key) {
        return Some(Bytes::copy_from_slice(hold));
    }
    let (election, rest) = split_candidate(key)?;
    let lease = rest.rsplit(|byte| *byte == b'/').next()?;
    Some([election.as_bytes(), b"/", lease].concat().into())
}

fn marked(key: &[u8]) -> Option<&[u8]> {
    below(key, RELEASE_REQUESTS).or_else(|| below(key, TAKEN_OVER))
}

fn below<'a>(key: &'a [u8], directory: &str) -> Option<&'a [u8]> {
    key.strip_prefix(RESERVED.as_bytes())?
        .strip_prefix(directory.as_bytes())
}
