//! Runs plans sequentially, each in a child process, so that a run that crashes or hangs does not end the campaign.

use std::fs::{self, File};
use std::io::{IsTerminal, stderr};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use chaos_tests::campaign::missing;
use chaos_tests::plan::Plan;
use chaos_tests::real::interrupt;
use chaos_tests::report::Summary;
use chaos_tests::report::campaign::{self, Campaign, Episode};
use chaos_tests::run::{read_json, write_json};
use chaos_tests::verdict::{Outcome, Verdict};

/// Reason recorded for an interrupted campaign.
const INTERRUPTED: &str = "interrupted";

/// Options shared by all runs of a series.
#[derive(clap::Args)]
pub struct SeriesOptions {
    /// The server executable. Default: `batond` next to this program or in PATH.
    #[arg(long, value_name = "PATH")]
    pub bin: Option<PathBuf>,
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
    /// Also keeps the history and logs of VALID runs, which take a few hundred megabytes per minute.
    #[arg(long)]
    pub keep: bool,
}

impl SeriesOptions {
    /// Options for the server `bin` and the output directory `out`.
    pub fn of(bin: PathBuf, out: PathBuf) -> Self {
        Self {
            bin: Some(bin),
            flags: Vec::new(),
            out: Some(out),
            keep: false,
        }
    }

    /// Returns the options for one of several servers under comparison. All its runs are kept, in `name` under the output
    /// directory, which defaults to `out/<among>`.
    pub fn for_one(&self, name: &str, server: PathBuf, among: &str) -> Self {
        let out = self.out.clone();
        let out = out.unwrap_or_else(|| Path::new("out").join(among));
        Self {
            bin: Some(server),
            flags: self.flags.clone(),
            out: Some(out.join(name)),
            keep: true,
        }
    }
}

/// Removes the history and the logs of a run.
pub fn remove_history_and_logs(run: &Path) {
    let _ = fs::remove_file(run.join("history.jsonl"));
    let _ = fs::remove_dir_all(run.join("members"));
}

/// A campaign in progress.
pub struct Series {
    campaign: Campaign,
    last: Option<Verdict>,
    bin: Option<PathBuf>,
    flags: Vec<String>,
    out: PathBuf,
    keep: bool,
    quiet: bool,
}

impl Series {
    /// Starts an empty campaign. Its output directory defaults to `out/<name>`.
    pub fn begin(common: SeriesOptions, name: &str) -> Result<Self> {
        let out = common.out.unwrap_or_else(|| Path::new("out").join(name));
        fs::create_dir_all(&out).with_context(|| format!("cannot create {}", out.display()))?;
        interrupt::listen()?;
        Ok(Self {
            campaign: Campaign::default(),
            last: None,
            bin: common.bin,
            flags: common.flags,
            out,
            keep: common.keep,
            quiet: false,
        })
    }

    /// Suppresses the line that is printed for each run.
    #[must_use]
    pub fn quiet(self) -> Self {
        Self {
            quiet: true,
            ..self
        }
    }

    /// Plays a plan and prints its outcome. The history and logs of a valid run are removed unless `--keep` is given.
    pub fn play(&mut self, plan: &Plan) -> Result<Outcome> {
        let bin = self.bin.clone();
        self.play_on(bin.as_deref(), plan)
    }

    /// Like [`Series::play`], with a different server.
    pub fn play_on(&mut self, bin: Option<&Path>, plan: &Plan) -> Result<Outcome> {
        self.make(plan, |planned, directory| {
            let mut replay = Command::new(std::env::current_exe()?);
            replay.arg("replay").arg(planned);
            replay.arg("--out").arg(directory);
            if let Some(bin) = bin {
                replay.arg("--bin").arg(bin);
            }
            Ok((replay, directory.to_owned()))
        })
    }

    /// Like [`Series::play`], simulated by the executable `chaos`.
    pub fn simulate(&mut self, plan: &Plan, chaos: &Path) -> Result<Outcome> {
        self.make(plan, |planned, directory| {
            let mut replay = Command::new(chaos);
            replay.arg("sim").arg("--plan").arg(planned);
            replay.arg("--out").arg(directory);
            Ok((replay, directory.join("sim-replay")))
        })
    }

