//! Waits for a hold, and reports progress and the outcome.

use std::time::Duration;

use baton_recipes::{Acquire, Error, Hold, Position};
use tokio::sync::oneshot;

use super::{CLEANUP_TIMEOUT, Held, Holding, is_denied, nesting, not_acquired_in_outage};
use crate::error::{Failure, LOST, NOT_ACQUIRED, Result};
use crate::go;
use crate::output::word;
use crate::signals::exit_code_for;
use crate::supervise::{Reporter, report_renewals};

/// Interval between progress reports while waiting.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Each report reads the whole queue, so the interval grows by one step for each this many waiters ahead.
const WAITERS_PER_INTERVAL: u64 = 50;

impl<'a> Holding<'a> {
    /// Waits in the queue and reports progress. `acquire` is called once for each session.
    pub async fn wait<G>(
        &mut self,
        acquire: impl Fn(&mut Self) -> Result<Acquire<G>>,
    ) -> Result<Held>
    where
        G: From<Hold> + Into<Held> + 'static,
    {
        loop {
            let (enqueued, position) = oneshot::channel();
            let acquire = acquire(self)?.on_enqueued(move |position| {
                let _ = enqueued.send(position);
            });
            match self.wait_for(acquire, position).await {
                Ok(held) => return Ok(held),
                Err(failure) => self.rejoin_after(failure).await?,
            }
        }
    }

    /// Waits as a candidate with a priority, outside the queue, and reports progress.
    pub async fn wait_with_priority(&mut self, value: &str, priority: u16) -> Result<Held> {
        loop {
            let (enqueued, position) = oneshot::channel();
            // The whole queue is ahead of such a candidate.
            let _ = enqueued.send(Position(1));
            let campaign = self.session.baton.election(self.name).campaign(value);
            match self.wait_for(campaign.priority(priority), position).await {
                Ok(held) => return Ok(held),
                Err(failure) => self.rejoin_after(failure).await?,
            }
        }
    }

    /// Replaces the session if the wait outlasts `failure`, and otherwise returns `failure`.
    async fn rejoin_after(&mut self, failure: Failure) -> Result<()> {
        if !self.options.outlasts(&failure, &self.session) {
            return Err(failure);
        }
        let opening = self
            .options
            .reopen(self.context, self.command, &failure, self.signals);
        self.session = opening.await?;
        Ok(())
    }

