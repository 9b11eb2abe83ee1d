//! Shard groups: assignment, cooperative handoff, revocation and rejoining.

use std::time::Duration;

use baton_proto::etcdserverpb::PutRequest;
use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use baton_proto::v1::error::Reason;
use baton_test_cluster::client::Client;
use tokio::time::{Instant, sleep};
use tonic::{Request, Status};

use super::fixture::{Session, baton, reason, request};
use crate::support::requests::get;
use crate::support::{Fixture, next_message, until};

const GROUP: &str = "g";
const FOREVER_MS: u32 = 600_000;

fn counted(count: u32) -> pb::ShardGroupConfig {
    pb::ShardGroupConfig {
        count,
        drain_timeout_ms: Some(FOREVER_MS),
        ..Default::default()
    }
}

async fn configure(client: &Client, config: pb::ShardGroupConfig) -> Result<bool, Status> {
    let request = pb::SetShardGroupRequest {
        group: GROUP.into(),
        config: Some(config),
        create_only: false,
    };
    let response = baton(client).set_shard_group(request).await?;
    Ok(response.into_inner().changed)
}

async fn group_of(members: usize, config: pb::ShardGroupConfig) -> Fixture {
    let fixture = Fixture::of(members).await;
    configure(fixture.client(), config).await.expect("a group");
    fixture
}

async fn revision(client: &Client) -> i64 {
    let response = client.kv().range(get("k")).await.expect("a range");
    response.into_inner().header.expect("a header").revision
}

/// Returns the worker, the count and the error of each failure.
async fn failures(client: &Client) -> Vec<(String, u32, String)> {
    let request = pb::GetShardGroupRequest {
        group: GROUP.into(),
        ..Default::default()
    };
    let info = baton(client).get_shard_group(request).await;
    let failures = info.expect("a group").into_inner().failures.into_iter();
    failures.map(|it| (it.worker, it.count, it.error)).collect()
}

struct Worker {
    client: Client,
    session: Session,
    id: &'static str,
}

impl Worker {
    async fn join(client: &Client, id: &'static str) -> Self {
        Self::join_with(client, Session::open(client).await, id).await
    }

    async fn join_with(client: &Client, session: Session, id: &'static str) -> Self {
        let worker = Some(pb::ShardWorker {
            id: id.into(),
            address: format!("{id}:1"),
            weight: 0,
        });
        let join = request(1, What::ShardGroup(GROUP.into()));
        session.holds(pb::AcquireRequest { worker, ..join }).await;
        let client = client.clone();
        Self {
            client,
            session,
            id,
        }
    }

    async fn sync(&self) -> Result<pb::SyncShardsResponse, Status> {
        let request = pb::SyncShardsRequest {
            group: GROUP.into(),
            session: self.session.id,
            worker: self.id.into(),
            ..Default::default()
        };
        Ok(baton(&self.client).sync_shards(request).await?.into_inner())
    }

    /// Waits until the worker has these numbers of shards to keep and to release, and returns both.
    async fn until_has(&self, kept: usize, to_release: usize) -> [Vec<pb::OwnedShard>; 2] {
        let mut found = [Vec::new(), Vec::new()];
        until("the worker's shards", async || {
            let Ok(response) = self.sync().await else {
                return false;
            };
            let shards = response.shards.into_iter();
            found = shards
                .partition::<Vec<_>, _>(|it| !it.release_requested)
                .into();
            (found[0].len(), found[1].len()) == (kept, to_release)
        })
        .await;
        found
    }

    async fn release(&self, shards: Vec<pb::OwnedShard>) {
        self.release_with(shards, "").await;
    }

    async fn release_with(&self, shards: Vec<pb::OwnedShard>, error: &str) {
        let request = pb::ReleaseShardsRequest {
            group: GROUP.into(),
            session: self.session.id,
            shards,
            error: error.into(),
        };
        let released = baton(&self.client).release_shards(request).await;
        released.expect("a release");
    }

    async fn close(self) {
        let session = self.session.id;
        let closed = baton(&self.client)
            .close_session(pb::CloseSessionRequest { session })
            .await;
        closed.expect("a closed session");
    }
}

fn names(shards: &[pb::OwnedShard]) -> Vec<&str> {
    shards.iter().map(|it| it.shard.as_str()).collect()
}

/// Returns the workers `a` and `b` with two shards each, and the shards of `b`.
async fn pair(client: &Client) -> (Worker, Worker, Vec<pb::OwnedShard>) {
    let a = Worker::join(client, "a").await;
    a.until_has(4, 0).await;
    let b = Worker::join(client, "b").await;
    let [_, to_release] = a.until_has(2, 2).await;
    a.release(to_release).await;
    let [owned, _] = b.until_has(2, 0).await;
    (a, b, owned)
}

