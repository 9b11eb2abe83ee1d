//! Shard groups: workers, handoffs, losses, management and routing.

use std::sync::{Arc, Weak};
use std::time::Duration;

use baton_client::{Client, Code, Delete, Put, Txn};
use baton_recipes::{
    Baton, Error, Fence, LossReason, Lost, Shard, ShardConfig, ShardGroup, ShardOwner, ShardRouter,
    ShardWorker, shard_of,
};
use baton_recipes_core::shards::{Keys, WORKERS_MAX};
use baton_test_cluster::grpc_proxy::Action;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::server_pool::run_test;
use crate::support::{Server, baton, etcd, handle, wait_for_warning};

/// A timeout or a delay that no test reaches.
const NEVER: Duration = Duration::from_secs(3600);

/// A running worker.
struct Running {
    started: mpsc::UnboundedReceiver<Handling>,
    shutdown: oneshot::Sender<()>,
    task: JoinHandle<Result<(), Error>>,
}

/// A running handler. It returns when `finish` is dropped, and a cooperative one also when its shard is stopping.
struct Handling {
    /// Weak, because a clone would delay the release.
    shard: Weak<Shard>,
    fence: Fence,
    signal: Lost,
    finish: oneshot::Sender<()>,
}

impl Handling {
    fn shard(&self) -> Arc<Shard> {
        self.shard.upgrade().expect("the handler is running")
    }

    async fn lost(&self) -> LossReason {
        self.signal.clone().await
    }
}

impl Running {
    fn start(worker: ShardWorker, is_cooperative: bool) -> Self {
        let (sender, started) = mpsc::unbounded_channel();
        let handler = async move |shard: Shard| {
            let (shard, (finish, finished)) = (Arc::new(shard), oneshot::channel());
            let handling = Handling {
                shard: Arc::downgrade(&shard),
                fence: shard.fence().clone(),
                signal: shard.lost(),
                finish,
            };
            let _ = sender.send(handling);
            tokio::select! {
                _ = finished => {}
                () = shard.stopping(), if is_cooperative => {}
            }
            Ok(())
        };
        let (shutdown, signal) = oneshot::channel();
        let task = tokio::spawn(worker.until(async { _ = signal.await }).work(handler));
        Self {
            started,
            shutdown,
            task,
        }
    }

    fn cooperative(worker: ShardWorker) -> Self {
        Self::start(worker, true)
    }

    fn manual(worker: ShardWorker) -> Self {
        Self::start(worker, false)
    }

    async fn next(&mut self) -> Handling {
        self.started.recv().await.expect("the worker runs")
    }

    async fn stop(self) {
        drop(self.shutdown);
        self.task.await.unwrap().unwrap();
    }
}

async fn group(server: &Server, config: ShardConfig) -> ShardGroup {
    let group = handle(&server.client).shard_group("g").unwrap();
    assert!(group.create(config).await.unwrap());
    group
}

/// Returns a worker with a TTL that is short, but that a busy machine can still renew.
fn short_lived(client: &Client, id: &str) -> ShardWorker {
    let baton = Baton::builder(client).ttl(Duration::from_secs(4)).build();
    baton.shard_group("g").unwrap().worker().id(id)
}

/// Waits until the workers own these numbers of shards, and no other shard has an owner. Returns the owners.
async fn settled(router: &mut ShardRouter, counts: &[(&str, usize)]) -> Vec<ShardOwner> {
    loop {
        let owners = router.owners();
        let count = |id| owners.iter().filter(|it| it.worker == id).count();
        if counts.iter().all(|&(id, wanted)| count(id) == wanted)
            && owners.len() == counts.iter().map(|(_, count)| count).sum::<usize>()
        {
            return owners;
        }
        router.changed().await;
    }
}

fn code(error: &Error) -> Option<Code> {
    match error {
        Error::Client(error) => error.refusal().map(|refusal| refusal.code),
        _ => None,
    }
}

