//! Global flags, their environment variables, and the client that they configure.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use baton_cli_common::{bounded, endpoints, variables};
use baton_client::{Client, Credentials, Domain, Identity, Options, Tls};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Parser};
use prost::Message;
use tonic::Status;

use crate::arguments::Program;
use crate::env_file;
use crate::error::{BAD_FEATURE, Failure, Result};
use crate::go;
use crate::output::{Format, Output, print_stderr};

const CONNECTION: &str = "Connection";
const OUTPUT: &str = "Output";

/// Global flags, named as in etcdctl.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Comma-separated addresses of the cluster's members
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        default_value = "127.0.0.1:2379",
        help_heading = CONNECTION
    )]
    pub endpoints: Vec<String>,

    /// File of BATON_* or BATONCTL_* variables, such as those that `cluster init` and `app add` write
    #[arg(long, global = true, value_name = "FILE", help_heading = CONNECTION)]
    pub env_file: Option<PathBuf>,

    /// Discover the endpoints from the DNS SRV records of this domain
    #[arg(short = 'd', long, global = true, hide = true, value_name = "DOMAIN", help_heading = CONNECTION)]
    pub discovery_srv: Option<String>,

    /// Suffix for the SRV service name, to distinguish several clusters in one domain
    #[arg(long, global = true, hide = true, value_name = "NAME", default_value = "", help_heading = CONNECTION)]
    pub discovery_srv_name: String,

    /// DNS server (IP:PORT) to query instead of the servers in /etc/resolv.conf
    #[arg(long, global = true, hide = true, value_name = "ADDRESS", help_heading = CONNECTION)]
    pub discovery_srv_nameserver: Option<SocketAddr>,

    /// Accept plaintext endpoints from DNS; if false, require TLS and a server certificate that is valid for the domain
    #[arg(
        long,
        global = true,
        hide = true,
        num_args = 0..=1,
        require_equals = true,
        default_value = "true",
        default_missing_value = "true",
        value_parser = go::parse_bool,
        action = ArgAction::Set,
        help_heading = CONNECTION
    )]
    pub insecure_discovery: bool,

    /// Timeout for establishing a connection
    #[arg(long, global = true, default_value = "2s", value_parser = go::parse_duration, help_heading = CONNECTION)]
    pub dial_timeout: Duration,

    /// Timeout for each non-blocking request
    #[arg(long, global = true, default_value = "5s", value_parser = go::parse_duration, help_heading = CONNECTION)]
    pub command_timeout: Duration,

    /// Exit with this code if the cluster is unavailable, so that a script can tell an outage from
    /// a held lock
    #[arg(long, global = true, hide = true, value_name = "CODE", value_parser = clap::value_parser!(u8).range(1..), help_heading = OUTPUT)]
    pub outage_exit_code: Option<u8>,

    /// Idle time before a keepalive ping is sent to the server
    #[arg(long, global = true, hide = true, default_value = "2s", value_parser = go::parse_duration, help_heading = CONNECTION)]
    pub keepalive_time: Duration,

    /// Time to wait for the reply to a keepalive ping before closing the connection
    #[arg(long, global = true, hide = true, default_value = "6s", value_parser = go::parse_duration, help_heading = CONNECTION)]
    pub keepalive_timeout: Duration,

    /// Maximum request size in bytes (0: 2 MiB)
    #[arg(long, global = true, hide = true, default_value = "0", value_parser = go::size_flag, help_heading = CONNECTION)]
    pub max_request_bytes: usize,

    /// Maximum response size in bytes (0: unlimited)
    #[arg(long, global = true, hide = true, default_value = "0", value_parser = go::size_flag, help_heading = CONNECTION)]
    pub max_recv_bytes: usize,

    /// CA bundle (PEM) for verifying servers; makes https:// the default scheme
    #[arg(long, global = true, hide = true, value_name = "FILE", help_heading = CONNECTION)]
    pub cacert: Option<PathBuf>,

    /// Client certificate (PEM)
    #[arg(long, global = true, hide = true, value_name = "FILE", help_heading = CONNECTION)]
    pub cert: Option<PathBuf>,

    /// Private key (PEM) for --cert
    #[arg(long, global = true, hide = true, value_name = "FILE", help_heading = CONNECTION)]
    pub key: Option<PathBuf>,

    /// Skip verification of server certificates (for testing only)
    #[arg(long, global = true, hide = true, help_heading = CONNECTION)]
    pub insecure_skip_tls_verify: bool,

    /// Use plaintext for endpoints without a scheme; if false, use TLS
    #[arg(
        long,
        global = true,
        hide = true,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = go::parse_bool,
        action = ArgAction::Set,
        help_heading = CONNECTION
    )]
    pub insecure_transport: Option<bool>,

    /// User to authenticate as: NAME:PASSWORD, or NAME to prompt for the password
    #[arg(long, global = true, help_heading = CONNECTION)]
    pub user: Option<String>,

    /// Password for --user; the whole value of --user is then the name
    #[arg(long, global = true, hide = true, allow_hyphen_values = true, help_heading = CONNECTION)]
    pub password: Option<String>,

    /// JSON Web Token to authenticate with, instead of --user
    #[arg(long, global = true, hide = true, value_name = "TOKEN", help_heading = CONNECTION)]
    pub auth_jwt_token: Option<String>,

    /// Output format: simple, json, fields, table or protobuf
    #[arg(short, long, global = true, default_value = "simple", help_heading = OUTPUT)]
    pub write_out: String,

    /// Print keys, values and IDs in hexadecimal
    #[arg(long, global = true, help_heading = OUTPUT)]
    pub hex: bool,

    /// Print the effective flags and the client's debug log to standard error
    #[arg(long, global = true, hide = true, help_heading = OUTPUT)]
    pub debug: bool,
}

