//! `SessionManager`: work that outlives its session.

use std::future::pending;
use std::ops::ControlFlow;
use std::time::Duration;

use baton_client::{Client, Delete};
use baton_recipes::{Error, Grant, LossReason, Session, SessionManager};
use baton_test_cluster::grpc_proxy::Action;
use futures_util::FutureExt;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::support::{Server, on_both};

fn manager(client: &Client) -> SessionManager {
    SessionManager::new(Session::builder(client).ttl(Duration::from_secs(3)))
}

/// Spawns a candidate, and returns it with a receiver of its terms.
fn candidate(
    sessions: &SessionManager,
) -> (
    JoinHandle<Result<(), Error>>,
    mpsc::UnboundedReceiver<Grant>,
) {
    let (sessions, (elected, terms)) = (sessions.clone(), mpsc::unbounded_channel());
    let task = tokio::spawn(async move {
        let elected = &elected;
        let lead = |session: Session| async move {
            let election = session.election("e");
            let led = election.lead("", |leadership| {
                elected.send(leadership.grant().clone()).unwrap();
                pending::<ControlFlow<()>>()
            });
            led.await
        };
        sessions.run(lead).await
    });
    (task, terms)
}

on_both! {
    async fn after_a_lost_hold_the_session_is_replaced_only_if_it_was_revoked(server: Server) {
        for (is_revoked, is_check_slow) in [(true, false), (true, true), (false, false), (false, true)] {
            let (proxy, client) = server.proxy().await;
            let sessions = SessionManager::new(Session::builder(&client).ttl(Duration::from_secs(600)));
            let session = sessions.session().await.unwrap();
            let guard = session.mutex("m").lock().await.unwrap();
            if is_check_slow {
                proxy.always(Action::Delay(Duration::from_millis(300)), |path, _| path.ends_with("/LeaseKeepAlive"));
            }
            if is_revoked {
                server.client.revoke(session.id().lease()).await.unwrap();
            } else {
                server.client.delete(Delete::key(&guard.fence().key)).await.unwrap();
            }
            guard.lost().await;
            assert_eq!(sessions.session().await.unwrap().id() != session.id(), is_revoked);
        }
    }

    async fn a_candidate_outlives_an_outage_longer_than_the_ttl(server: Server) {
        let (proxy, client) = server.proxy().await;
        let (task, mut terms) = candidate(&manager(&client));
        let first = terms.recv().await.unwrap();
        proxy.cut();
        server.wait_for_count("e/", 0).await;
        proxy.heal();
        assert_ne!(terms.recv().await.unwrap().session().id(), first.session().id());
        task.abort();
    }

    async fn closing_ends_a_candidate_during_an_outage(server: Server) {
        let (proxy, client) = server.proxy().await;
        let sessions = manager(&client);
        let (task, mut terms) = candidate(&sessions);
        let first = terms.recv().await.unwrap();
        proxy.cut();
        first.lost().await;
        let closing = tokio::spawn(async move { sessions.close().await });
        assert!(matches!(task.await.unwrap(), Err(Error::Lost(LossReason::Closed))));
        closing.abort();
    }

    async fn a_permanent_error_is_returned(server: Server) {
        let sessions = manager(&server.client);
        let result = sessions.run(|_| async { Err::<(), _>(Error::Config("boom".to_owned())) }).await;
        assert!(matches!(result, Err(Error::Config(_))), "{result:?}");
    }

    async fn work_does_not_restart_inside_a_lost_hold(server: Server) {
        let (sessions, outer) = (manager(&server.client), server.session().await);
        let (server, sessions) = (&server, &sessions);
        let (ended, mut result) = mpsc::unbounded_channel();
        let mutex = outer.mutex("m");
        let block = mutex.run(|grant| async move {
            let grant = &grant;
            let work = |session: Session| async move {
                assert!(grant.is_held());
                server.revoke(&session).await;
                // Loses the enclosing hold without yielding, so that `Mutex::run` cannot drop its body first.
                grant.session().clone().detach();
                Err::<(), _>(Error::Lost(LossReason::Revoked))
            };
            ended.send(sessions.run(work).await).unwrap();
        });
        block.await.unwrap_err();
        assert!(matches!(result.try_recv(), Ok(Err(Error::Lost(LossReason::Enclosing)))));
    }
}

#[tokio::test]
async fn concurrent_callers_share_one_failure_although_the_first_one_gives_up() {
    let options = baton_client::Options {
        request_timeout: Duration::from_millis(200),
        ..Default::default()
    };
    let closed_port = format!("127.0.0.1:{}", baton_test_cluster::process::free_port());
    let sessions = manager(&Client::with_options([closed_port], options).unwrap());
    let mut callers = [(); 3].map(|()| Box::pin(sessions.session()));
    for caller in &mut callers {
        assert!(caller.now_or_never().is_none());
    }
    let [first, second, third] = callers;
    drop(first);
    assert!(matches!(second.await, Err(Error::Client(_))));
    assert!(matches!(third.now_or_never(), Some(Err(Error::Client(_)))));
}

#[tokio::test]
#[ignore = "signals its own process"]
async fn a_signal_ends_a_worker_that_waits_for_a_session() {
    let server = Server::of(&crate::support::baton(), 1).await;
    let (proxy, client) = server.proxy().await;
    let (sessions, proxy) = (manager(&client), &proxy);
    let result = sessions.run(|session| async move {
        proxy.cut();
        let worker = session.queue("q")?.worker();
        let ended = worker.run_until_signal(async |_| Ok::<_, Error>(())).await;
        rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::TERM)
            .unwrap();
        ended
    });
    assert!(matches!(result.await, Err(Error::Lost(LossReason::Closed))));
}

#[tokio::test]
async fn callers_get_a_new_session_in_the_order_of_their_calls() {
    let server = baton_testing::TestServer::start_with(&mut crate::test_server::batond()).unwrap();
    let (sessions, (served, mut order)) = (server.sessions(), mpsc::unbounded_channel());
    for number in 0..20 {
        let (sessions, served) = (sessions.clone(), served.clone());
        tokio::spawn(async move { served.send(sessions.session().await.map(|_| number).unwrap()) });
    }
    for number in 0..20 {
        assert_eq!(order.recv().await, Some(number));
    }
}
