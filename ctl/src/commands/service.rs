//! `batonctl service`: service registration and discovery.

use std::ffi::OsString;
use std::time::Duration;

use baton_recipes::{Instance, Registration, Service as Named, Status};
use clap::{Args, Subcommand};

use super::presence::{DEREGISTRATION_TIMEOUT, while_registered};
use super::timeout::seconds;
use crate::context::Context;
use crate::error::{Failure, NOT_OBTAINED, Result};
use crate::output::{self, Column, json_line, on_one_line, table_or_columns};
use crate::signals::{Signals, exit_code_for};
use crate::supervise::Reporter;

/// Register and discover service instances
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  batonctl service register services/mail 10.0.0.7:8080 -- ./mail-server
  batonctl service list services/mail
  curl \"http://$(batonctl service pick services/mail)/\"
  batonctl service drain services/mail 10.0.0.7:8080       # stop sending it new requests
  batonctl service watch services/mail")]
pub enum Service {
    Register(Register),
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
every change.")]
    Watch {
        /// Service name
        name: String,
    },
    /// Stop routing new requests to an instance without deregistering it
    #[command(after_help = "\
Clients stop sending new requests to the instance, and in-flight requests complete. The instance's
process is not notified. The instance becomes ready again if the process updates its own
registration, or re-registers after losing contact with the cluster for longer than its TTL.")]
    Drain {
        /// Service name
        name: String,
        /// Address of the instance, or its ID if that differs from the address
        instance: String,
        /// Mark the instance as ready again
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
the instance first and then forwards the signal. If the cluster becomes unreachable, the command
keeps running and the instance is re-registered later."
)]
pub struct Register {
    /// Service name
    name: String,
    /// Address of the instance, such as 10.0.0.7:8080
    address: String,
    /// Command that serves the address
    #[arg(last = true, hide = true)]
    command: Vec<OsString>,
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
    /// Print errors only
    #[arg(short, long)]
    quiet: bool,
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
                let instances = Named::new(&context.client, &name)?.instances().await?;
                let instance = instances.pick().ok_or_else(|| {
                    Failure::new(
                        NOT_OBTAINED,
                        format!("service {name:?} has no ready instance"),
                    )
                })?;
                output::print(format!("{}\n", instance.address))
            }
            Self::Watch { name } => watch(context, &name).await,
            Self::Drain {
                name,
                instance,
                undo,
            } => {
                let (status, word) = match undo {
                    true => (Status::Ready, "takes calls again"),
                    false => (Status::Draining, "takes no new calls"),
                };
                let service = Named::new(&context.client, &name)?;
                if !service.set_status(&instance, status).await? {
                    return Err(Failure::error(format!(
                        "service {name:?} has no instance {instance:?}: list the instances with batonctl service list {}",
                        output::word(&name)
                    )));
                }
                output::print(format!("{instance} {word}\n"))
            }
        }
    }
}

impl Register {
    async fn run(self, context: &Context) -> Result<()> {
        let reporter = Reporter { quiet: self.quiet };
        let instance = Instance::new(&self.address).weight(self.weight);
        let metadata = self.metadata.into_iter();
        let instance = metadata.fold(instance, |instance, (name, value)| {
            instance.metadata(name, value)
        });
        let service = Named::new(&context.client, &self.name)?.ttl(self.ttl);
        let registering = async {
            let registration = service.register(instance).await?;
            reporter.report(format_args!(
                "registered {:?} as an instance of {:?}",
                self.address, self.name
            ));
            Ok::<_, Failure>(registration)
        };
        while_registered(&self.command, registering, deregister).await
    }
}

/// If no server answers, the instance goes with its lease.
async fn deregister(registration: Registration) {
    let _ = tokio::time::timeout(DEREGISTRATION_TIMEOUT, registration.deregister()).await;
}

async fn list(context: &Context, name: &str) -> Result<()> {
    let instances = Named::new(&context.client, name)?.instances().await?.all();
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

fn print_json(name: &str, instances: &[Instance]) -> Result<()> {
    json_line(|json| {
        json.object(|json| {
            json.field("name").text(name);
            json.field("instances").array(instances, |json, instance| {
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
            });
        });
    })
}

async fn watch(context: &Context, name: &str) -> Result<()> {
    let mut signals = Signals::for_ignored_terminations()?;
    let mut instances = Named::new(&context.client, name)?.instances().await?;
    let mut before: Vec<Instance> = Vec::new();
    loop {
        let now = instances.all();
        if context.output.is_json() {
            print_json(name, &now)?;
        } else {
            let is_new = |instance: &&Instance| !before.contains(instance);
            let added = now.iter().filter(is_new);
            let added = added.map(|it| (it.status.to_string(), &it.address));
            let is_gone = |old: &&Instance| now.iter().all(|instance| instance.id != old.id);
            let removed = before.iter().filter(is_gone);
            let removed = removed.map(|it| ("gone".to_owned(), &it.address));
            let lines = added.chain(removed);
            let lines = lines.map(|(what, address)| format!("{what} {}\n", on_one_line(address)));
            output::print(lines.collect::<String>())?;
        }
        before = now;
        tokio::select! {
            () = instances.changed() => {}
            signal = signals.end() => return Err(Failure::silent(exit_code_for(signal))),
        }
    }
}
