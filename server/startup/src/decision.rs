//! The one decision at start-up: a pure function from the disk, the flags and the peers' responses to an action.
//!
//! docs/internals/start-up.md shows it as a table.

#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence {
    pub disk: Disk,
    /// The data lists no other member.
    pub is_alone: bool,
    /// `--join` or `--initial-cluster` lists another member that is in the data.
    pub names_members: bool,
    pub mode: Mode,
    /// `--force-new-cluster` is set, and no earlier start has applied it.
    pub forces: bool,
    /// An earlier start was refused this recovery. A supervisor's retry must not succeed merely because the peers are silent.
    pub was_refused: bool,
    /// The operator has overridden the peers.
    pub ignores_peers: bool,
    /// `None` until the peers have been asked.
    pub peers: Option<Peers>,
}

/// The contents of the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Disk {
    /// No member owns the directory.
    Empty,
    /// Empty, with the authorization to create a cluster.
    Authorized,
    /// The files and the peer URLs are those of the last start.
    Own,
    /// The same files and name with other peer URLs, as in a pod with a new IP address.
    Readdressed,
    /// A copy of the files, with the same peer URLs.
    Copied,
    /// Other peer URLs, and either a copy of the files or another name.
    Relocated,
    /// A restored backup that has not served yet.
    Restored,
    /// The member is known to have been removed from its cluster.
    Removed,
    /// A peer has shown that the data lacks entries or votes of this member.
    Stale,
    /// This cluster has met another one that takes precedence: a later recovery, or the original
    /// of a cluster that emptied members created.
    Twin,
}

impl Disk {
    /// Whether the data was last used with other peer URLs.
    fn has_moved(self) -> bool {
        matches!(self, Self::Readdressed | Self::Relocated)
    }
}

/// `--autopilot`, or else `--initial-cluster-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// `--autopilot`.
    Autopilot,
    /// `--initial-cluster-state=new`.
    New,
    /// `--initial-cluster-state=existing`.
    Existing,
}

/// The summary of one round of responses.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Peers {
    pub cluster: Cluster,
    /// The operator has [named](crate::naming) a live cluster. Any other one is only evidence.
    pub is_named: bool,
    pub listing: Listing,
    pub address: Address,
    pub rival: Rival,
    pub consent: Consent,
    /// The longest log of this member's cluster is known: the other members have a leader, or all
    /// of the voters among them have reported theirs.
    pub knows_longest_log: bool,
    /// A peer has a longer log of this member's cluster, or one that cannot be compared.
    pub has_newer_data: bool,
    /// The peers have had time to respond or dial in, so their silence is evidence too.
    pub is_complete: bool,
}

/// The strongest sign of a cluster at any peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cluster {
    /// No peer has data.
    #[default]
    None,
    /// A peer has data under which it does not vote: removed, stale, or about to be recovered.
    Dormant,
    /// Peers are importing etcd's data.
    Migrating,
    /// A peer has the data of a member, but no quorum.
    NoQuorum,
    /// A peer runs, but the TLS handshake fails, so it may have quorum.
    Rejected,
    /// A cluster has quorum, or enough of its voters respond to elect a leader.
    Live,
}

/// The cluster's record of a member that needs an ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Listing {
    #[default]
    Absent,
    /// A quorum has reserved an ID that has never voted.
    Reserved,
    Served,
    /// The ID in the data is an observer's or a learner's. At another address, it would join as a voter.
    NonVoter,
}

/// The process at the peer URLs that are registered for the ID in the data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Address {
    #[default]
    Silent,
    ThisProcess,
    /// Another process with the same ID.
    Original,
}

/// Another member that is about to create or recover a cluster. The longest log goes ahead, and
/// among equal ones the lowest peer URL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Rival {
    #[default]
    None,
    /// The rival has yet to give way.
    Behind,
    Ahead,
}

/// The share of the known hosts, including this one, that confirm that they are in no cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Consent {
    #[default]
    Minority,
    /// Also a majority of the voters in a restored backup.
    Majority,
    /// All of them, and they are enough to found a cluster.
    All,
}

