//! Policy for tests that lack a tool or a privilege on this machine.

use std::fmt::Display;
use std::io::Write;

/// Reports that the calling test is skipped because it lacks a tool or a privilege. The caller then returns.
///
/// # Panics
/// Under `CI=true`, so that CI cannot pass without running the test.
#[track_caller]
pub fn skip(reason: impl Display) {
    assert!(
        !std::env::var("CI").is_ok_and(|value| value == "true"),
        "this test cannot run: {reason}. CI=true does not allow skipped tests; .ci/run installs the tools that they need."
    );
    let thread = std::thread::current();
    let line = format!("SKIPPED {}: {reason}\n", thread.name().unwrap_or("a test"));
    // The test harness would hide the output of `eprintln!`, because the test passes.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Output};

    #[test]
    #[ignore = "run in a child process by the tests below"]
    fn lacks_a_tool() {
        super::skip("frobnicate is not installed");
    }

    fn run_with_ci(value: &str) -> Output {
        Command::new(std::env::current_exe().unwrap())
            .args(["--ignored", "--exact", "skip::tests::lacks_a_tool"])
            .env("CI", value)
            .output()
            .unwrap()
    }

    #[test]
    fn a_skipped_test_passes_and_prints_the_reason() {
        let output = run_with_ci("");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{output:?}");
        assert!(stderr.contains("frobnicate is not installed"), "{stderr}");
    }

    #[test]
    fn a_skipped_test_fails_in_ci() {
        let output = run_with_ci("true");
        assert!(!output.status.success(), "{output:?}");
    }
}
