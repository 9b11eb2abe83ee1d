//! Event lines, messages, options and seeds.

use baton_chaos::events::parse;
use baton_chaos::fault_kind::FaultKind::{Outage, Pause};
use baton_chaos::plan::{OutageRule, Plan};
use baton_chaos::statement::Statement;
use baton_test_cluster::inputs::inputs;
use clap::{Args, Command};

use crate::scenario::assert_contains;

#[test]
fn a_line_may_have_a_bom_a_crlf_and_a_quoted_token() {
    let line = "\u{feff}{\"effect\": \"a\", \"token\": \"17\"}\r\n";
    assert_eq!(parse(line.as_bytes()).unwrap().unwrap().token, 17);
}

#[test]
fn an_error_names_the_defect_of_a_line() {
    for (line, expected) in [
        (r#"{"effect": "a"}"#, "missing field `token`"),
        (
            r#"{"effect": "a", "token": ""}"#,
            "must be a positive integer",
        ),
        (r#"{"effect": "a", "tokn": 1}"#, "unknown field `tokn`"),
        (r#"{"phase": "end"}"#, "expected one of `begin`"),
        ("17", "expected a JSON object"),
        (&" ".repeat(70_000), "64 KiB"),
    ] {
        assert_contains(&parse(line.as_bytes()).unwrap_err().to_string(), expected);
    }
}

#[test]
fn a_mutated_line_is_rejected_or_round_trips() {
    let sample =
        br#"{"effect":"orders","token":"17","key":"l/1","job":"j","id":"3","phase":"begin"}"#;
    for line in inputs(&[sample], 5000) {
        if let Ok(Some(event)) = parse(&line) {
            assert_eq!(
                parse(&serde_json::to_vec(&event).unwrap()).unwrap(),
                Some(event)
            );
        }
    }
}

#[test]
fn the_seed_fixes_the_plan() {
    assert_eq!(Plan::new(1, &[]), Plan::new(1, &[]));
    assert_ne!(Plan::new(1, &[]).holds, Plan::new(2, &[]).holds);
}

#[test]
fn a_list_of_faults_has_an_outage_only_if_it_names_one() {
    assert_eq!(Plan::new(1, &[]).outage, Some(OutageRule::InLongRun));
    assert_eq!(Plan::new(1, &[Pause]).outage, None);
    assert_eq!(
        Plan::new(1, &[Pause, Outage]).outage,
        Some(OutageRule::Always)
    );
}

fn service_error(value: &str) -> Option<String> {
    let command = baton_chaos::Options::augment_args(Command::new("app"));
    Some(
        command
            .try_get_matches_from(["app", &format!("--service={value}")])
            .err()?
            .to_string(),
    )
}

#[test]
fn an_error_names_the_defect_of_a_service() {
    for (value, expected) in [
        ("./api", "a name and a command"),
        ("./api --port=1", "must consist of"),
        ("api:0=./api", "from 1 to 32"),
    ] {
        assert_contains(&service_error(value).unwrap(), expected);
    }
}

#[test]
fn a_mutated_service_is_rejected_unless_it_has_a_command() {
    for value in inputs(&[b"api:2=./api"], 300) {
        let value = String::from_utf8_lossy(&value);
        assert!(service_error(&value).is_some() || value.contains('='));
    }
}

#[test]
fn a_message_is_classified_by_its_text_and_framing() {
    for (bytes, expected) in [
        (&b"Q\0\0\0\x0bCOMMIT\0"[..], Statement::Write),
        (b"select token from fences", Statement::Read),
        (b"create table b as select * from a", Statement::Write),
        (b"select fenced_insert(17)", Statement::Other),
        (b"\0\0\x08\x06\x01\0\0\0\0pingdata", Statement::Other),
    ] {
        assert_eq!(Statement::classify(bytes), Some(expected), "{bytes:?}");
    }
}

#[test]
fn a_mutated_query_that_ends_in_a_write_is_never_a_read() {
    for mut bytes in inputs(&[b"SELECT token FROM fences"], 2000) {
        bytes.extend(b"; insert into t");
        assert_ne!(Statement::classify(&bytes), Some(Statement::Read));
    }
}

#[test]
fn preparing_a_statement_is_a_message_only_together_with_its_execution() {
    let classify = |rest: &[u8]| {
        let parse = b"P\0\0\0\x15\0DELETE FROM t\0\0\0".as_slice();
        Statement::classify(&[parse, rest, b"S\0\0\0\x04"].concat())
    };
    assert_eq!(classify(b""), None);
    assert_eq!(classify(b"E\0\0\0\x09\0\0\0\0\0"), Some(Statement::Write));
}
