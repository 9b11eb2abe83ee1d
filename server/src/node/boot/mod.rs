//! Member startup: checks the data directory's identity, opens the WAL and the state store, and binds the peer port.

mod autopilot;
mod discovery;
mod etcd_import;
mod first_start;
mod force_new_cluster;
mod join_listener;
mod peer_query;
mod peer_server;
mod registry;
mod upkeep;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use baton_state_machine::{State, Table, ValueCacheLimits};
use tokio::runtime::Handle;

use crate::api::http::Handler;
use crate::api::transport::{ConnectionLimiter, Listener, Server, bind};
use crate::apply::apply_thread::ApplyThread;
use crate::base::core_thread::pausable;
use crate::base::feature_level;
use crate::config::{self, Config};
use crate::core::Identity;
use crate::node::{ClusterTokens, Node, NodeOptions, Parts, recovery};
use crate::peer::GrpcNet;
use crate::raft::RaftOptions;
use crate::storage::autopilot_files::Marker;
use crate::storage::restore::{self, RestoreError};
use crate::storage::wal::{Driver, Log, LogOptions, OpenError};
use crate::storage::{
    self, DataDir, DataDirError, FAILED_DISK_HELP, FjallStore, LOST_MEMBER_HELP, LOST_STATE_HELP,
    StateError, StateStore,
};
use crate::telemetry::metrics::Calls;
use crate::tls::Tls;
pub(super) use autopilot::init;
use etcd_import::ImportError;
use first_start::Membership;
pub(super) use peer_server::start_probes;

/// Base request timeout, to which the time for an election is added.
const BASE_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Subdirectory of the data directory for diverged states.
const SALVAGE_DIR: &str = "diverged";

/// A startup failure. Each message includes the remedy.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// The configuration is inconsistent.
    #[error(transparent)]
    Config(#[from] config::ConfigError),
    /// The advertised peer URLs do not match `--initial-cluster`, which a DNS change may fix.
    #[error(transparent)]
    Advertised(config::ConfigError),
    /// The members of the cluster were not found.
    #[error("cluster discovery failed: {0}")]
    NotFound(String),
    /// The peer certificates, keys or revocation lists are unusable.
    #[error("peer TLS: {0}")]
    Tls(String),
    /// The data directory belongs to another member or is unusable.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// A backup staged in the data directory cannot be restored.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// etcd's data in the data directory cannot be imported.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// The WAL is damaged or missing.
    #[error("cannot open the Raft log in {path}: {source}")]
    Log {
        /// The WAL directory.
        path: String,
        /// The cause.
        source: OpenError,
    },
    /// The state store cannot be opened, for a reason other than damage.
    #[error("cannot open the state store: {0}")]
    State(#[source] StateError),
    /// The state store is damaged and cannot be rebuilt from the WAL or a peer.
    #[error(
        "{0}, and the Raft log cannot rebuild the state because its oldest entries were purged. Nothing was changed. {help}",
        help = LOST_STATE_HELP
    )]
    CannotRebuild(#[source] StateError),
    /// The data directory is lost, and the remaining WAL has been partly purged.
    #[error(
        "the data directory is missing, and the remaining Raft log cannot rebuild the state because its oldest entries were \
         purged. {help}",
        help = LOST_STATE_HELP
    )]
    LogWithoutState,
    /// The running cluster does not know this member.
    #[error(
        "cluster {cluster:x} has no member with the peer URLs {urls}: add it first, with `batonctl member add {name} \
         --peer-urls={urls}`"
    )]
    NotAdded {
        /// The cluster.
        cluster: u64,
        /// Name of this member.
        name: String,
        /// Its peer URLs.
        urls: String,
    },
    /// The data directory is empty, but peers know that this member has already served.
    #[error(
        "data directory {path} is empty, but member {member:x} has already served in this cluster. It may have lost votes and \
         acknowledged writes, so it must not rejoin under the same member ID. {help}",
        help = LOST_MEMBER_HELP
    )]
    DataLost {
        /// The data directory.
        path: String,
        /// This member.
        member: u64,
    },
    /// The peer port cannot be bound.
    #[error(transparent)]
    Listen(io::Error),
    /// The WAL and the state store are inconsistent, or the state could not be rebuilt.
    #[error("cannot start: {0}")]
    Start(#[source] io::Error),
}

