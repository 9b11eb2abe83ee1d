//! `batonctl watch`: prints events on keys, and optionally runs a command for each.

use std::ffi::{OsStr, OsString};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use baton_cli_common::bounded;
use baton_client::{Raw, ResumePoint, WatchError};
use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::Event;
use clap::{Args, Parser};
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Command;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status, Streaming};

use super::{bytes, kv, words};
use crate::context::Context;
use crate::error::{ERROR, Failure, INTERRUPTED, INVALID_INPUT, Result, status_text};
use crate::flags;
use crate::go;
use crate::outage::Outage;
use crate::output::{self, Reply, print_stderr};

/// Stream changes to a key or a range of keys
#[derive(Args, Clone, Debug)]
#[command(
    override_usage = "batonctl watch [options] [KEY] [RANGE_END] [-- COMMAND...]",
    after_help = "\
Runs until interrupted, and resumes on another endpoint if a member fails. Exits with code 5 if the
cluster was reset or restored from a backup in the meantime.

A command, if given, runs once per event with ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE,
ETCD_WATCH_KEY and ETCD_WATCH_VALUE in its environment. The last three are double-quoted and
escaped.

KEY can also be set with BATONCTL_WATCH_KEY (or ETCDCTL_WATCH_KEY), and RANGE_END with
BATONCTL_WATCH_RANGE_END.

Examples:
  batonctl watch greeting
  batonctl watch --prefix config/ --prev-kv
  batonctl watch --rev=42 greeting      # replay from revision 42
  batonctl watch --prefix config/ -- ./reload.sh
  batonctl watch -i                     # then type `watch greeting` or `progress`"
)]
pub struct Watch {
    /// Key, and optionally the exclusive end of a range
    #[arg(value_name = "KEY [RANGE_END]", hide = true)]
    arguments: Vec<OsString>,
    /// Command to run for each event
    #[arg(last = true, hide = true)]
    command: Vec<OsString>,
    /// Read watch requests from standard input, one per line
    #[arg(short, long)]
    interactive: bool,
    /// Watch all keys with the prefix KEY
    #[arg(long)]
    prefix: bool,
    /// Start at this revision (0: only future changes)
    #[arg(long, default_value = "0", hide_default_value = true, value_parser = go::int_flag, allow_negative_numbers = true)]
    rev: i64,
    /// Also print the previous key and value
    #[arg(long)]
    prev_kv: bool,
    /// Periodically print the current revision while there are no events
    #[arg(long)]
    progress_notify: bool,
}

/// One line of interactive input.
#[derive(Debug, Parser)]
#[command(
    no_binary_name = true,
    disable_help_flag = true,
    disable_help_subcommand = true
)]
enum Line {
    Watch(Watch),
    Progress,
}

const BAD_NUMBER: &str = "bad number of arguments";

/// Returns the key and optional range end from the `WATCH_KEY` and `WATCH_RANGE_END` variables, with either prefix.
fn from_environment() -> Result<Option<(OsString, Option<OsString>)>> {
    let variable = |name: &str| {
        ["BATONCTL", "ETCDCTL"].iter().find_map(|prefix| {
            std::env::var_os(format!("{prefix}_{name}")).filter(|value| !value.is_empty())
        })
    };
    match (variable("WATCH_KEY"), variable("WATCH_RANGE_END")) {
        (Some(key), end) => Ok(Some((key, end))),
        (None, None) => Ok(None),
        (None, Some(end)) => Err(Failure::arguments(format!(
            "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={}",
            go::quote(&bytes(&end))
        ))),
    }
}

impl Watch {
    pub async fn run(self, context: &Context) -> Result<()> {
        if self.interactive {
            from_environment()?;
            return interactive(context).await;
        }
        if self.command.is_empty()
            && std::env::args_os().next_back().as_deref() == Some(OsStr::new("--"))
        {
            return Err(Failure::arguments(format!(
                "{BAD_NUMBER} (found separator --, but no commands)"
            )));
        }
        let mut stream = Stream::new(context.clone(), self.request()?, self.command);
        let (_keep_open, progress) = mpsc::channel(1);
        stream.run(progress).await
    }

