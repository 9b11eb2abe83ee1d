//! `batonctl run`: runs a cron job on one of several machines.

mod scheduler;
mod zone;

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use baton_recipes::Error;
use baton_recipes_core::cron::{Missed, Timetable, format_time};
use baton_recipes_core::resource::{Kind, Resource};
use clap::{Args, ValueEnum};

pub use self::scheduler::now;
use self::scheduler::{Claimed, Scheduler, is_denied};
use super::hold::nesting::{self, Wanted};
use super::session::Options;
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::signals::{Signals, exit_code_for};
use crate::supervise::{self, Exit, Reporter, Task, describe_loss};
use crate::supervisor::HoldKind;

/// Run a cron job on one of several machines
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl run --singleton --cron <PATTERN> [options] -- COMMAND...",
    after_help = "\
Start the same invocation on every machine and leave it running. At each scheduled time, one of the
live machines runs the command. Runs do not overlap. If the running machine loses contact with the
cluster, the command is stopped as in `batonctl lock`. SIGINT (Ctrl-C) or SIGTERM stops both the
scheduler and the command.

PATTERN is a crontab expression in UTC: minute, hour, day of month, month and day of week. An
optional sixth field at the front gives the second. `@daily` and `@every 90s` work too.
`batonctl schedule list` shows each job's next run and last result.

Environment of the command:
  BATON_CRON_TIME       Scheduled time of this run
  BATON_FENCING_TOKEN   Greater than the token of every earlier run
  BATON_LOCK_KEY        Lets `batonctl put --fence` write only while this run holds the lock

Examples:
  batonctl run --singleton --cron '*/5 * * * *' -- ./report.sh
  batonctl run --singleton --cron '0 3 * * sun' --time-zone Europe/Berlin --missed skip -- ./backup.sh",
    mut_arg("timeout", |timeout| timeout.hide(true))
)]
pub struct Run {
    /// Command to run
    #[arg(last = true, hide = true)]
    command: Vec<OsString>,
    /// Run each scheduled time on only one machine
    #[arg(long)]
    singleton: bool,
    /// Schedule, as a crontab expression
    #[arg(long, value_name = "PATTERN")]
    cron: String,
    /// Interpret the schedule in this machine's time zone instead of UTC
    #[arg(long)]
    local: bool,
    /// Interpret the schedule in this IANA time zone, such as Europe/Berlin
    #[arg(long, aliases = ["timezone", "tz"], value_name = "ZONE", conflicts_with = "local")]
    time_zone: Option<String>,
    /// Job name, which must be the same on all machines [default: the command]
    #[arg(long)]
    name: Option<String>,
    /// Catch-up policy for missed runs
    #[arg(long, value_enum, default_value_t = CatchUp::Last)]
    missed: CatchUp,
    #[command(flatten)]
    options: Options,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum CatchUp {
    /// Skip missed runs
    Skip,
    /// Catch up on the most recent missed run only
    Last,
    /// Catch up on every missed run, in order
    All,
}

impl From<CatchUp> for Missed {
    fn from(missed: CatchUp) -> Self {
        match missed {
            CatchUp::Skip => Self::Skip,
            CatchUp::Last => Self::Last,
            CatchUp::All => Self::All,
        }
    }
}

/// Pause before opening a new session, so that a cluster that is down is not flooded.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Reports what may keep a job from ever running, even with `--quiet`.
const ALWAYS: Reporter = Reporter { quiet: false };

fn is_executable(program: &Path) -> bool {
    let can_run = |file: &Path| {
        file.is_file() && rustix::fs::access(file, rustix::fs::Access::EXEC_OK).is_ok()
    };
    match std::env::var_os("PATH") {
        _ if program.as_os_str().as_bytes().contains(&b'/') => can_run(program),
        Some(path) => {
            std::env::split_paths(&path).any(|directory| can_run(&directory.join(program)))
        }
        None => true,
    }
}

impl Run {
    pub async fn run(self, context: &Context) -> Result<()> {
        if self.command.is_empty() {
            return Err(Failure::arguments("run requires a command after --"));
        }
        if !self.singleton {
            return Err(Failure::arguments(
                "run requires --singleton, which runs the command on one machine at each scheduled time. To run it on every \
                 machine, use the system's cron",
            ));
        }
        if self.options.timeout.is_some() {
            return Err(Failure::arguments(
                "run does not support --timeout: it waits indefinitely",
            ));
        }
        let schedule = self.timetable().map_err(Error::Invalid)?;
        // Only a warning, because the program may be installed before the first run.
        if !is_executable(Path::new(&self.command[0])) {
            let program = &self.command[0];
            ALWAYS.report(format_args!(
                "the command {program:?} is not found or not executable, so its runs will fail"
            ));
        }
        let mut signals = Signals::new(true)?;
        let reporter = Reporter {
            quiet: self.options.quiet,
        };
        // An endpoint that was never reachable is more likely misspelt than down.
        let mut has_started = false;
        loop {
            let ended = self
                .serve(context, &schedule, &mut signals, &mut has_started)
                .await;
            if !has_started || !ended.is_transient {
                return Err(ended);
            }
            let what = ended.text.lines().next().unwrap_or_default();
            reporter.report(format_args!("{what}; retrying"));
            tokio::select! {
                () = tokio::time::sleep(RETRY_DELAY) => {}
                signal = signals.end() => return Err(Failure::silent(exit_code_for(signal))),
            }
        }
    }

