//! The commit and build settings recorded by `build.rs`. This module belongs to the binary, so that a new commit does not
//! recompile the library.

/// Length of a commit hash.
const ID: usize = 40;

static COMMIT: [u8; ID] = last_commit(include_bytes!(env!("BATON_COMMITS")));

/// Returns the last lines of the version output.
pub fn lines() -> String {
    let commit = String::from_utf8_lossy(&COMMIT);
    let commit = match commit.trim() {
        "" => "unknown",
        commit => commit,
    };
    format!("Git SHA: {commit}\nBuild: {}\n", env!("BATON_BUILD"))
}

/// Returns the second word of the last line of the reflog, padded with spaces.
const fn last_commit(log: &[u8]) -> [u8; ID] {
    let mut start = log.len().saturating_sub(1);
    while start > 0 && log[start - 1] != b'\n' {
        start -= 1;
    }
    while start < log.len() && log[start] != b' ' {
        start += 1;
    }
    let mut commit = [b' '; ID];
    let mut at = 0;
    while at < ID && start + 1 + at < log.len() && log[start + 1 + at].is_ascii_alphanumeric() {
        commit[at] = log[start + 1 + at];
        at += 1;
    }
    commit
}
