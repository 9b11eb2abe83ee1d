//! The command tree: parses the command line, dispatches to a command, and words usage errors like etcdctl.

use std::ffi::OsString;
use std::io::IsTerminal;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use futures_util::TryFutureExt;
use futures_util::future::LocalBoxFuture;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::arguments::{Program, normalize};
use crate::commands::{
    alarm, auth, barrier, check, cluster, completion, counter, debug, elect, endpoint, follow,
    group, guard, history, input, inspect, kv, latch, lease, lock, maintenance, man, member,
    mirror, once, queue, quota, rate, run, schedule, semaphore, service, shard, snapshot, txn,
    verbs, version, watch, why,
};
use crate::context::Context;
use crate::error::{BAD_ARGUMENTS, Failure, LOST, Result};
use crate::flags::{self, Flags};
use crate::help;
use crate::missing::Subjects;
use crate::outage;
use crate::output::{self, print_stderr};
use crate::target::Target;

/// Command-line client for Baton: locks, leader election, job queues and every etcdctl command.
#[derive(Debug, Parser)]
#[command(
    name = "batonctl",
    version,
    disable_version_flag = true,
    subcommand_required = true,
    max_term_width = 100,
    after_help = "\
Examples:
  batonctl lock nightly-report -- ./report.sh
  batonctl elect scheduler -- ./scheduler
  batonctl run --singleton --cron '*/5 * * * *' -- ./report.sh
  batonctl put greeting hello
  batonctl watch --prefix config/

Run `batonctl COMMAND --help` for details and more examples, and `batonctl options` for all global
flags, including TLS. batonctl reads the same variables as the SDKs, such as BATON_ENDPOINTS.
BATONCTL_* overrides them and, like ETCDCTL_*, can set any global flag."
)]
struct Cli {
    #[command(flatten)]
    flags: Flags,
    #[command(subcommand)]
    command: Command,
    #[arg(skip)]
    subjects: Subjects,
    #[arg(skip)]
    target: Option<Target>,
}

#[derive(Debug, Subcommand)]
enum Command {
    Put(kv::Put),
    Get(kv::Get),
    Del(kv::Del),
    Txn(txn::Txn),
    #[command(visible_alias = "compact")]
    Compaction(kv::Compaction),
    Watch(watch::Watch),
    Follow(follow::Follow),
    Why(why::Why),
    Status(inspect::Status),
    List(inspect::List),
    Describe(inspect::Describe),
    #[command(subcommand)]
    Lease(lease::Lease),
    Lock(lock::Lock),
    Semaphore(semaphore::Semaphore),
    Elect(elect::Elect),
    #[command(subcommand)]
    Shard(shard::Shard),
    Run(run::Run),
    #[command(subcommand)]
    Schedule(schedule::Schedule),
    Once(once::Once),
    Rate(rate::Rate),
    #[command(subcommand)]
    Queue(queue::Queue),
    #[command(subcommand)]
    Barrier(barrier::Barrier),
    #[command(subcommand)]
    Latch(latch::Latch),
    #[command(subcommand)]
    Counter(counter::Counter),
    #[command(subcommand)]
    Guard(guard::Guard),
    History(history::History),
    #[command(subcommand)]
    Service(service::Service),
    #[command(subcommand)]
    Group(group::Group),
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    #[command(subcommand)]
    Cert(cluster::Cert),
    #[command(subcommand)]
    Member(member::Member),
    Endpoint(endpoint::Endpoint),
    #[command(subcommand)]
    Alarm(alarm::Alarm),
    #[command(subcommand)]
    Quota(quota::Quota),
    Defrag(maintenance::Defrag),
    MoveLeader(maintenance::MoveLeader),
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    #[command(subcommand)]
    Downgrade(maintenance::Downgrade),
    #[command(subcommand)]
    App(auth::App),
    #[command(subcommand)]
    Auth(auth::Auth),
    #[command(subcommand)]
    User(auth::User),
    #[command(subcommand)]
    Role(auth::Role),
    MakeMirror(mirror::MakeMirror),
    #[command(subcommand)]
    Check(check::Check),
    #[command(subcommand)]
    Debug(debug::Debugging),
    Completion(completion::Completion),
    #[command(hide = true)]
    Man(man::Man),
    /// List all global flags
    Options,
    Version(version::Version),
}

