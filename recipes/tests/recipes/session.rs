//! Sessions: lease renewal, expiry, closing and resumption.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use baton_client::{Client, Options, Put};
use baton_recipes::{Baton, BatonBuilder, Error, LossReason, Session, SessionId, SessionState};
use baton_test_cluster::grpc_proxy::Action;
use baton_test_cluster::proxy::Mode;
use tokio::sync::watch;

use crate::support::{
    Server, assert_lost, handle, on_both, open, puts, session_of, single_session,
};

/// TTL for tests that wait for a renewal or an expiry.
const TTL: Duration = Duration::from_secs(3);
/// TTL for sessions that must not expire.
const LONG_TTL: Duration = Duration::from_secs(600);

async fn bound_key(client: &Client, key: &str, session: &Session) {
    let put = Put::new(key, "").lease(session.id().lease());
    client.put(put).await.unwrap();
}

on_both! {
    async fn a_shutdown_ends_the_session_and_leaves_nothing(server: Server) {
        let baton = server.handle().await;
        let session = session_of(&baton).await;
        drop(baton.mutex("m").lock().await.unwrap());
        bound_key(&server.client, "k", &session).await;
        baton.shutdown().await.unwrap();
        assert_eq!(server.count("k").await + server.count("m/").await, 0);
        assert_eq!(session.lost().await, LossReason::Closed);
        assert_lost(baton.mutex("m").lock().await, LossReason::Closed);
    }

    async fn dropping_the_last_handle_revokes_the_lease(server: Server) {
        let baton = server.long_handle().await;
        bound_key(&server.client, "k", &session_of(&baton).await).await;
        let guard = baton.mutex("m").lock().await.unwrap();
        drop(baton);
        assert!(guard.is_held());
        drop(guard);
        server.wait_for_count("k", 0).await;
        server.wait_for_count("m/", 0).await;
    }

    async fn renewals_never_stop_while_the_session_lives(server: Server) {
        let (_baton, session) = single_session(Baton::builder(&server.client).ttl(TTL)).await;
        bound_key(&server.client, "k", &session).await;
        let mut state = session.state();
        let deadline = |state: SessionState| match state {
            SessionState::Safe { until } | SessionState::Jeopardy { until } => until,
            state => panic!("{state:?}"),
        };
        let first = deadline(*state.borrow());
        while deadline(*state.borrow_and_update()) < first.plus(TTL) {
            state.changed().await.unwrap();
        }
        assert!(session.is_alive());
        assert_eq!(server.count("k").await, 1);
    }

    async fn a_detached_session_is_resumed_with_its_locks(server: Server) {
        let builder = Baton::builder(&server.client).ttl(LONG_TTL).label("a");
        let mut guard = builder.build().mutex("m").lock().await.unwrap();
        let token = guard.token();
        for _ in 0..20 {
            let (lost, id) = (guard.lost(), guard.session().detach());
            drop(guard);
            assert!(matches!(lost.await, LossReason::Detached | LossReason::Released));
            server.client.put(Put::new("other", "")).await.unwrap();
            let baton = Baton::builder(&server.client).resume(id).await.unwrap();
            guard = baton.mutex("m").lock().await.unwrap();
            assert_eq!((guard.token(), guard.session().label()), (token, "a"));
        }
    }

    async fn a_detached_session_expires(server: Server) {
        let (baton, session) = single_session(Baton::builder(&server.client).ttl(TTL)).await;
        let _guard = baton.mutex("m").lock().await.unwrap();
        session.detach();
        server.wait_for_count("m/", 0).await;
    }

    async fn the_deadline_counts_from_the_request_and_not_the_response(server: Server) {
        const DELAY: Duration = Duration::from_millis(500);
        const MARGIN: Duration = Duration::from_secs(100);
        let (proxy, client) = server.proxy().await;
        proxy.always(Action::Delay(DELAY), |path, _| path.ends_with("/LeaseGrant"));
        let (_baton, session) = single_session(Baton::builder(&client).ttl(LONG_TTL).margin(MARGIN)).await;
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
        let baton = open(Baton::builder(&client).label("a")).await;
        baton.mutex("m").lock().await.unwrap().release().await.unwrap();
    }

    async fn a_revoked_lease_is_noticed_at_the_next_renewal(server: Server) {
        let (baton, session) = single_session(Baton::builder(&server.client).ttl(TTL)).await;
        server.revoke(&session).await;
        assert_eq!(session.lost().await, LossReason::Revoked);
        assert!(!session.is_alive());
        assert_lost(baton.mutex("m").lock().await, LossReason::Revoked);
    }

    async fn a_session_in_jeopardy_recovers_when_a_renewal_succeeds(server: Server) {
        let (proxy, client) = server.proxy().await;
        let (_baton, session) = single_session(Baton::builder(&client).ttl(Duration::from_secs(10))).await;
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
        let (baton, session) = single_session(Baton::builder(&client).ttl(Duration::from_secs(5))).await;
        let guard = baton.mutex("m").lock().await.unwrap();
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
        let baton = open(Baton::builder(&client).ttl(LEASE).margin(LEASE / 2)).await;
        let guard = baton.mutex("m").lock().await.unwrap();
        drop(baton);
        assert_eq!(guard.lost().await, LossReason::DeadlinePassed);
        // The lease expires half a TTL after the deadline.
        server.wait_for_count("m/", 0).await;
        assert!(!*is_revoked.borrow());
        drop(guard);
        is_revoked.wait_for(|is_revoked| *is_revoked).await.unwrap();
    }

    async fn the_process_label_has_the_pid(server: Server) {
        let baton = open(Baton::builder(&server.client).label(BatonBuilder::process_label())).await;
        let _guard = baton.mutex("m").lock().await.unwrap();
        let label = baton.mutex("m").inspect().await.unwrap().holder.unwrap().label;
        assert!(label.contains('@') && label.ends_with(&format!(" pid {}", std::process::id())), "{label}");
    }

    async fn an_unknown_session_cannot_be_resumed(server: Server) {
        let id = SessionId::from_lease(0x1234);
        let error = Baton::builder(&server.client).resume(id).await.unwrap_err();
        assert!(error.to_string().contains("session 1234 not found"), "{error}");
        assert!(error.to_string().contains("open a new session"), "{error}");
    }

    async fn invalid_ttls_and_margins_are_rejected(server: Server) {
        let refused = async |ttl: Duration, margin: Option<Duration>| {
            let mut builder = Baton::builder(&server.client).ttl(ttl);
            if let Some(margin) = margin {
                builder = builder.margin(margin);
            }
            match builder.build().session().await.unwrap_err() {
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
        let (proxy, client) = server.proxy().await;
        let (baton, session) = single_session(Baton::builder(&client)).await;
        let (sent, mut is_sent) = watch::channel(false);
        proxy.rule(move |path, message| {
            if !puts(path, message, "m/") {
                return Action::Pass;
            }
            sent.send_replace(true);
            Action::Withhold
        });
        let lock = tokio::spawn(baton.mutex("m").lock().into_future());
        is_sent.wait_for(|is_sent| *is_sent).await.unwrap();
        let id = session.detach();
        lock.await.unwrap().unwrap_err();
        let resumed = Baton::builder(&server.client).resume(id).await.unwrap();
        assert!(proxy.deliver().await > 0);
        assert_eq!(server.count("m/").await, 0);
        assert!(session_of(&resumed).await.is_alive());
    }

    async fn health_opens_a_session_and_fails_after_a_shutdown(server: Server) {
        let baton = handle(&server.client);
        assert_eq!(server.client.leases().await.unwrap().leases, []);
        baton.health().await.unwrap();
        assert_eq!(server.client.leases().await.unwrap().leases.len(), 1);
        baton.shutdown().await.unwrap();
        assert_lost(baton.health().await, LossReason::Closed);
    }
}
