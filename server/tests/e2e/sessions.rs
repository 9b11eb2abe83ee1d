//! Client-renewed sessions: idempotent acquisition, the status stream, and each kind of hold.

mod deadlocks;
mod fixture;
mod full_member;
mod idle_names;
mod limits;
mod numbered_writers;
mod permissions;
mod priorities;
mod shards;
mod tokens;

use baton_proto::log::HoldRecord;
use baton_proto::v1 as pb;
use baton_proto::v1::error::Reason;
use baton_proto::v1::hold_status::State;
use baton_proto::v1::lost::Code;
use baton_recipes_core::discovery::Record;
use baton_recipes_core::session_holds::{ended_key, links_from, record_key};
use baton_recipes_core::wait_queue::keys;
use baton_test_cluster::client::Client;
use bytes::Bytes;
use prost::Message;

use crate::support::requests::{get, leased_put, range};
use crate::support::{self, Fixture, grant, queued_leases, until, until_queue_len};
use fixture::{
    Session, baton, force_release, inside, instance, lock, no_wait, permits, read_lock, reason,
};

async fn keys_of(client: &Client, session: &Session) -> i64 {
    let (key, range_end) = keys::range(keys::lanes(session.id).as_bytes());
    let found = client.kv().range(range(key, range_end)).await;
    found.expect("a range").into_inner().count
}

async fn value_of(client: &Client, key: &Bytes) -> Option<Bytes> {
    let found = client.kv().range(get(key.clone())).await.expect("a range");
    found.into_inner().kvs.pop().map(|pair| pair.value)
}

async fn ask_to_release(client: &Client, name: &str, reason: &str) {
    let request = pb::AskToReleaseRequest {
        of: Some(pb::ask_to_release_request::Of::Lock(name.into())),
        reason: reason.into(),
        ..Default::default()
    };
    let response = baton(client).ask_to_release(request).await;
    assert_eq!(response.expect("a response").into_inner().asked, 1);
}

#[tokio::test]
async fn a_retry_on_another_member_returns_the_same_hold() {
    let fixture = Fixture::of(3).await;
    let session = Session::open(fixture.client()).await;
    for request in [
        lock(1, "a"),
        lock(2, "a"),
        read_lock(3, "a"),
        no_wait(lock(4, "b")),
        no_wait(permits(5, 3)),
        instance(6),
    ] {
        let first = session.acquire(request.clone()).await.expect("a status");
        for client in &fixture.clients[1..] {
            let retried = session.at(client).acquire(request.clone()).await;
            assert_eq!(retried.expect("a status"), first);
        }
    }
    assert_eq!(queued_leases(fixture.client(), "a").await.len(), 3);
}

#[tokio::test]
async fn an_id_cannot_be_reused_for_another_resource() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    session.holds(lock(1, "a")).await;
    for other in [lock(1, "b"), read_lock(1, "a")] {
        assert_eq!(reason(session.acquire(other).await), Reason::Conflict);
    }
}

#[tokio::test]
async fn an_acquisition_that_arrives_after_its_release_has_no_effect() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    session.holds(lock(1, "a")).await;
    // Hold 2 is released before its first attempt arrives.
    for id in [1, 2] {
        session.release(id).await;
        assert_eq!(
            reason(session.acquire(lock(id, "a")).await),
            Reason::StaleHoldId
        );
    }
    assert!(queued_leases(fixture.client(), "a").await.is_empty());
}

#[tokio::test]
async fn an_id_stays_usable_while_later_holds_end() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    session.holds(lock(2, "a")).await;
    let busy = session.acquire(no_wait(lock(3, "a"))).await;
    assert_eq!(reason(busy), Reason::Busy);
    session.release(2).await;
    session.holds(lock(1, "a")).await;
    for id in [2, 3] {
        let delayed = session.acquire(lock(id, "b")).await;
        assert_eq!(reason(delayed), Reason::StaleHoldId);
    }
}

