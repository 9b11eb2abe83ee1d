//! The steps of the operator and of the members, and the safety invariants.

use batond_startup::Disk;

use crate::world::{Data, End, Host, Log, Member, Process, Set, World, bit, hosts_in};

/// Bounds the joins on one path. While partitions alternate, a host can move between two clusters
/// forever, and gets a new ID each time.
const MEMBER_ID_MAX: u8 = 12;

/// A change by the operator. Each one counts towards the bound of the search.
#[derive(Clone, Copy, Debug)]
pub enum Incident {
    Wipe,
    /// Replaces the data with a copy of the current files of a host, which may be the same one.
    Copy(Host),
    /// Replaces the data with a copy of the files that a host had at the beginning.
    OutdatedCopy(Host),
    /// Moves the member of a host here, with its volume or as a copy, and updates all flags.
    Move {
        from: Host,
        is_copy: bool,
    },
    /// Restores a backup from the beginning, as the only member or with `--initial-cluster`.
    Restore {
        is_alone: bool,
    },
    Force,
    /// The host is down for so long that a standby replaces it.
    LongOutage,
}

/// One step. A set names the hosts that are on the actor's side of a partition.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    Operate(Host, Incident),
    /// Stops and starts the process. While it is down, no step reaches it.
    Restart(Host),
    Ask(Host, Set),
    Dial(Host, Host),
    Elect(Host, Set),
    Write(Host, Set),
    Replicate(Host, Set),
}

