//! Server configuration from flags, environment variables or a config file, all compatible with etcd's.
//!
//! [`flags`] defines the settings, [`settings`] collects their raw values, and the other modules validate these into a
//! [`Config`].

mod addresses;
mod advertised;
mod auth;
mod autopilot;
mod bootstrap;
mod compaction;
mod data_checks;
mod dev;
mod discovery;
mod file;
mod first_start;
mod flags;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod gates;
mod log;
mod metric_names;
mod report;
mod settings;
mod tls;
mod url;
mod value;
mod yaml;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

pub use addresses::Addresses;
pub use advertised::is_same_address;
pub use autopilot::{Autopilot, EXPECTED_SIZES};
pub use bootstrap::{Bootstrap, BootstrapMember, cluster_id, member_id};
pub use compaction::{AutoCompaction, Compaction};
pub use data_checks::DataChecks;
pub use dev::{Dev, DevCluster};
pub use discovery::{Credentials, Discovery, Domain, Registry};
pub use first_start::{FirstStart, InitialClusterState};
pub use gates::Feature;
pub use log::{Log, LogFormat, LogLevel, LogOutput};
pub use metric_names::{MetricNames, NamePatterns};
pub use tls::{Allowed, Dialing, KeyPair, SelfSigned, Tls};
pub use url::{Scheme, Url};

use baton_snapshot::Recovery;
use baton_state_machine::ValueCacheLimits;

use crate::auth::AuthOptions;

use settings::{Request, Settings};

/// The etcd version that this server reports to clients.
pub const ETCD_VERSION: &str = "3.7.1";
/// Baton's own version.
pub const BATON_VERSION: &str = env!("CARGO_PKG_VERSION");

const ELECTION_TIMEOUT_MS_MAX: u64 = 50_000;
const QUOTA_BYTES_DEFAULT: u64 = 2 << 30;
/// Largest recommended quota. Every member keeps all keys in memory.
const QUOTA_BYTES_ADVISED: u64 = 8 << 30;
/// Values up to this length always stay in memory, because they are smaller than the per-key overhead.
const SHORT_VALUE_BYTES: usize = 64;
const PROGRESS_INTERVAL_DEFAULT: Duration = Duration::from_secs(600);
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// A member's validated startup configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of this member, unique in its cluster.
    pub name: String,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The WAL directory, if it is not the default inside `data_dir`.
    pub wal_dir: Option<PathBuf>,
    /// Set with `--dev`, in which case the process creates `data_dir` and removes it on exit.
    pub dev: Option<Dev>,

    /// Listen and advertise URLs.
    pub addresses: Addresses,
    /// TLS settings for client and metrics listeners, if any of them uses TLS.
    pub client_tls: Option<Tls>,
    /// TLS settings for peer connections.
    pub peer_tls: Option<Tls>,
    /// Settings that apply only to a member without data.
    pub first_start: FirstStart,
    /// Set with `--autopilot`.
    pub autopilot: Option<Autopilot>,
    /// Checks applied to membership changes.
    pub member_rules: MemberRules,
    /// The config file, if the settings come from one.
    pub config_file: Option<String>,
    /// Whether to form a single-member cluster from this member's data, after a permanent loss of quorum.
    pub force_new_cluster: bool,
    /// The choices for `force_new_cluster`.
    pub recovery: Recovery,

    /// Interval between the leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// Time without a heartbeat before a follower starts an election. At least five heartbeat intervals.
    pub election_timeout: Duration,
    /// Number of applied entries between snapshots.
    pub snapshot_count: u64,
    /// Number of entries retained after a snapshot, so that slow followers can catch up from the log.
    pub snapshot_catchup_entries: u64,
    /// Whether that number was set explicitly. Otherwise more entries are retained if the state is large.
    pub is_snapshot_catchup_given: bool,

    /// Storage quota in bytes, above which writes are rejected. `None` means unlimited.
    pub quota_backend_bytes: Option<u64>,
    /// Maximum number of operations in a transaction.
    pub max_txn_ops: usize,
    /// Maximum size of a request in bytes.
    pub max_request_bytes: usize,
    /// Maximum number of concurrent streams per client connection.
    pub max_concurrent_streams: u32,
    /// Idle time before a keepalive ping to a client. `None` disables pings.
    pub grpc_keepalive_interval: Option<Duration>,
    /// Timeout for the reply to a keepalive ping.
    pub grpc_keepalive_timeout: Duration,
    /// Whether to set `SO_REUSEPORT`, so that several processes can share a port.
    pub socket_reuse_port: bool,

    /// Schedule of the corruption checks.
    pub data_checks: DataChecks,
    /// History retention and compaction pacing.
    pub compaction: Compaction,
    /// Interval between progress notifications on an idle watch.
    pub watch_progress_notify_interval: Duration,
    /// Duration above which applying a request is logged as slow.
    pub warning_apply_duration: Duration,
    /// Duration above which a unary call is logged as slow. `None` disables the warning.
    pub warning_unary_request_duration: Option<Duration>,

    /// Origins whose pages may use the server, besides the members' own. `*` allows all.
    pub cors: Vec<String>,
    /// Allowed values of the HTTP `Host` header. `*` allows all, and so does an empty list,
    /// except for a browser on a loopback connection.
    pub host_whitelist: Vec<String>,
    /// Whether the JSON gateway is served.
    pub enable_gateway: bool,
    /// Whether the web UI is served. Requires the gateway.
    pub enable_ui: bool,
    /// Whether etcd's v2 API is served.
    pub enable_v2: bool,
    /// Authentication settings.
    pub auth: AuthOptions,
    /// Whether RPC latency histograms are recorded.
    pub extensive_metrics: bool,
    /// The names that may appear as labels of metrics.
    pub metric_names: MetricNames,
    /// The flags and their values for a bug report, with secrets redacted.
    pub reported_settings: BTreeMap<&'static str, String>,
    /// etcd's feature gates with their effective values.
    pub features: Vec<Feature>,
    /// Settings of the server log.
    pub log: Log,

    /// Maximum number of threads that serve clients. At least one.
    pub rpc_threads: usize,
    /// Limits of the in-memory value cache.
    pub values: ValueCacheLimits,
    /// Whether the size of the value cache was set explicitly. Otherwise it shrinks under a small memory limit.
    pub is_value_cache_given: bool,
    /// Whether the advertised peer URLs were set explicitly.
    pub are_peer_urls_given: bool,
    /// Memory limit, or `None` to detect it.
    pub memory_limit_bytes: Option<u64>,
    /// Configuration warnings, such as ignored settings, to be logged at startup.
    pub warnings: Vec<String>,
}

