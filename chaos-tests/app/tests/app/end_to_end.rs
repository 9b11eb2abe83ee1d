//! The executable, with shell scripts and `batonctl` as applications. Runs end at an event, never at `--seconds`.

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use baton_test_cluster::programs;
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use crate::scenario::assert_contains;

/// Reports one write. Applications run it as `$WRITE`.
const WRITE: &str = r#"for phase in begin done; do
    echo "{\"effect\": \"<orders>\", \"token\": $BATON_FENCING_TOKEN, \"phase\": \"$phase\"}" >>"$BATON_CHAOS_EVENTS"
done"#;

struct Run {
    directory: TempDir,
    process: Option<Child>,
}

impl Run {
    fn start(options: &[&str], script: &str) -> Self {
        let (directory, server) = (tempfile::tempdir().unwrap(), programs::baton());
        let process = Command::new(env!("CARGO_BIN_EXE_baton-chaos"))
            .args(["app", "--seed=1", "--replicas=2", "--seconds=150", "--bin"])
            .arg(server.path())
            .args(options)
            .args(["--", "sh", "-c", script])
            .env("CTL", server.path().with_file_name("batonctl"))
            .env("WRITE", WRITE)
            .env("ETCDCTL_USER", "production:secret")
            .current_dir(&directory)
            .process_group(0)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        Self {
            directory,
            process: Some(process.unwrap()),
        }
    }

    /// Checks the exit code and that no process is left, and returns the output.
    #[track_caller]
    fn finish(&mut self, code: i32) -> String {
        let output = self.process.take().unwrap().wait_with_output().unwrap();
        let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
        assert_eq!(output.status.code().unwrap_or(-1), code, "{text}");
        let directory = self.directory.path().canonicalize().unwrap();
        eventually(|| {
            let mut processes = fs::read_dir("/proc").unwrap().flatten();
            !processes
                .any(|it| fs::read_link(it.path().join("cwd")).is_ok_and(|cwd| cwd == directory))
        });
        text
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join("chaos-runs/seed-1").join(name))
            .unwrap_or_default()
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}

#[track_caller]
fn eventually(condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < Duration::from_secs(120), "timed out");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn a_pause_exposes_an_unfenced_write() {
    let script = r#""$CTL" lock l --ttl 2 -- sh -c "while sleep 0.1; do $WRITE; done""#;
    let mut run = Run::start(&["--faults=pause"], script);
    run.finish(1);
    assert_contains(&run.file("report.html"), "to `&lt;orders&gt;` with token");
}

