//! The grace period: "Suspension" in `docs/internals/session-protocol.md`.

use std::future::pending;
use std::time::Duration;

use baton_recipes::{ActiveJob, Baton, LossReason, Session, SessionState, Stop};
use baton_test_cluster::grpc_proxy::{Action, Proxy};
use tokio::sync::{mpsc, oneshot};

use crate::server_pool::run_test;
use crate::support::{
    assert_lost, baton, etcd, single_session, spawn_candidate, spawn_waiter, wait_for_warning,
};

const GRACE: Duration = Duration::from_secs(600);

async fn suspend(proxy: &Proxy, session: &Session) {
    proxy.cut();
    assert_eq!(session.lost().await, LossReason::Suspended);
}

#[test]
fn a_suspended_hold_is_lost_until_it_is_resumed_with_its_token() {
    run_test(baton(), async |server| {
        let (proxy, baton, session) = server.handle_for_outage(GRACE).await;
        let mut guard = baton.multi_lock(["a", "b"]).lock().await.unwrap();
        let (earlier, token, state) = (guard.lost(), guard.token(), session.state());
        suspend(&proxy, &session).await;
        assert_eq!(guard.lost().await, LossReason::Suspended);
        assert!(!session.is_alive());
        proxy.heal();
        assert_eq!(baton.session().await.unwrap().id(), session.id());
        assert!(!guard.is_held() && guard.put("k", "").await.is_err());
        guard.resume().await.unwrap();
        assert_eq!((guard.token(), guard.lost().now()), (token, None));
        guard.put("k", "").await.unwrap();
        assert_eq!(earlier.now(), Some(LossReason::Suspended));
        assert_eq!(*state.borrow(), SessionState::Lost(LossReason::Suspended));
        guard.release().await.unwrap();
    });
}

#[test]
fn a_hold_does_not_resume_after_the_forced_release_of_one_key() {
    run_test(baton(), async |server| {
        let (proxy, baton, session) = server.handle_for_outage(GRACE).await;
        let mut guard = baton.multi_lock(["a", "b"]).lock().await.unwrap();
        suspend(&proxy, &session).await;
        let other = server.handle().await.mutex("b");
        other.force_release(guard.token()).await.unwrap();
        // Only the confirmation can then find the release.
        proxy.always(Action::DropRequest, |path, _| path.ends_with("/Watch"));
        proxy.heal();
        assert_lost(guard.resume().await, LossReason::Removed);
    });
}

#[test]
fn a_session_whose_lease_is_gone_is_not_confirmed() {
    run_test(baton(), async |server| {
        let (proxy, baton, session) = server.handle_for_outage(GRACE).await;
        let mut guard = baton.mutex("m").lock().await.unwrap();
        // The cleanup of a create with an unknown outcome pauses the renewals, and needs the lease.
        proxy.always(Action::DropRequest, |path, _| path.ends_with("/Txn"));
        baton
            .mutex("n")
            .lock()
            .timeout(Duration::ZERO)
            .await
            .unwrap_err();
        assert_eq!(session.lost().await, LossReason::Suspended);
        server.revoke(&session).await;
        proxy.rule(|_, _| Action::Pass);
        guard.resume().await.unwrap_err();
        assert_ne!(baton.session().await.unwrap().id(), session.id());
    });
}

#[test]
fn the_end_of_the_grace_period_loses_the_hold() {
    run_test(baton(), async |server| {
        let (proxy, baton, _) = server.handle_for_outage(Duration::from_millis(100)).await;
        let mut guard = baton.mutex("m").lock().await.unwrap();
        proxy.cut();
        guard.lost().await;
        assert_lost(guard.resume().await, LossReason::DeadlinePassed);
    });
}

#[test]
fn waiters_keep_their_positions() {
    run_test(baton(), async |server| {
        let (proxy, baton, session) = server.handle_for_outage(GRACE).await;
        let other = server.long_handle().await;
        let held = other.multi_lock(["m", "e"]).lock().await.unwrap();
        let waiter = spawn_waiter(baton.mutex("m").lock()).await;
        let _behind = spawn_waiter(other.mutex("m").lock()).await;
        let election = baton.election("e");
        let candidate = tokio::spawn(election.campaign("").priority(1).into_future());
        while election.successors().await.unwrap().is_empty() {}
        suspend(&proxy, &session).await;
        held.release().await.unwrap();
        proxy.heal();
        assert!(waiter.await.unwrap().unwrap().is_held());
        assert!(candidate.await.unwrap().unwrap().is_held());
    });
}

#[test]
fn a_callback_and_a_latch_lead_again_with_their_tokens() {
    run_test(baton(), async |server| {
        let (proxy, baton, session) = server.handle_for_outage(GRACE).await;
        let (_candidate, mut terms) = spawn_candidate(&baton, Vec::new());
        let latch = baton.election("f").latch("");
        let mut changes = latch.changes();
        let mut latch_token = async |leads: bool| {
            let current = changes.wait_for(|it| it.is_some() == leads).await;
            current.unwrap().as_ref().map(|it| it.token())
        };
        let (first, token) = (terms.recv().await.unwrap(), latch_token(true).await);
        suspend(&proxy, &session).await;
        latch_token(false).await;
        proxy.heal();
        assert_eq!(terms.recv().await.unwrap().token, first.token);
        assert_eq!(latch_token(true).await, token);
    });
}

#[test]
fn a_nested_hold_is_lost_for_good() {
    run_test(baton(), async |server| {
        let (proxy, baton, _) = server.handle_for_outage(GRACE).await;
        let (outer, (keep, kept)) = (baton.mutex("outer"), oneshot::channel());
        let block = outer.with(async |_| {
            let inner = baton.mutex("inner").lock().await.unwrap();
            keep.send(inner).unwrap();
            proxy.cut();
            pending::<anyhow::Result<()>>().await
        });
        assert_lost(block.await, LossReason::Suspended);
        proxy.heal();
        assert_lost(kept.await.unwrap().resume().await, LossReason::Enclosing);
    });
}

#[test]
fn a_worker_releases_its_job_and_continues() {
    run_test(baton(), async |server| {
        let (proxy, baton, _) = server.handle_for_outage(GRACE).await;
        let (queue, (started, mut jobs)) = (baton.queue("q").unwrap(), mpsc::unbounded_channel());
        queue.push("job").await.unwrap();
        let handler = async move |job: ActiveJob| {
            started.send(job.clone()).unwrap();
            Err::<(), _>(anyhow::anyhow!("{:?}", job.stopped().await))
        };
        tokio::spawn(queue.worker().work(handler));
        let first = jobs.recv().await.unwrap();
        proxy.cut();
        assert_eq!(first.stopped().await, Stop::Lost(LossReason::Suspended));
        assert!(!first.is_held());
        drop(first);
        proxy.heal();
        assert_eq!(jobs.recv().await.unwrap().attempt(), 1);
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_server_without_incarnations_gives_no_grace_period() {
    run_test(etcd(), async |server| {
        let (proxy, client) = server.proxy().await;
        let builder = Baton::builder(&client).ttl(Duration::from_secs(2));
        let (_baton, session) = single_session(builder.grace(GRACE)).await;
        wait_for_warning("ignoring the grace period").await;
        proxy.cut();
        assert_eq!(session.lost().await, LossReason::DeadlinePassed);
    });
}
