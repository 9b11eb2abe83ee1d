//! A member that has diverged is detected, saves its state, and resynchronizes from the majority.

use std::path::PathBuf;

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{self as pb, AlarmType};
use baton_proto::log::StoredStateHash;
use baton_proto::mvccpb::KeyValue;
use baton_snapshot::{Database, Summary};
use baton_state_machine::{Rev, RowChange, Table};
use baton_test_cluster::client::Client;
use baton_test_cluster::process::{Cluster, Member, Program};
use baton_test_cluster::watcher::Stream;
use batond_storage::{DataDir, STATE_HASH_KEY, StateStore};
use bytes::Bytes;
use prost::Message;

use crate::baton;
use crate::support::{TIMEOUT, id_of, log, start_cluster, until, until_logged};

/// The revision of the only write to `k`.
const WRITTEN: i64 = 2;
/// The revision of a write that only the diverged member has.
const AHEAD: i64 = 5_000_000;

const COMPARED: &str = "finished a full comparison";
const REPAIRED: &str = "consistent with the majority again";

async fn start(program: Program, count: usize) -> Cluster {
    let program = program.flag("--strict-reconfig-check=false");
    let cluster = start_cluster(&program, count).await;
    let client = cluster.members[0].client();
    assert_eq!(client.put("k", "right").await.expect("a write"), WRITTEN);
    cluster
}

fn comparisons(cluster: &Cluster) -> usize {
    let of = |member| log(member).matches(COMPARED).count();
    cluster.members.iter().map(of).sum()
}

/// Stops a member that has the write to `k`, and writes the row that `change` derives from its store.
async fn tamper(member: &mut Member, change: impl FnOnce(&dyn StateStore) -> RowChange) {
    until("the write to k", async || value(member).await.is_some()).await;
    member.terminate().await.expect("a clean stop");
    let directory = DataDir::open(member.data_directory()).expect("its data");
    let store = directory.open_state().expect("its state");
    store.write(vec![change(&store)]).expect("a write");
    store.sync().expect("a sync");
}

fn pair(revision: i64, key: &'static str, value: &'static str) -> RowChange {
    let pair = KeyValue {
        key: key.into(),
        value: value.into(),
        create_revision: revision,
        mod_revision: revision,
        version: 1,
        lease: 0,
    };
    let rev = Rev {
        main: revision,
        sub: 0,
    };
    RowChange {
        table: Table::Rev,
        key: rev.row_key().to_vec().into(),
        value: Some(pair.encode_to_vec().into()),
    }
}

fn altered_value(_: &dyn StateStore) -> RowChange {
    pair(WRITTEN, "k", "wrong")
}

/// A write that the cluster lacks, with no trace in the running hash: the damage of a torn snapshot.
fn extra_write(_: &dyn StateStore) -> RowChange {
    pair(AHEAD, "only-here", "acknowledged")
}

/// Restarts a member with a changed row, and waits until it has been repaired.
async fn diverge(member: &mut Member, change: impl FnOnce(&dyn StateStore) -> RowChange) {
    tamper(member, change).await;
    member.start().expect("a start");
    until_logged(member, REPAIRED).await;
    until("service", async || value(member).await.is_some()).await;
    assert!(member.is_running(), "the same process serves again");
}

fn saved(member: &Member, extension: &str) -> PathBuf {
    let files = std::fs::read_dir(member.data_directory().join("diverged"));
    let mut paths = files.expect("a directory").map(|file| file.unwrap().path());
    let found = paths.find(|path| path.extension().is_some_and(|it| it == extension));
    found.expect("a saved file")
}

async fn alarm(client: &Client, action: AlarmAction) -> Option<Vec<u64>> {
    let request = pb::AlarmRequest {
        action: action.into(),
        member_id: 0,
        alarm: AlarmType::Corrupt.into(),
    };
    let response = client.maintenance().alarm(request).await.ok()?;
    let alarms = response.into_inner().alarms;
    Some(alarms.iter().map(|alarm| alarm.member_id).collect())
}

