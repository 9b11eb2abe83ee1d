//! TLS connections with rustls.

use std::io;
use std::sync::Arc;

use baton_trust::{Anyone, Authorities, Trusted, describe, pem};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{self, AlertDescription, CertificateError, ClientConfig};

use super::{Source, Tls};
use crate::Error;

/// Builds and caches the rustls connector for a [`Tls`] configuration.
pub(crate) struct Ready {
    first: Tls,
    source: Option<Source>,
    used: Mutex<Option<(Tls, Connector)>>,
}

#[derive(Clone)]
struct Connector {
    inner: TlsConnector,
    /// When a CA next expires or becomes valid. Cached sessions skip verification, so they must not outlive this time.
    stale_at: Option<UnixTime>,
}

impl Connector {
    fn is_current(&self) -> bool {
        self.stale_at.is_none_or(|at| UnixTime::now() < at)
    }
}

impl Ready {
    /// # Errors
    /// [`Error::Invalid`] if a certificate or key cannot be parsed.
    pub(crate) fn new(first: Tls, source: Option<Source>) -> Result<Self, Error> {
        // The default configuration loads the system trust store, so defer it until a connection needs TLS.
        let is_default = first == Tls::default();
        let ready = Self {
            first,
            source,
            used: Mutex::new(None),
        };
        if !is_default {
            ready.connector().map_err(Error::Invalid)?;
        }
        Ok(ready)
    }

    /// Performs the handshake with `host` over `stream`.
    pub(crate) async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        host: &str,
    ) -> Result<TlsStream<S>, String> {
        let (connector, name) = self.connector()?;
        let connected = connector.connect(server_name(name, host)?, stream).await;
        connected.map_err(|error| explain(&error))
    }

    /// Returns the connector and server name for a new connection. Falls back to the previous configuration if the current one
    /// cannot be loaded.
    fn connector(&self) -> Result<(TlsConnector, Option<String>), String> {
        let tls = match &self.source {
            Some(source) => source().map_err(|error| error.to_string()),
            None => Ok(self.first.clone()),
        };
        let mut used = self.used.lock();
        let prepare = |tls: Tls| match &*used {
            Some((same, connector)) if *same == tls && connector.is_current() => {
                Ok((tls, connector.clone()))
            }
            _ => connector(&tls).map(|connector| (tls, connector)),
        };
        let renewed = tls.and_then(prepare).or_else(|error| match &*used {
            None => Err(error),
            Some((previous, _)) => {
                tracing::warn!(
                    error,
                    "cannot reload the TLS certificates; keeping the previous ones"
                );
                prepare(previous.clone())
            }
        });
        *used = Some(renewed?);
        let (tls, connector) = used.as_ref().ok_or("no certificates")?;
        Ok((connector.inner.clone(), tls.server_name.clone()))
    }
}

/// Returns the name to verify the server's certificate against.
fn server_name(given: Option<String>, host: &str) -> Result<ServerName<'static>, String> {
    let name = given.as_deref().unwrap_or(host);
    ServerName::try_from(name.to_owned()).map_err(|_| format!("invalid TLS server name {name:?}"))
}

/// Formats a connection error, with a clearer message if the server does not use TLS or either side rejects the other's
/// certificate.
pub(crate) fn explain(error: &io::Error) -> String {
    use AlertDescription as Alert;
    let source = error.get_ref().and_then(|source| source.downcast_ref());
    let alert = match source {
        Some(rustls::Error::AlertReceived(alert)) => alert,
        Some(rustls::Error::InvalidMessage(_)) => {
            return "the server does not speak TLS".to_owned();
        }
        Some(rustls::Error::InvalidCertificate(
            why @ CertificateError::NotValidForNameContext { .. },
        )) => {
            return format!("the server's certificate is for another host: {why}");
        }
        Some(why @ rustls::Error::InvalidCertificate(_)) => {
            return format!("the server's certificate is not trusted: {}", describe(why));
        }
        _ => return error.to_string(),
    };
    match alert {
        Alert::CertificateRequired => {
            "the server requires a client certificate, but none was provided".to_owned()
        }
        // Servers also send some of these alerts for a missing certificate.
        Alert::BadCertificate
        | Alert::UnsupportedCertificate
        | Alert::CertificateRevoked
        | Alert::CertificateExpired
        | Alert::CertificateUnknown
        | Alert::UnknownCA
        | Alert::AccessDenied => {
            format!("the server requires a trusted client certificate: {error}")
        }
        _ => error.to_string(),
    }
}