impl Command {
    /// Whether the command can outlast an outage, which [`outage::monitor`] then reports. `watch` and `lease keep-alive` manage
    /// their own streams and report for themselves.
    fn is_long_running(&self) -> bool {
        matches!(
            self,
            Self::Follow(_)
                | Self::Lock(_)
                | Self::Semaphore(_)
                | Self::Elect(_)
                | Self::Shard(_)
                | Self::Run(_)
                | Self::Once(_)
                | Self::Rate(_)
                | Self::Queue(_)
                | Self::Barrier(_)
                | Self::Latch(_)
                | Self::Service(_)
                | Self::Group(_)
                | Self::MakeMirror(_)
        )
    }
}

/// Runs the command of this process.
pub async fn run() -> Result<()> {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let Some(Cli {
        flags,
        command,
        subjects,
        target,
    }) = parse(&arguments)?
    else {
        return Ok(());
    };
    // These commands need no connection, so they ignore invalid connection flags.
    match command {
        Command::Completion(completion) => return completion.run(command_tree()),
        Command::Man(man) => return man.run(command_tree()),
        Command::Options => return options(),
        Command::Version(version) => return version.run(),
        Command::Cluster(cluster::Cluster::Init(init)) => return init.run(),
        Command::Cluster(cluster::Cluster::AddHost(add)) => return add.run(),
        Command::Cert(cert) => return cert.run(),
        _ => {}
    }
    flags.check_endpoints()?;
    if flags.debug {
        log_to_standard_error();
        print_stderr(format_args!("{:#?}", flags.without_secrets()));
    }
    let flags = flags.with_discovered_endpoints().await?;
    let context = Context {
        client: flags.client()?,
        output: flags.output()?,
        flags,
    };
    if command.is_long_running() {
        outage::monitor(&context.client);
    }
    let running = dispatch(command, &context);
    let running = running.map_err(|failure| match &target {
        Some(target) => target.explain(failure, context.client.user().unwrap_or_default()),
        None => failure,
    });
    let done = subjects.report_missing(&context, running).await;
    done.map_err(|failure| match context.flags.outage_exit_code {
        // A lost hold may have cut its command short, which the script must know.
        Some(code) if failure.is_transient && failure.code != LOST => failure.with_code(code),
        _ => failure,
    })
}

/// Boxes each command, so that the optimizer does not inline all of them into one function.
fn dispatch(command: Command, context: &Context) -> LocalBoxFuture<'_, Result<()>> {
    match command {
        Command::Put(put) => Box::pin(put.run(context)),
        Command::Get(get) => Box::pin(get.run(context)),
        Command::Del(del) => Box::pin(del.run(context)),
        Command::Txn(txn) => Box::pin(txn.run(context)),
        Command::Compaction(compaction) => Box::pin(compaction.run(context)),
        Command::Watch(watch) => Box::pin(watch.run(context)),
        Command::Follow(follow) => Box::pin(follow.run(context)),
        Command::Why(why) => Box::pin(why.run(context)),
        Command::Status(status) => Box::pin(status.run(context)),
        Command::List(list) => Box::pin(list.run(context)),
        Command::Describe(describe) => Box::pin(describe.run(context)),
        Command::Lease(lease) => Box::pin(lease.run(context)),
        Command::Lock(lock) => Box::pin(lock.run(context)),
        Command::Semaphore(semaphore) => Box::pin(semaphore.run(context)),
        Command::Elect(elect) => Box::pin(elect.run(context)),
        Command::Shard(shard) => Box::pin(shard.run(context)),
        Command::Run(run) => Box::pin(run.run(context)),
        Command::Schedule(schedule) => Box::pin(schedule.run(context)),
        Command::Once(once) => Box::pin(once.run(context)),
        Command::Rate(rate) => Box::pin(rate.run(context)),
        Command::Queue(queue) => Box::pin(queue.run(context)),
        Command::Barrier(barrier) => Box::pin(barrier.run(context)),
        Command::Latch(latch) => Box::pin(latch.run(context)),
        Command::Counter(counter) => Box::pin(counter.run(context)),
        Command::Guard(guard) => Box::pin(guard.run(context)),
        Command::Quota(quota) => Box::pin(quota.run(context)),
        Command::History(history) => Box::pin(history.run(context)),
        Command::Service(service) => Box::pin(service.run(context)),
        Command::Group(group) => Box::pin(group.run(context)),
        Command::Cluster(cluster::Cluster::Resize(resize)) => Box::pin(resize.run(context)),
        Command::Member(member) => Box::pin(member.run(context)),
        Command::Endpoint(endpoint) => Box::pin(endpoint.run(context)),
        Command::Alarm(alarm) => Box::pin(alarm.run(context)),
        Command::Debug(debug) => Box::pin(debug.run(context)),
        Command::Defrag(defrag) => Box::pin(defrag.run(context)),
        Command::MoveLeader(move_leader) => Box::pin(move_leader.run(context)),
        Command::Snapshot(snapshot) => Box::pin(snapshot.run(context)),
        Command::Downgrade(downgrade) => Box::pin(downgrade.run(context)),
        Command::App(auth::App::Add(add)) => Box::pin(add.run(context)),
        Command::App(auth::App::Remove(remove)) => Box::pin(remove.run(context)),
        Command::Auth(auth) => Box::pin(auth.run(context)),
        Command::User(user) => Box::pin(user.run(context)),
        Command::Role(role) => Box::pin(role.run(context)),
        Command::MakeMirror(mirror) => Box::pin(mirror.run(context)),
        Command::Check(check) => Box::pin(check.run(context)),
        Command::Completion(_)
        | Command::Man(_)
        | Command::Options
        | Command::Version(_)
        | Command::Cluster(_)
        | Command::Cert(_) => Box::pin(async { Ok(()) }),
    }
}

