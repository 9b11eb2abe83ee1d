//! The YAML config file, whose keys are flag names.

use serde_saphyr::{DuplicateKeyPolicy, Location};

use super::flags::{self, Flag};
use super::value::Kind;
use super::yaml::{self, Mapping, Node, Value};

/// The section with the TLS settings for clients.
pub(super) const CLIENT_SECTION: &str = "client-transport-security";
/// The section with the TLS settings for peers.
pub(super) const PEER_SECTION: &str = "peer-transport-security";

/// The paths of etcd's other nested keys, each with its flag.
const NESTED: &[(&str, &str)] = &[
    ("socket-options.reuse-port", "socket-reuse-port"),
    ("socket-options.reuse-address", "socket-reuse-address"),
    ("discovery-config.token", "discovery-token"),
];

/// The paths below `discovery-config.client`, each with its flag.
const DISCOVERY_CLIENT: &[(&str, &str)] = &[
    ("endpoints", "discovery-endpoints"),
    ("dial-timeout", "discovery-dial-timeout"),
    ("request-timeout", "discovery-request-timeout"),
    ("keepalive-time", "discovery-keepalive-time"),
    ("keepalive-timeout", "discovery-keepalive-timeout"),
    ("secure.cert", "discovery-cert"),
    ("secure.key", "discovery-key"),
    ("secure.cacert", "discovery-cacert"),
    ("secure.insecure-transport", "discovery-insecure-transport"),
    (
        "secure.insecure-skip-tls-verify",
        "discovery-insecure-skip-tls-verify",
    ),
    ("auth.username", "discovery-user"),
    ("auth.password", "discovery-password"),
];

/// The paths of etcd's keys that have no flag, and that Baton does not need.
const UNUSED: &[&str] = &[
    "client-transport-security.skip-client-san-verification",
    "discovery-config.client.auth.token",
    "discovery-config.client.max-recv-bytes",
    "discovery-config.client.max-request-bytes",
    "discovery-config.client.secure.server-name",
];

/// Returns whether `path` is a real key of etcd, although it sets no flag.
pub(super) fn is_unused_key_of_etcd(path: &str) -> bool {
    UNUSED.iter().any(|it| it.eq_ignore_ascii_case(path))
}

/// Returns the paths of the nested keys outside the TLS sections, each with its flag.
pub(super) fn nested_keys() -> impl Iterator<Item = (String, &'static Flag)> {
    let tables = [("", NESTED), ("discovery-config.client.", DISCOVERY_CLIENT)];
    tables.into_iter().flat_map(|(prefix, table)| {
        let keys = table.iter();
        keys.filter_map(move |(path, flag)| Some((format!("{prefix}{path}"), flags::find(flag)?)))
    })
}

/// A key in the file, with its value as it would be written on a command line.
#[derive(Debug)]
pub(super) struct Entry {
    /// The keys of the enclosing mappings, outermost first.
    pub(super) parents: Vec<String>,
    pub(super) key: String,
    /// `None` for an unknown key.
    pub(super) flag: Option<&'static Flag>,
    pub(super) text: String,
    /// Where the value is written. An alias has the location of its anchor.
    pub(super) origin: Location,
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

    /// Returns whether `document` has this key, even with an empty value.
    fn is_mentioned_in(&self, document: &Mapping) -> bool {
        let mut parents = self.parents.iter();
        let section = parents.try_fold(document, |outer, key| match &outer.get(key)?.value {
            Value::Mapping(inner) => Some(inner),
            _ => None,
        });
        section.is_some_and(|section| section.contains_key(&self.key))
    }
}

/// The contents of a config file.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) entries: Vec<Entry>,
    /// Entries that etcd silently drops, each with the reason.
    pub(super) dropped: Vec<(Entry, &'static str)>,
}

