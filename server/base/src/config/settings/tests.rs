//! Tests of the checks for overridden, misspelled and misplaced settings.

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
            "leaves force-new-cluster as \"false\"",
        ),
        (&[file], &[("ETCD_CONFIG_FILE", "y")], "", "unset one"),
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
fn a_key_that_etcd_drops_is_refused_unless_it_changes_nothing() {
    for (template, reason) in [
        ("name: a\n---\nCLIENT: {KEY: x}", "first document"),
        ("CLIENT: {KEY: x}\nCLIENT: {key-file: y}", "appears again"),
    ] {
        let settings = load_file(&template.replace("KEY: x", "auto-tls: false")).unwrap();
        assert!(!settings.is_given("auto-tls"));
        assert!(settings.warnings[0].contains(reason), "{settings:?}");
        let refusal = load_file(&template.replace("KEY", "cert-file")).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn a_misspelled_or_misplaced_key_is_refused() {
    for (file, expected) in [
        ("dataDir: a", "setting data-dir"),
        ("data-directory: a", "setting data-dir"),
        ("data-dir: a\ndata_dir: b", "setting data-dir"),
        ("nmae: a", "setting name"),
        ("log: {level: debug}", "setting log-level"),
        ("initial-root-pasword-file: a", "root-password-file"),
        ("root-password: a", "setting initial-root-password-file"),
        ("min-tls-version: TLS1.3", "setting tls-min-version"),
        ("socket-options: {reuse-prot: true}", "socket-reuse-port"),
        (
            "discovery-config: {client: {secure: {cacrt: a}}}",
            "setting discovery-cacert",
        ),
        ("Data-Dir: a\ndata-dir: b", "remove one"),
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
fn unknown_keys_that_change_nothing_are_accepted() {
    for file in [
        "Version: 3.6\nlog-file: a\nnotes: {owners: [{name: a}]}",
        "CLIENT: {ca-file: a, trusted-ca-file: a}\nPEER: {ca-file: b, trusted-ca-file: b}",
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
fn a_misspelled_variable_is_refused() {
    for (name, value, meant) in [
        ("ETCD_DATADIR", "a", "ETCD_DATA_DIR"),
        ("ETCD_TLS_CIPHERS", "a", "ETCD_CIPHER_SUITES"),
        ("ETCD_HOST_ALLOWLIST", "a", "ETCD_HOST_WHITELIST"),
        ("ETCD_AUTOPILOT", "true", "BATON_AUTOPILOT"),
        (
            "BATON_INITIAL_ROOT_PASSWORD",
            "a",
            "BATON_INITIAL_ROOT_PASSWORD_FILE",
        ),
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
                 DISCOVERY_PORT BASE_DIR LOG_FILE DB_FILE CONF_FILE TOKEN AUTH ROOT_PASSWORD UNSUPPORTED_ARCH";
    for name in names.split_whitespace() {
        for args in [&[][..], &["--config-file=x"]] {
            load(args, &[(&format!("ETCD_{name}"), "a")], "").expect(name);
            load(args, &[(&format!("BATON_{name}"), "a")], "").expect(name);
        }
    }
    load(&["--trusted-ca-file=a"], &[("ETCD_CA_FILE", "b")], "").unwrap();
}

#[test]
fn the_keys_of_etcd_and_k3s_are_not_near_misses() {
    for file in [
        "discovery-config: {client: {max-request-bytes: 1, max-recv-bytes: 1}}",
        "discovery-config: {client: {auth: {token: a}, secure: {server-name: a}}}",
        "grpc-additional-server-options: [a]\ndebug: true\nlog-package-levels: a=DEBUG",
        "experimental-backend-bbolt-freelist-type: array",
        "experimental-snapshot-catch-up-entries: 10",
        "experimental-initial-corrupt-check: true\nheartbeat-interval: 500\n\
         election-timeout: 5000\nsocket-options: {reuse-address: true, reuse-port: true}\n\
         CLIENT: {cert-file: a, client-cert-auth: true}\nPEER: {cert-file: b}",
    ] {
        load_file(file).expect(file);
    }
}

/// Loads `file` beside a flag, and beside each of the flag's variables.
fn load_beside(flag: &str, value: &str, file: &str) -> Vec<Result<Settings, String>> {
    let args = ["--config-file=x", &format!("--{flag}={value}")];
    let names = variables(flags::find(flag).unwrap());
    let of_env = names.map(|name| load(&args[..1], &[(&name, value)], file));
    of_env.chain([load(&args, &[], file)]).collect()
}

#[test]
fn a_setting_that_the_config_file_overrides_is_refused_with_both_values() {
    for (flag, value, file, expected) in [
        ("data-dir", "d", "name: a", "leaves data-dir as \"a.etcd\""),
        ("name", "b", "name: a", "sets name as \"a\""),
        ("rpc-threads", "2", "", "leaves rpc-threads as \"0\""),
        ("client-cert-auth", "true", "", "cert-auth as \"false\""),
        ("auto-tls", "false", "auto-tls: true", "tls as \"true\""),
        ("experimental-max-learners", "3", "max-learners: 2", "\"2\""),
    ] {
        for loaded in load_beside(flag, value, file) {
            let message = loaded.expect_err(flag);
            assert!(message.contains(&format!("is {value:?}")), "{message}");
            assert!(message.contains(expected), "{message}");
        }
    }
}

#[test]
fn a_setting_beside_the_config_file_is_accepted_if_ignoring_it_changes_nothing() {
    for (flag, value, file) in [
        ("client-cert-auth", "1", "client-cert-auth: true"),
        ("client-cert-auth", "false", ""),
        ("data-dir", "./d/", "data-dir: ${CONFIG_DIR}/d"),
        ("data-dir", "a.etcd", "name: a"),
        ("data-dir", "", "data-dir: d"),
        ("quota-backend-bytes", "1KiB", "quota-backend-bytes: 1024"),
        ("corrupt-check-time", "1m", "corrupt-check-time: 60s"),
        ("log-outputs", "b, a", "log-outputs: [a, b]"),
        ("max-learners", "3", "experimental-max-learners: 3"),
        ("max-wals", "3", ""),
    ] {
        for loaded in load_beside(flag, value, file) {
            loaded.expect(flag);
        }
    }
}

#[test]
fn a_refusal_never_shows_a_secret() {
    let file = "discovery-password: hunter1";
    let mut refusals = load_beside("discovery-password", "hunter2", file);
    refusals.push(load_file(&format!("{file}\nDiscovery-Password: hunter2")));
    refusals.push(load_file("discovery-pasword: hunter1"));
    for refusal in refusals {
        let message = refusal.unwrap_err();
        assert!(!message.contains("hunter"), "{message}");
    }
}
