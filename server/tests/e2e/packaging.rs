//! The packaged configuration and monitoring files.

use std::collections::BTreeSet;

use baton_test_cluster::certificates::Authority;
use baton_test_cluster::process::{Cluster, Program};
use baton_test_cluster::programs::etcd;
use batond_base::config::{self, Action, Config};
use serde_json::Value;

use crate::baton;
use crate::support::http::metrics;
use crate::support::until;

const SETTINGS: &str = include_str!("../../../packaging/batond.yaml");
const ALERTS: &str = include_str!("../../../packaging/alerts.yaml");
const DASHBOARD: &str = include_str!("../../../packaging/grafana.json");
const CONTAINER: &str = include_str!("../../../packaging/Containerfile");
const KUBERNETES: &str = include_str!("../../../packaging/kubernetes.yaml");

/// Starts a member with the packaged settings, changing only the data directory and the ports.
async fn starts_as_packaged(program: &Program) {
    let mut cluster = Cluster::new(program, 1).expect("a directory");
    let settings = cluster.directory().join("batond.yaml");
    let member = &mut cluster.members[0];
    let here = SETTINGS
        .replace(
            "/var/lib/baton",
            &member.data_directory().display().to_string(),
        )
        // The line ends keep the second pattern from matching a new client port such as 23800.
        .replace("127.0.0.1:2379\n", &format!("{}\n", member.address()))
        .replace(":2380\n", &format!(":{}\n", member.peer_port()));
    std::fs::write(&settings, here).expect("written");
    let flag = format!("--config-file={}", settings.display());
    member.start_with(&[flag]).expect("start");
    cluster.ready().await.expect("wait until ready");
    let put = cluster.members[0].client().put("key", "value").await;
    put.expect("put");
}

#[tokio::test]
async fn the_packaged_settings_start_a_member() {
    starts_as_packaged(&baton()).await;
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn the_packaged_settings_start_an_etcd() {
    starts_as_packaged(&etcd()).await;
}

#[test]
fn an_invalid_config_file_exits_with_1_as_in_etcd_but_is_not_restarted_by_systemd() {
    let unit = include_str!("../../../packaging/batond.service");
    assert!(unit.contains("\nType=notify\n") && unit.contains("\nRestartPreventExitStatus=2\n"));
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("batond.yaml");
    let member = format!(
        "data-dir: {}\nlisten-peer-urls: {any}\nlisten-client-urls: {any}\nadvertise-client-urls: {any}\n",
        directory.path().join("data").display(),
        any = "http://127.0.0.1:0"
    );
    for text in [
        "name: [",
        "election-timeout: 1",
        "initial-cluster: nonsense",
        "initial-cluster: other=http://localhost:2380",
        "initial-cluster: default=http://localhost:1",
        "migrate-from-etcd: true",
    ] {
        std::fs::write(&file, format!("{member}{text}")).expect("written");
        let mut command = std::process::Command::new(baton().path());
        command.arg("--config-file").arg(&file);
        let in_a_script = command.env_remove("NOTIFY_SOCKET").output();
        let as_a_service = command
            .env("NOTIFY_SOCKET", directory.path().join("socket"))
            .output();
        let codes = [in_a_script, as_a_service].map(|output| output.expect("run").status.code());
        assert_eq!(codes, [Some(1), Some(2)], "{text}");
    }
}

#[test]
fn the_commented_out_settings_are_valid() {
    let lines = SETTINGS.lines().map(|line| match line.strip_prefix('#') {
        Some(setting) if setting.starts_with(|first: char| first.is_lowercase()) => setting,
        Some(inner) if inner.starts_with("  ") && !inner.contains('=') => inner,
        _ => line,
    });
    let all: Vec<&str> = lines.collect();
    assert!(all.contains(&"peer-transport-security:"));
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("batond.yaml");
    std::fs::write(&file, all.join("\n").replace("http:", "https:")).expect("written");
    let flag = format!("--config-file={}", file.display());
    let Ok(Action::Serve(config)) = config::load(&[flag], &[]) else {
        panic!("the settings are not accepted");
    };
    assert!(config.client_tls.is_some() && config.peer_tls.is_some());
    assert_eq!(config.warnings, Vec::<String>::new());
}

#[tokio::test]
async fn alerts_and_the_dashboard_use_only_exported_metrics() {
    let authority = Authority::new().expect("a CA");
    let identity = authority.certify("member", &["127.0.0.1"]);
    let identity = identity.expect("a certificate");
    let mut cluster = Cluster::new(&baton(), 2).expect("a directory");
    for member in &mut cluster.members {
        let flags = [
            format!(
                "--listen-client-urls={0},{1}",
                member.url(),
                member.url().replace("http", "https")
            ),
            format!("--cert-file={}", identity.certificate.display()),
            format!("--key-file={}", identity.key.display()),
        ];
        member.start_with(&flags).expect("start");
    }
    cluster.ready().await.expect("wait until ready");
    cluster.members[0]
        .client()
        .put("key", "value")
        .await
        .expect("put");

    let words = format!("{ALERTS}{DASHBOARD}");
    let words = words.split(|letter: char| !(letter.is_ascii_alphanumeric() || letter == '_'));
    let used: BTreeSet<&str> = words
        .filter(|word| {
            ["baton_", "etcd_", "grpc_server_", "process_"]
                .iter()
                .any(|prefix| word.starts_with(prefix))
        })
        .collect();
    assert!(used.contains("etcd_server_has_leader"), "{used:?}");
    // Background tasks register some of the metrics.
    let mut page = String::new();
    for name in used {
        until(name, async || {
            let mut series = page.lines().filter_map(|line| line.strip_prefix(name));
            let is_exported = series.any(|rest| rest.starts_with(['{', ' ']));
            if !is_exported {
                page = metrics(&cluster.members[0]).await;
            }
            is_exported
        })
        .await;
    }
}

/// Loads the configuration as `docker run` would pass it, where `args` replace the image's `CMD`.
fn in_container(args: &[&str], env: &[(&str, &str)]) -> Result<Box<Config>, String> {
    let (_, stage) = CONTAINER.rsplit_once("\nFROM ").expect("a final stage");
    assert!(!stage.contains("\nENV "), "this test does not read ENV");
    let list = |instruction: &str| -> Vec<String> {
        let json = stage
            .lines()
            .find_map(|line| line.strip_prefix(instruction));
        serde_json::from_str(json.expect(instruction)).expect("a list")
    };
    let mut command = list("ENTRYPOINT ");
    match args {
        [] => command.extend(list("CMD ")),
        _ => command.extend(args.iter().map(|&arg| arg.to_owned())),
    }
    let env = env
        .iter()
        .map(|&(name, value)| (name.to_owned(), value.to_owned()));
    match config::load(&command[1..], &env.collect::<Vec<_>>()) {
        Ok(Action::Serve(config)) => Ok(config),
        Ok(other) => panic!("no member starts: {other:?}"),
        Err(error) => Err(error.message),
    }
}

#[test]
fn a_variable_overrides_one_default_of_the_container() {
    let defaults = in_container(&[], &[])
        .expect("valid defaults")
        .reported_settings;
    for (flag, default, value) in [
        ("data-dir", "/var/lib/baton", "/etcd-data"),
        (
            "listen-client-urls",
            "http://0.0.0.0:2379",
            "http://0.0.0.0:4001",
        ),
        (
            "advertise-client-urls",
            "http://localhost:2379",
            "http://etcd:2379",
        ),
    ] {
        assert_eq!(defaults[flag], default);
        let mut expected = defaults.clone();
        expected.insert(flag, value.to_owned());
        for prefix in ["ETCD", "BATON"] {
            let name = format!("{prefix}_{}", flag.to_uppercase().replace('-', "_"));
            let config = in_container(&[], &[(name.as_str(), value)]).expect(&name);
            assert_eq!(config.reported_settings, expected, "{name}");
            assert_eq!(config.warnings, Vec::<String>::new());
        }
    }
}

#[test]
fn arguments_replace_all_defaults_of_the_container() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("batond.yaml");
    std::fs::write(&file, "name: n1").expect("written");
    let file = file.to_str().expect("UTF-8");
    for config in [
        in_container(&["--name=n1"], &[]),
        in_container(&["--config-file", file], &[]),
    ] {
        // Existing volumes have their data here.
        assert_eq!(config.expect("valid").data_dir.to_str(), Some("n1.etcd"));
    }
}

