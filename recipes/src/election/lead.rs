//! Candidates that run a callback in each term: rule 5 of "Outages" in `docs/session-protocol.md`.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use baton_client::simulation::chance;
use tokio::time::{Instant, sleep};
use tracing::Instrument;

use super::{Election, Leadership};
use crate::hold::Hold;
use crate::retry::is_caused_by_outage;
use crate::session::{Enclosing, Running, ok_if_closed};
use crate::{Error, LossReason};

/// A candidate pauses after a shorter term, so that a failing leader does not flood the Raft log.
const SHORT_TERM: Duration = Duration::from_secs(1);

/// Waits for 200 to 400 ms.
async fn pause() {
    sleep(Duration::from_millis(200 + chance() % 200)).await;
}

/// What the candidate does after one run of the callback.
enum Next {
    /// Runs the callback again in the same term.
    Resume(Hold),
    Campaign,
    /// Campaigns after a pause, however long the term was.
    Pause,
    Return(Result<(), Error>),
}

impl Election {
    /// Campaigns, and runs `work` whenever this candidate leads. The election of a
    /// [handle](crate::Baton) outlives any outage.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(baton: baton_recipes::Baton) -> Result<(), baton_recipes::Error> {
    /// let mut ticks = 0;
    /// baton.election("scheduler").run("web1", async move |leader| loop {
    ///     ticks += 1;
    ///     leader.put("scheduler-ticks", ticks.to_string()).await?;
    ///     tokio::time::sleep(Duration::from_secs(1)).await;
    /// }).await
    /// # }
    /// ```
    ///
    /// | Event | The candidate |
    /// | --- | --- |
    /// | The leadership is lost | Drops `work`, and campaigns again |
    /// | The session is [suspended](crate::SessionBuilder::grace) | Drops `work`, and runs it again with the same token once the cluster confirms the term |
    /// | `work` fails because of an outage, also as the cause of another error | Runs it again after 200 to 400 ms. It keeps its term only with a grace period |
    /// | `work` fails after the loss signal | Logs the error, and continues as after the loss |
    /// | `work` fails otherwise, or returns `Ok` | Resigns, and returns the result |
    /// | The handle is [shut down](crate::Baton::shutdown) | Fires the [loss signal](crate::Grant::lost), drops `work` after the [stop timeout](crate::SessionBuilder::leader_stop_timeout), resigns and returns `Ok` |
    ///
    /// Tasks that `work` has [spawned](crate::Grant::spawn) are cancelled before it runs again.
    /// You can drop the future at any time: that drops `work`, and resigns in the background.
    ///
    /// Inside `tokio::spawn`, write `async move` and capture only owned values. The compiler cannot
    /// prove that an async closure with borrowed state is `Send`, and reports "implementation of
    /// `Send` is not general enough".
    ///
    /// # Errors
    /// The error of `work`, as in [`Acquire::with`](crate::Acquire::with); [`Error::Lost`] if an
    /// enclosing hold is lost; and the permanent errors of [`campaign`](Self::campaign).
    pub async fn run(
        &self,
        value: impl AsRef<[u8]>,
        mut work: impl AsyncFnMut(Arc<Leadership>) -> anyhow::Result<()>,
    ) -> Result<(), Error> {
        let mut terms = Terms::new(self, value.as_ref());
        loop {
            let leadership = match terms.next().await {
                Ok(leadership) => leadership,
                Err(error) => return ok_if_closed(Err(error)),
            };
            let Ok(running) = leadership.begin_work() else {
                continue;
            };
            let result = leadership.perform(&running, work(leadership.clone())).await;
            let result = result.map(|it| it.map_err(Error::of_application));
            let next = leadership.conclude(result).await;
            drop(running);
            match next {
                Next::Resume(hold) => terms.resumed = Some(hold),
                Next::Campaign => {}
                Next::Pause => {
                    terms.last_began = None;
                    pause().await;
                }
                Next::Return(result) => {
                    // The caller may restart a failed candidate at once.
                    if result.is_err() {
                        terms.pause_if_short().await;
                    }
                    return Enclosing::current().check().and(result);
                }
            }
        }
    }

