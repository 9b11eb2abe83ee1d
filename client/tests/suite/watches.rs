//! Watches.

use baton_client::{Client, Options, Watch, WatchError, Watcher, pb};
use baton_test_cluster::process::{Cluster, Program, poll_again};
use baton_test_cluster::programs::baton;
use baton_test_cluster::proxy::Mode;

use crate::{
    add_fallback, grant, in_use, on_both, options, put_with_retry, short_attempt_client, single,
    three,
};

on_both!(
    watches_on_one_stream_get_their_own_events,
    a_watch_starts_at_a_past_revision,
    a_watch_resumes_when_its_member_is_killed,
    events_during_an_outage_are_delivered_after_it,
    a_watch_ends_if_the_cluster_has_another_history,
    a_watch_from_a_compacted_revision_fails,
    a_slow_reader_misses_no_event_and_blocks_no_other_watch,
    a_watch_of_an_empty_range_is_rejected_with_the_reason,
    a_watch_fails_over_from_a_member_without_a_leader,
    a_watch_fails_over_when_its_creation_times_out,
    an_idle_watch_fails_over_when_a_read_times_out,
    a_dropped_watcher_is_cancelled_at_the_server,
);

async fn put(client: &Client, key: &str, value: &str) -> i64 {
    let put = client.put((key, value)).await.expect("put");
    put.header.expect("header").revision
}

async fn watch(client: &Client, watch: Watch) -> Watcher {
    client.watch(watch).await.expect("watch")
}

/// Reads events up to `revision`, checks their order and returns their revisions.
async fn read_to(watcher: &mut Watcher, revision: i64) -> Vec<i64> {
    let mut seen: Vec<i64> = Vec::new();
    loop {
        let notified = watcher.next().await.expect("notification");
        for event in &notified.events {
            let at = event.kv.as_ref().expect("kv").mod_revision;
            assert!(seen.last().is_none_or(|last| *last <= at), "in order");
            seen.push(at);
        }
        if notified.revision >= revision {
            return seen;
        }
    }
}

async fn watches_on_one_stream_get_their_own_events(program: Program) {
    let (_cluster, client) = single(&program).await;
    let (mut a, mut b) =
        tokio::try_join!(client.watch(Watch::key("a")), client.watch(Watch::key("b")))
            .expect("watches");
    let first = put(&client, "a", "").await;
    let second = put(&client, "b", "").await;
    assert_eq!(a.next().await.expect("event").revision, first);
    assert_eq!(b.next().await.expect("event").revision, second);
}

async fn a_watch_starts_at_a_past_revision(program: Program) {
    let (_cluster, client) = single(&program).await;
    let first = put(&client, "k", "1").await;
    let last = put(&client, "k", "2").await;
    let mut watcher = watch(&client, Watch::key("k").from(first)).await;
    assert_eq!(read_to(&mut watcher, last).await, [first, last]);
}

async fn a_watch_resumes_when_its_member_is_killed(program: Program) {
    let (mut cluster, client) = three(&program).await;
    let mut watcher = watch(&client, Watch::prefix("k")).await;
    let mut expected = Vec::new();
    for round in 0..3 {
        for number in 0..10 {
            expected.push(put_with_retry(&client, &format!("k{round}{number}"), "").await);
        }
        let used = in_use(&cluster, &client);
        cluster.members[used].kill();
        // A write during the failover must be delivered too.
        expected.push(put_with_retry(&client, "k", "").await);
        cluster.members[used].start().expect("start");
        cluster.ready().await.expect("ready");
    }
    let end = put_with_retry(&client, "k", "end").await;
    let seen = read_to(&mut watcher, end).await;
    for revision in expected {
        assert!(seen.contains(&revision), "revision {revision} is missing");
    }
    let mut once = seen.clone();
    once.dedup();
    assert_eq!(once, seen, "duplicate events");
}

async fn events_during_an_outage_are_delivered_after_it(program: Program) {
    let (cluster, direct) = single(&program).await;
    let proxy = cluster.members[0].proxy();
    let client = Client::new([proxy.url()]).expect("client");
    let before = put(&direct, "k", "before").await;
    let mut past = watch(&client, Watch::key("k").from(before)).await;
    assert_eq!(read_to(&mut past, before).await, [before]);
    let mut idle = watch(&client, Watch::key("k")).await;
    assert_eq!(idle.created_at(), before);
    proxy.set(Mode::Cut);
    let first = put(&direct, "k", "first").await;
    let second = put(&direct, "k", "second").await;
    proxy.set(Mode::Pass);
    assert_eq!(read_to(&mut idle, second).await, [first, second]);
    assert_eq!(read_to(&mut past, second).await, [first, second]);
}

