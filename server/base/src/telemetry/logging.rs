//! The server log: one line per event, as JSON with zap's field names or as text.
//!
//! Logging never blocks on the reader: lines go through a bounded queue to a writer thread, and are dropped and counted when
//! the queue is full.

use std::collections::VecDeque;
use std::fmt::{self, Write as _};
use std::fs::OpenOptions;
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::{Condvar, Mutex};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context, SubscriberExt};

use super::audit;
use crate::config::{Log, LogFormat, LogLevel, LogOutput};

/// Maximum number of queued lines. Further lines are dropped.
const QUEUE_LINES_MAX: usize = 8192;
/// The same for audit records. It is higher, so that other lines cannot displace them.
const AUDIT_LINES_MAX: usize = 2 * QUEUE_LINES_MAX;
/// How long process exit waits for the queued lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The queues of all outputs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Logging {
    queues: Arc<[Arc<Queue>]>,
}

impl Logging {
    /// Waits until all queued lines are written, for up to a second per output.
    pub fn flush(&self) {
        for queue in self.queues.iter() {
            queue.flush(FLUSH_TIMEOUT);
        }
    }
}

/// Starts logging for the whole process, panics included.
///
/// # Errors
/// An output cannot be opened, or logging was already started.
pub fn start(log: &Log) -> io::Result<Logging> {
    let queues = log
        .outputs
        .iter()
        .map(open)
        .collect::<io::Result<Vec<_>>>()?;
    let logging = Logging {
        queues: queues.into(),
    };
    let is_for_people = || log.outputs == [LogOutput::Stderr] && io::stderr().is_terminal();
    let lines = LineLayer {
        format: log.format.unwrap_or_else(|| match is_for_people() {
            true => LogFormat::Text,
            false => LogFormat::Json,
        }),
        own_max: own_max(log.level),
        foreign_max: foreign_max(log.level),
        logging: logging.clone(),
    };
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(lines))
        .map_err(io::Error::other)?;
    super::store_log::start();
    let at_panic = logging.clone();
    std::panic::set_hook(Box::new(move |panic| {
        tracing::error!(
            location = panic.location().map(tracing::field::display),
            backtrace = %std::backtrace::Backtrace::capture(),
            "panic: {}",
            panic.payload_as_str().unwrap_or("unknown cause")
        );
        at_panic.flush();
    }));
    Ok(logging)
}

fn open(output: &LogOutput) -> io::Result<Arc<Queue>> {
    let sink: Box<dyn Write + Send> = match output {
        LogOutput::Stderr => Box::new(io::stderr()),
        LogOutput::Stdout => Box::new(io::stdout()),
        LogOutput::File(path) => {
            let file = OpenOptions::new().create(true).append(true).open(path);
            Box::new(file.map_err(|error| {
                io::Error::new(
                    error.kind(),
                    format!("cannot open the log file {}: {error}", path.display()),
                )
            })?)
        }
    };
    Queue::start(sink)
}

fn own_max(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Error => LevelFilter::ERROR,
    }
}

/// Returns the level filter for dependencies, whose output is mostly of interest to their own developers.
fn foreign_max(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Debug => LevelFilter::INFO,
        LogLevel::Info | LogLevel::Warn => LevelFilter::ERROR,
        LogLevel::Error => LevelFilter::OFF,
    }
}

/// Turns events into lines.
struct LineLayer {
    format: LogFormat,
    own_max: LevelFilter,
    foreign_max: LevelFilter,
    logging: Logging,
}

fn is_own(metadata: &Metadata<'_>) -> bool {
    metadata.target().starts_with("baton")
}

