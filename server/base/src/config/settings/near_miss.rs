//! Finds the setting that an unknown key or variable most likely means.

use baton_cli_common::variables::CLIENT_VARIABLES;
use strsim::osa_distance;

use super::PREFIXES;
use crate::config::file::{self, CLIENT_SECTION, Entry, PEER_SECTION};
use crate::config::flags::{self, Flag};

/// Shorter names, such as `metrics`, also end the names of unrelated things.
const DISTINCTIVE_LEN: usize = 10;

/// Common names for settings whose own names are spelled very differently.
const SYNONYMS: [(&str, &str); 3] = [
    ("ciphers", "cipher-suites"),
    ("tls-ciphers", "cipher-suites"),
    ("host-allowlist", "host-whitelist"),
];

/// Returns the setting that an unknown key of the config file is a near miss of.
pub(super) fn of_key(entry: &Entry) -> Option<&'static Flag> {
    let path = entry.path();
    if file::is_unused_key_of_etcd(&path) {
        return None;
    }
    let name = path.rsplit('.').next().unwrap_or_default();
    let qualified = match section(entry) {
        Some(PEER_SECTION) => nearest(&format!("peer-{name}")),
        _ => nearest(&path),
    };
    let meant = qualified.or_else(|| nearest(name));
    meant.or_else(|| by_keywords(&path))
}

/// Returns the setting that an unknown variable is a near miss of.
pub(super) fn of_variable(variable: &str) -> Option<&'static Flag> {
    let variable = variable.to_ascii_uppercase();
    let name = PREFIXES.iter().find_map(|it| variable.strip_prefix(it))?;
    let words: Vec<_> = name.split('_').collect();
    // Kubernetes defines such variables for every service whose name begins with `etcd` or `baton`.
    let is_service_link = words.contains(&"PORT") || name.ends_with("SERVICE_HOST");
    // Scripts keep credentials for their clients in variables such as `ETCD_ROOT_PASSWORD`.
    let is_for_clients = CLIENT_VARIABLES.contains(&name)
        || matches!(words[..], [_, last] if CLIENT_VARIABLES.contains(&last));
    nearest(name).filter(|_| !is_service_link && !is_for_clients)
}

/// Returns the TLS section that a key is meant to be in, even if the section is misspelled.
pub(super) fn section(entry: &Entry) -> Option<&'static str> {
    // Splitting the path also covers `section.key` written as one key.
    entry.path().rsplit('.').skip(1).find_map(|parent| {
        let parent = words(parent).concat();
        let sections = [("peer", PEER_SECTION), ("client", CLIENT_SECTION)];
        let matches = sections.into_iter().filter_map(|(side, section)| {
            let distance = osa_distance(&parent, &words(section).concat());
            (parent.contains(side) || distance <= 3).then_some((distance, section))
        });
        matches.min().map(|(_, section)| section)
    })
}

fn words(name: &str) -> Vec<String> {
    let words = name.split(|letter: char| !letter.is_ascii_alphanumeric());
    let words = words.filter(|word| !word.is_empty());
    words.map(str::to_ascii_lowercase).collect()
}

fn nearest(name: &str) -> Option<&'static Flag> {
    let name = words(name);
    let names = flags::settings().map(|flag| (flag.name.to_owned(), flag));
    let synonyms = SYNONYMS.map(|(name, flag)| Some((name.to_owned(), flags::find(flag)?)));
    let matches = names
        .chain(file::nested_keys())
        .chain(synonyms.into_iter().flatten())
        .filter_map(|(known, flag)| Some((distance(&name, &words(&known))?, flag)));
    let nearest = matches.min_by_key(|(distance, _)| *distance);
    nearest.map(|(_, flag)| flag)
}

/// Returns how far the words of `name` are from those of `known`, if `name` is a near miss.
/// Case and punctuation do not count, so `dataDir` is `data-dir` at distance 0.
fn distance(name: &[String], known: &[String]) -> Option<usize> {
    let (letters, known_letters) = (name.concat(), known.concat());
    let distance = osa_distance(&letters, &known_letters);
    let has_typos = distance <= (known_letters.len() / 5).clamp(1, 3);
    // `client-trusted-ca-file`
    let has_prefix = known_letters.len() >= DISTINCTIVE_LEN && letters.ends_with(&known_letters);
    // `data-directory`
    let is_spelled_out = name.len() == known.len() && letters.starts_with(&known_letters);
    // `root-password`
    let is_part = known.windows(name.len().max(1)).any(|part| part == name);
    // `peer-ca-file`, `min-tls-version`
    let has_most_words = name.len() + 1 >= known.len() && name.iter().all(|it| known.contains(it));
    // A single word says too little about the setting.
    let is_rephrased = name.len() > 1 && (is_spelled_out || is_part || has_most_words);
    // Otherwise `peer-ca-file` would be nearest to `peer-crl-file`.
    let distance = match has_most_words {
        true => distance.min(1),
        false => distance,
    };
    (has_typos || has_prefix || is_rephrased).then_some(distance)
}

/// Returns the setting that a top-level key describes in other words, such as `require-client-cert`.
/// Not for variables, which may be meant for other programs.
fn by_keywords(key: &str) -> Option<&'static Flag> {
    let key = key.to_ascii_lowercase();
    let has_any = |words: &[&str]| key.split(['-', '_']).any(|word| words.contains(&word));
    let name = if key.contains('.') {
        return None;
    } else if has_any(&["ca", "cacert", "cacerts"]) {
        "trusted-ca-file"
    } else if has_any(&["auth", "authentication", "require", "verify"])
        && has_any(&["client", "cert", "certs", "certificate"])
    {
        "client-cert-auth"
    } else {
        return None;
    };
    let side = if has_any(&["peer"]) { "peer-" } else { "" };
    flags::find(&format!("{side}{name}"))
}
