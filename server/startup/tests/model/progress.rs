//! The progress invariant. Once the operator stops and all hosts reach each other, every host
//! serves, or names a remedy after which all do. Of two clusters that find each other, one stops.

use std::collections::HashSet;

use batond_startup::{Disk, Reason};

use crate::raft::Contact;
use crate::world::{Bounds, Data, End, HOSTS_MAX, Host, Process, Set, World, bit, hosts_in};

/// More passes than the members need to join, be promoted and elect a leader.
const PASSES_MAX: usize = 12;
/// Maximum number of remedies that an operator has to apply in a row.
const REMEDIES_MAX: usize = 6;

/// A procedure of the manual.
#[derive(Clone, Copy, Debug)]
enum Remedy {
    Init,
    ListAllHosts,
    RemoveForceFlag,
    Override,
    /// Empty the data directory, and without autopilot add the member again.
    Replace,
    UpdatePeerUrl,
    /// Force the longest log, and empty the other data directories.
    RecoverFromSurvivor,
    /// Force the longest log. Under autopilot, the other members join by themselves.
    MoveAll,
}

/// The states that are known to make progress.
#[derive(Default)]
pub struct Progress {
    proven: HashSet<u128>,
}

impl Progress {
    pub fn check(&mut self, mut world: World) -> Result<(), End> {
        world.left = Bounds::default();
        if world.split != 0 {
            return self.check_reunion(world);
        }
        world.check_voters_suffice()?;
        self.check_within(world, REMEDIES_MAX)
    }

    /// Lets both sides of a split settle, and then heals it.
    fn check_reunion(&mut self, mut world: World) -> Result<(), End> {
        let all = world.in_service;
        world.settle(world.split)?;
        world.settle(all & !world.split)?;
        world.split = all;
        let fingerprint = world.fingerprint();
        if !self.proven.contains(&fingerprint) {
            let before = world;
            world.settle(all)?;
            world.check_one_cluster(&before)?;
            self.proven.insert(fingerprint);
        }
        Ok(())
    }

    fn check_within(&mut self, start: World, remedies: usize) -> Result<(), End> {
        let (mut world, mut path) = (start, Vec::new());
        let mut reasons = [None; HOSTS_MAX];
        while !path.contains(&world) && !self.proven.contains(&world.fingerprint()) {
            if path.len() == PASSES_MAX {
                return Err(End::Violation("the members never settle".to_owned()));
            }
            path.push(world);
            match world.pass(world.in_service) {
                Ok(_) if world.split != 0 => return self.check_reunion(world),
                Ok(named) => reasons = named,
                Err(End::Undetectable(_)) => return Ok(()),
                Err(violation) => return Err(violation),
            }
        }
        if !self.proven.contains(&world.fingerprint()) {
            self.check_remedies(world, reasons, remedies)?;
        }
        self.proven.extend(path.iter().map(World::fingerprint));
        Ok(())
    }

    fn check_remedies(
        &mut self,
        world: World,
        reasons: [Option<Reason>; HOSTS_MAX],
        remedies: usize,
    ) -> Result<(), End> {
        let leader = world.serving().next();
        let served = leader.map_or(0, |it| world.followers(it) | bit(it));
        for host in hosts_in(world.in_service & !served) {
            let reason = reasons[host];
            let stuck = |why: &str| End::Violation(format!("host {host} ({reason:?}) {why}"));
            if leader.is_none() && world.is_intact() {
                return Err(stuck("waits although every member has its latest data"));
            }
            // The message refers to the member that is ahead, whose own remedy is checked.
            let is_ahead = |it: &Option<Reason>| *it == Some(Reason::NoMajority);
            if reason == Some(Reason::Rival) && reasons.iter().any(is_ahead) {
                continue;
            }
            let remedy = world.remedy(host, reason, leader);
            let remedy = remedy.ok_or_else(|| stuck("names no remedy that applies"))?;
            let left = remedies
                .checked_sub(1)
                .ok_or_else(|| stuck("is still stuck"))?;
            let mut next = world;
            let applied = next.apply(host, remedy, leader);
            next.normalize();
            applied
                .and_then(|()| self.check_within(next, left))
                .or_else(|end| match end {
                    End::Violation(what) => {
                        Err(stuck(&format!("leads to {remedy:?}, and then {what}")))
                    }
                    End::Undetectable(_) => Ok(()),
                })?;
        }
        Ok(())
    }
}

