//! Configures a client and its sessions from the variables that the SDKs read.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use baton_cli_common::{bounded, endpoints, env_file, go_syntax, text, variables};
use baton_client::{Client, Credentials, Identity, Options, Tls};
use baton_recipes_core::session::{self, DEFAULT_TTL_MS};

use crate::{Baton, BatonBuilder, Error};

/// Prefixes of the variables, in order of precedence.
const PREFIXES: [&str; 3] = ["BATON_", "BATONCTL_", "ETCDCTL_"];
const BATON_ONLY: [&str; 6] = [
    "ENDPOINT_ORDER",
    "TTL",
    "STOP_MARGIN",
    "SESSION_GRACE",
    "LABEL",
    "CLOSE_TIMEOUT",
];
const LOGIN: [&str; 3] = ["USER", "PASSWORD", "AUTH_JWT_TOKEN"];
const PATHS: [&str; 3] = ["CACERT", "CERT", "KEY"];
const TRANSPORT: [&str; 5] = [
    "ENDPOINTS",
    "DIAL_TIMEOUT",
    "COMMAND_TIMEOUT",
    "INSECURE_TRANSPORT",
    "INSECURE_SKIP_TLS_VERIFY",
];

const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";
const DEFAULT_COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of an unreadable path in an error. The shortest PEM key has 160 bytes in base64.
const SHOWN_PATH_MAX: usize = 150;

/// Returns a handle to the cluster that the [environment](BatonBuilder::from_env) describes.
/// Sends no request, so a service can start during an outage.
///
/// ```no_run
/// # async fn example() -> Result<(), baton_recipes::Error> {
/// let baton = baton_recipes::connect()?;
/// baton.mutex("billing").with(async |held| {
///     println!("token {}", held.token());
///     Ok(())
/// }).await
/// # }
/// ```
///
/// # Errors
/// As [`BatonBuilder::from_env`].
///
/// # Panics
/// As [`BatonBuilder::build`].
pub fn connect() -> Result<Baton, Error> {
    BatonBuilder::from_env().map(BatonBuilder::build)
}

impl BatonBuilder {
    /// Returns a builder with a new client, both configured by the environment. Sends no request.
    ///
    /// Each setting `X` is the first of `BATON_X`, `BATONCTL_X` and `ETCDCTL_X` that is not empty.
    /// The last six have only the first form. Durations are written like `2s` or `1m30s`.
    ///
    /// | `X` | Meaning | Default |
    /// | --- | --- | --- |
    /// | `ENDPOINTS` | All members, comma-separated | `127.0.0.1:2379` |
    /// | `CACERT`, `CERT`, `KEY` | PEM files, which are reloaded for each connection | |
    /// | `INSECURE_SKIP_TLS_VERIFY` | Accept any server certificate | `false` |
    /// | `INSECURE_TRANSPORT` | No TLS for endpoints without a scheme | Unless TLS is configured |
    /// | `USER`, `PASSWORD` | Credentials. `USER` also accepts `name:password` | |
    /// | `AUTH_JWT_TOKEN` | A token to use instead of a login | |
    /// | `DIAL_TIMEOUT` | [`Options::connect_timeout`] | 2 s |
    /// | `COMMAND_TIMEOUT` | [`Options::request_timeout`] | 10 s |
    /// | `ENDPOINT_ORDER` | `listed` starts with the first endpoint | `random` |
    /// | `TTL` | [`ttl`](Self::ttl) | 10 s |
    /// | `STOP_MARGIN` | [`margin`](Self::margin), if above its default | A tenth of the TTL |
    /// | `SESSION_GRACE` | [`grace`](Self::grace) | 0, for none |
    /// | `LABEL` | [`label`](Self::label) | User, host, PID and program |
    /// | `CLOSE_TIMEOUT` | [`close_timeout`](Self::close_timeout) | 30 s |
    ///
    /// TLS needs the Cargo feature `tls-ring` or `tls-aws-lc-rs`.
    ///
    /// A misspelled `BATON_*` variable gets one warning: a `tracing` event, or a line on standard
    /// error if no subscriber wants the event.
    ///
    /// With authentication enabled, storing the label needs permission for the session's key, which
    /// `batonctl role grant-recipe` includes. On etcd, grant the prefix `baton.recipes/sessions/`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a variable is invalid, or names a file that cannot be used.
    pub fn from_env() -> Result<Self, Error> {
        Settings::from_env()?.builder()
    }