/// Enables the debug logs of the client and recipe libraries.
fn log_to_standard_error() {
    let ours = Targets::new()
        .with_target("baton_client", LevelFilter::DEBUG)
        .with_target("baton_recipes", LevelFilter::DEBUG);
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .with_writer(|| output::LogWriter(|line| print_stderr(line)));
    tracing_subscriber::registry().with(lines).with(ours).init();
}

/// Points to `--help`, but only on a terminal: scripts match etcdctl's error output exactly.
pub fn print_usage_hint(failure: &Failure) {
    if failure.code == BAD_ARGUMENTS && std::io::stderr().is_terminal() {
        let arguments: Vec<OsString> = std::env::args_os().collect();
        let path = path(&command_tree(), &arguments);
        print_stderr(format_args!("Run '{path} --help' for usage."));
    }
}

/// Returns the definition of all commands and flags.
pub fn command_tree() -> clap::Command {
    help::with_grouped_commands(flags::as_in_go(Cli::command()))
}

/// Returns `None` after printing help.
fn parse(arguments: &[OsString]) -> Result<Option<Cli>> {
    let mut command = command_tree();
    let invoked_as = Program::current();
    let arguments = normalize(&command, invoked_as, arguments);
    let typed = match command.try_get_matches_from_mut(&arguments) {
        Ok(matches) => matches,
        Err(error) => return explain(&error, &command, &arguments),
    };
    for variable in flags::unknown_variables(&command) {
        print_stderr(format_args!(
            "Warning: unrecognized environment variable {variable}"
        ));
    }
    // `cluster init` creates the file that BATONCTL_ENV_FILE may already name.
    let is_init = typed
        .subcommand_matches("cluster")
        .and_then(|it| it.subcommand_name())
        == Some("init");
    let from_environment = match invoked_as.reads_environment() && !is_init {
        true => flags::from_environment(&command, &typed)?,
        false => Vec::new(),
    };
    let (program, rest) = arguments.split_at(1);
    let all = program
        .iter()
        .cloned()
        .chain(from_environment.into_iter().map(OsString::from))
        .chain(rest.iter().cloned());
    // Moves `--ttl` and `--label` behind their command.
    let all = normalize(&command, invoked_as, &Vec::from_iter(all));
    let matches = match command.try_get_matches_from_mut(all) {
        Ok(matches) => matches,
        Err(error) => return explain(&error, &command, &arguments),
    };
    input::check_identifiers(&matches)?;
    let cli = Cli::from_arg_matches(&matches).map_err(|error| Failure::error(error.to_string()))?;
    let subjects = Subjects::of(&matches);
    let target = Target::of(&matches);
    Ok(Some(Cli {
        subjects,
        target,
        ..cli
    }))
}