async fn a_watch_ends_if_the_cluster_has_another_history(program: Program) {
    let (mut cluster, direct) = single(&program).await;
    let proxy = cluster.members[0].proxy();
    let client = Client::with_options([proxy.url()], options()).expect("client");
    let mut rewritten = watch(&client, Watch::key("a")).await;
    let mut deleted = watch(&client, Watch::key("a").deletes()).await;
    let mut ahead = watch(&client, Watch::key("b")).await;
    read_to(&mut rewritten, put(&direct, "a", "old").await).await;
    direct.delete("a").await.expect("delete");
    deleted.next().await.expect("event");
    read_to(&mut rewritten, put(&direct, "a", "old").await).await;
    put(&direct, "other", "").await;
    read_to(&mut ahead, put(&direct, "b", "").await).await;

    proxy.set(Mode::Cut);
    cluster.members[0].kill();
    std::fs::remove_dir_all(cluster.members[0].data_directory()).expect("a data directory");
    cluster.members[0].start().expect("start");
    cluster.ready().await.expect("ready");
    // Same cluster ID, and past the revisions of the first two watches.
    let direct = Client::with_options(cluster.urls(), options()).expect("client");
    for _ in 0..4 {
        put(&direct, "a", "new").await;
    }
    proxy.set(Mode::Pass);
    for mut watcher in [rewritten, deleted, ahead] {
        let ended = watcher.next().await;
        assert!(matches!(ended, Err(WatchError::Reset { .. })), "{ended:?}");
    }
}

async fn a_watch_from_a_compacted_revision_fails(program: Program) {
    let (_cluster, client) = single(&program).await;
    let first = put(&client, "k", "1").await;
    let last = put(&client, "k", "2").await;
    client.compact(last, false).await.expect("compact");
    let mut watcher = watch(&client, Watch::key("k").from(first)).await;
    match watcher.next().await {
        Err(WatchError::Compacted { compact_revision }) => assert_eq!(compact_revision, last),
        other => panic!("{other:?}"),
    }
}

async fn a_slow_reader_misses_no_event_and_blocks_no_other_watch(program: Program) {
    let (cluster, _) = single(&program).await;
    let options = Options {
        watch_buffer: 10_000,
        ..Options::default()
    };
    let client = Client::with_options(cluster.urls(), options).expect("client");
    let mut slow = watch(&client, Watch::key("k")).await;
    let mut quick = watch(&client, Watch::key("k")).await;
    let value = "v".repeat(1000);
    let mut revisions = Vec::new();
    for _ in 0..100 {
        let revision = put(&client, "k", &value).await;
        assert_eq!(read_to(&mut quick, revision).await, [revision]);
        revisions.push(revision);
    }
    // The slow watch is cancelled on the server instead of buffered in the client.
    wait_for_watchers(&cluster, 1).await;
    let last = *revisions.last().expect("one");
    assert_eq!(read_to(&mut slow, last).await, revisions);
}

async fn a_watch_of_an_empty_range_is_rejected_with_the_reason(program: Program) {
    let (_cluster, client) = single(&program).await;
    match client.watch(Watch::range("b", "a")).await {
        Err(WatchError::Canceled { reason }) => {
            assert!(reason.contains("range is empty"), "{reason}")
        }
        other => panic!("{other:?}"),
    }
    // The stream still serves other watches.
    let mut watcher = watch(&client, Watch::key("k")).await;
    let revision = put(&client, "k", "").await;
    assert_eq!(watcher.next().await.expect("event").revision, revision);
}

async fn a_dropped_watcher_is_cancelled_at_the_server(program: Program) {
    let (cluster, client) = single(&program).await;
    let stays = watch(&client, Watch::key("k")).await;
    let goes = watch(&client, Watch::key("k")).await;
    let begun = client.watch(Watch::key("k"));
    drop(begun);
    wait_for_watchers(&cluster, 2).await;
    drop(goes);
    wait_for_watchers(&cluster, 1).await;
    drop(stays);
}

/// Waits until the first member has exactly `count` watchers.
async fn wait_for_watchers(cluster: &Cluster, count: u64) {
    while metric(cluster, "etcd_debugging_mvcc_watcher_total").await != count {
        poll_again().await;
    }
}

/// Scrapes one metric from the first member.
async fn metric(cluster: &Cluster, name: &str) -> u64 {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let address = cluster.members[0].address();
    let mut stream = tokio::net::TcpStream::connect(&address)
        .await
        .expect("connect");
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("send");
    let mut page = String::new();
    stream.read_to_string(&mut page).await.expect("read");
    let line = page
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.and_then(|number| number.trim().parse().ok())
        .expect("the metric")
}

/// A fake member without a leader. It rejects every stream that requires one.
struct Leaderless;

