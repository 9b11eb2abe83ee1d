//! Server configuration from flags, environment variables or a config file, all compatible with etcd's.
//!
//! [`flags`] defines the settings, [`settings`] collects their raw values, and the other modules validate these into a
//! [`Config`].

mod addresses;
mod advertised;
mod auth;
mod bootstrap;
mod compaction;
mod data_checks;
mod discovery;
mod file;
mod first_start;
mod flags;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod gates;
mod log;
mod settings;
mod tls;
mod url;
mod value;

use std::path::PathBuf;
use std::time::Duration;

pub use addresses::Addresses;
pub use advertised::is_same_place;
pub use bootstrap::{Bootstrap, BootstrapMember, cluster_id, member_id};
pub use compaction::{AutoCompaction, Compaction};
pub use data_checks::DataChecks;
pub use discovery::{Discovery, Registry};
pub use first_start::{FirstStart, InitialClusterState};
pub use gates::Feature;
pub use log::{Log, LogFormat, LogLevel, LogOutput};
pub use tls::{Allowed, Dialing, KeyPair, SelfSigned, Tls};
pub use url::{Scheme, Url};

use baton_state_machine::ValueCacheLimits;

use crate::auth::AuthOptions;

use settings::{Request, Settings};

/// The version of etcd whose API this server offers, as clients are told.
pub const ETCD_VERSION: &str = "3.7.1";
/// Baton's own version.
pub const BATON_VERSION: &str = env!("CARGO_PKG_VERSION");

const ELECTION_TIMEOUT_MS_MAX: u64 = 50_000;
const QUOTA_BYTES_DEFAULT: u64 = 2 << 30;
/// The store's keys are in memory, on every member.
const QUOTA_BYTES_ADVISED: u64 = 8 << 30;
/// Values up to this length always stay in memory: what else there is of their keys takes more.
const SHORT_VALUE_BYTES: usize = 64;
const PROGRESS_INTERVAL_DEFAULT: Duration = Duration::from_secs(600);
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Everything a member is told at its start.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of this member, unique in its cluster.
    pub name: String,
    /// Where everything this member keeps is kept.
    pub data_dir: PathBuf,
    /// Where the log is, if not there.
    pub wal_dir: Option<PathBuf>,

    /// Where it listens, and where others reach it.
    pub addresses: Addresses,
    /// TLS for clients and monitoring, if any of them is to speak it.
    pub client_tls: Option<Tls>,
    /// TLS between members.
    pub peer_tls: Option<Tls>,
    /// What only counts without data.
    pub first_start: FirstStart,
    /// What this member looks at before it changes the members.
    pub member_rules: MemberRules,
    /// The other members are lost for good: it goes on without them.
    pub force_new_cluster: bool,
    /// Number of revisions to skip with `force_new_cluster`.
    pub force_new_cluster_bump: u64,
    /// Amount to add to every counter with `force_new_cluster`.
    pub force_new_cluster_bump_counters: i64,
    /// Whether `force_new_cluster` revokes all holds.
    pub force_new_cluster_revoke_holds: bool,
    /// Whether a hold outlives its client's connection until the time that was promised.
    pub keep_holds_on_disconnect: bool,

    /// Time between two heartbeats of the leader.
    pub heartbeat_interval: Duration,
    /// Time without a heartbeat after which a member stands for election; at least five heartbeats.
    pub election_timeout: Duration,
    /// Applied entries between two snapshots.
    pub snapshot_count: u64,
    /// Entries kept behind a snapshot for members that are a little late.
    pub snapshot_catchup_entries: u64,

    /// Bytes of state after which writes are refused; `None` is no limit.
    pub quota_backend_bytes: Option<u64>,
    /// Operations in one transaction.
    pub max_txn_ops: usize,
    /// Bytes of one request.
    pub max_request_bytes: usize,
    /// Calls in flight on one connection.
    pub max_concurrent_streams: u32,
    /// Idle time after which a client is pinged; `None` is never.
    pub grpc_keepalive_interval: Option<Duration>,
    /// Time a pinged client has to answer.
    pub grpc_keepalive_timeout: Duration,
    /// Several processes may listen on one port.
    pub socket_reuse_port: bool,

    /// When members compare their data.
    pub data_checks: DataChecks,
    /// How much history is kept.
    pub compaction: Compaction,
    /// Time between two progress notifications of an idle watch.
    pub watch_progress_notify_interval: Duration,
    /// Changes that take longer to apply are logged.
    pub warning_apply_duration: Duration,
    /// Calls that take longer are logged; `None` is none.
    pub warning_unary_request_duration: Option<Duration>,

    /// Origins that browsers may send requests from; `*` is any.
    pub cors: Vec<String>,
    /// Host names that HTTP requests may carry; `*` is any.
    pub host_whitelist: Vec<String>,
    /// Whether RPCs are served over plain HTTP, too.
    pub enable_gateway: bool,
    /// Whether there is a page for browsers. It needs the gateway.
    pub enable_ui: bool,
    /// Whether etcd's v2 API is served.
    pub enable_v2: bool,
    /// How users are known.
    pub auth: AuthOptions,
    /// Whether the time every call takes is measured as well.
    pub extensive_metrics: bool,
    /// The features that etcd has gates for.
    pub features: Vec<Feature>,
    /// What is logged, how, and where to.
    pub log: Log,

    /// The most threads that serve clients. At least one.
    pub rpc_threads: usize,
    /// The values that are kept in memory.
    pub values: ValueCacheLimits,
    /// What was given but does nothing, in sentences for the log.
    pub warnings: Vec<String>,
}

