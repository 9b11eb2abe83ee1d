//! `batonctl shard`: runs a command for each owned shard, and manages shard groups.

mod heartbeat;
mod manage;
mod show;
mod work;

use baton_client::Code;
use baton_recipes::{Error, ShardConfig};
use clap::{Args, Subcommand};

use crate::context::Context;
use crate::error::{Failure, LOST, Result};
pub use show::{Show, list};

/// Distribute shards across workers, with one owner per shard
#[derive(Debug, Subcommand)]
#[command(after_help = "\
The cluster's leader assigns each shard of a group to one worker, and rebalances the shards as
workers join and leave.

Examples:
  batonctl shard work orders --count 64 -- ./process.sh
  batonctl shard show orders
  batonctl shard drain orders worker-3 --wait
  batonctl shard owner orders customer/42")]
pub enum Shard {
    Work(work::Work),
    Show(Show),
    /// List the shard groups
    List,
    Owner(show::Owner),
    Set(manage::Set),
    Drain(manage::Drain),
    /// Allow a drained worker to own shards again
    Undrain(manage::Worker),
    /// Delete a group that has no workers
    Delete {
        /// Name of the group
        group: String,
    },
}

impl Shard {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self {
            Self::Work(work) => work.run(context).await,
            Self::Show(show) => show.run(context).await,
            Self::List => list(context, &|_| true).await,
            Self::Owner(owner) => owner.run(context).await,
            Self::Set(set) => set.run(context).await,
            Self::Drain(drain) => drain.run(context).await,
            Self::Undrain(worker) => worker.undrain(context).await,
            Self::Delete { group } => manage::delete(context, &group).await,
        }
    }
}

/// The shards of a group.
#[derive(Args, Debug)]
struct Shards {
    /// Number of shards, which are named 0, 1 and so on
    #[arg(long, value_name = "NUMBER", conflicts_with = "names")]
    count: Option<u32>,
    /// Names of the shards, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    names: Option<Vec<String>>,
}

impl Shards {
    fn config(&self) -> ShardConfig {
        match (self.count, &self.names) {
            (Some(count), _) => ShardConfig::count(count),
            (None, Some(names)) => ShardConfig::names(names),
            (None, None) => ShardConfig::default(),
        }
    }
}

/// Converts an error, without the gRPC prefix if its message is meant for the user.
fn explain(error: Error) -> Failure {
    use Code::{FailedPrecondition, InvalidArgument, NotFound, Unimplemented};
    match error {
        Error::Client(baton_client::Error::Refused(refusal))
            if [FailedPrecondition, InvalidArgument, NotFound, Unimplemented]
                .contains(&refusal.code)
                && !refusal.message.starts_with("etcdserver: ") =>
        {
            Failure::error(refusal.message.trim_start_matches("baton: "))
        }
        Error::Replaced { .. } => Failure::new(LOST, error.to_string()),
        error => error.into(),
    }
}
