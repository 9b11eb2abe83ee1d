//! Tests of the checks for misspelled and misplaced security settings.

use super::*;

fn load(args: &[&str], env: &[(&str, &str)], file: &str) -> Result<Settings, String> {
    let args: Vec<_> = args.iter().map(|arg| (*arg).to_owned()).collect();
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let env: Vec<_> = env.iter().map(owned).collect();
    match read_args(&args).map_err(|refusal| refusal.message)? {
        Request::Start(from_args) => {
            complete(from_args, &env, &|_| Ok(file.to_owned())).map_err(|refusal| refusal.message)
        }
        other => panic!("{other:?}"),
    }
}

/// Loads a file in which `CLIENT` and `PEER` stand for the names of the TLS sections.
fn load_file(text: &str) -> Result<Settings, String> {
    let text = text.replace("CLIENT", file::CLIENT_SECTION);
    let text = text.replace("PEER", file::PEER_SECTION);
    load(&["--config-file=x"], &[], &text)
}

#[test]
fn a_flag_that_selects_configuration_or_recovery_is_never_ignored() {
    let file = "--config-file=x";
    for (args, env, text, remedy) in [
        (&["--config", "x"][..], &[][..], "", "use --config-file"),
        (
            &["--force", "--data-dir=d"],
            &[],
            "",
            "use --force-new-cluster",
        ),
        (
            &[],
            &[("BATON_CONFIG", "x")],
            "name: a",
            "use BATON_CONFIG_FILE",
        ),
        (
            &[file, "--force-new-cluster"],
            &[],
            "",
            "set force-new-cluster in the file",
        ),
        (
            &[file, "--force-new-cluster-revoke-holds"],
            &[],
            "force-new-cluster: true",
            "in the file",
        ),
        (
            &[file],
            &[("ETCD_FORCE_NEW_CLUSTER", "true")],
            "",
            "in the file",
        ),
        (&[file], &[], "force_new_cluster: true", "correct the key"),
        (&[file], &[], "force: true", "use force-new-cluster"),
        (&["--name", file], &[], "", "give --name a value"),
        (
            &[],
            &[("BATOND_CONF_FILE", "x")],
            "name: a",
            "use BATON_CONFIG_FILE",
        ),
        (
            &[],
            &[("ETCD_CONFIG_FILE", "x"), ("BATON_CONFIG_FILE", "y")],
            "",
            "unset one",
        ),
    ] {
        let refusal = load(args, env, text).unwrap_err();
        assert!(refusal.contains(remedy), "{refusal}");
    }
}

#[test]
fn such_a_flag_is_accepted_if_ignoring_it_changes_nothing() {
    let file = "--config-file=x";
    for (args, env, text) in [
        (&[file, "--config=x"][..], &[][..], ""),
        (&[file, "--force-new-cluster=false"], &[], ""),
        (
            &[file, "--force-new-cluster"],
            &[],
            "force-new-cluster: true",
        ),
        (&[file], &[("ETCD_CONFIG", "x")], "name: a"),
        (&[], &[("ETCD_CONFIG", "x")], "ETCD_NAME=a"),
    ] {
        load(args, env, text).unwrap();
    }
}

#[test]
fn file_keys_match_case_insensitively() {
    let settings = load_file(
        "Data-Dir: d\nClient-Transport-Security: {trusted-CA-file: a}\nPEER: {Allowed-CN: [b]}",
    );
    let settings = settings.unwrap();
    let flags = ["data-dir", "trusted-ca-file", "peer-cert-allowed-cn"];
    assert_eq!(flags.map(|flag| settings.get(flag)), ["d", "a", "b"]);
    assert_eq!(settings.warnings, Vec::<String>::new());
}