async fn failure(worker: ShardWorker) -> Error {
    worker.work(async |_| Ok(())).await.unwrap_err()
}

#[test]
fn the_next_owner_starts_after_the_handoff_with_a_greater_token() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(1).drain_timeout(NEVER)).await;
        let mut a = Running::manual(group.worker().id("a"));
        let old = a.next().await;
        let mut b = Running::manual(group.worker().id("b"));
        assert!(group.drain("a").await.unwrap());
        old.shard().stopping().await;
        assert!(matches!(old.shard().check(), Err(Error::Handoff { .. })));
        let checkpoint = old.shard().put("checkpoint", "1").await.unwrap();

        drop(old.finish);
        let new = b.next().await;
        assert!(new.fence.token.revision() > checkpoint);
        assert_eq!(old.signal.await, LossReason::Released);
        let stale = old.fence.verify(&server.client).await;
        assert!(matches!(stale, Err(Error::Stale { .. })), "{stale:?}");
        new.fence.verify(&server.client).await.unwrap();
    });
}

#[test]
fn a_shutdown_hands_off_every_shard_and_leaves_nothing_behind() {
    run_test(baton(), async |server| {
        let group = handle(&server.client).shard_group("g").unwrap();
        let mut worker = Running::manual(group.worker().create(ShardConfig::count(2)));
        let handlers = [worker.next().await, worker.next().await];
        let stopped = tokio::spawn(worker.stop());
        for handler in handlers {
            handler.shard().stopping().await;
            handler.shard().put("checkpoint", "1").await.unwrap();
        }
        stopped.await.unwrap();
        let info = group.info().await.unwrap();
        assert_eq!((info.workers, info.unowned), (Vec::new(), 2));
    });
}

#[test]
fn the_shutdown_of_the_handle_waits_for_its_shard_workers() {
    run_test(baton(), async |server| {
        let baton = handle(&server.client);
        let group = baton.shard_group("g").unwrap();
        let mut worker = Running::manual(group.worker().create(ShardConfig::count(1)));
        let handling = worker.next().await;
        let shutdown = tokio::spawn(async move { baton.shutdown().await });
        handling.shard().stopping().await;
        handling.shard().put("checkpoint", "1").await.unwrap();
        assert!(!shutdown.is_finished());
        drop(handling);
        shutdown.await.unwrap().unwrap();
        assert_eq!(server.count("baton.recipes/shards/g/owners/").await, 0);
        worker.task.await.unwrap().unwrap();
    });
}

#[test]
fn dropping_the_future_shuts_the_worker_down() {
    run_test(baton(), async |server| {
        group(&server, ShardConfig::count(1)).await;
        let baton = Baton::builder(&server.client).ttl(NEVER).build();
        let mut worker = Running::cooperative(baton.shard_group("g").unwrap().worker());
        let _handling = worker.next().await;
        worker.task.abort();
        let prefix = "baton.recipes/shards/g/owners/";
        server.wait_for_count(prefix, 0).await;
    });
}

#[test]
fn shards_follow_the_weights_and_the_others_never_pause() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(12)).await;
        let mut router = group.watch().await.unwrap();
        let _light = Running::cooperative(group.worker().id("light"));
        let before = settled(&mut router, &[("light", 12)]).await;
        let _heavy = Running::cooperative(group.worker().id("heavy").weight(3));
        let after = settled(&mut router, &[("light", 3), ("heavy", 9)]).await;
        let mut kept = after.iter().filter(|owner| owner.worker == "light");
        assert!(kept.all(|owner| before.contains(owner)), "{after:?}");
    });
}

