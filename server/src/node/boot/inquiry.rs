//! Gathers evidence until the [decision](super::decision) lets the member start. [`super::first_start`] does the same for a member
//! that has neither data nor autopilot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use baton_proto::etcdserverpb::Member;
use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{JoinRequest, JoinResponse, MembersResponse};
use batond_base::config::{Config, Url};
use batond_replication::node::founders;
use batond_replication::peer::{self, PeerStream};
use batond_storage::autopilot_files::Marker;
use batond_storage::{Identity, Origin, inheritance};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::advice::WaitLog;
use super::decision::{
    Action, Address, Cluster, Disk, Evidence, Listing, Mode, Peers, Reason, Rival, decide,
};
use super::first_start::{Membership, mode, of_joined_cluster};
use super::naming::Naming;
use super::patrol::INTRODUCTION_INTERVAL;
use super::responder::Responder;
use super::survey::{INTERVAL, Survey};
use super::{BootError, Host, disk, join_listener};

/// Returns the member's new identity, or `None` if it starts with its data, which lists `members`.
pub(super) async fn resolve(
    config: &Config,
    host: &dyn Host,
    identity: Option<Identity>,
    mut members: BTreeMap<u64, Vec<String>>,
    forces: bool,
) -> Result<Option<Membership>, BootError> {
    let registered = identity.and_then(|it| members.remove(&it.member_id));
    let registered = registered.unwrap_or_default();
    let refused_by = Marker::refused(&config.data_dir).read();
    let own = config.advertised_peer_urls();
    let mut listed: BTreeSet<_> = match &config.autopilot {
        Some(settings) => settings.join.iter().map(Url::to_string).collect(),
        None => config
            .first_start
            .cluster
            .values()
            .flatten()
            .map(Url::to_string)
            .collect(),
    };
    listed.retain(|it| !own.contains(it));
    let evidence = Evidence {
        disk: identity.map_or(Disk::Empty, |_| disk::classify(config, host, &registered)),
        is_alone: members.is_empty(),
        names_members: members.values().flatten().any(|it| listed.contains(it)),
        mode: mode(config),
        forces,
        was_refused: refused_by.is_some(),
        ignores_peers: ignores_peers(config),
        peers: None,
    };
    match decide(&evidence) {
        Action::Serve | Action::Force => return Ok(None),
        Action::Refuse(reason) => return Err(refusal(config, reason)),
        _ => {}
    }
    let me = Arc::new(Responder {
        phase: match identity {
            None => Phase::Waiting,
            Some(_) if evidence.recovers() => Phase::Recovering,
            Some(_) if evidence.needs_id() => Phase::Retired,
            Some(_) => Phase::Member,
        },
        identity,
        process_id: host.random(),
        peer_urls: own.clone(),
        token: config.first_start.token.clone(),
        authorization: Marker::create_cluster(&config.data_dir),
        heard: Default::default(),
    });
    let (offered, offers) = mpsc::channel(1);
    let stop = host.listen(Arc::clone(&me).acceptor(offered))?;
    let mut inquiry = Inquiry {
        config,
        host,
        evidence,
        me,
        others: members.clone(),
        urls: listed.clone(),
        naming: Naming {
            listed,
            own,
            introduced: BTreeSet::new(),
        },
        named: BTreeSet::new(),
        has_moved: disk::has_moved(config, &registered),
        registered: BTreeSet::new(),
    };
    inquiry.learn(members.into_values().flatten());
    inquiry.learn(refused_by.unwrap_or_default().lines().map(str::to_owned));
    if evidence.disk == Disk::Restored
        && let Some(lost) = inheritance::load(&config.data_dir, &inquiry.me.peer_urls)
    {
        inquiry.learn(lost.voters);
    }
    inquiry.learn_registered(registered);
    let resolved = inquiry.run(offers).await;
    stop.await;
    resolved
}

pub(super) fn ignores_peers(config: &Config) -> bool {
    config.dev.is_some() || Marker::ignore_peers(&config.data_dir).exists()
}

