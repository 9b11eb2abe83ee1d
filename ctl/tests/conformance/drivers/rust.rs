//! Driver for the `baton-recipes` library.

use std::sync::Mutex;
use std::time::Duration;

use baton_client::Client;
use baton_recipes::{self as recipes, Baton, Failed, LossReason};

use crate::conformance::driver::*;

pub struct Library {
    client: Client,
    /// Sessions stay open until the test ends, so that closing one cannot hide a key that a recipe leaks.
    handles: Mutex<Vec<Baton>>,
}

impl Library {
    pub fn new(url: &str) -> Self {
        let (client, handles) = (Client::new([url]).unwrap(), Mutex::default());
        Self { client, handles }
    }

    /// Returns a handle that reports the end of its session, as the other interfaces do.
    fn handle(&self) -> Baton {
        let builder = Baton::builder(&self.client).ttl(TTL).label(LABEL);
        let baton = builder.single_session().build();
        self.handles.lock().unwrap().push(baton.clone());
        baton
    }
}

impl From<recipes::Error> for Error {
    fn from(error: recipes::Error) -> Self {
        match error {
            recipes::Error::TimedOut { .. } => Self::NotAcquired,
            recipes::Error::Lost {
                reason: LossReason::Removed,
                ..
            } => Self::Removed,
            recipes::Error::Lost {
                reason: LossReason::Revoked,
                ..
            } => Self::Revoked,
            recipes::Error::Invalid(_) => Self::Invalid,
            recipes::Error::NoSuchHold { .. } => Self::NoSuchHold,
            recipes::Error::TooManyPermits { .. } => Self::TooManyPermits,
            recipes::Error::Full { .. } => Self::QueueFull,
            error => Self::Other(error.to_string()),
        }
    }
}

impl From<baton_client::Error> for Error {
    fn from(error: baton_client::Error) -> Self {
        match error {
            baton_client::Error::Invalid(_) => Self::Invalid,
            error => Self::Other(error.to_string()),
        }
    }
}

async fn run(work: Work, hold: &recipes::Grant) -> Result<Ending, Error> {
    let mut grant = Grant::default();
    (grant.token, grant.key) = (hold.token().revision(), hold.fence().key.clone());
    tokio::select! {
        ending = work.run(grant) => Ok(ending),
        reason = hold.lost() => Err(recipes::Error::Lost { name: hold.fence().name.clone(), reason }.into()),
    }
}

async fn run_job(queue: recipes::Queue, timeout: Option<Duration>, work: Work) -> Reply {
    let job = match timeout {
        None => queue.pop().await?,
        Some(Duration::ZERO) => queue.try_pop().await?.ok_or(Error::NotAcquired)?,
        Some(_) => panic!("the library has no timeout for jobs"),
    };
    let grant = Grant {
        token: job.token().revision(),
        key: job.fence().key.clone(),
        payload: text(job.payload()),
        attempt: job.attempt(),
        last_error: job.last_error().unwrap_or_default().into(),
        ..Grant::default()
    };
    match work.run(grant).await {
        Ending::Done => _ = job.ack().await?,
        Ending::Return => job.release().await?,
        Ending::Fail(code) => match job.fail(failure_reason(code)).await? {
            Failed::Dead => return Ok("dead".into()),
            _ => return Ok("retry".into()),
        },
    }
    Ok(String::new())
}

