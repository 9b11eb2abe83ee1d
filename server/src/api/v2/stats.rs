//! `/v2/stats` handlers: member statistics for legacy dashboards.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::log::V2Action;
use batond_base::telemetry::logging::since_epoch;
use http::{StatusCode, request};
use serde::Serialize;

use super::members::{HttpError, refuse};
use super::{V2, json, nanos};
use crate::api::http::{HttpResponse, build_response, method_not_allowed};

/// The counted actions, in etcd's output order.
const ACTIONS: [(V2Action, &str); 7] = [
    (V2Action::Get, "gets"),
    (V2Action::Set, "sets"),
    (V2Action::Delete, "delete"),
    (V2Action::Update, "update"),
    (V2Action::Create, "create"),
    (V2Action::CompareAndSwap, "compareAndSwap"),
    (V2Action::CompareAndDelete, "compareAndDelete"),
];

/// Per-action counts of the requests that this member has served.
#[derive(Debug, Default)]
pub(super) struct Counts {
    succeeded: [AtomicU64; ACTIONS.len()],
    failed: [AtomicU64; ACTIONS.len()],
}

impl Counts {
    pub(super) fn add(&self, action: V2Action, has_succeeded: bool) {
        let counts = match has_succeeded {
            true => &self.succeeded,
            false => &self.failed,
        };
        for ((counted, _), count) in ACTIONS.iter().zip(counts) {
            if *counted == action {
                count.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

/// The field order matches etcd's, here and in the structs below.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SelfStats {
    name: String,
    id: String,
    state: &'static str,
    start_time: String,
    leader_info: LeaderInfo,
    recv_append_request_cnt: u64,
    send_append_request_cnt: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LeaderInfo {
    leader: String,
    uptime: String,
    start_time: String,
}

#[derive(Serialize)]
struct Leader {
    leader: String,
    followers: BTreeMap<String, Follower>,
}

#[derive(Serialize)]
struct Follower {
    latency: Latency,
    counts: FollowerCounts,
}

/// In milliseconds.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Latency {
    current: f64,
    average: f64,
    standard_deviation: f64,
    minimum: f64,
    maximum: f64,
}

#[derive(Serialize)]
struct FollowerCounts {
    fail: u64,
    success: u64,
}

impl V2 {
    pub(super) async fn stats(
        &self,
        request: &request::Parts,
        stats: impl Fn(&Self) -> HttpResponse,
    ) -> HttpResponse {
        if let Some(refusal) = method_not_allowed(request, "GET") {
            return refusal;
        }
        match self.caller(request).await {
            Ok(_) => stats(self),
            Err(refusal) => HttpError::from(refusal).into_response(),
        }
    }

    pub(super) fn self_stats(&self) -> HttpResponse {
        let me = self.core.member_id();
        let name = self
            .core
            .stale_state()
            .members()
            .get(&me)
            .map(|member| member.name.clone());
        let leadership = *self.core.membership().leadership().borrow();
        let uptime = leadership.since.elapsed();
        let (sent, received) = self.core.health().appends();
        stats_response(&SelfStats {
            name: name.unwrap_or_default(),
            id: format!("{me:x}"),
            state: match leadership.leader == me {
                true => "StateLeader",
                false => "StateFollower",
            },
            start_time: time_text(self.started),
            leader_info: LeaderInfo {
                leader: format!("{:x}", leadership.leader),
                uptime: format!("{}s", uptime.as_secs_f64()),
                start_time: time_text(since_epoch().saturating_sub(uptime)),
            },
            recv_append_request_cnt: received,
            send_append_request_cnt: sent,
        })
    }

    /// Serves `/v2/stats/leader`. Only the leader has statistics about followers.
    pub(super) fn leader_stats(&self) -> HttpResponse {
        let me = self.core.member_id();
        if !self.core.membership().is_leader() {
            return refuse(StatusCode::FORBIDDEN, "not current leader").into_response();
        }
        let stats = self.core.health().heartbeat_stats();
        let followers = stats.into_iter().map(|(id, stats)| {
            let latency = Latency {
                current: stats.last,
                average: stats.mean,
                standard_deviation: stats.standard_deviation(),
                minimum: stats.lowest,
                maximum: stats.highest,
            };
            let counts = FollowerCounts {
                fail: stats.failed,
                success: stats.succeeded,
            };
            (format!("{id:x}"), Follower { latency, counts })
        });
        stats_response(&Leader {
            leader: format!("{me:x}"),
            followers: followers.collect(),
        })
    }

    pub(super) fn store_stats(&self) -> HttpResponse {
        let counts = self.counts.succeeded.iter().zip(&self.counts.failed);
        let mut text = "{".to_owned();
        for ((_, name), counts) in ACTIONS.iter().zip(counts) {
            let [succeeded, failed] =
                [counts.0, counts.1].map(|count| count.load(Ordering::Relaxed));
            text += &format!("\"{name}Success\":{succeeded},\"{name}Fail\":{failed},");
        }
        let (expired, watchers) = (self.watchers.expired(), self.watchers.count());
        text += &format!("\"expireCount\":{expired},\"watchers\":{watchers}}}");
        build_response(StatusCode::OK, "application/json", text)
    }
}

fn time_text(unix_time: Duration) -> String {
    json::time_text(nanos(unix_time))
}

fn stats_response(stats: &impl Serialize) -> HttpResponse {
    let text = serde_json::to_string(stats).unwrap_or_default();
    build_response(StatusCode::OK, "application/json", text)
}
