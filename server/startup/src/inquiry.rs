//! Turns the data directory, the flags and each round of responses into the decision.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::etcdserverpb::Member;
use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{JoinRequest, JoinResponse, MembersResponse};

use crate::decision::{
    Action, Address, Cluster, Disk, Evidence, Listing, Mode, Peers, Rival, decide,
};
use crate::naming::Naming;
use crate::survey::log_of;
use crate::{Position, Survey};

/// The starting process and its flags.
pub struct Process {
    /// Tells this process from a clone of its member.
    pub id: u64,
    /// `--name`.
    pub name: String,
    /// `--initial-cluster-token`.
    pub token: String,
    /// The advertised peer URLs.
    pub peer_urls: Vec<String>,
    /// The URLs in `--join` or `--initial-cluster`.
    pub listed: BTreeSet<String>,
    /// See [`Mode`].
    pub mode: Mode,
    /// The number of members that a creation waits for.
    pub founders: usize,
    /// `--force-new-cluster` is set, and no earlier start has applied it.
    pub forces: bool,
}

/// A data directory that belongs to a member.
pub struct Data {
    /// See [`Disk`].
    pub disk: Disk,
    /// The ID that the cluster has between peers.
    pub cluster_id: u64,
    /// The ID of the member.
    pub member_id: u64,
    /// The peer URLs of each member, including this one.
    pub members: BTreeMap<u64, Vec<String>>,
    /// The observers, standbys and learners among the members.
    pub non_voters: BTreeSet<u64>,
    /// The clusters that `--force-new-cluster` has declared lost on this data.
    pub lost_clusters: Vec<u64>,
    /// The data was last used with other peer URLs, so it may be a copy of a running cluster's.
    pub has_moved: bool,
    /// The peer URLs that the member knew when a recovery was refused.
    pub refused_by: Option<Vec<String>>,
    /// The members in a restored backup.
    pub lost: LostMembers,
}

/// The peer URLs of the cluster that a backup was taken from, as far as they are known.
#[derive(Default)]
pub struct LostMembers {
    /// The peer URLs of the voters.
    pub voters: Vec<String>,
    /// The peer URLs of the observers.
    pub observers: Vec<String>,
}

/// The files that an operator can create, also while the member waits.
#[derive(Clone, Copy, Default)]
pub struct Permissions {
    /// `create-cluster`.
    pub creates: bool,
    /// `ignore-peers`.
    pub ignores_peers: bool,
}

/// What the callers of the peer port have revealed.
#[derive(Default)]
pub struct Calls {
    /// Peer URLs of the callers that have data.
    pub urls: BTreeSet<String>,
    /// The URLs among them of running members, which call only the hosts in their `--join`.
    pub introduced: BTreeSet<String>,
    /// A peer has dialed the ID in this member's data, and has reached this process.
    pub was_dialed: bool,
}

impl Calls {
    /// Records a request with this cluster's token.
    pub fn record(&mut self, request: JoinRequest) {
        // In every release, only a member that is starting sends a size.
        if request.expected_size == 0 {
            self.introduced.extend(request.from_urls.clone());
        }
        self.urls.extend(request.from_urls);
    }

    /// Returns the calls so far, and forgets their URLs.
    pub fn take(&mut self) -> Self {
        let was_dialed = self.was_dialed;
        std::mem::replace(
            self,
            Self {
                was_dialed,
                ..Self::default()
            },
        )
    }
}

/// The evidence that a starting member has gathered so far.
pub struct Inquiry {
    process: Process,
    /// The cluster ID and the member ID in the data.
    identity: Option<(u64, u64)>,
    last_log: Option<Position>,
    /// The longest log of this member's cluster that a peer has reported in the last round.
    longest_log: Option<Position>,
    evidence: Evidence,
    action: Action,
    /// The peer URLs of each other voter, according to the data or any peer.
    voters: BTreeMap<u64, Vec<String>>,
    /// The member is no voter according to its data.
    is_non_voter: bool,
    /// The peer URLs to ask. None is ever dropped, because a peer that falls silent still has its data.
    urls: BTreeSet<String>,
    naming: Naming,
    /// The members of the named cluster in the last round.
    named: BTreeSet<String>,
    has_moved: bool,
    lost_clusters: Vec<u64>,
    lost: LostMembers,
    /// The peer URLs of the ID in the data, according to the data or any peer.
    registered: BTreeSet<String>,
    /// In this round, this member backs another member's recovery.
    backs_another: bool,
}

