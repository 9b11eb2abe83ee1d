//! Keeps a hold until its command exits, a signal arrives, it is lost, or another client requests it.

use std::ffi::OsString;
use std::time::Duration;

use baton_client::Get;
use baton_recipes::{Election, Grant, SessionId};
use futures_util::StreamExt;

use super::{HAND_OVER, Held, Holding, nesting};
use crate::arguments::Program;
use crate::error::{Failure, LOST, Result};
use crate::output::{Reply, on_one_line};
use crate::supervise::{self, Exit, Task, describe_loss, report_renewals};
use crate::supervisor::HoldKind;
use crate::terminal;

/// Delay before a holder watches for release requests.
const LISTEN_DELAY: Duration = Duration::from_secs(1);

/// A request from another client to the holder.
#[derive(Clone, Copy, Debug)]
enum Request {
    Release,
    HandOver(SessionId),
}

impl Holding<'_> {
    /// Runs the command or, without one, prints the key and waits for a signal. Then releases the hold.
    pub async fn run_and_release(
        self,
        held: Held,
        command: &[OsString],
        mut environment: Vec<(&'static str, String)>,
    ) -> Result<()> {
        if command.is_empty() {
            if let Err(failure) = self.print_key(&held).await {
                self.release(held).await;
                return Err(failure);
            }
            return self.until_signal(held).await;
        }
        let what = format!("{} {:?}", self.words.what, self.name);
        environment.push(nesting::variable(held.grant()));
        let mut request = None;
        let requested = self.requested(held.grant().clone());
        // etcdctl has no --foreground, and its commands can prompt.
        let may_prompt = Program::current() == Program::Etcdctl && terminal::exists();
        let task = Task {
            command,
            environment,
            grace: self.grace,
            time_limit: None,
            foreground: self.options.foreground || may_prompt,
            leave: self.options.leave,
            stdin: None,
            stdout: None,
            stderr_tail: None,
            what: what.clone(),
            kind: self.words.kind,
            requested: Box::pin(async { request = Some(requested.await) }),
        };
        let lost = held.grant().lost();
        let end = supervise::run(&self.session, lost, task, self.reporter, self.signals).await;
        match end {
            Ok(Exit::Completed(code)) => {
                self.release(held).await;
                if code == 0 {
                    Ok(())
                } else {
                    Err(Failure::silent(code))
                }
            }
            Ok(Exit::Stopped(None)) if let Some(request) = request => {
                let message = self.yield_hold(held, request).await;
                Err(Failure::new(
                    LOST,
                    format!("{message}; the command was stopped"),
                ))
            }
            Ok(Exit::Stopped(reason)) => {
                self.release_quietly(held).await;
                Err(Failure::new(
                    LOST,
                    format!(
                        "lost {what}: {}; the command was stopped",
                        describe_loss(reason)
                    ),
                ))
            }
            Err(failure) => {
                self.release(held).await;
                Err(failure)
            }
        }
    }

    async fn print_key(&self, held: &Held) -> Result<()> {
        let key = Get::key(&held.grant().fence().key);
        let found = self.context.client.get(key).await?;
        self.context.output.print(&Reply::Get(&found))
    }

    async fn until_signal(self, held: Held) -> Result<()> {
        let mut state = self.session.state();
        let mut lost = held.grant().lost();
        let mut in_jeopardy = false;
        let what = format!("{} {:?}", self.words.what, self.name);
        let mut requested = Box::pin(self.requested(held.grant().clone()));
        loop {
            tokio::select! {
                biased;
                reason = &mut lost => {
                    drop(requested);
                    self.release_quietly(held).await;
                    return Err(Failure::error(format!("session expired: {reason}")));
                }
                request = &mut requested => return Err(Failure::new(LOST, self.yield_hold(held, request).await)),
                Ok(()) = state.changed() => {
                    let state = *state.borrow_and_update();
                    report_renewals(self.reporter, state, &what, &mut in_jeopardy);
                }
                _ = self.signals.end() => {
                    drop(requested);
                    self.release(held).await;
                    return Ok(());
                }
            }
        }
    }

    /// Reports release requests, and resolves with the first one to act on. The future owns `grant`,
    /// so it delays the release until it has completed or is dropped.
    fn requested(&self, grant: Grant) -> impl Future<Output = Request> + Send + use<> {
        let Self {
            words, reporter, ..
        } = *self;
        let (baton, name) = (self.session.baton.clone(), self.name.to_owned());
        let yields = self.yields;
        async move {
            // Earlier requests are still seen. The delay only saves short commands two RPCs.
            tokio::time::sleep(LISTEN_DELAY).await;
            let what = format!("{} {name:?}", words.what);
            let mut requests = grant.revocations();
            while let Some(request) = requests.next().await {
                let request = on_one_line(&request);
                let successor = request
                    .strip_prefix(HAND_OVER)
                    .and_then(|session| session.parse::<SessionId>().ok())
                    .filter(|_| words.kind == HoldKind::Lead);
                if let Some(successor) = successor {
                    if can_succeed(&baton.election(&*name), successor).await {
                        return Request::HandOver(successor);
                    }
                    continue;
                }
                let suffix = match request.is_empty() {
                    true => String::new(),
                    false => format!(": {request}"),
                };
                reporter.report(format_args!(
                    "another client requested the release of {what}{suffix}"
                ));
                if yields {
                    return Request::Release;
                }
            }
            std::future::pending().await
        }
    }

    /// Releases or hands over as requested, and returns the message to print.
    async fn yield_hold(self, held: Held, request: Request) -> String {
        let what = format!("{} {:?}", self.words.what, self.name);
        if let (Request::HandOver(to), Held::Lead(leadership)) = (request, &held) {
            let limit = self.context.flags.command_timeout;
            let handed = tokio::time::timeout(limit, leadership.hand_over(to)).await;
            if matches!(handed, Ok(Ok(_))) {
                drop(held);
                self.close().await;
                return format!("handed {what} over to session {to}");
            }
        }
        self.release(held).await;
        format!("released {what} at another client's request")
    }
}

/// Whether a handover to this candidate can succeed. Otherwise the leader keeps its command running.
async fn can_succeed(election: &Election, successor: SessionId) -> bool {
    let (queue, waiting) = tokio::join!(election.candidates(), election.successors());
    let (Ok(queue), Ok(waiting)) = (queue, waiting) else {
        return false;
    };
    let mut waiting = waiting.iter();
    queue.len() == 1 && waiting.any(|candidate| candidate.session == successor)
}
