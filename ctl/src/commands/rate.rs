//! `batonctl rate`: runs a command under a cluster-wide rate limit.

use std::ffi::OsString;
use std::time::Duration;

use baton_recipes::RateLimiter;
use clap::Args;

use super::timeout::{seconds, within};
use crate::context::Context;
use crate::error::{Failure, NOT_OBTAINED, Result};
use crate::output::flush_stderr;
use crate::supervisor::exec_program;

/// Run a command under a cluster-wide rate limit
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl rate [options] <NAME> --limit=<NUMBER> [-- COMMAND...]",
    after_help = "\
Waits for a permit, then executes the command in place of batonctl. Without a command, exits as soon
as it has the permit. All callers must use the same --limit, --per and --burst.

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
    /// Give up after this long and exit with code 75
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    timeout: Option<Duration>,
}

impl Rate {
    pub async fn run(self, context: &Context) -> Result<()> {
        let mut limiter = RateLimiter::new(&context.client, &self.name, self.limit, self.per)?;
        if let Some(burst) = self.burst {
            limiter = limiter.burst(burst);
        }
        if self.only_try {
            if !limiter.try_acquire().await? {
                return Err(Failure::new(
                    NOT_OBTAINED,
                    format!("rate limiter {:?} has no permit available", self.name),
                ));
            }
        } else {
            let failed = format!("rate limiter {:?} granted no permit", self.name);
            within(self.timeout, limiter.acquire_many(self.permits), &failed).await?;
        }
        let Some((program, arguments)) = self.command.split_first() else {
            return Ok(());
        };
        flush_stderr();
        Err(Failure::silent(exec_program(program, arguments)))
    }
}
