//! Tests that a benchmark stopped by a signal leaves no servers or directories behind.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use baton_test_cluster::programs::baton;
use rustix::process::{Pid, Signal, kill_process};

/// Signals a running comparison, and returns the server processes and directories that remain.
fn left_after(signal: Signal) -> Vec<PathBuf> {
    let server = baton();
    let directory = tempfile::tempdir().unwrap();
    // Read at run time: rustc runs under a shell wrapper, which drops variables whose names contain a hyphen.
    let program = std::env::var_os("CARGO_BIN_EXE_baton-bench").expect("cargo runs this");
    let mut bench = Command::new(program)
        .args(["compare", "--members=1", "--only=put-1", "--a"])
        .arg(server.path())
        .arg("--b")
        .arg(server.path())
        .env("TMPDIR", directory.path())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(bench.stdout.take().unwrap()).lines();
    // Printed once the first servers are running.
    assert!(lines.any(|line| line.unwrap().starts_with("Noise")));
    let pid = bench.id();
    let servers = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap();
    // Two servers, each with the shell that would clean up after a SIGKILL.
    assert_eq!(servers.split_whitespace().count(), 4);

    kill_process(Pid::from_child(&bench), signal).unwrap();
    bench.wait().unwrap();
    let servers = servers.split_whitespace();
    let running = servers.map(|server| Path::new("/proc").join(server));
    let kept = std::fs::read_dir(directory.path()).unwrap();
    running
        .filter(|server| server.exists())
        .chain(kept.map(|entry| entry.unwrap().path()))
        .collect()
}

#[test]
fn nothing_is_left_after_sigint() {
    assert_eq!(left_after(Signal::INT), Vec::<PathBuf>::new());
}

#[test]
fn nothing_is_left_after_sigterm() {
    assert_eq!(left_after(Signal::TERM), Vec::<PathBuf>::new());
}
