//! Taking jobs, and waiting for them.
//!
//! While there are more free jobs than workers that wait, a worker takes the first of them. Otherwise it stands in line, as
//! for a lock. Only the first in line looks for jobs and watches; with a job in hand it makes way for the next. So a job
//! wakes one worker, however many wait. Now and then each of the others looks, too: a job that is still free after a
//! second is one that the first in line does not take, since it is dead or suspended.
//!
//! Workers that take jobs at the same time would all try the first, and all but one in vain. A worker to whom that happens
//! tries one further behind, and the more often it does, the further: then they share out the first jobs among them. Who wants
//! only one names two more, and takes the next of them if the first is gone.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use baton_client::mvccpb::KeyValue;
use baton_client::{Compare, Get, Put, Txn, WatchError};
use bytes::Bytes;

use super::finish::{Ended, Fate, Held};
use super::layout::JobId;
use super::push::malformed;
use super::scan::{Found, Look};
use super::ticket::{Ticket, now};
use super::{Inner, Job, MOST, Queue};
use crate::answers::{nested, pairs, previous};
use crate::hold::Kind;
use crate::once::{Once, unique};
use crate::owned::owned_by_a_task;
use crate::patience::watch_passes;
use crate::session::Retry;
use crate::{Acquire, Error, Fence, LossReason, MutexGuard, Token};

/// How long the first in line has before others take what it leaves.
const STAND_BY: Duration = Duration::from_secs(1);
/// That grows with the number of workers that wait, so that they do not look more often together.
const STAND_BY_EACH: Duration = Duration::from_millis(25);
/// Clocks are set now and then.
const LONGEST_SLEEP: Duration = Duration::from_secs(60);
/// Among how many times as many jobs as it wants a worker chooses at most.
const SPREAD_MAX: usize = 64;

/// Jobs that are named where one is wanted.
const NAMED: usize = 3;

/// How far behind the first job a worker looks for one that no other tries to take.
#[derive(Debug)]
pub(super) struct Spread(AtomicUsize);

impl Default for Spread {
    fn default() -> Self {
        Self(AtomicUsize::new(1))
    }
}

impl Spread {
    fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    fn tried(&self, taken: usize) {
        let now = self.get();
        let next = match taken {
            0 => (2 * now).min(SPREAD_MAX),
            _ => (now - now.div_ceil(8)).max(1),
        };
        self.0.store(next, Ordering::Relaxed);
    }

    /// Some of the free jobs: the first ones, or the same number further behind. If it is to be one, a few others go with it.
    fn choose(&self, mut free: Vec<Found>, most: usize) -> Vec<Found> {
        let parts = self.get().min(free.len().div_ceil(most)).max(1);
        let drawn = |parts: usize| usize::try_from(unique() % parts as u64).unwrap_or(0);
        let part = drawn(parts);
        if most == 1 {
            free.truncate(parts.max(NAMED));
            let mut named = vec![free.remove(part)];
            while named.len() < NAMED && !free.is_empty() {
                named.push(free.remove(drawn(free.len())));
            }
            return named;
        }
        free.drain(..part * most);
        free.truncate(most);
        free
    }
}

/// What came of trying to take jobs.
enum Taken {
    Jobs(Vec<Job>),
    /// There are none for this worker.
    None(Look),
}

/// What a claim was answered with.
struct Claimed {
    payload: Bytes,
    ticket: Ticket,
    /// So many workers before this one gave no account of the job.
    silent: u32,
    /// The label of the last of them.
    last: Option<String>,
    is_noted: bool,
}

impl Queue {
    /// Waits for a job and takes it: the first free job of the highest priority when it is this worker's turn.
    ///
    /// Workers take turns in the order in which they came. For a time limit, use `tokio::time::timeout`: you can drop
    /// the future at any moment, and neither a taken job nor a place in line is left behind.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ended, [`Error::Client`] if the server refuses. If the server can't be reached,
    /// this keeps waiting for as long as the session lives.
    pub async fn pop(&self) -> Result<Job, Error> {
        let job = self.pop_many(1).await?.pop();
        job.ok_or_else(|| malformed("a job was taken and is not there"))
    }

    /// Waits until there is a job, and takes as many as there are, up to `most` and to sixty, in one request.
    ///
    /// # Errors
    /// The same as [`pop`](Self::pop).
    pub async fn pop_many(&self, most: usize) -> Result<Vec<Job>, Error> {
        let most = most.clamp(1, MOST);
        if let Taken::Jobs(jobs) = self.take(most, true).await? {
            return Ok(jobs);
        }
        loop {
            let line = self.inner.layout.line();
            let turn: Acquire<MutexGuard> = Acquire::new(&self.inner.session, &line, Kind::Queue);
            let turn = tokio::select! {
                biased;
                turn = turn.into_future() => turn?,
                jobs = self.stand_by(most) => return jobs,
            };
            let removed = turn.lost();
            tokio::select! {
                biased;
                jobs = self.pop_in_turn(most) => return jobs,
                reason = removed => {
                    if reason != LossReason::Removed {
                        return Err(Error::Lost(reason));
                    }
                    tracing::info!(queue = self.name(), "somebody removed this worker from the line: back to its end");
                }
            }
        }
    }

