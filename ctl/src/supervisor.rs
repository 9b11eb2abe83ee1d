//! The supervisor process between `batonctl` and a command that runs under a lock. It stops the command before the lock can
//! be lost, whatever happens to `batonctl`.
//!
//! ```text
//!   batonctl                     renews the session, and reports until when the lock is guaranteed
//!      |  socket: deadlines, signals to forward           ^ the command's PID and exit status
//!   supervisor                   own process group, so that terminal job control does not stop it
//!      |  re-executes itself as `__exec`, which sets a parent death signal and execs the command
//!   command                      own process group, which receives the signals
//! ```
//!
//! On Linux, the supervisor adopts the command's orphans. When the command has exited, it also
//! stops the descendants that have left the process group.
//!
//! With `--foreground` the command stays in the group of `batonctl` so that it can read from the terminal. Its descendants
//! are then stopped one by one, only on Linux and only by the supervisor, and they may keep running if the command exits by itself.
//!
//! | Failure | Effect on the command |
//! | --- | --- |
//! | Renewals fail | SIGTERM, then SIGKILL, both before the server can grant the lock to another client |
//! | `batonctl` is stopped (SIGSTOP) | The same, because the deadline is no longer extended |
//! | `batonctl` is killed | The socket closes: SIGTERM at once, SIGKILL at the last deadline |
//! | The supervisor is killed | SIGKILL to its group from `batonctl`, and on Linux also to its process from the kernel |
//! | Both processes are killed | On Linux, SIGKILL from the kernel. macOS has no parent death signal, so the command runs on |
//! | The supervisor is stopped | When the lock is lost, SIGKILL from `batonctl`, which also resumes the supervisor |
//! | The machine, or both processes, are stopped | SIGKILL once the supervisor resumes. Only fencing rejects its writes until then |

use std::ffi::{OsStr, OsString};
use std::io::{IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream as Socket;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, send, sendmsg,
};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};

use crate::go::rounded;
use crate::output::{flush_stderr, print_stderr, queue_stderr};
use crate::platform::{adopt_orphans, die_with_parent, this_program};
use crate::process_set::ProcessSet;
use crate::signals::{Signals, is_termination};
use crate::stderr_tail::{StderrTail, TAIL_BYTES_MAX};

/// First argument of a supervisor process. Its options and the command follow.
pub const GUARD: &str = "__guard";
/// First argument of the process that execs the command.
const EXEC: &str = "__exec";

/// Poll interval for the exit of the command's leftover processes.
const LEFTOVER_POLL: Duration = Duration::from_millis(20);

/// The shell's exit codes for a command that is missing or not executable.
pub const NOT_FOUND: u8 = 127;
const NOT_EXECUTABLE: u8 = 126;

/// Reads a clock that all local processes share and that keeps running during suspend.
pub fn now() -> Duration {
    baton_client::platform::uptime()
}

/// The time until which the command may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    /// When to send SIGTERM.
    pub terminate: Duration,
    /// When to send SIGKILL.
    pub kill: Duration,
    pub cause: Cause,
}

/// The reason for a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The hold is lost, or may be lost after the deadline.
    Loss,
    /// The command timed out.
    TimeLimit,
    /// Another client has requested the hold.
    Requested,
}

impl Cause {
    const ALL: [Self; 3] = [Self::Loss, Self::TimeLimit, Self::Requested];

    fn letter(self) -> u8 {
        match self {
            Self::Loss => b'u',
            Self::TimeLimit => b't',
            Self::Requested => b'a',
        }
    }

    fn of(letter: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| cause.letter() == letter)
    }
}

/// The kind of hold that a command runs under.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldKind {
    Lock,
    Permits,
    Lead,
    Job,
    Run,
    Turn,
    Shard,
}

impl HoldKind {
    const ALL: [Self; 7] = [
        Self::Lock,
        Self::Permits,
        Self::Lead,
        Self::Job,
        Self::Run,
        Self::Turn,
        Self::Shard,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Lock => "lock",
            Self::Permits => "permits",
            Self::Lead => "lead",
            Self::Job => "job",
            Self::Run => "run",
            Self::Turn => "turn",
            Self::Shard => "shard",
        }
    }
}

