//! Work: the body of a lock block, a leader's callback, a job handler or a shard handler.

use std::future::pending;
use std::sync::Arc;

use baton_recipes::anyhow::{self, anyhow};
use baton_recipes::{ActiveJob, Error, Grant, Lost, Shard, Token};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::{mpsc, watch};

use crate::guard::Guard;
use crate::protocol::{Ending, Failure, Outcome, emit};

/// The resource that a work item holds.
#[derive(Clone)]
pub enum Held {
    /// A lock, a term, or any work that has ended. Unlike a clone, this delays no release.
    Signal {
        token: Token,
        signal: Arc<Mutex<Lost>>,
    },
    Job(ActiveJob),
    Shard(Shard),
}

impl Held {
    pub fn lock(grant: &Grant) -> Self {
        Self::signal(grant.token(), grant.lost())
    }

    fn signal(token: Token, signal: Lost) -> Self {
        let signal = Arc::new(Mutex::new(signal));
        Self::Signal { token, signal }
    }

    pub fn is_signalled(&self) -> bool {
        match self {
            Self::Signal { signal, .. } => signal.lock().now().is_some(),
            Self::Job(_) | Self::Shard(_) => unreachable!("`step` is only for locks and terms"),
        }
    }
}

pub enum Instruction {
    Finish(Ending),
    Nest(BoxFuture<'static, ()>),
}

/// The handle through which commands reach a work.
pub struct Handle {
    /// The command that started the work.
    id: u64,
    /// Changes when the guard is resumed.
    held: watch::Sender<Held>,
    pub instructions: mpsc::UnboundedSender<Instruction>,
    /// The guard of an `acquire` or a lock block, until its release.
    guard: Mutex<Option<Guard>>,
    /// The grant of a lock or a term, until the work has ended.
    grant: Mutex<Option<Grant>>,
    /// The error of the last failed `put` or `nest`.
    last_error: Mutex<Option<Error>>,
}

impl Handle {
    pub fn held(&self) -> Held {
        self.held.borrow().clone()
    }

    pub fn grant(&self) -> Option<Grant> {
        self.grant.lock().clone()
    }

    /// Stops using the hold, and returns its guard if it has one.
    pub fn end(&self) -> Option<Guard> {
        let ended = match self.held() {
            Held::Signal { .. } => None,
            Held::Job(job) => Some(Held::signal(job.token(), job.lost())),
            Held::Shard(shard) => Some(Held::signal(shard.token(), shard.lost())),
        };
        if let Some(ended) = ended {
            self.held.send_replace(ended);
        }
        self.grant.lock().take();
        self.guard.lock().take()
    }

    /// Keeps the error of a `put` or `nest` for a later `finish`.
    pub fn record(&self, result: Result<(), Failure>) -> Result<(), Failure> {
        result.inspect_err(|failure| self.last_error.lock().clone_from(&failure.cause))
    }

    /// Returns the result of a block or a leader callback that ends with `outcome`.
    pub fn conclude(&self, outcome: Outcome) -> anyhow::Result<()> {
        let last_error = self.last_error.lock().take().map(anyhow::Error::from);
        match (outcome, last_error) {
            (Outcome::Ok | Outcome::Stop, _) => Ok(()),
            (Outcome::Rethrow, Some(error)) => Err(error),
            (Outcome::Wrap, Some(error)) => Err(error.context("a child task has failed")),
            _ => Err(anyhow!("boom")),
        }
    }

    /// Resumes the guard, and returns its token.
    pub async fn resume(&self) -> Result<Token, Failure> {
        let guard = self.end();
        let mut guard = guard.ok_or_else(|| Failure::new("Lost", "the work has no guard"))?;
        let resumed = guard.resume().await;
        let grant = guard.grant().clone();
        *self.guard.lock() = Some(guard);
        *self.grant.lock() = Some(grant.clone());
        resumed?;
        self.held.send_replace(Held::lock(&grant));
        Ok(grant.token())
    }
}

/// Stops using a hold when the work's future ends or is dropped.
pub struct Scope(pub Arc<Handle>);

impl Drop for Scope {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// Every work so far. A work's number is its index.
#[derive(Default)]
pub struct Works(Mutex<Vec<Arc<Handle>>>);

impl Works {
    /// Starts the work of a lock or a term.
    pub fn start_under(&self, id: u64, grant: Grant, guard: Option<Guard>) -> Work {
        let work = self.start(id, Held::lock(&grant), json!({}));
        let handle = self.get(work.number);
        *handle.grant.lock() = Some(grant);
        *handle.guard.lock() = guard;
        work
    }