impl Inquiry {
    /// Decides as far as that is possible without the peers.
    pub fn new(process: Process, mut data: Option<Data>, permissions: Permissions) -> Self {
        let mut listed = process.listed.clone();
        listed.retain(|it| !process.peer_urls.contains(it));
        let members = data.as_mut().map(|it| std::mem::take(&mut it.members));
        let mut others = members.unwrap_or_default();
        let registered = data.as_ref().and_then(|it| others.remove(&it.member_id));
        let evidence = Evidence {
            disk: data.as_ref().map_or(Disk::Empty, |it| it.disk),
            is_alone: others.is_empty(),
            names_members: others.values().flatten().any(|it| listed.contains(it)),
            mode: process.mode,
            forces: process.forces,
            was_refused: data.as_ref().is_some_and(|it| it.refused_by.is_some()),
            ignores_peers: permissions.ignores_peers,
            peers: None,
        };
        let mut this = Self {
            identity: data.as_ref().map(|it| (it.cluster_id, it.member_id)),
            last_log: None,
            longest_log: None,
            evidence,
            action: decide(&evidence),
            voters: others.clone(),
            is_non_voter: false,
            urls: listed.clone(),
            naming: Naming {
                listed,
                own: process.peer_urls.clone(),
                introduced: BTreeSet::new(),
            },
            named: BTreeSet::new(),
            has_moved: data.as_ref().is_some_and(|it| it.has_moved),
            lost_clusters: Vec::new(),
            lost: LostMembers::default(),
            registered: BTreeSet::new(),
            backs_another: false,
            process,
        };
        this.learn(others.into_values().flatten());
        if let Some(data) = data {
            this.learn(data.refused_by.unwrap_or_default());
            this.learn(data.lost.voters.clone());
            this.voters.retain(|id, _| !data.non_voters.contains(id));
            this.is_non_voter = data.non_voters.contains(&data.member_id);
            this.lost = data.lost;
            this.lost_clusters = data.lost_clusters;
        }
        this.learn_registered(registered.unwrap_or_default());
        this
    }

    /// Sets the position of the member's log, which an ordinary restart need not read.
    pub fn set_last_log(&mut self, position: Position) {
        self.last_log = Some(position);
    }

    /// Returns the latest decision.
    pub fn action(&self) -> Action {
        self.action
    }

    /// Returns the position that a member which starts with a copy of its files must reach.
    ///
    /// The copy may lack entries and votes that the member had acknowledged. Until it has caught
    /// up, it therefore follows no leader of an earlier term, and votes for no shorter log, not
    /// even for its own.
    pub fn floor(&self) -> Option<Position> {
        let is_copy = matches!(self.evidence.disk, Disk::Copied | Disk::Relocated);
        let applies = is_copy && self.action == Action::Serve && !self.evidence.ignores_peers;
        self.longest_log
            .filter(|it| applies && Some(*it) > self.last_log)
    }

    /// Whether the member would turn its data into a cluster that needs no other member's vote.
    pub fn recovers(&self) -> bool {
        self.evidence.recovers()
    }

    /// Returns the peer URLs to ask.
    pub fn urls(&self) -> &BTreeSet<String> {
        &self.urls
    }