#[test]
fn a_worker_that_returns_within_the_rejoin_delay_gets_its_shards_back() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(6).rejoin_delay(NEVER)).await;
        let mut router = group.watch().await.unwrap();
        let a = Running::cooperative(group.worker().id("a"));
        let _b = Running::cooperative(group.worker().id("b"));
        let before = settled(&mut router, &[("a", 3), ("b", 3)]).await;
        a.stop().await;
        settled(&mut router, &[("b", 3)]).await;

        let _a = Running::cooperative(group.worker().id("a"));
        let after = settled(&mut router, &[("a", 3), ("b", 3)]).await;
        for (old, new) in before.iter().zip(&after) {
            assert_eq!((&old.shard, &old.worker), (&new.shard, &new.worker));
            assert_eq!(new.token > old.token, new.worker == "a", "{new:?}");
        }
    });
}

#[test]
fn the_shards_of_a_worker_that_does_not_return_move_after_the_rejoin_delay() {
    run_test(baton(), async |server| {
        let config = ShardConfig::count(2).rejoin_delay(Duration::from_millis(300));
        let group = group(&server, config).await;
        let mut router = group.watch().await.unwrap();
        let a = Running::cooperative(group.worker().id("a"));
        let _b = Running::cooperative(group.worker().id("b"));
        settled(&mut router, &[("a", 1), ("b", 1)]).await;
        a.stop().await;
        settled(&mut router, &[("b", 2)]).await;
    });
}

#[test]
fn a_handler_that_ignores_the_handoff_is_dropped_after_the_drain_timeout() {
    run_test(baton(), async |server| {
        let config = ShardConfig::count(1).drain_timeout(Duration::from_millis(100));
        let group = group(&server, config).await;
        let mut worker = Running::manual(group.worker().id("a"));
        let mut handling = worker.next().await;
        let shard = Shard::clone(&handling.shard());
        group.drain("a").await.unwrap();
        handling.finish.closed().await;
        assert_eq!(handling.lost().await, LossReason::ShardRevoked);
        let write = shard.put("k", "v").await;
        assert!(matches!(write, Err(Error::Lost { .. })), "{write:?}");
    });
}

#[test]
fn an_ownership_that_is_not_synced_is_lost_although_its_session_lives() {
    run_test(baton(), async |server| {
        group(&server, ShardConfig::count(1)).await;
        let (proxy, client) = server.proxy().await;
        let mut worker = Running::manual(short_lived(&client, "a"));
        let old = worker.next().await;
        let session = old.shard().session().id();
        proxy.always(Action::DropRequest, |path, _| path.ends_with("/SyncShards"));
        assert_eq!(old.lost().await, LossReason::NotExtended);

        proxy.rule(|_, _| Action::Pass);
        let new = worker.next().await;
        assert_eq!(new.shard().session().id(), session);
        assert!(new.fence.token > old.fence.token);
    });
}

#[test]
fn the_deadline_counts_from_when_the_sync_was_sent() {
    run_test(baton(), async |server| {
        const DELAY: Duration = Duration::from_millis(500);
        group(&server, ShardConfig::count(1)).await;
        let (proxy, client) = server.proxy().await;
        proxy.always(Action::Delay(DELAY), |path, _| {
            path.ends_with("/SyncShards")
        });
        let request = baton_client::v1::SyncShardsRequest {
            group: "g".to_owned(),
            session: server.client.grant(NEVER, 0).await.unwrap().id,
            worker: "a".to_owned(),
            ..Default::default()
        };
        let (response, until) = client.sync_shards(&request, NEVER).await.unwrap();
        let safe = Duration::from_millis(response.safe_ms.into());
        assert!(!until.remaining().is_zero() && until.remaining() <= safe - DELAY);
    });
}

#[test]
fn a_worker_that_is_cut_off_loses_its_shard_before_the_next_owner_starts() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(1)).await;
        let (proxy, client) = server.proxy().await;
        let mut a = Running::manual(short_lived(&client, "a").stop_timeout(NEVER));
        let old = a.next().await;
        let mut b = Running::manual(group.worker().id("b"));
        proxy.cut();
        b.next().await;
        assert!(matches!(old.shard().check(), Err(Error::Lost { .. })));
    });
}

