//! Resource exhaustion: CPU, memory and file descriptors.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tokio::net::TcpStream;

use super::process::{restart_stopped, settle};
use super::{FaultResult, Injection, skip};
use crate::plan::Target;
use crate::real::address::Party;
use crate::real::cgroup::{Cgroup, ENTER};
use crate::real::net::CLIENT_PORT;
use crate::real::node::Node;
use crate::real::tool::run;
use crate::real::wait::{POLL_INTERVAL, until};

/// Time that a limit gets to show an effect.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn cpu(injection: &mut Injection, target: Target, percent: u32) -> FaultResult {
    let nodes = injection.take(target).await?;
    let groups = groups(&nodes)?;
    injection.installing();
    let times = || groups.iter().map(|group| group.throttled());
    let before: u64 = times().sum();
    let throttled = || times().sum::<u64>() - before;
    for group in &groups {
        group.limit_cpu(Some(percent))?;
        spin(group).await;
    }
    shows(|| throttled() > 0).await;
    injection.proved_if(
        throttled() > 0,
        format!("throttled {} times so far", throttled()),
    );
    injection.hold().await;
    injection.healing();
    let times = throttled();
    for group in &groups {
        group.limit_cpu(None)?;
    }
    injection.healed(format!("limit removed after throttling {times} times"));
    Ok(())
}

pub(super) async fn memory(
    injection: &mut Injection,
    target: Target,
    spare_mib: u64,
) -> FaultResult {
    let nodes = injection.take(target).await?;
    let groups = groups(&nodes)?;
    injection.installing();
    let excuses: Vec<_> = nodes.iter().map(Node::excuse).collect();
    let times = || groups.iter().map(|group| group.short_of_memory());
    let before: u64 = times().sum();
    let failed = || times().sum::<u64>() - before;
    for (node, group) in nodes.iter().zip(&groups) {
        let limit = group.memory()? + (spare_mib << 20);
        group.limit_memory(Some(limit))?;
        press(node, group, limit).await?;
    }
    shows(|| failed() > 0).await;
    injection.proved_if(
        failed() > 0,
        format!("hit the memory limit {} times so far", failed()),
    );
    injection.hold().await;
    injection.healing();
    let times = failed();
    for group in &groups {
        group.limit_memory(None)?;
    }
    settle(&nodes).await;
    let ended = nodes.iter().filter(|node| !node.runs()).count();
    drop(excuses);
    let text = restart_stopped(&nodes).await?;
    injection.healed(format!(
        "limit removed after {times} hits; {ended} processes were killed; {text}"
    ));
    Ok(())
}

pub(super) async fn descriptors(
    injection: &mut Injection,
    target: Target,
    spare: u64,
) -> FaultResult {
    let nodes = injection.take(target).await?;
    injection.installing();
    let excuses: Vec<_> = nodes.iter().map(Node::excuse).collect();
    let mut before = Vec::new();
    let mut connections = Vec::new();
    let mut proof = true;
    let mut said = Vec::new();
    for node in &nodes {
        let pid = node.pid().context("there is no process to limit")?;
        let process = Pid::from_raw(pid.cast_signed()).context("invalid process ID")?;
        let open = || fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count);
        let limit = u64::try_from(open()).unwrap_or(u64::MAX) + spare;
        let old = rustix::process::getrlimit(Resource::Nofile);
        // Only the soft limit, because a lowered hard limit may be impossible to raise again.
        let new = Rlimit {
            current: Some(limit),
            maximum: old.maximum,
        };
        let old = prlimit(Some(process), Resource::Nofile, new).map_err(anyhow::Error::from)?;
        before.push((process, old));
        let address = (Party::Member(node.member).address(), CLIENT_PORT);
        for _ in 0..spare + 16 {
            let connecting = tokio::time::timeout(POLL_INTERVAL * 5, TcpStream::connect(address));
            if let Ok(Ok(connection)) = connecting.await {
                connections.push(connection);
            }
        }
        let enough = || u64::try_from(open()).is_ok_and(|open| open + 1 >= limit);
        shows(enough).await;
        proof &= enough();
        said.push(format!(
            "m{} has {} of {limit} file descriptors open",
            node.member,
            open()
        ));
    }
    injection.proved_if(proof, said.join(", "));
    injection.hold().await;
    injection.healing();
    drop(connections);
    for (process, old) in before {
        // The limit of a process that has exited needs no reset.
        let _ = prlimit(Some(process), Resource::Nofile, old);
    }
    settle(&nodes).await;
    drop(excuses);
    let text = restart_stopped(&nodes).await?;
    injection.healed(format!("limit removed; {text}"));
    Ok(())
}

pub(super) async fn leak_connections(
    injection: &mut Injection,
    target: Target,
    count: u64,
) -> FaultResult {
    let members = injection.aim(target).await?;
    injection.installing();
    let mut connections = Vec::new();
    for member in &members {
        let address = (Party::Member(*member).address(), CLIENT_PORT);
        for _ in 0..count {
            let connecting = tokio::time::timeout(POLL_INTERVAL * 5, TcpStream::connect(address));
            // A server at its limit accepts no more connections.
            let Ok(Ok(connection)) = connecting.await else {
                break;
            };
            connections.push(connection);
        }
    }
    let made = connections.len();
    injection.proved_if(made > 0, format!("{made} connections are left open"));
    injection.hold().await;
    injection.healing();
    drop(connections);
    injection.healed(format!("{made} connections closed"));
    Ok(())
}

/// Briefly uses up a cgroup's CPU quota, since an idle member may never reach its limit.
async fn spin(group: &Cgroup) {
    // The command always ends by timeout.
    let spin = "exec timeout 0.2 sh -c 'while true; do true; done'";
    let _ = run_inside(group, spin, &[]).await;
}

/// Uses up a cgroup's remaining memory by filling the page cache from within it. The member may have freed most of its memory
/// since the limit was set.
async fn press(node: &Node, group: &Cgroup, limit: u64) -> anyhow::Result<()> {
    let file = node.home().join("pressure");
    let count = ((limit >> 20) + 16).to_string();
    let write = "exec dd if=/dev/zero of=\"$1\" bs=1M count=\"$2\"";
    // The OOM killer may choose this process, which also proves the limit.
    let _ = run_inside(group, write, &[&file.to_string_lossy(), &count]).await;
    fs::remove_file(file)?;
    Ok(())
}

/// Runs a script in a cgroup.
async fn run_inside(group: &Cgroup, script: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let script = format!("{ENTER}{script}");
    let directories: Vec<_> = group.directories().map(Path::to_string_lossy).collect();
    let mut all = vec!["-c", &script, "sh"];
    all.extend(directories.iter().map(|directory| &**directory));
    all.push("--");
    all.extend(arguments);
    run("sh", &all).await
}

/// The control groups of members.
fn groups(nodes: &[Arc<Node>]) -> FaultResult<Vec<&Cgroup>> {
    match nodes.iter().map(|node| node.group()).collect() {
        Some(groups) => Ok(groups),
        None => skip("the members have no cgroups on this host"),
    }
}

/// Polls for a while until `shown` holds.
async fn shows(shown: impl Fn() -> bool) {
    until(EFFECT_TIMEOUT, || async { shown().then_some(()) }).await;
}
