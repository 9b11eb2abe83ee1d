//! Decides which of two running clusters stops, once they have found each other.

use std::collections::BTreeSet;

use baton_proto::peer::{Epoch, MembersResponse};

use crate::survey::has_quorum;
use crate::{Position, Survey};

/// A running member that has asked other hosts for their cluster.
pub struct Standing<'a> {
    /// The ID that the cluster has between peers.
    pub cluster_id: u64,
    /// The ID of the member.
    pub member_id: u64,
    /// `--initial-cluster-token`.
    pub token: &'a str,
    /// `None` until the member knows it. A recovered cluster has none before it has raised its
    /// revision.
    pub epoch: Option<Epoch>,
    /// The position of the member's log, if the member has been without a leader.
    pub leaderless_at: Option<Position>,
    /// The peer URLs that an operator has connected with this cluster, in the flags of either side.
    pub named: &'a BTreeSet<String>,
}

/// Why a running member must stop.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The member's cluster has gone on without it, or was declared lost.
    Removed,
    /// Another cluster takes precedence.
    Superseded {
        /// The peer URL at which that cluster has responded.
        url: String,
        /// The ID that it has between peers.
        cluster_id: u64,
    },
}

impl Standing<'_> {
    /// Returns why the member must stop, if the responses in `survey` show a reason.
    pub fn verdict(&self, survey: &Survey) -> Option<Verdict> {
        let is_dropped = |last| survey.has_dropped(self.cluster_id, self.member_id, Some(last));
        let is_lost = |it: &MembersResponse| it.lost_clusters.contains(&self.cluster_id);
        if self.leaderless_at.is_some_and(is_dropped) || self.rivals(survey).any(|it| is_lost(it.1))
        {
            return Some(Verdict::Removed);
        }
        let own = precedence(self.epoch?, self.cluster_id);
        let (url, later) = self.rivals(survey).find(|(_, it)| {
            has_quorum(it) && it.epoch.map(|epoch| precedence(epoch, it.cluster_id)) > Some(own)
        })?;
        Some(Verdict::Superseded {
            url: url.clone(),
            cluster_id: later.cluster_id,
        })
    }

    fn rivals<'s>(
        &self,
        survey: &'s Survey,
    ) -> impl Iterator<Item = (&'s String, &'s MembersResponse)> {
        let responses = survey.responses.iter();
        let running = responses.filter_map(|(url, it)| Some((url, it.cluster.as_ref()?)));
        running.filter(|(url, it)| {
            self.named.contains(*url)
                && it.configured_token == self.token
                && it.cluster_id != self.cluster_id
        })
    }
}

/// Returns a key that is greater for the cluster that goes on: the one whose fencing tokens began
/// higher, and then the later one. Of two clusters that were created empty, the earlier one goes
/// on, because the other has none of its data.
fn precedence(epoch: Epoch, cluster_id: u64) -> (u64, u64, u64) {
    let time = match epoch.revision {
        0 => u64::MAX - epoch.time_ms,
        _ => epoch.time_ms,
    };
    (epoch.revision, time, cluster_id)
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::Member;
    use baton_proto::peer::JoinResponse;

    use super::*;

    fn cluster(cluster_id: u64, revision: u64, time_ms: u64) -> MembersResponse {
        MembersResponse {
            cluster_id,
            members: vec![Member::default()],
            epoch: Some(Epoch { revision, time_ms }),
            ..MembersResponse::default()
        }
    }

    fn stops(own: &MembersResponse, other: &MembersResponse) -> bool {
        let mut survey = Survey::default();
        let response = JoinResponse {
            cluster: Some(other.clone()),
            ..JoinResponse::default()
        };
        survey.add("other".to_owned(), Ok(response));
        let standing = Standing {
            cluster_id: own.cluster_id,
            member_id: 1,
            token: &own.configured_token,
            epoch: own.epoch,
            leaderless_at: None,
            named: &["other".to_owned()].into(),
        };
        standing.verdict(&survey).is_some()
    }

    #[test]
    fn exactly_the_cluster_with_the_lower_precedence_stops() {
        let ascending = [
            cluster(7, 0, 20),
            cluster(6, 0, 10),
            cluster(5, 0, 0),
            cluster(4, 100, 40),
            cluster(3, 200, 30),
            cluster(1, 200, 31),
            cluster(2, 200, 31),
        ];
        for (i, own) in ascending.iter().enumerate() {
            for (j, other) in ascending.iter().enumerate() {
                assert_eq!(stops(own, other), i < j, "{own:?} meets {other:?}");
            }
        }
    }

    #[test]
    fn a_cluster_without_an_epoch_is_not_judged() {
        let unfenced = MembersResponse {
            epoch: None,
            ..cluster(1, 0, 0)
        };
        let other = cluster(2, 100, 10);
        assert!(!stops(&unfenced, &other) && !stops(&other, &unfenced));
    }

    #[test]
    fn a_cluster_without_quorum_stops_no_other() {
        let later = MembersResponse {
            may_be_old: true,
            ..cluster(2, 100, 10)
        };
        assert!(!stops(&cluster(1, 0, 0), &later));
    }

    #[test]
    fn a_cluster_with_another_token_stops_no_other() {
        let staging = MembersResponse {
            configured_token: "staging".to_owned(),
            lost_clusters: vec![1],
            ..cluster(2, 100, 10)
        };
        assert!(!stops(&cluster(1, 0, 0), &staging));
    }
}