    fn request(&self) -> Result<pb::WatchCreateRequest> {
        let (key, end) = match (from_environment()?, &self.arguments[..]) {
            (Some((key, end)), []) => (key, end),
            (Some(_), _) => {
                return Err(Failure::arguments(format!(
                    "{BAD_NUMBER} (found conflicting environment key)"
                )));
            }
            (None, [key]) => (key.clone(), None),
            (None, [key, end]) => (key.clone(), Some(end.clone())),
            (None, _) => return Err(Failure::arguments(BAD_NUMBER)),
        };
        if self.prefix && end.is_some() {
            return Err(Failure::arguments(
                "`range_end` and `--prefix` are mutually exclusive",
            ));
        }
        let end = end.map(|end| bytes(&end));
        let (key, range_end) = kv::range(bytes(&key), end, self.prefix, false);
        Ok(pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: self.rev,
            progress_notify: self.progress_notify,
            prev_kv: self.prev_kv,
            ..Default::default()
        })
    }
}

/// Reads watch commands from standard input and runs them concurrently. `progress` requests a progress notification from each.
async fn interactive(context: &Context) -> Result<()> {
    // `bounded::read_line` would block the watches.
    let room = bounded::BYTES_MAX as u64 + 1;
    let mut lines = BufReader::new(tokio::io::stdin()).take(room).lines();
    let mut watches = JoinSet::new();
    let mut progress: Vec<mpsc::Sender<()>> = Vec::new();
    loop {
        let line = tokio::select! {
            line = lines.next_line() => line,
            Some(ended) = watches.join_next() => match ended {
                // Only a failed command ends the other watches.
                Ok(Err(failure)) if is_command_failure(&failure) => return Err(failure),
                _ => continue,
            },
        };
        lines.get_mut().set_limit(room);
        let line = match line {
            Ok(Some(line)) if line.len() > bounded::BYTES_MAX => {
                let error = bounded::too_large("a line", bounded::BYTES_MAX);
                return Err(invalid_input(&error.to_string()));
            }
            Ok(Some(line)) => line,
            Ok(None) => return Err(invalid_input("EOF")),
            Err(error) => return Err(invalid_input(&error.to_string())),
        };
        let words = words(&line).map_err(|error| Failure::new(INVALID_INPUT, error))?;
        let is_separator_last = words.last().map(OsString::as_os_str) == Some(OsStr::new("--"));
        if is_separator_last {
            print_stderr(format_args!(
                "Invalid command {line} ({BAD_NUMBER} (found separator --, but no commands))"
            ));
            continue;
        }
        match words.first().and_then(|word| word.to_str()) {
            None => {
                print_stderr(format_args!(
                    "Invalid command: {line} (watch and progress supported)"
                ));
                continue;
            }
            Some("watch" | "progress") => {}
            Some(_) => {
                print_stderr(format_args!("Invalid command {line} (only support watch)"));
                continue;
            }
        }
        match flags::parse_as_in_go::<Line>(words) {
            Ok(Line::Watch(watch)) => match watch.request() {
                Ok(request) => {
                    let mut stream = Stream::new(context.clone(), request, watch.command);
                    let (sender, receiver) = mpsc::channel(1);
                    progress.push(sender);
                    watches.spawn(async move { stream.run(receiver).await });
                }
                Err(failure) => {
                    print_stderr(format_args!("Invalid command {line} ({})", failure.text))
                }
            },
            Ok(Line::Progress) => {
                for watch in &progress {
                    let _ = watch.send(()).await;
                }
            }
            Err(error) => {
                let error = error.to_string();
                let reason = error.strip_prefix("error: ").unwrap_or(&error);
                let reason = reason.lines().next().unwrap_or_default();
                print_stderr(format_args!("Invalid command {line} ({reason})"));
            }
        }
    }
}

fn invalid_input(why: &str) -> Failure {
    Failure::new(
        INVALID_INPUT,
        format!("error reading watch request line: {why}"),
    )
}

/// A failed command has already been reported, so its failure has no message.
fn is_command_failure(failure: &Failure) -> bool {
    failure.text.is_empty()
}

/// A watch that resumes on another member after a failure.
struct Stream {
    context: Context,
    request: pb::WatchCreateRequest,
    resume_point: ResumePoint,
    command: Vec<OsString>,
    /// Number of reconnection attempts, which selects the next endpoint.
    attempts: usize,
    /// When the stream broke, if no response has arrived since.
    broken: Option<Instant>,
    outage: Outage,
}