/// The leader's checks on membership changes.
#[derive(Clone, Copy, Debug)]
pub struct MemberRules {
    /// Whether to reject changes that could cause a loss of quorum.
    pub is_strict: bool,
    /// Maximum number of learners.
    pub learners_max: usize,
}

/// A failure to load a [`Config`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ConfigError {
    /// The problem, and its remedy if that is not obvious.
    pub message: String,
    /// Whether the command line is malformed, in which case the usage is printed and the exit code is 2 instead of 1.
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

/// The action that the command line requests.
#[derive(Debug)]
pub enum Action {
    /// Print this text and exit.
    Print(String),
    /// Print this version text and the build information, and exit.
    Version(String),
    /// Start a member.
    Serve(Box<Config>),
    /// Start a development cluster of several processes.
    Supervise(DevCluster),
}

/// Returns the short usage text.
pub fn usage() -> &'static str {
    flags::USAGE
}

/// Loads the configuration from the command line (without the program name) and the environment, or from the config file that
/// either of them specifies.
///
/// # Errors
/// The configuration is invalid.
pub fn load(args: &[String], env: &[(String, String)]) -> Result<Action, ConfigError> {
    load_with(args, env, &|path| {
        baton_cli_common::text::read_file(path.as_ref())
    })
}

fn load_with(
    args: &[String],
    env: &[(String, String)],
    read_file: &dyn Fn(&str) -> std::io::Result<String>,
) -> Result<Action, ConfigError> {
    let mut from_args = match settings::read_args(args)? {
        Request::Help => return Ok(Action::Print(flags::help())),
        Request::Version => return Ok(Action::Version(version())),
        Request::Start(from_args) => from_args,
    };
    dev::apply(&mut from_args)?;
    let settings = settings::complete(from_args, env, read_file)?;
    let action = match settings.is_given("members") {
        true => DevCluster::resolve(&settings).map(Action::Supervise),
        false => resolve(settings).map(|config| Action::Serve(Box::new(config))),
    };
    action.map_err(invalid_config)
}

