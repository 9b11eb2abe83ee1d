//! A progress line on standard error, shown only on a terminal and erased when the work is done.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use tokio::time::Instant;

/// Refresh interval. Faster commands show no progress.
const INTERVAL: Duration = Duration::from_secs(1);

/// A status line that is redrawn in place.
struct Line {
    updated: Instant,
    is_shown: bool,
}

impl Line {
    fn new() -> Self {
        Self {
            updated: Instant::now(),
            is_shown: false,
        }
    }

    fn show(&mut self, text: impl FnOnce() -> String) {
        if self.updated.elapsed() < INTERVAL {
            return;
        }
        self.updated = Instant::now();
        let mut terminal = io::stderr().lock();
        if terminal.is_terminal() {
            let _ = write!(terminal, "\r{}\x1b[K", text());
            self.is_shown = true;
        }
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        if self.is_shown {
            let _ = write!(io::stderr().lock(), "\r\x1b[K");
        }
    }
}

/// A percentage of a known total.
pub struct Progress {
    what: &'static str,
    total: u64,
    done: u64,
    line: Line,
}

impl Progress {
    /// `what` is a past participle, such as `saved`.
    pub fn new(what: &'static str, total: u64) -> Self {
        Self {
            what,
            total,
            done: 0,
            line: Line::new(),
        }
    }

    /// Advances the progress.
    pub fn add(&mut self, more: u64) {
        self.done += more;
        let Self {
            what, total, done, ..
        } = self;
        self.line
            .show(|| format!("{} % {what}", (100 * *done / (*total).max(1)).min(100)));
    }
}

/// Awaits a request that may legitimately take long, and shows the elapsed time.
pub async fn waiting<T>(what: &str, request: impl Future<Output = T>) -> T {
    let started = Instant::now();
    let mut line = Line::new();
    let mut request = std::pin::pin!(request);
    loop {
        tokio::select! {
            biased;
            request = &mut request => return request,
            () = tokio::time::sleep(INTERVAL) => {
                line.show(|| format!("{what}: {} s", started.elapsed().as_secs()));
            }
        }
    }
}
