//! Starting members. The product's code gathers the evidence and decides, and the model only
//! supplies the responses and carries out the action.

use std::collections::BTreeSet;

use baton_proto::etcdserverpb as pb;
use baton_proto::peer::join_response::Phase;
use baton_proto::peer::{JoinRequest, JoinResponse, MembersResponse};
use batond_startup::{self as startup, Calls, Inquiry, Permissions, Survey, first_start};
use batond_startup::{Action, Disk, LostMembers, Mode, Reason, Standing, Verdict};

use crate::world::{
    Data, End, HOSTS_MAX, Host, Log, LogId, Member, Process, Set, World, bit, hosts_in,
};

/// More rounds than a member needs to find all hosts, claim a recovery and decide.
const ROUNDS: usize = 8;

fn url(host: Host) -> String {
    char::from(b'0' + host as u8).into()
}

fn host_at(url: &str) -> Host {
    (url.as_bytes()[0] - b'0').into()
}

impl World {
    fn mode(&self, host: Host) -> Mode {
        match (self.scenario.autopilot, self.machines[host].is_added) {
            (true, _) => Mode::Autopilot,
            (false, true) => Mode::Existing,
            (false, false) => Mode::New,
        }
    }

    fn permissions(&self, host: Host) -> Permissions {
        Permissions {
            creates: self.machines[host].creates,
            ignores_peers: self.machines[host].ignores_peers,
        }
    }

    /// Whether a restored member knows the members of its backup, which only autopilot records.
    fn knows_backup(&self, host: Host) -> bool {
        let machine = &self.machines[host];
        let members = self.scenario.voter_hosts() | self.scenario.observer_hosts();
        self.scenario.autopilot
            && machine
                .data
                .is_some_and(|it| it.marker == Some(Disk::Restored))
            && members & (machine.listed | bit(host)) != 0
    }

    fn inquiry(&self, host: Host) -> Inquiry {
        let machine = &self.machines[host];
        let process = startup::Process {
            id: host as u64 + 1,
            name: "m".to_owned(),
            token: String::new(),
            peer_urls: vec![url(host)],
            listed: hosts_in(machine.listed).map(url).collect(),
            mode: self.mode(host),
            founders: self.scenario.expected_size.min(3).into(),
            forces: machine.forces,
        };
        let data = machine.data.map(|data| {
            let members = data.log.members();
            startup::Data {
                disk: data.disk(host),
                cluster_id: data.cluster.into(),
                member_id: data.id.into(),
                members: members
                    .map(|(at, it)| (it.id.into(), vec![url(at)]))
                    .collect(),
                non_voters: (data.log.members().filter(|(_, it)| !it.votes))
                    .filter(|_| data.log.last.term > 0)
                    .map(|(_, it)| it.id.into())
                    .collect(),
                has_moved: usize::from(data.home) != host,
                refused_by: data
                    .was_refused
                    .then(|| hosts_in(self.in_service).map(url).collect()),
                lost: match self.knows_backup(host) {
                    true => LostMembers {
                        voters: hosts_in(self.scenario.voter_hosts()).map(url).collect(),
                        observers: hosts_in(self.scenario.observer_hosts()).map(url).collect(),
                    },
                    false => LostMembers::default(),
                },
                lost_clusters: data.lost_clusters(),
            }
        });
        let mut inquiry = Inquiry::new(process, data, self.permissions(host));
        if let Some(data) = machine.data {
            inquiry.set_last_log(data.log.last.position());
        }
        inquiry
    }

    /// Starts the process of a host that is down. Returns the reason if it exits at once.
    pub fn start(&mut self, host: Host) -> Option<Reason> {
        self.machines[host].process = Process::Starting;
        let machine = self.machines[host];
        match self.inquiry(host).action() {
            Action::Refuse(reason) => {
                self.machines[host].stop();
                return Some(reason);
            }
            Action::Serve if machine.data?.disk(host) == Disk::Own => self.run(host, None),
            _ => {}
        }
        None
    }

    fn run(&mut self, host: Host, floor: Option<LogId>) {
        let machine = &mut self.machines[host];
        (machine.process, machine.floor) = (Process::Follower, floor.unwrap_or_default());
        (machine.forces, machine.ignores_peers, machine.creates) = (false, false, false);
        let data = self.data(host);
        (data.home, data.marker, data.was_refused) = (host as u8, None, false);
        data.term = data.term.max(floor.unwrap_or_default().term);
        self.trust_if_caught_up(host);
    }

