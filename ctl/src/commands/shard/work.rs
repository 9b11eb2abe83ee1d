//! `batonctl shard work`: a long-running worker that runs a command for each shard that it owns.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use baton_recipes::{Shard, anyhow};
use baton_recipes_core::session::margin;
use clap::Args;

use super::heartbeat::{HeartbeatFile, POLL_INTERVAL};
use super::{Shards, explain};
use crate::commands::script::check_executable;
use crate::commands::session::Options;
use crate::commands::terminations::Terminations;
use crate::commands::timeout::{positive, seconds};
use crate::context::Context;
use crate::error::Result;
use crate::signals::Signals;
use crate::supervise::{self, Exit, KILL_MARGIN, Reporter, Task, describe_loss};
use crate::supervisor::HoldKind;

/// Run a command for each shard that this worker owns, until stopped
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl shard work [options] <GROUP> -- <COMMAND...>",
    after_help = "\
--count or --names creates the group if it does not exist. Use `shard set` to change a group.

When a shard has to move, its command gets SIGTERM, and SIGKILL after the group's drain timeout.
The next owner starts once the command has exited. If the cluster is unreachable, the commands are
stopped before their shards can be lost. If a command exits on its own, its shard moves to another
worker, or is restarted after a backoff if there is none.

On SIGTERM or SIGINT, the worker hands off all its shards and exits with code 0. After a second
signal, the commands have only --grace left. The worker rejoins after a cluster outage,
and exits with code 76 if another worker joins with the same --id.

Environment of the command:
  BATON_SHARD           Name of the shard
  BATON_SHARD_GROUP     Name of the group
  BATON_FENCING_TOKEN   Greater than the token of every earlier owner of the shard
  BATON_LOCK_NAME       Lock of the shard, for `batonctl guard`
  BATON_LOCK_KEY        Lets `batonctl put --fence` write only while this worker owns the shard
  BATON_HEARTBEAT_FILE  With --stall-timeout, the file that the command must touch"
)]
pub struct Work {
    /// Name of the group
    group: String,
    /// Command to run for each shard
    #[arg(last = true, hide = true, required = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    shards: Shards,
    /// Stable worker ID; a worker that restarts within the group's rejoin delay gets its shards back [default: random]
    #[arg(long)]
    id: Option<String>,
    /// Address at which routers reach this worker
    #[arg(long)]
    address: Option<String>,
    /// Weight that determines this worker's share of the shards, relative to the other workers
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    weight: u32,
    /// Lease TTL, after which the shards of a dead worker move: seconds, or a duration such as 1m30s
    #[arg(long, default_value = "10", value_name = "TIME", value_parser = positive)]
    ttl: Duration,
    /// Time between SIGTERM and SIGKILL when a shard is about to be lost [default: a quarter of the TTL, at most 5s]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    grace: Option<Duration>,
    /// Kill a command that does not touch $BATON_HEARTBEAT_FILE for this long, and give up its shard
    #[arg(long, value_name = "TIME", value_parser = positive)]
    stall_timeout: Option<Duration>,
    /// Label that identifies this worker's session to other clients [default: user, host, PID and command]
    #[arg(long)]
    label: Option<String>,
    /// Print errors only
    #[arg(short, long)]
    quiet: bool,
}

/// The command that runs for each shard.
struct ShardCommand {
    words: Vec<OsString>,
    group: String,
    grace: Duration,
    has_stall_timeout: bool,
    reporter: Reporter,
    terminations: Terminations,
}

