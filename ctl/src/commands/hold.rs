//! Code shared by `lock`, `semaphore` and `elect`: opening a session, waiting, supervising the hold and releasing it.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use baton_client::{Get, Refusal};
use baton_recipes::{
    Acquire, Election, Error, Grant, Hold, Leadership, LockInfo, LossReason, MultiGuard,
    MutexGuard, Permit, Position, ReadGuard, Semaphore, Session, SessionId, Waiter,
};
use clap::Args;
use futures_util::StreamExt;
use rustix::process::Signal;
use tokio::sync::oneshot;

use super::stray;
use crate::context::Context;
use crate::error::{Failure, LOST, NOT_OBTAINED, Result};
use crate::go;
use crate::go::rounded;
use crate::output::{Reply, on_one_line, word};
use crate::signals::Signals;
use crate::supervise::{self, Exit, Reporter, Task, report_renewals};
use crate::supervisor::HoldKind;

/// Minimum time allowed for the server's first response, however short `--timeout` is.
const ANSWER_TIME_MIN: Duration = Duration::from_secs(1);

/// Options shared by all commands that acquire and hold something.
#[derive(Args, Debug)]
pub struct Options {
    /// Lease TTL, after which an unrenewed hold is released: seconds, or a duration such as 1m30s. The server enforces
    /// a minimum (2s by default)
    #[arg(long, default_value = "10", value_name = "TIME", value_parser = seconds)]
    pub ttl: Duration,
    /// Give up waiting after this long and exit with code 75
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub timeout: Option<Duration>,
    /// Time between SIGTERM and SIGKILL when the command must be stopped [default: a quarter of the TTL, at most 5s]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub grace: Option<Duration>,
    /// Label that identifies this session to other clients [default: user, host, PID and command]
    #[arg(long)]
    pub label: Option<String>,
    /// Let the command read from the terminal; its child processes are then not stopped with it
    #[arg(long)]
    pub foreground: bool,
    /// Keep the command's background processes running after it exits
    #[arg(long)]
    pub leave: bool,
    /// Print errors only
    #[arg(short, long)]
    pub quiet: bool,
}

impl Options {
    /// Opens a session with this TTL and label, and reports if the server raised the TTL.
    pub async fn open(
        &self,
        context: &Context,
        command: &[OsString],
    ) -> std::result::Result<Session, Error> {
        let label = self.label.clone().unwrap_or_else(|| label(command));
        let session = Session::builder(&context.client).ttl(self.ttl).label(label);
        let session = session.open().await?;
        if session.ttl() > self.ttl {
            let story = Reporter { quiet: self.quiet };
            story.tell(format_args!(
                "the server has rounded --ttl={} up to {}",
                go::duration(self.ttl),
                go::duration(session.ttl())
            ));
        }
        Ok(session)
    }

    /// Whether `--timeout` is 0, which is equivalent to `--try`.
    pub fn never_waits(&self) -> bool {
        self.timeout == Some(Duration::ZERO)
    }

    /// Returns the time between SIGTERM and SIGKILL, given how long the session is safe without renewals.
    pub fn grace_of(&self, safe: Duration) -> Result<Duration> {
        let Some(grace) = self.grace else {
            return Ok((safe / 4).min(DEFAULT_GRACE_MAX));
        };
        if grace > safe / 2 {
            return Err(Failure::arguments(format!(
                "--grace={} leaves too little of the TTL, of which {} can be used for it: raise --ttl",
                go::duration(grace),
                go::duration(rounded(safe / 2))
            )));
        }
        Ok(grace)
    }
}

/// Parses a number of seconds, as etcdctl does, or a Go duration.
pub fn seconds(text: &str) -> std::result::Result<Duration, String> {
    let is_number = text.bytes().all(|it| it.is_ascii_digit() || it == b'.');
    let seconds = text.parse().ok().filter(|_| is_number);
    match seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()) {
        Some(seconds) => Ok(seconds),
        None => go::parse_duration(text)
            .map_err(|error| format!("{error}: give it as seconds, or as in 500ms, 1m30s, 2h")),
    }
}