#[tokio::test]
async fn a_shard_moves_only_after_its_release_and_gets_a_higher_token() {
    let fixture = group_of(1, counted(4)).await;
    let a = Worker::join(fixture.client(), "a").await;
    let [all, _] = a.until_has(4, 0).await;
    let b = Worker::join(fixture.client(), "b").await;
    let [kept, to_release] = a.until_has(2, 2).await;
    assert!(kept.iter().all(|shard| all.contains(shard)));
    assert_eq!(b.sync().await.expect("a sync").shards, []);
    a.release(to_release.clone()).await;
    let [moved, _] = b.until_has(2, 0).await;
    assert_eq!(names(&moved), names(&to_release));
    assert!(moved[0].fencing_token > to_release[0].fencing_token);
}

#[tokio::test]
#[ignore = "slow"]
async fn an_owner_that_ignores_the_request_loses_the_shard_after_its_last_deadline() {
    let config = pb::ShardGroupConfig {
        drain_timeout_ms: Some(100),
        ..counted(2)
    };
    let fixture = group_of(1, config).await;
    let client = fixture.client();
    let session = Session::open_with(client, None, 5000)
        .await
        .expect("a session");
    let renewed = session.clone();
    let _renewing = tokio::spawn(async move {
        while renewed.renew().await.is_ok() {
            sleep(Duration::from_millis(200)).await;
        }
    });
    let a = Worker::join_with(client, session, "a").await;
    a.until_has(2, 0).await;
    let mut deadline = Instant::now();
    let mut extend = async || {
        let sent_at = Instant::now();
        let response = a.sync().await.expect("a sync");
        if response.shards.len() == 2 {
            deadline = sent_at + Duration::from_millis(response.safe_ms.into());
        }
        response.shards.len() == 1
    };
    extend().await;
    let b = Worker::join(client, "b").await;
    until("the revocation", extend).await;
    b.until_has(1, 0).await;
    assert!(Instant::now() > deadline);
    assert!(failures(client).await[0].2.contains("drain timeout"));
    a.until_has(1, 0).await;
}

#[tokio::test]
async fn the_shards_of_an_ended_session_move_to_the_other_workers() {
    let fixture = group_of(1, counted(4)).await;
    let (a, b, _) = pair(fixture.client()).await;
    b.close().await;
    a.until_has(4, 0).await;
}

#[tokio::test]
async fn a_worker_that_returns_in_time_gets_its_shards_back_across_a_failover() {
    let config = pb::ShardGroupConfig {
        rejoin_delay_ms: Some(FOREVER_MS),
        ..counted(4)
    };
    let mut fixture = group_of(3, config).await;
    let leader = fixture.cluster.leader().await.expect("a leader");
    let client = &fixture.clients[(leader + 1) % 3];
    let (a, b, before) = pair(client).await;
    let [kept, _] = a.until_has(2, 0).await;
    b.close().await;
    fixture.cluster.members[leader].kill();
    a.until_has(2, 0).await;
    let [after, _] = Worker::join(client, "b").await.until_has(2, 0).await;
    assert_eq!(names(&after), names(&before));
    assert_eq!(a.until_has(2, 0).await[0], kept);
}

#[tokio::test]
async fn a_drained_worker_hands_back_its_shards() {
    let fixture = group_of(1, counted(4)).await;
    let (a, b, _) = pair(fixture.client()).await;
    let drain = pb::DrainShardWorkerRequest {
        group: GROUP.into(),
        worker: "b".into(),
        undo: false,
    };
    let drained = baton(fixture.client()).drain_shard_worker(drain).await;
    assert!(drained.expect("a drain").into_inner().is_member);
    let [_, to_release] = b.until_has(0, 2).await;
    b.release(to_release).await;
    a.until_has(4, 0).await;
    assert_eq!(failures(fixture.client()).await, []);
}

#[tokio::test]
async fn shards_that_a_worker_gives_up_move_and_count_as_one_failure_each() {
    let fixture = group_of(1, counted(4)).await;
    let (a, b, owned) = pair(fixture.client()).await;
    for _ in 0..2 {
        b.release_with(vec![owned[0].clone(); 2], "broken").await;
        b.release(vec![owned[1].clone()]).await;
    }
    a.until_has(4, 0).await;
    let errors = [
        "broken",
        "the worker released the shard without being asked to",
    ];
    let expected = errors.map(|error| ("b".to_owned(), 1, error.to_owned()));
    assert_eq!(failures(fixture.client()).await, expected);
    let list = pb::ListShardGroupsRequest {
        with_summaries: true,
        ..Default::default()
    };
    let listed = baton(fixture.client()).list_shard_groups(list).await;
    let summary = listed.expect("a list").into_inner().summaries.remove(0);
    assert_eq!(summary.failing, 2);
    assert_eq!(summary.failure.expect("a failure").worker, "b");
}

