//! Running members. Raft itself is trusted, so elections and replication are atomic steps.
//!
//! Each step names the hosts that its actor can reach. That covers every partition, also one that
//! changes between two steps.

use baton_proto::peer::Hello;
use batond_startup::Disk;
use batond_startup::LineageConflict;

use crate::world::{Data, End, Host, Log, LogId, Member, Process, Set, World, bit, hosts_in};

/// The result of opening a peer stream, as in the server's `Acceptor::accept`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contact {
    Accepted,
    Refused,
    /// Both ends log "cluster ID mismatch".
    Mismatch,
    CallerRemoved,
    /// The receiver records this finding, and exits.
    Fatal(Disk),
}

impl World {
    pub fn contact(&self, from: Host, to: Host) -> Contact {
        let (Some(caller), Some(me)) = (self.machines[from].running(), self.machines[to].running())
        else {
            return Contact::Refused;
        };
        let Some(expected) = caller.log.members[to].filter(|it| it.id != caller.id) else {
            return Contact::Refused;
        };
        let was_removed = me.log.removed & bit(caller.id) != 0;
        if caller.cluster != me.cluster {
            let is_lost = me.lost_clusters & bit(caller.cluster) != 0;
            return match is_lost && expected.id == me.id && was_removed {
                true => Contact::CallerRemoved,
                false => Contact::Mismatch,
            };
        }
        if was_removed {
            return Contact::CallerRemoved;
        }
        if me.log.members().count() == 1 {
            return Contact::Fatal(Disk::Stale);
        }
        if expected.id != me.id {
            return Contact::Refused;
        }
        // Saves most of the search's allocations.
        if caller.log.incarnation == me.log.incarnation && me.log.incarnation != 0 {
            return Contact::Accepted;
        }
        let hello = caller.lineage().stamp(Hello {
            from: caller.id.into(),
            to: me.id.into(),
            ..Hello::default()
        });
        match me.lineage().conflict(&hello) {
            None => Contact::Accepted,
            Some(LineageConflict::ForeignCaller) => Contact::Mismatch,
            Some(LineageConflict::DataLost) => Contact::Fatal(Disk::Stale),
            Some(LineageConflict::Twin) => Contact::Fatal(Disk::Twin),
        }
    }

    /// Opens a stream, and stops the member that it shows to be removed or stale.
    pub fn dial(&mut self, from: Host, to: Host) -> bool {
        let contact = self.contact(from, to);
        match contact {
            Contact::CallerRemoved => self.exit(from, Disk::Removed),
            Contact::Fatal(finding) => self.exit(to, finding),
            _ => {}
        }
        contact == Contact::Accepted
    }

    pub fn exit(&mut self, host: Host, finding: Disk) {
        self.data(host).marker = Some(finding);
        self.machines[host].stop();
        self.start(host);
    }

    /// Returns the hosts that accept the entries of `leader`, including itself.
    pub fn followers(&self, leader: Host) -> Set {
        let Some(own) = self.machines[leader].running() else {
            return 0;
        };
        let follows = |host: &Host| {
            let is_behind = |it: Data| it.term <= own.term;
            self.machines[*host].running().is_some_and(is_behind)
                && self.contact(leader, *host) == Contact::Accepted
        };
        let own = own.log.host_of(own.id).map_or(0, bit);
        hosts_in(self.all())
            .filter(follows)
            .fold(own, |all, it| all | bit(it))
    }

    /// Returns the leaders that could commit a write.
    pub fn serving(&self) -> impl Iterator<Item = Host> {
        hosts_in(self.all()).filter(|host| {
            let machine = &self.machines[*host];
            let has_quorum = |it: Data| it.log.is_quorum(self.followers(*host));
            machine.leads() && machine.data.is_some_and(has_quorum)
        })
    }

    /// Sends the log of `leader` to the hosts in `reach`, and returns those that then have it.
    /// Returns `None` unless they are a quorum.
    pub fn replicate(&mut self, leader: Host, reach: Set) -> Option<Set> {
        let Process::Leader(rolled_back) = self.machines[leader].process else {
            return None;
        };
        let own = *self.data(leader);
        let mut acknowledged = own.log.host_of(own.id).map_or(0, bit);
        for host in hosts_in(reach & !bit(leader)) {
            if !self.machines[leader].leads() || !self.dial(leader, host) {
                continue;
            }
            if self.data(host).term > own.term {
                self.data(leader).term = self.data(host).term;
                self.machines[leader].process = Process::Follower;
            } else if Set::from(rolled_back) & bit(host) != 0 && self.data(host).log.last.term > 0 {
                self.machines[leader].process = Process::Leader(rolled_back & !bit(host) as u8);
                self.exit(host, Disk::Stale);
            } else {
                (self.data(host).log, self.data(host).term) = (own.log, own.term);
                self.machines[host].process = Process::Follower;
                self.trust_if_caught_up(host);
                acknowledged |= bit(host);
            }
        }
        let is_committed = self.machines[leader].leads() && own.log.is_quorum(acknowledged);
        is_committed.then_some(acknowledged)
    }

