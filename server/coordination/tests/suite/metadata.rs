//! Request metadata, and the end of streams that require a leader.

use std::time::Duration;

use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::metadata::{
    attempt_timeout, fencing_tokens, leader_lost, parse_timeout, requires_leader,
};
use batond_replication::core::Leadership;
use futures_util::FutureExt;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;

fn led_by(leader: u64) -> Leadership {
    Leadership {
        term: 1,
        leader,
        since: Instant::now(),
    }
}

#[tokio::test(start_paused = true)]
async fn a_brief_leader_loss_keeps_streams_open() {
    let (tx, rx) = watch::channel(led_by(1));
    let lost = tokio::spawn(leader_lost(rx, Duration::from_secs(3)));
    for _ in 0..5 {
        tx.send_replace(led_by(0));
        tokio::time::sleep(Duration::from_secs(2)).await;
        tx.send_replace(led_by(2));
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    assert!(!lost.is_finished());
}

#[tokio::test]
async fn streams_end_when_raft_stops_without_a_leader() {
    let (_, rx) = watch::channel(led_by(0));
    let lost = leader_lost(rx, Duration::from_secs(3));
    assert!(lost.now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_prolonged_leader_loss_ends_streams() {
    let (tx, rx) = watch::channel(led_by(1));
    let started = Instant::now();
    tx.send_replace(led_by(0));
    leader_lost(rx, Duration::from_secs(3)).await;
    assert_eq!(started.elapsed(), Duration::from_secs(3));
}

#[test]
fn timeouts_are_parsed_in_every_unit() {
    for (text, timeout) in [
        ("1H", Some(Duration::from_secs(3600))),
        ("2M", Some(Duration::from_secs(120))),
        ("3S", Some(Duration::from_secs(3))),
        ("99999999m", Some(Duration::from_millis(99_999_999))),
        ("5u", Some(Duration::from_micros(5))),
        ("6n", Some(Duration::from_nanos(6))),
        ("", None),
        ("S", None),
        ("1", None),
        ("1é", None),
        ("123456789S", None),
        ("-1S", None),
    ] {
        assert_eq!(parse_timeout(text), timeout, "{text}");
    }
}

#[test]
fn an_attempt_timeout_without_a_unit_is_rejected() {
    let mut metadata = MetadataMap::new();
    metadata.insert("baton-attempt-timeout", "600".parse().unwrap());
    let status = tonic::Status::from(attempt_timeout(&metadata).unwrap_err());
    let cause = "baton-attempt-timeout is \"600\", but must be";
    assert!(status.message().contains(cause), "{status}");
}

#[test]
fn fencing_tokens_are_positive_numbers() {
    let mut metadata = MetadataMap::new();
    assert_eq!(fencing_tokens(&metadata), Ok(vec![]));
    metadata.append("baton-fencing-token", "17, 4".parse().unwrap());
    metadata.append("baton-fencing-token", "33".parse().unwrap());
    assert_eq!(fencing_tokens(&metadata), Ok(vec![17, 4, 33]));
    for wrong in ["0", "-3", "0x1f", "", "5,"] {
        metadata.insert("baton-fencing-token", wrong.parse().unwrap());
        let refused = Err(RpcError::MalformedFencingToken);
        assert_eq!(fencing_tokens(&metadata), refused, "{wrong:?}");
    }
}

#[test]
fn only_the_value_true_requires_a_leader() {
    let mut metadata = MetadataMap::new();
    assert!(!requires_leader(&metadata));
    metadata.insert("hasleader", "1".parse().unwrap());
    assert!(!requires_leader(&metadata));
    metadata.insert("hasleader", "true".parse().unwrap());
    assert!(requires_leader(&metadata));
}
