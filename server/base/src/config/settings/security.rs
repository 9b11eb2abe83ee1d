//! Refuses to start when a security or recovery setting would be ignored because it is misspelled
//! or misplaced.
//!
//! Other unknown keys and variables only cause a warning, as in etcd. So does an ignored security setting that would change
//! nothing, such as the obsolete `ca-file` next to `trusted-ca-file`.

use strsim::osa_distance;

use super::{PREFIXES, Settings, same_value, variable};
use crate::config::ConfigError;
use crate::config::file::{self, CLIENT_SECTION, Entry, PEER_SECTION};
use crate::config::flags::{self, Flag};

/// Flags without which the server still starts but is less protected, each with the other names that people use for it:
/// section keys, etcd's names before 3.4, and common abbreviations. Certificate and key files are not listed, because an HTTPS
/// listener does not start without them.
const PROTECTIONS: &[(&str, &[&str])] = &[
    (
        "trusted-ca-file",
        &["ca-file", "client-ca-file", "trusted-ca"],
    ),
    ("client-cert-auth", &["cert-auth"]),
    ("client-crl-file", &["crl-file"]),
    (
        "client-cert-allowed-cn",
        &["allowed-cn", "cert-allowed-cn", "client-allowed-cn"],
    ),
    (
        "client-cert-allowed-hostname",
        &[
            "allowed-hostname",
            "cert-allowed-hostname",
            "client-allowed-hostname",
        ],
    ),
    ("peer-trusted-ca-file", &["peer-ca-file", "peer-trusted-ca"]),
    ("peer-client-cert-auth", &["peer-cert-auth"]),
    ("peer-crl-file", &["peer-client-crl-file"]),
    ("peer-cert-allowed-cn", &["peer-allowed-cn"]),
    ("peer-cert-allowed-hostname", &["peer-allowed-hostname"]),
    ("cipher-suites", &["ciphers", "tls-ciphers"]),
    ("tls-min-version", &["min-tls-version"]),
    ("cors", &[]),
    ("host-whitelist", &["host-allowlist"]),
    ("auth-token", &[]),
    ("auth-token-ttl", &[]),
    ("bcrypt-cost", &[]),
    ("discovery-cacert", &[]),
    ("discovery-insecure-transport", &[]),
    // Without these, the server also starts, but does not recover as the operator believes.
    ("force-new-cluster", &["force-new"]),
    ("force-new-cluster-bump-amount", &[]),
    ("force-new-cluster-bump-counters", &[]),
    ("force-new-cluster-revoke-holds", &[]),
];

/// Names shorter than this are too easily confused with unrelated ones to allow more than one typo.
const SHORT_NAME: usize = 10;

fn is_protection(flag: &Flag) -> bool {
    PROTECTIONS.iter().any(|(name, _)| *name == flag.name)
}

/// Returns the kind of a protection, for messages.
fn kind(flag: &Flag) -> &'static str {
    match flag.name.starts_with("force-new-cluster") {
        true => "recovery",
        false => "security",
    }
}

/// Drops case and punctuation, so that `trustedCaFile` and `TRUSTED_CA_FILE` equal `trusted-ca-file`.
fn letters(name: &str) -> String {
    let letters = name.chars().filter(char::is_ascii_alphanumeric);
    letters.map(|letter| letter.to_ascii_lowercase()).collect()
}

/// Returns the protection that an unknown name most likely means, unless another flag is at least as close.
fn intended(name: &str) -> Option<&'static Flag> {
    let name = letters(name);
    let spellings = PROTECTIONS.iter().flat_map(|(flag, aliases)| {
        let aliases = aliases.iter().map(move |alias| (*flag, *alias));
        aliases.chain([(*flag, *flag)])
    });
    let matches = spellings.filter_map(|(flag, spelling)| {
        let known = letters(spelling);
        let distance = osa_distance(&name, &known);
        let is_match = match spelling == flag && known.len() >= SHORT_NAME {
            true => distance <= known.len() / 4 || name.ends_with(&known),
            false => distance <= 1,
        };
        is_match.then_some((distance, flag))
    });
    let (distance, flag) = matches.min()?;
    let mut others = flags::all().filter(|other| !is_protection(other));
    let is_ambiguous = distance <= SHORT_NAME / 2
        && others.any(|other| osa_distance(&name, &letters(other.name)) <= distance);
    flags::find(flag).filter(|_| !is_ambiguous)
}

/// Returns the protection that a top-level key of the config file describes in other words, such as `require-client-cert`.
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

