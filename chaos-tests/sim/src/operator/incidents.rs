//! The incidents. Each draws its hosts, timing, partitions and crashes from the seed, with a bias towards the harmful ones, and
//! stays clear of the cases that no protocol can detect, which chaos-tests/README.md lists.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result};
use batond::node::sim::CopyKind;
use chaos_tests::fault::Incident;
use chaos_tests::history::{Member, MemberEvent, Nanos};
use rand::RngExt;
use rand::seq::SliceRandom;

use super::{Operator, Stuck};
use crate::cluster::ProcessCommand::{Kill, PowerCut, Stop};

/// Probability of the more harmful of two choices.
const BIAS: f64 = 0.75;
/// Enough time for a member to start, win an election and serve, in milliseconds.
pub(super) const EXPOSURE_MS: Range<u64> = 3000..5000;
/// Time for which a recovered cluster grants no hold, if no old holder had a longer TTL.
const RECOVERY_WAIT: Duration = Duration::from_secs(10);
/// Enough time for a lease to expire, and for a client to acquire the free lock.
const ACQUISITION_TIMEOUT: Duration = Duration::from_secs(5);

impl Operator {
    /// Causes an incident in a cluster that has converged.
    pub(super) async fn cause(&mut self, incident: Incident) -> Result<()> {
        let leader = self.leader().context("the cluster has no leader")?;
        let backed_up = self.clients.served_at(leader);
        self.fleet.save_backup(leader).await?;
        let victim = self.members_except(&[])[0];
        match incident {
            Incident::Wipe => {
                self.fleet.wipe(victim).await?;
                self.start_amid_faults(&[victim]).await
            }
            Incident::Restore => {
                self.fleet.restore(victim).await?;
                if !self.fleet.autopilot {
                    // Without faults, because such a restore declares silent peers lost.
                    return Ok(());
                }
                self.start_amid_faults(&[victim]).await
            }
            // Without faults, because the flag declares silent peers lost.
            Incident::Force => {
                self.fleet.force(victim).await;
                self.await_write(victim).await
            }
            Incident::Clone => self.clone_member(victim).await,
            Incident::RollBack => self.roll_back(leader).await,
            Incident::Resize => self.resize(leader).await,
            Incident::BootRetired => self.boot_retired(victim).await,
            Incident::Disaster => self.survive_disasters(backed_up).await,
            Incident::Stage => self.stage(victim).await,
            Incident::Relocate => self.relocate().await,
            Incident::Overlap => self.overlap().await,
        }
    }

    async fn clone_member(&mut self, original: Member) -> Result<()> {
        let (mut side, clone) = (self.minority_except(&[original]), self.add_host().await?);
        self.fleet.save_image(original)?;
        self.pause(0..500).await?;
        self.install_image(clone).await?;
        if self.rng.random_bool(BIAS) {
            // Both sides have a quorum if the clone votes.
            side.push(clone);
            self.fleet.partition(&side);
            // A restart drops the streams to the original, which take long to time out.
            for host in side {
                self.fleet.stop(host, Kill).await;
                self.fleet.start(host).await;
            }
            self.pause(EXPOSURE_MS).await?;
        } else {
            self.stop(original).await;
            self.start_amid_faults(&[clone]).await?;
        }
        self.converge().await?;
        self.retire_surplus().await
    }

    async fn roll_back(&mut self, leader: Member) -> Result<()> {
        let victim = self.members_except(&[leader])[0];
        self.fleet.save_image(victim)?;
        let mut stale = match self.rng.random_bool(BIAS) {
            true => self.minority_except(&[leader, victim]),
            false => Vec::new(),
        };
        for host in &stale {
            self.stop(*host).await;
        }
        self.await_write(victim).await?;
        if self.install_image(victim).await? == CopyKind::Blocks {
            // Only the leader can detect this rollback, so it stays up until it has reached the victim.
            self.fleet.start(victim).await;
            let since = self.context.recorder.now();
            self.require(&format!("m{victim} exits or catches up"), |it| {
                !it.fleet.control.seen(victim).runs || it.clients.served_at(victim) > since
            })
            .await?;
        }
        if stale.is_empty() {
            return self.start_amid_faults(&[victim]).await;
        }
        // The stale members have a quorum if the victim votes.
        stale.push(victim);
        if self.rng.random() {
            self.fleet.partition(&stale);
        } else {
            for host in self.members_except(&stale) {
                self.stop(host).await;
            }
        }
        for host in stale
            .into_iter()
            .filter(|it| !self.replacements.contains_key(it))
        {
            self.fleet.start(host).await;
        }
        self.pause(EXPOSURE_MS).await
    }

