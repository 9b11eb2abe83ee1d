//! Go's formats and error texts for numbers, durations and quoted strings, which scripts written for etcdctl rely on.

use std::fmt::Write as _;
use std::num::IntErrorKind;
use std::time::Duration;

use baton_cli_common::go_syntax::{self as syntax, DurationError};

/// Parses an integer, with the error texts of `strconv.ParseInt`.
pub fn parse_int(text: &str, base: u32) -> Result<i64, String> {
    i64::from_str_radix(text, base).map_err(|error| number_error("ParseInt", text, *error.kind()))
}

/// Parses an integer, with the error texts of `strconv.ParseUint`.
pub fn parse_uint(text: &str, base: u32) -> Result<u64, String> {
    let plain = !text.starts_with('+');
    u64::from_str_radix(if plain { text } else { "" }, base)
        .map_err(|error| number_error("ParseUint", text, *error.kind()))
}

fn number_error(function: &str, text: &str, kind: IntErrorKind) -> String {
    let why = match kind {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => "value out of range",
        _ => "invalid syntax",
    };
    format!(
        "strconv.{function}: parsing {}: {why}",
        quote(text.as_bytes())
    )
}

/// Parses an integer flag, whose prefix gives the base: `12`, `0xc`, `0o14`, `014`, `0b1100`.
pub fn int_flag(text: &str) -> Result<i64, String> {
    syntax::parse_int(text, 8)
        .and_then(|number| i64::try_from(number).map_err(|_| IntErrorKind::PosOverflow))
        .map_err(|kind| number_error("ParseInt", text, kind))
}

/// Parses a flag that is a size or a count.
pub fn size_flag(text: &str) -> Result<usize, String> {
    let number = parse_uint(text, 10)?;
    usize::try_from(number).map_err(|error| error.to_string())
}

/// Parses a boolean, with the error text of `strconv.ParseBool`.
pub fn parse_bool(text: &str) -> Result<bool, String> {
    syntax::parse_bool(text)
        .ok_or_else(|| number_error("ParseBool", text, IntErrorKind::InvalidDigit))
}

/// Parses every duration of the command line: a number of seconds, or numbers with units. Errors start with Go's text.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    if text.starts_with('-') {
        return Err("must not be negative".to_owned());
    }
    // Go's maximum. Scripts write a huge number for "forever".
    let forever = Duration::from_nanos(i64::MAX.unsigned_abs());
    if text.bytes().all(|it| it.is_ascii_digit() || it == b'.')
        && let Ok(seconds) = text.parse()
    {
        return Ok(Duration::try_from_secs_f64(seconds).map_or(forever, |it| it.min(forever)));
    }
    match syntax::parse_duration(text) {
        Ok(duration) => Ok(duration),
        Err(DurationError::TooLong) => Ok(forever),
        Err(DurationError::Invalid) => Err(format!(
            "time: invalid duration {}: expected a number of seconds or a duration such as 500ms, 1m30s, 2h or 14d",
            quote(text.as_bytes())
        )),
    }
}

/// Formats a duration like Go's `Duration.String`: `1.059569ms`, `2m0.5s`.
pub fn duration(time: Duration) -> String {
    const SECOND: u128 = 1_000_000_000;
    let decimal = |nanos: u128, unit: u128| {
        let width = unit.ilog10() as usize;
        let text = format!("{}.{:0width$}", nanos / unit, nanos % unit);
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    };
    match time.as_nanos() {
        0 => "0s".to_owned(),
        nanos @ 1..1_000 => format!("{nanos}ns"),
        nanos @ 1_000..1_000_000 => format!("{}µs", decimal(nanos, 1_000)),
        nanos @ 1_000_000..SECOND => format!("{}ms", decimal(nanos, 1_000_000)),
        nanos => {
            let seconds = decimal(nanos % (60 * SECOND), SECOND);
            match (time.as_secs() / 3600, time.as_secs() / 60 % 60) {
                (0, 0) => format!("{seconds}s"),
                (0, minutes) => format!("{minutes}m{seconds}s"),
                (hours, minutes) => format!("{hours}h{minutes}m{seconds}s"),
            }
        }
    }
}

/// Rounds down to 100 ms, for durations in messages.
pub fn rounded(time: Duration) -> Duration {
    Duration::from_millis(u64::try_from(time.as_millis()).unwrap_or(u64::MAX) / 100 * 100)
}