/// Returns the error for `reason`, with the finding that an earlier run has recorded.
pub(super) fn refusal(config: &Config, reason: Reason) -> BootError {
    let finding = match reason {
        Reason::Stale => Marker::stale(&config.data_dir).read(),
        Reason::Twin => Marker::twin(&config.data_dir).read(),
        _ => None,
    };
    BootError::Refused(finding.map(|it| it + ". ").unwrap_or_default() + reason.advice())
}

struct Inquiry<'a> {
    config: &'a Config,
    host: &'a dyn Host,
    evidence: Evidence,
    me: Arc<Responder>,
    /// The peer URLs of each other member, according to the data or any peer.
    others: BTreeMap<u64, Vec<String>>,
    /// The peer URLs to ask. None is ever dropped, because a peer that falls silent still has its data.
    urls: BTreeSet<String>,
    naming: Naming,
    /// The members of the named cluster in the last round.
    named: BTreeSet<String>,
    /// The data was last used with other peer URLs, so it may be a copy of a running cluster's.
    has_moved: bool,
    /// The peer URLs of the ID in the data, according to the data or any peer.
    registered: BTreeSet<String>,
}

impl Inquiry<'_> {
    async fn run(
        mut self,
        mut offers: mpsc::Receiver<PeerStream>,
    ) -> Result<Option<Membership>, BootError> {
        let (config, net, listened_at) = (self.config, self.host.net(), self.listened_at());
        let founding = Marker::founding(&config.data_dir);
        let (mut id, mut log) = (self.random_id(), WaitLog::default());
        let (mut action, mut wants_claim) = (Action::Ask, false);
        loop {
            let has_listened = Instant::now() >= listened_at;
            // A cluster that has outgrown this member's flags still dials its predecessor.
            if let Ok(offer) = offers.try_recv()
                && let Some(cluster) = join_listener::query_offered(offer).await
                && self.concerns(&cluster)
            {
                self.learn_members(&cluster);
            }
            // Read and claim before the survey: of two rivals, at least one then sees the other.
            self.read_permissions();
            let backs_another = self
                .me
                .heard
                .lock()
                .update_claim(&self.me.peer_urls, wants_claim);
            let joins = self.evidence.needs_id() || action == Action::RequestId;
            let request = self.request(joins.then_some(id), wants_claim && !backs_another);
            let asked = self.urls.len();
            let mut survey = Survey::take(&*net, &self.urls, |url| self.limit(&request, url)).await;
            let mut peers = self.summarize(&mut survey, backs_another);
            if self.urls.len() > asked && survey.admission().is_none() {
                continue;
            }
            if self.evidence.recovers() && survey.has_tls_rejection(&*net).await {
                peers.cluster = peers.cluster.max(Cluster::Rejected);
            }
            peers.is_complete = has_listened && request.claims == self.evidence.recovers();
            self.evidence.peers = Some(peers);
            action = decide(&self.evidence);
            match action {
                Action::Serve | Action::Force => return Ok(None),
                Action::Refuse(reason) => {
                    if self.evidence.recovers() {
                        let urls = Vec::from_iter(self.urls).join("\n");
                        Marker::refused(&config.data_dir)
                            .write(&urls)
                            .map_err(BootError::Start)?;
                    }
                    return Err(refusal(config, reason));
                }
                Action::Create => {
                    founding.write("").map_err(BootError::Start)?;
                    return Ok(Some(self.new_cluster(id)));
                }
                Action::Join => {
                    founding.clear().map_err(BootError::Start)?;
                    let (id, cluster) = survey.admission().expect("an ID is reserved");
                    return Ok(Some(of_joined_cluster(cluster, id)));
                }
                Action::RequestId => log.note(Reason::NotAdmitted, &survey.failures()),
                Action::Wait(reason) => log.note(reason, &survey.failures()),
                Action::Ask => {}
            }
            let (is_live, gives_way) =
                (peers.cluster == Cluster::Live, peers.rival == Rival::Ahead);
            self.me.heard.lock().has_live_cluster = is_live;
            wants_claim = self.evidence.recovers() && !is_live && !gives_way;
            if peers.cluster != Cluster::None || gives_way {
                self.me.authorization.clear().map_err(BootError::Start)?;
            }
            let mut responses = survey.responses.values();
            if responses.any(|it| it.cluster.is_some() && !it.refusal.is_empty()) {
                id = self.random_id();
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Returns the time by which every running member that knows this host has dialed it.
    fn listened_at(&self) -> Instant {
        let dialed = peer::dialed_within(&self.me.peer_urls, self.config.election_timeout);
        Instant::now()
            + match self.evidence.mode {
                Mode::Autopilot => dialed + INTRODUCTION_INTERVAL,
                Mode::New | Mode::Existing => dialed,
            }
    }

    /// Reads the files that an operator can create while the member waits.
    fn read_permissions(&mut self) {
        self.evidence.ignores_peers = ignores_peers(self.config);
        if self.me.identity.is_none() {
            self.evidence.disk = match self.me.authorization.exists() {
                true => Disk::Authorized,
                false => Disk::Empty,
            };
        }
    }

    fn request(&self, new_id: Option<u64>, claims: bool) -> JoinRequest {
        let urls = || self.me.peer_urls.clone();
        JoinRequest {
            member: new_id.map(|id| Member {
                id,
                name: self.config.name.clone(),
                peer_ur_ls: urls(),
                ..Member::default()
            }),
            // A leader of an earlier release rejects 0, and grows the cluster to a larger value.
            expected_size: 1,
            token: self.me.token.clone(),
            create: false,
            from_urls: self.me.identity.map(|_| urls()).unwrap_or_default(),
            claims,
        }
    }

    /// Returns the part of `request` that the peer at `url` may see. A peer that is only asked for
    /// evidence cannot admit this member, and never hears of a copy.
    fn limit(&self, request: &JoinRequest, url: &String) -> JoinRequest {
        let mut request = request.clone();
        if !self.naming.listed.contains(url) && !self.named.contains(url) {
            request.member = None;
            if self.has_moved {
                (request.from_urls, request.claims) = (Vec::new(), false);
            }
        }
        request
    }

    fn learn(&mut self, urls: impl IntoIterator<Item = String>) {
        let others = urls
            .into_iter()
            .filter(|it| !self.me.peer_urls.contains(it));
        self.urls.extend(others);
    }

    fn learn_registered(&mut self, urls: Vec<String>) {
        if matches!(
            self.evidence.disk,
            Disk::Readdressed | Disk::Copied | Disk::Relocated
        ) {
            self.urls.extend(urls.clone());
            self.registered.extend(urls);
        }
    }

    fn learn_members(&mut self, cluster: &MembersResponse) {
        self.learn(cluster.members.iter().flat_map(|it| it.peer_ur_ls.clone()));
        if let Some(listed) = self.listed_in(cluster) {
            self.learn_registered(listed.peer_ur_ls.clone());
            let others = cluster
                .members
                .iter()
                .filter(|it| it.id != listed.id && !it.is_observer);
            self.others
                .extend(others.map(|it| (it.id, it.peer_ur_ls.clone())));
            // The data directory of an earlier release does not record the name.
            let is_renamed = !listed.name.is_empty() && listed.name != self.config.name;
            if self.evidence.disk == Disk::Readdressed && is_renamed {
                self.evidence.disk = Disk::Relocated;
            }
        }
    }

    fn is_own(&self, cluster: &MembersResponse) -> bool {
        self.me
            .identity
            .is_some_and(|it| it.cluster_id == cluster.cluster_id)
    }

    fn listed_in<'a>(&self, cluster: &'a MembersResponse) -> Option<&'a Member> {
        let id = self.me.identity.filter(|_| self.is_own(cluster))?.member_id;
        cluster.members.iter().find(|it| it.id == id)
    }

    /// Whether `cluster` bears on the decision. An unrelated one may have taken over a peer's address.
    fn concerns(&self, cluster: &MembersResponse) -> bool {
        let has_token = cluster.configured_token == self.me.token;
        let mut urls = cluster.members.iter().flat_map(|it| &it.peer_ur_ls);
        let is_related = has_token || urls.any(|it| self.me.peer_urls.contains(it));
        match self.evidence.disk {
            _ if self.evidence.needs_id() => has_token,
            _ if self.evidence.recovers() => is_related || self.is_own(cluster),
            // Its own cluster consists of the members that were restored with it.
            Disk::Restored => is_related && !self.is_own(cluster),
            _ => self.is_own(cluster) || has_token && self.evidence.mode == Mode::Autopilot,
        }
    }

    /// Drops the responses of unrelated clusters and of this process, learns of further peers, and summarizes the rest.
    fn summarize(&mut self, survey: &mut Survey, backs_another: bool) -> Peers {
        let responses = &mut survey.responses;
        responses.retain(|_, it| it.cluster.as_ref().is_none_or(|it| self.concerns(it)));
        survey.clusters().for_each(|it| self.learn_members(it));
        let callers = std::mem::take(&mut self.me.heard.lock().urls);
        self.learn(callers);
        self.naming
            .introduced
            .append(&mut self.me.heard.lock().introduced);
        self.named = self.naming.live_cluster(survey);
        let address = self.address(survey);
        survey
            .responses
            .retain(|_, it| it.process != self.me.process_id);
        let size = self
            .config
            .autopilot
            .as_ref()
            .map_or(1, |it| it.expected_size);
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
            } else {
                survey.cluster()
            },
            // An admission cuts the survey short, and only a named cluster was asked for one.
            is_named: !self.named.is_empty() || survey.admission().is_some(),
            is_vote_safe: survey.is_vote_safe(&self.others),
            listing: match survey.admission() {
                Some(_) => Listing::Reserved,
                None if survey.clusters().any(is_non_voter) => Listing::NonVoter,
                None => Listing::Absent,
            },
            address,
            rival: self.rival(survey, backs_another),
            consent: survey.consent(founders(size)),
            is_complete: false,
        }
    }

    fn address(&self, survey: &Survey) -> Address {
        let is_me = |it: &JoinResponse| it.process == self.me.process_id;
        let has_my_id = |it: &JoinResponse| match it.responder_id {
            // An earlier release does not report its ID, and pods can swap addresses.
            0 => {
                self.evidence.disk != Disk::Readdressed
                    && it.cluster.as_ref().is_some_and(|it| self.is_own(it))
            }
            id => self.me.identity.is_some_and(|it| it.member_id == id),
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
        } else if reaches_me || self.me.heard.lock().was_dialed {
            Address::ThisProcess
        } else {
            Address::Silent
        }
    }

    fn rival(&self, survey: &Survey, backs_another: bool) -> Rival {
        let (phase, is_contested) = match self.evidence.recovers() {
            true => (
                Phase::Recovering,
                backs_another || survey.responses.values().any(|it| it.backs_another),
            ),
            false => (
                Phase::Creating,
                survey.in_phase(Phase::Creating).next().is_some(),
            ),
        };
        if survey.in_phase(phase).any(|it| *it < self.me.peer_urls) {
            Rival::Ahead
        } else if is_contested {
            Rival::Behind
        } else {
            Rival::None
        }
    }

    fn random_id(&self) -> u64 {
        self.host.random().max(1)
    }

    fn new_cluster(&self, member_id: u64) -> Membership {
        let cluster_id = self.random_id();
        tracing::info!(
            cluster = format!("{cluster_id:x}"),
            "creating a new cluster"
        );
        Membership {
            identity: Identity {
                cluster_id,
                member_id,
            },
            members: [(member_id, self.me.peer_urls.clone())].into(),
            origin: Origin::default(),
        }
    }
}
