//! Input as people supply it: files and scripts saved on Windows, and zero, negative or huge durations.

use crate::support::background::Background;
use crate::support::{Server, Tool};

#[tokio::test]
async fn only_lines_are_cleaned_and_a_single_payload_is_kept_exactly() {
    let server = Server::start().await;
    let file = "\u{feff}a\r\n \r\nb\r\n";
    for push in ["queue push q --lines", "queue push q"] {
        Tool::batonctl().run(&server.address, push, file).await;
    }
    server.ok("queue push q c\r").await;
    for payload in ["a", "b", file, "c\r"] {
        let popped = server.ok("queue pop q --try").await;
        assert_eq!(popped.out, format!("{payload}\n"));
    }
}

#[tokio::test]
async fn a_transaction_may_have_a_byte_order_mark_and_crlf() {
    let server = Server::start().await;
    let file = "\u{feff}ver(\"k\") = \"0\"\r\n\r\nput k v\r\n\r\n\r\n";
    Tool::batonctl().run(&server.address, "txn", file).await;
    assert_eq!(server.ok("get k").await.out, "k\nv\n");
}

#[tokio::test]
async fn a_truncated_transaction_is_not_run_and_names_the_missing_line() {
    let server = Server::start().await;
    let output = Tool::batonctl()
        .run(&server.address, "txn", "\nput k v\n\n")
        .await;
    assert_eq!(output.code, Some(3), "{output}");
    assert!(output.err.contains("with an empty line"), "{output}");
    assert_eq!(server.ok("get k").await.out, "");
}

#[tokio::test]
async fn a_password_from_standard_input_is_kept_whole() {
    let (server, tool) = (Server::start().await, Tool::batonctl());
    server.ok("user add root:pw").await;
    server.ok("auth enable").await;
    let client = baton_client::Client::new([&server.address]).expect("a client");
    for (verb, input, password) in [
        ("add", "correct horse\n", "correct horse"),
        (
            "passwd",
            "\u{feff} battery\tstaple \r\n",
            " battery\tstaple ",
        ),
    ] {
        let line = format!("--user=root:pw user {verb} u --interactive=false");
        let output = tool.run(&server.address, &line, input).await;
        assert_eq!(output.code, Some(0), "{output}");
        client.authenticate("u", password).await.expect("a login");
    }
}

#[tokio::test]
async fn standard_input_without_exactly_one_password_is_refused() {
    let (server, line) = (Server::start().await, "user add u --interactive=false");
    for input in ["", "\n", "one\ntwo\n", "\ntwo\n"] {
        let output = Tool::batonctl().run(&server.address, line, input).await;
        assert!(output.err.contains("on one line"), "{input:?}: {output}");
    }
    assert_eq!(server.ok("user list").await.out, "");
}

#[tokio::test]
async fn a_huge_file_is_refused_with_its_name_and_the_limit() {
    let server = Server::start().await;
    let file = tempfile::NamedTempFile::new().expect("a file");
    file.as_file().set_len(3 << 30).expect("a sparse file");
    let path = file.path().display();
    let cause = format!("{path}: the content exceeds the limit of 64 MiB");
    for flag in ["--env-file", "--cacert"] {
        let output = server.ctl(&format!("{flag}={path} get k")).await;
        assert!(output.err.contains(&cause), "{flag}: {output}");
    }
}

#[tokio::test]
async fn a_huge_value_or_line_is_refused_with_the_limit() {
    let server = Server::start().await;
    let input = "x".repeat(65 << 20);
    for line in [
        "put k",
        "txn",
        "watch -i",
        "queue push q",
        "queue push q --lines",
        "user add u --interactive=false",
    ] {
        let output = Tool::batonctl().run(&server.address, line, &input).await;
        assert!(output.err.contains("limit of 64 MiB"), "{line}: {output}");
    }
}

#[tokio::test]
async fn an_invalid_argument_is_rejected_with_its_cause() {
    let server = Server::start().await;
    for (line, cause) in [
        ("lock l\r -- true", "carriage return"),
        ("lock l --and=m\r -- true", "carriage return"),
        ("queue push q\r job", "carriage return"),
        ("queue revive q 01000/1\r", "carriage return"),
        ("latch arrive l a\r --count=2", "carriage return"),
        ("counter add \u{feff}c", "byte order mark"),
        ("barrier wait b --timeout=-1s", "must not be negative"),
        ("barrier wait b --timeout -1", "must not be negative"),
        ("queue pop q --try --time-limit=0", "greater than 0"),
    ] {
        let output = server.ctl(line).await;
        assert_ne!(output.code, Some(0), "{line:?}");
        assert!(output.err.contains(cause), "{line:?}: {output}");
    }
}

#[tokio::test]
async fn a_zero_or_huge_timeout_succeeds_if_there_is_nothing_to_wait_for() {
    let server = Server::start().await;
    server.ok("latch arrive l a --count=1").await;
    for (line, printed) in [
        ("barrier wait b --timeout=0", ""),
        ("latch wait l --count=1 --timeout=0\r", ""),
        ("elect e --timeout=0 -- echo ran", "ran\n"),
        ("elect f --priority=1 --timeout=0 -- echo ran", "ran\n"),
        ("once o --timeout=0 -- echo ran", "ran\n"),
        ("once o --timeout=0 -- echo again", ""),
        ("once p --timeout=9223372036854775807 -- echo ran", "ran\n"),
    ] {
        let tool = Tool::batonctl();
        let output = tool.run_until_session_opens(&server.address, line).await;
        assert_eq!(
            (output.code, &*output.out),
            (Some(0), printed),
            "{line}: {output}"
        );
    }
}

#[tokio::test]
async fn a_zero_timeout_exits_with_75_instead_of_waiting() {
    let server = Server::start().await;
    server.ok("barrier close b").await;
    let mut holders = ["elect e", "once o"]
        .map(|line| Background::with_script(&server.address, line, "echo; exec sleep 600"));
    for holder in &mut holders {
        holder.line().await;
    }
    for line in [
        "barrier wait b --timeout=0",
        "latch wait l --count=1 --timeout=0",
        "elect e --timeout=0 -- echo ran",
        "elect e --priority=1 --timeout=0 -- echo ran",
        "once o --timeout=0 -- echo ran",
    ] {
        let output = server.ctl(line).await;
        assert_eq!(
            (output.code, &*output.out),
            (Some(75), ""),
            "{line}: {output}"
        );
    }
}
