//! Compares verdicts with Go's `crypto/x509` on the chains that `oracle/main.go` generates. `BATON_TEST_SEED` selects the seed.

use std::net::IpAddr;
use std::process::Command;

use super::Peer;
use crate::{Authorities, Certificate, describe, pem};

const CHAINS: usize = 4000;

/// Returns whether `reason` is an intended rejection of a chain that Go accepts.
fn is_intended(peer: &Peer, reason: &str, is_mutated: bool) -> bool {
    // Go tolerates some invalid encodings, such as trailing data in an extension. A bundle's malformed roots are skipped, so
    // `reason` does not mention them.
    let mut skipped = peer
        .trusted
        .iter()
        .filter_map(|root| Authorities::of(vec![root.clone()]).err());
    let is_malformed =
        reason.contains("malformed") || skipped.any(|error| describe(&error).contains("malformed"));
    is_mutated && is_malformed
}

/// Returns whether the certificate names `host` only with a trailing dot. This is the only intended
/// acceptance of a chain that Go rejects: rustls does not tell the two forms of a host apart.
fn needs_trailing_dot(peer: &Peer, host: &str) -> bool {
    let leaf = Certificate::parse(&peer.presented[0]).unwrap();
    host.parse::<IpAddr>().is_err()
        && !leaf.is_valid_for(host)
        && leaf.is_valid_for(&format!("{host}."))
}

/// Runs the oracle, which prints one paragraph per chain.
fn generate(seed: u64) -> String {
    let output = Command::new("go")
        .args(["run", "."])
        .args([format!("-seed={seed}"), format!("-count={CHAINS}")])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/oracle"))
        .output()
        .expect("this test needs `go` on the PATH");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "BATON_TEST_SEED={seed}: the Go oracle failed: {stderr}"
    );
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[ignore = "needs go"]
fn generated_chains_get_the_same_verdict_as_in_go() {
    let seed = std::env::var("BATON_TEST_SEED").map_or(1, |seed| {
        seed.parse()
            .expect("BATON_TEST_SEED must be an unsigned integer")
    });
    // Numbers of equal verdicts, indexed by `is_mutated` and `go_accepts`.
    let mut agreed = [[0; 2]; 2];
    for (index, case) in generate(seed).split_terminator("\n\n").enumerate() {
        let field = |name| case.lines().find_map(|it| it.strip_prefix(name)).unwrap();
        let go_accepts = field("verdict: ") == "accepted";
        let is_mutated = field("mutated: ") == "true";
        let host = Some(field("host: ")).filter(|host| !host.is_empty());
        let time = field("time: ").parse().unwrap();
        let (trusted, presented) = case.split_once("\npresented:").unwrap();
        let peer = Peer {
            presented: pem::chain(presented.as_bytes()),
            trusted: pem::chain(trusted.as_bytes()),
            days_from_now: 0,
        };
        match std::panic::catch_unwind(|| peer.verify_at(host, time)) {
            Ok(verdict) if verdict.is_ok() == go_accepts => {
                agreed[usize::from(is_mutated)][usize::from(go_accepts)] += 1;
            }
            Ok(Err(reason)) if is_intended(&peer, &reason, is_mutated) => {}
            Ok(Ok(())) if host.is_some_and(|host| needs_trailing_dot(&peer, host)) => {}
            outcome => {
                let found = outcome.map_or("a panic".to_owned(), |it| format!("{it:?}"));
                panic!("BATON_TEST_SEED={seed}, chain {index}: got {found}\n{case}");
            }
        }
    }
    let [intact, mutated] = agreed;
    let counts = format!(
        "BATON_TEST_SEED={seed}: [rejected, accepted] is {intact:?} intact, {mutated:?} mutated"
    );
    assert!(intact.iter().all(|n| *n > CHAINS / 5), "{counts}");
    assert!(mutated.iter().all(|n| *n > CHAINS / 40), "{counts}");
    let differences = CHAINS - agreed.as_flattened().iter().sum::<usize>();
    assert!(differences < CHAINS / 50, "{counts}");
}