/// A message from `batonctl` to the supervisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Directive {
    /// Sets a new deadline.
    Until(Deadline),
    /// Forwards a signal to the command.
    Signal(i32),
    /// Kills the command, because the lock is already lost.
    Kill,
}

/// A message from the supervisor to `batonctl`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    /// The command started with this process ID and process group.
    Started(Pid),
    /// The command was suspended, e.g. by Ctrl-Z.
    Suspended,
    /// The command exited. Only the end of a job's standard error follows, without frames.
    Ended {
        /// The exit code, or 128 plus the signal number.
        code: u8,
        /// Set if the supervisor stopped the command.
        stopped_for: Option<Cause>,
    },
}

/// Size of a frame: a type byte and two 64-bit numbers.
const FRAME: usize = 17;

fn frame(kind: u8, first: u64, second: u64) -> [u8; FRAME] {
    let mut frame = [kind; FRAME];
    frame[1..9].copy_from_slice(&first.to_le_bytes());
    frame[9..].copy_from_slice(&second.to_le_bytes());
    frame
}

fn parts(frame: &[u8; FRAME]) -> (u8, u64, u64) {
    let number = |at: usize| {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&frame[at..at + 8]);
        u64::from_le_bytes(bytes)
    };
    (frame[0], number(1), number(9))
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

impl Directive {
    fn encode(self) -> [u8; FRAME] {
        match self {
            Self::Until(until) => {
                let kind = until.cause.letter();
                frame(kind, nanos(until.terminate), nanos(until.kill))
            }
            Self::Signal(signal) => frame(b's', signal.unsigned_abs().into(), 0),
            Self::Kill => frame(b'k', 0, 0),
        }
    }

    fn decode(bytes: &[u8; FRAME]) -> Option<Self> {
        match parts(bytes) {
            (b's', signal, _) => i32::try_from(signal).ok().map(Self::Signal),
            (b'k', ..) => Some(Self::Kill),
            (kind, terminate, kill) => Some(Self::Until(Deadline {
                terminate: Duration::from_nanos(terminate),
                kill: Duration::from_nanos(kill),
                cause: Cause::of(kind)?,
            })),
        }
    }
}

impl Report {
    fn encode(self) -> [u8; FRAME] {
        match self {
            Self::Started(pid) => frame(b'p', pid.as_raw_nonzero().get().unsigned_abs().into(), 0),
            Self::Suspended => frame(b'z', 0, 0),
            Self::Ended { code, stopped_for } => frame(
                b'e',
                code.into(),
                stopped_for.map_or(0, Cause::letter).into(),
            ),
        }
    }

    fn decode(bytes: &[u8; FRAME]) -> Option<Self> {
        match parts(bytes) {
            (b'p', pid, _) => Pid::from_raw(i32::try_from(pid).ok()?).map(Self::Started),
            (b'z', ..) => Some(Self::Suspended),
            (b'e', code, stopped_for) => Some(Self::Ended {
                code: u8::try_from(code).ok()?,
                stopped_for: Cause::of(u8::try_from(stopped_for).ok()?),
            }),
            _ => None,
        }
    }
}

/// `batonctl`'s handle to a supervisor process.
pub struct Supervisor {
    child: Child,
    directives: OwnedWriteHalf,
    /// The unsent tail of a partly written frame.
    rest: Vec<u8>,
    reports: Frames,
}

/// The supervisor's command-line options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SupervisorOptions {
    /// Prints only errors.
    pub quiet: bool,
    /// The command stays in the caller's process group.
    pub foreground: bool,
    /// Processes that outlive the command keep running.
    pub leave: bool,
    pub kind: HoldKind,
}

impl SupervisorOptions {
    fn argument(self) -> String {
        let words = [
            (self.quiet, "quiet"),
            (self.foreground, "foreground"),
            (self.leave, "leave"),
        ];
        let given = words
            .iter()
            .filter_map(|(is_given, word)| is_given.then_some(*word));
        given
            .chain([self.kind.name()])
            .collect::<Vec<_>>()
            .join(",")
    }

    fn parse(argument: &OsStr) -> Self {
        let argument = argument.to_string_lossy();
        let has = |word| argument.split(',').any(|given| given == word);
        let kind = HoldKind::ALL.into_iter().find(|kind| has(kind.name()));
        Self {
            quiet: has("quiet"),
            foreground: has("foreground"),
            leave: has("leave"),
            kind: kind.unwrap_or(HoldKind::Lock),
        }
    }
}