#[test]
fn a_worker_joins_again_after_a_session_loss_and_waits_for_the_old_handler() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(2)).await;
        let mut worker = Running::manual(group.worker().stop_timeout(NEVER));
        let (slow, quick) = (worker.next().await, worker.next().await);
        let ids = [&slow, &quick].map(|it| it.shard().id().to_owned());
        server.revoke(slow.shard().session()).await;
        assert_eq!(slow.lost().await, LossReason::Revoked);
        drop(quick.finish);
        let first = worker.next().await;
        assert_eq!(first.shard().id(), ids[1]);
        first.shard().put("k", "v").await.unwrap();
        assert!(worker.started.is_empty());

        drop(slow.finish);
        assert_eq!(worker.next().await.shard().id(), ids[0]);
    });
}

#[test]
fn a_worker_whose_registration_is_deleted_joins_again() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(1)).await;
        let mut worker = Running::cooperative(group.worker().id("a"));
        let old = worker.next().await;
        let key = Keys::new("g").unwrap().worker("a");
        server.client.delete(Delete::key(key)).await.unwrap();
        assert!(worker.next().await.fence.token > old.fence.token);
    });
}

#[test]
fn a_join_with_an_unknown_outcome_cannot_take_effect_later() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(1)).await;
        let (proxy, client) = server.proxy().await;
        proxy.once(Action::Withhold, |path, _| path.ends_with("/Put"));
        let worker = handle(&client).shard_group("g").unwrap().worker();
        let mut worker = Running::cooperative(worker.id("a"));
        let handling = worker.next().await;
        assert_eq!(proxy.deliver().await, 1);
        let workers = group.info().await.unwrap().workers;
        assert_eq!(workers[0].session, Some(handling.shard().session().id()));
    });
}

#[test]
fn a_replaced_worker_hands_off_its_shards_and_fails() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(1)).await;
        let mut old = Running::cooperative(group.worker().id("a"));
        let _handling = old.next().await;
        let mut new = Running::cooperative(group.worker().id("a"));
        let error = old.task.await.unwrap().unwrap_err();
        assert!(matches!(error, Error::Replaced { .. }), "{error}");
        new.next().await.shard().check().unwrap();
    });
}

#[test]
fn a_handler_that_fails_or_panics_is_restarted_with_a_new_token() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::names(["fails", "panics"])).await;
        let (sender, mut started) = mpsc::unbounded_channel();
        let handler = async move |shard: Shard| {
            let _ = sender.send((shard.id().to_owned(), shard.token()));
            assert_eq!(shard.id(), "fails", "this panic is expected");
            anyhow::bail!("out of ink")
        };
        tokio::spawn(group.worker().work(handler));
        let mut runs = std::collections::BTreeSet::new();
        for name in ["fails", "panics"] {
            while runs.iter().filter(|(id, _)| id == name).count() < 2 {
                assert!(runs.insert(started.recv().await.unwrap()), "{runs:?}");
            }
        }
        wait_for_warning("shard \"fails\" of group \"g\": out of ink; restarting").await;
    });
}

#[test]
fn a_stalled_handler_that_keeps_running_does_not_keep_its_shard() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(1)).await;
        let stalling = group.worker().id("a").stop_timeout(NEVER);
        let mut a = Running::manual(stalling.stall_timeout(Duration::from_millis(100)));
        let old = a.next().await;
        let mut b = Running::manual(group.worker().id("b"));
        assert_eq!(old.lost().await, LossReason::TimeLimit);
        b.next().await;
        assert_eq!(group.info().await.unwrap().failures[0].worker, "a");
    });
}

