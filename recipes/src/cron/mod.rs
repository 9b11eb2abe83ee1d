//! Singleton cron jobs. [`baton_recipes_core::cron`] describes the protocol.

mod list;
mod notice;
mod schedule;

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use baton_client::{Get, Refusal, Txn};
use baton_recipes_core::cron::{self, Due, Outcome, Record, Run, Tally};
use baton_recipes_core::parse_decimal;
use baton_recipes_core::txn::{compare_and_swap, response::pairs};
use bytes::Bytes;
use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};

pub use self::list::list_schedules;
pub use self::notice::CronNotice;
pub use self::schedule::{Missed, Schedule};
use crate::labels::Labels;
use crate::resource::{Recipe, Resource, explain};
use crate::response::reads;
use crate::session::{Binding, Shared};
use crate::wall_clock::{now, system_time};
use crate::{Error, Grant, MutexGuard, Name, Session, SessionManager, Waiter};

/// Bounds each sleep, because the wall clock can jump.
const SLEEP_MAX: Duration = Duration::from_secs(30);
/// Wait for the lock after which its holder is reported.
const BLOCKED_AFTER: Duration = Duration::from_secs(2);
/// Timeout for writing the record, which must not hold up a run.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum characters of a recorded failure reason.
const REASON_MAX: usize = 1000;

/// A singleton cron job: each scheduled run starts in only one of the processes that wait for it.
///
/// Runs start at most once: a run is not restarted if its process dies. A run holds the [lock](crate::Mutex) with the same name, so runs
/// do not overlap, and any client can inspect that lock to find the running process, or hold it to block runs.
#[derive(Clone)]
pub struct Cron {
    name: Name,
    binding: Binding,
    schedule: Schedule,
    missed: Missed,
    notices: Arc<parking_lot::Mutex<Notices>>,
    /// Set by the first call of `next`: whether the user may write the job's record.
    may_record: Arc<OnceCell<bool>>,
}

#[derive(Default)]
struct Notices {
    callback: Option<Box<dyn Fn(CronNotice) + Send>>,
    latest: Option<CronNotice>,
}

impl fmt::Debug for Cron {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cron")
            .field("name", &self.name)
            .field("schedule", &self.schedule.0.text())
            .field("missed", &self.missed)
            .finish_non_exhaustive()
    }
}

impl SessionManager {
    /// Returns the cron job with this name and schedule. All processes must use the same schedule. The job's history starts when
    /// the first process waits for it: earlier occurrences do not count as missed.
    pub fn cron(&self, name: impl Into<Name>, schedule: Schedule) -> Cron {
        Binding::from(self).cron(name, schedule)
    }
}

impl Session {
    /// Like [`SessionManager::cron`], but the result ends with this session.
    pub fn cron(&self, name: impl Into<Name>, schedule: Schedule) -> Cron {
        Binding::from(self).cron(name, schedule)
    }
}

impl Binding {
    fn cron(self, name: impl Into<Name>, schedule: Schedule) -> Cron {
        Cron {
            name: name.into(),
            binding: self,
            schedule,
            missed: Missed::default(),
            notices: Arc::default(),
            may_record: Arc::default(),
        }
    }
}

impl Cron {
    /// Sets the catch-up policy. The default is [`Missed::Skip`].
    #[must_use]
    pub fn missed(mut self, missed: Missed) -> Self {
        self.missed = missed;
        self
    }

    /// Calls `callback` when [`next`](Self::next) finds a new reason why the job does not run. By default, the reason is logged
    /// as a warning through `tracing`.
    #[must_use]
    pub fn on_notice(mut self, callback: impl Fn(CronNotice) + Send + 'static) -> Self {
        self.notices = Arc::default();
        self.notices.lock().callback = Some(Box::new(callback));
        self
    }

    /// Waits until a run is due and this process has claimed it. Do the work, then [finish](CronRun::finish) the run.
    /// The job of a [handle](SessionManager) waits through any outage.
    ///
    /// The future can be dropped at any time. If it is dropped while it records the start of a run, that run may be skipped.
    ///
    /// # Errors
    /// The same as [`Mutex::lock`](crate::Mutex::lock); an invalid name or a missing permission fails at once, even if no run is due.
    /// [`Error::Invalid`] if the schedule matches no future time. After an error with an unknown outcome, the run that was due
    /// may be skipped by all processes.
    pub async fn next(&self) -> Result<CronRun, Error> {
        let run = self.binding.persist(|session| self.next_in(session)).await;
        let resource = Resource::new(Recipe::Cron, self.name.as_str());
        run.map_err(|error| explain(error, self.binding.client(), &resource))
    }