/// Waits until the CORRUPT alarm is raised for exactly these members.
async fn until_alarms(client: &Client, members: &[u64]) {
    let matches = async || alarm(client, AlarmAction::Get).await.as_deref() == Some(members);
    until(&format!("alarms for {members:x?}"), matches).await;
}

async fn value(member: &Member) -> Option<Bytes> {
    let request = pb::RangeRequest {
        key: "k".into(),
        serializable: true,
        ..Default::default()
    };
    let response = member.client().kv().range(request).await.ok()?;
    Some(response.into_inner().kvs.pop()?.value)
}

#[tokio::test]
async fn an_altered_value_is_repaired_with_default_flags() {
    let mut cluster = start(baton(), 3).await;
    diverge(&mut cluster.members[2], altered_value).await;
    assert_eq!(value(&cluster.members[2]).await.unwrap(), "right");
    until_alarms(&cluster.members[0].client(), &[]).await;
}

#[tokio::test]
async fn a_different_running_hash_is_enough_to_resynchronize_a_member() {
    let mut cluster = start(baton(), 3).await;
    until(COMPARED, async || comparisons(&cluster) > 0).await;
    cluster.members[2]
        .client()
        .revision()
        .await
        .expect("a read");
    let other_hash = |store: &dyn StateStore| {
        let row = store.get(Table::Meta, STATE_HASH_KEY).unwrap().unwrap();
        let mut stored = StoredStateHash::decode(row).unwrap();
        assert!(stored.is_comparable);
        stored.hash ^= 1;
        RowChange {
            table: Table::Meta,
            key: STATE_HASH_KEY.into(),
            value: Some(stored.encode_to_vec().into()),
        }
    };
    diverge(&mut cluster.members[2], other_hash).await;
}

#[tokio::test]
async fn a_write_that_only_the_minority_has_is_saved_and_reported() {
    let mut cluster = start(baton(), 3).await;
    let member = &mut cluster.members[2];
    diverge(member, extra_write).await;
    let report = std::fs::read_to_string(saved(member, "txt")).unwrap();
    assert_eq!(report, "extra\tonly-here\n");
    let backup = Database::open(&saved(member, "db")).expect("a backup");
    assert!(Summary::of(&backup, |_| {}).unwrap().revision > AHEAD);
}

#[tokio::test]
async fn the_revision_moves_past_the_tokens_of_the_minority() {
    let mut cluster = start(baton(), 3).await;
    diverge(&mut cluster.members[2], extra_write).await;
    let client = cluster.members[0].client();
    assert!(client.put("next", "").await.expect("a write") > AHEAD);
}

#[tokio::test]
async fn watches_on_the_majority_continue_across_the_revision_bump() {
    let mut cluster = start(baton(), 3).await;
    let client = cluster.members[0].client();
    let live = Stream::of_everything(&client, WRITTEN).await.unwrap();
    diverge(&mut cluster.members[2], extra_write).await;
    client.put("last", "").await.expect("a write");
    // The repaired member has no recent events in memory, and reads them from its store.
    let replayed = Stream::of_everything(&cluster.members[2].client(), WRITTEN).await;
    for mut stream in [live, replayed.unwrap()] {
        let mut keys = Vec::new();
        while keys.len() < 4 {
            let response = stream.responses.message().await.unwrap().unwrap();
            keys.extend(response.events.into_iter().map(|it| it.kv.unwrap().key));
        }
        let marker = "baton.recipes/revision-bump";
        assert_eq!(keys, ["k", marker, marker, "last"]);
    }
}