    fn make(
        &mut self,
        plan: &Plan,
        replay: impl FnOnce(&Path, &Path) -> Result<(Command, PathBuf)>,
    ) -> Result<Outcome> {
        let directory = self.out.join(plan.name.replace(' ', "-"));
        fs::create_dir_all(&directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        let mut plan = plan.clone();
        plan.server.flags.extend(self.flags.iter().cloned());
        let planned = directory.join("plan.json");
        write_json(&planned, &plan)?;
        let output = directory.join("output");
        let (mut replay, directory) = replay(&planned, &directory)?;
        // The verdict of an earlier run must not be mistaken for this one's.
        let verdict = directory.join("verdict.json");
        let _ = fs::remove_file(&verdict);
        let to = File::create(&output)?;
        if self.quiet || !stderr().is_terminal() {
            replay.stderr(to.try_clone()?);
        }
        replay.stdout(to);
        let status = interrupt::run_child(&mut replay).context("cannot start a run")?;
        if interrupt::is_requested() && !verdict.exists() {
            return Ok(Outcome::Inconclusive);
        }
        // A run can still fail after writing its verdict, which its exit code shows.
        let stands = |summary: &Summary| {
            let code = summary.verdict.outcome.exit_code();
            interrupt::is_requested() || status.code() == Some(code.into())
        };
        let summary = read_json(&verdict).ok().filter(stands).unwrap_or_else(|| {
            let said = fs::read_to_string(&output).unwrap_or_default();
            let last = said.trim_end().lines().last().unwrap_or_default();
            Summary::without_verdict(format!("no verdict ({status}): {last}"))
        });
        let outcome = summary.verdict.outcome;
        self.campaign.add(&plan.name, directory.clone(), &summary);
        self.last = Some(summary.verdict);
        if !self.quiet {
            println!("{}", self.campaign.line());
        }
        if outcome == Outcome::Valid && !self.keep {
            remove_history_and_logs(&directory);
        }
        self.save()?;
        Ok(outcome)
    }

    /// Runs a subcommand and interprets its exit code as an outcome. Prints the last line of its output, or all of it if the
    /// outcome is not valid.
    pub fn run_subcommand(&mut self, arguments: &[&str]) -> Result<Outcome> {
        println!("chaos {}", arguments.join(" "));
        let output = self.out.join(arguments[0]).with_extension("txt");
        let mut part = Command::new(std::env::current_exe()?);
        part.args(arguments).stdout(File::create(&output)?);
        let status = interrupt::run_child(&mut part)
            .with_context(|| format!("cannot run chaos {}", arguments.join(" ")))?;
        let all = [Outcome::Valid, Outcome::Invalid, Outcome::Inconclusive];
        let said = all
            .into_iter()
            .find(|outcome| status.code() == Some(i32::from(outcome.exit_code())));
        let outcome = match said {
            Some(outcome) => outcome,
            None if interrupt::is_requested() => Outcome::Inconclusive,
            None => Outcome::HarnessError,
        };
        let said = fs::read_to_string(&output).unwrap_or_default();
        match outcome {
            Outcome::Valid => println!("{}", said.lines().last().unwrap_or_default()),
            _ => print!("{said}"),
        }
        Ok(outcome)
    }

    /// The output directory.
    pub fn out(&self) -> &Path {
        &self.out
    }

    /// The verdict of the last run, if there was one.
    pub fn last_verdict(&self) -> Option<&Verdict> {
        self.last.as_ref()
    }

    /// The results so far.
    pub fn campaign(&self) -> &Campaign {
        &self.campaign
    }

    /// Excludes the last run from the campaign's verdict. Its facts and its directory are kept.
    pub fn discard_last(&mut self) {
        self.campaign.episodes.pop();
        self.last = None;
    }

    /// The last run, if there was one.
    pub fn last_episode(&self) -> Option<&Episode> {
        self.campaign.episodes.last()
    }

    /// Returns the sorted names of the checkers that found a violation in the last run.
    pub fn last_broken(&self) -> Vec<&str> {
        self.last_episode()
            .into_iter()
            .flat_map(|episode| episode.broken.keys().map(String::as_str))
            .collect()
    }

    /// Returns the number of runs.
    pub fn len(&self) -> u64 {
        u64::try_from(self.campaign.episodes.len()).unwrap_or(u64::MAX)
    }

    /// Prints the summary and returns the campaign's outcome. The runs together must have covered the `wanted` facts.
    pub fn end<'a>(mut self, wanted: impl IntoIterator<Item = &'a &'a str>) -> Result<Outcome> {
        self.campaign.missed = missing(&self.campaign, wanted);
        if interrupt::is_requested() {
            self.campaign.missed.push(INTERRUPTED.to_owned());
        }
        self.save()?;
        print!("{}", campaign::text(&self.campaign));
        println!("{}", self.out.display());
        Ok(self.campaign.outcome())
    }

    fn save(&self) -> Result<()> {
        Ok(write_json(&self.out.join("campaign.json"), &self.campaign)?)
    }
}

#[cfg(test)]
mod tests {
    use chaos_tests::generate::{self, PlanSpec};
    use chaos_tests::history::History;

    use super::*;

    #[test]
    fn run_that_fails_after_writing_its_verdict_is_not_valid() {
        let home = tempfile::tempdir().unwrap();
        let common = SeriesOptions::of(PathBuf::new(), home.path().to_owned());
        let written = home.path().join("written");
        let valid = Summary::of(Verdict::of(Vec::new(), &[]), &History::default());
        write_json(&written, &valid).unwrap();
        let outcome = Series::begin(common, "").unwrap().make(
            &generate::plan(1, &PlanSpec::default()),
            |_, directory| {
                let mut run = Command::new("sh");
                run.args(["-c", "cp \"$1\" \"$2\"; exit 3", "sh"]);
                run.arg(&written).arg(directory.join("verdict.json"));
                Ok((run, directory.to_owned()))
            },
        );
        assert_eq!(outcome.unwrap(), Outcome::HarnessError);
    }
}
