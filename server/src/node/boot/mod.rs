//! Member startup: [decides](batond_startup) under which identity to start, opens the WAL and the
//! state store, and binds the peer port.

mod advice;
mod autopilot;
mod discovery;
mod disk;
mod etcd_import;
mod first_start;
mod floor;
mod force_new_cluster;
mod host;
mod init;
mod inquiry;
mod join_listener;
mod patrol;
mod peer_query;
mod peer_server;
mod registry;
mod responder;
mod survey;
mod upkeep;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use baton_state_machine::{State, Table, ValueCacheLimits};
use batond_base::config::{self, Config};
use batond_base::core_thread::pausable;
use batond_base::telemetry::metrics::Calls;
use batond_base::tls::Tls;
use batond_base::{blocking, feature_level};
use batond_replication::core::Identity;
use batond_replication::node::{ClusterTokens, Node, NodeOptions, Parts, recovery};
use batond_replication::raft::RaftOptions;
use batond_startup::{Disk, Position, Reason};
use batond_storage::apply::apply_thread::ApplyThread;
use batond_storage::autopilot_files::{Marker, has_retired_data, retire};
use batond_storage::restore::{self, RestoreError};
use batond_storage::volumes::Volumes;
use batond_storage::wal::{LogOptions, OpenError};
use batond_storage::{
    DataDir, DataDirError, FAILED_DISK_HELP, LOST_STATE_HELP, LOST_WAL_HELP, REPLACE_MEMBER_HELP,
    StateError, StateStore, inheritance,
};
use tokio::runtime::Handle;

use crate::api::http::Handler;
use crate::api::transport::{ConnectionLimiter, Listener, Server};
use etcd_import::ImportError;
use first_start::Membership;
pub(super) use host::Host;
use host::RealHost;
pub(super) use init::init_on;
use inquiry::Start;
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
        help = REPLACE_MEMBER_HELP
    )]
    DataLost {
        /// The data directory.
        path: String,
        /// This member.
        member: u64,
    },
    /// A start would endanger the cluster.
    #[error("{0}")]
    Refused(String),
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
/// error and must terminate the process. The peer URLs are bound here, unless `peer_listeners` are given. If the data
/// directory has no identity, `on_first_start` is called before anything waits for peers.
///
/// # Errors
/// See [`BootError`].
pub async fn start(
    config: &Config,
    peer_listeners: Option<Vec<Listener>>,
    background: &Handle,
    fatal: Arc<dyn Fn(String) + Send + Sync>,
    on_first_start: impl FnOnce(),
) -> Result<Member, BootError> {
    autopilot::check_peers(config)?;
    Volumes::of(&config.data_dir).drop_ballast();
    let host = Arc::new(RealHost::new(config, peer_listeners, background)?);
    if !matches!(batond_storage::read_identity(&config.data_dir), Ok(Some(_))) {
        on_first_start();
    }
    let peer_tls = host.tls.clone();
    let member = start_on(config, host, background, fatal).await?;
    Ok(Member { peer_tls, ..member })
}

/// Runs `batond init`.
///
/// # Errors
/// The peer certificates are unusable.
pub(super) async fn init(config: &Config) -> Result<(), BootError> {
    init_on(config, &RealHost::new(config, None, &Handle::current())?).await;
    Ok(())
}

/// Whether a member that has just failed joins under a new ID if it restarts.
pub(super) fn rejoins_after_failure(config: &Config) -> bool {
    config.autopilot.is_some() && Marker::stale(&config.data_dir).exists()
}

