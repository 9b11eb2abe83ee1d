//! Types of flag values and their parsers: Go's syntax, plus units for sizes and times.

use std::time::Duration;

use baton_cli_common::{go_syntax, size};
pub(super) use go_syntax::parse_bool;

/// The type of a flag value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Any string.
    Text,
    /// `true`, `false`, `1`, `0`, `t`, `f` and their capitals; the flag alone means `true`.
    Bool,
    /// An integer.
    Int,
    /// A non-negative integer.
    Uint,
    /// An integer number of milliseconds, or a duration of whole milliseconds.
    Millis,
    /// A non-negative integer number of seconds, or a duration of whole seconds.
    Seconds,
    /// A number of bytes, optionally with a unit: `8GB`, `8GiB`, `512M`.
    Bytes,
    /// `1h30m`, `100ms`, `0`.
    Duration,
    /// One of these words, or empty for the default.
    OneOf(&'static [&'static str]),
}

/// Checks that `text` is a valid value of `kind`.
pub(super) fn check(kind: Kind, text: &str) -> Result<(), String> {
    let fits = match kind {
        Kind::Text => true,
        Kind::Bool => parse_bool(text).is_some(),
        Kind::Int => parse_int(text).is_some(),
        Kind::Uint => parse_int(text).is_some_and(|n| n >= 0),
        Kind::Millis if parse_number(kind, text).is_none() => {
            return Err("expected a number of milliseconds, such as 100 or 100ms".to_owned());
        }
        Kind::Seconds if parse_number(kind, text).is_none_or(|n| n < 0) => {
            return Err("parse error: expected whole seconds, such as 300 or 5m".to_owned());
        }
        Kind::Bytes if parse_int(text).is_none() => {
            return size::parse(text).map(drop).map_err(str::to_owned);
        }
        Kind::Duration if parse_duration(text).is_none() => {
            return Err(
                "parse error: expected a duration with a unit, such as 30s or 10m".to_owned(),
            );
        }
        Kind::Millis | Kind::Seconds | Kind::Bytes | Kind::Duration => true,
        Kind::OneOf(words) if words.contains(&text) || text.is_empty() => true,
        Kind::OneOf(words) => return Err(format!("must be one of {}", words.join(", "))),
    };
    if fits {
        Ok(())
    } else {
        Err("parse error".to_owned())
    }
}

/// Parses an integer. Unlike in Go, a leading zero does not make it octal.
pub(super) fn parse_int(text: &str) -> Option<i128> {
    go_syntax::parse_int(text, 10).ok()
}

/// Parses an integer, or a value with a unit if `kind` allows one.
pub(super) fn parse_number(kind: Kind, text: &str) -> Option<i128> {
    parse_int(text).or_else(|| match kind {
        Kind::Millis => {
            let duration = parse_duration(text)?;
            let millis = duration.as_millis();
            let is_whole = Duration::from_millis(u64::try_from(millis).ok()?) == duration;
            i128::try_from(millis).ok().filter(|_| is_whole)
        }
        Kind::Seconds => parse_duration(text)
            .filter(|duration| duration.subsec_nanos() == 0)
            .map(|duration| i128::from(duration.as_secs())),
        Kind::Bytes => size::parse(text).ok().map(i128::from),
        _ => None,
    })
}

pub(super) fn parse_duration(text: &str) -> Option<Duration> {
    go_syntax::parse_duration(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_accept_a_unit_suffix() {
        for (kind, text, number) in [
            (Kind::Millis, "100", Some(100)),
            (Kind::Millis, "100ms", Some(100)),
            (Kind::Millis, "1.5s", Some(1500)),
            (Kind::Millis, "1us", None),
            (Kind::Seconds, "300", Some(300)),
            (Kind::Seconds, "5m", Some(300)),
            (Kind::Seconds, "500ms", None),
            (Kind::Bytes, "1.5GB", Some(1_500_000_000)),
            (Kind::Bytes, "8GiB", Some(8 << 30)),
            (Kind::Bytes, "-1", Some(-1)),
            (Kind::Bytes, "8XB", None),
            (Kind::Uint, "8GB", None),
        ] {
            assert_eq!(parse_number(kind, text), number, "{text}");
        }
    }

    #[test]
    fn numbers_take_go_prefixes_and_nothing_else() {
        for (text, number) in [
            ("12", Some(12)),
            ("-1", Some(-1)),
            ("0x10", Some(16)),
            ("010", Some(10)),
            ("18446744073709551615", Some(i128::from(u64::MAX))),
            ("", None),
            ("1e3", None),
            ("1 ", None),
            ("--1", None),
            ("é1", None),
        ] {
            assert_eq!(parse_int(text), number, "{text}");
        }
    }
}