impl BootError {
    /// Whether only a change to the configuration can fix this error.
    pub fn is_misconfiguration(&self) -> bool {
        matches!(
            self,
            Self::Config(_) | Self::Import(ImportError::NothingToMigrate(_))
        )
    }
}

/// A running member and the lock on its data directory.
pub struct Member {
    /// The member.
    pub node: Node,
    /// The options that the member was started with.
    pub options: NodeOptions,
    /// Already bound, so that peer connections queue up until they are served.
    peer_listeners: Vec<Listener>,
    peer_tls: Option<Arc<Tls>>,
    _data_dir: Arc<DataDir>,
}

impl Member {
    /// Starts accepting peer connections on the core runtime. The port also serves plain HTTP.
    ///
    /// # Errors
    /// A listener cannot be registered with the runtime.
    pub fn serve_peers(
        &mut self,
        http: Handler,
        calls: Calls,
        limiter: ConnectionLimiter,
    ) -> io::Result<Server> {
        let accept = self.node.acceptor().clone().into_accept();
        let listeners = std::mem::take(&mut self.peer_listeners);
        peer_server::start(
            listeners,
            accept,
            http,
            calls,
            limiter,
            self.peer_tls.clone(),
        )
    }

    /// Stops the member; see [`Node::stop`].
    pub async fn stop(self) {
        self.node.stop().await;
    }
}

