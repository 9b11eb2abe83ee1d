//! Parsers for Go's syntax of booleans, integers and durations, which the flags of etcd and etcdctl use.
//!
//! Each program words its own errors.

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
    /// The text is malformed or negative.
    Invalid,
    /// The duration exceeds Go's maximum of 292 years.
    TooLong,
    /// A number has no unit.
    MissingUnit,
    /// The unit is not supported.
    UnknownUnit(&'a str),
}

/// Parses a non-negative duration: `1h30m` or `1.5s` as in Go, and also `14d`, `1 hour 30 min` or ISO 8601's `PT1H30M`.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError<'_>> {
    use DurationError::{Invalid, TooLong};
    let text = text.trim();
    let nanos = match text.strip_prefix('+').unwrap_or(text) {
        "" | "P" | "PT" => return Err(Invalid),
        "0" => 0,
        text => match text.strip_prefix('P') {
            Some(iso) => {
                let (date, time) = iso.split_once('T').unwrap_or((iso, ""));
                sum_nanos(date, false)? + sum_nanos(time, true)?
            }
            None => sum_nanos(text, false)?,
        },
    };
    // Go stores a duration as signed 64-bit nanoseconds.
    let nanos = i64::try_from(nanos).map_err(|_| TooLong)?;
    Ok(Duration::from_nanos(nanos.unsigned_abs()))
}

/// Adds up numbers with units. `M` could mean months, except after the `T` of ISO 8601.
fn sum_nanos(mut rest: &str, is_iso_time: bool) -> Result<u128, DurationError<'_>> {
    use DurationError::{Invalid, MissingUnit, UnknownUnit};
    const SECOND: u128 = 1_000_000_000;
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut nanos: u128 = 0;
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c)).ok_or(MissingUnit)?);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
            return Err(Invalid);
        }
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let unit = unit.trim();
        let mut scale = match unit.to_ascii_lowercase().as_str() {
            "" => return Err(MissingUnit),
            "m" if unit == "M" && !is_iso_time => return Err(UnknownUnit(unit)),
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" | "msec" | "millisecond" | "milliseconds" => 1_000_000,
            "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
            "m" | "min" | "mins" | "minute" | "minutes" => 60 * SECOND,
            "h" | "hr" | "hrs" | "hour" | "hours" => 3600 * SECOND,
            "d" | "day" | "days" => 86_400 * SECOND,
            "w" | "week" | "weeks" => 7 * 86_400 * SECOND,
            _ => return Err(UnknownUnit(unit)),
        };
        if !whole.is_empty() {
            nanos += u128::from(whole.parse().unwrap_or(u64::MAX)) * scale;
        }
        for digit in fraction.bytes() {
            scale /= 10;
            nanos += u128::from(digit - b'0') * scale;
        }
        // Keeps the sum from overflowing.
        nanos = nanos.min(u64::MAX.into());
        rest = tail;
    }
    Ok(nanos)
}
