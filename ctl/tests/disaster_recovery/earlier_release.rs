//! The recovery files that release 0.1.5 leaves in a data directory.

use std::fs;

use serde_json::{Value, json};

use super::counters::assert_refused;
use super::*;

/// Stages a backup of `source`, with the `meta.json` that `meta` builds from the member's settings.
async fn staged(source: &Cluster, meta: impl FnOnce(Value) -> Value) -> Cluster {
    let (tool, copy) = (Tool::batonctl(), Cluster::new(&baton(), 1));
    let (file, copy) = (save(&tool, source).await, copy.expect("a directory"));
    let member = &copy.members[0];
    restore(&tool, member, &file, " --planned-move").await;
    let restored = json!({
        "name": member.name(),
        "initial_cluster": format!("{}={}", member.name(), member.peer_url()),
        "initial_cluster_token": "baton-test",
        "bump_revision": 0,
        "digest": "00".repeat(32),
    });
    let path = member.data_directory().join("member/meta.json");
    fs::write(path, meta(restored).to_string()).expect("a file");
    copy
}

fn without_options(restored: Value) -> Value {
    let mut meta = json!({"format": 2});
    meta["restored"] = restored;
    meta
}

fn safeguards() -> Value {
    json!({"bump_revision": 0, "bump_counters": 1000, "revoke_holds": true})
}

#[tokio::test]
async fn a_restore_that_was_staged_without_options_is_fenced() {
    let source = single().await;
    let _held = hold(&source.members[0]).await;
    let mut copy = staged(&source, without_options).await;
    restart(&mut copy.members[0], &[]).await;
    assert!(first_token(&copy.members[0]).await > FENCED);
}

#[tokio::test]
async fn a_restore_that_was_staged_without_options_needs_an_amount_for_its_counters() {
    let source = single().await;
    count(&source.members[0], 10, None).await;
    let mut copy = staged(&source, without_options).await;
    let member = &mut copy.members[0];
    assert_refused(member, &[]).await;
    restart(member, &["--force-new-cluster-bump-counters=1000"]).await;
    assert_eq!(count(member, 0, None).await, 1010);
}

#[tokio::test]
async fn a_restore_that_was_staged_with_safeguards_is_fenced_with_their_amount() {
    let source = single().await;
    count(&source.members[0], 10, None).await;
    let meta =
        |it: Value| json!({"format": 2, "restored": null, "safeguarded": [it, safeguards()]});
    let mut copy = staged(&source, meta).await;
    let member = &mut copy.members[0];
    restart(member, &[]).await;
    assert!(first_token(member).await > FENCED);
    assert_eq!(count(member, 0, None).await, 1010);
}

#[tokio::test]
async fn the_record_of_a_forced_start_still_disarms_a_leftover_flag() {
    let mut cluster = with_learner().await;
    let member = &mut cluster.members[0];
    let revision = revision_of(member).await;
    member.kill();
    let record = member.data_directory().join("member/forced");
    fs::write(record, safeguards().to_string()).expect("a file");
    restart(member, &FORCE_AND_BUMP).await;
    assert_eq!(revision_of(member).await, revision);
    assert_eq!(member_count(member).await, 2);
}