/// Locks the data directory, and waits until the member may start.
async fn open_data_dir(config: &Config, host: &dyn Host) -> Result<(DataDir, Start), BootError> {
    let path = &config.data_dir;
    let bootstraps = batond_storage::read_identity(path)?.is_none() && config.autopilot.is_none();
    let open = || -> Result<DataDir, BootError> {
        let data_dir = DataDir::open(path)?;
        etcd_import::check_original(config, &data_dir)?;
        match &config.wal_dir {
            Some(dir) if bootstraps && config.force_new_cluster => data_dir.adopt_log_dir(dir)?,
            Some(dir) => data_dir.set_log_dir(dir)?,
            None => {}
        }
        Ok(data_dir)
    };
    let check_migration =
        |new: &Membership| match config.first_start.migrates && !new.origin.has_joined {
            true => Err(ImportError::NothingToMigrate(path.clone())),
            false => Ok(()),
        };
    if bootstraps {
        // Resolve before writing anything, so that a rejected start leaves no files behind.
        let new = first_start::resolve(config, host).await?;
        check_migration(&new)?;
        return Ok((open()?, Start::New(new)));
    }
    // An unusable directory must fail before a join, or every restart would change the membership.
    let mut data_dir = open()?;
    let found = data_dir.identity();
    if found.is_none() && Marker::expected_size(path).exists() {
        return Err(DataDirError::IdentityMissing(path.clone()).into());
    }
    let members = found
        .map(|it| known_members(config, &data_dir, it))
        .unwrap_or_default();
    let forces = force_new_cluster::is_pending(config, &data_dir).map_err(BootError::Start)?;
    let new = match inquiry::resolve(config, host, &data_dir, members, forces).await? {
        Start::New(new) => new,
        start => return Ok((data_dir, start)),
    };
    check_migration(&new)?;
    if found.is_some() {
        let kept = retire(data_dir, config.wal_dir.is_some(), new.identity.cluster_id)
            .map_err(BootError::Start)?;
        tracing::warn!(
            old_data = %kept.display(),
            "this member joins the running cluster under a new ID, and has set aside its removed, stale, copied or restored data. \
             That data takes disk space until you delete it, which is safe once the member is ready and no write is missing"
        );
        data_dir = open()?;
    }
    // If this member crashes and is removed before it gets the log, only these peers can tell it.
    data_dir
        .save_members(&new.members)
        .map_err(BootError::Start)?;
    Ok((data_dir, Start::New(new)))
}

