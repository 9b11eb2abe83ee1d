//! `batonctl shard set`, `drain`, `undrain` and `delete`.

use std::time::Duration;

use baton_client::Code;
use baton_recipes::{Error, ShardGroup};
use clap::Args;

use super::{Shards, explain};
use crate::commands::timeout::{Timeout, seconds};
use crate::context::Context;
use crate::error::Result;
use crate::output::{self, Object, json_line};

/// Create a group, or change the given settings
#[derive(Args, Debug)]
pub struct Set {
    /// Name of the group
    group: String,
    #[command(flatten)]
    shards: Shards,
    /// How long an owner may keep a shard after a handoff is requested [default for a new group: 30s]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    drain_timeout: Option<Duration>,
    /// How long the shards of a departed worker stay reserved for a worker with the same --id [default for a new group: 0]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    rejoin_delay: Option<Duration>,
}

#[derive(Args, Debug)]
pub struct Worker {
    /// Name of the group
    group: String,
    /// ID of the worker
    worker: String,
}

/// Move a worker's shards to other workers, and assign it no new shards, even after it restarts
#[derive(Args, Debug)]
pub struct Drain {
    #[command(flatten)]
    target: Worker,
    /// Wait until the worker owns no shard
    #[arg(long)]
    wait: bool,
    /// Give up waiting after this long and exit with code 75; the drain continues
    #[arg(long, value_name = "TIME", value_parser = seconds, requires = "wait")]
    timeout: Option<Duration>,
}

impl Set {
    pub async fn run(self, context: &Context) -> Result<()> {
        let mut config = self.shards.config();
        if let Some(timeout) = self.drain_timeout {
            config = config.drain_timeout(timeout);
        }
        if let Some(delay) = self.rejoin_delay {
            config = config.rejoin_delay(delay);
        }
        let group = context.handle().shard_group(&self.group)?;
        let changed = group.configure(config).await.map_err(explain)?;
        let result = if changed { "updated" } else { "unchanged" };
        let text = format!("Shard group {} {result}", self.group);
        print_result(context, &self.group, &text, |json| {
            json.field("changed").plain(changed);
        })
    }
}

impl Drain {
    pub async fn run(self, context: &Context) -> Result<()> {
        let Worker { group, worker } = &self.target;
        let group = context.handle().shard_group(group)?;
        let is_member = group.drain(worker).await.map_err(explain)?;
        if self.wait {
            let failed = format!("worker {worker:?} did not hand off its shards");
            Timeout::start(self.timeout)
                .wait(context, handed_off(&group, worker), &failed)
                .await?;
        }
        let state = if self.wait { "drained" } else { "draining" };
        self.target.print(context, true, state, is_member)
    }
}

async fn handed_off(group: &ShardGroup, worker: &str) -> Result<()> {
    let mut router = group.watch().await.map_err(explain)?;
    while router.owners().iter().any(|owner| owner.worker == worker) {
        router.changed().await;
    }
    Ok(())
}

impl Worker {
    pub async fn undrain(self, context: &Context) -> Result<()> {
        let group = context.handle().shard_group(&self.group)?;
        let is_member = group.undrain(&self.worker).await.map_err(explain)?;
        self.print(context, false, "no longer drained", is_member)
    }

    fn print(&self, context: &Context, draining: bool, state: &str, is_member: bool) -> Result<()> {
        let Self { group, worker } = self;
        let note = match is_member {
            true => "",
            false => " (no worker with this ID is currently in the group)",
        };
        let text = format!("Worker {worker} of shard group {group} is {state}{note}");
        print_result(context, group, &text, |json| {
            json.field("worker").text(worker);
            json.field("draining").plain(draining);
            json.field("is_member").plain(is_member);
        })
    }
}

pub async fn delete(context: &Context, name: &str) -> Result<()> {
    let group = context.handle().shard_group(name)?;
    // The delete is idempotent, and its response does not say whether the group existed. This read only selects the message.
    let is_missing = match group.info().await {
        Ok(_) => false,
        Err(Error::Client(baton_client::Error::Refused(refusal))) => refusal.code == Code::NotFound,
        Err(error) => return Err(explain(error)),
    };
    group.delete().await.map_err(explain)?;
    let text = match is_missing {
        true => format!("Shard group {name} does not exist"),
        false => format!("Shard group {name} deleted"),
    };
    print_result(context, name, &text, |_| {})
}

/// Prints `text`, or a JSON object with the group's name and `fields`.
fn print_result(
    context: &Context,
    group: &str,
    text: &str,
    fields: impl FnOnce(&mut Object<'_>),
) -> Result<()> {
    if !context.output.is_json() {
        return output::print_line(text);
    }
    json_line(|json| {
        json.object(|json| {
            json.field("group").text(group);
            fields(json);
        });
    })
}
