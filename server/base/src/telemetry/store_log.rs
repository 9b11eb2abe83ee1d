//! Forwards the storage engine's errors to the server log. fjall reports the cause of a failed background flush or merge only
//! through the `log` crate.

struct StoreLog;

/// Starts forwarding, unless the process already has a logger.
pub(super) fn start() {
    if log::set_logger(&StoreLog).is_ok() {
        log::set_max_level(log::LevelFilter::Error);
    }
}

/// Stops forwarding.
pub fn stop() {
    log::set_max_level(log::LevelFilter::Off);
}

impl log::Log for StoreLog {
    /// Other libraries are left out: a client can provoke their errors at will.
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        let target = metadata.target();
        target.starts_with("fjall") || target.starts_with("lsm_tree")
    }

    fn log(&self, record: &log::Record<'_>) {
        if self.enabled(record.metadata()) {
            tracing::warn!(source = record.target(), error = %record.args(), "the storage engine reported an error");
        }
    }

    fn flush(&self) {}
}
