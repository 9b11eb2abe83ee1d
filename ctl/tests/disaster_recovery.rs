//! Disaster recovery by `snapshot restore` and by `--force-new-cluster`: what survives, and what must not repeat.

mod counters;
mod earlier_release;
mod forced_once;
mod planned_move;
mod wait;

use std::path::Path;

use baton_client::{Delete, Get, Put};
use baton_proto::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest};
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::release_request::Of;
use baton_proto::v1::{
    AddGuardRequest, CountRequest, HistoryRequest, HoldRequest, HoldResponse, KeepHistoryRequest,
    ReleaseRequest,
};
use baton_recipes_core::recovery::WAITS;
use baton_test_cluster::process::{Cluster, Member, poll_again};
use baton_test_cluster::watcher;

use crate::support::{LIMIT, Tool, baton, lenient, restore, save, single, stop};
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

const LOCK: &str = "locks/reports";
/// Long enough that no hold expires during a test, and not a whole number of seconds.
const TTL_MS: u32 = 600_900;
const FORCE: &str = "--force-new-cluster";
const FORCE_AND_BUMP: [&str; 2] = [FORCE, "--force-new-cluster-bump-counters=1000"];
/// A revision that a test's cluster reaches only through a recovery.
const FENCED: i64 = 1_000_000_000;

/// The first response of a granted hold, and the stream that keeps the hold.
type Held = (HoldResponse, Streaming<HoldResponse>);

fn api(member: &Member) -> BatonClient<Channel> {
    BatonClient::new(member.client().channel())
}

/// Returns a request for `lock` that does not wait.
fn try_lock(lock: &str) -> HoldRequest {
    HoldRequest {
        what: Some(What::Lock(lock.to_owned())),
        wait_ms: Some(0),
        ttl_ms: TTL_MS,
        ..HoldRequest::default()
    }
}

async fn request_hold(member: &Member, request: HoldRequest) -> Result<Held, Status> {
    let mut stream = api(member).hold(request).await?.into_inner();
    let mut held = HoldResponse::default();
    // Keepalives have no event.
    while held.event.is_none() {
        held = stream.message().await?.expect("a response");
    }
    assert!(matches!(held.event, Some(Event::Held(_))), "{held:?}");
    Ok((held, stream))
}

/// Acquires [`LOCK`] without waiting.
async fn hold(member: &Member) -> Held {
    request_hold(member, try_lock(LOCK)).await.expect("a hold")
}

/// Ends the wait for old holders, as an operator can. Returns the revision of that deletion.
async fn end_wait(member: &Member) -> i64 {
    let delete = Delete::prefix(WAITS).request;
    let deleted = member.client().kv().delete_range(delete).await;
    let header = deleted.expect("a deletion").into_inner().header;
    header.expect("a header").revision
}

/// Returns the first fencing token that a recovered cluster issues.
async fn first_token(member: &Member) -> i64 {
    end_wait(member).await;
    hold(member).await.0.fencing_token
}

async fn read(member: &Member, get: Get) -> Vec<KeyValue> {
    let found = member.client().kv().range(get.request).await;
    found.expect("a read").into_inner().kvs
}

async fn grant(member: &Member, id: i64) {
    let request = LeaseGrantRequest { id, ttl: 600 };
    let granted = member.client().lease().lease_grant(request).await;
    granted.expect("a lease");
}

async fn has_lease(member: &Member, id: i64) -> bool {
    let request = LeaseTimeToLiveRequest { id, keys: false };
    let lease = member.client().lease().lease_time_to_live(request).await;
    lease.expect("a response").into_inner().ttl >= 0
}

