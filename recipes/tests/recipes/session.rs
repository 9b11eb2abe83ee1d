//! Sessions: lease renewal, expiry, closing and resumption.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use baton_client::{Client, Options, Put};
use baton_recipes::{Error, LossReason, Session, SessionId, SessionState};
use baton_test_cluster::grpc_proxy::Action;
use baton_test_cluster::proxy::Mode;
use tokio::sync::watch;

use crate::support::{Server, on_both, puts};

/// TTL for tests that wait for a renewal or an expiry.
const TTL: Duration = Duration::from_secs(3);
/// TTL for sessions that must not expire.
const LONG_TTL: Duration = Duration::from_secs(600);

async fn bound_key(client: &Client, key: &str, session: &Session) {
    let put = Put::new(key, "").lease(session.id().lease());
    client.put(put).await.unwrap();
}

on_both! {
    async fn a_closed_session_leaves_nothing(server: Server) {
        let session = server.session().await;
        let guard = session.mutex("m").lock().await.unwrap();
        bound_key(&server.client, "k", &session).await;
        let lost = session.lost();
        session.close().await.unwrap();
        assert_eq!(server.count("k").await + server.count("m/").await, 0);
        assert_eq!(lost.await, LossReason::Closed);
        assert!(!guard.is_held());
        assert_eq!(guard.lost().await, LossReason::Closed);
        assert!(matches!(guard.release().await, Err(Error::Lost(LossReason::Closed))));
    }

    async fn dropping_the_last_handle_revokes_the_lease(server: Server) {
        let session = server.long_session().await;
        bound_key(&server.client, "k", &session).await;
        let guard = session.mutex("m").lock().await.unwrap();
        drop(session);
        assert!(guard.is_held());
        drop(guard);
        server.wait_for_count("k", 0).await;
        server.wait_for_count("m/", 0).await;
    }

    async fn renewals_never_stop_while_the_session_lives(server: Server) {
        let session = Session::open(&server.client, TTL).await.unwrap();
        bound_key(&server.client, "k", &session).await;
        let mut state = session.state();
        let deadline = |state: SessionState| match state {
            SessionState::Safe { until } | SessionState::Jeopardy { until } => until,
            SessionState::Lost(reason) => panic!("{reason}"),
        };
        let first = deadline(*state.borrow());
        while deadline(*state.borrow_and_update()) < first.plus(TTL) {
            state.changed().await.unwrap();
        }
        assert!(session.is_alive());
        assert_eq!(server.count("k").await, 1);
    }

    async fn a_detached_session_is_resumed_with_its_locks(server: Server) {
        let mut session = Session::builder(&server.client).ttl(LONG_TTL).label("a").open().await.unwrap();
        let mut guard = session.mutex("m").lock().await.unwrap();
        let token = guard.token();
        for _ in 0..20 {
            let lost = guard.lost();
            let id = session.detach();
            drop(guard);
            assert!(matches!(lost.await, LossReason::Detached | LossReason::Released));
            server.client.put(Put::new("other", "")).await.unwrap();
            session = Session::builder(&server.client).resume(id).await.unwrap();
            assert_eq!(session.label(), "a");
            guard = session.mutex("m").lock().await.unwrap();
            assert_eq!(guard.token(), token);
        }
    }

    async fn a_detached_session_expires(server: Server) {
        let session = Session::open(&server.client, TTL).await.unwrap();
        let _guard = session.mutex("m").lock().await.unwrap();
        session.detach();
        server.wait_for_count("m/", 0).await;
    }

    async fn the_deadline_counts_from_the_request_and_not_the_response(server: Server) {
        const DELAY: Duration = Duration::from_millis(500);
        const MARGIN: Duration = Duration::from_secs(100);
        let (proxy, client) = server.proxy().await;
        proxy.always(Action::Delay(DELAY), |path, _| path.ends_with("/LeaseGrant"));
        let session = Session::builder(&client).ttl(LONG_TTL).margin(MARGIN).open().await.unwrap();
        // The server's TTL was already running while the response was delayed.
        let remaining = session.remaining();
        assert!(session.is_alive() && remaining + DELAY + MARGIN <= LONG_TTL, "{remaining:?}");
    }

    /// This happens when the member is shutting down.
    async fn a_session_opens_when_its_first_responses_are_lost(server: Server) {
        let (proxy, client) = server.proxy().await;
        let lost = [AtomicBool::new(false), AtomicBool::new(false)];
        proxy.rule(move |path, _| {
            let seen = match path.rsplit('/').next() {
                Some("LeaseGrant") => &lost[0],
                Some("Put") => &lost[1],
                _ => return Action::Pass,
            };
            if seen.swap(true, Ordering::Relaxed) { Action::Pass } else { Action::DropResponse }
        });
        let session = Session::builder(&client).label("a").open().await.unwrap();
        session.mutex("m").lock().await.unwrap().release().await.unwrap();
    }

    async fn a_revoked_lease_is_noticed_at_the_next_renewal(server: Server) {
        let session = Session::open(&server.client, TTL).await.unwrap();
        server.revoke(&session).await;
        assert_eq!(session.lost().await, LossReason::Revoked);
        assert!(!session.is_alive());
        let error = session.mutex("m").lock().await.unwrap_err();
        assert!(matches!(error, Error::Lost(LossReason::Revoked)), "{error}");
    }

    async fn a_session_in_jeopardy_recovers_when_a_renewal_succeeds(server: Server) {
        let (proxy, client) = server.proxy().await;
        let session = Session::open(&client, Duration::from_secs(10)).await.unwrap();
        // A gate, unlike a cut connection, leaves the client no reconnect backoff to wait out before the deadline.
        let (open, gate) = watch::channel(false);
        proxy.rule(move |_, _| Action::After(gate.clone()));
        let mut state = session.state();
        state.wait_for(|state| matches!(state, SessionState::Jeopardy { .. })).await.unwrap();
        assert!(session.is_alive());
        open.send_replace(true);
        state.wait_for(|state| matches!(state, SessionState::Safe { .. })).await.unwrap();
    }

    async fn a_release_at_a_hung_member_does_not_cost_the_session(server: Server) {
        let proxy = server.cluster.members[0].proxy();
        let options = Options { attempt_timeout: LONG_TTL, request_timeout: LONG_TTL, ..Options::default() };
        let client = Client::with_options([proxy.url()], options).unwrap();
        let session = Session::open(&client, Duration::from_secs(5)).await.unwrap();
        let guard = session.mutex("m").lock().await.unwrap();
        proxy.set_existing(Mode::Stall);
        guard.release().await.unwrap();
        assert!(session.is_alive());
    }

    async fn a_missed_deadline_revokes_the_lease_only_after_the_guards_are_dropped(server: Server) {
        const LEASE: Duration = Duration::from_secs(8);
        let (proxy, client) = server.proxy().await;
        let (_gate, closed) = watch::channel(false);
        let (revoke, mut is_revoked) = watch::channel(false);
        proxy.rule(move |path, _| {
            if path.ends_with("/LeaseRevoke") {
                revoke.send_replace(true);
            }
            if path.ends_with("/LeaseKeepAlive") { Action::After(closed.clone()) } else { Action::Pass }
        });
        let session = Session::builder(&client).ttl(LEASE).margin(LEASE / 2).open().await.unwrap();
        let guard = session.mutex("m").lock().await.unwrap();
        drop(session);
        assert_eq!(guard.lost().await, LossReason::DeadlinePassed);
        // The lease expires half a TTL after the deadline.
        server.wait_for_count("m/", 0).await;
        assert!(!*is_revoked.borrow());
        drop(guard);
        is_revoked.wait_for(|is_revoked| *is_revoked).await.unwrap();
    }

    async fn the_process_label_has_the_pid(server: Server) {
        let session = Session::builder(&server.client).label(Session::process_label()).open().await.unwrap();
        let _guard = session.mutex("m").lock().await.unwrap();
        let label = session.mutex("m").inspect().await.unwrap().holder.unwrap().label;
        assert!(label.contains('@') && label.ends_with(&format!(" pid {}", std::process::id())), "{label}");
    }

    async fn an_unknown_session_cannot_be_resumed(server: Server) {
        let id = SessionId::from_lease(0x1234);
        let error = Session::builder(&server.client).resume(id).await.unwrap_err();
        assert!(error.to_string().contains("session 1234 not found"), "{error}");
        assert!(error.to_string().contains("open a new session"), "{error}");
    }

    async fn invalid_ttls_and_margins_are_rejected(server: Server) {
        let refused = async |ttl: Duration, margin: Option<Duration>| {
            let mut builder = Session::builder(&server.client).ttl(ttl);
            if let Some(margin) = margin {
                builder = builder.margin(margin);
            }
            match builder.open().await.unwrap_err() {
                Error::Invalid(why) => why,
                other => panic!("{other:?}"),
            }
        };
        let second = Duration::from_secs(1);
        assert!(refused(Duration::ZERO, None).await.contains("use one second or more"));
        assert!(refused(Duration::MAX, None).await.contains("exceeds the server's maximum"));
        assert!(refused(10 * second, Some(second / 10)).await.contains("must be at least 1s"));
        assert!(refused(10 * second, Some(6 * second)).await.contains("at most half the TTL"));
    }

    async fn resuming_cancels_the_previous_owners_delayed_create(server: Server) {
        let (proxy, session) = server.proxied_session(Duration::from_secs(10)).await;
        let (sent, mut is_sent) = watch::channel(false);
        proxy.rule(move |path, message| {
            if !puts(path, message, "m/") {
                return Action::Pass;
            }
            sent.send_replace(true);
            Action::Withhold
        });
        let lock = tokio::spawn(session.mutex("m").lock().into_future());
        is_sent.wait_for(|is_sent| *is_sent).await.unwrap();
        let id = session.detach();
        lock.await.unwrap().unwrap_err();
        let session = Session::builder(&server.client).resume(id).await.unwrap();
        assert!(proxy.deliver().await > 0);
        assert_eq!(server.count("m/").await, 0);
        assert!(session.is_alive());
    }

    async fn a_session_whose_runtime_is_gone_is_lost(server: Server) {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let client = Client::new(server.cluster.urls()).unwrap();
        let session = runtime.spawn(async move { Session::open(&client, LONG_TTL).await });
        let session = session.await.unwrap().unwrap();
        runtime.shutdown_background();
        assert_eq!(session.lost().await, LossReason::Closed);
        assert!(!session.is_alive());
    }
}
