//! Fuzz invariants of flag, config file and value parsing, checked by unit tests on a few inputs and by the targets in
//! `tools/fuzz/` on many.

use std::time::Duration;

use tokio::time::Instant;

use super::bootstrap::parse_initial_cluster;
use super::value::{parse_duration, parse_int};
use super::{Action, ConfigError, Url, load_with};

/// Loads `text` as command-line arguments, one per line.
pub fn arguments(text: &str) {
    let args: Vec<_> = text.lines().map(str::to_owned).collect();
    check(load_with(&args, &[], &|_| Ok(String::new())));
}

/// Loads `text` as the config file.
pub fn file(text: &str) {
    let args = ["--config-file=it".to_owned()];
    check(load_with(&args, &[], &|_| Ok(text.to_owned())));
}

/// Checks that an error has a message, and that an accepted configuration is usable.
fn check(loaded: Result<Action, ConfigError>) {
    match loaded {
        Err(refusal) => assert!(!refusal.message.is_empty()),
        Ok(Action::Print(_) | Action::Version(_) | Action::Supervise(_)) => {}
        Ok(Action::Serve(config)) => {
            let times = [
                config.heartbeat_interval,
                config.election_timeout,
                config.grpc_keepalive_interval.unwrap_or_default(),
                config.grpc_keepalive_timeout,
                config.compaction.pause,
                config.watch_progress_notify_interval,
                config.auth.token_ttl,
            ];
            let can_pass = |time: &Duration| Instant::now().checked_add(*time).is_some();
            assert!(times.iter().all(can_pass), "{times:?}");
            if let Err(refusal) = config.bootstrap() {
                assert!(!refusal.message.is_empty());
            }
        }
    }
}

/// Checks that parsed values round-trip through their text form.
pub fn values(text: &str) {
    if let Ok(urls) = Url::parse_list(text) {
        let written: Vec<_> = urls.iter().map(Url::as_str).collect();
        assert_eq!(Url::parse_list(&written.join(",")), Ok(urls));
    }
    if let Ok(cluster) = parse_initial_cluster(text) {
        let written = cluster.iter().flat_map(|(name, urls)| {
            let pair = move |url| format!("{name}={url}");
            urls.iter().map(pair)
        });
        let written: Vec<_> = written.collect();
        assert_eq!(parse_initial_cluster(&written.join(",")), Ok(cluster));
    }
    if let Some(time) = parse_duration(text) {
        assert_eq!(
            parse_duration(&format!("{}ns", time.as_nanos())),
            Some(time)
        );
    }
    if let Some(number) = parse_int(text) {
        assert_eq!(parse_int(&number.to_string()), Some(number));
        assert!(text.matches(['+', '-']).count() <= 1);
    }
}

#[cfg(test)]
mod tests {
    use baton_test_cluster::inputs::texts;

    use super::*;

    #[test]
    fn arbitrary_arguments_are_rejected_or_usable() {
        let samples = [
            "--name=a\n--initial-cluster=a=http://a:1,b=http://b:1\n--initial-cluster-state\nnew",
            "--listen-client-urls=https://[::1]:2\n--advertise-client-urls=unix://a\n--cert-file=c\n--key-file=k",
            "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256\n--feature-gates=AllBeta=false",
            "--auth-token-ttl=18446744073709551615\n--auto-compaction-retention=5124095576030431",
            "--auth-token=simple,a=b\n--grpc-keepalive-timeout=2562047h47m\n--pre-vote=0\n--cors=a, b",
        ];
        for text in texts(&samples, 250) {
            arguments(&text);
        }
    }

    #[test]
    fn an_arbitrary_file_is_rejected_or_usable() {
        let samples = [
            "name: a\ndata-dir: {a: [1, 2.5, null]}\nlisten-peer-urls: [http://a:1]\n",
            "client-transport-security:\n  cert-file: \"\\x41\"\n  auto-tls: true\n",
            "a: &a [*a, 1e999]\nb: !!binary |\n  AA==\n? [x]\n: y\n--- # next\n",
        ];
        for text in texts(&samples, 1_000) {
            file(&text);
        }
    }

    #[test]
    fn parsed_values_round_trip() {
        let samples = [
            "http://b:2, http://[::1]:1,https://a:65535",
            "unix://a.sock, unixs:///b",
            "a=http://a:1,a=https://b:1, b=http://c:2",
            "1h2m3.5s6ms7us8ns",
            "+0x7fffffffffffffff",
            "-0b101",
            "0o17",
        ];
        for text in texts(&samples, 10_000) {
            values(&text);
        }
    }
}
