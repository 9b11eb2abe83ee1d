//! `batonctl lock`: runs a command under a lock, and lists, shows and force-releases locks.

use std::ffi::OsString;

use baton_proto::v1 as pb;
use baton_proto::v1::ask_to_release_request::Of;
use baton_proto::v1::baton_client::BatonClient;
use baton_recipes::{LockEntry, LockInfo, LockStatus, Token, Waiter};
use clap::{Args, Subcommand};
use futures_util::{StreamExt, stream};

use super::hold::blockers::{and_more, describe_waiter, session_of};
use super::hold::nesting::Wanted;
use super::hold::{Holding, Wording};
use super::inspect::Kind;
use super::session::Options;
use super::{stray, text, verbs};
use crate::arguments::name_and_command;
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::help::is_typo;
use crate::output::{self, Column, json_line, print_stderr, table_or_columns, word};
use crate::signals::Signals;
use crate::supervise::OTHER_KEYS;
use crate::supervisor::HoldKind;

/// Run a command while holding a lock
#[derive(Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    override_usage = "batonctl lock [options] <NAME> [-- COMMAND...]\n       batonctl lock list [PREFIX]\n       batonctl lock show <NAME>\n       batonctl lock release <NAME> --token=<TOKEN>\n       batonctl lock release <NAME> --ask[=<WHY>]",
    after_help = "\
Waits for the lock in FIFO order, runs the command, releases the lock, and exits with the command's
exit code (128 + N if signal N killed it). Processes that the command leaves behind, including
daemons, are stopped before the release, unless you pass --leave.

Without --timeout or --try, a waiter keeps waiting through any outage. If its lease expires, it
joins the end of the queue again.

Without a command, prints the lock's key and holds the lock until SIGINT (Ctrl-C) or SIGTERM, even
when started in the background of a script.

If the lock is named list, show, release or help, put -- before the name: `batonctl lock -- list ./job`.
When batonctl runs under the name etcdctl, `lock` has no subcommands, and a terminal implies
--foreground.

Signals are forwarded to the command, except those that were ignored at startup: SIGHUP under nohup,
and SIGINT when a script starts batonctl with &. Use SIGTERM in those cases.

If the lease cannot be renewed, the command gets SIGTERM and, after --grace, SIGKILL. Both arrive
before the lease can expire, even if batonctl itself is stopped or killed. On Linux, SIGKILL also
reaches the processes that have left the command's process group. Nothing can stop a suspended
machine that resumes after the lock has passed on. To be safe from that, write with
`batonctl put --fence`, or have the resource that you write to check the fencing token.

Environment of the command:
  BATON_FENCING_TOKEN             Greater than the token of every earlier holder
  BATON_LOCK_NAME                 Name of the lock
  BATON_LOCK_KEY                  Key of this holder
  BATON_OTHER_LOCK_KEYS           Keys of the --and locks, one per line
  BATON_ANCESTORS                 Lets a nested batonctl detect that it would deadlock
  ETCD_LOCK_KEY, ETCD_LOCK_REV    As set by etcdctl

Exit codes, besides the command's own:
  75    The lock was not acquired (--try, --timeout, deadlock, or the waiter was removed)
  76    The lock was lost and the command was stopped
  127   The command was not found

Examples:
  batonctl lock nightly-report -- ./report.sh
  batonctl lock deploy --timeout=1m --ttl=30 -- make deploy
  batonctl lock --read locks/config -- ./serve.sh         # shared with other readers
  batonctl lock locks/a --and=locks/b -- ./transfer.sh    # both locks or neither
  batonctl lock import --try -- sh -c 'batonctl put --fence last-import \"$(date)\"'"
)]
pub struct Lock {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    run: Run,
}

