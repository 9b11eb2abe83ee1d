//! Priority queue workload on plain keys. Producers enqueue jobs. A worker claims the best job in a transaction under a lease,
//! then acknowledges it, releases it, crashes, or pauses until the claim expires.
//!
//! A claim fails if a job or claim was added after the worker's read. The claimed job is therefore the best at the claim's
//! revision, except for jobs released in between.

use std::sync::{Arc, Weak};
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use pb::compare::{CompareResult, TargetUnion};
use pb::request_op::Request as Op;
use rand::Rng;
use rand::rngs::SmallRng;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Context;
use super::kv_ops::{
    batch, by_creation, compare, created_at, delete, prefix_end, put, put_if_created, ranges, txn,
};
use super::session::Session;
use super::wait_queue::{Behavior, Held, RETRY_DELAY};
use crate::client::Client;
use crate::history::{Answer, HoldEnd, Nanos, Outcome};

/// Workload name in histories.
pub const QUEUE: &str = "queue";
/// Prefix of jobs: `queue/job/<queue>/<priority>/<id>`, with the ID as the value.
pub const JOBS: &str = "queue/job/";
/// Prefix of claims: `queue/claim/<queue>/<priority>/<id>`, with a unique value.
pub const CLAIMS: &str = "queue/claim/";

/// Clients of one queue.
const CLIENTS: u32 = 9;
/// Approximate maximum number of jobs in a queue.
const MOST_JOBS: i64 = 30;
/// Time that workers get to drain their queues after the workload must stop.
const DRAIN: Duration = Duration::from_secs(20);

/// Produces and works until the workload must stop, then drains the queues.
pub async fn run(context: Context, clients: u32) {
    let queues = clients.div_ceil(CLIENTS).max(1);
    let mut tasks = JoinSet::new();
    let producing = Arc::new(());
    for number in 0..clients {
        let mut rng = context.rng(&format!("queue/{number}"));
        let part = Actor {
            client: context.client(QUEUE, context.any_member(&mut rng)),
            context: context.clone(),
            queue: format!("q{}", number % queues),
            number,
            rng,
            serial: 0,
            producers: Arc::downgrade(&producing),
        };
        let producing = Arc::clone(&producing);
        // Two clients in three are workers. A single client alternates between both roles.
        match (number / queues) % 3 {
            0 if clients > queues => tasks.spawn(async move {
                part.produce().await;
                drop(producing);
            }),
            0 => tasks.spawn(async move {
                let part = part.produce_for(Duration::from_secs(2)).await;
                drop(producing);
                part.work().await;
            }),
            _ => tasks.spawn(part.work()),
        };
    }
    drop(producing);
    while tasks.join_next().await.is_some() {}
}

/// A job that was read.
struct Job {
    /// `<queue>/<priority>/<id>`.
    name: String,
    created: i64,
}

struct Actor {
    context: Context,
    client: Client,
    queue: String,
    number: u32,
    rng: SmallRng,
    serial: u64,
    /// Dangling once all producers have stopped.
    producers: Weak<()>,
}

impl Actor {
    /// Returns whether all producers have stopped.
    fn no_more_come(&self) -> bool {
        self.context.stopped() && self.producers.strong_count() == 0
    }

    fn jobs(&self) -> String {
        format!("{JOBS}{}/", self.queue)
    }

    fn claims(&self) -> String {
        format!("{CLAIMS}{}/", self.queue)
    }

    async fn go_elsewhere(&mut self) {
        self.client.move_to(self.context.any_member(&mut self.rng));
        tokio::time::sleep(RETRY_DELAY).await;
    }

    async fn pause(&mut self) {
        let pause = self.rng.random_range(5..=60);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }

    fn unique(&mut self) -> String {
        self.serial += 1;
        format!("{}-{}", self.number, self.serial)
    }

    async fn produce(mut self) {
        while !self.context.stopped() {
            self.enqueue().await;
        }
    }