/// A frame reader.
struct Frames {
    socket: OwnedReadHalf,
    bytes: [u8; FRAME],
    filled: usize,
}

impl Frames {
    fn new(socket: OwnedReadHalf) -> Self {
        Self {
            socket,
            bytes: [0; FRAME],
            filled: 0,
        }
    }

    /// Returns the next frame, or `None` at the end of the stream. Cancel safe.
    async fn next(&mut self) -> Option<[u8; FRAME]> {
        while self.filled < FRAME {
            match self.socket.read(&mut self.bytes[self.filled..]).await {
                Ok(0) | Err(_) => return None,
                Ok(count) => self.filled += count,
            }
        }
        self.filled = 0;
        Some(self.bytes)
    }

    /// Returns the next frame if it has already arrived. Reads the socket directly, because the runtime's record of its readiness
    /// may predate a stall.
    fn queued(&mut self) -> Option<[u8; FRAME]> {
        let socket: &UnixStream = self.socket.as_ref();
        while self.filled < FRAME {
            match rustix::io::read(socket, &mut self.bytes[self.filled..]) {
                Ok(0) | Err(_) => return None,
                Ok(count) => self.filled += count,
            }
        }
        self.filled = 0;
        Some(self.bytes)
    }
}

impl Supervisor {
    /// Starts a supervisor, which starts the command immediately. Standard input and output default to those of this process.
    pub fn start(
        command: &[OsString],
        environment: Vec<(&'static str, String)>,
        stdin: Option<OwnedFd>,
        stdout: Option<OwnedFd>,
        until: Deadline,
        options: SupervisorOptions,
    ) -> std::io::Result<Self> {
        let (ours, theirs) = Socket::pair()?;
        let child = Command::new(this_program())
            .arg0("batonctl")
            .arg(GUARD)
            .arg(options.argument())
            .args(command)
            .envs(environment)
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(stdout.map_or_else(Stdio::inherit, Stdio::from))
            .process_group(0)
            .spawn()?;
        let own = std::io::stdin();
        let stdin = stdin.as_ref().map_or_else(|| own.as_fd(), OwnedFd::as_fd);
        send_with_standard_input(&ours, stdin, &Directive::Until(until).encode())?;
        ours.set_nonblocking(true)?;
        let (reports, directives) = UnixStream::from_std(ours)?.into_split();
        Ok(Self {
            child,
            directives,
            rest: Vec::new(),
            reports: Frames::new(reports),
        })
    }

    /// Sends without blocking, and drops the message if the socket is full. A supervisor that was stopped for that long is past
    /// its deadline and kills the command when it resumes.
    pub fn send(&mut self, directive: Directive) {
        self.rest.extend(directive.encode());
        let socket: &UnixStream = self.directives.as_ref();
        // A supervisor that has exited needs no more messages.
        let taken = send(socket, &self.rest, SendFlags::empty()).unwrap_or(0);
        self.rest.drain(..taken);
        self.rest.truncate(self.rest.len() % FRAME);
    }

    /// Returns the next report, or `None` if the supervisor died. Cancel safe.
    pub async fn report(&mut self) -> Option<Report> {
        Report::decode(&self.reports.next().await?)
    }

    /// Resumes the supervisor if it is stopped.
    pub fn wake(&self) {
        let pid = self.child.id();
        if let Some(pid) = pid.and_then(|pid| Pid::from_raw(pid.cast_signed())) {
            // It may have exited.
            let _ = kill_process(pid, Signal::CONT);
        }
    }

    /// Waits for the supervisor to exit. After [`Report::Ended`], returns the end of a job's standard error.
    pub async fn wait(mut self) -> String {
        let _ = self.child.wait().await;
        let (socket, mut tail): (&UnixStream, _) =
            (self.reports.socket.as_ref(), [0; TAIL_BYTES_MAX]);
        let len = rustix::io::read(socket, &mut tail[..]).unwrap_or(0);
        String::from_utf8_lossy(&tail[..len]).into_owned()
    }
}

/// Passes the command's standard input over the socket, because the socket is the supervisor's own standard input.
fn send_with_standard_input(
    socket: &Socket,
    stdin: BorrowedFd<'_>,
    bytes: &[u8],
) -> std::io::Result<()> {
    let files = [stdin];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&files));
    sendmsg(
        socket,
        &[IoSlice::new(bytes)],
        &mut control,
        SendFlags::empty(),
    )?;
    Ok(())
}