/// Prints help, or converts a clap error to etcdctl's wording.
fn explain(
    error: &clap::Error,
    command: &clap::Command,
    arguments: &[OsString],
) -> Result<Option<Cli>> {
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.clone(),
        Some(ContextValue::Strings(texts)) => texts.join(", "),
        _ => String::new(),
    };
    let argument = context(ContextKind::InvalidArg);
    let name = argument.split(['[', '=', ' ']).next().unwrap_or_default();
    let value = context(ContextKind::InvalidValue);
    // A word after an unknown command names no command, although `v` is short for `version`.
    let unknown = context(ContextKind::InvalidSubcommand);
    let end = arguments
        .iter()
        .position(|word| !unknown.is_empty() && *word == *unknown);
    let known = &arguments[..end.unwrap_or(arguments.len())];
    let path = path(command, known);
    let text = match error.kind() {
        ErrorKind::DisplayHelp
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            output::print(error.to_string())?;
            return Ok(None);
        }
        ErrorKind::UnknownArgument if name.starts_with("--") => {
            let suggested = context(ContextKind::SuggestedArg);
            let suggested = suggested.split(['[', '=', ' ']).next().unwrap_or_default();
            format!("unknown flag: {name}{}", did_you_mean(suggested))
        }
        ErrorKind::UnknownArgument if name.starts_with('-') => {
            let letter = &name[1..];
            format!("unknown shorthand flag: '{letter}' in {name}")
        }
        ErrorKind::UnknownArgument => {
            format!("unexpected argument {:?}", masked(&argument, arguments))
        }
        ErrorKind::InvalidValue if value.is_empty() => format!("flag needs an argument: {name}"),
        ErrorKind::ValueValidation => {
            let source = std::error::Error::source(error);
            let reason = source.map_or_else(String::new, |source| format!(": {source}"));
            match name.starts_with('-') {
                true => format!("invalid argument {value:?} for {name:?} flag{reason}"),
                // The value may be NAME:PASSWORD, as for `user add`.
                false if name == "<NAME>" && value.contains(':') => format!("invalid name{reason}"),
                false => format!("invalid argument {value:?}{reason}"),
            }
        }
        ErrorKind::InvalidSubcommand => {
            // clap also suggests short names, which are rarely what was meant.
            let suggested = match error.get(ContextKind::SuggestedSubcommand) {
                Some(ContextValue::Strings(names)) => names.iter().max_by_key(|name| name.len()),
                _ => None,
            };
            let suggested = suggested.filter(|name| name.len() + 1 >= unknown.len());
            let near = nearest(command, known, &unknown);
            let synonym = synonym(&unknown).filter(|_| path == command.get_name());
            let suggested = synonym
                .map(str::to_owned)
                .or(near)
                .or_else(|| suggested.cloned());
            let suggested = suggested.map_or_else(String::new, |name| did_you_mean(&name));
            let unknown = masked(&unknown, arguments);
            format!("unknown command {unknown:?} for {path:?}{suggested}")
        }
        _ => {
            let text = error.to_string();
            let text = text.strip_prefix("error: ").unwrap_or(&text);
            let lines = text.lines().take_while(|line| !line.is_empty());
            lines.map(str::trim).collect::<Vec<_>>().join(" ")
        }
    };
    // `rate` requires a flag, so `rate list` never gets to run.
    if path == "batonctl rate" {
        let words = arguments.split(|word| word == "rate").nth(1);
        verbs::warn(inspect::Kind::Rate, words.unwrap_or_default(), &[]);
    }
    let takes_command = [
        "lock",
        "semaphore",
        "elect",
        "watch",
        "pop",
        "once",
        "rate",
        "join",
    ]
    .iter()
    .any(|name| path.ends_with(name));
    let is_unknown = error.kind() == ErrorKind::UnknownArgument;
    let offline = match is_unknown {
        true => offline_hint(&path, name),
        false => offline_hint(&path, &unknown),
    };
    let hint = if let Some(hint) = offline {
        hint
    } else if is_unknown && matches!(name.as_bytes(), [b'-', b'0'..=b'9', ..]) {
        "A duration or count must not be negative. Put -- before other arguments that start with a dash. "
    } else if is_unknown
        && arguments.iter().any(|word| word == "--")
        && let Some((_, name)) = path.split_once(" lock ")
    {
        &format!("To run a command under a lock named {name:?}, write `lock -- {name} COMMAND`. ")
    } else if is_unknown && takes_command {
        "Put -- before the command to run and its flags. "
    } else {
        ""
    };
    Err(Failure::error(format!(
        "{text}\n{hint}Run '{path} --help' for usage."
    )))
}