    /// Returns the member list of a running host. `confirmed` are the hosts that have quorum.
    pub fn member_list(&self, host: Host, confirmed: Set) -> Option<MembersResponse> {
        let data = self.machines[host].running()?;
        let is_formed = data.log.last.term > 0 || data.cluster > 1 && data.log.voters() != 0;
        let members = data.log.members().filter(|_| is_formed);
        let members = members.map(|(at, it)| pb::Member {
            id: it.id.into(),
            name: if it.has_served { "m" } else { "" }.to_owned(),
            peer_ur_ls: vec![url(at)],
            is_learner: !it.votes,
            is_observer: self.scenario.observer_hosts() & bit(at) != 0,
            ..pb::Member::default()
        });
        Some(MembersResponse {
            cluster_id: data.cluster.into(),
            members: members.collect(),
            may_be_old: is_formed && confirmed & bit(host) == 0,
            last_log: Some(data.log.last.position().into()),
            lost_clusters: data.lost_clusters(),
            epoch: data.log.epoch(),
            ..MembersResponse::default()
        })
    }

    /// Runs the read barriers that a membership query causes, and returns the hosts that pass.
    fn confirm(&mut self, reach: Set) -> Set {
        let confirmed = hosts_in(reach).filter_map(|host| self.replicate(host, reach));
        confirmed.fold(0, |all, it| all | it)
    }

    fn responds(&self, host: Host) -> bool {
        self.machines[host].process != Process::Down
    }

    fn respond(&self, host: Host, reach: Set, confirmed: Set) -> Result<JoinResponse, String> {
        if reach & bit(host) == 0 || !self.responds(host) {
            return Err("silent".to_owned());
        }
        let Some(data) = self.machines[host].running() else {
            let mut response = self.inquiry(host).response();
            if self.machines[host].creates {
                response.set_phase(Phase::Creating);
            }
            return Ok(response);
        };
        Ok(JoinResponse {
            responder_id: data.id.into(),
            process: host as u64 + 1,
            cluster: self.member_list(host, confirmed),
            ..JoinResponse::default()
        })
    }

    /// Returns what the hosts in `reach` reveal by calling `host`.
    fn calls(&self, host: Host, reach: Set, confirmed: Set, inquiry: &mut Inquiry) -> Calls {
        let mut calls = Calls::default();
        for caller in hosts_in(reach & !bit(host)).filter(|it| self.responds(*it)) {
            let Some(data) = self.machines[caller].running() else {
                let inquiry = self.inquiry(caller);
                if inquiry.urls().contains(&url(host)) {
                    calls.record(inquiry.request(&url(host), 0));
                }
                continue;
            };
            if let Some(expected) = data.log.members[host].filter(|it| it.id != data.id) {
                let is_me = |it: Data| (it.cluster, it.id) == (data.cluster, expected.id);
                calls.was_dialed |= self.machines[host].data.is_some_and(is_me);
                inquiry.dialed_by(&self.member_list(caller, confirmed).unwrap());
            } else if self.scenario.autopilot && self.machines[caller].listed & bit(host) != 0 {
                calls.record(JoinRequest {
                    from_urls: vec![url(caller)],
                    ..JoinRequest::default()
                });
            }
        }
        calls
    }

