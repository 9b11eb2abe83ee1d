//! The `app` command: one run, the explanation of a failed check, and the reports.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use chaos_tests::progress::say;
use chaos_tests::real::interrupt;
use chaos_tests::run::write_json;
use chaos_tests::verdict::Outcome;

use crate::explain::explain;
use crate::options::Options;
use crate::plan::Plan;
use crate::report::{self, Report};
use crate::run::{Scope, execute};
use crate::supervisor;

/// Tests the application, and prints and writes the reports.
pub fn run(options: &Options) -> Result<Outcome> {
    if options.supervise {
        supervisor::supervise(&options.command, options.intercept);
    }
    ensure!(
        Path::new(&format!("/proc/self/task/{}/children", std::process::id())).exists(),
        "cannot list child processes: /proc must be mounted, and the kernel needs CONFIG_PROC_CHILDREN"
    );
    // An empty command, as from an unset variable, must not count as a check that has passed.
    let mut options = options.clone();
    options.check.take_if(|it| it.is_empty());
    options.load.take_if(|it| it.is_empty());
    interrupt::listen()?;
    // The proxies run on the worker, so that a long check on this thread delays no traffic.
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime
        .worker_threads(1)
        .enable_all()
        .build()?
        .block_on(test(&options))
}

async fn test(options: &Options) -> Result<Outcome> {
    let plan = Plan::of(
        options.seed.unwrap_or_else(|| rand::random::<u32>().into()),
        options,
    );
    let directory = create_directory(&options.out, plan.seed).with_context(|| {
        format!(
            "cannot create a directory in {}: choose another with --out",
            options.out.display()
        )
    })?;
    if let Some(junit) = &options.junit {
        // Fails early if the path is not writable, and removes the result of an earlier run.
        report::write(junit, "")?;
    }
    write_json(&directory.join("plan.json"), &plan)?;
    say(&format!(
        "Seed {}, logs in {}\n",
        plan.seed,
        directory.display()
    ));

    let findings = execute(options, &plan, &directory, Scope::Faults).await?;
    let verdict = &findings.verdict;
    let mut report = Report {
        options,
        plan: &plan,
        directory: &directory,
        history: &findings.history,
        verdict,
        cause: None,
    };
    // The violations of the other checkers explain themselves.
    let failed_checkers = verdict
        .judgements
        .iter()
        .filter(|it| !it.violations.is_empty())
        .count();
    if findings.failed_check.is_some()
        && failed_checkers == 1
        && !options.no_explain
        && options.only.is_none()
    {
        // The verdict survives if a CI job times out during the reruns.
        report.save()?;
        let cause = explain(options, plan.seed, &directory, &findings).await;
        report.cause = Some(
            cause.unwrap_or_else(|error| match interrupt::is_requested() {
                true => "unknown: the reruns were interrupted".to_owned(),
                false => format!("unknown: {error:#}"),
            }),
        );
    }
    report.print();
    report.save()?;
    Ok(verdict.outcome)
}

/// Creates a directory that no other run has used.
fn create_directory(parent: &Path, seed: u64) -> Result<PathBuf> {
    fs::create_dir_all(parent)?;
    let mut directory = parent.canonicalize()?.join(format!("seed-{seed}"));
    for attempt in 2.. {
        match fs::create_dir(&directory) {
            Ok(()) => break,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                directory.set_file_name(format!("seed-{seed}-{attempt}"))
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(directory)
}