#[derive(Args, Debug)]
struct Run {
    /// Lock name
    #[arg(value_name = "NAME", hide = true)]
    arguments: Vec<OsString>,
    /// Command to run while the lock is held
    #[arg(last = true, hide = true)]
    command: Vec<OsString>,
    /// Exit with code 75 instead of waiting if the lock is held
    #[arg(long = "try")]
    only_try: bool,
    /// Acquire the lock in shared (read) mode
    #[arg(long)]
    read: bool,
    /// Stop the command and release the lock when another client runs `batonctl lock release --ask`
    #[arg(long = "yield")]
    yields: bool,
    /// Also acquire this lock; the command runs only when all locks are held (repeatable)
    #[arg(long, value_name = "NAME", conflicts_with = "read")]
    and: Vec<String>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List locks and elections, with their numbers of waiters (superseded by `list locks`)
    #[command(
        override_usage = "batonctl lock list [PREFIX]",
        after_help = "\
Prefer `batonctl list locks`, which includes semaphores and does not scan every key. This command
also works against etcd."
    )]
    List {
        /// List only names with this prefix
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Show a lock's holders and its waiters in queue order (superseded by `describe lock`)
    #[command(after_help = "\
Prefer `batonctl describe lock`, which adds hold times, release requests and the wait-for graph.
This command also works against etcd.")]
    Show {
        /// Lock name
        name: String,
    },
    /// Force-release a lock, remove a waiter, or ask the holder to release
    #[command(
        override_usage = "batonctl lock release <NAME> --token=<TOKEN>\n       batonctl lock release <NAME> --ask[=<WHY>]",
        after_help = "\
With --token, the holder or waiter is removed immediately. The holder's batonctl kills its command
as soon as it notices, but the next holder may already be running by then. Only fenced writes are
safe during that overlap.

With --ask, the holder keeps the lock and receives your request. `batonctl lock --yield` responds by
stopping its command and releasing the lock. Without --yield, batonctl prints the request to
standard error. Library clients decide for themselves.

Examples:
  batonctl lock release deploy --ask='urgent hotfix'
  batonctl lock release deploy --token=42"
    )]
    Release {
        /// Lock name
        name: String,
        /// Fencing token of the holder or waiter to remove, as printed by `describe lock`
        #[arg(long, required_unless_present = "ask")]
        token: Option<i64>,
        /// Ask the holder to release the lock, with an optional reason
        #[arg(long, value_name = "WHY", num_args = 0..=1, require_equals = true, default_missing_value = "")]
        ask: Option<String>,
    },
}

const WORDING: Wording = Wording {
    what: "the lock",
    acquired: "acquired the lock",
    released: "released the lock",
    kind: HoldKind::Lock,
};

impl Lock {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self.action {
            None => self.run.run(context).await,
            Some(Action::List { prefix }) => list(context, &prefix).await,
            Some(Action::Show { name }) => show(context, &name).await,
            Some(Action::Release { name, token, ask }) => {
                let token = match token.map(Token::from_revision) {
                    Some(None) => {
                        return Err(Failure::arguments(
                            "--token must be a number greater than 0: see batonctl lock show",
                        ));
                    }
                    token => token.flatten(),
                };
                match (ask, token) {
                    (None, Some(token)) => release(context, &name, token).await,
                    (why, token) => {
                        request_release(context, name, why.unwrap_or_default(), token).await
                    }
                }
            }
        }
    }
}

/// Catches typos: `lock shwo NAME` would acquire a lock called `shwo` to run a program that does not exist.
fn reject_typo(name: &str, command: &[OsString]) -> Result<()> {
    let mut commands = ["list", "show", "release"].into_iter();
    let Some(meant) = commands
        .find(|command| is_typo(name, command))
        .or((name == "ls").then_some("list"))
    else {
        return Ok(());
    };
    let [program, ..] = command else {
        return Ok(());
    };
    if verbs::is_program(program) {
        return Ok(());
    }
    Err(Failure::arguments(format!(
        "program {program:?} not found, so it cannot run under the lock {name:?}; did you mean `batonctl lock {meant}`?"
    )))
}

