//! Parsers for Go's syntax of booleans, integers and durations, which the flags of etcd and etcdctl use.
//!
//! Each program words its own errors.

use std::num::IntErrorKind;
use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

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

/// The reason why a duration is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DurationError {
    /// The text is malformed or negative.
    Invalid,
    /// The duration exceeds Go's maximum of 292 years.
    TooLong,
}

/// Parses a non-negative duration: `1h30m` or `1.5s` as in Go, and also `14d`, `1 hour 30 min` or ISO 8601's `PT1H30M`.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    use DurationError::{Invalid, TooLong};
    let span = match text.trim() {
        // Go needs no unit for zero, and no digit before the point.
        "0" => Ok(Span::new()),
        text if text.starts_with('.') => format!("0{text}").parse(),
        // jiff would read `1,500ms` as 1.5 ms.
        text if text.contains(',') => return Err(Invalid),
        text => text.parse(),
    };
    let duration = span
        .and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()))
        .and_then(Duration::try_from)
        .map_err(|_| Invalid)?;
    // Go stores a duration as signed 64-bit nanoseconds.
    i64::try_from(duration.as_nanos()).map_err(|_| TooLong)?;
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_gos_spellings_and_the_documented_ones() {
        for (text, ms) in [
            ("0", 0),
            ("100ms", 100),
            ("1h2m3s", 3_723_000),
            ("1.5h", 5_400_000),
            (".5s", 500),
            ("+1s", 1000),
            ("2000us", 2),
            ("2000µs", 2),
            ("14d", 14 * 86_400_000),
            ("2w", 14 * 86_400_000),
            (" 1 hour 30 min ", 5_400_000),
            ("PT1H30M", 5_400_000),
            ("P1DT12H", 36 * 3_600_000),
        ] {
            assert_eq!(
                parse_duration(text),
                Ok(Duration::from_millis(ms)),
                "{text}"
            );
        }
    }

    #[test]
    fn a_malformed_negative_or_ambiguous_duration_is_rejected() {
        for text in [
            "", "10", "s", "PT", "1m5", "1.2.3s", "-1s", "1h ago", "1,500ms", "1M", "P1M", "1mo",
            "1y",
        ] {
            assert_eq!(parse_duration(text), Err(DurationError::Invalid), "{text}");
        }
    }

    #[test]
    fn a_duration_is_limited_to_gos_maximum() {
        assert!(parse_duration("2562047h47m16.854775807s").is_ok());
        let longer = parse_duration("2562047h47m16.854775808s");
        assert_eq!(longer, Err(DurationError::TooLong));
    }
}
