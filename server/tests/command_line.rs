//! Tests of `batond`'s command line, as scripts and service managers use it.

use std::collections::BTreeMap;
use std::process::{Command, Output};

fn batond(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_batond"))
        .args(args)
        .env_clear()
        .output()
        .expect("the program runs")
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("output is text")
}

#[test]
fn version_prints_the_etcd_version_first_on_stdout() {
    let output = batond(&["--version"]);
    assert_eq!(output.status.code(), Some(0));
    assert!(text(&output.stdout).starts_with("etcd Version: 3.7.1\n"));
}

#[test]
fn version_prints_the_commit_and_the_build() {
    let output = batond(&["--version"]);
    let lines = text(&output.stdout).lines();
    let lines: BTreeMap<_, _> = lines.filter_map(|line| line.split_once(": ")).collect();
    let commit = option_env!("BATON_GIT_SHA").filter(|commit| !commit.is_empty());
    assert_eq!(lines["Git SHA"], commit.unwrap_or("unknown"));
    assert!(lines["Build"].contains("rustc 1."), "{}", lines["Build"]);
}

#[test]
fn help_goes_to_stdout() {
    for flag in ["-h", "--help"] {
        let output = batond(&[flag]);
        assert_eq!(output.status.code(), Some(0));
        assert!(text(&output.stdout).contains("--initial-cluster"));
    }
}

#[test]
fn an_unknown_flag_exits_with_2_and_suggests_the_closest_flag() {
    let output = batond(&["--listen-client-url=x"]);
    assert_eq!(output.status.code(), Some(2));
    let message = text(&output.stderr);
    assert!(
        message.contains("did you mean --listen-client-urls?"),
        "{message}"
    );
    assert!(message.contains("Usage:"), "{message}");
}

#[test]
fn a_startup_error_exits_with_1_and_logs_one_json_line() {
    let output = batond(&["--proxy=on"]);
    assert_eq!(output.status.code(), Some(1));
    let line: serde_json::Value = serde_json::from_slice(&output.stderr).expect("a line of JSON");
    assert_eq!(line["level"], "error");
    let error = line["error"].as_str().expect("an error");
    assert!(error.contains("--proxy=on is not supported"), "{error}");
}

#[test]
fn a_huge_config_file_is_refused_with_its_name_and_the_limit() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    file.as_file().set_len(3 << 30).expect("a sparse file");
    let path = file.path().display().to_string();
    let output = batond(&["--config-file", &path]);
    let message = text(&output.stderr);
    let cause = format!("{path}: the content exceeds the limit of 64 MiB");
    assert!(message.contains(&cause), "{message}");
}

#[test]
fn a_bind_error_names_the_address() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("an address");
    let directory = tempfile::tempdir().expect("a directory");
    let url = format!("http://{address}");
    let data = directory.path().display().to_string();
    let output = batond(&[
        "--data-dir",
        &data,
        "--listen-client-urls",
        &url,
        "--advertise-client-urls",
        &url,
    ]);
    assert_eq!(output.status.code(), Some(1));
    let log = text(&output.stderr);
    let expected = format!("listen tcp {address}: bind: address already in use");
    assert!(log.contains(&expected), "{log}");
}

#[test]
fn inspecting_an_empty_directory_fails_with_a_json_error() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().display().to_string();
    let output = batond(&["inspect", &path]);
    assert_eq!(output.status.code(), Some(1));
    let found: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert!(found["log"]["error"].is_string());
}

#[test]
fn inspecting_takes_exactly_one_directory() {
    for args in [
        &["inspect"][..],
        &["inspect", "a", "b"],
        &["inspect", "a", "--all"],
    ] {
        assert_eq!(batond(args).status.code(), Some(2), "{args:?}");
    }
}

#[test]
fn a_test_build_contains_failpoints_but_no_mutants() {
    let program = std::fs::read(env!("CARGO_BIN_EXE_batond")).expect("the binary is readable");
    let contains = |name: &str| memchr::memmem::find(&program, name.as_bytes()).is_some();
    assert!(contains("BATON_CHAOS_POINTS") && contains("log.before_sync"));
    assert!(!contains("BATON_CHAOS_MUTANT"));
}