fn invalid_config(message: String) -> ConfigError {
    ConfigError::fatal(format!(
        "error verifying flags, {message}. See 'batond --help'."
    ))
}

/// Returns the `--version` text. Tools parse the first line, which gives the compatible etcd version.
fn version() -> String {
    format!(
        "etcd Version: {ETCD_VERSION}\nBaton Version: {BATON_VERSION}\nOS/Arch: {}/{}\n",
        std::env::consts::OS,
        std::env::consts::ARCH
    )
}

impl Config {
    /// Returns the cluster that this member bootstraps if it has no data.
    ///
    /// # Errors
    /// `--initial-cluster` is invalid, omits this member or has a duplicate URL; or discovery is configured instead.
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
    /// The URLs differ, or a host cannot be resolved within 30 seconds.
    pub async fn check_advertised(&self) -> Result<(), ConfigError> {
        let (listed, advertised) = (self.listed_peer_urls(), &self.addresses.advertise_peers);
        advertised::check(&self.name, listed, advertised, advertised::look_up)
            .await
            .map_err(ConfigError::fatal)
    }

    /// The part of [`check_advertised`](Self::check_advertised) that needs no lookup.
    ///
    /// # Errors
    /// The URLs differ in a way that no DNS change can fix.
    pub fn check_advertised_without_dns(&self) -> Result<(), ConfigError> {
        let (listed, advertised) = (self.listed_peer_urls(), &self.addresses.advertise_peers);
        advertised::check_without_dns(&self.name, listed, advertised).map_err(ConfigError::fatal)
    }

    fn listed_peer_urls(&self) -> &[Url] {
        let listed = self.first_start.cluster.get(&self.name);
        listed.map_or(&[], Vec::as_slice)
    }

    /// Returns the URLs advertised to peers.
    pub fn advertised_peer_urls(&self) -> Vec<String> {
        let urls = self.addresses.advertise_peers.iter();
        urls.map(Url::to_string).collect()
    }

    /// Whether `urls` match this member's advertised peer URLs, resolving host names if they differ.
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
    let autopilot = Autopilot::resolve(&settings)?;
    let join = autopilot.iter().flat_map(|it| &it.join);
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
                "invalid value {other:?} for --metrics: must be 'basic' or 'extensive'"
            ));
        }
    };
    warnings.extend(gates::check(settings.text("feature-gates"))?);
    let dev = Dev::resolve(&settings);
    let data_dir = match settings.text("data-dir") {
        _ if dev.is_some() => dev::data_dir(),
        "" => {
            let default = existing_spelling(&name, ".etcd");
            warnings.push(format!(
                "no data-dir provided, using default data-dir {default}"
            ));
            PathBuf::from(default)
        }
        dir => PathBuf::from(existing_spelling(dir, "")),
    };
    let wal_dir = Some(settings.text("wal-dir")).filter(|dir| !dir.is_empty());
    let tls = tls::Common::resolve(&settings, &mut warnings)?;
    let client_tls = Tls::of_clients(&settings, &tls, &addresses, &data_dir, &mut warnings)?;
    let peer_tls = Tls::of_peers(
        &settings,
        &tls,
        &addresses,
        first_start.cluster.values().flatten().chain(join),
        &data_dir,
        &mut warnings,
    )?;
    Ok(Config {
        name,
        data_dir,
        wal_dir: wal_dir.map(PathBuf::from),
        dev,
        client_tls,
        peer_tls,
        addresses,
        first_start,
        autopilot,
        member_rules: MemberRules {
            is_strict: settings.is_on("strict-reconfig-check"),
            learners_max: settings.within("max-learners")?,
        },
        config_file: settings.file.clone(),
        force_new_cluster: settings.is_on("force-new-cluster"),
        recovery: recovery(&settings)?,
        heartbeat_interval,
        election_timeout,
        // As in etcd, 0 selects the default.
        snapshot_count: match settings.within("snapshot-count")? {
            0 => 10_000,
            count => count,
        },
        snapshot_catchup_entries: settings.within("snapshot-catchup-entries")?,
        is_snapshot_catchup_given: settings.is_given("snapshot-catchup-entries"),
        quota_backend_bytes,
        max_txn_ops: max_txn_ops(&settings, &mut warnings)?,
        max_request_bytes: settings.at_least_one("max-request-bytes")?,
        max_concurrent_streams: match settings.within("max-concurrent-streams")? {
            0 => u32::MAX,
            limit => limit,
        },
        grpc_keepalive_interval: non_zero(settings.duration("grpc-keepalive-interval")),
        grpc_keepalive_timeout: settings.duration("grpc-keepalive-timeout"),
        socket_reuse_port: settings.is_on("socket-reuse-port"),
        compaction: Compaction::resolve(&settings)?,
        data_checks: DataChecks::resolve(&settings)?,
        watch_progress_notify_interval: progress_interval(
            settings.duration("watch-progress-notify-interval"),
            &mut warnings,
        ),
        warning_apply_duration: settings.duration("warning-apply-duration"),
        warning_unary_request_duration: non_zero(
            settings.duration("warning-unary-request-duration"),
        ),
        cors: list(settings.text("cors")),
        host_whitelist: list(settings.text("host-whitelist")),
        enable_gateway: settings.is_on("enable-grpc-gateway"),
        enable_ui: settings.is_on("enable-ui"),
        enable_v2: settings.is_on("enable-v2"),
        auth,
        extensive_metrics,
        metric_names: MetricNames::parse(settings.text("metrics-names"))?,
        reported_settings: report::redacted(&settings),
        features: gates::features(settings.text("feature-gates")),
        log: Log::resolve(&settings)?,
        rpc_threads: rpc_threads(settings.within("rpc-threads")?),
        values: value_cache_limits(settings.within("value-cache-bytes")?),
        are_peer_urls_given: settings.is_given("initial-advertise-peer-urls"),
        is_value_cache_given: settings.is_given("value-cache-bytes"),
        memory_limit_bytes: Some(settings.within("memory-limit-bytes")?).filter(|bytes| *bytes > 0),
        warnings,
    })
}

