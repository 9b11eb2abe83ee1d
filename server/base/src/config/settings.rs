//! Collects raw settings from the command line and environment, or from a config file that replaces both.

mod lost;
mod near_miss;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{self, Path};
use std::time::Duration;

use baton_cli_common::variables::CLIENT_VARIABLES;

use super::flags::{self, Effect, Flag};
use super::value::{self, Kind};
use super::{ConfigError, file};

/// Explicitly set values by flag name. Each is valid for its flag's kind.
#[derive(Debug, Default)]
pub(super) struct Settings {
    given: BTreeMap<&'static str, String>,
    /// Warnings to log once logging is initialized.
    pub(super) warnings: Vec<String>,
    /// An error that prevents startup only if the member has no data.
    pub(super) first_start_refusal: Option<ConfigError>,
    /// The config file that the settings were read from.
    pub(super) file: Option<String>,
}

/// The action that the command line requests.
#[derive(Debug)]
pub(super) enum Request {
    /// Print all flags.
    Help,
    /// Print the version.
    Version,
    /// Start a member with these settings.
    Start(Settings),
}

impl Settings {
    /// Returns a flag's value, or its default if it is not set.
    ///
    /// # Panics
    /// If there is no such flag.
    pub(super) fn get(&self, name: &str) -> &str {
        match self.given.get(name) {
            Some(value) => value,
            None => {
                flags::find(name)
                    .unwrap_or_else(|| panic!("flag {name} is missing from the flag table"))
                    .default
            }
        }
    }

    /// Returns a flag's value without surrounding whitespace.
    pub(super) fn text(&self, name: &str) -> &str {
        self.get(name).trim()
    }

    pub(super) fn is_on(&self, name: &str) -> bool {
        value::parse_bool(self.text(name)).unwrap_or_default()
    }

    pub(super) fn duration(&self, name: &str) -> Duration {
        value::parse_duration(self.text(name)).unwrap_or_default()
    }

    pub(super) fn number(&self, name: &str) -> i128 {
        let kind = flags::find(name).map_or(Kind::Int, |flag| flag.kind);
        value::parse_number(kind, self.text(name)).unwrap_or_default()
    }

    /// Returns a numeric flag's value, or an error if it does not fit in `N`.
    pub(super) fn within<N: TryFrom<i128>>(&self, name: &str) -> Result<N, String> {
        let number = self.number(name);
        N::try_from(number).map_err(|_| format!("--{name}={number} is out of range"))
    }

    pub(super) fn at_least_one<N: TryFrom<i128>>(&self, name: &str) -> Result<N, String> {
        let number = self.number(name);
        if number < 1 {
            return Err(format!("--{name} must be >0 (set to {number})"));
        }
        self.within(name)
    }

    /// Whether a flag was set explicitly.
    pub(super) fn is_given(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// Returns the names of the flags that were set explicitly.
    pub(super) fn given_names(&self) -> impl Iterator<Item = &'static str> {
        self.given.keys().copied()
    }

    /// Sets a flag, unless it is already set.
    pub(super) fn set_default(&mut self, name: &'static str, value: &str) {
        self.given.entry(name).or_insert_with(|| value.to_owned());
    }

    /// Moves values set under deprecated names to the current ones. Setting both fails with etcd's error message.
    fn rename(&mut self) -> Result<(), ConfigError> {
        self.check_gates()?;
        for flag in flags::LEGACY {
            let Effect::OldNameOf(new) = flag.effect else {
                continue;
            };
            let old = flag.name;
            let Some(text) = self.given.remove(old) else {
                continue;
            };
            if self.given.insert(new, text).is_some() {
                return Err(ConfigError::fatal(format!(
                    "cannot set --{old} and --{new} at the same time, please use --{new} only"
                )));
            }
            self.warnings
                .push(format!("--{old} is deprecated: use --{new} instead"));
        }
        Ok(())
    }

