//! A lease with background keep-alives, and the deadline until which its client may rely on it.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::Context;
use crate::client::Client;
use crate::history::{Nanos, Outcome, Recorder, Response, nanos};

/// A lease and the task that renews it.
///
/// The deadline counts from when the last acknowledged renewal was sent, not from when its response arrived.
#[derive(Debug)]
pub struct Session {
    lease: i64,
    ttl: Duration,
    recorder: Recorder,
    deadline: watch::Receiver<Nanos>,
    renewing: watch::Sender<bool>,
    renewals: JoinHandle<()>,
}

impl Session {
    /// Grants a lease of `seconds` and starts renewing it. Returns `None` unless the grant was acknowledged.
    pub async fn open(
        context: &Context,
        client: &mut Client,
        seconds: i64,
        rng: &mut SmallRng,
    ) -> Option<Self> {
        // A client-chosen ID is known even if the response is lost. Sometimes the server chooses the ID.
        let id = if rng.random_bool(0.2) {
            0
        } else {
            rng.random_range(1..i64::MAX)
        };
        let sent = context.recorder.now();
        let outcome = client
            .call(pb::LeaseGrantRequest { ttl: seconds, id })
            .await;
        let Outcome::Ok(Response::LeaseGrant(granted)) = outcome else {
            return None;
        };
        let ttl = Duration::from_secs(granted.ttl.max(0).cast_unsigned());
        let (deadline, deadline_seen) = watch::channel(sent.saturating_add(nanos(ttl)));
        let (renewing, renewing_seen) = watch::channel(true);
        let renewer = Renewer {
            client: context.client(client.workload(), context.any_member(rng)),
            members: context.members,
            recorder: context.recorder.clone(),
            lease: granted.id,
            ttl,
            deadline,
            renewing: renewing_seen,
        };
        Some(Self {
            lease: granted.id,
            ttl,
            recorder: context.recorder.clone(),
            deadline: deadline_seen,
            renewing,
            renewals: tokio::spawn(renewer.run()),
        })
    }

    /// The lease.
    pub fn lease(&self) -> i64 {
        self.lease
    }

    /// The granted TTL.
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Returns the time until which the lease is valid without further renewals, or 0 if the server reported it gone.
    pub fn deadline(&self) -> Nanos {
        *self.deadline.borrow()
    }

    /// Returns whether the lease is certainly still valid.
    pub fn is_alive(&self) -> bool {
        self.recorder.now() < self.deadline()
    }

    /// Waits until the lease may have expired.
    pub async fn lost(&self) {
        let mut deadline = self.deadline.clone();
        loop {
            let until = *deadline.borrow_and_update();
            if self.recorder.now() >= until {
                return;
            }
            let passed = tokio::time::sleep_until(self.recorder.instant(until));
            tokio::select! {
                biased;
                Ok(()) = deadline.changed() => {}
                () = passed => {}
            }
        }
    }

    /// Stops renewing without releasing anything, like a paused client.
    pub async fn freeze(&mut self) {
        // The renewer has already exited if the lease is gone.
        let _ = self.renewing.send(false);
        // Wait for a renewal in flight, so that the deadline is final.
        let _ = (&mut self.renewals).await;
    }

    /// Revokes the lease, which deletes its keys.
    pub async fn close(mut self, client: &mut Client) {
        if !self.renewals.is_finished() {
            self.freeze().await;
        }
        client.call(pb::LeaseRevokeRequest { id: self.lease }).await;
    }
}

/// The task that renews a lease.
struct Renewer {
    client: Client,
    members: u64,
    recorder: Recorder,
    lease: i64,
    ttl: Duration,
    deadline: watch::Sender<Nanos>,
    renewing: watch::Receiver<bool>,
}

impl Renewer {
    async fn run(mut self) {
        let mut wait = self.ttl / 3;
        loop {
            let stopped = self.renewing.wait_for(|renewing| !*renewing);
            if tokio::time::timeout(wait, stopped).await.is_ok() {
                return;
            }
            let sent = self.recorder.now();
            let renewal = pb::LeaseKeepAliveRequest {
                id: self.lease,
                ..Default::default()
            };
            match self.client.call_within(renewal, self.ttl / 3).await {
                Outcome::Ok(Response::LeaseKeepAlive(response)) if response.ttl > 0 => {
                    let ttl = Duration::from_secs(response.ttl.cast_unsigned());
                    self.deadline.send_replace(sent.saturating_add(nanos(ttl)));
                    wait = self.ttl / 3;
                }
                Outcome::Ok(_) => {
                    self.deadline.send_replace(0);
                    return;
                }
                Outcome::Failed(_) | Outcome::Unknown(_) => {
                    let next = self.client.member() % self.members + 1;
                    self.client.move_to(next);
                    wait = self.ttl / 20;
                }
            }
        }
    }
}