    fn timetable(&self) -> std::result::Result<Timetable, String> {
        let zone = self.time_zone.as_deref();
        if zone.is_some_and(|it| it.trim().is_empty()) {
            return Err("the time zone must not be empty".to_owned());
        }
        let mut timetable = Timetable::parse(&self.cron, zone.unwrap_or_default(), jiff::tz::db())?;
        if self.local {
            timetable = timetable.or_zone(zone::local_zone)?;
        }
        timetable.check_future(now().as_secs())?;
        Ok(timetable)
    }

    fn name(&self) -> String {
        let words = || {
            let words = self.command.iter().map(|word| word.as_bytes());
            let words = words.map(String::from_utf8_lossy).collect::<Vec<_>>();
            // A name must not end with a slash.
            words.join(" ").trim_end_matches('/').to_owned()
        };
        self.name.clone().unwrap_or_else(words)
    }

    /// Opens a session and runs the command on schedule until an error or a termination signal.
    async fn serve(
        &self,
        context: &Context,
        timetable: &Timetable,
        signals: &mut Signals,
        has_started: &mut bool,
    ) -> Failure {
        let session = tokio::select! {
            session = self.options.open(context, &self.command) => match session {
                Ok(session) => session,
                Err(error) => return self.explain(context, error),
            },
            signal = signals.end() => return Failure::silent(exit_code_for(signal)),
        };
        if let Err(failure) = self.options.grace_period(session.remaining()) {
            super::session::close(context, session).await;
            return failure;
        }
        *has_started = true;
        let mut scheduler = Scheduler {
            context,
            session: &session,
            name: self.name(),
            timetable,
            missed: self.missed.into(),
            reporter: Reporter {
                quiet: self.options.quiet,
            },
            may_record: None,
            notice: String::new(),
        };
        let ended = loop {
            let wait = nesting::Wait {
                context,
                session: session.id(),
                wanted: Wanted::Exclusive(vec![self.name()]),
                what: format!("the lock of the cron job {:?}", self.name()),
            };
            let run = tokio::select! {
                run = scheduler.next() => run,
                failure = wait.deadlock() => break failure,
                signal = signals.end() => break Failure::silent(exit_code_for(signal)),
            };
            let run = match run {
                Ok(run) => run,
                Err(error) => break self.explain(context, error),
            };
            if let Err(failure) = self.run_once(&scheduler, run, signals).await {
                break failure;
            }
            if let Some(signal) = signals.last_termination() {
                break Failure::silent(exit_code_for(signal));
            }
        };
        let _ = tokio::time::timeout(context.flags.command_timeout, session.close()).await;
        ended
    }

    /// Names the job in a denial, also in that of its session.
    fn explain(&self, context: &Context, error: Error) -> Failure {
        let is_denied = is_denied(&error);
        let mut failure = Failure::from(error);
        if is_denied {
            let job = Resource::new(Kind::Cron, &self.name());
            failure.text = job.denial(context.client.user().unwrap_or_default());
        }
        failure
    }

    async fn run_once(
        &self,
        scheduler: &Scheduler<'_>,
        run: Claimed,
        signals: &mut Signals,
    ) -> Result<()> {
        let (session, reporter, guard) = (scheduler.session, scheduler.reporter, &run.guard);
        let time = format_time(run.time);
        reporter.report(format_args!(
            "starting the run scheduled for {time} with token {}",
            guard.token()
        ));
        let task = Task {
            command: &self.command,
            environment: vec![
                ("BATON_CRON_TIME", time.clone()),
                ("BATON_LOCK_KEY", guard.fence().key.clone()),
                ("BATON_FENCING_TOKEN", guard.token().to_string()),
                nesting::variable(guard),
            ],
            grace: self.options.grace_period(session.remaining())?,
            time_limit: None,
            foreground: self.options.foreground,
            leave: self.options.leave,
            stdin: None,
            stdout: None,
            stderr_tail: None,
            what: format!("the run scheduled for {time}"),
            kind: HoldKind::Run,
            requested: Box::pin(std::future::pending()),
        };
        let end = supervise::run(session, guard.lost(), task, reporter, signals).await;
        let failure = match &end {
            Ok(Exit::Completed(0)) => None,
            Ok(Exit::Completed(code)) => Some(format!("failed with exit code {code}")),
            Ok(Exit::Stopped(reason)) => Some(format!("was stopped: {}", describe_loss(*reason))),
            Err(failure) => Some(format!("failed: {}", failure.text)),
        };
        let finish = scheduler.finish(run, failure.as_ref().map(|it| format!("the command {it}")));
        let _ = tokio::time::timeout(scheduler.context.flags.command_timeout, finish).await;
        end?;
        let outcome = failure.as_deref().unwrap_or("finished");
        reporter.report(format_args!("the run scheduled for {time} {outcome}"));
        Ok(())
    }
}