/// The guard of any kind of hold.
pub enum Held {
    Lock(MutexGuard),
    Locks(MultiGuard),
    Read(ReadGuard),
    Permit(Permit),
    Lead(Leadership),
}

impl Held {
    pub fn grant(&self) -> &Grant {
        match self {
            Self::Lock(guard) => guard.grant(),
            Self::Locks(guard) => guard.grant(),
            Self::Read(guard) => guard.grant(),
            Self::Permit(permit) => permit.grant(),
            Self::Lead(leadership) => leadership.grant(),
        }
    }

    async fn release(self) -> std::result::Result<i64, Error> {
        match self {
            Self::Lock(guard) => guard.release().await,
            Self::Locks(guard) => guard.release().await,
            Self::Read(guard) => guard.release().await,
            Self::Permit(permit) => permit.release().await,
            Self::Lead(leadership) => leadership.resign().await,
        }
    }
}

macro_rules! held_from {
    ($($kind:ident($guard:ty)),*) => {
        $(impl From<$guard> for Held {
            fn from(guard: $guard) -> Self {
                Self::$kind(guard)
            }
        })*
    };
}

held_from!(
    Lock(MutexGuard),
    Locks(MultiGuard),
    Read(ReadGuard),
    Permit(Permit),
    Lead(Leadership)
);

/// The wording of a command's messages.
#[derive(Clone, Copy, Debug)]
pub struct Words {
    /// `the lock` or `the leadership of`.
    pub what: &'static str,
    /// `acquired the lock` or `elected leader of`.
    pub got: &'static str,
    /// `released the lock` or `resigned from`.
    pub gave_up: &'static str,
    /// The kind of hold, for the supervisor's messages.
    pub under: HoldKind,
}

/// A description of the holders and waiters ahead.
#[derive(Debug, Default)]
pub struct Front {
    /// The suffix to append to a message.
    pub text: String,
    /// Whether a foreign key is among them.
    is_blocked: bool,
}

/// The session and settings of one acquisition.
pub struct Holding<'a> {
    pub context: &'a Context,
    pub options: &'a Options,
    pub name: &'a str,
    pub words: Words,
    pub session: Session,
    /// Set when waiting for permits instead of a lock.
    pub semaphore: Option<Semaphore>,
    /// Whether to release on request (`--yield`).
    pub yields: bool,
    pub story: Reporter,
    /// Registered from the start, so that no signal is missed between two steps.
    signals: &'a mut Signals,
    grace: Duration,
}

fn is_denied(error: &Error) -> bool {
    let Error::Client(error) = error else {
        return false;
    };
    error.refusal().is_some_and(Refusal::is_permission_denied)
}

/// Explains a denied session: permission on a lock's keys does not cover the session's own key.
fn why_no_session(error: Error, options: &Options) -> Failure {
    let is_denied = is_denied(&error);
    let mut failure = Failure::from(error);
    if failure.is_passing && options.timeout.is_some() {
        failure.code = NOT_OBTAINED;
    }
    if is_denied {
        failure.text.push_str(
            ": besides the keys of the lock, a user needs those of its session. Grant both with \
             `batonctl role grant-recipe ROLE KIND NAME`",
        );
    }
    failure
}

impl<'a> Holding<'a> {
    /// Opens a session, unless a signal comes first.
    pub async fn open(
        context: &'a Context,
        options: &'a Options,
        name: &'a str,
        words: Words,
        command: &[OsString],
        signals: &'a mut Signals,
    ) -> Result<Self> {
        let session = options.open(context, command);
        let limit = options.timeout.map(|timeout| timeout.max(ANSWER_TIME_MIN));
        let opening = async {
            match limit {
                Some(limit) => tokio::time::timeout(limit, session).await,
                None => Ok(session.await),
            }
        };
        let session = tokio::select! {
            session = opening => match session {
                Ok(session) => session.map_err(|error| why_no_session(error, options))?,
                Err(_) => return Err(Failure::new(NOT_OBTAINED, format!(
                    "{} {name:?} was not obtained within {}: no server has answered",
                    words.what,
                    go::duration(limit.unwrap_or_default()),
                ))),
            },
            signal = signals.end() => return Err(Failure::silent(code_of(signal))),
        };
        let grace = match options.grace_of(session.remaining()) {
            Ok(grace) => grace,
            Err(failure) => {
                let _ = session.close().await;
                return Err(failure);
            }
        };
        Ok(Self {
            context,
            options,
            name,
            words,
            session,
            semaphore: None,
            yields: false,
            story: Reporter {
                quiet: options.quiet,
            },
            signals,
            grace,
        })
    }

