//! `batonctl shard show`, `list` and `owner`.

use baton_client::v1::ShardFailure;
use baton_recipes::{OwnershipState, SessionId, ShardGroupInfo, ShardOwner, ShardWorkerInfo};
use baton_recipes_core::wait_queue::keys;
use clap::Args;
use futures_util::{StreamExt, stream};

use super::explain;
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::go;
use crate::output::{self, Column, Value, json_line, on_one_line, table_or_columns};

/// Maximum number of concurrent reads of session labels.
const CONCURRENT_READS: usize = 16;

/// Show a group's settings, workers and recent failures
#[derive(Args, Debug)]
pub struct Show {
    /// Name of the group
    group: String,
    /// List the owner of each shard instead of the workers. JSON output always includes both
    #[arg(long)]
    owners: bool,
}

/// Show the owner of a shard, selected by application key or by name
#[derive(Args, Debug)]
#[command(after_help = "Exits with code 1 if the shard has no owner at present.")]
pub struct Owner {
    /// Name of the group
    group: String,
    /// Application key, which is hashed to a shard; the group must have numbered shards (--count)
    // Not named `key`, which is the ID of the global --key.
    #[arg(
        value_name = "KEY",
        required_unless_present = "shard",
        conflicts_with = "shard"
    )]
    application_key: Option<String>,
    /// Name of a shard, instead of a key
    #[arg(long, value_name = "NAME")]
    shard: Option<String>,
}

impl Show {
    pub fn workers_of(group: String) -> Self {
        let owners = false;
        Self { group, owners }
    }

    pub async fn run(self, context: &Context) -> Result<()> {
        let group = context.handle().shard_group(&self.group)?;
        let mut info = group.info().await.map_err(explain)?;
        if info.count > 0 {
            // Numeric order.
            info.owners.sort_by_key(|owner| owner.shard.len());
        }
        if context.output.is_json() {
            return json_line(|json| write_group(json, &self.group, &info));
        }
        if context.output.is_simple() {
            output::print(format!(
                "Shard group {}: {} shards, {} without an owner; drain timeout {}, rejoin delay {}\n",
                on_one_line(&self.group),
                info.names.len().max(info.count as usize),
                info.unowned,
                go::duration(info.drain_timeout),
                go::duration(info.rejoin_delay),
            ))?;
            if info.workers.is_empty() {
                return output::print("there are no workers\n");
            }
        }
        match self.owners {
            true => print_owners(context, &info.owners)?,
            false => print_workers(context, &info.workers).await?,
        }
        if info.failures.is_empty() || self.owners {
            return Ok(());
        }
        output::print("\n")?;
        print_failures(context, &info.failures)
    }
}

impl Owner {
    pub async fn run(self, context: &Context) -> Result<()> {
        let group = context.handle().shard_group(&self.group)?;
        let key = self.application_key.unwrap_or_default();
        let (owner, what) = match &self.shard {
            Some(shard) => (group.owner(shard).await, format!("shard {shard:?}")),
            None => (
                group.owner_of(&key).await,
                format!("the shard of key {key:?}"),
            ),
        };
        let unowned = || Failure::error(format!("{what} has no owner at present"));
        let owner = owner.map_err(explain)?.ok_or_else(unowned)?;
        match context.output.is_json() {
            true => json_line(|json| write_owner(json, &owner)),
            false => print_owners(context, &[owner]),
        }
    }
}

pub async fn list(context: &Context, is_wanted: &dyn Fn(&str) -> bool) -> Result<()> {
    let baton = context.handle();
    let mut names = baton.shard_groups().await.map_err(explain)?;
    names.retain(|name| is_wanted(name));
    if context.output.is_json() {
        return json_line(|json| json.array(&names, |json, name| json.text(name)));
    }
    if names.is_empty() && context.output.is_simple() {
        return output::print("there are no shard groups\n");
    }
    let rows = names.into_iter().map(|name| vec![name]).collect();
    table_or_columns(&context.output, &[Column::Text("GROUP")], rows)
}

/// Returns the label of a session, if it has one that the user can read.
async fn label_of(context: &Context, session: Option<SessionId>) -> Option<String> {
    let key = keys::session(session?.lease());
    let found = context.client.get(key).await.ok()?;
    Some(String::from_utf8_lossy(&found.kvs.first()?.value).into_owned())
}

