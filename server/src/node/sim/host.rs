//! A simulated host, whose member starts through [`boot`] from flags and a data directory, and the commands of its operator.

use std::error::Error;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use baton_proto::peer::Hello;
use baton_proto::peer::member_change::Kind;
use baton_snapshot::{Database, Restored};
use batond_base::config::{self, Action, Config};
use batond_base::core_thread::pausable;
use batond_replication::core::Core;
use batond_replication::node::Node;
use batond_replication::peer::{Accept, PeerNet, PeerStream};
use batond_storage::backup::Backup;
use batond_storage::wal::{Driver, Log, LogOptions, OpenError};
use batond_storage::{DataDir, StateError, StateStore};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tracing::dispatcher::DefaultGuard;

use super::member::{SEGMENT_BYTES, SYNC_US};
use super::server_log::ServerLog;
use super::{SimNet, Volumes};
use crate::api::transport::Listener;
use crate::node::boot::{self, BootError, Host};
use crate::node::process;

/// A machine of the [`SimNet`] that dials its peers by URL. Clones share the same host.
#[derive(Clone)]
pub struct SimHost {
    number: u64,
    net: SimNet,
    volumes: Arc<Volumes>,
    log: ServerLog,
    flags: Arc<Mutex<Vec<String>>>,
    /// The running member and its runtime.
    running: Arc<Mutex<Option<(Core, Handle)>>>,
    wal_hangs: Arc<AtomicBool>,
}

impl SimHost {
    /// Creates a host without data.
    pub fn new(number: u64, net: SimNet, volumes: Arc<Volumes>) -> Self {
        Self {
            number,
            net,
            volumes,
            log: ServerLog::new(),
            flags: Arc::default(),
            running: Arc::default(),
            wal_hangs: Arc::default(),
        }
    }

    /// Returns the peer URL of host `number`.
    pub fn peer_url(number: u64) -> String {
        format!("http://10.0.0.{number}:2380")
    }

    fn number_in(url: &str) -> Option<u64> {
        let number = url.strip_prefix("http://10.0.0.")?.strip_suffix(":2380")?;
        number.parse().ok()
    }

