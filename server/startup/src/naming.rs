//! Decides which cluster a starting member may join: only one that an operator has connected to
//! its host. Addresses in the data never count, because the data may be a copy.

use std::collections::BTreeSet;

use baton_proto::peer::MembersResponse;

use super::survey::Survey;

/// The peer URLs that operators have configured.
pub(crate) struct Naming {
    /// The other hosts in this member's `--join` or `--initial-cluster`.
    pub listed: BTreeSet<String>,
    /// This member's advertised URLs.
    pub own: Vec<String>,
    /// Running members whose `--join` lists this host.
    pub introduced: BTreeSet<String>,
}

impl Naming {
    /// Returns the URLs at which the named cluster has responded, if that cluster is live.
    ///
    /// A cluster can outgrow a host's flags. If they lead to no live cluster, one therefore also
    /// counts that has registered this host, or has it in a member's `--join`.
    pub fn live_cluster(&self, survey: &Survey) -> BTreeSet<String> {
        let running = || {
            let responses = survey.responses.iter();
            responses.filter_map(|(url, it)| Some((url, it.cluster.as_ref()?)))
        };
        let members_of = |id| running().filter(move |(_, it)| it.cluster_id == id);
        let live = || {
            running()
                .filter(|(_, it)| members_of(it.cluster_id).any(|(_, it)| survey.is_live(it, None)))
        };
        let named = live()
            .find(|(url, _)| self.listed.contains(*url))
            .or_else(|| live().find(|(_, it)| self.is_registered_in(it)))
            .or_else(|| live().find(|(url, _)| self.introduced.contains(*url)));
        let members = named
            .into_iter()
            .flat_map(|(_, it)| members_of(it.cluster_id));
        members.map(|(url, _)| url.clone()).collect()
    }

    /// A list without quorum does not count: it may be old history that a joiner is replaying.
    fn is_registered_in(&self, cluster: &MembersResponse) -> bool {
        let mut urls = cluster.members.iter().flat_map(|it| &it.peer_ur_ls);
        !cluster.may_be_old && urls.any(|it| self.own.contains(it))
    }
}
