//! Sessions in a cluster that is full, at a quota, or only partly upgraded.

use std::os::unix::fs::symlink;

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType};
use baton_proto::v1 as pb;
use baton_proto::v1::error::Reason;
use baton_proto::v1::hold_status::State;
use baton_test_cluster::process::Program;

use super::fixture::{Session, baton, lock, reason};
use crate::support::{Fixture, id_of, queued_leases, start_cluster};
use crate::upgrade::{level_activates, restart};

#[tokio::test]
async fn a_session_acquires_renews_and_releases_in_the_reserve_of_a_full_store() {
    let program = crate::baton().flag("--quota-backend-bytes=200000");
    let fixture = Fixture::with(&program.flag("--auto-compaction-retention=0"), 1).await;
    while fixture.client().put("k", vec![b'x'; 10_000]).await.is_ok() {}
    let session = Session::open(fixture.client()).await;
    session.holds(lock(1, "a")).await;
    session.renew().await.expect("a renewal");
    session.release(1).await;
    assert_eq!(
        reason(session.acquire(lock(1, "a")).await),
        Reason::StaleHoldId
    );
}

#[tokio::test]
async fn a_store_that_refuses_every_put_still_renews_and_releases() {
    let fixture = Fixture::of(1).await;
    let (client, session) = (fixture.client(), Session::open(fixture.client()).await);
    session.holds(lock(1, "a")).await;
    session.waits(lock(2, "a")).await;
    let mut watch = session.watch().await;
    // An alarm that names no member closes the reserve, too.
    let alarm = |action: AlarmAction, member_id| AlarmRequest {
        action: action.into(),
        member_id,
        alarm: AlarmType::Nospace.into(),
    };
    let stranger = !id_of(client).await;
    client
        .maintenance()
        .alarm(alarm(AlarmAction::Activate, stranger))
        .await
        .expect("an alarm");
    assert_eq!(
        reason(session.acquire(lock(3, "b")).await),
        Reason::QuotaExceeded
    );
    session.renew().await.expect("a renewal");
    session.release(1).await;
    watch.granted(2).await;
    session.release(2).await;

    client
        .maintenance()
        .alarm(alarm(AlarmAction::Deactivate, stranger))
        .await
        .expect("no alarm");
    session.expect(State::Lost, lock(2, "a")).await;
    assert!(queued_leases(client, "a").await.is_empty());
}

#[tokio::test]
async fn an_exhausted_quota_stops_acquisitions_but_not_renewals_or_releases() {
    let fixture = Fixture::of(1).await;
    let session = Session::open(fixture.client()).await;
    session.holds(lock(1, "a")).await;
    for prefix in ["a/", "baton.recipes/"] {
        let quota = pb::SetQuotaRequest {
            prefix: prefix.into(),
            max_keys: Some(1),
            max_bytes: Some(1),
            ..Default::default()
        };
        baton(fixture.client())
            .set_quota(quota)
            .await
            .expect("a quota");
    }
    assert_eq!(
        reason(session.acquire(lock(2, "a")).await),
        Reason::QuotaExceeded
    );
    session.renew().await.expect("a renewal");
    session.release(2).await;
    session.release(1).await;
    assert!(queued_leases(fixture.client(), "a").await.is_empty());
}

#[tokio::test]
#[ignore = "needs the last release"]
async fn holders_and_waiters_of_the_last_release_keep_their_tokens() {
    let previous = std::env::var_os("BATON_BEFORE");
    let previous = previous.expect("set BATON_BEFORE to the batond of the last release");
    let directory = tempfile::tempdir().expect("a directory");
    let link = directory.path().join("batond");
    symlink(previous, &link).expect("a link");
    let mut cluster = start_cluster(&Program::new(&link), 3).await;
    let client = cluster.members[0].client();
    let (holder, waiter) = (Session::open(&client).await, Session::open(&client).await);
    let mut locks = Vec::new();
    for id in 1..=3_u64 {
        let request = lock(id, &id.to_string());
        let held = holder.holds(request.clone()).await;
        locks.push((held, waiter.waits(request.clone()).await, request));
    }
    std::fs::remove_file(&link).expect("the link is removed");
    symlink(crate::baton().path(), &link).expect("a link");
    // Each upgraded member hands over one lock, the last one at the new feature level.
    for (at, (held, waiting, request)) in locks.into_iter().enumerate() {
        restart(&mut cluster.members[at]).await;
        if at == 2 {
            let last = baton_client::Client::new([cluster.members[at].url()]);
            level_activates(&last.expect("a client")).await;
        }
        let holder = holder.at(&cluster.members[at].client());
        let waiter = waiter.at(&cluster.members[(at + 1) % 3].client());
        assert_eq!(holder.holds(request.clone()).await, held);
        assert_eq!(waiter.waits(request.clone()).await, waiting);
        holder.release(request.id).await;
        let granted = waiter.watch().await.granted(request.id).await;
        assert_eq!(granted.fencing_token, waiting.fencing_token);
        assert_eq!(reason(holder.acquire(request).await), Reason::StaleHoldId);
    }
}
