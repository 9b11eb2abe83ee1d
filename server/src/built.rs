//! The commit and the build settings, for the version output. This module belongs to the binary, so that a new commit does not
//! recompile the library.

/// Returns the last lines of the version output. `packaging/build` sets `BATON_GIT_SHA`.
pub fn lines() -> String {
    let commit = option_env!("BATON_GIT_SHA").filter(|commit| !commit.is_empty());
    let commit = commit.unwrap_or("unknown");
    format!("Git SHA: {commit}\nBuild: {}\n", env!("BATON_BUILD"))
}
