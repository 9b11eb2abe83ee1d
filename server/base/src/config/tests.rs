//! Tests of configuration loading and validation.

use baton_state_machine::ValueCacheLimits;

use super::*;

fn strings(args: &[&str]) -> Vec<String> {
    args.iter().map(|arg| (*arg).to_owned()).collect()
}

fn load_all(args: &[&str], env: &[(&str, &str)], file: &str) -> Result<Action, ConfigError> {
    let env: Vec<_> = env
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    load_with(&strings(args), &env, &|_| Ok(file.to_owned()))
}

fn config(args: &[&str], env: &[(&str, &str)], file: &str) -> Config {
    match load_all(args, env, file).unwrap() {
        Action::Serve(config) => *config,
        other => panic!("{other:?}"),
    }
}

fn flags(args: &[&str]) -> Config {
    config(args, &[], "")
}

fn refusal(args: &[&str]) -> ConfigError {
    load_all(args, &[], "").unwrap_err()
}

fn texts(urls: &[Url]) -> Vec<&str> {
    urls.iter().map(Url::as_str).collect()
}

#[test]
fn by_default_a_single_member_serves_localhost() {
    let config = flags(&[]);
    assert_eq!(config.name, "default");
    assert_eq!(config.data_dir, PathBuf::from("default.etcd"));
    assert_eq!(
        texts(&config.addresses.listen_clients),
        ["http://localhost:2379"]
    );
    assert_eq!(config.bootstrap().unwrap().members.len(), 1);
    assert_eq!(config.quota_backend_bytes, Some(2 << 30));
    assert_eq!(config.compaction.auto, AutoCompaction::Off);
}

#[test]
fn every_go_flag_syntax_is_accepted() {
    for args in [
        &["-name", "a"][..],
        &["--name", "a"],
        &["--name=a"],
        &["-name=a"],
        &["--name=b", "--name=a"],
    ] {
        assert_eq!(flags(args).name, "a", "{args:?}");
    }
    for args in [
        &["--socket-reuse-port"][..],
        &["--socket-reuse-port=true"],
        &["-socket-reuse-port=T"],
    ] {
        assert!(flags(args).socket_reuse_port, "{args:?}");
    }
}

#[test]
fn a_bool_takes_no_separate_value() {
    let refusal = refusal(&["--pre-vote", "true"]);
    assert!(refusal.message.contains("'true' is not a valid flag"));
    assert!(!refusal.is_usage);
}

#[test]
fn a_malformed_command_line_is_a_usage_error() {
    for (args, error) in [
        (&["--foo"][..], "flag provided but not defined: -foo"),
        (&["--nam", "x"], "did you mean --name?"),
        (&["--name"], "flag needs an argument: -name"),
        (
            &["--pre-vote=maybe"],
            "invalid boolean value \"maybe\" for -pre-vote: parse error",
        ),
        (
            &["--max-txn-ops=x"],
            "invalid value \"x\" for flag -max-txn-ops: parse error",
        ),
        (&["---name=x"], "bad flag syntax: ---name=x"),
    ] {
        let refusal = refusal(args);
        assert!(refusal.message.contains(error), "{}", refusal.message);
        assert!(refusal.is_usage, "{args:?}");
    }
}

#[test]
fn help_lists_the_honored_flags() {
    let Action::Print(help) = load_all(&["-h"], &[], "").unwrap() else {
        panic!("help is printed");
    };
    for name in [
        "--listen-client-urls",
        "--rpc-threads",
        "--auto-compaction-mode",
    ] {
        assert!(help.contains(name), "{name}");
    }
}

#[test]
fn the_first_line_of_the_version_is_the_etcd_version() {
    let Action::Version(version) = load_all(&["--version"], &[], "").unwrap() else {
        panic!("the version is printed");
    };
    assert!(version.starts_with("etcd Version: 3.7.1\n"));
    assert!(version.contains("\nBaton Version: "));
}

