//! Prometheus metrics under etcd's names, so that its dashboards and alerts work unchanged.
//!
//! Components record through the `metrics` macros, with labels in alphabetical order. This module defines help texts, histogram
//! buckets and the series that exist from startup, because a query that combines two series is empty while one is missing.
//! Gauges of current state (sizes, revisions, the leader) are set at scrape time.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::peer::HealthReport;
use metrics::Histogram;
use metrics_exporter_prometheus::{
    Matcher, PrometheusBuilder, PrometheusHandle, PrometheusRecorder,
};
use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;

mod by_name;
mod grpc;
mod process;
pub mod recipes;
mod samples;
mod text;

pub use by_name::ByName;
pub use grpc::{Call, Calls, Received};
pub use process::resident_bytes;
pub use samples::Samples;
pub use text::Text;

use crate::cluster_version::ClusterVersion;
use crate::config::{BATON_VERSION, ETCD_VERSION, Feature};

/// Content type of the Prometheus text format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Interval for folding recorded samples into their histograms. Each sample occupies memory until then.
pub const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Everything recorded in this process. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Metrics {
    handle: PrometheusHandle,
    /// The cluster version at the last scrape.
    cluster_version: Arc<Mutex<Option<ClusterVersion>>>,
    /// Member IDs that have alarm series, which must return to 0 when an alarm is cleared.
    alarm_members: Arc<Mutex<BTreeSet<u64>>>,
}

/// Values that are read at scrape time instead of being recorded as they change.
#[derive(Clone, Debug, Default)]
pub struct ScrapeValues {
    /// This member's id.
    pub member_id: u64,
    /// The leader's id, 0 if there is none.
    pub leader: u64,
    /// IDs of all members, including this one.
    pub members: Vec<u64>,
    /// Whether this member is a learner.
    pub is_learner: bool,
    /// Index of the last entry known to be committed.
    pub committed: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Number of pending proposals.
    pub pending: usize,
    /// The version of the cluster, once a member has served.
    pub cluster_version: Option<ClusterVersion>,
    /// The cluster feature level.
    pub level: u32,
    /// Newest revision.
    pub revision: i64,
    /// Last compacted revision, -1 if none.
    pub compact_revision: i64,
    /// The auth revision, which increases with each change to users or roles.
    pub auth_revision: u64,
    /// The member's health.
    pub health: HealthReport,
    /// Number of live keys.
    pub keys: usize,
    /// Size on disk in bytes, at least `used_bytes`.
    pub disk_bytes: u64,
    /// Bytes of keys and values that are kept.
    pub used_bytes: u64,
    /// The quota in bytes, or `None` for no limit.
    pub quota_bytes: Option<u64>,
    /// Active alarms: member and name.
    pub alarms: Vec<(u64, &'static str)>,
    /// Names of the alarms that make this member reject requests.
    pub refusing: Vec<&'static str>,
}

impl Metrics {
    /// Starts recording for the whole process.
    ///
    /// # Errors
    /// A global recorder is already installed.
    pub fn install() -> io::Result<Self> {
        let recorder = recorder();
        let metrics = Self::of(&recorder);
        metrics::set_global_recorder(recorder).map_err(io::Error::other)?;
        start_series();
        Ok(metrics)
    }

    /// Creates a recorder for a test, without installing it globally.
    pub fn local() -> (PrometheusRecorder, Self) {
        let recorder = recorder();
        let metrics = Self::of(&recorder);
        (recorder, metrics)
    }

    fn of(recorder: &PrometheusRecorder) -> Self {
        Self {
            handle: recorder.handle(),
            cluster_version: Arc::default(),
            alarm_members: Arc::default(),
        }
    }

    /// Folds recorded samples into their histograms. To be called every [`UPKEEP_INTERVAL`].
    pub fn upkeep(&self) {
        self.handle.run_upkeep();
    }

    /// Returns the recorded metrics, without updating those that are read at scrape time.
    pub fn samples(&self) -> Samples {
        Samples(self.handle.render())
    }