#[tokio::test]
async fn a_release_leaves_no_key_of_the_hold() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    let before = keys_of(fixture.client(), &session).await;
    session.holds(lock(1, "a")).await;
    session.holds(inside(1, instance(2))).await;
    for id in [1, 2, 2] {
        session.release(id).await;
    }
    assert_eq!(keys_of(fixture.client(), &session).await, before);
}

#[tokio::test]
async fn a_large_session_is_closed_in_several_commits_and_leaves_no_key() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (large, other) = (Session::open(client).await, Session::open(client).await);
    let all = async || {
        let found = client.kv().range(range("\0", "\0")).await;
        found.expect("a range").into_inner()
    };
    for id in 1..=400 {
        large.holds(lock(id, &id.to_string())).await;
    }
    let mut watch = other.watch().await;
    other.waits(lock(1, "400")).await;
    let before = all().await.header.expect("a header").revision;
    large.close().await.expect("the session is closed");
    let after = all().await;
    assert!(after.kvs.iter().all(|pair| pair.lease != large.id));
    assert!(after.header.expect("a header").revision > before + 2);
    watch.granted(1).await;
}

#[tokio::test]
async fn a_lost_hold_is_never_granted_again() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    let mut watch = session.watch().await;
    let held = session.holds(lock(1, "a")).await;
    force_release(fixture.client(), "a", held.fencing_token).await;
    assert_eq!(watch.lost(1).await, Code::Released);
    // The next hold has the same key.
    assert_eq!(session.holds(lock(2, "a")).await.key, held.key);
    session.expect(State::Lost, lock(1, "a")).await;
    assert_eq!(
        session.try_release(1).await.expect("a release"),
        Some(Code::Released)
    );
    session.holds(lock(2, "a")).await;
}

#[tokio::test]
async fn a_new_stream_reports_what_happened_without_one() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    let first = session.holds(lock(1, "a")).await;
    session.waits(lock(2, "a")).await;
    session.waits(lock(3, "a")).await;
    drop(session.watch().await);
    force_release(client, "a", first.fencing_token).await;
    let snapshot = session.watch().await.seen;
    let states: Vec<_> = snapshot.iter().map(|it| (it.id, it.state())).collect();
    assert_eq!(
        states,
        [(1, State::Lost), (2, State::Held), (3, State::Waiting)]
    );
}

#[tokio::test]
async fn a_waiter_keeps_its_token_and_is_granted_after_a_leader_failover() {
    let mut fixture = Fixture::of(3).await;
    let leader = fixture.cluster.leader().await.expect("a leader");
    let holder = Session::open(&fixture.clients[leader]).await;
    let waiter = Session::open(&fixture.clients[leader]).await;
    holder.holds(lock(1, "a")).await;
    let waiting = waiter.waits(lock(1, "a")).await;
    let _broken = waiter.watch().await;
    fixture.cluster.members[leader].kill();

    let survivor = &fixture.clients[(leader + 1) % 3];
    let (holder, waiter) = (holder.at(survivor), waiter.at(survivor));
    until("a new leader", async || {
        holder.acquire(lock(1, "a")).await.is_ok()
    })
    .await;
    let mut watch = waiter.watch().await;
    assert_eq!(watch.seen, std::slice::from_ref(&waiting));
    holder.release(1).await;
    assert_eq!(watch.granted(1).await.fencing_token, waiting.fencing_token);
}

#[tokio::test]
async fn holds_of_one_session_take_turns_with_other_clients_in_fifo_order() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    let mut watch = session.watch().await;
    session.holds(lock(1, "a")).await;
    session.waits(lock(2, "a")).await;
    let other = support::lock(client, "a", grant(client, 600).await);
    until_queue_len(client, "a", 3).await;
    session.waits(read_lock(3, "a")).await;
    session.waits(lock(4, "a")).await;

    session.release(1).await;
    watch.granted(2).await;
    assert!(!other.is_finished());
    session.release(2).await;
    let key = other.response().await.expect("the lock").into_inner().key;
    session.waits(read_lock(3, "a")).await;
    support::unlock(client, &key).await;
    watch.granted(3).await;
    session.waits(lock(4, "a")).await;
    session.release(3).await;
    watch.granted(4).await;
}

