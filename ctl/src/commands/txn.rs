//! `batonctl txn`: reads a transaction as three lists of lines: comparisons, success requests and failure requests.

use std::ffi::OsString;
use std::io::BufRead;

use baton_cli_common::bounded;
use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use clap::{Args, Parser};
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;

use super::{kv, words};
use crate::context::Context;
use crate::error::{BAD_ARGUMENTS, Failure, INVALID_INPUT, Result, unreadable_stdin};
use crate::flags;
use crate::go;
use crate::output::{self, Reply};

/// Run an atomic if/then/else transaction
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl txn [options]",
    after_help = "\
Reads three lists from standard input, each terminated by an empty line:
  1. Comparisons: TARGET(\"KEY\") OP \"VALUE\"
     TARGET is create, mod, ver, value or lease. OP is =, !=, < or >.
  2. Operations to run if all comparisons succeed: get, put or del, as on the command line
  3. Operations to run otherwise

Example: write a key only while a lock is held (see `batonctl lock --help`)
  batonctl txn <<'END'
  create(\"report/32695410dcc0ca06\") = \"17\"

  put result 42

  get report --prefix

  END"
)]
pub struct Txn {
    #[arg(hide = true)]
    arguments: Vec<OsString>,
    /// Prompt for each list
    #[arg(short, long)]
    interactive: bool,
}

impl Txn {
    pub async fn run(self, context: &Context) -> Result<()> {
        if !self.arguments.is_empty() {
            return Err(Failure::arguments("txn command does not accept argument"));
        }
        let mut input = std::io::stdin().lock();
        let line_max = context.flags.limits().input();
        let prompt = |text: &str| {
            if self.interactive {
                output::print(format!("{text}\n"))
            } else {
                Ok(())
            }
        };
        prompt("compares:")?;
        let compare = read_list(&mut input, line_max, compare)?;
        prompt("success requests (get, put, del):")?;
        let success = read_list(&mut input, line_max, operation)?;
        prompt("failure requests (get, put, del):")?;
        let failure = read_list(&mut input, line_max, operation)?;
        drop(input);
        let request = pb::TxnRequest {
            compare,
            success,
            failure,
        };
        context.flags.limits().check_request(&request)?;
        let response = context.client.txn(baton_client::Txn { request }).await?;
        context.flags.limits().check_response(&response)?;
        context.output.print(&Reply::Txn(&response))
    }
}

const TRUNCATED: &str = "EOF: nothing was run, because the input ends early. End each of the three \
    lists (comparisons, success requests, failure requests) with an empty line, even the last one";

/// Parses lines until an empty line.
fn read_list<T>(
    input: &mut impl BufRead,
    line_max: usize,
    parse: impl Fn(&str) -> Result<T>,
) -> Result<Vec<T>> {
    let mut list = Vec::new();
    loop {
        let line = bounded::read_line(&mut *input, line_max).map_err(unreadable_stdin)?;
        // Even the last list needs its terminator, so that truncated input never runs as a partial transaction.
        if line.last() != Some(&b'\n') {
            return Err(Failure::new(INVALID_INPUT, TRUNCATED));
        }
        let line = String::from_utf8(line)
            .map_err(|_| Failure::new(INVALID_INPUT, "an input line is not valid UTF-8: save the file as UTF-8, not UTF-16 or a Windows code page"))?;
        let line = line.trim_start_matches('\u{feff}').trim();
        if line.is_empty() {
            return Ok(list);
        }
        list.push(parse(line)?);
    }
}

fn invalid(text: String) -> Failure {
    Failure::new(INVALID_INPUT, text)
}

/// Parses a comparison such as `mod("key") > "0"`.
fn compare(line: &str) -> Result<pb::Compare> {
    let Some((target, rest)) = line.split_once('(') else {
        return Err(invalid(format!("malformed comparison: {line}")));
    };
    let mut parts = Parts::default();
    let Some(()) = parts.read(rest) else {
        let quoted = |bytes: &[u8]| go::quote(bytes);
        return Err(invalid(format!(
            "malformed comparison: {line}; got {target}({}) {} {}",
            quoted(&parts.key),
            parts.operator,
            quoted(&parts.value)
        )));
    };
    let result = match parts.operator.as_str() {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        "<" => CompareResult::Less,
        ">" => CompareResult::Greater,
        operator => {
            return Err(invalid(format!(
                "malformed comparison: {line} (unknown operator {operator}: expected =, !=, < or >)"
            )));
        }
    };
    let number = |base| {
        let text = String::from_utf8_lossy(&parts.value);
        go::parse_int(&text, base)
            .map_err(|_| invalid(format!("invalid txn compare request: {line}")))
    };
    let (target, union) = match target {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number(10)?)),
        "c" | "create" => (
            CompareTarget::Create,
            TargetUnion::CreateRevision(number(10)?),
        ),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number(10)?)),
        "val" | "value" => {
            let value = Bytes::from(parts.value.clone());
            (CompareTarget::Value, TargetUnion::Value(value))
        }
        "lease" => (CompareTarget::Lease, TargetUnion::Lease(number(16)?)),
        _ => {
            return Err(invalid(format!(
                "malformed comparison: {line} (unknown target {target})"
            )));
        }
    };
    Ok(pb::Compare {
        result: result.into(),
        target: target.into(),
        key: Bytes::from(parts.key),
        range_end: Bytes::new(),
        target_union: Some(union),
    })
}

