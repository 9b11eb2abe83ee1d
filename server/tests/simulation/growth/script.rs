//! Scripts of calls. Blank lines separate blocks, and a line is one of these:
//!
//! | Line | Meaning |
//! | --- | --- |
//! | `# text` | A comment |
//! | `repeat 20` | The block runs 20 times for the small state, and ten times as often for the large |
//! | `Put {...}` | A call with its request in JSON. `Election/Proclaim` names a service too |
//! | `name = Put {...}` | Also keeps the first response. Calls carry the token of the response `login` |
//! | `Put {...} linear: reason` | A call whose contract needs work in proportion to the state |
//! | `Start {"ID": ...}` | Starts the member that `MemberAdd` has added. Not measured |
//!
//! In a string, `${n}` is a new number in each run of a block, `${scale}` is 1 or 10, and
//! `${name/jobs/0/id}` is a field of a kept response. The prefix `b:` encodes the rest in base64.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use baton_proto::RPCS;
use serde_json::Value;

/// The path of the line `Start`.
pub const START: &str = "Start";

pub struct Block {
    pub repeat: Option<u32>,
    pub lines: Vec<Line>,
}

pub struct Line {
    pub text: String,
    /// The name under which the response is kept.
    pub name: Option<String>,
    pub path: &'static str,
    pub request: Value,
    pub is_linear: bool,
}

pub fn read(file: &str) -> Vec<Block> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/simulation/growth");
    parse(&std::fs::read_to_string(directory.join(file)).expect(file))
}

pub fn parse(script: &str) -> Vec<Block> {
    let block = |text: &str| {
        let lines = text.lines().map(str::trim);
        let lines = lines.filter(|it| !it.is_empty() && !it.starts_with('#'));
        let mut lines = lines.peekable();
        let repeat = lines.next_if(|it| it.starts_with("repeat "));
        Block {
            repeat: repeat.map(|it| it["repeat ".len()..].parse().expect(it)),
            lines: lines.map(line).collect(),
        }
    };
    script.split("\n\n").map(block).collect()
}

fn line(text: &str) -> Line {
    let (call, reason) = text.split_once(" linear: ").unwrap_or((text, ""));
    let (head, request) = call.split_at(call.find(" {").expect(text));
    let (name, rpc) = head.split_once(" = ").unwrap_or(("", head));
    let is_named = |path: &&str| {
        let service = path.strip_suffix(rpc);
        *path == rpc || service.is_some_and(|it| it.ends_with(['/', '.']))
    };
    let mut paths = RPCS.iter().copied().chain([START]);
    Line {
        text: text.to_owned(),
        name: (!name.is_empty()).then(|| name.to_owned()),
        path: paths.find(is_named).expect(text),
        request: serde_json::from_str(request).expect(text),
        is_linear: !reason.is_empty(),
    }
}

/// Replaces the placeholders in all strings of `value` with the fields of `kept`.
pub fn fill(value: &mut Value, kept: &Value) -> Result<(), String> {
    match value {
        Value::Array(items) => items.iter_mut().try_for_each(|it| fill(it, kept)),
        Value::Object(fields) => fields.values_mut().try_for_each(|it| fill(it, kept)),
        Value::String(text) => {
            while let Some((before, rest)) = text.split_once("${") {
                let (field, after) = rest.split_once('}').expect(text);
                *text = match kept.pointer(&format!("/{field}")) {
                    Some(Value::String(found)) => format!("{before}{found}{after}"),
                    Some(found) => format!("{before}{found}{after}"),
                    None => return Err(format!("no response has the field {field}")),
                };
            }
            if let Some(plain) = text.strip_prefix("b:") {
                *text = BASE64_STANDARD.encode(plain);
            }
            Ok(())
        }
        _ => Ok(()),
    }
}
