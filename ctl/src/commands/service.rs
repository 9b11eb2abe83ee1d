//! `batonctl service`: service registration and discovery.

use std::ffi::OsString;
use std::time::Duration;

use baton_recipes::{Instance, InstanceChange, Status};
use clap::{Args, Subcommand};
use futures_util::FutureExt;

use super::presence::while_registered;
use super::probe;
use super::session::labeled_handle;
use super::timeout::seconds;
use crate::context::Context;
use crate::error::{Failure, NOT_ACQUIRED, Result};
use crate::output::{self, Column, Value, json_line, on_one_line, table_or_columns};
use crate::signals::{Signals, exit_code_for};
use crate::supervise::Reporter;

/// Register and discover service instances
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  batonctl service register services/mail 10.0.0.7:8080 --check-http /health -- ./mail-server
  batonctl service list services/mail
  curl \"http://$(batonctl service pick services/mail)/\"
  batonctl service drain services/mail 10.0.0.7:8080       # stop sending it new requests
  batonctl service watch services/mail")]
pub enum Service {
    Register(Box<Register>),
    /// List the instances of a service
    List {
        /// Service name
        name: String,
    },
    /// Print the address of one ready instance
    #[command(after_help = "\
Picks an instance at random, in proportion to its weight. Exits with code 75 if none is ready.")]
    Pick {
        /// Service name
        name: String,
    },
    /// List the instances of a service, then stream changes
    #[command(after_help = "\
Prints one line for each current instance, then one line whenever an instance is added, changed or
removed. With -w json, prints all instances on one line, as `service list` does, and again after
every change. A service of more than 100,000 instances cannot be watched.")]
    Watch {
        /// Service name
        name: String,
        /// With -w json, print only the changed instances and the IDs of the removed ones after the first line
        #[arg(long)]
        changes: bool,
    },
    /// Stop routing new requests to an instance without deregistering it
    #[command(after_help = "\
Clients stop sending new requests to the instance, and in-flight requests complete. The drain lasts
until --undo or until the instance deregisters, even if it has to register again in between. A
process that replaces a drained instance inherits the drain.")]
    Drain {
        /// Service name
        name: String,
        /// Address of the instance, as `service list` shows it, or its ID
        instance: String,
        /// End the drain
        #[arg(long)]
        undo: bool,
    },
}

/// Register a service instance for as long as a command runs
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl service register [options] <NAME> <ADDRESS> [-- COMMAND...]",
    after_help = "\
Without a command, the instance stays registered until batonctl is terminated.

With a command, batonctl exits with the command's exit code. On SIGINT or SIGTERM, it deregisters
the instance, waits for --shutdown-delay, and then forwards the signal.

If the cluster becomes unreachable or the instance's key is deleted, the command keeps running and
the instance is registered again. If another process registers the same ID, it replaces this
instance, which is registered again after that process deregisters.

With a health check, the instance is listed as failing until the probe first passes."
)]
pub struct Register {
    /// Service name
    name: String,
    /// Address of the instance, such as 10.0.0.7:8080, in any format that its clients understand
    address: String,
    /// Command that serves the address
    #[arg(last = true, hide = true)]
    command: Vec<OsString>,
    /// ID of the instance, which replaces any other instance with this ID [default: the address]
    #[arg(long)]
    id: Option<String>,
    /// Load-balancing weight relative to other instances; 0 receives no requests
    #[arg(long, default_value_t = 1)]
    weight: u32,
    /// Metadata to publish with the instance (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    metadata: Vec<(String, String)>,
    /// Lease TTL, which is how long a crashed instance stays registered: seconds, or a duration such as 1m30s. The server
    /// enforces a minimum (2s by default)
    #[arg(long, default_value = "10", value_name = "TIME", value_parser = seconds)]
    ttl: Duration,
    /// Delay between deregistering the instance and forwarding the signal to the command, so that clients see the
    /// change. A second signal ends the delay
    #[arg(long, default_value = "1s", value_name = "TIME", value_parser = seconds)]
    shutdown_delay: Duration,
    /// Print only errors, warnings and changes of state
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    check: probe::Options,
}

fn pair(text: &str) -> std::result::Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".to_owned()),
    }
}

impl Service {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self {
            Self::Register(register) => register.run(context).await,
            Self::List { name } => list(context, &name).await,
            Self::Pick { name } => {
                let instances = context.handle().service(&name)?.instances().await?;
                let instance = instances.pick().ok_or_else(|| {
                    Failure::new(
                        NOT_ACQUIRED,
                        format!("service {name:?} has no ready instance"),
                    )
                })?;
                output::print_data(format!("{}\n", instance.address))
            }
            Self::Watch { name, changes } => watch(context, &name, changes).await,
            Self::Drain {
                name,
                instance,
                undo,
            } => drain(context, &name, &instance, undo).await,
        }
    }
}

impl Register {
    async fn run(self, context: &Context) -> Result<()> {
        let reporter = Reporter { quiet: self.quiet };
        let mut instance = Instance::new(&self.address).weight(self.weight);
        instance.id = self.id.unwrap_or(instance.id);
        instance.metadata.extend(self.metadata);
        let baton = labeled_handle(context, &self.command);
        let service = baton.service(&self.name)?.ttl(self.ttl);
        let check = self.check.health_check(&self.address)?;
        let registering = async {
            let registration = match check {
                Some(check) => service.register_with_check(instance, check).await?,
                None => service.register(instance).await?,
            };
            reporter.report(format_args!(
                "registered {:?} as an instance of {:?}",
                self.address, self.name
            ));
            Ok(registration.deregister().boxed_local())
        };
        while_registered(context, &self.command, self.shutdown_delay, registering).await
    }
}