/// Like [`start`], on any host.
pub(super) async fn start_on(
    config: &Config,
    host: Arc<dyn Host>,
    background: &Handle,
    fatal: Arc<dyn Fn(String) + Send + Sync>,
) -> Result<Member, BootError> {
    restore::import(
        &config.data_dir,
        config.wal_dir.as_deref(),
        |dir| host.open_log(dir, LogOptions::default()),
        || host.open_state(&config.data_dir),
    )
    .await?;
    etcd_import::run(config, &*host).await?;
    let (mut data_dir, start) = open_data_dir(config, &*host).await?;
    let (first, floor) = match start {
        Start::WithData { floor } => (None, floor),
        Start::New(first) => (Some(first), None),
    };
    let found = data_dir.identity();
    let Membership {
        mut identity,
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
    let founding = autopilot::founding(config);
    if origin.token.is_none() {
        origin.token = config.first_start.proven_token(&members);
    }
    // Bind only now, so that members that bootstrap together do not wait for each other's responses above.
    let peer_listeners = host.bind_peers()?;

    // A simulation must not depend on the machine's disks.
    let volumes = match host.has_threads() {
        true => Volumes::of(&config.data_dir),
        false => Volumes::default(),
    };
    let volume_quota = volumes.quota_bytes();
    let on_fatal = Arc::clone(&fatal);
    let options = LogOptions {
        create: found.is_none(),
        on_fatal: Box::new(move |error| {
            let help = match error.kind() {
                io::ErrorKind::NotFound => LOST_WAL_HELP,
                _ => FAILED_DISK_HELP,
            };
            on_fatal(format!("the Raft log failed: {error}. {help}"))
        }),
        ..LogOptions::within(volume_quota)
    };
    // Load the state concurrently with the WAL, because both are slow when large.
    let load_failed = Marker::load_failed(&config.data_dir);
    let may_defer_keys = members.len() > 1 && !config.force_new_cluster && !load_failed.exists();
    let read = |_| {
        read_state(
            Arc::clone(&host),
            data_dir.path().to_owned(),
            config.values,
            may_defer_keys,
            background,
        )
    };
    let state = found.map(read);
    let log = host.open_log(&data_dir, options);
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
    let state = state.unwrap_or_else(|| Ok((host.open_state(data_dir.path())?, None)));
    let (store, mut loaded) = quarantine_if_damaged(state, &*host, &data_dir, can_rebuild)?;
    if found.is_none() && log.state().purged.is_some() {
        let (applied, _) = batond_storage::read_position(|key| store.get(Table::Meta, key))
            .map_err(BootError::Start)?;
        applied.ok_or(BootError::LogWithoutState)?;
    }
    let forces = force_new_cluster::is_pending(config, &data_dir).map_err(BootError::Start)?;
    let is_sole_copy = members.len() <= 1 && disk::classify(config, &*host, &[]) == Disk::Relocated;
    if forces || is_sole_copy {
        // Both append to the log before Raft starts. An unreadable state is rebuilt from that log.
        if loaded.is_none() {
            loaded = Some(recovery::load(&*store, config.values).await);
        }
        if let Some(Ok(state)) = &loaded {
            if forces {
                force_new_cluster::check(config, state).map_err(BootError::Refused)?;
            }
            let aligned = recovery::align_log_with(state, &*store, &log).await;
            aligned.map_err(BootError::Start)?;
        }
    }
    let starting = force_new_cluster::StartingMember {
        id: identity.member_id,
        spare_id: host.random().max(1),
        new_cluster_id: host.random().max(1),
        members: &members,
        has_joined,
    };
    let forced =
        force_new_cluster::apply_once(config, &mut data_dir, &*store, &log, starting).await;
    let forced = forced.map_err(BootError::Start)?;
    if let Some(id) = forced {
        identity.member_id = id;
        // Otherwise a member that has diverged would wait for the lost members' state.
        members.retain(|id, _| *id == identity.member_id);
    } else if Marker::stale(&config.data_dir).exists() {
        // The log is empty, so there was nothing to force.
        return Err(inquiry::refusal(config, Reason::Stale));
    } else if is_sole_copy {
        force_new_cluster::detach_sole_copy(config, &mut data_dir, &*store, &log, starting)
            .await
            .map_err(BootError::Start)?;
    }
    let identity = data_dir.identity().unwrap_or(identity);
    if found.is_none() && !config.force_new_cluster {
        check_stored_membership(&*store, identity.member_id).map_err(BootError::Start)?;
    }
    // Claim the directory only after the WAL exists, so that a claimed directory without a WAL implies data loss.
    data_dir.claim_with(identity, origin.clone())?;
    if let Some(floor) = floor {
        disk::mark_copied(config);
        let adopted = floor::adopt_term(&log, identity.member_id, floor).await;
        adopted.map_err(BootError::Start)?;
        let (config, host) = (config.clone(), Arc::clone(&host));
        tokio::spawn(floor::until_reached(config, host, log.downgrade(), floor));
    } else {
        disk::mark_own(config, &*host);
    }
    disk::settle(config).map_err(BootError::Start)?;

    let mut options = NodeOptions {
        has_joined,
        may_defer_keys,
        founding,
        tokens: ClusterTokens {
            bootstrap: origin.token,
            configured: config.first_start.token.clone(),
        },
        salvage_dir: Some(config.data_dir.join(SALVAGE_DIR)),
        data_dir: Some(config.data_dir.clone()),
        process_id: host.random(),
        ancestors: data_dir.origin().ancestors,
        is_new: found.is_none() && !has_retired_data(&config.data_dir),
        inheritance: inheritance::load(&config.data_dir, &config.advertised_peer_urls()),
        ..self::options(config, identity, members, host.random())
    };
    options.raft.floor = floor.unwrap_or_default();
    let quotas = [config.quota_backend_bytes, volume_quota];
    options.raft.quota_bytes = quotas.into_iter().flatten().min();
    options.identity.volumes = volumes;
    let apply_thread = host
        .has_threads()
        .then(|| ApplyThread::spawn(config.rpc_threads));
    let parts = Parts {
        log,
        store,
        loaded,
        net: host.net(),
        drive: if host.has_threads() {
            let fatal = Arc::clone(&fatal);
            Box::new(move |work| drive_flusher(work, &*fatal))
        } else {
            Box::new(|work| drop(tokio::spawn(work.run())))
        },
        background: background.clone(),
        apply_thread: apply_thread.transpose().map_err(BootError::Start)?,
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
    force_new_cluster::watch_config_file(config, &data_dir);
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
    tokio::spawn(patrol::run(
        config.clone(),
        host.net(),
        node.core().clone(),
        options.process_id,
        is_recovered(config, &data_dir, identity),
    ));
    tokio::spawn(upkeep::save_non_voters(
        Marker::non_voters(&config.data_dir),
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
        peer_tls: None,
        _data_dir: data_dir,
    })
}

/// Whether the data was forced or restored. A restored cluster's ID does not derive from the flags.
fn is_recovered(config: &Config, data_dir: &DataDir, found: batond_storage::Identity) -> bool {
    let (origin, flags) = (data_dir.origin(), config.bootstrap());
    let is_migrated = origin.etcd.is_some() && !origin.is_etcd_restore;
    let is_founder = flags.is_ok_and(|it| it.cluster_id == found.cluster_id);
    !origin.ancestors.is_empty() || !(origin.has_joined || is_migrated || is_founder)
}

/// Fails if the data directory lost its identity and the flags yield an ID that is not in the stored membership. Such a
/// member would wait for its peers forever.
fn check_stored_membership(store: &dyn StateStore, member: u64) -> io::Result<()> {
    let (_, stored) = batond_storage::read_position(|key| store.get(Table::Meta, key))?;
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
    identity: batond_storage::Identity,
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
            quota_flag_bytes: config.quota_backend_bytes,
            volumes: Volumes::default(),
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
            floor: Position::default(),
            seed,
        },
        metric_names: config.metric_names.clone(),
        auth: config.auth.clone(),
        salvage_dir: None,
        data_dir: None,
        process_id: 0,
        ancestors: Vec::new(),
        is_new: true,
        inheritance: None,
    }
}