    async fn produce_for(mut self, time: Duration) -> Self {
        let end = Instant::now() + time;
        while !self.context.stopped() && Instant::now() < end {
            self.enqueue().await;
        }
        self
    }

    async fn enqueue(&mut self) {
        let count = pb::RangeRequest {
            count_only: true,
            ..by_creation(&self.jobs())
        };
        let is_full = match self.client.call(count).await {
            Outcome::Ok(Answer::Range(answer)) => answer.count >= MOST_JOBS,
            _ => true,
        };
        if is_full {
            self.go_elsewhere().await;
            return;
        }
        let id = self.unique();
        let priority = self.rng.random_range(0..4);
        let key = format!("{}{priority:05}/{id}", self.jobs());
        // An indeterminate enqueue is not retried, since that could duplicate the job.
        self.client.call(put_if_created(&key, 0, id, 0)).await;
        self.pause().await;
    }

    async fn work(mut self) {
        let mut end: Option<Instant> = None;
        loop {
            if self.context.stopped() {
                let end = end.get_or_insert_with(|| Instant::now() + DRAIN);
                if Instant::now() >= *end {
                    return;
                }
            }
            let seconds = self.rng.random_range(1..=3);
            let session = Session::open(&self.context, &mut self.client, seconds, &mut self.rng);
            match session.await {
                Some(session) => {
                    if self.work_with(session, end).await {
                        return;
                    }
                }
                None => self.go_elsewhere().await,
            }
        }
    }

    /// Processes a few jobs with one session. Returns whether the queue was empty after all producers had stopped.
    async fn work_with(&mut self, mut session: Session, end: Option<Instant>) -> bool {
        let mut is_done = false;
        for _ in 0..self.rng.random_range(3..=30) {
            let is_over = end.is_some_and(|end| Instant::now() >= end);
            if !session.is_alive() || is_over || is_done {
                break;
            }
            let no_more_come = self.no_more_come();
            let (job, seen) = match self.best().await {
                Ok((Some(job), seen)) => (job, seen),
                Ok((None, left)) => {
                    is_done = no_more_come && left == 0;
                    self.pause().await;
                    continue;
                }
                Err(()) => {
                    self.go_elsewhere().await;
                    continue;
                }
            };
            let held = match self.claim(&session, &job, seen).await {
                Ok(Some(held)) => held,
                Ok(None) => continue,
                // The claim may have succeeded, and then ends with the session.
                Err(()) => break,
            };
            let manner = if self.context.stopped() {
                Behavior::Orderly
            } else {
                Behavior::draw(&mut self.rng)
            };
            match manner {
                // There is no wait queue to abandon.
                Behavior::Orderly | Behavior::Outlived | Behavior::WalksAway => {
                    let is_acked = manner != Behavior::WalksAway;
                    if !self.finish(&session, &job, &held, is_acked).await {
                        break;
                    }
                }
                Behavior::Dies => {
                    session.freeze().await;
                    self.ended(&session, &job, &held, session.deadline(), HoldEnd::Lost);
                    return false;
                }
                Behavior::Pauses => {
                    session.freeze().await;
                    let over = Duration::from_millis(self.rng.random_range(300..=2000));
                    tokio::time::sleep(session.ttl() + over).await;
                    // Another worker may have claimed the job meanwhile.
                    let ack = self.end_of(&job, &held, true);
                    self.client.call(ack).await;
                    self.ended(&session, &job, &held, session.deadline(), HoldEnd::Lost);
                    break;
                }
            }
        }
        session.close(&mut self.client).await;
        is_done
    }

