//! The pages of `ListLocks` and `DescribeLock`, which read only a part of the state.

use baton_proto::etcdserverpb::PutRequest;
use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::describe_lock_request::Of;
use baton_recipes_core::wait_queue::{Position, keys, semaphore};
use batond::api::grpc::AuthInterceptor;
use batond::node::sim::runtime;
use bytes::Bytes;

use super::{SEED, acquire, at_leader, cost, lock, open_session, run};
use crate::sim_cluster::{Cluster, serve, with_cluster};

type Member = BatonClient<AuthInterceptor>;

async fn describe(member: &Member, of: &Of, after: String, most: u32) -> pb::DescribeLockResponse {
    let of = Some(of.clone());
    let request = pb::DescribeLockRequest { of, after, most };
    let page = member.clone().describe_lock(request).await;
    page.expect("a page").into_inner()
}

/// Returns whether each entry holds, from pages of one entry.
async fn holds(member: &Member, of: Of) -> Vec<bool> {
    let (mut holds, mut after) = (Vec::new(), String::new());
    loop {
        let page = describe(member, &of, after, 1).await;
        holds.extend(page.places.iter().map(|it| it.holds));
        after = page.next;
        if after.is_empty() {
            return holds;
        }
    }
}

async fn put(cluster: &Cluster, key: Bytes, value: &'static str, lease: i64) {
    let put = PutRequest {
        key,
        value: value.into(),
        lease,
        ..PutRequest::default()
    };
    let mut client = KvClient::new(serve(cluster, cluster.leader()));
    client.put(put).await.expect("a put");
}

#[test]
fn later_pages_show_the_readers_before_the_first_writer_as_holders() {
    with_cluster(SEED, |cluster| async move {
        let member = at_leader(&cluster).await;
        let session = open_session(member.clone()).await;
        for number in 0..7 {
            let position = match number {
                3 => Position::numbered("lock", session, number),
                _ => Position::shared("lock", session, number),
            };
            put(&cluster, position.key, "", session).await;
        }
        let holds = holds(&member, Of::Lock("lock".into())).await;
        assert_eq!(holds, [true, true, true, false, false, false, false]);
    });
}

#[test]
fn later_pages_show_the_holders_beyond_a_lowered_limit() {
    with_cluster(SEED, |cluster| async move {
        let member = at_leader(&cluster).await;
        let session = open_session(member.clone()).await;
        let pool = keys::semaphore("pool");
        let key = |number| format!("{}/{number}/1/{session:x}", semaphore::queue(&pool));
        put(&cluster, semaphore::limit_key(&pool), "10", 0).await;
        // Only the last holder rewrites its key.
        for number in (0..12).chain([9]) {
            put(&cluster, key(number).into(), "", session).await;
        }
        put(&cluster, semaphore::limit_key(&pool), "1", 0).await;
        let holds = holds(&member, Of::Semaphore("pool".into())).await;
        assert_eq!(holds, (0..12).map(|it| it < 10).collect::<Vec<_>>());
    });
}

#[test]
fn a_later_page_of_waiters_costs_the_same_beside_many_waiters() {
    let allocations = |waiters: u64| {
        let runtime = runtime(SEED);
        let cluster = run(&runtime, Cluster::start(SEED));
        let member = run(&runtime, at_leader(&cluster));
        let session = run(&runtime, open_session(member.clone()));
        for id in 1..=waiters {
            run(&runtime, acquire(member.clone(), session, id, "lock"));
        }
        let of = Of::Lock("lock".into());
        let first = run(&runtime, describe(&member, &of, String::new(), 10));
        let [allocations, _] = cost(&runtime, 1, async {
            let places = describe(&member, &of, first.next, 10).await.places;
            assert_eq!(places.iter().filter(|it| !it.holds).count(), 10);
        });
        run(&runtime, async { drop((cluster, member)) });
        allocations
    };
    let (few, many) = (allocations(40), allocations(400));
    assert!(many < 2.0 * few, "{few} and {many} allocations");
}

#[test]
fn a_page_of_locks_allocates_the_same_beside_many_locks() {
    let allocations = |locks: u64| {
        let runtime = runtime(SEED);
        let cluster = run(&runtime, Cluster::start(SEED));
        let mut member = run(&runtime, at_leader(&cluster));
        let session = run(&runtime, open_session(member.clone()));
        for id in 1..=locks {
            run(&runtime, lock(member.clone(), session, id, &id.to_string()));
        }
        let [allocations, _] = cost(&runtime, 1, async {
            let request = pb::ListLocksRequest {
                most: 10,
                ..Default::default()
            };
            let page = member.list_locks(request).await;
            let page = page.expect("a page").into_inner();
            assert_eq!((page.locks.len(), page.total), (10, locks));
        });
        run(&runtime, async { drop((cluster, member)) });
        allocations
    };
    let (few, many) = (allocations(40), allocations(400));
    assert!(many < 2.0 * few, "{few} and {many} allocations");
}