/// Drains or undrains every instance with the address `wanted`, or else the instance with that ID.
async fn drain(context: &Context, name: &str, wanted: &str, undo: bool) -> Result<()> {
    let service = context.handle().service(name)?;
    let all = service.list().await?;
    let is_shown = |it: &&Instance| it.address == wanted || on_one_line(&it.address) == wanted;
    let mut found: Vec<_> = all.iter().filter(is_shown).collect();
    if found.is_empty() {
        found.extend(all.iter().filter(|it| it.id == wanted));
    }
    let mut ids = Vec::new();
    for instance in found {
        let exists = match (undo, instance.status) {
            (false, _) => service.set_status(&instance.id, Status::Draining).await?,
            (true, Status::Draining) => service.set_status(&instance.id, Status::Ready).await?,
            (true, _) => true,
        };
        ids.extend(exists.then_some(&instance.id));
    }
    if ids.is_empty() {
        return Err(Failure::error(format!(
            "service {name:?} has no instance {wanted:?}: list the instances with batonctl service list {}",
            output::word(name)
        )));
    }
    let is_failing = |it: &Instance| ids.contains(&&it.id) && it.status == Status::Failing;
    let outcome = match undo {
        false => "is draining and receives no new requests",
        true if service.list().await?.iter().any(is_failing) => {
            "is no longer drained, but is still failing"
        }
        true => "is no longer drained and receives requests again",
    };
    output::print_line(format!("{wanted} {outcome}"))
}

async fn list(context: &Context, name: &str) -> Result<()> {
    let instances = context.handle().service(name)?.list().await?;
    if context.output.is_json() {
        return print_json(name, &instances);
    }
    if instances.is_empty() && context.output.is_simple() {
        return output::print(format!("No instances of {name:?}\n"));
    }
    let columns = [
        Column::Text("ADDRESS"),
        Column::Text("STATUS"),
        Column::Number("WEIGHT"),
        Column::Text("METADATA"),
    ];
    let rows = instances.into_iter().map(|instance| {
        let metadata = instance
            .metadata
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        vec![
            instance.address.clone(),
            instance.status.to_string(),
            instance.weight.to_string(),
            metadata.collect::<Vec<_>>().join(" "),
        ]
    });
    table_or_columns(&context.output, &columns, rows.collect())
}

fn write_instance(json: Value<'_>, instance: &Instance) {
    json.object(|json| {
        json.field("id").text(&instance.id);
        json.field("address").text(&instance.address);
        json.field("status").text(&instance.status.to_string());
        json.field("weight").plain(instance.weight);
        json.field("metadata").object(|json| {
            for (name, value) in &instance.metadata {
                json.field(name).text(value);
            }
        });
    });
}

fn print_json(name: &str, instances: &[Instance]) -> Result<()> {
    json_line(|json| {
        json.object(|json| {
            json.field("name").text(name);
            json.field("instances").array(instances, write_instance);
        });
    })
}

fn print_json_changes(name: &str, is_snapshot: bool, changes: Vec<InstanceChange>) -> Result<()> {
    let (mut instances, mut removed) = (Vec::new(), Vec::new());
    for change in changes {
        match change.now {
            Some(now) => instances.push(now),
            None => removed.extend(change.before.map(|before| before.id)),
        }
    }
    json_line(|json| {
        json.object(|json| {
            json.field("name").text(name);
            json.field("snapshot").plain(is_snapshot);
            json.field("instances").array(&instances, write_instance);
            json.field("removed")
                .array(&removed, |json, id| json.text(id));
        });
    })
}

fn print_changes(changes: &[InstanceChange]) -> Result<()> {
    let now = changes.iter().filter_map(|change| change.now.as_ref());
    let now = now.map(|it| (it.status.to_string(), &it.address));
    let gone = changes.iter().filter_map(|change| {
        let address = &change.before.as_ref()?.address;
        let stays = change.now.as_ref().is_some_and(|it| it.address == *address);
        (!stays).then(|| ("gone".to_owned(), address))
    });
    // Removals first: another instance may have taken over the address.
    let lines = gone.chain(now);
    let lines = lines.map(|(what, address)| format!("{what} {}\n", on_one_line(address)));
    output::print(lines.collect::<String>())
}

async fn watch(context: &Context, name: &str, changes_only: bool) -> Result<()> {
    let mut signals = Signals::for_ignored_terminations()?;
    let service = context.handle().service(name)?;
    let watching = async {
        if context.output.is_json() && !changes_only {
            let mut instances = service.instances().await?;
            loop {
                print_json(name, &instances.all())?;
                instances.changed().await;
            }
        }
        let mut subscription = service.changes().await?;
        let mut is_snapshot = true;
        loop {
            let changes = subscription.next().await;
            match context.output.is_json() {
                true => print_json_changes(name, std::mem::take(&mut is_snapshot), changes)?,
                false => print_changes(&changes)?,
            }
        }
    };
    tokio::select! {
        failed = watching => failed,
        signal = signals.end() => Err(Failure::silent(exit_code_for(signal))),
    }
}
