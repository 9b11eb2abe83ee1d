//! `batonctl semaphore`: runs a command while holding permits, and shows, resizes or deletes one.

use std::ffi::OsString;

use baton_proto::v1::SetLimitRequest;
use clap::{Args, Subcommand};

use super::hold::blockers::DIAGNOSTICS_TIMEOUT;
use super::hold::nesting::Wanted;
use super::hold::{Held, Holding, Wording};
use super::inspect::Kind;
use super::session::{Options, Session, with_session};
use super::{text, verbs};
use crate::arguments::name_and_command;
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::{self, Column, json_line, print_stderr, queue_stderr, table_or_columns, word};
use crate::signals::Signals;
use crate::supervisor::HoldKind;

/// Run a command while holding semaphore permits
#[derive(Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    override_usage = "batonctl semaphore [options] <NAME> --limit=<LIMIT> -- COMMAND...\n       batonctl semaphore show <NAME>\n       batonctl semaphore limit <NAME> <LIMIT>\n       batonctl semaphore --delete <NAME>",
    after_help = "\
Waits for the permits, runs the command, releases the permits, and exits with the command's exit
code. Permits are granted in FIFO order, so small requests cannot starve a large one. Exit codes,
signals and lease loss are handled as in `batonctl lock`: the command is stopped before its permits
can be granted to another client.

The first client to use a semaphore sets its limit, and a different --limit only prints a warning.
Use `batonctl semaphore limit` to change the limit. It is stored until you remove it with --delete.

If the semaphore is named show, limit or help, put -- before the name.

Environment of the command:
  BATON_SEMAPHORE_SLOTS   One slot number per permit, below the limit and unique among holders
  BATON_SEMAPHORE_NAME    Name of the semaphore
  BATON_FENCING_TOKEN     Fencing token of this holder
  BATON_LOCK_KEY          Key of this holder

Examples:
  batonctl semaphore imports --limit=3 -- ./import.sh
  batonctl semaphore memory --limit=64 --permits=16 -- ./train.sh
  batonctl semaphore licences --limit=2 -- sh -c 'solve --licence=\"$BATON_SEMAPHORE_SLOTS\"'"
)]
pub struct Semaphore {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    run: Run,
}

#[derive(Args, Debug)]
struct Run {
    /// Semaphore name
    #[arg(value_name = "NAME", hide = true)]
    arguments: Vec<OsString>,
    /// Command to run while the permits are held
    #[arg(last = true, hide = true)]
    command: Vec<OsString>,
    /// Total number of permits, used only if the semaphore has no limit yet [default: 1]
    #[arg(long)]
    limit: Option<u32>,
    /// Number of permits to acquire
    #[arg(long, default_value_t = 1)]
    permits: u32,
    /// Exit with code 75 instead of waiting if the permits are not available
    #[arg(long = "try")]
    only_try: bool,
    /// Delete the stored limit of a semaphore that has no holders or waiters
    // A subcommand would take over the semaphore that is named "delete".
    #[arg(long, value_name = "NAME", conflicts_with_all = ["arguments", "command", "limit"])]
    delete: Option<String>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show a semaphore's holders and its waiters in queue order
    Show {
        /// Semaphore name
        name: String,
    },
    /// Change the total number of permits; current holders keep theirs
    Limit {
        /// Semaphore name
        name: String,
        /// New total number of permits
        limit: u32,
    },
}

const WORDING: Wording = Wording {
    what: "the semaphore",
    acquired: "acquired permits of the semaphore",
    released: "released the permits of the semaphore",
    kind: HoldKind::Permits,
};

impl Semaphore {
    pub async fn run(self, context: &Context) -> Result<()> {
        let (name, limit) = match self.action {
            None => return self.run.run(context).await,
            Some(Action::Show { name }) => (name, None),
            Some(Action::Limit { name, limit }) => (name, Some(limit)),
        };
        let session = Session::temporary(context).await?;
        let done = match session.baton.semaphore(&name, limit.unwrap_or(1)) {
            Err(error) => Err(error.into()),
            Ok(semaphore) => match limit {
                Some(limit) => set_limit(context, &semaphore, limit).await,
                None => show(context, &semaphore).await,
            },
        };
        let _ = session.close().await;
        done
    }
}

async fn set_limit(
    context: &Context,
    semaphore: &baton_recipes::Semaphore,
    limit: u32,
) -> Result<()> {
    let request = SetLimitRequest {
        semaphore: semaphore.name().to_string(),
        limit,
    };
    let set = context.administer(async |it| it.set_limit(request).await);
    if set.await?.is_none() {
        semaphore.set_limit(limit).await?;
    }
    output::print_line(format!(
        "Semaphore {} has {limit} permits",
        semaphore.name()
    ))
}