impl Flags {
    /// Returns the printer that `--write-out` and `--hex` select.
    pub fn output(&self) -> Result<Output> {
        let format = match self.write_out.as_str() {
            "simple" => Format::Simple,
            "json" => Format::Json,
            "fields" => Format::Fields,
            "table" => Format::Table,
            "protobuf" => Format::Protobuf,
            _ => return Err(Failure::new(BAD_FEATURE, "unsupported output format")),
        };
        Ok(Output::new(format, self.hex))
    }

    /// Rejects credentials in `--endpoints` before any endpoint is printed, because a comma splits a password into several.
    pub fn check_endpoints(&self) -> Result<()> {
        match endpoints::have_login(&self.endpoints) {
            true => Err(Failure::error(
                "invalid endpoint ***@HOST: pass the user and password with --user, not in the URL",
            )),
            false => Ok(()),
        }
    }

    /// Returns a copy without the password and auth token, for debug output.
    pub fn without_secrets(&self) -> Self {
        let user = self.user.as_deref();
        let name = user.map(|user| user.split(':').next().unwrap_or_default().to_owned());
        Self {
            user: name,
            password: None,
            auth_jwt_token: None,
            ..self.clone()
        }
    }

    /// Returns a client for another cluster, with the same TLS and timeout settings but its own credentials.
    pub fn client_for(
        &self,
        endpoint: &str,
        user: Option<&str>,
        password: Option<&str>,
    ) -> Result<Client> {
        let elsewhere = Self {
            endpoints: vec![endpoint.to_owned()],
            discovery_srv: None,
            user: user.map(str::to_owned),
            password: password.map(str::to_owned),
            auth_jwt_token: None,
            ..self.clone()
        };
        elsewhere.client()
    }

    /// Replaces the endpoints with those from DNS SRV records, if `--discovery-srv` is set.
    pub async fn with_discovered_endpoints(mut self) -> Result<Self> {
        let Some(name) = &self.discovery_srv else {
            return Ok(self);
        };
        let domain = Domain {
            name: name.clone(),
            cluster: self.discovery_srv_name.clone(),
            nameserver: self.discovery_srv_nameserver,
        };
        let found = domain.urls("etcd-client").await;
        let mut found =
            found.map_err(|error| Failure::error(format!("--discovery-srv={name}: {error}")))?;
        if !self.insecure_discovery {
            found.retain(|url| url.starts_with("https://"));
        }
        if found.is_empty() {
            return Err(Failure::error(format!(
                "--discovery-srv={name}: DNS lists no TLS endpoint, and --insecure-discovery=false rejects plaintext endpoints"
            )));
        }
        self.endpoints = found;
        Ok(self)
    }

