//! JSON encoding of v2 responses, byte for byte as in etcd.

use std::time::{Duration, UNIX_EPOCH};

use baton_proto::log::{V2Action, V2Event, V2Node};

use super::error::{self, Refusal};

/// Encodes an event as one line of JSON. `is_quiet` omits the nodes.
pub(super) fn event(event: &V2Event, is_quiet: bool) -> Vec<u8> {
    let mut text = action(event.action());
    let nodes = [("node", &event.node), ("prevNode", &event.prev_node)];
    for (name, node) in nodes {
        if let Some(node) = node.as_ref().filter(|_| !is_quiet) {
            field(&mut text, name);
            open(&mut text, node, event.time);
            close(&mut text, node);
        }
    }
    text.extend(b"}\n");
    text
}

/// Encodes a listing of `(depth, node)` pairs. TTLs are relative to `time`, in nanoseconds since the Unix epoch.
pub(super) fn listing(nodes: &[(usize, V2Node)], time: u64) -> Vec<u8> {
    let mut text = action(V2Action::Get);
    field(&mut text, "node");
    // Stack of open nodes. A directory is closed after its children.
    let mut opened = Vec::new();
    for (depth, node) in nodes {
        if *depth == opened.len() && *depth > 0 {
            field(&mut text, "nodes");
            text.push(b'[');
        } else if *depth > 0 {
            close_to_depth(*depth, &mut text, &mut opened);
            text.push(b',');
        }
        open(&mut text, node, time);
        opened.push(node);
    }
    close_to_depth(0, &mut text, &mut opened);
    text.extend(b"}\n");
    text
}

pub(super) fn refusal(refusal: &Refusal) -> Vec<u8> {
    let message = error::message(refusal.code);
    let mut text = format!("{{\"errorCode\":{},\"message\":\"{message}\"", refusal.code);
    if !refusal.cause.is_empty() {
        text.push_str(",\"cause\":");
        quote(&refusal.cause, &mut text);
    }
    text.push_str(&format!(",\"index\":{}}}\n", refusal.index));
    text.into_bytes()
}

fn close_to_depth(depth: usize, text: &mut Vec<u8>, opened: &mut Vec<&V2Node>) {
    while opened.len() > depth
        && let Some(node) = opened.pop()
    {
        close(text, node);
        if opened.len() > depth {
            text.push(b']');
        }
    }
}

fn action(action: V2Action) -> Vec<u8> {
    let name = match action {
        V2Action::Get => "get",
        V2Action::Set => "set",
        V2Action::Create => "create",
        V2Action::Update => "update",
        V2Action::CompareAndSwap => "compareAndSwap",
        V2Action::Delete => "delete",
        V2Action::CompareAndDelete => "compareAndDelete",
        V2Action::Expire => "expire",
    };
    format!("{{\"action\":\"{name}\"").into_bytes()
}

/// Writes the fields of a node that precede `nodes`.
fn open(text: &mut Vec<u8>, node: &V2Node, time: u64) {
    text.push(b'{');
    if !node.key.is_empty() {
        string(text, "key", &node.key);
    }
    if let Some(value) = &node.value {
        string(text, "value", value);
    }
    if node.dir {
        field(text, "dir");
        text.extend(b"true");
    }
    if let Some(expiration) = node.expiration {
        string(text, "expiration", time_text(expiration).as_bytes());
        let left = i128::from(expiration) - i128::from(time);
        // Rounded up.
        let ttl = -(-left).div_euclid(1_000_000_000);
        number(text, "ttl", ttl);
    }
}

fn close(text: &mut Vec<u8>, node: &V2Node) {
    number(text, "modifiedIndex", node.modified_index.into());
    number(text, "createdIndex", node.created_index.into());
    text.push(b'}');
}

fn string(text: &mut Vec<u8>, name: &str, value: &[u8]) {
    field(text, name);
    let mut quoted = String::with_capacity(value.len() + 2);
    quote(value, &mut quoted);
    text.extend(quoted.as_bytes());
}

/// Writes a numeric field, omitting it if it is 0.
fn number(text: &mut Vec<u8>, name: &str, number: i128) {
    if number != 0 {
        field(text, name);
        text.extend(number.to_string().as_bytes());
    }
}

fn field(text: &mut Vec<u8>, name: &str) {
    if text.last() != Some(&b'{') {
        text.push(b',');
    }
    text.extend(format!("\"{name}\":").as_bytes());
}

/// Appends a JSON string with Go's escaping. Each invalid UTF-8 byte becomes U+FFFD.
pub(super) fn quote(value: &[u8], text: &mut String) {
    text.push('"');
    for chunk in value.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' => text.push_str("\\\""),
                '\\' => text.push_str("\\\\"),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\t' => text.push_str("\\t"),
                '\0'..='\x1f' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                    text.push_str(&format!("\\u{:04x}", u32::from(character)));
                }
                _ => text.push(character),
            }
        }
        for _ in chunk.invalid() {
            text.push_str("\\ufffd");
        }
    }
    text.push('"');
}

/// Formats nanoseconds since the Unix epoch as RFC 3339 in UTC, without trailing zeros in the fraction.
pub(super) fn time_text(nanos: u64) -> String {
    let time =
        humantime::format_rfc3339_nanos(UNIX_EPOCH + Duration::from_nanos(nanos)).to_string();
    let shortest = time.trim_end_matches(['Z', '0']).trim_end_matches('.');
    format!("{shortest}Z")
}