async fn release(member: &Member, fencing_token: i64) {
    let request = ReleaseRequest {
        of: Some(Of::Lock(LOCK.to_owned())),
        fencing_token,
        forced: false,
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

/// Starts a cluster of `size` members, each restored from `file` with `flags`.
async fn restored_from(file: &Path, size: usize, flags: &str) -> Cluster {
    let copy = Cluster::new(&baton(), size).expect("a directory");
    for member in &copy.members {
        restore(&Tool::batonctl(), member, file, flags).await;
    }
    copy.started().await.expect("the cluster serves")
}

/// Saves a backup of `source`, and starts a single member that is restored from it with `flags`.
async fn restored(source: &Cluster, flags: &str) -> Cluster {
    restored_from(&save(&Tool::batonctl(), source).await, 1, flags).await
}

fn start(member: &mut Member, flags: &[&str]) {
    let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
    member.start_with(&flags).expect("the member starts");
}

async fn restart(member: &mut Member, flags: &[&str]) {
    member.kill();
    start(member, flags);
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

/// Starts a single member with a learner, which a forced start would remove.
async fn with_learner() -> Cluster {
    let mut cluster = Cluster::start(&lenient(), 1).await.expect("a cluster");
    add_learner(&mut cluster).await;
    cluster
}

async fn add_learner(cluster: &mut Cluster) {
    let url = cluster.another().peer_url();
    let add = format!("member add m1 --learner --peer-urls={url}");
    let address = cluster.members[0].address();
    let added = Tool::batonctl().run(&address, &add, "").await;
    assert_eq!(added.code, Some(0), "{added}");
}

async fn member_count(member: &Member) -> usize {
    let address = member.address();
    let members = Tool::batonctl().run(&address, "member list", "").await;
    members.out.lines().count()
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
async fn surviving_writes(member: &Member) -> Held {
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
    grant(member, PLAIN_LEASE).await;
    let put = Put::new("cache/entry", "").lease(PLAIN_LEASE).request;
    member.client().kv().put(put).await.expect("a put");
    count(member, 10, None).await;
    hold(member).await
}

/// Makes the writes that recovery loses.
async fn lost_writes(member: &Member, released_token: i64) -> Issued {
    release(member, released_token).await;
    let (held, _stream) = hold(member).await;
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

    end_wait(member).await;
    let (held, _stream) = hold(member).await;
    assert!(held.fencing_token > issued.last_token, "{held:?}");
    assert_eq!(guarded_write(member, issued.last_token).await, refused);
    assert_eq!(guarded_write(member, held.fencing_token).await, Code::Ok);
    assert!(count(member, 1, None).await > issued.last_number);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restore_repeats_no_token_number_or_hold() {
    let source = single().await;
    let (held, _stream) = surviving_writes(&source.members[0]).await;
    let file = save(&Tool::batonctl(), &source).await;
    let issued = lost_writes(&source.members[0], held.fencing_token).await;

    let copy = restored_from(&file, 3, " --bump-counters=1000").await;
    assert_nothing_repeats(&copy.members[0], &issued).await;
}

#[tokio::test]
async fn a_forced_cluster_repeats_no_token_number_or_hold() {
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

    restart(&mut cluster.members[survivor], &FORCE_AND_BUMP).await;
    assert_nothing_repeats(&cluster.members[survivor], &issued).await;
}

#[tokio::test]
async fn tokens_increase_over_two_restores_of_one_backup() {
    let source = single().await;
    let file = save(&Tool::batonctl(), &source).await;
    let mut tokens = vec![hold(&source.members[0]).await.0.fencing_token];
    for _ in 0..2 {
        let copy = restored_from(&file, 1, "").await;
        tokens.push(first_token(&copy.members[0]).await);
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[tokio::test]
async fn tokens_increase_over_two_forced_survivors_of_one_cluster() {
    let mut cluster = Cluster::start(&baton(), 3).await.expect("a cluster");
    let mut tokens = vec![hold(&cluster.members[0]).await.0.fencing_token];
    for member in &mut cluster.members {
        member.kill();
    }
    for member in &mut cluster.members[1..] {
        restart(member, &[FORCE]).await;
        tokens.push(first_token(member).await);
        member.kill();
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[tokio::test]
async fn a_restored_member_that_is_forced_later_is_fenced_again() {
    let mut copy = restored(&single().await, "").await;
    let member = &mut copy.members[0];
    let token = first_token(member).await;
    restart(member, &[FORCE]).await;
    assert!(first_token(member).await > token + 1000);
}

#[tokio::test]
async fn a_restored_lock_is_free() {
    let source = single().await;
    let _held = hold(&source.members[0]).await;
    let copy = restored(&source, "").await;
    assert!(read(&copy.members[0], Get::prefix(LOCK)).await.is_empty());
}

#[tokio::test]
async fn a_watch_that_resumes_after_a_restore_is_compacted() {
    let source = single().await;
    let file = save(&Tool::batonctl(), &source).await;
    let (held, _stream) = hold(&source.members[0]).await;
    let copy = restored_from(&file, 1, "").await;
    let (client, next) = (copy.members[0].client(), held.fencing_token + 1);
    let watch = watcher::Stream::of_everything(&client, next).await;
    let mut watch = watch.expect("a stream");
    loop {
        let response = tokio::time::timeout(LIMIT, watch.responses.message()).await;
        let response = response.expect("no hang").expect("a stream");
        let response = response.expect("a response");
        assert!(response.events.is_empty(), "{response:?}");
        if response.compact_revision > next {
            break;
        }
    }
}

#[tokio::test]
async fn a_restore_ends_a_lease_without_keys_but_not_one_with_plain_keys() {
    const UNUSED_LEASE: i64 = 8;

    let source = single().await;
    let member = &source.members[0];
    grant(member, UNUSED_LEASE).await;
    grant(member, PLAIN_LEASE).await;
    let put = Put::new("cache/entry", "").lease(PLAIN_LEASE).request;
    member.client().kv().put(put).await.expect("a put");
    let copy = restored(&source, "").await;
    let member = &copy.members[0];
    assert!(!has_lease(member, UNUSED_LEASE).await);
    assert!(has_lease(member, PLAIN_LEASE).await);
    assert_eq!(read(member, Get::key("cache/entry")).await.len(), 1);
}

#[tokio::test]
async fn an_empty_member_can_start_above_the_tokens_of_a_lost_cluster() {
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let member = &mut cluster.members[0];
    restart(member, &[FORCE]).await;
    assert!(first_token(member).await > FENCED);
}

#[tokio::test]
async fn a_restore_keeps_the_hold_history_setting() {
    let source = single().await;
    let keep = KeepHistoryRequest { count: 100 };
    let kept = api(&source.members[0]).keep_history(keep).await;
    kept.expect("history is enabled");
    let copy = restored(&source, "").await;
    first_token(&copy.members[0]).await;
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
    let copy = restored(&source, " --bump-counters=0").await;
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
