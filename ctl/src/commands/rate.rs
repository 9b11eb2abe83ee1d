//! `batonctl rate`: runs a command under a cluster-wide rate limit.

use std::ffi::OsString;
use std::time::Duration;

use baton_recipes::{Error, RateLimiter};
use clap::Args;

use super::timeout::seconds;
use crate::context::Context;
use crate::error::{Failure, NOT_ACQUIRED, Result};
use crate::go;
use crate::output::flush_stderr;
use crate::signals::{Signals, exit_code_for};
use crate::supervisor::exec_program;

/// Longest delay of the exit for refunding permits.
const REFUND_TIMEOUT: Duration = Duration::from_secs(1);

/// Run a command under a cluster-wide rate limit
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl rate [options] <NAME> --limit=<NUMBER> [-- COMMAND...]",
    after_help = "\
Waits for a permit, then executes the command in place of batonctl. Without a command, exits as soon
as it has the permit. All callers must use the same --limit, --per and --burst. A caller that times
out or is interrupted consumes no permit.

Examples:
  batonctl rate sms --limit=100 -- ./send-text 42           # 100 per second across all machines
  batonctl rate reports --limit=10 --per=1h --burst=1 -- ./report.sh
  while read -r number; do batonctl rate sms --limit=100 && text \"$number\"; done < numbers"
)]
pub struct Rate {
    /// Rate limiter name
    name: String,
    /// Command to run
    #[arg(last = true, hide = true)]
    command: Vec<OsString>,
    /// Number of permits per period
    #[arg(long, value_name = "NUMBER")]
    limit: u32,
    /// Length of the period: seconds, or a duration such as 1m30s
    #[arg(long, default_value = "1", value_name = "TIME", value_parser = seconds)]
    per: Duration,
    /// Maximum number of permits that accumulate while idle [default: --limit]
    #[arg(long, value_name = "NUMBER")]
    burst: Option<u32>,
    /// Number of permits to acquire
    #[arg(long, default_value_t = 1, value_name = "NUMBER")]
    permits: u32,
    /// Exit with code 75 instead of waiting if no permit is available
    #[arg(long = "try", conflicts_with_all = ["permits", "timeout"])]
    only_try: bool,
    /// Exit with code 75 if the permits cannot be acquired within this time; 0 does not wait
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    timeout: Option<Duration>,
}

impl Rate {
    pub async fn run(self, context: &Context) -> Result<()> {
        let mut limiter = context
            .handle()
            .rate_limiter(&self.name, self.limit, self.per)?;
        if let Some(burst) = self.burst {
            limiter = limiter.burst(burst);
        }
        let acquired = tokio::select! {
            biased;
            failure = self.interrupted() => Err(failure),
            acquired = self.acquire(&limiter) => acquired,
        };
        let _ = tokio::time::timeout(REFUND_TIMEOUT, limiter.flush()).await;
        acquired?;
        let Some((program, arguments)) = self.command.split_first() else {
            return Ok(());
        };
        flush_stderr();
        Err(Failure::silent(exec_program(program, arguments)))
    }

    async fn acquire(&self, limiter: &RateLimiter) -> Result<()> {
        let refused = |why: &str| {
            let text = format!("rate limiter {:?} {why}", self.name);
            Err(Failure::new(NOT_ACQUIRED, text))
        };
        match self.timeout {
            None if self.only_try => match limiter.try_acquire().await? {
                true => Ok(()),
                false => refused("has no permit available"),
            },
            None => Ok(limiter.acquire_many(self.permits).await?),
            Some(timeout) => match limiter.acquire_timeout(self.permits, timeout).await {
                Err(Error::TimedOut { .. }) => refused(&format!(
                    "granted no permit within {}",
                    go::duration(timeout)
                )),
                // Scripts rely on one exit code for every timeout, so only the message differs.
                Err(Error::Client(error @ baton_client::Error::Unavailable { .. })) => {
                    let what = format!(
                        "rate limiter {:?} granted no permit, because the cluster is unavailable",
                        self.name
                    );
                    Err(Failure::from(error).about(&what).with_code(NOT_ACQUIRED))
                }
                acquired => Ok(acquired?),
            },
        }
    }

    /// Resolves on a termination signal, if the wait may have permits to refund.
    async fn interrupted(&self) -> Failure {
        // A single permit is not reserved in advance, so the default action can stay. Unlike an exit code, it ends a shell loop.
        if self.permits <= 1 {
            return std::future::pending().await;
        }
        match Signals::new(!self.command.is_empty()) {
            Ok(mut signals) => Failure::silent(exit_code_for(signals.end().await)),
            Err(error) => error.into(),
        }
    }
}
