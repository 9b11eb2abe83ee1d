//! Disaster recovery by `snapshot restore` and by `--force-new-cluster`: what survives, and what must not repeat.

use std::path::PathBuf;

use baton_client::Put;
use baton_proto::etcdserverpb::{LeaseGrantRequest, LeaseLeasesRequest};
use baton_proto::log::StoredLease;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::release_request::Of;
use baton_proto::v1::{
    AddGuardRequest, CountRequest, HistoryRequest, HoldRequest, HoldResponse, KeepHistoryRequest,
    ReleaseRequest,
};
use baton_snapshot::{Database, bucket};
use baton_test_cluster::process::{Cluster, Member, poll_again};
use prost::Message;

use crate::support::{LIMIT, Tool, baton, lenient, restore, save, single, stop};
use tonic::transport::Channel;
use tonic::{Code, Request, Streaming};

const LOCK: &str = "locks/reports";
/// Long enough that no hold expires during a test, and not a whole number of seconds.
const TTL_MS: u32 = 600_900;
const RESTORE_SAFEGUARDS: &str =
    " --bump-revision=1000 --mark-compacted --bump-counters=1000 --revoke-holds";
const FORCE: &str = "--force-new-cluster";
const FORCE_SAFEGUARDS: [&str; 4] = [
    FORCE,
    "--force-new-cluster-bump-amount=1000",
    "--force-new-cluster-bump-counters=1000",
    "--force-new-cluster-revoke-holds",
];

fn api(member: &Member) -> BatonClient<Channel> {
    BatonClient::new(member.client().channel())
}

/// Acquires [`LOCK`] without waiting, or resumes a hold. The hold lasts while the stream is open.
async fn hold(
    member: &Member,
    resumed: Option<&HoldResponse>,
) -> (HoldResponse, Streaming<HoldResponse>) {
    let request = HoldRequest {
        what: Some(What::Lock(LOCK.to_owned())),
        wait_ms: Some(0),
        ttl_ms: if resumed.is_some() { 0 } else { TTL_MS },
        session: resumed.map_or(0, |held| held.session),
        fencing_token: resumed.map_or(0, |held| held.fencing_token),
        ..HoldRequest::default()
    };
    let response = api(member).hold(request).await;
    let mut stream = response.expect("a hold").into_inner();
    let held = stream.message().await.expect("a hold").expect("a response");
    assert!(matches!(held.event, Some(Event::Held(_))), "{held:?}");
    (held, stream)
}

async fn release(member: &Member, fencing_token: i64) {
    let request = ReleaseRequest {
        of: Some(Of::Lock(LOCK.to_owned())),
        fencing_token,
    };
    api(member).release(request).await.expect("a release");
}

/// Adds to a counter, and returns the new value.
async fn count(member: &Member, add: i64, request_id: Option<&str>) -> i64 {
    let counter = "invoices".to_owned();
    let mut request = Request::new(CountRequest { counter, add });
    if let Some(id) = request_id {
        let id = id.parse().expect("ASCII");
        request.metadata_mut().insert("baton-request-id", id);
    }
    let counted = api(member).count(request).await.expect("a counter");
    counted.into_inner().value
}

async fn guarded_write(member: &Member, token: i64) -> Code {
    let mut put = Request::new(Put::new("reports/1", "").request);
    put.metadata_mut()
        .insert("baton-fencing-token", token.into());
    let written = member.client().kv().put(put).await;
    written.map_or_else(|status| status.code(), |_| Code::Ok)
}

/// Saves a backup of `source`, and starts a single member from it without safeguards.
async fn restored(source: &Cluster) -> Cluster {
    let mut copy = Cluster::new(&baton(), 1).expect("a directory");
    let file = save(&Tool::batonctl(), source).await;
    restore(&Tool::batonctl(), &copy.members[0], &file, "").await;
    restart(&mut copy.members[0], &[]).await;
    copy
}