    /// Like [`run`](Self::run), but `work` cannot fail. If it returns `Continue`, the candidate
    /// resigns and joins the end of the queue again. If it returns `Break`, the call returns.
    ///
    /// # Errors
    /// [`Error::Lost`] at a shutdown, when an enclosing hold is lost, or when the session of a
    /// [`Session::election`](crate::Session::election) has ended; and the same as
    /// [`campaign`](Self::campaign).
    pub async fn lead<F, T>(
        &self,
        value: impl AsRef<[u8]>,
        mut work: impl FnMut(Arc<Leadership>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = ControlFlow<T>>,
    {
        let mut terms = Terms::new(self, value.as_ref());
        loop {
            let leadership = terms.next().await?;
            let running = leadership.begin_work()?;
            let done = leadership.perform(&running, work(leadership.clone())).await;
            if let Some(ControlFlow::Break(result)) = done {
                let _ = leadership.hold.release().await;
                return Enclosing::current().check().map(|()| result);
            }
            terms.resumed = leadership.resume_or_resign().await;
        }
    }
}

/// The terms of one candidate.
struct Terms<'a> {
    election: &'a Election,
    value: Vec<u8>,
    /// The term that continues after a confirmation.
    resumed: Option<Hold>,
    last_began: Option<Instant>,
}

impl<'a> Terms<'a> {
    fn new(election: &'a Election, value: &[u8]) -> Self {
        Self {
            election,
            value: value.to_vec(),
            resumed: None,
            last_began: None,
        }
    }

    async fn pause_if_short(&self) {
        if self.last_began.is_some_and(|at| at.elapsed() < SHORT_TERM) {
            pause().await;
        }
    }

    /// Waits until the candidate leads.
    async fn next(&mut self) -> Result<Arc<Leadership>, Error> {
        if let Some(hold) = self.resumed.take() {
            return Ok(Arc::new(Leadership { hold }));
        }
        self.pause_if_short().await;
        let (election, value) = (self.election, &self.value);
        let campaign = |session| election.campaign_in(&session, value).into_future();
        let leadership = loop {
            match election.binding.persist(campaign).await {
                // The candidate's key was deleted, but the session is alive.
                Err(Error::Lost(LossReason::Removed)) => {}
                campaigned => break campaigned?,
            }
        };
        self.last_began = Some(Instant::now());
        Ok(Arc::new(leadership))
    }
}

impl Leadership {
    /// Runs a callback's future. Returns `None` if it was dropped.
    async fn perform<F: Future>(&self, running: &Running, work: F) -> Option<F::Output> {
        // Boxed, because nested recipes would exceed the compiler's recursion limit.
        let work = Box::pin(work).instrument(self.hold.span.clone());
        tokio::select! {
            biased;
            () = self.session().shared().shutdown.closing_with(false) => None,
            done = running.cancellable(self.enclose(Vec::new(), work)) => done.ok(),
        }
    }

    /// Returns the hold if it was suspended and the cluster confirms it, and otherwise releases it.
    async fn resume_or_resign(&self) -> Option<Hold> {
        if self.is_suspended()
            && let Ok(hold) = self.hold.resumed().await
        {
            return Some(hold);
        }
        // Release explicitly, because the callback may have leaked a clone of the `Arc`.
        let _ = self.hold.release().await;
        None
    }

    /// Decides by the state of the hold, and only then by the callback's result.
    async fn conclude(&self, result: Option<Result<(), Error>>) -> Next {
        let log = |error: &Error| {
            tracing::warn!(
                name = self.fence().name,
                "the leader's work failed: {error:#}"
            );
        };
        let result = match result {
            Some(result) if self.is_held() => result,
            result => {
                result.and_then(Result::err).inspect(log);
                return self
                    .resume_or_resign()
                    .await
                    .map_or(Next::Campaign, Next::Resume);
            }
        };
        if let Err(error) = &result
            && is_caused_by_outage(error)
        {
            log(error);
            return self.confirm_or_resign().await;
        }
        match self.hold.release().await {
            // The leadership was lost before the callback ended, but its signal had not arrived.
            Err(Error::Lost(LossReason::Removed | LossReason::Revoked)) => {
                result.err().inspect(log);
                Next::Campaign
            }
            _ => Next::Return(result),
        }
    }

    /// Keeps the term after an outage error if the session has a grace period.
    async fn confirm_or_resign(&self) -> Next {
        if self.session().shared().grace.is_zero() {
            let _ = self.hold.release().await;
            return Next::Pause;
        }
        let Ok(hold) = self.hold.regranted().await else {
            return Next::Campaign;
        };
        pause().await;
        if let Ok(resumed) = hold.resumed().await {
            return Next::Resume(resumed);
        }
        let _ = hold.release().await;
        Next::Campaign
    }
}