#[test]
fn files_as_templates_produce_them_are_read_as_in_etcd() {
    for (text, flag, value) in [
        (
            "quota-backend-bytes: 8.589934592e+09",
            "quota-backend-bytes",
            "8589934592",
        ),
        ("snapshot-count: 1e5", "snapshot-count", "100000"),
        ("snapshot-count: 10_000", "snapshot-count", "10000"),
        ("election-timeout: 2000.0", "election-timeout", "2000"),
        (
            "auto-compaction-retention: 1e+04",
            "auto-compaction-retention",
            "10000",
        ),
        (
            "grpc-keepalive-timeout: 2e+10",
            "grpc-keepalive-timeout",
            "20000000000ns",
        ),
        ("name: a\nname: b", "name", "b"),
        ("name: a\nname:", "name", "default"),
        ("CLIENT: {cert-file: a, cert-file: b}", "cert-file", "b"),
        (
            "CLIENT: {trusted-ca-file: a}\nCLIENT: {trusted-ca-file: b}",
            "trusted-ca-file",
            "b",
        ),
        ("\u{feff}---\r\nname: a\r\n---\r\n# end\r\n", "name", "a"),
        ("name: a\n...\n", "name", "a"),
        ("---\n---", "name", "default"),
        ("pre-vote: no", "pre-vote", "false"),
        (
            "socket-options: {reuse-port: true}",
            "socket-reuse-port",
            "true",
        ),
        (
            "discovery-config: {client: {secure: {cacert: a}}}",
            "discovery-cacert",
            "a",
        ),
    ] {
        let settings = load_file(text).unwrap_or_else(|why| panic!("{text}: {why}"));
        assert_eq!(settings.get(flag), value, "{text}");
    }
    let fraction = load_file("snapshot-count: 1.5").unwrap_err();
    assert!(
        fraction.contains("\"1.5\" for snapshot-count"),
        "{fraction}"
    );
}

