//! Leadership transfer to a candidate with a priority.

use std::time::Duration;

use baton_recipes::{Baton, Error, LeaderEvent, Leadership, LossReason};
use baton_test_cluster::grpc_proxy::Action;
use futures_util::StreamExt;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::support::{Server, deletes, on_both, puts, session_of};

/// Spawns a campaign, and returns once the candidate is registered.
async fn candidate(
    server: &Server,
    baton: &Baton,
    value: &'static str,
    priority: u16,
) -> JoinHandle<Result<Leadership, Error>> {
    let campaign = baton.election("p").campaign(value).priority(priority);
    let campaign = tokio::spawn(campaign.into_future());
    let key = format!("{CANDIDATES}{priority:05}/{}", session_of(baton).await.id());
    server.wait_for_count(&key, 1).await;
    campaign
}

const CANDIDATES: &str = "baton.recipes/candidates/p/";

on_both! {
    async fn a_handover_leaves_no_vacancy(server: Server) {
        let (a, b, c) = (server.handle().await, server.handle().await, server.handle().await);
        let first = a.election("p").campaign("a").await.unwrap();
        let better = candidate(&server, &b, "b", 0).await;
        let named = candidate(&server, &c, "c", 9).await;
        let error = first.hand_over(session_of(&a).await.id()).await.unwrap_err();
        assert!(matches!(error, Error::NoSuccessor { .. }), "{error}");
        assert!(first.is_held());
        let mut leaders = a.election("p").observe();
        assert!(matches!(leaders.next().await, Some(Ok(LeaderEvent::Elected(_)))));
        let at = first.hand_over(session_of(&c).await.id()).await.unwrap();
        assert_eq!(first.lost().await, LossReason::Released);
        let named = named.await.unwrap().unwrap();
        assert_eq!(named.term().revision(), at);
        // No `NoLeader` event precedes the new leader.
        match leaders.next().await {
            Some(Ok(LeaderEvent::Elected(leader))) => assert_eq!(leader.candidate.session, Some(session_of(&c).await.id())),
            other => panic!("{other:?}"),
        }
        named.proclaim("c2").await.unwrap();
        assert!(first.proclaim("a").await.is_err());
        assert!(!better.is_finished());
        drop(named);
        better.await.unwrap().unwrap().resign().await.unwrap();
    }

    async fn a_handover_succeeds_when_its_response_is_lost(server: Server) {
        let (proxy, a) = server.proxied_handle(Duration::from_secs(60)).await;
        let b = server.handle().await;
        let first = a.election("p").campaign("a").await.unwrap();
        let next = candidate(&server, &b, "b", 0).await;
        proxy.once(Action::DropResponse, |path, message| path.ends_with("/HandOver") || deletes(path, message, "p/"));
        let at = first.hand_over(session_of(&b).await.id()).await.unwrap();
        assert_eq!(next.await.unwrap().unwrap().term().revision(), at);
    }

    async fn a_successor_that_withdraws_during_the_handover_leaves_no_key(server: Server) {
        let a = server.handle().await;
        let (proxy, b) = server.proxied_handle(Duration::from_secs(600)).await;
        let first = a.election("p").campaign("a").await.unwrap();
        let next = candidate(&server, &b, "b", 0).await;
        let (open, gate) = watch::channel(false);
        // Keep the successor from acknowledging the handover.
        proxy.always(Action::After(gate), |path, message| puts(path, message, "p/"));
        first.hand_over(session_of(&b).await.id()).await.unwrap();
        next.abort();
        server.wait_for_count("p/", 0).await;
        open.send_replace(true);
        a.election("p").campaign("a").await.unwrap().resign().await.unwrap();
    }
}