/// What a leader looks at before it changes who the members are.
#[derive(Clone, Copy, Debug)]
pub struct MemberRules {
    /// Refuses what could cost the cluster its majority.
    pub is_strict: bool,
    /// How many members may be without a vote at a time.
    pub learners_max: usize,
}

/// Why there is no [`Config`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ConfigError {
    /// What is wrong and, where it is not plain, what to do.
    pub message: String,
    /// The command line could not even be read: the usage is shown and the exit code is 2, not 1.
    pub is_usage: bool,
}

impl ConfigError {
    fn fatal(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            is_usage: false,
        }
    }

    fn usage(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            is_usage: true,
        }
    }
}

/// What the command line asks for.
#[derive(Debug)]
pub enum Action {
    /// Print this and leave.
    Print(String),
    /// Print this version, and how the program was built, and leave.
    Version(String),
    /// Start a member.
    Serve(Box<Config>),
}

/// Short text on how to call the program.
pub fn usage() -> &'static str {
    flags::USAGE
}

/// Reads the command line (without the program's name) and the environment, or the config file
/// that one of them names.
///
/// # Errors
/// What was given is not a valid configuration.
pub fn load(args: &[String], env: &[(String, String)]) -> Result<Action, ConfigError> {
    load_with(args, env, &|path| std::fs::read_to_string(path))
}

fn load_with(
    args: &[String],
    env: &[(String, String)],
    read_file: &dyn Fn(&str) -> std::io::Result<String>,
) -> Result<Action, ConfigError> {
    match settings::read(args, env, read_file)? {
        Request::Help => Ok(Action::Print(flags::help())),
        Request::Version => Ok(Action::Version(version())),
        Request::Start(settings) => resolve(settings)
            .map(|config| Action::Serve(Box::new(config)))
            .map_err(not_valid),
    }
}

fn not_valid(message: String) -> ConfigError {
    ConfigError::fatal(format!(
        "error verifying flags, {message}. See 'batond --help'."
    ))
}

/// The first line is what tools read; it names the etcd that this server stands in for.
fn version() -> String {
    format!(
        "etcd Version: {ETCD_VERSION}\nBaton Version: {BATON_VERSION}\nOS/Arch: {}/{}\n",
        std::env::consts::OS,
        std::env::consts::ARCH
    )
}

impl Config {
    /// The cluster this member starts when it has no data.
    ///
    /// # Errors
    /// `--initial-cluster` is not valid, does not name this member, or names an address twice; or the members are to be
    /// found in another way.
    pub fn bootstrap(&self) -> Result<Bootstrap, ConfigError> {
        let first_start = &self.first_start;
        if let Some(refusal) = &first_start.refusal {
            return Err(refusal.clone());
        }
        bootstrap::bootstrap(&self.name, &first_start.cluster, &first_start.token)
            .map_err(ConfigError::fatal)
    }

