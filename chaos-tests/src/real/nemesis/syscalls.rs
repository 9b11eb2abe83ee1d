//! System call faults injected with strace: slow fsyncs, and failing fsyncs, writes and reads. They need one tracer per
//! process, but no private disk.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::Instant;

use super::process::{kill_all, pids, restart_stopped, settle};
use super::{FaultResult, Injection, idle, need};
use crate::plan::Target;
use crate::real::host::program;
use crate::real::node::Node;
use crate::real::wait::{POLL_INTERVAL, until};

/// All system calls that make data durable.
pub(super) const SYNCS: &str = "fsync,fdatasync,sync_file_range,msync";
/// Positional writes, which sockets do not use.
pub(super) const WRITES: &str = "pwrite64,pwritev,pwritev2";
/// Positional reads.
const READS: &str = "pread64,preadv,preadv2";

/// Time that strace may take to attach or detach.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for an affected system call.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for the call that fails. A member writes little while an overlapping fault
/// cuts it off, and until it has installed a snapshot.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn slow(injection: &mut Injection, target: Target, ms: u64) -> FaultResult {
    need("strace")?;
    let nodes = injection.take(target).await?;
    injection.installing();
    let tracers = trace(injection, &nodes, SYNCS, &longer(ms)).await?;
    let seen = await_effect(&tracers, "DELAYED", EFFECT_TIMEOUT).await;
    injection.proved_if(seen > 0, format!("{seen} fsyncs delayed by {ms} ms so far"));
    injection.hold().await;
    injection.healing();
    let mut seen = 0;
    for tracer in tracers {
        seen += tracer.effects("DELAYED");
        tracer.detach().await?;
    }
    injection.healed(format!("strace detached after {seen} slow fsyncs"));
    Ok(())
}

/// Delays the writes of the flusher thread alone. Claims no member, so other faults may kill and replace the targets meanwhile.
pub(super) async fn stall_flusher(
    injection: &mut Injection,
    target: Target,
    ms: u64,
) -> FaultResult {
    need("strace")?;
    let _one = Arc::clone(&injection.nemesis.flushers).lock_owned().await;
    let targets = injection.aim(target).await?;
    injection.installing();
    let mut tracers = Vec::new();
    for node in targets
        .iter()
        .filter_map(|member| injection.cluster().node(*member))
    {
        let Some(thread) = flusher(node) else {
            continue;
        };
        match Tracer::attach(injection.number, node, Some(thread), "write", &longer(ms)).await {
            Ok(tracer) => tracers.push(tracer),
            Err(error) if flusher(node) == Some(thread) => return Err(error.into()),
            // The process ended meanwhile.
            Err(_) => {}
        }
    }
    let seen = await_effect(&tracers, "DELAYED", EFFECT_TIMEOUT.max(injection.hold)).await;
    if seen == 0 {
        detach_all(tracers).await?;
        return idle("no flusher thread wrote anything");
    }
    injection.proved(format!("{seen} writes delayed by {ms} ms so far"));
    injection.hold().await;
    injection.healing();
    let seen: usize = tracers.iter().map(|tracer| tracer.effects("DELAYED")).sum();
    detach_all(tracers).await?;
    injection.healed(format!("strace detached after {seen} slow writes"));
    Ok(())
}

/// Returns the ID of the thread that writes the member's state store.
fn flusher(node: &Node) -> Option<u32> {
    let threads = fs::read_dir(format!("/proc/{}/task", node.pid()?)).ok()?;
    let is_flusher = |thread: &fs::DirEntry| {
        fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name == "flush\n")
    };
    let thread = threads.flatten().find(is_flusher)?;
    thread.file_name().to_str()?.parse().ok()
}

/// Delays the syncs of all members, and kills the targets meanwhile.
pub(super) async fn kill_amid_slow_syncs(
    injection: &mut Injection,
    target: Target,
    ms: u64,
) -> FaultResult {
    need("strace")?;
    let dying = injection.aim(target).await?;
    let nodes = injection.claim(&injection.everybody())?;
    injection.installing();
    let tracers = trace(injection, &nodes, SYNCS, &longer(ms)).await?;
    let seen = await_effect(&tracers, "DELAYED", EFFECT_TIMEOUT).await;
    let dying: Vec<_> = nodes
        .into_iter()
        .filter(|node| dying.contains(&node.member))
        .collect();
    let before = pids(&dying);
    kill_all(&dying).await;
    injection.proved_if(
        seen > 0,
        format!("{seen} fsyncs delayed by {ms} ms, then killed: {before}"),
    );
    injection.hold().await;
    injection.healing();
    detach_all(tracers).await?;
    let text = restart_stopped(&dying).await?;
    injection.healed(format!("strace detached; {text}"));
    Ok(())
}

/// Returns the strace injection that delays a call by `ms`.
fn longer(ms: u64) -> String {
    format!("delay_enter={}", ms * 1000)
}

