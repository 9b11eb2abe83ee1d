//! Samples the memory and disk usage of the members, and summarizes the series.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Result, bail};
use baton_test_cluster::process::Cluster;

use super::servers::MEMBERS;
use crate::scrape::MIB;
use crate::usage::Usage;

/// Memory and disk usage of each member, in MiB.
pub struct Sample {
    pub memory: [f64; MEMBERS],
    pub disk: [f64; MEMBERS],
}

impl Sample {
    /// Fails if a member has exited.
    pub fn take(cluster: &mut Cluster) -> Result<Self> {
        let (mut memory, mut disk) = ([0.0; MEMBERS], [0.0; MEMBERS]);
        for (index, member) in cluster.members.iter_mut().enumerate() {
            let Some(pid) = member.pid().filter(|_| member.is_running()) else {
                bail!("a member exited:\n{}", member.log_tail());
            };
            memory[index] = Usage::of(&[pid])?.resident_mib();
            disk[index] = allocated_bytes(&member.data_directory()) as f64 / MIB;
        }
        Ok(Self { memory, disk })
    }
}

/// Returns the disk space of all files under `directory`, skipping those that are deleted meanwhile.
fn allocated_bytes(directory: &Path) -> u64 {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => allocated_bytes(&entry.path()),
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    });
    sizes.sum()
}

/// Returns the name of each resource, with its series for each member.
pub fn series(samples: &[Sample]) -> [(&'static str, [Vec<f64>; MEMBERS]); 2] {
    let memory = |member: usize| samples.iter().map(|it| it.memory[member]).collect();
    let disk = |member: usize| samples.iter().map(|it| it.disk[member]).collect();
    [
        ("memory", std::array::from_fn(memory)),
        ("disk", std::array::from_fn(disk)),
    ]
}

/// Returns the 90th percentile of one of `parts` equal parts of a series, which is near the top of a sawtooth but ignores brief
/// spikes. Returns NaN for an empty part.
pub fn level(series: &[f64], part: usize, parts: usize) -> f64 {
    let mut part = series[series.len() * part / parts..series.len() * (part + 1) / parts].to_vec();
    part.sort_by(f64::total_cmp);
    part.get(part.len() * 9 / 10).copied().unwrap_or(f64::NAN)
}
