//! Output formats (`--write-out`), byte-compatible with etcdctl, and writing to standard output and standard error.
//!
//! Each format is a module with one exhaustive `match` over [`Reply`], so that no format can miss a new variant.

mod fields;
mod json;
mod simple;
mod table;

use std::io::{ErrorKind, IsTerminal, Write};
use std::sync::OnceLock;
use std::sync::mpsc::{self, SyncSender};
use std::time::Duration;

use baton_cli_common::sanitize;
use baton_proto::etcdserverpb as pb;
use baton_snapshot::Summary;
use prost::Message;

pub use json::{Object, Value};
pub use sanitize::{on_one_line, url_list_error};
pub use simple::shown;

use crate::error::{BAD_FEATURE, Failure, Result};

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Human-readable text.
    Simple,
    /// One line of JSON, shaped like Go's structs: integers are numbers, bytes are base64, and zero fields are omitted.
    Json,
    /// One line per field.
    Fields,
    /// A table with borders. Of the [`Reply`] variants, only member lists, endpoints and snapshot summaries support it.
    Table,
    /// The encoded response message.
    Protobuf,
}

/// The health of one endpoint.
#[derive(Debug)]
pub struct Health {
    pub endpoint: String,
    /// Latency of the probe.
    pub took: Duration,
    /// The error, if the endpoint is unhealthy.
    pub error: Option<String>,
}