#[tokio::test]
async fn removed_shards_are_handed_back_and_added_ones_granted() {
    let fixture = group_of(1, counted(2)).await;
    let a = Worker::join(fixture.client(), "a").await;
    a.until_has(2, 0).await;
    let config = pb::ShardGroupConfig {
        names: vec!["1".into(), "x".into()],
        ..Default::default()
    };
    assert!(configure(fixture.client(), config).await.expect("a change"));
    let [kept, to_release] = a.until_has(2, 1).await;
    assert_eq!(
        (names(&kept), names(&to_release)),
        (vec!["1", "x"], vec!["0"])
    );
}

#[tokio::test]
async fn syncing_writes_nothing() {
    let fixture = group_of(1, counted(4)).await;
    let (a, b, _) = pair(fixture.client()).await;
    let before = revision(fixture.client()).await;
    for worker in [&a, &b, &a, &b] {
        worker.sync().await.expect("a sync");
    }
    assert_eq!(revision(fixture.client()).await, before);
}

#[tokio::test]
async fn a_write_guard_accepts_only_the_token_of_the_shards_owner() {
    let fixture = group_of(1, counted(4)).await;
    let client = fixture.client();
    let (a, _b, owned) = pair(client).await;
    let guard = pb::AddGuardRequest {
        prefix: "data/".into(),
        lock: format!("baton.recipes/shards/{GROUP}/owners/{}", owned[0].shard),
    };
    baton(client).add_guard(guard).await.expect("a guard");
    let write = async |token: i64| {
        let mut put = Request::new(PutRequest {
            key: "data/x".into(),
            ..Default::default()
        });
        put.metadata_mut()
            .insert("baton-fencing-token", token.into());
        client.kv().put(put).await
    };
    let [others, _] = a.until_has(2, 0).await;
    assert_eq!(
        reason(write(others[0].fencing_token).await),
        Reason::NotHeld
    );
    write(owned[0].fencing_token).await.expect("a write");
}

#[tokio::test]
async fn routers_find_and_watch_the_owner_with_its_address() {
    let fixture = group_of(1, counted(64)).await;
    let (mut router, group) = (baton(fixture.client()), GROUP.to_owned());
    let watch = pb::WatchShardOwnersRequest {
        group: group.clone(),
    };
    let mut changes = router
        .watch_shard_owners(watch)
        .await
        .expect("a stream")
        .into_inner();
    assert_eq!(next_message(&mut changes).await.config, Some(counted(64)));
    Worker::join(fixture.client(), "a")
        .await
        .until_has(64, 0)
        .await;
    let of = Some(pb::find_shard_owner_request::Of::Key("orders/42".into()));
    let found = router
        .find_shard_owner(pb::FindShardOwnerRequest { group, of })
        .await;
    let owner = found
        .expect("a shard")
        .into_inner()
        .owner
        .expect("an owner");
    assert_eq!(
        (owner.shard.as_str(), owner.address.as_str()),
        ("50", "a:1")
    );
    while !next_message(&mut changes).await.owners.contains(&owner) {}
}

#[tokio::test]
async fn an_invalid_configuration_is_refused() {
    let fixture = Fixture::of(1).await;
    let named = |names: &[&str]| pb::ShardGroupConfig {
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        ..Default::default()
    };
    let both = pb::ShardGroupConfig {
        count: 1,
        ..named(&["a"])
    };
    for config in [
        counted(20_001),
        named(&["a", "a"]),
        named(&["a/b"]),
        named(&[""]),
        both,
    ] {
        assert_eq!(
            reason(configure(fixture.client(), config).await),
            Reason::InvalidArgument
        );
    }
}

#[tokio::test]
async fn a_group_can_be_deleted_only_without_workers() {
    let fixture = group_of(1, counted(1)).await;
    let client = fixture.client();
    let a = Worker::join(client, "a").await;
    let delete = pb::DeleteShardGroupRequest {
        group: GROUP.into(),
    };
    assert_eq!(
        reason(baton(client).delete_shard_group(delete.clone()).await),
        Reason::Conflict
    );
    a.close().await;
    baton(client)
        .delete_shard_group(delete)
        .await
        .expect("a deletion");
    let listed = baton(client)
        .list_shard_groups(pb::ListShardGroupsRequest::default())
        .await;
    assert!(listed.expect("a list").into_inner().groups.is_empty());
}