async fn delete(context: &Context, name: &str) -> Result<()> {
    let deleted = with_session(context, async |it| it.semaphore(name, 1)?.delete().await);
    if !deleted.await? {
        print_stderr(format_args!("Warning: semaphore {name:?} did not exist."));
    }
    output::print_line(format!("Semaphore {name} deleted"))
}

/// Warns, even with `--quiet`, if `--limit` was given and has no effect. Returns whether it warned.
async fn warn_if_limit_differs(semaphore: &baton_recipes::Semaphore, given: Option<u32>) -> bool {
    let Some(given) = given else {
        return false;
    };
    match tokio::time::timeout(DIAGNOSTICS_TIMEOUT, semaphore.limit()).await {
        Ok(Ok(stored)) if stored != given => {
            let name = semaphore.name();
            queue_stderr(format_args!(
                "batonctl: --limit={given} is ignored: the semaphore {name:?} already has a limit of {stored}. To change it, \
                 run: batonctl semaphore limit {} {given}",
                word(name)
            ));
            true
        }
        _ => false,
    }
}

impl Run {
    async fn run(self, context: &Context) -> Result<()> {
        if let Some(name) = &self.delete {
            return delete(context, name).await;
        }
        let words = name_and_command(&self.arguments, &self.command)?;
        let [name, command @ ..] = &words[..] else {
            return Err(Failure::arguments(
                "semaphore takes a semaphore name and a command to execute",
            ));
        };
        let name = text(name)?;
        verbs::warn(Kind::Semaphore, &self.arguments, &self.command);
        let mut signals = Signals::new(!command.is_empty())?;
        let mut holding =
            Holding::open(context, &self.options, name, WORDING, command, &mut signals).await?;
        let open = |it: &mut Holding<'_>| -> Result<_> {
            let semaphore = it.session.baton.semaphore(name, self.limit.unwrap_or(1))?;
            it.wanted = Wanted::Permits(semaphore.clone(), self.permits);
            Ok(semaphore)
        };
        let semaphore = open(&mut holding)?;
        let has_warned = warn_if_limit_differs(&semaphore, self.limit).await;
        let held = if self.only_try || self.options.never_waits() {
            let tried = semaphore.try_acquire_many(self.permits).await;
            holding.finish_try(tried).await?
        } else {
            holding
                .wait(|it| Ok(open(it)?.acquire_many(self.permits)))
                .await?
        };
        if !has_warned {
            // Another client may have stored its limit first.
            warn_if_limit_differs(&open(&mut holding)?, self.limit).await;
        }
        let slots = match &held {
            Held::Permit(permit) => permit.slots().await?.iter().map(u32::to_string).collect(),
            _ => Vec::new(),
        };
        let fence = held.grant().fence().clone();
        let environment = vec![
            ("BATON_SEMAPHORE_NAME", name.to_owned()),
            ("BATON_SEMAPHORE_SLOTS", slots.join(" ")),
            ("BATON_LOCK_KEY", fence.key),
            ("BATON_FENCING_TOKEN", fence.token.to_string()),
        ];
        holding.run_and_release(held, command, environment).await
    }
}

async fn show(context: &Context, semaphore: &baton_recipes::Semaphore) -> Result<()> {
    let info = semaphore.inspect().await?;
    let holders = info.holders.iter().map(|holder| (0, holder));
    let rows: Vec<_> = holders.chain((1..).zip(&info.waiters)).collect();
    if context.output.is_json() {
        return json_line(|json| {
            json.object(|json| {
                json.field("name").text(semaphore.name());
                json.field("limit").plain(info.limit);
                json.field("line").array(&rows, |json, (place, one)| {
                    json.object(|json| {
                        json.field("place").plain(place);
                        json.field("permits").plain(one.permits);
                        json.field("token").plain(one.token);
                        json.field("session").text(&one.session.to_string());
                        json.text("label", &one.label);
                    });
                });
            });
        });
    }
    let taken: u32 = info.holders.iter().map(|holder| holder.permits).sum();
    output::print(format!("{taken} of {} permits are taken\n", info.limit))?;
    if rows.is_empty() {
        return Ok(());
    }
    let columns = [
        Column::Text("PLACE"),
        Column::Number("PERMITS"),
        Column::Number("TOKEN"),
        Column::Text("SESSION"),
        Column::Text("WHO"),
    ];
    let cells = rows.iter().map(|(place, one)| {
        vec![
            match place {
                0 => "holds".to_owned(),
                place => format!("waits {place}"),
            },
            one.permits.to_string(),
            one.token.to_string(),
            one.session.to_string(),
            one.label.clone(),
        ]
    });
    table_or_columns(&context.output, &columns, cells.collect())
}
