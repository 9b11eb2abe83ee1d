//! How campaigns and acquisitions end, and what the handle reports about them.

use std::future::pending;
use std::time::Duration;

use baton_client::Put;
use baton_client::v1::past_hold::End;
use baton_recipes::{Baton, Error, LockStatus, LossReason};
use tokio::sync::mpsc;

use crate::support::{Server, assert_lost, baton, on_both};

const CANDIDATES: &str = "baton.recipes/candidates/";

#[tokio::test]
async fn the_history_tells_a_forced_release_and_a_handover_from_a_release() {
    let server = Server::of(&baton(), 1).await;
    server.client.keep_history(10).await.unwrap();
    let (a, b) = (server.long_handle().await, server.long_handle().await);
    let released = a.election("e").campaign("").await.unwrap();
    released.resign().await.unwrap();
    let forced = b.election("e").campaign("").await.unwrap();
    a.mutex("e").force_release(forced.token()).await.unwrap();
    let leader = a.election("e").campaign("").await.unwrap();
    let next = tokio::spawn(a.election("e").campaign("").priority(1).into_future());
    server.wait_for_count(CANDIDATES, 1).await;
    leader.hand_over(leader.session().id()).await.unwrap();
    let _next = next.await.unwrap().unwrap();
    let holds = server.client.history("e", 0).await.unwrap().holds;
    let ends: Vec<_> = holds.iter().map(|hold| hold.end()).collect();
    assert_eq!(
        ends,
        [End::Released, End::Forced, End::HandedOver, End::None]
    );
}

#[test]
fn a_lock_is_busy_during_the_wait_after_a_recovery() {
    crate::server_pool::run_test(baton(), async |server| {
        let mutex = server.long_handle().await.mutex("m");
        let lease = server
            .client
            .grant(Duration::from_secs(60), 0)
            .await
            .unwrap()
            .id;
        let wait = Put::new("baton.recovery/m", "").lease(lease);
        server.client.put(wait).await.unwrap();
        assert!(mutex.try_lock().await.unwrap().is_none());
        server.client.revoke(lease).await.unwrap();
        mutex.lock().await.unwrap().release().await.unwrap();
    });
}

on_both! {
    async fn a_health_check_opens_a_session_and_fails_after_a_shutdown(server: Server) {
        let baton = Baton::builder(&server.client).build();
        while baton.health().await.is_err() {}
        baton.shutdown().await.unwrap();
        assert_lost(baton.health().await, LossReason::Closed);
    }

    async fn a_latch_ends_with_its_error_and_fails_the_health_check(server: Server) {
        let baton = server.long_handle().await;
        let latch = baton.election("").latch("");
        assert!(matches!(latch.ended().await, Err(Error::Invalid(_))));
        assert!(matches!(baton.health().await, Err(Error::Invalid(_))));
        drop(latch);
        baton.health().await.unwrap();
    }

    #[allow(clippy::await_holding_invalid_type, clippy::await_holding_lock)]
    async fn a_borrowed_state_or_leadership_does_not_block_the_handle(server: Server) {
        let baton = Baton::builder(&server.client).close_timeout(Duration::ZERO).build();
        let latch = baton.election("e").latch("");
        let mut changes = latch.changes();
        let _leadership = changes.wait_for(Option::is_some).await.unwrap();
        let state = baton.session().await.unwrap().state();
        let _state = state.borrow();
        baton.shutdown().await.unwrap();
        latch.ended().await.unwrap();
        assert!(!latch.is_leader());
    }

    async fn a_status_lists_an_older_candidate_of_the_leaders_session(server: Server) {
        let first = server.long_handle().await.election("e").campaign("").await.unwrap();
        let election = server.long_handle().await.election("e");
        let _older = tokio::spawn(election.campaign("older").priority(1).into_future());
        server.wait_for_count(CANDIDATES, 1).await;
        let leader = crate::support::spawn_waiter(election.campaign("")).await;
        first.resign().await.unwrap();
        let _leader = leader.await.unwrap().unwrap();
        let status = LockStatus::read(&server.client, election.name()).await.unwrap();
        assert_eq!((status.holders, status.waiters), (1, 1));
    }

    async fn a_leader_that_steps_down_campaigns_again(server: Server) {
        let election = server.long_handle().await.election("e");
        let (elected, mut terms) = mpsc::unbounded_channel();
        let candidate = election.run("", async |leader| {
            elected.send(leader.token())?;
            leader.step_down().await;
            pending().await
        });
        tokio::select! {
            result = candidate => panic!("{result:?}"),
            () = async { assert!(terms.recv().await < terms.recv().await) } => {}
        }
    }

    async fn a_leader_hands_over_to_a_candidate_of_its_own_session(server: Server) {
        let baton = server.long_handle().await;
        let leader = baton.election("e").campaign("old").await.unwrap();
        let next = tokio::spawn(baton.election("e").campaign("new").priority(1).into_future());
        server.wait_for_count(CANDIDATES, 1).await;
        // On etcd, the handover takes two transactions, between which a better candidate can win.
        let other = server.long_handle().await;
        if server.client.is_baton().await.unwrap() {
            tokio::spawn(other.election("e").campaign("").priority(0).into_future());
            server.wait_for_count(CANDIDATES, 2).await;
        }
        leader.hand_over(leader.session().id()).await.unwrap();
        assert!(next.await.unwrap().unwrap().token() > leader.token());
    }

    async fn a_loss_names_its_resource(server: Server) {
        let baton = server.long_handle().await;
        let semaphore = baton.semaphore("exports", 1).unwrap();
        let permit = semaphore.acquire().await.unwrap();
        server.revoke(permit.session()).await;
        permit.lost().await;
        let error = permit.put("a", "").await.unwrap_err();
        assert!(matches!(&error, Error::Lost { name, .. } if name == "exports"), "{error}");
    }
}
