//! `batonctl defrag`, `move-leader` and `downgrade`.

use std::ffi::OsString;

use baton_proto::etcdserverpb as pb;
use clap::{Args, Subcommand};
use pb::downgrade_request::DowngradeAction;
use tokio::time::Instant;

use super::{endpoint, text};
use crate::context::Context;
use crate::error::{ERROR, Failure, Result};
use crate::go;
use crate::output::{self, Reply, print_stderr};
use crate::progress::waiting;

/// Defragment the store, returning unused space to the file system
#[derive(Args, Debug)]
pub struct Defrag {
    /// Defragment every cluster member, not just --endpoints
    #[arg(long)]
    cluster: bool,
}

impl Defrag {
    pub async fn run(self, context: &Context) -> Result<()> {
        let mut failed = false;
        for member in endpoint::endpoints(context, self.cluster).await? {
            let client = context.client.at(&member)?;
            let started = Instant::now();
            let what = format!("defragmenting {member}");
            let done = waiting(&what, client.defragment()).await;
            let took = go::duration(started.elapsed());
            match done {
                Ok(_) => output::print(format!(
                    "Finished defragmenting etcd member[{member}]. took {took}\n"
                ))?,
                Err(error) => {
                    failed = true;
                    let what = format!("Failed to defragment etcd member[{member}]. took {took}.");
                    print_stderr(Failure::from(error).about(&what).text);
                }
            }
        }
        if failed {
            return Err(Failure::silent(ERROR));
        }
        Ok(())
    }
}

/// Transfer Raft leadership to another member
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl move-leader <MEMBER_ID>",
    after_help = "\
--endpoints must include the current leader. The error `bad leader transferee` means that the
leader did not change, because the target is unknown, is a learner, is unreachable or is too far
behind. The leader's server log gives the reason.

Example:
  batonctl --endpoints=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379 move-leader 8e9e05c52164694d"
)]
pub struct MoveLeader {
    #[arg(hide = true)]
    arguments: Vec<OsString>,
}

impl MoveLeader {
    pub async fn run(self, context: &Context) -> Result<()> {
        let [target] = &self.arguments[..] else {
            return Err(Failure::arguments("move-leader command needs 1 argument"));
        };
        let target_id = go::parse_uint(text(target)?, 16).map_err(Failure::arguments)?;
        let endpoints = context.client.endpoints();
        for endpoint in &endpoints {
            let client = context.client.at(endpoint)?;
            let status = client.status().await?;
            let leader = status.leader;
            if status.header.unwrap_or_default().member_id != leader {
                continue;
            }
            let response = client.move_leader(target_id).await?;
            let text = format!("Leadership transferred from {leader:x} to {target_id:x}");
            let header = response.header.as_ref();
            return context.output.print(&Reply::Done(header, text));
        }
        Err(Failure::arguments(format!(
            "no leader endpoint given at [{}]",
            endpoints.join(" ")
        )))
    }
}

/// Manage an etcd version downgrade (Baton needs no preparation to downgrade)
#[derive(Debug, Subcommand)]
pub enum Downgrade {
    /// Check whether the cluster can be downgraded to a version
    #[command(override_usage = "batonctl downgrade validate <TARGET_VERSION>")]
    Validate {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Start a downgrade to a version
    #[command(override_usage = "batonctl downgrade enable <TARGET_VERSION>")]
    Enable {
        #[arg(hide = true)]
        arguments: Vec<OsString>,
    },
    /// Cancel a downgrade in progress
    Cancel,
}

impl Downgrade {
    pub async fn run(self, context: &Context) -> Result<()> {
        let (step, action, version) = match &self {
            Self::Validate { arguments } => {
                ("validate", DowngradeAction::Validate, target(arguments)?)
            }
            Self::Enable { arguments } => ("enable", DowngradeAction::Enable, target(arguments)?),
            Self::Cancel => ("cancel", DowngradeAction::Cancel, String::new()),
        };
        let response = context.client.downgrade(action, version).await?;
        context.output.print(&Reply::Downgrade(step, &response))
    }
}

fn target(arguments: &[OsString]) -> Result<String> {
    match arguments {
        [] => Err(Failure::arguments("TARGET_VERSION not provided")),
        [version] if version.is_empty() => Err(Failure::arguments("target version not provided")),
        [version] => Ok(text(version)?.to_owned()),
        _ => Err(Failure::arguments("too many arguments")),
    }
}