#[test]
fn a_pause_lands_between_a_check_and_the_write() {
    let work =
        r#"while sleep 0.2 && "$CTL" get "$BATON_LOCK_KEY" | grep -q .; do eval "$WRITE"; done"#;
    let script = format!(r#""$CTL" lock l --ttl 2 -- sh -c '{work}'"#);
    assert_contains(
        &Run::start(&["--faults=pause"], &script).finish(1),
        "to `<orders>` with token",
    );
}

#[test]
fn a_pause_lasts_until_a_slow_successor_has_written() {
    let script = r#""$CTL" lock l --ttl 2 -- sh -c "while sleep 3; do $WRITE; done""#;
    let only = r#"--only={"kind": "pause", "on": "l", "before": {"to": "effect", "number": 1}}"#;
    assert_contains(
        &Run::start(&[only], script).finish(1),
        "to `<orders>` with token",
    );
}

#[test]
fn a_kill_before_the_acknowledgement_exposes_a_repeated_effect() {
    let script =
        r#""$CTL" queue push q job; "$CTL" queue pop q --ttl 2 -- sh -c "sleep 0.1; $WRITE""#;
    let mut run = Run::start(&["--faults=kill-before-ack"], script);
    assert_contains(&run.finish(1), "wrote to `<orders>` twice");
}

#[test]
fn a_kill_lands_between_two_consecutive_writes() {
    let only = r#"--only={"kind": "kill", "on": "l", "before": {"to": "file", "number": 2}}"#;
    let script = r#""$CTL" lock l -- sh -c 'echo >>debits; echo >>credits'"#;
    let mut run = Run::start(&[only, "--hits=1", "--check=cmp debits credits"], script);
    assert_contains(&run.finish(1), "  kill before file write 2");
}

#[test]
fn a_kill_lands_between_the_last_write_of_a_task_and_its_completion() {
    let options = [
        "--hits=1",
        "--faults=kill",
        "--no-explain",
        "--check=test $(wc -l <migrations) -eq 1",
    ];
    let script =
        r#""$CTL" once task -- sh -c 'echo >>migrations' && exec "$CTL" lock l -- sleep 600"#;
    assert_contains(
        &Run::start(&options, script).finish(1),
        "  kill before the step after start-up write 1",
    );
}

#[test]
fn a_kill_lands_between_a_commit_and_its_push() {
    let options = [
        "--hits=1",
        "--replicas=1",
        "--no-explain",
        r#"--only={"kind": "kill", "on": "", "before": {"from": "web", "to": "push", "number": 1}}"#,
        r#"--service=web:1=trap '' TERM; echo >>orders; "$CTL" queue push q job; echo >>pushed"#,
        "--check=cmp orders pushed",
    ];
    let mut run = Run::start(&options, r#"exec "$CTL" lock l -- sleep 600"#);
    assert_contains(&run.finish(1), "  kill before push 1 in web");
}

#[test]
fn a_kill_after_the_acknowledgement_hits_a_service_and_spares_the_load() {
    let options = [
        "--hits=1",
        "--faults=kill-after-ack",
        r#"--service=worker:1=while "$CTL" queue pop q -- sleep 0.1; do :; done"#,
        r#"--load="$CTL" lock l -- sh -c 'while sleep 0.5; do "$CTL" queue push q job; done'"#,
    ];
    assert_contains(
        &Run::start(&options, "sleep 600").finish(0),
        "replica 3 (worker), which has acknowledged job",
    );
}

#[test]
fn a_check_that_fails_without_faults_is_a_plain_bug() {
    let options = [
        "--hits=1",
        "--faults=terminate",
        "--setup=rm -f damage",
        "--check=test ! -e damage",
    ];
    let mut run = Run::start(&options, r#"touch damage; exec "$CTL" lock l -- sleep 600"#);
    assert_contains(&run.finish(1), "Cause: the check also fails without faults");
}

#[test]
fn a_check_that_needs_a_fault_is_narrowed_to_it() {
    let options = [
        "--hits=1",
        "--faults=kill",
        "--setup=: >starts",
        "--check=test $(wc -l <starts) -le 2",
    ];
    let mut run = Run::start(
        &options,
        // This TTL is too long for kills at start-up, each of which would need a rerun.
        r#"echo >>starts; exec "$CTL" lock l --ttl 6 -- sh -c 'while sleep 0.1; do echo >>work; done'"#,
    );
    assert_contains(&run.finish(1), r#"--only={"kind":"kill","on":"l""#);
}

#[test]
fn a_correct_application_passes() {
    let options = [
        "--hits=3",
        "--faults=cut-off,drop-response,terminate,member",
        "--check",
        r#""$CTL" get key --endpoints "$BATON_ENDPOINTS" --keys-only"#,
    ];
    let mut run = Run::start(&options, r#""$CTL" lock l --ttl 2 -- sleep 0.5"#);
    assert_contains(&run.finish(0), "3 faults hit a holder");
}

#[test]
fn an_outage_exposes_the_replica_that_gives_up_beside_those_that_retry() {
    let options = [
        "--faults=outage",
        "--seconds=1",
        "--timeout=5",
        r#"--service=quitter:1="$CTL" lock l -- sh -c 'touch led; sleep 600'; sleep 600"#,
    ];
    let script = r#"while sleep 0.2; do test -e led && "$CTL" lock l -- sleep 600; done"#;
    let output = Run::start(&options, script).finish(1);
    assert_contains(
        &output,
        "replica 3 (quitter) is running, but has stopped locking or campaigning for `l`",
    );
    assert_eq!(output.matches("BROKEN recovery").count(), 1, "{output}");
}

#[test]
fn a_short_run_passes_with_a_note_instead_of_an_outage() {
    let mut run = Run::start(&["--hits=1"], r#"exec "$CTL" lock l -- sleep 600"#);
    assert_contains(&run.finish(0), "Note: Recovery was not tested");
}

#[test]
fn a_failed_check_is_a_junit_failure_with_its_output() {
    let options = [
        "--hits=1",
        "--faults=terminate",
        "--check",
        r"printf '\033[1m<a> & b'; exit 9",
    ];
    let mut run = Run::start(&options, r#"exec "$CTL" lock l -- sleep 600"#);
    run.finish(1);
    let xml = run.file("junit.xml");
    let xml = roxmltree::Document::parse(&xml).unwrap();
    let failure = xml.descendants().rfind(|node| node.has_tag_name("failure"));
    assert_contains(
        failure.unwrap().text().unwrap(),
        "status 9\n  | \u{fffd}[1m<a> & b",
    );
}

#[test]
fn an_application_that_holds_nothing_is_inconclusive() {
    assert_contains(
        &Run::start(&["--timeout=1", "--seconds=1"], "sleep 600").finish(2),
        "no fault hit a holder",
    );
}

#[test]
fn a_command_that_fails_to_start_is_an_error_with_its_output() {
    let output = Run::start(&[], "echo no database; exit 4").finish(3);
    assert_contains(&output, "failed to start: the command exited with status 4");
    assert_contains(&output, "| no database");
}

#[test]
fn inherited_credentials_are_removed() {
    let output = Run::start(&["--setup", "echo user=$ETCDCTL_USER.; false"], "true").finish(3);
    assert_contains(&output, "| user=.");
}

#[test]
fn a_malformed_event_is_an_error() {
    let mut run = Run::start(&[], r#"echo wrote >>"$BATON_CHAOS_EVENTS"; sleep 600"#);
    assert_contains(&run.finish(3), "malformed event on line 1");
}

#[test]
fn a_signal_during_a_pause_leaves_no_process() {
    for (signal, code) in [(Signal::INT, 2), (Signal::KILL, -1)] {
        let mut run = Run::start(
            &[],
            r#"(setsid sleep 600 &); "$CTL" lock l --ttl 60 -- sleep 600"#,
        );
        eventually(|| {
            (run.file("replica-1.log") + &run.file("replica-2.log")).contains("pause replica")
        });
        kill_process_group(Pid::from_child(run.process.as_ref().unwrap()), signal).unwrap();
        run.finish(code);
    }
}
