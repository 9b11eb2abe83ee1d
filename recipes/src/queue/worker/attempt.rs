//! One run of the handler, and the work that it starts.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{sleep, timeout};
use tracing::{Instrument, Span};

use super::handler::{ActiveJob, Verdict};
use super::task::Handler;
use crate::hold::Usage;
use crate::queue::handle::Phase;
use crate::queue::time_limit::WATCH_AFTER;
use crate::session::Holder;
use crate::task::panic_message;
use crate::{Fence, LossReason, Lost, SessionId};

/// Time for the runtime to drop an aborted handler that does not block its thread.
const ABORT_TIME: Duration = Duration::from_millis(250);
/// Time after the handler's end at which the work that it has left running is logged.
const REPORT_AFTER: Duration = Duration::from_secs(10);

pub(super) struct Attempt {
    /// A task of its own, so that a handler that blocks its thread can be abandoned.
    handler: JoinHandle<Result<Verdict, String>>,
    /// The handler's task and each clone of its job have a receiver.
    has_ended: watch::Sender<bool>,
    verdict: Option<Verdict>,
    span: Span,
}

impl Attempt {
    pub(super) fn start(job: &ActiveJob, handler: Handler, span: Span) -> Self {
        let (has_ended, in_use) = watch::channel(false);
        let own = ActiveJob {
            has_ended: Some(in_use),
            ..job.clone()
        };
        // As the holder of its scope, one clone lives for as long as the handler's task.
        let holder = Arc::new(own.clone());
        let handling = async move { handler(own).await };
        let handling = job.enclosing.clone().enclose(holder, Vec::new(), handling);
        Self {
            handler: tokio::spawn(handling.instrument(span.clone())),
            has_ended,
            verdict: None,
            span,
        }
    }

    /// Waits for the handler and its work, but no longer than `stop_timeout` beyond the job's stop
    /// signal. Returns false if some of the work is still running.
    pub(super) async fn ends_in_time(&mut self, job: &ActiveJob, stop_timeout: Duration) -> bool {
        let overdue = async {
            // A short job then needs no monitor.
            sleep(WATCH_AFTER).await;
            job.stopped().await;
            sleep(stop_timeout).await;
        };
        tokio::select! {
            biased;
            () = self.run(job) => return true,
            () = overdue => {}
        }
        self.handler.abort();
        self.has_ended.send_replace(true);
        timeout(ABORT_TIME, self.ended()).await.is_ok()
    }

    async fn run(&mut self, job: &ActiveJob) {
        let handled = (&mut self.handler).await;
        self.verdict = Some(self.span.in_scope(|| verdict(job, handled)));
        if self.has_ended.is_closed() {
            return;
        }
        self.has_ended.send_replace(true);
        if timeout(REPORT_AFTER, self.ended()).await.is_err() {
            tracing::warn!(
                queue = job.queue(), job = %job.id(),
                "the handler has ended, but its outcome waits until every clone of the job is dropped"
            );
            self.ended().await;
        }
    }

    /// Resolves when the handler and all clones of its job are gone.
    pub(super) async fn ended(&self) {
        self.has_ended.closed().await;
    }

    /// A handler that was blocked when it was aborted may still have returned a verdict.
    pub(super) async fn verdict(self, job: &ActiveJob) -> Verdict {
        match self.verdict {
            Some(verdict) => verdict,
            None => verdict(job, self.handler.await),
        }
    }
}

impl Holder for ActiveJob {
    fn session_id(&self) -> SessionId {
        self.job.claim.queue.inner.session.id()
    }

    fn fences(&self) -> &[Fence] {
        std::slice::from_ref(self.job.fence())
    }

    fn loss(&self) -> Option<LossReason> {
        self.job.loss().or_else(|| self.job.period.loss())
    }

    fn lost(&self) -> Lost {
        self.job.lost()
    }

    fn remaining(&self) -> Duration {
        self.job.remaining()
    }

    fn usage(&self) -> Option<Usage> {
        Some(Arc::new(self.clone()))
    }
}

fn verdict(job: &ActiveJob, handled: Result<Result<Verdict, String>, JoinError>) -> Verdict {
    let reason = match handled.map_err(JoinError::try_into_panic) {
        Ok(Ok(verdict)) => return verdict,
        // The error most likely says that the handler was interrupted.
        Ok(Err(_)) if job.phase() == Phase::Stopping => return Verdict::Release,
        Ok(Err(reason)) => reason,
        Err(Ok(panic)) => format!("the handler panicked: {}", panic_message(&*panic)),
        // The handler was aborted.
        Err(Err(_)) => return Verdict::Release,
    };
    let (queue, attempt) = (job.queue(), job.attempt());
    tracing::warn!(queue, job = %job.id(), attempt, error = reason, "the job's handler failed");
    Verdict::Fail(reason)
}