/// The parts of a comparison after its `(`, as far as they could be parsed.
#[derive(Default)]
struct Parts {
    key: Vec<u8>,
    operator: String,
    value: Vec<u8>,
}

impl Parts {
    /// Fills in the parts in order. Returns `None` at the first syntax error.
    fn read(&mut self, text: &str) -> Option<()> {
        let (key, rest) = go::unquote(text.trim_start())?;
        self.key = key;
        let rest = rest.strip_prefix(')')?;
        let operator = rest.trim_start();
        if operator.len() == rest.len() {
            return None;
        }
        let rest = operator;
        let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
        rest[..end].clone_into(&mut self.operator);
        let (value, _) = go::unquote(rest[end..].trim_start())?;
        self.value = value;
        Some(())
    }
}

/// One operation of a transaction, in command-line syntax.
#[derive(Debug, Parser)]
#[command(
    no_binary_name = true,
    disable_help_flag = true,
    disable_help_subcommand = true
)]
enum Operation {
    Put(kv::Put),
    Get(kv::Get),
    Del(kv::Del),
}

fn operation(line: &str) -> Result<pb::RequestOp> {
    let words = words(line).map_err(|error| invalid(format!("{error}: {line}")))?;
    if words.len() < 2 {
        return Err(invalid(format!("invalid txn compare request: {line}")));
    }
    let operation = flags::parse_as_in_go::<Operation>(words).map_err(|error| {
        let reason = error.to_string();
        let reason = reason.strip_prefix("error: ").unwrap_or(&reason);
        let reason = reason.lines().next().unwrap_or_default();
        invalid(format!("invalid txn request: {line} ({reason})"))
    })?;
    if let Operation::Put(kv::Put { fence, .. }) | Operation::Del(kv::Del { fence, .. }) =
        &operation
        && fence.is_given()
    {
        return Err(invalid(format!(
            "{line}: --fence is not allowed in a transaction; use the comparison create(\"KEY\") = \"TOKEN\""
        )));
    }
    let request = match operation {
        // Standard input carries the transaction, so it cannot also supply the value.
        Operation::Put(put) if put.lacks_value() => {
            return Err(Failure::new(
                BAD_ARGUMENTS,
                "put command needs 1 argument and input from stdin or 2 arguments",
            ));
        }
        Operation::Put(put) => Request::RequestPut(put.request(0)?),
        Operation::Get(get) => Request::RequestRange(get.request()?),
        Operation::Del(del) => Request::RequestDeleteRange(del.request()?),
    };
    Ok(pb::RequestOp {
        request: Some(request),
    })
}

#[cfg(test)]
mod tests {
    use baton_test_cluster::inputs::texts;

    use super::*;

    fn refusal(line: &str) -> String {
        compare(line).expect_err("no comparison").text
    }

    #[test]
    fn invalid_comparisons_produce_etcdctls_errors() {
        assert_eq!(refusal("foo"), "malformed comparison: foo");
        assert_eq!(
            refusal(r#"mod("k" > "0""#),
            r#"malformed comparison: mod("k" > "0"; got mod("k")  """#
        );
        assert_eq!(
            refusal(r#"mod("k") > "x""#),
            r#"invalid txn compare request: mod("k") > "x""#
        );
        assert_eq!(
            refusal(r#"zzz("k") > "0""#),
            r#"malformed comparison: zzz("k") > "0" (unknown target zzz)"#
        );
        assert!(refusal(r#"mod("k") >= "1""#).contains("unknown operator >="));
    }

    #[test]
    fn arbitrary_lines_parse_or_fail_without_panicking() {
        let samples = [
            r#"create("a/b") = "17""#,
            r#"lease("\x00") != "-1f""#,
            r#"val("k") > "\u00e9""#,
        ];
        for line in texts(&samples, 5_000) {
            if let Err(failure) = compare(&line) {
                assert!(failure.text.contains(&line), "{}", failure.text);
            }
        }
        for line in texts(
            &[
                "put a \"b\" --lease=7f",
                "get a b --limit 3",
                "del --prefix ''",
            ],
            500,
        ) {
            if let Err(failure) = operation(&line) {
                assert!(!failure.text.is_empty());
            }
        }
    }

    #[test]
    fn a_lease_is_compared_in_hexadecimal() {
        let compare = compare(r#"lease("k") = "1f""#).expect("a comparison");
        assert_eq!(compare.target_union, Some(TargetUnion::Lease(31)));
    }

    #[test]
    fn operations_take_the_flags_of_the_command_line() {
        let op = operation(r#"get "a b" --prefix --limit=3"#).expect("an operation");
        let Some(Request::RequestRange(range)) = op.request else {
            panic!("not a read: {op:?}");
        };
        assert_eq!(
            (&range.key[..], &range.range_end[..], range.limit),
            (&b"a b"[..], &b"a c"[..], 3)
        );
        assert!(operation("put k v --foo").is_err());
        assert!(operation("foo k").is_err());
        assert!(operation("put k").is_err());
        assert!(operation("put k v --fence=a/1@2").is_err());
    }
}