#[test]
fn a_key_that_etcd_drops_causes_a_warning_or_an_error_if_it_is_for_security() {
    for (template, reason) in [
        ("name: a\n---\nCLIENT: {KEY: x}", "first document"),
        ("CLIENT: {KEY: x}\nCLIENT: {key-file: y}", "appears again"),
    ] {
        let settings = load_file(&template.replace("KEY", "cert-file")).unwrap();
        assert!(!settings.is_given("cert-file"));
        assert!(settings.warnings[0].contains(reason), "{settings:?}");
        let refusal = load_file(&template.replace("KEY", "trusted-ca-file")).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn a_misspelled_or_misplaced_security_key_is_refused() {
    for (file, expected) in [
        (
            "CLIENT: {trusted-ca-fiel: a}",
            "setting client-transport-security.trusted-ca-file",
        ),
        ("CLIENT: {trusted_ca_file: a}", "trusted_ca_file"),
        ("CLIENT: {clientCertAuth: true}", "clientCertAuth"),
        ("CLIENT: {ca-file: a}", "ca-file"),
        ("cacert: a", "trusted-ca-file"),
        ("require-client-cert: true", "client-cert-auth"),
        ("CLIENT: {require-certs: true}", "in a security section"),
        ("CLIENT: {tls: {trusted-ca-file: a}}", "tls.trusted-ca-file"),
        (
            "CLIENT: {trusted-ca-file: a, PEER: {trusted-ca-file: a}}",
            "setting peer-",
        ),
        (
            "CLIENT: {trusted-ca-file: a}\nper-transport-security: {trusted-ca-file: a}",
            "setting peer-",
        ),
        ("PEER: {peer-client-cert-auth: true}", "setting peer-"),
        ("PEER: {cipher-suites: [a]}", "cipher-suites"),
        (
            "client-transport-securty: {client-cert-auth: true}",
            "securty",
        ),
        (
            "client-transport-security.trusted-ca-file: a",
            "unknown key",
        ),
        ("tls: {trusted-ca-file: a}", "tls.trusted-ca-file"),
        ("allowed-cn: [a]", "allowed-cn"),
        (
            "trusted-ca-fle: a\nPEER: {trusted-ca-file: a}",
            "trusted-ca-fle",
        ),
        ("tls-min-verison: TLS1.3", "setting tls-min-version"),
        ("host-whitelst: a", "setting host-whitelist"),
        (
            "client-cert-auth: true\nCLIENT: {client-cert-auth: false}",
            "remove one",
        ),
        (
            "CLIENT: {Client-Cert-Auth: true, client-cert-auth: false}",
            "remove one",
        ),
        (
            "CLIENT: {cert-file: a}\nPEER: {cert-file: a}\ntrusted-ca-file: a",
            "top level",
        ),
    ] {
        let message = load_file(file).expect_err(file);
        assert!(message.contains(expected), "{file}: {message}");
    }
}

#[test]
fn unknown_keys_that_weaken_nothing_are_accepted() {
    for file in [
        "Version: 3.6\nlog-file: a\nnotes: {owners: [{name: a}]}",
        "CLIENT: {ca-file: a, trusted-ca-file: b}\nPEER: {ca-file: a, trusted-ca-file: b}",
        "CLIENT: {ca-file: '', cert-auth: false, future: false}",
        "CLIENT: {skip-client-san-verification: true}",
        "PEER: {peer-client-cert-auth: true, client-cert-auth: true}",
        "x-tls: &tls {trusted-ca-file: a, client-cert-auth: true}\nPEER: *tls",
        "client-cert-auth: true\nCLIENT: {client-cert-auth: true}",
        "trusted-ca-file: a\npeer-trusted-ca-file: b",
    ] {
        load_file(file).expect(file);
    }
}

#[test]
fn a_misspelled_security_variable_is_refused() {
    for (name, value, meant) in [
        ("ETCD_TRUSTED_CA_FIEL", "a", "ETCD_TRUSTED_CA_FILE"),
        ("ETCD_Trusted_CA_File", "a", "ETCD_TRUSTED_CA_FILE"),
        ("etcd_client_cert_auth", "true", "ETCD_CLIENT_CERT_AUTH"),
        ("ETCD_CLIENT_TRUSTED_CA_FILE", "a", "ETCD_TRUSTED_CA_FILE"),
        ("BATON_PEER_CA_FILE", "a", "ETCD_PEER_TRUSTED_CA_FILE"),
        (
            "ETCD_CLIENT_CERT_ALLOWED_CN",
            "a",
            "BATON_CLIENT_CERT_ALLOWED_CN",
        ),
    ] {
        let message = load(&[], &[(name, value)], "").expect_err(name);
        assert!(message.contains(&format!("setting {meant}")), "{message}");
    }
}

#[test]
fn unrelated_variables_are_accepted() {
    let names = "PORT PORT_2379_TCP SERVICE_HOST VERSION ENDPOINTS CERT KEY CACERT CERT_DIR CLIENT_CERT PEER_CERT PEER_KEY \
                 CRT_FILE LOG_FILE DB_FILE CONF_FILE TOKEN AUTH ROOT_PASSWORD UNSUPPORTED_ARCH";
    for name in names.split_whitespace() {
        load(&[], &[(&format!("ETCD_{name}"), "a")], "").expect(name);
    }
    load(&["--trusted-ca-file=a"], &[("ETCD_CA_FILE", "b")], "").unwrap();
}

#[test]
fn a_security_setting_that_the_config_file_would_discard_is_refused() {
    let args = ["--config-file=x", "--client-cert-auth"];
    let env = [("ETCD_CLIENT_CERT_AUTH", "true")];
    for (args, env) in [(&args[..], &[][..]), (&args[..1], &env[..])] {
        let message = load(args, env, "name: a").unwrap_err();
        assert!(message.contains("would be ignored"), "{message}");
        load(args, env, "client-cert-auth: true").unwrap();
    }
    load(&args[..1], &[("ETCD_CLIENT_CERT_AUTH", "false")], "").unwrap();
}
