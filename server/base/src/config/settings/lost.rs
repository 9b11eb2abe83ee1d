//! Refuses to start if a setting would be lost.
//!
//! A value that has no effect, because the config file overrides it or because its name is
//! misspelled or misplaced, is an error unless the member runs with that value anyway. The rule is
//! the same for all settings. Names that resemble no setting only cause a warning, as in etcd.

use super::{Settings, flag_of_variable, near_miss, same_value, variable};
use crate::config::ConfigError;
use crate::config::file::{self, CLIENT_SECTION, Entry, PEER_SECTION};
use crate::config::flags::{self, Effect, Flag};
use crate::config::report::redact;

impl Settings {
    /// Returns the value that the member runs with.
    fn effective(&self, flag: &Flag) -> String {
        match self.text(flag.current().name) {
            "" if flag.name == "data-dir" => format!("{}.etcd", self.text("name")),
            text => text.to_owned(),
        }
    }

    fn is_default(&self, flag: &Flag) -> bool {
        let flag = flag.current();
        same_value(flag, self.text(flag.name), flag.default)
    }

    /// Returns whether ignoring `text` for `flag` makes a difference. An empty text is no value.
    fn loses(&self, flag: &Flag, text: &str) -> bool {
        let (flag, text) = (flag.current(), text.trim());
        let has_effect = !matches!(flag.effect, Effect::Ignored(_));
        has_effect && !text.is_empty() && !same_value(flag, &self.effective(flag), text)
    }
}

/// Checks the flags and the environment, both of which the config file at `path` replaces.
pub(super) fn check_overridden(
    from_file: &Settings,
    from_args: &Settings,
    env: &[(String, String)],
    path: &str,
) -> Result<(), ConfigError> {
    let is_in_file = |flag: &Flag| from_file.is_given(flag.current().name);
    let of_args = flags::settings().filter_map(|flag| {
        let text = from_args.given.get(flag.name)?;
        // `--prefer-env` declares the flags to be defaults, which a key may override.
        let is_replaced = from_args.is_on("prefer-env") && is_in_file(flag);
        (!is_replaced).then(|| (format!("--{}", flag.name), flag, text))
    });
    let of_env = env
        .iter()
        .filter_map(|(name, text)| Some((name.clone(), flag_of_variable(name)?, text)));
    let lost: Vec<_> = of_args
        .chain(of_env)
        .filter(|(_, flag, text)| from_file.loses(flag, text))
        .map(|(name, flag, text)| {
            let verb = if is_in_file(flag) { "sets" } else { "leaves" };
            format!(
                "{name} is {:?}, but the file {verb} {} as {:?}",
                redact(flag, text),
                key_of(flag),
                redact(flag, &from_file.effective(flag))
            )
        })
        .collect();
    if lost.is_empty() {
        return Ok(());
    }
    Err(ConfigError::fatal(format!(
        "the config file {path} replaces all flags and environment variables, so these would be \
         ignored: {}. Set the intended value in the file, and remove the flag or variable",
        lost.join("; ")
    )))
}

/// Checks the contents of the config file from which `settings` were read.
pub(super) fn check_file(settings: &Settings, contents: &file::Contents) -> Result<(), String> {
    let entries = &contents.entries;
    entries.iter().try_for_each(|entry| match entry.flag {
        _ if entry.path() == "force" && entry.text == "true" => {
            Err("the key force would be ignored: use force-new-cluster, or remove it".to_owned())
        }
        Some(flag) => check_known_key(settings, entries, entry, flag),
        None => check_unknown_key(settings, entries, entry),
    })?;
    for (entry, why) in &contents.dropped {
        let flag = entry.flag.or_else(|| near_miss::of_key(entry));
        if flag.is_some_and(|flag| settings.loses(flag, &entry.text)) {
            return Err(format!(
                "{} would be ignored, because {why}: move the key or remove it",
                entry.path()
            ));
        }
    }
    Ok(())
}

fn check_known_key(
    settings: &Settings,
    entries: &[Entry],
    entry: &Entry,
    flag: &Flag,
) -> Result<(), String> {
    let (key, text) = (entry.path(), &entry.text);
    if settings.loses(flag, text) {
        return Err(format!(
            "{key} is {:?}, but another key sets --{} to {:?}: remove one of them",
            redact(flag, text),
            flag.name,
            redact(flag, &settings.effective(flag))
        ));
    }
    // A key that lost its indentation below the peer section would apply to clients instead.
    let has_section = |section| entries.iter().any(|entry| entry.is_in(section));
    let of_peers = flags::find(&format!("peer-{}", flag.name));
    if entry.parents.is_empty()
        && has_section(CLIENT_SECTION)
        && has_section(PEER_SECTION)
        && of_peers.is_some_and(|it| settings.is_default(it) && settings.loses(it, text))
    {
        return Err(format!(
            "{key} is at the top level, where it does not protect peers: move it into {CLIENT_SECTION} or {PEER_SECTION}"
        ));
    }
    Ok(())
}

fn check_unknown_key(settings: &Settings, entries: &[Entry], entry: &Entry) -> Result<(), String> {
    let key = entry.path();
    // An unknown mapping may be a YAML anchor that the real keys refer to.
    let is_copy = |it: &Entry| it.flag.is_some() && it.origin == entry.origin;
    let is_nested = !entry.parents.is_empty();
    if is_nested && near_miss::section(entry).is_none() && entries.iter().any(is_copy) {
        return Ok(());
    }
    let is_about_tls = entry.is_in(CLIENT_SECTION) || entry.is_in(PEER_SECTION);
    match near_miss::of_key(entry) {
        Some(flag) if settings.loses(flag, &entry.text) => Err(format!(
            "unknown key {key} looks like the setting {}, and would be ignored: \
             correct the key or remove it",
            key_of(flag)
        )),
        None if is_about_tls && entry.text != "false" && !file::is_unused_key_of_etcd(&key) => Err(
            format!("unknown key {key} in a security section: correct the key or remove it"),
        ),
        _ => Ok(()),
    }
}

/// Returns the key that sets `flag` in etcd's file layout.
fn key_of(flag: &Flag) -> String {
    let name = flag.current().name;
    let (section, key) = match name.strip_prefix("peer-") {
        Some(key) => (PEER_SECTION, key),
        None => (CLIENT_SECTION, name),
    };
    match key {
        "cert-file" | "key-file" | "trusted-ca-file" | "client-cert-auth" | "auto-tls" => {
            format!("{section}.{key}")
        }
        _ => name.to_owned(),
    }
}

/// Checks an environment variable that sets no flag.
pub(super) fn check_unknown_variable(
    settings: &Settings,
    name: &str,
    text: &str,
) -> Result<(), ConfigError> {
    // If the setting was chosen in another way, the variable is probably for a wrapper script.
    let is_lost = |flag: &&Flag| settings.is_default(flag) && settings.loses(flag, text);
    let Some(flag) = near_miss::of_variable(name).filter(is_lost) else {
        return Ok(());
    };
    let meant = variable(if flag.is_own() { "BATON_" } else { "ETCD_" }, flag);
    Err(ConfigError::fatal(format!(
        "unrecognized environment variable {name} looks like the setting {meant}, and would be \
         ignored: correct the name or unset the variable"
    )))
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
