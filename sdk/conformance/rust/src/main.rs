//! The conformance driver for `baton-recipes`. `sdk/conformance/README.md` describes the protocol.

mod connection;
mod guard;
mod jobs;
mod protocol;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use baton_client::Watch;
use baton_recipes::{Baton, Error, Grant, LeaderEvent, LeaderLatch, LossReason, Settled};
use baton_recipes::{ShardConfig, anyhow, shard_of};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use tokio::sync::{mpsc, oneshot, watch};

use connection::Connection;
use guard::Guard;
use protocol::{Acquire, Command, Failure, Lock, Outcome, Request, emit};
use work::{Held, Instruction, Scope, Works};

/// Longer than any scenario, so that a worker never drops a handler that is slow to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(3600);

struct Driver {
    connection: Connection,
    works: Arc<Works>,
    /// The cancellation signal of each running command.
    cancellations: Mutex<BTreeMap<u64, watch::Sender<bool>>>,
}

// One thread, so that `stall_ms` blocks the whole runtime.
#[tokio::main(flavor = "current_thread")]
async fn main() -> std::io::Result<()> {
    // Tokio's stdin uses a thread pool, whose size would distort `stats`.
    let (sender, mut lines) = mpsc::unbounded_channel();
    #[allow(clippy::disallowed_methods, reason = "reads real stdin")]
    std::thread::spawn(move || {
        std::io::stdin()
            .lines()
            .try_for_each(|line| sender.send(line))
    });
    let driver = match Connection::from_environment() {
        Ok(connection) => Arc::new(Driver {
            connection,
            works: Arc::default(),
            cancellations: Mutex::default(),
        }),
        Err(error) => {
            emit(None, "ready", Failure::from(error).fields());
            return Ok(());
        }
    };
    emit(None, "ready", json!({}));
    while let Some(line) = lines.recv().await {
        let Request { id, command } = serde_json::from_str(&line?)?;
        let driver = driver.clone();
        driver
            .cancellations
            .lock()
            .insert(id, watch::Sender::new(false));
        tokio::spawn(async move {
            let result = driver.execute(id, command).await;
            driver.cancellations.lock().remove(&id);
            emit(
                Some(id),
                "done",
                result.unwrap_or_else(|failure| failure.fields()),
            );
        });
    }
    Ok(())
}