fn receive_with_standard_input(
    socket: impl AsFd,
) -> std::io::Result<([u8; FRAME], Option<OwnedFd>)> {
    let mut bytes = [0; FRAME];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut slices = [IoSliceMut::new(&mut bytes)];
    recvmsg(socket, &mut slices, &mut control, RecvFlags::empty())?;
    let mut received = None;
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(files) = message {
            received = files.last().or(received);
        }
    }
    if let Some(received) = &received {
        fcntl_setfd(received, FdFlags::CLOEXEC)?;
    }
    Ok((bytes, received))
}

/// Runs the hidden `__guard` or `__exec` role if the first argument names one, and returns its exit code.
pub fn run_if_invoked() -> Option<u8> {
    let mut arguments = std::env::args_os().skip(1);
    let role = arguments.next()?;
    if role == GUARD {
        let options = SupervisorOptions::parse(&arguments.next()?);
        let command: Vec<OsString> = arguments.collect();
        Some(supervise(&command, options))
    } else if role == EXEC {
        let command: Vec<OsString> = arguments.collect();
        Some(exec_command(&command))
    } else {
        None
    }
}

/// Sets a parent death signal and execs the command.
fn exec_command(command: &[OsString]) -> u8 {
    let [parent, program, arguments @ ..] = command else {
        return NOT_EXECUTABLE;
    };
    die_with_parent();
    let is_orphan = rustix::process::getppid()
        .is_none_or(|now| OsStr::new(&now.as_raw_nonzero().to_string()) != parent.as_os_str());
    if is_orphan {
        return NOT_EXECUTABLE;
    }
    exec_program(program, arguments)
}

/// Execs `program`. On failure, prints the error and returns an exit code.
pub fn exec_program(program: &OsStr, arguments: &[OsString]) -> u8 {
    let error = std::process::Command::new(program).args(arguments).exec();
    print_stderr(format_args!("batonctl: cannot run {program:?}: {error}"));
    if error.kind() == std::io::ErrorKind::NotFound {
        NOT_FOUND
    } else {
        NOT_EXECUTABLE
    }
}

fn supervise(command: &[OsString], options: SupervisorOptions) -> u8 {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let supervised =
        runtime.and_then(|runtime| runtime.block_on(supervise_command(command, options)));
    let code = supervised.unwrap_or_else(|error| {
        queue_stderr(format_args!(
            "batonctl: cannot supervise the command: {error}"
        ));
        NOT_EXECUTABLE
    });
    flush_stderr();
    code
}