async fn restart(member: &mut Member, flags: &[&str]) {
    member.kill();
    let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
    member.start_with(&flags).expect("the member starts");
    let serving = async {
        while member.client().revision().await.is_err() {
            assert!(member.is_running(), "{}", member.log_tail());
            poll_again().await;
        }
    };
    let serving = tokio::time::timeout(LIMIT, serving).await;
    serving.expect("the member serves");
}

/// Returns the store's revision, with a linearizable read.
async fn revision_of(member: &Member) -> i64 {
    member.client().revision().await.expect("a revision")
}

fn server_log(member: &Member) -> String {
    std::fs::read_to_string(member.log_file()).expect("a server log")
}

/// Values that the lost cluster issued to its clients.
struct Issued {
    /// Token of a hold that is in the recovered data, but was released in the lost writes.
    released_token: i64,
    last_token: i64,
    last_number: i64,
}

/// A lease with a key that is not a hold.
const PLAIN_LEASE: i64 = 7;

/// Makes the writes that recovery keeps. They leave [`LOCK`] held.
async fn surviving_writes(member: &Member) -> (HoldResponse, Streaming<HoldResponse>) {
    let guard = AddGuardRequest {
        prefix: "reports/".to_owned(),
        lock: LOCK.to_owned(),
    };
    api(member).add_guard(guard).await.expect("a guard");
    let quota = baton_proto::v1::SetQuotaRequest {
        prefix: "cache/".to_owned(),
        max_keys: Some(1),
        ..Default::default()
    };
    api(member).set_quota(quota).await.expect("a quota");
    let (id, ttl) = (PLAIN_LEASE, 600);
    let mut leases = member.client().lease();
    let granted = leases.lease_grant(LeaseGrantRequest { id, ttl }).await;
    granted.expect("a lease");
    let put = Put::new("cache/entry", "").lease(id).request;
    member.client().kv().put(put).await.expect("a put");
    count(member, 10, None).await;
    hold(member, None).await
}

/// Makes the writes that recovery loses.
async fn lost_writes(member: &Member, released_token: i64) -> Issued {
    release(member, released_token).await;
    let (held, _stream) = hold(member, None).await;
    Issued {
        released_token,
        last_token: held.fencing_token,
        last_number: count(member, 10, None).await,
    }
}

async fn assert_nothing_repeats(member: &Member, issued: &Issued) {
    let refused = Code::FailedPrecondition;
    assert_eq!(guarded_write(member, issued.released_token).await, refused);
    let second = Put::new("cache/second", "").request;
    let over_quota = member.client().kv().put(second).await.expect_err("a quota");
    assert_eq!(over_quota.code(), Code::ResourceExhausted);
    let mut client = member.client().lease();
    let leases = client.lease_leases(LeaseLeasesRequest {}).await;
    let leases = leases.expect("leases").into_inner().leases;
    let ids: Vec<i64> = leases.iter().map(|lease| lease.id).collect();
    assert_eq!(ids, [PLAIN_LEASE]);

    let (held, _stream) = hold(member, None).await;
    assert!(held.fencing_token > issued.last_token, "{held:?}");
    assert_eq!(guarded_write(member, issued.last_token).await, refused);
    assert_eq!(guarded_write(member, held.fencing_token).await, Code::Ok);
    assert!(count(member, 1, None).await > issued.last_number);
}