    /// Takes a job if one is free, without waiting in line.
    ///
    /// You can drop the future at any moment: no taken job is left behind.
    ///
    /// # Errors
    /// The same as [`pop`](Self::pop).
    pub async fn try_pop(&self) -> Result<Option<Job>, Error> {
        Ok(self.try_pop_many(1).await?.pop())
    }

    /// Takes as many jobs as are free, up to `most` and to sixty, in one request, without waiting in line.
    ///
    /// # Errors
    /// The same as [`pop`](Self::pop).
    pub async fn try_pop_many(&self, most: usize) -> Result<Vec<Job>, Error> {
        match self.take(most.clamp(1, MOST), false).await? {
            Taken::Jobs(jobs) => Ok(jobs),
            Taken::None(_) => Ok(Vec::new()),
        }
    }

    /// Takes jobs if there are any; `only_spare`: if there are more than workers that wait for one.
    async fn take(&self, most: usize, only_spare: bool) -> Result<Taken, Error> {
        let inner = &self.inner;
        loop {
            let look = inner.look(most * inner.spread.get()).await?;
            // One task of this process is enough, unless there is nothing else to do.
            let freeing = inner.freeing.try_lock();
            if look.is_due() && (freeing.is_ok() || look.free.is_empty()) {
                inner.free_due().await?;
                continue;
            }
            drop(freeing);
            let others = if only_spare { look.waiting } else { 0 };
            if look.free.len() <= others {
                return Ok(Taken::None(look));
            }
            // Where another was faster there was one job less: this comes to an end.
            let found = inner.spread.choose(look.free, most);
            let jobs = self.claim(found, most == 1).await?;
            if !jobs.is_empty() {
                return Ok(Taken::Jobs(jobs));
            }
        }
    }

    async fn pop_in_turn(&self, most: usize) -> Result<Vec<Job>, Error> {
        let mut retry = Retry::new();
        loop {
            let look = match self.take(most, false).await? {
                Taken::Jobs(jobs) => return Ok(jobs),
                Taken::None(look) => look,
            };
            let news = tokio::select! {
                news = self.inner.news_after(look.seen) => news,
                () = until(look.due) => Ok(()),
            };
            match news {
                Ok(()) => retry = Retry::new(),
                Err(error) if watch_passes(&error) => {
                    tracing::debug!(queue = self.name(), "looking again: {error}");
                    retry.pause().await;
                }
                Err(WatchError::Failed(error)) => return Err(error.into()),
                Err(error) => return Err(malformed(&error.to_string())),
            }
        }
    }

    /// Takes jobs that the first in line leaves.
    async fn stand_by(&self, most: usize) -> Result<Vec<Job>, Error> {
        let mut pause = STAND_BY;
        let mut before = None;
        loop {
            // Not all at the same time.
            let part = u32::try_from(unique() % 512).unwrap_or(0);
            tokio::time::sleep(pause + pause * part / 1024).await;
            let look = self.inner.look(1).await?;
            let waiting = u32::try_from(look.waiting).unwrap_or(u32::MAX);
            pause = STAND_BY + STAND_BY_EACH.saturating_mul(waiting);
            let due = look.due.filter(|_| look.is_due());
            let first = (look.free.into_iter().next(), due);
            if first != (None, None)
                && before.as_ref() == Some(&first)
                && let Taken::Jobs(jobs) = self.take(most, false).await?
            {
                return Ok(jobs);
            }
            before = Some(first);
        }
    }

    /// Takes those of these jobs that are still free, or the first of those. A task owns the request: if nobody waits for a job
    /// any more when it is taken, dropping it gives it back.
    async fn claim(&self, found: Vec<Found>, only_one: bool) -> Result<Vec<Job>, Error> {
        let queue = self.clone();
        owned_by_a_task(async move { queue.claim_now(found, only_one).await }).await
    }