#[test]
fn the_environment_fills_in_what_the_command_line_left_out() {
    let env = [
        ("ETCD_NAME", "a"),
        ("BATON_DATA_DIR", "/d"),
        ("ETCD_MAX_TXN_OPS", ""),
        ("BATON_RPC_THREADS", "3"),
    ];
    let config = config(&["--max-request-bytes=7"], &env, "");
    assert_eq!(config.name, "a");
    assert_eq!(config.data_dir, PathBuf::from("/d"));
    assert_eq!(config.max_txn_ops, 128);
    assert_eq!(config.max_request_bytes, 7);
    assert_eq!(config.rpc_threads, 3);
}

#[test]
fn a_setting_from_two_sources_is_fatal() {
    let shadowed = load_all(&["--name", "b"], &[("ETCD_NAME", "a")], "").unwrap_err();
    assert!(
        shadowed
            .message
            .contains("conflicting environment variable \"ETCD_NAME\" is shadowed")
    );
    let both = [("ETCD_NAME", "a"), ("BATON_NAME", "a")];
    let twice = load_all(&[], &both, "").unwrap_err();
    assert!(
        twice
            .message
            .contains("both ETCD_NAME and BATON_NAME are set")
    );
}

#[test]
fn an_unknown_variable_only_warns() {
    let config = config(&[], &[("ETCD_VERIFY", "all"), ("HOME", "/")], "");
    let about: Vec<_> = config
        .warnings
        .iter()
        .filter(|warning| warning.contains("environment variable"))
        .collect();
    assert_eq!(
        about,
        ["unrecognized environment variable ETCD_VERIFY is ignored"]
    );
}

#[test]
fn a_harmless_flag_without_effect_is_accepted_and_named_in_a_warning() {
    let config = flags(&["--max-wals=3", "--experimental-memory-mlock", "--proxy=off"]);
    assert!(
        config
            .warnings
            .iter()
            .any(|w| w.starts_with("--max-wals has no effect"))
    );
    assert!(
        config
            .warnings
            .iter()
            .any(|w| w.contains("use --memory-mlock instead"))
    );
}

#[test]
fn a_flag_that_must_not_be_ignored_is_refused() {
    let refusal = refusal(&["--proxy=on"]);
    let message = &refusal.message;
    assert!(message.contains("is not supported: "), "{message}");
    assert!(!refusal.is_usage);
}

#[test]
fn invalid_bootstrap_flags_are_rejected_only_at_bootstrap() {
    for (flag, error) in [
        (
            "--initial-cluster=garbage",
            "error verifying flags, empty URL or name given for \"garbage\" in --initial-cluster. See 'batond --help'.",
        ),
        (
            "--discovery=http://127.0.0.1:1/token",
            "--discovery=http://127.0.0.1:1/token is not supported: etcd has removed v2 discovery: use --discovery-endpoints and \
             --discovery-token, or --discovery-srv",
        ),
    ] {
        let refusal = flags(&[flag]).bootstrap().unwrap_err();
        assert_eq!(refusal.message, error);
    }
}

#[test]
fn a_refused_flag_at_its_default_is_accepted() {
    flags(&[
        "--client-cert-auth=false",
        "--auth-token=simple",
        "--proxy=off",
    ]);
}

#[test]
fn an_old_name_sets_the_current_flag() {
    let config = flags(&["--experimental-snapshot-catchup-entries=10"]);
    assert_eq!(config.snapshot_catchup_entries, 10);
}

#[test]
fn a_flag_and_its_old_name_are_refused_together_wherever_they_are_set() {
    let (old, new) = (
        "--experimental-snapshot-catchup-entries=10",
        "--snapshot-catchup-entries=20",
    );
    let variable = [("ETCD_EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES", "10")];
    let file = "snapshot-catchup-entries: 20\nexperimental-snapshot-catchup-entries: 10";
    for refused in [
        load_all(&[old, new], &[], ""),
        load_all(&[new, old], &[], ""),
        load_all(&[new], &variable, ""),
        load_all(&["--config-file=x"], &[], file),
    ] {
        assert_eq!(
            refused.unwrap_err().message,
            "cannot set --experimental-snapshot-catchup-entries and --snapshot-catchup-entries at the same time, please \
             use --snapshot-catchup-entries only"
        );
    }
}

