//! Builds the rustls server and client configurations from the TLS files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use baton_trust::{Anyone, Authorities, Trusted, describe, pem};
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::rustls::{ClientConfig, ServerConfig, SupportedCipherSuite};

use super::files::{self, Revoked, Validity};
use super::policy::CertificatePolicy;
use crate::config::{self, Dialing, KeyPair};

/// The rustls configurations built from one version of the files.
#[derive(Debug)]
pub(super) struct LoadedConfig {
    /// `None` if no listener uses TLS, or the self-signed certificate has not been generated yet.
    pub(super) server: Option<Arc<ServerConfig>>,
    /// Configuration for outgoing peer connections.
    pub(super) client: Option<Arc<ClientConfig>>,
    /// Validity period of each certificate file.
    pub(super) validities: BTreeMap<PathBuf, Validity>,
    /// Errors of the files whose previous contents remain in use.
    pub(super) refusals: Vec<String>,
    /// When a CA next expires or becomes valid. Resumed sessions skip verification, so they must not outlive this time.
    pub(super) stale_at: Option<UnixTime>,
    parts: ParsedFiles,
}

/// The parsed contents of each file. Files reload independently, so that a new revocation takes effect even while a certificate
/// file is broken.
#[derive(Clone, Debug, Default)]
struct ParsedFiles {
    /// The listeners' certificate.
    server: Option<Credential>,
    /// The certificate for dialing peers.
    client: Option<Credential>,
    authorities: Option<(Authorities, Option<Validity>)>,
    revoked: Option<Arc<Revoked>>,
}

/// A certificate with its key.
type Credential = (Arc<SingleCertAndKey>, Option<Validity>);

impl LoadedConfig {
    /// Loads the files, falling back to `before` for each unusable one. `identity` is the listeners' certificate.
    ///
    /// # Errors
    /// A file is unusable and has no previous contents.
    pub(super) fn read(
        settings: &config::Tls,
        identity: Option<&KeyPair>,
        before: Option<&Self>,
    ) -> Result<Self, String> {
        let mut reader = Loader {
            settings,
            provider: Arc::new(provider(settings)),
            before: before
                .map(|before| before.parts.clone())
                .unwrap_or_default(),
            parts: ParsedFiles::default(),
            validities: BTreeMap::new(),
            refusals: Vec::new(),
            stale_at: None,
        };
        if let Some(path) = &settings.revocations {
            let revoked = Revoked::read(path).map(Arc::new);
            let before = reader.before.revoked.take();
            reader.parts.revoked = Some(reader.or_previous(revoked, before)?);
        }
        Ok(Self {
            server: identity.map(|pair| reader.server(pair)).transpose()?,
            client: match &settings.dialing {
                Some(dialing) => Some(reader.client(dialing)?),
                None => None,
            },
            validities: reader.validities,
            refusals: reader.refusals,
            stale_at: reader.stale_at,
            parts: reader.parts,
        })
    }
}

fn provider(settings: &config::Tls) -> CryptoProvider {
    let mut provider = baton_trust::provider();
    let wanted = &settings.cipher_suites;
    if !wanted.is_empty() {
        // As in Go, TLS 1.3 suites are always enabled.
        provider.cipher_suites.retain(|suite| {
            matches!(suite, SupportedCipherSuite::Tls13(_)) || wanted.contains(&suite.suite())
        });
    }
    provider
}

struct Loader<'a> {
    settings: &'a config::Tls,
    provider: Arc<CryptoProvider>,
    before: ParsedFiles,
    parts: ParsedFiles,
    validities: BTreeMap<PathBuf, Validity>,
    refusals: Vec<String>,
    stale_at: Option<UnixTime>,
}