impl Settings {
    fn has_value(&self, flag: &Flag, text: &str) -> bool {
        same_value(flag, self.text(flag.name), text.trim())
    }

    /// Returns whether ignoring `text` for `flag` leaves the protection at its default, against the operator's intent.
    fn is_weakened_without(&self, flag: &Flag, text: &str) -> bool {
        self.has_value(flag, flag.default) && !self.has_value(flag, text)
    }
}

/// Checks the entries of the config file from which `settings` were read.
pub(super) fn check_file(settings: &Settings, entries: &[Entry]) -> Result<(), String> {
    entries.iter().try_for_each(|entry| match entry.flag {
        _ if entry.path() == "force" && entry.text == "true" => {
            Err("the key force would be ignored: use force-new-cluster, or remove it".to_owned())
        }
        Some(flag) if is_protection(flag) => check_known_key(settings, entries, entry, flag),
        Some(_) => Ok(()),
        None => check_unknown_key(settings, entry),
    })
}

/// Checks an entry of the config file that has no effect for the reason `why`.
pub(super) fn check_dropped(settings: &Settings, entry: &Entry, why: &str) -> Result<(), String> {
    match entry.flag {
        Some(flag) if is_protection(flag) && settings.is_weakened_without(flag, &entry.text) => {
            Err(format!(
                "the {} setting {} would be ignored, because {why}: move the key or remove it",
                kind(flag),
                entry.path()
            ))
        }
        _ => Ok(()),
    }
}

fn check_known_key(
    settings: &Settings,
    entries: &[Entry],
    entry: &Entry,
    flag: &Flag,
) -> Result<(), String> {
    let (key, text) = (entry.path(), &entry.text);
    if !settings.has_value(flag, text) {
        let other = settings.text(flag.name);
        return Err(format!(
            "{key} is {text:?}, but another key sets --{} to {other:?}: remove one of them",
            flag.name
        ));
    }
    // A key that lost its indentation below the peer section would apply to clients instead.
    let has_section = |section| entries.iter().any(|entry| entry.is_in(section));
    let of_peers = flags::find(&format!("peer-{}", flag.name));
    if entry.parents.is_empty()
        && has_section(CLIENT_SECTION)
        && has_section(PEER_SECTION)
        && of_peers.is_some_and(|flag| settings.is_weakened_without(flag, text))
    {
        return Err(format!(
            "{key} is at the top level, where it does not protect peers: move it into {CLIENT_SECTION} or {PEER_SECTION}"
        ));
    }
    Ok(())
}

fn check_unknown_key(settings: &Settings, entry: &Entry) -> Result<(), String> {
    let (key, text) = (entry.path(), &entry.text);
    // Splitting the path also covers `section.key` written as one key.
    let mut names = key.rsplit('.');
    let name = names.next().unwrap_or_default();
    let of_clients = intended(name).or_else(|| by_keywords(&key));
    let of_peers = intended(&format!("peer-{name}"));
    let section = names.find_map(section_of);
    let weakened = |flag: &&Flag| settings.is_weakened_without(flag, text);
    let (meant, lost) = match section {
        Some(PEER_SECTION) => (of_peers, of_peers.filter(weakened)),
        Some(_) => (of_clients, of_clients.filter(weakened)),
        None => {
            // An unknown mapping may be a YAML anchor that either section refers to.
            let of_peers = of_peers.filter(|_| !entry.parents.is_empty());
            let mut candidates = of_clients.iter().chain(&of_peers);
            let is_in_force = candidates.any(|flag| settings.has_value(flag, text));
            (of_clients, of_clients.filter(|_| !is_in_force))
        }
    };
    if let Some(flag) = lost {
        return Err(format!(
            "unknown key {key} looks like the {} setting {}, which would be ignored: correct the key or remove it",
            kind(flag),
            file_key_path(flag)
        ));
    }
    // etcd accepts the SAN key for clients too, and ignoring it relaxes nothing.
    let is_harmless = meant.is_some()
        || text == "false"
        || entry
            .key
            .eq_ignore_ascii_case("skip-client-san-verification");
    if (entry.is_in(CLIENT_SECTION) || entry.is_in(PEER_SECTION)) && !is_harmless {
        return Err(format!(
            "unknown key {key} in a security section: correct the key or remove it"
        ));
    }
    Ok(())
}

/// Returns the TLS section that a mapping's name most likely means.
fn section_of(name: &str) -> Option<&'static str> {
    let name = letters(name);
    let sections = [("peer", PEER_SECTION), ("client", CLIENT_SECTION)];
    let matches = sections.into_iter().filter_map(|(side, section)| {
        let distance = osa_distance(&name, &letters(section));
        (name.contains(side) || distance <= 3).then_some((distance, section))
    });
    matches.min().map(|(_, section)| section)
}