#[tonic::async_trait]
impl Driver for Library {
    async fn hold(
        &self,
        name: &str,
        resource: Resource,
        timeout: Option<Duration>,
        work: Work,
    ) -> Reply {
        // The guard types share no trait.
        macro_rules! hold {
            ($recipe:expr, $acquire:ident, $try:ident $(, $permits:expr)?) => {{
                let recipe = $recipe;
                let guard = match timeout {
                    None => recipe.$acquire($($permits)?).await?,
                    Some(Duration::ZERO) => recipe.$try($($permits)?).await?.ok_or(Error::NotAcquired)?,
                    Some(timeout) => recipe.$acquire($($permits)?).timeout(timeout).await?,
                };
                run(work, guard.grant()).await?;
                guard.release().await?;
            }};
        }
        let baton = self.handle();
        match resource {
            Resource::Lock => hold!(baton.mutex(name), lock, try_lock),
            Resource::SharedLock => hold!(baton.rw_lock(name), read, try_read),
            Resource::LockWith(other) => hold!(baton.multi_lock([name, &other]), lock, try_lock),
            Resource::Permits(permits, limit) => {
                let semaphore = baton.semaphore(name, limit)?;
                hold!(semaphore, acquire_many, try_acquire_many, permits);
            }
            Resource::Leadership(value, priority) => {
                let election = baton.election(name);
                let leadership = match (priority, timeout) {
                    (None, None) => election.campaign(value).await?,
                    (None, Some(timeout)) => election.campaign(value).timeout(timeout).await?,
                    (Some(rank), None) => election.campaign(value).priority(rank).await?,
                    _ => panic!("the library has no timeout for a campaign with a priority"),
                };
                run(work, leadership.grant()).await?;
                leadership.resign().await?;
            }
            Resource::Job => return run_job(baton.queue(name)?, timeout, work).await,
            Resource::RetriedJob(attempts, backoff) => {
                let queue = baton.queue(name)?.attempts(attempts);
                return run_job(queue.backoff(backoff, backoff), timeout, work).await;
            }
            Resource::Instance(address, zone) => {
                let instance = recipes::Instance::new(address).metadata("zone", zone);
                let registration = baton.service(name)?.register(instance).await?;
                work.run(Grant::default()).await;
                registration.deregister().await?;
            }
            Resource::Member(member, value) => {
                let membership = baton.group(name)?.join(member, value).await?;
                work.run(Grant::default()).await;
                membership.leave().await?;
            }
        }
        Ok(String::new())
    }

    async fn call(&self, name: &str, call: Call) -> Reply {
        let baton = self.handle();
        let (barrier, queue) = (baton.barrier(name), baton.queue(name));
        let latch = |count| baton.countdown_latch(name, count);
        Ok(match call {
            Call::Tokens => {
                let info = baton.mutex(name).inspect().await?;
                list(info.holder.iter().chain(&info.waiters).map(|it| it.token))
            }
            Call::ForceRelease(token) => {
                let token = recipes::Token::from_revision(token).unwrap();
                empty(baton.mutex(name).force_release(token).await?)
            }
            Call::Semaphore => {
                let info = baton.semaphore(name, 1)?.inspect().await?;
                let holders = info.holders.iter().map(|it| (true, it.permits));
                let waiters = info.waiters.iter().map(|it| (false, it.permits));
                semaphore_state(info.limit, holders.chain(waiters))
            }
            Call::SetLimit(limit) => empty(baton.semaphore(name, 1)?.set_limit(limit).await?),
            Call::Candidates => {
                let election = baton.election(name);
                let (plain, ranked) = (election.candidates().await?, election.successors().await?);
                let values = plain.iter().map(|it| text(&it.value));
                list(values.chain(ranked.iter().map(|it| text(&it.value))))
            }
            Call::Add(0) => baton.counter(name)?.get().await?.to_string(),
            Call::Add(amount) => baton.counter(name)?.add(amount).await?.to_string(),
            Call::Arrive(who, count) => latch(count)?.arrive(who).await?.to_string(),
            Call::AwaitLatch(count) => empty(latch(count)?.wait().await?),
            Call::ResetLatch => empty(latch(1)?.reset().await?),
            Call::CloseBarrier => empty(barrier?.close().await?),
            Call::OpenBarrier => empty(barrier?.open().await?),
            Call::AwaitBarrier => empty(barrier?.wait().await?),
            Call::BarrierState => barrier_state(!barrier?.is_closed().await?),
            Call::Instances => {
                let all = baton.service(name)?.instances().await?.all();
                list(
                    all.iter()
                        .map(|it| format!("{} {}", it.address, it.metadata["zone"])),
                )
            }
            Call::Members => {
                let mut members = baton.group(name)?.members().await?;
                members.next().await;
                let all = members.all().into_iter();
                list(all.map(|(member, value)| format!("{member} {}", text(&value))))
            }
            Call::Push(new) => {
                let mut job = recipes::NewJob::new(new.payload);
                job = new
                    .priority
                    .into_iter()
                    .fold(job, recipes::NewJob::priority);
                job = new.delay.into_iter().fold(job, recipes::NewJob::delay);
                job = new.group.into_iter().fold(job, recipes::NewJob::group);
                job = new.key.into_iter().fold(job, recipes::NewJob::key);
                let queue = new
                    .capacity
                    .into_iter()
                    .fold(queue?, recipes::Queue::capacity);
                queue.push(job).await?.to_string()
            }
            Call::JobCounts => {
                let jobs = queue?.counts().await?;
                job_counts([jobs.free, jobs.taken, jobs.delayed, jobs.behind, jobs.dead])
            }
            Call::DeadJobs => {
                let dead = recipes::JobQuery::new(recipes::JobState::Dead);
                let jobs = queue?.view().jobs(dead).await?.jobs.into_iter();
                list(jobs.map(|it| {
                    let reason = it.last_error.unwrap_or_default();
                    format!("{} {} {reason}", text(&it.payload), it.attempts)
                }))
            }
            Call::Revive(id) => queue?.revive([&id.parse().unwrap()]).await?.to_string(),
            Call::Discard(id) => queue?.discard([&id.parse().unwrap()]).await?.to_string(),
            call => self.manage(name, call).await?,
        })
    }
}