async fn supervise_command(
    command: &[OsString],
    options: SupervisorOptions,
) -> std::io::Result<u8> {
    let (first, stdin) = receive_with_standard_input(std::io::stdin())?;
    let Some(Directive::Until(until)) = Directive::decode(&first) else {
        return Err(std::io::Error::other("no deadline received from batonctl"));
    };
    let socket = Socket::from(std::io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    let (directives, mut reports) = UnixStream::from_std(socket)?.into_split();
    adopt_orphans();
    let shared_group = match rustix::process::getppid() {
        Some(owner) if options.foreground => Some(rustix::process::getpgid(Some(owner))?),
        _ => None,
    };
    // Install the handlers first, because the command may be suspended as soon as it starts.
    let signals = Signals::new(true)?;
    let child_changed = unix::signal(SignalKind::child())?;
    // A command that uses the terminal, or whose processes outlive the supervisor, needs the real standard error.
    let has_tail = options.kind == HoldKind::Job && !options.foreground && !options.leave;
    let (tail, stderr) = has_tail.then(StderrTail::start).transpose()?.unzip();
    let child = Command::new(this_program())
        .arg0("batonctl")
        .arg(EXEC)
        .arg(std::process::id().to_string())
        .args(command)
        .stdin(stdin.map_or_else(Stdio::null, Stdio::from))
        .stderr(stderr.map_or_else(Stdio::inherit, Stdio::from))
        .process_group(Pid::as_raw(shared_group))
        .spawn()?;
    let pid = child
        .id()
        .and_then(|id| Pid::from_raw(id.cast_signed()))
        .ok_or_else(|| std::io::Error::other("the command has no process ID"))?;
    let _ = reports.write_all(&Report::Started(pid).encode()).await;
    let mut watch = Monitor {
        command: pid,
        processes: shared_group.map_or(ProcessSet::Group(pid), |group| ProcessSet::Foreground {
            command: pid,
            group,
        }),
        until,
        stopping: Stopping::No,
        termination_requested: false,
        options,
    };
    let mut directives = Frames::new(directives);
    let status = watch
        .until_ended(child, signals, child_changed, &mut directives, &mut reports)
        .await?;
    let was_interrupted = watch.termination_requested || status.signal().is_some();
    if watch.stopping == Stopping::No && (was_interrupted || !options.foreground) {
        watch.stop_leftovers(&mut directives).await;
    }
    let stopped_for = (watch.stopping != Stopping::No).then_some(watch.until.cause);
    if stopped_for.is_some() {
        // Kill the command's remaining processes too.
        watch.signal_leftovers(Signal::KILL);
    }
    let code = code_of(status);
    let _ = reports
        .write_all(&Report::Ended { code, stopped_for }.encode())
        .await;
    if let Some(tail) = tail {
        let _ = reports.write_all(&tail.end().await).await;
    }
    Ok(code)
}

/// Returns the exit code, or 128 plus the signal number, as shells do.
fn code_of(status: ExitStatus) -> u8 {
    let code = status
        .code()
        .or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(255)
}

/// Progress of stopping the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stopping {
    No,
    Terminating,
    Killed,
}

struct Monitor {
    command: Pid,
    processes: ProcessSet,
    until: Deadline,
    stopping: Stopping,
    /// Whether a termination signal was forwarded.
    termination_requested: bool,
    options: SupervisorOptions,
}

impl Monitor {
    async fn until_ended(
        &mut self,
        mut child: Child,
        mut signals: Signals,
        mut child_changed: unix::Signal,
        directives: &mut Frames,
        reports: &mut OwnedWriteHalf,
    ) -> std::io::Result<ExitStatus> {
        let mut is_owned = true;
        loop {
            tokio::select! {
                biased;
                status = child.wait() => return status,
                () = at(self.next_deadline()) => self.handle_deadline(directives),
                directive = directives.next(), if is_owned => match directive {
                    Some(directive) => self.apply(Directive::decode(&directive)),
                    None => {
                        is_owned = false;
                        self.terminate();
                        self.status_message(&format!(
                            "batonctl has exited and no longer renews the {}: stopping the command (SIGTERM)",
                            self.held()
                        ));
                    }
                },
                // A signal to the supervisor is meant for the command.
                signal = signals.next() => self.forward(signal),
                _ = child_changed.recv() => {
                    self.processes.reap_orphans();
                    self.handle_suspension(reports).await;
                }
            }
        }
    }

    fn next_deadline(&self) -> Option<Duration> {
        match self.stopping {
            Stopping::No => Some(self.until.terminate),
            Stopping::Terminating => Some(self.until.kill),
            Stopping::Killed => None,
        }
    }

    /// Escalates, unless a renewal that arrived while this process was stalled extends the deadline.
    fn handle_deadline(&mut self, directives: &mut Frames) {
        while self.next_deadline().is_some_and(|next| now() >= next) {
            let Some(directive) = directives.queued() else {
                self.escalate();
                return;
            };
            self.apply(Directive::decode(&directive));
        }
    }

    async fn handle_suspension(&self, reports: &mut OwnedWriteHalf) {
        match suspended_by(self.command) {
            Some(Signal::TTIN | Signal::TTOU)
                if self.termination_requested && !self.options.foreground =>
            {
                // It would wait forever, e.g. to restore the terminal's settings before it exits.
                self.signal_command(Signal::KILL);
                self.status_message(
                    "the command needs the terminal in order to exit: killing it (SIGKILL)",
                );
            }
            Some(_) => {
                let _ = reports.write_all(&Report::Suspended.encode()).await;
            }
            None => {}
        }
    }