impl World {
    /// Checks that of the clusters which find each other, exactly the latest one goes on.
    fn check_one_cluster(&self, before: &World) -> Result<(), End> {
        for first in self.serving() {
            for second in self.serving().filter(|it| *it != first) {
                let names = |from| hosts_in(self.followers(second)).any(|to| self.names(from, to));
                if hosts_in(self.followers(first)).any(names) {
                    return Err(End::Violation(format!(
                        "hosts {first} and {second} find each other, and both serve"
                    )));
                }
            }
        }
        // A member may have given way earlier, to a cluster that the operator has since destroyed.
        let has_stopped = |at: Host| {
            before.machines[at]
                .data
                .is_some_and(|it| it.marker == Some(Disk::Twin))
        };
        let began = self
            .disks()
            .filter(|(at, it)| it.log.began_at != 0 && !has_stopped(*at));
        match began.max_by_key(|(_, it)| (it.log.is_recovered, it.log.began_at)) {
            Some((host, data)) if data.marker == Some(Disk::Twin) => Err(End::Violation(format!(
                "host {host} stops although its cluster is the latest"
            ))),
            _ => Ok(()),
        }
    }

    /// Checks that voters with the latest data serve while all other members are down.
    fn check_voters_suffice(mut self) -> Result<(), End> {
        let voters = self.disks().fold(0, |all, (_, it)| all | it.log.voters());
        let others = self.in_service & !voters;
        let first = hosts_in(voters).find_map(|it| self.machines[it].data);
        let is_current = |host: Host| {
            let machine = &self.machines[host];
            machine.data.map(|it| it.log) == first.map(|it| it.log)
                && !matches!(machine.process, Process::Leader(1..))
        };
        if others == 0 || !hosts_in(voters).all(is_current) || !self.is_intact() {
            return Ok(());
        }
        hosts_in(others).for_each(|it| self.machines[it].stop());
        match self.settle(voters) {
            Ok(()) if self.serving().next().is_none() => Err(End::Violation(
                "the voters wait for a member that does not vote".to_owned(),
            )),
            Err(violation @ End::Violation(_)) => Err(violation),
            _ => Ok(()),
        }
    }

    /// Lets the hosts in `side` act until nothing changes.
    fn settle(&mut self, side: Set) -> Result<(), End> {
        for _ in 0..PASSES_MAX {
            let before = *self;
            self.pass(side)?;
            if *self == before {
                break;
            }
        }
        Ok(())
    }

    /// Lets every host in `all` act once, and returns why each is not running. A supervisor restarts
    /// the members that exit.
    fn pass(&mut self, all: Set) -> Result<[Option<Reason>; HOSTS_MAX], End> {
        let mut reasons = [None; HOSTS_MAX];
        for host in hosts_in(all) {
            if self.machines[host].process == Process::Down {
                reasons[host] = self.start(host);
            }
        }
        for host in hosts_in(all) {
            if self.machines[host].process == Process::Starting {
                reasons[host] = self.ask(host, all)?;
            }
            hosts_in(all & !bit(host)).for_each(|to| self.patrol(host, to, all));
        }
        for host in hosts_in(all) {
            let has_leader = self.serving().any(|it| self.followers(it) & bit(host) != 0);
            if self.machines[host].running().is_some() && !has_leader {
                self.elect(host, all)?;
                self.check_safety()?;
            }
            self.promote(host, all);
        }
        self.normalize();
        self.check_safety()?;
        Ok(reasons)
    }

    /// Whether the members have at most moved to new disks, and lost nothing.
    fn is_intact(&self) -> bool {
        let is_intact = |host: Host, data: Data| {
            let machine = &self.machines[host];
            machine.data.is_some_and(|it| {
                matches!(it.disk(host), Disk::Own | Disk::Copied)
                    && !machine.forces
                    // Otherwise a peer has lost an entry since it reported its log.
                    && machine.floor <= data.log.last
                    && (it.cluster, it.log.incarnation) == (data.cluster, data.log.incarnation)
                    && it.log.members == data.log.members
                    && it.log.host_of(it.id) == Some(host)
            })
        };
        let has_longest = |host: Host, data: Data| {
            data.log.voters() & bit(host) != 0
                && self.disks().all(|(_, it)| it.log.last <= data.log.last)
        };
        self.disks().any(|(at, data)| {
            has_longest(at, data)
                && self.disks().all(|(host, _)| is_intact(host, data))
                && data.log.members().all(|(host, _)| is_intact(host, data))
        })
    }

