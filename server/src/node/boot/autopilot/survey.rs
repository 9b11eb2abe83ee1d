//! Rounds of join requests to a set of peers.

use std::collections::BTreeSet;
use std::time::Duration;

use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{JoinRequest, JoinResponse, MembersResponse, call, reply};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, timeout};

use crate::node::boot::peer_query::{QUERY_TIMEOUT, anonymous_hello, query_peer};
use crate::peer::{GrpcNet, PeerNet};

/// Pause between two rounds.
pub(super) const INTERVAL: Duration = Duration::from_millis(250);
/// A reason to wait is logged after this time, because members that start together always wait briefly.
const FIRST_LOG: Duration = Duration::from_secs(2);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The results of one round.
#[derive(Default)]
pub(super) struct Survey {
    pub responses: Vec<JoinResponse>,
    /// The URL and the reason for each peer that did not respond or refused the request.
    pub failures: BTreeSet<String>,
}

impl Survey {
    /// Sends `request` to all `urls`. Ends early if the caller is admitted.
    pub async fn take(net: &GrpcNet, urls: &BTreeSet<String>, request: &JoinRequest) -> Self {
        let call = |url| async move { (url, send(net, url, request).await) };
        let mut calls: FuturesUnordered<_> = urls.iter().map(String::as_str).map(call).collect();
        let mut survey = Self::default();
        while survey.admission().is_none()
            && let Some((url, response)) = calls.next().await
        {
            let failure = response.as_ref().map_or_else(|why| why, |it| &it.refusal);
            if !failure.is_empty() {
                survey.failures.insert(format!("{url}: {failure}"));
            }
            survey.responses.extend(response);
        }
        survey
    }

    /// Returns the caller's ID and cluster, if it was admitted.
    pub fn admission(&self) -> Option<(u64, &MembersResponse)> {
        let response = self.responses.iter().find(|it| it.member_id != 0)?;
        Some((response.member_id, response.cluster.as_ref()?))
    }

    /// Returns the membership that each peer with data reports.
    pub fn clusters(&self) -> impl Iterator<Item = &MembersResponse> {
        self.responses.iter().filter_map(|it| it.cluster.as_ref())
    }

    /// Returns the peer URLs of each member that is authorized to create the cluster.
    pub fn creators(&self) -> impl Iterator<Item = &Vec<String>> {
        let creators = self
            .responses
            .iter()
            .filter(|it| it.phase() == Phase::Creating);
        creators.map(|it| &it.peer_urls)
    }

    /// Whether every peer has confirmed that it has no data. A peer that is down may hold the last copy of a cluster.
    pub fn is_all_empty(&self) -> bool {
        self.failures.is_empty() && self.responses.iter().all(|it| it.phase() != Phase::Member)
    }
}

async fn send(net: &GrpcNet, url: &str, request: &JoinRequest) -> Result<JoinResponse, String> {
    let response = async {
        let opened = net.open(vec![url.to_owned()], anonymous_hello()).await;
        let stream = opened.map_err(|error| error.to_string())?;
        match query_peer(stream, call::Question::Join(request.clone())).await {
            Some(reply::Answer::Join(response)) => Ok(response),
            Some(_) => Err("the peer does not support autopilot".to_owned()),
            None => Err("the connection closed".to_owned()),
        }
    };
    let response = timeout(2 * QUERY_TIMEOUT, response).await;
    response.unwrap_or_else(|_| Err("timed out".to_owned()))
}

/// Logs the reason for a long wait when it changes, and periodically.
#[derive(Default)]
pub(super) struct WaitLog {
    /// The current reason, and when to log it next.
    due: Option<(&'static str, Instant)>,
}

impl WaitLog {
    pub fn note(&mut self, reason: &'static str, survey: &Survey) {
        let now = Instant::now();
        self.due.take_if(|(last, _)| *last != reason);
        let (_, due) = self.due.get_or_insert((reason, now + FIRST_LOG));
        if *due <= now {
            *due = now + LOG_INTERVAL;
            let failures = Vec::from_iter(survey.failures.iter().cloned()).join("; ");
            tracing::warn!(failures, "{reason}");
        }
    }
}
