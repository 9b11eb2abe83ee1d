//! Candidates that run a callback in each term: "Campaigns" in
//! `docs/internals/session-protocol.md`.

use std::sync::Arc;
use std::time::Duration;

use baton_client::simulation::chance;
use tokio::time::{Instant, sleep};
use tracing::Instrument;

use super::{Election, Leadership};
use crate::hold::Hold;
use crate::retry::is_caused_by_outage;
use crate::session::{Enclosing, ok_if_closed};
use crate::{Error, LossReason, Session};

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
    /// Campaigns, and runs `work` whenever this candidate leads. The campaign outlives any outage.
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
    /// | The session is [suspended](crate::BatonBuilder::grace) | Drops `work`, and runs it again with the same token once the cluster confirms the term |
    /// | `work` fails because of an outage, also as the cause of another error | Runs it again after 200 to 400 ms. It keeps its term only with a grace period |
    /// | `work` fails after the loss signal | Logs the error, and continues as after the loss |
    /// | `work` [steps down](Leadership::step_down) or [hands over](Leadership::hand_over) | Drops `work`, and campaigns again |
    /// | `work` fails otherwise, or returns `Ok` | Resigns, and returns the result |
    /// | The handle is [shut down](crate::Baton::shutdown) | Fires the [loss signal](crate::Grant::lost), drops `work` after the [stop timeout](crate::BatonBuilder::leader_stop_timeout), resigns and returns `Ok` |
    ///
    /// Tasks that `work` has [spawned](crate::Grant::spawn) are cancelled before it runs again. A
    /// clone of its argument or grant, or a call that blocks its thread,
    /// [delays the resignation](crate::Grant#work-delays-the-release).
    ///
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
            let mut hold = match terms.next().await {
                Ok(hold) => hold,
                Err(error) => return ok_if_closed(Err(error.naming(self.name.as_str()))),
            };
            let Ok(running) = hold.grant.begin_work() else {
                continue;
            };
            let (loan, in_use) = hold.lend();
            let leadership = Arc::new_cyclic(|shared| Leadership {
                hold: loan,
                shared: shared.clone(),
            });
            // Boxed, because nested recipes would exceed the compiler's recursion limit.
            let run = Box::pin(work(leadership)).instrument(hold.span.clone());
            let result = hold.grant.enclose(Vec::new(), run).await.ok();
            drop(in_use);
            let next = conclude(hold, result.map(|it| it.map_err(Error::of_application))).await;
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
    async fn next(&mut self) -> Result<Hold, Error> {
        if let Some(hold) = self.resumed.take() {
            return Ok(hold);
        }
        self.pause_if_short().await;
        let (election, value) = (self.election, &self.value);
        let campaign = |session: Session| {
            let mut election = election.clone();
            election.baton = session.pinned();
            election.campaign(value).into_future()
        };
        let leadership = loop {
            match election.baton.persist(campaign).await {
                // The candidate's key was deleted, but the session is alive.
                Err(error) if error.loss() == Some(LossReason::Removed) => {}
                campaigned => break campaigned?,
            }
        };
        self.last_began = Some(Instant::now());
        Ok(leadership.hold)
    }
}

/// Decides by the state of the hold, and only then by the callback's result. That is `None` if the
/// callback was dropped.
async fn conclude(hold: Hold, result: Option<Result<(), Error>>) -> Next {
    let name = hold.grant.fence().name.clone();
    let log = |error: &Error| tracing::warn!(name, "the leader's work failed: {error:#}");
    let result = match result {
        Some(result) if hold.grant.is_held() => result,
        result => {
            result.and_then(Result::err).inspect(log);
            return resume_or_resign(hold).await;
        }
    };
    if let Err(error) = &result
        && is_caused_by_outage(error)
    {
        log(error);
        return confirm_or_resign(hold).await;
    }
    match hold.release().await.err().and_then(|it| it.loss()) {
        // The leadership was lost before the callback ended, but its signal had not arrived.
        Some(LossReason::Removed | LossReason::Revoked) => {
            result.err().inspect(log);
            Next::Campaign
        }
        _ => Next::Return(result),
    }
}

/// Keeps the term if it was suspended and the cluster confirms it.
async fn resume_or_resign(hold: Hold) -> Next {
    if hold.grant.is_suspended() {
        tokio::select! {
            biased;
            () = hold.unused() => {}
            _ = hold.grant.lost_for_good() => {}
        }
        if let Ok(resumed) = hold.resumed().await {
            return Next::Resume(resumed);
        }
    } else if hold.grant.ended().now() == Some(LossReason::Released) {
        // A new candidate in the queue would make a delayed handover fail.
        hold.released().await;
    } else if hold.grant.ended().now() == Some(LossReason::MaxHold) {
        // Work that has only asked a latch whether it leads gets the margin.
        sleep(hold.grant.session().shared().margin).await;
    }
    let _ = hold.release().await;
    Next::Campaign
}

/// Keeps the term after an outage error if the session has a grace period.
async fn confirm_or_resign(hold: Hold) -> Next {
    if hold.grant.session().shared().grace.is_zero() {
        let _ = hold.release().await;
        return Next::Pause;
    }
    let Ok(next) = hold.regranted().await else {
        return Next::Campaign;
    };
    pause().await;
    let is_unused = tokio::select! {
        biased;
        () = hold.unused() => true,
        _ = next.grant.lost() => false,
    };
    if is_unused && let Ok(resumed) = next.resumed().await {
        return Next::Resume(resumed);
    }
    let _ = next.release().await;
    Next::Campaign
}
