//! Leader election: observers, `run`, `LeaderLatch`, session resumption and network faults.

use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use baton_client::Put;
use baton_recipes::{
    Baton, Error, Fence, Grant, LeaderEvent, LeaderLatch, Leadership, LossReason, Lost, Token,
};
use baton_test_cluster::grpc_proxy::Action;
use futures_util::StreamExt;
use tokio::task::JoinHandle;

use crate::support::{
    Server, assert_lost, deletes, on_both, puts, session_of, single_session, spawn_waiter,
};

/// Spawns a campaign, and returns once the candidate is queued.
async fn candidate(baton: &Baton, value: &str) -> JoinHandle<Result<Leadership, Error>> {
    spawn_waiter(baton.election("e").campaign(value)).await
}

/// Waits until the latch leads with a token above `after`. A grant would delay its resignation.
async fn term(latch: &LeaderLatch, after: Option<Token>) -> (Fence, Lost) {
    let mut changes = latch.changes();
    let next = changes.wait_for(|it| it.as_ref().map(Grant::token) > after);
    let grant = next.await.unwrap().clone().unwrap();
    (grant.fence().clone(), grant.lost())
}

on_both! {
    async fn a_cancelled_campaign_leaves_no_candidate(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(30)).await;
        let leadership = server.handle().await.election("e").campaign("a").await.unwrap();
        proxy.always(Action::DropResponse, |path, message| puts(path, message, "e/"));
        // Drop the campaign only once its key exists, or the key could appear after the next check.
        tokio::select! {
            _ = baton.election("e").campaign("b").into_future() => panic!("the campaign ended"),
            _ = server.wait_for_count("e/", 2) => {}
        }
        server.wait_for_count("e/", 1).await;
        leadership.resign().await.unwrap();
        assert!(baton.election("e").leader().await.unwrap().is_none());
    }

    async fn a_deposed_leader_cannot_proclaim(server: Server) {
        let baton = server.handle().await;
        let leadership = baton.election("e").campaign("a").await.unwrap();
        leadership.proclaim("b").await.unwrap();
        let leader = baton.election("e").leader().await.unwrap().unwrap();
        assert_eq!((&*leader.candidate.value, leader.candidate.token), (&b"b"[..], leadership.term()));
        baton.mutex("e").force_release(leadership.term()).await.unwrap();
        let error = leadership.proclaim("c").await.unwrap_err();
        assert!(matches!(error, Error::Stale { .. } | Error::Lost { .. }), "{error}");
        assert!(baton.election("e").leader().await.unwrap().is_none());
    }

    async fn an_observer_reports_elections_updates_and_vacancies(server: Server) {
        let (a, b) = (server.handle().await, server.handle().await);
        let mut events = a.election("e").observe();
        let mut next = async || events.next().await.unwrap().unwrap();
        assert!(matches!(next().await, LeaderEvent::NoLeader { .. }));
        let first = a.election("e").campaign("1").await.unwrap();
        let LeaderEvent::Elected(leader) = next().await else { panic!() };
        assert_eq!((leader.candidate.token, &*leader.candidate.value), (first.term(), &b"1"[..]));
        first.proclaim("2").await.unwrap();
        let LeaderEvent::Updated(leader) = next().await else { panic!() };
        assert_eq!((leader.candidate.token, &*leader.candidate.value), (first.term(), &b"2"[..]));
        let second = candidate(&b, "3").await;
        first.resign().await.unwrap();
        let LeaderEvent::Elected(leader) = next().await else { panic!() };
        let second = second.await.unwrap().unwrap();
        assert_eq!((leader.candidate.token, &*leader.candidate.value), (second.term(), &b"3"[..]));
        drop(second);
        assert!(matches!(next().await, LeaderEvent::NoLeader { .. }));
    }

    async fn an_observer_resyncs_after_a_compaction(server: Server) {
        let (proxy, observing) = server.proxied_handle(Duration::from_secs(30)).await;
        let a = server.handle().await;
        let first = a.election("e").campaign("1").await.unwrap();
        let mut events = observing.election("e").observe();
        assert!(matches!(events.next().await, Some(Ok(LeaderEvent::Elected(_)))));
        // Receiving an update proves that the watch is established.
        first.proclaim("2").await.unwrap();
        assert!(matches!(events.next().await, Some(Ok(LeaderEvent::Updated(_)))));
        let next = tokio::spawn(async move { (events.next().await, events) });
        proxy.cut();
        first.resign().await.unwrap();
        let second = a.election("e").campaign("3").await.unwrap();
        let put = server.client.put(Put::new("other", "")).await.unwrap();
        server.compact(put.header.unwrap().revision).await;
        proxy.heal();
        let (mut event, mut events) = next.await.unwrap();
        if let Some(Ok(LeaderEvent::Resynced)) = event {
            event = events.next().await;
        }
        let Some(Ok(LeaderEvent::Elected(leader))) = event else { panic!("{event:?}") };
        assert_eq!(leader.candidate.token, second.term());
    }

    async fn run_cancels_its_work_and_restarts_it_in_the_next_term(server: Server) {
        let (baton, mut terms) = (server.handle().await, 0);
        baton.election("e").run("a", async |leader| {
            terms += 1;
            if terms == 1 {
                baton.mutex("e").force_release(leader.term()).await?;
                pending::<()>().await;
            }
            Ok(())
        }).await.unwrap();
        assert_eq!((terms, server.count("e/").await), (2, 0));
    }

    async fn run_fails_when_a_single_session_ends(server: Server) {
        let (baton, session) = single_session(Baton::builder(&server.client)).await;
        let result = baton.election("e").run("a", async |_| {
            server.revoke(&session).await;
            pending().await
        }).await;
        assert_lost(result, LossReason::Revoked);
    }

    async fn a_task_spawned_under_a_leadership_ends_with_it(server: Server) {
        let baton = server.handle().await;
        let leadership = baton.election("e").campaign("a").await.unwrap();
        let task = leadership.spawn(pending::<()>());
        leadership.resign().await.unwrap();
        assert_lost(task.await.unwrap(), LossReason::Released);
    }

    async fn a_resumed_candidate_keeps_its_term_and_publishes_its_new_value(server: Server) {
        let baton = server.handle().await;
        let leadership = baton.election("e").campaign("old").await.unwrap();
        let term = leadership.term();
        let id = leadership.session().detach();
        let baton = Baton::builder(&server.client).resume(id).await.unwrap();
        let leadership = baton.election("e").campaign("new").await.unwrap();
        assert_eq!(leadership.term(), term);
        let leader = baton.election("e").leader().await.unwrap().unwrap();
        assert_eq!(&*leader.candidate.value, b"new");
    }

    async fn a_resumed_candidate_whose_value_is_refused_leaves_no_key(server: Server) {
        let baton = server.handle().await;
        let leadership = baton.election("e").campaign("old").await.unwrap();
        let id = leadership.session().detach();
        drop(leadership);
        let (proxy, client) = server.proxy().await;
        let baton = Baton::builder(&client).resume(id).await.unwrap();
        let put = AtomicUsize::new(0);
        proxy.rule(move |path, message| {
            // The first would create the key, and finds it; the second has the new value.
            let is_value = puts(path, message, "e/") && put.fetch_add(1, Ordering::SeqCst) == 1;
            if is_value { Action::Deny } else { Action::Pass }
        });
        let error = baton.election("e").campaign("new").await.unwrap_err();
        assert!(matches!(error, Error::Client(_)), "{error}");
        server.wait_for_count("e/", 0).await;
        assert!(session_of(&baton).await.is_alive());
    }

    async fn a_latch_campaigns_again_when_its_key_is_deleted(server: Server) {
        let baton = server.handle().await;
        let latch = baton.election("e").latch("a");
        let (first, lost) = term(&latch, None).await;
        assert!(latch.is_leader());
        baton.mutex("e").force_release(first.token).await.unwrap();
        lost.await;
        term(&latch, Some(first.token)).await;
        assert!(latch.is_leader());
        latch.close().await;
        assert_eq!(server.count("e/").await, 0);
    }

    async fn a_latch_reports_the_end_of_a_single_session(server: Server) {
        let (a, session) = single_session(Baton::builder(&server.client)).await;
        let latch = a.election("e").latch("a");
        latch.changes().wait_for(Option::is_some).await.unwrap();
        let other = candidate(&server.handle().await, "b").await;
        server.revoke(&session).await;
        let _other = other.await.unwrap().unwrap();
        session.lost().await;
        assert!(!latch.is_leader());
        assert_lost(latch.ended().await, LossReason::Revoked);
        let mut changes = latch.changes();
        while changes.changed().await.is_ok() {}
        assert!(changes.borrow().is_none());
    }

    async fn a_denial_ends_a_latch_and_fails_the_health_check(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(30)).await;
        proxy.always(Action::Deny, |path, message| puts(path, message, "e/"));
        let latch = baton.election("e").latch("a");
        let error = latch.ended().await.unwrap_err();
        assert!(matches!(error, Error::Client(_)), "{error}");
        assert_eq!(baton.health().await.unwrap_err().to_string(), error.to_string());
        drop(latch);
        baton.health().await.unwrap();
    }

    /// Fails each of the first eight calls in turn, both before and after it takes effect.
    async fn a_latch_tracks_its_key_whichever_request_fails(server: Server) {
        for at in 0..8 {
            for action in [true, false] {
                let (proxy, baton) = server.proxied_handle(Duration::from_secs(30)).await;
                let calls = AtomicUsize::new(0);
                proxy.rule(move |_, _| match calls.fetch_add(1, Ordering::SeqCst) {
                    call if call != at => Action::Pass,
                    _ if action => Action::DropResponse,
                    _ => Action::DropRequest,
                });
                let latch = baton.election("e").latch("a");
                let (first, lost) = term(&latch, None).await;
                let leader = baton.election("e").leader().await;
                if let Ok(leader) = leader {
                    assert_eq!(leader.unwrap().candidate.token, first.token);
                }
                server.client.delete(&*first.key).await.unwrap();
                lost.await;
                let (second, _) = term(&latch, Some(first.token)).await;
                second.verify(&server.client).await.unwrap();
                assert!(latch.is_leader());
                latch.close().await;
                assert_eq!(server.count("e/").await, 0);
            }
        }
    }

    async fn a_closed_latch_leaves_no_candidate(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(30)).await;
        let leader = server.handle().await.election("e").campaign("first").await.unwrap();
        let latch = baton.election("e").latch("second");
        server.wait_for_count("e/", 2).await;
        proxy.always(Action::Delay(Duration::from_millis(100)), |path, message| deletes(path, message, "e/"));
        latch.close().await;
        assert_eq!(server.count("e/").await, 1);
        leader.resign().await.unwrap();
    }

    async fn a_leader_that_steps_down_campaigns_again(server: Server) {
        let (baton, mut tokens) = (server.handle().await, Vec::new());
        baton.election("e").run("a", async |leader| {
            tokens.push(leader.token());
            if tokens.len() == 1 {
                leader.step_down().await;
            }
            Ok(())
        }).await.unwrap();
        assert!(tokens.len() == 2 && tokens[0] < tokens[1], "{tokens:?}");
        assert_eq!(server.count("e/").await, 0);
    }
}
