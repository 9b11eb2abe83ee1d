//! One round of requests to a set of peers, and what their responses show.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{JoinRequest, JoinResponse, MembersResponse, call, reply};
use batond_replication::peer::PeerNet;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use super::decision::{Cluster, Consent};
use super::peer_query::{QUERY_TIMEOUT, anonymous_hello, members_at, query_peer};

/// Pause between two rounds.
pub(super) const INTERVAL: Duration = Duration::from_millis(250);

/// The results of one round, by peer URL.
#[derive(Default)]
pub(super) struct Survey {
    pub responses: BTreeMap<String, JoinResponse>,
    /// The reason for each peer that did not respond or refused the request.
    failures: BTreeMap<String, String>,
}

impl Survey {
    /// Sends each of `urls` its `request`. Ends early if the caller is admitted.
    pub async fn take(
        net: &dyn PeerNet,
        urls: &BTreeSet<String>,
        request: impl Fn(&String) -> JoinRequest,
    ) -> Self {
        let request = &request;
        let call = |url: String| async move {
            let mut response = send(net, &url, &request(&url)).await;
            // Only a membership query shows whether the peer has quorum, and it needs no token.
            if let Ok(it) = &mut response
                && (it.phase(), it.member_id) == (Phase::Member, 0)
                && let Some(cluster) = members_at(net, std::slice::from_ref(&url)).await
            {
                it.cluster = Some(cluster);
            }
            (url, response)
        };
        let mut calls: FuturesUnordered<_> = urls.iter().cloned().map(call).collect();
        let mut survey = Self::default();
        while survey.admission().is_none()
            && let Some((url, response)) = calls.next().await
        {
            let failure = response.as_ref().map_or_else(|why| why, |it| &it.refusal);
            if !failure.is_empty() {
                survey.failures.insert(url.clone(), failure.clone());
            }
            survey.responses.extend(response.map(|it| (url, it)));
        }
        survey
    }

    /// Describes the peers that did not respond or refused the request.
    pub fn failures(&self) -> String {
        let failures = self.failures.iter();
        Vec::from_iter(failures.map(|(url, why)| format!("{url}: {why}"))).join("; ")
    }

    /// Whether a peer that did not respond is running, but fails the TLS handshake.
    pub async fn has_tls_rejection(&self, net: &dyn PeerNet) -> bool {
        let mut tests = Vec::new();
        for url in self.failures.keys() {
            tests.push(timeout(QUERY_TIMEOUT, net.tls_rejection(url)));
        }
        let results = join_all(tests).await;
        results.iter().any(|it| matches!(it, Ok(Some(_))))
    }

    /// Returns the caller's ID and cluster, if it was admitted.
    pub fn admission(&self) -> Option<(u64, &MembersResponse)> {
        let response = self.responses.values().find(|it| it.member_id != 0)?;
        Some((response.member_id, response.cluster.as_ref()?))
    }

    /// Returns the membership that each running member reports.
    pub fn clusters(&self) -> impl Iterator<Item = &MembersResponse> {
        self.responses.values().filter_map(|it| it.cluster.as_ref())
    }

    /// Returns the peer URLs of each starting member that is in `phase`.
    pub fn in_phase(&self, phase: Phase) -> impl Iterator<Item = &Vec<String>> {
        let responses = self.responses.values();
        responses
            .filter(move |it| it.phase() == phase)
            .map(|it| &it.peer_urls)
    }

    /// Whether every peer has confirmed that it has no data. A peer that is down may hold the last copy of a cluster.
    pub fn is_all_empty(&self) -> bool {
        self.failures.is_empty() && self.cluster() == Cluster::None
    }

    pub fn cluster(&self) -> Cluster {
        let signs = self
            .responses
            .values()
            .map(|it| match (it.phase(), &it.cluster) {
                (Phase::Waiting | Phase::Creating, _) => Cluster::None,
                (Phase::Recovering | Phase::Retired, _) => Cluster::Dormant,
                (Phase::Member, Some(cluster)) if self.is_live(cluster, None) => Cluster::Live,
                (Phase::Member, _) => Cluster::NoQuorum,
            });
        signs.max().unwrap_or_default()
    }

    /// Whether a cluster has quorum, or enough of its voters respond to elect a leader. `caller` counts as one that responds.
    pub fn is_live(&self, cluster: &MembersResponse, caller: Option<u64>) -> bool {
        let runs_at = |url: &String| {
            let found = self.responses.get(url).and_then(|it| it.cluster.as_ref());
            found.is_some_and(|it| it.cluster_id == cluster.cluster_id)
        };
        let voters = || cluster.members.iter().filter(|it| !it.is_learner);
        let running =
            voters().filter(|it| Some(it.id) == caller || it.peer_ur_ls.iter().any(runs_at));
        has_quorum(cluster) || 2 * running.count() > voters().count()
    }

    /// See [`Peers::is_vote_safe`](super::decision::Peers::is_vote_safe). `others` are the peer URLs of each other member.
    pub fn is_vote_safe(&self, others: &BTreeMap<u64, Vec<String>>) -> bool {
        let has_data = |url: &String| {
            self.responses
                .get(url)
                .is_some_and(|it| it.phase() == Phase::Member)
        };
        self.clusters().any(has_quorum)
            || self.cluster() != Cluster::Live && others.values().all(|it| it.iter().any(has_data))
    }

    /// Counts the caller and the peers that are in no cluster. A retired host says nothing about the current voters, so it
    /// counts for neither side.
    pub fn consent(&self, founders: usize) -> Consent {
        let consenting = self.responses.values().filter(|it| {
            it.refusal.is_empty() && !matches!(it.phase(), Phase::Member | Phase::Retired)
        });
        let count = BTreeSet::from_iter(consenting.map(|it| &it.peer_urls)).len() + 1;
        // With too few join addresses, an emptied member would not see the rest of its cluster.
        if self.is_all_empty() && count >= founders {
            Consent::All
        } else if count > self.failures.len() {
            Consent::Majority
        } else {
            Consent::Minority
        }
    }
}

fn has_quorum(cluster: &MembersResponse) -> bool {
    !cluster.may_be_old && !cluster.members.is_empty()
}

/// Sends one request, and returns the response or the reason why there is none.
pub(super) async fn send(
    net: &dyn PeerNet,
    url: &str,
    request: &JoinRequest,
) -> Result<JoinResponse, String> {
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