    /// Builds the client that these flags configure.
    pub fn client(&self) -> Result<Client> {
        let options = Options {
            connect_timeout: self.dial_timeout,
            request_timeout: self.command_timeout,
            keep_alive: self.keepalive_time.max(KEEP_ALIVE_MIN),
            keep_alive_timeout: self.keepalive_timeout,
            credentials: self.credentials()?,
            ..Default::default()
        };
        // Validate the TLS flags first, so that a mistake in them is reported as a usage error.
        self.tls()?;
        let flags = self.clone();
        let tls = move || {
            flags
                .tls()
                .map_err(|error| std::io::Error::other(error.text))
        };
        let client = Client::with_renewed_tls(self.endpoints(), options, tls)?;
        match self.token() {
            Some(token) => Ok(client.with_token(token)?),
            None => Ok(client),
        }
    }

    fn token(&self) -> Option<&str> {
        let token = self.auth_jwt_token.as_deref();
        token.filter(|token| !token.is_empty())
    }

    /// Returns the endpoints, with `https://` added to those that use TLS.
    pub fn endpoints(&self) -> Vec<String> {
        endpoints::normalize(&self.endpoints, self.is_encrypted())
    }

    /// Returns whether endpoints without a scheme use TLS.
    fn is_encrypted(&self) -> bool {
        let has_tls_flags =
            self.cacert.is_some() || self.cert.is_some() || self.insecure_skip_tls_verify;
        !self.insecure_transport.unwrap_or(!has_tls_flags)
    }

    fn tls(&self) -> Result<Tls> {
        let read = |flag: &str, path: &PathBuf| {
            bounded::read_file(path).map_err(|error| {
                Failure::arguments(format!("--{flag}={}: {error}", path.display()))
            })
        };
        let identity = match (&self.cert, &self.key) {
            (Some(certificate), Some(key)) => Some(Identity {
                certificates: read("cert", certificate)?,
                key: read("key", key)?,
            }),
            (None, None) => None,
            (Some(_), None) => return Err(Failure::arguments("--cert requires --key")),
            (None, Some(_)) => return Err(Failure::arguments("--key requires --cert")),
        };
        let ca = match &self.cacert {
            Some(path) => read("cacert", path)?,
            None => Vec::new(),
        };
        // The client would fall back to the operating system's CAs.
        if let Some(path) = &self.cacert
            && ca.is_empty()
            && !self.insecure_skip_tls_verify
            && self
                .endpoints()
                .iter()
                .any(|it| it.starts_with("https:") || it.starts_with("unixs:"))
        {
            return Err(Failure::arguments(format!(
                "--cacert={}: the file is empty",
                path.display()
            )));
        }
        Ok(Tls {
            ca,
            identity,
            server_name: self
                .discovery_srv
                .clone()
                .filter(|_| !self.insecure_discovery),
            insecure_skip_verify: self.insecure_skip_tls_verify,
        })
    }

    fn credentials(&self) -> Result<Option<Credentials>> {
        let Some(user) = self.user.as_ref().filter(|_| self.token().is_none()) else {
            return Ok(None);
        };
        let (user, password) = match (&self.password, user.split_once(':')) {
            (Some(password), _) => (user.clone(), password.clone()),
            (None, Some((name, password))) => (name.to_owned(), password.to_owned()),
            (None, None) => (user.clone(), crate::terminal::prompt_secret("Password: ")?),
        };
        Ok(Some(Credentials { user, password }))
    }

    /// Returns the request and response size limits.
    pub fn limits(&self) -> Limits {
        let or = |limit: usize, default: usize| if limit == 0 { default } else { limit };
        Limits {
            request: or(self.max_request_bytes, 2 << 20),
            response: or(self.max_recv_bytes, usize::MAX),
        }
    }
}

/// Maximum sizes of key-value requests and responses, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    request: usize,
    response: usize,
}

impl Limits {
    /// Returns the maximum size of a value or line on standard input.
    pub fn input(&self) -> usize {
        self.request.max(bounded::BYTES_MAX)
    }

    /// Rejects an oversized request before it is sent.
    pub fn check_request(&self, request: &impl Message) -> Result<()> {
        check("trying to send", request.encoded_len(), self.request)
    }