    /// Returns the path of the data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.volumes.path(&format!("m{}", self.number))
    }

    /// Sets the flags of the next start, apart from the peer URLs and the data directory.
    pub fn configure(&self, mut flags: Vec<String>) {
        let url = Self::peer_url(self.number);
        flags.extend([
            format!("--listen-peer-urls={url}"),
            format!("--initial-advertise-peer-urls={url}"),
            format!("--data-dir={}", self.data_dir().display()),
        ]);
        *self.flags.lock() = flags;
    }

    fn config(&self) -> Config {
        match config::load(&self.flags.lock(), &[]).expect("valid flags") {
            Action::Serve(config) => *config,
            _ => panic!("the flags do not start a member"),
        }
    }

    /// Directs this thread's messages to the host's server log until the guard is dropped.
    pub fn capture_log(&self) -> DefaultGuard {
        self.log.capture()
    }

    /// Returns the new lines of the server log, with relative paths.
    pub fn read_log(&self) -> Vec<String> {
        let root = || self.volumes.path("").display().to_string();
        let relative = |line: &str| line.trim().replace(&root(), "");
        self.log.take().lines().map(relative).collect()
    }

    /// Returns the member, if it has started Raft.
    pub fn core(&self) -> Option<Core> {
        self.running.lock().as_ref().map(|(core, _)| core.clone())
    }

    /// Forgets the member, whose process has ended.
    pub fn reap(&self) {
        self.running.lock().take();
        self.wal_hangs.store(false, Ordering::Relaxed);
    }

    /// Blocks the WAL's next sync until the process ends. The state store keeps working.
    pub fn hang_wal(&self) {
        self.wal_hangs.store(true, Ordering::Relaxed);
    }

    /// Runs `batond` until it exits, after which the caller must drop the runtime. Calls `serve` once the member is ready.
    pub async fn run(&self, stop_requested: watch::Receiver<bool>, serve: impl FnOnce(&Node)) {
        self.net.join(self.number);
        let (fail, mut failed) = watch::channel(false);
        let host = self.clone();
        let fatal = Arc::new(move |error: String| {
            tracing::error!("{error}");
            host.net.leave(host.number);
            fail.send_replace(true);
        });
        tokio::select! {
            biased;
            _ = failed.changed() => {}
            result = self.run_member(stop_requested, serve, fatal.clone()) => {
                result.unwrap_or_else(|error| fatal(error.to_string()));
            }
        }
    }

    async fn run_member(
        &self,
        mut stop_requested: watch::Receiver<bool>,
        serve: impl FnOnce(&Node),
        fatal: Arc<dyn Fn(String) + Send + Sync>,
    ) -> Result<(), BootError> {
        let (config, runtime) = (self.config(), Handle::current());
        let member = tokio::select! {
            biased;
            _ = stop_requested.changed() => return Ok(()),
            started = Box::pin(boot::start_on(&config, Arc::new(self.clone()), &runtime, fatal)) => started?,
        };
        let core = member.node.core().clone();
        *self.running.lock() = Some((core.clone(), runtime));
        self.accept(member.node.acceptor().clone().into_accept());
        let serving = async {
            member.node.serve_ready(&member.options).await;
            serve(&member.node);
            std::future::pending().await
        };
        let mut differs = core.health().divergence();
        tokio::select! {
            biased;
            _ = process::end(&config, &core, &mut stop_requested, &mut differs) => {}
            () = serving => {}
        }
        if core.is_ready() && *stop_requested.borrow() {
            pausable(async { core.membership().announce_stop() }).await;
        }
        member.node.hand_over().await;
        if member.node.depart().await {
            process::mark_removed(&config);
        }
        member.stop().await;
        Ok(())
    }

    /// Serves the peer port. The network calls `accept` from outside the process.
    fn accept(&self, accept: Accept) {
        let (log, runtime) = (self.log.clone(), Handle::current());
        let accept: Accept = Arc::new(move |hello, stream| {
            let _context = (log.capture(), runtime.enter());
            accept(hello, stream)
        });
        self.net.serve(self.number, accept);
    }

    /// Runs `batond init` with the member's flags.
    pub async fn init(self) {
        boot::init_on(&self.config(), &self).await;
    }

    /// Requests a membership change like `batonctl`, but does not wait for the result.
    pub fn change_members(&self, change: Kind) {
        if let Some((core, runtime)) = self.running.lock().clone() {
            runtime.spawn(async move { core.membership().change(change).await });
        }
    }

    /// Returns the term and index of the stopped member's last entry, like `batond inspect`.
    pub fn last_entry(&self) -> Result<Option<(u64, u64)>, Box<dyn Error + Send + Sync>> {
        let log = self.open_log(&DataDir::open(self.data_dir())?, LogOptions::default())?;
        Ok(log.state().last.map(|id| (id.term, id.index)))
    }

    /// Saves a backup like `batonctl snapshot save`.
    pub async fn save_backup(&self, file: &Path) -> io::Result<()> {
        let core = self.core().ok_or(io::ErrorKind::ConnectionRefused)?;
        let (view, size) = core.maintenance().state_view().await?;
        Backup::new(view, size, &|| Ok(()))?.write_file(&mut File::create(file)?)
    }

    /// Stages a backup in the empty data directory, like `batonctl snapshot restore` without `--initial-cluster`.
    pub fn restore(&self, file: &Path) -> Result<(), Box<dyn Error + Send + Sync>> {
        let config = self.config();
        let restored = Restored {
            initial_cluster: format!("{}={}", config.name, Self::peer_url(self.number)),
            name: config.name,
            initial_cluster_token: config.first_start.token,
            bump_revision: 0,
            digest: String::new(),
        };
        let backup = Database::open(file)?;
        restored.put(&backup, true, &config.data_dir, None, &mut drop)?;
        Ok(())
    }
}

impl PeerNet for SimHost {
    fn open(&self, urls: Vec<String>, hello: Hello) -> BoxFuture<'static, io::Result<PeerStream>> {
        // No host has the number 0.
        let to = urls.iter().find_map(|url| Self::number_in(url));
        self.net.dial((self.number, to.unwrap_or(0)), hello)
    }

    fn round_trip_max(&self) -> Duration {
        self.net.round_trip_max()
    }
}

impl Host for SimHost {
    fn net(&self) -> Arc<dyn PeerNet> {
        Arc::new(self.clone())
    }

    fn listen(&self, accept: Accept) -> Result<BoxFuture<'static, ()>, BootError> {
        self.accept(accept);
        let host = self.clone();
        let close = async move {
            host.net.leave(host.number);
            host.net.join(host.number);
        };
        Ok(close.boxed())
    }

    fn bind_peers(&self) -> Result<Vec<Listener>, BootError> {
        Ok(Vec::new())
    }

    fn random(&self) -> u64 {
        self.net.draw(1..u64::MAX)
    }

    fn file_id(&self, path: &Path) -> u64 {
        self.volumes.file_id(path).unwrap_or(0)
    }

    fn open_log(&self, dir: &DataDir, mut options: LogOptions) -> Result<Log, OpenError> {
        options.segment_bytes = SEGMENT_BYTES;
        let (net, hangs) = (self.net.clone(), Arc::clone(&self.wal_hangs));
        let sync = Box::new(move || match hangs.load(Ordering::Relaxed) {
            true => std::future::pending().boxed(),
            false => tokio::time::sleep(Duration::from_micros(net.draw(SYNC_US))).boxed(),
        });
        Log::open(dir.log_disk(), options, Driver::Task { sync })
    }

    fn open_state(&self, data_dir: &Path) -> Result<Arc<dyn StateStore>, StateError> {
        let store = self.volumes.store(&data_dir.join("member"));
        Ok(Arc::new(store.expect("a writable temporary directory")))
    }

    fn has_threads(&self) -> bool {
        false
    }
}
