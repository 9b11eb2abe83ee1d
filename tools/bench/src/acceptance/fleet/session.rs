//! One client: opens a session, acquires a lock, and then renews on one connection and watches on another.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::task::{JoinSet, spawn_local};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::call::{Call, RENEW, Refusal, WATCH, is_result};
use super::transport::{Lane, Transport};
use crate::acceptance::holders::PREFIX;

const KEEPALIVE_INTERVAL_MAX: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
struct Opened {
    session: String,
    safe_ms: u64,
}

#[derive(Default, Deserialize)]
struct Renewed {
    #[serde(default)]
    cursor: String,
}

struct Session {
    transport: Rc<Transport>,
    id: String,
    renewed: Notify,
    /// Duration of the latest successful attempt to renew.
    latency: Cell<Duration>,
}

/// Runs client `number` until its session is lost. Releases `turn` once it holds the lock.
pub async fn run(transport: Rc<Transport>, number: u32, turn: OwnedSemaphorePermit) -> Result<()> {
    let (mut calls, mut renewals) = (Lane::default(), Lane::default());
    transport.log_in(&mut calls).await?;
    let label = format!("bench@load-generator pid {number}: baton-bench");
    let body = json!({"ttl_ms": transport.process.plan.ttl.as_millis(), "label": label});
    let open = Call::new("/v1/session/open", &body);
    let (response, sent) = transport.call(&mut renewals, &open).await?;
    let opened: Opened = serde_json::from_slice(&response)?;
    let safe = Duration::from_millis(opened.safe_ms);
    let session = Rc::new(Session {
        transport,
        id: opened.session,
        renewed: Notify::new(),
        latency: Cell::default(),
    });

    // Separate tasks, so that an event polls only the future that it concerns.
    let (mut tasks, renewer, mover) = (JoinSet::new(), session.clone(), session.clone());
    let holder = session.clone();
    tasks.spawn_local(async move { renewer.renew(renewals, sent, safe).await });
    tasks.spawn_local(async move { mover.transport.fail_back().await });
    tasks.spawn_local(async move {
        holder.acquire(&mut calls, number).await?;
        drop(turn);
        match number.is_multiple_of(holder.transport.process.plan.watch_every) {
            true => holder.watch(calls).await,
            false => Ok(()),
        }
    });
    while let Some(ended) = tasks.join_next().await {
        if let Err(error) = ended? {
            // A refusal means that the session has expired, and needs no cleanup.
            if !error.is::<Refusal>() {
                spawn_local(async move { session.transport.close(&session.id).await });
            }
            return Err(error);
        }
    }
    Ok(())
}

impl Session {
    async fn acquire(&self, lane: &mut Lane, number: u32) -> Result<()> {
        let body = json!({"session": self.id, "id": 1, "lock": format!("{PREFIX}{number}")});
        let acquire = Call::new("/v1/session/acquire", &body);
        let (response, _) = self.transport.call(lane, &acquire).await?;
        let status: Value = serde_json::from_slice(&response)?;
        ensure!(status["state"] == "HELD", "the lock is not free");
        self.transport.process.report.borrow_mut().counts.acquired += 1;
        Ok(())
    }

    async fn renew(&self, mut lane: Lane, mut sent: Instant, safe: Duration) -> Result<()> {
        let (process, mut latest) = (&self.transport.process, Renewed::default());
        loop {
            sleep_until(sent + process.plan.ttl / 3).await;
            let mut call = Call::new(RENEW, &json!({"session": self.id, "cursor": latest.cursor}));
            call.deadline = Some(sent + safe);
            let renewed = timeout_at(sent + safe, self.transport.call(&mut lane, &call)).await;
            let (gap, mut report) = (sent.elapsed(), process.report.borrow_mut());
            report.longest_gap = report.longest_gap.max(gap);
            let renewed = renewed.ok().filter(|_| gap < safe);
            let (response, at) =
                renewed.context("the session was not renewed before its deadline")??;
            (latest, sent) = (serde_json::from_slice(&response)?, at);
            report.counts.renewals += 1;
            self.latency.set(sent.elapsed());
            self.renewed.notify_waiters();
        }
    }

    async fn watch(&self, mut lane: Lane) -> Result<()> {
        let transport = &self.transport;
        loop {
            transport.follow(&mut lane);
            let route = lane.route;
            let ended = tokio::select! {
                biased;
                () = transport.left(route) => Ok(()),
                ended = self.read_stream(&mut lane) => ended,
            };
            if let Err(error) = ended {
                transport.react(&mut lane, error).await?;
            }
            // Spreads the handshakes of a failed member's clients over a renewal interval.
            self.renewed.notified().await;
            // A slow renewal shows that the member is still busy with handshakes.
            sleep((20 * self.latency.get()).min(transport.process.plan.ttl)).await;
            sleep(Duration::from_millis(rand::random_range(25..225))).await;
        }
    }

    /// Opens the stream, and reads keepalives until it ends. Silence is not an error, nor is a
    /// connection that breaks after the first message, because they do not move the client.
    async fn read_stream(&self, lane: &mut Lane) -> Result<()> {
        let (transport, process) = (&self.transport, &self.transport.process);
        let silence = 2 * KEEPALIVE_INTERVAL_MAX.min(process.plan.ttl / 3) + Duration::from_secs(1);
        let call = Call::new(WATCH, &json!({"session": self.id}));
        let Ok(opened) = timeout(silence, transport.attempt(lane, &call, silence)).await else {
            return Ok(());
        };
        opened?;
        let mut connection = lane.connection.take().expect("the stream has opened");
        let _counted = process.streams[&transport.endpoint(lane.route)].clone();
        loop {
            match timeout(silence, connection.chunk()).await {
                Ok(Ok(message)) if is_result(&message) => {}
                Ok(Ok(end)) if !end.is_empty() => return Err(Refusal::parse(&end).into()),
                _ => return Ok(()),
            }
        }
    }
}
