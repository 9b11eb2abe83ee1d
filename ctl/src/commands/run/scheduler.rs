//! One scheduler of a cron job. [`baton_recipes_core::cron`] describes the protocol.
//!
//! A run holds the lock with the job's name, and starts at most once.

use std::time::{Duration, SystemTime};

use baton_client::{Client, Get, Refusal, Txn, pb};
use baton_recipes::{Error, Mutex, MutexGuard, Waiter};
use baton_recipes_core::cron::{self, Due, Missed, Outcome, Record, Run, Tally, Timetable};
use baton_recipes_core::parse_decimal;
use baton_recipes_core::txn::{compare_and_swap, response::pairs};
use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::{ALWAYS, RETRY_DELAY};
use crate::commands::hold::blockers::{DIAGNOSTICS_TIMEOUT, describe_waiter};
use crate::commands::session::Session;
use crate::commands::stray;
use crate::context::Context;
use crate::supervise::Reporter;

/// Bounds each sleep, because the wall clock can jump.
const SLEEP_MAX: Duration = Duration::from_secs(30);
/// Wait for the lock after which its holder is reported.
const BLOCKED_AFTER: Duration = Duration::from_secs(2);
/// Timeout for writing the record, which must not hold up a run.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum characters of a recorded failure reason.
const REASON_MAX: usize = 1000;

pub struct Scheduler<'a> {
    pub context: &'a Context,
    pub session: &'a Session,
    pub name: String,
    pub timetable: &'a Timetable,
    pub missed: Missed,
    pub reporter: Reporter,
    /// Whether the user may write the job's record. `None` before the first wait.
    pub may_record: Option<bool>,
    /// The last reported reason why the job does not run.
    pub notice: String,
}

/// A run that this process has claimed.
pub struct Claimed {
    /// The scheduled time, in Unix seconds.
    pub time: u64,
    pub guard: MutexGuard,
    tally: Tally,
}

/// Returns the time since the Unix epoch.
#[allow(clippy::disallowed_methods, reason = "batonctl is never simulated")]
pub fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

pub fn is_denied(error: &Error) -> bool {
    matches!(error, Error::Client(error) if error.refusal().is_some_and(Refusal::is_permission_denied))
}

