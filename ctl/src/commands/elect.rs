//! `batonctl elect`: runs a command as leader, observes an election, and hands leadership over.

use std::ffi::OsString;
use std::time::Duration;

use baton_client::Get;
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hand_over_request::To;
use baton_recipes::{
    Baton, Election, Error, LeaderEvent, Leadership, LockStatus, SessionId, Token,
};
use clap::Args;
use futures_util::StreamExt;

use super::hold::blockers::{describe_waiter, session_of};
use super::hold::{HAND_OVER, Holding, Wording};
use super::inspect::Kind;
use super::session::{Options, Session, close_after};
use super::timeout::Timeout;
use super::{stray, text, verbs};
use crate::context::Context;
use crate::error::{Failure, LOST, NOT_ACQUIRED, Result};
use crate::output::{self, Column, Reply, json_line, print_stderr, table_or_columns, word};
use crate::signals::{Signals, exit_code_for};
use crate::supervise::Reporter;
use crate::supervisor::HoldKind;

/// Run a command as the leader of an election
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl elect [options] <NAME> [VALUE] -- COMMAND...\n       batonctl elect [options] <NAME> <VALUE>\n       batonctl elect --listen <NAME>\n       batonctl elect --candidates <NAME>\n       batonctl elect --hand-over [--force] <NAME> <VALUE>",
    after_help = "\
Campaigns, runs the command while this candidate is the leader, resigns, and exits with the
command's exit code. VALUE is published to observers; by default, it identifies the candidate.
Without a command, prints its key and value once elected, and leads until SIGINT (Ctrl-C) or
SIGTERM.

Without --timeout, a candidate keeps waiting through any outage. If leadership is lost, the command
is stopped as in `batonctl lock`, and batonctl exits with code 76. With --repeat, it campaigns again
instead, however long the cluster is unreachable.

Candidates are elected in FIFO order. Candidates with a --priority come after all candidates without
one, lowest number first. A priority never preempts the current leader.

--hand-over asks the leader to stop its command and transfers leadership atomically to the candidate
with the given VALUE, which must have a --priority. Leaders run by `batonctl elect` always comply;
other programs may not. --force transfers without asking, so the old leader may still be running
when the new one starts. Only fenced writes are safe during that overlap.

Environment of the command:
  BATON_FENCING_TOKEN     Greater than the token of every earlier leader
  BATON_ELECTION_NAME     Name of the election
  BATON_ELECTION_VALUE    Value published by this leader
  BATON_LOCK_KEY          Key of this leader

Examples:
  batonctl elect scheduler -- ./scheduler
  batonctl elect scheduler 10.0.0.7:8080 --repeat -- ./scheduler --port 8080
  batonctl elect scheduler 10.0.0.8:8080 --priority=2 --repeat -- ./scheduler --port 8080
  batonctl elect --listen scheduler             # print the leader and every change
  batonctl elect --candidates scheduler         # show the leader and its successors
  batonctl elect --hand-over scheduler 10.0.0.8:8080"
)]
pub struct Elect {
    /// Election name, and the value to publish
    #[arg(value_name = "NAME [VALUE]", hide = true)]
    arguments: Vec<OsString>,
    /// Command to run while this candidate is the leader
    #[arg(last = true, hide = true)]
    command: Vec<OsString>,
    /// Observe without campaigning: print the leader and every change
    #[arg(short, long)]
    listen: bool,
    /// Show the leader and the waiting candidates, in order of succession
    #[arg(long, conflicts_with = "listen")]
    candidates: bool,
    /// Transfer leadership to the candidate with this VALUE
    #[arg(long, conflicts_with_all = ["listen", "candidates", "priority", "repeat"])]
    hand_over: bool,
    /// With --hand-over, transfer leadership without asking the leader
    #[arg(long, requires = "hand_over")]
    force: bool,
    /// Priority, from 0 (elected first) to 65535 (elected last)
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["listen", "candidates"])]
    priority: Option<u16>,
    /// Campaign again after losing leadership or being removed from the queue
    #[arg(long)]
    repeat: bool,
    #[command(flatten)]
    options: Options,
}

const WORDING: Wording = Wording {
    what: "the leadership of",
    acquired: "elected leader of",
    released: "resigned from",
    kind: HoldKind::Lead,
};