/// The next step of a starting member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Ask the peers, and decide again.
    Ask,
    /// Start under the ID in the data.
    Serve,
    /// Start as the only member.
    Force,
    /// Found a new cluster.
    Create,
    /// Ask the leader for a new ID, and decide again.
    RequestId,
    /// Set any data aside, and start under the reserved ID.
    Join,
    /// Log the reason, and decide again.
    Wait(Reason),
    /// Exit, and leave the data as it is.
    Refuse(Reason),
}

/// Why a member does not start. The server's `boot/advice.rs` explains each reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Reason {
    NoCluster,
    NoFounders,
    NotAllEmpty,
    NoResponse,
    NoQuorum,
    NotNamed,
    NotAdmitted,
    NotAdded,
    Migrating,
    Dormant,
    LiveCluster,
    Rejected,
    Survivor,
    Rival,
    NoMajority,
    Clone,
    Unregistered,
    UnverifiedCopy,
    DataLost,
    Stale,
    Twin,
}

impl Evidence {
    /// Whether the member can start only under a new ID.
    pub fn needs_id(&self) -> bool {
        match self.disk {
            Disk::Empty | Disk::Authorized => true,
            Disk::Removed | Disk::Stale => !self.forces,
            _ => false,
        }
    }

    /// Whether the member would turn its data into a cluster that needs no other member's vote.
    pub fn recovers(&self) -> bool {
        !self.needs_id() && (self.forces || self.disk == Disk::Restored && self.is_alone)
    }
}

pub(crate) fn decide(evidence: &Evidence) -> Action {
    if let Some(action) = without_peers(evidence) {
        return action;
    }
    let Some(peers) = evidence.peers else {
        return Action::Ask;
    };
    let has_autopilot = evidence.mode == Mode::Autopilot;
    match evidence.disk {
        _ if evidence.needs_id() && has_autopilot => join_or_create(evidence.disk, peers),
        _ if evidence.needs_id() => bootstrap(evidence, peers),
        _ if evidence.recovers() => recover(evidence, peers),
        Disk::Restored if peers.has_newer_data => Action::Wait(Reason::Survivor),
        Disk::Restored if !peers.is_complete => Action::Ask,
        // It needs the votes of a majority that was restored from the same backup.
        Disk::Restored => Action::Serve,
        _ => move_or_clone(evidence, peers),
    }
}

/// Decides the cases that no response could change, which include every ordinary restart.
fn without_peers(evidence: &Evidence) -> Option<Action> {
    let is_static = evidence.mode != Mode::Autopilot;
    Some(match evidence.disk {
        Disk::Twin => Action::Refuse(Reason::Twin),
        Disk::Empty | Disk::Authorized => return None,
        _ if evidence.forces => return evidence.ignores_peers.then_some(Action::Force),
        Disk::Stale if is_static => Action::Refuse(Reason::Stale),
        Disk::Removed if is_static => Action::Refuse(Reason::NotAdded),
        Disk::Stale | Disk::Removed => return None,
        Disk::Own => Action::Serve,
        // IDs derive from the flags, so an unrelated server at the old address can have the same ones.
        Disk::Readdressed if is_static && evidence.is_alone => Action::Serve,
        // Not even the override lets a copy on another host dial members that only its data lists.
        disk if disk.has_moved() && !evidence.is_alone && !evidence.names_members => return None,
        _ if evidence.ignores_peers => Action::Serve,
        _ => return None,
    })
}

/// A member without an ID, under autopilot.
fn join_or_create(disk: Disk, peers: Peers) -> Action {
    match (peers.cluster, disk) {
        (Cluster::Live, _) => join(peers),
        (Cluster::Rejected, _) => Action::Wait(Reason::Rejected),
        (Cluster::NoQuorum | Cluster::Migrating, _) => Action::Wait(Reason::NoQuorum),
        (Cluster::Dormant, _) | (_, Disk::Removed | Disk::Stale) => Action::Wait(Reason::Dormant),
        _ if peers.rival != Rival::None => Action::Wait(Reason::NoFounders),
        (_, Disk::Authorized) if peers.consent != Consent::All => Action::Wait(Reason::NoFounders),
        _ if peers.consent != Consent::All => Action::Wait(Reason::NoResponse),
        _ if !peers.is_complete => Action::Ask,
        (_, Disk::Authorized) => Action::Create,
        _ => Action::Wait(Reason::NoCluster),
    }
}