#[tokio::test]
async fn a_failed_try_leaves_no_key_and_cannot_succeed_later() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    session.holds(lock(1, "a")).await;
    session.holds(permits(2, 2)).await;
    let everything = async || {
        client
            .kv()
            .range(range("\0", "\0"))
            .await
            .expect("a range")
            .into_inner()
            .count
    };
    let before = everything().await;
    let both = pb::AcquireRequest {
        also: vec!["a".into()],
        ..lock(5, "free")
    };
    let tries = [lock(3, "a"), read_lock(4, "a"), both, permits(6, 2)].map(no_wait);
    for request in tries.clone() {
        assert_eq!(reason(session.acquire(request).await), Reason::Busy);
    }
    assert_eq!(everything().await, before);
    session.release(1).await;
    session.release(2).await;
    for request in tries {
        assert_eq!(reason(session.acquire(request).await), Reason::StaleHoldId);
    }
}

#[tokio::test]
async fn permits_are_granted_in_order_up_to_the_limit() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    let mut watch = session.watch().await;
    session.holds(permits(1, 2)).await;
    session.waits(permits(2, 2)).await;
    session.waits(permits(3, 1)).await;
    session.waits(permits(4, 1)).await;
    session.release(1).await;
    watch.granted(2).await;
    watch.granted(3).await;
    session.waits(permits(4, 1)).await;
}

#[tokio::test]
async fn a_request_above_the_limit_is_reported_at_once_or_when_the_limit_drops() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    let mut watch = session.watch().await;
    assert_eq!(
        reason(session.acquire(permits(1, 4)).await),
        Reason::Conflict
    );
    session.release(1).await;
    session.holds(permits(2, 1)).await;
    session.waits(permits(3, 3)).await;
    let lower = pb::SetLimitRequest {
        semaphore: "s".into(),
        limit: 2,
    };
    baton(fixture.client())
        .set_limit(lower)
        .await
        .expect("a limit");
    watch.until(3, |status| status.exceeds_limit).await;
}

#[tokio::test]
async fn acquire_warns_if_the_stored_limit_overrides_the_requested_one() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    let with_limit = |id, limit| pb::AcquireRequest {
        limit,
        ..permits(id, 1)
    };
    assert_eq!(session.holds(with_limit(1, 3)).await.warning, "");
    assert_eq!(session.holds(with_limit(2, 0)).await.warning, "");
    let warning = session.holds(with_limit(3, 1)).await.warning;
    for text in ["limit of 1 is ignored", "\"s\" already has a limit of 3"] {
        assert!(warning.contains(text), "{warning}");
    }
    assert_eq!(session.waits(with_limit(4, 1)).await.warning, warning);
}

#[tokio::test]
async fn only_a_holder_of_permits_can_proclaim() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    let proclaim = async |fencing_token| {
        let request = pb::ProclaimRequest {
            of: Some(pb::proclaim_request::Of::Semaphore("s".into())),
            fencing_token,
            value: "new".into(),
        };
        baton(fixture.client()).proclaim(request).await
    };
    let holder = session.holds(permits(1, 3)).await.fencing_token;
    let waiter = session.waits(permits(2, 1)).await.fencing_token;
    proclaim(holder).await.expect("a new value");
    assert_eq!(reason(proclaim(waiter).await), Reason::InvalidArgument);
}

