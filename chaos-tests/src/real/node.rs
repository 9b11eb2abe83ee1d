//! One member: its namespace, disk, process and server log.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::remove_server_variables;
use parking_lot::Mutex;
use pb::maintenance_client::MaintenanceClient;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;
use tokio::sync::watch;
use tonic::Status;

use super::address::Party;
use super::cgroup::{Cgroup, ENTER};
use super::clock::Clock;
use super::disk::Disk;
use super::host::program;
use super::wait::until;
use crate::client::{Dial, NO_RESPONSE, ROOT};
use crate::history::{Member, MemberEvent, MemberStep, Record, Recorder, Usage};

/// Timeout for a status request.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

/// Text that a healthy server never logs.
const ALARMING: [&str; 6] = [
    "panicked at",
    "panic:",
    "\"level\":\"panic\"",
    "fatal error:",
    "assertion failed",
    "SIGSEGV",
];

/// Log messages with which a server reports a divergence, or a snapshot that would have caused one.
const INCONSISTENT: [&str; 2] = ["found data inconsistency", "rejected snapshot"];

/// Log messages that prove work of the state store, and the facts they count as.
const WORK: [(&str, &str); 2] = [
    ("sent database snapshot", "snapshots sent"),
    ("reclaimed disk space", "rewrites"),
];

/// A member and its resources on this host.
#[derive(Debug)]
pub struct Node {
    /// The member's number.
    pub member: Member,
    /// The private disk, if any.
    pub disk: Option<Disk>,
    /// The adjustable clock, if any.
    pub clock: Option<Clock>,
    /// Held by whatever manipulates the process, files or clock, so that faults do not interfere with each other.
    pub claim: Arc<tokio::sync::Mutex<()>>,
    home: PathBuf,
    data: PathBuf,
    server: PathBuf,
    arguments: Vec<OsString>,
    environment: Vec<(OsString, OsString)>,
    group: Option<Cgroup>,
    open_files: Option<u64>,
    observer: Dial,
    recorder: Recorder,
    process: Mutex<Option<Process>>,
    excused: AtomicU32,
    /// The member is being removed from the cluster, or was.
    leaves: AtomicBool,
    /// The member joined an existing cluster.
    joined: AtomicBool,
    scanned: Mutex<u64>,
}

/// A process that was started and may have exited.
#[derive(Debug, Clone)]
struct Process {
    pid: Pid,
    expected: Arc<AtomicBool>,
    /// Whether a crash failpoint is armed, which excuses an exit by SIGKILL only.
    crashes: Arc<AtomicBool>,
    ended: watch::Receiver<bool>,
}

/// RAII guard during which the member's exits and alarming log lines are expected.
#[derive(Debug)]
pub struct Excuse(Arc<Node>);

impl Drop for Excuse {
    fn drop(&mut self) {
        self.0.scan_log();
        if self.0.excused.fetch_sub(1, Ordering::SeqCst) == 1
            && let Some(process) = &*self.0.process.lock()
        {
            // If the process survived, a later exit is unexpected again.
            process
                .expected
                .store(*process.ended.borrow(), Ordering::SeqCst);
        }
    }
}

/// The configuration of a [`Node`].
#[derive(Debug)]
pub struct Layout {
    /// The member's number.
    pub member: Member,
    /// The member's subdirectory of the run.
    pub home: PathBuf,
    /// The private disk, if any.
    pub disk: Option<Disk>,
    /// The adjustable clock, if any.
    pub clock: Option<Clock>,
    /// The server executable.
    pub server: PathBuf,
    /// All flags except `--data-dir`.
    pub arguments: Vec<OsString>,
    /// Environment variables.
    pub environment: Vec<(OsString, OsString)>,
    /// The cgroup, if any.
    pub group: Option<Cgroup>,
    /// File descriptor limit, if lower than the host's.
    pub open_files: Option<u64>,
    /// Opens connections for status requests.
    pub observer: Dial,
}