    async fn next_in(&self, session: Session) -> Result<CronRun, Error> {
        let (mutex, session) = (session.mutex(self.name.clone()), &**session.shared());
        self.may_record
            .get_or_try_init(|| self.register(session))
            .await?;
        loop {
            let (next, is_due) = self.next_run(session).await?;
            if !is_due {
                Self::sleep_until(session, next).await?;
                continue;
            }
            let guard = tokio::select! {
                biased;
                guard = mutex.lock().into_future() => guard?,
                error = self.report_holders(session) => return Err(error),
            };
            // Another process may have started the run during the wait for the lock.
            let (time, true) = self.next_run(session).await? else {
                guard.release().await?;
                continue;
            };
            guard.put(self.key(), time.to_string()).await?;
            self.notices.lock().latest = None;
            let key = guard.fence().key.clone();
            let token = guard.token().revision();
            let run = CronRun {
                time,
                tally: self.tally().await,
                guard,
                cron: self.clone(),
            };
            run.record(Outcome::Started { key, token }).await;
            return Ok(run);
        }
    }

    fn name(&self) -> &str {
        self.name.as_str()
    }

    fn key(&self) -> Bytes {
        cron::key(self.name())
    }

    /// Checks that the job can run, and records its schedule. Returns whether the user may write the record.
    async fn register(&self, session: &Shared) -> Result<bool, Error> {
        self.name.check()?;
        let request = cron::check_permissions(self.name(), session.id.lease());
        // A full store may have room by the time of the first run.
        if let Err(error) = session
            .retry_txn("check permissions", &Txn { request })
            .await
            && is_denied(&error)
        {
            return Err(error);
        }
        let started = self.started(session).await?;
        if let Some(holder) = self
            .holder()
            .await
            .filter(|holder| holder.session.is_none())
        {
            self.notify(CronNotice::Blocked(holder));
        }
        let recorded = timeout(RECORD_TIMEOUT, self.record_schedule(started)).await;
        Ok(!matches!(recorded, Ok(Err(error)) if is_denied(&error)))
    }

    async fn record_schedule(&self, started: u64) -> Result<(), Error> {
        let (client, key) = (self.binding.client(), cron::record_key(self.name()));
        let stored = client
            .get(Get::key(&key))
            .await?
            .kvs
            .pop()
            .unwrap_or_default();
        let Record { run, tally, .. } = Record::decode(&stored.value);
        let record = self.record(started, run, tally);
        if record != stored.value {
            let request = compare_and_swap(&key, stored.mod_revision, record);
            client.txn(Txn { request }).await?;
        }
        Ok(())
    }

    fn record(&self, started: u64, run: Option<Run>, tally: Tally) -> Bytes {
        Record::new(&self.schedule.0, self.missed.rule(), started, run, tally).encode()
    }

    /// Reads the results of earlier runs. Best effort, like the record.
    async fn tally(&self) -> Tally {
        let record = Get::key(cron::record_key(self.name()));
        let read = timeout(RECORD_TIMEOUT, self.binding.client().get(record)).await;
        let stored = read.ok().and_then(|read| read.ok()?.kvs.pop());
        Record::decode(&stored.unwrap_or_default().value).tally
    }

    /// Returns the scheduled time of the next run, and whether it is due.
    async fn next_run(&self, session: &Shared) -> Result<(u64, bool), Error> {
        let (timetable, mut last) = (&self.schedule.0, self.started(session).await?);
        let now = now().as_secs();
        if let Some(problem) = cron::ahead_of_clock(last, now) {
            let key = String::from_utf8_lossy(&self.key()).into_owned();
            let problem = format!("{problem}. Delete the key {key:?} to reset the job");
            if timetable.after(last).is_none() {
                return Err(Error::Invalid(problem));
            }
            self.notify(CronNotice::AheadOfClock(problem));
        }
        loop {
            match timetable.due(self.missed.rule(), last, now) {
                Due::Now(time) => return Ok((time, true)),
                Due::At(time) => return Ok((time, false)),
                Due::Never => return Err(Error::Invalid(timetable.exhausted())),
                Due::Missed(time) => last = time,
            }
            self.notify(CronNotice::Skipped(system_time(Duration::from_secs(last))));
        }
    }

