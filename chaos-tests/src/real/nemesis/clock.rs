//! Clock faults: jumps, strobes and drift of the wall clock. The timestamps in the server log prove them.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::Context;
use tokio::time::Instant;

use super::{Abort, FaultResult, Injection};
use crate::plan::Target;
use crate::real::clock::{self, Clock, RIGHT};
use crate::real::http;
use crate::real::node::Node;
use crate::real::wait::{POLL_INTERVAL, until};

/// Tolerated clock error in seconds: the time that a line may take to be logged and read.
const SLACK: f64 = 2.0;

/// How long to wait for a member that logs no timestamp.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a server may take to log a line.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a clock is observed to measure its rate.
const RATE_WINDOW: Duration = Duration::from_millis(1500);

pub(super) async fn jump(injection: &mut Injection, target: Target, seconds: i64) -> FaultResult {
    let nodes = injection.take(target).await?;
    let clocks = clocks(&nodes)?;
    injection.installing();
    for clock in &clocks {
        clock.set(&format!("{seconds:+}"))?;
    }
    #[allow(clippy::cast_precision_loss, reason = "durations in a plan are small")]
    let wanted = seconds as f64;
    let found = all_ahead(&nodes).await;
    let so = found
        .iter()
        .all(|found| found.is_some_and(|ahead| (ahead - wanted).abs() < SLACK));
    injection.proved_if(so, say(&found));
    injection.hold().await;
    set_right(injection, &nodes, &clocks).await
}

pub(super) async fn strobe(
    injection: &mut Injection,
    target: Target,
    ms: i64,
    period_ms: u64,
) -> FaultResult {
    let nodes = injection.take(target).await?;
    let clocks = clocks(&nodes)?;
    injection.installing();
    #[allow(clippy::cast_precision_loss, reason = "durations in a plan are small")]
    let wanted = ms as f64 / 1000.0;
    let there = format!("{wanted:+}");
    for clock in &clocks {
        clock.set(&there)?;
    }
    let found = all_ahead(&nodes).await;
    let moved = |ahead: f64| (ahead - wanted).abs() < (wanted.abs() / 2.0).min(SLACK);
    let so = found.iter().all(|found| found.is_some_and(moved));
    injection.proved_if(so, say(&found));
    let mut away = true;
    while injection.holds() {
        injection.wait(Duration::from_millis(period_ms)).await;
        away = !away;
        for clock in &clocks {
            clock.set(if away { &there } else { RIGHT })?;
        }
    }
    set_right(injection, &nodes, &clocks).await
}

pub(super) async fn rate(injection: &mut Injection, target: Target, percent: u32) -> FaultResult {
    let nodes = injection.take(target).await?;
    let clocks = clocks(&nodes)?;
    injection.installing();
    let rate = f64::from(percent) / 100.0;
    for clock in &clocks {
        clock.set(&format!("+0 x{rate}"))?;
    }
    let before = all_ahead(&nodes).await;
    tokio::time::sleep(RATE_WINDOW).await;
    let after = all_ahead(&nodes).await;
    let mut so = true;
    let mut said = Vec::new();
    for (before, after) in before.iter().zip(&after) {
        let (Some(before), Some(after)) = (before, after) else {
            so = false;
            said.push("no timestamp in the server log".to_owned());
            continue;
        };
        let gained = after - before;
        let wanted = RATE_WINDOW.as_secs_f64() * (rate - 1.0);
        so &= gained.signum() == wanted.signum() && gained.abs() > wanted.abs() / 2.0;
        said.push(format!("{gained:+.2} s in {RATE_WINDOW:?}"));
    }
    injection.proved_if(so, said.join(", "));
    injection.hold().await;
    set_right(injection, &nodes, &clocks).await
}

async fn set_right(
    injection: &mut Injection,
    nodes: &[Arc<Node>],
    clocks: &[&Clock],
) -> FaultResult {
    injection.healing();
    for clock in clocks {
        clock.set(RIGHT)?;
    }
    let found = all_ahead(nodes).await;
    let right = |found: &Option<f64>| found.is_none_or(|ahead| ahead.abs() < SLACK);
    if !found.iter().all(right) {
        return Err(anyhow::anyhow!("clocks are still skewed: {}", say(&found)).into());
    }
    injection.healed(say(&found));
    Ok(())
}

/// The clocks of members.
fn clocks(nodes: &[Arc<Node>]) -> FaultResult<Vec<&Clock>> {
    let clocks = nodes.iter().map(|node| {
        node.clock.as_ref().ok_or_else(|| {
            let reason = clock::missing(node.server());
            Abort::Skipped(reason.unwrap_or_else(|| "the members' clocks cannot be changed".into()))
        })
    });
    clocks.collect()
}

/// Measures the offset of each member's clock, waiting for members that another fault has killed.
async fn all_ahead(nodes: &[Arc<Node>]) -> Vec<Option<f64>> {
    let began = Instant::now();
    let mut found = Vec::new();
    for node in nodes {
        let left = RECOVERY_TIMEOUT.saturating_sub(began.elapsed());
        found.push(until(left, || async { ahead(node).await.ok() }).await);
    }
    found
}

fn say(found: &[Option<f64>]) -> String {
    let said: Vec<String> = found
        .iter()
        .map(|found| match found {
            Some(ahead) => format!("{ahead:+.2} s"),
            None => "no timestamp in the server log".to_owned(),
        })
        .collect();
    format!("clock offsets: {}", said.join(", "))
}

/// Measures the offset of a member's clock in seconds. A request with a disallowed host name makes the member log a timestamped
/// line.
async fn ahead(node: &Node) -> anyhow::Result<f64> {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let host = format!("clock-{}.invalid", NEXT.fetch_add(1, Ordering::Relaxed));
    http::request_with_host(node.member, "GET", "/version", &host).await?;
    let began = Instant::now();
    loop {
        let log = fs::read(node.log())?;
        let log = String::from_utf8_lossy(&log);
        if let Some(line) = log.lines().rev().find(|line| line.contains(&host)) {
            let entry: serde_json::Value = serde_json::from_str(line)?;
            let written = entry["ts"]
                .as_str()
                .context("the log line has no `ts` field")?;
            let theirs = humantime::parse_rfc3339(written)?;
            let ours = SystemTime::now();
            return Ok(match theirs.duration_since(ours) {
                Ok(ahead) => ahead.as_secs_f64(),
                Err(behind) => -behind.duration().as_secs_f64(),
            });
        }
        anyhow::ensure!(
            began.elapsed() < LOG_TIMEOUT,
            "the server did not log the request for {host}"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
