//! The server log of one simulated host.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::dispatcher::DefaultGuard;
use tracing::{Dispatch, Level};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;

#[derive(Clone)]
pub(super) struct ServerLog {
    dispatch: Dispatch,
    unread: Arc<Buffer>,
}

#[derive(Default)]
struct Buffer(Mutex<Vec<u8>>);

impl ServerLog {
    pub fn new() -> Self {
        let unread = Arc::<Buffer>::default();
        let format = tracing_subscriber::fmt::layer()
            .without_time()
            .with_ansi(false)
            .with_target(false)
            .with_writer(Arc::clone(&unread));
        let filter = Targets::new().with_target("batond", Level::INFO);
        let dispatch = Dispatch::new(tracing_subscriber::registry().with(format).with(filter));
        Self { dispatch, unread }
    }

    /// Captures this thread's messages until the guard is dropped.
    pub fn capture(&self) -> DefaultGuard {
        tracing::dispatcher::set_default(&self.dispatch)
    }

    /// Returns the text that was logged since the last call.
    pub fn take(&self) -> String {
        String::from_utf8_lossy(&std::mem::take(&mut *self.unread.0.lock())).into_owned()
    }
}

impl io::Write for &Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