/// Pause before campaigning again, so that a cluster that is down is not flooded.
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl Elect {
    pub async fn run(self, context: &Context) -> Result<()> {
        let (name, value) = match &self.arguments[..] {
            [name] => (text(name)?, None),
            [name, value] => (text(name)?, Some(text(value)?)),
            _ => {
                return Err(Failure::arguments(
                    "elect takes one election name argument and an optional proposal argument",
                ));
            }
        };
        if self.listen {
            if value.is_some() || !self.command.is_empty() {
                return Err(Failure::arguments("proposal given but -l is set"));
            }
            return self.observe(context, name).await;
        }
        if self.candidates {
            if value.is_some() || !self.command.is_empty() {
                return Err(Failure::arguments(
                    "--candidates takes only an election name",
                ));
            }
            return candidates(context, name).await;
        }
        if self.hand_over {
            let (Some(value), []) = (value, &self.command[..]) else {
                return Err(Failure::arguments(
                    "--hand-over takes an election name and the successor's value",
                ));
            };
            return self.hand_over(context, name, value).await;
        }
        verbs::warn(Kind::Election, &self.arguments, &self.command);
        if value.is_none() && self.command.is_empty() {
            return Err(Failure::arguments("no proposal argument but -l not set"));
        }
        let mut signals = Signals::new(!self.command.is_empty())?;
        // An endpoint that was never reachable is more likely misspelt than down.
        let mut has_campaigned = false;
        let reporter = Reporter {
            quiet: self.options.quiet,
        };
        loop {
            let ended = self
                .lead(context, name, value, &mut signals, &mut has_campaigned)
                .await;
            match ended {
                Err(failure)
                    if self.repeat
                        && has_campaigned
                        && (failure.code == LOST || failure.is_transient) =>
                {
                    // Print only the first line: the rest is advice about misspelt endpoints.
                    let what = failure.text.lines().next().unwrap_or_default();
                    reporter.report(format_args!("{what}; campaigning again"));
                    tokio::select! {
                        () = tokio::time::sleep(RETRY_DELAY) => {}
                        signal = signals.end() => return Err(Failure::silent(exit_code_for(signal))),
                    }
                }
                ended => return ended,
            }
        }
    }

    async fn lead(
        &self,
        context: &Context,
        name: &str,
        value: Option<&str>,
        signals: &mut Signals,
        has_campaigned: &mut bool,
    ) -> Result<()> {
        let mut holding = Holding::open(
            context,
            &self.options,
            name,
            WORDING,
            &self.command,
            signals,
        )
        .await?;
        *has_campaigned = true;
        let value = value.map_or_else(|| holding.session.label().to_owned(), str::to_owned);
        let held = match self.priority {
            priority if self.options.never_waits() => {
                let tried =
                    try_campaign(&holding.session.baton.election(name), &value, priority).await;
                holding.finish_try(tried).await?
            }
            Some(priority) => holding.wait_with_priority(&value, priority).await?,
            None => {
                holding
                    .wait(|it| Ok(it.session.baton.election(name).campaign(&value)))
                    .await?
            }
        };
        let fence = held.grant().fence().clone();
        let environment = vec![
            ("BATON_ELECTION_NAME", name.to_owned()),
            ("BATON_ELECTION_VALUE", value),
            ("BATON_LOCK_KEY", fence.key),
            ("BATON_FENCING_TOKEN", fence.token.to_string()),
        ];
        holding
            .run_and_release(held, &self.command, environment)
            .await
    }

    async fn observe(&self, context: &Context, name: &str) -> Result<()> {
        let reporter = Reporter {
            quiet: self.options.quiet,
        };
        let mut signals = Signals::new(false)?;
        let session = Session::open(Baton::builder(&context.client).ttl(self.options.ttl)).await?;
        let mut leaders = session.baton.election(name).observe();
        loop {
            let event = tokio::select! {
                event = leaders.next() => event,
                _ = signals.end() => {
                    let _ = tokio::time::timeout(context.flags.command_timeout, session.close()).await;
                    return Ok(());
                }
            };
            match event {
                Some(Ok(LeaderEvent::Elected(leader) | LeaderEvent::Updated(leader))) => {
                    let key = Get::key(&leader.candidate.key).revision(leader.revision);
                    match context.client.get(key).await {
                        Ok(found) => context.output.print(&Reply::Get(&found))?,
                        // The observer reports the current leader after a compaction or a cluster reset.
                        Err(baton_client::Error::Refused(refusal))
                            if refusal.is_compacted() || refusal.is_future_revision() => {}
                        Err(error) => return Err(error.into()),
                    }
                }
                Some(Ok(LeaderEvent::NoLeader { .. })) => {
                    reporter.report(format_args!("election {name:?} has no leader"));
                    let queue = session
                        .baton
                        .election(name)
                        .candidates()
                        .await
                        .unwrap_or_default();
                    if let Some(first) = queue.first().filter(|first| first.session.is_none()) {
                        let about = stray::about(context, name, first).await;
                        print_stderr(format_args!("batonctl: {about}"));
                    }
                }
                Some(Ok(_)) => {}
                Some(Err(error)) => return Err(error.into()),
                None => return Err(Failure::error("elect: observer lost")),
            }
        }
    }
}

impl Elect {
    async fn hand_over(&self, context: &Context, name: &str, value: &str) -> Result<()> {
        let mut signals = Signals::new(false)?;
        let timeout = Timeout::start(self.options.timeout.filter(|limit| !limit.is_zero()));
        let opening = Session::temporary(context);
        let session = timeout.prepare(opening).await?;
        let handing = self.hand_over_by(context, &session, name, value);
        let failed = format!("the leader of {name:?} has not handed over");
        let handed = tokio::select! {
            handed = timeout.wait(context, handing, &failed) => handed,
            signal = signals.end() => Err(Failure::silent(exit_code_for(signal))),
        };
        close_after(context, session, &handed).await;
        handed?;
        output::print_line(format!("{value} leads {name}"))
    }