    /// Lets a starting member ask the hosts in `reach`. Returns the reason if it does not start.
    pub fn ask(&mut self, host: Host, reach: Set) -> Result<Option<Reason>, End> {
        let confirmed = self.confirm(reach);
        if self.machines[host].data.is_none() && !self.scenario.autopilot {
            return self.bootstrap(host, reach, confirmed);
        }
        let (mut inquiry, id) = (self.inquiry(host), self.new_member_id());
        let mut admitted_by = None;
        let mut responses = [const { None }; HOSTS_MAX];
        let mut calls = self.calls(host, reach, confirmed, &mut inquiry);
        for _ in 0..ROUNDS {
            let before = inquiry.action();
            if !matches!(before, Action::Ask | Action::RequestId | Action::Wait(_)) {
                break;
            }
            inquiry.begin_round(self.permissions(host), false);
            let mut survey = Survey::default();
            for url in inquiry.urls() {
                let peer = host_at(url);
                let admits = self.machines[peer].leads()
                    && confirmed & bit(peer) != 0
                    && inquiry.request(url, id.into()).member.is_some()
                    && admitted_by.is_none()
                    && self.admit(peer, reach, host, id);
                let response =
                    responses[peer].get_or_insert_with(|| self.respond(peer, reach, confirmed));
                let mut response = response.clone();
                if admits && let Ok(response) = &mut response {
                    (response.member_id, admitted_by) = (id.into(), Some(peer));
                }
                survey.add(url.clone(), response);
            }
            let action = inquiry.end_round(&mut survey, calls.take(), true);
            self.machines[host].creates &= !inquiry.forfeits_creation();
            if matches!(before, Action::Wait(_)) && action == Some(before) {
                break;
            }
        }
        match inquiry.action() {
            Action::Wait(reason) => return Ok(Some(reason)),
            Action::Refuse(reason) => {
                self.data(host).was_refused |= inquiry.recovers();
                self.machines[host].stop();
                return Ok(Some(reason));
            }
            Action::Ask => return Err(End::Violation(format!("host {host} never decides"))),
            Action::RequestId => return Ok(Some(Reason::NotAdmitted)),
            Action::Join => self.join(host, admitted_by.unwrap()),
            Action::Create => {
                self.machines[host].data = Some(Data {
                    id,
                    ..Data::default()
                });
                self.fork(host);
                self.data(host).log.is_recovered = false;
                self.run(host, None);
            }
            Action::Force => self.force(host, reach)?,
            Action::Serve => {
                let floor = inquiry.floor().map(|it| LogId {
                    term: it.term as u8,
                    index: it.index as u8,
                });
                self.serve(host, reach, floor)?;
            }
        }
        Ok(None)
    }

    /// Whether a running member takes another cluster at `to`, which its flags list, for a rival.
    pub fn names(&self, from: Host, to: Host) -> bool {
        let machine = &self.machines[from];
        let is_current = |it: Data| {
            let has_recovered = it.log.is_recovered && it.id <= HOSTS_MAX as u8;
            self.scenario.autopilot || has_recovered || it.log.members[to].is_some()
        };
        machine.listed & bit(to) != 0 && machine.running().is_some_and(is_current)
    }

    /// Dials a member, and asks a host in the flags whether its cluster has replaced this one. If
    /// that is another cluster, the members of both in `reach` then ask each other.
    pub fn patrol(&mut self, from: Host, to: Host, reach: Set) {
        self.dial(from, to);
        let (Some(own), Some(other)) = (self.machines[from].running(), self.machines[to].running())
        else {
            return;
        };
        if self.machines[from].listed & bit(to) == 0 || other.lists(&own) {
            return;
        }
        let members = own.log.members().chain(other.log.members());
        let meets = own.cluster != other.cluster && own.log.began_at != 0 && self.names(from, to);
        let rivals = match meets {
            true => members.fold(bit(from) | bit(to), |all, (at, _)| all | bit(at)) & reach,
            false => 0,
        };
        // All ask at once, so both clusters stop if they disagree.
        let before = *self;
        for host in hosts_in(rivals | bit(from)) {
            match before.verdict(host, (rivals | bit(to)) & !bit(host), rivals != 0) {
                Some(Verdict::Removed) => self.exit(host, Disk::Removed),
                Some(Verdict::Superseded { .. }) => self.exit(host, Disk::Twin),
                None => {}
            }
        }
    }

    fn verdict(&self, host: Host, asked: Set, is_named: bool) -> Option<Verdict> {
        let own = self.machines[host].running()?;
        let mut asked = hosts_in(asked)
            .filter(|it| {
                self.machines[*it]
                    .running()
                    .is_some_and(|it| !it.lists(&own))
            })
            .peekable();
        asked.peek()?;
        let confirmed = self.serving().fold(0, |all, it| all | self.followers(it));
        // A follower may be behind its leader until the read barrier has passed.
        let confirmed = hosts_in(confirmed).filter(|at| {
            let log = self.machines[*at].data.map(|it| it.log);
            self.serving()
                .any(|it| self.machines[it].data.map(|it| it.log) == log)
        });
        let confirmed = confirmed.map(bit).sum();
        let (mut survey, mut named) = (Survey::default(), BTreeSet::new());
        for to in asked {
            survey.add(url(to), self.respond(to, bit(to), confirmed));
            named.extend(is_named.then(|| url(to)));
        }
        let standing = Standing {
            cluster_id: own.cluster.into(),
            member_id: own.id.into(),
            token: "",
            epoch: own.log.epoch(),
            leaderless_at: (confirmed & bit(host) == 0).then(|| own.log.last.position()),
            named: &named,
        };
        standing.verdict(&survey)
    }

