//! One client: opens a session, acquires a lock, and then renews on one connection and watches on another.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::transport::{Lane, RENEW, Refusal, Retries, Transport, WATCH, is_result};
use crate::acceptance::holders::PREFIX;

const WATCH_DEFERRAL: Duration = Duration::from_secs(3);
const KEEPALIVE_INTERVAL_MAX: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
struct Opened {
    session: String,
    safe_ms: u64,
}

struct Session {
    transport: Transport,
    id: String,
    is_renewing: Cell<bool>,
}

/// Runs client `number` until its session is lost. Releases `turn` once it holds the lock.
pub async fn run(transport: Transport, number: u32, turn: OwnedSemaphorePermit) -> Result<()> {
    let (mut calls, mut renewals) = (Lane::default(), Lane::default());
    transport.log_in(&mut calls).await?;
    let label = format!("bench@load-generator pid {number}: baton-bench");
    let body =
        json!({"ttl_ms": transport.process.plan.ttl.as_millis(), "label": label}).to_string();
    let (response, sent) = transport
        .call(&mut renewals, "/v1/session/open", &body)
        .await?;
    let opened: Opened = serde_json::from_slice(&response)?;
    let safe = Duration::from_millis(opened.safe_ms);
    let session = Rc::new(Session {
        transport,
        id: opened.session,
        is_renewing: Cell::new(false),
    });

    // Separate tasks, so that an event polls only the future that it concerns.
    let (mut tasks, renewer, mover) = (JoinSet::new(), session.clone(), session.clone());
    tasks.spawn_local(async move { renewer.renew(renewals, sent, safe).await });
    tasks.spawn_local(async move { mover.transport.fail_back().await });
    tasks.spawn_local(async move {
        session.acquire(&mut calls, number).await?;
        drop(turn);
        match number.is_multiple_of(session.transport.process.plan.watch_every) {
            true => session.watch(calls).await,
            false => Ok(()),
        }
    });
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

impl Session {
    async fn acquire(&self, lane: &mut Lane, number: u32) -> Result<()> {
        let body =
            json!({"session": self.id, "id": 1, "lock": format!("{PREFIX}{number}")}).to_string();
        let (response, _) = self
            .transport
            .call(lane, "/v1/session/acquire", &body)
            .await?;
        let status: Value = serde_json::from_slice(&response)?;
        ensure!(status["state"] == "HELD", "the lock is not free");
        self.transport.process.report.borrow_mut().counts.acquired += 1;
        Ok(())
    }

    async fn renew(&self, mut lane: Lane, mut sent: Instant, safe: Duration) -> Result<()> {
        let (process, body) = (
            &self.transport.process,
            json!({"session": self.id}).to_string(),
        );
        loop {
            sleep_until(sent + process.plan.ttl / 3).await;
            self.is_renewing.set(true);
            let renewed =
                timeout_at(sent + safe, self.transport.call(&mut lane, RENEW, &body)).await;
            self.is_renewing.set(false);
            let (gap, mut report) = (sent.elapsed(), process.report.borrow_mut());
            report.longest_gap = report.longest_gap.max(gap);
            let renewed = renewed.ok().filter(|_| gap < safe);
            (_, sent) = renewed.context("the session was not renewed before its deadline")??;
            report.counts.renewals += 1;
        }
    }

    async fn watch(&self, mut lane: Lane) -> Result<()> {
        let (transport, body) = (&self.transport, json!({"session": self.id}).to_string());
        let mut retries = Retries::default();
        loop {
            self.defer().await;
            if transport
                .attempt(&mut lane, WATCH, &body, &mut retries)
                .await?
                .is_none()
            {
                continue;
            }
            retries = Retries::default();
            let route = lane.route;
            tokio::select! {
                biased;
                () = transport.left(route) => {}
                () = self.read_stream(std::mem::take(&mut lane)) => {}
            }
            sleep(Duration::from_millis(rand::random_range(25..225))).await;
        }
    }

    /// Lets a renewal go first after a failover.
    async fn defer(&self) {
        loop {
            let served = self.transport.route_where(|it| it.settled.is_some());
            if let Ok(route) = timeout(WATCH_DEFERRAL, served).await
                && let Some(settled) = route.settled
            {
                if timeout_at(settled, self.transport.left(route))
                    .await
                    .is_err()
                {
                    return;
                }
            } else if !self.is_renewing.get() {
                return;
            }
        }
    }

    /// Reads keepalives until the stream ends, and fails over if the member is at fault.
    async fn read_stream(&self, lane: Lane) {
        let (transport, process) = (&self.transport, &self.transport.process);
        let mut connection = lane.connection.expect("the stream has opened");
        let _counted = process.streams[&transport.endpoint(lane.route)].clone();
        let silence = 2 * KEEPALIVE_INTERVAL_MAX.min(process.plan.ttl / 3) + Duration::from_secs(1);
        loop {
            match timeout(silence, connection.chunk()).await {
                Ok(Ok(message)) if is_result(&message) => {}
                Ok(Ok(end)) if end.is_empty() || !Refusal::parse(&end).causes_failover() => return,
                _ => return transport.fail_over(lane.route),
            }
        }
    }
}
