//! `batonctl put`, `get`, `del` and `compaction`.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::time::Duration;

use baton_cli_common::bounded;
use baton_client::prefix_end;
use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use clap::Args;
use pb::range_request::{SortOrder, SortTarget};
use pb::response_op::Response;

use super::fence::{Fence, fenced, unexpected};
use super::{bytes, is_serializable, range_start, text};
use crate::context::Context;
use crate::error::{BAD_FEATURE, Failure, Result, unreadable_stdin};
use crate::go;
use crate::output::{self, Format, Reply, print_stderr};
use crate::progress::waiting;

/// Set the value of a key
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl put [options] <KEY> <VALUE>   (VALUE can come from standard input)",
    after_help = "\
Put '--' before a value that starts with '-': batonctl put <KEY> -- <VALUE>

Examples:
  batonctl put greeting hello
  batonctl put --lease=32695410dcc0ca06 worker/1 alive
  batonctl put config < config.json
  batonctl put --fence result 42      # under `batonctl lock`: write only if the lock is still held"
)]
pub struct Put {
    /// Key and value
    #[arg(value_name = "KEY [VALUE]", hide = true)]
    arguments: Vec<OsString>,
    /// Attach the key to this lease (hexadecimal ID); the key is deleted when the lease ends
    #[arg(long, default_value = "0", hide_default_value = true)]
    lease: String,
    /// Also print the previous key and value
    #[arg(long)]
    prev_kv: bool,
    /// Keep the key's current value
    #[arg(long)]
    ignore_value: bool,
    /// Keep the key's current lease
    #[arg(long)]
    ignore_lease: bool,
    #[command(flatten)]
    pub(super) fence: Fence,
}

impl Put {
    /// Whether the value must be read from standard input.
    pub(super) fn lacks_value(&self) -> bool {
        self.arguments.len() < 2 && !self.ignore_value
    }

    pub(super) fn request(&self, stdin_max: usize) -> Result<pb::PutRequest> {
        let needs = || {
            Failure::arguments("put command needs 1 argument and input from stdin or 2 arguments")
        };
        let key = self.arguments.first().ok_or_else(needs)?;
        if self.ignore_value && self.arguments.len() > 1 {
            return Err(Failure::arguments(
                "put command needs only 1 argument when 'ignore-value' is set",
            ));
        }
        let value = match self.arguments.get(1) {
            Some(value) => bytes(value),
            None if self.ignore_value => Bytes::new(),
            None => match bounded::read(std::io::stdin(), stdin_max) {
                Ok(value) if !value.is_empty() => value.into(),
                Err(error) if error.kind() == ErrorKind::FileTooLarge => {
                    return Err(unreadable_stdin(error));
                }
                _ => return Err(needs()),
            },
        };
        let lease = super::parse_id(&self.lease).map_err(|error| {
            Failure::arguments(format!("bad lease ID ({error}), expecting ID in Hex"))
        })?;
        Ok(pb::PutRequest {
            key: bytes(key),
            value,
            lease,
            prev_kv: self.prev_kv,
            ignore_value: self.ignore_value,
            ignore_lease: self.ignore_lease,
        })
    }

    pub async fn run(self, context: &Context) -> Result<()> {
        let request = self.request(context.flags.limits().input())?;
        context.flags.limits().check_request(&request)?;
        let put = baton_client::Put { request };
        let response = match self.fence.compares()? {
            None => context.client.put(put).await?,
            Some(held) => match fenced(context, held, put).await? {
                (header, Response::ResponsePut(response)) => pb::PutResponse { header, ..response },
                _ => return Err(unexpected()),
            },
        };
        context.output.print(&Reply::Put(&response))
    }
}