impl Scheduler<'_> {
    /// Waits until a run is due and this process has claimed it. If the future is dropped while it
    /// records the start of a run, that run may be skipped.
    pub async fn next(&mut self) -> Result<Claimed, Error> {
        let (lost, name) = (self.session.lost(), self.name.clone());
        tokio::select! {
            biased;
            reason = lost => Err(Error::Lost { name, reason }),
            claimed = self.claim() => claimed,
        }
    }

    /// Records the end of a run, and releases its lock.
    pub async fn finish(&self, mut run: Claimed, failure: Option<String>) -> Result<(), Error> {
        run.tally.add(run.time, failure.is_none());
        let failed = |reason: String| Outcome::Failed(reason.chars().take(REASON_MAX).collect());
        self.record_run(&run, failure.map_or(Outcome::Succeeded, failed))
            .await;
        run.guard.release().await.map(drop)
    }

    async fn claim(&mut self) -> Result<Claimed, Error> {
        if self.may_record.is_none() {
            self.may_record = Some(self.register().await?);
        }
        let mutex = self.mutex();
        loop {
            let (next, is_due) = self.next_run().await?;
            if !is_due {
                sleep(
                    Duration::from_secs(next)
                        .saturating_sub(now())
                        .min(SLEEP_MAX),
                )
                .await;
                continue;
            }
            let guard = tokio::select! {
                biased;
                guard = mutex.lock().into_future() => guard?,
                error = self.report_holders() => return Err(error),
            };
            // Another process may have started the run during the wait for the lock.
            let (time, true) = self.next_run().await? else {
                guard.release().await?;
                continue;
            };
            guard.put(cron::key(&self.name), time.to_string()).await?;
            self.notice.clear();
            let (key, token) = (guard.fence().key.clone(), guard.token().revision());
            let tally = self.tally().await;
            let run = Claimed { time, guard, tally };
            self.record_run(&run, Outcome::Started { key, token }).await;
            return Ok(run);
        }
    }

    fn client(&self) -> &Client {
        self.session.baton.client()
    }

    fn mutex(&self) -> Mutex {
        self.session.baton.mutex(self.name.clone())
    }

    /// Retries an idempotent transaction through an outage. [`next`](Self::next) ends the retries.
    async fn txn(&self, txn: Txn) -> Result<pb::TxnResponse, Error> {
        loop {
            match self.client().txn(txn.clone()).await.map_err(Error::from) {
                Err(error) if error.is_transient() => sleep(RETRY_DELAY).await,
                result => return result,
            }
        }
    }

    /// Checks that the job can run, and records its schedule. Returns whether the user may write
    /// the record.
    async fn register(&mut self) -> Result<bool, Error> {
        let holder = match self.mutex().inspect().await {
            Err(error @ Error::Invalid(_)) => return Err(error),
            info => info.ok().and_then(|info| info.holder),
        };
        let request = cron::check_permissions(&self.name, self.session.id().lease());
        // A full store may have room by the time of the first run.
        if let Err(error) = self.txn(Txn { request }).await
            && is_denied(&error)
        {
            return Err(error);
        }
        let started = self.started().await?;
        if let Some(holder) = holder.filter(|holder| holder.session.is_none()) {
            self.report_holder(&holder).await;
        }
        let recorded = timeout(RECORD_TIMEOUT, self.record_schedule(started)).await;
        Ok(!matches!(recorded, Ok(Err(error)) if is_denied(&error)))
    }

    async fn record_schedule(&self, started: u64) -> Result<(), Error> {
        let key = cron::record_key(&self.name);
        let stored = self.client().get(Get::key(&key)).await?.kvs.pop();
        let stored = stored.unwrap_or_default();
        let Record { run, tally, .. } = Record::decode(&stored.value);
        let record = self.record(started, run, tally);
        if record != stored.value {
            let request = compare_and_swap(&key, stored.mod_revision, record);
            self.client().txn(Txn { request }).await?;
        }
        Ok(())
    }

    /// Best effort: the record serves only listings.
    async fn record_run(&self, run: &Claimed, outcome: Outcome) {
        if self.may_record == Some(true) {
            let time = run.time;
            let record = self.record(time, Some(Run { time, outcome }), run.tally);
            let put = run.guard.put(cron::record_key(&self.name), record);
            let _ = timeout(RECORD_TIMEOUT, put).await;
        }
    }

    fn record(&self, started: u64, run: Option<Run>, tally: Tally) -> Bytes {
        Record::new(self.timetable, self.missed, started, run, tally).encode()
    }

    /// Reads the results of earlier runs. Best effort, like the record.
    async fn tally(&self) -> Tally {
        let record = Get::key(cron::record_key(&self.name));
        let read = timeout(RECORD_TIMEOUT, self.client().get(record)).await;
        let stored = read.ok().and_then(|read| read.ok()?.kvs.pop());
        Record::decode(&stored.unwrap_or_default().value).tally
    }

    /// Returns the scheduled time of the next run, and whether it is due.
    async fn next_run(&mut self) -> Result<(u64, bool), Error> {
        let (mut last, now) = (self.started().await?, now().as_secs());
        if let Some(problem) = cron::ahead_of_clock(last, now) {
            let key = String::from_utf8_lossy(&cron::key(&self.name)).into_owned();
            let problem = format!("{problem}. Delete the key {key:?} to reset the job");
            if self.timetable.after(last).is_none() {
                return Err(Error::Invalid(problem));
            }
            self.report(ALWAYS, problem);
        }
        loop {
            match self.timetable.due(self.missed, last, now) {
                Due::Now(time) => return Ok((time, true)),
                Due::At(time) => return Ok((time, false)),
                Due::Never => return Err(Error::Invalid(self.timetable.exhausted())),
                Due::Missed(time) => last = time,
            }
            let time = cron::format_time(last);
            self.report(
                self.reporter,
                format!("skipping the missed runs up to {time}"),
            );
        }
    }

    /// Returns the scheduled time of the last run that started or, before the first run, the time
    /// when the job was initialized.
    async fn started(&self) -> Result<u64, Error> {
        let key = cron::key(&self.name);
        let mut response = self.txn(Txn::new().then(Get::key(&key))).await?;
        if pairs(&response, 0).is_empty() {
            let request = cron::initialize(&key, now().as_secs());
            response = self.txn(Txn { request }).await?;
        }
        let found = (0..2).find_map(|index| pairs(&response, index).first());
        found
            .and_then(|it| parse_decimal(&it.value))
            .ok_or_else(|| {
                let key = String::from_utf8_lossy(&key);
                let error = format!("key {key} does not hold a valid timestamp: delete it");
                baton_client::Error::Malformed(error).into()
            })
    }

    /// Reports who holds the lock, for as long as it is polled.
    async fn report_holders(&mut self) -> Error {
        let mut pause = BLOCKED_AFTER;
        loop {
            sleep(pause).await;
            pause = (pause * 2).min(SLEEP_MAX);
            // If another process has started the run, nothing is held up until the next one is due.
            let next = match self.started().await {
                Ok(started) => self.timetable.after(started),
                Err(error) => return error,
            };
            if next.is_some_and(|next| next <= now().as_secs())
                && let Some(holder) = self.mutex().inspect().await.ok().and_then(|it| it.holder)
                && holder.session != Some(self.session.id())
            {
                self.report_holder(&holder).await;
            }
        }
    }

    async fn report_holder(&mut self, holder: &Waiter) {
        if holder.session.is_some() {
            let (who, token) = (describe_waiter(holder), holder.token);
            return self.report(
                self.reporter,
                format!("its lock is held by {who} (token {token})"),
            );
        }
        let about = stray::about(self.context, &self.name, holder);
        let about = timeout(DIAGNOSTICS_TIMEOUT, about)
            .await
            .unwrap_or_else(|_| {
                format!(
                    "no run can start while the key {:?} holds the job's lock",
                    holder.key
                )
            });
        self.report(ALWAYS, about);
    }

    /// Prints why the job does not run, unless that is the last reported reason.
    fn report(&mut self, reporter: Reporter, notice: String) {
        if notice != self.notice {
            reporter.report(format_args!("cron job {:?}: {notice}", self.name));
            self.notice = notice;
        }
    }
}