    /// Rejects an oversized response.
    pub fn check_response(&self, response: &impl Message) -> Result<()> {
        check("received", response.encoded_len(), self.response)
    }
}

fn check(what: &str, size: usize, limit: usize) -> Result<()> {
    if size > limit {
        let text = format!("{what} message larger than max ({size} vs. {limit})");
        return Err(Status::resource_exhausted(text).into());
    }
    Ok(())
}

/// Minimum keepalive interval: servers may disconnect clients that ping more often. etcdctl's default is lower, and its client
/// library raises it too.
const KEEP_ALIVE_MIN: Duration = Duration::from_secs(10);

/// Prefixes of the environment variables that set flags, in order of precedence.
const PREFIXES: [&str; 2] = ["BATONCTL_", "ETCDCTL_"];
/// The flags that the SDKs' variables set. Any other `BATON_*` variable is meant for the server or for a user's command.
const SHARED_FLAGS: [&str; 13] = [
    "auth-jwt-token",
    "cacert",
    "cert",
    "command-timeout",
    "dial-timeout",
    "endpoints",
    "insecure-skip-tls-verify",
    "insecure-transport",
    "key",
    "label",
    "password",
    "ttl",
    "user",
];
const SHARED_PREFIX: &str = "BATON_";
/// Valid variables that match no flag: `watch` reads the first two, and older etcdctl versions required `API`.
const OTHER_VARIABLES: [&str; 3] = ["WATCH_KEY", "WATCH_RANGE_END", "API"];

/// The flags that select a user. They all come from one source, so that no password is paired with another user.
const LOGIN_FLAGS: [&str; 3] = ["user", "password", "auth-jwt-token"];
const PATH_FLAGS: [&str; 3] = ["cacert", "cert", "key"];

/// Values of flags, by long name.
type Values<'a> = BTreeMap<&'a str, String>;

/// Returns the flags set in the environment or the env file, as arguments to insert before those of the command line.
///
/// The order of precedence is: flags, the file of `--env-file`, variables, the file of `BATONCTL_ENV_FILE`. A `BATON_*`
/// variable overrides only `ETCDCTL_*`, and under the name etcdctl not even that.
///
/// # Errors
/// Fails if a flag is set both with one of [`PREFIXES`] and on the command line, because one value would be silently ignored.
/// Also fails if the environment gives this program and the SDKs different endpoints.
pub fn from_environment(command: &Command, matches: &ArgMatches) -> Result<Vec<String>> {
    for (variable, _) in std::env::vars_os() {
        warn_if_misspelled(&variable.to_string_lossy());
    }
    let globals = command.get_arguments().filter(|arg| arg.is_global_set());
    let names: Vec<_> = globals.filter_map(Arg::get_long).collect();
    let is_typed = |name: &str| is_on_command_line(matches, &name.replace('-', "_"));
    let get = |variable: &str| std::env::var(variable).ok();
    let (mut values, mut file) = (Values::new(), Values::new());
    for &name in &names {
        let Some((variable, value)) = variable_of(&PREFIXES, name, get) else {
            continue;
        };
        if is_typed(name) && name != "env-file" {
            // `baton-chaos` sets the variable, and a script may pass the same endpoints explicitly.
            let endpoints = matches.get_many::<String>("endpoints");
            if variable == "BATONCTL_ENDPOINTS"
                && endpoints.is_some_and(|typed| typed.eq(value.split(',')))
            {
                continue;
            }
            return Err(Failure::error(format!(
                "--{name} conflicts with the environment variable {variable}: remove one of them"
            )));
        }
        values.insert(name, value);
    }
    let typed_file = matches.get_one::<PathBuf>("env_file");
    if let Some(path) = typed_file
        .cloned()
        .or_else(|| values.get("env-file").map(PathBuf::from))
    {
        file = without_overridden(from_file(&path, &names)?, is_typed);
        let (strong, weak) = match typed_file {
            Some(_) => (file.clone(), values),
            None => (values, file.clone()),
        };
        values = without_overridden(weak, |name| strong.contains_key(name));
        values.extend(strong);
    }
    let other = values.get("endpoints").cloned();
    let values = with_shared(values, get, |name| {
        is_typed(name) || file.contains_key(name)
    });
    let values = with_shared_password(values, matches, get);
    if let (None, Some(other)) = (typed_file, other)
        && differs_from_sdks(&other)
    {
        if values.get("endpoints") == Some(&other) {
            return Err(Failure::error(
                "BATON_ENDPOINTS, which the SDKs use, conflicts with the endpoints of BATONCTL_* \
                 or ETCDCTL_*: unset one of them",
            ));
        }
        print_stderr(
            "Warning: ignoring ETCDCTL_ENDPOINTS, because BATON_ENDPOINTS names other endpoints",
        );
    }
    Ok(values
        .iter()
        .filter(|(name, _)| names.contains(*name) || has_flag(command, matches, name))
        .map(|(name, value)| format!("--{name}={value}"))
        .collect())
}