/// Read a key or a range of keys
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl get [options] <KEY> [RANGE_END]",
    after_help = "\
Examples:
  batonctl get greeting
  batonctl get --prefix config/ --keys-only
  batonctl get --rev=42 greeting                      # the value at revision 42
  batonctl get '' --prefix -w fields --count-only     # count all keys"
)]
pub struct Get {
    /// Key, and optionally the exclusive end of a range
    #[arg(value_name = "KEY [RANGE_END]", hide = true)]
    arguments: Vec<OsString>,
    /// Read consistency: l (linearizable) or s (serializable, may be stale)
    #[arg(long, default_value = "l")]
    consistency: String,
    /// Sort order: ASCEND or DESCEND
    #[arg(long, default_value = "", hide_default_value = true)]
    order: String,
    /// Sort field: CREATE, KEY, MODIFY, VALUE or VERSION
    #[arg(long, default_value = "", hide_default_value = true)]
    sort_by: String,
    /// Maximum number of keys to return (0: unlimited)
    #[arg(long, default_value = "0", hide_default_value = true, value_parser = go::int_flag, allow_negative_numbers = true)]
    limit: i64,
    /// Read all keys with the prefix KEY
    #[arg(long)]
    prefix: bool,
    /// Read all keys greater than or equal to KEY, in byte order
    #[arg(long)]
    from_key: bool,
    /// Read at this revision (0: latest)
    #[arg(long, default_value = "0", hide_default_value = true, value_parser = go::int_flag, allow_negative_numbers = true)]
    rev: i64,
    /// Print keys without values
    #[arg(long)]
    keys_only: bool,
    /// Print only the number of keys (with -w fields or -w json)
    #[arg(long)]
    count_only: bool,
    /// Print values without keys (with -w simple)
    #[arg(long)]
    print_value_only: bool,
    /// Return only keys created at or after this revision
    #[arg(long, default_value = "0", hide_default_value = true, value_parser = go::int_flag, allow_negative_numbers = true)]
    min_create_rev: i64,
    /// Return only keys created at or before this revision
    #[arg(long, default_value = "0", hide_default_value = true, value_parser = go::int_flag, allow_negative_numbers = true)]
    max_create_rev: i64,
    /// Return only keys last modified at or after this revision
    #[arg(long, default_value = "0", hide_default_value = true, value_parser = go::int_flag, allow_negative_numbers = true)]
    min_mod_rev: i64,
    /// Return only keys last modified at or before this revision
    #[arg(long, default_value = "0", hide_default_value = true, value_parser = go::int_flag, allow_negative_numbers = true)]
    max_mod_rev: i64,
    /// Stream the result in chunks, for ranges too large for a single response
    #[arg(long)]
    stream: bool,
}

const PREFIX_AND_FROM_KEY: &str =
    "`--prefix` and `--from-key` cannot be set at the same time, choose one";
const TOO_MANY: &str =
    "too many arguments, only accept one argument when `--prefix` or `--from-key` is set";

impl Get {
    pub(super) fn request(&self) -> Result<pb::RangeRequest> {
        let Some(key) = self.arguments.first() else {
            return Err(Failure::arguments(
                "get command needs one argument as key and an optional argument as range_end",
            ));
        };
        if self.prefix && self.from_key {
            return Err(Failure::arguments(PREFIX_AND_FROM_KEY));
        }
        if self.keys_only && self.count_only {
            return Err(Failure::arguments(
                "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
            ));
        }
        let serializable = is_serializable(&self.consistency)?;
        if (self.prefix || self.from_key) && self.arguments.len() > 1 {
            return Err(Failure::arguments(TOO_MANY));
        }
        let sort_order = match self.order.to_uppercase().as_str() {
            "" => SortOrder::None,
            "ASCEND" => SortOrder::Ascend,
            "DESCEND" => SortOrder::Descend,
            _ => {
                let text = format!("bad sort order {}", self.order);
                return Err(Failure::new(BAD_FEATURE, text));
            }
        };
        let sort_target = match self.sort_by.to_uppercase().as_str() {
            "" | "KEY" => SortTarget::Key,
            "CREATE" => SortTarget::Create,
            "MODIFY" => SortTarget::Mod,
            "VALUE" => SortTarget::Value,
            "VERSION" => SortTarget::Version,
            _ => {
                let text = format!("bad sort target {}", self.sort_by);
                return Err(Failure::new(BAD_FEATURE, text));
            }
        };
        // The server already returns keys in ascending order.
        let sort_order = if sort_target == SortTarget::Key && sort_order == SortOrder::Ascend {
            SortOrder::None
        } else {
            sort_order
        };
        check_bounds(
            "MinCreateRev",
            self.min_create_rev,
            "MaxCreateRev",
            self.max_create_rev,
        )?;
        check_bounds("MinModRev", self.min_mod_rev, "MaxModRev", self.max_mod_rev)?;
        let (key, range_end) = range(
            bytes(key),
            self.arguments.get(1).map(|end| bytes(end)),
            self.prefix,
            self.from_key,
        );
        Ok(pb::RangeRequest {
            key,
            range_end,
            limit: self.limit,
            revision: self.rev.max(0),
            sort_order: sort_order.into(),
            sort_target: sort_target.into(),
            serializable,
            keys_only: self.keys_only,
            count_only: self.count_only,
            min_mod_revision: self.min_mod_rev.max(0),
            max_mod_revision: self.max_mod_rev.max(0),
            min_create_revision: self.min_create_rev.max(0),
            max_create_revision: self.max_create_rev.max(0),
        })
    }

    pub async fn run(self, context: &Context) -> Result<()> {
        let request = self.request()?;
        let format = context.output.format();
        if self.count_only && !matches!(format, Format::Fields | Format::Json) {
            return Err(Failure::arguments(
                "--count-only is only for `--write-out=fields` and `--write-out=json`",
            ));
        }
        if self.print_value_only && format != Format::Simple {
            return Err(Failure::arguments(
                "print-value-only is only for `--write-out=simple`",
            ));
        }
        let get = baton_client::Get { request };
        let response = if self.stream {
            get_streamed(context, get).await?
        } else {
            context.client.get(get).await?
        };
        context.flags.limits().check_response(&response)?;
        let output = if self.print_value_only {
            context.output.value_only()
        } else {
            context.output
        };
        output.print(&Reply::Get(&response))
    }
}

