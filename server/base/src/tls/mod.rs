//! TLS for client and peer connections, with hot reload.
//!
//! Each new connection uses the current configuration, which is rebuilt and swapped when the files change. If a changed file is
//! unusable, its previous contents remain in use.

#[cfg(test)]
mod expiry_tests;
mod files;
#[cfg(test)]
mod fixtures;
mod handshake;
mod loader;
mod peer_address;
mod policy;
mod self_signed;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use baton_trust::Certificate;
use parking_lot::{Mutex, RwLock};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;
use tokio::time::Instant;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

use crate::config::{self, KeyPair};
use files::FileId;
use handshake::RejectionLogLimit;
pub use handshake::explain;
use loader::LoadedConfig;

/// Interval between checks for changed files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// Time of the last expiry warning for each file. Global, because client and peer TLS may share a file.
static WARNED: Mutex<BTreeMap<PathBuf, Instant>> = Mutex::new(BTreeMap::new());

fn should_warn_about(file: &Path) -> bool {
    let mut warned = WARNED.lock();
    let now = Instant::now();
    let last = warned.get(file);
    let may_warn = last.is_none_or(|last| now - *last >= WARNING_INTERVAL);
    if may_warn {
        warned.insert(file.to_owned(), now);
    }
    may_warn
}

/// Reloadable TLS state for either client or peer connections.
#[derive(Debug)]
pub struct Tls {
    settings: config::Tls,
    loaded: RwLock<Arc<LoadedConfig>>,
    last_check: Mutex<LastCheck>,
    refusals: Mutex<RejectionLogLimit>,
    /// The runtime for handshakes. `None` runs them on the connection's runtime.
    handshakes: Option<Handle>,
}

/// The result of the last check for changed files.
#[derive(Debug)]
struct LastCheck {
    files: Vec<FileId>,
    /// Whether all files loaded successfully.
    is_usable: bool,
}

