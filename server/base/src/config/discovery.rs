//! Discovery settings: bootstrapping from DNS SRV records or from a registry in another cluster.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::settings::Settings;
use super::tls::{KeyPair, file, key_pair};

/// The source of a new cluster's member list.
#[derive(Clone, Debug)]
pub enum Discovery {
    /// The SRV records of a DNS domain.
    Dns(Domain),
    /// A registry in another cluster.
    Registry(Registry),
}

/// A DNS domain whose SRV records list the members.
#[derive(Clone, Debug)]
pub struct Domain {
    /// The domain name.
    pub name: String,
    /// Suffix of the SRV service name, or empty.
    pub cluster: String,
    /// The DNS server to query instead of the system's.
    pub nameserver: Option<SocketAddr>,
}

/// A user of the discovery cluster.
#[derive(Clone)]
pub struct Credentials {
    /// The user's name.
    pub user: String,
    /// The user's password, which `Debug` omits.
    pub password: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.user.fmt(f)
    }
}

/// A discovery cluster, running etcd or Baton, with which the members of a new cluster register.
#[derive(Clone, Debug)]
pub struct Registry {
    /// Client endpoints of the discovery cluster.
    pub endpoints: Vec<String>,
    /// Distinguishes the new cluster from others that use the same registry.
    pub token: String,
    /// Connection timeout per endpoint.
    pub dial_timeout: Duration,
    /// Timeout per request.
    pub request_timeout: Duration,
    /// Idle time before a keepalive ping.
    pub keep_alive: Duration,
    /// Timeout for the reply to a keepalive ping.
    pub keep_alive_timeout: Duration,
    /// User name and password for the discovery cluster.
    pub credentials: Option<Credentials>,
    /// Client certificate and key.
    pub identity: Option<KeyPair>,
    /// CA bundle. `None` uses the system trust store.
    pub authorities: Option<PathBuf>,
    /// Whether to skip verification of the server certificate.
    pub trusts_anyone: bool,
}

impl Discovery {
    /// Returns `None` if discovery is not configured.
    pub(super) fn resolve(settings: &Settings) -> Result<Option<Self>, String> {
        let domain = settings.text("discovery-srv");
        let endpoints = settings.text("discovery-endpoints");
        let token = settings.text("discovery-token");
        if token.is_empty() != endpoints.is_empty() {
            return Err("both --discovery-token and --discovery-endpoints must be set".to_owned());
        }
        let ways = [settings.text("initial-cluster"), domain, endpoints];
        if ways.iter().filter(|way| !way.is_empty()).count() > 1 {
            return Err(
                "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \
                 \"discovery-endpoints\" or \"discovery-srv\""
                    .to_owned(),
            );
        }
        if !domain.is_empty() {
            return Ok(Some(Self::Dns(Domain {
                name: domain.to_owned(),
                cluster: settings.text("discovery-srv-name").to_owned(),
                nameserver: nameserver(settings)?,
            })));
        }
        if endpoints.is_empty() {
            return Ok(None);
        }
        if settings.text("initial-cluster-state") == "existing" {
            return Err(
                "--discovery-endpoints is for new clusters only: use --initial-cluster to join an existing cluster"
                    .to_owned(),
            );
        }
        Registry::resolve(settings, endpoints, token).map(|registry| Some(Self::Registry(registry)))
    }
}

fn nameserver(settings: &Settings) -> Result<Option<SocketAddr>, String> {
    let flag = "discovery-srv-nameserver";
    match settings.text(flag) {
        "" => Ok(None),
        text => match text.parse() {
            Ok(address) => Ok(Some(address)),
            Err(_) => Err(format!(
                "invalid value {text:?} for --{flag}: expected IP:PORT"
            )),
        },
    }
}

impl Registry {
    fn resolve(settings: &Settings, endpoints: &str, token: &str) -> Result<Self, String> {
        let identity = key_pair(settings, "discovery-cert", "discovery-key")?;
        let authorities = file(settings, "discovery-cacert");
        let trusts_anyone = settings.is_on("discovery-insecure-skip-tls-verify");
        let is_encrypted = identity.is_some()
            || authorities.is_some()
            || trusts_anyone
            || !settings.is_on("discovery-insecure-transport");
        let endpoints = endpoints.split(',').map(str::trim);
        let endpoints = endpoints.map(|endpoint| match endpoint {
            "" => Err("--discovery-endpoints must not contain empty endpoints".to_owned()),
            _ if is_encrypted && !endpoint.contains("://") => Ok(format!("https://{endpoint}")),
            _ => Ok(endpoint.to_owned()),
        });
        Ok(Self {
            endpoints: endpoints.collect::<Result<_, _>>()?,
            token: token.to_owned(),
            dial_timeout: settings.duration("discovery-dial-timeout"),
            request_timeout: settings.duration("discovery-request-timeout"),
            keep_alive: settings.duration("discovery-keepalive-time"),
            keep_alive_timeout: settings.duration("discovery-keepalive-timeout"),
            credentials: credentials(settings)?,
            identity,
            authorities,
            trusts_anyone,
        })
    }
}

fn credentials(settings: &Settings) -> Result<Option<Credentials>, String> {
    let (user, password) = match (
        settings.text("discovery-user"),
        settings.get("discovery-password"),
    ) {
        ("", _) => return Ok(None),
        (user, "") => user.split_once(':').ok_or(
            "--discovery-user has no password: use NAME:PASSWORD, or set --discovery-password",
        )?,
        given => given,
    };
    Ok(Some(Credentials {
        user: user.to_owned(),
        password: password.to_owned(),
    }))
}
