//! Assembles a member, starts its components in order and stops them in reverse.
//!
//! Raft, the apply loop, peer traffic and the lessor's timer run on the core runtime, where the node is started. Only the WAL
//! writer, the state flusher and the application of heavy entries use other threads, and not even those in simulation.

mod divergence_alarm;
mod fence;
mod founding;
mod leadership;
mod lineage;
mod loading;
mod peer_handler;
mod publish;
pub mod recovery;
pub mod root_password;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use baton_proto::log::StoredMembership;
use baton_state_machine::{Effect, State, Table, ValueCacheLimits};
use batond_base::auth::{Auth, AuthOptions};
use batond_base::config::MetricNames;
use batond_base::core_thread::{self, pausable};
use batond_base::state_lock::StateLock;
use batond_storage::apply::activity::Activity;
use batond_storage::apply::apply_loop::{ApplyLoop, ApplyTimes, OnEffects};
use batond_storage::apply::apply_thread::ApplyThread;
use batond_storage::apply::lessor::{LeaseView, Lessor};
use batond_storage::apply::pending_proposals::PendingProposals;
use batond_storage::compaction_hashes::CompactionHashes;
use batond_storage::flusher::{self, Flusher};
use batond_storage::inheritance::Inheritance;
use batond_storage::state_hash::{self, StateHashes};
use batond_storage::wal::Log;
use batond_storage::watch::ring::RingLimits;
use batond_storage::watch::{History, Ring, WatchHub};
use batond_storage::{Ancestor, FAILED_DISK_HELP, STATE_HASH_KEY, StateStore};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::core::{Core, Identity};
use crate::peer::{PeerNet, Peers};
use crate::raft::{self, Raft, RaftOptions};
pub use fence::check_counters;
pub use founding::{Founding, founders};
pub use lineage::TWIN_HELP;
pub use peer_handler::{Acceptor, ClusterTokens, TOKEN_MISMATCH};
use recovery::Recovered;

/// How long a stopping member waits for in-flight proposals.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// How long shutdown waits for the state store to settle. Beyond that, replaying at the next start is faster.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Polling interval for in-flight proposals.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Number of consecutive empty polls after which the proposals count as drained.
const DRAIN_EMPTY_POLLS: u32 = 4;

/// etcd's error for a removed member. Scripts such as Bitnami's entry point search the server log for it.
pub const REMOVED_MEMBER_ERROR: &str = "the member has been permanently removed from the cluster";

/// Advice for the operator of a removed member.
pub const REMOVED_MEMBER_HELP: &str = "this member was removed from the cluster permanently. To rejoin, add this machine \
     as a new member with `batonctl member add NAME --peer-urls=URL`, and start it with an empty data directory. Keep the old \
     one until you know that the cluster has all writes";

/// A member's startup options.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// Ids and limits.
    pub identity: Identity,
    /// Name of this member.
    pub name: String,
    /// Advertised client URLs.
    pub client_urls: Vec<String>,
    /// This member's version, which it publishes to the cluster.
    pub version: String,
    /// The members and their peer URLs, as far as they are known before the log is read.
    pub members: BTreeMap<u64, Vec<String>>,
    /// Whether the member joined a running cluster, and so must not bootstrap its own.
    pub has_joined: bool,
    /// Whether Raft may start before the keys are loaded, which restores the quorum of the other members sooner.
    pub may_defer_keys: bool,
    /// Set if this member is creating a cluster under autopilot.
    pub founding: Option<Founding>,
    /// Reported to members that start without data.
    pub tokens: ClusterTokens,
    /// Changes that take longer to apply are logged.
    pub warning_apply_duration: Duration,
    /// Limits of the value cache.
    pub values: ValueCacheLimits,
    /// Raft timeouts and size limits.
    pub raft: RaftOptions,
    /// The names that may appear as labels of metrics.
    pub metric_names: MetricNames,
    /// Token and password settings.
    pub auth: AuthOptions,
    /// Where the state of a diverged member is saved before it is replaced. `None` in simulation.
    pub salvage_dir: Option<PathBuf>,
    /// The directory in which the member records that it must not start again.
    pub data_dir: Option<PathBuf>,
    /// Tells this process from a clone of its member.
    pub process_id: u64,
    /// The clusters that this member's data belonged to before, oldest first.
    pub ancestors: Vec<Ancestor>,
    /// Whether the data directory had no data before this start, under any identity.
    pub is_new: bool,
    /// The expected size and the observers of the cluster that this member was recovered from.
    pub inheritance: Option<Inheritance>,
}