#[tokio::test]
async fn a_semaphore_can_be_deleted_only_while_it_is_unused() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    let delete = async || {
        let semaphore = "s".into();
        let request = pb::DeleteSemaphoreRequest { semaphore };
        let response = baton(fixture.client()).delete_semaphore(request).await;
        response.map(|response| response.into_inner().deleted)
    };
    session.holds(permits(1, 1)).await;
    assert_eq!(reason(delete().await), Reason::Conflict);
    session.release(1).await;
    assert!(delete().await.expect("a response"));
    assert!(!delete().await.expect("a response"));
    let with_a_new_limit = pb::AcquireRequest {
        limit: 5,
        ..permits(2, 5)
    };
    session.holds(with_a_new_limit).await;
}

#[tokio::test]
async fn a_replaced_registration_is_lost_and_its_release_spares_the_replacement() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    let mut watch = session.watch().await;
    let key = session.holds(instance(1)).await.key;
    for (replacer, id) in [(session.clone(), 2), (Session::open(client).await, 3)] {
        replacer.holds(instance(id)).await;
        assert_eq!(watch.lost(id - 1).await, Code::Replaced);
        session.expect(State::Lost, instance(id - 1)).await;
        assert_eq!(
            session.try_release(id - 1).await.expect("a release"),
            Some(Code::Replaced)
        );
        replacer.holds(instance(id)).await;
        assert!(value_of(client, &key).await.is_some());
    }
}

#[tokio::test]
async fn a_drain_is_reported_and_carries_over_to_the_next_registration() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    let mut watch = session.watch().await;
    let held = session.holds(instance(1)).await;
    assert!(!held.draining);
    let value = value_of(client, &held.key).await.expect("the instance");
    let mut record = Record::decode(&value).expect("a record");
    record.drain();
    let drain = leased_put(held.key, record.encode_sorted(), session.id);
    client.kv().put(drain).await.expect("a drain");
    assert_eq!(watch.until(1, |it| it.draining).await.state(), State::Held);
    assert!(session.holds(instance(2)).await.draining);
}

#[tokio::test]
#[ignore = "real time"]
async fn keepalives_list_the_jobs_that_the_session_claims() {
    let fixture = Fixture::of(1).await;
    let (mut baton, session) = (
        baton(fixture.client()),
        Session::open(fixture.client()).await,
    );
    let push = pb::PushJobRequest {
        queue: "q".into(),
        ..Default::default()
    };
    baton.push_job(push).await.expect("a job");
    let next = pb::NextJobsRequest {
        queue: "q".into(),
        session: session.id,
        client_renews: true,
        ..Default::default()
    };
    let mut watch = session.watch().await;
    let job = baton
        .next_jobs(next)
        .await
        .expect("a claim")
        .into_inner()
        .jobs
        .remove(0);
    let claim = pb::Claim {
        queue: "q".into(),
        id: job.id,
        fencing_token: job.fencing_token,
    };
    assert_eq!(
        watch.claims_at(job.fencing_token).await,
        std::slice::from_ref(&claim)
    );
    let request = pb::ReturnJobRequest {
        queue: claim.queue,
        id: claim.id,
        fencing_token: claim.fencing_token,
        ..pb::ReturnJobRequest::default()
    };
    baton.return_job(request).await.expect("a return");
    assert_eq!(watch.claims_at(job.fencing_token + 1).await, []);
}

#[tokio::test]
async fn a_release_request_reaches_the_holder_but_not_the_sessions_next_hold() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    let mut watch = session.watch().await;
    session.holds(lock(1, "a")).await;
    session.waits(lock(2, "a")).await;
    for (id, why) in [(1, "first"), (2, "second")] {
        ask_to_release(client, "a", why).await;
        let request = watch.until(id, |it| it.release_requested.is_some()).await;
        assert_eq!(request.release_requested.expect("a request").reason, why);
        session.release(id).await;
    }
}

#[tokio::test]
async fn a_waiter_that_gives_up_leaves_the_release_request_to_the_holder() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    session.holds(lock(1, "a")).await;
    session.waits(lock(2, "a")).await;
    ask_to_release(fixture.client(), "a", "deploy").await;
    session.release(2).await;
    session
        .watch()
        .await
        .until(1, |it| it.release_requested.is_some())
        .await;
}