    fn check_gates(&self) -> Result<(), ConfigError> {
        let gates = self.get("feature-gates").split(',').map(str::trim);
        for (gate, on) in gates.filter_map(|pair| pair.split_once('=')) {
            for (old, _) in flags::LEGACY_GATE_FLAGS
                .iter()
                .filter(|(_, name)| *name == gate)
            {
                if let Some(text) = self.given.get(old) {
                    return Err(ConfigError::fatal(format!(
                        "cannot specify both flags: --{old}={text} and --feature-gates={gate}={on} at the same time, please \
                         just use --feature-gates={gate}={on}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Warns about settings that have no effect, and rejects those that cannot safely be ignored.
    fn check_ignored(&mut self) -> Result<(), ConfigError> {
        let refusal = |name, text, why| {
            ConfigError::fatal(format!("--{name}={text} is not supported: {why}"))
        };
        for (name, text) in &self.given {
            let Some(flag) = flags::find(name) else {
                continue;
            };
            match flag.effect {
                Effect::Ignored(why) if !same_value(flag, text, flag.default) => {
                    self.warnings.push(format!("--{name} has no effect: {why}"))
                }
                Effect::Refused(why) if !same_value(flag, text, flag.default) => {
                    return Err(refusal(name, text, why));
                }
                Effect::RefusedWithoutData(why) if !same_value(flag, text, flag.default) => {
                    self.first_start_refusal
                        .get_or_insert_with(|| refusal(name, text, why));
                }
                Effect::Ignored(_)
                | Effect::Refused(_)
                | Effect::RefusedWithoutData(_)
                | Effect::Honored
                | Effect::OldNameOf(_) => {}
            }
        }
        Ok(())
    }
}

/// Returns whether two texts are the same value of `flag`.
pub(super) fn same_value(flag: &Flag, text: &str, other: &str) -> bool {
    fn agree<T: PartialEq>(texts: [&str; 2], parse: impl Fn(&str) -> Option<T>) -> bool {
        matches!(texts.map(parse), [Some(one), Some(other)] if one == other)
    }
    let texts = [text, other];
    let is_path = flag.name.ends_with("-dir") || flag.name.ends_with("-file");
    text == other
        || match flag.kind {
            Kind::Bool => agree(texts, value::parse_bool),
            Kind::Duration => agree(texts, value::parse_duration),
            Kind::Text if is_path => agree(texts, |it| path::absolute(it).ok()),
            Kind::Text | Kind::OneOf(_) => agree(texts, |it| {
                Some(super::list(it).into_iter().collect::<BTreeSet<_>>())
            }),
            kind => agree(texts, |it| value::parse_number(kind, it)),
        }
}

/// Completes the settings of the command line from the environment, or replaces them with those of the config file.
pub(super) fn complete(
    mut from_args: Settings,
    env: &[(String, String)],
    read_file: &dyn Fn(&str) -> std::io::Result<String>,
) -> Result<Settings, ConfigError> {
    // A developer's environment may configure a real member, whose data and ports a test must not use.
    if from_args.is_on("dev") {
        from_args.rename()?;
        from_args.check_ignored()?;
        return Ok(from_args);
    }
    let env = env.iter().filter(|(name, _)| !is_for_clients(name));
    let env = &env.cloned().collect::<Vec<_>>();
    let path = config_file(&from_args, env)?;
    lost::check_selection(&from_args, env, path.is_some(), read_file)?;
    let mut settings = match &path {
        Some(path) => {
            let settings = from_file(path, read_file)?;
            lost::check_overridden(&settings, &from_args, env, path)?;
            settings
        }
        None => {
            read_env(env, &mut from_args)?;
            from_args.rename()?;
            from_args
        }
    };
    let is_ours = |name: &str| PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    for (name, text) in env {
        if flag_of_variable(name).is_some() || FILE_VARIABLES.contains(&name.as_str()) {
            continue;
        }
        lost::check_unknown_variable(&settings, name, text)?;
        if path.is_none() && is_ours(name) {
            let warning = format!("unrecognized environment variable {name} is ignored");
            settings.warnings.push(warning);
        }
    }
    settings.check_ignored()?;
    settings.file = path;
    Ok(settings)
}

fn from_file(
    path: &str,
    read_file: &dyn Fn(&str) -> std::io::Result<String>,
) -> Result<Settings, ConfigError> {
    let text = read_file(path)
        .map_err(|why| ConfigError::fatal(format!("cannot read the config file {path}: {why}")))?;
    let mut settings = Settings::default();
    let invalid = |why| ConfigError::fatal(format!("the config file {path} is not valid: {why}"));
    let mut contents = file::parse(&text).map_err(invalid)?;
    let dropped = contents.dropped.iter_mut().map(|(entry, _)| entry);
    for entry in contents.entries.iter_mut().chain(dropped) {
        entry.text = with_config_dir(&entry.text, path);
    }
    for entry in &contents.entries {
        let (key, text) = (entry.path(), &entry.text);
        match entry.flag {
            Some(flag) => {
                value::check(flag.kind, text)
                    .map_err(|error| invalid(format!("{text:?} for {key}: {error}")))?;
                settings.given.insert(flag.name, text.clone());
            }
            None => settings
                .warnings
                .push(format!("unknown key {key} in the config file is ignored")),
        }
    }
    settings.rename()?;
    lost::check_file(&settings, &contents).map_err(invalid)?;
    for (entry, why) in &contents.dropped {
        let warning = format!("{} in the config file is ignored: {why}", entry.path());
        settings.warnings.push(warning);
    }
    Ok(settings)
}

/// Expands a leading `${CONFIG_DIR}/` in a value of the config file `file`. Other paths are relative to the working directory, as
/// in etcd.
fn with_config_dir(value: &str, file: &str) -> String {
    match value.strip_prefix("${CONFIG_DIR}/") {
        Some(rest) => Path::new(file).with_file_name(rest).display().to_string(),
        None => value.to_owned(),
    }
}

/// Parses Go's flag syntax: `-f v`, `--f v` or `--f=v`, and `--f` or `--f=true` for booleans. The last occurrence wins.
pub(super) fn read_args(args: &[String]) -> Result<Request, ConfigError> {
    let mut settings = Settings::default();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let Some(body) = arg.strip_prefix("--").or_else(|| arg.strip_prefix('-')) else {
            return Err(not_a_flag(arg));
        };
        if arg == "-" {
            return Err(not_a_flag(arg));
        }
        if arg == "--" {
            match args.next() {
                Some(rest) => return Err(not_a_flag(rest)),
                None => break,
            }
        }
        let (name, inline) = match body.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (body, None),
        };
        if name.is_empty() || name.starts_with('-') {
            return Err(ConfigError::usage(format!("bad flag syntax: {arg}")));
        }
        if name == "h" || name == "help" {
            return Ok(Request::Help);
        }
        let flag = flags::find(name).ok_or_else(|| {
            let hint = match flags::nearest(name).map(lost::unabbreviated) {
                Some(known) => format!("; did you mean --{known}?"),
                None => String::new(),
            };
            ConfigError::usage(format!("flag provided but not defined: -{name}{hint}"))
        })?;
        let text = match (inline, flag.kind) {
            (Some(text), _) => text,
            (None, Kind::Bool) => "true",
            (None, _) => args
                .next()
                .ok_or_else(|| ConfigError::usage(format!("flag needs an argument: -{name}")))?,
        };
        value::check(flag.kind, text).map_err(|error| {
            ConfigError::usage(match flag.kind {
                Kind::Bool => format!("invalid boolean value {text:?} for -{name}: {error}"),
                _ => format!("invalid value {text:?} for flag -{name}: {error}"),
            })
        })?;
        settings.given.insert(flag.name, text.to_owned());
    }
    if value::parse_bool(settings.get("version")) == Some(true) {
        return Ok(Request::Version);
    }
    Ok(Request::Start(settings))
}

fn not_a_flag(arg: &str) -> ConfigError {
    ConfigError::fatal(format!(
        "error verifying flags, '{arg}' is not a valid flag. See 'batond --help'."
    ))
}

const PREFIXES: [&str; 2] = ["ETCD_", "BATON_"];
const FILE_VARIABLES: [&str; 2] = ["ETCD_CONFIG_FILE", "BATON_CONFIG_FILE"];

/// Whether a variable configures the clients or their test fixtures.
fn is_for_clients(variable: &str) -> bool {
    let name = variable.strip_prefix("BATON_");
    name.is_some_and(|name| name == "BATOND" || CLIENT_VARIABLES.contains(&name))
}

fn variable(prefix: &str, flag: &Flag) -> String {
    let name = flag.name.to_ascii_uppercase().replace(['-', '.'], "_");
    format!("{prefix}{name}")
}

/// Returns the variables that set a flag.
fn variables(flag: &Flag) -> impl Iterator<Item = String> {
    let prefixes = PREFIXES.into_iter();
    let prefixes = prefixes.filter(move |prefix| *prefix == "BATON_" || !flag.is_own());
    prefixes.map(move |prefix| variable(prefix, flag))
}

fn flag_of_variable(name: &str) -> Option<&'static Flag> {
    flags::settings().find(|flag| variables(flag).any(|variable| variable == name))
}

/// Returns the path of the config file, on which the flag and the variables must agree.
fn config_file(
    from_args: &Settings,
    env: &[(String, String)],
) -> Result<Option<String>, ConfigError> {
    let of_args = from_args.given.get("config-file");
    let of_env = env.iter().map(|(name, path)| (name.as_str(), path));
    let of_env = of_env.filter(|(name, path)| FILE_VARIABLES.contains(name) && !path.is_empty());
    let of_args = of_args.map(|path| ("--config-file", path));
    let mut sources = of_args.into_iter().chain(of_env);
    let Some((name, path)) = sources.next() else {
        return Ok(None);
    };
    match sources.find(|(_, other)| path::absolute(other).ok() != path::absolute(path).ok()) {
        Some((other_name, other)) => Err(ConfigError::fatal(format!(
            "{name} is {path:?}, but {other_name} is {other:?}: unset one of them"
        ))),
        None => Ok(Some(path.clone())),
    }
}

/// Reads flags from the environment. Setting a flag both there and on the command line is an error,
/// unless `--prefer-env` is on.
fn read_env(env: &[(String, String)], settings: &mut Settings) -> Result<(), ConfigError> {
    let on_command_line: Vec<_> = settings.given.keys().copied().collect();
    for flag in flags::settings() {
        let mut set_by: Option<String> = None;
        for variable in variables(flag) {
            let value = env.iter().find(|(name, _)| *name == variable);
            let Some((_, text)) = value.filter(|(_, text)| !text.is_empty()) else {
                continue;
            };
            if let Some(other) = set_by {
                return Err(ConfigError::fatal(format!(
                    "both {other} and {variable} are set: unset one of them"
                )));
            }
            if on_command_line.contains(&flag.name) && !settings.is_on("prefer-env") {
                return Err(ConfigError::fatal(format!(
                    "conflicting environment variable {variable:?} is shadowed by corresponding \
                     command-line flag (either unset environment variable or disable flag)"
                )));
            }
            value::check(flag.kind, text).map_err(|error| {
                ConfigError::fatal(format!("invalid value {text:?} for {variable}: {error}"))
            })?;
            settings.given.insert(flag.name, text.to_owned());
            set_by = Some(variable);
        }
    }
    Ok(())
}
