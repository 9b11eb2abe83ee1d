//! Extracts the server log lines around a point in time.

use std::fs;
use std::time::UNIX_EPOCH;

use crate::history::{Member, Nanos};
use crate::run::{Run, RunMode};

/// Lines within this distance of the given time are shown.
const AROUND: Nanos = 2_000_000_000;
/// Maximum number of lines shown. The nearest in time are kept.
const LINES_MAX: usize = 300;

/// A log line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// Timestamp on the run's clock.
    pub at: Nanos,
    /// The member that wrote the line.
    pub member: Member,
    /// The line.
    pub text: String,
}

/// The logs of all members, sorted by time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Logs {
    lines: Vec<LogLine>,
}

impl Logs {
    /// Reads the available logs. A line without a timestamp inherits that of the previous line.
    pub fn of(run: &Run) -> Self {
        let RunMode::Real { began_unix_us, .. } = run.made else {
            return Self::default();
        };
        let mut lines = Vec::new();
        for member in 1..=run.plan.members {
            let log = fs::read(run.log(member)).unwrap_or_default();
            let mut at = 0;
            for text in String::from_utf8_lossy(&log).lines() {
                if let Some(stamp) = stamp(text) {
                    at = stamp.saturating_sub(began_unix_us) * 1000;
                }
                lines.push(LogLine {
                    at,
                    member,
                    text: text.to_owned(),
                });
            }
        }
        lines.sort_by_key(|line| line.at);
        Self { lines }
    }

    /// Returns the lines within two seconds of `at`.
    pub fn around(&self, at: Nanos) -> &[LogLine] {
        let from = self
            .lines
            .partition_point(|line| line.at < at.saturating_sub(AROUND));
        let to = self.lines.partition_point(|line| line.at <= at + AROUND);
        let lines = self.lines.get(from..to).unwrap_or_default();
        let before = lines.partition_point(|line| line.at < at);
        let first = before
            .saturating_sub(LINES_MAX / 2)
            .min(lines.len().saturating_sub(LINES_MAX));
        lines
            .get(first..lines.len().min(first + LINES_MAX))
            .unwrap_or_default()
    }
}

/// Parses the line's first timestamp of the form `2026-01-02T03:04:05.678Z` into microseconds since the Unix epoch.
fn stamp(line: &str) -> Option<u64> {
    const SHAPE: &[u8] = b"dddd-dd-ddTdd:dd:dd";
    let fits = |window: &[u8]| {
        window.iter().zip(SHAPE).all(|(byte, shape)| match shape {
            b'd' => byte.is_ascii_digit(),
            b'T' => matches!(byte, b'T' | b' '),
            other => byte == other,
        })
    };
    let bytes = line.as_bytes();
    let from = bytes.windows(SHAPE.len()).take(200).position(fits)?;
    let rest = &bytes[from + SHAPE.len()..];
    let fraction = match rest.split_first() {
        Some((b'.', digits)) => {
            1 + digits
                .iter()
                .take(9)
                .take_while(|byte| byte.is_ascii_digit())
                .count()
        }
        _ => 0,
    };
    let time =
        humantime::parse_rfc3339_weak(line.get(from..from + SHAPE.len() + fraction)?).ok()?;
    u64::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_micros()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::example;

    #[test]
    fn parses_baton_and_etcd_log_timestamps() {
        let expected = Some(1_767_323_045_000_006);
        assert_eq!(
            stamp(r#"{"level":"info","ts":"2026-01-02T03:04:05.000006Z","msg":"x"}"#),
            expected
        );
        assert_eq!(
            stamp("2026-01-02 03:04:05.000006 I | raft: elected"),
            expected
        );
        assert_eq!(stamp("thread panicked at 12:34"), None);
    }

    #[test]
    fn selects_lines_of_all_members_within_two_seconds() {
        let directory = tempfile::tempdir().unwrap();
        let logs = Logs::of(&example::on_disk(directory.path()));
        let at = 10_000_000_000;
        let lines = logs.around(at);
        assert_eq!(lines.len(), 3 * 41);
        assert!(lines.iter().all(|line| line.at.abs_diff(at) <= AROUND));
        assert!((1..=3).all(|member| lines.iter().any(|line| line.member == member)));
    }
}
