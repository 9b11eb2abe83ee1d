//! CPU time and resident memory of processes, read from `/proc`.

use anyhow::{Context, Result};

/// Utilization above which a thread counts as saturated.
const SATURATED: f64 = 0.9;

/// Warns if the single thread that runs all clients was the bottleneck, rather than the server.
pub fn warn_of_busy_clients(whose: &str, utilization: f64) {
    if utilization > SATURATED {
        eprintln!(
            "warning: the load generator for {whose} used {:.0} % of its single thread and may be the bottleneck. Check the \
             server's CPU usage, or run several generators at once",
            utilization * 100.0
        );
    }
}

/// Total resource usage of a set of processes.
#[derive(Default)]
pub struct Usage {
    pub cpu_micros: f64,
    pub resident_bytes: u64,
}

impl Usage {
    pub fn of(pids: &[u32]) -> Result<Self> {
        let mut usage = Self::default();
        for pid in pids {
            let stat = Stat::read(*pid)?;
            usage.cpu_micros += stat.cpu_micros;
            usage.resident_bytes += stat.resident_bytes;
        }
        Ok(usage)
    }

    pub fn own() -> Result<Self> {
        Self::of(&[std::process::id()])
    }

    pub fn resident_mib(&self) -> f64 {
        self.resident_bytes as f64 / f64::from(1 << 20)
    }
}

/// Returns the highest resident memory of a process since it started.
pub fn peak_resident_bytes(pid: u32) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = peak.context("the process exited")?.trim_end_matches("kB");
    Ok(kib.trim().parse::<u64>()? << 10)
}

/// Returns CPU time with nanosecond rather than clock tick resolution. Excludes threads that have exited.
pub fn precise_cpu_micros(pids: &[u32]) -> Result<f64> {
    let mut nanos = 0.0;
    for pid in pids {
        for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
            let stat = std::fs::read_to_string(thread?.path().join("schedstat"))?;
            let running = stat.split(' ').next().context("an empty schedstat")?;
            nanos += running.parse::<f64>()?;
        }
    }
    Ok(nanos / 1000.0)
}

/// Fields of `/proc/<pid>/stat`.
struct Stat {
    cpu_micros: f64,
    resident_bytes: u64,
}

impl Stat {
    fn read(pid: u32) -> Result<Self> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
        // The command name may contain spaces and parentheses, so count fields from its end.
        let (_, fields) = stat.rsplit_once(") ").context("no process name")?;
        let fields: Vec<&str> = fields.split(' ').collect();
        let micros = |index: usize| {
            let ticks: f64 = fields[index].parse()?;
            anyhow::Ok(ticks * 1e6 / rustix::param::clock_ticks_per_second() as f64)
        };
        Ok(Self {
            cpu_micros: micros(11)? + micros(12)?,
            resident_bytes: fields[21].parse::<u64>()? * rustix::param::page_size() as u64,
        })
    }
}