    /// Returns this member's response to the requests of its peers.
    pub fn response(&self) -> JoinResponse {
        let (cluster_id, responder_id) = self.identity.unwrap_or_default();
        let phase = match self.identity {
            None => Phase::Waiting,
            Some(_) if self.evidence.recovers() => Phase::Recovering,
            Some(_) if self.evidence.needs_id() => Phase::Retired,
            Some(_) => Phase::Member,
        };
        JoinResponse {
            phase: phase.into(),
            peer_urls: self.process.peer_urls.clone(),
            responder_id,
            process: self.process.id,
            cluster_id,
            last_log: self.last_log.map(Into::into),
            ..JoinResponse::default()
        }
    }

    /// Whether the last round found a live cluster.
    pub fn has_live_cluster(&self) -> bool {
        let peers = self.evidence.peers;
        peers.is_some_and(|it| it.cluster == Cluster::Live)
    }

    /// Whether the last round found a reason never to create a cluster.
    pub fn forfeits_creation(&self) -> bool {
        let peers = self.evidence.peers;
        peers.is_some_and(|it| it.cluster != Cluster::None || it.rival == Rival::Ahead)
    }

    /// Whether this member asks its peers to back its recovery, and no other.
    pub fn wants_claim(&self) -> bool {
        let is_open = |it: Peers| {
            it.cluster != Cluster::Live && it.rival != Rival::Ahead && !it.has_newer_data
        };
        self.evidence.recovers() && self.evidence.peers.is_some_and(is_open)
    }

    /// Begins a round. `backs_another` tells whether another member holds this one's backing.
    pub fn begin_round(&mut self, permissions: Permissions, backs_another: bool) {
        self.backs_another = backs_another;
        self.evidence.ignores_peers = permissions.ignores_peers;
        if self.identity.is_none() {
            self.evidence.disk = match permissions.creates {
                true => Disk::Authorized,
                false => Disk::Empty,
            };
        }
    }

    /// Returns the request for the peer at `url`. A peer that is only asked for evidence cannot
    /// admit this member under `new_id`, and never hears of a copy.
    pub fn request(&self, url: &String, new_id: u64) -> JoinRequest {
        let is_named = self.naming.listed.contains(url) || self.named.contains(url);
        let joins = self.evidence.needs_id() || self.action == Action::RequestId;
        let is_visible = self.identity.is_some() && (is_named || !self.has_moved);
        let urls = || self.process.peer_urls.clone();
        JoinRequest {
            member: (joins && is_named).then(|| Member {
                id: new_id,
                name: self.process.name.clone(),
                peer_ur_ls: urls(),
                ..Member::default()
            }),
            // A leader of an earlier release rejects 0, and grows the cluster to a larger value.
            expected_size: 1,
            token: self.process.token.clone(),
            create: false,
            from_urls: is_visible.then(urls).unwrap_or_default(),
            claims: is_visible && self.claims(),
            ..JoinRequest::default()
        }
    }

    fn claims(&self) -> bool {
        self.wants_claim() && !self.backs_another
    }

    /// Takes in the member list of a peer that has dialed this host. A cluster that has outgrown
    /// this member's flags still dials its predecessor.
    pub fn dialed_by(&mut self, cluster: &MembersResponse) {
        if self.concerns(cluster) {
            self.learn_members(cluster);
        }
    }

    /// Ends a round, and returns the decision. Returns `None` if there are further peers to ask
    /// first. `has_listened` tells whether every running member had time to dial this host.
    pub fn end_round(
        &mut self,
        survey: &mut Survey,
        calls: Calls,
        has_listened: bool,
    ) -> Option<Action> {
        let asked = self.urls.len();
        let mut peers = self.summarize(survey, calls);
        if self.urls.len() > asked && survey.admission().is_none() {
            return None;
        }
        // A sole voter needs no vote, so a cluster that has grown since must have time to dial it.
        peers.knows_longest_log &= has_listened || !self.voters.is_empty();
        peers.is_complete = has_listened && self.claims() == self.evidence.recovers();
        self.evidence.peers = Some(peers);
        self.action = decide(&self.evidence);
        Some(self.action)
    }