/// Masks a stray word that follows a login flag without its secret, as in `--user alice PASSWORD`.
fn masked<'a>(word: &'a str, arguments: &[OsString]) -> &'a str {
    let lacks_password = |user: &str| !user.contains(':') || user.ends_with(':');
    let words: Vec<_> = arguments.iter().filter_map(|it| it.to_str()).collect();
    let is_secret = |at: usize| match words[..at] {
        [.., "--password=" | "--auth-jwt-token="] => true,
        [.., "--user", user] => lacks_password(user),
        [.., flag] => flag.strip_prefix("--user=").is_some_and(lacks_password),
        [] => false,
    };
    match (0..words.len()).any(|at| words[at] == word && is_secret(at)) {
        true => "***",
        false => word,
    }
}

/// Returns the replacement for one of etcdutl's commands that work on the files of a stopped member.
fn offline_hint(path: &str, unknown: &str) -> Option<&'static str> {
    Some(match (path, unknown) {
        ("batonctl defrag", "--data-dir") => {
            "Baton defragments only a running member: start it, and pass --endpoints instead. "
        }
        ("batonctl", "hashkv") => {
            "Use 'endpoint hashkv' on a running member, or 'snapshot status' to verify a backup. "
        }
        ("batonctl", "migrate") => {
            "To import etcd's data directory, start batond with --migrate-from-etcd. Baton's own needs no migration. "
        }
        _ => return None,
    })
}

/// Returns the command that other tools call `word`.
fn synonym(word: &str) -> Option<&'static str> {
    Some(match word {
        "cron" => "run --singleton --cron",
        "set" => "put",
        "delete" | "remove" | "rm" => "del",
        "ls" => "list",
        _ => return None,
    })
}

/// Returns the subcommand that is one typo away from `unknown`.
fn nearest(command: &clap::Command, arguments: &[OsString], unknown: &str) -> Option<String> {
    let mut command = command;
    for argument in arguments.iter().skip(1) {
        command = command.find_subcommand(argument).unwrap_or(command);
    }
    let names = command.get_subcommands().map(clap::Command::get_name);
    let mut near = names.filter(|name| help::is_typo(unknown, name));
    near.next().map(str::to_owned)
}

fn did_you_mean(suggested: &str) -> String {
    if suggested.is_empty() {
        String::new()
    } else {
        format!("; did you mean {suggested}?")
    }
}

/// Returns the subcommand path that the arguments name, such as `batonctl lease grant`.
fn path(command: &clap::Command, arguments: &[OsString]) -> String {
    let mut path = command.get_name().to_owned();
    let mut command = command;
    for argument in arguments.iter().skip(1) {
        if let Some(deeper) = command.find_subcommand(argument) {
            path = format!("{path} {}", deeper.get_name());
            command = deeper;
        }
    }
    path
}

/// Prints all global flags, including those hidden from `--help`.
fn options() -> Result<()> {
    let mut command = command_tree()
        .mut_args(|arg| arg.hide(false))
        .disable_help_subcommand(true)
        .help_template("The following options can be passed to any command:\n\n{options}\n");
    let help = command.render_long_help();
    output::print(help.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Option<Cli>> {
        parse(&Vec::from_iter(line.split(' ').map(OsString::from)))
    }

    #[test]
    fn another_tools_verb_suggests_the_command_that_does_it() {
        for (line, meant) in [("batonctl set k v", "put"), ("batonctl delete k", "del")] {
            let error = parsed(line).unwrap_err().text;
            let expected = format!("for \"batonctl\"; did you mean {meant}?");
            assert!(error.contains(&expected), "{error}");
        }
    }

    #[test]
    fn the_version_flag_is_the_version_command() {
        let cli = parsed("batonctl --version").unwrap().unwrap();
        assert!(matches!(cli.command, Command::Version(_)));
    }
}