#[tokio::test]
async fn a_learner_is_repaired_from_a_single_voter() {
    let mut cluster = start(baton(), 1).await;
    let add = pb::MemberAddRequest {
        peer_ur_ls: vec![cluster.another().peer_url()],
        is_learner: true,
        is_observer: false,
    };
    let client = cluster.members[0].client();
    client.cluster().member_add(add).await.expect("a learner");
    let learner = &mut cluster.members[1];
    learner.start().expect("a start");
    diverge(learner, altered_value).await;
    assert_eq!(value(learner).await.unwrap(), "right");
}

#[tokio::test]
async fn a_state_that_cannot_be_saved_is_not_replaced() {
    let mut cluster = start(baton(), 3).await;
    let member = &mut cluster.members[2];
    tamper(member, extra_write).await;
    let obstacle = member.data_directory().join("diverged");
    std::fs::write(&obstacle, "").unwrap();
    member.start().expect("a start");
    assert!(!member.ended(TIMEOUT).await.expect("an exit").success());
    std::fs::remove_file(obstacle).unwrap();
    member.start().expect("a start");
    until_logged(member, REPAIRED).await;
    let report = std::fs::read_to_string(saved(member, "txt")).unwrap();
    assert_eq!(report, "extra\tonly-here\n");
}

#[tokio::test]
async fn a_diverged_member_can_be_forced_to_continue_alone() {
    let mut cluster = start(baton(), 3).await;
    let member = &mut cluster.members[2];
    tamper(member, altered_value).await;
    std::fs::write(member.data_directory().join("diverged"), "").unwrap();
    member.start().expect("a start");
    member.ended(TIMEOUT).await.expect("an exit");
    cluster.members[..2]
        .iter_mut()
        .for_each(|member| member.kill());
    let member = &mut cluster.members[2];
    let forced = member.start_with(&["--force-new-cluster".to_owned()]);
    forced.expect("a start");
    until_alarms(&member.client(), &[]).await;
    assert_eq!(value(member).await.unwrap(), "wrong");
}

#[tokio::test]
async fn an_uncompared_state_is_saved_before_a_snapshot_that_contradicts_it() {
    // Without the check, no state is ever compared: the situation during an upgrade.
    let program = baton()
        .flag("--divergence-check=false")
        .flag("--snapshot-count=5")
        .flag("--snapshot-catchup-entries=1");
    let mut cluster = start(program, 3).await;
    tamper(&mut cluster.members[2], altered_value).await;
    let client = cluster.members[0].client();
    let index = |at: usize, position: &str| {
        batond_storage::inspect(&cluster.members[at].data_directory(), false)["log"]
            [position]["index"]
            .as_u64()
    };
    let last = index(2, "last");
    until(
        "only a snapshot can update the stopped member",
        async || {
            client.put("later", "").await.expect("a write");
            (0..2).all(|at| index(at, "purged") > last)
        },
    )
    .await;
    let member = &mut cluster.members[2];
    member.start().expect("a start");
    until_logged(member, "saved the diverged state").await;
    let report = std::fs::read_to_string(saved(member, "txt")).unwrap();
    assert_eq!(report, "value\tk\n");
}

#[tokio::test]
async fn the_initial_check_repairs_a_member_before_it_serves() {
    let program = baton()
        .flag("--feature-gates=InitialCorruptCheck=true")
        .flag("--divergence-check=false");
    let mut cluster = start(program, 3).await;
    let member = &mut cluster.members[2];
    diverge(member, altered_value).await;
    let log = log(member);
    let (before_repair, _) = log.split_once(REPAIRED).unwrap();
    assert_eq!(before_repair.matches("ready to serve").count(), 1, "{log}");
}

#[tokio::test]
async fn etcds_periodic_check_works_on_its_own() {
    let program = baton()
        .flag("--corrupt-check-time=300ms")
        .flag("--divergence-check=false");
    let mut cluster = start(program, 3).await;
    diverge(&mut cluster.members[2], altered_value).await;
    assert_eq!(value(&cluster.members[2]).await.unwrap(), "right");
}

