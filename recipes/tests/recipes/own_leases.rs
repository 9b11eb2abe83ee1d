//! Shard workers, registrations and memberships, which have their own leases, follow the handle's
//! thread and its shutdown.

use std::time::Duration;

use baton_recipes::{Baton, Listing, LossReason, Shard, ShardConfig};
use tokio::sync::mpsc;

use crate::server_pool::run_test;
use crate::support::{Server, assert_lost, baton, handle, on_both, wait_for_warning};

/// Starts a worker whose handlers hand their shard to the test, and then wait or return.
fn spawn_worker(baton: &Baton, group: &str, waits: bool) -> mpsc::UnboundedReceiver<Shard> {
    let (sender, shards) = mpsc::unbounded_channel();
    let worker = baton.shard_group(group).unwrap().worker();
    tokio::spawn(
        worker
            .create(ShardConfig::count(1))
            .work(async move |shard| {
                sender.send(shard.clone())?;
                if waits {
                    shard.stopping().await;
                }
                Ok(())
            }),
    );
    shards
}

#[test]
fn a_clone_that_outlives_the_handler_delays_the_release_of_its_shard() {
    run_test(baton(), async |server| {
        let baton = handle(&server.client);
        let mut shards = spawn_worker(&baton, "cloned", false);
        let clone = shards.recv().await.unwrap();
        assert_eq!(clone.lost().await, LossReason::Released);
        wait_for_warning("group \"cloned\": the handler has ended, but a clone").await;
        let token = clone.token();
        clone.fence().verify(&server.client).await.unwrap();
        drop(clone);
        assert!(shards.recv().await.unwrap().token() > token);
    });
}

#[test]
#[allow(
    clippy::disallowed_methods,
    reason = "the test blocks a runtime of its own"
)]
fn a_blocked_runtime_loses_neither_a_shard_nor_a_membership() {
    run_test(baton(), async |server| {
        const TTL: Duration = Duration::from_secs(3);
        let baton = Baton::builder(&server.client).ttl(TTL).build();
        let program = async move {
            let group = baton.group("members").unwrap().ttl(TTL);
            let _membership = group.join("me", "").await.unwrap();
            let shard = spawn_worker(&baton, "g", true).recv().await.unwrap();
            let before = baton.client().get("members/me").await.unwrap().kvs;
            std::thread::sleep(TTL + Duration::from_secs(1));
            shard.put("k", "").await.unwrap();
            assert_eq!(baton.client().get("members/me").await.unwrap().kvs, before);
        };
        let runtime = || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
        };
        let run = move || runtime().unwrap().block_on(program);
        tokio::task::spawn_blocking(run).await.unwrap();
    });
}

on_both! {
    async fn a_shutdown_ends_registrations_and_memberships(server: Server) {
        let baton = handle(&server.client);
        let (service, group) = (baton.service("d/s").unwrap(), baton.group("d/g").unwrap());
        let registration = service.register("a:1").await.unwrap();
        let membership = group.join("me", "").await.unwrap();
        baton.shutdown().await.unwrap();
        assert_eq!(server.count("d/").await, 0);
        assert_eq!(*registration.listing().borrow(), Listing::Closed);
        assert_lost(membership.set_value("v").await, LossReason::Closed);
        assert_lost(group.join("other", "").await, LossReason::Closed);
        membership.leave().await.unwrap();
    }

    async fn closures_that_borrow_and_use_any_error_run_in_a_spawned_task(server: Server) {
        let (baton, text) = (handle(&server.client), "no number".to_owned());
        let run = tokio::spawn(async move {
            let once = baton.run_once("o").unwrap();
            let once = once.run(async |_| Ok([text.parse::<u8>()?])).await;
            let txn = baton.transactions().run(async |_| Ok(text.parse::<u8>()?)).await;
            [once.unwrap_err(), txn.unwrap_err()]
        });
        for error in run.await.unwrap() {
            error.downcast::<std::num::ParseIntError>().unwrap();
        }
    }
}