    /// Stops the processes that outlived the command, which would otherwise run on without the lock.
    async fn stop_leftovers(&self, directives: &mut Frames) {
        if self.options.leave || !self.processes.has_live_process() {
            return;
        }
        self.status_message("the command has exited; stopping its remaining processes (SIGTERM)");
        self.signal_leftovers(Signal::TERM);
        self.signal_leftovers(Signal::CONT);
        let grace = self.until.kill.saturating_sub(self.until.terminate);
        let mut until = self.until;
        let killed_at = now() + grace;
        while self.processes.has_live_process() {
            if now() >= killed_at.min(until.kill) {
                self.signal_leftovers(Signal::KILL);
            }
            // Renewals keep extending the deadline.
            tokio::select! {
                biased;
                () = tokio::time::sleep(LEFTOVER_POLL) => {}
                Some(directive) = directives.next() => match Directive::decode(&directive) {
                    Some(Directive::Until(later)) => until = later,
                    Some(Directive::Kill) => self.signal_leftovers(Signal::KILL),
                    Some(Directive::Signal(_)) | None => {}
                },
            }
        }
    }

    /// Signals every process of a command that has exited.
    fn signal_leftovers(&self, signal: Signal) {
        self.signal_command(signal);
        self.processes.signal_detached(signal);
    }

    fn held(&self) -> &'static str {
        self.options.kind.name()
    }

    fn status_message(&self, text: &str) {
        if !self.options.quiet {
            queue_stderr(format_args!("batonctl: {text}"));
        }
    }

    fn signal_command(&self, signal: Signal) {
        let is_stopping = matches!(signal, Signal::TERM | Signal::KILL | Signal::CONT);
        let sent = match self.options.foreground && !is_stopping {
            true => kill_process(self.command, signal),
            false => self.processes.signal(signal),
        };
        // ESRCH means that it has exited. EPERM is possible if it changed its user, e.g. with sudo.
        if let Err(error) = sent
            && error != rustix::io::Errno::SRCH
        {
            queue_stderr(format_args!(
                "batonctl: cannot send {signal:?} to the command, which may keep running: {error}"
            ));
        }
    }

    fn forward(&mut self, signal: Signal) {
        self.signal_command(signal);
        if is_termination(signal) {
            self.termination_requested = true;
            // A suspended process, such as one that has tried to prompt at the terminal, handles signals only after it resumes.
            self.signal_command(Signal::CONT);
        }
    }

    fn terminate(&mut self) {
        if self.stopping == Stopping::No {
            self.stopping = Stopping::Terminating;
            self.signal_command(Signal::TERM);
            // A suspended process handles SIGTERM only after it resumes.
            self.signal_command(Signal::CONT);
        }
    }

    fn kill(&mut self) {
        self.stopping = Stopping::Killed;
        self.signal_command(Signal::KILL);
    }

    /// Escalates when a deadline passes. Skips SIGTERM if both have passed, e.g. after a machine pause.
    fn escalate(&mut self) {
        let held = self.held();
        if now() >= self.until.kill {
            self.kill();
            let why = match self.until.cause {
                Cause::Loss => format!("the {held} may be lost at any moment"),
                Cause::TimeLimit => "the time limit has expired".to_owned(),
                Cause::Requested => "the command is still running".to_owned(),
            };
            self.status_message(&format!("{why}: killing the command (SIGKILL)"));
        } else if self.stopping == Stopping::No {
            self.terminate();
            let left = crate::go::duration(rounded(self.until.kill.saturating_sub(now())));
            let why = match self.until.cause {
                Cause::Loss => format!(
                    "lease renewal is overdue: stopping the command before the {held} can be lost"
                ),
                Cause::TimeLimit => {
                    "the time limit is about to expire: stopping the command".to_owned()
                }
                Cause::Requested => "stopping the command".to_owned(),
            };
            self.status_message(&format!("{why} (SIGTERM, SIGKILL in {left})"));
        }
    }

    fn apply(&mut self, directive: Option<Directive>) {
        match directive {
            // Once stopping has begun, the deadline is final.
            Some(Directive::Until(until)) if self.stopping == Stopping::No => self.until = until,
            Some(Directive::Until(_)) | None => {}
            Some(Directive::Signal(signal)) => {
                if let Some(signal) = Signal::from_named_raw(signal) {
                    self.forward(signal);
                }
            }
            Some(Directive::Kill) => {
                self.kill();
                let are = match self.options.kind {
                    HoldKind::Permits => "are",
                    _ => "is",
                };
                self.status_message(&format!(
                    "the {} {are} no longer held: killing the command (SIGKILL)",
                    self.held()
                ));
            }
        }
    }
}

