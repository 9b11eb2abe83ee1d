//! Server logs that outlive their test, in `target/test-logs/TEST/`.
//!
//! A destructor cannot tell whether its test has returned an error or timed out, so the logs of every test are kept.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use crate::programs::build_directory;

/// Age at which the next run of a test removes its earlier logs.
const RETENTION: Duration = Duration::from_secs(3600);

/// Creates a directory for the logs of one cluster. Returns `None` outside a test.
///
/// # Errors
/// If the target directory is not writable.
pub fn create_directory() -> io::Result<Option<PathBuf>> {
    let Some(build) = build_directory() else {
        return Ok(None);
    };
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("unnamed").replace("::", ".");
    let runs = build.with_file_name("test-logs").join(test);
    fs::create_dir_all(&runs)?;
    for run in runs.read_dir()?.flatten() {
        let modified = run.metadata().and_then(|metadata| metadata.modified());
        if modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > RETENTION)) {
            let _ = fs::remove_dir_all(run.path());
        }
    }
    let directory = tempfile::Builder::new().prefix("").tempdir_in(runs)?;
    Ok(Some(directory.keep()))
}

/// Adds the path of a log to the calling test's output. Does nothing outside a test.
#[allow(clippy::print_stderr, reason = "shown only if the test fails")]
pub fn report(log: &Path) {
    if build_directory().is_some() {
        eprintln!("server log: {}", log.display());
    }
}