fn join(peers: Peers) -> Action {
    match peers.listing {
        _ if !peers.is_named => Action::Wait(Reason::NotNamed),
        Listing::Reserved => Action::Join,
        Listing::Absent | Listing::Served | Listing::NonVoter => Action::RequestId,
    }
}

/// A member without data, with etcd's flags.
fn bootstrap(evidence: &Evidence, peers: Peers) -> Action {
    let may_create = peers.consent == Consent::All || evidence.disk == Disk::Authorized;
    match (peers.cluster, peers.listing) {
        // If this member joined, the migrating members would take its response as proof of an identical import.
        (Cluster::Migrating, _) => Action::Wait(Reason::Migrating),
        // A stale member cannot tell a founder that starts late from one that has served since and lost its data.
        (Cluster::NoQuorum | Cluster::Dormant, _) => Action::Wait(Reason::NoQuorum),
        (Cluster::Rejected, _) => Action::Wait(Reason::Rejected),
        (Cluster::Live, Listing::Reserved) => Action::Join,
        (Cluster::Live, Listing::Absent) => Action::Refuse(Reason::NotAdded),
        (Cluster::None, _) if evidence.mode == Mode::Existing => Action::Wait(Reason::NoResponse),
        (Cluster::None, _) if !peers.is_complete => Action::Ask,
        (_, Listing::Served | Listing::NonVoter) => Action::Refuse(Reason::DataLost),
        // A silent member may remember a cluster, with its users and its fencing tokens.
        (Cluster::None, _) if !may_create => Action::Wait(Reason::NotAllEmpty),
        (Cluster::None, _) => Action::Create,
    }
}

/// A member that is forced, or was restored alone. `--force-new-cluster` declares silent peers lost, and so does a restore in etcd.
fn recover(evidence: &Evidence, peers: Peers) -> Action {
    let is_automatic = evidence.mode == Mode::Autopilot && !evidence.forces;
    match (peers.cluster, peers.rival) {
        (Cluster::Live, _) if is_automatic => join(peers),
        (Cluster::Live, _) => Action::Refuse(Reason::LiveCluster),
        (Cluster::Rejected, _) => Action::Wait(Reason::Rejected),
        _ if peers.address == Address::Original => Action::Refuse(Reason::Clone),
        _ if peers.has_newer_data => Action::Wait(Reason::Survivor),
        (_, Rival::Ahead) if !is_automatic => Action::Refuse(Reason::Rival),
        (_, Rival::Ahead | Rival::Behind) => Action::Wait(Reason::Rival),
        _ if (is_automatic || evidence.was_refused) && peers.consent == Consent::Minority => {
            Action::Wait(Reason::NoMajority)
        }
        _ if !peers.is_complete => Action::Ask,
        _ if evidence.forces => Action::Force,
        _ => Action::Serve,
    }
}

/// A member whose files or peer URLs have changed. An ID belongs to the process that its registered peer URLs lead to.
fn move_or_clone(evidence: &Evidence, peers: Peers) -> Action {
    // A joiner replaces the member that has its peer URLs, which for a plain copy is the original.
    let can_join = evidence.mode == Mode::Autopilot
        && evidence.disk != Disk::Copied
        && peers.listing != Listing::NonVoter
        && peers.cluster == Cluster::Live
        && peers.is_named;
    match peers.address {
        _ if can_join && peers.listing == Listing::Reserved => Action::Join,
        Address::ThisProcess if evidence.disk == Disk::Readdressed || evidence.ignores_peers => {
            Action::Serve
        }
        Address::ThisProcess if !evidence.is_alone && peers.knows_longest_log => Action::Serve,
        Address::ThisProcess if !evidence.is_alone => Action::Wait(Reason::UnverifiedCopy),
        _ if can_join => Action::RequestId,
        Address::Original => Action::Refuse(Reason::Clone),
        _ if !evidence.is_alone => Action::Wait(Reason::Unregistered),
        // A sole member needs no vote, so it would serve beside a cluster that has grown since the copy.
        _ if peers.has_newer_data => Action::Wait(Reason::Survivor),
        _ if !peers.is_complete => Action::Ask,
        _ => Action::Serve,
    }
}

#[cfg(test)]
mod tests;