/// Starts the member that `config` describes, on the core runtime.
///
/// Peer TLS handshakes and other work that would stall the core run on `background`. `fatal` is called on an unrecoverable
/// error and must terminate the process. The peer URLs are bound here, unless `peer_listeners` are given.
///
/// # Errors
/// See [`BootError`].
pub async fn start(
    config: &Config,
    peer_listeners: Option<Vec<Listener>>,
    background: &Handle,
    fatal: Arc<dyn Fn(String) + Send + Sync>,
) -> Result<Member, BootError> {
    autopilot::prepare(config)?;
    let (net, peer_tls) = peer_network(config, background)?;
    let wal_dir = config.wal_dir.as_deref();
    restore::import(&config.data_dir, wal_dir).await?;
    etcd_import::run(config, &net, peer_tls.as_ref()).await?;
    // Resolve before writing anything, so that a rejected start leaves no files behind.
    let first = match storage::read_identity(&config.data_dir)? {
        None => Some(first_start::resolve(config, &net, peer_tls.as_ref()).await?),
        Some(_) => None,
    };
    if config.first_start.migrates && first.as_ref().is_some_and(|it| !it.origin.has_joined) {
        return Err(ImportError::NothingToMigrate(config.data_dir.clone()).into());
    }
    let mut data_dir = DataDir::open(&config.data_dir)?;
    etcd_import::check_original(config, &data_dir)?;
    let found = data_dir.identity();
    match wal_dir {
        Some(wal_dir) if found.is_none() && config.force_new_cluster => {
            data_dir.adopt_log_dir(wal_dir)?;
        }
        Some(wal_dir) => data_dir.set_log_dir(wal_dir)?,
        None => {}
    }
    let Membership {
        identity,
        mut members,
        mut origin,
    } = match (found, first) {
        (None, Some(first)) => first,
        (None, None) => first_start::of_new_cluster(&config.bootstrap()?),
        (Some(identity), _) => Membership {
            identity,
            members: known_members(config, &data_dir, identity),
            origin: data_dir.origin(),
        },
    };
    let has_joined = origin.has_joined;
    let founding = autopilot::founding(config)?;
    if origin.token.is_none() {
        origin.token = config.first_start.proven_token(&members);
    }
    if let Some(tls) = &peer_tls {
        tls.make_certificate().map_err(BootError::Tls)?;
        tokio::spawn(Arc::clone(tls).watch());
    }
    // Bind only now, so that members that bootstrap together do not wait for each other's responses above.
    let listen = &config.addresses.listen_peers;
    let peer_listeners = match peer_listeners {
        Some(bound) => bound,
        None => bind(listen, false).map_err(BootError::Listen)?,
    };

    let on_fatal = Arc::clone(&fatal);
    let options = LogOptions {
        create: found.is_none(),
        on_fatal: Box::new(move |error| {
            on_fatal(format!("the Raft log failed: {error}. {FAILED_DISK_HELP}"))
        }),
        ..LogOptions::default()
    };
    // Load the state concurrently with the WAL, because both are slow when large.
    let load_failed = Marker::load_failed(&config.data_dir);
    let may_defer_keys = members.len() > 1 && !config.force_new_cluster && !load_failed.exists();
    let read = |_| {
        read_state(
            data_dir.path().to_owned(),
            config.values,
            may_defer_keys,
            background,
        )
    };
    let state = found.map(read);
    let log = Log::open(data_dir.log_disk(), options, Driver::Thread);
    let state = match state {
        Some(state) => Some(
            state
                .await
                .map_err(|e| BootError::Start(io::Error::other(e)))?,
        ),
        None => None,
    };
    let log = log.map_err(|source| BootError::Log {
        path: data_dir.path().join("member/log").display().to_string(),
        source,
    })?;
    if found.is_some() && !has_joined && founding.is_none() && log.state().last.is_none() {
        // The first start was interrupted before a cluster formed, so the flags still apply.
        let membership = first_start::of_new_cluster(&discovery::bootstrap(config).await?);
        data_dir.check(membership.identity)?;
        members = membership.members;
    }
    let can_rebuild = members.len() > 1 || log.state().purged.is_none();
    let state = state.unwrap_or_else(|| Ok((data_dir.open_state()?, None)));
    let (store, loaded) = quarantine_if_damaged(state, &data_dir, can_rebuild)?;
    let store = Arc::new(store);
    if found.is_none() && log.state().purged.is_some() {
        let (applied, _) =
            storage::read_position(|key| store.get(Table::Meta, key)).map_err(BootError::Start)?;
        applied.ok_or(BootError::LogWithoutState)?;
    }
    let starting = force_new_cluster::StartingMember {
        id: identity.member_id,
        members: &members,
        has_joined,
    };
    let forced = force_new_cluster::apply_once(config, &data_dir, &log, starting).await;
    if forced.map_err(BootError::Start)? {
        // Otherwise a member that has diverged would wait for the lost members' state.
        members.retain(|id, _| *id == identity.member_id);
    }
    if found.is_none() && !config.force_new_cluster {
        check_stored_membership(&*store, identity.member_id).map_err(BootError::Start)?;
    }
    // Claim the directory only after the WAL exists, so that a claimed directory without a WAL implies data loss.
    data_dir.claim_with(identity, origin.clone())?;
    Marker::create_cluster(&config.data_dir)
        .clear()
        .map_err(BootError::Start)?;

    #[allow(clippy::disallowed_methods)] // Draws the seed for all other randomness.
    let options = NodeOptions {
        has_joined,
        may_defer_keys,
        founding,
        tokens: ClusterTokens {
            bootstrap: origin.token,
            configured: config.first_start.token.clone(),
        },
        salvage_dir: Some(config.data_dir.join(SALVAGE_DIR)),
        twin_marker: Some(config.data_dir.join("member/twin")),
        ..self::options(config, identity, members, rand::random())
    };
    let parts = Parts {
        log,
        store,
        loaded,
        net: Arc::new(net),
        drive: {
            let fatal = Arc::clone(&fatal);
            Box::new(move |work| drive_flusher(work, &*fatal))
        },
        background: background.clone(),
        apply_thread: Some(ApplyThread::spawn(config.rpc_threads).map_err(BootError::Start)?),
        fatal,
    };
    let node = Node::start(options.clone(), parts)
        .await
        .map_err(BootError::Start)?;
    // Safe to remove: the member started, so its state is complete or the WAL completes it.
    if let Err(error) = data_dir.remove_quarantined_state() {
        tracing::warn!(%error, "cannot remove the damaged state store");
    }
    if let Err(error) = load_failed.clear() {
        tracing::warn!(%error, "cannot remove the record of a failed load");
    }
    let data_dir = Arc::new(data_dir);
    tokio::spawn(upkeep::save_members(
        Arc::clone(&data_dir),
        node.core().clone(),
    ));
    tokio::spawn(upkeep::count_saved_states(
        config.data_dir.join(SALVAGE_DIR),
        node.core().clone(),
    ));
    tokio::spawn(upkeep::persist_cluster_time(
        config.data_dir.join("member/cluster-time"),
        node.core().clone(),
    ));
    if let Some(settings) = &config.autopilot {
        let (size, core) = (settings.expected_size, node.core().clone());
        tokio::spawn(pausable(autopilot::finish_start(
            config.clone(),
            size,
            core,
        )));
    }
    Ok(Member {
        node,
        options,
        peer_listeners,
        peer_tls,
        _data_dir: data_dir,
    })
}