    /// Returns the remedy in the message for `reason`, or else in the log of a running member.
    fn remedy(&self, host: Host, reason: Option<Reason>, leader: Option<Host>) -> Option<Remedy> {
        let machine = &self.machines[host];
        let Some(leader) = leader else {
            return Some(match reason {
                Some(Reason::NoCluster) => Remedy::Init,
                Some(Reason::NoMajority) => Remedy::Override,
                Some(Reason::LiveCluster) if machine.forces => Remedy::RemoveForceFlag,
                Some(Reason::Unregistered) => Remedy::MoveAll,
                Some(Reason::Clone) => Remedy::Replace,
                Some(Reason::Rival) => return None,
                // The other messages and `batonctl status` lead to "When quorum is lost".
                _ => Remedy::RecoverFromSurvivor,
            });
        };
        let cluster = self.machines[leader].data?;
        let is_listed =
            |it: Data| it.cluster == cluster.cluster && cluster.log.host_of(it.id).is_some();
        let is_taken = |own: Data| self.disks().any(|(at, it)| at != host && it.id == own.id);
        Some(match reason {
            Some(Reason::LiveCluster) if machine.forces => Remedy::RemoveForceFlag,
            Some(Reason::NotNamed | Reason::NoResponse | Reason::NoCluster)
                if machine.listed != self.in_service =>
            {
                Remedy::ListAllHosts
            }
            Some(Reason::Unregistered)
                if machine
                    .data
                    .is_some_and(|it| is_listed(it) && !is_taken(it))
                    && cluster.log.members[host].is_none() =>
            {
                Remedy::UpdatePeerUrl
            }
            Some(
                Reason::LiveCluster
                | Reason::Unregistered
                | Reason::Clone
                | Reason::NotAdded
                | Reason::NotAllEmpty
                | Reason::DataLost
                | Reason::Stale
                | Reason::Survivor
                | Reason::Twin,
            ) => Remedy::Replace,
            Some(Reason::UnverifiedCopy) if machine.data?.cluster != cluster.cluster => {
                Remedy::Replace
            }
            None if hosts_in(self.in_service).any(|it| {
                [self.contact(host, it), self.contact(it, host)].contains(&Contact::Mismatch)
            }) =>
            {
                Remedy::Replace
            }
            // It has no quorum, and its flags do not lead to the observer that was forced.
            None if self.scenario.observer_hosts() & !machine.listed & bit(leader) != 0 => {
                Remedy::Replace
            }
            _ => return None,
        })
    }

    fn apply(&mut self, host: Host, remedy: Remedy, leader: Option<Host>) -> Result<(), End> {
        let all = self.in_service;
        match remedy {
            Remedy::Init => self.machines[host].creates = true,
            Remedy::ListAllHosts => self.machines[host].listed = all,
            Remedy::RemoveForceFlag => self.machines[host].forces = false,
            Remedy::Override => self.machines[host].ignores_peers = true,
            Remedy::Replace => {
                self.set_data(host, None);
                let machine = &mut self.machines[host];
                (machine.listed, machine.is_added) = (all, true);
                if let Some(leader) = leader.filter(|_| !self.scenario.autopilot) {
                    self.admit(leader, all, host, self.new_member_id());
                }
            }
            Remedy::UpdatePeerUrl => {
                let id = self.data(host).id;
                self.change_members(leader.unwrap(), all, |log| {
                    let from = log.host_of(id).unwrap();
                    log.members.swap(from, host);
                });
            }
            Remedy::RecoverFromSurvivor => return self.recover(true),
            Remedy::MoveAll => return self.recover(!self.scenario.autopilot),
        }
        self.restart(host);
        Ok(())
    }

    fn recover(&mut self, empties_others: bool) -> Result<(), End> {
        let all = self.in_service;
        // The operator knows which of two clusters has the data that the clients need.
        let newest = |(_, it): &(Host, Data)| (it.log.writes & self.acknowledged, it.log.last);
        let survivor = self
            .disks()
            .filter(|(_, it)| it.log.last.term > 0)
            .max_by_key(newest);
        let chosen = survivor.map_or(all.trailing_zeros() as Host, |(host, _)| host);
        for host in hosts_in(all) {
            let machine = &mut self.machines[host];
            machine.stop();
            (machine.forces, machine.listed, machine.is_added) = (false, all, true);
            if host != chosen && (empties_others || survivor.is_none()) {
                machine.data = None;
            }
        }
        match survivor {
            Some(_) => {
                // As "Two clusters" says for keeping the cluster that has stopped.
                self.data(chosen).marker.take_if(|it| *it == Disk::Twin);
                self.machines[chosen].forces = true;
            }
            None => self.set_data(chosen, Some(self.restored(chosen, true))),
        }
        self.start(chosen);
        // It starts first. All other hosts are stopped, so the manual allows the override.
        if self.ask(chosen, bit(chosen))? == Some(Reason::NoMajority) {
            self.machines[chosen].ignores_peers = true;
            self.ask(chosen, bit(chosen))?;
        }
        Ok(())
    }
}
