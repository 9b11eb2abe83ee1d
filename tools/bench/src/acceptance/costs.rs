//! The memory and CPU time that a session costs each member, net of the member's idle usage.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::time::sleep;

use super::deployment::Deployment;
use super::verdict;
use crate::usage::Usage;

const IDLE_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
struct Footprint {
    kib: f64,
    cpu_micros_per_second: f64,
}

#[derive(Default)]
pub struct Costs {
    idle: Vec<Footprint>,
    loaded: Vec<Footprint>,
    roles: Vec<&'static str>,
    /// Number of sessions in the cluster.
    pub sessions: f64,
    /// Number of WatchSession streams at each member.
    pub streams: Vec<f64>,
}

/// Returns each member's CPU usage during `time`, and its resident memory at the end.
async fn footprints(deployment: &Deployment, time: Duration) -> Result<Vec<Footprint>> {
    let usage = || -> Result<Vec<Usage>> {
        let members = deployment.cluster.members.iter();
        members.map(|it| Usage::of(it.pid().as_slice())).collect()
    };
    let (started, before) = (Instant::now(), usage()?);
    sleep(time).await;
    let seconds = started.elapsed().as_secs_f64();
    let footprint = |(after, before): (Usage, Usage)| Footprint {
        kib: after.resident_bytes as f64 / 1024.0,
        cpu_micros_per_second: (after.cpu_micros - before.cpu_micros) / seconds,
    };
    Ok(usage()?.into_iter().zip(before).map(footprint).collect())
}

impl Costs {
    pub async fn measure_idle(deployment: &Deployment, time: Duration) -> Result<Self> {
        let idle = footprints(deployment, time.min(IDLE_TIME_MAX)).await?;
        Ok(Self {
            idle,
            ..Self::default()
        })
    }

    pub async fn measure_loaded(&mut self, deployment: &Deployment, time: Duration) -> Result<()> {
        self.loaded = footprints(deployment, time).await?;
        self.roles = deployment.roles().await?;
        Ok(())
    }

    pub fn print(&self) {
        let titles = [
            "Streams",
            "KiB per session",
            "CPU us/s per session",
            "KiB per stream",
            "CPU us/s per stream",
        ];
        let mut columns = titles.map(|title| (title.to_owned(), Vec::new()));
        let per = |cost: f64, count: f64| match count > 0.0 {
            true => format!("{:.1}", cost / count),
            false => "-".to_owned(),
        };
        let mut row = |label: &str, streams: f64, kib, cpu| {
            let cells = [
                streams.to_string(),
                per(kib, self.sessions),
                per(cpu, self.sessions),
                per(kib, streams),
                per(cpu, streams),
            ];
            for ((_, column), cell) in columns.iter_mut().zip(cells) {
                column.push((label.to_owned(), cell));
            }
        };
        let (mut total_kib, mut total_cpu) = (0.0, 0.0);
        for (member, role) in self.roles.iter().enumerate() {
            let (idle, loaded) = (self.idle[member], self.loaded[member]);
            let kib = loaded.kib - idle.kib;
            let cpu = loaded.cpu_micros_per_second - idle.cpu_micros_per_second;
            row(
                &format!("m{member}, {role}"),
                self.streams[member],
                kib,
                cpu,
            );
            total_kib += kib;
            total_cpu += cpu;
        }
        row("Cluster", self.streams.iter().sum(), total_kib, total_cpu);
        println!(
            "\nSteady state minus idle, divided by all {} sessions, and by the member's own streams:",
            self.sessions
        );
        verdict::print_table(&columns);
    }
}