/// Returns the level name. A dependency's errors are downgraded to warnings, because only its caller can judge their
/// severity.
fn level_name(metadata: &Metadata<'_>) -> &'static str {
    match *metadata.level() {
        Level::ERROR if is_own(metadata) => "error",
        Level::ERROR | Level::WARN => "warn",
        Level::INFO => "info",
        Level::DEBUG | Level::TRACE => "debug",
    }
}

impl<S: Subscriber> Layer<S> for LineLayer {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        let max = if is_own(metadata) {
            self.own_max
        } else {
            self.foreign_max
        };
        metadata.is_event() && (*metadata.level() <= max || metadata.target() == audit::TARGET)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.own_max.max(LevelFilter::INFO))
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let now = humantime::format_rfc3339_micros(UNIX_EPOCH + since_epoch());
        let line = line(self.format, event, &now.to_string());
        let lines_max = match event.metadata().target() {
            audit::TARGET => AUDIT_LINES_MAX,
            _ => QUEUE_LINES_MAX,
        };
        for queue in self.logging.queues.iter() {
            queue.push(line.clone(), lines_max);
        }
    }
}

fn line(format: LogFormat, event: &Event<'_>, timestamp: &str) -> String {
    let mut fields = Fields::default();
    event.record(&mut fields);
    let metadata = event.metadata();
    let level = level_name(metadata);
    let caller = caller(metadata);
    match format {
        LogFormat::Json => {
            let mut line = format!(
                "{{\"level\":\"{level}\",\"ts\":\"{timestamp}\",\"caller\":{},\"msg\":{}",
                json(&caller),
                json(&fields.message)
            );
            for (name, value) in &fields.others {
                let _ = write!(line, ",{}:{value}", json(name));
            }
            line.push_str("}\n");
            line
        }
        LogFormat::Text => {
            let mut line = format!("{timestamp} {level:5} {caller} {}", fields.message);
            for (name, value) in &fields.others {
                let _ = write!(line, " {name}={value}");
            }
            // Escape newlines, so that each event is exactly one line.
            let mut line = line.replace('\n', "\\n");
            line.push('\n');
            line
        }
    }
}

/// Formats the call site as `directory/file:line`. Log filters match on it, so the root directory
/// of a server layer is named after the layer, not `src`.
fn caller(metadata: &Metadata<'_>) -> String {
    let file = metadata.file().unwrap_or("unknown");
    let start = file.rmatch_indices('/').nth(1).map_or(0, |(at, _)| at + 1);
    let (path, line) = (&file[start..], metadata.line().unwrap_or(0));
    let package = metadata.module_path().and_then(|it| it.split("::").next());
    let layer = package.and_then(|it| it.strip_prefix("batond_"));
    match (layer, path.strip_prefix("src/")) {
        (Some(layer), Some(file)) => format!("{layer}/{file}:{line}"),
        _ => format!("{path}:{line}"),
    }
}

fn json(text: &str) -> serde_json::Value {
    serde_json::Value::from(text)
}

/// The message, and the other fields with their values as JSON. The text of a field named `NAME.json` is embedded as JSON.
#[derive(Default)]
struct Fields {
    message: String,
    others: Vec<(&'static str, serde_json::Value)>,
}

impl Fields {
    fn add(&mut self, field: &Field, value: impl Into<serde_json::Value>) {
        self.others.push((field.name(), value.into()));
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.message = format!("{value:?}");
        } else {
            self.add(field, format!("{value:?}"));
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            self.message = value.to_owned();
        } else if let Some(name) = field.name().strip_suffix(".json") {
            self.others
                .push((name, serde_json::from_str(value).unwrap_or_default()));
        } else {
            self.add(field, value);
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }
}

/// Returns the wall-clock time since the Unix epoch, also in simulation.
#[allow(clippy::disallowed_methods)] // For timestamps and expiry times; applying an entry never reads it.
pub fn since_epoch() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}

/// The pending lines for one output.
#[derive(Debug, Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    pushed: Condvar,
    written: Condvar,
}

#[derive(Debug, Default)]
struct Waiting {
    lines: VecDeque<String>,
    dropped: u64,
    is_writing: bool,
}