/// Loads the peer certificates, and returns them with the network that uses them.
fn peer_network(
    config: &Config,
    background: &Handle,
) -> Result<(GrpcNet, Option<Arc<Tls>>), BootError> {
    let load = |settings| Tls::load_for_peers(settings, background.clone());
    let tls = config.peer_tls.as_ref().map(load).transpose();
    let tls = tls.map_err(BootError::Tls)?;
    let net = GrpcNet::new(config.election_timeout, tls.clone())
        .with_proxies(config.addresses.peer_proxies.clone());
    Ok((net, tls))
}

/// Fails if the data directory lost its identity and the flags yield an ID that is not in the stored membership. Such a
/// member would wait for its peers forever.
fn check_stored_membership(store: &dyn StateStore, member: u64) -> io::Result<()> {
    let (_, stored) = storage::read_position(|key| store.get(Table::Meta, key))?;
    let nodes = stored.membership.unwrap_or_default().nodes;
    if nodes.is_empty() || nodes.contains_key(&member) {
        return Ok(());
    }
    let members = nodes
        .iter()
        .map(|(id, node)| format!("{id:x} at {}", node.peer_urls.join(",")));
    Err(io::Error::other(format!(
        "member/meta.json is missing, and the member ID derived from the flags, {member:x}, is not in the stored member list \
         ({}). Start the member with the --initial-cluster, --initial-advertise-peer-urls and --initial-cluster-token of its \
         first start, or restore the file from a copy. To recover a single-member cluster, start it once with \
         --force-new-cluster",
        members.collect::<Vec<_>>().join("; ")
    )))
}

/// Builds a member's options from its configuration and the members' peer URLs. All its randomness derives from `seed`.
pub fn options(
    config: &Config,
    identity: storage::Identity,
    members: BTreeMap<u64, Vec<String>>,
    seed: u64,
) -> NodeOptions {
    let urls = config.addresses.advertise_clients.iter();
    NodeOptions {
        identity: Identity {
            member_id: identity.member_id,
            cluster_id: identity.cluster_id,
            request_timeout: BASE_REQUEST_TIMEOUT + 2 * config.election_timeout,
            election_timeout: config.election_timeout,
            request_bytes_max: config.max_request_bytes,
            quota_bytes: config.quota_backend_bytes,
            member_rules: config.member_rules,
            autopilot: config.autopilot.clone(),
            leader_priority: config.autopilot.as_ref().map_or(0, |it| it.leader_priority),
        },
        name: config.name.clone(),
        client_urls: urls.map(|url| url.as_str().to_owned()).collect(),
        version: feature_level::published(config::ETCD_VERSION),
        may_defer_keys: members.len() > 1,
        members,
        has_joined: false,
        founding: None,
        tokens: ClusterTokens::default(),
        warning_apply_duration: config.warning_apply_duration,
        values: config.values,
        raft: RaftOptions {
            heartbeat_interval: config.heartbeat_interval,
            election_timeout: config.election_timeout,
            snapshot_count: config.snapshot_count,
            catchup_entries: config.snapshot_catchup_entries,
            retains_by_size: !config.is_snapshot_catchup_given,
            quota_bytes: config.quota_backend_bytes,
            seed,
        },
        metric_names: config.metric_names.clone(),
        auth: config.auth.clone(),
        salvage_dir: None,
        twin_marker: None,
    }
}

