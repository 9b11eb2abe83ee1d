//! The evidence of a member that has neither data nor autopilot.

use baton_proto::etcdserverpb::Member;
use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{JoinResponse, MembersResponse};

use crate::decision::{Action, Cluster, Disk, Evidence, Listing, Mode, Peers, decide};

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
    /// A peer knows that this member has served.
    pub has_served: bool,
    /// The peers have had time to respond, so their silence is evidence too.
    pub is_complete: bool,
}

impl Round<'_> {
    /// Returns the member's next action.
    pub fn decide(&self) -> Action {
        let is_meant = self.is_own || self.mode == Mode::Existing;
        let cluster = match self.running {
            Some(it) if it.migration.is_some() && self.is_own => Cluster::Migrating,
            Some(it) if it.members.is_empty() || !is_meant => Cluster::None,
            Some(it) if it.may_be_old => Cluster::NoQuorum,
            Some(_) => Cluster::Live,
            None => Cluster::None,
        };
        // A member that waits with its data is no less a survivor than one that runs.
        let cluster = match self.starting.iter().any(has_data) && cluster == Cluster::None {
            true => Cluster::NoQuorum,
            false => cluster,
        };
        let listing = match self.me.filter(|_| cluster == Cluster::Live) {
            Some(me) if me.name.is_empty() => Listing::Reserved,
            None if !self.has_served => Listing::Absent,
            _ => Listing::Served,
        };
        decide(&Evidence {
            disk: Disk::Empty,
            is_alone: false,
            names_members: false,
            mode: self.mode,
            forces: false,
            was_refused: false,
            ignores_peers: false,
            peers: Some(Peers {
                cluster,
                listing,
                is_complete: self.is_complete,
                ..Peers::default()
            }),
        })
    }
}

/// Whether the sender is still starting, with data and with this cluster's token.
fn has_data(response: &JoinResponse) -> bool {
    let is_empty = matches!(response.phase(), Phase::Waiting | Phase::Creating);
    !is_empty && response.cluster.is_none() && response.refusal.is_empty()
}