    async fn resize(&mut self, leader: Member) -> Result<()> {
        self.size = if self.size == 3 { 5 } else { 3 };
        self.fleet.resize(leader, self.size);
        self.require("the cluster is resized", |it| {
            let size = |host: &Member| it.fleet.core(*host)?.membership().expected_size();
            it.members.iter().all(|host| size(host) == Some(it.size))
        })
        .await?;
        if self.members.len() > self.size {
            return self.retire_surplus().await;
        }
        let added = [self.add_host().await?, self.add_host().await?];
        self.start_amid_faults(&added).await
    }

    async fn boot_retired(&mut self, victim: Member) -> Result<()> {
        if self.retired.is_empty() {
            self.add_host().await?;
            self.converge().await?;
            self.retire(victim).await;
            self.converge().await?;
        }
        let retired = Vec::from_iter(self.retired.iter().copied());
        self.start_amid_faults(&retired).await?;
        // A host may have become a voter again, in place of a member that was cut off.
        self.fleet.partition(&[]);
        for host in self.members_except(&[]) {
            self.await_write(host).await?;
        }
        for host in retired {
            self.fleet.stop(host, Stop).await;
        }
        Ok(())
    }

    /// Loses the cluster three times. Forces a survivor once, and restores the same backup twice.
    async fn survive_disasters(&mut self, backed_up: Nanos) -> Result<()> {
        let mut backups = [None, Some(backed_up), Some(backed_up)];
        backups.shuffle(&mut self.rng);
        for (round, backup) in backups.into_iter().enumerate() {
            let since = self.recover_from_disaster(backup, round == 0).await?;
            // The last disaster strikes while the cluster still delays holds.
            if round != 1 {
                self.await_hold(since).await?;
            }
        }
        Ok(())
    }

    /// Waits until the cluster, which has converged, grants a hold after the time `since`.
    async fn await_hold(&mut self, since: Nanos) -> Result<()> {
        let is_held = |it: &Self| it.clients.held_at() > since;
        let limit = RECOVERY_WAIT + self.fleet.stretch(ACQUISITION_TIMEOUT);
        let held = self.attend(limit, is_held).await?;
        held.then_some(())
            .with_context(|| Stuck("the recovered cluster grants the lock".to_owned()))
    }

    /// Restores the backup that was saved at the time `backup`, or else forces a survivor. Returns
    /// the time at which the recovery began.
    async fn recover_from_disaster(
        &mut self,
        backup: Option<Nanos>,
        is_first: bool,
    ) -> Result<Nanos> {
        let victim = self.members_except(&[])[0];
        // The other hosts' flags are the least likely to list the newest one.
        let newest = self.members.last().copied();
        let host = newest
            .filter(|_| self.rng.random_bool(BIAS))
            .unwrap_or(victim);
        self.pause(0..500).await?;
        // Taken before the WAL hangs. A member acknowledges a write once a quorum has synced it,
        // even if its own disk lacks it, and no recovery from that disk alone can keep the write.
        let last_served = self.clients.served_at(host);
        if self.rng.random() {
            // The survivor applies what the others commit, so its state gets ahead of its WAL.
            self.fleet.hang_wal(host);
            self.pause(0..2000).await?;
        }
        for member in self.members_except(&[]) {
            self.fleet.stop(member, PowerCut).await;
        }
        // Responses that are in flight belong to the old cluster.
        self.pause(100..200).await?;
        let mut others = self.members_except(&[host]);
        if is_first && self.size > 3 && !self.rng.random_bool(BIAS) {
            // A second survivor is presumed lost and replaced, and may boot later.
            let survivor = others.remove(0);
            self.add_host().await?;
            self.members.remove(&survivor);
            self.retired.insert(survivor);
        }
        for other in &others {
            self.replace(*other).await?;
        }
        let copied = if let Some(backed_up) = backup {
            // etcd's runbook restores every member.
            let more = if self.rng.random_bool(0.25) && self.fleet.autopilot {
                &others[..]
            } else {
                &[]
            };
            for restored in more.iter().chain([&host]) {
                self.fleet.restore(*restored).await?;
            }
            backed_up
        } else {
            self.fleet.force(host).await;
            last_served
        };
        self.fleet.record(host, MemberEvent::Recovered { copied });
        let began = self.context.recorder.now();
        self.is_recovering = true;
        self.fleet.start(host).await;
        self.pause(0..4000).await?;
        if self.rng.random() {
            self.fleet.stop(host, PowerCut).await;
        }
        self.converge().await?;
        self.is_recovering = false;
        self.fleet.remove_force_flag(host);
        Ok(began)
    }

