//! Control characters and secrets in the output.

use crate::support::background::Background;
use crate::support::{Server, Tool};

#[tokio::test]
async fn a_name_can_neither_control_the_terminal_nor_forge_a_line() {
    let server = Server::start().await;
    for command in ["barrier close", "schedule set --cron=@daily q", "lock show"] {
        let output = server.ok(&format!("{command} a\x1b[2J\r\nb")).await;
        assert!(
            !output.out.trim_end().contains(char::is_control),
            "{output}"
        );
    }
}

#[tokio::test]
#[ignore = "needs script"]
async fn a_value_is_exact_in_a_pipe_and_escaped_on_a_terminal() {
    let server = Server::start().await;
    server.ok("put k \x1b[2J").await;
    assert_eq!(server.ok("get k").await.out, "k\n\x1b[2J\n");
    server.ok("role add a\nb").await;
    assert_eq!(server.ok("role list").await.out, "a\nb\n");
    let get = format!(
        "'{0}' get k --print-value-only; '{0}' role list",
        env!("CARGO_BIN_EXE_batonctl")
    );
    let mut terminal =
        Background::start_program("script", &server.address, &["-qec", &get, "/dev/null"]);
    assert_eq!(terminal.line().await.trim_end(), r"\u001b[2J");
    assert_eq!(terminal.line().await.trim_end(), r"a\nb");
}

#[tokio::test]
async fn an_error_masks_a_misplaced_secret() {
    let server = Server::start().await;
    for (variable, value) in [
        ("BATON_ENDPOINTS", "http://app:hunter2@localhost"),
        ("BATON_ENDPOINTS", "app:hunter,2@localhost"),
        ("BATON_ENDPOINTS", "localhost --user=app:hunter2"),
        ("BATON_DIAL_TIMEOUT", "1s\rBATON_PASSWORD=hunter2"),
        ("BATON_CACERT", "ca.crt\rBATON_PASSWORD=\"hunter2\""),
        (
            "BATON_CACERT",
            "-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----",
        ),
    ] {
        let tool = Tool::batonctl()
            .with("BATON_ENDPOINTS", &server.address)
            .with(variable, value);
        let output = tool.run_without_endpoint("--debug get k").await;
        assert!(
            output.err.contains("***") && !output.err.contains("hunter"),
            "{output}"
        );
    }
}

#[tokio::test]
async fn an_error_masks_a_password_that_a_space_or_comma_split_off() {
    let server = Server::start().await;
    for line in [
        "--user app hunter2 get k",
        "--user= app:hunter2 get k",
        "member add x --peer-urls http://app:hunter,2@127.0.0.1:31998",
    ] {
        let err = server.ctl(line).await.err;
        assert!(err.contains("***") && !err.contains("hunter"), "{err}");
    }
}