    /// Waits in the queue and reports progress.
    pub async fn wait<G>(&mut self, acquire: Acquire<G>) -> Result<Held>
    where
        G: From<Hold> + Into<Held> + 'static,
    {
        let (enqueued, position) = oneshot::channel();
        let mut acquire = acquire.on_enqueued(move |position| {
            let _ = enqueued.send(position);
        });
        if let Some(timeout) = self.options.timeout {
            acquire = acquire.timeout(timeout);
        }
        self.wait_for(acquire.into_future(), position).await
    }

    /// Waits as a candidate with a priority, outside the queue, and reports progress.
    pub async fn wait_beside<G: Into<Held>>(
        &mut self,
        acquiring: impl Future<Output = std::result::Result<G, Error>>,
    ) -> Result<Held> {
        let (enqueued, position) = oneshot::channel();
        // The whole queue is ahead of such a candidate.
        let _ = enqueued.send(Position(1));
        let Some(limit) = self.options.timeout else {
            return self.wait_for(acquiring, position).await;
        };
        let limited = async {
            let acquired = tokio::time::timeout(limit, acquiring).await;
            acquired.unwrap_or(Err(Error::TimedOut(limit)))
        };
        self.wait_for(limited, position).await
    }

    async fn wait_for<G: Into<Held>>(
        &mut self,
        acquiring: impl Future<Output = std::result::Result<G, Error>>,
        mut position: oneshot::Receiver<Position>,
    ) -> Result<Held> {
        let mut state = self.session.state();
        let mut in_jeopardy = false;
        let place = format!("the place in line for {} {:?}", self.words.what, self.name);
        let mut acquiring = std::pin::pin!(acquiring);
        let mut in_line = false;
        let mut told = String::new();
        loop {
            tokio::select! {
                biased;
                held = &mut acquiring => return match held {
                    Ok(held) => Ok(self.tell_of(held.into())),
                    Err(Error::TimedOut(waited)) => {
                        let front = self.front().await.unwrap_or_default();
                        self.close().await;
                        Err(Failure::new(NOT_OBTAINED, format!(
                            "{} {:?} was not obtained within {}{}",
                            self.words.what, self.name, go::duration(waited), front.text
                        )))
                    }
                    Err(Error::Lost(reason)) => {
                        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, self.close()).await;
                        Err(Failure::new(NOT_OBTAINED, format!(
                            "{} {:?} was not obtained, and the place in line is lost: {reason}",
                            self.words.what, self.name
                        ))
                        .passing())
                    }
                    Err(error) => {
                        let is_denied = is_denied(&error);
                        let mut failure = Failure::from(error);
                        if is_denied && in_line {
                            // Closing the session would be denied too, because the key is attached to its lease.
                            failure.text.push_str(&format!(
                                ": the permission for {:?} was revoked, so the place in line stays until its TTL of {} is \
                                 over. To let others pass it now, somebody with the permission can remove it: see batonctl \
                                 lock show {}",
                                self.name,
                                go::duration(self.session.ttl()),
                                word(self.name)
                            ));
                        } else {
                            self.close().await;
                        }
                        Err(failure)
                    }
                },
                Ok(()) = state.changed() => {
                    let state = *state.borrow_and_update();
                    report_renewals(self.story, state, &place, &mut in_jeopardy);
                }
                Ok(ahead) = &mut position, if !in_line => {
                    in_line = true;
                    if ahead.0 > 0 {
                        self.tell_of_line(&mut told).await;
                    }
                }
                () = tokio::time::sleep(PROGRESS_INTERVAL), if !told.is_empty() => self.tell_of_line(&mut told).await,
                signal = self.signals.end() => {
                    self.story.tell(format_args!("gave up waiting for {} {:?}", self.words.what, self.name));
                    self.close().await;
                    return Err(Failure::silent(code_of(signal)));
                }
            }
        }
    }

    /// Returns the result of a try, or fails with exit code 75.
    pub async fn take<G: Into<Held>>(
        &self,
        tried: std::result::Result<Option<G>, Error>,
    ) -> Result<Held> {
        if let Ok(Some(guard)) = tried {
            return Ok(self.tell_of(guard.into()));
        }
        let front = self.front().await.unwrap_or_default();
        self.close().await;
        tried?;
        Err(Failure::new(
            NOT_OBTAINED,
            format!(
                "{} {:?} is not free{}",
                self.words.what, self.name, front.text
            ),
        ))
    }

    fn tell_of(&self, held: Held) -> Held {
        self.story.tell(format_args!(
            "{} {:?} with token {}",
            self.words.got,
            self.name,
            held.grant().token()
        ));
        held
    }

    async fn tell_of_line(&self, told: &mut String) {
        let Some(front) = self.front().await else {
            return;
        };
        let text = format!(
            "waiting for {} {:?}{}",
            self.words.what, self.name, front.text
        );
        if *told != text {
            // A foreign key may block the queue forever, so report it even with `--quiet`.
            let story = Reporter {
                quiet: self.story.quiet && !front.is_blocked,
            };
            story.tell(&text);
            *told = text;
        }
    }

    /// Describes the holders and waiters ahead, if any.
    pub async fn front(&self) -> Option<Front> {
        // Diagnostics must not delay the acquisition.
        tokio::time::timeout(DIAGNOSTICS_TIMEOUT, self.look())
            .await
            .ok()?
    }

    async fn look(&self) -> Option<Front> {
        if let Some(semaphore) = &self.semaphore {
            let line = semaphore.inspect().await.ok()?;
            let taken: u32 = line.holders.iter().map(|holder| holder.permits).sum();
            let holder = line.holders.first()?;
            let who = match on_one_line(&holder.label) {
                label if label.is_empty() => format!("session {}", holder.session),
                label => label,
            };
            let others = match line.holders.len() {
                1 => String::new(),
                count => format!(" and {} more", count - 1),
            };
            let text = format!(
                ": {taken} of {} permits are taken by {who}{others}",
                line.limit
            );
            return Some(Front {
                text,
                is_blocked: false,
            });
        }
        let line = LockInfo::read(&self.context.client, &self.name.into()).await;
        let line = line.ok()?;
        let front: Vec<&Waiter> = line.in_front_of(self.session.id()).collect();
        let [holder, between @ ..] = &front[..] else {
            return None;
        };
        let mut parts = Vec::new();
        if holder.session.is_some() {
            let between = match between.len() {
                0 => String::new(),
                1 => ", 1 other ahead of us".to_owned(),
                count => format!(", {count} others ahead of us"),
            };
            parts.push(format!(
                "held by {} (token {}){between}",
                who(holder),
                holder.token
            ));
        }
        let stray = front.iter().find(|waiter| waiter.session.is_none());
        if let Some(stray) = stray {
            parts.push(stray::about(self.context, self.name, stray).await);
        }
        Some(Front {
            text: format!(": {}", parts.join("; ")),
            is_blocked: stray.is_some(),
        })
    }

    /// Runs the command or, without one, prints the key and waits for a signal. Then releases the hold.
    pub async fn use_it(
        self,
        held: Held,
        command: &[OsString],
        environment: Vec<(&'static str, String)>,
    ) -> Result<()> {
        if command.is_empty() {
            if let Err(failure) = self.print_key(&held).await {
                self.release(held).await;
                return Err(failure);
            }
            return self.until_signal(held).await;
        }
        let what = format!("{} {:?}", self.words.what, self.name);
        let mut request = None;
        let asked = self.asked(held.grant().clone());
        let task = Task {
            command,
            environment,
            grace: self.grace,
            time_limit: None,
            foreground: self.options.foreground,
            leave: self.options.leave,
            stdin: None,
            stdout: None,
            what: what.clone(),
            under: self.words.under,
            asked: Box::pin(async { request = Some(asked.await) }),
        };
        let lost = held.grant().lost();
        let end = supervise::run(&self.session, lost, task, self.story, self.signals).await;
        match end {
            Ok(Exit::ByItself(code)) => {
                self.release(held).await;
                if code == 0 {
                    Ok(())
                } else {
                    Err(Failure::silent(code))
                }
            }
            Ok(Exit::Stopped(None)) if let Some(request) = request => {
                let given = self.give(held, request).await;
                Err(Failure::new(
                    LOST,
                    format!("{given}; the command was stopped"),
                ))
            }
            Ok(Exit::Stopped(reason)) => {
                self.release_quietly(held).await;
                Err(Failure::new(
                    LOST,
                    format!("lost {what}: {}; the command was stopped", why(reason)),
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
        let mut asked = Box::pin(self.asked(held.grant().clone()));
        loop {
            tokio::select! {
                biased;
                reason = &mut lost => {
                    self.release_quietly(held).await;
                    return Err(Failure::error(format!("session expired: {reason}")));
                }
                request = &mut asked => return Err(Failure::new(LOST, self.give(held, request).await)),
                Ok(()) = state.changed() => {
                    let state = *state.borrow_and_update();
                    report_renewals(self.story, state, &what, &mut in_jeopardy);
                }
                _ = self.signals.end() => {
                    self.release(held).await;
                    return Ok(());
                }
            }
        }
    }

    /// Reports release requests, and resolves with the first one to act on.
    fn asked(&self, grant: Grant) -> impl Future<Output = Request> + Send + use<> {
        let Self { words, story, .. } = *self;
        let (session, name) = (self.session.clone(), self.name.to_owned());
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
                    .filter(|_| words.under == HoldKind::Lead);
                if let Some(successor) = successor {
                    if can_succeed(&session.election(&*name), successor).await {
                        return Request::HandOver(successor);
                    }
                    continue;
                }
                let why = match request.is_empty() {
                    true => String::new(),
                    false => format!(": {request}"),
                };
                story.tell(format_args!("somebody asks for {what}{why}"));
                if yields {
                    return Request::Release;
                }
            }
            std::future::pending().await
        }
    }

    /// Releases or hands over as requested, and returns the message to print.
    async fn give(self, held: Held, request: Request) -> String {
        let what = format!("{} {:?}", self.words.what, self.name);
        if let (Request::HandOver(to), Held::Lead(leadership)) = (request, &held) {
            let limit = self.context.flags.command_timeout;
            let handed = tokio::time::timeout(limit, leadership.hand_over(to)).await;
            if matches!(handed, Ok(Ok(_))) {
                self.close().await;
                return format!("handed {what} over to session {to}");
            }
        }
        self.release(held).await;
        format!("gave up {what}, since somebody asked for it")
    }

    async fn release(self, held: Held) {
        let sooner = match self.semaphore {
            Some(_) => format!("lease revoke {}", self.session.id()),
            None => format!(
                "lock release {} --token={}",
                word(self.name),
                held.grant().token()
            ),
        };
        let limit = self.context.flags.command_timeout;
        if let Ok(Ok(_)) = tokio::time::timeout(limit, held.release()).await {
            self.story
                .tell(format_args!("{} {:?}", self.words.gave_up, self.name));
            self.close().await;
        } else {
            self.story.tell(format_args!(
                "the server has not confirmed that {} {:?} is released. That happens after the TTL of {} at the latest, and \
                 sooner with: batonctl {sooner}",
                self.words.what,
                self.name,
                go::duration(self.session.ttl())
            ));
            let _ = tokio::time::timeout(CLEANUP_TIMEOUT, self.close()).await;
        }
    }

    /// Best-effort release: the hold may be gone and the server unreachable.
    async fn release_quietly(self, held: Held) {
        let gone = async {
            let _ = held.release().await;
            let _ = self.session.clone().close().await;
        };
        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, gone).await;
    }

    async fn close(&self) {
        let limit = self.context.flags.command_timeout;
        let _ = tokio::time::timeout(limit, self.session.clone().close()).await;
    }
}

/// Whether a handover to this candidate can succeed. Otherwise the leader keeps its command running.
async fn can_succeed(election: &Election, successor: SessionId) -> bool {
    let (line, waiting) = tokio::join!(election.candidates(), election.successors());
    let (Ok(line), Ok(waiting)) = (line, waiting) else {
        return false;
    };
    let mut waiting = waiting.iter();
    line.len() == 1 && waiting.any(|candidate| candidate.session == successor)
}

/// Runs a request in a temporary session.
pub async fn with_session<T>(
    context: &Context,
    ask: impl AsyncFnOnce(&Session) -> std::result::Result<T, Error>,
) -> Result<T> {
    let session = Session::open(&context.client, SHORT).await?;
    let answer = ask(&session).await;
    close(context, session).await;
    Ok(answer?)
}

/// Awaits `waiting`. On timeout, fails with exit code 75 and the message "`failed` within `limit`".
pub async fn within<T, E: Into<Failure>>(
    limit: Option<Duration>,
    waiting: impl Future<Output = std::result::Result<T, E>>,
    failed: &str,
) -> Result<T> {
    let Some(limit) = limit else {
        return waiting.await.map_err(Into::into);
    };
    match tokio::time::timeout(limit, waiting).await {
        Ok(done) => done.map_err(Into::into),
        Err(_) => Err(Failure::new(
            NOT_OBTAINED,
            format!("{failed} within {}", go::duration(limit)),
        )),
    }
}

/// Closes a session. If the server does not respond, the lease expires.
pub async fn close(context: &Context, session: Session) {
    let _ = tokio::time::timeout(context.flags.command_timeout, session.close()).await;
}

/// The TTL of a session that holds nothing.
pub const SHORT: Duration = Duration::from_secs(10);
/// A request from another client to the holder.
#[derive(Clone, Copy, Debug)]
enum Request {
    Release,
    HandOver(SessionId),
}

/// Prefix of a release request that asks for a handover, followed by the successor's session. Other programs may honor it, too.
pub const HAND_OVER: &str = "hand over to session ";
/// Delay before a holder watches for release requests.
const LISTEN_DELAY: Duration = Duration::from_secs(1);
/// Upper bound on the default grace period.
const DEFAULT_GRACE_MAX: Duration = Duration::from_secs(5);
/// Timeout for cleanup after the server has already failed to respond.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for reads that only feed messages. The message is dropped if it elapses, so it must outlast a busy server.
const DIAGNOSTICS_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between progress reports while waiting.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The exit code of a process that ended because of a signal.
pub fn code_of(signal: Signal) -> u8 {
    u8::try_from(128 + signal.as_raw()).unwrap_or(255)
}

/// Describes why a command was stopped.
pub fn why(reason: Option<LossReason>) -> String {
    reason.map_or_else(
        || "no renewal was answered in time".to_owned(),
        |reason| reason.to_string(),
    )
}

/// Describes a holder or waiter.
pub fn who(waiter: &Waiter) -> String {
    match (on_one_line(&waiter.label), waiter.session) {
        (label, None) if label.is_empty() => format!("no session: the key {:?}", waiter.key),
        (label, None) => format!("{label}: the key {:?}", waiter.key),
        (label, Some(session)) if label.is_empty() => format!("session {session}"),
        (label, Some(_)) => label,
    }
}

/// Returns the default session label, such as `alice@web1 pid 4711: ./report.sh`.
fn label(command: &[OsString]) -> String {
    let user = ["USER", "LOGNAME"]
        .iter()
        .find_map(|name| std::env::var(name).ok())
        .unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    let system = rustix::system::uname();
    let host = system.nodename().to_string_lossy();
    let mut label = format!("{user}@{host} pid {}", std::process::id());
    if !command.is_empty() {
        let words: Vec<_> = command
            .iter()
            .map(|word| String::from_utf8_lossy(word.as_bytes()))
            .collect();
        let words = words.join(" ");
        let shown: String = words.chars().take(60).collect();
        let more = if shown.len() < words.len() { "…" } else { "" };
        label = format!("{label}: {shown}{more}");
    }
    label
}
