//! `chaos run`: generates one plan from a seed and runs it on real processes.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use chaos_tests::campaign;
use chaos_tests::generate::{self, PlanSpec, fault_names};
use chaos_tests::plan::{DiskKind, Workload};
use chaos_tests::real::{episode, sandbox};
use chaos_tests::verdict::Outcome;
use serde::de::DeserializeOwned;

/// The `--faults` value that disables faults.
const NONE: &str = "none";

/// Options of `chaos run`.
#[derive(clap::Args)]
pub struct Run {
    /// Random seed. Together with the other options it determines the plan. Default: random.
    #[arg(long)]
    seed: Option<u64>,
    /// Workloads, such as `register,lease`. Default: random.
    #[arg(long = "workload", value_delimiter = ',', value_parser = named::<Workload>)]
    workloads: Vec<Workload>,
    /// Faults, such as `isolate,kill`, or `none`. Default: random.
    #[arg(long, value_delimiter = ',', value_parser = fault)]
    faults: Vec<String>,
    /// Cluster size: 1, 3 or 5.
    #[arg(long, value_parser = members)]
    members: Option<u64>,
    /// Duration of the load and the faults.
    #[arg(long)]
    seconds: Option<u64>,
    /// Storage for the data directories: `directory`, `ext4` or `xfs`.
    #[arg(long, value_parser = named::<DiskKind>)]
    disk: Option<DiskKind>,
    /// The server executable: any program that accepts etcd's flags. Default: `batond` next to this program or in PATH.
    #[arg(long, value_name = "PATH")]
    bin: Option<PathBuf>,
    /// An extra flag for every server.
    #[arg(
        long = "flag",
        visible_alias = "flags",
        value_name = "FLAG",
        allow_hyphen_values = true
    )]
    flags: Vec<String>,
    /// Output directory.
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
}

/// Parses a value by its name in plan files.
fn named<T: DeserializeOwned>(name: &str) -> Result<T, String> {
    serde_json::from_value(name.into()).map_err(|error| error.to_string())
}

fn fault(name: &str) -> Result<String, String> {
    if name == NONE || fault_names().any(|known| known == name) {
        return Ok(name.to_owned());
    }
    let known: Vec<String> = fault_names().collect();
    Err(format!("must be one of {NONE}, {}", known.join(", ")))
}

/// Parses a cluster size.
pub fn members(count: &str) -> Result<u64, String> {
    let count = count.parse().ok().filter(|count| [1, 3, 5].contains(count));
    count.ok_or_else(|| "must be 1, 3 or 5".to_owned())
}

impl Run {
    /// Generates a plan, runs it and checks the history.
    pub fn run(self) -> Result<Outcome> {
        let sandbox = sandbox::enter()?;
        let seed = self.seed.unwrap_or_else(rand::random);
        let server = super::server(self.bin)?;
        let spec = PlanSpec {
            members: self.members,
            seconds: self.seconds,
            workloads: self.workloads,
            faults: self.faults,
            disk: self.disk,
            flags: self.flags,
        };
        let wants_faults = spec.faults.iter().all(|name| name != NONE);
        let plan = campaign::with_gates(generate::plan(seed, &spec));
        ensure!(
            !(wants_faults && plan.faults.is_empty()),
            "none of the requested faults fits into {} ms with a cluster of {}: increase --seconds, change --faults or \
             --members, or use `--faults {NONE}`",
            plan.duration_ms,
            plan.members
        );
        let directory = self
            .out
            .unwrap_or_else(|| PathBuf::from(format!("out/seed-{seed}")));
        let verdict =
            super::runtime()?.block_on(episode::play(sandbox, &plan, &server, &directory))?;
        super::show(&chaos_tests::run::Run::load(&directory)?, &verdict);
        Ok(verdict.outcome)
    }
}