    async fn wait_for<G: From<Hold> + Into<Held> + 'static>(
        &mut self,
        mut acquire: Acquire<G>,
        mut position: oneshot::Receiver<Position>,
    ) -> Result<Held> {
        if let Some(deadline) = self.timeout.deadline() {
            acquire = acquire.deadline(deadline);
        } else if self.options.never_waits() {
            acquire = acquire.timeout(Duration::ZERO);
        }
        let mut state = self.session.state();
        let mut in_jeopardy = false;
        let subject = format!(
            "the wait queue position for {} {:?}",
            self.words.what, self.name
        );
        let mut acquiring = acquire.into_future();
        let mut is_enqueued = false;
        let mut interval = PROGRESS_INTERVAL;
        // Outside the loop, because every lease renewal would restart it there.
        let mut next_report = std::pin::pin!(tokio::time::sleep(interval));
        let mut deadlock = Box::pin(self.nested_wait().deadlock());
        let mut reported = String::new();
        loop {
            tokio::select! {
                biased;
                held = &mut acquiring => return match held {
                    Ok(held) => Ok(self.report_acquired(held.into())),
                    Err(Error::TimedOut { .. }) => {
                        let waited = self.options.timeout.unwrap_or_default();
                        let blockers = self.blockers().await.unwrap_or_default();
                        self.close().await;
                        Err(Failure::new(NOT_ACQUIRED, format!(
                            "{} {:?} was not acquired within {}{}",
                            self.words.what, self.name, go::duration(waited), blockers.text
                        )))
                    }
                    Err(Error::Lost { reason, .. }) => {
                        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, self.close()).await;
                        Err(Failure::new(NOT_ACQUIRED, format!(
                            "{} {:?} was not acquired, and the wait queue position was lost: {reason}",
                            self.words.what, self.name
                        ))
                        .transient())
                    }
                    Err(error) => {
                        let is_denied = is_denied(&error);
                        let mut failure = Failure::from(error);
                        if is_denied && is_enqueued {
                            // Closing the session would be denied too, because the key is attached to its lease.
                            failure.text.push_str(&format!(
                                "\nIf the permission for {:?} was revoked during the wait, this waiter stays \
                                 queued until its TTL of {} expires. A user with the permission can remove it sooner: see batonctl lock show {}",
                                self.name,
                                go::duration(self.session.ttl()),
                                word(self.name)
                            ));
                            return Err(failure);
                        }
                        Err(self.give_up(failure).await)
                    }
                },
                failure = &mut deadlock => {
                    drop(acquiring);
                    self.close().await;
                    return Err(failure);
                }
                Ok(()) = state.changed() => {
                    let state = *state.borrow_and_update();
                    report_renewals(self.reporter, state, &subject, &mut in_jeopardy);
                }
                Ok(ahead) = &mut position, if !is_enqueued => {
                    is_enqueued = true;
                    interval *= u32::try_from(1 + ahead.0 / WAITERS_PER_INTERVAL).unwrap_or(u32::MAX);
                    next_report.set(tokio::time::sleep(interval));
                    if ahead.0 > 0 {
                        self.report_blockers(&mut reported).await;
                    }
                }
                () = &mut next_report, if is_enqueued => {
                    self.report_blockers(&mut reported).await;
                    next_report.set(tokio::time::sleep(interval));
                }
                signal = self.signals.end() => {
                    self.reporter.report(format_args!("gave up waiting for {} {:?}", self.words.what, self.name));
                    drop(acquiring);
                    self.close().await;
                    return Err(Failure::silent(exit_code_for(signal)));
                }
            }
        }
    }

    /// Returns the result of a try, or fails with exit code 75.
    pub async fn finish_try<G: Into<Held>>(
        &self,
        tried: std::result::Result<Option<G>, Error>,
    ) -> Result<Held> {
        match tried {
            Ok(Some(guard)) => return Ok(self.report_acquired(guard.into())),
            Ok(None) => {}
            Err(error) => return Err(self.give_up(error.into()).await),
        }
        let blockers = self.blockers().await.unwrap_or_default();
        self.close().await;
        if let Some(failure) = self.nested_wait().blocked_by_ancestor().await {
            return Err(failure);
        }
        Err(Failure::new(
            NOT_ACQUIRED,
            format!(
                "{} {:?} is not available{}",
                self.words.what, self.name, blockers.text
            ),
        ))
    }

    /// Closes the session after an error.
    async fn give_up(&self, failure: Failure) -> Failure {
        if !failure.is_transient {
            self.close().await;
            return failure;
        }
        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, self.close()).await;
        if failure.code == LOST || self.options.timeout.is_none() {
            return failure;
        }
        not_acquired_in_outage(failure, self.words, self.name)
    }

    fn nested_wait(&self) -> nesting::Wait<'a> {
        nesting::Wait {
            context: self.context,
            session: self.session.id(),
            wanted: self.wanted.clone(),
            what: format!("{} {:?}", self.words.what, self.name),
        }
    }

    fn report_acquired(&self, held: Held) -> Held {
        self.reporter.report(format_args!(
            "{} {:?} with token {}",
            self.words.acquired,
            self.name,
            held.grant().token()
        ));
        held
    }

    async fn report_blockers(&self, reported: &mut String) {
        let Some(blockers) = self.blockers().await else {
            return;
        };
        let text = format!(
            "waiting for {} {:?}{}",
            self.words.what, self.name, blockers.text
        );
        if *reported != text {
            // A foreign key may block the queue forever, so report it even with `--quiet`.
            let reporter = Reporter {
                quiet: self.reporter.quiet && !blockers.is_blocked,
            };
            reporter.report(&text);
            *reported = text;
        }
    }
}