/// Adds the `BATON_*` variables, except where the program's own variable or the source of `is_set` overrides them.
fn with_shared<'a>(
    values: Values<'a>,
    get: impl Fn(&str) -> Option<String>,
    is_set: impl Fn(&str) -> bool,
) -> Values<'a> {
    let own = match Program::current() {
        Program::Batonctl => &PREFIXES[..1],
        _ => &PREFIXES[..],
    };
    let is_set = |name: &str| is_set(name) || variable_of(own, name, &get).is_some();
    let mut shared = without_overridden(values_of(&[SHARED_PREFIX], &SHARED_FLAGS, &get), is_set);
    if !shared.contains_key("user") {
        shared.remove("password");
    }
    let (strong, weak): (Values<'a>, _) = values.into_iter().partition(|(name, _)| is_set(name));
    let mut values = without_overridden(weak, |name| shared.contains_key(name));
    values.extend(shared.into_iter().chain(strong));
    values
}

/// Gives `BATON_PASSWORD` to a user who has no password, unless `BATON_USER` names another user.
fn with_shared_password<'a>(
    mut values: Values<'a>,
    matches: &ArgMatches,
    get: impl Fn(&str) -> Option<String>,
) -> Values<'a> {
    let login = values_of(&[SHARED_PREFIX], &LOGIN_FLAGS, get);
    let value = |name: &str| matches.get_one::<String>(name).or(values.get(name));
    if let (Some(user), None, Some(password)) =
        (value("user"), value("password"), login.get("password"))
        && login
            .get("user")
            .map_or(!user.contains(':'), |it| it == user)
    {
        values.insert("password", password.clone());
    }
    values
}

/// Returns whether `BATON_ENDPOINTS` is set and has none of `endpoints`. The SDKs prefer that
/// variable, so a script and a service could hold the same lock on two clusters.
fn differs_from_sdks(endpoints: &str) -> bool {
    fn addresses(list: &str) -> BTreeSet<&str> {
        let addresses = list.split(',').filter_map(|it| it.rsplit("://").next());
        addresses
            .map(|it| it.trim().trim_end_matches('/'))
            .collect()
    }
    let shared = std::env::var("BATON_ENDPOINTS").unwrap_or_default();
    !shared.is_empty() && addresses(&shared).is_disjoint(&addresses(endpoints))
}

fn warn_if_misspelled(variable: &str) {
    if let Some(warning) = variables::typo_warning(variable) {
        print_stderr(format_args!("Warning: {warning}"));
    }
}

/// Returns whether the selected subcommand has this flag.
fn has_flag(command: &Command, matches: &ArgMatches, name: &str) -> bool {
    match matches.subcommand() {
        Some((word, matches)) => command
            .find_subcommand(word)
            .is_some_and(|it| has_flag(it, matches, name)),
        None => command
            .get_arguments()
            .any(|it| it.get_long() == Some(name)),
    }
}

fn values_of<'a>(
    prefixes: &[&str],
    names: &[&'a str],
    get: impl Fn(&str) -> Option<String>,
) -> Values<'a> {
    let value = |name: &'a str| Some((name, variable_of(prefixes, name, &get)?.1));
    names.iter().copied().filter_map(value).collect()
}

