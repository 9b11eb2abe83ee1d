//! The incidents that copy the data directories to the other site, as in docs/operations.md.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use batond::node::sim::SimHost;
use chaos_tests::history::Member;
use rand::RngExt;

use super::Operator;
use super::incidents::EXPOSURE_MS;
use crate::cluster::ProcessCommand::PowerCut;

impl Operator {
    /// Starts plain copies on staging hosts, and then a second cluster from the data of `source`.
    /// Staging keeps the cluster token, which would otherwise hide most faults.
    pub(super) async fn stage(&mut self, source: Member) -> Result<()> {
        let before = self.ids_and_terms();
        let staging = self.copy_to_other_site().await?;
        self.clients.set_staging(staging.clone());
        let overrides = self.rng.random();
        for host in &staging {
            if overrides {
                self.fleet.ignore_peers(*host)?;
            }
            self.fleet.start(*host).await;
        }
        self.pause(EXPOSURE_MS).await?;
        self.check_undisturbed(&before, &staging);

        self.decommission(&staging).await?;
        let forced = self.fleet.counterpart(source);
        self.fleet.save_image(source)?;
        self.install_image(forced).await?;
        self.fleet.ignore_peers(forced)?;
        self.fleet.force(forced).await;
        self.start_staging(&staging).await?;
        // The next leader has only the log to tell it the forced member's address.
        self.stop(forced).await;
        self.fleet.remove_force_flag(forced);
        self.pause(EXPOSURE_MS).await?;
        self.start_staging(&staging).await?;
        self.check_undisturbed(&before, &staging);

        self.decommission(&staging).await?;
        self.clients.set_staging(BTreeSet::new());
        Ok(())
    }

    /// Moves all members to the other site. No write may be lost.
    pub(super) async fn relocate(&mut self) -> Result<()> {
        let mut logs = Vec::new();
        for host in self.members_except(&[]) {
            self.stop(host).await;
            logs.push((self.fleet.last_entry(host)?, self.fleet.counterpart(host)));
        }
        let (_, newest) = logs
            .into_iter()
            .max()
            .context("the cluster has no member")?;
        let moved = self.copy_to_other_site().await?;
        self.decommission(&self.site().collect()).await?;
        (self.members, self.retired) = (moved, BTreeSet::new());
        self.fleet.force_for_move(newest).await;
        self.fleet.start(newest).await;
        self.await_write(newest).await?;
        self.fleet.remove_force_flag(newest);
        Ok(())
    }

    async fn copy_to_other_site(&mut self) -> Result<BTreeSet<Member>> {
        let mut copies = BTreeSet::new();
        for host in self.members_except(&[]) {
            let copy = self.fleet.counterpart(host);
            self.fleet.save_image(host)?;
            self.install_image(copy).await?;
            copies.insert(copy);
        }
        Ok(copies)
    }

    async fn start_staging(&mut self, hosts: &BTreeSet<Member>) -> Result<()> {
        for host in hosts {
            self.fleet.start(*host).await;
        }
        self.require("staging serves", |it| it.has_converged(hosts))
            .await
    }

    async fn decommission(&mut self, hosts: &BTreeSet<Member>) -> Result<()> {
        for host in hosts {
            self.fleet.stop(*host, PowerCut).await;
            self.fleet.wipe(*host).await?;
            self.fleet.remove_force_flag(*host);
        }
        // The advice of these processes no longer applies.
        self.fleet.read_logs();
        Ok(())
    }

    fn ids_and_terms(&self) -> BTreeMap<u64, u64> {
        let cores = self.members.iter().filter_map(|it| self.fleet.core(*it));
        cores
            .map(|it| (it.member_id(), it.membership().leadership().borrow().term))
            .collect()
    }

    fn check_undisturbed(&mut self, before: &BTreeMap<u64, u64>, staging: &BTreeSet<Member>) {
        let after = self.ids_and_terms();
        if after != *before {
            self.violated(format!(
                "staging changed the IDs and terms {before:x?} to {after:x?}"
            ));
        }
        let cores = self.members.iter().filter_map(|it| self.fleet.core(*it));
        let urls = cores.flat_map(|it| {
            it.membership()
                .peer_urls()
                .borrow()
                .clone()
                .into_values()
                .flatten()
        });
        let urls = BTreeSet::from_iter(urls);
        if let Some(host) = staging
            .iter()
            .find(|it| urls.contains(&SimHost::peer_url(**it)))
        {
            self.violated(format!(
                "the staging host m{host} joined the original cluster"
            ));
        }
    }
}
