//! Leader election: observers, `lead`, `LeaderLatch`, session resumption and network faults.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use baton_client::{Client, Put};
use baton_recipes::{Error, LeaderEvent, Leadership, LossReason, Session};
use baton_test_cluster::grpc_proxy::Action;
use futures_util::StreamExt;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::support::{Server, deletes, on_both, puts, spawn_waiter};

/// Spawns a campaign, and returns once the candidate is queued.
async fn candidate(session: &Session, value: &str) -> JoinHandle<Result<Leadership, Error>> {
    spawn_waiter(session.election("e").campaign(value)).await
}

on_both! {
    async fn a_cancelled_campaign_leaves_no_candidate(server: Server) {
        let (proxy, session) = server.proxied_session(Duration::from_secs(30)).await;
        let leadership = server.session().await.election("e").campaign("a").await.unwrap();
        proxy.always(Action::DropResponse, |path, message| puts(path, message, "e/"));
        // Drop the campaign only once its key exists, or the key could appear after the next check.
        tokio::select! {
            _ = session.election("e").campaign("b").into_future() => panic!("the campaign ended"),
            _ = server.wait_for_count("e/", 2) => {}
        }
        server.wait_for_count("e/", 1).await;
        leadership.resign().await.unwrap();
        assert!(session.election("e").leader().await.unwrap().is_none());
    }

    async fn a_deposed_leader_cannot_proclaim(server: Server) {
        let session = server.session().await;
        let leadership = session.election("e").campaign("a").await.unwrap();
        leadership.proclaim("b").await.unwrap();
        let leader = session.election("e").leader().await.unwrap().unwrap();
        assert_eq!((&*leader.candidate.value, leader.candidate.token), (&b"b"[..], leadership.term()));
        session.mutex("e").force_release(leadership.term()).await.unwrap();
        let error = leadership.proclaim("c").await.unwrap_err();
        assert!(matches!(error, Error::Stale { .. } | Error::Lost(_)), "{error}");
        assert!(session.election("e").leader().await.unwrap().is_none());
    }

    async fn an_observer_reports_elections_updates_and_vacancies(server: Server) {
        let (a, b) = (server.session().await, server.session().await);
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
        let (proxy, observing) = server.proxied_session(Duration::from_secs(30)).await;
        let a = server.session().await;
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

    async fn lead_cancels_its_work_and_restarts_it_in_the_next_term(server: Server) {
        let session = server.session().await;
        let terms = Arc::new(AtomicUsize::new(0));
        let result = session.election("e").lead("a", |leadership| {
            let (terms, session) = (terms.clone(), session.clone());
            async move {
                if terms.fetch_add(1, Ordering::SeqCst) == 0 {
                    session.mutex("e").force_release(leadership.term()).await.unwrap();
                    std::future::pending::<()>().await;
                }
                ControlFlow::Break("done")
            }
        }).await.unwrap();
        assert_eq!((result, terms.load(Ordering::SeqCst)), ("done", 2));
        assert_eq!(server.count("e/").await, 0);
    }

    async fn lead_fails_when_the_session_ends(server: Server) {
        let session = server.session().await;
        let closing = session.clone();
        let error = session.election("e").lead("a", |_| {
            let closing = closing.clone();
            async move {
                closing.close().await.unwrap();
                std::future::pending::<ControlFlow<()>>().await
            }
        }).await.unwrap_err();
        assert!(matches!(error, Error::Lost(LossReason::Closed)), "{error}");
    }

    async fn a_task_spawned_under_a_leadership_ends_with_it(server: Server) {
        let session = server.session().await;
        let leadership = session.election("e").campaign("a").await.unwrap();
        let task = leadership.spawn(std::future::pending::<()>());
        leadership.resign().await.unwrap();
        assert!(matches!(task.await.unwrap(), Err(Error::Lost(LossReason::Released))));
    }

    async fn a_resumed_candidate_keeps_its_term_and_publishes_its_new_value(server: Server) {
        let session = server.session().await;
        let leadership = session.election("e").campaign("old").await.unwrap();
        let term = leadership.term();
        let id = session.detach();
        let session = Session::builder(&server.client).resume(id).await.unwrap();
        let leadership = session.election("e").campaign("new").await.unwrap();
        assert_eq!(leadership.term(), term);
        let leader = session.election("e").leader().await.unwrap().unwrap();
        assert_eq!(&*leader.candidate.value, b"new");
    }

    async fn a_resumed_candidate_whose_value_is_refused_leaves_no_key(server: Server) {
        let session = server.session().await;
        let leadership = session.election("e").campaign("old").await.unwrap();
        let id = session.detach();
        drop(leadership);
        let (proxy, client) = server.proxy().await;
        let session = Session::builder(&client).resume(id).await.unwrap();
        let put = AtomicUsize::new(0);
        proxy.rule(move |path, message| {
            // The first would create the key, and finds it; the second has the new value.
            let is_value = puts(path, message, "e/") && put.fetch_add(1, Ordering::SeqCst) == 1;
            if is_value { Action::Deny } else { Action::Pass }
        });
        let error = session.election("e").campaign("new").await.unwrap_err();
        assert!(matches!(error, Error::Client(_)), "{error}");
        server.wait_for_count("e/", 0).await;
        assert!(session.is_alive());
    }

    async fn a_latch_campaigns_again_when_its_key_is_deleted(server: Server) {
        let session = server.session().await;
        let latch = session.election("e").latch("a");
        let mut changes = latch.changes();
        let first = changes.wait_for(Option::is_some).await.unwrap().clone().unwrap();
        assert!(latch.is_leader());
        session.mutex("e").force_release(first.token()).await.unwrap();
        first.lost().await;
        let is_next = |grant: &Option<baton_recipes::Grant>| {
            grant.as_ref().is_some_and(|grant| grant.token() > first.token())
        };
        changes.wait_for(is_next).await.unwrap();
        assert!(latch.is_leader() && !first.is_held());
        latch.close().await;
        assert_eq!(server.count("e/").await, 0);
    }

    async fn a_latch_stops_when_its_session_ends(server: Server) {
        let (a, b) = (server.session().await, server.session().await);
        let latch = a.election("e").latch("a");
        latch.changes().wait_for(Option::is_some).await.unwrap();
        let other = candidate(&b, "b").await;
        server.revoke(&a).await;
        let _other = other.await.unwrap().unwrap();
        a.lost().await;
        assert!(!latch.is_leader());
        let mut changes = latch.changes();
        while changes.changed().await.is_ok() {}
        assert!(changes.borrow().is_none());
    }

    /// `is_leader` is called before any other task has run since the pause.
    async fn a_latch_does_not_lead_after_a_process_pause(server: Server) {
        paused(server.cluster.urls()).await;
    }

    /// Fails each of the first eight calls in turn, both before and after it takes effect.
    async fn a_latch_tracks_its_key_whichever_request_fails(server: Server) {
        for at in 0..8 {
            for action in [true, false] {
                let (proxy, session) = server.proxied_session(Duration::from_secs(30)).await;
                let calls = AtomicUsize::new(0);
                proxy.rule(move |_, _| match calls.fetch_add(1, Ordering::SeqCst) {
                    call if call != at => Action::Pass,
                    _ if action => Action::DropResponse,
                    _ => Action::DropRequest,
                });
                let latch = session.election("e").latch("a");
                let mut changes = latch.changes();
                let first = changes.wait_for(Option::is_some).await.unwrap().clone().unwrap();
                let leader = session.election("e").leader().await;
                if let Ok(leader) = leader {
                    assert_eq!(leader.unwrap().candidate.token, first.token());
                }
                server.client.delete(&*first.fence().key).await.unwrap();
                first.lost().await;
                let second = changes.wait_for(|grant| {
                    grant.as_ref().is_some_and(|grant| grant.token() > first.token())
                }).await.unwrap().clone().unwrap();
                second.fence().verify(&server.client).await.unwrap();
                assert!(latch.is_leader());
                latch.close().await;
                assert_eq!(server.count("e/").await, 0);
            }
        }
    }

    async fn a_closed_latch_leaves_no_candidate(server: Server) {
        let (proxy, session) = server.proxied_session(Duration::from_secs(30)).await;
        let leader = server.session().await.election("e").campaign("first").await.unwrap();
        let latch = session.election("e").latch("second");
        server.wait_for_count("e/", 2).await;
        proxy.always(Action::Delay(Duration::from_millis(100)), |path, message| deletes(path, message, "e/"));
        latch.close().await;
        assert_eq!(server.count("e/").await, 1);
        leader.resign().await.unwrap();
    }

    async fn lead_resigns_even_if_its_work_keeps_the_leadership(server: Server) {
        let session = server.session().await;
        let kept = parking_lot::Mutex::new(Vec::new());
        session.election("e").lead("a", |leadership| {
            kept.lock().push(leadership);
            let is_over = kept.lock().len() == 2;
            async move {
                if is_over { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            }
        }).await.unwrap();
        assert_eq!(server.count("e/").await, 0);
        assert!(kept.lock().iter().all(|leadership| !leadership.is_held()));
    }
}

#[allow(
    clippy::disallowed_methods,
    reason = "blocking the thread simulates a process pause"
)]
async fn paused(urls: Vec<String>) {
    let (done, is_done) = oneshot::channel();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let is_leader = runtime.unwrap().block_on(async {
            let client = Client::new(urls).unwrap();
            let session = Session::open(&client, Duration::from_secs(3))
                .await
                .unwrap();
            let latch = session.election("e").latch("a");
            latch.changes().wait_for(Option::is_some).await.unwrap();
            std::thread::sleep(session.remaining());
            latch.is_leader()
        });
        done.send(is_leader)
    });
    assert!(!is_done.await.unwrap());
}