    /// Like [`from_env`](Self::from_env), but a file of `NAME=VALUE` lines overrides the
    /// environment, as with `batonctl --env-file`. `batonctl app add` writes such a `client.env`.
    /// Relative paths in the file start at the file's directory.
    ///
    /// # Errors
    /// As [`from_env`](Self::from_env), and if the file is unreadable, is malformed or sets none of
    /// the variables.
    pub fn from_env_file(path: impl AsRef<Path>) -> Result<Self, Error> {
        let file = Settings::from_file(path.as_ref())?;
        Settings::from_env()?.overridden_by(file).builder()
    }
}

#[derive(Clone)]
struct Variable {
    /// Full name and, if it came from one, the file.
    name: String,
    value: String,
}

impl Variable {
    fn invalid(&self, rule: impl Display) -> Error {
        // A wrong line ending in an env file can append the password's variable.
        let shown = match self.value.split_once('=') {
            Some((start, _)) => format!("{start}=***"),
            None => self.value.clone(),
        };
        Error::Invalid(format!("invalid {} {shown:?}: {rule}", self.name))
    }

    fn invalid_secret(&self, rule: impl Display) -> Error {
        Error::Invalid(format!("invalid {}: {rule}", self.name))
    }

    fn read_pem(&self) -> Result<Vec<u8>, Error> {
        if self.value.contains("-----BEGIN") {
            return Err(self.invalid_secret("expected the path of a PEM file, not its content"));
        }
        // The value may still be the key itself, in base64.
        let unreadable = |error| match self.value.len() {
            ..=SHOWN_PATH_MAX => self.invalid(error),
            _ => self.invalid_secret(error),
        };
        let bytes = bounded::read_file(&self.value).map_err(unreadable)?;
        // With an empty CA file, the client would trust the operating system's CAs.
        if bytes.is_empty() {
            return Err(self.invalid("the file is empty"));
        }
        text::decode(bytes).map_err(|error| self.invalid(error))
    }
}