/// A member's dependencies, which simulation replaces.
pub struct Parts {
    /// The WAL.
    pub log: Log,
    /// The applied state on disk.
    pub store: Arc<dyn StateStore>,
    /// The state, if it was already loaded from `store`.
    pub loaded: Option<io::Result<State>>,
    /// The peer network.
    pub net: Arc<dyn PeerNet>,
    /// Drives the flusher: a thread of its own, in simulation a task.
    pub drive: Box<dyn FnOnce(flusher::Work) + Send>,
    /// Runtime for work that would stall the core.
    pub background: Handle,
    /// Thread for applying heavy entries. `None` in simulation.
    pub apply_thread: Option<ApplyThread>,
    /// Called when the state store or Raft fails. Must terminate the process.
    pub fatal: Arc<dyn Fn(String) + Send + Sync>,
}

/// A running member.
pub struct Node {
    core: Core,
    lessor: Arc<Lessor>,
    auth: Arc<Auth>,
    observer: Arc<OnceLock<OnEffects>>,
    activity: Arc<Activity>,
    acceptor: Acceptor,
    /// Receives the error if the keys cannot be loaded.
    load_failure: oneshot::Receiver<io::Error>,
    tasks: Vec<JoinHandle<()>>,
}

impl Node {
    /// Starts a member and returns at once; [`serve_ready`](Self::serve_ready) tells when it can serve.
    ///
    /// # Errors
    /// If log and state contradict each other, or the state cannot be rebuilt.
    pub async fn start(options: NodeOptions, parts: Parts) -> io::Result<Self> {
        let Parts {
            log,
            store,
            loaded,
            net,
            drive,
            background,
            apply_thread,
            fatal,
        } = parts;
        let on_stale = lineage::on_stale(&options, Arc::clone(&fatal));
        let identity = options.identity.clone();
        let (me, seed) = (identity.member_id, options.raft.seed);
        let peers = Peers::new(
            net,
            identity.cluster_id,
            me,
            seed,
            identity.election_timeout,
        );
        for (id, urls) in &options.members {
            peers.set_urls(*id, urls.clone());
        }
        let recovered = recovery::recover(&options, &peers, &log, &store, loaded).await?;
        if recovered.membership.removed.contains(&me) {
            if identity.autopilot.is_none() {
                tracing::warn!(error = REMOVED_MEMBER_ERROR, "server error");
                return Err(io::Error::other(REMOVED_MEMBER_HELP));
            }
            // The process then restarts under a new identity.
            peers.forget(me);
        }
        *peers.lineage().lock() = lineage::recover(&options, &recovered, &log)?;
        learn_addresses(&peers, me, &recovered.membership);

        let has_keys = recovered.has_keys;
        let lessor = Arc::new(Lessor::new(identity.election_timeout));
        if recovered.state.leases_from(i64::MIN).next().is_some() {
            leadership::recall_announcements(&lessor, &log, recovered.applied)?;
        }
        let (compactor, compacted) = watch::channel(0_i64);
        let compaction_hashes = Arc::new(CompactionHashes::new(recovered.state.compact_revision()));
        let auth = Arc::new(Auth::new(&options.auth, &recovered.state));
        let observer = Arc::<OnceLock<OnEffects>>::default();
        let apply_loop = apply_loop(
            &options,
            recovered,
            &store,
            drive,
            apply_thread,
            &fatal,
            |state, members| {
                let effects = effects(
                    identity.clone(),
                    state,
                    members,
                    Arc::clone(&lessor),
                    peers.clone(),
                    (compactor, Arc::clone(&compaction_hashes)),
                    Arc::clone(&auth),
                );
                let observer = Arc::clone(&observer);
                Box::new(move |changed: &[Effect]| {
                    effects(changed);
                    if let Some(observer) = observer.get() {
                        observer(changed);
                    }
                })
            },
        )?;
        let activity = Arc::clone(&apply_loop.activity);
        let apply_loop = Arc::new(apply_loop);
        let (load_failed, load_failure) = oneshot::channel();
        let mut load_keys = None;
        if !has_keys {
            apply_loop.state.loaded().set_no_keys();
            let paused = core_thread::pause_readers().await;
            load_keys = Some(tokio::spawn(loading::keys(
                Arc::clone(&apply_loop),
                paused,
                load_failed,
            )));
        }
        let raft = Raft::start(
            me,
            options.raft,
            log,
            Arc::clone(&apply_loop),
            peers.clone(),
            Arc::clone(&fatal),
            on_stale,
        )
        .await?;
        let run_timers = raft.clone().run(peers.clone());
        let (core, leadership, run_rounds) = Core::new(
            identity,
            Arc::clone(&auth),
            &apply_loop,
            raft.clone(),
            peers.clone(),
            (compacted, compaction_hashes),
        );
        let read_store = background.spawn({
            let (core, fatal) = (core.clone(), Arc::clone(&fatal));
            let load_history = pausable(loading::history(core.clone(), background.clone()));
            async move {
                let error = tokio::select! {
                    biased;
                    error = core.digests().run(|worked| core.maintenance().yield_to_sessions(worked)) => error,
                    Err(error) = load_history => error,
                };
                // The next start must read the damaged rows, or it would not rebuild them.
                core.store().snapshot().discard_checkpoint();
                fatal(format!(
                    "the state store is damaged: {error}. Restart the member to rebuild it"
                ));
            }
        });
        let acceptor = Acceptor::new(
            core.clone(),
            Arc::clone(&lessor),
            options.tokens,
            options.data_dir,
            options.process_id,
            background,
            seed ^ 0xacce,
        );
        let watch_leadership = leadership::watch(
            core.clone(),
            Arc::clone(&lessor),
            Arc::clone(&activity),
            leadership,
            fatal,
        );
        let mut node = Self {
            tasks: vec![
                read_store,
                tokio::spawn(run_rounds),
                tokio::spawn(raft::seeded(seed ^ 0xc10c, run_timers)),
                tokio::spawn(watch_leadership),
                tokio::spawn(raft::seeded(seed ^ 0x4ea1, core.clone().monitor_health())),
                tokio::spawn(leadership::run_lessor(core.clone(), Arc::clone(&lessor))),
                tokio::spawn(core.clone().promote_new_members()),
                tokio::spawn(peers.maintain_offers(acceptor.clone().into_accept())),
            ],
            core,
            lessor,
            auth,
            observer,
            activity,
            acceptor,
            load_failure,
        };
        node.tasks.extend(load_keys);
        if let Some(settings) = options.identity.autopilot {
            let autopilot = node.core.clone().run_autopilot(settings);
            node.tasks.push(tokio::spawn(pausable(autopilot)));
        }
        if !options.has_joined {
            raft.initialize(options.members).await?;
        }
        Ok(node)
    }