#[test]
fn a_router_and_the_server_agree_on_the_owner_of_a_key() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(64)).await;
        assert_eq!(group.owner_of("orders/42").await.unwrap(), None);
        let mut router = group.watch().await.unwrap();
        let _worker = Running::cooperative(group.worker().id("a").address("10.0.0.7:80"));
        settled(&mut router, &[("a", 64)]).await;
        let owner = router.owner_of("orders/42").unwrap().unwrap();
        assert_eq!(owner.shard, shard_of(b"orders/42", 64).to_string());
        assert_eq!(owner.address, "10.0.0.7:80");
        assert_eq!(group.owner_of("orders/42").await.unwrap(), Some(owner));
        assert_eq!(group.owner("7").await.unwrap(), router.owner("7"));
    });
}

#[test]
fn a_router_catches_up_after_a_disconnect() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(3)).await;
        let (proxy, client) = server.proxy().await;
        let proxied = handle(&client).shard_group("g").unwrap();
        let mut router = proxied.watch().await.unwrap();
        let a = Running::cooperative(group.worker().id("a"));
        settled(&mut router, &[("a", 3)]).await;
        proxy.cut();
        a.stop().await;
        group.configure(ShardConfig::names(["x"])).await.unwrap();
        let _b = Running::cooperative(group.worker().id("b"));
        proxy.heal();
        settled(&mut router, &[("b", 1)]).await;
        assert!(matches!(router.owner_of("k"), Err(Error::Invalid(_))));
    });
}

#[test]
fn configure_changes_only_the_given_settings_and_create_changes_none() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(4).drain_timeout(NEVER)).await;
        assert!(!group.create(ShardConfig::count(8)).await.unwrap());
        let change = ShardConfig::default().rejoin_delay(NEVER);
        assert!(group.configure(change).await.unwrap());
        let info = group.info().await.unwrap();
        let settings = (info.count, info.drain_timeout, info.rejoin_delay);
        assert_eq!(settings, (4, NEVER, NEVER));
        assert_eq!(handle(&server.client).shard_groups().await.unwrap(), ["g"]);
        group.delete().await.unwrap();
        assert_eq!(code(&group.info().await.unwrap_err()), Some(Code::NotFound));
    });
}

#[test]
fn a_worker_with_invalid_options_or_without_a_group_fails() {
    run_test(baton(), async |server| {
        let worker = || handle(&server.client).shard_group("g").unwrap().worker();
        let forever = ShardConfig::count(1).rejoin_delay(Duration::MAX);
        for (worker, text) in [
            (worker(), "\"g\" does not exist"),
            (worker().id("a/b"), "worker ID \"a/b\" must not"),
            (worker().weight(0), "weight must be at least 1"),
            (worker().stall_timeout(Duration::ZERO), "must be positive"),
            (worker().create(ShardConfig::count(0)), "at least one shard"),
            (worker().create(ShardConfig::count(20_001)), "20001 shards"),
            (worker().create(forever), "the maximum is 49 days"),
        ] {
            let error = failure(worker).await.to_string();
            assert!(error.contains(text), "{error}");
        }
    });
}

#[test]
fn a_full_group_refuses_a_new_worker() {
    run_test(baton(), async |server| {
        let group = group(&server, ShardConfig::count(1)).await;
        let keys = Keys::new("g").unwrap();
        let put = |id: usize| Put::new(keys.worker(&id.to_string()), "");
        for first in (0..WORKERS_MAX).step_by(100) {
            let txn = (first..first + 100).map(put).fold(Txn::new(), Txn::then);
            server.client.txn(txn).await.unwrap();
        }
        let error = failure(group.worker()).await;
        assert!(matches!(error, Error::TooManyWorkers { .. }), "{error}");
        Running::cooperative(group.worker().id("7")).next().await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn etcd_is_reported_as_unsupported() {
    run_test(etcd(), async |server| {
        let group = handle(&server.client).shard_group("g").unwrap();
        for error in [
            failure(group.worker().create(ShardConfig::count(1))).await,
            group.watch().await.unwrap_err(),
        ] {
            assert_eq!(code(&error), Some(Code::Unimplemented));
            assert!(error.to_string().contains("needs Baton"));
        }
    });
}
