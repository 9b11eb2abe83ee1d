//! Signal handling of `chaos run`.

use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, ChildStderr, Command, Stdio};

use baton_test_cluster::programs::baton;
use chaos_tests::real::sandbox;
use chaos_tests::run::read_json;
use chaos_tests::verdict::{Outcome, Verdict};
use rustix::process::{Pid, Signal, kill_process};

const CHAOS: &str = env!("CARGO_BIN_EXE_chaos");

/// Starts a run of one minute and waits for its leader. Returns the process and its standard error.
fn begin(out: &Path) -> (Child, BufReader<ChildStderr>) {
    assert_eq!(sandbox::missing(), None);
    let mut chaos = Command::new(CHAOS)
        .args(["run", "--seed=1", "--members=1", "--seconds=60"])
        .args(["--workload=register", "--faults=none", "--disk=directory"])
        .arg("--bin")
        .arg(baton().path())
        .arg("--out")
        .arg(out)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(chaos.stderr.take().unwrap());
    let mut line = String::new();
    while !line.contains("m1 leads") {
        line.clear();
        let read = said.read_line(&mut line).unwrap();
        assert_ne!(read, 0, "it ended");
    }
    (chaos, said)
}

fn send(process: &Child, signal: Signal) {
    let pid = Pid::from_raw(process.id().cast_signed()).unwrap();
    kill_process(pid, signal).unwrap();
}

#[test]
#[ignore = "needs root"]
fn interrupted_run_is_checked_on_its_partial_history() {
    let home = tempfile::tempdir().unwrap();
    let (mut chaos, mut said) = begin(home.path());
    send(&chaos, Signal::TERM);
    said.read_to_end(&mut Vec::new()).unwrap();
    let code = i32::from(Outcome::Inconclusive.exit_code());
    assert_eq!(chaos.wait().unwrap().code(), Some(code));
    let verdict: Verdict = read_json(&home.path().join("verdict.json")).unwrap();
    assert_eq!(verdict.outcome, Outcome::Inconclusive);
}

#[test]
#[ignore = "needs root"]
fn killed_run_leaves_no_processes() {
    let home = tempfile::tempdir().unwrap();
    let (mut chaos, mut said) = begin(home.path());
    send(&chaos, Signal::KILL);
    chaos.wait().unwrap();
    // Every descendant holds this pipe, so EOF means that all have exited.
    said.read_to_end(&mut Vec::new()).unwrap();
    assert!(!home.path().join("verdict.json").exists());
}