fn from_file<'a>(path: &Path, names: &[&'a str]) -> Result<Values<'a>> {
    let variables = env_file::read(path)?;
    for variable in variables.keys() {
        warn_if_misspelled(variable);
    }
    let get = |variable: &str| variables.get(variable).cloned();
    let mut values = with_shared(values_of(&PREFIXES, names, get), get, |_| false);
    for name in PATH_FLAGS {
        values
            .entry(name)
            .and_modify(|it| *it = baton_cli_common::env_file::resolve(path, it));
    }
    if values.is_empty() {
        return Err(Failure::arguments(format!(
            "{} sets no connection variable, such as BATON_ENDPOINTS",
            path.display()
        )));
    }
    Ok(values)
}

/// Drops the values that a source of higher precedence sets.
fn without_overridden(mut values: Values<'_>, is_set: impl Fn(&str) -> bool) -> Values<'_> {
    let has_login = is_set("user") || is_set("auth-jwt-token");
    values.retain(|name, _| !(is_set(name) || has_login && LOGIN_FLAGS.contains(name)));
    values
}

fn variable_of(
    prefixes: &[&str],
    flag: &str,
    get: impl Fn(&str) -> Option<String>,
) -> Option<(String, String)> {
    prefixes.iter().find_map(|prefix| {
        let variable = format!("{prefix}{}", environment_name(flag));
        let value = get(&variable)?;
        (!value.is_empty()).then_some((variable, value))
    })
}

fn environment_name(flag: &str) -> String {
    flag.to_uppercase().replace('-', "_")
}

/// Returns the unrecognized variables that start with one of [`PREFIXES`], so that typos can be reported.
pub fn unknown_variables(command: &Command) -> Vec<String> {
    let known: Vec<String> = command
        .get_arguments()
        .filter_map(|arg| arg.get_long().map(environment_name))
        .chain(OTHER_VARIABLES.map(str::to_owned))
        .collect();
    let mut unknown: Vec<String> = std::env::vars_os()
        .filter_map(|(name, _)| name.into_string().ok())
        .filter(|name| {
            PREFIXES.iter().any(|prefix| {
                name.strip_prefix(prefix)
                    .is_some_and(|rest| !known.iter().any(|known| known == rest))
            })
        })
        .collect();
    unknown.sort();
    unknown
}

/// Returns whether a flag was given on the command line, at any subcommand level.
fn is_on_command_line(matches: &ArgMatches, id: &str) -> bool {
    let here = matches.try_contains_id(id).is_ok()
        && matches.value_source(id) == Some(ValueSource::CommandLine);
    here || matches
        .subcommand()
        .is_some_and(|(_, deeper)| is_on_command_line(deeper, id))
}

/// Parses the words of an input line with etcdctl's flag syntax.
///
/// # Errors
/// Returns clap's error if the words are not a valid command.
pub fn parse_as_in_go<P: Parser>(words: Vec<OsString>) -> std::result::Result<P, clap::Error> {
    let matches = as_in_go(P::command()).try_get_matches_from(words)?;
    P::from_arg_matches(&matches)
}

/// Applies etcdctl's flag syntax: boolean flags accept `--flag`, `--flag=true` and `--flag=false`, and the last occurrence
/// of a repeated flag wins.
pub fn as_in_go(command: Command) -> Command {
    let command = command.args_override_self(true).mut_args(|arg: Arg| {
        if !matches!(arg.get_action(), ArgAction::SetTrue) {
            return arg;
        }
        arg.action(ArgAction::Set)
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .default_value("false")
            .hide_default_value(true)
            .hide_possible_values(true)
            .value_name("BOOL")
            .value_parser(go::parse_bool)
    });
    with_short_names(command.mut_subcommands(as_in_go))
}

/// Adds every unambiguous prefix of a subcommand as an alias. Skips commands that accept a user-chosen name in the
/// subcommand's position.
fn with_short_names(mut command: Command) -> Command {
    if command.is_args_conflicts_with_subcommands_set() {
        return command;
    }
    let names: Vec<String> = command
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
        .flat_map(|command| command.get_name_and_visible_aliases())
        .map(str::to_owned)
        .collect();
    for name in &names {
        for length in 1..name.len() {
            let short = &name[..length];
            let meant = names.iter().filter(|other| other.starts_with(short));
            if meant.count() == 1 && command.find_subcommand(short).is_none() {
                // clap needs a static string. This leaks a few bytes per alias each time a command tree is built.
                let short: &'static str = short.to_owned().leak();
                command = command.mut_subcommand(name, |command| command.alias(short));
            }
        }
    }
    command
}