    async fn claim_now(&self, found: Vec<Found>, only_one: bool) -> Result<Vec<Job>, Error> {
        let inner = &self.inner;
        let mut wanted = Vec::with_capacity(found.len());
        let mut claims = Vec::with_capacity(found.len());
        for found in found {
            let id = inner.layout.id(&found.key)?;
            claims.push(self.claiming(&id, &found));
            wanted.push((id, found));
        }
        let txn = match only_one {
            true => {
                let claims = claims.into_iter().rev();
                let first = claims.reduce(|next, claim| claim.or_else(next));
                first.into_iter().fold(Txn::new(), Txn::then)
            }
            false => claims.into_iter().fold(Txn::new(), Txn::then),
        };
        let session = inner.session();
        let (once, answer) = inner.lanes.run_and_tell(session, txn, true).await?;
        let Once::Done(at) = once else {
            return Err(malformed("a claim without conditions was not done"));
        };
        let claimed = match answer {
            Some(answer) => {
                let mut all = Vec::with_capacity(wanted.len());
                let mut tried = Some(&answer);
                for (index, (_, found)) in wanted.iter().enumerate() {
                    let claim = match only_one {
                        // Each is in the answer of the one before it, if that was gone.
                        true => tried.and_then(|before| nested(before, 0)),
                        false => nested(&answer, index),
                    };
                    tried = claim.filter(|claim| !claim.succeeded);
                    all.push(claim.and_then(|claim| claimed(claim, found.is_plain)));
                }
                all
            }
            None => self.claimed_at(&wanted, at).await?,
        };
        inner.spread.tried(match only_one {
            true => usize::from(claimed.first().is_some_and(Option::is_some)),
            false => claimed.iter().flatten().count(),
        });
        let token = Token::from_revision(at);
        let token = token.ok_or_else(|| malformed("a claim was made at no revision"))?;
        let mut jobs = Vec::new();
        for ((id, found), claimed) in wanted.into_iter().zip(claimed) {
            let Some(claimed) = claimed else { continue };
            let fence = Fence {
                name: format!("{}/{id}", self.name()),
                key: inner.layout.claim(&id),
                token,
                session: session.id,
            };
            let held = Held {
                id,
                payload: claimed.payload,
                attempt: claimed.ticket.failures + claimed.silent + 1,
                ticket: claimed.ticket,
                is_plain: found.is_plain,
                is_noted: claimed.is_noted,
                fence,
            };
            jobs.push((held, claimed.silent, claimed.last));
        }
        let mut taken = Vec::with_capacity(jobs.len());
        for (held, silent, last) in jobs {
            match self.settings.attempts {
                Some(attempts) if held.attempt > attempts => {
                    self.give_up(held, silent, last).await?;
                }
                _ => taken.push(Job::new(self.clone(), held)),
            }
        }
        Ok(taken)
    }

    /// Claims a job if it is still free.
    fn claiming(&self, id: &JobId, found: &Found) -> Txn {
        let inner = &self.inner;
        let (session, layout) = (&inner.session, &inner.layout);
        let claim = layout.claim(id);
        let txn = Txn::new()
            .when(Compare::created_at(&found.key, found.created))
            .when(Compare::absent(&claim))
            .then(Put::new(&claim, session.label()).lease(session.id().lease()));
        let attempt = layout.attempt(id);
        let txn = match self.settings.attempts {
            Some(_) => txn.then(Put::new(attempt, session.label()).prev_kv()),
            None => txn.then(Get::key(attempt)),
        };
        let txn = txn.then(Get::key(&found.key));
        match found.is_plain {
            true => txn,
            false => txn.then(Get::key(layout.body(id))),
        }
    }

    /// The same that the lost answer to a claim at this revision said.
    async fn claimed_at(
        &self,
        wanted: &[(JobId, Found)],
        at: i64,
    ) -> Result<Vec<Option<Claimed>>, Error> {
        const READS: usize = 4;
        let (inner, layout) = (&self.inner, &self.inner.layout);
        let mut all = Vec::with_capacity(wanted.len());
        for some in wanted.chunks(MOST / 2) {
            let txn = some.iter().fold(Txn::new(), |txn, (id, found)| {
                txn.then(Get::key(layout.claim(id)).keys_only())
                    .then(Get::key(layout.attempt(id)))
                    .then(Get::key(&found.key))
                    .then(Get::key(layout.body(id)))
            });
            // Unread, a job would stay with a worker that does not know of it.
            let request = || inner.session.client().txn(txn.clone());
            let answer = inner.session().until_settled(request).await?;
            for (index, (_, found)) in some.iter().enumerate() {
                let read = |what: usize| pairs(&answer, index * READS + what).first();
                let is_own = read(0).is_some_and(|claim| claim.create_revision == at);
                let attempt = read(1).map_or(0, |attempt| attempt.version);
                // Its own note is among them.
                let silent = attempt - i64::from(self.settings.attempts.is_some());
                let job = read(2).filter(|_| is_own);
                all.push(job.map(|job| Claimed {
                    silent: u32::try_from(silent).unwrap_or(0),
                    last: None,
                    is_noted: attempt > 0,
                    ..Claimed::of(job, read(3), found.is_plain)
                }));
            }
        }
        Ok(all)
    }

