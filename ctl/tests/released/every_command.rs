//! A data directory of 0.1.5 whose WAL has every kind of command unapplied.

use std::collections::BTreeSet;
use std::process::Command;

use baton_test_cluster::process::Cluster;
use prost_reflect::DescriptorPool;
use serde_json::Value;

use super::{expected, install, run_describe, start, unpack_archive};
use crate::support::baton;

/// The highest field number of `Command` in 0.1.5.
const LAST_FIELD: u32 = 47;

fn unpack() -> Cluster {
    let cluster = unpack_archive("every-command", 1);
    install(&cluster, "killed", 0);
    cluster
}

/// Returns the JSON names of the fields that the unapplied commands of the first member have.
fn unapplied_fields(cluster: &Cluster) -> BTreeSet<String> {
    let output = Command::new(baton().path())
        .arg("inspect")
        .arg(cluster.members[0].data_directory())
        .arg("--entries")
        .output();
    let output = output.expect("batond runs");
    let report: Value = serde_json::from_slice(&output.stdout).expect("a report");
    let index = |position: &Value| position["index"].as_u64().expect("an index");
    let applied = index(&report["state"]["applied"]);
    let entries = report["log"]["entries"].as_array().expect("the entries");
    entries
        .iter()
        .filter(|entry| index(entry) > applied)
        .filter_map(|entry| entry["content"]["command"].as_object())
        .flat_map(|command| command.keys().cloned())
        .collect()
}

#[test]
#[ignore = "needs curl and jq"]
fn the_fixture_has_every_kind_of_command_unapplied() {
    let pool = DescriptorPool::decode(baton_proto::LOG_DESCRIPTORS).expect("valid descriptors");
    let command = pool.get_message_by_name("baton.log.v1.Command");
    let command = command.expect("log.proto defines Command");
    let unapplied = unapplied_fields(&unpack());
    let missing: Vec<String> = command
        .fields()
        .filter(|field| field.containing_oneof().is_some() || field.name() == "batch")
        .filter(|field| field.number() <= LAST_FIELD)
        .map(|field| field.json_name().to_owned())
        .filter(|kind| !unapplied.contains(kind))
        .collect();
    assert!(missing.is_empty(), "the fixture lacks {missing:?}");
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn replaying_every_command_gives_the_contents_that_the_release_served() {
    let mut cluster = unpack();
    start(&mut cluster.members[0]).await;
    assert_eq!(
        run_describe(&cluster, "contents", 0),
        expected(&cluster, "contents")
    );
}

/// Members compare these hashes during a rolling upgrade, and take a mismatch for divergence.
#[tokio::test]
#[ignore = "needs curl and jq"]
async fn every_replayed_entry_has_the_state_hash_that_the_release_computed() {
    let mut cluster = unpack();
    start(&mut cluster.members[0]).await;
    let expected = expected(&cluster, "hashes");
    let mut found = run_describe(&cluster, "hashes", 0);
    // The start and the login have appended entries.
    found.truncate(expected.len());
    assert_eq!(found, expected);
}