    /// Returns once the candidate with this value leads.
    async fn hand_over_by(
        &self,
        context: &Context,
        session: &Session,
        name: &str,
        value: &str,
    ) -> Result<()> {
        let reporter = Reporter {
            quiet: self.options.quiet,
        };
        let election = session.baton.election(name);
        let mut changes = election.observe();
        let mut requested = None;
        loop {
            // The order matters: a session that is no longer a candidate may have become the leader.
            let mut waiting = election.successors().await?.into_iter();
            let successor = waiting.find(|candidate| candidate.value == value);
            let mut line = election.candidates().await?.into_iter();
            let leader = line.next();
            if leader.as_ref().is_some_and(|leader| leader.value == value) {
                return Ok(());
            }
            let Some(successor) = successor.map(|candidate| candidate.session) else {
                return Err(Failure::error(format!(
                    "no candidate with a priority has the value {value:?}: list the candidates with batonctl elect --candidates \
                     {}",
                    word(name)
                )));
            };
            if let Some(next) = line.next() {
                return Err(Failure::error(format!(
                    "cannot hand over: {} has no priority, so it is elected next and cannot be skipped. Restart that candidate \
                     with --priority",
                    describe_waiter(&next)
                )));
            }
            if let Some(leader) = leader.filter(|leader| requested != Some(leader.token)) {
                if self.force {
                    return force(context, name, leader.token, successor).await;
                }
                requested = session
                    .baton
                    .mutex(name)
                    .request_release(&format!("{HAND_OVER}{successor}"))
                    .await?;
                reporter.report(format_args!(
                    "asked {} to hand over",
                    describe_waiter(&leader)
                ));
            }
            if self.options.never_waits() {
                let text = format!("the leader of {name:?} has not handed over yet");
                return Err(Failure::new(NOT_ACQUIRED, text));
            }
            tokio::select! {
                change = changes.next() => drop(change.transpose()?),
                () = tokio::time::sleep(RECHECK_INTERVAL) => {}
            }
        }
    }
}

/// Becomes the leader only if there is no leader and no candidate that would be elected first.
async fn try_campaign(
    election: &Election,
    value: &str,
    priority: Option<u16>,
) -> std::result::Result<Option<Leadership>, Error> {
    if let Some(priority) = priority {
        let waiting = election.successors().await?;
        if waiting.iter().any(|other| other.priority <= priority) {
            return Ok(None);
        }
    }
    election.try_campaign(value).await
}

/// Asks the server to replace the leader that has `token` with a candidate.
async fn force(context: &Context, name: &str, token: Token, to: SessionId) -> Result<()> {
    context.require_baton("a forced handover").await?;
    let mut baton = BatonClient::new(context.client.raw().await?);
    let request = pb::HandOverRequest {
        election: name.to_owned(),
        fencing_token: token.revision(),
        to: Some(To::Session(to.lease())),
    };
    let response = baton.hand_over(request).await;
    response.map_err(|status| Failure::error(status.message().to_owned()))?;
    Ok(())
}

/// Interval between checks that the successor is still a candidate.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

async fn candidates(context: &Context, name: &str) -> Result<()> {
    let rows = LockStatus::read(&context.client, &name.into())
        .await?
        .entries;
    if context.output.is_json() {
        return json_line(|json| {
            json.object(|json| {
                json.field("name").text(name);
                json.field("candidates").array(&rows, |json, row| {
                    json.object(|json| {
                        json.field("place").plain(row.position);
                        if let Some(priority) = row.priority {
                            json.field("priority").plain(priority);
                        }
                        json.field("session").text(&session_of(&row.waiter));
                        json.text("label", &row.waiter.label);
                        json.bytes("value", &row.waiter.value);
                        if row.waiter.session.is_none() {
                            json.field("key").text(&row.waiter.key);
                            json.field("stray").plain(true);
                        }
                    });
                });
            });
        });
    }
    if rows.is_empty() {
        return output::print_line(format!("Nobody leads {name}, or wants to"));
    }
    let columns = [
        Column::Text("PLACE"),
        Column::Number("PRIORITY"),
        Column::Text("SESSION"),
        Column::Text("WHO"),
        Column::Text("VALUE"),
    ];
    let cells = rows.into_iter().map(|row| {
        vec![
            match row.position {
                _ if row.waiter.session.is_none() => "blocks".to_owned(),
                0 => "leads".to_owned(),
                place => format!("waits {place}"),
            },
            row.priority
                .map_or_else(|| "-".to_owned(), |priority| priority.to_string()),
            session_of(&row.waiter),
            match row.waiter.session {
                Some(_) => row.waiter.label,
                None => describe_waiter(&row.waiter),
            },
            String::from_utf8_lossy(&row.waiter.value).into_owned(),
        ]
    });
    table_or_columns(&context.output, &columns, cells.collect())
}