    /// Returns the scheduled time of the last run that started or, before the first run, the time when the job was initialized.
    async fn started(&self, session: &Shared) -> Result<u64, Error> {
        let key = self.key();
        let txn = Txn {
            request: cron::initialize(&key, now().as_secs()),
        };
        let read = || session.client.get(Get::key(&key));
        let mut found = session.retry("read last run time", read).await?.kvs;
        if found.is_empty() {
            let response = session.retry_txn("initialize schedule", &txn).await?;
            found = (0..2)
                .flat_map(|index| pairs(&response, index).to_vec())
                .collect();
        }
        let value = found.first().and_then(|found| parse_decimal(&found.value));
        value.ok_or_else(|| {
            let key = String::from_utf8_lossy(&key);
            let error = format!("key {key} does not hold a valid timestamp: delete it");
            baton_client::Error::Malformed(error).into()
        })
    }

    /// Reports who holds the lock, for as long as it is polled.
    async fn report_holders(&self, session: &Shared) -> Error {
        let mut pause = BLOCKED_AFTER;
        loop {
            sleep(pause).await;
            pause = (pause * 2).min(SLEEP_MAX);
            // If another process has started the run, nothing is held up until the next one is due.
            let next = match self.started(session).await {
                Ok(started) => self.schedule.0.after(started),
                Err(error) => return error,
            };
            if next.is_some_and(|next| next <= now().as_secs())
                && let Some(holder) = self.holder().await
                && holder.session != Some(session.id)
            {
                self.notify(CronNotice::Blocked(holder));
            }
        }
    }

    async fn holder(&self) -> Option<Waiter> {
        let first = Get::prefix(self.name.prefix()).first_created();
        let (response, labels) = Labels::read_with(self.binding.client(), Txn::new().then(first))
            .await
            .ok()?;
        let found = reads(response).next()?.pop()?;
        let label = labels.label(found.lease);
        Some(Waiter {
            label,
            ..Waiter::of(&self.name, found).ok()?
        })
    }

    fn notify(&self, notice: CronNotice) {
        let mut notices = self.notices.lock();
        if notices.latest.replace(notice.clone()).as_ref() == Some(&notice) {
            return;
        }
        match &notices.callback {
            Some(callback) => callback(notice),
            None => tracing::warn!(name = self.name(), "cron job: {notice}"),
        }
    }

    async fn sleep_until(session: &Shared, time: u64) -> Result<(), Error> {
        let left = Duration::from_secs(time).saturating_sub(now());
        tokio::select! {
            biased;
            reason = session.lost() => Err(Error::Lost(reason)),
            () = session.shutdown.closing() => Err(Error::Lost(crate::LossReason::Closed)),
            () = sleep(left.min(SLEEP_MAX)) => Ok(()),
        }
    }
}

fn is_denied(error: &Error) -> bool {
    matches!(error, Error::Client(error) if error.refusal().is_some_and(Refusal::is_permission_denied))
}

/// A run that this process has claimed. It holds the [lock](crate::Mutex) with the job's name: [`lost`](Grant::lost) resolves when the
/// work must stop, and [`put`](Grant::put) writes only while the run holds the lock. Dropping it ends the run in the background,
/// with an unknown result.
#[derive(Debug)]
#[must_use = "the run ends when this is dropped"]
pub struct CronRun {
    time: u64,
    tally: Tally,
    guard: MutexGuard,
    cron: Cron,
}

impl CronRun {
    /// Returns the time for which the run was scheduled.
    pub fn time(&self) -> SystemTime {
        system_time(Duration::from_secs(self.time))
    }

    /// Ends the run, so that the next can begin, and records that it succeeded.
    ///
    /// # Errors
    /// The same as [`MutexGuard::release`].
    pub async fn finish(self) -> Result<(), Error> {
        self.end(Outcome::Succeeded).await
    }

    /// Ends the run, and records that it failed. The run is not retried.
    ///
    /// # Errors
    /// The same as [`MutexGuard::release`].
    pub async fn fail(self, reason: &str) -> Result<(), Error> {
        self.end(Outcome::Failed(reason.chars().take(REASON_MAX).collect()))
            .await
    }

    async fn end(mut self, outcome: Outcome) -> Result<(), Error> {
        self.tally.add(self.time, outcome == Outcome::Succeeded);
        self.record(outcome).await;
        self.guard.release().await?;
        Ok(())
    }

    /// Best effort: the record serves only listings.
    async fn record(&self, outcome: Outcome) {
        let (cron, time) = (&self.cron, self.time);
        if cron.may_record.get() == Some(&true) {
            let record = cron.record(time, Some(Run { time, outcome }), self.tally);
            let _ = timeout(
                RECORD_TIMEOUT,
                self.guard.put(cron::record_key(cron.name()), record),
            )
            .await;
        }
    }
}

impl Deref for CronRun {
    type Target = Grant;

    fn deref(&self) -> &Grant {
        &self.guard
    }
}
