//! The rules of "Outages" in `docs/internals/session-protocol.md`.

use std::time::Duration;

use baton_recipes::{Baton, Error, LossReason};
use baton_test_cluster::grpc_proxy::Action;
use baton_test_cluster::process::{Cluster, Member};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::support::{
    Server, baton, deletes, handle, is_unavailable, on_both, single_session, spawn_waiter,
};

const SHORT: Duration = Duration::from_nanos(1);

on_both! {
    async fn a_short_timeout_acquires_what_is_free(server: Server) {
        let baton = server.handle().await;
        baton.mutex("m").lock().timeout(SHORT).with(async |_| Ok(())).await.unwrap();
        baton.election("e").campaign("").priority(1).timeout(SHORT).with(async |_| Ok(())).await.unwrap();
    }

    async fn a_timeout_behind_a_holder_is_busy(server: Server) {
        let _leader = server.handle().await.election("e").campaign("").await.unwrap();
        let election = server.handle().await.election("e");
        for campaign in [election.campaign(""), election.campaign("").priority(1)] {
            let error = campaign.timeout(SHORT).await.unwrap_err();
            assert!(matches!(error, Error::TimedOut { .. }), "{error}");
        }
    }

    async fn a_timeout_in_an_outage_is_not_busy(server: Server) {
        let _guard = server.handle().await.mutex("m").lock().await.unwrap();
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(600)).await;
        let queued = spawn_waiter(baton.mutex("m").lock().timeout(Duration::from_secs(1))).await;
        proxy.cut();
        let (unopened, once) = (handle(baton.client()), baton.run_once("t").unwrap().timeout(SHORT));
        let errors = tokio::join!(
            async { queued.await.unwrap().unwrap_err() },
            async { baton.mutex("free").lock().timeout(SHORT).await.unwrap_err() },
            async { once.run(async |_| Ok("")).await.unwrap_err() },
            async { unopened.mutex("free").lock().deadline(Instant::now()).await.unwrap_err() },
        );
        assert!(<[Error; 4]>::from(errors.clone()).iter().all(is_unavailable), "{errors:?}");
    }

    async fn a_lost_session_releases_each_hold_when_its_work_has_stopped(server: Server) {
        let (proxy, baton, _) = server.handle_for_outage(Duration::ZERO).await;
        let running = baton.mutex("running").lock().await.unwrap();
        let waiter = spawn_waiter(baton.mutex("running").lock()).await;
        let stopped = baton.mutex("stopped").lock().await.unwrap();
        proxy.cut();
        assert_eq!(stopped.lost().await, LossReason::DeadlinePassed);
        // The waiter would join again with the next session.
        waiter.abort();
        stopped.release().await.unwrap_err();
        proxy.heal();
        server.wait_for_count("stopped/", 0).await;
        server.wait_for_count("running/", 1).await;
        running.fence().verify(&server.client).await.unwrap();
    }

    async fn a_lost_session_is_revoked_although_its_handles_exist(server: Server) {
        let (proxy, _baton, session) = server.handle_for_outage(Duration::ZERO).await;
        server.client.put(baton_client::Put::new("k", "").lease(session.id().lease())).await.unwrap();
        proxy.cut();
        session.lost().await;
        proxy.heal();
        server.wait_for_count("k", 0).await;
    }

    async fn a_try_waits_for_the_release_by_an_earlier_session(server: Server) {
        let (proxy, baton, _) = server.handle_for_outage(Duration::ZERO).await;
        let guard = baton.mutex("m").lock().await.unwrap();
        proxy.cut();
        guard.lost().await;
        let (open, gate) = watch::channel(false);
        proxy.always(Action::After(gate), |path, message| {
            deletes(path, message, "m/") || path.ends_with("/LeaseRevoke")
        });
        drop(guard);
        proxy.heal();
        let mutex = baton.mutex("m");
        let error = mutex.lock().timeout(SHORT).await.unwrap_err();
        assert!(is_unavailable(&error), "{error}");
        open.send_replace(true);
        assert!(mutex.try_lock().await.unwrap().is_some());
    }
}

/// Restarts a member as another incarnation that still has the sessions and their holds.
fn force_unchanged(member: &mut Member) {
    member.kill();
    let flags = ["--force-new-cluster", "--force-new-cluster-planned-move"];
    member.start_with(&flags.map(str::to_owned)).unwrap();
}

#[tokio::test]
async fn a_renewal_by_another_incarnation_ends_the_session() {
    let mut cluster = Cluster::start(&baton(), 1).await.unwrap();
    let member = &mut cluster.members[0];
    let client = baton_client::Client::new([member.url()]).unwrap();
    let (_baton, session) =
        single_session(Baton::builder(&client).ttl(Duration::from_secs(20))).await;
    force_unchanged(member);
    assert_eq!(session.lost().await, LossReason::DeadlinePassed);
}

#[tokio::test]
async fn a_restored_copy_of_its_own_hold_does_not_refuse_a_client() {
    let mut cluster = Cluster::start(&baton(), 1).await.unwrap();
    let member = &mut cluster.members[0];
    let client = baton_client::Client::new([member.url()]).unwrap();
    let baton = Baton::builder(&client).ttl(Duration::from_secs(20)).build();
    let mutex = baton.mutex("m");
    let guard = mutex.lock().await.unwrap();
    force_unchanged(member);
    guard.lost().await;
    drop(guard);
    assert!(mutex.try_lock().await.unwrap().is_some());
}

#[test]
fn a_revival_counts_its_job_when_the_response_is_lost() {
    crate::server_pool::run_test(baton(), async |server| {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(600)).await;
        let queue = baton.queue("q").unwrap();
        let id = queue.push("job").await.unwrap();
        queue.pop().await.unwrap().bury("failed").await.unwrap();
        proxy.once(Action::DropResponse, |path, _| {
            path.ends_with("/ReviveJobs")
        });
        assert_eq!(queue.revive([&id]).await.unwrap(), 1);
    });
}
