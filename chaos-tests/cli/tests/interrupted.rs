//! Signal handling of `chaos run`. Skipped without namespaces or a server binary.

use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Command, Stdio};

use chaos_tests::real::host::program;
use chaos_tests::real::sandbox;
use chaos_tests::run::read_json;
use chaos_tests::verdict::{Outcome, Verdict};
use rustix::process::{Pid, Signal, kill_process};

const CHAOS: &str = env!("CARGO_BIN_EXE_chaos");

/// Returns `batond` of the same build, or else an installed server.
fn server() -> Result<PathBuf, String> {
    let built = Path::new(CHAOS).with_file_name("batond");
    match built.is_file() {
        true => Ok(built),
        false => program("batond").or_else(|_| program("etcd")),
    }
}

/// Starts a run of one minute and waits for its leader. Returns the process and its standard error, or `None` if the test is
/// skipped.
fn begin(out: &Path) -> Option<(Child, BufReader<ChildStderr>)> {
    let server = match sandbox::missing().map_or_else(server, Err) {
        Ok(server) => server,
        Err(reason) => {
            baton_test_cluster::skip(reason);
            return None;
        }
    };
    let mut chaos = Command::new(CHAOS)
        .args(["run", "--seed=1", "--members=1", "--seconds=60"])
        .args(["--workload=register", "--faults=none", "--disk=directory"])
        .arg("--bin")
        .arg(server)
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
    Some((chaos, said))
}

fn send(process: &Child, signal: Signal) {
    let pid = Pid::from_raw(process.id().cast_signed()).unwrap();
    kill_process(pid, signal).unwrap();
}

#[test]
fn interrupted_run_is_checked_on_its_partial_history() {
    let home = tempfile::tempdir().unwrap();
    let Some((mut chaos, mut said)) = begin(home.path()) else {
        return;
    };
    send(&chaos, Signal::TERM);
    said.read_to_end(&mut Vec::new()).unwrap();
    let code = i32::from(Outcome::Inconclusive.exit_code());
    assert_eq!(chaos.wait().unwrap().code(), Some(code));
    let verdict: Verdict = read_json(&home.path().join("verdict.json")).unwrap();
    assert_eq!(verdict.outcome, Outcome::Inconclusive);
}

#[test]
fn killed_run_leaves_no_processes() {
    let home = tempfile::tempdir().unwrap();
    let Some((mut chaos, mut said)) = begin(home.path()) else {
        return;
    };
    send(&chaos, Signal::KILL);
    chaos.wait().unwrap();
    // Every descendant holds this pipe, so EOF means that all have exited.
    said.read_to_end(&mut Vec::new()).unwrap();
    assert!(!home.path().join("verdict.json").exists());
}