    /// Renders all metrics in the Prometheus text format, updated with `facts`.
    pub fn render(&self, facts: &ScrapeValues) -> String {
        write_facts(facts);
        self.write_cluster_version(facts.cluster_version);
        self.write_alarms(facts);
        process::write();
        self.handle.render()
    }

    /// Reports every alarm in the cluster. `server_id` is the member that the alarm names, or 0 for the whole cluster.
    fn write_alarms(&self, facts: &ScrapeValues) {
        let mut members = self.alarm_members.lock();
        members.insert(facts.member_id);
        members.extend(facts.alarms.iter().map(|(member, _)| member));
        for member in members.iter() {
            for kind in ["CORRUPT", "NOSPACE"] {
                let is_active = facts.alarms.contains(&(*member, kind));
                metrics::gauge!(
                    "etcd_debugging_server_alarms",
                    "alarm_type" => kind,
                    "server_id" => format!("{member:x}")
                )
                .set(f64::from(u8::from(is_active)));
            }
        }
    }

    /// Writes one series per cluster version seen since startup. Only the current version is 1.
    fn write_cluster_version(&self, version: Option<ClusterVersion>) {
        let set = |version: ClusterVersion, value: f64| {
            let version = version.to_string();
            metrics::gauge!("etcd_cluster_version", "cluster_version" => version).set(value);
        };
        let mut last = self.cluster_version.lock();
        if let Some(last) = *last {
            set(last, 0.0);
        }
        if let Some(version) = version {
            set(version, 1.0);
        }
        *last = version;
    }
}

/// Returns `count` bucket bounds that start at `start` and double.
fn exponential_buckets(start: f64, count: usize) -> Vec<f64> {
    std::iter::successors(Some(start), |bound| Some(bound * 2.0))
        .take(count)
        .collect()
}

/// The default buckets of Prometheus's Go client.
const DEFAULT_BUCKETS: &[f64] = &[
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];

/// Histograms: name, first bucket bound (in the metric's unit), bucket count and help text.
const HISTOGRAMS: &[(&str, f64, usize, &str)] = &[
    (
        "etcd_disk_wal_fsync_duration_seconds",
        0.001,
        14,
        "WAL fsync latency.",
    ),
    (
        "etcd_disk_wal_write_duration_seconds",
        0.001,
        14,
        "WAL write latency, excluding fsync.",
    ),
    (
        "etcd_disk_backend_commit_duration_seconds",
        0.001,
        14,
        "Latency of committing a batch to the state store.",
    ),
    (
        "etcd_disk_backend_snapshot_duration_seconds",
        0.01,
        17,
        "Time to send a snapshot to a client.",
    ),
    (
        "etcd_disk_backend_defrag_duration_seconds",
        0.1,
        13,
        "Time to defragment the store.",
    ),
    (
        "etcd_network_peer_round_trip_time_seconds",
        0.0001,
        16,
        "Round-trip time to a peer.",
    ),
    (
        "etcd_server_apply_duration_seconds",
        0.0001,
        20,
        "Time to apply a Raft entry.",
    ),
    (
        "etcd_server_range_duration_seconds",
        0.0001,
        20,
        "Time to read a range, excluding the wait for the read index.",
    ),
    (
        "etcd_server_request_duration_seconds",
        0.001,
        14,
        "Request latency, by request type.",
    ),
    (
        "etcd_network_snapshot_send_total_duration_seconds",
        0.1,
        10,
        "Time to send a snapshot to a peer.",
    ),
    (
        "etcd_network_snapshot_receive_total_duration_seconds",
        0.1,
        10,
        "Time to receive and install a snapshot from the leader.",
    ),
    (
        "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
        100.0,
        14,
        "Time to delete compacted revisions.",
    ),
    (
        "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
        1.0,
        12,
        "Duration of the pauses in which compaction blocks applying Raft entries.",
    ),
    (
        "etcd_mvcc_hash_duration_seconds",
        0.01,
        15,
        "Time to hash the whole store.",
    ),
    (
        "etcd_mvcc_hash_rev_duration_seconds",
        0.01,
        15,
        "Time to hash the store at a revision.",
    ),
    (
        "etcd_debugging_lease_ttl_total",
        1.0,
        24,
        "TTLs of granted leases, in seconds.",
    ),
];

/// Histograms with labels. Each series (per peer, operation or outcome) appears with its first sample.
const LABELLED_HISTOGRAMS: &[&str] = &[
    "etcd_network_peer_round_trip_time_seconds",
    "etcd_network_snapshot_send_total_duration_seconds",
    "etcd_network_snapshot_receive_total_duration_seconds",
    "etcd_server_apply_duration_seconds",
    "etcd_server_range_duration_seconds",
    "etcd_server_request_duration_seconds",
];

/// Counters without labels that exist from the start.
const COUNTERS: &[(&str, &str)] = &[
    (
        "etcd_disk_wal_write_bytes_total",
        "Bytes written to the WAL.",
    ),
    (
        "etcd_server_leader_changes_seen_total",
        "Leader changes seen.",
    ),
    (
        "etcd_server_proposals_failed_total",
        "Proposals that failed.",
    ),
    (
        "etcd_server_heartbeat_send_failures_total",
        "Heartbeats that could not be sent in time.",
    ),
    (
        "etcd_server_slow_apply_total",
        "Batches of Raft entries that were slow to apply.",
    ),
    (
        "etcd_server_slow_read_indexes_total",
        "Slow read index requests.",
    ),
    (
        "etcd_server_read_indexes_failed_total",
        "Failed read index requests.",
    ),
    ("etcd_server_health_success", "Health checks passed."),
    ("etcd_server_health_failures", "Health checks failed."),
    (
        "etcd_server_learner_promote_successes",
        "Learners promoted while this member was the leader.",
    ),
    (
        "etcd_network_client_grpc_received_bytes_total",
        "Bytes of messages received from clients.",
    ),
    (
        "etcd_network_client_grpc_sent_bytes_total",
        "Bytes of messages sent to clients.",
    ),
    ("etcd_mvcc_put_total", "Puts applied."),
    ("etcd_mvcc_delete_total", "Keys deleted."),
    ("etcd_mvcc_range_total", "Range requests served."),
    ("etcd_mvcc_txn_total", "Transactions applied."),
    (
        "etcd_debugging_mvcc_events_total",
        "Events sent to watchers.",
    ),
    (
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "Key revisions removed by compaction.",
    ),
    ("etcd_debugging_lease_granted_total", "Leases granted."),
    ("etcd_debugging_lease_revoked_total", "Leases revoked."),
    (
        "etcd_debugging_lease_renewed_total",
        "Leases renewed while this member was the leader.",
    ),
    (
        "etcd_debugging_server_lease_expired_total",
        "Leases that expired.",
    ),
    (
        "baton_pressure_compactions_total",
        "Compactions that this member requested because its quota or memory was running out.",
    ),
    (
        "baton_memory_refusals_total",
        "Puts and pushes refused because keys and history fill the memory limit.",
    ),
    (
        "baton_storage_reserve_writes_total",
        "Writes admitted to the storage reserve under the NOSPACE alarm.",
    ),
    (
        "baton_shard_grants_total",
        "Shards that this member has granted as the leader.",
    ),
    (
        "baton_shard_revocations_total",
        "Shard ownerships that this member has revoked as the leader after their drain timeout.",
    ),
    ("baton_lock_granted_total", "Locks granted to lock calls."),
    (
        "baton_lock_cancelled_total",
        "Lock calls that the client abandoned before the response.",
    ),
    (
        "baton_lock_expired_total",
        "Lock calls whose key was deleted while they waited.",
    ),
    (
        "baton_lock_cleanup_failures_total",
        "Failed attempts to delete the keys of abandoned calls. Failed deletions are retried.",
    ),
    ("baton_queue_granted_total", "Jobs claimed by calls."),
    (
        "baton_queue_cancelled_total",
        "Claim calls that the client abandoned before receiving a job.",
    ),
    (
        "baton_queue_expired_total",
        "Claim calls whose key was deleted while they waited.",
    ),
    ("baton_election_granted_total", "Campaigns that were won."),
    (
        "baton_election_cancelled_total",
        "Campaigns that the client abandoned before the response.",
    ),
    (
        "baton_election_expired_total",
        "Campaigns whose key was deleted while they waited.",
    ),
    (
        "baton_idle_connections_closed_total",
        "Idle connections closed because file descriptors or memory were running out.",
    ),
    (
        "baton_connections_refused_total",
        "Connections and calls refused because file descriptors or memory had run out.",
    ),
    (
        "baton_sessions_refused_total",
        "New sessions, streams and watchers refused because file descriptors or memory were running out.",
    ),
    (
        "baton_payloads_refused_total",
        "Large requests and responses refused because they did not fit into the memory limit.",
    ),
    (
        "baton_responses_aborted_total",
        "Large responses aborted because the client stopped reading while others waited for memory.",
    ),
    (
        "baton_log_lines_dropped_total",
        "Server log lines dropped because the log reader was too slow.",
    ),
];

/// Gauges without labels that exist from the start.
const GAUGES: &[(&str, &str)] = &[
    ("etcd_server_has_leader", "Whether a leader is known."),
    (
        "etcd_server_is_leader",
        "Whether this member is the leader.",
    ),
    (
        "etcd_server_is_learner",
        "Whether this member is a learner.",
    ),
    (
        "baton_overload_delay_seconds",
        "Mean delay of this member's locks or renewals in the last 100 ms, whichever is longer.",
    ),
    (
        "baton_overload_window_ratio",
        "Limit on the jobs and bulk work in flight, as a share of its maximum.",
    ),
    (
        "etcd_server_proposals_committed_total",
        "Index of the last committed entry.",
    ),
    (
        "etcd_server_proposals_applied_total",
        "Index of the last applied entry.",
    ),
    (
        "etcd_server_proposals_pending",
        "Proposals awaiting a result.",
    ),
    (
        "etcd_server_quota_backend_bytes",
        "Storage quota in bytes, above which writes are rejected.",
    ),
    (
        "etcd_server_snapshot_apply_in_progress_total",
        "Snapshots being installed.",
    ),
    (
        "etcd_mvcc_db_total_size_in_bytes",
        "Size of keys and values on disk, in bytes.",
    ),
    (
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Size of the keys and values in use, in bytes.",
    ),
    ("etcd_mvcc_db_open_read_transactions", "Scans in progress."),
    (
        "etcd_disk_defrag_inflight",
        "Whether the store is being defragmented.",
    ),
    ("etcd_debugging_mvcc_keys_total", "Number of keys."),
    (
        "etcd_debugging_mvcc_current_revision",
        "Current revision of the MVCC store.",
    ),
    (
        "etcd_debugging_mvcc_compact_revision",
        "Last compacted revision.",
    ),
    (
        "etcd_debugging_auth_revision",
        "Auth revision, which increases with each change to users or roles.",
    ),
    (
        "etcd_debugging_mvcc_db_compaction_last",
        "Unix time of the end of the last compaction, in seconds; 0 if there has been none since startup.",
    ),
    (
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "Total size of the keys and values written by puts, in bytes.",
    ),
    ("etcd_debugging_mvcc_watcher_total", "Watchers."),
    ("etcd_debugging_mvcc_watch_stream_total", "Watch streams."),
    (
        "etcd_debugging_mvcc_slow_watcher_total",
        "Slow watchers, which are still catching up on history.",
    ),
    (
        "etcd_debugging_mvcc_pending_events_total",
        "Events buffered for watchers. Always 0, because a slow watcher rereads events from the store.",
    ),
    (
        "baton_member_healthy",
        "1 if this member syncs, stores and applies entries in time, otherwise 0.",
    ),
    (
        "baton_clock_offset_seconds",
        "How far this member's clock is ahead of the cluster time.",
    ),
    (
        "baton_diverged_states_saved",
        "Diverged states in this member's data directory that await review.",
    ),
    (
        "baton_client_memory_bytes",
        "Estimated memory used by connections, calls and streams.",
    ),
    (
        "baton_client_memory_limit_bytes",
        "Memory that clients may use; 0 if the memory limit is unknown. New sessions are refused from two thirds of it.",
    ),
    (
        "baton_history_memory_bytes",
        "Estimated memory used by uncompacted history.",
    ),
    (
        "baton_history_memory_limit_bytes",
        "Memory that history may use; 0 if the memory limit is unknown.",
    ),
    (
        "baton_shards_unowned",
        "Shards without an owner. Only the leader reports them.",
    ),
    (
        "baton_election_waiting",
        "Campaign calls waiting on this member.",
    ),
    (
        "process_cpu_seconds_total",
        "CPU time of this process, in seconds.",
    ),
    ("process_open_fds", "Open file descriptors."),
    (
        "process_max_fds",
        "Maximum number of open file descriptors.",
    ),
    (
        "process_resident_memory_bytes",
        "Resident memory size, in bytes.",
    ),
    (
        "process_virtual_memory_bytes",
        "Virtual memory size, in bytes.",
    ),
    (
        "process_start_time_seconds",
        "Start time of this process, in seconds since the Unix epoch.",
    ),
    ("os_fd_used", "Open file descriptors."),
    ("os_fd_limit", "Maximum number of open file descriptors."),
];

/// Gauges that get their labels as they are recorded.
const LABELLED_GAUGES: &[(&str, &str)] = &[
    (
        "baton_requests_waiting",
        "Requests that overload control is holding in a queue, by priority.",
    ),
    (
        "etcd_server_feature_enabled",
        "Whether the feature behind an etcd feature gate is enabled.",
    ),
    (
        "baton_certificate_days_left",
        "Days until the earliest expiry in a certificate chain, or the latest expiry in a CA bundle.",
    ),
    (
        "baton_tls_files_unusable",
        "Whether reloading changed TLS files failed, leaving the previous files in use.",
    ),
    ("baton_version", "1, with Baton's release in the label."),
    (
        "etcd_cluster_version",
        "1 for the cluster version that is reported to etcd's clients.",
    ),
    (
        "etcd_server_version",
        "1, with the server version that is reported to etcd's clients in the label.",
    ),
    ("etcd_server_id", "1, with this member's ID in the label."),
    (
        "etcd_debugging_server_alarms",
        "1 while a member has an alarm of this type.",
    ),
    (
        "etcd_server_healthcheck",
        "1 if the last check of /livez or /readyz with this name passed.",
    ),
    (
        "etcd_network_known_peers",
        "1 for each member of the cluster.",
    ),
    (
        "etcd_network_active_peers",
        "1 while this member is connected to a peer.",
    ),
    (
        "etcd_network_snapshot_send_inflights_total",
        "Snapshots that are being sent to a peer.",
    ),
    (
        "etcd_network_snapshot_receive_inflights_total",
        "Snapshots that are being received from a peer.",
    ),
];

/// Counters that get their labels as they are recorded.
const LABELLED_COUNTERS: &[(&str, &str)] = &[
    (
        "baton_requests_queued_total",
        "Times that overload control queued a request, by priority.",
    ),
    (
        "baton_requests_shed_total",
        "Requests that overload control refused, by priority.",
    ),
    (
        "baton_full_comparisons_total",
        "Full comparisons of the members that this member has led, by result.",
    ),
    (
        "etcd_server_client_requests_total",
        "Client requests, by type and by the client's API version.",
    ),
    (
        "etcd_server_healthchecks_total",
        "Checks of /livez and /readyz, by result.",
    ),
    (
        "etcd_network_disconnected_peers_total",
        "Times that this member lost its connection to a peer.",
    ),
    (
        "etcd_network_peer_sent_bytes_total",
        "Bytes sent to a peer.",
    ),
    (
        "etcd_network_peer_received_bytes_total",
        "Bytes received from a peer.",
    ),
    (
        "etcd_network_peer_sent_failures_total",
        "Messages that could not be sent to a peer.",
    ),
    (
        "etcd_network_snapshot_send_success",
        "Snapshots sent to a peer.",
    ),
    (
        "etcd_network_snapshot_send_failures",
        "Snapshots that could not be sent to a peer.",
    ),
    (
        "etcd_network_snapshot_receive_success",
        "Snapshots received from a peer.",
    ),
    (
        "etcd_network_snapshot_receive_failures",
        "Snapshots that could not be received from a peer.",
    ),
    ("grpc_server_started_total", "RPCs started, by method."),
    (
        "grpc_server_handled_total",
        "RPCs completed, by method and status code.",
    ),
    (
        "grpc_server_msg_received_total",
        "Messages received from clients, by method.",
    ),
    (
        "grpc_server_msg_sent_total",
        "Messages sent to clients, by method.",
    ),
];

fn recorder() -> PrometheusRecorder {
    let mut builder = PrometheusBuilder::new();
    for (name, start, count, _) in HISTOGRAMS {
        builder = builder
            .set_buckets_for_metric(
                Matcher::Full((*name).to_owned()),
                &exponential_buckets(*start, *count),
            )
            .expect("histogram buckets are not empty");
    }
    builder
        .set_buckets(DEFAULT_BUCKETS)
        .expect("histogram buckets are not empty")
        .build_recorder()
}

/// Registers the help texts and the series that must exist from startup.
fn start_series() {
    for (name, _, _, meaning) in HISTOGRAMS {
        metrics::describe_histogram!(*name, *meaning);
        if !LABELLED_HISTOGRAMS.contains(name) {
            let _ = metrics::histogram!(*name);
        }
    }
    for (name, meaning) in COUNTERS {
        metrics::describe_counter!(*name, *meaning);
        metrics::counter!(*name).increment(0);
    }
    for (name, meaning) in GAUGES {
        metrics::describe_gauge!(*name, *meaning);
        metrics::gauge!(*name).set(0.0);
    }
    metrics::describe_histogram!(
        "grpc_server_handling_seconds",
        "RPC latency, by method. Needs --metrics=extensive."
    );
    for (name, meaning) in LABELLED_COUNTERS {
        metrics::describe_counter!(*name, *meaning);
    }
    for (name, meaning) in LABELLED_GAUGES {
        metrics::describe_gauge!(*name, *meaning);
    }
    metrics::gauge!("etcd_server_version", "server_version" => ETCD_VERSION).set(1.0);
    metrics::gauge!("baton_version", "version" => BATON_VERSION).set(1.0);
}

fn write_facts(facts: &ScrapeValues) {
    let set = |name: &'static str, value: f64| metrics::gauge!(name).set(value);
    let flag = |is: bool| f64::from(u8::from(is));
    set("etcd_server_has_leader", flag(facts.leader != 0));
    set(
        "etcd_server_is_leader",
        flag(facts.leader != 0 && facts.leader == facts.member_id),
    );
    set("etcd_server_is_learner", flag(facts.is_learner));
    set(
        "etcd_server_proposals_committed_total",
        float(facts.committed),
    );
    set("etcd_server_proposals_applied_total", float(facts.applied));
    set("etcd_mvcc_db_total_size_in_bytes", float(facts.disk_bytes));
    set(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        float(facts.used_bytes),
    );
    set(
        "etcd_server_quota_backend_bytes",
        facts.quota_bytes.map_or(0.0, float),
    );
    set("etcd_debugging_mvcc_keys_total", float(facts.keys as u64));
    set("etcd_server_proposals_pending", float(facts.pending as u64));
    set(
        "etcd_debugging_mvcc_current_revision",
        float(facts.revision.unsigned_abs()),
    );
    set(
        "etcd_debugging_mvcc_compact_revision",
        float(facts.compact_revision.max(0).unsigned_abs()),
    );
    set("etcd_debugging_auth_revision", float(facts.auth_revision));
    let health = &facts.health;
    set("baton_member_healthy", health.problem.is_empty().into());
    set(
        "baton_clock_offset_seconds",
        health.clock_offset_ms as f64 / 1000.0,
    );
    set("baton_diverged_states_saved", health.saved_states.into());
    if facts.member_id != 0 {
        metrics::gauge!("etcd_server_id", "server_id" => format!("{:x}", facts.member_id)).set(1.0);
    }
    for member in &facts.members {
        metrics::gauge!(
            "etcd_network_known_peers",
            "Local" => format!("{:x}", facts.member_id),
            "Remote" => format!("{member:x}")
        )
        .set(1.0);
    }
}

/// Records one series per etcd feature gate.
pub fn record_features(features: &[Feature]) {
    for feature in features {
        let labels = [("name", feature.name), ("stage", feature.stage)];
        metrics::gauge!("etcd_server_feature_enabled", &labels)
            .set(f64::from(u8::from(feature.is_on)));
    }
}

/// Request latency histograms by kind. They are cached because a lookup in the recorder costs over a microsecond.
#[derive(Debug, Default)]
pub struct RequestTimes {
    by_kind: RwLock<BTreeMap<&'static str, [Histogram; 2]>>,
}

impl RequestTimes {
    /// Records the time since `started` for a request of this kind, read or proposed.
    pub fn record(&self, kind: &'static str, is_ok: bool, started: Instant) {
        let record = |times: &[Histogram; 2]| {
            times[usize::from(is_ok)].record(started.elapsed());
        };
        if let Some(times) = self.by_kind.read().get(kind) {
            return record(times);
        }
        let times = ["false", "true"].map(|success| {
            metrics::histogram!(
                "etcd_server_request_duration_seconds",
                "success" => success, "type" => kind
            )
        });
        record(&times);
        self.by_kind.write().insert(kind, times);
    }
}

/// Metrics are floating-point; beyond 2^53 they are rounded.
#[allow(clippy::cast_precision_loss)]
fn float(number: u64) -> f64 {
    number as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(facts: &ScrapeValues) -> String {
        let (recorder, metrics) = Metrics::local();
        metrics::with_local_recorder(&recorder, || {
            start_series();
            let calls = Calls::new(true);
            let call = calls.start("/etcdserverpb.KV/Put", Some("3.5"));
            call.unwrap().finish(0);
            metrics.render(facts)
        })
    }

    fn lines(text: &str) -> Vec<&str> {
        text.lines().filter(|line| !line.starts_with('#')).collect()
    }

    #[test]
    fn every_series_has_its_labels_in_alphabetical_order() {
        let text = render(&ScrapeValues {
            member_id: 1,
            cluster_version: ClusterVersion::parse("3.7"),
            level: 1,
            ..ScrapeValues::default()
        });
        for line in lines(&text) {
            let Some((_, labels)) = line.split_once('{') else {
                continue;
            };
            let names: Vec<_> = labels
                .split(',')
                .filter_map(|label| label.split_once("=\"").map(|(name, _)| name))
                // Prometheus's own, always last.
                .filter(|name| *name != "le")
                .collect();
            assert!(names.is_sorted(), "{line}");
        }
    }

    #[test]
    fn facts_render_as_etcd_series() {
        let text = render(&ScrapeValues {
            member_id: 0x1f,
            leader: 0x1f,
            members: vec![0x1f],
            cluster_version: ClusterVersion::parse("3.7"),
            level: 1,
            keys: 1,
            ..ScrapeValues::default()
        });
        for expected in [
            "etcd_server_has_leader 1",
            "etcd_server_is_leader 1",
            "etcd_server_is_learner 0",
            "etcd_debugging_mvcc_keys_total 1",
            "etcd_server_version{server_version=\"3.7.1\"} 1",
            "etcd_cluster_version{cluster_version=\"3.7\"} 1",
            "etcd_server_id{server_id=\"1f\"} 1",
            "etcd_network_known_peers{Local=\"1f\",Remote=\"1f\"} 1",
            "etcd_debugging_mvcc_db_compaction_last 0",
            "etcd_mvcc_put_total 0",
            "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"8.192\"} 0",
        ] {
            assert!(lines(&text).contains(&expected), "{expected} in\n{text}");
        }
    }

    #[test]
    fn a_previous_cluster_version_is_reported_as_0() {
        let (recorder, metrics) = Metrics::local();
        let text = metrics::with_local_recorder(&recorder, || {
            let facts = |version| ScrapeValues {
                cluster_version: ClusterVersion::parse(version),
                ..ScrapeValues::default()
            };
            metrics.render(&facts("3.6"));
            metrics.render(&facts("3.7"))
        });
        for expected in [
            "etcd_cluster_version{cluster_version=\"3.6\"} 0",
            "etcd_cluster_version{cluster_version=\"3.7\"} 1",
        ] {
            assert!(lines(&text).contains(&expected), "{expected} in\n{text}");
        }
    }

    #[test]
    fn alarms_of_the_cluster_and_of_other_members_are_reported_until_cleared() {
        let (recorder, metrics) = Metrics::local();
        for member in [0, 2] {
            for (alarms, value) in [(vec![(member, "CORRUPT")], 1), (Vec::new(), 0)] {
                let facts = ScrapeValues {
                    member_id: 1,
                    alarms,
                    ..ScrapeValues::default()
                };
                let text = metrics::with_local_recorder(&recorder, || metrics.render(&facts));
                let labels = format!("alarm_type=\"CORRUPT\",server_id=\"{member}\"");
                let expected = format!("etcd_debugging_server_alarms{{{labels}}} {value}");
                assert!(lines(&text).contains(&&*expected), "{expected} in\n{text}");
            }
        }
    }

    #[test]
    fn every_method_has_a_series_for_every_code_from_the_start() {
        let text = render(&ScrapeValues::default());
        let of_watch = lines(&text)
            .into_iter()
            .filter(|line| line.starts_with("grpc_server_handled_total{"))
            .filter(|line| {
                line.contains("grpc_method=\"Watch\",grpc_service=\"etcdserverpb.Watch\"")
            })
            .count();
        assert_eq!(of_watch, 17);
        assert!(lines(&text).contains(
            &"grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Put\",\
              grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 1"
        ));
    }

    #[test]
    fn calls_are_counted_by_client_version() {
        let text = render(&ScrapeValues::default());
        let line = "etcd_server_client_requests_total{client_api_version=\"3.5\",type=\"unary\"} 1";
        assert!(lines(&text).contains(&line));
    }

    /// CVE-2023-47108: client-controlled labels caused unbounded memory growth.
    #[test]
    fn client_version_cardinality_is_bounded() {
        let (recorder, metrics) = Metrics::local();
        metrics::with_local_recorder(&recorder, || {
            let calls = Calls::new(false);
            for number in 0..1000 {
                let _ = calls.start("/etcdserverpb.KV/Put", Some(&number.to_string()));
            }
        });
        let text = metrics.render(&ScrapeValues::default());
        let series = text.matches("etcd_server_client_requests_total{").count();
        assert!(series < 300, "{series}");
    }

    #[test]
    fn an_overlong_client_version_counts_as_unknown() {
        let (recorder, metrics) = Metrics::local();
        metrics::with_local_recorder(&recorder, || {
            let version = "3".repeat(1000);
            let _ = Calls::new(false).start("/etcdserverpb.KV/Put", Some(&version));
        });
        let text = metrics.render(&ScrapeValues::default());
        let line =
            "etcd_server_client_requests_total{client_api_version=\"unknown\",type=\"unary\"} 1";
        assert!(lines(&text).contains(&line));
    }

    #[test]
    fn process_metrics_are_reported() {
        let text = render(&ScrapeValues::default());
        let memory = lines(&text)
            .into_iter()
            .find_map(|line| line.strip_prefix("process_resident_memory_bytes "))
            .unwrap();
        assert!(memory.parse::<f64>().unwrap() > 0.0);
    }
}