impl Queue {
    /// Starts the thread that writes to `sink`.
    #[allow(clippy::disallowed_methods)] // Writing blocks when the reader does; no one waits for it.
    fn start(sink: Box<dyn Write + Send>) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let writer = Arc::clone(&queue);
        std::thread::Builder::new()
            .name("log-writer".to_owned())
            .spawn(move || writer.write_to(sink))?;
        Ok(queue)
    }

    /// Never waits for the writer.
    fn push(&self, line: String, lines_max: usize) {
        let mut waiting = self.waiting.lock();
        if waiting.lines.len() < lines_max {
            waiting.lines.push_back(line);
            self.pushed.notify_one();
        } else {
            waiting.dropped += 1;
        }
    }

    fn write_to(&self, mut sink: Box<dyn Write + Send>) {
        loop {
            let (lines, dropped) = {
                let mut waiting = self.waiting.lock();
                waiting.is_writing = false;
                self.written.notify_all();
                while waiting.lines.is_empty() {
                    self.pushed.wait(&mut waiting);
                }
                waiting.is_writing = true;
                (
                    std::mem::take(&mut waiting.lines),
                    std::mem::take(&mut waiting.dropped),
                )
            };
            // Ignore write errors: other outputs may still work.
            for line in lines {
                let _ = sink.write_all(line.as_bytes());
            }
            let _ = sink.flush();
            if dropped > 0 {
                metrics::counter!("baton_log_lines_dropped_total").increment(dropped);
                tracing::warn!(dropped, "log lines were dropped: the reader was too slow");
            }
        }
    }

    fn flush(&self, timeout: Duration) {
        let mut waiting = self.waiting.lock();
        while waiting.is_writing || !waiting.lines.is_empty() {
            if self.written.wait_for(&mut waiting, timeout).timed_out() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    /// Collects lines instead of writing them.
    struct Collect(LogFormat, Arc<Mutex<Vec<String>>>);

    impl<S: Subscriber> Layer<S> for Collect {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            self.1
                .lock()
                .push(line(self.0, event, "2026-01-02T03:04:05.000006Z"));
        }
    }

    fn logged(format: LogFormat, log: impl FnOnce()) -> String {
        let lines = Arc::default();
        let collect = Collect(format, Arc::clone(&lines));
        tracing::subscriber::with_default(tracing_subscriber::registry().with(collect), log);
        let lines = lines.lock();
        assert_eq!(lines.len(), 1);
        lines[0].clone()
    }

    #[test]
    fn a_json_line_has_zaps_fields_and_then_its_own() {
        let line = logged(LogFormat::Json, || {
            tracing::info!(port = 7, ok = true, name = "a\"b", "ready");
        });
        let caller = line.find("\"caller\":\"telemetry/logging.rs:");
        assert!(caller.is_some(), "{line}");
        assert!(line.starts_with("{\"level\":\"info\",\"ts\":\"2026-01-02T03:04:05.000006Z\""));
        assert!(line.ends_with("\"msg\":\"ready\",\"port\":7,\"ok\":true,\"name\":\"a\\\"b\"}\n"));
    }

    #[test]
    fn a_text_line_escapes_newlines() {
        let line = logged(LogFormat::Text, || tracing::warn!(port = 7, "two\nlines"));
        assert!(line.ends_with(" two\\nlines port=7\n"), "{line}");
        assert!(line.starts_with("2026-01-02T03:04:05.000006Z warn  telemetry/logging.rs:"));
    }

    #[test]
    fn library_errors_are_logged_as_warnings() {
        let line = logged(LogFormat::Json, || {
            tracing::error!(target: "some_library", "oh no");
        });
        assert!(line.starts_with("{\"level\":\"warn\""));
    }

    /// Reports each write, then waits until it may return.
    struct BlockedWriter(mpsc::Sender<Vec<u8>>, mpsc::Receiver<()>);

    impl Write for BlockedWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.send(bytes.to_vec()).map_err(io::Error::other)?;
            self.1.recv().map_err(io::Error::other)?;
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_blocked_output_drops_lines_instead_of_blocking_the_logger() {
        let (written, writes) = mpsc::channel();
        let (resume, gate) = mpsc::channel();
        let queue = Queue::start(Box::new(BlockedWriter(written, gate))).unwrap();
        queue.push("first\n".to_owned(), QUEUE_LINES_MAX);
        assert_eq!(writes.recv().unwrap(), b"first\n");
        for _ in 0..QUEUE_LINES_MAX + 3 {
            queue.push("more\n".to_owned(), QUEUE_LINES_MAX);
        }
        assert_eq!(queue.waiting.lock().dropped, 3);
        drop(resume);
    }
}
