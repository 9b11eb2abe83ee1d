//! One module per command group, with its arguments and implementation, plus shared argument parsers.

pub mod alarm;
pub mod auth;
pub mod barrier;
pub mod check;
pub mod cluster;
pub mod completion;
pub mod counter;
pub mod debug;
pub mod elect;
pub mod endpoint;
mod fence;
pub mod follow;
pub mod group;
pub mod guard;
pub mod history;
mod hold;
pub mod input;
pub mod inspect;
pub mod kv;
pub mod latch;
pub mod lease;
pub mod lock;
pub mod maintenance;
pub mod man;
pub mod member;
pub mod mirror;
pub mod once;
mod presence;
mod probe;
pub mod queue;
pub mod quota;
pub mod rate;
mod replace;
pub mod run;
pub mod schedule;
mod script;
pub mod semaphore;
pub mod service;
mod session;
pub mod shard;
pub mod snapshot;
mod stray;
mod terminations;
pub mod timeout;
pub mod txn;
pub mod verbs;
pub mod version;
pub mod watch;
pub mod why;

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use bytes::Bytes;
use rand::distr::{Alphanumeric, SampleString};

use crate::error::{BAD_FEATURE, Failure, Result};
use crate::go;

/// Returns the bytes of an argument, which need not be UTF-8.
fn bytes(argument: &OsStr) -> Bytes {
    Bytes::copy_from_slice(argument.as_bytes())
}

fn argument(bytes: Vec<u8>) -> OsString {
    OsString::from_vec(bytes)
}

/// Returns an argument that must be UTF-8.
fn text(argument: &OsStr) -> Result<&str> {
    argument.to_str().ok_or_else(|| {
        Failure::arguments(format!("{} is not UTF-8", go::quote(argument.as_bytes())))
    })
}

/// Parses the name of a member or an application, which also names its directory.
fn plain_name(name: &str) -> std::result::Result<String, &'static str> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    let is_valid =
        name.starts_with(char::is_alphanumeric) && name.chars().all(is_plain) && name.len() <= 63;
    is_valid.then(|| name.to_owned()).ok_or(
"a name must start with a letter or digit, and have at most 63 letters, digits, dots, hyphens and underscores")
}

/// Returns 190 random bits, as text that needs no quoting.
#[allow(clippy::disallowed_methods, reason = "secrets must be unpredictable")]
fn random_secret() -> String {
    Alphanumeric.sample_string(&mut rand::rng(), 32)
}

/// Returns whether the server rejected a request with the message `text`.
fn is_refused_as(error: &baton_client::Error, text: &str) -> bool {
    error
        .refusal()
        .is_some_and(|refusal| refusal.message == text)
}

/// Replaces an empty range start with `\0`, because the API rejects empty keys.
fn range_start(key: Bytes) -> Bytes {
    if key.is_empty() {
        Bytes::from_static(b"\0")
    } else {
        key
    }
}

/// Parses `--consistency`.
fn is_serializable(consistency: &str) -> Result<bool> {
    match consistency {
        "s" => Ok(true),
        "l" => Ok(false),
        other => Err(Failure::new(
            BAD_FEATURE,
            format!("unknown consistency flag {}", go::quote(other.as_bytes())),
        )),
    }
}

/// Parses the ID of a lease or a session, with etcdctl's error.
fn parse_id(text: &str) -> std::result::Result<i64, String> {
    baton_cli_common::session_id::parse(text).map_or_else(|| go::parse_int(text, 16), Ok)
}

/// Parses the lease ID of a `lease` command.
fn lease_id(argument: &OsStr) -> Result<i64> {
    parse_id(text(argument)?).map_err(|error| {
        Failure::arguments(format!("bad lease ID arg ({error}), expecting ID in Hex"))
    })
}

/// Splits a line into plain, single-quoted and double-quoted words. Fails on an invalid escape in double quotes.
fn words(line: &str) -> std::result::Result<Vec<OsString>, String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        match first {
            '"' if closing_quote(rest).is_some() => {
                let (word, after) = go::unquote(rest).ok_or("invalid syntax")?;
                words.push(argument(word));
                rest = after;
            }
            '\'' if rest[1..].contains('\'') => {
                let (word, after) = rest[1..].split_once('\'').ok_or("invalid syntax")?;
                words.push(word.into());
                rest = after;
            }
            // Skip an unmatched quote.
            '"' | '\'' => rest = &rest[1..],
            _ => {
                let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
                words.push(rest[..end].into());
                rest = &rest[end..];
            }
        }
        rest = rest.trim_start();
    }
    Ok(words)
}

/// Returns the offset of the double quote that closes the one at the start of `text`.
fn closing_quote(text: &str) -> Option<usize> {
    let mut escaped = false;
    for (at, byte) in text.bytes().enumerate().skip(1) {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => return Some(at),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use baton_test_cluster::inputs::inputs;

    use super::*;

    #[test]
    fn a_line_is_split_into_plain_and_quoted_words() {
        let words = |line| words(line).expect("words");
        assert_eq!(words(r#"put key1 "a b\n""#), ["put", "key1", "a b\n"]);
        assert_eq!(
            words("  get 'a  b'  --prefix "),
            ["get", "a  b", "--prefix"]
        );
        assert_eq!(words("k -- v\"w"), ["k", "--", "v\"w"]);
        assert!(words("  ").is_empty());
    }

    #[test]
    fn quoted_words_round_trip() {
        let samples: [&[u8]; 3] = [b"put 'a  b' \"c\\\"\" -- d", b"\xff\0\\", b" \"' "];
        for input in inputs(&samples, 5_000) {
            let given: Vec<_> = input.split(|byte| *byte == b' ').collect();
            let line: Vec<_> = given.iter().map(|word| go::quote(word)).collect();
            let read = words(&line.join(" ")).expect("words");
            assert!(read.iter().map(|word| word.as_bytes()).eq(given));
            // Arbitrary input must parse or fail without panicking.
            let _ = words(&String::from_utf8_lossy(&input));
        }
    }

    #[test]
    fn an_invalid_escape_is_rejected() {
        assert!(words(r#"put k "\q""#).is_err());
    }
}
