//! Two mishaps at once. Some member keeps each acknowledged write, so none may be lost.

use std::time::Duration;

use anyhow::Result;
use batond::node::sim::CopyKind;
use chaos_tests::history::Member;
use rand::RngExt;
use rand::seq::SliceRandom;
use tokio::time::Instant;

use super::Operator;
use crate::cluster::ProcessCommand::Stop;

/// How long the operator lets a correctly moved member wait before it overrides the peers.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mishap {
    OutdatedCopy,
    NewDisk,
    Wipe,
    Restore,
    Force,
}

impl Operator {
    /// Moves one member to a new disk while another has a mishap, and the rest may lag.
    pub(super) async fn overlap(&mut self) -> Result<()> {
        use Mishap::{Force, NewDisk, OutdatedCopy, Restore, Wipe};
        let mut others = self.members_except(&[]);
        let (keeper, victim) = (others.remove(0), others.remove(0));
        let mishaps = [
            OutdatedCopy,
            OutdatedCopy,
            OutdatedCopy,
            NewDisk,
            Wipe,
            Restore,
            Force,
        ];
        let mishap = mishaps[self.rng.random_range(0..mishaps.len())];
        self.judgement
            .count(&format!("{mishap:?} beside a move"), 1);
        self.fleet.save_image(victim)?;
        let lagging = self.rng.random_range(0..=self.size / 2);
        for host in &others[..lagging] {
            self.stop(*host).await;
        }
        self.await_write(keeper).await?;
        // The victim stops first, so that no later write is only on its disk.
        self.stop(victim).await;
        self.pause(200..1000).await?;
        self.fleet.stop(keeper, Stop).await;
        match mishap {
            OutdatedCopy => self.fleet.install_image(victim, CopyKind::Files).await?,
            NewDisk => self.move_to_new_disk(victim).await?,
            Wipe => self.fleet.wipe(victim).await?,
            Restore => self.fleet.restore(victim).await?,
            Force => self.fleet.force(victim).await,
        }
        self.move_to_new_disk(keeper).await?;
        others.push(keeper);
        if mishap == Force || mishap == Restore && !self.fleet.autopilot {
            // These declare silent peers lost.
            for host in others {
                self.fleet.start(host).await;
            }
            self.pause(1000..3000).await?;
            self.fleet.start(victim).await;
        } else {
            others.push(victim);
            others.shuffle(&mut self.rng);
            for host in others {
                self.start_amid_faults(&[host]).await?;
            }
        }
        self.converge().await?;
        self.moved.clear();
        Ok(())
    }

    async fn move_to_new_disk(&mut self, host: Member) -> Result<()> {
        self.fleet.save_image(host)?;
        self.moved.insert(host, None);
        self.fleet.install_image(host, CopyKind::Files).await
    }

    /// Follows the manual for a copy that is known to be up to date.
    pub(super) fn override_moved_members(&mut self) -> Result<()> {
        let patience = self.fleet.stretch(PATIENCE);
        let is_due = |_: &Member, since: &mut Option<Instant>| {
            since.is_some_and(|it| it.elapsed() > patience)
        };
        for (host, _) in Vec::from_iter(self.moved.extract_if(.., is_due)) {
            if self.fleet.core(host).is_none() {
                self.fleet.ignore_peers(host)?;
                self.judgement.count("overrides of a moved member", 1);
            }
        }
        Ok(())
    }
}