/// Reads a range as a stream and merges the chunks into one response.
async fn get_streamed(context: &Context, get: baton_client::Get) -> Result<pb::RangeResponse> {
    let mut parts = context.client.range_stream(get).await?;
    let mut whole = pb::RangeResponse::default();
    while let Some(part) = parts.next().await? {
        whole.kvs.extend(part.kvs);
        if part.header.is_some() {
            (whole.header, whole.more, whole.count) = (part.header, part.more, part.count);
        }
    }
    Ok(whole)
}

fn check_bounds(min_name: &str, min: i64, max_name: &str, max: i64) -> Result<()> {
    if max > 0 && min > max {
        let text = format!("get{min_name}(={min}) > get{max_name}(={max})");
        return Err(Failure::new(BAD_FEATURE, text));
    }
    Ok(())
}

/// Returns the `key` and `range_end` fields of a request.
pub(super) fn range(
    key: Bytes,
    end: Option<Bytes>,
    prefix: bool,
    from_key: bool,
) -> (Bytes, Bytes) {
    let everything_after = Bytes::from_static(b"\0");
    if from_key || prefix && key.is_empty() {
        (range_start(key), everything_after)
    } else if prefix {
        let end = prefix_end(&key);
        (key, end)
    } else {
        (key, end.unwrap_or_default())
    }
}

/// Delete a key or a range of keys
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl del [options] <KEY> [RANGE_END]",
    after_help = "\
Examples:
  batonctl del greeting
  batonctl del --prefix config/
  batonctl del --range a c            # from a (inclusive) to c (exclusive)"
)]
pub struct Del {
    /// Key, and optionally the exclusive end of a range
    #[arg(value_name = "KEY [RANGE_END]", hide = true)]
    arguments: Vec<OsString>,
    /// Delete all keys with the prefix KEY
    #[arg(long)]
    prefix: bool,
    /// Also print the deleted keys and values
    #[arg(long)]
    prev_kv: bool,
    /// Delete all keys greater than or equal to KEY, in byte order
    #[arg(long)]
    from_key: bool,
    /// Delete the range [KEY, RANGE_END) immediately, without the 2-second pause for canceling
    #[arg(long)]
    range: bool,
    #[command(flatten)]
    pub(super) fence: Fence,
}

impl Del {
    pub(super) fn request(&self) -> Result<pb::DeleteRangeRequest> {
        let (key, end) = match &self.arguments[..] {
            [key] => (key, None),
            [key, end] => (key, Some(bytes(end))),
            _ => {
                return Err(Failure::arguments(
                    "del command needs one argument as key and an optional argument as range_end",
                ));
            }
        };
        if self.prefix && self.from_key {
            return Err(Failure::arguments(PREFIX_AND_FROM_KEY));
        }
        if (self.prefix || self.from_key) && end.is_some() {
            return Err(Failure::arguments(TOO_MANY));
        }
        let (key, range_end) = range(bytes(key), end, self.prefix, self.from_key);
        Ok(pb::DeleteRangeRequest {
            key,
            range_end,
            prev_kv: self.prev_kv,
        })
    }

    pub async fn run(self, context: &Context) -> Result<()> {
        let request = self.request()?;
        if let [key, end] = &self.arguments[..]
            && !self.range
        {
            let quoted = |key: &OsString| go::quote(&bytes(key));
            print_stderr(format_args!(
                "Warning: Keys between {} and {} will be deleted. Please interrupt the command within next 2 seconds \
                 to cancel. You can provide `--range` flag to avoid the delay.",
                quoted(key),
                quoted(end)
            ));
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        let delete = baton_client::Delete { request };
        let response = match self.fence.compares()? {
            None => context.client.delete(delete).await?,
            Some(held) => match fenced(context, held, delete).await? {
                (header, Response::ResponseDeleteRange(response)) => {
                    pb::DeleteRangeResponse { header, ..response }
                }
                _ => return Err(unexpected()),
            },
        };
        context.output.print(&Reply::Delete(&response))
    }
}

/// Discard the key history before a revision
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl compaction [options] <REVISION>",
    after_help = "\
Examples:
  batonctl compaction 1000
  batonctl compaction --physical 1000       # wait until the old revisions are removed"
)]
pub struct Compaction {
    /// Oldest revision to keep readable
    #[arg(value_name = "REVISION", hide = true)]
    arguments: Vec<OsString>,
    /// Wait until the old revisions are removed from the store
    #[arg(long)]
    physical: bool,
}

impl Compaction {
    pub async fn run(self, context: &Context) -> Result<()> {
        let [revision] = &self.arguments[..] else {
            return Err(Failure::arguments("compaction command needs 1 argument"));
        };
        let revision = go::parse_int(text(revision)?, 10).map_err(Failure::error)?;
        let compacted = context.client.compact(revision, self.physical);
        waiting("compacting", compacted).await?;
        // Like etcdctl, ignore `--write-out`.
        output::print(format!("compacted revision {revision}\n"))
    }
}
