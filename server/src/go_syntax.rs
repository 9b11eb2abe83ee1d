//! Parsers for Go's syntax of booleans, integers and durations, which the flags of etcd and etcdctl use.
//!
//! `batond` and `batonctl` both compile this file (`ctl/src/go_syntax.rs` is a symlink), so that no published library has
//! to export it. Each words its own errors.

use std::num::IntErrorKind;
use std::time::Duration;

/// Parses a boolean like `strconv.ParseBool`.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Parses a signed integer with an optional `0x`, `0o` or `0b` prefix. The result covers both `int64` and `uint64`.
///
/// A number such as `014` is read in `leading_zero_radix`, which is 8 in Go.
pub fn parse_int(text: &str, leading_zero_radix: u32) -> Result<i128, IntErrorKind> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', b'o' | b'O', ..] => (8, &unsigned[2..]),
        [b'0', b'b' | b'B', ..] => (2, &unsigned[2..]),
        [b'0', ..] => (leading_zero_radix, unsigned),
        _ => (10, unsigned),
    };
    // `from_str_radix` would accept a second sign.
    if digits.starts_with('+') {
        return Err(IntErrorKind::InvalidDigit);
    }
    let magnitude = u64::from_str_radix(digits, radix).map_err(|error| *error.kind())?;
    Ok(sign * i128::from(magnitude))
}

/// The errors of `time.ParseDuration`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DurationError<'a> {
    /// The text is malformed, negative or out of range.
    Invalid,
    MissingUnit,
    UnknownUnit(&'a str),
}

/// Parses a duration such as `1h30m` or `1.5s` like `time.ParseDuration`, but rejects negative values.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError<'_>> {
    use DurationError::{Invalid, MissingUnit, UnknownUnit};
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    match rest {
        "" => return Err(Invalid),
        "0" => return Ok(Duration::ZERO),
        _ => {}
    }
    let mut nanos: u128 = 0;
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c)).ok_or(MissingUnit)?);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
            return Err(Invalid);
        }
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let mut scale: u128 = match unit {
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            _ => return Err(UnknownUnit(unit)),
        };
        if !whole.is_empty() {
            nanos += u128::from(whole.parse::<u64>().map_err(|_| Invalid)?) * scale;
        }
        for digit in fraction.bytes() {
            scale /= 10;
            nanos += u128::from(digit - b'0') * scale;
        }
        rest = tail;
    }
    // Go stores a duration as signed 64-bit nanoseconds.
    let nanos = i64::try_from(nanos).map_err(|_| Invalid)?;
    Ok(Duration::from_nanos(nanos.unsigned_abs()))
}