impl Run {
    async fn run(self, context: &Context) -> Result<()> {
        let words = name_and_command(&self.arguments, &self.command)?;
        let [name, command @ ..] = &words[..] else {
            return Err(Failure::arguments(
                "lock takes a lock name argument and an optional command to execute",
            ));
        };
        let name = text(name)?;
        if self.command.is_empty() {
            reject_typo(name, command)?;
        }
        verbs::warn(Kind::Lock, &self.arguments, &self.command);
        let mut signals = Signals::new(!command.is_empty())?;
        let mut holding =
            Holding::open(context, &self.options, name, WORDING, command, &mut signals).await?;
        holding.yields = self.yields;
        let only_try = self.only_try || self.options.never_waits();
        let held = if self.read {
            holding.wanted = Wanted::Shared(name.to_owned());
            let lock = |it: &Holding<'_>| it.session.baton.rw_lock(name);
            match only_try {
                true => holding.finish_try(lock(&holding).try_read().await).await?,
                false => holding.wait(|it| Ok(lock(it).read())).await?,
            }
        } else if self.and.is_empty() {
            let mutex = |it: &Holding<'_>| it.session.baton.mutex(name);
            match only_try {
                true => holding.finish_try(mutex(&holding).try_lock().await).await?,
                false => holding.wait(|it| Ok(mutex(it).lock())).await?,
            }
        } else {
            let names = self.and.iter().map(String::as_str).chain([name]);
            holding.wanted = Wanted::Exclusive(names.clone().map(str::to_owned).collect());
            let all = |it: &Holding<'_>| it.session.baton.multi_lock(names.clone());
            match only_try {
                true => holding.finish_try(all(&holding).try_lock().await).await?,
                false => holding.wait(|it| Ok(all(it).lock())).await?,
            }
        };
        let fence = held.grant().fence().clone();
        let token = fence.token.to_string();
        let others = held.grant().fences()[1..].iter();
        let others: Vec<_> = others.map(|fence| &fence.key[..]).collect();
        let environment = vec![
            (OTHER_KEYS, others.join("\n")),
            ("BATON_LOCK_NAME", name.to_owned()),
            ("BATON_LOCK_KEY", fence.key.clone()),
            ("BATON_FENCING_TOKEN", token.clone()),
            ("ETCD_LOCK_KEY", fence.key),
            ("ETCD_LOCK_REV", token),
        ];
        holding.run_and_release(held, command, environment).await
    }
}

/// Removes the holder or waiter with this token.
async fn release(context: &Context, name: &str, token: Token) -> Result<()> {
    let request = pb::ReleaseRequest {
        of: Some(pb::release_request::Of::Lock(name.to_owned())),
        fencing_token: token.revision(),
        forced: true,
    };
    let is_released = match context
        .administer(async |it| it.release(request).await)
        .await?
    {
        Some(response) => response.released,
        None => match LockInfo::force_release(&context.client, &name.into(), token).await {
            Err(baton_recipes::Error::NoSuchHold { .. }) => false,
            released => released.map(|_| true)?,
        },
    };
    match is_released {
        true => output::print_line(format!(
            "Lock {name}: removed the holder or waiter with token {token}"
        )),
        false => Err(Failure::error(format!(
            "lock {name:?} has no holder or waiter with token {token}: check with batonctl lock show {}",
            word(name)
        ))),
    }
}

/// Sends a release request to all holders, or to the one with this token.
async fn request_release(
    context: &Context,
    name: String,
    reason: String,
    token: Option<Token>,
) -> Result<()> {
    context.require_baton("a release request").await?;
    let mut baton = BatonClient::new(context.client.raw().await?);
    let request = pb::AskToReleaseRequest {
        of: Some(Of::Lock(name.clone())),
        reason,
        fencing_token: token.map_or(0, Token::revision),
    };
    let response = baton.ask_to_release(request).await;
    let response = response.map_err(|status| Failure::error(status.message().to_owned()))?;
    match response.into_inner().asked {
        0 => Err(Failure::error(format!(
            "cannot request a release: lock {name:?} has no holder{}",
            token.map_or_else(String::new, |token| format!(" with token {token}"))
        ))),
        1 => output::print_line(format!("Asked the holder of {name} to release it")),
        holders => output::print_line(format!("Asked {holders} holders of {name} to release it")),
    }
}

async fn time_left(context: &Context, waiter: &Waiter) -> i64 {
    let Some(session) = waiter.session else {
        return 0;
    };
    let left = context.client.time_to_live(session.lease(), false).await;
    left.map_or(-1, |left| left.ttl)
}

/// Formats the remaining TTL, which only a session's key has.
fn left(waiter: &Waiter, ttl: i64) -> String {
    match waiter.session {
        Some(_) => format!("{ttl}s"),
        None => "-".to_owned(),
    }
}

async fn show(context: &Context, name: &str) -> Result<()> {
    let status = LockStatus::read(&context.client, &name.into()).await?;
    if let Some(stray) = status.blockers().next() {
        let about = stray::about(context, name, stray).await;
        print_stderr(format_args!("batonctl: {about}"));
    }
    let mut rows = Vec::new();
    for entry in status.entries {
        let ttl = time_left(context, &entry.waiter).await;
        rows.push(Row { entry, ttl });
    }
    if context.output.is_json() {
        return json_line(|json| {
            json.object(|json| {
                json.field("name").text(name);
                json.field("line").array(&rows, |json, row| {
                    json.object(|json| row.json(json));
                });
            });
        });
    }
    if rows.is_empty() {
        return output::print_line(format!("Lock {name} is free"));
    }
    let columns = [
        Column::Text("PLACE"),
        Column::Number("TOKEN"),
        Column::Text("SESSION"),
        Column::Number("TTL"),
        Column::Text("WHO"),
        Column::Text("VALUE"),
    ];
    let cells = rows.iter().map(Row::cells).collect();
    table_or_columns(&context.output, &columns, cells)
}

