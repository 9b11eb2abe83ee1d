//! Crashes and stalls at the server's failpoints. Requires a build with the `chaos` feature.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use tokio::time::Instant;

use super::process::restart_stopped;
use super::{FaultResult, Injection, idle, skip};
use crate::plan::{PointAction, Target};
use crate::real::http;
use crate::real::node::Node;
use crate::real::wait::POLL_INTERVAL;

/// Minimum time that the server gets to reach a failpoint.
const REACH_TIMEOUT: Duration = Duration::from_secs(6);

/// Time from a broken connection until the process's exit is observed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The endpoint that lists and arms failpoints.
const PAGE: &str = "/debug/chaos/points";

#[derive(Deserialize)]
struct Points {
    points: Vec<Point>,
}

#[derive(Deserialize)]
struct Point {
    name: String,
    hits: u64,
}

pub(super) async fn point(
    injection: &mut Injection,
    target: Target,
    point: &str,
    action: PointAction,
) -> FaultResult {
    let nodes = injection.take(target).await?;
    let mut before = Vec::new();
    for node in &nodes {
        match http::request(node.member, "GET", PAGE).await {
            Ok((200, body)) => before.push(hits(&body, point)?),
            Ok(_) => return skip("the server was built without failpoints"),
            Err(_) => return idle(format!("m{} does not respond", node.member)),
        }
    }
    injection.installing();
    let armed = match action {
        PointAction::Crash => "crash".to_owned(),
        PointAction::Stall(ms) => format!("stall:{ms}"),
    };
    for node in &nodes {
        if action == PointAction::Crash {
            node.expect_crash();
        }
        arm(node, &format!("{point}={armed}")).await?;
    }
    let call_timeout = REACH_TIMEOUT.max(injection.hold);
    let began = Instant::now();
    let mut reached = 0;
    while reached < nodes.len() && began.elapsed() < call_timeout && !*injection.over.borrow() {
        tokio::time::sleep(POLL_INTERVAL).await;
        reached = 0;
        for (node, before) in nodes.iter().zip(&before) {
            reached += usize::from(match action {
                PointAction::Crash => node.ended_as_expected(),
                PointAction::Stall(_) => now(node, point).await.is_some_and(|now| now > *before),
            });
        }
    }
    let came = reached > 0;
    if came {
        injection.proved(format!(
            "{reached} of {} members hit failpoint {point}: {armed}",
            nodes.len()
        ));
        injection.hold().await;
        injection.healing();
    }
    for node in nodes.iter().filter(|node| node.runs()) {
        arm(node, "").await?;
        node.blame();
    }
    let text = restart_stopped(&nodes).await?;
    if !came {
        return idle(format!(
            "failpoint {point} was not hit within {call_timeout:?}"
        ));
    }
    injection.healed(format!("disarmed; {text}"));
    Ok(())
}

/// Arms this failpoint and disarms all others.
async fn arm(node: &Arc<Node>, list: &str) -> Result<()> {
    let path = if list.is_empty() {
        PAGE.to_owned()
    } else {
        format!("{PAGE}?arm={list}")
    };
    match http::request(node.member, "PUT", &path).await {
        Ok((status, body)) => {
            ensure!(
                status == 200,
                "m{} failed to arm {list}: {body}",
                node.member
            );
            Ok(())
        }
        // The member may have crashed at the failpoint before it responded.
        Err(_) if node.ended(EXIT_TIMEOUT).await => Ok(()),
        Err(error) => Err(error),
    }
}

/// Returns how often a member has reached a failpoint, if it responds.
async fn now(node: &Arc<Node>, point: &str) -> Option<u64> {
    let (_, body) = http::request(node.member, "GET", PAGE).await.ok()?;
    hits(&body, point).ok()
}

fn hits(body: &str, point: &str) -> Result<u64> {
    let points: Points = serde_json::from_str(body)?;
    let found = points.points.iter().find(|known| known.name == point);
    Ok(found
        .with_context(|| format!("unknown failpoint {point}"))?
        .hits)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::history::{MemberEvent, Recorder};
    use crate::real::address::Party;
    use crate::real::net;
    use crate::real::node::Layout;

    use super::*;

    /// Returns a member whose process exits at once, because its network namespace does not exist.
    fn short_lived(home: &Path, recorder: &Recorder) -> Arc<Node> {
        let layout = Layout {
            member: u64::MAX,
            home: home.to_owned(),
            disk: None,
            clock: None,
            server: "true".into(),
            arguments: Vec::new(),
            environment: Vec::new(),
            group: None,
            open_files: None,
            observer: net::dial(Party::Observer, None),
        };
        let node = Arc::new(Node::new(layout, recorder));
        node.start().unwrap();
        node
    }

    #[tokio::test]
    async fn a_member_that_exits_during_the_request_may_have_reached_the_failpoint() {
        let home = tempfile::tempdir().unwrap();
        let node = short_lived(home.path(), &Recorder::begin());
        assert!(node.runs());
        arm(&node, "log.before_sync=crash").await.unwrap();
        assert!(!node.runs());
    }

    #[tokio::test]
    async fn an_end_that_is_no_crash_at_a_point_is_blamed_though_one_is_armed() {
        let home = tempfile::tempdir().unwrap();
        let recorder = Recorder::begin();
        let node = short_lived(home.path(), &recorder);
        node.expect_crash();
        assert!(node.ended(REACH_TIMEOUT).await);
        assert!(!node.ended_as_expected());
        let steps = recorder.history().members;
        let blamed =
            |event: &MemberEvent| matches!(event, MemberEvent::Ended { expected, .. } if !expected);
        assert!(steps.iter().any(|step| blamed(&step.event)));
    }
}
