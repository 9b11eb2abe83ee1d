//! Runs the holders, samples the members, and kills leaders.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::{PROGRESS, TTL};
use crate::acceptance::deployment::Deployment;
use crate::acceptance::fleet::Fleet;
use crate::acceptance::holders::Lost;
use crate::acceptance::sampling::Sample;
use crate::acceptance::verdict::per_member;
use crate::usage::Usage;

const SETUP_LIMIT: Duration = Duration::from_secs(300);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

pub struct Supervisor {
    /// Declared first, so that the holders stop before the members do.
    pub holders: Fleet,
    pub deployment: Deployment,
    kill_every: Option<Duration>,
    pub kills: u32,
}

impl Supervisor {
    /// Returns once every holder has acquired its lock.
    pub async fn start(
        deployment: Deployment,
        count: u32,
        kill_every: Option<Duration>,
    ) -> Result<Self> {
        println!("Starting {count} holders");
        let holders = Fleet::start(&deployment.fleet_plan(count, TTL, SETUP_LIMIT)?)?;
        holders.acquired().await;
        let acquired = holders.counts().acquired;
        ensure!(
            acquired == count as usize,
            "only {acquired} of {count} holders acquired their lock"
        );
        Ok(Self {
            holders,
            deployment,
            kill_every,
            kills: 0,
        })
    }

    /// Samples the members and kills leaders until `work` completes. Fails if a member exits by itself.
    pub async fn during<T>(
        &mut self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(T, Vec<Sample>)> {
        let mut samples = Vec::new();
        let output = tokio::select! {
            output = work => output?,
            Err(error) = self.supervise(&mut samples) => return Err(error),
        };
        Ok((output, samples))
    }

    async fn supervise(&mut self, samples: &mut Vec<Sample>) -> Result<Infallible> {
        let started = Instant::now();
        let (mut killed, mut printed, mut usage) = (started, started, Usage::own()?);
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let sample = Sample::take(&mut self.deployment.cluster)?;
            if printed.elapsed() >= PROGRESS {
                let before = std::mem::replace(&mut usage, Usage::own()?);
                println!(
                    "  {:>5} s  {} sessions lost  memory {} MiB  disk {} MiB  generator CPU {:.0}%",
                    started.elapsed().as_secs(),
                    self.holders.counts().expired,
                    per_member(sample.memory),
                    per_member(sample.disk),
                    (usage.cpu_micros - before.cpu_micros) / 1e4 / printed.elapsed().as_secs_f64(),
                );
                printed = Instant::now();
            }
            samples.push(sample);
            if self
                .kill_every
                .is_some_and(|every| killed.elapsed() >= every)
            {
                let leader = self.deployment.leader().await?;
                println!("  killing the leader, m{leader}");
                self.deployment.cluster.members[leader].kill();
                self.deployment.launch(leader)?;
                (killed, self.kills) = (Instant::now(), self.kills + 1);
            }
        }
    }

    pub async fn lost(&self) -> Result<Lost> {
        // A lease that ran out at the very end, or that a new leader has extended, has yet to be revoked.
        sleep(TTL * if self.kills == 0 { 1 } else { 2 }).await;
        self.holders.lost(&self.deployment.cluster_client()?).await
    }
}