    /// Returns the cluster handle that services use.
    pub fn core(&self) -> &Core {
        &self.core
    }

    /// Returns the member-local authentication state.
    pub fn auth(&self) -> &Arc<Auth> {
        &self.auth
    }

    /// Returns the lessor, which tracks lease deadlines on the leader.
    pub fn lessor(&self) -> &Arc<Lessor> {
        &self.lessor
    }

    /// Passes the effects of all entries that are applied from now on to `observer`.
    ///
    /// # Panics
    /// If the member already has an observer.
    pub fn observe(&self, observer: OnEffects) {
        assert!(self.observer.set(observer).is_ok(), "a second observer");
    }

    /// Returns what this member has observed of locks and job queues.
    pub fn activity(&self) -> &Arc<Activity> {
        &self.activity
    }

    /// Returns the acceptor for inbound peer streams.
    pub fn acceptor(&self) -> &Acceptor {
        &self.acceptor
    }

    /// Returns once the keys are loaded.
    ///
    /// # Errors
    /// They cannot be loaded. The member must then restart without [`may_defer_keys`](NodeOptions::may_defer_keys), to rebuild
    /// them.
    pub async fn keys_loaded(&mut self) -> io::Result<()> {
        tokio::select! {
            biased;
            () = self.core.loaded().until_keys() => Ok(()),
            Ok(error) = &mut self.load_failure => Err(error),
        }
    }