impl Node {
    /// Creates a member without starting it.
    pub fn new(layout: Layout, recorder: &Recorder) -> Self {
        let base = layout.disk.as_ref().map_or(&*layout.home, Disk::path);
        Self {
            member: layout.member,
            data: base.join("data"),
            home: layout.home,
            disk: layout.disk,
            clock: layout.clock,
            claim: Arc::default(),
            server: layout.server,
            arguments: layout.arguments,
            environment: layout.environment,
            group: layout.group,
            open_files: layout.open_files,
            observer: layout.observer,
            recorder: recorder.clone(),
            process: Mutex::default(),
            excused: AtomicU32::new(0),
            leaves: AtomicBool::new(false),
            joined: AtomicBool::new(false),
            scanned: Mutex::new(0),
        }
    }

    /// Returns whether a fault holds or awaits the claim.
    pub fn is_taken(&self) -> bool {
        Arc::strong_count(&self.claim) > 1
    }

    /// The data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// The member's subdirectory of the run.
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// The server executable.
    pub fn server(&self) -> &Path {
        &self.server
    }

    /// The cgroup, if any.
    pub fn group(&self) -> Option<&Cgroup> {
        self.group.as_ref()
    }

    /// Path of the server log.
    pub fn log(&self) -> PathBuf {
        self.home.join("log")
    }

    /// Starts a process; does not wait until it serves. Returns its id.
    pub fn start(&self) -> Result<u32> {
        self.start_with(&[])
    }

