//! The stages of a run: setup, faults, recovery, shutdown and the user's check.

use std::ffi::OsString;
use std::fs;
use std::path::Path;

use anyhow::{Result, anyhow, bail, ensure};
use baton_dev_cluster::Cluster;
use baton_dev_cluster::member::Program;
use chaos_tests::real::{episode, interrupt};
use chaos_tests::verdict::{Judgement, Verdict, Violation};

use crate::aim::{self, Aim};
use crate::check::{self, coverage, progress};
use crate::fault_kind::FaultKind;
use crate::history::{History, Nanos, SECOND};
use crate::logs;
use crate::nemesis::{Nemesis, SUCCESSOR_TIMEOUT};
use crate::observer::Observer;
use crate::options::{Options, shell};
use crate::outage;
use crate::plan::Plan;
use crate::position::Position;
use crate::producer;
use crate::start_up;
use crate::supervisor::{CANNOT_RUN, Launcher};

/// Minimum ratio of the time between two checks during the faults to the duration of a check.
const CHECK_SPACING: u64 = 20;
/// Minimum time between two rounds of kills of producers.
const PRODUCER_SPACING: Nanos = 15 * SECOND;
/// Time for which the replicas are observed before an outage that is the only fault.
const WARM_UP: Nanos = 10 * SECOND;
/// Maximum time beyond `--seconds` for the faults that a pass still needs.
const OVERTIME: Nanos = 180 * SECOND;
/// Time without a hit after which the overtime ends early.
const OVERTIME_IDLE: Nanos = 30 * SECOND;
/// A backlog is waited for if its rate lets it drain within this multiple of `--timeout`.
const DRAIN_TIMEOUTS: f64 = 4.0;

/// The extent of a run.
#[derive(Clone, Copy, PartialEq)]
pub enum Scope {
    /// Only `--setup` and `--check`.
    Check,
    /// Also the application.
    Application,
    /// Also the faults.
    Faults,
}

pub struct Findings {
    pub history: History,
    pub verdict: Verdict,
    /// The status and the output of `--check`, if it failed.
    pub failed_check: Option<String>,
    /// The reason why the run did not reach its end.
    pub error: Option<String>,
}

/// Carries out one run on a new cluster.
pub async fn execute(
    options: &Options,
    plan: &Plan,
    directory: &Path,
    scope: Scope,
) -> Result<Findings> {
    let server = options.bin.clone().map_or_else(episode::default_server, Ok);
    let server = server.map_err(|_| {
        anyhow!("batond is neither beside this program nor in PATH: install it, or pass --bin")
    })?;
    fs::create_dir_all(directory.join("data"))?;
    let mut cluster = Cluster::new(baton_dev_cluster::Options {
        program: Program::new(server),
        members: 3,
        client_tls: None,
        has_peer_tls: false,
    })?;
    for (name, log) in cluster.log_files() {
        std::os::unix::fs::symlink(directory.join(format!("member-{name}.log")), log)?;
    }
    if let Err(error) = cluster.heal().await {
        bail!("{error:#}{}", logs::quote(&directory.join("member-m0.log")));
    }
    let observer = Observer::new(&cluster.member_addresses(), directory).await?;
    let mut run = Run {
        options,
        directory,
        observer,
        cluster,
        judgements: Vec::new(),
    };
    let result = run.stages(plan, scope).await;
    let history = std::mem::take(&mut run.observer.history);
    let mut judgements = check::effects(&history, result.is_ok());
    judgements.append(&mut run.judgements);
    drop(run);

    if let Err(error) = &result {
        let mut judgement = check::RUN.judgement();
        match interrupt::is_requested() {
            true => judgement
                .inconclusive
                .push("the run was interrupted".to_owned()),
            false => judgement.harness_errors.push(format!("{error:#}")),
        }
        judgements.push(judgement);
    }
    Ok(Findings {
        history,
        verdict: Verdict::of(judgements, &[]),
        error: result.as_ref().err().map(|it| format!("{it:#}")),
        failed_check: result.unwrap_or_default(),
    })
}

struct Run<'a> {
    options: &'a Options,
    directory: &'a Path,
    observer: Observer,
    cluster: Cluster,
    judgements: Vec<Judgement>,
}