/// Returns the key that sets `flag` in etcd's file layout.
fn file_key_path(flag: &Flag) -> String {
    match flag.name {
        "trusted-ca-file" | "client-cert-auth" => format!("{CLIENT_SECTION}.{}", flag.name),
        "peer-trusted-ca-file" | "peer-client-cert-auth" => {
            flag.name.replacen("peer-", &format!("{PEER_SECTION}."), 1)
        }
        name => name.to_owned(),
    }
}

/// Returns the protection that is lost by ignoring an environment variable.
fn protection_lost_with_variable(
    settings: &Settings,
    name: &str,
    text: &str,
) -> Option<&'static Flag> {
    let name = name.to_ascii_uppercase();
    let name = PREFIXES.iter().find_map(|it| name.strip_prefix(it))?;
    intended(name).filter(|flag| !text.is_empty() && settings.is_weakened_without(flag, text))
}

/// Checks an environment variable that sets no flag.
pub(super) fn check_unknown_variable(
    settings: &Settings,
    name: &str,
    text: &str,
) -> Result<(), ConfigError> {
    let Some(flag) = protection_lost_with_variable(settings, name, text) else {
        return Ok(());
    };
    let meant = variable(if flag.is_own() { "BATON_" } else { "ETCD_" }, flag);
    Err(ConfigError::fatal(format!(
        "unrecognized environment variable {name} looks like the {} setting {meant}, which would be ignored: \
         correct the name or unset the variable",
        kind(flag)
    )))
}

/// Checks the flags and the environment, both of which the config file at `path` replaces.
pub(super) fn check_overridden(
    from_file: &Settings,
    from_args: &Settings,
    env: &[(String, String)],
    path: &str,
) -> Result<(), ConfigError> {
    let of_args = from_args.given.iter().filter_map(|(name, text)| {
        let flag = flags::find(name)?;
        let is_lost = is_protection(flag) && from_file.is_weakened_without(flag, text);
        is_lost.then(|| (format!("--{name}"), flag))
    });
    let of_env = env.iter().filter_map(|(name, text)| {
        Some((
            name.clone(),
            protection_lost_with_variable(from_file, name, text)?,
        ))
    });
    match of_args.chain(of_env).next() {
        None => Ok(()),
        Some((name, flag)) => Err(ConfigError::fatal(format!(
            "the {} setting {name} would be ignored, because the config file {path} replaces all flags and \
             environment variables: set {} in the file, or remove {name}",
            kind(flag),
            file_key_path(flag)
        ))),
    }
}

/// Returns the flag that people mean by a flag that etcd has made obsolete, and ignores.
pub(super) fn unabbreviated(name: &str) -> &str {
    match name {
        "config" => "config-file",
        "force" => "force-new-cluster",
        _ => name,
    }
}

/// Checks for a config file or a recovery that is requested in a way that has no effect. A variable
/// may be meant for a wrapper script, so it counts only if it names a config file.
pub(super) fn check_selection(
    from_args: &Settings,
    env: &[(String, String)],
    has_file: bool,
    read_file: &dyn Fn(&str) -> std::io::Result<String>,
) -> Result<(), ConfigError> {
    let refuse = |text: String| Err(ConfigError::fatal(text));
    for (name, text) in &from_args.given {
        if !text.is_empty() && (*name == "force" || *name == "config" && !has_file) {
            let meant = unabbreviated(name);
            return refuse(format!(
                "--{name} is obsolete, and would be ignored: use --{meant}, or remove --{name}"
            ));
        }
        if text.starts_with("--config-file") || text.starts_with("--force-new-cluster") {
            return refuse(format!(
                "{text} would be ignored, because --{name} takes it as its value: \
                 give --{name} a value, or remove it"
            ));
        }
    }
    let is_config_file = |path: &str| {
        let contents = read_file(path).ok().and_then(|it| file::parse(&it).ok());
        contents.is_some_and(|it| it.entries.iter().any(|it| it.flag.is_some()))
    };
    let unused = env.iter().find(|(name, path)| {
        let is_ours = name.starts_with("BATON") || name.starts_with("ETCD_");
        !has_file && is_ours && name.contains("_CONF") && is_config_file(path)
    });
    match unused {
        Some((name, _)) => refuse(format!(
            "{name} names a config file, but would be ignored: use BATON_CONFIG_FILE, or unset {name}"
        )),
        None => Ok(()),
    }
}
