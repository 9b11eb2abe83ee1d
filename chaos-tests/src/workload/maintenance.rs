//! Maintenance workload: compaction (also exactly at a deletion), defragmentation, hash comparison, leader transfer, and status
//! and alarm requests.

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Context;
use super::kv_ops::{delete, put};
use super::stream::Stream;
use crate::client::Client;
use crate::history::{Member, Outcome, Request, Response};

/// Workload name in histories.
pub const WORKLOAD: &str = "maintenance";

/// Maximum distance of a compaction behind the latest revision.
const BEHIND: i64 = 300;

/// Offset that certainly yields a future revision.
const AHEAD: i64 = 1_000_000;

/// Runs `clients` operators, each with a connection to every member.
pub async fn run(context: Context, clients: u32) {
    let mut tasks = JoinSet::new();
    for number in 0..clients {
        let rng = context.rng(&format!("{WORKLOAD}/{number}"));
        let members = 1..=context.members;
        let operator = Operator {
            clients: members.map(|m| context.client(WORKLOAD, m)).collect(),
            context: context.clone(),
            rng,
            number,
            serial: 0,
        };
        tasks.spawn(operator.run());
    }
    tasks.join_all().await;
}

struct Operator {
    context: Context,
    rng: SmallRng,
    /// One client per member, in member order.
    clients: Vec<Client>,
    number: u32,
    serial: u64,
}

impl Operator {
    async fn run(mut self) {
        while !self.context.stopped() {
            match self.rng.random_range(0..20) {
                0..=3 => self.compact().await,
                4..=6 => self.compact_at_a_deletion().await,
                7 => {
                    self.anywhere(pb::DefragmentRequest {}).await;
                }
                8..=12 => self.hashes().await,
                13..=16 => {
                    self.statuses().await;
                }
                17..=18 => self.move_leader().await,
                _ => {
                    // The default action lists the alarms.
                    self.anywhere(pb::AlarmRequest::default()).await;
                }
            }
            self.context.rest(&mut self.rng).await;
        }
    }

    /// Sends a request to a random member.
    async fn anywhere(&mut self, request: impl Into<Request>) -> Option<Response> {
        let at = self.rng.random_range(0..self.clients.len());
        match self.clients[at].call(request).await {
            Outcome::Ok(response) => Some(response),
            Outcome::Failed(_) | Outcome::Unknown(_) => None,
        }
    }

    /// Returns a random member's current revision.
    async fn revision(&mut self) -> Option<i64> {
        let response = self.anywhere(pb::StatusRequest {}).await;
        response.map(|response| response.header().revision)
    }

    /// Compacts behind the latest revision, at it, or at a future one, which must be rejected.
    async fn compact(&mut self) {
        let Some(newest) = self.revision().await else {
            return;
        };
        let revision = match self.rng.random_range(0..8) {
            0..=1 => newest,
            2 => newest + AHEAD,
            _ => newest - self.rng.random_range(0..BEHIND),
        };
        if revision <= newest && !self.was_witnessed(revision).await {
            return;
        }
        let physical = self.rng.random_bool(0.3);
        let revision = revision.max(1);
        let compaction = pb::CompactionRequest { revision, physical };
        self.anywhere(compaction).await;
    }

    /// Waits for a witness to see `revision`, after which a compaction leaves no gap in the event log.
    async fn was_witnessed(&self, revision: i64) -> bool {
        let call_timeout = self.context.call_timeout;
        self.context.witnessed.has(revision, call_timeout).await
    }

    /// Compacts exactly at a deletion, then watches from that revision at every member. Each must deliver the deletion.
    async fn compact_at_a_deletion(&mut self) {
        let key = Bytes::from(format!("{WORKLOAD}/{}", self.number));
        for _ in 0..2 {
            let put = self.put(&key);
            if self.anywhere(put).await.is_none() {
                return;
            }
        }
        let Some(deleted) = self.anywhere(delete(&key)).await else {
            return;
        };
        let revision = deleted.header().revision;
        let put = self.put(&key);
        let Some(last) = self.anywhere(put).await else {
            return;
        };
        if !self.was_witnessed(revision).await {
            return;
        }
        let physical = self.rng.random_bool(0.5);
        let compaction = pb::CompactionRequest { revision, physical };
        if self.anywhere(compaction).await.is_none() {
            return;
        }
        for member in 1..=self.context.members {
            let last = last.header().revision;
            self.watch(member, key.clone(), revision, last).await;
        }
    }

    fn put(&mut self, key: &Bytes) -> pb::PutRequest {
        self.serial += 1;
        let value = format!("{WORKLOAD}/{}/{}", self.number, self.serial);
        put(key, value, 0)
    }

    /// Watches a key at `member` from revision `from` until the event at `to`.
    async fn watch(&mut self, member: Member, key: Bytes, from: i64, to: i64) {
        let watcher = self.context.recorder.next_watcher();
        let create = pb::WatchCreateRequest {
            key,
            start_revision: from,
            prev_kv: true,
            ..Default::default()
        };
        let opening = Stream::open(&self.context, WORKLOAD, member, watcher, create);
        let Ok(mut stream) = opening.await else {
            return;
        };
        let limit = Instant::now() + self.context.call_timeout;
        while Instant::now() < limit {
            match stream.receive_within(limit - Instant::now()).await {
                Ok(Some((_, response))) => {
                    let last = response.events.last().and_then(|event| event.kv.as_ref());
                    if response.canceled || last.is_some_and(|last| last.mod_revision >= to) {
                        break;
                    }
                }
                Ok(None) | Err(_) => break,
            }
        }
    }

    /// Requests the hash of one revision from every member.
    async fn hashes(&mut self) {
        let Some(newest) = self.revision().await else {
            return;
        };
        let behind = self.rng.random_range(0..4) * self.rng.random_range(0..20);
        let revision = (newest - behind).max(1);
        for client in &mut self.clients {
            client.call(pb::HashKvRequest { revision }).await;
        }
    }

    /// Returns the index, ID and known leader of each member that responds.
    async fn statuses(&mut self) -> Vec<(usize, u64, u64)> {
        let mut ids = Vec::new();
        for (at, client) in self.clients.iter_mut().enumerate() {
            if let Outcome::Ok(Response::Status(status)) = client.call(pb::StatusRequest {}).await {
                let header = status.header.unwrap_or_default();
                ids.push((at, header.member_id, status.leader));
            }
        }
        ids
    }

    /// Transfers leadership to another member.
    async fn move_leader(&mut self) {
        let statuses = self.statuses().await;
        let leads = |(_, id, leader): &&(usize, u64, u64)| id == leader;
        let Some(&(leader, leader_id, _)) = statuses.iter().find(leads) else {
            return;
        };
        let others: Vec<u64> = statuses
            .iter()
            .map(|(_, id, _)| *id)
            .filter(|id| *id != leader_id)
            .collect();
        if others.is_empty() {
            return;
        }
        let target_id = others[self.rng.random_range(0..others.len())];
        let request = pb::MoveLeaderRequest { target_id };
        self.clients[leader].call(request).await;
    }
}