#[test]
fn a_feature_gate_and_its_old_flag_are_refused_together() {
    let old = "--experimental-enable-lease-checkpoint=true";
    assert_eq!(
        refusal(&[old, "--feature-gates=LeaseCheckpoint=true"]).message,
        "cannot specify both flags: --experimental-enable-lease-checkpoint=true and --feature-gates=LeaseCheckpoint=true \
         at the same time, please just use --feature-gates=LeaseCheckpoint=true"
    );
    flags(&[old, "--feature-gates=InitialCorruptCheck=true"]);
}

#[test]
fn a_snapshot_count_of_zero_is_the_default() {
    let count = |args: &[&str]| flags(args).snapshot_count;
    assert_eq!(count(&["--snapshot-count=0"]), count(&[]));
}

#[test]
fn an_unknown_v2_deprecation_stage_is_refused() {
    for stage in ["not-yet", "write-only", "write-only-drop-data", "gone"] {
        flags(&[&format!("--v2-deprecation={stage}")]);
    }
    let refusal = refusal(&["--v2-deprecation=soon"]);
    let expected =
        "invalid value \"soon\" for flag -v2-deprecation: must be one of not-yet, write-only,";
    assert!(refusal.message.starts_with(expected), "{}", refusal.message);
    assert!(refusal.is_usage);
}