/// A holder or waiter in the output of `lock show`.
struct Row {
    entry: LockEntry,
    ttl: i64,
}

impl Row {
    fn place(&self) -> String {
        match self.entry.position {
            _ if self.entry.waiter.session.is_none() => "blocks".to_owned(),
            0 if self.entry.is_reader => "reads".to_owned(),
            0 => "holds".to_owned(),
            place => format!("waits {place}"),
        }
    }

    fn cells(&self) -> Vec<String> {
        let waiter = &self.entry.waiter;
        vec![
            self.place(),
            waiter.token.to_string(),
            session_of(waiter),
            left(waiter, self.ttl),
            match waiter.session {
                Some(_) => waiter.label.clone(),
                None => describe_waiter(waiter),
            },
            String::from_utf8_lossy(&waiter.value).into_owned(),
        ]
    }

    fn json(&self, json: &mut output::Object<'_>) {
        let waiter = &self.entry.waiter;
        json.field("place").plain(self.entry.position);
        json.field("token").plain(waiter.token);
        json.field("key").text(&waiter.key);
        match waiter.session {
            Some(session) => json.field("session").text(&session.to_string()),
            None => json.field("stray").plain(true),
        }
        json.field("ttl").plain(self.ttl);
        json.text("label", &waiter.label);
        json.bytes("value", &waiter.value);
        if let Some(priority) = self.entry.priority {
            json.field("priority").plain(priority);
        }
    }
}

/// Returns the oldest holder or the foreign key in its place, or `None` for an election that has only candidates.
fn first_holder(lock: &LockStatus) -> Option<&Waiter> {
    let first = lock.entries.first().filter(|entry| entry.position == 0);
    first.map(|entry| &entry.waiter)
}

async fn list(context: &Context, prefix: &str) -> Result<()> {
    let with_ttl = |lock: LockStatus| async move {
        let ttl = match first_holder(&lock) {
            Some(holder) => time_left(context, holder).await,
            None => 0,
        };
        (lock, ttl)
    };
    let locks = stream::iter(LockStatus::list(&context.client, prefix).await?);
    let rows: Vec<_> = locks
        .map(with_ttl)
        .buffered(CONCURRENT_READS)
        .collect()
        .await;
    if context.output.is_json() {
        return json_line(|json| {
            json.array(&rows, |json, (lock, ttl)| {
                let holder = first_holder(lock);
                json.object(|json| {
                    json.field("name").text(lock.name.as_str());
                    json.field("token")
                        .plain(holder.map_or(0, |it| it.token.get()));
                    json.field("key").text(holder.map_or("", |it| &it.key));
                    if holder.is_some_and(|it| it.session.is_none()) {
                        json.field("stray").plain(true);
                    }
                    json.field("ttl").plain(ttl);
                    json.text("label", holder.map_or("", |it| &it.label));
                    json.field("waiting").plain(lock.waiters);
                    json.field("holders").plain(lock.holders);
                });
            });
        });
    }
    if rows.is_empty() {
        return output::print("no lock is held\n");
    }
    let columns = [
        Column::Text("NAME"),
        Column::Number("TOKEN"),
        Column::Number("TTL"),
        Column::Number("WAITING"),
        Column::Text("HELD BY"),
    ];
    let cells = rows.iter().map(|(lock, ttl)| {
        let [token, ttl, who] = match first_holder(lock) {
            Some(holder) => [
                holder.token.to_string(),
                left(holder, *ttl),
                format!("{}{}", describe_waiter(holder), and_more(lock.holders)),
            ],
            None => ["-"; 3].map(str::to_owned),
        };
        vec![
            lock.name.to_string(),
            token,
            ttl,
            lock.waiters.to_string(),
            who,
        ]
    });
    table_or_columns(&context.output, &columns, cells.collect())
}

/// Maximum number of leases that `lock list` reads concurrently.
const CONCURRENT_READS: usize = 16;