/// The variables that are set, by their names without a prefix.
#[derive(Clone)]
struct Settings(BTreeMap<&'static str, Variable>);

impl Settings {
    fn from_env() -> Result<Self, Error> {
        for (name, _) in std::env::vars_os() {
            warn_if_misspelled(&name.to_string_lossy());
        }
        Self::new(|name| std::env::var_os(name))
    }

    fn from_file(path: &Path) -> Result<Self, Error> {
        let shown = path.display();
        let text = text::read_file(path)
            .map_err(|error| Error::Invalid(format!("cannot read {shown}: {error}")))?;
        let variables = env_file::parse(path, &text).map_err(Error::Invalid)?;
        variables.keys().for_each(|name| warn_if_misspelled(name));
        let mut settings = Self::new(|name| variables.get(name).map(OsString::from))?;
        if settings.0.is_empty() {
            return Err(Error::Invalid(format!(
                "{shown} sets no connection variable, such as BATON_ENDPOINTS"
            )));
        }
        for (setting, variable) in &mut settings.0 {
            variable.name += &format!(" (in {shown})");
            if PATHS.contains(setting) {
                variable.value = env_file::resolve(path, &variable.value);
            }
        }
        Ok(settings)
    }

    fn new(lookup: impl Fn(&str) -> Option<OsString>) -> Result<Self, Error> {
        let mut settings = BTreeMap::new();
        for setting in [&BATON_ONLY[..], &LOGIN, &PATHS, &TRANSPORT].concat() {
            let prefixes = match BATON_ONLY.contains(&setting) {
                true => &PREFIXES[..1],
                false => &PREFIXES,
            };
            for name in prefixes.iter().map(|prefix| format!("{prefix}{setting}")) {
                if let Some(value) = lookup(&name).filter(|value| !value.is_empty()) {
                    let invalid = |_| Error::Invalid(format!("invalid {name}: expected UTF-8"));
                    let value = value.into_string().map_err(invalid)?;
                    settings.insert(setting, Variable { name, value });
                    break;
                }
            }
        }
        Ok(Self(settings))
    }

    fn overridden_by(mut self, file: Self) -> Self {
        // The file's user must not get another user's password, or lose to a token.
        if let Some(user) = file.get("USER") {
            self.0.remove("AUTH_JWT_TOKEN");
            let is_other = self.get("USER").is_some_and(|it| it.value != user.value);
            if is_other || user.value.contains(':') {
                self.0.remove("PASSWORD");
            }
        }
        self.0.extend(file.0);
        self
    }

    fn get(&self, setting: &str) -> Option<&Variable> {
        self.0.get(setting)
    }

    fn parse<T>(
        &self,
        setting: &str,
        rule: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let parse = |it: &Variable| parse(it.value.trim()).ok_or_else(|| it.invalid(rule));
        self.get(setting).map(parse).transpose()
    }

    fn flag(&self, setting: &str) -> Result<Option<bool>, Error> {
        self.parse(setting, "expected true or false", go_syntax::parse_bool)
    }

    fn duration(&self, setting: &str) -> Result<Option<Duration>, Error> {
        let rule = "expected a non-negative duration with a unit, such as 2s or 1m30s";
        self.parse(setting, rule, |text| go_syntax::parse_duration(text).ok())
    }

    fn positive_duration(&self, setting: &str, default: Duration) -> Result<Duration, Error> {
        let rule = "expected a positive duration with a unit, such as 2s or 1m30s";
        let parse = |text: &str| {
            go_syntax::parse_duration(text)
                .ok()
                .filter(|it| !it.is_zero())
        };
        Ok(self.parse(setting, rule, parse)?.unwrap_or(default))
    }

    fn builder(&self) -> Result<BatonBuilder, Error> {
        let ttl = self.positive_duration("TTL", Duration::from_millis(DEFAULT_TTL_MS.into()))?;
        let label = self.get("LABEL").map(|it| it.value.clone());
        let mut builder = Baton::builder(&self.client()?)
            .ttl(ttl)
            .grace(self.duration("SESSION_GRACE")?.unwrap_or_default())
            .label(label.unwrap_or_else(default_label));
        if let Some(margin) = self.margin(ttl)? {
            builder = builder.margin(margin);
        }
        if let Some(timeout) = self.duration("CLOSE_TIMEOUT")? {
            builder = builder.close_timeout(timeout);
        }
        Ok(builder)
    }

    fn margin(&self, ttl: Duration) -> Result<Option<Duration>, Error> {
        let margin = self.duration("STOP_MARGIN")?;
        if let Some(variable) = self.get("STOP_MARGIN")
            && margin > Some(ttl / 2)
        {
            let rule = format!("must be at most half of the TTL {ttl:?}; raise BATON_TTL");
            return Err(variable.invalid(rule));
        }
        // The variable is a lower bound, whereas the builder rejects a margin below its default.
        let granted = Duration::from_secs_f64(ttl.as_secs_f64().ceil());
        Ok(margin.filter(|margin| *margin > session::margin(granted)))
    }

    fn client(&self) -> Result<Client, Error> {
        let defaults = Options::default();
        let options = Options {
            connect_timeout: self.positive_duration("DIAL_TIMEOUT", defaults.connect_timeout)?,
            request_timeout: self.positive_duration("COMMAND_TIMEOUT", DEFAULT_COMMAND_TIMEOUT)?,
            credentials: self.credentials()?,
            ..defaults
        };
        let endpoints = self.endpoints(self.tls()? != Tls::default())?;
        // A client starts at a random endpoint, and stays there when more are added.
        let initial = if self.is_listed()? {
            1
        } else {
            endpoints.len()
        };
        let settings = self.clone();
        let tls = move || settings.tls().map_err(io::Error::other);
        let mut client = Client::with_renewed_tls(endpoints.iter().take(initial), options, tls)
            .map_err(|error| self.invalid_tls(&error))?;
        if let Some(token) = self.get("AUTH_JWT_TOKEN") {
            let invalid = |_| token.invalid_secret("expected one line of printable ASCII");
            client = client.with_token(&token.value).map_err(invalid)?;
        }
        client.set_endpoints(endpoints)?;
        Ok(client)
    }

    fn is_listed(&self) -> Result<bool, Error> {
        let parse = |text: &str| match text.to_lowercase().as_str() {
            "listed" => Some(true),
            "random" => Some(false),
            _ => None,
        };
        Ok(self.parse("ENDPOINT_ORDER", "expected random or listed", parse)? == Some(true))
    }

    fn endpoints(&self, has_tls: bool) -> Result<Vec<String>, Error> {
        let is_encrypted = !self.flag("INSECURE_TRANSPORT")?.unwrap_or(!has_tls);
        let Some(variable) = self.get("ENDPOINTS") else {
            return Ok(endpoints::normalize(
                &[DEFAULT_ENDPOINT.into()],
                is_encrypted,
            ));
        };
        let list: Vec<_> = variable.value.split(',').map(str::to_owned).collect();
        if endpoints::have_login(&list) {
            let rule = "must not contain credentials; set BATON_USER and BATON_PASSWORD";
            return Err(variable.invalid_secret(rule));
        }
        let list = endpoints::normalize(&list, is_encrypted);
        // Validated separately, so that the error can name the variable.
        Client::new(&list).map_err(|error| variable.invalid(error))?;
        Ok(list)
    }

    fn tls(&self) -> Result<Tls, Error> {
        let identity = match (self.get("CERT"), self.get("KEY")) {
            (Some(certificates), Some(key)) => Some(Identity {
                certificates: certificates.read_pem()?,
                key: key.read_pem()?,
            }),
            (Some(one), None) | (None, Some(one)) => {
                return Err(one.invalid_secret("BATON_CERT and BATON_KEY must be set together"));
            }
            (None, None) => None,
        };
        let ca = self.get("CACERT").map(Variable::read_pem).transpose()?;
        Ok(Tls {
            ca: ca.unwrap_or_default(),
            identity,
            server_name: None,
            insecure_skip_verify: self.flag("INSECURE_SKIP_TLS_VERIFY")? == Some(true),
        })
    }

    fn invalid_tls(&self, error: &baton_client::Error) -> Error {
        let files = PATHS.iter().filter_map(|setting| self.get(setting));
        let describe = |it: &Variable| format!("{} {:?}", it.name, it.value);
        let files: Vec<_> = files.map(describe).collect();
        match files.is_empty() {
            true => error.clone().into(),
            false => Error::Invalid(format!("invalid {}: {error}", files.join(" or "))),
        }
    }

    fn credentials(&self) -> Result<Option<Credentials>, Error> {
        let (Some(variable), None) = (self.get("USER"), self.get("AUTH_JWT_TOKEN")) else {
            return Ok(None);
        };
        let login = match self.get("PASSWORD") {
            Some(password) => Some((&*variable.value, &*password.value)),
            None => variable.value.split_once(':'),
        };
        match login {
            None => Err(variable.invalid("the user has no password; set BATON_PASSWORD")),
            Some(("", _)) => Err(variable.invalid_secret("the user name must not be empty")),
            // A shell that sources a CRLF file keeps the CR, which would only fail the login.
            Some((user, password)) if user.contains('\r') || password.ends_with('\r') => {
                let rule = "the user or password has a carriage return; use LF line endings";
                Err(variable.invalid_secret(rule))
            }
            Some((user, password)) => Ok(Some(Credentials {
                user: user.to_owned(),
                password: password.to_owned(),
            })),
        }
    }
}

fn warn_if_misspelled(variable: &str) {
    match variables::typo_warning(variable) {
        Some(warning) if tracing::enabled!(tracing::Level::WARN) => tracing::warn!("{warning}"),
        // A program may connect before it sets up logging.
        Some(warning) => drop(writeln!(io::stderr(), "baton: {warning}")),
        None => {}
    }
}

/// Returns a label such as `alice@web1 pid 4711: billing`. Arguments may contain secrets.
fn default_label() -> String {
    let program = std::env::args_os().next().map(PathBuf::from);
    match program.as_deref().and_then(Path::file_name) {
        Some(program) => format!("{}: {}", BatonBuilder::process_label(), program.display()),
        None => BatonBuilder::process_label(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> Settings {
        let variables: BTreeMap<_, _> = text
            .split(' ')
            .filter_map(|it| it.split_once('='))
            .collect();
        Settings::new(|name| variables.get(name).map(OsString::from)).unwrap()
    }

    fn endpoints(text: &str) -> Vec<String> {
        settings(text).client().unwrap().endpoints()
    }

    fn error(text: &str) -> String {
        settings(text).builder().unwrap_err().to_string()
    }

    fn file(content: impl AsRef<[u8]>) -> Result<Settings, Error> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        Settings::from_file(file.path())
    }

    fn login(settings: &Settings) -> [String; 2] {
        let login = settings.credentials().unwrap().unwrap();
        [login.user, login.password]
    }

    #[test]
    fn the_first_variable_that_is_not_empty_wins() {
        let text = "BATON_ENDPOINTS= BATONCTL_ENDPOINTS=a:1,b:1, ETCDCTL_ENDPOINTS=c:1";
        assert_eq!(endpoints(text), ["a:1", "b:1"]);
    }

    #[test]
    fn session_settings_have_only_the_baton_prefix() {
        assert!(settings("BATONCTL_TTL=1s ETCDCTL_LABEL=a").0.is_empty());
    }

    #[test]
    fn a_tls_setting_encrypts_endpoints_without_a_scheme() {
        let text = "BATON_ENDPOINTS=a:1,http://b:1 BATON_INSECURE_SKIP_TLS_VERIFY=true";
        assert_eq!(endpoints(text), ["https://a:1", "http://b:1"]);
    }

    #[test]
    fn the_listed_order_keeps_all_endpoints() {
        let text = "BATON_ENDPOINTS=a:1,b:1 BATON_ENDPOINT_ORDER=listed";
        assert_eq!(endpoints(text), ["a:1", "b:1"]);
    }

    #[test]
    fn the_stop_margin_only_raises_the_default() {
        let margin = |text| settings(text).margin(Duration::from_secs(10)).unwrap();
        assert_eq!(margin("BATON_STOP_MARGIN=0"), None);
        assert_eq!(margin("BATON_STOP_MARGIN=5s"), Some(Duration::from_secs(5)));
    }

    #[test]
    fn an_error_names_the_variable_the_value_and_the_rule() {
        for (name, value, rule) in [
            ("BATON_TTL", "10", "with a unit"),
            ("ETCDCTL_DIAL_TIMEOUT", "0", "positive"),
            ("BATON_CLOSE_TIMEOUT", "-1s", "non-negative"),
            ("BATON_SESSION_GRACE", "60", "with a unit"),
            ("BATON_STOP_MARGIN", "6s", "half of the TTL"),
            ("BATON_ENDPOINTS", "a:b", "must be a number"),
            ("BATON_ENDPOINT_ORDER", "near", "random or listed"),
            ("BATON_INSECURE_TRANSPORT", "yes", "true or false"),
            ("BATON_USER", "app", "no password"),
            ("BATON_CACERT", "/dev/null", "empty"),
            ("BATON_CACERT", "Cargo.toml", "certificate"),
        ] {
            let error = error(&format!("{name}={value}"));
            let start = format!("invalid {name} {value:?}");
            assert!(error.starts_with(&start) && error.contains(rule), "{error}");
        }
    }

    #[test]
    fn no_error_shows_a_secret() {
        for text in [
            "BATON_ENDPOINTS=app:secret,1@a:1",
            "BATON_ENDPOINTS=a:1\rBATON_PASSWORD=secret",
            "BATON_TTL=1s\rBATON_PASSWORD=secret",
            "BATON_USER=:secret",
            "BATON_USER=app:secret\r",
            "BATON_AUTH_JWT_TOKEN=secret\nsecret",
            "BATON_CERT=Cargo.toml BATON_KEY=-----BEGIN\nsecret",
        ] {
            assert!(!error(text).contains("secret"), "{text}");
        }
    }

    #[test]
    fn a_file_has_the_same_values_however_it_was_saved() {
        let text = "\u{feff}BATON_USER=app\r\nexport BATON_PASSWORD='é 1'\r\n";
        let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for content in [Vec::from(text), text.replace('\n', "").into(), utf16] {
            assert_eq!(login(&file(content).unwrap()), ["app", "é 1"]);
        }
    }

    #[test]
    fn a_file_without_settings_is_rejected() {
        assert!(file("PORT=80").is_err());
    }

    #[test]
    fn an_oversized_file_is_rejected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(3 << 30).unwrap();
        let error = BatonBuilder::from_env_file(&file).unwrap_err();
        assert!(error.to_string().contains("exceeds the limit"), "{error}");
    }

    #[test]
    fn a_login_in_the_file_overrides_the_environment() {
        let environment = settings("BATON_USER=root BATON_PASSWORD=a BATON_AUTH_JWT_TOKEN=t");
        let merged = environment.overridden_by(settings("BATONCTL_USER=app:b"));
        assert_eq!(login(&merged), ["app", "b"]);
    }

    #[test]
    fn the_files_user_gets_a_password_from_the_environment_unless_it_is_another_users() {
        let merged = |text| settings(text).overridden_by(settings("BATON_USER=app"));
        assert_eq!(login(&merged("BATON_PASSWORD=a")), ["app", "a"]);
        assert!(merged("BATON_USER=root BATON_PASSWORD=a").client().is_err());
    }
}