    /// A job that was tried as often as it may be, and whose last worker did not say why it failed.
    async fn give_up(&self, held: Held, silent: u32, last: Option<String>) -> Result<(), Error> {
        let who = last.filter(|last| !last.is_empty());
        let who = who.map_or_else(String::new, |last| format!(", the last of them {last}"));
        let reason = match (silent, &held.ticket.error) {
            (0, Some(error)) => error.clone(),
            _ => format!("{silent} workers in a row died with it or lost their session{who}"),
        };
        let attempt = held.attempt - 1;
        let id = held.id.clone();
        let fate = Fate::Dead(held.ticket.failed(attempt, &reason).died());
        if let Ended::At(_) = self.inner.end(&held, fate).await? {
            tracing::warn!(queue = self.name(), job = %id, "given up after {attempt} attempts: {reason}");
        }
        Ok(())
    }
}

impl Claimed {
    fn of(job: &KeyValue, body: Option<&KeyValue>, is_plain: bool) -> Self {
        let (payload, ticket) = match is_plain {
            true => (job.value.clone(), Ticket::default()),
            false => (
                body.map(|body| body.value.clone()).unwrap_or_default(),
                Ticket::decode(&job.value),
            ),
        };
        Self {
            payload,
            ticket,
            silent: 0,
            last: None,
            is_noted: false,
        }
    }
}

/// What a claim was answered with; none if the job was not free any more.
fn claimed(answer: &baton_client::pb::TxnResponse, is_plain: bool) -> Option<Claimed> {
    let answer = Some(answer).filter(|answer| answer.succeeded)?;
    let job = pairs(answer, 2).first()?;
    let written_over = previous(answer, 1);
    let attempt = written_over.or(pairs(answer, 1).first());
    let is_put = matches!(
        answer.responses.get(1)?.response,
        Some(baton_client::pb::response_op::Response::ResponsePut(_))
    );
    let silent = attempt.map_or(0, |attempt| attempt.version);
    Some(Claimed {
        silent: u32::try_from(silent).unwrap_or(u32::MAX),
        last: attempt.map(|last| String::from_utf8_lossy(&last.value).into_owned()),
        is_noted: is_put || attempt.is_some(),
        ..Claimed::of(job, pairs(answer, 3).first(), is_plain)
    })
}

/// Until this moment in milliseconds since 1970, as this machine's clock has it: for ever if there is none.
async fn until(time: Option<u64>) {
    let Some(time) = time else {
        return std::future::pending().await;
    };
    let left = Duration::from_millis(time.saturating_sub(now()));
    tokio::time::sleep(left.min(LONGEST_SLEEP)).await;
}

impl Inner {
    /// Removes a claim, for as long as the session lives. If that cannot be confirmed within the session's margin the
    /// session is not renewed until it is: then the claim ends with it.
    pub(super) async fn give_back(&self, held: &Held) -> Result<(), Error> {
        let session = self.session();
        let mut txn = Txn::new()
            .when(held.fence.compare())
            .then(baton_client::Delete::key(&held.fence.key));
        if held.is_noted {
            txn = txn.then(baton_client::Delete::key(self.layout.attempt(&held.id)));
        }
        session
            .until_settled(|| session.client.txn(txn.clone()))
            .await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free(jobs: usize) -> Vec<Found> {
        let found = |at: usize| Found {
            key: Bytes::from(at.to_string()),
            created: 1,
            is_plain: true,
        };
        (0..jobs).map(found).collect()
    }

    #[test]
    fn a_worker_that_nobody_disturbs_takes_the_first_jobs() {
        let spread = Spread::default();
        assert_eq!(spread.choose(free(9), 2), free(2));
        spread.tried(2);
        assert_eq!(spread.choose(free(1), 60), free(1));
    }

    #[test]
    fn with_one_job_go_others_that_may_do_instead() {
        let named = Spread::default().choose(free(9), 1);
        assert_eq!(named[0], free(1)[0]);
        assert_eq!(named.len(), NAMED);
        assert_eq!(Spread::default().choose(free(1), 1), free(1));
    }

    #[test]
    fn a_worker_that_came_too_late_chooses_among_more_jobs_until_it_is_alone_again() {
        let spread = Spread::default();
        for _ in 0..20 {
            spread.tried(0);
            let chosen = spread.choose(free(7), 2);
            assert!(!chosen.is_empty() && chosen.len() <= 2);
        }
        assert_eq!(spread.get(), SPREAD_MAX);
        for _ in 0..40 {
            spread.tried(1);
        }
        assert_eq!(spread.choose(free(9), 2), free(2));
    }
}