impl World {
    pub fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        if self.left.incidents == 0 && self.is_plain_raft() || self.new_member_id() > MEMBER_ID_MAX
        {
            return steps;
        }
        if self.split != 0 {
            return self.steps_after_split();
        }
        let up = hosts_in(self.all()).filter(|it| self.machines[*it].process != Process::Down);
        let up: Set = up.map(bit).sum();
        for host in hosts_in(self.in_service) {
            steps.push(Step::Restart(host));
            let sides = (0..=up).filter(|it| it & !up == 0 && it & bit(host) != 0);
            for side in sides {
                match self.machines[host].process {
                    Process::Down => {}
                    Process::Follower if self.left.elections == 0 => {}
                    Process::Starting => steps.push(Step::Ask(host, side)),
                    Process::Follower => steps.push(Step::Elect(host, side)),
                    Process::Leader(_) => {
                        steps.push(Step::Replicate(host, side));
                        steps.extend((self.left.writes > 0).then_some(Step::Write(host, side)));
                    }
                }
            }
            steps.extend(hosts_in(up & !bit(host)).map(|to| Step::Dial(host, to)));
        }
        for host in hosts_in(self.all()).filter(|_| self.left.incidents > 0) {
            steps.extend(
                self.incidents(host)
                    .into_iter()
                    .map(|it| Step::Operate(host, it)),
            );
        }
        steps
    }

    /// Returns the further recoveries, each of which may begin yet another cluster.
    fn steps_after_split(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for host in hosts_in(self.in_service) {
            let machine = &self.machines[host];
            if machine.process == Process::Starting && machine.data.is_some() {
                steps.push(Step::Ask(host, bit(host)));
            }
            let incidents = self.incidents(host).into_iter().filter(|it| {
                self.left.incidents > 0 && matches!(it, Incident::Force | Incident::Restore { .. })
            });
            steps.extend(incidents.map(|it| Step::Operate(host, it)));
        }
        steps
    }

    /// Whether all hosts run as the members of one cluster, so that only an incident could matter.
    fn is_plain_raft(&self) -> bool {
        let mut members = hosts_in(self.in_service).map(|host| {
            let data = self.machines[host].running().filter(|it| !it.is_copy)?;
            let is_member = data.log.host_of(data.id) == Some(host) && data.log.incarnation != 0;
            is_member.then_some((data.cluster, data.log.incarnation, data.log.members))
        });
        let first = members.next().flatten();
        first.is_some() && members.all(|it| it == first)
    }

    fn incidents(&self, host: Host) -> Vec<Incident> {
        let is_spare = self.in_service & bit(host) == 0;
        let mut incidents = vec![Incident::Restore { is_alone: true }];
        for (from, _) in self.disks().filter(|(from, _)| is_spare || *from == host) {
            incidents.push(Incident::Copy(from));
            incidents.extend(
                self.initial_data(from)
                    .map(|_| Incident::OutdatedCopy(from)),
            );
            if is_spare {
                incidents.extend([false, true].map(|is_copy| Incident::Move { from, is_copy }));
            }
        }
        if let Some(data) = self.machines[host].data {
            incidents.push(Incident::Wipe);
            // There is nothing to force without a log.
            incidents.extend((data.log.last.term > 0).then_some(Incident::Force));
            incidents.extend(self.scenario.autopilot.then_some(Incident::LongOutage));
        }
        if !self.scenario.autopilot && self.founder_data(host).is_some() {
            incidents.push(Incident::Restore { is_alone: false });
        }
        incidents
    }

    pub fn take(&mut self, step: Step) -> Result<(), End> {
        match step {
            Step::Operate(host, incident) => self.operate(host, incident),
            Step::Restart(host) => self.restart(host),
            Step::Ask(host, reach) => _ = self.ask(host, reach)?,
            Step::Dial(from, to) => self.patrol(from, to, bit(from) | bit(to)),
            Step::Elect(host, reach) => self.elect(host, reach)?,
            Step::Write(host, reach) => self.write(host, reach),
            Step::Replicate(host, reach) => self.promote(host, reach),
        }
        Ok(())
    }

    pub fn restart(&mut self, host: Host) {
        self.machines[host].stop();
        self.start(host);
    }

    fn operate(&mut self, host: Host, incident: Incident) {
        let before = *self;
        let copy = |data: Option<Data>| {
            Some(Data {
                is_copy: true,
                ..data?
            })
        };
        self.left.incidents -= 1;
        match incident {
            Incident::Wipe => self.set_data(host, None),
            Incident::Copy(from) => self.set_data(host, copy(self.machines[from].data)),
            Incident::OutdatedCopy(from) => self.set_data(host, copy(self.initial_data(from))),
            Incident::Move { from, is_copy } => {
                let data = self.machines[from].data;
                self.set_data(host, if is_copy { copy(data) } else { data });
                self.set_data(from, None);
                self.in_service &= !bit(from);
                for machine in &mut self.machines {
                    (machine.listed, machine.is_added) = (self.in_service | bit(host), true);
                }
            }
            Incident::Restore { is_alone } => {
                self.set_data(host, Some(self.restored(host, is_alone)))
            }
            Incident::Force => self.machines[host].forces = true,
            Incident::LongOutage => {
                if !self.replace_by_standby(host) {
                    *self = before;
                    return;
                }
            }
        }
        self.in_service |= bit(host);
        self.restart(host);
    }

    pub fn set_data(&mut self, host: Host, data: Option<Data>) {
        self.machines[host].stop();
        let old = std::mem::replace(&mut self.machines[host].data, data);
        self.machines[host].forces &= data.is_some_and(|it| it.log.last.term > 0);
        let (Some(old), Some(new)) = (old, data) else {
            return;
        };
        for machine in &mut self.machines {
            let is_its_leader =
                |it: Data| (it.cluster, it.term) == (old.cluster, old.log.last.term);
            if let Process::Leader(rolled_back) = &mut machine.process
                && machine.data.is_some_and(is_its_leader)
                && (new.cluster, new.id) == (old.cluster, old.id)
                && new.log.last < old.log.last
            {
                *rolled_back |= 1 << host;
            }
        }
    }

    pub fn restored(&self, host: Host, is_alone: bool) -> Data {
        let mut data = self.founder_data(host).unwrap_or_default();
        (data.cluster, data.home, data.marker) = (2, host as u8, Some(Disk::Restored));
        if is_alone {
            (data.cluster, data.id, data.log) =
                (self.new_cluster_id(), host as u8 + 1, Log::default());
            data.log.members[host] = Some(Member {
                id: data.id,
                votes: true,
                has_served: false,
            });
        }
        data.log.is_recovered = true;
        data
    }

    fn replace_by_standby(&mut self, host: Host) -> bool {
        let reach = self.all() & !bit(host);
        let Some(leader) = self.serving().find(|it| *it != host) else {
            return false;
        };
        let log = self.data(leader).log;
        let observers = self.scenario.observer_hosts();
        let has_standby = self.followers(leader) & !log.voters() & !observers != 0;
        (has_standby || (log.voters() | observers) & bit(host) == 0)
            && self.change_members(leader, reach, |log| log.replace(host, None))
    }

    pub fn check_safety(&self) -> Result<(), End> {
        let mut serving = self.serving();
        // `check_reunion` covers a split.
        let Some(leader) = serving.next().filter(|_| self.split == 0) else {
            return Ok(());
        };
        let writes = self.machines[leader].data.map_or(0, |it| it.log.writes);
        let violation = match serving.next() {
            Some(other) => format!("hosts {leader} and {other} both serve"),
            None if self.acknowledged & !writes != 0 => {
                format!("host {leader} serves without a write that another host has")
            }
            None => return Ok(()),
        };
        Err(End::Violation(violation))
    }
}