    /// Checks that `--initial-advertise-peer-urls` has the addresses that `--initial-cluster` lists for this member. Hosts
    /// are looked up where the names differ.
    ///
    /// # Errors
    /// The addresses differ, or a host could not be found within half a minute.
    pub async fn check_advertised(&self) -> Result<(), ConfigError> {
        let listed = self.first_start.cluster.get(&self.name);
        let listed = listed.map_or(&[][..], Vec::as_slice);
        let advertised = &self.addresses.advertise_peers;
        advertised::check(&self.name, listed, advertised, advertised::look_up)
            .await
            .map_err(ConfigError::fatal)
    }

    /// Where the other members are told to reach this one.
    pub fn advertised_peer_urls(&self) -> Vec<String> {
        let urls = self.addresses.advertise_peers.iter();
        urls.map(Url::to_string).collect()
    }

    /// Whether these peer URLs lead to this member, though they may be spelled in another way.
    pub async fn is_reached_at(&self, urls: &[String]) -> bool {
        let urls = urls.iter().map(|url| Url::parse(url));
        let Ok(urls) = urls.collect::<Result<Vec<_>, _>>() else {
            return false;
        };
        let advertised = &self.addresses.advertise_peers;
        let checked = advertised::check(&self.name, &urls, advertised, advertised::look_up);
        checked.await.is_ok()
    }
}

fn resolve(settings: Settings) -> Result<Config, String> {
    let name = match settings.text("name") {
        "" => "default".to_owned(),
        name => name.to_owned(),
    };
    let addresses = Addresses::resolve(&settings)?;
    let first_start = FirstStart::resolve(&settings, &name, &addresses.advertise_peers)?;
    let (heartbeat_interval, election_timeout) = timeouts(&settings)?;
    let mut warnings = settings.warnings.clone();
    let quota_backend_bytes = quota(&settings, &mut warnings)?;
    let auth = auth::resolve(&settings, &mut warnings)?;
    let logger = settings.text("logger");
    if logger != "zap" {
        return Err(format!("unknown logger option {logger:?}"));
    }
    let extensive_metrics = match settings.text("metrics") {
        "basic" => false,
        "extensive" => true,
        other => {
            return Err(format!(
                "invalid value {other:?} for --metrics: 'basic' or 'extensive'"
            ));
        }
    };
    warnings.extend(gates::check(settings.text("feature-gates"))?);
    let data_dir = match settings.text("data-dir") {
        "" => {
            let default = format!("{name}.etcd");
            warnings.push(format!(
                "no data-dir provided, using default data-dir {default}"
            ));
            PathBuf::from(default)
        }
        dir => PathBuf::from(dir),
    };
    let wal_dir = Some(settings.text("wal-dir")).filter(|dir| !dir.is_empty());
    let tls = tls::Common::resolve(&settings, &mut warnings)?;
    let client_tls = Tls::of_clients(&settings, &tls, &addresses, &data_dir, &mut warnings)?;
    let peer_tls = Tls::of_peers(
        &settings,
        &tls,
        &addresses,
        &first_start,
        &data_dir,
        &mut warnings,
    )?;
    Ok(Config {
        name,
        data_dir,
        wal_dir: wal_dir.map(PathBuf::from),
        client_tls,
        peer_tls,
        addresses,
        first_start,
        member_rules: MemberRules {
            is_strict: settings.is_on("strict-reconfig-check"),
            learners_max: settings.within("max-learners")?,
        },
        force_new_cluster: settings.is_on("force-new-cluster"),
        force_new_cluster_bump: settings.within("force-new-cluster-bump-amount")?,
        force_new_cluster_bump_counters: settings.within("force-new-cluster-bump-counters")?,
        force_new_cluster_revoke_holds: settings.is_on("force-new-cluster-revoke-holds"),
        keep_holds_on_disconnect: settings.is_on("keep-holds-on-disconnect"),
        heartbeat_interval,
        election_timeout,
        // To etcd 0 means the default.
        snapshot_count: match settings.within("snapshot-count")? {
            0 => 10_000,
            count => count,
        },
        snapshot_catchup_entries: settings.within("snapshot-catchup-entries")?,
        quota_backend_bytes,
        max_txn_ops: settings.at_least_one("max-txn-ops")?,
        max_request_bytes: settings.at_least_one("max-request-bytes")?,
        max_concurrent_streams: settings.at_least_one("max-concurrent-streams")?,
        grpc_keepalive_interval: not_zero(settings.duration("grpc-keepalive-interval")),
        grpc_keepalive_timeout: settings.duration("grpc-keepalive-timeout"),
        socket_reuse_port: settings.is_on("socket-reuse-port"),
        compaction: Compaction::resolve(&settings)?,
        data_checks: DataChecks::resolve(&settings)?,
        watch_progress_notify_interval: progress_interval(
            settings.duration("watch-progress-notify-interval"),
        )?,
        warning_apply_duration: settings.duration("warning-apply-duration"),
        warning_unary_request_duration: not_zero(
            settings.duration("warning-unary-request-duration"),
        ),
        cors: list(settings.text("cors")),
        host_whitelist: list(settings.text("host-whitelist")),
        enable_gateway: settings.is_on("enable-grpc-gateway"),
        enable_ui: settings.is_on("enable-ui"),
        enable_v2: settings.is_on("enable-v2"),
        auth,
        extensive_metrics,
        features: gates::features(settings.text("feature-gates")),
        log: Log::resolve(&settings)?,
        rpc_threads: rpc_threads(settings.within("rpc-threads")?),
        values: values_kept(settings.within("value-cache-bytes")?),
        warnings,
    })
}