fn connector(tls: &Tls) -> Result<Connector, String> {
    let provider = Arc::new(baton_trust::provider());
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let mut stale_at = None;
    let verifier: Arc<dyn ServerCertVerifier> = if tls.insecure_skip_verify {
        Arc::new(Anyone(Arc::clone(&provider)))
    } else {
        let authorities = authorities(tls)?;
        stale_at = authorities.next_change(UnixTime::now());
        Trusted::servers(authorities, Arc::clone(&provider)).map_err(|error| error.to_string())?
    };
    let builder = builder
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match &tls.identity {
        None => builder.with_no_client_auth(),
        Some(identity) => {
            let chain = non_empty(pem::chain(&identity.certificates), "the client certificate")?;
            let key = pem::private_key(&identity.key).map_err(|error| {
                format!("the client key is not a valid PEM private key: {error}")
            })?;
            let shown = baton_trust::shown(chain, key, &provider).map_err(|error| {
                format!("invalid client certificate or key: {}", describe(&error))
            })?;
            builder.with_client_cert_resolver(shown)
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Connector {
        inner: TlsConnector::from(Arc::new(config)),
        stale_at,
    })
}

fn authorities(tls: &Tls) -> Result<Authorities, String> {
    if tls.ca.is_empty() {
        let found = rustls_native_certs::load_native_certs();
        let authorities = Authorities::of_the_system(found.certs);
        if authorities.is_empty() {
            return Err(
                "the operating system has no trusted certificates; provide the server's CA certificate"
                    .to_owned(),
            );
        }
        return Ok(authorities);
    }
    let certificates = non_empty(pem::bundle(&tls.ca), "the CA certificate")?;
    Authorities::of(certificates)
        .map_err(|error| format!("invalid CA certificate: {}", describe(&error)))
}

fn non_empty(
    certificates: Vec<CertificateDer<'static>>,
    what: &str,
) -> Result<Vec<CertificateDer<'static>>, String> {
    if certificates.is_empty() {
        return Err(format!("{what} contains no PEM certificate"));
    }
    Ok(certificates)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn cached_sessions_are_discarded_when_a_ca_expires() {
        let ca = rcgen::generate_simple_self_signed([]).unwrap();
        let tls = Tls {
            ca: ca.cert.pem().into(),
            ..Tls::default()
        };
        let ready = Ready::new(tls, None).unwrap();
        let config = || Arc::clone(ready.connector().unwrap().0.config());
        let first = config();
        assert!(Arc::ptr_eq(&first, &config()));
        let now = Some(UnixTime::now());
        let expiry = std::mem::replace(&mut ready.used.lock().as_mut().unwrap().1.stale_at, now);
        assert!(expiry > now);
        assert!(!Arc::ptr_eq(&first, &config()));
    }

    #[test]
    fn certificates_stay_in_use_when_reloading_fails() {
        let is_gone = Arc::new(AtomicBool::new(false));
        let gone = Arc::clone(&is_gone);
        let source = move || match gone.load(Ordering::Relaxed) {
            true => Err(io::ErrorKind::NotFound.into()),
            false => Ok(Tls {
                insecure_skip_verify: true,
                ..Tls::default()
            }),
        };
        let ready = Ready::new(Tls::default(), Some(Box::new(source))).unwrap();
        assert!(ready.connector().is_ok());
        is_gone.store(true, Ordering::Relaxed);
        assert!(ready.connector().is_ok());
    }
}
