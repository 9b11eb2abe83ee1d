//! The YAML config file, whose keys are flag names.

use std::collections::BTreeMap;

use serde_json::Value;

use super::flags::{self, Flag};
use super::value::Kind;

/// The section with the TLS settings for clients.
pub(super) const CLIENT_SECTION: &str = "client-transport-security";
/// The section with the TLS settings for peers.
pub(super) const PEER_SECTION: &str = "peer-transport-security";

/// A key in the file, with its value as it would be written on a command line.
#[derive(Debug)]
pub(super) struct Entry {
    /// The keys of the enclosing mappings, outermost first.
    pub(super) parents: Vec<String>,
    pub(super) key: String,
    /// `None` for an unknown key.
    pub(super) flag: Option<&'static Flag>,
    pub(super) text: String,
}

impl Entry {
    /// Returns the key with its parents, as spelled in the file.
    pub(super) fn path(&self) -> String {
        let parts = self.parents.iter().chain([&self.key]);
        parts.map(String::as_str).collect::<Vec<_>>().join(".")
    }

    /// Returns whether the key is inside the given top-level section.
    pub(super) fn is_in(&self, section: &str) -> bool {
        let outermost = self.parents.first();
        outermost.is_some_and(|name| name.eq_ignore_ascii_case(section))
    }
}

/// Returns the file's entries. As in etcd, keys match case-insensitively and durations are whole nanoseconds.
pub(super) fn parse(text: &str) -> Result<Vec<Entry>, String> {
    // A file that is empty or contains only comments is valid.
    let top: Option<BTreeMap<String, Value>> =
        serde_saphyr::from_str(text).map_err(|error| error.to_string())?;
    let mut entries = Vec::new();
    for (key, value) in top.unwrap_or_default() {
        collect(&[], key, value, &mut entries)?;
    }
    Ok(entries)
}

fn collect(
    parents: &[String],
    key: String,
    value: Value,
    entries: &mut Vec<Entry>,
) -> Result<(), String> {
    let name = key.to_ascii_lowercase();
    let is_section = parents.is_empty() && [CLIENT_SECTION, PEER_SECTION].contains(&&*name);
    let flag = match parents {
        // etcd's file has no such key, so `Version: 3.6` is only a note.
        [] if name == "version" => None,
        // Only the command line can select `--dev`.
        [] if name == "dev" => None,
        [] => flags::find(&name),
        [section] if section.eq_ignore_ascii_case(CLIENT_SECTION) => {
            flags::find(&client_flag(&name))
        }
        [section] if section.eq_ignore_ascii_case(PEER_SECTION) => flags::find(&peer_flag(&name)),
        _ => None,
    };
    let text = match value {
        Value::Null => return Ok(()),
        // Unknown mappings are searched too, because they may contain a misplaced security setting.
        Value::Object(children) if flag.is_none() => {
            let parents = [parents, &[key]].concat();
            let mut children = children.into_iter();
            return children.try_for_each(|(key, value)| collect(&parents, key, value, entries));
        }
        _ if is_section => return Err(format!("{key} must be a mapping")),
        Value::Number(ns) if flag.is_some_and(|flag| flag.kind == Kind::Duration) => {
            format!("{ns}ns")
        }
        Value::Array(items) => match items.iter().map(scalar).collect::<Option<Vec<_>>>() {
            Some(texts) => texts.join(","),
            None if flag.is_none() => Value::Array(items).to_string(),
            None => return Err(format!("{key} must be a list of scalar values")),
        },
        value => scalar(&value).ok_or_else(|| format!("{key} must be a scalar value"))?,
    };
    // As with environment variables, an empty value counts as unset.
    if !text.is_empty() {
        entries.push(Entry {
            parents: parents.to_vec(),
            key,
            flag,
            text,
        });
    }
    Ok(())
}

fn client_flag(key: &str) -> String {
    match key {
        "allowed-hostname" => "client-cert-allowed-hostname".to_owned(),
        "allowed-cn" => "client-cert-allowed-cn".to_owned(),
        "crl-file" => "client-crl-file".to_owned(),
        _ => key.to_owned(),
    }
}

fn peer_flag(key: &str) -> String {
    match key {
        "allowed-cn" => "peer-cert-allowed-cn".to_owned(),
        "allowed-hostname" => "peer-cert-allowed-hostname".to_owned(),
        _ => format!("peer-{key}"),
    }
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(yes) => Some(yes.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
