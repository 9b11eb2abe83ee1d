//! Validity periods of CA certificates, which rustls ignores for trust anchors.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::VerifierBuilderError;
use tokio_rustls::rustls::{CertificateError, Error, OtherError, RootCertStore};
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::time::ASN1Time;

/// Trust anchors with their validity periods.
#[derive(Clone, Debug)]
pub(crate) struct Roots {
    store: RootCertStore,
    /// Unix seconds, in the order of `store`.
    periods: Vec<RangeInclusive<u64>>,
}

impl Roots {
    pub(crate) fn empty() -> Self {
        Self {
            store: RootCertStore::empty(),
            periods: Vec::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.store.is_empty()
    }

    pub(crate) fn add(&mut self, certificate: CertificateDer<'_>) -> Result<(), Error> {
        let (_, parsed) =
            X509Certificate::from_der(&certificate).map_err(|_| CertificateError::BadEncoding)?;
        let seconds = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0);
        let period = seconds(parsed.validity().not_before)..=seconds(parsed.validity().not_after);
        self.store.add(certificate)?;
        self.periods.push(period);
        Ok(())
    }

    pub(crate) fn next_change(&self, now: UnixTime) -> Option<UnixTime> {
        let periods = self.periods.iter();
        let changes = periods.flat_map(|period| [*period.start(), period.end() + 1]);
        let next = changes.filter(|at| *at > now.as_secs()).min()?;
        Some(UnixTime::since_unix_epoch(Duration::from_secs(next)))
    }

    /// Returns the anchors that are valid at `now`, or `None` if all of them are.
    fn narrowed(&self, now: UnixTime) -> Option<RootCertStore> {
        let is_valid = |period: &RangeInclusive<u64>| period.contains(&now.as_secs());
        if self.periods.iter().all(is_valid) {
            return None;
        }
        let anchors = self.store.roots.iter().zip(&self.periods);
        let valid = anchors.filter(|(_, period)| is_valid(period));
        Some(valid.map(|(anchor, _)| anchor.clone()).collect())
    }
}

type Build<V> = dyn Fn(Arc<RootCertStore>) -> Result<Arc<V>, VerifierBuilderError> + Send + Sync;

/// A rustls verifier that trusts each anchor only during its validity period.
pub(crate) struct Verifier<V: ?Sized> {
    roots: Roots,
    build: Box<Build<V>>,
    /// Trusts every anchor, whatever its dates.
    pub(crate) undated: Arc<V>,
}

impl<V: ?Sized> std::fmt::Debug for Verifier<V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Verifier").field(&self.roots).finish()
    }
}

impl<V: ?Sized> Verifier<V> {
    pub(crate) fn new(roots: Roots, build: Box<Build<V>>) -> Result<Self, VerifierBuilderError> {
        Ok(Self {
            undated: build(Arc::new(roots.store.clone()))?,
            roots,
            build,
        })
    }

    /// Runs `verify` against the anchors that are valid at `now`.
    pub(crate) fn verify_at<T>(
        &self,
        now: UnixTime,
        verify: impl Fn(&V) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let Some(valid) = self.roots.narrowed(now) else {
            return verify(&self.undated);
        };
        // Building fails if no anchor is left.
        if let Ok(verifier) = (self.build)(Arc::new(valid))
            && let Ok(verified) = verify(&verifier)
        {
            return Ok(verified);
        }
        // Blame the CA's dates only if nothing else is wrong with the chain.
        verify(&self.undated)?;
        Err(CertificateError::Other(OtherError(Arc::new(CaExpiredOrNotYetValid))).into())
    }
}

/// rustls prints certificate errors with `Debug`, so this name appears in messages.
#[derive(Debug)]
struct CaExpiredOrNotYetValid;

impl std::fmt::Display for CaExpiredOrNotYetValid {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the CA certificate has expired or is not yet valid")
    }
}

impl std::error::Error for CaExpiredOrNotYetValid {}