impl Driver {
    /// Returns the fields of the command's `done` event.
    async fn execute(self: &Arc<Self>, id: u64, command: Command) -> Result<Value, Failure> {
        match command {
            Command::Lock(lock) => self.lock(id, &self.connection.baton()?, lock).await?,
            Command::Acquire(acquire) => self.acquire(id, acquire).await?,
            Command::Resume { work } => {
                let token = self.works.get(work).resume().await?;
                return Ok(json!({"token": token.get().to_string()}));
            }
            Command::Name { parts } => return Ok(json!({"name": baton_recipes::name(parts)})),
            Command::Release { work } => {
                // `release` consumes the guard, so a second release cannot be expressed.
                let guard = self.works.get(work).end();
                if let Some(guard) = guard {
                    guard.release().await?;
                }
            }
            Command::Finish { work, ending } => {
                // The library may already have dropped the work.
                let _ = self
                    .works
                    .get(work)
                    .instructions
                    .send(Instruction::Finish(ending));
            }
            Command::Check { work, stall_ms } => {
                #[allow(
                    clippy::disallowed_methods,
                    reason = "the command is meant to block the runtime"
                )]
                std::thread::sleep(Duration::from_millis(stall_ms.unwrap_or(0)));
                let work = self.works.get(work);
                let is_held = match work.held() {
                    held @ Held::Signal { .. } => match work.grant() {
                        Some(grant) => grant.is_held(),
                        None => !held.is_signalled(),
                    },
                    Held::Job(job) => job.is_held(),
                    Held::Shard(shard) => shard.check().map(|()| true)?,
                };
                if !is_held {
                    return Err(Failure::new("Lost", "is_held() returned false"));
                }
            }
            Command::Step { work } => {
                return Ok(json!({"signalled": self.works.get(work).held().is_signalled()}));
            }
            Command::Put { work, key, value } => {
                let work = self.works.get(work);
                let written = match work.held() {
                    Held::Signal { .. } => {
                        let ended = || Failure::new("Lost", "the work has dropped its grant");
                        work.grant().ok_or_else(ended)?.put(key, value).await
                    }
                    Held::Shard(shard) => shard.put(key, value).await,
                    Held::Job(_) => unreachable!("job handlers do not write"),
                };
                work.record(written.map(drop).map_err(Failure::from))?;
            }
            Command::Nest { work, run, fields } => {
                let (reply, result) = oneshot::channel();
                let outer = self.works.get(work);
                let nested = self.clone().nested(id, run, fields);
                let _ = outer
                    .instructions
                    .send(Instruction::Nest(Box::pin(async move {
                        let _ = reply.send(nested.await);
                    })));
                let result = result.await;
                // A worker that was dropped with the outer block stops its handlers in the background.
                self.works.ended(id).await;
                outer.record(
                    result.map_err(|_| Failure::new("Lost", "the outer block has ended"))?,
                )?;
            }
            Command::Lead { name, value } => self.clone().lead(id, name, value).await?,
            Command::Candidate { name, value } => {
                let latch = self.connection.baton()?.election(name).latch(value);
                tokio::spawn(report_terms(self.works.clone(), id, latch));
            }
            Command::Config { prefix } => {
                let config = self
                    .connection
                    .baton()?
                    .config::<BTreeMap<String, String>>(prefix);
                let mut config = config.open().await?;
                let mut values = config.get();
                loop {
                    emit(Some(id), "config", json!({"values": *values}));
                    values = config.changed().await;
                }
            }
            Command::Observe { name } => self.observe(id, name).await?,
            Command::Watch { prefix, revision } => self.watch(id, prefix, revision).await?,
            Command::Push(push) => {
                return Ok(jobs::push(&self.connection.baton()?, push).await?);
            }
            Command::Wait { queue, job } => {
                jobs::wait(&self.connection.baton_for_running_work()?, queue, &job).await?;
            }
            Command::Work {
                queue,
                concurrency,
                grace_ms,
            } => self.work(id, &queue, concurrency, grace_ms).await?,
            Command::Shards {
                group,
                count,
                worker,
                address,
            } => self.shards(id, &group, count, worker, address).await?,
            Command::ShardOf { key, count } => {
                return Ok(json!({"shard": shard_of(key.as_bytes(), count).to_string()}));
            }
            Command::OwnerOf { group, key } => {
                let group = self.connection.baton()?.shard_group(group)?;
                if let Some(owner) = group.owner_of(&key).await? {
                    return Ok(json!({
                        "shard": owner.shard,
                        "worker": owner.worker,
                        "address": owner.address,
                        "token": owner.token.to_string(),
                    }));
                }
            }
            Command::Cancel { target } => {
                if let Some(cancellation) = self.cancellations.lock().get(&target) {
                    cancellation.send_replace(true);
                }
            }
            Command::Close => {
                self.works.drop_idle_guards();
                self.connection.shutdown().await?;
                self.connection.drop_handle();
            }
            Command::Health => self.connection.baton()?.health().await?,
            // The library has one Tokio task per hold, which costs only memory, so this counts threads.
            Command::Stats => {
                let threads = std::fs::read_dir("/proc/self/task").map_err(other)?;
                return Ok(json!({"tasks": threads.count()}));
            }
            Command::Fork { linger: true } => {
                tokio::process::Command::new("sleep")
                    .arg("120")
                    .spawn()
                    .map_err(other)?;
            }
            Command::Fork { linger: false } => {
                tokio::process::Command::new("true")
                    .status()
                    .await
                    .map_err(other)?;
            }
        }
        Ok(json!({}))
    }

    /// Returns the action of a `nest`. It is boxed because it calls `execute` recursively.
    fn nested(
        self: Arc<Self>,
        id: u64,

        run: Option<String>,
        mut fields: Map<String, Value>,
    ) -> BoxFuture<'static, Result<(), Failure>> {
        Box::pin(async move {
            let baton = || self.connection.baton_for_running_work();
            if let Some(op) = run {
                fields.insert("op".to_owned(), op.into());
                let command = serde_json::from_value(Value::Object(fields))
                    .map_err(|error| Failure::new("Other", error))?;
                return match command {
                    Command::Lock(lock) => self.lock(id, &baton()?, lock).await,
                    Command::Close => Ok(self.connection.shutdown().await?),
                    command => self.execute(id, command).await.map(drop),
                };
            }
            let name = fields["name"].as_str().unwrap_or_default();
            Ok(baton()?.mutex(name).with(async |_| Ok(())).await?)
        })
    }

    /// Runs a block or a leader callback.
    async fn perform(&self, id: u64, grant: Grant, blind: bool) -> anyhow::Result<()> {
        let work = self.works.start_under(id, grant, None);
        let handle = self.works.get(work.number);
        handle.conclude(self.works.perform(work, blind).await.outcome)
    }

    async fn lead(self: Arc<Self>, id: u64, name: String, value: String) -> Result<(), Failure> {
        let election = self.connection.baton()?.election(name);
        let led = election.run(value, async move |leader| {
            self.perform(id, leader.grant().clone(), false).await
        });
        Ok(led.await?)
    }

    fn cancelled(&self, id: u64) -> impl Future<Output = ()> + use<> {
        let mut cancellation = self.cancellations.lock()[&id].subscribe();
        async move { _ = cancellation.wait_for(|cancelled| *cancelled).await }
    }

    async fn acquire(&self, id: u64, acquire: Acquire) -> Result<(), Failure> {
        let baton = self.connection.baton()?;
        let guard = if acquire.election {
            let campaign = baton.election(acquire.name).campaign(acquire.value);
            Guard::Leader(match acquire.priority {
                Some(priority) => campaign.priority(priority).await?,
                None => campaign.await?,
            })
        } else {
            Guard::Exclusive(baton.mutex(acquire.name).lock().await?)
        };
        let work = self
            .works
            .start_under(id, guard.grant().clone(), Some(guard));
        if acquire.watch {
            tokio::spawn(work.watch());
        }
        Ok(())
    }

    async fn lock(&self, id: u64, baton: &Baton, lock: Lock) -> Result<(), Failure> {
        let timeout = lock.timeout_ms.map(Duration::from_millis);
        // `with` is the block form, but it drops its body on a loss. Work that is slow to stop
        // needs a guard.
        if lock.blind || lock.nests {
            let has_started = AtomicBool::new(false);
            let body = |grant| {
                has_started.store(true, Relaxed);
                self.perform(id, grant, lock.blind)
            };
            let timeout = timeout.or(lock.is_try.then_some(Duration::ZERO));
            let result = match lock.shared {
                true => {
                    within(timeout, baton.rw_lock(&*lock.name).read())
                        .with(body)
                        .await
                }
                false => {
                    within(timeout, baton.mutex(&*lock.name).lock())
                        .with(body)
                        .await
                }
            };
            return match result {
                // The library has one error for a waiter and a holder whose session was closed.
                Err(Error::Lost {
                    reason: LossReason::Closed,
                    ..
                }) if !has_started.load(Relaxed) => Err(connection::closed()),
                result => Ok(result?),
            };
        }
        let guard = tokio::select! {
            guard = guard_of(baton, &lock, timeout) => match guard {
                Err(Error::Lost { reason: LossReason::Closed, .. }) => return Err(connection::closed()),
                guard => guard?.ok_or_else(|| Failure::new("Busy", "the lock is not free"))?,
            },
            () = self.cancelled(id) => return Err(Failure::new("Cancelled", "the future was dropped")),
        };
        let work = self
            .works
            .start_under(id, guard.grant().clone(), Some(guard));
        let scope = Scope(self.works.get(work.number));
        let ending = work.run(false).await;
        if let Some(guard) = scope.0.end() {
            guard.release().await?;
        }
        match ending.outcome {
            Outcome::Ok | Outcome::Stop => Ok(()),
            _ => Err(Failure::new("Failed", "boom")),
        }
    }

    async fn watch(&self, id: u64, prefix: String, revision: i64) -> Result<(), Failure> {
        let failure = |error| Failure::new("Other", error);
        let client = self.connection.baton()?.client().clone();
        let watcher = client.watch(Watch::prefix(prefix).from(revision)).await;
        let mut watcher = watcher.map_err(failure)?;
        loop {
            let events = watcher.next().await.map_err(failure)?.events;
            for pair in events.iter().filter_map(|event| event.kv.as_ref()) {
                let fields = json!({
                    "key": String::from_utf8_lossy(&pair.key),
                    "value": String::from_utf8_lossy(&pair.value),
                    "revision": pair.mod_revision.to_string(),
                });
                emit(Some(id), "change", fields);
            }
        }
    }

    async fn observe(&self, id: u64, name: String) -> Result<(), Failure> {
        let mut events = self.connection.baton()?.election(name).observe();
        while let Some(event) = events.next().await {
            let fields = match event? {
                LeaderEvent::Elected(leader) | LeaderEvent::Updated(leader) => json!({
                    "token": leader.candidate.token.get().to_string(),
                    "value": String::from_utf8_lossy(&leader.candidate.value),
                }),
                LeaderEvent::NoLeader { .. } => json!({}),
                _ => continue,
            };
            emit(Some(id), "leader", fields);
        }
        Ok(())
    }

    async fn work(
        &self,
        id: u64,
        queues: &str,
        concurrency: usize,
        grace_ms: u64,
    ) -> Result<(), Failure> {
        let report = move |_: &baton_recipes::Job, settled: &Settled| match settled {
            Settled::Lost(reason) => emit(Some(id), "error", Failure::new("Lost", reason).fields()),
            Settled::Error(error) => emit(Some(id), "error", Failure::from(error.clone()).fields()),
            _ => {}
        };
        let (baton, works) = (self.connection.baton()?, self.works.clone());
        let mut names = queues.split(',');
        let mut worker = baton.queue(names.next().unwrap_or_default())?.worker();
        for name in names {
            worker = worker.add_queue(&baton.queue(name)?, 1);
        }
        let worker = worker
            .concurrency(concurrency)
            .grace(Duration::from_millis(grace_ms))
            .stop_timeout(STOP_TIMEOUT)
            .on_settled(report)
            .until(self.cancelled(id));
        let worked = worker.work(async move |job| {
            let work = works.start(id, Held::Job(job.clone()), jobs::describe(&job));
            jobs::conclude(&job, works.perform(work, false).await)
        });
        Ok(worked.await?)
    }

    async fn shards(
        &self,
        id: u64,
        group: &str,
        count: u32,
        worker: String,
        address: String,
    ) -> Result<(), Failure> {
        let works = self.works.clone();
        let baton = self.connection.baton()?;
        let worker = baton
            .shard_group(group)?
            .worker()
            .id(worker)
            .address(address)
            .create(ShardConfig::count(count))
            .stop_timeout(STOP_TIMEOUT)
            .until(self.cancelled(id));
        let worked = worker.work(async move |shard| {
            let fields = json!({"shard": shard.id()});
            let work = works.start(id, Held::Shard(shard), fields);
            match works.perform(work, false).await.outcome {
                Outcome::Ok | Outcome::Stop => Ok(()),
                _ => anyhow::bail!("boom"),
            }
        });
        Ok(worked.await?)
    }
}