fn assert_warns(text: &str) {
    for hazard in ["fencing tokens", "counters", "released holds"] {
        assert!(text.contains(hazard), "no warning about {hazard}: {text}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restore_with_safeguards_repeats_no_token_number_or_hold() {
    let source = single().await;
    let (held, _stream) = surviving_writes(&source.members[0]).await;
    let file = save(&Tool::batonctl(), &source).await;
    let issued = lost_writes(&source.members[0], held.fencing_token).await;

    let mut copy = Cluster::new(&baton(), 3).expect("a directory");
    for member in &mut copy.members {
        restore(&Tool::batonctl(), member, &file, RESTORE_SAFEGUARDS).await;
        member.start().expect("the member starts");
    }
    copy.ready().await.expect("the cluster serves");
    for member in &copy.members {
        assert_eq!(count(member, 0, None).await, 1010);
    }
    assert_nothing_repeats(&copy.members[0], &issued).await;
}

#[tokio::test]
async fn a_forced_cluster_with_safeguards_repeats_no_token_number_or_hold() {
    let mut cluster = Cluster::start(&baton(), 3).await.expect("a cluster");
    let leader = cluster.leader().await.expect("a leader");
    let survivor = (leader + 1) % 3;
    let (held, _stream) = surviving_writes(&cluster.members[leader]).await;
    // A linearizable read waits until the survivor has caught up.
    revision_of(&cluster.members[survivor]).await;
    stop(&mut cluster.members[survivor]).await;
    let issued = lost_writes(&cluster.members[leader], held.fencing_token).await;
    for member in &mut cluster.members {
        member.kill();
    }

    restart(&mut cluster.members[survivor], &FORCE_SAFEGUARDS).await;
    assert_nothing_repeats(&cluster.members[survivor], &issued).await;
}

#[tokio::test]
async fn a_restore_without_safeguards_warns() {
    let source = single().await;
    let file = save(&Tool::batonctl(), &source).await;
    for (name, flags) in [("plain", ""), ("safe", RESTORE_SAFEGUARDS)] {
        let (file, data_dir) = (file.display(), source.directory().join(name));
        let line = format!(
            "snapshot restore {file} --data-dir={}{flags}",
            data_dir.display()
        );
        let output = Tool::batonctl().run_without_endpoint(&line).await;
        match flags {
            "" => assert_warns(&output.err),
            _ => assert_eq!(output.err, ""),
        }
    }
    assert_warns(&server_log(&restored(&source).await.members[0]));
}

#[tokio::test]
async fn a_forced_start_without_safeguards_warns_and_they_can_be_added() {
    let mut cluster = single().await;
    let member = &mut cluster.members[0];
    count(member, 10, None).await;
    restart(member, &[FORCE]).await;
    assert_warns(&server_log(member));
    restart(member, &FORCE_SAFEGUARDS).await;
    assert_eq!(count(member, 0, None).await, 1010);
}

#[tokio::test]
async fn leftover_force_flags_change_nothing_until_a_start_without_them() {
    let mut cluster = Cluster::start(&lenient(), 1).await.expect("a cluster");
    let member = &mut cluster.members[0];
    count(member, 10, None).await;
    restart(member, &FORCE_SAFEGUARDS).await;
    let (address, tool) = (member.address(), Tool::batonctl());
    let add = format!(
        "member add m1 --learner --peer-urls={}",
        cluster.another().peer_url()
    );
    assert_eq!(tool.run(&address, &add, "").await.code, Some(0));
    let member = &mut cluster.members[0];
    let (held, _stream) = hold(member, None).await;
    let revision = revision_of(member).await;

    for flags in [&FORCE_SAFEGUARDS[..], &[FORCE], &[]] {
        restart(member, flags).await;
        assert_eq!(revision_of(member).await, revision);
        let members = tool.run(&address, "member list", "").await;
        assert_eq!(members.out.lines().count(), 2, "{members}");
    }
    restart(member, &FORCE_SAFEGUARDS).await;
    assert!(hold(member, None).await.0.fencing_token > held.fencing_token + 1000);
}

/// Restarts a member from a config file that has its flags, and `force-new-cluster` if `forces`.
async fn restart_from_file(member: &mut Member, forces: bool) {
    let flag = format!("--config-file={}", write_config(member, forces).display());
    restart(member, &[&flag]).await;
}

fn write_config(member: &Member, forces: bool) -> PathBuf {
    let mut flags = member.arguments();
    flags.extend(forces.then(|| format!("{FORCE}=true")));
    let settings = flags.iter().filter_map(|flag| flag.split_once('='));
    let lines = settings.map(|(flag, value)| [&flag[2..], ": ", value, "\n"].concat());
    let file = member.data_directory().with_extension("yaml");
    std::fs::write(&file, lines.collect::<String>()).expect("a config file");
    file
}

/// Forces the only member through its config file, and then adds a learner.
async fn forced_from_file_and_grown() -> Cluster {
    let mut cluster = Cluster::start(&lenient(), 1).await.expect("a cluster");
    restart_from_file(&mut cluster.members[0], true).await;
    let url = cluster.another().peer_url();
    let add = format!("member add m1 --learner --peer-urls={url}");
    let address = cluster.members[0].address();
    let added = Tool::batonctl().run(&address, &add, "").await;
    assert_eq!(added.code, Some(0), "{added}");
    cluster
}

async fn member_count(member: &Member) -> usize {
    let address = member.address();
    let members = Tool::batonctl().run(&address, "member list", "").await;
    members.out.lines().count()
}

#[tokio::test]
async fn a_force_key_that_was_removed_without_a_restart_takes_effect_again() {
    let mut cluster = forced_from_file_and_grown().await;
    let member = &mut cluster.members[0];
    write_config(member, false);
    while member.data_directory().join("member/forced").exists() {
        poll_again().await;
    }
    restart_from_file(member, true).await;
    assert_eq!(member_count(member).await, 1);
}

#[tokio::test]
async fn a_leftover_force_key_changes_nothing_even_after_a_start_without_the_config_file() {
    let mut cluster = forced_from_file_and_grown().await;
    let member = &mut cluster.members[0];
    restart(member, &[]).await;
    restart_from_file(member, true).await;
    assert_eq!(member_count(member).await, 2);
}

#[tokio::test]
async fn an_empty_member_can_start_above_the_tokens_of_a_lost_cluster() {
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let member = &mut cluster.members[0];
    restart(member, &FORCE_SAFEGUARDS).await;
    assert!(hold(member, None).await.0.fencing_token > 1000);
}

#[tokio::test]
async fn a_restore_keeps_millisecond_ttls() {
    let source = single().await;
    let (held, _stream) = hold(&source.members[0], None).await;
    let copy = restored(&source).await;
    hold(&copy.members[0], Some(&held)).await;

    let backup = Database::open(&save(&Tool::batonctl(), &copy).await).expect("a backup");
    let mut leases = backup.rows(bucket::LEASE).expect("leases");
    let (_, lease) = leases.next().expect("a lease").expect("a row");
    let lease = StoredLease::decode(lease).expect("a lease");
    // etcd reads only the seconds, which must not be shorter.
    assert_eq!((lease.ttl_ms, lease.ttl), (TTL_MS, 601));
}

#[tokio::test]
async fn a_restore_keeps_the_hold_history_setting() {
    let source = single().await;
    let keep = KeepHistoryRequest { count: 100 };
    let kept = api(&source.members[0]).keep_history(keep).await;
    kept.expect("history is enabled");
    let copy = restored(&source).await;
    let _held = hold(&copy.members[0], None).await;
    let history = api(&copy.members[0])
        .history(HistoryRequest::default())
        .await;
    let history = history.expect("a history").into_inner();
    assert_eq!((history.count, history.holds.len()), (100, 1));
}

#[tokio::test]
async fn a_retry_across_a_restore_is_deduplicated() {
    let source = single().await;
    assert_eq!(count(&source.members[0], 10, Some("first")).await, 10);
    let copy = restored(&source).await;
    assert_eq!(count(&copy.members[0], 10, Some("second")).await, 20);
    assert_eq!(count(&copy.members[0], 10, Some("first")).await, 10);
}

#[tokio::test]
async fn the_advice_for_an_etcd_directory_names_the_cluster_flags() {
    let mut cluster = Cluster::new(&baton(), 3).expect("a directory");
    let member = &mut cluster.members[0];
    let snap = member.data_directory().join("member/snap");
    std::fs::create_dir_all(&snap).expect("a directory");
    std::fs::write(snap.join("db"), "etcd").expect("a file");
    member.start().expect("the member starts");
    member.ended(LIMIT).await.expect("the member exits");
    let log = server_log(member);
    let advice = log.lines().last().expect("an error");
    for flag in [
        "--name",
        "--initial-cluster",
        "--initial-advertise-peer-urls",
    ] {
        assert!(advice.contains(flag), "{advice}");
    }
}