/// Why a stream ended.
enum Ended {
    /// The server canceled the watch, and a retry would be canceled too.
    Canceled,
    /// The connection or the member failed.
    Disconnected(Status),
}

impl Stream {
    fn new(context: Context, request: pb::WatchCreateRequest, command: Vec<OsString>) -> Self {
        Self {
            context,
            resume_point: ResumePoint::new(&request),
            request,
            command,
            attempts: 0,
            broken: None,
            outage: Outage::default(),
        }
    }

    /// Watches until the server cancels the watch or a command fails. Both are errors.
    async fn run(&mut self, mut progress: mpsc::Receiver<()>) -> Result<()> {
        let mut raw = self.context.client.raw().await?;
        loop {
            let (requests, receiver) = mpsc::channel(4);
            let create = RequestUnion::CreateRequest(self.request.clone());
            let _ = requests.send(request(create)).await;
            let mut opening = Request::new(ReceiverStream::new(receiver));
            // Require a leader, so that a partitioned member ends the watch instead of going silent.
            let leader = AsciiMetadataValue::from_static("true");
            opening.metadata_mut().insert("hasleader", leader);
            let mut client = WatchClient::new(raw.clone()).max_decoding_message_size(usize::MAX);
            let ended = match client.watch(opening).await {
                Ok(responses) => {
                    let mut responses = responses.into_inner();
                    self.follow(&raw, &mut responses, &requests, &mut progress)
                        .await?
                }
                Err(status) => Ended::Disconnected(status),
            };
            match ended {
                Ended::Canceled => {}
                Ended::Disconnected(status) if is_transient(&status) => {
                    raw = self.reconnect(&status).await?;
                    continue;
                }
                Ended::Disconnected(status) => {
                    print_stderr(format_args!(
                        "watch was canceled ({})",
                        status_text(&status)
                    ));
                }
            }
            return Err(canceled());
        }
    }

    /// Connects to the next reachable member. Retries forever, because a cluster that was reachable once is expected to
    /// recover. Fails if the cluster has been reset.
    async fn reconnect(&mut self, why: &Status) -> Result<Raw> {
        let endpoints = self.context.client.endpoints();
        let mut cause = why.message().to_owned();
        let broken = *self.broken.get_or_insert_with(Instant::now);
        loop {
            tokio::time::sleep(RECONNECT_DELAY).await;
            if broken.elapsed() >= OUTAGE_REPORT_DELAY {
                self.outage.failed(format_args!(
                    "the watch was interrupted ({cause}); it resumes when a member at {} becomes available",
                    endpoints.join(", ")
                ));
            }
            self.attempts += 1;
            let endpoint = &endpoints[self.attempts % endpoints.len()];
            let client = self.context.client.at(endpoint)?;
            let raw = match tokio::time::timeout(CONNECT_TIMEOUT, client.raw()).await {
                Ok(Ok(raw)) => raw,
                Ok(Err(error)) => {
                    cause = error.to_string();
                    continue;
                }
                Err(_) => {
                    cause = client.endpoint_failures().unwrap_or(cause);
                    continue;
                }
            };
            let limit = self.context.flags.command_timeout;
            match tokio::time::timeout(limit, self.resume_point.verify(&raw)).await {
                Ok(Ok(())) => return Ok(raw),
                Ok(Err(error @ WatchError::Reset { .. })) => {
                    print_stderr(format_args!(
                        "watch was canceled ({error}); read the keys again, then start a new watch"
                    ));
                    return Err(canceled());
                }
                Ok(Err(WatchError::Failed(baton_client::Error::Unavailable { last, .. }))) => {
                    cause = last
                }
                Ok(Err(_)) | Err(_) => {}
            }
        }
    }

