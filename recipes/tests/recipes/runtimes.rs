//! A handle's leases and deadlines do not depend on the application's runtime.
#![allow(
    clippy::disallowed_methods,
    reason = "the tests block runtimes of their own"
)]

use std::thread::sleep;
use std::time::Duration;

use baton_recipes::{Baton, Client, LossReason, SessionState};
use tokio::runtime::{Builder, Runtime};
use tokio::task::spawn_blocking;

use crate::support::{Server, on_both};

const TTL: Duration = Duration::from_secs(3);

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Runs a synchronous program, which has a handle of its own.
async fn run_program(endpoint: &str, program: impl FnOnce(Baton) + Send + 'static) {
    let client = Client::new([endpoint]).unwrap();
    let program = move || program(Baton::builder(&client).ttl(TTL).build());
    spawn_blocking(program).await.unwrap();
}

on_both! {
    async fn a_lock_and_a_job_stay_held_while_their_runtime_is_idle(server: Server) {
        run_program(&server.cluster.urls()[0], |baton| {
            let (runtime, queue) = (runtime(), baton.queue("q").unwrap());
            let guard = runtime.block_on(baton.mutex("m").lock().into_future()).unwrap();
            runtime.block_on(queue.push("job")).unwrap();
            let job = runtime.block_on(queue.pop()).unwrap();
            sleep(guard.remaining());
            assert!(guard.is_held() && job.is_held());
            runtime.block_on(job.ack()).unwrap();
            runtime.block_on(guard.release()).unwrap();
        })
        .await;
    }

    async fn a_hold_outlives_the_runtime_that_acquired_it(server: Server) {
        run_program(&server.cluster.urls()[0], |baton| {
            let guard = runtime().block_on(baton.mutex("m").lock().into_future()).unwrap();
            runtime().block_on(guard.put("k", "")).unwrap();
            runtime().block_on(guard.release()).unwrap();
        })
        .await;
    }

    async fn an_outage_ends_every_hold_while_the_runtime_is_blocked(server: Server) {
        let proxy = server.proxy().await.0;
        let address = proxy.address().to_owned();
        run_program(&address, move |baton| {
            let (runtime, queue) = (runtime(), baton.queue("q").unwrap());
            let (guard, job, latch) = runtime.block_on(async {
                let latch = baton.election("e").latch("");
                latch.changes().wait_for(Option::is_some).await.unwrap();
                queue.push("job").await.unwrap();
                (baton.mutex("m").lock().await.unwrap(), queue.pop().await.unwrap(), latch)
            });
            let signals = [guard.lost(), job.lost()];
            proxy.cut();
            while guard.is_held() {
                sleep(guard.remaining());
            }
            assert!(!latch.is_leader());
            assert_eq!(*guard.session().state().borrow(), SessionState::Lost(LossReason::DeadlinePassed));
            for signal in signals {
                assert_eq!(self::runtime().block_on(signal.into_future()), LossReason::DeadlinePassed);
            }
        })
        .await;
    }
}

#[test]
fn a_cancelled_pop_or_worker_leaves_no_waiter_while_its_runtime_is_idle() {
    crate::server_pool::run_test(crate::support::baton(), async |server| {
        let outer = tokio::runtime::Handle::current();
        run_program(&server.cluster.urls()[0], move |baton| {
            let (runtime, queue) = (runtime(), baton.queue("mail").unwrap());
            let line = baton_client::Get::prefix(crate::queue_support::WAIT_QUEUE);
            let has_waiters = async |count: i64| {
                while baton.client().get(line.clone()).await.unwrap().count != count {
                    baton_test_cluster::process::poll_again().await;
                }
            };
            for is_worker in [false, true] {
                runtime.block_on(async {
                    tokio::select! {
                        job = queue.pop(), if !is_worker => panic!("{job:?}"),
                        ended = queue.worker().work(async |_| Ok(())), if is_worker => panic!("{ended:?}"),
                        () = has_waiters(1) => {}
                    }
                });
                outer.block_on(has_waiters(0));
            }
        })
        .await;
    });
}