#[tokio::test]
async fn a_tie_blocks_requests_until_one_member_is_removed() {
    let mut cluster = start(baton(), 2).await;
    let client = cluster.members[0].client();
    let id = id_of(&cluster.members[1].client()).await;
    tamper(&mut cluster.members[1], altered_value).await;
    cluster.members[1].start().expect("a start");
    until_alarms(&client, &[0]).await;
    let error = client.put("k", "v").await.expect_err("an error");
    assert_eq!(error.message(), "etcdserver: corrupt cluster");

    // Disarming alone does not help.
    alarm(&client, AlarmAction::Deactivate).await.unwrap();
    until_alarms(&client, &[0]).await;

    let remove = pb::MemberRemoveRequest { id };
    let removed = client.cluster().member_remove(remove).await;
    removed.expect("a removal");
    cluster.members[1].ended(TIMEOUT).await.expect("an exit");
    alarm(&client, AlarmAction::Deactivate).await.unwrap();
    client.put("k2", "").await.expect("a write");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_voter_that_returns_breaks_the_tie() {
    let mut cluster = start(baton(), 3).await;
    let client = cluster.members[0].client();
    tamper(&mut cluster.members[2], altered_value).await;
    cluster.members[1].terminate().await.expect("a clean stop");
    cluster.members[2].start().expect("a start");
    let is_stopped = async || {
        client
            .put("x", "")
            .await
            .is_err_and(|e| e.message().contains("corrupt"))
    };
    until("the cluster-wide alarm", is_stopped).await;
    cluster.members[1].start().expect("a start");
    until_logged(&cluster.members[2], REPAIRED).await;
    until_alarms(&client, &[]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn writes_and_compactions_raise_no_false_alarm() {
    let program = baton()
        .flag("--corrupt-check-time=1ms")
        .flag("--compaction-batch-limit=5");
    let cluster = start(program, 3).await;
    let client = cluster.members[0].client();
    let mut round = 0;
    until("three comparisons", async || {
        round += 1;
        for key in 0..20 {
            let key = format!("{}/{key}", round % 3);
            client.put(key, "v").await.expect("a write");
        }
        let delete = pb::DeleteRangeRequest {
            key: "1/".into(),
            range_end: "10".into(),
            ..Default::default()
        };
        client.kv().delete_range(delete).await.expect("a deletion");
        let revision = client.revision().await.expect("a read");
        client.compact(revision - 5).await.expect("a compaction");
        comparisons(&cluster) >= 3
    })
    .await;
    for member in &cluster.members {
        assert!(!log(member).contains("found data inconsistency"));
    }
}

#[tokio::test]
async fn a_state_store_of_an_earlier_cluster_with_the_same_flags_is_saved_and_replaced() {
    let mut cluster = start(baton(), 3).await;
    cluster.ready().await.unwrap();
    cluster.members[..2].iter_mut().for_each(|it| it.kill());
    cluster.members[2].terminate().await.unwrap();
    let store = |member: &Member| {
        let dir = member.data_directory().join("member");
        dir.join(std::fs::read_to_string(dir.join("CURRENT")).unwrap().trim())
    };
    let earlier = cluster.directory().join("earlier");
    std::fs::rename(store(&cluster.members[2]), &earlier).unwrap();
    for member in &cluster.members {
        std::fs::remove_dir_all(member.data_directory()).unwrap();
    }
    let mut cluster = cluster.started().await.unwrap();
    let member = &mut cluster.members[2];
    for _ in 0..30 {
        member.client().put("k", "current").await.unwrap();
    }
    member.terminate().await.unwrap();
    std::fs::remove_dir_all(store(member)).unwrap();
    std::fs::rename(earlier, store(member)).unwrap();
    member.start().unwrap();
    member.serves().await.unwrap();
    assert_eq!(value(member).await.unwrap(), "current");
    assert!(saved(member, "db").is_file());
}
