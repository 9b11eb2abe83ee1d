//! The responses of a set of peers in one round, and what they show.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{JoinResponse, MembersResponse};

use crate::decision::{Cluster, Consent};
use crate::{LostMembers, Position, first_start};

/// The results of one round, by peer URL.
#[derive(Default)]
pub struct Survey {
    pub(crate) responses: BTreeMap<String, JoinResponse>,
    /// The reason for each peer that did not respond or refused the request.
    failures: BTreeMap<String, String>,
    /// A peer that did not respond is running, but fails the TLS handshake.
    pub has_tls_rejection: bool,
}

impl Survey {
    /// Records the response of the peer at `url`, or the reason why there is none.
    pub fn add(&mut self, url: String, response: Result<JoinResponse, String>) {
        let failure = response.as_ref().map_or_else(|why| why, |it| &it.refusal);
        if !failure.is_empty() {
            self.failures.insert(url.clone(), failure.clone());
        }
        self.responses.extend(response.map(|it| (url, it)));
    }

    /// Returns the URLs of the peers that did not respond or refused the request.
    pub fn failed_urls(&self) -> impl Iterator<Item = &String> {
        self.failures.keys()
    }

    /// Describes the peers that did not respond or refused the request.
    pub fn failures(&self) -> String {
        let failures = self.failures.iter();
        Vec::from_iter(failures.map(|(url, why)| format!("{url}: {why}"))).join("; ")
    }

    /// Whether a running member has refused to admit the caller.
    pub fn is_join_refused(&self) -> bool {
        let mut responses = self.responses.values();
        responses.any(|it| it.cluster.is_some() && !it.refusal.is_empty())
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

    /// Returns the responses of the starting members that are in `phase`.
    pub fn in_phase(&self, phase: Phase) -> impl Iterator<Item = &JoinResponse> {
        self.responses
            .values()
            .filter(move |it| it.phase() == phase)
    }

    /// Whether every peer has confirmed that it has no data. A peer that is down may hold the last copy of a cluster.
    pub fn is_all_empty(&self) -> bool {
        self.failures.is_empty() && self.cluster() == Cluster::None
    }

    /// Whether a peer that has responded may remember a cluster.
    pub fn has_data(&self) -> bool {
        !self.responses.values().all(first_start::is_empty)
    }

    /// Returns the strongest sign of a cluster at any peer.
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
    pub(crate) fn is_live(&self, cluster: &MembersResponse, caller: Option<u64>) -> bool {
        let runs_at = |url: &String| {
            let found = self.responses.get(url).and_then(|it| it.cluster.as_ref());
            found.is_some_and(|it| it.cluster_id == cluster.cluster_id)
        };
        let voters = || cluster.members.iter().filter(|it| !it.is_learner);
        let running =
            voters().filter(|it| Some(it.id) == caller || it.peer_ur_ls.iter().any(runs_at));
        has_quorum(cluster) || 2 * running.count() > voters().count()
    }

    /// Whether a running cluster has gone on without a member whose log ends at `last_log`: a
    /// forced member has declared it lost, or outdated copies have rolled its admission back. A
    /// sole member that does not know it is more likely to be wrong, and stops when this one dials
    /// it.
    pub(crate) fn has_dropped(
        &self,
        cluster_id: u64,
        member_id: u64,
        last_log: Option<Position>,
    ) -> bool {
        let is_unlisted = |it: &MembersResponse| {
            has_quorum(it) && it.members.len() > 1 && it.members.iter().all(|it| it.id != member_id)
        };
        let is_ahead = |it: &MembersResponse| {
            last_log.is_some_and(|own| it.last_log.map(Position::from) >= Some(own))
        };
        self.clusters().any(|it| {
            it.lost_clusters.contains(&cluster_id)
                || it.cluster_id == cluster_id && is_unlisted(it) && is_ahead(it)
        })
    }

    /// Returns the longest log that any peer has of the cluster `cluster_id`.
    pub(crate) fn longest_log(&self, cluster_id: u64) -> Option<Position> {
        let logs = self.responses.values().map(log_of);
        logs.filter(|(id, _)| *id == cluster_id)
            .filter_map(|it| it.1)
            .max()
    }

    /// See [`Peers::knows_longest_log`](crate::decision::Peers::knows_longest_log). `others` are
    /// the peer URLs of each other voter.
    pub(crate) fn knows_longest_log(
        &self,
        cluster_id: u64,
        others: &BTreeMap<u64, Vec<String>>,
    ) -> bool {
        // Once a leader has written, a member without any of its entries may have been emptied.
        let has_served = self.longest_log(cluster_id).is_some_and(|it| it.term > 0);
        let has_reported = |url: &String| {
            // A peer that is about to force a cluster must not also let the old one start.
            let response = self
                .responses
                .get(url)
                .filter(|it| it.phase() != Phase::Recovering);
            response.map(log_of).is_some_and(|(id, last)| {
                id == cluster_id && last.is_some_and(|it| it.term > 0 || !has_served)
            })
        };
        self.clusters()
            .any(|it| it.cluster_id == cluster_id && has_quorum(it))
            || others.values().all(|urls| urls.iter().any(has_reported))
    }

    /// Counts the caller, which has `own_urls`, and the peers that are in no cluster.
    ///
    /// Only a voter can confirm that a quorum of `lost` is gone. Any other host but an observer may
    /// have become a voter since, so a majority of those hosts must confirm it too.
    pub(crate) fn consent(
        &self,
        founders: usize,
        own_urls: &[String],
        lost: &LostMembers,
    ) -> Consent {
        let is_majority = |counts: &dyn Fn(&String) -> bool| {
            let silent = self.failed_urls().filter(|it| counts(it));
            self.consenting(own_urls, counts) > silent.count()
        };
        // With too few join addresses, an emptied member would not see the rest of its cluster.
        if self.is_all_empty() && self.consenting(own_urls, &|_| true) >= founders {
            Consent::All
        } else if is_majority(&|url| !lost.observers.contains(url))
            && (lost.voters.is_empty() || is_majority(&|url| lost.voters.contains(url)))
        {
            Consent::Majority
        } else {
            Consent::Minority
        }
    }

    /// Returns the number of hosts in no cluster, among those whose URL `counts`. A retired host
    /// says nothing about the current voters, so it counts for neither side.
    fn consenting(&self, own_urls: &[String], counts: &dyn Fn(&String) -> bool) -> usize {
        let peers = self.responses.iter().filter(|(url, it)| {
            counts(url)
                && it.refusal.is_empty()
                && !matches!(it.phase(), Phase::Member | Phase::Retired)
        });
        let peers = BTreeSet::from_iter(peers.map(|(_, it)| &it.peer_urls));
        peers.len() + usize::from(own_urls.iter().any(counts))
    }
}

/// Returns the cluster ID and the log position in a response. An earlier release has no position.
pub(crate) fn log_of(response: &JoinResponse) -> (u64, Option<Position>) {
    let (cluster_id, last) = match &response.cluster {
        Some(running) => (running.cluster_id, running.last_log),
        None => (response.cluster_id, response.last_log),
    };
    (cluster_id, last.map(Position::from))
}

pub(crate) fn has_quorum(cluster: &MembersResponse) -> bool {
    !cluster.may_be_old && !cluster.members.is_empty()
}
