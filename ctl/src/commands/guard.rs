//! `batonctl guard`: manages write guards, which restrict writes under a prefix to the holder of a lock.

use clap::Subcommand;

use crate::context::Context;
use crate::error::Result;
use crate::output::{self, Column, json_line, table_or_columns};

/// Make the server reject writes under a prefix from anyone but a lock's holder
#[derive(Debug, Subcommand)]
#[command(after_help = "\
A write to a guarded key must carry the current holder's fencing token, whichever client sends it.
In a command that runs under the lock, `batonctl put --fence` adds the token. The server checks the
token when it applies the write, so a holder that has lost the lock can no longer write.

Examples:
  batonctl guard add reports/ locks/reports
  batonctl lock locks/reports -- sh -c 'batonctl put --fence reports/1 \"$(date)\"'")]
pub enum Guard {
    /// Require a lock for writes under a prefix, replacing any existing guard on that prefix
    Add {
        /// Key prefix to guard
        prefix: String,
        /// Name of the lock or election that writers must hold
        lock: String,
    },
    /// Remove the write guard from a prefix
    Remove {
        /// Guarded key prefix
        prefix: String,
    },
    /// List all write guards
    List,
}

impl Guard {
    pub async fn run(self, context: &Context) -> Result<()> {
        let client = &context.client;
        match self {
            Self::Add { prefix, lock } => {
                client.add_guard(&prefix, &lock).await?;
                output::print_line(format!(
                    "Only the holder of {lock} can write under {prefix}"
                ))
            }
            Self::Remove { prefix } => {
                client.remove_guard(&prefix).await?;
                output::print_line(format!("Removed the write guard on prefix {prefix}"))
            }
            Self::List => list(context).await,
        }
    }
}

async fn list(context: &Context) -> Result<()> {
    let guards = context.client.guards().await?;
    if context.output.is_json() {
        return json_line(|json| {
            json.array(&guards, |json, guard| {
                json.object(|json| {
                    json.field("prefix").text(&guard.prefix);
                    json.field("lock").text(&guard.lock);
                });
            });
        });
    }
    if guards.is_empty() {
        return output::print("there are no guards\n");
    }
    let cells = guards
        .into_iter()
        .map(|guard| vec![guard.prefix, guard.lock]);
    let columns = [Column::Text("PREFIX"), Column::Text("LOCK")];
    table_or_columns(&context.output, &columns, cells.collect())
}
