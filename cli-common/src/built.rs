//! The commit and the build settings, for the version output.

/// Returns the last lines of the version output. `packaging/build` sets `BATON_GIT_SHA`.
///
/// A macro, so that a new commit recompiles only the executables.
#[macro_export]
macro_rules! build_info {
    () => {
        $crate::built::lines(option_env!("BATON_GIT_SHA"))
    };
}

#[doc(hidden)]
pub fn lines(commit: Option<&str>) -> String {
    let commit = commit.filter(|commit| !commit.is_empty());
    let commit = commit.unwrap_or("unknown");
    format!("Git SHA: {commit}\nBuild: {}\n", env!("BATON_BUILD"))
}