    /// Registers a work for command `id`, and emits `started` with `fields`.
    pub fn start(&self, id: u64, held: Held, mut fields: Value) -> Work {
        let (sender, instructions) = mpsc::unbounded_channel();
        let (current, changes) = watch::channel(held.clone());
        let mut works = self.0.lock();
        let number = works.len();
        works.push(Arc::new(Handle {
            id,
            held: current,
            instructions: sender,
            guard: Mutex::default(),
            grant: Mutex::default(),
            last_error: Mutex::default(),
        }));
        let token = match &held {
            Held::Signal { token, .. } => *token,
            Held::Job(job) => job.token(),
            Held::Shard(shard) => shard.token(),
        };
        fields["work"] = number.into();
        fields["token"] = token.get().to_string().into();
        emit(Some(id), "started", fields);
        Work {
            id,
            number,
            held: changes,
            instructions,
            is_running: false,
        }
    }

    pub fn get(&self, number: usize) -> Arc<Handle> {
        self.0.lock()[number].clone()
    }

    /// Runs a work until `finish`, and then stops using its hold.
    pub async fn perform(&self, work: Work, blind: bool) -> Ending {
        let _scope = Scope(self.get(work.number));
        work.run(blind).await
    }

    /// Waits until the works of command `id` have ended.
    pub async fn ended(&self, id: u64) {
        let handles = self.0.lock().clone();
        for handle in handles {
            if handle.id == id {
                handle.instructions.closed().await;
            }
        }
    }

    /// Drops the guards that no work uses or watches, as the caller of a shutdown must.
    pub fn drop_idle_guards(&self) {
        let works = self.0.lock();
        let idle = works.iter().filter(|it| it.held.is_closed());
        idle.for_each(|it| drop(it.end()));
    }
}

pub struct Work {
    id: u64,
    pub number: usize,
    held: watch::Receiver<Held>,
    instructions: mpsc::UnboundedReceiver<Instruction>,
    is_running: bool,
}

impl Work {
    /// Reports each loss signal of a bare hold, which is not running work.
    pub async fn watch(mut self) {
        self.instructions.close();
        loop {
            let held = self.held.borrow_and_update().clone();
            stopped(&held).await;
            emit(Some(self.id), "signal", json!({"work": self.number}));
            if self.held.changed().await.is_err() {
                return;
            }
        }
    }

    /// Runs until `finish`. Unless it is `blind`, reports the signal to stop and keeps running.
    pub async fn run(mut self, blind: bool) -> Ending {
        self.is_running = true;
        let (mut subscribed, mut reports_loss) = (!blind, true);
        loop {
            let held = self.held.borrow().clone();
            let instruction = tokio::select! {
                Ok(()) = self.held.changed() => {
                    subscribed = !blind;
                    continue;
                }
                () = stopped(&held), if subscribed => {
                    subscribed = false;
                    emit(Some(self.id), "signal", json!({"work": self.number}));
                    continue;
                }
                () = shard_lost(&held), if reports_loss && !subscribed => {
                    reports_loss = false;
                    emit(Some(self.id), "lost", json!({"work": self.number}));
                    continue;
                }
                instruction = self.instructions.recv() => instruction,
            };
            match instruction {
                Some(Instruction::Finish(ending)) => {
                    self.is_running = false;
                    return ending;
                }
                Some(Instruction::Nest(nested)) => nested.await,
                None => pending().await,
            }
        }
    }
}

impl Drop for Work {
    /// `Mutex::with` and `Election::run` stop work by dropping it.
    fn drop(&mut self) {
        if self.is_running {
            emit(
                Some(self.id),
                "signal",
                json!({"work": self.number, "ended": true}),
            );
        }
    }
}

async fn stopped(held: &Held) {
    match held {
        Held::Signal { signal, .. } => {
            let signal = signal.lock().clone();
            signal.await;
        }
        Held::Job(job) => _ = job.stopped().await,
        Held::Shard(shard) => shard.stopping().await,
    }
}

async fn shard_lost(held: &Held) {
    match held {
        Held::Shard(shard) => _ = shard.lost().await,
        Held::Signal { .. } | Held::Job(_) => pending().await,
    }
}
