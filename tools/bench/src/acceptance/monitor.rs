//! Tracks the CPU time and peak memory of each member across restarts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_test_cluster::process::Cluster;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::scrape::MIB;
use crate::usage::{self, Usage};

/// A process takes its counters with it when it exits, so up to this much of its life is missed.
const INTERVAL: Duration = Duration::from_millis(100);

pub struct Monitor {
    /// Every process that a member has had, by process ID.
    processes: Arc<Mutex<BTreeMap<u32, Process>>>,
    members: usize,
    _sampler: JoinSet<()>,
}

#[derive(Default)]
struct Process {
    member: usize,
    cpu_micros: f64,
    peak_bytes: u64,
    has_exited: bool,
}

impl Process {
    fn sample(&mut self, pid: u32) {
        match (Usage::of(&[pid]), usage::peak_resident_bytes(pid)) {
            (Ok(usage), Ok(peak)) if !self.has_exited => {
                self.cpu_micros = usage.cpu_micros;
                self.peak_bytes = self.peak_bytes.max(peak);
            }
            _ => self.has_exited = true,
        }
    }
}

impl Monitor {
    pub fn start(cluster: &Cluster) -> Self {
        let processes = Arc::<Mutex<BTreeMap<u32, Process>>>::default();
        let (sampled, mut sampler) = (processes.clone(), JoinSet::new());
        sampler.spawn(async move {
            loop {
                for (pid, process) in sampled.lock().iter_mut() {
                    process.sample(*pid);
                }
                tokio::time::sleep(INTERVAL).await;
            }
        });
        let monitor = Self {
            processes,
            members: cluster.members.len(),
            _sampler: sampler,
        };
        monitor.track(cluster);
        monitor
    }

    /// Adds the current processes of `cluster`. Call it after every restart.
    pub fn track(&self, cluster: &Cluster) {
        let mut processes = self.processes.lock();
        for (index, member) in cluster.members.iter().enumerate() {
            if let Some(pid) = member.pid() {
                processes.entry(pid).or_default().member = index;
            }
        }
    }

    /// Returns the CPU time of each member so far, in seconds.
    pub fn cpu_seconds(&self) -> Vec<f64> {
        let mut seconds = vec![0.0; self.members];
        for process in self.processes.lock().values() {
            seconds[process.member] += process.cpu_micros / 1e6;
        }
        seconds
    }

    /// Returns the peak resident memory of each member so far, in MiB.
    pub fn peak_mib(&self) -> Vec<f64> {
        let mut peaks = vec![0.0_f64; self.members];
        for process in self.processes.lock().values() {
            peaks[process.member] = peaks[process.member].max(process.peak_bytes as f64 / MIB);
        }
        peaks
    }
}