impl Loader<'_> {
    fn or_previous<T>(&mut self, now: Result<T, String>, before: Option<T>) -> Result<T, String> {
        match (now, before) {
            (Err(why), Some(before)) => {
                // Listeners and outgoing peer connections may share a file, so report each error once.
                if !self.refusals.contains(&why) {
                    self.refusals.push(why);
                }
                Ok(before)
            }
            (now, _) => now,
        }
    }

    fn policy(&self) -> CertificatePolicy {
        CertificatePolicy {
            allowed: self.settings.allowed.clone(),
            revoked: self.parts.revoked.clone().unwrap_or_default(),
        }
    }

    fn server(&mut self, pair: &KeyPair) -> Result<Arc<ServerConfig>, String> {
        let builder = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(self.settings.versions)
            .map_err(|error| error.to_string())?;
        let builder = if self.settings.requests_client_certificates() {
            let roots = self.authorities()?;
            if roots.is_empty() {
                return Err(
                    "certificates are required, but no trusted CA file is set and the system trust store is empty"
                        .to_owned(),
                );
            }
            let verifier = Trusted::clients(roots, Arc::clone(&self.provider));
            builder.with_client_cert_verifier(verifier.map_err(|error| error.to_string())?)
        } else {
            builder.with_no_client_auth()
        };
        let credential = self.load_credential(pair);
        let before = self.before.server.take();
        let (credential, validity) = self.or_previous(credential, before)?;
        self.record_validity(&pair.certificate, validity);
        self.parts.server = Some((Arc::clone(&credential), validity));
        let mut config = builder.with_cert_resolver(credential);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // Each load gets a new ticket key, so sessions cannot be resumed across a reload.
        config.ticketer = ring::Ticketer::new().map_err(|error| error.to_string())?;
        Ok(Arc::new(config))
    }

    fn client(&mut self, dialing: &Dialing) -> Result<Arc<ClientConfig>, String> {
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(self.settings.versions)
            .map_err(|error| error.to_string())?;
        let provider = Arc::clone(&self.provider);
        let verifier: Arc<dyn ServerCertVerifier> = if dialing.trusts_anyone {
            Arc::new(Anyone(provider))
        } else {
            let trusted = Trusted::servers(self.authorities()?, provider);
            trusted.map_err(|error| error.to_string())?
        };
        let builder = builder
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match &dialing.identity {
            Some(pair) => {
                let credential = self.load_credential(pair);
                let before = self.before.client.take();
                let (credential, validity) = self.or_previous(credential, before)?;
                self.record_validity(&pair.certificate, validity);
                self.parts.client = Some((Arc::clone(&credential), validity));
                builder.with_client_cert_resolver(credential)
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Arc::new(config))
    }

    /// Loads a certificate chain and its key. The chain's validity is that of the certificate that expires first.
    fn load_credential(&self, pair: &KeyPair) -> Result<Credential, String> {
        let (chain, validities) = files::certificates(&pair.certificate, pem::chain)?;
        let credential = baton_trust::shown(chain, files::key(&pair.key)?, &self.provider);
        let credential = credential.map_err(|error| {
            let (certificate, key) = (pair.certificate.display(), pair.key.display());
            format!("cannot use {certificate} with {key}: {}", describe(&error))
        })?;
        Ok((credential, validities.into_iter().min_by_key(|it| it.end)))
    }

    fn record_validity(&mut self, file: &Path, validity: Option<Validity>) {
        let validity = validity.map(|it| (file.to_owned(), it));
        self.validities.extend(validity);
    }

    fn authorities(&mut self) -> Result<Authorities, String> {
        let policy = self.policy();
        let authorities = self.trusted()?;
        let next_change = || authorities.next_change(UnixTime::now());
        self.stale_at = self.stale_at.or_else(next_change);
        Ok(authorities.only(move |own, others| policy.check(own, others)))
    }

    fn trusted(&mut self) -> Result<Authorities, String> {
        let Some(path) = &self.settings.authorities else {
            let found = rustls_native_certs::load_native_certs();
            return Ok(Authorities::of_the_system(found.certs));
        };
        let (authorities, validity) = match self.parts.authorities.clone() {
            Some(known) => known,
            None => {
                let before = self.before.authorities.take();
                self.or_previous(authorities_in(path), before)?
            }
        };
        self.record_validity(path, validity);
        self.parts.authorities = Some((authorities.clone(), validity));
        Ok(authorities)
    }
}

/// Loads a CA bundle. Its validity is that of the CA that expires last, since the others are left over from a rotation.
fn authorities_in(path: &Path) -> Result<(Authorities, Option<Validity>), String> {
    let (certificates, validities) = files::certificates(path, pem::bundle)?;
    let authorities = Authorities::of(certificates)
        .map_err(|error| format!("cannot use {}: {}", path.display(), describe(&error)))?;
    Ok((authorities, validities.into_iter().max_by_key(|it| it.end)))
}