impl Run<'_> {
    /// Returns the failure of `--check`.
    async fn stages(&mut self, plan: &Plan, scope: Scope) -> Result<Option<String>> {
        let options = self.options;
        if let Some(setup) = &options.setup
            && let Some(failure) = self.shell("setup", setup).await?
        {
            bail!(failure);
        }
        if scope != Scope::Check {
            if !self.start_replicas(plan, scope).await? {
                ensure!(
                    scope == Scope::Faults,
                    "the application acquired nothing in a rerun"
                );
                return Ok(None);
            }
            self.exercise(plan, scope).await?;
        }
        let Some(command) = &options.check else {
            return Ok(None);
        };
        let failure = self.shell("check", command).await?;
        let mut judgement = check::COMMAND.judgement();
        judgement
            .violations
            .extend(failure.clone().map(Violation::new));
        judgement.count("runs", 1);
        self.judgements.push(judgement);
        Ok(failure)
    }

    /// Injects the faults, lets the application recover, and stops it.
    async fn exercise(&mut self, plan: &Plan, scope: Scope) -> Result<()> {
        let (options, application) = (self.options, self.observer.application());
        if scope == Scope::Application {
            self.observer.stage = "running without faults".to_owned();
            self.observer.sleep(options.seconds * SECOND).await?;
        }
        let began = self.observer.history.first_acquisition().unwrap_or(0);
        let mut has_violation = scope == Scope::Faults && self.inject_faults(plan, began).await?;
        let gaps = coverage::gaps(&self.observer.history, plan);
        // The outage comes last, because a later kill would restart a replica that has given up.
        let has_outage = scope == Scope::Faults
            && !has_violation
            && outage::inject(&mut self.observer, &mut self.cluster, options, plan, began).await?;
        let mut judgement = check::coverage(&self.observer.history);
        if plan.only_push().is_some() && !self.observer.history.faults.is_empty() {
            // This plan has no fault for a holder.
            judgement.inconclusive.clear();
        } else if !has_violation && judgement.inconclusive.is_empty() {
            judgement.inconclusive = gaps;
        }
        let coverage_index = self.judgements.len();
        self.judgements.push(judgement);
        if has_outage {
            let judgement = outage::judge(&mut self.observer, options).await?;
            has_violation = !judgement.violations.is_empty();
            self.judgements.push(judgement);
        }
        if !has_violation {
            self.recover().await?;
            // A task can begin even after the faults.
            let gap = coverage::task_gap(&self.observer.history).filter(|_| plan.only.is_none());
            self.judgements[coverage_index].inconclusive.extend(gap);
        }

        self.observer.stage = "stopping the replicas".to_owned();
        if options.load.is_some() {
            let load = application.end() + 1;
            self.observer
                .stop(load..=load, options.grace * SECOND)
                .await?;
            self.observer.catch_up().await?;
            let is_drained =
                |it: &mut Observer| has_violation || progress::backlog(&it.history, it.now()) == 0;
            self.observer
                .wait_until(options.timeout * SECOND, is_drained)
                .await?;
        }
        self.observer.victims = Some(application.clone());
        self.observer
            .stop(application, options.grace * SECOND)
            .await?;
        self.observer.catch_up().await?;
        self.observer.read_events(true)
    }

    /// Returns whether the application has acquired anything.
    async fn start_replicas(&mut self, plan: &Plan, scope: Scope) -> Result<bool> {
        let (options, observer) = (self.options, &mut self.observer);
        observer.stage = "starting the replicas".to_owned();
        let members = self.cluster.member_addresses();
        for (service, command) in options.commands() {
            observer.add_replica(false, &command, self.directory, &members)?;
            observer.history.services.push(service);
        }
        if let Some(load) = &options.load {
            observer.add_replica(true, &shell(load), self.directory, &members)?;
        }
        let timeout = options.timeout.max(options.seconds);
        let deadline = observer.now() + timeout * SECOND;
        if scope == Scope::Faults {
            start_up::kill_holders(observer, options, plan, deadline).await?;
        }
        let left = deadline.saturating_sub(observer.now());
        let has_acquired = |it: &mut Observer| it.history.first_acquisition().is_some();
        if observer.wait_until(left, has_acquired).await? {
            return Ok(true);
        }
        let (problem, remedy) = match observer.has_traffic() {
            true => (
                "acquired a lock, leadership, shard or job",
                "Give the application work, for example with --setup or --load",
            ),
            false => (
                "connected to the cluster",
                "Make the application use BATON_ENDPOINTS, give it work with --load",
            ),
        };
        let mut judgement = check::COVERAGE.judgement();
        judgement.inconclusive.push(format!(
            "no fault hit a holder, because no replica {problem} within {timeout} s. {remedy}, or raise --timeout{}",
            logs::quote(&observer.replica(1).launcher.log)
        ));
        self.judgements.push(judgement);
        Ok(false)
    }

    /// Returns true as soon as the reported effects show a violation or an error.
    async fn inject_faults(&mut self, plan: &Plan, began: Nanos) -> Result<bool> {
        let (options, observer, cluster) = (self.options, &mut self.observer, &mut self.cluster);
        let mut turn_began = observer.now();
        // A long start-up leaves at least half of the time to the other faults.
        let seconds = options.seconds * SECOND;
        let deadline = (began + seconds).max(turn_began + seconds / 2);
        observer.stage = format!("injecting faults until {} s", deadline / SECOND);
        if let Some(position) = plan.only_push() {
            return self.repeat_kill(position, deadline).await.map(|()| false);
        }
        if plan.only_start_up().is_some() {
            // The successor gets the time to repeat the work.
            let wait = observer.history.ttl * SECOND + SUCCESSOR_TIMEOUT;
            return observer.sleep(wait).await.map(|()| false);
        }
        if plan.holds.is_empty() && plan.jobs.is_empty() && plan.outage.is_some() {
            let warm_up = WARM_UP.min(options.seconds * SECOND);
            return observer.sleep(warm_up).await.map(|()| false);
        }
        let mut producers_due = 0;
        let (mut aim, mut misses, mut retries, mut next_check) = (Aim::new(options, plan), 0, 0, 0);
        let (mut last_hit, start_up_hits) = (turn_began, observer.history.hits().count());
        loop {
            let end = match aim.is_overtime {
                // A single fault needs no coverage once it has been injected.
                true if plan.only.is_some() && !observer.history.faults.is_empty() => break,
                true => (deadline + OVERTIME).min(last_hit + OVERTIME_IDLE),
                false => deadline,
            };
            let Some((target, trace)) = aim.next(observer, misses, turn_began, end).await? else {
                if std::mem::replace(&mut aim.is_overtime, true) {
                    break;
                }
                observer.stage = "injecting the remaining faults".to_owned();
                last_hit = observer.now();
                continue;
            };
            let nemesis = Nemesis {
                observer,
                cluster,
                options,
                target: &target,
                retries: &mut retries,
            };
            if nemesis.inject(trace).await? {
                if target.kind != FaultKind::Member {
                    last_hit = observer.now();
                }
            } else {
                misses += 1;
                if !aim::should_skip(misses, observer.now() - turn_began) {
                    continue;
                }
            }
            (misses, retries) = (0, 0);
            aim.advance(target);
            turn_began = observer.now();
            if turn_began > next_check {
                if check::effects(&observer.history, false)
                    .iter()
                    .any(|it| !it.violations.is_empty() || !it.harness_errors.is_empty())
                {
                    return Ok(true);
                }
                next_check = turn_began + (observer.now() - turn_began) * CHECK_SPACING;
            }
            if (producers_due..deadline).contains(&turn_began)
                && producer::kill_each(observer, plan).await?
            {
                // Producers that are slow to restart must leave most of the time to the holders.
                let spacing = PRODUCER_SPACING.max(3 * (observer.now() - turn_began));
                turn_began = observer.now();
                producers_due = turn_began + spacing;
            }
            let hits = observer.history.hits().count() - start_up_hits;
            aim.is_overtime |= options.hits.is_some_and(|it| hits >= it as usize);
        }
        if coverage::producer_gap(&observer.history, plan).is_some() {
            producer::kill_each(observer, plan).await?;
        }
        Ok(false)
    }

    /// Kills a producer at one position, until `deadline` or `--hits`.
    async fn repeat_kill(&mut self, position: &Position, deadline: Nanos) -> Result<()> {
        let hits = self.options.hits.unwrap_or(u32::MAX) as usize;
        while self.observer.now() < deadline && self.observer.history.faults.len() < hits {
            producer::kill(&mut self.observer, position).await?;
        }
        Ok(())
    }

    /// Waits until every resource has made progress and the backlog of jobs is done.
    async fn recover(&mut self) -> Result<()> {
        let observer = &mut self.observer;
        observer.stage = "waiting for recovery".to_owned();
        let healed = observer.now();
        let timeout = (self.options.timeout + observer.history.ttl) * SECOND;
        let initial_backlog = progress::backlog(&observer.history, healed);
        loop {
            observer.sleep(SECOND / 2).await?;
            observer.catch_up().await?;
            let judgement = progress::check(&observer.history, healed);
            let has_recovered =
                judgement.violations.is_empty() && judgement.inconclusive.is_empty();
            let (backlog, waited) = (
                progress::backlog(&observer.history, healed),
                observer.now() - healed,
            );
            let drained = 1.0 - backlog as f64 / initial_backlog.max(1) as f64;
            let drains_in_time =
                has_recovered && (waited as f64) < drained * DRAIN_TIMEOUTS * timeout as f64;
            if has_recovered && backlog == 0 || waited > timeout && !drains_in_time {
                self.judgements.push(judgement);
                return Ok(());
            }
        }
    }

    /// Runs the command of the option `--<name>`. Returns a message with its output if it fails.
    async fn shell(&mut self, name: &str, script: &OsString) -> Result<Option<String>> {
        self.observer.stage = format!("running --{name}");
        let mut launcher = Launcher::new(
            name,
            &shell(script),
            self.directory,
            &self.cluster.endpoints(),
            false,
        )?;
        let (mut process, timeout) = (launcher.spawn()?, self.options.check_timeout);
        self.observer
            .wait_until(timeout * SECOND, |_| process.exit_code().is_some())
            .await?;
        let (code, output) = (process.exit_code(), logs::quote(&launcher.log));
        let command = format!("--{name} `{}`", script.display());
        match code {
            None => {
                bail!("{command} did not finish within {timeout} s: raise --check-timeout{output}")
            }
            Some(0) => Ok(None),
            Some(code) if CANNOT_RUN.contains(&code) => bail!("cannot run {command}{output}"),
            Some(code) => Ok(Some(format!("{command} exited with status {code}{output}"))),
        }
    }
}
