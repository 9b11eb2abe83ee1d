//! The evidence of a member that has neither data nor autopilot.

use baton_proto::etcdserverpb::Member;
use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{JoinResponse, MembersResponse};

use crate::decision::{Action, Cluster, Consent, Disk, Evidence, Listing, Mode, Peers, decide};

/// Returns the most reliable of the peers' member lists. A peer that was emptied too has an empty
/// one.
pub fn best<'a>(lists: impl Iterator<Item = &'a MembersResponse>) -> Option<&'a MembersResponse> {
    lists.max_by_key(|it| (!it.members.is_empty(), !it.may_be_old, it.members.len()))
}

/// What the hosts in `--initial-cluster` have reported in one round.
pub struct Round<'a> {
    /// The value of `--initial-cluster-state`.
    pub mode: Mode,
    /// The [`best`] member list.
    pub running: Option<&'a MembersResponse>,
    /// That list belongs to the cluster that the flags describe.
    pub is_own: bool,
    /// The entry in that list with this member's peer URLs.
    pub me: Option<&'a Member>,
    /// The responses to a request that a peer also answers while it is starting.
    pub starting: &'a [JoinResponse],
    /// Every other member has responded [as empty](is_empty).
    pub is_all_empty: bool,
    /// The `create-cluster` file exists.
    pub is_authorized: bool,
    /// A peer knows that this member has served.
    pub has_served: bool,
    /// The peers have had time to respond, so their silence is evidence too.
    pub is_complete: bool,
}

impl Round<'_> {
    /// Whether the round has found a cluster, so that `create-cluster` must not take effect later.
    pub fn forfeits_creation(&self) -> bool {
        self.cluster() != Cluster::None
    }

    fn cluster(&self) -> Cluster {
        let is_meant = self.is_own || self.mode == Mode::Existing;
        let cluster = match self.running {
            Some(it) if it.migration.is_some() && self.is_own => Cluster::Migrating,
            Some(it) if it.members.is_empty() || !is_meant => Cluster::None,
            Some(it) if it.may_be_old => Cluster::NoQuorum,
            Some(_) => Cluster::Live,
            None => Cluster::None,
        };
        // A member that waits with its data is no less a survivor than one that runs.
        match self.starting.iter().any(has_data) && cluster == Cluster::None {
            true => Cluster::NoQuorum,
            false => cluster,
        }
    }

    /// Returns the member's next action.
    pub fn decide(&self) -> Action {
        let cluster = self.cluster();
        let listing = match self.me.filter(|_| cluster == Cluster::Live) {
            Some(me) if me.name.is_empty() => Listing::Reserved,
            None if !self.has_served => Listing::Absent,
            _ => Listing::Served,
        };
        decide(&Evidence {
            disk: match self.is_authorized {
                true => Disk::Authorized,
                false => Disk::Empty,
            },
            is_alone: false,
            names_members: false,
            mode: self.mode,
            forces: false,
            was_refused: false,
            ignores_peers: false,
            peers: Some(Peers {
                cluster,
                listing,
                consent: match self.is_all_empty {
                    true => Consent::All,
                    false => Consent::Minority,
                },
                is_complete: self.is_complete,
                ..Peers::default()
            }),
        })
    }
}

/// Whether the sender cannot remember a cluster: it has no data, or is a founder that has never
/// had a leader.
pub fn is_empty(response: &JoinResponse) -> bool {
    let is_forming = |it: &MembersResponse| {
        it.members.is_empty() && it.last_log.is_none_or(|it| it.term == 0 || it.index == 0)
    };
    matches!(response.phase(), Phase::Waiting | Phase::Creating)
        || response.cluster.as_ref().is_some_and(is_forming)
}

/// Whether the sender is still starting, with data and with this cluster's token.
fn has_data(response: &JoinResponse) -> bool {
    !is_empty(response) && response.cluster.is_none() && response.refusal.is_empty()
}
