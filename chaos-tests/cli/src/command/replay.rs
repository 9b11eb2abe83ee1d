//! `chaos replay`: runs a recorded plan again.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use baton_chaos_sim::episode as simulated;
use chaos_tests::plan::Plan;
use chaos_tests::real::{episode, sandbox};
use chaos_tests::run::{Run, RunMode, plan_of, read_json};
use chaos_tests::verdict::Outcome;

/// Options of `chaos replay`.
#[derive(clap::Args)]
pub struct Replay {
    /// A plan file, such as a run's `plan.json`, or a run directory. A simulated run is replayed in simulation; a standalone plan
    /// runs on real processes.
    #[arg(value_name = "PLAN")]
    plan: PathBuf,
    /// The server executable. Default: `batond` next to this program or in PATH.
    #[arg(long, value_name = "PATH")]
    bin: Option<PathBuf>,
    /// Output directory. Default: a new directory next to the plan.
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
}

impl Replay {
    /// Replays the plan and checks the history.
    pub fn run(self) -> Result<Outcome> {
        let (planned, plan): (PathBuf, Plan) = match self.plan.is_dir() {
            true => (self.plan.join("plan.json"), plan_of(&self.plan)?),
            false => (self.plan.clone(), read_json(&self.plan)?),
        };
        let directory = self.out.unwrap_or_else(|| free(&planned, "replay"));
        if let Ok(RunMode::Simulated) = read_json(&planned.with_file_name("run.json")) {
            ensure!(
                self.bin.is_none(),
                "--bin does not apply to a simulated run, whose server is built into this program"
            );
            let episode = simulated::run(&plan)?;
            episode.save(&directory)?;
            super::show(&Run::load(&directory)?, &episode.verdict);
            return Ok(episode.verdict.outcome);
        }
        let sandbox = sandbox::enter()?;
        let server = super::server(self.bin)?;
        let verdict =
            super::runtime()?.block_on(episode::play(sandbox, &plan, &server, &directory))?;
        super::show(&Run::load(&directory)?, &verdict);
        Ok(verdict.outcome)
    }
}

/// Returns the first unused path of `name-1`, `name-2`, … next to a file.
fn free(sibling: &Path, name: &str) -> PathBuf {
    let mut paths = (1..=u32::MAX).map(|number| sibling.with_file_name(format!("{name}-{number}")));
    paths.find(|path| !path.exists()).unwrap_or_default()
}