    /// Returns the best available job and the revision of the read, or the number of jobs if none is available.
    async fn best(&mut self) -> Result<(Option<Job>, i64), ()> {
        let claims = pb::RangeRequest {
            keys_only: true,
            ..by_creation(&self.claims())
        };
        let look = batch([by_creation(&self.jobs()), claims].map(Op::RequestRange));
        let Outcome::Ok(Answer::Txn(looked)) = self.client.call(look).await else {
            return Err(());
        };
        let revision = looked.header.unwrap_or_default().revision;
        let found = ranges(looked);
        let [jobs, claims] = found.as_slice() else {
            return Err(());
        };
        let name = |kv: &KeyValue, prefix: &str| {
            let key = String::from_utf8_lossy(&kv.key);
            key.strip_prefix(prefix).unwrap_or_default().to_owned()
        };
        let claimed: Vec<String> = claims.kvs.iter().map(|kv| name(kv, CLAIMS)).collect();
        let free = jobs.kvs.iter().map(|kv| Job {
            name: name(kv, JOBS),
            created: kv.create_revision,
        });
        let priority = |job: &Job| job.name.split('/').nth(1).map(str::to_owned);
        let best = free
            .filter(|job| !claimed.contains(&job.name))
            .min_by_key(|job| (priority(job), job.created));
        Ok(match best {
            Some(best) => (Some(best), revision),
            None => (None, jobs.count),
        })
    }

    /// Claims a job unless a better one was enqueued after `seen`. Returns `Err` if the outcome is indeterminate.
    async fn claim(&mut self, session: &Session, job: &Job, seen: i64) -> Result<Option<Held>, ()> {
        let key = format!("{CLAIMS}{}", job.name);
        let value = self.unique();
        let no_later = |prefix: String, union| {
            let end = prefix_end(&prefix);
            compare(Bytes::from(prefix), end, CompareResult::Less, union)
        };
        let claim = txn(
            [
                created_at(&format!("{JOBS}{}", job.name), job.created),
                created_at(&key, 0),
                no_later(self.jobs(), TargetUnion::ModRevision(seen + 1)),
                no_later(self.claims(), TargetUnion::CreateRevision(seen + 1)),
            ],
            [Op::RequestPut(put(&key, value, session.lease()))],
            [],
        );
        match self.client.call(claim).await {
            Outcome::Ok(Answer::Txn(answer)) if answer.succeeded => Ok(Some(Held {
                key,
                token: answer.header.unwrap_or_default().revision,
                from: self.context.recorder.now(),
            })),
            Outcome::Ok(_) | Outcome::Failed(_) => Ok(None),
            Outcome::Unknown(_) => Err(()),
        }
    }

    /// Returns the transaction that acknowledges or releases a job.
    fn end_of(&self, job: &Job, held: &Held, is_done: bool) -> pb::TxnRequest {
        let guard = [created_at(&held.key, held.token)];
        let claim = Op::RequestDeleteRange(delete(&held.key));
        if is_done {
            let job = delete(&format!("{JOBS}{}", job.name));
            txn(guard, [Op::RequestDeleteRange(job), claim], [])
        } else {
            txn(guard, [claim], [])
        }
    }

    /// Processes a job, then acknowledges or releases it. Returns whether the session is reusable.
    async fn finish(&mut self, session: &Session, job: &Job, held: &Held, is_done: bool) -> bool {
        let work = Duration::from_millis(self.rng.random_range(5..=60));
        let lost = tokio::time::timeout(work, session.lost()).await.is_ok();
        let now = self.context.recorder.now();
        let deadline = session.deadline();
        if lost || now >= deadline {
            self.ended(session, job, held, deadline.min(now), HoldEnd::Lost);
            return false;
        }
        self.ended(session, job, held, now, HoldEnd::Released);
        for _ in 0..5 {
            let end = self.end_of(job, held, is_done);
            if let Outcome::Ok(_) = self.client.call(end).await {
                return true;
            }
            self.go_elsewhere().await;
        }
        false
    }

    fn ended(&self, session: &Session, job: &Job, held: &Held, until: Nanos, end: HoldEnd) {
        let what = (job.name.as_str(), session.lease());
        held.ended(&self.context, &self.client, what, until, end);
    }
}