#[tokio::test]
async fn a_session_that_is_not_renewed_expires_with_its_holds() {
    let fixture = Fixture::of(1).await;
    let (client, next) = (fixture.client(), Session::open(fixture.client()).await);
    let session = Session::open_with(client, None, 5000)
        .await
        .expect("a session");
    session.holds(lock(1, "a")).await;
    // An open stream renews nothing.
    let watch = session.watch().await;
    next.acquire(lock(1, "a")).await.expect("a status");
    assert_eq!(watch.failure().await, Reason::SessionExpired);
    next.watch().await.granted(1).await;
    assert_eq!(reason(session.renew().await), Reason::SessionExpired);
    assert_eq!(
        reason(session.acquire(lock(1, "a")).await),
        Reason::SessionExpired
    );
    assert_eq!(
        session.try_release(1).await.expect("a release"),
        Some(Code::SessionExpired)
    );
    session.close().await.expect("closing is idempotent");
}

#[tokio::test]
async fn names_that_look_like_numbered_waiters_are_refused() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    for name in [
        "a/+readers/1",
        "a/+writers/1",
        "a/+readers",
        "a/+writers/x/b",
    ] {
        let election = fixture::request(1, pb::acquire_request::What::Election(name.into()));
        let also = pb::AcquireRequest {
            also: vec![name.into()],
            ..lock(1, "b")
        };
        for request in [lock(1, name), election, also] {
            let refused = session.acquire(request).await;
            assert!(
                refused
                    .as_ref()
                    .is_err_and(|it| it.message().contains(name)),
                "{refused:?}"
            );
            assert_eq!(reason(refused), Reason::InvalidArgument);
        }
    }
    session.holds(lock(1, "a/+writersblock")).await;
}

#[tokio::test]
async fn garbage_among_a_sessions_keys_affects_only_the_ids_that_it_occupies() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    let (mut watch, lease) = (session.watch().await, session.id);
    let record = |keys: &[&'static str], kind| {
        let keys = keys.iter().copied().map(Bytes::from).collect();
        Bytes::from(
            HoldRecord {
                keys,
                kind,
                ..Default::default()
            }
            .encode_to_vec(),
        )
    };
    client.put("data", "").await.expect("a put");
    let records = [
        Bytes::from_static(b"\xff"),
        record(&[], 0),
        record(&["data"], 0),
        record(&[""], 2),
        record(&["a"; 1000], 9),
    ];
    for (id, value) in (1..).zip(records) {
        let garbage = leased_put(record_key(lease, id), value, lease);
        client.kv().put(garbage).await.expect("a put");
        assert_eq!(
            reason(session.acquire(lock(id, "a")).await),
            Reason::StaleHoldId
        );
        session.release(id).await;
    }
    assert!(value_of(client, &"data".into()).await.is_some());

    session.holds(lock(10, "a")).await;
    let lanes = keys::lanes(lease);
    let link = [&links_from(lease, 10)[..], b"garbage"].concat();
    for key in [
        format!("{lanes}/holds/x/y").into_bytes(),
        format!("{lanes}/links/-").into_bytes(),
        link,
    ] {
        client
            .kv()
            .put(leased_put(key, "", lease))
            .await
            .expect("a put");
    }
    // The hold's numbered key is taken, so it gets another.
    let taken = leased_put(format!("a/+writers/11/{lease:x}"), "", lease);
    let taken = client.kv().put(taken).await.expect("a put").into_inner();
    session.waits(lock(11, "a")).await;
    assert_eq!(deadlocks::why(client, "a").await.deadlock, []);
    force_release(client, "a", taken.header.expect("a header").revision).await;
    session.release(10).await;
    watch.granted(11).await;

    let watermark = leased_put(ended_key(lease), "garbage", lease);
    client.kv().put(watermark).await.expect("a put");
    assert_eq!(
        reason(session.acquire(lock(12, "b")).await),
        Reason::StaleHoldId
    );
    session.release(11).await;
}
