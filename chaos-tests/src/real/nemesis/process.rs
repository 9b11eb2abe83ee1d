//! Process faults: kill, terminate, pause and restart.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use rand::RngExt;
use rustix::process::Signal;
use tokio::time::Instant;

use super::{FaultResult, Injection, names};
use crate::history::Member;
use crate::plan::Target;
use crate::real::node::Node;
use crate::real::wait::until;

/// How long healing waits for a restarted member to respond. It may be unable to while other members are down.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Time that a server may take to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn kill(injection: &mut Injection, target: Target) -> FaultResult {
    let nodes = injection.take(target).await?;
    injection.installing();
    let before = pids(&nodes);
    kill_all(&nodes).await;
    let gone = nodes.iter().all(|node| !node.runs());
    injection.proved_if(gone, format!("killed: {before}"));
    injection.hold().await;
    injection.healing();
    injection.healed(restart_stopped(&nodes).await?);
    Ok(())
}

pub(super) async fn kill_in_start_up(injection: &mut Injection, target: Target) -> FaultResult {
    let nodes = injection.take(target).await?;
    injection.installing();
    kill_all(&nodes).await;
    let mut killed = 0;
    let began = Instant::now();
    while injection.hold > began.elapsed() && !*injection.over.borrow() {
        let lives = Duration::from_millis(injection.rng.random_range(1..150));
        start(&nodes)?;
        tokio::time::sleep(lives).await;
        killed += nodes.iter().filter(|node| node.runs()).count();
        kill_all(&nodes).await;
    }
    injection.proved_if(killed > 0, format!("killed {killed} times during startup"));
    injection.healing();
    injection.healed(restart_stopped(&nodes).await?);
    Ok(())
}

pub(super) async fn kill_loop(
    injection: &mut Injection,
    target: Target,
    period_ms: u64,
) -> FaultResult {
    let period = Duration::from_millis(period_ms);
    injection.installing();
    let mut everybody_hit: Vec<Member> = Vec::new();
    let mut killed = 0;
    let began = Instant::now();
    while injection.hold > began.elapsed() && !*injection.over.borrow() {
        let nodes = match injection.take(target).await {
            Ok(nodes) => nodes,
            // The next target may be unclaimed.
            Err(_) if killed > 0 => {
                tokio::time::sleep(period).await;
                continue;
            }
            Err(trouble) => return Err(trouble),
        };
        everybody_hit.extend(&injection.members);
        let before = pids(&nodes);
        kill_all(&nodes).await;
        killed += 1;
        if killed == 1 {
            let gone = nodes.iter().all(|node| !node.runs());
            injection.proved_if(gone, format!("killed in the first round: {before}"));
        }
        start(&nodes)?;
        injection.claims.clear();
        tokio::time::sleep(period).await;
    }
    everybody_hit.sort_unstable();
    everybody_hit.dedup();
    injection.members.clone_from(&everybody_hit);
    injection.healing();
    let nodes = injection.claim_when_free(&everybody_hit).await;
    let text = restart_stopped(&nodes).await?;
    injection.healed(format!("{text}, after {killed} rounds"));
    Ok(())
}

pub(super) async fn terminate(injection: &mut Injection, target: Target) -> FaultResult {
    let nodes = injection.take(target).await?;
    injection.installing();
    let before = pids(&nodes);
    let left = stop_gracefully(&nodes).await;
    injection.proved_if(
        left,
        format!("sent SIGTERM: {before}; exited gracefully: {left}"),
    );
    injection.hold().await;
    injection.healing();
    kill_all(&nodes).await;
    injection.healed(restart_stopped(&nodes).await?);
    Ok(())
}

pub(super) async fn pause(injection: &mut Injection, target: Target) -> FaultResult {
    let nodes = injection.take(target).await?;
    injection.installing();
    for node in &nodes {
        node.signal(Signal::STOP);
    }
    let stopped = in_state(&nodes, true).await;
    injection.proved_if(stopped, format!("paused: {}", pids(&nodes)));
    injection.hold().await;
    injection.healing();
    for node in &nodes {
        node.signal(Signal::CONT);
    }
    if !in_state(&nodes, false).await {
        return Err(anyhow::anyhow!("still paused: {}", pids(&nodes)).into());
    }
    injection.healed(format!("running: {}", pids(&nodes)));
    Ok(())
}

pub(super) async fn rolling_restart(injection: &mut Injection) -> FaultResult {
    let nodes = injection.take(Target::All).await?;
    injection.installing();
    let before = pids(&nodes);
    let mut left = true;
    for node in &nodes {
        let one = [node.clone()];
        left &= stop_gracefully(&one).await;
        kill_all(&one).await;
        restart_stopped(&one).await?;
    }
    injection.proved_if(left, format!("restarted one after another: {before}"));
    injection.healing();
    injection.healed(format!("now: {}", pids(&nodes)));
    Ok(())
}

/// Formats the members' PIDs.
pub(super) fn pids(nodes: &[Arc<Node>]) -> String {
    let pids: Vec<String> = nodes
        .iter()
        .map(|node| match node.pid() {
            Some(pid) => format!("m{} is process {pid}", node.member),
            None => format!("m{} is not running", node.member),
        })
        .collect();
    pids.join(", ")
}

pub(super) async fn kill_all(nodes: &[Arc<Node>]) {
    for node in nodes {
        node.expect_end();
        node.signal(Signal::KILL);
    }
    for node in nodes {
        node.kill().await;
    }
}

/// Waits briefly for members that the fault is about to bring down.
pub(super) async fn settle(nodes: &[Arc<Node>]) {
    const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
    join_all(nodes.iter().map(|node| node.ended(EXIT_TIMEOUT))).await;
}

/// Starts the members that are not running.
pub(super) fn start(nodes: &[Arc<Node>]) -> anyhow::Result<()> {
    for node in nodes.iter().filter(|node| !node.runs()) {
        node.start()?;
    }
    Ok(())
}

/// Starts the members that are not running, waits for them to respond, and describes the result.
pub(super) async fn restart_stopped(nodes: &[Arc<Node>]) -> anyhow::Result<String> {
    start(nodes)?;
    let mut quiet = Vec::new();
    let mut ended = Vec::new();
    for node in nodes {
        if !node.responds_within(START_TIMEOUT).await {
            let list = if node.runs() { &mut quiet } else { &mut ended };
            list.push(node.member);
        }
    }
    let mut text = pids(nodes);
    if !quiet.is_empty() {
        text.push_str(&format!("; no response yet from {}", names(&quiet)));
    }
    if !ended.is_empty() {
        text.push_str(&format!("; exited again: {}", names(&ended)));
    }
    Ok(text)
}

/// Sends SIGTERM to all members. Returns whether all exited in time.
pub(super) async fn stop_gracefully(nodes: &[Arc<Node>]) -> bool {
    for node in nodes {
        node.expect_end();
        node.signal(Signal::TERM);
    }
    let mut left = true;
    for node in nodes {
        left &= node.ended(STOP_TIMEOUT).await;
    }
    left
}

/// Waits until all members are paused, or none is.
async fn in_state(nodes: &[Arc<Node>], stopped: bool) -> bool {
    let so = |node: &Arc<Node>| !node.runs() || node.is_in_state('T') == stopped;
    let all = || async { nodes.iter().all(so).then_some(()) };
    let all = until(Duration::from_secs(10), all).await;
    all.is_some() && nodes.iter().any(|node| node.runs())
}