impl Tls {
    /// Loads the TLS files.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub fn load(settings: &config::Tls) -> Result<Arc<Self>, String> {
        Self::load_with(settings, None)
    }

    /// Like [`Tls::load`], but runs handshakes on `handshakes`, so that they do not stall the connections' runtime.
    ///
    /// # Errors
    /// As for [`Tls::load`].
    pub fn load_for_peers(settings: &config::Tls, handshakes: Handle) -> Result<Arc<Self>, String> {
        Self::load_with(settings, Some(handshakes))
    }

    fn load_with(settings: &config::Tls, handshakes: Option<Handle>) -> Result<Arc<Self>, String> {
        // Take the fingerprints first, so that the next check detects a change made during loading.
        let files = files::identify(settings);
        let is_there = |pair: &&KeyPair| settings.self_signed.is_none() || pair.exists();
        let identity = settings.identity.as_ref().filter(is_there);
        let loaded = Arc::new(LoadedConfig::read(settings, identity, None)?);
        Ok(Arc::new(Self {
            settings: settings.clone(),
            loaded: RwLock::new(loaded),
            last_check: Mutex::new(LastCheck {
                files,
                is_usable: true,
            }),
            refusals: Mutex::default(),
            handshakes,
        }))
    }

    /// Generates the self-signed certificate if one is configured and missing. The data directory must exist.
    ///
    /// # Errors
    /// The certificate cannot be generated, written or loaded.
    pub fn make_certificate(&self) -> Result<(), String> {
        let (Some(wanted), Some(pair)) = (&self.settings.self_signed, &self.settings.identity)
        else {
            return Ok(());
        };
        if !pair.exists() {
            self_signed::make(pair, wanted)?;
        }
        *self.loaded.write() = Arc::new(self.read()?);
        Ok(())
    }

    /// Polls the files and reloads them when they change.
    pub async fn watch(self: Arc<Self>) -> Infallible {
        let mut tick = tokio::time::interval(CHECK_INTERVAL);
        loop {
            tick.tick().await;
            let tls = Arc::clone(&self);
            // File system calls may block.
            #[allow(
                clippy::disallowed_methods,
                reason = "there are no files in simulation"
            )]
            let last_check = tokio::task::spawn_blocking(move || tls.check_files());
            let _ = last_check.await;
        }
    }

    /// Reloads the files if they changed or a CA expired or became valid, and reports how long the certificates remain valid.
    fn check_files(&self) {
        let endpoint = self.settings.endpoint;
        let mut last_check = self.last_check.lock();
        let files = files::identify(&self.settings);
        let has_changed = last_check.files != files;
        let stale_at = self.loaded().stale_at;
        if has_changed || stale_at.is_some_and(|at| at <= UnixTime::now()) {
            last_check.files = files;
            let refusals = match self.read() {
                Ok(loaded) => {
                    let refusals = loaded.refusals.clone();
                    *self.loaded.write() = Arc::new(loaded);
                    refusals
                }
                Err(error) => vec![error],
            };
            last_check.is_usable = refusals.is_empty();
            if has_changed && last_check.is_usable {
                tracing::info!(endpoint, "reloaded changed TLS files");
            }
            for error in refusals {
                tracing::warn!(
                    endpoint,
                    error,
                    "cannot reload a changed TLS file: the previous one stays in use"
                );
            }
        }
        let is_unusable = f64::from(u8::from(!last_check.is_usable));
        metrics::gauge!("baton_tls_files_unusable", "endpoint" => endpoint).set(is_unusable);
        for (path, validity) in &self.loaded().validities {
            let file = path.display().to_string();
            let days = validity.days_left();
            if validity.expires_soon() && should_warn_about(path) {
                tracing::warn!(
                    file,
                    days,
                    "a certificate expires soon, or has expired: renew it"
                );
            }
            metrics::gauge!("baton_certificate_days_left", "file" => file).set(days);
        }
    }

    fn read(&self) -> Result<LoadedConfig, String> {
        let before = self.loaded();
        LoadedConfig::read(
            &self.settings,
            self.settings.identity.as_ref(),
            Some(&before),
        )
    }

    fn loaded(&self) -> Arc<LoadedConfig> {
        Arc::clone(&self.loaded.read())
    }

    /// `client` or `peer`.
    pub fn endpoint(&self) -> &'static str {
        self.settings.endpoint
    }

    /// Returns the number of suppressed rejection logs, or `None` if the next one must be suppressed too.
    pub fn may_log_rejection(&self) -> Option<u64> {
        self.refusals.lock().admit()
    }

    /// Performs the server handshake with a client at `address`. Also returns the common name of the client's certificate if
    /// client certificate authentication is enabled.
    ///
    /// # Errors
    /// The client does not speak TLS or is rejected.
    pub async fn accept<S>(
        &self,
        stream: S,
        address: Option<IpAddr>,
    ) -> io::Result<(server::TlsStream<S>, Option<String>)>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let server = self.loaded().server.clone();
        let server =
            server.ok_or_else(|| io::Error::other("no TLS server certificate is configured"))?;
        let accepting = TlsAcceptor::from(server).accept(stream);
        let stream = handshake::make(self.handshakes.as_ref(), accepting).await?;
        let Some([own, ..]) = stream.get_ref().1.peer_certificates() else {
            return Ok((stream, None));
        };
        let name = valid_common_name(own).map_err(refused)?;
        if let (true, Some(address)) = (self.settings.checks_address, address) {
            peer_address::check(own, address).await.map_err(refused)?;
        }
        Ok((stream, self.settings.identifies_clients.then_some(name)))
    }

    /// Performs the client handshake with the peer at `host`.
    ///
    /// # Errors
    /// Either side rejects the other's certificate.
    pub async fn connect<S>(&self, stream: S, host: &str) -> io::Result<client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let client = self.loaded().client.clone();
        let client = client.ok_or_else(|| {
            io::Error::other("no trusted CA is configured for outgoing TLS connections")
        })?;
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connecting = TlsConnector::from(client).connect(name, stream);
        handshake::make(self.handshakes.as_ref(), connecting).await
    }
}

/// Returns a certificate's common name. Rechecks the validity period, because a resumed session skips verification and may
/// outlive the certificate.
fn valid_common_name(certificate: &CertificateDer<'_>) -> Result<String, String> {
    if !files::parse(certificate)?.validity().is_valid() {
        return Err("the certificate has expired or is not yet valid".to_owned());
    }
    let certificate = Certificate::parse(certificate).map_err(|error| error.to_string())?;
    Ok(certificate.common_name())
}

fn refused(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}
