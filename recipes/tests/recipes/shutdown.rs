//! `Session::shutdown` releases nothing that is in use.

use std::future::pending;
use std::ops::ControlFlow;
use std::time::Duration;

use baton_recipes::{Error, Grant, LossReason, Session};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::support::{Server, on_both};

/// Starts a shutdown, and returns once a round trip has given it time to finish if it can.
async fn begin(server: &Server, session: &Session) -> JoinHandle<Result<(), Error>> {
    let shutdown = tokio::spawn(session.clone().shutdown());
    while session.mutex("probe").run(async |_| ()).await.is_ok() {}
    server.client.put(("round", "trip")).await.unwrap();
    shutdown
}

/// Asserts that a shutdown ends only after `guard` is dropped.
async fn assert_awaited(server: &Server, session: Session, guard: impl Sized) {
    let shutdown = begin(server, &session).await;
    assert!(session.is_alive());
    drop(guard);
    shutdown.await.unwrap().unwrap();
    assert!(
        server
            .client
            .renew(session.id().lease())
            .await
            .unwrap()
            .is_none()
    );
}

async fn assert_steps_down(grant: &Grant) {
    assert_eq!(grant.lost().await, LossReason::Closed);
    assert!(!grant.is_held());
    grant.put("last", "step").await.unwrap();
}

on_both! {
    async fn a_shutdown_waits_for_every_kind_of_guard(server: Server) {
        for kind in 0..6 {
            let it = server.session().await;
            let guard: Box<dyn Send> = match kind {
                0 => Box::new(it.mutex("m").lock().await.unwrap()),
                1 => Box::new(it.rw_lock("m").write().await.unwrap().downgrade().await.unwrap()),
                2 => Box::new(it.multi_lock(["m", "n"]).lock().await.unwrap()),
                3 => Box::new(it.semaphore("s", 1).unwrap().acquire().await.unwrap()),
                4 => Box::new(it.election("e").campaign("").await.unwrap()),
                _ => {
                    let queue = it.queue("q").unwrap();
                    queue.push("job").await.unwrap();
                    Box::new(queue.pop().await.unwrap())
                }
            };
            assert_awaited(&server, it, guard).await;
        }
    }

    async fn a_leader_is_told_to_stop_and_leads_until_its_callback_returns(server: Server) {
        let session = server.session().await;
        let (elected, mut terms) = mpsc::unbounded_channel();
        let election = session.election("e");
        let leader = tokio::spawn(async move {
            let elected = &elected;
            election.lead("", move |leadership| async move {
                elected.send(leadership.grant().clone()).unwrap();
                elected.closed().await;
                ControlFlow::Break("finished")
            }).await
        });
        let term = terms.recv().await.unwrap();
        let shutdown = begin(&server, &session).await;
        assert_steps_down(&term).await;
        drop(terms);
        assert_eq!(leader.await.unwrap().unwrap(), "finished");
        shutdown.await.unwrap().unwrap();
    }

    async fn a_latch_leads_until_it_is_dropped(server: Server) {
        let session = server.session().await;
        let latch = session.election("e").latch("");
        let grant = latch.changes().wait_for(Option::is_some).await.unwrap().clone().unwrap();
        let _shutdown = begin(&server, &session).await;
        assert_steps_down(&grant).await;
        drop(grant);
        assert_awaited(&server, session, latch).await;
    }

    async fn a_leaders_task_runs_until_the_leader_resigns(server: Server) {
        let session = server.session().await;
        let leadership = session.election("e").campaign("").await.unwrap();
        let task = leadership.spawn(pending::<()>());
        let _shutdown = begin(&server, &session).await;
        assert_steps_down(&leadership).await;
        assert!(!task.is_finished());
        leadership.resign().await.unwrap();
        assert!(matches!(task.await.unwrap(), Err(Error::Lost(LossReason::Released))));
    }

    async fn work_that_outlasts_the_timeout_is_stopped_and_keeps_its_keys(server: Server) {
        let builder = Session::builder(&server.client).ttl(Duration::from_secs(60));
        let session = builder.close_timeout(Duration::from_millis(50)).open().await.unwrap();
        let guard = session.mutex("held/m").lock().await.unwrap();
        let leader = session.election("held/e").campaign("").run(async |_| {
            tokio::spawn(session.clone().shutdown());
            pending::<()>().await;
        });
        assert!(matches!(leader.await, Err(Error::Lost(LossReason::Closed))));
        session.shutdown().await.unwrap();
        assert_eq!((guard.is_held(), server.count("held/").await), (false, 2));
    }
}