    fn learn(&mut self, urls: impl IntoIterator<Item = String>) {
        let others = urls
            .into_iter()
            .filter(|it| !self.process.peer_urls.contains(it));
        self.urls.extend(others);
    }

    fn is_copied_or_moved(&self) -> bool {
        let is_moved = matches!(self.evidence.disk, Disk::Readdressed | Disk::Relocated);
        is_moved || self.evidence.disk == Disk::Copied
    }

    fn learn_registered(&mut self, urls: Vec<String>) {
        if self.is_copied_or_moved() {
            self.urls.extend(urls.clone());
            self.registered.extend(urls);
        }
    }

    fn learn_members(&mut self, cluster: &MembersResponse) {
        self.learn(cluster.members.iter().flat_map(|it| it.peer_ur_ls.clone()));
        if let Some(listed) = self.listed_in(cluster) {
            self.learn_registered(listed.peer_ur_ls.clone());
            let voters = cluster
                .members
                .iter()
                .filter(|it| it.id != listed.id && !it.is_learner);
            self.voters
                .extend(voters.map(|it| (it.id, it.peer_ur_ls.clone())));
            // The data directory of an earlier release does not record the name.
            let is_renamed = !listed.name.is_empty() && listed.name != self.process.name;
            if self.evidence.disk == Disk::Readdressed && is_renamed {
                self.evidence.disk = Disk::Relocated;
            }
        }
    }

    fn is_own(&self, cluster: &MembersResponse) -> bool {
        self.identity
            .is_some_and(|(id, _)| id == cluster.cluster_id)
    }