/// Formats a size in SI units: `20 kB`, `2.1 GB`.
#[expect(
    clippy::cast_precision_loss,
    reason = "only two digits are shown, far fewer than are exact"
)]
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if count < 10 {
        return format!("{count} B");
    }
    let mut unit = 0;
    let mut size = count as f64;
    while size >= 1000.0 && unit + 1 < UNITS.len() {
        size /= 1000.0;
        unit += 1;
    }
    let size = (size * 10.0 + 0.5).floor() / 10.0;
    if size < 10.0 {
        format!("{size:.1} {}", UNITS[unit])
    } else {
        format!("{size:.0} {}", UNITS[unit])
    }
}

/// Quotes and escapes bytes like Go's `%q`.
pub fn quote(bytes: &[u8]) -> String {
    let mut quoted = String::with_capacity(bytes.len() + 2);
    quoted.push('"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' => quoted.push_str("\\\""),
                '\\' => quoted.push_str("\\\\"),
                '\x07' => quoted.push_str("\\a"),
                '\x08' => quoted.push_str("\\b"),
                '\x0c' => quoted.push_str("\\f"),
                '\n' => quoted.push_str("\\n"),
                '\r' => quoted.push_str("\\r"),
                '\t' => quoted.push_str("\\t"),
                '\x0b' => quoted.push_str("\\v"),
                c if is_printable(c) => quoted.push(c),
                c if c < ' ' || c == '\x7f' => {
                    let _ = write!(quoted, "\\x{:02x}", u32::from(c));
                }
                c if c <= '\u{ffff}' => {
                    let _ = write!(quoted, "\\u{:04x}", u32::from(c));
                }
                c => {
                    let _ = write!(quoted, "\\U{:08x}", u32::from(c));
                }
            }
        }
        for byte in chunk.invalid() {
            let _ = write!(quoted, "\\x{byte:02x}");
        }
    }
    quoted.push('"');
    quoted
}

/// Returns whether `c` needs no escape; Rust and Go agree on this. The leading letter makes combining marks printable.
fn is_printable(c: char) -> bool {
    let mut text = String::from("a");
    text.push(c);
    c == '\'' || text.escape_debug().skip(1).eq([c])
}

