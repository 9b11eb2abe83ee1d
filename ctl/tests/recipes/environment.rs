//! The variables that `batonctl` shares with the SDKs.

use crate::support::{LONG_TIMEOUT, Output, Server, Tool};

/// An invalid endpoint, which fails any command that uses it.
const UNUSED: &str = "unused:port";
const CONFLICT: &str = "BATON_ENDPOINTS, which the SDKs use, conflicts";

async fn ok(variables: &[(&str, &str)], line: &str) -> Output {
    let tool = variables
        .iter()
        .fold(Tool::batonctl(), |tool, (name, value)| {
            tool.with(name, value)
        });
    let output = tool
        .run_without_endpoint(&format!("{LONG_TIMEOUT} {line}"))
        .await;
    assert_eq!(output.code, Some(0), "{variables:?} {line}: {output}");
    output
}

#[tokio::test]
async fn a_shared_variable_ranks_between_a_flag_and_etcdctls_variable() {
    let server = Server::start().await;
    ok(
        &[
            ("BATON_ENDPOINTS", &server.address),
            ("ETCDCTL_ENDPOINTS", UNUSED),
        ],
        "get k",
    )
    .await;
    let line = format!("get k --endpoints={}", server.address);
    assert_eq!(ok(&[("BATON_ENDPOINTS", UNUSED)], &line).await.err, "");
}

#[tokio::test]
async fn batonctls_own_endpoints_must_overlap_the_shared_ones() {
    let server = Server::start().await;
    let file = server.cluster.directory().join("client.env");
    std::fs::write(
        &file,
        format!("# CR only\rBATON_ENDPOINTS={}\r", server.address),
    )
    .expect("a file");
    for own in [
        ("BATONCTL_ENDPOINTS", &*server.address),
        ("BATONCTL_ENV_FILE", file.to_str().expect("UTF-8")),
    ] {
        let overlapping = format!("{UNUSED},http://{}", server.address);
        ok(&[own, ("BATON_ENDPOINTS", &overlapping)], "get k").await;
        let tool = Tool::batonctl()
            .with(own.0, own.1)
            .with("BATON_ENDPOINTS", UNUSED);
        let output = tool.run_without_endpoint("get k").await;
        assert_eq!(output.code, Some(1), "{output}");
        assert!(output.err.contains(CONFLICT), "{output}");
    }
}

#[tokio::test]
async fn a_password_goes_only_to_its_own_user() {
    let server = Server::start().await;
    let endpoints = ("BATON_ENDPOINTS", &*server.address);
    for line in ["user add root:pw", "auth enable"] {
        ok(&[endpoints], line).await;
    }
    for (user, password, line) in [
        (("BATON_USER", "root"), "pw", "get k"),
        (("BATON_USER", ""), "pw", "get k --user=root"),
        (("BATON_USER", "app"), "other", "get k --user=root:pw"),
        (("BATONCTL_USER", "root:pw"), "other", "get k"),
        (("ETCDCTL_USER", "root:pw"), "other", "get k"),
    ] {
        ok(&[endpoints, user, ("BATON_PASSWORD", password)], line).await;
    }
}

#[tokio::test]
async fn a_session_takes_its_ttl_and_label_from_the_shared_variables() {
    let server = Server::start().await;
    let variables = [
        ("BATON_ENDPOINTS", &*server.address),
        ("BATON_TTL", "1h"),
        ("BATON_LABEL", "mine"),
    ];
    let line = format!(
        "lock l -- {} lock list -w json",
        env!("CARGO_BIN_EXE_batonctl")
    );
    let locks: serde_json::Value =
        serde_json::from_str(&ok(&variables, &line).await.out).expect("JSON");
    assert_eq!(locks[0]["label"], "mine");
    assert!(locks[0]["ttl"].as_i64() > Some(10), "{locks}");
}

#[tokio::test]
async fn etcdctls_endpoints_never_override_the_shared_ones() {
    let server = Server::start().await;
    for (name, code, message) in [
        ("etcdctl", 1, CONFLICT),
        ("batonctl", 0, "ignoring ETCDCTL_ENDPOINTS"),
    ] {
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_batonctl"));
        command.arg0(name).args([LONG_TIMEOUT, "get", "k"]);
        command.env("BATON_ENDPOINTS", &server.address);
        command.env("ETCDCTL_ENDPOINTS", UNUSED);
        let output = command.output().await.expect("an output");
        let err = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{err}");
        assert!(err.contains(message), "{err}");
    }
}

#[tokio::test]
async fn only_a_misspelled_shared_variable_gets_a_warning() {
    let variables = ["BATON_ENDPOINT", "BATON_ENDPOINT_ORDER", "BATON_DEV"].map(|it| (it, UNUSED));
    assert_eq!(
        ok(&variables, "version").await.err,
        "Warning: ignoring the unrecognized variable BATON_ENDPOINT. Did you mean BATON_ENDPOINTS?\n"
    );
}
