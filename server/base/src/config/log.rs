//! Logging settings: level, format and outputs.

use std::path::PathBuf;

use super::list;
use super::settings::Settings;

/// Settings of the server log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// Minimum level to log.
    pub level: LogLevel,
    /// Output format. `None` selects text on a terminal and JSON otherwise.
    pub format: Option<LogFormat>,
    /// Log destinations. Never empty.
    pub outputs: Vec<LogOutput>,
}

impl Log {
    pub(super) fn resolve(settings: &Settings) -> Result<Self, String> {
        Ok(Self {
            level: log_level(settings.text("log-level"))?,
            format: log_format(settings.text("log-format"))?,
            outputs: log_outputs(settings.text("log-outputs")),
        })
    }
}

impl Default for Log {
    fn default() -> Self {
        Self {
            level: LogLevel::Info,
            format: None,
            outputs: vec![LogOutput::Stderr],
        }
    }
}

/// Log levels, in ascending order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// Diagnostics for developers.
    Debug,
    /// Events of normal operation.
    Info,
    /// Conditions that may need an operator's attention.
    Warn,
    /// Failures.
    Error,
}

/// The format of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One JSON object.
    Json,
    /// Human-readable text.
    Text,
}

/// A log destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOutput {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// A file, opened for appending.
    File(PathBuf),
}

fn log_level(text: &str) -> Result<LogLevel, String> {
    match text.to_ascii_lowercase().as_str() {
        "debug" => Ok(LogLevel::Debug),
        "info" => Ok(LogLevel::Info),
        "warn" | "warning" => Ok(LogLevel::Warn),
        "error" | "dpanic" | "panic" | "fatal" => Ok(LogLevel::Error),
        _ => Err(format!(
            "unrecognized level: {text:?}, supported values debug, info, warn, error"
        )),
    }
}

fn log_format(text: &str) -> Result<Option<LogFormat>, String> {
    match text {
        "" => Ok(None),
        "json" => Ok(Some(LogFormat::Json)),
        "text" | "console" => Ok(Some(LogFormat::Text)),
        other => Err(format!(
            "unknown log format: {other:?}, supported values json, text, console"
        )),
    }
}

/// Parses `--log-outputs`. `systemd/journal` maps to standard error, which systemd connects to the journal.
pub(super) fn log_outputs(text: &str) -> Vec<LogOutput> {
    let outputs: Vec<_> = list(text)
        .iter()
        .map(|output| match output.as_str() {
            "default" | "stderr" | "/dev/stderr" | "systemd/journal" => LogOutput::Stderr,
            "stdout" | "/dev/stdout" => LogOutput::Stdout,
            path => LogOutput::File(PathBuf::from(path)),
        })
        .collect();
    if outputs.is_empty() {
        vec![LogOutput::Stderr]
    } else {
        outputs
    }
}
