//! When and how a handle replaces its session.

use std::time::Duration;

use baton_client::{Client, Delete};
use baton_recipes::{Baton, Error};
use baton_test_cluster::grpc_proxy::Action;
use futures_util::FutureExt;
use tokio::sync::mpsc;

use crate::support::{Server, handle, is_unavailable, on_both, spawn_candidate};

on_both! {
    async fn after_a_lost_hold_the_session_is_replaced_only_if_it_was_revoked(server: Server) {
        for (is_revoked, is_check_slow) in [(true, false), (true, true), (false, false), (false, true)] {
            let (proxy, client) = server.proxy().await;
            let baton = Baton::builder(&client).ttl(Duration::from_secs(600)).build();
            let session = baton.session().await.unwrap();
            let guard = baton.mutex("m").lock().await.unwrap();
            if is_check_slow {
                proxy.always(Action::Delay(Duration::from_millis(300)), |path, _| path.ends_with("/LeaseKeepAlive"));
            }
            if is_revoked {
                server.client.revoke(session.id().lease()).await.unwrap();
            } else {
                server.client.delete(Delete::key(&guard.fence().key)).await.unwrap();
            }
            guard.lost().await;
            assert_eq!(baton.session().await.unwrap().id() != session.id(), is_revoked);
        }
    }

    async fn a_shutdown_ends_a_candidate_during_an_outage(server: Server) {
        let (proxy, baton) = server.proxied_handle(Duration::from_secs(3)).await;
        let (task, mut terms) = spawn_candidate(&baton, Vec::new());
        let first = terms.recv().await.unwrap();
        proxy.cut();
        first.signal.await;
        let shutdown = tokio::spawn(async move { baton.shutdown().await });
        task.await.unwrap().unwrap();
        shutdown.abort();
    }

    async fn a_candidate_does_not_continue_inside_a_lost_hold(server: Server) {
        let (election, mutex) = (server.handle().await.election("e"), server.handle().await.mutex("m"));
        let mut terms = 0;
        let block = mutex.with(async |held| {
            let candidate = election.run("", async |leader| {
                terms += 1;
                held.session().detach();
                anyhow::bail!("{}", leader.lost().await)
            });
            Ok(candidate.await?)
        });
        assert!(matches!(block.await, Err(Error::Lost { .. })));
        server.wait_for_count("e/", 0).await;
        assert_eq!(terms, 1);
    }
}

#[tokio::test]
async fn concurrent_callers_share_one_failure_although_the_first_one_gives_up() {
    let options = baton_client::Options {
        request_timeout: Duration::from_millis(200),
        ..Default::default()
    };
    let closed_port = format!("127.0.0.1:{}", baton_test_cluster::process::free_port());
    let baton = handle(&Client::with_options([closed_port], options).unwrap());
    let mut callers = [(); 3].map(|()| Box::pin(baton.session()));
    for caller in &mut callers {
        assert!(caller.now_or_never().is_none());
    }
    let [first, second, third] = callers;
    drop(first);
    let (second, third) = (second.await.unwrap_err(), third.await.unwrap_err());
    assert!(is_unavailable(&second), "{second}");
    // The error has the attempt's duration in nanoseconds.
    assert_eq!(format!("{second:?}"), format!("{third:?}"));
}

#[tokio::test]
#[ignore = "signals its own process"]
async fn a_signal_ends_a_worker_that_waits_for_a_session() {
    let server = Server::of(&crate::support::baton(), 1).await;
    let (proxy, client) = server.proxy().await;
    proxy.cut();
    let worker = handle(&client).queue("q").unwrap().worker().until_signal();
    let mut work = Box::pin(worker.work(async |_| Ok(())));
    // The first poll installs the signal handler.
    assert!((&mut work).now_or_never().is_none());
    rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::TERM)
        .unwrap();
    work.await.unwrap();
}

#[tokio::test]
async fn callers_get_a_new_session_in_the_order_of_their_calls() {
    let server = baton_testing::TestServer::start_with(&mut crate::test_server::batond()).unwrap();
    let (baton, (served, mut order)) = (server.sessions(), mpsc::unbounded_channel());
    for number in 0..20 {
        let (baton, served) = (baton.clone(), served.clone());
        tokio::spawn(async move { served.send(baton.session().await.map(|_| number).unwrap()) });
    }
    for number in 0..20 {
        assert_eq!(order.recv().await, Some(number));
    }
}