fn recovery(settings: &Settings) -> Result<Recovery, String> {
    let (amount, planned) = (
        "force-new-cluster-bump-counters",
        "force-new-cluster-planned-move",
    );
    let recovery = Recovery {
        bump_counters: settings
            .is_given(amount)
            .then(|| settings.within(amount))
            .transpose()?,
        is_planned_move: settings.is_on(planned),
    };
    // A leftover setting would disable the fencing of the next forced start.
    if recovery.is_planned_move && !settings.is_on("force-new-cluster") {
        return Err(format!("--{planned} needs --force-new-cluster: remove it"));
    }
    if recovery.is_planned_move && recovery.bump_counters.is_some() {
        return Err(format!(
            "--{planned} keeps the counters: remove it or --{amount}"
        ));
    }
    Ok(recovery)
}

/// Returns the validated heartbeat interval and election timeout.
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

/// Returns the storage quota in bytes, or `None` for unlimited.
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
            "--quota-backend-bytes={given} exceeds the recommended maximum of {QUOTA_BYTES_ADVISED}"
        ));
    }
    Ok(Some(bytes))
}

fn non_zero(duration: Duration) -> Option<Duration> {
    (!duration.is_zero()).then_some(duration)
}

/// Returns the name of a data directory. Release 0.1.1 read `010` in a config file as `10.0`, and its data must still be found.
fn existing_spelling(stem: &str, suffix: &str) -> String {
    let exists = |dir: &String| PathBuf::from(dir).join("member").exists();
    let dir = format!("{stem}{suffix}");
    let number = stem.parse::<f64>().ok().filter(|_| !exists(&dir));
    let reformatted = number.map(|number| format!("{number:?}{suffix}"));
    reformatted.filter(exists).unwrap_or(dir)
}

fn max_txn_ops(settings: &Settings, warnings: &mut Vec<String>) -> Result<usize, String> {
    let max = settings.within("max-txn-ops")?;
    if max == 0 {
        let warning = "--max-txn-ops=0 does not mean unlimited: every transaction with an operation is refused";
        warnings.push(warning.to_owned());
    }
    Ok(max)
}

fn progress_interval(interval: Duration, warnings: &mut Vec<String>) -> Duration {
    if interval.is_zero() {
        return PROGRESS_INTERVAL_DEFAULT;
    }
    if interval < PROGRESS_INTERVAL_MIN {
        warnings.push(format!(
            "raising --watch-progress-notify-interval from {interval:?} to its minimum of {PROGRESS_INTERVAL_MIN:?}"
        ));
    }
    interval.max(PROGRESS_INTERVAL_MIN)
}

fn value_cache_limits(cache_bytes: u64) -> ValueCacheLimits {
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
