//! Explains a failed `--check` with further runs: one without faults, and then one for each fault.

use std::fs;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use chaos_tests::progress::say;

use crate::fault_kind::FaultKind;
use crate::history::{History, SECOND};
use crate::options::Options;
use crate::plan::Plan;
use crate::report::command_line;
use crate::run::{self, Findings, Scope};
use crate::single_fault::SingleFault;

/// Duration of a rerun, in seconds.
const SHORT_RUN: u64 = 10;
const NOT_RESET: &str = "--check fails even before the application starts. Reset the data in --setup, or keep it in BATON_CHAOS_DIR";

struct Reruns<'a> {
    seed: u64,
    directory: &'a Path,
    count: usize,
}

impl Reruns<'_> {
    async fn run(&mut self, purpose: &str, options: &Options, scope: Scope) -> Result<Findings> {
        self.count += 1;
        say(&format!(
            "--check failed. Rerun {}: {purpose}\n",
            self.count
        ));
        let directory = self.directory.join(format!("rerun-{}", self.count));
        let findings =
            run::execute(options, &Plan::of(self.seed, options), &directory, scope).await?;
        match &findings.error {
            Some(error) => bail!("{error}"),
            None => Ok(findings),
        }
    }
}

/// Returns the cause of the failure, as far as reruns can tell.
pub async fn explain(
    options: &Options,
    seed: u64,
    directory: &Path,
    original: &Findings,
) -> Result<String> {
    let mut reruns = Reruns {
        seed,
        directory,
        count: 0,
    };
    // A check that fails here either requires some work, or still sees the damage.
    let initial = reruns
        .run("without the application", options, Scope::Check)
        .await?
        .failed_check;
    let may_reset =
        options.setup.is_some() || fs::read_dir(directory.join("data"))?.next().is_some();
    ensure!(initial.is_none() || may_reset, "{NOT_RESET}");

    let full = options.seconds.min(original.history.now.div_ceil(SECOND));
    let mut options = Options {
        seconds: full.min(SHORT_RUN),
        ..options.clone()
    };
    while let Some(failure) = reruns
        .run("without faults", &options, Scope::Application)
        .await?
        .failed_check
    {
        if initial.is_none() || options.seconds == full {
            ensure!(
                initial != original.failed_check,
                "{NOT_RESET}. If you already do, look for a plain bug, because it also fails without faults"
            );
            return Ok(format!(
                "the check also fails without faults. Look for a plain bug, such as a read outside the lock or two names for one lock. \
                 In that run, {failure}"
            ));
        }
        options.seconds = full;
    }

    let passed = format!(
        "the check passes after {} s without faults",
        options.seconds
    );
    let faults = distinct_faults(&original.history);
    // Some bugs need a fault several times. A check that requires work gets as much time as it had without faults.
    let rounds = [1, 100].into_iter().skip(usize::from(initial.is_some()));
    let mut missed = faults.clone();
    for (hits, fault) in rounds.flat_map(|hits| faults.iter().map(move |it| (hits, it))) {
        (options.only, options.hits) = (Some(fault.clone()), Some(hits));
        let rerun = reruns
            .run(
                &format!("only {}", fault.kind.name()),
                &options,
                Scope::Faults,
            )
            .await?;
        if !rerun.history.faults.is_empty() {
            missed.retain(|it| it != fault);
        }
        if rerun.failed_check.is_some() {
            let Some(culprit) = rerun.history.faults.first() else {
                return Ok(
                    "the check sometimes fails without faults. Look for a race in the application."
                        .to_owned(),
                );
            };
            let times = match rerun.history.faults.len() {
                1 => String::new(),
                count => format!(", injected {count} times"),
            };
            let flags = [
                format!("--seconds={}", options.seconds),
                format!("--hits={hits}"),
                format!("--only={}", serde_json::to_string(fault)?),
            ];
            let command = command_line(&options, seed, &flags);
            return Ok(format!(
                "{passed}, and fails with this fault alone{times}: {}\nRepeat that fault: {command}",
                culprit.what
            ));
        }
    }
    ensure!(
        missed.is_empty(),
        "{passed}, and with each fault alone, except for these, which could not be repeated: {}",
        serde_json::to_string(&missed)?
    );
    Ok(format!(
        "{passed}, and with each of the {} faults alone. The bug is rare, or needs several faults: \
         narrow it down with --faults.",
        faults.len()
    ))
}

fn distinct_faults(history: &History) -> Vec<SingleFault> {
    let mut faults = Vec::<SingleFault>::new();
    for fault in &history.faults {
        let on = fault
            .hold
            .map_or_else(String::new, |it| history.group_of_hold(it).1);
        if !faults
            .iter()
            .any(|it| (it.kind, &it.on, &it.before) == (fault.kind, &on, &fault.position))
        {
            let percent = fault
                .position
                .is_none()
                .then_some((fault.fraction * 100.0) as u8);
            faults.push(SingleFault {
                kind: fault.kind,
                on,
                before: fault.position.clone(),
                percent,
            });
        }
    }
    // A pause or a kill at a position repeats more reliably than one at a time.
    faults.sort_by_key(|it| {
        it.before.is_none() && matches!(it.kind, FaultKind::Pause | FaultKind::Kill)
    });
    faults
}
