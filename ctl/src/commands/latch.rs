//! `batonctl latch`: countdown latches.

use std::time::Duration;

use baton_client::Get;
use baton_proto::v1::ResetLatchRequest;
use baton_recipes::CountdownLatch;
use baton_recipes_core::latch;
use clap::{Args, Subcommand};

use super::timeout::{Timeout, seconds};
use crate::context::Context;
use crate::error::{Failure, NOT_ACQUIRED, Result};
use crate::output::{self, json_line};

/// Wait until a number of participants have arrived (countdown latch)
#[derive(Debug, Subcommand)]
#[command(after_help = "\
A latch counts distinct participant names, so `latch arrive` is idempotent. Once open, a latch stays
open until it is reset. All callers must pass the same --count.

Example:
  batonctl latch wait import-42 --count=3 && ./publish
  batonctl latch arrive import-42 part-1 --count=3          # when the first part is done")]
pub enum Latch {
    /// Record a participant's arrival and print how many are still missing
    Arrive {
        #[command(flatten)]
        which: LatchArgs,
        /// Participant name
        who: String,
    },
    /// Wait until all participants have arrived
    Wait {
        #[command(flatten)]
        which: LatchArgs,
        /// Give up after this long and exit with code 75; 0 does not wait
        #[arg(long, value_name = "TIME", value_parser = seconds)]
        timeout: Option<Duration>,
    },
    /// Show how many participants are still missing
    Status {
        #[command(flatten)]
        which: LatchArgs,
    },
    /// Clear all arrivals so that the latch can be reused
    Reset {
        /// Latch name
        name: String,
    },
}

#[derive(Args, Debug)]
pub struct LatchArgs {
    /// Latch name
    name: String,
    /// Number of participants required to open the latch
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,
}

impl LatchArgs {
    fn latch(&self, context: &Context) -> Result<CountdownLatch> {
        Ok(context.handle().countdown_latch(&self.name, self.count)?)
    }

    fn show(&self, context: &Context, missing: u32) -> Result<()> {
        if context.output.is_json() {
            return json_line(|json| {
                json.object(|json| {
                    json.field("name").text(&self.name);
                    json.field("count").plain(self.count);
                    json.field("missing").plain(missing);
                });
            });
        }
        output::print_line(match missing {
            0 => format!("Latch {} is open", self.name),
            missing => format!("Latch {} waits for {missing} more", self.name),
        })
    }
}

/// Shows a latch like `latch status`, with the count that its first arrival has stored.
pub async fn describe(context: &Context, name: String) -> Result<()> {
    let key = Get::key(latch::Latch(&name).count_key());
    let stored = context.client.get(key).await?.kvs.pop();
    if let Some(count) = stored.and_then(|it| str::from_utf8(&it.value).ok()?.parse().ok()) {
        let which = LatchArgs { name, count };
        return Latch::Status { which }.run(context).await;
    }
    match context.output.is_json() {
        true => json_line(|json| json.object(|json| json.field("name").text(&name))),
        false => output::print_line(format!("Latch {name} has no arrivals")),
    }
}

impl Latch {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self {
            Self::Arrive { which, who } => {
                let missing = which.latch(context)?.arrive(&who).await?;
                which.show(context, missing)
            }
            Self::Wait { which, timeout } if timeout == Some(Duration::ZERO) => {
                match which.latch(context)?.missing().await? {
                    0 => Ok(()),
                    missing => Err(Failure::new(
                        NOT_ACQUIRED,
                        format!("latch {:?} is waiting for {missing} more", which.name),
                    )),
                }
            }
            Self::Wait { which, timeout } => {
                let latch = which.latch(context)?;
                let failed = format!("latch {:?} was not opened", which.name);
                Timeout::start(timeout)
                    .wait(context, latch.wait(), &failed)
                    .await
            }
            Self::Status { which } => {
                let missing = which.latch(context)?.missing().await?;
                which.show(context, missing)
            }
            Self::Reset { name } => {
                // Resetting also deletes the stored count, so any count works here.
                let latch = context.handle().countdown_latch(&name, 1)?;
                let request = ResetLatchRequest {
                    latch: name.clone(),
                };
                let reset = context.administer(async |it| it.reset_latch(request).await);
                if reset.await?.is_none() {
                    latch.reset().await?;
                }
                output::print_line(format!("Latch {name} is reset"))
            }
        }
    }
}