#[test]
fn a_config_file_in_a_variable_must_override_the_defaults_of_the_container() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let env = [("ETCD_CONFIG_FILE", file.path().to_str().expect("UTF-8"))];
    let urls = "listen-client-urls: http://0.0.0.0:1\nadvertise-client-urls: http://a:1\n";
    std::fs::write(&file, urls).expect("written");
    let error = in_container(&[], &env).expect_err("the data directory would change");
    assert!(error.contains("--data-dir is"), "{error}");

    std::fs::write(&file, format!("{urls}data-dir: /d")).expect("written");
    let config = in_container(&[], &env).expect("valid");
    assert_eq!(config.data_dir.to_str(), Some("/d"));
}

#[test]
fn the_container_refuses_conflicts_between_explicit_settings() {
    let env = [("ETCD_DATA_DIR", "a"), ("BATON_DATA_DIR", "b")];
    let error = in_container(&["--data-dir=c"], &env[..1]).expect_err("a conflict");
    assert!(error.contains("is shadowed by"), "{error}");
    let error = in_container(&[], &env).expect_err("a conflict");
    assert!(error.contains("unset one of them"), "{error}");
}

#[test]
fn the_members_on_kubernetes_have_valid_flags() {
    let documents: Vec<Value> = serde_saphyr::from_str_multiple(KUBERNETES).expect("YAML");
    let set = documents
        .iter()
        .find(|document| document["kind"] == "StatefulSet");
    let flags = &set.expect("a StatefulSet")["spec"]["template"]["spec"]["containers"][0]["args"];
    for name in ["baton-0", "baton-1", "baton-2"] {
        let flags = flags.as_array().expect("flags").iter();
        let flags = flags.map(|flag| flag.as_str().expect("a flag"));
        let flags = flags.map(|flag| {
            flag.replace("$(NAME)", name)
                .replace("$(NAMESPACE)", "default")
        });
        let Ok(Action::Serve(config)) = config::load(&flags.collect::<Vec<_>>(), &[]) else {
            panic!("the flags are not accepted");
        };
        let members = config
            .bootstrap()
            .expect("it is one of the members")
            .members;
        assert_eq!(members.len(), 3);
        assert_eq!(config.warnings, Vec::<String>::new());
    }
}