    /// Returns once a leader is known, everything applied before a restart is applied again, and this
    /// member has published its name and client URLs.
    pub async fn serve_ready(&self, options: &NodeOptions) {
        let core = &self.core;
        core.loaded().until_keys().await;
        core.raft().recovered().await;
        core.wait_until_voter(|node| node.joins).await;
        if let Some(data_dir) = &options.data_dir
            && let Err(reason) = Box::pin(fence::complete(core, data_dir)).await
        {
            core.fail(reason);
            return std::future::pending().await;
        }
        publish::publish(core, options).await;
        Box::pin(root_password::require(core, options.auth.password_cost)).await;
        Box::pin(core.keep_voters_in_upgrade(options.is_new)).await;
        core.until_voter_or_standby().await;
        if let Some(founding) = &options.founding {
            Box::pin(founding.complete(core)).await;
        }
        if let Some(inheritance) = &options.inheritance {
            Box::pin(core.inherit(inheritance)).await;
        }
        if !core.clock().is_of_majority() {
            core.probe_voters().await;
        }
        divergence_alarm::clear(core).await;
        self.activity.start(&options.metric_names);
        core.forget_startup_lag();
        core.update_quota();
        core.set_ready();
    }

    /// Transfers leadership if this member is the leader and has a successor.
    pub async fn hand_over(&self) {
        let limit = self.core.peers().net().round_trip_max() * 2 / 5;
        self.core.membership().hand_over(limit).await;
    }

    /// [Prepares the membership](Core::depart) for this member's exit. Returns whether it has left.
    pub async fn depart(&self) -> bool {
        let term = || self.core.membership().leadership().borrow().term;
        let before = term();
        let has_left = pausable(Box::pin(self.core.depart())).await;
        // A member that left may have transferred leadership to this one.
        if term() != before {
            self.hand_over().await;
        }
        has_left
    }

    /// Stops all components. A leader should [hand over](Self::hand_over) first, or the cluster has no leader until the
    /// followers detect its absence.
    pub async fn stop(self) {
        let core = &self.core;
        // The new leader will shortly resolve the proposals that clients are waiting for.
        let decided = async {
            // A call may be between two proposals, so one empty poll is not enough.
            let mut quiet_for = 0;
            while quiet_for < DRAIN_EMPTY_POLLS {
                tokio::time::sleep(DRAIN_POLL_INTERVAL).await;
                quiet_for = match core.proposals_pending() {
                    0 => quiet_for + 1,
                    _ => 0,
                };
            }
            // Read barriers complete in order, so this one drains all earlier reads.
            let _ = core.read_barrier().await;
        };
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, decided).await;
        core.end_proposals();
        core.raft().shutdown().await;
        // Flush the queued rows, so that a restart has little to replay.
        let _ = core.flusher().snapshot().await;
        let settled = core.flusher().settle();
        if !matches!(
            tokio::time::timeout(SETTLE_TIMEOUT, settled).await,
            Ok(Ok(()))
        ) {
            tracing::debug!(
                "the state store was not flushed in time: the next start will replay more of the Raft log"
            );
        }
        for task in self.tasks {
            task.abort();
        }
    }

    /// Stops all components immediately, as a crash would. Unsynced data may be lost.
    pub async fn kill(self) {
        for task in &self.tasks {
            task.abort();
        }
        self.core.end_proposals();
        self.core.raft().shutdown().await;
    }
}