/// Longest single sleep, because timers do not advance while the machine is suspended.
const MAX_SLEEP: Duration = Duration::from_millis(250);

async fn at(instant: Option<Duration>) {
    let Some(instant) = instant else {
        return std::future::pending().await;
    };
    loop {
        let left = instant.saturating_sub(now());
        if left.is_zero() {
            return;
        }
        tokio::time::sleep(left.min(MAX_SLEEP)).await;
    }
}

/// Returns the signal that suspended the process, once for each suspension.
fn suspended_by(pid: Pid) -> Option<Signal> {
    use rustix::process::{WaitId, WaitIdOptions, waitid};
    let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG;
    let status = waitid(WaitId::Pid(pid), options).ok()??;
    Signal::from_named_raw(status.stopping_signal()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directives_and_reports_round_trip() {
        let until = Deadline {
            terminate: Duration::from_millis(5),
            kill: Duration::from_secs(9),
            cause: Cause::Loss,
        };
        let deadlines = Cause::ALL.map(|cause| Directive::Until(Deadline { cause, ..until }));
        for directive in [Directive::Signal(15), Directive::Kill]
            .into_iter()
            .chain(deadlines)
        {
            assert_eq!(Directive::decode(&directive.encode()), Some(directive));
        }
        let pid = Pid::from_raw(4711).expect("a pid");
        let causes = Cause::ALL.into_iter().map(Some).chain([None]);
        let ended = causes.map(|stopped_for| Report::Ended {
            code: 143,
            stopped_for,
        });
        for report in [Report::Started(pid), Report::Suspended]
            .into_iter()
            .chain(ended)
        {
            assert_eq!(Report::decode(&report.encode()), Some(report));
        }
        assert_eq!(Directive::decode(&[0; FRAME]), None);
        assert_eq!(Report::decode(&[0; FRAME]), None);
    }

    /// Returns the state of a supervisor that resumes past its deadline and finds `renewals` in its socket.
    fn after_stall(renewals: &[Duration]) -> Stopping {
        let until = |time| Deadline {
            terminate: time,
            kill: time,
            cause: Cause::Loss,
        };
        let mut command = Command::new("cat");
        command.stdin(Stdio::piped()).process_group(0);
        let child = command.kill_on_drop(true).spawn().expect("a command");
        let pid =
            Pid::from_raw(child.id().expect("a running command").cast_signed()).expect("a pid");
        let (ours, theirs) = UnixStream::pair().expect("a socket pair");
        for time in renewals {
            let frame = Directive::Until(until(*time)).encode();
            assert_eq!(send(&theirs, &frame, SendFlags::empty()), Ok(FRAME));
        }
        let mut monitor = Monitor {
            command: pid,
            processes: ProcessSet::Group(pid),
            until: until(Duration::ZERO),
            stopping: Stopping::No,
            termination_requested: false,
            options: SupervisorOptions::parse(OsStr::new("quiet")),
        };
        let (directives, _reports) = ours.into_split();
        monitor.handle_deadline(&mut Frames::new(directives));
        monitor.stopping
    }

    #[tokio::test]
    async fn a_renewal_that_was_queued_during_a_stall_keeps_the_command_running() {
        let renewals = [now(), now() + Duration::from_secs(3600)];
        assert_eq!(after_stall(&renewals), Stopping::No);
    }

    #[tokio::test]
    async fn queued_renewals_that_have_expired_do_not_delay_the_kill() {
        assert_eq!(after_stall(&[now(), now()]), Stopping::Killed);
    }

    #[test]
    fn options_survive_the_command_line() {
        for kind in HoldKind::ALL {
            let options = SupervisorOptions {
                quiet: true,
                foreground: false,
                leave: true,
                kind,
            };
            let parsed = SupervisorOptions::parse(OsStr::new(&options.argument()));
            assert_eq!(parsed, options);
        }
    }
}