/// Makes one of the given system calls fail.
pub(super) async fn fail(
    injection: &mut Injection,
    target: Target,
    calls: &str,
    when: u64,
) -> FaultResult {
    need("strace")?;
    let nodes = injection.take(target).await?;
    injection.installing();
    let excuses: Vec<_> = nodes.iter().map(Node::excuse).collect();
    let tracers = trace(injection, &nodes, calls, &format!("error=EIO:when={when}")).await?;
    let call_timeout = FAILURE_TIMEOUT.max(injection.hold);
    let seen = await_effect(&tracers, "INJECTED", call_timeout).await;
    injection.proved_if(seen > 0, format!("{seen} calls failed with an I/O error"));
    injection.hold().await;
    injection.healing();
    detach_all(tracers).await?;
    settle(&nodes).await;
    let ended = nodes.iter().filter(|node| !node.runs()).count();
    drop(excuses);
    let text = restart_stopped(&nodes).await?;
    injection.healed(format!("{ended} processes exited on the error; {text}"));
    Ok(())
}

/// Makes all reads fail. There may be none, since most requests are served from memory.
pub(super) async fn fail_reads(injection: &mut Injection, target: Target) -> FaultResult {
    need("strace")?;
    let nodes = injection.take(target).await?;
    injection.installing();
    let excuses: Vec<_> = nodes.iter().map(Node::excuse).collect();
    let tracers = trace(injection, &nodes, READS, "error=EIO").await?;
    let seen = await_effect(&tracers, "INJECTED", EFFECT_TIMEOUT.max(injection.hold)).await;
    if seen > 0 {
        injection.proved(format!("{seen} reads failed with an I/O error so far"));
        injection.hold().await;
        injection.healing();
    }
    detach_all(tracers).await?;
    settle(&nodes).await;
    drop(excuses);
    let text = restart_stopped(&nodes).await?;
    if seen == 0 {
        return idle("nothing was read from the disk");
    }
    injection.healed(format!("reads succeed again; {text}"));
    Ok(())
}

/// Attaches to processes and injects a fault into their system calls.
async fn trace(
    injection: &Injection,
    nodes: &[Arc<Node>],
    calls: &str,
    what: &str,
) -> anyhow::Result<Vec<Tracer>> {
    let mut tracers = Vec::new();
    for node in nodes {
        tracers.push(Tracer::attach(injection.number, node, None, calls, what).await?);
    }
    Ok(tracers)
}

async fn detach_all(tracers: Vec<Tracer>) -> anyhow::Result<()> {
    for tracer in tracers {
        tracer.detach().await?;
    }
    Ok(())
}

/// An `strace` that is attached to a process.
struct Tracer {
    node: Arc<Node>,
    /// The traced process or thread.
    pid: u32,
    child: Child,
    log: PathBuf,
}

impl Tracer {
    /// Traces one `thread` of the member, or all of them.
    async fn attach(
        fault: usize,
        node: &Arc<Node>,
        thread: Option<u32>,
        calls: &str,
        what: &str,
    ) -> anyhow::Result<Self> {
        let strace = program("strace").map_err(anyhow::Error::msg)?;
        let pid = thread
            .or(node.pid())
            .context("there is no process to trace")?;
        let log = node.home().join(format!("strace-{fault}"));
        let child = Command::new(strace)
            .args(thread.is_none().then_some("-f"))
            .args(["-qq", "-p", &pid.to_string(), "-o"])
            .arg(&log)
            .args(["-e", &format!("trace={calls}")])
            .args(["-e", &format!("inject={calls}:{what}")])
            // Ctrl-C in a terminal must not reach strace.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        let mut tracer = Self {
            node: node.clone(),
            pid,
            child,
            log,
        };
        let began = Instant::now();
        while !tracer.holds() {
            if let Some(status) = tracer.child.try_wait()? {
                // The first failed call may already have crashed the process.
                anyhow::ensure!(tracer.effects("INJECTED") > 0, "strace exited: {status}");
                break;
            }
            anyhow::ensure!(
                began.elapsed() < ATTACH_TIMEOUT,
                "strace did not attach to process {pid}"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(tracer)
    }

    /// Whether the process is traced.
    fn holds(&self) -> bool {
        if !self.node.runs() {
            return false;
        }
        let pid = self.pid;
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let tracer = status
            .lines()
            .find_map(|line| line.strip_prefix("TracerPid:"));
        tracer.is_some_and(|tracer| tracer.trim() != "0")
    }

    /// Returns the number of injections.
    fn effects(&self, word: &str) -> usize {
        let text = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(&text).matches(word).count()
    }

    async fn detach(mut self) -> anyhow::Result<()> {
        if let Some(pid) = self
            .child
            .id()
            .and_then(|id| Pid::from_raw(id.cast_signed()))
        {
            // strace may have exited with its tracee.
            let _ = kill_process(pid, Signal::INT);
        }
        if tokio::time::timeout(ATTACH_TIMEOUT, self.child.wait())
            .await
            .is_err()
        {
            // The kernel detaches a process whose tracer has exited.
            self.child.kill().await?;
        }
        if self.holds() {
            return Err(anyhow!("m{} is still traced", self.node.member));
        }
        Ok(())
    }
}

/// Waits up to `call_timeout` for an injection, and returns the number of injections.
async fn await_effect(tracers: &[Tracer], word: &str, call_timeout: Duration) -> usize {
    let seen = || async {
        let seen: usize = tracers.iter().map(|tracer| tracer.effects(word)).sum();
        (seen > 0).then_some(seen)
    };
    until(call_timeout, seen).await.unwrap_or_default()
}
