//! Differential test: sends random requests to Baton and to a real etcd, and compares every response and event.
//!
//! `BATON_DIFF_REQUESTS` sets the number of requests per seed, and `BATON_DIFF_SEED` replaces the default seeds with one other.
//! `BATON_DIFF_SUBJECT` names another server to test instead of Baton. The long run is
//! `BATON_DIFF_REQUESTS=100000 cargo test --release --workspace --test e2e differential:: -- --ignored --nocapture`.

mod compare;
mod generate;
mod intended;
mod lockstep;
mod request;
mod streams;
mod tokens;

use baton_test_cluster::process::Program;
use baton_test_cluster::programs::{baton, etcd};
use lockstep::Tamper;

/// One odd and one even seed, which run Baton without and with its value cache.
const SEEDS: [u64; 2] = [1, 2];

fn env_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Returns the server under test.
fn subject(seed: u64) -> Program {
    if let Ok(path) = std::env::var("BATON_DIFF_SUBJECT") {
        return Program::new(path);
    }
    let batond = baton();
    match seed % 2 {
        0 => batond,
        _ => batond.flag("--value-cache-bytes=0"),
    }
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn baton_responds_to_random_requests_like_etcd() {
    let etcd = etcd();
    let seeds = env_number("BATON_DIFF_SEED").map_or(SEEDS.to_vec(), |seed| vec![seed]);
    let requests = env_number("BATON_DIFF_REQUESTS").unwrap_or(3_000) as usize;
    for difference in intended::INTENDED {
        eprintln!("intended: {}, because {}", difference.what, difference.why);
    }
    for (what, why) in intended::NORMALISED.iter().chain(intended::AVOIDED) {
        eprintln!("not compared: {what}, because {why}");
    }
    for seed in seeds {
        match lockstep::run(&subject(seed), &etcd, seed, requests, Tamper::Nothing).await {
            Ok(watchers) => {
                eprintln!(
                    "seed {seed}: no difference in {requests} requests and {watchers} watchers"
                );
            }
            Err(difference) => panic!(
                "{difference}\nrepeat with BATON_DIFF_SEED={seed} BATON_DIFF_REQUESTS={requests}"
            ),
        }
    }
}

/// Both servers are etcd, so the only difference is the injected one.
#[tokio::test]
#[ignore = "needs etcd"]
async fn every_injected_difference_is_detected() {
    let etcd = etcd();
    for tamper in [
        Tamper::Count,
        Tamper::LostEvent,
        Tamper::PreviousValue,
        Tamper::Hash,
    ] {
        let outcome = lockstep::run(&etcd, &etcd, 1, 1_000, tamper).await;
        assert!(outcome.is_err(), "{tamper:?} was not detected");
    }
}