/// Builds the apply loop, which resumes after the last entry in the recovered state.
fn apply_loop(
    options: &NodeOptions,
    recovered: Recovered,
    store: &Arc<dyn StateStore>,
    drive: Box<dyn FnOnce(flusher::Work) + Send>,
    thread: Option<ApplyThread>,
    fatal: &Arc<dyn Fn(String) + Send + Sync>,
    effects: impl FnOnce(Arc<StateLock>, Arc<Mutex<StoredMembership>>) -> OnEffects,
) -> io::Result<ApplyLoop> {
    let Recovered {
        state,
        applied,
        membership,
        ..
    } = recovered;
    let revision = state.revision();
    let hashes = StateHashes::new();
    if let Some(applied) = applied {
        let stored = state_hash::decode(store.get(Table::Meta, STATE_HASH_KEY)?, applied);
        let stored = stored.inspect_err(|error| {
            tracing::error!(
                %error,
                "this member has installed an inconsistent snapshot and may have diverged. A full comparison will decide \
                 once all members run this release"
            );
        });
        hashes.resume(stored.ok().flatten(), revision);
    }
    let lease_view = Arc::new(LeaseView::new(&state));
    let state = Arc::new(StateLock::new(state));
    let membership = Arc::new(Mutex::new(membership));
    let ring = Arc::new(Ring::new(revision, RingLimits::default()));
    let rows = Arc::clone(store);
    let read_row = move |key: &[u8]| rows.get(Table::Rev, key);
    let (written, fatal) = (Arc::clone(&ring), Arc::clone(fatal));
    let hooks = flusher::Hooks {
        written: Box::new(move |revision| written.flushed_to(revision)),
        failed: Box::new(move |error| {
            fatal(format!(
                "the state store failed: {error}. {FAILED_DISK_HELP}"
            ))
        }),
    };
    let (flusher, work) = Flusher::new(Arc::clone(store), hooks);
    drive(work);
    Ok(ApplyLoop {
        member_id: options.identity.member_id,
        effects: effects(Arc::clone(&state), Arc::clone(&membership)),
        state,
        lease_view,
        hub: WatchHub::new(Arc::clone(&ring), revision),
        history: Arc::new(History::new(ring, Box::new(read_row))),
        wakes: Arc::default(),
        activity: Arc::default(),
        removal: Arc::default(),
        waiters: Arc::new(PendingProposals::new(options.raft.seed << 24)),
        flusher,
        store: Arc::clone(store),
        hashes: Arc::new(hashes),
        digests: Arc::default(),
        salvage_dir: options.salvage_dir.clone(),
        diverged: watch::Sender::new(false),
        applied: watch::Sender::new(applied),
        membership,
        times: ApplyTimes::new().warn_above(options.warning_apply_duration),
        values: options.values,
        thread,
    })
}

/// Takes the peer URLs from an applied membership, unless it predates the member `me`. Such
/// history can list the hosts of the cluster that this one was forced from.
fn learn_addresses(peers: &Peers, me: u64, stored: &StoredMembership) {
    let own = stored
        .membership
        .iter()
        .filter(|it| it.nodes.contains_key(&me));
    for (id, node) in own.flat_map(|it| &it.nodes) {
        peers.set_urls(*id, node.peer_urls.clone());
    }
}

/// Returns the callback that dispatches the effects of applied entries to the components.
fn effects(
    identity: Identity,
    state: Arc<StateLock>,
    members: Arc<Mutex<StoredMembership>>,
    lessor: Arc<Lessor>,
    peers: Peers,
    (compactor, compaction_hashes): (watch::Sender<i64>, Arc<CompactionHashes>),
    auth: Arc<Auth>,
) -> OnEffects {
    Box::new(move |effects| {
        lessor.effects(effects);
        auth.effects(effects, &state);
        for effect in effects {
            match effect {
                Effect::Compacted { revision } => {
                    compaction_hashes.compacted(*revision, effects);
                    compactor.send_replace(*revision);
                }
                Effect::MembersChanged => {
                    let state = state.read_in_apply_loop();
                    lineage::update(&mut peers.lineage().lock(), &identity, &state);
                    drop(state);
                    learn_addresses(&peers, identity.member_id, &members.lock());
                    for id in &members.lock().removed {
                        peers.forget(*id);
                    }
                }
                _ => {}
            }
        }
    })
}