async fn print_workers(context: &Context, workers: &[ShardWorkerInfo]) -> Result<()> {
    let reads: Vec<_> = workers
        .iter()
        .map(|worker| label_of(context, worker.session))
        .collect();
    let labels: Vec<_> = stream::iter(reads)
        .buffered(CONCURRENT_READS)
        .collect()
        .await;
    let columns = [
        Column::Text("WORKER"),
        Column::Text("ADDRESS"),
        Column::Number("WEIGHT"),
        Column::Number("SHARDS"),
        Column::Text("STATUS"),
        Column::Text("LABEL"),
    ];
    let row = |(worker, label): (&ShardWorkerInfo, Option<String>)| {
        let status = match (worker.is_draining, worker.session, worker.shards) {
            (true, None, 0) => "drained, not a member",
            (true, _, 0) => "drained",
            (true, ..) => "draining",
            (false, None, _) => "leaving",
            (false, Some(_), _) => "active",
        };
        vec![
            worker.id.clone(),
            or_dash(&worker.address),
            worker.weight.to_string(),
            worker.shards.to_string(),
            status.to_owned(),
            or_dash(&label.unwrap_or_default()),
        ]
    };
    let rows = workers.iter().zip(labels).map(row).collect();
    table_or_columns(&context.output, &columns, rows)
}

fn print_owners(context: &Context, owners: &[ShardOwner]) -> Result<()> {
    let columns = [
        Column::Text("SHARD"),
        Column::Text("WORKER"),
        Column::Text("ADDRESS"),
        Column::Number("TOKEN"),
        Column::Text("STATE"),
    ];
    let row = |owner: &ShardOwner| {
        vec![
            owner.shard.clone(),
            owner.worker.clone(),
            or_dash(&owner.address),
            owner.token.to_string(),
            state_name(owner.state).to_owned(),
        ]
    };
    table_or_columns(&context.output, &columns, owners.iter().map(row).collect())
}

fn print_failures(context: &Context, failures: &[ShardFailure]) -> Result<()> {
    let columns = [
        Column::Text("FAILED SHARD"),
        Column::Text("WORKER"),
        Column::Number("FAILURES"),
        Column::Text("ERROR"),
    ];
    let row = |failure: &ShardFailure| {
        vec![
            failure.shard.clone(),
            failure.worker.clone(),
            failure.count.to_string(),
            or_dash(&on_one_line(&failure.error)),
        ]
    };
    table_or_columns(
        &context.output,
        &columns,
        failures.iter().map(row).collect(),
    )
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

fn state_name(state: OwnershipState) -> &'static str {
    match state {
        OwnershipState::Owned => "owned",
        OwnershipState::Releasing => "releasing",
        OwnershipState::Revoked => "revoked",
        _ => "unknown",
    }
}

fn write_group(json: Value<'_>, name: &str, info: &ShardGroupInfo) {
    json.object(|json| {
        json.field("group").text(name);
        json.field("count").plain(info.count);
        json.field("names")
            .array(&info.names, |json, name| json.text(name));
        json.field("drain_timeout_ms")
            .plain(info.drain_timeout.as_millis());
        json.field("rejoin_delay_ms")
            .plain(info.rejoin_delay.as_millis());
        json.field("unowned").plain(info.unowned);
        json.field("workers").array(&info.workers, write_worker);
        json.field("owners").array(&info.owners, write_owner);
        json.field("failures").array(&info.failures, write_failure);
    });
}

fn write_failure(json: Value<'_>, failure: &ShardFailure) {
    json.object(|json| {
        json.field("shard").text(&failure.shard);
        json.field("worker").text(&failure.worker);
        json.field("count").plain(failure.count);
        json.field("error").text(&failure.error);
    });
}

fn write_worker(json: Value<'_>, worker: &ShardWorkerInfo) {
    json.object(|json| {
        json.field("id").text(&worker.id);
        json.field("address").text(&worker.address);
        json.field("weight").plain(worker.weight);
        json.field("shards").plain(worker.shards);
        json.field("is_member").plain(worker.session.is_some());
        json.field("draining").plain(worker.is_draining);
    });
}

fn write_owner(json: Value<'_>, owner: &ShardOwner) {
    json.object(|json| {
        json.field("shard").text(&owner.shard);
        json.field("worker").text(&owner.worker);
        json.field("address").text(&owner.address);
        json.field("token").plain(owner.token);
        json.field("session").text(&owner.session.to_string());
        json.field("state").text(state_name(owner.state));
    });
}
