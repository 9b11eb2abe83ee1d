//! What processes used, from `/proc`.

use anyhow::{Context, Result};

/// More than this part of its time, and a thread has none left.
const FULL: f64 = 0.9;

/// All clients share one thread. Says so on the error output if that, and not the server, was what had too much to do. `part`
/// is how much of the time it ran.
pub fn warn_of_busy_clients(whose: &str, part: f64) {
    if part > FULL {
        eprintln!(
            "warning: the clients of {whose} used {:.0} % of their one thread. The server may do more: see its CPU, or start several loads at once",
            part * 100.0
        );
    }
}

/// Processor time and memory of some processes together.
pub struct Usage {
    pub cpu_micros: f64,
    pub resident_bytes: u64,
}

impl Usage {
    /// # Errors
    /// If a process is gone.
    pub fn of(pids: impl Iterator<Item = u32>) -> Result<Self> {
        let ticks_per_second = rustix::param::clock_ticks_per_second() as f64;
        let page = rustix::param::page_size() as u64;
        let mut usage = Self {
            cpu_micros: 0.0,
            resident_bytes: 0,
        };
        for pid in pids {
            let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
            // The name in parentheses may hold anything; what follows has fixed places.
            let (_, fields) = stat.rsplit_once(") ").context("no process name")?;
            let fields: Vec<&str> = fields.split(' ').collect();
            let ticks: f64 = fields[11].parse::<f64>()? + fields[12].parse::<f64>()?;
            usage.cpu_micros += ticks / ticks_per_second * 1e6;
            usage.resident_bytes += fields[21].parse::<u64>()? * page;
        }
        Ok(usage)
    }

    /// What this process used.
    ///
    /// # Errors
    /// If `/proc` cannot be read.
    pub fn own() -> Result<Self> {
        Self::of([std::process::id()].into_iter())
    }

    /// The same as `cpu_micros`, but exact to the nanosecond rather than to a tick. Leaves out threads that have ended.
    ///
    /// # Errors
    /// If a process is gone.
    pub fn exact_cpu_micros(pids: impl Iterator<Item = u32>) -> Result<f64> {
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

    /// What was used since `before`; memory is as it is now.
    pub fn since(&self, before: &Self) -> Self {
        Self {
            cpu_micros: self.cpu_micros - before.cpu_micros,
            resident_bytes: self.resident_bytes,
        }
    }
}