/// Reports the terms of a latch, as a listener that cannot wait.
async fn report_terms(works: Arc<Works>, id: u64, latch: LeaderLatch) {
    let mut changes = latch.changes();
    loop {
        let term = changes
            .borrow_and_update()
            .as_ref()
            .map(|it| (Held::lock(it), it.lost()));
        if let Some((held, signal)) = term {
            let work = works.start(id, held, json!({"ended": true})).number;
            signal.await;
            emit(Some(id), "stopped", json!({"work": work, "ended": true}));
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn within<G>(
    timeout: Option<Duration>,
    request: baton_recipes::Acquire<G>,
) -> baton_recipes::Acquire<G> {
    match timeout {
        Some(timeout) => request.timeout(timeout),
        None => request,
    }
}

/// Acquires a lock in the bare form. Returns `None` if a try finds it busy.
async fn guard_of(
    baton: &Baton,
    lock: &Lock,
    timeout: Option<Duration>,
) -> Result<Option<Guard>, Error> {
    let (mutex, rw_lock) = (baton.mutex(&*lock.name), baton.rw_lock(&*lock.name));
    Ok(match (lock.shared, lock.is_try) {
        (false, false) => Some(Guard::Exclusive(within(timeout, mutex.lock()).await?)),
        (false, true) => mutex.try_lock().await?.map(Guard::Exclusive),
        (true, false) => Some(Guard::Shared(within(timeout, rw_lock.read()).await?)),
        (true, true) => rw_lock.try_read().await?.map(Guard::Shared),
    })
}

fn other(error: std::io::Error) -> Failure {
    Failure::new("Other", error)
}
