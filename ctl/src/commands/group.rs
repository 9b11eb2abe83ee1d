//! `batonctl group`: joins, lists and watches groups.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use baton_recipes::MemberEvent;
use bytes::Bytes;
use clap::{Args, Subcommand};
use futures_util::FutureExt;

use super::presence::while_registered;
use super::session::labeled_handle;
use super::timeout::seconds;
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::{self, Column, Value, json_line, on_one_line, table_or_columns};
use crate::signals::{Signals, exit_code_for};
use crate::supervise::Reporter;

/// Join, list and watch groups of live processes
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  batonctl group join groups/workers worker-7 -- ./work
  batonctl group list groups/workers
  batonctl group watch groups/workers")]
pub enum Group {
    Join(Join),
    /// List the members of a group and their values
    List {
        /// Group name
        name: String,
    },
    /// List the members of a group, then stream changes
    #[command(after_help = "\
Prints one line for each current member, then one line whenever a member joins, changes its value
or leaves. With -w json, prints the whole membership on one line, as `group list` does, and again
after every change. A group of more than 100,000 members cannot be watched.")]
    Watch {
        /// Group name
        name: String,
        /// With -w json, print only the changed members and the names of the removed ones after the first line
        #[arg(long)]
        changes: bool,
    },
}

/// Join a group for as long as a command runs
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl group join [options] <NAME> <MEMBER> [VALUE] [-- COMMAND...]",
    after_help = "\
Without a command, the member stays in the group until batonctl is terminated.

With a command, batonctl exits with the command's exit code. On SIGINT or SIGTERM, it leaves the
group first and then forwards the signal. If the cluster becomes unreachable or the member's key is
deleted, the command keeps running and the member rejoins. If another process joins with the same
name, it replaces this member, which rejoins after that process leaves.

Use a member name that is stable across restarts, so that a restarted process is not listed twice."
)]
pub struct Join {
    /// Group name
    name: String,
    /// Member name
    member: String,
    /// Value to publish to the group, such as an address
    #[arg(default_value = "", hide_default_value = true)]
    value: OsString,
    /// Command to run
    #[arg(last = true, hide = true)]
    command: Vec<OsString>,
    /// Lease TTL, which is how long a crashed member stays listed: seconds, or a duration such as 1m30s. The server
    /// enforces a minimum (2s by default)
    #[arg(long, default_value = "10", value_name = "TIME", value_parser = seconds)]
    ttl: Duration,
    /// Print only errors, warnings and changes of state
    #[arg(short, long)]
    quiet: bool,
}

impl Group {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self {
            Self::Join(join) => join.run(context).await,
            Self::List { name } => {
                let members = context.handle().group(&name)?.list().await?;
                list(context, &name, members)
            }
            Self::Watch { name, changes } => watch(context, &name, changes).await,
        }
    }
}

impl Join {
    async fn run(self, context: &Context) -> Result<()> {
        let reporter = Reporter { quiet: self.quiet };
        let baton = labeled_handle(context, &self.command);
        let group = baton.group(&self.name)?.ttl(self.ttl);
        let joining = async {
            let membership = group.join(&self.member, self.value.as_bytes()).await?;
            reporter.report(format_args!("{:?} joined {:?}", self.member, self.name));
            Ok(membership.leave().boxed_local())
        };
        while_registered(context, &self.command, Duration::ZERO, joining).await
    }
}

fn write_member(json: Value<'_>, (member, value): &(String, Bytes)) {
    json.object(|json| {
        json.field("member").text(member);
        json.bytes("value", value);
    });
}

fn print_changes(name: &str, is_snapshot: bool, events: Vec<MemberEvent>) -> Result<()> {
    let (mut members, mut removed) = (Vec::new(), Vec::new());
    for event in events {
        match event {
            MemberEvent::Joined { member, value } | MemberEvent::Updated { member, value } => {
                members.push((member, value));
            }
            MemberEvent::Left { member } => removed.push(member),
            _ => {}
        }
    }
    json_line(|json| {
        json.object(|json| {
            json.field("name").text(name);
            json.field("snapshot").plain(is_snapshot);
            json.field("members").array(&members, write_member);
            json.field("removed")
                .array(&removed, |json, it| json.text(it));
        });
    })
}

fn list(context: &Context, name: &str, members: BTreeMap<String, Bytes>) -> Result<()> {
    let members: Vec<(String, Bytes)> = members.into_iter().collect();
    if context.output.is_json() {
        return json_line(|json| {
            json.object(|json| {
                json.field("name").text(name);
                json.field("members").array(&members, write_member);
            });
        });
    }
    if members.is_empty() && context.output.is_simple() {
        return output::print_line(format!("Nobody is in {name}"));
    }
    let columns = [Column::Text("MEMBER"), Column::Text("VALUE")];
    let rows = members
        .into_iter()
        .map(|(member, value)| vec![member, String::from_utf8_lossy(&value).into_owned()]);
    table_or_columns(&context.output, &columns, rows.collect())
}

async fn watch(context: &Context, name: &str, changes_only: bool) -> Result<()> {
    let mut signals = Signals::for_ignored_terminations()?;
    let group = context.handle().group(name)?;
    let mut members = group.members().await?;
    let mut is_snapshot = true;
    loop {
        let events = tokio::select! {
            events = members.next() => events,
            signal = signals.end() => return Err(Failure::silent(exit_code_for(signal))),
        };
        if context.output.is_json() {
            match changes_only {
                true => print_changes(name, std::mem::take(&mut is_snapshot), events)?,
                false => list(context, name, members.all())?,
            }
            continue;
        }
        let lines = events.into_iter().filter_map(|event| {
            let (what, member, value) = match event {
                MemberEvent::Joined { member, value } => ("joined", member, value),
                MemberEvent::Updated { member, value } => ("updated", member, value),
                MemberEvent::Left { member } => ("left", member, Bytes::new()),
                _ => return None,
            };
            let line = format!("{what} {member} {}", String::from_utf8_lossy(&value));
            Some(format!("{}\n", on_one_line(line.trim_end())))
        });
        output::print(lines.collect::<String>())?;
    }
}