    pub fn trust_if_caught_up(&mut self, host: Host) {
        let floor = self.machines[host].floor;
        if self.data(host).log.last >= floor {
            self.machines[host].floor = LogId::default();
            self.data(host).is_copy = false;
        }
    }

    fn append(&mut self, leader: Host, change: impl FnOnce(&mut Log)) {
        let log = &mut self.data(leader).log;
        change(log);
        log.last.index += 1;
    }

    /// Appends a write, which is acknowledged if a quorum gets it.
    pub fn write(&mut self, leader: Host, reach: Set) {
        self.left.writes -= 1;
        let write = 1 << self.left.writes;
        self.append(leader, |log| log.writes |= write);
        if self.replicate(leader, reach).is_some() {
            self.acknowledged |= write;
        }
    }

    /// Changes the membership, if a quorum of the old and of the new one is in reach.
    pub fn change_members(&mut self, leader: Host, reach: Set, change: impl Fn(&mut Log)) -> bool {
        let Some(acknowledged) = self.replicate(leader, reach) else {
            return false;
        };
        let mut log = self.data(leader).log;
        change(&mut log);
        if log == self.data(leader).log || !log.is_quorum(acknowledged) {
            return false;
        }
        self.append(leader, change);
        self.replicate(leader, reach).is_some()
    }

    /// Lets the new members in reach publish their names, and promotes them.
    pub fn promote(&mut self, leader: Host, reach: Set) {
        let size = match self.scenario.autopilot {
            true => self.scenario.expected_size.into(),
            false => u32::MAX,
        };
        let (running, observers) = (
            self.followers(leader) & reach,
            self.scenario.observer_hosts(),
        );
        self.change_members(leader, reach, |log| {
            for host in hosts_in(running) {
                let is_needed = log.voters().count_ones() < size && observers & bit(host) == 0;
                if let Some(member) = &mut log.members[host] {
                    *member = Member {
                        votes: member.votes || is_needed,
                        has_served: true,
                        ..*member
                    };
                }
            }
        });
    }

    pub fn elect(&mut self, candidate: Host, reach: Set) -> Result<(), End> {
        let own = *self.data(candidate);
        let mut votes = own.log.host_of(own.id).map_or(0, bit) & own.log.voters();
        if votes == 0 || !self.may_vote(candidate, &own) {
            return Ok(());
        }
        let mut term = own.term;
        for host in hosts_in(reach & own.log.voters() & !bit(candidate)) {
            if self.dial(candidate, host) && self.may_vote(host, &own) {
                term = term.max(self.data(host).term);
                votes |= bit(host);
            }
        }
        if self.machines[candidate].running().is_none() || !own.log.is_quorum(votes) {
            return Ok(());
        }
        let is_first = own.log.incarnation == 0;
        let has_forgotten = |(_, it): (Host, Data)| it.log.incarnation != 0 || it.cluster != 1;
        if is_first && own.cluster == 1 && self.disks().any(has_forgotten) {
            // `bootstrap` has checked that all the members which its flags list were empty.
            return Err(End::Undetectable("all founders start empty"));
        }
        let now = self.disks().map(|(_, it)| it.log.began_at).max().unwrap() + 1;
        let (term, incarnation) = (term + 1, self.new_cluster_id());
        self.machines[candidate].process = Process::Leader(0);
        self.left.elections = self.left.elections.saturating_sub(1);
        let data = self.data(candidate);
        (data.term, data.log.last) = (term, LogId { term, index: 0 });
        if is_first {
            data.log.incarnation = incarnation;
        }
        if data.log.began_at == 0 {
            data.log.began_at = now;
        }
        for host in hosts_in(votes) {
            data.log.members[host]
                .iter_mut()
                .for_each(|it| it.has_served = true);
        }
        self.replicate(candidate, votes);
        Ok(())
    }

    fn may_vote(&self, host: Host, candidate: &Data) -> bool {
        let (machine, last) = (&self.machines[host], candidate.log.last);
        machine.running().is_some_and(|own| {
            // As in the server's `may_have_lost_data`.
            let is_emptied = own.log.last.term == 0 && own.log.host_of(own.id).is_some();
            last >= own.log.last.max(machine.floor) && !(is_emptied && last.term > 0)
        })
    }
}
