//! `chaos run`: generates one plan from a seed and runs it on real processes.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use chaos_tests::campaign;
use chaos_tests::generate::{self, PlanSpec, fault_names};
use chaos_tests::plan::{DiskKind, Workload};
use chaos_tests::real::{episode, sandbox};
use chaos_tests::verdict::Outcome;
use serde::de::DeserializeOwned;

/// Stands for no faults.
const NONE: &str = "none";

/// The command `run`.
#[derive(clap::Args)]
pub struct Run {
    /// Where every draw of the run comes from, together with the other options. Drawn if it is not given.
    #[arg(long)]
    seed: Option<u64>,
    /// Workloads, such as `register,lease`. Drawn if none is given.
    #[arg(long = "workload", value_delimiter = ',', value_parser = named::<Workload>)]
    workloads: Vec<Workload>,
    /// Faults, such as `isolate,kill`, or `none`. Drawn if none is given.
    #[arg(long, value_delimiter = ',', value_parser = fault)]
    faults: Vec<String>,
    /// Members of the cluster: 1, 3 or 5.
    #[arg(long, value_parser = members)]
    members: Option<u64>,
    /// How long load and faults go on.
    #[arg(long)]
    seconds: Option<u64>,
    /// What the data directories lie on: `directory`, `ext4` or `xfs`.
    #[arg(long, value_parser = named::<DiskKind>)]
    disk: Option<DiskKind>,
    /// The server: any program that takes etcd's flags. `batond` beside this program or in the path if it is not given.
    #[arg(long, value_name = "PATH")]
    bin: Option<PathBuf>,
    /// A further flag of every server.
    #[arg(
        long = "flag",
        visible_alias = "flags",
        value_name = "FLAG",
        allow_hyphen_values = true
    )]
    flags: Vec<String>,
    /// Where the run is kept.
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
}

/// Something that is called as in a plan's file.
fn named<T: DeserializeOwned>(name: &str) -> Result<T, String> {
    serde_json::from_value(name.into()).map_err(|error| error.to_string())
}

fn fault(name: &str) -> Result<String, String> {
    if name == NONE || fault_names().any(|known| known == name) {
        return Ok(name.to_owned());
    }
    let known: Vec<String> = fault_names().collect();
    Err(format!("it is one of {NONE}, {}", known.join(", ")))
}

/// How large a cluster can be.
pub fn members(count: &str) -> Result<u64, String> {
    let count = count.parse().ok().filter(|count| [1, 3, 5].contains(count));
    count.ok_or_else(|| "a cluster has 1, 3 or 5".to_owned())
}

impl Run {
    /// Plans a run, plays and judges it.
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
            "no fault that was asked for fits into {} ms of a cluster of {}: give it more --seconds, other --faults or \
             --members, or ask for `--faults {NONE}`",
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