/// A result to print.
#[derive(Debug)]
pub enum Reply<'a> {
    /// A change without a result: its response header and a human-readable message.
    Done(Option<&'a pb::ResponseHeader>, String),
    /// Key-value pairs.
    Get(&'a pb::RangeResponse),
    /// The result of a put.
    Put(&'a pb::PutResponse),
    /// The result of a delete.
    Delete(&'a pb::DeleteRangeResponse),
    /// A transaction.
    Txn(&'a pb::TxnResponse),
    /// Events of a watch.
    Watch(&'a pb::WatchResponse),
    /// A new lease.
    Grant(&'a pb::LeaseGrantResponse),
    /// A renewed lease.
    KeepAlive(&'a pb::LeaseKeepAliveResponse),
    /// The remaining TTL of a lease, and whether to print its keys.
    TimeToLive(&'a pb::LeaseTimeToLiveResponse, bool),
    /// All leases.
    Leases(&'a pb::LeaseLeasesResponse),
    /// The response to adding a member, and the name that the new member must start with.
    MemberAdd(&'a pb::MemberAddResponse, &'a str),
    /// The members after a membership change, and a human-readable message.
    MembersChanged(&'a pb::MemberListResponse, String),
    /// The member list.
    MemberList(&'a pb::MemberListResponse),
    /// Health of endpoints.
    Health(&'a [Health]),
    /// The status of each endpoint.
    Status(&'a [(String, pb::StatusResponse)]),
    /// The KV hash of each endpoint.
    HashKv(&'a [(String, pb::HashKvResponse)]),
    /// Alarms.
    Alarm(&'a pb::AlarmResponse),
    /// The name of a downgrade step, and its response.
    Downgrade(&'static str, &'a pb::DowngradeResponse),
    /// A role's name and permissions.
    Role(&'a str, &'a pb::AuthRoleGetResponse),
    /// Names of roles.
    RoleList(&'a pb::AuthRoleListResponse),
    /// A user and its roles.
    User(&'a str, &'a pb::AuthUserGetResponse),
    /// Names of users.
    UserList(&'a pb::AuthUserListResponse),
    /// Whether authentication is enabled.
    AuthStatus(&'a pb::AuthStatusResponse),
    /// The summary of a snapshot file.
    Snapshot(&'a Summary),
}

/// A printer for one output format.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    format: Format,
    /// Prints bytes and IDs in hexadecimal.
    hex: bool,
    /// Omits keys. Only [`Format::Simple`] supports this.
    value_only: bool,
}

impl Output {
    pub fn new(format: Format, hex: bool) -> Self {
        Self {
            format,
            hex,
            value_only: false,
        }
    }

    pub fn is_json(&self) -> bool {
        self.format == Format::Json
    }

    pub fn is_simple(&self) -> bool {
        self.format == Format::Simple
    }

    pub fn format(&self) -> Format {
        self.format
    }

    /// Returns a printer that omits keys.
    #[must_use]
    pub fn value_only(mut self) -> Self {
        self.value_only = true;
        self
    }

    /// Prints and flushes a result.
    pub fn print(&self, reply: &Reply<'_>) -> Result<()> {
        print_data(self.render(reply)?)
    }

    /// Formats a result.
    pub fn render(&self, reply: &Reply<'_>) -> Result<Vec<u8>> {
        let mut out = Vec::new();
        match self.format {
            Format::Simple => simple::write(&mut out, reply, self.hex, self.value_only),
            Format::Json => json::write(&mut out, reply, self.hex),
            Format::Fields => fields::write(&mut out, reply, self.hex),
            Format::Table => table::write(&mut out, reply)?,
            Format::Protobuf => protobuf(&mut out, reply)?,
        }
        Ok(out)
    }
}

/// A column title and alignment.
#[derive(Clone, Copy, Debug)]
pub enum Column {
    /// Left-aligned.
    Text(&'static str),
    /// Right-aligned.
    Number(&'static str),
}

impl Column {
    fn title(self) -> &'static str {
        match self {
            Self::Text(title) | Self::Number(title) => title,
        }
    }
}

/// Prints the rows of one of Baton's own commands as a table or as plain columns.
pub fn table_or_columns(output: &Output, columns: &[Column], rows: Vec<Vec<String>>) -> Result<()> {
    let mut out = Vec::new();
    let rows: Vec<Vec<String>> = rows
        .iter()
        .map(|row| row.iter().map(|cell| on_one_line(cell)).collect())
        .collect();
    match output.format {
        Format::Table => {
            let titles: Vec<&str> = columns.iter().map(|column| column.title()).collect();
            table::draw(&mut out, &titles, &rows);
        }
        Format::Simple => table::columns(&mut out, columns, &rows),
        Format::Fields => return Err(unsupported("fields")),
        Format::Protobuf => return Err(unsupported("protobuf")),
        Format::Json => return Err(unsupported("json")),
    }
    print_data(&out)
}

/// Quotes text as one shell word, for commands that users copy.
pub fn word(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-:@%+=,".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "'\\''"))
}

/// Prints one line of JSON.
pub fn json_line(write: impl FnOnce(Value<'_>)) -> Result<()> {
    let mut out = Vec::new();
    write(Value(&mut out));
    out.push(b'\n');
    print_data(&out)
}

/// Prints text for people, with control characters escaped except for newlines and tabs.
pub fn print(text: impl AsRef<str>) -> Result<()> {
    write_stdout(sanitize::for_terminal(text.as_ref().as_bytes()).as_bytes())
}

/// Prints a message of one line, in which a user's text cannot start another line.
pub fn print_line(text: impl AsRef<str>) -> Result<()> {
    print(on_one_line(text.as_ref()) + "\n")
}

/// Prints output that programs read: exact in a pipe or file, and escaped on a terminal.
pub fn print_data(bytes: impl AsRef<[u8]>) -> Result<()> {
    match std::io::stdout().is_terminal() {
        true => write_stdout(sanitize::for_terminal(bytes.as_ref()).as_bytes()),
        false => write_stdout(bytes.as_ref()),
    }
}

/// Writes to standard output and flushes. A broken pipe fails without a message.
fn write_stdout(bytes: &[u8]) -> Result<()> {
    let mut stdout = std::io::stdout().lock();
    let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
    written.map_err(|error| match error.kind() {
        ErrorKind::BrokenPipe => Failure::silent(crate::error::ERROR),
        _ => Failure::error(format!("cannot write to standard output: {error}")),
    })
}

/// Writes a line to standard error, escaped and without secrets. Ignores errors.
pub fn print_stderr(text: impl std::fmt::Display) {
    let text = sanitize::sanitized(text.to_string());
    let _ = writeln!(std::io::stderr().lock(), "{text}");
}

/// Passes each formatted log event, which arrives in one write, to a function that prints it.
pub struct LogWriter(pub fn(&str));

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        self.0(&on_one_line(String::from_utf8_lossy(line).trim()));
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Queue of the background thread that writes to standard error.
static WRITES: OnceLock<SyncSender<Box<dyn FnOnce() + Send>>> = OnceLock::new();

/// Capacity of the queue. Further lines are dropped.
const LINES_MAX: usize = 1000;

/// Longest wait for queued lines at exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Queues a line for standard error without blocking. Holders and supervisors must keep running even if a pipe is full or the
/// terminal is paused with Ctrl-S.
#[allow(clippy::disallowed_methods)] // Writing blocks when the reader does; no one waits for it.
pub fn queue_stderr(text: impl std::fmt::Display) {
    let writes = WRITES.get_or_init(|| {
        let (writes, waiting) = mpsc::sync_channel::<Box<dyn FnOnce() + Send>>(LINES_MAX);
        // If the thread cannot start, the lines are dropped.
        let _ = std::thread::Builder::new().spawn(move || {
            for write in waiting {
                write();
            }
        });
        writes
    });
    let text = text.to_string();
    let _ = writes.try_send(Box::new(move || print_stderr(text)));
}

/// Waits briefly for the queued lines to be written.
pub fn flush_stderr() {
    let Some(writes) = WRITES.get() else {
        return;
    };
    let (written, is_written) = mpsc::channel::<()>();
    let _ = writes.try_send(Box::new(move || drop(written)));
    let _ = is_written.recv_timeout(FLUSH_TIMEOUT);
}

fn unsupported(format: &str) -> Failure {
    Failure::new(
        BAD_FEATURE,
        format!("{format} not supported as output format"),
    )
}

fn protobuf(out: &mut Vec<u8>, reply: &Reply<'_>) -> Result<()> {
    *out = match reply {
        // Any message type whose only field is the header gives the same encoding.
        Reply::Done(header, _) => pb::LeaseRevokeResponse {
            header: header.copied(),
        }
        .encode_to_vec(),
        Reply::Get(reply) => reply.encode_to_vec(),
        Reply::Put(reply) => reply.encode_to_vec(),
        Reply::Delete(reply) => reply.encode_to_vec(),
        Reply::Txn(reply) => reply.encode_to_vec(),
        Reply::Watch(reply) => reply.encode_to_vec(),
        Reply::Grant(reply) => reply.encode_to_vec(),
        Reply::KeepAlive(reply) => reply.encode_to_vec(),
        Reply::TimeToLive(reply, _) => reply.encode_to_vec(),
        Reply::Leases(reply) => reply.encode_to_vec(),
        Reply::MemberAdd(reply, _) => reply.encode_to_vec(),
        Reply::MembersChanged(reply, _) => reply.encode_to_vec(),
        Reply::MemberList(reply) => reply.encode_to_vec(),
        Reply::Alarm(reply) => reply.encode_to_vec(),
        Reply::Downgrade(_, reply) => reply.encode_to_vec(),
        Reply::Role(_, reply) => reply.encode_to_vec(),
        Reply::RoleList(reply) => reply.encode_to_vec(),
        Reply::User(_, reply) => reply.encode_to_vec(),
        Reply::UserList(reply) => reply.encode_to_vec(),
        Reply::AuthStatus(reply) => reply.encode_to_vec(),
        Reply::Health(_) | Reply::Status(_) | Reply::HashKv(_) | Reply::Snapshot(_) => {
            return Err(unsupported("protobuf"));
        }
    };
    Ok(())
}

/// Appends formatted text to a byte vector.
macro_rules! put {
    ($out:expr, $($text:tt)*) => {{
        use std::io::Write as _;
        // Writing to a `Vec` cannot fail.
        let _ = write!($out, $($text)*);
    }};
}

/// Appends formatted text and a newline to a byte vector.
macro_rules! put_line {
    ($out:expr) => { $out.push(b'\n') };
    ($out:expr, $($text:tt)*) => {{
        $crate::output::put!($out, $($text)*);
        $out.push(b'\n');
    }};
}

pub(crate) use {put, put_line};
