//! `batonctl barrier`: closes, opens and waits at barriers.

use std::time::Duration;

use clap::Subcommand;

use super::timeout::{Timeout, seconds};
use crate::context::Context;
use crate::error::{Failure, NOT_ACQUIRED, Result};
use crate::output;

/// Block processes at a barrier until it is opened
#[derive(Debug, Subcommand)]
#[command(after_help = "\
A barrier starts out open. Any client can close or open it, and it stays closed even if the client
that closed it exits.

Example:
  batonctl barrier close migrated
  batonctl barrier wait migrated && ./start-server      # on each server
  batonctl barrier open migrated                        # after the migration")]
pub enum Barrier {
    /// Close a barrier, so that `barrier wait` blocks
    Close {
        /// Barrier name, which is also its key
        name: String,
    },
    /// Open a barrier and release all waiters
    Open {
        /// Barrier name, which is also its key
        name: String,
    },
    /// Wait until a barrier is open
    Wait {
        /// Barrier name, which is also its key
        name: String,
        /// Give up after this long and exit with code 75; 0 does not wait
        #[arg(long, value_name = "TIME", value_parser = seconds)]
        timeout: Option<Duration>,
    },
    /// Show whether a barrier is open or closed
    Status {
        /// Barrier name, which is also its key
        name: String,
    },
}

impl Barrier {
    pub async fn run(self, context: &Context) -> Result<()> {
        let gate = |name: &str| context.handle().barrier(name).map_err(Failure::from);
        match self {
            Self::Close { name } => {
                gate(&name)?.close().await?;
                output::print_line(format!("Barrier {name} closed"))
            }
            Self::Open { name } => {
                gate(&name)?.open().await?;
                output::print_line(format!("Barrier {name} opened"))
            }
            Self::Wait { name, timeout } if timeout == Some(Duration::ZERO) => {
                match gate(&name)?.is_closed().await? {
                    true => Err(Failure::new(
                        NOT_ACQUIRED,
                        format!("barrier {name:?} is closed"),
                    )),
                    false => Ok(()),
                }
            }
            Self::Wait { name, timeout } => {
                let failed = format!("barrier {name:?} was not opened");
                Timeout::start(timeout)
                    .wait(context, gate(&name)?.wait(), &failed)
                    .await?;
                Ok(())
            }
            Self::Status { name } => {
                let closed = gate(&name)?.is_closed().await?;
                let word = if closed { "closed" } else { "open" };
                output::print_line(format!("Barrier {name} is {word}"))
            }
        }
    }
}