/// Parses the file as etcd does: only the first document counts, keys match case-insensitively, the last of repeated keys wins,
/// and durations are whole nanoseconds.
pub(super) fn parse(text: &str) -> Result<Contents, String> {
    let entries_of = |document| entries_of(document, text);
    let mut documents = yaml::documents(text, DuplicateKeyPolicy::LastWins)?.into_iter();
    // A file that is empty or contains only comments has no document.
    let Some(first) = documents.next() else {
        return Ok(Contents::default());
    };
    let earlier = yaml::documents(text, DuplicateKeyPolicy::FirstWins)?
        .into_iter()
        .take(1);
    let replaced = earlier.flat_map(|document| entries_of(document).unwrap_or_default());
    let replaced = replaced.filter(|entry| !entry.is_mentioned_in(&first));
    let mut dropped: Vec<_> = replaced
        .map(|entry| (entry, "its section appears again later"))
        .collect();
    let later = documents.flat_map(|document| entries_of(document).unwrap_or_default());
    dropped.extend(later.map(|entry| (entry, "it follows the `---` that ends the first document")));
    Ok(Contents {
        entries: entries_of(first)?,
        dropped,
    })
}

fn entries_of(document: Mapping, source: &str) -> Result<Vec<Entry>, String> {
    let mut entries = Vec::new();
    for (key, node) in document {
        collect(&[], key, node, source, &mut entries)?;
    }
    Ok(entries)
}

fn collect(
    parents: &[String],
    key: String,
    node: Node,
    source: &str,
    entries: &mut Vec<Entry>,
) -> Result<(), String> {
    let name = key.to_ascii_lowercase();
    let is_section = parents.is_empty() && [CLIENT_SECTION, PEER_SECTION].contains(&&*name);
    let flag = match parents {
        // etcd's file has no such key, so `Version: 3.6` is only a note.
        [] if name == "version" => None,
        // Only the command line can select `--dev` and its options.
        [] if matches!(&*name, "dev" | "members" | "peer-proxies" | "prefer-env") => None,
        // etcd 3.6 spells this key differently from its flag.
        [] if name == "experimental-snapshot-catch-up-entries" => {
            flags::find("experimental-snapshot-catchup-entries")
        }
        [] => flags::find(&name),
        [section] if section.eq_ignore_ascii_case(CLIENT_SECTION) => {
            flags::find(&client_flag(&name))
        }
        [section] if section.eq_ignore_ascii_case(PEER_SECTION) => flags::find(&peer_flag(&name)),
        _ => nested_flag(&format!(
            "{}.{name}",
            parents.join(".").to_ascii_lowercase()
        )),
    };
    let scalar = |node: &Node| match &node.value {
        Value::Number(number) if !flag.is_some_and(is_text) => Some(number.clone()),
        Value::Bool(value) if !flag.is_some_and(is_text) => Some(value.to_string()),
        _ => yaml::spelling(node, source).map(str::to_owned),
    };
    let origin = node.defined;
    let text = match node.value {
        Value::Null => return Ok(()),
        // Unknown mappings are searched too, because they may contain a misplaced setting.
        Value::Mapping(children) if flag.is_none() => {
            let parents = [parents, &[key]].concat();
            let mut children = children.into_iter();
            return children
                .try_for_each(|(key, node)| collect(&parents, key, node, source, entries));
        }
        _ if is_section => return Err(format!("{key} must be a mapping")),
        Value::Number(ns) if flag.is_some_and(|flag| flag.kind == Kind::Duration) => {
            format!("{ns}ns")
        }
        Value::List(items) => match items.iter().map(scalar).collect::<Option<Vec<_>>>() {
            Some(texts) => texts.join(","),
            None if flag.is_none() => "[...]".to_owned(),
            None => return Err(format!("{key} must be a list of scalar values")),
        },
        _ => scalar(&node).ok_or_else(|| format!("{key} must be a scalar value"))?,
    };
    // As with environment variables, an empty value counts as unset.
    if !text.is_empty() {
        entries.push(Entry {
            parents: parents.to_vec(),
            key,
            flag,
            text,
            origin,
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

fn nested_flag(path: &str) -> Option<&'static Flag> {
    nested_keys().find_map(|(known, flag)| (known == path).then_some(flag))
}

/// Whether a flag's value keeps its spelling. The retention is a number, and declared as text only because it may have a unit.
fn is_text(flag: &Flag) -> bool {
    flag.kind == Kind::Text && flag.name != "auto-compaction-retention"
}