/// Parses a double-quoted string at the start of `text`. Returns its bytes and the remaining text.
pub fn unquote(text: &str) -> Option<(Vec<u8>, &str)> {
    let mut rest = text.strip_prefix('"')?;
    let mut unquoted = Vec::new();
    loop {
        let c = rest.chars().next()?;
        rest = &rest[c.len_utf8()..];
        match c {
            '"' => return Some((unquoted, rest)),
            '\n' => return None,
            '\\' => {
                let escape = rest.chars().next()?;
                rest = &rest[escape.len_utf8()..];
                if let Some(index) = "abfnrtv\\\"".find(escape) {
                    unquoted.push(b"\x07\x08\x0c\n\r\t\x0b\\\""[index]);
                    continue;
                }
                let digits = match escape {
                    'x' => 2,
                    'u' => 4,
                    'U' => 8,
                    '0'..='7' => {
                        let octal = hex_prefix(rest, 2)?;
                        let value = u32::from_str_radix(&format!("{escape}{octal}"), 8).ok()?;
                        unquoted.push(u8::try_from(value).ok()?);
                        rest = &rest[2..];
                        continue;
                    }
                    _ => return None,
                };
                let hex = hex_prefix(rest, digits)?;
                let value = u32::from_str_radix(hex, 16).ok()?;
                rest = &rest[digits..];
                if digits == 2 {
                    unquoted.push(u8::try_from(value).ok()?);
                } else {
                    let c = char::from_u32(value)?;
                    unquoted.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                }
            }
            c => unquoted.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
}

/// Returns the first `count` characters if they are all hex digits.
fn hex_prefix(text: &str, count: usize) -> Option<&str> {
    let digits = text.get(..count)?;
    digits
        .bytes()
        .all(|byte| byte.is_ascii_hexdigit())
        .then_some(digits)
}

/// Checks round-trip properties of arbitrary input. Called by a test and by a target in `tools/fuzz/`.
#[cfg(any(test, fuzzing))]
pub fn fuzz(input: &[u8]) {
    assert_eq!(unquote(&quote(input)), Some((input.to_vec(), "")));
    let text = String::from_utf8_lossy(input);
    if let Some((read, rest)) = unquote(&text) {
        assert!(read.len() + rest.len() + 2 <= text.len());
    }
    if let Ok(time) = parse_duration(&text) {
        assert!(i64::try_from(time.as_nanos()).is_ok());
        assert_eq!(parse_duration(&duration(time)), Ok(time));
    }
    if let Ok(number) = int_flag(&text) {
        assert_eq!(int_flag(&number.to_string()), Ok(number));
    }
}

#[cfg(test)]
mod tests {
    use baton_test_cluster::inputs::inputs;

    use super::*;

    #[test]
    fn parsed_values_round_trip() {
        let samples: [&[u8]; 9] = [
            br#""a\"\x00\377\u00e9\U0001F600" b"#,
            "\u{301}\u{a0}\u{1f600}\u{fffe}".as_bytes(),
            b"2562047h47m16.854775807s",
            b"1.5h7us12ns.5ms",
            "3\u{b5}s".as_bytes(),
            b"-0x8000000000000000",
            b"0b101",
            b"P1W2DT3H4M",
            b"2 days 1 min",
        ];
        for input in inputs(&samples, 5_000) {
            fuzz(&input);
        }
    }

    #[test]
    fn durations_are_read_and_written_as_go_does() {
        for (text, written) in [
            ("5s", "5s"),
            ("1m30s", "1m30s"),
            ("90s", "1m30s"),
            ("1.5h", "1h30m0s"),
            ("250ms", "250ms"),
            ("1.059569ms", "1.059569ms"),
            ("2m0.5s", "2m0.5s"),
            ("12us", "12µs"),
            ("0", "0s"),
        ] {
            let time = parse_duration(text).expect("a duration");
            assert_eq!(duration(time), written, "{text}");
        }
    }

    #[test]
    fn every_spelling_of_a_duration_has_the_same_value() {
        for text in [
            "129600",
            "1d12h",
            " 1 day 12 hours ",
            "2160min",
            "P1DT12H",
            "PT2160M",
        ] {
            assert_eq!(
                parse_duration(text),
                Ok(Duration::from_secs(129_600)),
                "{text}"
            );
        }
    }

    #[test]
    fn a_bare_number_is_in_seconds_up_to_gos_maximum() {
        for (text, nanos) in [
            (".5", 500_000_000),
            ("0.30000000000000004", 300_000_000),
            ("99999999999999999999", i64::MAX.unsigned_abs()),
        ] {
            assert_eq!(
                parse_duration(text),
                Ok(Duration::from_nanos(nanos)),
                "{text}"
            );
        }
    }

    #[test]
    fn an_invalid_duration_produces_gos_error() {
        for text in ["foo", "", "PT", "1m5", "1 5s", "1,5h", "1M", "P1M"] {
            let error = parse_duration(text).expect_err("no duration");
            let start = format!("time: invalid duration {text:?}");
            assert!(error.starts_with(&start), "{error}");
        }
    }

    #[test]
    fn invalid_numbers_produce_gos_errors() {
        let refusal = |text| parse_int(text, 16).expect_err("no number");
        assert_eq!(
            refusal("zz"),
            r#"strconv.ParseInt: parsing "zz": invalid syntax"#
        );
        assert_eq!(
            refusal("ffffffffffffffffff"),
            r#"strconv.ParseInt: parsing "ffffffffffffffffff": value out of range"#
        );
        assert_eq!(parse_int("-5", 16), Ok(-5));
        for (text, number) in [
            ("12", 12),
            ("0xC", 12),
            ("-0b1100", -12),
            ("014", 12),
            ("0o14", 12),
            ("0", 0),
        ] {
            assert_eq!(int_flag(text), Ok(number), "{text}");
        }
        for text in ["", "0x", "0x-1", "09", "1e3"] {
            let refusal = int_flag(text).expect_err("no number");
            assert!(refusal.contains(&format!("parsing {text:?}")), "{refusal}");
        }
        assert!(parse_uint("+5", 16).is_err() && parse_uint("-5", 16).is_err());
    }

    #[test]
    fn quoted_bytes_round_trip() {
        let all: Vec<u8> = (0..=255).collect();
        for bytes in [
            &all[..],
            "a\"b\\c\n é \u{301}\u{a0}\u{1f600}\u{fffe}".as_bytes(),
        ] {
            let quoted = quote(bytes);
            let (read, rest) = unquote(&quoted).expect("a quoted string");
            assert_eq!((read.as_slice(), rest), (bytes, ""), "{quoted}");
        }
    }

    #[test]
    fn sizes_have_two_digits_and_a_unit() {
        for (count, text) in [
            (0, "0 B"),
            (20_480, "20 kB"),
            (999, "999 B"),
            (1_500, "1.5 kB"),
            (2_147_483_648, "2.1 GB"),
        ] {
            assert_eq!(bytes(count), text);
        }
    }
}