impl Work {
    pub async fn run(self, context: &Context) -> Result<()> {
        check_executable(&self.command[0])?;
        let options = Options {
            ttl: self.ttl,
            timeout: None,
            grace: self.grace,
            label: self.label,
            foreground: false,
            leave: false,
            quiet: self.quiet,
        };
        // The server rounds a shorter TTL up.
        let ttl = self.ttl.max(Duration::from_secs(1));
        let grace = options.grace_period(ttl - margin(ttl))?;
        let baton = options.builder(context, &self.command).build();
        let group = baton.shard_group(&self.group)?;
        // The worker would wait for the cluster forever, even with a mistyped endpoint.
        group.create(self.shards.config()).await.map_err(explain)?;
        let mut worker = group
            .worker()
            .create(self.shards.config())
            .address(self.address.unwrap_or_default())
            .weight(self.weight)
            .stop_timeout(KILL_MARGIN);
        if let Some(id) = self.id {
            worker = worker.id(id);
        }
        if let Some(timeout) = self.stall_timeout {
            // A touch is noticed up to one interval late.
            worker = worker.stall_timeout(timeout.saturating_add(POLL_INTERVAL));
        }
        let reporter = Reporter { quiet: self.quiet };
        let terminations = Terminations::count(Signals::new(true)?);
        reporter.report(format_args!("joining shard group {:?}", self.group));
        let command = Arc::new(ShardCommand {
            words: self.command,
            group: self.group,
            grace,
            has_stall_timeout: self.stall_timeout.is_some(),
            reporter,
            terminations: terminations.clone(),
        });
        let shutdown = async move {
            terminations.reach(1).await;
            reporter.report("shutting down: handing off all shards");
        };
        let handler = async move |shard| command.run(shard).await.map_err(anyhow::Error::msg);
        worker.until(shutdown).work(handler).await.map_err(explain)
    }
}

impl ShardCommand {
    /// Runs the command until it exits. The error describes an exit that was not asked for.
    async fn run(&self, shard: Shard) -> std::result::Result<(), String> {
        let (fence, reporter) = (shard.fence(), self.reporter);
        let what = format!("shard {:?}", shard.id());
        reporter.report(format_args!("acquired {what} with token {}", fence.token));
        let heartbeat = self
            .has_stall_timeout
            .then(HeartbeatFile::create)
            .transpose();
        let heartbeat =
            heartbeat.map_err(|error| format!("cannot create the heartbeat file: {error}"))?;
        let mut task = Task {
            command: &self.words,
            environment: vec![
                ("BATON_SHARD", shard.id().to_owned()),
                ("BATON_SHARD_GROUP", self.group.clone()),
                ("BATON_FENCING_TOKEN", fence.token.to_string()),
                ("BATON_LOCK_NAME", fence.name.clone()),
                ("BATON_LOCK_KEY", fence.key.clone()),
            ],
            grace: self.grace,
            time_limit: None,
            foreground: false,
            leave: false,
            stdin: None,
            stdout: None,
            stderr_tail: None,
            what: what.clone(),
            kind: HoldKind::Shard,
            requested: Box::pin(self.terminations.reach(2)),
        };
        if let Some(file) = &heartbeat {
            let path = file.path.to_string_lossy().into_owned();
            task.environment.push(("BATON_HEARTBEAT_FILE", path));
        }
        let (state, lost, handoff) = (shard.state(), shard.lost(), shard.stopping());
        let mut signals = Signals::none();
        let exit = supervise::run_until(state, lost, handoff, task, reporter, &mut signals);
        let exit = match &heartbeat {
            Some(file) => tokio::select! {
                biased;
                exit = exit => exit,
                never = file.forward(&shard) => match never {},
            },
            None => exit.await,
        };
        let exit = exit.map_err(|failure| failure.text)?;
        match exit {
            // The worker reports the loss.
            _ if !shard.is_held() => Ok(()),
            // A service manager may signal the commands together with the worker.
            _ if shard.check().is_err() || self.terminations.has_begun() => {
                reporter.report(format_args!("handing off {what}"));
                shard.stopping().await;
                Ok(())
            }
            Exit::Completed(code) => Err(format!("the command ended with exit code {code}")),
            Exit::Stopped(reason) => Err(format!(
                "the command was stopped: {}",
                describe_loss(reason)
            )),
        }
    }
}