/// Between two heartbeats, and without one before an election.
fn timeouts(settings: &Settings) -> Result<(Duration, Duration), String> {
    let heartbeat_ms = settings.number("heartbeat-interval");
    let election_ms = settings.number("election-timeout");
    if heartbeat_ms <= 0 {
        return Err(format!(
            "--heartbeat-interval must be >0 (set to {heartbeat_ms}ms)"
        ));
    }
    if election_ms <= 0 {
        return Err(format!(
            "--election-timeout must be >0 (set to {election_ms}ms)"
        ));
    }
    if 5 * heartbeat_ms > election_ms {
        return Err(format!(
            "--election-timeout[{election_ms}ms] should be at least as 5 times as \
             --heartbeat-interval[{heartbeat_ms}ms]"
        ));
    }
    if election_ms > i128::from(ELECTION_TIMEOUT_MS_MAX) {
        return Err(format!(
            "--election-timeout[{election_ms}ms] is too long, and should be set less than \
             {ELECTION_TIMEOUT_MS_MAX}ms"
        ));
    }
    let millis =
        |ms: i128| Duration::from_millis(u64::try_from(ms).unwrap_or(ELECTION_TIMEOUT_MS_MAX));
    Ok((millis(heartbeat_ms), millis(election_ms)))
}

/// Bytes of state after which writes are refused; `None` is no limit.
fn quota(settings: &Settings, warnings: &mut Vec<String>) -> Result<Option<u64>, String> {
    let given = settings.number("quota-backend-bytes");
    let bytes = match u64::try_from(given) {
        Ok(0) => QUOTA_BYTES_DEFAULT,
        Ok(bytes) => bytes,
        Err(_) if given < 0 => return Ok(None),
        Err(_) => return Err(format!("--quota-backend-bytes={given} is too large")),
    };
    if bytes > QUOTA_BYTES_ADVISED {
        warnings.push(format!(
            "--quota-backend-bytes={given} is more than the advised maximum of {QUOTA_BYTES_ADVISED}"
        ));
    }
    Ok(Some(bytes))
}

fn not_zero(duration: Duration) -> Option<Duration> {
    (!duration.is_zero()).then_some(duration)
}

fn progress_interval(interval: Duration) -> Result<Duration, String> {
    if interval.is_zero() {
        return Ok(PROGRESS_INTERVAL_DEFAULT);
    }
    if interval < PROGRESS_INTERVAL_MIN {
        return Err(format!(
            "--watch-progress-notify-interval must be at least {}ms (set to {interval:?})",
            PROGRESS_INTERVAL_MIN.as_millis()
        ));
    }
    Ok(interval)
}

fn values_kept(cache_bytes: u64) -> ValueCacheLimits {
    ValueCacheLimits {
        long_bytes: cache_bytes,
        short: match cache_bytes {
            0 => 0,
            _ => SHORT_VALUE_BYTES,
        },
    }
}

fn rpc_threads(given: usize) -> usize {
    if given > 0 {
        return given;
    }
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn list(text: &str) -> Vec<String> {
    text.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests;