impl Library {
    async fn manage(&self, name: &str, call: Call) -> Reply {
        let baton = self.handle();
        let queue = baton.queue(name)?.view();
        let ids = |ids: Vec<String>| -> Vec<recipes::JobId> {
            ids.iter().map(|id| id.parse().unwrap()).collect()
        };
        let state = |name: &&str| {
            *recipes::JobState::ALL
                .iter()
                .find(|it| it.to_string() == *name)
                .unwrap()
        };
        Ok(match call {
            Call::ReviveAll => queue.revive_all().await?.to_string(),
            Call::DiscardAll => queue.discard_all().await?.to_string(),
            Call::SetPolicy(new) => {
                let updated = queue.update_policy(|it| {
                    it.attempts = new.attempts.or(it.attempts);
                    it.backoff = new.backoff.or(it.backoff);
                    it.capacity = new.capacity.or(it.capacity);
                    it.dead_retention = new.dead_retention.or(it.dead_retention);
                    it.concurrency = new.concurrency.or(it.concurrency);
                });
                let policy = updated.await?;
                Policy::describe(policy.attempts, policy.capacity)
            }
            Call::ResetPolicy => empty(queue.update_policy(|it| *it = Default::default()).await?),
            Call::Pause => empty(queue.pause().await?),
            Call::Resume => empty(queue.resume().await?),
            Call::QueueStatus => {
                let queues = baton.queues().await?;
                queue_status(queues.iter().find(|it| it.name == name).map(|it| it.paused))
            }
            Call::Jobs(name) => {
                let (mut query, mut jobs) =
                    (recipes::JobQuery::new(state(&name)).limit(2), Vec::new());
                loop {
                    let page = queue.jobs(query.clone()).await?;
                    jobs.extend(page.jobs.iter().map(|job| text(&job.payload)));
                    let Some(next) = page.next else {
                        break list(jobs);
                    };
                    query = query.after(next);
                }
            }
            Call::Inspect(id) => {
                queue
                    .job(&id.parse().unwrap())
                    .await?
                    .map_or("not found".into(), |job| {
                        let (state, error) =
                            (job.state.to_string(), job.last_error.unwrap_or_default());
                        job_summary(
                            &text(&job.payload),
                            &state,
                            job.attempts,
                            &error,
                            job.enqueued.is_some(),
                        )
                    })
            }
            Call::Cancel(jobs) => queue.cancel(&ids(jobs)).await?.len().to_string(),
            Call::RunNow(jobs) => queue.run_now(&ids(jobs)).await?.len().to_string(),
            Call::Purge(states) => queue
                .purge(&Vec::from_iter(states.iter().map(state)))
                .await?
                .to_string(),
            other => unreachable!("{other:?} is not a management call"),
        })
    }
}