/// Returns the last known members, from which a lost state can be fetched. Falls back to the bootstrap flags if no member
/// list was saved.
fn known_members(
    config: &Config,
    data_dir: &DataDir,
    found: batond_storage::Identity,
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
type Opened = (Arc<dyn StateStore>, Option<io::Result<State>>);

/// Opens the state store of a member that has run before, and loads it unless that is deferred.
fn read_state(
    host: Arc<dyn Host>,
    data_dir: PathBuf,
    values: ValueCacheLimits,
    may_defer_keys: bool,
    background: &Handle,
) -> tokio::task::JoinHandle<Result<Opened, StateError>> {
    let runtime = background.clone();
    blocking::spawn(background, move || {
        let store = host.open_state(&data_dir)?;
        if !host.has_threads() || recovery::defers_keys(may_defer_keys, &*store) {
            return Ok((store, None));
        }
        let loaded = match batond_storage::load::from_checkpoint(&*store.snapshot(), values) {
            Some(state) => Ok(state),
            None => runtime.block_on(recovery::load(&*store, values)),
        };
        Ok((store, Some(loaded)))
    })
}

/// Quarantines a damaged state store if it can be rebuilt from the WAL or a peer. Otherwise leaves it untouched, because it
/// may be the last copy.
fn quarantine_if_damaged(
    opened: Result<Opened, StateError>,
    host: &dyn Host,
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
            let store = host.open_state(data_dir.path()).map_err(BootError::State)?;
            Ok((store, None))
        }
        Err(error) => Err(BootError::State(error)),
    }
}

/// Runs the flusher on a dedicated thread, because state store writes block.
#[allow(clippy::disallowed_methods, reason = "the real driver of the flusher")]
fn drive_flusher(work: batond_storage::flusher::Work, fatal: &(dyn Fn(String) + Send + Sync)) {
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