    /// Starts `hosts`, and causes random partitions and crashes while they find their place.
    pub(super) async fn start_amid_faults(&mut self, hosts: &[Member]) -> Result<()> {
        for _ in 0..3 {
            let mut some = Vec::from_iter(self.site());
            some.retain(|_| self.rng.random_bool(0.4));
            match self.rng.random_range(0..4) {
                0 => self.fleet.partition(&[]),
                1 => self.fleet.partition(hosts),
                2 => self.fleet.partition(&some),
                _ => {
                    for host in some {
                        let crash = if self.rng.random() { Kill } else { PowerCut };
                        self.fleet.control.order(host, crash).await;
                    }
                }
            }
            for host in hosts
                .iter()
                .filter(|it| !self.replacements.contains_key(it))
            {
                self.fleet.start(*host).await;
            }
            let longest = if self.rng.random() { 200 } else { 3000 };
            self.pause(0..longest).await?;
        }
        Ok(())
    }

    /// Picks and empties a host for a new member.
    async fn add_host(&mut self) -> Result<Member> {
        let host = self.site().find(|it| !self.members.contains(it));
        let host = host.context("the plan has too few hosts")?;
        self.fleet.wipe(host).await?;
        self.retired.remove(&host);
        self.members.insert(host);
        Ok(host)
    }

    async fn retire_surplus(&mut self) -> Result<()> {
        for host in self.members_except(&[]).split_off(self.size) {
            self.retire(host).await;
        }
        self.converge().await
    }

    async fn retire(&mut self, host: Member) {
        self.stop(host).await;
        self.members.remove(&host);
        self.retired.insert(host);
    }

    pub(super) async fn stop(&mut self, host: Member) {
        let signal = [Stop, Stop, Kill, PowerCut][self.rng.random_range(0..4)].clone();
        self.fleet.stop(host, signal).await;
    }

    pub(super) async fn install_image(&mut self, host: Member) -> Result<CopyKind> {
        let kind = if self.rng.random() {
            CopyKind::Files
        } else {
            CopyKind::Blocks
        };
        self.fleet.install_image(host, kind).await?;
        Ok(kind)
    }

    pub(super) async fn pause(&mut self, millis: Range<u64>) -> Result<()> {
        let time = Duration::from_millis(self.rng.random_range(millis));
        let time = self.fleet.stretch(time);
        self.attend(time, |_| false).await.map(drop)
    }

    /// Returns the other members in random order.
    pub(super) fn members_except(&mut self, hosts: &[Member]) -> Vec<Member> {
        let mut others = Vec::from_iter(self.members.iter().copied());
        others.retain(|it| !hosts.contains(it));
        others.shuffle(&mut self.rng);
        others
    }

    /// Returns a random largest minority without `hosts`.
    fn minority_except(&mut self, hosts: &[Member]) -> Vec<Member> {
        self.members_except(hosts)[..self.size / 2].to_vec()
    }
}