/// Returns the last known members, from which a lost state can be fetched. Falls back to the bootstrap flags if no member
/// list was saved.
fn known_members(
    config: &Config,
    data_dir: &DataDir,
    found: storage::Identity,
) -> BTreeMap<u64, Vec<String>> {
    match data_dir.members() {
        Ok(Some(members)) => return members,
        Ok(None) => {}
        Err(error) => tracing::warn!(%error, "cannot read the list of members"),
    }
    match config.bootstrap().as_ref().map(first_start::of_new_cluster) {
        // Compare only the member ID: a restored cluster's ID does not derive from the flags alone.
        Ok(membership) if membership.identity.member_id == found.member_id => membership.members,
        Ok(_) | Err(_) => BTreeMap::new(),
    }
}

/// The state store, and the state if it was already loaded.
type Opened = (FjallStore, Option<io::Result<State>>);

/// Opens the state store of a member that has run before, and loads it unless that is deferred.
#[allow(clippy::disallowed_methods, reason = "reading blocks")]
fn read_state(
    data_dir: PathBuf,
    values: ValueCacheLimits,
    may_defer_keys: bool,
    background: &Handle,
) -> tokio::task::JoinHandle<Result<Opened, StateError>> {
    let runtime = background.clone();
    background.spawn_blocking(move || {
        let store = storage::open_state(&data_dir)?;
        if recovery::defers_keys(may_defer_keys, &store) {
            return Ok((store, None));
        }
        let loaded = match storage::load::from_checkpoint(&*store.snapshot(), values) {
            Some(state) => Ok(state),
            None => runtime.block_on(recovery::load(&store, values)),
        };
        Ok((store, Some(loaded)))
    })
}

/// Quarantines a damaged state store if it can be rebuilt from the WAL or a peer. Otherwise leaves it untouched, because it
/// may be the last copy.
fn quarantine_if_damaged(
    opened: Result<Opened, StateError>,
    data_dir: &DataDir,
    can_rebuild: bool,
) -> Result<Opened, BootError> {
    match opened {
        Ok(opened) => Ok(opened),
        Err(error @ StateError::Damaged { .. }) if !can_rebuild => {
            Err(BootError::CannotRebuild(error))
        }
        Err(error @ StateError::Damaged { .. }) => {
            tracing::warn!(%error, "the state store is damaged; rebuilding it");
            data_dir.quarantine_state().map_err(BootError::Start)?;
            let store = data_dir.open_state().map_err(BootError::State)?;
            Ok((store, None))
        }
        Err(error) => Err(BootError::State(error)),
    }
}

/// Runs the flusher on a dedicated thread, because state store writes block.
#[allow(clippy::disallowed_methods, reason = "the real driver of the flusher")]
fn drive_flusher(work: crate::storage::flusher::Work, fatal: &(dyn Fn(String) + Send + Sync)) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let spawned = runtime.and_then(|runtime| {
        std::thread::Builder::new()
            .name("flush".into())
            .spawn(move || runtime.block_on(work.run()))
    });
    if let Err(error) = spawned {
        fatal(format!("cannot start the state flusher: {error}"));
    }
}
