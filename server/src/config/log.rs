//! Logging settings: level, format and outputs.

use std::path::PathBuf;

use super::list;
use super::settings::Settings;

/// What is logged, how, and where to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// The least level that is logged.
    pub level: LogLevel,
    /// How a line looks. If it isn't said, people at a terminal get text, and programs JSON.
    pub format: Option<LogFormat>,
    /// Where lines go. Never empty.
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

/// Levels, least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// Of use to developers.
    Debug,
    /// What happens in normal operation.
    Info,
    /// Something an operator may want to change.
    Warn,
    /// Something failed.
    Error,
}

/// How a line looks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One JSON object.
    Json,
    /// Words for people.
    Text,
}

/// Where lines go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOutput {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// The end of a file.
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

/// Under systemd, the journal is what standard error is connected to.
fn log_outputs(text: &str) -> Vec<LogOutput> {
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