    fn listed_in<'a>(&self, cluster: &'a MembersResponse) -> Option<&'a Member> {
        let (_, id) = self.identity.filter(|_| self.is_own(cluster))?;
        cluster.members.iter().find(|it| it.id == id)
    }

    /// Whether `cluster` bears on the decision. An unrelated one may have taken over a peer's address.
    fn concerns(&self, cluster: &MembersResponse) -> bool {
        let has_token = cluster.configured_token == self.process.token;
        let mut urls = cluster.members.iter().flat_map(|it| &it.peer_ur_ls);
        let is_related = has_token || urls.any(|it| self.process.peer_urls.contains(it));
        match self.evidence.disk {
            _ if self.evidence.needs_id() => has_token,
            _ if self.evidence.recovers() => is_related || self.is_own(cluster),
            // Its own cluster consists of the members that were restored with it.
            Disk::Restored => is_related && !self.is_own(cluster),
            _ => self.is_own(cluster) || has_token && self.evidence.mode == Mode::Autopilot,
        }
    }

    /// Drops the responses of unrelated clusters and of this process, learns of further peers, and summarizes the rest.
    fn summarize(&mut self, survey: &mut Survey, calls: Calls) -> Peers {
        let (cluster_id, member_id) = self.identity.unwrap_or_default();
        let is_dropped = || survey.has_dropped(cluster_id, member_id, self.last_log);
        if self.is_copied_or_moved() && !self.evidence.forces && is_dropped() {
            self.evidence.disk = Disk::Removed;
        }
        let responses = &mut survey.responses;
        responses.retain(|_, it| it.cluster.as_ref().is_none_or(|it| self.concerns(it)));
        survey.clusters().for_each(|it| self.learn_members(it));
        self.learn(calls.urls);
        self.naming.introduced.extend(calls.introduced);
        self.named = self.naming.live_cluster(survey);
        let address = self.address(survey, calls.was_dialed);
        survey
            .responses
            .retain(|_, it| it.process != self.process.id);
        self.longest_log = survey.longest_log(cluster_id);
        // A plain restart would restore quorum, so forcing would lose writes for nothing.
        let completes_quorum = self.evidence.disk == Disk::Own
            && survey
                .clusters()
                .any(|it| survey.is_live(it, self.listed_in(it).map(|me| me.id)));
        let is_non_voter =
            |it: &MembersResponse| self.listed_in(it).is_some_and(|me| me.is_learner);
        Peers {
            cluster: if completes_quorum {
                Cluster::Live
            } else if survey.has_tls_rejection {
                survey.cluster().max(Cluster::Rejected)
            } else {
                survey.cluster()
            },
            // An admission cuts the survey short, and only a named cluster was asked for one.
            is_named: !self.named.is_empty() || survey.admission().is_some(),
            knows_longest_log: survey.knows_longest_log(cluster_id, &self.voters),
            has_newer_data: survey.responses.values().any(|it| self.is_newer(it)),
            listing: match survey.admission() {
                Some(_) => Listing::Reserved,
                None if survey.clusters().any(is_non_voter) => Listing::NonVoter,
                None => Listing::Absent,
            },
            address,
            rival: self.rival(survey),
            consent: survey.consent(self.process.founders, &self.process.peer_urls, &self.lost),
            is_complete: false,
        }
    }

    /// Whether this member would drop the data of `peer` if it served without that peer.
    fn is_newer(&self, peer: &JoinResponse) -> bool {
        let (cluster_id, last) = log_of(peer);
        let is_own = self.identity.is_some_and(|(id, _)| id == cluster_id);
        let is_member = peer.phase() == Phase::Member;
        let has_served = last.is_none_or(|it| it.term > 0);
        let is_starting = peer.cluster.is_none();
        let is_voter = is_own && is_member && self.voters.contains_key(&peer.responder_id);
        match self.evidence.disk {
            _ if self.lost_clusters.contains(&cluster_id) => false,
            // Voters with copies of their data would start without waiting for this member.
            _ if self.evidence.forces && self.is_non_voter && is_voter && is_starting => true,
            _ if self.evidence.forces && is_own && last.is_some() => last > self.last_log,
            _ if self.evidence.forces => is_member && has_served,
            // Its own cluster consists of the members that were restored with it.
            Disk::Restored if !self.evidence.is_alone => {
                !is_own && has_served && (is_member || peer.phase() == Phase::Recovering)
            }
            // This data lists no other member, so it predates any that responds.
            _ => is_member,
        }
    }

    fn address(&self, survey: &Survey, was_dialed: bool) -> Address {
        let is_me = |it: &JoinResponse| it.process == self.process.id;
        let has_my_id = |it: &JoinResponse| match it.responder_id {
            // An earlier release does not report its ID, and pods can swap addresses.
            0 => {
                self.evidence.disk != Disk::Readdressed
                    && it.cluster.as_ref().is_some_and(|it| self.is_own(it))
            }
            id => self.identity.is_some_and(|(_, own)| own == id),
        };
        let responses = || {
            self.registered
                .iter()
                .filter_map(|url| survey.responses.get(url))
        };
        // A quorum knows better than the data whether the member has moved on.
        let current = survey
            .clusters()
            .filter(|it| !it.may_be_old)
            .find_map(|it| self.listed_in(it));
        let reaches_me = match current {
            Some(listed) => listed
                .peer_ur_ls
                .iter()
                .filter_map(|url| survey.responses.get(url))
                .any(is_me),
            None => responses().any(is_me),
        };
        if responses().any(|it| !is_me(it) && has_my_id(it)) {
            Address::Original
        } else if reaches_me || was_dialed {
            Address::ThisProcess
        } else {
            Address::Silent
        }
    }

    fn rival(&self, survey: &Survey) -> Rival {
        let (phase, is_contested) = match self.evidence.recovers() {
            true => (
                Phase::Recovering,
                self.backs_another || survey.responses.values().any(|it| it.backs_another),
            ),
            false => (
                Phase::Creating,
                survey.in_phase(Phase::Creating).next().is_some(),
            ),
        };
        let is_ahead = |it: &JoinResponse| {
            let last = log_of(it).1.or(self.last_log);
            (last, &self.process.peer_urls) > (self.last_log, &it.peer_urls)
        };
        if survey.in_phase(phase).any(is_ahead) {
            Rival::Ahead
        } else if is_contested {
            Rival::Behind
        } else {
            Rival::None
        }
    }
}