#[tonic::async_trait]
impl pb::watch_server::Watch for Leaderless {
    type WatchStream = tokio_stream::Pending<Result<pb::WatchResponse, tonic::Status>>;

    async fn watch(
        &self,
        request: tonic::Request<tonic::Streaming<pb::WatchRequest>>,
    ) -> Result<tonic::Response<Self::WatchStream>, tonic::Status> {
        let has_leader = request.metadata().get("hasleader");
        if has_leader.is_some_and(|value| value == "true") {
            return Err(tonic::Status::unavailable("etcdserver: no leader"));
        }
        Ok(tonic::Response::new(tokio_stream::pending()))
    }
}

async fn a_watch_fails_over_from_a_member_without_a_leader(program: Program) {
    let (cluster, direct) = single(&program).await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("listen");
    let fake = format!("http://{}", listener.local_addr().expect("address"));
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    tokio::spawn(
        tonic::transport::Server::builder()
            .add_service(pb::watch_server::WatchServer::new(Leaderless))
            .serve_with_incoming(incoming),
    );
    let hour = std::time::Duration::from_secs(3600);
    let options = Options {
        attempt_timeout: hour,
        request_timeout: hour,
        ..Options::default()
    };
    let client = Client::with_options([&fake], options).expect("client");
    add_fallback(&client, &cluster.urls()[0]);
    let mut watcher = watch(&client, Watch::key("k")).await;
    let revision = put(&direct, "k", "").await;
    assert_eq!(watcher.next().await.expect("event").revision, revision);
}

async fn a_watch_fails_over_when_its_creation_times_out(program: Program) {
    let (cluster, direct) = single(&program).await;
    let proxy = cluster.members[0].proxy();
    let client = short_attempt_client(&proxy.url());
    let mut first = watch(&client, Watch::key("k")).await;
    add_fallback(&client, &cluster.urls()[0]);
    proxy.set(Mode::Mute);
    let mut second = watch(&client, Watch::key("k")).await;
    let revision = put(&direct, "k", "").await;
    assert_eq!(first.next().await.expect("event").revision, revision);
    assert_eq!(second.next().await.expect("event").revision, revision);
}

/// etcd 3.4 has no flag for the interval.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn progress_notifications_keep_an_idle_watch_ahead_of_compaction() {
    let program = baton().flag("--watch-progress-notify-interval=100ms");
    crate::with_timeout(async {
        let (mut cluster, direct) = single(&program).await;
        let proxy = cluster.members[0].proxy();
        let client = Client::new([proxy.url()]).expect("client");
        let mut watcher = watch(&client, Watch::key("idle")).await;
        let mut notified = watch(&client, Watch::key("idle").progress()).await;
        put(&direct, "other", "").await;
        let last = put(&direct, "other", "").await;
        while notified.next().await.expect("progress").revision < last {}
        // After another round of notifications, the other watch has received this revision too.
        let later = put(&direct, "other", "").await;
        while notified.next().await.expect("progress").revision < later {}
        proxy.set(Mode::Cut);
        direct.compact(last, false).await.expect("compact");
        cluster.members[0].kill();
        cluster.members[0].start().expect("start");
        cluster.ready().await.expect("ready");
        proxy.set(Mode::Pass);
        let revision = put(&direct, "idle", "").await;
        assert_eq!(watcher.next().await.expect("event").revision, revision);
    })
    .await;
}

async fn an_idle_watch_fails_over_when_a_read_times_out(program: Program) {
    let (cluster, direct) = single(&program).await;
    let proxy = cluster.members[0].proxy();
    let client = short_attempt_client(&proxy.url());
    let mut watcher = watch(&client, Watch::key("k")).await;
    add_fallback(&client, &cluster.urls()[0]);
    proxy.set(Mode::Mute);
    client.get("k").await.expect("get");
    let revision = put(&direct, "k", "").await;
    assert_eq!(watcher.next().await.expect("event").revision, revision);
}

/// A program may have several runtimes, one after the other.
#[test]
fn a_client_outlives_the_runtime_it_was_used_in() {
    let runtime = || tokio::runtime::Runtime::new().expect("a runtime");
    let serving = runtime();
    let program = baton();
    let (_cluster, client) = serving.block_on(single(&program));
    let first = runtime();
    let (lease, mut watcher) = first.block_on(async {
        let lease = grant(&client).await;
        client.renew(lease).await.expect("renewal");
        (lease, watch(&client, Watch::key("k")).await)
    });
    drop(first);
    runtime().block_on(crate::with_timeout(async {
        watcher.next().await.expect_err("its task is gone");
        assert!(client.renew(lease).await.expect("renewal").is_some());
        let mut watcher = watch(&client, Watch::key("k")).await;
        let revision = put(&client, "k", "").await;
        assert_eq!(watcher.next().await.expect("event").revision, revision);
    }));
}