    /// Like [`Node::start`], with `flags` that override the usual ones.
    pub fn start_with(&self, flags: &[String]) -> Result<u32> {
        anyhow::ensure!(!self.runs(), "m{} is already running", self.member);
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log())?;
        let nsenter = program("nsenter").map_err(anyhow::Error::msg)?;
        let mut command = Command::new(nsenter);
        let namespace = Party::Member(self.member).namespace().unwrap_or_default();
        let mut enter = OsString::from("--net=");
        enter.push(namespace);
        // Every wrapper execs the next, so that the returned PID is the server's.
        let limit = self.open_files.map(|files| format!("ulimit -n {files}; "));
        let script = limit.unwrap_or_default() + ENTER + "exec \"$@\"";
        command
            .arg(enter)
            .args(["--", "sh", "-c", &script, "sh"])
            .args(self.group.iter().flat_map(Cgroup::directories))
            .args(["--", "env"]);
        let clock = self.clock.iter().flat_map(Clock::environment);
        for (name, value) in self.environment.iter().cloned().chain(clock) {
            let mut setting = name;
            setting.push("=");
            setting.push(value);
            command.arg(setting);
        }
        let mut data = OsString::from("--data-dir=");
        data.push(&self.data);
        command.arg(&self.server).arg(data).args(&self.arguments);
        if self.joined.load(Ordering::SeqCst) {
            command.arg("--initial-cluster-state=existing");
        }
        command.args(flags);
        remove_server_variables(command.as_std_mut());
        let mut child = command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Ctrl-C in a terminal must not reach the members.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start m{}", self.member))?;
        let id = child.id().context("the process exited immediately")?;
        let pid = Pid::from_raw(id.cast_signed()).context("invalid process ID")?;
        let (expected, crashes) = <(Arc<AtomicBool>, Arc<AtomicBool>)>::default();
        let (end, ended) = watch::channel(false);
        let process = Process {
            pid,
            expected: expected.clone(),
            crashes: crashes.clone(),
            ended,
        };
        let excused = self.excused.load(Ordering::SeqCst) > 0;
        let excused = excused || self.leaves.load(Ordering::SeqCst);
        expected.fetch_or(excused, Ordering::SeqCst);
        *self.process.lock() = Some(process);
        self.record(MemberEvent::Started { pid: id });
        let recorder = self.recorder.clone();
        let member = self.member;
        tokio::spawn(async move {
            let status = child.wait().await;
            let killed =
                matches!(&status, Ok(status) if status.signal() == Some(Signal::KILL.as_raw()));
            expected.fetch_or(killed && crashes.load(Ordering::SeqCst), Ordering::SeqCst);
            let status = match status {
                Ok(status) => status.to_string(),
                Err(error) => error.to_string(),
            };
            recorder.add(Record::Member(MemberStep {
                member,
                at: recorder.now(),
                event: MemberEvent::Ended {
                    status,
                    expected: expected.load(Ordering::SeqCst),
                },
            }));
            end.send_replace(true);
        });
        Ok(id)
    }

    /// Records an event of this member.
    pub fn record(&self, event: MemberEvent) {
        self.recorder.add(Record::Member(MemberStep {
            member: self.member,
            at: self.recorder.now(),
            event,
        }));
    }

    /// Returns whether the process exists, even if it is paused.
    pub fn runs(&self) -> bool {
        self.pid().is_some()
    }

    /// Returns the PID of the running process.
    pub fn pid(&self) -> Option<u32> {
        let process = self.process.lock();
        let running = process.as_ref().filter(|process| !*process.ended.borrow());
        running.map(|process| process.pid.as_raw_nonzero().get().cast_unsigned())
    }

    /// Returns whether the process has this state letter in `/proc`.
    pub fn is_in_state(&self, letter: char) -> bool {
        let Some(pid) = self.pid() else { return false };
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let state = stat.rsplit_once(')').map(|(_, rest)| rest.trim_start());
        state.is_some_and(|rest| rest.starts_with(letter))
    }

    /// Samples the resource usage of the running process.
    pub fn usage(&self) -> Option<Usage> {
        let process = Path::new("/proc").join(self.pid()?.to_string());
        let status = fs::read_to_string(process.join("status")).ok()?;
        let field = |name: &str| -> Option<u64> {
            let value = status.lines().find_map(|line| line.strip_prefix(name))?;
            value.split_whitespace().next()?.parse().ok()
        };
        let descriptors = fs::read_dir(process.join("fd")).ok()?.count();
        Some(Usage {
            memory_kib: field("VmRSS:")?,
            descriptors: u64::try_from(descriptors).ok()?,
            threads: field("Threads:")?,
            disk_kib: self.disk.as_ref().map_or(0, Disk::used_kib),
            wal_kib: self.wal_bytes() / 1024,
        })
    }

    /// Returns the size of Baton's WAL segments, without the preallocated spares.
    fn wal_bytes(&self) -> u64 {
        let files = fs::read_dir(self.data.join("member/log"))
            .into_iter()
            .flatten()
            .flatten();
        let segments = files.filter(|file| file.path().extension().is_some_and(|it| it == "log"));
        segments
            .filter_map(|file| Some(file.metadata().ok()?.len()))
            .sum()
    }

    /// Marks any exit of the current process as expected.
    pub fn expect_end(&self) {
        if let Some(process) = &*self.process.lock() {
            process.expected.store(true, Ordering::SeqCst);
        }
    }

    /// Marks an exit of the current process by a crash failpoint as expected.
    pub fn expect_crash(&self) {
        if let Some(process) = &*self.process.lock() {
            process.crashes.store(true, Ordering::SeqCst);
        }
    }

    /// Returns whether the process has exited in an expected way.
    pub fn ended_as_expected(&self) -> bool {
        let process = self.process.lock();
        process.as_ref().is_some_and(|process| {
            *process.ended.borrow() && process.expected.load(Ordering::SeqCst)
        })
    }

    /// Marks a future exit of the current process as unexpected again.
    pub fn blame(&self) {
        if let Some(process) = &*self.process.lock() {
            process.crashes.store(false, Ordering::SeqCst);
            process
                .expected
                .store(*process.ended.borrow(), Ordering::SeqCst);
        }
    }

    /// Until the excuse is dropped, neither this process nor later ones are blamed for ending or for what they log.
    pub fn excuse(self: &Arc<Self>) -> Excuse {
        self.scan_log();
        self.excused.fetch_add(1, Ordering::SeqCst);
        self.expect_end();
        Excuse(self.clone())
    }

    /// Sets whether the member is being removed, which makes exits of this and later processes expected.
    pub async fn leaves(&self, leaves: bool) {
        let _claim = self.claim.lock().await;
        self.leaves.store(leaves, Ordering::SeqCst);
        match leaves {
            true => self.expect_end(),
            false => self.blame(),
        }
    }

    /// Kills the process, wipes the data directory and starts the newly added member `id`, unless the healing of a fault has
    /// already started it.
    pub async fn join(&self, id: u64) -> Result<()> {
        let _claim = self.claim.lock().await;
        let status = self.status().await.ok();
        let serves = status.and_then(|status| Some(status.header?.member_id));
        self.leaves.store(false, Ordering::SeqCst);
        if serves == Some(id) {
            self.blame();
            return Ok(());
        }
        self.kill().await;
        if self.data.exists() {
            self.erase_data()?;
        }
        self.joined.store(true, Ordering::SeqCst);
        self.start()?;
        Ok(())
    }

    /// Deletes the data directory durably.
    pub fn erase_data(&self) -> Result<()> {
        fs::remove_dir_all(&self.data)?;
        self.sync_data()
    }

    /// Syncs the harness's changes to the data directory, so that a power cut cannot undo them.
    pub fn sync_data(&self) -> Result<()> {
        // Only a private disk can lose power.
        if let Some(disk) = &self.disk {
            rustix::fs::syncfs(File::open(disk.path())?)?;
        }
        Ok(())
    }

    /// Lets the member create a cluster at its next start, as `batond init` does.
    ///
    /// # Errors
    /// If the data directory is not writable.
    pub fn authorize_creation(&self) -> Result<()> {
        fs::create_dir_all(&self.data)?;
        Ok(fs::write(self.data.join("create-cluster"), "")?)
    }

    /// Sends a signal to the process, if it is running.
    pub fn signal(&self, signal: Signal) {
        let process = self.process.lock().clone();
        if let Some(process) = process.filter(|process| !*process.ended.borrow()) {
            // The process may be exiting concurrently.
            let _ = kill_process(process.pid, signal);
        }
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub async fn kill(&self) {
        self.expect_end();
        self.signal(Signal::KILL);
        self.ended(Duration::from_secs(30)).await;
    }

    /// Waits for the process to exit. Returns false after `limit`.
    pub async fn ended(&self, limit: Duration) -> bool {
        let process = self.process.lock().clone();
        let Some(mut process) = process else {
            return true;
        };
        let ended = process.ended.wait_for(|ended| *ended);
        tokio::time::timeout(limit, ended).await.is_ok()
    }

    /// Requests the member's status.
    pub async fn status(&self) -> Result<pb::StatusResponse, Status> {
        let channel = self.observer.channel(self.member, ROOT);
        let mut client = MaintenanceClient::new(channel);
        let call = client.status(pb::StatusRequest::default());
        match tokio::time::timeout(RESPONSE_TIMEOUT, call).await {
            Ok(response) => Ok(response?.into_inner()),
            Err(_) => Err(Status::deadline_exceeded(NO_RESPONSE)),
        }
    }

    /// Returns the observer's login token, if authentication is enabled.
    pub fn token(&self) -> Option<String> {
        self.observer.users().token(ROOT)
    }

    /// Waits for the member to answer a status request. Returns false if it exits, or after `limit`.
    pub async fn responds_within(&self, limit: Duration) -> bool {
        let is_responsive = || async {
            match self.runs() {
                true => self.status().await.is_ok().then_some(true),
                false => Some(false),
            }
        };
        until(limit, is_responsive).await.unwrap_or(false)
    }

    /// Records the notable lines that were logged since the last scan.
    pub fn scan_log(&self) {
        let mut scanned = self.scanned.lock();
        let mut text = Vec::new();
        let read = File::open(self.log()).and_then(|mut log| {
            log.seek(SeekFrom::Start(*scanned))?;
            log.read_to_end(&mut text)
        });
        if read.is_err() {
            return;
        }
        // Leave a partial last line for the next scan.
        let whole = text
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |end| end + 1);
        *scanned += u64::try_from(whole).unwrap_or_default();
        let is_excused = self.excused.load(Ordering::SeqCst) > 0;
        for line in String::from_utf8_lossy(&text[..whole]).lines() {
            if INCONSISTENT.iter().any(|words| line.contains(words)) {
                self.record(MemberEvent::Inconsistent(line.to_owned()));
            } else if let Some((_, fact)) = WORK.iter().find(|(words, _)| line.contains(words)) {
                self.record(MemberEvent::Did((*fact).to_owned()));
            } else if !is_excused && ALARMING.iter().any(|words| line.contains(words)) {
                self.record(MemberEvent::Alarming(line.to_owned()));
            }
        }
    }

    /// Returns the last line of the server log.
    pub fn last_log_line(&self) -> String {
        let text = fs::read(self.log()).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        text.lines().last().unwrap_or_default().to_owned()
    }
}