    /// Registers a learner with `id` at `host`, as autopilot and `member add` do.
    pub fn admit(&mut self, leader: Host, reach: Set, host: Host, id: u8) -> bool {
        let joiner = Member {
            id,
            votes: false,
            has_served: false,
        };
        self.change_members(leader, reach, |log| log.replace(host, Some(joiner)))
    }

    fn join(&mut self, host: Host, peer: Host) {
        let cluster = *self.data(peer);
        self.machines[host].data = Some(Data {
            cluster: cluster.cluster,
            id: cluster.log.members[host].unwrap().id,
            log: Log {
                members: cluster.log.members.map(|it| {
                    Some(Member {
                        has_served: false,
                        votes: false,
                        ..it?
                    })
                }),
                ..Log::default()
            },
            ..Data::default()
        });
        self.run(host, None);
    }

    /// Makes the member the only one of a cluster with a new ID.
    fn fork(&mut self, host: Host) {
        let cluster = self.new_cluster_id();
        let data = self.data(host);
        for (at, it) in data.log.members() {
            data.log.members[at] = None;
            data.log.removed |= bit(it.id);
        }
        data.log.removed &= !bit(data.id);
        data.log.members[host] = Some(Member {
            id: data.id,
            votes: true,
            has_served: data.log.incarnation != 0,
        });
        (data.cluster, data.log.began_at, data.log.is_recovered) = (cluster, 0, true);
    }

    fn force(&mut self, host: Host, reach: Set) -> Result<(), End> {
        self.check_recovery(host, reach)?;
        let (spare_id, is_lost) = (self.new_member_id(), !self.machines[host].ignores_peers);
        let data = self.data(host);
        if data.marker == Some(Disk::Removed) {
            data.id = spare_id;
        }
        if is_lost {
            data.lost_clusters |= bit(data.cluster);
        }
        self.fork(host);
        self.run(host, None);
        Ok(())
    }

    fn serve(&mut self, host: Host, reach: Set, floor: Option<LogId>) -> Result<(), End> {
        let data = *self.data(host);
        let is_alone = data.log.members().count() == 1 && floor.is_none();
        let is_silent = |at: Host| reach & bit(at) == 0 || !self.responds(at);
        let mut others = self.disks().filter(|(at, _)| *at != host);
        if is_alone && others.any(|(at, it)| it.cluster == data.cluster && is_silent(at)) {
            return Err(End::Undetectable(
                "a copy of a sole member whose cluster is silent",
            ));
        }
        let responding = || self.disks().filter(|(at, _)| !is_silent(*at));
        let known = responding().fold(0, |all, (_, it)| all | it.log.writes);
        let is_unknown = |at: Host| responding().all(|(_, it)| it.log.voters() & bit(at) == 0);
        let has_more = |it: Data| it.log.writes & self.acknowledged & !known != 0;
        if data.marker.is_none() && self.disks().any(|(at, it)| has_more(it) && is_unknown(at)) {
            return Err(End::Undetectable(
                "a quorum of copies that knows no silent voter with the write",
            ));
        }
        if is_alone || data.marker == Some(Disk::Restored) {
            self.check_recovery(host, reach)?;
        }
        if is_alone && data.disk(host) == Disk::Relocated {
            self.fork(host);
        } else if is_alone {
            let members = &mut self.data(host).log.members;
            members.swap(host, data.log.host_of(data.id).unwrap());
        }
        self.run(host, floor);
        Ok(())
    }

