//! Settings of `--dev`: a disposable cluster for development and tests.

use super::settings::Settings;
use super::{Config, ConfigError, KeyPair, LogOutput, Url, log};

/// Defaults that differ from those of an ordinary member.
const DEFAULTS: [(&str, &str); 3] = [
    ("listen-client-urls", "http://127.0.0.1:0"),
    ("listen-peer-urls", "http://127.0.0.1:0"),
    ("log-level", "warn"),
];

/// The advertised URLs that follow the listeners' addresses, because no flag sets them.
#[derive(Clone, Copy, Debug)]
pub struct Dev {
    derives_client_urls: bool,
    derives_peer_urls: bool,
}

impl Dev {
    pub(super) fn resolve(settings: &Settings) -> Option<Self> {
        settings.is_on("dev").then(|| Self {
            derives_client_urls: !settings.is_given("advertise-client-urls"),
            derives_peer_urls: !settings.is_given("initial-advertise-peer-urls"),
        })
    }
}

impl Config {
    /// With `--dev`, advertises the URLs that the client and peer listeners are bound to, unless flags set others.
    pub fn advertise_bound(&mut self, clients: Vec<Url>, peers: Vec<Url>) {
        let Some(dev) = self.dev else {
            return;
        };
        if dev.derives_client_urls {
            self.addresses.advertise_clients = clients;
        }
        if dev.derives_peer_urls {
            self.first_start.cluster = [(self.name.clone(), peers.clone())].into();
            self.addresses.advertise_peers = peers;
        }
    }
}

/// Largest development cluster.
const MEMBERS_MAX: usize = 7;

/// Settings of `--dev --members N`.
#[derive(Debug)]
pub struct DevCluster {
    /// Number of members.
    pub members: usize,
    /// The flags to pass to every member.
    pub flags: Vec<String>,
    /// Whether the client URLs use TLS.
    pub has_client_tls: bool,
    /// Whether the peer URLs use TLS.
    pub has_peer_tls: bool,
    /// The certificate that the control API presents to the members.
    pub identity: Option<KeyPair>,
}

impl DevCluster {
    pub(super) fn resolve(settings: &Settings) -> Result<Self, String> {
        let members = settings.within("members")?;
        if !(1..=MEMBERS_MAX).contains(&members) {
            return Err(format!(
                "--members={members} must be between 1 and {MEMBERS_MAX}"
            ));
        }
        let is_shared = |name: &&str| !matches!(*name, "dev" | "members") && !is_per_member(name);
        let shared = settings.given_names().filter(is_shared);
        let key_pair = |prefix: &str| {
            let certificate = settings.text(&format!("{prefix}cert-file"));
            (!certificate.is_empty()).then(|| KeyPair {
                certificate: certificate.into(),
                key: settings.text(&format!("{prefix}key-file")).into(),
            })
        };
        Ok(Self {
            members,
            flags: shared
                .map(|name| format!("--{name}={}", settings.get(name)))
                .collect(),
            has_client_tls: key_pair("").is_some() || settings.is_on("auto-tls"),
            has_peer_tls: key_pair("peer-").is_some() || settings.is_on("peer-auto-tls"),
            identity: key_pair(""),
        })
    }
}

/// Checks the command line against `--dev`, and adds the [`DEFAULTS`] if that flag is on.
pub(super) fn apply(from_args: &mut Settings) -> Result<(), ConfigError> {
    if from_args.is_on("dev") {
        check(from_args)?;
        for (name, value) in DEFAULTS {
            from_args.set_default(name, value);
        }
    } else if from_args.is_given("members") {
        return Err(ConfigError::usage(
            "--members requires --dev: use --initial-cluster for a permanent cluster",
        ));
    }
    Ok(())
}

/// Rejects the flags that contradict `--dev`.
fn check(settings: &Settings) -> Result<(), ConfigError> {
    for name in settings.given_names() {
        let value = settings.text(name);
        let why = match name {
            "config-file" => "takes its settings only from the command line",
            "data-dir" | "wal-dir" => "keeps its data in a temporary directory that it deletes",
            "log-outputs" if log::log_outputs(value).contains(&LogOutput::Stdout) => {
                "prints its URL on standard output"
            }
            "initial-cluster-state" if value == "new" => continue,
            _ if is_about_other_members(name) => "always starts a new cluster",
            _ if settings.is_given("members") && is_per_member(name) => {
                "assigns names and addresses when --members is set"
            }
            _ => continue,
        };
        return Err(ConfigError::fatal(format!(
            "--{name}={value} cannot be combined with --dev, which {why}: remove one of the two flags"
        )));
    }
    Ok(())
}

fn is_per_member(flag: &str) -> bool {
    matches!(flag, "name" | "peer-proxies") || flag.ends_with("-urls")
}

fn is_about_other_members(flag: &str) -> bool {
    matches!(flag, "initial-cluster" | "initial-cluster-state")
        || flag.starts_with("discovery")
        || flag.starts_with("force-new-cluster")
}

/// Returns a unique path for the data directory, under the system's temporary directory.
#[allow(clippy::disallowed_methods, reason = "the real process, not simulated")]
pub(super) fn data_dir() -> std::path::PathBuf {
    let name = format!("batond-dev-{:016x}", rand::random::<u64>());
    std::env::temp_dir().join(name)
}
