//! The machine that a member starts on, which the simulation replaces.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use batond_base::config::Config;
use batond_base::tls::Tls;
use batond_replication::peer::{Accept, GrpcNet, PeerNet};
use batond_storage::wal::{Driver, Log, LogOptions, OpenError};
use batond_storage::{DataDir, StateError, StateStore};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::{BootError, peer_server};
use crate::api::transport::{Listener, bind};

pub(in crate::node) trait Host: Send + Sync {
    fn net(&self) -> Arc<dyn PeerNet>;
    /// Serves the peer URLs until the returned future is awaited.
    fn listen(&self, accept: Accept) -> Result<BoxFuture<'static, ()>, BootError>;
    /// Binds the peer URLs for the member's own server.
    fn bind_peers(&self) -> Result<Vec<Listener>, BootError>;
    fn random(&self) -> u64;
    /// Returns a number that survives a rename and a remount, but differs for a copy of the file.
    fn file_id(&self, path: &Path) -> u64;
    fn open_log(&self, dir: &DataDir, options: LogOptions) -> Result<Log, OpenError>;
    fn open_state(&self, data_dir: &Path) -> Result<Arc<dyn StateStore>, StateError>;
    fn has_threads(&self) -> bool;
}

pub(super) struct RealHost {
    config: Config,
    net: Arc<GrpcNet>,
    pub tls: Option<Arc<Tls>>,
    /// Peer listeners that the caller has already bound.
    bound: Mutex<Option<Vec<Listener>>>,
}

impl RealHost {
    /// Loads the peer certificates, whose handshakes run on `background`.
    pub fn new(
        config: &Config,
        bound: Option<Vec<Listener>>,
        background: &Handle,
    ) -> Result<Self, BootError> {
        let load = |settings| Tls::load_for_peers(settings, background.clone());
        let tls = config.peer_tls.as_ref().map(load).transpose();
        let tls = tls.map_err(BootError::Tls)?;
        let net = GrpcNet::new(config.election_timeout, tls.clone())
            .with_proxies(config.addresses.peer_proxies.clone());
        Ok(Self {
            config: config.clone(),
            net: Arc::new(net),
            tls,
            bound: Mutex::new(bound),
        })
    }
}

impl Host for RealHost {
    fn net(&self) -> Arc<dyn PeerNet> {
        self.net.clone()
    }

    fn listen(&self, accept: Accept) -> Result<BoxFuture<'static, ()>, BootError> {
        let server = peer_server::start_temporary(&self.config, self.tls.as_ref(), accept)?;
        Ok(server.stop().boxed())
    }

    fn bind_peers(&self) -> Result<Vec<Listener>, BootError> {
        if let Some(tls) = &self.tls {
            tls.make_certificate().map_err(BootError::Tls)?;
            tokio::spawn(Arc::clone(tls).watch());
        }
        match self.bound.lock().take() {
            Some(bound) => Ok(bound),
            None => bind(&self.config.addresses.listen_peers, false).map_err(BootError::Listen),
        }
    }

    #[allow(clippy::disallowed_methods, reason = "the real process, not simulated")]
    fn random(&self) -> u64 {
        rand::random()
    }

    fn file_id(&self, path: &Path) -> u64 {
        // Two fresh file systems assign the same inode numbers, and not every file system records a birth time.
        path.metadata().map_or(0, |file| {
            let born = file
                .created()
                .ok()
                .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
            file.ino() ^ born.map_or(0, |it| it.as_nanos() as u64)
        })
    }

    fn open_log(&self, dir: &DataDir, options: LogOptions) -> Result<Log, OpenError> {
        Log::open(dir.log_disk(), options, Driver::Thread)
    }

    fn open_state(&self, data_dir: &Path) -> Result<Arc<dyn StateStore>, StateError> {
        Ok(Arc::new(batond_storage::open_state(data_dir)?))
    }

    fn has_threads(&self) -> bool {
        true
    }
}