    /// Checks a member that is about to serve without the consent of its old cluster, which
    /// forfeits the writes that only silent hosts have.
    fn check_recovery(&mut self, host: Host, reach: Set) -> Result<(), End> {
        let own = *self.data(host);
        let responding = hosts_in(reach).filter(|it| self.responds(*it));
        let mut responding: Set = responding.map(bit).sum();
        if !self.scenario.autopilot && own.marker == Some(Disk::Restored) {
            // The flags do not list the observers, and a forced one does not dial this host.
            let is_forced = |it: &Host| self.machines[*it].data.is_some_and(|it| it.cluster > 1);
            let unknown = hosts_in(self.scenario.observer_hosts() & !bit(host)).filter(is_forced);
            responding &= !unknown.map(bit).sum::<Set>();
        }
        let is_restored = own.marker == Some(Disk::Restored);
        let (machine, voters) = (self.machines[host], self.scenario.voter_hosts());
        let silent = voters & !responding;
        if self.knows_backup(host)
            && !(machine.forces || machine.ignores_peers)
            && 2 * silent.count_ones() > voters.count_ones()
        {
            return Err(End::Violation(format!(
                "host {host} restores without the voters of its backup"
            )));
        }
        let others = self.disks().filter(|(at, _)| *at != host);
        let others = others.filter(|(_, it)| !is_restored || it.cluster != own.cluster);
        for (at, data) in others.clone() {
            let is_responding = responding & bit(at) != 0;
            let has_more = data.log.writes & self.acknowledged & !own.log.writes != 0;
            if is_responding && has_more && !self.machines[host].ignores_peers {
                return Err(match data.marker {
                    Some(_) if is_restored => End::Undetectable("a restore beside retired data"),
                    _ => End::Violation(format!("host {host} drops a write that host {at} has")),
                });
            }
            let peers = others.clone().filter(|(_, it)| it.cluster == data.cluster);
            let peers = peers.filter(|(_, it)| matches!(it.marker, None | Some(Disk::Restored)));
            let peers: Set = peers
                .filter_map(|(_, it)| data.log.host_of(it.id))
                .fold(0, |all, it| all | bit(it));
            let was_warned =
                own.was_refused && 2 * responding.count_ones() <= self.in_service.count_ones();
            let is_blind = !is_responding && !was_warned || self.machines[host].ignores_peers;
            if data.log.is_quorum(peers) && is_blind {
                self.split = reach;
            }
        }
        self.acknowledged &= own.log.writes;
        Ok(())
    }

    /// The start of a member that has neither data nor autopilot.
    fn bootstrap(&mut self, host: Host, reach: Set, confirmed: Set) -> Result<Option<Reason>, End> {
        let dials = |it: &Host| {
            self.machines[*it]
                .running()
                .is_some_and(|it| it.log.members[host].is_some())
        };
        let is_asked = |it: &Host| self.machines[host].listed & bit(*it) != 0;
        let listens = self.machines[host].is_added || self.scenario.voters == 1;
        let peers = hosts_in(reach & !bit(host)).filter(|it| is_asked(it) || listens && dials(it));
        let lists = peers
            .clone()
            .filter_map(|it| Some((it, self.member_list(it, confirmed)?)));
        let lists = Vec::from_iter(lists);
        let running = first_start::best(lists.iter().map(|(_, it)| it));
        let me = running.and_then(|it| it.members.iter().find(|it| it.peer_ur_ls == [url(host)]));
        let has_founder = |it: &MembersResponse| {
            it.members
                .iter()
                .any(|it| it.id <= self.scenario.voters.into())
        };
        let founders = hosts_in(self.machines[host].listed & !bit(host));
        let remembers = |it: Data| it.log.last.term > 0;
        let has_survivor = founders
            .clone()
            .any(|it| self.machines[it].data.is_some_and(remembers));
        let starting = peers.filter_map(|it| self.respond(it, reach, confirmed).ok());
        let starting = Vec::from_iter(starting);
        let is_empty = |it: Host| {
            let response = self.respond(it, reach, confirmed);
            response.is_ok_and(|it| first_start::is_empty(&it))
        };
        let round = first_start::Round {
            mode: self.mode(host),
            running,
            is_own: me.is_some() || running.is_some_and(|it| it.cluster_id == 1 || has_founder(it)),
            me,
            starting: &starting,
            is_all_empty: founders.clone().all(is_empty),
            is_authorized: false,
            has_served: false,
            is_complete: true,
        };
        match round.decide() {
            Action::Wait(reason) => return Ok(Some(reason)),
            Action::Refuse(reason) => {
                self.machines[host].stop();
                return Ok(Some(reason));
            }
            Action::Create if has_survivor => {
                return Err(End::Violation(format!(
                    "host {host} founds a cluster beside a survivor"
                )));
            }
            Action::Join => {
                let (peer, _) = lists.iter().find(|(_, it)| Some(it) == running).unwrap();
                self.join(host, *peer);
            }
            Action::Create => {
                self.machines[host].data = self.founder_data(host);
                self.run(host, None);
            }
            action => panic!("{action:?} without data"),
        }
        Ok(None)
    }
}