#[test]
fn conflicting_settings_are_rejected_with_etcd_error_texts() {
    for (args, error) in [
        (
            &["--listen-client-urls=http://127.0.0.1:1"][..],
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ),
        (
            &["--election-timeout=100"],
            "--election-timeout[100ms] should be at least as 5 times as --heartbeat-interval[100ms]",
        ),
        (
            &["--election-timeout=50001"],
            "--election-timeout[50001ms] is too long, and should be set less than 50000ms",
        ),
        (
            &["--heartbeat-interval=0"],
            "--heartbeat-interval must be >0 (set to 0ms)",
        ),
        (
            &["--listen-peer-urls=http://example.org:1"],
            "expected IP in URL for binding (http://example.org:1)",
        ),
        (
            &["--listen-peer-urls=https://127.0.0.1:1"],
            "cannot listen on TLS for 127.0.0.1:1: --peer-cert-file and --peer-key-file are not presented",
        ),
        (
            &["--listen-client-http-urls=unixs://a.sock"],
            "TLS key/cert (--cert-file, --key-file) must be provided for client url unixs://a.sock with HTTPS scheme",
        ),
        (
            &["--listen-metrics-urls=https://127.0.0.1:1"],
            "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url",
        ),
        (
            &["--cert-file=a.pem"],
            "--cert-file and --key-file must both be present or both absent",
        ),
        (
            &["--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b"],
            "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive",
        ),
        (
            &["--peer-auto-tls", "--peer-client-cert-auth"],
            "members with --peer-auto-tls trust any certificate",
        ),
        (
            &[
                "--auto-tls",
                "--listen-metrics-urls=https://127.0.0.1:1",
                "--self-signed-cert-validity=0",
            ],
            "--self-signed-cert-validity must be >0",
        ),
        (
            &["--cipher-suites=TLS_A"],
            "unexpected TLS cipher suite \"TLS_A\"",
        ),
        (&["--initial-cluster-state=old"], "--initial-cluster-state"),
        (
            &["--auto-compaction-mode=x"],
            "unknown auto-compaction-mode \"x\"",
        ),
        (
            &["--auto-compaction-retention=-1"],
            "--auto-compaction-retention",
        ),
        (
            &["--feature-gates=Nope=true"],
            "unrecognized feature gate: Nope",
        ),
        (
            &["--feature-gates=LeaseCheckpointPersist=true"],
            "requires LeaseCheckpoint",
        ),
        (
            &["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
            "min version (TLS1.3) is greater than max version (TLS1.2)",
        ),
        (
            &["--tls-min-version=TLS1.3", "--cipher-suites=TLS_A"],
            "cipher suites cannot be configured when only TLS1.3 is enabled",
        ),
        (&["--log-level=loud"], "unrecognized level: \"loud\""),
        (&["--max-concurrent-streams=4294967296"], "out of range"),
    ] {
        let refusal = refusal(args);
        assert!(refusal.message.contains(error), "{}", refusal.message);
        assert!(!refusal.is_usage, "{args:?}");
    }
}

#[test]
fn zero_concurrent_streams_means_no_limit() {
    let config = flags(&["--max-concurrent-streams=0"]);
    assert_eq!(config.max_concurrent_streams, u32::MAX);
}

#[test]
fn retention_accepts_hours_durations_or_revisions() {
    for (mode, retention, expected) in [
        (
            "periodic",
            "2",
            AutoCompaction::Periodic(Duration::from_secs(7200)),
        ),
        (
            "periodic",
            "30m",
            AutoCompaction::Periodic(Duration::from_secs(1800)),
        ),
        ("periodic", "0", AutoCompaction::Off),
        ("revision", "1000", AutoCompaction::Revisions(1000)),
        ("revision", "0", AutoCompaction::Off),
    ] {
        let config = flags(&[
            &format!("--auto-compaction-mode={mode}"),
            &format!("--auto-compaction-retention={retention}"),
        ]);
        assert_eq!(config.compaction.auto, expected);
    }
}

#[test]
fn the_quota_can_be_disabled() {
    assert_eq!(
        flags(&["--quota-backend-bytes=-1"]).quota_backend_bytes,
        None
    );
    assert_eq!(
        flags(&["--quota-backend-bytes=5"]).quota_backend_bytes,
        Some(5)
    );
}

#[test]
fn short_values_are_cached_unless_the_cache_is_disabled() {
    for (size, long_bytes, short) in [("1MiB", 1 << 20, 64), ("0", 0, 0)] {
        let config = flags(&[&format!("--value-cache-bytes={size}")]);
        assert_eq!(config.values, ValueCacheLimits { long_bytes, short });
    }
}

#[test]
fn a_quota_above_eight_gibibytes_is_accepted_with_a_warning() {
    let warned = |flag| {
        let warnings = flags(&[flag]).warnings;
        warnings
            .iter()
            .any(|warning| warning.contains("recommended maximum"))
    };
    assert!(warned("--quota-backend-bytes=8589934593"));
    assert!(!warned("--quota-backend-bytes=8589934592"));
    assert!(!warned("--quota-backend-bytes=-1"));
}

#[test]
fn three_members_are_read_from_initial_cluster() {
    let config = flags(&[
        "--name=b",
        "--initial-advertise-peer-urls=http://10.0.0.2:2380",
        "--initial-cluster=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380",
    ]);
    assert_eq!(config.bootstrap().unwrap().members.len(), 3);
}

const FILE: &str = "\
# A member of a cluster.
name: 'from-file'
data-dir: /var/lib/x
snapshot-count: 500
heartbeat-interval: 50
election-timeout: 600
listen-client-urls: http://localhost:2379,http://127.0.0.1:4001
advertise-client-urls: http://localhost:2379
grpc-keepalive-interval: 1000000000
auto-compaction-retention: \"1\"
discovery:
strict-reconfig-check: false
client-transport-security:
  cert-file:
  client-cert-auth: false
log-outputs: [stderr, /tmp/x.log]
log-level: debug
something-else: {a: 1}
";

#[test]
fn a_config_file_supplies_the_settings() {
    let config = config(&["--config-file=x"], &[], FILE);
    assert_eq!(config.name, "from-file");
    assert_eq!(config.max_txn_ops, 128);
    assert_eq!(config.election_timeout, Duration::from_millis(600));
    assert_eq!(config.grpc_keepalive_interval, Some(Duration::from_secs(1)));
    assert_eq!(config.addresses.listen_clients.len(), 2);
    assert_eq!(config.log.level, LogLevel::Debug);
    assert_eq!(config.log.outputs.len(), 2);
    assert_eq!(
        config.compaction.auto,
        AutoCompaction::Periodic(Duration::from_secs(3600))
    );
    assert!(
        config
            .warnings
            .iter()
            .any(|w| w.contains("unknown key something-else"))
    );
}

/// Every key of the sample files of etcd 3.4 to 3.6.
const FILE_OF_ETCD: &str = "\
name: one
data-dir:
wal-dir:
snapshot-count: 5000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-v2: true
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
  allowed-cn:
  allowed-hostname:
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: \"1\"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
";

#[test]
fn a_config_file_with_every_key_of_etcds_sample_is_accepted() {
    let config = config(&["--config-file=x"], &[], FILE_OF_ETCD);
    assert_eq!(config.snapshot_count, 5000);
    assert_eq!(config.bootstrap().unwrap().members.len(), 1);
    let unknown: Vec<_> = config
        .warnings
        .iter()
        .filter(|w| w.contains("unknown key"))
        .collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}

const FILE_WITH_TLS: &str = "\
listen-client-urls: https://localhost:2379
advertise-client-urls: https://localhost:2379
client-transport-security:
  cert-file: server.pem
  key-file: server-key.pem
  client-cert-auth: true
  trusted-ca-file: ca.pem
  allowed-cn: [alice, bob]
peer-transport-security:
  cert-file: peer.pem
  key-file: peer-key.pem
  client-cert-file: dialer.pem
  client-key-file: dialer-key.pem
  allowed-hostname: [example.org]
  skip-client-san-verification: true
client-crl-file: revoked.crl
tls-min-version: TLS1.3
";

#[test]
fn certificates_are_read_from_the_sections_of_a_config_file() {
    let config = config(&["--config-file=x"], &[], FILE_WITH_TLS);
    let pair = |name: &str| {
        Some(KeyPair {
            certificate: format!("{name}.pem").into(),
            key: format!("{name}-key.pem").into(),
        })
    };
    let clients = config.client_tls.unwrap();
    assert_eq!(clients.identity, pair("server"));
    assert!(clients.identifies_clients);
    let names = ["alice", "bob"].map(str::to_owned).to_vec();
    assert_eq!(clients.allowed, Allowed::CommonNames(names));
    assert_eq!(clients.versions.len(), 1);
    let files: Vec<_> = clients.files().collect();
    let expected = ["server.pem", "server-key.pem", "ca.pem", "revoked.crl"];
    assert_eq!(files, expected.map(std::path::Path::new));

    let peers = config.peer_tls.unwrap();
    assert_eq!(peers.identity, pair("peer"));
    assert_eq!(peers.dialing.unwrap().identity, pair("dialer"));
    assert_eq!(
        peers.allowed,
        Allowed::Hosts(vec!["example.org".to_owned()])
    );
    assert!(!peers.checks_address);
}

#[test]
fn an_unprotected_listener_causes_a_warning() {
    for (args, warning) in [
        (
            &["--cert-file=a", "--key-file=b"][..],
            "http://localhost:2379 is not encrypted: the certificate and key files are ignored for this URL",
        ),
        (
            &["--client-cert-auth"],
            "http://localhost:2379 is not encrypted: --client-cert-auth is ignored for this URL",
        ),
        (
            &[
                "--peer-cert-file=a",
                "--peer-key-file=b",
                "--peer-cert-allowed-cn=c",
            ],
            "the allowed names and revocation lists for peer certificates have no effect, \
             because the server does not request certificates",
        ),
        (
            &["--peer-cert-file=a", "--peer-key-file=b", "--peer-auto-tls"],
            "ignoring --peer-auto-tls since certificates are given",
        ),
        (
            &["--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA"],
            "ignoring the weak cipher suite TLS_RSA_WITH_AES_128_CBC_SHA",
        ),
    ] {
        let warnings = flags(args).warnings;
        assert!(warnings.iter().any(|it| it == warning), "{warnings:#?}");
    }
}

#[test]
fn the_environment_can_name_the_config_file() {
    let config = config(&[], &[("ETCD_CONFIG_FILE", "x")], "name: a");
    assert_eq!(config.name, "a");
}

#[test]
fn a_short_progress_interval_is_raised_to_the_minimum() {
    let config = flags(&["--watch-progress-notify-interval=10ms"]);
    assert_eq!(config.watch_progress_notify_interval.as_millis(), 100);
}

#[test]
fn zero_transaction_operations_are_accepted_with_a_warning() {
    let config = flags(&["--max-txn-ops=0"]);
    assert_eq!(config.max_txn_ops, 0);
    assert!(config.warnings.concat().contains("--max-txn-ops=0"));
}

#[test]
fn a_config_file_may_be_utf16() {
    for encode in [u16::to_le_bytes, u16::to_be_bytes] {
        let file = tempfile::NamedTempFile::new().unwrap();
        let units = "\u{feff}name: é🔒\r\n".encode_utf16();
        std::fs::write(&file, Vec::from_iter(units.flat_map(encode))).unwrap();
        let loaded = load(&[format!("--config-file={}", file.path().display())], &[]);
        assert!(matches!(loaded, Ok(Action::Serve(config)) if config.name == "é🔒"));
    }
}

#[test]
fn an_undecodable_config_file_is_rejected_with_the_cause() {
    for (content, cause) in [
        (&b"\xff\xfea"[..], "invalid UTF-16"),
        (b"\xff\xfe\x00\xd8", "invalid UTF-16"),
        (b"name: \xe9", "not valid UTF-8"),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        let loaded = load(&[format!("--config-file={}", file.path().display())], &[]);
        assert!(
            loaded.is_err_and(|error| error.to_string().contains(cause)),
            "{cause}"
        );
    }
}

#[test]
fn a_text_setting_keeps_its_spelling() {
    for name in
        "010 1.10 1e3 0x1F +7 1_000 no True .Inf 123e4567 123456789012345678901234".split(' ')
    {
        for file in [
            "name: @",
            "name: '@'",
            "name: [@ ]",
            "{name: @}",
            "\u{feff}# é\r\nname: @  # comment\r\n",
            "name: 1\nname: @\n---\nx: 2",
            "x: &a @\nname: *a",
            "x: &a {name: @}\n<<: *a",
        ] {
            let file = file.replace('@', name);
            assert_eq!(
                config(&["--config-file=x"], &[], &file).name,
                name,
                "{file}"
            );
        }
    }
}

#[test]
fn an_empty_config_file_means_the_defaults() {
    assert_eq!(
        config(&["--config-file=x"], &[], "# nothing\n").name,
        "default"
    );
}

#[test]
fn an_unusable_config_file_is_rejected_with_the_reason() {
    for (file, error) in [
        ("name: [", "is not valid"),
        ("max-txn-ops: many", "\"many\" for max-txn-ops"),
        ("max-txn-ops: {a: 1}", "max-txn-ops must be a scalar value"),
        (
            "peer-transport-security: {cert-file: x}",
            "--peer-cert-file and --peer-key-file must both be present",
        ),
        (
            "client-transport-security: 7",
            "client-transport-security must be a mapping",
        ),
        (
            "listen-client-urls: http://localhost:1",
            "--advertise-client-urls is required",
        ),
    ] {
        let refusal = load_all(&["--config-file=x"], &[], file).unwrap_err();
        assert!(refusal.message.contains(error), "{}", refusal.message);
    }
}

#[test]
fn jwt_options_follow_the_etcd_syntax() {
    let directory = tempfile::tempdir().expect("a directory");
    let secret = directory.path().join("secret");
    std::fs::write(&secret, "secret").expect("a file");
    let tokens = |rest: &str| {
        let secret = secret.display();
        format!("--auth-token=jwt,sign-method=HS256,priv-key={secret}{rest}")
    };
    let config = flags(&[&tokens(",ttl=1m,pub-key=,leeway=1s")]);
    assert!(config.auth.jwt.is_some());
    let about = |warning: &&String| warning.contains("leeway");
    assert!(config.warnings.iter().any(|warning| about(&warning)));

    for (flag, why) in [
        (tokens(",ttl"), "\"ttl\" is not of the form name=value"),
        (tokens(",ttl=1s=2s"), "is not of the form name=value"),
        (tokens(",ttl=1s,ttl=2s"), "ttl is given twice"),
        (tokens(",ttl=0s"), "ttl=0s must be"),
        (tokens(",ttl=long"), "ttl=long must be"),
        (
            "--auth-token=jwt".to_owned(),
            "jwt requires the sign-method option",
        ),
        ("--auth-token=".to_owned(), "not \"\""),
        ("--auth-token=opaque".to_owned(), "not \"opaque\""),
    ] {
        let message = refusal(&[&flag]).message;
        assert!(message.contains("--auth-token: "), "{message}");
        assert!(message.contains(why), "{message}");
    }
}

#[test]
fn an_amount_of_zero_for_counters_differs_from_none() {
    assert_eq!(flags(&["--force-new-cluster"]).recovery.bump_counters, None);
    let zero = flags(&["--force-new-cluster", "--force-new-cluster-bump-counters=0"]);
    assert_eq!(zero.recovery.bump_counters, Some(0));
}

#[test]
fn a_planned_move_without_a_forced_start_is_rejected() {
    let message = refusal(&["--force-new-cluster-planned-move"]).message;
    assert!(message.contains("needs --force-new-cluster"), "{message}");
}

#[test]
fn a_planned_move_rejects_an_amount_for_counters() {
    let message = refusal(&[
        "--force-new-cluster",
        "--force-new-cluster-planned-move",
        "--force-new-cluster-bump-counters=0",
    ])
    .message;
    assert!(message.contains("keeps the counters"), "{message}");
}

#[test]
fn dev_rejects_the_flags_that_contradict_it() {
    for flag in [
        "--config-file=a",
        "--data-dir=a",
        "--wal-dir=a",
        "--initial-cluster=a=http://a:1",
        "--initial-cluster-state=existing",
        "--discovery-srv=a",
        "--force-new-cluster=true",
        "--log-outputs=stderr,stdout",
    ] {
        let message = refusal(&["--dev", flag]).message;
        let expected = format!("{flag} cannot be combined with --dev");
        assert!(message.starts_with(&expected), "{message}");
    }
}

#[test]
fn dev_advertises_its_listeners_unless_a_flag_sets_the_urls() {
    let mut config = flags(&["--dev", "--advertise-client-urls=http://given:1"]);
    let bound = |text| Url::parse_list(text).unwrap();
    config.advertise_bound(bound("http://bound:2"), bound("http://bound:3"));
    assert_eq!(
        texts(&config.addresses.advertise_clients),
        ["http://given:1"]
    );
    assert_eq!(texts(&config.addresses.advertise_peers), ["http://bound:3"]);
}

#[test]
fn only_the_command_line_selects_dev() {
    assert!(config(&[], &[("BATON_DEV", "true")], "").dev.is_none());
    assert!(config(&["--config-file=a"], &[], "dev: true").dev.is_none());
    assert!(flags(&["--dev=false"]).dev.is_none());
}

#[test]
fn the_variables_of_the_sdks_cause_no_warning() {
    let env = [
        "BATON_BATOND",
        "BATON_CACERT",
        "BATON_CERT",
        "BATON_ENDPOINTS",
        "BATON_USER",
    ];
    let config = config(&["--data-dir=a"], &env.map(|name| (name, "a")), "");
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
}