    async fn follow(
        &mut self,
        via: &Raw,
        responses: &mut Streaming<pb::WatchResponse>,
        requests: &mpsc::Sender<pb::WatchRequest>,
        progress: &mut mpsc::Receiver<()>,
    ) -> Result<Ended> {
        loop {
            let response = tokio::select! {
                response = responses.message() => response,
                Some(()) = progress.recv() => {
                    let progress_request = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
                    let _ = requests.send(request(progress_request)).await;
                    continue;
                }
            };
            let response = match response {
                Ok(Some(response)) => response,
                Ok(None) => {
                    return Ok(Ended::Disconnected(Status::unavailable("the stream ended")));
                }
                Err(status) => return Ok(Ended::Disconnected(status)),
            };
            if response.canceled {
                print_stderr(format_args!(
                    "watch was canceled ({})",
                    why_canceled(&response)
                ));
                self.context.output.print(&Reply::Watch(&response))?;
                return Ok(Ended::Canceled);
            }
            self.broken = None;
            self.outage.recovered("the watch has resumed");
            self.resume_point.record(&response);
            if let Some(sample) = self.resume_point.sample(via)
                && let Some(sample) = sample.await
            {
                self.resume_point.keep(sample);
            }
            let revision = response.header.map_or(0, |header| header.revision);
            if response.created {
                // Pin the start revision, so that no event is missed after a reconnect.
                if self.request.start_revision == 0 {
                    self.request.start_revision = revision + 1;
                }
                continue;
            }
            if response.events.is_empty() {
                output::print(format!("progress notify: {revision}\n"))?;
            }
            self.context.output.print(&Reply::Watch(&response))?;
            for event in &response.events {
                self.execute(revision, event).await?;
            }
            let seen = response.events.last().and_then(|event| event.kv.as_ref());
            let seen = seen.map_or(revision, |pair| pair.mod_revision);
            self.request.start_revision = self.request.start_revision.max(seen + 1);
        }
    }

    /// Runs the command, if any, for an event and waits for it to exit.
    async fn execute(&self, revision: i64, event: &Event) -> Result<()> {
        let Some((program, arguments)) = self.command.split_first() else {
            return Ok(());
        };
        let pair = event.kv.clone().unwrap_or_default();
        let kind = event.r#type().as_str_name();
        let ended = Command::new(program)
            .args(arguments)
            .env("ETCD_WATCH_REVISION", revision.to_string())
            .env("ETCD_WATCH_EVENT_TYPE", go::quote(kind.as_bytes()))
            .env("ETCD_WATCH_KEY", go::quote(&pair.key))
            .env("ETCD_WATCH_VALUE", go::quote(&pair.value))
            .stdin(Stdio::null())
            .status()
            .await;
        let why = match ended {
            Ok(status) if status.success() => return Ok(()),
            Ok(status) => exit_text(status),
            Err(error) => error.to_string(),
        };
        let quoted: Vec<String> = self
            .command
            .iter()
            .map(|word| go::quote(&bytes(word)))
            .collect();
        print_stderr(format_args!("command [{}] error ({why})", quoted.join(" ")));
        Err(Failure::silent(ERROR))
    }
}

/// Outages shorter than this are not reported.
const OUTAGE_REPORT_DELAY: Duration = Duration::from_secs(5);
/// Delay between reconnection attempts.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);
/// Timeout for connecting to one member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

fn canceled() -> Failure {
    Failure::new(INTERRUPTED, "watch is canceled by the server")
}

fn request(union: RequestUnion) -> pb::WatchRequest {
    pb::WatchRequest {
        request_union: Some(union),
    }
}

/// Returns whether the error is transient, so that a retry may succeed.
fn is_transient(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable | Code::Internal | Code::Cancelled => true,
        // A broken connection has no dedicated status code.
        Code::Unknown => !status.message().starts_with("etcdserver: "),
        _ => false,
    }
}

fn why_canceled(response: &pb::WatchResponse) -> String {
    if response.compact_revision != 0 {
        "etcdserver: mvcc: required revision has been compacted".to_owned()
    } else if response.cancel_reason.is_empty() {
        "etcdserver: mvcc: required revision is a future revision".to_owned()
    } else {
        status_text(&Status::failed_precondition(response.cancel_reason.clone()))
    }
}

/// Formats an exit status in the style of Go's `os/exec`.
fn exit_text(status: ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt;
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit status {code}"),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => status.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interactive_watch_takes_flags_and_a_command() {
        let words = words("watch foo --rev 3 bar -- echo -n hi").expect("words");
        let Ok(Line::Watch(watch)) = flags::parse_as_in_go::<Line>(words) else {
            panic!("no watch");
        };
        assert_eq!(watch.arguments, ["foo", "bar"]);
        assert_eq!(watch.command, ["echo", "-n", "hi"]);
        let request = watch.request().expect("a request");
        assert_eq!(request.range_end, "bar");
        assert_eq!(request.start_revision, 3);
    }
}
